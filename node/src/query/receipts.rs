//! Other reads of history: receipts, censuses and sites.

use super::{QueryExecutor, TRIES};
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::committed::history::HistoryError;
use crate::query::segment_selection::{SelectedCold, select_segments};
use crate::shard::{ShardError, ShardReader};
use futures::StreamExt as _;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::DayForm;
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::ColdRequest;
use tidemark_history::reader::{ReadError, ScanRequest, ShardFilter};
use tidemark_model::data::canonical::{is_same_site, site_name};
use tidemark_model::data::cardinality::{BottomKSketch, LATENESS_FIELD};
use tidemark_model::data::frame::{Frame, SiteFacts};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::Query;
use tidemark_model::query::scan::{DimensionOfBucket, take_census};
use tidemark_proto::v1;

/// Concurrent reads of segments.
const READS: usize = 16;

/// Buckets, and names of dimensions.
type Wanted<'a> = (BTreeSet<BucketStart>, BTreeSet<&'a str>);

type Receipts = BTreeMap<(BucketStart, String), SiteFacts>;

impl QueryExecutor {
    /// Returns the receipts of these shards, from `from` up to but not including `to`.
    pub(crate) async fn receipts(
        &self,
        shards: &[ShardReader],
        site: Option<&str>,
        from: BucketStart,
        to: BucketStart,
        schema: &Schema,
    ) -> Result<v1::ReceiptsReply, ShardError> {
        let mut receipts = Receipts::new();
        let mut gaps = BTreeSet::new();
        let (committed, of_shards) = self.receipts_of_shards(shards, from, to).await?;
        for (start, name, facts) in of_shards {
            receipts.entry((start, site_name(&name).into_owned())).or_default().merge(&facts);
        }
        match committed.history() {
            None => _ = gaps.insert(HistoryError::NotLoaded.to_string()),
            Some(history) => {
                let question = v1::Query {
                    site: site.unwrap_or("*").to_owned(),
                    from: from.time().to_string(),
                    to: to.time().to_string(),
                    ..v1::Query::default()
                };
                if let Ok(query) = Query::parse(&question, schema, EventTime::MAX) {
                    let keep = all_of(shards);
                    let selected = select_segments(&query, history, &BTreeSet::new(), &keep);
                    gaps.extend(selected.gaps);
                    for SelectedCold { segment, days } in &selected.cold {
                        let buckets = days
                            .iter()
                            .flat_map(|day| day.buckets())
                            .filter(|bucket| (from..to).contains(bucket));
                        let request = ColdRequest {
                            shards: Some(keep.shards.clone()),
                            ..ColdRequest::of_facts(site, buckets)
                        };
                        match self.history.reader.cold_rows(segment, request).await {
                            Ok(rows) => {
                                for frame in &rows.frames {
                                    add(&mut receipts, frame, from, to);
                                }
                            }
                            Err(error) => _ = gaps.insert(error.to_string()),
                        }
                    }
                    let reads = selected.segments.into_iter().map(|source| {
                        let want = ScanRequest { rows: false, facts: true, ..(*source.request).clone() };
                        let keep = &keep;
                        async move { self.history.reader.frames(&source.segment, &want, keep).await }
                    });
                    let mut reads = futures::stream::iter(reads).buffer_unordered(READS);
                    while let Some(outcome) = reads.next().await {
                        match outcome {
                            Ok(frames) => {
                                for frame in &frames {
                                    add(&mut receipts, frame, from, to);
                                }
                            }
                            Err(error) => _ = gaps.insert(error.to_string()),
                        }
                    }
                }
            }
        }
        receipts.retain(|(_, name), _| site.is_none_or(|site| is_same_site(site, name)));
        Ok(v1::ReceiptsReply {
            receipts: receipts
                .into_iter()
                .map(|((start, site), facts)| to_wire(start, site, &facts))
                .collect(),
            gaps: gaps.into_iter().collect(),
        })
    }

    /// Returns the receipts of uncommitted blocks, with the commits that they are relative to.
    async fn receipts_of_shards(
        &self,
        shards: &[ShardReader],
        from: BucketStart,
        to: BucketStart,
    ) -> Result<(Arc<CommitSnapshot>, Vec<(BucketStart, String, SiteFacts)>), ShardError> {
        for _ in 0..TRIES {
            let pause = self.history.hand_over.pause().await;
            let committed = self.history.committed();
            let asked =
                shards.iter().map(|shard| shard.receipts(from, to, Arc::clone(&committed), self.timeout));
            let receipts: Vec<_> = join_all(asked).await.into_iter().collect::<Result<_, _>>()?;
            drop(pause);
            let unknown: BTreeSet<DayStart> =
                receipts.iter().filter_map(|receipts| receipts.as_ref().err()).flatten().copied().collect();
            if unknown.is_empty() {
                return Ok((committed, receipts.into_iter().flatten().flatten().collect()));
            }
            for day in unknown {
                if let Err(error) = self.history.load_day(day).await {
                    if let Some(left_out) = self.log_throttles.unloaded_day.due() {
                        tracing::warn!(%error, %day, left_out, "cannot load the coverage of a day");
                    }
                    return Err(ShardError::NoReply { waited: self.timeout });
                }
            }
        }
        Err(ShardError::Outdated)
    }

    /// Returns the distinct values of dimensions in committed segments of these shards.
    pub(crate) async fn census_of_history(
        &self,
        shards: &[ShardReader],
        keys: &Arc<Vec<DimensionOfBucket>>,
    ) -> Result<Vec<BottomKSketch>, ReadError> {
        let committed = self.history.committed_after_hand_over().await;
        let Some(history) = committed.history() else {
            return Ok(vec![BottomKSketch::default(); keys.len()]);
        };
        let keep = all_of(shards);
        let mut wants: BTreeMap<(DayStart, &str), Wanted<'_>> = BTreeMap::new();
        for key in keys.iter() {
            let (buckets, dimensions) = wants.entry((DayStart::of(key.bucket), &key.site)).or_default();
            buckets.insert(key.bucket);
            dimensions.insert(&key.dimension);
        }
        let mut reads = Vec::new();
        let mut cold_reads = Vec::new();
        for ((day, site), (buckets, dimensions)) in wants {
            let (Some(day), Some(&first), Some(&last)) = (history.day(day), buckets.first(), buckets.last())
            else {
                continue;
            };
            if let DayForm::Cold { cold } = day.form() {
                let limit = self.resources.rules.dimension_values;
                let values = ColdRequest::for_values(
                    Some(site),
                    dimensions.iter().copied(),
                    buckets.iter().copied(),
                    limit,
                );
                let request = ColdRequest { shards: Some(keep.shards.clone()), ..values };
                cold_reads.extend(cold.iter().map(|segment| (segment.clone(), request.clone())));
            }
            let dimensions = dimensions.into_iter().chain([LATENESS_FIELD]).map(str::to_owned).collect();
            let want =
                Arc::new(ScanRequest::for_values(Some(site.to_owned()), dimensions, first..last.next()));
            let compacted = day.form().five_minutes().iter();
            let commits = buckets.iter().flat_map(|&bucket| day.bucket(bucket).commits);
            let flushed = commits.filter_map(|commit| commit.queried());
            reads.extend(compacted.chain(flushed).map(|segment| (segment.clone(), Arc::clone(&want))));
        }
        let keep = &keep;
        let reads = futures::stream::iter(reads)
            .map(|(segment, want)| async move { self.history.reader.frames(&segment, &want, keep).await })
            .buffer_unordered(READS);
        let cold_reads = futures::stream::iter(cold_reads).then(|(segment, request)| async move {
            Ok(self.history.reader.cold_rows(&segment, request).await?.frames.clone())
        });
        let mut reads = std::pin::pin!(reads.chain(cold_reads));
        let mut all = vec![BottomKSketch::default(); keys.len()];
        while let Some(frames) = reads.next().await {
            let frames = frames?;
            let keys = Arc::clone(keys);
            let censuses = self.compute(move || take_census(&frames, &keys)).await;
            for (mine, theirs) in all.iter_mut().zip(&censuses) {
                mine.merge(theirs, self.resources.rules.dimension_values);
            }
        }
        Ok(all)
    }
}

/// Returns a filter for everything that is committed of these shards.
fn all_of(shards: &[ShardReader]) -> ShardFilter {
    ShardFilter { shards: shards.iter().map(ShardReader::id).collect(), ..ShardFilter::default() }
}

fn add(receipts: &mut Receipts, frame: &Frame, from: BucketStart, to: BucketStart) {
    if !(from..to).contains(&frame.start()) {
        return;
    }
    for site in frame.sites() {
        if let Some(facts) = frame.facts(site) {
            receipts.entry((frame.start(), site_name(site).into_owned())).or_default().merge(facts);
        }
    }
}

fn to_wire(start: BucketStart, site: String, facts: &SiteFacts) -> v1::Receipt {
    let rejected = facts.rejected.iter();
    v1::Receipt {
        site,
        bucket_start_s: start.as_unix_seconds(),
        counted: facts.counted,
        duplicate: facts.duplicate,
        rejected: rejected
            .map(|(&reason, &events)| v1::RejectedCount { reason: reason.into(), events })
            .collect(),
        late: facts.late,
    }
}
