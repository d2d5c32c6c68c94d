//! Views of many subjects, from an answer that lists only the largest.

use std::collections::HashMap;

/// Views by subject. A list that was cut off limits the views of all other subjects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    by_subject: HashMap<String, u64>,
    /// Most views that a subject outside of the list can have.
    most_unlisted: u64,
    /// Sum of the list.
    total: u64,
}

/// Smallest and largest possible number of views.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Smallest number.
    pub least: u64,
    /// Largest number.
    pub most: u64,
}

impl Counts {
    /// Collects the rows of an answer. `is_cut_off`: there are more rows, with at most as many views as the smallest of these.
    pub fn new(rows: impl IntoIterator<Item = (String, u64)>, is_cut_off: bool) -> Self {
        let by_subject: HashMap<String, u64> = rows.into_iter().collect();
        let smallest = by_subject.values().min().copied().unwrap_or(0);
        let total = by_subject.values().sum();
        Self { by_subject, most_unlisted: if is_cut_off { smallest } else { 0 }, total }
    }

    /// Returns the subjects of the list.
    pub fn subjects(&self) -> impl Iterator<Item = &str> {
        self.by_subject.keys().map(String::as_str)
    }

    /// Returns the subjects of the list with at least this number of views.
    pub fn subjects_above(&self, views: u64) -> impl Iterator<Item = &str> {
        let large = self.by_subject.iter().filter(move |&(_, &subject_views)| subject_views >= views);
        large.map(|(subject, _)| subject.as_str())
    }

    /// Returns the views of a subject.
    pub fn of(&self, subject: &str) -> Bounds {
        match self.by_subject.get(subject) {
            Some(&views) => Bounds { least: views, most: views },
            None => Bounds { least: 0, most: self.most_unlisted },
        }
    }

    /// Returns the sum of the list.
    pub fn total(&self) -> u64 {
        self.total
    }
}
