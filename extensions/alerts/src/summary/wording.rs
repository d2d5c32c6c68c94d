//! Words of a summary, the same for all destinations.
//!
//! Owns: sentences, numbers and dates as people read them.
//! Does not own: markup and escaping (`forms`).

use super::usual::MIN_WEEKS;
use super::{Compared, Summary, group};
use crate::delivery::message::{printable, site_name};
use crate::detection::summary::SummaryInterval;
use jiff::civil::Date;
use reqwest::Url;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::digits::thousands;
use tidemark_model::data::time::EventTime;

/// Smaller differences, in percent, are "about as usual".
const MIN_PERCENT: f64 = 5.0;
/// From this multiple on, a percentage is hard to read.
const MIN_MULTIPLE: f64 = 3.0;

pub(super) struct Wording {
    /// Subject of a mail.
    pub(super) title: String,
    pub(super) site: String,
    pub(super) period: String,
    pub(super) totals: Vec<Line>,
    pub(super) lists: Vec<List>,
    /// Sentences on missing data, and on the meaning of "usual".
    pub(super) remarks: Vec<String>,
    pub(super) dashboard: Option<(&'static str, Url)>,
}

pub(super) struct List {
    pub(super) heading: &'static str,
    pub(super) lines: Vec<Line>,
}

pub(super) struct Line {
    pub(super) label: String,
    pub(super) link: Option<Url>,
    /// Number with its unit: `1,240 views`.
    pub(super) amount: String,
    pub(super) comparison: Option<(Trend, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trend {
    Up,
    Down,
    Level,
}

impl Line {
    /// Returns the amount and its comparison.
    pub(super) fn numbers(&self) -> String {
        match &self.comparison {
            Some((_, words)) => format!("{}, {words}", self.amount),
            None => self.amount.clone(),
        }
    }
}

impl Wording {
    pub(super) fn of(summary: &Summary, dashboard: Option<&Url>) -> Self {
        let site = site_name(&summary.site);
        let from = summary.period.from;
        let (period, dashboard_label) = match summary.interval {
            SummaryInterval::Daily => (day(summary, from, "%A, %-d %B"), "Open this day in the dashboard"),
            SummaryInterval::Weekly => {
                let [first, last] = [from, summary.last_day()].map(|time| day(summary, time, "%-d %B"));
                (format!("{first} to {last}"), "Open this week in the dashboard")
            }
        };
        let total = |total: &Compared| Line {
            label: String::new(),
            link: None,
            amount: amount(total.value, &total.name),
            comparison: against_usual(total).or_else(|| against_last_week(total)),
        };
        let totals: Vec<Line> = summary.totals.iter().map(total).collect();
        let caveat = if summary.is_complete { "" } else { " (incomplete)" };
        let views = totals.first().map(Line::numbers).unwrap_or_default();
        Self {
            title: format!("{site}, {period}: {views}{caveat}"),
            site,
            period,
            totals,
            lists: lists(summary, dashboard),
            remarks: remarks(summary),
            dashboard: dashboard.map(|url| (dashboard_label, summary.dashboard_link(url, &summary.site))),
        }
    }
}

fn lists(summary: &Summary, dashboard: Option<&Url>) -> Vec<List> {
    let line = |label, link, views: &Compared| Line {
        label,
        link,
        amount: amount(views.value, "views"),
        comparison: against_usual(views),
    };
    let top = summary.top.iter().map(|entry| {
        let name = &entry.views.name;
        let label = match &entry.headline {
            _ if name == "/" => "Homepage".to_owned(),
            Some(headline) => headline.clone(),
            None => printable(group(&summary.site), name),
        };
        line(label, summary.entry_link(name, dashboard), &entry.views)
    });
    let changes = summary.changes.iter().map(|(dimension, views)| {
        let name = printable(dimension, &views.name);
        let label = if *dimension == "source" { format!("From {name}") } else { format!("Section {name}") };
        line(label, None, views)
    });
    let heading = if summary.site == ALL_SITES { "Sites" } else { "Most read" };
    let lists =
        [List { heading, lines: top.collect() }, List { heading: "What changed", lines: changes.collect() }];
    lists.into_iter().filter(|list| !list.lines.is_empty()).collect()
}

fn remarks(summary: &Summary) -> Vec<String> {
    let unit = match summary.interval {
        SummaryInterval::Daily => day(summary, summary.period.from, "%A"),
        SummaryInterval::Weekly => "week".to_owned(),
    };
    let mut remarks = Vec::new();
    if summary.weeks.is_some_and(|weeks| weeks >= MIN_WEEKS) && summary.changes.is_empty() {
        remarks.push("No source or section stood out.".to_owned());
    }
    remarks.push(match summary.weeks {
        None if !summary.is_complete => {
            "Some data is missing in these numbers, so they are not compared with earlier weeks.".to_owned()
        }
        None => "Earlier weeks could not be read, so nothing is compared with them.".to_owned(),
        Some(weeks) if weeks < MIN_WEEKS => {
            format!("Too early to say what is usual: that takes {MIN_WEEKS} earlier {unit}s with views ({weeks} so far).")
        }
        Some(weeks) => format!("Usual is the median of {weeks} earlier {unit}s."),
    });
    remarks
}

fn day(summary: &Summary, time: EventTime, format: &str) -> String {
    let text = summary.date(time);
    let date = text.parse::<Date>();
    date.map_or(text, |date| date.strftime(format).to_string())
}

fn amount(value: u64, plural: &str) -> String {
    let unit = if value == 1 { plural.trim_end_matches('s') } else { plural };
    format!("{} {unit}", thousands(value))
}

fn against_usual(number: &Compared) -> Option<(Trend, String)> {
    Some(match number.usual?.median {
        0 => (Trend::Up, "usually none".to_owned()),
        median => comparison(number.value, median, "usual"),
    })
}

fn against_last_week(number: &Compared) -> Option<(Trend, String)> {
    let earlier = number.week_earlier.filter(|&earlier| earlier > 0)?;
    Some(comparison(number.value, earlier, "a week earlier"))
}

fn comparison(value: u64, reference: u64, name: &str) -> (Trend, String) {
    let multiple = value as f64 / reference as f64;
    let percent = (multiple - 1.0).abs() * 100.0;
    if percent < MIN_PERCENT {
        (Trend::Level, format!("about the same as {name}"))
    } else if multiple >= MIN_MULTIPLE {
        (Trend::Up, format!("{multiple:.1} times as many as {name}"))
    } else if value > reference {
        (Trend::Up, format!("{percent:.0}% more than {name}"))
    } else {
        (Trend::Down, format!("{percent:.0}% fewer than {name}"))
    }
}
