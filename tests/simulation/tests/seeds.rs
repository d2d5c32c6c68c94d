//! Simulates whole clusters: each seed has a schedule of faults, after which all counts must be correct.
//!
//! `TIDEMARK_SIM_FIRST` and `TIDEMARK_SIM_SEEDS` choose the seeds; `tests/long` runs hundreds, and names the first test.
#![allow(clippy::unwrap_used, reason = "a test")]

use crate::common::runs::{jobs, number, say};
use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};
use tidemark_simulation::cluster::{Fault, Options, Schedule, Step, simulate};
use tidemark_simulation::seeds::{report, run_seeds};

#[test]
fn every_acknowledged_event_counts_once_after_all_faults() {
    let first = number("TIDEMARK_SIM_FIRST", 1);
    add_up(Schedule::of, first..first + number("TIDEMARK_SIM_SEEDS", 6));
}

#[test]
fn one_full_slow_stalled_dead_or_lost_disk_costs_no_acknowledged_event() {
    // A seed for each kind of bad disk, and two that found defects; `simulate --bad-disk` runs more.
    for seeds in [1..6, 11..12, 170..171] {
        add_up(Schedule::with_bad_disk, seeds);
    }
}

#[test]
fn a_complete_answer_has_every_event_while_nodes_return_without_the_others() {
    // `simulate --absences` runs more.
    add_up(Schedule::with_absences, 1..5);
}

#[test]
fn every_acknowledged_event_counts_once_in_each_of_two_regions() {
    // `simulate --regions` runs more.
    add_up(Schedule::with_regions, 1..3);
}

#[test]
fn orders_count_once_while_the_only_two_nodes_cannot_reach_each_other() {
    let schedule = |seed| Schedule {
        nodes: 2,
        joining: 0,
        replication: 2,
        steps: vec![Step { at: Duration::from_secs(5), what: Fault::CutFromMembers(0) }],
        heals_at: Duration::from_secs(25),
        ..Schedule::of(seed)
    };
    add_up(schedule, 1..3);
}

#[test]
#[ignore = "takes minutes: `tests/long` runs it"]
fn further_seeds_of_bad_disks_absences_and_regions_find_nothing() {
    add_up(Schedule::with_bad_disk, 6..11);
    add_up(Schedule::with_absences, 5..13);
    add_up(Schedule::with_regions, 3..5);
}

/// Simulates the schedules of these seeds, and checks that none fails.
fn add_up(schedule_of: fn(u64) -> Schedule, seeds: Range<u64>) {
    let first = seeds.start;
    let count = seeds.end - seeds.start;
    let began = Instant::now();
    let mut done = 0;
    let mut merges = 0;
    let mut failed = Vec::new();
    let mut simulated = Duration::ZERO;
    let run = |seed| {
        let schedule = schedule_of(seed);
        let outcome = simulate(&schedule, Options::default());
        (schedule, outcome)
    };
    run_seeds(seeds, jobs(), run, |seed, (schedule, outcome)| {
        done += 1;
        merges += outcome.merges;
        simulated += outcome.simulated;
        if !outcome.violations.is_empty() {
            say(&report(&schedule, &outcome, false));
            failed.push(seed);
        }
        if done % 25 == 0 || done == count {
            say(&format!(
                "simulated {done} of {count} seeds from {first} on, {:.0} s of clusters with {merges} merges in {:.0} s",
                simulated.as_secs_f64(),
                began.elapsed().as_secs_f64()
            ));
        }
        true
    });
    failed.sort_unstable();
    assert_eq!(failed, Vec::<u64>::new(), "these seeds found something; see above how to replay them");
    assert!(merges > 0 || count == 1, "no seed has covered the merge");
}

/// Environment variable with the seed whose trace this process must print, for the test below.
const TRACED_SEED: &str = "TIDEMARK_SIM_TRACED_SEED";

/// Runs each simulation in a process of its own: after other seeds, a process may continue differently, for a reason that is not known.
#[test]
#[allow(clippy::print_stdout, reason = "another process reads it")]
fn the_same_seed_gives_the_same_trace_in_a_new_process() {
    if std::env::var_os(TRACED_SEED).is_some() {
        let schedule = Schedule::of(number(TRACED_SEED, 1));
        let options = Options { trace_lines: Some(10_000_000) };
        return println!("{}", report(&schedule, &simulate(&schedule, options), true));
    }
    for seed in ["3", "8"] {
        let traces = [(); 2].map(|()| {
            let mut simulate = Command::new(std::env::current_exe().unwrap());
            simulate.args([
                "--exact",
                "seeds::the_same_seed_gives_the_same_trace_in_a_new_process",
                "--nocapture",
            ]);
            let output = simulate.env(TRACED_SEED, seed).output().unwrap();
            assert!(output.status.success(), "seed {seed}: {}", String::from_utf8_lossy(&output.stderr));
            let text = String::from_utf8(output.stdout).unwrap();
            // The test runner's own lines tell how long the run takes.
            text.lines().filter(|line| !line.starts_with("test ")).map(str::to_owned).collect::<Vec<String>>()
        });
        assert!(traces[0].len() > 1_000, "seed {seed}: {:?}", traces[0].last());
        let different = std::iter::zip(&traces[0], &traces[1]).find(|(one, other)| one != other);
        assert!(traces[0] == traces[1], "seed {seed}: {different:?}");
    }
}
