//! Frames: rows in memory, by column, as scans read them.
//!
//! A shard has a frame for each bucket (five minutes), with a row for each event. A stored file is decoded into frames of buckets, days or longer
//! spans, whose rows are sums of events.
//!
//! Invariants of a shard's frames:
//! * The numbers are a function of the coverage: the same blocks result in the same numbers, in any order.
//! * A block counts once.

mod changes;
mod closed;
mod columns;
mod count;
mod events;
mod facts;
mod merge;
mod more;
mod recent;
mod site_rows;
mod totals;

use crate::data::blocks::block::ProducerId;
use crate::data::blocks::checksum::EventsChecksum;
use crate::data::blocks::coverage::Coverage;
use crate::data::frames::cardinality::{OTHER, OTHER_ID, UNSET_ID};
use crate::data::frames::column::RowSet;
use crate::data::frames::dictionary::{Dictionary, hash_text};
use crate::data::frames::pages::Pages;
use crate::data::schema::{DimensionSource, Schema};
use crate::data::time::BucketStart;
pub use changes::FramePosition;
pub use closed::ClosedTable;
pub(crate) use columns::{Cells, FrameColumns};
pub(crate) use count::{CountScratch, Timeliness};
pub(crate) use events::{EventColumns, EventNames};
pub use facts::SiteFacts;
use more::MoreRecords;
pub use recent::NewEvents;
pub(crate) use site_rows::SiteRows;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_proto::v1::Reason;

/// Rows of one span of time.
#[derive(Clone, Debug)]
pub struct Frame {
    pub(crate) start: BucketStart,
    pub(crate) schema: Arc<Schema>,
    /// Distinguishes the frame from others with the same start. Copies share it.
    identity: Arc<()>,
    pub(crate) coverage: Coverage,
    /// Checksum of the events of these blocks.
    checksum: EventsChecksum,
    pub(crate) origin: FrameOrigin,
    /// One dictionary per dimension of the schema; id 0 is "not set", id 1 is `(other)`.
    pub(crate) dictionaries: Vec<Arc<Dictionary>>,
    /// Kinds of the events in memory.
    kinds: Arc<Dictionary>,
    /// Not set until an event has a name that the schema lacks.
    more: Option<Arc<MoreRecords>>,
    site_names: Arc<Dictionary>,
    pub(crate) pages: Arc<Pages>,
    /// By id.
    sites: Arc<Vec<Site>>,
    pub(crate) columns: Arc<FrameColumns>,
    /// Number of rows at the position to which the frame is [rewound](Self::rewind). The columns have later rows, too.
    rewound_to: Option<usize>,
}

/// Data of a site apart from its rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Site {
    pub(crate) facts: SiteFacts,
    /// Some names of dimensions and values that events have and the schema lacks. Only for frames in memory.
    pub(crate) missed_names: BTreeSet<String>,
}

pub(crate) const MAX_MISSED_NAMES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameOrigin {
    /// Counted from blocks.
    Memory,
    /// Events that were counted since an earlier read of the frame.
    Changes,
    /// Committed events of one or more shards ([`ClosedTable`]).
    Closed,
    /// Loaded from a stored table or cold table. It has no coverage.
    Segment,
    /// The same for a file of rows, which has the values beyond a limit as `(other)`.
    RowFile,
}

impl Frame {
    /// Makes an empty frame.
    pub fn new(start: BucketStart, schema: Arc<Schema>) -> Self {
        Self::with_origin(start, schema, FrameOrigin::Memory)
    }

    pub(crate) fn with_origin(start: BucketStart, schema: Arc<Schema>, origin: FrameOrigin) -> Self {
        let mut dictionary = Dictionary::default();
        assert_eq!((dictionary.intern(""), dictionary.intern(OTHER)), (UNSET_ID, OTHER_ID));
        let unset = Arc::new(dictionary);
        let columns = match origin {
            FrameOrigin::Memory | FrameOrigin::Changes | FrameOrigin::Closed => {
                FrameColumns::of_events(&schema)
            }
            FrameOrigin::Segment | FrameOrigin::RowFile => FrameColumns::of_measures(&schema),
        };
        Self {
            start,
            identity: Arc::default(),
            coverage: Coverage::default(),
            checksum: EventsChecksum::default(),
            origin,
            // All dimensions share one until they have values.
            dictionaries: schema.dimensions().iter().map(|_| Arc::clone(&unset)).collect(),
            kinds: Arc::default(),
            more: None,
            site_names: Arc::default(),
            pages: Arc::default(),
            sites: Arc::default(),
            columns: Arc::new(columns),
            rewound_to: None,
            schema,
        }
    }

    /// Returns a frame with the same names, but with other rows, and without coverage.
    fn with_rows(&self, sites: Vec<Site>, columns: Arc<FrameColumns>) -> Self {
        Self {
            start: self.start,
            schema: Arc::clone(&self.schema),
            identity: Arc::clone(&self.identity),
            coverage: Coverage::default(),
            checksum: EventsChecksum::default(),
            origin: self.origin,
            dictionaries: self.dictionaries.clone(),
            kinds: Arc::clone(&self.kinds),
            more: self.more.clone(),
            site_names: Arc::clone(&self.site_names),
            pages: Arc::clone(&self.pages),
            sites: Arc::new(sites),
            columns,
            rewound_to: None,
        }
    }

    /// Returns the first bucket of the span.
    pub fn start(&self) -> BucketStart {
        self.start
    }

    /// Returns the rows of this frame at other starts. `start` returns that of a site. Sites with the same start stay in one frame.
    pub fn with_starts(&self, start: impl Fn(&str) -> BucketStart) -> Vec<Self> {
        let mut by_start: BTreeMap<BucketStart, Vec<usize>> = BTreeMap::new();
        for (id, site) in self.sites().enumerate() {
            by_start.entry(start(site)).or_default().push(id);
        }
        if let (1, Some((&start, _))) = (by_start.len(), by_start.first_key_value()) {
            return vec![Self { start, ..self.clone() }];
        }
        let all = self.columns.rows_by_site(self.sites.len());
        let part = |(start, ids): (BucketStart, Vec<usize>)| {
            let mut rows = vec![RowSet::default(); self.sites.len()];
            let mut sites = vec![Site::default(); self.sites.len()];
            for id in ids {
                rows[id].clone_from(&all[id]);
                sites[id].clone_from(&self.sites[id]);
            }
            Self { start, ..self.with_rows(sites, Arc::new(self.columns.select(&rows))) }
        };
        by_start.into_iter().map(part).collect()
    }

    /// Returns the blocks whose events in this frame are counted.
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// Returns the checksum of the counted events.
    pub fn checksum(&self) -> EventsChecksum {
        self.checksum
    }

    /// Returns the number of rows.
    pub fn row_count(&self) -> usize {
        self.rewound_to.unwrap_or(self.columns.len())
    }

    /// Returns true if there are neither rows nor facts.
    pub fn is_empty(&self) -> bool {
        self.columns.len() == 0 && self.sites.iter().all(|site| site.facts == SiteFacts::default())
    }

    /// Returns the sites that have events in the frame.
    pub fn sites(&self) -> impl Iterator<Item = &str> {
        self.site_names.iter()
    }

    /// Returns each site with its number of URLs, and of combinations of a URL and values of dimensions. The latter is an estimate beyond
    /// [`EXACT_MAX`](crate::data::frames::measure::unique::EXACT_MAX). This reads all rows.
    pub fn site_sizes(&self) -> impl Iterator<Item = (&str, u64, u64)> {
        let sites = self.rows_by_site().into_iter();
        sites.map(|site| (site.name, site.urls().len() as u64, site.distinct_keys()))
    }

    /// Returns the facts of a site: counted, late, rejected and repeated events.
    pub fn facts(&self, site: &str) -> Option<&SiteFacts> {
        self.site_names.find(site).map(|id| &self.sites[id as usize].facts)
    }

    /// Returns the names of the dimensions.
    pub fn dimensions(&self) -> &[String] {
        self.schema.dimensions()
    }

    /// Returns the texts that the ids of a dimension refer to; `None` if the frame lacks it.
    pub(crate) fn texts(&self, source: DimensionSource<'_>) -> Option<&Dictionary> {
        match source {
            DimensionSource::Column(at) => Some(&self.dictionaries[at]),
            DimensionSource::Kind => Some(&*self.kinds).filter(|kinds| !kinds.is_empty()),
            DimensionSource::Minute => None,
            DimensionSource::More(name) => self.more.as_ref()?.texts(name),
        }
    }

    /// Returns the rows of each spelling of a site.
    pub(crate) fn rows_by_spelling(&self, site: &str) -> Vec<SiteRows<'_>> {
        let ids = self.ids_of(Some(site)).into_iter();
        ids.map(|id| SiteRows::new(self, id, self.columns.rows_of(id))).collect()
    }

    pub(crate) fn rows_by_site(&self) -> Vec<SiteRows<'_>> {
        let rows = self.columns.rows_by_site(self.sites.len());
        (0..).zip(rows).map(|(id, rows)| SiteRows::new(self, id, rows)).collect()
    }

    /// Returns the approximate size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        let dictionaries: usize = self.dictionaries.iter().map(|dictionary| dictionary.heap_bytes()).sum();
        self.coverage.heap_bytes()
            + dictionaries
            + self.dictionaries.capacity() * (size_of::<Arc<Dictionary>>() + size_of::<Dictionary>())
            + self.kinds.heap_bytes()
            + self.more.as_deref().map_or(0, MoreRecords::heap_bytes)
            + self.site_names.heap_bytes()
            + self.pages.heap_bytes()
            + self.sites.capacity() * size_of::<Site>()
            + size_of::<FrameColumns>()
            + self.columns.heap_bytes()
    }

    /// Adds a block to the coverage.
    pub(crate) fn cover(&mut self, producer: ProducerId, seq: u64) {
        let is_new = self.coverage.insert(producer, seq);
        assert!(is_new, "a block counts once");
    }

    /// Records events that are not counted.
    pub(crate) fn reject(&mut self, site: &str, reason: Reason, events: u32) {
        let site = self.site(site);
        let facts = &mut Arc::make_mut(&mut self.sites)[site as usize].facts;
        // A block without events names its bucket by an empty receipt.
        if events > 0 {
            *facts.rejected.entry(reason).or_default() += u64::from(events);
        }
    }

    /// Records that events of a site have a dimension or value that the schema lacks. The first names in alphabetical order stay, so the result does not depend
    /// on the order of events.
    pub(crate) fn miss_name(&mut self, site: &str, name: &str) {
        let site = self.site(site);
        let missed = &self.sites[site as usize].missed_names;
        let is_beyond =
            missed.len() == MAX_MISSED_NAMES && missed.last().is_some_and(|last| name > last.as_str());
        if is_beyond || missed.contains(name) {
            return;
        }
        let names = &mut Arc::make_mut(&mut self.sites)[site as usize].missed_names;
        names.insert(name.to_owned());
        if names.len() > MAX_MISSED_NAMES {
            names.pop_last();
        }
    }

    pub(crate) fn add_facts(&mut self, site: &str, facts: &SiteFacts) {
        let site = self.site(site);
        Arc::make_mut(&mut self.sites)[site as usize].facts.merge(facts);
    }

    /// Returns the id of a site, which is added if it is new.
    pub(crate) fn site(&mut self, name: &str) -> u32 {
        self.site_hashed(name, hash_text(name))
    }

    fn site_hashed(&mut self, name: &str, hash: u64) -> u32 {
        if let Some(id) = self.site_names.find_hashed(name, hash) {
            return id;
        }
        Arc::make_mut(&mut self.sites).push(Site::default());
        Arc::make_mut(&mut self.site_names).intern_hashed(name, hash)
    }

    /// Groups the rows by site, which makes queries of single sites faster. Does nothing if few rows are not grouped. Returns false if a query reads
    /// the bucket.
    pub(crate) fn group_rows(bucket: &mut Arc<Self>) -> bool {
        let Some(bucket) = Arc::get_mut(bucket) else { return false };
        let Some(columns) = Arc::get_mut(&mut bucket.columns) else { return false };
        columns.group_if_many(bucket.sites.len(), 1);
        true
    }

    /// Groups all rows by site, after the rows of a segment were added.
    pub(crate) fn group_all_rows(&mut self) {
        Arc::make_mut(&mut self.columns).group(self.sites.len());
    }
}
