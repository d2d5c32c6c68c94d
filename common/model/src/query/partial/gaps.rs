//! Parts of the data that a node could not include in its reply.

use std::collections::BTreeMap;
use tidemark_proto::v1::Cause;

/// Distinct gaps, in the order of their texts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gaps(BTreeMap<String, Cause>);

impl Gaps {
    /// Adds a gap, unless one has the same text.
    pub fn note(&mut self, cause: Cause, text: String) {
        self.0.entry(text).or_insert(cause);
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
            let cause = causes.get(at).and_then(|&cause| Cause::try_from(cause).ok());
            self.note(cause.unwrap_or(Cause::Other), text);
        }
    }

    /// Returns the number of gaps.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if there is no gap.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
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
    fn a_gap_of_two_nodes_is_listed_once_with_its_cause() {
        let mut sent = Gaps::default();
        sent.note(Cause::NotKept, "gone".to_owned());
        let mut gaps = Gaps::default();
        for _ in 0..2 {
            gaps.note_wire(sent.texts(), &sent.wire_causes());
        }
        assert_eq!(gaps.iter().collect::<Vec<_>>(), [(Cause::NotKept, "gone")]);
    }
}
