//! The exception that lets a cluster import two years of another product's days, while it rejects other events after 48 hours.
//!
//! That limit also tells which answers can lack events while a node or a region is away. So a query for imported numbers must not rely on it.

use crate::config::NodeConfig;
use tidemark_model::data::events::event::{DEFAULT_ACCEPT_LATE, TimeRules};
use tidemark_model::data::events::event_ref::EventRef;
use tidemark_model::data::schema::{Aggregate, KIND_FIELD, Measure};
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::import::{IMPORTED, import_number};
use tidemark_model::query::scan::ranges_of;
use tidemark_model::query::{Predicate, Query};
use tidemark_proto::encoded::EncodedBatch;

/// Returns the limits for imports: all days that the store keeps, unless the operator has chosen a limit.
pub(crate) fn time_rules(config: &NodeConfig) -> TimeRules {
    let has_default = config.times.accept_late == DEFAULT_ACCEPT_LATE;
    if has_default {
        config.times.or(TimeRules { accept_old: config.retention.or_default().days, ..config.times })
    } else {
        config.times
    }
}

/// Returns true if a batch has only imported days.
pub(crate) fn is_import(batch: &EncodedBatch) -> bool {
    let mut event = EventRef::default();
    batch.events.iter().all(|encoded| {
        event.read(encoded).is_ok() && str::from_utf8(event.kind).ok().and_then(import_number).is_some()
    })
}

/// Returns the times whose gaps make the answer to a query partial.
pub(crate) fn ranges_at_risk(query: &Query) -> impl Iterator<Item = (EventTime, EventTime)> {
    let reads_imports = query.definitions().any(counts_imports) && !lists_other_kinds(query);
    ranges_of(query).chain(reads_imports.then_some((EventTime::EPOCH, EventTime::MAX)))
}

/// Imported days have no visitor, and only values of their own.
fn counts_imports(measure: &Measure) -> bool {
    if measure.aggregate != Aggregate::Count {
        return measure.aggregate.value().is_some_and(|value| value.starts_with(IMPORTED));
    }
    let mut named = measure.event_kind.iter().flat_map(|kinds| kinds.split('|'));
    measure.counts(IMPORTED) || named.any(|kind| import_number(kind).is_some())
}

fn lists_other_kinds(query: &Query) -> bool {
    query.filters.iter().any(|filter| {
        filter.field.dimension() == Some(KIND_FIELD)
            && matches!(&filter.predicate, Predicate::In(kinds) if kinds.iter().all(|kind| import_number(kind).is_none()))
    })
}
