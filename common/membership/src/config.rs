//! Settings of a member, and the dependencies that membership is given.

use crate::cluster_config::ClusterConfig;
use crate::metrics::MembershipMeter;
use crate::wire::key::ClusterKey;
use crate::wire::plain_text::{MAX_ADDRESS_BYTES, MAX_CLUSTER_BYTES, MAX_VERSION_BYTES, is_plain};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{NodeId, Role, Zone};
use tidemark_model::data::time::Clock;
use tidemark_server::net::datagrams::Datagrams;

/// Intervals and timeouts of gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Interval between two probes of other members. A shorter one detects failures sooner, and sends more.
    pub probe_every: Duration,
    /// Time after which other members are asked to probe as well. Less than half of `probe_every`.
    pub probe_timeout: Duration,
    /// Time that a member has to refute a failed probe. A longer one tolerates longer pauses; a shorter one detects failures sooner.
    pub suspect_for: Duration,
    /// Time that a member keeps its shards after it did not refute: it may only have paused.
    pub doubt_for: Duration,
    /// Interval between announcements to a seed. They never stop, so that two halves of a cluster that forgot each other meet again.
    pub announce_every: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            // With 400 ms, one crash in a hundred is detected by all members only after more than 3.5 s.
            probe_every: Duration::from_millis(300),
            probe_timeout: Duration::from_millis(120),
            suspect_for: Duration::from_millis(1200),
            doubt_for: Duration::from_secs(1),
            announce_every: Duration::from_secs(5),
        }
    }
}

/// Settings of a member.
#[derive(Clone, Debug)]
pub struct MembershipConfig {
    /// Name of the member, unique in the cluster.
    pub id: NodeId,
    /// Node or coordinator.
    pub role: Role,
    /// Failure domain, for instance a rack or a region.
    pub zone: Option<Zone>,
    /// Address of its services for other members, `host:port`.
    pub address: String,
    /// Address of its gossip for other members.
    pub gossip: SocketAddr,
    /// Gossip addresses of members to contact first, `host:port`. Names are resolved each time. The member's own address may be
    /// among them.
    pub seeds: Vec<String>,
    /// Settings that all members must agree on.
    pub cluster: ClusterConfig,
    /// Key that seals datagrams.
    pub key: ClusterKey,
    /// Intervals and timeouts.
    pub timing: Timing,
    /// Folder in which the member persists its incarnation and the nodes that it knows. Without a folder, the time of day
    /// replaces the stored incarnation.
    pub folder: Option<PathBuf>,
    /// Version of the program.
    pub version: String,
}

/// Dependencies of membership. A simulation replaces them.
#[derive(Clone)]
pub struct MembershipParts {
    /// Time of day. A later start gets a larger incarnation from it.
    pub clock: Arc<dyn Clock>,
    /// Socket for gossip.
    pub datagrams: Arc<dyn Datagrams>,
    /// Metrics of this member.
    pub meter: MembershipMeter,
    /// Seed of all random numbers: random in production, chosen in a simulation.
    pub seed: u64,
}

impl fmt::Debug for MembershipParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MembershipParts").finish_non_exhaustive()
    }
}

/// Reason for which membership did not start. Nothing was sent.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Give an address of this machine and a port.
    #[error("other members cannot reach gossip at {0}: give an address of this machine, and a port")]
    Unreachable(SocketAddr),
    /// Give `host:port` in at most 128 visible ASCII characters.
    #[error("invalid member address {0:?}: give host:port in at most {MAX_ADDRESS_BYTES} ASCII characters")]
    Address(String),
    /// Give at most 32 visible ASCII characters.
    #[error("invalid version {0:?}: give at most {MAX_VERSION_BYTES} ASCII characters")]
    Version(String),
    /// Give 1 to 64 visible ASCII characters.
    #[error("invalid cluster name {0:?}: give 1 to {MAX_CLUSTER_BYTES} ASCII characters")]
    Cluster(String),
    /// Write the seed as `host:port`.
    #[error("invalid seed {0:?}: give host:port of a member's gossip")]
    Seed(String),
    /// Correct the timing.
    #[error(
        "invalid timing: no duration may be zero, and probe_timeout must be less than half of probe_every"
    )]
    Timing,
    /// Make the folder writable, or choose another one.
    #[error("cannot store membership in {folder}")]
    Folder {
        /// The folder.
        folder: PathBuf,
        /// Error of the operating system.
        #[source]
        source: std::io::Error,
    },
}

impl MembershipConfig {
    pub(crate) fn validate(&self) -> Result<(), StartError> {
        if self.gossip.port() == 0 || self.gossip.ip().is_unspecified() {
            return Err(StartError::Unreachable(self.gossip));
        }
        if !has_port(&self.address) || !is_plain(&self.address, MAX_ADDRESS_BYTES) {
            return Err(StartError::Address(self.address.clone()));
        }
        if !is_plain(&self.version, MAX_VERSION_BYTES) {
            return Err(StartError::Version(self.version.clone()));
        }
        if self.cluster.name.is_empty() || !is_plain(&self.cluster.name, MAX_CLUSTER_BYTES) {
            return Err(StartError::Cluster(self.cluster.name.clone()));
        }
        if let Some(seed) = self.seeds.iter().find(|seed| !has_port(seed)) {
            return Err(StartError::Seed(seed.clone()));
        }
        let t = &self.timing;
        let times = [t.probe_every, t.probe_timeout, t.suspect_for, t.announce_every];
        if times.iter().all(|time| !time.is_zero()) && t.probe_timeout * 2 < t.probe_every {
            Ok(())
        } else {
            Err(StartError::Timing)
        }
    }
}

/// Returns `true` if a text has the form `host:port`. The host is resolved later, and may change.
fn has_port(text: &str) -> bool {
    let parts = text.rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0))
}
