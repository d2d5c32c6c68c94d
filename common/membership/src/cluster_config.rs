//! Configuration that all members of a cluster share.

use crate::wire::plain_text::{MAX_CLUSTER_BYTES, is_plain};
use serde::{Deserialize, Serialize};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::cluster::protocol::ProtocolNumber;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::fingerprint::SchemaFingerprint;
use xxhash_rust::xxh3::xxh3_64;

/// Name of the only setting that may differ between compatible configurations.
const SCHEMA: &str = "schema";

/// Settings that the members of a cluster must agree on. A member with an incompatible configuration is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterConfig {
    /// Name of the cluster. Keeps several clusters in one network apart.
    pub name: String,
    /// Number of shards.
    pub shards: ShardCount,
    /// Number of owners of each shard.
    pub replication: Replication,
    /// Fingerprint of the schema. Two schemas are compatible if no name has two meanings.
    pub schema: SchemaFingerprint,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Wire {
    cluster: String,
    shards: u32,
    replication: u8,
    /// Eight bytes for each name.
    schema: Vec<u8>,
}

impl From<ClusterConfig> for Wire {
    fn from(config: ClusterConfig) -> Self {
        Self {
            cluster: config.name,
            shards: config.shards.get(),
            replication: config.replication.get(),
            schema: config.schema.to_bytes(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("not a cluster configuration")]
struct InvalidConfig;

impl TryFrom<Wire> for ClusterConfig {
    type Error = InvalidConfig;

    fn try_from(wire: Wire) -> Result<Self, InvalidConfig> {
        let has_name = !wire.cluster.is_empty() && is_plain(&wire.cluster, MAX_CLUSTER_BYTES);
        let shards = ShardCount::new(wire.shards);
        let schema = SchemaFingerprint::from_bytes(&wire.schema);
        match (has_name, shards, Replication::new(wire.replication), schema) {
            (true, Some(shards), Some(replication), Some(schema)) => {
                Ok(Self { name: wire.cluster, shards, replication, schema })
            }
            _ => Err(InvalidConfig),
        }
    }
}

impl ClusterConfig {
    /// Returns a hash that every datagram carries. Different configurations and protocols have different fingerprints.
    pub(crate) fn fingerprint(&self) -> u64 {
        let protocol = ProtocolNumber::OWN.0;
        let mut text = format!("{protocol}\0{}\0{}\0{}\0", self.name, self.shards.get(), self.replication);
        text.push_str(&self.schema.digest().to_string());
        xxh3_64(text.as_bytes())
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        // Serializing into a vector cannot fail.
        postcard::to_vec(&Wire::from(self.clone())).unwrap_or_default()
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes::<Wire>(bytes).ok()?.try_into().ok()
    }

    /// Returns the first setting in which `theirs` is incompatible with this configuration. A name that only one of two schemas has is
    /// compatible.
    pub(crate) fn difference(&self, theirs: &Self) -> Option<ConfigDifference> {
        let settings = [
            ("cluster", self.name.clone(), theirs.name.clone()),
            ("shard count", self.shards.get().to_string(), theirs.shards.get().to_string()),
            ("replication", self.replication.to_string(), theirs.replication.to_string()),
        ];
        let differs = settings.into_iter().find(|(_, ours, theirs)| ours != theirs);
        let differs = differs.map(|(setting, ours, theirs)| ConfigDifference { setting, ours, theirs });
        differs.or_else(|| self.schema_difference(theirs))
    }

    fn schema_difference(&self, theirs: &Self) -> Option<ConfigDifference> {
        let ours = self.schema.conflict(&theirs.schema)?;
        let name = ours.split('=').next().unwrap_or_default();
        let ours = format!("one with {ours}");
        let theirs = format!("one where {name} means something else");
        Some(ConfigDifference { setting: SCHEMA, ours, theirs })
    }
}

/// Setting in which the configurations of two members are incompatible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigDifference {
    /// Name of the setting.
    pub setting: &'static str,
    /// Value of this member.
    pub ours: String,
    /// Value of the other member.
    pub theirs: String,
}

impl ConfigDifference {
    /// Returns `true` if the schemas differ. Compatibility of schemas is not transitive: two that are compatible with a third may be
    /// incompatible with each other.
    pub(crate) fn is_of_schemas(&self) -> bool {
        self.setting == SCHEMA
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use proptest::prelude::*;
    use tidemark_model::data::schema::{Measure, Schema};

    pub(crate) fn config() -> ClusterConfig {
        ClusterConfig {
            name: "test".into(),
            shards: ShardCount::new(64).unwrap(),
            replication: Replication::DEFAULT,
            schema: Schema::default().fingerprint(),
        }
    }

    /// Returns the same configuration with additional measures.
    pub(crate) fn with_measures(lines: &[&str]) -> ClusterConfig {
        let mut measures = Schema::default().measures().to_vec();
        measures.extend(lines.iter().map(|line| line.parse::<Measure>().unwrap()));
        let schema = Schema::new(Schema::default().dimensions().to_vec(), measures).unwrap();
        ClusterConfig { schema: schema.fingerprint(), ..config() }
    }

    #[test]
    fn the_setting_that_differs_is_named_with_both_values() {
        let theirs = ClusterConfig { shards: ShardCount::new(32).unwrap(), ..config() };
        assert_ne!(theirs.fingerprint(), config().fingerprint());
        let difference = config().difference(&theirs).unwrap();
        assert_eq!((difference.setting, &*difference.ours, &*difference.theirs), ("shard count", "64", "32"));
        assert_eq!(config().difference(&config()), None);
    }

    #[test]
    fn an_additional_measure_is_compatible_and_one_with_another_meaning_is_named() {
        let fewer = config();
        let more = with_measures(&["likes=count(like)"]);
        assert_ne!(fewer.fingerprint(), more.fingerprint());
        assert_eq!((fewer.difference(&more), more.difference(&fewer)), (None, None));
        let difference = more.difference(&with_measures(&["likes=count(love)"])).unwrap();
        assert!(difference.is_of_schemas());
        assert_eq!(
            (&*difference.ours, &*difference.theirs),
            ("one with likes=count(like)", "one where likes means something else")
        );
    }

    #[test]
    fn a_configuration_survives_encoding() {
        assert_eq!(ClusterConfig::from_bytes(&config().to_bytes()), Some(config()));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_an_error_or_a_valid_configuration(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            if let Some(config) = ClusterConfig::from_bytes(&bytes) {
                prop_assert!(is_plain(&config.name, MAX_CLUSTER_BYTES));
            }
        }
    }
}
