//! Comparison with the usual: `versus=usual` and its forms.
//!
//! Each form names its queries, and makes its answer from their answers.
//!
//! One `rule` tells a difference from chance. It is applied to a [`period`] and its running `sums`, to the [`shares`] of rows, and to stories by
//! their [`ages`]. Only days that were [`counted`] are a basis. Alerts need far more than a verdict: see [`surges`].

pub mod ages;
pub mod births;
mod columns;
pub mod counted;
mod curve;
mod measures;
pub mod period;
mod rule;
pub mod sample;
pub mod shares;
mod sums;
pub mod surges;
#[cfg(test)]
mod tests;
mod weeks;
pub mod why;

pub use columns::{Completeness, Part, STORY_COLUMNS};
pub use curve::Curve;
pub use rule::{Judgement, MIN_WEEKS, UsualRange};
pub use weeks::{EarlierWeeks, MAX_WEEKS};

use crate::data::excerpt::quoted;
use crate::data::schema::Schema;
use crate::data::time::{BUCKET_SECONDS, EventTime, parse_offset};
use crate::query::{MINUTE_STEPS, Query, QueryError};
use measures::JudgedMeasures;
use std::ops::Range;
use std::time::Duration;
use tidemark_proto::v1;

/// Value of `versus` for the comparison with earlier weeks.
pub const USUAL: &str = "usual";
/// The same with the [reason](why) for an unusual total.
pub const WHY: &str = "usual:why";

const BUCKET: Duration = Duration::from_secs(BUCKET_SECONDS as u64);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);
const WEEK: Duration = Duration::from_secs(7 * 86_400);
/// A week, grown by its rounding and by a change of the clocks.
const LONGEST_TOTAL: Duration = Duration::from_secs(7 * 86_400 + 2 * 3_600);

/// Form of a comparison with the usual.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// `usual` and `usual:why`: the same times of earlier weeks. Young stories in a list of pages are compared by age.
    Weeks,
    /// `usual:sum`: the same, with time steps added up.
    Sum,
    /// `usual:age`: other stories at the same age.
    Age,
    /// `usual:share:1h`: the share that each row had in a period of this length before the range.
    Share(Duration),
    /// `usual:previous`: the number that each row had in an equally long period before the range.
    Previous,
}

impl Mode {
    /// Parses the field `versus`. Returns `None` if it does not name the usual.
    ///
    /// # Errors
    /// If the form is unknown.
    pub fn parse(versus: &str) -> Result<Option<Self>, QueryError> {
        let Some(form) = versus.strip_prefix(USUAL) else { return Ok(None) };
        let mode = match form {
            "" | ":why" => Some(Self::Weeks),
            ":sum" => Some(Self::Sum),
            ":age" => Some(Self::Age),
            ":previous" => Some(Self::Previous),
            _ => form
                .strip_prefix(":share:")
                .and_then(|length| parse_offset(length).ok())
                // Shared links show some fields only for an hour or more.
                .filter(|length| (HOUR..=WEEK).contains(length))
                .map(Self::Share),
        };
        let remedy = "give usual, usual:why, usual:sum, usual:age, usual:previous, or usual:share:1h to usual:share:7d";
        mode.map(Some).ok_or_else(|| {
            QueryError::new("versus", format!("{} is not a comparison: {remedy}", quoted(versus)))
        })
    }
}

/// Returns the query without its comparison with the usual; `None` if it has none.
///
/// # Errors
/// If the form of the comparison does not fit the query.
pub fn stand_in(query: &v1::Query, schema: &Schema) -> Result<Option<v1::Query>, QueryError> {
    let Some(mode) = Mode::parse(&query.versus)? else { return Ok(None) };
    let has_groups = !query.group_by.is_empty();
    let measures = JudgedMeasures::new(query, schema);
    let need = match mode {
        Mode::Weeks
            if query.versus == WHY && (has_steps(query) || has_groups && query.group_by != ["site"]) =>
        {
            "no steps, and no group but site"
        }
        Mode::Sum if has_groups || !has_steps(query) || query.granularity == MINUTE_STEPS => {
            "steps of 5m or more, and no groups"
        }
        Mode::Sum if !measures.add_up() => "counts or sums: visitors, rates and percentiles do not add up",
        Mode::Age if !ages::lists_pages(query) && ages::single_page(query).is_none() => {
            "the group url without steps, or a filter for one url without groups and with the granularity all or 5m"
        }
        Mode::Share(_) | Mode::Previous
            if !has_groups || has_steps(query) || !measures.begin_with_count() =>
        {
            "groups, no steps, and a count as the first measure"
        }
        _ => return Ok(Some(v1::Query { versus: String::new(), ..query.clone() })),
    };
    Err(QueryError::new("versus", format!("{} needs {need}", quoted(&query.versus))))
}

/// Result of a comparison. If less of a measure is better, a low number is `Better`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Beyond the good end of the usual range.
    Better,
    /// Within the usual range.
    Usual,
    /// Beyond the bad end of the usual range.
    Weaker,
}

impl Verdict {
    /// Returns the name in answers.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Better => "better",
            Self::Usual => "usual",
            Self::Weaker => "weaker",
        }
    }

    /// Parses a [`name`](Self::name).
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Better, Self::Usual, Self::Weaker].into_iter().find(|verdict| verdict.name() == name)
    }
}

macro_rules! reasons {
    ($($variant:ident $name:literal $text:literal,)*) => {
        /// Reason that a number has no verdict.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $(#[doc = $text] $variant,)*
        }

        impl Reason {
            /// Returns the name in answers.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Returns words for people.
            pub const fn text(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }

            /// Parses a [`name`](Self::name).
            pub fn from_name(name: &str) -> Option<Self> {
                [$(Self::$variant,)*].into_iter().find(|reason| reason.name() == name)
            }
        }
    };
}

reasons! {
    TooFewEvents "too_few_events" "too few to tell",
    TooFewWeeks "too_few_weeks" "fewer than three earlier weeks",
    HardlyCounted "hardly_counted" "hardly counted before",
    TooLong "too_long" "longer than a week",
    Running "running" "not over yet",
    Incomplete "incomplete" "data is missing",
    NotComparable "not_comparable" "not comparable",
    TooManyRows "too_many_rows" "too many rows to compare",
    NotAStory "not_a_story" "no time of publication",
    TooYoung "too_young" "less than a minute old",
    OldStory "old_story" "older than two days",
    TooFewStories "too_few_stories" "fewer than ten other stories",
    BeforeCounting "before_counting" "published before counting began",
}

fn has_steps(query: &v1::Query) -> bool {
    !matches!(query.granularity.as_str(), "" | "all")
}

/// Returns the part of the range that has passed.
fn elapsed(query: &Query) -> Duration {
    query.to.min(query.as_of).since(query.from)
}

/// Returns the same query for another range.
fn with_range(query: &v1::Query, range: &Range<EventTime>) -> v1::Query {
    v1::Query {
        from: range.start.max(EventTime::EPOCH).to_string(),
        to: range.end.to_string(),
        ..query.clone()
    }
}

fn url_filter(urls: impl Iterator<Item = String>) -> v1::Filter {
    let mut urls: Vec<String> = urls.collect();
    // The query stays the same when only the order of a list changes, so its answer can be reused.
    urls.sort_unstable();
    urls.dedup();
    v1::Filter { dimension: "url".to_owned(), r#in: urls, ..v1::Filter::default() }
}

/// Rounds a time down to a multiple of `step`, in UTC.
fn floor(time: EventTime, step: Duration) -> EventTime {
    let ms = time.as_unix_ms();
    EventTime::from_unix_ms(ms - ms.rem_euclid(step.as_millis() as i64))
}
