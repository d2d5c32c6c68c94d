//! The way from a posted event to its visit.

use super::{EventBuilder, RequestContext, visitor_address};
use crate::post::PostedEvent;
use crate::post::trail::Landing;
use crate::visits::VisitOf;
use std::io;
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::enrich::{LinkTags, NO_HOST, referrer_host};
use tidemark_model::data::web::visits::{Clues, Link, LinkPlace, Page, Session};
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

fn secure_authority(url: &str) -> Option<&str> {
    Some(url.strip_prefix("https://")?.split_once('/')?.0)
}

impl EventBuilder {
    /// Returns the way to the visit of an event, which is built from `posted`.
    pub(super) fn visit(
        &self,
        posted: &PostedEvent<'_>,
        event: &v1::Event,
        context: &RequestContext<'_>,
    ) -> io::Result<VisitOf> {
        let page = Page::opened_by(event, || {
            let landed = posted.landing.as_ref().and_then(|landing| self.landing_link(landing, context));
            landed.unwrap_or_else(|| self.link(posted, event, context.site))
        });
        let sent_ms = context.sent_ms.filter(|_| posted.is_from_page);
        let mut clues = Clues {
            page: page.map(Arc::new),
            lag_ms: sent_ms.map(|sent_ms| context.now.as_unix_ms().saturating_sub(sent_ms)),
            device_hash: posted.device_hash,
        };
        if clues.device_hash.is_none()
            && !posted.visitor.is_empty()
            && !posted.address.is_empty()
            && !posted.is_view()
        {
            let time = EventTime::from_unix_ms(event.time_ms);
            let address = visitor_address(posted, context);
            clues.device_hash = Some(self.visitors.hash(
                context.site,
                address,
                posted.user_agent.as_bytes(),
                time,
                context.now,
            )?);
        }
        let Some(session) = &posted.session else {
            return Ok(VisitOf::Visitor { clues, text: posted.visit_text.clone() });
        };
        let session = Session {
            id: xxh3_64(session.id.as_bytes()),
            pause_ms: session.ms,
            follows_gap: session.gap,
            is_relayed: posted.is_relayed(),
        };
        Ok(VisitOf::Session(session, clues))
    }

    fn link(&self, posted: &PostedEvent<'_>, event: &v1::Event, site: &str) -> Link {
        let query = posted.url.split_once('?').map(|(_, query)| query.as_bytes());
        let tags = query.map(LinkTags::in_query).unwrap_or_default();
        Link::new(
            event,
            self.link_place(&posted.referrer, &posted.url, site),
            tags.source.is_some(),
            tags.visit_tags(),
        )
    }

    fn link_place(&self, referrer: &str, url: &str, site: &str) -> LinkPlace {
        // Both usual cases need no parser.
        if referrer.is_empty() {
            return LinkPlace::Outside;
        }
        if secure_authority(url).is_some_and(|own| secure_authority(referrer) == Some(own)) {
            return LinkPlace::SameHost;
        }
        let host = referrer_host(referrer.as_bytes());
        if *host == *NO_HOST.as_bytes() {
            LinkPlace::Outside
        } else if host == referrer_host(url.as_bytes()) {
            LinkPlace::SameHost
        } else if self.sites.get().has_host(site, &String::from_utf8_lossy(&host)) {
            LinkPlace::OtherHost
        } else {
            LinkPlace::Outside
        }
    }

    /// Returns the link of a landing page. If that page was not the first one, the tags of the link may still be in its referrer.
    fn landing_link(&self, landing: &Landing, context: &RequestContext<'_>) -> Option<Link> {
        let mut posted = PostedEvent::default();
        if self.link_place(&landing.referrer, &landing.url, context.site) == LinkPlace::Outside {
            posted.url = landing.url.as_str().into();
            posted.referrer = landing.referrer.as_str().into();
        } else {
            posted.url = landing.referrer.as_str().into();
        }
        let built = self.event(&mut posted.clone(), context).ok()?;
        Some(self.link(&posted, &built.event, context.site)).filter(|link| !link.is_empty())
    }
}
