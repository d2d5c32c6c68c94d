//! Divides new slices into parts.
//!
//! A query of one site reads the footer of each of its parts, which grows with the other sites there. So sites share a part only with a few
//! others of their own size: a part has up to 24 small sites, up to 16 medium ones, or one large site. A few small sites stay in one file.

use super::cold_files::{ColdKind, WrittenCold};
use super::segment_store::ObjectError;
use crate::catalog::part::{FEW_SITES, SiteHash};
use crate::day::DayStart;
use crate::format::SegmentError;
use crate::format::cold::{ColdWriter, Layout, Slice};
use crate::jobs::{JobContext, JobError};
use crate::store::paths::{DaySegment, ObjectPath};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;
use tidemark_server::work;

/// Events below which a site is small. It adds 40 bytes to a footer, and a larger one may add kilobytes.
const SMALL_SITE_EVENTS: u64 = 4_096;
const SMALL_SITES_PER_PART: usize = 24;
const MEDIUM_SITES_PER_PART: usize = 16;
/// Sites up to which a file for each lane would have too few of them.
const SITES_WITHOUT_LANES: usize = 64;
/// Limit of a part in bytes, for each event that a merge may have in memory.
const BYTES_PER_EVENT: u64 = 64;
/// A part of a month has this many times the events of a day's part. A merge decodes only one of its slices at a time.
const MONTH_FACTOR: u64 = 8;

/// Way to divide sites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Division {
    /// By lane and size, as far as there are many sites or events.
    ForQueries,
    /// By lane if there are many sites. Another merge follows, so further files would be wasted.
    ForMerge,
    /// By lane in any case.
    ByLane,
}

/// Sites that may share a part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Group {
    lane: u32,
    /// Not set if there is no limit.
    most_sites: Option<usize>,
}

/// Size at which a part ends.
#[derive(Clone, Copy)]
pub(crate) struct PartLimit {
    events: u64,
    bytes: u64,
}

impl PartLimit {
    pub(crate) const fn new(kind: ColdKind, merged_events: u64) -> Self {
        let factor = if matches!(kind, ColdKind::Month { .. }) { MONTH_FACTOR } else { 1 };
        Self { events: merged_events * factor, bytes: merged_events * BYTES_PER_EVENT }
    }

    /// Returns true if two such parts would not fit into one.
    pub(crate) const fn is_half_reached(self, part: &v1::Segment) -> bool {
        2 * part.rows >= self.events || 2 * part.size_bytes >= self.bytes
    }

    fn is_reached(self, writer: &ColdWriter, group: Group) -> bool {
        // A large site's slices have at least half of the limit, and each is a part.
        let factor = if group.most_sites == Some(1) { 2 } else { 1 };
        factor * writer.event_count() >= self.events || writer.memory_bytes() as u64 >= self.bytes
    }
}

/// New parts of one kind. Each has one schema.
pub(crate) struct ColdOutput<'a> {
    context: &'a JobContext,
    kind: ColdKind,
    limit: PartLimit,
    attempt: u64,
    groups: BTreeMap<String, Group>,
    small_sites: BTreeSet<String>,
    writers: Vec<(Group, ColdWriter)>,
    written: Vec<WrittenCold>,
}

impl<'a> ColdOutput<'a> {
    pub(crate) fn new(context: &'a JobContext, kind: ColdKind) -> Self {
        Self {
            context,
            kind,
            limit: PartLimit::new(kind, context.settings.merged_events),
            attempt: context.attempt(),
            groups: BTreeMap::new(),
            small_sites: BTreeSet::new(),
            writers: Vec::new(),
            written: Vec::new(),
        }
    }

    /// Returns an output of another kind that divides the sites in the same way.
    pub(crate) fn with_kind(&self, kind: ColdKind) -> Self {
        Self {
            groups: self.groups.clone(),
            small_sites: self.small_sites.clone(),
            ..Self::new(self.context, kind)
        }
    }

    /// Divides sites, given their numbers of events. Returns them in the order in which they must be written.
    pub(crate) fn divide(&mut self, sites: BTreeMap<String, u64>, division: Division) -> Vec<String> {
        let small = sites.iter().filter(|(_, events)| **events < SMALL_SITE_EVENTS);
        self.small_sites = small.map(|(site, _)| site.clone()).collect();
        let is_large = sites.values().sum::<u64>() > self.limit.events;
        let has_lanes = is_large || sites.len() > SITES_WITHOUT_LANES || division == Division::ByLane;
        let has_sizes = (is_large || sites.len() > FEW_SITES) && division == Division::ForQueries;
        for (site, &events) in &sites {
            let most_sites = match events {
                _ if 2 * events >= self.limit.events && (has_sizes || division == Division::ForMerge) => {
                    Some(1)
                }
                _ if !has_sizes => None,
                ..SMALL_SITE_EVENTS => Some(SMALL_SITES_PER_PART),
                _ => Some(MEDIUM_SITES_PER_PART),
            };
            let lane = if has_lanes { SiteHash::new(site).lane() } else { 0 };
            self.groups.insert(site.clone(), Group { lane, most_sites });
        }
        let mut sites: Vec<String> = sites.into_keys().collect();
        sites.sort_by_cached_key(|site| self.groups[site].lane);
        sites
    }

    /// Adds slices of a site. The iterator runs on another thread, and may do the work of making them.
    pub(crate) async fn write(
        &mut self,
        schema: &Arc<Schema>,
        site: &str,
        mut slices: impl Iterator<Item = Result<Slice, SegmentError>> + Send + 'static,
    ) -> Result<(), JobError> {
        let group = self.groups.get(site).copied().unwrap_or_default();
        let limit = self.limit;
        let is_small = self.small_sites.contains(site);
        loop {
            let mut writer = self.take_writer(schema, site, group).await?;
            let site = site.to_owned();
            let fill = move || {
                while !limit.is_reached(&writer, group) {
                    let Some(slice) = slices.next() else { break };
                    writer.push(&site, slice.map_err(ObjectError::from)?)?;
                }
                Ok::<_, JobError>((writer, slices))
            };
            // A new thread would cost a small site as much as its events do.
            (writer, slices) =
                if is_small { work::run(fill).await } else { work::run_on_own_thread(fill).await }?;
            if !limit.is_reached(&writer, group) {
                self.writers.push((group, writer));
                return Ok(());
            }
            self.store(writer).await?;
        }
    }

    /// Stores the remaining parts, and returns all.
    pub(crate) async fn finish(mut self) -> Result<Vec<WrittenCold>, JobError> {
        for (_, writer) in std::mem::take(&mut self.writers) {
            self.store(writer).await?;
        }
        Ok(self.written)
    }

    async fn take_writer(
        &mut self,
        schema: &Arc<Schema>,
        site: &str,
        group: Group,
    ) -> Result<ColdWriter, JobError> {
        let has_ended = |(other, writer): &mut (Group, ColdWriter)| {
            let is_crowded = |most| writer.sites().filter(|&name| name != site).count() >= most;
            other.lane != group.lane || !writer.accepts(site) || other.most_sites.is_some_and(is_crowded)
        };
        for (_, writer) in self.writers.extract_if(.., has_ended).collect::<Vec<_>>() {
            self.store(writer).await?;
        }
        match self.writers.iter().position(|(other, writer)| *other == group && writer.schema() == schema) {
            Some(position) => Ok(self.writers.swap_remove(position).1),
            None => Ok(ColdWriter::new(schema, self.context.settings.shards, Layout::PACKED)?),
        }
    }

    async fn store(&mut self, writer: ColdWriter) -> Result<(), JobError> {
        let site_hashes = writer.sites().map(|site| SiteHash::new(site).0).collect();
        let (encoded, buckets) = work::run_on_own_thread(move || writer.finish()).await?;
        let Some((first, last)) = buckets.first().zip(buckets.last()) else { return Ok(()) };
        let writer = self.context.settings.writer.clone();
        let name = |day| DaySegment { day, writer, attempt: self.attempt, n: self.written.len() as u32 };
        let (path, expires_with_day_s) = match self.kind {
            ColdKind::Day { day, expires_with } => {
                (ObjectPath::ColdDay(name(day)), expires_with.as_unix_seconds())
            }
            ColdKind::Month { last_day } => (ObjectPath::ColdMonth(name(last_day)), 0),
        };
        let segment = v1::Segment {
            expires_with_day_s,
            site_hashes,
            first_bucket_s: first.as_unix_seconds(),
            last_bucket_s: last.as_unix_seconds(),
            ..encoded.to_segment(&path.to_string())
        };
        self.context.segments().put(&segment.path, encoded.bytes).await?;
        self.written.push((segment, buckets.into_iter().map(DayStart::of).collect()));
        Ok(())
    }
}
