//! `tidemark edge`: creates the parts of an edge and runs it.

use crate::commands::serve::{ProcessContext, SecurityContext};
use crate::process::listen::listen;
use crate::process::memory::fit_budget;
use crate::process::random;
use crate::settings::edge::EdgeSettings;
use std::path::PathBuf;
use std::sync::Arc;
use tidemark_edge::{Edge, EdgeConfig, EdgeParts, PlaceDatabase, RunningEdge};
use tidemark_server::net::open_files;
use tidemark_server::net::port::Port;
use tidemark_server::work;
use tokio_util::sync::CancellationToken;

pub(crate) async fn run(settings: &EdgeSettings, shutdown: CancellationToken) -> anyhow::Result<()> {
    let mut config = settings.config()?;
    config.keep_params = config.keep_params.with_sources(settings.source_table.load()?);
    let budget =
        fit_budget(config.memory_budget_bytes as u64, EdgeConfig::default().memory_budget_bytes as u64);
    config.memory_budget_bytes = usize::try_from(budget)?;
    [config.max_connections] = open_files::fit([config.max_connections]);
    settings.access.check("--listen", settings.listen)?;
    let dial = settings.connection.dial(settings.to.iter().chain(settings.also_to.iter().flatten()))?;
    let process = ProcessContext::new();
    let secured = process.secured(&settings.access, true)?;
    let port = Port::Listener(listen(settings.listen, "--listen").await?);
    let secured = SecurityContext { connect: Arc::new(dial), ..secured };
    let edge = start(config, settings.geo.clone(), port, &process, &secured, &shutdown).await?;
    edge.stopped().await?;
    anyhow::ensure!(shutdown.is_cancelled(), "the edge stopped by itself; its log may have the reason");
    tracing::info!("stopped");
    Ok(())
}

pub(super) async fn start(
    config: EdgeConfig,
    geo: Option<PathBuf>,
    port: Port,
    process: &ProcessContext,
    secured: &SecurityContext,
    shutdown: &CancellationToken,
) -> anyhow::Result<RunningEdge> {
    let geo = match geo {
        Some(file) => Some(work::run(move || PlaceDatabase::open(&file)).await?),
        None => PlaceDatabase::built_in(),
    };
    match &geo {
        Some(database) => tracing::info!(%database, "loaded the table of places"),
        None => tracing::warn!(remedy = "give --geo, or build the program with npm", "no table of countries"),
    }
    let parts = EdgeParts {
        access: secured.access.clone(),
        tls: secured.tls.clone(),
        clock: Arc::clone(&process.clock),
        port,
        connect: Arc::clone(&secured.connect),
        producer: random::producer_id()?,
        entropy: Arc::new(|bytes| getrandom::fill(bytes).map_err(std::io::Error::other)),
        geo,
        metrics: process.edge_metrics(),
        telemetry: process.telemetry(),
        registry: process.registry(),
    };
    Ok(Edge::start(config, parts, shutdown.clone()).await?)
}
