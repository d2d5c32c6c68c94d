//! Suggestions for queries of unknown sites.

use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use crate::query::sites::list_sites;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::web::canonical;
use tidemark_model::query::similar::similar;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tokio::time::Instant;

/// Time for which the list of sites is cached.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Time limit for listing the sites. After that, an answer has no suggestions.
const LIST_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) struct SimilarSites {
    peers: Arc<Peers>,
    cache: Mutex<Option<(Instant, Arc<v1::SitesReply>)>>,
}

impl SimilarSites {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        Self { peers, cache: Mutex::default() }
    }

    /// Adds sites with similar names to a complete answer without rows, if the site has no events at all.
    pub(crate) async fn suggest(&self, answer: &mut v1::Answer, site: &str, caller: &Caller) {
        if let Some(sites) = canonical::site_list(site).ok().filter(|sites| canonical::is_site_list(sites)) {
            return self.name_unknown(answer, &sites, caller).await;
        } else if !answer.rows.is_empty() {
            return;
        }
        // After an incomplete answer, a list of the sites would wait for the same nodes again.
        let Some(facts) = answer.facts.as_mut().filter(|facts| facts.complete) else { return };
        let Ok(site) = canonical::site(site) else { return };
        let listing = self.listing().await;
        if listing.complete && !listing.sites.iter().any(|name| *name == site) {
            facts.hints.extend(site.contains(',').then(|| "Put spaces between several sites.".to_owned()));
            let sites = listing.sites.iter().filter(|name| caller.may(Scope::Query, name).is_ok());
            let suggestions = similar(&site, sites.map(String::as_str));
            facts.similar_sites = suggestions.into_iter().map(str::to_owned).collect();
        }
    }

    /// Adds a hint if a site of a list has no events at all. The rows of the others would hide a mistyped name.
    async fn name_unknown(&self, answer: &mut v1::Answer, sites: &str, caller: &Caller) {
        let Some(facts) =
            answer.facts.as_mut().filter(|facts| facts.complete && !matches!(caller, Caller::Link(_)))
        else {
            return;
        };
        let listing = self.listing().await;
        let mut unknown = canonical::listed_sites(sites)
            .filter(|site| listing.sites.binary_search_by(|name| name.as_str().cmp(site)).is_err());
        if let Some(site) = unknown.next().filter(|_| listing.complete) {
            facts.hints.push(format!("{site} has no events: check its spelling."));
        }
    }

    async fn listing(&self) -> Arc<v1::SitesReply> {
        let cached = self.cache.lock().clone();
        if let Some((_, listing)) = cached.filter(|(listed_at, _)| listed_at.elapsed() < CACHE_TTL) {
            return listing;
        }
        let listing = Arc::new(list_sites(&self.peers, &Caller::Member, Deadline::after(LIST_TIMEOUT)).await);
        *self.cache.lock() = Some((Instant::now(), Arc::clone(&listing)));
        listing
    }
}
