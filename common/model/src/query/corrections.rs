//! Corrections: changes that an owner makes to answers, while the stored events stay as they are.
//!
//! A flood of spam on Tuesday, or a story that moved from `/storm-nears` to `/storm-hits`, would otherwise show for two years. A query carries the
//! corrections of its site to the nodes, whose scans apply them before anything is ranked or counted as distinct:
//!
//! * [`HiddenEvents`] are one more filter, but only for the buckets of their period. All other buckets keep using their totals.
//! * [`Moves`] rename a page when its row is looked up, and extend filters to all its addresses. The addresses of a page are in different shards,
//!   so a node that lacks some shards never drops its row from a top list.

mod folders;
mod moves;
mod renames;

pub(crate) use folders::STAR;
pub use moves::{Moves, moves_folder};

use super::scan::ranges_of;
use super::urls::has_own_pages;
use super::{Field, Filter, Predicate, Query, QueryError, SiteSelection, StoredUrls};
use crate::data::schema::{KIND_FIELD, Schema};
use crate::data::time::EventTime;
use crate::data::web::canonical::{KeepParams, is_same_site, site_name};
use prost::Message as _;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use tidemark_proto::v1;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Name of the amount of a purchase among the dimensions of rows that are read from a table.
pub const AMOUNT_FIELD: &str = "event.amount";

/// Events that count in no answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HiddenEvents {
    /// Name of their site.
    pub site: String,
    /// Whole buckets.
    pub times: Range<EventTime>,
    /// Conditions on stored values, all of which must hold.
    pub filters: Vec<Filter>,
    /// Amount that tells an order from the others of its bucket. Old days keep neither ids nor exact times.
    pub amount: Option<u64>,
}

impl HiddenEvents {
    /// Needs neither schema nor settings, so that a change of these never brings the events back.
    fn parse(wire: &v1::HiddenEvents) -> Result<Self, String> {
        let site = SiteSelection::One(wire.site.clone());
        let mut filters = Vec::new();
        for filter in &wire.filters {
            let field = stored_field(&filter.dimension);
            let mut predicate = Predicate::parse(filter)?.for_field(&field);
            predicate.match_urls(&field, &site, &KeepParams::all(), &StoredUrls::default());
            filters.push(Filter { field, predicate });
        }
        Ok(Self { site: wire.site.clone(), times: hidden_times(wire), filters, amount: wire.amount })
    }

    /// Returns true if some of their buckets are in a range.
    pub fn overlaps(&self, times: &Range<EventTime>) -> bool {
        self.times.start < times.end && times.start < self.times.end
    }

    /// Returns true if they are all events of their period.
    pub fn are_all(&self) -> bool {
        self.filters.is_empty() && self.amount.is_none()
    }

    /// Returns true if they include an event of their period that has neither dimensions nor an amount.
    pub fn include_bare(&self, kind: &str, url: &str) -> bool {
        self.includes(Some(0), |dimension| match dimension {
            None => url.into(),
            Some(KIND_FIELD) => kind.into(),
            Some(_) => Cow::default(),
        })
    }

    /// Returns true if they include an event of their site and period. `text` returns a dimension of the event, or without a name its URL.
    pub(crate) fn includes<'a>(
        &self,
        amount: Option<u64>,
        text: impl Fn(Option<&str>) -> Cow<'a, str>,
    ) -> bool {
        (self.amount.is_none() || self.amount == amount)
            && self
                .filters
                .iter()
                .all(|Filter { field, predicate }| predicate.passes_on(&self.site, &text(field.dimension())))
    }

    /// Returns the dimensions by which stored rows must be divided to tell them from the others.
    pub fn dimensions(&self) -> impl Iterator<Item = &str> {
        self.filters
            .iter()
            .filter_map(|filter| filter.field.dimension())
            .chain(self.amount.map(|_| AMOUNT_FIELD))
    }
}

fn stored_field(name: &str) -> Field {
    if name == Field::Url.name() { Field::Url } else { Field::Dimension(name.to_owned()) }
}

pub(crate) fn hidden_times(hidden: &v1::HiddenEvents) -> Range<EventTime> {
    EventTime::from_unix_ms(hidden.from_ms)..EventTime::from_unix_ms(hidden.to_ms)
}

/// Corrections of one site or of several. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Corrections(Option<Arc<ParsedCorrections>>);

#[derive(Debug)]
struct ParsedCorrections {
    wire: v1::Corrections,
    digest: u64,
    moves_digest: u64,
    hidden: Vec<Arc<HiddenEvents>>,
    moves_by_site: BTreeMap<String, Moves>,
}

impl PartialEq for Corrections {
    fn eq(&self, other: &Self) -> bool {
        self.digest() == other.digest()
    }
}

impl Eq for Corrections {}

impl Hash for Corrections {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest().hash(state);
    }
}

impl Corrections {
    /// Decodes them.
    ///
    /// # Errors
    /// If a filter does not have exactly one condition.
    pub fn parse(wire: v1::Corrections) -> Result<Self, String> {
        if wire == v1::Corrections::default() {
            return Ok(Self::default());
        }
        let hidden = wire.hidden.iter().map(|hidden| HiddenEvents::parse(hidden).map(Arc::new));
        let mut by_site: BTreeMap<&str, Vec<&v1::MovedAddress>> = BTreeMap::new();
        for moved in &wire.moves {
            by_site.entry(&moved.site).or_default().push(moved);
        }
        Ok(Self(Some(Arc::new(ParsedCorrections {
            digest: xxh3_64(&wire.encode_to_vec()),
            moves_digest: wire
                .moves
                .iter()
                .fold(0, |seed, moved| xxh3_64_with_seed(&moved.encode_to_vec(), seed)),
            hidden: hidden.collect::<Result<_, _>>()?,
            moves_by_site: by_site
                .into_iter()
                .map(|(site, all)| (site.to_owned(), Moves::new(&all)))
                .collect(),
            wire,
        }))))
    }

    /// Returns a number that changes with them; 0 if there are none.
    pub fn digest(&self) -> u64 {
        self.0.as_ref().map_or(0, |parsed| parsed.digest)
    }

    /// Returns such a number for the moves alone.
    pub(crate) fn moves_digest(&self) -> u64 {
        self.0.as_ref().map_or(0, |parsed| parsed.moves_digest)
    }

    /// Returns the hidden events of all sites.
    pub fn hidden(&self) -> &[Arc<HiddenEvents>] {
        self.0.as_ref().map_or(&[], |parsed| &parsed.hidden)
    }

    /// Returns them as they are stored.
    pub fn stored_hidden(&self) -> &[v1::HiddenEvents] {
        self.0.as_ref().map_or(&[], |parsed| &parsed.wire.hidden)
    }

    /// Returns those of one bucket of a site.
    pub(crate) fn hidden_at(&self, site: &str, bucket: EventTime) -> impl Iterator<Item = &HiddenEvents> {
        let all = self.hidden().iter().map(Arc::as_ref);
        all.filter(move |hidden| hidden.times.contains(&bucket) && is_same_site(&hidden.site, site))
    }

    /// Returns the moves of a site in any spelling, if it has some.
    pub fn moves(&self, site: &str) -> Option<&Moves> {
        self.0.as_ref()?.moves_by_site.get(&*site_name(site))
    }

    /// Returns the moves of each site.
    pub fn all_moves(&self) -> impl Iterator<Item = (&String, &Moves)> {
        self.0.iter().flat_map(|parsed| &parsed.moves_by_site)
    }

    /// Returns true if some address has moved.
    pub fn has_moves(&self) -> bool {
        self.all_moves().next().is_some()
    }

    /// Returns true if a page has several addresses on some site.
    pub fn joins(&self, url: &str) -> bool {
        self.all_moves().any(|(_, moves)| moves.joins(url))
    }

    /// Returns only the moves, for rows from which the hidden events are gone already.
    #[must_use]
    pub fn without_hidden(&self) -> Self {
        let moves = self.0.iter().flat_map(|parsed| parsed.wire.moves.iter().cloned()).collect();
        // Only hidden events can be invalid.
        Self::parse(v1::Corrections { hidden: Vec::new(), moves }).unwrap_or_default()
    }
}

/// Most addresses that a filter lists in place of its pages. Moved pages on moved hosts can have millions.
const MAX_LISTED_ADDRESSES: usize = 50_000;

/// Condition on a page that may have several addresses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MovedPredicate {
    corrections: Corrections,
    pub(super) on_address: Predicate,
    /// True if the predicate lists current addresses, so that the earlier ones need no test.
    lists_current: bool,
    results: KnownResults,
}

/// Results by site and current address, for the pages that many others have joined. Each of these would test all of them again.
#[derive(Clone, Debug, Default)]
struct KnownResults(Arc<Mutex<BTreeMap<(String, String), bool>>>);

impl PartialEq for KnownResults {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for KnownResults {}

impl Hash for KnownResults {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl MovedPredicate {
    /// A page has a text if any of its addresses has it. So a goal for `/thanks/*` goes on counting after its page has moved.
    pub(super) fn passes(&self, site: &str, url: &str) -> bool {
        let passes = |address: &str| self.on_address.passes_on(site, address);
        match (self.corrections.moves(site).filter(|moves| moves.joins(url)), &self.on_address) {
            (None, _) => passes(url),
            (Some(moves), on_address) if self.lists_current || matches!(on_address, Predicate::Part(_)) => {
                passes(&moves.current(url))
            }
            (Some(moves), on_address) => {
                let test = || {
                    let mut results = moves.addresses(url).into_iter().map(|url| passes(&url));
                    if on_address.is_negated() {
                        results.all(|passes| passes)
                    } else {
                        results.any(|passes| passes)
                    }
                };
                let current = moves.current(url);
                if !moves.has_earlier_pages(&current) {
                    return test();
                }
                let mut results = self.results.0.lock().unwrap_or_else(PoisonError::into_inner);
                *results.entry((site.to_owned(), current.into_owned())).or_insert_with(test)
            }
        }
    }
}

/// Takes out the filter by which a coordinator leaves out removed sites. It follows those of the user, and so is beyond their limits.
pub fn take_removed_sites(filters: &mut Vec<v1::Filter>) -> Option<Predicate> {
    let filter = filters.last().filter(|filter| excludes_sites(filter))?;
    let predicate = Predicate::parse(filter).ok()?.for_field(&Field::Site);
    filters.pop();
    Some(predicate)
}

fn excludes_sites(filter: &v1::Filter) -> bool {
    filter.dimension == Field::Site.name() && !filter.not_in.is_empty()
}

impl Query {
    /// Parses the query of a coordinator, which may have a [further filter](take_removed_sites).
    ///
    /// # Errors
    /// As [`parse`](Self::parse).
    pub fn parse_on_node(wire: &v1::Query, schema: &Schema, now: EventTime) -> Result<Self, QueryError> {
        if !wire.filters.last().is_some_and(excludes_sites) {
            return Self::parse(wire, schema, now);
        }
        let mut wire = wire.clone();
        let removed = take_removed_sites(&mut wire.filters);
        let mut query = Self::parse(&wire, schema, now)?;
        query.filters.extend(removed.map(|predicate| Filter { field: Field::Site, predicate }));
        Ok(query)
    }

    /// Returns true if the query groups or filters by pages.
    pub fn names_pages(&self) -> bool {
        self.group_by.iter().chain(self.filters.iter().map(|filter| &filter.field)).any(has_own_pages)
    }

    /// Returns true if the query reads some of these times.
    pub(crate) fn reads_times(&self, times: &Range<EventTime>) -> bool {
        let active = self.active_from().map(|first| (first.time(), EventTime::MAX));
        ranges_of(self).chain(active).any(|(from, to)| from < times.end && times.start < to)
    }

    /// Encodes the corrections that can change the rows of this query, if there are any.
    pub fn corrections_to_wire(&self) -> Option<v1::Corrections> {
        let all = &self.corrections.0.as_ref()?.wire;
        let needed = v1::Corrections {
            hidden: all
                .hidden
                .iter()
                .filter(|hidden| self.reads_times(&hidden_times(hidden)))
                .cloned()
                .collect(),
            moves: if self.names_pages() { all.moves.clone() } else { Vec::new() },
        };
        (needed != v1::Corrections::default()).then_some(needed)
    }

    /// Sets the corrections on a node. Filters must name stored URLs, so this follows [`enter_stage`](Self::enter_stage).
    pub fn correct(&mut self, corrections: Corrections) {
        let moves = self.site.only().and_then(|site| corrections.moves(site));
        for filter in
            self.filters.iter_mut().filter(|filter| corrections.has_moves() && has_own_pages(&filter.field))
        {
            let mut lists_current = false;
            if let (Predicate::In(urls) | Predicate::NotIn(urls), Some(moves)) =
                (&mut filter.predicate, moves)
            {
                *urls = urls.iter().map(|url| moves.current(url).into_owned()).collect();
                // A list of stored URLs lets a scan skip the other pages.
                if urls.iter().map(|url| moves.count_addresses(url)).sum::<usize>() <= MAX_LISTED_ADDRESSES {
                    *urls = urls.iter().flat_map(|url| moves.addresses(url)).collect();
                    continue;
                }
                lists_current = true;
            }
            let on_address = filter.predicate.clone();
            let moved = MovedPredicate {
                corrections: corrections.clone(),
                on_address,
                lists_current,
                results: KnownResults::default(),
            };
            filter.predicate = Predicate::Moved(Box::new(moved));
        }
        for (site, moves) in corrections.all_moves() {
            let hashes = moves.current_hashes(site).iter();
            let sought = hashes.filter(|(_, current)| self.sought_pages.binary_search(current).is_ok());
            let earlier: Vec<u64> = sought.map(|(&earlier, _)| earlier).collect();
            self.sought_pages.extend(earlier);
            self.sought_pages.sort_unstable();
        }
        self.corrections = corrections;
    }

    /// Returns true if other nodes may add to the rows of moved pages.
    pub fn has_spread_moves(&self) -> bool {
        self.lacks_shards && self.corrections.has_moves() && self.stage != super::ListStage::Ranking
    }

    /// Returns true if a list must keep the row of this URL for that reason.
    pub(crate) fn keeps_moved(&self, url: &str) -> bool {
        self.has_spread_moves() && self.corrections.joins(url)
    }
}
