//! Sales that wait for a late view, or for another copy of their order.
//!
//! A counted event never changes, but the two copies of an order each know a half: the page has the visit, and the server has the amount. So the
//! first one waits some seconds. If the other one comes, both become the whole order, and it does not matter which of them the nodes count.
//!
//! A sale counts with the credit that it has when its time is over, when memory is short, and when the edge stops.

use super::held_files::{self, HeldFile, StoredSignal};
use super::{IntakeParts, memory_bytes};
use crate::config::EdgeConfig;
use crate::event::RequestContext;
use crate::readers::ReaderMemory;
use crate::visits::Visits;
use crate::visits::doubt::{Awaited, Doubt, awaits_amount, names_visit};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::Producer;
use tidemark_model::data::blocks::order::Amount;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::work::budget::{Budget, Owner, Reservation};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Memory of all sites: about two thousand sales.
const MAX_BYTES: u64 = 1 << 20;
const CHECK_EVERY_MS: u64 = 500;
/// Shorter than the wait for a browser. So if the copies are at two edges, the one with the visit counts, and the other adds its amount.
const WAIT_FOR_AMOUNT: Duration = Duration::from_secs(10);

pub(crate) struct HeldSale {
    pub(super) event: v1::Event,
    site: String,
    sender: IpAddr,
    since: EventTime,
    /// `None` if the visit is complete.
    doubt: Option<Doubt>,
    /// Amount of any copy.
    amount: Option<Amount>,
    _memory: Reservation,
}

impl HeldSale {
    /// Credits the sale again. Returns true if it need not wait any longer.
    fn check(&mut self, visits: &Visits, now: EventTime) -> bool {
        // The clock may have been set back.
        let waited = now.since(self.since).max(self.since.since(now));
        let has_credit = self.doubt.as_ref().is_none_or(|doubt| {
            visits.credit_again(&self.site, &mut self.event, &doubt.evidence)
                || waited >= doubt.awaited.longest_wait()
        });
        has_credit && (self.amount.is_some() || !awaits_amount(&self.event, now) || waited >= WAIT_FOR_AMOUNT)
    }

    /// Conversions of different readers may share an id, so only the nodes join those.
    fn has_copy(&self, copy: &v1::Event) -> bool {
        self.event.id == copy.id
            && self.event.kind == copy.kind
            && self.event.site == copy.site
            && self.event.order == Some(true)
    }

    /// Takes the visit or the amount that the sale lacks from a copy.
    fn learn(&mut self, copy: &v1::Event, doubt: Option<&Doubt>, since: EventTime) {
        self.amount = self.amount.take().or_else(|| Amount::from_event(copy));
        if self.doubt.as_ref().is_some_and(|doubt| doubt.awaited == Awaited::BrowserCopy) && names_visit(copy)
        {
            self.event = v1::Event { order: Some(true), ..copy.clone() };
            self.doubt = doubt.cloned();
            self.since = since;
        }
    }

    /// Gives the visit or the amount that it lacks to a copy that counts at once.
    fn complete(&self, copy: &mut v1::Event) {
        let amount = Amount::from_event(copy).or_else(|| self.amount.clone());
        if names_visit(&self.event) && !names_visit(copy) {
            *copy = self.event.clone();
        }
        copy.order = Some(true);
        if let Some(amount) = amount {
            amount.complete(copy);
        }
    }

    /// Limits the values that the sale has got from late pages, as those of its post were.
    fn into_event(mut self, parts: &IntakeParts, schema: Option<&Schema>) -> v1::Event {
        if let Some(amount) = &self.amount {
            amount.complete(&mut self.event);
        }
        let events = std::slice::from_mut(&mut self.event);
        let capped = parts.new_values.cap(events, &self.site, self.sender, parts.clock.now(), schema);
        parts.metrics.values_capped.add(capped.values().sum::<u64>());
        self.event
    }
}

/// Takes the sales that wait out of their posts.
pub(crate) struct HoldAdmission {
    memory: Budget,
    readers: Arc<ReaderMemory>,
    /// Sites whose orders without a visit have been logged. All of them are in the settings.
    hinted_sites: Mutex<BTreeSet<String>>,
}

impl HoldAdmission {
    pub(super) fn new(readers: Arc<ReaderMemory>) -> Self {
        Self { memory: Budget::new(MAX_BYTES), readers, hinted_sites: Mutex::default() }
    }

    pub(crate) fn hold(
        &self,
        events: &mut Vec<v1::Event>,
        mut doubts: Vec<Doubt>,
        context: &RequestContext<'_>,
    ) -> Vec<HeldSale> {
        let site = context.site;
        // A site without readers has no browser that could send a copy.
        let has_readers = self.readers.visits.has_readers(site);
        doubts.retain(|doubt| has_readers || doubt.awaited == Awaited::Page);
        if doubts.iter().any(|doubt| doubt.awaited == Awaited::BrowserCopy)
            && self.hinted_sites.lock().insert(site.to_owned())
        {
            let remedy = "send the field visit, or the order has no source if its buyer returns late";
            tracing::info!(?site, remedy, "a server's order names no visit");
        }
        let without_amount = (0..events.len()).filter(|&at| awaits_amount(&events[at], context.now));
        let mut waiting: BTreeMap<usize, Option<Doubt>> = without_amount.map(|at| (at, None)).collect();
        waiting.extend(doubts.into_iter().map(|doubt| (doubt.at, Some(doubt))));
        let owner = Owner::site(site);
        let mut held = Vec::new();
        for (at, doubt) in waiting {
            let at = at - held.len();
            let bytes =
                memory_bytes(&events[at]) + doubt.as_ref().map_or(0, |doubt| doubt.evidence.memory_bytes());
            let Ok(memory) = self.memory.reserve(&owner, bytes as u64) else { break };
            held.push(HeldSale {
                amount: Amount::from_event(&events[at]),
                event: events.remove(at),
                site: site.to_owned(),
                sender: context.address,
                since: context.now,
                doubt,
                _memory: memory,
            });
        }
        held
    }
}

pub(super) struct HeldSales {
    folder: PathBuf,
    last_file: u64,
    waiting: Vec<(HeldSale, StoredSignal)>,
    /// Sales for which the producer has had no room yet. No others join them, so the limit of memory holds.
    ready: Vec<(v1::Event, StoredSignal)>,
    checked_at: EventTime,
    tasks: JoinSet<()>,
}

impl HeldSales {
    /// Starts with the sales that a crash has left. They wait no longer.
    pub(super) async fn open(folder: PathBuf) -> Self {
        let mut held = Self {
            folder: folder.clone(),
            last_file: 0,
            waiting: Vec::new(),
            ready: Vec::new(),
            checked_at: EventTime::EPOCH,
            tasks: JoinSet::new(),
        };
        for (number, events) in tidemark_server::work::run(move || held_files::read_all(&folder)).await {
            held.last_file = number;
            if events.is_empty() {
                continue;
            }
            let (file, signal) = HeldFile::new(&held.folder, number, events.len());
            held.ready.extend(events.into_iter().map(|event| (event, signal.clone())));
            held.tasks.spawn(async move {
                file.delete_when_stored().await;
            });
        }
        held
    }

    pub(super) fn count(&self) -> usize {
        self.waiting.len() + self.ready.len()
    }

    /// Looks for awaited copies among events that count at once.
    pub(super) fn find_copies(&mut self, events: &mut [v1::Event], now: EventTime) {
        for copy in events.iter_mut().filter(|event| !event.id.is_empty()) {
            for (sale, _) in &mut self.waiting {
                if sale.has_copy(copy) {
                    sale.learn(copy, None, now);
                    sale.complete(copy);
                }
            }
        }
    }

    /// Returns the signal that the sales survive a crash; `None` if there are none.
    pub(super) fn add(&mut self, sales: Vec<HeldSale>) -> Option<oneshot::Receiver<()>> {
        if sales.is_empty() {
            return None;
        }
        self.last_file = self.last_file.wrapping_add(1);
        let (file, signal) = HeldFile::new(&self.folder, self.last_file, sales.len());
        let (safe, written) = oneshot::channel();
        self.tasks.spawn(file.keep(sales.iter().map(|sale| sale.event.clone()).collect(), safe));
        for mut sale in sales {
            for (earlier, _) in &mut self.waiting {
                if earlier.has_copy(&sale.event) {
                    earlier.learn(&sale.event, sale.doubt.as_ref(), sale.since);
                    sale.event.order = Some(true);
                    sale.learn(&earlier.event, earlier.doubt.as_ref(), earlier.since);
                    sale.amount = sale.amount.or_else(|| earlier.amount.clone());
                }
            }
            self.waiting.push((sale, signal.clone()));
        }
        Some(written)
    }

    pub(super) fn release_ready(&mut self, producer: &mut Producer, parts: &IntakeParts) {
        if self.count() == 0 {
            return;
        }
        let now = parts.clock.now();
        if now.as_unix_ms().abs_diff(self.checked_at.as_unix_ms()) < CHECK_EVERY_MS {
            return;
        }
        self.checked_at = now;
        if self.ready.is_empty() {
            let schema = producer.schema();
            for (sale, signal) in
                self.waiting.extract_if(.., |(sale, _)| sale.check(&parts.memory.visits, now))
            {
                self.ready.push((sale.into_event(parts, schema.as_deref()), signal));
            }
        }
        self.send(producer, now);
    }

    /// Ends all waiting, because a stopped edge may never start again.
    pub(super) fn release_all(&mut self, producer: &mut Producer, parts: &IntakeParts) {
        let now = parts.clock.now();
        let schema = producer.schema();
        for (mut sale, signal) in self.waiting.drain(..) {
            sale.check(&parts.memory.visits, now);
            self.ready.push((sale.into_event(parts, schema.as_deref()), signal));
        }
        self.send(producer, now);
    }

    /// Deletes the files of stored sales. The producer must be closed.
    pub(super) async fn close(mut self) {
        self.ready.clear();
        while self.tasks.join_next().await.is_some() {}
    }

    fn send(&mut self, producer: &mut Producer, now: EventTime) {
        while self.tasks.try_join_next().is_some() {}
        while !self.ready.is_empty() {
            let count = self.ready.len().min(EdgeConfig::MAX_EVENTS);
            let events = self.ready[..count].iter().map(|(event, _)| event.clone()).collect();
            let Ok(mut ticket) = producer.try_send(events, now) else { return };
            let signals: Vec<StoredSignal> = self.ready.drain(..count).map(|(_, signal)| signal).collect();
            self.tasks.spawn(async move {
                if ticket.safe().await.is_ok() {
                    for signal in signals {
                        _ = signal.send(());
                    }
                }
            });
        }
    }
}
