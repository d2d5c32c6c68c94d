//! Events, from their arrival to the counts of a shard.
//!
//! Four folders follow this path.
//!
//! | folder | subject | begin at |
//! | --- | --- | --- |
//! | `web` | the meaning of URLs, headers and markup; visitors and visits | [`web::canonical`], [`web::enrich`] |
//! | `events` | single events, as senders write them | [`events::post`], [`events::event`] |
//! | `blocks` | the unit of sending, replication and storage | [`blocks::split`], [`blocks::block`] |
//! | `frames` | the columns in memory that queries read | [`frames::shard`], [`frames::frame`] |
//!
//! The modules beside the folders are shared, such as [`schema`] and [`time`].

pub mod blocks;
pub mod events;
pub mod frames;
pub mod web;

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

// Programs that send events name their producers by this path.
pub use blocks::block;
