//! Takes this node's steps of the [converter](tidemark_history::convert), and reports its progress.

use super::DayMaintainer;
use crate::replication::routing::ShardRouting;
use std::time::Duration;
use tidemark_history::convert;
use tidemark_history::jobs::merge::BYTES_PER_EVENT;
use tidemark_history::rules::StoreRules;
use tidemark_history::store::probe::raise_format;
use tidemark_server::work::budget::Owner;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

impl DayMaintainer {
    /// Counts the unconverted days, also those of other nodes.
    pub(super) fn note_progress(&mut self) {
        let Some(catalog) = self.history.catalog() else { return };
        let days = convert::days_left(&catalog.current());
        self.meter.unconverted_days.set(days as u64);
        match (std::mem::replace(&mut self.days_left, days), days) {
            (0, 1..) => tracing::info!(days, "converting the store"),
            (1.., 0) => {
                tracing::info!("converted the store");
                // Retention has left these days out.
                self.retained = None;
                self.read_rules_at = Instant::now();
            }
            _ => {}
        }
    }

    /// Takes one step, so that the merge of new events gets its turn in between. Returns true if the step has succeeded.
    pub(super) async fn convert(&mut self, routing: &ShardRouting, stop: &CancellationToken) -> bool {
        // Not before the node has joined: one that the cluster refuses must leave the store as it was.
        if !self.has_raised_format {
            if let Err(error) = raise_format(self.history.store()).await {
                tracing::debug!(%error, "cannot record the format of the store; retrying later");
                return false;
            }
            self.has_raised_format = true;
        }
        let Some(catalog) = self.history.catalog().filter(|_| self.days_left > 0).cloned() else {
            return false;
        };
        let Some(context) = self.job_contexts.get() else { return false };
        let schedule = self.schedule(&context, routing);
        let Some(step) = convert::plan(&catalog.current(), &schedule) else { return false };
        let bytes = step.events.min(schedule.merged_events) * BYTES_PER_EVENT;
        let Ok(_memory) = self.job_contexts.merge_memory.reserve(&Owner::default(), bytes) else {
            return false;
        };
        // No raw events expire under rules that cannot be read.
        let agreed = self.rules.agreed(&routing.view).await.unwrap_or_else(|_| {
            let mut own = StoreRules::clone(self.job_contexts.rules());
            own.retention.raw = Duration::MAX;
            own
        });
        let context = self.job_contexts.with_rules(&agreed).unwrap_or(context);
        let began = Instant::now();
        match stop.run_until_cancelled(convert::run(&context, &step, &agreed)).await {
            None | Some(Ok(false)) => false,
            Some(Ok(true)) => {
                self.replaced(step.days.len()).await;
                let history = catalog.current();
                let left = convert::days_left(&history);
                for &day in
                    step.days.iter().filter(|&&day| history.day(day).is_some_and(|day| day.is_converted()))
                {
                    tracing::info!(%day, left, "converted a day");
                }
                true
            }
            Some(Err(error)) => {
                self.meter.store_failures.inc();
                tracing::warn!(%error, day = %step.days[0], "cannot convert a day; retrying later");
                // Whatever the cause, the older days get their turn.
                self.skip_for_a_while(&step.days, began);
                false
            }
        }
    }
}
