//! Extensions: parts of other crates that run within a coordinator, such as alerts.

use crate::admission::{MemoryError, Reader};
use crate::api::http::{AppState, MailedLink};
use crate::cluster::fanout::Deadline;
use crate::cluster::notes::{self, exchange_deliveries, goals_by_name};
use crate::query::{AnswerError, RefreshCache};
use axum::Router;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::MutexGuard;
use prometheus_client::registry::Registry;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::canonical::site_name;
use tidemark_model::owner::Settings;
use tidemark_model::owner::change::Refusal;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_server::access::{Access, Caller};
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::{RequestBody, RequestBodyError};
use tidemark_server::routes::Routes;
use tokio_util::sync::CancellationToken;

/// Reason why an extension does not start. Its message names the setting to correct.
pub type ExtensionError = Box<dyn std::error::Error + Send + Sync>;

/// Part of another crate that runs within a coordinator.
pub trait Extension: fmt::Debug + Send + Sync {
    /// Starts its tasks, which end with `shutdown`. Returns its HTTP routes.
    ///
    /// # Errors
    /// If its settings are invalid. Then the coordinator does not start.
    fn start(&self, api: &CoordinatorApi, shutdown: &CancellationToken) -> Result<Routes, ExtensionError>;

    /// Waits for state that the first requests need, for a few seconds at most. Connections queue at the port meanwhile.
    fn warm_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Returns what its own settings have decided, so that owners see it beside theirs.
    fn fixed_settings(&self) -> Vec<FixedSetting> {
        Vec::new()
    }

    /// Returns the names of its jobs that only one member of the cluster does. See [`CoordinatorApi::is_on_duty`].
    fn duties(&self) -> Vec<String> {
        Vec::new()
    }

    /// Adds another server to the port. That one checks and counts its requests itself.
    fn share_port(&self, router: Router) -> Router {
        router
    }
}

/// Value of a file or flag. It wins over the settings of owners, who cannot change it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct FixedSetting {
    /// Its subject.
    pub kind: FixedKind,
    /// Sites that it concerns, or `*`. Only an owner of all of them sees it.
    pub sites: Vec<String>,
    /// The value, for people.
    pub text: String,
}

/// Subject of a [`FixedSetting`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub enum FixedKind {
    /// Site that an edge in this process accepts.
    Site,
    /// Time zone of a site.
    Timezone,
    /// Group of the company's sign-in.
    Group,
    /// Token of the file.
    Token,
    /// Summary by e-mail.
    Mail,
    /// Server that sends the mails of owners.
    MailServer,
}

/// Functions of a running coordinator. Cheap to clone.
#[derive(Clone)]
pub struct CoordinatorApi(pub(crate) Arc<AppState>);

impl CoordinatorApi {
    /// Answers a query with the rights of a caller.
    ///
    /// # Errors
    /// See [`AnswerError`].
    pub fn answer<'a>(
        &'a self,
        query: &'a v1::Query,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<v1::Answer, AnswerError>> {
        Box::pin(async move { Ok(self.0.screens.answer(query, caller, None).await?.value) })
    }

    /// Answers the queries of a screen with the rights of a caller. Each may fail alone.
    ///
    /// # Errors
    /// If the screen is refused as a whole.
    pub fn screen<'a>(
        &'a self,
        queries: &'a [v1::Query],
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<Vec<Result<v1::Answer, AnswerError>>, AnswerError>> {
        Box::pin(async move {
            let outcomes = self.0.screens.answer_all(queries, caller, None).await?;
            Ok(outcomes.into_iter().map(|outcome| outcome.map(|answer| answer.value)).collect())
        })
    }

    /// Answers a query that is repeated, for any site. It must have no goals, facts of pages or usual ranges.
    /// Returns `None` if the answer is the same as the last one.
    ///
    /// # Errors
    /// See [`AnswerError`].
    pub fn refresh<'a>(
        &'a self,
        query: &'a v1::Query,
        cache: &'a mut RefreshCache,
    ) -> BoxFuture<'a, Result<Option<v1::Answer>, AnswerError>> {
        Box::pin(async move {
            let queries = &self.0.queries;
            let unknown = || AnswerError::Refused {
                code: tonic::Code::Unavailable,
                message: crate::cluster::settings::UNKNOWN.to_owned(),
            };
            self.0.peers.settings.wait_until_known().await.ok_or_else(unknown)?;
            let plan = queries.plan(query, queries.now())?;
            let job = queries.job(&Reader::new(plan.query.site.name(), &Caller::Member));
            Ok(queries.refresh::<v1::Answer>(&job, &plan, cache).await?.map(|answer| answer.value))
        })
    }

    /// Reserves memory for a caller who has the permission for `site`. Dropping the result releases it.
    ///
    /// # Errors
    /// If the caller's share of the budget lacks the memory.
    pub fn reserve_memory(
        &self,
        site: &str,
        caller: &Caller,
        bytes: usize,
    ) -> Result<impl Send + Sync + use<>, MemoryError> {
        self.0.queries.job(&Reader::new(site, caller)).lease(bytes)
    }

    /// Reads a large body of a caller who has the permission for `site`. It takes the caller's memory as it arrives, and until it is dropped.
    ///
    /// # Errors
    /// Those of [`read_body_within`](crate::read_body_within) and [`reserve_memory`](Self::reserve_memory).
    pub async fn read_upload(
        &self,
        site: &str,
        caller: &Caller,
        body: RequestBody,
        max_bytes: usize,
        time_limit: Duration,
    ) -> Result<Bytes, ApiError> {
        let lease = self.0.queries.job(&Reader::new(site, caller)).empty_lease();
        let receiving = body.receive_within(max_bytes, |bytes| lease.grow_to(bytes).map_err(ApiError::from));
        let received =
            tokio::time::timeout(time_limit, receiving).await.map_err(|_| ApiError::slow_body())??;
        // The size of compressed content is unknown, and most is far below the limit.
        let mut content_bytes = max_bytes.div_ceil(256);
        loop {
            lease.grow_to(received.bytes.len() + content_bytes)?;
            match received.decompress(content_bytes).await {
                Err(RequestBodyError::TooLarge(_)) if content_bytes < max_bytes => {
                    content_bytes = max_bytes.min(4 * content_bytes);
                }
                content => return Ok(lease.attach(content?)),
            }
        }
    }

    /// Returns the number of duplicates of a site; `None` if a shard has no complete receipts. Checks no rights.
    pub fn count_duplicates<'a>(
        &'a self,
        site: &'a str,
        buckets: (BucketStart, BucketStart),
        timeout: Duration,
    ) -> BoxFuture<'a, Option<u64>> {
        Box::pin(async move {
            let job = self.0.queries.job(&Reader::new(&site_name(site), &Caller::Member));
            let sums = self.0.queries.receipts(&job, site, buckets, Deadline::after(timeout)).await.ok()?;
            sums.missing.is_empty().then(|| sums.receipts.iter().map(|receipt| receipt.duplicate).sum())
        })
    }

    /// Returns the goals of a site, or those of a list of sites by name. Checks no rights.
    ///
    /// # Errors
    /// If no node answers.
    pub fn goals<'a>(&'a self, sites: &'a str) -> BoxFuture<'a, Result<Vec<v1::Goal>, ApiError>> {
        Box::pin(goals_by_name(&self.0.peers, sites))
    }

    /// Returns the settings of owners; `None` until a node has read them.
    pub fn settings(&self) -> Option<Arc<Settings>> {
        Some(Arc::clone(&self.0.peers.settings.known()?.settings))
    }

    /// Applies a change to the newest settings, and stores the result. Checks no rights.
    ///
    /// # Errors
    /// If the change is refused, or the store does not answer.
    pub async fn change_settings<T>(
        &self,
        change: impl Fn(&mut v1::OwnerSettings) -> Result<T, Refusal>,
    ) -> Result<T, ApiError> {
        let apply = |version: &mut _| change(version).map_err(super::http::refused);
        crate::cluster::settings::change(&self.0.peers, self.0.queries.unique_name(), apply).await
    }

    /// Stores a token that is valid for one question about a site. Returns its `id` and `secret`.
    ///
    /// # Errors
    /// If the caller does not own the site, the site has all its tokens, or the store does not answer.
    pub fn add_token_for<'a>(
        &'a self,
        caller: &'a Caller,
        site: &'a str,
        name: &'a str,
        question: &'a str,
    ) -> BoxFuture<'a, Result<serde_json::Value, ApiError>> {
        Box::pin(super::http::add_token_for(&self.0, caller, site, name, question))
    }

    /// Returns what a node tells the senders of events.
    ///
    /// # Errors
    /// If no node answers.
    pub fn placement(&self) -> BoxFuture<'_, Result<v1::PlacementReply, ApiError>> {
        let ask = |link, request| async move { AdminClient::new(link).placement(request).await };
        Box::pin(notes::call(&self.0.peers, "the limits for events", v1::PlacementRequest {}, ask))
    }

    /// Returns the person whom the secret of a link signs in, and leaves the link unused.
    ///
    /// # Errors
    /// If the link has expired or was used.
    pub fn invited_person<'a>(&'a self, secret: &'a str) -> BoxFuture<'a, Result<v1::Person, ApiError>> {
        Box::pin(super::http::invited_person(&self.0, secret))
    }

    /// Uses up the secret of a link, and returns a token of its person. A person without a name gets this one. The address may be empty.
    ///
    /// # Errors
    /// If the link has expired or was used, or the store does not answer.
    pub fn join<'a>(
        &'a self,
        secret: &'a str,
        name: &'a str,
        email: &'a str,
    ) -> BoxFuture<'a, Result<String, ApiError>> {
        Box::pin(super::http::join(&self.0, secret, name, email))
    }

    /// Makes a link for each person with this address, unless the person has just got one. Checks no rights.
    ///
    /// # Errors
    /// If the store does not answer.
    pub fn links_for_address<'a>(
        &'a self,
        email: &'a str,
    ) -> BoxFuture<'a, Result<Vec<MailedLink>, ApiError>> {
        Box::pin(super::http::links_for_address(&self.0, email))
    }

    /// Sends the body of a `POST /v1/events`, and returns its reply. Checks no rights.
    ///
    /// # Errors
    /// Those of that route.
    pub fn post_events(&self, body: String) -> BoxFuture<'_, Result<serde_json::Value, ApiError>> {
        Box::pin(super::http::post_as_member(&self.0, body))
    }

    /// Stores what an alert has sent, if that is given, and returns what is stored.
    ///
    /// # Errors
    /// If no node, or the store, answers.
    pub fn deliveries<'a>(
        &'a self,
        alert: &'a str,
        replace: Option<v1::Deliveries>,
    ) -> BoxFuture<'a, Result<v1::Deliveries, ApiError>> {
        Box::pin(exchange_deliveries(&self.0.peers, alert, replace))
    }

    /// Returns false if another member does this job now.
    pub async fn is_on_duty(&self, duty: &str) -> bool {
        match &self.0.member {
            Some(member) => crate::cluster::duty::is_on_duty(&self.0.peers, member, duty).await,
            None => true,
        }
    }

    /// Returns the dimensions and measures of the cluster.
    pub fn schema(&self) -> &Schema {
        &self.0.schema
    }

    /// Returns the access control, for routes that are open and check a token themselves.
    pub fn access(&self) -> &Access {
        &self.0.access
    }

    /// Returns the URL at which the coordinator listens; `None` if it listens on all addresses.
    pub fn url(&self) -> Option<&str> {
        self.0.url.as_deref()
    }

    /// Returns the calendar of a site.
    pub fn calendar(&self, site: &str) -> Calendar {
        self.0.queries.calendar(site)
    }

    /// Returns the time of the coordinator's clock.
    pub fn now(&self) -> EventTime {
        self.0.queries.now()
    }

    /// Locks the registry that `/metrics` shows.
    pub fn registry(&self) -> MutexGuard<'_, Registry> {
        self.0.registry.lock()
    }
}
