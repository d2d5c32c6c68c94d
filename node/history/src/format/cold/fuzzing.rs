//! Entry points for `tests/fuzz/`: cold tables without the checksums that protect them.

use super::footer::{FooterMessage, MAGIC};
use super::totals::Totals;
use super::{
    ColdFooter, ColdRequest, ColdWriter, Layout, LocalDay, Purpose, SectionReader, SliceBuilder, Span,
    TextIds,
};
use crate::day::DayStart;
use crate::format::ShardSet;
use crate::format::table::StoredTable;
use bytes::Bytes;
use prost::Message as _;
use std::sync::Arc;
use tidemark_model::data::blocks::event_table::EventTable;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Field;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Most entries of a section's lists. A few bytes rightly stand for millions of equal events, which would only slow the fuzzer.
const MAX_ENTRIES: usize = 1 << 14;

/// Gives small tables the layout of large ones.
const ALL_PACKED: Layout = Layout { packed_from_events: 1, parts_from_texts: 1 };

/// Returns a file with the right sizes and checksums, and its description. `None` if the footer is not a message.
pub fn seal(file: &[u8]) -> Option<(v1::Segment, Bytes)> {
    let (rest, length) = file.strip_suffix(MAGIC)?.split_last_chunk::<4>()?;
    let (body, message) =
        rest.split_at_checked(rest.len().checked_sub(u32::from_le_bytes(*length) as usize)?)?;
    let mut footer = FooterMessage::decode(message).ok()?;
    let mut unclaimed = body;
    let count = footer.sites.len();
    for (position, site) in (1..).zip(&mut footer.sites) {
        let size = if position == count { unclaimed.len() } else { usize::try_from(site.size_bytes).ok()? };
        let (section, rest) = unclaimed.split_at_checked(size)?;
        site.size_bytes = size as u64;
        site.checksum = xxh3_64(section);
        unclaimed = rest;
    }
    let message = footer.encode_to_vec();
    let tail = [&message[..], &(message.len() as u32).to_le_bytes(), MAGIC].concat();
    let bytes = Bytes::from([body, &tail].concat());
    let segment = v1::Segment {
        path: "days/2026-11-18/a-0000000000000001-0.cold".to_owned(),
        size_bytes: bytes.len() as u64,
        checksum: xxh3_64(&bytes),
        footer_bytes: tail.len() as u64,
        footer_checksum: xxh3_64(&tail),
        ..v1::Segment::default()
    };
    Some((segment, bytes))
}

fn sections(footer: &ColdFooter, file: &Bytes) -> Option<Vec<SectionReader>> {
    let mut sections = Vec::new();
    for position in footer.positions(None) {
        let range = footer.section(position);
        sections.push(
            SectionReader::of_bytes(footer, position, file.slice(range.start as usize..range.end as usize))
                .ok()?,
        );
    }
    Some(sections)
}

/// Returns true if the indexes of a table are valid, and its lists are short.
pub fn is_small(footer: &ColdFooter, file: &Bytes) -> bool {
    let is_short = |section: &SectionReader| section.index.lengths.iter().all(|&len| len <= MAX_ENTRIES);
    sections(footer, file).is_some_and(|sections| sections.iter().all(is_short))
}

/// Reads and checks all slices, as `verify`, `forget` and months do. Returns the number of events; `None` if a slice is invalid.
pub fn read_slices(footer: &ColdFooter, file: &Bytes) -> Option<u64> {
    let mut events = 0;
    for mut section in sections(footer, file)? {
        for position in 0..section.heads().len() {
            section.visits(position).ok()?;
            let slice = section.slice(position).ok()?;
            if slice.inconsistency(footer.schema()).is_some()
                || section.totals_inconsistency(position, &slice).ok()?.is_some()
                || section.rare_inconsistency(position, &slice).ok()?.is_some()
            {
                return None;
            }
            events += slice.head.events as u64;
        }
    }
    Some(events)
}

/// Returns three cold tables with the events of a table, as those of one site on the day of `bucket`: with hashes, with numbers for
/// visitors, and with totals only.
pub fn sample_tables(table: StoredTable, bucket: BucketStart, shards: ShardCount) -> Option<Vec<Bytes>> {
    let schema = Arc::clone(table.schema());
    let events = table.into_events();
    let all: Vec<u32> = (0..events.time_ms.len() as u32).collect();
    let mut files = Vec::new();
    for form in 0..3 {
        let mut builder = SliceBuilder::new(&schema, LocalDay::of(bucket, &Calendar::default()));
        builder.push_events(&events, &all, &mut TextIds::default());
        let mut slice = builder.finish()?;
        if form > 0 {
            slice.number_visitors(7);
        }
        if form > 1 {
            slice.drop_events(&schema);
        }
        let mut writer =
            ColdWriter::new(&schema, shards, if form == 1 { ALL_PACKED } else { Layout::PACKED }).ok()?;
        writer.push("a.example", slice).ok()?;
        files.push(writer.finish().ok()?.0.bytes);
    }
    Some(files)
}

/// Returns the days of [`sample_summaries`].
fn sample_days() -> impl Iterator<Item = DayStart> {
    std::iter::successors(Some(DayStart::containing(EventTime::EPOCH)), |day| day.next()).take(3)
}

/// Returns small tables with summaries: of one day, of two days with a salted page, and with a third day that has no totals.
pub fn sample_summaries() -> Option<Vec<Bytes>> {
    let measures = vec!["views=count(view)".parse().ok()?, "visitors=unique(visitor)".parse().ok()?];
    let schema = Arc::new(Schema::new(vec!["author".to_owned()], measures).ok()?);
    let mut files = Vec::new();
    for days in 1..=3 {
        let mut writer = ColdWriter::new(
            &schema,
            ShardCount::DEFAULT,
            if days == 3 { ALL_PACKED } else { Layout::PACKED },
        )
        .ok()?;
        writer.names_per_slice = 1;
        for (number, day) in (0..days).zip(sample_days()) {
            let events = EventTable {
                texts: ["", "view", "storm", "/a", "/b", "/c", "/d", "/e"].map(str::to_owned).into(),
                url: vec![3, 3, 4, 5 + number],
                salt: vec![0, u64::from(number), 0, 0],
                kind: vec![1; 4],
                time_ms: vec![day.time().as_unix_ms(); 4],
                visitor: vec![1, 2, 1, 0],
                dimensions: vec![vec![0, 2, 2, 0]],
                ..EventTable::default()
            };
            let day = LocalDay::of(BucketStart::containing(day.time()), &Calendar::default());
            let mut builder = SliceBuilder::new(&schema, day);
            builder.push_events(&events, &[0, 1, 2, 3], &mut TextIds::default());
            let mut slice = builder.finish()?;
            slice.number_visitors(7);
            if number < 2 {
                slice.totals = Totals::of(&slice, &schema);
            }
            writer.push("a.example", slice).ok()?;
        }
        files.push(writer.finish().ok()?.0.bytes);
    }
    Some(files)
}

/// Returns a request for each use of a summary.
fn summary_requests(schema: &Schema) -> Vec<ColdRequest> {
    let days: Vec<Span> =
        sample_days().map(|day| Span::until(BucketStart::containing(day.time()), day.end())).collect();
    let whole = vec![Span { first: days[0].first, last: days[days.len() - 1].last }];
    let by_url = ColdRequest {
        purpose: Purpose::Answer,
        group_by: vec![Field::Url],
        ..ColdRequest::of_export(schema, whole)
    };
    let mut ranking = ColdRequest { purpose: Purpose::Rank, first_pages: Some(1), ..by_url.clone() };
    ranking.measures.truncate(1);
    let pages = Some(vec!["/a".to_owned(), "/c".to_owned()]);
    let mut shards = ShardSet::new();
    for shard in ShardCount::DEFAULT.shards().step_by(2) {
        shards.insert(shard);
    }
    vec![
        ColdRequest {
            group_by: vec![Field::Dimension("author".to_owned())],
            first_pages: None,
            ..ranking.clone()
        },
        ColdRequest { shards: Some(shards), ..ranking.clone() },
        ColdRequest { pages: pages.clone(), spans: days, ..ranking.clone() },
        ColdRequest { packs_pages: true, ..by_url.clone() },
        ColdRequest {
            packs_pages: true,
            group_by: vec![Field::Url, Field::Dimension("author".to_owned())],
            measures: ranking.measures.clone(),
            ..by_url.clone()
        },
        ColdRequest { pages, ..by_url.clone() },
        ranking,
        by_url,
    ]
}

/// Checks the summaries of any bytes as `verify` does, and reads them as queries do, also if the check fails. Returns whether all of that
/// succeeds; `None` if the bytes are no small table with a summary for each site.
pub fn read_summaries(file: &[u8]) -> Option<bool> {
    let (segment, file) = seal(file)?;
    let tail = file.slice(file.len() - segment.footer_bytes as usize..);
    let footer = ColdFooter::parse(&segment, &tail, ShardCount::DEFAULT)
        .ok()
        .filter(|footer| is_small(footer, &file))?;
    let mut is_valid = true;
    for (mut section, site) in sections(&footer, &file)?.into_iter().zip(footer.sites()) {
        section.index.summary.as_ref()?;
        is_valid &= matches!(section.summary_inconsistency(site), Ok(None));
    }
    for request in summary_requests(footer.schema()) {
        let plan = footer.plan(Arc::new(request));
        let ranges = plan.ranges().ok()?.into_iter();
        let parts = ranges.map(|range| (range.start, file.slice(range.start as usize..range.end as usize)));
        is_valid &= plan.read(parts).is_ok();
    }
    Some(is_valid)
}

#[cfg(test)]
mod tests {
    use super::super::footer::{IndexMessage, SectionIndex, SummaryMessage};
    use super::*;

    #[test]
    fn no_changed_byte_of_a_table_with_a_summary_causes_a_panic() {
        for file in sample_summaries().unwrap() {
            assert_eq!(read_summaries(&file), Some(true));
            let mut refused = 0;
            for at in 0..file.len() {
                for byte in [0, file[at] ^ 1, 0x7F] {
                    let mut changed = file.to_vec();
                    changed[at] = byte;
                    refused += usize::from(read_summaries(&changed) == Some(false));
                }
            }
            assert!(refused > 0, "no change has reached the summary");
        }
    }

    #[test]
    fn a_summary_that_claims_more_than_its_section_has_is_refused() {
        let (segment, file) = seal(&sample_summaries().unwrap()[1]).unwrap();
        let end = file.len() - segment.footer_bytes as usize;
        let footer = ColdFooter::parse(&segment, &file.slice(end..), ShardCount::DEFAULT).unwrap();
        let index = IndexMessage::decode(&file[end - footer.site(0).index_bytes as usize..end]).unwrap();
        let summary = index.summary.clone().unwrap();
        let keys: u32 = index.slices.iter().map(|slice| slice.keys[0]).sum();
        for beyond in [0, 1] {
            for claim in [
                SummaryMessage { pages: summary.pages + beyond, ..summary.clone() },
                SummaryMessage { stories: 8 + beyond, ..summary.clone() },
                SummaryMessage { names: summary.pages + beyond, ..summary.clone() },
                SummaryMessage { summed_keys: vec![keys + beyond, 1, 1], ..summary.clone() },
            ] {
                let bytes = IndexMessage { summary: Some(claim), ..index.clone() }.encode_to_vec();
                assert_eq!(
                    SectionIndex::decode(&bytes, &footer.section(0), footer.schema()).is_ok(),
                    beyond == 0
                );
            }
        }
    }
}
