//! The sites of a call that are followed in one computation.
//!
//! A shard gains few events of a site in a tick, and loading its columns costs more than copying those. A batch loads them once.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The copies of more sites would leave the CPU caches.
const MAX_SITES: usize = 16;
/// Most new events of a site in a batch, and the longest time of its queries.
const MAX_EVENTS: usize = 10_000;
const MAX_TIME: Duration = Duration::from_millis(50);
/// Time for which a site beyond these stays alone. Some are slow only when the window of `active` moves.
const ALONE_FOR: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(in crate::query) struct Batches {
    /// By the owner of a job. Each entry has cost much work, which bounds their number.
    alone_until: Mutex<BTreeMap<String, Instant>>,
}

impl Batches {
    pub(super) fn note_work(&self, owner: &str, events: usize, time: Duration) {
        if events > MAX_EVENTS || time > MAX_TIME {
            let mut alone_until = self.alone_until.lock();
            alone_until.insert(owner.to_owned(), Instant::now() + ALONE_FOR);
        }
    }

    /// Returns batches of similar sizes, and then each slow site alone.
    pub(super) fn divide<T>(&self, sites: Vec<T>, owner: impl Fn(&T) -> &str) -> Vec<Vec<T>> {
        let now = Instant::now();
        let mut alone_until = self.alone_until.lock();
        alone_until.retain(|_, until| now < *until);
        let (slow, mut quick): (Vec<T>, Vec<T>) =
            sites.into_iter().partition(|site| alone_until.contains_key(owner(site)));
        let mut batches: Vec<Vec<T>> = Vec::new();
        for remaining in (1..=quick.len().div_ceil(MAX_SITES)).rev() {
            let size = quick.len() / remaining;
            batches.push(quick.drain(..size).collect());
        }
        batches.extend(slow.into_iter().map(|site| vec![site]));
        batches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_site_one_past_a_limit_is_alone_for_some_time() {
        let batches = Batches::default();
        let sizes = |count: usize| -> Vec<usize> {
            let sites: Vec<String> = (0..count).map(|site| site.to_string()).collect();
            batches.divide(sites, String::as_str).iter().map(Vec::len).collect()
        };
        assert_eq!(sizes(MAX_SITES + 1), [8, 9]);
        batches.note_work("0", MAX_EVENTS, MAX_TIME);
        batches.note_work("1", MAX_EVENTS + 1, MAX_TIME);
        batches.note_work("2", MAX_EVENTS, MAX_TIME + Duration::from_millis(1));
        assert_eq!(sizes(MAX_SITES), [MAX_SITES - 2, 1, 1]);
        tokio::time::advance(ALONE_FOR).await;
        assert_eq!(sizes(MAX_SITES), [MAX_SITES]);
    }
}
