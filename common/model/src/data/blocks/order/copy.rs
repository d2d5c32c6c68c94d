//! Takes one copy of an order from its block to its outcome.
//!
//! The node reads the votes of the copy's contest, and calls [`OrderCopy::next`]. That returns a [`Step`], which the node carries out before it
//! reads again. All decisions are made here, so they can be tested without a cluster.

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

/// Age at its arrival from which a copy is backdated. A page reports its order within seconds.
const BACKDATED_FROM: Duration = Duration::from_secs(30 * 60);
/// Limit of the votes that a contest reads. Each concurrent copy casts a few.
const MAX_VOTES: usize = 1 << 16;

/// Copy of an order at the node that has received it.
#[derive(Clone, Debug)]
pub struct OrderCopy {
    shards: ShardCount,
    /// Identity of the order in the shard of this copy's URL.
    id: BlockId,
    /// Hash of site and id, which is the sequence number of a row.
    id_hash: u64,
    sent: v1::Block,
    columns: v1::Columns,
    event: v1::Event,
    /// Kind under which a refund is stored, if it has the id of an order that is no purchase.
    named_kind: Option<String>,
    claim: Claim,
    contest: Contest,
    /// Last vote in this contest that all owners have.
    written: Option<Vote>,
    /// Note that a row has yet to write.
    note: Option<RowNote>,
    /// True once all owners have this copy in the place of the winner.
    has_stood_in: bool,
    /// Leader of this contest at the last read.
    leader: Option<Claim>,
    read_at: EventTime,
}

/// Place of the votes of a contest: all blocks of a producer in a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BallotBox {
    /// Shard that the order's id chooses.
    pub shard: ShardId,
    /// Producer that only this contest has.
    pub producer: ProducerId,
}

impl BallotBox {
    /// Returns the place of the contest whose winner gets this sequence number.
    pub(super) fn for_winner(seq: u64, shards: ShardCount) -> Self {
        Self { shard: shards.shard_of(seq), producer: ProducerId::for_votes(seq) }
    }

    /// Returns true if the winner is stored, so that no vote can change the outcome.
    pub fn is_closed(self, known: &Coverage) -> bool {
        self.seqs(known).filter_map(Vote::from_seq).any(Vote::is_stored)
    }

    pub(super) fn seqs(self, known: &Coverage) -> impl Iterator<Item = u64> {
        known.seqs(self.producer).take(MAX_VOTES)
    }
}

/// Next step of a copy. A write is done when all owners have acknowledged it.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Write this block, which mostly is a vote. Pass it to [`OrderCopy::note_written`], and read again.
    Write(v1::Block),
    /// Store the copy. That is its last step.
    Store {
        /// Its event, whose acknowledgement is that of the copy, and perhaps blocks without events. They are written together.
        blocks: Vec<v1::Block>,
        /// Vote that tells the other copies, once those blocks are written.
        then: Option<v1::Block>,
    },
    /// The copy has entered another contest. Read again.
    Read,
    /// Another copy has won, and is not stored yet. Read again later.
    Wait,
    /// Another copy is stored in its place.
    Duplicate,
}

impl OrderCopy {
    /// Reads the block of an edge or a client. Returns `None` if it is not an order, or is malformed. `has_token` is true if its stream has one.
    ///
    /// The identity is derived from the block's site, so no sender can take that of another site's order.
    pub fn from_block(sent: &v1::Block, shards: ShardCount, has_token: bool) -> Option<Self> {
        let mut copy = Self::read(sent, order_hash(sent)?, shards)?;
        let sender = copy.columns.order_sender();
        // The token of an edge says nothing about those who post to it.
        copy.claim.has_token = has_token && sender == OrderSender::Client;
        if matches!(sender, OrderSender::Page | OrderSender::PageWithVisitor) {
            copy.claim.origin = Origin::Page;
        }
        let is_named = matches!(sender, OrderSender::PageWithVisitor | OrderSender::ServerWithVisitor);
        let has_reader = is_named || matches!(sender, OrderSender::Page | OrderSender::ServerForReader);
        if has_reader && copy.rule() == IdRule::Conversion {
            // With `--visitor none`, each copy may be of another reader.
            let reader = match copy.event.visitor_hash {
                0 => xxh3_64_with_seed(&sent.producer, sent.seq ^ u64::from(sent.shard) << 48),
                visitor => visitor,
            };
            copy.claim.detail = Detail::new_reader(reader, is_named);
        }
        Some(copy)
    }

    /// Reads a block that a node has made of rows. Returns `None` unless it is an order or a conversion with an id.
    pub fn from_row(block: &v1::Block, shards: ShardCount, has_token: bool) -> Option<Self> {
        let producer = ProducerId::from_wire(&block.producer)?;
        if block.event_count != 1 || !producer.has_single_events() {
            return None;
        }
        let mut copy =
            Self::read(block, block.seq.max(1), shards).filter(|copy| copy.rule().is_voted_on())?;
        copy.claim.has_token = has_token || copy.columns.order_sender() == OrderSender::Token;
        // A conversion is an event with an id like any other row. It votes only so that it can join its copy from a page.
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

    /// Returns the reader of a conversion that came as a row. If the row names no visitor, its URL and time stand for the reader.
    fn row_detail(&self) -> Detail {
        if self.event.visitor_hash != 0 && IdRule::new(&self.kind(), None, None) == IdRule::Conversion {
            return Detail::new_reader(self.event.visitor_hash, true);
        }
        Detail::new_reader(xxh3_64_with_seed(&self.sent.producer, self.sent.shard.into()), false)
    }

    /// Returns the identity under which the copy counts if it is the first one.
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

    /// Returns the place of the votes that the next step needs.
    pub fn ballot_box(&self) -> BallotBox {
        BallotBox::for_winner(self.contest_id(self.id.shard).seq, self.shards)
    }

    /// Returns true for a refund whose kind does not say what it refunds.
    pub fn is_plain_refund(&self) -> bool {
        KINDS.contains(&*self.kind())
    }

    /// Returns the places that tell the kind of the order with this copy's id. A plain refund needs that before it votes.
    pub fn kind_lookup(&self) -> KindLookup {
        KindLookup::new(&canonical::site_name(&self.site()), self.id_hash, self.shards)
    }

    /// Notes the kind of the order that this refund belongs to. The copies of a refund still meet under the kind with which they were sent,
    /// because one of them may arrive before the order.
    pub fn note_order_kind(&mut self, kind: &str) {
        self.named_kind = named_refund_kind(kind);
    }

    /// Returns all identities under which a copy may be stored without a vote that says so.
    pub fn possible_ids(&self) -> impl Iterator<Item = BlockId> {
        let id = self.contest_id(self.id.shard);
        self.shards.shards().flat_map(move |shard| [id, record_id(id)].map(|id| BlockId { shard, ..id }))
    }

    /// Returns the identities that tell if the winner for which the copy waits is stored.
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

    /// Returns the next step. `known` has the blocks of the ballot box, and `stored` the [possible identities](Self::possible_ids) that the node
    /// found before it read those. `is_overdue`: the copy has waited too long, and the node has looked for the [awaited ones](Self::awaited_ids).
    pub fn next(&mut self, known: &Coverage, stored: &[BlockId], is_overdue: bool, now: EventTime) -> Step {
        let votes: Vec<Vote> = self.ballot_box().seqs(known).filter_map(Vote::from_seq).collect();
        self.leader = leader(&votes).map(|vote| Claim::unpack(vote.claim));
        self.read_at = now;
        let without_vote = stored.iter().find(|&&id| !self.is_leader(id));
        match (tally(self.claim.pack(), self.written, &votes), without_vote) {
            (Tally::Stored(winner), _) => self.follow(Claim::unpack(winner)),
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

    /// Returns true if the leader's event has this identity, or its record.
    fn is_leader(&self, id: BlockId) -> bool {
        let event = self.contest_id(id.shard);
        self.leader.is_some_and(|leader| {
            leader.shard == id.shard.get()
                && id == if self.keeps_identity(leader) { record_id(event) } else { event }
        })
    }

    /// Returns true if the winner with this claim is stored under the identity of its row. The commits of its bucket then recognise a retry of
    /// that row at any age.
    fn keeps_identity(&self, claim: Claim) -> bool {
        claim.origin == Origin::Row && self.contest == Contest::Order
    }

    fn is_row_with_reader(&self) -> bool {
        self.claim.origin == Origin::Row && matches!(self.claim.detail, Detail::NamedReader(_))
    }

    /// Returns the next step if the contest has a winner, but no vote says that it is stored. `is_found` is true if the node has found its event.
    fn finish(&mut self, winner: Claim, known: &Coverage, is_found: bool, is_overdue: bool) -> Step {
        if self.has_stood_in || matches!(self.contest, Contest::Twin { .. }) {
            return Step::Write(self.stored_vote(winner));
        }
        if self.claim.is_like(winner) {
            return self.store(winner);
        }
        // The row of another reader may have the identity of the winner, which its record would take.
        let may_hide_winner =
            self.is_row_with_reader() && self.keeps_identity(winner) && winner.shard == self.claim.shard;
        match self.fate(winner) {
            // Such a copy counts, whatever happens to the winner.
            Fate::PlainRow | Fate::Enters(Contest::Reader(_) | Contest::Token | Contest::Refund { .. })
                if !may_hide_winner =>
            {
                self.follow(winner)
            }
            _ if !is_overdue => Step::Wait,
            _ if is_found => Step::Write(self.stored_vote(winner)),
            _ => {
                let mut block = self.stand_in(winner);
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

    /// Returns the fate of a conversion that came as a row. It can be the copy of a conversion from an edge. Among rows, its own identity decides.
    fn row_fate(&self, winner: Claim) -> Fate {
        let names_reader = self.is_row_with_reader();
        let are_two_readers = names_reader
            && matches!(winner.detail, Detail::NamedReader(_))
            && winner.detail != self.claim.detail;
        if self.keeps_identity(winner) && !are_two_readers {
            return Fate::PlainRow;
        }
        // The same reader has sent another row, with another URL or time.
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
            vec![self.sent.clone(), self.record(record_id(id), winner)]
        } else {
            // The rows of two readers may have one identity. Its record still stops a retry that finds no votes.
            let own_id = BlockId::of(&self.sent, self.shards).ok().filter(|_| self.is_row_with_reader());
            std::iter::once(self.stand_in(winner))
                .chain(own_id.map(|id| self.record(id, self.claim)))
                .collect()
        };
        blocks.extend(self.kind_spelling(winner));
        Step::Store { blocks, then: Some(self.stored_vote(winner)) }
    }

    /// Returns the blocks from which a later refund learns the kind of this sale.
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

    /// Returns this copy with the identity, bucket and amount of the winner. If that is another copy, its sender may be gone for good, or only
    /// slow: the shard counts either block, and the numbers are the same.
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

    /// Returns the events that the winner of this contest adds.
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
        // An event that cannot be encoded again is invalid, which the owners report.
        let changed = (events[0] != self.event).then(|| columns_for_events(&events, sealed_at_ms)).flatten();
        let event_count = if changed.is_some() { events.len() as u32 } else { 1 };
        let columns = changed.unwrap_or_else(|| self.columns.clone());
        // Other copies have other times, so nodes must look for this identity in all buckets.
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

    /// Returns the URL with a parameter that puts it into another shard, such as `/checkout?copy=41`.
    fn url_in(&self, shard: ShardId) -> String {
        let site = self.site();
        let url = String::from_utf8_lossy(&self.event.url);
        let url = &url[..url.floor_char_boundary(MAX_URL_BYTES - "?copy=4294967295".len())];
        let separator = if url.contains('?') { '&' } else { '?' };
        let mut urls = (0..u32::MAX).map(|number| format!("{url}{separator}copy={number}"));
        urls.find(|url| self.shards.shard_of(page_hash(&site, url)) == shard).unwrap_or_default()
    }

    /// Returns the identity of this contest's winner in a shard.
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

    /// Returns a block without events. It lies in the bucket of the claim, whichever copy writes it.
    fn record(&self, id: BlockId, claim: Claim) -> v1::Block {
        let site = self.site().into_owned();
        record_block(id, site, claim.time_near(self.time(), self.read_at), self.sent.sealed_at_ms)
    }
}

/// Returns the identity of the record that a row has counted this order, in the same shard.
const fn record_id(order: BlockId) -> BlockId {
    BlockId { producer: DerivedId::for_order_record(order.seq).producer, ..order }
}
