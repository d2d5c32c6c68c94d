//! Reads of queries that are stopped.

use super::segments::{all, config, keep_all, large, path, store_of};
use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, AtomicUsize, Ordering};
use std::time::Duration;
use tidemark_history::reader::{ReadBudget, ReadError, Reader};
use tidemark_history::store::Store;
use tidemark_history::store::faults::Faults;
use tidemark_model::data::allowance::{Allowance, Limiter, Stopped};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::frames::frame::Frame;
use tidemark_server::work::lanes::FairPool;

/// Stops the work after some calls.
#[derive(Debug)]
struct Countdown {
    calls: AtomicIsize,
    bytes: AtomicUsize,
}

impl Limiter for Countdown {
    fn reserve(&self, bytes: usize) -> Result<(), Stopped> {
        if self.is_stopped() {
            return Err(Stopped);
        }
        self.bytes.fetch_add(bytes, Ordering::SeqCst);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::SeqCst);
    }

    fn is_stopped(&self) -> bool {
        self.calls.fetch_sub(1, Ordering::SeqCst) <= 0
    }
}

/// Stops a read at each possible point. Another caller of the same read, and so the cache, must get all rows.
pub(crate) async fn assert_stops_alone(
    store: &Store,
    shards: ShardCount,
    read: impl AsyncFn(&Reader) -> Result<Vec<Arc<Frame>>, ReadError>,
) {
    let size = |frames: Vec<Arc<Frame>>| frames.iter().map(|frame| frame.heap_bytes()).sum::<usize>();
    let expected = size(read(&Reader::open(store.clone(), config(shards)).await).await.unwrap());
    assert!(expected > 0);
    for calls in 0.. {
        let reader = Reader::open(store.clone(), config(shards)).await;
        let limiter = Arc::new(Countdown { calls: AtomicIsize::new(calls), bytes: AtomicUsize::new(0) });
        let allowance = Allowance::new(Arc::clone(&limiter) as Arc<dyn Limiter>);
        let limited = reader.within(&ReadBudget::new(FairPool::new(1).lane(""), allowance, 1));
        let (first, second) = futures::join!(read(&limited), read(&reader));
        assert_eq!(size(second.unwrap()), expected);
        let reserved = limiter.bytes.load(Ordering::SeqCst);
        drop(limited);
        assert_eq!(limiter.bytes.load(Ordering::SeqCst), 0);
        if !matches!(first, Err(ReadError::Stopped(_))) {
            assert_eq!(size(first.unwrap()), expected);
            assert!(calls > 4 && reserved >= expected, "{calls} calls, {reserved} bytes");
            return;
        }
    }
}

#[tokio::test]
async fn a_stopped_read_of_a_segment_affects_no_other_caller() {
    let made = large(&path(1), 12_000);
    let (faulty, store) = store_of(&[&made]).await;
    // Otherwise the second caller would not wait for the first one.
    faulty
        .set(Faults { slow: Some(Duration::from_millis(1)..Duration::from_millis(2)), ..Faults::default() });
    let keep = keep_all(made.shards);
    assert_stops_alone(&store, made.shards, async |reader| reader.frames(&made.segment, &all(), &keep).await)
        .await;
}
