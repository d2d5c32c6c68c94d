//! Exports: answers of any length, as CSV or with typed columns.
//!
//! The memory of an export is that of one page. An error after the first page aborts the response, so that the client never takes a part
//! of an export for all of it.

use super::app_state::AppState;
use super::csv::CsvFormat;
use super::typed::{Page, PageStream, first_reason};
use crate::admission::Held;
use crate::output::answer_csv::{answer_to_csv, rows_to_csv};
use crate::output::answer_json::facts_to_json;
use crate::output::record_batches::{self, AnswerLayout};
use crate::query::AnswerError;
use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::export::{PageOutcome, PageTooLarge, Pages};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tokio::time::sleep;
use tonic::Code;

/// Attempts for a page that is refused because of too many queries.
const ATTEMPTS: usize = 20;
const MAX_PAUSE: Duration = Duration::from_secs(5);

struct Export {
    app: Arc<AppState>,
    caller: Caller,
    pages: Pages,
    /// Completeness of the first page. Later pages must not be worse.
    is_complete: Option<bool>,
}

/// Returns the body of an export as CSV, and the facts of its first page. `query` has absolute times.
pub(super) async fn export(
    app: Arc<AppState>,
    query: v1::Query,
    caller: Caller,
    csv: CsvFormat,
) -> Result<(Body, v1::Facts), ApiError> {
    let mut export = Export { app, caller, pages: Pages::of(query), is_complete: None };
    let first = export.next_answer().await?;
    let facts = first.as_ref().and_then(|first| first.value.facts.clone()).unwrap_or_default();
    let first = match first {
        Some(first) => first.render(move |first| csv.begin(answer_to_csv(&first))).await?,
        None => Bytes::new(),
    };
    let others = stream::unfold(Some(export), |export| async move {
        let mut export = export?;
        match export.next_rows().await {
            Ok(rows) => Some((Ok(rows?), Some(export))),
            Err(error) => {
                tracing::warn!(error = error.message, "export aborted");
                Some((Err(io::Error::other(error.message)), None))
            }
        }
    });
    Ok((Body::from_stream(stream::once(async { Ok(first) }).chain(others)), facts))
}

/// Returns the pages of an export with typed columns. `query` has absolute times.
pub(super) fn all_pages(
    app: Arc<AppState>,
    query: v1::Query,
    layout: Arc<AnswerLayout>,
    caller: Caller,
) -> PageStream {
    let export = Export { app, caller, pages: Pages::of(query), is_complete: None };
    stream::try_unfold(export, move |export| export.next_typed_page(Arc::clone(&layout))).boxed()
}

/// Returns the answer to a query with a limit as the only page.
pub(super) fn single_page(
    app: Arc<AppState>,
    query: v1::Query,
    layout: Arc<AnswerLayout>,
    caller: Caller,
) -> PageStream {
    let page = async move {
        let answer = app.screens.answer(&query, &caller, None).await?;
        typed_page(&app, answer, layout).await
    };
    stream::once(page).boxed()
}

async fn typed_page(
    app: &AppState,
    mut answer: Held<v1::Answer>,
    layout: Arc<AnswerLayout>,
) -> Result<Page, ApiError> {
    let facts = answer.value.facts.take().unwrap_or_default();
    let schema = Arc::clone(&app.schema);
    let batches = answer.map(move |answer| record_batches::of_answer(&answer, &layout, &schema)).await;
    Ok(Page {
        batches: batches.value?,
        memory: vec![batches.lease],
        missing: (!facts.complete).then(|| first_reason(&facts.missing).unwrap_or_default()),
        is_truncated: facts.truncated,
        facts: Some(facts_to_json(&facts)),
    })
}

impl Export {
    async fn next_rows(&mut self) -> Result<Option<Bytes>, ApiError> {
        let Some(answer) = self.next_answer().await? else { return Ok(None) };
        Ok(Some(answer.render(|answer| rows_to_csv(&answer)).await?))
    }

    async fn next_typed_page(mut self, layout: Arc<AnswerLayout>) -> Result<Option<(Page, Self)>, ApiError> {
        let is_first = self.is_complete.is_none();
        let Some(answer) = self.next_answer().await? else { return Ok(None) };
        let mut page = typed_page(&self.app, answer, layout).await?;
        if !is_first || self.pages.next_query().is_some() {
            page.facts = None;
        }
        Ok(Some((page, self)))
    }

    /// Returns the answer of the next page, or `None` after the last one.
    async fn next_answer(&mut self) -> Result<Option<Held<v1::Answer>>, ApiError> {
        let is_link = matches!(self.caller, Caller::Link(_));
        let mut has_shrunk = false;
        while let Some(query) = self.pages.next_query() {
            let ask = || self.app.screens.answer(&query, &self.caller, None);
            let answer = with_retries(self.is_complete.is_some(), ask).await;
            let answer = match answer {
                Ok(answer) => answer,
                // The unsent page before this one may hold the memory, so a smaller page also helps after all retries.
                Err(error @ AnswerError::Memory(_))
                    if error.is_too_large() || self.is_complete.is_some() && !has_shrunk =>
                {
                    has_shrunk |= !error.is_too_large();
                    self.pages.split().map_err(|_| error)?;
                    continue;
                }
                Err(error) if error.is_too_large() => {
                    self.pages.split().map_err(too_large)?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let outcome = match self.pages.judge(&answer.value) {
                // The page may be full of URLs that the link does not show.
                Err(PageTooLarge) if is_link => self.pages.split().map(|()| PageOutcome::Split),
                outcome => outcome,
            };
            let is_complete = match outcome.map_err(too_large)? {
                PageOutcome::Complete => true,
                PageOutcome::Partial(reason) if self.is_complete == Some(true) => {
                    let message = format!("a part of the data is missing: {reason}");
                    return Err(ApiError::of(Code::Unavailable, message, None));
                }
                PageOutcome::Partial(_) => false,
                PageOutcome::Repeat(pause) => {
                    drop(answer);
                    sleep(pause).await;
                    continue;
                }
                PageOutcome::Split => continue,
            };
            let is_first = self.is_complete.is_none();
            self.is_complete.get_or_insert(is_complete);
            if answer.value.rows.is_empty() && !is_first {
                continue;
            }
            return Ok(Some(answer));
        }
        Ok(None)
    }
}

/// Asks for a page. Once an export has begun, waits if too many queries are running, or if the site has used up its quota.
pub(super) async fn with_retries<T, F>(has_begun: bool, ask: impl Fn() -> F) -> Result<T, AnswerError>
where
    F: Future<Output = Result<T, AnswerError>>,
{
    let mut attempt = 1;
    loop {
        let answer = ask().await;
        let pause = match &answer {
            Err(error) if attempt < ATTEMPTS && has_begun => error.retry_after(),
            _ => None,
        };
        let Some(pause) = pause else { return answer };
        sleep(pause.min(MAX_PAUSE)).await;
        attempt += 1;
    }
}

fn too_large(error: PageTooLarge) -> ApiError {
    ApiError { cause: Some(v1::Cause::QueryTooLarge), ..ApiError::invalid(error) }
}
