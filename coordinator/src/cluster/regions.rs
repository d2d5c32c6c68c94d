//! Other regions, which answer and accept events if the own one cannot.

use crate::cluster::peers::Peers;
use futures::future::join_all;
use parking_lot::Mutex;
use std::sync::Arc;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::cluster::region::{RegionName, SiteBindings};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::web::canonical::listed_sites;
use tidemark_model::query::{QueryError, SiteSelection};
use tidemark_proto::v1;
use tidemark_server::net::link::Connect;
use tidemark_server::regions::{RegionConfig, RegionWatcher};

/// Nodes of a region.
#[derive(Clone, Debug)]
pub(crate) struct RegionPeers {
    /// Empty for a cluster without regions.
    pub(crate) name: String,
    pub(crate) peers: Arc<Peers>,
}

#[derive(Debug)]
struct OtherRegion {
    watcher: RegionWatcher,
    /// Created once the region has told its replication.
    peers: Mutex<Option<(Replication, Arc<Peers>)>>,
}

/// The own region and all others.
#[derive(Debug)]
pub(crate) struct Regions {
    pub(crate) own: RegionPeers,
    others: Vec<OtherRegion>,
    bindings: SiteBindings,
    shards: ShardCount,
    connect: Arc<dyn Connect>,
    differences: Mutex<Vec<v1::RegionDifference>>,
}

impl Regions {
    pub(crate) fn new(
        config: &RegionConfig,
        own: Arc<Peers>,
        shards: ShardCount,
        connect: Arc<dyn Connect>,
    ) -> Self {
        let others = config
            .watchers(shards, &connect)
            .into_iter()
            .map(|watcher| OtherRegion { watcher, peers: Mutex::default() });
        Self {
            own: RegionPeers { name: config.name().to_owned(), peers: own },
            others: others.collect(),
            bindings: config.bindings(),
            shards,
            connect,
            differences: Mutex::default(),
        }
    }

    pub(crate) fn has_others(&self) -> bool {
        !self.others.is_empty()
    }

    /// Follows the nodes of the other regions, forever.
    pub(crate) async fn watch(&self) {
        join_all(self.others.iter().map(|region| region.watcher.run())).await;
    }

    /// Returns the other regions that have answered in the last seconds, the nearest first.
    pub(crate) fn reachable(&self) -> Vec<RegionPeers> {
        let mut contacts: Vec<_> =
            self.others.iter().filter_map(|region| Some((region, region.watcher.contact()?))).collect();
        contacts.sort_by_key(|(_, contact)| contact.round_trip);
        contacts.into_iter().map(|(region, contact)| self.peers_of(region, contact.replication)).collect()
    }

    fn peers_of(&self, region: &OtherRegion, replication: Replication) -> RegionPeers {
        let mut cached = region.peers.lock();
        cached.take_if(|(before, _)| *before != replication);
        let (_, peers) = cached.get_or_insert_with(|| {
            (
                replication,
                Arc::new(Peers::new(
                    region.watcher.view(),
                    self.shards,
                    replication,
                    Arc::clone(&self.connect),
                )),
            )
        });
        RegionPeers { name: region.watcher.name().to_string(), peers: Arc::clone(peers) }
    }

    /// Returns the other regions that may be asked about these sites. Partials have hashes of visitors, so they count as events.
    pub(crate) fn reachable_for(&self, sites: &SiteSelection) -> Vec<RegionPeers> {
        let is_bound = match sites.listed() {
            Some(sites) => listed_sites(sites).any(|site| self.bindings.is_bound(site)),
            None => !self.bindings.is_empty(),
        };
        if is_bound { Vec::new() } else { self.reachable() }
    }

    pub(crate) fn bindings(&self) -> &SiteBindings {
        &self.bindings
    }

    /// Refuses a site that is bound to another region. Its answer would be empty here.
    pub(crate) fn check_site(&self, sites: &SiteSelection) -> Result<(), QueryError> {
        for site in sites.listed().into_iter().flat_map(listed_sites) {
            if let Some(region) = self.bindings.region_of(site).map(RegionName::as_str)
                && region != self.own.name
            {
                let message = format!("{site} is bound to region {region}: ask a coordinator there");
                return Err(QueryError::new("site", message));
            }
        }
        Ok(())
    }

    /// Returns the receipts that differ from those of other regions.
    pub(crate) fn differences(&self) -> Vec<v1::RegionDifference> {
        self.differences.lock().clone()
    }

    pub(crate) fn set_differences(&self, differences: Vec<v1::RegionDifference>) {
        *self.differences.lock() = differences;
    }
}
