//! Default names that settings can also use for dimensions of the user.
//!
//! The defaults are three groups, in this order. *Early* ones are always defaults. *Later* ones are the user's if settings add them, or name a few
//! of them in a whole list. The *latest* of those are the user's unless a whole list has all of them, or writes `default.NAME`.

use super::{DEFAULT_DIMENSIONS, DEFAULT_MEASURES, IMPORT_MEASURES, LINK_URL, OPTIONAL_DEFAULTS, Schema};
use crate::data::web::visits::{RECENT_STORY, VISIT_ENTRY, VISIT_STORY};

/// Number of the early defaults. Edges fill their values, however settings name them.
const EARLY_DEFAULTS: usize = 20;
/// Number of later defaults that a list does not have by chance.
const COPIED_FROM: usize = 6;
/// Smaller sets that it does not have by chance either.
const COPIED_SETS: [&[&str]; 2] = [&[VISIT_ENTRY, VISIT_STORY], &["tag", "subdivision", "city", "reader"]];
/// Default dimensions, values and measures that exports have after the user's columns, and before the latest defaults.
const APPENDED_COLUMNS: [&str; 6] =
    [LINK_URL, RECENT_STORY, "depth_gain", "depth_start", "depth_gains", "depth_views"];
/// Default dimensions of the last group.
pub const LATEST_DIMENSIONS: &[&str] = DEFAULT_DIMENSIONS.split_at(35).0.split_at(30).1;

/// Returns true if some schema can have a dimension of the user under this name.
pub fn may_be_added(name: &str) -> bool {
    !DEFAULT_DIMENSIONS[..EARLY_DEFAULTS].contains(&name)
}

fn is_later_default(name: &str) -> bool {
    DEFAULT_DIMENSIONS[EARLY_DEFAULTS..].contains(&name)
}

/// Returns true if a whole list of dimensions has so many later defaults that it means the defaults by these names.
pub(super) fn knows_later_defaults(list: &[String]) -> bool {
    let names = list.iter().map(String::as_str);
    let later: Vec<&str> =
        names.filter(|name| is_later_default(name) && !LATEST_DIMENSIONS.contains(name)).collect();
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

    /// Returns the user's dimensions that have the names of later defaults. They have only the values that senders give.
    pub fn own_defaults(&self) -> &[String] {
        &self.own_defaults
    }

    /// Returns true for one of [`LATEST_DIMENSIONS`] or a measure of imports, if this schema has it as a default.
    pub fn is_latest_default(&self, name: &str) -> bool {
        if IMPORT_MEASURES.contains(&name) {
            return self.measure(name).is_some() && !self.own_imports.iter().any(|own| own == name);
        }
        LATEST_DIMENSIONS.contains(&name)
            && self.dimension_index(name).is_some()
            && !self.is_own_default(name)
    }

    /// Lists the [latest defaults](Self::is_latest_default) for a message. In a message without the list, all these names are the user's.
    pub fn latest_defaults(&self) -> Vec<String> {
        let names = LATEST_DIMENSIONS.iter().copied().chain(IMPORT_MEASURES);
        names.filter(|name| self.is_latest_default(name)).map(str::to_owned).collect()
    }

    /// Returns this schema with exactly these [`latest_defaults`](Self::latest_defaults).
    #[must_use]
    pub fn with_latest_defaults(mut self, defaults: &[String]) -> Self {
        self.own_defaults.retain(|name| !LATEST_DIMENSIONS.contains(&name.as_str()));
        let latest = self.dimensions.iter().filter(|name| LATEST_DIMENSIONS.contains(&name.as_str()));
        self.own_defaults.extend(latest.filter(|name| !defaults.contains(name)).cloned());
        self.own_imports = IMPORT_MEASURES.map(str::to_owned).into();
        self.own_imports.retain(|name| !defaults.contains(name));
        self
    }

    /// Returns the sort key of a column of exported rows. Appended and latest defaults come last, so that the user's columns keep their positions.
    pub fn column_rank(&self, name: &str) -> u8 {
        let is_own_measure = self
            .measure(name)
            .is_some_and(|measure| !DEFAULT_MEASURES.contains(&measure.to_string().as_str()));
        if OPTIONAL_DEFAULTS.contains(&name) && !self.is_own_default(name) && !is_own_measure {
            return 3;
        }
        if self.is_latest_default(name) {
            return 2;
        }
        u8::from(APPENDED_COLUMNS.contains(&name) && !self.is_own_default(name))
    }

    /// Does the same for exported events, which have values instead of measures. A user's measure of any name may have brought a value.
    pub fn event_column_rank(&self, name: &str) -> u8 {
        let mut readers = self.measures.iter().filter(|measure| measure.aggregate.value() == Some(name));
        if IMPORT_MEASURES.contains(&name) && readers.any(|measure| !self.is_latest_default(&measure.name)) {
            return 0;
        }
        self.column_rank(name)
    }

    /// Returns the positions of the dimensions that the user has added, also under the name of a default.
    pub fn added_dimensions(&self) -> impl Iterator<Item = usize> {
        let is_added = |name: &str| !DEFAULT_DIMENSIONS.contains(&name) || self.is_own_default(name);
        (0..self.dimensions.len()).filter(move |&at| is_added(&self.dimensions[at]))
    }

    /// Returns true if the name is among the [`own_defaults`](Self::own_defaults).
    pub fn is_own_default(&self, name: &str) -> bool {
        self.own_defaults.iter().any(|own| own == name)
    }
}
