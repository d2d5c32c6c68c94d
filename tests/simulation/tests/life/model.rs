//! The model: a list of acknowledged events, and a loop that answers a question. It follows docs/querying.md and docs/numbers.md, and
//! shares no code with the product.

use crate::life::calendar::{BUCKET, DAY, MINUTE, floor};
use crate::life::corrections::Correction;
use crate::life::measures::{self, Number};
use crate::life::question::{Question, Ranges};
use crate::life::stories::{GOAL, question_for_reach};
use crate::life::traffic::Event;
use std::collections::BTreeMap;

/// Acknowledged event, with its site and URL in normal form.
#[derive(Clone, Debug)]
pub(crate) struct Counted {
    pub(crate) event: Event,
    /// Number of equal events that this one stands for.
    pub(crate) copies: usize,
    /// Time from which no answer has the forgotten visitor. Until then an answer may have it.
    pub(crate) visitor_gone_at: Option<i64>,
    /// True if the event may be in a month without hashes, which cannot forget a visitor.
    pub(crate) may_be_anonymous: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Model {
    pub(crate) events: Vec<Counted>,
    pub(crate) corrections: Vec<Correction>,
}

/// Start of a time step, and the values of the groups.
pub(crate) type RowKey = (i64, Vec<String>);
/// Numbers of all rows, without a limit: the measures, and then those of the earlier period.
pub(crate) type Rows = BTreeMap<RowKey, Vec<Number>>;

/// Events of a row.
#[derive(Default)]
struct Group<'a> {
    current: Vec<&'a Counted>,
    earlier: Vec<&'a Counted>,
    /// Earlier events that are compared with the open bucket. A part of them counts.
    earlier_open: Vec<&'a Counted>,
}

impl Model {
    pub(crate) fn acknowledge(&mut self, mut event: Event, copies: usize, keeps_page: bool) {
        event.site = event.site.trim_start_matches("www.").to_owned();
        if !(keeps_page && event.url.contains("?page=")) {
            event.url.truncate(event.url.find('?').unwrap_or(event.url.len()));
        }
        event.url = escaped(&event.url);
        self.events.push(Counted { event, copies, visitor_gone_at: None, may_be_anonymous: false });
    }

    /// Forgets a visitor of committed events. Nodes may have the events in memory for another day.
    pub(crate) fn forget(&mut self, site: &str, visitor: &str, now: i64) {
        for counted in &mut self.events {
            if counted.event.site == site && counted.event.visitor == visitor {
                let gone_at = if counted.may_be_anonymous { i64::MAX } else { now + 2 * DAY };
                counted.visitor_gone_at.get_or_insert(gone_at);
            }
        }
    }

    /// Returns the rows of an answer at `now`; `None` if the documentation leaves them open.
    pub(crate) fn answer(
        &self,
        question: &Question,
        ranges: &Ranges,
        expired_before: i64,
        now: i64,
    ) -> Option<Rows> {
        let field = |counted: &Counted, name: &str| match name.split_once('.') {
            Some((page, fact)) => {
                self.fact(&value(&counted.event, page), fact, expired_before).map(|fact| vec![fact])
            }
            // The site's own dimension goes with a forgotten visitor.
            None if name == "topic" && counted.visitor_gone_at.is_some() => {
                (counted.visitor_gone_at <= Some(now)).then(|| vec![String::new()])
            }
            None => Some(self.spellings(&counted.event, name)),
        };
        let mut groups: BTreeMap<RowKey, Group<'_>> = BTreeMap::new();
        for counted in self.events.iter().filter(|counted| !self.is_hidden(&counted.event)) {
            let bucket =
                floor(counted.event.time, if question.granularity == "1m" { MINUTE } else { BUCKET });
            let is_current = ranges.current.contains(&bucket);
            let is_earlier = ranges.earlier.contains(&bucket) || ranges.earlier_open == Some(bucket);
            // In the store, a forgotten event moves to the start of its five minutes. Memory may still have its minute.
            let start = floor(bucket, BUCKET);
            let may_move = counted.visitor_gone_at.is_some() && start != bucket;
            let may_enter = may_move && (ranges.current.contains(&start) || ranges.earlier.contains(&start));
            if !(is_current || is_earlier || may_enter)
                || (question.site != "*" && question.site != counted.event.site)
            {
                continue;
            }
            let mut passes = true;
            for filter in &question.filters {
                passes &= filter.passes(&field(counted, filter.field)?.join("\u{1f}"));
            }
            if !passes {
                continue;
            }
            if may_move {
                return None;
            }
            let names = question.group_by.iter().map(|name| field(counted, name)?.into_iter().next());
            for names in combinations(&names.collect::<Option<Vec<_>>>()?) {
                if is_current {
                    groups.entry((ranges.step(bucket), names.clone())).or_default().current.push(counted);
                }
                if is_earlier {
                    let group = groups.entry((ranges.step_compared_with(bucket), names)).or_default();
                    let events = if ranges.earlier.contains(&bucket) {
                        &mut group.earlier
                    } else {
                        &mut group.earlier_open
                    };
                    events.push(counted);
                }
            }
        }
        let mut rows = Rows::new();
        for (key, group) in groups {
            let numbers = group.numbers(question, key.0, now);
            rows.insert(key, numbers);
        }
        if let Some(rate) = question.measures.iter().position(|&measure| measure == "conversion_rate") {
            let mut reached = self.answer(&question_for_reach(question), ranges, expired_before, now)?;
            reached
                .retain(|(_, names), _| !matches!(names.first().map(String::as_str), Some("" | "(other)")));
            for (key, numbers) in &mut rows {
                numbers[rate] = reached.get(key).map_or(Number::Null, |all| numbers[rate].share(all[0]));
            }
        }
        Some(rows)
    }
}

/// Returns all ways to take one item of each value.
fn combinations(values: &[String]) -> Vec<Vec<String>> {
    let Some((last, others)) = values.split_last() else { return vec![Vec::new()] };
    let with_items =
        |names: Vec<String>| last.split('\u{1f}').map(move |item| [&names[..], &[item.to_owned()]].concat());
    combinations(others).into_iter().flat_map(with_items).collect()
}

impl Group<'_> {
    fn numbers(&self, question: &Question, step: i64, now: i64) -> Vec<Number> {
        let mut numbers = Vec::new();
        for measure in &question.measures {
            numbers.push(measures::compute(measure, &self.current, &[], now));
        }
        if question.versus.is_some() {
            let has_ended_bucket = step + BUCKET <= now;
            for measure in &question.measures {
                let earlier = measures::compute(measure, &self.earlier, &self.earlier_open, now);
                numbers.push(if has_ended_bucket { earlier } else { Number::Null });
            }
        }
        numbers
    }
}

/// Returns the value of a field in answers.
pub(crate) fn value(event: &Event, field: &str) -> String {
    match field {
        "site" => event.site.clone(),
        "url" => event.url.clone(),
        "kind" => event.kind.to_owned(),
        "goal" if event.kind == GOAL.1 => GOAL.0.to_owned(),
        _ => event.dimensions.get(field).cloned().unwrap_or_default(),
    }
}

/// Returns a part of a URL as it is stored.
pub(crate) fn escaped(url: &str) -> String {
    url.replace('é', "%C3%A9")
}
