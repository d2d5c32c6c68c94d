//! Identities of the blocks that arrive on one stream.
//!
//! The scope of a block is that of the token's sites.
//!
//! The sites of a block cannot be its scope: an edge has others in each block, so its numbers would be scattered over many producers.

use super::Inner;
use super::identities::{Candidates, Lookup};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_model::cluster::identity_scope::{IdentityScope, SiteSet};
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock, ProducerId};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;
use tidemark_proto::v1;
use tidemark_server::access::Caller;

/// Time after the start of a stream in which any block may be a retry. The sender's clock may be ahead, so seal times do not tell.
const RETRIES_ARRIVE_WITHIN: Duration = Duration::from_secs(2);

pub(super) struct BlockScope {
    scope: IdentityScope,
    /// A stream has one token. So only blocks from before this time may have been sent with another one.
    retries_until: EventTime,
    /// The last producer as it was sent, and as it is stored.
    last_producer: Option<(ProducerId, ProducerId)>,
}

/// Scopes of the senders that may write some sites. The blocks of a group mostly have the same sites.
pub(super) type ScopesBySites = BTreeMap<SiteSet, Vec<IdentityScope>>;

impl BlockScope {
    /// Begins a stream.
    pub(super) fn open(inner: &Inner, caller: &Caller) -> Self {
        let now = inner.clock.now();
        if let Some(sites) = caller.only_sites() {
            inner.acceptance.note_sender(sites, now);
        }
        let scope = caller.only_sites().map_or(IdentityScope::Unscoped, IdentityScope::for_sites);
        Self { scope, retries_until: now.plus(RETRIES_ARRIVE_WITHIN), last_producer: None }
    }

    /// Returns the identities that a block may have, and the sources that know the other ones.
    pub(super) fn candidates(
        &mut self,
        inner: &Inner,
        given: BlockId,
        block: &v1::Block,
        now: EventTime,
        cache: &mut ScopesBySites,
    ) -> (Candidates, Lookup) {
        let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
        let is_limited = self.scope != IdentityScope::Unscoped;
        let mut candidates = Candidates { own: given, others: Vec::new(), old_bucket: None };
        let may_be_retry = sealed_at.min(now) <= self.retries_until;
        if !is_limited && !may_be_retry {
            return (candidates, Lookup::Commits);
        }
        // A block does not have the id or key that such a producer stands for, so nothing shows that it is the sender's own.
        if given.producer.is_reserved() || given.producer.has_derived_ids() {
            candidates.own.producer = self.stored(given.producer);
            return (candidates, Lookup::Commits);
        }
        let history = inner.acceptance.scopes();
        let stays_unscoped = history.stays_unscoped(sealed_at, now);
        if !stays_unscoped {
            candidates.own.producer = self.stored(given.producer);
        }
        let lookup = if is_limited && history.may_be_unscoped(sealed_at) {
            Lookup::AllOwners
        } else if may_be_retry && history.has_senders() {
            Lookup::AvailableOwners
        } else {
            return (candidates, Lookup::Commits);
        };
        let mut decoded = DecodedBlock::default();
        if decoded.read(block, inner.rules.shards).is_err() {
            // Its owners refuse it.
            return (candidates, Lookup::Commits);
        }
        // Receipts of events without a valid site have an empty one.
        let sites = decoded
            .sites()
            .filter(|site| !site.is_empty())
            .map(|site| canonical::site_name(site).into_owned())
            .collect();
        let scopes = cache.entry(sites).or_insert_with_key(|sites| history.scopes_including(sites));
        let ids = scopes.iter().map(|scope| BlockId { producer: scope.producer(given.producer), ..given });
        candidates.others = ids.filter(|id| *id != candidates.own).collect();
        // An import that is resumed seals its blocks again, so a recent seal time says nothing about the first attempt.
        let recent = now.minus(inner.rules.times.accept_late);
        candidates.old_bucket =
            decoded.buckets().first().copied().filter(|bucket| bucket.time().min(sealed_at) < recent);
        (candidates, lookup)
    }

    fn stored(&mut self, given: ProducerId) -> ProducerId {
        match self.last_producer {
            Some((last, stored)) if last == given => stored,
            _ => self.last_producer.insert((given, self.scope.producer(given))).1,
        }
    }
}
