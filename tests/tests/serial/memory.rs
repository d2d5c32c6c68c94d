//! Memory of a node process under load, as the operating system reports it.
#![cfg(target_os = "linux")]

use futures::future::join_all;
use serde_json::json;
use std::time::Duration;
use tidemark_model::query::partial::ASK_FOR_LESS;
use tidemark_proto::v1::RefusalReason;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{READY_COORDINATOR, run};
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::client;
use tidemark_tests::traffic::rows::Sender;
use tokio::time::{Instant, sleep};

const BUDGET_MIB: u64 = 256;

pub(crate) fn peak_bytes(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("the process runs");
    line.trim().strip_suffix(" kB").unwrap().parse::<u64>().unwrap() * 1024
}

/// Sends new URLs as fast as they are accepted, and continues for a while after the first refusal. Returns the number of counted events,
/// and of refusals because of the memory budget.
async fn flood(mut sender: Sender) -> (u64, u64) {
    let mut counted = 0;
    let mut refused = 0;
    let mut until = Instant::now() + WAIT_TIMEOUT;
    while Instant::now() < until {
        let batch = sender.batch(2_000);
        sender.send_one(batch);
        let ack = sender.ack().await;
        counted += u64::from(ack.accepted);
        let Some(refusal) = ack.refused else { continue };
        assert_eq!(refusal.reason(), RefusalReason::Overloaded, "{}", refusal.message);
        let limit = refusal.limit.unwrap();
        if limit.setting == "memory_budget" {
            assert_eq!(limit.limit, BUDGET_MIB << 20);
            if refused == 0 {
                until = until.min(Instant::now() + Duration::from_secs(3));
            }
            refused += 1;
        }
        sleep(Duration::from_millis(u64::from(refusal.retry_after_ms))).await;
    }
    (counted, refused)
}

/// Asks in turn for rows that fill the node, and for rows that fill the coordinator. Returns the statuses.
async fn ask_for_much(single: &SingleNode, site: &str) -> Vec<u16> {
    let http = single.http();
    let mut statuses = Vec::new();
    let until = Instant::now() + Duration::from_secs(3);
    while Instant::now() < until {
        for query in ["from=-1h&groupBy=url,country&limit=10000", "from=-30d&granularity=5m&fill=true"] {
            let path = format!("/v1/query?site={site}&measures=views,visitors&{query}");
            let (status, reply) = http.get(&path).await;
            assert!(matches!(status, 200 | 429) || reply.contains(ASK_FOR_LESS), "{status}: {reply}");
            statuses.push(status);
        }
    }
    statuses
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flooded_node_stays_within_its_budget_and_expensive_queries_add_at_most_a_quarter() {
    let _turn = crate::TURN.write().await;
    // On a busy machine, queries would otherwise end before they have taken much memory.
    let single = SingleNode::start(&[
        "--memory-budget",
        "256MiB",
        "--in-flight-bytes",
        "8MiB",
        "--query-timeout",
        "25s",
    ])
    .await;
    let sites = ["a.example", "b.example", "c.example", "d.example"];
    let mut floods = Vec::new();
    for (at, site) in sites.into_iter().enumerate() {
        let sender = Sender::open(single.node(), site, at as u8 + 1).await.with_distinct_urls();
        floods.push(tokio::spawn(flood(sender)));
    }
    let mut counted = Vec::new();
    for flood in floods {
        let (of_site, refused) = flood.await.unwrap();
        assert!(refused > 0, "the budget is never reached: {of_site} were counted");
        counted.push(of_site);
    }
    let peak = peak_bytes(single.process.id());
    println!("{:?} events of URLs of their own; at most {} MiB", counted, peak >> 20);
    assert!(peak <= BUDGET_MIB << 20, "{} MiB", peak >> 20);
    assert!(peak > BUDGET_MIB << 19, "half of it is not used: {} MiB", peak >> 20);
    for (site, counted) in sites.into_iter().zip(counted) {
        assert_eq!(single.views(site).await, counted);
    }

    // Events must not take the room that queries have reserved and do not use.
    let sender = Sender::open(single.node(), "e.example", 5).await.with_distinct_urls();
    let flooding = tokio::spawn(flood(sender));
    let readers = sites.iter().cycle().take(8).map(|site| ask_for_much(&single, site));
    let statuses = join_all(readers).await.concat();
    flooding.abort();
    assert!(statuses.iter().any(|&status| status != 200), "the queries are cheap: {statuses:?}");
    let peak = peak_bytes(single.process.id());
    println!("with queries at most {} MiB", peak >> 20);
    assert!(peak <= (BUDGET_MIB << 20) / 4 * 5, "{} MiB", peak >> 20);
    assert_eq!(single.process.terminate().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_check_reserves_its_sample() {
    let _turn = crate::TURN.write().await;
    let single = SingleNode::start(&[]).await;
    let http = single.http();
    let events: Vec<_> =
        (0..500).map(|page| json!({"site": "a.example", "url": format!("/{page:02000}")})).collect();
    assert_eq!(http.post("/v1/events", json!(events).to_string()).await.0, 200);
    http.until_complete().await;
    let address = single.process.address(READY_COORDINATOR);
    let check = client(&address)
        .get(format!("http://{address}/v1/check/follow?site=a.example"))
        .send()
        .await
        .unwrap();
    assert_eq!(check.status(), 200);
    let (_, metrics) = http.get("/metrics").await;
    let reserved =
        metrics.lines().find_map(|line| line.strip_prefix("tidemark_reader_memory_bytes ")).unwrap();
    // The URLs have a megabyte in the sample, and another one in the buffer of its feed.
    assert!(reserved.parse::<u64>().unwrap() > 2_000_000, "{reserved}");
}

/// Returns the number of threads that serve connections or do blocking work.
fn threads(process: u32) -> usize {
    let tasks = std::fs::read_dir(format!("/proc/{process}/task")).unwrap();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names.filter(|name| name.trim() == "tokio-rt-worker").count()
}

// The allocator keeps memory per thread. If each burst started new threads, a process under load would keep growing.
#[tokio::test(flavor = "multi_thread")]
async fn many_concurrent_queries_for_history_do_not_exceed_the_limit_of_threads() {
    let _turn = crate::TURN.write().await;
    let settings = ["--keep", "0s", "--settle", "1s", "--cache-memory", "1MiB", "--max-queries", "256"];
    let single = SingleNode::start(&settings).await;
    let to = single.node();
    let http = single.http();
    let load = ["loadgen", "--node", &to, "--rate", "4000", "--for", "2s", "--run", "past", "--sites", "1"];
    let output = run(&[&load[..], &["--late", "1", "--late-by", "1h"]].concat()).await;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let site = "site-0.past.example";
    let from_history = async || {
        let answer =
            http.query(json!({ "site": site, "from": "-2h", "to": "now", "groupBy": ["url"] })).await;
        answer["facts"]["fromHistory"].as_u64().unwrap_or_else(|| panic!("{answer}"))
    };
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while from_history().await < 8 {
        assert!(Instant::now() < deadline, "hardly anything is committed");
        sleep(Duration::from_millis(100)).await;
    }

    let cores = std::thread::available_parallelism().unwrap().get();
    let limit = cores + (8 * cores).max(16);
    for _ in 0..3 {
        join_all((0..100).map(|_| from_history())).await;
        let threads = threads(single.process.id());
        assert!(threads <= limit, "{threads}, {limit} at most");
    }
    assert_eq!(single.process.terminate().await, Some(0));
}
