//! Personal names outside the schema need the scope `events`, on every route.

use super::{A, B, McpProcess, Tenants, reply};
use reqwest::Method;
use serde_json::json;
use tidemark_client::{Credential, Dialer, open};
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_tests::clusters::processes::READY_COORDINATOR;
use tidemark_tests::clusters::secured::Secured;
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::until_ready;
use tonic::Code;

/// Returns a node with one event. The token `numbers` has only the scope `query`.
async fn shop(flags: &[&str]) -> Tenants {
    let secured = Secured::with_certificates(&["127.0.0.1"]);
    let tokens = [("*", "ingest,query,events"), ("numbers", "query")]
        .map(|(name, scopes)| (name, secured.make_token(&["--site", "*", "--scope", scopes])));
    let node = SingleNode::start(&[&["--tokens", secured.tokens().to_str().unwrap()], flags].concat()).await;
    let address = node.process.address(READY_COORDINATOR);
    until_ready(std::slice::from_ref(&address)).await;
    let shop = Tenants { secured, tokens: tokens.into(), node, address };
    let event = json!({
        "site": A, "url": "/", "values": { "customer_id": 4711, "tax": 19 },
        "dimensions": { "email": "ann@example.com", "contact": "ann@example.com", "plan": "gold", "product_name": "Lamp" },
    });
    assert_eq!(shop.post("*", "events", event).await["accepted"], 1);
    shop
}

/// Returns the observations of a check about personal values.
async fn personal_findings(shop: &Tenants) -> Vec<String> {
    let report = shop.get("*", "check?site=a.example").await;
    assert!(!report["findings"].to_string().contains("ann@"), "{report}");
    let findings =
        report["findings"].as_array().unwrap().iter().filter(|finding| finding["name"] == "personal-values");
    findings.map(|finding| finding["problem"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn a_token_for_queries_reads_no_personal_name() {
    let shop = shop(&[]).await;
    shop.post("*", "goals?site=a.example", json!({ "name": "Home", "url": "/" })).await;
    for parameters in [
        "site=a.example&groupBy=more.email",
        "site=*&groupBy=url,more.E-Mail",
        "site=a.example&filter=more.email^=a",
        "site=a.example&measures=distribution(customer_id).max",
        "site=a.example&measures=sum(customer_id,view)/views",
        "site=a.example&groupBy=url.title,more.email",
        "site=a.example&filter=goal=Home&measures=sum(customer_id)/conversions",
        "site=a.example&filter=more.email^=a&versus=usual",
    ] {
        for route in [
            "query?",
            "watch?",
            "explain?",
            "query?format=csv&limit=all&",
            "query?format=parquet&",
            "query?format=arrow&",
        ] {
            let path = format!("{route}{parameters}");
            // A live answer stays open, so the second caller could share it.
            let permitted =
                shop.request(Method::GET, &path).bearer_auth(&shop.tokens["*"]).send().await.unwrap();
            assert_eq!(permitted.status(), 200, "{path}");
            let refused =
                shop.request(Method::GET, &path).bearer_auth(&shop.tokens["numbers"]).send().await.unwrap();
            assert_eq!(refused.status(), 403, "{path}");
            assert!(refused.text().await.unwrap().contains("the scope events"), "{path}");
        }
    }
    let addresses = json!({ "site": A, "groupBy": ["more.email"] });
    let guess = json!({ "site": A, "filters": [{ "dimension": "more.contact", "rowsOf": { "column": "more.email" } }] });
    let screen = shop.post("numbers", "screen", json!({ "queries": [addresses, guess] })).await.to_string();
    assert!(screen.contains("the scope events") && !screen.contains("rows"), "{screen}");

    let token = &shop.tokens["numbers"];
    let list = format!("most-read?site=a.example&where=more.email^=a&token={token}");
    assert_eq!(shop.get("numbers", &list).await["code"], "unauthenticated");

    let dialer = Dialer { tls: None, credential: Credential::token(token) };
    let mut grpc = AnalyticsClient::new(open(&format!("http://{}", shop.address), &dialer).await.unwrap());
    let query =
        v1::Query { site: A.to_owned(), group_by: vec!["more.email".to_owned()], ..v1::Query::default() };
    assert_eq!(grpc.query(query.clone()).await.unwrap_err().code(), Code::PermissionDenied);
    let subscriptions = vec![v1::Subscription { query: Some(query), ..v1::Subscription::default() }];
    assert_eq!(
        grpc.subscribe(v1::SubscribeRequest { subscriptions, screen: false }).await.unwrap_err().code(),
        Code::PermissionDenied
    );

    let mcp = McpProcess::start(&shop.address, &["--tokens", shop.secured.tokens().to_str().unwrap()]).await;
    let bearer = format!("Bearer {token}");
    for (name, expected) in [("more.email", "permission_denied"), ("more.plan", "gold")] {
        let result =
            mcp.call(&[("authorization", &bearer)], "query", json!({ "site": A, "groupBy": [name] })).await;
        assert!(result.to_string().contains(expected), "{result}");
    }

    let others = shop
        .get("numbers", "query?site=a.example&groupBy=more.plan,more.product_name&measures=sum(tax)")
        .await;
    assert_eq!(others["rows"], json!([["gold", "Lamp", 19]]));
    assert_eq!(
        personal_findings(&shop).await,
        [
            "Everyone with the scope query can read \"more.contact\", whose values look like mail addresses: 1 event."
        ]
    );
}

#[tokio::test]
async fn the_dimensions_of_a_site_are_those_that_the_token_may_read() {
    let shop = shop(&["--query-fields", "plan,tax"]).await;
    let path = "dimensions?site=a.example";
    assert_eq!(shop.get("numbers", path).await["dimensions"], json!(["more.plan"]));
    let all = json!(["more.contact", "more.email", "more.plan", "more.product_name"]);
    assert_eq!(shop.get("*", path).await["dimensions"], all);
    for number in 0..51 {
        let event = json!({ "site": B, "url": "/", "dimensions": { format!("d{number}"): "x" } });
        assert_eq!(shop.post("*", "events", event).await["accepted"], 1);
    }
    let many = shop.get("*", &format!("dimensions?site={B}")).await;
    assert_eq!((many["dimensions"].as_array().unwrap().len(), &many["complete"]), (50, &json!(false)));
}

#[tokio::test]
async fn a_list_limits_only_the_names_that_the_schema_lacks() {
    let shop = shop(&["--query-fields", "plan", "--add-dimensions", "email"]).await;
    for (parameters, is_readable) in [
        ("groupBy=more.plan,kind&measures=count(signup),sum(revenue_cents)", true),
        ("groupBy=email", true),
        ("groupBy=more.email", true),
        ("groupBy=more.contact", false),
        ("groupBy=url,more.(names)", false),
        ("measures=sum(tax)", false),
    ] {
        let path = format!("query?site=a.example&{parameters}");
        assert!(shop.get("*", &path).await["rows"].is_array(), "{path}");
        let answer = shop.get("numbers", &path).await;
        assert_eq!(answer["rows"].is_array(), is_readable, "{path}: {answer}");
        assert!(is_readable || answer.to_string().contains("query_fields"), "{path}: {answer}");
    }
    let findings = personal_findings(&shop).await;
    assert!(findings.len() == 1 && findings[0].contains("\"email\""), "{findings:?}");
}

#[tokio::test]
async fn a_person_reads_personal_names_of_the_sites_whose_events_a_group_sees() {
    let flags = r#"--proxy-addresses 127.0.0.1 --proxy-user-header x-user --proxy-groups-header x-groups
        --groups editors={sites=["*"]} --groups support={sites=["a.example"],events=true}"#;
    let shop = shop(&Vec::from_iter(flags.split_whitespace())).await;
    for (groups, site, is_readable) in [
        ("editors", A, false),
        ("support", A, true),
        ("editors,support", A, true),
        ("editors,support", B, false),
        ("editors,support", "*", false),
    ] {
        let request = shop.request(Method::GET, &format!("query?site={site}&groupBy=more.email"));
        let answer = reply(request.header("x-user", "ben").header("x-groups", groups)).await;
        let expected = if is_readable { "ann@example.com" } else { "is personal data" };
        assert!(answer.to_string().contains(expected), "{groups} {site}: {answer}");
    }
}
