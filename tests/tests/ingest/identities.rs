//! An identity belongs to a site, and the reply to a repetition matches what counts.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use super::decided_once::blocks_with;
use crate::forms::support::until_files;
use prost::Message as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_client::{Credential, Dialer, Link, open};
use tidemark_history::store::faults::Faults;
use tidemark_model::cluster::identity_scope::{IdentityScope, SiteSet};
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::blocks::derived_id::DerivedId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::clusters::processes::READY_COORDINATOR;
use tidemark_tests::clusters::secured::Secured;
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::{client, until_ready};
use tidemark_tests::traffic::history_support::{
    DAY, MINUTE, advance, assert_sound, faulty_store, noon, quick, send_blocks,
};

const A: &str = "a.example";
const B: &str = "b.example";
const BOTH: &str = "a.example,b.example";
const SHARDS: u32 = 4;
/// Enough to reach every shard.
const PAGES: u64 = 40;
/// That of [`blocks_with`].
const PRODUCER: ProducerId = ProducerId::from_u128(u128::from_be_bytes([7; 16]));
/// Accepted and duplicate events of one site.
const NEW: (u64, u64) = (PAGES, 0);
const REPEATED: (u64, u64) = (PAGES, PAGES);

/// Returns one event for each page of these sites. The time 0 is none.
fn events(sites: &str, time_ms: i64) -> Vec<v1::Event> {
    let mut events = Vec::new();
    for page in 0..PAGES {
        for site in sites.split(',') {
            let url = format!("/{page}").into();
            events.push(v1::Event { site: site.to_owned().into(), url, time_ms, ..v1::Event::default() });
        }
    }
    events
}

fn to_json(events: &[v1::Event]) -> Value {
    let elements = events.iter().map(|event| {
        let [site, url] = [&event.site, &event.url].map(|text| String::from_utf8_lossy(text));
        match event.time_ms {
            0 => json!({ "site": site, "url": url }),
            time => json!({ "site": site, "url": url, "time": time }),
        }
    });
    elements.collect()
}

fn numbered(producer: ProducerId, seq: u64) -> String {
    format!("/v1/events?producer={producer}&seq={seq}")
}

fn counts(reply: &Value) -> (u64, u64) {
    assert!(reply["accepted"].is_u64(), "{reply}");
    (reply["accepted"].as_u64().unwrap(), reply["duplicate"].as_u64().unwrap())
}

async fn post(cluster: &Cluster, path: &str, body: &Value) -> (u64, u64) {
    counts(&cluster.http.post(path, body.to_string()).await.1)
}

async fn views(cluster: &Cluster, site: &str) -> u64 {
    let query = json!({ "site": site, "from": "-30d", "to": "2027-01-01", "measures": ["views"] });
    cluster.http.rows(query).await[0][0].as_u64().unwrap()
}

async fn commit(cluster: &Cluster, clock: &TestClock) {
    advance(clock, 10 * MINUTE);
    cluster.until_committed().await;
}

/// Restarts the first node with these scopes in its folder.
async fn restart_with_scopes(cluster: &mut Cluster, scopes: Option<v1::IdentityScopes>) {
    cluster.stop_node(0).await;
    let file = cluster.folder.path().join("n0/acceptance-rules");
    let rules = v1::NodeRules::decode(&*std::fs::read(&file).unwrap()).unwrap();
    std::fs::write(&file, v1::NodeRules { scopes, ..rules }.encode_to_vec()).unwrap();
    cluster.start_node(0).await;
    cluster.until_history_is_read().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_counts_once_after_a_node_has_joined_with_a_folder_without_scopes() {
    let clock = noon();
    let mut cluster = Cluster::start(2, SHARDS, clock.clone(), quick).await;
    let body = to_json(&events(A, clock.now().as_unix_ms()));
    assert_eq!(post(&cluster, &numbered(PRODUCER, 1), &body).await, NEW);
    restart_with_scopes(&mut cluster, None).await;
    for node in 0..2 {
        assert_eq!(post(&cluster, &numbered(PRODUCER, 1), &body).await, REPEATED, "{node}");
    }
    assert_eq!(views(&cluster, A).await, PAGES);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_of_unscoped_blocks_in_a_journal_without_scopes_counts_once() {
    let clock = noon();
    let mut cluster = Cluster::start(1, SHARDS, clock.clone(), quick).await;
    let sent = events(A, clock.now().as_unix_ms());
    send_blocks(&cluster.url(0), blocks_with(sent.clone(), 1, clock.now(), SHARDS)).await;
    restart_with_scopes(&mut cluster, None).await;
    assert_eq!(post(&cluster, &numbered(PRODUCER, 1), &to_json(&sent)).await, REPEATED);
    assert_eq!(views(&cluster, A).await, PAGES);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_post_counts_once_with_a_new_folder_on_a_store_with_unscoped_identities() {
    let clock = noon();
    let mut cluster = Cluster::start(1, SHARDS, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        (node.times.accept_late, node.times.accept_old) = (DAY, 100 * DAY);
    })
    .await;
    let sent = events(A, clock.now().as_unix_ms());
    send_blocks(&cluster.url(0), blocks_with(sent.clone(), 1, clock.now(), SHARDS)).await;
    commit(&cluster, &clock).await;
    cluster.stop_node(0).await;
    for folder in ["n0", "history/rules"] {
        std::fs::remove_dir_all(cluster.folder.path().join(folder)).unwrap();
    }
    advance(&clock, 6 * DAY);
    cluster.start_node(0).await;
    cluster.until_history_is_read().await;
    until_files(&cluster.folder.path().join("history"), "rules", 1).await;
    assert_eq!(post(&cluster, &numbered(PRODUCER, 1), &to_json(&sent)).await.0, PAGES);
    commit(&cluster, &clock).await;
    assert_eq!(views(&cluster, A).await, PAGES);
}

#[tokio::test]
async fn sites_without_tokens_share_no_number_key_or_id() {
    let cluster = Cluster::start(1, SHARDS, noon(), quick).await;
    let order = DerivedId::of_event(A, b"order", None);
    let given = BlockId { producer: PRODUCER, shard: ShardCount::DEFAULT.shard(0).unwrap(), seq: 1 };
    let stored = IdentityScope::for_sites(&SiteSet::from([A.to_owned()])).row_blocks(&[given])[0];
    for expected in [NEW, REPEATED] {
        for path in [numbered(order.producer, order.seq), numbered(stored.producer, stored.seq)] {
            assert_eq!(post(&cluster, &path, &to_json(&events(B, 0))).await, expected);
        }
        for site in [B, A] {
            let body = to_json(&events(site, 0));
            assert_eq!(post(&cluster, &numbered(PRODUCER, 1), &body).await, expected);
            assert_eq!(post(&cluster, "/v1/events", &json!({ "id": "key", "events": body })).await, expected);
        }
    }
    assert_eq!(
        post(&cluster, "/v1/events", &json!([{ "site": A, "url": "/", "id": "order" }])).await,
        (1, 0)
    );
    assert_eq!((views(&cluster, A).await, views(&cluster, B).await), (2 * PAGES + 1, 4 * PAGES));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_count_once_before_and_after_the_stored_moment_from_which_identities_are_scoped() {
    let clock = noon();
    let mut cluster = Cluster::start(2, SHARDS, clock.clone(), quick).await;
    // Only one folder has the moment. The other node must learn of it.
    let scoped_from_ms = clock.now().plus(DAY).as_unix_ms();
    restart_with_scopes(&mut cluster, Some(v1::IdentityScopes { scoped_from_ms, ..Default::default() }))
        .await;
    let other = cluster.folder.path().join("n1/acceptance-rules");
    cluster
        .until("the other node knows the moment", |_| {
            v1::NodeRules::decode(&*std::fs::read(&other).unwrap()).unwrap().scopes.unwrap().scoped_from_ms
                > 0
        })
        .await;
    advance(&clock, DAY - Duration::from_secs(1));

    // The bucket of these events stays open beyond the moment. A producer for all sites makes unscoped blocks.
    let sent = events(A, clock.now().plus(MINUTE).as_unix_ms());
    let earlier = |seq| blocks_with(sent.clone(), seq, clock.now(), SHARDS);
    let body = to_json(&sent);
    send_blocks(&cluster.url(0), earlier(1)).await;
    assert_eq!(post(&cluster, &numbered(PRODUCER, 1), &body).await, REPEATED);
    for seq in [2, 3] {
        assert_eq!(post(&cluster, &numbered(PRODUCER, seq), &body).await, NEW);
        send_blocks(&cluster.url(0), earlier(seq)).await;
    }
    let part = earlier(4).swap_remove(0);
    send_blocks(&cluster.url(0), vec![part.clone()]).await;

    advance(&clock, 2 * MINUTE);
    assert_eq!(post(&cluster, &numbered(PRODUCER, 4), &body).await, (PAGES, part.event_count.into()));
    assert_eq!(post(&cluster, &numbered(PRODUCER, 5), &to_json(&events(B, 0))).await, NEW);
    assert_eq!(post(&cluster, &numbered(PRODUCER, 5), &body).await, NEW);
    for source in ["journals", "commits"] {
        for seq in 1..=5 {
            assert_eq!(post(&cluster, &numbered(PRODUCER, seq), &body).await, REPEATED, "{source} {seq}");
        }
        commit(&cluster, &clock).await;
        assert_eq!(views(&cluster, A).await, 5 * PAGES);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_from_the_future_stay_rejected_in_each_repetition() {
    let (_faults, store) = faulty_store(1);
    let clock = noon();
    let mut cluster = Cluster::start_on(Some(store.clone()), 2, SHARDS, clock.clone(), quick).await;
    let [timely, early] = [60_000, 60_001].map(|ahead_ms| events(A, clock.now().as_unix_ms() + ahead_ms));
    let posts = [
        (
            "/v1/events".to_owned(),
            json!({ "id": "key", "events": to_json(&[early.clone(), timely].concat()) }),
            PAGES,
        ),
        (numbered(PRODUCER, 1), to_json(&early), 0),
    ];
    let mut first_rejections = BTreeMap::new();
    for attempt in 0..4 {
        if attempt == 3 {
            commit(&cluster, &clock).await;
            for node in 0..2 {
                cluster.stop_node(node).await;
                cluster.start_node(node).await;
            }
            cluster.until_history_is_read().await;
        }
        for (path, body, accepted) in &posts {
            let (_, reply) = cluster.http.post(path, body.to_string()).await;
            assert_eq!(counts(&reply), (*accepted, if attempt == 0 { 0 } else { *accepted }), "{attempt}");
            assert_eq!(*first_rejections.entry(path).or_insert(reply["rejected"].clone()), reply["rejected"]);
        }
        advance(&clock, Duration::from_secs(7));
    }
    assert_eq!(views(&cluster, A).await, PAGES);
    assert_sound(&store, SHARDS, PAGES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_its_store_refuses_numbered_posts_whose_times_move() {
    let (faulty, store) = faulty_store(1);
    let clock = noon();
    let mut cluster = Cluster::start_on(Some(store), 1, SHARDS, clock.clone(), quick).await;
    let sent_ms = clock.now().as_unix_ms();
    let body = json!({ "id": "key", "sent": sent_ms, "events": to_json(&events(A, sent_ms)) });
    let mut paths = vec![numbered(PRODUCER, 1), "/v1/events".to_owned()];
    for path in &paths {
        assert_eq!(post(&cluster, path, &body).await, NEW);
    }
    commit(&cluster, &clock).await;
    cluster.stop_node(0).await;
    std::fs::remove_dir_all(cluster.folder.path().join("n0/journal")).unwrap();
    faulty.set(Faults { away: true, ..Faults::default() });
    cluster.start_node(0).await;
    for _ in ["as sent", "at repeatAt"] {
        for path in &mut paths {
            let (status, reply) = cluster.http.post(path, body.to_string()).await;
            assert_eq!(status, 429, "{path}: {reply}");
            *path = reply["repeatAt"].as_str().unwrap().to_owned();
        }
    }
    faulty.set(Faults::default());
    cluster.until_history_is_read().await;
    for path in &paths {
        assert_eq!(post(&cluster, path, &body).await, REPEATED);
    }
    assert_eq!(views(&cluster, A).await, 2 * PAGES);
}

/// The real program, with a token for each of some lists of sites.
struct Tenants {
    tokens: BTreeMap<&'static str, String>,
    node: SingleNode,
    started: EventTime,
    _secured: Secured,
}

impl Tenants {
    async fn start() -> Self {
        let secured = Secured::with_certificates(&["127.0.0.1"]);
        let tokens = [A, B, BOTH, "*"].map(|sites| {
            let flags = sites.split(',').flat_map(|site| ["--site", site]).chain(["--scope", "ingest,query"]);
            (sites, secured.make_token(&flags.collect::<Vec<_>>()))
        });
        let node = SingleNode::start(&[
            "--tokens",
            secured.tokens().to_str().unwrap(),
            "--shards",
            &SHARDS.to_string(),
        ])
        .await;
        until_ready(&[node.process.address(READY_COORDINATOR)]).await;
        Self { tokens: tokens.into(), node, started: SystemClock.now(), _secured: secured }
    }

    async fn post(&self, token: &str, path: &str, body: &Value) -> Value {
        let address = self.node.process.address(READY_COORDINATOR);
        let request =
            client(&address).post(format!("http://{address}{path}")).bearer_auth(&self.tokens[token]);
        request.json(body).send().await.unwrap().json().await.unwrap()
    }

    async fn views(&self, site: &str) -> u64 {
        self.post(site, "/v1/query", &json!({ "site": site })).await["rows"][0][0].as_u64().unwrap()
    }

    async fn ingest(&self, token: &str) -> IngestClient<Link> {
        let dialer = Dialer { tls: None, credential: Credential::token(&self.tokens[token]) };
        IngestClient::new(open(&self.node.node(), &dialer).await.unwrap())
    }

    async fn send_rows(&self, token: &str, sites: &str, seq: u64) -> (u64, u64) {
        let batch =
            v1::EventBatch { producer: PRODUCER.to_wire(), seq, sealed_at_ms: 0, events: events(sites, 0) };
        let acks = self.ingest(token).await.send_rows(tokio_stream::once(batch)).await;
        let ack = acks.unwrap().into_inner().message().await.unwrap().unwrap();
        assert_eq!((ack.refused, ack.producer, ack.seq), (None, PRODUCER.to_wire(), seq));
        (ack.accepted.into(), ack.duplicate.into())
    }

    async fn send_blocks(&self, token: &str, sites: &str, producer: ProducerId, seq: u64) -> (u64, u64) {
        let mut blocks = blocks_with(events(sites, 0), seq, self.started, SHARDS);
        for block in &mut blocks {
            block.producer = producer.to_wire();
        }
        let mut acks =
            self.ingest(token).await.send_blocks(tokio_stream::iter(blocks)).await.unwrap().into_inner();
        let mut sums = (0, 0);
        while let Some(ack) = acks.message().await.unwrap() {
            assert_eq!((ack.refused, ack.producer, ack.seq), (None, producer.to_wire(), seq));
            sums = (sums.0 + u64::from(ack.accepted), sums.1 + u64::from(ack.duplicate));
        }
        sums
    }
}

#[tokio::test]
async fn a_tenant_cannot_take_the_identities_of_blocks_rows_or_orders() {
    let tenants = Tenants::start().await;
    let stored = IdentityScope::for_sites(&SiteSet::from([A.to_owned()])).producer(PRODUCER);
    // The second and third are edges that both sites share.
    for (seq, token, sites, accepted) in
        [(1, A, A, PAGES), (2, BOTH, BOTH, 2 * PAGES), (3, "*", BOTH, 2 * PAGES)]
    {
        assert_eq!(tenants.send_blocks(B, B, PRODUCER, seq).await, NEW);
        assert_eq!(tenants.send_blocks(B, B, stored, seq).await, NEW);
        assert_eq!(tenants.send_rows(B, B, seq).await, NEW);
        assert_eq!(tenants.send_blocks(token, sites, PRODUCER, seq).await, (accepted, 0));
    }
    assert_eq!(tenants.send_rows(A, A, 1).await, NEW);
    let order = DerivedId::of_event(A, b"order", None);
    assert_eq!(tenants.send_blocks(B, B, order.producer, order.seq).await, NEW);
    let reply = tenants.post(A, "/v1/events", &json!([{ "site": A, "url": "/", "id": "order" }])).await;
    assert_eq!(counts(&reply), (1, 0));
    assert_eq!(tenants.views(A).await, 4 * PAGES + 1);
}

#[tokio::test]
async fn a_retry_counts_once_with_a_token_for_more_or_fewer_sites() {
    let tenants = Tenants::start().await;
    for (seq, first) in (1..).zip([A, BOTH, "*"]) {
        assert_eq!(tenants.send_blocks(first, A, PRODUCER, seq).await, NEW);
        for token in [A, BOTH, "*"] {
            assert_eq!(tenants.send_blocks(token, A, PRODUCER, seq).await, REPEATED, "{first}, then {token}");
        }
    }
    let body = to_json(&events(BOTH, 0));
    for (seq, token, expected) in [
        (10, A, NEW),
        (10, BOTH, (2 * PAGES, PAGES)),
        (10, "*", (2 * PAGES, 2 * PAGES)),
        (10, B, REPEATED),
        (20, "*", (2 * PAGES, 0)),
        (20, A, REPEATED),
    ] {
        assert_eq!(
            counts(&tenants.post(token, &numbered(PRODUCER, seq), &body).await),
            expected,
            "{seq} {token}"
        );
        assert_eq!(tenants.send_rows(token, BOTH, seq + 1).await, expected, "{seq} {token}");
    }
    assert_eq!((tenants.views(A).await, tenants.views(B).await), (7 * PAGES, 4 * PAGES));
}
