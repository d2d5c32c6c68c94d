//! Log of a table, in the format of Delta Lake.
//!
//! Source: Delta Lake's protocol specification, `PROTOCOL.md`.
//!
//! Invariants:
//! * A version is created only if its number is free. So concurrent writers cannot undo each other's changes.
//! * A damaged log is continued by a version with a checkpoint that has the whole table. Readers then need no earlier version.

use crate::checkpoint;
use crate::file::{ColumnType, DeltaColumn};
use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;
use tidemark_history::jobs::publish::HistoryAccess;
use tidemark_history::store::retry::{RetryError, retry};
use tidemark_history::store::{CreateOutcome, ObjectInfo, StoreError};
use tidemark_model::data::time::EventTime;

/// Every version with a number that this divides has a checkpoint.
const CHECKPOINT_EVERY: u64 = 10;
/// Time for which readers can use an old version.
pub(crate) const READABLE_FOR: Duration = Duration::from_secs(86_400);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeltaEntry {
    pub(crate) size_bytes: u64,
    pub(crate) modified_ms: i64,
    /// Number of rows, and bounds of columns, as JSON.
    pub(crate) stats: String,
}

impl DeltaEntry {
    pub(crate) fn new(size_bytes: u64, stats: &Value, now: EventTime) -> Self {
        Self { size_bytes, modified_ms: now.as_unix_ms(), stats: stats.to_string() }
    }
}

/// State of a table at a version.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeltaState {
    /// Number of the version; `None` if there is none yet.
    pub(crate) version: Option<u64>,
    pub(crate) id: String,
    pub(crate) columns: Vec<DeltaColumn>,
    /// By path within the table.
    pub(crate) files: BTreeMap<String, DeltaEntry>,
    /// Files of earlier versions, each with the time of its removal.
    pub(crate) removed: BTreeMap<String, i64>,
    /// The log cannot be read. The state has no files, and the next version has to have all.
    pub(crate) is_damaged: bool,
}

/// Difference between a version and the one before.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeltaChange {
    /// All columns, if they have changed.
    pub(crate) columns: Option<Vec<DeltaColumn>>,
    pub(crate) added: BTreeMap<String, DeltaEntry>,
    pub(crate) removed: Vec<String>,
    /// Number of days from cold tables that the table has lacked.
    pub(crate) long_days: usize,
}

pub(crate) struct DeltaLog<'a> {
    pub(crate) files: &'a HistoryAccess,
    pub(crate) folder: String,
    /// Start of the paths within the folder that the log may delete.
    pub(crate) own_files: &'static str,
}

enum LogObject {
    Version(u64),
    Checkpoint(u64),
}

impl LogObject {
    fn parse(path: &str) -> Option<Self> {
        let name = path.rsplit('/').next()?;
        let (number, kind) = name.split_once('.')?;
        let number = number.parse().ok().filter(|_| number.len() == 20)?;
        match kind {
            "json" => Some(Self::Version(number)),
            "checkpoint.parquet" => Some(Self::Checkpoint(number)),
            _ => None,
        }
    }
}

impl DeltaLog<'_> {
    fn path(&self, name: &str) -> String {
        format!("{}/_delta_log/{name}", self.folder)
    }

    async fn objects(&self) -> Result<Vec<ObjectInfo>, RetryError<StoreError>> {
        let folder = format!("{}/_delta_log", self.folder);
        retry(&self.files.retry(&folder), pending(), || self.files.store().list(&folder)).await
    }

    async fn get(&self, name: &str) -> Result<Bytes, RetryError<StoreError>> {
        let path = self.path(name);
        retry(&self.files.retry(&path), pending(), || self.files.store().get(&path)).await
    }

    /// Reads the newest version.
    pub(crate) async fn read(&self) -> Result<DeltaState, RetryError<StoreError>> {
        let mut versions = Vec::new();
        let mut checkpoints = Vec::new();
        for object in self.objects().await? {
            match LogObject::parse(&object.path) {
                Some(LogObject::Version(number)) => versions.push(number),
                Some(LogObject::Checkpoint(number)) => checkpoints.push(number),
                None => {}
            }
        }
        versions.sort_unstable();
        let checkpoint = checkpoints.iter().copied().max();
        let Some(newest) = versions.last().copied().max(checkpoint) else { return Ok(DeltaState::default()) };
        let damaged = |what: String| {
            tracing::warn!(table = self.folder, what, "log of a table is damaged: writing it again");
            DeltaState { version: Some(newest), is_damaged: true, ..DeltaState::default() }
        };
        let mut state = DeltaState { version: checkpoint, ..DeltaState::default() };
        if let Some(number) = checkpoint {
            let actions = match self.get(&checkpoint_name(number)).await {
                Ok(bytes) => checkpoint::read(bytes).map_err(|error| error.to_string()),
                Err(error @ RetryError::Failed(StoreError::NotFound(_))) => Err(error.to_string()),
                Err(error) => return Err(error),
            };
            match actions {
                Ok(actions) => {
                    for action in &actions {
                        state.apply(action);
                    }
                }
                Err(what) => return Ok(damaged(what)),
            }
        }
        for number in versions.into_iter().filter(|&number| Some(number) > checkpoint) {
            if number != state.version.map_or(0, |version| version + 1) {
                return Ok(damaged(format!(
                    "version {} is missing",
                    state.version.map_or(0, |version| version + 1)
                )));
            }
            let bytes = match self.get(&version_name(number)).await {
                Err(error @ RetryError::Failed(StoreError::NotFound(_))) => {
                    return Ok(damaged(error.to_string()));
                }
                other => other?,
            };
            let lines = bytes.split(|&byte| byte == b'\n').filter(|line| !line.is_empty());
            match lines.map(serde_json::from_slice).collect::<Result<Vec<Value>, _>>() {
                Ok(actions) => {
                    for action in &actions {
                        state.apply(action);
                    }
                }
                Err(error) => return Ok(damaged(format!("version {number}: {error}"))),
            }
            state.version = Some(number);
        }
        if state.columns.is_empty() { Ok(damaged("it has no columns".to_owned())) } else { Ok(state) }
    }

    /// Adds the next version. Returns its state; `None` if another writer has taken the number.
    pub(crate) async fn commit(
        &self,
        before: &DeltaState,
        change: DeltaChange,
        now: EventTime,
    ) -> Result<Option<DeltaState>, RetryError<StoreError>> {
        let now_ms = now.as_unix_ms();
        let number = before.version.map_or(0, |version| version + 1);
        let info = json!({ "timestamp": now_ms, "operation": "WRITE", "engineInfo": "Tidemark" });
        let mut actions = vec![json!({ "commitInfo": info })];
        if let Some(columns) = &change.columns {
            actions.push(json!({ "protocol": { "minReaderVersion": 1, "minWriterVersion": 2 } }));
            actions.push(metadata(&before.id, columns, now_ms));
        }
        actions.extend(change.removed.iter().map(|path| removal(path, now_ms)));
        actions.extend(change.added.iter().map(|(path, file)| addition(path, file)));
        let text: String = actions.iter().map(|action| format!("{action}\n")).collect();
        let path = self.path(&version_name(number));
        let bytes = Bytes::from(text);
        let create = || self.files.store().create(&path, bytes.clone());
        if let CreateOutcome::Taken(_) = retry(&self.files.retry(&path), pending(), create).await? {
            return Ok(None);
        }
        let mut after = before.clone();
        for action in &actions {
            after.apply(action);
        }
        after.version = Some(number);
        after.is_damaged = false;
        let is_regular = before.is_damaged || number > 0 && number.is_multiple_of(CHECKPOINT_EVERY);
        if is_regular || before.needs_checkpoint(now) {
            self.write_checkpoint(&mut after, now).await?;
        }
        Ok(Some(after))
    }

    /// Writes a checkpoint, and deletes files and versions that no reader needs.
    async fn write_checkpoint(
        &self,
        state: &mut DeltaState,
        now: EventTime,
    ) -> Result<(), RetryError<StoreError>> {
        let Some(number) = state.version else { return Ok(()) };
        let is_old = |moment: EventTime| moment.plus(READABLE_FOR) <= now;
        let (old, removed): (BTreeMap<_, _>, _) = std::mem::take(&mut state.removed)
            .into_iter()
            .partition(|&(_, at)| is_old(EventTime::from_unix_ms(at)));
        state.removed = removed;
        let bytes = match checkpoint::write(state) {
            Ok(bytes) => bytes,
            Err(error) => {
                tracing::error!(table = self.folder, %error, "cannot encode a checkpoint");
                return Ok(());
            }
        };
        put(self.files, &self.path(&checkpoint_name(number)), bytes).await?;
        let actions = state.files.len() + state.removed.len() + 2;
        let last = json!({ "version": number, "size": actions }).to_string();
        put(self.files, &self.path("_last_checkpoint"), last.into()).await?;

        let versions = expired_log(self.objects().await?, now).into_iter();
        // Files that no version has are left over from an interrupted run.
        let files =
            retry(&self.files.retry(&self.folder), pending(), || self.files.store().list(&self.folder))
                .await?;
        let unused = files.into_iter().filter(|object| {
            let name = object.path.strip_prefix(&self.folder).map(|name| name.trim_start_matches('/'));
            let name =
                name.filter(|name| name.starts_with(self.own_files) && !name.starts_with("_delta_log"));
            name.is_some_and(|name| {
                let is_known = state.files.contains_key(name) || state.removed.contains_key(name);
                !is_known && (old.contains_key(name) || is_old(object.modified))
            })
        });
        for path in versions.chain(unused).map(|object| object.path) {
            retry(&self.files.retry(&path), pending(), || self.files.store().delete(&path)).await?;
        }
        Ok(())
    }
}

/// Returns the objects of a log that no version of the last day needs.
///
/// A reader builds a version from the checkpoint before it. So the newest checkpoint that is a day old stays, with all that follows.
fn expired_log(mut objects: Vec<ObjectInfo>, now: EventTime) -> Vec<ObjectInfo> {
    objects.retain(|object| object.modified.plus(READABLE_FOR) <= now);
    let mut keep_from = 0;
    for object in &objects {
        if let Some(LogObject::Checkpoint(number)) = LogObject::parse(&object.path) {
            keep_from = keep_from.max(number);
        }
    }
    objects.retain(|object| match LogObject::parse(&object.path) {
        Some(LogObject::Version(number) | LogObject::Checkpoint(number)) => number < keep_from,
        None => false,
    });
    objects
}

pub(crate) async fn put(
    files: &HistoryAccess,
    path: &str,
    bytes: Bytes,
) -> Result<(), RetryError<StoreError>> {
    retry(&files.retry(path), pending(), || files.store().put(path, bytes.clone())).await
}

fn version_name(number: u64) -> String {
    format!("{number:020}.json")
}

fn checkpoint_name(number: u64) -> String {
    format!("{number:020}.checkpoint.parquet")
}

impl DeltaState {
    /// Returns true if the log is damaged, or if versions are so rare that removed files are overdue. These may have forgotten visitors.
    pub(crate) fn needs_checkpoint(&self, now: EventTime) -> bool {
        self.is_damaged
            || self.removed.values().any(|&at| EventTime::from_unix_ms(at).plus(2 * READABLE_FOR) <= now)
    }

    /// Applies an action of a version or checkpoint. Unknown ones have no effect on the files.
    pub(crate) fn apply(&mut self, action: &Value) {
        let text = |object: &Value, name: &str| object[name].as_str().unwrap_or_default().to_owned();
        if let Some(metadata) = action.get("metaData").filter(|value| !value.is_null()) {
            self.id = text(metadata, "id");
            self.columns = columns_from(&text(metadata, "schemaString"));
        }
        if let Some(add) = action.get("add").filter(|value| !value.is_null()) {
            let file = DeltaEntry {
                size_bytes: add["size"].as_u64().unwrap_or_default(),
                modified_ms: add["modificationTime"].as_i64().unwrap_or_default(),
                stats: text(add, "stats"),
            };
            let path = text(add, "path");
            self.removed.remove(&path);
            self.files.insert(path, file);
        }
        if let Some(remove) = action.get("remove").filter(|value| !value.is_null()) {
            let path = text(remove, "path");
            self.files.remove(&path);
            self.removed.insert(path, remove["deletionTimestamp"].as_i64().unwrap_or_default());
        }
    }
}

const TYPES: [(ColumnType, &str); 5] = [
    (ColumnType::Time, "timestamp"),
    (ColumnType::Text, "string"),
    (ColumnType::Long, "long"),
    (ColumnType::Unsigned, "decimal(20,0)"),
    (ColumnType::Bytes, "binary"),
];

/// Returns the columns as the text of a schema.
pub(crate) fn schema_string(columns: &[DeltaColumn]) -> String {
    let field = |column: &DeltaColumn| {
        let name_of = TYPES.iter().find(|(column_type, _)| *column_type == column.column_type);
        let type_name = name_of.map_or("string", |(_, name)| name);
        json!({ "name": column.name, "type": type_name, "nullable": true, "metadata": {} })
    };
    json!({ "type": "struct", "fields": columns.iter().map(field).collect::<Vec<Value>>() }).to_string()
}

fn columns_from(schema: &str) -> Vec<DeltaColumn> {
    let schema: Value = serde_json::from_str(schema).unwrap_or_default();
    let fields = schema["fields"].as_array().into_iter().flatten();
    let column = |field: &Value| {
        let type_name = field["type"].as_str()?;
        let &(column_type, _) = TYPES.iter().find(|(_, name)| *name == type_name)?;
        Some(DeltaColumn { name: field["name"].as_str()?.to_owned(), column_type })
    };
    fields.filter_map(column).collect()
}

fn metadata(id: &str, columns: &[DeltaColumn], now_ms: i64) -> Value {
    json!({ "metaData": {
        "id": id,
        "format": { "provider": "parquet", "options": {} },
        "schemaString": schema_string(columns),
        "partitionColumns": [],
        "configuration": {},
        "createdTime": now_ms,
    } })
}

fn addition(path: &str, file: &DeltaEntry) -> Value {
    json!({ "add": {
        "path": path,
        "partitionValues": {},
        "size": file.size_bytes,
        "modificationTime": file.modified_ms,
        "dataChange": true,
        "stats": file.stats,
    } })
}

fn removal(path: &str, now_ms: i64) -> Value {
    json!({ "remove": { "path": path, "deletionTimestamp": now_ms, "dataChange": true } })
}
