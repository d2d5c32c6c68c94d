//! Days of rows, which earlier releases wrote, become cold tables.

use super::{ColdWorld, NEW_YORK, nth_day};
use crate::world::{Format, assert_same, days, naive};
use std::time::Duration;
use tidemark_history::format::cold::OldEvents;
use tidemark_history::jobs::{self, retention::Retention};
use tidemark_history::store::faults::Faults;

#[tokio::test]
async fn days_of_rows_become_months_despite_interruptions() {
    let mut cold = ColdWorld::new(NEW_YORK, OldEvents::Auto).await;
    cold.world.format = Format::RowsAndRaw;
    for number in 0..3 {
        cold.commit_day(number, 300, |_, _| {}).await;
    }
    cold.compact().await;
    // The first two days lose their five-minute rows.
    cold.world.clock.set(nth_day(1).end().plus(Retention::default().five_minutes));
    jobs::expire(&cold.context(), &Retention::default()).await.unwrap().unwrap();
    cold.world.format = Format::Table;
    cold.commit_day(60, 10, |_, _| {}).await;
    cold.compact().await;

    // Each run is cut off later than the one before.
    let retention = Retention { five_minutes: days(100), ..Retention::default() };
    cold.world.clock.set(nth_day(3).end().plus(retention.raw));
    cold.world
        .faulty
        .set(Faults { slow: Some(Duration::from_millis(1)..Duration::from_millis(2)), ..Faults::default() });
    for milliseconds in (1..).map(|step| step * step) {
        let context = cold.context();
        let run = async {
            jobs::expire(&context, &retention).await.unwrap();
            jobs::merge_months(&context, &retention).await.unwrap()
        };
        if tokio::time::timeout(Duration::from_millis(milliseconds), run).await.is_ok() {
            assert!(milliseconds > 9, "some runs were interrupted");
            break;
        }
    }
    cold.world.faulty.set(Faults::default());
    cold.expire_through(3).await;
    assert_eq!(cold.folders(), ["days", "months"]);
    assert!(cold.world.paths().await.iter().all(|path| !path.starts_with("rollup/")));
    cold.assert_answers(0, 20).await;
    cold.assert_days().await;
}

#[tokio::test]
async fn a_day_keeps_its_rows_if_its_events_would_give_other_numbers() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Auto).await;
    cold.world.format = Format::RowsAndRaw;
    cold.commit_day(0, 300, |_, _| {}).await;
    cold.compact().await;
    // A raw segment of this format loses the events of a forgotten visitor.
    assert!(cold.findable(0, false).await > 0);
    let expected = naive(&cold.world.events, &cold.world.schema, true);
    cold.world.format = Format::Table;
    cold.commit_day(60, 10, |_, _| {}).await;
    cold.expire_through(0).await;
    assert_eq!(cold.folders(), [""; 0]);
    assert_same(&cold.world.day_rows(&cold.world.schema).await, &expected);
}
