//! Tests of history, in one program. A separate program takes half a minute to build.

mod records;
#[path = "support/world.rs"]
mod world;

mod catalog;
mod convert;
mod format;
mod jobs;
mod reader;
mod store;
