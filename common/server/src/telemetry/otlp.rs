//! Export of spans to a collector that speaks OTLP over HTTP.
//!
//! Spans wait in a bounded queue, and are dropped when it is full. The exporter retries a failed batch, and logs a lost one.

use crate::log_throttle::LogThrottle;
use crate::telemetry::trace::Tracing;
use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{SpanExporter as OtlpExporter, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Sampler, SdkTracer, SdkTracerProvider, SpanData, SpanExporter,
};
use parking_lot::Mutex;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// Spans in the queue. Further ones are dropped.
const QUEUE: usize = 4096;
/// Spans of one request, and the time that they wait for others.
const BATCH: usize = 512;
const EXPORT_EVERY: Duration = Duration::from_secs(1);
/// Timeout for the collector, and the size limit of its response.
const WITHIN: Duration = Duration::from_secs(5);
const REPLY_BYTES: usize = 64 << 10;

/// Settings of the export.
#[derive(Clone, Debug)]
pub struct OtlpConfig {
    /// Address of the collector, `http://host:port`.
    pub endpoint: String,
    /// Sampling: one in this number of traces that begin here is collected. For other traces, `traceparent` decides.
    pub one_in: NonZeroUsize,
    /// Service name: `tidemark-node`.
    pub service: String,
    /// Name of the member.
    pub instance: String,
    /// Version of the program.
    pub version: String,
}

/// Invalid collector. Correct the address.
#[derive(Debug, thiserror::Error)]
#[error("cannot export spans to {endpoint}: {message}")]
pub struct OtlpError {
    endpoint: String,
    message: String,
}

/// Exports spans until it is [flushed](Self::finish).
#[derive(Clone, Debug)]
pub struct Otlp {
    provider: SdkTracerProvider,
}

impl Otlp {
    /// Starts the export. To be called inside a runtime, on which requests will run.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn begin(config: OtlpConfig) -> Result<(Self, Tracing), OtlpError> {
        let OtlpConfig { endpoint, one_in, service, instance, version } = config;
        let error = |message: String| OtlpError { endpoint: endpoint.clone(), message };
        let last_error = LastError::default();
        let exporter = OtlpExporter::builder()
            .with_http()
            .with_http_client(HttpPoster::new(Handle::current(), last_error.clone()))
            .with_endpoint(format!("{}/v1/traces", endpoint.trim_end_matches('/')))
            .with_timeout(WITHIN)
            .build()
            .map_err(|failed| error(failed.to_string()))?;
        let exporter = LoggedExporter { exporter, last_error, lost: LogThrottle::default() };
        let batches = BatchConfigBuilder::default()
            .with_max_queue_size(QUEUE)
            .with_max_export_batch_size(BATCH)
            .with_scheduled_delay(EXPORT_EVERY)
            .build();
        let attributes =
            [KeyValue::new("service.instance.id", instance), KeyValue::new("service.version", version)];
        let resource =
            Resource::builder_empty().with_service_name(service).with_attributes(attributes).build();
        let ratio = Sampler::TraceIdRatioBased(1.0 / one_in.get() as f64);
        let provider = SdkTracerProvider::builder()
            .with_span_processor(BatchSpanProcessor::builder(exporter).with_batch_config(batches).build())
            .with_sampler(Sampler::ParentBased(Box::new(ratio)))
            .with_resource(resource)
            .build();
        let tracing = Tracing::new(provider.tracer("tidemark"));
        Ok((Self { provider }, tracing))
    }

    /// Returns the tracer for spans inside of a member.
    pub fn tracer(&self) -> SdkTracer {
        self.provider.tracer("tidemark")
    }

    /// Exports the remaining spans, within a few seconds.
    pub async fn finish(self) {
        // The call blocks, and its requests need this runtime.
        let finished = tokio::task::spawn_blocking(move || self.provider.shutdown_with_timeout(WITHIN));
        if let Ok(Err(error)) = finished.await {
            tracing::warn!(%error, "cannot export the last spans");
        }
    }
}

/// Reason why the last request to the collector failed.
type LastError = Arc<Mutex<String>>;

/// Logs batches that the exporter gives up on.
#[derive(Debug)]
struct LoggedExporter {
    exporter: OtlpExporter,
    last_error: LastError,
    lost: LogThrottle,
}

impl SpanExporter for LoggedExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        let exported = self.exporter.export(batch).await;
        if exported.is_err()
            && let Some(left_out) = self.lost.due()
        {
            let error = self.last_error.lock().clone();
            tracing::warn!(error, spans, left_out, "cannot export spans: they are dropped");
        }
        exported
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.exporter.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

/// HTTP client for the exporter's thread, which has no runtime of its own.
#[derive(Debug)]
struct HttpPoster {
    client: Client<HttpConnector, Full<Bytes>>,
    runtime: Handle,
    last_error: LastError,
}

impl HttpPoster {
    fn new(runtime: Handle, last_error: LastError) -> Self {
        let client = Client::builder(TokioExecutor::new()).build_http();
        Self { client, runtime, last_error }
    }
}

#[async_trait]
impl HttpClient for HttpPoster {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let call = self.client.request(request.map(Full::new));
        let reply = async move {
            let (head, body) = call.await?.into_parts();
            let body = Limited::new(body, REPLY_BYTES).collect().await?.to_bytes();
            Ok::<_, HttpError>(Response::from_parts(head, body))
        };
        let posted = self.runtime.spawn(async move { tokio::time::timeout(WITHIN, reply).await? }).await;
        let reply: Result<_, HttpError> = posted.unwrap_or_else(|error| Err(error.into()));
        let error = match &reply {
            Ok(reply) if reply.status().is_success() => return Ok(reply.clone()),
            Ok(reply) => reply.status().to_string(),
            Err(error) => error.to_string(),
        };
        tracing::debug!(error, "span export failed, and may be retried");
        *self.last_error.lock() = error;
        reply
    }
}
