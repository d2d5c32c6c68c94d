//! Merges the events of several frames, sorted by site and page.
//!
//! Only pages are sorted. The place of each event is computed once, and each column is then moved in one loop.

use super::more::MoreRecords;
use super::{Cells, EventColumns, Frame, FrameColumns, FrameOrigin};
use crate::data::frames::column::{Column, RowSet};
use crate::data::frames::dictionary::Dictionary;
use crate::data::frames::pages::{Pages, SiteUrls};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Site of a frame that is merged.
struct SourceSite<'a> {
    /// Position of its frame.
    frame: usize,
    /// Its id in the new table.
    id: u32,
    urls: SiteUrls<'a>,
    rows: RowSet,
    /// Id of each row's URL.
    url_ids: Cow<'a, [u32]>,
    /// By URL: first the number of its rows, and then the place of the next one in the new table.
    places: Vec<u32>,
}

/// URL of a [`SourceSite`].
#[derive(Clone, Copy)]
struct SourcePage<'a> {
    hash: u64,
    /// Position of the [`SourceSite`].
    source: u32,
    url: u32,
    /// Looked up frame by frame: in the order of the new table, each lookup would miss the CPU caches.
    name: &'a str,
}

/// Rows of all frames, and their places in the new table.
struct MovedRows<'a> {
    frames: &'a [&'a Frame],
    /// By frame and row.
    places: Vec<Vec<u32>>,
}

/// Merges the events of frames with the same start and schema, without their facts. Returns `None` if there are no frames.
pub(super) fn merge_rows(frames: &[&Frame]) -> Option<Frame> {
    let first = frames.first()?;
    let mut merged = Frame::with_origin(first.start, Arc::clone(&first.schema), FrameOrigin::Closed);
    let names: BTreeSet<&str> = frames.iter().flat_map(|frame| frame.sites()).collect();
    for name in names {
        merged.site(name);
    }
    merged.pages = Arc::new(Pages::with_room_for(frames.iter().map(|frame| &*frame.pages)));
    let mut sources = source_sites(frames, &mut merged);
    let url_starts = add_pages(&mut sources, &mut merged);
    let moved = MovedRows::new(frames, sources);
    let mut dimensions = Vec::with_capacity(merged.dictionaries.len());
    for (at, dictionary) in merged.dictionaries.iter_mut().enumerate() {
        dimensions
            .push(moved.ids(|frame| (&frame.columns.dimensions[at], &frame.dictionaries[at]), dictionary));
    }
    let values = (0..first.schema.values().len()).map(|at| moved.numbers(|events| &events.values[at]));
    let events = EventColumns {
        kind: moved.ids(|frame| (&events_of(frame).kind, &frame.kinds), &mut merged.kinds),
        interval: moved.numbers(|events| &events.interval),
        millis: moved.numbers(|events| &events.millis),
        visitor: moved.numbers(|events| &events.visitor),
        values: values.collect(),
        more: moved.records(&mut merged.more),
    };
    merged.columns = Arc::new(FrameColumns::of_sorted_events(url_starts, dimensions, events));
    Some(merged)
}

fn events_of(frame: &Frame) -> &EventColumns {
    match &frame.columns.cells {
        Cells::Events(events) => events,
        Cells::Measures(_) => unreachable!("only frames with events are merged"),
    }
}

fn source_sites<'a>(frames: &[&'a Frame], merged: &mut Frame) -> Vec<SourceSite<'a>> {
    let mut sources = Vec::new();
    for (at, frame) in frames.iter().enumerate() {
        for (site, rows) in (0..).zip(frame.columns.rows_by_site(frame.sites.len())) {
            let name = frame.site_names.get(site);
            for missed in &frame.sites[site as usize].missed_names {
                merged.miss_name(name, missed);
            }
            let urls = frame.pages.of_site(site);
            let url_ids = frame.columns.url.ids(&rows);
            let mut places = vec![0; urls.len()];
            for &url in &*url_ids {
                places[url as usize] += 1;
            }
            sources.push(SourceSite { frame: at, id: merged.site(name), urls, rows, url_ids, places });
        }
    }
    sources
}

/// Adds the URLs of all sources, and determines the places of their rows. Returns by site the first row of each URL, and the end of the last one.
fn add_pages(sources: &mut [SourceSite<'_>], merged: &mut Frame) -> Vec<Vec<u32>> {
    let mut by_site: Vec<Vec<SourcePage<'_>>> = vec![Vec::new(); merged.sites.len()];
    for (source, SourceSite { id, urls, .. }) in (0..).zip(&*sources) {
        let pages = (0..urls.len() as u32).map(|url| SourcePage {
            hash: urls.hash_of(url),
            source,
            url,
            name: urls.get(url),
        });
        by_site[*id as usize].extend(pages);
    }
    let mut url_starts = vec![Vec::new(); merged.sites.len()];
    let merged_pages = Arc::make_mut(&mut merged.pages);
    let mut end = 0;
    for (site, mut pages) in (0..).zip(by_site).filter(|(_, pages)| !pages.is_empty()) {
        pages.sort_unstable_by_key(|page| page.hash);
        for same_hash in pages.chunk_by_mut(|a, b| a.hash == b.hash) {
            same_hash.sort_unstable_by_key(|page| page.name);
        }
        let starts: &mut Vec<u32> = &mut url_starts[site as usize];
        starts.reserve_exact(pages.len() + 1);
        starts.push(end);
        for same in pages.chunk_by(|a, b| (a.hash, a.name) == (b.hash, b.name)) {
            merged_pages.add(site, same[0].name, same[0].hash);
            for page in same {
                end += std::mem::replace(&mut sources[page.source as usize].places[page.url as usize], end);
            }
            starts.push(end);
        }
        starts.shrink_to_fit();
    }
    url_starts
}

impl<'a> MovedRows<'a> {
    fn new(frames: &'a [&'a Frame], sources: Vec<SourceSite<'_>>) -> Self {
        let mut all: Vec<Vec<u32>> = frames.iter().map(|frame| vec![0; frame.columns.len()]).collect();
        for SourceSite { frame, rows, url_ids, mut places, .. } in sources {
            for (row, &url) in rows.positions().zip(&*url_ids) {
                let place = &mut places[url as usize];
                all[frame][row as usize] = *place;
                *place += 1;
            }
        }
        Self { frames, places: all }
    }

    /// Merges a column of numbers.
    fn numbers(&self, column_of: impl Fn(&EventColumns) -> &Column) -> Column {
        let columns: Vec<&Column> = self.frames.iter().map(|frame| column_of(events_of(frame))).collect();
        let highest = columns.iter().map(|column| highest_possible(column)).max().unwrap_or(0);
        self.column(&columns, highest, |_, number| number)
    }

    /// Merges a column of ids, and adds their names to `names`.
    fn ids(
        &self,
        column_of: impl Fn(&Frame) -> (&Column, &Arc<Dictionary>),
        names: &mut Arc<Dictionary>,
    ) -> Column {
        let mut columns = Vec::with_capacity(self.frames.len());
        let mut new_ids: Vec<Vec<u32>> = Vec::with_capacity(self.frames.len());
        for (column, old) in self.frames.iter().map(|frame| column_of(frame)) {
            let mut ids = Vec::with_capacity(old.len());
            if old.iter().eq(names.iter().take(old.len())) {
                // Dimensions without values keep sharing one dictionary.
                ids.extend(0..old.len() as u32);
            } else {
                let hashed = |id| (old.get(id), old.hash_of(id));
                Arc::make_mut(names)
                    .intern_all(&Vec::from_iter(0..old.len() as u32), hashed, |_, id| ids.push(id));
            }
            new_ids.push(ids);
            columns.push(column);
        }
        if let Some(names) = Arc::get_mut(names) {
            names.shrink_to_fit();
        }
        let stays_zero =
            |(column, ids): (&&Column, &Vec<u32>)| column.is_zero() && ids.first().is_none_or(|&id| id == 0);
        if columns.iter().zip(&new_ids).all(stays_zero) {
            return Column::Zeros(self.len());
        }
        self.column(&columns, names.len() as u64 - 1, |frame, id| new_ids[frame][id as usize].into())
    }

    /// Merges the numbers of records, and adds the records to `merged`.
    fn records(&self, merged: &mut Option<Arc<MoreRecords>>) -> Column {
        let mut records = MoreRecords::default();
        let mut offsets = Vec::with_capacity(self.frames.len());
        for frame in self.frames {
            offsets.push(records.count());
            if let Some(more) = &frame.more {
                records.append(more);
            }
        }
        let columns: Vec<&Column> = self.frames.iter().map(|frame| &events_of(frame).more).collect();
        let count = records.count();
        *merged = (count > 0).then(|| Arc::new(records));
        self.column(&columns, count, |frame, record| if record == 0 { 0 } else { offsets[frame] + record })
    }

    /// Merges columns into one that is wide enough for `highest`. `convert` gets the position of the frame and a value.
    fn column(&self, columns: &[&Column], highest: u64, convert: impl Fn(usize, u64) -> u64) -> Column {
        let column = match highest {
            0 => Column::Zeros(self.len()),
            1..=0xFF => Column::U8(self.scatter(columns, |frame, value| convert(frame, value) as u8)),
            0x100..=0xFFFF => Column::U16(self.scatter(columns, |frame, value| convert(frame, value) as u16)),
            0x1_0000..=0xFFFF_FFFF => {
                Column::U32(self.scatter(columns, |frame, value| convert(frame, value) as u32))
            }
            _ => Column::U64(self.scatter(columns, convert)),
        };
        column.packed()
    }

    /// Moves the values of columns to their places.
    fn scatter<T: Copy + Default>(&self, columns: &[&Column], convert: impl Fn(usize, u64) -> T) -> Vec<T> {
        let mut values = vec![T::default(); self.len()];
        for (frame, (column, places)) in columns.iter().zip(&self.places).enumerate() {
            for (&place, &value) in places.iter().zip(&*column.values(&column.all())) {
                values[place as usize] = convert(frame, value);
            }
        }
        values
    }

    fn len(&self) -> usize {
        self.places.iter().map(Vec::len).sum()
    }
}

fn highest_possible(column: &Column) -> u64 {
    match column {
        Column::Zeros(_) => 0,
        Column::U8(_) => u8::MAX.into(),
        Column::U16(_) => u16::MAX.into(),
        Column::U32(_) => u32::MAX.into(),
        Column::U64(_) => u64::MAX,
        Column::Packed(values) => values.highest_possible(),
    }
}
