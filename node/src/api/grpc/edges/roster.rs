//! Edges that have checked in lately, and the salts of their sites.
//!
//! No node stores any of this, so no backup has a salt. After a restart, the edges bring it back within a second.

use super::mailbox::Mailbox;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::salts::SiteSalts;
use tidemark_model::data::web::visitor::{edge_id, key_for_caller};
use tidemark_model::data::web::visits::PAUSE;
use tidemark_proto::v1;
use tokio::time::Instant;
use tonic::Status;

const MAX_EDGES: usize = 1_024;
const MAX_SITES: usize = 100_000;
/// Copies of one spool that can start within a second.
const MAX_FORMER_RUNS: usize = 64;
const GONE_AFTER: Duration = Duration::from_secs(15);

pub(super) struct Roster {
    /// Never 0.
    version: u64,
    edges: BTreeMap<u64, KnownEdge>,
    salts: BTreeMap<String, SiteSalts>,
}

struct KnownEdge {
    secret: bytes::Bytes,
    run: u64,
    /// The runs that this one has replaced, the latest first. If one of them checks in again, it was no restart.
    former_runs: Vec<u64>,
    contact: v1::EdgeContact,
    sites: BTreeSet<String>,
    seen: Instant,
    mailbox: Arc<Mailbox>,
}

impl Roster {
    pub(super) fn new(now: EventTime) -> Self {
        // No edge has seen these versions at another node.
        Self { version: (now.as_unix_ms() as u64) << 20 | 1, edges: BTreeMap::new(), salts: BTreeMap::new() }
    }

    /// # Errors
    /// If there are too many edges or sites.
    pub(super) fn check_in(
        &mut self,
        request: v1::CheckInRequest,
        now: EventTime,
    ) -> Result<v1::CheckInReply, Status> {
        let v1::CheckInRequest { secret, run, contact, sites, .. } = request;
        let id = edge_id(&secret);
        let known = self.edges.get_mut(&id);
        if known.as_ref().is_some_and(|known| known.former_runs.contains(&run)) {
            return Ok(v1::CheckInReply { has_twin: true, ..v1::CheckInReply::default() });
        }
        let Some(contact) = contact else {
            let Some(known) = known.filter(|known| known.run == run) else {
                return Ok(v1::CheckInReply::default());
            };
            known.seen = Instant::now();
            return Ok(v1::CheckInReply { version: self.version, ..v1::CheckInReply::default() });
        };
        let mailbox = known.as_ref().map(|known| Arc::clone(&known.mailbox)).unwrap_or_default();
        let former_runs = known.iter().flat_map(|known| [&known.run].into_iter().chain(&known.former_runs));
        let former_runs =
            former_runs.copied().filter(|&former| former != run).take(MAX_FORMER_RUNS).collect();
        let new_sites = sites.iter().filter(|site| !self.salts.contains_key(&site.site)).count();
        if self.salts.len() + new_sites > MAX_SITES
            || self.edges.len() + usize::from(!self.edges.contains_key(&id)) > MAX_EDGES
        {
            return Err(Status::resource_exhausted(format!(
                "a cluster takes up to {MAX_EDGES} edges with {MAX_SITES} sites: stop some, or give them fewer"
            )));
        }
        let names = sites.iter().map(|site| site.site.clone()).collect();
        let edge =
            KnownEdge { secret, run, former_runs, contact, sites: names, seen: Instant::now(), mailbox };
        let edges = self.others(id, &edge);
        let is_known = self.edges.get(&id).is_some_and(|known| {
            (known.run, &known.contact, &known.sites) == (edge.run, &edge.contact, &edge.sites)
        });
        self.edges.insert(id, edge);
        self.version += u64::from(!is_known);
        let sites = sites.iter().map(|site| self.agree(site, now)).collect();
        Ok(v1::CheckInReply { version: self.version, sites, edges, ..v1::CheckInReply::default() })
    }

    fn agree(&mut self, offered: &v1::SiteSalts, now: EventTime) -> v1::SiteSalts {
        let salts = self.salts.entry(offered.site.clone()).or_default();
        let before = salts.clone();
        salts.merge(offered, now);
        salts.confirm(now);
        salts.forget_before(now.minus(PAUSE));
        self.version += u64::from(*salts != before);
        salts.to_wire(&offered.site, now.minus(PAUSE))
    }

    fn others(&self, caller: u64, own: &KnownEdge) -> Vec<v1::OtherEdge> {
        let describe = |(&id, other): (&u64, &KnownEdge)| v1::OtherEdge {
            id,
            contact: Some(other.contact.clone()),
            key: key_for_caller(&other.secret, caller).to_vec().into(),
            sites: own.sites.intersection(&other.sites).cloned().collect(),
        };
        self.edges
            .iter()
            .map(describe)
            .filter(|other| other.id != caller && !other.sites.is_empty())
            .collect()
    }

    /// Returns the mailbox of an edge, to itself and to the edges of its sites.
    pub(super) fn mailbox(&self, caller: u64, owner: u64) -> Result<Arc<Mailbox>, Status> {
        let both = self.edges.get(&caller).zip(self.edges.get(&owner));
        let both = both.filter(|(from, to)| caller == owner || !from.sites.is_disjoint(&to.sites));
        both.map(|(_, to)| Arc::clone(&to.mailbox))
            .ok_or_else(|| Status::not_found("that edge has not checked in"))
    }

    /// Forgets the edges that are gone, and the salts of past days.
    pub(super) fn forget_old(&mut self, now: EventTime) {
        let before = self.edges.len();
        self.edges.retain(|_, edge| edge.seen.elapsed() < GONE_AFTER);
        self.version += u64::from(self.edges.len() < before);
        self.salts.retain(|_, salts| {
            salts.forget_before(now.minus(PAUSE));
            salts.days() > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: EventTime = EventTime::from_unix_ms(1_800_000_000_000);

    fn request(secret: u16, run: u64, sites: &[&str]) -> v1::CheckInRequest {
        let mut salts = SiteSalts::default();
        salts.fill(NOW, || Ok::<_, ()>([secret as u8; 32])).unwrap();
        v1::CheckInRequest {
            secret: secret.to_be_bytes().to_vec().into(),
            run,
            contact: Some(v1::EdgeContact::default()),
            sites: sites.iter().map(|site| salts.to_wire(site, NOW)).collect(),
            ..v1::CheckInRequest::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_edge_learns_the_first_salts_and_the_edges_of_its_own_sites_only() {
        let mut roster = Roster::new(NOW);
        let first = roster.check_in(request(9, 1, &["a.example", "b.example"]), NOW).unwrap();
        roster.check_in(request(8, 1, &["c.example"]), NOW).unwrap();
        let reply = roster.check_in(request(1, 1, &["a.example"]), NOW).unwrap();
        assert_eq!(reply.sites, first.sites[..1]);
        let [other] = &reply.edges[..] else { panic!("{reply:?}") };
        assert_eq!(other.sites, ["a.example"]);
        assert_eq!(other.key[..], key_for_caller(&[0, 9], edge_id(&[0, 1])));
        assert_eq!(roster.check_in(request(1, 1, &["a.example"]), NOW).unwrap(), reply);

        tokio::time::advance(GONE_AFTER).await;
        roster.forget_old(NOW.plus(Duration::from_hours(9 * 24)));
        assert!(roster.edges.is_empty() && roster.salts.is_empty());
    }

    #[tokio::test]
    async fn a_restart_replaces_an_edge_and_a_copy_of_its_spool_is_noticed() {
        let mut roster = Roster::new(NOW);
        let has_twin =
            [1, 2, 2, 1, 3, 1, 2, 3].map(|run| roster.check_in(request(1, run, &[]), NOW).unwrap().has_twin);
        assert_eq!(has_twin, [false, false, false, true, false, true, true, false]);
    }

    #[tokio::test]
    async fn one_edge_too_many_is_refused() {
        let mut roster = Roster::new(NOW);
        for secret in 0..=MAX_EDGES {
            let outcome = roster.check_in(request(secret as u16, 1, &[]), NOW);
            assert_eq!(outcome.is_ok(), secret < MAX_EDGES);
        }
    }
}
