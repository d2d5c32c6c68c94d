//! Events, from their arrival to the counts of a shard.
//!
//! * Events: [`event`], [`event_ref`], [`json`], [`timestamp`], [`sender_clock`], [`canonical`], [`enrich`], [`visitor`], [`visits`],
//!   [`properties`], [`derived_id`], [`rejection`].
//! * Blocks, the unit of sending, replication and storage: [`split`], [`hot_keys`], [`block`], [`slice`](mod@slice), [`time_filter`], [`site_events`],
//!   [`coverage`], [`checksum`], [`sharding`].
//! * Counts: [`shard`], [`frame`], [`rows`], [`measure`], [`schema`], [`fingerprint`], [`cardinality`], [`active`].
//! * Shared parts: [`allowance`], [`time`], [`calendar`], [`dictionary`], [`digits`], [`similar`], [`text`].

pub mod active;
pub mod allowance;
pub mod block;
pub mod calendar;
pub mod canonical;
pub mod cardinality;
pub mod checksum;
pub(crate) mod column;
pub mod coverage;
pub(crate) mod cutoffs;
pub mod derived_id;
pub mod dictionary;
pub mod digits;
pub mod enrich;
pub mod event;
pub mod event_id;
pub mod event_ref;
pub mod event_table;
pub mod excerpt;
pub mod fingerprint;
pub mod frame;
pub mod hot_keys;
pub mod json;
pub mod list;
pub mod measure;
pub(crate) mod pages;
pub mod post;
pub mod properties;
pub mod rejection;
pub mod rows;
pub mod schema;
pub mod sender_clock;
pub mod shard;
pub mod sharding;
pub mod similar;
pub mod site_events;
pub mod slice;
pub mod split;
pub mod story;
pub mod text;
pub mod time;
pub mod time_filter;
pub mod timestamp;
pub mod visitor;
pub mod visits;
pub(crate) mod wire;

pub use crate::released::{bucket, table};
