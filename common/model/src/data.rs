//! Events, from their arrival to the counts of a shard.
//!
//! Four folders follow this path. Other crates name a module without its folder, like `data::block`: these paths are released.
//!
//! | folder | subject | begin at |
//! | --- | --- | --- |
//! | `web` | the meaning of URLs, headers and markup; visitors and visits | [`canonical`], [`enrich`] |
//! | `events` | single events, as senders write them | [`post`], [`event`] |
//! | `blocks` | the unit of sending, replication and storage | [`split`], [`block`] |
//! | `frames` | the columns in memory that queries read | [`shard`], [`frame`] |
//!
//! The modules beside the folders are shared, such as [`schema`] and [`time`].

pub(crate) mod blocks;
pub(crate) mod events;
pub(crate) mod frames;
pub(crate) mod web;

pub mod allowance;
pub mod calendar;
pub mod digits;
pub mod excerpt;
pub mod fingerprint;
pub mod schema;
pub mod similar;
pub mod text;
pub mod time;
pub(crate) mod wire;

pub use blocks::{
    block, checksum, coverage, derived_id, event_table, hot_keys, order, sharding, site_events, slice, split,
    time_filter,
};
pub use events::{
    event, event_id, event_ref, json, list, post, properties, refund, rejection, sender_clock, timestamp,
};
pub use frames::{active, cardinality, dictionary, frame, measure, rows, shard};
pub use web::{canonical, enrich, story, visitor, visits};
