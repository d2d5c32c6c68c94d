//! `GET /v1/receipts`: the numbers of events per site and bucket, committed or not, in Arrow or Parquet.

use super::app_state::AppState;
use super::export::with_retries;
use super::params::{self, Pairs};
use super::typed::{Page, TypedRequest, first_reason};
use crate::admission::Reader;
use crate::cluster::fanout::Deadline;
use crate::output::record_batches;
use crate::query::AnswerError;
use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::Response;
use futures::{StreamExt as _, stream};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::work;

/// Range of one request to the nodes. They may add up a whole day into one receipt.
const STEP: Duration = Duration::from_secs(12 * 3600);
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_DAYS: u64 = 92;
/// Receipts from which a page ends.
const PAGE_ROWS: usize = 10_000;

struct ReceiptExport {
    app: Arc<AppState>,
    reader: Reader,
    /// Start of the range that remains.
    from: BucketStart,
    to: BucketStart,
    has_begun: bool,
}

pub(super) async fn get(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    method: Method,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response, ApiError> {
    let (typed, pairs) = TypedRequest::take(Pairs::of(&uri)?, &headers)?;
    let Some(typed) = typed else {
        return Err(ApiError::invalid_field(
            "format",
            "give arrow or parquet; `tidemark receipt` prints JSON",
        ));
    };
    let mut wire = v1::Query::default();
    for (name, value) in pairs {
        match name.as_str() {
            "site" => params::set_once(&mut wire.site, name, value)?,
            "from" => params::set_once(&mut wire.from, name, value)?,
            "to" => params::set_once(&mut wire.to, name, value)?,
            _ => {
                let message = "is not a parameter: give site, from, to, format and partial";
                return Err(ApiError::invalid_field(name, message));
            }
        }
    }
    // Site, range and permission follow the rules of queries.
    let query = app.queries.parse(&*app.queries.restrict(&wire, &caller)?).map_err(AnswerError::from)?;
    app.queries.authorize(&query, &caller)?;
    if query.to.since(query.from) > Duration::from_secs(MAX_DAYS * 86_400) {
        return Err(ApiError::invalid_field("from", format!("is too early: give at most {MAX_DAYS} days")));
    }
    let reader = Reader::new(query.site.name(), &caller);
    let export = ReceiptExport {
        app: Arc::clone(&app),
        reader: reader.clone(),
        from: BucketStart::containing(query.from),
        to: BucketStart::containing(query.to),
        has_begun: false,
    };
    let pages = stream::try_unfold(export, ReceiptExport::next_page).boxed();
    typed.respond(&app, &reader, &method, query.calendar.timezone.name(), pages).await
}

impl ReceiptExport {
    async fn next_page(mut self) -> Result<Option<(Page, Self)>, ApiError> {
        if self.has_begun && self.from >= self.to {
            return Ok(None);
        }
        let mut page = Page::default();
        let mut receipts = Vec::new();
        // Each step may wait for a missing node, so the response does not wait for further ones.
        while receipts.len() < PAGE_ROWS && self.from < self.to && page.missing.is_none() {
            let end = BucketStart::containing(self.from.time().plus(STEP)).min(self.to);
            let step = with_retries(self.has_begun, || async {
                let job = self.app.queries.admit_for(&self.reader)?;
                self.app
                    .queries
                    .receipts(&job, self.reader.site(), (self.from, end), Deadline::after(STEP_TIMEOUT))
                    .await
            });
            let step = step.await?;
            receipts.extend(step.receipts);
            page.missing = first_reason(&step.missing);
            self.from = end;
            self.has_begun = true;
        }
        self.has_begun = true;
        page.batches = work::run(move || record_batches::of_receipts(&receipts)).await?;
        Ok(Some((page, self)))
    }
}
