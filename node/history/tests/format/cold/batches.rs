//! Requests share the reading of a table, and rare kinds and listed pages read only a part of it.

use super::questions::{cold_tables, random_question, read, rows_of};
use super::summaries::{SITE, question};
use super::{ColdWorld, SITES, nth_day};
use crate::reader::segments::config;
use bytes::Bytes;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::ops::Range;
use std::sync::Arc;
use tidemark_history::format::cold::{BatchRows, ColdBatch, ColdFooter, ColdRequest, ColdRows, OldEvents};
use tidemark_history::reader::Reader;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::answer::answer;
use tidemark_model::query::scan::scan_all;
use tidemark_proto::v1;

/// Events of the first day, which fill a block.
const EVENTS: usize = 33_000;
const EVENTS_PER_SHARE: usize = 500;

/// A large day with few shares, and a small day with a page of its own.
async fn few_shares() -> ColdWorld {
    let mut cold = ColdWorld::new("UTC", OldEvents::Anonymous).await;
    for (day, count) in [(0, EVENTS), (1, 100)] {
        cold.commit_day(day, count, |at, event| {
            event.site = SITE.to_owned();
            event.kind = if at % EVENTS_PER_SHARE == 0 { "share" } else { "view" };
            // Values that do not compress make the section too large to be fetched as a whole.
            for (seed, name) in [(1, "bytes"), (2, "load_ms")] {
                event
                    .values
                    .insert(name, xxhash_rust::xxh3::xxh3_64_with_seed(&at.to_le_bytes(), seed) >> 33);
            }
            if at % 10 == 1 {
                event.url = format!("/only/{day}");
            }
        })
        .await;
    }
    cold.compact().await;
    cold
}

/// The only table of a world.
struct Month<'a> {
    cold: &'a ColdWorld,
    segment: v1::Segment,
    bytes: Bytes,
}

impl Month<'_> {
    fn request(query: &Query) -> ColdRequest {
        ColdRequest::of_query(query, &[nth_day(0), nth_day(1)])
    }

    /// Plans questions by their groups, filters and measures.
    fn batch(&self, questions: &[[&str; 3]]) -> ColdBatch {
        let tail = self.bytes.slice(self.bytes.len() - self.segment.footer_bytes as usize..);
        let footer = ColdFooter::parse(&self.segment, &tail, self.cold.world.shards).unwrap();
        let queries =
            questions.iter().map(|[group, filter, measures]| question(self.cold, group, filter, measures));
        let requests: Vec<_> = queries.map(|query| Arc::new(Self::request(&query))).collect();
        ColdBatch::new(&footer, &requests, &Allowance::default()).with_max_gap(0)
    }

    fn fetch(&self, ranges: Vec<Range<u64>>) -> Vec<(u64, Bytes)> {
        ranges
            .into_iter()
            .map(|range| (range.start, self.bytes.slice(range.start as usize..range.end as usize)))
            .collect()
    }

    fn read(&self, batch: &ColdBatch) -> BatchRows {
        batch.read(self.fetch(batch.ranges().unwrap())).unwrap()
    }
}

fn to_answer(rows: &ColdRows, query: &Query) -> v1::Answer {
    let frames: Vec<_> = rows.frames.iter().map(Arc::as_ref).collect();
    answer(scan_all(&frames, query).partial, query, EventTime::MAX)
}

// One test, because storing the events takes most of its time.
#[tokio::test]
async fn a_table_is_read_once_and_only_as_far_as_the_questions_need() {
    let mut cold = few_shares().await;
    assert_rare_answers(&cold).await;
    cold.expire_through(2).await;
    assert_rare_answers(&cold).await;
    cold.assert_verified().await;

    let (segment, _) = cold_tables(&cold.world).remove(0);
    let month = Month { cold: &cold, bytes: cold.world.store.get(&segment.path).await.unwrap(), segment };
    assert_a_rare_kind_decodes_no_views(&month);
    assert_a_page_reads_only_its_days(&month);
    assert_a_page_decodes_only_its_events(&month).await;
    assert_each_column_is_decoded_once(&month);
    assert_requests_get_their_own_rows_from_one_fetch(&month).await;
}

async fn assert_rare_answers(cold: &ColdWorld) {
    cold.assert_answer(&question(cold, "url", "", "sum(bytes,share) sharers views")).await;
    let query = question(cold, "url country", "kind=share url!=/page/3", "count() visitors bytes");
    cold.assert_answer(&cold.question(v1::Query { granularity: "1h".to_owned(), ..query.to_wire() })).await;
}

fn assert_a_rare_kind_decodes_no_views(month: &Month<'_>) {
    let BatchRows { rows, decoded_bytes } = month.read(&month.batch(&[
        ["url", "", "count(share) sum(bytes,share)"],
        ["", "", "sum(bytes,share)"],
        ["url country", "kind=share device=device1", "count() visitors bytes"],
    ]));
    assert!(decoded_bytes < EVENTS as u64 / 10, "{decoded_bytes}");
    for rows in &rows {
        assert_eq!(rows.facts.rows_scanned as usize, EVENTS / EVENTS_PER_SHARE + 100);
    }
    let by_url = to_answer(&rows[0], &question(month.cold, "url", "", "count(share) sum(bytes,share)"));
    assert_eq!(by_url.rows.len(), 10, "pages without a share keep their rows");
}

fn assert_a_page_reads_only_its_days(month: &Month<'_>) {
    let size =
        |batch: &ColdBatch| batch.ranges().unwrap().iter().map(|range| range.end - range.start).sum::<u64>();
    for (filter, events) in [("url=/only/1", 100), ("url=/nowhere", 0)] {
        let measures = "views bytes load_ms.p95";
        let batch = month.batch(&[["country", filter, measures]]);
        let all_days = month.read(&batch);
        let all_bytes = size(&batch);
        let parts = month.fetch(batch.locating_ranges().unwrap());
        let batch = batch.locate_pages(parts).unwrap();
        assert!(batch.locating_ranges().unwrap().is_empty(), "these bytes are fetched once");
        assert!(events > 0 || size(&batch) < all_bytes / 10, "{} of {all_bytes}", size(&batch));
        let BatchRows { rows, decoded_bytes } = month.read(&batch);
        assert!(decoded_bytes < EVENTS as u64 / 10, "{decoded_bytes}");
        assert_eq!(rows[0].facts.rows_scanned, events);
        let query = question(month.cold, "country", filter, measures);
        assert_eq!(to_answer(&rows[0], &query), to_answer(&all_days.rows[0], &query));
    }
}

async fn assert_a_page_decodes_only_its_events(month: &Month<'_>) {
    let [group, filter, measures] = ["country", "url=/only/0 device!=device1", "views visitors bytes"];
    let rows = month.read(&month.batch(&[[group, filter, measures]])).rows;
    assert_eq!(rows[0].facts.rows_scanned as usize, EVENTS / 10);
    let whole = question(month.cold, group, filter, measures);
    let hours = month.cold.question(v1::Query { granularity: "1h".to_owned(), ..whole.to_wire() });
    month.cold.assert_answer(&hours).await;
}

fn assert_each_column_is_decoded_once(month: &Month<'_>) {
    let screen = [
        ["url country", "device=device1", "views visitors bytes"],
        ["url", "device=device1", "views visitors"],
        ["country", "device=device1", "bytes"],
        ["", "device=device1 country!=country2", "visitors"],
    ];
    let widest = month.read(&month.batch(&screen[..1])).decoded_bytes;
    assert!(widest > EVENTS as u64);
    assert_eq!(month.read(&month.batch(&screen)).decoded_bytes, widest);
}

async fn assert_requests_get_their_own_rows_from_one_fetch(month: &Month<'_>) {
    let world = &month.cold.world;
    let mut random = StdRng::seed_from_u64(1);
    let mut queries: Vec<Query> =
        (0..30).map(|_| random_question(world, &mut random, &SITES, nth_day(0), "UTC")).collect();
    queries.push(question(month.cold, "url", "kind=share country=country2", "visitors"));
    queries.push(question(month.cold, "url", "country=country2", "sharers"));
    queries.push(queries[0].clone());
    let reader = Reader::open(world.store.clone(), config(world.shards)).await;
    reader.cold_rows(&month.segment, Month::request(&queries[5])).await.unwrap();
    let fetches = reader.usage().fetches;
    let together =
        reader.cold_rows_together(&month.segment, queries.iter().map(Month::request).collect()).await;
    assert_eq!(together.len(), queries.len());
    for (rows, query) in together.into_iter().zip(&queries) {
        let rows = rows.unwrap();
        let alone = read(world, &month.segment, &month.bytes, Month::request(query)).unwrap();
        assert_eq!(
            rows_of(&to_answer(&rows, query), query),
            rows_of(&to_answer(&alone, query), query),
            "{query:?}"
        );
        assert!(Arc::ptr_eq(&rows, &reader.cold_rows(&month.segment, Month::request(query)).await.unwrap()));
    }
    assert_eq!(reader.usage().fetches, fetches + 1);
}
