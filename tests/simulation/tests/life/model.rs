//! The model: a list of acknowledged events, and a loop that answers a question. It follows docs/querying.md and docs/numbers.md, and
//! shares no code with the product.

use crate::calendar::{BUCKET, DAY, MINUTE, floor};
use crate::measures::{self, Number};
use crate::question::{Question, Ranges};
use crate::settings::FEW_VALUES;
use crate::stories::{GOAL, question_for_reach};
use crate::traffic::Event;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use xxhash_rust::xxh3::xxh3_64;

/// Acknowledged event, with its site and URL in normal form.
#[derive(Clone, Debug)]
pub(crate) struct Counted {
    pub(crate) event: Event,
    /// Number of equal events that this one stands for.
    pub(crate) copies: usize,
    /// Times at which the event may have been sealed.
    sealed: RangeInclusive<i64>,
    /// Time from which no answer has the forgotten visitor. Until then an answer may have it.
    pub(crate) visitor_gone_at: Option<i64>,
    /// True if the event may be in a month without hashes, which cannot forget a visitor.
    pub(crate) may_be_anonymous: bool,
    /// True if the limit on values has changed since the event was counted.
    pub(crate) has_seen_other_limit: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Model {
    pub(crate) events: Vec<Counted>,
}

/// Start of a time step, and the values of the groups.
pub(crate) type RowKey = (i64, Vec<String>);
/// Numbers of all rows, without a limit: the measures, and then those of the earlier period.
pub(crate) type Rows = BTreeMap<RowKey, Vec<Number>>;

/// Length and hash of a value.
type Rank = (usize, u64);

/// Earliest and latest time at which each value may have come first. All values on time have the time at which the bucket closed.
type Arrivals = BTreeMap<Rank, (i64, i64)>;

/// Events of a row.
#[derive(Default)]
struct Group<'a> {
    current: Vec<&'a Counted>,
    earlier: Vec<&'a Counted>,
    /// Earlier events that are compared with the open bucket. A part of them counts.
    earlier_open: Vec<&'a Counted>,
}

impl Model {
    pub(crate) fn acknowledge(
        &mut self,
        mut event: Event,
        copies: usize,
        keeps_page: bool,
        sealed: RangeInclusive<i64>,
    ) {
        event.site = event.site.trim_start_matches("www.").to_owned();
        if !(keeps_page && event.url.contains("?page=")) {
            event.url.truncate(event.url.find('?').unwrap_or(event.url.len()));
        }
        event.url = escaped(&event.url);
        self.events.push(Counted {
            event,
            copies,
            sealed,
            visitor_gone_at: None,
            may_be_anonymous: false,
            has_seen_other_limit: false,
        });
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
        limit: u32,
        expired_before: i64,
        now: i64,
    ) -> Option<Rows> {
        let values = ValuesByBucket::collect(&self.events, question);
        let field = |counted: &Counted, name: &str| match name.split_once('.') {
            Some((page, fact)) => self.fact(&values.field(counted, page, limit)?, fact, expired_before),
            None => values.field(counted, name, limit),
        };
        let mut groups: BTreeMap<RowKey, Group<'_>> = BTreeMap::new();
        for counted in &self.events {
            let bucket =
                floor(counted.event.time, if question.granularity == "1m" { MINUTE } else { BUCKET });
            let is_current = ranges.current.contains(&bucket);
            let is_earlier = ranges.earlier.contains(&bucket) || ranges.earlier_open == Some(bucket);
            if !(is_current || is_earlier) || (question.site != "*" && question.site != counted.event.site) {
                continue;
            }
            let mut passes = true;
            for filter in &question.filters {
                passes &= filter.passes(&field(counted, filter.field)?);
            }
            if !passes {
                continue;
            }
            let names = question.group_by.iter().map(|name| field(counted, name));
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
            let mut reached =
                self.answer(&question_for_reach(question), ranges, limit, expired_before, now)?;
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

/// Distinct values by site, bucket and dimension, for the limit on values.
#[derive(Default)]
struct ValuesByBucket<'a> {
    ranked: BTreeMap<(&'a str, i64, &'a str), Arrivals>,
    /// Buckets that were stored under several limits.
    with_other_limit: BTreeSet<i64>,
}

impl<'a> ValuesByBucket<'a> {
    fn collect(events: &'a [Counted], question: &Question) -> Self {
        let mut values = Self::default();
        for Counted { event, sealed, has_seen_other_limit, .. } in events {
            let bucket = floor(event.time, BUCKET);
            for (&name, value) in event.dimensions.iter().filter(|(name, _)| question.names(name)) {
                let closed = bucket + BUCKET + MINUTE / 2;
                let arrivals = values.ranked.entry((&event.site, bucket, name)).or_default();
                let (earliest, latest) = arrivals.entry(rank(name, value)).or_insert((i64::MAX, i64::MAX));
                *earliest = closed.max(*sealed.start()).min(*earliest);
                *latest = closed.max(*sealed.end()).min(*latest);
                values.with_other_limit.extend(has_seen_other_limit.then_some(bucket));
            }
        }
        values
    }

    /// Returns the value of a field in answers; `None` if it depends on the moments at which the limit has changed, or a receiver has sealed events.
    fn field(&self, counted: &Counted, field: &str, limit: u32) -> Option<String> {
        let event = &counted.event;
        let value = match (field, event.dimensions.get(field)) {
            ("site", _) => return Some(event.site.clone()),
            ("url", _) => return Some(event.url.clone()),
            ("kind", _) => return Some(event.kind.to_owned()),
            ("goal", _) if event.kind == GOAL.1 => return Some(GOAL.0.to_owned()),
            (_, None) => return Some(String::new()),
            (_, Some(value)) => value,
        };
        let bucket = floor(event.time, BUCKET);
        let arrivals = &self.ranked[&(event.site.as_str(), bucket, field)];
        let own = rank(field, value);
        let (earliest, latest) = arrivals[&own];
        let mut surely_before = 0;
        let mut perhaps_before = 0;
        for (&other, times) in arrivals.iter().filter(|(other, _)| **other != own) {
            surely_before += u32::from((times.1, other) < (earliest, own));
            perhaps_before += u32::from((times.0, other) < (latest, own));
        }
        // Cold tables have no times of sealing, so a lower limit can displace any of their values.
        if arrivals.len() as u32 > FEW_VALUES && self.with_other_limit.contains(&bucket) {
            return None;
        }
        if perhaps_before < limit {
            return Some(value.clone());
        }
        (surely_before >= limit).then(|| "(other)".to_owned())
    }
}

/// Among values of one time, the smallest hashes keep their names. Of previous pages, the shortest addresses do.
fn rank(dimension: &str, value: &str) -> Rank {
    (if dimension == "previous_url" { value.len() } else { 0 }, xxh3_64(value.as_bytes()))
}

/// Returns a part of a URL as it is stored.
pub(crate) fn escaped(url: &str) -> String {
    url.replace('é', "%C3%A9")
}
