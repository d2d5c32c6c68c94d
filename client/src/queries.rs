//! Queries to a coordinator.

use crate::error::{ClientError, root_cause};
use std::time::Duration;
use tidemark_proto::MAX_MEMBER_MESSAGE_BYTES;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_proto::v1::plans_client::PlansClient;
use tidemark_proto::v1::screens_client::ScreensClient;
use tidemark_proto::v1::{self, Cause};
use tidemark_server::net::link::{Dialer, Link};
use tonic::transport::Endpoint;

/// Client for queries. Cheap to clone; clones share one connection.
#[derive(Clone, Debug)]
pub struct QueryClient {
    address: String,
    client: AnalyticsClient<Link>,
    plans: PlansClient<Link>,
    screens: ScreensClient<Link>,
}

impl QueryClient {
    /// Connects to the coordinator at `address`, `http://host:port`.
    ///
    /// # Errors
    /// If no coordinator answers there.
    pub async fn connect(address: &str) -> Result<Self, ClientError> {
        Self::connect_with(address, &Dialer::default()).await
    }

    /// Connects with TLS (`https://host:port`), a token, or both.
    ///
    /// # Errors
    /// As [`connect`](Self::connect), and if the coordinator's certificate is not trusted.
    pub async fn connect_with(address: &str, dial: &Dialer) -> Result<Self, ClientError> {
        let link = open(address, dial).await?;
        let plans = PlansClient::new(link.clone()).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
        let screens = ScreensClient::new(link.clone()).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
        let client = AnalyticsClient::new(link).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
        Ok(Self { address: address.to_owned(), client, plans, screens })
    }

    /// Runs a query.
    ///
    /// # Errors
    /// If the query is invalid, or the coordinator cannot answer. A partial answer is no error: check its facts.
    pub async fn query(&self, query: v1::Query) -> Result<v1::Answer, ClientError> {
        let reply = self.client.clone().query(query).await;
        reply.map(tonic::Response::into_inner).map_err(|status| ClientError::of(&self.address, &status))
    }

    /// Runs a query. Returns `None` if it needs too many groups or too much memory, so that the caller can ask for it in parts.
    ///
    /// # Errors
    /// All others of [`query`](Self::query).
    pub async fn query_if_it_fits(&self, query: v1::Query) -> Result<Option<v1::Answer>, ClientError> {
        match self.client.clone().query(query).await {
            Ok(reply) => Ok(Some(reply.into_inner())),
            Err(status) if Cause::from_status(&status) == Cause::QueryTooLarge => Ok(None),
            Err(status) => Err(ClientError::of(&self.address, &status)),
        }
    }

    /// Runs up to 64 queries together. They may refer to the rows of earlier ones, and each may fail alone.
    ///
    /// # Errors
    /// If the coordinator refuses the whole request, or cannot be reached.
    pub async fn screen(
        &self,
        queries: Vec<v1::Query>,
    ) -> Result<Vec<Result<v1::Answer, v1::Failure>>, ClientError> {
        let reply = self.screens.clone().ask(v1::Screen { queries, explain: false }).await;
        let outcomes = reply.map_err(|status| ClientError::of(&self.address, &status))?.into_inner().outcomes;
        Ok(outcomes
            .into_iter()
            .map(|outcome| outcome.answer.ok_or(outcome.failure.unwrap_or_default()))
            .collect())
    }

    /// Runs a query. Returns its answer, and its plan with the cost of each step. Needs a token for all sites.
    ///
    /// # Errors
    /// As [`query`](Self::query).
    pub async fn explain(&self, query: v1::Query) -> Result<v1::Explanation, ClientError> {
        let reply = self.plans.clone().explain(query).await;
        reply.map(tonic::Response::into_inner).map_err(|status| ClientError::of(&self.address, &status))
    }

    /// Returns single events, the newest first.
    ///
    /// # Errors
    /// As [`query`](Self::query). Parts that could not be searched are no error: check `missing`.
    pub async fn find_events(&self, request: v1::EventsRequest) -> Result<v1::EventsReply, ClientError> {
        let reply = self.client.clone().find_events(request).await;
        reply.map(tonic::Response::into_inner).map_err(|status| ClientError::of(&self.address, &status))
    }

    /// Returns the newest events, and then each event that arrives, the oldest first.
    ///
    /// # Errors
    /// As [`query`](Self::query).
    pub async fn follow_events(&self, request: v1::EventsRequest) -> Result<EventStream, ClientError> {
        let replies = self.client.clone().follow_events(request).await;
        let replies = replies.map_err(|status| ClientError::of(&self.address, &status))?.into_inner();
        Ok(EventStream { address: self.address.clone(), replies })
    }

    /// Returns the dimensions and measures of the cluster.
    ///
    /// # Errors
    /// If the coordinator cannot answer.
    pub async fn describe(&self) -> Result<v1::Description, ClientError> {
        let reply = self.client.clone().describe(v1::DescribeRequest {}).await;
        reply.map(tonic::Response::into_inner).map_err(|status| ClientError::of(&self.address, &status))
    }

    /// Returns the sites that have events.
    ///
    /// # Errors
    /// If the coordinator cannot answer.
    pub async fn sites(&self) -> Result<v1::SitesReply, ClientError> {
        let reply = self.client.clone().sites(v1::SitesRequest {}).await;
        reply.map(tonic::Response::into_inner).map_err(|status| ClientError::of(&self.address, &status))
    }
}

/// Stream of events as they arrive.
#[derive(Debug)]
pub struct EventStream {
    address: String,
    replies: tonic::Streaming<v1::EventsReply>,
}

impl EventStream {
    /// Waits for the next events; `None` after the coordinator has ended the stream.
    ///
    /// # Errors
    /// If the stream breaks. Open another one then.
    pub async fn next(&mut self) -> Result<Option<v1::EventsReply>, ClientError> {
        self.replies.message().await.map_err(|status| ClientError::of(&self.address, &status))
    }
}

/// Opens a connection to the member at `address`, `http://host:port` or, with TLS, `https://host:port`.
///
/// # Errors
/// If no member answers there, or its certificate is not trusted.
pub async fn open(address: &str, dial: &Dialer) -> Result<Link, ClientError> {
    if address.starts_with("https://") && dial.tls.is_none() {
        return Err(ClientError::NoTls { address: address.to_owned() });
    }
    let mut dial = dial.clone();
    if address.starts_with("http://") {
        dial.tls = None;
    }
    dial.open(endpoint(address)?).await.map_err(|error| ClientError::Unreachable {
        address: address.to_owned(),
        message: root_cause(&error),
    })
}

pub(crate) fn endpoint(address: &str) -> Result<Endpoint, ClientError> {
    let bad_address = || ClientError::Address { address: address.to_owned() };
    let plain = address.strip_prefix("http://").or_else(|| address.strip_prefix("https://"));
    // `Dialer` adds TLS to the connection. The transport itself only needs the host.
    let plain = format!("http://{}", plain.ok_or_else(bad_address)?);
    let endpoint = Endpoint::from_shared(plain).map_err(|_| bad_address())?;
    if endpoint.uri().host().is_none() {
        return Err(bad_address());
    }
    Ok(endpoint
        .connect_timeout(Duration::from_secs(3))
        .tcp_nodelay(true)
        // A subscription notices within six seconds that a whole region has gone silent.
        .http2_keep_alive_interval(Duration::from_secs(2))
        .keep_alive_timeout(Duration::from_secs(4))
        // A connection counts as idle once its client is dropped, even with an open stream.
        .keep_alive_while_idle(true)
        .initial_stream_window_size(4 << 20)
        .initial_connection_window_size(16 << 20))
}
