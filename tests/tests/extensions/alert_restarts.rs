//! Each incident is reported once, across restarts and changes of the member that is on duty.
#![allow(clippy::unwrap_used, reason = "tests")]

use super::alerts::{SITE, post_all, receiver, views};
use super::duties::CapturedApi;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tidemark_alerts::{AlertConfig, Alerts, Destination, Secret};
use tidemark_coordinator::{CoordinatorApi, Extension as _};
use tidemark_model::data::time::Clock as _;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{DAY, MINUTE, advance, noon, quick};
use tokio::net::TcpListener;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

const ALERT: &str = "editors";
const READ_EVERY: Duration = Duration::from_millis(30);

/// Site whose pages `/a` and `/b` usually have one view a minute.
struct Newsroom {
    cluster: Cluster,
    clock: Arc<TestClock>,
    api: CoordinatorApi,
}

impl Newsroom {
    /// With several nodes, the first one is on duty.
    async fn start(nodes: usize) -> Self {
        let clock = noon();
        let captured = Arc::new(CapturedApi::default());
        let cluster = Cluster::start(nodes, 2, clock.clone(), |node, coordinator| {
            quick(node, coordinator);
            node.times.accept_late = 30 * DAY;
            node.duties = vec![ALERT.to_owned()];
            coordinator.member = (nodes > 1).then(|| "n1".parse().unwrap());
            coordinator.extensions = vec![Arc::clone(&captured) as _];
            coordinator.ingest_timeout = Duration::from_secs(60);
        })
        .await;
        let mut usual = Vec::new();
        for day in (1..=7).chain([14, 21, 22]).map(|day| clock.now().minus(day * DAY)) {
            for time in (0..4).map(|hour| day.plus(hour * 60 * MINUTE)) {
                usual.extend([views("/a", 60, time), views("/b", 60, time)].concat());
            }
        }
        post_all(&cluster, usual).await;
        cluster.until_committed().await;
        Self { cluster, clock, api: captured.0.get().unwrap().clone() }
    }

    fn start_alert(&self, webhook: String, quiet: Option<&str>) -> DropGuard {
        let alert = AlertConfig {
            name: ALERT.to_owned(),
            site: SITE.to_owned(),
            watch: vec!["url".to_owned()],
            destinations: vec![Destination::Webhook(Secret(webhook))],
            quiet: quiet.map(|hours| hours.parse().unwrap()),
            summary: None,
            dashboard: None,
        };
        let stop = CancellationToken::new();
        let alerts = Alerts { configs: vec![alert], interval: READ_EVERY, mail_server: None };
        drop(alerts.start(&self.api, &stop).unwrap());
        stop.drop_guard()
    }

    /// Lets a minute pass, in which these pages have far more views than usual.
    async fn surge(&self, pages: &[&str]) {
        advance(&self.clock, MINUTE);
        let now = self.clock.now();
        let surging = pages.iter().flat_map(|page| views(page, 100, now));
        post_all(&self.cluster, surging.chain(views("/", 1, now)).collect()).await;
        tokio::time::sleep(2 * READ_EVERY).await;
    }

    async fn surge_until_stored(
        &self,
        pages: &[&str],
        is_done: fn(&v1::Deliveries) -> bool,
    ) -> v1::Deliveries {
        let surging = async {
            loop {
                self.surge(pages).await;
                let stored = self.api.deliveries(&format!("{ALERT}.{SITE}"), None).await.unwrap();
                if is_done(&stored) {
                    return stored;
                }
            }
        };
        timeout(2 * WAIT_TIMEOUT, surging).await.unwrap()
    }

    async fn surge_until_message(&self, pages: &[&str], messages: &mut UnboundedReceiver<Value>) -> Value {
        let surging = async {
            while messages.is_empty() {
                self.surge(pages).await;
            }
        };
        timeout(2 * WAIT_TIMEOUT, surging).await.unwrap();
        messages.recv().await.unwrap()
    }
}

/// Returns the subject of each incident of a message, and true if it has ended.
fn incidents(message: &Value) -> Vec<(&str, bool)> {
    let listed = message["incidents"].as_array().unwrap().iter();
    listed.map(|incident| (incident["subject"].as_str().unwrap(), incident["until"].is_string())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_loses_neither_an_unsent_message_nor_the_end_of_its_incident() {
    let newsroom = Newsroom::start(1).await;
    // This receiver accepts connections, and never replies.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let first = newsroom.start_alert(format!("http://{}/", silent.local_addr().unwrap()), None);
    let unsent = newsroom.surge_until_stored(&["/a"], |stored| !stored.unsent.is_empty()).await.unsent;
    drop(first);
    // In another hour, a new incident would have another id.
    advance(&newsroom.clock, 60 * MINUTE);
    for _ in 0..10 {
        newsroom.surge(&["/a"]).await;
    }

    let (url, mut messages) = receiver().await;
    let _second = newsroom.start_alert(url, None);
    let begun = newsroom.surge_until_message(&["/a"], &mut messages).await;
    assert_eq!(begun["id"], unsent[0].id);
    let next = newsroom.surge_until_message(&["/a", "/b"], &mut messages).await;
    assert_eq!(incidents(&next), [("/b", false)]);
    let ended = newsroom.surge_until_message(&["/b"], &mut messages).await;
    assert_eq!(incidents(&ended), [("/a", true)]);
    assert_eq!(ended["incidents"][0]["id"], begun["incidents"][0]["id"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incident_that_has_ended_in_quiet_hours_is_reported_after_a_restart() {
    let newsroom = Newsroom::start(1).await;
    let (url, mut messages) = receiver().await;
    let first = newsroom.start_alert(url.clone(), Some("11:00-10:00"));
    newsroom.surge_until_stored(&["/a"], |stored| !stored.waiting.is_empty()).await;
    newsroom.surge_until_stored(&[], |stored| stored.lasting.is_empty()).await;
    drop(first);
    assert!(messages.is_empty());

    let _second = newsroom.start_alert(url, None);
    assert_eq!(incidents(&newsroom.surge_until_message(&[], &mut messages).await), [("/a", true)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_member_on_duty_reports_only_what_the_failed_one_has_not() {
    let mut newsroom = Newsroom::start(3).await;
    let (url, mut messages) = receiver().await;
    let _standby = newsroom.start_alert(url, None);
    for _ in 0..10 {
        newsroom.surge(&["/a", "/b"]).await;
    }
    let now_ms = newsroom.clock.now().as_unix_ms();
    let reported = v1::StoredIncident {
        dimension: "url".to_owned(),
        subject: "/a".to_owned(),
        since_ms: now_ms,
        until_ms: Some(now_ms),
        ..v1::StoredIncident::default()
    };
    let stored = v1::Deliveries { lasting: vec![reported], ..v1::Deliveries::default() };
    newsroom.api.deliveries(&format!("{ALERT}.{SITE}"), Some(stored)).await.unwrap();
    assert!(messages.is_empty());

    newsroom.cluster.stop_node(0).await;
    let message = newsroom.surge_until_message(&["/a", "/b"], &mut messages).await;
    assert_eq!(incidents(&message), [("/b", false)]);
}
