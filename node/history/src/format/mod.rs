//! Bytes of stored objects: segments, cold tables and small records.

pub mod cold;
pub mod day_rows;
pub mod packed;
pub mod record;
pub mod segment;
