//! Sends each message about incidents once to each receiver, across restarts and changes of the member that is on duty.
//!
//! The store has the messages that some receivers lack, and the reported incidents that have not ended. The next member on duty sends these
//! messages, and does not report these incidents again when its own detector finds them.

use super::message::AlertMessage;
use super::{Delivery, DeliveryQueue, MAX_WAITING, STORE_AGAIN_AFTER};
use crate::config::AlertConfig;
use crate::detection::incident::{Incident, IncidentId};
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const CHECK_DUTY_EVERY: Duration = Duration::from_mins(1);
/// Age from which a message is no longer worth sending: that of the last attempt for a mail.
const MAX_AGE: Duration = Duration::from_hours(24);
/// Time in which a new detector finds an incident that still lasts. The others have ended during the stop.
const FOUND_AGAIN_WITHIN: Duration = Duration::from_mins(30);
/// As many as a queue has, with the one in flight and a new one.
const MAX_UNSENT: usize = MAX_WAITING + 2;
/// The stored state must fit into one gRPC message.
const MAX_JSON_BYTES: usize = 1 << 20;
const MAX_OPEN: usize = 10_000;

pub(crate) struct IncidentSender {
    api: CoordinatorApi,
    alert: String,
    site: String,
    deliveries: Vec<Delivery>,
    state: watch::Sender<v1::Deliveries>,
    /// `None` while another member is on duty.
    duty: Option<Duty>,
    next_check: EventTime,
    /// Open incidents that an earlier sender has reported, and the time until which this detector may find them.
    inherited: Vec<u64>,
    inherited_until: EventTime,
}

/// Tasks of the member on duty. Dropping it ends them.
struct Duty {
    /// With the names of their receivers.
    queues: Vec<(String, DeliveryQueue)>,
    /// False until the stored state is read. Writing earlier would replace it.
    is_storing: bool,
    stop: CancellationToken,
}

impl Drop for Duty {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl IncidentSender {
    pub(crate) fn new(api: CoordinatorApi, alert: &AlertConfig, deliveries: Vec<Delivery>) -> Self {
        Self {
            api,
            alert: alert.name.clone(),
            site: alert.site.clone(),
            deliveries,
            state: watch::Sender::default(),
            duty: None,
            next_check: EventTime::EPOCH,
            inherited: Vec::new(),
            inherited_until: EventTime::EPOCH,
        }
    }

    /// Continues from the stored state when this member comes on duty.
    pub(crate) async fn follow_duty(&mut self) {
        let now = self.api.now();
        if now < self.next_check {
            return;
        }
        self.next_check = now.plus(CHECK_DUTY_EVERY);
        if now >= self.inherited_until && !self.inherited.is_empty() {
            let ended = std::mem::take(&mut self.inherited);
            self.state.send_modify(|state| state.open_incidents.retain(|key| !ended.contains(key)));
        }
        self.check_duty().await;
    }

    async fn check_duty(&mut self) {
        if !self.api.is_on_duty(&self.alert).await {
            // The other member takes the waiting messages from the store.
            self.duty = None;
            self.state.send_modify(|state| state.unsent.clear());
            return;
        }
        if self.duty.is_none() {
            self.duty = Some(self.start_queues());
        }
        if self.duty.as_ref().is_some_and(|duty| !duty.is_storing)
            && let Ok(stored) = self.api.deliveries(&self.record_name(), None).await
        {
            self.resume(stored, self.api.now());
        }
    }

    fn start_queues(&self) -> Duty {
        let stop = CancellationToken::new();
        let mut queues = Vec::new();
        for delivery in &self.deliveries {
            let (state, receiver) = (self.state.clone(), delivery.receiver.clone());
            let on_done = move |message: &AlertMessage| settle(&state, &message.id, &receiver);
            queues.push((delivery.receiver.clone(), DeliveryQueue::start(delivery.clone(), on_done, &stop)));
        }
        Duty { queues, is_storing: false, stop }
    }

    /// The name of an alert has no dot.
    fn record_name(&self) -> String {
        format!("{}.incidents", self.alert)
    }

    fn resume(&mut self, stored: v1::Deliveries, now: EventTime) {
        self.state.send_modify(|state| {
            self.inherited = stored.open_incidents;
            self.inherited.retain(|key| !state.open_incidents.contains(key));
            state.open_incidents.extend(&self.inherited);
        });
        self.inherited_until = now.plus(FOUND_AGAIN_WITHIN);
        for unsent in stored.unsent {
            let at = EventTime::from_unix_ms(unsent.at_ms);
            if let Ok(json) = serde_json::from_str(&unsent.json)
                && now.since(at) < MAX_AGE
            {
                let v1::UnsentMessage { id, title, lines, receivers, .. } = unsent;
                let message = AlertMessage { id, at, title, lines, json, html: None, slack_blocks: None };
                self.queue(message, |receiver| receivers.iter().any(|lacking| lacking == receiver));
            }
        }
        let storing = keep_stored(self.api.clone(), self.record_name(), self.state.subscribe());
        if let Some(duty) = &mut self.duty {
            tokio::spawn(duty.stop.clone().run_until_cancelled_owned(storing));
            duty.is_storing = true;
        }
    }

    /// Returns false for the beginning of an incident that an earlier sender has reported.
    pub(crate) fn is_news(&mut self, incident: &Incident) -> bool {
        let key = self.key(incident);
        let inherited = self.inherited.iter().position(|&inherited| inherited == key);
        inherited.map(|at| self.inherited.swap_remove(at)).is_none() || incident.until.is_some()
    }

    /// Returns a number that stays the same, whenever a detector notices the incident.
    fn key(&self, Incident { dimension, subject, direction, .. }: &Incident) -> u64 {
        IncidentId::new(&self.site, dimension, subject, *direction, EventTime::EPOCH).0
    }

    /// Begins to send the message about these incidents, unless another member is on duty.
    pub(crate) async fn send(&mut self, message: AlertMessage, incidents: &[Incident]) {
        self.check_duty().await;
        if self.duty.is_none() {
            tracing::info!(alert = self.alert, "another member sends the message");
        }
        self.queue(message, |_| true);
        self.state.send_modify(|state| {
            // The incidents that last come first, and one of them may have the subject of one that has ended.
            for incident in incidents.iter().rev() {
                let key = self.key(incident);
                state.open_incidents.retain(|&open| open != key);
                if incident.until.is_none() && state.open_incidents.len() < MAX_OPEN {
                    state.open_incidents.push(key);
                }
            }
        });
    }

    fn queue(&self, message: AlertMessage, lacks: impl Fn(&str) -> bool) {
        let queues = Vec::from_iter(
            self.duty.iter().flat_map(|duty| &duty.queues).filter(|(receiver, _)| lacks(receiver)),
        );
        if queues.is_empty() || self.state.borrow().unsent.iter().any(|unsent| unsent.id == message.id) {
            return;
        }
        self.state.send_modify(|state| {
            state.unsent.push(v1::UnsentMessage {
                id: message.id.clone(),
                at_ms: message.at.as_unix_ms(),
                title: message.title.clone(),
                lines: message.lines.clone(),
                json: message.json.to_string(),
                receivers: queues.iter().map(|(receiver, _)| receiver.clone()).collect(),
            });
            while state.unsent.len() > MAX_UNSENT
                || state.unsent.iter().map(|unsent| unsent.json.len()).sum::<usize>() > MAX_JSON_BYTES
            {
                state.unsent.remove(0);
            }
        });
        let message = Arc::new(message);
        for (receiver, queue) in queues {
            if !queue.push(Arc::clone(&message)) {
                settle(&self.state, &message.id, receiver);
            }
        }
    }
}

/// Notes that a receiver gets no further attempt for a message.
fn settle(state: &watch::Sender<v1::Deliveries>, id: &str, receiver: &str) {
    state.send_modify(|state| {
        for unsent in state.unsent.iter_mut().filter(|unsent| unsent.id == id) {
            unsent.receivers.retain(|lacking| lacking != receiver);
        }
        state.unsent.retain(|unsent| !unsent.receivers.is_empty());
    });
}

/// Stores the latest state after each change. Messages do not wait for the store.
async fn keep_stored(api: CoordinatorApi, name: String, mut state: watch::Receiver<v1::Deliveries>) {
    loop {
        let latest = state.borrow_and_update().clone();
        if api.deliveries(&name, Some(latest)).await.is_err() {
            sleep(STORE_AGAIN_AFTER).await;
        } else if state.changed().await.is_err() {
            return;
        }
    }
}
