//! Derives dimensions of a request from its headers: device, browser and bot from the user agent, and source and channel from the referrer. Also
//! decides if the request showed a page to a person.
//!
//! The tables are in this folder and in `data/`. One more line extends a table.
//!
//! All functions are pure, so reading a log twice results in the same events.

mod agent;
mod bots;
mod channel;
pub mod copies;
mod link;
mod page_load;
mod referrer;
mod request;
mod source;
mod tables;

pub use agent::{AgentCache, ClientHints, UserAgent, agent};
pub(crate) use channel::is_paid_channel;
pub use channel::{TrafficSource, channel, origin};
pub use link::LinkTags;
pub(crate) use link::{is_link_dimension, link_spelling, lower_with_single_spaces};
pub use page_load::{
    ERROR, PAGE, PREFETCH, PREFETCH_HEADERS, PREVIEW, PageLoad, means_prefetch, status_class,
};
pub use referrer::{NO_HOST, previous_url, referrer_host};
pub use request::{LoggedRequest, kind_of};
pub(crate) use source::is_provider;
pub use source::{Source, Sources, SourcesError, source};
