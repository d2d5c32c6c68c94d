//! Sections with many pages answer through their summaries.

use super::questions::{cold_tables, plain_loop, read};
use super::{ColdWorld, NEW_YORK};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::format::cold::{ColdRequest, ColdRows, OldEvents, Purpose};
use tidemark_history::reader::ShardSet;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::condition::parse_filter;
use tidemark_model::query::partial::Partial;
use tidemark_model::query::scan::scan_all;
use tidemark_proto::v1;

pub(super) const SITE: &str = "site0.com";

/// Two days with totals and a small one, whose largest page occurs on no other day. One URL is salted in some batches.
async fn many_pages(timezone: &'static str, form: OldEvents) -> ColdWorld {
    let mut cold = ColdWorld::new(timezone, form).await;
    for (day, count) in [(0, 17_000), (1, 17_000), (2, 300)] {
        cold.commit_day(day, count, |at, event| {
            event.site = SITE.to_owned();
            event.url = match at % 10 {
                0..5 if day == 2 => "/late".to_owned(),
                0 => ["/hot", "/hot#0", "/hot#7"][at % 3].to_owned(),
                1..7 => return,
                _ => format!("/archive/{}", (at + day as usize * 500) % 3_001),
            };
        })
        .await;
    }
    cold.compact().await;
    for event in cold.world.events.iter_mut().filter(|event| event.url.starts_with("/hot")) {
        event.url.truncate("/hot".len());
    }
    cold
}

pub(super) fn question(cold: &ColdWorld, group: &str, filter: &str, measures: &str) -> Query {
    let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
    let filters = filter.split_whitespace().map(|filter| parse_filter(filter).unwrap()).collect();
    let site = SITE.to_owned();
    cold.question(v1::Query {
        site,
        group_by: list(group),
        filters,
        measures: list(measures),
        ..v1::Query::default()
    })
}

async fn assert_answers(cold: &ColdWorld) {
    for (group, filter, measures) in [
        ("url", "", "views bytes"),
        ("country", "", "views visitors"),
        ("", "url=/hot", "views visitors"),
        ("url", "url=/hot,/late,/archive/7,/page/3,/nowhere", "views visitors"),
        ("url country", "url=/hot,/archive/2999", "views load_ms.p95"),
        ("url", "url=/archive/7,/page/3 url!=/page/3", "views"),
        ("url", "url=/hot,/page/3", "visitors bytes load_ms.p95"),
        ("url site kind", "url=/page/3,/page/4", "views"),
        ("url", "country=country2", "views"),
        ("country", "url!=/hot,/nowhere", "views visitors"),
        ("url", "url!=/hot,/page/3 country=country2", "views bytes"),
    ] {
        cold.assert_answer(&question(cold, group, filter, measures)).await;
    }
}

/// Asserts that no page has more views than a ranking reports and admits to have left out. Returns the latter.
async fn assert_ranking(cold: &ColdWorld, filter: &str, first_pages: usize) -> u64 {
    let query = question(cold, "url", filter, "views");
    let mut reported: BTreeMap<_, u64> = BTreeMap::new();
    let mut bound = 0;
    for (segment, days) in cold_tables(&cold.world) {
        let request = ColdRequest {
            purpose: Purpose::Rank,
            first_pages: Some(first_pages),
            ..ColdRequest::of_query(&query, &days)
        };
        let bytes = cold.world.store.get(&segment.path).await.unwrap();
        let ColdRows { frames, left_out, .. } = read(&cold.world, &segment, &bytes, request).unwrap();
        bound += left_out.values().sum::<u64>();
        let frames: Vec<_> = frames.iter().map(Arc::as_ref).collect();
        let answer = answer(scan_all(&frames, &query).partial, &query, EventTime::MAX);
        for (key, numbers) in super::questions::rows_of(&answer, &query) {
            *reported.entry(key).or_default() += numbers[0].unwrap();
        }
    }
    for (key, numbers) in plain_loop(&cold.world, &query, |_| String::new()) {
        let least = reported.remove(&key).unwrap_or(0);
        let most = if key.1 == ["/hot"] { least } else { least + bound };
        assert!((least..=most).contains(&numbers[0].unwrap()), "{key:?}");
    }
    assert_eq!(reported, BTreeMap::new());
    bound
}

/// Views by the second group, and the pages of each row with the bits of their counts.
#[derive(Debug, Default, PartialEq)]
struct CountedPages {
    views: BTreeMap<String, u64>,
    pages: BTreeSet<BTreeMap<u64, u64>>,
}

/// Also returns the number of events that it has read.
async fn count_pages(cold: &ColdWorld, query: Query, shards: Option<ShardSet>) -> (CountedPages, u64) {
    let (segment, days) = cold_tables(&cold.world).remove(0);
    let request = ColdRequest { packs_pages: true, shards, ..ColdRequest::of_query(&query, &days) };
    let bytes = cold.world.store.get(&segment.path).await.unwrap();
    let rows = read(&cold.world, &segment, &bytes, request).unwrap();
    let frames: Vec<_> = rows.frames.iter().map(Arc::as_ref).collect();
    let answer = answer(scan_all(&frames, &query).partial, &query, EventTime::MAX);
    let mut counted = CountedPages::default();
    for (key, numbers) in super::questions::rows_of(&answer, &query) {
        *counted.views.entry(key.1[1].clone()).or_default() += numbers[0].unwrap();
    }
    let mut partial = Partial::new(&query);
    partial.add_page_lists(&rows.page_lists, &query);
    for set in partial.to_wire().page_sets {
        let mut pages: BTreeMap<u64, u64> = BTreeMap::new();
        for page in set.pages {
            *pages.entry(page >> 2).or_default() |= page & 0b11;
        }
        counted.pages.insert(pages);
    }
    (counted, rows.facts.rows_scanned)
}

#[tokio::test]
async fn the_stories_of_a_summary_have_the_pages_and_views_of_the_events() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Anonymous).await;
    cold.world.schema =
        crate::world::schema(&["published_at", "section", "author"], &crate::world::MEASURES[..2]);
    let times = [String::new(), "2001-02-03T04:05:06Z".to_owned(), super::nth_day(1).time().to_string()];
    for (day, count) in [(0, 16_384), (1, 1_300)] {
        cold.commit_day(day, count, |at, event| {
            let page = at % 1_200 + day as usize * 100;
            // One author has no views, and some bylines change on the second day.
            let author = if page < 200 && day == 1 { 0 } else { page % 5 };
            event.site = SITE.to_owned();
            event.url = if page == 7 { format!("/hot#{}", at % 7) } else { format!("/{page}") };
            event.kind = if author == 4 || at % 11 == 3 { "share" } else { "view" };
            event.dimensions = BTreeMap::from([
                ("author", ["Ann", "", "Bo", "Cy", "Di"][author].to_owned()),
                ("section", format!("s{}", page % 4)),
                ("published_at", times[page % 3].clone()),
            ]);
            event.dimensions.retain(|_, value| !value.is_empty());
        })
        .await;
    }
    cold.compact().await;
    cold.expire_through(2).await;
    cold.assert_verified().await;
    let mut one_shard = ShardSet::new();
    one_shard.insert(cold.world.shards.shard_of(u64::MAX));
    for (group, filter, shards) in [
        ("url author published_at", "author!=Cy", None),
        ("url author", "", None),
        ("url section published_at", "", Some(one_shard)),
    ] {
        let by_events = question(&cold, group, &format!("{filter} kind!=none"), "views");
        let (expected, events) = count_pages(&cold, by_events, shards.clone()).await;
        assert!(events > 0 && expected.pages.len() > 2, "{group}");
        assert_eq!(count_pages(&cold, question(&cold, group, filter, "views"), shards).await, (expected, 0));
    }
}

#[tokio::test]
async fn filters_and_rows_find_their_texts_in_each_part() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Anonymous).await;
    cold.commit_day(0, 4_200, |at, event| {
        event.site = SITE.to_owned();
        event.url = format!("/{:04}", at % 2_100);
        event.dimensions.insert("country", format!("c{:04}", at / 2));
    })
    .await;
    cold.compact().await;
    for (group, filter) in [
        ("", "country=c2099"),
        ("", "url=/2099"),
        ("url", "country=c1022,c1023,c2099,nowhere"),
        ("country", "url=/2099"),
        ("country", "url=/2099 country!=c2099"),
        ("url", "url!=/0000,/1023,/2099 country=c0000,c0511,c1049"),
        ("url country", ""),
    ] {
        cold.assert_answer(&question(&cold, group, filter, "count() visitors bytes")).await;
    }
    cold.assert_verified().await;
}

#[tokio::test]
async fn listed_pages_and_sums_have_the_numbers_of_the_events() {
    for timezone in ["UTC", NEW_YORK] {
        let mut cold = many_pages(timezone, OldEvents::Anonymous).await;
        assert_answers(&cold).await;
        cold.expire_through(4).await;
        assert_answers(&cold).await;
        cold.assert_answers(1, 4).await;
        cold.assert_verified().await;
    }
}

#[tokio::test]
async fn a_ranking_admits_the_pages_that_have_no_names() {
    let mut cold = many_pages("UTC", OldEvents::Anonymous).await;
    assert!(assert_ranking(&cold, "", 1_024).await < 10);
    cold.expire_through(4).await;
    // The summary knows only days with totals, so it does not name the page of the small day. One more page takes all texts.
    assert!(assert_ranking(&cold, "", 2_048).await > 50);
    assert!(assert_ranking(&cold, "", 2_049).await < 10);
    // With a filter, the names do only if that page is small beside those that the ranking leaves out anyway.
    assert!(assert_ranking(&cold, "device=device1", 3).await > 50);
    assert!(assert_ranking(&cold, "device=device1", 100).await < 10);
}

#[tokio::test]
async fn a_ranking_of_listed_pages_keeps_a_page_whose_day_is_in_several_slices() {
    let mut cold = ColdWorld::new("UTC", OldEvents::Totals).await;
    cold.commit_day(0, 1_200, |at, event| {
        (event.site, event.kind) = (SITE.to_owned(), "view");
        event.url = if at < 25 { "/second".to_owned() } else { format!("/other/{at}") };
    })
    .await;
    // Each round appends slices of both days to the month.
    for _ in 0..3 {
        for (day, count) in [(0, 9), (1, 1)] {
            cold.commit_day(day, count, |_, event| {
                (event.site, event.kind, event.url) = (SITE.to_owned(), "view", "/first".to_owned());
            })
            .await;
        }
        cold.compact().await;
        cold.expire_through(40).await;
    }
    let query = cold.question(v1::Query {
        site: SITE.to_owned(),
        granularity: "1d".to_owned(),
        group_by: vec!["url".to_owned()],
        filters: vec![parse_filter("url=/first,/second").unwrap()],
        measures: vec!["views".to_owned()],
        ..v1::Query::default()
    });
    let [(segment, days)] = &cold_tables(&cold.world)[..] else { panic!("a month is one table") };
    let request =
        ColdRequest { purpose: Purpose::Rank, first_pages: Some(1), ..ColdRequest::of_query(&query, days) };
    let bytes = cold.world.store.get(&segment.path).await.unwrap();
    let rows = read(&cold.world, segment, &bytes, request).unwrap();
    let frames: Vec<_> = rows.frames.iter().map(Arc::as_ref).collect();
    let answer = answer(scan_all(&frames, &query).partial, &query, EventTime::MAX);
    assert_eq!(
        super::questions::rows_of(&answer, &query),
        plain_loop(&cold.world, &query, |_| String::new())
    );
}
