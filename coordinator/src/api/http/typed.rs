//! Arrow and Parquet over HTTP.
//!
//! SQL engines read neither headers nor metadata. So an answer that lacks something is an error, unless the caller accepts it. After the first
//! page, an error aborts the response.
//!
//! Two requests for one URL get different bytes, so an engine must never put a file together from ranges. Responses have no length and no
//! validators, and ignore `Range`: engines then download the file in one request.

use super::app_state::AppState;
use super::csv::{COMPLETE, TIMEZONE, TRUNCATED, flag};
use super::export::with_retries;
use super::params::{self, Pairs};
use crate::admission::{Job, Lease, Reader};
use crate::output::typed_file::{EncodeError, FileFormat, FileWriter};
use arrow_array::RecordBatch;
use axum::body::Body;
use axum::http::header::{ACCEPT, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, Method};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tidemark_model::data::excerpt::quoted;
use tidemark_proto::v1;
use tidemark_server::http_error::ApiError;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

/// Files that are sent at the same time. The share of a site is 16. Each holds a page in memory.
pub(crate) const MAX_FILES: u64 = 21;
/// Time in which a client has to read a piece. A stalled client would keep its permit otherwise.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_secs(1);

type Parameters = Vec<(String, String)>;

/// Part of an answer.
#[derive(Default)]
pub(super) struct Page {
    /// At least one, which may have no rows.
    pub(super) batches: Vec<RecordBatch>,
    /// Reason if data is missing.
    pub(super) missing: Option<String>,
    /// True if the limit has left out rows.
    pub(super) is_truncated: bool,
    /// JSON of all facts, if the page is the whole answer.
    pub(super) facts: Option<String>,
    /// Memory of the batches, with room for encoding them.
    pub(super) memory: Vec<Lease>,
}

/// At least one page. No work is done before the stream is polled.
pub(super) type PageStream = BoxStream<'static, Result<Page, ApiError>>;

/// Request for a file with typed columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TypedRequest {
    format: FileFormat,
    accepts_partial: bool,
}

impl TypedRequest {
    /// Returns the request and the other parameters; `None` and all parameters if the answer is to be JSON or CSV.
    pub(super) fn take(pairs: Pairs, headers: &HeaderMap) -> Result<(Option<Self>, Parameters), ApiError> {
        let pairs: Parameters = pairs.into_iter().collect();
        let mut format = String::new();
        let mut partial = String::new();
        let mut others = Vec::new();
        for (name, value) in pairs.clone() {
            match name.as_str() {
                "format" => params::set_once(&mut format, name, value)?,
                "partial" => params::set_once(&mut partial, name, value)?,
                _ => others.push((name, value)),
            }
        }
        let accepted = headers.get(ACCEPT).and_then(|accepted| accepted.to_str().ok()).unwrap_or_default();
        let is_asked = |candidate: &FileFormat| match format.as_str() {
            "" => accepted.trim_start().starts_with(candidate.media_type()),
            name => name == candidate.name(),
        };
        let Some(file_format) = FileFormat::ALL.into_iter().find(is_asked) else {
            if ["", "json", "csv"].contains(&format.as_str()) {
                return Ok((None, pairs));
            }
            let message = format!("{} is not a format: give json, csv, arrow or parquet", quoted(&format));
            return Err(ApiError::invalid_field("format", message));
        };
        let accepts_partial = !partial.is_empty() && params::parse_flag("partial", &partial)?;
        Ok((Some(Self { format: file_format, accepts_partial }), others))
    }

    /// Responds with the file of these pages. The caller has checked the request and its permission.
    pub(super) async fn respond(
        self,
        app: &AppState,
        reader: &Reader,
        method: &Method,
        timezone: &str,
        mut pages: PageStream,
    ) -> Result<Response, ApiError> {
        let mut headers = HeaderMap::from_iter([
            (CONTENT_TYPE, HeaderValue::from_static(self.format.media_type())),
            (ACCEPT_RANGES, HeaderValue::from_static("none")),
            (CACHE_CONTROL, HeaderValue::from_static("no-store")),
        ]);
        if method == Method::HEAD {
            // An empty body would announce a length of 0.
            return Ok((headers, Body::from_stream(stream::empty::<io::Result<Bytes>>())).into_response());
        }
        let permit = app.file_permits.reserve(reader.owner(), 1).map_err(|_| {
            let message = format!("{} files are being sent: retry in a moment", app.file_permits.used());
            ApiError::of(Code::ResourceExhausted, message, Some(RETRY_AFTER))
        })?;
        let first = pages.try_next().await?.unwrap_or_default();
        self.check(&first)?;
        let is_complete = first.missing.is_none();
        headers.insert(COMPLETE, flag(is_complete));
        headers.insert(TRUNCATED, flag(first.is_truncated));
        headers.extend(HeaderValue::from_str(timezone).map(|timezone| (TIMEZONE, timezone)));
        let fields = first.batches.first().map(|batch| batch.schema().fields().clone()).unwrap_or_default();
        let writer = FileWriter::new(self.format, &fields, metadata(&first, timezone))?;
        let pages = stream::iter([Ok(first)]).chain(pages).boxed();
        let (sender, receiver) = mpsc::channel(1);
        let job = app.queries.job(reader);
        let sending = tokio::spawn(async move {
            let _permit = permit;
            tokio::select! {
                () = sender.closed() => Ok(()),
                outcome = send_file(&job, writer, pages, is_complete, &sender) => outcome,
            }
        });
        let failure = stream::once(sending).filter_map(|outcome| async move {
            let error = outcome.unwrap_or_else(|error| Err(aborted(error))).err()?;
            tracing::warn!(error = error.message, "export aborted");
            Some(Err(io::Error::other(error.message)))
        });
        Ok((headers, Body::from_stream(ReceiverStream::new(receiver).map(Ok).chain(failure))).into_response())
    }

    fn check(self, page: &Page) -> Result<(), ApiError> {
        if self.accepts_partial {
            return Ok(());
        }
        if let Some(reason) = &page.missing {
            let message = format!("a part of the data is missing ({reason}): retry, or add partial=true");
            return Err(ApiError::of(Code::Unavailable, message, Some(RETRY_AFTER)));
        }
        if page.is_truncated {
            let message = "may leave out rows: drop it to get all rows, or add partial=true";
            return Err(ApiError::invalid_field("limit", message));
        }
        Ok(())
    }
}

fn metadata(first: &Page, timezone: &str) -> BTreeMap<String, String> {
    let entries = [
        ("complete", Some(first.missing.is_none().to_string())),
        ("truncated", Some(first.is_truncated.to_string())),
        ("timezone", Some(timezone.to_owned())),
        ("facts", first.facts.clone()),
    ];
    entries.into_iter().filter_map(|(key, value)| Some((format!("tidemark.{key}"), value?))).collect()
}

/// Sends all pages. A file that has begun as complete must not lack anything later.
async fn send_file(
    job: &Job,
    mut writer: FileWriter,
    mut pages: PageStream,
    is_complete: bool,
    sender: &mpsc::Sender<Bytes>,
) -> Result<(), ApiError> {
    while let Some(page) = pages.try_next().await? {
        if let Some(reason) = page.missing.filter(|_| is_complete) {
            return Err(aborted(format!("a part of the data is missing: {reason}")));
        }
        // The rows from which the batches were made are gone. Their memory goes to the pieces.
        let bytes = page.batches.iter().map(RecordBatch::get_array_memory_size).sum();
        for lease in &page.memory {
            lease.shrink_to(bytes);
        }
        for batch in page.batches {
            let piece;
            (writer, piece) =
                job.compute(usize::MAX, move |_| writer.push(&batch).map(|piece| (writer, piece))).await?;
            send_piece(job, piece, sender).await?;
        }
    }
    send_piece(job, job.compute(usize::MAX, move |_| writer.finish()).await?, sender).await
}

async fn send_piece(job: &Job, piece: Bytes, sender: &mpsc::Sender<Bytes>) -> Result<(), ApiError> {
    let has_begun = true;
    let lease = with_retries(has_begun, || async { Ok(job.sibling().lease(piece.len())?) }).await?;
    let piece = lease.attach(piece);
    sender.send_timeout(piece, SEND_TIMEOUT).await.map_err(aborted)
}

fn aborted(reason: impl ToString) -> ApiError {
    ApiError::of(Code::Aborted, reason, None)
}

/// Returns the first reason for missing data, if there is one.
pub(super) fn first_reason(missing: &[v1::Missing]) -> Option<String> {
    let v1::Missing { node, reason, .. } = missing.first()?;
    Some(if node.is_empty() { reason.clone() } else { format!("{node}: {reason}") })
}

impl From<EncodeError> for ApiError {
    fn from(error: EncodeError) -> Self {
        Self::of(Code::Internal, format!("the answer cannot be encoded ({error}): ask for JSON"), None)
    }
}
