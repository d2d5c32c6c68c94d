//! Metrics of the process.
//!
//! Owns: reading version and resource usage from the system whenever metrics are scraped.
//! Does not own: limits on resources.
//!
//! The names are those of Prometheus' own clients, so that existing dashboards show them.

use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

pub(crate) fn register(registry: &mut Registry, version: &str) {
    let profile = if cfg!(debug_assertions) { "debug" } else { "release" };
    let labels = vec![("version", version.to_owned()), ("profile", profile.to_owned())];
    registry.register("tidemark_build", "Version of the program; always 1", Info::new(labels));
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
    use procfs::process::LimitValue;
    use procfs::{ProcError, WithCurrentSystemInfo as _};
    use prometheus_client::collector::Collector;
    use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
    use prometheus_client::metrics::counter::ConstCounter;
    use prometheus_client::metrics::gauge::ConstGauge;
    use prometheus_client::registry::Unit;
    use std::fmt;

    #[derive(Debug)]
    pub(super) struct Process;

    struct Usage {
        cpu_seconds: f64,
        resident_bytes: u64,
        virtual_bytes: u64,
        threads: i64,
        open_files: u64,
        open_files_limit: u64,
        started_s: f64,
    }

    pub(super) fn resident_bytes() -> Option<u64> {
        let pages = procfs::process::Process::myself().ok()?.statm().ok()?.resident;
        pages.checked_mul(procfs::page_size())
    }

    fn usage() -> Result<Usage, ProcError> {
        let me = procfs::process::Process::myself()?;
        let stat = me.stat()?;
        let ticks = procfs::ticks_per_second() as f64;
        let limit = match me.limits()?.max_open_files.soft_limit {
            LimitValue::Value(files) => files,
            LimitValue::Unlimited => u64::MAX,
        };
        Ok(Usage {
            cpu_seconds: (stat.utime + stat.stime) as f64 / ticks,
            resident_bytes: stat.rss_bytes().get(),
            virtual_bytes: stat.vsize,
            threads: stat.num_threads,
            open_files: me.fd_count()? as u64,
            open_files_limit: limit,
            started_s: procfs::boot_time_secs()? as f64 + stat.starttime as f64 / ticks,
        })
    }

    fn gauge(
        encoder: &mut DescriptorEncoder<'_>,
        (name, help, unit): (&str, &str, Option<Unit>),
        value: f64,
    ) -> fmt::Result {
        let gauge = ConstGauge::new(value);
        let encoder = encoder.encode_descriptor(name, help, unit.as_ref(), gauge.metric_type())?;
        gauge.encode(encoder)
    }

    impl Collector for Process {
        fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
            // Without data from the system the metrics are missing, because 0 would be wrong.
            let Ok(usage) = usage() else { return Ok(()) };
            let cpu = ConstCounter::new(usage.cpu_seconds);
            let of_cpu = encoder.encode_descriptor(
                "process_cpu",
                "CPU time of the process",
                Some(&Unit::Seconds),
                cpu.metric_type(),
            )?;
            cpu.encode(of_cpu)?;
            let encoder = &mut encoder;
            let bytes = || Some(Unit::Bytes);
            let resident = ("process_resident_memory", "Resident memory of the process", bytes());
            gauge(encoder, resident, usage.resident_bytes as f64)?;
            let reserved = ("process_virtual_memory", "Virtual memory of the process", bytes());
            gauge(encoder, reserved, usage.virtual_bytes as f64)?;
            gauge(encoder, ("process_threads", "Threads of the process", None), usage.threads as f64)?;
            let open = ("process_open_fds", "Open files and sockets of the process", None);
            gauge(encoder, open, usage.open_files as f64)?;
            let limit = ("process_max_fds", "Limit on open files and sockets", None);
            gauge(encoder, limit, usage.open_files_limit as f64)?;
            let start = ("process_start_time", "Start of the process in Unix time", Some(Unit::Seconds));
            gauge(encoder, start, usage.started_s)?;
            // Metrics are scraped on the runtime whose tasks are counted.
            let Ok(runtime) = tokio::runtime::Handle::try_current() else { return Ok(()) };
            let tasks = ("tidemark_tasks", "Unfinished tasks of the process", None);
            gauge(encoder, tasks, runtime.metrics().num_alive_tasks() as f64)
        }
    }
}
