//! Reads the events of the last five minutes for `reading`.

use crate::data::allowance::Stopped;
use crate::data::frames::active::{INTERVAL_MS, first_interval};
use crate::data::frames::dictionary::hash_text;
use crate::data::frames::frame::SiteRows;
use crate::data::frames::measure::NO_ROW;
use crate::data::schema::{DimensionSource, KIND_FIELD};
use crate::data::time::EventTime;
use crate::data::web::canonical::site_name;
use crate::query::partial::{Partial, Sighting};
use crate::query::{Field, Filter, Query};

/// Temporary bytes for each event.
pub(super) const SCRATCH_BYTES: usize = 56;
/// A page reports its reading time when it closes, which can be just after the next one has opened. So a view wins over other events that are
/// this much later. The lead ends with the interval: the latest event must be the last one to leave the window.
const VIEW_LEAD_MS: u64 = 1_000;
/// Bits of an order that break ties between pages and kinds, in the same way for all queries. The others hold any time up to 2106.
const TIE_BITS: u32 = 21;

/// Places the readers of active events in their target rows. An event with several targets is repeated in `site`.
pub(super) fn place(site: &SiteRows<'_>, targets: &[u32], out: &mut Partial) -> Result<(), Stopped> {
    let wanted: Vec<u32> = (0..targets.len() as u32).filter(|&at| targets[at as usize] != NO_ROW).collect();
    let events: Vec<(Sighting, u32)> = sightings(&site.pick(&wanted)).into_iter().zip(wanted).collect();
    // Later events first, so that few readers move.
    for same in events.chunk_by(|a, b| site.is_same_row(a.1, b.1)).rev() {
        out.place_reader(same[0].0, same.iter().map(|&(_, at)| targets[at as usize]))?;
    }
    Ok(())
}

/// Returns true if a reader can move on to an event that the query leaves out. Filters on the kind only choose the events that place a reader.
pub(super) fn can_leave(query: &Query) -> bool {
    query.counts_readers()
        && query.filters.iter().any(|filter| filter.field != Field::Site && !is_on_kind(filter))
}

/// Notes all active events without a row. An event that passes the filters keeps its row, which wins the tie.
pub(super) fn note_leaving(site: &SiteRows<'_>, query: &Query, out: &mut Partial) -> Result<(), Stopped> {
    let Some(kinds) = site.frame.texts(DimensionSource::Kind) else { return Ok(()) };
    let filters = query.filters.iter().filter(|filter| is_on_kind(filter));
    let places: Vec<bool> =
        kinds.iter().map(|kind| filters.clone().all(|filter| filter.predicate.passes(kind))).collect();
    let kind_ids = site.ids(DimensionSource::Kind);
    let is_active = site.active(first_interval(site.frame.start(), query.as_of));
    let wanted = (0..site.len()).filter(|&at| is_active[at] && places[kind_ids[at] as usize]);
    let wanted: Vec<u32> = wanted.map(|at| at as u32).collect();
    for seen in sightings(&site.pick(&wanted)).into_iter().rev() {
        out.place_reader(seen, std::iter::empty())?;
    }
    Ok(())
}

/// Returns the order that divides the events before the start of an interval from the later ones.
pub(crate) fn first_order(start: EventTime) -> u64 {
    order_at(start.as_unix_ms().max(0) as u64, false)
}

fn order_at(time_ms: u64, is_view: bool) -> u64 {
    let leads = time_ms / INTERVAL_MS as u64 + u64::from(is_view);
    (time_ms + leads * VIEW_LEAD_MS) << TIE_BITS
}

fn is_on_kind(filter: &Filter) -> bool {
    filter.field.dimension() == Some(KIND_FIELD)
}

fn sightings(site: &SiteRows<'_>) -> Vec<Sighting> {
    let Some(kinds) = site.frame.texts(DimensionSource::Kind) else { return Vec::new() };
    let view = kinds.find("view");
    let site_hash = hash_text(&site_name(site.name));
    let start_ms = u64::from(site.frame.start().as_unix_seconds()) * 1_000;
    let kind_ids = site.ids(DimensionSource::Kind);
    let url_ids = site.url_ids();
    let urls = site.urls();
    let mut sightings = Vec::with_capacity(site.len());
    for ((visitor, offset_ms), (&kind, &url)) in
        site.timed_visitors().into_iter().zip(kind_ids.iter().zip(&*url_ids))
    {
        let time_ms = start_ms + u64::from(offset_ms);
        let tie = (urls.hash_of(url) ^ kinds.hash_of(kind)) % (1 << TIE_BITS);
        let order = order_at(time_ms, Some(kind) == view) | tie;
        sightings.push(Sighting { reader: visitor ^ site_hash, order });
    }
    sightings
}
