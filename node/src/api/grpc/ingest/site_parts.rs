//! Batches of several sites whose first attempt had a token for more or fewer of them.
//!
//! The permitted sites are the scope of a batch, so a repetition with other permissions has other identities.

use super::Inner;
use super::identities::Lookup;
use bytes::Bytes;
use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use tidemark_model::cluster::identity_scope::{IdentityScope, MAX_EXACT_SITES, SiteSet};
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::events::event_ref::site_of;
use tidemark_model::data::web::canonical;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;

/// Sites of a batch whose events share a scope.
pub(super) struct SitePart {
    pub(super) sites: SiteSet,
    /// Scope of an earlier attempt that had these sites, and perhaps others.
    pub(super) earlier_scope: Option<IdentityScope>,
}

impl SitePart {
    /// Returns the events of these sites, and their positions. The first part also has the events without a valid site.
    pub(super) fn select(&self, batch: &EncodedBatch, is_first: bool) -> (EncodedBatch, Vec<u32>) {
        let selected = (0_u32..).zip(batch.events.iter().cloned()).filter(|(_, event)| {
            site_of(event).and_then(site_name).map_or(is_first, |site| self.sites.contains(&*site))
        });
        let (positions, events) = selected.unzip();
        (EncodedBatch { producer: batch.producer.clone(), events, ..*batch }, positions)
    }
}

impl Inner {
    /// Returns the parts of a batch with the blocks `given`; none unless it was sent with other permissions before.
    pub(super) async fn find_site_parts(
        &self,
        producer: ProducerId,
        given: &[BlockId],
        permitted: &SiteSet,
        withheld: SiteSet,
    ) -> Result<Vec<SitePart>, v1::Refusal> {
        let mut earlier = subsets(permitted | &withheld);
        earlier.retain(|sites| !sites.is_disjoint(permitted));
        if earlier.iter().all(|sites| sites == permitted) {
            return Ok(Vec::new());
        }
        let given: Vec<BlockId> =
            given.iter().copied().filter(|id| !id.producer.has_single_events()).collect();
        let ids: Vec<Vec<BlockId>> = earlier
            .iter()
            .map(|sites| IdentityScope::for_batch(producer, sites).row_blocks(&given))
            .collect();
        let known = self.find_identities(&ids.concat(), Lookup::AvailableOwners).await?;
        let mut rest = permitted.clone();
        let mut parts = Vec::new();
        for (sites, ids) in earlier.iter().zip(&ids) {
            if !sites.is_disjoint(&rest) && ids.iter().any(|id| known.contains(id)) {
                let earlier_scope = Some(IdentityScope::for_batch(producer, sites));
                parts.push(SitePart { sites: sites & &rest, earlier_scope });
                rest = &rest - sites;
            }
        }
        if !parts.is_empty() && !rest.is_empty() {
            parts.push(SitePart { sites: rest, earlier_scope: None });
        }
        Ok(parts)
    }
}

/// Returns the sets of sites that another token may have permitted, the largest first. Of many sites, that is only the whole set.
fn subsets(sites: SiteSet) -> Vec<SiteSet> {
    if sites.len() > MAX_EXACT_SITES {
        return vec![sites];
    }
    let mut subsets: Vec<SiteSet> = Vec::new();
    for mask in 1..1_u32 << sites.len() {
        let members = sites.iter().enumerate().filter(|(at, _)| mask >> at & 1 == 1);
        subsets.push(members.map(|(_, site)| site.clone()).collect());
    }
    subsets.sort_by_key(|subset| Reverse(subset.len()));
    subsets
}

/// Returns the valid sites of encoded events.
pub(super) fn sites_in(events: &[Bytes]) -> SiteSet {
    let mut spellings = BTreeSet::new();
    let mut previous = None;
    for event in events {
        let site = site_of(event);
        if site != previous {
            spellings.extend(site);
            previous = site;
        }
    }
    spellings.into_iter().filter_map(site_name).map(Cow::into_owned).collect()
}

/// Returns the canonical name of a site as it was sent; `None` if it is invalid.
pub(super) fn site_name(spelling: &[u8]) -> Option<Cow<'_, str>> {
    canonical::site(std::str::from_utf8(spelling).ok()?).ok()
}
