//! Trace of a simulation.
//!
//! The trace keeps the latest lines, and hashes all of them.

use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Debug, Default)]
pub(crate) struct Trace {
    limit: usize,
    lines: VecDeque<String>,
    hash: u64,
    line: String,
}

impl Trace {
    /// Makes a trace that keeps this number of lines. The hash covers all lines.
    pub(crate) fn keeping(limit: usize) -> Self {
        Self { limit, ..Self::default() }
    }

    pub(crate) fn note(&mut self, now: Duration, what: fmt::Arguments<'_>) {
        self.line.clear();
        let seconds = now.as_secs();
        let micros = now.subsec_micros();
        // Writing to a string does not fail.
        let _ = write!(self.line, "{seconds}.{micros:06} {what}");
        self.hash = xxh3_64_with_seed(self.line.as_bytes(), self.hash);
        if self.limit == 0 {
            return;
        }
        if self.lines.len() == self.limit {
            self.lines.pop_front();
        }
        self.lines.push_back(self.line.clone());
    }

    /// Returns the hash of all lines so far.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(String::as_str)
    }
}
