use super::*;
use std::fs;
use tidemark_proto::v1::Reason;
use tidemark_proto::v1::refused_event::Content;

const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);
const DAY: Duration = Duration::from_secs(24 * 3600);

fn store(folder: &Path, space_bytes: u64) -> RefusedStore {
    RefusedStore::new(folder, StoreConfig { space_bytes, keep: 3 * DAY })
}

fn event(id: u32, at: EventTime, bytes: usize) -> v1::RefusedEvent {
    v1::RefusedEvent {
        id: id.to_be_bytes().to_vec().into(),
        refused_at_ms: at.as_unix_ms(),
        reason: if id.is_multiple_of(2) { Reason::TooLate } else { Reason::BadUrl }.into(),
        site: format!("s{}.example", id % 3),
        content: Some(Content::Json(vec![b'x'; bytes].into())),
        ..v1::RefusedEvent::default()
    }
}

fn append(store: &RefusedStore, events: impl IntoIterator<Item = v1::RefusedEvent>, at: EventTime) {
    let events = events.into_iter().collect();
    let request = v1::KeepRefusedRequest { events, ..v1::KeepRefusedRequest::default() };
    let failed: Arc<dyn Fn(&AppendError) + Send + Sync> = Arc::new(|error| panic!("{error}"));
    store.append(request, at, &failed).unwrap();
    until_written(store);
}

/// Waits for the thread that writes the files.
fn until_written(store: &RefusedStore) {
    while store.opened(false, 0).unwrap().is_some_and(|open| open.journal.usage().queued_bytes > 0) {
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn listed(store: &RefusedStore, request: &v1::ListRefusedRequest) -> Vec<u32> {
    until_written(store);
    let events = store.list(request).unwrap().events;
    events.iter().map(|event| u32::from_be_bytes(event.id[..].try_into().unwrap())).collect()
}

fn all() -> v1::ListRefusedRequest {
    v1::ListRefusedRequest { limit: 10_000, ..v1::ListRefusedRequest::default() }
}

#[test]
fn copies_are_listed_newest_first_by_site_reason_and_time_also_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let files = store(folder.path(), 1 << 20);
    assert!(listed(&files, &all()).is_empty());
    assert!(!folder.path().join("refused").exists(), "a search creates no files");
    for id in 0..6 {
        let at = NOW.plus(Duration::from_secs(200) * id);
        append(&files, [event(id, at, 10)], at);
    }
    files.close();
    let files = store(folder.path(), 1 << 20);
    assert_eq!(listed(&files, &all()), [5, 4, 3, 2, 1, 0]);
    let request = v1::ListRefusedRequest { limit: 2, ..all() };
    assert_eq!(listed(&files, &request), [5, 4]);
    assert!(files.list(&request).unwrap().has_more);
    assert_eq!(listed(&files, &v1::ListRefusedRequest { sites: vec!["s1.example".into()], ..all() }), [4, 1]);
    let reasons = vec![Reason::TooLate.into()];
    assert_eq!(listed(&files, &v1::ListRefusedRequest { reasons, ..all() }), [4, 2, 0]);
    let since_ms = NOW.plus(Duration::from_secs(600)).as_unix_ms();
    assert_eq!(listed(&files, &v1::ListRefusedRequest { since_ms, ..all() }), [5, 4, 3]);
}

#[test]
fn the_newest_copy_of_an_event_counts_and_counted_events_are_not_listed() {
    let folder = tempfile::tempdir().unwrap();
    let files = store(folder.path(), 1 << 20);
    append(&files, [event(1, NOW, 10), event(2, NOW, 10), event(1, NOW, 10)], NOW);
    assert_eq!(listed(&files, &all()), [1, 2]);
    let counted = vec![event(1, NOW, 0).id];
    let request = v1::KeepRefusedRequest { counted: counted.clone(), ..v1::KeepRefusedRequest::default() };
    let failed: Arc<dyn Fn(&AppendError) + Send + Sync> = Arc::new(|error| panic!("{error}"));
    files.append(request, NOW, &failed).unwrap();
    assert_eq!(listed(&files, &all()), [2]);
    assert_eq!(files.list(&all()).unwrap().counted, counted);
}

#[test]
fn the_oldest_copies_make_room_for_new_ones() {
    let folder = tempfile::tempdir().unwrap();
    let files = store(folder.path(), 1 << 20);
    let space_bytes = 1 << 20;
    for id in 0..300 {
        append(&files, [event(id, NOW, 10_000)], NOW);
        let usage = files.opened(false, 0).unwrap().unwrap().journal.usage();
        assert!(usage.disk_bytes <= space_bytes + 32, "{usage:?}");
    }
    let left = listed(&files, &all());
    assert!((70..105).contains(&left.len()), "{}", left.len());
    assert_eq!(left, (300 - left.len() as u32..300).rev().collect::<Vec<_>>());
}

#[test]
fn copies_are_deleted_after_the_configured_time() {
    let folder = tempfile::tempdir().unwrap();
    let files = store(folder.path(), 1 << 20);
    for day in 0..4 {
        append(&files, [event(day, NOW.plus(DAY * day), 10)], NOW.plus(DAY * day));
    }
    assert_eq!(listed(&files, &all()), [3, 2, 1, 0]);
    files.expire(NOW.plus(4 * DAY)).unwrap();
    assert_eq!(listed(&files, &all()), [3, 2, 1], "a bucket stays until its end is old enough");
    files.expire(NOW.plus(9 * DAY)).unwrap();
    files.close();
    let left = fs::read_dir(folder.path().join("refused")).unwrap();
    let names: Vec<_> = left.map(|file| file.unwrap().file_name()).collect();
    assert!(names.len() <= 1, "only the lock is left: {names:?}");
}

#[test]
fn damage_loses_only_its_record_and_a_torn_end_is_cut() {
    let folder = tempfile::tempdir().unwrap();
    let files = store(folder.path(), 1 << 20);
    for id in 0..3 {
        append(&files, [event(id, NOW, 1_000)], NOW);
    }
    files.close();
    let file = fs::read_dir(folder.path().join("refused")).unwrap().map(|file| file.unwrap().path());
    let file = file.max_by_key(|file| fs::metadata(file).unwrap().len()).unwrap();
    let mut bytes = fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    bytes.truncate(bytes.len() - 10);
    fs::write(&file, bytes).unwrap();
    let files = store(folder.path(), 1 << 20);
    assert_eq!(listed(&files, &all()), [0]);
    append(&files, [event(9, NOW, 10)], NOW);
    assert_eq!(listed(&files, &all()), [9, 0]);
}
