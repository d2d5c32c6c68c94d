//! Cold tables answer like a plain loop over the events: as days and as months, from events and from totals.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

mod batches;
mod format_6;
mod questions;
mod summaries;

use crate::reader::stopped::assert_stops_alone;
use crate::world::{TestEvent, World, after, bucket, day, days, events, new_schema};
use bytes::Bytes;
use prost::Message as _;
use questions::{Reading, ask, cold_tables, plain_loop, question, random_question, read};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::{ColdRequest, OldEvents, Span};
use tidemark_history::jobs::forget::ForgetRequest;
use tidemark_history::jobs::receipts::receipts;
use tidemark_history::jobs::verify::Verifier;
use tidemark_history::jobs::{self, JobContext, JobSettings};
use tidemark_history::retention::Retention;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::events::list::ListDimension;
use tidemark_model::data::time::{BucketStart, EventTime, Granularity};
use tidemark_model::query::Query;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

const NEW_YORK: &str = "America/New_York";
const SITES: [&str; 4] = ["site0.com", "site1.com", "site2.com", "*"];

/// Buckets around midnight in UTC and in New York, and one at noon.
const BUCKETS: [usize; 7] = [0, 47, 48, 59, 60, 150, 287];

fn nth_day(number: u64) -> DayStart {
    DayStart::containing(day().time().plus(days(number)))
}

/// World whose sites share a time zone and a form of old events.
struct ColdWorld {
    world: World,
    timezone: &'static str,
    form: OldEvents,
    rows_at_once: u64,
    seeds: u64,
}

impl ColdWorld {
    async fn new(timezone: &'static str, form: OldEvents) -> Self {
        Self { world: World::new(4).await, timezone, form, rows_at_once: 1_000_000, seeds: 0 }
    }

    fn calendars(&self) -> SiteCalendars {
        SiteCalendars::new([("*".to_owned(), self.timezone.parse().unwrap())], [])
    }

    fn context(&mut self) -> JobContext {
        self.seeds += 1;
        self.world.context_with(JobSettings {
            calendars: self.calendars(),
            old_events: BTreeMap::from([("*".to_owned(), self.form)]),
            rows_at_once: self.rows_at_once,
            merged_events: self.rows_at_once,
            ..self.world.settings(self.seeds)
        })
    }

    /// Commits events of a UTC day. Their visitors differ by site and local day, as with a daily salt.
    async fn commit_day(&mut self, number: u64, count: usize, change: impl Fn(usize, &mut TestEvent)) {
        self.seeds += 1;
        let mut all = events(self.seeds, count, nth_day(number), &BUCKETS);
        let calendar = self.calendars().of("*");
        for (at, event) in all.iter_mut().enumerate() {
            change(at, event);
            let local_day = calendar.step_start(
                Granularity::Day,
                BucketStart::containing(EventTime::from_unix_ms(event.time_ms)),
            );
            let site: u32 = event.site.trim_matches(|letter: char| !letter.is_ascii_digit()).parse().unwrap();
            let salt = (site * 1_000 + local_day.as_unix_seconds() / 86_400 % 1_000) * 100;
            event.visitor = event.visitor.map(|visitor| salt + visitor);
        }
        self.world.commit(&all).await;
    }

    async fn compact(&mut self) {
        for day in self.world.catalog.current().all_days().filter(|day| day.commits().next().is_some()) {
            jobs::compact(&self.context(), day.start()).await.unwrap().unwrap();
        }
    }

    /// Applies the default retention when the raw events of a day have just expired, and deletes the garbage.
    async fn expire_through(&mut self, number: u64) {
        let now = nth_day(number).end().plus(Retention::default().raw);
        self.world.clock.set(now);
        let context = self.context();
        jobs::expire(&context, &Retention::default()).await.unwrap();
        jobs::merge_months(&context, &Retention::default()).await.unwrap();
        jobs::collect_garbage(&context, Duration::ZERO).await.unwrap();
    }

    fn folders(&self) -> Vec<String> {
        cold_tables(&self.world)
            .iter()
            .map(|(table, _)| table.path.split('/').next().unwrap().to_owned())
            .collect()
    }

    /// Asks random questions about three days in all ways. Returns the tables that have answered.
    async fn assert_answers(&self, first: u64, questions: usize) -> BTreeSet<String> {
        let mut random = StdRng::seed_from_u64(self.seeds);
        let mut tables = BTreeSet::new();
        for _ in 0..questions {
            let query = random_question(&self.world, &mut random, &SITES, nth_day(first), self.timezone);
            tables.extend(self.assert_answer(&query).await);
        }
        tables
    }

    async fn assert_answer(&self, query: &Query) -> BTreeSet<String> {
        let expected = plain_loop(&self.world, query, |_| String::new());
        let halves = [true, false].map(|shares_totals| Reading::Halves { shares_totals });
        let mut tables = BTreeSet::new();
        for reading in [Reading::Planned, Reading::Events].into_iter().chain(halves) {
            let (rows, facts) = ask(&self.world, query, reading).await;
            assert_eq!(rows, expected, "{reading:?} from {:?}: {query:?}", facts.from_tables);
            tables.extend(facts.from_tables);
        }
        tables
    }

    /// Returns a question about all days.
    fn question(&self, wire: v1::Query) -> Query {
        let site = if wire.site.is_empty() { "*".to_owned() } else { wire.site };
        let from = nth_day(0).previous().unwrap().to_string();
        question(
            &self.world,
            v1::Query { site, from, to: nth_day(70).to_string(), timezone: self.timezone.to_owned(), ..wire },
        )
    }

    async fn assert_days(&self) {
        let query = self.question(v1::Query {
            granularity: "1d".into(),
            group_by: vec!["site".into()],
            ..v1::Query::default()
        });
        assert_eq!(
            ask(&self.world, &query, Reading::Planned).await.0,
            plain_loop(&self.world, &query, |_| String::new())
        );
        self.assert_verified().await;
    }

    async fn assert_verified(&self) {
        let verifier =
            Verifier::new(self.world.store.clone(), self.world.catalog.clone(), &self.world.settings(99));
        let report = verifier.verify(bucket(day(), 0), after(nth_day(70))).await.unwrap();
        assert!(report.is_equal() && report.cold_events == self.world.events.len() as u64, "{report:?}");
    }

    /// Returns the number of events that `forget` would find of the first visitor of a day.
    async fn findable(&mut self, number: u64, dry_run: bool) -> u64 {
        let is_of_day = |event: &&TestEvent| {
            DayStart::containing(EventTime::from_unix_ms(event.time_ms)) == nth_day(number)
        };
        let event = self.world.events.iter().filter(is_of_day).find(|event| event.visitor.is_some()).unwrap();
        let visitor = visitor_hash(format!("v{}", event.visitor.unwrap()).as_bytes());
        let request = ForgetRequest { site: event.site.clone(), visitor, dry_run };
        jobs::forget(&self.context(), &request).await.unwrap().events
    }
}

/// Gives most events to the first site, so that it gets totals. They are all in one local day.
fn mostly_first_site(at: usize, event: &mut TestEvent) {
    if at >= 300 {
        event.site = SITES[0].to_owned();
        event.time_ms += (150 - event.time_ms % 86_400_000 / 300_000 + at as i64 % 3) * 300_000;
    }
}

#[tokio::test]
async fn each_table_that_accepts_a_question_answers_like_a_plain_loop() {
    let mut cold = ColdWorld::new(NEW_YORK, OldEvents::Auto).await;
    cold.commit_day(0, 300, |_, _| {}).await;
    cold.commit_day(1, 16_900, mostly_first_site).await;
    cold.commit_day(2, 300, |_, _| {}).await;
    cold.compact().await;
    let mut tables = cold.assert_answers(0, 25).await;
    cold.expire_through(3).await;
    assert_eq!(cold.folders(), ["months"]);
    tables.extend(cold.assert_answers(0, 60).await);
    // Few random questions fit the totals of a field.
    for field in ["url", "country", "device"] {
        let measures = ["views", "visitors", "sharers", "bytes"].map(str::to_owned).into();
        let by_field = v1::Query { group_by: vec![field.to_owned()], measures, ..v1::Query::default() };
        tables.extend(cold.assert_answer(&cold.question(by_field)).await);
    }
    assert_eq!(
        Vec::from_iter(tables),
        ["events", "totals", "totals by country", "totals by device", "totals by url"]
    );
    cold.assert_days().await;
}

#[tokio::test]
async fn totals_of_five_minutes_answer_for_any_part_of_a_day() {
    // Nine buckets get sketches from 18,432 events on.
    for (count, of_sketches) in [(18_432, "totals"), (18_431, "events")] {
        let mut cold = ColdWorld::new("UTC", OldEvents::Anonymous).await;
        for number in [0, 1] {
            cold.commit_day(number, count, |at, event| {
                event.site = SITES[0].to_owned();
                event.time_ms = bucket(nth_day(number), [10, 11, 12, 18][at % 4]).time().as_unix_ms();
            })
            .await;
        }
        cold.compact().await;
        for of_sketches in [of_sketches, "events"] {
            for (granularity, measure, table) in [
                ("5m", "views", "totals"),
                ("1h", "bytes", "totals"),
                ("all", "visitors", of_sketches),
                ("1h", "sharers", of_sketches),
                ("5m", "load_ms.p95", of_sketches),
                ("1h", "sum(bytes,share)", "events"),
            ] {
                let wire = v1::Query {
                    site: SITES[0].to_owned(),
                    from: bucket(nth_day(0), 11).time().to_string(),
                    to: bucket(nth_day(1), 15).time().to_string(),
                    granularity: granularity.to_owned(),
                    measures: vec![measure.to_owned()],
                    ..v1::Query::default()
                };
                let query = question(&cold.world, wire);
                cold.assert_answer(&query).await;
                assert_eq!(
                    ask(&cold.world, &query, Reading::Planned).await.1.from_tables,
                    [table],
                    "{measure}"
                );
            }
            cold.assert_verified().await;
            cold.expire_through(1).await;
        }
    }
}

#[tokio::test]
async fn totals_of_five_minutes_answer_for_a_group_of_readers() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Anonymous).await;
    cold.commit_day(0, 18_432, |at, event| {
        event.site = SITES[0].to_owned();
        event.time_ms = bucket(nth_day(0), [10, 11, 12, 18][at % 4]).time().as_unix_ms();
        // Tablets are missing in some buckets, and must have no rows there.
        let device = if at % 8 == 1 { "tablet" } else { ["mobile", "desktop", ""][at % 3] };
        event.dimensions.insert("device", device.to_owned());
    })
    .await;
    cold.compact().await;
    let filter = |dimension: &str, values: &[&str]| v1::Filter {
        dimension: dimension.to_owned(),
        r#in: values.iter().map(|&value| value.to_owned()).collect(),
        ..v1::Filter::default()
    };
    for (group_by, filters, measures, table) in [
        ("", vec![filter("device", &["tablet"])], "views visitors sharers bytes", "totals by device"),
        ("", vec![filter("device", &["mobile", ""])], "visitors views", "totals by device"),
        ("", vec![filter("device", &["fridge"])], "views", "totals by device"),
        ("device", vec![], "views visitors", "totals by device"),
        ("device", vec![filter("device", &["desktop", "tablet"])], "sharers", "totals by device"),
        ("device", vec![], "views load_ms.p95", "events"),
        ("country", vec![], "views", "events"),
        ("device", vec![filter("country", &["country2"])], "views", "events"),
    ] {
        for granularity in ["all", "1h", "5m"] {
            let wire = v1::Query {
                site: SITES[0].to_owned(),
                from: bucket(nth_day(0), 11).time().to_string(),
                to: bucket(nth_day(0), 30).time().to_string(),
                granularity: granularity.to_owned(),
                group_by: group_by.split_whitespace().map(str::to_owned).collect(),
                measures: measures.split_whitespace().map(str::to_owned).collect(),
                filters: filters.clone(),
                ..v1::Query::default()
            };
            let query = question(&cold.world, wire);
            cold.assert_answer(&query).await;
            assert_eq!(ask(&cold.world, &query, Reading::Planned).await.1.from_tables, [table], "{query:?}");
        }
    }
    cold.assert_verified().await;
}

#[tokio::test]
async fn visitors_come_from_totals_unless_a_value_is_in_two_lists_or_spellings() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Anonymous).await;
    cold.world.schema = crate::world::schema(&["author", "country"], &crate::world::MEASURES[..2]);
    let authors =
        ["Ann".to_owned(), "Bo".to_owned(), ListDimension::from_name("author").unwrap().join(["Bo", "Cy"])];
    cold.commit_day(0, 16_384, |at, event| {
        event.site = SITES[0].to_owned();
        event.visitor = Some(at as u32 % 10);
        let country = ["DE", "FR", "fr"][at % 3].to_owned();
        event.dimensions = BTreeMap::from([("author", authors[at % 3].clone()), ("country", country)]);
    })
    .await;
    cold.compact().await;
    cold.expire_through(0).await;
    let (table, days) = cold_tables(&cold.world).remove(0);
    let bytes = cold.world.store.get(&table.path).await.unwrap();
    for (group, filter, rows, events) in [
        ("", "author=Ann", 1, 0),
        ("", "author=Bo", 1, 16_384),
        ("", "country=DE", 1, 0),
        ("", "country=FR", 1, 16_384),
        ("author", "author!=Cy", 2, 0),
        ("author", "", 3, 16_384),
    ] {
        let query = summaries::question(&cold, group, filter, "visitors");
        let visitors = ask(&cold.world, &query, Reading::Planned).await.0;
        assert_eq!(Vec::from_iter(visitors.into_values()), vec![vec![Some(10)]; rows], "{filter}");
        let scanned = read(&cold.world, &table, &bytes, ColdRequest::of_query(&query, &days)).unwrap();
        assert_eq!(scanned.facts.rows_scanned, events, "{filter}");
    }
}

#[tokio::test]
async fn days_move_into_their_months_one_by_one_and_keep_their_visitors() {
    // Clocks change on 12 March in New York, and on 26 March in Berlin.
    for (timezone, first) in [(NEW_YORK, 9), ("Europe/Berlin", 24), ("UTC", 24)] {
        let mut cold = ColdWorld::new(timezone, OldEvents::Auto).await;
        for number in first..first + 10 {
            cold.commit_day(number, 80, |_, _| {}).await;
        }
        cold.compact().await;
        assert!(cold.findable(first, true).await > 0);
        for number in first..=first + 10 {
            cold.expire_through(number).await;
            cold.assert_days().await;
        }
        cold.assert_answers(first + 1, 10).await;
        cold.assert_answers(first + 6, 10).await;
        assert!(
            cold.folders().len() <= 6 && cold.folders().iter().all(|folder| folder == "months"),
            "{:?}",
            cold.folders()
        );
        assert!(
            cold.world
                .paths()
                .await
                .iter()
                .all(|path| !path.starts_with("days/") && !path.starts_with("raw/"))
        );
        for number in first..first + 10 {
            assert_eq!(cold.findable(number, true).await, 0);
        }
    }
}

#[tokio::test]
async fn no_byte_of_an_anonymous_month_depends_on_a_hash() {
    let mut files = Vec::new();
    for first_visitor in [0, 50] {
        let mut cold = ColdWorld::new("UTC", OldEvents::Anonymous).await;
        cold.commit_day(0, 500, |_, event| {
            event.visitor = event.visitor.map(|visitor| first_visitor + visitor)
        })
        .await;
        cold.compact().await;
        cold.expire_through(0).await;
        files.push(cold.world.store.get(&cold_tables(&cold.world)[0].0.path).await.unwrap());
    }
    assert_eq!(files[0], files[1]);
}

#[tokio::test]
async fn returning_visitors_count_once_until_they_are_forgotten() {
    for (form, counts_once) in
        [(OldEvents::Auto, true), (OldEvents::Returning, true), (OldEvents::Anonymous, false)]
    {
        let mut cold = ColdWorld::new("UTC", form).await;
        for number in [0, 3, 32] {
            cold.world.commit(&events(number, 200, nth_day(number), &BUCKETS)).await;
        }
        cold.compact().await;
        for number in [0, 3, 32] {
            cold.expire_through(number).await;
        }
        let query = cold.question(v1::Query { site: SITES[1].into(), ..v1::Query::default() });
        let identity = |event: &TestEvent| {
            if counts_once { String::new() } else { (event.time_ms / 86_400_000).to_string() }
        };
        assert_eq!(
            ask(&cold.world, &query, Reading::Planned).await.0,
            plain_loop(&cold.world, &query, identity),
            "{form:?}"
        );
        if counts_once {
            let first = cold.world.events.iter().find(|event| event.visitor.is_some()).unwrap().clone();
            let is_theirs =
                |event: &&mut TestEvent| event.site == first.site && event.visitor == first.visitor;
            let forgotten = cold.findable(0, false).await;
            assert_eq!(cold.findable(0, true).await, 0);
            assert_eq!(
                cold.world.events.iter_mut().filter(is_theirs).map(|event| event.visitor = None).count()
                    as u64,
                forgotten
            );
            cold.assert_days().await;
        }
    }
}

#[tokio::test]
async fn a_site_with_totals_only_says_what_it_cannot_answer() {
    let mut cold = ColdWorld::new(NEW_YORK, OldEvents::Totals).await;
    for number in 0..3 {
        cold.commit_day(number, 200, |_, _| {}).await;
    }
    cold.compact().await;
    cold.expire_through(3).await;
    cold.assert_days().await;
    let by = |fields: &[&str]| v1::Query {
        group_by: fields.iter().map(|&field| field.to_owned()).collect(),
        ..v1::Query::default()
    };
    for wire in
        [by(&["url"]), by(&["country"]), v1::Query { measures: vec!["load_ms.p95".into()], ..by(&[]) }]
    {
        let query = cold.question(wire);
        let (rows, facts) = ask(&cold.world, &query, Reading::Halves { shares_totals: false }).await;
        assert_eq!((rows, facts.missing), (plain_loop(&cold.world, &query, |_| String::new()), vec![]));
    }
    let (rows, facts) = ask(&cold.world, &cold.question(by(&["url", "country"])), Reading::Planned).await;
    assert!(
        rows.is_empty() && facts.missing[0].reason.contains("site0.com keeps only totals of 2090-0"),
        "{facts:?}"
    );
    let gap = &facts.missing[0];
    assert_eq!(gap.cause(), v1::Cause::WholeDaysOnly);
    let exported = cold.world.day_rows(&crate::world::schema(&[], &["views=count(view)"])).await;
    let views = |line: &String| line.split('"').nth(1).unwrap().parse::<usize>().unwrap();
    assert_eq!(
        exported.iter().map(views).sum::<usize>(),
        cold.world.events.iter().filter(|event| event.kind == "view").count()
    );
}

#[tokio::test]
async fn a_day_that_exceeds_the_memory_keeps_its_visitors_and_its_values() {
    let mut cold = ColdWorld::new(NEW_YORK, OldEvents::Anonymous).await;
    cold.rows_at_once = 100;
    for number in 0..3 {
        cold.commit_day(number, 600, |_, _| {}).await;
    }
    cold.compact().await;
    cold.assert_answers(0, 10).await;
    cold.expire_through(3).await;
    assert!(cold.folders().len() > 1, "files have a limited size");
    cold.assert_answers(0, 20).await;
    assert_eq!(cold.findable(1, true).await, 0);
    let query = cold.question(v1::Query { group_by: vec!["country".into()], ..v1::Query::default() });
    assert!(ask(&cold.world, &query, Reading::Planned).await.1.capped.is_empty());
}

#[tokio::test]
async fn late_events_join_a_merged_month_with_their_receipts() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Auto).await;
    for number in 0..3 {
        cold.commit_day(number, 100, |_, _| {}).await;
    }
    cold.compact().await;
    cold.expire_through(40).await;
    cold.world.schema = new_schema();
    cold.commit_day(1, 100, |_, event| event.visitor = event.visitor.map(|visitor| visitor + 50)).await;
    let range = (bucket(day(), 0), after(nth_day(2)));
    let before =
        receipts(&cold.world.store, &cold.world.catalog, cold.world.shards, None, range).await.unwrap();
    assert_eq!(before.values().map(|receipt| receipt.facts.counted).sum::<u64>(), 400);
    cold.compact().await;
    cold.assert_answers(0, 10).await;
    cold.expire_through(41).await;
    assert_eq!(cold.folders(), ["months", "months"], "one for each schema");
    cold.assert_answers(0, 10).await;
    let after =
        receipts(&cold.world.store, &cold.world.catalog, cold.world.shards, None, range).await.unwrap();
    for ((key, before), after) in before.iter().zip(after.values()) {
        assert_eq!(
            (before.facts.counted, before.facts.duplicate),
            (after.facts.counted, after.facts.duplicate),
            "{key:?}"
        );
    }
    assert_eq!(before.len(), after.len());
}

#[tokio::test]
async fn a_site_that_changes_its_zone_has_exact_days_of_the_new_one() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Auto).await;
    for number in 0..4 {
        cold.commit_day(number, 100, |_, _| {}).await;
    }
    cold.compact().await;
    cold.expire_through(1).await;
    cold.timezone = NEW_YORK;
    cold.expire_through(5).await;
    cold.assert_days().await;
    cold.assert_answers(0, 10).await;
}

#[tokio::test]
async fn a_thousand_small_sites_share_a_few_parts_until_their_days_expire() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Auto).await;
    for number in [0, 1] {
        cold.commit_day(number, 1_000, |at, event| event.site = format!("site{at}.com")).await;
    }
    cold.compact().await;
    cold.expire_through(1).await;
    let footers: Vec<u64> = cold_tables(&cold.world).iter().map(|(part, _)| part.footer_bytes).collect();
    assert!(footers.len() <= 64 && footers.iter().all(|&bytes| bytes < 1_000), "{footers:?}");
    cold.assert_days().await;
    cold.expire_through(700).await;
    cold.world.events.drain(..1_000);
    let query = cold.question(v1::Query::default());
    assert_eq!(
        ask(&cold.world, &query, Reading::Planned).await.0,
        plain_loop(&cold.world, &query, |_| String::new())
    );
    cold.expire_through(701).await;
    assert!(cold.world.paths().await.iter().all(|path| !path.starts_with("months/")));
}

#[tokio::test]
async fn a_stopped_read_of_a_cold_table_affects_no_other_caller() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Returning).await;
    cold.commit_day(0, 200, |_, event| event.site = SITES[0].to_owned()).await;
    cold.compact().await;
    let (table, _) = cold_tables(&cold.world).remove(0);
    let spans = vec![Span { first: bucket(day(), 0), last: bucket(day(), 100) }];
    let request = ColdRequest::of_export(&cold.world.schema, spans);
    let stops = assert_stops_alone(&cold.world.store, cold.world.shards, async |reader| {
        Ok(reader.cold_rows(&table, request.clone()).await?.frames.clone())
    });
    stops.await;
}

#[tokio::test]
async fn a_changed_byte_is_named_and_a_forged_one_causes_no_panic() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Returning).await;
    cold.commit_day(0, 40, |_, event| event.site = SITES[0].to_owned()).await;
    cold.compact().await;
    let (table, _) = cold_tables(&cold.world).remove(0);
    let bytes = cold.world.store.get(&table.path).await.unwrap();
    let spans = vec![Span { first: bucket(day(), 0), last: bucket(day(), 100) }];
    let request = || ColdRequest::of_export(&cold.world.schema, spans.clone());
    let body = bytes.len() - table.footer_bytes as usize;
    let checksum = xxh3_64(&bytes[..body]).to_le_bytes();
    let checksum_at = bytes.windows(8).position(|window| window == checksum).unwrap();
    for at in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[at] ^= 1 << (at % 8);
        let error = read(&cold.world, &table, &Bytes::from(changed.clone()), request()).unwrap_err();
        assert_eq!(error.path(), table.path);
        let checksum = xxh3_64(&changed[..body]).to_le_bytes();
        changed[checksum_at..checksum_at + 8].copy_from_slice(&checksum);
        let forged = v1::Segment { footer_checksum: xxh3_64(&changed[body..]), ..table.clone() };
        let rows = read(&cold.world, &forged, &changed.into(), request());
        assert!(rows.map_or(true, |rows| rows.frames.len() <= 1));
    }
}

#[tokio::test]
async fn late_values_of_a_month_get_the_room_that_earlier_ones_leave() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Returning).await;
    for number in 0..2 {
        cold.commit_day(number, 200, |_, _| {}).await;
    }
    cold.compact().await;
    cold.expire_through(40).await;
    let by_country = cold.question(v1::Query { group_by: vec!["country".into()], ..v1::Query::default() });
    for round in 0..2 {
        cold.world.seal_after_ms += 2 * 86_400_000;
        cold.commit_day(1, 200, |at, event| {
            _ = event.dimensions.insert("country", format!("late{round}-{}", at % 9))
        })
        .await;
        cold.compact().await;
        let expected = plain_loop(&cold.world, &by_country, |_| String::new());
        assert_eq!(ask(&cold.world, &by_country, Reading::Planned).await.0, expected);
        cold.expire_through(41 + round).await;
        assert_eq!(ask(&cold.world, &by_country, Reading::Planned).await.0, expected);
    }
    cold.assert_days().await;
}

#[tokio::test]
async fn readers_of_a_hot_url_notice_that_they_see_its_day_in_two_forms() {
    for (page, is_hot) in [("/hot#3", true), ("/hot-3", false)] {
        let mut cold = ColdWorld::new("UTC", OldEvents::Anonymous).await;
        // A sender's fragment is dropped, so the page gets its salt within the block. With one shard the block keeps its place.
        cold.world = World::new(1).await;
        let mut views = events(1, 50, day(), &[0]);
        for view in &mut views {
            view.url = "/hot-3".to_owned();
        }
        let mut blocks = Vec::new();
        for block in cold.world.blocks(&views) {
            let mut bytes = block.encode_to_vec();
            let at = bytes.windows(6).position(|text| text == b"/hot-3").unwrap();
            bytes[at..at + 6].copy_from_slice(page.as_bytes());
            blocks.push(v1::Block::decode(bytes.as_slice()).unwrap());
        }
        cold.world.commit_blocks(&blocks).await;
        cold.compact().await;
        let query = cold.question(v1::Query { group_by: vec!["url".into()], ..v1::Query::default() });
        let mut digests = Vec::new();
        for _ in 0..2 {
            let (table, days) = cold_tables(&cold.world).remove(0);
            let bytes = cold.world.store.get(&table.path).await.unwrap();
            let request = ColdRequest::of_query(&query, &days);
            digests.push(read(&cold.world, &table, &bytes, request).unwrap().facts.history_digest);
            cold.expire_through(0).await;
        }
        assert_eq!(digests[0] != digests[1], is_hot, "{page}");
    }
}
