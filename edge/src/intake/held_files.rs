//! Files with the sales that an edge holds back, one for each batch.
//!
//! Invariant: a file is deleted only after the producer has stored all its sales. If a crash comes in between, their ids make them count once.

use crate::private_file;
use prost::Message as _;
use std::path::{Path, PathBuf};
use std::{fs, io};
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::sync::{mpsc, oneshot};

/// Tells a file that the producer has stored one of its sales.
pub(super) type StoredSignal = mpsc::UnboundedSender<()>;

pub(super) struct HeldFile {
    path: PathBuf,
    sales: usize,
    stored: mpsc::UnboundedReceiver<()>,
}

impl HeldFile {
    pub(super) fn new(folder: &Path, number: u64, sales: usize) -> (Self, StoredSignal) {
        let (signal, stored) = mpsc::unbounded_channel();
        (Self { path: folder.join(number.to_string()), sales, stored }, signal)
    }

    /// Keeps the sales on disk for as long as they wait. If that fails, they are `safe` only when the producer has them.
    pub(super) async fn keep(self, events: Vec<v1::Event>, safe: oneshot::Sender<()>) {
        let path = self.path.clone();
        if let Err(error) = work::run(move || write(&path, events)).await {
            tracing::warn!(file = %self.path.display(), %error, "cannot write held sales");
            if self.delete_when_stored().await {
                _ = safe.send(());
            }
        } else {
            _ = safe.send(());
            self.delete_when_stored().await;
        }
    }

    /// Returns false if a sale was not stored, so that the file stays for the next start.
    pub(super) async fn delete_when_stored(self) -> bool {
        let Self { path, sales, mut stored } = self;
        for _ in 0..sales {
            if stored.recv().await.is_none() {
                return false;
            }
        }
        _ = work::run(move || fs::remove_file(path)).await;
        true
    }
}

fn write(path: &Path, events: Vec<v1::Event>) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder)?;
    let bytes = v1::EventBatch { events, ..v1::EventBatch::default() }.encode_to_vec();
    private_file::write(path, [bytes])
}

/// Adds a file for the next start. Blocks the thread.
pub(super) fn add(folder: &Path, events: Vec<v1::Event>) -> io::Result<()> {
    let number = read_all(folder).last().map_or(0, |(number, _)| number.wrapping_add(1));
    write(&folder.join(number.to_string()), events)
}

/// Returns the files of an earlier run by ascending number. An unreadable one has no sales. Blocks the thread.
pub(super) fn read_all(folder: &Path) -> Vec<(u64, Vec<v1::Event>)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let Ok(number) = entry.file_name().to_string_lossy().parse::<u64>() else { continue };
        let path = entry.path();
        let batch = fs::read(&path)
            .and_then(|bytes| v1::EventBatch::decode(bytes.as_slice()).map_err(io::Error::other));
        if let Err(error) = &batch {
            tracing::error!(file = %path.display(), %error, "cannot read held sales");
        }
        let mut events = batch.unwrap_or_default().events;
        // The producer would take a sale without a sender for its own, which came with a token.
        for event in events.iter_mut().filter(|event| event.order_sender() == v1::OrderSender::Unspecified) {
            event.set_order_sender(v1::OrderSender::Server);
        }
        files.push((number, events));
    }
    files.sort_by_key(|(number, _)| *number);
    files
}
