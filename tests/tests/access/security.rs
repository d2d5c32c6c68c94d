//! Access control on a node and a coordinator with TLS and tokens, as real processes: every call, with every kind of invalid credential.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "what cannot be here is a failed test"
)]

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::Duration;
use tidemark_client::{Credential, Dialer, Link, open};
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_proto::v1::note_store_client::NoteStoreClient;
use tidemark_proto::v1::refused_events_client::RefusedEventsClient;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, free_port, program, run};
use tidemark_tests::clusters::secured::Secured;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Command;
use tonic::{Code, Request, Status};

/// Node with a coordinator in the same process.
struct TestWorld {
    secured: Secured,
    tokens: BTreeMap<&'static str, String>,
    node: String,
    http: String,
    _process: Process,
}

const OURS: &str = "ours.example";
const THEIRS: &str = "theirs.example";

impl TestWorld {
    async fn start() -> Self {
        let secured = Secured::with_certificates(&["127.0.0.1", "localhost"]);
        let mut tokens = BTreeMap::new();
        for (name, site, scope) in [
            ("ingest", OURS, "ingest"),
            ("query", OURS, "query"),
            ("events", OURS, "events"),
            ("theirs", THEIRS, "ingest,query,events"),
            ("admin", "*", "admin"),
            ("all", "*", "ingest,query,admin"),
            ("revoked", OURS, "ingest,query,admin"),
        ] {
            tokens.insert(name, secured.make_token(&["--site", site, "--scope", scope, "--name", name]));
        }
        // This token expires before its first use.
        tokens.insert(
            "expired",
            secured.make_token(&["--site", "*", "--scope", "ingest,query,admin", "--expires", "1ms"]),
        );
        tokens.insert("other secret", format!("{}x", &tokens["all"][..tokens["all"].len() - 1]));
        tokens.insert("made up", "tmk_0123456789ab_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA".to_owned());
        tokens.insert("no token", "hunter2".to_owned());
        revoke(&secured, &tokens["revoked"]).await;
        let listen = format!("127.0.0.1:{}", free_port());
        let http = format!("127.0.0.1:{}", free_port());
        let data = secured.folder().join("data").to_str().unwrap().to_owned();
        let mut arguments = vec!["node", "--single", "--listen", &listen, "--http", &http, "--data", &data];
        let flags = secured.flags();
        arguments.extend(flags.iter().map(String::as_str));
        let process = Process::start(&arguments, "coordinator is listening").await.unwrap();
        let world = Self { node: listen, http, tokens, secured, _process: process };
        until("the node is ready", async || {
            let reply = world.secured.http().get(format!("https://{}/readyz", world.http)).send().await;
            reply.is_ok_and(|reply| reply.status() == 200)
        })
        .await;
        world
    }

    fn dial(&self, token: &str) -> Dialer {
        self.secured.dial_with(self.tokens.get(token).map(String::as_str))
    }

    async fn node(&self, token: &str) -> Link {
        open(&format!("https://{}", self.node), &self.dial(token)).await.unwrap()
    }

    async fn coordinator(&self, token: &str) -> Link {
        open(&format!("https://{}", self.http), &self.dial(token)).await.unwrap()
    }

    async fn asked(&self, method: reqwest::Method, path: &str, token: &str, body: &str) -> (u16, String) {
        let mut request =
            self.secured.http().request(method, format!("https://{}{path}", self.http)).body(body.to_owned());
        if let Some(token) = self.tokens.get(token) {
            request = request.bearer_auth(token);
        }
        let reply = request.send().await.unwrap();
        (reply.status().as_u16(), reply.text().await.unwrap())
    }

    async fn get(&self, path: &str, token: &str) -> (u16, String) {
        self.asked(reqwest::Method::GET, path, token, "").await
    }

    async fn post(&self, path: &str, token: &str, body: &Value) -> (u16, Value) {
        let (status, text) = self.asked(reqwest::Method::POST, path, token, &body.to_string()).await;
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    async fn refused(&self) -> BTreeMap<String, u64> {
        let (status, text) = self.get("/metrics", "admin").await;
        assert_eq!(status, 200);
        let lines =
            text.lines().filter_map(|line| line.strip_prefix("tidemark_access_refused_total{reason=\""));
        lines
            .map(|line| {
                let (reason, count) = line.split_once("\"} ").unwrap();
                (reason.to_owned(), count.parse().unwrap())
            })
            .collect()
    }
}

async fn revoke(secured: &Secured, token: &str) {
    let id = token.split('_').nth(1).unwrap();
    let output = run(&["token", "revoke", "--tokens", secured.tokens().to_str().unwrap(), id]).await;
    assert!(output.status.success(), "{output:?}");
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT;
    while !holds().await {
        assert!(tokio::time::Instant::now() < deadline, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn event(site: &str, url: &str) -> Value {
    json!({"site": site, "url": url, "visitor": "v"})
}

fn question(site: &str) -> Value {
    json!({"site": site, "measures": ["views"], "from": "-1h"})
}

fn wire_question(site: &str) -> v1::Query {
    v1::Query { site: site.to_owned(), from: "-1h".to_owned(), ..v1::Query::default() }
}

fn code<T>(result: Result<T, Status>) -> Code {
    result.err().map_or(Code::Ok, |status| {
        // The message of a refusal contains no details.
        let message = status.message();
        assert!(!message.contains(THEIRS) && !message.contains("tmk_0"), "{message}");
        status.code()
    })
}

/// Makes every call of every service with this token, and returns the status codes.
async fn all_calls(world: &TestWorld, token: &str) -> Vec<(&'static str, Code)> {
    let mut admin = AdminClient::new(world.node(token).await);
    let mut cluster = ClusterClient::new(world.node(token).await);
    let mut ingest = IngestClient::new(world.node(token).await);
    let mut analytics = AnalyticsClient::new(world.coordinator(token).await);
    let mut refused = RefusedEventsClient::new(world.node(token).await);
    let mut edges = v1::edges_client::EdgesClient::new(world.node(token).await);
    let mut notes = NoteStoreClient::new(world.node(token).await);
    let mut all_refused = RefusedEventsClient::new(world.coordinator(token).await);
    let subscription = v1::Subscription { query: Some(wire_question(OURS)), ..v1::Subscription::default() };
    let events = v1::EventsRequest { site: OURS.to_owned(), ..v1::EventsRequest::default() };
    let receipts = v1::ReceiptsRequest { site: OURS.to_owned(), ..v1::ReceiptsRequest::default() };
    let one_batch = || tokio_stream::once(v1::EventBatch::default());
    let one_block = || tokio_stream::once(v1::Block::default());
    let one_group = || tokio_stream::once(v1::BlockBatch::default());
    vec![
        ("Ingest/SendRows", code(ingest.send_rows(one_batch()).await)),
        ("Ingest/SendBlocks", code(ingest.send_blocks(one_block()).await)),
        ("Ingest/SendBlockBatches", code(ingest.send_block_batches(one_group()).await)),
        ("Edges/CheckIn", code(edges.check_in(v1::CheckInRequest::default()).await)),
        ("Analytics/Query", code(analytics.query(wire_question(OURS)).await)),
        ("Analytics/Sites", code(analytics.sites(v1::SitesRequest {}).await)),
        ("Analytics/Describe", code(analytics.describe(v1::DescribeRequest {}).await)),
        (
            "Analytics/Subscribe",
            code(
                analytics
                    .subscribe(v1::SubscribeRequest { subscriptions: vec![subscription], screen: false })
                    .await,
            ),
        ),
        ("Analytics/FindEvents", code(analytics.find_events(events.clone()).await)),
        ("Analytics/FollowEvents", code(analytics.follow_events(events).await)),
        ("Analytics/WatchFlow", code(analytics.watch_flow(v1::FlowRequest::default()).await)),
        ("Admin/Members", code(admin.members(v1::MembersRequest::default()).await)),
        ("Admin/Placement", code(admin.placement(v1::PlacementRequest {}).await)),
        ("Admin/WatchPlacement", code(admin.watch_placement(v1::PlacementRequest {}).await)),
        ("Admin/Receipts", code(admin.receipts(receipts).await)),
        ("RefusedEvents/Keep", code(refused.keep(v1::KeepRefusedRequest::default()).await)),
        ("RefusedEvents/List", code(refused.list(v1::ListRefusedRequest::default()).await)),
        ("RefusedEvents/List", code(all_refused.list(v1::ListRefusedRequest::default()).await)),
        // Needs two scopes.
        ("RefusedEvents/Resend", code(all_refused.resend(v1::ListRefusedRequest::default()).await)),
        ("Cluster/Apply", code(cluster.apply(v1::ApplyRequest::default()).await)),
        ("Cluster/QueryPartial", code(cluster.query_partial(v1::PartialRequest::default()).await)),
        ("Cluster/QueryPartials", code(cluster.query_partials(v1::PartialsRequest::default()).await)),
        ("Cluster/Follow", code(cluster.follow(v1::FollowRequest::default()).await)),
        ("Cluster/StampRanges", code(cluster.stamp_ranges(v1::StampsRequest::default()).await)),
        ("Cluster/ApplyEach", code(cluster.apply_each(futures::stream::empty()).await)),
        ("Cluster/WatchChanges", code(cluster.watch_changes(v1::ChangesRequest::default()).await)),
        ("Cluster/LocalSites", code(cluster.local_sites(v1::SitesRequest {}).await)),
        ("Cluster/FindLocalEvents", code(cluster.find_local_events(v1::LocalEventsRequest::default()).await)),
        ("Cluster/FindArrivals", code(cluster.find_arrivals(v1::ArrivalsRequest::default()).await)),
        ("Cluster/CompareCoverage", code(cluster.compare_coverage(v1::CompareRequest::default()).await)),
        ("Cluster/PullBlocks", code(cluster.pull_blocks(v1::PullRequest::default()).await)),
        ("Cluster/InvitePull", code(cluster.invite_pull(v1::InviteRequest::default()).await)),
        ("Cluster/Status", code(cluster.status(v1::StatusRequest {}).await)),
        ("NoteStore/Exchange", code(notes.exchange(v1::NotesRequest::default()).await)),
        // Must be the last call, because it ends the node.
        ("Admin/Drain", code(admin.drain(v1::DrainRequest {}).await)),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_is_refused_without_a_token_that_is_for_it() {
    let world = TestWorld::start().await;
    for token in ["none", "no token", "made up", "other secret", "revoked", "expired"] {
        for (call, code) in all_calls(&world, token).await {
            assert_eq!(code, Code::Unauthenticated, "{call} with {token}");
        }
        for (method, path) in [
            (reqwest::Method::POST, "/v1/query"),
            (reqwest::Method::GET, "/v1/query?site=ours.example"),
            (reqwest::Method::GET, "/v1/watch?site=ours.example"),
            (reqwest::Method::POST, "/v1/events"),
            (reqwest::Method::GET, "/v1/events/refused"),
            (reqwest::Method::POST, "/v1/events/refused/resend"),
            (reqwest::Method::GET, "/v1/events?site=ours.example"),
            (reqwest::Method::GET, "/v1/events/follow?site=ours.example"),
            (reqwest::Method::GET, "/v1/flow"),
            (reqwest::Method::GET, "/v1/describe"),
            (reqwest::Method::GET, "/v1/alerts"),
            (reqwest::Method::POST, "/v1/compare?site=ours.example"),
            (reqwest::Method::GET, "/metrics"),
        ] {
            let (status, body) = world.asked(method, path, token, "{}").await;
            assert_eq!(status, 401, "{path} with {token}: {body}");
            assert_eq!(serde_json::from_str::<Value>(&body).unwrap()["code"], "unauthenticated");
        }
        let (status, _) = world.node_page("/metrics", token).await;
        assert_eq!(status, 401, "the node's metrics with {token}");
    }
    let refused = world.refused().await;
    for reason in ["no_token", "unknown_token", "revoked_token", "expired_token"] {
        assert!(refused[reason] >= 21, "{reason}: {refused:?}");
    }

    // Public pages contain no numbers.
    for path in ["/healthz", "/readyz", "/start"] {
        assert_ne!(world.get(path, "made up").await.0, 401, "{path}");
    }
    // Each scope allows its own calls. No token allows calls between members.
    let may = |scope: &'static str, call: &str| match call {
        "Ingest/SendRows" | "Ingest/SendBlocks" | "Ingest/SendBlockBatches" | "RefusedEvents/Keep" => {
            scope == "ingest"
        }
        "Edges/CheckIn" => scope == "ingest",
        "Admin/Placement" => ["ingest", "query", "admin"].contains(&scope),
        "Admin/WatchPlacement" => scope == "ingest" || scope == "admin",
        "Analytics/WatchFlow" => false,
        "Analytics/Sites" | "Analytics/Describe" => scope == "query" || scope == "events",
        "Analytics/FindEvents" | "Analytics/FollowEvents" | "RefusedEvents/List" => scope == "events",
        call if call.starts_with("Analytics/") => scope == "query",
        "Admin/Receipts" => scope == "query",
        "Admin/Members" | "Admin/Drain" => scope == "admin",
        _ => false,
    };
    // The scope `admin` comes last, because it may drain the node.
    for scope in ["ingest", "query", "events", "admin"] {
        for (call, code) in all_calls(&world, scope).await {
            let is_refused = code == Code::PermissionDenied || code == Code::Unauthenticated;
            assert_eq!(!is_refused, may(scope, call), "{call} with {scope}: {code:?}");
        }
    }
}

impl TestWorld {
    async fn node_page(&self, path: &str, token: &str) -> (u16, String) {
        let mut request = self.secured.http().get(format!("https://{}{path}", self.node));
        if let Some(token) = self.tokens.get(token) {
            request = request.bearer_auth(token);
        }
        let reply = request.send().await.unwrap();
        (reply.status().as_u16(), reply.text().await.unwrap())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_for_one_site_neither_counts_nor_sees_another() {
    let world = TestWorld::start().await;
    let (status, reply) = world.post("/v1/events", "theirs", &json!([event(THEIRS, "/secret")])).await;
    assert_eq!((status, &reply["accepted"]), (200, &json!(1)));

    // In a batch for both sites, events of the other site are rejected, and all others count.
    let both = json!([event(THEIRS, "/x"), event(OURS, "/a"), {"site": ""}, event("OURS.example", "/b")]);
    let (status, reply) = world.post("/v1/events", "ingest", &both).await;
    assert_eq!((status, &reply["accepted"]), (200, &json!(2)), "{reply}");
    let rejected = json!([
        {"index": 0, "reason": "site_not_allowed", "message": format!("site is {THEIRS:?}: the token is not valid for it, use another one")},
        {"index": 2, "reason": "missing_site", "message": "site is missing: give a host name like example.com"},
    ]);
    assert_eq!(reply["rejected"], rejected);

    // Same as rows and as blocks.
    let row = |site: &str| v1::Event {
        site: site.as_bytes().to_vec().into(),
        url: b"/r".to_vec().into(),
        ..v1::Event::default()
    };
    let producer: bytes::Bytes = vec![7; 16].into();
    let batch = v1::EventBatch {
        producer: producer.clone(),
        seq: 1,
        events: vec![row(OURS), row(THEIRS), row(OURS)],
        ..v1::EventBatch::default()
    };
    let mut ingest = IngestClient::new(world.node("ingest").await);
    let mut acks = ingest.send_rows(tokio_stream::once(batch)).await.unwrap().into_inner();
    let ack = acks.message().await.unwrap().unwrap();
    assert_eq!((ack.accepted, ack.rejected.len(), ack.rejected[0].index), (2, 1, 1), "{ack:?}");
    assert_eq!(ack.rejected[0].reason(), v1::Reason::SiteNotAllowed);
    for (token, is_taken) in [("ingest", false), ("theirs", true)] {
        let block = block_of(THEIRS, &producer);
        let mut ingest = IngestClient::new(world.node(token).await);
        let mut acks = ingest.send_blocks(tokio_stream::once(block)).await.unwrap().into_inner();
        let ack = acks.message().await.unwrap().unwrap();
        let reason = ack.refused.as_ref().map(v1::Refusal::reason);
        assert_eq!(reason, (!is_taken).then_some(v1::RefusalReason::SiteNotAllowed), "{ack:?}");
    }

    // A refusal does not reveal the existence of a site.
    let of = async |site: &str| world.post("/v1/query", "query", &question(site)).await;
    let there = of(THEIRS).await;
    let not_there = of("nowhere.example").await;
    assert_eq!(there.0, 403);
    assert_eq!(there, not_there);
    assert_eq!(of(&format!("{OURS} {THEIRS}")).await, there);
    assert_eq!(of("*").await.1["rows"], of(OURS).await.1["rows"], "all sites are those of the token");
    let (status, body) = world.get(&format!("/v1/watch?site={THEIRS}"), "query").await;
    assert_eq!(status, 403, "{body}");
    let mut analytics = AnalyticsClient::new(world.coordinator("query").await);
    assert_eq!(code(analytics.query(wire_question(THEIRS)).await), Code::PermissionDenied);
    let sites = analytics.sites(v1::SitesRequest {}).await.unwrap().into_inner().sites;
    assert_eq!(sites, [OURS]);
    let mut admin = AdminClient::new(world.node("query").await);
    for site in [THEIRS, "nowhere.example", "*", ""] {
        let receipts = v1::ReceiptsRequest { site: site.to_owned(), ..v1::ReceiptsRequest::default() };
        assert_eq!(code(admin.receipts(receipts).await), Code::PermissionDenied, "{site}");
    }
    // Single events are personal data, with a scope of their own.
    for (token, site, expected) in [
        ("events", OURS, 200),
        ("events", THEIRS, 403),
        ("events", "*", 403),
        ("theirs", OURS, 403),
        ("query", OURS, 403),
        ("ingest", OURS, 403),
        ("admin", OURS, 403),
    ] {
        let (status, body) = world.get(&format!("/v1/events?site={site}"), token).await;
        assert_eq!(status, expected, "{site} with {token}: {body}");
        assert!(!body.contains("/secret"), "{body}");
        if expected == 403 {
            let (status, _) = world.get(&format!("/v1/events/follow?site={site}"), token).await;
            assert_eq!(status, 403, "{site} with {token}");
        }
        if site != "*" {
            let (status, body) = world.get(&format!("/v1/check?site={site}"), token).await;
            assert_eq!(status, expected, "the check of {site} with {token}: {body}");
            assert!(!body.contains("/secret"), "{body}");
        }
    }
    assert_eq!(world.post("/v1/events", "events", &json!([event(OURS, "/a")])).await.0, 403);
    let (_, answer) = of(OURS).await;
    assert_eq!(answer["rows"], json!([[4]]), "{answer}");
    let (_, answer) = world.post("/v1/query", "all", &question(THEIRS)).await;
    assert_eq!(answer["rows"], json!([[2]]), "{answer}");
}

/// Returns a block with one event of this site.
fn block_of(site: &str, producer: &bytes::Bytes) -> v1::Block {
    use tidemark_model::data::blocks::sharding::ShardCount;
    use tidemark_model::data::blocks::split::{SplitRules, split};
    use tidemark_model::data::events::event::TimeRules;
    use tidemark_model::data::time::Clock as _;
    use tidemark_model::data::web::canonical::KeepParams;
    use tidemark_node::clock::SystemClock;
    let now = SystemClock.now();
    let events = vec![v1::Event {
        site: site.as_bytes().to_vec().into(),
        url: b"/block".to_vec().into(),
        ..v1::Event::default()
    }];
    let batch = v1::EventBatch { producer: producer.clone(), seq: 9, sealed_at_ms: now.as_unix_ms(), events };
    let keep_params = KeepParams::all();
    let times = TimeRules { accept_late: Duration::from_secs(3_600), ..TimeRules::default() };
    let rules = SplitRules { schema: None, keep_params: &keep_params, times, shards: ShardCount::DEFAULT };
    split(&batch, &rules, now).unwrap().blocks.remove(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_streams_end_when_their_token_is_revoked() {
    let world = TestWorld::start().await;
    let mut analytics = AnalyticsClient::new(world.coordinator("query").await);
    let subscription = v1::Subscription { query: Some(wire_question(OURS)), ..v1::Subscription::default() };
    let request = v1::SubscribeRequest { subscriptions: vec![subscription], screen: false };
    let mut updates = analytics.subscribe(request).await.unwrap().into_inner();
    assert!(updates.message().await.unwrap().is_some());
    revoke(&world.secured, &world.tokens["query"]).await;
    let ended = tokio::time::timeout(WAIT_TIMEOUT, async {
        loop {
            match updates.message().await {
                Ok(Some(_)) => {}
                ended => return ended,
            }
        }
    });
    assert_eq!(ended.await.unwrap().unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(code(analytics.query(wire_question(OURS)).await), Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_link_ends_with_the_token_that_made_it_and_frees_its_room() {
    let world = TestWorld::start().await;
    assert_eq!(world.post("/v1/events", "ingest", &json!({"site": OURS, "url": "/"})).await.0, 200);
    let links = format!("/v1/shared-links?site={OURS}");
    let mut queries = BTreeMap::new();
    for token in ["query", "all"] {
        let (status, link) =
            world.post(&links, token, &json!({"name": token, "expires": "2100-01-01"})).await;
        assert_eq!(status, 200, "{link}");
        queries.insert(token, format!("{}v1/query?site={OURS}", link["path"].as_str().unwrap()));
        assert_eq!(world.get(&queries[token], "none").await.0, 200);
    }
    let add = async |number: usize| {
        world.post(&links, "all", &json!({"name": number.to_string(), "expires": "2100-01-01"})).await.1
    };
    for number in 3..=200 {
        assert!(add(number).await["path"].is_string());
    }
    assert_eq!(add(201).await["code"], "failed_precondition");

    revoke(&world.secured, &world.tokens["query"]).await;
    until("the link ends", async || world.get(&queries["query"], "none").await.0 == 401).await;
    assert_eq!(world.get(&queries["all"], "none").await.0, 200);
    assert_eq!(add(201).await["links"].as_array().map(Vec::len), Some(200));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_drops_another_one_whose_token_is_revoked() {
    let world = TestWorld::start().await;
    let mut edges = Vec::new();
    for token in ["all", "ingest"] {
        let listen = format!("127.0.0.1:{}", free_port());
        let [spool, file, ca] = [token, "token", "certs/ca.crt"]
            .map(|name| world.secured.folder().join(name).display().to_string());
        std::fs::write(&file, &world.tokens[token]).unwrap();
        let to = format!("https://{}", world.node);
        let flags = [
            "--sites",
            OURS,
            "--listen",
            &listen,
            "--to",
            &to,
            "--spool",
            &spool,
            "--token-file",
            &file,
            "--ca",
            &ca,
        ];
        edges.push((
            Process::start(&[&["edge"], &flags[..]].concat(), "edge is listening").await.unwrap(),
            listen,
            spool,
        ));
    }
    // An edge calls only the present and former edges that this file has. So the other one gets nothing more, even if it ignores the nodes.
    let knows_other = || {
        let state = std::fs::read(format!("{}/salts", edges[0].2)).unwrap_or_default();
        String::from_utf8_lossy(&state).contains(&edges[1].1)
    };
    until("the edges meet", async || knows_other()).await;
    revoke(&world.secured, &world.tokens["ingest"]).await;
    until("the other edge is dropped", async || !knows_other()).await;
}

/// Creates an expired certificate of a member.
fn make_expired(secured: &Secured) {
    use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair};
    let read = |name: &str| std::fs::read_to_string(secured.certs().join(name)).unwrap();
    let issuer =
        Issuer::from_ca_cert_pem(&read("ca.crt"), KeyPair::from_pem(&read("ca.key")).unwrap()).unwrap();
    let mut params = CertificateParams::new(vec!["tidemark-member".to_owned()]).unwrap();
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let now = time::OffsetDateTime::now_utc();
    (params.not_before, params.not_after) = (now - time::Duration::days(2), now - time::Duration::days(1));
    let key = KeyPair::generate().unwrap();
    let folder = secured.folder().join("expired");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join("ca.crt"), read("ca.crt")).unwrap();
    std::fs::write(folder.join("tls.crt"), params.signed_by(&key, &issuer).unwrap().pem()).unwrap();
    std::fs::write(folder.join("tls.key"), key.serialize_pem()).unwrap();
}

/// Connects with these certificates, and returns the error if the connection or the call fails.
async fn status_of_member(address: &str, dial: &Dialer) -> Result<(), String> {
    let link = open(&format!("https://{address}"), dial).await.map_err(|error| error.to_string())?;
    let asked = ClusterClient::new(link).status(Request::new(v1::StatusRequest {})).await;
    asked.map(drop).map_err(|status| format!("{:?} {}", status.code(), status.message()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_need_a_valid_member_certificate_of_the_same_ca() {
    let world = TestWorld::start().await;
    let make = |out: &str, ca: &str, flags: &[&str]| {
        let out = world.secured.folder().join(out);
        let ca = world.secured.folder().join(ca);
        let out = out.to_str().unwrap().to_owned();
        let ca = ca.to_str().unwrap().to_owned();
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        async move {
            let mut arguments = vec!["certs", "--out", &out, "--ca", &ca, "--name", "127.0.0.1"];
            arguments.extend(flags.iter().map(String::as_str));
            let made = run(&arguments).await;
            assert!(made.status.success(), "{made:?}");
        }
    };
    make("member", "certs", &[]).await;
    make("edge", "certs", &["--no-member"]).await;
    make("foreign", "foreign", &[]).await;
    make_expired(&world.secured);
    let dial = |folder: &str| Dialer {
        tls: Some(
            tidemark_server::net::tls::MemberTls::open(&world.secured.folder().join(folder))
                .unwrap()
                .client(),
        ),
        credential: None,
    };
    assert_eq!(status_of_member(&world.node, &dial("member")).await, Ok(()));
    // A certificate of the CA that is not a member's is rejected.
    let edge = status_of_member(&world.node, &dial("edge")).await.unwrap_err();
    assert!(!edge.is_empty());
    // An expired certificate is rejected.
    let expired = status_of_member(&world.node, &dial("expired")).await.unwrap_err();
    assert!(!expired.contains("Ok"), "{expired}");
    // With another CA, neither side trusts the other.
    let foreign = status_of_member(&world.node, &dial("foreign")).await.unwrap_err();
    assert!(foreign.contains("no answer from") || foreign.contains("Unavailable"), "{foreign}");
    // A client that trusts another CA does not connect.
    let other_ca = Dialer {
        tls: Some(
            tidemark_client::ClientTls::with_ca_file(&world.secured.folder().join("foreign/ca.crt")).unwrap(),
        ),
        credential: Credential::token(&world.tokens["all"]),
    };
    assert!(open(&format!("https://{}", world.node), &other_ca).await.is_err());
    // Plain text is rejected.
    assert!(
        open(&format!("http://{}", world.node), &Dialer::default()).await.is_err() || {
            let link = open(&format!("http://{}", world.node), &Dialer::default()).await.unwrap();
            AdminClient::new(link).placement(v1::PlacementRequest {}).await.is_err()
        }
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_certificates_are_shown_without_a_restart() {
    let world = TestWorld::start().await;
    let shown = async || {
        use sha2::Digest as _;
        let stream = TcpStream::connect(&world.node).await.unwrap();
        let tls = world.secured.dial_with(None).tls.unwrap();
        let stream = tls.connect("127.0.0.1", stream).await.unwrap();
        let (_, session) = stream.get_ref();
        sha2::Sha256::digest(session.peer_certificates().unwrap()[0].as_ref()).to_vec()
    };
    let before = shown().await;
    let certs = world.secured.certs();
    let made = run(&["certs", "--out", certs.to_str().unwrap(), "--name", "127.0.0.1"]).await;
    assert!(made.status.success(), "{made:?}");
    until("the new certificate is shown", async || shown().await != before).await;
    let (_, answer) = world.post("/v1/query", "all", &question(OURS)).await;
    assert_eq!(answer["facts"]["complete"], true, "{answer}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_requests_are_refused_without_details() {
    let world = TestWorld::start().await;
    // Paths cannot leave the dashboard's folder, and other spellings of a guarded path stay guarded.
    for path in [
        "/assets/../metrics",
        "/assets/%2e%2e/metrics",
        "/assets/..%2fmetrics",
        "//metrics",
        "/metrics/",
        "/%6detrics",
    ] {
        let (status, text) =
            raw(&world, &format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")).await;
        assert!(status == 404 || status == 401, "{path}: {status} {text}");
        assert!(!text.contains("tidemark_"), "{path}");
    }
    // Two lengths, a length with chunks, and two tokens: different servers could interpret such requests differently.
    let all = &world.tokens["all"];
    let head = format!("POST /v1/query HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {all}\r\n");
    for smuggled in [
        format!("{head}content-length: 5\r\ncontent-length: 50\r\n\r\nGET /metrics HTTP/1.1\r\n\r\n"),
        format!(
            "{head}content-length: 5\r\ntransfer-encoding: xchunked\r\n\r\n0\r\n\r\nGET /metrics HTTP/1.1\r\n\r\n"
        ),
        format!(
            "{head}authorization: Bearer {}\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{{}}",
            world.tokens["query"]
        ),
        format!("{head}x: {}\r\n\r\n", "y".repeat(1 << 20)),
    ] {
        let (status, text) = raw(&world, &smuggled).await;
        assert!((400..500).contains(&status) || status == 0, "{status} {text}");
        assert!(!text.contains("tidemark_"), "{text}");
    }
    let huge = "x".repeat(9 << 20);
    let (status, _) = world.asked(reqwest::Method::POST, "/v1/query", "all", &huge).await;
    assert_eq!(status, 413);
}

/// Sends raw bytes to a coordinator. Returns status and text of the response, or 0 if it closes the connection.
async fn raw(world: &TestWorld, request: &str) -> (u16, String) {
    let stream = TcpStream::connect(&world.http).await.unwrap();
    let config = world.secured.dial_with(None).tls.unwrap();
    let mut stream = config.connect("127.0.0.1", stream).await.unwrap();
    // The coordinator may respond before it has read everything.
    let _ = stream.write_all(request.as_bytes()).await;
    let mut reply = Vec::new();
    let _ = tokio::time::timeout(Duration::from_secs(10), stream.read_to_end(&mut reply)).await;
    let text = String::from_utf8_lossy(&reply).into_owned();
    let status = text.split_whitespace().nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
    (status, text)
}

#[tokio::test]
async fn listening_beyond_loopback_requires_both_flags() {
    let secured = Secured::with_certificates(&["127.0.0.1"]);
    let data = secured.folder().join("data").to_str().unwrap().to_owned();
    let certs = secured.certs().to_str().unwrap().to_owned();
    for (arguments, named) in [
        (vec!["node", "--listen", "0.0.0.0:0", "--data", &data], "--tls DIR and --tokens FILE"),
        (vec!["node", "--listen", "0.0.0.0:0", "--data", &data, "--tls", &certs], "--tokens FILE"),
        (
            vec!["node", "--single", "--listen", "127.0.0.1:0", "--http", "0.0.0.0:0", "--data", &data],
            "--http 0.0.0.0:0",
        ),
        (vec!["coordinator", "--http", "[::]:0", "--seeds", "127.0.0.1:1"], "--tls DIR and --tokens FILE"),
    ] {
        let ended = Command::new(program()).args(&arguments).stdin(Stdio::null()).output().await.unwrap();
        let said = String::from_utf8_lossy(&ended.stderr).into_owned();
        assert_eq!(ended.status.code(), Some(2), "{arguments:?}: {said}");
        assert!(said.contains(named), "{arguments:?}: {said}");
    }
}

#[tokio::test]
async fn a_server_without_tokens_answers_nobody_behind_a_proxy() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().to_str().unwrap();
    let arguments = ["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", data];
    let node = Process::start(&arguments, READY_COORDINATOR).await.unwrap();
    let address = node.address(READY_COORDINATOR);
    let client = tidemark_tests::http::client(&address);
    let get = async |path: &str, (name, value): (&str, &str)| {
        let reply = client.get(format!("http://{address}{path}")).header(name, value).send().await.unwrap();
        (reply.status().as_u16(), reply.text().await.unwrap())
    };
    for header in [("x-forwarded-for", "203.0.113.9"), ("host", "stats.example.com")] {
        for (path, status) in [("/v1/events?site=example.com", 403), ("/v1/most-read?site=example.com", 401)]
        {
            let refusal = get(path, header).await;
            assert!(refusal.0 == status && refusal.1.contains("--tokens"), "{path}: {refusal:?}");
        }
        assert_eq!(get("/healthz", header).await.0, 200);
    }
    assert_eq!(get("/v1/describe", ("host", "localhost")).await.0, 200);
}
