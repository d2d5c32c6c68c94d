//! The same answers from every form in which events are stored.

mod ad_hoc;
mod corrections;
mod funnels;
mod groups;
mod history;
mod lists_and_minutes;
pub(crate) mod months;
mod old_days;
mod page_facts;
mod parts;
mod random_screens;
pub(crate) mod runner;
mod shared_pass;
mod stories;
mod story_dates;
pub(crate) mod support;
