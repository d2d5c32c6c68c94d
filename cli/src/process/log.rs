//! Log of a server command, on standard error.
//!
//! In the JSON format each line is an object, even the line of a failure or a panic.

use crate::commands::manual;
use crate::settings::LogFormat;
use opentelemetry_sdk::trace::SdkTracer;
use std::io::IsTerminal as _;
use std::sync::OnceLock;
use tidemark_server::telemetry::trace::SPAN_TARGET;
use tracing::level_filters::LevelFilter;
use tracing_opentelemetry::OpenTelemetryLayer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::reload::{self, Handle};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, Registry};

/// Layer that exports the spans of libraries. It is empty until a collector is known.
type SpanLayer = Option<OpenTelemetryLayer<Registry, SdkTracer>>;

static SPANS: OnceLock<Handle<SpanLayer, Registry>> = OnceLock::new();

pub(crate) fn start(filter: &str, format: LogFormat) -> anyhow::Result<()> {
    let filter = EnvFilter::try_new(filter)?;
    let (spans, handle) = reload::Layer::new(SpanLayer::None);
    let spans = spans.with_filter(Targets::new().with_target(SPAN_TARGET, LevelFilter::DEBUG));
    let registry = Registry::default().with(spans);
    let log = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    match format {
        LogFormat::Text => {
            registry.with(log.with_ansi(std::io::stderr().is_terminal()).with_filter(filter)).init();
        }
        LogFormat::Json => {
            let log = log.json().with_current_span(false).with_span_list(false);
            registry.with(log.with_filter(filter)).init();
            // The default hook writes several lines of text.
            std::panic::set_hook(Box::new(|panic| {
                let at = panic.location().map(ToString::to_string).unwrap_or_default();
                let message = panic.payload_as_str().unwrap_or_default();
                tracing::error!(at, panic = message, "thread panicked");
            }));
        }
    }
    _ = SPANS.set(handle);
    Ok(())
}

/// Exports the spans of libraries from now on.
pub(crate) fn export_spans(tracer: SdkTracer) {
    if let Some(spans) = SPANS.get() {
        _ = spans.reload(Some(tracing_opentelemetry::layer().with_tracer(tracer)));
    }
}

/// Reports why a command failed, with all causes in one line.
pub(crate) fn failed(format: LogFormat, error: &anyhow::Error) {
    let message = crate::failure::message(error);
    match format {
        LogFormat::Text => {
            crate::output::note(&format!("error: {message}"));
            if let Some(hint) = manual::hint(&message) {
                eprintln!("{hint}");
            }
        }
        LogFormat::Json => tracing::error!(error = message, "the command failed"),
    }
}
