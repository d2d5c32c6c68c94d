//! Tests of shared links.
