//! Headlines, bylines, tags and times of publication, as pages write them.
//!
//! Edges store markup in the normal forms of this module, and filters match these forms.

pub mod checkout;
pub mod date;
pub mod headline;
pub mod length;
pub mod names;
pub mod text;

/// Returns true if a list with spaces between its words has this one.
pub fn is_among(words: &str, word: &str) -> bool {
    words.split(' ').any(|each| each == word)
}
