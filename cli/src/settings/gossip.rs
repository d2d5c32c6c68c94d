//! Settings of membership.

use super::{ClusterSettings, values};
use crate::failure::UsageError;
use crate::process::listen::local_address;
use std::net::{IpAddr, SocketAddr};
use tidemark_membership::{ClusterConfig, ClusterKey};
use tidemark_model::cluster::placement::Replication;
use tidemark_server::settings::Flag;

tidemark_server::settings! {
    /// Settings for finding other members.
    #[derive(Clone, Debug)]
    pub(crate) struct GossipSettings {
        /// Members to contact first, as host:port, separated by commas
        ///
        /// A few members are enough, because each one names the others; all members can have the same list. Host names are resolved
        /// repeatedly. A node without seeds starts a new cluster, which other members can join.
        pub(crate) seeds: Vec<String>
            => Flag::new("HOST:PORT", values::host_port).list().example("10.0.0.1:7100,10.0.0.2:7100,10.0.0.3:7100").under("Membership"),

        /// Address for gossip (UDP), IP:PORT [default: the address of --listen, or of --http for a coordinator]
        pub(crate) gossip: Option<SocketAddr> => Flag::address().optional().example("0.0.0.0:7100").under("Membership"),

        /// Address at which other members reach this one, IP:PORT [default: the address of its listener]
        ///
        /// Required if the member listens on all interfaces (0.0.0.0) and has seeds. Gossip uses the same IP address.
        pub(crate) advertise: Option<SocketAddr> => Flag::address().optional().example("10.0.0.1:7100").under("Membership"),

        /// Name of the cluster, the same on all members; it separates clusters of one network
        pub(crate) cluster: String = "tidemark".to_owned()
            => Flag::new("NAME", values::cluster_name).format(String::clone).under("Membership"),

        /// Secret that encrypts gossip, the same on all members [default: derived from the cluster's name]
        ///
        /// At least 16 characters. Only members with the secret can join or read gossip. Without a secret, everyone who knows the cluster's
        /// name can. Prefer the environment or the configuration file: other users of the machine can see flags.
        pub(crate) cluster_key: Option<String>
            => Flag::new("TEXT", values::secret_key).optional().secret().example("at least sixteen random characters").under("Membership"),

        /// Number of nodes that own each shard, the same on all members
        ///
        /// All but one of them may fail without loss or partial answers. Each owner costs about as much as the first one.
        pub(crate) replication: Replication = Replication::DEFAULT
            => Flag::new("COUNT", values::replication).format(ToString::to_string).under("Membership"),
    }
}

impl GossipSettings {
    /// Returns the settings that must be the same on all members.
    ///
    /// # Errors
    /// If the schema is invalid.
    pub(crate) fn cluster_config(&self, cluster: &ClusterSettings) -> Result<ClusterConfig, UsageError> {
        Ok(ClusterConfig {
            name: self.cluster.clone(),
            shards: cluster.shards,
            replication: self.replication,
            schema: cluster.schema()?.fingerprint(),
        })
    }

    /// Checks that gossip on this address is encrypted with a secret.
    ///
    /// # Errors
    /// If gossip is reachable over a network, and there is no secret.
    pub(crate) fn check(&self, listens: SocketAddr) -> Result<(), UsageError> {
        let gossip = self.gossip.unwrap_or(listens);
        if gossip.ip().is_loopback() || self.cluster_key.is_some() {
            return Ok(());
        }
        Err(UsageError::new(format!(
            "gossip at {gossip} is open to a network, and everyone who knows the cluster's name could join: \
             give --cluster-key, preferably as TIDEMARK_CLUSTER_KEY"
        )))
    }

    pub(crate) fn key(&self) -> ClusterKey {
        match &self.cluster_key {
            Some(text) => ClusterKey::of(text),
            None => ClusterKey::of(&format!("the key of cluster {}", self.cluster)),
        }
    }

    /// Returns the address at which others reach a member that listens here.
    ///
    /// # Errors
    /// If the member listens on all interfaces, has seeds, and advertises no address.
    pub(crate) fn advertised(&self, listens: SocketAddr) -> Result<SocketAddr, UsageError> {
        match self.advertise {
            Some(advertise) if advertise.port() == 0 => Ok(SocketAddr::new(advertise.ip(), listens.port())),
            Some(advertise) => Ok(advertise),
            None if !listens.ip().is_unspecified() => Ok(listens),
            None if self.seeds.is_empty() => Ok(local_address(listens)),
            None => Err(UsageError::new(format!(
                "advertise is not set: {listens} is every interface, but other members need one address of this member; \
                 give --advertise IP:{}",
                listens.port()
            ))),
        }
    }

    /// Returns the address for gossip next to a port that is open, and if any other port may be used instead.
    pub(crate) fn listens(&self, beside: SocketAddr, beside_was_any: bool) -> (SocketAddr, bool) {
        match self.gossip {
            Some(gossip) => (gossip, false),
            None => (beside, beside_was_any),
        }
    }

    /// Returns the address at which others reach gossip on this port.
    pub(crate) fn advertised_gossip(advertised: SocketAddr, gossip: SocketAddr) -> SocketAddr {
        let ip: IpAddr = if gossip.ip().is_unspecified() { advertised.ip() } else { gossip.ip() };
        SocketAddr::new(if ip.is_unspecified() { advertised.ip() } else { ip }, gossip.port())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::node_settings;

    fn gossip(flags: &[&str]) -> GossipSettings {
        node_settings("", flags).gossip
    }

    #[test]
    fn a_member_on_all_interfaces_with_seeds_must_advertise_an_address() {
        let everywhere = "0.0.0.0:7100".parse().unwrap();
        let error = gossip(&["--seeds", "h:1"]).advertised(everywhere).unwrap_err();
        assert!(error.to_string().contains("--advertise IP:7100"), "{error}");
        let said = gossip(&["--seeds", "h:1", "--advertise", "10.0.0.1:0"]).advertised(everywhere).unwrap();
        assert_eq!(said.to_string(), "10.0.0.1:7100");
        assert_eq!(gossip(&[]).advertised(everywhere).unwrap().to_string(), "127.0.0.1:7100");
    }

    #[test]
    fn gossip_uses_the_address_of_the_services_by_default() {
        let beside: SocketAddr = "127.0.0.1:7100".parse().unwrap();
        assert_eq!(gossip(&[]).listens(beside, true), (beside, true));
        let elsewhere = gossip(&["--gossip", "0.0.0.0:7200"]).listens(beside, true);
        assert_eq!(elsewhere, ("0.0.0.0:7200".parse().unwrap(), false));
        let reached = GossipSettings::advertised_gossip("10.0.0.1:7100".parse().unwrap(), elsewhere.0);
        assert_eq!(reached.to_string(), "10.0.0.1:7200");
    }

    #[test]
    fn the_key_derives_from_the_cluster_name_unless_it_is_given() {
        let key = |flags: &[&str]| gossip(flags).key();
        assert!(key(&[]) != key(&["--cluster", "other"]));
        let secret = ["--cluster-key", "sixteen characters"];
        assert!(key(&secret) == key(&[&secret[..], &["--cluster", "other"]].concat()));
    }
}
