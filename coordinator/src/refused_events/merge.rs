//! Merges the refused events that nodes list.
//!
//! Owns: their order, and leaving out copies of the same event and events that count now.
//! Does not own: the requests to the nodes.

use crate::fanout::NodeFailure;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;

/// Merges the replies of nodes into the newest `limit` events.
pub(super) fn merge(
    limit: usize,
    replies: impl Iterator<Item = (String, Result<v1::ListRefusedReply, NodeFailure>)>,
) -> v1::ListRefusedReply {
    let mut merged = v1::ListRefusedReply::default();
    let mut left_out: BTreeMap<(String, i32), u64> = BTreeMap::new();
    for (node, reply) in replies {
        match reply {
            Ok(reply) => {
                merged.events.extend(reply.events);
                merged.counted.extend(reply.counted);
                merged.has_more |= reply.has_more;
                for omitted in reply.left_out {
                    *left_out.entry((omitted.site, omitted.reason)).or_default() += omitted.events;
                }
            }
            Err(failure) => merged.missing.push(format!("{node} {}", failure.reason)),
        }
    }
    let left_out = left_out.into_iter();
    merged.left_out =
        left_out.map(|((site, reason), events)| v1::LeftOutEvents { site, reason, events }).collect();
    merged.events.sort_by(|a, b| (Reverse(a.refused_at_ms), &a.id).cmp(&(Reverse(b.refused_at_ms), &b.id)));
    let mut seen: BTreeSet<bytes::Bytes> = merged.counted.drain(..).collect();
    merged.events.retain(|event| seen.insert(event.id.clone()));
    merged.has_more |= merged.events.len() > limit;
    merged.events.truncate(limit);
    merged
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
        let failed = Err(NodeFailure::new("did not answer"));
        let replies = || [("n1", Ok(one.clone())), ("n2", Ok(two.clone())), ("n3", failed.clone())];
        let merge_to =
            |limit| merge(limit, replies().into_iter().map(|(node, reply)| (node.to_owned(), reply)));
        let merged = merge_to(10);
        assert_eq!(merged.events, [event(1, 9), event(3, 8), event(4, 6)]);
        assert_eq!((merged.left_out[0].events, merged.has_more), (10, false));
        assert_eq!(merged.missing, ["n3 did not answer"]);
        let first = merge_to(1);
        assert_eq!((first.events, first.has_more), (vec![event(1, 9)], true));
    }
}
