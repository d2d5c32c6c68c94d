//! Time steps and earlier ranges of queries in local time.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use proptest::prelude::*;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::{Query, QueryError, with_site_calendar};
use tidemark_proto::v1;

/// Parses a query in New York at noon of 18 March 2026, a Wednesday.
fn parse(from: &str, to: &str, granularity: &str, versus: &str) -> Result<Query, QueryError> {
    let wire = v1::Query {
        site: "Example.com".to_owned(),
        from: from.to_owned(),
        to: to.to_owned(),
        granularity: granularity.to_owned(),
        versus: versus.to_owned(),
        ..v1::Query::default()
    };
    let calendars = SiteCalendars::new(
        [("example.com".to_owned(), "America/New_York".parse().unwrap())],
        [("*".to_owned(), "sunday".parse().unwrap())],
    );
    let now = EventTime::parse_rfc3339("2026-03-18T12:00:00-04:00").unwrap();
    Query::parse(&with_site_calendar(&wire, &calendars), &Schema::default(), now)
}

fn query(from: &str, to: &str, granularity: &str, versus: &str) -> Query {
    parse(from, to, granularity, versus).unwrap()
}

fn range(query: &Query, (from, to): (EventTime, EventTime)) -> (String, String) {
    (query.calendar.format(from), query.calendar.format(to))
}

fn texts(from: &str, to: &str) -> (String, String) {
    (from.to_owned(), to.to_owned())
}

#[test]
fn a_range_grows_to_whole_local_steps() {
    let steps = |from, to, granularity| {
        let query = query(from, to, granularity, "");
        range(&query, (query.from, query.to))
    };
    let day = "2026-03-18T00:00:00-04:00";
    let next = "2026-03-19T00:00:00-04:00";
    assert_eq!(steps("today", "", "1d"), texts(day, next));
    assert_eq!(steps("2026-03-18", "", "all"), texts(day, "2026-03-18T12:00:00-04:00"));
    // Weeks begin on Sunday. On 8 March clocks changed.
    assert_eq!(
        steps("2026-03-10", "now", "1w"),
        texts("2026-03-08T00:00:00-05:00", "2026-03-22T00:00:00-04:00")
    );
    assert_eq!(steps("-1h", "", "1month"), texts("2026-03-01T00:00:00-05:00", "2026-04-01T00:00:00-04:00"));
}

#[test]
fn the_earlier_range_keeps_the_local_time() {
    let earlier = |from, to, granularity, versus| {
        let query = query(from, to, granularity, versus);
        range(&query, query.versus_range().unwrap())
    };
    let start = "2026-03-04T00:00:00-05:00";
    let end = "2026-03-04T12:00:00-05:00";
    assert_eq!(earlier("today", "", "1h", "14d"), texts(start, end));
    assert_eq!(
        earlier("2026-03-01", "now", "1month", "month"),
        texts("2026-02-01T00:00:00-05:00", "2026-02-18T12:00:00-05:00")
    );
    assert_eq!(
        earlier("2026-01-01", "2026-02-01", "1month", "year"),
        texts("2025-01-01T00:00:00-05:00", "2025-02-01T00:00:00-05:00")
    );
    for (granularity, versus) in [("1month", "week"), ("1w", "1d")] {
        assert_eq!(parse("-1h", "", granularity, versus).unwrap_err().field, "versus");
    }
}

#[test]
fn another_zone_in_the_query_goes_before_that_of_the_site() {
    let wire = v1::Query { site: "a.example".into(), timezone: "Asia/Tokyo".into(), ..v1::Query::default() };
    let calendars = SiteCalendars::new([("*".to_owned(), "Europe/Berlin".parse().unwrap())], []);
    assert_eq!(with_site_calendar(&wire, &calendars).timezone, "Asia/Tokyo");
    let wire = v1::Query { timezone: "Asia/Tokio".into(), ..wire };
    let error = Query::parse(&wire, &Schema::default(), EventTime::EPOCH).unwrap_err();
    assert_eq!(error.field, "timezone");
    assert!(error.message.contains("did you mean Asia/Tokyo?"), "{error}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn each_bucket_is_in_one_step_also_of_the_earlier_range(
        zone in prop::sample::select(vec!["America/New_York", "Australia/Lord_Howe", "America/Havana", "Asia/Kathmandu"]),
        granularity in prop::sample::select(vec!["1h", "1d", "1w", "1month"]),
        day in 0..365_i64,
    ) {
        let from = EventTime::from_unix_ms((20_454 + day) * 86_400_000);
        let wire = v1::Query {
            site: "example.com".into(),
            from: from.to_string(),
            to: EventTime::from_unix_ms(from.as_unix_ms() + 3 * 86_400_000).to_string(),
            granularity: granularity.into(),
            versus: if granularity == "1month" { "month" } else { "week" }.into(),
            timezone: zone.into(),
            ..v1::Query::default()
        };
        let query = Query::parse(&wire, &Schema::default(), EventTime::MAX).unwrap();
        let again = Query::parse(&query.to_wire(), &Schema::default(), EventTime::MAX);
        prop_assert_eq!(again.as_ref(), Ok(&query));
        for (period, (start, end)) in [(0, (query.from, query.to)), (1, query.versus_range().unwrap())] {
            let (mut at, mut last) = (BucketStart::containing(start), 0);
            while at.time() < end {
                let step = query.steps_of(at)[period].expect("the bucket is in the range");
                let start = EventTime::from_unix_ms(i64::from(step) * 1000);
                prop_assert!(last <= step && query.from <= start && start < query.to);
                (at, last) = (at.next(), step);
            }
        }
    }
}

#[test]
fn steps_outside_of_the_listed_years_are_computed() {
    for granularity in ["1d", "1w", "1month"] {
        let query = query("1971-01-01", "2105-01-01", granularity, "");
        for day in (366..49_000).step_by(97).chain(19_400..20_600) {
            let time = EventTime::from_unix_ms(day * 86_400_000);
            let start = query.calendar.step_start(query.granularity, BucketStart::containing(time));
            assert_eq!(query.step_of(time), start.as_unix_seconds(), "{granularity} {time}");
        }
    }
}
