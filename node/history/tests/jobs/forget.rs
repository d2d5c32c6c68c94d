//! Forget hides the events of one visitor, and changes no count.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use super::event_tables;
use crate::world::{World, after, assert_same, bucket, day, events, naive};
use std::sync::Arc;
use tidemark_history::export::{exported, mark, stored_flushes};
use tidemark_history::jobs;
use tidemark_history::jobs::forget::{ForgetReport, ForgetRequest};
use tidemark_history::store::Operation;
use tidemark_history::store::faults::Action;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_proto::v1;
use tokio::sync::Notify;

/// Returns the events of the archive that are not hidden, and the number of its blocks.
async fn archive(world: &World) -> (Vec<v1::Event>, usize) {
    let mut events = Vec::new();
    let mut blocks = 0;
    for flush in event_tables::archive(world).await.into_values() {
        let all = (0..).zip(event_tables::events_in(world, &flush.blocks));
        events.extend(all.filter(|(at, _)| !flush.forgotten.contains(at)).map(|(_, event)| event));
        blocks += flush.blocks.len();
    }
    (events, blocks)
}

#[tokio::test]
async fn the_events_of_a_visitor_are_deleted_and_all_counts_stay() {
    let mut world = World::new(4).await;
    let next = day().next().unwrap();
    world.commit(&events(1, 900, day(), &[0, 7, 100])).await;
    jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
    // Late events of a compacted day, and a day that is not compacted.
    world.commit(&events(2, 300, day(), &[7, 8])).await;
    world.commit(&events(3, 300, next, &[1])).await;
    let request =
        |dry_run| ForgetRequest { site: "site1.com".to_owned(), visitor: visitor_hash(b"v5"), dry_run };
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
    for event in world.events.iter_mut().filter(|event| event.site == "site1.com") {
        event.visitor.take_if(|visitor| *visitor == 5);
    }
    let expected = naive(&world.events, &world.schema, false);
    assert_same(&world.five_minutes(&world.schema).await, &expected);
    let report = world.verify(day()).await;
    assert!(report.is_equal(), "{:?}", report.differences);
    let rebuilt = jobs::rebuild(&world.context(1), None, bucket(day(), 0), after(day()), &world.schema).await;
    assert_eq!(rebuilt.unwrap().unwrap().buckets, 4);
    assert_same(&world.five_minutes(&world.schema).await, &expected);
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
    let request =
        ForgetRequest { site: "site1.com".to_owned(), visitor: visitor_hash(b"v5"), dry_run: false };
    let identities = async || -> Vec<_> {
        let blocks = event_tables::archive(&world).await.into_values().flat_map(|flush| flush.blocks);
        blocks.map(|block| (block.seq, block.shard, block.event_count)).collect()
    };
    let before = identities().await;
    assert!(jobs::forget(&world.context(1), &request).await.unwrap().events > 0);
    let new: Vec<_> = stored_flushes(&world.catalog.current()).collect();
    assert!(new.iter().map(|new| &new.name).eq(old.iter().map(|old| &old.name)));
    assert!(new.iter().zip(&old).all(|(new, old)| new.segment.path != old.segment.path));
    assert_eq!(identities().await, before, "each event keeps its position");
    let marked = exported(&world.store, &crm, day()).await.unwrap();
    assert_eq!(marked.complete, [old[0].name.clone()].into());
    assert_eq!(marked.partial, [(old[1].name.clone(), 90)].into());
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
    let request =
        ForgetRequest { site: "marked.com".to_owned(), visitor: visitor_hash(b"v5"), dry_run: false };
    assert_eq!(jobs::forget(&world.context(1), &request).await.unwrap().events, 2);
    let left = archive(&world).await.0.into_iter().filter(|event| &event.site[..] == b"marked.com");
    let mut left: Vec<String> = left.map(|event| String::from_utf8(event.url.to_vec()).unwrap()).collect();
    left.sort();
    assert_eq!(left, ["/2", "/3"]);
}
