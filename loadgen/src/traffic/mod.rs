//! Generator of made-up traffic, without I/O or a clock.
//!
//! ```text
//! profile ────────────┐              ┌── views: independent, by number ───> events of a load test
//!                     ├─> audience ──┤
//! newspaper::profile ─┘              └── newspaper: visits, by time ──┬───> events of the demo
//!                                                                     └───> access_log: lines of the sample log
//! ```
//!
//! Every profile draws its readers from an `audience`. A load test sends at the times of its schedule and from many tasks, so each of its
//! views is a function of a number. A newspaper has a rhythm of its own, and each page of a visit follows from the previous one.
//! For a load test with stories, `publishers` makes the events of visits as a function of a number, too. The demo's `shop` stands alone.

pub mod access_log;
pub(crate) mod audience;
pub mod newspaper;
pub mod profile;
mod publishers;
pub(crate) mod random;
pub mod shop;
pub(crate) mod views;

use bytes::Bytes;
use tidemark_proto::v1::event::{DimensionsEntry, ValuesEntry};

fn dimension(name: &'static str, value: impl Into<Bytes>) -> DimensionsEntry {
    DimensionsEntry { key: name.into(), value: value.into() }
}

fn value(name: &'static str, value: i64) -> ValuesEntry {
    ValuesEntry { key: name.into(), value }
}

/// Returns a generated text. All of them are made of strings, so they are valid UTF-8.
pub(crate) fn text(bytes: &Bytes) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}
