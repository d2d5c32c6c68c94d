//! Frames with given URLs, for the tests of scans.

use crate::data::frames::frame::{Cells, Frame, FrameOrigin};
use crate::data::frames::measure::MeasureColumn;
use crate::data::schema::Schema;
use crate::data::time::{BucketStart, EventTime};
use crate::query::Query;
use std::sync::Arc;
use tidemark_proto::v1;

pub(super) fn now() -> EventTime {
    EventTime::from_unix_ms(1_700_000_000_000)
}

pub(super) fn query(limit: u32) -> Query {
    let wire = v1::Query {
        site: "s".to_owned(),
        from: "-1h".to_owned(),
        to: "now".to_owned(),
        measures: vec!["views".to_owned()],
        group_by: vec!["url".to_owned()],
        limit,
        ..v1::Query::default()
    };
    Query::parse(&wire, &Schema::default(), now()).unwrap()
}

/// Frame with these URLs, their hashes and views.
pub(super) fn frame(urls: &[(&str, u64, u64)]) -> Frame {
    let start = BucketStart::containing(now().minus(std::time::Duration::from_secs(1_200)));
    let mut frame = Frame::with_origin(start, Arc::new(Schema::default()), FrameOrigin::Segment);
    let site = frame.site("s");
    let measure = frame.schema.measure_index("views").unwrap();
    let pages = Arc::make_mut(&mut frame.pages);
    let ids: Vec<u64> = urls.iter().map(|&(url, hash, _)| pages.intern(site, url, hash).into()).collect();
    let columns = Arc::make_mut(&mut frame.columns);
    columns.site.extend_zeros(urls.len());
    columns.url.extend(ids.into_iter());
    for column in &mut columns.dimensions {
        column.extend_zeros(urls.len());
    }
    if let Cells::Measures(measures) = &mut columns.cells {
        measures[measure] = MeasureColumn::Integers(urls.iter().map(|&(_, _, views)| views).collect());
    }
    frame.group_all_rows();
    frame
}
