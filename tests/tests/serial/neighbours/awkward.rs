//! Site B: all that is awkward, with its own token or with none. Its replies only show that it gets in.

use super::cluster::{MAX_POSTS, MAX_QUERIES, MAX_SUBSCRIPTIONS};
use super::ordinary::{Round, order};
use super::tenant::{Door, Post, Tenant, send_patiently};
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use reqwest::{Body, Method, RequestBuilder};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};
use std::cell::RefCell;
use std::time::Duration;
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tokio::task::JoinSet;
use tokio::time::timeout;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Nuisance {
    OddEvents,
    LargestPosts,
    ManySubscriptions,
    SameIdentities,
    ExpensiveQueries,
    UnfinishedPosts,
    ManyNames,
    UnreadAnswers,
    ClosedConnections,
}

impl Nuisance {
    const ALL: [Self; 9] = [
        Self::OddEvents,
        Self::LargestPosts,
        Self::ManySubscriptions,
        Self::SameIdentities,
        Self::ExpensiveQueries,
        Self::UnfinishedPosts,
        Self::ManyNames,
        Self::UnreadAnswers,
        Self::ClosedConnections,
    ];

    /// Returns three, so that the seeds 1 to 3, 4 to 6 and so on have each of them once.
    pub(super) fn draw(seed: u64) -> Vec<Self> {
        let mut all = Self::ALL.to_vec();
        if let Ok(only) = std::env::var("TIDEMARK_NEIGHBOURS_ONLY") {
            all.retain(|nuisance| only.contains(&format!("{nuisance:?}")));
            assert!(!all.is_empty(), "name some of {:?}", Self::ALL);
            return all;
        }
        let mut random = SplitMix64::new(seed.div_ceil(3));
        all.sort_by_cached_key(|_| random.next());
        all.chunks(3).nth(seed as usize % 3).unwrap().to_vec()
    }
}

/// Requests and their unread replies. Dropping them closes their connections.
type Connections = JoinSet<reqwest::Result<reqwest::Response>>;

/// Closes the connections. Panics if all requests were invalid, because they would have disturbed nothing.
pub(super) fn close(mut connections: Connections) {
    let mut refusals = Vec::new();
    while let Some(reply) = connections.try_join_next() {
        match reply.unwrap() {
            Ok(reply) if reply.status().is_success() || reply.status() == 429 => return,
            refusal => refusals.push(refusal),
        }
    }
    assert!(refusals.is_empty() || !connections.is_empty(), "{refusals:#?}");
}

pub(super) struct AwkwardSite<'a> {
    tenant: Tenant<'a>,
    random: RefCell<SplitMix64>,
}

impl<'a> AwkwardSite<'a> {
    pub(super) fn new(tenant: Tenant<'a>, seed: u64) -> Self {
        Self { tenant, random: RefCell::new(SplitMix64::new(seed)) }
    }

    fn below(&self, limit: u64) -> u64 {
        self.random.borrow_mut().next() % limit
    }

    fn post(&self, door: Door, events: impl IntoIterator<Item = Value>) -> Post {
        let now = SystemClock.now();
        let mut events = Vec::from_iter(events);
        for event in &mut events {
            event["time"] = json!(now.as_unix_ms());
        }
        Post { door, identity: self.below(u64::MAX), events, sealed_at: now }
    }

    /// Does what has to precede A's round.
    pub(super) async fn prepare(&self, nuisance: Nuisance, round: &Round) {
        match nuisance {
            Nuisance::SameIdentities => {
                join_all(round.posts.iter().map(|post| self.take_identities(post))).await;
            }
            Nuisance::ExpensiveQueries | Nuisance::ClosedConnections => {
                let events = (0..600).map(|n| {
                    let dimensions = json!({ "author": self.list('a'), "tag": self.list('t') });
                    json!({ "url": format!("/{n}"), "visitor": format!("v{n}"), "dimensions": dimensions, "values": { "load_ms": n } })
                });
                self.count(events).await;
            }
            _ => self.count([json!({ "url": "/", "values": { "load_ms": 1 } })]).await,
        }
    }

    async fn count(&self, events: impl IntoIterator<Item = Value>) {
        let reply = self.tenant.send(&self.post(Door::Key, events)).await;
        assert!(reply.starts_with("200"), "{reply}");
    }

    fn list(&self, letter: char) -> Vec<String> {
        (0..50).map(|_| format!("{letter}{}", self.below(300))).collect()
    }

    /// Sends events for all shards under the identities of A's post.
    async fn take_identities(&self, post: &Post) {
        let everywhere = self.post(post.door, (0..60).map(|n| json!({ "url": format!("/{n}") }))).events;
        self.tenant.send(&Post { events: [&post.events[..], &everywhere].concat(), ..post.clone() }).await;
        if post.door == Door::Ids {
            // The producer and the number that follow from the site and the id of A's first event.
            let digest = Sha256::digest(format!("a{}\0{}", &self.tenant.site[1..], post.event_id(0)));
            let prefix = u64::from_be_bytes(*b"tidemark");
            let lane = (2 << 32) | u64::from(digest[7] % 16);
            let seq = u64::from_be_bytes(digest[8..16].try_into().unwrap());
            let path = format!("/v1/events?producer={prefix:016x}{lane:016x}&seq={seq}");
            let body = json!({ "site": self.tenant.site, "events": everywhere });
            send_patiently(self.tenant.request(Method::POST, &path).json(&body)).await;
        }
    }

    /// Runs beside A's round. Returns the connections that stay open for the next one.
    pub(super) async fn disturb(&self, nuisance: Nuisance) -> Connections {
        let mut requests = Vec::new();
        match nuisance {
            Nuisance::SameIdentities => {
                // Many orders, whose copies race each other through three doors.
                let orders = Vec::from_iter((0..200).map(|_| order(self.below(150), SystemClock.now())));
                let posts = [Door::Edge, Door::Key, Door::Plain].map(|door| self.post(door, orders.clone()));
                join_all(posts.iter().map(|post| self.tenant.send(post))).await;
            }
            Nuisance::OddEvents => self.send_everywhere(&self.odd_events()).await,
            Nuisance::ManyNames => {
                self.send_everywhere(&Vec::from_iter((0..12).map(|_| self.many_names()))).await;
                return self.begin_every_batch().await;
            }
            Nuisance::LargestPosts => requests = self.largest_posts(),
            Nuisance::UnfinishedPosts => requests.extend((0..=MAX_POSTS).map(|_| self.unfinished_post())),
            Nuisance::ManySubscriptions => {
                for n in 0..=MAX_SUBSCRIPTIONS {
                    requests.push(
                        self.tenant.get("/v1/watch", &format!("groupBy=url&from=-{}h&every=100ms", n + 1)),
                    );
                }
            }
            Nuisance::ExpensiveQueries => requests.extend((0..=MAX_QUERIES).map(|_| self.expensive_query())),
            Nuisance::UnreadAnswers => requests = self.large_answers().await,
            Nuisance::ClosedConnections => {
                for _ in 0..3 {
                    let mut doomed = self.large_answers().await;
                    doomed.extend((0..MAX_QUERIES).map(|_| self.expensive_query()));
                    doomed.push(self.unfinished_post());
                    let lifetime = Duration::from_millis(30 + self.below(150));
                    // A server closes a connection on which many streams are reset, so these get their own.
                    let http = self.tenant.cluster.secured.http();
                    let replies = doomed.into_iter().map(|request| http.execute(request.build().unwrap()));
                    let _ = timeout(lifetime, join_all(replies)).await;
                }
            }
        }
        requests.into_iter().map(RequestBuilder::send).collect()
    }

    async fn send_everywhere(&self, events: &[Value]) {
        let posts = Door::ALL.map(|door| self.post(door, events.to_vec()));
        join_all(posts.iter().map(|post| self.tenant.send(post))).await;
    }

    /// Posts many names to the edge again and again, so that they precede A's in its batches.
    async fn begin_every_batch(&self) -> Connections {
        let body = json!({ "site": self.tenant.site, "events": [self.many_names(), self.many_names()] });
        let request = self.tenant.json_request(&self.post(Door::Edge, [])).body(body.to_string());
        let send = move || request.try_clone().unwrap().send();
        send().await.unwrap().error_for_status().unwrap();
        Connections::from_iter([async move {
            loop {
                send().await?;
            }
        }])
    }

    fn odd_events(&self) -> Vec<Value> {
        let site = &self.tenant.site;
        let mut urls =
            Vec::from(["", "?", "#", "//", "/\0", "/%", "/%ff%00", "/\u{1f}", "(other)"].map(String::from));
        urls.extend([format!("capacitor://{site}"), format!("foo://{site}?a"), format!("https://{site}:0")]);
        urls.extend(
            ["a", "é", "%25", "../"]
                .map(|part| format!("/{}", part.repeat(300 + self.below(1_800) as usize))),
        );
        let mut events = Vec::from_iter(urls.iter().map(|url| json!({ "url": url })));
        events.push(
            json!({ "url": "/", "kind": "visit_continued", "values": { "visit_start": i64::MAX, "": -1 } }),
        );
        events.push(json!({ "url": "/", "dimensions": { "": "", "title": "é".repeat(3_000), "tag": "\u{1f}".repeat(999) } }));
        // JSON within a text within JSON, again and again.
        let mut author = "Ann Lee".to_owned();
        for _ in 0..60 {
            let escaped = author.replace('\\', "\\u005c").replace('"', "\\u0022");
            author = format!(r#"{{"name":{}"{escaped}"{}}}"#, "[".repeat(125), "]".repeat(125));
        }
        events.push(
            json!({ "url": "/", "markup": { "linked": [{ "@type": "NewsArticle", "author": author }] } }),
        );
        events
    }

    fn many_names(&self) -> Value {
        let names = Vec::from_iter((0..60).map(|_| format!("n{}", self.below(200))));
        let dimensions = Map::from_iter(names.iter().map(|name| (name.clone(), json!("x"))));
        let values = Map::from_iter(names.into_iter().map(|name| (name, json!(1))));
        json!({ "url": format!("/{}", self.below(99)), "dimensions": dimensions, "values": values })
    }

    /// Returns copies of a post with nearly 4 MiB, and one of nearly 256 KiB for the edge.
    fn largest_posts(&self) -> Vec<RequestBuilder> {
        let title = "x".repeat(100 + self.below(900) as usize);
        let events = (0..).map(|n| json!({ "url": format!("/{n}"), "dimensions": { "title": title } }));
        let event_bytes = title.len() + 66;
        let large = self.post(Door::Numbered, events.clone().take((4 << 20) / event_bytes));
        let large = self.tenant.json_request(&large);
        let mut requests = Vec::from_iter((0..=MAX_POSTS).map(|_| large.try_clone().unwrap()));
        requests
            .push(self.tenant.json_request(&self.post(Door::Edge, events.take((255 << 10) / event_bytes))));
        requests
    }

    fn unfinished_post(&self) -> RequestBuilder {
        let beginning = stream::iter([Ok::<_, std::io::Error>(" ".repeat(self.below(1 << 20) as usize))]);
        self.tenant
            .request(Method::POST, "/v1/events")
            .body(Body::wrap_stream(beginning.chain(stream::pending())))
    }

    fn expensive_query(&self) -> RequestBuilder {
        let groups =
            ["more.author,more.tag", "author,tag", "url,more.author,more.tag"][self.below(3) as usize];
        let measures = ["views", "visitors,load_ms.p95"][self.below(2) as usize];
        self.tenant.get(
            "/v1/query",
            &format!("groupBy={groups}&measures={measures}&limit={}", 1 + self.below(10_000)),
        )
    }

    /// Returns requests for long series, once and live, with the token and through a shared link.
    async fn large_answers(&self) -> Vec<RequestBuilder> {
        let share = self.tenant.request(Method::POST, &format!("/v1/shared-links?site={}", self.tenant.site));
        let reply = send_patiently(share.json(&json!({ "name": "B", "expires": "2100-01-01" }))).await;
        let link: Value = reply.json().await.unwrap();
        let measures = Vec::from_iter((1..=32).map(|n| format!("load_ms.p{n}"))).join(",");
        let mut requests = Vec::new();
        for prefix in ["/", link["path"].as_str().unwrap()] {
            for route in ["v1/query", "v1/watch"] {
                for days in [2, 10, 40, 170] {
                    let days = days + self.below(days);
                    let series =
                        format!("granularity=5m&fill=true&versus=1d&from=-{days}d&measures={measures}");
                    requests.push(self.tenant.get(&format!("{prefix}{route}"), &series));
                }
            }
        }
        requests
    }
}
