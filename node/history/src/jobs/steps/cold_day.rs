//! Makes the cold tables of a day from its raw events.
//!
//! Invariant: a site has as many events in the cold tables as its receipts have counted.

use crate::day::DayStart;
use crate::format::cold::{LocalDay, SliceBuilder, TextIds};
use crate::format::scan::{ColumnNames, Selection};
use crate::jobs::files::cold_files::ColdKind;
use crate::jobs::files::cold_output::{ColdOutput, Division};
use crate::jobs::files::inputs::{InputGroup, SegmentInput};
use crate::jobs::files::site_events::{Receipts, SiteEvents, add_receipts};
use crate::jobs::{JobContext, JobError};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::event_table::EventTable;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::frames::rows::order_by;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tidemark_server::work;

/// Makes and stores the cold tables of a day's tables.
pub(crate) async fn make_cold_day(
    context: &JobContext,
    day: DayStart,
    groups: &[InputGroup],
    division: Division,
) -> Result<Vec<v1::Segment>, JobError> {
    let store = context.segments();
    let most_events = context.settings.merged_events;
    let mut output = ColdOutput::new(context, ColdKind::Day { day, expires_with: day });
    for InputGroup { schema, inputs, .. } in groups {
        let receipts = read_receipts(context, inputs).await?;
        let all = SiteEvents::all_sites(day, ColumnNames::default().with(schema));
        let mut slices = DaySlices::new(schema, &context.settings.calendars);
        slices.expect(&receipts);
        for SegmentInput { segment, .. } in inputs {
            if slices.events + segment.rows > most_events {
                slices.write(&mut output, division).await?;
            }
            if segment.rows <= most_events
                && let Some(events) = store.events(segment, Arc::clone(schema)).await?
            {
                slices = slices.with_events(vec![events]).await;
                continue;
            }
            // The table does not fit into memory, or has its columns in another order.
            let mut reads = all.read(store, vec![segment.clone()]);
            while let Some(piece) = reads.try_next().await? {
                if slices.events + piece.event_count() > most_events {
                    slices.write(&mut output, division).await?;
                }
                slices = slices.with_events(piece.groups).await;
            }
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
    while let Some(piece) = reads.try_next().await? {
        if slices.events + piece.event_count() > context.settings.merged_events {
            parts.extend(slices.write_run(context, day).await?);
        }
        slices.expect(&piece.receipts);
        slices.add_facts(&piece.receipts);
        slices = slices.with_events(piece.groups).await;
    }
    slices.check_counts(day)?;
    parts.extend(slices.write_run(context, day).await?);
    Ok(parts)
}

/// Reads the receipts of tables or rows.
pub(crate) async fn read_receipts(
    context: &JobContext,
    inputs: &[SegmentInput],
) -> Result<Receipts, JobError> {
    let store = context.segments();
    let footers: Vec<_> = inputs.iter().map(|input| input.footer.clone()).collect();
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

    async fn with_events(mut self, tables: Vec<EventTable>) -> Self {
        let add = move || {
            for table in &tables {
                self.add_events(table);
            }
            self
        };
        work::run_on_own_thread(add).await
    }

    fn add_events(&mut self, table: &EventTable) {
        let bucket_of =
            |event: u32| BucketStart::containing(EventTime::from_unix_ms(table.time_ms[event as usize]));
        // A site with several ids comes several times, and finds its builder by its name.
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
