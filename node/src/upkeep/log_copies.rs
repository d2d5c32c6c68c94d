//! Deletes a node's old [copies of the states of imported logs](tidemark_history::imported_logs::StateCopies).

use super::TaskContext;
use std::time::Duration;

const DELETE_EVERY: Duration = Duration::from_hours(1);

pub(super) async fn delete_old(node: TaskContext) {
    loop {
        tokio::time::sleep(DELETE_EVERY).await;
        if let Ok(store) = node.settings.store()
            && let Err(error) = node.log_copies.delete_old(store, node.clock.now()).await
        {
            tracing::warn!(%error, "cannot delete old states of imported logs");
        }
    }
}
