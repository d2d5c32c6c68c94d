//! Reports of replays and imports, for people and for programs.

use super::MOST_HOSTS;
use crate::output;
use crate::show::grid::{Align, Grid};
use crate::show::number::{age, decimal};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tidemark_client::Totals;
use tidemark_logs::import::ImportReport;
use tidemark_logs::log::{LineFault, LogHosts};
use tidemark_logs::replay::ReplayReport;
use tidemark_logs::tally::{LineSample, Tally};
use tidemark_model::data::digits::thousands;

struct ReportTable(Grid);

impl ReportTable {
    fn new(file: &Path) -> Self {
        let columns = vec![(file.display().to_string(), Align::Left), (String::new(), Align::Right)];
        Self(Grid::new(columns))
    }

    fn add(&mut self, name: &str, value: String) {
        self.0.push(vec![name.to_owned(), value]);
    }

    fn add_tally(&mut self, tally: &Tally, formats: &BTreeMap<&'static str, u64>) {
        self.add("  skipped", thousands(tally.skipped));
        for (format, &lines) in formats {
            self.add(&format!("  {format}"), thousands(lines));
        }
        self.add("  not usable", thousands(tally.faults.values().sum()));
        for (fault, &lines) in &tally.faults {
            self.add(&format!("    {}", fault.name()), thousands(lines));
        }
        self.add("requests", thousands(tally.requests.values().sum()));
        for (purpose, &requests) in &tally.requests {
            self.add(&format!("  {purpose}"), thousands(requests));
        }
    }

    fn add_hosts(&mut self, hosts: &LogHosts) {
        let all = hosts.by_lines();
        if !all.is_empty() {
            self.add("hosts", thousands(all.len() as u64));
        }
        for &(host, lines, counts) in all.iter().take(MOST_HOSTS) {
            let outcome = if counts { "" } else { ", left out" };
            self.add(&format!("  {host}{outcome}"), thousands(lines));
        }
    }

    fn add_totals(&mut self, totals: &Totals) {
        self.add("events", thousands(totals.events));
        self.add("  accepted", thousands(totals.accepted));
        self.add("    of these duplicate", thousands(totals.duplicate));
        self.add("  rejected", thousands(totals.rejected.values().sum()));
        for (reason, &events) in &totals.rejected {
            self.add(&format!("    {}", reason.name()), thousands(events));
        }
    }

    fn draw(self) -> String {
        self.0.draw(output::terminal_width())
    }
}

/// Returns a line for each reason why lines cannot be used, with an example.
fn unusable_lines(tally: &Tally) -> String {
    let describe_fault = |(fault, sample): (&LineFault, &LineSample)| {
        describe(&fault.to_string(), tally.faults.get(fault).copied().unwrap_or_default(), sample)
    };
    tally.faulty_lines.iter().map(describe_fault).collect()
}

fn describe(reason: &str, lines: u64, LineSample { numbers, text }: &LineSample) -> String {
    let names: Vec<String> = numbers.iter().map(|&number| thousands(number)).collect();
    let further = match lines.saturating_sub(numbers.len() as u64) {
        0 => String::new(),
        further => format!(" and {} more", thousands(further)),
    };
    let example = if text.is_empty() { String::new() } else { format!(": {text}") };
    let word = if lines > 1 { "lines" } else { "line" };
    format!(" {word} {}{further}: {reason}{example}\n", names.join(", "))
}

pub(super) fn text(file: &Path, report: &ReplayReport) -> String {
    let mut lines = ReportTable::new(file);
    lines.add("lines", thousands(report.tally.lines));
    lines.add_tally(&report.tally, &report.formats);
    lines.add_hosts(&report.hosts);
    lines.add_totals(&report.totals);
    lines.add("times moved by", time_shift(report.shifted_ms));
    lines.add("took", took(report.took));
    lines.add("events per second", thousands(per_second(report.totals.events, report.took)));
    lines.add("acknowledged in, p50", latency(report, 0.5));
    lines.add("acknowledged in, p99", latency(report, 0.99));
    lines.add("blocks sent again", thousands(report.totals.retries));
    lines.draw() + &unusable_lines(&report.tally)
}

pub(super) fn import_text(file: &Path, report: &ImportReport) -> String {
    let mut lines = ReportTable::new(file);
    lines.add("lines", thousands(report.known + report.tally.lines));
    lines.add("  imported before", thousands(report.known));
    if report.resumed > 0 {
        lines.add("    of these interrupted, sent again", thousands(report.resumed));
    }
    lines.add_tally(&report.tally, &report.formats);
    if report.too_old > 0 {
        lines.add("  too old, left out", thousands(report.too_old));
    }
    lines.add_hosts(&report.hosts);
    lines.add_totals(&report.totals);
    lines.add("took", took(report.took));
    lines.add("lines per second", thousands(per_second(report.tally.lines, report.took)));
    let too_old = if report.too_old > 0 {
        describe("the line is older than the node accepts", report.too_old, &report.too_old_lines)
    } else {
        String::new()
    };
    lines.draw() + &unusable_lines(&report.tally) + &too_old
}

pub(super) fn json(file: &Path, report: &ReplayReport) -> Value {
    let mut value =
        common_json(file, &report.tally, &report.formats, &report.hosts, &report.totals, report.took);
    value["shiftedMs"] = report.shifted_ms.into();
    value["eventsPerSecond"] = per_second(report.totals.events, report.took).into();
    value["acknowledgedMs"] = json!({
        "p50": report.latency_us.value_at_quantile(0.5) as f64 / 1000.0,
        "p99": report.latency_us.value_at_quantile(0.99) as f64 / 1000.0,
    });
    value
}

pub(super) fn import_json(file: &Path, report: &ImportReport) -> Value {
    let mut value =
        common_json(file, &report.tally, &report.formats, &report.hosts, &report.totals, report.took);
    value["lines"] = (report.known + report.tally.lines).into();
    value["importedBefore"] = report.known.into();
    value["tooOld"] = report.too_old.into();
    value["linesPerSecond"] = per_second(report.tally.lines, report.took).into();
    value
}

fn common_json(
    file: &Path,
    tally: &Tally,
    formats: &BTreeMap<&'static str, u64>,
    hosts: &LogHosts,
    totals: &Totals,
    took: Duration,
) -> Value {
    let faults = tally.faults.iter().map(|(fault, &lines)| (fault.name().to_owned(), lines.into()));
    let faulty = |(fault, sample): (&LineFault, &LineSample)| {
        (fault.name().to_owned(), json!({"lines": sample.numbers, "text": sample.text}))
    };
    let hosts = hosts.by_lines().into_iter().map(|(host, lines, _)| (host.to_owned(), lines.into()));
    let rejected = totals.rejected.iter().map(|(reason, &events)| (reason.name(), events.into()));
    json!({
        "file": file.display().to_string(),
        "lines": tally.lines,
        "skipped": tally.skipped,
        "formats": formats,
        "faults": faults.collect::<Map<_, _>>(),
        "faultyLines": tally.faulty_lines.iter().map(faulty).collect::<Map<_, _>>(),
        "hosts": hosts.collect::<Map<_, _>>(),
        "otherHosts": tally.other_hosts,
        "requests": tally.requests,
        "events": totals.events,
        "accepted": totals.accepted,
        "duplicate": totals.duplicate,
        "rejected": rejected.collect::<Map<_, _>>(),
        "retries": totals.retries,
        "tookMs": u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
    })
}

fn per_second(count: u64, took: Duration) -> u64 {
    (count as f64 / took.as_secs_f64().max(0.001)) as u64
}

fn took(took: Duration) -> String {
    format!("{} s", decimal(took.as_secs_f64(), crate::show::number::MeasureUnit::Count))
}

fn latency(report: &ReplayReport, quantile: f64) -> String {
    format!("{:.1} ms", report.latency_us.value_at_quantile(quantile) as f64 / 1000.0)
}

fn time_shift(shifted_ms: i64) -> String {
    match shifted_ms {
        0 => "nothing".to_owned(),
        ms if ms < 0 => format!("-{}", age(ms.unsigned_abs())),
        ms => format!("+{}", age(ms.unsigned_abs())),
    }
}

#[cfg(test)]
pub(super) use tests::sample;

#[cfg(test)]
mod tests {
    use super::*;
    use hdrhistogram::Histogram;
    use std::collections::BTreeMap;
    use tidemark_client::Totals;
    use tidemark_proto::v1::Reason;

    pub(in crate::commands::logs) fn sample() -> ReplayReport {
        let mut latency_us = Histogram::new(3).unwrap();
        latency_us.record_n(12_300, 98).unwrap();
        latency_us.record_n(45_000, 2).unwrap();
        let totals = Totals {
            events: 9_988,
            accepted: 9_981,
            duplicate: 40,
            rejected: BTreeMap::from([(Reason::BadUrl, 7)]),
            retries: 2,
            ..Totals::default()
        };
        let mut tally = Tally::default();
        (tally.lines, tally.skipped) = (10_001, 1);
        tally.faults = BTreeMap::from([(LineFault::BadTime, 2), (LineFault::UnmatchedLine, 10)]);
        tally.faulty_lines.entry(LineFault::BadTime).or_default().add(17, b"a line");
        tally.requests = BTreeMap::from([("page".to_owned(), 2_988), ("file".to_owned(), 7_000)]);
        ReplayReport {
            tally,
            formats: BTreeMap::from([("combined", 10_000)]),
            hosts: LogHosts::default(),
            totals,
            shifted_ms: -7_200_000,
            took: Duration::from_millis(2_000),
            latency_us,
        }
    }

    #[test]
    fn the_report_accounts_for_every_line_and_every_event() {
        let expected = "
 access.log
────────────────────────────────
 lines                    10,001
   skipped                     1
   combined               10,000
   not usable                 12
     unmatched_line           10
     bad_time                  2
 requests                  9,988
   file                    7,000
   page                    2,988
 events                    9,988
   accepted                9,981
     of these duplicate       40
   rejected                    7
     bad_url                   7
 times moved by             -2 h
 took                      2.0 s
 events per second         4,994
 acknowledged in, p50    12.3 ms
 acknowledged in, p99    45.0 ms
 blocks sent again             2
 lines 17 and 1 more: the time is not valid: a line
";
        assert_eq!(text(Path::new("access.log"), &sample()), expected[1..]);
    }

    #[test]
    fn the_report_as_json_has_the_same_numbers() {
        let expected = json!({
            "file": "logs/access.log", "lines": 10_001, "skipped": 1, "formats": {"combined": 10_000},
            "faults": {"bad_time": 2, "unmatched_line": 10},
            "faultyLines": {"bad_time": {"lines": [17], "text": "a line"}}, "hosts": {}, "otherHosts": 0, "requests": {"file": 7_000, "page": 2_988},
            "events": 9_988, "accepted": 9_981, "duplicate": 40, "rejected": {"bad_url": 7}, "retries": 2,
            "shiftedMs": -7_200_000, "tookMs": 2_000, "eventsPerSecond": 4_994,
            "acknowledgedMs": {"p50": 12.303, "p99": 45.023},
        });
        assert_eq!(json(Path::new("logs/access.log"), &sample()), expected);
    }
}
