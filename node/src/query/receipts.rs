//! Other reads of history: receipts and sites.

use super::job::Job;
use super::spans::ALL_TIME;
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
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::ColdRequest;
use tidemark_history::reader::{ReadError, Reader, ScanRequest, ShardFilter};
use tidemark_model::data::frames::frame::{Frame, SiteFacts};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::canonical::{lists_site, site_name};
use tidemark_model::query::Query;
use tidemark_proto::v1;

/// Concurrent reads of segments.
const READS: usize = 16;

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
                    for SelectedCold { segment, days, .. } in selected.cold {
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

/// Returns a filter for everything that is committed of these shards.
fn all_of(shards: &[ShardReader]) -> ShardFilter {
    ShardFilter { shards: shards.iter().map(ShardReader::id).collect(), ..ShardFilter::default() }
}

fn is_asked(site: Option<&str>, name: &str) -> bool {
    site.is_none_or(|site| lists_site(site, name))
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
