//! Limits that all calls which read events have: the caller's time, and memory for the reply.

use crate::query::QueryRefused;
use crate::query::job::Job;
use std::sync::Arc;
use tidemark_server::routes::grpc_timeout;
use tonic::{Request, Response, Status};

/// Drops a call at its timeout, which stops its job. A caller that hangs or is cut off cannot cancel the call itself.
pub(super) async fn in_time<M, T, F>(request: Request<M>, call: impl FnOnce(M) -> F) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>>,
{
    let timeout = grpc_timeout(request.metadata());
    let call = Box::pin(call(request.into_inner()));
    match timeout {
        Some(timeout) => tokio::time::timeout(timeout, call).await.map_err(|_| QueryRefused::Abandoned)?,
        None => call.await,
    }
}

/// Returns a response whose memory stays reserved until it is sent.
pub(super) fn reserved<T: prost::Message>(reply: T, job: &Job) -> Result<Response<T>, Status> {
    let memory = job.reserve_reply(reply.encoded_len())?;
    let mut response = Response::new(reply);
    response.extensions_mut().insert(Arc::new(memory));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn a_call_ends_at_the_timeout_of_its_caller() {
        for (seconds, expected) in [(1, Ok(())), (3, Err(tonic::Code::DeadlineExceeded))] {
            let mut request = Request::new(Duration::from_secs(seconds));
            request.set_timeout(Duration::from_secs(2));
            let result = in_time(request, |time| async move {
                tokio::time::sleep(time).await;
                Ok(())
            });
            assert_eq!(result.await.map_err(|status| status.code()), expected);
        }
    }
}
