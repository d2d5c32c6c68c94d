//! Faults of hosts and links.

use super::World;
use crate::disk::{DiskFaults, SimDisk};
use crate::net::{HostId, HostStatus, LinkQuality};
use crate::store::SharedStore;
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::store::faults::{Faults, FaultyStore};

impl World {
    /// Kills the host's process. Its machine keeps running: it completes pending writes, and refuses connections.
    pub fn kill(&mut self, host: HostId) {
        self.hosts[host.0].disk.detach();
        self.stop(host, HostStatus::Refusing);
    }

    /// Cuts the power of the host's machine. Unsynced data may be lost, and connections time out.
    ///
    /// # Panics
    /// If the host's files cannot be truncated.
    pub fn lose_power(&mut self, host: HostId) {
        self.hosts[host.0].disk.lose_power().expect("the world's folder can be written");
        self.stop(host, HostStatus::Dark);
    }

    /// Kills the process or cuts the power, at random.
    pub fn crash(&mut self, host: HostId) {
        if self.random.happens(0.5) { self.kill(host) } else { self.lose_power(host) }
    }

    fn stop(&mut self, host: HostId, up: HostStatus) {
        self.net.end(host, up);
        self.hosts[host.0].end();
    }

    /// Pauses the host's process for this time, as a signal would. Afterwards, all timers that were due fire at once.
    pub fn pause(&mut self, host: HostId, time: Duration) {
        let until = self.now + time;
        let at = &mut self.hosts[host.0];
        let was_paused = at.paused_until.replace(until).is_some();
        if at.running.is_none() {
            at.paused_until = None;
        } else if !was_paused {
            self.net.set_paused(host, true);
        }
    }

    /// Lets the host run only at this interval, as on a busy processor. Zero: always. Use intervals below the four seconds after which
    /// others consider a host dead: the simulation does not check such hosts.
    pub fn slow(&mut self, host: HostId, every: Duration) {
        let at = &mut self.hosts[host.0];
        at.every = every;
        self.net.note(format_args!("{} runs every {every:?}", at.name));
    }

    /// Sets the offset of the host's clock, in milliseconds.
    pub fn skew(&mut self, host: HostId, ahead_ms: i64) {
        let at = &self.hosts[host.0];
        at.clock.set_ahead_ms(ahead_ms);
        self.net.note(format_args!("{} is {ahead_ms} ms ahead", at.name));
    }

    /// Drops all traffic between two groups of hosts, in both directions.
    pub fn cut(&mut self, these: &[HostId], those: &[HostId]) {
        self.cut_one_way(these, those);
        self.cut_one_way(those, these);
    }

    /// Drops all traffic from one group of hosts to another.
    pub fn cut_one_way(&mut self, from: &[HostId], to: &[HostId]) {
        self.net.set_cut(links(from, to), true);
    }

    /// Cuts the host off from all others.
    pub fn isolate(&mut self, host: HostId) {
        let others: Vec<HostId> = self.hosts().filter(|&other| other != host).collect();
        self.cut(&[host], &others);
    }

    /// Ends all cuts.
    pub fn heal(&mut self) {
        self.net.set_cut(self.net.cuts(), false);
    }

    /// Ends the cuts between two groups of hosts.
    pub fn heal_between(&mut self, these: &[HostId], those: &[HostId]) {
        self.net.set_cut(links(these, those).into_iter().chain(links(those, these)), false);
    }

    /// Sets the quality of the link between two hosts, in both directions.
    pub fn set_link(&mut self, a: HostId, b: HostId, quality: LinkQuality) {
        self.set_link_one_way(a, b, quality.clone());
        self.set_link_one_way(b, a, quality);
    }

    /// Sets the quality of the link from one host to another.
    pub fn set_link_one_way(&mut self, from: HostId, to: HostId, quality: LinkQuality) {
        self.net.lock().0.links.insert((from, to), quality);
    }

    /// Sets the quality of all links that [`set_link`](Self::set_link) has not changed.
    pub fn set_quality(&mut self, quality: LinkQuality) {
        self.net.lock().0.quality = quality;
    }

    /// Returns the host's disk.
    pub fn disk(&self, host: HostId) -> &SimDisk {
        &self.hosts[host.0].disk
    }

    /// Sets the faults of the host's disk.
    pub fn set_disk(&mut self, host: HostId, faults: DiskFaults) {
        let at = &self.hosts[host.0];
        self.net.note(format_args!("{} has a disk with {faults:?}", at.name));
        at.disk.set(faults);
    }

    /// Destroys the host's disk with all its data. After the next call of [`set_disk`](Self::set_disk), the host has an empty disk.
    ///
    /// # Panics
    /// If a file cannot be deleted.
    pub fn lose_disk(&mut self, host: HostId) {
        let at = &self.hosts[host.0];
        self.net.note(format_args!("{} loses its disk", at.name));
        at.disk.lose_files().expect("files of a simulation can be deleted");
        at.disk.set(DiskFaults { is_dead: true, ..DiskFaults::default() });
    }

    /// Deletes all files of a host without a process, as if it were a new machine.
    ///
    /// # Panics
    /// If a file cannot be deleted.
    pub fn erase(&mut self, host: HostId) {
        let at = &self.hosts[host.0];
        self.net.note(format_args!("{} is erased", at.name));
        at.disk.lose_files().expect("files of a simulation can be deleted");
        fs::remove_dir_all(&at.folder).expect("files of a simulation can be deleted");
        fs::create_dir(&at.folder).expect("the world's folder can be written");
    }

    /// Gives these hosts a new, empty store that only they share, from their next processes on.
    pub fn give_new_store(&mut self, hosts: &[HostId]) {
        let store = SharedStore::new(Arc::clone(&self.time));
        for host in hosts {
            self.hosts[host.0].store = store.for_host(self.random.next());
        }
    }

    /// Returns a new, empty store that belongs to no host.
    pub fn new_store(&mut self) -> FaultyStore {
        SharedStore::new(Arc::clone(&self.time)).for_host(self.random.next())
    }

    /// Changes a bit of the host's journal.
    ///
    /// # Panics
    /// If a file of the simulation cannot be changed.
    pub fn damage_journal(&mut self, host: HostId) {
        let at = &self.hosts[host.0];
        self.net.note(format_args!("{} has a bad sector", at.name));
        at.disk.flip_bit().expect("files of a simulation can be changed");
    }

    /// Returns the host's access to the store.
    pub fn store(&self, host: HostId) -> &FaultyStore {
        &self.hosts[host.0].store
    }

    /// Sets the faults of the host's access to the store; `Faults { away: true, .. }` makes it unreachable.
    pub fn set_store(&mut self, host: HostId, faults: Faults) {
        let at = &self.hosts[host.0];
        self.net.note(format_args!("{} has a store with {faults:?}", at.name));
        at.store.set(faults);
    }
}

/// Returns all pairs of two different hosts from both groups.
fn links(from: &[HostId], to: &[HostId]) -> Vec<(HostId, HostId)> {
    let pairs = from.iter().flat_map(|&from| to.iter().map(move |&to| (from, to)));
    pairs.filter(|(from, to)| from != to).collect()
}
