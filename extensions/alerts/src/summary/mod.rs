//! Daily, weekly and monthly summaries of a site, or of several.
//!
//! ```text
//! read --> Summary --> wording --> forms: text, HTML, Slack
//!             '------> JSON
//! ```

mod forms;
mod goal;
mod imported;
mod read;
pub(crate) mod schedule;
#[cfg(test)]
mod tests;
mod wording;

use crate::config::AlertConfig;
use crate::delivery::message::AlertMessage;
use crate::detection::summary::{SummaryInterval, SummaryPeriod};
use crate::reading::{pages, why};
use goal::GoalSummary;
use imported::ImportedDays;
use reqwest::Url;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use tidemark_model::data::calendar::{ALL_SITES, Calendar};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::is_site_list;
use tidemark_model::owner::view::condition;
use tidemark_model::usual::Verdict;
use tidemark_proto::v1;
use wording::Wording;

#[derive(Clone, Debug)]
pub(crate) struct Summary {
    site: String,
    /// Empty for a whole site.
    view: v1::SavedView,
    calendar: Calendar,
    interval: SummaryInterval,
    period: SummaryPeriod,
    /// Views, and then visitors if the schema has them.
    totals: Vec<Compared>,
    /// Most viewed pages, or sites.
    top: Vec<TopEntry>,
    /// Most viewed pages of a list of sites.
    pages: Vec<ListedPage>,
    /// `None` if the site has no goal, or its numbers are incomplete.
    goal: Option<GoalSummary>,
    /// Reasons for unusual views and conversions.
    reasons: Vec<v1::Why>,
    /// Sources and sections with unusual views, by dimension. Only the JSON has them, for the receivers that rely on this field.
    changes: Vec<(&'static str, Compared)>,
    /// Earlier weeks whose period was counted in full; `None` if they were not compared, because data is missing.
    weeks: Option<u64>,
    is_earlier_counted: bool,
    /// True if the visitors of several days are added up.
    has_daily_visitors: bool,
    is_complete: bool,
    imported: Option<ImportedDays>,
    /// A sentence for each correction that has changed a number.
    corrections: BTreeSet<String>,
}

/// Number of the period, beside those of earlier weeks.
#[derive(Clone, Debug)]
struct Compared {
    /// Measure, or value of a dimension.
    name: String,
    value: u64,
    /// Number of a week before, or for a month that of the month before.
    earlier: Option<u64>,
    usual: Option<Usual>,
}

#[derive(Clone, Copy, Debug)]
struct Usual {
    median: u64,
    verdict: Option<Verdict>,
    /// Views since publication, if a story is compared with others at its age. The median and the verdict are about these then.
    story_views: Option<u64>,
}

impl Compared {
    fn median(&self) -> Option<u64> {
        self.usual.map(|usual| usual.median)
    }

    fn verdict(&self) -> Option<&'static str> {
        self.usual?.verdict.map(Verdict::name)
    }
}

#[derive(Clone, Debug)]
struct TopEntry {
    views: Compared,
    headline: Option<String>,
    /// Median of earlier weeks. A story has it too, although its verdict is by age.
    median: Option<u64>,
}

/// Page with its views or conversions.
#[derive(Clone, Debug)]
struct ListedPage {
    site: String,
    url: String,
    headline: Option<String>,
    count: u64,
}

/// Reason to send a summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    Due,
    Test,
}

impl Summary {
    /// Returns true if another attempt cannot improve the summary.
    pub(crate) const fn is_final(&self) -> bool {
        self.is_complete && self.weeks.is_some()
    }

    pub(crate) fn message(
        &self,
        alert: &AlertConfig,
        dashboard: Option<&Url>,
        occasion: Occasion,
        now: EventTime,
    ) -> AlertMessage {
        let mut wording = Wording::of(self, dashboard);
        let mut id = format!("{}-{}-{}", alert.name, self.interval.name(), self.date(self.period.from));
        if occasion == Occasion::Test {
            // Receivers drop a message whose id they know.
            id = format!("{id}-test-{}", now.as_unix_ms());
            wording.title.insert_str(0, "Test: ");
        }
        let text = (wording.title.clone(), forms::lines(&wording));
        AlertMessage {
            html: Some(forms::html(&wording)),
            slack_blocks: Some(forms::slack_blocks(&wording)),
            ..AlertMessage::new((id, "summary"), now, alert, text, self.details(dashboard, occasion))
        }
    }

    fn details(&self, dashboard: Option<&Url>, occasion: Occasion) -> Value {
        let earlier =
            if self.interval == SummaryInterval::Monthly { "aMonthEarlier" } else { "aWeekEarlier" };
        let mut totals = Map::new();
        for total in &self.totals {
            let numbers = json!({
                "value": total.value, earlier: total.earlier,
                "usual": total.median(), "verdict": total.verdict(),
            });
            totals.insert(total.name.clone(), numbers);
        }
        let entry = |TopEntry { views, headline, median }: &TopEntry| {
            json!({
                group(&self.site): views.name, "views": views.value, earlier: views.earlier,
                "usual": median, "verdict": views.verdict(), "title": headline,
                "link": self.entry_link(&views.name, dashboard).map(String::from),
            })
        };
        let change = |(dimension, views): &(&str, Compared)| {
            json!({
                "dimension": dimension, "subject": views.name, "views": views.value,
                "usual": views.median(), "verdict": views.verdict(),
            })
        };
        json!({
            "interval": self.interval.name(),
            "from": self.calendar.format(self.period.from),
            "to": self.calendar.format(self.period.to),
            "complete": self.is_complete,
            "totals": totals,
            "top": self.top.iter().map(entry).collect::<Vec<_>>(),
            "changes": self.changes.iter().map(change).collect::<Vec<_>>(),
            "why": self.reasons.iter().map(why::details).collect::<Value>(),
            "goal": self.goal.as_ref().map(GoalSummary::details),
            "earlierWeeks": self.weeks,
            "imported": self.imported.as_ref().map(ImportedDays::details),
            "corrections": self.corrections,
            "link": dashboard.map(|dashboard| String::from(self.dashboard_link(dashboard, &self.site))),
            "test": occasion == Occasion::Test,
        })
    }

    /// Returns the local date of a moment: `2026-12-21`.
    fn date(&self, time: EventTime) -> String {
        self.calendar.format(time).chars().take("2026-12-21".len()).collect()
    }

    fn last_day(&self) -> EventTime {
        self.calendar.add_days(self.period.to, -1)
    }

    /// Returns the address of a site's numbers of this period.
    fn dashboard_link(&self, dashboard: &Url, site: &str) -> Url {
        let (name, value) = if site == ALL_SITES { ("view", "sites") } else { ("site", site) };
        let range = format!("{}..{}", self.date(self.period.from), self.date(self.last_day()));
        let mut link = dashboard.clone();
        link.query_pairs_mut().clear().append_pair(name, value).append_pair("range", &range);
        let conditions = Vec::from_iter(self.view.filters.iter().map(condition));
        for (at, (condition, values)) in conditions.iter().enumerate() {
            // The dashboard would join two lists with "or". Only the list of one author can follow another one.
            if condition == "author" && conditions[at + 1..].iter().any(|(later, _)| later == condition) {
                continue;
            }
            let name = format!("where.{condition}");
            link.query_pairs_mut().extend_pairs(values.iter().map(|value| (&name, value)));
        }
        link
    }

    /// Returns the address of a page, or that of the numbers of a site.
    fn entry_link(&self, name: &str, dashboard: Option<&Url>) -> Option<Url> {
        if has_several(&self.site) {
            dashboard.map(|dashboard| self.dashboard_link(dashboard, name))
        } else {
            pages::link(&self.site, name)
        }
    }
}

/// Returns the dimension of the list in a summary.
fn group(site: &str) -> &'static str {
    if has_several(site) { "site" } else { "url" }
}

/// Returns true for `*`, and for a list of sites.
fn has_several(sites: &str) -> bool {
    sites == ALL_SITES || is_site_list(sites)
}
