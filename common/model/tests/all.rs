//! Tests of the public interface, in one program.

mod common;

mod active;
mod answers;
mod blocks;
mod changes;
mod groups;
mod history;
mod hot_keys;
mod local_steps;
mod pages;
mod totals;
mod versus;
mod visit_cost;
mod whole_sites;
