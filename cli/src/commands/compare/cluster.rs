//! Queries of a comparison and searches for events, sent to a coordinator.

use crate::commands::query::name_remedy;
use std::time::Duration;
use tidemark_client::{ClientError, Dialer, QueryClient};
use tidemark_compare::clusters::ComparedCluster;
use tidemark_compare::{AnswerError, Coordinator};
use tidemark_proto::v1;
use tonic::Code;

/// Pause before a query is sent again if the coordinator is busy.
const BUSY_RETRY: Duration = Duration::from_millis(500);
/// Attempts for a query while the coordinator is busy.
const MAX_ATTEMPTS: u32 = 60;

pub(super) struct Cluster {
    pub(super) address: String,
    pub(super) client: QueryClient,
}

impl Cluster {
    pub(super) async fn connect(address: &str, dial: Dialer) -> anyhow::Result<Self> {
        let client = QueryClient::connect_with(address, &dial).await;
        let client = client.map_err(|error| name_remedy(error, address))?;
        Ok(Self { address: address.to_owned(), client })
    }

    /// Returns the name of a site's time zone.
    pub(super) async fn timezone(&self, site: &str) -> anyhow::Result<String> {
        let query = v1::Query { site: site.to_owned(), from: "-5m".to_owned(), ..v1::Query::default() };
        let answer = self.client.query(query).await.map_err(|error| name_remedy(error, &self.address))?;
        Ok(answer.facts.unwrap_or_default().timezone)
    }
}

impl Coordinator for Cluster {
    type Error = anyhow::Error;

    async fn answer(&self, query: v1::Query) -> Result<v1::Answer, AnswerError<anyhow::Error>> {
        let mut attempts = 1;
        loop {
            return match self.client.query_if_it_fits(query.clone()).await {
                Ok(answer) => answer.ok_or(AnswerError::TooLarge),
                Err(ClientError::Busy(_)) if attempts < MAX_ATTEMPTS => {
                    attempts += 1;
                    tokio::time::sleep(BUSY_RETRY).await;
                    continue;
                }
                Err(error) => Err(AnswerError::Failed(name_remedy(error, &self.address))),
            };
        }
    }
}

impl ComparedCluster for Cluster {
    async fn describe(&self) -> Result<v1::Description, anyhow::Error> {
        self.client.describe().await.map_err(|error| name_remedy(error, &self.address))
    }

    async fn events(&self, request: v1::EventsRequest) -> Result<Option<v1::EventsReply>, anyhow::Error> {
        let mut attempts = 1;
        loop {
            return match self.client.find_events(request.clone()).await {
                Ok(reply) => Ok(Some(reply)),
                Err(ClientError::Other { code: Code::PermissionDenied, .. }) => Ok(None),
                Err(ClientError::Busy(_)) if attempts < MAX_ATTEMPTS => {
                    attempts += 1;
                    tokio::time::sleep(BUSY_RETRY).await;
                    continue;
                }
                Err(error) => Err(name_remedy(error, &self.address)),
            };
        }
    }
}
