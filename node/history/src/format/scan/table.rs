//! Reads parts of a table for queries and for rows of days.

use super::decoded::{DecodedColumns, decode_once};
use super::plan::{GroupPlan, ReadPlan, RowSpan, row_count, row_ranges};
use super::read::{GroupMeasures, GroupRows, TextRows, narrow, retain};
use super::verified_columns::VerifiedColumns;
use crate::format::parquet::column::{read_integers, read_texts};
use crate::format::table::columns::TableColumn;
use crate::format::table::index::{TableIndex, TotalsMessage};
use crate::format::{FormatError, SegmentError};
use prost::Message as _;
use std::collections::HashMap;
use std::sync::Arc;
use tidemark_model::data::blocks::event_table::MoreObject;
use tidemark_model::data::blocks::hot_keys::salted_page;
use tidemark_model::data::blocks::sharding::{ShardId, page_hash};
use tidemark_model::data::events::event::MAX_DIMENSION_BYTES;
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::rows::MeasuredEvents;
use tidemark_model::data::frames::rows::builder::TextList as _;
use tidemark_model::data::schema::REVENUE;
use tidemark_model::data::schema::{Aggregate, DimensionSource};
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::corrections::AMOUNT_FIELD;

/// Totals of a site: the bucket and first shard of each row, and the selected measures.
pub(crate) type SiteTotals = (Vec<(BucketStart, ShardId)>, Vec<MeasureColumn>);

pub(crate) fn planned_columns(plan: &ReadPlan, index: &TableIndex) -> Vec<TableColumn> {
    let mut columns = Vec::new();
    if index.only_bucket().is_none() {
        columns.push(TableColumn::Origin);
    }
    if reads_urls(plan) {
        columns.extend([TableColumn::Url, TableColumn::Salt]);
    }
    let stored = &plan.segment.head.schema;
    let projected = &plan.projection.schema;
    columns.extend(projected.dimensions().iter().map(|name| match stored.dimension_source(name) {
        DimensionSource::Column(at) => TableColumn::Dimension(at),
        DimensionSource::Kind => TableColumn::Kind,
        DimensionSource::Minute => TableColumn::Time,
        DimensionSource::More(_) if name == AMOUNT_FIELD => {
            stored.value_index(REVENUE).map_or(TableColumn::More, TableColumn::Value)
        }
        DimensionSource::More(_) => TableColumn::More,
    }));
    columns.push(TableColumn::Kind);
    columns.extend(reads_visitors(plan).then_some(TableColumn::Visitor));
    columns.extend(reads_times(plan).then_some(TableColumn::Time));
    columns.extend(
        projected
            .values()
            .iter()
            .map(|name| stored.value_index(name).map_or(TableColumn::More, TableColumn::Value)),
    );
    columns
}

fn reads_urls(plan: &ReadPlan) -> bool {
    plan.selection.with_urls || plan.selection.filters_urls()
}

fn reads_visitors(plan: &ReadPlan) -> bool {
    plan.projection.schema.measures().iter().any(|measure| measure.aggregate.reads_visitors())
}

fn reads_times(plan: &ReadPlan) -> bool {
    plan.projection.schema.measures().iter().any(|measure| matches!(measure.aggregate, Aggregate::Moments(_)))
}

/// Reader of the planned parts of a table.
pub(crate) struct TableReader<'a> {
    pub(crate) columns: &'a VerifiedColumns<'a>,
    pub(crate) index: &'a TableIndex,
    /// Set if other reads need the same row group.
    pub(crate) shared: Option<&'a DecodedColumns>,
}

impl TableReader<'_> {
    /// Reads the totals of a site, of all times.
    pub(crate) fn totals(&self, site: usize) -> Result<SiteTotals, SegmentError> {
        let malformed = || self.columns.unreadable("the totals of a site are malformed".into());
        let place = self.index.sites[site].totals.as_ref().ok_or_else(malformed)?;
        let bytes = self.columns.bytes(place, "the totals of a site")?;
        let TotalsMessage { origins, measures } = TotalsMessage::decode(bytes).map_err(|_| malformed())?;
        let origins = origins.iter().map(|&origin| self.index.origins.get(origin as usize));
        let rows: Vec<(BucketStart, ShardId)> = origins
            .map(|origin| origin.map(|origin| (origin.flush.0, origin.shards[0])))
            .collect::<Option<_>>()
            .ok_or_else(malformed)?;
        let projection = &self.columns.plan.projection;
        let columns =
            projection.schema.measures().iter().zip(&projection.measures).map(|(measure, at)| match at {
                Some(at) => {
                    MeasureColumn::from_wire(measures.get(*at)?.clone(), &measure.aggregate, rows.len())
                }
                None => Some(MeasureColumn::new(&measure.aggregate)),
            });
        let columns = columns.collect::<Option<_>>().ok_or_else(malformed)?;
        Ok((rows, columns))
    }

    /// Reads the selected events of a row group, each as a row.
    pub(crate) fn rows(&self, plan: &GroupPlan) -> Result<GroupRows, SegmentError> {
        let selection = &self.columns.plan.selection;
        let group = plan.group;
        let mut spans = plan.rows.clone();
        let mut times = self.buckets(group, &spans)?;
        if !self.index.only_bucket().is_some_and(|bucket| selection.includes_time(bucket)) {
            let kept: Vec<bool> = times.iter().map(|&start| selection.includes_time(start)).collect();
            narrow(&mut spans, &kept);
            retain(&mut times, &kept);
        }
        let mut urls = TextRows::unset(times.len());
        if reads_urls(self.columns.plan) {
            let mut pages = self.pages(group, &spans)?;
            if selection.filters_urls() || selection.shards.is_some() {
                let kept = self.selected_pages(group, &spans, &pages);
                narrow(&mut spans, &kept);
                retain(&mut times, &kept);
                retain(&mut pages.rows, &kept);
            }
            urls = if selection.with_urls { pages } else { TextRows::unset(times.len()) };
        }
        let dimensions = self
            .columns
            .plan
            .projection
            .schema
            .dimensions()
            .iter()
            .map(|name| self.dimension(group, name, &spans));
        let dimensions = dimensions.collect::<Result<_, _>>()?;
        let measures = self.measures(group, &spans)?;
        Ok(GroupRows { spans, times, urls, dimensions, measures })
    }

    fn buckets(&self, group: usize, spans: &[RowSpan]) -> Result<Vec<BucketStart>, SegmentError> {
        if let Some(bucket) = self.index.only_bucket() {
            return Ok(vec![bucket; row_count(spans)]);
        }
        let origins = self.integers(group, TableColumn::Origin, spans)?.into_iter();
        let buckets =
            origins.map(|origin| Some(self.index.origins.get(usize::try_from(origin).ok()?)?.flush.0));
        buckets.collect::<Option<_>>().ok_or_else(|| self.columns.unreadable("an event has no origin".into()))
    }

    /// Reads the URLs, and gives salted pages their names.
    fn pages(&self, group: usize, spans: &[RowSpan]) -> Result<TextRows, SegmentError> {
        let mut pages = self.texts(group, TableColumn::Url, spans)?;
        let mut salted: HashMap<(u32, u64), u32> = HashMap::new();
        for (page, salt) in pages.rows.iter_mut().zip(self.integers(group, TableColumn::Salt, spans)?) {
            if let Some(salt) = salt.checked_sub(1) {
                let name = || salted_page(pages.texts.text(*page), salt as u32);
                let name = salted.get(&(*page, salt)).copied().ok_or_else(name);
                let id = name.unwrap_or_else(|name| pages.texts.push(&name));
                salted.insert((std::mem::replace(page, id), salt), id);
            }
        }
        Ok(pages)
    }

    /// Returns for each row whether the selection includes its page and its shard.
    fn selected_pages(&self, group: usize, spans: &[RowSpan], pages: &TextRows) -> Vec<bool> {
        let ReadPlan { segment, selection, .. } = self.columns.plan;
        let mut kept = Vec::with_capacity(pages.rows.len());
        for span in spans {
            let site = &segment.groups[group].sites[span.site].site;
            for same in pages.rows[kept.len()..][..span.rows.len()].chunk_by(|a, b| a == b) {
                let page = pages.texts.text(same[0]);
                let has_shard = |shards: &Vec<ShardId>| {
                    shards.binary_search(&segment.head.shards.shard_of(page_hash(site, page))).is_ok()
                };
                let is_selected =
                    selection.includes_url(page) && selection.shards.as_ref().is_none_or(has_shard);
                kept.resize(kept.len() + same.len(), is_selected);
            }
        }
        kept
    }

    /// Reads a dimension. Values that are too long are not set, as in memory.
    pub(super) fn dimension(
        &self,
        group: usize,
        name: &str,
        spans: &[RowSpan],
    ) -> Result<TextRows, SegmentError> {
        let mut values = match self.columns.plan.segment.head.schema.dimension_source(name) {
            DimensionSource::Column(at) => self.texts(group, TableColumn::Dimension(at), spans)?,
            DimensionSource::Kind => self.texts(group, TableColumn::Kind, spans)?,
            DimensionSource::Minute => {
                let mut texts = TextRows::unset(0).texts;
                let minutes = ["0", "1", "2", "3", "4"].map(|minute| texts.push(minute));
                let times_ms = self.integers(group, TableColumn::Time, spans)?;
                let rows =
                    times_ms.iter().map(|time_ms| minutes[(time_ms / 60_000) as usize % minutes.len()]);
                TextRows { texts, rows: rows.collect() }
            }
            DimensionSource::More(_) if name == AMOUNT_FIELD => {
                let mut texts = TextRows::unset(0).texts;
                let mut ids = HashMap::new();
                let amounts =
                    self.value(group, REVENUE, spans)?.into_iter().map(|stored| stored.saturating_sub(1));
                let rows = amounts
                    .map(|amount| *ids.entry(amount).or_insert_with(|| texts.push(&amount.to_string())))
                    .collect();
                TextRows { texts, rows }
            }
            DimensionSource::More(name) => {
                let mut texts = TextRows::unset(0).texts;
                let rows =
                    self.more(group, spans, |more| more.dimension(name).map_or(0, |text| texts.push(&text)))?;
                TextRows { texts, rows }
            }
        };
        if values.texts.iter().any(|text| text.len() > MAX_DIMENSION_BYTES) {
            for id in values.rows.iter_mut().filter(|id| values.texts.text(**id).len() > MAX_DIMENSION_BYTES)
            {
                *id = 0;
            }
        }
        Ok(values)
    }

    fn measures(&self, group: usize, spans: &[RowSpan]) -> Result<GroupMeasures, SegmentError> {
        let plan = self.columns.plan;
        let (kinds, ids) =
            decode_once(self.shared.map(|shared| &shared.kinds), TableColumn::Kind, spans, || {
                let mut kinds = Dictionary::default();
                let unset = kinds.intern("");
                let chunk = self.columns.table_chunk(group, TableColumn::Kind)?;
                let ids = read_texts(&chunk, &row_ranges(spans), &mut kinds, unset);
                Ok((kinds, self.checked(ids, spans)?))
            })?;
        let mut events = MeasuredEvents::new(Arc::clone(&plan.projection.schema), kinds, &ids);
        if reads_times(plan) {
            events.set_times(&self.integers(group, TableColumn::Time, spans)?);
        }
        if reads_visitors(plan) {
            events.set_visitors(self.integers(group, TableColumn::Visitor, spans)?);
        }
        for (at, name) in plan.projection.schema.values().iter().enumerate() {
            events.set_value(at, self.value(group, name, spans)?);
        }
        Ok(GroupMeasures::Events(Box::new(events)))
    }

    /// Reads a value: the number of each row plus one, or 0.
    pub(super) fn value(
        &self,
        group: usize,
        name: &str,
        spans: &[RowSpan],
    ) -> Result<Vec<u64>, SegmentError> {
        match self.columns.plan.segment.head.schema.value_index(name) {
            Some(stored) => self.integers(group, TableColumn::Value(stored), spans),
            None => {
                self.more(group, spans, |more| more.value(name).map_or(0, |value| value.saturating_add(1)))
            }
        }
    }

    /// Returns the result of `read` for each row's entry in the column `more`. Each distinct entry is decoded once.
    fn more<T: Copy>(
        &self,
        group: usize,
        spans: &[RowSpan],
        mut read: impl FnMut(&MoreObject) -> T,
    ) -> Result<Vec<T>, SegmentError> {
        let TextRows { texts, rows } = self.texts(group, TableColumn::More, spans)?;
        let mut by_text = vec![None; texts.text_count()];
        let mut results = Vec::with_capacity(rows.len());
        for id in rows {
            let result = &mut by_text[id as usize];
            if result.is_none() {
                *result = MoreObject::parse(texts.text(id)).as_ref().map(&mut read);
            }
            results.push(
                result.ok_or_else(|| self.columns.unreadable("its column `more` is malformed".into()))?,
            );
        }
        Ok(results)
    }

    pub(super) fn texts(
        &self,
        group: usize,
        column: TableColumn,
        spans: &[RowSpan],
    ) -> Result<TextRows, SegmentError> {
        decode_once(self.shared.map(|shared| &shared.texts), column, spans, || {
            let mut texts = TextRows::unset(0);
            let rows = read_texts(
                &self.columns.table_chunk(group, column)?,
                &row_ranges(spans),
                &mut texts.texts,
                0,
            );
            texts.rows = self.checked(rows, spans)?;
            Ok(texts)
        })
    }

    /// Reads integers in the form that [`TableColumn::in_memory`] gives them.
    pub(super) fn integers(
        &self,
        group: usize,
        column: TableColumn,
        spans: &[RowSpan],
    ) -> Result<Vec<u64>, SegmentError> {
        decode_once(self.shared.map(|shared| &shared.integers), column, spans, || {
            let chunk = self.columns.table_chunk(group, column)?;
            let mut values = Vec::with_capacity(row_count(spans));
            let outcome = read_integers(&chunk, column.width(), &row_ranges(spans), |value| {
                values.push(column.in_memory(value))
            });
            self.checked(outcome.map(|()| values), spans)
        })
    }

    /// Checks that a column has all rows. A shorter one would shift the others.
    fn checked<T>(
        &self,
        values: Result<Vec<T>, FormatError>,
        spans: &[RowSpan],
    ) -> Result<Vec<T>, SegmentError> {
        let has_all = |values: Vec<T>| {
            if values.len() == row_count(spans) { Ok(values) } else { Err("a column ends early".into()) }
        };
        values.and_then(has_all).map_err(|error| self.columns.unreadable(error))
    }
}
