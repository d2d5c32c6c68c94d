//! Fault schedules, as a function of the seed.

use crate::disk::DiskFaults;
use crate::net::LinkQuality;
use crate::random::Random;
use std::fmt;
use std::time::Duration;
use tidemark_history::store::faults::Faults;

/// Fault, or the end of one. Nodes and coordinators are numbered from 0.
#[derive(Clone, Debug)]
pub enum Fault {
    /// Kills a node's process.
    Kill(usize),
    /// Cuts the power of a node's machine.
    LosePower(usize),
    /// Cuts the power of all nodes at once.
    LoseAllPower,
    /// Starts a node that is not running: after a crash, after it left, or for the first time.
    Start(usize),
    /// Starts all nodes that were started before, are not running, and did not leave.
    StartAll,
    /// Pauses a node for this time.
    Pause(usize, Duration),
    /// Lets a node run only at this interval; zero: always.
    Slow(usize, Duration),
    /// Cuts a node off from all other hosts, including coordinators and producers.
    Isolate(usize),
    /// Drops all traffic from these nodes to all other hosts.
    CutOneWay(Vec<usize>),
    /// Drops all traffic between these nodes and all other hosts.
    Cut(Vec<usize>),
    /// Drops all traffic between a node and all other members. Producers still reach it.
    CutFromMembers(usize),
    /// Ends all cuts.
    Heal,
    /// Sets the default quality of links.
    Links(LinkQuality),
    /// Sets the quality of a node's links.
    LinksOf(usize, LinkQuality),
    /// Sets the offset of a node's clock, in milliseconds.
    Skew(usize, i64),
    /// Sets the faults of a node's access to the store; `None`: of all nodes.
    Store(Option<usize>, Faults),
    /// Sets the faults of a node's disk.
    Disk(usize, DiskFaults),
    /// Destroys a node's disk with all its data. The node gets an empty one when all faults end.
    LoseDisk(usize),
    /// Changes a bit of a node's journal.
    DamageJournal(usize),
    /// No fault: from now on for this time, partial answers are wrong.
    RequireCompleteAnswers(Duration),
    /// Makes a node leave the cluster.
    Leave(usize),
    /// Kills a coordinator's process.
    KillCoordinator(usize),
    /// Starts a coordinator again.
    StartCoordinator(usize),
    /// Drops all traffic from the members of one region to those of another.
    CutRegion(usize, usize),
    /// Cuts the power of all nodes of a region.
    LoseRegion(usize),
    /// The same, and its store and its disks are empty afterwards.
    EraseRegion(usize),
}

/// Kind of a schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scenario {
    /// See [`Schedule::of`].
    #[default]
    AllFaults,
    /// See [`Schedule::with_bad_disk`].
    BadDisk,
    /// See [`Schedule::with_absences`].
    Absences,
    /// See [`Schedule::with_regions`].
    Regions,
}

/// Fault and its time.
#[derive(Clone, Debug)]
pub struct Step {
    /// Time since the start.
    pub at: Duration,
    /// Fault.
    pub what: Fault,
}

/// Settings of a cluster, and the faults that are injected into it.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// Seed that determines everything else.
    pub seed: u64,
    /// Kind of the faults.
    pub scenario: Scenario,
    /// Number of clusters that exchange events. Nodes and coordinators belong to them in turn.
    pub regions: usize,
    /// Number of the first regions that events are sent to.
    pub receiving_regions: usize,
    /// Number of initial nodes.
    pub nodes: usize,
    /// Number of nodes that join later.
    pub joining: usize,
    /// Number of owners of each shard.
    pub replication: u8,
    /// Number of shards.
    pub shards: u32,
    /// Number of coordinators.
    pub coordinators: usize,
    /// Time from the start until the current bucket ends.
    pub before_end: Duration,
    /// Time for which late buckets settle.
    pub settle: Duration,
    /// Time for which other owners wait for the first one to commit.
    pub backup_flush: Duration,
    /// Time for which committed buckets stay in memory.
    pub keep: Duration,
    /// Initial quality of links.
    pub links: LinkQuality,
    /// Faults in order of time.
    pub steps: Vec<Step>,
    /// Time at which all faults end.
    pub heals_at: Duration,
}

/// Longest duration of a write to a slow disk.
const FROZEN: Duration = Duration::from_millis(1_500);
/// Time without faults at the start, in which members find each other.
const QUIET_TIME: Duration = Duration::from_secs(4);
/// Period after that in which faults start.
const FAULT_TIME: Duration = Duration::from_secs(28);

impl Schedule {
    /// Generates the schedule of a seed.
    pub fn of(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0x5EED);
        let random = &mut random;
        let nodes = 3 + random.up_to(4) as usize;
        let mut schedule = Self {
            seed,
            scenario: Scenario::AllFaults,
            regions: 1,
            receiving_regions: 1,
            nodes,
            joining: if nodes < 7 { random.up_to(1) as usize } else { 0 },
            replication: [1, 2, 2, 2, 3][random.up_to(4) as usize],
            shards: [8, 8, 16][random.up_to(2) as usize],
            coordinators: 1 + random.up_to(1) as usize,
            before_end: ms(random, 2_000, 45_000),
            settle: ms(random, 800, 2_000),
            backup_flush: ms(random, 2_000, 6_000),
            keep: [Duration::ZERO, Duration::from_secs(86_400)][random.up_to(1) as usize],
            links: if random.happens(0.5) { LinkQuality::default() } else { bad_links(random) },
            steps: Vec::new(),
            heals_at: QUIET_TIME + FAULT_TIME,
        };
        if schedule.joining > 0 {
            let node = nodes;
            schedule.add(Fault::Start(node), QUIET_TIME + ms(random, 0, 25_000));
        }
        for _ in 0..3 + random.up_to(6) {
            let at = QUIET_TIME + ms(random, 0, FAULT_TIME.as_millis() as u64);
            schedule.inject_faults(random, at);
        }
        schedule.steps.sort_by_key(|step| step.at);
        let last = schedule.steps.last().map_or(QUIET_TIME, |step| step.at);
        schedule.heals_at = last + Duration::from_millis(500);
        schedule
    }

    /// Generates a schedule in which one node has a bad disk for a while: full, slow, stalled, dead or lost. Meanwhile other nodes are
    /// killed one at a time, and the store is sometimes unreachable. No acknowledged event may be lost, because each event has two owners.
    pub fn with_bad_disk(seed: u64) -> Self {
        let quiet = Self {
            scenario: Scenario::BadDisk,
            steps: Vec::new(),
            joining: 0,
            replication: 2,
            ..Self::of(seed)
        };
        let mut schedule = Self { nodes: quiet.nodes.min(4), links: LinkQuality::default(), ..quiet };
        let mut random = Random::new(seed ^ 0xD15C);
        let random = &mut random;
        let victim = random.up_to(schedule.nodes as u64 - 1) as usize;
        let at = QUIET_TIME + ms(random, 0, 2_000);
        let usual = DiskFaults::default();
        let bad = [
            Fault::Disk(victim, DiskFaults { capacity_bytes: Some(0), ..usual.clone() }),
            Fault::Disk(victim, DiskFaults { takes: Duration::from_millis(300)..FROZEN, ..usual.clone() }),
            Fault::Disk(victim, DiskFaults { is_stalled: true, ..usual.clone() }),
            Fault::Disk(victim, DiskFaults { is_dead: true, ..usual.clone() }),
            Fault::LoseDisk(victim),
        ];
        let kind = (seed % bad.len() as u64) as usize;
        let is_lost = matches!(bad[kind], Fault::LoseDisk(_));
        schedule.steps.extend(bad.into_iter().skip(kind).take(1).map(|what| Step { at, what }));
        let mut last = at;
        for _ in 0..random.up_to(3) {
            let other = (victim + 1 + random.up_to(schedule.nodes as u64 - 2) as usize) % schedule.nodes;
            let from = last + ms(random, 500, 4_000);
            last = from + ms(random, 300, 5_000);
            schedule.add(Fault::Kill(other), from);
            schedule.add(Fault::Start(other), last);
        }
        if random.happens(0.5) {
            let from = at + ms(random, 0, 5_000);
            let is_unmounted = random.happens(0.5);
            let outage = Faults { away: !is_unmounted, is_unmounted, ..Faults::default() };
            schedule.add(Fault::Store(None, outage), from);
            schedule.add(Fault::Store(None, Faults::default()), from + ms(random, 1_000, 8_000));
        }
        if !is_lost && random.happens(0.3) {
            // Restarts the node, so that it must start on the bad disk.
            let from = at + ms(random, 500, 6_000);
            schedule.add(Fault::Kill(victim), from);
            schedule.add(Fault::Start(victim), from + ms(random, 300, 2_000));
        }
        schedule.steps.sort_by_key(|step| step.at);
        schedule.heals_at = schedule.steps.last().map_or(last, |step| step.at) + ms(random, 500, 8_000);
        schedule
    }

    /// Generates a schedule in which nodes return while others are away, so that only some of them have all events. One in three seeds each:
    ///
    /// * The last running node accepts events alone and ends. The others return without it.
    /// * The same, and the journal of a returning node is damaged. The last node returns last.
    /// * A node restarts and cannot read the store. The others can, so answers stay complete.
    pub fn with_absences(seed: u64) -> Self {
        let quiet = Self {
            scenario: Scenario::Absences,
            steps: Vec::new(),
            joining: 0,
            replication: 2,
            ..Self::of(seed)
        };
        let mut schedule = Self { links: LinkQuality::default(), ..quiet };
        let mut random = Random::new(seed ^ 0xAB5E);
        let random = &mut random;
        if seed % 3 == 2 {
            schedule.restart_without_store(random);
            return schedule;
        }
        schedule.nodes = 2 + random.up_to(1) as usize;
        let last = random.up_to(schedule.nodes as u64 - 1) as usize;
        let others: Vec<usize> = (0..schedule.nodes).filter(|&node| node != last).collect();
        let mut at = QUIET_TIME;
        for &node in &others {
            at += ms(random, 0, 3_000);
            // A node that leaves hands over first. It does not know what others accept afterwards either.
            let leaves = random.happens(0.3);
            schedule.add(if leaves { Fault::Leave(node) } else { Fault::Kill(node) }, at);
        }
        at += ms(random, 5_000, 9_000);
        schedule.add(Fault::Kill(last), at);
        if seed % 3 == 1 {
            schedule.add(Fault::DamageJournal(others[0]), at);
        }
        for &node in &others {
            at += ms(random, 100, 2_000);
            schedule.add(Fault::Start(node), at);
        }
        at += ms(random, 6_000, 12_000);
        schedule.add(Fault::Start(last), at);
        schedule.heals_at = at + ms(random, 500, 4_000);
        schedule
    }

    /// Generates a schedule of two regions. It has faults of all kinds, and those of whole regions: cuts between them and the loss of one.
    /// In one of three seeds, the second region gets its events only from the first, and is erased.
    pub fn with_regions(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0x2E61);
        let random = &mut random;
        let is_erased = seed.is_multiple_of(3);
        let mut schedule = Self {
            scenario: Scenario::Regions,
            regions: 2,
            receiving_regions: if is_erased { 1 } else { 2 },
            nodes: 4 + random.up_to(2) as usize,
            coordinators: 2,
            steps: Vec::new(),
            ..Self::of(seed)
        };
        let during_faults = |random: &mut Random| QUIET_TIME + ms(random, 0, FAULT_TIME.as_millis() as u64);
        if schedule.joining > 0 {
            schedule.add(Fault::Start(schedule.nodes), during_faults(random));
        }
        for _ in 0..random.up_to(5) {
            let at = during_faults(random);
            schedule.inject_faults(random, at);
        }
        for _ in 0..1 + random.up_to(1) {
            let at = during_faults(random);
            schedule.inject_region_fault(random, at);
        }
        if is_erased {
            let at = during_faults(random);
            schedule.add(Fault::EraseRegion(1), at);
            schedule.add(Fault::StartAll, at + ms(random, 300, 9_000));
        }
        schedule.steps.sort_by_key(|step| step.at);
        // Answers are checked while the regions catch up.
        schedule.heals_at = schedule.steps.last().map_or(QUIET_TIME, |step| step.at) + ms(random, 500, 8_000);
        schedule
    }

    /// Adds a fault of a whole region, and its end. It may last longer than buckets stay in journals.
    fn inject_region_fault(&mut self, random: &mut Random, at: Duration) {
        let region = random.up_to(1) as usize;
        let after = at + ms(random, 1_000, 20_000);
        if random.happens(0.4) {
            self.add(Fault::LoseRegion(region), at);
            return self.add(Fault::StartAll, after);
        }
        self.add(Fault::CutRegion(region, 1 - region), at);
        if random.happens(0.7) {
            self.add(Fault::CutRegion(1 - region, region), at);
        }
        self.add(Fault::Heal, after);
    }

    fn restart_without_store(&mut self, random: &mut Random) {
        self.nodes = 3;
        // Committed buckets leave memory at once, so that answers need the store.
        self.keep = Duration::ZERO;
        self.before_end = ms(random, 2_000, 8_000);
        let node = random.up_to(2) as usize;
        let at = QUIET_TIME + self.before_end + self.settle + Duration::from_secs(6);
        self.add(Fault::Kill(node), at);
        self.add(Fault::Store(Some(node), Faults { away: true, ..Faults::default() }), at);
        let start = at + ms(random, 4_000, 6_000);
        self.add(Fault::Start(node), start);
        let require = start + Duration::from_secs(12);
        self.add(Fault::RequireCompleteAnswers(Duration::from_secs(8)), require);
        self.heals_at = require + Duration::from_secs(8);
    }

    fn add(&mut self, what: Fault, at: Duration) {
        self.steps.push(Step { at, what });
    }

    /// Adds a random fault that starts at this time, and its end.
    fn inject_faults(&mut self, random: &mut Random, at: Duration) {
        let node = random.up_to(self.nodes as u64 + self.joining as u64 - 1) as usize;
        let after = at + ms(random, 300, 9_000);
        match random.up_to(19) {
            0 | 1 => {
                self.add(Fault::Kill(node), at);
                self.add(Fault::Start(node), after);
            }
            2 | 3 => {
                self.add(Fault::LosePower(node), at);
                self.add(Fault::Start(node), after);
            }
            4 => {
                self.add(Fault::LoseAllPower, at);
                self.add(Fault::StartAll, after);
            }
            5 => self.add(Fault::Pause(node, ms(random, 100, 1_500)), at),
            6 => self.add(Fault::Pause(node, ms(random, 2_500, 9_000)), at),
            7 => {
                self.add(Fault::Slow(node, ms(random, 30, 300)), at);
                self.add(Fault::Slow(node, Duration::ZERO), after);
            }
            8 => {
                self.add(Fault::Isolate(node), at);
                self.add(Fault::Heal, after);
            }
            9 | 10 => {
                let some = self.some_nodes(random);
                self.add(Fault::Cut(some), at);
                self.add(Fault::Heal, after);
            }
            11 => {
                let some = self.some_nodes(random);
                self.add(Fault::CutOneWay(some), at);
                self.add(Fault::Heal, after);
            }
            12 => {
                self.add(Fault::Links(bad_links(random)), at);
                self.add(Fault::Links(self.links.clone()), after);
            }
            13 => {
                self.add(Fault::LinksOf(node, slow_links(random)), at);
                self.add(Fault::LinksOf(node, self.links.clone()), after);
            }
            14 => {
                let ahead_ms = random.up_to(2_000) as i64 - 1_000;
                let by = if random.happens(0.2) { 20 } else { 1 };
                self.add(Fault::Skew(node, ahead_ms * by), at);
                if random.happens(0.5) {
                    self.add(Fault::Skew(node, 0), after);
                }
            }
            15 => {
                let target = random.happens(0.5).then_some(node);
                self.add(Fault::Store(target, bad_store(random)), at);
                self.add(Fault::Store(target, Faults::default()), after);
            }
            16 => {
                self.add(Fault::Disk(node, bad_disk(random)), at);
                self.add(Fault::Disk(node, DiskFaults::default()), after);
            }
            17 | 18 => {
                self.add(Fault::Leave(node), at);
                if random.happens(0.5) {
                    self.add(Fault::Start(node), after + Duration::from_secs(4));
                }
            }
            _ => {
                let one = random.up_to(self.coordinators as u64 - 1) as usize;
                self.add(Fault::KillCoordinator(one), at);
                self.add(Fault::StartCoordinator(one), after);
            }
        }
    }

    /// Returns some of the nodes, at least one but not all.
    fn some_nodes(&self, random: &mut Random) -> Vec<usize> {
        let all = self.nodes + self.joining;
        let count = 1 + random.up_to(all as u64 - 2) as usize;
        let first = random.up_to(all as u64 - 1) as usize;
        (0..count).map(|at| (first + at) % all).collect()
    }
}

fn ms(random: &mut Random, from: u64, to: u64) -> Duration {
    Duration::from_millis(from + random.up_to(to - from))
}

/// Returns a network that loses, duplicates and delays datagrams.
fn bad_links(random: &mut Random) -> LinkQuality {
    let most = Duration::from_millis(2 + random.up_to(25));
    let share = |random: &mut Random| random.up_to(60) as f64 / 1000.0;
    LinkQuality {
        latency: Duration::from_micros(300)..most,
        loss: share(random),
        duplicates: share(random),
        stragglers: share(random),
    }
}

fn slow_links(random: &mut Random) -> LinkQuality {
    let least = Duration::from_millis(20 + random.up_to(200));
    LinkQuality {
        latency: least..least * 2,
        loss: random.up_to(200) as f64 / 1000.0,
        duplicates: 0.05,
        stragglers: 0.1,
    }
}

fn bad_store(random: &mut Random) -> Faults {
    match random.up_to(4) {
        0 => Faults { away: true, ..Faults::default() },
        3 => Faults { is_unmounted: true, ..Faults::default() },
        1 => Faults { error_share: 0.3, lost_reply_share: 0.3, ..Faults::default() },
        2 => Faults { lost_reply_share: 0.2, already_exists_after_success: 0.5, ..Faults::default() },
        _ => Faults {
            slow: Some(Duration::from_millis(50)..Duration::from_millis(100 + random.up_to(2_500))),
            error_share: 0.1,
            ..Faults::default()
        },
    }
}

fn bad_disk(random: &mut Random) -> DiskFaults {
    let usual = DiskFaults::default();
    match random.up_to(5) {
        0 => DiskFaults { capacity_bytes: Some(random.up_to(60_000)), ..usual },
        1 => DiskFaults { failing_writes: 0.1, ..usual },
        2 => DiskFaults { failing_syncs: 0.1, ..usual },
        3 => DiskFaults { is_dead: true, ..usual },
        4 => DiskFaults { is_stalled: true, ..usual },
        _ => DiskFaults { takes: Duration::from_millis(20)..Duration::from_millis(900), ..usual },
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "seed {}: {} regions, {} nodes, {} joining later, {} owners of each of {} shards, {} coordinators",
            self.seed,
            self.regions,
            self.nodes,
            self.joining,
            self.replication,
            self.shards,
            self.coordinators
        )?;
        writeln!(
            f,
            "  a bucket ends after {:?}; settles {:?}, backup after {:?}, kept {:?}, {:?}",
            self.before_end, self.settle, self.backup_flush, self.keep, self.links
        )?;
        for step in &self.steps {
            writeln!(f, "  {:>7.3} s  {:?}", step.at.as_secs_f64(), step.what)?;
        }
        writeln!(f, "  {:>7.3} s  all faults end", self.heals_at.as_secs_f64())
    }
}
