//! Code that the fuzz targets share.
//!
//! Owns: the memory limit, the frames of inputs with several parts, and the processing of blocks and rows.
//! Does not own: assertions that only one target needs.

pub mod counting;
pub mod frames;
pub mod limit;
pub mod pages;
