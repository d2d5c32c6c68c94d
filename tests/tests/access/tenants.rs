//! Sites stay apart, and their texts stay texts, in the real program with tokens.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

mod personal_names;

use crate::extensions::mcp::McpProcess;
use prost::Message as _;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_client::{Credential, Dialer, Link, open};
use tidemark_model::data::text::is_mark;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_proto::v1::refused_events_client::RefusedEventsClient;
use tidemark_proto::v1::{self, Reason};
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, free_port, run};
use tidemark_tests::clusters::secured::Secured;
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::{Http, client, until_ready};

const A: &str = "a.example";
const B: &str = "b.example";
const WWW_A: &str = "www.a.example";
const WWW_B: &str = "www.b.example";

pub(crate) async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT;
    while !holds().await {
        assert!(tokio::time::Instant::now() < deadline, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

struct Tenants {
    secured: Secured,
    /// By their site.
    tokens: BTreeMap<&'static str, String>,
    node: SingleNode,
    address: String,
}

impl Tenants {
    async fn start(flags: &[&str]) -> Self {
        let secured = Secured::with_certificates(&["127.0.0.1"]);
        let tokens = [A, B, "*"]
            .map(|site| (site, secured.make_token(&["--site", site, "--scope", "ingest,query,events"])));
        // A file of tokens may have any spelling of a site.
        let file = std::fs::read_to_string(secured.tokens()).unwrap();
        std::fs::write(secured.tokens(), file.replace(B, WWW_B)).unwrap();
        let node =
            SingleNode::start(&[&["--tokens", secured.tokens().to_str().unwrap()], flags].concat()).await;
        let address = node.process.address(READY_COORDINATOR);
        until_ready(std::slice::from_ref(&address)).await;
        Self { secured, tokens: tokens.into(), node, address }
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        client(&self.address).request(method, format!("http://{}/v1/{path}", self.address))
    }

    async fn get(&self, owner: &str, path: &str) -> Value {
        reply(self.request(Method::GET, path).bearer_auth(&self.tokens[owner])).await
    }

    async fn post(&self, owner: &str, path: &str, body: Value) -> Value {
        reply(self.request(Method::POST, path).bearer_auth(&self.tokens[owner]).json(&body)).await
    }

    async fn link(&self, owner: &str) -> Link {
        let dialer = Dialer { tls: None, credential: Credential::token(&self.tokens[owner]) };
        open(&self.node.node(), &dialer).await.unwrap()
    }

    async fn until_refused(&self, count: usize) {
        until("the copies are kept", async || {
            self.get("*", "events/refused").await["events"].as_array().unwrap().len() == count
        })
        .await;
    }
}

async fn reply(request: RequestBuilder) -> Value {
    request.send().await.unwrap().json().await.unwrap()
}

/// Sends a whole and a damaged row of `B` with the token of `A`, and two copies that hide their site.
async fn send_to_node(tenants: &Tenants) {
    let event = v1::Event { site: B.into(), url: "/planted".into(), ..v1::Event::default() }.encode_to_vec();
    let events = vec![event.clone().into(), [&event[..], b"\xff"].concat().into()];
    let batch = EncodedBatch { producer: vec![7; 16].into(), seq: 1, sealed_at_ms: 0, events };
    let mut grpc = tonic::client::Grpc::new(tenants.link(A).await);
    grpc.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<EncodedBatch, v1::BatchAck>::default();
    let ack =
        grpc.unary(tonic::Request::new(batch), "/tidemark.v1.Ingest/SendRows".parse().unwrap(), codec).await;
    assert_eq!(ack.unwrap().into_inner().rejected.len(), 2);

    let now = SystemClock.now().as_unix_ms();
    let copies = [(1, A), (2, ""), (3, B)].map(|(id, site)| v1::RefusedEvent {
        id: vec![id; 16].into(),
        site: site.to_owned(),
        reason: Reason::TooLate.into(),
        refused_at_ms: now,
        sealed_at_ms: now,
        content: Some(v1::refused_event::Content::Event(event.clone().into())),
        ..v1::RefusedEvent::default()
    });
    let request = v1::KeepRefusedRequest { events: copies.into(), ..v1::KeepRefusedRequest::default() };
    RefusedEventsClient::new(tenants.link(A).await).keep(request).await.unwrap();
}

#[tokio::test]
async fn nothing_that_a_token_sends_is_kept_under_another_site() {
    let tenants = Tenants::start(&[]).await;
    tenants.post(B, "events", json!({ "site": B, "url": "/", "visitor": "ann" })).await;
    let verdict = tenants.get(B, "check?site=b.example").await["verdict"].clone();
    let planted = json!([
        { "site": B, "url": "/planted" },
        { "site": WWW_B, "url": "/planted", "id": "1" },
        { "site": B, "url": "/planted", "time": "noon" },
    ]);
    assert_eq!(tenants.post(A, "events", planted).await["accepted"], 0);
    tenants.until_refused(3).await;
    assert_eq!(tenants.get("*", "check?site=b.example").await["verdict"], verdict);
    send_to_node(&tenants).await;
    tenants.until_refused(7).await;

    assert_eq!(tenants.get(B, "events/refused").await["events"], json!([]));
    let check = tenants.get(B, "check?site=b.example").await;
    assert!(check["verdict"] == verdict && !check.to_string().contains("planted"), "{check}");
    for (owner, selection) in
        [(B, "site=b.example"), (B, "reason=site_not_allowed"), (A, ""), ("*", ""), ("*", "reason=too_late")]
    {
        let resent = tenants.post(owner, &format!("events/refused/resend?{selection}"), json!({})).await;
        assert_eq!(resent["counted"], 0, "{owner} {selection}: {resent}");
    }
    let answer = tenants.get(B, "query?site=b.example").await;
    assert_eq!((&answer["rows"], &answer["facts"]["rejected"]), (&json!([[1]]), &json!(0)));
    let named = tenants.post("*", "events/refused/resend?reason=site_not_allowed", json!({})).await;
    assert_eq!(named["counted"], 3, "{named}");
}

#[tokio::test]
async fn nothing_that_a_page_sends_to_an_edge_is_kept_under_another_site() {
    let node = SingleNode::start(&[]).await;
    let spool = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    let arguments = [
        "edge",
        "--listen",
        &address,
        "--to",
        &node.node(),
        "--sites",
        "a.example,b.example",
        "--spool",
        spool.path().to_str().unwrap(),
    ];
    let _edge = Process::start(&arguments, "the edge accepts events").await.unwrap();
    until_ready(std::slice::from_ref(&address)).await;
    let page = "https://b.example/planted";
    let events = json!([{ "site": B, "url": page }, { "site": B, "url": page, "time": "noon" }]);
    for (method, path, body, is_refused) in [
        (Method::POST, "v1/collect", json!({ "site": B, "events": events }), true),
        (Method::GET, "t.gif?site=b.example&url=/planted", json!({}), true),
        (Method::POST, "api/event", json!({ "d": B, "n": "pageview", "u": page }), true),
        (Method::POST, "v1/collect", json!({ "site": A, "events": events }), false),
    ] {
        let request = client(&address).request(method, format!("http://{address}/{path}"));
        let sent = request.header("origin", "https://a.example").json(&body).send().await.unwrap();
        assert_eq!(sent.status() == 403, is_refused, "{path}");
    }
    for path in ["/v1/events", "/v1/events/refused"] {
        let has_it = async |site| node.http().get(&format!("{path}?site={site}")).await.1.contains("planted");
        until("the page's own site has its events", async || has_it(A).await).await;
        assert!(!has_it(B).await, "{path}");
    }
}

#[tokio::test]
async fn tokens_groups_posts_and_queries_have_one_spelling_rule() {
    let proxy = [
        "--proxy-addresses",
        "127.0.0.1",
        "--proxy-user-header",
        "x-user",
        "--groups",
        r#"*={sites=["www.a.example"]}"#,
    ];
    let tenants = Tenants::start(&proxy).await;
    for (owner, stranger, spellings) in [(A, B, [A, WWW_A, "WWW.A.example"]), (B, A, [B, WWW_B, "B.Example"])]
    {
        let events = json!(spellings.map(|site| json!({ "site": site, "url": "/" })));
        assert_eq!(tenants.post(stranger, "events", events.clone()).await["accepted"], 0);
        assert_eq!(tenants.post(owner, "events", events).await["accepted"], 3);
        for site in spellings {
            let query = format!("query?site={site}");
            assert_eq!(tenants.get(owner, &query).await["rows"], json!([[3]]), "{site}");
            let of_group = reply(tenants.request(Method::GET, &query).header("x-user", "ann")).await;
            assert_eq!(of_group["rows"], if owner == A { json!([[3]]) } else { Value::Null }, "{site}");
            for route in ["query", "events", "events/refused", "check", "notes", "alerts"] {
                let path = format!("{route}?site={site}");
                assert_eq!(tenants.get(owner, &path).await["code"], Value::Null, "{path}");
                let denial = tenants.get(stranger, &path).await;
                assert!(
                    denial["code"] == "permission_denied" && denial["cause"] == "needs_site",
                    "{path}: {denial}"
                );
            }
            let request = v1::ReceiptsRequest { site: site.to_owned(), ..v1::ReceiptsRequest::default() };
            assert!(AdminClient::new(tenants.link(owner).await).receipts(request).await.is_ok(), "{site}");
        }
    }
}

#[tokio::test]
async fn no_reply_names_the_site_of_another_token() {
    let tenants = Tenants::start(&["--region", "eu", "--site-region", "www.a.example=eu,b.example=eu"]).await;
    for (owner, sites) in [(A, &[A][..]), (B, &[B]), ("*", &[A, B])] {
        let mut admin = AdminClient::new(tenants.link(owner).await);
        let placement = admin.placement(v1::PlacementRequest {}).await.unwrap().into_inner();
        let mut watched = admin.watch_placement(v1::PlacementRequest {}).await.unwrap().into_inner();
        for reply in [placement, watched.message().await.unwrap().unwrap()] {
            assert_eq!(reply.bindings.iter().map(|binding| &binding.site).collect::<Vec<_>>(), sites);
        }
    }
    tenants.post(B, "events", json!([{ "site": B, "url": "/" }, { "site": B }])).await;
    tenants.until_refused(1).await;
    for route in ["query", "events", "events/refused", "check", "notes", "alerts", "describe", "flow"] {
        for path in [route, &format!("{route}?site={A}")] {
            let reply = tenants.get(A, path).await.to_string();
            assert!(!reply.contains(B), "{path}: {reply}");
        }
    }
}

#[tokio::test]
async fn an_assistant_keeps_its_rights_if_the_coordinator_restarts_without_tokens() {
    let secured = Secured::with_certificates(&["127.0.0.1"]);
    let [reader, sender] = ["query", "ingest"]
        .map(|scope| format!("Bearer {}", secured.make_token(&["--site", A, "--scope", scope])));
    let [file, data] =
        [secured.tokens(), secured.folder().join("data")].map(|path| path.display().to_string());
    let address = format!("127.0.0.1:{}", free_port());
    let tokens = ["--tokens", &file];
    let open = ["node", "--single", "--listen", "127.0.0.1:0", "--http", &address, "--data", &data];
    let guarded = Process::start(&[&open[..], &tokens].concat(), READY_COORDINATOR).await.unwrap();
    let mcp = McpProcess::start(&address, &tokens).await;
    guarded.kill().await;
    let _open = Process::start(&open, READY_COORDINATOR).await.unwrap();
    let http = Http::new(&address);
    http.until_complete().await;
    assert_eq!(http.post("/v1/events", json!({ "site": B, "url": "/" }).to_string()).await.0, 200);
    for (token, tool, arguments, is_permitted) in [
        (&reader, "query", json!({ "site": WWW_A }), true),
        (&reader, "sites", json!({}), true),
        (&reader, "alerts", json!({}), true),
        (&reader, "query", json!({ "site": B }), false),
        (&reader, "query", json!({ "site": "*", "groupBy": ["site"] }), false),
        (&reader, "query", json!({ "site": A, "groupBy": ["more.email"] }), false),
        (&reader, "query", json!({ "site": A, "measures": ["sum(user_id)"] }), false),
        (&reader, "compare", json!({ "site": B, "versus": "1d" }), false),
        (&reader, "alerts", json!({ "site": B }), false),
        (&sender, "schema", json!({}), false),
    ] {
        let result = mcp.call(&[("authorization", token)], tool, arguments).await;
        let text = result.to_string();
        assert_eq!(result["isError"] != true, is_permitted, "{tool}: {text}");
        assert!(is_permitted || text.contains("permission_denied"), "{tool}: {text}");
        assert!(!text.contains(B) && result["structuredContent"]["findings"].is_null(), "{tool}: {text}");
    }
}

#[tokio::test]
async fn made_up_readers_put_no_page_and_no_headline_into_a_list_with_a_feed() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let feed = format!("http://{}/feed.xml", listener.local_addr().unwrap());
    let rss = "<rss><channel><item><title>Derby</title><link>https://a.example/derby</link></item>
        <item><title>Storm</title><link>https://www.a.example/storm?ref=rss</link></item></channel></rss>";
    tokio::spawn(
        axum::serve(listener, axum::Router::new().route("/feed.xml", axum::routing::get(rss))).into_future(),
    );
    let tenants = Tenants::start(&[]).await;
    let pages = [("/storm".to_owned(), 12), ("/derby".to_owned(), 10)].into_iter();
    let mut events = Vec::new();
    for (url, readers) in pages.chain((0..61).map(|page| (format!("/forged/{page}"), 13))) {
        for reader in 0..readers {
            events.push(json!({ "site": A, "url": url, "visitor": reader.to_string(), "dimensions": { "title": "Forged" } }));
        }
    }
    tenants.post(A, "events", events.into()).await;
    let file = tenants.secured.tokens().display().to_string();
    let make = async |feed: &str, status: u16| {
        let made = run(&["token", "most-read", "--tokens", &file, "--site", A, "--feed", feed]).await;
        let path = String::from_utf8(made.stdout).unwrap().trim().split_once("/v1/").unwrap().1.to_owned();
        until("the list answers", async || {
            tenants.request(Method::GET, &path).send().await.unwrap().status() == status
        })
        .await;
        path
    };
    let path = make(&feed, 200).await;
    let expected = json!([
        { "title": "Storm", "url": "https://a.example/storm", "path": "/storm" },
        { "title": "Derby", "url": "https://a.example/derby", "path": "/derby" },
    ]);
    assert_eq!(reply(tenants.request(Method::GET, &path)).await["pages"], expected);
    assert_eq!(
        reply(tenants.request(Method::GET, &path.replace("feed.xml", "other.xml"))).await["code"],
        "unauthenticated"
    );
    // A missing feed does not bring back the headlines of events.
    make(&feed.replace("feed.xml", "gone.xml"), 503).await;
    let without_tokens = SingleNode::start(&[]).await;
    assert_eq!(without_tokens.http().get(&format!("/v1/{path}")).await.0, 400);
}

#[tokio::test]
async fn odd_texts_and_pages_stay_texts_in_commands_notes_lists_and_csv() {
    let node = SingleNode::start(&[]).await;
    let http = node.http();
    http.until_complete().await;
    let title = "a;=1+1;b\u{202e}c\u{2028}d";
    let dimensions = json!({ "title": title, "x\u{202e}y": "1" });
    let mut events = vec![json!({ "site": "c\u{202e}.example", "url": "/" })];
    for url in ["/story", "//", "///", "//[", "/\\b.example"] {
        events.extend(
            ["ann", "bob"].map(
                |visitor| json!({ "site": A, "url": url, "visitor": visitor, "dimensions": dimensions }),
            ),
        );
    }
    http.post("/v1/events", json!(events).to_string()).await;
    let (_, notes) = http.post("/v1/notes?site=a.example", json!({ "text": title }).to_string()).await;
    assert_eq!(notes["notes"][0]["text"], "a;=1+1;bc d");
    let list: Value =
        serde_json::from_str(&http.get("/v1/most-read?site=a.example&minimum=2").await.1).unwrap();
    assert_eq!(
        list["pages"],
        json!([{ "title": "a;=1+1;bc d", "url": "https://a.example/story", "path": "/story" }])
    );

    let at = node.process.address(READY_COORDINATOR);
    let printed = async |line: &str| {
        let output = run(&line.split(' ').chain(["--at", &at]).collect::<Vec<_>>()).await;
        assert!(
            !output.stdout.is_empty() && !String::from_utf8_lossy(&output.stderr).contains(is_mark),
            "{line}: {output:?}"
        );
        String::from_utf8(output.stdout).unwrap()
    };
    for line in [
        "query --site * --by site,url,title",
        "events --site a.example",
        "events --site a.example --json",
        "check a.example --for 0s",
        "status",
    ] {
        let text = printed(line).await;
        assert!(!text.contains(is_mark), "{line}: {text:?}");
    }
    let json: Value =
        serde_json::from_str(&printed("query --site a.example --by title --json").await).unwrap();
    assert_eq!(json["rows"][0][0], title, "programs get the text as it was sent");
    let query = json!({ "site": "a.example", "groupBy": ["title"] });
    let (_, posted) = http.post("/v1/query?format=csv", query.to_string()).await;
    for csv in [
        printed("query --site a.example --by title --csv").await,
        printed("events --site a.example --csv").await,
        http.get("/v1/query?site=a.example&groupBy=title&format=csv&limit=all").await.1,
        posted.as_str().unwrap().to_owned(),
    ] {
        assert!(csv.contains(&title.replace(";=", ";'=")), "{csv}");
    }
}
