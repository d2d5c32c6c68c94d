//! Parts of an answer that a frame contributes to.

use super::result::ScanResult;
use crate::data::frames::cardinality::OTHER_ID;
use crate::data::frames::frame::{Frame, FrameOrigin, SiteRows};
use crate::data::schema::Aggregate;
use crate::data::web::canonical::site_name;
use crate::query::{Field, Filter, Query, QueryColumn, SiteSelection};
use std::cell::OnceCell;

/// Contribution of a frame to one step and period of the answer.
pub(super) struct Part<'a> {
    pub(super) frame: &'a Frame,
    /// Start of the step, seconds since the Unix epoch.
    pub(super) step: u32,
    /// Only the events of this minute of the bucket.
    pub(super) minute: Option<u32>,
    pub(super) period: Period,
    /// An earlier part of the same frame has added its facts already.
    pub(super) has_noted_facts: bool,
    sites: OnceCell<Vec<SiteRows<'a>>>,
}

/// Columns of the answer that a part adds to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Period {
    /// Range of the query: all measures but `active`.
    Now,
    /// Range to compare with (`versus`): the same measures.
    Then,
    /// Last five minutes, whatever the range: `active`.
    Active,
}

impl<'a> Part<'a> {
    fn new(frame: &'a Frame, step: u32, period: Period) -> Self {
        Self { frame, step, minute: None, period, has_noted_facts: false, sites: OnceCell::new() }
    }

    /// Returns the part itself, or one for each of its minutes.
    fn divide(self, query: &Query) -> impl Iterator<Item = Self> {
        query.steps_within(self.step).enumerate().map(move |(at, (step, minute))| Self {
            minute,
            has_noted_facts: at > 0,
            ..Self::new(self.frame, step, self.period)
        })
    }

    /// Returns true if the part includes all events that a site has in its frame.
    pub(super) fn has_all_events(&self, site: &SiteRows<'_>, query: &Query) -> bool {
        let mut hidden = query.corrections.hidden_at(site.name, self.frame.start().time());
        self.period != Period::Active && self.minute.is_none() && hidden.next().is_none()
    }

    /// Returns the date of the part's events in the time zone of the query.
    pub(super) fn day(&self, query: &Query) -> i64 {
        query.calendar.timezone.date(self.frame.start().time())
    }

    /// Returns the rows of the sites that the query reads.
    pub(super) fn sites(&self, query: &Query) -> &[SiteRows<'a>] {
        self.sites.get_or_init(|| selected_sites(self.frame, query))
    }

    /// Returns whether the part has values for this column.
    pub(super) fn feeds(&self, column: &QueryColumn) -> bool {
        (self.period == Period::Active) == (column.aggregate == Aggregate::Active)
    }

    /// Returns whether all selected rows of a site go to one row of the answer.
    pub(super) fn has_one_target(&self, query: &Query) -> bool {
        self.period != Period::Active && query.group_by.iter().all(|field| *field == Field::Site)
    }
}

pub(super) fn parts_of<'a>(frames: &[&'a Frame], query: &Query) -> Vec<Part<'a>> {
    let mut parts = Vec::new();
    let versus = query.versus_range();
    let active_from = query.active_from();
    for &frame in frames {
        let start = frame.start().time();
        let already = parts.len();
        if (query.from..query.to).contains(&start) {
            parts.extend(Part::new(frame, query.step_of(start), Period::Now).divide(query));
        }
        if let Some((from, to)) = versus
            && (from..to).contains(&start)
        {
            parts.extend(
                Part::new(frame, query.step_of(query.compared_with(start)), Period::Then).divide(query),
            );
        }
        // Segments have no log of active visitors.
        let is_stored = matches!(frame.origin, FrameOrigin::Segment | FrameOrigin::RowFile);
        if !is_stored && active_from.is_some_and(|from| frame.start() >= from) {
            let has_noted_facts = parts.len() > already;
            let part = Part::new(frame, query.step_of(start), Period::Active);
            parts.push(Part { has_noted_facts, ..part });
        }
    }
    parts
}

pub(super) fn selected_sites<'a>(frame: &'a Frame, query: &Query) -> Vec<SiteRows<'a>> {
    let mut sites = match &query.site {
        SiteSelection::One(sites) | SiteSelection::Several(sites) => frame.rows_by_spelling(sites),
        SiteSelection::All => frame.rows_by_site(),
    };
    let filters: Vec<&Filter> = query.filters.iter().filter(|filter| filter.field == Field::Site).collect();
    sites.retain(|site| {
        !site.is_empty() && filters.iter().all(|filter| filter.predicate.passes(&site_name(site.name)))
    });
    sites
}

pub(super) fn note_facts(part: &Part<'_>, query: &Query, scanned: &mut ScanResult) {
    if part.has_noted_facts {
        return;
    }
    let frame = part.frame;
    let sites = part.sites(query);
    let facts = &mut scanned.partial.facts;
    match frame.origin {
        FrameOrigin::Memory | FrameOrigin::Closed => {
            facts.rollups_from_memory += u64::from(!sites.is_empty());
        }
        FrameOrigin::Segment | FrameOrigin::RowFile => {
            facts.rollups_from_history += u64::from(!sites.is_empty())
        }
        // The frame itself counts for that.
        FrameOrigin::Changes => {}
    }
    for site in sites {
        scanned.partial.facts.rows_scanned += site.len() as u64;
        scanned.partial.facts.note_spelling(site.name);
        let facts = &mut scanned.partial.facts;
        // A file of rows does not record which dimensions were capped. Elsewhere, `(other)` is an ordinary text.
        if frame.origin == FrameOrigin::RowFile {
            for name in query.dimensions() {
                if has_other(site, name) {
                    facts.capped.insert(name.to_owned());
                }
            }
        }
        if part.period != Period::Then {
            facts.newest_event_ms = facts.newest_event_ms.max(site.facts().newest_event_ms);
        }
        if part.period == Period::Now {
            facts.note_missed_names(site.missed_names());
            facts.late += site.facts().late;
            facts.rejected += site.facts().rejected_total();
        }
    }
}

/// Returns whether some rows have `(other)` as the value of a dimension.
fn has_other(site: &SiteRows<'_>, dimension: &str) -> bool {
    let dimension = site.frame.schema.dimension_index(dimension);
    dimension.is_some_and(|dimension| site.dimension_ids(dimension).contains(&OTHER_ID))
}

#[cfg(test)]
mod tests {
    use super::super::test_frames::{frame, query};
    use super::*;
    use crate::data::frames::column::Column;

    fn capped(origin: FrameOrigin, countries: [u32; 3]) -> Vec<String> {
        let mut frame = frame(&[("/a", 7, 1), ("/b", 8, 1), ("/c", 9, 1)]);
        frame.origin = origin;
        let country = frame.schema.dimension_index("country").unwrap();
        let mut ids = Column::default();
        ids.extend(countries.into_iter().map(u64::from));
        std::sync::Arc::make_mut(&mut frame.columns).dimensions[country] = ids;
        let query = Query { group_by: vec![Field::Dimension("country".to_owned())], ..query(10) };
        let mut scanned = ScanResult::new(&query);
        for part in &parts_of(&[&frame], &query) {
            note_facts(part, &query, &mut scanned);
        }
        scanned.partial.facts.capped.into_iter().collect()
    }

    #[test]
    fn other_means_capped_only_in_a_file_of_rows() {
        assert_eq!(capped(FrameOrigin::RowFile, [OTHER_ID, 2, 3]), ["country"]);
        assert!(capped(FrameOrigin::RowFile, [2, 3, 4]).is_empty());
        assert!(capped(FrameOrigin::Segment, [OTHER_ID, 2, 3]).is_empty());
    }
}
