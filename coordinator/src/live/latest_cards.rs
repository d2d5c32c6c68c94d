//! The newest states of a group's queries, for all who read them.
//!
//! A reader registers one `Notify` with all its groups, so a stream with twenty queries wakes once for their updates.

use super::card::CardState;
use parking_lot::{Mutex, MutexGuard};
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

pub(super) struct LatestCards(Mutex<Published>);

pub(super) struct Published {
    /// State of each query; `None` before its first answer.
    pub(super) cards: Vec<Option<CardState>>,
    pub(super) has_ended: bool,
    listeners: Vec<Weak<Notify>>,
}

impl LatestCards {
    pub(super) fn new(cards: Vec<Option<CardState>>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Published { cards, has_ended: false, listeners: Vec::new() })))
    }

    pub(super) fn read(&self) -> MutexGuard<'_, Published> {
        self.0.lock()
    }

    /// Wakes a reader after each change, until the reader drops its `Notify`.
    pub(super) fn notify_on_change(&self, notify: &Arc<Notify>) {
        let mut published = self.read();
        if published.listeners.len() == published.listeners.capacity() {
            published.listeners.retain(|notify| notify.strong_count() > 0);
        }
        published.listeners.push(Arc::downgrade(notify));
    }

    /// Waits for the first state of a card, with a `Notify` that is registered here. Returns `None` if the group ends without one.
    pub(super) async fn wait_for(&self, card: usize, notify: &Notify) -> Option<CardState> {
        loop {
            {
                let published = self.read();
                if published.cards[card].is_some() || published.has_ended {
                    return published.cards[card].clone();
                }
            }
            notify.notified().await;
        }
    }

    /// Replaces the states of some cards at once.
    pub(super) fn publish(&self, states: impl IntoIterator<Item = (usize, CardState)>) {
        let mut published = self.read();
        for (card, state) in states {
            published.cards[card] = Some(state);
        }
        published.listeners.retain(|notify| notify.upgrade().inspect(|notify| notify.notify_one()).is_some());
    }

    pub(super) fn end(&self) {
        self.read().has_ended = true;
        self.publish([]);
    }
}
