//! Compares Tidemark's numbers with those of another product, per day and page, or of another cluster.
//!
//! The crate opens no files or connections. The caller answers the queries (see `Coordinator`).
//!
//! ```text
//! export.rs ──> rows of the other product ──┐
//! numbers.rs ─> Tidemark's numbers ─────────┴─> comparison.rs: differences and causes ──> report.rs
//!
//! clusters.rs: rows and events of two clusters, and what differs
//! ```
#![forbid(unsafe_code)]

pub mod api;
pub mod clusters;
pub mod comparison;
pub mod export;
mod import;
pub mod numbers;
mod page;
pub mod report;
mod route;
mod upload;
mod zone;

pub use comparison::{Cause, CauseKind, Comparison, Counts, PageDay};
pub use export::{Export, ExportError, Problem};
pub use numbers::{AnswerError, Coordinator, CountedElsewhere, Numbers, NumbersError, Request};
pub use route::CompareRoute;
pub use upload::{MAX_UPLOAD_BYTES, UPLOAD_COLUMNS, to_uploads};
pub use zone::zone_title;
