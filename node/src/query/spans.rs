//! Spans of whole buckets: the times that a query reads, and the times that change when its range moves or a day is replaced. Pure.

use std::ops::Range;
use std::time::Duration;
use tidemark_history::catalog::part::{SiteHashes, time_range};
use tidemark_history::catalog::{DayForm, DayHistory};
use tidemark_history::day::DayStart;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, EventTime, Granularity};
use tidemark_model::query::Query;
use tidemark_model::query::scan::ranges_of;

/// Whole buckets.
pub(crate) type Span = Range<EventTime>;

pub(crate) const ALL_TIME: Span = EventTime::EPOCH..EventTime::MAX;

const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);

pub(super) fn span_of_bucket(start: BucketStart) -> Span {
    start.time()..start.end()
}

pub(super) fn span_of_day(start: DayStart) -> Span {
    start.time()..start.end()
}

/// Daily rows of another time zone count on their dates.
pub(super) fn with_days_beside(span: &Span) -> Span {
    span.start.minus(DAY)..span.end.plus(DAY)
}

pub(super) fn overlap(one: &Span, other: &Span) -> bool {
    one.start.max(other.start) < one.end.min(other.end)
}

/// Returns the buckets of `active`.
pub(super) fn active_span(query: &Query) -> Option<Span> {
    query.active_from().map(|from| from.time()..EventTime::MAX)
}

/// Returns all times that a query reads.
pub(super) fn needed_spans(query: &Query) -> impl Iterator<Item = Span> {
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
pub(super) fn replaced_spans(then: Option<&DayHistory>, now: &DayHistory, site: Option<&str>) -> Vec<Span> {
    let number = |day: &DayHistory| day.replacement().map(|replacement| replacement.number);
    if then.and_then(number) == number(now) {
        return Vec::new();
    }
    let all = with_days_beside(&span_of_day(now.start()));
    let is_compacted = |day: &DayHistory| {
        matches!(day.form(), DayForm::Compacted { .. }) && day.expired_buckets().next().is_none()
    };
    let Some(then) = then.filter(|then| is_compacted(then) && is_compacted(now)) else { return vec![all] };
    let sites = SiteHashes::new(site);
    let mut spans = Vec::new();
    for (old, new) in
        [DayForm::five_minutes, DayForm::cold_tables].map(|files| (files(then.form()), files(now.form())))
    {
        // A large day has thousands of files, and the merge changes those at the end.
        let same = old.iter().zip(new).take_while(|(old, new)| old.path == new.path).count();
        let others = old[same..].iter().chain(&new[same..]).filter(|file| sites.may_be_in(file));
        spans.extend(others.map(time_range).map(|times| times.start.max(all.start)..times.end.min(all.end)));
    }
    let merged =
        now.start().buckets().filter(|&start| then.bucket(start).through != now.bucket(start).through);
    spans.extend(merged.map(span_of_bucket));
    spans.dedup();
    spans
}

pub(super) fn buckets(span: Span) -> impl Iterator<Item = BucketStart> {
    let times = (span.start.as_unix_ms()..span.end.as_unix_ms()).step_by(BUCKET_SECONDS as usize * 1000);
    times.map(|ms| BucketStart::containing(EventTime::from_unix_ms(ms)))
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
