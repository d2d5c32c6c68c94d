//! The sites of a query, for the layers that work site by site.

use super::{Asker, add_gaps};
use crate::query::AnswerError;
use crate::query::sites::list_sites;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeSet;
use tidemark_model::data::web::canonical::{MAX_LISTED_SITES, listed_sites};
use tidemark_model::query::stories::sites::add_up;
use tidemark_model::query::{Field, Query, QueryError};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tonic::Code;

/// Each site takes a permit on each node.
const SITES_AT_ONCE: usize = 16;

/// Puts an answer together from the answers for disjoint sets of sites.
pub(super) fn sum(query: &v1::Query, answers: &[v1::Answer]) -> v1::Answer {
    let mut sum = add_up(query, answers);
    for facts in answers.iter().skip(1).filter_map(|answer| answer.facts.as_ref()) {
        add_gaps(&mut sum, facts);
    }
    sum
}

/// Awaits the work of several sites, a few at a time. The results keep their order.
pub(super) fn in_turns<T, E>(
    work: impl Iterator<Item = impl Future<Output = Result<T, E>>>,
) -> impl Future<Output = Result<Vec<T>, E>> {
    stream::iter(Vec::from_iter(work)).buffered(SITES_AT_ONCE).try_collect()
}

/// Returns the sites of a query, apart from removed ones.
pub(super) async fn all(asker: &Asker, query: &Query) -> Result<BTreeSet<String>, AnswerError> {
    let mut sites: BTreeSet<String> = match query.site.listed() {
        Some(sites) => listed_sites(sites).map(str::to_owned).collect(),
        None => {
            let listing = asker.once("sites", async {
                Ok(list_sites(asker.peers(), &Caller::Member, asker.deadline()).await)
            });
            let listing = listing.await?;
            if !listing.complete {
                let message = "the list of sites is incomplete: retry later".to_owned();
                return Err(AnswerError::Refused { code: Code::Unavailable, message });
            }
            listing.sites.iter().cloned().collect()
        }
    };
    sites.retain(|site| !asker.service().followed().settings.is_removed(site));
    Ok(sites)
}

pub(super) fn passes(site: &str, query: &Query) -> bool {
    query.filters.iter().all(|filter| filter.field != Field::Site || filter.predicate.passes(site))
}

/// Returns the sites that pass the filters of a query.
pub(super) fn passing(mut sites: BTreeSet<String>, query: &Query) -> Result<BTreeSet<String>, AnswerError> {
    sites.retain(|site| passes(site, query));
    if sites.len() > MAX_LISTED_SITES {
        let message = format!("has over {MAX_LISTED_SITES} sites to ask one by one: list some of them");
        return Err(QueryError::new("site", message).into());
    }
    Ok(sites)
}
