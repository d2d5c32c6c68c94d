//! The layer for goals.

use super::funnel;
use super::goal_pattern::stored_pattern;
use super::{Asker, add_gaps, facts, pages, revenue};
use crate::admission::run_in_place;
use crate::cluster::notes::exchange_goals;
use crate::query::AnswerError;
use futures::future::OptionFuture;
use prost::Message as _;
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_model::plan::Plan;
use tidemark_model::query::MAX_PART_LIMIT;
use tidemark_model::query::answer::size::VALUE_BYTES;
use tidemark_model::query::partial::ASK_FOR_LESS;
use tidemark_model::query::stories::bylines::Bylines;
use tidemark_model::query::stories::conversions::Conversions;
use tidemark_model::query::stories::funnel::is_funnel;
use tidemark_model::query::stories::hints::hints;
use tidemark_model::query::stories::page_pattern;
use tidemark_model::query::stories::reach::Reach;
use tidemark_model::query::stories::revenue::NetRevenue;
use tidemark_proto::v1;
use tokio::time::timeout_at;
use tonic::Code;

/// Answers a query that may name a goal.
pub(super) async fn answer(asker: &Asker, plan: &Plan) -> Result<v1::Answer, AnswerError> {
    let Some(asked) = plan.stages.goal.clone() else {
        return revenue::answer(asker, plan, NetRevenue::for_query(&plan.wire, asker.schema()), &[]).await;
    };
    let site = &plan.query.site;
    let goals = site_goals(asker, site.name()).await?;
    let goal = asked.choose(&goals)?;
    if is_funnel(&plan.wire) {
        return Box::pin(funnel::answer(asker, &plan.query, &asked, goal)).await;
    }
    let (url, probes) = Box::pin(stored_pattern(asker, site.name(), &goal.url)).await?;
    let counted = v1::Goal { url, ..goal.clone() };
    let mut plan = Conversions::plan(asked, &counted, asker.schema());

    // Both sides of the rate come from one snapshot.
    let reaching =
        plan.reach.as_ref().and_then(|reach| Some(ask_visitors(asker, reach, reach.all_groups()?)));
    // Later goals are never looked at, so a new one changes no other.
    let up_to_goal = goals.split_inclusive(|other| other == goal).next().unwrap_or_default();
    let events = asker.plan(&plan.events)?;
    let converting = revenue::answer(asker, &events, plan.net_revenue(goal, asker.schema()), up_to_goal);
    let (answer, all_groups) = tokio::join!(converting, OptionFuture::from(reaching));
    let mut answer = answer?;
    if plan.needs_all_rows() && is_truncated(&answer) {
        let message =
            format!("{MAX_PART_LIMIT} rows are too many to order by all their visitors: {ASK_FOR_LESS}");
        return Err(AnswerError::OverLimit { message });
    }
    if let Some(reach) = &mut plan.reach {
        if let Some(visitors) = all_groups.transpose()?.filter(|visitors| !is_truncated(visitors)) {
            add_visitors(asker, reach, &visitors, &mut answer)?;
        } else {
            for query in reach.listed_groups(&answer) {
                let visitors = ask_visitors(asker, reach, &query).await?;
                add_visitors(asker, reach, &visitors, &mut answer)?;
            }
        }
    }
    for probe in &probes {
        revenue::add_temporary_gaps(&mut answer, probe);
    }
    if counted.url != goal.url {
        answer.facts.get_or_insert_default().hints.push(page_pattern::hint(&counted.url));
    }
    answer.facts.get_or_insert_default().goal.clone_from(&goal.name);
    let bytes = answer.rows.len() * answer.columns.len() * VALUE_BYTES;
    Ok(run_in_place(bytes, || plan.finish(answer)))
}

/// Adds hints if an answer about conversions could mislead.
pub(super) fn add_hints(query: &v1::Query, schema: &Schema, answer: &mut v1::Answer) {
    // Its filters are not those of conversions.
    if is_funnel(query) {
        return;
    }
    let hints = hints(query, schema, answer);
    if let Some(facts) = &mut answer.facts {
        facts.hints.extend(hints);
    }
}

/// Returns the goals of a site. A node caches them, so a new goal works at once on every coordinator.
async fn site_goals(asker: &Asker, site: &str) -> Result<Arc<Vec<v1::Goal>>, AnswerError> {
    let fetching = async {
        let request = v1::GoalsRequest { site: site.to_owned(), ..v1::GoalsRequest::default() };
        let message = match timeout_at(asker.deadline().at(), exchange_goals(asker.peers(), request)).await {
            Ok(Ok(goals)) => return Ok(goals),
            Ok(Err(error)) => error.message,
            Err(_) => "goals did not arrive in time: retry later".to_owned(),
        };
        Err(AnswerError::Refused { code: Code::Unavailable, message })
    };
    asker.once(&format!("goals of {site}"), fetching).await
}

/// Answers a query for all visitors. If their pages are too many, the caller still gets the conversions, with a gap.
async fn ask_visitors(asker: &Asker, reach: &Reach, query: &v1::Query) -> Result<v1::Answer, AnswerError> {
    let Some(bylines) = Bylines::plan(query).filter(|_| reach.is_by_story) else {
        return pages::ask(asker, query).await;
    };
    match Box::pin(pages::answer_by_bylines(asker, query, &bylines)).await {
        Err(error) if error.is_too_large() => {
            let gap = facts::gap(v1::Cause::QueryTooLarge, &error.to_string());
            Ok(v1::Answer { facts: Some(gap), ..v1::Answer::default() })
        }
        answer => answer,
    }
}

fn add_visitors(
    asker: &Asker,
    reach: &mut Reach,
    visitors: &v1::Answer,
    answer: &mut v1::Answer,
) -> Result<(), AnswerError> {
    asker.reserve(visitors.encoded_len() + visitors.rows.len() * visitors.columns.len() * VALUE_BYTES)?;
    reach.add(visitors);
    if let Some(facts) = &visitors.facts {
        add_gaps(answer, facts);
    }
    Ok(())
}

fn is_truncated(answer: &v1::Answer) -> bool {
    answer.facts.as_ref().is_some_and(|facts| facts.truncated)
}
