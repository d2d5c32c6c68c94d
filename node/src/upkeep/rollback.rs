//! Time for which the store stays readable for releases up to 0.4.0.
//!
//! Owns: its end on this node, and the schema of new files.
//! Does not own: the agreement between nodes and regions (`ingest::acceptance`), the format of 0.1.0 (`flush`).
//!
//! The end is the moment from which identities are scoped. The store can only postpone it: a new data folder does not tell who has used the store.
//!
//! Invariant: going back is possible until the store has been asked.

use crate::committed::history::NodeHistory;
use crate::config::NodeConfig;
use crate::ingest::acceptance::Acceptance;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidemark_history::rules::rollback_end;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{Clock, EventTime};

pub(crate) struct Rollback {
    acceptance: Arc<Acceptance>,
    history: Arc<NodeHistory>,
    clock: Arc<dyn Clock>,
    keep: Duration,
    schema: Arc<Schema>,
    end_in_store: OnceLock<EventTime>,
}

impl Rollback {
    pub(crate) fn new(
        config: &NodeConfig,
        acceptance: &Arc<Acceptance>,
        history: &Arc<NodeHistory>,
        clock: &Arc<dyn Clock>,
    ) -> Self {
        Self {
            acceptance: Arc::clone(acceptance),
            history: Arc::clone(history),
            clock: Arc::clone(clock),
            keep: config.keep_rollback,
            schema: Arc::clone(&config.schema),
            end_in_store: OnceLock::new(),
        }
    }

    /// Returns the end; `None` until the store has answered once.
    pub(crate) async fn load_end(&self) -> Option<EventTime> {
        if self.end_in_store.get().is_none() {
            let history = self.history.catalog()?.current();
            let recorded = rollback_end(self.history.store(), &history).await.ok()?;
            if recorded != Some(EventTime::EPOCH) {
                self.acceptance.note_upgraded_store(recorded, self.clock.now());
            }
            self.end_in_store.get_or_init(|| recorded.unwrap_or_else(|| self.clock.now().plus(self.keep)));
        }
        self.end()
    }

    fn end(&self) -> Option<EventTime> {
        let agreed = EventTime::from_unix_ms(self.acceptance.scopes().scoped_from_ms());
        self.end_in_store.get().map(|&in_store| agreed.max(in_store))
    }

    pub(crate) fn may_go_back(&self) -> bool {
        self.end().is_none_or(|end| self.clock.now() < end)
    }

    /// Returns the schema of a file that is written now.
    pub(crate) async fn file_schema(&self) -> Arc<Schema> {
        if self.schema.is_wide() && (self.load_end().await.is_none() || self.may_go_back()) {
            return Arc::new(self.schema.narrow());
        }
        Arc::clone(&self.schema)
    }
}
