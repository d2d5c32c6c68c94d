//! Applies the faults of a schedule to a cluster.

use super::members::{self, ClusterSettings, DRAIN_TIMEOUT, DrainMillis};
use super::schedule::Fault;
use super::tracker::SharedTracker;
use crate::net::{HostId, LinkQuality};
use crate::world::World;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time after a cut or a pause in which a node may not yet know that others have replaced it.
const STALE_MARGIN: Duration = Duration::from_secs(10);

/// Least time that a message takes to another region.
const REGION_DELAY: Duration = Duration::from_millis(80);

/// Node of a cluster, running or not.
pub(crate) struct NodeSlot {
    pub(crate) host: HostId,
    /// Makes the process leave the cluster.
    leave: CancellationToken,
    /// Duration of the process's departure.
    drain_millis: DrainMillis,
    /// The node was started at least once.
    has_begun: bool,
    /// The node was asked to leave since its latest start.
    is_leaving: bool,
    /// The disk has failed, so the journal may have stopped for good.
    had_bad_disk: bool,
}

pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) settings: Arc<ClusterSettings>,
    pub(crate) tracker: SharedTracker,
    pub(crate) slots: Vec<NodeSlot>,
    pub(crate) coordinators: Vec<HostId>,
    pub(crate) prober: HostId,
}

impl Cluster {
    pub(crate) fn new(
        world: World,
        settings: Arc<ClusterSettings>,
        tracker: SharedTracker,
        (nodes, coordinators, prober): (Vec<HostId>, Vec<HostId>, HostId),
    ) -> Self {
        let slot = |host| NodeSlot {
            host,
            leave: CancellationToken::new(),
            drain_millis: DrainMillis::default(),
            has_begun: false,
            is_leaving: false,
            had_bad_disk: false,
        };
        let slots = nodes.into_iter().map(slot).collect();
        Self { world, settings, tracker, slots, coordinators, prober }
    }

    pub(crate) fn apply(&mut self, what: &Fault) {
        match what {
            Fault::Kill(node) => self.crash(*node, false),
            Fault::LosePower(node) => self.crash(*node, true),
            Fault::LoseAllPower => {
                for node in 0..self.slots.len() {
                    self.crash(node, true);
                }
            }
            Fault::Start(node) => self.start(*node),
            Fault::StartAll => self.start_crashed(),
            Fault::Pause(node, time) => {
                self.allow_stale_answers(*time);
                self.world.pause(self.slots[*node].host, *time);
            }
            Fault::Slow(node, every) => {
                self.allow_stale_answers(Duration::ZERO);
                self.world.slow(self.slots[*node].host, *every);
            }
            Fault::Isolate(node) => {
                self.allow_stale_answers(UNKNOWN_DURATION);
                self.world.isolate(self.slots[*node].host);
            }
            Fault::Cut(nodes) => {
                self.allow_stale_answers(UNKNOWN_DURATION);
                let (these, those) = self.split(nodes);
                self.world.cut(&these, &those);
            }
            Fault::CutFromMembers(node) => {
                self.allow_stale_answers(UNKNOWN_DURATION);
                let host = self.slots[*node].host;
                let mut others = self.coordinators.clone();
                others.extend(self.slots.iter().map(|slot| slot.host).filter(|&other| other != host));
                self.world.cut(&[host], &others);
            }
            Fault::CutOneWay(nodes) => {
                self.allow_stale_answers(UNKNOWN_DURATION);
                let (these, those) = self.split(nodes);
                self.world.cut_one_way(&these, &those);
            }
            Fault::Heal => self.world.heal(),
            Fault::Links(quality) => {
                self.allow_stale_answers(UNKNOWN_DURATION);
                self.world.set_quality(quality.clone());
            }
            Fault::LinksOf(node, quality) => {
                self.allow_stale_answers(UNKNOWN_DURATION);
                let host = self.slots[*node].host;
                let distant = self.members_outside(self.settings.region_of(*node));
                let others: Vec<HostId> =
                    self.world.hosts().filter(|other| *other != host && !distant.contains(other)).collect();
                for other in others {
                    self.world.set_link(host, other, quality.clone());
                }
            }
            Fault::Skew(node, ahead_ms) => self.world.skew(self.slots[*node].host, *ahead_ms),
            Fault::Store(Some(node), faults) => {
                self.world.set_store(self.slots[*node].host, faults.clone());
            }
            Fault::Store(None, faults) => {
                for slot in &self.slots {
                    self.world.set_store(slot.host, faults.clone());
                }
            }
            Fault::Disk(node, faults) => {
                self.slots[*node].had_bad_disk = true;
                self.world.set_disk(self.slots[*node].host, faults.clone());
            }
            Fault::LoseDisk(node) => {
                self.slots[*node].had_bad_disk = true;
                self.world.lose_disk(self.slots[*node].host);
            }
            Fault::DamageJournal(node) => self.world.damage_journal(self.slots[*node].host),
            Fault::RequireCompleteAnswers(time) => {
                let from = self.world.elapsed();
                self.tracker.lock().require_complete_answers(from..from + *time);
            }
            Fault::Leave(node) => self.leave(*node),
            Fault::KillCoordinator(one) => {
                if self.world.is_running(self.coordinators[*one]) {
                    self.world.kill(self.coordinators[*one]);
                }
            }
            Fault::StartCoordinator(one) => self.start_coordinator(*one),
            // Each region stays whole, so no answer may be stale.
            Fault::CutRegion(from, to) => {
                self.world.cut_one_way(&self.members_of(*from), &self.members_of(*to))
            }
            Fault::LoseRegion(region) => self.lose_region(*region),
            Fault::EraseRegion(region) => self.erase_region(*region),
        }
    }

    /// Gives each further region its own store, and distant links to the others.
    pub(crate) fn separate_regions(&mut self) {
        let distant = LinkQuality { latency: REGION_DELAY..REGION_DELAY * 5 / 4, ..LinkQuality::default() };
        for region in 1..self.settings.regions {
            let members = self.members_of(region);
            self.world.give_new_store(&members);
            for other in self.members_outside(region) {
                for &member in &members {
                    self.world.set_link(member, other, distant.clone());
                }
            }
        }
    }

    /// Returns the numbers of a region's nodes.
    fn nodes_of(&self, region: usize) -> Vec<usize> {
        (region..self.slots.len()).step_by(self.settings.regions).collect()
    }

    fn members_of(&self, region: usize) -> Vec<HostId> {
        let coordinators = self.coordinators.iter().skip(region).step_by(self.settings.regions).copied();
        self.nodes_of(region).into_iter().map(|node| self.slots[node].host).chain(coordinators).collect()
    }

    fn members_outside(&self, region: usize) -> Vec<HostId> {
        let others = (0..self.settings.regions).filter(|&other| other != region);
        others.flat_map(|other| self.members_of(other)).collect()
    }

    fn lose_region(&mut self, region: usize) {
        for node in self.nodes_of(region) {
            self.crash(node, true);
        }
    }

    fn erase_region(&mut self, region: usize) {
        self.lose_region(region);
        for node in self.nodes_of(region) {
            self.world.erase(self.slots[node].host);
        }
        self.world.give_new_store(&self.members_of(region));
    }

    /// Ends all faults, and starts all nodes that have not left.
    pub(crate) fn heal(&mut self) {
        self.allow_stale_answers(Duration::ZERO);
        self.world.heal();
        self.world.set_quality(LinkQuality::default());
        for node in 0..self.slots.len() {
            self.apply(&Fault::LinksOf(node, LinkQuality::default()));
            self.apply(&Fault::Slow(node, Duration::ZERO));
            self.apply(&Fault::Skew(node, 0));
            self.apply(&Fault::Store(Some(node), Default::default()));
            let host = self.slots[node].host;
            self.world.set_disk(host, Default::default());
            if std::mem::take(&mut self.slots[node].had_bad_disk) && self.world.is_running(host) {
                self.crash(node, false);
            }
        }
        for one in 0..self.coordinators.len() {
            self.start_coordinator(one);
        }
        self.start_crashed();
    }

    /// Returns the nodes that should be members of a region when no fault is active.
    pub(crate) fn expected(&self, region: usize) -> Vec<HostId> {
        let slots = self.nodes_of(region).into_iter().map(|node| &self.slots[node]);
        slots.filter(|slot| slot.has_begun && !slot.has_left(&self.world)).map(|slot| slot.host).collect()
    }

    /// Returns the numbers of the nodes that have left for good.
    pub(crate) fn departed(&self) -> Vec<usize> {
        (0..self.slots.len()).filter(|&node| self.slots[node].has_left(&self.world)).collect()
    }

    pub(crate) fn is_any_leaving(&self) -> bool {
        self.slots.iter().any(|slot| slot.is_leaving && self.world.is_running(slot.host))
    }

    /// Starts all nodes that were started before, are not running, and did not leave after a complete hand-over.
    pub(crate) fn start_crashed(&mut self) {
        for node in 0..self.slots.len() {
            if self.slots[node].has_begun && !self.slots[node].has_left(&self.world) {
                self.start(node);
            }
        }
    }

    pub(crate) fn start(&mut self, node: usize) {
        let slot = &mut self.slots[node];
        if self.world.is_running(slot.host) {
            return;
        }
        (slot.has_begun, slot.is_leaving) = (true, false);
        (slot.leave, slot.drain_millis) = (CancellationToken::new(), DrainMillis::default());
        let settings = Arc::clone(&self.settings);
        let leave = slot.leave.clone();
        let drain_millis = Arc::clone(&slot.drain_millis);
        let region = settings.region_of(node);
        self.world.start(slot.host, |context| members::node(context, settings, region, leave, drain_millis));
    }

    pub(crate) fn start_coordinator(&mut self, one: usize) {
        let host = self.coordinators[one];
        let settings = Arc::clone(&self.settings);
        let region = settings.region_of(one);
        if !self.world.is_running(host) {
            self.world.start(host, |context| members::coordinator(context, settings, region));
        }
    }

    pub(crate) fn crash(&mut self, node: usize, loses_power: bool) {
        let host = self.slots[node].host;
        if !self.world.is_running(host) {
            return;
        }
        if loses_power {
            self.world.lose_power(host);
        } else {
            self.world.kill(host);
        }
    }

    /// Makes a node leave, if others stay.
    fn leave(&mut self, node: usize) {
        let stays =
            |&node: &usize| self.world.is_running(self.slots[node].host) && !self.slots[node].is_leaving;
        if self.nodes_of(self.settings.region_of(node)).into_iter().filter(stays).count() < 2
            || !self.world.is_running(self.slots[node].host)
        {
            return;
        }
        self.slots[node].is_leaving = true;
        self.slots[node].leave.cancel();
    }

    fn split(&self, nodes: &[usize]) -> (Vec<HostId>, Vec<HostId>) {
        let these: Vec<HostId> = nodes.iter().map(|&node| self.slots[node].host).collect();
        let those = self.world.hosts().filter(|host| !these.contains(host)).collect();
        (these, those)
    }

    /// Accepts stale answers for this time, plus a margin.
    fn allow_stale_answers(&mut self, time: Duration) {
        let until = self.world.elapsed() + time + STALE_MARGIN;
        self.tracker.lock().allow_stale_until(until);
    }
}

/// Used while the end of a fault is not known yet.
const UNKNOWN_DURATION: Duration = Duration::from_secs(10);

impl NodeSlot {
    /// Returns true if the node has left after a complete hand-over, and was not started again.
    fn has_left(&self, world: &World) -> bool {
        let took = self.drain_millis.load(Ordering::Relaxed);
        took > 0 && Duration::from_millis(took) < DRAIN_TIMEOUT && !world.is_running(self.host)
    }
}
