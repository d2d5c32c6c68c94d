//! Group commit: replicates the batches of several senders as one.
//!
//! Permits bound the blocks that wait for the next round.

use super::pacing::{MAX_INTERVAL, Pacing, SenderPace};
use super::{AdmittedBlock, Router, SettledBlock};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// Receives the acknowledgements of a batch, in several parts if an owner is slow.
pub(crate) type OnSettled = Box<dyn FnMut(Vec<SettledBlock>) + Send>;

#[derive(Default)]
pub(crate) struct Rounds(Mutex<RoundsState>);

#[derive(Default)]
struct RoundsState {
    pacing: Pacing,
    next: Round,
    /// Start of the next round, if it has a batch.
    due: Option<watch::Sender<Instant>>,
}

#[derive(Default)]
struct Round {
    blocks: Vec<AdmittedBlock>,
    bytes: usize,
    batches: Vec<BatchInRound>,
}

struct BatchInRound {
    /// Position of its first block in the round.
    start: usize,
    settled: Vec<SettledBlock>,
    on_settled: OnSettled,
}

impl Router {
    /// Replicates a batch in the next round.
    pub(crate) fn join_round(
        self: &Arc<Self>,
        sender: &mut SenderPace,
        blocks: Vec<AdmittedBlock>,
        on_settled: OnSettled,
    ) {
        let RoundsState { pacing, next, due } = &mut *self.rounds.0.lock();
        let settled = Vec::with_capacity(blocks.len());
        next.batches.push(BatchInRound { start: next.blocks.len(), settled, on_settled });
        next.bytes += blocks.iter().map(|admitted| admitted.block.columns.len()).sum::<usize>();
        next.blocks.extend(blocks);
        let latest = pacing.arrive(sender, next.bytes, Instant::now());
        match due {
            Some(due) if latest < *due.borrow() => _ = due.send_replace(latest),
            Some(_) => {}
            None => {
                _ = tokio::spawn(
                    Arc::clone(self).run_round(due.insert(watch::Sender::new(latest)).subscribe()),
                )
            }
        }
    }

    async fn run_round(self: Arc<Self>, due: watch::Receiver<Instant>) {
        let began = wait_until(due).await;
        let Round { blocks, mut batches, .. } = self.rounds.begin(began);
        let mut in_flight = self.replicate(blocks);
        // Each sender gets one message, unless an owner is slow.
        while let Ok(Some(settled)) = timeout_at(began + MAX_INTERVAL, in_flight.next(&self)).await {
            distribute(settled, &mut batches);
        }
        self.rounds.0.lock().pacing.end_round(began.elapsed());
        report(&mut batches);
        while let Some(settled) = in_flight.next(&self).await {
            distribute(settled, &mut batches);
            report(&mut batches);
        }
    }
}

impl Rounds {
    fn begin(&self, now: Instant) -> Round {
        let mut rounds = self.0.lock();
        rounds.pacing.begin_round(now);
        rounds.due = None;
        std::mem::take(&mut rounds.next)
    }
}

/// Waits for a time that may move closer. Returns the current time.
async fn wait_until(mut due: watch::Receiver<Instant>) -> Instant {
    loop {
        let at = *due.borrow_and_update();
        let now = Instant::now();
        if at <= now {
            return now;
        }
        _ = timeout_at(at, due.changed()).await;
    }
}

fn distribute(settled: Vec<SettledBlock>, batches: &mut [BatchInRound]) {
    for SettledBlock { position, ack } in settled {
        let batch = &mut batches[batches.partition_point(|batch| batch.start <= position) - 1];
        batch.settled.push(SettledBlock { position: position - batch.start, ack });
    }
}

fn report(batches: &mut [BatchInRound]) {
    for batch in batches.iter_mut().filter(|batch| !batch.settled.is_empty()) {
        (batch.on_settled)(std::mem::take(&mut batch.settled));
    }
}
