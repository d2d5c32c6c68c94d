//! No query through a link depends on an event outside of the link's filters.
//!
//! Two sites have all events. For each link, two twin sites have only those that pass its filters. The same link must give the same answers for both,
//! whether it has one of its two sites or both.

use super::{new_link, next_event, open};
use crate::answers::newsroom::post;
use serde_json::{Value, json};
use tidemark_model::data::frames::dictionary::mix;
use tidemark_model::data::time::Clock as _;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, noon, quick};

const WHOLE: &str = "whole";
const LINKS: u64 = 10;
const QUERIES: u64 = 30;
/// Fields of a page, and of a reader. A link hides the last one.
const FIELDS: [&str; 8] =
    ["url", "author", "section", "tag", "device", "campaign", "visit_source", "more.plan"];
const GROUPS: [&str; 9] =
    ["", "url", "url,url.title", "url.author", "author", "tag", "device", "visit_source", "title"];
const MEASURES: [&str; 6] =
    ["views", "views,visitors", "engaged_ms", "views,url.count", "load_ms.p95,bounce_rate", "visits,shares"];
const COMPARISONS: [&str; 7] = ["", "", "week", "usual", "usual:why", "usual:age", "usual:sum"];

/// Seeded choices.
struct Choices(u64);

impl Choices {
    fn below(&mut self, end: u64) -> u64 {
        self.0 += 1;
        mix(self.0) % end
    }

    fn among<'a>(&mut self, names: &[&'a str]) -> &'a str {
        names[self.below(names.len() as u64) as usize]
    }

    fn value(&mut self, field: &str) -> String {
        value(field, self.below(3))
    }
}

fn value(field: &str, number: u64) -> String {
    if field == "url" { format!("/{number}") } else { format!("{field} {number}") }
}

/// Returns the events of yesterday and of the same day in earlier weeks. Yesterday, the first source has a surge.
fn events(choices: &mut Choices) -> Vec<Value> {
    let mut events = Vec::new();
    for (days_ago, count) in [(1, 500), (8, 200), (15, 200), (22, 200), (23, 200)] {
        for at in 0..count {
            let page = choices.below(14);
            let time = noon().now().minus(days_ago * DAY + choices.below(300) as u32 * MINUTE);
            let source = if at >= 200 { value("visit_source", 0) } else { choices.value("visit_source") };
            let dimensions = json!({
                "title": value("title", page), "author": value("author", page % 3), "section": value("section", page / 5),
                "tag": value("tag", page % 4), "published_at": noon().now().minus(2 * DAY).to_string(),
                "device": choices.value("device"), "campaign": choices.value("campaign"),
                "visit_source": source, "plan": choices.value("more.plan"),
            });
            let view = json!({
                "url": value("url", page), "time": time.to_string(), "visitor": choices.below(150).to_string(),
                "dimensions": dimensions, "values": { "load_ms": choices.below(900), "visit_start": 1, "visit_view": 1 },
            });
            let mut reading = view.clone();
            reading["kind"] = json!("engage");
            reading["values"] = json!({ "engaged_ms": choices.below(9_000) });
            events.extend([view, reading]);
        }
    }
    events
}

fn any_filter(field: &str, choices: &mut Choices) -> Value {
    let values = [choices.value(field), choices.value(field)];
    match choices.below(3) {
        0 => json!({ "dimension": field, "in": values }),
        1 => json!({ "dimension": field, "notIn": [values[0], value(field, 99)] }),
        _ => json!({ "dimension": field, "containsAnyCase": choices.below(3).to_string() }),
    }
}

fn passes(event: &Value, filter: &Value) -> bool {
    let name = filter["dimension"].as_str().unwrap().trim_start_matches("more.");
    let value = if name == "url" { &event["url"] } else { &event["dimensions"][name] };
    match (filter["in"].as_array(), filter["notIn"].as_array()) {
        (Some(listed), _) => listed.contains(value),
        (_, Some(listed)) => !listed.contains(value),
        _ => value.as_str().unwrap().contains(filter["containsAnyCase"].as_str().unwrap()),
    }
}

fn any_query(choices: &mut Choices) -> String {
    let mut parameters = vec![
        "from=yesterday&to=today".to_owned(),
        format!("granularity={}", choices.among(&["all", "all", "1h"])),
        format!("measures={}", choices.among(&MEASURES)),
    ];
    for (name, options) in [("groupBy", &GROUPS[..]), ("versus", &COMPARISONS)] {
        let option = choices.among(options);
        parameters.extend((!option.is_empty()).then(|| format!("{name}={option}")));
    }
    for _ in 0..choices.below(3) {
        let field = choices.among(&FIELDS[..7]);
        parameters.push(format!("filter={field}{}{}", choices.among(&["=", "!="]), choices.value(field)));
    }
    parameters.join("&")
}

/// Returns the first sites of a name, as a list.
fn sites(name: &str, count: u64) -> String {
    Vec::from_iter((0..count).map(|at| format!("{at}.{name}.example"))).join("+")
}

/// Sends each event to one of the two sites of a name.
async fn send(cluster: &Cluster, name: &str, mut events: Vec<Value>) {
    for event in &mut events {
        let number: u64 = event["visitor"].as_str().unwrap().parse().unwrap();
        event["site"] = json!(format!("{}.{name}.example", u64::from(number.is_multiple_of(4))));
    }
    for batch in events.chunks(1_000) {
        post(cluster, batch).await;
    }
}

async fn share(cluster: &Cluster, site: &str, filters: &[Value]) -> String {
    let path = format!("/v1/shared-links?site={site}");
    let (status, reply) = cluster.http.post(&path, new_link(json!({ "filters": filters }))).await;
    assert_eq!(status, 200, "{filters:?}: {reply}");
    reply["path"].as_str().unwrap().to_owned()
}

/// Returns the rows and reasons of an answer, or the message of a refusal.
async fn ask(cluster: &Cluster, link: &str, site: &str, query: &str, is_live: bool) -> Value {
    let route = if is_live { "watch" } else { "query" };
    let mut reply = open(cluster, link, &format!("v1/{route}?site={site}&{query}")).await;
    let text = if is_live && reply.status() == 200 {
        next_event(&mut reply).await.split_once("data: ").unwrap().1.lines().next().unwrap().to_owned()
    } else {
        reply.text().await.unwrap()
    };
    let answer: Value = serde_json::from_str(&text).unwrap();
    json!({ "rows": answer["rows"], "why": answer["facts"]["why"], "message": answer["message"] })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_queries_through_random_links_find_no_event_outside_their_filters() {
    let cluster = Cluster::start(1, 2, noon(), |node, coordinator| {
        quick(node, coordinator);
        node.times.accept_late = 25 * DAY;
        coordinator.ingest_timeout = WAIT_TIMEOUT;
        coordinator.query_timeout = WAIT_TIMEOUT;
    })
    .await;
    cluster.until_history_is_read().await;
    let mut choices = Choices(0);
    let all = events(&mut choices);
    send(&cluster, WHOLE, all.clone()).await;
    let mut twins = Vec::new();
    for number in 0..LINKS {
        let fields = [number, number + 3].map(|at| FIELDS[at as usize % FIELDS.len()]);
        let count = 1 + choices.below(2) as usize;
        let filters = Vec::from_iter(fields[..count].iter().map(|field| any_filter(field, &mut choices)));
        let inside = all.iter().filter(|event| filters.iter().all(|filter| passes(event, filter)));
        let site = format!("twin-{number}");
        send(&cluster, &site, inside.cloned().collect()).await;
        twins.push(([WHOLE, &site].map(|name| sites(name, 1 + number % 2)), filters));
    }
    cluster.until_committed().await;

    let mut with_rows = 0;
    for ([whole, twin], filters) in twins {
        let link = share(&cluster, &whole, &filters).await;
        let twin_link = share(&cluster, &twin, &filters).await;
        for _ in 0..QUERIES {
            let query = any_query(&mut choices);
            let is_live = choices.below(6) == 0;
            let answer = ask(&cluster, &link, "*", &query, is_live).await;
            assert_eq!(
                answer,
                ask(&cluster, &twin_link, &twin, &query, is_live).await,
                "{filters:?}: {query}"
            );
            with_rows += u64::from(answer["rows"].as_array().is_some_and(|rows| !rows.is_empty()));
        }
    }
    assert!(with_rows > LINKS * QUERIES / 3, "only {with_rows} answers have rows");
}
