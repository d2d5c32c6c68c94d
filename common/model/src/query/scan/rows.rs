//! Maps the rows of a site to rows of the answer.
//!
//! The ids of a frame's values mean nothing outside of it. So rows are grouped by their ids first, and each group looks up its texts in the answer once.

use super::groups::Groups;
use crate::data::blocks::hot_keys::url_of;
use crate::data::frames::cardinality::UNSET_ID;
use crate::data::frames::dictionary::{Dictionary, hash_text};
use crate::data::frames::frame::SiteRows;
use crate::data::frames::measure::NO_ROW;
use crate::data::web::canonical::site_name;
use crate::query::corrections::Moves;
use crate::query::has_own_pages;
use crate::query::partial::Partial;
use crate::query::{Field, Query};
use smallvec::SmallVec;
use std::borrow::Cow;

/// One pass over the rows of a site.
pub(super) struct SiteScan<'a> {
    site: &'a SiteRows<'a>,
    pub(super) query: &'a Query,
    /// Date of the rows in the time zone of the query.
    day: i64,
    /// By group of the query. Set for the dimensions that the frame has.
    group_texts: Vec<Option<&'a Dictionary>>,
    moves: Option<&'a Moves>,
}

impl<'a> SiteScan<'a> {
    pub(super) fn new(site: &'a SiteRows<'a>, query: &'a Query, day: i64) -> Self {
        let frame = site.frame;
        let group_texts =
            query.group_by.iter().map(|field| frame.texts(frame.schema.dimension_source(field.dimension()?)));
        Self {
            site,
            query,
            day,
            group_texts: group_texts.collect(),
            moves: query.corrections.moves(site.name),
        }
    }

    /// Returns the result of `resolve` for each row.
    /// `resolve` gets the URL, if the query groups by it, and the grouped values. It is called once for each combination of them.
    pub(super) fn rows(&self, mut resolve: impl FnMut(u32, &[u32]) -> u32) -> Vec<u32> {
        let groups_url = self.query.group_by.contains(&Field::Url);
        let mut groups = Groups::new(self.site.len());
        if groups_url {
            groups.split(&self.site.url_ids(), self.site.urls().len());
        }
        for (field, texts) in self.query.group_by.iter().zip(&self.group_texts) {
            let Some(name) = field.dimension() else { continue };
            let Some(texts) = texts else {
                groups.split_by_nothing();
                continue;
            };
            let ids = self.site.ids(self.site.frame.schema.dimension_source(name));
            groups.split(&ids, texts.len());
        }
        groups.rows(|key| match key {
            [url, values @ ..] if groups_url => resolve(*url, values),
            values => resolve(0, values),
        })
    }

    /// Returns the row of `out` for this URL and these ids of grouped dimensions.
    pub(super) fn out_row(&self, step: u32, url: u32, ids: &[u32], out: &mut Partial) -> u32 {
        let mut key: SmallVec<u32, 4> = SmallVec::new();
        for (group, (text, hash)) in self.key_texts(url, ids).enumerate() {
            let Some(id) = out.intern(group, &text, hash) else { return NO_ROW };
            key.push(id);
        }
        out.row(step, &key)
    }

    /// Returns true if each list among these grouped values is its only item.
    pub(super) fn has_single_items(&self, ids: &[u32]) -> bool {
        let dimensions = self
            .query
            .group_by
            .iter()
            .zip(&self.group_texts)
            .filter(|(field, _)| field.dimension().is_some());
        dimensions.zip(ids).all(|((field, texts), &id)| {
            field
                .list()
                .zip(*texts)
                .is_none_or(|(list, texts)| list.groups(texts.get(id))[..] == [texts.get(id)])
        })
    }

    /// Returns the text of each group, with its hash.
    pub(super) fn key_texts(&self, url: u32, ids: &[u32]) -> impl Iterator<Item = (Cow<'a, str>, u64)> {
        let mut ids = ids.iter();
        self.query.group_by.iter().zip(&self.group_texts).map(move |(field, texts)| {
            let moves = self.moves.filter(|_| has_own_pages(field));
            let current = |url| moves.map_or(Cow::Borrowed(url), |moves| moves.current(url));
            let text = match field {
                Field::Site => site_name(self.site.name),
                // The page's hash depends on the site, so it does not identify a URL of several sites.
                Field::Url => current(url_of(self.site.urls().get(url))),
                Field::Dimension(_) => match (ids.next().copied().unwrap_or(UNSET_ID), texts) {
                    (id, Some(texts)) if moves.is_some() => current(texts.get(id)),
                    (id, Some(texts)) => return (texts.get(id).into(), texts.hash_of(id)),
                    (_, None) => "".into(),
                },
                Field::Date(field) => {
                    let published_at = ids.next().zip(*texts).map_or("", |(&id, texts)| texts.get(id));
                    field.value(published_at, self.day, &self.query.calendar.timezone)
                }
            };
            let hash = hash_text(&text);
            (text, hash)
        })
    }
}
