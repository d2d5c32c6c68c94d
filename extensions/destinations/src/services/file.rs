//! Files: one JSON object per line, in a folder per bucket.
//!
//! The reader of the files deletes them.
//!
//! The name of a file derives from its segment and first position: `2026-11-22/10-05/<writer>-<attempt>-<position>.jsonl`. So a repetition
//! replaces the same file. A file appears under its name when all of it is on the disk.

use crate::batch::{Batch, BatchLimits};
use crate::destination::{Destination, SendError};
use crate::event::ArchivedEvent;
use crate::mapping::Mapping;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use tidemark_model::data::time::EventTime;

/// Largest file. It is in memory until it is written.
const LIMITS: BatchLimits = BatchLimits { events: 100_000, bytes: 16 << 20 };

#[derive(Debug)]
pub(crate) struct FileFolder {
    pub(crate) folder: PathBuf,
    pub(crate) mapping: Mapping,
}

#[async_trait::async_trait]
impl Destination for FileFolder {
    fn limits(&self) -> BatchLimits {
        LIMITS
    }

    fn encode(&self, event: &ArchivedEvent) -> Vec<u8> {
        let mut line = serde_json::Value::from(self.mapping.object(event)).to_string().into_bytes();
        line.push(b'\n');
        line
    }

    async fn send(&self, batch: &Batch, _now: EventTime) -> Result<u64, SendError> {
        let path = self.folder.join(format!("{}-{:08}.jsonl", batch.segment.name.stem(), batch.from));
        let lines: Vec<u8> = batch.records.iter().flat_map(|record| &record.body).copied().collect();
        let shown = path.clone();
        let written = tidemark_server::work::run(move || write_whole(&path, &lines)).await;
        written
            .map(|()| 0)
            .map_err(|error| SendError::unavailable(format!("cannot write {}: {error}", shown.display())))
    }
}

fn write_whole(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder)?;
    let unfinished = path.with_extension("unfinished");
    let mut file = File::create(&unfinished)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&unfinished, path)?;
    File::open(folder)?.sync_all()
}
