//! Selects the URLs of a site that a scan reads.
//!
//! A few wanted names are looked up among those of the site. Other filters test each distinct URL once.

use crate::data::allowance::Allowance;
use crate::data::blocks::hot_keys::{pages_of, url_of};
use crate::data::blocks::sharding::page_hash;
use crate::data::frames::frame::SiteRows;
use crate::data::web::canonical::site_name;
use crate::query::partial::Partial;
use crate::query::{Field, Predicate, Query};

/// Returns the ids of the URLs that pass the filters and can have a row in `out`, ascending; `None` if every URL can.
pub(super) fn wanted_urls(
    site: &SiteRows<'_>,
    query: &Query,
    out: Option<&Partial>,
    allowance: &Allowance,
) -> Option<Vec<u32>> {
    let urls = site.urls();
    let filters = query.filters.iter().filter(|filter| filter.field == Field::Url);
    let predicates: Vec<&Predicate> = filters.map(|filter| &filter.predicate).collect();
    let passes = |url: &str| {
        !allowance.is_stopped() && predicates.iter().all(|predicate| predicate.passes_on(site.name, url))
    };
    let winners = out.and_then(|out| out.only_urls(&site_name(site.name), query));
    if let Some(winners) = winners.filter(|winners| winners.len() < urls.len()) {
        if let Some(moves) = query.corrections.moves(site.name) {
            let addresses = Vec::from_iter(winners.into_iter().flat_map(|url| moves.addresses(url)));
            return Some(find_pages(site, addresses.iter().map(String::as_str).filter(|url| passes(url))));
        }
        // A URL may have won on another site, and fail the filters on this one.
        return Some(find_pages(site, winners.into_iter().filter(|url| passes(url))));
    }
    Some(match predicates.first()? {
        Predicate::In(names) if names.len() < urls.len() => find_pages(
            site,
            names.iter().map(String::as_str).filter(|url| predicates.len() == 1 || passes(url)),
        ),
        _ => (0..urls.len() as u32).filter(|&id| passes(url_of(urls.get(id)))).collect(),
    })
}

/// Returns the ids of all pages of these distinct URLs, ascending.
fn find_pages<'a>(site: &SiteRows<'_>, names: impl Iterator<Item = &'a str>) -> Vec<u32> {
    let urls = site.urls();
    let find = |page: &str| urls.find(page, page_hash(site.name, page));
    let mut ids: Vec<u32> = if urls.may_have_salts() {
        // A name with a salt is a page of another URL.
        let names = names.filter(|&name| url_of(name) == name);
        names.flat_map(pages_of).filter_map(|page| find(&page)).collect()
    } else {
        names.filter_map(find).collect()
    };
    ids.sort_unstable();
    // Two winners of different sites can be addresses of one page on this site.
    ids.dedup();
    ids
}
