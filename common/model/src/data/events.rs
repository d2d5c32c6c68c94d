//! Single events, as senders write them.
//!
//! Owns: reading posts, the limits of a valid event, and the reasons for a rejection.
//! Does not own: the meaning of URLs and headers (`web`), batches by column (`blocks`).

pub mod event;
pub mod event_id;
pub mod event_ref;
pub mod json;
pub mod list;
pub mod post;
pub mod properties;
pub mod refund;
pub mod rejection;
pub mod sender_clock;
pub mod timestamp;
