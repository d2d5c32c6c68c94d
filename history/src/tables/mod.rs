//! Tables of history for other engines, in the format of Delta Lake.
//!
//! Owns: the files that each table consists of, and their replacement when history changes.
//! Does not own: the log of a table (`log`), the columns (`segment::table_file`), reading segments (`compact::inputs`).
//!
//! ```text
//! commits and replacements ─> units of a day ─> Parquet files ─> next version of the table's log
//! ```
//!
//! Commits stay the truth. A table is derived from them, and a table without a readable log is written again. The table `raw` is only a log: its
//! files are the stored tables of events.
//!
//! Invariants:
//! * Each version has every event at most once. One version replaces all files of a day that change together.
//! * A writer reads the log before it reads history. So a version never goes back to an older state of history.

mod checkpoint;
mod log;

use crate::catalog::{DayHistory, RefreshScope};
use crate::compact::day::{by_schema, is_expired};
use crate::compact::day_segments::ranges;
use crate::compact::inputs::{LoadedInputs, RollupInput};
use crate::compact::{CompactError, Compactor};
use crate::day::DayStart;
use crate::hand_on::raw_segments_of;
use crate::retry::RetryError;
use crate::segment::table_file::{
    TableColumn, TableFile, columns_of_events, columns_of_raw, columns_of_receipts, columns_of_rows,
    write_events, write_receipts, write_rows,
};
use crate::segment::{RawWriter, WriteError, is_table};
use crate::store::StoreError;
use log::{TableChange, TableEntry, TableLog, TableState};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use tidemark_model::data::bucket::Bucket;
use tidemark_model::data::hot_keys::{unsalted_url, url_of};
use tidemark_model::data::rows::{RollupPart, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::{ShardCount, ShardId, page_hash};
use tidemark_model::data::table::SiteFacts;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::scan::CardinalityCutoffs;
use tidemark_proto::v1;
use tidemark_server::work;

/// Folder of the tables that have files of their own.
pub const TABLES: &str = "tables";
/// Folder within the table `raw` for the events of older formats.
const CONVERTED: &str = "converted/";
/// Approximate number of rows in memory at once.
const ROWS_AT_ONCE: u64 = 1_000_000;
/// Attempts at a version. Another writer may take its number during each.
const MAX_ATTEMPTS: u32 = 8;

/// Table for other engines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TableName {
    /// Counts and sketches: five-minute rows, and rows of days when those have expired.
    Rows,
    /// Numbers of counted, late, duplicate and rejected events.
    Receipts,
    /// Single events, as a copy with visitors as texts and without forgotten events.
    Events,
    /// Single events, in the files that history has anyway.
    Raw,
}

impl TableName {
    /// All tables.
    pub const ALL: [Self; 4] = [Self::Rows, Self::Receipts, Self::Events, Self::Raw];

    /// Returns the table's folder in the store. Engines refuse files outside of it.
    pub fn folder(self) -> String {
        if self == Self::Raw { self.to_string() } else { format!("{TABLES}/{self}") }
    }

    const fn as_str(self) -> &'static str {
        match self {
            Self::Rows => "rows",
            Self::Receipts => "receipts",
            Self::Events => "events",
            Self::Raw => "raw",
        }
    }

    fn columns(self, schema: &Schema) -> Vec<TableColumn> {
        match self {
            Self::Rows => columns_of_rows(schema),
            Self::Receipts => columns_of_receipts(),
            Self::Events => columns_of_events(schema),
            Self::Raw => columns_of_raw(schema),
        }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for TableName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = Self::ALL.into_iter().find(|table| table.as_str() == text);
        known.ok_or_else(|| format!("{text:?} is not a table: give rows, receipts, raw or events"))
    }
}

/// Table that could not be updated. Its last version stays readable.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    /// See [`CompactError`].
    #[error(transparent)]
    Read(#[from] CompactError),
    /// Try again later.
    #[error("cannot write a table: {0}")]
    Store(#[from] RetryError<StoreError>),
    /// Rename the dimension or measure, or delete the table's log: it is written again.
    #[error(
        "column {column} of the table {table} had another type: rename it in the schema, or delete the folder {}/_delta_log",
        table.folder()
    )]
    ColumnType {
        /// The table.
        table: TableName,
        /// The column.
        column: String,
    },
    /// Try again later.
    #[error("other writers change the table {0} all the time")]
    Busy(TableName),
}

/// Changes of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableReport {
    /// Current version.
    pub version: u64,
    /// Number of files that the update has added.
    pub added: usize,
    /// Number of files that the update has removed.
    pub removed: usize,
}

/// Segments whose content is added and removed together.
struct Unit {
    /// Folder of the unit's files within the table, or the name of its only file. It begins with the day.
    folder: String,
    segments: Vec<v1::Segment>,
    /// True if a row covers a day.
    of_days: bool,
    /// Day that has cold tables in place of segments.
    cold: Option<(DayStart, v1::ReplacedDay)>,
}

/// Returns the units of a day for a table.
fn units(day: &DayHistory, table: TableName) -> Vec<Unit> {
    if matches!(table, TableName::Events | TableName::Raw) {
        // The flushes of a compacted day share tables.
        let segments: BTreeMap<String, v1::Segment> =
            raw_segments_of(day).into_iter().map(|raw| (folder_for(&raw.segment), raw.segment)).collect();
        return segments
            .into_iter()
            .map(|(folder, segment)| Unit { folder, segments: vec![segment], of_days: false, cold: None })
            .collect();
    }
    let mut units = Vec::new();
    if let Some(replacement) = day.replacement() {
        let of_days = is_expired(day);
        let segments = if of_days { &replacement.day.days } else { &replacement.day.five_minutes };
        let folder = format!("{}/replacement-{:08}", day.start(), replacement.number);
        let cold =
            (of_days && !replacement.day.cold.is_empty()).then(|| (day.start(), replacement.day.clone()));
        units.push(Unit { folder, segments: segments.clone(), of_days, cold });
    }
    for commit in day.commits() {
        if let Some(segment) = &commit.message().rollup {
            units.push(Unit {
                folder: folder_for(segment),
                segments: vec![segment.clone()],
                of_days: false,
                cold: None,
            });
        }
    }
    units.retain(|unit| !unit.segments.is_empty() || unit.cold.is_some());
    units
}

/// Returns the folder for the files that are made of a segment.
fn folder_for(segment: &v1::Segment) -> String {
    segment
        .path
        .trim_start_matches("rollup/5m/")
        .trim_start_matches("raw/")
        .trim_end_matches(".parquet")
        .to_owned()
}

/// Returns the unit of a file, and its day.
fn unit_of(table: TableName, path: &str) -> (&str, &str) {
    let unit = if table == TableName::Raw {
        path.trim_start_matches(CONVERTED).trim_end_matches(".parquet")
    } else {
        path.rsplit_once('/').map_or("", |(folder, _)| folder)
    };
    (unit, unit.split('/').next().unwrap_or_default())
}

/// Files that were written in this run, by table and unit. A further attempt uses them again.
type WrittenUnits = BTreeMap<(TableName, String), BTreeMap<String, TableEntry>>;

impl Compactor {
    /// Brings tables to the current state of history.
    ///
    /// # Errors
    /// See [`TableError`]. A day that cannot be read stays as it was, and its error is returned after the other days are done.
    pub async fn update_tables(
        &self,
        tables: &BTreeSet<TableName>,
        schema: &Arc<Schema>,
    ) -> Result<BTreeMap<TableName, TableReport>, TableError> {
        let mut reports = BTreeMap::new();
        let mut written = WrittenUnits::new();
        for &table in tables {
            reports.insert(table, self.update_table(table, schema, &mut written).await?);
        }
        Ok(reports)
    }

    async fn update_table(
        &self,
        table: TableName,
        schema: &Arc<Schema>,
        written: &mut WrittenUnits,
    ) -> Result<TableReport, TableError> {
        let own_files = if table == TableName::Raw { CONVERTED } else { "" };
        let log = TableLog { store: &self.loader.segment_store, folder: table.folder(), own_files };
        for _ in 0..MAX_ATTEMPTS {
            let mut before = log.read().await?;
            if before.id.is_empty() {
                before.id = format!(
                    "{:08x}-{:04x}-4{:03x}-8{:03x}-{:012x}",
                    self.part(32),
                    self.part(16),
                    self.part(12),
                    self.part(12),
                    self.part(48)
                );
            }
            self.catalog.refresh(RefreshScope::All).await.map_err(CompactError::from)?;
            let (mut change, failed) = self.change_of(table, schema, &before, written).await;
            change.columns = new_columns(table, &before, table.columns(schema))?;
            let is_same = change.columns.is_none() && change.added.is_empty() && change.removed.is_empty();
            let report = |version: Option<u64>| TableReport {
                version: version.unwrap_or_default(),
                added: change.added.len(),
                removed: change.removed.len(),
            };
            if is_same && !before.is_damaged {
                return failed.map_or_else(|| Ok(report(before.version)), Err);
            }
            let unchanged = report(None);
            if let Some(after) = log.commit(&before, change, self.clock.now()).await? {
                return failed.map_or(
                    Ok(TableReport { version: after.version.unwrap_or_default(), ..unchanged }),
                    Err,
                );
            }
        }
        Err(TableError::Busy(table))
    }

    fn part(&self, bits: u32) -> u64 {
        self.attempt() >> (64 - bits)
    }

    /// Writes the files that a table lacks. Returns the difference to history, and the first error.
    async fn change_of(
        &self,
        table: TableName,
        schema: &Arc<Schema>,
        before: &TableState,
        written: &mut WrittenUnits,
    ) -> (TableChange, Option<TableError>) {
        let mut present: BTreeMap<&str, BTreeMap<&str, Vec<&String>>> = BTreeMap::new();
        for path in before.files.keys() {
            let (folder, day) = unit_of(table, path);
            present.entry(day).or_default().entry(folder).or_default().push(path);
        }
        let mut change = TableChange::default();
        let mut failed = None;
        for day in self.catalog.current().all_days() {
            let mut obsolete = present.remove(&*day.start().to_string()).unwrap_or_default();
            let mut added = BTreeMap::new();
            let missing =
                units(day, table).into_iter().filter(|unit| obsolete.remove(&*unit.folder).is_none());
            let missing: Vec<Unit> = missing.collect();
            let mut result = Ok(());
            for unit in missing {
                let key = (table, unit.folder.clone());
                if !written.contains_key(&key) {
                    result = if table == TableName::Raw {
                        let files = self.raw_files(schema, day.start(), &unit).await;
                        files.map(|files| _ = written.insert(key.clone(), files))
                    } else {
                        self.write_unit(table, schema, &unit, written).await
                    };
                }
                match (&result, written.get(&key)) {
                    (Ok(()), Some(files)) => added.extend(files.clone()),
                    _ => break,
                }
            }
            match result {
                Ok(()) => {
                    change.added.append(&mut added);
                    change.removed.extend(obsolete.into_values().flatten().cloned());
                }
                Err(error) => _ = failed.get_or_insert(error),
            }
        }
        // Days that history no longer has.
        change.removed.extend(present.into_values().flat_map(BTreeMap::into_values).flatten().cloned());
        (change, failed)
    }

    /// Returns the files of a unit for the table `raw`. Raw segments of older formats are converted.
    async fn raw_files(
        &self,
        schema: &Arc<Schema>,
        day: DayStart,
        unit: &Unit,
    ) -> Result<BTreeMap<String, TableEntry>, TableError> {
        let store = &self.loader.segment_store;
        let name = format!("{}.parquet", unit.folder);
        let mut files = BTreeMap::new();
        for segment in &unit.segments {
            let (path, size_bytes, events) = if is_table(segment) {
                (name.clone(), segment.size_bytes, Some(segment.rows))
            } else {
                let blocks = store.blocks(segment).await.map_err(CompactError::from)?;
                let mut writer = RawWriter::new(schema, store.shards).map_err(CompactError::from)?;
                let encode = move || {
                    blocks.iter().try_for_each(|block| writer.push(block))?;
                    writer.finish()
                };
                let bytes = work::run_on_own_thread(encode).await.map_err(CompactError::from)?.bytes;
                let path = format!("{CONVERTED}{name}");
                store.put(&format!("{}/{path}", TableName::Raw.folder()), bytes.clone()).await?;
                (path, bytes.len() as u64, None)
            };
            let mut stats = stats_of(events, Some((day.time().as_unix_ms(), day.end().as_unix_ms())));
            stats["tightBounds"] = false.into();
            files.insert(path, TableEntry::new(size_bytes, &stats, self.clock.now()));
        }
        Ok(files)
    }

    async fn write_unit(
        &self,
        table: TableName,
        schema: &Arc<Schema>,
        unit: &Unit,
        written: &mut WrittenUnits,
    ) -> Result<(), TableError> {
        let mut files: BTreeMap<TableName, Vec<TableFile>> = BTreeMap::new();
        if table == TableName::Events {
            for segment in &unit.segments {
                let store = &self.loader.segment_store;
                let blocks = store.blocks(segment).await.map_err(CompactError::from)?;
                let schema = Arc::clone(schema);
                let shards = store.shards;
                let encode = move || write_events(&blocks, &schema, shards);
                let file = work::run_on_own_thread(encode).await.map_err(CompactError::from)?;
                files.entry(table).or_default().push(file);
            }
        } else {
            // Reading the segments takes longer than writing both tables.
            let (rows, receipts) = self.encode_rollups(schema, unit).await?;
            files.insert(TableName::Rows, rows);
            files.insert(TableName::Receipts, vec![receipts]);
        }
        for (of, files) in files {
            let mut entries = BTreeMap::new();
            for (at, file) in files.into_iter().enumerate() {
                let path = format!("{}/{at}.parquet", unit.folder);
                let stats = stats_of(Some(file.rows), file.times);
                entries
                    .insert(path.clone(), TableEntry::new(file.bytes.len() as u64, &stats, self.clock.now()));
                self.loader.segment_store.put(&format!("{}/{path}", of.folder()), file.bytes).await?;
            }
            written.insert((of, unit.folder.clone()), entries);
        }
        Ok(())
    }

    /// Returns the files of a unit for the tables `rows` and `receipts`.
    async fn encode_rollups(
        &self,
        schema: &Arc<Schema>,
        unit: &Unit,
    ) -> Result<(Vec<TableFile>, TableFile), TableError> {
        let mut inputs = Vec::new();
        for segment in &unit.segments {
            let footer = self.loader.segment_store.footer(segment).await.map_err(CompactError::from)?;
            inputs.push(RollupInput::whole(footer, segment, unit.of_days));
        }
        let period = if unit.of_days { "1d" } else { "5m" };
        let mut encoder = RowsEncoder { schema: Arc::clone(schema), period, ..RowsEncoder::default() };
        let groups = match &unit.cold {
            Some((day, record)) => self.loader.cold_groups(*day, record).await?,
            None => by_schema(inputs),
        };
        for group in groups {
            for shards in ranges(group.rows(), ROWS_AT_ONCE, self.loader.segment_store.shards) {
                let loaded = self.loader.load(&group, &shards).await?;
                let encode = move || encoder.push(loaded).map(|()| encoder);
                encoder = work::run_on_own_thread(encode).await.map_err(CompactError::from)?;
            }
        }
        Ok(work::run_on_own_thread(move || encoder.finish()).await.map_err(CompactError::from)?)
    }
}

/// Returns the columns of a table's next version; `None` if they are the same.
fn new_columns(
    table: TableName,
    before: &TableState,
    wanted: Vec<TableColumn>,
) -> Result<Option<Vec<TableColumn>>, TableError> {
    // Old files keep columns that the schema has lost.
    let mut columns = before.columns.clone();
    for column in wanted {
        match columns.iter().find(|known| known.name == column.name) {
            Some(known) if known.column_type != column.column_type => {
                return Err(TableError::ColumnType { table, column: column.name });
            }
            Some(_) => {}
            None => columns.push(column),
        }
    }
    Ok((columns != before.columns).then_some(columns))
}

/// Returns the statistics of a file. `times` are the bounds of its times, in milliseconds since the Unix epoch.
fn stats_of(rows: Option<u64>, times: Option<(i64, i64)>) -> serde_json::Value {
    let time = |ms: i64| EventTime::from_unix_ms(ms).to_string();
    let mut stats = serde_json::json!({});
    if let Some(rows) = rows {
        stats["numRecords"] = rows.into();
    }
    if let Some((least, most)) = times {
        stats["minValues"] = serde_json::json!({ "time": time(least) });
        stats["maxValues"] = serde_json::json!({ "time": time(most) });
        stats["nullCount"] = serde_json::json!({ "time": 0 });
    }
    stats
}

/// Encoder for the rows of a unit.
///
/// Events of a hot URL have up to sixteen names, which are in different shards. Their rows wait until all shards are read, and become one.
#[derive(Default)]
struct RowsEncoder {
    schema: Arc<Schema>,
    period: &'static str,
    files: Vec<TableFile>,
    /// Shards of hot URLs, out of the largest number of shards. The few other URLs in them wait as well.
    hot: BTreeSet<ShardId>,
    waiting: Vec<Bucket>,
    facts: BTreeMap<(String, BucketStart), SiteFacts>,
}

/// Number of shards that separates hot URLs from others.
fn fine_shards() -> ShardCount {
    ShardCount::new(ShardCount::MAX).unwrap_or(ShardCount::DEFAULT)
}

impl RowsEncoder {
    /// Adds the rows of a range of shards.
    fn push(&mut self, loaded: LoadedInputs) -> Result<(), WriteError> {
        for ((site, bucket, _), facts) in loaded.facts.iter().chain(&loaded.day_facts) {
            self.facts.entry((site.clone(), *bucket)).or_default().merge(facts);
        }
        let buckets = loaded.buckets.iter().chain(&loaded.days);
        let parts: Vec<RollupPart<'_>> = buckets.map(|bucket| part(bucket)).collect();
        let mut rows = SegmentRows::of(&self.schema, &parts, &CardinalityCutoffs::default());
        rows.facts.clear();
        if !rows.urls.iter().any(|url| unsalted_url(url).is_some()) {
            return self.write(&rows);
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
        self.write_buckets(&others)
    }

    fn write_buckets(&mut self, buckets: &[Bucket]) -> Result<(), WriteError> {
        let parts: Vec<RollupPart<'_>> = buckets.iter().map(part).collect();
        let mut rows = SegmentRows::of(&self.schema, &parts, &CardinalityCutoffs::default());
        rows.facts.clear();
        self.write(&rows)
    }

    fn write(&mut self, rows: &SegmentRows) -> Result<(), WriteError> {
        if !rows.is_empty() {
            self.files.push(write_rows(rows, self.period)?);
        }
        Ok(())
    }

    /// Returns the files of rows, and that of the receipts.
    fn finish(mut self) -> Result<(Vec<TableFile>, TableFile), WriteError> {
        let waiting = std::mem::take(&mut self.waiting);
        self.write_buckets(&waiting)?;
        if self.files.is_empty() {
            // A unit without a file would be read again at each update.
            self.files.push(write_rows(&SegmentRows::new(Arc::clone(&self.schema)), self.period)?);
        }
        Ok((self.files, write_receipts(&self.facts, self.period)?))
    }
}

fn part(bucket: &Bucket) -> RollupPart<'_> {
    let shard = ShardCount::DEFAULT.shard_of(0);
    RollupPart { shard, bucket, start: bucket.start() }
}

/// Returns the rows of some shards, with equal keys merged.
fn of_shards(rows: &SegmentRows, keep: &dyn Fn(BucketStart, ShardId) -> bool) -> Vec<Bucket> {
    rows.to_buckets(fine_shards(), None, Some(keep))
}
