//! Reasons for which answers of this node may lack acknowledged events.
//!
//! The times of the events that can be missing survive a restart in the file `complete-until`.
//!
//! A node that was away missed the events that others accepted until it was back. Their times lie between the last moment at which the node
//! had all events and its return, apart from late events. So answers about other times stay complete.

use crate::replication::routing::{Lacking, ShardRouting};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_journal::Damage;
use tidemark_model::cluster::acceptance::RuleHistory;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::cluster::ownership::LostJournal;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::events::event::MAX_AHEAD;
use tidemark_model::data::time::{BucketStart, EventTime};

const FILE: &str = "complete-until";
/// Interval at which the file is written while nothing is missing.
const CONFIRM_EVERY: Duration = Duration::from_secs(60);
/// Time for which a node may not know yet that others have replaced it.
const OUTDATED_FOR: Duration = Duration::from_secs(60);

/// Range of times, in milliseconds since the Unix epoch.
type Times = (i64, i64);

/// Content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Record {
    /// Last time at which the node had all events.
    complete_until: Option<EventTime>,
    /// Damaged parts of journal files, with the times of their events. `None`: other nodes have the events, or the operator gave them up.
    damaged: BTreeMap<String, Option<Times>>,
    /// Other nodes that were active while this node was, as last seen.
    companions: BTreeSet<NodeId>,
}

impl Record {
    /// Parses the lines `complete-until MILLISECONDS`, `lost NAME FROM TO`, `settled NAME` and `with NODE...`. Other lines are ignored.
    fn parse(text: &str) -> Self {
        let mut record = Self::default();
        for line in text.lines() {
            let fields: Vec<&str> = line.split(' ').collect();
            match fields[..] {
                ["complete-until", at] => {
                    record.complete_until = at.parse().ok().map(EventTime::from_unix_ms)
                }
                ["lost", name, from, to] => {
                    let times = from.parse().ok().zip(to.parse().ok()).unwrap_or((i64::MIN, i64::MAX));
                    record.damaged.insert(name.to_owned(), Some(times));
                }
                ["settled", name] => _ = record.damaged.insert(name.to_owned(), None),
                ["with", ..] => {
                    record.companions = fields[1..].iter().filter_map(|id| NodeId::new(*id).ok()).collect()
                }
                _ => {}
            }
        }
        record
    }

    fn to_text(&self) -> String {
        let complete = self.complete_until.map(|at| format!("complete-until {}\n", at.as_unix_ms()));
        let damaged = self.damaged.iter().map(|(name, times)| match times {
            Some((from, to)) => format!("lost {name} {from} {to}\n"),
            None => format!("settled {name}\n"),
        });
        let companions: String = self.companions.iter().map(|id| format!(" {id}")).collect();
        complete.into_iter().chain(damaged).chain([format!("with{companions}\n")]).collect()
    }

    fn lost(&self) -> impl Iterator<Item = Times> {
        self.damaged.values().copied().flatten()
    }
}

/// Times at which this node may have missed events.
#[derive(Debug)]
pub(crate) struct Completeness {
    data: PathBuf,
    journal: Option<NodeId>,
    state: Mutex<State>,
    /// Held while the file is written. Answers need only `state`, so they do not wait for the disk.
    writing: Mutex<()>,
}

#[derive(Debug)]
struct State {
    record: Record,
    /// Blocks that other nodes may have, as last observed, and the time of the last change.
    lacking: Arc<Lacking>,
    changed_at: Option<EventTime>,
    written_at: Option<EventTime>,
}

impl Completeness {
    /// Reads the file in the data folder of a node. `damaged` are the parts of the journal that cannot be read, `oldest` is its oldest bucket.
    pub(crate) fn open(
        data: &Path,
        me: &NodeId,
        damaged: &[Damage],
        oldest: Option<BucketStart>,
        rules: &RuleHistory,
        now: EventTime,
    ) -> Self {
        let text = match fs::read_to_string(data.join(FILE)) {
            Ok(text) => text,
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound {
                    tracing::warn!(%error, file = FILE, "cannot read a file of the data folder");
                }
                String::new()
            }
        };
        let before = Record::parse(&text);
        let from = rules.oldest_event_since(oldest.map_or(now, |oldest| oldest.time().min(now)));
        let lost_times = (from.as_unix_ms(), now.plus(MAX_AHEAD).as_unix_ms());
        let mut record = before.clone();
        // Parts that the journal no longer has stay missing, unless they are settled.
        record.damaged.retain(|_, times| times.is_some());
        for damage in damaged {
            let name = damage.file.file_name().unwrap_or_default().to_string_lossy();
            let name = format!("{name}-{}", damage.offset);
            let times = before.damaged.get(&name).copied().unwrap_or(Some(lost_times));
            record.damaged.insert(name, times);
        }
        let completeness = Self {
            data: data.to_owned(),
            journal: LostJournal::name_of(me),
            state: Mutex::new(State { record, lacking: Arc::default(), changed_at: None, written_at: None }),
            writing: Mutex::default(),
        };
        if completeness.lock().record != before {
            completeness.write();
        }
        completeness
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Writes the file. An old one only makes more answers incomplete, so it is not synced.
    fn write(&self) {
        let _writing = self.writing.lock();
        let text = self.lock().record.to_text();
        let new = self.data.join(format!("{FILE}.new"));
        let written = fs::File::create(&new)
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .and_then(|()| fs::rename(&new, self.data.join(FILE)));
        if let Err(error) = written {
            tracing::warn!(%error, file = FILE, "cannot write a file of the data folder");
        }
    }

    /// Returns the lost blocks of this node's journal, if there are any.
    pub(crate) fn lost_journal(&self) -> Option<LostJournal> {
        let state = self.lock();
        let name = self.journal.clone().filter(|_| state.record.lost().next().is_some())?;
        Some(LostJournal { name, companions: state.record.companions.clone() })
    }

    /// Returns whether these are the other active nodes on record.
    pub(crate) fn has_companions(&self, companions: &BTreeSet<NodeId>) -> bool {
        self.lock().record.companions == *companions
    }

    /// Records the other active nodes. Blocks.
    pub(crate) fn record_companions(&self, companions: BTreeSet<NodeId>) {
        self.lock().record.companions = companions;
        self.write();
    }

    /// Notes the blocks that other nodes may have. Blocks that are acknowledged later reach this node, unless it is joining.
    pub(crate) fn observe(&self, lacking: &Arc<Lacking>, is_joining: bool, now: EventTime) {
        let mut state = self.lock();
        if is_joining || state.lacking != *lacking {
            state.lacking = Arc::clone(lacking);
            state.changed_at = Some(now);
        }
    }

    /// Notes that the node lacks nothing now. Blocks if the file is written, once a minute.
    pub(crate) fn confirm(&self, now: EventTime) {
        {
            let mut state = self.lock();
            let is_due = state.written_at.is_none_or(|at| now >= at.plus(CONFIRM_EVERY) || now < at);
            if !is_due {
                return;
            }
            state.written_at = Some(now);
            state.record.complete_until = Some(now.minus(OUTDATED_FOR));
            state.record.settle();
        }
        self.write();
    }

    /// Gives up the lost blocks of the journal if `name` is theirs. Blocks.
    pub(crate) fn give_up(&self, name: &NodeId) {
        if self.journal.as_ref() == Some(name) {
            self.lock().record.settle();
            self.write();
        }
    }

    /// Returns the reasons for which an answer of these shards for these times may lack acknowledged events.
    pub(crate) fn gaps(
        &self,
        routing: &ShardRouting,
        shards: &[ShardId],
        ranges: &[(EventTime, EventTime)],
        rules: &RuleHistory,
        now: EventTime,
    ) -> Vec<String> {
        let is_asked = |(from, to): Times| {
            ranges.iter().any(|range| range.0.as_unix_ms() < to && from < range.1.as_unix_ms())
        };
        let mut gaps = Vec::new();
        for (node, lacking) in routing.may_lack().iter() {
            if !shards.iter().any(|shard| lacking.contains(shard)) {
                continue;
            }
            let may_be_asked = if self.journal.as_ref() == Some(node) {
                self.lock().record.lost().any(is_asked)
            } else {
                routing.view.member(node).is_some() || is_asked(self.missed_times(rules))
            };
            if may_be_asked {
                gaps.push(reason(node, routing.view.member(node).is_some()));
            }
        }
        let recent = (rules.oldest_event_since(now).as_unix_ms(), i64::MAX);
        if is_asked(recent) {
            let missing =
                routing.cut_off_from().iter().filter(|node| !routing.may_lack().contains_key(*node));
            gaps.extend(missing.map(|node| reason(node, false)));
        }
        gaps
    }

    /// Returns the times of events that are in blocks which this node may lack.
    fn missed_times(&self, rules: &RuleHistory) -> Times {
        let state = self.lock();
        let complete_until = state.record.complete_until;
        let from = complete_until.map_or(i64::MIN, |until| rules.oldest_event_since(until).as_unix_ms());
        let to = state.changed_at.map_or(i64::MAX, |at| at.plus(MAX_AHEAD).as_unix_ms());
        (from, to)
    }
}

impl Record {
    /// Notes that nothing of the damaged parts is missing any more.
    fn settle(&mut self) {
        for times in self.damaged.values_mut() {
            *times = None;
        }
    }
}

/// Returns the reason that an answer gives. The name of the missing part comes before it: `history`.
fn reason(node: &NodeId, is_present: bool) -> String {
    if is_present {
        return format!("may lack events of {node}, which has not been compared yet: ask again");
    }
    let remedy = format!("or give them up with `tidemark members --forget {node}`");
    match node.as_str().strip_suffix(LostJournal::SUFFIX) {
        Some(owner) => format!("may lack events of {owner}, whose journal is damaged: restore it, {remedy}"),
        None => format!("may lack events of {node}, which is missing: start it, {remedy}"),
    }
}

#[cfg(test)]
mod tests;
