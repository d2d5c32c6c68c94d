//! Report of a check as text.

use crate::show::grid::{Align, Grid, clean};
use std::collections::BTreeSet;
use tidemark_coordinator::check::{EventRow, Outcome, PageRow, Report, Severity, Verdict};
use tidemark_coordinator::{isolated, readable_url};
use tidemark_model::data::events::list;

/// Events that one report prints at most, so that the lines of a busy site stay readable.
const EVENTS_AT_A_TIME: usize = 8;
/// Dimensions that the first line of an event has, or that follow from those.
const OF_SOURCE: [&str; 4] = ["source", "channel", "referrer_url", "request"];

/// Events that are printed already.
#[derive(Default)]
pub(super) struct EventLines {
    previous_ids: BTreeSet<String>,
}

impl EventLines {
    /// Returns the lines of the events that the previous report did not have, the oldest first.
    pub(super) fn new_in(&mut self, report: &Report) -> String {
        let mut arrivals: Vec<&EventRow> =
            report.events.iter().filter(|event| !self.previous_ids.contains(&event.id)).collect();
        let has_more = arrivals.len() > EVENTS_AT_A_TIME;
        arrivals.truncate(EVENTS_AT_A_TIME);
        self.previous_ids = report.events.iter().map(|event| event.id.clone()).collect();
        let lines: String = arrivals.into_iter().rev().map(event_lines).collect();
        if has_more { format!("… and more; --url shows one page\n{lines}") } else { lines }
    }
}

/// Returns a line in which texts of visitors cannot control the terminal.
pub(super) fn line(text: &str) -> String {
    let mut line = text.trim_end().to_owned();
    clean(&mut line);
    line + "\n"
}

fn clock(time: &str) -> &str {
    time.get("2026-12-21T".len().."2026-12-21T10:00:00".len()).unwrap_or(time)
}

fn event_lines(event: &EventRow) -> String {
    let label = match event.outcome {
        Outcome::View | Outcome::Event => &event.kind,
        Outcome::Request => "no view",
        Outcome::Refused => "REFUSED",
    };
    let mut parts = vec![isolated(&readable_url(&event.url)), event.why.clone()];
    let mut fields = Vec::new();
    if matches!(event.outcome, Outcome::View | Outcome::Event) {
        parts.push(event.visitor.get(..6).map_or("no visitor".to_owned(), |hash| format!("visitor {hash}")));
        parts.extend((!event.visit.is_empty()).then(|| format!("{} a visit", event.visit)));
        let values = event.values.iter().filter(|(name, _)| !name.starts_with("visit_"));
        fields.extend(values.map(|(name, value)| format!("{name}={value}")));
    }
    if event.outcome == Outcome::View {
        parts.extend((!event.source.is_empty()).then(|| format!("source {}", isolated(&event.source))));
        let dimensions = event.dimensions.iter().filter(|(name, _)| !OF_SOURCE.contains(&name.as_str()));
        fields.extend(dimensions.map(|(name, value)| format!("{name}={}", isolated(&list::readable(value)))));
    }
    fields.extend(event.ignored_dimensions.iter().map(|name| format!("more.{}", isolated(name))));
    fields.extend(event.ignored_values.iter().map(|name| format!("IGNORED {}", isolated(name))));
    parts.retain(|part| !part.is_empty());
    let first = line(&format!("{}  {label:<10}  {}", clock(&event.time), parts.join(" · ")));
    if fields.is_empty() { first } else { first + &line(&format!("{:22}{}", "", fields.join(" · "))) }
}

/// Returns the pages, the findings and the verdict.
pub(super) fn conclusion(report: &Report, has_seen_page: bool, width: Option<usize>) -> String {
    let mut text = String::new();
    if !report.pages.is_empty() {
        text += &format!("\n{}", pages(&report.pages, width));
    }
    for finding in &report.findings {
        let label = if finding.severity == Severity::Problem { "PROBLEM" } else { "NOTICE" };
        text += "\n";
        text += &line(&format!("{label} {}: {}", finding.name, finding.problem));
        for url in &finding.examples {
            text += &line(&format!("    {}", isolated(&readable_url(url))));
        }
        text += &line(&format!("  To do: {}", finding.remedy));
    }
    text += "\n";
    text += &line(&counts(report));
    text += &line(&report.summary);
    match report.verdict {
        Verdict::Problems => {
            text += "After a correction, check with --since 0s, which leaves out earlier events.\n"
        }
        Verdict::Waiting => {
            text +=
                "Open a page in a browser without an ad blocker, Do Not Track or Global Privacy Control.\n";
            text += if has_seen_page {
                "If it still sends nothing, see that --to of the edge names a node of this cluster.\n"
            } else {
                "If it still sends nothing, check again with --page and its address.\n"
            };
        }
        Verdict::Ok | Verdict::Incomplete => {}
    }
    text
}

fn counts(Report { counts, since, sampled, .. }: &Report) -> String {
    let requests: Vec<String> =
        counts.requests.iter().map(|(name, count)| format!("{count} {name}")).collect();
    let requests = if requests.is_empty() { "0".to_owned() } else { requests.join(", ") };
    format!(
        "{} since {}: views {} · other events {} · not views {requests} · refused {}",
        if *sampled { "The newest events" } else { "Events" },
        clock(since),
        counts.views,
        counts.other_events,
        counts.refused
    )
}

fn pages(pages: &[PageRow], width: Option<usize>) -> String {
    let texts =
        ["page", "headline", "author", "section", "published"].map(|name| (name.to_owned(), Align::Left));
    let numbers = ["engaged", "load"].map(|name| (name.to_owned(), Align::Right));
    let mut grid = Grid::new(texts.into_iter().chain(numbers).collect());
    for page in pages {
        let fact = |text: &str, is_expected: bool| match text {
            "" if is_expected => "missing".to_owned(),
            text => isolated(&console::truncate_str(text, 40, "…")),
        };
        grid.push(vec![
            isolated(&readable_url(&page.url)),
            fact(&page.title, true),
            fact(&page.author, page.story),
            fact(&page.section, page.story),
            fact(&page.published_at, page.story),
            page.engaged_ms.map_or("not yet".to_owned(), |ms| format!("{:.1} s", ms as f64 / 1000.0)),
            page.load_ms.map_or(String::new(), |ms| format!("{ms} ms")),
        ]);
    }
    grid.draw(width)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_shows_its_page_visit_source_and_fields_without_controlling_the_terminal() {
        let event = EventRow {
            time: "2026-12-21T10:00:05.25+01:00".to_owned(),
            kind: "view".to_owned(),
            url: "/%C3%BCber".to_owned(),
            visitor: "00ff00ff00ff00ff".to_owned(),
            visit: "starts".to_owned(),
            source: "Google (search)".to_owned(),
            dimensions: [("title".to_owned(), "\u{1b}[2JHi".to_owned())].into(),
            ignored_values: vec!["price".to_owned()],
            ..EventRow::default()
        };
        let expected = "10:00:05  view        /über · visitor 00ff00 · starts a visit · source Google (search)\n                      \
                        title=\u{fffd}[2JHi · IGNORED price\n";
        assert_eq!(event_lines(&event), expected);
    }
}
