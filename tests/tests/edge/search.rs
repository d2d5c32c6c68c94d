//! Terms of a site's own search.

use super::rig::{PAGE, TestEdge};
use serde_json::json;
use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_model::owner::Content;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terms_count_only_after_an_owner_has_named_their_parameter() {
    let rig = TestEdge::start().await;
    let views = AtomicU64::new(0);
    let search = async || {
        let number = views.fetch_add(1, Ordering::Relaxed) + 1;
        let url = format!("{PAGE}/search?q=Ferry+times&n={number}");
        let markup = json!({ "meta": [["html:title", "Results for Ferry times"]] });
        let events = json!([{ "url": url, "markup": markup }, { "url": url, "kind": "share" }]);
        TestEdge::status(rig.beacon(&json!({ "site": "shop.example", "events": events }))).await;
        rig.rows(number, &["views", "shares"], &["url", "site_search"]).await
    };
    assert_eq!(json!(search().await), json!([["/search", "", 1, 1]]));

    let site =
        v1::AddedSite { timezone: "UTC".to_owned(), origins: Vec::new(), search_parameter: "q".to_owned() };
    rig.cluster.as_ref().unwrap().set_records("shop.example", vec![Content::Site(site)]).await;
    until("the edge knows the parameter", WAIT_TIMEOUT, || async {
        let rows = json!(search().await);
        let has_term = rows.as_array().unwrap().contains(&json!(["/search", "ferry times", 1, 0]));
        (!has_term).then(|| rows.to_string())
    })
    .await;
    let titles = json!(rig.rows(views.load(Ordering::Relaxed), &["views"], &["site_search", "title"]).await);
    assert!(titles.as_array().unwrap().contains(&json!(["ferry times", "", 1])), "{titles}");
}
