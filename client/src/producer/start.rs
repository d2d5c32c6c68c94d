//! Start of a producer: its regions, their first placement, and the tasks for their copies.

use crate::config::ProducerConfig;
use crate::delivery::copies::{self, Copies};
use crate::delivery::delivery_task::{DeliveryParts, DeliveryTask};
use crate::error::ClientError;
use crate::placement::placement_watcher::PlacementWatcher;
use crate::placement::region_routes::RegionRoutes;
use crate::placement::routes::Routes;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_server::net::link::LinkPool;
use tidemark_server::work;

/// Returns a watcher for each region.
pub(super) fn watchers(
    config: &ProducerConfig,
    links: &Arc<LinkPool>,
    seed: u64,
) -> Result<Vec<PlacementWatcher>, ClientError> {
    let first: Vec<String> =
        std::iter::once(&config.address).chain(&config.more_addresses).cloned().collect();
    let watcher = |(region, nodes): (usize, &Vec<String>)| {
        let configured = addresses(nodes)?;
        let seed = !seed ^ region as u64;
        Ok(PlacementWatcher {
            links: Arc::clone(links),
            region,
            configured,
            timeout: config.timeout,
            backoff: config.backoff,
            seed,
        })
    };
    std::iter::once(&first).chain(&config.other_regions).enumerate().map(watcher).collect()
}

/// Returns routes with the placement of the first region that answers. With a known number of shards, none has to.
pub(super) async fn first_routes(
    watchers: &[PlacementWatcher],
    known_shards: Option<ShardCount>,
) -> Result<RegionRoutes, ClientError> {
    let mut routes =
        RegionRoutes(watchers.iter().map(|watcher| Arc::new(Routes::unknown(&watcher.configured))).collect());
    let mut unreachable = None;
    for watcher in watchers {
        match watcher.fetch_first(known_shards).await {
            Ok(placed) => {
                routes.0[watcher.region] = Arc::new(placed);
                return Ok(routes);
            }
            Err(error @ ClientError::Unreachable { .. }) => _ = unreachable.get_or_insert(error),
            Err(error) => return Err(error),
        }
    }
    unreachable.filter(|_| known_shards.is_none()).map_or(Ok(routes), Err)
}

/// Starts a delivery task for the copies of each region, if there are several.
pub(super) async fn start_copies(
    config: &ProducerConfig,
    parts: &DeliveryParts,
    shards: ShardCount,
) -> Result<Copies, ClientError> {
    let regions = if config.other_regions.is_empty() { 0 } else { config.other_regions.len() + 1 };
    let mut spools = Vec::new().into_iter();
    if config.spool.is_some() {
        let config = config.clone();
        let id = parts.producer;
        spools = work::run(move || copies::open_spools(&config, regions, id, shards)).await?.into_iter();
    }
    let mut copies = Copies::default();
    for region in 0..regions {
        let config = copies::config_of(config, region);
        let parts = DeliveryParts { region: Some(region), ..parts.clone() };
        copies.add(&config, DeliveryTask::spawn(&config, parts, spools.next(), Copies::default()));
    }
    Ok(copies)
}

/// Returns configured nodes as `host:port`.
fn addresses(nodes: &[String]) -> Result<Vec<Arc<str>>, ClientError> {
    if nodes.is_empty() {
        return Err(ClientError::Address { address: String::new() });
    }
    let plain = nodes.iter().map(|address| {
        let plain = address.strip_prefix("http://").or_else(|| address.strip_prefix("https://"));
        let plain = plain.map(|rest| rest.trim_end_matches('/'));
        let plain = plain.filter(|rest| rest.contains(':') && !rest.contains('/'));
        plain.map(Arc::from).ok_or_else(|| ClientError::Address { address: address.clone() })
    });
    plain.collect()
}
