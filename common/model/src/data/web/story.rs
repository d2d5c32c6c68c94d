//! Headlines, bylines, tags and times of publication, as pages write them.
//!
//! Owns: their normal forms. Edges store markup in these forms, and filters match them.
//! Does not own: finding the texts in markup (`tidemark_edge`), filters (`query::forms`).

pub mod date;
pub mod headline;
pub mod names;
pub mod text;
