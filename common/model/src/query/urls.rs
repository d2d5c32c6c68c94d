//! Filters on URLs.
//!
//! * A whole address selects a page of the site with its host. On other sites it selects only URLs that are stored with that host.
//! * A URL with parameters selects the page with these parameters if senders keep them (`lookup`). Otherwise it loses the parameters that events lose.

mod lookup;
mod pattern;
#[cfg(test)]
mod tests;

pub use lookup::{StoredUrls, UrlLookup};

use super::{Field, Predicate, Query, SiteSelection};
use crate::data::schema::PREVIOUS_URL;
use crate::data::web::canonical::{self, KeepParams};
use crate::data::web::visits::{RECENT_STORY, VISIT_ENTRY, VISIT_STORY};
use pattern::{Anchor, Pattern};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

const REFERRER_URL: &str = "referrer_url";

/// Site that has no host of a real address, so that addresses stay complete.
const NO_SITE: &str = "site.invalid";

/// Condition on a URL that a plain list of names cannot express.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct UrlPredicate {
    pub(super) is_negated: bool,
    on_all_sites: UrlSet,
    /// Further URLs of single sites, by [`host_key`].
    by_site: BTreeMap<String, UrlSet>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct UrlSet {
    names: BTreeSet<String>,
    patterns: Vec<Pattern>,
}

impl UrlSet {
    fn contains(&self, url: &str) -> bool {
        self.names.contains(url) || self.patterns.iter().any(|pattern| pattern.matches(url))
    }
}

impl UrlPredicate {
    pub(super) fn passes(&self, site: Option<&str>, url: &str) -> bool {
        let of_site =
            site.filter(|_| !self.by_site.is_empty()).and_then(|site| self.by_site.get(&*host_key(site)));
        let is_listed = self.on_all_sites.contains(url) || of_site.is_some_and(|urls| urls.contains(url));
        is_listed != self.is_negated
    }

    /// Returns the set for the pages of a host; `None` if the filter reads no site with this host.
    fn pages_for_host(&mut self, host: &str, site: &SiteSelection) -> Option<&mut UrlSet> {
        match site {
            SiteSelection::One(site) => canonical::is_host_of(host, site).then_some(&mut self.on_all_sites),
            SiteSelection::Several(_) | SiteSelection::All => {
                Some(self.by_site.entry(host_key(host).into_owned()).or_default())
            }
        }
    }

    /// Adds the names of a page.
    fn add_page(&mut self, url: &str, field: &Field, site: &SiteSelection, keep: &KeepParams) {
        self.on_all_sites.names.insert(url.to_owned());
        // A dimension also has other texts, such as `(other)`.
        if *field != Field::Url && !url.starts_with('/') && !url.contains("://") {
            return;
        }
        let own_site = site.only().filter(|_| has_own_pages(field));
        let names = canonical::names_of(own_site.unwrap_or(NO_SITE), url, keep);
        self.on_all_sites.names.extend(names);
        if site.only().is_none()
            && has_own_pages(field)
            && let Some(host) = parse_host(url)
            && let Some(pages) = self.pages_for_host(&host, site)
        {
            pages.names.extend(canonical::names_of(&host, url, keep));
        }
    }

    /// Adds the URLs that have a text.
    fn add_text(&mut self, anchor: Anchor, text: &str, field: &Field, site: &SiteSelection) {
        self.on_all_sites.patterns.push(Pattern::new(anchor, text));
        let Some(host) = parse_host(text) else { return };
        // The text may end within a parameter, so all of them stay.
        let keep = KeepParams::all();
        if let Ok(complete) = canonical::url(NO_SITE, text, &keep) {
            self.on_all_sites.patterns.push(Pattern::new(anchor, &complete.url));
        }
        if has_own_pages(field)
            && let Ok(page) = canonical::url(&host, text, &keep)
            && let Some(pages) = self.pages_for_host(&host, site)
        {
            // The host is at the start of an address, so the path is at the start of the stored URL.
            let anchor = if anchor == Anchor::End { Anchor::Whole } else { Anchor::Start };
            pages.patterns.push(Pattern::new(anchor, &page.url));
        }
    }

    fn into_predicate(self) -> Predicate {
        // Tables can look up a list of names.
        if !self.by_site.is_empty() || !self.on_all_sites.patterns.is_empty() {
            Predicate::Url(Box::new(self))
        } else if self.is_negated {
            Predicate::NotIn(self.on_all_sites.names)
        } else {
            Predicate::In(self.on_all_sites.names)
        }
    }
}

impl Query {
    /// Applies [`Predicate::match_urls`] to all filters. Returns true if `keep` lacks a parameter of their URLs.
    pub fn match_urls(&mut self, keep: &KeepParams) -> bool {
        let mut lacks_parameters = false;
        for filter in &mut self.filters {
            lacks_parameters |=
                filter.predicate.match_urls(&filter.field, &self.site, keep, &self.stored_urls);
        }
        lacks_parameters
    }
}

impl Predicate {
    /// Turns a condition as it was written into one on stored URLs, so that a URL copied from a browser finds its page. It matches the text as
    /// written, its canonical form, and the other spellings that stored events have. Conditions on fields without URLs stay as they are.
    ///
    /// A URL keeps the parameters in `keep`, or all of them if it is among `stored`. Returns true if `keep` lacks a parameter of some URL.
    pub fn match_urls(
        &mut self,
        field: &Field,
        site: &SiteSelection,
        keep: &KeepParams,
        stored: &StoredUrls,
    ) -> bool {
        if !holds_urls(field) {
            return false;
        }
        let mut matching = UrlPredicate { is_negated: self.is_negated(), ..UrlPredicate::default() };
        let mut lacks_parameters = false;
        match &*self {
            Self::In(urls) | Self::NotIn(urls) => {
                let all = KeepParams::all();
                let none = KeepParams::default();
                let keep = if has_own_pages(field) { keep } else { &none };
                for url in urls {
                    lacks_parameters = lacks_parameters || loses_parameters(url, site, keep);
                    matching.add_page(
                        url,
                        field,
                        site,
                        if stored.contains(field, url) { &all } else { keep },
                    );
                }
            }
            Self::Prefix(text) | Self::NotPrefix(text) => matching.add_text(Anchor::Start, text, field, site),
            Self::Suffix(text) | Self::NotSuffix(text) => matching.add_text(Anchor::End, text, field, site),
            Self::Contains(text) | Self::NotContains(text) => {
                matching.add_text(Anchor::Anywhere, text, field, site);
            }
            Self::ContainsAnyCase(text) => matching.add_text(Anchor::AnywhereInAnyCase, text, field, site),
            Self::Part(_)
            | Self::Url(_)
            | Self::Forms(_)
            | Self::Spellings(_)
            | Self::Moved(_)
            | Self::List(..) => return false,
        }
        *self = matching.into_predicate();
        lacks_parameters
    }

    /// Returns true if a value can pass on one site and fail on another.
    pub fn depends_on_site(&self) -> bool {
        match self {
            Self::Url(urls) => !urls.by_site.is_empty(),
            Self::Forms(forms) => forms.depends_on_site(),
            _ => false,
        }
    }

    /// Returns a text with which all passing URLs begin, if there is one.
    pub fn common_prefix(&self) -> Option<&str> {
        match self {
            Self::Url(urls) if !urls.is_negated && urls.by_site.is_empty() => {
                let UrlSet { names, patterns } = &urls.on_all_sites;
                match patterns.as_slice() {
                    [only] if names.is_empty() => only.common_prefix(),
                    _ => None,
                }
            }
            _ => None,
        }
    }
}

fn holds_urls(field: &Field) -> bool {
    has_own_pages(field) || field.name() == REFERRER_URL
}

/// Returns true if a field has the pages of the event's site, as paths.
pub fn has_own_pages(field: &Field) -> bool {
    *field == Field::Url || [PREVIOUS_URL, VISIT_ENTRY, VISIT_STORY, RECENT_STORY].contains(&field.name())
}

/// Returns true if `keep` removes a parameter that another setting would keep.
fn loses_parameters(url: &str, site: &SiteSelection, keep: &KeepParams) -> bool {
    if !url.contains('?') {
        return false;
    }
    let host = parse_host(url).filter(|_| site.only().is_none());
    let site = site.only().or(host.as_deref()).unwrap_or(NO_SITE);
    canonical::url(site, url, keep) != canonical::url(site, url, &KeepParams::all())
}

/// Returns the host of a whole address, without `www.`.
fn parse_host(text: &str) -> Option<String> {
    if !text.contains("://") {
        return None;
    }
    Some(host_key(url::Url::parse(text).ok()?.host_str()?).into_owned())
}

/// Returns one name for all spellings of a host.
fn host_key(host: &str) -> Cow<'_, str> {
    let host = host.strip_prefix("www.").unwrap_or(host);
    if host.is_ascii() {
        return Cow::Borrowed(host);
    }
    url::Host::parse(host).map_or(Cow::Borrowed(host), |ascii| Cow::Owned(ascii.to_string()))
}
