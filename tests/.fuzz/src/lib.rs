//! Code that the fuzz targets share.

pub mod counting;
pub mod frames;
pub mod limit;
pub mod pages;
