//! Interface between a node and a destination.

use super::DestinationName;
use crate::catalog::History;
use crate::store::Store;
use crate::store::paths::BucketSegment;
use async_trait::async_trait;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::{BucketStart, Clock};
use tidemark_model::owner::Settings;
use tidemark_proto::v1;

/// Service that gets committed events.
pub trait Destination: fmt::Debug + Send + Sync {
    /// Returns the name.
    fn name(&self) -> &DestinationName;
    /// Returns whether the destination gets an archived event of a bucket.
    fn gets(&self, event: &v1::Event, bucket: BucketStart) -> bool;
    /// Creates an exporter, which continues at the cursor in the store.
    fn exporter(&self, parts: ExporterParts) -> Box<dyn Exporter>;
}

/// Export of one node to one destination.
#[async_trait]
pub trait Exporter: Send {
    /// Finds the segments that wait. `is_mine` selects those of this node. Events of the sites that `settings` has removed go nowhere.
    fn update(
        &mut self,
        history: &History,
        settings: &Arc<Settings>,
        is_mine: &dyn Fn(&BucketSegment) -> bool,
    );
    /// Exports a part of the oldest segment that waits.
    async fn step(&mut self) -> Step;
}

/// Receives the progress, for metrics.
pub trait Observer: fmt::Debug + Send + Sync {
    /// Counts events that the destination has accepted for good.
    fn delivered(&self, events: u64);
    /// Counts events that the destination has refused for good.
    fn refused(&self, events: u64);
    /// Counts segments whose events expired before they were exported.
    fn expired(&self, segments: u64);
    /// Counts a failure.
    fn failed(&self, error: &str);
    /// Sets the waiting segments of this node, and the first of their buckets.
    fn waiting(&self, segments: usize, oldest: Option<BucketStart>);
}

/// Dependencies of [`Exporter`].
#[derive(Clone)]
pub struct ExporterParts {
    /// Store of the archive and the cursor.
    pub store: Store,
    /// Shards of the cluster.
    pub shards: ShardCount,
    /// Clock for signatures and retries.
    pub clock: Arc<dyn Clock>,
    /// Receiver of the progress.
    pub observer: Arc<dyn Observer>,
    /// Seed for the jitter of retries.
    pub seed: u64,
}

/// Result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// There may be more to do.
    Continue,
    /// Nothing is due until the next [update](Exporter::update).
    Idle,
    /// The next step is due after this time.
    Wait(Duration),
}
