//! Search for the newest copies, on one node and over all of them.

use crate::copy::{disown, id_in_site};
use bytes::Bytes;
use prost::Message as _;
use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;

/// Largest number of events that are listed, or sent again, at a time.
pub const MAX_EVENTS: u32 = 10_000;
const DEFAULT_EVENTS: u32 = 100;
/// Largest size of the copies that a node returns.
const MAX_REPLY_BYTES: usize = 8 << 20;

/// Numbers of events without a copy, by site and reason.
pub(crate) type LeftOut = BTreeMap<(String, i32), u64>;

pub(crate) fn left_out_to_wire(left_out: LeftOut) -> Vec<v1::LeftOutEvents> {
    left_out.into_iter().map(|((site, reason), events)| v1::LeftOutEvents { site, reason, events }).collect()
}

/// Merges the replies of nodes. The error of a node that failed names it.
pub fn merge(
    request: &v1::ListRefusedRequest,
    replies: impl Iterator<Item = Result<v1::ListRefusedReply, String>>,
) -> v1::ListRefusedReply {
    let mut search = Search { max_bytes: usize::MAX, ..Search::new(request) };
    let mut all = v1::KeepRefusedRequest::default();
    for reply in replies {
        match reply {
            Ok(reply) => {
                all.events.extend(reply.events);
                all.counted.extend(reply.counted);
                search.add_left_out(reply.left_out);
                search.reply.has_more |= reply.has_more;
            }
            Err(failure) => search.reply.missing.push(failure),
        }
    }
    all.events.sort_by_cached_key(|event| (event.refused_at_ms, Reverse(event.id.clone())));
    search.add(all);
    v1::ListRefusedReply { counted: Vec::new(), ..search.finish() }
}

pub(crate) struct Search<'a> {
    request: &'a v1::ListRefusedRequest,
    /// The lists of the request, which can be long, for lookups.
    sites: BTreeSet<Cow<'a, str>>,
    reasons: BTreeSet<i32>,
    max_events: usize,
    max_bytes: usize,
    bytes: usize,
    /// Ids of the copies that were found, or whose events count now, each with its site. A file can also have the id alone.
    seen: BTreeSet<Bytes>,
    left_out: LeftOut,
    reply: v1::ListRefusedReply,
}

impl<'a> Search<'a> {
    pub(crate) fn new(request: &'a v1::ListRefusedRequest) -> Self {
        let limit = if request.limit == 0 { DEFAULT_EVENTS } else { request.limit.min(MAX_EVENTS) };
        Self {
            request,
            sites: request.sites.iter().map(|site| site_name(site)).collect(),
            reasons: request.reasons.iter().copied().collect(),
            max_events: limit as usize,
            max_bytes: MAX_REPLY_BYTES,
            bytes: 0,
            seen: BTreeSet::new(),
            left_out: LeftOut::new(),
            reply: v1::ListRefusedReply::default(),
        }
    }

    fn matches(&self, site: &str, reason: i32) -> bool {
        let Self { sites, reasons, .. } = self;
        (sites.is_empty() || sites.contains(&*site_name(site)))
            && (reasons.is_empty() || reasons.contains(&reason))
    }

    /// Adds the copies of a record, which is older than the previous ones, and has its newest copy last. Returns `false` once there are enough.
    pub(crate) fn add(&mut self, record: v1::KeepRefusedRequest) -> bool {
        self.seen.extend(record.counted.iter().cloned());
        self.reply.counted.extend(record.counted);
        for mut event in record.events.into_iter().rev() {
            // A file can have such copies under a site.
            disown(&mut event.site, event.reason);
            let is_wanted =
                event.refused_at_ms >= self.request.since_ms && self.matches(&event.site, event.reason);
            if !is_wanted || self.seen.contains(&event.id) || !self.seen.insert(id_in_site(&event)) {
                continue;
            }
            self.bytes += event.encoded_len();
            if self.reply.events.len() == self.max_events || self.bytes > self.max_bytes {
                self.reply.has_more = true;
                return false;
            }
            self.reply.events.push(event);
        }
        self.add_left_out(record.left_out);
        true
    }

    fn add_left_out(&mut self, counts: Vec<v1::LeftOutEvents>) {
        for v1::LeftOutEvents { mut site, reason, events } in counts {
            disown(&mut site, reason);
            if self.matches(&site, reason) {
                let count = self.left_out.entry((site, reason)).or_default();
                *count = count.saturating_add(events);
            }
        }
    }

    pub(crate) fn finish(self) -> v1::ListRefusedReply {
        v1::ListRefusedReply { left_out: left_out_to_wire(self.left_out), ..self.reply }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(id: u8, refused_at_ms: i64) -> v1::RefusedEvent {
        v1::RefusedEvent { id: vec![id].into(), refused_at_ms, ..v1::RefusedEvent::default() }
    }

    #[test]
    fn events_are_listed_once_newest_first_without_those_that_count_now() {
        let left_out = vec![v1::LeftOutEvents { site: "a.example".into(), reason: 8, events: 5 }];
        let one = v1::ListRefusedReply {
            events: vec![event(1, 9), event(2, 5)],
            left_out,
            ..v1::ListRefusedReply::default()
        };
        let two = v1::ListRefusedReply {
            events: vec![event(3, 8), event(1, 7), event(4, 6)],
            counted: vec![vec![2].into()],
            ..one.clone()
        };
        let replies = [Ok(one), Ok(two), Err("n3 did not answer".to_owned())];
        let merge_to = |limit| {
            merge(
                &v1::ListRefusedRequest { limit, ..v1::ListRefusedRequest::default() },
                replies.iter().cloned(),
            )
        };
        let merged = merge_to(10);
        assert_eq!(merged.events, [event(1, 9), event(3, 8), event(4, 6)]);
        assert_eq!((merged.left_out[0].events, merged.has_more), (10, false));
        assert_eq!(merged.missing, ["n3 did not answer"]);
        let first = merge_to(1);
        assert_eq!((first.events, first.has_more), (vec![event(1, 9)], true));
    }

    #[test]
    fn a_site_does_not_see_stored_refusals_of_other_tokens() {
        let site = "b.example".to_owned();
        let reason = v1::Reason::SiteNotAllowed.into();
        let reply = v1::ListRefusedReply {
            events: vec![v1::RefusedEvent { site: site.clone(), reason, ..event(1, 9) }],
            left_out: vec![v1::LeftOutEvents { site: site.clone(), reason, events: 5 }],
            ..v1::ListRefusedReply::default()
        };
        let request = v1::ListRefusedRequest { sites: vec![site], ..v1::ListRefusedRequest::default() };
        assert_eq!(merge(&request, [Ok(reply)].into_iter()), v1::ListRefusedReply::default());
    }
}
