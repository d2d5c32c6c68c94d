//! Cache of the lists of most read pages.
//!
//! Invariant: a list has at most one refresh in progress, however many requests ask for it.

use axum::body::Bytes;
use axum::http::StatusCode;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::{AnswerError, ApiError};
use tidemark_model::data::time::EventTime;
use tokio::time::timeout;

const MAX_LISTS: usize = 1_000;
/// Interval of refreshes, and the shorter one while there is no list at all.
const LIFETIME: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(2);
/// Requests wait for a refresh only if the list is older, or if there is none.
const MAX_AGE_WITHOUT_WAIT: Duration = Duration::from_secs(60);
const WAIT_WITH_LIST: Duration = Duration::from_millis(500);
const WAIT_WITHOUT_LIST: Duration = Duration::from_secs(10);
/// Age from which a partial list is better than a complete one.
const MAX_AGE_BEFORE_PARTIAL: Duration = Duration::from_secs(900);

/// Result of a refresh.
#[derive(Clone, Debug)]
pub(super) struct Ranking {
    pub(super) json: Bytes,
    pub(super) time: EventTime,
    pub(super) is_complete: bool,
    pub(super) is_empty: bool,
}

/// Failure of a refresh. The last good list stays.
#[derive(Debug, thiserror::Error)]
pub(super) enum RankingError {
    #[error(transparent)]
    Query(#[from] AnswerError),
    /// Each feed has logged its reason.
    #[error("no feed can be read")]
    Feeds,
}

#[derive(Default)]
pub(super) struct ListCache {
    slots: Mutex<HashMap<String, Arc<Slot>>>,
}

#[derive(Default)]
struct Slot {
    state: Mutex<SlotState>,
    refreshing: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct SlotState {
    list: Option<Ranking>,
    /// Start of the last refresh.
    tried_at: Option<EventTime>,
    /// Fault of the question, such as a filter on an unknown dimension.
    invalid: Option<ApiError>,
}

impl ListCache {
    /// Returns the JSON of a list. Runs `refresh` if it is due.
    pub(super) async fn get(
        &self,
        question: String,
        now: EventTime,
        refresh: impl Future<Output = Result<Ranking, RankingError>> + Send + 'static,
    ) -> Result<Bytes, ApiError> {
        let slot = self.slot(question);
        let wait = {
            let mut state = locked(&slot.state);
            if state.is_due(now)
                && let Ok(refreshing) = Arc::clone(&slot.refreshing).try_lock_owned()
            {
                state.tried_at = Some(now);
                let slot = Arc::clone(&slot);
                // A task of its own goes on if this visitor leaves.
                tokio::spawn(async move {
                    let outcome = refresh.await;
                    locked(&slot.state).update(outcome);
                    drop(refreshing);
                });
            }
            match &state.list {
                Some(list) if now.since(list.time) <= MAX_AGE_WITHOUT_WAIT => return Ok(list.json.clone()),
                Some(_) => WAIT_WITH_LIST,
                None => WAIT_WITHOUT_LIST,
            }
        };
        drop(timeout(wait, slot.refreshing.lock()).await);
        let state = locked(&slot.state);
        match &state.list {
            Some(list) => Ok(list.json.clone()),
            None => Err(state.invalid.clone().unwrap_or_else(unavailable)),
        }
    }

    fn slot(&self, question: String) -> Arc<Slot> {
        let mut slots = locked(&self.slots);
        if slots.len() >= MAX_LISTS && !slots.contains_key(&question) {
            let oldest = slots.iter().min_by_key(|(_, slot)| locked(&slot.state).tried_at);
            if let Some(oldest) = oldest.map(|(question, _)| question.clone()) {
                slots.remove(&oldest);
            }
        }
        Arc::clone(slots.entry(question).or_default())
    }
}

impl SlotState {
    fn is_due(&self, now: EventTime) -> bool {
        let interval = if self.list.is_some() { LIFETIME } else { RETRY };
        has_passed(self.tried_at, interval, now)
    }

    fn update(&mut self, outcome: Result<Ranking, RankingError>) {
        match outcome {
            Ok(new) => {
                let is_outdated =
                    |old: &Ranking| !old.is_complete || new.time.since(old.time) >= MAX_AGE_BEFORE_PARTIAL;
                if new.is_complete || (!new.is_empty && self.list.as_ref().is_none_or(is_outdated)) {
                    self.list = Some(new);
                }
            }
            Err(RankingError::Query(error @ AnswerError::Invalid(_))) => self.invalid = Some(error.into()),
            Err(RankingError::Feeds) => {}
            // Visitors do not get this text, because it can name nodes.
            Err(error) => tracing::warn!(%error, "cannot read the most read pages"),
        }
    }
}

pub(super) fn unavailable() -> ApiError {
    let message = "the list is not available yet: retry later";
    let error = ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message);
    ApiError { retry_after: Some(RETRY), ..error }
}

/// Returns true if an interval has passed since `start`, or has never begun. The clock may have been set back.
pub(super) fn has_passed(start: Option<EventTime>, interval: Duration, now: EventTime) -> bool {
    start.is_none_or(|start| now.since(start).max(start.since(now)) >= interval)
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use std::future::{pending, ready};
    use std::sync::atomic::{AtomicU32, Ordering};

    fn minute(minute: i64) -> EventTime {
        EventTime::from_unix_ms(minute * 60_000)
    }

    fn complete(text: &'static str, time: EventTime) -> Ranking {
        Ranking { json: text.into(), time, is_complete: true, is_empty: text.is_empty() }
    }

    #[tokio::test(start_paused = true)]
    async fn many_requests_share_one_refresh() {
        let cache = ListCache::default();
        let refreshes = Arc::new(AtomicU32::new(0));
        for (now, expected) in [(minute(0), 1), (minute(0), 1), (minute(2), 2)] {
            let request = |_| {
                let refreshes = Arc::clone(&refreshes);
                cache.get("q".to_owned(), now, async move {
                    refreshes.fetch_add(1, Ordering::SeqCst);
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    Ok(complete("list", now))
                })
            };
            assert!(join_all((0..100).map(request)).await.iter().all(|list| *list == Ok("list".into())));
            assert_eq!(refreshes.load(Ordering::SeqCst), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_good_list_outlasts_an_outage() {
        let cache = ListCache::default();
        let partial = |text, at| Ok(Ranking { is_complete: false, ..complete(text, minute(at)) });
        for (at, outcome, expected) in [
            (0, partial("", 0), None),
            (2, Ok(complete("good", minute(2))), Some("good")),
            (4, Err(AnswerError::Failed.into()), Some("good")),
            (6, partial("part", 6), Some("good")),
            (30, partial("", 30), Some("good")),
            (32, partial("part", 32), Some("part")),
        ] {
            let list = cache.get("q".to_owned(), minute(at), ready(outcome)).await;
            assert_eq!(list.ok(), expected.map(Bytes::from), "minute {at}");
        }
        assert_eq!(cache.get("q".to_owned(), minute(40), pending()).await, Ok("part".into()));
    }

    #[tokio::test]
    async fn the_cache_is_bounded() {
        let cache = ListCache::default();
        for question in 0..MAX_LISTS + 5 {
            cache.get(question.to_string(), minute(0), ready(Ok(complete("", minute(0))))).await.unwrap();
        }
        assert_eq!(locked(&cache.slots).len(), MAX_LISTS);
    }
}
