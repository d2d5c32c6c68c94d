//! Layer that compares with the usual.

mod stories;
mod why;

use super::{Asker, add_gaps, goals};
use crate::admission::{Lease, rows_bytes, run_in_place};
use crate::query::AnswerError;
use crate::query::link_scope;
use futures::future::{BoxFuture, join_all, try_join, try_join_all};
use tidemark_model::plan::Plan;
use tidemark_model::query::answer::size::VALUE_BYTES;
use tidemark_model::query::{MAX_PARTS, Query};
use tidemark_model::usual::ages::{Ages, lists_pages};
use tidemark_model::usual::counted::Doubt;
use tidemark_model::usual::period::{self, Period};
use tidemark_model::usual::shares::Shares;
use tidemark_model::usual::{Completeness, EarlierWeeks, Mode, Part, Reason, WHY};
use tidemark_proto::v1;

pub(super) async fn answer(asker: &Asker, plan: &Plan) -> Result<v1::Answer, AnswerError> {
    let Some(mode) = plan.stages.usual else { return Box::pin(goals::answer(asker, plan)).await };
    let Plan { wire, query, .. } = plan;
    match mode {
        Mode::Weeks | Mode::Sum => {
            let period = Period::new(mode, wire, query, asker.schema())?;
            let answer = Box::pin(compare_weeks(asker, plan, period)).await?;
            if !lists_pages(wire) {
                return Ok(answer);
            }
            stories::judge(asker, &ages(asker, mode, plan), answer).await
        }
        Mode::Age => {
            let ages = ages(asker, mode, plan);
            let own = ask(asker, &ages.own_query()).await?;
            reserve_columns(asker, &own, own.rows.len())?;
            stories::judge(asker, &ages, own).await
        }
        Mode::Share(_) | Mode::Previous => compare_shares(asker, mode, wire, query).await,
    }
}

fn ages<'a>(asker: &Asker, mode: Mode, plan: &'a Plan) -> Ages<'a> {
    let mut ages = Ages::new(mode, &plan.wire, &plan.query, asker.schema());
    // A story's age can begin with its first view in the scope, and would tell when one reader has opened it.
    if link_scope::has_few_readers(asker.scope()) {
        ages.obstacle = Some(Reason::NotComparable);
    }
    ages
}

/// Notes in the facts of a plain `versus` if the earlier range was hardly counted. The numbers are right anyway, so no error is passed on.
pub(super) async fn check_basis(asker: &Asker, plan: &Plan, answer: &mut v1::Answer) {
    let Some(doubt) = Doubt::raise(&plan.wire, &plan.query, asker.schema(), answer) else { return };
    match asker.ask(&doubt.days_query).await {
        Ok(days) if Completeness::from(&days) != Completeness::Unavailable => {
            answer.facts.get_or_insert_default().versus_hardly_counted = doubt.is_confirmed_by(&days);
        }
        Err(error) if error.retry_after().is_none() => {}
        _ => asker.repeat_soon(),
    }
}

async fn compare_weeks(
    asker: &Asker,
    asked: &Plan,
    mut period: Period<'_>,
) -> Result<v1::Answer, AnswerError> {
    let (mut weeks, total) = try_join(Weeks::load(asker, &period), total_lumps(asker, &period)).await?;
    if let Some((lumps, total)) = total {
        period.total_lumps = lumps;
        add_temporary_gaps(&mut weeks.own, &[total]);
    }
    weeks.find_births(asker, &period).await?;
    let Weeks { own, plan, earlier, memory } = weeks;
    let bytes = reserve_columns(asker, &own, period.row_count(&own))?;
    let mut answer = run_in_place(bytes + memory.bytes(), || period.finish(own, &plan, &earlier));
    if asked.wire.versus == WHY {
        let counts = period.unusual_counts(&answer, &earlier);
        Box::pin(why::explain(asker, &asked.query, &counts, answer.facts.get_or_insert_default())).await?;
    }
    Ok(answer)
}

/// Returns the lumps of a running sum, and the total that tells them.
async fn total_lumps(
    asker: &Asker,
    sums: &Period<'_>,
) -> Result<Option<(Vec<f64>, v1::Answer)>, AnswerError> {
    let Some(wire) = sums.total_query() else { return Ok(None) };
    let query = asker.plan(&wire)?.query;
    let total = Period::new(Mode::Weeks, &wire, &query, asker.schema())?;
    let weeks = Weeks::load(asker, &total).await?;
    Ok(Some((total.lumps(&weeks.own, &weeks.earlier), weeks.own)))
}

/// Both sides of a comparison with earlier weeks.
struct Weeks {
    own: v1::Answer,
    plan: period::Plan,
    earlier: EarlierWeeks,
    memory: Lease,
}

impl Weeks {
    async fn load(asker: &Asker, period: &Period<'_>) -> Result<Self, AnswerError> {
        let own_query = period.own_query();
        let days_query = period.days_query();
        let lumps = period.lump_measures();
        let (mut own, days) =
            try_join(ask_with(asker, &own_query, &lumps), ask_all(asker, days_query.as_slice())).await?;
        add_temporary_gaps(&mut own, &days);
        let plan = match days.first() {
            Some(days) if Completeness::from(&own) == Completeness::Complete => period.plan(&own, days),
            _ => period::Plan::default(),
        };
        let answers = ask_all_with(asker, &plan.queries(), &lumps).await?;
        add_temporary_gaps(&mut own, &answers);
        let memory = asker
            .job()
            .lease(2 * rows_bytes(answers.iter().chain([&own]).flat_map(|answer| &answer.rows)))?;
        let earlier = run_in_place(memory.bytes(), || period.read(&own, &plan, &answers));
        Ok(Self { own, plan, earlier, memory })
    }

    async fn find_births(&mut self, asker: &Asker, period: &Period<'_>) -> Result<(), AnswerError> {
        for round in period.birth_rounds(&self.earlier) {
            if Completeness::from(&self.own) != Completeness::Complete {
                break;
            }
            let (searched, queries): (Vec<_>, Vec<_>) = round
                .iter()
                .filter_map(|days| Some((days, period.birth_query(&self.plan, &self.earlier, days)?)))
                .unzip();
            let asking: Vec<_> = queries.iter().map(|query| ask(asker, query)).collect();
            for (days, answer) in searched.into_iter().zip(join_all(asking).await) {
                let answer = match answer {
                    // The weeks that these days would have added stay out, and the samples say so.
                    Err(error) if error.is_too_large() => continue,
                    answer => answer?,
                };
                run_in_place(rows_bytes(&answer.rows), || {
                    period.add_births(&mut self.earlier, days, &answer)
                });
                add_temporary_gaps(&mut self.own, &[answer]);
            }
        }
        Ok(())
    }
}

async fn compare_shares(
    asker: &Asker,
    mode: Mode,
    wire: &v1::Query,
    query: &Query,
) -> Result<v1::Answer, AnswerError> {
    let shares = Shares::new(mode, wire, query, asker.schema());
    let lumps = shares.lump_measures();
    let (mut own, earlier) =
        try_join(ask_with(asker, &shares.own_query, &lumps), ask_basis(asker, &shares.earlier_query, &lumps))
            .await?;
    add_temporary_gaps(&mut own, std::slice::from_ref(&earlier));
    let bytes = reserve_columns(asker, &own, own.rows.len())? + rows_bytes(&earlier.rows);
    let growth = if let Some(queries) = shares.whole_queries(&own) {
        let whole = ask_all_with(asker, &queries, &lumps).await?;
        add_temporary_gaps(&mut own, &whole);
        run_in_place(rows_bytes(whole.iter().flat_map(|answer| &answer.rows)), || {
            shares.growth(&whole[0], &whole[1])
        })
    } else {
        run_in_place(bytes, || shares.growth(&own, &earlier))
    };
    Ok(run_in_place(bytes, || shares.finish(own, &earlier, growth)))
}

fn ask<'a>(asker: &'a Asker, query: &'a v1::Query) -> BoxFuture<'a, Result<v1::Answer, AnswerError>> {
    Box::pin(async move { goals::answer(asker, &asker.plan(query)?).await })
}

/// Asks a query with further measures. It does without those that exceed a limit, or that days with only totals lack.
async fn ask_with(asker: &Asker, query: &v1::Query, optional: &[String]) -> Result<v1::Answer, AnswerError> {
    let mut wider = query.clone();
    for measure in optional {
        if !wider.measures.contains(measure) && wider.measures.len() < MAX_PARTS {
            wider.measures.push(measure.clone());
        }
    }
    if wider.measures != query.measures {
        match ask(asker, &wider).await {
            Ok(answer) if Completeness::from(&answer) == Completeness::Gone => {}
            Err(error) if error.is_too_large() || matches!(error, AnswerError::Invalid(_)) => {}
            answer => return answer,
        }
    }
    ask(asker, query).await
}

/// Asks for the other side of a comparison. If that is too large, the caller still gets the own numbers, with a gap.
async fn ask_basis(asker: &Asker, query: &v1::Query, optional: &[String]) -> Result<v1::Answer, AnswerError> {
    match ask_with(asker, query, optional).await {
        Err(error) if error.is_too_large() => {
            let gap = v1::Missing {
                node: "the usual".to_owned(),
                reason: error.to_string(),
                cause: v1::Cause::QueryTooLarge.into(),
                ..v1::Missing::default()
            };
            let facts = v1::Facts { missing: vec![gap], ..v1::Facts::default() };
            Ok(v1::Answer { facts: Some(facts), ..v1::Answer::default() })
        }
        answer => answer,
    }
}

async fn ask_all(asker: &Asker, queries: &[v1::Query]) -> Result<Vec<v1::Answer>, AnswerError> {
    ask_all_with(asker, queries, &[]).await
}

async fn ask_all_with(
    asker: &Asker,
    queries: &[v1::Query],
    optional: &[String],
) -> Result<Vec<v1::Answer>, AnswerError> {
    let asking: Vec<_> = queries.iter().map(|query| ask_basis(asker, query, optional)).collect();
    try_join_all(asking).await
}

/// Passes on the gaps that keep a comparison from its basis. A week that is no longer stored is no gap: the usual does without it.
fn add_temporary_gaps(outer: &mut v1::Answer, inner: &[v1::Answer]) {
    for answer in inner.iter().filter(|&answer| Completeness::from(answer) != Completeness::Gone) {
        if let Some(facts) = &answer.facts {
            add_gaps(outer, facts);
        }
    }
}

/// Reserves the memory of the columns that a comparison adds, and returns its size.
fn reserve_columns(asker: &Asker, own: &v1::Answer, rows: usize) -> Result<usize, AnswerError> {
    let bytes = rows * own.columns.len() * Part::ALL.len() * VALUE_BYTES;
    asker.reserve(bytes)?;
    Ok(bytes)
}
