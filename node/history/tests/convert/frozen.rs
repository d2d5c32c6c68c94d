//! Days whose raw events cannot give their numbers keep their rows.

use super::{NumbersByDay, assert_numbers, convert_all, date, form, numbers, settings, stored};
use crate::world::{TestEvent, World, after, bucket, days, events};
use tidemark_history::catalog::DayForm;
use tidemark_history::day::DayStart;
use tidemark_history::jobs;
use tidemark_history::jobs::rebuild::RebuildError;
use tidemark_history::retention::Retention;
use tidemark_proto::v1;

const SITES: [&str; 3] = ["shop.example", "small.example", "york.example"];

/// Converts a store. Returns it with its numbers and with three frozen days: one has only day rows, one has lost a forgotten visitor from its
/// raw events, and one a whole flush.
async fn with_frozen_days() -> (World, NumbersByDay, [DayStart; 3]) {
    let world = stored(2).await;
    let frozen = ["2026-11-01", "2026-12-10", "2026-12-12"].map(date);
    let mut record = world.record(frozen[1]);
    record.buckets[0].raw[0].removed_events = 1;
    world.replace(v1::ReplacedDay { format: 0, ..record }).await;
    let mut record = world.record(frozen[2]);
    record.buckets[0].raw.clear();
    world.replace(v1::ReplacedDay { format: 0, ..record }).await;
    let before = numbers(&world).await;
    convert_all(&world).await;
    assert!(frozen.iter().all(|&day| matches!(form(&world, day), DayForm::Rows { .. })));
    assert_eq!(frozen.map(|day| form(&world, day).has_only_day_rows()), [true, false, false]);
    (world, before, frozen)
}

#[tokio::test]
async fn a_frozen_day_keeps_its_sums_takes_in_late_events_and_refuses_a_rebuild() {
    let (mut world, before, frozen) = with_frozen_days().await;
    assert_numbers(&world, &before).await;
    for day in frozen {
        let of_shop = |event| TestEvent { site: SITES[0].to_owned(), ..event };
        world.commit(&Vec::from_iter(events(1, 20, day, &[36, 100]).into_iter().map(of_shop))).await;
    }
    let with_late = numbers(&world).await;
    let context = world.context_with(settings(&world));
    for day in frozen {
        let key = (day, SITES[0].to_owned());
        assert_eq!(with_late[&key].facts.counted, before[&key].facts.counted + 20);
        jobs::compact(&context, day).await.unwrap().unwrap();
        assert!(matches!(form(&world, day), DayForm::Rows { .. }));
        assert_eq!(world.catalog.current().day(day).unwrap().commits().count(), 0);
        let refused = jobs::rebuild(&context, None, bucket(day, 0), after(day), &world.schema).await;
        let has_raw_events = day == frozen[1];
        match refused {
            Err(RebuildError::Frozen(_)) => assert!(has_raw_events),
            Err(RebuildError::RawGone(_)) => assert!(!has_raw_events),
            other => panic!("{other:?}"),
        }
    }
    assert_numbers(&world, &with_late).await;
}

#[tokio::test]
async fn a_frozen_day_loses_erased_sites_and_has_not_expired_without_the_last_one() {
    let (world, mut expected, frozen) = with_frozen_days().await;
    for site in SITES {
        jobs::erase(&world.context_with(settings(&world)), site).await.unwrap();
        expected.retain(|(_, other), _| other != site);
        assert_numbers(&world, &expected).await;
    }
    assert!(expected.is_empty());
    let history = world.fresh().await.current();
    for day in frozen.map(|day| history.day(day).unwrap()) {
        assert!(matches!(day.form(), DayForm::Rows { .. }) && day.expired_buckets().count() == 0, "{day:?}");
    }
}

#[tokio::test]
async fn a_frozen_day_keeps_its_day_rows_until_it_expires() {
    let (world, before, frozen) = with_frozen_days().await;
    let expire = async |age| {
        world.clock.set(frozen[2].end().plus(days(age)));
        let context = world.context_with(settings(&world));
        jobs::expire(&context, &Retention::default()).await.unwrap().unwrap();
        jobs::collect_garbage(&context, days(0)).await.unwrap();
    };
    for age in [9, 30] {
        expire(age).await;
        assert!(frozen.iter().all(|&day| form(&world, day).has_only_day_rows()));
        assert_numbers(&world, &before).await;
    }
    expire(730).await;
    assert!(frozen.iter().all(|&day| form(&world, day) == DayForm::Expired));
}
