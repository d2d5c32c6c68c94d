//! The value `(other)`, which stands for values that have lost their names.
//!
//! Nodes keep every value that they receive. But an edge replaces the values of a sender that makes up too many, and some stored files
//! name only a limited number for each site, dimension and bucket. They have the rest as `(other)`.

/// Default limit on the values in such files.
pub const DEFAULT_LIMIT: u32 = 10_000;
/// Name under which such values count.
pub const OTHER: &str = "(other)";
/// Id of "not set" in the dictionary of each dimension.
pub(crate) const UNSET_ID: u32 = 0;
/// Id of [`OTHER`] in the dictionary of each dimension.
pub(crate) const OTHER_ID: u32 = 1;
