//! Index of a table, and the parts of the file that it points to.

use super::FlushId;
use super::columns::{TableColumn, TableColumns};
use crate::format::FormatError;
use crate::format::parquet::chunk_location::ChunkLocation;
use crate::format::parquet::file::value_of;
use crate::format::scan::index::{shard_runs, shards_of_runs};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parquet::file::metadata::ParquetMetaData;
use prost::Message;
use std::collections::BTreeMap;
use tidemark_model::data::blocks::checksum::EventsChecksum;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

pub(crate) const KEY: &str = "tidemark.table";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct IndexMessage {
    #[prost(message, repeated, tag = "1")]
    pub(crate) origins: Vec<OriginMessage>,
    /// Ascending by name.
    #[prost(message, repeated, tag = "2")]
    pub(crate) sites: Vec<SiteMessage>,
    /// Place of a [`RejectedMessage`].
    #[prost(message, optional, tag = "3")]
    pub(crate) rejected: Option<PlaceMessage>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct OriginMessage {
    #[prost(uint32, tag = "1")]
    bucket_start_s: u32,
    #[prost(fixed64, tag = "2")]
    attempt: u64,
    /// First and last shard of each run.
    #[prost(uint32, repeated, tag = "3")]
    shards: Vec<u32>,
    #[prost(fixed64, tag = "4")]
    checksum: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SiteMessage {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// Place of a [`FactsMessage`].
    #[prost(message, optional, tag = "2")]
    pub(crate) facts: Option<PlaceMessage>,
    /// Place of a [`TotalsMessage`], if the site is large.
    #[prost(message, optional, tag = "3")]
    pub(crate) totals: Option<PlaceMessage>,
}

/// Bytes of the file, with their xxh3-64.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PlaceMessage {
    #[prost(uint64, tag = "1")]
    pub(crate) start: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) size_bytes: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) checksum: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct FactsMessage {
    #[prost(message, repeated, tag = "1")]
    origins: Vec<OriginFactsMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct OriginFactsMessage {
    #[prost(uint32, tag = "1")]
    origin: u32,
    #[prost(uint64, tag = "2")]
    counted: u64,
    #[prost(uint64, tag = "3")]
    late: u64,
    #[prost(uint64, tag = "4")]
    duplicate: u64,
    #[prost(int64, optional, tag = "5")]
    newest_event_ms: Option<i64>,
    #[prost(message, repeated, tag = "6")]
    rejected: Vec<v1::RejectedCount>,
}

/// Measures of a whole site.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TotalsMessage {
    /// Origins with events of the site. Each is a row of the measures.
    #[prost(uint32, repeated, tag = "1")]
    pub(crate) origins: Vec<u32>,
    /// One per measure of the schema.
    #[prost(message, repeated, tag = "2")]
    pub(crate) measures: Vec<v1::MeasureColumn>,
}

/// Blocks with rejected events, or without any events.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RejectedMessage {
    /// By origin, in the encoding that `decode_rejected` reads.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(crate) origins: Vec<Vec<u8>>,
}

/// Validated index of a table.
#[derive(Debug)]
pub(crate) struct TableIndex {
    pub(crate) columns: TableColumns,
    pub(crate) origins: Vec<IndexedOrigin>,
    /// Ascending by name.
    pub(crate) sites: Vec<IndexedSite>,
    pub(crate) rejected: ChunkLocation,
}

#[derive(Debug)]
pub(crate) struct IndexedOrigin {
    pub(crate) flush: FlushId,
    /// Ascending, and not empty.
    pub(crate) shards: Vec<ShardId>,
    pub(crate) checksum: EventsChecksum,
}

#[derive(Debug)]
pub(crate) struct IndexedSite {
    pub(crate) name: String,
    pub(crate) facts: ChunkLocation,
    pub(crate) totals: Option<ChunkLocation>,
}

impl IndexMessage {
    pub(crate) fn to_text(&self) -> String {
        STANDARD.encode(self.encode_to_vec())
    }
}

impl OriginMessage {
    pub(crate) fn new((bucket, attempt): FlushId, shards: &[ShardId], checksum: EventsChecksum) -> Self {
        Self {
            bucket_start_s: bucket.as_unix_seconds(),
            attempt,
            shards: shard_runs(shards),
            checksum: checksum.0,
        }
    }

    fn validate(self, shards: ShardCount) -> Option<IndexedOrigin> {
        Some(IndexedOrigin {
            flush: (BucketStart::from_unix_seconds(self.bucket_start_s)?, self.attempt),
            shards: shards_of_runs(&self.shards, shards).filter(|shards| !shards.is_empty())?,
            checksum: EventsChecksum(self.checksum),
        })
    }
}

impl PlaceMessage {
    fn validate(self, body_bytes: u64) -> Option<ChunkLocation> {
        let end = self.start.checked_add(self.size_bytes).filter(|&end| end <= body_bytes)?;
        Some(ChunkLocation { bytes: self.start..end, checksum: self.checksum, unpacked_bytes: 0 })
    }
}

impl FactsMessage {
    pub(crate) fn new(by_origin: &BTreeMap<u32, SiteFacts>) -> Self {
        let encode = |(&origin, facts): (&u32, &SiteFacts)| OriginFactsMessage {
            origin,
            counted: facts.counted,
            late: facts.late,
            duplicate: facts.duplicate,
            newest_event_ms: facts.newest_event_ms,
            rejected: facts
                .rejected
                .iter()
                .map(|(&reason, &events)| v1::RejectedCount { reason: reason.into(), events })
                .collect(),
        };
        Self { origins: by_origin.iter().map(encode).collect() }
    }
}

impl TableIndex {
    /// Returns whether this is the metadata of a table.
    pub(crate) fn is_in(metadata: &ParquetMetaData) -> bool {
        value_of(metadata, KEY).is_some()
    }

    /// Reads the index of a table with these columns, and checks it against the commit.
    pub(crate) fn read(
        metadata: &ParquetMetaData,
        columns: TableColumns,
        segment: &v1::Segment,
        shards: ShardCount,
    ) -> Result<Self, FormatError> {
        let body_bytes = segment.size_bytes.saturating_sub(segment.footer_bytes);
        let validate = || {
            let bytes = STANDARD.decode(value_of(metadata, KEY)?).ok()?;
            let message = IndexMessage::decode(&bytes[..]).ok()?;
            let site = |site: SiteMessage| {
                let totals = match site.totals {
                    Some(totals) => Some(totals.validate(body_bytes)?),
                    None => None,
                };
                Some(IndexedSite { name: site.name, facts: site.facts?.validate(body_bytes)?, totals })
            };
            let index = Self {
                columns,
                origins: message
                    .origins
                    .into_iter()
                    .map(|origin| origin.validate(shards))
                    .collect::<Option<_>>()?,
                sites: message.sites.into_iter().map(site).collect::<Option<_>>()?,
                rejected: message.rejected?.validate(body_bytes)?,
            };
            index.sites.is_sorted_by(|a, b| a.name < b.name).then_some(index)
        };
        let index = validate().ok_or("the index of its table is malformed")?;
        if index.origins.iter().map(|origin| origin.checksum).sum::<EventsChecksum>().0
            != segment.events_checksum
        {
            return Err("the checksum of its events is not the one of its commit".into());
        }
        Ok(index)
    }

    pub(crate) fn position(&self, column: TableColumn) -> Option<usize> {
        self.columns.iter().position(|(_, candidate)| *candidate == column)
    }

    pub(crate) fn site(&self, name: &str) -> Option<usize> {
        self.sites.binary_search_by(|site| site.name.as_str().cmp(name)).ok()
    }

    /// Returns the bucket of all events, if they have the same.
    pub(crate) fn only_bucket(&self) -> Option<BucketStart> {
        let first = self.origins.first()?.flush.0;
        self.origins.iter().all(|origin| origin.flush.0 == first).then_some(first)
    }

    /// Decodes the facts of a site. Each comes with the position of its origin.
    pub(crate) fn decode_facts(&self, bytes: &[u8]) -> Result<Vec<(usize, SiteFacts)>, FormatError> {
        let decode = |facts: OriginFactsMessage| {
            let origin = Some(facts.origin as usize).filter(|&origin| origin < self.origins.len())?;
            let rejected =
                facts.rejected.iter().map(|rejected| (rejected.reason(), rejected.events)).collect();
            let OriginFactsMessage { counted, late, duplicate, newest_event_ms, .. } = facts;
            Some((origin, SiteFacts { counted, late, newest_event_ms, rejected, duplicate }))
        };
        let facts = FactsMessage::decode(bytes)
            .ok()
            .and_then(|facts| facts.origins.into_iter().map(decode).collect());
        facts.ok_or_else(|| "the facts of a site are malformed".into())
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let origins =
            self.origins.iter().map(|origin| size_of_val(origin) + size_of_val(origin.shards.as_slice()));
        let sites = self.sites.iter().map(|site| size_of_val(site) + site.name.len());
        let columns = self.columns.iter().map(|column| size_of_val(column) + column.0.len());
        origins.chain(sites).chain(columns).sum()
    }
}
