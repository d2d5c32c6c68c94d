//! History in a store with the S3 protocol.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::records::{bucket, commit};
use bytes::Bytes;
use tidemark_history::catalog::commit::{CommitOutcome, commit as make};
use tidemark_history::catalog::{Catalog, CatalogSettings};
use tidemark_history::store::probe::{join_cluster, probe};
use tidemark_history::store::retry::{Backoff, RetryPolicy, retry};
use tidemark_history::store::s3_server::S3Server;
use tidemark_history::store::{CreateOutcome, Store, StoreError, StoreLocation};
use tidemark_model::data::blocks::sharding::ShardCount;
use tokio::task::JoinSet;

fn s3() -> S3Server {
    S3Server::start(&["history"]).unwrap()
}

fn open(server: &S3Server, location: &str) -> Store {
    let location: StoreLocation = location.parse().unwrap();
    Store::open_with(&location, server.options()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s3_does_what_a_store_should_and_one_of_many_writers_commits() {
    let server = s3();
    for location in ["s3://history", "s3://history/a/prefix"] {
        let store = open(&server, location);
        probe(&store, 77).await.unwrap();
        join_cluster(&store, ShardCount::DEFAULT).await.unwrap();
        does_what_it_says(&store).await;
        for number in 1..=3 {
            race(&store, number).await;
        }
        let catalog = Catalog::load(store, CatalogSettings::new(1)).await.unwrap();
        assert_eq!(catalog.current().bucket(bucket(7)).commits.len(), 3);
    }
    let within = open(&server, "s3://history").list("a/prefix/commits").await.unwrap();
    assert_eq!(within.len(), 3, "a prefix begins the paths of its store");
}

/// Cluster tests depend on this: without it one of two writers would lose its commit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_many_writers_creates_an_object_each_time() {
    let server = s3();
    let store = open(&server, "s3://history/races");
    for unique in 0..100 {
        probe(&store, unique).await.unwrap();
    }
}

async fn does_what_it_says(store: &Store) {
    let bytes = Bytes::from((0..200_000_u32).flat_map(u32::to_le_bytes).collect::<Vec<u8>>());
    store.put("raw/1", bytes.clone()).await.unwrap();
    assert_eq!(store.get("raw/1").await.unwrap(), bytes);
    let parts = store.get_ranges("raw/1", &[799_990..800_000, 0..4, 400_000..400_004]).await.unwrap();
    assert_eq!(parts, [bytes.slice(799_990..), bytes.slice(..4), bytes.slice(400_000..400_004)]);
    for range in [799_990..800_001, 900_000..900_001] {
        let error = store.get_ranges("raw/1", &[range]).await.unwrap_err();
        assert!(matches!(error, StoreError::Short { .. }), "{error}");
    }
    assert_eq!(store.create("raw/2", Bytes::from_static(b"ours")).await.unwrap(), CreateOutcome::Created);
    assert_eq!(
        store.create("raw/2", Bytes::from_static(b"theirs")).await.unwrap(),
        CreateOutcome::Taken(Bytes::from_static(b"ours"))
    );
    let listed = store.list("raw").await.unwrap();
    assert_eq!(listed.iter().map(|object| object.path.as_str()).collect::<Vec<_>>(), ["raw/1", "raw/2"]);
    for _ in 0..2 {
        store.delete("raw/1").await.unwrap();
    }
    assert!(store.get("raw/1").await.unwrap_err().is_not_found());
}

async fn race(store: &Store, number: u64) {
    let mut racers = JoinSet::new();
    for attempt in 0..12 {
        let store = store.clone();
        racers.spawn(async move {
            let message = commit(bucket(7), &format!("n{attempt}"), attempt, [number * 100 + attempt]);
            let settings = RetryPolicy { backoff: Backoff::default(), give_up: None, seed: attempt };
            retry(&settings, std::future::pending(), || make(&store, number, &message)).await.unwrap()
        });
    }
    let outcomes = racers.join_all().await;
    let won = outcomes.iter().filter(|outcome| matches!(outcome, CommitOutcome::Committed(_))).count();
    assert_eq!(won, 1);
}

#[tokio::test]
async fn a_bucket_that_is_not_there_is_an_error_about_the_store_and_no_absent_object() {
    let server = s3();
    let store = open(&server, "s3://nowhere");
    let error = store.put("raw/1", Bytes::from_static(b"x")).await.unwrap_err();
    assert!(!error.is_not_found(), "{error}");
    assert!(error.to_string().contains("s3://nowhere"), "{error}");
}
