//! Transport on standard input and output, for an assistant that starts the program itself.

use crate::coordinator::CoordinatorClient;
use crate::server::{McpServer, TokenSource};
use futures::future::BoxFuture;
use rmcp::ServiceExt as _;
use rmcp::service::{QuitReason, ServerInitializeError};
use tidemark_client::Credential;

/// Failure of the connection. Check that the other side speaks the protocol.
#[derive(Debug, thiserror::Error)]
#[error("the connection to the assistant failed: {0}")]
pub struct StdioError(String);

/// Serves one assistant with the rights of `credential`, until it closes the standard input.
///
/// # Errors
/// If the handshake or the connection fails.
pub fn serve_stdio(
    coordinator: CoordinatorClient,
    credential: Option<Credential>,
) -> BoxFuture<'static, Result<(), StdioError>> {
    let server = McpServer::new(coordinator, TokenSource::Process(credential));
    Box::pin(async move {
        let running = match server.serve(rmcp::transport::stdio()).await {
            Ok(running) => running,
            Err(ServerInitializeError::ConnectionClosed(_)) => return Ok(()),
            Err(error) => return Err(StdioError(error.to_string())),
        };
        match running.waiting().await {
            Err(error) | Ok(QuitReason::JoinError(error)) => Err(StdioError(error.to_string())),
            Ok(_) => Ok(()),
        }
    })
}
