//! `tidemark mcp` as a process: the rules of its port, and the agreement of its tools with the coordinator.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use axum::http::StatusCode;
use axum::{Json, Router};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tidemark_proto::v1;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, run};
use tidemark_tests::clusters::secured::Secured;
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::client;
use tokio::net::TcpListener;

const READY: &str = "listening for assistants";

/// Process of `tidemark mcp --listen`.
pub(crate) struct McpProcess(Process);

impl McpProcess {
    pub(crate) async fn start(coordinator: &str, flags: &[&str]) -> Self {
        let fixed = ["mcp", "--listen", "127.0.0.1:0", "--at", coordinator];
        Self(Process::start(&[&fixed, flags].concat(), READY).await.unwrap())
    }

    async fn post(&self, headers: &[(&str, &str)], method: &str, params: Value) -> (u16, Value) {
        let address = self.0.address(READY);
        let mut request = client(&address).post(format!("http://{address}/mcp"));
        for &(name, value) in [("accept", "application/json, text/event-stream")].iter().chain(headers) {
            request = request.header(name, value);
        }
        let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
        let reply = request.json(&body).send().await.unwrap();
        (reply.status().as_u16(), reply.json().await.unwrap_or_default())
    }

    /// Returns the result of a tool.
    pub(crate) async fn call(&self, headers: &[(&str, &str)], tool: &str, arguments: Value) -> Value {
        let (status, reply) =
            self.post(headers, "tools/call", json!({ "name": tool, "arguments": arguments })).await;
        assert_eq!(status, 200, "{reply}");
        reply["result"].clone()
    }
}

fn names(object: &Value) -> BTreeSet<&str> {
    object.as_object().unwrap().keys().map(String::as_str).collect()
}

#[tokio::test]
async fn a_request_has_the_rights_of_its_own_token_and_never_those_of_the_process() {
    let secured = Secured::with_certificates(&["127.0.0.1"]).with_token();
    let bearer = format!("Bearer {}", secured.make_token(&["--site", "ours.example", "--scope", "query"]));
    let own_token = secured.folder().join("own-token");
    std::fs::write(&own_token, secured.token()).unwrap();
    let node = SingleNode::start(&["--tokens", secured.tokens().to_str().unwrap()]).await;
    let coordinator = node.process.address(READY_COORDINATOR);
    let mcp = McpProcess::start(&coordinator, &["--token-file", own_token.to_str().unwrap()]).await;
    let with_token = [("authorization", bearer.as_str())];
    let filter = json!({ "dimension": "url", "prefix": "/", "in": null, "notIn": [], "suffix": "" });
    let with_empty = json!({ "site": "ours.example", "groupBy": null, "limit": 0, "filters": [filter] });
    for (headers, tool, arguments, expected) in [
        (&with_token[..], "query", with_empty, "RUNNING"),
        (&with_token[..], "query", json!({ "site": "theirs.example" }), "ERROR (permission_denied)"),
        (&with_token[..], "alerts", json!({ "site": "theirs.example" }), "ERROR (permission_denied)"),
        (&[][..], "query", json!({ "site": "ours.example" }), "ERROR (unauthenticated)"),
        (&[][..], "sites", json!({}), "ERROR (unauthenticated)"),
    ] {
        let result = mcp.call(headers, tool, arguments).await;
        assert!(result["content"][0]["text"].as_str().unwrap().contains(expected), "{tool}: {result}");
    }
    node.process.kill().await;
    let result = mcp.call(&with_token, "schema", json!({})).await;
    assert!(result["isError"] == true && result.to_string().contains("check --at"), "{result}");
    assert_eq!(mcp.0.terminate().await, Some(0));
}

#[tokio::test]
async fn the_port_refuses_pages_foreign_names_and_unsafe_settings() {
    let node = SingleNode::start(&[]).await;
    let coordinator = node.process.address(READY_COORDINATOR);
    let mcp = McpProcess::start(&coordinator, &[]).await;
    for (header, expected) in [
        (("host", "localhost:8300"), 200),
        (("host", "rebound.example:8300"), 403),
        (("origin", "https://foreign.example"), 403),
        (("origin", "null"), 403),
    ] {
        assert_eq!(mcp.post(&[header], "tools/list", json!({})).await.0, expected, "{header:?}");
    }
    let secured = Secured::with_certificates(&["127.0.0.1"]).with_token();
    let tokens = secured.tokens().display().to_string();
    let not_loopback = coordinator.replace("127.0.0.1", "0.0.0.0");
    for (flags, expected) in [
        (&["--at", &coordinator, "--listen", "0.0.0.0:0"][..], "give --tls DIR and --tokens FILE"),
        (&["--at", &coordinator, "--listen", "127.0.0.1:0", "--tokens", &tokens], "asks for no token"),
        (&["--at", &not_loopback, "--listen", "127.0.0.1:0"], "use https://"),
        (&["--at", &coordinator, "--tokens", &tokens], "give --listen"),
    ] {
        let output = run(&[&["mcp"], flags].concat()).await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && error.contains(expected), "{flags:?}: {error}");
    }
    let without_input = run(&["mcp", "--at", &coordinator]).await;
    assert!(without_input.status.success() && without_input.stdout.is_empty(), "{without_input:?}");
}

#[tokio::test]
async fn the_tools_describe_every_field_of_a_query_and_every_default_measure() {
    let node = SingleNode::start(&[]).await;
    let mcp = McpProcess::start(&node.process.address(READY_COORDINATOR), &[]).await;
    let (_, reply) = mcp.post(&[], "tools/list", json!({})).await;
    let tools = reply["result"]["tools"].as_array().unwrap();
    let compare = tools.iter().find(|tool| tool["name"] == "compare").unwrap();
    let fields = &compare["inputSchema"]["properties"];
    assert_eq!(
        names(fields),
        &names(&json!(v1::Query::default())) - &BTreeSet::from(["uncorrected", "limitPerSite"])
    );
    let filter = json!(v1::Filter::default());
    // These are for exports in pages, and for the dashboard.
    let expected = &names(&filter) - &BTreeSet::from(["part", "rowsOf", "containsAnyCase"]);
    assert_eq!(names(&fields["filters"]["items"]["properties"]), expected);
    let schema = mcp.call(&[], "schema", json!({})).await;
    let lists = ["measures", "pageMeasures", "goalMeasures"].map(|list| &schema["structuredContent"][list]);
    for measure in lists.into_iter().flat_map(|list| list.as_array().unwrap()) {
        assert!(measure["meaning"].is_string(), "{measure}");
    }
}

/// Plays a coordinator that has verdicts, and refuses reasons or never finds them.
async fn answer_without_reasons(Json(query): Json<Value>) -> (StatusCode, Json<Value>) {
    if query["versus"] == "usual" {
        let answer = json!({ "columns": ["views", "verdict.views"], "rows": [[90, "better"]], "facts": { "complete": true } });
        return (StatusCode::OK, Json(answer));
    }
    if query["site"] == "slow.example" {
        std::future::pending::<()>().await;
    }
    (
        StatusCode::BAD_REQUEST,
        Json(json!({ "code": "invalid_argument", "field": "versus", "message": "is unknown" })),
    )
}

#[tokio::test]
async fn a_verdict_stands_if_its_reason_is_refused_or_slow() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let routes = Router::new()
        .route("/v1/query", axum::routing::post(answer_without_reasons))
        .fallback(|| async { "{}" });
    tokio::spawn(async move { axum::serve(listener, routes).await });
    let mcp = McpProcess::start(&address, &[]).await;
    for site in ["old.example", "slow.example"] {
        let result = mcp.call(&[], "compare", json!({ "site": site, "versus": "usual" })).await;
        assert_eq!(result["structuredContent"]["rows"], json!([[90, "better"]]), "{result}");
    }
}
