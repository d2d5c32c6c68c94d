//! Daily and weekly summaries of a site.
//!
//! Owns: their queries and their message.
//! Does not own: the time at which they are due (`tidemark_model::alerts::summary`).

use crate::config::{AlertConfig, VIEWS};
use crate::detection::summary::{SummaryInterval, SummaryPeriod};
use crate::message::{AlertMessage, printable, site_name};
use serde_json::{Map, Value, json};
use tidemark_coordinator::{AnswerError, CoordinatorApi};
use tidemark_model::data::calendar::{ALL_SITES, Calendar};
use tidemark_model::data::digits::thousands;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use v1::value::Kind;

/// Pages or sites in a summary.
const TOP: u32 = 10;
/// Measures in a summary, if the schema has them.
const MEASURES: [&str; 2] = [VIEWS, "visitors"];

pub(crate) struct Summary {
    totals: v1::Answer,
    top: v1::Answer,
}

impl Summary {
    /// Asks for the numbers of a period, and those of a week earlier.
    pub(crate) async fn read(
        queries: &CoordinatorApi,
        site: &str,
        period: SummaryPeriod,
    ) -> Result<Self, AnswerError> {
        let measures = MEASURES.iter().filter(|name| queries.schema().measure(name).is_some());
        let totals = v1::Query {
            site: site.to_owned(),
            from: period.from.to_string(),
            to: period.to.to_string(),
            measures: measures.map(|&name| name.to_owned()).collect(),
            versus: "week".to_owned(),
            ..v1::Query::default()
        };
        let top = v1::Query { group_by: vec![group(site).to_owned()], limit: TOP, ..totals.clone() };
        Ok(Self {
            totals: queries.answer(&totals, &Caller::Member).await?,
            top: queries.answer(&top, &Caller::Member).await?,
        })
    }

    pub(crate) fn is_complete(&self) -> bool {
        [&self.totals, &self.top]
            .iter()
            .all(|answer| answer.facts.as_ref().is_some_and(|facts| facts.complete))
    }

    pub(crate) fn message(
        &self,
        alert: &AlertConfig,
        calendar: &Calendar,
        (interval, period): (SummaryInterval, SummaryPeriod),
        now: EventTime,
    ) -> AlertMessage {
        let date: String = calendar.format(period.from).chars().take("2026-12-21".len()).collect();
        let length = match interval {
            SummaryInterval::Daily => "",
            SummaryInterval::Weekly => "the week from ",
        };
        let total = |measure: &'static str| {
            let row = self.totals.rows.first();
            let value = row.map_or(0, |row| number(&self.totals, row, measure).unwrap_or(0));
            let earlier = row.and_then(|row| number(&self.totals, row, &format!("versus.{measure}")));
            self.totals.columns.iter().any(|column| column == measure).then_some((measure, value, earlier))
        };
        let totals: Vec<_> = MEASURES.into_iter().filter_map(total).collect();
        let described: Vec<String> = totals
            .iter()
            .map(|&(measure, value, earlier)| {
                format!("{} {measure}{}", thousands(value), change(value, earlier))
            })
            .collect();
        let title = format!("{}, {length}{date}: {}", site_name(&alert.site), described.join(", "));
        let mut lines = Vec::new();
        let mut top = Vec::new();
        for row in &self.top.rows {
            let subject = text(row);
            let views = number(&self.top, row, VIEWS).unwrap_or(0);
            let earlier = number(&self.top, row, &format!("versus.{VIEWS}"));
            lines.push(format!(
                "{}: {} views{}",
                printable(group(&alert.site), subject),
                thousands(views),
                change(views, earlier)
            ));
            top.push(json!({ group(&alert.site): subject, "views": views, "aWeekEarlier": earlier }));
        }
        if !self.is_complete() {
            lines.push("Some data is missing in these numbers.".to_owned());
        }
        let totals: Map<String, Value> = totals
            .into_iter()
            .map(|(measure, value, earlier)| {
                (measure.to_owned(), json!({ "value": value, "aWeekEarlier": earlier }))
            })
            .collect();
        let details = json!({
            "interval": interval.name(), "from": calendar.format(period.from), "to": calendar.format(period.to),
            "complete": self.is_complete(), "totals": totals, "top": top,
        });
        let id = format!("{}-{}-{date}", alert.name, interval.name());
        AlertMessage::new((id, "summary"), now, alert, (title, lines), details)
    }
}

/// Returns the dimension of the list in a summary.
fn group(site: &str) -> &'static str {
    if site == ALL_SITES { "site" } else { "url" }
}

fn text(row: &v1::Row) -> &str {
    match row.values.first().and_then(|value| value.kind.as_ref()) {
        Some(Kind::Text(text)) => text,
        _ => "",
    }
}

fn number(answer: &v1::Answer, row: &v1::Row, column: &str) -> Option<u64> {
    let at = answer.columns.iter().position(|name| name == column)?;
    match row.values.get(at)?.kind {
        Some(Kind::Integer(number)) => Some(number),
        Some(Kind::Number(number)) => Some(number.round() as u64),
        _ => None,
    }
}

/// Describes the change from a week earlier; nothing if there was no view then.
fn change(value: u64, earlier: Option<u64>) -> String {
    match earlier {
        None | Some(0) => String::new(),
        Some(earlier) => {
            let percent = (value as f64 / earlier as f64 - 1.0) * 100.0;
            format!(" ({percent:+.0}% vs. a week earlier)")
        }
    }
}
