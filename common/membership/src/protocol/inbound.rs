//! Messages from other members.
//!
//! Two kinds of packets must not reach `foca`, which would handle them badly: those of a member with this member's name, and those of a member whose clock went
//! back.

use super::{Lifecycle, MetricUpdate, Now, Protocol};
use crate::failure::MembershipFailure;
use crate::protocol::config_handshake::{ConfigRelation, HandshakeOutcome};
use crate::wire::drop_reason::DropReason;
use crate::wire::identity::Identity;
use crate::wire::message::{Envelope, MAX_NAMES, Message};
use bytes::Buf as _;
use foca::{Codec as _, Header, PostcardCodec};
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_model::cluster::member::{Incarnation, NodeId};

/// Time after its first contact in which a member may still hear of its own earlier incarnation from a member that lags behind. A
/// later incarnation of its name that it hears of afterwards belongs to another member.
const SETTLED_AFTER: Duration = Duration::from_secs(5);

/// Another incarnation of this member's name: an earlier one of its own, or another member.
struct Namesake {
    incarnation: Incarnation,
    gossip: SocketAddr,
    /// It sent the message itself.
    is_sender: bool,
    /// The message reports it as up.
    is_up: bool,
}

struct Packet {
    header: Header<Identity>,
    updates: Vec<foca::Member<Identity>>,
}

impl Packet {
    /// Decodes a packet. Returns `None` if it is invalid or has trailing bytes.
    fn parse(mut data: &[u8]) -> Option<Self> {
        let header: Header<Identity> = PostcardCodec.decode_header(&mut data).ok()?;
        let count = if data.is_empty() { 0 } else { data.try_get_u16().ok()? };
        let mut updates = Vec::new();
        for _ in 0..count {
            updates.push(PostcardCodec.decode_member(&mut data).ok()?);
        }
        data.is_empty().then_some(Self { header, updates })
    }
}

impl Protocol {
    pub(crate) fn receive(&mut self, envelope: &Envelope, from: SocketAddr, now: Now) {
        if self.lifecycle != Lifecycle::Running {
            return;
        }
        if let Message::OtherProtocol { id, protocol } = &envelope.message {
            return self.refuse_protocol(id, *protocol, from, now.instant);
        }
        let has_config = matches!(envelope.message, Message::Challenge(_) | Message::Config(_));
        match self.handshake.relation(envelope.fingerprint) {
            // Members with the same configuration do not exchange it.
            ConfigRelation::Same if has_config => {
                return self.count(MetricUpdate::Dropped(DropReason::Rejected));
            }
            ConfigRelation::Same => self.handshake.met_same(),
            ConfigRelation::Compatible if !has_config => {}
            ConfigRelation::Compatible | ConfigRelation::Unknown => {
                return self.continue_handshake(&envelope.message, from, now);
            }
        }
        match &envelope.message {
            Message::Gossip(packet) => self.receive_packet(packet, now),
            Message::Announce(packet) => match self.readdress(packet) {
                Some(packet) => self.receive_packet(&packet, now),
                None => self.count(MetricUpdate::Dropped(DropReason::Undecodable)),
            },
            Message::Outdated { id, incarnation, gossip } => {
                if *id == self.own().id {
                    let incarnation = *incarnation;
                    let gossip = *gossip;
                    self.handle_namesake(
                        &Namesake { incarnation, gossip, is_sender: false, is_up: true },
                        now,
                    );
                }
            }
            Message::Suspected { incarnation, foca_incarnation } => {
                self.refute(*incarnation, *foca_incarnation, from, now);
            }
            Message::WhoLeft(ids) => self.answer_who_left(ids, from),
            Message::HaveLeft(ids) => {
                for id in ids.iter().take(MAX_NAMES) {
                    let is_up =
                        |member: &foca::Member<Identity>| member.id().id == *id && !member.id().is_gone();
                    if !self.foca.iter_members().any(is_up) {
                        self.roster.left(id);
                    }
                }
            }
            // Handled above.
            Message::Challenge(_) | Message::Config(_) | Message::OtherProtocol { .. } => {}
        }
    }

    fn continue_handshake(&mut self, message: &Message, from: SocketAddr, now: Now) {
        if !matches!(message, Message::Challenge(_) | Message::Config(_)) {
            self.count(MetricUpdate::Dropped(DropReason::Config));
        }
        let outcome = self.handshake.receive(message, from, self.established, now.instant);
        let HandshakeOutcome { reply, event, is_newly_compatible } = outcome;
        if let Some(event) = event {
            self.roster.add_event(event);
        }
        if let Some(reply) = reply {
            self.send(from, reply);
        }
        if is_newly_compatible {
            // Earlier announcements of the other member were dropped.
            self.announce_to(from);
        }
    }

    /// Replaces the placeholder receiver of an announcement with this member.
    fn readdress(&self, packet: &[u8]) -> Option<Vec<u8>> {
        let Packet { header, updates } = Packet::parse(packet)?;
        (header.message == foca::Message::Announce && updates.is_empty()).then_some(())?;
        let mut bytes = Vec::new();
        let header = Header { dst: self.own().clone(), ..header };
        PostcardCodec.encode_header(&header, &mut bytes).ok()?;
        Some(bytes)
    }

    fn receive_packet(&mut self, packet: &[u8], now: Now) {
        let Some(Packet { header, updates }) = Packet::parse(packet) else {
            return self.count(MetricUpdate::Dropped(DropReason::Undecodable));
        };
        let own = self.own().clone();
        if updates.iter().any(|update| *update.id() == own && update.state() == foca::State::Suspect) {
            self.count(MetricUpdate::Suspected);
        }
        let updates = updates.iter().map(|update| (update.id(), false, update.state() != foca::State::Down));
        for (identity, is_sender, is_up) in [(&header.src, true, true)].into_iter().chain(updates) {
            if identity.id == own.id {
                let Identity { incarnation, gossip, .. } = *identity;
                let is_up = is_up && !identity.is_gone();
                self.handle_namesake(&Namesake { incarnation, gossip, is_sender, is_up }, now);
            }
        }
        if self.is_outdated(&header.src) || self.lifecycle != Lifecycle::Running {
            return;
        }
        self.tell_if_suspected(&header);
        if let Err(error) = self.foca.handle_data(packet, &mut self.runtime) {
            tracing::debug!(%error, peer = %header.src.id, "cannot handle a gossip packet");
            self.count(MetricUpdate::Dropped(DropReason::Rejected));
        }
        self.process_foca_output(now.instant);
    }

    /// Tells the sender of a packet if it is suspected. `foca` spreads a suspicion only ten times. If all ten datagrams are lost,
    /// for the same reason that made the member seem silent, it would be declared down although it answers.
    fn tell_if_suspected(&mut self, header: &Header<Identity>) {
        let is_suspected = |member: &&foca::Member<Identity>| {
            member.id() == &header.src && member.state() == foca::State::Suspect
        };
        let suspected = self.foca.iter_members().find(is_suspected).map(foca::Member::incarnation);
        if let Some(foca_incarnation) = suspected.filter(|suspected| header.src_incarnation <= *suspected) {
            let incarnation = header.src.incarnation;
            self.send(header.src.gossip, Message::Suspected { incarnation, foca_incarnation });
        }
    }

    /// Refutes a suspicion: to some members by gossip, and directly to the member that reported it.
    fn refute(&mut self, incarnation: Incarnation, foca_incarnation: u16, from: SocketAddr, now: Now) {
        let own = self.own().clone();
        if incarnation != own.incarnation {
            return;
        }
        self.count(MetricUpdate::Suspected);
        let suspicion = foca::Member::new(own, foca_incarnation, foca::State::Suspect);
        if let Err(error) = self.foca.apply_many([suspicion].into_iter(), true, &mut self.runtime) {
            tracing::debug!(%error, "cannot refute a suspicion");
        }
        self.process_foca_output(now.instant);
        self.announce_to(from);
    }

    /// Returns `true` if the sender had a later identity before, and tells it. `foca` would make the sender take one new
    /// incarnation after the other: a clock that went back an hour is 3,600,000 of them.
    fn is_outdated(&mut self, sender: &Identity) -> bool {
        let latest = if sender.id == self.own().id {
            self.own()
        } else {
            match self.foca.iter_membership_state().find(|member| member.id().id == sender.id) {
                Some(member) => member.id(),
                None => return false,
            }
        };
        if latest.incarnation <= sender.incarnation {
            return false;
        }
        let incarnation = latest.incarnation;
        let gossip = latest.gossip;
        if sender.gossip == self.own().gossip {
            return true;
        }
        self.send(sender.gossip, Message::Outdated { id: sender.id.clone(), incarnation, gossip });
        true
    }

    /// Handles another incarnation of this member's name. The member goes above an earlier one of its own, and stops for another
    /// member that started later.
    fn handle_namesake(&mut self, namesake: &Namesake, now: Now) {
        let own = self.own();
        if (namesake.incarnation, namesake.gossip) <= (own.incarnation, own.gossip)
            || self.lifecycle != Lifecycle::Running
        {
            return;
        }
        let is_settled = self.established.is_some_and(|at| now.instant.duration_since(at) > SETTLED_AFTER);
        let is_up_elsewhere = namesake.gossip != own.gossip && namesake.is_up;
        if is_up_elsewhere && (namesake.is_sender || is_settled) {
            self.fail(MembershipFailure::Duplicate { id: own.id.clone(), address: namesake.gossip })
        } else {
            self.jump_above(namesake.incarnation, now)
        }
    }

    fn answer_who_left(&mut self, ids: &[NodeId], from: SocketAddr) {
        let left: Vec<NodeId> = ids.iter().filter(|id| self.has_left(id)).cloned().collect();
        if !left.is_empty() {
            self.send(from, Message::HaveLeft(left));
        }
    }
}
