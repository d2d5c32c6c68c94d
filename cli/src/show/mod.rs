//! Output for people.
//!
//! Owns: the format of numbers, tables and facts.
//! Does not own: writing to the terminal (`output`), output for programs (`--json`).

pub(crate) mod answer;
pub(crate) mod facts;
pub(crate) mod grid;
pub(crate) mod number;
pub(crate) mod plan;
