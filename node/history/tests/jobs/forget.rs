//! Forget deletes the events of one visitor, and changes no number.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use crate::world::{World, after, assert_same, bucket, day, events, naive};
use std::sync::Arc;
use tidemark_history::export::{exported, mark, stored_flushes};
use tidemark_history::jobs;
use tidemark_history::jobs::forget::{ForgetReport, ForgetRequest};
use tidemark_history::reader::raw::read_raw;
use tidemark_history::store::Operation;
use tidemark_history::store::faults::Action;
use tidemark_model::data::blocks::block::DecodedBlock;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_proto::v1;
use tokio::sync::Notify;

/// Returns the events of the archive, and the number of its blocks.
async fn archive(world: &World) -> (Vec<v1::Event>, usize) {
    let mut events = Vec::new();
    let mut blocks = 0;
    for raw in stored_flushes(&world.fresh().await.current()) {
        let bytes = world.store.get(&raw.segment.path).await.unwrap();
        for block in read_raw(&raw.segment, &bytes).unwrap() {
            let mut decoded = DecodedBlock::default();
            decoded.read(&block, world.shards).unwrap();
            events.extend(decoded.to_events());
            blocks += 1;
        }
    }
    (events, blocks)
}

#[tokio::test]
async fn the_events_of_a_visitor_are_deleted_and_all_numbers_stay() {
    let mut world = World::new(4).await;
    let next = day().next().unwrap();
    world.commit(&events(1, 900, day(), &[0, 7, 100])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    // Late events of a compacted day, and a day that is not compacted.
    world.commit(&events(2, 300, day(), &[7, 8])).await;
    world.commit(&events(3, 300, next, &[1])).await;
    let request = |dry_run| ForgetRequest {
        site: "site1.com".to_owned(),
        visitor: visitor_hash(b"v5"),
        schema: Arc::clone(&world.schema),
        dry_run,
    };
    let is_mine =
        |event: &v1::Event| &event.site[..] == b"site1.com" && event.visitor_hash == visitor_hash(b"v5");
    let (before, blocks) = archive(&world).await;
    let mine = before.iter().filter(|event| is_mine(event)).count();
    assert!(mine > 3);

    let paths = world.paths().await;
    let planned = jobs::forget(&world.context(1), &request(true)).await.unwrap();
    assert_eq!((planned.days, planned.events), (2, mine as u64));
    assert_eq!(world.paths().await, paths, "a dry run writes nothing");

    // The process ends when the first day is replaced.
    let reached = Arc::new(Notify::new());
    let reached_by_hook = Arc::clone(&reached);
    world.faulty.set_hook(move |operation, path| match path {
        "replacements/00000002" if operation == Operation::Create => {
            reached_by_hook.notify_one();
            Action::Hang
        }
        _ => Action::AsSet,
    });
    let context = world.context(1);
    let deletion = request(false);
    tokio::select! {
        _ = jobs::forget(&context, &deletion) => panic!("it waits for the store"),
        () = reached.notified() => {}
    }
    world.faulty.set_hook(|_, _| Action::AsSet);
    let rest = jobs::forget(&world.context(1), &request(false)).await.unwrap();
    assert!(rest.days == 1 && rest.events < planned.events, "{rest:?}");
    assert_eq!(jobs::forget(&world.context(1), &request(false)).await.unwrap(), ForgetReport::default());

    let (left, left_blocks) = archive(&world).await;
    assert_eq!((left.len(), left_blocks), (before.len() - mine, blocks));
    assert!(!left.iter().any(is_mine));
    let expected = naive(&world.events, &world.schema, false);
    assert_same(&world.five_minutes(&world.schema).await, &expected);
    let report = world.verify(day()).await;
    assert!(report.is_equal() && report.without_visitors > 0, "{:?}", report.differences);
    // A rebuild counts what is left.
    let rebuilt = jobs::rebuild(&world.context(1), None, bucket(day(), 0), after(day()), &world.schema).await;
    assert_eq!(rebuilt.unwrap().unwrap().buckets, 4);
    assert!(world.verify(day()).await.is_equal());
}

#[tokio::test]
async fn destinations_do_not_get_the_other_events_again() {
    let mut world = World::new(2).await;
    world.commit(&events(1, 800, day(), &[0, 1])).await;
    let crm = "crm".parse().unwrap();
    let old = stored_flushes(&world.catalog.current()).collect::<Vec<_>>();
    mark(&world.store, &crm, &old[0].name, None).await.unwrap();
    mark(&world.store, &crm, &old[1].name, Some(90)).await.unwrap();
    let request = ForgetRequest {
        site: "site1.com".to_owned(),
        visitor: visitor_hash(b"v5"),
        schema: Arc::clone(&world.schema),
        dry_run: false,
    };
    assert_eq!(jobs::forget(&world.context(1), &request).await.unwrap().segments, 2);
    let new: Vec<_> = stored_flushes(&world.catalog.current()).collect();
    assert!(new.iter().all(|new| old.iter().all(|old| old.name != new.name)));
    let marked = exported(&world.store, &crm, day()).await.unwrap();
    let complete = new.iter().find(|new| marked.complete.contains(&new.name)).unwrap();
    let partial = new.iter().find(|new| marked.partial.contains_key(&new.name)).unwrap();
    assert_eq!((complete.name.bucket, partial.name.bucket), (bucket(day(), 0), bucket(day(), 1)));
    assert!((90 - partial.segment.removed_events..=90).contains(&marked.partial[&partial.name]));
}

#[tokio::test]
async fn marks_of_the_visitor_are_deleted_as_well() {
    let mut world = World::new(4).await;
    let mut all = events(1, 40, day(), &[7]);
    let start_ms = bucket(day(), 7).time().as_unix_ms();
    for (at, (visitor, kind)) in
        [(Some(5), "view"), (None, "visit_continued"), (Some(6), "view"), (None, "visit_continued")]
            .into_iter()
            .enumerate()
    {
        let of_visit = &mut all[at];
        (of_visit.site, of_visit.url) = ("marked.com".to_owned(), format!("/{at}"));
        // The mark has the time of the view that made it.
        (of_visit.visitor, of_visit.kind, of_visit.time_ms) = (visitor, kind, start_ms + (at as i64 / 2));
    }
    world.commit(&all).await;
    let request = ForgetRequest {
        site: "marked.com".to_owned(),
        visitor: visitor_hash(b"v5"),
        schema: Arc::clone(&world.schema),
        dry_run: false,
    };
    assert_eq!(jobs::forget(&world.context(1), &request).await.unwrap().events, 2);
    let left = archive(&world).await.0.into_iter().filter(|event| &event.site[..] == b"marked.com");
    let mut left: Vec<String> = left.map(|event| String::from_utf8(event.url.to_vec()).unwrap()).collect();
    left.sort();
    assert_eq!(left, ["/2", "/3"]);
}
