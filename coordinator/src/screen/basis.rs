//! Counts behind the views of a shared link.

use super::{Asker, ScreenService};
use crate::admission::Reader;
use crate::query::{AnswerError, link_scope};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::condition::filter_by;
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;
use tidemark_server::access::Caller;

const REQUESTS: &str = "requests";
const DEVICE: &str = "device";

#[derive(Default)]
pub(crate) struct Basis {
    pub(crate) views: u64,
    /// `None` if the schema does not count them.
    pub(crate) bot_requests: Option<u64>,
    /// Views that corrections leave out.
    pub(crate) hidden_views: u64,
    pub(crate) verified_views: u64,
    pub(crate) is_complete: bool,
}

impl ScreenService {
    /// Counts the basis of a link's views in the range of `period`. `verified` yields the time that the nodes have recounted, and runs only if the link is admitted.
    pub(crate) async fn basis(
        self: &Arc<Self>,
        period: &v1::Query,
        verified: impl Future<Output = Option<Range<EventTime>>>,
        link: &Caller,
    ) -> Result<Basis, AnswerError> {
        let checked =
            self.check(&v1::Query { measures: vec!["views".to_owned()], ..period.clone() }, None, link)?;
        let views = checked.wire();
        let job = self.queries.admit_for(&Reader::new(checked.site().name(), link))?;
        self.share_snapshot(&job);
        let corrected = Asker::new(self, job.clone(), link_scope::filters(link).to_vec(), false, None);

        let mut basis = Basis { is_complete: self.queries.followed().is_known, ..Basis::default() };
        basis.views = basis.count(&corrected, views).await?;
        if !self.queries.followed().settings.applied(&checked.plan).is_empty() {
            // Moved pages stay moved, so that a filter selects the same pages in both counts.
            let mut plan = corrected.plan(views)?;
            Arc::make_mut(&mut plan.query).corrections = plan.query.corrections.without_hidden();
            let all = self.queries.answer_plain::<v1::Answer>(&job, &plan, corrected.long_timeout()).await;
            basis.hidden_views =
                basis.total(&all.map_err(link_scope::redact_error)?.value).saturating_sub(basis.views);
        }
        let schema = self.queries.schema();
        if schema.measure(REQUESTS).is_some() && schema.dimension_index(DEVICE).is_some() {
            let filters = vec![filter_by(DEVICE, ["bot"])];
            let bots = v1::Query { measures: vec![REQUESTS.to_owned()], filters, ..views.clone() };
            basis.bot_requests = Some(basis.count(&corrected, &bots).await?);
        }
        let asked = checked.plan.query.range();
        let common = verified.await.map(|range| range.start.max(asked.start)..range.end.min(asked.end));
        if let Some(Range { start, end }) = common.filter(|range| !range.is_empty()) {
            let part = v1::Query { from: start.to_string(), to: end.to_string(), ..views.clone() };
            basis.verified_views = basis.count(&corrected, &part).await?;
        }
        Ok(basis)
    }
}

impl Basis {
    async fn count(&mut self, asker: &Asker, query: &v1::Query) -> Result<u64, AnswerError> {
        Ok(self.total(&asker.ask(query).await.map_err(link_scope::redact_error)?))
    }

    /// Returns the number in an answer, and notes if it is partial.
    fn total(&mut self, answer: &v1::Answer) -> u64 {
        self.is_complete &= answer.facts.as_ref().is_some_and(|facts| facts.complete);
        match answer.rows.first().and_then(|row| row.values.first()?.kind.as_ref()) {
            Some(&Kind::Integer(count)) => count,
            _ => 0,
        }
    }
}
