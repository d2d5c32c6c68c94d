//! Metrics of the process.
//!
//! The names are those of Prometheus' own clients, so that existing dashboards show them.

use crate::metrics::{MetricGroup, Row};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

/// Description of the metrics. The system has the values of all rows but the first.
pub const TABLE: MetricGroup = MetricGroup {
    from: "all",
    scope: &[],
    rows: &[
        Row {
            labels: &["version", "profile"],
            ..row(
                "tidemark_build",
                MetricType::Info,
                "Always 1. Several versions are normal only during an upgrade",
            )
        },
        row("process_cpu_seconds", MetricType::Counter, "Processor time"),
        row("process_resident_memory_bytes", MetricType::Gauge, "Resident memory"),
        row("process_virtual_memory_bytes", MetricType::Gauge, "Reserved address space"),
        row("process_threads", MetricType::Gauge, "Threads"),
        row(
            "process_open_fds",
            MetricType::Gauge,
            "Open files and sockets. Near the limit, connections wait",
        ),
        row("process_max_fds", MetricType::Gauge, "Limit on open files"),
        row("process_start_time_seconds", MetricType::Gauge, "Start of the process, Unix time"),
        row(
            "tidemark_tasks",
            MetricType::Gauge,
            "Unfinished tasks. Constant under constant connections, streams and subscriptions",
        ),
    ],
};

const fn row(name: &'static str, kind: MetricType, help: &'static str) -> Row {
    Row { section: "The process", name, help, kind, labels: &[] }
}

pub(crate) fn register(registry: &mut Registry, version: &str) {
    let profile = if cfg!(debug_assertions) { "debug" } else { "release" };
    TABLE.rows[0].register(
        registry,
        Info::new(vec![("version", version.to_owned()), ("profile", profile.to_owned())]),
    );
    #[cfg(target_os = "linux")]
    registry.register_collector(Box::new(linux::Process));
}

/// Returns the resident memory of this process, if the system reports it. Cheap enough for several calls a second.
pub fn resident_bytes() -> Option<u64> {
    #[cfg(target_os = "linux")]
    return linux::resident_bytes();
    #[cfg(not(target_os = "linux"))]
    None
}

#[cfg(target_os = "linux")]
mod linux {
    use super::TABLE;
    use procfs::process::{LimitValue, StatM};
    use procfs::{FromRead as _, ProcError, WithCurrentSystemInfo as _};
    use prometheus_client::collector::Collector;
    use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
    use prometheus_client::metrics::MetricType;
    use prometheus_client::metrics::counter::ConstCounter;
    use prometheus_client::metrics::gauge::ConstGauge;
    use std::fmt;

    #[derive(Debug)]
    pub(super) struct Process;

    pub(super) fn resident_bytes() -> Option<u64> {
        let pages = StatM::from_file("/proc/self/statm").ok()?.resident;
        pages.checked_mul(procfs::page_size())
    }

    /// Returns the values in the order of the table's rows.
    fn values() -> Result<Vec<f64>, ProcError> {
        let me = procfs::process::Process::myself()?;
        let stat = me.stat()?;
        let ticks = procfs::ticks_per_second() as f64;
        let max_files = match me.limits()?.max_open_files.soft_limit {
            LimitValue::Value(files) => files,
            LimitValue::Unlimited => u64::MAX,
        };
        let mut values = vec![
            (stat.utime + stat.stime) as f64 / ticks,
            stat.rss_bytes().get() as f64,
            stat.vsize as f64,
            stat.num_threads as f64,
            me.fd_count()? as f64,
            max_files as f64,
            procfs::boot_time_secs()? as f64 + stat.starttime as f64 / ticks,
        ];
        // Metrics are scraped on the runtime whose tasks are counted.
        values.extend(
            tokio::runtime::Handle::try_current().map(|runtime| runtime.metrics().num_alive_tasks() as f64),
        );
        Ok(values)
    }

    impl Collector for Process {
        fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
            // Without data from the system the metrics are missing, because 0 would be wrong.
            for (row, value) in TABLE.rows[1..].iter().zip(values().unwrap_or_default()) {
                let (name, unit) = row.name_and_unit();
                let encoder = encoder.encode_descriptor(name, row.help(), unit.as_ref(), row.kind)?;
                match row.kind {
                    MetricType::Counter => ConstCounter::new(value).encode(encoder)?,
                    _ => ConstGauge::new(value).encode(encoder)?,
                }
            }
            Ok(())
        }
    }
}
