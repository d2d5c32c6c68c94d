//! Rule for visits that are split, mostly because their readers reach edges that do not work together.
//!
//! The later part of such a visit starts with a link of the site itself. So does the visit of a reader who comes back to an open tab, and edges of two
//! regions give one reader different hashes. So only the same visitor proves a split, and a large share of such starts suggests it.

use super::counting::browser_views;
use super::event::CountedEvent;
use super::report::{Finding, Severity, counted};
use std::collections::BTreeMap;
use tidemark_model::data::schema::PREVIOUS_URL;
use tidemark_model::data::web::visits::{PAUSE, VISIT_SOURCE};

/// Two devices may share an address and a browser.
const MIN_PROVEN: usize = 2;
const PROVEN_ONE_IN: usize = 20;
const MIN_SUSPECTED: usize = 5;
const SUSPECTED_ONE_IN: usize = 5;

pub(super) fn split_visits(events: &[CountedEvent]) -> Option<Finding> {
    let mut last_views = BTreeMap::new();
    let mut visits = 0;
    let mut links = 0;
    let mut suspected = 0;
    let mut proven = 0;
    for view in browser_views(events) {
        let last_view = last_views.insert(view.row.visitor.as_str(), view);
        let follows_link = !view.is_arrival && !view.dimension(PREVIOUS_URL).is_empty();
        visits += usize::from(view.starts_visit);
        links += usize::from(follows_link);
        // After an error page or a consent banner, a visit starts with such a link, but has its source.
        let lacks_source = view.dimension(VISIT_SOURCE).is_empty();
        let is_repeated = last_view.is_some_and(|last| last.url() == view.url());
        let has_paused = last_view.is_some_and(|last| view.time.since(last.time) > PAUSE);
        if follows_link && view.starts_visit && lacks_source && !is_repeated && !has_paused {
            suspected += 1;
            proven += usize::from(last_view.is_some());
        }
    }
    // A visit of one page cannot split, and a long one splits only once for each edge.
    let chances = links.min(visits);
    let is_proven = proven >= MIN_PROVEN && proven * PROVEN_ONE_IN >= chances;
    let is_suspected = suspected >= MIN_SUSPECTED && suspected * SUSPECTED_ONE_IN >= chances;
    if !is_proven && !is_suspected {
        return None;
    }
    let verb = if is_proven { "are" } else { "seem to be" };
    Some(Finding::new(
        Severity::problem_if(is_proven),
        "split-visits",
        format!(
            "Visits {verb} split, so conversions lose their source and story: {suspected} of {} began with a link of the site itself.",
            counted(visits, "visit")
        ),
        "With several edges, look into their logs: they must reach each other, and have the same settings. \
         Also see that every page has the tracker, and that the edge gets the reader's address and not that of a proxy.",
    ))
}
