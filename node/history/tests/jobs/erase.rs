//! An erasure succeeds only if nothing of the site is left.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use crate::world::{World, after, bucket, day, days, events};
use tidemark_history::catalog::DayForm;
use tidemark_history::jobs;
use tidemark_history::jobs::receipts::receipts;
use tidemark_history::retention::Retention;

const SITE: &str = "gone.example";

async fn rejected(world: &World) -> u64 {
    let range = (bucket(day(), 0), after(day()));
    let all = receipts(&world.store, &world.fresh().await, world.shards, Some(SITE), range).await.unwrap();
    all.values().flat_map(|receipt| receipt.facts.rejected.values()).sum()
}

#[tokio::test]
async fn a_site_with_only_rejected_events_loses_its_receipts() {
    for (is_compacted, is_cold) in [(false, false), (true, false), (true, true)] {
        let mut world = World::new(2).await;
        let mut sent = events(1, 20, day(), &[3]);
        sent[0].site = SITE.to_owned();
        sent[0].url = String::new();
        world.commit(&sent).await;
        if is_compacted {
            jobs::compact(&world.context(1), day()).await.unwrap().unwrap();
        }
        if is_cold {
            world.clock.set(day().end().plus(days(31)));
            jobs::expire(&world.context(2), &Retention::default()).await.unwrap();
            assert!(matches!(world.fresh().await.current().day(day()).unwrap().form(), DayForm::Cold { .. }));
        }
        assert_eq!(rejected(&world).await, 1);
        jobs::erase(&world.context(3), SITE).await.unwrap();
        assert_eq!(rejected(&world).await, 0);
        assert!(world.verify(day()).await.is_equal());

        let paths = world.paths().await;
        jobs::erase(&world.context(4), SITE).await.unwrap();
        assert_eq!(world.paths().await, paths, "a second erasure writes nothing");
    }
}
