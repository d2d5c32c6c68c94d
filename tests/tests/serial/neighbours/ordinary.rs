//! Site A: small posts through every door, the questions of a dashboard, and a live answer.

use super::tenant::{Door, PATIENCE, PAUSE, Post, Tenant, send_patiently};
use futures::future::join_all;
use reqwest::Response;
use serde_json::{Value, json};
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::time::EventTime;
use tidemark_tests::traffic::history_support::MINUTE;
use tokio::time::{Instant, sleep, timeout_at};

const QUESTIONS: [&str; 6] = [
    "measures=views,visitors,load_ms.p95&granularity=5m",
    "measures=views,visitors,visits,bounce_rate&groupBy=url&limit=10",
    "groupBy=title,author",
    "groupBy=tag&filter=url^=/story/1",
    "measures=count(purchase),sum(tax),revenue_cents&groupBy=more.plan",
    "measures=count(purchase)&groupBy=visit_entry",
];
const ALL_EVENTS: &str = "measures=count(*)";

/// One post for each door.
pub(super) struct Round {
    pub(super) posts: Vec<Post>,
}

impl Round {
    pub(super) fn draw(random: &mut SplitMix64, now: EventTime) -> Self {
        let mut posts = Vec::new();
        for door in Door::ALL {
            let mut events = Vec::from_iter((0..3 + random.next() % 10).map(|_| draw_event(random, now)));
            if matches!(door, Door::Edge | Door::Key) {
                events.push(order(random.next(), now));
            }
            posts.push(Post { door, identity: random.next(), events, sealed_at: now });
        }
        Self { posts }
    }
}

/// Returns an order that names its source, so that it does not wait at the edge.
pub(super) fn order(id: u64, time: EventTime) -> Value {
    json!({
        "kind": "purchase", "id": format!("order-{id}"), "url": "/thanks", "time": time.as_unix_ms(),
        "dimensions": { "visit_source": "Google" }, "values": { "revenue_cents": 990 },
    })
}

fn draw_event(random: &mut SplitMix64, now: EventTime) -> Value {
    let story = random.next() % 20;
    // A late event is committed while the test runs.
    let time = if random.next().is_multiple_of(4) { now.minus(10 * MINUTE) } else { now };
    let mut event = json!({
        "url": format!("/story/{story}"),
        "time": time.as_unix_ms(),
        "visitor": format!("reader-{}", random.next() % 30),
        "dimensions": { "title": format!("Story {story}"), "author": format!("a{}", story % 3), "tag": format!("t{}", story % 5) },
        "values": { "load_ms": random.next() % 900 },
    });
    if random.next().is_multiple_of(3) {
        event["kind"] = json!("purchase");
        event["dimensions"]["plan"] = json!("gold");
        event["values"] = json!({ "tax": 100, "revenue_cents": random.next() % 5_000 });
    }
    event
}

pub(super) struct OrdinarySite<'a> {
    tenant: Tenant<'a>,
    range: String,
    sent_events: usize,
    /// Number of all events. It stays open through all rounds.
    live: Response,
}

impl<'a> OrdinarySite<'a> {
    pub(super) async fn open(tenant: Tenant<'a>, now: EventTime) -> Self {
        let range = format!("from={}&to={}", now.minus(60 * MINUTE), now.plus(MINUTE));
        let live =
            send_patiently(tenant.get("/v1/watch", &format!("{range}&{ALL_EVENTS}&every=100ms"))).await;
        Self { tenant, range, sent_events: 0, live }
    }

    /// Returns all replies and answers as text.
    pub(super) async fn play(&mut self, round: &Round) -> Vec<String> {
        let mut replies = join_all(round.posts.iter().map(|post| self.send_twice(post))).await;
        self.sent_events += round.posts.iter().map(|post| post.events.len()).sum::<usize>();
        // An edge replies before its events count.
        let deadline = Instant::now() + PATIENCE;
        loop {
            let rows = &self.ask(ALL_EVENTS).await["rows"];
            if rows[0][0] == self.sent_events {
                break;
            }
            assert!(Instant::now() < deadline, "{rows} of {} events count: {replies:#?}", self.sent_events);
            sleep(PAUSE).await;
        }
        replies.push(self.repeat_orders(round).await);
        until_shown(&mut self.live, self.sent_events).await;
        let watch = self.tenant.get("/v1/watch", &format!("{}&{ALL_EVENTS}", self.range));
        until_shown(&mut send_patiently(watch).await, self.sent_events).await;
        for question in QUESTIONS {
            let answer = self.ask(question).await;
            let facts =
                ["capped", "truncated", "rejected", "ignored"].map(|name| answer["facts"][name].to_string());
            replies.push(format!("{question}: {} {facts:?}", answer["rows"]));
        }
        replies
    }

    /// Posts the server's copy of each order that the edge has delivered.
    async fn repeat_orders(&self, round: &Round) -> String {
        let mut post = round.posts.iter().find(|post| post.door == Door::Edge).unwrap().clone();
        post.events.retain(|event| event["id"].is_string());
        for event in &mut post.events {
            event["url"] = json!("/hook");
        }
        let reply = self.tenant.send(&Post { door: Door::Plain, ..post }).await;
        assert!(reply.contains(r#""duplicate":1"#), "{reply}");
        reply
    }

    /// Sends a post, and repeats it if it has an identity.
    async fn send_twice(&self, post: &Post) -> String {
        let mut replies = format!("{:?}: {}", post.door, self.tenant.send(post).await);
        if !matches!(post.door, Door::Plain | Door::Log) {
            replies += &self.tenant.send(post).await;
        }
        replies
    }

    async fn ask(&self, question: &str) -> Value {
        let reply = send_patiently(self.tenant.get("/v1/query", &format!("{}&{question}", self.range))).await;
        let answer: Value = reply.json().await.unwrap();
        assert_eq!(answer["facts"]["complete"], true, "{question}: {answer}");
        answer
    }
}

async fn until_shown(live: &mut Response, events: usize) {
    let deadline = Instant::now() + PATIENCE;
    let mut received = live.status().to_string();
    while !received.contains(&format!("[{events}]")) {
        let Ok(Ok(Some(chunk))) = timeout_at(deadline, live.chunk()).await else {
            panic!("a live answer does not show {events} events: {received}");
        };
        received += &String::from_utf8_lossy(&chunk);
    }
}
