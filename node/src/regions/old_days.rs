//! Copies the old days of another region as files.

use super::wire::{malformed, within};
use super::{Exchange, ExchangeError, OtherRegion, POLL_EVERY, TRANSFER_WITHIN};
use crate::committed::history::HistoryError;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_history::catalog::DayRecord;
use tidemark_history::day::DayStart;
use tidemark_history::regions::old_days::{CopiedSegments, adopt, adoptable, put_copy, renew_copies};
use tidemark_proto::v1;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// Interval at which copied files are protected from garbage collection.
const RENEW_EVERY: Duration = Duration::from_secs(3600);
/// Pause if no day can be copied.
const BLOCKED_PAUSE: Duration = Duration::from_secs(30);
/// Largest file. Compaction ends a file at a quarter of this.
const MAX_FILE_BYTES: u64 = 1 << 30;

/// State of a copy that outlasts a failed call.
#[derive(Default)]
struct CopyState {
    copied: CopiedSegments,
    /// Description and first bytes of the file in progress.
    partial: Option<(v1::Segment, Vec<u8>)>,
}

impl Exchange {
    /// Copies old days whenever this region lacks some, forever. One node does this for the cluster.
    pub(super) async fn copy_old_days(&self, region: &OtherRegion) {
        let mut state = CopyState::default();
        loop {
            sleep(POLL_EVERY).await;
            if self.routing().is_maintainer()
                && self.committed().is_ok()
                && region.progress().awaits_old_days()
            {
                region.note_history_step(self.copy_days(region, &mut state).await).await;
            }
        }
    }

    async fn copy_days(&self, region: &OtherRegion, state: &mut CopyState) -> Result<(), ExchangeError> {
        let context = self.job_context()?;
        let request = v1::ListOldDaysRequest { region: self.name().to_owned() };
        let offered =
            within(TRANSFER_WITHIN, region.history_client()?.list_old_days(request)).await?.into_inner().days;
        let history = self.committed()?.history().cloned().ok_or(HistoryError::NotLoaded)?;
        let kept_from = self.node.clock.now().minus(self.node.retention.days);
        let journaled: BTreeSet<DayStart> =
            self.node.resources.journal.buckets().iter().map(|(bucket, ..)| DayStart::of(*bucket)).collect();
        let days = adoptable(offered, &history, |day| day.end() > kept_from && !journaled.contains(&day));
        if days.is_empty() {
            self.note_own_days(region);
            if region.progress().awaits_old_days() {
                let remedy = "its old days share files with days of this region: to copy all of them, empty the store of this region";
                region.note_failure(&ExchangeError::Refused(remedy.to_owned()));
                sleep(BLOCKED_PAUSE).await;
            }
            return Ok(());
        }
        let mut renewed_at: Option<Instant> = None;
        let segments: Vec<&v1::Segment> = days.iter().flat_map(DayRecord::segments).collect();
        for segment in segments {
            if renewed_at.is_none_or(|at| at.elapsed() >= RENEW_EVERY) {
                renew_copies(&context, &days, &mut state.copied).await?;
                renewed_at = Some(Instant::now());
            }
            if state.copied.contains_key(&segment.path) {
                continue;
            }
            let pulled = self.pull_segment(region, segment, &mut state.partial).await?;
            if let Some((copy, bytes)) = &pulled {
                put_copy(&context, copy, bytes.clone()).await?;
            }
            state.copied.insert(segment.path.clone(), pulled.map(|(copy, _)| copy));
        }
        renew_copies(&context, &days, &mut state.copied).await?;
        let count = days.len();
        adopt(&context, &history, days, &state.copied).await?;
        *state = CopyState::default();
        self.node.history.publish().await;
        self.note_own_days(region);
        tracing::info!(region = %region.watcher.name(), days = count, "copied old days of another region");
        Ok(())
    }

    /// Returns a file with its description; `None` if it has bound sites only. On error, `partial` has the bytes that arrived.
    async fn pull_segment(
        &self,
        region: &OtherRegion,
        segment: &v1::Segment,
        partial: &mut Option<(v1::Segment, Vec<u8>)>,
    ) -> Result<Option<(v1::Segment, Bytes)>, Status> {
        partial.take_if(|(copy, bytes)| copy.path != segment.path || bytes.len() as u64 >= copy.size_bytes);
        let offset = partial.as_ref().map_or(0, |(_, bytes)| bytes.len() as u64);
        let request =
            v1::PullSegmentRequest { region: self.name().to_owned(), segment: Some(segment.clone()), offset };
        let mut chunks =
            within(TRANSFER_WITHIN, region.history_client()?.pull_segment(request)).await?.into_inner();
        while let Some(chunk) = within(TRANSFER_WITHIN, chunks.message()).await? {
            let Some(copy) = chunk.segment else { return Ok(None) };
            if copy.path != segment.path || copy.size_bytes > MAX_FILE_BYTES {
                return Err(malformed("a file"));
            }
            let (expected, bytes) = partial.get_or_insert_with(|| (copy.clone(), Vec::new()));
            bytes.extend_from_slice(&chunk.bytes);
            if *expected != copy || bytes.len() as u64 > copy.size_bytes {
                *partial = None;
                return Err(Status::aborted("a file has changed while it was copied"));
            }
        }
        let (copy, bytes) = partial.take().ok_or_else(|| malformed("a file"))?;
        Ok(Some((copy, bytes.into())))
    }
}
