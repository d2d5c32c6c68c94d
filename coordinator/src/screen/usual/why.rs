//! Asks for the lists from which [the model](tidemark_model::usual::why) finds the reason for an unusual count.

use crate::query::{AnswerError, link_scope};
use crate::screen::sites::in_turns;
use crate::screen::{Asker, Loaded, facts, goals};
use futures::future::{try_join, try_join_all};
use std::sync::Arc;
use tidemark_model::pages::Fact;
use tidemark_model::query::Query;
use tidemark_model::usual::Completeness;
use tidemark_model::usual::why::{Change, Unusual, has_names, unusual_sites};
use tidemark_proto::v1;

/// A reason takes about 25 queries.
const MAX_EXPLAINED_SITES: usize = 20;

/// A list is missing. It might have the culprit, so the others prove nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unknown {
    ForNow,
    ForGood,
}

impl From<AnswerError> for Unknown {
    fn from(error: AnswerError) -> Self {
        if error.is_too_large() || matches!(error, AnswerError::Invalid(_)) {
            Self::ForGood
        } else {
            Self::ForNow
        }
    }
}

/// Adds the reasons to the facts of an answer, or hints that they are unknown. The numbers are right in both cases.
pub(super) async fn explain(
    asker: &Asker,
    query: &Query,
    counts: &[Unusual<'_>],
    facts: &mut v1::Facts,
) -> Result<(), AnswerError> {
    let sites = unusual_sites(counts);
    if sites.len() > MAX_EXPLAINED_SITES {
        facts
            .hints
            .push(format!("Only the {MAX_EXPLAINED_SITES} sites with the largest differences have reasons."));
    }
    let mut explained = Vec::new();
    for site in sites.into_iter().take(MAX_EXPLAINED_SITES) {
        explained.extend(counts.iter().filter(|count| count.site == site));
    }
    // A link shows only names that have views.
    explained.retain(|count| count.counts_views() || !asker.job().is_for_link());
    let reasons = in_turns(explained.iter().map(|count| find_or_reuse(asker, query, count))).await?;
    for (count, reason) in explained.into_iter().zip(reasons) {
        let site = (!query.group_by.is_empty()).then_some(&count.site);
        match &*reason {
            Ok(why) => facts.why.push(v1::Why { site: site.cloned().unwrap_or_default(), ..why.clone() }),
            Err(unknown) => {
                let prefix = site.map(|site| format!("{site}: ")).unwrap_or_default();
                let measure = &count.total.measures[0];
                facts.hints.push(format!("{prefix}The reason for {measure} is unknown: some sources, pages, countries or devices cannot be read."));
                if *unknown == Unknown::ForNow {
                    asker.repeat_soon();
                }
            }
        }
    }
    Ok(())
}

async fn find_or_reuse(
    asker: &Asker,
    query: &Query,
    unusual: &Unusual<'_>,
) -> Result<Arc<Result<v1::Why, Unknown>>, AnswerError> {
    let site = if query.group_by.is_empty() { query.site.only() } else { Some(unusual.site.as_str()) };
    let name = format!("why from {} {} {:?}", query.from, unusual.has_fallen(), unusual.total);
    let finding = Box::pin(async {
        // The usual grows with time, so a reason does not last as long as the events of its range.
        Ok(Loaded { value: find(&asker.unrepeated(), site, unusual).await, bytes: 0, is_lasting: false })
    });
    asker.reused(name, site.unwrap_or(query.site.name()), query.range(), finding).await
}

async fn find(asker: &Asker, site: Option<&str>, unusual: &Unusual<'_>) -> Result<v1::Why, Unknown> {
    // A link may not learn the time of a single view.
    if unusual.has_fallen()
        && !asker.job().is_for_link()
        && let Some(stop) = optional(find_stop(asker, unusual).await)?
    {
        return Ok(stop);
    }
    let listing = unusual.fields().map(|fields| largest_change(asker, unusual, fields));
    let changes: Vec<Change> = try_join_all(listing).await?.into_iter().flatten().collect();
    let overlap = optional(ask_all(asker, unusual.overlap_queries(&changes)).await)?;
    let mut culprits = unusual.culprits(&changes, &overlap);
    if let Some((site, page)) = site.zip(culprits.last_mut().filter(|culprit| unusual.is_page(culprit))) {
        let pages = facts::lookup(asker, site, &[&page.value], &[Fact::Title]).await?;
        if let Some(title) = pages
            .by_url
            .get(&page.value)
            .map(|facts| facts.value(Fact::Title))
            .filter(|title| !title.is_empty())
        {
            title.clone_into(&mut page.label);
        }
    }
    Ok(unusual.reason(culprits))
}

/// Does without a detail that days with only totals lack.
fn optional<T: Default>(detail: Result<T, Unknown>) -> Result<T, Unknown> {
    match detail {
        Err(Unknown::ForGood) => Ok(T::default()),
        detail => detail,
    }
}

async fn find_stop(asker: &Asker, unusual: &Unusual<'_>) -> Result<Option<v1::Why>, Unknown> {
    let timeline = ask(asker, unusual.timeline_query()).await?;
    let Some(since) = unusual.silent_since(&timeline) else { return Ok(None) };
    let [counts, views] = unusual.silence_queries(since);
    let (counts, views) = try_join(ask_all(asker, counts), ask_all(asker, views)).await?;
    Ok(unusual.stop(since, &counts, &views))
}

async fn largest_change(
    asker: &Asker,
    unusual: &Unusual<'_>,
    fields: Vec<&'static str>,
) -> Result<Option<Change>, Unknown> {
    for field in fields {
        let lists = ask_all(asker, unusual.list_queries(field)).await?;
        if has_names(&lists) {
            return Ok(unusual.largest_change(field, &lists));
        }
    }
    Ok(None)
}

async fn ask_all(asker: &Asker, queries: Vec<v1::Query>) -> Result<Vec<v1::Answer>, Unknown> {
    try_join_all(queries.into_iter().map(|query| ask(asker, query))).await
}

async fn ask(asker: &Asker, query: v1::Query) -> Result<v1::Answer, Unknown> {
    let plan = asker.plan(&query).map_err(AnswerError::from)?;
    if asker.job().is_for_link() {
        link_scope::check_steps(&query, &plan.query).map_err(AnswerError::from)?;
    }
    let answer = Box::pin(goals::answer(asker, &plan)).await?;
    match Completeness::from(&answer) {
        Completeness::Complete => Ok(answer),
        Completeness::Gone => Err(Unknown::ForGood),
        Completeness::Unavailable => Err(Unknown::ForNow),
    }
}
