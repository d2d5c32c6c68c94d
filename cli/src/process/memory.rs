//! Fits default budgets to the memory of the machine or container.

use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

/// Returns the budget of a server. A default one is at most half of the memory: queries, and the other parts of `serve`, come on top.
pub(crate) fn fit_budget(budget_bytes: u64, default_bytes: u64) -> u64 {
    let fitted = fitted(budget_bytes, default_bytes, available_bytes());
    if fitted < budget_bytes {
        tracing::info!(
            memory_budget = fitted,
            "the memory budget is half of the memory that the process may use"
        );
    }
    fitted
}

fn fitted(budget_bytes: u64, default_bytes: u64, available_bytes: Option<u64>) -> u64 {
    let limit = available_bytes.filter(|_| budget_bytes == default_bytes);
    limit.map_or(budget_bytes, |bytes| budget_bytes.min(bytes / 2))
}

fn available_bytes() -> Option<u64> {
    let me = sysinfo::get_current_pid().ok()?;
    let mut system = System::new().ok()?;
    system.refresh_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[me]), false, ProcessRefreshKind::nothing());
    let limits = system.process(me).and_then(sysinfo::Process::cgroup_limits);
    Some(limits.map_or_else(|| system.total_memory(), |limits| limits.total_memory))
        .filter(|&bytes| bytes > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn only_a_default_budget_shrinks_with_the_memory() {
        assert_eq!(fitted(4 * GIB, 4 * GIB, Some(2 * GIB)), GIB);
        assert_eq!(fitted(4 * GIB, 4 * GIB, Some(64 * GIB)), 4 * GIB);
        assert_eq!(fitted(4 * GIB, 4 * GIB, None), 4 * GIB);
        assert_eq!(fitted(6 * GIB, 4 * GIB, Some(8 * GIB)), 6 * GIB);
    }

    #[test]
    fn the_memory_of_this_process_is_known() {
        assert!(available_bytes().is_some_and(|bytes| bytes > 64 << 20));
    }
}
