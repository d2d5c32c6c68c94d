//! Links for several sites, with goals, and with the basis of their views.

use super::new_link;
use crate::access::tenants::until;
use crate::answers::groups::{self, GROUP};
use crate::answers::newsroom::{events, post};
use crate::answers::notes::{delete, listed};
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_model::data::time::Clock as _;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, advance, noon, quick};
use tidemark_tests::traffic::owner_records::{hide, moved};

async fn share(cluster: &Cluster, sites: &str, fields: Value) -> String {
    let (status, reply) =
        cluster.http.post(&format!("/v1/shared-links?site={sites}"), new_link(fields)).await;
    assert_eq!(status, 200, "{reply}");
    reply["path"].as_str().unwrap().to_owned()
}

fn acme() -> Value {
    json!([{ "dimension": "tag", "in": ["acme"] }])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_link_of_a_group_shows_its_sites_and_each_of_them_can_revoke_it() {
    let cluster = groups::start().await;
    let link = share(&cluster, "a.example+b.example", json!({ "filters": acme() })).await;
    let query = async |sites: &str| {
        cluster.http.get(&format!("{link}v1/query?site={sites}&from=yesterday&groupBy=site")).await
    };
    for (sites, rows) in
        [("*", json!([["a.example", 40], ["b.example", 40]])), ("b.example", json!([["b.example", 40]]))]
    {
        assert_eq!(serde_json::from_str::<Value>(&query(sites).await.1).unwrap()["rows"], rows, "{sites}");
    }
    for sites in ["c.example", GROUP] {
        assert_eq!(query(sites).await.0, 403, "{sites}");
    }
    assert_eq!(listed(&cluster, "/v1/shared-links?site=c.example").await, json!({ "links": [] }));
    let listing = listed(&cluster, "/v1/shared-links?site=b.example").await;
    assert_eq!(listing["links"][0]["sites"], json!(["a.example", "b.example"]));
    delete(&cluster, "/v1/shared-links?site=b.example", &listing["links"][0]["id"]).await;
    until("the link ends", || async { query("a.example").await.0 == 401 }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_shows_the_conversions_of_its_stories_only_if_its_maker_says_so() {
    let cluster = groups::start().await;
    let without = share(&cluster, GROUP, json!({ "filters": acme() })).await;
    let link = share(&cluster, GROUP, json!({ "filters": acme(), "goals": true })).await;
    let paid = "v1/query?site=*&from=yesterday&to=today&filter=goal=Paid";
    assert_eq!(cluster.http.get(&format!("{without}{paid}")).await.0, 400);
    for route in ["v1/goals?site=*", "basis"] {
        assert_eq!(cluster.http.get(&format!("{without}{route}")).await.0, 403, "{route}");
    }
    for (question, rows) in [
        ("measures=conversions,reached_visitors", json!([[3, 80]])),
        ("measures=revenue&groupBy=currency", json!([["EUR", 2_700]])),
        ("groupBy=site,visit_story,visit_story.title", json!([["a.example", "/storm", "storm", 3]])),
        ("filter=visit_story=/derby", json!([[0]])),
        ("filter=visit_story.tag!=acme", json!([[0]])),
    ] {
        let answer = listed(&cluster, &format!("{link}{paid}&{question}")).await;
        assert_eq!(
            (&answer["rows"], &answer["facts"]["goal"]),
            (&rows, &json!("Paid")),
            "{question}: {answer}"
        );
    }
    for hidden in [
        "groupBy=url",
        "groupBy=city",
        "groupBy=visit_entry",
        "groupBy=recent_story",
        "groupBy=goal.step",
        "groupBy=kind",
        "filter=url^=/order",
        "measures=count()",
        "measures=revenue_cents",
    ] {
        let (status, text) = cluster.http.get(&format!("{link}{paid}&{hidden}")).await;
        assert!(status == 400 && text.contains("a shared link does not show"), "{hidden}: {text}");
    }
    // Other queries keep their names and their filters.
    let traffic = format!("{link}v1/query?site=*&from=yesterday&to=today");
    assert_eq!(listed(&cluster, &traffic).await["rows"], json!([[120]]));
    assert_eq!(cluster.http.get(&format!("{traffic}&groupBy=visit_story")).await.0, 400);
    let (_, goals) = cluster.http.get(&format!("{link}v1/goals?site=*")).await;
    assert!(goals.contains("Letter") && !goals.contains("signup"), "{goals}");
    assert_eq!(cluster.http.get(&format!("{link}v1/goals?site=d.example")).await.0, 403);
    assert_eq!(cluster.http.post(&format!("{link}v1/goals?site=a.example"), "{}".to_owned()).await.0, 403);

    assert_eq!(cluster.http.get(&format!("{traffic}&groupBy=site&limitPerSite=1")).await.0, 400);
    for dimension in ["referrer", "currency", "city"] {
        let fields = json!({ "filters": [{ "dimension": dimension, "in": ["x"] }], "goals": true });
        let (status, reply) = cluster.http.post("/v1/shared-links?site=a.example", new_link(fields)).await;
        assert_eq!((status, &reply["field"]), (400, &json!("goals")), "{reply}");
    }

    // The visitors of a rate confirm no address without a view.
    let whole = share(&cluster, GROUP, json!({ "goals": true })).await;
    for (prefix, visitors) in [("/sto", 80), ("/order/s", 0)] {
        let search = format!("{whole}{paid}&measures=reached_visitors&filter=visit_story^={prefix}");
        assert_eq!(listed(&cluster, &search).await["rows"], json!([[visitors]]), "{prefix}");
    }
    let reasons = listed(&cluster, &format!("{whole}{paid}&versus=usual:why")).await;
    assert!(reasons["rows"][0][0] == 10 && reasons["facts"]["why"].is_null(), "{reasons}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_tells_the_bots_corrections_and_recounts_behind_its_own_views() {
    let clock = noon();
    let cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.times.accept_late = 3 * DAY;
        node.verify_every = Some(Duration::from_millis(50));
    })
    .await;
    cluster.until_history_is_read().await;
    for (tag, times) in [("acme", 1), ("other", 10)] {
        let views = events("view", "/", 20 * times, 1, &json!({ "tag": tag }));
        let spam = events("view", "/", 5 * times, 1, &json!({ "tag": tag, "source": "spam" }));
        let bots = events("http_request", "/", 7 * times, 1, &json!({ "tag": tag, "device": "bot" }));
        post(&cluster, &[views, spam, bots].concat()).await;
    }
    let days = clock.now().minus(2 * DAY)..clock.now();
    cluster
        .set_records(
            "example.com",
            vec![hide("example.com", days, &[("source", "spam")], None), moved("example.com", "/", "/home")],
        )
        .await;
    cluster.until_committed().await;
    let filters = json!([acme()[0], { "dimension": "url", "in": ["/home"] }]);
    let link = share(&cluster, "example.com", json!({ "filters": filters, "basis": true })).await;
    let basis = async || listed(&cluster, &format!("{link}basis?from=-2d")).await;
    until("the node reports", || async { basis().await["verification"] == "equal" }).await;
    assert_eq!(basis().await["verifiedViews"], 0, "a commit waits for its recount");

    advance(&clock, MINUTE);
    post(&cluster, &[json!({ "site": "example.com", "url": "/", "dimensions": { "tag": "acme" } })]).await;
    until("the recount", || async { basis().await["verifiedViews"] != 0 }).await;
    let expected = json!({
        "views": 21, "botRequests": 7, "hiddenViews": 5, "verification": "equal", "verifiedViews": 20, "complete": true,
    });
    assert_eq!(basis().await, expected);
    assert_eq!(cluster.http.get(&format!("{link}basis?filter=source=spam")).await.0, 400);
    assert_eq!(cluster.http.get("/basis").await.0, 404);
}
