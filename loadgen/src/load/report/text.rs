//! Report of a run as a few lines of text.

use super::quantiles;
use crate::load::failures::ReasonCounts;
use crate::load::run::RunReport;
use crate::load::stats::{Latencies, QUERY_KINDS};
use std::fmt::Write as _;
use std::time::Duration;
use tidemark_model::data::digits::thousands;

/// Largest number of listed differences. The JSON report has all that were kept.
const LISTED: usize = 10;

/// Returns the summary.
pub fn text(report: &RunReport) -> String {
    let total = report.total();
    let mut out = String::new();
    let seconds = report.took.as_secs_f64();
    let offered = report.offered_per_second();
    let achieved = report.achieved_per_second();
    // Writing to a string cannot fail.
    let _ = writeln!(out, "offered       {} events, {}/s", thousands(total.due), thousands(offered as u64));
    let _ = writeln!(
        out,
        "acknowledged  {} events, {}/s over {seconds:.1} s",
        thousands(total.accepted),
        thousands(achieved as u64)
    );
    let unsent = total.due - total.sent.min(total.due);
    for (what, events) in
        [("not sent", unsent), ("undelivered", total.undelivered), ("rejected", total.rejected)]
    {
        if events > 0 {
            let _ = writeln!(out, "{what:<13} {} events", thousands(events));
        }
    }
    let _ = writeln!(
        out,
        "sent again    {} times; {} events sent twice on purpose",
        thousands(report.retries),
        thousands(total.duplicates)
    );
    reasons(&mut out, "blocks or batches failed", &report.failures.blocks);
    reasons(&mut out, "events were rejected", &report.failures.rejected);
    latencies(&mut out, "acknowledgement, since due", &total.acknowledged);
    if report.options.queries_per_second > 0.0 {
        let answered = total.answers().count();
        let partial = total.partial_queries;
        let failed = total.failed_queries;
        let _ = writeln!(
            out,
            "queries       {} answered, {} of them partially; {} failed",
            thousands(answered),
            thousands(partial),
            thousands(failed)
        );
        reasons(&mut out, "queries failed", &report.failures.queries);
        for (kind, histogram) in QUERY_KINDS.iter().zip(&total.answered) {
            latencies(&mut out, &format!("answer, since due, {kind}"), histogram);
        }
    }
    if report.options.subscribers > 0 {
        let _ = writeln!(
            out,
            "subscribers   {}, with {} updates; lost {} times, came back {} times",
            report.options.subscribers,
            thousands(total.updates),
            thousands(total.lost_subscribers),
            thousands(total.returned_subscribers)
        );
        reasons(&mut out, "subscribers were lost", &report.failures.subscribers);
    }
    if let Some(verdict) = &report.verdict {
        let summary = format!("{} numbers compared with what was sent", thousands(verdict.compared));
        let unsure = match verdict.unsure {
            0 => String::new(),
            unsure => format!("; {} events may be counted or not", thousands(unsure)),
        };
        if verdict.is_equal() {
            _ = writeln!(out, "verified      {summary}: no difference{unsure}");
        } else {
            _ = writeln!(out, "NOT VERIFIED  {summary}: {} differ{unsure}", thousands(verdict.differing));
        }
        for difference in verdict.differences.iter().take(LISTED) {
            let at_least = difference.at_least;
            let at_most = difference.at_most;
            let expected = if at_least == at_most {
                format!("{at_least}")
            } else {
                format!("{at_least:.1} to {at_most:.1}")
            };
            let actual = difference.cluster.map_or("nothing".to_owned(), |value| value.to_string());
            let site = &difference.site;
            let label = &difference.of;
            let measure = difference.measure;
            let _ = writeln!(out, "  {site} {label} {measure}: {actual} instead of {expected}");
        }
    }
    out
}

fn latencies(out: &mut String, label: &str, latencies: &Latencies) {
    let quantiles: Vec<String> =
        quantiles(latencies).map(|(name, latency)| format!("{name} {}", short(latency))).collect();
    if !quantiles.is_empty() {
        let _ = writeln!(out, "{label}:  {}", quantiles.join("  "));
    }
}

/// Writes the reasons of failures, the most frequent first.
fn reasons(out: &mut String, what: &str, reasons: &ReasonCounts) {
    if reasons.total() > 0 {
        let _ = writeln!(out, "why {what}:");
    }
    for (reason, count) in reasons.most_often_first() {
        let _ = writeln!(out, "  {} times: {reason}", thousands(count));
    }
}

/// Formats a latency in milliseconds, or in seconds if it is long.
fn short(latency: Duration) -> String {
    match latency.as_secs_f64() {
        seconds if seconds >= 10.0 => format!("{seconds:.1} s"),
        seconds if seconds >= 0.1 => format!("{:.0} ms", seconds * 1e3),
        seconds => format!("{:.2} ms", seconds * 1e3),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_latencies_are_short_and_readable() {
        let spelled = [Duration::from_micros(1_234), Duration::from_millis(345), Duration::from_secs(12)];
        assert_eq!(spelled.map(short), ["1.23 ms", "345 ms", "12.0 s"]);
    }
}
