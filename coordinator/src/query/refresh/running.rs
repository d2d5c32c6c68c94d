//! The merged rows of a repeated query, from one answer to the next.
//!
//! Owns: the choice between adding increments and merging again, and the memory of the rows.
//! Does not own: the partials of each node (`partial_cache`), ranking the rows (`tidemark_model::query::answer`).

use crate::admission::{Held, Job, Lease};
use crate::query::node_partial::CollectedPartials;
use crate::query::partial_cache::Progress;
use crate::query::{AnswerError, Form, QueryService, missing};
use std::sync::Arc;
use tidemark_model::query::Query;
use tidemark_model::query::answer::RunningAnswer;
use tidemark_model::query::partial::{PartialFacts, TooManyRows};

pub(in crate::query) struct Running {
    answer: RunningAnswer,
    memory: Lease,
}

impl QueryService {
    /// Does the same as `merge`. `earlier` has the rows of the last answer. They are kept only once nodes send increments.
    pub(super) async fn merge_progress<F: Form>(
        &self,
        collected: CollectedPartials,
        Progress { increments, .. }: Progress,
        earlier: Option<Running>,
        query: Arc<Query>,
        job: &Job,
    ) -> Result<(Held<F>, Option<Running>), AnswerError> {
        if !collected.are_kept() || (earlier.is_none() && increments.is_none()) {
            return Ok((self.merge(&self.peers, collected, query, job).await?, None));
        }
        let continued = earlier.zip(increments);
        let bytes = match &continued {
            _ if query.fill && !query.group_by.is_empty() => usize::MAX,
            // Rows without a change are at most copied.
            Some((running, increments)) => {
                let new_bytes: usize = increments.iter().map(|increment| increment.memory.bytes()).sum();
                new_bytes + running.memory.bytes() / 32
            }
            None => collected.work_bytes(&query),
        };
        self.conclude(&self.peers, collected, query, job, bytes, move |merging| {
            let mut running = if let Some((mut running, increments)) = continued {
                let mut facts = PartialFacts::default();
                for reply in &merging.collected.replies {
                    facts.merge(&reply.content.partial.facts);
                }
                missing::note_gaps(&mut facts, merging.collected, merging.query);
                running.answer.add(increments.iter().map(|increment| &*increment.partial), facts);
                running
            } else {
                let (partial, memory) = merging.all_rows()?;
                Running { answer: RunningAnswer::new(partial), memory }
            };
            if running.answer.partial().is_over_limit() {
                return Err(TooManyRows.into());
            }
            let answer = F::from_running(&mut running.answer, merging)?;
            let bytes = running.answer.bytes();
            running.memory.grow_to(bytes)?;
            running.memory.shrink_to(bytes);
            Ok((answer, Some(running)))
        })
        .await
    }
}
