//! Differences between two clusters that have the same site.
//!
//! The totals, the URLs and each dimension are compared one after the other, so the memory is that of two tables.

mod events;
mod report;

pub use events::{EventComparison, OneSidedEvent};
pub use report::{EVENTS_NOT_COMPARED, clusters_to_csv, clusters_to_json, shown_number};

use crate::numbers::{Coordinator, MAX_ROWS, NumbersError, Table, read_page, read_table, text};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use tidemark_model::data::calendar::{Calendar, Timezone, TimezoneError};
use tidemark_model::data::time::{BucketStart, EventTime, Granularity, TimeError};
use tidemark_model::query::MAX_PARTS;
use tidemark_proto::v1;
use v1::value::Kind;

/// Longest range that is compared in steps of five minutes. Longer ones have steps of a day.
const MAX_FINE_MS: i64 = 2 * 86_400_000;
/// Rows that are listed. Others are only counted.
const MAX_LISTED: usize = 100_000;
/// Relative difference up to which two estimates are equal. Sums of floating-point numbers depend on their order.
const ROUNDING: f64 = 1e-9;

/// Cluster that can be compared with another one.
pub trait ComparedCluster: Coordinator {
    /// Returns the dimensions and measures.
    fn describe(&self) -> impl Future<Output = Result<v1::Description, Self::Error>> + Send;

    /// Finds single events, the newest first. Returns `None` if the token is not valid for them.
    fn events(
        &self,
        request: v1::EventsRequest,
    ) -> impl Future<Output = Result<Option<v1::EventsReply>, Self::Error>> + Send;
}

/// Site and time range to compare.
#[derive(Clone, Debug, Default)]
pub struct ClustersRequest {
    /// Site.
    pub site: String,
    /// Start, in the forms of queries. Empty: a day ago.
    pub from: String,
    /// End, exclusive. Empty: now.
    pub to: String,
    /// Time zone of days, if not that of the site.
    pub timezone: Option<String>,
}

/// Error of a comparison of two clusters.
#[derive(Debug, thiserror::Error)]
pub enum ClustersError<E> {
    /// Follow the message of the error.
    #[error("{0}")]
    Failed(E),
    /// Correct the time.
    #[error(transparent)]
    Time(#[from] TimeError),
    /// Correct the time zone.
    #[error(transparent)]
    Timezone(#[from] TimezoneError),
    /// Choose an earlier start, or a later end.
    #[error("the range has no finished time step: begin earlier")]
    Empty,
}

/// Numbers of both clusters. `None` if a cluster has no such number.
#[derive(Clone, Debug, PartialEq)]
pub struct Pair {
    /// Measure, with the statistic of a distribution.
    pub measure: String,
    /// Number of the first cluster.
    pub ours: Option<Kind>,
    /// Number of the other cluster.
    pub theirs: Option<Kind>,
}

/// Row with different numbers.
#[derive(Clone, Debug, PartialEq)]
pub struct RowDifference {
    /// Start of the time step.
    pub time: String,
    /// `url` or a dimension. Empty for the total.
    pub dimension: String,
    /// Value of the dimension.
    pub value: String,
    /// Numbers that differ.
    pub numbers: Vec<Pair>,
}

/// Comparison of two clusters.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterComparison {
    /// Site.
    pub site: String,
    /// Start of the range.
    pub from: String,
    /// End of the range, exclusive.
    pub to: String,
    /// Width of the time steps: `5m` or `1d`.
    pub step: &'static str,
    /// Time zone of days.
    pub timezone: String,
    /// Versions of both programs.
    pub versions: [String; 2],
    /// Rows that at least one cluster has.
    pub compared: u64,
    /// Rows with different numbers.
    pub different: u64,
    /// The first rows with different numbers.
    pub rows: Vec<RowDifference>,
    /// Dimensions and measures that only one cluster has.
    pub one_sided: Vec<String>,
    /// Dimensions that cannot be compared, with the remedy.
    pub left_out: Vec<String>,
    /// Reasons for which numbers are missing.
    pub missing: BTreeSet<String>,
    /// Single events, or `None` if a token is not valid for them.
    pub events: Option<EventComparison>,
}

impl ClusterComparison {
    /// Reads and compares the numbers of two clusters, and then their events.
    ///
    /// # Errors
    /// If the range is invalid, or a cluster does not answer.
    pub async fn read<C: ComparedCluster>(
        clusters: [&C; 2],
        request: &ClustersRequest,
        now: EventTime,
    ) -> Result<Self, ClustersError<C::Error>> {
        let [ours, theirs] = clusters;
        let schemas = [
            ours.describe().await.map_err(ClustersError::Failed)?,
            theirs.describe().await.map_err(ClustersError::Failed)?,
        ];
        let timezone = match &request.timezone {
            Some(zone) => zone.clone(),
            None => timezone_of(ours, request).await?,
        };
        let range = Range::parse(request, &timezone, now)?;
        let common = Common::of(&schemas);
        let time = |time| range.calendar.format(time);
        let mut comparison = Self {
            site: request.site.clone(),
            from: time(range.from),
            to: time(range.to),
            step: range.step.name(),
            timezone,
            versions: schemas.map(|schema| schema.version),
            one_sided: common.one_sided,
            ..Self::default()
        };
        for dimension in ["", "url"].into_iter().chain(common.dimensions.iter().map(String::as_str)) {
            for measures in common.measures.chunks(MAX_PARTS) {
                let query = range.query(&request.site, dimension, measures);
                comparison.add(clusters, dimension, query, &range.calendar).await?;
            }
        }
        comparison.events = events::compare(clusters, &request.site, (range.from, range.to)).await?;
        Ok(comparison)
    }

    /// Compares the rows of a dimension.
    async fn add<C: ComparedCluster>(
        &mut self,
        clusters: [&C; 2],
        dimension: &str,
        query: v1::Query,
        calendar: &Calendar,
    ) -> Result<(), ClustersError<C::Error>> {
        let mut tables = Vec::new();
        for cluster in clusters {
            match read_table(cluster, query.clone(), MAX_ROWS).await {
                Ok(table) => tables.push(table),
                Err(NumbersError::Failed(error)) => return Err(ClustersError::Failed(error)),
                Err(_) => {
                    self.left_out.push(format!("{dimension} has too many values: compare a shorter range"));
                    return Ok(());
                }
            }
        }
        for table in tables.iter().filter(|table| !table.complete) {
            let reasons =
                table.facts.missing.iter().map(|missing| format!("{} {}", missing.node, missing.reason));
            self.missing.extend(reasons.chain(["a part of an answer is missing".to_owned()]).take(1));
        }
        // Both tables may come from the same region.
        for Table { instead_of, .. } in tables.iter().filter(|table| !table.instead_of.is_empty()) {
            self.missing
                .extend([format!("region {instead_of} lacks events, so another one has answered for it")]);
        }
        let mut rows: BTreeMap<(i64, &str), [Option<&v1::Row>; 2]> = BTreeMap::new();
        for (side, table) in tables.iter().enumerate() {
            for row in &table.rows {
                let time = EventTime::parse_rfc3339(text(row, 0)).unwrap_or(EventTime::EPOCH);
                let value = if dimension.is_empty() { "" } else { text(row, 1) };
                rows.entry((time.as_unix_ms(), value)).or_default()[side] = Some(row);
            }
        }
        let first = if dimension.is_empty() { 1 } else { 2 };
        for ((time, value), sides) in rows {
            self.compared += 1;
            let numbers = (first..).zip(&query.measures).filter_map(|(at, measure)| {
                let [ours, theirs] = sides.map(|row| row.and_then(|row| row.values.get(at)?.kind.clone()));
                (!is_equal(&ours, &theirs)).then(|| Pair { measure: measure.clone(), ours, theirs })
            });
            let numbers: Vec<Pair> = numbers.collect();
            if numbers.is_empty() {
                continue;
            }
            self.different += 1;
            if self.rows.len() < MAX_LISTED {
                self.rows.push(RowDifference {
                    time: calendar.format(EventTime::from_unix_ms(time)),
                    dimension: dimension.to_owned(),
                    value: value.to_owned(),
                    numbers,
                });
            }
        }
        Ok(())
    }

    /// Returns the part of the rows or events that differ, in percent, whichever is larger.
    pub fn different_percent(&self) -> f64 {
        let part =
            |different: u64, all: u64| if all == 0 { 0.0 } else { different as f64 / all as f64 * 100.0 };
        let events = self.events.as_ref();
        let events = events.map_or(0.0, |events| part(events.different(), events.different() + events.same));
        part(self.different, self.compared).max(events)
    }
}

/// Compares two numbers. A missing row has no events, so its counts are 0.
fn is_equal(ours: &Option<Kind>, theirs: &Option<Kind>) -> bool {
    let number = |kind: &Option<Kind>| match kind {
        Some(Kind::Integer(number)) => *number as f64,
        Some(Kind::Number(number)) => *number,
        Some(Kind::Text(_)) | None => 0.0,
    };
    match (ours, theirs) {
        (Some(Kind::Integer(ours)), Some(Kind::Integer(theirs))) => ours == theirs,
        _ => {
            let ours = number(ours);
            let theirs = number(theirs);
            (ours - theirs).abs() <= ours.abs().max(theirs.abs()) * ROUNDING
        }
    }
}

/// Returns the time zone in which a cluster answers.
async fn timezone_of<C: ComparedCluster>(
    cluster: &C,
    request: &ClustersRequest,
) -> Result<String, ClustersError<C::Error>> {
    let query = v1::Query { site: request.site.clone(), ..v1::Query::default() };
    match read_page(cluster, query).await {
        Ok(table) => Ok(table.facts.timezone),
        Err(NumbersError::Failed(error)) => Err(ClustersError::Failed(error)),
        // A single row is neither too large nor without days.
        Err(_) => Err(ClustersError::Empty),
    }
}

/// Time range in whole steps that have ended.
struct Range {
    from: EventTime,
    to: EventTime,
    step: Granularity,
    calendar: Calendar,
}

impl Range {
    fn parse<E>(request: &ClustersRequest, timezone: &str, now: EventTime) -> Result<Self, ClustersError<E>> {
        let timezone: Timezone = timezone.parse()?;
        let calendar = Calendar { timezone, ..Calendar::default() };
        let time = |text: &str, default: &str| {
            EventTime::parse_in(if text.is_empty() { default } else { text }, now, &calendar)
        };
        let from = time(&request.from, "-1d")?;
        let to = time(&request.to, "now")?.min(now);
        let is_long = to.as_unix_ms() - from.as_unix_ms() > MAX_FINE_MS;
        let step = if is_long { Granularity::Day } else { Granularity::FiveMinutes };
        let start = |time| calendar.step_start(step, BucketStart::containing(time)).time();
        let from = start(from);
        let to = start(to);
        if from >= to {
            return Err(ClustersError::Empty);
        }
        Ok(Self { from, to, step, calendar })
    }

    fn query(&self, site: &str, dimension: &str, measures: &[String]) -> v1::Query {
        v1::Query {
            site: site.to_owned(),
            from: self.from.to_string(),
            to: self.to.to_string(),
            granularity: self.step.name().to_owned(),
            measures: measures.to_vec(),
            group_by: Some(dimension)
                .filter(|name| !name.is_empty())
                .into_iter()
                .map(str::to_owned)
                .collect(),
            timezone: self.calendar.timezone.to_string(),
            ..v1::Query::default()
        }
    }
}

/// Names that both schemas have.
struct Common {
    dimensions: Vec<String>,
    measures: Vec<String>,
    /// Names that only one schema has.
    one_sided: Vec<String>,
}

impl Common {
    fn of([ours, theirs]: &[v1::Description; 2]) -> Self {
        let dimensions = |description: &v1::Description| {
            description.dimensions.iter().cloned().collect::<BTreeSet<String>>()
        };
        // Other kinds are computed from these.
        let measures = |description: &v1::Description| {
            let stored = description.measures.iter().flat_map(|measure| match measure.kind.as_str() {
                "count" | "sum" | "unique" => vec![measure.name.clone()],
                "distribution" => {
                    ["count", "p50", "p95"].map(|statistic| format!("{}.{statistic}", measure.name)).to_vec()
                }
                _ => Vec::new(),
            });
            stored.collect::<BTreeSet<String>>()
        };
        let our_dimensions = dimensions(ours);
        let their_dimensions = dimensions(theirs);
        let our_measures = measures(ours);
        let their_measures = measures(theirs);
        let one_sided = our_dimensions.symmetric_difference(&their_dimensions);
        let one_sided = one_sided.chain(our_measures.symmetric_difference(&their_measures));
        Self {
            one_sided: one_sided.cloned().collect(),
            dimensions: our_dimensions.intersection(&their_dimensions).cloned().collect(),
            measures: our_measures.intersection(&their_measures).cloned().collect(),
        }
    }
}

#[cfg(test)]
mod tests;
