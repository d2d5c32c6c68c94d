//! Rules: the settings of a node that shape stored data, as the node has recorded them in the object `rules/node-<id>`.
//!
//! Each node writes its object at its start, and again every [`RECORD_EVERY`]. So the age of an object shows whether its node was in use at the
//! same time as the others. In a copy of a store all objects are new, which only keeps more. The order of the records decides the schema, so it
//! follows the time in the record.
//!
//! Invariant: agreed rules delete nothing that the rules of any of their nodes keep.

mod absent;
mod losses;

pub use absent::kept_so_far;
pub use losses::{Loss, LossKind, losses, losses_without_record};

use crate::format::cold::OldEvents;
use crate::format::record::{self, RecordError, RecordFault, RecordKind};
use crate::retention::Retention;
use crate::store::{ObjectInfo, Store, StoreError};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;

pub(crate) const FOLDER: &str = "rules";
pub(crate) const PREFIX: &str = "rules/node-";

/// Interval at which a node records its rules again.
pub const RECORD_EVERY: Duration = Duration::from_hours(1);
/// Distance to the newest object within which the rules of a node count, also if the node has stopped.
const CURRENT_WITHIN: Duration = Duration::from_hours(24);
/// Distance to the newest object at which garbage collection deletes the rules of a node.
const KEEP: Duration = Duration::from_hours(30 * 24);

/// Rules that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    /// The object is damaged, or a newer version wrote it.
    #[error("{} cannot be read: restart its node, or delete it if the node is gone", .0.path)]
    Record(#[from] RecordError),
    /// Try again later.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Settings that shape stored data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreRules {
    /// Dimensions and measures.
    pub schema: Arc<Schema>,
    /// Time zones of sites. The store does not record their first days of weeks.
    pub calendars: SiteCalendars,
    /// Form of events in months, by site; `*` stands for all other sites.
    pub old_events: BTreeMap<String, OldEvents>,
    /// Retention periods.
    pub retention: Retention,
}

/// Tags 3, 10, 13 and 14 are reserved.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RulesMessage {
    #[prost(string, repeated, tag = "1")]
    dimensions: Vec<String>,
    /// In the syntax of the schema.
    #[prost(string, repeated, tag = "2")]
    measures: Vec<String>,
    #[prost(btree_map = "string, string", tag = "4")]
    timezones: BTreeMap<String, String>,
    #[prost(btree_map = "string, string", tag = "5")]
    old_events: BTreeMap<String, String>,
    #[prost(uint64, tag = "6")]
    keep_five_minutes_ms: u64,
    #[prost(uint64, tag = "7")]
    keep_raw_ms: u64,
    #[prost(uint64, tag = "8")]
    keep_days_ms: u64,
    /// A stored record may lack it.
    #[prost(int64, optional, tag = "9")]
    pub(crate) recorded_at_ms: Option<i64>,
    /// A stored record has this if its `dimensions` are only the first 32.
    #[prost(string, repeated, tag = "11")]
    all_dimensions: Vec<String>,
    /// See [`Schema::own_defaults`].
    #[prost(string, repeated, tag = "12")]
    own_defaults: Vec<String>,
    /// See [`Schema::latest_defaults`].
    #[prost(string, repeated, tag = "15")]
    latest_defaults: Vec<String>,
}

struct RulesRecord {
    rules: StoreRules,
    recorded_at: Option<EventTime>,
}

impl RulesRecord {
    async fn read(store: &Store, node: &NodeId) -> Result<Option<Self>, RulesError> {
        let path = &format!("{PREFIX}{node}");
        let bytes = match store.get(path).await {
            Err(error) if error.is_not_found() => return Ok(None),
            other => other?,
        };
        let message: RulesMessage =
            record::decode(RecordKind::Rules, &bytes).map_err(|fault| fault.at(path))?;
        let recorded_at = message.recorded_at_ms.map(EventTime::from_unix_ms);
        let invalid = || RecordFault::Invalid("a setting is unknown to this version".to_owned()).at(path);
        Ok(Some(Self { rules: StoreRules::from_message(message).ok_or_else(invalid)?, recorded_at }))
    }
}

impl StoreRules {
    /// Returns these rules, changed so that they also keep everything that `other` keeps. The schema and the time zones stay.
    #[must_use]
    pub fn agreed_with(self, other: &Self) -> Self {
        let mut old_events = self.old_events.clone();
        for site in self.old_events.keys().chain(other.old_events.keys()) {
            let theirs = OldEvents::for_site(&other.old_events, site);
            let own = OldEvents::for_site(&self.old_events, site);
            let agreed = if own.keeps_less_than(theirs) { theirs } else { own };
            if agreed != OldEvents::for_site(&old_events, site) {
                old_events.insert(site.clone(), agreed);
            }
        }
        let retention = Retention {
            five_minutes: self.retention.five_minutes.max(other.retention.five_minutes),
            raw: self.retention.raw.max(other.retention.raw),
            days: self.retention.days.max(other.retention.days),
        };
        Self { old_events, retention, ..self }
    }

    /// Records these rules as those of a node.
    ///
    /// # Errors
    /// See [`StoreError`]. Retries are idempotent.
    pub async fn record(&self, store: &Store, node: &NodeId, now: EventTime) -> Result<(), StoreError> {
        let message = self.to_message(now);
        store.put(&format!("{PREFIX}{node}"), record::encode(RecordKind::Rules, &message)).await
    }

    /// Deletes the rules of a name that no node has any more.
    ///
    /// # Errors
    /// See [`StoreError`]. Retries are idempotent.
    pub async fn withdraw(store: &Store, node: &NodeId) -> Result<(), StoreError> {
        store.delete(&format!("{PREFIX}{node}")).await
    }

    /// Reads the rules of a node; `None` if it has recorded none.
    ///
    /// # Errors
    /// See [`RulesError`].
    pub async fn read_node(store: &Store, node: &NodeId) -> Result<Option<Self>, RulesError> {
        Ok(RulesRecord::read(store, node).await?.map(|record| record.rules))
    }

    /// Reads the agreed rules of the nodes that have used the store last; `None` if no node has recorded any. The schema and the time zones are
    /// those of the newest record.
    ///
    /// # Errors
    /// See [`RulesError`].
    pub async fn read_current(store: &Store) -> Result<Option<Self>, RulesError> {
        let mut records = Vec::new();
        for (modified, node) in current_records(store).await? {
            let Some(mut record) = RulesRecord::read(store, &node).await? else { continue };
            // The clock of the node may have been ahead.
            record.recorded_at = record.recorded_at.map(|at| at.min(modified));
            records.push(record);
        }
        // Records without a time come last, in the order of their objects.
        records.sort_by_key(|record| Reverse(record.recorded_at));
        Ok(records.into_iter().map(|record| record.rules).reduce(|newer, older| newer.agreed_with(&older)))
    }

    pub(crate) fn to_message(&self, now: EventTime) -> RulesMessage {
        let timezones = self.calendars.timezones();
        RulesMessage {
            dimensions: self.schema.dimensions().to_vec(),
            measures: self.schema.measures().iter().map(ToString::to_string).collect(),
            timezones: timezones.map(|(site, zone)| (site.to_owned(), zone.name().to_owned())).collect(),
            old_events: self
                .old_events
                .iter()
                .map(|(site, form)| (site.clone(), form.name().to_owned()))
                .collect(),
            keep_five_minutes_ms: milliseconds(self.retention.five_minutes),
            keep_raw_ms: milliseconds(self.retention.raw),
            keep_days_ms: milliseconds(self.retention.days),
            recorded_at_ms: Some(now.as_unix_ms()),
            own_defaults: self.schema.own_defaults().to_vec(),
            latest_defaults: self.schema.latest_defaults(),
            ..RulesMessage::default()
        }
    }

    fn from_message(message: RulesMessage) -> Option<Self> {
        let measures = message.measures.iter().map(|measure| measure.parse().ok()).collect::<Option<_>>()?;
        let dimensions =
            if message.all_dimensions.is_empty() { message.dimensions } else { message.all_dimensions };
        Some(Self {
            schema: Arc::new(
                Schema::new(dimensions, measures)
                    .ok()?
                    .with_own_defaults(&message.own_defaults)
                    .with_latest_defaults(&message.latest_defaults),
            ),
            calendars: SiteCalendars::new(parse_by_site(message.timezones)?, []),
            old_events: parse_by_site(message.old_events)?,
            retention: Retention {
                five_minutes: Duration::from_millis(message.keep_five_minutes_ms),
                raw: Duration::from_millis(message.keep_raw_ms),
                days: Duration::from_millis(message.keep_days_ms),
            },
        })
    }
}

/// Returns the schema of settings, [following](Schema::following) the recorded one. Reads the store only if the settings leave a name open.
///
/// # Errors
/// See [`StoreError`].
pub async fn decide_own_names(store: &Store, schema: &Arc<Schema>) -> Result<Arc<Schema>, StoreError> {
    if !schema.has_presumed_names() {
        return Ok(Arc::clone(schema));
    }
    match StoreRules::read_current(store).await {
        Ok(Some(recorded)) => Ok(Arc::new(Schema::clone(schema).following(&recorded.schema))),
        Ok(None) | Err(RulesError::Record(_)) => Ok(Arc::clone(schema)),
        Err(RulesError::Store(error)) => Err(error),
    }
}

/// Returns the nodes that have used the store last, by the age of their rules, the newest first.
///
/// # Errors
/// See [`StoreError`].
pub async fn current_nodes(store: &Store) -> Result<Vec<NodeId>, StoreError> {
    Ok(current_records(store).await?.into_iter().map(|(_, node)| node).collect())
}

/// Writes the current rules again if the whole cluster was stopped for long. Otherwise the first node that records its own would be the only
/// one that counts.
///
/// # Errors
/// See [`StoreError`].
pub async fn renew_after_stop(store: &Store, starting: &NodeId, now: EventTime) -> Result<(), StoreError> {
    let records = current_records(store).await?;
    if records.first().is_some_and(|(newest, _)| now.since(*newest) > CURRENT_WITHIN) {
        for (_, node) in records.iter().filter(|(_, node)| node != starting) {
            let path = format!("{PREFIX}{node}");
            store.put(&path, store.get(&path).await?).await?;
        }
    }
    Ok(())
}

async fn current_records(store: &Store) -> Result<Vec<(EventTime, NodeId)>, StoreError> {
    let mut nodes = Vec::new();
    for object in store.list(FOLDER).await? {
        let node = object.path.strip_prefix(PREFIX).and_then(|id| NodeId::new(id).ok());
        nodes.extend(node.map(|node| (object.modified, node)));
    }
    nodes.sort_by_key(|(modified, _)| Reverse(*modified));
    let Some(&(newest, _)) = nodes.first() else { return Ok(Vec::new()) };
    nodes.retain(|(modified, _)| newest.since(*modified) <= CURRENT_WITHIN);
    Ok(nodes)
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn parse_by_site<T: std::str::FromStr>(texts: BTreeMap<String, String>) -> Option<BTreeMap<String, T>> {
    texts.into_iter().map(|(site, text)| Some((site, text.parse().ok()?))).collect()
}

/// Returns the objects of a list that have the rules of nodes that are long gone.
pub(crate) fn outdated(listed: &[ObjectInfo]) -> Vec<&ObjectInfo> {
    let rules = listed.iter().filter(|object| object.path.starts_with(PREFIX));
    let newest = rules.clone().map(|object| object.modified).max();
    rules.filter(|object| newest.is_some_and(|newest| newest.since(object.modified) >= KEEP)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;

    fn rules(days: u64, forms: &[(&str, OldEvents)]) -> StoreRules {
        StoreRules {
            old_events: forms.iter().map(|&(site, form)| (site.to_owned(), form)).collect(),
            retention: Retention { days: Duration::from_hours(24 * days), ..Retention::default() },
            ..StoreRules::default()
        }
    }

    #[test]
    fn agreed_rules_keep_what_any_node_keeps() {
        let one =
            rules(40, &[("*", OldEvents::Totals), ("a", OldEvents::Returning), ("b", OldEvents::Totals)]);
        let other = rules(900, &[("b", OldEvents::Anonymous), ("c", OldEvents::Totals)]);
        for agreed in [one.clone().agreed_with(&other), other.clone().agreed_with(&one)] {
            let forms = ["a", "b", "c", "d"].map(|site| OldEvents::for_site(&agreed.old_events, site).name());
            assert_eq!(forms, ["returning", "anonymous", "totals", "auto"]);
            assert_eq!(agreed.retention, other.retention);
        }
        assert_eq!(one.clone().agreed_with(&one), one);
    }

    #[tokio::test]
    async fn commands_read_the_rules_that_nodes_have_recorded() {
        let store = Store::of(Arc::new(InMemory::new()));
        assert_eq!(StoreRules::read_current(&store).await.unwrap(), None);
        let calendars = SiteCalendars::new([("a".to_owned(), "Asia/Tokyo".parse().unwrap())], []);
        let long = StoreRules { calendars: calendars.clone(), ..rules(900, &[("a", OldEvents::Returning)]) };
        let short = StoreRules { calendars, ..rules(40, &[]) };
        let [a, b] = ["a", "b"].map(|id| NodeId::new(id).unwrap());
        long.record(&store, &a, EventTime::EPOCH).await.unwrap();
        short.record(&store, &b, EventTime::EPOCH).await.unwrap();
        assert_eq!(StoreRules::read_node(&store, &b).await.unwrap(), Some(short));
        assert_eq!(StoreRules::read_current(&store).await.unwrap(), Some(long));

        store.put("rules/node-a", "TMRK".into()).await.unwrap();
        let error = StoreRules::read_current(&store).await.unwrap_err().to_string();
        assert!(error.starts_with("rules/node-a cannot be read"), "{error}");
    }

    #[tokio::test]
    async fn the_schema_is_that_of_the_last_record_in_any_order_of_copying() {
        let schema = Schema::new(vec!["paywall".to_owned()], Schema::default().measures().to_vec()).unwrap();
        let last = StoreRules { schema: Arc::new(schema), ..StoreRules::default() };
        let now = EventTime::EPOCH.plus(KEEP);
        let dated = StoreRules::default().to_message(EventTime::EPOCH);
        let undated = RulesMessage { recorded_at_ms: None, ..dated.clone() };
        for earlier in [dated, undated] {
            let store = Store::of(Arc::new(InMemory::new()));
            last.record(&store, &NodeId::new("z").unwrap(), now).await.unwrap();
            store.put("rules/node-a", record::encode(RecordKind::Rules, &earlier)).await.unwrap();
            assert_eq!(StoreRules::read_current(&store).await.unwrap().as_ref(), Some(&last));
        }
    }

    #[test]
    fn the_newest_rules_never_expire() {
        let object = |path: &str, after| ObjectInfo {
            path: path.to_owned(),
            size_bytes: 1,
            modified: EventTime::EPOCH.plus(after),
        };
        let listed =
            [object("rules/node-a", Duration::ZERO), object("rules/node-b", KEEP), object("raw/x", 9 * KEEP)];
        assert_eq!(outdated(&listed), [&listed[0]]);
    }
}
