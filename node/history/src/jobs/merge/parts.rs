//! Joins parts, one site after the other.
//!
//! The slices of a site and local day become one, as far as they fit into memory. So a small site gets one slice a day, and a large one
//! several that follow each other in time. Slices with different schemas stay apart: "not set" differs from a dimension that a schema lacks.

use super::returning::ReturningVisitors;
use crate::catalog::History;
use crate::catalog::part::{SiteHash, has_buckets};
use crate::day::DayStart;
use crate::format::SegmentError;
use crate::format::cold::{LocalDay, OldEvents, SectionReader, Slice, SliceBuilder, SliceHead};
use crate::jobs::files::cold_files::{ColdChange, ColdFile, ColdKind, WrittenCold, count_by_site};
use crate::jobs::files::cold_output::{ColdOutput, Division};
use crate::jobs::steps::replace::{ReplaceAttempt, replace_cold};
use crate::jobs::{JobContext, JobError};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::RandomState;
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;

/// Reason in the record of a replacement that moves days into their month.
pub(super) const MONTH_REASON: &str = "month";

/// Parts that are replaced by others with the same events.
#[derive(Clone, Debug)]
pub(super) struct PartMerge {
    pub(super) inputs: Vec<v1::Segment>,
    pub(super) kind: ColdKind,
    pub(super) division: Division,
    pub(super) month: Option<MonthMove>,
}

/// Move of days into their month.
#[derive(Clone, Debug)]
pub(super) struct MonthMove {
    /// Last UTC day of the month whose raw events have expired.
    pub(super) through: DayStart,
    /// Days that name any input. The others have expired.
    pub(super) live: BTreeSet<DayStart>,
    /// Parts that show whether a site has returning visitors.
    pub(super) nearby: Vec<v1::Segment>,
}

impl PartMerge {
    pub(super) const fn new(inputs: Vec<v1::Segment>, kind: ColdKind, division: Division) -> Self {
        Self { inputs, kind, division, month: None }
    }

    /// Only the parts of a month can be wanted by the merges of two lanes.
    pub(super) fn shares_input(&self, other: &Self) -> bool {
        self.month.is_some()
            && self.inputs.iter().any(|input| other.inputs.iter().any(|theirs| theirs.path == input.path))
    }
}

pub(super) async fn merge_parts(
    context: &JobContext,
    history: &History,
    merges: &[PartMerge],
) -> Result<ReplaceAttempt, JobError> {
    let mut changes = Vec::new();
    for merge in merges {
        changes.push(ColdChange { old: merge.inputs.clone(), new: Merger::run(context, merge).await? });
    }
    let reason = if merges.iter().any(|merge| merge.month.is_some()) { MONTH_REASON } else { "compaction" };
    replace_cold(context, history, reason, &changes).await
}

fn is_month(part: &v1::Segment) -> bool {
    matches!(ColdKind::of(part), Some(ColdKind::Month { .. }))
}

/// Slice of an input.
#[derive(Clone, Copy)]
struct SlicePlace {
    file: usize,
    position: usize,
    head: SliceHead,
}

struct Merger<'a> {
    context: &'a JobContext,
    merge: &'a PartMerge,
    /// Inputs whose visitors still have their hashes.
    days: Vec<ColdFile<'a>>,
    months: Vec<ColdFile<'a>>,
    returning: ReturningVisitors<'a>,
    merged: ColdOutput<'a>,
    /// First halves of local days that are not due for their month.
    waiting: ColdOutput<'a>,
    /// By site: the events that the new parts must have.
    expected: BTreeMap<String, u64>,
}

impl<'a> Merger<'a> {
    async fn run(context: &'a JobContext, merge: &'a PartMerge) -> Result<Vec<WrittenCold>, JobError> {
        let store = context.segments();
        let (months, days): (Vec<_>, Vec<_>) = merge.inputs.iter().cloned().partition(is_month);
        let days = ColdFile::open_all(store, &days).await?;
        let months = ColdFile::open_all(store, &months).await?;
        let expected = count_by_site(days.iter().chain(&months));
        let mut merged = ColdOutput::new(context, merge.kind);
        let sites = merged.divide(expected.clone(), merge.division);
        let day = merge.month.as_ref().map_or(merge.kind.day(), |month| month.through);
        let waiting = merged.with_kind(ColdKind::Day { day, expires_with: day.next().unwrap_or(day) });
        let returning =
            ReturningVisitors::open(store, merge.month.as_ref().map_or(&[], |month| &month.nearby)).await?;
        let mut merger = Self { context, merge, days, months, returning, merged, waiting, expected };
        for site in &sites {
            merger.copy_months(site).await?;
            merger.join_days(site).await?;
        }
        merger.finish().await
    }

    /// Returns the new parts, after a check that their stored footers have all events of each site.
    async fn finish(self) -> Result<Vec<WrittenCold>, JobError> {
        let mut written = self.merged.finish().await?;
        written.extend(self.waiting.finish().await?);
        let parts: Vec<v1::Segment> = written.iter().map(|(part, _)| part.clone()).collect();
        let parts = ColdFile::open_all(self.context.segments(), &parts).await?;
        let stored = count_by_site(&parts);
        for (site, events) in self.expected {
            if stored.get(&site).copied().unwrap_or(0) != events {
                return Err(JobError::Miscounted { day: self.merge.kind.day(), site });
            }
        }
        Ok(written)
    }

    /// Copies the slices that a month has already, unless their days have expired.
    async fn copy_months(&mut self, site: &str) -> Result<(), JobError> {
        for file in &mut self.months {
            let Some(mut section) = file.section(site).await? else { continue };
            let mut live = Vec::new();
            for (position, head) in section.heads().into_iter().enumerate() {
                let days = [head.first, head.last].map(DayStart::of);
                if self
                    .merge
                    .month
                    .as_ref()
                    .is_none_or(|month| days.iter().any(|day| month.live.contains(day)))
                {
                    live.push(position);
                } else if let Some(expected) = self.expected.get_mut(site) {
                    *expected = expected.saturating_sub(head.events as u64);
                }
            }
            let slices = live.into_iter().map(move |position| section.slice(position));
            self.merged.write(file.footer.schema(), site, slices).await?;
        }
        Ok(())
    }

    async fn join_days(&mut self, site: &str) -> Result<(), JobError> {
        let mut by_day: BTreeMap<LocalDay, Vec<SlicePlace>> = BTreeMap::new();
        for (file, table) in self.days.iter_mut().enumerate() {
            for (position, head) in table.heads(site).await?.into_iter().enumerate() {
                by_day.entry(head.day).or_default().push(SlicePlace { file, position, head });
            }
        }
        let month = match self.merge.month.as_ref().filter(|_| !by_day.is_empty()) {
            Some(month) => Some((month.through, self.form_in_month(site).await?)),
            None => None,
        };
        for (day, places) in by_day {
            let form = month.filter(|(through, _)| DayStart::of(day.last) <= *through).map(|(_, form)| form);
            let has_visitors = places.iter().any(|place| place.head.has_hashes());
            let repeats_visitors =
                form.is_some() && has_visitors && self.is_anonymous_already(site, day).await?;
            let batches = self.batches(places, form);
            let identity = match batches.len() {
                1 => Identity::Numbers(self.context.attempt()),
                _ => Identity::Pseudonyms(RandomState::new()),
            };
            for places in batches {
                let schema = Arc::clone(self.days[places[0].file].footer.schema());
                let mut slices = Vec::new();
                for place in places {
                    slices.extend(
                        self.days[place.file].section(site).await?.map(|section| (section, place.position)),
                    );
                }
                let change = SliceChange {
                    schema: Arc::clone(&schema),
                    day,
                    identity: identity.clone(),
                    form,
                    repeats_visitors,
                };
                let slice = std::iter::once_with(move || change.apply(slices)).filter_map(Result::transpose);
                let output =
                    if month.is_some() && form.is_none() { &mut self.waiting } else { &mut self.merged };
                output.write(&schema, site, slice).await?;
            }
        }
        Ok(())
    }

    /// Returns true if a month has other events of a local day, whose visitors have lost their hashes.
    async fn is_anonymous_already(&self, site: &str, day: LocalDay) -> Result<bool, JobError> {
        for part in self.merge.month.iter().flat_map(|month| &month.nearby) {
            if is_month(part)
                && has_buckets(part, &(day.first..day.last.next()))
                && SiteHash::new(site).may_be_in(part)
            {
                let heads = ColdFile::open(self.context.segments(), part).await?.heads(site).await?;
                if heads.iter().any(|head| head.day == day && head.is_anonymous()) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Divides the slices of a local day into those that become one.
    fn batches(&self, mut places: Vec<SlicePlace>, form: Option<OldEvents>) -> Vec<Vec<SlicePlace>> {
        let settings = &self.context.settings;
        let most_events = match form {
            // Without events, only a single slice can tell the visitors of a page. That must not depend on the memory of a node.
            Some(OldEvents::Totals) => settings.rows_at_once,
            // One site takes less memory than a run, and a single slice needs no pseudonyms.
            Some(_) => settings.rows_at_once.min(2 * settings.merged_events),
            None => settings.merged_events,
        };
        let schema = |place: &SlicePlace| self.days[place.file].footer.schema();
        places.sort_by_key(|place| (place.head.last, place.head.first));
        let mut batches: Vec<(u64, Vec<SlicePlace>)> = Vec::new();
        for place in places {
            let more = place.head.events as u64;
            match batches.iter_mut().rfind(|(_, batch)| schema(&batch[0]) == schema(&place)) {
                Some((events, batch)) if *events + more <= most_events => {
                    *events += more;
                    batch.push(place);
                }
                _ => batches.push((more, vec![place])),
            }
        }
        batches.into_iter().map(|(_, batch)| batch).collect()
    }

    async fn form_in_month(&mut self, site: &str) -> Result<OldEvents, JobError> {
        Ok(match OldEvents::for_site(&self.context.settings.old_events, &site_name(site)) {
            OldEvents::Auto if self.returning.are_in(site, &mut self.days).await? => OldEvents::Returning,
            OldEvents::Auto => OldEvents::Anonymous,
            form => form,
        })
    }
}

/// Identity that visitors get in place of their hashes.
#[derive(Clone)]
enum Identity {
    Numbers(u64),
    /// The key has random bits of the operating system, and is never stored.
    Pseudonyms(RandomState),
}

/// Change of the slices of a local day.
struct SliceChange {
    schema: Arc<Schema>,
    day: LocalDay,
    identity: Identity,
    /// Not set while the day is not due.
    form: Option<OldEvents>,
    repeats_visitors: bool,
}

impl SliceChange {
    /// Merges slices, each given by its section and position, and changes their form.
    fn apply(self, mut parts: Vec<(SectionReader, usize)>) -> Result<Option<Slice>, SegmentError> {
        let merged = if let [(section, position)] = parts.as_mut_slice() {
            Some(section.slice(*position)?)
        } else {
            let mut builder = SliceBuilder::new(&self.schema, self.day);
            for (mut section, position) in parts {
                builder.push_slice(&section.slice(position)?);
            }
            builder.finish()
        };
        let Some(mut slice) = merged else { return Ok(None) };
        slice.head.repeats_visitors |= self.repeats_visitors;
        if matches!(self.form, Some(OldEvents::Anonymous | OldEvents::Totals)) {
            match &self.identity {
                Identity::Numbers(seed) => slice.number_visitors(*seed),
                Identity::Pseudonyms(key) => slice.rename_visitors(key),
            }
        }
        if self.form == Some(OldEvents::Totals) {
            slice.drop_events(&self.schema);
        }
        Ok(Some(slice))
    }
}
