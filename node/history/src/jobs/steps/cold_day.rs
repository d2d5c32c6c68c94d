//! Makes the cold tables of a day from its raw events.
//!
//! Owns: dividing the events by site and local day, the number of them in memory, and checking them against the receipts.
//! Does not own: choosing the inputs (`tables`, `compact`, `legacy`), the slices (`cold`).
//!
//! Invariant: a site has as many events in the cold tables as its receipts have counted.

use crate::catalog::DayHistory;
use crate::day::DayStart;
use crate::format::cold::{ColdFooter, ColdRequest, LocalDay, SiteCutoffs, SliceBuilder, TextIds};
use crate::format::scan::Selection;
use crate::format::table::is_table;
use crate::jobs::files::ObjectError;
use crate::jobs::files::batches::ShardBatches;
use crate::jobs::files::cold_files::{ColdKind, ColdOutput};
use crate::jobs::files::inputs::InputGroup;
use crate::jobs::{JobContext, JobError};
use crate::reader::archive::flush_name;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::block::{BlockId, DecodedBlock};
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::event_table::{EventTable, EventTableBuilder};
use tidemark_model::data::frame::SiteFacts;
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

/// Facts by site and bucket.
type Receipts = BTreeMap<String, BTreeMap<BucketStart, SiteFacts>>;

/// Numbers of events by site and bucket.
type EventCounts = BTreeMap<(String, BucketStart), u64>;

/// Cutoffs by site.
pub(crate) type Cutoffs = BTreeMap<String, SiteCutoffs>;

/// Result of the first pass over the sources of a day.
pub(crate) struct ColdDayPlan {
    /// By source.
    receipts: Vec<Receipts>,
    pub(crate) cutoffs: Arc<Cutoffs>,
}

/// Makes and stores the cold tables of a day.
pub(crate) async fn make_cold_day(
    context: &JobContext,
    day: DayStart,
    sources: &[ColdSource],
) -> Result<Vec<v1::Segment>, JobError> {
    let plan = plan_cold_day(context, sources, &[]).await?;
    write_cold_day(context, day, sources, plan).await
}

/// Reads the receipts and finds the cutoffs. The values of the day's `earlier` cold tables count towards the limit.
pub(crate) async fn plan_cold_day(
    context: &JobContext,
    sources: &[ColdSource],
    earlier: &[v1::Segment],
) -> Result<ColdDayPlan, JobError> {
    let mut receipts = Vec::new();
    for source in sources {
        receipts.push(receipts_of(context, &source.queried).await?);
    }
    let cutoffs = Arc::new(cutoffs_of(context, sources, &receipts, earlier).await?);
    Ok(ColdDayPlan { receipts, cutoffs })
}

pub(crate) async fn write_cold_day(
    context: &JobContext,
    day: DayStart,
    sources: &[ColdSource],
    ColdDayPlan { receipts, cutoffs }: ColdDayPlan,
) -> Result<Vec<v1::Segment>, JobError> {
    let mut output = ColdOutput::new(context, ColdKind::Day { day, expires_with: day });
    for (source, receipts) in sources.iter().zip(receipts) {
        let mut slices = DaySlices::new(&source.queried.schema, &context.settings.calendars, &receipts);
        for segment in &source.raw {
            let table = events_of(context, segment, &source.queried.schema).await?;
            let add = move || {
                slices.add_events(&table);
                slices
            };
            slices = work::run_on_own_thread(add).await;
            // The events of the next segment need room as well.
            if slices.events >= context.settings.rows_at_once / 2 {
                slices.write(&cutoffs, &mut output).await?;
            }
        }
        if let Some((site, _)) = slices.expected.iter().find(|(_, missing)| **missing != 0) {
            return Err(JobError::Miscounted { day, site: site.clone() });
        }
        slices.add_facts(&receipts);
        slices.write(&cutoffs, &mut output).await?;
    }
    Ok(output.finish().await?.into_iter().map(|(segment, _)| segment).collect())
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
        for row in &rows.facts {
            let of_site = receipts.entry(rows.sites[row.site as usize].clone()).or_default();
            of_site.entry(row.bucket).or_default().merge(&row.facts);
        }
    }
    Ok(receipts)
}

/// Returns the cutoffs of dimensions beyond the limit on values. Reads events only if a bucket has more of them than the limit.
async fn cutoffs_of(
    context: &JobContext,
    sources: &[ColdSource],
    receipts: &[Receipts],
    earlier: &[v1::Segment],
) -> Result<Cutoffs, JobError> {
    let mut counted = EventCounts::new();
    for (site, by_bucket) in receipts.iter().flatten() {
        for (&bucket, facts) in by_bucket {
            *counted.entry((site.clone(), bucket)).or_default() += facts.counted;
        }
    }
    let events = counted.values().sum();
    let earlier = count_earlier_events(context, earlier, &mut counted).await?;
    let mut crowded: BTreeMap<String, Vec<BucketStart>> = BTreeMap::new();
    for ((site, bucket), _) in
        counted.into_iter().filter(|(_, events)| *events > u64::from(context.loader.limit))
    {
        crowded.entry(site).or_default().push(bucket);
    }
    let mut cutoffs = Cutoffs::new();
    if crowded.is_empty() {
        return Ok(cutoffs);
    }
    let mut groups: Vec<InputGroup> =
        sources.iter().map(|source| with_all_values(source, events, context.settings.may_go_back)).collect();
    for footer in earlier {
        let mut group = InputGroup::new(Arc::clone(footer.schema()));
        for (site, buckets) in &crowded {
            let dimensions = footer.schema().dimensions().iter().map(String::as_str);
            let request = ColdRequest::for_values(
                Some(site),
                dimensions,
                buckets.iter().copied(),
                context.loader.limit,
            );
            group.cold_values.push((footer.clone(), request));
        }
        groups.push(group);
    }
    let mut batches = ShardBatches::new(&context.loader, &groups, context.settings.rows_at_once);
    for (dimension, cutoff) in batches.cutoffs().await?.kept_values() {
        cutoffs
            .entry(dimension.site)
            .or_default()
            .entry(dimension.dimension)
            .or_default()
            .insert(dimension.bucket, cutoff.clone());
    }
    Ok(cutoffs)
}

/// Adds the events that cold tables have of the counted sites and buckets. Returns the footers of the tables.
async fn count_earlier_events(
    context: &JobContext,
    tables: &[v1::Segment],
    counted: &mut EventCounts,
) -> Result<Vec<ColdFooter>, JobError> {
    let store = context.segments();
    let buckets: BTreeSet<BucketStart> = counted.keys().map(|(_, bucket)| *bucket).collect();
    let mut footers = Vec::new();
    for segment in tables {
        let footer = store.cold_footer(segment).await?;
        let request = ColdRequest::of_facts(None, buckets.iter().copied());
        for frame in store.cold_rows(&footer, request).await?.frames {
            for site in frame.sites() {
                if let Some(events) = counted.get_mut(&(site.to_owned(), frame.start())) {
                    *events += frame.facts(site).map_or(0, |facts| facts.counted);
                }
            }
        }
        footers.push(footer);
    }
    Ok(footers)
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

/// Returns inputs with the values of each bucket. Rows of days no longer have them.
fn with_all_values(source: &ColdSource, events: u64, may_go_back: bool) -> InputGroup {
    let mut group = InputGroup::new(Arc::clone(&source.queried.schema));
    if source.queried.inputs.iter().all(|input| !input.footer.has_day_rows()) {
        group.inputs.clone_from(&source.queried.inputs);
        // Releases up to 0.4.0 order values by hash alone, and would take the day for a damaged one.
        if !may_go_back {
            group.select_lateness();
        }
        return group;
    }
    group.raw_rows = events;
    group.raw.clone_from(&source.queried.raw);
    group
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
    fn new(schema: &Arc<Schema>, calendars: &SiteCalendars, receipts: &Receipts) -> Self {
        let counted = |by_bucket: &BTreeMap<_, SiteFacts>| {
            by_bucket.values().map(|facts| i128::from(facts.counted)).sum()
        };
        Self {
            schema: Arc::clone(schema),
            calendars: calendars.clone(),
            builders: BTreeMap::new(),
            events: 0,
            expected: receipts.iter().map(|(site, by_bucket)| (site.clone(), counted(by_bucket))).collect(),
            ids: TextIds::default(),
        }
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

    async fn write(&mut self, cutoffs: &Cutoffs, output: &mut ColdOutput<'_>) -> Result<(), JobError> {
        self.events = 0;
        for (site, builders) in std::mem::take(&mut self.builders) {
            let cutoffs = cutoffs.get(&site).cloned().unwrap_or_default();
            let schema = Arc::clone(&self.schema);
            let finish = move |builder: SliceBuilder| {
                let mut slice = builder.finish()?;
                slice.apply_cutoffs(&schema, &cutoffs);
                Some(Ok(slice))
            };
            output.write(&self.schema, &site, builders.into_values().filter_map(finish)).await?;
        }
        Ok(())
    }
}
