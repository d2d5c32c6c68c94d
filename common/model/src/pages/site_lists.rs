//! Lookups for the pages of many sites.
//!
//! A lookup takes about five queries, and for a few pages most of their cost is the call itself. So sites share a lookup. It treats their
//! list as one site, whose pages are named `a.example /story`.

use crate::data::calendar::SiteCalendars;
use crate::data::frames::dictionary::hash_text;
use crate::data::web::canonical::{is_site_list, join_sites};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Up to this many sites have a lookup each, whose cached facts also serve the screens of the single site.
const FEW_SITES: usize = 16;
/// Most pages of a site that shares a lookup.
const FEW_PAGES: usize = 32;
/// Most sites of a list, on average. Each site is searched for the URLs of all others.
const SITES_A_LIST: usize = 32;
/// The same if no site has a second page. Each list reads the tables that all sites share, so fewer lists cost less.
const SINGLE_PAGES_A_LIST: usize = 128;

/// Divides sites into the lists that share a lookup, given the number of pages of each. The sites of a list have the same days.
///
/// A hash of its name chooses the list of a site. So if a site joins the others, most lists stay the same, and keep their cached facts.
pub fn site_lists<'a>(
    sites: impl Iterator<Item = (&'a str, usize)>,
    may_share: impl Fn(&str) -> bool,
    calendars: &SiteCalendars,
) -> Vec<String> {
    let (small, large): (Vec<_>, Vec<_>) =
        sites.partition(|&(site, pages)| pages <= FEW_PAGES && may_share(site));
    let mut lists = Vec::from_iter(large.iter().map(|&(site, _)| site.to_owned()));
    if small.len() <= FEW_SITES {
        lists.extend(small.iter().map(|&(site, _)| site.to_owned()));
        return lists;
    }
    let size = if small.iter().all(|&(_, pages)| pages <= 1) { SINGLE_PAGES_A_LIST } else { SITES_A_LIST };
    let count = small.len().div_ceil(size).next_power_of_two() as u64;
    let mut shared: BTreeMap<(String, u64), Vec<&str>> = BTreeMap::new();
    for (site, _) in small {
        shared
            .entry((calendars.of(site).timezone.to_string(), hash_text(site) % count))
            .or_default()
            .push(site);
    }
    // The hashes of chosen names may collide.
    lists.extend(shared.values().flat_map(|sites| sites.chunks(2 * size)).map(join_sites));
    lists
}

/// Returns the name of a site's page in the lookup for a list, which may be that site alone.
pub fn page_name<'a>(list: &str, site: &str, url: &'a str) -> Cow<'a, str> {
    if is_site_list(list) { format!("{site} {url}").into() } else { url.into() }
}

/// Returns the site and the URL of a [`page_name`].
pub fn split_page_name<'a>(list: &'a str, name: &'a str) -> (&'a str, &'a str) {
    name.split_once(' ').filter(|_| is_site_list(list)).unwrap_or((list, name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::web::canonical::listed_sites;

    fn lists(count: usize, pages: usize, calendars: &SiteCalendars) -> Vec<String> {
        let sites = Vec::from_iter((0..count).map(|number| format!("{number}.example")));
        let lists = site_lists(sites.iter().map(|site| (site.as_str(), pages)), |_| true, calendars);
        assert_eq!(lists.iter().flat_map(|list| listed_sites(list)).count(), count);
        lists
    }

    #[test]
    fn only_many_sites_with_few_pages_share_a_lookup() {
        let calendars = SiteCalendars::default();
        assert_eq!(lists(FEW_SITES, 1, &calendars).len(), FEW_SITES);
        assert_eq!(lists(FEW_SITES + 1, FEW_PAGES, &calendars).len(), 1);
        assert_eq!(lists(FEW_SITES + 1, FEW_PAGES + 1, &calendars).len(), FEW_SITES + 1);
    }

    #[test]
    fn sites_with_one_page_each_share_fewer_lists() {
        assert_eq!([1, 2].map(|pages| lists(300, pages, &SiteCalendars::default()).len()), [4, 16]);
    }

    #[test]
    fn a_further_site_changes_one_list() {
        let [before, after] = [300, 301].map(|count| lists(count, 10, &SiteCalendars::default()));
        assert_eq!(after.iter().filter(|list| !before.contains(list)).count(), 1);
    }

    #[test]
    fn a_site_with_other_days_has_another_list() {
        let zones = [("3.example".to_owned(), "Asia/Tokyo".parse().unwrap())];
        assert!(
            lists(20, 1, &SiteCalendars::default().with_further(zones)).contains(&"3.example".to_owned())
        );
    }
}
