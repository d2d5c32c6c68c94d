//! A link gets the facts of pages and the usual from the views in its scope.

use super::only_views::rows;
use super::{listed, share};
use crate::answers::newsroom::{self, YESTERDAY, columns, events, post};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn facts_and_the_usual_come_from_the_scope() {
    let cluster = newsroom::start().await;
    let rewritten = events("view", "/storm", 300, 1, &json!({ "title": "Rewritten", "author": "Ben" }));
    let gone = [8, 15, 22].map(|days_ago| events("view", "/gone", 10, days_ago, &json!({ "author": "Ann" })));
    post(&cluster, &[rewritten, gone.concat()].concat()).await;
    let (whole_site, _) = share(&cluster, json!({})).await;
    let (ann, _) = share(&cluster, json!({ "author": "Ann" })).await;

    // Each caller follows another one, whose facts and weeks are then in the caches.
    let everything = (json!([["Rewritten", "Ben", 420]]), json!([[460, 90, "better"]]));
    let only_ann = (json!([["Storm", "Ann", 120]]), json!([[120, 50, "better"]]));
    for (caller, (facts, usual)) in
        [("/", &everything), (ann.as_str(), &only_ann), (whole_site.as_str(), &everything)]
    {
        let parameters = "from=yesterday&groupBy=url.title,url.author&filter=url=/storm";
        assert_eq!(rows(&cluster, caller, parameters).await, *facts);
        let answer = listed(&cluster, &format!("{caller}v1/query?{YESTERDAY}&versus=usual")).await;
        assert_eq!(columns(&answer, "views usual.views verdict.views"), *usual);
        assert_eq!(rows(&cluster, caller, "from=yesterday&to=today&versus=usual").await, answer["rows"]);
    }

    for (parameters, names, expected) in [
        ("groupBy=url&filter=url.author=Ben", "url", json!([])),
        ("groupBy=author&versus=usual", "author usual.views", json!([["Ann", 50]])),
        ("measures=visitors&filter=url=/storm,/gone&versus=usual", "usual.visitors", json!([[50]])),
        ("measures=url.count,views/url.count", "url.count views/url.count", json!([[1, 120.0]])),
    ] {
        let answer = listed(&cluster, &format!("{ann}v1/query?{YESTERDAY}&{parameters}")).await;
        assert_eq!(columns(&answer, names), expected, "{parameters}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reason_names_only_what_is_in_the_scope() {
    let cluster = newsroom::start().await;
    post(&cluster, &events("view", "/whale", 900, 1, &json!({ "author": "Ben", "visit_source": "Reddit" })))
        .await;
    post(&cluster, &events("view", "/storm", 200, 1, &json!({ "author": "Ann", "visit_source": "Bing" })))
        .await;
    post(&cluster, &events("engage", "/draft", 2_000, 1, &json!({ "author": "Ann" }))).await;
    let (whole_site, _) = share(&cluster, json!({})).await;
    let (ann, _) = share(&cluster, json!({ "author": "Ann" })).await;
    for (link, source) in [(whole_site, "Reddit"), (ann, "Bing")] {
        let answer =
            listed(&cluster, &format!("{link}v1/query?{YESTERDAY}&versus=usual:why&measures=views,visitors"))
                .await;
        assert_eq!(answer["facts"]["why"][0]["culprits"][0]["value"], source, "{answer}");
        assert!(!answer.to_string().contains("draft"), "{answer}");
    }
}
