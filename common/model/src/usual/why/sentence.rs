//! The words of a reason. Screens, mails, alerts and the command line all show this one sentence.

use super::{DEVICE, URL, Unusual};
use crate::data::digits::thousands;
use crate::data::schema::{Aggregate, Measure};
use crate::data::text::one_line;
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::data::web::visits::VISIT_ENTRY;
use tidemark_proto::v1;

const MAX_LABEL_CHARS: usize = 120;

impl Unusual<'_> {
    /// Returns the reason with these culprits.
    pub fn reason(&self, mut culprits: Vec<v1::Culprit>) -> v1::Why {
        for culprit in &mut culprits {
            culprit.label = one_line(&culprit.label, " ");
            if let Some((end, _)) = culprit.label.char_indices().nth(MAX_LABEL_CHARS) {
                culprit.label.replace_range(end.., "…");
            }
        }
        let Some(first) = culprits.first() else {
            return self.why("broad", ", a broad change: no source, page, country or device stands out");
        };
        // The rest may have moved the other way.
        let part = rounded(first.difference);
        let part = if part < rounded(self.difference()) { thousands(part) } else { "all".to_owned() };
        let page = culprits.get(1).map(|page| format!(", mostly {}", phrase(page))).unwrap_or_default();
        let why = self.why("culprit", &format!(", {part} of them {}{page}", phrase(first)));
        v1::Why { culprits, ..why }
    }

    pub(super) fn stopped(&self, since: EventTime, do_views_go_on: bool) -> v1::Why {
        let query = self.period.query;
        let minute = query.calendar.minute_of_day(since);
        let clock = format!("{:02}:{:02}", minute / 60, minute % 60);
        let time = if since == query.from {
            "at all".to_owned()
        } else if query.to.min(query.as_of)
            <= query.calendar.step_end(Granularity::Day, BucketStart::containing(since))
        {
            format!("since {clock}")
        } else {
            format!("since {} {clock}", query.calendar.format(since).split('T').next().unwrap_or_default())
        };
        let views = match (do_views_go_on, self.counts_views()) {
            (false, _) => "",
            (true, true) => ", while other views go on",
            (true, false) => ", while views go on",
        };
        self.why("stopped", &format!(": none {time}{views}"))
    }

    fn why(&self, kind: &str, ending: &str) -> v1::Why {
        let measure = self.total.measures[0].clone();
        let direction = if self.has_fallen() { "fewer" } else { "more" };
        let text = format!(
            "{} {direction} {} than usual{ending}",
            thousands(rounded(self.difference())),
            noun(&measure)
        );
        v1::Why { measure, kind: kind.to_owned(), text, difference: self.difference(), ..v1::Why::default() }
    }
}

fn phrase(v1::Culprit { dimension, label, .. }: &v1::Culprit) -> String {
    match dimension.as_str() {
        URL => format!("to “{label}”"),
        VISIT_ENTRY => format!("in visits that begin at “{label}”"),
        DEVICE => format!("on {label}"),
        _ => format!("from {label}"),
    }
}

fn noun(measure: &str) -> String {
    match Measure::from_definition(measure) {
        Some(Measure { aggregate: Aggregate::Unique, .. }) => "visitors".to_owned(),
        Some(Measure { event_kind: Some(kind), .. }) => format!("{} events", one_line(&kind, " ")),
        Some(_) => "events".to_owned(),
        None => measure.trim_start_matches("goal.").replace('_', " "),
    }
}

/// Returns the size of a difference with two digits. The usual is not known more exactly.
fn rounded(difference: f64) -> u64 {
    let size = difference.abs().round() as u64;
    let unit = 10_u64.pow(size.max(10).ilog10() - 1);
    size.saturating_add(unit / 2) / unit * unit
}
