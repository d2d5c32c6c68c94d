//! Events of hits, with the dimensions that a tracker and an edge would give them.

use super::page::Page;
use super::profile::{CURRENCY, OUTWARD_LINKS, YEARLY_CENTS};
use super::readers::{INTERNAL_LINK, Person, agent_dimensions};
use super::{Action, Hit, Newspaper, VisitStep};
use crate::traffic::audience::Reader;
use crate::traffic::{dimension, value};
use tidemark_model::data::events::event::OTHER_REQUEST;
use tidemark_model::data::schema::{DEPTH_MARKS, LINK_URL, PREVIOUS_URL};
use tidemark_model::data::web::visitor::DAILY_VIEW;
use tidemark_model::data::web::visits::{
    RECENT_STORY, VIEW_CONTINUED, VISIT_CONTINUED, VISIT_ENTRY, VISIT_HEADLINE, VISIT_MS, VISIT_START,
    VISIT_STORY, VISIT_VIEW,
};
use tidemark_proto::v1::{self, event::DimensionsEntry};

/// Kind of the event for a new subscription.
pub const SUBSCRIBE: &str = "subscribe";
/// Kind of the event for a new reader of the newsletter.
pub const NEWSLETTER_SIGNUP: &str = "newsletter_signup";
/// Room for the dimensions of any event.
const DIMENSIONS: usize = 32;
/// By quarters of the text that a view has read.
const PASSED_MARKS: [&str; 5] = ["0-0", "0-25", "0-50", "0-75", "0-100"];

impl Newspaper {
    pub(super) fn event(&self, hit: &Hit) -> v1::Event {
        match &hit.action {
            Action::View { step, load_ms, engaged_ms, visit_ms, bytes } => {
                let mut event = self.page_event("view", hit, step);
                let depth = hit.page.depth(*engaged_ms);
                event.dimensions.push(dimension(DEPTH_MARKS, PASSED_MARKS[depth as usize / 25]));
                event.values = vec![
                    value(VISIT_VIEW, 1),
                    value("engaged_ms", *engaged_ms),
                    value("load_ms", *load_ms),
                    value("bytes", *bytes),
                    value(VISIT_MS, *visit_ms),
                    value("depth_start", 1),
                    value("depth_gain", depth),
                    value(DAILY_VIEW, 1),
                ];
                if step.previous_page.is_none() {
                    event.values.push(value(VISIT_START, 1));
                    step.person.mark_return(&mut event, &self.visit_origins, self.first_date);
                }
                event
            }
            // Unlike an edge, the generator leaves a read at its own time, so that its hits ascend.
            Action::Headline { step, kind } => self.page_event(kind, hit, step),
            Action::Share(step) => self.page_event("share", hit, step),
            Action::NewsletterSignup(step) => self.page_event(NEWSLETTER_SIGNUP, hit, step),
            Action::Subscribe { step, revenue_cents } => {
                let mut event = self.page_event(SUBSCRIBE, hit, step);
                let plan = if *revenue_cents == YEARLY_CENTS { "Yearly" } else { "Monthly" };
                event.dimensions.extend([dimension("currency", CURRENCY), dimension("plan", plan)]);
                event.values.push(value("revenue_cents", *revenue_cents));
                event
            }
            Action::Click { step, place } => {
                let mut event = self.page_event("link_click", hit, step);
                event.dimensions.push(dimension("link_place", place.to_string()));
                event
            }
            Action::Leave { step, link } => {
                let (_, kind, target) = OUTWARD_LINKS[*link];
                let mut event = self.page_event(kind, hit, step);
                event.dimensions.push(dimension(LINK_URL, target));
                event
            }
            Action::ReadOn(step) => {
                let kind = if step.previous_page.is_none() { VISIT_CONTINUED } else { VIEW_CONTINUED };
                v1::Event { visitor_hash: 0, ..self.page_event(kind, hit, step) }
            }
            Action::DeadLink { person, url } => {
                let mut dimensions = self.reader_dimensions(person, INTERNAL_LINK);
                dimensions.extend([
                    dimension("request", "error"),
                    dimension("status", "4xx"),
                    dimension(PREVIOUS_URL, hit.page.url.clone()),
                ]);
                v1::Event {
                    url: (*url).into(),
                    dimensions,
                    ..self.bare_event(OTHER_REQUEST, hit, person.visitor_hash())
                }
            }
            Action::Crawl(bot) => {
                let agent = &self.bots[*bot];
                let mut dimensions = agent_dimensions(agent);
                dimensions.extend([
                    dimension("country", "US"),
                    dimension("request", agent.bot_class),
                    dimension("channel", "direct"),
                    dimension("status", "2xx"),
                ]);
                dimensions.extend(hit.page.section.clone());
                let values = vec![value("bytes", hit.page.median_bytes as i64)];
                v1::Event { dimensions, values, ..self.bare_event(OTHER_REQUEST, hit, self.bot_hash(*bot)) }
            }
        }
    }

    fn bare_event(&self, kind: &'static str, hit: &Hit, visitor_hash: u64) -> v1::Event {
        v1::Event {
            site: self.site.clone(),
            url: hit.page.url.clone(),
            time_ms: hit.time_ms,
            kind: kind.into(),
            visitor_hash,
            ..v1::Event::default()
        }
    }

    fn page_event(&self, kind: &'static str, hit: &Hit, step: &VisitStep) -> v1::Event {
        v1::Event {
            dimensions: self.dimensions(step, &hit.page),
            ..self.bare_event(kind, hit, step.person.visitor_hash())
        }
    }

    fn reader_dimensions(&self, person: &Person, link: u16) -> Vec<DimensionsEntry> {
        let mut dimensions = Vec::with_capacity(DIMENSIONS);
        for attribute in (Reader { link, ..person.reader }).attributes() {
            dimensions.extend_from_slice(self.audience.dimensions_of(attribute));
        }
        dimensions.extend(person.dimensions());
        dimensions
    }

    fn dimensions(&self, step: &VisitStep, page: &Page) -> Vec<DimensionsEntry> {
        let first_link = step.person.reader.link;
        let link = if step.previous_page.is_none() { first_link } else { INTERNAL_LINK };
        let mut dimensions = self.reader_dimensions(&step.person, link);
        dimensions.extend([page.title.clone(), dimension("request", "page"), dimension("status", "2xx")]);
        dimensions.extend(page.section.clone());
        if let Some(byline) = &page.byline {
            dimensions.extend([
                byline.authors.clone(),
                byline.tags.clone(),
                byline.published_at.clone(),
                byline.length.clone(),
            ]);
        }
        dimensions.extend(
            step.previous_page.as_ref().map(|previous| dimension(PREVIOUS_URL, previous.url.clone())),
        );
        dimensions.push(dimension(VISIT_ENTRY, step.entry_url.clone()));
        dimensions.extend(step.story_url.clone().map(|url| dimension(VISIT_STORY, url)));
        dimensions.extend(step.headline.clone().map(|label| dimension(VISIT_HEADLINE, label)));
        // Made-up readers have no memory of earlier visits.
        dimensions.extend(step.story_url.clone().map(|url| dimension(RECENT_STORY, url)));
        dimensions.extend_from_slice(&self.visit_origins[usize::from(first_link)]);
        dimensions
    }
}
