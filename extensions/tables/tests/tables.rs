//! Tables for other engines have the same totals as history, at each moment of its changes.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

#[path = "../../../node/history/tests/support/world.rs"]
mod world;

use crate::world::{TestEvent, World, after, assert_same, bucket, day, events, old_schema};
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::record::{Field, Row};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tidemark_history::format::cold::OldEvents;
use tidemark_history::jobs::publish::HistoryAccess;
use tidemark_history::jobs::{self, JobSettings};
use tidemark_history::retention::Retention;
use tidemark_history::settings;
use tidemark_history::store::Operation;
use tidemark_history::store::faults::Action;
use tidemark_model::data::blocks::hot_keys::{salted_page, url_of};
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::owner::Content;
use tidemark_proto::v1;
use tidemark_tables::{DeltaError, DeltaReport, DeltaTable, Tables};

const ALL: [DeltaTable; 5] = DeltaTable::ALL;

async fn update(
    world: &World,
    writer: u64,
    tables: &[DeltaTable],
) -> Result<BTreeMap<DeltaTable, DeltaReport>, DeltaError> {
    Tables(tables.iter().copied().collect())
        .update(&HistoryAccess::new(world.context(writer), Arc::clone(&world.schema)))
        .await
}

async fn files_in_checkpoint(world: &World, path: &str) -> BTreeSet<String> {
    let field =
        |row: &Row, name: &str| row.get_column_iter().find(|column| column.0 == name).unwrap().1.clone();
    let mut files = BTreeSet::new();
    let reader = SerializedFileReader::new(world.store.get(path).await.unwrap()).unwrap();
    for action in reader.get_row_iter(None).unwrap() {
        if let Field::Group(add) = field(&action.unwrap(), "add")
            && let Field::Str(path) = field(&add, "path")
        {
            files.insert(path);
        }
    }
    files
}

/// Reads the newest version of a table as any reader does, from its last checkpoint on.
async fn rows_of(world: &World, table: DeltaTable) -> Vec<BTreeMap<String, Field>> {
    let log = world.store.list(&format!("{}/_delta_log", table.folder())).await.unwrap();
    let mut files = BTreeSet::new();
    let checkpoint = log.iter().filter_map(|object| object.path.strip_suffix(".checkpoint.parquet")).max();
    if let Some(version) = checkpoint {
        files = files_in_checkpoint(world, &format!("{version}.checkpoint.parquet")).await;
    }
    for version in log.iter().filter(|object| object.path.strip_suffix(".json") > checkpoint) {
        let text = String::from_utf8(world.store.get(&version.path).await.unwrap().into()).unwrap();
        for action in text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
            let path = |of: &str| action[of]["path"].as_str().map(str::to_owned);
            if let Some(path) = path("remove") {
                assert!(files.remove(&path), "{path} is removed without having been added");
            }
            if let Some(path) = path("add") {
                assert!(files.insert(path), "a file is added twice");
            }
        }
    }
    let mut rows = Vec::new();
    for file in files {
        let bytes = world.store.get(&format!("{}/{file}", table.folder())).await.unwrap();
        let reader = SerializedFileReader::new(bytes).unwrap();
        let writer = reader.metadata().file_metadata().created_by();
        assert_eq!(writer, Some(concat!("tidemark version ", env!("CARGO_PKG_VERSION"))));
        let fields =
            |row: Row| row.get_column_iter().map(|(name, field)| (name.clone(), field.clone())).collect();
        rows.extend(reader.get_row_iter(None).unwrap().map(|row| fields(row.unwrap())));
    }
    rows
}

fn sum(rows: &[BTreeMap<String, Field>], column: &str) -> i64 {
    let number = |row: &BTreeMap<String, Field>| match &row[column] {
        Field::Long(number) => *number,
        Field::ULong(number) => *number as i64,
        _ => 0,
    };
    rows.iter().map(number).sum()
}

/// Updates all tables, and compares them with the committed events.
async fn check(world: &World, periods: &[&str]) {
    check_sums(world, periods).await;
    let bytes: u64 = world.events.iter().filter_map(|event| event.values.get("bytes")).sum();
    let raw = rows_of(world, DeltaTable::Raw).await;
    assert_eq!((raw.len(), sum(&raw, "bytes")), (world.events.len(), bytes as i64));
}

/// Updates all tables, and compares those that outlive the raw events.
async fn check_sums(world: &World, periods: &[&str]) {
    update(world, 1, &ALL).await.unwrap();
    let views = world.events.iter().filter(|event| event.kind == "view").count() as i64;
    let bytes: u64 = world.events.iter().filter_map(|event| event.values.get("bytes")).sum();
    let rows = rows_of(world, DeltaTable::Rows).await;
    assert_eq!((sum(&rows, "views"), sum(&rows, "bytes")), (views, bytes as i64));
    let found: BTreeSet<String> = rows.iter().map(|row| row["period"].to_string().replace('"', "")).collect();
    assert_eq!(found.iter().map(String::as_str).collect::<Vec<_>>(), periods);
    let receipts = rows_of(world, DeltaTable::Receipts).await;
    assert_eq!(sum(&receipts, "events_counted"), world.events.len() as i64);
}

#[tokio::test]
async fn tables_follow_commits_compaction_rebuild_and_retention() {
    for is_frozen in [false, true] {
        follow_changes(is_frozen).await;
    }
}

async fn follow_changes(is_frozen: bool) {
    let mut world = World::new(4).await;
    world.commit(&events(1, 300, day(), &[0, 7, 100])).await;
    check(&world, &["5m"]).await;
    assert_eq!(rows_of(&world, DeltaTable::Events).await.len(), 300);
    world.commit(&events(2, 200, day(), &[7, 8])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    world.commit(&events(3, 100, day(), &[8])).await;
    check(&world, &["5m"]).await;
    assert_eq!(rows_of(&world, DeltaTable::Events).await.len(), 600);
    let rebuilt = jobs::rebuild(&world.context(1), None, bucket(day(), 0), after(day()), &old_schema()).await;
    rebuilt.unwrap().unwrap();
    check(&world, &["5m"]).await;
    if is_frozen {
        world.freeze(day()).await;
        check(&world, &["5m"]).await;
    }
    // Five-minute rows have expired. Tables stay as long as raw events.
    world.clock.set(day().end().plus(Duration::from_secs(20 * 86_400)));
    let days = |days: u64| Duration::from_secs(days * 86_400);
    let retention = Retention { five_minutes: days(9), raw: days(30), days: days(700) };
    let expired = jobs::expire(&world.context(1), &retention).await.unwrap();
    assert_eq!(expired.is_some(), is_frozen);
    check(&world, &[if is_frozen { "1d" } else { "5m" }]).await;
    world.clock.set(day().end().plus(days(31)));
    jobs::expire(&world.context(1), &retention).await.unwrap().unwrap();
    check_sums(&world, &["1d"]).await;
    assert!(rows_of(&world, DeltaTable::Raw).await.is_empty());
    assert!(rows_of(&world, DeltaTable::Events).await.is_empty());
    // Nothing has changed since.
    let reports = update(&world, 1, &ALL).await.unwrap();
    assert!(reports.values().all(|report| report.added + report.removed == 0), "{reports:?}");
}

/// Compares the table `all_events` with the committed events, in what cold tables keep of them.
async fn check_old_events(world: &World) {
    update(world, 1, &[DeltaTable::AllEvents]).await.unwrap();
    let mut expected: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for event in &world.events {
        let text = |name| event.dimensions.get(name).cloned().map_or(Field::Null, Field::Str);
        let number = |name| event.values.get(name).map_or(Field::Null, |&value| Field::Long(value as i64));
        let [site, url, kind] =
            [&event.site, url_of(&event.url), event.kind].map(|text| Field::Str(text.to_owned()));
        let fields = [site, url, kind, text("device"), text("country"), number("bytes"), number("load_ms")];
        let visitor = event.visitor.map(|visitor| format!("{} {visitor}", event.site));
        expected.entry(visitor).or_default().push(format!("{} {fields:?}", event.time_ms / 300_000));
    }
    let mut found: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for row in rows_of(world, DeltaTable::AllEvents).await {
        let Field::TimestampMicros(time) = row["time"] else { panic!("{row:?}") };
        let fields = ["site", "url", "kind", "device", "country", "bytes", "load_ms"].map(|name| &row[name]);
        let visitor = (row["visitor"] != Field::Null).then(|| format!("{} {}", row["site"], row["visitor"]));
        found.entry(visitor).or_default().push(format!("{} {fields:?}", time / 300_000_000));
    }
    // Visitors have other names, but the same events.
    let [found, expected] = [found, expected].map(|by_visitor| {
        let join = |(visitor, mut events): (Option<String>, Vec<String>)| {
            events.sort();
            format!("{} {events:?}", visitor.is_some())
        };
        let mut visits: Vec<String> = by_visitor.into_iter().map(join).collect();
        visits.sort();
        visits
    });
    assert_same(&found, &expected);
}

#[tokio::test]
async fn the_table_all_events_outlives_raw_events() {
    for form in [OldEvents::Anonymous, OldEvents::Returning] {
        let mut world = World::new(4).await;
        let context = world.context_with(JobSettings {
            calendars: SiteCalendars::new([("*".to_owned(), "America/New_York".parse().unwrap())], []),
            old_events: [("*".to_owned(), form)].into(),
            ..world.settings(1)
        });
        // One local day in two days of UTC. One site is large enough to be fetched in parts.
        let next = day().next().unwrap();
        let mut large = events(3, 20_000, next, &[1, 2]);
        for (at, event) in large.iter_mut().enumerate() {
            event.site = "large.example".to_owned();
            event.url = salted_page(&event.url, at as u32 % 16);
        }
        world
            .commit(&[events(1, 300, day(), &[100, 287]), events(2, 300, next, &[0, 7]), large].concat())
            .await;
        let retention = Retention::default();
        for day in [day(), next] {
            jobs::compact(&context, day).await.unwrap().unwrap();
        }
        for day in [day(), next] {
            world.clock.set(day.end().plus(retention.raw));
            jobs::expire(&context, &retention).await.unwrap().unwrap();
            jobs::merge_months(&context, &retention).await.unwrap();
            check_old_events(&world).await;
        }

        let late: Vec<_> = events(4, 50, day(), &[100, 101])
            .into_iter()
            .map(|event| TestEvent { visitor: None, ..event })
            .collect();
        world.commit(&late).await;
        check_old_events(&world).await;
        jobs::compact(&context, day()).await.unwrap().unwrap();
        check_old_events(&world).await;

        world.clock.set(next.end().plus(retention.days));
        jobs::expire(&context, &retention).await.unwrap().unwrap();
        world.events.clear();
        check_old_events(&world).await;

        // Later events of an expired bucket, and of one that had none.
        for seed in 5..7 {
            world.commit(&events(seed, 20, day(), &[100, 200])).await;
            check_old_events(&world).await;
            jobs::compact(&context, day()).await.unwrap().unwrap();
            check_old_events(&world).await;
            check(&world, &["5m"]).await;
        }
    }
}

/// Returns records that hide a device of one site, move a page of another, and remove the third.
fn owner_records() -> Vec<v1::OwnerRecord> {
    let text = str::to_owned;
    let hidden = v1::HiddenEvents {
        site: text("site0.com"),
        from_ms: day().time().as_unix_ms(),
        to_ms: bucket(day(), 50).time().as_unix_ms(),
        filters: vec![v1::Filter {
            dimension: text("device"),
            r#in: vec![text("device1")],
            ..v1::Filter::default()
        }],
        amount: None,
    };
    let moved = v1::MovedAddress {
        site: text("site1.com"),
        from: text("/page/1"),
        to: text("/page/2"),
        is_host: false,
    };
    let contents = [
        Content::Correction(v1::Correction { hidden: vec![hidden], ..v1::Correction::default() }),
        Content::Correction(v1::Correction { moves: vec![moved], ..v1::Correction::default() }),
        Content::Removal(v1::RemovedSite::default()),
    ];
    let record = |(number, content): (usize, Content)| v1::OwnerRecord {
        id: number.to_string(),
        sites: vec![format!("site{number}.com")],
        content: Some(content),
        ..v1::OwnerRecord::default()
    };
    contents.into_iter().enumerate().map(record).collect()
}

fn corrected(event: &TestEvent) -> Option<TestEvent> {
    let is_hidden = event.site == "site0.com"
        && event.time_ms < bucket(day(), 50).time().as_unix_ms()
        && event.dimensions.get("device").is_some_and(|device| device == "device1");
    let has_moved = event.site == "site1.com" && event.url == "/page/1";
    let url = if has_moved { "/page/2".to_owned() } else { event.url.clone() };
    (!is_hidden && event.site != "site2.com").then(|| TestEvent { url, ..event.clone() })
}

/// Compares the bytes of each page in `rows` and `all_events` with those of some events.
async fn check_pages(world: &World, events: &[TestEvent]) {
    update(world, 1, &ALL).await.unwrap();
    let mut expected: BTreeMap<String, i64> = BTreeMap::new();
    for event in events {
        let bytes = event.values.get("bytes").map_or(0, |&bytes| bytes as i64);
        *expected.entry(format!("{:?} {:?}", event.site, event.url)).or_default() += bytes;
    }
    for table in [DeltaTable::Rows, DeltaTable::AllEvents] {
        let mut found: BTreeMap<String, i64> = BTreeMap::new();
        for row in rows_of(world, table).await {
            *found.entry(format!("{} {}", row["site"], row["url"])).or_default() +=
                sum(std::slice::from_ref(&row), "bytes");
        }
        assert_eq!(found, expected, "{table:?}");
    }
}

#[tokio::test]
async fn tables_follow_the_corrections_of_owners_and_their_undoing_in_every_form() {
    let mut world = World::new(4).await;
    world.commit(&events(1, 900, day(), &[0, 7, 100])).await;
    let shown = Vec::from_iter(world.events.iter().filter_map(corrected));
    let check = async || {
        for (records, events) in [(owner_records(), &shown), (Vec::new(), &world.events)] {
            settings::change(&world.store, 1, |version| version.records.clone_from(&records)).await.unwrap();
            check_pages(&world, events).await;
            let reports = update(&world, 1, &ALL).await.unwrap();
            assert!(reports.values().all(|report| report.added + report.removed == 0), "{reports:?}");
        }
    };
    check().await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    check().await;
    world.clock.set(day().end().plus(world::days(60)));
    jobs::expire(&world.context(1), &Retention::default()).await.unwrap().unwrap();
    check().await;

    // The schema has no column for colours.
    let coloured = world.events.iter().filter(|event| event.dimensions.contains_key("colour")).count();
    let rows = rows_of(&world, DeltaTable::AllEvents).await;
    assert_eq!(rows.iter().filter(|row| row["more"].to_string().contains("colour")).count(), coloured);
}

async fn check_revenue(world: &World, form: &str) {
    update(world, 1, &ALL).await.unwrap();
    let rows = rows_of(world, DeltaTable::Rows).await;
    for (url, revenue) in [("/thanks", 990), ("/hot", 700), ("/admin", -250)] {
        let page =
            Vec::from_iter(rows.iter().filter(|row| row["url"] == Field::Str(url.to_owned())).cloned());
        assert_eq!((page.len(), sum(&page, "revenue_cents")), (1, revenue), "{url} in {form}");
    }
    // Events have their kinds, and keep their amounts without a sign.
    assert_eq!(sum(&rows_of(world, DeltaTable::AllEvents).await, "revenue_cents"), 2_740, "{form}");
}

#[tokio::test]
async fn refunds_lower_the_revenue_of_rows_in_every_form() {
    let mut world = World::new(4).await;
    let measures = [&world::MEASURES[..], &["revenue_cents=sum(revenue_cents)"]].concat();
    world.schema = world::schema(&["device", "country"], &measures);
    let sales = [
        // A server has corrected the amount of this order.
        ("purchase", "/thanks".to_owned(), 100),
        ("amount:purchase", "/thanks".to_owned(), 990),
        ("amount:refund:purchase", "/thanks".to_owned(), 100),
        ("purchase", salted_page("/hot", 1), 1_000),
        ("refund", salted_page("/hot", 2), 300),
        ("refund:donate", "/admin".to_owned(), 200),
        ("Order Refunded", "/admin".to_owned(), 50),
    ];
    let sales = sales.map(|(kind, url, cents)| TestEvent {
        site: "site0.com".to_owned(),
        url,
        time_ms: bucket(day(), 7).time().as_unix_ms(),
        kind,
        visitor: Some(1),
        dimensions: BTreeMap::new(),
        values: [("revenue_cents", cents)].into(),
    });
    world.commit(&sales).await;
    check_revenue(&world, "a commit").await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    check_revenue(&world, "a compacted day").await;
    world.clock.set(day().end().plus(world::days(60)));
    jobs::expire(&world.context(1), &Retention::default()).await.unwrap().unwrap();
    check_revenue(&world, "a cold day").await;
}

/// Returns a world with seventeen days in cold tables: one more than a version adds.
async fn world_with_cold_days() -> World {
    let mut world = World::new(2).await;
    for day in std::iter::successors(Some(day()), |day| day.next()).take(17) {
        world.commit(&events(1, 10, day, &[5])).await;
        jobs::compact(&world.context(1), day).await.unwrap().unwrap();
    }
    world.clock.set(day().end().plus(world::days(60)));
    jobs::expire(&world.context(1), &Retention::default()).await.unwrap().unwrap();
    world
}

#[tokio::test]
async fn old_days_come_in_several_versions_and_replaced_files_go_without_a_change() {
    let world = world_with_cold_days().await;
    let reports = update(&world, 1, &[DeltaTable::AllEvents]).await.unwrap();
    assert_eq!(reports[&DeltaTable::AllEvents], DeltaReport { version: 1, added: 17, removed: 0 });

    jobs::merge_months(&world.context(1), &Retention::default()).await.unwrap();
    for (days, files) in [(60, 2 * 17), (61, 2 * 17), (62, 17)] {
        world.clock.set(day().end().plus(world::days(days)));
        update(&world, 1, &[DeltaTable::AllEvents]).await.unwrap();
        let paths = world.paths().await;
        assert_eq!(
            paths.iter().filter(|path| path.starts_with("tables/all_events/2")).count(),
            files,
            "day {days}"
        );
        assert_eq!(rows_of(&world, DeltaTable::AllEvents).await.len(), 170);
    }
}

#[tokio::test]
async fn a_damaged_cold_table_stops_no_other_day_or_table() {
    let mut world = world_with_cold_days().await;
    let cold = world.paths().await.into_iter().find(|path| path.starts_with("days/")).unwrap();
    world.store.delete(&cold).await.unwrap();
    world.commit(&events(2, 7, day().next().unwrap(), &[9])).await;
    let error =
        update(&world, 1, &[DeltaTable::Rows, DeltaTable::Raw, DeltaTable::AllEvents]).await.unwrap_err();
    assert!(matches!(error, DeltaError::Read(_)), "{error}");
    assert_eq!(rows_of(&world, DeltaTable::AllEvents).await.len(), 167);
    assert_eq!(rows_of(&world, DeltaTable::Raw).await.len(), 7);
}

#[tokio::test]
async fn the_table_raw_adds_only_a_log_and_deletes_no_stored_file() {
    let mut world = World::new(2).await;
    world.store.put("raw/readme", "mine".into()).await.unwrap();
    for seed in 0..12 {
        world.commit(&events(seed, 10, day(), &[seed as usize])).await;
        if seed == 5 {
            jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        }
        let before = world.paths().await;
        // The checkpoint of version 10 deletes files that no version has had for a day.
        world.clock.set(day().end().plus(Duration::from_secs(seed * 86_400)));
        update(&world, 1, &[DeltaTable::Raw]).await.unwrap();
        let outside_log = |path: &&String| !path.starts_with("raw/_delta_log/");
        assert!(world.paths().await.iter().filter(outside_log).eq(before.iter().filter(outside_log)));
    }
    assert!(world.paths().await.iter().any(|path| path.ends_with("00010.checkpoint.parquet")));
}

#[tokio::test]
async fn a_hot_url_is_one_url_with_one_row_per_key() {
    let mut world = World::new(4).await;
    let mut hot = events(1, 400, day(), &[3, 4]);
    for (at, event) in hot.iter_mut().enumerate() {
        event.site = "hot.example".to_owned();
        event.url = if at % 3 == 0 { "/a".to_owned() } else { salted_page("/a", at as u32 % 16) };
        event.dimensions.clear();
    }
    world.commit(&hot).await;
    world.commit(&events(2, 50, day(), &[3])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    check(&world, &["5m"]).await;
    let rows = rows_of(&world, DeltaTable::Rows).await;
    let hot: Vec<_> = rows.iter().filter(|row| row["site"].to_string().contains("hot.example")).collect();
    let urls: BTreeSet<String> = hot.iter().map(|row| row["url"].to_string()).collect();
    assert_eq!((hot.len(), urls), (2, ["\"/a\"".to_owned()].into()), "{hot:?}");
}

#[tokio::test]
async fn a_lost_or_damaged_log_is_written_again() {
    let mut world = World::new(2).await;
    for seed in 0..25 {
        world.commit(&events(seed, 10, day(), &[seed as usize])).await;
        check_versions(&world).await;
    }
    let log = world.store.list("tables/rows/_delta_log").await.unwrap();
    assert!(log.iter().any(|object| object.path.ends_with("00020.checkpoint.parquet")), "{log:?}");
    world.store.put("tables/rows/_delta_log/00000000000000000024.json", "{".into()).await.unwrap();
    let report = update(&world, 1, &ALL).await.unwrap();
    assert_eq!((report[&DeltaTable::Rows].version, report[&DeltaTable::Rows].added), (25, 25));
    let logs = world.store.list("raw/_delta_log").await.unwrap();
    for object in world.store.list("tables").await.unwrap().into_iter().chain(logs) {
        world.store.delete(&object.path).await.unwrap();
    }
    check(&world, &["5m"]).await;
}

#[tokio::test]
async fn versions_of_the_last_day_keep_their_checkpoint() {
    for (last_old, first_kept) in [(5, 0), (10, 10), (14, 10)] {
        let mut world = World::new(2).await;
        for version in 0..=20 {
            world.commit(&events(version, 2, day(), &[version as usize])).await;
            update(&world, 1, &[DeltaTable::Raw]).await.unwrap();
            if version <= last_old {
                // The store has the real time. All that it has so far becomes a day old.
                let log = world.store.list("raw/_delta_log").await.unwrap();
                world.clock.set(log.iter().map(|object| object.modified).max().unwrap().plus(world::days(1)));
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        }
        let log = world.store.list("raw/_delta_log").await.unwrap();
        let names: BTreeSet<String> =
            log.iter().map(|object| object.path.replace("raw/_delta_log/", "")).collect();
        for version in 0..=20 {
            assert_eq!(
                names.contains(&format!("{version:020}.json")),
                version >= first_kept,
                "{last_old}: {names:?}"
            );
        }
        assert!(names.contains("00000000000000000010.checkpoint.parquet"), "{last_old}: {names:?}");
    }
}

async fn check_versions(world: &World) {
    let report = update(world, 1, &ALL).await.unwrap();
    assert!(report.values().all(|report| report.added == 1), "{report:?}");
}

#[tokio::test]
async fn concurrent_writers_and_lost_replies_double_nothing() {
    let mut world = World::new(4).await;
    for seed in 0..6 {
        world.commit(&events(seed, 40, day(), &[seed as usize, 9])).await;
        let action = [Action::AsSet, Action::Fail, Action::LoseReply][seed as usize % 3];
        // Faults end before the retries do.
        let faults = AtomicU32::new(2);
        world.faulty.set_hook(move |operation, path| {
            let is_log = operation == Operation::Create && path.contains("_delta_log");
            let left = |left: u32| left.checked_sub(1);
            if is_log && faults.try_update(Ordering::SeqCst, Ordering::SeqCst, left).is_ok() {
                action
            } else {
                Action::AsSet
            }
        });
        let _ = tokio::join!(update(&world, 1, &ALL), update(&world, 2, &ALL));
        world.faulty.set_hook(|_, _| Action::AsSet);
        check(&world, &["5m"]).await;
    }
}

/// Copies the tables to a folder, each file before the log that names it.
async fn publish(world: &World, folder: &Path) {
    let mut paths: Vec<String> = world
        .paths()
        .await
        .into_iter()
        .filter(|path| path.starts_with("tables/") || path.starts_with("raw/"))
        .collect();
    paths.sort_by_key(|path| (path.contains("_delta_log"), path.ends_with("_last_checkpoint"), path.clone()));
    for path in paths {
        let file = folder.join(&path);
        if file.exists() && !path.ends_with("_last_checkpoint") {
            continue;
        }
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        let unfinished = folder.join("unfinished");
        fs::write(&unfinished, world.store.get(&path).await.unwrap()).unwrap();
        fs::rename(unfinished, file).unwrap();
    }
}

/// Changes history like a node. Every tenth step is a compaction, a rebuild, or the end of five-minute rows.
async fn change(world: &mut World, step: usize) {
    match step % 10 {
        5 => _ = jobs::compact(&world.context(1), day()).await.unwrap(),
        8 => {
            let rebuilt =
                jobs::rebuild(&world.context(1), None, bucket(day(), 0), after(day()), &old_schema()).await;
            _ = rebuilt.unwrap();
        }
        _ => world.commit(&events(step as u64, 30, day(), &[step % 288, step * 7 % 288])).await,
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "installs other engines, and takes minutes: `tests/long` runs it"]
#[allow(clippy::disallowed_methods, reason = "readers in another process name the same time")]
async fn foreign_readers_agree_at_random_moments() {
    let mut world = World::new(4).await;
    let folder = tempfile::tempdir().unwrap();
    let mut known: Vec<(f64, [i64; 4])> = Vec::new();
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    change(&mut world, 0).await;
    update(&world, 1, &ALL).await.unwrap();
    known.push((now(), totals(&world)));
    publish(&world, folder.path()).await;

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/readers.py");
    let mut readers = Command::new("python3")
        .arg(script)
        .arg(folder.path())
        .args([env!("CARGO_TARGET_TMPDIR"), "1000"])
        // ClickHouse reads only files below its working folder.
        .current_dir(folder.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let output = readers.stdout.take().unwrap();
    let output = std::thread::spawn(move || std::io::read_to_string(output).unwrap());
    let mut step = 0;
    while readers.try_wait().unwrap().is_none() {
        step += 1;
        change(&mut world, step).await;
        update(&world, 1, &ALL).await.unwrap();
        // From this moment on, readers may see the new numbers. The old ones are gone when all is copied.
        known.push((now(), totals(&world)));
        publish(&world, folder.path()).await;
        known.push((now(), totals(&world)));
    }
    assert!(readers.wait().unwrap().success());
    let output = output.join().unwrap();
    if output.starts_with("SKIPPED") {
        // Written to the terminal directly, because the test runner hides the output of passing tests.
        _ = write!(std::io::stderr().lock(), "{output}");
        return;
    }
    for line in output.lines() {
        let parts: Vec<&str> = line.split(' ').collect();
        let table = ALL.iter().position(|table| table.folder() == parts[1]).unwrap();
        let number: i64 = parts[2].parse().unwrap();
        let from: f64 = parts[3].parse().unwrap();
        let to: f64 = parts[4].parse().unwrap();
        let first = known.partition_point(|(at, _)| *at <= from).saturating_sub(2);
        let possible = known[first..].iter().take_while(|(at, _)| *at <= to);
        let possible: Vec<i64> = possible.map(|(_, totals)| totals[table]).collect();
        assert!(possible.contains(&number), "{line}: one of {possible:?} is right");
    }
    assert_eq!(output.lines().count(), 1000);
}

/// Returns the numbers of the committed events, by table.
fn totals(world: &World) -> [i64; 4] {
    let views = world.events.iter().filter(|event| event.kind == "view").count() as i64;
    let visitors: BTreeSet<_> = world.events.iter().filter_map(|event| event.visitor).collect();
    let events = world.events.len() as i64;
    [views, events, events, events + visitors.len() as i64]
}
