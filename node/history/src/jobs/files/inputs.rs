//! Inputs of a day's new segments.

use super::segment_store::SegmentStore;
use crate::catalog::{DayDivision, DayHistory};
use crate::format::cold::{ColdFooter, ColdRequest};
use crate::format::scan::{Footer, Selection};
use crate::jobs::JobError;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::{Frame, SiteFacts};
use tidemark_model::data::frames::rows::{FactsRow, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::owner::copies::hide_rows;
use tidemark_model::query::corrections::HiddenEvents;
use tidemark_proto::v1;
use tidemark_server::work;

/// Inputs with one schema. They become segments with this schema.
#[derive(Debug)]
pub(crate) struct InputGroup {
    pub(crate) schema: Arc<Schema>,
    pub(crate) inputs: Vec<SegmentInput>,
    /// Cold tables, each with the division of the day that is read from it.
    pub(crate) cold: Vec<(ColdFooter, DayDivision)>,
    /// Approximate number of rows that `cold` yields.
    cold_rows: u64,
    /// Events that the rows lack. Only for exports.
    pub(crate) hidden: Vec<Arc<HiddenEvents>>,
}

impl InputGroup {
    pub(crate) fn new(schema: Arc<Schema>) -> Self {
        Self { schema, inputs: Vec::new(), cold: Vec::new(), cold_rows: 0, hidden: Vec::new() }
    }

    pub(crate) fn rows(&self) -> u64 {
        self.inputs.iter().map(|input| input.segment.rows).sum::<u64>() + self.cold_rows
    }
}

/// Copied rows of a segment, or events of a table.
#[derive(Clone, Debug)]
pub(crate) struct SegmentInput {
    pub(crate) footer: Footer,
    pub(crate) segment: v1::Segment,
    pub(crate) selection: Selection,
}

impl SegmentInput {
    /// Selects a whole segment.
    pub(crate) fn whole(footer: Footer, segment: &v1::Segment) -> Self {
        let selection = Selection::everything(footer.schema());
        Self { footer, segment: segment.clone(), selection }
    }
}

/// Facts by site, bucket (or the first of the day) and shard.
pub(crate) type FactsByKey = BTreeMap<(String, BucketStart, ShardId), SiteFacts>;

/// Frames of a range of shards.
#[derive(Debug, Default)]
pub(crate) struct LoadedInputs {
    /// Frames by bucket.
    pub(crate) buckets: Vec<Arc<Frame>>,
    pub(crate) facts: FactsByKey,
    /// Frames of whole days.
    pub(crate) days: Vec<Arc<Frame>>,
    pub(crate) day_facts: FactsByKey,
}

impl LoadedInputs {
    fn add(&mut self, part: LoadedPart) {
        let (buckets, facts) = if part.of_days {
            (&mut self.days, &mut self.day_facts)
        } else {
            (&mut self.buckets, &mut self.facts)
        };
        buckets.extend(part.buckets);
        for (key, more) in part.facts {
            facts.entry(key).or_default().merge(&more);
        }
    }
}

#[derive(Default)]
struct LoadedPart {
    of_days: bool,
    buckets: Vec<Arc<Frame>>,
    facts: Vec<((String, BucketStart, ShardId), SiteFacts)>,
}

#[derive(Clone, Debug)]
pub(crate) struct InputLoader {
    pub(crate) segment_store: SegmentStore,
    /// Objects read at once.
    pub(crate) parallel: usize,
}

impl InputLoader {
    /// Opens whole tables or rows, in this order.
    pub(crate) async fn open(&self, segments: &[v1::Segment]) -> Result<Vec<SegmentInput>, JobError> {
        let open = |segment: v1::Segment| async move {
            Ok(SegmentInput::whole(self.segment_store.footer(&segment).await?, &segment))
        };
        stream::iter(segments.to_vec()).map(open).buffered(self.parallel).try_collect().await
    }

    /// Loads a range of shards of a group.
    pub(crate) async fn load(
        &self,
        group: &InputGroup,
        shards: &Range<u32>,
    ) -> Result<LoadedInputs, JobError> {
        let mut loaded = LoadedInputs::default();
        let inputs = stream::iter(group.inputs.clone())
            .map(|input| self.load_input(input, shards.clone(), group.hidden.clone()));
        let mut inputs = inputs.buffered(self.parallel);
        while let Some(part) = inputs.try_next().await? {
            loaded.add(part);
        }
        for (footer, day_rows) in &group.cold {
            loaded.add(self.cold(group, footer, day_rows, shards).await?);
        }
        Ok(loaded)
    }

    /// Opens the cold tables of a day as inputs for rows of that day.
    pub(crate) async fn cold_groups(&self, day: &DayHistory) -> Result<Vec<InputGroup>, JobError> {
        let mut groups = Vec::new();
        for segment in day.form().cold_tables() {
            let footer = self.segment_store.cold_footer(segment).await?;
            let group = group_of(&mut groups, footer.schema());
            group.cold_rows += segment.rows;
            group.cold.push((footer, day.division()));
        }
        Ok(groups)
    }

    async fn cold(
        &self,
        group: &InputGroup,
        footer: &ColdFooter,
        day_rows: &DayDivision,
        shards: &Range<u32>,
    ) -> Result<LoadedPart, JobError> {
        let count = self.segment_store.shards;
        let shards = Some(shards.clone().filter_map(|shard| count.shard(shard)).collect());
        let hidden = group.hidden.clone();
        let request =
            ColdRequest { shards, hidden, ..ColdRequest::of_export(&group.schema, day_rows.spans()) };
        let mut part = LoadedPart { of_days: true, ..LoadedPart::default() };
        for frame in self.segment_store.cold_rows(footer, request).await?.frames {
            let start_of = |site: &str| day_rows.start_of(site, frame.start());
            let facts = |site: &str| {
                Some(((site.to_owned(), start_of(site), count.shard_of(0)), frame.facts(site)?.clone()))
            };
            part.facts
                .extend(frame.sites().filter_map(facts).filter(|(_, facts)| *facts != SiteFacts::default()));
            part.buckets.extend(frame.with_starts(start_of).into_iter().map(Arc::new));
        }
        Ok(part)
    }

    async fn load_input(
        &self,
        input: SegmentInput,
        shards: Range<u32>,
        hidden: Vec<Arc<HiddenEvents>>,
    ) -> Result<LoadedPart, JobError> {
        let count = self.segment_store.shards;
        let wanted = shards.clone().filter_map(|shard| count.shard(shard)).collect();
        let mut selection = Selection { shards: Some(wanted), ..input.selection };
        for name in hidden.iter().flat_map(|hidden| hidden.dimensions()) {
            if !selection.dimensions.iter().any(|selected| selected == name) {
                selection.dimensions.push(name.to_owned());
            }
        }
        let mut rows = self.segment_store.rows(&input.footer, &selection).await?;
        Ok(work::run_on_own_thread(move || {
            if !hidden.is_empty() {
                hide_rows(&mut rows, &hidden);
            }
            rows.facts.retain(|facts| shards.contains(&facts.shard.get()));
            let keep = |_: BucketStart, shard: ShardId| shards.contains(&shard.get());
            let buckets = rows.to_buckets(count, Some(&keep)).into_iter().map(Arc::new).collect();
            LoadedPart { of_days: input.footer.has_day_rows(), buckets, facts: named(&rows) }
        })
        .await)
    }
}

fn named(rows: &SegmentRows) -> Vec<((String, BucketStart, ShardId), SiteFacts)> {
    let name = |row: &FactsRow| (rows.sites[row.site as usize].clone(), row.bucket, row.shard);
    rows.facts.iter().map(|row| (name(row), row.facts.clone())).collect()
}

/// Groups inputs by schema. Schemas with the same names form one group, which uses the order of names in the newest one.
pub(crate) fn by_schema(inputs: Vec<SegmentInput>) -> Vec<InputGroup> {
    let mut groups: Vec<InputGroup> = Vec::new();
    for input in inputs {
        let schema = Arc::clone(input.footer.schema());
        let group = group_of(&mut groups, &schema);
        group.schema = schema;
        group.inputs.push(input);
    }
    groups
}

/// Returns the group of a schema. Adds the group if it is new.
pub(crate) fn group_of<'a>(groups: &'a mut Vec<InputGroup>, schema: &Arc<Schema>) -> &'a mut InputGroup {
    let at = groups.iter().position(|group| is_same(&group.schema, schema)).unwrap_or_else(|| {
        groups.push(InputGroup::new(Arc::clone(schema)));
        groups.len() - 1
    });
    &mut groups[at]
}

/// Returns whether both schemas name the same dimensions and measures, in any order.
pub(crate) fn is_same(a: &Schema, b: &Schema) -> bool {
    let names = |schema: &Schema| -> (BTreeSet<String>, BTreeSet<String>) {
        let measures = schema.measures().iter().map(ToString::to_string);
        (schema.dimensions().iter().cloned().collect(), measures.collect())
    };
    a == b || names(a) == names(b)
}
