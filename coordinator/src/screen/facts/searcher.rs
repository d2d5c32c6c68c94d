//! Asks the questions of searches for facts.
//!
//! Owns: their concurrency and memory, dividing those that are too large, and the gaps that matter.
//! Does not own: the questions (`tidemark_model::pages`).

use super::gap;
use crate::admission::{Held, run_in_place};
use crate::query::AnswerError;
use crate::screen::Asker;
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use tidemark_model::pages::{Days, FactSource, Finding, Question, Search};
use tidemark_proto::v1::{self, Cause};

const CONCURRENT_QUESTIONS: usize = 4;
/// Memory of a page in a search, without its texts.
const PAGE_BYTES: usize = 1_280;

pub(super) struct Searcher<'a> {
    asker: &'a Asker,
    source: &'a FactSource,
    /// Facts of the first incomplete answer.
    pub(super) gap: Option<v1::Facts>,
    pub(super) has_asked_other_region: bool,
    /// Ends all searches, because each further round would wait as long.
    has_timed_out: bool,
}

impl<'a> Searcher<'a> {
    pub(super) fn new(asker: &'a Asker, source: &'a FactSource) -> Self {
        Self { asker, source, gap: None, has_asked_other_region: false, has_timed_out: false }
    }

    /// Sets the findings of the URLs at some positions.
    pub(super) async fn fill(
        &mut self,
        findings: &mut [Option<Finding>],
        urls: &[&str],
        positions: &[usize],
        days: Days,
    ) -> Result<(), AnswerError> {
        let urls: Vec<&str> = positions.iter().map(|&at| urls[at]).collect();
        let found = self.run(&urls, days).await?;
        for (&at, finding) in positions.iter().zip(found) {
            findings[at] = Some(finding);
        }
        Ok(())
    }

    async fn run(&mut self, urls: &[&str], days: Days) -> Result<Vec<Finding>, AnswerError> {
        let memory = self.asker.job().lease(urls.len() * PAGE_BYTES)?;
        let mut search = Search::new(self.source, urls, days);
        while let Some(mut waiting) = search.next_round() {
            let mut running = FuturesOrdered::new();
            loop {
                while !self.has_timed_out
                    && running.len() < CONCURRENT_QUESTIONS
                    && let Some(question) = waiting.pop()
                {
                    running.push_back(ask(self.asker, self.source, search.query(&question), question));
                }
                let Some((question, result)) = running.next().await else { break };
                if is_too_large(&result)
                    && let Some(halves) = question.halves()
                {
                    waiting.extend(halves);
                } else {
                    memory.grow(self.take(&mut search, &question, result)?)?;
                }
            }
        }
        Ok(run_in_place(memory.bytes(), || search.finish()))
    }

    /// Returns the bytes by which the search grows.
    fn take(
        &mut self,
        search: &mut Search<'_>,
        question: &Question,
        result: Reply,
    ) -> Result<usize, AnswerError> {
        match result {
            Ok(answer) => {
                self.note_gaps(&answer.value);
                Ok(run_in_place(answer.lease.bytes(), || search.take(question, &answer.value)))
            }
            // One page with a flood of values must not cost the others their facts.
            Err(error) if error.is_too_large() => {
                if !search.skip(question) {
                    self.gap.get_or_insert_with(|| gap(Cause::QueryTooLarge, &error.to_string()));
                }
                Ok(0)
            }
            // Nodes of an earlier release may lack a dimension.
            Err(error @ AnswerError::Refused { .. }) if error.retry_after().is_none() => {
                self.gap.get_or_insert_with(|| gap(Cause::Other, &error.to_string()));
                Ok(0)
            }
            Err(error) => Err(error),
        }
    }

    fn note_gaps(&mut self, answer: &v1::Answer) {
        let mut facts = answer.facts.clone().unwrap_or_default();
        self.has_asked_other_region |= !facts.instead_of.is_empty();
        self.has_timed_out |= facts.missing.iter().any(|missing| missing.cause() == Cause::TimedOut);
        // The rule is about the views that are still stored.
        facts.missing.retain(|missing| !matches!(missing.cause(), Cause::NotKept | Cause::WholeDaysOnly));
        if !facts.missing.is_empty() {
            self.gap.get_or_insert(facts);
        }
    }
}

type Reply = Result<Held<v1::Answer>, AnswerError>;

async fn ask(asker: &Asker, source: &FactSource, query: v1::Query, question: Question) -> (Question, Reply) {
    let mut result = asker.ask_uncached(&query).await;
    if may_lack_kinds(&result)
        && let Some(query) = source.without_kinds(query)
    {
        result = asker.ask_uncached(&query).await;
    }
    (question, result)
}

/// Nodes before 0.4.0 refuse a measure outside the schema, and their sums leave a gap.
fn may_lack_kinds(result: &Reply) -> bool {
    match result {
        Ok(answer) => answer.value.facts.as_ref().is_some_and(|facts| {
            !facts.complete && facts.missing.iter().all(|missing| missing.cause() != Cause::TimedOut)
        }),
        Err(error) => matches!(error, AnswerError::Refused { .. }) && error.retry_after().is_none(),
    }
}

fn is_too_large(result: &Reply) -> bool {
    match result {
        Ok(answer) => answer.value.facts.as_ref().is_some_and(|facts| facts.truncated),
        Err(error) => error.is_too_large(),
    }
}
