//! `SettingsStore`: the settings of owners, for coordinators.

use super::Services;
use std::time::Duration;
use tidemark_history::settings;
use tidemark_model::owner::Settings;
use tidemark_proto::v1;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

/// Shorter than the time that a coordinator waits for a node.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

#[tonic::async_trait]
impl v1::settings_store_server::SettingsStore for Services {
    async fn read(
        &self,
        request: Request<v1::ReadSettingsRequest>,
    ) -> Result<Response<v1::ReadSettingsReply>, Status> {
        let v1::ReadSettingsRequest { number, attempt, is_for_change } = request.into_inner();
        let is_other = |settings: &Settings| {
            (Some(settings.version.number), settings.version.attempt) != (number, attempt)
        };
        let cache = &self.0.settings;
        // A caller that is ahead must not go back to the rights of an earlier version, unless the store has been restored.
        let usable = cache.known().filter(|known| {
            let own = Some(known.settings.version.number);
            !is_for_change && (number < own || number == own && known.is_confirmed())
        });
        let mut newest = match usable {
            Some(known) => known.settings,
            None => cache.read().await.map_err(Status::unavailable)?,
        };
        if !is_for_change && !is_other(&newest) {
            let mut changes = cache.newest.subscribe();
            let changed =
                changes.wait_for(|known| known.as_ref().is_some_and(|known| is_other(&known.settings)));
            let stopping = || Status::unavailable("the node is stopping");
            _ = self
                .0
                .shutdown
                .run_until_cancelled(timeout(LONGEST_WAIT, changed))
                .await
                .ok_or_else(stopping)?;
            newest = cache.known().map_or(newest, |known| known.settings);
        }
        Ok(Response::new(v1::ReadSettingsReply {
            settings: is_other(&newest).then(|| newest.version.clone()),
        }))
    }

    async fn write(
        &self,
        request: Request<v1::OwnerSettings>,
    ) -> Result<Response<v1::WriteSettingsReply>, Status> {
        let store = self.0.settings.store().map_err(Status::unavailable)?;
        let is_written = settings::write(store, request.get_ref())
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        // If this fails, the next look finds the version.
        _ = self.0.settings.read().await;
        Ok(Response::new(v1::WriteSettingsReply { is_written }))
    }
}
