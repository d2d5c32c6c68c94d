//! History for extensions that publish it in another form.

use super::files::batches::{ShardBatch, divide_into_batches};
use super::files::inputs::{InputGroup, InputLoader, by_schema};
use super::{JobContext, JobError};
use crate::catalog::{DayForm, DayHistory, History, RefreshScope};
use crate::day::DayStart;
use crate::format::cold::{ColdEvents, ColdRequest};
use crate::store::Store;
use crate::store::retry::RetryPolicy;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::frames::frame::{Frame, SiteFacts};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::corrections::HiddenEvents;
use tidemark_proto::v1;

/// Approximate number of rows in memory at once.
const ROWS_AT_ONCE: u64 = 1_000_000;

/// Keeps something that derives from history up to date. One node of a cluster calls it after each change of history or of the settings of owners.
#[async_trait::async_trait]
pub trait Publisher: fmt::Debug + Send + Sync {
    /// Follows the current state of history. After an error the node calls it again.
    async fn publish(&self, files: &HistoryAccess) -> Result<(), Box<dyn std::error::Error + Send + Sync>>;
}

/// Segments whose rows are added and removed together.
#[derive(Clone, Debug)]
pub struct RowSource {
    /// Path that is unique for this content. It begins with the day.
    pub name: String,
    content: SourceContent,
}

#[derive(Clone, Debug)]
enum SourceContent {
    /// Tables or five-minute rows.
    FiveMinutes(Vec<v1::Segment>),
    DayRows(Vec<v1::Segment>),
    /// The cold tables of this day.
    Cold(DayHistory),
}

impl RowSource {
    /// Returns true if a row covers a day, and false if it covers five minutes.
    pub const fn is_by_day(&self) -> bool {
        !matches!(self.content, SourceContent::FiveMinutes(_))
    }
}

/// Returns the sources that together have each row of a day once.
pub fn row_sources(day: &DayHistory) -> Vec<RowSource> {
    let replaced = match day.form() {
        DayForm::Commits | DayForm::Compacted { .. } | DayForm::Expired => None,
        DayForm::Rows { days, .. } if day.form().has_only_day_rows() => {
            Some(SourceContent::DayRows(days.clone()))
        }
        DayForm::Rows { five_minutes, .. } => Some(SourceContent::FiveMinutes(five_minutes.clone())),
        DayForm::Cold { .. } => Some(SourceContent::Cold(day.clone())),
    };
    let mut sources = Vec::new();
    if let Some((name, content)) = replacement_name(day).zip(replaced) {
        sources.push(RowSource { name, content });
    }
    // Most tables outlast the many replacements of a large day, and so do their rows.
    let tables = if let DayForm::Compacted { tables, .. } = day.form() { &tables[..] } else { &[] };
    for segment in tables.iter().chain(day.commits().filter_map(|commit| commit.queried())) {
        sources.push(RowSource {
            name: name_of(segment),
            content: SourceContent::FiveMinutes(vec![segment.clone()]),
        });
    }
    sources
}

/// Returns a path that is unique for the current replacement of a day. It begins with the day.
pub fn replacement_name(day: &DayHistory) -> Option<String> {
    day.replacement().map(|replacement| format!("{}/replacement-{:08}", day.start(), replacement.number))
}

/// Returns the path of a segment from its day on, without the extension.
pub fn name_of(segment: &v1::Segment) -> String {
    segment.path.trim_start_matches("raw/").trim_end_matches(".parquet").to_owned()
}

/// Access of a publisher to history and its store.
pub struct HistoryAccess {
    context: JobContext,
    schema: Arc<Schema>,
}

impl HistoryAccess {
    /// Reads the history of a context.
    pub const fn new(context: JobContext, schema: Arc<Schema>) -> Self {
        Self { context, schema }
    }

    /// Returns the schema of the files.
    pub fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// Returns the store.
    pub const fn store(&self) -> &Store {
        &self.context.segments().store
    }

    /// Returns the retries of a request for this path.
    pub fn retry(&self, path: &str) -> RetryPolicy {
        self.context.segments().retry(path)
    }

    /// Returns the current time.
    pub fn now(&self) -> EventTime {
        self.context.clock.now()
    }

    /// Returns a random number.
    pub fn random(&self) -> u64 {
        self.context.attempt()
    }

    /// Reads the current state of history.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn history(&self) -> Result<Arc<History>, JobError> {
        self.context.catalog.refresh(RefreshScope::All).await?;
        Ok(self.context.catalog.current())
    }

    /// Returns the shard count of the cluster.
    pub const fn shards(&self) -> ShardCount {
        self.context.settings.shards
    }

    /// Returns the blocks of a table, without forgotten events.
    ///
    /// # Errors
    /// If the segment cannot be read.
    pub async fn blocks(&self, segment: &v1::Segment) -> Result<Vec<v1::Block>, JobError> {
        Ok(self.context.segments().blocks(segment).await?)
    }

    /// Returns the events of a day in one of its cold tables.
    ///
    /// # Errors
    /// If the table cannot be read.
    pub async fn cold_events(&self, table: &v1::Segment, day: DayStart) -> Result<ColdEvents, JobError> {
        let store = self.context.segments();
        let footer = store.cold_footer(table).await?;
        let (plan, parts) = store.fetch_cold(&footer, ColdRequest::for_events(day)).await?;
        Ok(ColdEvents::new(plan, parts))
    }

    /// Opens the segments of a source. Its rows lack the hidden events. Rows that are made from events have the [refunds](Schema::with_refunds).
    ///
    /// # Errors
    /// If a segment cannot be read.
    pub async fn open(
        &self,
        source: &RowSource,
        hidden: &[Arc<HiddenEvents>],
    ) -> Result<RowBatches<'_>, JobError> {
        let loader = &self.context.loader;
        let mut groups = match &source.content {
            SourceContent::FiveMinutes(segments) | SourceContent::DayRows(segments) => {
                by_schema(loader.open(segments).await?)
            }
            SourceContent::Cold(day) => loader.cold_groups(day).await?,
        };
        for group in &mut groups {
            group.hidden = hidden.to_vec();
            group.schema = Arc::new(group.schema.with_refunds());
            for input in &mut group.inputs {
                input.selection.measures = group.schema.measures().to_vec();
            }
        }
        let batches = divide_into_batches(&groups, ROWS_AT_ONCE, self.shards()).into_iter();
        Ok(RowBatches { loader, groups, batches })
    }
}

/// Rows of a source in a range of shards.
pub struct RowBatch {
    /// The rows. Equal keys are not merged yet.
    pub frames: Vec<Arc<Frame>>,
    /// Facts by site, start and shard.
    pub facts: BTreeMap<(String, BucketStart, ShardId), SiteFacts>,
}

/// Batches of a source that were not read yet.
pub struct RowBatches<'a> {
    loader: &'a InputLoader,
    groups: Vec<InputGroup>,
    batches: std::vec::IntoIter<ShardBatch>,
}

impl RowBatches<'_> {
    /// Reads the next batch; `None` after the last one.
    ///
    /// # Errors
    /// If a segment cannot be read.
    pub async fn load_next(&mut self) -> Result<Option<RowBatch>, JobError> {
        let Some(batch) = self.batches.next() else { return Ok(None) };
        let mut loaded = self.loader.load(&self.groups[batch.group], &batch.shards).await?;
        // A source has five minutes or days, never both.
        loaded.buckets.append(&mut loaded.days);
        loaded.facts.append(&mut loaded.day_facts);
        Ok(Some(RowBatch { frames: loaded.buckets, facts: loaded.facts }))
    }
}
