//! Outcomes of blocks that several shards count at the same time.
//!
//! A group of blocks needs one timer and one wakeup, however many blocks it has.

use super::error::{ApplyError, ShardError};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::frames::shard::ApplyOutcome;
use tokio::sync::oneshot;

type Outcome = Result<ApplyOutcome, ApplyError>;

/// Collects the outcomes of a group of blocks.
pub(crate) struct AckCollector {
    outcomes: Arc<Mutex<Outcomes>>,
    completed: oneshot::Receiver<()>,
}

struct Outcomes {
    by_block: Vec<Option<Outcome>>,
    missing: usize,
    completed: Option<oneshot::Sender<()>>,
}

/// Sends the outcome of one block. If it is dropped unused, the shard has stopped.
pub(crate) struct ApplyReply {
    block: usize,
    outcomes: Option<Arc<Mutex<Outcomes>>>,
}

impl AckCollector {
    /// Makes a collector, and a reply for each of `blocks` blocks.
    pub(crate) fn new(blocks: usize) -> (Self, impl Iterator<Item = ApplyReply>) {
        let (completed, is_completed) = oneshot::channel();
        let mut by_block = Vec::new();
        by_block.resize_with(blocks, || None);
        let outcomes = Outcomes { by_block, missing: blocks, completed: Some(completed) };
        let outcomes = Arc::new(Mutex::new(outcomes));
        let collector = Self { outcomes: Arc::clone(&outcomes), completed: is_completed };
        let reply = move |block| ApplyReply { block, outcomes: Some(Arc::clone(&outcomes)) };
        (collector, (0..blocks).map(reply))
    }

    /// Waits for all outcomes, and returns them in the order of the blocks. Those that are missing after the timeout are errors.
    pub(crate) async fn wait(self, timeout: Duration) -> Vec<Outcome> {
        if self.outcomes.lock().missing > 0 {
            // Both errors leave outcomes open, which the next lines handle.
            _ = tokio::time::timeout(timeout, self.completed).await;
        }
        let by_block = std::mem::take(&mut self.outcomes.lock().by_block);
        let no_reply = || Err(ShardError::NoReply { waited: timeout }.into());
        by_block.into_iter().map(|outcome| outcome.unwrap_or_else(no_reply)).collect()
    }
}

impl ApplyReply {
    pub(crate) fn send(mut self, outcome: Outcome) {
        self.settle(outcome);
    }

    fn settle(&mut self, outcome: Outcome) {
        let Some(outcomes) = self.outcomes.take() else { return };
        let mut outcomes = outcomes.lock();
        // After the timeout, nothing waits for the outcome.
        let Some(slot) = outcomes.by_block.get_mut(self.block) else { return };
        *slot = Some(outcome);
        outcomes.missing -= 1;
        if outcomes.missing == 0
            && let Some(completed) = outcomes.completed.take()
        {
            _ = completed.send(());
        }
    }
}

impl Drop for ApplyReply {
    fn drop(&mut self) {
        self.settle(Err(ShardError::Stopped.into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    fn counted(events: u32) -> Outcome {
        Ok(ApplyOutcome { counted: events, ..ApplyOutcome::default() })
    }

    #[tokio::test(start_paused = true)]
    async fn outcomes_are_in_the_order_of_the_blocks_and_need_no_timeout() {
        let started = tokio::time::Instant::now();
        let (collector, replies) = AckCollector::new(3);
        let mut replies: Vec<ApplyReply> = replies.collect();
        replies.pop().unwrap().send(counted(3));
        drop(replies.pop());
        replies.pop().unwrap().send(counted(1));
        let outcomes = collector.wait(TIMEOUT).await;
        assert!(matches!(
            &outcomes[..],
            [Ok(first), Err(ApplyError::Shard(ShardError::Stopped)), Ok(last)] if (first.counted, last.counted) == (1, 3)
        ));
        assert!(AckCollector::new(0).0.wait(TIMEOUT).await.is_empty());
        assert_eq!(started.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_missing_outcome_is_an_error_after_the_timeout() {
        let (collector, mut replies) = AckCollector::new(2);
        replies.next().unwrap().send(counted(1));
        let late = replies.next().unwrap();
        let outcomes = collector.wait(TIMEOUT).await;
        assert!(outcomes[0].is_ok());
        assert!(
            matches!(&outcomes[1], Err(ApplyError::Shard(ShardError::NoReply { waited })) if *waited == TIMEOUT)
        );
        late.send(counted(1));
    }
}
