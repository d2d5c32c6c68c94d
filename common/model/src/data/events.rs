//! Single events, as senders write them.

pub mod event;
pub mod event_id;
pub mod event_ref;
pub mod json;
pub mod list;
pub mod personal_names;
pub mod post;
pub mod properties;
pub mod refund;
pub mod rejection;
pub mod sender_clock;
pub mod timestamp;
