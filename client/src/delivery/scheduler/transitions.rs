//! Transitions of single blocks between states, to disk, and to their outcome.

use super::relay::RELAY_PAUSE;
use super::streams::Choice;
use super::{Action, BlockState, CHECK_INTERVAL, DeliveryScheduler, OnDisk};
use crate::delivery::block::{BlockKey, BlockOutcome};
use crate::producer::ticket::DeliveryError;
use rand::RngExt as _;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::order::order_hash;
use tidemark_proto::v1::RefusalReason;
use tokio::time::Instant;

impl DeliveryScheduler {
    /// Removes a block from the set of its state. The caller must give it a new state, or remove it.
    fn detach(&mut self, key: BlockKey) {
        let Some(pending) = self.pending.get(&key) else { return };
        match &pending.state {
            BlockState::Ready => _ = self.ready.remove(&key),
            BlockState::Delayed(due) => _ = self.delayed.remove(&(*due, key)),
            BlockState::Parked(address) => {
                if let Some(stream) = self.streams.states.get_mut(address) {
                    stream.parked.remove(&key);
                }
            }
            BlockState::InFlight { address, deadline } => {
                self.ack_deadlines.remove(&(*deadline, key));
                self.streams.remove_block(address, pending.bytes);
            }
        }
    }

    fn set_state(&mut self, key: BlockKey, state: BlockState) {
        self.detach(key);
        let Some(pending) = self.pending.get_mut(&key) else { return };
        match &state {
            BlockState::Ready => _ = self.ready.insert(key),
            BlockState::Delayed(due) => _ = self.delayed.insert((*due, key)),
            BlockState::Parked(address) => {
                if let Some(stream) = self.streams.states.get_mut(address) {
                    stream.parked.insert(key);
                }
            }
            BlockState::InFlight { deadline, .. } => _ = self.ack_deadlines.insert((*deadline, key)),
        }
        pending.state = state;
    }

    pub(super) fn make_ready(&mut self, key: BlockKey) {
        self.set_state(key, BlockState::Ready);
    }

    pub(super) fn cancel_check(&mut self, key: BlockKey) {
        if let Some(at) = self.pending.get_mut(&key).and_then(|pending| pending.check_at.take()) {
            self.checks.remove(&(at, key));
        }
    }

    pub(super) fn schedule_check(&mut self, key: BlockKey, at: Instant) {
        self.cancel_check(key);
        if let Some(pending) = self.pending.get_mut(&key) {
            pending.check_at = Some(at);
            self.checks.insert((at, key));
        }
    }

    /// Writes a block to disk that was not acknowledged for long enough, or gives it up without a spool.
    pub(super) fn check(&mut self, key: BlockKey, now: Instant) {
        let Some(pending) = self.pending.get_mut(&key) else { return };
        pending.check_at = None;
        if self.config.spool.is_some() {
            return self.spool(key, now);
        }
        match pending.state {
            // The node will answer, or the stream will break. Until then, the outcome is open.
            BlockState::InFlight { .. } | BlockState::Parked(_) => {
                self.schedule_check(key, now + CHECK_INTERVAL);
            }
            BlockState::Ready | BlockState::Delayed(_) => self.give_up(key, now),
        }
    }

    /// Writes a block to disk, unless it is there or being written.
    pub(super) fn spool(&mut self, key: BlockKey, now: Instant) {
        if let Some(until) = self.disk_full_until.filter(|&until| until > now) {
            if self.pending.get(&key).is_some_and(|pending| pending.on_disk == OnDisk::No) {
                self.schedule_check(key, until);
            }
            return;
        }
        if let Some(pending) = self.pending.get_mut(&key).filter(|pending| pending.on_disk == OnDisk::No) {
            pending.on_disk = OnDisk::Writing;
            self.writing += 1;
            self.are_nodes_prompt = false;
            self.actions.push(Action::Spool { key, block: pending.block.clone() });
            self.cancel_check(key);
        }
    }

    pub(super) fn give_up(&mut self, key: BlockKey, now: Instant) {
        let Some(pending) = self.pending.get(&key) else { return };
        let waited = now - pending.added_at;
        let last = pending.last_error.to_string();
        self.complete(key, BlockOutcome::Undelivered(DeliveryError::GivenUp { waited, last }));
    }

    /// Removes a block from memory and disk, and reports its outcome. A block that a setting or a token refuses stays on disk: its sender was
    /// told that it is safe, and the next producer delivers it if nodes then accept it.
    pub(super) fn complete(&mut self, key: BlockKey, outcome: BlockOutcome) {
        self.batches.remove(&(key.shard, key.seq));
        self.held.complete(key, &mut self.only_on_disk);
        let stays = matches!(
            outcome,
            BlockOutcome::Undelivered(DeliveryError::Refused {
                reason: RefusalReason::BadSealTime | RefusalReason::SiteNotAllowed,
                ..
            })
        );
        let unspool = (!stays).then_some(Action::Unspool { key });
        if let Some(events) = self.only_on_disk.remove(&key) {
            self.actions.extend(unspool);
            return self.actions.push(Action::Completed { key, events, bytes: 0, on_disk: true, outcome });
        }
        self.detach(key);
        self.cancel_check(key);
        self.unwritten.remove(&key);
        let Some(pending) = self.pending.remove(&key) else { return };
        let on_disk = pending.on_disk == OnDisk::Yes;
        if on_disk {
            self.also_on_disk -= 1;
            self.actions.extend(unspool);
        }
        let events = pending.block.event_count;
        let bytes = pending.bytes;
        self.actions.push(Action::Completed { key, events, bytes, on_disk, outcome });
    }

    /// Adds the blocks that should try their quota again to the [`blocks_to_load`](Self::blocks_to_load).
    pub(crate) fn release_held(&mut self, now: Instant) {
        self.held.release_due(now, &mut self.only_on_disk);
    }

    /// Removes a block from memory that is also on disk, if it waits for a quota, or if there are more such blocks than the window allows.
    /// Refused orders get only half of the window, because nodes may accept all other blocks.
    pub(super) fn evict_if_on_disk(&mut self, key: BlockKey) {
        let window = self.config.spool.map_or(0, |spool| spool.window);
        let Some(pending) = self.pending.get(&key).filter(|pending| pending.on_disk == OnDisk::Yes) else {
            return;
        };
        match pending.state {
            BlockState::InFlight { .. } => return,
            BlockState::Delayed(due) if pending.is_over_quota => {
                self.held.hold_for_quota(key, &pending.block, due)
            }
            BlockState::Delayed(due)
                if self.also_on_disk > window / 2
                    && pending.sends > 0
                    && order_hash(&pending.block).is_some() =>
            {
                self.held.hold_order(key, due)
            }
            _ if self.also_on_disk > window => _ = self.only_on_disk.insert(key, pending.block.event_count),
            _ => return,
        }
        self.detach(key);
        self.pending.remove(&key);
        self.also_on_disk -= 1;
    }

    /// Schedules a retry with backoff, of at least `min_delay`, and optionally at the next node.
    pub(super) fn retry_later(
        &mut self,
        key: BlockKey,
        error: &Arc<str>,
        next_node: bool,
        min_delay: Duration,
        now: Instant,
    ) {
        let Some(pending) = self.pending.get_mut(&key) else { return };
        self.relay.pause(now + RELAY_PAUSE);
        pending.last_error = Arc::clone(error);
        pending.failures = pending.failures.saturating_add(1);
        pending.skipped_nodes = pending.skipped_nodes.wrapping_add(u32::from(next_node));
        let failures = pending.failures;
        let is_expired = now - pending.added_at > self.config.retry_for;
        self.last_error = Arc::clone(error);
        if is_expired && self.config.spool.is_none() {
            return self.give_up(key, now);
        }
        let delay = self.config.backoff.delay(failures, self.random.random()).max(min_delay);
        self.set_state(key, BlockState::Delayed(now + delay));
        self.evict_if_on_disk(key);
    }

    /// Handles a block that was not acknowledged in time.
    pub(super) fn ack_timed_out(&mut self, key: BlockKey, now: Instant) {
        let Some(pending) = self.pending.get(&key) else { return };
        let BlockState::InFlight { address, .. } = &pending.state else { return };
        let address = Arc::clone(address);
        let is_silent = self
            .streams
            .states
            .get(&address)
            .is_none_or(|stream| stream.last_received + self.config.timeout <= now);
        if is_silent {
            self.actions.push(Action::CloseStream { address: Arc::clone(&address) });
            self.stream_closed(&address, "no acknowledgement came in time", now);
        } else {
            // The node answers for other blocks, so another owner of this one is slow.
            let error = Arc::from(format!("{address}: no acknowledgement of this block came in time"));
            self.retry_later(key, &error, true, Duration::ZERO, now);
        }
    }

    /// Sends a ready block, or finds out what it must wait for.
    pub(super) fn dispatch(&mut self, key: BlockKey, now: Instant) {
        if self.closing {
            return;
        }
        let Some(pending) = self.pending.get(&key) else { return };
        let regions = self.routes.for_block(&pending.block);
        // At one node, the copies of an order vote in their sequence, so the first one wins. At two nodes they would race.
        let order_shard =
            order_hash(&pending.block).and_then(|hash| Some(regions.first()?.shards()?.shard_of(hash).get()));
        let nearest = regions.first().filter(|_| pending.sends == 0 && order_shard.is_none());
        let choice = match nearest
            .and_then(|routes| self.relay.choose(routes, &self.streams, pending.bytes, now))
        {
            Some(relay) => Choice::Send(relay),
            None => {
                self.streams.choose(&regions, order_shard.unwrap_or(key.shard), pending.skipped_nodes, now)
            }
        };
        match choice {
            Choice::Send(address) => {
                let bytes = pending.bytes;
                let is_retry = pending.sends > 0;
                let block = pending.block.clone();
                let deadline = now + self.config.timeout;
                self.set_state(key, BlockState::InFlight { address: Arc::clone(&address), deadline });
                self.streams.add_block(&address, bytes, now);
                if let Some(pending) = self.pending.get_mut(&key) {
                    pending.sends = pending.sends.saturating_add(1);
                }
                self.actions.push(Action::Send { address, block, is_retry });
            }
            Choice::Park(address) => self.set_state(key, BlockState::Parked(address)),
            Choice::Delay(until) => {
                let until = until.unwrap_or(now + self.config.backoff.most);
                self.set_state(key, BlockState::Delayed(until.max(now + Duration::from_millis(1))));
                self.evict_if_on_disk(key);
            }
        }
    }
}
