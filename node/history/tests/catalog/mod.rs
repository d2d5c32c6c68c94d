//! Commits and replacements, as writers create them and readers combine them.

mod commits;
mod model;
mod reading;
