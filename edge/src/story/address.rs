//! Parameters that name the page of an event, and the page before it.
//!
//! A referrer comes without its canonical link. So the edge remembers the addresses whose link has told something else than the address alone.

use crate::post::PostedEvent;
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;
use tidemark_model::data::web::canonical::{self, KeepParams, PageParameters};

/// At this number the addresses are forgotten. The parameters of one have at most 2 KB, and mostly a few bytes.
const MAX_ADDRESSES: usize = 10_000;

static ALL_PARAMETERS: LazyLock<KeepParams> = LazyLock::new(KeepParams::all);

impl PostedEvent<'_> {
    /// Returns the address of the event with only the parameters that name its page.
    pub(super) fn page_address(&self) -> Cow<'_, str> {
        let page = self.url.split(['?', '#']).next().unwrap_or_default();
        PageParameters::new(&self.url, &self.canonical).add_to(page.into())
    }
}

/// Parameters of recent pages, by a hash of site and address.
#[derive(Default)]
pub(crate) struct RecentAddresses {
    hasher: RandomState,
    parameters: Mutex<HashMap<u64, PageParameters>>,
}

impl RecentAddresses {
    /// Returns the parameters that name the page of an event, and remembers them for the links on that page.
    pub(crate) fn for_page(&self, event: &PostedEvent<'_>, site: &str) -> PageParameters {
        let named = PageParameters::new(&event.url, &event.canonical);
        if !event.canonical.is_empty()
            && let Some(key) = self.key(&event.url, site)
        {
            let is_obvious = named == PageParameters::new(&event.url, "");
            let mut recent = self.parameters.lock();
            if is_obvious {
                recent.remove(&key);
            } else {
                if recent.len() == MAX_ADDRESSES {
                    recent.clear();
                }
                recent.insert(key, named.clone());
            }
        }
        named
    }

    /// Returns the parameters that name the page of a referrer.
    pub(crate) fn for_referrer(&self, referrer: &str, site: &str) -> PageParameters {
        let remembered = self.key(referrer, site).and_then(|key| self.parameters.lock().get(&key).cloned());
        remembered.unwrap_or_else(|| PageParameters::new(referrer, ""))
    }

    /// Returns `None` for an address without parameters.
    fn key(&self, address: &str, site: &str) -> Option<u64> {
        let page = address.contains('?').then(|| canonical::url(site, address, &ALL_PARAMETERS))?.ok()?.url;
        page.contains('?').then(|| self.hasher.hash_one((site, &page)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_memory_starts_again() {
        let recent = RecentAddresses::default();
        recent.parameters.lock().extend((0..MAX_ADDRESSES as u64).map(|key| (key, PageParameters::NONE)));
        let event =
            PostedEvent { url: "/a?b=1".into(), canonical: "/a?b=1".into(), ..PostedEvent::default() };
        assert_eq!(recent.for_page(&event, "a.example"), recent.for_referrer("/a?b=1", "a.example"));
        assert_eq!(recent.parameters.lock().len(), 1);
    }
}
