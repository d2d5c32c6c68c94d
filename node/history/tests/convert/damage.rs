//! Damage delays the conversion of its own day, and never for good.

use super::{Converter, assert_numbers, convert_all, date, form, numbers, rules, settings, stored};
use crate::world::{World, after, bucket, days, events};
use tidemark_history::catalog::DayForm;
use tidemark_history::convert::{days_left, for_command};
use tidemark_history::day::DayStart;
use tidemark_history::jobs;

/// Overwrites half of the first file in a folder. Returns its path and its former bytes.
async fn damage(world: &World, folder: &str) -> (String, bytes::Bytes) {
    let paths = world.catalog.current().referenced_paths();
    let path = paths.into_iter().find(|path| path.starts_with(folder)).unwrap();
    let sound = world.store.get(&path).await.unwrap();
    let mut damaged = sound.to_vec();
    damaged[10..sound.len() / 2].fill(0);
    world.store.put(&path, damaged.into()).await.unwrap();
    (path, sound)
}

#[tokio::test]
async fn a_damaged_file_leaves_its_days_as_they_are_and_delays_no_other() {
    let cases: [(u32, &str, &[&str]); 4] = [
        (2, "raw/2026-12-10/", &["2026-12-10"]),
        (2, "raw/2026-12-21/", &["2026-12-21"]),
        (5, "raw/2026-12-08/", &["2026-12-08"]),
        (5, "months/", &["2026-11-01", "2026-11-02"]),
    ];
    for (format, folder, days) in cases {
        let world = stored(format).await;
        let before = (numbers(&world).await, world.catalog.current());
        let (path, sound) = damage(&world, folder).await;
        let days: Vec<DayStart> = days.iter().map(|day| date(day)).collect();
        assert_eq!(Converter::start(&world, settings(&world)).await.finish().await, days, "{path}");
        let history = world.catalog.current();
        assert_eq!(days_left(&history), days.len());
        assert!(days.iter().all(|&day| history.day(day) == before.1.day(day)), "{path}");

        world.store.put(&path, sound).await.unwrap();
        convert_all(&world).await;
        assert_numbers(&world, &before.0).await;
    }
}

#[tokio::test]
async fn damaged_raw_events_expire_like_sound_ones() {
    for (format, day) in [(2, "2026-12-10"), (2, "2026-12-21"), (3, "2026-12-10"), (5, "2026-12-08")] {
        let world = stored(format).await;
        let before = numbers(&world).await;
        let (path, _) = damage(&world, &format!("raw/{day}/")).await;
        world.clock.set(date(day).end().plus(days(30)));
        convert_all(&world).await;
        assert!(!world.catalog.current().referenced_paths().contains(&path), "{path}");
        assert!(matches!(form(&world, date(day)), DayForm::Rows { .. } | DayForm::Cold { .. }), "{path}");
        assert_numbers(&world, &before).await;
        jobs::erase(&world.context_with(settings(&world)), "small.example").await.unwrap();
    }
}

#[tokio::test]
async fn lost_coverage_is_made_again() {
    for format in 2..=6 {
        let world = stored(format).await;
        let before = numbers(&world).await;
        // The converter needs it for a day of rows, and for one with a late commit.
        for day in ["2026-12-10", "2026-12-12"].into_iter().skip(usize::from(format > 3)) {
            world.store.delete(&world.record(date(day)).coverage.unwrap().path).await.unwrap();
        }
        convert_all(&world).await;
        assert!(matches!(form(&world, date("2026-12-10")), DayForm::Compacted { .. }), "format {format}");
        assert_numbers(&world, &before).await;
    }
}

#[tokio::test]
async fn months_do_not_wait_for_an_unconverted_day_beyond_its_neighbours() {
    let world = stored(5).await;
    damage(&world, "months/").await;
    world.clock.set(date("2026-12-12").end().plus(days(30)));
    assert_eq!(Converter::start(&world, settings(&world)).await.finish().await.len(), 2);
    let context = world.context_with(settings(&world));
    jobs::expire(&context, &Default::default()).await.unwrap().unwrap();
    assert!(jobs::merge_months(&context, &Default::default()).await.unwrap() > 0);
}

#[tokio::test]
async fn a_day_with_a_lost_commit_waits_for_its_rebuild() {
    for day in ["2026-12-10", "2026-12-21"].map(date) {
        let mut world = stored(2).await;
        world.commit(&events(1, 5, day, &[280])).await;
        world.commit(&events(2, 7, day, &[280])).await;
        let lost = world.catalog.current().bucket(bucket(day, 280)).commits[0].path().to_string();
        world.store.delete(&lost).await.unwrap();
        world.catalog = world.fresh().await.into();
        let remaining = numbers(&world).await;
        Converter::start(&world, settings(&world)).await.finish().await;
        assert_eq!(
            (days_left(&world.catalog.current()), world.catalog.current().damage_of(day).len()),
            (1, 1)
        );

        let context = world.context_with(settings(&world));
        for repairs in [false, true] {
            assert_eq!(days_left(&world.catalog.current()), 1);
            for_command(&context, day.time()..day.end(), &rules(&world), repairs).await.unwrap();
        }
        jobs::rebuild(&context, None, bucket(day, 0), after(day), &world.schema).await.unwrap().unwrap();
        convert_all(&world).await;
        assert_eq!(world.catalog.current().damage_of(day), []);
        assert_numbers(&world, &remaining).await;
    }
}
