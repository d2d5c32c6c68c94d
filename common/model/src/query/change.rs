//! Differences between two answers to the same query, and the resume tokens by which a coordinator recognises an earlier answer.
//!
//! A row's key is its time and groups. These are the leading texts of the row, because numbers are never texts. Unchanged rows
//! keep their order, because the order of an answer depends on its rows alone.
//!
//! A token is independent of the coordinator that issued it. It contains digests of the rows, one for each class of row keys. A
//! coordinator compares them with a newer answer, and sends the rows of all classes that differ.

mod encoded;

pub use encoded::{EncodedAnswer, EncodedRows, decode_change, with_facts};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::Message as _;
use std::collections::HashSet;
use std::hash::{Hash, Hasher};
use tidemark_proto::v1;
use v1::value::Kind;
use xxhash_rust::xxh3::xxh3_64;

/// Most classes of rows. A token has 8 bytes for each.
pub const MAX_CLASSES: u32 = 32;

/// Version of the token format. A token of any other version is ignored, and the subscription starts with a full answer.
const TOKEN_VERSION: u8 = 1;
/// Bytes of the version, the number of classes, and the fingerprint.
const TOKEN_HEAD: usize = 10;

/// The change does not fit the answer. Subscribe again without a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the change does not fit the answer: subscribe again")]
pub struct ChangeError;

/// Returns the change from `old` to `new`, two answers to the same query.
pub fn diff(old: &v1::Answer, new: &v1::Answer) -> v1::Change {
    let rows = EncodedRows::new(&new.rows).change_from(&EncodedRows::new(&old.rows));
    v1::Change { facts: new.facts.clone(), ..decode_change(&rows) }
}

/// Applies a change to `answer`.
///
/// # Errors
/// If the change does not fit. The answer is unchanged then.
pub fn apply(answer: &mut v1::Answer, change: v1::Change) -> Result<(), ChangeError> {
    let v1::Change { added, changed, gone: removed, replaced, facts } = change;
    let (classes, class_count) = match &replaced {
        None => (HashSet::new(), 1),
        Some(replaced) if replaced.of == 0 => return Err(ChangeError),
        Some(replaced) => (replaced.classes.iter().copied().collect(), replaced.of),
    };
    let leaving: HashSet<Key<'_>> =
        removed.iter().chain(changed.iter().filter_map(|placed| placed.row.as_ref())).map(Key::of).collect();
    let stays = |row: &&v1::Row| {
        let key = Key::of(row);
        !leaving.contains(&key) && (classes.is_empty() || !classes.contains(&key.class(class_count)))
    };
    let staying: Vec<v1::Row> = answer.rows.iter().filter(stays).cloned().collect();
    let mut placed: Vec<v1::PlacedRow> = added.into_iter().chain(changed).collect();
    placed.sort_by_key(|placed| placed.at);
    let len = staying.len() + placed.len();
    let mut staying = staying.into_iter();
    let mut rows = Vec::with_capacity(len);
    for placed in placed {
        while rows.len() < placed.at as usize {
            rows.push(staying.next().ok_or(ChangeError)?);
        }
        if rows.len() != placed.at as usize {
            return Err(ChangeError);
        }
        rows.push(placed.row.ok_or(ChangeError)?);
    }
    rows.extend(staying);
    answer.rows = rows;
    answer.facts = facts;
    Ok(())
}

/// Hash that identifies a query in tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueryFingerprint(u64);

impl QueryFingerprint {
    /// Hash of the query as it was asked: relative times stay relative.
    pub fn of(query: &v1::Query) -> Self {
        Self(xxh3_64(&query.encode_to_vec()))
    }
}

/// Creates the resume token of an answer.
pub fn token(query: QueryFingerprint, answer: &v1::Answer) -> String {
    EncodedRows::new(&answer.rows).token(query)
}

/// Returns the change from the answer of `token` to `new`, or `None` if the token is invalid or belongs to another query.
pub fn resume(token: &str, query: QueryFingerprint, new: &v1::Answer) -> Option<v1::Change> {
    let rows = EncodedRows::new(&new.rows).resume(token, query)?;
    Some(v1::Change { facts: new.facts.clone(), ..decode_change(&rows) })
}

impl EncodedRows {
    /// Like [`token`].
    pub fn token(&self, query: QueryFingerprint) -> String {
        let class_count = (self.count() as u32).clamp(1, MAX_CLASSES).next_power_of_two();
        let mut bytes = Vec::with_capacity(TOKEN_HEAD + 8 * class_count as usize);
        bytes.extend([TOKEN_VERSION, class_count as u8]);
        for number in std::iter::once(query.0).chain(self.digests(class_count)) {
            bytes.extend(number.to_le_bytes());
        }
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Like [`resume`]. Returns the message `Change`, without facts.
    pub fn resume(&self, token: &str, query: QueryFingerprint) -> Option<Vec<u8>> {
        let bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
        let (head, digests_then) = bytes.split_at_checked(TOKEN_HEAD)?;
        let class_count = u32::from(head[1]);
        let is_of_query = head[0] == TOKEN_VERSION && head[2..] == query.0.to_le_bytes();
        if !is_of_query
            || !MAX_CLASSES.is_multiple_of(class_count)
            || digests_then.len() != 8 * class_count as usize
        {
            return None;
        }
        let pairs = digests_then.as_chunks::<8>().0.iter().zip(self.digests(class_count)).enumerate();
        let differing = pairs.filter(|(_, (then, now))| **then != now.to_le_bytes());
        let classes = differing.map(|(class, _)| class as u32).collect();
        Some(self.replacing(&v1::Replaced { of: class_count, classes }))
    }
}

/// Key of a row: its time and groups.
#[derive(Clone, Copy, PartialEq)]
struct Key<'a>(&'a [v1::Value]);

impl<'a> Key<'a> {
    fn of(row: &'a v1::Row) -> Self {
        let is_text = |value: &v1::Value| matches!(value.kind, Some(Kind::Text(_)));
        let len = row.values.iter().position(|value| !is_text(value)).unwrap_or(row.values.len());
        Self(&row.values[..len])
    }

    fn texts(self) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|value| match &value.kind {
            Some(Kind::Text(text)) => text.as_str(),
            Some(Kind::Integer(_) | Kind::Number(_)) | None => "",
        })
    }

    /// FNV-1a, because it takes five lines in any other language.
    fn class(self, class_count: u32) -> u32 {
        let mut hash = 0x811C_9DC5_u32;
        for text in self.texts() {
            for byte in text.bytes().chain([0x1F]) {
                hash = (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
            }
        }
        hash % class_count
    }
}

// A key contains only texts, for which equality is reflexive.
impl Eq for Key<'_> {}

impl Hash for Key<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for text in self.texts() {
            text.hash(state);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn text(text: &str) -> v1::Value {
        v1::Value { kind: Some(Kind::Text(text.to_owned())) }
    }

    fn row(url: &str, views: Option<u64>) -> v1::Row {
        v1::Row { values: vec![text(url), v1::Value { kind: views.map(Kind::Integer) }] }
    }

    /// Rows in the order of an answer: by number, then by key.
    fn answer(rows: &[(u8, u64)]) -> v1::Answer {
        let distinct: std::collections::BTreeMap<u8, u64> = rows.iter().copied().collect();
        let mut rows: Vec<(u8, u64)> = distinct.into_iter().collect();
        rows.sort_by_key(|&(key, views)| (std::cmp::Reverse(views), key));
        v1::Answer {
            columns: vec!["url".into(), "views".into()],
            facts: Some(v1::Facts { late: rows.len() as u64, ..v1::Facts::default() }),
            rows: rows
                .iter()
                .map(|(key, views)| row(&format!("/{key}"), (*views > 0).then_some(*views)))
                .collect(),
        }
    }

    fn rows() -> impl Strategy<Value = Vec<(u8, u64)>> {
        prop::collection::vec((0..60_u8, 0..4_u64), 0..80)
    }

    proptest! {
        #[test]
        fn all_changes_applied_to_the_first_answer_give_the_last_one(all in prop::collection::vec(rows(), 1..6)) {
            let answers: Vec<v1::Answer> = all.iter().map(|rows| answer(rows)).collect();
            let mut held = answers[0].clone();
            for pair in answers.windows(2) {
                let change = diff(&pair[0], &pair[1]);
                let new_rows = pair[1].rows.iter().filter(|row| !pair[0].rows.contains(row)).count();
                prop_assert_eq!(change.added.len() + change.changed.len(), new_rows);
                apply(&mut held, change).unwrap();
                prop_assert_eq!(&held, &pair[1]);
            }
        }

        #[test]
        fn an_encoded_answer_has_the_same_rows_and_sums(rows in rows()) {
            let answer = answer(&rows);
            let encoded = EncodedAnswer::from(answer.clone());
            let message = encoded.to_message(encoded.facts.clone());
            prop_assert_eq!(&v1::Answer::decode(message.as_slice()).unwrap(), &answer);
            prop_assert_eq!(encoded.decode(), answer);
            let views: u64 = std::collections::BTreeMap::from_iter(rows).values().sum();
            prop_assert_eq!(encoded.column_sum("views"), Some(views as f64));
        }

        #[test]
        fn a_change_also_moves_equal_rows(rows in rows()) {
            let mut held = answer(&rows);
            let mut reversed = held.clone();
            reversed.rows.reverse();
            let change = diff(&held, &reversed);
            apply(&mut held, change).unwrap();
            prop_assert_eq!(held, reversed);
        }

        #[test]
        fn a_token_continues_from_its_answer_to_any_other(then in rows(), now in rows()) {
            let query = QueryFingerprint(7);
            let (mut held, now) = (answer(&then), answer(&now));
            let change = resume(&token(query, &held), query, &now).unwrap();
            prop_assert!(change.added.len() <= now.rows.len());
            apply(&mut held, change).unwrap();
            prop_assert_eq!(held, now);
        }

        #[test]
        fn any_change_is_applied_or_fails_without_effect(
            rows in rows(), at in prop::collection::vec((0..90_u32, any::<bool>()), 0..9), class_count in 0..3_u32,
        ) {
            let before = answer(&rows);
            let placed = |&(at, there): &(u32, bool)| v1::PlacedRow { at, row: there.then(|| row("/x", None)) };
            let change = v1::Change {
                added: at.iter().map(placed).collect(),
                replaced: Some(v1::Replaced { of: class_count, classes: vec![1] }),
                ..v1::Change::default()
            };
            let mut held = before.clone();
            if apply(&mut held, change).is_err() {
                prop_assert_eq!(held, before);
            }
        }

        #[test]
        fn any_text_is_a_token_or_none(text in ".{0,40}", bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            resume(&text, QueryFingerprint(1), &answer(&[(1, 1)]));
            resume(&URL_SAFE_NO_PAD.encode(bytes), QueryFingerprint(1), &answer(&[(1, 1)]));
        }
    }

    #[test]
    fn unchanged_rows_are_not_sent_again() {
        let rows: Vec<(u8, u64)> = (0..200).map(|key| (key, 3)).collect();
        let before = answer(&rows);
        let mut rows_now = rows;
        rows_now[7].1 = 4;
        let now = answer(&rows_now);
        let change = diff(&before, &now);
        assert_eq!((change.added.len(), change.changed.len(), change.gone.len()), (0, 1, 0));
        assert_eq!(change.changed[0].at, 0);

        let resumed = resume(&token(QueryFingerprint(1), &before), QueryFingerprint(1), &now).unwrap();
        assert_eq!(resumed.replaced.unwrap().classes.len(), 1);
        assert!(resumed.added.len() < 20, "{}", resumed.added.len());
    }

    #[test]
    fn a_token_of_another_query_is_ignored() {
        let answer = answer(&[(1, 1)]);
        let query =
            |site: &str| QueryFingerprint::of(&v1::Query { site: site.into(), ..v1::Query::default() });
        let token = token(query("a.com"), &answer);
        assert!(resume(&token, query("a.com"), &answer).is_some());
        assert_eq!(resume(&token, query("b.com"), &answer), None);
        assert_eq!(resume("", query("a.com"), &answer), None);
    }

    #[test]
    fn classes_are_as_published() {
        // FNV-1a of "a" and a byte 0x1f, by another implementation.
        assert_eq!(Key::of(&row("a", None)).class(u32::MAX), 0x3224_DB49);
    }
}
