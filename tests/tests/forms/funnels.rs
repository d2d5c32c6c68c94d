//! The steps of a goal beside a plain loop over the events, in every form of storage.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::runner::{Case, Form};
use super::support::{clock, days_before, relax_timeouts};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_client::Subscription;
use tidemark_coordinator::answer_to_json;
use tidemark_model::data::frames::dictionary::hash_text;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::DAY;
use tidemark_tests::traffic::owner_records::hide;

const SHOP: &str = "shop.example";
const FUNNEL: &str = "site=shop.example&filter=goal=Orders&groupBy=goal.step";
/// Kinds and starts of URLs: the four steps, and two that are none.
const ACTIONS: [(&str, &str); 6] = [
    ("view", "/products/"),
    ("add_to_cart", "/products/"),
    ("view", "/checkout/"),
    ("purchase", "/thanks/"),
    ("engage", "/products/"),
    ("view", "/help/"),
];
const STEPS: usize = 4;
const BUCKET_MS: i64 = 300_000;
const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy)]
struct Event {
    visitor: u64,
    time_ms: i64,
    action: usize,
    page: u64,
    is_mobile: bool,
}

/// Returns events in the ten minutes before and after a time. Many of a visitor are only milliseconds apart.
fn random_events(count: u64, around: EventTime) -> Vec<Event> {
    let events = (0..count).map(|event| {
        let random = |name: &str, bound: u64| hash_text(&format!("{name} {event}")) % bound;
        Event {
            visitor: random("visitor", count / 20),
            time_ms: around.as_unix_ms() - 2 * BUCKET_MS
                + (random("time", 8) * 150_000 + random("jitter", 5)) as i64,
            action: random("action", 6) as usize,
            page: random("page", 9),
            is_mobile: random("device", 2) == 0,
        }
    });
    events.collect()
}

/// Returns the visitors of each step. `enters` is the filter of the first one.
fn plain_loop(events: &[Event], resolution_ms: i64, enters: impl Fn(&Event) -> bool) -> Value {
    let mut events = events.to_vec();
    events.sort_by_key(|event| (event.time_ms / resolution_ms, event.action));
    let mut taken: BTreeMap<(i64, u64), usize> = BTreeMap::new();
    for event in events {
        let steps = taken.entry((event.time_ms / DAY_MS, event.visitor)).or_default();
        if event.action == *steps && (*steps > 0 || enters(&event)) {
            *steps += 1;
        }
    }
    (0..STEPS).map(|step| taken.values().filter(|&&steps| steps > step).count()).collect()
}

async fn post(cluster: &Cluster, events: &[Event]) {
    for events in events.chunks(250) {
        let events = Vec::from_iter(events.iter().map(|event| {
            let (kind, path) = ACTIONS[event.action];
            json!({
                "kind": kind,
                "url": format!("{path}{}", event.page),
                "time": EventTime::from_unix_ms(event.time_ms).to_string(),
                "visitor": event.visitor.to_string(),
                "dimensions": {"device": if event.is_mobile { "mobile" } else { "desktop" }, "section": format!("s{}", event.page % 2)},
            })
        }));
        let (_, reply) =
            cluster.http.post("/v1/events", json!({"site": SHOP, "events": events}).to_string()).await;
        assert_eq!(reply["accepted"], events.len(), "{reply}");
    }
    let steps = json!([{"url": "/products/*"}, {"kind": "add_to_cart"}, {"url": "/checkout/*"}]);
    let goal = json!({"name": "Orders", "kind": "purchase", "steps": steps});
    assert_eq!(cluster.http.post("/v1/goals?site=shop.example", goal.to_string()).await.0, 200);
}

async fn ask(cluster: &Cluster, parameters: &str) -> Value {
    serde_json::from_str(&cluster.http.get(&format!("/v1/query?{FUNNEL}&{parameters}")).await.1).unwrap()
}

fn visitors(answer: &Value) -> Value {
    assert_eq!(answer["facts"]["complete"], true, "{answer}");
    answer["rows"].as_array().unwrap().iter().map(|row| row[1].clone()).collect()
}

fn midnight(days_ago: u32) -> EventTime {
    days_before(clock().now(), days_ago)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_funnel_equals_a_plain_loop_and_says_when_its_times_are_coarse() {
    let mut cluster = Cluster::start(2, 8, clock(), relax_timeouts).await;
    let events = random_events(2_000, midnight(45));
    post(&cluster, &events).await;
    assert_ne!(plain_loop(&events, 1, |_| true), plain_loop(&events, BUCKET_MS, |_| true));
    let check = async |cluster: &Cluster, form| {
        let is_coarse = matches!(form, Form::Months);
        let resolution_ms = if is_coarse { BUCKET_MS } else { 1 };
        for (filter, expected) in [
            ("", plain_loop(&events, resolution_ms, |_| true)),
            ("filter=device=mobile", plain_loop(&events, resolution_ms, |event| event.is_mobile)),
            ("filter=url.section=s1", plain_loop(&events, resolution_ms, |event| event.page % 2 == 1)),
            ("filter=url.section=none", json!([0, 0, 0, 0])),
        ] {
            let answer = ask(cluster, &format!("from=-47d&to=-43d&{filter}")).await;
            assert_eq!(visitors(&answer), expected, "{filter}");
            assert_eq!(answer["facts"]["fiveMinuteTimes"] == true, is_coarse, "{answer}");
        }
    };
    Case { days: 2, ..Case::ONE_DAY }.run(&mut cluster, check).await;

    cluster
        .set_records(SHOP, vec![hide(SHOP, midnight(46)..midnight(44), &[("device", "mobile")], None)])
        .await;
    let shown = Vec::from_iter(events.iter().copied().filter(|event| !event.is_mobile));
    assert_eq!(visitors(&ask(&cluster, "from=-47d&to=-43d").await), plain_loop(&shown, BUCKET_MS, |_| true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_fits_two_steps_takes_one() {
    let mut cluster = Cluster::start(2, 8, clock(), relax_timeouts).await;
    let views = [
        ("direct", "/signup/done", 0),
        ("whole", "/signup", 0),
        ("whole", "/signup/done", 1),
        ("twice", "/signup/done", 0),
        ("twice", "/signup/done", 1),
        ("left", "/signup", 0),
    ];
    let events = views.map(
        |(visitor, url, ms)| json!({"url": url, "visitor": visitor, "time": midnight(45).as_unix_ms() + ms}),
    );
    cluster.http.post("/v1/events", json!({"site": SHOP, "events": events}).to_string()).await;
    let goal = json!({"name": "Orders", "url": "/signup/done", "steps": [{"url": "/signup*"}]});
    assert_eq!(cluster.http.post("/v1/goals?site=shop.example", goal.to_string()).await.0, 200);
    let check = async |cluster: &Cluster, _| {
        assert_eq!(visitors(&ask(cluster, "from=-47d&to=-43d").await), json!([4, 2]));
    };
    Case::ONE_DAY.run(&mut cluster, check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn visitors_beyond_the_memory_of_a_query_are_divided() {
    let cluster = Cluster::start(1, 2, clock(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        coordinator.memory_budget_bytes = 4 << 20;
    })
    .await;
    let events = random_events(100_000, midnight(1).plus(DAY / 2));
    post(&cluster, &events).await;
    let (_, explained) = cluster.http.get(&format!("/v1/explain?{FUNNEL}&from=yesterday")).await;
    assert!(explained.contains("divide the visitors"), "{explained}");
    assert_eq!(visitors(&ask(&cluster, "from=yesterday").await), plain_loop(&events, 1, |_| true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_funnel_is_live_names_events_without_visitors_and_refuses_what_has_no_meaning() {
    let cluster = Cluster::start(1, 2, clock(), relax_timeouts).await;
    let ann = Event { visitor: 1, time_ms: midnight(0).as_unix_ms(), action: 0, page: 0, is_mobile: false };
    post(&cluster, &[ann, Event { visitor: 2, ..ann }]).await;
    let query = json!({"site": SHOP, "from": "today", "groupBy": ["goal.step"], "filters": [{"dimension": "goal", "in": ["Orders"]}]});
    let addresses = vec![format!("http://{}", cluster.http_address)];
    let mut live = Subscription::new(
        addresses,
        vec![serde_json::from_value(query).unwrap()],
        Duration::from_millis(100),
        1,
    )
    .unwrap();
    live.next().await.unwrap();
    post(&cluster, &[Event { action: 1, ..ann }]).await;
    let rows = json!([
        ["/products/*", 2, 1, 0.5],
        ["add_to_cart", 1, 1, 1.0],
        ["/checkout/*", 0, 0, null],
        ["purchase", 0, null, null]
    ]);
    while live.answer(0).is_none_or(|answer| answer_to_json(answer)["rows"] != rows) {
        tokio::time::timeout(2 * WAIT_TIMEOUT, live.next()).await.unwrap().unwrap();
    }

    post(&cluster, &[0, 1, 2, 3].map(|action| Event { visitor: 3, action, ..ann })).await;
    let in_yen = ask(&cluster, "from=today&filter=currency=JPY").await;
    assert_eq!(
        in_yen["rows"][2],
        json!(["/checkout/*", 1, null, null]),
        "a buyer who pays in euros is not lost"
    );
    assert!(in_yen["facts"]["hints"][0].as_str().unwrap().contains("only to the last step"), "{in_yen}");

    let rows = ask(&cluster, "from=today").await["rows"].take();
    assert_eq!(rows[2], json!(["/checkout/*", 1, 0, 0.0]));
    cluster
        .http
        .post("/v1/events", json!([{"site": SHOP, "url": "/thanks", "kind": "purchase"}]).to_string())
        .await;
    let longest = ask(&cluster, "from=-799d").await;
    assert_eq!(longest["rows"], rows, "{longest}");
    assert!(longest["facts"]["hints"][0].as_str().unwrap().contains("1 of 2 at \"purchase\""), "{longest}");
    for wrong in ["from=-800d", "versus=usual", "granularity=1d", "measures=views", "groupBy=url"] {
        assert_eq!(ask(&cluster, wrong).await["field"], wrong.split('=').next().unwrap());
    }
    assert_eq!(cluster.http.get("/v1/query?site=shop.example&measures=moments(0/1)").await.0, 400);
}
