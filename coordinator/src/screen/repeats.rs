//! The inner queries of a live query, from one answer to the next.

use parking_lot::Mutex;
use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;

type States = HashMap<(TypeId, Vec<u8>), Box<dyn Any + Send>>;

#[derive(Default)]
pub(super) struct Repeats {
    last: Mutex<States>,
    next: Mutex<States>,
    /// True if the answer can change without a notification from the own nodes.
    pub(super) needs_polling: AtomicBool,
}

impl Repeats {
    /// Takes the state that the last answer has left for an encoded query.
    pub(super) fn take<T: Any>(&self, query: Vec<u8>) -> Option<T> {
        let state = self.last.lock().remove(&(TypeId::of::<T>(), query))?;
        state.downcast().ok().map(|state| *state)
    }

    /// Leaves a state for the next answer.
    pub(super) fn keep<T: Any + Send>(&self, query: Vec<u8>, state: T) {
        self.next.lock().insert((TypeId::of::<T>(), query), Box::new(state));
    }

    /// Ends an answer.
    pub(super) fn drop_unused(&self) {
        *self.last.lock() = std::mem::take(&mut *self.next.lock());
    }
}
