//! The exception that lets a cluster import two years of another product's days, while it rejects other events after 48 hours.
//!
//! That limit also tells which answers can lack events while a node or a region is away. So a query for imported numbers must not rely on it.

use crate::config::NodeConfig;
use tidemark_model::data::event::{DEFAULT_ACCEPT_LATE, TimeRules};
use tidemark_model::data::event_ref::EventRef;
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::correction::{IMPORTED, import_number};
use tidemark_model::query::Query;
use tidemark_model::query::scan::ranges_of;
use tidemark_proto::encoded::EncodedBatch;

/// Returns the limits for imports: all days that the store keeps, unless the operator has chosen a limit.
pub(crate) fn time_rules(config: &NodeConfig) -> TimeRules {
    let has_default = config.times.accept_late == DEFAULT_ACCEPT_LATE;
    if has_default {
        config.times.or(TimeRules { accept_old: config.retention.days, ..config.times })
    } else {
        config.times
    }
}

/// Returns true if a batch has only imported days. Their ids make a repetition count once at any age.
pub(crate) fn is_import(batch: &EncodedBatch) -> bool {
    let mut event = EventRef::default();
    batch.events.iter().all(|encoded| {
        event.read(encoded).is_ok()
            && !event.id.is_empty()
            && str::from_utf8(event.kind).ok().and_then(import_number).is_some()
    })
}

/// Returns the times whose gaps make the answer to a query partial.
pub(crate) fn ranges_at_risk(query: &Query) -> impl Iterator<Item = (EventTime, EventTime)> {
    let mut values = query.definitions().filter_map(|measure| measure.aggregate.value());
    ranges_of(query)
        .chain(values.any(|value| value.starts_with(IMPORTED)).then_some((EventTime::EPOCH, EventTime::MAX)))
}
