//! Released module paths of `tidemark_model`, so that programs written for them still compile.
//!
//! Owns: the paths.
//! Does not own: the modules. New programs use `tidemark_model` directly.
#![forbid(unsafe_code)]

pub use tidemark_model::cluster::{member, ownership, placement, quota, rates, site_mask};
pub use tidemark_model::data::{
    active, block, bucket, canonical, coverage, dictionary, event, event_ref, measure, rows, schema, shard,
    sharding, site_events, slice, split, table, time,
};
pub use tidemark_model::query;
pub use tidemark_model::query::{answer, change, partial, scan};

/// Names for user agents, referrers and requests.
pub mod enrich {
    pub use tidemark_model::data::enrich::*;

    /// Site or app of the built-in table of sources.
    #[deprecated(note = "use `tidemark_model::data::enrich::Source`, which has a lifetime")]
    pub type Source = tidemark_model::data::enrich::Source<'static>;
}
