//! The layer for `limitPerSite`. It asks each site by itself.

use super::sites::{all, in_turns, passing, sum};
use super::{Asker, Loaded, usual};
use crate::admission::rows_bytes;
use crate::query::AnswerError;
use tidemark_model::plan::Plan;
use tidemark_proto::v1;

const SITE: &str = "site";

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
    let answers = in_turns(sites.iter().map(|site| ask_site(asker, plan, site))).await?;
    Ok(sum(&plan.wire, &answers))
}

async fn ask_site(asker: &Asker, plan: &Plan, site: &str) -> Result<v1::Answer, AnswerError> {
    let mut query = v1::Query { limit: plan.wire.limit_per_site, limit_per_site: 0, ..plan.for_sites(site) };
    // The site has passed these filters, which may list hundreds of others.
    query.filters.retain(|filter| filter.dimension != SITE);
    Box::pin(usual::answer(asker, &asker.plan(&query)?)).await
}
