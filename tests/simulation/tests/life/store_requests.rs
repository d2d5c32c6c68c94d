//! Counts the requests of a cluster to its store, because clouds charge for them.

use crate::life::calendar::{MINUTE, SECOND};
use crate::life::cluster::{Cluster, link};
use crate::life::dice::Dice;
use crate::life::doors::text;
use crate::life::schedule::Shape;
use parking_lot::Mutex;
use std::sync::Arc;
use tidemark_history::store::faults::Action;
use tidemark_history::store::{Operation, Store};
use tidemark_proto::v1;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_simulation::repeatable;

#[derive(Clone, Default)]
struct Requests(Arc<Mutex<Vec<(Operation, String)>>>);

impl Requests {
    fn paths(&self, operation: Operation) -> Vec<String> {
        let all = self.0.lock();
        all.iter().filter(|(other, _)| *other == operation).map(|(_, path)| path.clone()).collect()
    }
}

/// Starts nodes that use their store as one in a cloud, and records their requests once they are at rest.
fn idle_cluster(shape: Shape) -> (Cluster, Requests) {
    let mut cluster = Cluster::new(&mut Dice::new(1), shape);
    cluster.open = |store| Store::of(Arc::new(store.clone()));
    cluster.start_nodes().unwrap();
    cluster.restart_coordinators();
    cluster.wait(MINUTE);
    let requests = Requests::default();
    let recorded = requests.clone();
    cluster.regions[0].store.set_hook(move |operation, path| {
        recorded.0.lock().push((operation, path.to_owned()));
        Action::AsSet
    });
    (cluster, requests)
}

#[test]
fn an_idle_node_makes_134_requests_in_five_minutes() {
    for shape in [Shape::OneNode, Shape::ThreeNodes] {
        repeatable(1, || {
            let (mut cluster, requests) = idle_cluster(shape);
            cluster.wait(10 * MINUTE);
            let periods = 2 * cluster.nodes.len();
            assert_eq!(requests.paths(Operation::List).len(), 2 * periods + cluster.nodes.len());
            let all = requests.0.lock();
            assert!(all.len() <= 134 * periods, "{all:?}");
        });
    }
}

#[test]
fn all_nodes_read_a_commit_within_ten_seconds_and_list_only_its_bucket() {
    repeatable(1, || {
        let (mut cluster, requests) = idle_cluster(Shape::ThreeNodes);
        let event = v1::Event {
            site: "a.example".into(),
            url: "/".into(),
            time_ms: cluster.now() - 20 * MINUTE,
            ..v1::Event::default()
        };
        let batch = v1::EventBatch {
            producer: vec![7; 16].into(),
            seq: 0,
            sealed_at_ms: cluster.now(),
            events: vec![event],
        };
        let node = cluster.nodes[0].machine.ip.clone();
        let ack = cluster.run(|host| async move {
            let acks = IngestClient::new(link(&host, &node)).send_rows(futures::stream::iter([batch])).await;
            acks.map_err(text)?.into_inner().message().await.map_err(text)
        });
        assert_eq!(ack.unwrap().unwrap().accepted, 1);
        assert!(cluster.world.run_until(crate::life::calendar::duration(MINUTE), |_| {
            !requests.paths(Operation::Create).is_empty()
        }));
        cluster.wait(11 * SECOND);
        let commit = requests.paths(Operation::Create).remove(0);
        assert_eq!(requests.paths(Operation::Get).iter().filter(|path| **path == commit).count(), 3);
        // The second owner may list the day, before it would flush the bucket itself.
        let mut listed = requests.paths(Operation::List);
        listed.retain(|folder| folder.starts_with("commits"));
        assert!(
            listed.len() <= 2 && listed.iter().any(|folder| format!("{folder}/00000001") == commit),
            "{listed:?}"
        );
    });
}

#[test]
fn all_nodes_notice_the_record_of_a_command_within_ten_seconds() {
    repeatable(1, || {
        let (mut cluster, requests) = idle_cluster(Shape::ThreeNodes);
        let store = crate::life::cluster::open(&cluster.regions[0].store);
        cluster
            .run(|_| async move { store.put("replacements/00000001", "any".into()).await.map_err(text) })
            .unwrap();
        cluster.wait(11 * SECOND);
        assert!(
            requests.paths(Operation::List).iter().filter(|folder| *folder == "replacements").count() >= 3
        );
    });
}

#[test]
fn nodes_list_the_recent_days_while_one_of_them_is_silent() {
    repeatable(1, || {
        let (mut cluster, requests) = idle_cluster(Shape::ThreeNodes);
        cluster.kill_node(2);
        cluster.wait(MINUTE);
        let days =
            requests.paths(Operation::List).iter().filter(|folder| folder.starts_with("commits/")).count();
        assert!(days >= 2 * 3 * 5, "{days}");
    });
}
