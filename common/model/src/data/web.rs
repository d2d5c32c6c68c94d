//! Web traffic: the meaning of URLs, headers and markup, and the visitors and visits behind requests.

pub mod canonical;
pub mod enrich;
mod host;
pub mod personal;
pub mod salts;
pub mod story;
pub mod visitor;
pub mod visits;
