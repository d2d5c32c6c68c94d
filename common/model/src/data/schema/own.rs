//! Default names that a user had chosen before they became defaults.
//!
//! Owns: telling them from the defaults.
//! Does not own: leaving their values to the user (edges).

use super::{DEFAULT_DIMENSIONS, LINK_URL, Schema};
use crate::data::web::visits::{RECENT_STORY, VISIT_ENTRY, VISIT_STORY};

/// Number of the default dimensions of 0.3.0. Their values have been filled since then, however settings name them.
pub(super) const EARLY_DEFAULTS: usize = 20;
/// Number of later defaults that a list does not have by chance.
const COPIED_FROM: usize = 6;
/// Smaller sets that it does not have by chance either.
const COPIED_SETS: [&[&str]; 2] = [&[VISIT_ENTRY, VISIT_STORY], &["tag", "subdivision", "city", "reader"]];
/// Default dimensions, values and measures that came after 0.4.0.
const APPENDED_COLUMNS: [&str; 8] = [
    LINK_URL,
    RECENT_STORY,
    "depth_gain",
    "depth_start",
    "depth_gains",
    "depth_views",
    "imported_views",
    "imported_visitors",
];

fn is_later_default(name: &str) -> bool {
    DEFAULT_DIMENSIONS[EARLY_DEFAULTS..].contains(&name)
}

/// Returns true if the author of a whole list of dimensions knew the defaults of 0.4.0, and so means them by their names.
pub(super) fn knows_later_defaults(list: &[String]) -> bool {
    let later: Vec<&str> = list.iter().map(String::as_str).filter(|name| is_later_default(name)).collect();
    later.len() >= COPIED_FROM || COPIED_SETS.iter().any(|set| set.iter().all(|name| later.contains(name)))
}

impl Schema {
    /// Returns this schema with those of the names as its [`own_defaults`](Self::own_defaults) that can be such.
    #[must_use]
    pub fn with_own_defaults(mut self, names: &[String]) -> Self {
        let own = self.dimensions.iter().filter(|name| is_later_default(name) && names.contains(name));
        self.own_defaults = own.cloned().collect();
        self
    }

    /// Returns true if the settings leave open whether one of the [`own_defaults`](Self::own_defaults) is the user's.
    pub fn has_presumed_names(&self) -> bool {
        !self.presumed_own.is_empty()
    }

    /// Decides the names that the settings leave open: a default of the cluster's `earlier` schema stays one.
    #[must_use]
    pub fn following(mut self, earlier: &Self) -> Self {
        for name in std::mem::take(&mut self.presumed_own) {
            if earlier.dimension_index(&name).is_some() && !earlier.is_own_default(&name) {
                self.own_defaults.retain(|own| *own != name);
            }
        }
        self
    }

    /// Returns the user's dimensions whose names have become defaults after 0.3.0. They have only the values that senders give.
    pub fn own_defaults(&self) -> &[String] {
        &self.own_defaults
    }

    /// Returns true for a column that comes last in exported tables, so that those of 0.4.0 keep their positions.
    pub fn is_appended_column(&self, name: &str) -> bool {
        APPENDED_COLUMNS.contains(&name) && !self.is_own_default(name)
    }

    /// Returns true if the name is among the [`own_defaults`](Self::own_defaults).
    pub fn is_own_default(&self, name: &str) -> bool {
        self.own_defaults.iter().any(|own| own == name)
    }
}
