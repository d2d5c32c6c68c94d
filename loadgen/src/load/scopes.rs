//! Checks the token before a run, because senders retry a refusal until their time is over.
//!
//! The check makes one call for each scope, which changes nothing. It leaves other failures to the run, which retries and reports them.

use super::options::RunOptions;
use std::time::Duration;
use tidemark_client::{ClientError, QueryClient, open};
use tidemark_proto::v1;
use tidemark_proto::v1::ingest_client::IngestClient;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the refusal of a node or of the coordinator, if the token may not send events, or query `site`.
pub(super) async fn refusal(
    options: &RunOptions,
    coordinator: Option<&QueryClient>,
    site: &str,
) -> Option<ClientError> {
    for node in &options.nodes {
        match timeout(TIMEOUT, send_nothing(options, node)).await {
            Ok(Ok(())) => break,
            Ok(Err(error)) if error.is_denied() => return Some(error),
            Ok(Err(_)) | Err(_) => {}
        }
    }
    let query = v1::Query { site: site.to_owned(), ..v1::Query::default() };
    timeout(TIMEOUT, coordinator?.query(query)).await.ok()?.err().filter(ClientError::is_denied)
}

async fn send_nothing(options: &RunOptions, node: &str) -> Result<(), ClientError> {
    let mut client = IngestClient::new(open(node, &options.dial).await?);
    match client.send_rows(tokio_stream::empty::<v1::EventBatch>()).await {
        Ok(_) => Ok(()),
        Err(status) => Err(ClientError::Other { code: status.code(), message: status.message().to_owned() }),
    }
}
