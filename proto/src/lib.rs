//! Wire format of Tidemark: messages and services of the package `tidemark.v1`.
//!
//! Without the feature `grpc`, the crate contains only messages, and depends on no runtime or sockets.
#![forbid(unsafe_code)]

mod cause;
#[cfg(feature = "grpc")]
pub mod codec;
pub mod encoded;
mod names;

/// Messages, clients and servers of package `tidemark.v1`.
#[allow(missing_docs, clippy::all, unreachable_pub)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/tidemark.v1.rs"));
    #[cfg(feature = "grpc")]
    include!(concat!(env!("OUT_DIR"), "/servers/tidemark.v1.rs"));
}

/// Encoded `FileDescriptorSet` of all files, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Size limit of an encoded `EventBatch` or `Block`, and of a body of `POST /v1/events`: 4 MiB.
pub const MAX_BATCH_BYTES: usize = 4 << 20;

/// Size limit of a gRPC message from clients. It is larger than `MAX_BATCH_BYTES`: a batch slightly over that limit gets a
/// refusal, and the stream continues. A message over this limit ends the stream.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// Metadata of a status if a member cannot answer because of its schema: it lacks this name, or defines it differently. Another
/// member may be able to answer, and so may this one after a change of its schema.
pub const SCHEMA_METADATA: &str = "tidemark-schema";

/// Metadata of a call of `SendRows` whose seal time is that of a coordinator's clock, so that a repetition has another one.
pub const SEALED_ON_RECEIPT_METADATA: &str = "tidemark-sealed-on-receipt";

/// Metadata of a call of `SendRows` with the milliseconds that a coordinator has added to the times of a sender's clock.
pub const CLOCK_OFFSET_METADATA: &str = "tidemark-clock-offset-ms";

/// Metadata of a call of `SendRows` whose post may have been sent with another token before. It has a line for each site whose events a
/// coordinator has removed, because the token does not permit them.
pub const WITHHELD_SITES_METADATA: &str = "tidemark-withheld-sites-bin";

/// Size limit of a gRPC message between members. Partials of large groups need it.
pub const MAX_MEMBER_MESSAGE_BYTES: usize = 256 << 20;

/// Most queries in a call of `QueryPartials`.
pub const MAX_QUERIES_PER_CALL: usize = 64;
/// Most sites in a call of `Follow`. Each has up to [`MAX_QUERIES_PER_CALL`] queries.
pub const MAX_FOLLOWED_SITES: usize = 1_024;

/// Most ranges in a call of `StampRanges`.
pub const MAX_STAMPED_RANGES: usize = 4_096;
