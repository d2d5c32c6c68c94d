//! The list of most read pages: its content in a whole cluster, and its address with the real program.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use serde_json::{Value, json};
use std::time::Duration;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::{READY_COORDINATOR, run};
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::client;
use tidemark_tests::traffic::history_support::{MINUTE, advance, noon, quick};

fn story(title: &str) -> Value {
    json!({ "title": title, "published_at": "2026-03-10T08:00:00Z", "section": "News" })
}

fn readers(site: &str, url: &str, count: usize, dimensions: &Value) -> Vec<Value> {
    let view = |reader| json!({ "site": site, "url": url, "visitor": format!("{url} {reader}"), "dimensions": dimensions });
    (0..count).map(view).collect()
}

fn titles(list: &Value) -> Vec<&str> {
    let pages = list["pages"].as_array().unwrap_or_else(|| panic!("{list}"));
    pages.iter().map(|page| page["title"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn made_up_events_of_a_few_senders_do_not_reach_the_list_and_it_outlasts_the_nodes() {
    let clock = noon();
    let mut cluster = Cluster::start(1, 2, clock.clone(), quick).await;
    cluster.until_history_is_read().await;
    let news = |url, count, dimensions: Value| readers("news.example", url, count, &dimensions);
    let one_sender = |url, title| vec![news(url, 1, story(title)).remove(0); 200];
    let events = [
        news("/", 90, story("Homepage")),
        news("/login", 80, json!({ "title": "Sign in" })),
        news("/storm", 30, story("Storm")),
        news("/storm", 12, story("Wind")),
        news("/derby", 20, json!({ "title": "Derby", "published_at": "2026-03-10T09:00:00Z" })),
        news("/rare", 9, story("Rare")),
        news("//other.example/", 50, story("Elsewhere")),
        news("https://other.example/a", 50, story("Elsewhere")),
        one_sender("/storm", "Forged"),
        one_sender("/forged", "Forged"),
        one_sender("/login", "Forged"),
        readers("shop.example", "/caf%C3%A9", 40, &json!({})),
        readers("shop.example", "/tea", 30, &json!({ "title": "Tea" })),
        readers("shop.example", "/caf%C3%A9", 1, &story("Forged")),
    ];
    assert_eq!(cluster.http.post("/v1/events", json!(events.concat()).to_string()).await.0, 200);
    advance(&clock, MINUTE);
    let list = async |cluster: &Cluster, parameters: &str| -> Value {
        serde_json::from_str(&cluster.http.get(&format!("/v1/most-read?{parameters}")).await.1).unwrap()
    };
    let first = list(&cluster, "site=news.example").await;
    assert_eq!(titles(&first), ["Storm", "Derby"]);
    assert_eq!(
        first["pages"][0],
        json!({ "title": "Storm", "url": "https://news.example/storm", "path": "/storm" })
    );
    assert_eq!(titles(&list(&cluster, "site=shop.example").await), ["/café", "Tea"]);
    let section = list(&cluster, "site=news.example&where=section=News&minimum=5&numbers=true").await;
    assert_eq!(titles(&section), ["Storm", "Rare"]);
    assert_eq!(section["pages"][1]["readers"], 9);
    assert_eq!(list(&cluster, "site=news.example&where=colour=red").await["code"], "invalid_argument");

    cluster.stop_node(0).await;
    advance(&clock, 30 * MINUTE);
    assert_eq!(list(&cluster, "site=news.example").await, first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_headline_is_listed_once_it_has_the_minimum_of_readers() {
    let clock = noon();
    let cluster = Cluster::start(1, 2, clock.clone(), quick).await;
    cluster.until_history_is_read().await;
    for (title, count) in [("Strom", 40), ("Storm", 12)] {
        let views = readers("news.example", "/storm", count, &story(title));
        assert_eq!(cluster.http.post("/v1/events", json!(views).to_string()).await.0, 200);
        advance(&clock, 60 * MINUTE);
    }
    for (minimum, expected) in [(12, "Storm"), (13, "Strom")] {
        let (_, list) =
            cluster.http.get(&format!("/v1/most-read?site=news.example&since=3h&minimum={minimum}")).await;
        assert_eq!(titles(&serde_json::from_str(&list).unwrap()), [expected]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_token_of_a_list_allows_only_its_question_until_it_is_revoked() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("tokens");
    let file = file.to_str().unwrap();
    let token = async |arguments: &[&str]| {
        let output = run(&[&["token"], arguments, &["--tokens", file]].concat()).await;
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    let editor = token(&["make", "--site", "news.example", "--scope", "ingest,query"]).await;
    let printed = token(&["most-read", "--site", "news.example", "--top", "3"]).await;
    let (_, public) = printed.split_once("&token=").unwrap();
    assert!(std::fs::read_to_string(file).unwrap().contains("scopes = []"), "the token has no scope");
    let node = SingleNode::start(&["--tokens", file]).await;
    let address = node.process.address(READY_COORDINATOR);
    let http = client(&address);
    let base = format!("http://{address}/v1/");
    let list = format!("{base}{}", printed.split_once("/v1/").unwrap().1);
    let until_status = async |expected: u16| {
        let poll = async {
            loop {
                let reply = http.get(&list).send().await.unwrap();
                if reply.status() == expected {
                    return reply;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, poll).await.unwrap()
    };
    let events = readers("news.example", "/storm", 10, &story("Storm"));
    assert_eq!(
        http.post(format!("{base}events")).bearer_auth(&editor).json(&events).send().await.unwrap().status(),
        200
    );
    let reply = until_status(200).await;
    assert_eq!(reply.headers()["access-control-allow-origin"], "*");
    assert!(reply.headers()["cache-control"].to_str().unwrap().starts_with("public, max-age=30"));
    assert_eq!(titles(&reply.json().await.unwrap()), ["Storm"]);

    for other in [
        list.replace("top=3", "top=4"),
        list.replace("news.example", "other.example"),
        list.replace(public, &editor),
        format!("{list}&numbers=true"),
    ] {
        assert_eq!(http.get(&other).send().await.unwrap().status(), 401, "{other}");
    }
    for (path, token, status) in [
        ("query?site=news.example", public, 401),
        ("notes?site=news.example", public, 401),
        ("notes?site=news.example", &editor, 200),
        ("notes?site=other.example", &editor, 403),
        ("alerts/test", &editor, 403),
    ] {
        assert_eq!(
            http.get(format!("{base}{path}")).bearer_auth(token).send().await.unwrap().status(),
            status,
            "{path}"
        );
    }
    token(&["revoke", public.split('_').nth(1).unwrap()]).await;
    assert_eq!(until_status(401).await.headers()["cache-control"], "no-store");
}
