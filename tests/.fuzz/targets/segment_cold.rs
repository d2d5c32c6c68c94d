//! Cold tables: whole objects, without the checksums of their footers and sections.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use std::sync::Arc;
use tidemark_fuzz::counting::{NOW, shards};
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::fuzzing::{is_small, read_slices, seal};
use tidemark_history::format::cold::{ColdFooter, ColdRequest, ColdRows, Purpose, Span};
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::Field;

fn read(footer: &ColdFooter, file: &Bytes, request: ColdRequest) -> Option<ColdRows> {
    let plan = footer.plan(Arc::new(request));
    let ranges = plan.ranges().ok()?.into_iter();
    plan.read(ranges.map(|range| (range.start, file.slice(range.start as usize..range.end as usize)))).ok()
}

// The input consists of the choice of a request, and the object.
fuzz_target!(|input: &[u8]| {
    let Some((&asked, file)) = input.split_first() else { return };
    let Some((segment, file)) = seal(file) else { return };
    let tail = file.slice(file.len() - segment.footer_bytes as usize..);
    let Ok(footer) = ColdFooter::parse(&segment, &tail, shards(1)) else { return };
    assert!(footer.sites().is_sorted());
    if !is_small(&footer, &file) {
        return;
    }
    let events = read_slices(&footer, &file);

    let day = DayStart::containing(NOW);
    let first = BucketStart::containing(day.time());
    let spans = match asked & 1 {
        0 => vec![Span::until(first, day.end())],
        _ => day.buckets().map(|bucket| Span { first: bucket, last: bucket }).collect(),
    };
    let mut request = ColdRequest::of_export(footer.schema(), spans.clone());
    request.purpose =
        [Purpose::Answer, Purpose::Rank, Purpose::Facts, Purpose::Export][usize::from(asked >> 1 & 3)];
    if request.purpose != Purpose::Export {
        let is_grouped = |field: &Field| if *field == Field::Url { asked & 8 != 0 } else { asked & 16 != 0 };
        request.group_by.truncate(2);
        request.group_by.retain(is_grouped);
        request.measures.truncate(usize::from(asked >> 5));
    }
    let Some(rows) = read(&footer, &file, request) else { return };
    assert!(rows.frames.iter().all(|frame| spans.iter().any(|span| span.first == frame.start())));
    assert!(events.is_none_or(|events| rows.facts.rows_scanned <= events));
});
