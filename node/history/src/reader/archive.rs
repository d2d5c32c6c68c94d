//! Reads the blocks that a flush has committed.

use crate::catalog::part::flush_id;
use crate::format::SegmentError;
use crate::format::table::{ArchivedBlocks, FlushId, StoredTable, read_table};
use bytes::Bytes;
use std::collections::BTreeMap;
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::sync::Mutex;

type Flushes<T> = BTreeMap<FlushId, T>;

/// Reader of archived blocks.
#[derive(Debug, Default)]
pub struct ArchiveReader(UnreadFlushes<ArchivedBlocks>);

impl ArchiveReader {
    /// Returns the blocks of a flush. `fetch` returns all bytes of the segment, and is awaited only if they are needed.
    ///
    /// # Errors
    /// Those of `fetch`, and if the bytes differ from the committed ones, or the events from the acknowledged ones.
    pub async fn read<E: From<SegmentError>>(
        &self,
        raw: &v1::Segment,
        fetch: impl Future<Output = Result<Bytes, E>>,
    ) -> Result<ArchivedBlocks, E> {
        self.0.take(raw, fetch, |table, path| table.to_blocks(path)).await
    }
}

/// Path of the last table, and its unread flushes. So a day is decoded once if it is read in order.
#[derive(Debug)]
pub(crate) struct UnreadFlushes<T>(Mutex<(String, Flushes<T>)>);

impl<T> Default for UnreadFlushes<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Send + 'static> UnreadFlushes<T> {
    /// Returns a flush in the form that `divide` gives to the flushes of a table.
    pub(crate) async fn take<E: From<SegmentError>>(
        &self,
        raw: &v1::Segment,
        fetch: impl Future<Output = Result<Bytes, E>>,
        divide: fn(StoredTable, &str) -> Result<Flushes<T>, SegmentError>,
    ) -> Result<T, E> {
        let segment = raw.clone();
        let lacks_flush = || SegmentError::Unreadable {
            path: raw.path.clone(),
            what: "it lacks a flush of its commit".to_owned(),
        };
        let flush = flush_id(raw).ok_or_else(lacks_flush)?;
        let mut unread = self.0.lock().await;
        if unread.0 != raw.path || !unread.1.contains_key(&flush) {
            // The previous table leaves memory before the next one is read.
            *unread = Default::default();
            let bytes = fetch.await?;
            let decode = move || divide(read_table(&segment, &bytes)?, &segment.path);
            *unread = (raw.path.clone(), work::run_on_own_thread(decode).await?);
        }
        Ok(unread.1.remove(&flush).ok_or_else(lacks_flush)?)
    }
}
