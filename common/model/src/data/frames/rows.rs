//! Sorted rows of frames, as segments store them.
//!
//! The conversion from frames to rows and back merges rows with equal keys in both directions.
//!
//! Invariants:
//! * The rows are a function of the contents of the frames. The order of the frames does not matter, bit for bit.
//! * Dictionaries are ascending. Rows ascend by (site, URL, bucket, dimensions), and each key occurs once.

pub mod builder;
mod events;
mod sort;

pub use events::MeasuredEvents;
pub use sort::order_by;

use crate::data::blocks::sharding::{ShardCount, ShardId};
use crate::data::frames::cardinality::{OTHER, UNSET_ID};
use crate::data::frames::dictionary::Dictionary;
use crate::data::frames::frame::{Frame, SiteFacts};
use crate::data::frames::measure::unique::PendingHashes;
use crate::data::frames::measure::{MeasureColumn, NO_ROW, TargetRows};
use crate::data::schema::Schema;
use crate::data::time::BucketStart;
use builder::{FrameBuilder, RowColumns, RowMeasures, TextColumn};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Rows of one or more frames.
#[derive(Clone, Debug)]
pub struct SegmentRows {
    /// Dimensions and measures of the rows.
    pub schema: Arc<Schema>,
    /// Names of sites, ascending.
    pub sites: Vec<String>,
    /// URLs of all sites, ascending.
    pub urls: Vec<String>,
    /// Per dimension of the schema: its values, ascending. The first one is always the empty text, which means "not set".
    pub values: Vec<Vec<String>>,
    /// Per row: position of the site.
    pub site: Vec<u32>,
    /// Per row: position of the URL.
    pub url: Vec<u32>,
    /// Per row: the bucket, or the first bucket of the day.
    pub bucket: Vec<BucketStart>,
    /// Per dimension of the schema and per row: position of the value.
    pub dimensions: Vec<Vec<u32>>,
    /// One column per measure of the schema, with one entry per row.
    pub measures: Vec<MeasureColumn>,
    /// Facts of sites, ascending by (site, bucket, shard).
    pub facts: Vec<FactsRow>,
}

/// Facts of a site in a bucket, from one or more shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FactsRow {
    /// Position of the site.
    pub site: u32,
    /// The bucket.
    pub bucket: BucketStart,
    /// First of the shards, which stands for all of them.
    pub shard: ShardId,
    /// The facts.
    pub facts: SiteFacts,
}

/// Frame to convert into rows.
#[derive(Clone, Copy, Debug)]
pub struct FramePart<'a> {
    /// Shard of the facts: the first one of the shards that are converted together.
    pub shard: ShardId,
    /// The frame.
    pub bucket: &'a Frame,
    /// Bucket of the rows: that of the frame, or the first one of its day.
    pub start: BucketStart,
}

/// Function that returns the bucket of the rows of a site and frame.
pub type RowStart<'a> = &'a dyn Fn(&str, &FramePart<'_>) -> BucketStart;

impl SegmentRows {
    /// Makes an empty set of rows.
    pub fn new(schema: Arc<Schema>) -> Self {
        let width = schema.dimensions().len();
        Self {
            sites: Vec::new(),
            urls: Vec::new(),
            values: vec![vec![String::new()]; width],
            site: Vec::new(),
            url: Vec::new(),
            bucket: Vec::new(),
            dimensions: vec![Vec::new(); width],
            measures: schema
                .measures()
                .iter()
                .map(|measure| MeasureColumn::new(&measure.aggregate))
                .collect(),
            facts: Vec::new(),
            schema,
        }
    }

    /// Returns the number of rows, without the facts.
    pub fn len(&self) -> usize {
        self.site.len()
    }

    /// Returns true if there are neither rows nor facts.
    pub fn is_empty(&self) -> bool {
        self.site.is_empty() && self.facts.is_empty()
    }

    /// Keeps only these rows, in this order. All texts and facts stay.
    pub(crate) fn select(&mut self, rows: &[u32]) {
        for column in [&mut self.site, &mut self.url].into_iter().chain(&mut self.dimensions) {
            *column = rows.iter().map(|&row| column[row as usize]).collect();
        }
        self.bucket = rows.iter().map(|&row| self.bucket[row as usize]).collect();
        for measure in &mut self.measures {
            measure.select(rows);
        }
    }

    /// Converts frames to rows of `schema`.
    ///
    /// Dimensions that a frame lacks are not set in its rows, and measures that it lacks are empty. Facts with the same site, start and shard are
    /// added up.
    pub fn of(schema: &Arc<Schema>, parts: &[FramePart<'_>]) -> Self {
        Self::with_starts(schema, parts, &|_, part| part.start)
    }

    /// Converts frames like [`SegmentRows::of`]. `start` returns the bucket of the rows of a site and frame.
    pub fn with_starts(schema: &Arc<Schema>, parts: &[FramePart<'_>], start: RowStart<'_>) -> Self {
        RowConverter::new(schema, parts, start).finish()
    }

    /// Adds repeated events to the facts of existing sites.
    pub fn add_duplicates(&mut self, by_site: &BTreeMap<String, u64>) {
        for row in &mut self.facts {
            row.facts.duplicate += by_site.get(&self.sites[row.site as usize]).copied().unwrap_or(0);
        }
    }

    /// Converts the rows to frames, by bucket.
    ///
    /// If `keep` is given, only rows and facts for which it returns true are included.
    pub fn to_buckets(
        &self,
        shards: ShardCount,
        keep: Option<&dyn Fn(BucketStart, ShardId) -> bool>,
    ) -> Vec<Frame> {
        let mut builder = FrameBuilder::new(Arc::clone(&self.schema), shards, keep);
        let sites = self.site.chunk_by(|a, b| a == b);
        let dimensions = self.values.iter().zip(&self.dimensions);
        builder.add(&RowColumns {
            sites: sites.map(|rows| (&*self.sites[rows[0] as usize], rows.len())).collect(),
            buckets: &self.bucket,
            urls: TextColumn { texts: &self.urls, rows: &self.url },
            dimensions: dimensions.map(|(texts, rows)| TextColumn { texts, rows }).collect(),
            measures: RowMeasures::Rows(&self.measures),
        });
        for FactsRow { site, bucket, shard, facts } in &self.facts {
            builder.add_facts(&self.sites[*site as usize], *bucket, *shard, facts);
        }
        builder.finish()
    }
}

/// Texts that get their final positions when all of them are known.
#[derive(Default)]
struct RankedTexts(Dictionary);

impl RankedTexts {
    /// Returns all texts ascending, and replaces ids by positions in this list.
    fn rank(&self, column: &mut [u32]) -> Vec<String> {
        let (texts, ranks) = self.0.ranked();
        for id in column.iter_mut() {
            *id = ranks[*id as usize];
        }
        texts
    }
}

struct RowConverter<'a> {
    schema: &'a Arc<Schema>,
    parts: &'a [FramePart<'a>],
    sites: RankedTexts,
    urls: RankedTexts,
    values: Vec<RankedTexts>,
    /// Starts of all rows, ascending.
    starts: Vec<BucketStart>,
    /// Keys of the source rows, in the order of parts and sites. First they are ids of texts, and then the final positions of the texts.
    keys: RowKeys,
}

/// Keys of rows, by column.
#[derive(Default)]
struct RowKeys {
    site: Vec<u32>,
    url: Vec<u32>,
    /// Position in the list of all starts.
    start: Vec<u32>,
    /// By dimension. Rows beyond the end of a column have no value.
    dimensions: Vec<Vec<u32>>,
}

impl<'a> RowConverter<'a> {
    fn new(schema: &'a Arc<Schema>, parts: &'a [FramePart<'a>], start: RowStart<'_>) -> Self {
        let mut values: Vec<RankedTexts> = Vec::new();
        values.resize_with(schema.dimensions().len(), RankedTexts::default);
        // The ids of "not set" and `(other)` are the same as in a frame.
        for texts in &mut values {
            texts.0.intern("");
            texts.0.intern(OTHER);
        }
        let keys = RowKeys { dimensions: vec![Vec::new(); values.len()], ..RowKeys::default() };
        let all = parts.iter().flat_map(|part| part.bucket.sites().map(move |site| start(site, part)));
        let starts: BTreeSet<BucketStart> = all.collect();
        let mut converter = Self {
            schema,
            parts,
            sites: RankedTexts::default(),
            urls: RankedTexts::default(),
            values,
            starts: starts.into_iter().collect(),
            keys,
        };
        for part in parts {
            converter.read(part, start);
        }
        converter
    }

    fn read(&mut self, part: &FramePart<'_>, start: RowStart<'_>) {
        let bucket = part.bucket;
        let dimensions: Vec<Option<usize>> =
            self.schema.dimensions().iter().map(|name| bucket.schema.dimension_index(name)).collect();
        // Id of each value by its id in the frame, per dimension. Computed at the first use.
        let mut value_ids: Vec<Vec<u32>> =
            bucket.dictionaries.iter().map(|dictionary| vec![NO_ROW; dictionary.len()]).collect();
        for site in bucket.rows_by_site().into_iter().filter(|site| !site.is_empty()) {
            let site_id = self.sites.0.intern(site.name);
            let url_ids: Vec<u32> = site.urls().iter().map(|url| self.urls.0.intern(url)).collect();
            let before = self.keys.site.len();
            self.keys.url.extend(site.url_ids().iter().map(|&url| url_ids[url as usize]));
            self.keys.site.resize(before + site.len(), site_id);
            let row_start = start(site.name, part);
            let position = self.starts.partition_point(|start| *start < row_start) as u32;
            self.keys.start.resize(before + site.len(), position);
            for (at, &dimension) in dimensions.iter().enumerate() {
                let Some(dimension) = dimension.filter(|&dimension| !site.lacks_dimension(dimension)) else {
                    continue;
                };
                let dictionary = &bucket.dictionaries[dimension];
                let ids = &mut value_ids[dimension];
                let column = &mut self.keys.dimensions[at];
                column.resize(before, UNSET_ID);
                column.extend(site.dimension_ids(dimension).iter().map(|&id| {
                    let value_id = &mut ids[id as usize];
                    if *value_id == NO_ROW {
                        *value_id = self.values[at].0.intern(dictionary.get(id));
                    }
                    *value_id
                }));
            }
        }
    }

    fn finish(self) -> SegmentRows {
        let Self { schema, parts, mut keys, starts, .. } = self;
        let mut rows = SegmentRows::new(Arc::clone(schema));
        rows.sites = self.sites.rank(&mut keys.site);
        rows.urls = self.urls.rank(&mut keys.url);
        rows.values =
            self.values.iter().zip(&mut keys.dimensions).map(|(texts, ids)| texts.rank(ids)).collect();
        let len = keys.site.len();
        // The rank of "not set" is 0, like its id.
        for ids in keys.dimensions.iter_mut().filter(|ids| !ids.is_empty()) {
            ids.resize(len, 0);
        }
        let mut columns: Vec<&[u32]> = vec![&keys.site, &keys.url, &keys.start];
        columns.extend(keys.dimensions.iter().map(Vec::as_slice));
        let (firsts, row_of_source) = distinct_keys(&columns, len);
        let pick =
            |column: &[u32]| firsts.iter().map(|&source| column[source as usize]).collect::<Vec<u32>>();
        rows.site = pick(&keys.site);
        rows.url = pick(&keys.url);
        rows.bucket = firsts.iter().map(|&source| starts[keys.start[source as usize] as usize]).collect();
        for (column, ids) in rows.dimensions.iter_mut().zip(&keys.dimensions) {
            *column = if ids.is_empty() { vec![0; firsts.len()] } else { pick(ids) };
        }
        rows.merge_measures(parts, &row_of_source);
        rows.merge_facts(parts);
        rows
    }
}

/// Returns the first source row of each key, ascending by key, and for each source row the position of its key. An empty column has no values.
fn distinct_keys(columns: &[&[u32]], len: usize) -> (Vec<u32>, Vec<u32>) {
    let order = order_by(columns, len);
    let mut is_first = vec![false; len];
    for is_first in is_first.iter_mut().take(1) {
        *is_first = true;
    }
    for column in columns.iter().filter(|column| !column.is_empty()) {
        for (is_first, pair) in is_first.iter_mut().skip(1).zip(order.windows(2)) {
            *is_first |= column[pair[0] as usize] != column[pair[1] as usize];
        }
    }
    let mut firsts = Vec::new();
    let mut row_of_source = vec![NO_ROW; len];
    for (&source, is_first) in order.iter().zip(is_first) {
        if is_first {
            firsts.push(source);
        }
        row_of_source[source as usize] = firsts.len() as u32 - 1;
    }
    (firsts, row_of_source)
}

impl SegmentRows {
    fn merge_measures(&mut self, parts: &[FramePart<'_>], row_of_source: &[u32]) {
        let len = self.len();
        for (column, measure) in self.measures.iter_mut().zip(self.schema.measures()) {
            column.resize(len);
            let mut pending = PendingHashes::default();
            let mut rest = row_of_source;
            for part in parts {
                let has_measure = part.bucket.schema.measures().contains(measure);
                for site in part.bucket.rows_by_site() {
                    let (rows, others) = rest.split_at(site.len());
                    rest = others;
                    if has_measure {
                        site.merge_measure(measure, TargetRows::Each(rows), (&mut *column, &mut pending));
                    }
                }
            }
            column.finish(&mut pending);
        }
    }

    fn merge_facts(&mut self, parts: &[FramePart<'_>]) {
        let mut merged: BTreeMap<(u32, BucketStart, ShardId), SiteFacts> = BTreeMap::new();
        let position: HashMap<&str, u32> = self.sites.iter().map(String::as_str).zip(0..).collect();
        for part in parts {
            for name in part.bucket.sites() {
                let (Some(&site), Some(facts)) = (position.get(name), part.bucket.facts(name)) else {
                    continue;
                };
                merged.entry((site, part.start, part.shard)).or_default().merge(facts);
            }
        }
        let rows = merged.into_iter();
        self.facts =
            rows.map(|((site, bucket, shard), facts)| FactsRow { site, bucket, shard, facts }).collect();
    }
}
