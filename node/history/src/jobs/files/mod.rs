//! Reads and writes segments for jobs: with retries, within a limit on memory, and without the caches of queries.

pub(crate) mod batches;
pub(crate) mod cold_files;
pub(crate) mod cold_output;
pub(crate) mod inputs;
pub(crate) mod row_files;
pub(crate) mod segment_store;
pub(crate) mod site_events;
pub(crate) mod sums;

pub use segment_store::ObjectError;
