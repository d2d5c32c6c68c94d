//! Regions: clusters with a store each that hold the same events.

use crate::cluster::member::NodeId;
use crate::data::blocks::block::DecodedBlock;
use crate::data::blocks::slice::BlockPart;
use crate::data::web::canonical::site_name;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use tidemark_proto::v1;

/// Name of a region.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RegionName(NodeId);

impl RegionName {
    /// Returns the name.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl FromStr for RegionName {
    type Err = RegionNameError;

    fn from_str(name: &str) -> Result<Self, RegionNameError> {
        NodeId::new(name).map(Self).map_err(|_| RegionNameError(name.to_owned()))
    }
}

impl fmt::Display for RegionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Text that cannot be the name of a region.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a region name: use 1 to 64 letters, digits, -, _, . and :")]
pub struct RegionNameError(String);

/// Sites whose events stay in one region. A site is bound in all its spellings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteBindings(BTreeMap<String, RegionName>);

impl FromIterator<(String, RegionName)> for SiteBindings {
    fn from_iter<I: IntoIterator<Item = (String, RegionName)>>(bindings: I) -> Self {
        Self(bindings.into_iter().map(|(site, region)| (site_name(&site).into_owned(), region)).collect())
    }
}

impl SiteBindings {
    /// Returns true if no site is bound.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the region that a site is bound to.
    pub fn region_of(&self, site: &str) -> Option<&RegionName> {
        self.0.get(&*site_name(site))
    }

    /// Returns true if a site is bound to any region.
    pub fn is_bound(&self, site: &str) -> bool {
        self.region_of(site).is_some()
    }

    /// Returns the bound sites with their regions.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &RegionName)> {
        self.0.iter().map(|(site, region)| (site.as_str(), region))
    }

    /// Returns the bindings to all regions except this one.
    #[must_use]
    pub fn outside(&self, region: Option<&RegionName>) -> Self {
        let others = self.0.iter().filter(|(_, home)| Some(*home) != region);
        Self(others.map(|(site, home)| (site.clone(), home.clone())).collect())
    }

    /// Removes the events and rejections of bound sites from a part of a block. Returns true if it had any.
    pub fn remove_bound(&self, block: &DecodedBlock, part: &mut BlockPart) -> bool {
        let before = part.events.len() + part.rejected.len();
        let is_bound: Vec<bool> =
            block.pages.iter().map(|page| self.is_bound(block.text(page.site))).collect();
        part.events.retain(|&event| !is_bound[block.page[event as usize] as usize]);
        part.rejected.retain(|rejected| !self.is_bound(&rejected.site));
        part.events.len() + part.rejected.len() < before
    }

    /// Encodes the bindings for the wire.
    pub fn to_wire(&self) -> Vec<v1::SiteBinding> {
        self.0
            .iter()
            .map(|(site, region)| v1::SiteBinding { site: site.clone(), region: region.to_string() })
            .collect()
    }

    /// Decodes the output of [`to_wire`](Self::to_wire). Skips malformed entries.
    pub fn from_wire(wire: &[v1::SiteBinding]) -> Self {
        Self(
            wire.iter()
                .filter_map(|binding| Some((binding.site.clone(), binding.region.parse().ok()?)))
                .collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::blocks::block::BlockId;
    use crate::data::blocks::sharding::ShardCount;
    use crate::data::blocks::split::{SplitRules, split};
    use crate::data::events::event::TimeRules;
    use crate::data::time::EventTime;
    use crate::data::web::canonical::KeepParams;

    fn bound_to_eu(site: &str) -> SiteBindings {
        SiteBindings::from_iter([(site.to_owned(), "eu".parse().unwrap())])
    }

    #[test]
    fn a_site_is_bound_in_both_spellings_and_its_subdomains_are_not() {
        for bindings in [bound_to_eu("a.example"), bound_to_eu("www.a.example")] {
            let sites = ["a.example", "www.a.example", "shop.a.example"];
            assert_eq!(sites.map(|site| bindings.is_bound(site)), [true, true, false]);
            assert_eq!(SiteBindings::from_wire(&bindings.to_wire()), bindings);
            assert!(bindings.outside(Some(&"eu".parse().unwrap())).is_empty());
            assert_eq!(bindings.outside(Some(&"us".parse().unwrap())), bindings);
        }
    }

    #[test]
    fn a_reduced_block_keeps_its_identity_and_no_byte_of_a_bound_site() {
        let event = |site: &str, url: &str| v1::Event {
            site: site.to_owned().into(),
            url: url.to_owned().into(),
            properties: format!(r#"{{"from":"{site}"}}"#).into(),
            ..v1::Event::default()
        };
        let events = vec![
            event("secret.example", "/private"),
            event("open.example", "/"),
            event("secret.example", ""),
        ];
        let batch = v1::EventBatch { producer: vec![1; 16].into(), seq: 7, sealed_at_ms: 1_000, events };
        let shards = ShardCount::new(1).unwrap();
        let rules = SplitRules {
            schema: None,
            keep_params: &KeepParams::default(),
            times: TimeRules::default(),
            shards,
        };
        let block = split(&batch, &rules, EventTime::from_unix_ms(1_000)).unwrap().blocks.remove(0);
        let mut decoded = DecodedBlock::default();
        decoded.read(&block, shards).unwrap();
        let mut part = BlockPart::whole(&decoded);
        assert!(!bound_to_eu("other.example").remove_bound(&decoded, &mut part));
        assert!(bound_to_eu("secret.example").remove_bound(&decoded, &mut part));

        let reduced = part.to_reduced_block(&block, &decoded);
        let bytes = String::from_utf8_lossy(&reduced.columns);
        assert!(!bytes.contains("secret") && !bytes.contains("private"), "{bytes}");
        assert_eq!(BlockId::of(&reduced, shards), BlockId::of(&block, shards));
        assert!(!decoded.is_reduced());
        decoded.read(&reduced, shards).unwrap();
        assert!(decoded.is_reduced());
        assert_eq!(decoded.sites().collect::<Vec<_>>(), ["open.example"]);
    }
}
