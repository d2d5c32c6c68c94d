//! Reports of the nodes, arranged for the checks.

use super::Verdict;
use super::format::{duration, names};
use super::sample_window::{NodeChanges, RecentChanges};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::{self, Severity};

/// State of a node that failed, or stopped without a handover. It is no member any more.
pub(super) const FAILED: &str = "failed";
pub(super) const READ_ONLY: &str = "read-only";

pub(super) struct Cluster<'a> {
    pub(super) flow: &'a v1::Flow,
    pub(super) recent: &'a RecentChanges,
    pub(super) last_minute: &'a RecentChanges,
    /// Nodes that have reported their status.
    pub(super) nodes: Vec<Node<'a>>,
    failed: Vec<v1::Member>,
}

pub(super) struct Node<'a> {
    pub(super) id: &'a str,
    pub(super) now_ms: i64,
    pub(super) status: &'a v1::StatusReply,
    pub(super) flow: v1::NodeFlow,
    pub(super) health: v1::NodeHealth,
    pub(super) last_hour: v1::NodeFaults,
    pub(super) recent: NodeChanges,
    pub(super) last_minute: NodeChanges,
}

impl<'a> Cluster<'a> {
    pub(super) fn of(flow: &'a v1::Flow, recent: &'a RecentChanges, last_minute: &'a RecentChanges) -> Self {
        let node = |member: &'a v1::Member| {
            let status = member.status.as_ref().filter(|_| member.role == "node")?;
            let health = status.health.clone().unwrap_or_default();
            let changes =
                |changes: &RecentChanges| changes.by_node.get(&member.id).cloned().unwrap_or_default();
            Some(Node {
                id: &member.id,
                now_ms: flow.time_ms,
                status,
                flow: status.flow.clone().unwrap_or_default(),
                last_hour: health.last_hour.unwrap_or_default(),
                health,
                recent: changes(recent),
                last_minute: changes(last_minute),
            })
        };
        let is_read_only =
            |id: &&String| flow.members.iter().any(|member| member.id == **id && member.state == READ_ONLY);
        let failed =
            |id: &String| v1::Member { id: id.clone(), state: FAILED.to_owned(), ..v1::Member::default() };
        let failed = flow.missing.iter().filter(|id| !is_read_only(id)).map(failed).collect();
        Self { flow, recent, last_minute, nodes: flow.members.iter().filter_map(node).collect(), failed }
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &v1::Member> {
        self.flow.members.iter().chain(&self.failed)
    }

    fn replication(&self) -> usize {
        self.flow.placement.as_ref().map_or(1, |placement| placement.replication.max(1) as usize)
    }

    /// Returns the severity of a node that is away: critical if all owners of a shard may be.
    pub(super) fn severity_of_absence(&self) -> Severity {
        let is_away =
            |member: &&v1::Member| member.role == "node" && (member.doubtful || member.state == READ_ONLY);
        let away = self.flow.members.iter().filter(is_away).map(|member| &member.id);
        let away: BTreeSet<&String> = away.chain(&self.flow.missing).collect();
        if away.len() >= self.replication() { Severity::Critical } else { Severity::Warning }
    }

    /// Describes a failed node. The others answer for a shard only if they have all of its blocks.
    pub(super) fn failure_with_effect(&self) -> &'static str {
        let nodes = self.flow.members.iter().filter(|member| member.role == "node").count();
        let ready =
            self.nodes.iter().filter(|node| node.status.shards_ready >= node.status.shards_owned).count();
        if self.severity_of_absence() == Severity::Warning && ready > 0 && ready == nodes {
            "failed, or stopped without a handover. The other nodes have its shards, so answers are complete unless they say otherwise"
        } else {
            "failed, or stopped without a handover, and may have the only copy of some events"
        }
    }

    /// Returns true for `node --single`: the node is the only member, and none is missing.
    fn is_single(&self) -> bool {
        self.flow.members.len() == 1 && self.flow.missing.is_empty()
    }

    pub(super) fn owners_too_few(&self) -> Option<Verdict> {
        let owns =
            |member: &&v1::Member| member.role == "node" && !member.doubtful && member.state != READ_ONLY;
        let nodes = self.flow.members.iter().filter(owns).count();
        let owners = self.replication();
        (nodes < owners && !self.is_single()).then(|| {
            (Severity::Critical, format!("Each shard needs {owners} owners, but the cluster has {nodes}."))
        })
    }

    pub(super) fn replication_not_met(&self) -> Option<Verdict> {
        let placement =
            self.flow.placement.as_ref().filter(|_| !self.is_single() && self.owners_too_few().is_none())?;
        let is_suspect = |node: &v1::Member| {
            self.flow.members.iter().any(|member| member.doubtful && member.id == node.id)
        };
        let is_present = |&&at: &&u32| placement.nodes.get(at as usize).is_some_and(|node| !is_suspect(node));
        let is_short = |owners: &&v1::Owners| {
            owners.writers.iter().take(owners.settled as usize).filter(is_present).count()
                < self.replication()
        };
        let short = placement.owners.iter().filter(is_short).count();
        let shards = placement.shard_count;
        let owners = placement.replication;
        (short > 0).then(|| {
            (
                Severity::Warning,
                format!(
                    "{short} of {shards} shards have fewer than {owners} owners with all of their blocks."
                ),
            )
        })
    }

    pub(super) fn versions_differ(&self) -> Option<Verdict> {
        let members = self.flow.members.iter().filter(|member| !member.version.is_empty());
        let groups = disagreement(members.map(|member| (member.version.clone(), &*member.id)))?;
        Some((Severity::Warning, format!("Members run different versions ({groups}).")))
    }

    pub(super) fn settings_differ(&self) -> Option<Verdict> {
        let nodes = self.nodes.iter().map(|node| (node.health.shard_count, node.health.replication, node.id));
        let own = self
            .flow
            .placement
            .iter()
            .map(|placement| (placement.shard_count, placement.replication, "the coordinator"));
        let reported = nodes.chain(own).filter(|(shards, ..)| *shards > 0);
        let groups = disagreement(
            reported.map(|(shards, owners, id)| (format!("{shards} shards and {owners} owners"), id)),
        )?;
        Some((Severity::Critical, format!("Members do not agree ({groups}).")))
    }

    pub(super) fn regions_differ(&self) -> Option<Verdict> {
        let (newest, others) = self.flow.differences.split_first()?;
        let v1::RegionDifference { region, site, counted_here, counted_there, .. } = newest;
        let time = EventTime::from_unix_ms(i64::from(newest.bucket_start_s) * 1000);
        let more = if others.is_empty() {
            String::new()
        } else {
            format!(" {} more receipts differ.", others.len())
        };
        let problem = format!(
            "{site} has {counted_here} events at {time} in this region, and {counted_there} in region {region}.{more}"
        );
        Some((Severity::Warning, problem))
    }

    /// Compares with what the nodes knew a while ago. After a quiet hour, a commit of this very second is an hour ahead of the one before it.
    pub(super) fn commits_behind(&self, limit: Duration) -> Option<Verdict> {
        let newest = self.nodes.iter().map(|node| (node.flow.newest_committed_s, node.id));
        // A node that has not heard of the cluster's first commit yet reports 0.
        let newest = newest.filter(|&(committed_s, _)| committed_s > 0);
        let (ahead_s, ahead) = newest.clone().max()?;
        let (behind_s, behind) = newest.min()?;
        let due_s = self.last_minute.committed_before_s.map_or(ahead_s, |before_s| before_s.min(ahead_s));
        let apart = Duration::from_secs(due_s.saturating_sub(behind_s).into());
        (apart > limit).then(|| {
            (
                Severity::Warning,
                format!("{behind} lacks commits of the last {} that {ahead} knows.", duration(apart)),
            )
        })
    }

    /// Returns one verdict for all nodes, because they share their history.
    pub(super) fn merge_overdue(&self, limit: Duration) -> Option<Verdict> {
        let lag = self.nodes.iter().map(|node| node.since(node.flow.oldest_unmerged_s)).max()?;
        (lag > limit).then(|| (Severity::Warning, format!("A merge has been due for {}.", duration(lag))))
    }
}

/// Lists the members by their value, if there are several values.
fn disagreement<'a>(values: impl Iterator<Item = (String, &'a str)>) -> Option<String> {
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (value, member) in values {
        groups.entry(value).or_default().push(member);
    }
    let each: Vec<String> =
        groups.iter().map(|(value, members)| format!("{value}: {}", names(members))).collect();
    (each.len() > 1).then(|| each.join("; "))
}

impl Node<'_> {
    /// Returns the time since a moment of the wire.
    pub(super) fn since(&self, seconds: u32) -> Duration {
        super::format::since(self.now_ms, seconds)
    }

    /// Returns a verdict if the condition holds. The problem begins with the node's name.
    pub(super) fn when(
        &self,
        holds: bool,
        severity: Severity,
        problem: std::fmt::Arguments<'_>,
    ) -> Option<Verdict> {
        holds.then(|| (severity, format!("{} {problem}.", self.id)))
    }

    /// Warns from 90 % of a limit on. Events leave memory from 80 % of their budget on, which is normal.
    pub(super) fn near_limit(&self, what: &str, used: u64, limit: u64) -> Option<Verdict> {
        let percent = (u128::from(used) * 100).checked_div(limit.into())?;
        self.when(
            percent >= 90,
            Severity::Warning,
            format_args!("uses {percent} % of its {what} ({used} of {limit} bytes)"),
        )
    }

    /// Returns the worst verdict on a destination.
    pub(super) fn destinations(
        &self,
        check: impl Fn(&v1::DestinationFlow, Duration) -> Option<Verdict>,
    ) -> Option<Verdict> {
        self.flow
            .destinations
            .iter()
            .filter_map(|destination| check(destination, self.since(destination.oldest_waiting_s)))
            .max()
    }

    pub(super) fn dropped_gossip(&self) -> Option<Verdict> {
        let verdict = |reason: &str, severity, above_per_second, what| {
            let dropped = self.recent.gossip_dropped.get(reason)?;
            self.when(
                dropped.per_second > above_per_second,
                severity,
                format_args!("has dropped {} datagrams {what}", dropped.count),
            )
        };
        verdict("seal", Severity::Warning, 0.0, "with another key")
            .or_else(|| verdict("facts", Severity::Warning, 0.0, "of members with other settings"))
            .or_else(|| verdict("version", Severity::Warning, 0.0, "of another version of gossip"))
            // A network duplicates some datagrams.
            .or_else(|| verdict("replay", Severity::Notice, 0.5, "that were repeated"))
    }
}
