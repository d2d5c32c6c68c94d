//! Check of a site: judges if its recent events are counted right. `tidemark check` and the dashboard show the same [`Report`].
//!
//! Invariants:
//! * A report is a function of the sample and the time. Only `feed` has I/O.
//! * The sample has at most `MAX_EVENTS` counted events, and their texts are cut.

mod counting;
mod event;
mod feed;
mod pages;
mod personal;
mod refusal;
mod report;
#[cfg(test)]
mod tests;
mod visits;

pub(crate) use feed::{CheckRequest, CheckSources, reports};
pub use refusal::{advise_adding_origin, advise_adding_site};
pub use report::{Counts, EventRow, Finding, Outcome, PageRow, Report, Severity, Verdict};

use crate::query::field_access::FieldAccess;
use event::CountedEvent;
use refusal::Refusal;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Number of the newest counted events that are judged.
const MAX_EVENTS: usize = 1_000;
/// Default age of the oldest event that is judged.
pub(crate) const DEFAULT_PERIOD: Duration = Duration::from_secs(10 * 60);
const MAX_EVENT_ROWS: usize = 40;
/// Rows that refused events always get, so that a busy site does not push them out.
const REFUSED_ROWS: usize = 5;
const MAX_PAGE_ROWS: usize = 10;

/// Site under check, and the circumstances of the check.
#[derive(Clone, Debug)]
struct Subject {
    site: String,
    /// Canonical URL without a query, if only one page is checked.
    path: Option<String>,
    schema: Arc<Schema>,
    field_access: FieldAccess,
    calendar: Calendar,
    /// The settings of owners have the site now, so edges have it too.
    is_added: bool,
    /// Other sites with events, whose names are similar.
    similar_sites: Vec<String>,
    /// Kinds that the goals of the site count, as of the start of the check.
    goal_kinds: Vec<String>,
    /// The request for the check had `DNT` or `Sec-GPC`, so its browser sends no events.
    is_browser_untracked: bool,
    /// The caller may read the copies of posts that an edge turned away.
    sees_posts: bool,
}

/// Recent events of a site.
#[derive(Debug)]
struct Sample {
    subject: Subject,
    start: EventTime,
    /// Events older than this leave the sample, so that a check that stays open judges the present.
    period: Duration,
    /// The oldest first.
    events: Vec<CountedEvent>,
    refusals: Vec<Refusal>,
    has_more_refusals: bool,
    event_gaps: Vec<String>,
    refusal_gaps: Vec<String>,
}

impl Sample {
    fn new(subject: Subject, start: EventTime, now: EventTime) -> Self {
        Self {
            subject,
            start,
            period: now.since(start).max(DEFAULT_PERIOD),
            events: Vec::new(),
            refusals: Vec::new(),
            has_more_refusals: false,
            event_gaps: Vec::new(),
            refusal_gaps: Vec::new(),
        }
    }

    fn since(&self, now: EventTime) -> EventTime {
        self.start.max(now.minus(self.period))
    }

    /// Adds events that the sample does not have yet.
    fn add_events(&mut self, reply: &v1::EventsReply) {
        let subject = &self.subject;
        self.events.extend(reply.events.iter().filter_map(|stored| CountedEvent::of(stored, subject)));
        self.events.sort_by_key(|event| event.time);
        let excess = self.events.len().saturating_sub(MAX_EVENTS);
        self.events.drain(..excess);
        self.event_gaps = reply.missing.iter().map(|missing| missing.reason.clone()).collect();
    }

    /// Replaces the refused events.
    fn set_refusals(&mut self, replies: &[v1::ListRefusedReply]) {
        let copies = replies.iter().flat_map(|reply| &reply.events);
        self.refusals = copies.filter_map(|copy| Refusal::of(copy, &self.subject)).collect();
        self.has_more_refusals = replies.iter().any(|reply| reply.has_more);
        self.refusal_gaps = replies.iter().flat_map(|reply| reply.missing.clone()).collect();
        self.refusal_gaps.sort();
        self.refusal_gaps.dedup();
    }

    fn judge(&self, now: EventTime) -> Report {
        let subject = &self.subject;
        let since = self.since(now);
        let events = &self.events[self.events.partition_point(|event| event.time < since)..];
        let has_readers = events.iter().any(CountedEvent::is_of_person);
        // Posts for other sites are a clue only while this one gets nothing.
        let is_relevant = |refusal: &&Refusal| refusal.time >= since && (refusal.is_related || !has_readers);
        let refusals: Vec<&Refusal> = self.refusals.iter().filter(is_relevant).collect();
        let pages = pages::of(events);

        let mut findings = refusal::findings(&refusals, events, estimated_total(events, since, now), subject);
        findings.extend(counting::findings(events, subject));
        findings.extend(visits::split_visits(events));
        findings.extend(pages::findings(&pages, events, &subject.schema, now));
        findings.extend(personal::findings(events));
        findings.extend(self.circumstances(has_readers));

        let mut report = Report {
            site: subject.site.clone(),
            since: subject.calendar.format(since),
            now: subject.calendar.format(now),
            verdict: Verdict::Waiting,
            summary: String::new(),
            findings: Vec::new(),
            counts: counts(events, &refusals),
            sampled: events.len() == MAX_EVENTS || self.has_more_refusals,
            missing: self.event_gaps.clone(),
            pages: pages.iter().take(MAX_PAGE_ROWS).map(pages::Page::row).collect(),
            events: rows(events, &refusals),
        };
        report.add_findings(findings);
        report
    }

    fn circumstances(&self, has_readers: bool) -> Vec<Finding> {
        let subject = &self.subject;
        let mut findings = Vec::new();
        if !has_readers && subject.path.is_none() && !subject.similar_sites.is_empty() {
            findings.push(Finding::notice(
                "similar-site",
                format!("A site with a similar name has events: {}.", subject.similar_sites.join(", ")),
                "If that is this site, check it under that name, or correct its name in data-site, and in Settings or --sites of the edge.",
            ));
        }
        if !has_readers && !subject.sees_posts {
            findings.push(Finding::notice(
                "posts-unknown",
                "Posts that an edge turns away for their site or origin are shown only with access to the events of all sites.",
                "Use such a token, or ask the edge with `tidemark check SITE --page ADDRESS`.",
            ));
        }
        if subject.is_browser_untracked {
            findings.push(Finding::notice(
                "do-not-track",
                "This browser asks not to be tracked, so the pages that you open in it send no events.",
                "Test with another browser, or switch off Do Not Track and Global Privacy Control.",
            ));
        }
        if !self.refusal_gaps.is_empty() {
            findings.push(Finding::notice(
                "refusals-unknown",
                format!("Some refused events are unknown: {}.", self.refusal_gaps.join("; ")),
                "Nodes list them only while they run, and unless --refused-space is off.",
            ));
        }
        findings
    }
}

/// Returns the number of events since a time. A full sample has only the newest ones, so their rate stands for the rest.
fn estimated_total(events: &[CountedEvent], since: EventTime, now: EventTime) -> usize {
    let Some(oldest) = events.first().filter(|_| events.len() == MAX_EVENTS) else { return events.len() };
    let sampled_seconds = now.since(oldest.time).as_secs_f64().max(1.0);
    (MAX_EVENTS as f64 * (now.since(since).as_secs_f64() / sampled_seconds).max(1.0)) as usize
}

fn counts(events: &[CountedEvent], refusals: &[&Refusal]) -> Counts {
    let mut counts =
        Counts { refused: refusals.iter().filter(|refusal| refusal.is_related).count(), ..Counts::default() };
    for event in events {
        match event.row.outcome {
            Outcome::View => counts.views += 1,
            Outcome::Request => *counts.requests.entry(event.request().to_owned()).or_default() += 1,
            Outcome::Event | Outcome::Refused => counts.other_events += 1,
        }
    }
    counts
}

/// Returns the newest events, the newest first.
fn rows(events: &[CountedEvent], refusals: &[&Refusal]) -> Vec<EventRow> {
    let mut refused: Vec<(EventTime, &EventRow)> =
        refusals.iter().map(|refusal| (refusal.time, &refusal.row)).collect();
    refused.sort_by_key(|(time, _)| std::cmp::Reverse(*time));
    let reserved = refused.len().min(REFUSED_ROWS);
    let mut rows = refused.split_off(reserved);
    rows.extend(events.iter().rev().take(MAX_EVENT_ROWS).map(|event| (event.time, &event.row)));
    rows.sort_by_key(|(time, _)| std::cmp::Reverse(*time));
    rows.truncate(MAX_EVENT_ROWS - reserved);
    rows.extend(refused);
    rows.sort_by_key(|(time, _)| std::cmp::Reverse(*time));
    rows.into_iter().map(|(_, row)| row.clone()).collect()
}
