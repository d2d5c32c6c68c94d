//! Manifest of one backup: the objects that the store had.
//!
//! ```text
//! tidemark backup 1
//! <identity of the store>
//! <checksum> <size> <path>      for each object
//! <checksum of the lines above>
//! ```
//!
//! A stored backup may list some of its objects in a supplement of the same form.

use super::StoredObject;
use crate::site_records::SiteRecord as _;
use crate::store::StoreIdentity;
use crate::store::paths::ObjectPath;
use std::fmt::Write as _;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::Note;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const FOLDER: &str = "backups";
const FIRST_LINE: &str = "tidemark backup 1";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Manifest {
    pub(super) identity: StoreIdentity,
    pub(super) objects: Vec<StoredObject>,
}

/// Returns the path of the manifest of a time. It has no colons, which some file systems refuse.
pub(super) fn path_of(time: EventTime) -> String {
    format!("{FOLDER}/{}", time.to_string().replace(':', "-"))
}

pub(super) fn supplement_path(time: EventTime) -> String {
    format!("{}.more", path_of(time))
}

pub(super) fn is_history_or_note(path: &str) -> bool {
    path.split_once('/').is_some_and(|(folder, _)| folder == Note::FOLDER)
        || path.parse::<ObjectPath>().is_ok()
}

/// Decodes a manifest and encodes it again. Returns the text and the paths of its objects; `None` if it is refused.
#[cfg(feature = "fuzzing")]
pub fn reencode_manifest(bytes: &[u8]) -> Option<(String, Vec<String>)> {
    let manifest = Manifest::decode(bytes)?;
    Some((manifest.encode(), manifest.objects.into_iter().map(|object| object.path).collect()))
}

pub(super) fn time_of(path: &str) -> Option<EventTime> {
    let (day, time) = path.strip_prefix(FOLDER)?.strip_prefix('/')?.split_once('T')?;
    let time = EventTime::parse_rfc3339(&format!("{day}T{}", time.replace('-', ":"))).ok()?;
    (path_of(time) == path).then_some(time)
}

impl Manifest {
    pub(super) fn encode(&self) -> String {
        let mut text = format!("{FIRST_LINE}\n{}", self.identity);
        for StoredObject { path, size_bytes, checksum } in &self.objects {
            let _ = write!(text, "\n{checksum:016x} {size_bytes} {path}");
        }
        format!("{text}\n{:016x}\n", xxh3_64(text.as_bytes()))
    }

    /// Returns `None` if the text is damaged, or of a later format.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (text, checksum) = std::str::from_utf8(bytes).ok()?.trim_end().rsplit_once('\n')?;
        let mut lines = text.lines();
        if u64::from_str_radix(checksum, 16).ok()? != xxh3_64(text.as_bytes()) || lines.next()? != FIRST_LINE
        {
            return None;
        }
        let identity = lines.next()?.parse().ok()?;
        Some(Self { identity, objects: lines.map(decode_object).collect::<Option<_>>()? })
    }
}

fn decode_object(line: &str) -> Option<StoredObject> {
    let (checksum, rest) = line.split_once(' ')?;
    let (size, path) = rest.split_once(' ')?;
    // A restore writes to this path.
    let is_of_store = path.split('/').all(|part| !matches!(part, "" | "." | ".."))
        && !path.contains(char::is_control)
        && path.parse() != Ok(ObjectPath::Identity);
    let checksum = u64::from_str_radix(checksum, 16).ok()?;
    let size_bytes = size.parse().ok()?;
    is_of_store.then(|| StoredObject { path: path.to_owned(), size_bytes, checksum })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(path: &str) -> Manifest {
        Manifest { identity: StoreIdentity::new(7), objects: vec![StoredObject::of(path, b"content")] }
    }

    #[test]
    fn a_manifest_that_is_cut_or_changed_is_refused() {
        let text = manifest("replacements/00000001").encode();
        assert_eq!(Manifest::decode(text.as_bytes()), Some(manifest("replacements/00000001")));
        for length in 0..text.len() - 1 {
            assert_eq!(Manifest::decode(&text.as_bytes()[..length]), None, "{length}");
        }
        assert_eq!(Manifest::decode(text.replace("00000001", "00000002").as_bytes()), None);
        for path in ["../outside", "notes/../../outside", "/etc/outside", "identity"] {
            assert_eq!(Manifest::decode(manifest(path).encode().as_bytes()), None, "{path}");
        }
    }

    #[test]
    fn the_name_of_a_manifest_has_its_time() {
        let time = EventTime::from_unix_ms(1_797_820_200_900);
        assert_eq!(path_of(time), "backups/2026-12-21T02-30-00.9Z");
        assert_eq!(time_of(&path_of(time)), Some(time));
        assert_eq!(time_of("backups/readme"), None);
    }
}
