//! Asks the nodes the questions of a [`Lookup`]. It divides those that are too large, and notes the first gap.

use super::gap;
use crate::admission::{Held, run_in_place};
use crate::query::{AnswerError, Merged};
use crate::screen::{Asker, Loaded, is_lasting};
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use tidemark_model::pages::{FactSource, Lookup, Quality, Question};
use tidemark_model::query::partial::ONLY_SUMS;
use tidemark_proto::v1::{self, Cause};

const CONCURRENT_QUESTIONS: usize = 4;

/// `None` if the nodes were not asked.
type Reply = Result<Option<Held<Merged>>, AnswerError>;

/// Runs a lookup to its end. Returns the facts of the first answer that lacks stored views.
pub(super) async fn run(
    asker: &Asker,
    source: &FactSource,
    lookup: &mut Lookup<'_>,
) -> Result<Option<v1::Facts>, AnswerError> {
    let memory = asker.job().empty_lease();
    let mut first_gap = None;
    // Each further question would wait as long.
    let mut has_timed_out = false;
    while let Some(mut waiting) = lookup.next_requests() {
        let mut running = FuturesOrdered::new();
        loop {
            while running.len() < CONCURRENT_QUESTIONS
                && let Some(request) = waiting.pop()
            {
                if has_timed_out {
                    lookup.take(request, None, Quality::Temporary);
                } else {
                    let (query, sought) = lookup.query(&request);
                    running.push_back(async move {
                        (ask(asker, source, request.question, query, sought).await, request)
                    });
                }
            }
            let Some((reply, request)) = running.next().await else { break };
            if reply.as_ref().is_err_and(AnswerError::is_too_large)
                && let Some(halves) = request.halves()
            {
                waiting.extend(halves);
                continue;
            }
            let mut facts = reply_facts(&reply)?;
            let quality = quality(&facts);
            has_timed_out |= has_cause(&facts, Cause::TimedOut);
            facts.missing.retain(|missing| !matches!(missing.cause(), Cause::NotKept | Cause::WholeDaysOnly));
            if !facts.missing.is_empty() {
                first_gap.get_or_insert(facts);
            }
            let rows = reply.ok().flatten();
            let rows = rows.as_ref().map(|rows| &rows.value.partial);
            let bytes = rows.map_or(0, |rows| rows.counted_bytes());
            memory.grow(run_in_place(bytes, || lookup.take(request, rows, quality)))?;
        }
    }
    Ok(first_gap)
}

async fn ask(
    asker: &Asker,
    source: &FactSource,
    question: Question,
    query: v1::Query,
    sought: Vec<u64>,
) -> Reply {
    if is_without_events(asker, source, question).await? {
        return Ok(None);
    }
    let rows = asker.packed_uncached(&query, sought.clone()).await?;
    let may_lack_kinds = rows.value.facts.missing.iter().any(|missing| missing.reason.contains(ONLY_SUMS))
        && !has_cause(&rows.value.facts, Cause::TimedOut);
    let Some(query) = source.without_kinds(query).filter(|_| may_lack_kinds) else { return Ok(Some(rows)) };
    drop(rows);
    asker.packed_uncached(&query, sought).await.map(Some)
}

/// Returns true if the whole site has no events in the past range of a question. A live list would otherwise ask for each new page.
async fn is_without_events(
    asker: &Asker,
    source: &FactSource,
    question: Question,
) -> Result<bool, AnswerError> {
    // The total of a shared link may need all events.
    if !asker.is_live() || question.counts_readers() || !asker.scope().is_empty() {
        return Ok(false);
    }
    let range = question.range();
    let query = source.total_query(&range);
    let load = async {
        let total = asker.packed_uncached(&query, Vec::new()).await?;
        let Merged { partial, facts, .. } = &total.value;
        Ok(Loaded {
            value: partial.is_empty() && quality(facts) == Quality::Complete,
            bytes: 0,
            is_lasting: is_lasting(facts),
        })
    };
    Ok(*asker.shared("is without events".to_owned(), &query.site, range.start, range.end, load).await?)
}

/// Returns the facts of a reply. Errors that concern only some pages become gaps.
fn reply_facts(reply: &Reply) -> Result<v1::Facts, AnswerError> {
    match reply {
        Ok(rows) => Ok(rows.as_ref().map(|rows| rows.value.facts.clone()).unwrap_or_default()),
        // One page with a flood of values must not cost the others their facts.
        Err(error) if error.is_too_large() => Ok(gap(Cause::QueryTooLarge, &error.to_string())),
        // Nodes with another schema may lack a dimension.
        Err(error @ AnswerError::Refused { .. }) if error.retry_after().is_none() => {
            Ok(gap(Cause::Other, &error.to_string()))
        }
        Err(error) => Err(error.clone()),
    }
}

fn quality(facts: &v1::Facts) -> Quality {
    if !is_lasting(facts) {
        Quality::Temporary
    } else if facts.missing.is_empty() {
        Quality::Complete
    } else {
        Quality::Expired
    }
}

pub(super) fn has_cause(facts: &v1::Facts, cause: Cause) -> bool {
    facts.missing.iter().any(|missing| missing.cause() == cause)
}
