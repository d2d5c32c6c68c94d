//! Hour of history with more URLs than the groups of an answer.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::catalog::commit::{CommitOutcome, commit};
use tidemark_history::format::rows::{RowGroup, write_row_groups};
use tidemark_history::store::Store;
use tidemark_history::store::paths::{BucketSegment, ObjectPath};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId, page_hash};
use tidemark_model::data::frames::dictionary::hash_text;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::frames::rows::{FactsRow, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, EventTime};
use tidemark_proto::v1;

/// Site of all URLs.
pub const SITE: &str = "many.example";
/// Buckets in an hour.
pub const BUCKETS: u32 = 12;
/// URLs that have views in each bucket, and more than others.
const POPULAR: u32 = 100;
/// Rows in a row group, as nodes write them.
const GROUP_ROWS: usize = 65_536;

/// Shards of one row group, and the names and numbers of their URLs.
type UrlsOfShards = (Vec<ShardId>, Vec<(String, u32)>);

/// Hour in which URLs `0..urls` have views.
#[derive(Clone, Copy, Debug)]
pub struct ManyUrls {
    /// Start of the hour.
    pub from: EventTime,
    /// Number of URLs.
    pub urls: u32,
}

/// Numbers of one URL over some buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Numbers {
    /// Views.
    pub views: u64,
    /// Distinct visitors.
    pub visitors: u64,
    /// Bytes.
    pub bytes: u64,
}

impl ManyUrls {
    /// Returns the name of the URL with this number. Names and numbers have different orders.
    pub fn name(url: u32) -> String {
        format!("/articles/{:08x}/a-title-of-some-words", url.wrapping_mul(0x9E37_79B1))
    }

    /// Returns the views of a URL in a bucket. Adjacent popular URLs have equal views, so that their names decide the order.
    fn views(url: u32, bucket: u32) -> u64 {
        match url {
            0..POPULAR => u64::from(POPULAR - url / 2 * 2 + 10),
            _ if url % BUCKETS == bucket => u64::from(1 + url % 3),
            _ => u64::from(url.is_multiple_of(97)),
        }
    }

    fn bytes(url: u32, bucket: u32) -> u64 {
        Self::views(url, bucket) * u64::from(url % 1009 + 1)
    }

    /// Returns the visitor of a URL in a bucket. The same one comes in three successive buckets.
    fn visitor(url: u32, bucket: u32) -> u64 {
        hash_text(&format!("{url} {}", bucket / 3))
    }

    /// Returns the numbers of a URL over these buckets of the hour.
    fn numbers(url: u32, buckets: impl Iterator<Item = u32>) -> Numbers {
        let mut numbers = Numbers { views: 0, visitors: 0, bytes: 0 };
        let mut visitors = BTreeSet::new();
        for bucket in buckets.filter(|&bucket| Self::views(url, bucket) > 0) {
            numbers.views += Self::views(url, bucket);
            numbers.bytes += Self::bytes(url, bucket);
            visitors.insert(bucket / 3);
        }
        Numbers { visitors: visitors.len() as u64, ..numbers }
    }

    /// Returns the first `limit` URLs over these buckets, ordered by `key` and then by name.
    pub fn top(
        &self,
        buckets: std::ops::Range<u32>,
        limit: usize,
        key: impl Fn(&Numbers) -> u64,
    ) -> Vec<(String, Numbers)> {
        let all = (0..self.urls).map(|url| (url, Self::numbers(url, buckets.clone())));
        let mut all: Vec<(u32, Numbers)> = all.filter(|(_, numbers)| numbers.views > 0).collect();
        // Names are computed only for URLs that can be in the result.
        all.sort_unstable_by_key(|(_, numbers)| Reverse(key(numbers)));
        let last = all.get(limit - 1).map_or(0, |(_, numbers)| key(numbers));
        let ahead = all.partition_point(|(_, numbers)| key(numbers) >= last);
        let mut first: Vec<(String, Numbers)> =
            all[..ahead].iter().map(|&(url, numbers)| (Self::name(url), numbers)).collect();
        first.sort_by(|a, b| key(&b.1).cmp(&key(&a.1)).then_with(|| a.0.cmp(&b.0)));
        first.truncate(limit);
        first
    }

    /// Writes a segment and a commit for each bucket.
    pub async fn commit_to(&self, store: &Store, shards: ShardCount) {
        let hour = *self;
        let written = (0..BUCKETS).map(|at| tokio::task::spawn_blocking(move || hour.segment(at, shards)));
        for (at, written) in (0..BUCKETS).zip(written.collect::<Vec<_>>()) {
            let start = self.bucket(at);
            let written = written.await.unwrap();
            let name = BucketSegment { bucket: start, writer: NodeId::new("writer").unwrap(), attempt: 1 };
            let path = ObjectPath::BucketRows(name).to_string();
            store.put(&path, written.bytes.clone()).await.unwrap();
            let mut coverage = Coverage::default();
            coverage.insert(ProducerId::from_u128(1), u64::from(at) + 1);
            let of_shard =
                |shard: ShardId| v1::ShardCoverage { shard: shard.get(), coverage: Some(coverage.to_wire()) };
            let message = v1::Commit {
                format: tidemark_history::format::STORE_FORMAT,
                bucket_start_s: start.as_unix_seconds(),
                shard_count: shards.get(),
                writer: "writer".to_owned(),
                attempt: 1,
                committed_at_ms: start.end().as_unix_ms(),
                rollup: Some(written.to_segment(&path)),
                raw: None,
                coverage: shards.shards().map(of_shard).collect(),
                sites: vec![SITE.to_owned()],
                site_ranges: Vec::new(),
            };
            assert!(matches!(commit(store, 1, &message).await.unwrap(), CommitOutcome::Committed(_)));
        }
    }

    fn bucket(&self, at: u32) -> BucketStart {
        let seconds = BucketStart::containing(self.from).as_unix_seconds() + at * BUCKET_SECONDS;
        BucketStart::from_unix_seconds(seconds).unwrap()
    }

    fn segment(&self, at: u32, shards: ShardCount) -> tidemark_history::format::EncodedSegment {
        let mut by_shard: Vec<Vec<(String, u32)>> = vec![Vec::new(); shards.get() as usize];
        for url in (0..self.urls).filter(|&url| Self::views(url, at) > 0) {
            let name = Self::name(url);
            by_shard[shards.shard_of(page_hash(SITE, &name)).index()].push((name, url));
        }
        let mut groups: Vec<UrlsOfShards> = Vec::new();
        for (shard, urls) in shards.shards().zip(by_shard) {
            match groups.last_mut().filter(|(_, of_group)| of_group.len() < GROUP_ROWS) {
                Some((group_shards, of_group)) => {
                    group_shards.push(shard);
                    of_group.extend(urls);
                }
                None => groups.push((vec![shard], urls)),
            }
        }
        let rows: Vec<(Vec<ShardId>, SegmentRows)> = groups
            .into_iter()
            .map(|(group_shards, urls)| (group_shards.clone(), self.rows(at, group_shards[0], urls)))
            .collect();
        let groups: Vec<RowGroup<'_>> = rows.iter().map(|(shards, rows)| RowGroup { shards, rows }).collect();
        write_row_groups(&groups, BUCKET_SECONDS, shards).unwrap()
    }

    fn rows(&self, at: u32, shard: ShardId, mut urls: Vec<(String, u32)>) -> SegmentRows {
        urls.sort_unstable();
        let measures = ["views=count(view)", "visitors=unique(visitor)", "bytes=sum(bytes)"];
        let schema = Schema::new(Vec::new(), measures.map(|line| line.parse().unwrap()).to_vec()).unwrap();
        let mut rows = SegmentRows::new(Arc::new(schema));
        rows.sites = vec![SITE.to_owned()];
        rows.site = vec![0; urls.len()];
        rows.url = (0..urls.len() as u32).collect();
        rows.bucket = vec![self.bucket(at); urls.len()];
        let of_each = |number: fn(u32, u32) -> u64| -> Vec<u64> {
            urls.iter().map(|&(_, url)| number(url, at)).collect()
        };
        let visitors = urls.iter().map(|&(_, url)| Unique::One(Self::visitor(url, at)));
        rows.measures = vec![
            MeasureColumn::Integers(of_each(Self::views)),
            MeasureColumn::Uniques(visitors.collect()),
            MeasureColumn::Integers(of_each(Self::bytes)),
        ];
        let facts = SiteFacts { counted: urls.len() as u64, ..SiteFacts::default() };
        rows.facts = vec![FactsRow { site: 0, bucket: self.bucket(at), shard, facts }];
        rows.urls = urls.into_iter().map(|(name, _)| name).collect();
        rows
    }
}
