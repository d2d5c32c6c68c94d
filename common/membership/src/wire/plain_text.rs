//! Limits on texts that a member sends about itself.

pub(crate) const MAX_ADDRESS_BYTES: usize = 128;
pub(crate) const MAX_VERSION_BYTES: usize = 32;
pub(crate) const MAX_CLUSTER_BYTES: usize = 64;

/// Returns `true` if a text has at most `max_bytes` bytes, all of them visible ASCII, so that it is safe in a log.
pub(crate) fn is_plain(text: &str, max_bytes: usize) -> bool {
    text.len() <= max_bytes && text.bytes().all(|byte| byte.is_ascii_graphic())
}
