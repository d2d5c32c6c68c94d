//! Parts of the data that a node could not include in its reply.
//!
//! Owns: the cause of each text, and their encoding.
//! Does not own: the limit of an answer (`facts`).

use std::collections::BTreeMap;
use tidemark_proto::v1::Cause;

/// Distinct gaps, in the order of their texts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps(BTreeMap<String, Cause>);

impl Gaps {
    /// Adds a gap. If an old and a new node report the same text, the cause that the new one knows stays.
    pub fn note(&mut self, cause: Cause, text: String) {
        let noted = self.0.entry(text).or_insert(cause);
        if *noted == Cause::Other {
            *noted = cause;
        }
    }

    /// Adds gaps with a common cause.
    pub fn note_all(&mut self, cause: Cause, texts: impl IntoIterator<Item = String>) {
        for text in texts {
            self.note(cause, text);
        }
    }

    /// Adds the fields `gaps` and `gap_causes` of a reply.
    pub fn note_wire(&mut self, texts: Vec<String>, causes: &[i32]) {
        for (at, text) in texts.into_iter().enumerate() {
            self.note(Cause::from_wire(causes.get(at).copied().unwrap_or_default(), &text), text);
        }
    }

    /// Returns each gap with its cause.
    pub fn iter(&self) -> impl Iterator<Item = (Cause, &str)> {
        self.0.iter().map(|(text, &cause)| (cause, text.as_str()))
    }

    /// Returns the field `gaps` of a reply.
    pub fn texts(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    /// Returns the field `gap_causes` of a reply.
    pub fn wire_causes(&self) -> Vec<i32> {
        self.0.values().map(|&cause| cause.into()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_of_an_old_and_a_new_node_is_listed_once_with_its_cause() {
        let old: &[i32] = &[];
        let new: &[i32] = &[Cause::NotKept.into()];
        for replies in [[old, new], [new, old]] {
            let mut gaps = Gaps::default();
            for causes in replies {
                gaps.note_wire(vec!["gone".to_owned()], causes);
            }
            assert_eq!(gaps.iter().collect::<Vec<_>>(), [(Cause::NotKept, "gone")]);
        }
    }
}
