//! Load generator: realistic traffic by a schedule, measured from the time at which each event was due, and verified against the cluster's
//! counts.
//!
//! ```text
//! traffic ───┐
//! schedule ──┴─> batch ──> sender (one per producer) ──> nodes          ┌─> sent ──> check ──> verdict
//!                          queries ──> coordinator           recorder ──┴─> stats ──> report
//! ```
//!
//! [`run`](run::run) connects all parts. [`traffic`](crate::traffic) decides the events and `schedule` their times; neither has I/O or a clock.

mod batch;
pub mod check;
pub mod failures;
mod options;
mod queries;
mod recorder;
pub mod report;
mod rows;
pub mod run;
pub mod schedule;
mod scopes;
pub mod search;
mod sender;
mod sent;
pub mod stats;
mod ticks;
