//! Tests of the newspaper's events.

use super::profile::{DAY_MS, HOUR_MS};
use super::*;
use std::collections::{BTreeSet, HashMap};
use std::time::Duration;
use tidemark_model::data::events::list::SEPARATOR;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::visits::{
    self, VIEW_CONTINUED, VISIT_CONTINUED, VISIT_ENTRY, VISIT_SOURCE, VISIT_START, VISIT_STORY, VisitTracker,
};
use tidemark_model::usual::sample::{Sample, Story};
use tidemark_model::usual::{Curve, Verdict};

const DAY: Duration = Duration::from_secs(86_400);
/// Default of the demo.
const RATE: f64 = 0.3;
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
fn readers_open_a_few_pages_and_are_new_visitors_each_day() {
    let views: Vec<v1::Event> = events(1, NOW.minus(7 * DAY), NOW.minus(DAY), 0.1)
        .into_iter()
        .filter(|event| event.kind == "view")
        .collect();
    let expected = 6.0 * 86_400.0 * 0.1;
    assert!((0.8..1.35).contains(&(views.len() as f64 / expected)), "{} views, not {expected}", views.len());
    let mut times: HashMap<u64, Vec<i64>> = HashMap::new();
    for view in &views {
        times.entry(view.visitor_hash).or_default().push(view.time_ms);
    }
    let per_visitor = views.len() as f64 / times.len() as f64;
    assert!((1.5..5.0).contains(&per_visitor), "{per_visitor} views per visitor");
    assert!(times.values().all(|times| times[times.len() - 1] - times[0] < 28 * 3_600_000));
    let readers = views.iter().filter(|view| view.values.iter().any(|entry| entry.key == "weekly_reader"));
    let share = readers.count() as f64 / times.len() as f64;
    assert!((0.6..0.9).contains(&share), "{share} readers of a week for each daily visitor");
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
        ("reader", 3),
        ("loyalty", 1),
        ("tag", 15),
        ("subdivision", 30),
        ("city", 35),
        ("link_place", 20),
        ("link_url", 5),
        ("plan", 2),
        ("visit_medium", 4),
        ("depth_marks", 4),
    ] {
        assert!(values(name).len() >= least, "{name}: {:?}", values(name));
    }
    assert!(values("author").iter().any(|authors| authors.contains(SEPARATOR)));
    for kind in ["newsletter_signup", "outbound_link", "download"] {
        assert!(some.iter().any(|event| event.kind == kind), "{kind}");
    }
    let depths = some.iter().flat_map(|event| &event.values).filter(|entry| entry.key == "depth_gain");
    assert_eq!(depths.map(|entry| entry.value).max(), Some(100));
    for view in some.iter().filter(|event| event.kind == "view") {
        assert_eq!(text(view, "subdivision").unwrap().split('-').next(), text(view, "country"));
        assert!(text(view, "loyalty").is_none() || text(view, "visitor_type") == Some("returning"));
    }
    let bots = some.iter().filter(|event| text(event, "device") == Some("bot")).count();
    assert!((0.04..0.2).contains(&(bots as f64 / some.len() as f64)), "{bots} of {}", some.len());
    let dead_links = some.iter().filter(|event| text(event, "status") == Some("4xx")).count();
    assert!((5..60).contains(&dead_links), "{dead_links}");
    assert_eq!(some.iter().filter(|event| event.kind == "http_request").count(), bots + dead_links);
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

#[test]
fn visits_have_the_dimensions_that_an_edge_gives_them() {
    let names = [VISIT_ENTRY, VISIT_STORY, VISIT_SOURCE, visits::VISIT_CHANNEL];
    let mut tracker = VisitTracker::new(1 << 26);
    let mut expected_mark = None;
    // Visits of a returning reader may overlap, and an edge would join them.
    for expected in
        events(1, NOW.minus(DAY), NOW, 0.1).iter().filter(|event| text(event, "visitor_type") == Some("new"))
    {
        let values = names.map(|name| text(expected, name));
        if visits::is_mark(crate::traffic::text(&expected.kind)) {
            expected_mark = Some(values);
            continue;
        }
        let mut event = v1::Event { values: Vec::new(), ..expected.clone() };
        event.dimensions.retain(|entry| !entry.key.starts_with(b"visit_"));
        let mark = tracker.place(&mut event, expected.time_ms).mark;
        assert_eq!(names.map(|name| text(&event, name)), values, "{expected:?}");
        assert_eq!(mark.as_ref().map(|mark| names.map(|name| text(mark, name))), expected_mark.take());
    }
}

/// Returns the fraction of the events that have one of these values.
fn share(events: &[&v1::Event], name: &str, values: &[&str]) -> f64 {
    let matching =
        events.iter().filter(|event| text(event, name).is_some_and(|value| values.contains(&value)));
    matching.count() as f64 / events.len() as f64
}

#[test]
fn regular_readers_and_buyers_prefer_other_stories_and_sources() {
    let events = events(1, NOW.minus(2 * DAY), NOW, RATE);
    let views: Vec<_> =
        events.iter().filter(|event| event.kind == "view" && text(event, "author").is_some()).collect();
    let in_depth = ["Politics", "Business", "Opinion"];
    for (name, value) in [("loyalty", "loyal"), ("reader", "subscriber")] {
        let (regular, others): (Vec<_>, Vec<_>) =
            views.iter().copied().partition(|view| text(view, name) == Some(value));
        assert!(
            share(&regular, "section", &in_depth) > 1.8 * share(&others, "section", &in_depth),
            "{value}"
        );
    }

    let purchases: Vec<_> = events.iter().filter(|event| event.kind == SUBSCRIBE).collect();
    assert!((80..135).contains(&purchases.len()), "{} in two days", purchases.len());
    assert!(purchases.iter().all(|event| event.url == "/thanks/" && event.values[0].key == "revenue_cents"));
    assert_eq!(share(&purchases, "currency", &["GBP"]), 1.0);
    assert_eq!(share(&purchases, "reader", &["subscriber"]), 0.0);
    assert!(
        share(&purchases, VISIT_SOURCE, &["newsletter"]) > 2.0 * share(&views, VISIT_SOURCE, &["newsletter"])
    );
    let investigations = views.iter().filter(|view| text(view, "tag").unwrap().contains("Investigation"));
    let urls: Vec<&str> = investigations.map(|view| crate::traffic::text(&view.url)).collect();
    assert!(share(&purchases, VISIT_STORY, &urls) > 2.0 * urls.len() as f64 / views.len() as f64);
}

#[test]
fn clicks_lead_to_the_links_of_the_front_page() {
    let front = FrontPage::new(1, NOW, NOW);
    let mut events = events(1, NOW.minus(DAY / 12), NOW, 1.0);
    events.retain(|event| event.time_ms > NOW.as_unix_ms() - HOUR_MS / 6);
    let places = events.iter().filter_map(|event| text(event, "link_place")?.parse::<usize>().ok());
    let clicked: Vec<&str> = places.map(|place| front.links[place - 1].1.url.as_str()).collect();
    let views =
        events.iter().filter(|event| event.kind == "view" && text(event, "previous_url") == Some("/"));
    assert!(clicked.len() > 50);
    assert_eq!(clicked, views.map(|view| crate::traffic::text(&view.url)).collect::<Vec<_>>());
}

#[test]
fn no_headline_repeats_within_a_month() {
    let mut urls = HashMap::new();
    for day in 0..31 {
        for story in FrontPage::new(1, NOW, NOW.minus(day * DAY)).stories {
            assert_eq!(*urls.entry(story.title).or_insert(story.url.clone()), story.url);
        }
    }
}

/// Returns a start on each day of the week, from Monday at 00:45 to Sunday at 23:15.
fn start_times() -> impl Iterator<Item = i64> {
    let monday_ms = NOW.as_unix_ms() - 36 * HOUR_MS;
    (0..7).map(move |day| monday_ms + day * DAY_MS + (45 + day * 225) * 60_000)
}

/// Returns the hits between two times, for a demo that starts at `now_ms`.
fn hits(now_ms: i64, from_ms: i64, until_ms: i64, rate: f64) -> impl Iterator<Item = Hit> {
    let [now, warm_up, until] = [now_ms, from_ms - HOUR_MS / 2, until_ms].map(EventTime::from_unix_ms);
    let mut newspaper = Newspaper::new(1, "demo.example", warm_up, now, rate);
    newspaper.random = stream(1, "visits", from_ms as u64);
    std::iter::from_fn(move || newspaper.next_hit_before(until)).filter(move |hit| hit.time_ms >= from_ms)
}

/// Returns views, visits, bounce rate, and reading time per view.
fn figures(hits: impl Iterator<Item = Hit>) -> [f64; 4] {
    let [mut views, mut visits, mut continued, mut reading_ms] = [0.0; 4];
    for hit in hits {
        match hit.action {
            Action::View { step, engaged_ms, .. } => {
                views += 1.0;
                visits += f64::from(step.previous_page.is_none());
                reading_ms += engaged_ms as f64;
            }
            Action::ReadOn(step) => continued += f64::from(step.previous_page.is_none()),
            _ => {}
        }
    }
    [views, visits, 1.0 - continued / visits, reading_ms / views]
}

#[test]
fn the_present_is_a_good_day_at_any_hour_and_weekday() {
    let mut failures = Vec::new();
    for now_ms in start_times() {
        let today_ms = now_ms % DAY_MS;
        let week_ms = today_ms + rhythm::weekday(now_ms) as i64 * DAY_MS;
        for length_ms in [today_ms, DAY_MS, week_ms] {
            // Long periods get a lower rate, which is faster and has more noise.
            let rate = RATE.min(8e6 / length_ms as f64);
            let [current, earlier @ ..] = [0, 7, 14, 21].map(|days| {
                let until_ms = now_ms - days * DAY_MS;
                figures(hits(now_ms, until_ms - length_ms, until_ms, rate))
            });
            let ratios: [f64; 4] = std::array::from_fn(|figure| {
                let mut values = earlier.map(|week| week[figure]);
                values.sort_by(f64::total_cmp);
                current[figure] / values[1]
            });
            println!("{now_ms}, {} min: {ratios:.3?}", length_ms / 60_000);
            let [views, visits, bounces, reading] = ratios;
            // Most readers of today's surge leave after its story.
            if !(1.3..1.5).contains(&views)
                || !(1.25..1.55).contains(&visits)
                || bounces > 1.12
                || reading < 1.0
            {
                failures.push((now_ms, length_ms));
            }
        }
    }
    assert_eq!(failures, []);
}

/// Returns all views, those of visits from Reddit, and those of them on the whale's story.
fn views_from_reddit(hits: impl Iterator<Item = Hit>) -> [f64; 3] {
    let mut views = [0.0; 3];
    for hit in hits {
        let Action::View { step, .. } = hit.action else { continue };
        let is_from_reddit = profile::LINKS[usize::from(step.person.reader.link)].1.contains("reddit");
        views[0] += 1.0;
        views[1] += f64::from(is_from_reddit);
        views[2] += f64::from(is_from_reddit && hit.page.url.ends_with(b"old-harbour"));
    }
    views
}

#[test]
fn one_source_and_one_story_explain_today_at_any_hour_and_weekday() {
    for now_ms in start_times() {
        let [today, earlier] = [now_ms, now_ms - 14 * DAY_MS]
            .map(|until_ms| views_from_reddit(hits(now_ms, until_ms - now_ms % DAY_MS, until_ms, RATE)));
        let [all, source, story] = std::array::from_fn(|at| today[at] - earlier[at]);
        println!("{all} {} {}", source / all, story / source);
        // A reason needs half of each.
        assert!(source > 0.55 * all && story > 0.55 * source, "{now_ms}: {today:?} against {earlier:?}");
    }
}

#[test]
fn one_of_many_young_stories_leads_at_any_hour_and_weekday() {
    for now_ms in start_times() {
        let mut views: HashMap<Bytes, usize> = HashMap::new();
        let mut young = BTreeSet::new();
        for hit in hits(now_ms, now_ms - HOUR_MS / 4, now_ms, RATE) {
            let (Action::View { .. }, Some(byline)) = (&hit.action, &hit.page.byline) else { continue };
            *views.entry(hit.page.url.clone()).or_default() += 1;
            let published: jiff::Timestamp =
                crate::traffic::text(&byline.published_at.value).parse().unwrap();
            if now_ms - published.as_millisecond() < 2 * DAY_MS {
                young.insert(hit.page.url.clone());
            }
        }
        let lead = *views.values().max().unwrap() as f64 / views.values().sum::<usize>() as f64;
        assert!((0.2..0.55).contains(&lead), "{now_ms}: {lead}");
        assert!(
            young.len() >= 12 && 3 * young.len() > 2 * views.len(),
            "{now_ms}: {} of {}",
            young.len(),
            views.len()
        );
    }
}

/// Returns the stories of a demo that starts at `now`, and its views by bucket.
fn stories_and_traffic(from: EventTime, now: EventTime) -> (Vec<Story>, BTreeMap<EventTime, f64>) {
    let mut newspaper = Newspaper::new(1, "demo.example", from, now, RATE);
    let mut stories: BTreeMap<Vec<u8>, Story> = BTreeMap::new();
    let mut traffic: BTreeMap<EventTime, f64> = BTreeMap::new();
    while let Some(Hit { time_ms, page, action }) = newspaper.next_hit_before(now) {
        let Action::View { .. } = action else { continue };
        let time = EventTime::from_unix_ms(time_ms);
        *traffic.entry(BucketStart::containing(time).time()).or_default() += 1.0;
        let (Some(byline), Some(section)) = (&page.byline, &page.section) else { continue };
        let published =
            EventTime::parse_rfc3339(&String::from_utf8_lossy(&byline.published_at.value)).unwrap();
        let story = stories.entry(page.url.to_vec()).or_insert_with(|| Story {
            url: String::from_utf8_lossy(&page.url).into_owned(),
            stated: published..published,
            published,
            section: String::from_utf8_lossy(&section.value).into_owned(),
            views: Curve::default(),
        });
        story.views.push(time..time, 1.0);
    }
    (stories.into_values().collect(), traffic)
}

#[test]
fn the_top_story_is_better_than_usual_at_whatever_hour_the_demo_starts() {
    let (stories, traffic) = stories_and_traffic(NOW.minus(7 * DAY), NOW);
    let sample = Sample::new(stories, &traffic, Vec::new(), NOW);
    let hour = DAY / 24;
    let mut others = Vec::new();
    for hours in 0..24_u32 {
        let now = NOW.plus(hour * hours + hour / 3);
        // Older stories have too few readers to lead the list.
        let (stories, _) = stories_and_traffic(now.minus(16 * hour), now);
        let recently = now.minus(hour / 4);
        let top =
            stories.iter().max_by_key(|story| (story.views.until(now) - story.views.until(recently)) as u64);
        let lead = stories.iter().find(|story| story.url.ends_with("a-whale-swims-into-the-old-harbour"));
        for story in [top.unwrap(), lead.unwrap()] {
            let age = now.since(story.published);
            let judgement = sample.yardstick(story, age).judge(age);
            if !matches!(judgement.verdict, Ok(Verdict::Better)) {
                others.push(format!("{now}: {} has {} views, {judgement:?}", story.url, story.views_at(age)));
            }
        }
    }
    assert!(others.is_empty(), "{others:#?}");
}
