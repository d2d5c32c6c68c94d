//! Tests of entry and story. Pages below `/s` are stories.

use super::tests::{MINUTE, NOW, event, tracker};
use super::*;

fn on_page(kind: &str, url: &str, time_ms: i64) -> v1::Event {
    let mut event = event(kind, url, 7, time_ms);
    if url.starts_with("/s") || url == "/" {
        add_dimension(&mut event, "published_at", &"2023-11-14T08:00:00Z".into());
    }
    event
}

/// Returns entry and story with a space between them.
fn labels(event: &v1::Event) -> String {
    let values = [VISIT_ENTRY, VISIT_STORY].into_iter().filter_map(|name| dimension(event, name));
    values.map(|value| std::str::from_utf8(value).unwrap()).collect::<Vec<_>>().join(" ")
}

/// Places events with their kind, URL and time, and compares their labels.
fn check(visits: &mut VisitTracker, events: &[(&str, &str, i64, &str)]) {
    for &(kind, url, time_ms, expected) in events {
        let mut event = on_page(kind, url, time_ms);
        visits.place(&mut event, NOW + time_ms);
        assert_eq!(labels(&event), expected, "{kind} of {url} at {time_ms}");
    }
}

#[test]
fn an_event_names_the_last_story_before_it_until_the_visit_ends() {
    check(
        &mut tracker(),
        &[
            ("view", "/s1", 0, "/s1"),
            ("view", "/s2", 1, "/s1 /s1"),
            ("signup", "/s2", 1, "/s1 /s2"),
            ("signup", "/s1", 2, "/s1 /s1"),
            ("view", "/", 3, "/s1 /s2"),
            ("view", "/pay", 4, "/s1 /s2"),
            ("purchase", "/pay", 5, "/s1 /s2"),
            ("purchase", "/pay", 31 * MINUTE, ""),
            ("view", "/pay", 32 * MINUTE, "/pay"),
        ],
    );
}

#[test]
fn a_late_event_never_names_a_later_story() {
    check(
        &mut tracker(),
        &[
            ("view", "/a", 0, "/a"),
            ("view", "/s2", 20, "/a"),
            ("signup", "/a", 5, "/a"),
            ("view", "/s1", 10, "/a"),
            ("signup", "/a", 15, "/a /s1"),
            ("signup", "/a", 5, "/a"),
            ("view", "/s0", -90 * MINUTE, "/s0"),
            ("signup", "/a", 25, "/a /s2"),
        ],
    );
}

#[test]
fn undoing_a_view_restores_story_and_memory() {
    let mut visits = tracker();
    check(&mut visits, &[("view", "/s1", 0, "/s1")]);
    let bytes = visits.bytes;
    let lost = visits.place(&mut on_page("view", "/s2", 1), NOW);
    visits.undo(lost.change.into_iter().collect());
    assert_eq!(visits.bytes, bytes);
    check(&mut visits, &[("view", "/s2", 1, "/s1 /s1")]);
    visits.forget_ended(NOW + 41 * MINUTE);
    assert_eq!(visits.bytes, 0);
}

#[test]
fn a_url_that_no_dimension_can_hold_is_unknown() {
    let longest = format!("/{}", "s".repeat(MAX_DIMENSION_BYTES - 1));
    let too_long = format!("{longest}s");
    let both = format!("{longest} {longest}");
    check(
        &mut tracker(),
        &[("view", &longest, 0, &longest), ("view", &too_long, 1, &both), ("view", "/a", 2, "")],
    );
    check(&mut tracker(), &[("view", &too_long, 0, "")]);

    // Nodes would reject all events with these bytes in a dimension.
    let mut visits = tracker();
    visits.place(&mut v1::Event { url: Bytes::from_static(b"/\xff"), ..on_page("view", "", 0) }, NOW);
    check(&mut visits, &[("view", "/a", 1, "")]);
}

#[test]
fn the_entry_of_a_log_is_spelled_like_its_page() {
    check(&mut tracker(), &[("view", "/x/../café?p=1&utm_source=a", 0, "/caf%C3%A9?p=1")]);
}

#[test]
fn a_view_at_another_process_keeps_the_visit_direct_and_its_mark_has_the_reader() {
    let mut view = on_page("view", "/thanks", 0);
    let shared = ["reader", "loyalty", "subdivision"];
    for name in shared.into_iter().chain(["source"]) {
        add_dimension(&mut view, name, &"x".into());
    }
    let session = Session { id: 1, ..Session::default() };
    let first = on_page("view", "/a", 0);
    let [first_clues, clues] = [&first, &view]
        .map(|view| Clues { page: Page::opened_by(view, Link::default).map(Arc::new), ..Clues::default() });
    let mut state = CarriedVisit::default();
    tracker().replay(&mut state, &first, session, &first_clues, &Calendar::default());
    let mut post = PlacedPost { now_ms: NOW, ..PlacedPost::default() };
    tracker().place_carried(&mut state, &mut view, session, &clues, &mut post);
    let mark = post.marks.remove(0);
    assert_eq!(dimension(&view, VISIT_SOURCE), None);
    assert!(shared.iter().all(|name| dimension(&mark, name).is_some()), "{mark:?}");
    assert_eq!(labels(&mark), "/a");
}

#[test]
fn an_event_before_the_pages_in_memory_has_no_known_story() {
    for (pages, expected) in [(reader::MAX_STOPS, "/s1 /s1"), (reader::MAX_STOPS + 1, "")] {
        let mut visits = tracker();
        for page in 1..=pages as i64 {
            visits.place(&mut on_page("view", &format!("/s{page}"), 10 * page), NOW);
        }
        check(&mut visits, &[("signup", "/a", 15, expected)]);
    }
}

#[test]
fn a_reader_who_signs_in_has_one_visit_under_both_identities() {
    let mut visits = tracker();
    check(&mut visits, &[("view", "/s1", 0, "/s1")]);
    let mut view = v1::Event { visitor: "ann".into(), ..on_page("view", "/s2", 1) };
    let page = Page::opened_by(&view, Link::default).map(Arc::new);
    let clues = Clues { page, lag_ms: None, device_hash: Some(7) };
    visits.place_by_time(&mut view, &clues, &mut PlacedPost { now_ms: NOW, ..PlacedPost::default() });
    for visitor in ["ann", ""] {
        let mut sale = v1::Event { visitor: visitor.into(), ..on_page("purchase", "/pay", 2) };
        visits.place(&mut sale, NOW);
        assert_eq!(labels(&sale), "/s1 /s2");
    }
}

#[test]
fn an_order_does_not_belong_to_a_visit_that_began_after_it() {
    check(
        &mut tracker(),
        &[("view", "/a", 0, "/a"), ("purchase", "/b", -MINUTE, "/a"), ("purchase", "/b", -MINUTE - 1, "")],
    );
}

#[test]
fn each_further_page_takes_little_more_than_its_urls_up_to_the_limit() {
    let mut visits = tracker();
    let mut sizes = Vec::new();
    for page in 0..2 * reader::MAX_STOPS as i64 {
        visits.place(&mut on_page("view", &format!("/s{page:048}"), page), NOW);
        sizes.push(visits.bytes);
    }
    assert!(sizes[2] - sizes[1] < 150, "{sizes:?}");
    assert_eq!(sizes.last(), Some(&sizes[reader::MAX_STOPS]));
}
