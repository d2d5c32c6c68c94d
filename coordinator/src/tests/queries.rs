//! Queries over several nodes.

use super::support::fake_node::{Behavior, HISTORY_GAP, NodeCall};
use super::support::paused_cluster::PausedCluster;
use super::support::test_cluster::{MAX_ANSWER_TIME, TestCluster, config, dead_member, event, now};
use crate::CoordinatorConfig;
use serde_json::{Value, json};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::View;
use tidemark_model::query::partial::TooManyRows;
use tidemark_proto::v1::{self, Cause};
use tokio::time::Instant;
use tonic::Status;

fn traffic() -> Vec<v1::Event> {
    let devices = ["mobile", "desktop", "tablet"];
    let visit = |at: usize| {
        let url = format!("/{}", at % 37);
        let visitor = format!("v{}", at % 101);
        event("s.de", &url, &visitor, &[("device", devices[at % 3])])
    };
    (0..1000).map(visit).collect()
}

fn by_url() -> Value {
    json!({"site": "s.de", "measures": ["views", "visitors"], "groupBy": ["url"], "limit": 10})
}

#[tokio::test]
async fn several_nodes_answer_as_one_would() {
    let one = TestCluster::of(1).await;
    let three = TestCluster::of(3).await;
    one.ingest(traffic());
    three.ingest(traffic());
    for query in [
        by_url(),
        json!({"site": "s.de", "measures": ["views", "visitors"]}),
        json!({"site": "*", "groupBy": ["device", "site"], "measures": ["visitors", "views"], "granularity": "5m"}),
    ] {
        let one = one.query(&query).await;
        let three = three.query(&query).await;
        assert_eq!(one["rows"], three["rows"], "{query}");
        assert!(!one["rows"].as_array().unwrap().is_empty());
        let facts = &three["facts"];
        assert_eq!(
            (&facts["complete"], &facts["shardsAsked"], &facts["shardsAnswered"]),
            (&json!(true), &json!(64), &json!(64))
        );
        assert_eq!(facts["freshnessMs"], 300_000);
        assert_eq!(facts["missing"], json!([]));
    }
}

#[tokio::test]
async fn a_dead_node_without_a_replica_makes_the_answer_partial_at_the_deadline() {
    let dead = dead_member("dead");
    let cluster = TestCluster::with(2, vec![dead.clone()], config()).await;
    cluster.ingest(traffic());
    let start = Instant::now();
    let facts = cluster.query(&by_url()).await["facts"].take();
    let took = start.elapsed();
    assert!((config().query_timeout..MAX_ANSWER_TIME).contains(&took), "{took:?}");

    let lost = cluster.shards_of(&dead.id);
    assert_eq!((&facts["complete"], &facts["shardsAnswered"]), (&json!(false), &json!(64 - lost)));
    let missing = &facts["missing"][0];
    assert_eq!(missing["node"], format!("dead ({})", dead.address));
    assert_eq!((&missing["shards"], &missing["share"]), (&json!(lost), &json!(lost as f64 / 64.0)));
    assert!(missing["reason"].as_str().unwrap().contains("refused"), "{missing}");
    assert_eq!(facts["missing"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_hanging_node_makes_the_answer_partial_at_the_deadline() {
    let cluster = TestCluster::of(2).await;
    cluster.ingest(traffic());
    cluster.nodes[1].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    for query in [by_url(), json!({"site": "s.de", "groupBy": ["device"]})] {
        let start = Instant::now();
        let answer = cluster.query(&query).await;
        let took = start.elapsed();
        assert!((Duration::from_millis(600)..MAX_ANSWER_TIME).contains(&took), "{took:?}");
        assert!(!answer["rows"].as_array().unwrap().is_empty());
        assert_eq!(answer["facts"]["missing"][0]["reason"], "did not answer within 600ms");
        assert_eq!(answer["facts"]["missing"][0]["cause"], "timed_out");
    }
}

#[tokio::test]
async fn a_callers_own_deadline_ends_the_waiting_sooner() {
    let patient = CoordinatorConfig { query_timeout: Duration::from_secs(60), ..config() };
    let cluster = TestCluster::with(2, Vec::new(), patient).await;
    cluster.nodes[1].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    let mut client = cluster.analytics().await;
    // The coordinator reserves 100 ms, but a busy machine may need longer. So longer timeouts follow.
    for timeout_ms in [300, 1_000, 3_000, 9_000] {
        let mut request = tonic::Request::new(v1::Query { site: "s.de".into(), ..v1::Query::default() });
        request.set_timeout(Duration::from_millis(timeout_ms));
        if let Ok(answer) = client.query(request).await {
            assert!(!answer.into_inner().facts.unwrap().complete);
            return;
        }
    }
    panic!("no answer came before its caller's deadline");
}

#[tokio::test]
async fn shards_that_a_node_leaves_out_are_missing() {
    let cluster = TestCluster::of(1).await;
    cluster.nodes[0].set_behavior(Behavior::NotReadyFor(vec![3, 4]));
    let facts = cluster.query(&by_url()).await["facts"].take();
    assert_eq!((&facts["complete"], &facts["shardsAnswered"]), (&json!(false), &json!(62)));
    let missing = &facts["missing"][0];
    assert_eq!((&missing["shards"], &missing["share"]), (&json!(2), &json!(2.0 / 64.0)));
    assert!(missing["reason"].as_str().unwrap().contains("not ready"));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_read_history_makes_no_answer_partial_if_another_owner_can() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    let query = json!({"site": "s.de", "measures": ["views"]});
    cluster.nodes[0].set_behavior(Behavior::LacksHistory);
    let answer = cluster.query(&query).await;
    assert_eq!((&answer["rows"], &answer["facts"]["complete"]), (&json!([[1000]]), &json!(true)));

    // Without any owner that can, the answer comes at once, with the reason.
    for node in &cluster.nodes {
        node.set_behavior(Behavior::LacksHistory);
    }
    let start = Instant::now();
    let facts = cluster.query(&query).await["facts"].take();
    assert!(start.elapsed() < Duration::from_millis(20), "{:?}", start.elapsed());
    assert_eq!((&facts["complete"], &facts["shardsAnswered"]), (&json!(false), &json!(64)));
    assert_eq!(facts["missing"][0]["reason"], HISTORY_GAP);
    assert_eq!(facts["missing"][0]["cause"], "unavailable");
}

#[tokio::test]
async fn a_reply_that_cannot_be_read_is_missing() {
    let cluster = TestCluster::of(2).await;
    cluster.ingest(traffic());
    cluster.nodes[0].set_behavior(Behavior::SendsGarbage);
    let facts = cluster.query(&by_url()).await["facts"].take();
    assert_eq!(facts["missing"][0]["shards"], cluster.shards_of(&cluster.nodes[0].member.id));
    assert!(facts["missing"][0]["reason"].as_str().unwrap().contains("cannot be read"));
}

#[tokio::test]
async fn without_members_every_shard_is_missing() {
    let cluster = TestCluster::of(0).await;
    let answer = cluster.query(&json!({"site": "s.de"})).await;
    let facts = &answer["facts"];
    assert_eq!(
        (&facts["complete"], &facts["shardsAsked"], &facts["shardsAnswered"]),
        (&json!(false), &json!(64), &json!(0))
    );
    assert_eq!((&facts["missing"][0]["shards"], &facts["missing"][0]["share"]), (&json!(64), &json!(1.0)));
}

#[tokio::test]
async fn the_next_query_uses_a_new_view() {
    let cluster = TestCluster::of(2).await;
    cluster.ingest(traffic());
    let first = cluster.nodes[0].member.clone();
    cluster.view.send(Arc::new(View::new(vec![first]).unwrap())).unwrap();
    let facts = cluster.query(&by_url()).await["facts"].take();
    assert_eq!((&facts["complete"], &facts["shardsAnswered"]), (&json!(true), &json!(64)));
    assert_eq!(cluster.nodes[1].take_calls(), []);
}

#[tokio::test]
async fn one_node_with_too_many_groups_refuses_the_whole_query() {
    let cluster = TestCluster::of(2).await;
    let too_large = Cause::QueryTooLarge.attach_to(Status::invalid_argument(TooManyRows.to_string()));
    cluster.nodes[0].set_behavior(Behavior::Fails(too_large));
    let reply = cluster.post("/v1/query", by_url().to_string()).await;
    assert_eq!((reply.status, &reply.json()["code"]), (400, &json!("invalid_argument")));
    assert!(reply.text().contains("narrow the range"), "{}", reply.text());
}

#[tokio::test]
async fn the_cause_of_a_refusal_decides_whatever_its_message() {
    let cluster = TestCluster::of(2).await;
    let reworded = Cause::QueryTooLarge.attach_to(Status::invalid_argument("reworded"));
    cluster.nodes[0].set_behavior(Behavior::Fails(reworded));
    let reply = cluster.post("/v1/query", by_url().to_string()).await;
    assert_eq!((reply.status, &reply.json()["cause"]), (400, &json!("query_too_large")));
    let query = v1::Query { site: "s.de".into(), ..v1::Query::default() };
    let status = cluster.analytics().await.query(query).await.unwrap_err();
    assert_eq!(Cause::from_status(&status), Cause::QueryTooLarge);

    let misleading = Cause::Other.attach_to(Status::invalid_argument(TooManyRows.to_string()));
    cluster.nodes[0].set_behavior(Behavior::Fails(misleading));
    assert_eq!(cluster.query(&by_url()).await["facts"]["missing"][0]["cause"], "other");
}

#[tokio::test]
async fn a_call_for_nodes_is_refused_with_a_cause() {
    let cluster = TestCluster::of(0).await;
    let mut admin = v1::admin_client::AdminClient::new(cluster.channel().await);
    let status = admin.placement(v1::PlacementRequest {}).await.unwrap_err();
    assert_eq!(status.metadata().get("tidemark-cause").unwrap(), "unknown_call");
}

#[tokio::test]
async fn a_query_is_refused_if_all_nodes_refuse_it_and_partial_if_one_does() {
    let cluster = TestCluster::of(2).await;
    cluster.nodes[0].set_behavior(Behavior::Fails(Status::failed_precondition("use the same --shards")));
    let facts = cluster.query(&by_url()).await["facts"].take();
    assert_eq!(facts["missing"][0]["reason"], "refuses: use the same --shards");

    cluster.nodes[1].set_behavior(Behavior::Fails(Status::resource_exhausted("busy")));
    let reply = cluster.post("/v1/query", by_url().to_string()).await;
    assert_eq!((reply.status, &reply.json()["code"]), (400, &json!("failed_precondition")));

    cluster.nodes[0].set_behavior(Behavior::Fails(Status::resource_exhausted("busy")));
    let reply = cluster.post("/v1/query", by_url().to_string()).await;
    assert_eq!((reply.status, &reply.json()["code"]), (429, &json!("resource_exhausted")));
}

#[tokio::test]
async fn a_query_above_the_limit_is_refused_with_a_time_to_retry() {
    let one_at_a_time = CoordinatorConfig { max_queries: NonZeroUsize::MIN, ..config() };
    let cluster = TestCluster::with(1, Vec::new(), one_at_a_time).await;
    cluster.nodes[0].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    let query = by_url();
    let first = cluster.query(&query);
    let second = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.post("/v1/query", query.to_string()).await
    };
    let (_, second) = tokio::join!(first, second);
    assert_eq!((second.status, &second.json()["code"]), (429, &json!("resource_exhausted")));
    assert!(second.head.contains("retry-after: 1"), "{}", second.head);
    let metrics = cluster.get("/metrics").await.text();
    assert!(metrics.contains("tidemark_queries_total{outcome=\"partial\"} 1"), "{metrics}");
    assert!(metrics.contains("tidemark_queries_total{outcome=\"refused\"} 1"), "{metrics}");
}

#[tokio::test]
async fn an_answer_with_more_rows_than_it_returns_is_truncated() {
    let cluster = TestCluster::of(3).await;
    cluster.ingest(traffic());
    for (group, values) in [("url", 37), ("device", 3)] {
        for limit in [1, values - 1, values, values + 1] {
            let query = json!({"site": "s.de", "measures": ["views", "visitors"], "groupBy": [group], "limit": limit});
            let answer = cluster.query(&query).await;
            assert_eq!(answer["rows"].as_array().unwrap().len(), limit.min(values), "{query}");
            let facts = &answer["facts"];
            assert_eq!(
                (&facts["truncated"], &facts["limit"]),
                (&json!(limit < values), &json!(limit)),
                "{query}"
            );
        }
    }
    let csv = cluster.get("/v1/query?site=s.de&groupBy=url&limit=36&format=csv").await;
    assert!(csv.head.contains("x-tidemark-truncated: true"), "{}", csv.head);
    assert!(
        csv.head.contains("filename=\"s.de by url 2026-11-22 1100z to 2026-11-22 1205z.csv\""),
        "{}",
        csv.head
    );
}

#[tokio::test]
async fn an_export_has_all_rows_exactly_once() {
    let patient = CoordinatorConfig { query_timeout: Duration::from_secs(60), ..config() };
    let cluster = TestCluster::with(2, Vec::new(), patient).await;
    let visit = |at: usize| event("s.de", &format!("/{}", at % 25_000), "v", &[]);
    for (batch, seq) in (0..30_000).collect::<Vec<_>>().chunks(5_000).zip(1..) {
        cluster.ingest_batch(seq, batch.iter().map(|&at| visit(at)).collect());
    }
    let reply = cluster.get("/v1/query?site=s.de&groupBy=url&limit=all&format=csv").await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert!(reply.head.contains("x-tidemark-truncated: false"), "{}", reply.head);
    assert!(reply.head.contains("transfer-encoding: chunked"), "{}", reply.head);
    // Rows can span chunks, so their sizes are removed first.
    let csv = reply.unchunked();
    let mut lines: Vec<&str> = csv.lines().collect();
    assert_eq!(lines.remove(0), "\u{feff}url,views");
    lines.sort_unstable();
    let mut expected: Vec<String> =
        (0..25_000).map(|url| format!("/{url},{}", if url < 5_000 { 2 } else { 1 })).collect();
    expected.sort_unstable();
    assert!(lines == expected, "{} lines", lines.len());
    let refused = cluster.get("/v1/query?site=s.de&groupBy=url&limit=all").await;
    assert_eq!((refused.status, &refused.json()["field"]), (400, &json!("limit")));
}

#[tokio::test]
async fn an_export_that_is_too_slow_for_one_page_has_smaller_pages() {
    let cluster = TestCluster::of(2).await;
    cluster.ingest(traffic());
    cluster.nodes[1].set_behavior(Behavior::HangsOnWholeSites);
    let reply = cluster.get("/v1/query?site=s.de&groupBy=url&limit=all&format=csv").await;
    assert!(reply.head.contains("x-tidemark-complete: true"), "{}", reply.head);
    assert_eq!(reply.unchunked().lines().count(), 1 + 37);
}

#[tokio::test]
async fn csv_has_its_hints_in_headers() {
    let cluster = TestCluster::of(1).await;
    let query = "/v1/query?site=s.de&filter=kind=subscribe&groupBy=author&format=csv";
    for limit in ["10", "all"] {
        let head = cluster.get(&format!("{query}&limit={limit}")).await.head;
        assert_eq!(head.matches("x-tidemark-hint: ").count(), 2, "{head}");
        assert!(head.contains("use visit_story.author"), "{head}");
    }
}

#[tokio::test]
async fn an_unknown_site_gets_suggestions() {
    let cluster = TestCluster::of(1).await;
    cluster.ingest(vec![event("example.com", "/", "v", &[]), event("other.org", "/", "v", &[])]);
    let similar = async |site: &str| {
        let query = json!({"site": site, "filters": [{"dimension": "url", "in": ["/none"]}]});
        cluster.query(&query).await["facts"]["similarSites"].take()
    };
    assert_eq!(similar("exmaple.com").await, json!(["example.com"]));
    assert_eq!(similar("example.com").await, json!(null), "the site has events, but none of them matches");
    assert_eq!(similar("nothing.net").await, json!(null));
}

#[tokio::test]
async fn a_range_until_now_is_compared_until_the_same_moment() {
    let cluster = TestCluster::of(2).await;
    let ago = |seconds: i64| v1::Event {
        time_ms: now().as_unix_ms() - seconds * 1000,
        ..event("s.de", "/", &format!("v{seconds}"), &[])
    };
    // Two views a minute, for three hours.
    cluster.ingest((0..360).map(|n| ago(n * 30 + 1)).collect());
    for (from, limit) in [("-15m", 1), ("-1h", 10)] {
        let query = json!({"site": "s.de", "groupBy": ["url"], "from": from, "versus": "1h", "limit": limit});
        let answer = cluster.query(&query).await;
        assert_eq!(answer["rows"][0][1], answer["rows"][0][2], "{answer}");
        assert_eq!(answer["facts"]["versusUntil"], "2026-11-22T12:02:30Z");
    }
}
