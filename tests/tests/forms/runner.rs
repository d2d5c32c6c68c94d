//! Takes the events of a cluster from one form of storage to the next.
//!
//! Each test case brings its own events and answers.

use super::support::{restart, until_files};
use std::time::Duration;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::DAY;

/// Form of stored events. A case names some of them, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// Events in the memory of shards, as they have arrived.
    Shards,
    /// Committed tables that are still in memory.
    ClosedTables,
    /// Commits and the rest of the journal, as nodes find them after a restart.
    Recovered,
    /// Commits, with nothing in memory.
    Commits,
    /// Days that one node has just compacted. The others may still read the commits.
    NewDays,
    /// Compacted days that all nodes know. It follows `NewDays`.
    Days,
    /// Months whose raw events have expired. It follows `NewDays` or `Days`.
    Months,
}

/// Forms to check, and the numbers of days and months that the events become.
pub(crate) struct Case {
    pub(crate) forms: &'static [Form],
    pub(crate) days: usize,
    pub(crate) months: usize,
}

impl Case {
    /// One day, from its arrival until it is part of a month.
    pub(crate) const ONE_DAY: Self = Self {
        forms: &[Form::Shards, Form::ClosedTables, Form::Recovered, Form::NewDays, Form::Days, Form::Months],
        days: 1,
        months: 1,
    };

    /// Calls `check` in each form. The cluster has the events already, and the settings of `relax_timeouts`.
    pub(crate) async fn run(&self, cluster: &mut Cluster, check: impl AsyncFn(&Cluster, Form)) {
        for &form in self.forms {
            // The output of a failed test ends with its form.
            println!("form: {form:?}");
            self.convert(cluster, form).await;
            check(cluster, form).await;
        }
    }

    async fn convert(&self, cluster: &mut Cluster, form: Form) {
        let nodes = cluster.node_count();
        match form {
            Form::Shards => {}
            Form::ClosedTables => cluster.until_committed().await,
            Form::Recovered | Form::Days => restart(cluster, nodes, |_| {}).await,
            Form::Commits => {
                restart(cluster, nodes, |node| node.keep = Duration::ZERO).await;
                cluster.until_committed().await;
                cluster
                    .until("memory is empty", |cluster| cluster.metric("tidemark_buckets_in_memory") == 0)
                    .await;
            }
            Form::NewDays => {
                cluster.until_committed().await;
                restart(cluster, nodes, |node| node.compact_after = Duration::ZERO).await;
                let days = self.days as u64;
                cluster
                    .until("days are compacted", |cluster| {
                        cluster.metric("tidemark_replaced_days_total") >= days
                    })
                    .await;
            }
            Form::Months => {
                restart(cluster, nodes, |node| node.retention.raw = Some(DAY)).await;
                // One record for each compaction, one for the expiry, and one for each month.
                let records = self.days + 1 + self.months;
                until_files(&cluster.folder.path().join("history"), "replacements", records).await;
                restart(cluster, nodes, |_| {}).await;
            }
        }
    }
}

/// Takes the events of this many days straight to [`Form::Days`].
pub(super) async fn compact(cluster: &mut Cluster, days: usize) {
    let case = Case { forms: &[Form::NewDays, Form::Days], days, months: 0 };
    case.run(cluster, async |_, _| {}).await;
}
