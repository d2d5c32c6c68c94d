//! Months: when the raw events of a day have expired, its cold tables move into their month, and lose the hashes of visitors.
//!
//! Owns: merging the slices of each local day, their form, and the replacement.
//! Does not own: the tables that are due (`batch`), recognizing sites with returning visitors (`returning`), the format (`cold`).
//!
//! A local day can be in two UTC days. Its first part waits in a table of its own until the second one is due, so that a visitor of both has one number.
//!
//! Invariants:
//! * One replacement changes all days that name an input. An interrupted merge leaves only unreferenced objects.
//! * Counts, sums and distributions stay, and so do the distinct visitors of each local day.

mod batch;
mod returning;

use super::files::cold_files::{ColdFile, ColdKind, ColdOutput, WrittenCold, with_cold_replaced};
use super::retention::Retention;
use super::steps::replace::{MAX_ATTEMPTS, ReplaceAttempt, replace};
use super::{JobContext, JobError};
use crate::catalog::{History, RefreshScope};
use crate::day::DayStart;
use crate::format::SegmentError;
use crate::format::cold::{LocalDay, OldEvents, SectionReader, Slice, SliceBuilder, SliceHead};
use batch::MonthBatch;
use futures::future::BoxFuture;
use returning::ReturningVisitors;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::RandomState;
use std::sync::Arc;
use tidemark_model::data::canonical::site_name;
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;

/// Moves the days whose raw events have [expired](super::expire) into their months. Returns the number of replaced days.
///
/// # Errors
/// See [`JobError`]. A month with a damaged table is left as it is. Retries are idempotent.
pub fn merge_months<'a>(
    context: &'a JobContext,
    retention: &'a Retention,
) -> BoxFuture<'a, Result<usize, JobError>> {
    Box::pin(async move {
        context.catalog.refresh(RefreshScope::All).await?;
        let mut replaced_days = 0;
        let mut lost_races = 0;
        let mut done_through = None;
        loop {
            let history = context.catalog.current();
            let Some(batch) =
                MonthBatch::next(&history, context.clock.now().minus(retention.raw), done_through)
            else {
                return Ok(replaced_days);
            };
            match merge_month(context, &history, &batch).await {
                Ok(Some(days)) => replaced_days += days,
                Ok(None) if lost_races < MAX_ATTEMPTS => {
                    lost_races += 1;
                    continue;
                }
                Ok(None) => return Err(JobError::Busy),
                Err(error) if error.is_damage() => {
                    tracing::warn!(%error, "skipped a month with a damaged table")
                }
                Err(error) => return Err(error),
            }
            done_through = Some(batch.through);
        }
    })
}

/// Returns the number of replaced days; `None` if another writer has replaced one of them first.
async fn merge_month(
    context: &JobContext,
    history: &History,
    batch: &MonthBatch,
) -> Result<Option<usize>, JobError> {
    let written = MonthMerge::open(context, batch).await?.run().await?;
    let inputs: Vec<v1::Segment> = batch.days.iter().chain(&batch.month).cloned().collect();
    let days = with_cold_replaced(history, &inputs, &written);
    let count = days.len();
    let attempt = replace(context, history, "month", &days).await?;
    let ReplaceAttempt::Done(record) = attempt else { return Ok(None) };
    tracing::info!(through = %batch.through, number = record.number(), "merged days into their month");
    Ok(Some(count))
}

/// Slice of an input.
#[derive(Clone, Copy)]
struct SlicePlace {
    file: usize,
    position: usize,
    head: SliceHead,
}

/// Merge of a batch, one site after the other.
struct MonthMerge<'a> {
    context: &'a JobContext,
    batch: &'a MonthBatch,
    days: Vec<ColdFile<'a>>,
    month: Vec<ColdFile<'a>>,
    returning: ReturningVisitors<'a>,
    merged: ColdOutput<'a>,
    /// First parts of local days that are not due.
    waiting: ColdOutput<'a>,
}

impl<'a> MonthMerge<'a> {
    async fn open(context: &'a JobContext, batch: &'a MonthBatch) -> Result<Self, JobError> {
        let store = context.segments();
        let day = batch.through;
        Ok(Self {
            context,
            batch,
            days: ColdFile::open_all(store, &batch.days).await?,
            month: ColdFile::open_all(store, &batch.month).await?,
            returning: ReturningVisitors::open(store, &batch.nearby).await?,
            merged: ColdOutput::new(
                context,
                ColdKind::Month { last_day: batch.live.last().copied().unwrap_or(day) },
            ),
            waiting: ColdOutput::new(context, ColdKind::Day { day, expires_with: day.next().unwrap_or(day) }),
        })
    }

    async fn run(mut self) -> Result<Vec<WrittenCold>, JobError> {
        let sites = self.days.iter().chain(&self.month).flat_map(|file| file.footer.sites());
        let sites: BTreeSet<String> = sites.map(str::to_owned).collect();
        for site in &sites {
            self.copy_month(site).await?;
            self.add_days(site).await?;
        }
        let mut written = self.merged.finish().await?;
        written.extend(self.waiting.finish().await?);
        Ok(written)
    }

    /// Copies the slices that the month has already, unless their days have expired.
    async fn copy_month(&mut self, site: &str) -> Result<(), JobError> {
        for file in &mut self.month {
            let Some(mut section) = file.section(site).await? else { continue };
            let is_live = |head: &SliceHead| {
                [head.first, head.last].iter().any(|&bucket| self.batch.live.contains(&DayStart::of(bucket)))
            };
            let heads = section.heads().into_iter().enumerate();
            let live: Vec<usize> =
                heads.filter(|(_, head)| is_live(head)).map(|(position, _)| position).collect();
            let slices = live.into_iter().map(move |position| section.slice(position));
            self.merged.write(file.footer.schema(), site, slices).await?;
        }
        Ok(())
    }

    async fn add_days(&mut self, site: &str) -> Result<(), JobError> {
        let mut by_day: BTreeMap<LocalDay, Vec<SlicePlace>> = BTreeMap::new();
        for (file, table) in self.days.iter_mut().enumerate() {
            for (position, head) in table.heads(site).await?.into_iter().enumerate() {
                by_day.entry(head.day).or_default().push(SlicePlace { file, position, head });
            }
        }
        if by_day.is_empty() {
            return Ok(());
        }
        let form = self.form_of(site).await?;
        for (day, places) in by_day {
            let is_due = DayStart::of(day.last) <= self.batch.through;
            let events: u64 = places.iter().map(|place| place.head.events as u64).sum();
            let schema_of = |place: &SlicePlace| self.days[place.file].footer.schema();
            let is_one_slice = (places.len() == 1 || events <= self.context.settings.rows_at_once)
                && places.iter().all(|place| schema_of(place) == schema_of(&places[0]));
            let identity = if is_one_slice {
                Identity::Numbers(self.context.attempt())
            } else {
                Identity::Pseudonyms(RandomState::new())
            };
            for places in places.chunks(if is_one_slice { places.len() } else { 1 }) {
                let mut parts = Vec::new();
                for place in places {
                    parts.extend(
                        self.days[place.file].section(site).await?.map(|section| (section, place.position)),
                    );
                }
                let schema = Arc::clone(self.days[places[0].file].footer.schema());
                let change = SliceChange {
                    schema: Arc::clone(&schema),
                    day,
                    identity: identity.clone(),
                    form: is_due.then_some(form),
                };
                let slice = std::iter::once_with(move || change.apply(parts)).filter_map(Result::transpose);
                let output = if is_due { &mut self.merged } else { &mut self.waiting };
                output.write(&schema, site, slice).await?;
            }
        }
        Ok(())
    }

    async fn form_of(&mut self, site: &str) -> Result<OldEvents, JobError> {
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
