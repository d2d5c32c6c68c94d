//! Remedies for the errors of clouds and file systems.

use super::error::refused_status;
use std::error::Error;
use std::io::{self, ErrorKind};

const ARCHIVED: &str =
    "the object is archived: restore it from the archive, and exclude this location from lifecycle rules";
const CHECKSUM: &str = "the store demands a checksum, as with Object Lock, and does not accept this one: set \
    AWS_CHECKSUM_ALGORITHM to sha256 or crc64nvme, or use a bucket without default retention";
const IMMUTABLE: &str = "a retention policy forbids changes: protect the bucket with versions instead";
const READ_ONLY: &str =
    "mount the folder writable; under systemd, add it to ReadWritePaths= with `systemctl edit tidemark-node`";
const NOT_PERMITTED: &str =
    "give the folder and its files to the user of this process; under systemd, it must be outside of /home";

/// Returns the remedy for an error of a store, if its cause is known.
pub(super) fn for_store(error: &object_store::Error) -> Option<&'static str> {
    if is_archived(error) {
        return Some(ARCHIVED);
    }
    if demands_checksum(error) {
        return Some(CHECKSUM);
    }
    // Codes of Google and Azure.
    if mentions(error, &["retentionpolicynotmet", "blobimmutabledueto"]) {
        return Some(IMMUTABLE);
    }
    // A firewall, too, causes "permission denied".
    if !matches!(error, object_store::Error::Generic { store: "LocalFileSystem", .. }) {
        return None;
    }
    let mut causes = std::iter::successors(error.source(), |&error| error.source());
    causes.find_map(|cause| for_folder(cause.downcast_ref()?))
}

/// Returns the remedy for an error of a file system, if its cause is known.
pub(super) fn for_folder(error: &io::Error) -> Option<&'static str> {
    match error.kind() {
        ErrorKind::ReadOnlyFilesystem => Some(READ_ONLY),
        ErrorKind::PermissionDenied => Some(NOT_PERMITTED),
        _ => None,
    }
}

/// Recognizes the codes of S3 and Azure. The archive of Google is readable.
pub(super) fn is_archived(error: &object_store::Error) -> bool {
    mentions(error, &["invalidobjectstate", "blobarchived", "blobbeingrehydrated"])
}

pub(super) fn demands_checksum(error: &object_store::Error) -> bool {
    refused_status(error) == Some(400)
        && mentions(error, &["content-md5", "contentmd5", "x-amz-checksum", "object lock"])
}

/// `object_store` has the body of a response only as text.
fn mentions(error: &object_store::Error, lowercase_words: &[&str]) -> bool {
    let text = error.to_string().to_ascii_lowercase();
    lowercase_words.iter().any(|word| text.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{OpenError, Operation, StoreCall, StoreError};

    #[test]
    fn a_folder_that_cannot_be_written_names_its_remedy() {
        for (kind, remedy) in
            [(ErrorKind::ReadOnlyFilesystem, "ReadWritePaths="), (ErrorKind::PermissionDenied, "the user")]
        {
            let opening = OpenError::Folder { folder: "/mnt/a".into(), source: kind.into() };
            assert!(opening.to_string().contains(remedy), "{opening}");
            let call = StoreCall { operation: Operation::Put, path: "raw/1".into(), store: "/mnt/a".into() };
            let source = Box::new(io::Error::from(kind));
            let writing =
                StoreError::new(call, object_store::Error::Generic { store: "LocalFileSystem", source });
            assert!(writing.to_string().contains(remedy), "{writing}");
        }
    }
}
