//! Scheduler of unacknowledged blocks: decides the next step of each block, and its time.
//!
//! The scheduler has no streams, disk or clock. Events come in as calls, and actions go out.
//!
//! Invariants:
//! * Each block ends in exactly one [`Action::Completed`], unless the scheduler is dropped.
//! * A block counts against the memory limit until it is on disk or completed. [`Action::Spooled`] or [`Action::Completed`] frees
//!   its room.
//! * A block in memory is in exactly one of `ready`, `delayed`, a stream's `parked`, and `ack_deadlines`.

mod held;
mod relay;
mod streams;
#[cfg(test)]
mod tests;
mod transitions;

use crate::delivery::block::{BlockKey, BlockOutcome};
use crate::placement::region_routes::RegionRoutes;
use crate::producer::ticket::DeliveryError;
use held::HeldBlocks;
use rand::RngExt as _;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use relay::{QUOTA_PAUSE, Relay};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
pub(crate) use streams::StreamLimits;
use streams::Streams;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tidemark_server::backoff::Backoff;
use tokio::time::Instant;

/// Time without an acknowledgement after which blocks are written to disk while callers wait for room.
const STALLED_AFTER: Duration = Duration::from_millis(200);
/// Delay until a full disk is tried again, or a block in flight is checked again.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Output of the scheduler. The delivery task carries actions out in order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// Sends a block on the stream to a node, which is opened if necessary.
    Send {
        address: Arc<str>,
        block: v1::Block,
        is_retry: bool,
    },
    CloseStream {
        address: Arc<str>,
    },
    /// Delivers an acknowledged block to another region, given by its position.
    Copy {
        region: usize,
        block: v1::Block,
    },
    /// Writes a block to disk, then calls [`DeliveryScheduler::spooled`].
    Spool {
        key: BlockKey,
        block: v1::Block,
    },
    /// A block is on disk, and its room in memory is free.
    Spooled {
        key: BlockKey,
        bytes: usize,
        events: u32,
    },
    /// Deletes a block from disk.
    Unspool {
        key: BlockKey,
    },
    /// A block has its final outcome. That frees `bytes` of room, unless the block was on disk.
    Completed {
        key: BlockKey,
        events: u32,
        bytes: usize,
        on_disk: bool,
        outcome: BlockOutcome,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SchedulerConfig {
    pub(crate) stream: StreamLimits,
    pub(crate) timeout: Duration,
    pub(crate) retry_for: Duration,
    pub(crate) backoff: Backoff,
    /// `None` without a spool.
    pub(crate) spool: Option<SpoolRules>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SpoolRules {
    /// Time without an acknowledgement after which a block is written to disk.
    pub(crate) after: Duration,
    /// Most blocks that are on disk and in memory.
    pub(crate) window: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum BlockState {
    Ready,
    Delayed(Instant),
    /// The block waits for room on a stream.
    Parked(Arc<str>),
    InFlight {
        address: Arc<str>,
        deadline: Instant,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OnDisk {
    No,
    Writing,
    Yes,
}

/// Unacknowledged block in memory.
#[derive(Debug)]
struct PendingBlock {
    block: v1::Block,
    bytes: usize,
    added_at: Instant,
    sends: u32,
    /// Consecutive failures, which determine the backoff.
    failures: u32,
    /// Number of nodes in the shard's order to skip, because they failed to deliver the block.
    skipped_nodes: u32,
    /// True if the last refusal was for the quota of its site.
    is_over_quota: bool,
    state: BlockState,
    on_disk: OnDisk,
    /// Time at which the block is written to disk or given up, unless it is acknowledged before.
    check_at: Option<Instant>,
    last_error: Arc<str>,
}

#[derive(Debug)]
pub(crate) struct DeliveryScheduler {
    config: SchedulerConfig,
    random: StdRng,
    routes: RegionRoutes,
    streams: Streams,
    relay: Relay,
    pending: BTreeMap<BlockKey, PendingBlock>,
    /// Batch of each block by shard and sequence number, which are all that an acknowledgement has.
    batches: BTreeMap<(u32, u64), u64>,
    ready: BTreeSet<BlockKey>,
    delayed: BTreeSet<(Instant, BlockKey)>,
    ack_deadlines: BTreeSet<(Instant, BlockKey)>,
    checks: BTreeSet<(Instant, BlockKey)>,
    /// Blocks that are only on disk, with their number of events.
    only_on_disk: BTreeMap<BlockKey, u32>,
    /// Further such blocks, which wait for a quota or a vote.
    pub(super) held: HeldBlocks,
    /// Number of blocks that are on disk and in memory.
    also_on_disk: usize,
    /// Number of writes to disk in progress.
    writing: usize,
    /// Blocks in memory whose last write to disk failed.
    unwritten: BTreeSet<BlockKey>,
    /// Error of the last write to disk that failed.
    write_error: Arc<str>,
    is_blocked: bool,
    /// Time in which an acknowledgement spares a block its write to disk, while `are_nodes_prompt`.
    pub(super) spool_grace: Duration,
    /// True from an acknowledgement within the grace until the next write to disk.
    are_nodes_prompt: bool,
    last_progress: Instant,
    /// A caller waits for room.
    room_wanted: bool,
    disk_full_until: Option<Instant>,
    closing: bool,
    /// Last error of any block, for blocks that were never sent.
    last_error: Arc<str>,
    actions: Vec<Action>,
}

impl DeliveryScheduler {
    pub(crate) fn new(
        config: SchedulerConfig,
        routes: impl Into<RegionRoutes>,
        seed: u64,
        now: Instant,
    ) -> Self {
        Self {
            config,
            relay: Relay::new(StdRng::seed_from_u64(seed).random()),
            random: StdRng::seed_from_u64(seed),
            routes: routes.into(),
            streams: Streams::new(config.stream),
            pending: BTreeMap::new(),
            batches: BTreeMap::new(),
            ready: BTreeSet::new(),
            delayed: BTreeSet::new(),
            ack_deadlines: BTreeSet::new(),
            checks: BTreeSet::new(),
            only_on_disk: BTreeMap::new(),
            held: HeldBlocks::default(),
            also_on_disk: 0,
            writing: 0,
            unwritten: BTreeSet::new(),
            write_error: Arc::default(),
            is_blocked: false,
            spool_grace: Duration::ZERO,
            are_nodes_prompt: false,
            last_progress: now,
            room_wanted: false,
            disk_full_until: None,
            closing: false,
            last_error: Arc::from("no node was tried yet"),
            actions: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, batch: u64, block: v1::Block, bytes: usize, now: Instant) {
        let key = BlockKey { batch, shard: block.shard, seq: block.seq };
        self.batches.insert((key.shard, key.seq), batch);
        self.insert(key, block, bytes, OnDisk::No, now);
        if self.pending.len() == 1 {
            // Before this block, there was nothing to acknowledge.
            self.last_progress = now;
        }
    }

    fn insert(&mut self, key: BlockKey, block: v1::Block, bytes: usize, on_disk: OnDisk, now: Instant) {
        let pending = PendingBlock {
            block,
            bytes,
            added_at: now,
            sends: 0,
            failures: 0,
            skipped_nodes: 0,
            is_over_quota: false,
            state: BlockState::Ready,
            on_disk,
            check_at: None,
            last_error: Arc::clone(&self.last_error),
        };
        self.pending.insert(key, pending);
        self.ready.insert(key);
        if on_disk == OnDisk::No {
            let grace = if self.are_nodes_prompt { self.spool_grace } else { Duration::ZERO };
            let check_after = self.config.spool.map_or(self.config.retry_for, |spool| spool.after.max(grace));
            self.schedule_check(key, now + check_after);
        }
    }

    /// Adds a block of an earlier run that was found on disk.
    pub(crate) fn add_from_disk(&mut self, key: BlockKey, events: u32) {
        self.batches.insert((key.shard, key.seq), key.batch);
        self.only_on_disk.insert(key, events);
    }

    /// Returns the oldest blocks on disk that should be sent again now. The caller must read each one and call
    /// [`loaded`](Self::loaded).
    pub(crate) fn blocks_to_load(&self) -> Vec<BlockKey> {
        let window = self.config.spool.map_or(0, |spool| spool.window);
        if self.closing {
            Vec::new()
        } else {
            self.only_on_disk.keys().take(window.saturating_sub(self.also_on_disk)).copied().collect()
        }
    }

    /// Handles a block that was read from disk, or could not be read.
    pub(crate) fn loaded(&mut self, key: BlockKey, loaded: Result<v1::Block, String>, now: Instant) {
        let Some(events) = self.only_on_disk.remove(&key) else { return };
        match loaded {
            Ok(block) => {
                let bytes = block.columns.len();
                self.also_on_disk += 1;
                self.insert(key, block, bytes, OnDisk::Yes, now);
            }
            Err(message) => {
                self.batches.remove(&(key.shard, key.seq));
                self.held.complete(key, &mut self.only_on_disk);
                let outcome = BlockOutcome::Undelivered(DeliveryError::Unreadable(message));
                self.actions.push(Action::Completed { key, events, bytes: 0, on_disk: true, outcome });
            }
        }
    }

    /// Handles the result of [`Action::Spool`].
    pub(crate) fn spooled(&mut self, key: BlockKey, result: Result<(), String>, now: Instant) {
        self.writing -= 1;
        let Some(pending) = self.pending.get_mut(&key) else {
            // The block was acknowledged in the meantime.
            if result.is_ok() {
                self.actions.push(Action::Unspool { key });
            }
            return;
        };
        match result {
            Ok(()) => {
                pending.on_disk = OnDisk::Yes;
                self.unwritten.remove(&key);
                let bytes = pending.bytes;
                let events = pending.block.event_count;
                self.also_on_disk += 1;
                self.cancel_check(key);
                self.actions.push(Action::Spooled { key, bytes, events });
                self.evict_if_on_disk(key);
            }
            Err(message) => {
                pending.on_disk = OnDisk::No;
                self.write_error = Arc::from(message);
                pending.last_error = Arc::clone(&self.write_error);
                self.unwritten.insert(key);
                self.disk_full_until = Some(now + CHECK_INTERVAL);
                if self.closing {
                    self.give_up(key, now)
                } else {
                    self.schedule_check(key, now + CHECK_INTERVAL)
                }
            }
        }
    }

    /// Notes that a caller waits for room. If acknowledgements do not free it soon, all blocks go to disk.
    pub(crate) fn request_room(&mut self) {
        self.room_wanted = self.config.spool.is_some();
    }

    /// Replaces the routes after a change of the placement. Each block starts again with the first node in its new order.
    pub(crate) fn set_routes(&mut self, routes: impl Into<RegionRoutes>) {
        self.routes = routes.into();
        for key in self.streams.unpark_all() {
            self.make_ready(key);
        }
        for pending in self.pending.values_mut() {
            pending.skipped_nodes = 0;
        }
        // Blocks that were never sent found no node that was up. The new routes may have one.
        let delayed: Vec<BlockKey> = self.delayed.iter().map(|&(_, key)| key).collect();
        for key in delayed.into_iter().filter(|key| self.pending[key].sends == 0).collect::<Vec<_>>() {
            self.make_ready(key);
        }
        for address in self.streams.remove_unrouted(&self.routes) {
            self.actions.push(Action::CloseStream { address });
        }
    }

    pub(crate) fn acknowledged(&mut self, from: &str, ack: v1::BlockAck, now: Instant) {
        // An unknown block has been completed already.
        if let Some(&batch) = self.batches.get(&(ack.shard, ack.seq)) {
            self.handle_ack(from, BlockKey { batch, shard: ack.shard, seq: ack.seq }, ack, now);
        }
        self.streams.received(from, now);
    }

    fn handle_ack(&mut self, from: &str, key: BlockKey, ack: v1::BlockAck, now: Instant) {
        let Some(refusal) = ack.refused else {
            self.last_progress = now;
            self.room_wanted = false;
            let waited = self.pending.get(&key).map_or(Duration::ZERO, |pending| now - pending.added_at);
            if let Some(PendingBlock { block, .. }) = self.pending.get(&key) {
                self.are_nodes_prompt = waited < self.spool_grace;
                let regions = self.routes.for_copies(block, from).into_iter();
                self.actions.extend(regions.map(|region| Action::Copy { region, block: block.clone() }));
            }
            let accepted = ack.accepted;
            let duplicate = ack.duplicate;
            let rejected = ack.rejected;
            return self.complete(key, BlockOutcome::Acknowledged { accepted, duplicate, rejected, waited });
        };
        // A refused block must be on disk as it would be without the grace.
        if self.config.spool.is_some_and(|spool| spool.after < self.spool_grace)
            && !self.unwritten.contains(&key)
        {
            self.spool(key, now);
        }
        // The next producer may deliver a block that reaches the disk, so its sender must not hear that it is lost. It is retried until then.
        let is_writing = self.pending.get(&key).is_some_and(|pending| pending.on_disk == OnDisk::Writing);
        if refusal.retry_after_ms == 0 && !is_writing {
            let error = DeliveryError::Refused { reason: refusal.reason(), message: refusal.message };
            return self.complete(key, BlockOutcome::Undelivered(error));
        }
        if let Some(pending) = self.pending.get_mut(&key).filter(|pending| pending.is_in_flight_to(from)) {
            pending.is_over_quota = refusal.reason() == RefusalReason::OverQuota;
            if pending.is_over_quota {
                self.relay.pause(now + QUOTA_PAUSE);
            }
            // An overloaded node will have room again, so the block stays with it. A node that cannot reach the owners is skipped.
            let same_node = matches!(
                refusal.reason(),
                RefusalReason::Overloaded | RefusalReason::TooFewOwners | RefusalReason::OverQuota
            );
            let error = format!("{}: {}", refusal.reason().name(), refusal.message);
            let min_delay = Duration::from_millis(u64::from(refusal.retry_after_ms));
            self.retry_later(key, &Arc::from(error), !same_node, min_delay, now);
        }
    }

    /// Handles a stream that broke or could not be opened.
    pub(crate) fn stream_closed(&mut self, address: &str, reason: &str, now: Instant) {
        let Some(stream) = self.streams.states.get_mut(address) else { return };
        let parked = std::mem::take(&mut stream.parked);
        if stream.blocks == 0 {
            // The node closed an idle stream, which is no failure.
            self.streams.states.remove(address);
        } else {
            stream.failures = stream.failures.saturating_add(1);
            stream.down_until = Some(now + self.config.backoff.delay(stream.failures, self.random.random()));
        }
        for key in parked {
            self.make_ready(key);
        }
        let in_flight = self.pending.iter().filter(|(_, pending)| pending.is_in_flight_to(address));
        let lost: Vec<BlockKey> = in_flight.map(|(&key, _)| key).collect();
        let error = Arc::from(format!("{address}: {reason}"));
        self.last_error = Arc::clone(&error);
        for key in lost {
            self.retry_later(key, &error, true, Duration::ZERO, now);
        }
    }

    /// Handles everything that is due. The results are in [`take_actions`](Self::take_actions).
    pub(crate) fn advance(&mut self, now: Instant) {
        while let Some(&(due, key)) = self.ack_deadlines.first().filter(|(due, _)| *due <= now) {
            self.ack_deadlines.remove(&(due, key));
            self.ack_timed_out(key, now);
        }
        while let Some(&(due, key)) = self.delayed.first().filter(|(due, _)| *due <= now) {
            self.delayed.remove(&(due, key));
            self.make_ready(key);
        }
        while let Some(&(due, key)) = self.checks.first().filter(|(due, _)| *due <= now) {
            self.checks.remove(&(due, key));
            self.check(key, now);
        }
        if self.room_wanted && self.stalled_at() <= now {
            self.room_wanted = false;
            let keys: Vec<BlockKey> = self.pending.keys().copied().collect();
            for key in keys {
                self.spool(key, now);
            }
        }
        self.is_blocked = !self.unwritten.is_empty() && self.stalled_at() <= now;
        for key in self.streams.unpark() {
            self.make_ready(key);
        }
        for key in std::mem::take(&mut self.ready) {
            self.dispatch(key, now);
        }
    }

    /// Returns the time at which [`advance`](Self::advance) has something to do.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let firsts = [self.ack_deadlines.first(), self.delayed.first(), self.checks.first()];
        let may_become_blocked = !self.unwritten.is_empty() && !self.is_blocked;
        let stalled = (self.room_wanted || may_become_blocked).then(|| self.stalled_at());
        firsts.into_iter().flatten().map(|&(due, _)| due).chain(stalled).chain(self.held.next_due()).min()
    }

    /// Returns the error of the disk if blocks can neither be written there nor delivered: nodes have not acknowledged any for a while.
    pub(crate) fn blocked_by(&self) -> Option<Arc<str>> {
        self.is_blocked.then(|| Arc::clone(&self.write_error))
    }

    /// Returns the actions since the last call, in order.
    pub(crate) fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    /// Returns `true` if all blocks are completed.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.only_on_disk.is_empty() && self.held.count() == 0 && self.writing == 0
    }

    /// Stops sending. Blocks that are not on disk are written there, or given up without a spool. Once
    /// [`is_drained`](Self::is_drained) returns `true`, call [`leave_on_disk`](Self::leave_on_disk).
    pub(crate) fn close(&mut self, now: Instant) {
        self.closing = true;
        self.disk_full_until = None;
        let keys: Vec<BlockKey> = self.pending.keys().copied().collect();
        for key in keys {
            match self.config.spool {
                Some(_) => self.spool(key, now),
                None => self.give_up(key, now),
            }
        }
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing
    }

    /// Returns `true` if the scheduler is closing and no write to disk is in progress.
    pub(crate) fn is_drained(&self) -> bool {
        self.closing && self.writing == 0
    }

    /// Completes the blocks on disk. The next producer with the same folder sends them.
    pub(crate) fn leave_on_disk(&mut self) {
        let in_memory = self.pending.iter().filter(|(_, pending)| pending.on_disk == OnDisk::Yes);
        let mut left: BTreeMap<BlockKey, u32> =
            in_memory.map(|(&key, pending)| (key, pending.block.event_count)).collect();
        left.append(&mut self.only_on_disk);
        left.extend(std::mem::take(&mut self.held).into_waiting());
        for (key, events) in left {
            let outcome = BlockOutcome::Undelivered(DeliveryError::Spooled);
            self.actions.push(Action::Completed { key, events, bytes: 0, on_disk: true, outcome });
        }
        self.pending.clear();
        self.batches.clear();
    }

    fn stalled_at(&self) -> Instant {
        self.last_progress + STALLED_AFTER
    }
}

impl PendingBlock {
    fn is_in_flight_to(&self, node: &str) -> bool {
        matches!(&self.state, BlockState::InFlight { address, .. } if **address == *node)
    }
}
