//! The layer for goals.

use super::funnel;
use super::goal_pattern::stored_pattern;
use super::{Asker, add_gaps, facts, pages, revenue, sites};
use crate::admission::{rows_bytes, run_in_place};
use crate::cluster::notes::list_goals;
use crate::query::{AnswerError, link_scope};
use futures::future::OptionFuture;
use prost::Message as _;
use std::collections::BTreeSet;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::canonical::{MAX_LISTED_SITES, is_site_list, join_sites, listed_sites};
use tidemark_model::plan::Plan;
use tidemark_model::query::MAX_PART_LIMIT;
use tidemark_model::query::answer::size::VALUE_BYTES;
use tidemark_model::query::partial::ASK_FOR_LESS;
use tidemark_model::query::stories::bylines::Bylines;
use tidemark_model::query::stories::conversions::Conversions;
use tidemark_model::query::stories::funnel::is_funnel;
use tidemark_model::query::stories::goal::{GoalPart, GoalQuery, SiteGoals};
use tidemark_model::query::stories::hints::hints;
use tidemark_model::query::stories::page_pattern;
use tidemark_model::query::stories::reach::Reach;
use tidemark_model::query::stories::revenue::NetRevenue;
use tidemark_model::query::stories::sites::has_site_rows;
use tidemark_proto::v1;
use tokio::time::timeout_at;
use tonic::Code;

/// Answers a query that may name a goal.
pub(super) async fn answer(asker: &Asker, plan: &Plan) -> Result<v1::Answer, AnswerError> {
    let Some(asked) = plan.stages.goal.clone() else {
        return revenue::answer(asker, plan, NetRevenue::for_query(&plan.wire, asker.schema()), &[]).await;
    };
    let query = &plan.query;
    let mut sites = match query.site.only() {
        Some(site) => [site.to_owned()].into(),
        None => sites::all(asker, query).await?,
    };
    // Otherwise a filter by site does not change which goal an id or a position means.
    if sites.len() > MAX_LISTED_SITES {
        sites = sites::passing(sites, query)?;
    }
    let goals = asker.once(&format!("goals of {sites:?}"), fetch_goals(asker, &sites)).await?;
    let mut parts = asked.parts(&goals, asker.schema())?;
    let has_one_name =
        parts.iter().map(|part| part.goal.name.to_lowercase()).collect::<BTreeSet<_>>().len() == 1;
    // Each part takes a query. An empty answer still needs one, for its columns and facts.
    let may_have_rows =
        |part: &GoalPart<'_>| listed_sites(&part.sites).any(|site| sites::passes(site, query));
    if parts.iter().any(may_have_rows) {
        parts.retain(may_have_rows);
    }
    let goal = parts[0].goal;
    if is_funnel(&plan.wire) {
        return Box::pin(funnel::answer(asker, query, &asked, goal)).await;
    }
    // A site without the goal has no visitors who could have converted.
    let with_goal = join_sites(parts.iter().flat_map(|part| listed_sites(&part.sites)));
    let asked =
        if query.site.only().is_some() { asked } else { asked.for_sites(&with_goal, &query.calendar) };
    let mut plan = Conversions::plan(asked.clone(), goal, asker.schema());

    // Both sides of the rate come from one snapshot.
    let reaching =
        plan.reach.as_ref().and_then(|reach| Some(ask_visitors(asker, reach, reach.all_groups()?)));
    let converting = Box::pin(count_parts(asker, &asked, &parts, &plan.events, &query.calendar));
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
    if has_one_name {
        answer.facts.get_or_insert_default().goal.clone_from(&goal.name);
    }
    let bytes = answer.rows.len() * answer.columns.len() * VALUE_BYTES;
    Ok(run_in_place(bytes, || plan.finish(answer)))
}

/// Answers the query for a goal's `events` on all its sites.
async fn count_parts(
    asker: &Asker,
    asked: &GoalQuery,
    parts: &[GoalPart<'_>],
    events: &v1::Query,
    calendar: &Calendar,
) -> Result<v1::Answer, AnswerError> {
    if let [only] = parts {
        return count(asker, only, |goal| Conversions::plan(asked.clone(), goal, asker.schema())).await;
    }
    let counting = parts.iter().map(|part| {
        count(asker, part, |goal| {
            Conversions::plan_part(asked.for_sites(&part.sites, calendar), goal, asker.schema())
        })
    });
    let answers = sites::in_turns(counting).await?;
    let is_cut = answers.iter().any(is_truncated);
    if is_cut && !has_site_rows(events) {
        let message = format!("{MAX_PART_LIMIT} rows of one site are too many to add up: {ASK_FOR_LESS}");
        return Err(AnswerError::OverLimit { message });
    }
    let bytes = answers.iter().map(|answer| rows_bytes(&answer.rows)).sum();
    asker.reserve(bytes)?;
    let mut sum = run_in_place(bytes, || sites::sum(events, &answers));
    sum.facts.get_or_insert_default().truncated |= is_cut;
    Ok(sum)
}

/// Answers the query for the events of one part. `plan` gets the goal with the pattern that fits the stored URLs.
async fn count(
    asker: &Asker,
    part: &GoalPart<'_>,
    plan: impl FnOnce(&v1::Goal) -> Conversions,
) -> Result<v1::Answer, AnswerError> {
    let GoalPart { sites, goal, up_to_goal } = part;
    let (url, probes) = Box::pin(stored_pattern(asker, sites, &goal.url)).await?;
    let counted = v1::Goal { url, ..(*goal).clone() };
    let plan = plan(&counted);
    let events = asker.plan(&plan.events)?;
    let mut answer =
        revenue::answer(asker, &events, plan.net_revenue(goal, asker.schema()), up_to_goal).await?;
    for probe in &probes {
        revenue::add_temporary_gaps(&mut answer, probe);
    }
    if counted.url != goal.url {
        answer.facts.get_or_insert_default().hints.push(page_pattern::hint(&counted.url));
    }
    Ok(answer)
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

/// A node caches the goals, so a new one works at once on every coordinator.
async fn fetch_goals(asker: &Asker, sites: &BTreeSet<String>) -> Result<SiteGoals, AnswerError> {
    let fetching = list_goals(asker.peers(), sites.iter().map(String::as_str).collect());
    let message = match timeout_at(asker.deadline().at(), fetching).await {
        Ok(Ok(goals)) => return Ok(goals),
        Ok(Err(error)) => error.message,
        Err(_) => "goals did not arrive in time: retry later".to_owned(),
    };
    Err(AnswerError::Refused { code: Code::Unavailable, message })
}

/// Answers a query for all visitors. If their pages are too many, the caller still gets the conversions, with a gap.
async fn ask_visitors(asker: &Asker, reach: &Reach, query: &v1::Query) -> Result<v1::Answer, AnswerError> {
    let mut query = query.clone();
    if asker.job().is_for_link() {
        link_scope::restrict_visitors(&mut query, asker.schema());
    }
    let Some(bylines) = Bylines::plan(&query).filter(|_| reach.is_by_story && !is_site_list(&query.site))
    else {
        return pages::ask(asker, &query).await;
    };
    match Box::pin(pages::answer_by_bylines(asker, &query, &bylines)).await {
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
