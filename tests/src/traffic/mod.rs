//! Events to send, and the answers that they must give.

pub mod history_support;
pub mod logs;
pub mod many_urls;
pub mod owner_records;
pub mod rows;
pub mod watching;
