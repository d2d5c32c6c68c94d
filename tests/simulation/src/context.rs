//! Simulated services that a process on a host can use.

use crate::disk::SimDisk;
use crate::net::datagrams::SimDatagrams;
use crate::net::link::SimConnect;
use crate::net::serve::serve;
use crate::net::{HostId, Net, Process};
use crate::time::SimClock;
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tidemark_history::store::Store;
use tidemark_history::store::faults::FaultyStore;
use tidemark_journal::{Disk, Journal, JournalConfig, ManualDriver, OpenError, Recovered};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::Clock;
use tidemark_server::net::datagrams::Datagrams;
use tidemark_server::net::link::Connect;
use tidemark_server::net::port::Port;

/// Simulated services of one process. Cheap to clone. Use it only within the host's own process.
#[derive(Clone)]
pub struct HostContext {
    pub(crate) net: Arc<Net>,
    pub(crate) process: Process,
    pub(crate) name: Arc<str>,
    pub(crate) ip: IpAddr,
    pub(crate) seed: u64,
    pub(crate) clock: SimClock,
    pub(crate) disk: SimDisk,
    pub(crate) mounted: Arc<dyn Disk>,
    pub(crate) folder: PathBuf,
    pub(crate) store: FaultyStore,
}

impl HostContext {
    /// Returns the host.
    pub fn id(&self) -> HostId {
        self.process.host
    }

    /// Returns the host's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the address at which other hosts reach a port.
    pub fn address(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.ip, port)
    }

    /// Returns the process's seed. It changes with each start.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the host's clock, which may be wrong.
    pub fn clock(&self) -> Arc<dyn Clock> {
        Arc::new(self.clock.clone())
    }

    /// Returns a connector to other hosts.
    pub fn connect(&self) -> Arc<dyn Connect> {
        Arc::new(SimConnect::new(Arc::clone(&self.net), self.process))
    }

    /// Opens a datagram socket.
    ///
    /// # Errors
    /// If the port is in use.
    pub fn datagrams(&self, port: u16) -> io::Result<Arc<dyn Datagrams>> {
        Ok(Arc::new(SimDatagrams::bind(Arc::clone(&self.net), self.process, port)?))
    }

    /// Returns a port to serve on. Services must be passed to it from within the host's process.
    pub fn port(&self, port: u16) -> Port {
        let net = Arc::clone(&self.net);
        let process = self.process;
        let take = Box::new(move |services| serve(net, process, port, services));
        Port::InMemory { address: self.address(port), take }
    }

    /// Returns the host's disk, with the files below [`folder`](Self::folder).
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.mounted)
    }

    /// Returns the host's folder. It survives the end of processes.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Opens a journal on the host's disk, and runs its writer at the speed of the disk.
    ///
    /// # Errors
    /// As [`Journal::open`].
    pub fn open_journal(
        &self,
        config: JournalConfig,
        shards: ShardCount,
    ) -> Result<(Journal, Recovered), OpenError> {
        let (journal, recovered, driver) = Journal::open_driven(config, shards, self.disk())?;
        self.drive(driver);
        Ok((journal, recovered))
    }

    /// Runs a journal's writer at the speed of the disk, until the journal is closed.
    pub fn drive(&self, driver: ManualDriver) {
        let disk = self.disk.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(disk.draw_delay()).await;
                if disk.is_stalled() {
                    continue;
                }
                if !driver.step() {
                    return;
                }
            }
        });
    }

    /// Returns the store of the host's cluster, as this host accesses it.
    pub fn store(&self) -> Store {
        Store::of(Arc::new(self.store.clone())).with_identity_always_checked()
    }

    /// Writes a line to the trace. Replaces the host's folder by `~`, because its name differs between runs.
    pub fn note(&self, what: fmt::Arguments<'_>) {
        let what = what.to_string().replace(&*self.folder.to_string_lossy(), "~");
        self.net.note(format_args!("{} {what}", self.name));
    }
}

impl fmt::Debug for HostContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.name, self.process)
    }
}
