//! The value `(other)`, which stands for values that have lost their names.
//!
//! Nodes keep every value that they receive. But an edge replaces the values of a sender that makes up too many, and stored months and
//! frozen days can have the values beyond a limit under this name.

/// Name under which such values count.
pub const OTHER: &str = "(other)";
/// Id of "not set" in the dictionary of each dimension.
pub(crate) const UNSET_ID: u32 = 0;
/// Id of [`OTHER`] in the dictionary of each dimension.
pub(crate) const OTHER_ID: u32 = 1;
