//! Schema of a cluster: the dimensions and measures that frames keep.
//!
//! A new dimension or measure is one line of configuration. Frames and files store the names of their columns, so each can have another schema.

mod lists;
mod own;
mod placement;
mod sources;

pub use lists::SchemaLists;
pub use own::{LATEST_DIMENSIONS, may_be_added};
pub(crate) use sources::join_more_names;
pub use sources::{DimensionSource, KIND_FIELD, MINUTE_FIELD, MORE_NAMES, MORE_PREFIX, is_ad_hoc};

use crate::data::events::event::OTHER_REQUEST;
use crate::data::events::refund::is_refund;
use crate::data::frames::dictionary::id_index::IdIndex;
use crate::data::frames::dictionary::mix;
use crate::data::frames::measure::moments::VisitorPart;
use crate::data::web::story::length::STORY_LENGTH;
use crate::data::web::visitor::DAILY_VIEW;
use crate::data::web::visits::{
    MONTHLY_READER, READER_COHORT, RECENT_STORY, VISIT_CHANNEL, VISIT_CONTENT, VISIT_ENTRY, VISIT_HEADLINE,
    VISIT_MEDIUM, VISIT_STORY, VISIT_TERM, WEEKLY_READER, is_mark,
};
use crate::data::wire::is_same_text;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// Dimensions of the default schema. New ones go to the end: see [`SchemaLists`].
pub const DEFAULT_DIMENSIONS: [&str; 40] = [
    "referrer",
    "channel",
    "campaign",
    "country",
    "device",
    "browser",
    "section",
    "visitor_type",
    "status",
    "source",
    "referrer_url",
    "os",
    "request",
    "visit_source",
    "visit_campaign",
    "title",
    "author",
    "published_at",
    PREVIOUS_URL,
    "link_place",
    "tag",
    "subdivision",
    "city",
    "reader",
    VISIT_ENTRY,
    VISIT_STORY,
    "currency",
    "loyalty",
    LINK_URL,
    RECENT_STORY,
    VISIT_CHANNEL,
    VISIT_MEDIUM,
    VISIT_CONTENT,
    VISIT_TERM,
    DEPTH_MARKS,
    ACCESS_LOG,
    READER_COHORT,
    SITE_SEARCH,
    STORY_LENGTH,
    VISIT_HEADLINE,
];

/// Dimension with the name of the imported log that an event comes from, by which an owner can undo that import.
pub const ACCESS_LOG: &str = "access_log";

/// Dimension with the words that a reader has typed into the site's own search.
pub const SITE_SEARCH: &str = "site_search";

/// Dimension with the first and last of the marks 0, 25, 50, 75 and 100 percent that a view has passed since its previous event, like `0-50`.
pub const DEPTH_MARKS: &str = "depth_marks";

/// Dimension with the page of the same site whose link a reader followed.
pub const PREVIOUS_URL: &str = "previous_url";

/// Dimension with the target of a link to another site or to a file.
pub const LINK_URL: &str = "link_url";

/// Measures of the default schema. New ones go to the end.
pub const DEFAULT_MEASURES: [&str; 21] = [
    "views=count(view)",
    "visitors=unique(visitor)",
    "engaged_ms=sum(engaged_ms)",
    "shares=count(share)",
    "bytes=sum(bytes)",
    "load_ms=distribution(load_ms)",
    "requests=count(view|http_request)",
    "visits=sum(visit_start)",
    "visit_views=sum(visit_view)",
    "visit_ms=sum(visit_ms)",
    "continued_visits=count(visit_continued)",
    "continued_views=count(visit_continued|view_continued)",
    "link_clicks=count(link_click)",
    "revenue_cents=sum(revenue_cents)",
    "depth_gains=sum(depth_gain)",
    "depth_views=sum(depth_start)",
    "imported_views=sum(imported_views)",
    "imported_visitors=sum(imported_visitors)",
    "daily_views=sum(daily_view)",
    "weekly_readers=sum(weekly_reader)",
    "monthly_readers=sum(monthly_reader)",
];

/// Default dimensions, values and measures that no event had before they had columns. So no answer lacks them, and no list in settings needs
/// them. Exports have them last.
const OPTIONAL_DEFAULTS: [&str; 11] = [
    ACCESS_LOG,
    READER_COHORT,
    SITE_SEARCH,
    STORY_LENGTH,
    VISIT_HEADLINE,
    DAILY_VIEW,
    WEEKLY_READER,
    MONTHLY_READER,
    "daily_views",
    "weekly_readers",
    "monthly_readers",
];

/// Default measures that only imports fill.
const IMPORT_MEASURES: [&str; 2] = ["imported_views", "imported_visitors"];

/// Default dimensions that senders give. A schema that lacks one still has it as `more.NAME`.
const GIVEN_DIMENSIONS: [&str; 4] = ["reader", "currency", "loyalty", LINK_URL];

/// Returns true for a dimension that edges and imports add by themselves. If a schema lacks it, no query reads it.
pub(crate) fn is_automatic_dimension(name: &str) -> bool {
    DEFAULT_DIMENSIONS.contains(&name) && !GIVEN_DIMENSIONS.contains(&name)
}

/// Value with the amount of a purchase, and the default measure that sums it.
pub const REVENUE: &str = "revenue_cents";

/// Name and kind of the measure that sums all refunds. Names and definitions are trimmed, so no user can write it.
const ALL_REFUNDS: &str = " refunds";

/// Values that edges, trackers and log imports add by themselves.
const AUTOMATIC_VALUES: [&str; 11] = [
    "bytes",
    DAILY_VIEW,
    "depth_gain",
    "depth_start",
    "engaged_ms",
    "load_ms",
    MONTHLY_READER,
    "visit_ms",
    "visit_start",
    "visit_view",
    WEEKLY_READER,
];

/// Largest number of dimensions.
pub const MAX_DIMENSIONS: usize = 64;
/// Largest number of measures.
pub const MAX_MEASURES: usize = 64;

// The manual promises users 24 dimensions beside the defaults. One event can have all of them.
const _: () = assert!(
    DEFAULT_DIMENSIONS.len() + 24 <= MAX_DIMENSIONS
        && crate::data::blocks::block::MAX_BLOCK_COLUMNS >= MAX_DIMENSIONS
);

/// Name of the measure [`Aggregate::Active`] in queries.
pub const ACTIVE: &str = "active";
/// Name of the measure that counts each active visitor only at their latest event.
pub const READING: &str = "reading";
/// Names with a special meaning in queries. A further one would stop clusters that use it, so new fields must give way to the schema.
const RESERVED: [&str; 4] = ["site", "url", "time", ACTIVE];

/// Dimensions and measures of a cluster.
#[derive(Clone, Debug)]
pub struct Schema {
    dimensions: Vec<String>,
    /// Each column of each block is looked up here.
    dimension_ids: IdIndex,
    measures: Vec<Measure>,
    /// Names of the values that measures read, each once.
    values: Vec<String>,
    own_defaults: Vec<String>,
    /// Those of `own_defaults` that only a whole list names. Its author may have meant the defaults.
    presumed_own: Vec<String>,
    /// Those of [`IMPORT_MEASURES`] that the settings name.
    own_imports: Vec<String>,
}

/// Schemas are equal if their columns are. Files do not record who has chosen a name.
impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        self.dimensions == other.dimensions && self.measures == other.measures
    }
}

impl Eq for Schema {}

impl Schema {
    /// Makes a schema of these dimensions and measures.
    ///
    /// # Errors
    /// If there are too many, if a name is malformed or reserved, or if a name occurs twice.
    pub fn new(dimensions: Vec<String>, measures: Vec<Measure>) -> Result<Self, SchemaError> {
        if dimensions.len() > MAX_DIMENSIONS || measures.len() > MAX_MEASURES || measures.is_empty() {
            return Err(SchemaError::Count { dimensions: dimensions.len(), measures: measures.len() });
        }
        if let Some(active) = measures.iter().find(|measure| measure.aggregate == Aggregate::Active) {
            return Err(SchemaError::Measure(active.name.clone()));
        }
        let mut names = BTreeSet::new();
        for name in dimensions.iter().chain(measures.iter().map(|measure| &measure.name)) {
            check_name(name)?;
            if RESERVED.contains(&name.as_str()) || !names.insert(name) {
                return Err(SchemaError::Taken(name.clone()));
            }
        }
        Ok(Self::unchecked(dimensions, measures))
    }

    fn unchecked(dimensions: Vec<String>, measures: Vec<Measure>) -> Self {
        let values: BTreeSet<&str> =
            measures.iter().filter_map(|measure| measure.aggregate.value()).collect();
        let values = values.into_iter().map(str::to_owned).collect();
        let mut dimension_ids = IdIndex::with_capacity(2 * dimensions.len());
        let hash_of = |at: u32| hash_name(dimensions[at as usize].as_bytes());
        for at in 0..dimensions.len() as u32 {
            dimension_ids.insert(at, hash_of(at), hash_of);
        }
        Self {
            dimensions,
            dimension_ids,
            measures,
            values,
            own_defaults: Vec::new(),
            presumed_own: Vec::new(),
            own_imports: Vec::new(),
        }
    }

    /// Returns the dimensions, in order.
    pub fn dimensions(&self) -> &[String] {
        &self.dimensions
    }

    /// Returns the measures, in order.
    pub fn measures(&self) -> &[Measure] {
        &self.measures
    }

    /// Returns the position of a dimension.
    pub fn dimension_index(&self, name: &str) -> Option<usize> {
        self.find_dimension(name.as_bytes())
    }

    /// The same for the bytes of a name.
    #[inline]
    pub(crate) fn find_dimension(&self, name: &[u8]) -> Option<usize> {
        let is_same = |at: u32| is_same_text(self.dimensions[at as usize].as_bytes(), name);
        self.dimension_ids.find(hash_name(name), is_same).map(|at| at as usize)
    }

    /// Returns the position of a measure.
    pub fn measure_index(&self, name: &str) -> Option<usize> {
        self.measures.iter().position(|measure| measure.name == name)
    }

    /// Returns true if a dimension or measure has this name.
    pub fn has_name(&self, name: &str) -> bool {
        self.dimension_index(name).is_some() || self.measure_index(name).is_some()
    }

    /// Returns the measures of the last five minutes, which need no setting. [`READING`] gives way to a name of the schema.
    pub fn active_measures(&self) -> &'static [&'static str] {
        if self.has_name(READING) { &[ACTIVE] } else { &[ACTIVE, READING] }
    }

    /// Returns the measure of this name.
    pub fn measure(&self, name: &str) -> Option<&Measure> {
        self.measures.iter().find(|measure| measure.name == name)
    }

    /// Returns the position of the measure that refunds lower: `revenue_cents`, if it has its default definition.
    pub fn revenue_index(&self) -> Option<usize> {
        let at = self.measure_index(REVENUE)?;
        let Measure { aggregate, event_kind, .. } = &self.measures[at];
        (event_kind.is_none() && matches!(aggregate, Aggregate::Sum(value) if value == REVENUE)).then_some(at)
    }

    /// Returns the schema with a further measure for the amounts of all refunds, if it has a [revenue](Self::revenue_index). No file stores that measure.
    #[must_use]
    pub fn with_refunds(&self) -> Self {
        let mut schema = self.clone();
        if self.revenue_index().is_some() {
            schema.measures.push(Measure {
                name: ALL_REFUNDS.to_owned(),
                aggregate: Aggregate::Sum(REVENUE.to_owned()),
                event_kind: Some(ALL_REFUNDS.to_owned()),
            });
        }
        schema
    }

    /// Returns the names of the values that measures read, each once.
    pub fn values(&self) -> &[String] {
        &self.values
    }

    /// Returns true if a sender expects this dimension in answers, and the schema lacks it. Most default dimensions are on every event, so their
    /// absence is intended.
    pub fn misses_dimension(&self, name: &str) -> bool {
        !is_automatic_dimension(name) && self.dimension_index(name).is_none()
    }

    /// Returns true if a sender expects this value in answers, and no measure reads it. See [`misses_dimension`](Self::misses_dimension).
    pub fn misses_value(&self, name: &str) -> bool {
        !AUTOMATIC_VALUES.contains(&name) && !self.reads_value(name)
    }

    /// Returns true if some measure reads the value of this name.
    pub fn reads_value(&self, name: &str) -> bool {
        self.values.iter().any(|value| value == name)
    }
}

/// Hashes the length and both ends of a name, which tell the few names of a schema apart well enough.
fn hash_name(name: &[u8]) -> u64 {
    let &[first, .., last] = name else { return 0 };
    mix(u32::from_le_bytes([first, last, name.len() as u8, 0]).into())
}

impl Default for Schema {
    fn default() -> Self {
        let measures = DEFAULT_MEASURES.iter().filter_map(|line| line.parse().ok()).collect();
        Self::unchecked(DEFAULT_DIMENSIONS.map(str::to_owned).to_vec(), measures)
    }
}

/// Named aggregate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Measure {
    /// Name in queries.
    pub name: String,
    /// Aggregate function and its input.
    pub aggregate: Aggregate,
    /// Kinds of events that count, separated by `|`, or `*` for all. See [`counts`](Self::counts) for measures without a kind.
    pub event_kind: Option<String>,
}

impl Measure {
    /// Parses a function like `sum(engaged_ms, engage)`. The text is the name of the result.
    pub fn from_definition(text: &str) -> Option<Self> {
        let (function, rest) = text.trim().split_once('(')?;
        let arguments = rest.strip_suffix(')')?;
        let (first, second) = match arguments.split_once(',') {
            Some((first, second)) => (first.trim(), Some(second.trim().to_owned())),
            None => (arguments.trim(), None),
        };
        let (aggregate, event_kind) = match function.trim() {
            "count" if second.is_none() => {
                (Aggregate::Count, Some(first.to_owned()).filter(|kind| !kind.is_empty()))
            }
            "sum" => (Aggregate::Sum(first.to_owned()), second),
            "unique" if first == "visitor" => (Aggregate::Unique, second),
            "distribution" => (Aggregate::Distribution(first.to_owned()), second),
            _ => return None,
        };
        Some(Self { name: text.to_owned(), aggregate, event_kind })
    }

    /// Returns true if events of this kind count.
    ///
    /// A measure without a kind counts all events, with two exceptions. [Marks of visits](crate::data::web::visits::is_mark) count only where they are named.
    /// Distinct visitors and distributions describe people, and leave out [`OTHER_REQUEST`].
    pub fn counts(&self, kind: &str) -> bool {
        match (&self.event_kind, &self.aggregate) {
            (Some(kinds), _) if kinds == ALL_REFUNDS => is_refund(kind),
            (Some(kinds), _) => {
                kinds.split('|').any(|pattern| pattern == kind || (pattern == "*" && !is_mark(kind)))
            }
            (None, Aggregate::Count | Aggregate::Sum(_)) => !is_mark(kind),
            (
                None,
                Aggregate::Unique | Aggregate::Distribution(_) | Aggregate::Active | Aggregate::Moments(_),
            ) => is_of_person(kind),
        }
    }
}

/// Returns true if events of this kind are actions of a person. Only these count in visitors, `active` and distributions without a kind.
pub(crate) fn is_of_person(kind: &str) -> bool {
    kind != OTHER_REQUEST && !is_mark(kind)
}

/// Aggregate function of a measure, and its input.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Aggregate {
    /// Number of events.
    Count,
    /// Sum of a value, by its name.
    Sum(String),
    /// Distinct visitors.
    Unique,
    /// Percentiles of a value, by its name.
    Distribution(String),
    /// Distinct visitors of the last five minutes. Only queries have this aggregate: no schema has it, and so no frame and no segment.
    Active,
    /// The visitor and the time of each event. Only the queries of a funnel have this aggregate.
    Moments(VisitorPart),
}

impl Aggregate {
    /// Returns true if the aggregate reads the visitors of stored events.
    pub fn reads_visitors(&self) -> bool {
        matches!(self, Self::Unique | Self::Moments(_))
    }

    /// Returns the name of the value that the aggregate reads, if any.
    pub fn value(&self) -> Option<&str> {
        match self {
            Self::Sum(value) | Self::Distribution(value) => Some(value),
            Self::Count | Self::Unique | Self::Active | Self::Moments(_) => None,
        }
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let kind = self.event_kind.as_deref();
        let tail = kind.map(|kind| format!(", {kind}")).unwrap_or_default();
        match &self.aggregate {
            Aggregate::Count => write!(f, "{name}=count({})", kind.unwrap_or_default()),
            Aggregate::Sum(value) => write!(f, "{name}=sum({value}{tail})"),
            Aggregate::Unique => write!(f, "{name}=unique(visitor{tail})"),
            Aggregate::Distribution(value) => write!(f, "{name}=distribution({value}{tail})"),
            Aggregate::Active | Aggregate::Moments(_) => f.write_str(name),
        }
    }
}

/// Parses `name=count(kind)`, `name=sum(value)`, `name=unique(visitor)` or `name=distribution(value)`. The last three accept the kind of event as a
/// second argument: `sum(engaged_ms, engage)`. Several kinds are separated by `|`, and `*` means all. `count()` counts events of all kinds.
impl FromStr for Measure {
    type Err = SchemaError;

    fn from_str(text: &str) -> Result<Self, SchemaError> {
        let parts = text.split_once('=').and_then(|(name, rest)| Some((name, Self::from_definition(rest)?)));
        let (name, Self { aggregate, event_kind, .. }) =
            parts.ok_or_else(|| SchemaError::Measure(text.to_owned()))?;
        if let Some(value) = aggregate.value() {
            check_name(value)?;
        }
        let name = name.trim().to_owned();
        check_name(&name)?;
        Ok(Self { name, aggregate, event_kind })
    }
}

fn check_name(name: &str) -> Result<(), SchemaError> {
    let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    if name.is_empty() || name.len() > 64 || !name.bytes().all(allowed) {
        return Err(SchemaError::Name(name.to_owned()));
    }
    Ok(())
}

/// Error of an invalid schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    /// Rename the dimension or measure.
    #[error("{0:?} is not a valid name: use 1 to 64 lower-case letters, digits and underscores")]
    Name(String),
    /// Rename or remove one of them.
    #[error(
        "the name {0:?} is taken: dimensions and measures share one set of names, and site, url, time and active are reserved"
    )]
    Taken(String),
    /// Use one of the forms in the message.
    #[error(
        "{0:?} is not a valid measure: write name=count(kind), name=sum(value), name=unique(visitor) or name=distribution(value)"
    )]
    Measure(String),
    /// Remove some, or add a measure.
    #[error(
        "{dimensions} dimensions and {measures} measures: at most {MAX_DIMENSIONS} and 1 to {MAX_MEASURES} are possible"
    )]
    Count {
        /// Number of dimensions.
        dimensions: usize,
        /// Number of measures.
        measures: usize,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_measure_reads_back_as_it_is_written() {
        let schema = Schema::default();
        assert_eq!(schema.measures().len(), DEFAULT_MEASURES.len());
        for (measure, line) in schema.measures().iter().zip(DEFAULT_MEASURES) {
            assert_eq!(measure.to_string(), line);
        }
        for line in ["all=count()", "read_ms=sum(engaged_ms, engage)", "sharers=unique(visitor, share)"] {
            assert_eq!(line.parse::<Measure>().unwrap().to_string(), line);
        }
    }

    #[test]
    fn a_schema_misses_only_names_that_nobody_adds_by_default() {
        assert!(
            Schema::default()
                .values()
                .iter()
                .filter(|name| *name != REVENUE && !IMPORT_MEASURES.contains(&name.as_str()))
                .eq(AUTOMATIC_VALUES)
        );
        let measures = vec!["views=count(view)".parse().unwrap()];
        let schema = Schema::new(vec!["desk".to_owned()], measures).unwrap();
        assert_eq!(
            ["desk", "device", "colour"].map(|name| schema.misses_dimension(name)),
            [false, false, true]
        );
        assert_eq!(["load_ms", "price"].map(|name| schema.misses_value(name)), [false, true]);
        assert!(
            schema.misses_dimension("currency")
                && schema.misses_dimension("reader")
                && schema.misses_value(REVENUE)
        );
    }

    #[test]
    fn marks_of_visits_count_only_where_they_are_named() {
        let counts = |line: &str| line.parse::<Measure>().unwrap().counts("visit_continued");
        assert!(!["all=count()", "all=count(*)", "bytes=sum(bytes)"].into_iter().any(counts));
        assert!(!["people=unique(visitor)", "load=distribution(load_ms)"].into_iter().any(counts));
        assert!(counts("continued=count(visit_continued|view)"));
    }

    #[test]
    fn a_malformed_measure_is_an_error_that_shows_the_form() {
        for line in [
            "",
            "views",
            "views=count",
            "views=count(view",
            "views=mean(x)",
            "v=unique(url)",
            "v=sum()",
            "A=count(x)",
        ] {
            let error = line.parse::<Measure>().expect_err(line).to_string();
            assert!(error.contains("name"), "{error}");
        }
    }

    #[test]
    fn a_name_that_occurs_twice_is_refused() {
        let measures = Schema::default().measures().to_vec();
        let schema = |dimension: &str| Schema::new(vec![dimension.to_owned()], measures.clone());
        assert_eq!(schema("views"), Err(SchemaError::Taken("views".to_owned())));
        assert_eq!(schema("url"), Err(SchemaError::Taken("url".to_owned())));
        assert_eq!(schema("active"), Err(SchemaError::Taken("active".to_owned())));
        assert!(schema("colour").is_ok());
    }

    #[test]
    fn a_schema_cannot_have_the_measure_active() {
        let active = Measure { name: "now".to_owned(), aggregate: Aggregate::Active, event_kind: None };
        assert!(Schema::new(Vec::new(), vec![active]).is_err());
        assert!(
            "active=unique(visitor)"
                .parse()
                .is_ok_and(|measure| Schema::new(Vec::new(), vec![measure]).is_err())
        );
    }
}
