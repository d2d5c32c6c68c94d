//! Routes to the clusters of all regions.
//!
//! Invariant: with several regions, a block goes only to a region whose placement is known. Otherwise it could have events that must not go
//! there.

use crate::placement::routes::Routes;
use std::borrow::Cow;
use std::sync::Arc;
use tidemark_model::cluster::region::{RegionName, SiteBindings};
use tidemark_model::data::blocks::block::DecodedBlock;
use tidemark_model::data::blocks::order::order_hash;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::web::canonical;
use tidemark_proto::v1;

/// Routes by region, in the configured order. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RegionRoutes(pub(crate) Vec<Arc<Routes>>);

impl From<Arc<Routes>> for RegionRoutes {
    fn from(routes: Arc<Routes>) -> Self {
        Self(vec![routes])
    }
}

impl RegionRoutes {
    fn placed(&self) -> impl Iterator<Item = &Arc<Routes>> {
        self.0.iter().filter(|routes| routes.shards().is_some())
    }

    /// Returns the first region whose placement is known.
    pub(crate) fn nearest(&self) -> &Routes {
        self.placed().next().unwrap_or(&self.0[0])
    }

    pub(crate) fn shards(&self) -> Option<ShardCount> {
        self.nearest().shards()
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = &Arc<str>> {
        self.0.iter().flat_map(|routes| routes.addresses())
    }

    /// Returns the sites that are bound to other regions than the first one.
    pub(crate) fn foreign_sites(&self) -> SiteBindings {
        self.nearest().bindings().outside(self.0[0].region())
    }

    /// Returns the sites that are bound to none of the configured regions. Empty while one of these has not told its name.
    pub(crate) fn unreachable_sites(&self) -> SiteBindings {
        if self.placed().count() < self.0.len() {
            return SiteBindings::default();
        }
        self.0.iter().fold(self.foreign_sites(), |sites, routes| sites.outside(routes.region()))
    }

    fn has_bindings(&self) -> bool {
        self.0.iter().any(|routes| !routes.bindings().is_empty())
    }

    fn region_of_site(&self, site: &str) -> Option<&RegionName> {
        self.0.iter().find_map(|routes| routes.bindings().region_of(site))
    }

    fn region_of_block(&self, block: &v1::Block) -> Option<&RegionName> {
        let shards = self.shards().filter(|_| self.has_bindings())?;
        let mut decoded = DecodedBlock::default();
        decoded.read(block, shards).ok()?;
        decoded.sites().find_map(|site| self.region_of_site(site))
    }

    /// Returns true if the events of a batch may need separate blocks.
    pub(crate) fn separates_sites(&self) -> bool {
        self.has_bindings() || self.may_refuse_any_site() || self.nearest().token_sites().is_some()
    }

    /// A node refuses a whole block because of one site. Without a placement, its quotas, bindings and the token's sites are unknown.
    fn may_refuse_any_site(&self) -> bool {
        self.shards().is_none() || self.0.iter().any(|routes| routes.has_site_quotas())
    }

    /// Returns a key that is equal for the sites whose events may share a block.
    pub(crate) fn group_of<'a>(&'a self, site: &'a [u8]) -> Option<Cow<'a, str>> {
        let site = canonical::site(std::str::from_utf8(site).ok()?).ok()?;
        let is_forbidden = self.nearest().token_sites().is_some_and(|sites| !sites.contains(&*site));
        if is_forbidden || self.may_refuse_any_site() {
            return Some(site);
        }
        self.region_of_site(&site).map(|region| region.as_str().into())
    }

    /// Returns the regions that a block may be sent to. It waits while there is none.
    pub(crate) fn for_block(&self, block: &v1::Block) -> Cow<'_, [Arc<Routes>]> {
        if self.0.len() == 1 {
            return self.0[..].into();
        }
        let Some(region) = self.region_of_block(block) else { return self.placed().cloned().collect() };
        match self.0.iter().position(|routes| routes.region() == Some(region)) {
            Some(position) => self.0[position..=position].into(),
            // Its region is not configured. The first one refuses it with the remedy.
            None if self.placed().count() == self.0.len() => self.0[..1].into(),
            None => Cow::default(),
        }
    }

    /// Returns the positions of the regions that get a copy of a block that this node has acknowledged.
    pub(crate) fn for_copies(&self, block: &v1::Block, acknowledged_by: &str) -> Vec<usize> {
        // Another region might choose another copy of an order, so it pulls the one that counts.
        if self.0.len() == 1 || self.region_of_block(block).is_some() || order_hash(block).is_some() {
            return Vec::new();
        }
        let lacks = |position: &usize| {
            self.0[*position].addresses().iter().all(|address| **address != *acknowledged_by)
        };
        (0..self.0.len()).filter(lacks).collect()
    }
}
