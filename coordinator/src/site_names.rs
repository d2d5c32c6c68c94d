//! Canonical names of sites with several spellings: with and without `www.`, and with non-ASCII letters in Unicode or Punycode.
//!
//! Owns: the name under which events of a site are counted and queried, and suggestions for unknown sites.
//! Does not own: the list of sites (`sites`).
//!
//! A site with stored events keeps the spelling of these. A new site counts without `www.`.

use crate::fanout::Deadline;
use crate::peers::Peers;
use crate::sites::list_sites;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tidemark_model::data::canonical;
use tidemark_model::query::similar::similar;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tokio::time::Instant;

/// Time for which the list of sites is cached, if it has another spelling of the requested site.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Time limit for listing the sites. After that, a name is used as given.
const LIST_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of names that are cached from events. Further ones require a list from the nodes.
const MAX_SITES: usize = 100_000;

pub(crate) struct SiteNames {
    peers: Arc<Peers>,
    known: Mutex<KnownSites>,
}

#[derive(Default)]
struct KnownSites {
    sites: BTreeSet<String>,
    is_complete: bool,
    asked: Option<Instant>,
}

impl KnownSites {
    fn spelling_of(&self, site: &str) -> Option<String> {
        self.sites.iter().find(|name| canonical::is_host_of(name, site)).cloned()
    }
}

impl SiteNames {
    pub(crate) fn new(peers: Arc<Peers>) -> Self {
        Self { peers, known: Mutex::default() }
    }

    /// Returns the name under which events of a site are counted, if it differs. Lists the sites at most once for a request that began at `since`.
    async fn other_name(&self, site: &str, since: Instant) -> Option<String> {
        let site = canonical::site(site).ok()?;
        if !has_spellings(&site) {
            return None;
        }
        let is_due = {
            let cache = self.known();
            let is_stale = cache.asked.is_none_or(|asked| {
                asked < since && (asked.elapsed() >= CACHE_TTL || cache.spelling_of(&site).is_none())
            });
            is_stale && !cache.sites.contains(&*site)
        };
        if is_due {
            self.refresh().await;
        }
        let cache = self.known();
        // A node without a reply may have events under the given name.
        if !cache.is_complete || cache.sites.contains(&*site) {
            return None;
        }
        let bare = || site.strip_prefix("www.").filter(|bare| bare.contains('.')).map(str::to_owned);
        cache.spelling_of(&site).or_else(bare)
    }

    /// Lists the sites of all nodes.
    async fn refresh(&self) {
        let listing = list_sites(&self.peers, &Caller::Member, Deadline::after(LIST_TIMEOUT)).await;
        let mut cache = self.known();
        cache.sites.extend(listing.sites);
        (cache.is_complete, cache.asked) = (listing.complete, Some(Instant::now()));
    }

    /// Adds sites with similar names to a complete answer without rows, if the site has no events at all.
    pub(crate) async fn suggest_sites(&self, answer: &mut v1::Answer, site: &str, caller: &Caller) {
        if !answer.rows.is_empty() || site == "*" {
            return;
        }
        // After an incomplete answer, a list of the sites would wait for the same nodes again.
        let Some(facts) = answer.facts.as_mut().filter(|facts| facts.complete) else { return };
        let Ok(site) = canonical::site(site) else { return };
        if self.known().asked.is_none_or(|asked| asked.elapsed() >= CACHE_TTL) {
            self.refresh().await;
        }
        let cache = self.known();
        if cache.is_complete && !cache.sites.contains(&*site) {
            let sites = cache.sites.iter().filter(|name| caller.may(Scope::Query, name).is_ok());
            let suggestions = similar(&site, sites.map(String::as_str));
            facts.similar_sites = suggestions.into_iter().map(str::to_owned).collect();
        }
    }

    fn known(&self) -> MutexGuard<'_, KnownSites> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the site of a query by its canonical name. The name stays as given if the caller may not query the canonical one.
    pub(crate) async fn normalize_query(&self, query: &mut v1::Query, caller: &Caller) {
        self.normalize_site(&mut query.site, Scope::Query, caller).await;
    }

    /// Replaces a site by its canonical name, if the caller has the scope for that.
    pub(crate) async fn normalize_site(&self, site: &mut String, scope: Scope, caller: &Caller) {
        if let Some(name) = self.other_name(site, Instant::now()).await
            && caller.may(scope, &name).is_ok()
        {
            *site = name;
        }
    }

    /// Replaces the sites of events by their canonical names.
    pub(crate) async fn normalize_events(&self, events: &mut [v1::Event]) {
        let since = Instant::now();
        let mut last = (bytes::Bytes::new(), None);
        for event in events {
            if last.0 != event.site {
                let name = std::str::from_utf8(&event.site).unwrap_or_default();
                let other = self.other_name(name, since).await;
                // Events with other spellings may follow before the nodes list this one.
                if has_spellings(name) {
                    let mut cache = self.known();
                    if cache.sites.len() < MAX_SITES {
                        cache.sites.insert(other.clone().unwrap_or_else(|| name.to_lowercase()));
                    }
                }
                last = (event.site.clone(), other.map(bytes::Bytes::from));
            }
            if let Some(name) = &last.1 {
                event.site = name.clone();
            }
        }
    }
}

/// Returns `true` if the site can have another spelling.
fn has_spellings(site: &str) -> bool {
    site.starts_with("www.") || !site.is_ascii() || site.contains("xn--")
}
