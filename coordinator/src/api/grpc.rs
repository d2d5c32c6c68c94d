//! gRPC interface.

mod budgeted;
mod refused;

use crate::admission::Held;
use crate::api::describe::describe_for;
use crate::cluster::fanout::Deadline;
use crate::cluster::readiness::Readiness;
use crate::events::refused_events::RefusedEventService;
use crate::health::flow::{FlowError, FlowFeed, FlowMonitor};
use crate::live::event_feed::EventFeed;
use crate::live::{Feed, SubscriptionError, Subscriptions};
use crate::query::QueryService;
use crate::query::sites::similar::SimilarSites;
use crate::screen::ScreenService;
use axum::Router;
use axum::http;
use budgeted::{Budgeted, Outbox};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use refused::RefusedEventsApi;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::schema::Schema;
use tidemark_proto::encoded::EncodedUpdate;
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_server::{Analytics, AnalyticsServer};
use tidemark_proto::v1::plans_server::{Plans, PlansServer};
use tidemark_proto::v1::refused_events_server::RefusedEventsServer;
use tidemark_proto::v1::screens_server::{Screens, ScreensServer};
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Access, Caller, Requirement};
use tidemark_server::net::listener::RequestConnection;
use tidemark_server::routes::{Call, GrpcServices, grpc_timeout};
use tidemark_server::telemetry::standard_services::add_standard_services;
use tidemark_server::telemetry::{ServerKind, Telemetry};
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tonic::{Request, Response, Status};
use tonic_web::GrpcWebLayer;
use tower::ServiceBuilder;

/// Part of the caller's timeout that is reserved for merging and for sending the answer.
const RESERVE: Duration = Duration::from_millis(100);

/// Implements `Analytics`, `Screens` and `Plans`.
pub(crate) struct AnalyticsService {
    pub(crate) similar_sites: Arc<SimilarSites>,
    pub(crate) queries: Arc<QueryService>,
    pub(crate) screens: Arc<ScreenService>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    pub(crate) flow: Arc<FlowMonitor>,
    pub(crate) schema: Arc<Schema>,
}

#[tonic::async_trait]
impl Analytics for AnalyticsService {
    async fn query(&self, request: Request<v1::Query>) -> Result<Response<v1::Answer>, Status> {
        let timeout = caller_timeout(request.metadata());
        let caller = Caller::of(request.extensions());
        let outbox = Outbox::for_request(&request);
        let query = request.into_inner();
        let mut answer = self.screens.answer(&query, &caller, timeout).await?;
        self.similar_sites.suggest(&mut answer.value, &query.site, &caller).await;
        Ok(outbox.reply(answer))
    }

    async fn sites(&self, request: Request<v1::SitesRequest>) -> Result<Response<v1::SitesReply>, Status> {
        let _job = self.queries.admit(&Caller::of(request.extensions()))?;
        let deadline: Deadline = self.queries.deadline(caller_timeout(request.metadata()));
        Ok(Response::new(self.queries.sites(&Caller::of(request.extensions()), deadline).await))
    }

    type SubscribeStream = BoxStream<'static, Result<EncodedUpdate, Status>>;

    async fn subscribe(
        &self,
        request: Request<v1::SubscribeRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let caller = Caller::of(request.extensions());
        let connection = request.extensions().get::<RequestConnection>().cloned();
        let outbox = Outbox::for_request(&request);
        let feed = self.subscriptions.open(request.get_ref(), &caller, connection.as_ref())?;
        let batches = outbox.stream(updates(feed)).into_inner();
        Ok(Response::new(
            batches.map_ok(|batch| stream::iter(batch).map(Ok::<_, Status>)).try_flatten().boxed(),
        ))
    }

    async fn describe(
        &self,
        request: Request<v1::DescribeRequest>,
    ) -> Result<Response<v1::Description>, Status> {
        Ok(Response::new(describe_for(&self.schema, &Caller::of(request.extensions()))))
    }

    async fn find_events(
        &self,
        request: Request<v1::EventsRequest>,
    ) -> Result<Response<v1::EventsReply>, Status> {
        let timeout = caller_timeout(request.metadata());
        let caller = Caller::of(request.extensions());
        let outbox = Outbox::for_request(&request);
        let search = request.into_inner();
        let checked = self.queries.check_search(&search, &caller)?;
        Ok(outbox.reply(self.queries.find_events(&checked, timeout).await?))
    }

    type FollowEventsStream = BoxStream<'static, Result<v1::EventsReply, Status>>;

    async fn follow_events(
        &self,
        request: Request<v1::EventsRequest>,
    ) -> Result<Response<Self::FollowEventsStream>, Status> {
        let caller = Caller::of(request.extensions());
        let connection = request.extensions().get::<RequestConnection>().cloned();
        let outbox = Outbox::for_request(&request);
        let search = request.into_inner();
        let checked = self.queries.check_search(&search, &caller)?;
        let feed = self.subscriptions.follow_events(checked, connection.as_ref())?;
        Ok(outbox.stream(arrivals(feed)))
    }

    type WatchFlowStream = BoxStream<'static, Result<v1::Flow, Status>>;

    async fn watch_flow(
        &self,
        request: Request<v1::FlowRequest>,
    ) -> Result<Response<Self::WatchFlowStream>, Status> {
        Ok(Response::new(reports(self.flow.watch(request.get_ref().every_ms)?)))
    }
}

#[tonic::async_trait]
impl Plans for AnalyticsService {
    async fn explain(&self, request: Request<v1::Query>) -> Result<Response<v1::Explanation>, Status> {
        let timeout = caller_timeout(request.metadata());
        let caller = Caller::of(request.extensions());
        Ok(Outbox::for_request(&request)
            .reply(self.screens.explain(request.get_ref(), &caller, timeout).await?))
    }
}

#[tonic::async_trait]
impl Screens for AnalyticsService {
    async fn ask(&self, request: Request<v1::Screen>) -> Result<Response<v1::ScreenReply>, Status> {
        let timeout = caller_timeout(request.metadata());
        let caller = Caller::of(request.extensions());
        let reply = self.screens.answer_screen(request.get_ref(), &caller, timeout).await?;
        Ok(Outbox::for_request(&request).reply(reply))
    }
}

/// Converts a feed to a stream that ends with the first error.
fn updates(feed: Feed) -> BoxStream<'static, Result<Held<Vec<EncodedUpdate>>, Status>> {
    let updates = stream::unfold(Some(feed), |feed| async move {
        let mut feed = feed?;
        Some(match feed.next_messages().await {
            Ok(updates) => (Ok(updates), Some(feed)),
            Err(error) => (Err(error.into()), None),
        })
    });
    updates.boxed()
}

/// Converts a feed of events to a stream that ends with the first error.
fn arrivals(feed: EventFeed) -> BoxStream<'static, Result<Held<v1::EventsReply>, Status>> {
    let arrivals = stream::unfold(Some(feed), |feed| async move {
        let mut feed = feed?;
        Some(match feed.next().await {
            Ok(reply) => (Ok(reply), Some(feed)),
            Err(error) => (Err(error.into()), None),
        })
    });
    arrivals.boxed()
}

/// Converts a feed of reports to a stream that ends with the first error.
fn reports(feed: FlowFeed) -> BoxStream<'static, Result<v1::Flow, Status>> {
    let reports = stream::unfold(Some(feed), |feed| async move {
        let mut feed = feed?;
        Some(match feed.next().await {
            Ok(flow) => (Ok(v1::Flow::clone(&flow)), Some(feed)),
            Err(error) => (Err(error.into()), None),
        })
    });
    reports.boxed()
}

impl From<FlowError> for Status {
    fn from(error: FlowError) -> Self {
        match error {
            FlowError::InvalidInterval(_) => Self::invalid_argument(error.to_string()),
            FlowError::TooManyWatchers => Self::resource_exhausted(error.to_string()),
            FlowError::Stopping => Self::unavailable(error.to_string()),
        }
    }
}

impl From<SubscriptionError> for Status {
    fn from(error: SubscriptionError) -> Self {
        match error {
            SubscriptionError::Ended(error) => error.into(),
            SubscriptionError::Count { .. } | SubscriptionError::Invalid { .. } => {
                Self::invalid_argument(error.to_string())
            }
            SubscriptionError::Full { .. }
            | SubscriptionError::OverShare { .. }
            | SubscriptionError::Connections(_) => Self::resource_exhausted(error.to_string()),
            SubscriptionError::SitesChanged | SubscriptionError::Stopping => {
                Self::unavailable(error.to_string())
            }
        }
    }
}

/// Names of the services that health reports.
const SERVICES: &[&str] = &[
    <AnalyticsServer<AnalyticsService> as NamedService>::NAME,
    <ScreensServer<AnalyticsService> as NamedService>::NAME,
    <PlansServer<AnalyticsService> as NamedService>::NAME,
    <RefusedEventsServer<RefusedEventsApi> as NamedService>::NAME,
];

const ANALYTICS_CALLS: &[Call] = &[
    Call::new("Query", Requirement::QUERY),
    Call::new("Subscribe", Requirement::QUERY),
    Call::new("FindEvents", Requirement::EVENTS),
    Call::new("FollowEvents", Requirement::EVENTS),
    // The dashboard also needs these two to show single events.
    Call::new("Sites", Requirement::SomeSite(&[Scope::Query, Scope::Events])),
    Call::new("Describe", Requirement::SomeSite(&[Scope::Query, Scope::Events])),
    Call::stream("WatchFlow", Requirement::AllSites(Scope::Query)),
];

const SCREENS_CALLS: &[Call] = &[Call::new("Ask", Requirement::QUERY)];

const PLANS_CALLS: &[Call] = &[Call::new("Explain", Requirement::AllSites(Scope::Query))];

pub(crate) fn routes(
    (analytics, refused): (AnalyticsService, Arc<RefusedEventService>),
    readiness: Arc<Readiness>,
    telemetry: &Telemetry,
    access: &Access,
) -> Result<Router, tonic_reflection::server::Error> {
    let is_ready = move || {
        let readiness = Arc::clone(&readiness);
        async move { readiness.is_ready().await }
    };
    let queries = Arc::clone(&analytics.queries);
    let refused = RefusedEventsApi { refused, queries: Arc::clone(&queries) };
    let analytics = Arc::new(analytics);
    let services = GrpcServices::new(access)
        .service(Budgeted::new(PlansServer::from_arc(Arc::clone(&analytics)), &queries), PLANS_CALLS)
        .service(Budgeted::new(ScreensServer::from_arc(Arc::clone(&analytics)), &queries), SCREENS_CALLS)
        .service(Budgeted::new(AnalyticsServer::from_arc(analytics), &queries), ANALYTICS_CALLS)
        .service(Budgeted::new(RefusedEventsServer::new(refused), &queries), tidemark_refused::CALLS);
    let routes = add_standard_services(services, SERVICES, is_ready)?.into_router();
    // Also serves gRPC-Web, for browsers. The layer uses tonic's body type, the router axum's.
    let web = ServiceBuilder::new()
        .layer(GrpcWebLayer::new())
        .map_request(|request: http::Request<tonic::body::Body>| request.map(axum::body::Body::new));
    Ok(telemetry.grpc(ServerKind::coordinator, routes).layer(web))
}

/// Returns the caller's timeout minus the reserve, or `None` if the caller has not set one.
fn caller_timeout(metadata: &MetadataMap) -> Option<Duration> {
    let timeout = grpc_timeout(metadata)?;
    Some(timeout.saturating_sub(RESERVE.min(timeout / 4)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_the_timeout_is_reserved() {
        let timeout = |text: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("grpc-timeout", text.parse().unwrap());
            caller_timeout(&metadata)
        };
        assert_eq!(timeout("1S"), Some(Duration::from_millis(900)));
        assert_eq!(timeout("100m"), Some(Duration::from_millis(75)));
        assert_eq!(timeout("soon"), None);
    }
}
