//! Compares the cluster's counts with the events that were sent.
//!
//! Counts must be exact: by bucket, by URL (all of them), and by each value of each dimension. Unique visitors must be within four standard
//! errors, and percentiles within the relative error. The cluster states both errors in its answer.

use super::sent::{EventCount, SentEvents, SiteCounts};
use crate::traffic::text;
use crate::traffic::views::ViewGenerator;
use futures::StreamExt as _;
use futures::future::{BoxFuture, FutureExt as _};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_client::{ClientError, QueryClient};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tokio::time::Instant;

/// URLs in one query: the largest number that a filter accepts.
const URLS: usize = 1_000;
const ASKED: usize = 4;
/// Differences of each kind (bucket, url, a dimension) that are listed; further ones are only counted.
const MAX_OF_A_KIND: usize = 20;
/// Tolerance for estimates of unique visitors, in standard errors.
const STANDARD_ERRORS: f64 = 4.0;
/// Delay before a query is retried that failed or was answered in part.
const AGAIN: Duration = Duration::from_millis(250);
/// Largest limit that a query accepts.
const LIMIT: u32 = 10_000;

/// Result of the comparison.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    /// Events that were sent and acknowledged.
    pub sure: u64,
    /// Events that may or may not be counted, because no acknowledgement arrived.
    pub unsure: u64,
    /// Numbers of the cluster that were compared.
    pub compared: u64,
    /// Compared numbers that differ.
    pub differing: u64,
    /// First twenty differences of each kind: of buckets, of URLs, of each dimension.
    pub differences: Vec<Difference>,
}

/// Number that differs from the expected one.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Difference {
    /// Site.
    pub site: String,
    /// Group within the site: `url=/a`, `bucket=2026-11-28T10:00:00Z`.
    pub of: String,
    /// Measure.
    pub measure: &'static str,
    /// Value in the cluster; `None` if it has no such group.
    pub cluster: Option<f64>,
    /// Smallest correct value.
    pub at_least: f64,
    /// Largest correct value.
    pub at_most: f64,
}

impl Difference {
    fn kind(&self) -> &str {
        self.of.split('=').next().unwrap_or_default()
    }
}

impl Verdict {
    /// Returns true if the cluster counts exactly what was sent.
    pub fn is_equal(&self) -> bool {
        self.differing == 0
    }

    fn compare(&mut self, difference: Difference) {
        self.compared += 1;
        let bounds = difference.at_least..=difference.at_most;
        if !bounds.contains(&difference.cluster.unwrap_or(0.0)) {
            self.differing += 1;
            self.keep(difference);
        }
    }

    fn keep(&mut self, difference: Difference) {
        let like = self.differences.iter().filter(|kept| kept.kind() == difference.kind()).count();
        if like < MAX_OF_A_KIND {
            self.differences.push(difference);
        }
    }

    fn merge(&mut self, other: Self) {
        self.compared += other.compared;
        self.differing += other.differing;
        for difference in other.differences {
            self.keep(difference);
        }
    }
}

/// Error of the comparison.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// Correct the query, or use a cluster with the default dimensions and measures.
    #[error("the query failed: {0}")]
    Client(#[from] ClientError),
    /// Some shards do not respond; see `tidemark members`.
    #[error("answers are still partial after {waited:?}: {missing}")]
    Partial {
        /// Time during which the query was retried.
        waited: Duration,
        /// Missing shards and the reasons.
        missing: String,
    },
}

/// Queries the cluster for everything that was sent, and compares. Retries partial answers and failed queries until `within` has passed.
///
/// # Errors
/// If the cluster gives no complete answer in this time.
pub(super) async fn check(
    client: &QueryClient,
    generator: &ViewGenerator,
    sent: &SentEvents,
    within: Duration,
) -> Result<Verdict, CheckError> {
    let deadline = Instant::now() + within;
    let total = sent.total;
    let mut verdict = Verdict { sure: total.sure, unsure: total.unsure, ..Verdict::default() };
    let site = |(&number, sent)| {
        let verdict = Verdict::default();
        SiteCheck { client, generator, number, sent, deadline, within, verdict }.check()
    };
    let sites: Vec<BoxFuture<'_, _>> = sent.sites.iter().map(site).collect();
    let mut checked = futures::stream::iter(sites).buffer_unordered(ASKED);
    while let Some(of_site) = checked.next().await {
        verdict.merge(of_site?);
    }
    Ok(verdict)
}

struct SiteCheck<'a> {
    client: &'a QueryClient,
    generator: &'a ViewGenerator,
    number: u32,
    sent: &'a SiteCounts,
    deadline: Instant,
    within: Duration,
    verdict: Verdict,
}

impl<'a> SiteCheck<'a> {
    fn check(mut self) -> BoxFuture<'a, Result<Verdict, CheckError>> {
        async move {
            self.check_buckets().await?;
            self.check_dimensions().await?;
            self.check_urls().await?;
            Ok(self.verdict)
        }
        .boxed()
    }

    async fn check_buckets(&mut self) -> Result<(), CheckError> {
        let measures = ["views", "visitors", "load_ms.p50", "load_ms.p95", "load_ms.p99"];
        let answer = self.ask(v1::Query { granularity: "5m".into(), ..self.query(&measures) }).await?;
        let mut rows: BTreeMap<String, &v1::Row> =
            answer.rows.iter().map(|row| (row.values.first().map(key).unwrap_or_default(), row)).collect();
        let errors = answer.facts.as_ref().map(|facts| facts.errors.clone()).unwrap_or_default();
        for (start, sent) in &self.sent.buckets {
            let time = start.time().to_string();
            let row = rows.remove(&time);
            let value = |at: usize| row.and_then(|row| row.values.get(at)).and_then(number);
            let label = format!("bucket={time}");
            self.compare(&label, "views", value(1), bounds(sent.events));
            // Uncertain events would blur the other measures.
            if sent.has_unsure {
                continue;
            }
            let visitors = sent.visitors.len() as f64;
            let slack = visitors * STANDARD_ERRORS * errors.get("visitors").copied().unwrap_or(0.0);
            self.compare(&label, "visitors", value(2), (visitors - slack, visitors + slack));
            let mut sorted = sent.load_ms.clone();
            sorted.sort_unstable();
            for (at, (name, share)) in
                (3..).zip([("load_ms.p50", 0.5), ("load_ms.p95", 0.95), ("load_ms.p99", 0.99)])
            {
                let error = errors.get("load_ms").copied().unwrap_or(0.0);
                self.compare(&label, name, value(at), percentile_bounds(&sorted, share, error));
            }
        }
        for (time, row) in rows {
            if let Some(views) = row.values.get(1).and_then(number).filter(|&views| views > 0.0) {
                self.compare(&format!("bucket={time}"), "views", Some(views), (0.0, 0.0));
            }
        }
        Ok(())
    }

    async fn check_dimensions(&mut self) -> Result<(), CheckError> {
        let audience = &self.generator.audience;
        let mut dimensions: BTreeMap<&str, BTreeMap<&str, EventCount>> = BTreeMap::new();
        for (&attribute, &count) in &self.sent.attributes {
            for entry in audience.dimensions_of(attribute) {
                *dimensions.entry(text(&entry.key)).or_default().entry(text(&entry.value)).or_default() +=
                    count;
            }
        }
        for (dimension, values) in dimensions {
            let mut counted = self.counts(dimension, Vec::new()).await?;
            for (value, sent) in values {
                self.compare(&format!("{dimension}={value}"), "views", counted.remove(value), bounds(sent));
            }
            // Not all views have each dimension. The buckets have shown that their sum is right.
            counted.remove("");
            for (value, views) in counted {
                self.compare(&format!("{dimension}={value}"), "views", Some(views), (0.0, 0.0));
            }
        }
        Ok(())
    }

    async fn check_urls(&mut self) -> Result<(), CheckError> {
        let urls = self.generator.urls_to_check(self.number, self.sent.urls.keys().copied());
        let all: Vec<(u32, &str)> = urls.iter().map(|(number, url)| (*number, text(url))).collect();
        for part in all.chunks(URLS) {
            let wanted = part.iter().map(|&(_, url)| url.to_owned()).collect();
            let filter = v1::Filter { dimension: "url".into(), r#in: wanted, ..v1::Filter::default() };
            let mut counted = self.counts("url", vec![filter]).await?;
            for &(number, url) in part {
                let sent = self.sent.urls.get(&number).copied().unwrap_or_default();
                // The total lists URLs that were never sent, but a filter for such a URL returns no row.
                if sent != EventCount::default() || counted.contains_key(url) {
                    self.compare(&format!("url={url}"), "views", counted.remove(url), bounds(sent));
                }
            }
        }
        Ok(())
    }

    /// Returns views by the values of a dimension.
    async fn counts(
        &self,
        dimension: &str,
        filters: Vec<v1::Filter>,
    ) -> Result<BTreeMap<String, f64>, CheckError> {
        let query = v1::Query { group_by: vec![dimension.to_owned()], filters, ..self.query(&["views"]) };
        let answer = self.ask(query).await?;
        let row = |row: &v1::Row| Some((key(row.values.first()?), number(row.values.get(1)?)?));
        Ok(answer.rows.iter().filter_map(row).collect())
    }

    fn query(&self, measures: &[&str]) -> v1::Query {
        let buckets = &self.sent.buckets;
        let time =
            |start: Option<BucketStart>| start.map_or_else(String::new, |start| start.time().to_string());
        v1::Query {
            site: self.generator.site_name(self.number).to_owned(),
            from: time(buckets.keys().next().copied()),
            to: time(buckets.keys().next_back().map(|last| last.next())),
            measures: measures.iter().map(|&measure| measure.to_owned()).collect(),
            limit: LIMIT,
            ..v1::Query::default()
        }
    }

    /// Retries the query until the answer is complete.
    async fn ask(&self, query: v1::Query) -> Result<v1::Answer, CheckError> {
        loop {
            let is_late = Instant::now() + AGAIN >= self.deadline;
            match self.client.query(query.clone()).await {
                Ok(answer) if answer.facts.as_ref().is_some_and(|facts| facts.complete) => return Ok(answer),
                Ok(answer) if is_late => {
                    let missing = answer.facts.unwrap_or_default().missing;
                    let missing: Vec<String> = missing
                        .into_iter()
                        .map(|entry| format!("{}: {}", entry.node, entry.reason))
                        .collect();
                    return Err(CheckError::Partial { waited: self.within, missing: missing.join("; ") });
                }
                Err(error @ ClientError::InvalidQuery(_)) => return Err(error.into()),
                Err(error) if is_late => return Err(error.into()),
                _ => tokio::time::sleep(AGAIN).await,
            }
        }
    }

    fn compare(
        &mut self,
        label: &str,
        measure: &'static str,
        cluster: Option<f64>,
        (at_least, at_most): (f64, f64),
    ) {
        let site = self.generator.site_name(self.number).to_owned();
        self.verdict.compare(Difference { site, of: label.to_owned(), measure, cluster, at_least, at_most });
    }
}

fn bounds(count: EventCount) -> (f64, f64) {
    (count.sure as f64, (count.sure + count.unsure) as f64)
}

/// Returns the bounds of a percentile: the smallest value that this fraction of all values does not exceed, plus or minus the relative
/// error.
fn percentile_bounds(sorted: &[u32], share: f64, error: f64) -> (f64, f64) {
    let Some(last) = sorted.len().checked_sub(1) else { return (0.0, 0.0) };
    let rank = (share * sorted.len() as f64).ceil() as usize;
    let value = f64::from(sorted[rank.saturating_sub(1).min(last)]);
    (value * (1.0 - error), value * (1.0 + error))
}

fn key(value: &v1::Value) -> String {
    match &value.kind {
        Some(v1::value::Kind::Text(text)) => text.clone(),
        _ => String::new(),
    }
}

fn number(value: &v1::Value) -> Option<f64> {
    match value.kind {
        Some(v1::value::Kind::Integer(integer)) => Some(integer as f64),
        Some(v1::value::Kind::Number(number)) => Some(number),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_may_be_off_by_its_error_alone() {
        let sorted: Vec<u32> = (1..=100).map(|value| value * 10).collect();
        assert_eq!(percentile_bounds(&sorted, 0.5, 0.0), (500.0, 500.0));
        assert_eq!(percentile_bounds(&sorted, 0.99, 0.1), (891.0, 1_089.0));
        assert_eq!(percentile_bounds(&[], 0.5, 0.1), (0.0, 0.0));
    }

    #[test]
    fn only_events_without_an_acknowledgement_may_or_may_not_count() {
        let count = EventCount { sure: 10, unsure: 3 };
        let mut verdict = Verdict::default();
        for cluster in [Some(10.0), Some(13.0), Some(14.0), None] {
            let (at_least, at_most) = bounds(count);
            verdict.compare(Difference {
                site: "s".into(),
                of: "all".into(),
                measure: "views",
                cluster,
                at_least,
                at_most,
            });
        }
        assert_eq!((verdict.compared, verdict.differing, verdict.is_equal()), (4, 2, false));
    }
}
