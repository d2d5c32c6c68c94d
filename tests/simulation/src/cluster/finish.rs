//! Final checks of a simulation, after all faults have ended.

use super::faults::Cluster;
use super::members::NODE_PORT;
use super::query::{self, ViewCounts, admin};
use super::shop;
use super::tracker::{Counts, SITE};
use crate::context::HostContext;
use crate::net::HostId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::{Catalog, CatalogSettings};
use tidemark_history::jobs::JobSettings;
use tidemark_history::jobs::verify::Verifier;
use tidemark_history::store::Store;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tokio_util::sync::CancellationToken;

/// Time for which the load continues after all faults have ended.
const LOAD_CONTINUES_FOR: Duration = Duration::from_secs(1);
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Offset of all clocks that closes every bucket.
const CLOCK_OFFSET: Duration = Duration::from_secs(400);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Result of a check: the reason if it has not passed yet.
type Check = Result<(), String>;

impl Cluster {
    /// Runs all final checks. The tracker collects violations.
    pub(crate) fn finish(&mut self, stop: &CancellationToken) {
        let result = self.check_all(stop);
        let mut tracker = self.tracker.lock();
        if let Err(what) = result
            && tracker.violations.is_empty()
        {
            tracker.add_violation(what);
        }
    }

    /// Runs the checks in order and stops at the first failure, because later ones would be its consequence.
    fn check_all(&mut self, stop: &CancellationToken) -> Check {
        self.world.run_for(LOAD_CONTINUES_FOR);
        stop.cancel();
        self.until("no node is leaving", |cluster| {
            if cluster.is_any_leaving() { Err("a node is leaving".to_owned()) } else { Ok(()) }
        })?;
        self.start_crashed();
        self.until("all events are acknowledged", |cluster| {
            let finished = cluster.tracker.lock().finished;
            let all = cluster.settings.producers;
            (finished == all).then_some(()).ok_or_else(|| format!("{finished} of {all} producers are done"))
        })?;
        self.world.run_for(self.settings.lag());
        self.until_in_all_regions("every member sees all nodes as active", Self::check_members)?;
        self.until_in_all_regions("all owners have the same blocks", Self::check_coverage)?;
        self.until("an answer is complete", |cluster| cluster.check_answers())?;
        self.put_clocks_forward();
        self.until_in_all_regions("all journals are trimmed", Self::check_journals)?;
        self.until("an answer is complete after all commits", |cluster| cluster.check_answers())?;
        self.until_in_all_regions("receipts are complete", Self::check_receipts)?;
        for region in 0..self.settings.regions {
            self.check_history(region)?;
        }
        for node in 0..self.slots.len() {
            self.crash(node, true);
        }
        self.start_crashed();
        self.until("an answer from history alone is complete", |cluster| cluster.check_answers())
    }

    /// Repeats a check until it passes. A violation in the meantime ends the wait as well.
    fn until(&mut self, what: &str, check: impl Fn(&mut Self) -> Check) -> Check {
        let end = self.world.elapsed() + STEP_TIMEOUT;
        loop {
            let last = check(self);
            if !self.tracker.lock().violations.is_empty() {
                return Err("an invariant was violated in the meantime".to_owned());
            }
            if last.is_ok() {
                return Ok(());
            }
            if self.world.elapsed() >= end {
                return last.map_err(|last| {
                    format!("failed {STEP_TIMEOUT:?} after all faults ended: {what}: {last}")
                });
            }
            if self.world.elapsed() + STEP_TIMEOUT / 2 >= end {
                self.forget_departed();
            }
            self.world.run_for(CHECK_INTERVAL);
        }
    }

    /// Does what an operator does about a node that has left while it was cut off: the others take it for a failed one.
    fn forget_departed(&mut self) {
        for node in self.departed() {
            let request = v1::ForgetRequest { node: self.world.name(self.slots[node].host).to_owned() };
            for host in self.expected(self.settings.region_of(node)) {
                let (address, request) = (self.address(host), request.clone());
                // A node that does not miss it refuses.
                _ = self.call(move |context| async move {
                    admin(&context, &address, NODE_PORT).forget(request).await
                });
            }
        }
    }

    fn until_in_all_regions(&mut self, what: &str, check: fn(&mut Self, usize) -> Check) -> Check {
        self.until(what, |cluster| {
            (0..cluster.settings.regions).try_for_each(|region| check(cluster, region))
        })
    }

    fn call<T: Send + 'static, F>(&mut self, what: impl FnOnce(HostContext) -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, tonic::Status>> + Send + 'static,
    {
        let reply = self.world.call(self.prober, CALL_TIMEOUT, what);
        reply.ok_or("the call timed out")?.map_err(|status| format!("{status:?}"))
    }

    fn address(&self, host: HostId) -> String {
        super::run::ip(host.0)
    }

    fn check_members(&mut self, region: usize) -> Check {
        let expected = self.expected(region);
        let names: Vec<String> = expected.iter().map(|&host| self.world.name(host).to_owned()).collect();
        for &host in &expected {
            let members = self.members(host, false)?;
            let mut nodes: Vec<&v1::Member> =
                members.members.iter().filter(|member| member.role == "node").collect();
            nodes.sort_by_key(|member| &member.id);
            let are_all = nodes.iter().map(|node| &node.id).eq(&names);
            if !are_all || nodes.iter().any(|node| node.state != "active" || node.doubtful) {
                let seen: Vec<String> =
                    nodes.iter().map(|node| format!("{} {}", node.id, node.state)).collect();
                return Err(format!("{} sees {seen:?} instead of {names:?}", self.world.name(host)));
            }
        }
        Ok(())
    }

    fn members(&mut self, host: HostId, with_status: bool) -> Result<v1::MembersReply, String> {
        let address = self.address(host);
        self.call(move |context| async move {
            let mut client = admin(&context, &address, NODE_PORT);
            Ok(client.members(v1::MembersRequest { with_status }).await?.into_inner())
        })
    }

    fn placement(&mut self, region: usize) -> Result<v1::PlacementReply, String> {
        let address =
            self.expected(region).first().map(|&host| self.address(host)).ok_or("no node is left")?;
        self.call(move |context| async move {
            Ok(admin(&context, &address, NODE_PORT).placement(v1::PlacementRequest {}).await?.into_inner())
        })
    }

    /// Checks that all owners of each shard hold the same uncommitted blocks.
    fn check_coverage(&mut self, region: usize) -> Check {
        let placement = self.placement(region)?;
        let mut held: BTreeMap<u32, Vec<(String, Coverage)>> = BTreeMap::new();
        for (at, node) in (0..).zip(&placement.nodes) {
            let of_node = (0..).zip(&placement.owners).filter(|(_, owners)| owners.writers.contains(&at));
            for (shard, owners) in of_node {
                // Nodes report their coverage to owners only: another owner asks or, if there is none, the node itself.
                let asker = owners.writers.iter().find(|&&other| other != at).unwrap_or(&at);
                let request = v1::CompareRequest {
                    shard_count: self.settings.shards.get(),
                    asker: placement.nodes[*asker as usize].id.clone(),
                    shards: vec![shard],
                    ..v1::CompareRequest::default()
                };
                let address = node.address.clone();
                let reply = self.call(move |context| async move {
                    let mut client = ClusterClient::new(context.connect().connect(&address).unwrap());
                    Ok(client.compare_coverage(request).await?.into_inner())
                })?;
                if !reply.not_yet.is_empty() {
                    return Err(format!("{} does not report its coverage yet", node.id));
                }
                let coverage =
                    reply.holds.first().and_then(|shard_coverage| shard_coverage.coverage.as_ref());
                let coverage = coverage.and_then(Coverage::from_wire).unwrap_or_default();
                held.entry(shard).or_default().push((node.id.clone(), coverage));
            }
        }
        let lacks = held.iter().flat_map(|(shard, replicas)| {
            let mut all = Coverage::default();
            for (_, coverage) in replicas {
                all.merge(coverage);
            }
            replicas.iter().map(move |(node, coverage)| (shard, node, all.without(coverage)))
        });
        let lacks: Vec<String> = lacks
            .filter(|(.., lacks)| !lacks.is_empty())
            .map(|(shard, node, lacks)| format!("{node} lacks {lacks:?} of shard {shard}"))
            .collect();
        lacks.is_empty().then_some(()).ok_or_else(|| lacks.join("; "))
    }

    /// Checks through each coordinator that every event counts once.
    fn check_answers(&mut self) -> Check {
        for one in 0..self.settings.coordinators.len() {
            let coordinator = self.settings.coordinators[one].clone();
            let range = self.settings.range();
            let views = self.call(move |context| async move {
                query::views(&context, &coordinator, range.0, range.1).await
            })?;
            if !views.facts.complete {
                return Err(format!("the answer lacks {:?}", views.facts.missing));
            }
            if !views.facts.instead_of.is_empty() {
                return Err(format!("the answer of {} is partial", views.facts.instead_of));
            }
            self.check_answer(&views)?;
            self.check_sales(self.settings.coordinators[one].clone())?;
        }
        Ok(())
    }

    fn check_sales(&mut self, coordinator: String) -> Check {
        let range = self.settings.range();
        let sales =
            self.call(move |context| async move { shop::sales(&context, &coordinator, range).await })?;
        let mut tracker = self.tracker.lock();
        tracker.shop_events = sales.values().map(|sale| sale.events).sum();
        if let Some(what) = shop::find_wrong(&sales, &tracker.acknowledged_sales) {
            tracker.add_violation(format!("without faults: {what}"));
        }
        Ok(())
    }

    /// Checks a complete answer. No events are in flight, so a wrong answer is a violation and not a delay.
    fn check_answer(&self, views: &ViewCounts) -> Check {
        let mut tracker = self.tracker.lock();
        let difference = first_out_of_bounds(&tracker.acknowledged, &views.views, &tracker.sent);
        let doubled = views.visitors.iter().find(|&(cell, visitors)| views.views[cell] != *visitors);
        let doubled = doubled.map(|(cell, visitors)| {
            format!("{cell:?} has {} views of {visitors} visitors", views.views[cell])
        });
        if let Some(what) = difference.or(doubled) {
            let when = super::tracker::format_time(self.world.elapsed());
            tracker.add_violation(format!(
                "{when}, without faults: a complete answer is wrong: {what}: {:?}",
                views.facts
            ));
        }
        Ok(())
    }

    fn put_clocks_forward(&mut self) {
        let hosts: Vec<HostId> = self.world.hosts().collect();
        for host in hosts {
            self.world.skew(host, CLOCK_OFFSET.as_millis() as i64);
        }
    }

    fn check_journals(&mut self, region: usize) -> Check {
        let Some(&first) = self.expected(region).first() else { return Err("no node is left".to_owned()) };
        let members = self.members(first, true)?;
        for member in members.members.iter().filter(|member| member.role == "node") {
            match &member.status {
                Some(status) if status.journal_blocks == 0 => {}
                Some(status) => return Err(format!("{} has {} blocks", member.id, status.journal_blocks)),
                None => return Err(format!("{} does not respond", member.id)),
            }
        }
        Ok(())
    }

    /// Checks the sum of the receipts of all first owners. As with answers, a gap is a delay, and a wrong number is a violation.
    fn check_receipts(&mut self, region: usize) -> Check {
        let mut counted: BTreeMap<u32, u64> = BTreeMap::new();
        let placement = self.placement(region)?;
        for (at, node) in (0..).zip(&placement.nodes) {
            let shards =
                (0..).zip(&placement.owners).filter(|(_, owners)| owners.writers.first() == Some(&at));
            let shards: Vec<u32> = shards.map(|(shard, _)| shard).collect();
            if shards.is_empty() {
                continue;
            }
            let seconds = |time| BucketStart::containing(time).as_unix_seconds();
            let (from, to) = self.settings.range();
            let request = v1::ReceiptsRequest {
                site: SITE.to_owned(),
                from_s: seconds(from),
                to_s: seconds(to),
                shards,
                without_bound_sites: false,
            };
            let address = node.address.clone();
            let reply = self.call(move |context| async move {
                let link = context.connect().connect(&address).unwrap();
                Ok(v1::admin_client::AdminClient::new(link).receipts(request).await?.into_inner())
            })?;
            if !reply.gaps.is_empty() {
                return Err(format!("receipts of {} lack {:?}", node.id, reply.gaps));
            }
            for receipt in reply.receipts {
                *counted.entry(receipt.bucket_start_s).or_default() += receipt.counted;
                if !receipt.rejected.is_empty() {
                    self.tracker.lock().add_violation(format!("a receipt has rejected events: {receipt:?}"));
                }
            }
        }
        let mut tracker = self.tracker.lock();
        let by_bucket = |counts: &Counts| {
            let mut by_bucket: BTreeMap<(u32, u32), u64> = BTreeMap::new();
            for (cell, count) in counts {
                *by_bucket.entry((cell.0, 0)).or_default() += count;
            }
            by_bucket
        };
        let counted: Counts = counted.into_iter().map(|(bucket, count)| ((bucket, 0), count)).collect();
        let difference =
            first_out_of_bounds(&by_bucket(&tracker.acknowledged), &counted, &by_bucket(&tracker.sent));
        if let Some(what) = difference {
            tracker.add_violation(format!("receipts do not add up: {what}"));
        }
        Ok(())
    }

    /// Checks history: it equals its raw events, no two commits cover the same block, and it has no event that was not sent.
    fn check_history(&mut self, region: usize) -> Check {
        let shards = self.settings.shards;
        let store = Store::of(Arc::new(self.world.store(self.slots[region].host).clone()));
        let (events, merges, covered_again) = self
            .world
            .call(self.prober, STEP_TIMEOUT, move |_| async move {
                let catalog = Catalog::load(store.clone(), CatalogSettings::new(1)).await;
                let catalog = Arc::new(catalog.map_err(|error| error.to_string())?);
                let writer = NodeId::new("verifier").unwrap();
                let settings = JobSettings::new(shards, writer, 7);
                let verifier = Verifier::new(store, Arc::clone(&catalog), &settings);
                let from = EventTime::EPOCH;
                let to = EventTime::from_unix_ms(4_000_000_000_000);
                let report =
                    verifier.verify(BucketStart::containing(from), BucketStart::containing(to)).await;
                let report = report.map_err(|error| error.to_string())?;
                if !report.is_equal() {
                    return Err(format!("verify finds differences: {:?}", report.differences));
                }
                let mut covered_again = None;
                for day in catalog.current().all_days() {
                    for bucket in day.open_buckets() {
                        for shard in shards.shards() {
                            let mut covered = Coverage::default();
                            for commit in day.bucket(bucket).commits {
                                let more = commit.coverage(shard);
                                if !covered.is_disjoint(&more) {
                                    covered_again = Some(format!("{} covers blocks again", commit.path()));
                                }
                                covered.merge(&more);
                            }
                        }
                    }
                }
                Ok((report.events, catalog.current().next_replacement() - 1, covered_again))
            })
            .ok_or("verify takes too long")??;
        if let Some(what) = covered_again {
            return Err(what);
        }
        let mut tracker = self.tracker.lock();
        tracker.merges += merges;
        let least = tracker.acknowledged.values().sum::<u64>() + tracker.shop_events;
        let most = tracker.sent.values().sum::<u64>() + tracker.shop_events;
        if (least..=most).contains(&events) {
            Ok(())
        } else {
            Err(format!("history has {events} events; {least} were acknowledged and {most} sent"))
        }
    }
}

/// Returns a description of the first count that is out of bounds.
fn first_out_of_bounds(least: &Counts, counts: &Counts, most: &Counts) -> Option<String> {
    let count_in = |counts: &Counts, cell| counts.get(cell).copied().unwrap_or_default();
    let cells = least.keys().chain(counts.keys());
    let mut wrong = cells
        .filter(|cell| !(count_in(least, cell)..=count_in(most, cell)).contains(&count_in(counts, cell)));
    wrong.next().map(|cell| {
        format!(
            "{cell:?} has {} of {} acknowledged and {} sent events",
            count_in(counts, cell),
            count_in(least, cell),
            count_in(most, cell)
        )
    })
}
