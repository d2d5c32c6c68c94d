//! A query from one live answer to the next.
//!
//! Most cards show the rows of the nodes, perhaps with a headline beside each page. Increments then change only some of the encoded rows. Any other
//! card asks the layers again, whose inner queries follow increments, too.

use super::CheckedQuery;
use crate::admission::{Held, run_in_place};
use crate::cluster::routing::ReadRouting;
use crate::query::{AnswerError, FollowedQuery, QueryService, RefreshCache};
use crate::screen::facts::Shown;
use crate::screen::repeats::Repeats;
use crate::screen::{Asker, daily_visitors, is_lasting};
use futures::future::OptionFuture;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::change::EncodedAnswer;
use tidemark_model::query::stories::codes::{all_codes, has_codes};
use tidemark_model::query::stories::fields::KnownPages;
use tidemark_model::query::stories::labels::{LabelledRows, Labels};
use tidemark_proto::v1;
use tokio::time::Instant;

/// Only the days before today decide on the fact `daily_visitors`, and they seldom change.
const DAILY_VISITORS_INTERVAL: Duration = Duration::from_mins(5);
/// Pause after a check without a result. A check with each update would add load just when the nodes are in trouble.
const DAILY_VISITORS_RETRY: Duration = Duration::from_secs(10);

/// `None` if the answer is known to be the last one.
type NextAnswer = Option<Held<EncodedAnswer>>;

/// Query that is repeated, with the partials of its last answer.
pub(crate) struct LiveQuery {
    /// Without the `labels`.
    pub(crate) checked: CheckedQuery,
    labels: Option<LiveLabels>,
    /// Partials of a direct query.
    cache: RefreshCache,
    /// Those of all inner queries.
    repeats: Arc<Repeats>,
    /// True until the first answer of a query that needs earlier weeks or other stories.
    is_cold: bool,
    /// True while subscribers have no answer, or one with a gap that may close.
    is_loading: bool,
    /// True if the last answer was that of the nodes.
    needed_only_nodes: bool,
    /// True if the last answer left out rows, and had no gap that may close.
    was_truncated: bool,
    has_daily_visitors: bool,
    next_visitors_check: EventTime,
    needs_polling: bool,
}

impl LiveQuery {
    pub(crate) fn new(checked: CheckedQuery, queries: &QueryService) -> Self {
        let (labels, rows) = checked.without_labels(queries).unzip();
        Self {
            is_cold: checked.plan.stages.usual.is_some(),
            checked: rows.unwrap_or(checked),
            labels: labels.map(LiveLabels::new),
            is_loading: true,
            needed_only_nodes: false,
            was_truncated: false,
            has_daily_visitors: false,
            next_visitors_check: EventTime::EPOCH,
            needs_polling: false,
            cache: RefreshCache::default(),
            repeats: Arc::default(),
        }
    }

    /// Answers again. `sources` has an answer for each reference.
    pub(crate) async fn update(
        &mut self,
        asker: &Asker,
        sources: &[&v1::Answer],
    ) -> Result<NextAnswer, AnswerError> {
        if self.checked.settings_digest != Some(asker.settings_digest(self.checked.site().name())) {
            self.clear();
            // All ranges are read again, as for a first answer.
            self.is_loading = true;
        }
        let asker = asker.repeating(&self.repeats, self.is_loading);
        if let Some(labels) = self.labels.as_mut().filter(|labels| labels.shown.is_due()) {
            labels.clear();
            self.cache.forget_answer();
        }
        let mut next = match self.follow(&asker).await {
            Some(next) => next,
            None => self.refresh(&asker, sources).await?,
        };
        if let Some(labels) = &mut self.labels {
            match &mut next {
                Some(answer) => {
                    Box::pin(labels.insert(&asker, self.checked.site().name(), &mut answer.value)).await?
                }
                // An event outside of the range may have changed a fact.
                None => asker.repeat_soon(),
            }
            labels.needs_polling = self.repeats.needs_polling.swap(false, Ordering::Relaxed);
        }
        if let Some(answer) = &mut next {
            self.note_daily_visitors(&asker, &mut answer.value.facts).await;
            asker.note_corrections(&self.checked.plan, &mut answer.value.facts);
        }
        Ok(next)
    }

    async fn note_daily_visitors(&mut self, asker: &Asker, facts: &mut v1::Facts) {
        if self.next_visitors_check <= asker.now() {
            let verdict = daily_visitors::are_added_up(asker, &self.checked.plan.query, facts).await;
            let pause = if verdict.is_some() { DAILY_VISITORS_INTERVAL } else { DAILY_VISITORS_RETRY };
            self.next_visitors_check = asker.now().plus(pause);
            self.has_daily_visitors = verdict.unwrap_or(self.has_daily_visitors);
        }
        facts.daily_visitors = self.has_daily_visitors;
    }

    /// Answers from increments. Returns `None` if that needs a refresh, which also reports any error.
    async fn follow(&mut self, asker: &Asker) -> Option<NextAnswer> {
        let followed = self.advance_to(asker.now(), &asker.peers().routing())?;
        asker.service().follow(followed, asker.job().snapshot()).await;
        let next =
            asker.service().followed_answer(self.followed()?).inspect_err(|_| self.cache.clear()).ok()?;
        if next.as_ref().is_some_and(|answer| !self.note_answer(&answer.value)) {
            self.cache.forget_answer();
            return None;
        }
        Some(next)
    }

    async fn refresh(&mut self, asker: &Asker, sources: &[&v1::Answer]) -> Result<NextAnswer, AnswerError> {
        self.checked = self.checked.renewed(asker).map_err(|error| self.checked.redact(error))?;
        let answer = if self.checked.is_direct {
            Box::pin(self.refresh_directly(asker)).await
        } else {
            Box::pin(self.checked.compose(asker, sources)).await.map(Some)
        };
        self.repeats.drop_unused();
        self.is_cold &= answer.is_err();
        let Some(Held { value, lease, job }) = answer.map_err(|error| self.checked.redact(error))? else {
            return Ok(None);
        };
        let answer = run_in_place(lease.bytes(), || EncodedAnswer::from(value));
        let is_final = self.checked.is_in_screen || answer.facts.complete;
        self.needs_polling = self.repeats.needs_polling.swap(false, Ordering::Relaxed) || !is_final;
        self.note_answer(&answer);
        Ok(Some(job.hold(answer, lease)))
    }

    async fn refresh_directly(&mut self, asker: &Asker) -> Result<Option<Held<v1::Answer>>, AnswerError> {
        let plan = &self.checked.plan;
        // A list that leaves out countries needs their spellings, too. Asked later, they would cost each node a second call in each tick.
        let codes = (self.was_truncated && has_codes(&plan.wire)).then(|| all_codes(&plan.wire));
        let (refreshed, _) = tokio::join!(
            asker.service().refresh::<v1::Answer>(asker.job(), plan, &mut self.cache),
            OptionFuture::from(codes.as_ref().map(|codes| Box::pin(asker.ask(codes)))),
        );
        let Some(answer) = refreshed? else { return Ok(None) };
        asker.poll_unless_lasting(answer.value.facts.as_ref());
        let was_lasting = answer.value.facts.as_ref().is_some_and(is_lasting);
        let answer = self.checked.finish_direct(asker, answer).await?;
        let has_further_queries =
            was_lasting || self.checked.link_scope.is_some() || !plan.wire.versus.is_empty();
        if has_further_queries && self.repeats.needs_polling.load(Ordering::Relaxed) {
            // The next attempt can give more rows or facts from the same partials.
            self.cache.forget_answer();
        }
        Ok(Some(answer))
    }

    /// Returns the query if increments alone give its next answer, so that it needs no [`refresh`](Self::refresh).
    fn followed(&mut self) -> Option<&mut FollowedQuery> {
        if self.needed_only_nodes && !self.needs_polling { self.cache.followed() } else { None }
    }

    /// Does the same for a later time.
    pub(crate) fn advance_to(
        &mut self,
        now: EventTime,
        routing: &Arc<ReadRouting>,
    ) -> Option<&mut FollowedQuery> {
        self.followed()?;
        self.cache.followed()?.advance_to(&self.checked.plan.wire, now, routing);
        self.followed()
    }

    /// Notes the newest answer. Returns true if such an answer needs nothing but the rows of the nodes.
    fn note_answer(&mut self, answer: &EncodedAnswer) -> bool {
        let CheckedQuery { needs_only_nodes, compared, .. } = &self.checked;
        self.is_loading = !answer.facts.complete && !is_lasting(&answer.facts);
        self.was_truncated = answer.facts.truncated && is_lasting(&answer.facts);
        self.needed_only_nodes =
            *needs_only_nodes && compared.as_ref().is_none_or(|count| !count.is_doubtful(answer));
        self.needed_only_nodes
    }

    /// Drops all partials, so that the next refresh returns an answer.
    pub(crate) fn clear(&mut self) {
        self.cache.clear();
        self.repeats = Arc::default();
        // Subscribers may not have got the last answer.
        self.is_loading = false;
        if let Some(labels) = &mut self.labels {
            labels.clear();
        }
    }

    /// Returns true if the last answer can change without a notification from the own nodes.
    pub(crate) fn needs_polling(&self) -> bool {
        self.needs_polling || self.labels.as_ref().is_some_and(|labels| labels.needs_polling)
    }

    /// Returns the time of the next check of facts, if nothing else needs polling. Until then, a poll would only rank the same rows again.
    pub(crate) fn awaited_check(&self) -> Option<Instant> {
        let labels = self.labels.as_ref().filter(|labels| labels.needs_polling)?;
        labels.shown.next_check().filter(|&at| Instant::now() < at && !self.needs_polling && !self.is_loading)
    }

    /// Returns true for a direct query that all nodes keep.
    pub(crate) fn is_kept(&self) -> bool {
        self.cache.is_kept()
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.checked.is_long || self.is_cold || self.cache.is_slow()
    }
}

/// Facts beside the pages of a list.
struct LiveLabels {
    labels: Labels,
    shown: Shown,
    rows: LabelledRows,
    needs_polling: bool,
}

impl LiveLabels {
    fn new(labels: Labels) -> Self {
        Self { labels, shown: Shown::default(), rows: LabelledRows::default(), needs_polling: false }
    }

    fn clear(&mut self) {
        self.shown = Shown::default();
        self.rows = LabelledRows::default();
    }

    async fn insert(
        &mut self,
        asker: &Asker,
        site: &str,
        answer: &mut EncodedAnswer,
    ) -> Result<(), AnswerError> {
        let mut entering = self.rows.entering(answer);
        let pages = self.shown.find(asker, site, &self.labels.urls(&entering), &self.labels.facts()).await?;
        pages.add_gaps_to(&mut entering);
        asker.poll_unless_lasting(entering.facts.as_ref());
        let known = KnownPages([(site.to_owned(), pages.by_url)].into());
        self.labels.insert(&mut entering, &known, &|bytes| asker.reserve(bytes))?;
        *answer = self.rows.advance(answer, entering);
        Ok(())
    }
}
