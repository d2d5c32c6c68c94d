//! Owners of queries and subscriptions, and their shares of each budget.

use std::sync::Arc;
use tidemark_model::data::web::canonical::first_site;
use tidemark_server::access::Caller;
use tidemark_server::work::budget::{Owner, Share};

const ONE_LINK: Share = Share::sixteenths(6);
/// Shares up to which subscriptions are opened. They stay for hours, and leave the rest to their own updates and to queries.
const SUBSCRIBING_SITE: Share = Share::sixteenths(10);
const SUBSCRIBING_LINK: Share = Share::sixteenths(5);

/// Caller who asks about a site, or a list of sites.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    pub(super) site: Arc<str>,
    pub(super) is_link: bool,
    owner: Owner,
    caller: Caller,
}

impl Reader {
    /// Creates a reader. The caller must have the permission for `site`, or it could use up the share of a stranger.
    pub(crate) fn new(site: &str, caller: &Caller) -> Self {
        Self::with_shares(site, caller, Share::SITE, ONE_LINK)
    }

    fn with_shares(site: &str, caller: &Caller, site_share: Share, link_share: Share) -> Self {
        let payer = first_site(site);
        let owner = match caller {
            Caller::Link(link) => Owner::links(first_site(&link.site)).and(
                "link",
                &format!("{} {:?} {}", link.site, link.filters, link.expires),
                link_share,
            ),
            Caller::Token(grant) => Owner::default().and("site", payer, site_share).and(
                "token",
                &grant.id.to_string(),
                Share::TOKEN,
            ),
            Caller::Anyone | Caller::Member | Caller::Unauthenticated => {
                Owner::default().and("site", payer, site_share)
            }
        };
        Self { site: site.into(), is_link: matches!(caller, Caller::Link(_)), owner, caller: caller.clone() }
    }

    /// Creates the reader of a request that names no site, or has not been read yet. The caller takes the place of the site.
    pub(crate) fn without_site(caller: &Caller) -> Self {
        match caller {
            Caller::Link(link) => Self::new(&link.site, caller),
            Caller::Token(grant) => Self::new(&format!("token/{}", grant.id), caller),
            Caller::Anyone | Caller::Member | Caller::Unauthenticated => Self::new("", caller),
        }
    }

    /// Returns the same reader with the smaller shares for the memory of a new subscription.
    pub(crate) fn subscribing(&self) -> Self {
        Self::with_shares(&self.site, &self.caller, SUBSCRIBING_SITE, SUBSCRIBING_LINK)
    }

    pub(crate) fn site(&self) -> &str {
        &self.site
    }

    pub(crate) fn owner(&self) -> &Owner {
        &self.owner
    }
}
