//! The service `RefusedEvents` of a coordinator.

use super::budgeted::Outbox;
use crate::admission::Reader;
use crate::events::refused_events::RefusedEventService;
use crate::query::QueryService;
use std::sync::Arc;
use tidemark_proto::v1;
use tidemark_proto::v1::refused_events_server::RefusedEvents;
use tidemark_server::access::Caller;
use tonic::{Request, Response, Status};

pub(super) struct RefusedEventsApi {
    pub(super) refused: Arc<RefusedEventService>,
    pub(super) queries: Arc<QueryService>,
}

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
        let job = self.queries.job(&Reader::without_site(&caller));
        Ok(Outbox::for_request(&request).reply(self.refused.list(&job, request.into_inner(), &caller).await?))
    }

    async fn resend(
        &self,
        request: Request<v1::ListRefusedRequest>,
    ) -> Result<Response<v1::ResendReply>, Status> {
        let caller = Caller::of(request.extensions());
        let job = self.queries.job(&Reader::without_site(&caller));
        Ok(Response::new(self.refused.resend(&job, request.into_inner(), &caller).await?))
    }
}
