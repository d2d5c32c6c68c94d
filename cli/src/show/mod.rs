//! Output for people.

pub(crate) mod answer;
pub(crate) mod facts;
pub(crate) mod grid;
pub(crate) mod number;
pub(crate) mod plan;
