//! Schema fingerprints: a few bytes that show whether the schemas of two members are compatible.
//!
//! Two schemas are compatible if every name that both have is defined alike. A name that only one of them has is no conflict, so a dimension or a
//! measure can be added member by member.

use crate::data::schema::{MAX_DIMENSIONS, MAX_MEASURES, Schema};
use xxhash_rust::xxh3::xxh3_64;

const MAX_NAMES: usize = MAX_DIMENSIONS + MAX_MEASURES;
const NAME_BYTES: usize = 8;

/// Hashes of the names in a schema and of their definitions.
#[derive(Clone, Debug, Default)]
pub struct SchemaFingerprint {
    /// In ascending order.
    names: Vec<NameHash>,
    /// Definitions in the order of `names`. Known only for this member's own schema; empty for fingerprints from other members.
    definitions: Vec<String>,
}

/// Hashes of a dimension or a measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct NameHash {
    name: u32,
    /// Hash of the whole definition: the name of a dimension, or the text form of a measure.
    definition: u32,
}

/// Two fingerprints are equal if their hashes are. The definitions do not matter.
impl PartialEq for SchemaFingerprint {
    fn eq(&self, other: &Self) -> bool {
        self.names == other.names
    }
}

impl Eq for SchemaFingerprint {}

impl Schema {
    /// Returns the fingerprint that members of a cluster compare.
    pub fn fingerprint(&self) -> SchemaFingerprint {
        SchemaFingerprint::of(self)
    }
}

impl SchemaFingerprint {
    fn of(schema: &Schema) -> Self {
        let dimensions = schema.dimensions().iter().map(|name| (name.as_str(), name.clone()));
        let measures = schema.measures().iter().map(|measure| (measure.name.as_str(), measure.to_string()));
        let mut all: Vec<(NameHash, String)> = dimensions
            .chain(measures)
            .map(|(name, definition)| {
                (NameHash { name: hash(name), definition: hash(&definition) }, definition)
            })
            .collect();
        all.sort_unstable();
        let (names, definitions) = all.into_iter().unzip();
        Self { names, definitions }
    }

    /// Encodes the fingerprint, in eight bytes per name.
    pub fn to_bytes(&self) -> Vec<u8> {
        let names = self.names.iter();
        names.flat_map(|named| [named.name.to_le_bytes(), named.definition.to_le_bytes()].concat()).collect()
    }

    /// Decodes a fingerprint. `None` if the bytes are malformed, or have too many names.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (chunks, rest) = bytes.as_chunks::<NAME_BYTES>();
        let names = chunks.iter().map(|chunk| {
            let [n0, n1, n2, n3, d0, d1, d2, d3] = *chunk;
            let name = [n0, n1, n2, n3];
            let definition = [d0, d1, d2, d3];
            NameHash { name: u32::from_le_bytes(name), definition: u32::from_le_bytes(definition) }
        });
        let names: Vec<NameHash> = names.collect();
        let possible = rest.is_empty() && (1..=MAX_NAMES).contains(&names.len()) && names.is_sorted();
        possible.then_some(Self { names, definitions: Vec::new() })
    }

    /// Returns a 64-bit hash of the fingerprint.
    pub fn digest(&self) -> u64 {
        xxh3_64(&self.to_bytes())
    }

    /// Returns this schema's definition of the first name that the other schema defines differently. The definition is empty if this fingerprint came
    /// from another member. `None` if the schemas are compatible.
    pub fn conflict(&self, other: &Self) -> Option<&str> {
        self.first_conflict(other).map(|at| self.definitions.get(at).map_or("", String::as_str))
    }

    fn first_conflict(&self, other: &Self) -> Option<usize> {
        self.names.iter().position(|named| {
            let is_known = other.names.iter().any(|theirs| theirs.name == named.name);
            // Two names of one schema can have the same hash. A match of one of them must not hide or cause a conflict of the other.
            is_known && !other.names.contains(named) && !self.has_shared_collision(other, *named)
        })
    }

    /// Returns true if another name with the same hash is in both.
    fn has_shared_collision(&self, other: &Self, named: NameHash) -> bool {
        self.names.iter().any(|other_name| other_name.name == named.name && other.names.contains(other_name))
    }
}

fn hash(text: &str) -> u32 {
    xxh3_64(text.as_bytes()) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::Measure;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn schema(dimensions: &[&str], measures: &[&str]) -> Schema {
        let measures = measures.iter().map(|line| line.parse::<Measure>().unwrap()).collect();
        Schema::new(dimensions.iter().map(ToString::to_string).collect(), measures).unwrap()
    }

    #[test]
    fn a_name_of_only_one_schema_is_no_conflict() {
        let old = schema(&["country"], &["views=count(view)"]).fingerprint();
        let new = schema(&["colour", "country"], &["likes=count(like)", "views=count(view)"]).fingerprint();
        assert!(old.conflict(&new).is_none() && new.conflict(&old).is_none());
        assert_ne!((&old, old.digest()), (&new, new.digest()));
    }

    #[test]
    fn the_order_of_names_makes_no_difference() {
        let one = schema(&["a", "b"], &["x=count(x)", "y=count(y)"]).fingerprint();
        let other = schema(&["b", "a"], &["y=count(y)", "x=count(x)"]).fingerprint();
        assert_eq!((&one, one.digest()), (&other, other.digest()));
    }

    #[test]
    fn a_conflict_is_shown_as_the_own_schema_defines_it() {
        let ours = schema(&["country"], &["likes=count(like)"]).fingerprint();
        for theirs in [
            schema(&["country"], &["likes=count(love)"]),
            schema(&["likes"], &["views=count(view)"]),
            schema(&[], &["likes=sum(like)"]),
        ] {
            let theirs = SchemaFingerprint::from_bytes(&theirs.fingerprint().to_bytes()).unwrap();
            assert_eq!(ours.conflict(&theirs), Some("likes=count(like)"));
            assert_eq!(theirs.conflict(&ours), Some(""));
        }
    }

    #[test]
    fn the_largest_schema_takes_1024_bytes_and_more_names_are_refused() {
        let dimensions: Vec<String> = (0..MAX_DIMENSIONS).map(|at| format!("d{at}")).collect();
        let measures = (0..MAX_MEASURES).map(|at| format!("m{at}=count()").parse().unwrap());
        let mut bytes = Schema::new(dimensions, measures.collect()).unwrap().fingerprint().to_bytes();
        assert_eq!(bytes.len(), 1024);
        assert!(SchemaFingerprint::from_bytes(&bytes).is_some());
        bytes.extend([255; 8]);
        assert_eq!(SchemaFingerprint::from_bytes(&bytes), None);
    }

    prop_compose! {
        /// Up to eight names, each with one of three meanings.
        fn any_meanings()(
            meanings in proptest::collection::btree_map(0_u8..8, 0_u8..3, 1..8),
        ) -> BTreeMap<u8, u8> {
            meanings
        }
    }

    fn fingerprint_of(meanings: &BTreeMap<u8, u8>) -> SchemaFingerprint {
        let dimensions = meanings.iter().filter(|(_, meaning)| **meaning == 0);
        let measures = meanings.iter().filter(|(_, meaning)| **meaning > 0);
        let measures = measures.map(|(name, meaning)| format!("n{name}=count(k{meaning})").parse().unwrap());
        let measures = measures.chain(["views=count(view)".parse().unwrap()]).collect();
        Schema::new(dimensions.map(|(name, _)| format!("n{name}")).collect(), measures).unwrap().fingerprint()
    }

    proptest! {
        #[test]
        fn schemas_are_compatible_if_no_common_name_differs(a in any_meanings(), b in any_meanings()) {
            let differ = a.iter().any(|(name, meaning)| b.get(name).is_some_and(|theirs| theirs != meaning));
            prop_assert_eq!(fingerprint_of(&a).conflict(&fingerprint_of(&b)).is_some(), differ);
            prop_assert_eq!(fingerprint_of(&b).conflict(&fingerprint_of(&a)).is_some(), differ);
        }

        #[test]
        fn a_fingerprint_reads_back_from_its_bytes(meanings in any_meanings()) {
            let fingerprint = fingerprint_of(&meanings);
            prop_assert_eq!(SchemaFingerprint::from_bytes(&fingerprint.to_bytes()), Some(fingerprint));
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..800)) {
            if let Some(fingerprint) = SchemaFingerprint::from_bytes(&bytes) {
                prop_assert_eq!(fingerprint.to_bytes(), bytes);
            }
        }
    }
}
