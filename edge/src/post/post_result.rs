//! Result of a post: the events that count, and the reasons for the others.
//!
//! Invariant: the result is a function of the post, its context and the schema. So a retry with the first context gets the first reply,
//! apart from the names that `new_values` adds, and from the visit.

use crate::api::refusal;
use crate::event::{EventBuilder, RequestContext};
use crate::intake::IntakeRules;
use crate::post::refused_events::RefusedElement;
use crate::post::{PostedEvent, UnreadableEvent};
use crate::story::StoryReader;
use crate::visits::{VisitOf, VisitReply};
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use prost::Message as _;
use std::collections::BTreeSet;
use std::mem::take;
use tidemark_model::data::events::event_ref::EventRef;
use tidemark_model::data::events::json::shortened;
use tidemark_model::data::events::post::RejectedElement;
use tidemark_model::data::events::rejection::{MAX_EXPLAINED, explain};
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_server::http_error::ApiError;

/// Header with names of dimensions and values that the schema lacks.
const IGNORED: HeaderName = HeaderName::from_static("x-tidemark-ignored");
/// Most names in this header.
const MAX_IGNORED_NAMES: usize = 16;

/// Elements of a post, as the edge has judged them.
#[derive(Default)]
pub(crate) struct JudgedPost {
    pub(crate) result: PostResult,
    /// Rejected events are among them, so that receipts list them.
    pub(crate) events: Vec<v1::Event>,
    /// By event.
    pub(crate) visits: Vec<VisitOf>,
    /// Rejected elements with their positions.
    pub(crate) refused: Vec<(u32, RefusedElement)>,
    /// Name of the bot that sent the post.
    pub(crate) bot: Option<&'static str>,
    /// True if events are left out because of their address.
    pub(crate) has_ignored_address: bool,
}

impl JudgedPost {
    pub(crate) fn new(
        mut posted: Vec<Result<PostedEvent<'_>, UnreadableEvent>>,
        context: &RequestContext<'_>,
        builder: &EventBuilder,
        rules: &IntakeRules,
    ) -> Result<Self, ApiError> {
        // Each view may add a mark for the one before.
        let mut post = Self { events: Vec::with_capacity(2 * posted.len()), ..Self::default() };
        post.visits.reserve_exact(posted.len());
        let mut stories = StoryReader::new(&builder.stories);
        for (index, event) in (0..).zip(&mut posted) {
            let event = match event {
                Ok(event) => event,
                Err(UnreadableEvent { text, message }) => {
                    let (text, message) = (take(text), take(message));
                    stories.remember_unreadable(&text);
                    post.refused.push((index, RefusedElement::Unreadable(text, message.clone())));
                    let reason = Reason::Unreadable.name();
                    post.result.rejected.push(RejectedElement { index, reason, message: Some(message) });
                    continue;
                }
            };
            if builder.ignores(event, context) {
                stories.remember(take(&mut event.markup));
                post.has_ignored_address = true;
                continue;
            }
            event.classify_click(context.site, &builder.sites.get());
            post.result.name_ignored(event.unreadable_values.iter().map(String::as_str));
            if let Some(schema) = &rules.schema {
                post.result.add_ignored(event, schema);
            }
            event.reserve(&rules.own_defaults);
            stories.describe(event, context.site);
            if event.story.as_ref().is_some_and(|story| story.has_ambiguous_time) {
                post.result.name_ignored(std::iter::once("published_at"));
            }
            let mut built = builder.event(event, context).map_err(|error| {
                refusal::unavailable(format!("cannot get random numbers from the operating system: {error}"))
            })?;
            match built.rejected {
                Some(reason) => post.reject(index, reason, &mut built.event),
                None => post.result.accepted += 1,
            }
            post.bot = post.bot.or(built.bot);
            post.visits.push(built.visit);
            post.events.push(built.event);
        }
        Ok(post)
    }

    fn reject(&mut self, index: u32, reason: Reason, event: &mut v1::Event) {
        let is_explained = self.result.rejected.len() < MAX_EXPLAINED;
        let message = is_explained.then(|| explain(reason, &EventRef::of(event)));
        self.result.rejected.push(RejectedElement { index, reason: reason.name(), message });
        // Events after 1970 that are too late reach the nodes, which keep copies of them.
        if reason != Reason::TooLate || event.time_ms < 0 {
            self.refused.push((index, RefusedElement::Event(reason, event.encode_to_vec())));
        }
        if reason == Reason::FromFuture {
            // The batch is sealed a moment later, when the event's own time may be acceptable.
            event.time_ms = i64::MAX;
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct PostResult {
    pub(crate) accepted: usize,
    pub(crate) rejected: Vec<RejectedElement>,
    /// Some names of dimensions and values that the schema lacks, or that are not finite or ambiguous. The events count without them.
    pub(crate) ignored: BTreeSet<String>,
    pub(crate) visit: VisitReply,
}

impl PostResult {
    /// Adds the names of values that the schema lacks. Such dimensions count as `more.NAME`.
    fn add_ignored(&mut self, event: &PostedEvent<'_>, schema: &Schema) {
        let values = event.values.keys().map(|name| name.trim()).filter(|name| schema.misses_value(name));
        self.name_ignored(values);
    }

    fn name_ignored<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        for name in names {
            if self.ignored.len() < MAX_IGNORED_NAMES {
                self.ignored.insert(shortened(name).escape_default().to_string());
            }
        }
    }

    /// Returns a refusal with the first reason if an event does not count. It is for replies that have no list of rejected events.
    pub(crate) fn refusal(&self) -> Option<ApiError> {
        let RejectedElement { reason, message, .. } = self.rejected.first()?;
        let message = message.as_deref().unwrap_or("correct it");
        Some(refusal::malformed(format!("the event does not count: {reason}, {message}")))
    }
}

/// Adds a header with some of the ignored names, for developers who look at the reply.
pub(crate) fn name_ignored(ignored: &BTreeSet<String>, mut reply: Response) -> Response {
    if ignored.is_empty() {
        return reply;
    }
    let names: Vec<&str> = ignored.iter().take(MAX_IGNORED_NAMES).map(String::as_str).collect();
    if let Ok(names) = HeaderValue::from_str(&names.join(", "))
        && !names.is_empty()
    {
        reply.headers_mut().insert(IGNORED, names);
    }
    reply
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::http::pixel_reply;

    #[test]
    fn a_reply_names_the_values_that_the_schema_lacks() {
        let names = ["desk", "section", "device"].map(|name| (name.into(), "x".into()));
        let values = [("price".to_owned(), 1), (" Über ".to_owned(), 1), ("load_ms".to_owned(), 5)].into();
        let event = PostedEvent { dimensions: names.into(), values, ..PostedEvent::default() };
        let mut result = PostResult::default();
        let header = |result: &PostResult| {
            let reply = name_ignored(&result.ignored, pixel_reply());
            reply.headers().get(IGNORED).map(|names| names.to_str().unwrap().to_owned())
        };
        assert_eq!(header(&result), None);
        result.add_ignored(&event, &Schema::default());
        assert_eq!(header(&result).as_deref(), Some("\\u{dc}ber, price"));
    }
}
