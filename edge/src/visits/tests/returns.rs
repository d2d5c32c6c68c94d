//! Readers of weeks and months, beside a plain count of the devices.

use super::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::{BucketStart, Granularity};

const HOUR: i64 = 3_600_000;
const TEN_WEEKS: i64 = 70 * DAY;
const ARRIVALS: [(&str, &str); 3] =
    [("", "direct"), (GOOGLE, "search"), ("https://www.facebook.com/", "social")];

#[derive(Clone, Debug)]
struct Step {
    arrival: usize,
    is_error: bool,
    loses_reply: bool,
}

/// Returns the pages of a device by their times. Some lie close to a midnight of each tested zone.
fn steps() -> impl Strategy<Value = BTreeMap<i64, Step>> {
    let near_hour = (0..TEN_WEEKS / DAY, prop_oneof![Just(0), Just(4), Just(5), Just(15)], -2_000..2_000_i64);
    let time = prop_oneof![0..TEN_WEEKS, near_hour.prop_map(|(day, hour, ms)| day * DAY + hour * HOUR + ms)];
    let step = (0..ARRIVALS.len(), prop::bool::weighted(0.1), prop::bool::weighted(0.3))
        .prop_map(|(arrival, is_error, loses_reply)| Step { arrival, is_error, loses_reply });
    prop::collection::btree_map(time, step, 1..25)
}

/// Returns the name of the week or month of a time: the date of its first day.
fn period(calendar: &Calendar, granularity: Granularity, time_ms: i64) -> String {
    let start = calendar.step_start(granularity, BucketStart::containing(EventTime::from_unix_ms(time_ms)));
    EventTime::from_unix_ms(calendar.timezone.date(start.time()) * DAY).to_string()[..10].to_owned()
}

/// Returns what the marks of a device's events say: a line for each week with its cohort, and one for each month.
fn marked(calendar: &Calendar, steps: &BTreeMap<i64, Step>) -> Vec<String> {
    let edges = [TestEdge::new(), TestEdge::new()];
    let settings = v1::SiteSalts {
        site: "a.example".into(),
        timezone: calendar.timezone.to_string(),
        week_start: calendar.week_start.to_string(),
        salts: Vec::new(),
    };
    let mut device = Device::default();
    let mut last_ms = None;
    let mut lines = Vec::new();
    for (at, (&at_ms, step)) in steps.iter().enumerate() {
        let edge = &edges[at % edges.len()];
        edge.memory.salts.merge(std::slice::from_ref(&settings), EventTime::from_unix_ms(MIDNIGHT + at_ms));
        device.session += u32::from(last_ms.replace(at_ms).is_none_or(|last_ms| at_ms - last_ms > HOUR / 2));
        device.loses_replies = step.loses_reply;
        let page = view(if step.is_error { "/gone" } else { "/storm" }, ARRIVALS[step.arrival].0);
        let visitor_type = if device.session == 1 { "new" } else { "returning" };
        let event =
            device.send(edge, with(page, "dimensions", json!({ "visitor_type": visitor_type })), at_ms);
        for entry in &event.values {
            if entry.key == "weekly_reader" {
                let week = period(calendar, Granularity::Week, event.time_ms);
                lines.push(format!("week {week} {}", dimension(&event, "reader_cohort")));
            } else if entry.key == "monthly_reader" {
                lines.push(format!("month {}", period(calendar, Granularity::Month, event.time_ms)));
            }
        }
    }
    lines.sort();
    lines
}

/// Returns the same lines from the times of the views. The first step is a view.
fn counted(calendar: &Calendar, steps: &BTreeMap<i64, Step>) -> Vec<String> {
    let (first_ms, first) = steps.first_key_value().unwrap();
    let cohort =
        format!("{} {}", period(calendar, Granularity::Week, MIDNIGHT + first_ms), ARRIVALS[first.arrival].1);
    let mut lines = BTreeSet::new();
    for (at_ms, _) in steps.iter().filter(|(_, step)| !step.is_error) {
        lines.insert(format!("week {} {cohort}", period(calendar, Granularity::Week, MIDNIGHT + at_ms)));
        lines.insert(format!("month {}", period(calendar, Granularity::Month, MIDNIGHT + at_ms)));
    }
    lines.into_iter().collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn over_ten_weeks_a_device_counts_once_in_each_week_and_month_with_a_view(
        mut steps in steps(),
        timezone in prop::sample::select(&["UTC", "America/New_York", "Asia/Tokyo"][..]),
        week_start in prop::sample::select(&["monday", "sunday"][..]),
    ) {
        let calendar = Calendar { timezone: timezone.parse().unwrap(), week_start: week_start.parse().unwrap() };
        steps.first_entry().unwrap().get_mut().is_error = false;
        prop_assert_eq!(marked(&calendar, &steps), counted(&calendar, &steps));
    }
}

#[test]
fn a_device_that_came_before_the_marks_is_a_reader_without_a_cohort() {
    let page = with(view("/storm", GOOGLE), "dimensions", json!({ "visitor_type": "returning" }));
    let event = Device::default().send(&TestEdge::new(), page, 0);
    assert!(event.values.iter().any(|entry| entry.key == "weekly_reader"));
    assert_eq!(dimension(&event, "reader_cohort"), "");
}
