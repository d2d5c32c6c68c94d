//! Other regions, as nodes and coordinators see them.
//!
//! Regions share no gossip and no store. A member of one region calls the nodes of another with its own certificate.

mod protocol;
mod watcher;

pub use protocol::{add_protocol, check_protocol};
pub use watcher::{RegionContact, RegionWatcher};

use crate::net::link::Connect;
use crate::settings::{Flag, values};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::region::{RegionName, RegionNameError, SiteBindings};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::web::canonical;

const REGIONS: &str = "Regions (the same on all members)";
/// Most regions. Each node follows all others.
const MAX_REGIONS: usize = 8;
/// Smallest bandwidth. With less, one large block would delay new events for too long.
const MIN_BANDWIDTH: u64 = 64 << 10;

crate::settings! {
    /// Settings of a cluster that is one of several regions.
    #[derive(Clone, Debug)]
    pub struct RegionConfig {
        /// Name of this cluster's region, if other regions hold the same events
        ///
        /// Each region is a cluster with its own seeds and its own store.
        pub region: Option<RegionName> => Flag::new("NAME", str::parse::<RegionName>).optional().example("eu").under(REGIONS),

        /// Nodes of the other regions, as region=host:port, separated by commas
        ///
        /// One node of a region names the others; give two, in case it is down. Entries of the own region are ignored, so all regions can
        /// have the same list. Only the regions in this list get events from this one.
        pub region_nodes: Vec<(RegionName, String)>
            => Flag::new("REGION=HOST:PORT", region_node).list().example("us=n1.us.example:7100,us=n2.us.example:7100").under(REGIONS),

        /// Sites whose events never leave a region, as site=region; the same in all regions
        ///
        /// Other regions refuse the events and queries of such a site. The table of a site can have region = "eu" instead.
        pub site_region: Vec<(String, RegionName)> => Flag::new("SITE=REGION", site_region).list().example("example.de=eu").under(REGIONS),

        /// Bytes per second that a node sends to each other region, at least 64KiB
        ///
        /// A higher limit fills a new or returning region sooner. Keep the sum of all nodes below the capacity of the link.
        pub region_bandwidth: u64 = 10 << 20 => Flag::size().parser(bandwidth).under(REGIONS),

        /// Age up to which a complete answer may lack events that another region has accepted
        ///
        /// Events usually arrive within a second. If a node is further behind, its answers are partial.
        pub region_lag: Duration = Duration::from_secs(5) => Flag::timeout().under(REGIONS),
    }
}

/// Settings of regions that contradict each other.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegionConfigError {
    /// Name the region.
    #[error("region_nodes and site_region need the name of this cluster's region: give --region")]
    Unnamed,
    /// Remove regions.
    #[error("region_nodes names more than {MAX_REGIONS} regions: give all nodes of a region the same name")]
    TooMany,
    /// Correct the name, or list the region.
    #[error("site_region binds {site} to {region}, which is neither --region nor in --region-nodes")]
    UnknownRegion {
        /// The site.
        site: String,
        /// Its region.
        region: RegionName,
    },
    /// Remove one of the bindings.
    #[error("site_region binds {0} to two regions: remove one")]
    BoundTwice(String),
}

impl RegionConfig {
    /// Checks the settings against each other.
    ///
    /// # Errors
    /// See [`RegionConfigError`].
    pub fn validate(&self) -> Result<(), RegionConfigError> {
        if self.region.is_none() && !(self.region_nodes.is_empty() && self.site_region.is_empty()) {
            return Err(RegionConfigError::Unnamed);
        }
        if self.region_nodes.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len() > MAX_REGIONS {
            return Err(RegionConfigError::TooMany);
        }
        let bindings = self.bindings();
        for (site, region) in &self.site_region {
            if self.region.as_ref() != Some(region)
                && self.region_nodes.iter().all(|(name, _)| name != region)
            {
                return Err(RegionConfigError::UnknownRegion { site: site.clone(), region: region.clone() });
            }
            if bindings.region_of(site) != Some(region) {
                return Err(RegionConfigError::BoundTwice(site.clone()));
            }
        }
        Ok(())
    }

    /// Returns the name of the own region as on the wire: empty without regions.
    pub fn name(&self) -> &str {
        self.region.as_ref().map_or("", RegionName::as_str)
    }

    /// Returns the bound sites of all regions.
    pub fn bindings(&self) -> SiteBindings {
        self.site_region.iter().cloned().collect()
    }

    /// Returns a watcher for each other region. The caller runs them.
    pub fn watchers(&self, shards: ShardCount, connect: &Arc<dyn Connect>) -> Vec<RegionWatcher> {
        let mut addresses: BTreeMap<&RegionName, Vec<String>> = BTreeMap::new();
        for (name, address) in self.region_nodes.iter().filter(|(name, _)| self.region.as_ref() != Some(name))
        {
            addresses.entry(name).or_default().push(address.clone());
        }
        let watcher = |(name, addresses): (&RegionName, _)| {
            RegionWatcher::new(name.clone(), addresses, shards, self.bindings(), Arc::clone(connect))
        };
        addresses.into_iter().map(watcher).collect()
    }
}

fn region_name(text: &str) -> Result<RegionName, String> {
    text.parse().map_err(|error: RegionNameError| error.to_string())
}

fn region_node(text: &str) -> Result<(RegionName, String), String> {
    let (region, address) =
        text.split_once('=').ok_or("write region=host:port, like us=n1.us.example:7100")?;
    Ok((region_name(region)?, values::host_port(address)?))
}

fn site_region(text: &str) -> Result<(String, RegionName), String> {
    let (site, region) = text.split_once('=').ok_or("write site=region, like example.de=eu")?;
    let site = canonical::site(site)
        .map_err(|_| format!("{site:?} is not a site: give a host name, like example.de"))?;
    Ok((site.into_owned(), region_name(region)?))
}

fn bandwidth(text: &str) -> Result<u64, String> {
    let bytes = values::size(text)?;
    if bytes < MIN_BANDWIDTH {
        return Err(format!("{text} is too little: give at least {}", values::size_text(MIN_BANDWIDTH)));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::link::Dialer;

    fn config(region: &str, nodes: &[&str], sites: &[&str]) -> RegionConfig {
        RegionConfig {
            region: region.parse().ok(),
            region_nodes: nodes.iter().map(|node| region_node(node).unwrap()).collect(),
            site_region: sites.iter().map(|site| site_region(site).unwrap()).collect(),
            ..RegionConfig::default()
        }
    }

    #[test]
    fn all_regions_can_have_the_same_list_of_nodes() {
        let config = config("eu", &["eu=a:1", "us=b:1", "us=c:1"], &["A.example=eu", "b.example=us"]);
        assert_eq!(config.validate(), Ok(()));
        let watchers = config.watchers(ShardCount::DEFAULT, &(Arc::new(Dialer::default()) as _));
        assert_eq!(watchers.iter().map(|watcher| watcher.name().as_str()).collect::<Vec<_>>(), ["us"]);
        assert!(config.bindings().is_bound("a.example"));
    }

    #[test]
    fn contradictions_name_their_flags() {
        let error = |config: RegionConfig| config.validate().unwrap_err().to_string();
        assert!(error(config("", &["us=b:1"], &[])).contains("give --region"));
        assert!(error(config("eu", &["us=b:1"], &["a.example=ue"])).contains("binds a.example to ue"));
        assert!(
            error(config("eu", &["us=b:1"], &["a.example=eu", "www.a.example=us"])).contains("two regions")
        );
        let many: Vec<String> = (0..9).map(|region| format!("r{region}=b:1")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        assert!(error(config("eu", &many, &[])).contains("more than 8 regions"));
        assert!(region_node("us=https://b:1").unwrap_err().contains("host:port"));
        assert!(site_region("*=eu").unwrap_err().contains("is not a site"));
        assert!(bandwidth("1KiB").unwrap_err().contains("64KiB"));
    }
}
