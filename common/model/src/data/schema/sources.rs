//! Sources of the fields and measures that a query names, in events of any schema.
//!
//! Events are the truth: a measure is computed from their kinds and values, whether or not their schema had it. Only totals need the schema.

use super::{IMPORT_MEASURES, LATEST_DIMENSIONS, Measure, OPTIONAL_DEFAULTS, Schema};
use crate::data::web::visits::{VISIT_START, is_mark};

/// Name of the kind of events among dimensions. Names in a schema have no dots.
pub const KIND_FIELD: &str = "event.kind";

/// Name of the minute of events within their bucket, from `0` to `4`. Rows have it among their dimensions for steps of a minute.
pub const MINUTE_FIELD: &str = "event.minute";

/// Beginning of the name of a dimension that the schema lacks. Tables have these in their column `more`.
pub const MORE_PREFIX: &str = "more.";

/// Name after [`MORE_PREFIX`] whose text has the names of an event's dimensions outside the schema, with commas between them.
pub const MORE_NAMES: &str = "(names)";

/// Longest text of [`MORE_NAMES`]. Senders choose the names, and memory holds each combination.
const MAX_MORE_NAMES_BYTES: usize = 512;

/// Returns the text of [`MORE_NAMES`], in alphabetical order. It lacks names with a comma, and those that do not fit.
pub(crate) fn join_more_names(mut names: Vec<&str>) -> String {
    names.sort_unstable();
    let mut text = String::new();
    for name in names {
        let separator = if text.is_empty() { "" } else { "," };
        if !name.contains(',') && text.len() + separator.len() + name.len() <= MAX_MORE_NAMES_BYTES {
            text.extend([separator, name]);
        }
    }
    text
}

/// Place of a dimension in events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DimensionSource<'a> {
    /// The dimension at this position of their schema.
    Column(usize),
    /// Their kind.
    Kind,
    /// The minute of their time. Only raw events have it.
    Minute,
    /// The dimension of this name among those that their schema lacks.
    More(&'a str),
}

/// Returns true for the name of a field or measure that needs no schema: the kind, `more.plan`, `count(signup)`.
///
/// Data that lacks such a name makes an answer partial. A name of the schema is empty before it was added: otherwise each new default would
/// make all dashboards partial for two years.
pub fn is_ad_hoc(name: &str) -> bool {
    name.contains(['.', '('])
}

impl Measure {
    /// Returns true if the events of every schema have [its input](Schema::has_input).
    pub fn needs_no_column(&self) -> bool {
        self.aggregate.value().is_none() && !self.counts_marks()
    }

    fn counts_marks(&self) -> bool {
        self.event_kind.as_ref().is_some_and(|kinds| kinds.split('|').any(is_mark))
    }
}

impl Schema {
    /// Makes the schema of rows that were read for a query. Unlike that of a cluster, it may have [ad hoc](is_ad_hoc) names.
    pub fn for_rows(dimensions: Vec<String>, measures: Vec<Measure>) -> Self {
        Self::unchecked(dimensions, measures)
    }

    /// Returns the place of a query's dimension in events with this schema.
    pub fn dimension_source<'a>(&self, name: &'a str) -> DimensionSource<'a> {
        let sent_as = name.strip_prefix(MORE_PREFIX).unwrap_or(name);
        // `more.event.kind` is not the kind, and `more.more.plan` is not `more.plan`.
        let as_sent = if is_ad_hoc(sent_as) { None } else { self.dimension_index(sent_as) };
        match self.dimension_index(name).or(as_sent) {
            Some(at) => DimensionSource::Column(at),
            None if name == KIND_FIELD => DimensionSource::Kind,
            None if name == MINUTE_FIELD => DimensionSource::Minute,
            None => DimensionSource::More(sent_as),
        }
    }

    /// Returns the position of a value among [`values`](Self::values).
    pub fn value_index(&self, name: &str) -> Option<usize> {
        self.values.iter().position(|value| value == name)
    }

    /// Returns the position of a measure with the same definition. The one with the same name has precedence.
    pub fn equivalent_measure(&self, measure: &Measure) -> Option<usize> {
        self.measures.iter().position(|own| own == measure).or_else(|| {
            let definition = (&measure.aggregate, &measure.event_kind);
            self.measures.iter().position(|own| (&own.aggregate, &own.event_kind) == definition)
        })
    }

    /// Returns true if the columns of events with this schema suffice for a measure.
    pub fn has_input(&self, measure: &Measure) -> bool {
        // Marks are subtracted from visits. Without the visits they would make bounces and exits too low.
        if measure.counts_marks()
            && !self.reads_value(VISIT_START)
            && self.equivalent_measure(measure).is_none()
        {
            return false;
        }
        measure.aggregate.value().is_none_or(|value| self.reads_value(value))
    }

    /// Returns the names of those dimensions and measures that need raw events, because this schema has no column for them.
    pub fn names_without_column<'a>(
        &self,
        dimensions: impl IntoIterator<Item = &'a str>,
        measures: impl IntoIterator<Item = &'a Measure>,
    ) -> Vec<&'a str> {
        // No edge has filled the latest defaults before they had columns.
        let dimensions = dimensions.into_iter().filter(|name| {
            !LATEST_DIMENSIONS.contains(name)
                && matches!(self.dimension_source(name), DimensionSource::Minute | DimensionSource::More(_))
        });
        // An import is refused without its measures, so events of a schema that lacks them have none.
        let measures = measures
            .into_iter()
            .filter(|measure| !self.has_input(measure) && !IMPORT_MEASURES.contains(&measure.name.as_str()));
        let names = dimensions.chain(measures.map(|measure| measure.name.as_str()));
        names.filter(|name| !OPTIONAL_DEFAULTS.contains(name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_joined_as_far_as_they_fit() {
        assert_eq!(join_more_names(vec!["plan", "a,b", "coupon"]), "coupon,plan");
        let long = "a".repeat(MAX_MORE_NAMES_BYTES - 2);
        assert_eq!(join_more_names(vec![&long, "bb", "c"]), format!("{long},c"));
    }
}
