//! The same answers from every form in which events are stored.

mod ad_hoc;
mod history;
mod lists_and_minutes;
pub(crate) mod months;
mod old_days;
mod runner;
mod stories;
mod shared_pass;
pub(crate) mod support;
