//! Spans of time in which a live query is read. Pure.
//!
//! Owns: the spans that a move of the range or a replacement affects, and dividing all time into pieces that can be read alone.
//! Does not own: the results of these reads (`kept`).

use crate::query::query_context::QueryContext;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use tidemark_history::catalog::part::{SiteHash, time_range};
use tidemark_history::catalog::{DayForm, DayHistory, History};
use tidemark_history::day::DayStart;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, EventTime, Granularity};
use tidemark_model::query::Query;
use tidemark_model::query::scan::ranges_of;

/// Whole buckets.
pub(crate) type Span = Range<EventTime>;

pub(crate) const ALL_TIME: Span = EventTime::EPOCH..EventTime::MAX;

const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);
const BUCKETS_PER_HOUR: u32 = 3_600 / BUCKET_SECONDS;

pub(in crate::query) fn span_of_bucket(start: BucketStart) -> Span {
    start.time()..start.end()
}

pub(in crate::query) fn span_of_day(start: DayStart) -> Span {
    start.time()..start.end()
}

/// Daily rows of another time zone count on their dates.
pub(super) fn with_days_beside(span: &Span) -> Span {
    span.start.minus(DAY)..span.end.plus(DAY)
}

pub(in crate::query) fn overlap(one: &Span, other: &Span) -> bool {
    one.start.max(other.start) < one.end.min(other.end)
}

/// Returns the buckets of `active`.
pub(super) fn active_span(query: &Query) -> Option<Span> {
    query.active_from().map(|from| from.time()..EventTime::MAX)
}

/// Returns all times that a query reads.
pub(in crate::query) fn needed_spans(query: &Query) -> impl Iterator<Item = Span> {
    ranges_of(query).map(|(from, to)| from..to).chain(active_span(query))
}

pub(super) fn reads(query: &Query, span: &Span) -> bool {
    needed_spans(query).any(|read| overlap(&read, span))
}

/// Returns disjoint spans with all buckets that count differently after the ranges of a query have moved.
pub(super) fn moved_spans(old: &Query, new: &Query) -> Vec<Span> {
    let mut ends = vec![(old.range().start, new.range().start), (old.range().end, new.range().end)];
    match (old.versus_range(), new.versus_range()) {
        (Some(old), Some(new)) => ends.extend([(old.0, new.0), (old.1, new.1)]),
        (old, new) => ends.extend(old.or(new)),
    }
    ends.retain(|(old, new)| old != new);
    if !ends.is_empty() && !keeps_other_rows(old, new) {
        return Vec::from([ALL_TIME]);
    }
    ends.sort_unstable_by_key(|&(old, new)| old.min(new));
    let mut spans: Vec<Span> = Vec::new();
    for (old, new) in ends {
        let start = BucketStart::containing(old.min(new)).time();
        let end = BucketStart::containing(old.max(new).minus(Duration::from_millis(1))).end();
        match spans.last_mut() {
            Some(last) if start < last.end => last.end = last.end.max(end),
            _ => spans.push(start..end),
        }
    }
    spans
}

/// Returns true if the buckets that stay in a range keep their rows.
fn keeps_other_rows(old: &Query, new: &Query) -> bool {
    // Packed pages tell if they were published within the range.
    if new.packs_pages || new.has_minute_steps() && new.versus.is_some() {
        return false;
    }
    // If clocks change, a compared hour without a counterpart counts at an end of the range.
    let compared = old.versus_range().into_iter().chain(new.versus_range());
    let mut ends =
        compared.flat_map(|(from, to)| [from..from.plus(HOUR), to.minus(HOUR)..to]).flat_map(buckets);
    new.granularity == Granularity::All
        || ends.all(|start| {
            old.steps_of(start)[1].zip(new.steps_of(start)[1]).is_none_or(|(old, new)| old == new)
        })
}

/// Returns the times that replacements may have changed for a site. The merge of an hour leaves the rest of its day alone.
pub(in crate::query) fn replaced_spans(
    then: Option<&DayHistory>,
    now: &DayHistory,
    site: Option<&str>,
) -> Vec<Span> {
    let number = |day: &DayHistory| day.replacement().map(|replacement| replacement.number);
    if then.and_then(number) == number(now) {
        return Vec::new();
    }
    let all = with_days_beside(&span_of_day(now.start()));
    let is_compacted = |day: &DayHistory| {
        matches!(day.form(), DayForm::Compacted { .. }) && day.expired_buckets().next().is_none()
    };
    let Some(then) = then.filter(|then| is_compacted(then) && is_compacted(now)) else { return vec![all] };
    let site = site.map(SiteHash::new);
    let mut spans = Vec::new();
    for (old, new) in
        [DayForm::five_minutes, DayForm::cold_tables].map(|files| (files(then.form()), files(now.form())))
    {
        // A large day has thousands of files, and the merge changes those at the end.
        let same = old.iter().zip(new).take_while(|(old, new)| old.path == new.path).count();
        let others = old[same..]
            .iter()
            .chain(&new[same..])
            .filter(|file| site.is_none_or(|site| site.may_be_in(file)));
        spans.extend(others.map(time_range).map(|times| times.start.max(all.start)..times.end.min(all.end)));
    }
    let merged =
        now.start().buckets().filter(|&start| then.bucket(start).through != now.bucket(start).through);
    spans.extend(merged.map(span_of_bucket));
    spans.dedup();
    spans
}

pub(in crate::query) fn buckets(span: Span) -> impl Iterator<Item = BucketStart> {
    let times = (span.start.as_unix_ms()..span.end.as_unix_ms()).step_by(BUCKET_SECONDS as usize * 1000);
    times.map(|ms| BucketStart::containing(EventTime::from_unix_ms(ms)))
}

/// Divides all time. Ranges and events change at the ends, so the first and the last day of a range have hours, and its first and last hour buckets.
/// `seed` shifts the hours, so that not all queries read one at the same time.
pub(super) fn pieces(ctx: &QueryContext, history: &History, seed: u32) -> Vec<Span> {
    let moves_by_buckets = matches!(ctx.query.granularity, Granularity::All | Granularity::FiveMinutes);
    let shift = if moves_by_buckets { seed % BUCKETS_PER_HOUR } else { 0 };
    let number = |start: BucketStart| start.as_unix_seconds() / BUCKET_SECONDS + shift;
    let is_cold =
        |day: &&DayStart| history.day(**day).is_some_and(|day| matches!(day.form(), DayForm::Cold { .. }));
    // Cold days share files, whose totals depend on the days that are read together.
    let cold = ctx.days.iter().find(is_cold).zip(ctx.days.iter().rfind(is_cold));
    let can_cut = |start: &BucketStart| {
        let day = DayStart::of(*start);
        let is_replaced = history.day(day).and_then(|day| Some((day.form(), day.record()?))).is_some_and(
            |(form, record)| {
                !matches!(form, DayForm::Compacted { .. }) || Some(*start) <= record.buckets().next_back()
            },
        );
        // Minutes come from raw events, and their range moves too often to read a whole hour again.
        let has_tables =
            ctx.tables_of(*start).is_some() || ctx.query.has_minute_steps() && !ctx.days.contains(&day);
        cold.is_none_or(|(first, last)| start.time() <= first.time() || start.time() >= last.end())
            && (start.time() == day.time() || !is_replaced || has_tables)
    };
    let mut cuts = BTreeSet::from([ALL_TIME.start, ALL_TIME.end]);
    for (from, to) in ranges_of(&ctx.query) {
        let to = to.min(ctx.query.as_of);
        let days = [from, to].map(DayStart::containing);
        let end_hours = [from, to].map(|time| number(BucketStart::containing(time)) / BUCKETS_PER_HOUR);
        let begins_piece = |start: &BucketStart| {
            start.time() == DayStart::of(*start).time()
                || number(*start).is_multiple_of(BUCKETS_PER_HOUR)
                || moves_by_buckets && end_hours.contains(&(number(*start) / BUCKETS_PER_HOUR))
        };
        let starts =
            days.into_iter().flat_map(DayStart::buckets).chain([BucketStart::containing(days[0].end())]);
        let within = starts.filter(|start| (from..=to).contains(&start.time()));
        cuts.extend(within.filter(begins_piece).filter(can_cut).map(BucketStart::time));
    }
    cuts.iter().zip(cuts.iter().skip(1)).map(|(&start, &end)| start..end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_proto::v1;

    #[test]
    fn buckets_outside_of_the_moved_spans_keep_their_steps_while_clocks_change() {
        let wire = v1::Query {
            site: "example.com".into(),
            from: "-2h".into(),
            granularity: "5m".into(),
            versus: "1d".into(),
            timezone: "Europe/Berlin".into(),
            ..v1::Query::default()
        };
        let at = |time| Query::parse(&wire, &Default::default(), time).unwrap();
        for night in ["03-29", "03-30", "10-25", "10-26"] {
            let midnight = EventTime::parse_rfc3339(&format!("2026-{night}T00:00:00Z")).unwrap();
            for now in buckets(midnight..midnight.plus(5 * HOUR)) {
                let [old, new] = [now.time(), now.end()].map(at);
                let moved = moved_spans(&old, &new);
                assert!(moved.is_sorted_by(|one, next| one.end <= next.start));
                for start in needed_spans(&old).chain(needed_spans(&new)).flat_map(buckets) {
                    let has_moved = moved.iter().any(|span| span.contains(&start.time()));
                    assert!(has_moved || old.steps_of(start) == new.steps_of(start), "{start:?} at {now:?}");
                }
            }
        }
    }
}
