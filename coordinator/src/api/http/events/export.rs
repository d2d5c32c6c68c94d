//! Exports of single events, with typed columns.
//!
//! Each search continues before the place of the last event, and an event keeps its place through commits and compactions. So an export has
//! every event that was acknowledged before it began, and none twice.

use crate::admission::{Held, Job};
use crate::api::http::app_state::AppState;
use crate::api::http::export::with_retries;
use crate::api::http::typed::{Page, PageStream, first_reason};
use crate::output::record_batches;
use crate::query::CheckedSearch;
use futures::{StreamExt as _, stream};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::event_search::MAX_EVENTS;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tonic::Code;

/// Earlier buckets of an export. Each can take a search.
const MAX_BUCKETS: usize = 1_000;

/// Parameters that only exports have.
#[derive(Debug, Default)]
pub(super) struct ExportParameters {
    buckets: BTreeSet<BucketStart>,
    has_limit: bool,
}

impl ExportParameters {
    /// Removes the parameters from those of a search.
    pub(super) fn take(pairs: &mut Vec<(String, String)>) -> Result<Self, ApiError> {
        pairs.retain(|(name, value)| name != "limit" || value != "all");
        let has_limit = pairs.iter().any(|(name, value)| name == "limit" && !value.is_empty());
        let mut buckets = BTreeSet::new();
        for (_, list) in pairs.extract_if(.., |(name, _)| name == "buckets") {
            for start in list.split(',').filter(|start| !start.is_empty()) {
                let bucket = start.parse().ok().and_then(BucketStart::from_unix_seconds);
                buckets.insert(bucket.ok_or_else(|| {
                    let remedy = "give seconds since 1970 that are a multiple of 300";
                    invalid_buckets(format!("{} is not the start of five minutes: {remedy}", quoted(start)))
                })?);
            }
        }
        if buckets.len() > MAX_BUCKETS {
            return Err(invalid_buckets(format!(
                "are more than {MAX_BUCKETS}: give an earlier from instead"
            )));
        }
        if has_limit && !buckets.is_empty() {
            return Err(invalid_buckets("need all events: leave out limit"));
        }
        Ok(Self { buckets, has_limit })
    }

    /// Returns the times of the buckets and of the search, ascending and without overlaps.
    fn ranges(&self, search: Range<EventTime>) -> Result<Vec<Range<EventTime>>, ApiError> {
        if let Some(last) = self.buckets.last().filter(|last| last.end() > search.start) {
            let start = last.as_unix_seconds();
            return Err(invalid_buckets(format!("{start} ends after from: give only earlier ones")));
        }
        let mut ranges: Vec<Range<EventTime>> = Vec::new();
        for range in self.buckets.iter().map(|bucket| bucket.time()..bucket.end()).chain([search]) {
            match ranges.last_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                _ => ranges.push(range),
            }
        }
        Ok(ranges)
    }
}

fn invalid_buckets(message: impl ToString) -> ApiError {
    ApiError::invalid_field("buckets", message)
}

struct EventExport {
    job: Job,
    app: Arc<AppState>,
    caller: Caller,
    request: v1::EventsRequest,
    /// Times that remain. The last range is next.
    ranges: Vec<Range<EventTime>>,
    /// Cursor within the next range.
    before: String,
    has_limit: bool,
    has_begun: bool,
}

/// Returns the pages of a search, the newest events first.
pub(super) fn event_pages(
    app: Arc<AppState>,
    caller: Caller,
    checked: &CheckedSearch,
    parameters: &ExportParameters,
) -> Result<PageStream, ApiError> {
    let has_limit = parameters.has_limit;
    let limit = if has_limit { checked.wire.limit } else { MAX_EVENTS as u32 };
    let export = EventExport {
        job: app.queries.job(&checked.reader),
        app,
        caller,
        request: v1::EventsRequest { limit, ..checked.wire.clone() },
        ranges: parameters.ranges(checked.search.from..checked.search.to)?,
        before: checked.wire.before.clone(),
        has_limit,
        has_begun: false,
    };
    Ok(stream::try_unfold(export, EventExport::next_page).boxed())
}

impl EventExport {
    /// Searches until a page is full. So a small export has one page, and its errors have a status.
    async fn next_page(mut self) -> Result<Option<(Page, Self)>, ApiError> {
        if self.ranges.is_empty() {
            return Ok(None);
        }
        let mut page = Page::default();
        let mut events = Vec::new();
        // Each search may wait for a missing node, so the response does not wait for further ones.
        while events.len() < self.request.limit as usize
            && page.missing.is_none()
            && let Some(range) = self.ranges.pop()
        {
            let Held { value: reply, lease, .. } = self.search(&range).await?;
            page.memory.push(lease);
            events.extend(reply.events);
            page.missing = page.missing.or_else(|| first_reason(&reply.missing));
            if reply.next.is_empty() {
                self.before.clone_from(&self.request.before);
            } else if self.has_limit {
                page.is_truncated = true;
            } else if reply.next == self.before {
                let message = "the search makes no progress within its time limit: retry, or narrow it";
                return Err(ApiError::of(Code::Unavailable, message, None));
            } else {
                self.before = reply.next;
                self.ranges.push(range);
            }
        }
        let schema = Arc::clone(&self.app.schema);
        page.batches =
            self.job.compute(usize::MAX, move |_| record_batches::of_events(&events, &schema)).await?;
        Ok(Some((page, self)))
    }

    async fn search(&mut self, range: &Range<EventTime>) -> Result<Held<v1::EventsReply>, ApiError> {
        let mut request = v1::EventsRequest {
            from: range.start.to_string(),
            to: range.end.to_string(),
            before: self.before.clone(),
            ..self.request.clone()
        };
        let has_begun = std::mem::replace(&mut self.has_begun, true);
        let queries = &self.app.queries;
        loop {
            let checked = queries.check_search(&request, &self.caller)?;
            match with_retries(has_begun, || queries.find_events(&checked, None)).await {
                Err(error) if error.is_too_large() && !self.has_limit && request.limit > 1 => {
                    request.limit = request.limit.div_ceil(4);
                    self.request.limit = request.limit;
                }
                reply => return Ok(reply?),
            }
        }
    }
}
