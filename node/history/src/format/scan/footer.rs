//! Footer of a table or of rows.

use super::index::{self, IndexHead};
use crate::day::DAY_SECONDS;
use crate::format::parquet::chunk_location::{ChunkLocation, range_of};
use crate::format::parquet::file::{check_tail, decode_metadata};
use crate::format::rows::layout::{Column, ColumnKind, Layout};
use crate::format::table::FlushId;
use crate::format::table::columns::{self, TableColumn};
use crate::format::table::index::TableIndex;
use crate::format::{FormatError, SegmentError};
use bytes::Bytes;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData};
use parquet::file::statistics::Statistics;
use parquet::schema::types::SchemaDescriptor;
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::canonical::{find_spellings, lists_site};
use tidemark_proto::v1;

/// Footer of a table or of rows. Cheap to clone, and worth caching.
#[derive(Clone, Debug)]
pub struct Footer(pub(crate) Arc<ParsedFooter>);

#[derive(Debug)]
pub(crate) struct ParsedFooter {
    pub(crate) path: String,
    pub(crate) head: IndexHead,
    pub(crate) content: Content,
    pub(crate) groups: Vec<RowGroupInfo>,
}

/// Meaning of a segment's rows.
#[derive(Debug)]
pub(crate) enum Content {
    /// Events that were added up.
    Rows(Layout),
    /// Single events.
    Table(TableIndex),
}

/// Positions of columns in a file.
struct ColumnPlaces {
    /// Those of the content, in its order.
    all: Vec<usize>,
    time: Option<usize>,
    /// Only if the rows are sorted by it.
    url: Option<usize>,
}

#[derive(Debug)]
pub(crate) struct RowGroupInfo {
    /// First and last shard of each run of shards.
    pub(crate) shards: Vec<u32>,
    pub(crate) sites: Vec<v1::SiteRows>,
    /// Location of each column of the content.
    pub(crate) columns: Vec<ChunkLocation>,
    /// First and last time in milliseconds.
    pub(crate) times: Option<(i64, i64)>,
    /// Lower and upper bound of the URLs.
    pub(crate) urls: Option<(Vec<u8>, Vec<u8>)>,
    pub(crate) bloom: Option<ChunkLocation>,
}

impl Footer {
    /// Parses the footer of `segment` from `tail`, its last `footer_bytes` bytes.
    ///
    /// # Errors
    /// If the bytes differ from the committed ones, or are invalid.
    pub fn parse(segment: &v1::Segment, tail: &Bytes) -> Result<Self, SegmentError> {
        let metadata = check_tail(segment, tail)?;
        let parsed = ParsedFooter::of(segment, metadata).map_err(|error| error.unreadable(&segment.path))?;
        Ok(Self(Arc::new(parsed)))
    }

    /// Returns the path of the segment.
    pub fn path(&self) -> &str {
        &self.0.path
    }

    /// Returns true if the segment has day rows.
    pub(crate) fn has_day_rows(&self) -> bool {
        self.row_seconds() == DAY_SECONDS
    }

    /// Returns the number of seconds that a row covers: 300, or 86,400.
    pub fn row_seconds(&self) -> u32 {
        self.0.head.row_seconds
    }

    /// Returns the shard count of the cluster that wrote the segment.
    pub fn shard_count(&self) -> ShardCount {
        self.0.head.shards
    }

    /// Returns the dimensions and measures of the rows.
    pub fn schema(&self) -> &Arc<Schema> {
        &self.0.head.schema
    }

    /// Returns the sites with rows or facts, ascending and distinct.
    pub fn sites(&self) -> impl Iterator<Item = &str> {
        let sites = self.0.groups.iter().flat_map(|group| &group.sites);
        let with_facts =
            self.0.table().into_iter().flat_map(|table| &table.sites).map(|site| site.name.as_str());
        sites.map(|site| site.site.as_str()).chain(with_facts).collect::<BTreeSet<&str>>().into_iter()
    }

    /// Returns the shards that rows may belong to, ascending and distinct.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> {
        let count = self.0.head.shards;
        let runs = self.0.groups.iter().flat_map(|group| group.shards.as_chunks::<2>().0);
        let numbers: BTreeSet<u32> = runs.flat_map(|&[first, last]| first..=last).collect();
        let mut shards: BTreeSet<ShardId> =
            numbers.into_iter().filter_map(|number| count.shard(number)).collect();
        shards.extend(
            self.0.table().into_iter().flat_map(|table| &table.origins).flat_map(|origin| &origin.shards),
        );
        shards.into_iter()
    }

    /// Returns the flushes of a table. Rows have none.
    pub(crate) fn flushes(&self) -> impl Iterator<Item = FlushId> {
        self.0.table().into_iter().flat_map(|table| &table.origins).map(|origin| origin.flush)
    }

    /// Returns the spellings of a site that a [`Selection`](super::Selection) needs for all its rows.
    pub(crate) fn spellings(&self, site: &str) -> Vec<String> {
        let mut spellings = find_spellings(site, || self.sites(), |spelling| Some(spelling.to_owned()));
        spellings.sort_unstable();
        spellings
    }

    /// Returns the number of rows of a site, or of all sites.
    pub fn count_rows(&self, site: Option<&str>) -> u64 {
        let sites = self.0.groups.iter().flat_map(|group| &group.sites);
        let sites = sites.filter(|site_rows| site.is_none_or(|site| lists_site(site, &site_rows.site)));
        sites.map(|site_rows| u64::from(site_rows.rows)).sum()
    }

    /// Returns the number of row groups.
    pub fn row_groups(&self) -> usize {
        self.0.groups.len()
    }

    /// Estimates the size on the heap, for caches.
    pub fn heap_bytes(&self) -> usize {
        let sites = |group: &RowGroupInfo| -> usize {
            group.sites.iter().map(|site| site.site.len() + size_of::<v1::SiteRows>()).sum()
        };
        let groups = self.0.groups.iter().map(|group| {
            size_of::<RowGroupInfo>()
                + group.columns.len() * size_of::<ChunkLocation>()
                + group.shards.len() * size_of::<u32>()
                + group.urls.as_ref().map_or(0, |(first, last)| first.len() + last.len())
                + sites(group)
        });
        let columns: usize = match &self.0.content {
            Content::Rows(layout) => {
                layout.columns().iter().map(|column| column.name.len() + size_of::<Column>()).sum()
            }
            Content::Table(table) => table.heap_bytes(),
        };
        // The schema repeats the names of the columns, approximately.
        size_of::<ParsedFooter>() + self.0.path.len() + 2 * columns + groups.sum::<usize>()
    }
}

impl ParsedFooter {
    fn of(segment: &v1::Segment, metadata: &[u8]) -> Result<Self, FormatError> {
        let metadata = decode_metadata(metadata)?;
        let pairs = metadata.file_metadata().key_value_metadata().map_or(&[][..], Vec::as_slice);
        let text = pairs.iter().find(|pair| pair.key == index::KEY).and_then(|pair| pair.value.as_ref());
        let (head, indexes) = index::from_text(text.ok_or("it has no index of Tidemark")?)?;
        let (content, places) = if TableIndex::is_in(&metadata) {
            let columns = columns::find_columns(&metadata, &head.schema)?;
            let table = TableIndex::read(&metadata, columns, segment, head.shards)?;
            let places = ColumnPlaces {
                all: (0..table.columns.len()).collect(),
                time: table.position(TableColumn::Time),
                url: None,
            };
            (Content::Table(table), places)
        } else {
            let layout = Layout::of(&head.schema);
            let all = find_columns(&layout, metadata.file_metadata().schema_descr())?;
            let place = |kind| Some(all[layout.position(kind)?]);
            let places = ColumnPlaces { time: place(ColumnKind::Time), url: place(ColumnKind::Url), all };
            (Content::Rows(layout), places)
        };
        let body =
            segment.size_bytes.checked_sub(segment.footer_bytes).ok_or("its footer exceeds its size")?;
        let groups = groups(&metadata, indexes, &places, body)?;
        let rows: u64 = groups.iter().flat_map(|group| &group.sites).map(|site| u64::from(site.rows)).sum();
        if rows != segment.rows {
            return Err(format!("it has {rows} rows, and its commit says {}", segment.rows).into());
        }
        Ok(Self { path: segment.path.clone(), head, content, groups })
    }

    pub(crate) fn table(&self) -> Option<&TableIndex> {
        match &self.content {
            Content::Rows(_) => None,
            Content::Table(table) => Some(table),
        }
    }

    pub(crate) fn layout(&self) -> Option<&Layout> {
        match &self.content {
            Content::Rows(layout) => Some(layout),
            Content::Table(_) => None,
        }
    }
}

/// Finds the columns of the layout in the file. The file may have further columns of a later version.
fn find_columns(layout: &Layout, schema: &SchemaDescriptor) -> Result<Vec<usize>, FormatError> {
    let names: HashMap<&str, usize> =
        schema.columns().iter().enumerate().map(|(at, column)| (column.name(), at)).collect();
    let positions = layout.columns().iter().map(|column| {
        let entry = names.get(column.name.as_str()).map(|&at| (at, schema.column(at)));
        let (at, descriptor) = entry.ok_or_else(|| format!("it has no column {:?}", column.name))?;
        let (physical, nullable) = column.physical();
        let fits = descriptor.physical_type() == physical
            && descriptor.max_def_level() == i16::from(nullable)
            && descriptor.max_rep_level() == 0;
        if fits { Ok(at) } else { Err(format!("its column {:?} has another type", column.name).into()) }
    });
    positions.collect()
}

fn groups(
    metadata: &ParquetMetaData,
    indexes: Vec<v1::RowGroupIndex>,
    places: &ColumnPlaces,
    body: u64,
) -> Result<Vec<RowGroupInfo>, FormatError> {
    if metadata.num_row_groups() != indexes.len() {
        return Err("its index has another number of row groups".into());
    }
    let pairs = metadata.row_groups().iter().zip(indexes);
    pairs.map(|(group, index)| RowGroupInfo::of(group, index, places, body)).collect()
}

impl RowGroupInfo {
    fn of(
        metadata: &RowGroupMetaData,
        index: v1::RowGroupIndex,
        places: &ColumnPlaces,
        body: u64,
    ) -> Result<Self, FormatError> {
        let rows: u64 = index.sites.iter().map(|site| u64::from(site.facts) + u64::from(site.rows)).sum();
        if u64::try_from(metadata.num_rows()) != Ok(rows) || metadata.num_columns() != index.checksums.len() {
            return Err("its index does not fit its row groups".into());
        }
        if places.all.iter().any(|&at| at >= metadata.num_columns()) {
            return Err("a row group lacks a column".into());
        }
        let column = |at: usize| (metadata.column(at), index.checksums[at]);
        let columns: Result<Vec<ChunkLocation>, FormatError> = places
            .all
            .iter()
            .map(|&at| column(at))
            .map(|(column, checksum)| ChunkLocation::column(column, checksum, rows, body))
            .collect();
        let chunk_at = |place: Option<usize>| place.map(|at| metadata.column(at));
        let bloom = match chunk_at(places.url).and_then(bloom_range) {
            Some(bytes) if bytes.end <= body => {
                Some(ChunkLocation { bytes, checksum: index.bloom_checksum, unpacked_bytes: 0 })
            }
            Some(_) => return Err("a bloom filter lies outside of it".into()),
            None => None,
        };
        Ok(Self {
            times: chunk_at(places.time).and_then(time_bounds),
            urls: chunk_at(places.url).and_then(url_bounds),
            shards: index.shards,
            sites: index.sites,
            columns: columns?,
            bloom,
        })
    }
}

fn bloom_range(column: &ColumnChunkMetaData) -> Option<Range<u64>> {
    range_of(column.bloom_filter_offset()?, i64::from(column.bloom_filter_length()?))
}

fn time_bounds(column: &ColumnChunkMetaData) -> Option<(i64, i64)> {
    match column.statistics()? {
        Statistics::Int64(times) => Some((*times.min_opt()?, *times.max_opt()?)),
        _ => None,
    }
}

fn url_bounds(column: &ColumnChunkMetaData) -> Option<(Vec<u8>, Vec<u8>)> {
    let statistics = column.statistics()?;
    Some((statistics.min_bytes_opt()?.to_vec(), statistics.max_bytes_opt()?.to_vec()))
}
