//! Simulated world: hosts, their network, and time.
//!
//! In each tick, due messages are delivered first. Then each host runs until the end of the tick, in the order in which hosts were added.

mod events;

use crate::context::HostContext;
use crate::disk::SimDisk;
use crate::host::{Host, RunningProcess};
use crate::net::{HostId, HostStatus, LinkQuality, Net};
use crate::random::Random;
use crate::store::SharedStore;
use crate::time::{SimClock, Time};
use futures::FutureExt as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tidemark_model::data::time::EventTime;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Settings of a world.
#[derive(Clone, Debug)]
pub struct WorldConfig {
    /// Seed of all random choices.
    pub seed: u64,
    /// Time for which hosts run before messages are delivered again, in whole milliseconds. A shorter tick is more realistic, because each
    /// message takes at least one tick. A longer tick is faster.
    pub tick: Duration,
    /// True time at the start.
    pub start: EventTime,
    /// Default quality of links.
    pub quality: LinkQuality,
    /// Number of trace lines that are kept. The hash covers all lines.
    pub trace_lines: usize,
}

impl WorldConfig {
    /// Ticks of 10 ms from 2026-11-22 10:00 on, a good local network, the latest 10,000 lines.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            tick: Duration::from_millis(10),
            start: EventTime::from_unix_ms(1_795_341_600_000),
            quality: LinkQuality::default(),
            trace_lines: 10_000,
        }
    }
}

/// Simulated world. It must not be used within a runtime.
pub struct World {
    tick: Duration,
    now: Duration,
    checked: Duration,
    time: Arc<Time>,
    net: Arc<Net>,
    hosts: Vec<Host>,
    store: SharedStore,
    /// Generator for faults of hosts. The network and each disk have their own, so that they do not affect each other.
    random: Random,
    seed: u64,
    folder: TempDir,
}

impl World {
    /// Makes a world with this seed and default settings.
    pub fn new(seed: u64) -> Self {
        Self::with(WorldConfig::new(seed))
    }

    /// Makes a world.
    ///
    /// # Panics
    /// If the tick is not a whole number of milliseconds, or temporary files cannot be created.
    pub fn with(config: WorldConfig) -> Self {
        let is_whole = config.tick.as_millis() > 0 && config.tick.subsec_nanos().is_multiple_of(1_000_000);
        assert!(is_whole, "a tick is one or more whole milliseconds: timers are");
        let mut random = Random::new(config.seed);
        let time = Time::new(config.start);
        let net = Net::new(Arc::clone(&time), random.next(), config.trace_lines, config.quality);
        let folder = create_folder().expect("temporary files can be created");
        Self {
            tick: config.tick,
            now: Duration::ZERO,
            checked: Duration::ZERO,
            store: SharedStore::new(Arc::clone(&time)),
            time,
            net,
            hosts: Vec::new(),
            random,
            seed: config.seed,
            folder,
        }
    }

    /// Adds a host without a process.
    pub fn add_host(&mut self, name: &str) -> HostId {
        let (id, ip) = self.net.add(name);
        let folder = self.folder.path().join(name);
        std::fs::create_dir_all(&folder).expect("the world's folder can be written");
        let trash = self.folder.path().join(format!(".{name}.deleted"));
        let disk = SimDisk::new(Arc::clone(&self.time), self.random.fork(), trash)
            .expect("the world's folder can be written");
        self.hosts.push(Host {
            id,
            name: name.into(),
            ip,
            clock: SimClock::new(Arc::clone(&self.time)),
            disk,
            folder,
            store: self.store.for_host(self.random.next()),
            running: None,
            paused_until: None,
            every: Duration::ZERO,
        });
        id
    }

    /// Starts a process on a host without one. It runs until `main` ends, or a fault ends it.
    ///
    /// # Panics
    /// If the host has a process.
    pub fn start<F>(&mut self, host: HostId, main: impl FnOnce(HostContext) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let host = &mut self.hosts[host.0];
        assert!(host.running.is_none(), "{} has a process", host.name);
        let process = self.net.begin(host.id);
        let context = host.context(&self.net, process, xxh3_64_with_seed(host.name.as_bytes(), self.seed));
        let main = main(context);
        host.running = Some(RunningProcess::start(self.now, |runtime| runtime.spawn(main)));
    }

    /// Starts a process on a host whose last one has ended. Same as [`start`](Self::start).
    pub fn restart<F>(&mut self, host: HostId, main: impl FnOnce(HostContext) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.start(host, main);
    }

    /// Runs the world for this time.
    pub fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
    }

    /// Skips this time, as if all machines were suspended. Afterwards, all timers that were due fire at once.
    pub fn skip(&mut self, time: Duration) {
        self.now += time;
        self.time.set(self.now);
    }

    /// Runs the world until the condition holds, or `limit` has passed. The condition is checked between ticks. Returns true if it holds.
    pub fn run_until(&mut self, limit: Duration, mut condition: impl FnMut(&Self) -> bool) -> bool {
        let end = self.now + limit;
        while !condition(self) {
            if self.now >= end {
                return false;
            }
            self.step();
        }
        true
    }

    /// Runs a task in the host's process, while time passes. Returns `None` if the task takes longer than `limit`, or the process ends
    /// first.
    ///
    /// # Panics
    /// If the host has no process, or the task panics.
    pub fn call<T, F>(
        &mut self,
        host: HostId,
        limit: Duration,
        what: impl FnOnce(HostContext) -> F,
    ) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let seed = self.random.next();
        let at = &self.hosts[host.0];
        let running = at.running.as_ref().expect("the host has a process");
        let mut task = running.spawn(what(at.context(&self.net, self.net.process(host), seed)));
        if !self.run_until(limit, |_| task.is_finished()) {
            task.abort();
            return None;
        }
        match (&mut task).now_or_never()? {
            Ok(value) => Some(value),
            Err(failed) => match failed.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The task has ended with its process.
                Err(_) => None,
            },
        }
    }

    fn step(&mut self) {
        let end = self.now + self.tick;
        for host in &mut self.hosts {
            if host.paused_until.is_some_and(|until| until <= self.now) {
                host.paused_until = None;
                self.net.set_paused(host.id, false);
            }
        }
        self.net.deliver();
        if self.now >= self.checked + CHECK_EVERY {
            self.checked = self.now;
            self.net.check_connections();
        }
        for host in &mut self.hosts {
            if host.tick(&self.time, self.now, end) {
                host.disk.detach();
                self.net.end(host.id, HostStatus::Refusing);
                host.end();
            }
        }
        self.now = end;
        self.time.set(end);
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        self.now
    }

    /// Returns the true time.
    pub fn now(&self) -> EventTime {
        self.time.wall()
    }

    /// Returns true if the host has a process.
    pub fn is_running(&self, host: HostId) -> bool {
        self.hosts[host.0].running.is_some()
    }

    /// Returns the hosts in the order in which they were added.
    pub fn hosts(&self) -> impl Iterator<Item = HostId> {
        (0..self.hosts.len()).map(HostId)
    }

    /// Returns a host's name.
    pub fn name(&self, host: HostId) -> &str {
        &self.hosts[host.0].name
    }

    /// Returns the folder with a host's files.
    pub fn folder(&self, host: HostId) -> PathBuf {
        self.hosts[host.0].folder.clone()
    }

    /// Returns the hash of the trace. The same seed and the same calls give the same hash.
    pub fn hash(&self) -> u64 {
        self.net.lock().0.trace.hash()
    }

    /// Returns the latest lines of the trace.
    pub fn trace(&self) -> Vec<String> {
        self.net.lock().0.trace.lines().map(str::to_owned).collect()
    }

    /// Returns a random number for decisions of the scenario.
    pub fn draw(&mut self) -> u64 {
        self.random.next()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the world of seed {} ends at {:?}", self.seed, self.now);
        }
        for host in &mut self.hosts {
            host.abandon();
        }
    }
}

/// Creates a folder for one world, in memory if the system has such a file system.
///
/// Its name depends on the process and not on the seed. If traces of the same seed are equal, no host has sent its own paths to others. A
/// random name would change the keys of hash maps that are created later.
fn create_folder() -> io::Result<TempDir> {
    let shared_memory = Path::new("/dev/shm");
    let parent = if shared_memory.is_dir() { shared_memory.to_owned() } else { std::env::temp_dir() };
    let process = std::process::id();
    for number in 0_u64.. {
        let name = format!("tidemark-simulation-{process}-{number}");
        match tempfile::Builder::new().prefix(&name).rand_bytes(0).tempdir_in(&parent) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => return created,
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}
