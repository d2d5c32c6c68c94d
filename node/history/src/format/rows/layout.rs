//! Columns of a row segment.
//!
//! | column | type | |
//! | --- | --- | --- |
//! | `time` | timestamp, ms, UTC | start of the bucket, or of the day |
//! | `site`, `url` | text | `url` is NULL in rows of facts |
//! | one per dimension | text | NULL: not set |
//! | one per count or sum | unsigned | NULL in rows of facts |
//! | one per unique, and `<name>_estimate` | binary, unsigned | the sketch (NULL: no visitor), and its count |
//! | one per distribution, and `_count`, `_sum`, `_max`, `_p50`, `_p95`, `_p99` | binary, unsigned | the sketch, and its statistics; NULL: no value |
//! | `shard`, `events_counted`, `events_late`, `events_duplicate`, `events_rejected`, `newest_event`, `rejected` | | facts; NULL in other rows |
//!
//! Rows ascend by site, URL and time. The rows of facts of a site come first, because their URL is NULL. They have no
//! measures, so a plain `sum(views)` is right; `WHERE shard IS NOT NULL` selects them.
//!
//! Dimensions and measures always keep their names. If a derived column or a column of facts has the same name as one of
//! them (a dimension `shard`, a measure `visitors_estimate`), it gets underscores at its end until the name is free.

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::ParquetError;
use parquet::schema::types::{Type, TypePtr};
use std::collections::HashSet;
use std::sync::Arc;
use tidemark_model::data::schema::{Aggregate, Schema};

/// Content of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnKind {
    /// Start of the five minutes or the day.
    Time,
    /// Name of the site.
    Site,
    /// NULL in the rows of facts.
    Url,
    /// Position in the schema.
    Dimension(usize),
    /// Count or sum, with its position in the schema.
    Integers(usize),
    /// Unique or distribution, with its position in the schema.
    Sketches(usize),
    /// Statistic of a sketch, with the position of its measure.
    Derived(usize, DerivedNumber),
    /// Set only in the rows of facts.
    Fact(FactColumn),
}

/// Statistics of sketches, for readers that cannot decode sketches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DerivedNumber {
    /// Distinct visitors.
    Estimate,
    /// Number of values.
    Count,
    /// Sum of the values.
    Sum,
    /// Largest value.
    Max,
    /// Percentile, in percent.
    Percentile(u32),
}

/// Number in a site's receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FactColumn {
    /// Shard that the facts belong to.
    Shard,
    /// Events that count.
    Counted,
    /// Events that arrived after their bucket had closed.
    Late,
    /// Repeated events.
    Duplicate,
    /// Total of all reasons.
    Rejected,
    /// Time of the newest event.
    Newest,
    /// Numbers by reason.
    Reasons,
}

const OF_DISTRIBUTIONS: [(&str, DerivedNumber); 6] = [
    ("count", DerivedNumber::Count),
    ("sum", DerivedNumber::Sum),
    ("max", DerivedNumber::Max),
    ("p50", DerivedNumber::Percentile(50)),
    ("p95", DerivedNumber::Percentile(95)),
    ("p99", DerivedNumber::Percentile(99)),
];

const FACTS: [(&str, FactColumn); 7] = [
    ("shard", FactColumn::Shard),
    ("events_counted", FactColumn::Counted),
    ("events_late", FactColumn::Late),
    ("events_duplicate", FactColumn::Duplicate),
    ("events_rejected", FactColumn::Rejected),
    ("newest_event", FactColumn::Newest),
    ("rejected", FactColumn::Reasons),
];

/// Column of rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Unique within the file.
    pub name: String,
    /// Content.
    pub kind: ColumnKind,
}

/// Columns of a schema, in order. They are a function of the schema, so readers compute them again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout(Vec<Column>);

impl Layout {
    pub(crate) fn position(&self, kind: ColumnKind) -> Option<usize> {
        self.columns().iter().position(|column| column.kind == kind)
    }

    /// Lays out the columns of a schema.
    pub fn of(schema: &Schema) -> Self {
        let mut columns = LayoutBuilder::new(schema);
        columns.named("time", ColumnKind::Time);
        columns.named("site", ColumnKind::Site);
        columns.named("url", ColumnKind::Url);
        for (at, name) in schema.dimensions().iter().enumerate() {
            columns.named(name, ColumnKind::Dimension(at));
        }
        for (at, measure) in schema.measures().iter().enumerate() {
            let name = &measure.name;
            match measure.aggregate {
                Aggregate::Count | Aggregate::Sum(_) => columns.named(name, ColumnKind::Integers(at)),
                // No schema contains `Active`, the measure of the last five minutes.
                Aggregate::Moments(_) => unreachable!("no file stores moments"),
                Aggregate::Unique | Aggregate::Active => {
                    columns.named(name, ColumnKind::Sketches(at));
                    columns
                        .free(format!("{name}_estimate"), ColumnKind::Derived(at, DerivedNumber::Estimate));
                }
                Aggregate::Distribution(_) => {
                    columns.named(name, ColumnKind::Sketches(at));
                    for (tail, derived) in OF_DISTRIBUTIONS {
                        columns.free(format!("{name}_{tail}"), ColumnKind::Derived(at, derived));
                    }
                }
            }
        }
        for (name, fact) in FACTS {
            columns.free(name.to_owned(), ColumnKind::Fact(fact));
        }
        Self(columns.columns)
    }

    /// Returns the columns in the order of the file.
    pub fn columns(&self) -> &[Column] {
        &self.0
    }

    pub(crate) fn to_parquet(&self) -> Result<TypePtr, ParquetError> {
        let fields = self.0.iter().map(Column::to_parquet).collect::<Result<Vec<_>, _>>()?;
        Ok(Arc::new(Type::group_type_builder("rollup").with_fields(fields).build()?))
    }
}

struct LayoutBuilder {
    /// Names of dimensions and measures, and of the columns so far.
    taken: HashSet<String>,
    columns: Vec<Column>,
}

impl LayoutBuilder {
    fn new(schema: &Schema) -> Self {
        let measures = schema.measures().iter().map(|measure| &measure.name);
        Self { taken: schema.dimensions().iter().chain(measures).cloned().collect(), columns: Vec::new() }
    }

    fn named(&mut self, name: &str, kind: ColumnKind) {
        self.columns.push(Column { name: name.to_owned(), kind });
    }

    fn free(&mut self, mut name: String, kind: ColumnKind) {
        while !self.taken.insert(name.clone()) {
            name.push('_');
        }
        self.columns.push(Column { name, kind });
    }
}

impl Column {
    /// Returns the physical type, and whether NULL is allowed.
    pub(crate) fn physical(&self) -> (Physical, bool) {
        match self.kind {
            ColumnKind::Time => (Physical::INT64, false),
            ColumnKind::Site => (Physical::BYTE_ARRAY, false),
            ColumnKind::Url
            | ColumnKind::Dimension(_)
            | ColumnKind::Sketches(_)
            | ColumnKind::Fact(FactColumn::Reasons) => (Physical::BYTE_ARRAY, true),
            ColumnKind::Fact(FactColumn::Shard) => (Physical::INT32, true),
            ColumnKind::Integers(_) | ColumnKind::Derived(..) | ColumnKind::Fact(_) => {
                (Physical::INT64, true)
            }
        }
    }

    fn logical(&self) -> Option<LogicalType> {
        match self.kind {
            ColumnKind::Time | ColumnKind::Fact(FactColumn::Newest) => {
                Some(LogicalType::timestamp(true, TimeUnit::MILLIS))
            }
            ColumnKind::Site
            | ColumnKind::Url
            | ColumnKind::Dimension(_)
            | ColumnKind::Fact(FactColumn::Reasons) => Some(LogicalType::String),
            ColumnKind::Sketches(_) | ColumnKind::Fact(FactColumn::Shard) => None,
            ColumnKind::Integers(_) | ColumnKind::Derived(..) | ColumnKind::Fact(_) => {
                Some(LogicalType::integer(64, false))
            }
        }
    }

    fn to_parquet(&self) -> Result<TypePtr, ParquetError> {
        let (physical, nullable) = self.physical();
        let repetition = if nullable { Repetition::OPTIONAL } else { Repetition::REQUIRED };
        let column = Type::primitive_type_builder(&self.name, physical)
            .with_repetition(repetition)
            .with_logical_type(self.logical())
            .build()?;
        Ok(Arc::new(column))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dimensions: &[&str], measures: &[&str]) -> Vec<String> {
        let dimensions = dimensions.iter().map(|&name| name.to_owned()).collect();
        let measures = measures.iter().map(|line| line.parse().unwrap()).collect();
        let layout = Layout::of(&Schema::new(dimensions, measures).unwrap());
        layout.columns().iter().map(|column| column.name.clone()).collect()
    }

    #[test]
    fn derived_columns_stand_beside_their_measure() {
        let names = names(&["device"], &["views=count(view)", "visitors=unique(visitor)"]);
        let first = ["time", "site", "url", "device", "views", "visitors", "visitors_estimate", "shard"];
        assert_eq!(names[..8], first);
    }

    #[test]
    fn a_measure_keeps_its_name_where_a_derived_column_or_a_fact_would_have_it() {
        let names = names(
            &["shard", "rejected", "rejected_"],
            &["visitors=unique(visitor)", "visitors_estimate=count()", "visitors_estimate_=count(view)"],
        );
        let distinct: HashSet<&String> = names.iter().collect();
        assert_eq!(distinct.len(), names.len());
        let at = names.iter().position(|name| name == "visitors").unwrap();
        assert_eq!(names[at + 1], "visitors_estimate__");
        assert!(names.contains(&"shard_".to_owned()) && names.contains(&"rejected__".to_owned()));
    }
}
