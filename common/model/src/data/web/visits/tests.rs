use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

pub(super) const MINUTE: i64 = 60_000;
/// 2023-11-14T22:13:20Z.
pub(super) const NOW: i64 = 1_700_000_000_000;

pub(super) fn event(kind: &str, url: &str, visitor: u64, time_ms: i64) -> v1::Event {
    v1::Event {
        site: "a.example".into(),
        url: url.to_owned().into(),
        kind: kind.to_owned().into(),
        visitor_hash: visitor,
        time_ms: NOW + time_ms,
        ..v1::Event::default()
    }
}

pub(super) fn tracker() -> VisitTracker {
    VisitTracker::new(1 << 20)
}

/// Values of visits that an event has, and kind and URL of the mark.
type Placed = (Vec<(String, i64)>, Option<(String, String)>);

fn place(visits: &mut VisitTracker, event: &mut v1::Event) -> Placed {
    let placed = visits.place(event, event.time_ms);
    let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    let values = event.values.iter().map(|entry| (text(&entry.key), entry.value)).collect();
    (values, placed.mark.map(|mark| (text(&mark.kind), text(&mark.url))))
}

fn values(names: &[(&str, i64)]) -> Vec<(String, i64)> {
    names.iter().map(|&(name, value)| (name.to_owned(), value)).collect()
}

#[test]
fn each_view_but_the_first_marks_the_one_before() {
    let mut visits = tracker();
    let mut at = |url, time_ms| place(&mut visits, &mut event("view", url, 7, time_ms));
    let mark = |kind: &str, url: &str| Some((kind.to_owned(), url.to_owned()));
    assert_eq!(at("/a", 0), (values(&[(VISIT_START, 1), (VISIT_VIEW, 1)]), None));
    assert_eq!(at("/b", 5), (values(&[(VISIT_MS, 5), (VISIT_VIEW, 1)]), mark(VISIT_CONTINUED, "/a")));
    assert_eq!(at("/c", 5), (values(&[(VISIT_VIEW, 1)]), mark(VIEW_CONTINUED, "/b")));
    let after_pause = at("/d", 5 + 30 * MINUTE);
    let limit = values(&[(VISIT_MS, 30 * MINUTE), (VISIT_VIEW, 1)]);
    assert_eq!(after_pause, (limit, mark(VIEW_CONTINUED, "/c")), "half an hour is still the same visit");
    let started = values(&[(VISIT_START, 1), (VISIT_VIEW, 1)]);
    assert_eq!(at("/e", 6 + 60 * MINUTE), (started, None), "a longer pause ends the visit");
}

#[test]
fn later_events_have_the_source_of_the_first_view_and_marks_have_no_visitor() {
    let mut visits = tracker();
    let dimension =
        |key: &'static str, value: &'static str| DimensionsEntry { key: key.into(), value: value.into() };
    let mut entry = event("view", "/a", 7, 0);
    entry.dimensions = vec![dimension("source", "Google"), dimension("campaign", "spring")];
    visits.place(&mut entry, NOW);
    let origin = [
        dimension(VISIT_SOURCE, "Google"),
        dimension(VISIT_CAMPAIGN, "spring"),
        dimension(VISIT_ENTRY, "/a"),
    ];
    assert_eq!(entry.dimensions[2..], origin);
    let mut purchase = event("purchase", "/buy", 7, 1);
    assert!(visits.place(&mut purchase, NOW + 1).mark.is_none());
    assert_eq!(purchase.dimensions, origin);
    let mut second = event("view", "/b", 7, 2);
    let mark = visits.place(&mut second, NOW + 2).mark.unwrap();
    // The mark is in the row of its view, so every question about it subtracts the right number.
    assert_eq!((&mark.url, &mark.dimensions, mark.time_ms), (&entry.url, &entry.dimensions, second.time_ms));
    assert_eq!((mark.visitor_hash, mark.visitor.len(), mark.values.len()), (0, 0, 0));
}

#[test]
fn only_views_of_known_people_start_visits_but_all_their_events_extend_them() {
    let mut visits = tracker();
    for mut event in [
        event("engage", "/a", 7, 0),
        event(OTHER_REQUEST, "/a", 7, 0),
        event("view", "/a", 0, 0),
        v1::Event { time_ms: NOW + 2 * MINUTE, ..event("view", "/a", 7, 0) },
    ] {
        visits.place(&mut event, NOW);
        assert!(event.values.is_empty() && visits.is_empty(), "{event:?}");
    }
    place(&mut visits, &mut event("view", "/a", 7, 0));
    let engaged = place(&mut visits, &mut event("engage", "/a", 7, 20 * MINUTE));
    assert_eq!(engaged, (values(&[(VISIT_MS, 20 * MINUTE)]), None));
    assert!(place(&mut visits, &mut event("view", "/b", 7, 45 * MINUTE)).1.is_some());
}

#[test]
fn an_event_of_an_earlier_visit_does_not_end_the_current_one() {
    let mut visits = tracker();
    place(&mut visits, &mut event("view", "/a", 7, 0));
    let started = values(&[(VISIT_START, 1), (VISIT_VIEW, 1)]);
    assert_eq!(place(&mut visits, &mut event("view", "/old", 7, -90 * MINUTE)), (started, None));
    assert!(place(&mut visits, &mut event("view", "/b", 7, 1)).1.is_some());
}

#[test]
fn a_view_that_arrives_after_the_next_one_is_not_the_exit() {
    let mut visits = tracker();
    place(&mut visits, &mut event("view", "/cart", 7, 20));
    let late = place(&mut visits, &mut event("view", "/", 7, 0));
    assert_eq!(late, (values(&[(VISIT_VIEW, 1)]), Some((VISIT_CONTINUED.to_owned(), "/".to_owned()))));
    let next = place(&mut visits, &mut event("view", "/paid", 7, 30)).1;
    assert_eq!(next, Some((VIEW_CONTINUED.to_owned(), "/cart".to_owned())));
}

#[test]
fn the_change_of_an_event_that_was_not_accepted_is_undone() {
    let mut visits = tracker();
    let first = visits.place(&mut event("view", "/a", 7, 0), NOW);
    visits.undo(first.change.into_iter().collect());
    let mut again = event("view", "/a", 7, 0);
    assert!(visits.place(&mut again, NOW).mark.is_none() && again.values.len() == 2);
    let lost = visits.place(&mut event("view", "/b", 7, 1), NOW);
    visits.place(&mut event("view", "/c", 7, 2), NOW);
    visits.undo(lost.change.into_iter().collect());
    let next = visits.place(&mut event("view", "/d", 7, 3), NOW).mark.unwrap();
    assert_eq!(next.url, "/c", "the visit went on meanwhile");
}

#[test]
fn memory_is_bounded_and_ended_visits_are_forgotten() {
    let mut visits = tracker();
    for visitor in 1..50_000 {
        visits.place(&mut event("view", "/a", visitor, 0), NOW);
    }
    assert!((2_000..8_000).contains(&visits.len()), "{}", visits.len());
    let mut latest = event("view", "/b", 49_999, 1);
    assert!(visits.place(&mut latest, NOW).mark.is_some());
    visits.forget_ended(NOW + 41 * MINUTE);
    assert!(visits.is_empty());
}

#[test]
fn memory_is_bounded_if_later_views_have_longer_urls() {
    let mut visits = tracker();
    let long = format!("/{}", "a".repeat(8_000));
    for url in ["/a", &long] {
        for visitor in 1..=500 {
            visits.place(&mut event("view", url, visitor, 0), NOW);
        }
    }
    assert!((20..150).contains(&visits.len()), "{}", visits.len());
}

proptest! {
    #[test]
    fn sums_give_the_visits_bounces_entries_and_exits(
        views in prop::collection::vec((1..5_u64, 0..4_u8, 0..40 * MINUTE), 0..80),
    ) {
        let (mut visits, mut time_ms) = (tracker(), 0);
        let (mut last, mut expected) = (BTreeMap::new(), BTreeMap::<(&str, String), i64>::new());
        let mut actual = BTreeMap::<(&str, String), i64>::new();
        for (visitor, url, pause) in views {
            time_ms += pause / 3;
            let url = format!("/{url}");
            let previous = last.insert(visitor, (time_ms, url.clone(), 1));
            match previous.filter(|(at, ..)| time_ms - at <= 30 * MINUTE) {
                None => {
                    *expected.entry(("entries", url.clone())).or_default() += 1;
                    *expected.entry(("bounces", url.clone())).or_default() += 1;
                }
                Some((_, from, views)) => {
                    *expected.entry(("exits", from.clone())).or_default() -= 1;
                    *expected.entry(("bounces", from)).or_default() -= i64::from(views == 1);
                    last.insert(visitor, (time_ms, url.clone(), views + 1));
                }
            }
            *expected.entry(("exits", url.clone())).or_default() += 1;

            let (values, mark) = place(&mut visits, &mut event("view", &url, visitor, time_ms));
            for (name, value) in values {
                match name.as_str() {
                    VISIT_START => {
                        *actual.entry(("entries", url.clone())).or_default() += value;
                        *actual.entry(("bounces", url.clone())).or_default() += value;
                    }
                    VISIT_VIEW => *actual.entry(("exits", url.clone())).or_default() += value,
                    _ => {}
                }
            }
            if let Some((kind, from)) = mark {
                *actual.entry(("exits", from.clone())).or_default() -= 1;
                *actual.entry(("bounces", from)).or_default() -= i64::from(kind == VISIT_CONTINUED);
            }
        }
        expected.retain(|_, count| *count != 0);
        actual.retain(|_, count| *count != 0);
        prop_assert_eq!(actual, expected);
    }
}
