//! `tidemark mcp`: serves the tools of `tidemark_mcp` on the chosen transport.

use crate::commands::serve::ProcessContext;
use crate::connection::{ConnectionOptions, CoordinatorOption, is_local};
use crate::failure::UsageError;
use crate::process::listen::listen;
use crate::process::{log, shutdown};
use crate::settings::LogFormat;
use crate::settings::access::AccessSettings;
use anyhow::Context as _;
use clap::Args;
use reqwest::header::HeaderMap;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use tidemark_mcp::{CoordinatorClient, HttpParts, PATH, serve_http, serve_stdio};

/// `rmcp` logs each request, and each mistake of a client without a limit.
const LOG_FILTER: &str = "info,rmcp=error";

/// Options of `tidemark mcp`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tidemark mcp --at https://stats.example.com:8100 --token-file assistant.token
  tidemark mcp --listen 127.0.0.1:8300

Without --listen, an assistant starts this command and talks to it on standard input and output, with the rights of --token-file or \
TIDEMARK_TOKEN. With --listen, each request has the rights of its own token. See docs/assistants.md.")]
pub(crate) struct McpOptions {
    #[command(flatten)]
    coordinator: CoordinatorOption,

    /// Serve HTTP on this address, at the path /mcp [default: standard input and output]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,

    #[command(flatten)]
    connection: ConnectionOptions,

    #[command(flatten)]
    access: AccessSettings,
}

pub(crate) async fn run(options: &McpOptions) -> anyhow::Result<()> {
    log::start(LOG_FILTER, LogFormat::Text)?;
    let address = &options.coordinator.at;
    let dialer = options.connection.dial([address])?;
    let (ca, credential) = options.connection.http(address)?;
    let http =
        tidemark_destinations::client_with(HeaderMap::new(), ca.as_deref()).map_err(anyhow::Error::msg)?;
    // Calls with gRPC use no proxy either.
    let http = http.no_proxy().build().context("cannot create an HTTP client")?;
    let coordinator = CoordinatorClient::new(address, http, dialer.tls);
    if let Some(port) = options.listen {
        if credential.is_some() {
            tracing::warn!(
                reason = "each request over HTTP shows its own",
                "ignoring the token of this process"
            );
        }
        return run_http(options, port, coordinator).await;
    }
    if options.access.tls.is_some() || options.access.tokens.is_some() {
        let message =
            "--tls and --tokens protect a port: give --listen, or --ca and --token-file for the coordinator";
        return Err(UsageError::new(message).into());
    }
    if std::io::stdin().is_terminal() {
        eprintln!("Waiting for an assistant on standard input. See docs/assistants.md; Ctrl-D ends.");
    }
    Ok(serve_stdio(coordinator, credential).await?)
}

async fn run_http(
    options: &McpOptions,
    port: SocketAddr,
    coordinator: CoordinatorClient,
) -> anyhow::Result<()> {
    options.access.check("--listen", port)?;
    let address = &options.coordinator.at;
    if !address.starts_with("https://") && !is_local(address) {
        let message =
            format!("--at {address} is not encrypted, so tokens could be read on the way: use https://");
        return Err(UsageError::new(message).into());
    }
    let secured = ProcessContext::new().secured(&options.access, true)?;
    // The tools apply the rights of a token, but they cannot protect an open coordinator.
    if options.access.tokens.is_some() && !coordinator.requires_tokens().await? {
        let message = format!(
            "{address} asks for no token, so everyone who reaches it sees all sites: start it with --tokens, too"
        );
        return Err(UsageError::new(message).into());
    }
    let stop = shutdown::on_signal()?;
    let listener = listen(port, "--listen").await?;
    let bound = listener.local_addr()?;
    let scheme = if secured.tls.is_some() { "https" } else { "http" };
    tracing::info!(address = %bound, url = %format!("{scheme}://{bound}{PATH}"), "listening for assistants");
    serve_http(coordinator, HttpParts { listener, access: secured.access, tls: secured.tls }, stop).await;
    tracing::info!("stopped");
    Ok(())
}
