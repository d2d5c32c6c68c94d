//! The newest states of a group's queries, for all who read them.
//!
//! A reader has one bell for all its boards, so a stream with twenty queries wakes once for their updates.

use super::card::CardState;
use super::lock;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use tokio::sync::Notify;

pub(super) struct Board(Mutex<Posted>);

pub(super) struct Posted {
    /// State of each query; `None` before its first answer.
    pub(super) cards: Vec<Option<CardState>>,
    pub(super) has_ended: bool,
    bells: Vec<Weak<Notify>>,
}

impl Board {
    pub(super) fn new(cards: Vec<Option<CardState>>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Posted { cards, has_ended: false, bells: Vec::new() })))
    }

    pub(super) fn read(&self) -> MutexGuard<'_, Posted> {
        lock(&self.0)
    }

    /// Rings a bell after each change, for as long as the bell exists.
    pub(super) fn ring(&self, bell: &Arc<Notify>) {
        let mut posted = self.read();
        if posted.bells.len() == posted.bells.capacity() {
            posted.bells.retain(|bell| bell.strong_count() > 0);
        }
        posted.bells.push(Arc::downgrade(bell));
    }

    /// Waits for the first state of a card, with a bell that the board rings. Returns `None` if the board ends without one.
    pub(super) async fn wait_for(&self, card: usize, bell: &Notify) -> Option<CardState> {
        loop {
            {
                let posted = self.read();
                if posted.cards[card].is_some() || posted.has_ended {
                    return posted.cards[card].clone();
                }
            }
            bell.notified().await;
        }
    }

    /// Replaces the states of some cards at once.
    pub(super) fn publish(&self, states: impl IntoIterator<Item = (usize, CardState)>) {
        let mut posted = self.read();
        for (card, state) in states {
            posted.cards[card] = Some(state);
        }
        posted.bells.retain(|bell| bell.upgrade().inspect(|bell| bell.notify_one()).is_some());
    }

    pub(super) fn end(&self) {
        self.read().has_ended = true;
        self.publish([]);
    }
}
