//! Tests of the newspaper's events.

use super::*;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);
/// A Tuesday.
const NOW: EventTime = EventTime::from_unix_ms(1_710_244_800_000);

fn events(seed: u64, from: EventTime, until: EventTime, rate: f64) -> Vec<v1::Event> {
    Newspaper::new(seed, "demo.example", from, NOW, rate).events_before(until).collect()
}

fn text<'a>(event: &'a v1::Event, name: &str) -> Option<&'a str> {
    let entry = event.dimensions.iter().find(|entry| entry.key == name)?;
    std::str::from_utf8(&entry.value).ok()
}

#[test]
fn events_ascend_by_time_and_the_same_seed_gives_the_same_ones() {
    let some = events(7, NOW.minus(DAY), NOW, 0.1);
    assert!(some.is_sorted_by_key(|event| event.time_ms));
    assert!(
        some.iter()
            .all(|event| event.time_ms >= NOW.minus(DAY).as_unix_ms() && event.time_ms < NOW.as_unix_ms())
    );
    assert_eq!(some, events(7, NOW.minus(DAY), NOW, 0.1));
    assert_ne!(some, events(8, NOW.minus(DAY), NOW, 0.1));
}

#[test]
fn readers_open_a_few_pages_and_some_come_back() {
    let views: Vec<v1::Event> = events(1, NOW.minus(7 * DAY), NOW.minus(DAY), 0.1)
        .into_iter()
        .filter(|event| event.kind == "view")
        .collect();
    let expected = 6.0 * 86_400.0 * 0.1;
    assert!((0.8..1.35).contains(&(views.len() as f64 / expected)), "{} views, not {expected}", views.len());
    let mut days: HashMap<u64, BTreeSet<i64>> = HashMap::new();
    for view in &views {
        days.entry(view.visitor_hash).or_default().insert(view.time_ms / 86_400_000);
    }
    let per_visitor = views.len() as f64 / days.len() as f64;
    assert!((1.5..5.0).contains(&per_visitor), "{per_visitor} views per visitor");
    let returning = days.values().filter(|days| days.len() > 1).count() as f64 / days.len() as f64;
    assert!((0.05..0.5).contains(&returning), "{returning} of the visitors came back");
}

#[test]
fn events_have_what_a_dashboard_shows() {
    let some = events(1, NOW.minus(DAY), NOW, 0.2);
    let values = |name: &str| some.iter().filter_map(|event| text(event, name)).collect::<BTreeSet<_>>();
    for (name, least) in [
        ("country", 10),
        ("channel", 7),
        ("source", 8),
        ("campaign", 4),
        ("title", 30),
        ("author", 9),
        ("published_at", 20),
        ("previous_url", 20),
        ("request", 5),
    ] {
        assert!(values(name).len() >= least, "{name}: {:?}", values(name));
    }
    let last_hour_ms = NOW.as_unix_ms() - 3_600_000;
    let last_hour: Vec<&v1::Event> = some.iter().filter(|event| event.time_ms >= last_hour_ms).collect();
    let is_shared = |event: &&&v1::Event| event.url.ends_with(b"a-whale-swims-into-the-old-harbour");
    let shared = last_hour.iter().filter(is_shared).count();
    assert!(shared * 10 > last_hour.len(), "{shared} of {} events", last_hour.len());
    let bots = some.iter().filter(|event| text(event, "device") == Some("bot")).count();
    assert!((0.04..0.2).contains(&(bots as f64 / some.len() as f64)), "{bots} of {}", some.len());
    assert!(some.iter().all(|event| text(event, "device") == Some("bot") || event.kind != "http_request"));
}

#[test]
fn each_view_of_a_visit_but_the_last_has_a_mark() {
    let events = events(1, NOW.minus(DAY), NOW, 0.1);
    let of_kind = |kind: &str| events.iter().filter(|event| event.kind == kind).count();
    let visits = events.iter().filter(|event| event.values.iter().any(|entry| entry.key == VISIT_START));
    assert_eq!(of_kind("view"), visits.count() + of_kind(VISIT_CONTINUED) + of_kind(VIEW_CONTINUED));
    let later = events.iter().filter(|event| event.kind == VIEW_CONTINUED);
    assert!(later.clone().all(|mark| mark.visitor_hash == 0 && text(mark, "channel") == Some("internal")));
    assert!(later.clone().any(|mark| text(mark, VISIT_SOURCE) == Some("Google")));
}
