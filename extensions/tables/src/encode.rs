//! Reads segments of history, and encodes them as the files of Delta tables.

use crate::file::{DeltaFile, EventsWriter, write_receipts, write_rows};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::format::WriteError;
use tidemark_history::jobs::JobError;
use tidemark_history::jobs::publish::{HistoryAccess, RowBatch, RowSource};
use tidemark_model::data::blocks::hot_keys::{unsalted_url, url_of};
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId, page_hash};
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::frames::frame::{Frame, SiteFacts};
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::rows::{FramePart, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::owner::Settings;
use tidemark_proto::v1;
use tidemark_server::work;

/// Returns the events of a table or raw segment, without forgotten ones.
pub(crate) async fn events(
    files: &HistoryAccess,
    settings: &Arc<Settings>,
    segment: &v1::Segment,
) -> Result<DeltaFile, JobError> {
    let blocks = files.blocks(segment).await?;
    let mut writer = EventsWriter::new(files.schema(), Arc::clone(settings))?;
    let shards = files.shards();
    let write = move || {
        writer.push_blocks(&blocks, shards)?;
        writer.finish()
    };
    Ok(work::run_on_own_thread(write).await?)
}

/// Returns the events of a day in one of its cold tables.
pub(crate) async fn cold_events(
    files: &HistoryAccess,
    settings: &Arc<Settings>,
    table: &v1::Segment,
    day: DayStart,
) -> Result<DeltaFile, JobError> {
    let events = files.cold_events(table, day).await?;
    let schema = Arc::clone(files.schema());
    let mut writer = EventsWriter::new(&schema, Arc::clone(settings))?;
    let write = move || {
        events.try_for_each(&schema, |part| writer.push_table(part).map_err(JobError::from))?;
        writer.finish().map_err(JobError::from)
    };
    work::run_on_own_thread(write).await
}

/// Returns the files of rows, and that of receipts.
pub(crate) async fn rows(
    files: &HistoryAccess,
    settings: &Arc<Settings>,
    source: &RowSource,
    day: DayStart,
) -> Result<(Vec<DeltaFile>, DeltaFile), JobError> {
    let period = if source.is_by_day() { "1d" } else { "5m" };
    let mut encoder = RowsEncoder {
        schema: Arc::clone(files.schema()),
        schema_with_refunds: Arc::new(files.schema().with_refunds()),
        settings: Arc::clone(settings),
        period,
        ..RowsEncoder::default()
    };
    let mut batches = files.open(source, &settings.hidden_in(&(day.time()..day.end()))).await?;
    while let Some(batch) = batches.load_next().await? {
        encoder = work::run_on_own_thread(move || encoder.push(&batch).map(|()| encoder)).await?;
    }
    Ok(work::run_on_own_thread(move || encoder.finish()).await?)
}

/// Encoder for the rows of a source.
///
/// Events of a hot URL have up to sixteen names, which are in different shards. Their rows wait until all shards are read, and become one.
#[derive(Default)]
struct RowsEncoder {
    schema: Arc<Schema>,
    /// Schema of the rows until they are written. Sums have no sign, so refunds are subtracted after the last merge.
    schema_with_refunds: Arc<Schema>,
    settings: Arc<Settings>,
    period: &'static str,
    files: Vec<DeltaFile>,
    /// Shards of hot URLs, out of the largest number of shards. The few other URLs in them wait as well.
    hot: BTreeSet<ShardId>,
    waiting: Vec<Frame>,
    facts: BTreeMap<(String, BucketStart), SiteFacts>,
}

/// Number of shards that separates hot URLs from others.
fn fine_shards() -> ShardCount {
    ShardCount::new(ShardCount::MAX).unwrap_or(ShardCount::DEFAULT)
}

impl RowsEncoder {
    /// Adds the rows of a range of shards.
    fn push(&mut self, batch: &RowBatch) -> Result<(), WriteError> {
        for ((site, bucket, _), facts) in
            batch.facts.iter().filter(|((site, ..), _)| !self.settings.is_removed(site))
        {
            self.facts.entry((site.clone(), *bucket)).or_default().merge(facts);
        }
        let parts: Vec<FramePart<'_>> = batch.frames.iter().map(|frame| part(frame)).collect();
        let mut rows = SegmentRows::of(&self.schema_with_refunds, &parts);
        rows.facts.clear();
        if self.settings.corrections(ALL_SITES).has_moves() || !self.settings.removed().is_empty() {
            self.settings.correct_rows(&mut rows);
            rows = self.merged(&of_shards(&rows, &|_, _| true));
        }
        if !rows.urls.iter().any(|url| unsalted_url(url).is_some()) {
            return self.write(rows);
        }
        let shards = fine_shards();
        for (site, url) in rows.site.iter().zip(&rows.url) {
            if let Some(url) = unsalted_url(&rows.urls[*url as usize]) {
                self.hot.insert(shards.shard_of(page_hash(&rows.sites[*site as usize], url)));
            }
        }
        for url in &mut rows.urls {
            *url = url_of(url).to_owned();
        }
        let hot = std::mem::take(&mut self.hot);
        self.waiting.extend(of_shards(&rows, &|_, shard| hot.contains(&shard)));
        let others = of_shards(&rows, &|_, shard| !hot.contains(&shard));
        self.hot = hot;
        self.write(self.merged(&others))
    }

    /// Returns the rows of frames, sorted and without facts.
    fn merged(&self, buckets: &[Frame]) -> SegmentRows {
        let parts: Vec<FramePart<'_>> = buckets.iter().map(part).collect();
        let mut rows = SegmentRows::of(&self.schema_with_refunds, &parts);
        rows.facts.clear();
        rows
    }

    fn write(&mut self, mut rows: SegmentRows) -> Result<(), WriteError> {
        if let Some(at) = self.schema.revenue_index()
            && let Some(refunds) = rows.measures.pop()
            && let MeasureColumn::Integers(amounts) = &mut rows.measures[at]
        {
            for (row, amount) in amounts.iter_mut().enumerate() {
                // The sum has added each refund, so it loses it twice. The column is signed, and reads a wrapped number as a negative one.
                *amount = amount.wrapping_sub(refunds.number(row).wrapping_mul(2));
            }
        }
        rows.schema = Arc::clone(&self.schema);
        if !rows.is_empty() {
            self.files.push(write_rows(&rows, self.period)?);
        }
        Ok(())
    }

    /// Returns the files of rows, and that of the receipts.
    fn finish(mut self) -> Result<(Vec<DeltaFile>, DeltaFile), WriteError> {
        let waiting = std::mem::take(&mut self.waiting);
        self.write(self.merged(&waiting))?;
        if self.files.is_empty() {
            // A source without a file would be read again at each update.
            self.files.push(write_rows(&SegmentRows::new(Arc::clone(&self.schema)), self.period)?);
        }
        Ok((self.files, write_receipts(&self.facts, self.period)?))
    }
}

fn part(bucket: &Frame) -> FramePart<'_> {
    let shard = ShardCount::DEFAULT.shard_of(0);
    FramePart { shard, bucket, start: bucket.start() }
}

/// Returns the rows of some shards, with equal keys merged.
fn of_shards(rows: &SegmentRows, keep: &dyn Fn(BucketStart, ShardId) -> bool) -> Vec<Frame> {
    rows.to_buckets(fine_shards(), Some(keep))
}
