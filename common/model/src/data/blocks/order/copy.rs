//! The steps of one copy of an order, from its arrival at a node to its acknowledgement.
//!
//! The node reads the votes of the copy's contest, and passes them to [`OrderCopy::next`]. That returns a [`Step`], which the node carries out before
//! it reads again. This module makes all decisions and does no I/O, so it can be tested without a cluster.
//!
//! For example, the first copy of an order gets `Write` twice, for its votes, and then `Store`. A copy that arrives later finds the last vote, and
//! gets `Duplicate` at once.
//!
//! A node can die after its copy has won, but before the copy is stored, and the sender may never retry. A losing copy then gets `Wait` until the
//! winner is *overdue*. After that, it is stored as a *stand-in*: it takes the identity, bucket and amount of the winner. If the winner was only
//! slow, its shard gets two blocks with one identity, and counts one of them.

use super::claim::{Claim, Contest, Detail, Fate, HASHED_CENTS, Origin, bucket_bits};
use super::order_kind::{KindLookup, spell, spelling_place};
use super::stored::amount_kinds;
use super::vote::{RowNote, Tally, Vote, leader, tally};
use super::{Amount, CURRENCY, IdRule, cents, order_hash, record_block, set_cents};
use crate::data::blocks::block::{BlockId, DecodedBlock, ProducerId};
use crate::data::blocks::coverage::Coverage;
use crate::data::blocks::derived_id::DerivedId;
use crate::data::blocks::sharding::{ShardCount, ShardId, page_hash};
use crate::data::blocks::split::columns_for_events;
use crate::data::events::refund::{KINDS, is_refund, named_refund_kind};
use crate::data::schema::REVENUE;
use crate::data::time::EventTime;
use crate::data::web::canonical::{self, MAX_URL_BYTES};
use prost::Message as _;
use std::borrow::Cow;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_proto::v1::OrderSender;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A copy is backdated if its event is this much older than the seal time of its block. A page normally reports its order within seconds.
const BACKDATED_FROM: Duration = Duration::from_secs(30 * 60);
/// Largest number of votes that are read from one contest. Each concurrent copy casts only a few.
const MAX_VOTES: usize = 1 << 16;

/// Copy of an order at the node that has received it.
#[derive(Clone, Debug)]
pub struct OrderCopy {
    shards: ShardCount,
    /// Identity that this copy gets if it counts as the order. Its shard is that of the copy's URL.
    id: BlockId,
    /// Hash of the site and the order's id. If the copy came as a row, this is also the sequence number of its block.
    id_hash: u64,
    sent: v1::Block,
    columns: v1::Columns,
    event: v1::Event,
    /// Kind under which a refund is stored, such as `refund:subscribe`. It is set only if the refund has the id of an order that is not a purchase.
    named_kind: Option<String>,
    claim: Claim,
    contest: Contest,
    /// Latest vote that this copy has cast in its current contest, and that all owners have acknowledged.
    written: Option<Vote>,
    /// The [`RowNote`] that a conversion must write before its first vote, if it came as a row. This becomes `None` once the note is written.
    note: Option<RowNote>,
    /// True once all owners have stored this copy as a stand-in for the winner.
    has_stood_in: bool,
    /// Claim that led the current contest when the node last read the votes.
    leader: Option<Claim>,
    read_at: EventTime,
}

/// Place that has the votes of one contest. The votes are the blocks of this producer in this shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BallotBox {
    /// Shard that the order's id chooses.
    pub shard: ShardId,
    /// Producer that is derived from the contest, and has no other blocks.
    pub producer: ProducerId,
}

impl BallotBox {
    /// Returns the ballot box of the contest whose winner is stored with the sequence number `seq`.
    pub(super) fn for_winner(seq: u64, shards: ShardCount) -> Self {
        Self { shard: shards.shard_of(seq), producer: ProducerId::for_votes(seq) }
    }

    /// Returns true if `known` has the last vote of this contest. The winner is then stored, and no further vote can change the outcome.
    pub fn is_closed(self, known: &Coverage) -> bool {
        self.seqs(known).filter_map(Vote::from_seq).any(Vote::is_stored)
    }

    pub(super) fn seqs(self, known: &Coverage) -> impl Iterator<Item = u64> {
        known.seqs(self.producer).take(MAX_VOTES)
    }
}

/// Next step that the node must take for a copy. A write is done when all owners have acknowledged it.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Write this block, which is a vote, a row's note or a stand-in. Then pass it to [`OrderCopy::note_written`], and read the votes again.
    Write(v1::Block),
    /// Store the copy. This is its final step.
    Store {
        /// Blocks to write together. The first one has the copy's event, and the sender gets its acknowledgement. Any others have no events.
        blocks: Vec<v1::Block>,
        /// Last vote, which tells the other copies that the winner is stored. It must be written only after `blocks`.
        then: Option<v1::Block>,
    },
    /// The copy has entered another contest. Read the votes of that contest.
    Read,
    /// Another copy has won, but is not stored yet. Read the votes again later.
    Wait,
    /// Another copy is stored, and this one adds nothing. Acknowledge it as a duplicate.
    Duplicate,
}

impl OrderCopy {
    /// Reads a block that an edge or a client has sent. Returns `None` if the block is not an order, or is malformed. `has_token` is true if the
    /// sender of the block has shown a token.
    ///
    /// The order's identity is derived from the site of the block's event, so no sender can take the identity of another site's order.
    pub fn from_block(sent: &v1::Block, shards: ShardCount, has_token: bool) -> Option<Self> {
        let mut copy = Self::read(sent, order_hash(sent)?, shards)?;
        let sender = copy.columns.order_sender();
        // Anyone can post to an edge, so the edge's token does not vouch for the copy. Only a client that has made the copy itself does.
        copy.claim.has_token = has_token && sender == OrderSender::Client;
        if matches!(sender, OrderSender::Page | OrderSender::PageWithVisitor) {
            copy.claim.origin = Origin::Page;
        }
        let is_named = matches!(sender, OrderSender::PageWithVisitor | OrderSender::ServerWithVisitor);
        let has_reader = is_named || matches!(sender, OrderSender::Page | OrderSender::ServerForReader);
        if has_reader && copy.rule() == IdRule::Conversion {
            // An edge with `--visitor none` sends no visitor, so any two copies may be of different readers. The identity of the block then stands
            // for the reader, which keeps a retry the same.
            let reader = match copy.event.visitor_hash {
                0 => xxh3_64_with_seed(&sent.producer, sent.seq ^ u64::from(sent.shard) << 48),
                visitor => visitor,
            };
            copy.claim.detail = Detail::new_reader(reader, is_named);
        }
        Some(copy)
    }

    /// Reads a block that this node has made from a row. Returns `None` unless the row has an id, and is an order or a conversion.
    pub fn from_row(block: &v1::Block, shards: ShardCount, has_token: bool) -> Option<Self> {
        let producer = ProducerId::from_wire(&block.producer)?;
        if block.event_count != 1 || !producer.has_single_events() {
            return None;
        }
        let mut copy =
            Self::read(block, block.seq.max(1), shards).filter(|copy| copy.rule().is_voted_on())?;
        copy.claim.has_token = has_token || copy.columns.order_sender() == OrderSender::Token;
        // Among rows, a conversion is deduplicated like any other event with an id. It votes only because a page may have reported the same
        // conversion to an edge.
        if copy.rule() == IdRule::Conversion {
            copy.claim.origin = Origin::Row;
            copy.claim.detail = copy.row_detail();
            copy.note = Some(RowNote::new(copy.claim.pack(), producer));
        }
        Some(copy)
    }

    fn read(sent: &v1::Block, hash: u64, shards: ShardCount) -> Option<Self> {
        let mut decoded = DecodedBlock::default();
        decoded.read(sent, shards).ok()?;
        let event = decoded.event(0);
        let site = canonical::site_name(str::from_utf8(&event.site).ok()?);
        let DerivedId { producer, seq } =
            DerivedId::for_order(&site, str::from_utf8(&event.kind).ok()?, hash);
        let claim = Claim {
            shard: sent.shard,
            bucket: bucket_bits(decoded.time(0)),
            origin: Origin::Server,
            has_token: false,
            is_backdated: decoded.time(0) < EventTime::from_unix_ms(sent.sealed_at_ms).minus(BACKDATED_FROM),
            detail: Amount::from_event(&event)
                .map_or(Detail::None, |amount| Detail::new_amount(amount.cents, amount.currency.as_deref())),
        };
        Some(Self {
            shards,
            id: BlockId { producer, shard: shards.shard(sent.shard)?, seq },
            id_hash: hash,
            sent: sent.clone(),
            columns: v1::Columns::decode(sent.columns.clone()).ok()?,
            event,
            named_kind: None,
            claim,
            contest: Contest::Order,
            written: None,
            note: None,
            has_stood_in: false,
            leader: None,
            read_at: EventTime::EPOCH,
        })
    }

    fn kind(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.event.kind)
    }

    fn rule(&self) -> IdRule {
        IdRule::new(&self.kind(), cents(&self.event), self.columns.order)
    }

    /// Returns the reader of a conversion that came as a row. If the row names no visitor, its URL and time stand for the reader. The shard of its
    /// block follows from that URL, and the producer from that time.
    fn row_detail(&self) -> Detail {
        if self.event.visitor_hash != 0 && IdRule::new(&self.kind(), None, None) == IdRule::Conversion {
            return Detail::new_reader(self.event.visitor_hash, true);
        }
        Detail::new_reader(xxh3_64_with_seed(&self.sent.producer, self.sent.shard.into()), false)
    }

    /// Returns the identity under which the copy counts if it wins the contest for the order itself.
    pub fn id(&self) -> BlockId {
        self.id
    }

    /// Returns the block as it arrived.
    pub fn sent(&self) -> &v1::Block {
        &self.sent
    }

    /// Returns the site of its event.
    pub fn site(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.event.site)
    }

    /// Returns the time of its event.
    pub fn time(&self) -> EventTime {
        EventTime::from_unix_ms(self.event.time_ms)
    }

    /// Returns the ballot box of the copy's current contest. The node must read it before each call of [`Self::next`].
    pub fn ballot_box(&self) -> BallotBox {
        BallotBox::for_winner(self.contest_id(self.id.shard).seq, self.shards)
    }

    /// Returns true for a refund whose kind does not name the refunded kind: true for `refund`, and false for `refund:donate`.
    pub fn is_plain_refund(&self) -> bool {
        KINDS.contains(&*self.kind())
    }

    /// Returns the lookup for the kind of the order that has this copy's id. The node must run it before a plain refund votes.
    pub fn kind_lookup(&self) -> KindLookup {
        KindLookup::new(&canonical::site_name(&self.site()), self.id_hash, self.shards)
    }

    /// Notes the kind of the order that this refund belongs to. That changes only the kind under which the refund is stored.
    ///
    /// The copies of a refund still vote under the kind with which they were sent. One copy may arrive before the order and another one after it, and
    /// both must meet in the same contest.
    pub fn note_order_kind(&mut self, kind: &str) {
        self.named_kind = named_refund_kind(kind);
    }

    /// Returns all identities under which the winner of the current contest may be stored. The node searches for them, because a stored winner can
    /// lack its last vote. The winner's URL is unknown, so each shard has two candidates: the event, and the record of a row.
    pub fn possible_ids(&self) -> impl Iterator<Item = BlockId> {
        let id = self.contest_id(self.id.shard);
        self.shards.shards().flat_map(move |shard| [id, record_id(id)].map(|id| BlockId { shard, ..id }))
    }

    /// Returns the possible identities in the shard of the current leader. If one of them exists, the winner for which this copy waits is stored.
    pub fn awaited_ids(&self) -> impl Iterator<Item = BlockId> {
        self.possible_ids().filter(|id| self.leader.is_some_and(|leader| leader.shard == id.shard.get()))
    }

    /// Notes that all owners have the block of a [`Step::Write`].
    pub fn note_written(&mut self, block: &v1::Block) {
        match (block.event_count, Vote::from_seq(block.seq)) {
            (0, None) => self.note = None,
            (0, vote) => self.written = vote,
            _ => self.has_stood_in = true,
        }
    }

    /// Returns the next step of this copy.
    ///
    /// * `known` includes all blocks of the copy's ballot box.
    /// * `stored` has those of the [possible identities](Self::possible_ids) that the node has found. The node must search before it reads `known`.
    /// * `is_overdue` is true if the copy has waited too long for the winner, and the node has searched for the [awaited
    ///   identities](Self::awaited_ids).
    pub fn next(&mut self, known: &Coverage, stored: &[BlockId], is_overdue: bool, now: EventTime) -> Step {
        let votes: Vec<Vote> = self.ballot_box().seqs(known).filter_map(Vote::from_seq).collect();
        self.leader = leader(&votes).map(|vote| Claim::unpack(vote.claim));
        self.read_at = now;
        let without_vote = stored.iter().find(|&&id| !self.is_leader(id));
        match (tally(self.claim.pack(), self.written, &votes), without_vote) {
            (Tally::Stored(winner), _) => self.follow(Claim::unpack(winner)),
            // The order is already stored, but not as the leader of these votes. A last vote for the stored event closes the contest.
            (_, Some(&id)) => {
                let origin = if id == record_id(id) { Origin::Row } else { Origin::Server };
                Step::Write(self.stored_vote(Claim::without_vote(id.shard.get(), self.claim.bucket, origin)))
            }
            (Tally::Cast(vote), None) => Step::Write(match self.note {
                Some(RowNote(seq)) => self.ballot(seq, self.claim),
                None => self.ballot(vote.seq(), Claim::unpack(vote.claim)),
            }),
            (Tally::Won(winner), None) => {
                self.finish(Claim::unpack(winner), known, !stored.is_empty(), is_overdue)
            }
        }
    }

    /// Returns true if `id` is the identity that shows that the current leader is stored. That is the identity of its event or, for a row that keeps
    /// its own identity, that of its record.
    fn is_leader(&self, id: BlockId) -> bool {
        let event = self.contest_id(id.shard);
        self.leader.is_some_and(|leader| {
            leader.shard == id.shard.get()
                && id == if self.keeps_identity(leader) { record_id(event) } else { event }
        })
    }

    /// Returns true if a winner with this claim is stored under the identity of its row, and not under that of the contest. The commits of its bucket
    /// then recognise a retry of the row at any age, even after the votes are forgotten.
    fn keeps_identity(&self, claim: Claim) -> bool {
        claim.origin == Origin::Row && self.contest == Contest::Order
    }

    fn is_row_with_reader(&self) -> bool {
        self.claim.origin == Origin::Row && matches!(self.claim.detail, Detail::NamedReader(_))
    }

    /// Returns the next step if the contest has a winner, but no last vote yet. `is_found` is true if the node has found the winner in its shard.
    fn finish(&mut self, winner: Claim, known: &Coverage, is_found: bool, is_overdue: bool) -> Step {
        // Only the last vote is missing if this copy has stood in for the winner. The same holds for a twin, which stores no event.
        if self.has_stood_in || matches!(self.contest, Contest::Twin { .. }) {
            return Step::Write(self.stored_vote(winner));
        }
        if self.claim.is_like(winner) {
            return self.store(winner);
        }
        // The rows of two readers have the same identity if their id, bucket and shard are equal. If this row went ahead, it would write a record
        // under that identity, and the shard would later drop the winner as a duplicate. So this row must wait.
        let may_hide_winner =
            self.is_row_with_reader() && self.keeps_identity(winner) && winner.shard == self.claim.shard;
        match self.fate(winner) {
            // This copy does not depend on the winner being stored, so it need not wait.
            Fate::PlainRow | Fate::Enters(Contest::Reader(_) | Contest::Token | Contest::Refund { .. })
                if !may_hide_winner =>
            {
                self.follow(winner)
            }
            _ if !is_overdue => Step::Wait,
            // The winner is stored, and its node has not cast the last vote.
            _ if is_found => Step::Write(self.stored_vote(winner)),
            _ => {
                let mut block = self.stand_in(winner);
                // If the winner is a row, the stand-in takes the identity of that row, whose producer is in the row's note.
                if let Some(producer) =
                    self.ballot_box().seqs(known).find_map(|seq| RowNote(seq).producer(winner.pack()))
                {
                    (block.producer, block.seq) = (producer.to_wire(), self.id_hash);
                }
                Step::Write(block)
            }
        }
    }

    /// Returns the next step of a copy that has lost its contest.
    fn follow(&mut self, winner: Claim) -> Step {
        match self.fate(winner) {
            Fate::Duplicate => Step::Duplicate,
            Fate::PlainRow => Step::Store { blocks: vec![self.sent.clone()], then: None },
            Fate::Enters(contest) => {
                self.contest = contest;
                self.written = None;
                self.note = None;
                self.has_stood_in = false;
                self.leader = None;
                Step::Read
            }
        }
    }

    fn fate(&self, winner: Claim) -> Fate {
        if self.claim.origin == Origin::Row {
            return self.row_fate(winner);
        }
        if is_refund(&self.kind()) {
            return self.claim.refund_fate(self.contest, winner);
        }
        self.claim.fate(self.contest, winner)
    }

    /// Returns the fate of a conversion that came as a row. The votes decide if the row repeats a conversion from an edge. They do not decide if it
    /// repeats another row: the shard does that by the row's own identity.
    fn row_fate(&self, winner: Claim) -> Fate {
        let names_reader = self.is_row_with_reader();
        let are_two_readers = names_reader
            && matches!(winner.detail, Detail::NamedReader(_))
            && winner.detail != self.claim.detail;
        if self.keeps_identity(winner) && !are_two_readers {
            return Fate::PlainRow;
        }
        // The winner is a row of the same reader with another URL or time. By the rule for rows, these are two events.
        if winner.origin == Origin::Row
            && matches!(self.contest, Contest::Reader(_))
            && (winner.shard, winner.bucket) != (self.claim.shard, self.claim.bucket)
        {
            return Fate::PlainRow;
        }
        match self.claim.fate(self.contest, winner) {
            fate @ Fate::Enters(Contest::Reader(_)) if names_reader => fate,
            Fate::Enters(Contest::Reader(_) | Contest::Token) => Fate::PlainRow,
            fate => fate,
        }
    }

    /// Returns the step that stores this copy as the winner.
    fn store(&self, winner: Claim) -> Step {
        let id = self.contest_id(self.id.shard);
        let mut blocks = if self.keeps_identity(self.claim) {
            // The row keeps its identity, which other copies cannot derive. So a record beside it shows them that the order is stored.
            vec![self.sent.clone(), self.record(record_id(id), winner)]
        } else {
            // The rows of two readers may have the same identity, so the event is stored under that of the contest. A record under the row's own
            // identity makes a retry a duplicate, even if that retry finds no votes.
            let own_id = BlockId::of(&self.sent, self.shards).ok().filter(|_| self.is_row_with_reader());
            std::iter::once(self.stand_in(winner))
                .chain(own_id.map(|id| self.record(id, self.claim)))
                .collect()
        };
        blocks.extend(self.kind_spelling(winner));
        Step::Store { blocks, then: Some(self.stored_vote(winner)) }
    }

    /// Returns the records that spell the kind of this sale, so that a later refund can find it. See [`KindLookup`].
    fn kind_spelling(&self, winner: Claim) -> Vec<v1::Block> {
        if !self.claim.has_amount() || is_refund(&self.kind()) {
            return Vec::new();
        }
        let BallotBox { shard, producer } =
            spelling_place(&canonical::site_name(&self.site()), self.id_hash, self.shards);
        spell(&self.kind(), self.contest)
            .into_iter()
            .map(|seq| self.record(BlockId { producer, shard, seq }, winner))
            .collect()
    }

    /// Returns the block that stores this copy with the identity, bucket and amount of the winner.
    ///
    /// The winner may be another copy, whose sender is either gone or only slow. If its block still arrives, the shard counts just one of the two
    /// blocks, and the order has the same amount either way.
    fn stand_in(&self, winner: Claim) -> v1::Block {
        let shard = self.shards.shard(winner.shard).unwrap_or(self.id.shard);
        let mut event = self.event.clone();
        if shard != self.id.shard {
            event.url = self.url_in(shard).into();
        }
        event.time_ms = winner.time_near(self.time(), self.read_at).as_unix_ms();
        match winner.detail {
            _ if winner.detail == self.claim.detail => {}
            Detail::Amount { cents: HASHED_CENTS.., .. } => {}
            Detail::Amount { cents, .. } => set_cents(&mut event, cents.into()),
            _ => set_cents(&mut event, 0),
        }
        self.winning_block(self.contest_id(shard), event)
    }

    /// Returns the events that the winner of the current contest adds. That is usually just its own event. A correction from €1.00 to €9.90 adds
    /// two: an `amount:purchase` of €9.90, and an `amount:refund:purchase` of €1.00.
    fn winning_events(&self, mut event: v1::Event) -> Vec<v1::Event> {
        if let Some(kind) = &self.named_kind {
            event.kind = kind.clone().into();
        }
        let [amount_kind, reversal_kind] = amount_kinds(&String::from_utf8_lossy(&event.kind));
        if matches!(self.contest, Contest::Amount | Contest::Correction { .. }) {
            event.kind = amount_kind.into();
            event.values.retain(|entry| entry.key == REVENUE);
        }
        let Contest::Correction { cents: cents @ 1.., has_currency } = self.contest else {
            return vec![event];
        };
        let mut reversal = v1::Event { kind: reversal_kind.into(), ..event.clone() };
        set_cents(&mut reversal, cents.into());
        reversal.dimensions.retain(|entry| has_currency || entry.key != CURRENCY);
        vec![event, reversal]
    }

    fn winning_block(&self, id: BlockId, event: v1::Event) -> v1::Block {
        let sealed_at_ms = self.sent.sealed_at_ms.max(event.time_ms);
        let events = self.winning_events(event);
        // Encoding fails only for an invalid event. The block then keeps its original columns, and the owners report the fault.
        let changed = (events[0] != self.event).then(|| columns_for_events(&events, sealed_at_ms)).flatten();
        let event_count = if changed.is_some() { events.len() as u32 } else { 1 };
        let columns = changed.unwrap_or_else(|| self.columns.clone());
        // Another copy with this identity may have another time. `is_timed_by_receiver` makes nodes look for the identity in all buckets.
        let columns =
            v1::Columns { order_hash: 0, is_timed_by_receiver: true, ..columns }.encode_to_vec().into();
        v1::Block {
            producer: id.producer.to_wire(),
            shard: id.shard.get(),
            seq: id.seq,
            event_count,
            columns,
            sealed_at_ms,
        }
    }

    /// Returns this copy's URL with a parameter that moves it into `shard`, such as `/checkout?copy=41`. A stand-in must be stored in the winner's
    /// shard, and a shard accepts only URLs that hash to it.
    fn url_in(&self, shard: ShardId) -> String {
        let site = self.site();
        let url = String::from_utf8_lossy(&self.event.url);
        let url = &url[..url.floor_char_boundary(MAX_URL_BYTES - "?copy=4294967295".len())];
        let separator = if url.contains('?') { '&' } else { '?' };
        let mut urls = (0..u32::MAX).map(|number| format!("{url}{separator}copy={number}"));
        urls.find(|url| self.shards.shard_of(page_hash(&site, url)) == shard).unwrap_or_default()
    }

    /// Returns the identity that the winner of the current contest has if it is stored in `shard`.
    fn contest_id(&self, shard: ShardId) -> BlockId {
        let DerivedId { producer, seq } = DerivedId::for_contest(self.id.seq, self.contest.number());
        BlockId { producer, shard, seq }
    }

    fn stored_vote(&self, claim: Claim) -> v1::Block {
        self.ballot(Vote::stored(claim.pack()).seq(), claim)
    }

    fn ballot(&self, seq: u64, claim: Claim) -> v1::Block {
        let BallotBox { shard, producer } = self.ballot_box();
        self.record(BlockId { producer, shard, seq }, claim)
    }

    /// Returns a block without events. The block is in the bucket of `claim`, so all copies that write it put it into the same bucket.
    fn record(&self, id: BlockId, claim: Claim) -> v1::Block {
        let site = self.site().into_owned();
        record_block(id, site, claim.time_near(self.time(), self.read_at), self.sent.sealed_at_ms)
    }
}

/// Returns the identity of the record which says that a row has counted as this order. The record is in the same shard as the row.
const fn record_id(order: BlockId) -> BlockId {
    BlockId { producer: DerivedId::for_order_record(order.seq).producer, ..order }
}
