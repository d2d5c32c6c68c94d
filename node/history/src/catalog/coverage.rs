//! Coverage of the replaced commits of a day.

use super::error::CatalogError;
use super::history::History;
use crate::catalog::replacement::DayCoverage;
use crate::day::DayStart;
use crate::format::record::{RecordError, RecordFault};
use crate::store::retry::{RetryError, RetryPolicy, retry};
use crate::store::{Store, StoreError};
use parking_lot::Mutex;
use std::future::pending;
use std::sync::Arc;
use tidemark_server::work::cache::{Cache, EVERYONE};

/// Maximum number of days whose coverage is cached. Late events and rebuilds read the coverage of the same few days
/// repeatedly. A day takes 30 bytes per bucket, shard and producer: 16 MB if 30 producers reach 64 shards all day.
pub const DAY_COVERAGES: u64 = 16;

/// Coverage of a day that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum CoverageError {
    /// Restore the object.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The object cannot be read. If it does not exist, restore it; otherwise try again later.
    #[error("cannot read the coverage of a day: {0}")]
    Store(#[from] RetryError<StoreError>),
    /// Try again later.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
}

impl CoverageError {
    /// Returns true if the object is at fault, so that a retry cannot help.
    pub(crate) const fn is_damage(&self) -> bool {
        matches!(self, Self::Record(_)) || self.is_not_found()
    }

    pub(super) const fn is_not_found(&self) -> bool {
        matches!(self, Self::Store(RetryError::Failed(StoreError::NotFound(_))))
    }
}

/// The last coverage of each day, with its path. A busy day gets a new one every hour.
type CoverageByDay = Cache<DayStart, (String, Arc<DayCoverage>)>;

#[derive(Debug)]
pub(super) struct CoverageCache(Mutex<CoverageByDay>);

impl CoverageCache {
    pub(super) fn new() -> Self {
        Self(Mutex::new(Cache::new(DAY_COVERAGES, 1)))
    }

    pub(super) async fn read(
        &self,
        store: &Store,
        again: RetryPolicy,
        history: &History,
        day: DayStart,
    ) -> Result<Option<Arc<DayCoverage>>, CoverageError> {
        let Some((replacement, record)) =
            history.day(day).and_then(|day| day.replacement().zip(day.record()))
        else {
            return Ok(None);
        };
        let Some(segment) = record.coverage() else {
            let fault = RecordFault::Invalid(format!("it names no coverage of {day}"));
            return if record.buckets().next().is_none() {
                Ok(None)
            } else {
                Err(fault.at(replacement.path()).into())
            };
        };
        if let Some((_, cached)) = self.0.lock().get(EVERYONE, &day).filter(|(path, _)| *path == segment.path)
        {
            return Ok(Some(Arc::clone(cached)));
        }
        let bytes = retry(&again, pending(), || store.get(&segment.path)).await?;
        let coverage = DayCoverage::decode(replacement.shard_count, segment, &bytes);
        let coverage = Arc::new(coverage.map_err(|fault| fault.at(&segment.path))?);
        self.0.lock().insert(EVERYONE, day, (segment.path.clone(), Arc::clone(&coverage)), 1);
        Ok(Some(coverage))
    }
}
