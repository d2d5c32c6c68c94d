//! Corrections hold, and a removed site is erased, in every form of storage.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::runner::{Case, Form};
use super::support::{clock, days_before, relax_timeouts};
use crate::access::tenants::until;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::Subscription;
use tidemark_coordinator::answer_to_json;
use tidemark_history::format::cold::OldEvents;
use tidemark_history::jobs::{self, JobContext};
use tidemark_history::settings;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::owner::Content;
use tidemark_model::query::MAX_PARTS;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_proto::v1::edges_client::EdgesClient;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::run;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, catalog, job_settings, verify};
use tidemark_tests::traffic::owner_records::{hide, moved};

const SHOP: &str = "shop.example";
const SHARDS: u32 = 8;

async fn post(cluster: &Cluster, site: &str, time: EventTime) {
    let mut events = Vec::new();
    for (url, source, count) in [
        ("/old", "", 2),
        ("/new", "", 2),
        ("https://blog.example/new", "", 1),
        ("/ferry", "", 3),
        ("/", "spam", 200),
    ] {
        let view = |visitor: u32| json!({"url": url, "time": time.to_string(), "visitor": visitor.to_string(), "dimensions": {"source": source}});
        events.extend((0..count).map(view));
    }
    for cents in [4_400, 99_900] {
        events.push(json!({"url": "/ferry", "time": time.to_string(), "kind": "purchase", "id": cents, "values": {"revenue_cents": cents}}));
    }
    let (_, reply) =
        cluster.http.post("/v1/events", json!({"site": site, "events": events}).to_string()).await;
    assert_eq!(reply["accepted"], events.len(), "{reply}");
}

fn corrections(time: EventTime) -> Vec<Content> {
    vec![
        hide(SHOP, time..time.plus(DAY), &[("source", "spam")], None),
        hide(SHOP, time..time.plus(5 * MINUTE), &[("event.kind", "purchase")], Some(99_900)),
        moved(SHOP, "/old", "/new"),
        moved(SHOP, "https://blog.example", ""),
    ]
}

async fn ask(cluster: &Cluster, question: &str) -> Value {
    let answer: Value =
        serde_json::from_str(&cluster.http.get(&format!("/v1/query?from=-99d&{question}")).await.1).unwrap();
    assert_eq!(answer["facts"]["complete"], true, "{question}: {answer}");
    answer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spam_and_a_test_order_stay_hidden_and_a_moved_page_is_one_row() {
    let mut cluster = Cluster::start(2, SHARDS, clock(), relax_timeouts).await;
    let day = days_before(clock().now(), 50);
    for site in [SHOP, "other.example"] {
        post(&cluster, site, day).await;
    }
    cluster.set_records(SHOP, corrections(day)).await;
    let (status, reply) = cluster
        .http
        .post("/v1/goals?site=shop.example", json!({"name": "Read", "url": "/old"}).to_string())
        .await;
    assert_eq!(status, 200, "{reply}");
    let check = async |cluster: &Cluster, _| {
        for (question, rows, named) in [
            ("site=shop.example&measures=views,visitors,revenue_cents", json!([[8, 3, 4_400]]), 2),
            ("site=shop.example&measures=views,revenue_cents&uncorrected=true", json!([[208, 104_300]]), 0),
            ("site=shop.example&measures=views,visitors&groupBy=url&limit=1", json!([["/new", 5, 2]]), 3),
            ("site=shop.example&measures=views&filter=url=/old", json!([[5]]), 3),
            ("site=shop.example&measures=conversions&filter=goal=Read", json!([[5]]), 3),
            ("site=other.example&measures=views&filter=url=/old", json!([[2]]), 0),
            ("site=*&measures=views&groupBy=site", json!([["other.example", 208], [SHOP, 8]]), 2),
        ] {
            let answer = ask(cluster, question).await;
            assert_eq!(answer["rows"], rows, "{question}");
            assert_eq!(answer["facts"]["corrections"].as_array().map_or(0, Vec::len), named, "{question}");
        }
    };
    Case::ONE_DAY.run(&mut cluster, check).await;
    cluster.set_records(SHOP, Vec::new()).await;
    assert_eq!(ask(&cluster, "site=shop.example&measures=views").await["rows"], json!([[208]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pages_of_a_moved_folder_count_under_their_new_addresses() {
    let mut cluster = Cluster::start(2, SHARDS, clock(), relax_timeouts).await;
    let time = days_before(clock().now(), 50).to_string();
    let views =
        [("/blog/a", "ann"), ("/blog/a", "bo"), ("/news/a", "ann"), ("/blog/b", "ann"), ("/blogs", "cy")];
    let events = views.map(|(url, visitor)| json!({"url": url, "visitor": visitor, "time": time}));
    cluster.http.post("/v1/events", json!({"site": SHOP, "events": events}).to_string()).await;
    cluster.set_records(SHOP, vec![moved(SHOP, "/blog/*", "/news/*")]).await;
    let check = async |cluster: &Cluster, _| {
        for (question, rows) in [
            ("groupBy=url", json!([["/news/a", 3, 2], ["/blogs", 1, 1], ["/news/b", 1, 1]])),
            ("groupBy=url&limit=1", json!([["/news/a", 3, 2]])),
            ("filter=url=/news/b", json!([[1, 1]])),
            ("filter=url=/blog/a", json!([[3, 2]])),
            ("filter=url^=/news/", json!([[4, 2]])),
            ("filter=url!=/news/a", json!([[2, 2]])),
        ] {
            let answer = ask(cluster, &format!("site={SHOP}&measures=views,visitors&{question}")).await;
            assert_eq!(answer["rows"], rows, "{question}");
        }
    };
    Case::ONE_DAY.run(&mut cluster, check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_answer_follows_a_correction_a_removal_and_their_undoing() {
    let cluster = Cluster::start(2, SHARDS, clock(), relax_timeouts).await;
    let today = days_before(clock().now(), 0);
    post(&cluster, SHOP, today).await;
    let top = v1::Query {
        site: SHOP.to_owned(),
        from: "today".to_owned(),
        measures: vec!["views".to_owned()],
        group_by: vec!["url".to_owned()],
        limit: 1,
        ..v1::Query::default()
    };
    let mut live = Subscription::new(
        vec![format!("http://{}", cluster.http_address)],
        vec![top],
        Duration::from_millis(100),
        1,
    )
    .unwrap();
    for (records, rows) in [
        (Vec::new(), json!([["/", 200]])),
        (corrections(today), json!([["/new", 5]])),
        (vec![Content::Removal(v1::RemovedSite::default())], json!([])),
        (Vec::new(), json!([["/", 200]])),
    ] {
        cluster.set_records(SHOP, records).await;
        while live.answer(0).is_none_or(|answer| answer_to_json(answer)["rows"] != rows) {
            let update = tokio::time::timeout(WAIT_TIMEOUT, live.next()).await;
            assert!(update.is_ok_and(|update| update.is_ok()), "{:?} is not {rows}", live.answer(0));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erased_site_leaves_its_neighbours_whole_and_the_store_verifies() {
    const FORMS: [&[Form]; 3] = [&[Form::ClosedTables], &[Form::NewDays], &[Form::NewDays, Form::Months]];
    for (forms, neighbours) in
        FORMS.into_iter().flat_map(|forms| [(forms, &["other.example"][..]), (forms, &[])])
    {
        let mut cluster = Cluster::start(1, SHARDS, clock(), relax_timeouts).await;
        for site in neighbours.iter().chain([&SHOP]) {
            post(&cluster, site, days_before(clock().now(), 50)).await;
        }
        Case { forms, ..Case::ONE_DAY }.run(&mut cluster, async |_, _| {}).await;
        let store = cluster.history();
        let context = JobContext::new(store.clone(), catalog(&store).await, job_settings(SHARDS), clock());
        jobs::erase(&context, SHOP).await.unwrap();
        let report = verify(&store, SHARDS).await;
        assert!(report.is_equal(), "{:#?}", report.differences);
        if matches!(forms, [Form::ClosedTables]) && !neighbours.is_empty() {
            // The site is added anew while the node still has its tables in memory.
            let erased = v1::RemovedSite { is_erased: true, ..v1::RemovedSite::default() };
            cluster.set_records(SHOP, vec![Content::Removal(erased)]).await;
            cluster.set_records(SHOP, Vec::new()).await;
        } else {
            super::support::restart(&mut cluster, 1, |_| {}).await;
        }
        let rows = Value::from_iter(neighbours.iter().map(|site| json!([site, 210])));
        until("only the neighbours are left", async || {
            ask(&cluster, "site=*&measures=count()&groupBy=site").await["rows"] == rows
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn days_with_only_totals_follow_moves_and_ignore_the_corrections_of_another_site() {
    const BLOG: &str = "totals.example";
    let mut cluster = Cluster::start(1, SHARDS, clock(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.old_events = [(BLOG.to_owned(), OldEvents::Totals)].into();
    })
    .await;
    let day = days_before(clock().now(), 50);
    for site in [SHOP, BLOG] {
        post(&cluster, site, day).await;
    }
    Case { forms: &[Form::NewDays, Form::Months], ..Case::ONE_DAY }.run(&mut cluster, async |_, _| {}).await;
    cluster.set_records(SHOP, corrections(day)).await;
    assert_eq!(
        ask(&cluster, "site=*&measures=views&groupBy=site").await["rows"],
        json!([[BLOG, 208], [SHOP, 8]])
    );

    cluster.set_records(BLOG, vec![moved(BLOG, "/ferry", "/boat"), moved(BLOG, "/old", "/new")]).await;
    let page = "site=totals.example&measures=views,visitors&filter=url=";
    assert_eq!(ask(&cluster, &format!("{page}/boat")).await["rows"], json!([[3, 3]]));
    let (_, both_addresses) = cluster.http.get(&format!("/v1/query?from=-99d&{page}/new")).await;
    assert!(both_addresses.contains("visitors by moved page can be too high"), "{both_addresses}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_follows_a_page_with_more_addresses_than_it_can_list() {
    let cluster = Cluster::start(1, SHARDS, clock(), relax_timeouts).await;
    post(&cluster, SHOP, days_before(clock().now(), 0)).await;
    let pages = (0..300).map(|number| moved(SHOP, &format!("/{number}"), "/new"));
    let hosts = (0..200).map(|number| moved(SHOP, &format!("https://{number}.example"), ""));
    let used = [moved(SHOP, "/old", "/new"), moved(SHOP, "https://blog.example", "")];
    cluster.set_records(SHOP, pages.chain(hosts).chain(used).collect()).await;
    for (filter, views) in [("url=/7", 5), ("url!=/old", 203)] {
        let answer = ask(&cluster, &format!("site={SHOP}&measures=views&filter={filter}")).await;
        assert_eq!(answer["rows"], json!([[views]]), "{filter}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_site_takes_none_of_the_filters_of_a_query_or_search() {
    let cluster = Cluster::start(1, SHARDS, clock(), relax_timeouts).await;
    for site in [SHOP, "other.example"] {
        post(&cluster, site, days_before(clock().now(), 0)).await;
    }
    cluster.set_records(SHOP, vec![Content::Removal(v1::RemovedSite::default())]).await;
    let filters = String::from_iter((1..MAX_PARTS).map(|number| format!("&filter=source!=s{number}")));
    let question = format!("site=*&filter=url=/old{filters}");
    assert_eq!(ask(&cluster, &format!("{question}&measures=views")).await["rows"], json!([[2]]));
    let (_, events) = cluster.http.get(&format!("/v1/events?from=-1d&{question}")).await;
    assert!(events.contains("other.example") && !events.contains(SHOP), "{events}");
    assert_eq!(cluster.http.get(&format!("/v1/query?{question}&filter=site!=a.example")).await.0, 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_finds_the_newest_settings_after_an_outage_in_which_the_next_version_was_pruned() {
    let cluster = Cluster::start(1, SHARDS, clock(), relax_timeouts).await;
    cluster.set_records(SHOP, Vec::new()).await;
    let edge = EdgesClient::connect(cluster.url(0)).await.unwrap();
    let sites =
        async || Some(edge.clone().list_sites(v1::EdgeSitesRequest {}).await.ok()?.into_inner().sites);
    let [store, away] = ["history", "away"].map(|name| cluster.folder.path().join(name));
    std::fs::rename(&store, &away).unwrap();
    let elsewhere = Store::attach(&StoreLocation::Folder(away.clone())).unwrap();
    for number in 2..=40 {
        settings::change(&elsewhere, number, |version| {
            version.records[0].sites = vec![format!("v{number}.example")]
        })
        .await
        .unwrap();
    }
    // As a writer does once the version is old enough.
    std::fs::remove_file(away.join("settings/000000000002")).unwrap();
    until("the node doubts its version", async || sites().await.is_none()).await;

    std::fs::rename(&away, &store).unwrap();
    until("the node has the store again", async || sites().await.is_some()).await;
    assert_eq!(sites().await.unwrap(), ["v40.example"]);
    until("the coordinator follows", async || {
        cluster.http.get("/v1/settings").await.1.contains("v40.example")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_refuses_an_import_that_a_correction_would_hide() {
    // The command has the system's clock.
    let cluster = Cluster::start(1, SHARDS, Arc::new(SystemClock), relax_timeouts).await;
    let day = days_before(SystemClock.now(), 9);
    let file = cluster.folder.path().join("export.csv");
    std::fs::write(&file, format!("date,page,views\n{},/a,7\n", &day.to_string()[..10])).unwrap();
    let at = format!("http://{}", cluster.http_address);
    for (values, views) in
        [(&[][..], 0), (&[("url", "/a")], 0), (&[("source", "")], 0), (&[("source", "spam")], 7)]
    {
        cluster.set_records(SHOP, vec![hide(SHOP, day.minus(DAY)..day.plus(DAY), values, None)]).await;
        let output = run(&["compare", "--import", "--site", SHOP, "--at", &at, file.to_str().unwrap()]).await;
        assert_eq!(
            String::from_utf8_lossy(&output.stderr).contains("undo it first"),
            views == 0,
            "{output:?}"
        );
        let stored = ask(&cluster, "site=shop.example&measures=imported_views&uncorrected=true").await;
        assert_eq!(stored["rows"][0][0].as_u64().unwrap_or(0), views, "{values:?}");
    }
}
