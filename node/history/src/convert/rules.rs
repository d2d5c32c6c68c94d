//! Rules of stores whose nodes have recorded none (up to 0.3.0), or none with a time (0.4.0).

use crate::catalog::History;
use crate::day::DayStart;
use crate::format::record::{self, RecordKind};
use crate::jobs::files::segment_store::SegmentStore;
use crate::rules::{PREFIX, RulesMessage, StoreRules};
use crate::store::Store;
use bytes::Bytes;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;

/// Returns rules with the schema and the time zones of the newest stored day, for a store without recorded rules. Keeps what
/// cannot be read.
pub async fn with_stored_forms(
    mut rules: StoreRules,
    store: &Store,
    history: &History,
    shards: ShardCount,
) -> StoreRules {
    if let Some(schema) = newest_schema(&SegmentStore::new(store.clone(), shards, 0), history).await {
        rules.schema = schema;
    }
    if let Some(record) = history.all_days().rev().find_map(|day| day.record()) {
        rules.calendars = record.calendars();
    }
    rules
}

/// Returns the schema of the last commit, or else that of the last day with segments.
async fn newest_schema(store: &SegmentStore, history: &History) -> Option<Arc<Schema>> {
    let commits = history.all_days().flat_map(|day| day.commits());
    let last_commit =
        commits.max_by_key(|commit| commit.message().committed_at_ms).and_then(|commit| commit.queried());
    if let Some(segment) = last_commit {
        return Some(Arc::clone(store.footer(segment).await.ok()?.schema()));
    }
    let days: Vec<DayStart> = history.all_days().rev().map(|day| day.start()).collect();
    for day in days {
        let form = history.day(day)?.form();
        if let Some(segment) = form.finest_segments().last() {
            return Some(Arc::clone(store.footer(segment).await.ok()?.schema()));
        }
        if let Some(segment) = form.cold_tables().last() {
            return Some(Arc::clone(store.cold_footer(segment).await.ok()?.schema()));
        }
    }
    None
}

/// Rules without a time. Only their object has their time, and a copy loses that.
pub(crate) struct UndatedRules<'a> {
    node: &'a str,
    message: RulesMessage,
}

impl<'a> UndatedRules<'a> {
    /// Returns `None` for any other object.
    pub(crate) fn decode(path: &'a str, bytes: &[u8]) -> Option<Self> {
        let node = path.strip_prefix(PREFIX)?;
        let message: RulesMessage = record::decode(RecordKind::Rules, bytes).ok()?;
        message.recorded_at_ms.is_none().then_some(Self { node, message })
    }

    /// Returns the time of the node's last commit or replacement that is in effect.
    pub(crate) fn last_write(&self, history: &History) -> Option<EventTime> {
        let mut writes = Vec::new();
        for day in history.all_days() {
            writes.extend(
                day.commits().map(|commit| (commit.message().committed_at_ms, &commit.message().writer)),
            );
            writes.extend(
                day.replacement().map(|replacement| (replacement.committed_at_ms, &replacement.writer)),
            );
        }
        writes.retain(|(_, writer)| *writer == self.node);
        writes.into_iter().map(|(at_ms, _)| EventTime::from_unix_ms(at_ms)).max()
    }

    pub(crate) fn encode_with_time(mut self, time: EventTime) -> Bytes {
        self.message.recorded_at_ms = Some(time.as_unix_ms());
        record::encode(RecordKind::Rules, &self.message)
    }
}
