//! Words of a summary, the same for all destinations.

use super::goal::Money;
use super::imported::ImportedDays;
use super::{Compared, ListedPage, Summary, group, has_several};
use crate::delivery::message::{printable, site_name};
use crate::detection::summary::SummaryInterval;
use crate::reading::{pages, why};
use jiff::civil::Date;
use reqwest::Url;
use tidemark_model::data::digits::{currency_decimals, thousands};
use tidemark_model::data::time::EventTime;
use tidemark_model::usual::{MIN_WEEKS, Verdict};

const DAILY_VISITORS: &str =
    "The visitors of each day are added up: a person who came on three days counts three times.";

/// From this relative change on, a percentage is hard to read.
const MIN_CHANGE_AS_FACTOR: f64 = 10.0;
/// Currencies that get a line.
const MAX_CURRENCIES: usize = 5;

pub(super) struct Wording {
    /// Subject of a mail.
    pub(super) title: String,
    pub(super) site: String,
    pub(super) period: String,
    pub(super) totals: Vec<Line>,
    pub(super) reasons: Vec<String>,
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
    pub(super) comparison: Option<Comparison>,
}

pub(super) struct Comparison {
    /// Only a comparison with the usual has a verdict.
    pub(super) verdict: Option<Verdict>,
    pub(super) words: String,
}

impl Line {
    /// Returns the amount and its comparison.
    pub(super) fn numbers(&self) -> String {
        match &self.comparison {
            Some(Comparison { words, .. }) => format!("{}, {words}", self.amount),
            None => self.amount.clone(),
        }
    }
}

impl Wording {
    pub(super) fn of(summary: &Summary, dashboard: Option<&Url>) -> Self {
        let mut site = site_name(&summary.site);
        if !summary.view.name.is_empty() {
            site = format!("{site} · {}", printable("view", &summary.view.name));
        }
        let from = summary.period.from;
        let (period, dashboard_label) = match summary.interval {
            SummaryInterval::Daily => (day(summary, from, "%A, %-d %B"), "Open this day in the dashboard"),
            SummaryInterval::Weekly => {
                let [first, last] = [from, summary.last_day()].map(|time| day(summary, time, "%-d %B"));
                (format!("{first} to {last}"), "Open this week in the dashboard")
            }
            SummaryInterval::Monthly => (day(summary, from, "%B %Y"), "Open this month in the dashboard"),
        };
        let total = |total: &Compared| Line {
            label: String::new(),
            link: None,
            amount: amount(total.value, &total.name),
            comparison: if total.usual.is_some() {
                against_usual(total)
            } else {
                against_earlier(total, summary.interval).filter(|_| summary.is_earlier_counted)
            },
        };
        let mut totals: Vec<Line> = summary.totals.iter().map(total).collect();
        if let Some(imported) = summary.imported.as_ref().filter(|_| !has_several(&summary.site)) {
            include_imported(&mut totals, summary, imported);
        }
        let caveat = if summary.is_complete { "" } else { " (incomplete)" };
        let views = totals.first().map(Line::numbers).unwrap_or_default();
        Self {
            title: format!("{site}, {period}: {views}{caveat}"),
            site,
            period,
            totals,
            reasons: summary.reasons.iter().map(why::sentence).collect(),
            lists: lists(summary, dashboard),
            remarks: summary
                .corrections
                .iter()
                .cloned()
                .chain(summary.has_daily_visitors.then(|| DAILY_VISITORS.to_owned()))
                .chain(imported_remark(summary))
                .chain(remark(summary))
                .collect(),
            dashboard: dashboard.map(|url| (dashboard_label, summary.dashboard_link(url, &summary.site))),
        }
    }
}

/// Adds imported days to the views and their comparison. Visitors of such days cannot be added up, so they are not compared.
fn include_imported(totals: &mut Vec<Line>, summary: &Summary, imported: &ImportedDays) {
    let Some(own) = summary.totals.first() else { return };
    let earlier = imported.earlier_total.or(own.earlier.filter(|_| summary.is_earlier_counted));
    let views = Compared { earlier, ..Compared::new(&own.name, own.value + imported.views) };
    totals[0].amount = amount(views.value, "views");
    if imported.views > 0 {
        totals[0].amount += &format!(" ({} imported)", thousands(imported.views));
    }
    if own.usual.is_none() {
        totals[0].comparison = against_earlier(&views, summary.interval);
        totals.truncate(if own.value == 0 { 1 } else { totals.len() });
        totals[1..].iter_mut().for_each(|visitors| visitors.comparison = None);
    }
}

fn imported_remark(summary: &Summary) -> Option<String> {
    let remark = if has_several(&summary.site) {
        "Imported days are not included. The summary of each site has them."
    } else {
        "The totals of views include imported days. Visitors, goals and the usual do not."
    };
    summary.imported.is_some().then(|| remark.to_owned())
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
        let label = page_label(group(&summary.site), name, entry.headline.as_deref());
        line(label, summary.entry_link(name, dashboard), &entry.views)
    });
    let imported = summary.imported.iter().flat_map(|imported| &imported.pages).map(|(url, views)| {
        line(printable("url", url), summary.entry_link(url, dashboard), &Compared::new(url, *views))
    });
    let heading = if has_several(&summary.site) { "Sites" } else { "Most read" };
    let lists = [
        List { heading, lines: top.collect() },
        List {
            heading: "Most read",
            lines: summary.pages.iter().map(|page| page_line(summary, page, "views")).collect(),
        },
        List { heading: "Most read on imported days", lines: imported.collect() },
        List { heading: "Goal", lines: goal_lines(summary) },
    ];
    lists.into_iter().filter(|list| !list.lines.is_empty()).collect()
}

fn goal_lines(summary: &Summary) -> Vec<Line> {
    let Some(goal) = &summary.goal else { return Vec::new() };
    let mut lines = vec![Line {
        label: printable("goal", &goal.total.name),
        link: None,
        amount: amount(goal.total.value, "conversions"),
        comparison: against_usual(&goal.total),
    }];
    for amount in revenue(goal.revenue.as_deref()) {
        lines.push(Line { label: "Revenue".to_owned(), link: None, amount, comparison: None });
    }
    for (credit, pages) in [("Won by", &goal.stories), ("First page", &goal.first_pages)] {
        for page in pages {
            let line = page_line(summary, page, "conversions");
            let label = page_label("url", &page.url, page.headline.as_deref());
            lines.push(Line { label: on_site(summary, page, format!("{credit} “{label}”")), ..line });
        }
    }
    lines
}

fn page_line(summary: &Summary, page: &ListedPage, unit: &str) -> Line {
    Line {
        label: on_site(summary, page, page_label("url", &page.url, page.headline.as_deref())),
        link: pages::link(&page.site, &page.url),
        amount: amount(page.count, unit),
        comparison: None,
    }
}

/// Adds the site of a page to its label, if the summary has several.
fn on_site(summary: &Summary, page: &ListedPage, label: String) -> String {
    if has_several(&summary.site) { format!("{label} ({})", site_name(&page.site)) } else { label }
}

fn page_label(field: &str, name: &str, headline: Option<&str>) -> String {
    match headline {
        _ if name == "/" => "Homepage".to_owned(),
        Some(headline) => headline.to_owned(),
        None => printable(field, name),
    }
}

fn revenue(amounts: Option<&[Money]>) -> Vec<String> {
    let Some(amounts) = amounts else { return vec!["not known".to_owned()] };
    let mut texts: Vec<String> = amounts.iter().take(MAX_CURRENCIES).map(money).collect();
    if amounts.len() > MAX_CURRENCIES {
        texts.push("more in other currencies".to_owned());
    }
    texts
}

/// Formats an amount in whole units: `1,234.50 EUR`.
fn money(Money { currency, amount }: &Money) -> String {
    let code = currency.to_ascii_uppercase();
    let decimals = currency_decimals(&code);
    let unit = 10_u128.pow(decimals.into());
    let sign = if *amount < 0 { "−" } else { "" };
    let mut number = format!("{sign}{}", thousands((amount.unsigned_abs() / unit) as u64));
    if decimals > 0 {
        number += &format!(".{:0width$}", amount.unsigned_abs() % unit, width = usize::from(decimals));
    }
    match code.len() {
        0 => number,
        3 if code.bytes().all(|letter| letter.is_ascii_uppercase()) => format!("{number} {code}"),
        _ => format!("{number} (invalid currency)"),
    }
}

fn remark(summary: &Summary) -> Option<String> {
    let unit = match summary.interval {
        SummaryInterval::Daily => day(summary, summary.period.from, "%A"),
        SummaryInterval::Monthly if summary.is_final() => {
            let remark = "The month before was hardly counted, so nothing is compared with it.";
            let is_imported = summary.imported.as_ref().is_some_and(|days| days.earlier_total.is_some());
            return (!summary.is_earlier_counted && !is_imported).then(|| remark.to_owned());
        }
        SummaryInterval::Weekly | SummaryInterval::Monthly => "week".to_owned(),
    };
    let has_usual = summary.totals.iter().any(|total| total.usual.is_some());
    Some(match summary.weeks {
        None if !summary.is_complete => {
            "Some data is missing in these numbers, so they are not compared with earlier weeks.".to_owned()
        }
        None => "Earlier weeks could not be read, so nothing is compared with them.".to_owned(),
        Some(weeks) if !has_usual => {
            format!(
                "There is no usual yet. It takes {MIN_WEEKS} earlier {unit}s that were counted in full ({weeks} so far)."
            )
        }
        Some(weeks) => {
            format!(
                "Usual is what {weeks} earlier {unit}s and chance explain. Percentages refer to their median."
            )
        }
    })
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

fn against_usual(number: &Compared) -> Option<Comparison> {
    let usual = number.usual?;
    let verdict = usual.verdict?;
    let name = match verdict {
        Verdict::Better => "better than usual",
        Verdict::Usual => "as usual",
        Verdict::Weaker => "weaker than usual",
    };
    let basis = if usual.story_views.is_some() { " for its age" } else { "" };
    let words = match change(usual.story_views.unwrap_or(number.value), usual.median) {
        Some(change) if verdict != Verdict::Usual => format!("{name}{basis} ({change})"),
        _ => format!("{name}{basis}"),
    };
    Some(Comparison { verdict: Some(verdict), words })
}

fn against_earlier(number: &Compared, interval: SummaryInterval) -> Option<Comparison> {
    let unit = if interval == SummaryInterval::Monthly { "month" } else { "week" };
    let earlier = number.earlier.filter(|&earlier| earlier > 0)?;
    Some(Comparison { verdict: None, words: format!("after {} a {unit} before", thousands(earlier)) })
}

/// Formats the difference from the median, unless it rounds to 0%.
fn change(value: u64, median: u64) -> Option<String> {
    if median == 0 {
        return Some("usually none".to_owned());
    }
    let difference = value.abs_diff(median) as f64;
    let ratio = difference / median as f64;
    if ratio >= MIN_CHANGE_AS_FACTOR {
        return Some(format!("× {}", thousands((ratio + 1.0).round() as u64)));
    }
    let percent = (difference * 100.0 / median as f64).round() as u64;
    let sign = if value > median { '+' } else { '−' };
    (percent > 0).then(|| format!("{sign}{}%", thousands(percent)))
}
