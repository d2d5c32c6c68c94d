//! Envelope of small records: commits, replacements, coverage, cluster facts.
//!
//! ```text
//! "TMRK"  version: u8  kind: u8  length: u32  checksum: u64  message
//! ```
//! Numbers are little-endian, the length is that of the message in bytes, the checksum its xxh3-64.

use bytes::Bytes;
use prost::Message;
use std::fmt;
use xxhash_rust::xxh3::xxh3_64;

const MAGIC: &[u8; 4] = b"TMRK";
const HEADER_BYTES: usize = 18;

/// Kind of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum RecordKind {
    /// A `Commit`.
    Commit = 1,
    /// A `Replacement`.
    Replacement = 2,
    /// A `DayCoverage`.
    Coverage = 3,
    /// Facts that all members agree on.
    Cluster = 4,
    /// Settings of a node that shape stored data.
    Rules = 5,
}

impl RecordKind {
    /// Returns the version in which records of this kind are written. A program refuses a version that it does not know.
    const fn version(self) -> u8 {
        match self {
            Self::Coverage | Self::Rules => 1,
            Self::Commit | Self::Replacement => 2,
            Self::Cluster => 3,
        }
    }
}

impl fmt::Display for RecordKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Commit => "commit",
            Self::Replacement => "replacement",
            Self::Coverage => "coverage",
            Self::Cluster => "cluster",
            Self::Rules => "record of rules",
        })
    }
}

/// Object that is not the expected record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path} {fault}")]
pub struct RecordError {
    /// Path of the object.
    pub path: String,
    /// Fault of the object.
    pub fault: RecordFault,
}

/// Fault of a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordFault {
    /// Another program wrote the object, or its beginning is lost. Restore it, or rebuild its day.
    #[error("is not a record of tidemark: restore it, or rebuild its day")]
    NotARecord,
    /// Restore it, or rebuild its day.
    #[error("is cut off after {found} of {expected} bytes: restore it, or rebuild its day")]
    Truncated {
        /// Expected size in bytes.
        expected: u64,
        /// Actual size in bytes.
        found: u64,
    },
    /// Restore it, or rebuild its day.
    #[error("has {extra} bytes after its end: restore it, or rebuild its day")]
    TooLong {
        /// Number of surplus bytes.
        extra: u64,
    },
    /// Restore it, or rebuild its day.
    #[error("is damaged (its checksum does not match): restore it, or rebuild its day")]
    Checksum,
    /// A newer member is in the cluster. Update this one.
    #[error("has version {found}, which is too new: update tidemark here")]
    NewerVersion {
        /// Version of the record.
        found: u8,
    },
    /// Another record is in its place.
    #[error("is of kind {found}, not a {expected}: restore it, or rebuild its day")]
    OtherKind {
        /// Expected kind.
        expected: RecordKind,
        /// Number of the actual kind.
        found: u8,
    },
    /// A member with a defect or another program wrote the record.
    #[error("is invalid: {0}")]
    Invalid(String),
}

impl RecordFault {
    /// Adds the path of the object.
    pub fn at(self, path: impl fmt::Display) -> RecordError {
        RecordError { path: path.to_string(), fault: self }
    }
}

/// Encodes a message as a record.
pub fn encode(kind: RecordKind, message: &impl Message) -> Bytes {
    let payload = message.encode_to_vec();
    let mut record = Vec::with_capacity(HEADER_BYTES + payload.len());
    record.extend_from_slice(MAGIC);
    record.extend([kind.version(), kind as u8]);
    record.extend((payload.len() as u32).to_le_bytes());
    record.extend(xxh3_64(&payload).to_le_bytes());
    record.extend(payload);
    record.into()
}

/// Decodes the message of a record.
///
/// # Errors
/// If the bytes are not a valid record of this kind.
pub fn decode<M: Message + Default>(kind: RecordKind, bytes: &[u8]) -> Result<M, RecordFault> {
    let payload = payload(kind, bytes)?;
    M::decode(payload).map_err(|error| RecordFault::Invalid(error.to_string()))
}

fn payload(kind: RecordKind, bytes: &[u8]) -> Result<&[u8], RecordFault> {
    // A truncated record still shows a part of the magic.
    let shown = bytes.len().min(MAGIC.len());
    if bytes[..shown] != MAGIC[..shown] {
        return Err(RecordFault::NotARecord);
    }
    let actual = bytes.len() as u64;
    let Some((header, payload)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return Err(RecordFault::Truncated { expected: HEADER_BYTES as u64, found: actual });
    };
    let &[_, _, _, _, version, found_kind, l0, l1, l2, l3, ref checksum @ ..] = header;
    match version {
        0 => return Err(RecordFault::NotARecord),
        newer if newer > kind.version() => return Err(RecordFault::NewerVersion { found: newer }),
        _ => {}
    }
    if found_kind != kind as u8 {
        return Err(RecordFault::OtherKind { expected: kind, found: found_kind });
    }
    let expected = u64::from(u32::from_le_bytes([l0, l1, l2, l3])) + HEADER_BYTES as u64;
    match expected.cmp(&actual) {
        std::cmp::Ordering::Greater => return Err(RecordFault::Truncated { expected, found: actual }),
        std::cmp::Ordering::Less => return Err(RecordFault::TooLong { extra: actual - expected }),
        std::cmp::Ordering::Equal => {}
    }
    if xxh3_64(payload) == u64::from_le_bytes(*checksum) { Ok(payload) } else { Err(RecordFault::Checksum) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use tidemark_proto::v1;

    fn record() -> Bytes {
        let commit = v1::Commit { writer: "n1".into(), attempt: 7, ..v1::Commit::default() };
        encode(RecordKind::Commit, &commit)
    }

    fn fault(bytes: &[u8]) -> RecordFault {
        decode::<v1::Commit>(RecordKind::Commit, bytes).unwrap_err()
    }

    #[test]
    fn a_record_is_read_back_as_it_was_written() {
        let decoded: v1::Commit = decode(RecordKind::Commit, &record()).unwrap();
        assert_eq!((decoded.writer.as_str(), decoded.attempt), ("n1", 7));
    }

    #[test]
    fn each_fault_of_a_record_has_its_own_error() {
        let record = record();
        assert_eq!(fault(b"PAR1 and so on"), RecordFault::NotARecord);
        assert!(matches!(fault(b""), RecordFault::Truncated { found: 0, .. }));
        assert!(matches!(fault(&record[..record.len() - 1]), RecordFault::Truncated { .. }));
        assert_eq!(fault(&[&record[..], b"x"].concat()), RecordFault::TooLong { extra: 1 });
        let other = encode(RecordKind::Replacement, &v1::Replacement::default());
        assert_eq!(fault(&other), RecordFault::OtherKind { expected: RecordKind::Commit, found: 2 });
        let mut newer = record.to_vec();
        newer[4] = 4;
        assert_eq!(fault(&newer), RecordFault::NewerVersion { found: 4 });
        let error = fault(&newer).at("commits/2026-11-22/10-05/00000001").to_string();
        assert!(error.starts_with("commits/2026-11-22/10-05/00000001 has version 4"), "{error}");
    }

    proptest! {
        #[test]
        fn a_record_with_a_flipped_bit_is_refused(at in any::<prop::sample::Index>(), bit in 0..8_u32) {
            let mut bytes = record().to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= 1 << bit;
            fault(&bytes);
        }

        #[test]
        fn a_record_cut_off_anywhere_is_called_cut_off(at in any::<prop::sample::Index>()) {
            let bytes = record();
            let cut = fault(&bytes[..at.index(bytes.len())]);
            prop_assert!(matches!(cut, RecordFault::Truncated { .. }), "{:?}", cut);
        }

        #[test]
        fn any_bytes_are_a_record_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = decode::<v1::Commit>(RecordKind::Commit, &bytes);
            let record = [&record()[..HEADER_BYTES], &bytes].concat();
            let _ = decode::<v1::Commit>(RecordKind::Commit, &record);
        }
    }
}
