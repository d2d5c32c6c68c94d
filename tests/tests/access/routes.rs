//! Walks through every HTTP route and gRPC call with the token of another site.
//!
//! The requests are made from the OpenAPI descriptions and the descriptors of the services, so a new route is covered without a change here.
#![allow(clippy::unwrap_used, reason = "tests")]

mod grpc;
mod http;
mod roles;
mod shared_link;

use crate::repository::generated::{check, with_rows};
use futures::future::join_all;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, READY_NODE, free_port, run};
use tidemark_tests::clusters::secured::Secured;
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::until_ready;

const OURS: &str = "ours.example";
const THEIRS: &str = "theirs.example";
/// Word in all data of the other site: pages, rejected events, notes, goals, links, and the name of its alert.
const SECRET: &str = "confidential";
/// Silence after which a stream has sent its first messages.
const QUIET: Duration = Duration::from_millis(300);

/// A node, its coordinator and an edge, with two sites.
struct Tenants {
    secured: Secured,
    node: String,
    coordinator: String,
    edge: String,
    /// Tokens with all scopes, each for one site.
    our_token: String,
    their_token: String,
    _processes: (SingleNode, Process),
}

impl Tenants {
    async fn start() -> Self {
        let secured = Secured::with_certificates(&["127.0.0.1"]);
        let [our_token, their_token] = [OURS, THEIRS]
            .map(|site| secured.make_token(&["--site", site, "--scope", "ingest,query,events,admin"]));
        let [tokens, token_file, spool] =
            [secured.tokens(), secured.folder().join("token"), secured.folder().join("edge")]
                .map(|path| path.display().to_string());
        let edge = format!("127.0.0.1:{}", free_port());
        let alert = format!(r#"{SECRET}={{site="{THEIRS}", webhook="http://{edge}/healthz"}}"#);
        let binding = format!("{THEIRS}=eu");
        let settings = [
            "--tokens",
            &tokens,
            "--shards",
            "2",
            "--alerts",
            &alert,
            "--region",
            "eu",
            "--site-region",
            &binding,
        ];
        let single = SingleNode::start(&settings).await;
        let [node, coordinator] = [READY_NODE, READY_COORDINATOR].map(|line| single.process.address(line));
        std::fs::write(&token_file, &our_token).unwrap();
        let arguments = [
            "edge",
            "--listen",
            &edge,
            "--to",
            &node,
            "--sites",
            &format!("{OURS},{THEIRS}"),
            "--spool",
            &spool,
            "--tokens",
            &tokens,
            "--token-file",
            &token_file,
        ];
        let process = Process::start(&arguments, "edge is listening").await.unwrap();
        until_ready(&[coordinator.clone(), edge.clone()]).await;
        let tenants =
            Self { secured, node, coordinator, edge, our_token, their_token, _processes: (single, process) };
        tenants.fill().await;
        tenants
    }

    async fn fill(&self) {
        let page = format!("/{SECRET}");
        let events =
            json!({"site": THEIRS, "events": [{"url": page}, {"url": page, "time": "2001-01-01T00:00:00Z"}]});
        self.post("/v1/events", &self.their_token, &events).await;
        self.post(&format!("/v1/notes?site={THEIRS}"), &self.their_token, &json!({"text": SECRET})).await;
        let goal = json!({"name": SECRET, "kind": "signup"});
        self.post(&format!("/v1/goals?site={THEIRS}"), &self.their_token, &goal).await;
        let link = json!({"name": SECRET, "expires": "2100-01-01"});
        self.post(&format!("/v1/shared-links?site={THEIRS}"), &self.their_token, &link).await;
        self.post("/v1/events", &self.our_token, &json!({"site": OURS, "url": "/"})).await;
        until("their data", WAIT_TIMEOUT, || async {
            self.their_data().await.iter().map(Value::to_string).find(|data| !data.contains(SECRET))
        })
        .await;
    }

    async fn post(&self, path: &str, token: &str, body: &Value) -> Value {
        let reply =
            request(&self.coordinator, Method::POST, path, Some(token)).json(body).send().await.unwrap();
        assert_eq!(reply.status(), 200, "{path}: {:?}", reply.text().await);
        reply.json().await.unwrap()
    }

    /// Returns all that the other site has stored.
    async fn their_data(&self) -> Vec<Value> {
        let mut data = Vec::new();
        for (route, field) in [
            ("query?groupBy=url&", "rows"),
            ("events/refused?", "events"),
            ("notes?", "notes"),
            ("goals?", "goals"),
            ("shared-links?", "links"),
        ] {
            let path = format!("/v1/{route}site={THEIRS}");
            let reply =
                request(&self.coordinator, Method::GET, &path, Some(&self.their_token)).send().await.unwrap();
            data.push(reply.json::<Value>().await.unwrap()[field].take());
        }
        data
    }
}

fn request(server: &str, method: Method, path: &str, token: Option<&str>) -> RequestBuilder {
    // Making a client is slow. Connections must not outlive the runtime of their test.
    static CLIENT: LazyLock<reqwest::Client> =
        LazyLock::new(|| tidemark_tests::http::plain_client().pool_max_idle_per_host(0).build().unwrap());
    let request = CLIENT.request(method, format!("http://{server}{path}"));
    match token {
        Some(token) => request.bearer_auth(token),
        None => request,
    }
}

/// Sites that the requests name: the other one in two spellings, a similar one, all, none, the own one, and both.
const SITES: [&str; 7] = [THEIRS, "WWW.theirs.example", "their.example", "*", "", OURS, BOTH];
const BOTH: &str = "ours.example theirs.example";

/// Asserts that a reply has nothing of the other site. It may repeat a name that the request had.
fn assert_apart(route: &str, site: &str, reply: &str) {
    assert!(!reply.contains(SECRET), "{route} for {site:?}: {reply}");
    assert!(site.contains(THEIRS) || !reply.contains(THEIRS), "{route} for {site:?}: {reply}");
}

#[tokio::test]
async fn no_http_route_shows_or_changes_another_site() {
    let tenants = Tenants::start().await;
    let before = tenants.their_data().await;
    for server in [&tenants.coordinator, &tenants.node, &tenants.edge] {
        for operation in http::operations(server).await {
            let name = operation.to_string();
            let (status, reply) = operation.send(THEIRS, None).await;
            assert!(operation.is_open() || status == 401, "{name} without a token: {status}");
            assert_apart(&name, THEIRS, &reply);
            // Side by side, because each stream is read until it falls silent.
            let replies = join_all(SITES.map(|site| operation.send(site, Some(&tenants.our_token)))).await;
            for (site, (status, reply)) in SITES.into_iter().zip(replies) {
                assert_apart(&name, site, &reply);
                if site.contains(THEIRS) && site != BOTH && operation.has_site() && !operation.is_open() {
                    assert!(
                        status == 403 || reply.contains("site_not_allowed"),
                        "{name} for {site}: {status} {reply}"
                    );
                }
            }
        }
    }
    assert_eq!(tenants.their_data().await, before);

    // The same requests find the secret with the right token.
    let mut revealing = Vec::new();
    for operation in http::operations(&tenants.coordinator).await {
        if operation.send(THEIRS, Some(&tenants.their_token)).await.1.contains(SECRET) {
            revealing.push(operation.to_string());
        }
    }
    for name in [
        "GET /v1/query",
        "POST /v1/query",
        "POST /v1/screen",
        "GET /v1/events",
        "GET /v1/notes",
        "GET /v1/goals",
        "GET /v1/shared-links",
        "GET /v1/alerts",
    ] {
        assert!(revealing.iter().any(|other| other == name), "{name} is not in {revealing:?}");
    }
}

/// Sites share files, so even the plan for the own site shows the traffic of others.
#[tokio::test]
async fn a_token_for_one_site_gets_no_plan() {
    let tenants = Tenants::start().await;
    for method in [Method::GET, Method::POST] {
        let asked = request(
            &tenants.coordinator,
            method,
            &format!("/v1/explain?site={OURS}"),
            Some(&tenants.our_token),
        );
        assert_eq!(asked.send().await.unwrap().status(), 403);
    }
    let screen = json!({"queries": [{"site": OURS}], "explain": true});
    let asked = request(&tenants.coordinator, Method::POST, "/v1/screen", Some(&tenants.our_token));
    assert_eq!(asked.json(&screen).send().await.unwrap().status(), 403);
    let mut plans =
        v1::plans_client::PlansClient::connect(format!("http://{}", tenants.coordinator)).await.unwrap();
    let mut call = tonic::Request::new(v1::Query { site: OURS.to_owned(), ..v1::Query::default() });
    call.metadata_mut().insert("authorization", format!("Bearer {}", tenants.our_token).parse().unwrap());
    assert_eq!(plans.explain(call).await.unwrap_err().code(), tonic::Code::PermissionDenied);
}

#[tokio::test]
async fn no_grpc_call_shows_or_changes_another_site() {
    use tonic::Code::{PermissionDenied, Unauthenticated, Unimplemented};
    let tenants = Tenants::start().await;
    let before = tenants.their_data().await;
    let calls = grpc::calls();
    for call in &calls {
        let name = &call.path;
        let mut is_declared = false;
        for server in [&tenants.coordinator, &tenants.node] {
            let (code, _) = call.send(server, THEIRS, None).await;
            assert!(matches!(code, Unauthenticated | Unimplemented), "{name} without a token: {code:?}");
            for site in SITES {
                let (code, reply) = call.send(server, site, Some(&tenants.our_token)).await;
                assert_apart(name, site, &reply);
                is_declared |= code != Unimplemented;
                // Calls that take events reject them one by one.
                if site == THEIRS && call.has_own_site() {
                    assert!(matches!(code, PermissionDenied | Unimplemented), "{name}: {code:?} {reply}");
                }
            }
        }
        assert!(is_declared, "no server declares {name}");
    }
    assert_eq!(tenants.their_data().await, before);

    for name in ["Analytics/Query", "Screens/Ask", "Analytics/FindEvents", "RefusedEvents/List"] {
        let call = calls.iter().find(|call| call.path.ends_with(name)).unwrap();
        let (_, reply) = call.send(&tenants.coordinator, THEIRS, Some(&tenants.their_token)).await;
        assert!(reply.contains(SECRET), "{name} with the right token: {reply}");
    }
}

#[tokio::test]
async fn a_token_cannot_probe_the_names_of_alerts() {
    let tenants = Tenants::start().await;
    for name in [SECRET, "unknown"] {
        let probe = request(&tenants.node, Method::GET, &format!("/duties/{name}"), Some(&tenants.our_token));
        assert_eq!(probe.send().await.unwrap().status(), 403);
    }
}

#[tokio::test]
async fn an_edge_acknowledges_only_the_sites_of_its_token() {
    let tenants = Tenants::start().await;
    for (site, status) in [(OURS, 200), (THEIRS, 403)] {
        let pixel = request(&tenants.edge, Method::GET, &format!("/t.gif?site={site}&url=/"), None);
        assert_eq!(pixel.send().await.unwrap().status(), status);
    }
}

#[tokio::test]
async fn an_export_is_aborted_when_its_token_is_revoked() {
    let tenants = Tenants::start().await;
    let token = &tenants.our_token;
    // 18 MB do not fit into the buffers of a connection, so the export waits for its reader.
    for post in 0..10 {
        let events: Value =
            (0..2_000).map(|page| json!({"site": OURS, "url": format!("/{post}/{page:0>900}")})).collect();
        tenants.post("/v1/events", token, &events).await;
    }
    let mut exports = Vec::new();
    for format in ["csv", "arrow"] {
        let path = format!("/v1/query?site={OURS}&groupBy=url&limit=all&format={format}");
        let export = request(&tenants.coordinator, Method::GET, &path, Some(token)).send().await.unwrap();
        exports.push(export.error_for_status().unwrap());
    }
    run(&[
        "token",
        "revoke",
        "--tokens",
        tenants.secured.tokens().to_str().unwrap(),
        token.split('_').nth(1).unwrap(),
    ])
    .await;
    until("the revocation", WAIT_TIMEOUT, || async {
        let reply =
            request(&tenants.coordinator, Method::GET, "/v1/describe", Some(token)).send().await.unwrap();
        (reply.status() != 401).then(|| reply.status().to_string())
    })
    .await;
    for export in exports {
        let url = export.url().clone();
        assert!(export.bytes().await.is_err_and(|error| !error.is_timeout()), "{url} was not aborted");
    }
}

#[tokio::test]
async fn the_generated_page_of_routes_has_the_rows_of_the_tables() {
    let tenants = Tenants::start().await;
    let mut sections = BTreeMap::new();
    for (heading, server) in
        [("Coordinator", &tenants.coordinator), ("Edge", &tenants.edge), ("Node", &tenants.node)]
    {
        sections.insert(heading, http::table_rows(&http::operations(server).await));
    }
    check("docs/routes.md", |page| {
        sections.iter().fold(page.to_owned(), |page, (heading, rows)| with_rows(&page, heading, rows))
    });
}
