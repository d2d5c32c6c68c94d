//! `RefusedEvents`: copies of refused events.
//!
//! Owns: the messages of this service, and the limits of what other members may keep here.
//! Does not own: the copies (`refused_events`).

use super::Services;
use crate::refused_events::RefusedEvents;
use tidemark_model::data::canonical;
use tidemark_model::refused::copy::MAX_CONTENT_BYTES;
use tidemark_proto::v1;
use tidemark_proto::v1::refused_event::Content;
use tidemark_server::access::Caller;
use tidemark_server::refused_events::limit_sites;
use tonic::{Request, Response, Status};

const MAX_MESSAGE_BYTES: usize = 1_024;
const ID_BYTES: usize = 16;

impl Services {
    fn refused_events(&self) -> Result<&RefusedEvents, Status> {
        let off = || {
            Status::failed_precondition("the node keeps no refused events: set refused_events to more than 0")
        };
        self.0.refused.as_deref().ok_or_else(off)
    }
}

#[tonic::async_trait]
impl v1::refused_events_server::RefusedEvents for Services {
    async fn keep(
        &self,
        request: Request<v1::KeepRefusedRequest>,
    ) -> Result<Response<v1::KeepRefusedReply>, Status> {
        let caller = Caller::of(request.extensions());
        let mut request = request.into_inner();
        request.events.retain(|event| is_valid(event) && caller.may_send(event.site.as_bytes()));
        request
            .left_out
            .retain(|left_out| is_site(&left_out.site) && caller.may_send(left_out.site.as_bytes()));
        if !matches!(caller, Caller::Member | Caller::Anyone) {
            // Only coordinators send events again.
            request.counted.clear();
        }
        self.refused_events()?.keep(request).await;
        Ok(Response::new(v1::KeepRefusedReply {}))
    }

    async fn list(
        &self,
        request: Request<v1::ListRefusedRequest>,
    ) -> Result<Response<v1::ListRefusedReply>, Status> {
        let caller = Caller::of(request.extensions());
        let mut request = request.into_inner();
        limit_sites(&mut request, &caller)?;
        let listed = self.refused_events()?.list(request).await;
        listed.map(Response::new).map_err(|error| Status::unavailable(error.to_string()))
    }

    async fn resend(&self, _: Request<v1::ListRefusedRequest>) -> Result<Response<v1::ResendReply>, Status> {
        Err(Status::unimplemented("nodes do not send events again: ask a coordinator"))
    }
}

/// Checks a copy of another member.
fn is_valid(event: &v1::RefusedEvent) -> bool {
    let content = match &event.content {
        Some(Content::Event(bytes) | Content::Json(bytes) | Content::Other(bytes)) => bytes.len(),
        None => 0,
    };
    event.id.len() == ID_BYTES
        && content <= MAX_CONTENT_BYTES
        && event.message.len() <= MAX_MESSAGE_BYTES
        && event.refused_by.len() <= MAX_MESSAGE_BYTES
        && is_site(&event.site)
}

/// Checks that a site is canonical, or empty.
fn is_site(site: &str) -> bool {
    site.is_empty() || canonical::site(site).is_ok_and(|canonical| canonical == site)
}
