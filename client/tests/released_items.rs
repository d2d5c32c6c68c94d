//! Released items that `cargo semver-checks` does not see, because other crates define them. Most of this file only has to compile.
#![allow(deprecated, reason = "released programs use these items")]

use tidemark_client::{Backoff, Damage, Dialer, ProducerConfig, SyncPolicy};
use tidemark_proto::v1;
use tidemark_rollup::bucket::{Bucket, BucketPosition, ClosedTable};
use tidemark_rollup::canonical::KeepParams;
use tidemark_rollup::coverage::Coverage;
use tidemark_rollup::enrich::{Source, source};
use tidemark_rollup::query::Query;
use tidemark_rollup::query::condition::parse_filter;
use tidemark_rollup::rows::RollupPart;
use tidemark_rollup::scan::{ScanContext, ScanResult, scan_order};
use tidemark_rollup::schema::Schema;
use tidemark_rollup::shard::{CommitOverlap, Shard};
use tidemark_rollup::time::{BucketStart, EventTime};

// A further field or variant would break the literals and matches of programs. Never extend these patterns.
const _: fn(Backoff) = |Backoff { first: _, most: _ }| ();
const _: fn(Dialer) = |Dialer { tls: _, credential: _ }| ();
const _: fn(Damage) = |Damage { file: _, offset: _, bytes: _, set_aside: _ }| ();
const _: fn(ScanContext) = |ScanContext { cutoffs: _, share: _, shares_totals: _ }| ();
const _: fn(SyncPolicy) = |(SyncPolicy::Always | SyncPolicy::Interval(_))| ();
const _: fn(ProducerConfig) = |config| {
    let ProducerConfig {
        address: _,
        more_addresses: _,
        other_regions: _,
        max_in_flight: _,
        buffer_bytes: _,
        max_in_flight_per_node: _,
        node_bytes: _,
        timeout: _,
        retry_for: _,
        backoff: _,
        keep_params: _,
        spool: _,
    } = config;
};

const _: fn(tidemark_rollup::rows::builder::RollupBuilder<'_>) -> Vec<Bucket> = |builder| builder.finish();
const _: fn(RollupPart<'_>) -> BucketPosition =
    |RollupPart { shard: _, bucket, start: _ }| bucket.position(None);
const _: fn(&ClosedTable) -> Option<&tidemark_rollup::table::SiteFacts> = |table| table.rows().facts("");
const _: fn(&Shard, BucketStart, &Coverage) -> CommitOverlap = Shard::commit_overlap;
const _: fn(&Query, &ScanContext) =
    |query, context| ScanResult::new_order(query).merge(&scan_order(&[], query, context));

#[test]
fn a_source_needs_no_lifetime() {
    struct Visit(Option<Source>);
    assert_eq!(Visit(source("www.google.com")).0, Some(Source { name: "Google", category: "search" }));
}

#[test]
fn a_query_with_canonical_urls_can_be_encoded() {
    let filters = vec![parse_filter("url^=https://a.example/news").unwrap()];
    let wire = v1::Query { site: "a.example".into(), filters, ..Default::default() };
    let mut query = Query::parse(&wire, &Schema::default(), EventTime::from_unix_ms(1 << 40)).unwrap();
    query.add_canonical_urls(&KeepParams::default());
    assert_eq!(query.to_wire().filters[0].prefix.as_deref(), Some("/news"));
}
