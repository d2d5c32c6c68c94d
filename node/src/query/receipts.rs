//! Other reads of history: receipts, censuses and sites.

use super::job::Job;
use super::live::spans::ALL_TIME;
use super::{QueryExecutor, QueryRefused, TRIES};
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::committed::history::HistoryError;
use crate::query::segment_selection::{SelectedCold, select_segments};
use crate::shard::{ShardError, ShardReader};
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::BoxStream;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::DayForm;
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::ColdRequest;
use tidemark_history::reader::{ReadError, Reader, ScanRequest, ShardFilter};
use tidemark_model::data::allowance::MemoryMeter;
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

/// Approximate size of a receipt, in a map and in the reply.
const RECEIPT_BYTES: usize = 256;

type Receipts = BTreeMap<(BucketStart, String), SiteFacts>;

/// Frames, and the reader that keeps them reserved.
type ReadFrames = (Result<Vec<Arc<Frame>>, ReadError>, Reader);

impl QueryExecutor {
    /// Returns the receipts of these shards, from `from` up to but not including `to`.
    pub(crate) async fn receipts(
        &self,
        job: &Job,
        shards: &[ShardReader],
        site: Option<&str>,
        from: BucketStart,
        to: BucketStart,
        schema: &Schema,
    ) -> Result<v1::ReceiptsReply, QueryRefused> {
        let _turn = self.receipt_turns.acquire(job, 1).await;
        let mut receipts = Receipts::new();
        let mut memory = job.allowance.meter();
        let mut gaps = BTreeSet::new();
        let (committed, of_shards) = self.receipts_of_shards(job, shards, from, to, &mut gaps).await?;
        for (start, name, facts) in of_shards.into_iter().filter(|(_, name, _)| is_asked(site, name)) {
            receipts.entry((start, site_name(&name).into_owned())).or_default().merge(&facts);
        }
        job.allowed(memory.set(receipts.len() * RECEIPT_BYTES))?;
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
                    let selected = select_segments(&query, &ALL_TIME, history, &BTreeSet::new(), &keep);
                    gaps.extend(selected.gaps.texts());
                    let mut cold_reads = Vec::new();
                    for SelectedCold { segment, days } in selected.cold {
                        let buckets = days
                            .iter()
                            .flat_map(|day| day.buckets())
                            .filter(|bucket| (from..to).contains(bucket));
                        let shards = Some(keep.shards.clone());
                        cold_reads
                            .push((segment, ColdRequest { shards, ..ColdRequest::of_facts(site, buckets) }));
                    }
                    let mut reads = Vec::new();
                    for source in selected.segments {
                        let want = ScanRequest { rows: false, facts: true, ..(*source.request).clone() };
                        reads.push((source.segment, Arc::new(want)));
                    }
                    let mut reads = self.read_files(job, reads, cold_reads, &keep);
                    while let Some((outcome, _reader)) = reads.next().await {
                        job.check()?;
                        match outcome {
                            Ok(frames) => {
                                let site = site.map(str::to_owned);
                                let added = job.run(move || {
                                    for frame in &frames {
                                        add(&mut receipts, frame, site.as_deref(), from, to);
                                    }
                                    receipts
                                });
                                receipts = added.await?;
                                job.allowed(memory.set(receipts.len() * RECEIPT_BYTES))?;
                            }
                            Err(error) => _ = gaps.insert(error.to_string()),
                        }
                    }
                }
            }
        }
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
        job: &Job,
        shards: &[ShardReader],
        from: BucketStart,
        to: BucketStart,
        gaps: &mut BTreeSet<String>,
    ) -> Result<(Arc<CommitSnapshot>, Vec<(BucketStart, String, SiteFacts)>), QueryRefused> {
        for tries in 1..=TRIES {
            let pause = self.history.hand_over.pause().await;
            let committed = self.history.committed();
            let asked =
                shards.iter().map(|shard| shard.receipts(from, to, Arc::clone(&committed), self.timeout));
            let receipts: Vec<_> = join_all(asked).await.into_iter().collect::<Result<_, _>>()?;
            let unknown: BTreeSet<DayStart> =
                receipts.iter().filter_map(|receipts| receipts.as_ref().err()).flatten().copied().collect();
            if unknown.is_empty() {
                // A commit takes blocks out of the journal. Only the last tries make commits wait for their reads.
                let _pause = (tries >= TRIES - 1).then_some(pause);
                let needs_journal = receipts.iter().flatten().any(|of_shard| of_shard.needs_journal());
                let mut all = Vec::new();
                for of_shard in receipts.into_iter().flatten() {
                    if of_shard.is_released {
                        gaps.insert(ShardError::NotOwned.to_string());
                    }
                    let resources = Arc::clone(&self.resources);
                    let allowance = job.allowance.clone();
                    all.extend(if of_shard.needs_journal() {
                        job.run(move || of_shard.complete(&resources, &allowance)).await??
                    } else {
                        of_shard.complete(&resources, &allowance)?
                    });
                }
                if needs_journal && self.history.committed().version() != committed.version() {
                    continue;
                }
                return Ok((committed, all));
            }
            drop(pause);
            for day in unknown {
                if let Err(error) = self.history.load_day(day).await {
                    if let Some(left_out) = self.log_throttles.unloaded_day.due() {
                        tracing::warn!(%error, %day, left_out, "cannot load the coverage of a day");
                    }
                    return Err(ShardError::NoReply { waited: self.timeout }.into());
                }
            }
        }
        Err(ShardError::Outdated.into())
    }

    /// Returns the distinct values of dimensions in these shards.
    pub(crate) async fn census(
        &self,
        job: &Job,
        shards: &[ShardReader],
        keys: &Arc<Vec<DimensionOfBucket>>,
    ) -> Result<Vec<BottomKSketch>, QueryRefused> {
        if !self.count_backlogs(shards).await {
            return Err(ShardError::NoReply { waited: self.timeout }.into());
        }
        let mut census = Census {
            keys: Arc::clone(keys),
            sketches: vec![BottomKSketch::default(); keys.len()],
            limit: self.resources.rules.dimension_values,
            memory: job.allowance.meter(),
        };
        let starts: Arc<BTreeSet<BucketStart>> = Arc::new(keys.iter().map(|key| key.bucket).collect());
        let wanted = Arc::clone(&starts);
        let mut unread = shards.to_vec();
        let direct = job.run(move || {
            unread.retain(|shard| shard.try_buckets(&wanted, |frames| census.add(&frames)).is_none());
            (census, unread)
        });
        let (mut census, unread) = direct.await?;
        for shard in unread {
            census = census.with(shard.buckets(Arc::clone(&starts), self.timeout).await?, job).await?;
        }
        // In this order, a bucket that leaves its shard meanwhile is in history.
        Ok(self.add_history(job, shards, census).await?.sketches)
    }

    async fn add_history(
        &self,
        job: &Job,
        shards: &[ShardReader],
        mut census: Census,
    ) -> Result<Census, QueryRefused> {
        let committed = self.history.committed_after_hand_over().await;
        let Some(history) = committed.history() else { return Ok(census) };
        let keys = Arc::clone(&census.keys);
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
        let mut reads = self.read_files(job, reads, cold_reads, &keep);
        while let Some((frames, _reader)) = reads.next().await {
            job.check()?;
            census = census
                .with(frames.map_err(|error| QueryRefused::Unavailable(error.to_string()))?, job)
                .await?;
        }
        Ok(census)
    }

    fn read_files<'a>(
        &'a self,
        job: &'a Job,
        segments: Vec<(v1::Segment, Arc<ScanRequest>)>,
        cold: Vec<(v1::Segment, ColdRequest)>,
        keep: &'a ShardFilter,
    ) -> BoxStream<'a, ReadFrames> {
        let segments = futures::stream::iter(segments).map(move |(segment, request)| async move {
            let reader = self.reader(job);
            (reader.frames(&segment, &request, keep).await, reader)
        });
        let cold = futures::stream::iter(cold).then(move |(segment, request)| async move {
            let reader = self.reader(job);
            (reader.cold_rows(&segment, request).await.map(|rows| rows.frames.clone()), reader)
        });
        segments.buffer_unordered(READS).chain(cold).boxed()
    }
}

/// Distinct values so far.
struct Census {
    keys: Arc<Vec<DimensionOfBucket>>,
    /// By key.
    sketches: Vec<BottomKSketch>,
    limit: u32,
    memory: MemoryMeter,
}

impl Census {
    fn add(&mut self, frames: &[Arc<Frame>]) {
        for (key, all) in self.keys.iter().zip(&mut self.sketches) {
            if self.memory.allowance().is_stopped() {
                return;
            }
            for sketch in take_census(frames, std::slice::from_ref(key)) {
                self.memory.track(all, BottomKSketch::heap_bytes, |all| all.merge(&sketch, self.limit));
            }
        }
    }

    async fn with(mut self, frames: Vec<Arc<Frame>>, job: &Job) -> Result<Self, QueryRefused> {
        let added = job.run(move || {
            self.add(&frames);
            self
        });
        added.await
    }
}

/// Returns a filter for everything that is committed of these shards.
fn all_of(shards: &[ShardReader]) -> ShardFilter {
    ShardFilter { shards: shards.iter().map(ShardReader::id).collect(), ..ShardFilter::default() }
}

fn is_asked(site: Option<&str>, name: &str) -> bool {
    site.is_none_or(|site| is_same_site(site, &site_name(name)))
}

fn add(receipts: &mut Receipts, frame: &Frame, asked: Option<&str>, from: BucketStart, to: BucketStart) {
    if !(from..to).contains(&frame.start()) {
        return;
    }
    for site in frame.sites().filter(|name| is_asked(asked, name)) {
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
