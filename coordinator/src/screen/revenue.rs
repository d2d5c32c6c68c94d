//! The layer for refunds and currencies.

use super::goal_pattern::stored_pattern;
use super::{Asker, add_gaps, is_lasting, pages};
use crate::admission::{rows_bytes, run_in_place};
use crate::query::AnswerError;
use futures::future::{try_join, try_join_all, try_join3};
use std::collections::BTreeSet;
use tidemark_model::plan::Plan;
use tidemark_model::query::MAX_PART_LIMIT;
use tidemark_model::query::partial::ASK_FOR_LESS;
use tidemark_model::query::stories::currencies::MixedCurrencies;
use tidemark_model::query::stories::revenue::{
    NetRevenue, Sales, has_numbers, may_have_sales, purchase_goal, sales_queries, sold_kinds,
};
use tidemark_proto::v1;

/// Answers a query, less the refunds of `net`. For a goal, `goals` are those of the site up to that one.
pub(super) async fn answer(
    asker: &Asker,
    plan: &Plan,
    net: Option<NetRevenue>,
    goals: &[v1::Goal],
) -> Result<v1::Answer, AnswerError> {
    let Some(mut net) = net else { return pages::answer(asker, plan).await };
    let late = async {
        match net.late_probe() {
            Some(late) => pages::ask(asker, &late).await,
            None => Ok(v1::Answer::default()),
        }
    };
    let (mut answer, mut probed, late) =
        try_join3(pages::answer(asker, plan), probe(asker, &net), Box::pin(late)).await?;
    add_temporary_gaps(&mut probed, &late);
    net.late_amounts.take_if(|_| !has_numbers(&late));
    if has_numbers(&probed) || has_numbers(&late) {
        if let Some((goal, earlier)) = goals.split_last().filter(|_| net.depends_on_sales()) {
            let sales = Box::pin(find_sales(asker, plan, goal, earlier, &mut probed)).await?;
            net.subtract_by_sales(goal, &sales, asker.schema());
        }
        answer = subtract(asker, &net).await?;
    }
    add_temporary_gaps(&mut answer, &probed);
    if let Some(mixed) = Box::pin(mixed_currencies(asker, &plan.wire, &mut answer)).await? {
        let by_row = pages::ask(asker, &mixed.by_row()).await?;
        add_temporary_gaps(&mut answer, &by_row);
        mixed.clear(&mut answer, &by_row);
    }
    Ok(answer)
}

/// Returns `None` unless an answer has revenue, and its range has several currencies.
async fn mixed_currencies<'q>(
    asker: &Asker,
    query: &'q v1::Query,
    answer: &mut v1::Answer,
) -> Result<Option<MixedCurrencies<'q>>, AnswerError> {
    let Some(mixed) = MixedCurrencies::for_answer(query, answer, asker.schema()) else { return Ok(None) };
    let probe = mixed.probe();
    let probed = pages::ask(asker, &probe).await?;
    add_temporary_gaps(answer, &probed);
    Ok((!MixedCurrencies::find(&probe, &probed).is_empty()).then_some(mixed))
}

/// Returns the sales that decide which refunds lower a goal. Adds the gaps of the search to `probed`.
async fn find_sales(
    asker: &Asker,
    plan: &Plan,
    goal: &v1::Goal,
    earlier: &[v1::Goal],
    probed: &mut v1::Answer,
) -> Result<Sales, AnswerError> {
    let has_purchases = !find_sold_kinds(asker, plan, &purchase_goal(), probed).await?.is_empty();
    let mut sales = Sales { has_purchases, ..Sales::default() };
    if has_purchases && goal.url.is_empty() {
        return Ok(sales);
    }
    sales.of_goal = find_sold_kinds(asker, plan, goal, probed).await?;
    for other in earlier {
        if sales.of_goal.is_subset(&sales.of_earlier_goals) {
            break;
        }
        sales.of_earlier_goals.extend(find_sold_kinds(asker, plan, other, probed).await?);
    }
    Ok(sales)
}

/// Returns the kinds of the sales that a goal has ever had.
async fn find_sold_kinds(
    asker: &Asker,
    plan: &Plan,
    goal: &v1::Goal,
    probed: &mut v1::Answer,
) -> Result<BTreeSet<String>, AnswerError> {
    let mut kinds = BTreeSet::new();
    if !may_have_sales(goal) {
        return Ok(kinds);
    }
    let mut query = (*plan.query).clone();
    query.calendar = asker.calendar(query.site.name());
    let (url, probes) = stored_pattern(asker, query.site.name(), &goal.url).await?;
    for probe in &probes {
        add_temporary_gaps(probed, probe);
    }
    for sales in sales_queries(&query, &v1::Goal { url, ..goal.clone() }, asker.schema()) {
        let sales = asker.ask(&sales).await?;
        kinds.extend(sold_kinds(&sales));
        // Only a page can have further kinds.
        if goal.url.is_empty() && !kinds.is_empty() {
            break;
        }
        add_temporary_gaps(probed, &sales);
    }
    Ok(kinds)
}

/// Returns true if the answer of the nodes may have added refunds to the revenue, or several currencies.
pub(super) async fn may_be_wrong(
    asker: &Asker,
    query: &v1::Query,
    answer: &mut v1::Answer,
) -> Result<bool, AnswerError> {
    let Some(net) = NetRevenue::for_query(query, asker.schema()).filter(|net| net.has_amounts(answer)) else {
        return Ok(false);
    };
    let probed = probe(asker, &net).await?;
    add_temporary_gaps(answer, &probed);
    Ok(has_numbers(&probed) || Box::pin(mixed_currencies(asker, query, answer)).await?.is_some())
}

/// Returns the rows and the gaps of both probes as one answer.
async fn probe(asker: &Asker, net: &NetRevenue) -> Result<v1::Answer, AnswerError> {
    let [lower, upper] = net.probes(asker.schema());
    let (mut both, capitals) = try_join(pages::ask(asker, &lower), pages::ask(asker, &upper)).await?;
    add_temporary_gaps(&mut both, &capitals);
    both.rows.extend(capitals.rows);
    Ok(both)
}

async fn subtract(asker: &Asker, net: &NetRevenue) -> Result<v1::Answer, AnswerError> {
    let asking: Vec<_> = net.queries().map(|query| pages::ask(asker, query)).collect();
    let refunds = try_join_all(asking).await?;
    if refunds.iter().any(|answer| answer.facts.as_ref().is_some_and(|facts| facts.truncated)) {
        let message = format!("over {MAX_PART_LIMIT} rows have refunds: {ASK_FOR_LESS}");
        return Err(AnswerError::OverLimit { message });
    }
    let mut gross = pages::ask(asker, &net.gross(&refunds)).await?;
    let mut bytes = rows_bytes(&gross.rows);
    for refunded in &refunds {
        if let Some(facts) = &refunded.facts {
            add_gaps(&mut gross, facts);
        }
        bytes += rows_bytes(&refunded.rows);
    }
    asker.reserve(bytes)?;
    Ok(run_in_place(bytes, || net.finish(gross, &refunds, asker.schema())))
}

/// Leaves out the gaps of stored sums that have neither kinds nor revenue. Other totals answer by kind.
pub(super) fn add_temporary_gaps(answer: &mut v1::Answer, probe: &v1::Answer) {
    if let Some(facts) = probe.facts.as_ref().filter(|facts| !is_lasting(facts)) {
        add_gaps(answer, facts);
    }
}
