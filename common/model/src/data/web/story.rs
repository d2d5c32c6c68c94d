//! Headlines, bylines, tags and times of publication, as pages write them.
//!
//! Edges store markup in the normal forms of this module, and filters match these forms.

pub mod date;
pub mod headline;
pub mod names;
pub mod text;
