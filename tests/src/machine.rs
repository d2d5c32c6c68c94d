//! Machine on which benchmarks run.
//!
//! Two runs are comparable if they agree in the processor, the mitigations that slow down system calls, and the share of CPU time that other virtual machines
//! took. These properties are available only on Linux.

use serde_json::{Value, json};
use std::fs::read_to_string;

/// Mitigations against processor vulnerabilities that run at each system call. They take longer than many a call itself.
const GUARDS: [(&str, &str); 2] = [("meltdown", "PTI"), ("mds", "Clear CPU buffers")];

/// Properties of a machine on which results depend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// Number of cores.
    pub cores: usize,
    /// Name of the processor.
    pub processor: String,
    /// Mitigations that slow down system calls.
    pub guards: Vec<&'static str>,
}

impl Machine {
    /// Returns the properties of this machine.
    pub fn this() -> Self {
        let guard = |flaw: &str| read_to_string(format!("/sys/devices/system/cpu/vulnerabilities/{flaw}"));
        Self {
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            processor: model_in(&read_to_string("/proc/cpuinfo").unwrap_or_default()).to_owned(),
            guards: guards_in(|flaw| guard(flaw).unwrap_or_default()),
        }
    }

    /// Returns the properties as JSON, for the results.
    pub fn to_json(&self) -> Value {
        json!({ "cores": self.cores, "processor": self.processor, "guards": self.guards })
    }
}

impl std::fmt::Display for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} cores of {}", self.cores, self.processor)?;
        if self.guards.is_empty() {
            Ok(())
        } else {
            write!(f, ", where each system call is dearer for {}", self.guards.join(" and "))
        }
    }
}

fn model_in(cpuinfo: &str) -> &str {
    let line = cpuinfo.lines().find(|line| line.starts_with("model name"));
    line.and_then(|line| line.split_once(": ")).map_or("an unknown kind", |(_, model)| model.trim())
}

fn guards_in(state_of: impl Fn(&str) -> String) -> Vec<&'static str> {
    let on = GUARDS.iter().filter(|(flaw, guard)| state_of(flaw).contains(guard));
    on.map(|&(_, guard)| guard).collect()
}

/// CPU time of all cores since the system started, in ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CoreTime {
    all: u64,
    stolen: u64,
}

impl CoreTime {
    /// Returns the time until now.
    pub fn now() -> Self {
        Self::of(&read_to_string("/proc/stat").unwrap_or_default())
    }

    /// The first line has user, nice, system, idle, iowait, irq, softirq and steal. The guests' time, which follows, is included in the
    /// first two.
    fn of(stat: &str) -> Self {
        let line = stat.lines().next().and_then(|line| line.strip_prefix("cpu ")).unwrap_or_default();
        let ticks: Vec<u64> =
            line.split_whitespace().take(8).filter_map(|field| field.parse().ok()).collect();
        Self { all: ticks.iter().sum(), stolen: ticks.get(7).copied().unwrap_or(0) }
    }

    /// Returns the share that other virtual machines on the same host took since `before`, in percent.
    pub fn stolen_percent_since(self, before: Self) -> f64 {
        let all = self.all.saturating_sub(before.all).max(1);
        self.stolen.saturating_sub(before.stolen) as f64 / all as f64 * 100.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_processor_and_its_mitigations_are_detected() {
        let cpuinfo = "processor\t: 0\nmodel\t\t: 85\nmodel name\t: Some Processor @ 2.00GHz\n";
        let state = |flaw: &str| match flaw {
            "meltdown" => "Mitigation: PTI\n".to_owned(),
            _ => "Not affected\n".to_owned(),
        };
        let machine = Machine { cores: 2, processor: model_in(cpuinfo).to_owned(), guards: guards_in(state) };
        let told = "2 cores of Some Processor @ 2.00GHz, where each system call is dearer for PTI";
        assert_eq!(machine.to_string(), told);
        assert_eq!((model_in(""), guards_in(|_| String::new())), ("an unknown kind", vec![]));
    }

    #[test]
    fn stolen_time_is_a_share_of_the_time_of_all_cores() {
        let before = CoreTime::of("cpu  10 0 10 60 0 0 0 20 5 0\ncpu0 1 1 1 1 1 1 1 1 1 1\n");
        let after = CoreTime::of("cpu  60 0 10 100 0 0 0 30 50 0\n");
        assert_eq!(after.stolen_percent_since(before), 10.0);
        assert_eq!(CoreTime::of("").stolen_percent_since(CoreTime::default()), 0.0);
    }
}
