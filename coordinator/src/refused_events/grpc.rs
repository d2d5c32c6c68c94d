//! `RefusedEvents` of a coordinator.
//!
//! Owns: the messages of this service.
//! Does not own: searching and sending (`refused_events`).

use super::RefusedEventService;
use std::sync::Arc;
use tidemark_proto::v1;
use tidemark_proto::v1::refused_events_server::RefusedEvents;
use tidemark_server::access::Caller;
use tonic::{Request, Response, Status};

pub(crate) struct RefusedEventsApi(pub(crate) Arc<RefusedEventService>);

#[tonic::async_trait]
impl RefusedEvents for RefusedEventsApi {
    async fn keep(
        &self,
        _: Request<v1::KeepRefusedRequest>,
    ) -> Result<Response<v1::KeepRefusedReply>, Status> {
        Err(Status::unimplemented("coordinators keep no events: send them to a node"))
    }

    async fn list(
        &self,
        request: Request<v1::ListRefusedRequest>,
    ) -> Result<Response<v1::ListRefusedReply>, Status> {
        let caller = Caller::of(request.extensions());
        Ok(Response::new(self.0.list(request.into_inner(), &caller).await?))
    }

    async fn resend(
        &self,
        request: Request<v1::ListRefusedRequest>,
    ) -> Result<Response<v1::ResendReply>, Status> {
        let caller = Caller::of(request.extensions());
        Ok(Response::new(self.0.resend(request.into_inner(), &caller).await?))
    }
}
