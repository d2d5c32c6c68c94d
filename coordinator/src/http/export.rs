//! Exports: answers of any length as CSV.
//!
//! Owns: answering the pages of an export one after another, and streaming them.
//! Does not own: the pages (`tidemark_model::query::export`), their form (`answer_csv`).
//!
//! The memory of an export is that of one page. An error after the first page aborts the response, so that the client never takes a part
//! of an export for all of it.

use super::app_state::AppState;
use super::csv::CsvFormat;
use crate::answer_csv::{answer_to_csv, rows_to_csv};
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
use tidemark_server::work;
use tokio::time::sleep;
use tonic::Code;

/// Attempts for a page that is refused because of too many queries.
const ATTEMPTS: usize = 20;
const MAX_PAUSE: Duration = Duration::from_secs(5);

struct Export {
    app: Arc<AppState>,
    caller: Caller,
    pages: Pages,
    csv: CsvFormat,
    /// Completeness of the first page. Later pages must not be worse.
    is_complete: Option<bool>,
}

/// Returns the body of an export, and whether it is complete. `query` has absolute times.
pub(super) async fn export(
    app: Arc<AppState>,
    query: v1::Query,
    caller: Caller,
    csv: CsvFormat,
) -> Result<(Body, bool), ApiError> {
    let mut export = Export { app, caller, pages: Pages::of(query), csv, is_complete: None };
    let first = export.next_page().await?.unwrap_or_default();
    let complete = export.is_complete.unwrap_or_default();
    let others = stream::unfold(Some(export), |export| async move {
        let mut export = export?;
        match export.next_page().await {
            Ok(page) => page.map(|page| (Ok(page), Some(export))),
            Err(error) => {
                tracing::warn!(error = error.message, "export aborted");
                Some((Err(io::Error::other(error.message)), None))
            }
        }
    });
    Ok((Body::from_stream(stream::once(async { Ok(first) }).chain(others)), complete))
}

impl Export {
    /// Returns the next page as CSV, or `None` after the last one.
    async fn next_page(&mut self) -> Result<Option<Bytes>, ApiError> {
        while let Some(query) = self.pages.next_query() {
            let answer = match self.answer(&query).await {
                Ok(answer) => answer,
                Err(AnswerError::TooManyRows(_) | AnswerError::OverLimit { .. }) => {
                    self.pages.split().map_err(too_large)?;
                    continue;
                }
                Err(AnswerError::Refused { message, .. }) if self.pages.accept_limit(&message) => continue,
                Err(error) => return Err(error.into()),
            };
            let is_complete = match self.pages.judge(&answer).map_err(too_large)? {
                PageOutcome::Complete => true,
                PageOutcome::Partial(reason) if self.is_complete == Some(true) => {
                    let message = format!("a part of the data is missing: {reason}");
                    return Err(ApiError::of(Code::Unavailable, message, None));
                }
                PageOutcome::Partial(_) => false,
                PageOutcome::Repeat(pause) => {
                    sleep(pause).await;
                    continue;
                }
                PageOutcome::Split => continue,
            };
            let is_first = self.is_complete.is_none();
            self.is_complete.get_or_insert(is_complete);
            if answer.rows.is_empty() && !is_first {
                continue;
            }
            let csv = self.csv;
            let to_csv =
                move || if is_first { csv.begin(answer_to_csv(&answer)) } else { rows_to_csv(&answer) };
            return Ok(Some(work::run(to_csv).await.into()));
        }
        Ok(None)
    }

    /// Answers a page. Waits if too many queries are running, or if the site has used up its quota.
    async fn answer(&self, query: &v1::Query) -> Result<v1::Answer, AnswerError> {
        let mut attempt = 1;
        loop {
            let answer = self.app.queries.answer(query, &self.caller, None).await;
            let pause = match &answer {
                Err(error) if attempt < ATTEMPTS && self.is_complete.is_some() => error.retry_after(),
                _ => None,
            };
            let Some(pause) = pause else { return answer };
            sleep(pause.min(MAX_PAUSE)).await;
            attempt += 1;
        }
    }
}

fn too_large(error: PageTooLarge) -> ApiError {
    ApiError::invalid(error)
}
