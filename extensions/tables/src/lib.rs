//! Tables of history for other engines, in the format of Delta Lake.
//!
//! ```text
//! commits and replacements ─> units of a day ─> Parquet files ─> next version of the table's log
//! ```
//!
//! Commits stay the truth. A table is derived from them, and a table without a readable log is written again. The table `raw` is only a log: its
//! files are the stored tables of events. All others follow the corrections and removals of owners: the name of a unit has their digest.
//!
//! Invariants:
//! * Each version has every event at most once. One version replaces all files of a day that change together.
//! * A writer reads the log before it reads history. So a version never goes back to an older state of history.
#![forbid(unsafe_code)]

mod checkpoint;
mod encode;
mod file;
mod hll;
mod log;

pub use file::{ColumnType, DeltaColumn, columns_of_raw};

use file::{DeltaFile, columns_of_events, columns_of_receipts, columns_of_rows};
use futures::future::BoxFuture;
use log::{DeltaChange, DeltaEntry, DeltaLog, DeltaState, put};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use tidemark_history::catalog::{DayForm, DayHistory, History};
use tidemark_history::day::DayStart;
use tidemark_history::export::day_flushes;
use tidemark_history::jobs::JobError;
use tidemark_history::jobs::publish::{
    HistoryAccess, Publisher, RowSource, name_of, replacement_name, row_sources,
};
use tidemark_history::settings::{self, SettingsError};
use tidemark_history::store::StoreError;
use tidemark_history::store::retry::RetryError;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::Settings;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Folder of the tables that have files of their own.
pub const TABLES: &str = "tables";
/// Folder within the table `raw` with copies of events that were no tables yet. A stored log may name these files, until they are deleted.
const CONVERTED: &str = "converted/";
/// Attempts at a version. Another writer may take its number during each.
const MAX_ATTEMPTS: u32 = 8;
/// Text between the name of a unit and the digest of its corrections.
const CORRECTED: &str = "-corrected-";
/// Most days that one version adds from cold tables, or corrects. Two years take long: meanwhile all tables must follow commits, and a restart
/// must lose little.
const LONG_DAYS: usize = 16;

/// Table for other engines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DeltaTable {
    /// Counts and sketches: five-minute rows, and rows of days when those have expired.
    Rows,
    /// Numbers of counted, late, duplicate and rejected events.
    Receipts,
    /// Single events, as a copy with visitors as texts and without forgotten events.
    Events,
    /// Single events, in the files that history has anyway.
    Raw,
    /// Like `Events`, and when raw events have expired, what cold tables keep of them.
    AllEvents,
}

impl DeltaTable {
    /// All tables.
    pub const ALL: [Self; 5] = [Self::Rows, Self::Receipts, Self::Events, Self::Raw, Self::AllEvents];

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
            Self::AllEvents => "all_events",
        }
    }

    fn columns(self, schema: &Schema) -> Vec<DeltaColumn> {
        match self {
            Self::Rows => columns_of_rows(schema),
            Self::Receipts => columns_of_receipts(),
            Self::Events | Self::AllEvents => columns_of_events(schema),
            Self::Raw => columns_of_raw(schema),
        }
    }
}

impl fmt::Display for DeltaTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for DeltaTable {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = Self::ALL.into_iter().find(|table| table.as_str() == text);
        parsed
            .ok_or_else(|| format!("{text:?} is not a table: give rows, receipts, raw, events or all_events"))
    }
}

/// Table that could not be updated. Its last version stays readable.
#[derive(Debug, thiserror::Error)]
pub enum DeltaError {
    /// See [`JobError`].
    #[error(transparent)]
    Read(#[from] JobError),
    /// See [`SettingsError`].
    #[error("cannot read the corrections of owners: {0}")]
    Settings(#[from] SettingsError),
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
        table: DeltaTable,
        /// The column.
        column: String,
    },
    /// Try again later.
    #[error("other writers change the table {0} all the time")]
    Busy(DeltaTable),
}

/// Changes of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeltaReport {
    /// Current version.
    pub version: u64,
    /// Number of files that the update has added.
    pub added: usize,
    /// Number of files that the update has removed.
    pub removed: usize,
}

impl DeltaReport {
    const fn extend(&mut self, later: Self) {
        *self = Self {
            version: later.version,
            added: self.added + later.added,
            removed: self.removed + later.removed,
        };
    }
}

/// Content whose files are added and removed together.
enum Unit {
    Rows(Box<RowSource>),
    Events(v1::Segment),
    /// The events of a day in these cold tables.
    ColdEvents(Vec<v1::Segment>),
}

/// Returns the units of a day by their names. A name is the folder of the unit's files within the table, or the stem of its only file.
fn units(day: &DayHistory, table: DeltaTable) -> BTreeMap<String, Unit> {
    if matches!(table, DeltaTable::Rows | DeltaTable::Receipts) {
        return row_sources(day)
            .into_iter()
            .map(|source| (source.name.clone(), Unit::Rows(Box::new(source))))
            .collect();
    }
    let raw_unit = |segment: v1::Segment| (name_of(&segment), Unit::Events(segment));
    let later = day.commits().filter_map(|commit| commit.raw()).filter(|raw| raw.rows > 0);
    if let (DeltaTable::AllEvents, DayForm::Cold { cold }, Some(name)) =
        (table, day.form(), replacement_name(day))
    {
        // The cold tables have all replaced events, also those that still exist as raw events.
        return later.cloned().map(raw_unit).chain([(name, Unit::ColdEvents(cold.clone()))]).collect();
    }
    if let DayForm::Compacted { tables, .. } = day.form()
        && day.expired_buckets().next().is_some()
    {
        // An expired bucket lists no flushes, so only the tables that queries read have its later events.
        return tables.iter().filter(|table| table.rows > 0).chain(later).cloned().map(raw_unit).collect();
    }
    // The flushes of a compacted day share tables.
    day_flushes(day).into_iter().map(|raw| raw_unit(raw.segment)).collect()
}

/// Returns the path of the file at a position of its unit. Another release or schema gives other bytes, which must not replace a file whose
/// size is in a log.
fn file_path(unit: &str, at: usize, bytes: &[u8]) -> String {
    format!("{unit}/{at}-{:016x}.parquet", xxh3_64(bytes))
}

/// Returns the unit of a file, and its day.
fn unit_of(table: DeltaTable, path: &str) -> (&str, &str) {
    let unit = if table == DeltaTable::Raw {
        // A copy has the day of its unit, but not its name.
        path.trim_start_matches(CONVERTED).trim_end_matches(".parquet")
    } else {
        path.rsplit_once('/').map_or("", |(folder, _)| folder)
    };
    (unit, unit.split('/').next().unwrap_or_default())
}

/// Tables to keep up to date.
#[derive(Clone, Debug)]
pub struct Tables(pub BTreeSet<DeltaTable>);

#[async_trait::async_trait]
impl Publisher for Tables {
    async fn publish(&self, files: &HistoryAccess) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.update(files).await?;
        Ok(())
    }
}

impl Tables {
    /// Brings the tables to the current state of history.
    ///
    /// # Errors
    /// See [`DeltaError`]. A day whose files await their conversion stays as it was. So does one that cannot be read: its error is returned after the other days and tables are done.
    pub fn update<'a>(
        &'a self,
        files: &'a HistoryAccess,
    ) -> BoxFuture<'a, Result<BTreeMap<DeltaTable, DeltaReport>, DeltaError>> {
        Box::pin(async move {
            let mut reports: BTreeMap<DeltaTable, DeltaReport> = BTreeMap::new();
            loop {
                let mut update = DeltaUpdate {
                    files,
                    settings: Arc::default(),
                    written: BTreeMap::new(),
                    has_days_left: false,
                };
                let mut failed = None;
                for &table in &self.0 {
                    match update.run(table).await {
                        Ok(report) => reports.entry(table).or_default().extend(report),
                        Err(error) => _ = failed.get_or_insert(error),
                    }
                }
                if !update.has_days_left {
                    return failed.map_or(Ok(reports), Err);
                }
            }
        })
    }
}

/// One version of each table.
struct DeltaUpdate<'a> {
    files: &'a HistoryAccess,
    settings: Arc<Settings>,
    /// Files that were written so far, by table and unit. A further attempt uses them again.
    written: BTreeMap<(DeltaTable, String), BTreeMap<String, DeltaEntry>>,
    /// A version was committed that has reached [`LONG_DAYS`].
    has_days_left: bool,
}

impl DeltaUpdate<'_> {
    async fn run(&mut self, table: DeltaTable) -> Result<DeltaReport, DeltaError> {
        let own_files = if table == DeltaTable::Raw { CONVERTED } else { "" };
        let log = DeltaLog { files: self.files, folder: table.folder(), own_files };
        for _ in 0..MAX_ATTEMPTS {
            let mut before = log.read().await?;
            if before.id.is_empty() {
                before.id = self.random_uuid();
            }
            let history = self.files.history().await?;
            if let Some(newer) =
                settings::read_unless(self.files.store(), Some(self.settings.version.number)).await?
            {
                self.settings = Arc::new(newer);
            }
            let (mut change, failed) = self.change_of(table, &history, &before).await;
            change.columns = new_columns(table, &before, table.columns(self.files.schema()))?;
            let mut report = DeltaReport {
                version: before.version.unwrap_or_default(),
                added: change.added.len(),
                removed: change.removed.len(),
            };
            let has_days_left = change.long_days == LONG_DAYS;
            if change.columns.is_some()
                || report.added + report.removed > 0
                || before.needs_checkpoint(self.files.now())
            {
                let Some(after) = log.commit(&before, change, self.files.now()).await? else { continue };
                report.version = after.version.unwrap_or_default();
                self.has_days_left |= has_days_left;
            }
            return failed.map_or(Ok(report), Err);
        }
        Err(DeltaError::Busy(table))
    }

    fn random_uuid(&self) -> String {
        let [a, b, c, d, e] = [32, 16, 12, 12, 48].map(|bits| self.files.random() >> (64 - bits));
        format!("{a:08x}-{b:04x}-4{c:03x}-8{d:03x}-{e:012x}")
    }

    /// Writes the files that a table lacks. Returns the difference to history, and the first error.
    async fn change_of(
        &mut self,
        table: DeltaTable,
        history: &History,
        before: &DeltaState,
    ) -> (DeltaChange, Option<DeltaError>) {
        let mut present: BTreeMap<&str, BTreeMap<&str, Vec<&String>>> = BTreeMap::new();
        for path in before.files.keys() {
            let (unit, day) = unit_of(table, path);
            present.entry(day).or_default().entry(unit).or_default().push(path);
        }
        let mut change = DeltaChange::default();
        let mut failed = None;
        for day in history.all_days().rev() {
            let mut obsolete = present.remove(&*day.start().to_string()).unwrap_or_default();
            if day.has_old_files() {
                continue;
            }
            let suffix = self.suffix(table, day.start());
            let mut missing =
                BTreeMap::from_iter(units(day, table).into_iter().map(|(name, unit)| (name + &suffix, unit)));
            let is_new_and_cold =
                obsolete.is_empty() && missing.values().any(|unit| matches!(unit, Unit::ColdEvents(_)));
            let is_outdated = |name: &&str| name.find(CORRECTED).map_or("", |at| &name[at..]) != suffix;
            let is_long = is_new_and_cold || obsolete.keys().any(is_outdated);
            if is_long && change.long_days == LONG_DAYS {
                continue;
            }
            missing.retain(|name, _| obsolete.remove(name.as_str()).is_none());
            match self.files_of(table, day.start(), missing).await {
                Ok(mut added) => {
                    change.long_days += usize::from(is_long);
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

    /// Returns the end of the names of a day's units.
    fn suffix(&self, table: DeltaTable, day: DayStart) -> String {
        // Subtracting refunds counts as a correction, so that stored rows which add them are replaced. Receipts share the names of rows.
        let subtracts_refunds = matches!(table, DeltaTable::Rows | DeltaTable::Receipts)
            && self.files.schema().revenue_index().is_some();
        let digest =
            self.settings.copy_digest(&(day.time()..day.end())).wrapping_add(u64::from(subtracts_refunds));
        if digest == 0 || table == DeltaTable::Raw {
            String::new()
        } else {
            format!("{CORRECTED}{digest:016x}")
        }
    }

    /// Returns the files of these units, and writes those that do not exist yet.
    async fn files_of(
        &mut self,
        table: DeltaTable,
        day: DayStart,
        units: BTreeMap<String, Unit>,
    ) -> Result<BTreeMap<String, DeltaEntry>, DeltaError> {
        let mut entries = BTreeMap::new();
        for (name, unit) in units {
            let key = (table, name.clone());
            match unit {
                _ if self.written.contains_key(&key) => {}
                Unit::Rows(source) => {
                    // Reading the segments takes longer than writing both tables.
                    let (rows, receipts) = encode::rows(self.files, &self.settings, &source, day).await?;
                    self.write(DeltaTable::Rows, &name, rows).await?;
                    self.write(DeltaTable::Receipts, &name, vec![receipts]).await?;
                }
                Unit::Events(segment) if table == DeltaTable::Raw => {
                    let file = self.raw_file(day, &name, &segment);
                    self.written.insert(key.clone(), [file].into());
                }
                Unit::Events(segment) => {
                    self.write(
                        table,
                        &name,
                        vec![encode::events(self.files, &self.settings, &segment).await?],
                    )
                    .await?
                }
                Unit::ColdEvents(cold) => {
                    let mut stored = BTreeMap::new();
                    for (at, segment) in cold.iter().enumerate() {
                        let file = encode::cold_events(self.files, &self.settings, segment, day).await?;
                        stored.extend([self.put_file(table, &name, at, file).await?]);
                    }
                    self.written.insert(key.clone(), stored);
                }
            }
            entries.extend(self.written[&key].clone());
        }
        Ok(entries)
    }

    /// Returns a stored table as a file of the table `raw`.
    fn raw_file(&self, day: DayStart, name: &str, table: &v1::Segment) -> (String, DeltaEntry) {
        let mut stats = stats_of(table.rows, Some((day.time().as_unix_ms(), day.end().as_unix_ms())));
        stats["tightBounds"] = false.into();
        (format!("{name}.parquet"), DeltaEntry::new(table.size_bytes, &stats, self.files.now()))
    }

    async fn write(
        &mut self,
        table: DeltaTable,
        unit: &str,
        files: Vec<DeltaFile>,
    ) -> Result<(), DeltaError> {
        let mut entries = BTreeMap::new();
        for (at, file) in files.into_iter().enumerate() {
            entries.extend([self.put_file(table, unit, at, file).await?]);
        }
        self.written.insert((table, unit.to_owned()), entries);
        Ok(())
    }

    /// Stores the file at a position of its unit. Returns its path within the table, and its entry.
    async fn put_file(
        &self,
        table: DeltaTable,
        unit: &str,
        at: usize,
        file: DeltaFile,
    ) -> Result<(String, DeltaEntry), DeltaError> {
        let path = file_path(unit, at, &file.bytes);
        let stats = stats_of(file.rows, file.times);
        let entry = DeltaEntry::new(file.bytes.len() as u64, &stats, self.files.now());
        put(self.files, &format!("{}/{path}", table.folder()), file.bytes).await?;
        Ok((path, entry))
    }
}

/// Returns the columns of a table's next version; `None` if they are the same.
fn new_columns(
    table: DeltaTable,
    before: &DeltaState,
    wanted: Vec<DeltaColumn>,
) -> Result<Option<Vec<DeltaColumn>>, DeltaError> {
    // Old files keep columns that the schema has lost.
    let mut columns = before.columns.clone();
    for column in wanted {
        match columns.iter().find(|existing| existing.name == column.name) {
            Some(existing) if existing.column_type != column.column_type => {
                return Err(DeltaError::ColumnType { table, column: column.name });
            }
            Some(_) => {}
            None => columns.push(column),
        }
    }
    Ok((columns != before.columns).then_some(columns))
}

/// Returns the statistics of a file. `times` are the bounds of its times, in milliseconds since the Unix epoch.
fn stats_of(rows: u64, times: Option<(i64, i64)>) -> serde_json::Value {
    let time = |ms: i64| EventTime::from_unix_ms(ms).to_string();
    let mut stats = serde_json::json!({ "numRecords": rows });
    if let Some((least, most)) = times {
        stats["minValues"] = serde_json::json!({ "time": time(least) });
        stats["maxValues"] = serde_json::json!({ "time": time(most) });
        stats["nullCount"] = serde_json::json!({ "time": 0 });
    }
    stats
}
