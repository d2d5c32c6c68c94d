//! The layer for the steps of a goal. [The model](tidemark_model::query::stories::funnel) explains how they are counted.
//!
//! It reads one day at a time, and keeps only the counts. If a day exceeds the memory of a query, here or on a node, it divides the visitors.

use super::goal_pattern::stored_pattern;
use super::{Asker, Loaded, add_gaps, is_lasting, pages, revenue};
use crate::query::{AnswerError, Merged};
use futures::future::try_join_all;
use prost::Message as _;
use std::num::NonZeroU32;
use std::ops::Range;
use tidemark_model::data::frames::measure::moments::VisitorPart;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::partial::{ASK_FOR_LESS, MAX_GAPS};
use tidemark_model::query::stories::funnel::{self, Counts, StepEvents};
use tidemark_model::query::stories::goal::GoalQuery;
use tidemark_proto::v1;
use tidemark_server::explain::Step;
use tokio::sync::Mutex;

/// Each part reads the whole day, and each failed attempt some of it.
const DIVISOR: NonZeroU32 = NonZeroU32::new(4).unwrap();
const MAX_PARTS: u32 = 256;

#[derive(Debug)]
struct FunnelEvents {
    /// Those of each step, and then those of each overlap.
    events: Vec<StepEvents>,
    overlaps: Vec<[usize; 2]>,
}

/// Counts of some days.
#[derive(Default)]
struct Counted {
    counts: Counts,
    /// Has only facts.
    quality: v1::Answer,
    newest_event_ms: Option<i64>,
}

impl Counted {
    fn add_day(&mut self, day: &Self) {
        self.counts.add_day(&day.counts);
        self.newest_event_ms = self.newest_event_ms.max(day.newest_event_ms);
        let Some(more) = &day.quality.facts else { return };
        if let Some(all) = &mut self.quality.facts {
            all.late += more.late;
            all.rejected += more.rejected;
            all.from_memory += more.from_memory;
            all.from_history += more.from_history;
            all.missing.truncate(MAX_GAPS);
        }
        self.add_gaps(more);
    }

    fn add_gaps(&mut self, facts: &v1::Facts) {
        self.quality.facts.get_or_insert_with(|| facts.clone());
        add_gaps(&mut self.quality, facts);
    }

    fn into_loaded(self) -> Loaded<Self> {
        Loaded {
            bytes: size_of::<Self>() + self.quality.encoded_len(),
            is_lasting: self.quality.facts.iter().all(is_lasting),
            value: self,
        }
    }
}

pub(super) async fn answer(
    asker: &Asker,
    query: &Query,
    asked: &GoalQuery,
    goal: &v1::Goal,
) -> Result<v1::Answer, AnswerError> {
    let site = query.site.name();
    let steps = funnel::all_steps(goal);
    let mut lookups = Vec::new();
    let mut stored_steps = steps.clone();
    for step in &mut stored_steps {
        let (url, probes) = stored_pattern(asker, site, &step.url).await?;
        step.url = url;
        lookups.extend(probes);
    }
    let mut events = StepEvents::for_steps(asked, &stored_steps, asker.schema());
    let page_gaps = list_pages(asker, &mut events, &query.range()).await?;
    let overlaps = funnel::overlaps(&stored_steps);
    for &[earlier, later] in &overlaps {
        events.push(events[earlier].shared_with(&events[later]));
    }
    let events = FunnelEvents { events, overlaps };

    let name = format!("funnel from {} {events:?}", query.from);
    let counted =
        asker.reused(name, site, query.range(), Box::pin(count_days(asker, query, &events))).await?;
    let facts = v1::Facts {
        goal: goal.name.clone(),
        freshness_ms: counted
            .newest_event_ms
            .map(|ms| asker.now().since(EventTime::from_unix_ms(ms)).as_millis() as u64),
        running_from: query.running_from().map(|time| query.calendar.format(time)).unwrap_or_default(),
        ..counted.quality.facts.clone().unwrap_or_default()
    };
    let mut answer = counted.counts.answer(asked, &steps, asker.schema(), facts);
    for lookup in &lookups {
        revenue::add_temporary_gaps(&mut answer, lookup);
    }
    for gaps in &page_gaps {
        add_gaps(&mut answer, gaps);
    }
    Ok(answer)
}

/// Replaces filters like `url.author` by lists of pages. Returns the facts of these lists.
async fn list_pages(
    asker: &Asker,
    steps: &mut [StepEvents],
    range: &Range<EventTime>,
) -> Result<Vec<v1::Facts>, AnswerError> {
    let mut all_facts = Vec::new();
    for step in steps {
        while let Some(query) = step.pages_query(range) {
            let pages = pages::ask(asker, &query).await?;
            if pages.facts.iter().any(|facts| facts.truncated) {
                let message =
                    format!("over {} pages pass the filters of a step: {ASK_FOR_LESS}", query.limit);
                return Err(AnswerError::OverLimit { message });
            }
            step.list_pages(&pages);
            all_facts.extend(pages.facts);
        }
    }
    Ok(all_facts)
}

async fn count_days(
    asker: &Asker,
    query: &Query,
    steps: &FunnelEvents,
) -> Result<Loaded<Counted>, AnswerError> {
    let days = funnel::days(query)?;
    let name = format!("day of a funnel {steps:?}");
    let _names = asker.job().lease(days.len() * name.len())?;
    let parts = Mutex::new(NonZeroU32::MIN);
    // All days start together, so that one call fetches their stamps.
    let mut counting = Vec::new();
    for day in &days {
        counting.push(asker.shared(
            name.clone(),
            query.site.name(),
            day.start,
            day.end,
            count_day(asker, steps, day, &parts),
        ));
    }
    let mut all = Counted::default();
    for day in try_join_all(counting).await? {
        all.add_day(&day);
    }
    Ok(all.into_loaded())
}

/// `parts` is the number of parts that the previous day needed. Its lock lets one day read at a time.
async fn count_day(
    asker: &Asker,
    steps: &FunnelEvents,
    day: &Range<EventTime>,
    parts: &Mutex<NonZeroU32>,
) -> Result<Loaded<Counted>, AnswerError> {
    let mut parts = parts.lock().await;
    loop {
        match Box::pin(count_parts(asker, steps, day, *parts)).await {
            Err(error) if error.is_too_large() && parts.get() < MAX_PARTS => {
                *parts = parts.saturating_mul(DIVISOR);
                Step::new("divide the visitors").count("parts", parts.get().into());
            }
            counted => return Ok(counted?.into_loaded()),
        }
    }
}

async fn count_parts(
    asker: &Asker,
    steps: &FunnelEvents,
    day: &Range<EventTime>,
    parts: NonZeroU32,
) -> Result<Counted, AnswerError> {
    let mut counted = Counted::default();
    for part in VisitorPart::divide(parts) {
        let mut plans = Vec::new();
        for step in &steps.events {
            plans.push(asker.plan(&step.moments_query(day, part))?);
        }
        let asking: Vec<_> = plans
            .iter()
            .map(|plan| asker.service().answer_plain::<Merged>(asker.job(), plan, asker.long_timeout()))
            .collect();
        let replies = try_join_all(asking).await?;
        let mut bytes = 0;
        for reply in &replies {
            counted.add_gaps(&reply.value.facts);
            counted.newest_event_ms = counted.newest_event_ms.max(reply.value.partial.facts.newest_event_ms);
            bytes += reply.lease.bytes();
        }
        let scratch = asker.job().lease(3 * bytes)?;
        let mut counts = counted.counts;
        let overlaps = steps.overlaps.clone();
        let walking = asker.job().compute(bytes, move |_| {
            counts.add_visitors(&Vec::from_iter(replies.iter().map(|reply| &reply.value.partial)), &overlaps);
            drop(scratch);
            counts
        });
        counted.counts = walking.await;
    }
    Ok(counted)
}
