//! Checked queries.

pub mod answer;
pub mod change;
pub mod condition;
pub mod corrections;
pub mod derived;
pub mod event_search;
pub mod export;
mod fill;
mod forms;
mod limits;
mod measures;
mod minutes;
pub mod partial;
pub mod scan;
mod statistic;
mod steps;
pub mod stories;
mod story_dates;
mod top;
mod urls;
pub mod versus;
mod wire;

use corrections::MovedPredicate;
pub use forms::begins_with_date;
use forms::{FormsPredicate, SpellingsPredicate};
pub use measures::{split_measures, split_ratio, split_statistic};
pub use minutes::MINUTE_STEPS;
pub use story_dates::DateField;
pub use top::shortlist::{ListStage, NodeSums};
pub use urls::has_own_pages;
pub use urls::{StoredUrls, UrlLookup, UrlPredicate};
pub use wire::{kind_filter_name, parse_calendar, with_site_calendar};

use crate::data::calendar::{ALL_SITES, Calendar};
use crate::data::events::list::ListDimension;
use crate::data::frames::active;
use crate::data::frames::dictionary::hash_text;
use crate::data::frames::measure::MeasureColumn;
use crate::data::schema::{Aggregate, KIND_FIELD, MINUTE_FIELD, MORE_PREFIX, Measure, is_ad_hoc};
pub use crate::data::similar;
use crate::data::text::contains_any_case;
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::pages::Fact;
use derived::Formula;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Rows per time step if the query sets no limit.
pub const DEFAULT_LIMIT: usize = 1_000;
/// Largest limit.
pub const MAX_LIMIT: usize = 10_000;
/// Largest limit of a query for a [part](ValuePart) of all values. Exports ask for these parts. Each scans the whole range, so few large ones
/// are cheaper than many small ones.
pub const MAX_PART_LIMIT: usize = 100_000;
/// Most values in all filters together.
pub const MAX_FILTER_VALUES: usize = 10_000;
/// Most groups, measures and filters each.
pub const MAX_PARTS: usize = 32;

/// Name of the kind of events in queries, unless the schema uses it.
pub const KIND: &str = "kind";

/// Valid query.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// Sites to read.
    pub site: SiteSelection,
    /// Start of the range, which is the start of a time step.
    pub from: EventTime,
    /// End of the range, exclusive, which is the end of a time step.
    pub to: EventTime,
    /// Width of a time step.
    pub granularity: Granularity,
    /// Range in whole minutes, if steps of five minutes are divided into [`minutes`].
    minutes: Option<Range<EventTime>>,
    /// Calendar of the time steps.
    pub calendar: Calendar,
    /// Starts of the recent steps, if they are not simply computed. See [`steps::starts`].
    step_starts: Arc<[u32]>,
    /// Measures of the answer, in the order of the request.
    pub measures: Vec<QueryMeasure>,
    /// Aggregates that are needed for them, each once: the columns of partials.
    pub columns: Vec<QueryColumn>,
    /// Definitions of the columns, by name. A query for some of the columns keeps all.
    definitions: Arc<[Measure]>,
    /// Fields that identify a row.
    pub group_by: Vec<Field>,
    /// Conditions, all of which must hold.
    pub filters: Vec<Filter>,
    /// See [`kind_filter_name`].
    kind_filter_name: &'static str,
    /// URLs of the filters that keep their parameters. They are sent beside the query.
    pub stored_urls: StoredUrls,
    /// Position in `measures` of the one that orders the rows.
    pub order_by: usize,
    /// Derived measure that orders the rows in its place. `order_by` is then the sum of its formula.
    pub derived_order: Option<Formula>,
    /// Rows per time step.
    pub limit: usize,
    /// True if time steps without events have rows.
    pub fill: bool,
    /// Distance to the earlier range to compare with. With steps of a month, 28 days stand for a month, and 364 days for a year.
    pub versus: Option<Duration>,
    /// Time at which the query is asked. Relative times, `active` and the end of past steps depend on it. All nodes that answer a
    /// part of the query get the same time.
    pub as_of: EventTime,
    /// True if a URL may have rows on several nodes, as when a site is stored in several spellings.
    pub has_spread_urls: bool,
    /// True if the URL and the time of publication are groups only to count pages, which may then come as a [list](partial::PageList).
    pub packs_pages: bool,
    /// Ascending [hashes](partial::counted_hash) of pages whose URLs are wanted. If there are any, a source leaves other pages out in place of packing them.
    pub sought_pages: Vec<u64>,
    /// Stage of a top list of URLs.
    pub stage: ListStage,
    /// Corrections of owners. They are sent beside the query.
    pub corrections: corrections::Corrections,
    /// True on a node that answers for only some shards.
    pub lacks_shards: bool,
}

/// One site, several, or all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteSelection {
    /// The site of this name, in all its spellings.
    One(String),
    /// The sites of this [list](crate::data::web::canonical::site_list).
    Several(String),
    /// All sites.
    All,
}

impl SiteSelection {
    /// Name in queries: the site, the list, or `*`.
    pub fn name(&self) -> &str {
        self.listed().unwrap_or(ALL_SITES)
    }

    /// Returns the name of the site; `None` for several or all.
    pub fn only(&self) -> Option<&str> {
        if let Self::One(site) = self { Some(site) } else { None }
    }

    /// Returns the site or the list; `None` for all sites. Frames, files and cursors select sites in this form.
    pub fn listed(&self) -> Option<&str> {
        match self {
            Self::One(sites) | Self::Several(sites) => Some(sites),
            Self::All => None,
        }
    }
}

/// Field to group and filter by.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Field {
    /// The site.
    Site,
    /// The URL.
    Url,
    /// The dimension of this name, which may be [ad hoc](is_ad_hoc).
    Dimension(String),
    /// A field that scans derive from the time of publication.
    Date(DateField),
}

impl Field {
    /// Name in queries and answers.
    pub fn name(&self) -> &str {
        match self {
            Self::Site => "site",
            Self::Url => "url",
            Self::Dimension(name) if name == KIND_FIELD => KIND,
            Self::Dimension(name) => name,
            Self::Date(field) => field.name(),
        }
    }

    /// Returns the name under which rows have this field, or its source, among their dimensions.
    pub fn dimension(&self) -> Option<&str> {
        match self {
            Self::Dimension(name) => Some(name),
            Self::Date(_) => Some(Fact::PublishedAt.name()),
            Self::Site | Self::Url => None,
        }
    }

    /// Returns the dimension, if its values are lists.
    pub fn list(&self) -> Option<ListDimension> {
        ListDimension::from_name(self.dimension()?)
    }
}

/// Number in an answer.
#[derive(Clone, Debug, PartialEq)]
pub struct QueryMeasure {
    /// Name in the query: `load_ms.p95`.
    pub name: String,
    /// Position in [`Query::columns`].
    pub column: usize,
    /// Statistic to compute from the column.
    pub statistic: Statistic,
}

/// Statistic of a measure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Statistic {
    /// Count, sum or number of distinct visitors.
    Value,
    /// Percentile of a distribution, as a fraction from 0 to 1.
    Quantile(f64),
    /// Largest value of a distribution.
    Max,
    /// Mean of a distribution.
    Mean,
    /// Number of values of a distribution.
    Count,
}

/// Aggregate that a query needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryColumn {
    /// Name in the schema, `active`, or a definition like `count(signup)`.
    pub name: String,
    /// Aggregate that the measure computes.
    pub aggregate: Aggregate,
}

/// Condition on a field.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Filter {
    /// Field to test.
    pub field: Field,
    /// Condition on its value.
    pub predicate: Predicate,
}

/// Condition on the value of a field.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Predicate {
    /// One of these values.
    In(BTreeSet<String>),
    /// None of these values.
    NotIn(BTreeSet<String>),
    /// Values with this prefix.
    Prefix(String),
    /// Values without this prefix.
    NotPrefix(String),
    /// Values that end with this text.
    Suffix(String),
    /// Values that do not end with this text.
    NotSuffix(String),
    /// Values that contain this text.
    Contains(String),
    /// Values that do not contain this text.
    NotContains(String),
    /// Values that contain this text in upper or lower case.
    ContainsAnyCase(String),
    /// Part of all values.
    Part(ValuePart),
    /// URLs in all their spellings. [`Predicate::match_urls`] makes it from a condition as it was written.
    Url(Box<UrlPredicate>),
    /// Both forms of headlines, authors and other values of a story. [`Predicate::for_field`] makes it.
    Forms(Box<FormsPredicate>),
    /// Codes and campaigns in upper and lower case. [`Predicate::for_field`] makes it.
    Spellings(Box<SpellingsPredicate>),
    /// Pages with all addresses that an owner has moved to them. [`Query::correct`] makes it.
    Moved(Box<MovedPredicate>),
    /// Lists of which any item satisfies a condition. A negated condition must hold for all items.
    List(ListDimension, Box<Self>),
}

/// One of several disjoint parts of all values, by the hash of the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ValuePart {
    /// Position of the part, less than `count`.
    pub index: u32,
    /// Number of parts, at least 1.
    pub count: u32,
}

impl ValuePart {
    /// All values.
    pub const ALL: Self = Self { index: 0, count: 1 };

    /// Returns whether the part includes `value`.
    pub fn includes(self, value: &str) -> bool {
        hash_text(value) % u64::from(self.count) == u64::from(self.index)
    }
}

impl Predicate {
    /// Returns whether a value of an event of `site` satisfies the condition.
    pub fn passes_on(&self, site: &str, value: &str) -> bool {
        match self {
            Self::Url(urls) => urls.passes(Some(site), value),
            Self::Forms(forms) => forms.passes(site, value),
            Self::Moved(moved) => moved.passes(site, value),
            _ => self.passes(value),
        }
    }

    /// Returns whether `value` satisfies the condition on every site. URLs need [`passes_on`](Self::passes_on).
    pub fn passes(&self, value: &str) -> bool {
        match self {
            Self::In(values) => values.contains(value),
            Self::NotIn(values) => !values.contains(value),
            Self::Prefix(prefix) => value.starts_with(prefix),
            Self::NotPrefix(prefix) => !value.starts_with(prefix),
            Self::Suffix(suffix) => value.ends_with(suffix),
            Self::NotSuffix(suffix) => !value.ends_with(suffix),
            Self::Contains(text) => value.contains(text),
            Self::NotContains(text) => !value.contains(text),
            Self::ContainsAnyCase(text) => contains_any_case(value, text),
            Self::Part(part) => part.includes(value),
            Self::Url(urls) => urls.passes(None, value),
            Self::Forms(forms) => forms.passes("", value),
            Self::Spellings(spellings) => spellings.passes(value),
            Self::Moved(moved) => moved.passes("", value),
            Self::List(list, on_item) => match &**on_item {
                Self::In(names) => list.has_name(value, names),
                Self::NotIn(names) => !list.has_name(value, names),
                // Parts divide the rows of an answer.
                Self::Part(part) => list.groups(value).iter().any(|row| part.includes(row)),
                _ if on_item.is_negated() => list.split(value).iter().all(|item| on_item.passes(item)),
                _ => list.split(value).iter().any(|item| on_item.passes(item)),
            },
        }
    }

    /// Adapts a condition as it was written to the values of a field: to the names of sites, to lists, to spellings, or to the forms of a story.
    #[must_use]
    pub fn for_field(self, field: &Field) -> Self {
        match field.list() {
            Some(list) => Self::List(list, Box::new(self)).with_forms(field),
            None if matches!(field, Field::Date(_)) => self,
            None if *field == Field::Site => self.with_site_names(),
            None => self.with_spellings(field).with_forms(field),
        }
    }

    /// Returns the condition on a single value, which may be an item of a list.
    pub fn on_item(&self) -> &Self {
        match self {
            Self::List(_, on_item) => on_item,
            _ => self.as_written().map_or(self, Self::on_item),
        }
    }

    fn is_negated(&self) -> bool {
        match self {
            Self::Url(urls) => urls.is_negated,
            _ => matches!(
                self,
                Self::NotIn(_) | Self::NotPrefix(_) | Self::NotSuffix(_) | Self::NotContains(_)
            ),
        }
    }
}

/// Invalid query. Correct the field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {message}")]
pub struct QueryError {
    /// Field at fault, as spelled in JSON: `groupBy[1]`.
    pub field: String,
    /// The problem, and what would be valid.
    pub message: String,
    /// Set if the only problem is a name that the schema lacks. Another member may have a schema with this name.
    pub unknown: Option<UnknownName>,
}

/// Name that the schema lacks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownName {
    /// Name of a measure.
    #[error("measure {0}")]
    Measure(String),
    /// Name of a dimension.
    #[error("dimension {0}")]
    Dimension(String),
}

impl UnknownName {
    /// Name that the schema lacks.
    pub fn name(&self) -> &str {
        match self {
            Self::Measure(name) | Self::Dimension(name) => name,
        }
    }
}

impl QueryError {
    /// Creates an error of this field.
    pub fn new(field: impl Into<String>, message: impl ToString) -> Self {
        Self { field: field.into(), message: message.to_string(), unknown: None }
    }

    fn unknown(field: impl Into<String>, name: UnknownName, message: impl ToString) -> Self {
        Self { unknown: Some(name), ..Self::new(field, message) }
    }
}

impl Query {
    /// First bucket that `active` needs, or `None` if the query does not ask for it. All later buckets are needed, too.
    pub fn active_from(&self) -> Option<BucketStart> {
        let asks = self.columns.iter().any(|column| column.aggregate == Aggregate::Active);
        asks.then(|| active::first_bucket(self.as_of))
    }

    /// Returns whether all rows of a group are in one shard. If so, a shard can drop rows that are not among the first. Salted
    /// URLs (see [`hot_keys`](crate::data::blocks::hot_keys)) are an exception: shards list them, and keep their rows.
    pub fn has_shard_local_groups(&self) -> bool {
        let one_site = self.site.only().is_some() || self.group_by.contains(&Field::Site);
        one_site && self.group_by.contains(&Field::Url) && !self.has_spread_urls && !self.counts_readers()
    }

    /// Returns whether a node sends only the first rows, once each of its shards has answered. A node with all shards has the whole of any list.
    ///
    /// The largest limit has no spare row to show the cut, and the [probe](Self::versus_probe) of a comparison may have other first rows.
    pub fn can_be_cut(&self) -> bool {
        let is_whole = !self.lacks_shards && !self.has_spread_urls && !self.counts_readers();
        let is_top_list = !self.group_by.is_empty() && self.limit < self.max_limit() && self.versus.is_none();
        self.has_shard_local_groups() || is_whole && is_top_list
    }

    /// Returns whether the query is a page of an export.
    pub fn is_part(&self) -> bool {
        self.filters.iter().any(|filter| matches!(filter.predicate.on_item(), Predicate::Part(_)))
    }

    pub(crate) fn max_limit(&self) -> usize {
        if self.is_part() { MAX_PART_LIMIT } else { MAX_LIMIT }
    }

    /// Position in [`Query::columns`] of the measure that orders the rows.
    pub(crate) fn order_column(&self) -> usize {
        self.measures[self.order_by].column
    }

    /// Returns whether the measure that orders the rows is the only one of the query.
    pub fn needs_only_order_measure(&self) -> bool {
        self.columns.len() == 1 && self.versus.is_none()
    }

    /// Empty columns for a partial: those of the query, and again for `versus`.
    pub fn empty_columns(&self) -> Vec<MeasureColumn> {
        let columns = || self.columns.iter().map(|column| MeasureColumn::new(column.cell_aggregate()));
        match self.versus {
            None => columns().collect(),
            Some(_) => columns().chain(columns()).collect(),
        }
    }

    /// Dimensions of the schema that the query groups or filters by. Only these can be capped.
    pub fn dimensions(&self) -> BTreeSet<&str> {
        self.dimension_names().filter(|name| !is_ad_hoc(name)).collect()
    }

    /// The same with the [ad hoc](is_ad_hoc) ones.
    pub fn all_dimensions(&self) -> BTreeSet<&str> {
        self.dimension_names().collect()
    }

    /// Returns the derived fields among the groups and filters.
    pub fn date_fields(&self) -> impl Iterator<Item = DateField> {
        let fields = self.group_by.iter().chain(self.filters.iter().map(|filter| &filter.field));
        fields.filter_map(|field| if let Field::Date(field) = field { Some(*field) } else { None })
    }

    /// The same as [`all_dimensions`](Self::all_dimensions) in any order, and with repetitions.
    pub fn dimension_names(&self) -> impl Iterator<Item = &str> {
        self.group_by
            .iter()
            .chain(self.filters.iter().map(|filter| &filter.field))
            .filter_map(Field::dimension)
            .chain(self.has_minute_steps().then_some(MINUTE_FIELD))
    }

    /// Returns the definition of a column; `None` for `active`, which no events store.
    pub(crate) fn definition(&self, column: &QueryColumn) -> Option<&Measure> {
        let definition = self.definitions.iter().find(|definition| definition.name == column.name);
        definition.filter(|definition| definition.aggregate != Aggregate::Active)
    }

    /// Returns the definitions of all columns but `active`.
    pub fn definitions(&self) -> impl Iterator<Item = &Measure> {
        self.columns.iter().filter_map(|column| self.definition(column))
    }

    /// Returns true if the query has a field or measure that is [ad hoc](is_ad_hoc).
    pub fn has_ad_hoc_names(&self) -> bool {
        self.dimension_names().chain(self.columns.iter().map(|column| column.name.as_str())).any(is_ad_hoc)
    }

    /// Returns true if the query reads a dimension or value that events have under this name.
    pub(crate) fn reads(&self, name: &str) -> bool {
        self.dimension_names().any(|dimension| dimension.strip_prefix(MORE_PREFIX) == Some(name))
            || self.columns.iter().any(|column| column.aggregate.value() == Some(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::Schema;
    use tidemark_proto::v1;

    /// Query that is asked at 10:07:30 on the 17th.
    fn query(from: &str, to: &str, granularity: &str, versus: &str) -> Query {
        let wire = v1::Query {
            site: "example.com".to_owned(),
            from: from.to_owned(),
            to: to.to_owned(),
            granularity: granularity.to_owned(),
            versus: versus.to_owned(),
            ..v1::Query::default()
        };
        let now = EventTime::parse_rfc3339("2015-05-17T10:07:30Z").unwrap();
        Query::parse(&wire, &Schema::default(), now).unwrap()
    }

    fn text(time: Option<EventTime>) -> String {
        time.map(|time| time.to_string()).unwrap_or_default()
    }

    #[test]
    fn the_first_step_that_has_not_ended_is_running() {
        let running = |to: &str, granularity: &str| text(query("-2h", to, granularity, "").running_from());
        assert_eq!(running("now", "5m"), "2015-05-17T10:05:00Z");
        assert_eq!(running("now", "all"), "2015-05-17T10:05:00Z");
        assert_eq!(running("now", "1h"), "2015-05-17T10:00:00Z");
        assert_eq!(running("now", "1d"), "2015-05-17T00:00:00Z");
        assert_eq!(running("2015-05-17T10:05:00Z", "all"), "", "all of it has ended");
        assert_eq!(running("2015-05-17T10:00:00Z", "1h"), "", "the last hour of it has ended");
        let ahead = query("2015-05-17T11:00:00Z", "2015-05-17T12:00:00Z", "5m", "");
        assert_eq!(text(ahead.running_from()), "2015-05-17T11:00:00Z");
    }

    #[test]
    fn only_buckets_that_have_ended_are_compared() {
        let range = |query: &Query| query.versus_range().map(|(from, to)| (from.to_string(), to.to_string()));
        let at = |text: &str| format!("2015-05-{text}:00Z");
        let hour = query("-1h", "now", "5m", "week");
        assert_eq!(text(hour.versus_until()), at("17T10:05"));
        assert_eq!(range(&hour), Some((at("10T09:05"), at("10T10:05"))));
        let past = query("-2h", "-1h", "5m", "week");
        assert_eq!(
            (text(past.versus_until()), range(&past)),
            (String::new(), Some((at("10T08:05"), at("10T09:10"))))
        );
        let day = query("2015-05-17T00:00:00Z", "2015-05-18T00:00:00Z", "1d", "1d");
        assert_eq!(
            range(&day),
            Some((at("16T00:00"), at("16T10:05"))),
            "a part of a day is compared with a part"
        );
        let running = query("2015-05-17T10:05:00Z", "now", "all", "week");
        assert_eq!((range(&running), text(running.versus_until())), (None, at("17T10:05")));
        assert_eq!(range(&query("-1h", "now", "5m", "")), None);
    }

    #[test]
    fn a_step_is_comparable_once_its_first_bucket_has_ended() {
        let query = query("-1h", "now", "1h", "week");
        let at = |text: &str| (EventTime::parse_rfc3339(text).unwrap().as_unix_ms() / 1000) as u32;
        assert!(query.is_comparable(at("2015-05-17T10:00:00Z")));
        assert!(!query.is_comparable(at("2015-05-17T10:05:00Z")));
    }
}
