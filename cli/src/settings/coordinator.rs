//! Settings of `tidemark coordinator`.

use super::access::AccessSettings;
use super::alerts::AlertSettings;
use super::gossip::GossipSettings;
use super::sign_in::SignInSettings;
use super::{ClusterSettings, ConfigFileOption, LogSettings, SiteMultiples, TraceSettings};
use crate::commands::serve::coordinator_extensions;
use crate::failure::UsageError;
use tidemark_coordinator::CoordinatorConfig;
use tidemark_coordinator::query::quotas::SiteQuotas;
use tidemark_model::cluster::member::NodeId;
use tidemark_server::settings::{Flag, Flatten};

tidemark_server::settings! {
    /// Settings of a coordinator.
    #[derive(Clone, Debug)]
    pub(crate) struct CoordinatorSettings {
        pub(crate) sources: ConfigFileOption => Flatten,

        /// Name of the coordinator, unique in the cluster [default: a random name]
        pub(crate) id: Option<NodeId> => Flag::new("NAME", str::parse::<NodeId>).optional().example("c1").under("Cluster"),

        pub(crate) gossip: GossipSettings => Flatten,
        pub(crate) access: AccessSettings => Flatten,
        pub(crate) sign_in: SignInSettings => Flatten,
        pub(crate) cluster: ClusterSettings => Flatten,
        coordinator: CoordinatorConfig => Flatten,
        site_times: SiteMultiples => Flatten,
        pub(crate) alerts: AlertSettings => Flatten,
        pub(crate) log: LogSettings => Flatten,
        pub(crate) trace: TraceSettings => Flatten,
    }
}

impl CoordinatorSettings {
    /// Returns the coordinator's configuration.
    ///
    /// # Errors
    /// If settings contradict each other, or there is no seed.
    pub(crate) fn config(&self) -> Result<CoordinatorConfig, UsageError> {
        if self.gossip.seeds.is_empty() {
            return Err(UsageError::new(
                "a coordinator needs the address of a node: give --seeds host:port,...",
            ));
        }
        self.coordinator.regions.validate().map_err(|error| UsageError::new(error.to_string()))?;
        let quotas = self.coordinator.site_quotas.clone();
        Ok(CoordinatorConfig {
            shards: self.cluster.shards,
            replication: self.gossip.replication,
            schema: self.cluster.schema()?,
            calendars: self.cluster.calendars(),
            site_quotas: SiteQuotas { times: self.site_times.multipliers(), ..quotas },
            extensions: coordinator_extensions(self.alerts.extension()?),
            ..self.coordinator.clone()
        })
    }
}
