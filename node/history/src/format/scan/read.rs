//! Reads rows from the fetched ranges of a segment.

use super::decoded::DecodedColumns;
use super::facts::{self, GroupFacts};
use super::plan::{GroupPlan, ReadPlan, RowSpan, row_count};
use super::rows::RowsReader;
use super::table::TableReader;
use super::verified_columns::VerifiedColumns;
use crate::format::parquet::page::NULL;
use crate::format::{FetchedRanges, SegmentError};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::allowance::{Allowance, MemoryMeter};
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::rows::builder::{
    FrameBuilder, PackedTexts, RowColumns, RowFilter, RowMeasures, TextColumn, TextList as _,
};
use tidemark_model::data::frames::rows::{FactsRow, MeasuredEvents, SegmentRows};
use tidemark_model::data::time::BucketStart;

/// Estimated bytes of a row while it is decoded and added to a frame: at least, and for each dimension and measure.
const ROW_BYTES: usize = 48;
const COLUMN_BYTES: usize = 24;

impl ReadPlan {
    /// Reads the selected rows and facts from the bytes of [`ranges`](Self::ranges).
    ///
    /// Their schema has the selected dimensions and measures that exist in the segment. A schema must have a measure. If
    /// none of the selected measures exists, the schema has the first of them, without values. If no measure was selected,
    /// it has the first measure of the segment.
    ///
    /// Rows are ordered by row group, and keep their order within one. Each event of a table is a row. Other keys are unique and ascend only if all
    /// dimensions are selected and the rows are from one row group. Dictionaries and facts always ascend, and contain no unused
    /// entries.
    ///
    /// # Errors
    /// If `fetched` are other ranges, the bytes differ from the committed ones, or they are invalid.
    pub fn read(&self, fetched: Vec<Bytes>) -> Result<SegmentRows, SegmentError> {
        let fetched = FetchedRanges::new(&self.segment.path, &self.ranges(), fetched)?;
        read(self, &fetched)
    }

    /// Reads the same as frames, ascending by bucket. `keep` is that of [`FrameBuilder::new`].
    ///
    /// # Errors
    /// As [`read`](Self::read), and if the allowance stops the read.
    pub fn read_frames(
        &self,
        fetched: Vec<Bytes>,
        keep: Option<RowFilter<'_>>,
        allowance: &Allowance,
    ) -> Result<Vec<Frame>, SegmentError> {
        let fetched = FetchedRanges::new(&self.segment.path, &self.ranges(), fetched)?;
        Ok(read_together(vec![FrameRead::new(self, &fetched, keep, allowance)?])?.remove(0))
    }
}

/// Reads all planned row groups.
fn read(plan: &ReadPlan, fetched: &FetchedRanges) -> Result<SegmentRows, SegmentError> {
    let mut collector = RowCollector::new(plan, fetched)?;
    for group in &plan.groups {
        collector.read_facts(group)?;
        if !group.rows.is_empty() {
            let rows = collector.read_rows(group, None)?;
            collector.append(group.group, rows);
        }
    }
    collector.read_table_facts()?;
    Ok(collector.finish())
}

/// Returns the frames of several reads of one segment. Besides the frames, it holds the rows of at most one row group in memory.
pub(crate) fn read_together(mut reads: Vec<FrameRead<'_>>) -> Result<Vec<Vec<Frame>>, SegmentError> {
    let planned = reads.iter().flat_map(|read| &read.collector.columns.plan.groups);
    let groups: BTreeSet<usize> = planned.map(|plan| plan.group).collect();
    for group in groups {
        let shared = (reads.len() > 1).then(DecodedColumns::default);
        for read in &mut reads {
            read.add_group(group, shared.as_ref())?;
        }
    }
    reads.into_iter().map(FrameRead::finish).collect()
}

/// Frames of a plan while its row groups are read.
pub(crate) struct FrameRead<'a> {
    collector: RowCollector<'a>,
    builder: FrameBuilder<'a>,
    memory: MemoryMeter,
    measured_bytes: usize,
}

impl<'a> FrameRead<'a> {
    /// `keep` is that of [`FrameBuilder::new`].
    pub(crate) fn new(
        plan: &'a ReadPlan,
        fetched: &'a FetchedRanges,
        keep: Option<RowFilter<'a>>,
        allowance: &Allowance,
    ) -> Result<Self, SegmentError> {
        let builder = FrameBuilder::new(Arc::clone(&plan.projection.schema), plan.segment.head.shards, keep);
        Ok(Self {
            collector: RowCollector::new(plan, fetched)?,
            builder: if plan.segment.table().is_some() { builder } else { builder.for_row_file() },
            memory: allowance.meter(),
            measured_bytes: 0,
        })
    }

    /// Adds a row group, if the plan has it.
    fn add_group(&mut self, position: usize, shared: Option<&DecodedColumns>) -> Result<(), SegmentError> {
        let plan = self.collector.columns.plan;
        let Ok(at) = plan.groups.binary_search_by_key(&position, |planned| planned.group) else {
            return Ok(());
        };
        let group = &plan.groups[at];
        let stopped = |_| SegmentError::Stopped { path: plan.segment.path.to_string() };
        self.memory.allowance().check().map_err(stopped)?;
        self.collector.read_facts(group)?;
        if group.rows.is_empty() {
            return Ok(());
        }
        // Measuring reads all rows, so it corrects the estimates only when these have grown by half.
        if self.memory.bytes() > self.measured_bytes + self.measured_bytes / 2 {
            self.measured_bytes = self.builder.heap_bytes();
            self.memory.set(self.measured_bytes).map_err(stopped)?;
        }
        let schema = &plan.projection.schema;
        let row_bytes = ROW_BYTES + COLUMN_BYTES * (schema.dimensions().len() + schema.measures().len());
        self.memory.add(row_count(&group.rows) * row_bytes).map_err(stopped)?;
        let rows = self.collector.read_rows(group, shared)?;
        self.builder.add(&rows.columns(plan, position));
        Ok(())
    }

    fn finish(mut self) -> Result<Vec<Frame>, SegmentError> {
        self.collector.read_table_facts()?;
        self.collector.add_totals(&mut self.builder)?;
        for facts in &self.collector.rows.facts {
            self.builder.add_facts(
                self.collector.sites.get(facts.site),
                facts.bucket,
                facts.shard,
                &facts.facts,
            );
        }
        Ok(self.builder.finish())
    }
}

/// Collects rows. Texts have ids in the order of their arrival until `finish` replaces the ids by positions.
struct RowCollector<'a> {
    columns: VerifiedColumns<'a>,
    sites: Dictionary,
    urls: Dictionary,
    values: Vec<Dictionary>,
    rows: SegmentRows,
}

/// Selected rows of a row group, as columns.
pub(crate) struct GroupRows {
    pub(crate) spans: Vec<RowSpan>,
    pub(crate) times: Vec<BucketStart>,
    /// Contains only the empty text if the query does not read URLs.
    pub(crate) urls: TextRows,
    pub(crate) dimensions: Vec<TextRows>,
    pub(crate) measures: GroupMeasures,
}

/// Selected measures of rows, or their input.
pub(crate) enum GroupMeasures {
    Rows(Vec<MeasureColumn>),
    Events(Box<MeasuredEvents>),
}

/// Texts, and the position of each row's text.
#[derive(Clone, Default)]
pub(crate) struct TextRows {
    pub(crate) texts: PackedTexts,
    pub(crate) rows: Vec<u32>,
}

impl TextRows {
    /// Creates rows with the empty text.
    pub(crate) fn unset(rows: usize) -> Self {
        let mut texts = PackedTexts::default();
        texts.push("");
        Self { texts, rows: vec![0; rows] }
    }

    fn column(&self) -> TextColumn<'_> {
        TextColumn { texts: &self.texts, rows: &self.rows }
    }

    /// Returns the id in `dictionary` of each row's text.
    fn intern(&self, dictionary: &mut Dictionary) -> impl Iterator<Item = u32> {
        let mut ids = vec![NULL; self.texts.text_count()];
        self.rows.iter().map(move |&at| {
            let id = &mut ids[at as usize];
            if *id == NULL {
                *id = dictionary.intern(self.texts.text(at));
            }
            *id
        })
    }
}

impl GroupRows {
    fn columns<'a>(&'a self, plan: &'a ReadPlan, group: usize) -> RowColumns<'a> {
        let sites = &plan.segment.groups[group].sites;
        RowColumns {
            sites: self.spans.iter().map(|span| (&*sites[span.site].site, span.rows.len())).collect(),
            buckets: &self.times,
            urls: self.urls.column(),
            dimensions: self.dimensions.iter().map(TextRows::column).collect(),
            measures: match &self.measures {
                GroupMeasures::Rows(columns) => RowMeasures::Rows(columns),
                GroupMeasures::Events(events) => RowMeasures::Events(events),
            },
        }
    }
}

impl<'a> RowCollector<'a> {
    fn new(plan: &'a ReadPlan, fetched: &'a FetchedRanges) -> Result<Self, SegmentError> {
        let schema = Arc::clone(&plan.projection.schema);
        let mut unset = Dictionary::default();
        // The empty text means "not set", and is always the first.
        unset.intern("");
        Ok(Self {
            columns: VerifiedColumns::new(plan, fetched)?,
            sites: Dictionary::default(),
            urls: Dictionary::default(),
            values: vec![unset; schema.dimensions().len()],
            rows: SegmentRows::new(schema),
        })
    }

    /// Returns the id of a site of a row group.
    fn site(&mut self, group: usize, site: usize) -> u32 {
        self.sites.intern(&self.columns.plan.segment.groups[group].sites[site].site)
    }

    fn read_facts(&mut self, group: &GroupPlan) -> Result<(), SegmentError> {
        if group.facts.is_empty() {
            return Ok(());
        }
        for group_facts in facts::read(&self.columns, group)? {
            let site = self.site(group.group, group_facts.site);
            let GroupFacts { bucket, shard, facts, .. } = group_facts;
            self.rows.facts.push(FactsRow { site, bucket, shard, facts });
        }
        Ok(())
    }

    fn table(&self) -> Option<TableReader<'_>> {
        Some(TableReader { columns: &self.columns, index: self.columns.plan.segment.table()?, shared: None })
    }

    fn read_table_facts(&mut self) -> Result<(), SegmentError> {
        let plan = self.columns.plan;
        let Some(index) = plan.segment.table() else { return Ok(()) };
        let facts = TableReader { columns: &self.columns, index, shared: None }.facts()?;
        for row in facts {
            let site = self.sites.intern(&index.sites[row.site as usize].name);
            self.rows.facts.push(FactsRow { site, ..row });
        }
        Ok(())
    }

    /// Adds the planned totals of a table, as rows without URL.
    fn add_totals(&self, builder: &mut FrameBuilder<'_>) -> Result<(), SegmentError> {
        let Some(table) = self.table() else { return Ok(()) };
        let plan = self.columns.plan;
        for &site in &plan.table_totals {
            let (rows, mut measures) = table.totals(site)?;
            let is_selected = |row: &u32| plan.selection.includes_time(rows[*row as usize].0);
            let selected: Vec<u32> = (0..rows.len() as u32).filter(is_selected).collect();
            for column in &mut measures {
                column.resize(rows.len());
                column.select(&selected);
            }
            let (buckets, shards): (Vec<_>, Vec<_>) = selected.iter().map(|&row| rows[row as usize]).unzip();
            let urls = TextRows::unset(buckets.len());
            let rows = RowColumns {
                sites: vec![(&table.index.sites[site].name, buckets.len())],
                buckets: &buckets,
                urls: urls.column(),
                dimensions: Vec::new(),
                measures: RowMeasures::Rows(&measures),
            };
            builder.add_totals(&rows, &shards);
        }
        Ok(())
    }

    fn read_rows(
        &self,
        group: &GroupPlan,
        shared: Option<&DecodedColumns>,
    ) -> Result<GroupRows, SegmentError> {
        match self.table() {
            Some(table) => TableReader { shared, ..table }.rows(group),
            None => RowsReader { columns: &self.columns }.rows(group),
        }
    }

    /// Appends the rows of a row group.
    fn append(&mut self, group: usize, rows: GroupRows) {
        for span in &rows.spans {
            let site = self.site(group, span.site);
            self.rows.site.resize(self.rows.site.len() + span.rows.len(), site);
        }
        self.rows.bucket.extend(&rows.times);
        self.rows.url.extend(rows.urls.intern(&mut self.urls));
        let columns = self.rows.dimensions.iter_mut().zip(&mut self.values);
        for ((column, dictionary), values) in columns.zip(&rows.dimensions) {
            column.extend(values.intern(dictionary));
        }
        let len = self.rows.site.len();
        let measures = match rows.measures {
            GroupMeasures::Rows(columns) => columns,
            GroupMeasures::Events(events) => {
                let each: Vec<u32> = (0..rows.times.len() as u32).collect();
                self.rows
                    .schema
                    .measures()
                    .iter()
                    .map(|measure| events.column(measure, &each, each.len()))
                    .collect()
            }
        };
        for (all, of_group) in self.rows.measures.iter_mut().zip(measures) {
            append_measure(all, of_group);
            all.resize(len);
        }
    }

    /// Sorts texts and facts, and replaces the ids of texts by their positions.
    fn finish(self) -> SegmentRows {
        let mut rows = self.rows;
        let (sites, site_rank) = self.sites.ranked();
        let (urls, url_rank) = self.urls.ranked();
        (rows.sites, rows.urls) = (sites, urls);
        for id in &mut rows.site {
            *id = site_rank[*id as usize];
        }
        for id in &mut rows.url {
            *id = url_rank[*id as usize];
        }
        for ((column, dictionary), values) in
            rows.dimensions.iter_mut().zip(&self.values).zip(&mut rows.values)
        {
            let (texts, rank) = dictionary.ranked();
            *values = texts;
            for id in column.iter_mut() {
                *id = rank[*id as usize];
            }
        }
        for facts in &mut rows.facts {
            facts.site = site_rank[facts.site as usize];
        }
        rows.facts.sort_by_key(|facts| (facts.site, facts.bucket, facts.shard));
        rows
    }
}

fn append_measure(all: &mut MeasureColumn, more: MeasureColumn) {
    match (all, more) {
        (MeasureColumn::Integers(all), MeasureColumn::Integers(mut more)) => all.append(&mut more),
        (MeasureColumn::Uniques(all), MeasureColumn::Uniques(mut more)) => all.append(&mut more),
        (MeasureColumn::Distributions(all), MeasureColumn::Distributions(mut more)) => all.append(&mut more),
        (
            MeasureColumn::Integers(_)
            | MeasureColumn::Uniques(_)
            | MeasureColumn::Distributions(_)
            | MeasureColumn::Moments(..),
            _,
        ) => {
            unreachable!("columns of one measure have one kind")
        }
    }
}

/// Removes the rows that are not `kept`.
pub(crate) fn narrow(spans: &mut Vec<RowSpan>, kept: &[bool]) {
    if kept.iter().all(|&kept| kept) {
        return;
    }
    let mut narrowed: Vec<RowSpan> = Vec::new();
    let mut rest = kept;
    for span in spans.iter() {
        let (mine, others) = rest.split_at(span.rows.len().min(rest.len()));
        rest = others;
        let mut first = span.rows.start;
        for run in mine.chunk_by(|a, b| a == b) {
            let end = first + run.len() as u32;
            if run[0] {
                narrowed.push(RowSpan { site: span.site, rows: first..end });
            }
            first = end;
        }
    }
    *spans = narrowed;
}

pub(crate) fn retain<T: Copy>(values: &mut Vec<T>, kept: &[bool]) {
    let mut len = 0;
    for (at, &is_kept) in kept.iter().enumerate().take(values.len()) {
        values[len] = values[at];
        len += usize::from(is_kept);
    }
    values.truncate(len);
}
