//! Runs many simulations.

use crate::cluster::{Options, Outcome, Scenario, Schedule, simulate};
use parking_lot::Mutex;
use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Number of trace lines in the report of a failed simulation.
const LINES: usize = 40;

/// Runs seeds on `jobs` threads. Calls `done` after each one, and stops when it returns `false`.
pub fn run_seeds<T: Send>(
    seeds: Range<u64>,
    jobs: NonZeroUsize,
    run: impl Fn(u64) -> T + Sync,
    done: impl FnMut(u64, T) -> bool + Send,
) {
    let next = AtomicU64::new(seeds.start);
    let goes_on = AtomicBool::new(true);
    let done = Mutex::new(done);
    std::thread::scope(|scope| {
        for _ in 0..jobs.get() {
            scope.spawn(|| {
                while goes_on.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let result = run(seed);
                    let mut done = done.lock();
                    if !done(seed, result) {
                        goes_on.store(false, Ordering::Relaxed);
                    }
                }
            });
        }
    });
}

/// Returns the first seed that fails, and its violation.
pub fn find(
    seeds: Range<u64>,
    jobs: NonZeroUsize,
    schedule_of: fn(u64) -> Schedule,
) -> Option<(u64, String)> {
    let mut first_failure: Option<(u64, String)> = None;
    let options = Options { trace_lines: Some(0) };
    run_seeds(
        seeds,
        jobs,
        |seed| simulate(&schedule_of(seed), options),
        |seed, outcome| {
            let Some(what) = outcome.violations.first() else { return true };
            if first_failure.as_ref().is_none_or(|(first, _)| seed < *first) {
                let what: String = what.chars().take(140).collect();
                first_failure = Some((seed, what.replace('\n', " ")));
            }
            false
        },
    );
    first_failure
}

/// Formats the result of a simulation, with the command that replays it.
pub fn report(schedule: &Schedule, outcome: &Outcome, with_trace: bool) -> String {
    let mut text = schedule.to_string();
    let lines = if with_trace { outcome.trace.len() } else { LINES };
    let skipped = outcome.trace.len().saturating_sub(lines);
    for line in &outcome.trace[skipped..] {
        // Writing to a string does not fail.
        let _ = writeln!(text, "    {line}");
    }
    for violation in &outcome.violations {
        let _ = writeln!(text, "  VIOLATED: {violation}");
    }
    let _ = write!(
        text,
        "  hash {:016x}; replay: cargo run -p tidemark-simulation --example simulate -- --seed {}{} --trace",
        outcome.hash,
        schedule.seed,
        match schedule.scenario {
            Scenario::AllFaults => "",
            Scenario::BadDisk => " --bad-disk",
            Scenario::Absences => " --absences",
            Scenario::Regions => " --regions",
        }
    );
    text
}
