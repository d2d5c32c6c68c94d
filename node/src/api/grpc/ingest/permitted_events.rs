//! Events of a batch that the sender may send.

use super::site_parts::sites_in;
use bytes::Bytes;
use tidemark_model::cluster::identity_scope::SiteSet;
use tidemark_model::data::events::event_ref::{EventRef, site_of};
use tidemark_model::data::events::rejection::explain;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_server::access::Caller;

/// Refused events of a batch, each with its position and reason.
pub(super) type RefusedRows = Vec<(u32, Reason, Bytes)>;

pub(super) struct PermittedEvents {
    /// Original positions of the remaining events. Empty if the sender may send events of all sites.
    left: Vec<u32>,
    /// Rejections of the removed events.
    pub(super) refused: Vec<v1::Rejection>,
    /// The removed events.
    events: Vec<Bytes>,
}

impl PermittedEvents {
    /// Removes events of sites that the sender may not write.
    pub(super) fn of(batch: &mut EncodedBatch, caller: &Caller) -> Self {
        let mut left = Vec::new();
        let mut refused = Vec::new();
        let mut events = Vec::new();
        if caller.only_sites().is_none() {
            return Self { left, refused, events };
        }
        let mut index = 0;
        batch.events.retain(|event| {
            // An unreadable event has no site. It is rejected later.
            let may = site_of(event).is_none_or(|site| caller.may_send(site));
            if may {
                left.push(index)
            } else {
                refused.push(rejection(index, event));
                events.push(event.clone());
            }
            index += 1;
            may
        });
        Self { left, refused, events }
    }

    /// Returns the sites of the removed events.
    pub(super) fn withheld_sites(&self) -> SiteSet {
        sites_in(&self.events)
    }

    /// Returns the removed events with their original positions.
    pub(super) fn refused_rows(&self) -> RefusedRows {
        let removed = self.refused.iter().zip(&self.events);
        removed.map(|(rejection, event)| (rejection.index, rejection.reason(), event.clone())).collect()
    }

    /// Returns the removed events, and those of the rest that were rejected, with their original positions.
    pub(super) fn with_rejected(&self, rest: &EncodedBatch, rejected: &[v1::Rejection]) -> RefusedRows {
        let mut rows = self.refused_rows();
        for rejection in rejected {
            if let Some(event) = rest.events.get(rejection.index as usize) {
                let position = self.left.get(rejection.index as usize).copied();
                rows.push((position.unwrap_or(rejection.index), rejection.reason(), event.clone()));
            }
        }
        rows
    }

    /// Merges the removed events into the rejections of the rest, all by their original positions.
    pub(super) fn add_to(self, rejected: &mut Vec<v1::Rejection>) {
        if self.refused.is_empty() {
            return;
        }
        for rejection in &mut *rejected {
            rejection.index = self.left.get(rejection.index as usize).copied().unwrap_or(rejection.index);
        }
        rejected.extend(self.refused);
        rejected.sort_by_key(|rejection| rejection.index);
    }
}

fn rejection(index: u32, event: &Bytes) -> v1::Rejection {
    let site = EventRef { site: site_of(event).unwrap_or_default(), ..EventRef::default() };
    let message = explain(Reason::SiteNotAllowed, &site);
    v1::Rejection { index, reason: Reason::SiteNotAllowed.into(), message }
}

#[cfg(test)]
mod tests {
    use super::super::events_by_site;
    use super::*;
    use std::borrow::Cow;
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;
    use tidemark_server::access::caller::{Grant, Sites};
    use tidemark_server::access::token::TokenId;
    use tokio_util::sync::CancellationToken;

    #[test]
    fn unreadable_events_pass_the_site_filter_and_rejections_keep_their_positions_in_the_batch() {
        let of_site = |site: &str| v1::Event { site: site.to_owned().into(), ..v1::Event::default() };
        let events = ["a.example", "b.example", "a.example"].map(of_site).to_vec();
        let mut batch = EncodedBatch::from(&v1::EventBatch { events, ..v1::EventBatch::default() });
        batch.events.insert(2, Bytes::from_static(&[0x0A, 9, b'x']));
        let sites = Sites::Named(BTreeSet::from(["a.example".to_owned()]));
        let id = TokenId::parse("00112233aabb").unwrap();
        let grant = Grant {
            id,
            holder: String::new(),
            scopes: BTreeSet::new(),
            sites,
            event_sites: None,
            roles: [].into(),
            ended: CancellationToken::new(),
        };
        let permitted = PermittedEvents::of(&mut batch, &Caller::Token(Arc::new(grant)));
        assert_eq!((&permitted.left, batch.events.len()), (&vec![0, 2, 3], 3));
        assert_eq!(events_by_site(&batch), BTreeMap::from([(Cow::from("a.example"), 2)]));

        // Result of splitting, for the second remaining event.
        let reason = Reason::Unreadable.into();
        let mut rejected = vec![v1::Rejection { index: 1, reason, ..v1::Rejection::default() }];
        let rows = permitted.with_rejected(&batch, &rejected);
        assert_eq!(
            rows.iter().map(|(position, reason, _)| (*position, *reason)).collect::<Vec<_>>(),
            [(1, Reason::SiteNotAllowed), (2, Reason::Unreadable)]
        );
        assert_eq!(rows[1].2, [0x0A, 9, b'x'][..]);
        permitted.add_to(&mut rejected);
        let positions: Vec<_> =
            rejected.iter().map(|rejection| (rejection.index, rejection.reason())).collect();
        assert_eq!(positions, [(1, Reason::SiteNotAllowed), (2, Reason::Unreadable)]);
    }
}
