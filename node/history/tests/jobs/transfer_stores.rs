//! Backups, restores and moves with imitations of real stores: slow links, Object Lock, archives, folder markers and throttling.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::transfer::{empty, events_in, source, world};
use crate::store::responses::{error, open, responding};
use crate::world::{World, hours};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tidemark_history::catalog::CatalogSettings;
use tidemark_history::store::faults::{Action, Faults, FaultyStore};
use tidemark_history::store::probe::probe;
use tidemark_history::store::s3_server::{Behaviour, S3Server};
use tidemark_history::store::{Operation, Store};
use tidemark_history::transfer::backup::{BackupReport, Backups};
use tidemark_history::transfer::relocation::move_store;
use tidemark_history::transfer::{RetryingStore, TransferError};
use tidemark_model::data::time::Clock as _;
use tokio::time::Instant;

/// Returns a store with the retries of the program.
fn retrying(store: &Store) -> RetryingStore {
    RetryingStore::new(store.clone(), CatalogSettings::new(7))
}

async fn back_up(world: &World, location: &Store) -> Result<BackupReport, TransferError> {
    world.clock.set(world.clock.now().plus(hours(1)));
    Backups::at(retrying(location)).take(&source(world), &*world.clock).await
}

async fn back_up_and_restore(world: &World, location: &Store, target: &Store) -> BackupReport {
    let report = back_up(world, location).await.unwrap();
    Backups::at(retrying(location)).restore(report.time, &retrying(target), report.time).await.unwrap();
    assert_eq!(events_in(world, target).await, 60);
    report
}

/// Returns a world with further objects of 256 KiB, and a location in which each upload of them takes `seconds`.
async fn slow_uploads(objects: u32, seconds: u64, first_action: Action) -> (World, FaultyStore, Store) {
    let world = world().await;
    for at in 0..objects {
        world.store.put(&format!("large/{at}"), vec![0; 256 << 10].into()).await.unwrap();
    }
    let (inner, _) = empty();
    let outer = FaultyStore::new(Arc::new(inner.clone()), 1);
    let uploads = AtomicU32::new(0);
    inner.set_hook(move |_, path| {
        if path.contains("large/") && uploads.fetch_add(1, Ordering::SeqCst) == 0 {
            first_action
        } else {
            Action::Pass
        }
    });
    let duration = Duration::from_secs(seconds);
    outer.set_hook(move |operation, path| {
        let is_slow = operation == Operation::Put && path.contains("large/");
        inner.set(Faults { slow: is_slow.then_some(duration..duration), ..Faults::default() });
        Action::Pass
    });
    (world, outer.clone(), Store::of(Arc::new(outer)))
}

#[tokio::test(start_paused = true)]
async fn a_backup_finishes_over_a_slow_link() {
    for (objects, bytes_per_second, first_action, repeated) in [
        (32, 200_000, Action::Pass, 0),
        (32, 70_000, Action::Pass, 0),
        // The connection breaks after the 30 s for retries.
        (32, 200_000, Action::Fail, 1),
        (1, 9_000, Action::Pass, 1),
    ] {
        let seconds = u64::from(objects) * (256 << 10) / bytes_per_second;
        let (world, faulty, location) = slow_uploads(objects, seconds, first_action).await;
        let report = back_up(&world, &location).await.unwrap();
        // The manifest and its supplement are two more uploads.
        assert!(faulty.calls(Operation::Put) <= report.copied.objects + 2 + repeated, "{bytes_per_second}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_gives_up_if_uploads_never_end() {
    let (world, _, location) = slow_uploads(32, 1_000_000, Action::Pass).await;
    let started = Instant::now();
    let error = back_up(&world, &location).await.unwrap_err();
    assert!(error.to_string().contains("no reply"), "{error}");
    assert!(started.elapsed() < Duration::from_secs(300));
}

#[tokio::test]
async fn a_bucket_with_object_lock_gets_checksums() {
    let amazon = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters";
    for message in [amazon, "MissingContentMD5"] {
        let server = responding(move |request| {
            let is_refused =
                request.line().starts_with("PUT") && request.header("x-amz-checksum-sha256").is_empty();
            is_refused.then(|| (400, error(message)))
        });
        probe(&open(&server, &[]), 1).await.unwrap();
        let mut unchecked = server.requests();
        unchecked.retain(|request| {
            request.line().starts_with("PUT") && !request.header("authorization").contains("x-amz-checksum")
        });
        assert_eq!(unchecked.len(), 1, "all later uploads have a signed checksum");
        back_up_and_restore(&world().await, &open(&server, &[]), &empty().1).await;
    }
}

#[tokio::test]
async fn other_buckets_get_no_checksums() {
    let server = responding(|_| None);
    open(&server, &[]).put("a", "x".into()).await.unwrap();
    assert_eq!(server.requests()[0].header("x-amz-checksum-sha256"), "");
}

#[tokio::test]
async fn refusals_of_locked_buckets_do_not_blame_credentials() {
    for (status, code, remedy) in [
        (400, "MissingContentMD5", "AWS_CHECKSUM_ALGORITHM"),
        (403, "RetentionPolicyNotMet", "with versions"),
        (409, "BlobImmutableDueToPolicy", "with versions"),
    ] {
        let server = responding(move |_| Some((status, error(code))));
        let message = open(&server, &[]).put("a", "x".into()).await.unwrap_err().to_string();
        assert!(message.contains(remedy) && !message.contains("check the credentials"), "{message}");
    }
}

#[tokio::test]
async fn a_backup_copies_archived_objects_again() {
    for (status, code, folder) in
        [(403, "InvalidObjectState", "objects/raw"), (409, "BlobArchived", "objects")]
    {
        let archive = Arc::new(Mutex::new(BTreeSet::<String>::new()));
        let paths = Arc::clone(&archive);
        let server = responding(move |request| match request.line().split_once(" /bucket/a/")? {
            ("GET", path) if paths.lock().contains(path) => Some((status, error(code))),
            ("PUT", path) => {
                paths.lock().remove(path);
                None
            }
            _ => None,
        });
        let world = world().await;
        let location = open(&server, &[]);
        let first = back_up(&world, &location).await.unwrap();
        let old = location.list(folder).await.unwrap();
        archive.lock().extend(old.iter().map(|object| object.path.clone()));
        let error = Backups::at(retrying(&location)).check(first.time).await.unwrap_err();
        assert!(error.to_string().contains("lifecycle rules"), "{error}");

        let second = back_up_and_restore(&world, &location, &empty().1).await;
        assert_eq!((second.archived.objects, second.copied), (old.len() as u64, second.archived));
        assert_eq!(back_up(&world, &location).await.unwrap().copied.objects, 0);
    }
}

#[tokio::test]
async fn a_backup_fails_if_new_copies_are_archived_too() {
    let server = responding(|request| {
        request.line().starts_with("GET /bucket/a/objects/").then(|| (403, error("InvalidObjectState")))
    });
    let world = world().await;
    let location = open(&server, &[]);
    for _attempt in 0..2 {
        let error = back_up(&world, &location).await.unwrap_err();
        assert!(error.to_string().contains("is archived"), "{error}");
    }
    assert_eq!(location.list("backups").await.unwrap(), []);
}

#[tokio::test]
async fn folder_markers_are_not_content() {
    let folder_markers = &["a/", "a/commits/", "a/commits/2090-03-01/", "a/new/", "a/objects/", "a/backups/"];
    let servers = [(); 3].map(|()| {
        S3Server::start_with(&["bucket"], Behaviour { folder_markers, ..Behaviour::default() }).unwrap()
    });
    let [location, restored, moved] = servers.each_ref().map(|server| open(server, &[]));
    let world = world().await;
    world.store.put("commits/2090-03-02", "".into()).await.unwrap();
    back_up_and_restore(&world, &location, &restored).await;
    move_store(&retrying(&restored), &retrying(&moved)).await.unwrap();
    assert_eq!(events_in(&world, &moved).await, 60);
    assert!(moved.list("commits").await.unwrap().iter().all(|object| object.size_bytes > 0));
}

#[tokio::test(start_paused = true)]
async fn a_location_with_only_placeholders_is_empty() {
    let world = world().await;
    let (faulty, target) = empty();
    let placeholders = [(".keep", ""), ("raw_$folder$", ""), (".DS_Store", "x"), ("lost+found/1", "x")];
    for (path, content) in placeholders {
        target.put(path, content.into()).await.unwrap();
    }
    faulty.set_hook(|_, path| if path == "lost+found" { Action::Fail } else { Action::Pass });
    target.put("tables/mine", "x".into()).await.unwrap();
    let error = move_store(&source(&world), &retrying(&target)).await.unwrap_err();
    assert!(error.to_string().contains("is not empty: it has tables/mine"), "{error}");
    target.delete("tables/mine").await.unwrap();
    move_store(&source(&world), &retrying(&target)).await.unwrap();
    for (path, content) in placeholders {
        assert_eq!(target.get(path).await.unwrap(), content);
    }
}

/// Lets three calls in a row fail.
fn throttle(store: &FaultyStore, first_call: u32) {
    let calls = AtomicU32::new(0);
    store.set_hook(move |_, _| {
        let call = calls.fetch_add(1, Ordering::SeqCst);
        if (first_call..first_call + 3).contains(&call) { Action::Fail } else { Action::Pass }
    });
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_errors_at_any_call_does_not_end_a_copy() {
    let world = world().await;
    let backups = Backups::at(retrying(&empty().1));
    let time = backups.take(&source(&world), &*world.clock).await.unwrap().time;
    for first_call in 0..80 {
        let (faulty_restored, restored) = empty();
        throttle(&faulty_restored, first_call);
        backups.restore(time, &retrying(&restored), time).await.unwrap();
        let (faulty_moved, moved) = empty();
        throttle(&faulty_restored, first_call);
        throttle(&faulty_moved, first_call);
        move_store(&retrying(&restored), &retrying(&moved)).await.unwrap();
    }
}
