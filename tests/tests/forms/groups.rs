//! A list of sites answers like one site that has all their events, in every form of storage. Its neighbours in the files change nothing.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::runner::Case;
use super::support::{clock, days_before, relax_timeouts};
use crate::answers::newsroom::post;
use crate::answers::notes::listed;
use serde_json::{Value, json};
use tidemark_model::data::frames::dictionary::mix;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{DAY, MINUTE};
use tidemark_tests::traffic::owner_records::{hide, moved};

const MEMBERS: [&str; 3] = ["a.example", "c.example", "xn--bcher-kva.example"];
const GROUP: &str = "c.example+bücher.example+www.a.example";
/// Sorts between the members.
const STRANGER: &str = "b.example";
const TWIN: &str = "twin.example";

/// Returns the seeded events of a site. Sites share their URLs, and none of their visitors.
fn events(site: &str, seed: u64, day: EventTime) -> Vec<Value> {
    let mut events = Vec::new();
    for at in 0..150 {
        let below = |end: u64, salt: u64| mix(seed << 32 | at << 8 | salt) % end;
        let source = if at % 10 == 0 { "spam".to_owned() } else { format!("source {}", below(4 + seed, 0)) };
        events.push(json!({
            "site": site, "url": format!("/{}", below(9, 1)), "time": day.plus(below(600, 2) as u32 * MINUTE).to_string(),
            "visitor": format!("{seed} {}", below(40, 3)), "values": { "load_ms": below(900, 4) },
            "dimensions": { "source": source, "author": format!("author {}", below(3, 5)) },
        }));
    }
    events
}

async fn ask(cluster: &Cluster, sites: &str, question: &str) -> Value {
    let answer = listed(cluster, &format!("/v1/query?site={sites}&from=-99d&{question}")).await;
    assert_eq!(answer["facts"]["complete"], true, "{question}: {answer}");
    answer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_sites_answers_like_one_site_with_all_their_events() {
    let mut cluster = Cluster::start(2, 8, clock(), relax_timeouts).await;
    let day = days_before(clock().now(), 50);
    for (seed, site) in (0..).zip(MEMBERS) {
        let mut own = events(site, seed, day);
        post(&cluster, &own).await;
        // The twin has the events as the corrections leave them.
        own.retain(|event| site != MEMBERS[0] || event["dimensions"]["source"] != "spam");
        for event in &mut own {
            event["site"] = json!(TWIN);
            if site == MEMBERS[1] && event["url"] == "/0" {
                event["url"] = json!("/1");
            }
        }
        post(&cluster, &own).await;
    }
    post(&cluster, &events(STRANGER, 9, day)).await;
    let spam = |site| hide(site, day..day.plus(DAY), &[("source", "spam")], None);
    let corrections = [
        (MEMBERS[0], spam(MEMBERS[0])),
        (MEMBERS[1], moved(MEMBERS[1], "/0", "/1")),
        (STRANGER, spam(STRANGER)),
    ];
    cluster.set_records_of_sites(corrections.into()).await;

    let check = async |cluster: &Cluster, _| {
        for question in [
            "measures=views,visitors,load_ms.p95",
            "measures=views,visitors&granularity=1d",
            "measures=views,visitors&groupBy=url",
            "measures=views&groupBy=url&limit=2",
            "measures=views,visitors&groupBy=source&limit=3",
            "measures=views&groupBy=author&filter=url=/1&filter=source!=spam",
        ] {
            let answer = ask(cluster, GROUP, question).await;
            assert_eq!(answer["rows"], ask(cluster, TWIN, question).await["rows"], "{question}");
        }
        let by_site = ask(cluster, GROUP, "measures=views&groupBy=site").await;
        assert_eq!(by_site["rows"], json!([["bücher.example", 150], ["c.example", 150], ["a.example", 135]]));
        assert_eq!(by_site["facts"]["corrections"][0]["ids"], json!(["0"]), "{by_site}");
        assert_eq!(by_site["facts"]["corrections"].as_array().unwrap().len(), 1, "{by_site}");

        let first_pages = ask(cluster, GROUP, "measures=views&groupBy=site,url&limitPerSite=2").await;
        let mut late = 0;
        for site in ["a.example", "bücher.example", "c.example"] {
            let own = ask(cluster, site, "measures=views&groupBy=site,url&limit=2").await;
            let rows = first_pages["rows"].as_array().unwrap().iter().filter(|row| row[0] == site);
            assert_eq!(rows.cloned().collect::<Value>(), own["rows"], "{site}");
            late += own["facts"]["late"].as_u64().unwrap();
        }
        assert_eq!(by_site["facts"]["late"], late);
    };
    Case::ONE_DAY.run(&mut cluster, check).await;
}

/// Returns seeded views of a site whose size grows with its seed. Sites share their URLs, and editors change headlines and authors.
fn stated_views(site: &str, seed: u64, day: EventTime) -> Vec<Value> {
    let mut events = Vec::new();
    for at in 0..(2 + seed * seed / 2) {
        let below = |end: u64, salt: u64| mix(seed << 32 | at << 8 | salt) % end;
        let page = below(9, 1);
        let authors = [json!("Ann"), json!(["Ann", site])];
        events.push(json!({
            "site": site, "url": format!("/{page}"), "time": day.plus(below(600, 2) as u32 * MINUTE).to_string(),
            "visitor": format!("{seed} {}", below(40, 3)),
            "dimensions": { "title": format!("{site} {page} {}", below(1 + page % 2, 4)), "author": authors[below(2, 5) as usize] },
        }));
    }
    events
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_of_many_sites_has_its_own_first_pages_and_headlines() {
    let mut cluster = Cluster::start(2, 8, clock(), relax_timeouts).await;
    let day = days_before(clock().now(), 50);
    let sites = Vec::from_iter(
        (1..20).map(|number| format!("{number}.example")).chain(["bücher.example".to_owned()]),
    );
    for (seed, site) in (0..).zip(&sites) {
        post(&cluster, &stated_views(site, seed, day)).await;
    }
    // These pages fill the first answer for all sites, so the smallest ones are asked again.
    let time = day.to_string();
    let archive = (0..1_500).map(|view| {
        let url = format!("/archive/{}", view / 3);
        json!({ "site": "18.example", "url": url, "time": time, "dimensions": { "title": "18.example archive" } })
    });
    post(&cluster, &Vec::from_iter(archive)).await;
    cluster.set_records_of_sites([("19.example", moved("19.example", "/0", "/1"))].into()).await;

    let check = async |cluster: &Cluster, _| {
        let pages = "measures=views&groupBy=site,url,url.title,url.author";
        let together = ask(cluster, "*", &format!("{pages}&limitPerSite=2&limit=100")).await;
        let mut late = 0;
        for site in &sites {
            let own = ask(cluster, site, &format!("{pages}&limit=2")).await;
            let rows = together["rows"].as_array().unwrap().iter().filter(|row| row[0] == *site);
            assert_eq!(rows.cloned().collect::<Value>(), own["rows"], "{site}");
            assert!(own["rows"][0][2].as_str().unwrap().starts_with(site), "{own}");
            late += own["facts"]["late"].as_u64().unwrap();
        }
        assert_eq!(together["facts"]["late"], late);
    };
    Case::ONE_DAY.run(&mut cluster, check).await;
}
