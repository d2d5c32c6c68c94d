//! File with the positions of a consumer in the partitions of a topic.
//!
//! The positions only save reading messages again. So the file is written without fsync, and may be deleted. A second file has the id of their
//! topic. Without that file, a topic that was created again passes for the old one.

use super::topic_id::TopicId;
use super::{ConsumeError, ConsumerConfig};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

/// Offsets of the next messages, by partition.
#[derive(Debug)]
pub(super) struct Positions {
    file: PathBuf,
    next: Mutex<BTreeMap<i32, i64>>,
}

impl Positions {
    pub(super) fn open(config: &ConsumerConfig) -> Result<Self, ConsumeError> {
        // Names of topics are valid names of files. That of the cluster is free.
        let cluster: String = config.cluster.bytes().map(|byte| format!("{byte:02x}")).collect();
        let file = config.positions.join(format!("{}-{cluster}.json", config.topic));
        let failed = |source| ConsumeError::Position { path: file.clone(), source };
        fs::create_dir_all(&config.positions).map_err(failed)?;
        let next = match fs::read(&file) {
            Ok(bytes) => serde_json::from_slice(&bytes).unwrap_or_else(|error| {
                tracing::warn!(file = %file.display(), %error, "positions are damaged: reading the whole topic");
                BTreeMap::new()
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(failed(error)),
        };
        Ok(Self { file, next: Mutex::new(next) })
    }

    /// Stores the first id of the topic, and refuses any other: a new topic uses the offsets again, and so the identities of counted messages.
    pub(super) fn check_topic(&self, id: Option<TopicId>) -> Result<(), ConsumeError> {
        let Some(id) = id else { return Ok(()) };
        let path = self.file.with_extension("id");
        match fs::read_to_string(&path).ok().and_then(|text| text.parse::<TopicId>().ok()) {
            Some(stored) if stored == id => Ok(()),
            Some(_) => Err(ConsumeError::CreatedAgain { path }),
            None => {
                fs::write(&path, id.to_string()).map_err(|source| ConsumeError::Position { path, source })
            }
        }
    }

    pub(super) fn get(&self, partition: i32) -> Option<i64> {
        self.next.lock().get(&partition).copied()
    }

    pub(super) fn set(&self, partition: i32, position: i64) -> Result<(), ConsumeError> {
        let mut next = self.next.lock();
        next.insert(partition, position);
        let new = self.file.with_extension("new");
        let written = serde_json::to_vec(&*next).map_err(io::Error::from);
        let written =
            written.and_then(|bytes| fs::write(&new, bytes)).and_then(|()| fs::rename(&new, &self.file));
        written.map_err(|source| ConsumeError::Position { path: self.file.clone(), source })
    }
}
