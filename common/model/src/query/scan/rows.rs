//! Maps the rows of a site to rows of the answer.
//!
//! Owns: the filters of dimensions, and the groups of a query over these rows.
//! Does not own: the measures of the rows (`frame`), the combinations of groups (`groups`), filters of URLs (`urls`).
//!
//! A filter evaluates each distinct value once. A row only looks up the results for its ids.

use super::groups::Groups;
use super::result::ScanContext;
use crate::data::canonical::site_name;
use crate::data::cardinality::{OTHER_ID, UNSET_ID, ValueCutoff};
use crate::data::dictionary::hash_text;
use crate::data::frame::SiteRows;
use crate::data::hot_keys::url_of;
use crate::data::measure::NO_ROW;

use crate::query::partial::Partial;
use crate::query::{Field, Query};
use std::borrow::Cow;

/// One pass over the rows of a site.
pub(super) struct SiteScan<'a> {
    site: &'a SiteRows<'a>,
    query: &'a Query,
    /// By dimension of the frame. Set only for those that the query uses.
    cutoffs: Vec<Option<ValueCutoff>>,
}

impl<'a> SiteScan<'a> {
    pub(super) fn new(site: &'a SiteRows<'a>, query: &'a Query, context: &ScanContext) -> Self {
        let frame = site.frame;
        let mut cutoffs = vec![None; frame.dictionaries.len()];
        for name in query.dimensions() {
            let Some(dimension) = frame.schema.dimension_index(name) else { continue };
            let agreed = frame.cutoff(name, site.name, &context.cutoffs);
            let own = site.max_kept_hash(dimension);
            cutoffs[dimension] = agreed.into_iter().chain(own).min().map(|rank| ValueCutoff::new(name, rank));
        }
        Self { site, query, cutoffs }
    }

    /// Returns the result of `resolve` for each row, or [`NO_ROW`] if a filter of dimensions or `mask` excludes it. An empty mask excludes none.
    /// `resolve` gets the URL, if the query groups by it, and the grouped values. It is called once for each combination of them.
    pub(super) fn rows(&self, mask: &[bool], mut resolve: impl FnMut(u32, &[u32]) -> u32) -> Vec<u32> {
        let groups_url = self.query.group_by.contains(&Field::Url);
        let mut groups = Groups::new(self.site.len());
        groups.filter(mask);
        for filter in &self.query.filters {
            let Field::Dimension(name) = &filter.field else { continue };
            match self.site.frame.schema.dimension_index(name) {
                Some(dimension) => {
                    let values = self.site.frame.dictionaries[dimension].iter();
                    let passes: Vec<bool> =
                        values.map(|value| filter.predicate.passes_on(self.site.name, value)).collect();
                    groups.filter_by(&self.ids(dimension), &passes);
                }
                // The frame is older than the dimension.
                None if !filter.predicate.passes("") => return vec![NO_ROW; self.site.len()],
                None => {}
            }
        }
        if groups_url {
            groups.split(&self.site.url_ids(), self.site.urls().len());
        }
        for field in &self.query.group_by {
            let Field::Dimension(name) = field else { continue };
            match self.site.frame.schema.dimension_index(name) {
                Some(dimension) => {
                    groups.split(&self.ids(dimension), self.site.frame.dictionaries[dimension].len())
                }
                None => groups.split_by_nothing(),
            }
        }
        groups.rows(|key| match key {
            [url, values @ ..] if groups_url => resolve(*url, values),
            values => resolve(0, values),
        })
    }

    /// Returns the value under which each row counts.
    fn ids(&self, dimension: usize) -> Cow<'a, [u32]> {
        let ids = self.site.dimension_ids(dimension);
        match self.cutoffs[dimension] {
            None => ids,
            Some(_) => ids.iter().map(|&id| self.folded(dimension, id)).collect(),
        }
    }

    /// Returns the id under which a value counts: its own, or that of `(other)`.
    fn folded(&self, dimension: usize, id: u32) -> u32 {
        match self.cutoffs[dimension] {
            Some(cutoff) if cutoff.folds(&self.site.frame.dictionaries[dimension], id) => OTHER_ID,
            _ => id,
        }
    }

    /// Returns the row of `out` for this URL and these ids of grouped dimensions.
    pub(super) fn out_row(&self, step: u32, url: u32, ids: &[u32], out: &mut Partial) -> u32 {
        let mut ids = ids.iter();
        let mut key = Vec::with_capacity(self.query.group_by.len());
        for (group, field) in self.query.group_by.iter().enumerate() {
            let id = match field {
                Field::Site => {
                    let name = site_name(self.site.name);
                    out.intern(group, &name, hash_text(&name))
                }
                Field::Url => {
                    // The page's hash depends on the site, so it does not identify a URL of several sites.
                    let url = url_of(self.site.urls().get(url));
                    out.intern(group, url, hash_text(url))
                }
                Field::Dimension(name) => {
                    let id = ids.next().copied().unwrap_or(UNSET_ID);
                    match self.site.frame.schema.dimension_index(name) {
                        None => out.intern(group, "", hash_text("")),
                        Some(dimension) => {
                            let dictionary = &self.site.frame.dictionaries[dimension];
                            out.intern(group, dictionary.get(id), dictionary.hash_of(id))
                        }
                    }
                }
            };
            let Some(id) = id else { return NO_ROW };
            key.push(id);
        }
        out.row(step, &key)
    }
}
