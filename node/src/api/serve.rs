//! Port of a node.

use crate::api::grpc::Services;
use std::future;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::Duration;
use tidemark_proto::v1::acceptance_server::AcceptanceServer;
use tidemark_proto::v1::admin_server::AdminServer;
use tidemark_proto::v1::cluster_server::ClusterServer;
use tidemark_proto::v1::edges_server::EdgesServer;
use tidemark_proto::v1::ingest_server::IngestServer;
use tidemark_proto::v1::note_store_server::NoteStoreServer;
use tidemark_proto::v1::refused_events_server::RefusedEventsServer;
use tidemark_proto::v1::regions_server::RegionsServer;
use tidemark_proto::v1::settings_store_server::SettingsStoreServer;
use tidemark_proto::{MAX_MEMBER_MESSAGE_BYTES, MAX_MESSAGE_BYTES};
use tidemark_refused::KeeperService;
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Access, Requirement};
use tidemark_server::net::listener::{self, Limits};
use tidemark_server::net::port::Port;
use tidemark_server::net::tls::MemberTls;
use tidemark_server::routes::{Call, GrpcServices, reserve_until_sent};
use tidemark_server::telemetry::standard_services::add_standard_services;
use tidemark_server::telemetry::{ServerKind, Telemetry};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::server::NamedService;

/// Time for open streams to end when the node stops.
const STOP_WITHIN: Duration = Duration::from_secs(3);

/// Opens the port, unless it is open already. Returns its address.
pub(crate) async fn open_port(port: Port) -> std::io::Result<(Port, SocketAddr)> {
    let listener = match port {
        Port::Address(address) => TcpListener::bind(address).await?,
        Port::Listener(listener) => listener,
        Port::InMemory { address, .. } => return Ok((port, address)),
    };
    let address = listener.local_addr()?;
    Ok((Port::Listener(listener), address))
}

/// Requests per connection that clients may cancel before the node reads them.
const TAKEN_BACK: usize = 1_000;

pub(crate) fn limits(connections: NonZeroUsize) -> Limits {
    Limits {
        keep_alive: Duration::from_secs(10),
        // Coordinators cancel queries that another node has answered. A node that was paused finds many of them at once. h2's default of 20
        // would close the connection, and all other requests on it would fail.
        taken_back: Some(TAKEN_BACK),
        windows: Some((4 << 20, 16 << 20)),
        // One connection may carry all queries of a coordinator, or all streams of a producer.
        streams: 1_000,
        grace: STOP_WITHIN,
        ..Limits::of(connections)
    }
}

/// Serves until `stop`, and then until open streams end or the grace period is over.
pub(crate) async fn serve(
    port: Port,
    routes: axum::Router,
    limits: Limits,
    (telemetry, tls): (Telemetry, Option<MemberTls>),
    stop: CancellationToken,
) {
    match port {
        Port::Listener(listener) => {
            let opened = Box::new(move || Some(telemetry.connection(ServerKind::node)));
            listener::serve(listener, routes.into(), limits, tls, opened, stop).await;
        }
        // `open_port` leaves no port in this state.
        Port::Address(_) => {}
        Port::InMemory { take, .. } => {
            take(routes);
            stop.cancelled().await;
        }
    }
}

/// Services with a health status of their own.
const SERVICES: &[&str] = &[
    <IngestServer<Services> as NamedService>::NAME,
    <ClusterServer<Services> as NamedService>::NAME,
    <AdminServer<Services> as NamedService>::NAME,
    <RefusedEventsServer<KeeperService> as NamedService>::NAME,
];

const INGEST_CALLS: &[Call] = &[
    // Coordinators send rows as well, and members are never refused.
    Call::new("SendRows", Requirement::INGEST),
    Call::stream("SendBlocks", Requirement::INGEST),
    Call::stream("SendBlockBatches", Requirement::INGEST),
];

const EDGE_CALLS: &[Call] = &[
    Call::new("ListSites", Requirement::INGEST),
    Call::new("ExchangeLogs", Requirement::INGEST),
    Call::new("CheckIn", Requirement::INGEST),
    Call::stream("Relay", Requirement::INGEST),
    Call::stream("Receive", Requirement::INGEST),
];

const ADMIN_CALLS: &[Call] = &[
    Call::new("Members", Requirement::ADMIN),
    Call::new("Drain", Requirement::ADMIN),
    Call::new("Forget", Requirement::ADMIN),
    Call::new("Receipts", Requirement::QUERY),
    // Clients that send blocks or ask for receipts need to know the owners.
    Call::new("Placement", Requirement::SomeSite(&[Scope::Ingest, Scope::Query, Scope::Admin])),
    Call::stream("WatchPlacement", Requirement::SomeSite(&[Scope::Ingest, Scope::Admin])),
];

pub(crate) fn routes(
    services: Services,
    access: &Access,
) -> Result<axum::Router, tonic_reflection::server::Error> {
    let ingest = IngestServer::new(services.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let cluster = ClusterServer::new(services.clone())
        .max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
    let admin = AdminServer::new(services.clone());
    let refused =
        RefusedEventsServer::new(services.refused_events()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let regions = RegionsServer::new(services.regions()).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
    let routes = GrpcServices::new(access)
        .with_upload_bytes(services.upload_bytes())
        .service(ingest, INGEST_CALLS)
        .service(
            EdgesServer::new(services.edges(access.clone())).max_decoding_message_size(MAX_MESSAGE_BYTES),
            EDGE_CALLS,
        )
        .service(admin, ADMIN_CALLS)
        .service(refused, tidemark_refused::CALLS)
        .service_for_members(cluster)
        .service_for_members(regions)
        .service_for_members(
            SettingsStoreServer::new(services.clone()).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES),
        )
        .service_for_members(
            NoteStoreServer::new(services.notes()).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES),
        )
        .service_for_members(AcceptanceServer::new(services.clone()));
    let routes = add_standard_services(routes, SERVICES, move || future::ready(services.is_ready()))?;
    Ok(routes.into_router().layer(axum::middleware::map_response(reserve_until_sent)))
}
