//! Clusters that live through months and years of ordinary use, beside a plain model of their answers. README.md explains the files.
//!
//! `TIDEMARK_LIFE_FIRST` and `TIDEMARK_LIFE_SEEDS` choose the seeds. `TIDEMARK_LIFE_WITHOUT` names operations and quirks to leave out.
#![allow(clippy::unwrap_used, reason = "a test")]

mod asking;
mod calendar;
mod cluster;
mod commands;
mod comparison;
mod corrections;
mod dice;
mod doors;
mod logs;
mod measures;
mod members;
mod model;
mod operations;
mod question;
mod readers;
mod schedule;
mod sending;
mod settings;
mod store_requests;
mod stories;
mod traffic;

use crate::common::runs::{jobs, number, say};
use operations::Life;
use schedule::Schedule;
use std::time::Instant;
use tidemark_simulation::repeatable;
use tidemark_simulation::seeds::run_seeds;

/// Result of a step. The error describes the broken promise.
type Checked<T = ()> = Result<T, String>;

#[test]
fn complete_answers_are_right_through_months_of_ordinary_use() {
    let first = number("TIDEMARK_LIFE_FIRST", 1);
    let seeds = first..first + number("TIDEMARK_LIFE_SEEDS", 3);
    let without = std::env::var("TIDEMARK_LIFE_WITHOUT").unwrap_or_default();
    let mut failed = Vec::new();
    run_seeds(
        seeds,
        jobs(),
        |seed| live(&Schedule::draw(seed, &without)),
        |seed, outcome| {
            match outcome {
                Ok(summary) => say(&format!("seed {seed}: {summary}")),
                Err(report) => {
                    say(&format!("{report}\nrepeat: {}\n", command(seed, &without)));
                    failed.push(seed);
                }
            }
            true
        },
    );
    failed.sort_unstable();
    assert!(failed.is_empty(), "seeds {failed:?} have failed; see above how to repeat them");
}

#[test]
fn a_day_with_only_an_erased_site_stays_complete_in_its_month() {
    live(&Schedule::draw(5, "")).unwrap();
}

#[test]
fn a_hidden_event_that_arrives_later_stays_out_of_a_live_answer() {
    live(&Schedule::draw(10, "")).unwrap();
}

/// Runs a schedule. Returns a summary, or the diary up to the failure.
fn live(schedule: &Schedule) -> Checked<String> {
    repeatable(schedule.seed, || {
        let began = Instant::now();
        let mut life = Life::new(schedule);
        match life.run() {
            Ok(()) => Ok(format!("{}, in {:.1} s", life.summary(), began.elapsed().as_secs_f64())),
            Err(failure) => {
                Err(format!("{}\nseed {} FAILED: {failure}", life.cluster.diary(), schedule.seed))
            }
        }
    })
}

fn command(seed: u64, without: &str) -> String {
    let without =
        if without.is_empty() { String::new() } else { format!(" TIDEMARK_LIFE_WITHOUT={without}") };
    format!(
        "TIDEMARK_LIFE_FIRST={seed} TIDEMARK_LIFE_SEEDS=1{without} cargo test -p tidemark-simulation --test all life::complete_answers"
    )
}
