//! Simulated clusters: nodes, coordinators and producers, injected faults, and checks.
//!
//! ```text
//! schedule.rs ── faults and their times ──> run.rs ──> members.rs: nodes and coordinators on hosts
//!                                       │  ├────> load.rs: producers ──> tracker.rs <── probe.rs: queries
//!                                       │  └────> finish.rs: final checks
//!                                       └── faults.rs: applies faults to the world
//! ```
//!
//! Simulated producers have no spool, because its journal needs a thread of its own.

mod faults;
mod finish;
mod load;
mod members;
mod probe;
mod query;
mod run;
mod schedule;
mod shop;
mod tracker;

pub use run::{Options, Outcome, simulate};
pub use schedule::{Fault, Scenario, Schedule, Step};
