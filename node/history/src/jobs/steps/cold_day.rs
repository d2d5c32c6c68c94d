//! Makes the cold tables of a day from its raw events.
//!
//! Owns: dividing the events by site and local day, the number of them in memory, and checking them against the receipts.
//! Does not own: choosing the inputs (`tables`, `merge`, `legacy`), the slices (`cold`).
//!
//! Invariant: a site has as many events in the cold tables as its receipts have counted.

use crate::catalog::DayHistory;
use crate::day::DayStart;
use crate::format::cold::{LocalDay, SliceBuilder, TextIds};
use crate::format::scan::Selection;
use crate::format::table::is_table;
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_files::ColdKind;
use crate::jobs::files::cold_output::{ColdOutput, Division};
use crate::jobs::files::inputs::InputGroup;
use crate::jobs::files::site_events::{Receipts, SiteEvents, TableEvents, add_receipts};
use crate::jobs::{JobContext, JobError};
use crate::reader::archive::flush_name;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::block::{BlockId, DecodedBlock};
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::event_table::{EventTable, EventTableBuilder};
use tidemark_model::data::rows::order_by;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::slice::BlockPart;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tidemark_server::work;

/// Segments of a day with one schema.
pub(crate) struct ColdSource {
    /// Segments that queries read. They have the receipts.
    pub(crate) queried: InputGroup,
    /// Segments with the events of these receipts, each once. Events of other sites are left out.
    pub(crate) raw: Vec<v1::Segment>,
}

impl ColdSource {
    /// Creates a source of tables, which have their own events.
    pub(crate) fn from_tables(queried: InputGroup) -> Self {
        Self { raw: queried.inputs.iter().map(|table| table.segment.clone()).collect(), queried }
    }

    /// Creates a source of some commits of a day.
    pub(crate) fn from_commits(queried: InputGroup, day: &DayHistory) -> Self {
        let commits = queried
            .inputs
            .iter()
            .filter_map(|input| day.commits().find(|commit| commit.queried() == Some(&input.segment)));
        Self { raw: commits.filter_map(|commit| commit.raw().cloned()).collect(), queried }
    }
}

/// Makes and stores the cold tables of a day.
pub(crate) async fn make_cold_day(
    context: &JobContext,
    day: DayStart,
    sources: &[ColdSource],
    division: Division,
) -> Result<Vec<v1::Segment>, JobError> {
    let mut output = ColdOutput::new(context, ColdKind::Day { day, expires_with: day });
    for source in sources {
        let receipts = receipts_of(context, &source.queried).await?;
        let mut slices = DaySlices::new(&source.queried.schema, &context.settings.calendars);
        slices.expect(&receipts);
        for segment in &source.raw {
            if slices.events + segment.rows > context.settings.merged_events {
                slices.write(&mut output, division).await?;
            }
            let table = events_of(context, segment, &source.queried.schema).await?;
            let add = move || {
                slices.add_events(&table);
                slices
            };
            slices = work::run_on_own_thread(add).await;
        }
        slices.check_counts(day)?;
        slices.add_facts(&receipts);
        slices.write(&mut output, division).await?;
    }
    Ok(output.finish().await?.into_iter().map(|(segment, _)| segment).collect())
}

/// Makes and stores parts for some events of a day's tables. `chosen` has the names of `schema`.
pub(crate) async fn make_parts(
    context: &JobContext,
    day: DayStart,
    tables: &[v1::Segment],
    chosen: &SiteEvents<'_>,
    schema: &Arc<Schema>,
) -> Result<Vec<v1::Segment>, JobError> {
    let mut slices = DaySlices::new(schema, &context.settings.calendars);
    let mut parts = Vec::new();
    let mut reads = chosen.read(context.segments(), tables.to_vec());
    while let Some(TableEvents { groups, receipts }) = reads.try_next().await? {
        let events: usize = groups.iter().map(|group| group.site.len()).sum();
        if slices.events + events as u64 > context.settings.merged_events {
            parts.extend(slices.write_run(context, day).await?);
        }
        let add = move || {
            slices.expect(&receipts);
            slices.add_facts(&receipts);
            for group in &groups {
                slices.add_events(group);
            }
            slices
        };
        slices = work::run_on_own_thread(add).await;
    }
    slices.check_counts(day)?;
    parts.extend(slices.write_run(context, day).await?);
    Ok(parts)
}

async fn receipts_of(context: &JobContext, group: &InputGroup) -> Result<Receipts, JobError> {
    let store = context.segments();
    let footers: Vec<_> = group.inputs.iter().map(|input| input.footer.clone()).collect();
    let reads = stream::iter(footers).map(|footer| async move {
        store.rows(&footer, &Selection { rows: false, ..Selection::everything(footer.schema()) }).await
    });
    let mut reads = reads.buffered(context.loader.parallel);
    let mut receipts = Receipts::new();
    while let Some(rows) = reads.try_next().await? {
        add_receipts(&mut receipts, &rows);
    }
    Ok(receipts)
}

/// Reads the events that count of a table or raw segment, with the columns of a schema.
async fn events_of(
    context: &JobContext,
    segment: &v1::Segment,
    schema: &Arc<Schema>,
) -> Result<EventTable, JobError> {
    let store = context.segments();
    let rules = context.loader.rules(schema);
    let mut blocks: Vec<(BucketStart, v1::Block)> = Vec::new();
    if is_table(segment) {
        if let Some(events) = store.events(segment, Arc::clone(schema)).await? {
            return Ok(events);
        }
        let table = store.table(segment).await?;
        let path = segment.path.clone();
        let flushes =
            work::run_on_own_thread(move || table.to_blocks(&path)).await.map_err(ObjectError::from)?;
        for ((bucket, _), flushed) in flushes {
            blocks.extend(flushed.blocks.into_iter().map(|block| (bucket, block)));
        }
    } else if let Some(name) = flush_name(segment) {
        blocks.extend(store.blocks(segment).await?.into_iter().map(|block| (name.bucket, block)));
    }
    let convert = move || {
        let mut events = EventTableBuilder::new(Arc::clone(&rules.schema));
        let mut decoded = DecodedBlock::default();
        for (bucket, block) in blocks {
            let unreadable = |source| JobError::Block { bucket, source };
            let id = BlockId::of(&block, rules.shards).map_err(unreadable)?;
            decoded.read(&block, rules.shards).map_err(unreadable)?;
            // A block of format 1 has the events of all its buckets.
            events.push_part(id, &decoded, BlockPart::in_bucket(&decoded, bucket));
        }
        Ok(events.take())
    };
    work::run_on_own_thread(convert).await
}

/// Slices of a day that are not written yet.
struct DaySlices {
    schema: Arc<Schema>,
    calendars: SiteCalendars,
    builders: BTreeMap<String, BTreeMap<LocalDay, SliceBuilder>>,
    /// Number of events in `builders`.
    events: u64,
    /// By site: the number of counted events that were not added yet.
    expected: BTreeMap<String, i128>,
    ids: TextIds,
}

impl DaySlices {
    fn new(schema: &Arc<Schema>, calendars: &SiteCalendars) -> Self {
        Self {
            schema: Arc::clone(schema),
            calendars: calendars.clone(),
            builders: BTreeMap::new(),
            events: 0,
            expected: BTreeMap::new(),
            ids: TextIds::default(),
        }
    }

    fn expect(&mut self, receipts: &Receipts) {
        for (site, by_bucket) in receipts {
            let counted: i128 = by_bucket.values().map(|facts| i128::from(facts.counted)).sum();
            *self.expected.entry(site.clone()).or_default() += counted;
        }
    }

    fn check_counts(&self, day: DayStart) -> Result<(), JobError> {
        let wrong = self.expected.iter().find(|(_, missing)| **missing != 0);
        wrong.map_or(Ok(()), |(site, _)| Err(JobError::Miscounted { day, site: site.clone() }))
    }

    fn add_events(&mut self, table: &EventTable) {
        let bucket_of =
            |event: u32| BucketStart::containing(EventTime::from_unix_ms(table.time_ms[event as usize]));
        let by_site = order_by(&[&table.site], table.site.len());
        for events in by_site.chunk_by(|&a, &b| table.site[a as usize] == table.site[b as usize]) {
            let site = &table.texts[table.site[events[0] as usize] as usize];
            let Some(expected) = self.expected.get_mut(site) else { continue };
            *expected -= events.len() as i128;
            self.events += events.len() as u64;
            let calendar = self.calendars.of(site);
            let builders = self.builders.entry(site.clone()).or_default();
            let mut rest = events.to_vec();
            while let Some(&first) = rest.first() {
                let day = LocalDay::of(bucket_of(first), &calendar);
                let of_day: Vec<u32> = rest
                    .extract_if(.., |event| (day.first..=day.last).contains(&bucket_of(*event)))
                    .collect();
                let builder = builders.entry(day).or_insert_with(|| SliceBuilder::new(&self.schema, day));
                builder.push_events(table, &of_day, &mut self.ids);
            }
        }
    }

    fn add_facts(&mut self, receipts: &Receipts) {
        for (site, by_bucket) in receipts {
            let calendar = self.calendars.of(site);
            let builders = self.builders.entry(site.clone()).or_default();
            for (&bucket, facts) in by_bucket {
                let day = LocalDay::of(bucket, &calendar);
                builders
                    .entry(day)
                    .or_insert_with(|| SliceBuilder::new(&self.schema, day))
                    .add_facts(bucket, facts);
            }
        }
    }

    async fn write_run(&mut self, context: &JobContext, day: DayStart) -> Result<Vec<v1::Segment>, JobError> {
        let mut output = ColdOutput::new(context, ColdKind::Day { day, expires_with: day });
        self.write(&mut output, Division::ForQueries).await?;
        Ok(output.finish().await?.into_iter().map(|(part, _)| part).collect())
    }

    async fn write(&mut self, output: &mut ColdOutput<'_>, division: Division) -> Result<(), JobError> {
        self.events = 0;
        let sizes = self
            .builders
            .iter()
            .map(|(site, days)| (site.clone(), days.values().map(SliceBuilder::event_count).sum()));
        for site in output.divide(sizes.collect(), division) {
            let builders = self.builders.remove(&site).unwrap_or_default().into_values();
            output.write(&self.schema, &site, builders.filter_map(SliceBuilder::finish).map(Ok)).await?;
        }
        Ok(())
    }
}
