//! Tests of the memory and the texts of a section.

use super::*;
use crate::format::cold::{ColdRequest, ColdWriter, Layout, LocalDay, SliceBuilder, Span, TextIds};
use tidemark_model::data::allowance::Limiter;
use tidemark_model::data::blocks::event_table::EventTable;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;

/// Refuses reservations beyond a size.
#[derive(Debug)]
struct AtMost(usize);

impl Limiter for AtMost {
    fn reserve(&self, bytes: usize) -> Result<(), Stopped> {
        if bytes <= self.0 { Ok(()) } else { Err(Stopped) }
    }

    fn release(&self, _: usize) {}

    fn is_stopped(&self) -> bool {
        false
    }
}

fn day() -> LocalDay {
    LocalDay::of(BucketStart::containing(EventTime::EPOCH), &Calendar::default())
}

/// Returns a table with a view of each URL.
fn table(urls: &[String], layout: Layout) -> (ColdFooter, Bytes) {
    let schema = Arc::new(Schema::new(Vec::new(), vec!["views=count(view)".parse().unwrap()]).unwrap());
    let len = urls.len();
    let events = EventTable {
        texts: [String::new(), "view".to_owned()].into_iter().chain(urls.iter().cloned()).collect(),
        url: (2..len as u32 + 2).collect(),
        salt: vec![0; len],
        kind: vec![1; len],
        time_ms: vec![0; len],
        visitor: vec![0; len],
        ..EventTable::default()
    };
    let mut builder = SliceBuilder::new(&schema, day());
    builder.push_events(&events, &Vec::from_iter(0..len as u32), &mut TextIds::default());
    let mut writer = ColdWriter::new(&schema, ShardCount::DEFAULT, layout).unwrap();
    writer.push("a.example", builder.finish().unwrap()).unwrap();
    let (segment, file) = crate::format::cold::fuzzing::seal(&writer.finish().unwrap().0.bytes).unwrap();
    let tail = file.slice(file.len() - segment.footer_bytes as usize..);
    (ColdFooter::parse(&segment, &tail, ShardCount::DEFAULT).unwrap(), file)
}

fn section(urls: &[String], layout: Layout) -> SectionReader {
    let (footer, file) = table(urls, layout);
    SectionReader::of_bytes(&footer, 0, file).unwrap()
}

fn pages(count: usize) -> Vec<String> {
    (0..count).map(|page| format!("/{page:05}")).collect()
}

#[test]
fn each_text_is_found_at_its_position() {
    // The empty text comes first.
    for count in [TEXTS_PER_PART - 1, TEXTS_PER_PART, 3 * TEXTS_PER_PART - 1] {
        let urls = pages(count);
        let mut section = section(&urls, Layout::PACKED);
        for (at, url) in (1..).zip(&urls) {
            assert_eq!(section.find_text(URL, url).unwrap(), Some(at));
            assert_eq!(section.find_text(URL, &format!("{url}/")).unwrap(), None);
        }
        assert_eq!(section.find_text(URL, "").unwrap(), Some(0));
        assert_eq!(section.texts(URL).unwrap().iter().skip(1).collect::<Vec<_>>(), urls);
    }
}

#[test]
fn one_text_is_decoded_without_most_others() {
    let mut section = section(&pages(10 * TEXTS_PER_PART), Layout::PACKED);
    let texts = section.texts_at(URL, &[5_001]).unwrap();
    assert_eq!([texts.text(0), texts.text(5_001)], ["", "/05000"]);
    let for_one = section.decoded_bytes;
    section.texts(URL).unwrap();
    assert!(for_one < section.decoded_bytes / 8);
}

#[test]
fn texts_that_compress_well_are_reserved_at_their_full_size() {
    let urls: Vec<String> = (0..100).map(|page| format!("/{page:02000}")).collect();
    let (footer, file) = table(&urls, Layout::PACKED);
    let day = day();
    let request =
        Arc::new(ColdRequest::of_export(footer.schema(), vec![Span { first: day.first, last: day.last }]));
    for (limit, fits) in [(200_000, false), (250_000, true)] {
        let plan = footer.plan(Arc::clone(&request)).within(Allowance::new(Arc::new(AtMost(limit))));
        assert_eq!(plan.read([(0, file.clone())]).is_ok(), fits);
    }
}
