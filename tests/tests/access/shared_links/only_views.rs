//! A link shows nothing of drafts, errors and orders.

use super::{QUERY, WATCH, listed, next_event, open, share};
use crate::forms::support::{days_before, relax_timeouts, restart, until_files};
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_history::format::cold::OldEvents;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, noon};

const FIELDS: [&str; 6] = ["url", "title", "tag", "city", "campaign", "referrer"];

/// Returns a cluster with two views of `/story`. All names of its other events begin with `/secret`.
async fn site_with_secrets(schema: &Schema, time: EventTime) -> Cluster {
    let cluster = Cluster::start(1, 2, noon(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.verify_every = None;
        node.schema = schema.clone().into();
        coordinator.schema = schema.clone().into();
    })
    .await;
    cluster.until_history_is_read().await;
    let mut events = Vec::new();
    for (name, kind, request, previous_url) in [
        ("/story", "view", "page", "/story"),
        ("/story", "view", "", "/secret-draft"),
        ("/story", "engage", "", ""),
        ("/secret-draft", "http_request", "preview", ""),
        ("/secret-error", "http_request", "error", ""),
        ("/secret-order", "purchase", "", ""),
        ("/secret-404", "engage", "", ""),
        ("/secret-share", "share", "", ""),
    ] {
        let mut dimensions = json!({ "author": "Ann", "request": request, "previous_url": previous_url });
        for field in &FIELDS[1..] {
            dimensions[field] = json!(name);
        }
        events.push(json!({
            "site": "example.com", "url": name, "kind": kind, "visitor": name, "time": time.to_string(),
            "dimensions": dimensions, "values": { "engaged_ms": 1 },
        }));
    }
    assert_eq!(cluster.http.post("/v1/events", json!(events).to_string()).await.1["accepted"], events.len());
    cluster
}

/// Returns the rows of a complete answer, and checks the live answer, too.
pub(super) async fn rows(cluster: &Cluster, link: &str, parameters: &str) -> Value {
    let live = next_event(&mut open(cluster, link, &format!("{WATCH}&{parameters}")).await).await;
    let answer = listed(cluster, &format!("{link}{QUERY}&{parameters}")).await;
    assert_eq!(answer["facts"]["complete"], true, "{parameters}: {answer}");
    assert!(live.contains(&answer["rows"].to_string()), "{parameters}: {live}");
    answer["rows"].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_row_and_no_filter_has_a_name_without_a_view() {
    let defaults = Schema::default();
    let with_kind = [defaults.dimensions(), &["kind".to_owned()]].concat();
    let with_kind = Schema::new(with_kind, defaults.measures().to_vec()).unwrap();
    for (schema, scope) in [(defaults, json!({ "author": "Ann" })), (with_kind, json!({}))] {
        let cluster = site_with_secrets(&schema, noon().now().minus(MINUTE)).await;
        let (link, _) = share(&cluster, scope).await;
        for field in FIELDS {
            for (measure, number) in [("views", 2), ("visitors", 1), ("engaged_ms", 3), ("shares", 0)] {
                let parameters = format!("groupBy={field}&measures={measure}");
                let answer = listed(&cluster, &format!("{link}{QUERY}&{parameters}")).await;
                assert_eq!(answer["rows"], json!([["/story", number]]), "{parameters}");
            }
            let search = format!("{link}{QUERY}&measures=shares,visitors&granularity=1h&filter={field}^=/se");
            assert_eq!(listed(&cluster, &search).await["rows"], json!([]), "{field}");
        }
        for versus in ["usual", "usual:age", "usual:previous", "usual:share:1h"] {
            let path = format!("{link}{QUERY}&groupBy=url&measures=views,engaged_ms&versus={versus}");
            let (_, answer) = cluster.http.get(&path).await;
            assert!(answer.contains("/story") && !answer.contains("secret"), "{versus}: {answer}");
        }
        assert_eq!(rows(&cluster, &link, "groupBy=url&measures=active").await, json!([["/story", 1]]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_previous_page_needs_a_view_of_its_own() {
    let cluster = site_with_secrets(&Schema::default(), noon().now().minus(MINUTE)).await;
    let (link, _) = share(&cluster, json!({})).await;
    assert_eq!(rows(&cluster, &link, "groupBy=previous_url").await, json!([["/story", 1]]));
    assert_eq!(rows(&cluster, &link, "groupBy=previous_url.title").await, json!([["", 1], ["/story", 1]]));
    assert_eq!(open(&cluster, &link, &format!("{QUERY}&filter=previous_url^=/se")).await.status(), 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_right_guess_gets_the_answer_of_a_wrong_one() {
    let cluster = site_with_secrets(&Schema::default(), noon().now().minus(MINUTE)).await;
    let (link, _) = share(&cluster, json!({})).await;
    for (parameters, expected) in [
        ("groupBy=url&filter=previous_url=/secret-draft", json!([])),
        ("groupBy=url&filter=previous_url=https://example.com/secret-draft", json!([])),
        ("filter=previous_url=https://example.com/story,/secret-draft", json!([[1]])),
        ("filter=previous_url!=/secret-draft", json!([[2]])),
        ("filter=previous_url!=/story,/secret-draft", json!([[1]])),
        ("measures=visitors&filter=url=/story,/secret-404", json!([[1]])),
        ("measures=visitors&filter=referrer=/story,/secret-404", json!([[1]])),
        ("measures=visitors&filter=tag=/story,/secret-404", json!([[1]])),
        ("measures=visitors&groupBy=url.title&filter=url=/story,/secret-404", json!([["/story", 1]])),
        ("measures=visitors&groupBy=url&filter=url.title=/secret-404", json!([])),
        ("groupBy=url&filter=previous_url.title^=/secret", json!([])),
        ("measures=shares&filter=tag!^=/secret-s", json!([[1]])),
        ("measures=shares&filter=title!^=/secret-s", json!([[1]])),
        ("measures=engaged_ms&groupBy=url&limit=1&filter=url=/story,/secret-404", json!([["/story", 3]])),
    ] {
        assert_eq!(rows(&cluster, &link, parameters).await, expected, "{parameters}");
        let right = listed(&cluster, &format!("{link}{QUERY}&{parameters}")).await;
        let wrong =
            listed(&cluster, &format!("{link}{QUERY}&{}", parameters.replace("secret", "wrong"))).await;
        assert_eq!(right, wrong, "{parameters}");
    }
    for (group, limit, status) in
        [("url", 1_000, 400), ("previous_url", 999, 400), ("previous_url", 1_000, 200)]
    {
        let part = json!({ "dimension": "previous_url", "part": "7/1000000" });
        let query = json!({ "site": "example.com", "groupBy": [group], "limit": limit, "filters": [part] });
        assert_eq!(
            cluster.http.post(&format!("{link}v1/query"), query.to_string()).await.0,
            status,
            "{query}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn references_and_parts_reach_no_hidden_page() {
    let cluster = site_with_secrets(&Schema::default(), noon().now().minus(MINUTE)).await;
    let (link, _) = share(&cluster, json!({})).await;
    let pages = json!({ "site": "example.com", "groupBy": ["url", "url.title"], "measures": ["engaged_ms"] });
    let reference = json!({ "dimension": "url", "rowsOf": { "query": 0 } });
    let their_sum = json!({ "site": "example.com", "measures": ["engaged_ms"], "filters": [reference] });
    let mut part = pages.clone();
    part["filters"] = json!([{ "dimension": "url.title", "part": "7/1000000" }]);
    part["limit"] = json!(1);
    let screen = json!({ "queries": [pages, their_sum, part] });
    let (_, reply) = cluster.http.post(&format!("{link}v1/screen"), screen.to_string()).await;
    assert_eq!(reply["answers"][0]["rows"], json!([["/story", "/story", 3]]), "{reply}");
    assert_eq!(reply["answers"][1]["rows"], json!([[3]]), "{reply}");
    assert_eq!(reply["answers"][2]["error"]["field"], "filters", "{reply}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_on_tags_does_not_select_the_tags_beside_them() {
    let cluster = site_with_secrets(&Schema::default(), noon().now().minus(MINUTE)).await;
    let view = json!([{
        "site": "example.com", "url": "/ferry", "visitor": "bo", "time": noon().now().minus(MINUTE).to_string(),
        "dimensions": { "tag": ["ferry", "/story"] },
    }]);
    assert_eq!(cluster.http.post("/v1/events", view.to_string()).await.1["accepted"], 1);
    let (link, _) = share(&cluster, json!({})).await;
    for filter in ["tag=ferry,/secret-404", "tag^=fer"] {
        let parameters = format!("measures=views,visitors&filter={filter}");
        assert_eq!(rows(&cluster, &link, &parameters).await, json!([[1, 1]]), "{filter}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_url_has_its_cities_and_campaigns_only_by_the_hour() {
    let cluster = site_with_secrets(&Schema::default(), noon().now().minus(MINUTE)).await;
    let (link, _) = share(&cluster, json!({})).await;
    for (parameters, status) in [
        ("groupBy=url,city&granularity=1m", 400),
        ("groupBy=url.title,city&granularity=5m", 400),
        ("groupBy=city&filter=url.title=a&granularity=5m", 400),
        ("groupBy=url,city&from=-2h&versus=usual:share:55m", 400),
        ("groupBy=url,city&from=-2h&versus=usual:share:1h", 200),
        ("groupBy=campaign&filter=url=/story&granularity=5m", 400),
        ("groupBy=url&filter=visit_campaign=a&granularity=5m", 400),
        ("groupBy=url,city&from=2026-03-10T10:05:00Z&to=2026-03-10T11:00:00Z", 400),
        ("groupBy=url,city&from=2026-03-10T10:00:00Z&to=2026-03-10T11:00:00Z", 200),
        ("groupBy=city&filter=url=/story&from=2026-03-10T10:05:00Z&to=2026-03-10T10:10:00Z", 400),
        ("groupBy=url,city&measures=active&from=-2h", 400),
        ("groupBy=url,city&measures=reading&from=-2h", 400),
        ("groupBy=url&filter=city=a&from=-30m", 400),
        ("groupBy=url&filter=city=a&measures=reading&from=-2h", 400),
        ("groupBy=url,city,campaign&granularity=1h", 200),
        ("groupBy=city,campaign&granularity=1m", 200),
    ] {
        for route in [QUERY, WATCH] {
            let reply = open(&cluster, &link, &format!("{route}&{parameters}")).await;
            assert_eq!(reply.status(), status, "{route}&{parameters}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_shows_the_total_of_imported_views_and_none_of_their_pages() {
    let cluster = site_with_secrets(&Schema::default(), noon().now().minus(MINUTE)).await;
    let (link, _) = share(&cluster, json!({})).await;
    for (parameters, status) in [("versus=week", 200), ("groupBy=url", 400), ("filter=url=/a", 400)] {
        let reply = open(&cluster, &link, &format!("{QUERY}&measures=imported_views&{parameters}")).await;
        assert_eq!(reply.status(), status, "{parameters}");
    }

    let imported = json!({"site": "example.com", "url": "/a", "kind": "imported", "time": noon().now().minus(MINUTE).to_string(), "values": {"imported_views": 584}});
    assert_eq!(cluster.http.post("/v1/events", imported.to_string()).await.0, 200);
    let (of_author, _) = share(&cluster, json!({"author": "Ann"})).await;
    for (link, rows) in [(link, "[[584]]"), (of_author, "[[1]]")] {
        let [once, live] = [QUERY, WATCH].map(|route| format!("{route}&measures=imported_views"));
        let answer = open(&cluster, &link, &once).await.text().await.unwrap();
        assert!(answer.contains(rows), "{answer}");
        let event = next_event(&mut open(&cluster, &link, &live).await).await;
        assert!(event.contains(rows), "{event}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn days_with_only_totals_show_the_names_with_a_view() {
    let day = days_before(noon().now(), 40);
    let mut cluster = site_with_secrets(&Schema::default(), day).await;
    cluster.until_committed().await;
    restart(&mut cluster, 1, |node| {
        node.compact_after = Duration::ZERO;
        node.retention.raw = Some(DAY);
        node.old_events = [("example.com".to_owned(), OldEvents::Totals)].into();
    })
    .await;
    until_files(&cluster.folder.path().join("history"), "replacements", 3).await;
    restart(&mut cluster, 1, |_| {}).await;
    let range = format!("from={day}&to={}", day.plus(DAY));
    assert_eq!(listed(&cluster, &format!("/{QUERY}&{range}&groupBy=kind")).await["facts"]["complete"], false);

    let (link, _) = share(&cluster, json!({})).await;
    for (parameters, expected) in [
        ("groupBy=title", json!([["/story", 2]])),
        ("groupBy=city&measures=visitors", json!([["/story", 1]])),
        ("filter=city=/secret-order&measures=visitors", json!([])),
        ("filter=url=/story,/secret-order&measures=engaged_ms", json!([[3]])),
        ("filter=url!=/secret-order&measures=engaged_ms", json!([[8]])),
        ("filter=title^=/s&measures=engaged_ms", json!([[3]])),
    ] {
        assert_eq!(rows(&cluster, &link, &format!("{range}&{parameters}")).await, expected, "{parameters}");
    }
}
