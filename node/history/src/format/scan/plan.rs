//! Plan for reading a part of a segment.

use super::footer::{Content, Footer, ParsedFooter, RowGroupInfo};
use super::table::planned_columns;
use super::table_facts::DividedFlushes;
use super::url_list::UrlList;
use crate::format::parquet::chunk_location::ChunkLocation;
use crate::format::parquet::thrift::after_struct;
use crate::format::rows::layout::{ColumnKind, FactColumn};
use crate::format::table::index::{IndexedOrigin, TableIndex};
use crate::format::{FetchedRanges, SegmentError, merge_ranges};
use bytes::Bytes;
use parquet::bloom_filter::Sbbf;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::rows::builder::RowFilter;
use tidemark_model::data::schema::{Aggregate, DimensionSource, Measure, Schema};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

/// Selection of rows and columns of a segment.
#[derive(Clone, Debug)]
pub struct Selection {
    /// Only these sites; all sites if not set.
    pub sites: Option<Vec<String>>,
    /// Only these URLs; all URLs if not set. Facts have no URL, so they are always included.
    pub urls: Option<UrlList>,
    /// Only URLs with this prefix.
    pub url_prefix: Option<String>,
    /// First time. The time of a row is the start of its bucket or day.
    pub from: BucketStart,
    /// End of the range, exclusive. If it is before `from`, the selection is empty.
    pub to: BucketStart,
    /// Dimensions to read. Those that a segment of rows lacks are ignored. A table has all.
    pub dimensions: Vec<String>,
    /// Measures to read, by their whole definition. Those that a segment of rows lacks are ignored. A table has all.
    pub measures: Vec<Measure>,
    /// Includes the URL of rows. Without it, all rows have the empty URL, and the column is not read.
    pub with_urls: bool,
    /// Only row groups that may contain rows of these shards; all if not set. Such a row group may contain rows of other
    /// shards, too.
    pub shards: Option<Vec<ShardId>>,
    /// Includes facts.
    pub facts: bool,
    /// Includes rows.
    pub rows: bool,
}

impl Selection {
    /// Selects everything in a segment with this schema.
    pub fn everything(schema: &Schema) -> Self {
        Self {
            sites: None,
            urls: None,
            url_prefix: None,
            from: BucketStart::containing(EventTime::EPOCH),
            // The end is exclusive. No event is from the year 2106.
            to: BucketStart::containing(EventTime::MAX),
            dimensions: schema.dimensions().to_vec(),
            measures: schema.measures().to_vec(),
            with_urls: true,
            shards: None,
            facts: true,
            rows: true,
        }
    }

    pub(crate) fn includes_time(&self, start: BucketStart) -> bool {
        self.from <= start && start < self.to
    }

    pub(crate) fn filters_urls(&self) -> bool {
        self.urls.is_some() || self.url_prefix.is_some()
    }

    pub(crate) fn includes_url(&self, url: &str) -> bool {
        self.urls.as_ref().is_none_or(|urls| urls.has(url))
            && self.url_prefix.as_ref().is_none_or(|prefix| url.starts_with(prefix))
    }

    /// Returns whether a URL between these bounds may be selected.
    fn meets_urls(&self, (first, last): &(Vec<u8>, Vec<u8>)) -> bool {
        let listed = self.urls.as_ref().is_none_or(|urls| urls.has_any_between(first, last));
        let prefixed = self.url_prefix.as_ref().is_none_or(|prefix| {
            let prefix = prefix.as_bytes();
            // The first URL may have the prefix itself, or precede all URLs with the prefix.
            prefix <= last.as_slice() && (first.as_slice() <= prefix || first.starts_with(prefix))
        });
        listed && prefixed
    }
}

/// Row groups, sites and columns to read.
#[derive(Clone, Debug)]
pub struct ReadPlan {
    pub(crate) segment: Arc<ParsedFooter>,
    pub(crate) selection: Selection,
    pub(crate) projection: Projection,
    pub(crate) groups: Vec<GroupPlan>,
    /// Sites of a table whose facts are read, by position.
    pub(crate) table_facts: Vec<usize>,
    /// Sites of a table whose totals are read in place of their events.
    pub(crate) table_totals: Vec<usize>,
    pub(super) divided: DividedFlushes,
}

/// Columns to read.
#[derive(Clone, Debug)]
pub(crate) struct Projection {
    pub(crate) schema: Arc<Schema>,
    /// For rows: the position in the segment's schema of each dimension of the projected schema.
    pub(crate) dimensions: Vec<usize>,
    /// Position in the segment's schema of each measure; `None` if that lacks it.
    pub(crate) measures: Vec<Option<usize>>,
}

/// Facts and rows to read of a row group.
#[derive(Clone, Debug)]
pub(crate) struct GroupPlan {
    /// Position of the row group.
    pub(crate) group: usize,
    pub(crate) facts: Vec<RowSpan>,
    pub(crate) rows: Vec<RowSpan>,
}

/// Contiguous rows of one site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RowSpan {
    /// Position of the site in the row group.
    pub(crate) site: usize,
    pub(crate) rows: Range<u32>,
}

pub(crate) fn row_ranges(spans: &[RowSpan]) -> Vec<Range<u32>> {
    spans.iter().map(|span| span.rows.clone()).collect()
}

pub(crate) fn row_count(spans: &[RowSpan]) -> usize {
    spans.iter().map(|span| span.rows.len()).sum()
}

impl Footer {
    /// Plans the read of a selection.
    pub fn plan(&self, selection: &Selection) -> ReadPlan {
        ReadPlan::new(Arc::clone(&self.0), selection)
    }
}

impl ReadPlan {
    /// Limits the plan to one row group. Returns it with the shards of that group.
    pub(crate) fn only_group(mut self, group: usize) -> (Self, Vec<ShardId>) {
        self.groups.retain(|planned| planned.group == group);
        let runs = self.segment.groups[group].shards.as_chunks::<2>().0;
        let numbers = runs.iter().flat_map(|&[first, last]| first..=last);
        let shards = numbers.filter_map(|number| self.segment.head.shards.shard(number)).collect();
        (self, shards)
    }

    fn new(segment: Arc<ParsedFooter>, selection: &Selection) -> Self {
        let mut selection = selection.clone();
        if let Some(sites) = &mut selection.sites {
            sites.sort_unstable();
            sites.dedup();
        }
        if let Some(shards) = &mut selection.shards {
            shards.sort_unstable();
        }
        let groups = GroupPlan::all(&segment, &selection);
        let projection = Projection::new(&segment, &selection);
        let table_facts = segment
            .table()
            .filter(|_| selection.facts)
            .map_or_else(Vec::new, |table| table_sites(table, &selection));
        Self {
            segment,
            selection,
            projection,
            groups,
            table_facts,
            table_totals: Vec::new(),
            divided: DividedFlushes::default(),
        }
    }

    /// Returns true if a flush is selected, and `keep` includes only some of its shards.
    pub(super) fn divides(&self, origin: &IndexedOrigin, keep: RowFilter<'_>) -> bool {
        let is_kept = |shard: &ShardId| keep(origin.flush.0, *shard);
        self.selection.includes_time(origin.flush.0)
            && origin.shards.iter().any(is_kept)
            && !origin.shards.iter().all(is_kept)
    }

    /// Reads the totals of large sites of a table in place of their events. The caller needs neither URLs nor dimensions, and reads frames with `keep`. Changes
    /// nothing if a measure has no totals, or if `keep` divides a flush: totals have no shards.
    #[must_use]
    pub fn with_totals(mut self, keep: Option<RowFilter<'_>>) -> Self {
        let segment = Arc::clone(&self.segment);
        let Some(table) = segment.table().filter(|_| self.selection.rows) else { return self };
        let is_divided =
            keep.is_some_and(|keep| table.origins.iter().any(|origin| self.divides(origin, keep)));
        if is_divided || self.projection.measures.contains(&None) {
            return self;
        }
        self.table_totals = table_sites(table, &self.selection);
        self.table_totals.retain(|&site| table.sites[site].totals.is_some());
        for plan in &mut self.groups {
            let sites = &segment.groups[plan.group].sites;
            let has_totals = |span: &RowSpan| {
                table.site(&sites[span.site].site).is_some_and(|site| self.table_totals.contains(&site))
            };
            plan.rows.retain(|span| !has_totals(span));
        }
        self.groups.retain(|plan| !plan.is_empty());
        self
    }

    /// Returns the byte ranges of bloom filters that may exclude more row groups. Fetching them pays off for few URLs.
    pub fn bloom_ranges(&self) -> Vec<Range<u64>> {
        self.blooms().map(|(_, bloom)| bloom.bytes.clone()).collect()
    }

    /// Returns the positions of planned row groups with a useful filter.
    fn blooms(&self) -> impl Iterator<Item = (usize, &ChunkLocation)> {
        let asked = self.groups.iter().enumerate();
        let asked = asked.filter(|(_, plan)| self.selection.urls.is_some() && !plan.rows.is_empty());
        asked.filter_map(|(at, plan)| Some((at, self.segment.groups[plan.group].bloom.as_ref()?)))
    }

    /// Removes the row groups that contain none of the URLs. `blooms` are the bytes of
    /// [`bloom_ranges`](Self::bloom_ranges).
    ///
    /// # Errors
    /// If the bytes differ from the committed ones. A damaged filter would hide rows.
    pub fn apply_blooms(mut self, blooms: Vec<Bytes>) -> Result<Self, SegmentError> {
        let segment = Arc::clone(&self.segment);
        let fetched = FetchedRanges::new(&segment.path, &self.bloom_ranges(), blooms)?;
        let mut ruled_out = Vec::new();
        for (at, bloom) in self.blooms() {
            let bytes = fetched.verified(&bloom.bytes, bloom.checksum, "the bloom filter")?;
            // An unreadable filter excludes nothing. A filter without bits would panic when it is queried.
            let sound = after_struct(&bytes).and_then(|_| Sbbf::from_bytes(&bytes).ok());
            let filter = sound.filter(|filter| filter.num_blocks() > 0);
            let urls = self.selection.urls.as_deref().unwrap_or_default();
            if filter.is_some_and(|filter| !urls.iter().any(|url| filter.check(url.as_str()))) {
                ruled_out.push(at);
            }
        }
        for at in ruled_out {
            self.groups[at].rows.clear();
        }
        self.groups.retain(|plan| !plan.is_empty());
        Ok(self)
    }

    /// Returns the byte ranges to fetch, ascending. Merges ranges that are close to each other.
    pub fn ranges(&self) -> Vec<Range<u64>> {
        let mut ranges = self.facts_ranges();
        ranges.extend(self.recount_ranges());
        for plan in &self.groups {
            let group = &self.segment.groups[plan.group];
            let columns = self.columns(plan).into_iter();
            ranges.extend(columns.map(|column| group.columns[column].bytes.clone()));
        }
        if let Some(table) = self.segment.table() {
            let totals = self.table_totals.iter().filter_map(|&site| table.sites[site].totals.as_ref());
            ranges.extend(totals.map(|place| place.bytes.clone()));
        }
        merge_ranges(ranges)
    }

    /// Returns whether there is nothing to read.
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.table_facts.is_empty() && self.table_totals.is_empty()
    }

    /// Returns the time of all rows of a row group, if they have the same. The column need not be read then.
    pub(crate) fn only_time(&self, group: usize) -> Option<i64> {
        self.segment.groups[group].times.filter(|(first, last)| first == last).map(|(first, _)| first)
    }

    /// Returns the positions of the columns to read of a row group.
    fn columns(&self, plan: &GroupPlan) -> Vec<usize> {
        let layout = match &self.segment.content {
            Content::Rows(layout) => layout,
            Content::Table(table) => {
                return planned_columns(self, table)
                    .into_iter()
                    .filter_map(|column| table.position(column))
                    .collect();
            }
        };
        let mut kinds = Vec::new();
        if self.only_time(plan.group).is_none() {
            kinds.push(ColumnKind::Time);
        }
        if !plan.facts.is_empty() {
            kinds.extend(FACT_COLUMNS.map(ColumnKind::Fact));
        }
        if !plan.rows.is_empty() {
            if self.selection.with_urls || self.selection.filters_urls() {
                kinds.push(ColumnKind::Url);
            }
            kinds.extend(self.projection.dimensions.iter().map(|&at| ColumnKind::Dimension(at)));
            let measures = self.projection.measures.iter().flatten();
            kinds.extend(measures.map(|&at| measure_kind(&self.segment.head.schema, at)));
        }
        kinds.into_iter().filter_map(|kind| layout.position(kind)).collect()
    }
}

/// Returns the column that contains a measure.
pub(crate) fn measure_kind(schema: &Schema, at: usize) -> ColumnKind {
    match schema.measures()[at].aggregate {
        Aggregate::Count | Aggregate::Sum(_) => ColumnKind::Integers(at),
        Aggregate::Unique | Aggregate::Active | Aggregate::Distribution(_) | Aggregate::Moments(_) => {
            ColumnKind::Sketches(at)
        }
    }
}

/// Columns of facts to read. The total of rejected events is the sum of the reasons.
pub(crate) const FACT_COLUMNS: [FactColumn; 6] = [
    FactColumn::Shard,
    FactColumn::Counted,
    FactColumn::Late,
    FactColumn::Duplicate,
    FactColumn::Newest,
    FactColumn::Reasons,
];

impl GroupPlan {
    /// Plans the row groups that may match a selection.
    pub(super) fn all(segment: &ParsedFooter, selection: &Selection) -> Vec<Self> {
        let plans = segment.groups.iter().enumerate().map(|(at, group)| Self::of(at, group, selection));
        plans.filter(|plan| !plan.is_empty()).collect()
    }

    fn of(at: usize, group: &RowGroupInfo, selection: &Selection) -> Self {
        let mut plan = Self { group: at, facts: Vec::new(), rows: Vec::new() };
        if !meets_shards(group, selection) || !meets_times(group, selection) {
            return plan;
        }
        let rows = selection.rows
            && (!selection.filters_urls()
                || group.urls.as_ref().is_none_or(|urls| selection.meets_urls(urls)));
        for (site, of_site) in selected_sites(&group.sites, selection) {
            let first = of_site.first;
            let facts = of_site.first + of_site.facts;
            if selection.facts && of_site.facts > 0 {
                plan.facts.push(RowSpan { site, rows: first..facts });
            }
            if rows && of_site.rows > 0 {
                plan.rows.push(RowSpan { site, rows: facts..facts + of_site.rows });
            }
        }
        plan
    }

    fn is_empty(&self) -> bool {
        self.facts.is_empty() && self.rows.is_empty()
    }
}

fn selected_sites<'a>(sites: &'a [v1::SiteRows], selection: &Selection) -> Vec<(usize, &'a v1::SiteRows)> {
    let Some(names) = &selection.sites else { return sites.iter().enumerate().collect() };
    let find = |name: &String| sites.binary_search_by(|site| site.site.cmp(name)).ok();
    names.iter().filter_map(find).map(|at| (at, &sites[at])).collect()
}

/// Returns the positions of the selected sites of a table; none if the selection excludes all its flushes.
fn table_sites(table: &TableIndex, selection: &Selection) -> Vec<usize> {
    let has_shard =
        |shard: &ShardId| selection.shards.as_ref().is_none_or(|shards| shards.binary_search(shard).is_ok());
    let is_selected = |origin: &IndexedOrigin| {
        selection.includes_time(origin.flush.0) && origin.shards.iter().any(has_shard)
    };
    match &selection.sites {
        _ if !table.origins.iter().any(is_selected) => Vec::new(),
        Some(names) => names.iter().filter_map(|name| table.site(name)).collect(),
        None => (0..table.sites.len()).collect(),
    }
}

fn meets_shards(group: &RowGroupInfo, selection: &Selection) -> bool {
    let Some(shards) = &selection.shards else { return true };
    let runs = group.shards.as_chunks::<2>().0;
    shards.iter().any(|shard| runs.iter().any(|&[first, last]| (first..=last).contains(&shard.get())))
}

fn meets_times(group: &RowGroupInfo, selection: &Selection) -> bool {
    let from = selection.from.time().as_unix_ms();
    let to = selection.to.time().as_unix_ms();
    from < to && group.times.is_none_or(|(first, last)| first < to && last >= from)
}

impl Projection {
    fn new(segment: &ParsedFooter, selection: &Selection) -> Self {
        let schema = &segment.head.schema;
        let has_events = segment.table().is_some();
        let mut names = Vec::new();
        let mut dimensions = Vec::new();
        for name in &selection.dimensions {
            match schema.dimension_source(name) {
                _ if names.contains(name) => continue,
                _ if has_events => {}
                DimensionSource::Column(at) => dimensions.push(at),
                DimensionSource::Kind | DimensionSource::Minute | DimensionSource::More(_) => continue,
            }
            names.push(name.clone());
        }
        let mut projected = Vec::new();
        for measure in &selection.measures {
            if !projected.contains(measure) && (has_events || schema.equivalent_measure(measure).is_some()) {
                projected.push(measure.clone());
            }
        }
        // A schema has at least one measure.
        if projected.is_empty() {
            projected.push(selection.measures.first().unwrap_or(&schema.measures()[0]).clone());
        }
        let measures = projected.iter().map(|measure| schema.equivalent_measure(measure)).collect();
        Self { schema: Arc::new(Schema::for_rows(names, projected)), dimensions, measures }
    }
}
