//! Other programs and languages as clients of a cluster and readers of its store.

mod duckdb;
mod examples;
