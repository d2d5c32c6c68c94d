//! Standard gRPC services that every server has: health and reflection.

use crate::access::Requirement;
use crate::routes::{Call, GrpcServices};
use futures::stream::{self, BoxStream, StreamExt as _};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::DESCRIPTORS;
use tokio::time::sleep;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{FILE_DESCRIPTOR_SET as HEALTH_DESCRIPTORS, HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::server::{Builder, Error as ReflectionError};

/// Interval between two readiness checks for a caller of `Watch`.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Adds health and reflection to `routes`. `services` are the names that health knows beside the empty one.
///
/// # Errors
/// If the program's descriptors are damaged.
pub fn add_standard_services<F, Ready>(
    routes: GrpcServices,
    services: &'static [&'static str],
    is_ready: F,
) -> Result<GrpcServices, ReflectionError>
where
    F: Fn() -> Ready + Send + Sync + 'static,
    Ready: Future<Output = bool> + Send + 'static,
{
    let reflection = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(HEALTH_DESCRIPTORS)
    };
    let health = ReadinessHealth { services, is_ready: Arc::new(is_ready) };
    // The official Python client and Postman ask for v1alpha only.
    let v1 = reflection().build_v1()?;
    let v1alpha = reflection().build_v1alpha()?;
    let health_calls = [Call::new("Check", Requirement::Open), Call::stream("Watch", Requirement::Open)];
    let reflection_calls = [Call::stream("ServerReflectionInfo", Requirement::AnyToken)];
    Ok(routes
        .service(HealthServer::new(health), &health_calls)
        .service(v1, &reflection_calls)
        .service(v1alpha, &reflection_calls))
}

/// Health service that answers from a readiness check.
struct ReadinessHealth<F> {
    services: &'static [&'static str],
    is_ready: Arc<F>,
}

impl<F> ReadinessHealth<F> {
    fn check_name(&self, service: &str) -> Result<(), Status> {
        if service.is_empty() || self.services.contains(&service) {
            Ok(())
        } else {
            Err(Status::not_found("service not registered"))
        }
    }
}

async fn status<F, Ready>(is_ready: &F) -> ServingStatus
where
    F: Fn() -> Ready,
    Ready: Future<Output = bool>,
{
    if is_ready().await { ServingStatus::Serving } else { ServingStatus::NotServing }
}

#[tonic::async_trait]
impl<F, Ready> Health for ReadinessHealth<F>
where
    F: Fn() -> Ready + Send + Sync + 'static,
    Ready: Future<Output = bool> + Send + 'static,
{
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        self.check_name(&request.get_ref().service)?;
        Ok(Response::new(HealthCheckResponse { status: status(&*self.is_ready).await.into() }))
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.check_name(&request.get_ref().service)?;
        let changes = stream::unfold((Arc::clone(&self.is_ready), None), async |(is_ready, last)| {
            loop {
                let now = status(&*is_ready).await;
                if last != Some(now) {
                    return Some((Ok(HealthCheckResponse { status: now.into() }), (is_ready, Some(now))));
                }
                sleep(CHECK_EVERY).await;
            }
        });
        Ok(Response::new(changes.boxed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, Ordering};

    fn request(service: &str) -> Request<HealthCheckRequest> {
        Request::new(HealthCheckRequest { service: service.to_owned() })
    }

    #[tokio::test(start_paused = true)]
    async fn health_follows_the_readiness_check_for_every_service() {
        let ready = Arc::new(AtomicBool::new(false));
        let is_ready = {
            let ready = Arc::clone(&ready);
            move || std::future::ready(ready.load(Ordering::Relaxed))
        };
        let health = ReadinessHealth { services: &["a.Service"], is_ready: Arc::new(is_ready) };
        let mut watching = health.watch(request("")).await.unwrap().into_inner();
        for (is_ready, expected) in [
            (false, ServingStatus::NotServing),
            (true, ServingStatus::Serving),
            (false, ServingStatus::NotServing),
        ] {
            ready.store(is_ready, Ordering::Relaxed);
            for service in ["", "a.Service"] {
                assert_eq!(health.check(request(service)).await.unwrap().get_ref().status(), expected);
            }
            assert_eq!(watching.next().await.unwrap().unwrap().status(), expected);
        }
        assert_eq!(health.check(request("b.Service")).await.unwrap_err().code(), tonic::Code::NotFound);
    }
}
