//! The layer for `limitPerSite`.
//!
//! It asks for the first rows of all sites together. The largest sites have their share among these, and the others are asked again without them.
//! These go in two halves, so that no site is read more than a dozen times, even if each answer finishes only one.

use super::sites::{all, in_turns, passing, sum};
use super::{Asker, Loaded, pages, usual};
use crate::admission::rows_bytes;
use crate::query::AnswerError;
use tidemark_model::data::web::canonical::join_sites;
use tidemark_model::plan::Plan;
use tidemark_model::query::stories::labels::Labels;
use tidemark_model::query::stories::sites::take_unfinished;
use tidemark_model::query::{MAX_LIMIT, UrlLookup};
use tidemark_proto::v1;

const SITE: &str = "site";
/// Rows of a query for each row that is wanted. More rows finish more sites at once.
const ROWS_PER_SHARE: usize = 2;
/// Fewest rows of a query for each site. They cost less than another read of the site.
const MIN_SITE_ROWS: usize = 20;

/// Answers a query that may have a limit for each site.
pub(super) async fn answer(asker: &Asker, plan: &Plan) -> Result<v1::Answer, AnswerError> {
    if !plan.stages.per_site {
        return usual::answer(asker, plan).await;
    }
    let range = plan.query.range();
    let name = format!("each site in {range:?} for {:?}", plan.wire);
    // Nodes would otherwise keep a live query for each site.
    let unrepeated = asker.unrepeated();
    let asking = Box::pin(async {
        Ok(Loaded { value: ask_each(&unrepeated, plan).await?, bytes: 0, is_lasting: false })
    });
    let answer = asker.reused(name, plan.query.site.name(), range, asking).await?;
    asker.reserve(rows_bytes(&answer.rows))?;
    Ok(v1::Answer::clone(&answer))
}

async fn ask_each(asker: &Asker, plan: &Plan) -> Result<v1::Answer, AnswerError> {
    let sites = passing(all(asker, &plan.query).await?, &plan.query)?;
    if sites.is_empty() {
        // The query still has its columns and facts.
        return usual::answer(asker, &asker.plan(&v1::Query { limit_per_site: 0, ..(*plan.wire).clone() })?)
            .await;
    }
    let labels = Labels::split(&plan.wire, &plan.query.site);
    let mut rows = labels.as_ref().map_or(&*plan.wire, |labels| &labels.rows).clone();
    // The sites have passed these filters, which may list hundreds of others.
    rows.filters.retain(|filter| filter.dimension != SITE);
    let rows_plan = asker.plan(&rows)?;
    let (together, alone): (Vec<&str>, Vec<&str>) = sites
        .iter()
        .map(String::as_str)
        .partition(|site| is_for_any_sites(&rows_plan) && asker.may_share_query(site));
    let parts = together.chunks(MAX_LIMIT / rows.limit_per_site as usize).chain(alone.chunks(1));
    let answers = in_turns(parts.map(|sites| ask_sites(asker, &rows_plan, sites))).await?;
    let mut answer = sum(&rows, &Vec::from_iter(answers.into_iter().flatten()));
    if let Some(labels) = labels {
        pages::add_labels(asker, &plan.query, &labels, sites, &mut answer).await?;
    }
    Ok(answer)
}

/// Returns false if the rows of a site depend on the other sites of the query, or cost far more with them. A filter keeps the parameters of a URL
/// if any of the sites has stored them, and facts of pages need all pages of all sites at once.
fn is_for_any_sites(plan: &Plan) -> bool {
    let filters = plan.query.filters.iter().map(|filter| (&filter.field, &filter.predicate));
    plan.stages.facts.is_none() && UrlLookup::candidates(filters).is_empty()
}

/// Returns answers for disjoint sets of some sites. One answer must have room for the rows of all of them.
async fn ask_sites(asker: &Asker, plan: &Plan, sites: &[&str]) -> Result<Vec<v1::Answer>, AnswerError> {
    let per_site = plan.wire.limit_per_site as usize;
    let mut answers = Vec::new();
    // Each set says if an earlier answer has counted its late and rejected events.
    let mut waiting = vec![(sites.to_vec(), false)];
    while let Some((sites, is_counted)) = waiting.pop() {
        // With this many rows, at least one site has its share.
        let limit = ((ROWS_PER_SHARE * per_site).max(MIN_SITE_ROWS) * sites.len()).min(MAX_LIMIT) as u32;
        let query = v1::Query { limit, limit_per_site: 0, ..plan.for_sites(&join_sites(&sites)) };
        let mut answer = match Box::pin(usual::answer(asker, &asker.plan(&query)?)).await {
            Err(error) if error.is_too_large() && sites.len() > 1 => {
                waiting.extend(halves(&sites).map(|half| (half, is_counted)));
                continue;
            }
            answer => answer?,
        };
        if sites.len() > 1 {
            let unfinished = take_unfinished(&query, &mut answer, &sites, per_site);
            waiting.extend(halves(&unfinished).map(|half| (half, true)));
        } else {
            answer.rows.truncate(per_site);
        }
        if let Some(facts) = answer.facts.as_mut().filter(|_| is_counted) {
            (facts.late, facts.rejected) = (0, 0);
        }
        answers.push(answer);
    }
    Ok(answers)
}

fn halves<'a>(sites: &[&'a str]) -> impl Iterator<Item = Vec<&'a str>> {
    sites.chunks(sites.len().div_ceil(2).max(1)).map(<[_]>::to_vec)
}
