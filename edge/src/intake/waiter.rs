//! Requests that wait until their events are stored.
//!
//! A batch has one timer, which is that of its oldest unanswered request.
//!
//! Invariant: the outcome of a request is recorded for its retries, even if the request was answered before.

use super::{IntakeRules, STORE_TIMEOUT, TakeError};
use crate::post::retries::OutcomeSender;
use std::pin::pin;
use std::sync::Arc;
use tidemark_server::work::budget::Reservation;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};

pub(super) struct Waiter {
    pub(super) arrived: Instant,
    pub(super) counted: OutcomeSender,
    /// Held until the events are stored, even if the request has ended.
    pub(super) permit: Reservation,
    /// `None` after the reply.
    pub(super) reply: Option<oneshot::Sender<Result<(), TakeError>>>,
}

impl Waiter {
    /// Returns false if the request was answered, or its client has left.
    pub(super) fn is_waiting(&self) -> bool {
        self.reply.as_ref().is_some_and(|reply| !reply.is_closed())
    }

    /// Asks the client to retry if its time is over or the spool is full.
    pub(super) fn reply_if_late(&mut self, rules: &IntakeRules) {
        let is_overdue = self.arrived.elapsed() >= STORE_TIMEOUT;
        if let Some(why) = rules.full().or_else(|| is_overdue.then(|| "the disk is slow".into()))
            && let Some(reply) = self.reply.take()
        {
            _ = reply.send(Err(TakeError::Late(why)));
        }
    }

    pub(super) fn finish(self, outcome: Result<(), TakeError>) {
        drop(self.permit);
        if outcome.is_ok() {
            self.counted.counts();
        } else {
            // The outcome must be known before the request ends.
            drop(self.counted);
        }
        if let Some(reply) = self.reply {
            _ = reply.send(outcome);
        }
    }
}

/// Answers the requests of a batch, which are in the order of their arrival.
pub(super) async fn answer(
    mut waiters: Vec<Waiter>,
    stored: impl Future<Output = Result<(), TakeError>>,
    mut rules: watch::Receiver<Arc<IntakeRules>>,
) {
    let mut stored = pin!(stored);
    let mut unanswered = waiters.iter_mut().peekable();
    // The spool may be full already.
    rules.mark_changed();
    let outcome = loop {
        let Some(oldest) = unanswered.peek() else { break stored.await };
        tokio::select! {
            biased;
            outcome = &mut stored => break outcome,
            Ok(()) = rules.changed() => {}
            () = sleep_until(oldest.arrived + STORE_TIMEOUT) => {}
        }
        while let Some(oldest) = unanswered.peek_mut() {
            oldest.reply_if_late(&rules.borrow());
            if oldest.is_waiting() {
                break;
            }
            unanswered.next();
        }
    };
    for waiter in waiters {
        waiter.finish(outcome.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::intake::Confirmation;
    use crate::post::retries::{Arrival, Earlier, PostKey, Retries};
    use std::time::Duration;
    use tidemark_model::data::events::event::TimeRules;
    use tidemark_model::data::events::post::recent::PostHash;
    use tidemark_model::data::time::EventTime;
    use tidemark_server::work::budget::{Budget, Owner};
    use tokio::time::sleep;

    const ARRIVAL: Arrival = Arrival { now: EventTime::EPOCH, times: TimeRules::ANY_AGE };
    const SECOND: Duration = Duration::from_secs(1);

    fn key(id: u8) -> PostKey {
        PostKey::Id(PostHash::of_key(b"a.example", &[id]), crate::post::retries::PostSender::default())
    }

    fn request(retries: &Retries, id: u8) -> (Waiter, Confirmation) {
        let (_, counted) = retries.begin("a.example", key(id), ARRIVAL).unwrap();
        let permit = Budget::new(1).empty(&Owner::default());
        let (reply, outcome) = oneshot::channel();
        (Waiter { arrived: Instant::now(), counted, permit, reply: Some(reply) }, Confirmation(outcome))
    }

    #[tokio::test(start_paused = true)]
    async fn each_request_has_its_own_time_limit_and_a_late_one_still_counts() {
        let retries = Retries::default();
        let start = Instant::now();
        let (older, late) = request(&retries, 1);
        sleep(2 * SECOND).await;
        let (younger, in_time) = request(&retries, 2);
        let stored = async move {
            sleep_until(start + STORE_TIMEOUT + SECOND).await;
            Ok(())
        };
        tokio::spawn(answer(vec![older, younger], stored, watch::Sender::default().subscribe()));
        assert_eq!(late.stored().await, Err(TakeError::Late("the disk is slow".into())));
        assert_eq!(start.elapsed(), STORE_TIMEOUT);
        assert_eq!(retries.begin("a.example", key(1), ARRIVAL).err(), Some(Earlier::InProgress));
        assert_eq!(in_time.stored().await, Ok(()));
        assert_eq!(retries.begin("a.example", key(1), ARRIVAL).err(), Some(Earlier::Counted(ARRIVAL)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_spool_ends_all_requests_at_once() {
        let retries = Retries::default();
        let start = Instant::now();
        let (waiters, confirmations): (_, Vec<_>) = (0..3).map(|id| request(&retries, id)).unzip();
        let rules = watch::Sender::default();
        tokio::spawn(answer(waiters, std::future::pending(), rules.subscribe()));
        sleep(SECOND).await;
        rules.send_replace(Arc::new(IntakeRules {
            status: Err(TakeError::Full("full".into())),
            ..IntakeRules::default()
        }));
        for confirmation in confirmations {
            assert_eq!(confirmation.stored().await, Err(TakeError::Late("full".into())));
        }
        assert_eq!(start.elapsed(), SECOND);
    }
}
