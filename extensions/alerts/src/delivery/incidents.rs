//! Sends each message about incidents once to each receiver, across restarts and changes of the member that is on duty.
//!
//! The store has the whole state of the alert: the incidents that last, those that wait for a message, and the messages that some receivers
//! lack. A member that comes on duty reads that state before it sends anything. From then on, messages do not wait for the store.

use super::message::AlertMessage;
use super::{Delivery, GIVE_UP_AFTER, STORE_AGAIN_AFTER};
use crate::metrics::UNDELIVERED;
use futures::future::{join, join_all, ready};
use prost::Message as _;
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The messages of a day, which are at most 240, have about 0.3 MB. Beyond this limit, the oldest ones are dropped.
const MAX_UNSENT_BYTES: usize = 4 << 20;

/// Tasks of the member on duty. Dropping it ends them.
pub(crate) struct IncidentSender {
    deliveries: Vec<Delivery>,
    state: watch::Sender<v1::Deliveries>,
    _stop: DropGuard,
}

impl IncidentSender {
    /// Sends the unsent messages of `stored`, and writes each change to the record with this name.
    pub(crate) fn start(
        api: &CoordinatorApi,
        record: String,
        deliveries: &[Delivery],
        mut stored: v1::Deliveries,
    ) -> Self {
        drop_excess(&mut stored.unsent, deliveries, api.now());
        let state = watch::Sender::new(stored);
        let sending = deliveries.iter().map(|delivery| send_in_order(delivery.clone(), state.clone()));
        let tasks = join(join_all(sending), keep_stored(api.clone(), record, state.subscribe()));
        let stop = CancellationToken::new();
        tokio::spawn(stop.clone().run_until_cancelled_owned(tasks));
        Self { deliveries: deliveries.to_vec(), state, _stop: stop.drop_guard() }
    }

    /// Replaces the incidents of the state, and adds the message about those that have stopped waiting. One write stores both.
    pub(crate) fn update(&self, mut next: v1::Deliveries, message: Option<AlertMessage>, now: EventTime) {
        self.state.send_if_modified(|state| {
            next.unsent.clone_from(&state.unsent);
            next.unsent.extend(message.map(|message| v1::UnsentMessage {
                id: message.id,
                at_ms: message.at.as_unix_ms(),
                title: message.title,
                lines: message.lines,
                json: message.json.to_string(),
                receivers: self.deliveries.iter().map(|delivery| delivery.receiver.clone()).collect(),
            }));
            drop_excess(&mut next.unsent, &self.deliveries, now);
            std::mem::replace(state, next) != *state
        });
    }
}

/// Drops the messages that are too old, or beyond the limit.
fn drop_excess(unsent: &mut Vec<v1::UnsentMessage>, deliveries: &[Delivery], now: EventTime) {
    let mut bytes: usize = unsent.iter().map(v1::UnsentMessage::encoded_len).sum();
    while let Some(oldest) = unsent.first()
        && (bytes > MAX_UNSENT_BYTES || now.since(EventTime::from_unix_ms(oldest.at_ms)) > GIVE_UP_AFTER)
    {
        for delivery in deliveries.iter().filter(|delivery| oldest.receivers.contains(&delivery.receiver)) {
            let Delivery { alert, sender, metrics, .. } = delivery;
            tracing::warn!(alert, to = %sender, id = oldest.id, "a message has waited too long: dropped");
            metrics.alert_messages.with([UNDELIVERED]).inc();
        }
        bytes -= unsent.remove(0).encoded_len();
    }
}

/// Gives one receiver the messages that it lacks, oldest first.
async fn send_in_order(delivery: Delivery, state: watch::Sender<v1::Deliveries>) {
    let receiver = &delivery.receiver;
    let mut changes = state.subscribe();
    loop {
        let next = first_for(&changes.borrow_and_update(), receiver).cloned();
        let Some(v1::UnsentMessage { id, at_ms, title, lines, json, .. }) = next else {
            _ = changes.changed().await;
            continue;
        };
        let at = EventTime::from_unix_ms(at_ms);
        let json = serde_json::from_str(&json).unwrap_or_default();
        let message = AlertMessage { id, at, title, lines, json, html: None, slack_blocks: None };
        // An incident that begins again within the hour has the same id.
        let is_this = |unsent: &v1::UnsentMessage| unsent.id == message.id && unsent.at_ms == at_ms;
        let is_dropped = |state: &v1::Deliveries| !state.unsent.iter().any(is_this);
        tokio::select! {
            biased;
            _ = delivery.deliver(&message, |_| ready(())) => {}
            _ = changes.wait_for(is_dropped) => {}
        }
        state.send_modify(|state| {
            for unsent in state.unsent.iter_mut().filter(|unsent| is_this(unsent)) {
                unsent.receivers.retain(|lacking| lacking != receiver);
            }
            state.unsent.retain(|unsent| !unsent.receivers.is_empty());
        });
    }
}

fn first_for<'a>(state: &'a v1::Deliveries, receiver: &String) -> Option<&'a v1::UnsentMessage> {
    state.unsent.iter().find(|unsent| unsent.receivers.contains(receiver))
}

async fn keep_stored(api: CoordinatorApi, record: String, mut state: watch::Receiver<v1::Deliveries>) {
    let mut is_failing = false;
    loop {
        let latest = state.borrow_and_update().clone();
        let error = api.deliveries(&record, Some(latest)).await.err();
        if let Some(error) = error.as_ref().filter(|_| !is_failing) {
            tracing::warn!(record, %error, "cannot store the state of an alert; retrying later");
        }
        is_failing = error.is_some();
        if is_failing {
            sleep(STORE_AGAIN_AFTER).await;
        } else if state.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn message(minute: u64, bytes: usize) -> v1::UnsentMessage {
        let at_ms = EventTime::EPOCH.plus(Duration::from_mins(minute)).as_unix_ms();
        v1::UnsentMessage { at_ms, json: " ".repeat(bytes), ..v1::UnsentMessage::default() }
    }

    #[test]
    fn the_messages_of_a_whole_day_wait_and_older_ones_are_dropped() {
        let mut unsent = Vec::from_iter((1..=242).map(|number| message(6 * number, 10_000)));
        let now = EventTime::from_unix_ms(unsent[241].at_ms);
        drop_excess(&mut unsent, &[], now);
        assert_eq!((unsent.len(), &unsent[0]), (241, &message(12, 10_000)));
    }

    #[test]
    fn one_byte_beyond_the_limit_drops_the_oldest_message() {
        let oldest = message(1, 100);
        let framing = message(2, MAX_UNSENT_BYTES).encoded_len() - MAX_UNSENT_BYTES;
        let room = MAX_UNSENT_BYTES - oldest.encoded_len() - framing;
        for (bytes, kept) in [(room, 2), (room + 1, 1)] {
            let mut unsent = vec![oldest.clone(), message(2, bytes)];
            drop_excess(&mut unsent, &[], EventTime::EPOCH);
            assert_eq!((unsent.len(), unsent[kept - 1].json.len()), (kept, bytes));
        }
    }
}
