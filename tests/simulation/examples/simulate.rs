//! `simulate`: runs simulated clusters by seed.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command line program")]

use clap::Parser;
use std::io::Write as _;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tidemark_simulation::cluster::{Options, Outcome, Schedule, simulate};
use tidemark_simulation::seeds::{find, run_seeds};

/// Simulate whole clusters: inject random faults under load, heal everything, and check all counts
#[derive(Debug, Parser)]
struct Flags {
    /// Number of seeds
    #[arg(long, default_value_t = 200)]
    seeds: u64,

    /// First seed
    #[arg(long, default_value_t = 1)]
    first: u64,

    /// Run this seed only
    #[arg(long)]
    seed: Option<u64>,

    /// Give one node of each cluster a bad disk, instead of faults of all kinds
    #[arg(long)]
    bad_disk: bool,

    /// Let nodes return while others are away, instead of faults of all kinds
    #[arg(long, conflicts_with = "bad_disk")]
    absences: bool,

    /// Simulate two regions, with faults of all kinds and those of whole regions
    #[arg(long, conflicts_with_all = ["bad_disk", "absences"])]
    regions: bool,

    /// Print the schedule and the trace of each seed
    #[arg(long)]
    trace: bool,

    /// Number of simulations at a time; by default the number of processors
    #[arg(long)]
    jobs: Option<NonZeroUsize>,

    /// Stop at the first seed that fails, and print its violation. Succeed only if there is one
    #[arg(long)]
    find: bool,
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    let jobs = flags.jobs.or_else(|| std::thread::available_parallelism().ok()).unwrap_or(NonZeroUsize::MIN);
    let (first, seeds) = flags.seed.map_or((flags.first, flags.seeds), |seed| (seed, 1));
    let schedule_of = match flags {
        Flags { bad_disk: true, .. } => Schedule::with_bad_disk,
        Flags { absences: true, .. } => Schedule::with_absences,
        Flags { regions: true, .. } => Schedule::with_regions,
        _ => Schedule::of,
    };
    if flags.find {
        let Some((seed, violation)) = find(first..first + seeds, jobs, schedule_of) else {
            println!("not found within {seeds} seeds");
            return ExitCode::FAILURE;
        };
        println!("found by seed {seed}: {violation}");
        return ExitCode::SUCCESS;
    }
    let options = Options { trace_lines: flags.trace.then_some(10_000_000) };
    let began = Instant::now();
    let mut failed = Vec::new();
    let mut simulated = Duration::ZERO;
    let mut events = 0;
    run_seeds(
        first..first + seeds,
        jobs,
        |seed| {
            let schedule = schedule_of(seed);
            let outcome = simulate(&schedule, options);
            (schedule, outcome)
        },
        |seed, (schedule, outcome)| {
            simulated += outcome.simulated;
            events += outcome.events;
            print_result(&schedule, &outcome, flags.trace);
            if !outcome.violations.is_empty() {
                failed.push(seed);
            }
            true
        },
    );
    let took = began.elapsed().as_secs_f64();
    failed.sort_unstable();
    println!(
        "{seeds} seeds, {} failed {failed:?}: {took:.1} s, {:.0} seeds a minute, {:.0} simulated seconds a second, {events} events",
        failed.len(),
        seeds as f64 / took * 60.0,
        simulated.as_secs_f64() / took,
    );
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn print_result(schedule: &Schedule, outcome: &Outcome, with_trace: bool) {
    let mut out = std::io::stdout().lock();
    // The reader may have closed the pipe.
    let _ = if with_trace || !outcome.violations.is_empty() {
        writeln!(out, "{}", tidemark_simulation::seeds::report(schedule, outcome, with_trace))
    } else {
        writeln!(
            out,
            "seed {}: passed, {} events, {} answers, {} of them checked for completeness, {:.0} s in {:.1} s",
            schedule.seed,
            outcome.events,
            outcome.answers.0,
            outcome.answers.1,
            outcome.simulated.as_secs_f64(),
            outcome.took.as_secs_f64()
        )
    };
}
