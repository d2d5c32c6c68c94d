//! The table of conditions.
//!
//! The table in `docs/conditions.md` and the rules in `deploy/grafana/alerts.yml` are generated from this table.

use super::evidence::{FAILED, READ_ONLY};
use super::format::{duration, percent};
use super::visit::each;
use super::{Alert, Condition, Verdict, edges};
use std::time::Duration;
use tidemark_model::cluster::member::Role;
use tidemark_model::data::digits::thousands;
use tidemark_proto::v1::Severity::{self, Critical, Notice, Warning};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(86_400);
/// Smallest number of events of an hour that is a finding. A few are trials.
const MIN_EVENTS: u64 = 10;

/// Returns the severity of a value above the first threshold: critical if it is above the second one as well.
fn grade<T: PartialOrd>(value: T, warning: T, critical: T) -> Option<Severity> {
    if value > critical { Some(Critical) } else { (value > warning).then_some(Warning) }
}

fn share(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// Checks the offset of a clock. Buckets close two seconds late, and the clock of their sender decides about the age of events.
fn clock(name: &str, ahead_ms: i64, uncertainty: Duration, reference: &str) -> Option<Verdict> {
    let apart = Duration::from_millis(ahead_ms.unsigned_abs());
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    (apart > 2 * SECOND + uncertainty).then(|| {
        (Warning, format!("The clock of {name} is {} {direction} that of {reference}.", duration(apart)))
    })
}

fn certificate(name: &str, left_ms: i64) -> Option<Verdict> {
    let left = Duration::from_millis(left_ms.unsigned_abs());
    (left_ms > 0 && left < 14 * DAY)
        .then(|| (Warning, format!("The certificate of {name} ends in {}.", duration(left))))
}

const SHARDS_NOT_READY: Alert = Alert::ticket("TidemarkShardsNotReady", Warning, 10);
const SHARD_RESTARTS: Alert = Alert::ticket("TidemarkShardRestarts", Warning, 0);
const STORE_FAILING: Alert = Alert::ticket("TidemarkStoreFailing", Notice, 15).intermittent();
const NODE_MISSING: Alert = Alert::page("TidemarkNodeMissing", Warning, 2);

/// All conditions: those of members, of shards, of the way of events, of limits, and of answers.
pub const CONDITIONS: &[Condition] = &[
    Condition::new("node-unreachable", "The node at `--node` does not answer")
        .remedy("Start it, or name another one with --node. A coordinator is not a node.")
        .of_visit(|visit| visit.unanswered(|member| member.role == Role::Node && !member.is_denied, "The node does not answer")),
    Condition::new("coordinator-unreachable", "The coordinator at `--at`, or one in view, does not answer")
        .remedy("Start it, or name another one with --at.")
        .of_visit(|visit| {
            visit.unanswered(|member| member.role == Role::Coordinator && !member.is_denied, "The coordinator does not answer")
        }),
    Condition::new("token-refused", "A member refuses the token of `doctor`")
        .remedy("Give a token for all sites with the scopes admin and query: --token-file.")
        .of_visit(|visit| visit.unanswered(|member| member.is_denied, "The member refuses the token")),
    Condition::new("no-nodes", "The coordinator sees no node")
        .remedy("Start nodes, or check that this coordinator can reach them.")
        .stage("received")
        .of_cluster(|cluster| {
            let has_none = cluster.members().all(|member| member.role != "node");
            has_none.then(|| (Critical, "The cluster has no nodes, so no events are accepted.".to_owned()))
        }),
    Condition::new("node-missing", "A node has failed without leaving. Critical if as many nodes are away as a shard has owners")
        .remedy("Start it again with its name and its data folder. If its disk is lost, start an empty node with its name.")
        .stage("counted")
        .alert(NODE_MISSING)
        .of_members(|member, cluster| {
            (member.state == FAILED).then(|| (cluster.severity_of_absence(), format!("{} {}.", member.id, cluster.failure_with_effect())))
        }),
    Condition::new("node-read-only", "A node cannot write to its data disk. Critical like `node-missing`")
        .remedy("Free space on the disk, or replace it. The node rejoins when it can write. Its log has the error.")
        .stage("counted")
        .alert(NODE_MISSING)
        .of_members(|member, cluster| {
            let problem = "cannot write to its data disk, and other nodes own its shards";
            (member.state == READ_ONLY).then(|| (cluster.severity_of_absence(), format!("{} {problem}.", member.id)))
        }),
    Condition::new("member-silent", "A member does not answer gossip. Critical like `node-missing`")
        .remedy("Check that it runs, and that TCP and UDP reach it.")
        .stage("counted")
        .of_members(|member, cluster| {
            member.doubtful.then(|| (cluster.severity_of_absence(), format!("{} does not answer at {}.", member.id, member.address)))
        }),
    Condition::new("node-slow", "A node gossips, but does not report its status within a second")
        .remedy("Look at its processor and its log. It may be overloaded, or unreachable over TCP.")
        .stage("received")
        .of_members(|member, _| {
            let is_slow = member.role == "node" && !member.doubtful && member.status.is_none();
            is_slow.then(|| (Warning, format!("{} did not report its status in time, so the numbers of the stages lack it.", member.id)))
        }),
    Condition::new("node-not-active", "A node is joining or leaving")
        .remedy("Wait until it has caught up; `tidemark members` shows the progress.")
        .of_members(|member, _| {
            let is_moving = member.role == "node" && !member.doubtful && matches!(&*member.state, "joining" | "leaving");
            let behind = member.status.as_ref().map_or(0, |status| status.blocks_behind);
            is_moving.then(|| (Warning, format!("{} is {}, {behind} blocks behind.", member.id, member.state)))
        }),
    Condition::new("node-flaps", "A node was declared failed and returned more than three times in an hour")
        .remedy("Look for pauses of the node, a lack of CPU time, or lost datagrams. Its shards move each time.")
        .alert(Alert::ticket("TidemarkMemberFlaps", Warning, 0))
        .of_nodes(|node| {
            let times = node.last_hour.rejoins;
            node.when(times > 3, Warning, format_args!("was declared failed {times} times within the last hour"))
        }),
    Condition::new("views-differ", "Nodes see different nodes")
        .remedy("Look again in a minute. If it stays so, datagrams (UDP) between some of the nodes are lost.")
        .of_visit(|visit| visit.other_views(Role::Node, Warning)),
    Condition::new("coordinator-sees-others", "A coordinator sees other nodes than the node at `--node`")
        .remedy("Give it the same --seeds, --cluster and --cluster-key, and check that datagrams (UDP) reach it.")
        .of_visit(|visit| visit.other_views(Role::Coordinator, Critical)),
    Condition::new("versions-differ", "Members run different versions")
        .remedy("Finish the upgrade.")
        .of_cluster(|cluster| cluster.versions_differ()),
    Condition::new("settings-differ", "Members have different numbers of shards or owners")
        .remedy("Start all members with the same --shards, --replication, dimensions and measures.")
        .of_cluster(|cluster| cluster.settings_differ()),
    Condition::new("strangers", "A node drops gossip with another key, other settings or another version, or many repeated datagrams")
        .remedy("Give all members the same release, --cluster-key, --cluster and schema, or keep others away from this port.")
        .alert(Alert::ticket("TidemarkGossipRefused", Notice, 10).intermittent())
        .of_nodes(|node| node.dropped_gossip()),
    Condition::new("peers-fail", "More than six calls of a node to other nodes fail per minute")
        .remedy("Check that the nodes reach each other, and that none hangs or has an expired certificate.")
        .alert(Alert::ticket("TidemarkPeersFail", Notice, 10).intermittent())
        .of_nodes(|node| {
            let failures = node.last_minute.peer_failures;
            node.when(failures.per_second > 0.1, Notice, format_args!("has had {} failed calls to other nodes", failures.count))
        }),
    Condition::new("clocks-apart", "The clock of a node is over 4 s from that of the coordinator, or over 2 s from that of `doctor`")
        .remedy("Synchronise both clocks (NTP): events with times in the future are rejected, and so are old ones.")
        // A status is up to a second older than the report, and more on a busy machine.
        .of_nodes(|node| clock(node.id, node.status.health.as_ref()?.time_ms - node.now_ms, 2 * SECOND, "the coordinator"))
        .of_visit(|visit| each(&visit.clocks_ahead_ms, |name, ahead_ms| clock(name, ahead_ms, visit.clock_uncertainty, "this machine"))),
    Condition::new("certificate-ends", "The certificate of a node ends within 14 days. `doctor` also checks coordinators")
        .remedy("Renew it: members read the new files without a restart.")
        .alert(Alert::ticket("TidemarkCertificateEnds", Warning, 0))
        .of_nodes(|node| certificate(node.id, node.health.certificate_ends_ms? - node.now_ms))
        .of_visit(|visit| each(&visit.certificates_left_ms, certificate)),
    Condition::new("certificate-ended", "The certificate of a member has ended")
        .remedy("Renew it: members read the new files without a restart.")
        .of_visit(|visit| {
            each(&visit.certificates_left_ms, |name, left_ms| {
                let ago = duration(Duration::from_millis(left_ms.unsigned_abs()));
                (left_ms <= 0).then(|| (Critical, format!("The certificate of {name} ended {ago} ago; connections to it fail.")))
            })
        }),
    Condition::new("owners-too-few", "The cluster has fewer nodes than a shard needs owners")
        .remedy("Start more nodes. Until then, uncommitted events have fewer copies.")
        .of_cluster(|cluster| cluster.owners_too_few()),
    Condition::new("replication-not-met", "Too few owners have all blocks of some shards")
        .remedy("Wait for the repair, and check that no node is unreachable or joining.")
        .of_cluster(|cluster| cluster.replication_not_met()),
    Condition::new("shards-not-ready", "A node does not answer for all shards that it owns")
        .remedy("Other owners answer until it has compared its blocks with them. If it stays so, look at its log.")
        .stage("counted")
        .alert(SHARDS_NOT_READY)
        .of_nodes(|node| {
            let unready = node.status.shards_owned.saturating_sub(node.status.shards_ready);
            let behind = thousands(node.status.blocks_behind);
            let holds = unready > 0 && !node.health.recovering;
            node.when(holds, Warning, format_args!("still compares {unready} shards with their other owners, and lacks {behind} blocks"))
        }),
    Condition::new("recovering", "A node is counting the blocks of its journal")
        .remedy("Wait until `/readyz` reports ready.")
        .stage("counted")
        .alert(SHARDS_NOT_READY)
        .of_nodes(|node| node.when(node.health.recovering, Warning, format_args!("is counting its journal, and answers afterwards"))),
    Condition::new("repair-behind", "A node lacks blocks that others have")
        .remedy("It pulls them. If it stays behind, check whether the node is slow, or calls between nodes fail.")
        .alert(Alert::ticket("TidemarkRepairBehind", Notice, 15))
        .of_nodes(|node| {
            let behind = node.status.blocks_behind;
            node.when(behind > 0, Notice, format_args!("lacks {} blocks that other owners have", thousands(behind)))
        }),
    Condition::new("shards-restart", "Shards of a node have failed more than three times in an hour")
        .remedy("The log has the cause: report it. While a shard restarts, other owners answer for it.")
        .alert(SHARD_RESTARTS)
        .of_nodes(|node| {
            let times = node.last_hour.shard_restarts;
            node.when(times > 3, Warning, format_args!("has restarted shards {times} times within the last hour"))
        }),
    Condition::new("shards-down", "Shards of a node have failed for good")
        .remedy("Its log has the cause. Restart the node, and report the defect.")
        .alert(SHARD_RESTARTS)
        .of_nodes(|node| {
            let shards = node.health.shards_down;
            node.when(shards > 0, Critical, format_args!("has {shards} shards that failed and could not be restarted"))
        }),
    Condition::new("block-quarantined", "A shard has failed on a block within the last hour")
        .remedy("The log names the block. Report it.")
        .stage("counted")
        .alert(Alert::page("TidemarkBlockQuarantined", Critical, 0))
        .of_nodes(|node| {
            let blocks = node.last_hour.blocks_quarantined;
            node.when(blocks > 0, Critical, format_args!("has failed on {blocks} blocks, whose events are not counted"))
        }),
    Condition::new("edge-silent", "An edge has not reported for 15 s. Critical if it has failed, and no other one reports")
        .remedy("Start each such edge with its spool, or check its token and its way to the nodes. An edge that is gone for good leaves the list after an hour, the last one after a day.")
        .stage("received")
        .alert(Alert::page("TidemarkEdgeSilent", Critical, 2))
        .of_cluster(|cluster| edges::silent(cluster.flow)),
    Condition::new("edge-spool-full", "The spool of an edge is full, or a site's share of it")
        .remedy("The edge's log says why nodes do not take its events. Correct that, or raise --spool-limit.")
        .stage("received")
        .of_cluster(|cluster| edges::full(cluster.flow)),
    Condition::new("posts-unavailable", "A coordinator cannot deliver over 1 % of the posts of events")
        .remedy("Check whether nodes are ready, and whether they have reached a limit. Senders that do not retry lose events.")
        .stage("received")
        .alert(Alert::page("TidemarkPostsUnavailable", Warning, 5).intermittent())
        .of_cluster(|cluster| {
            let own = cluster.recent.own;
            let refused = share(own.posts_unavailable, own.posts);
            (refused > 0.01).then(|| (Warning, format!("{} of the posts of events are refused.", percent(refused))))
        }),
    Condition::new("events-refused", "Over 1 % of the events are in refused batches. Critical over 10 %")
        .remedy("The cluster lacks memory, disk space or owners, or batches are malformed: see tidemark_batches_refused_total.")
        .stage("received")
        .alert(Alert::ticket("TidemarkEventsRefused", Warning, 5).intermittent())
        .of_cluster(|cluster| {
            let recent = cluster.recent;
            let processed = recent.counted.count + recent.duplicate.count + recent.rejected.count;
            let refused = share(recent.received.count.saturating_sub(processed), recent.received.count);
            let problem = format!("{} of all events are in refused batches, which clients send again.", percent(refused));
            Some((grade(refused, 0.01, 0.1)?, problem))
        }),
    Condition::new("events-rejected", "Over 1 % of the events are rejected. Critical over 10 %. `doctor` also checks the last hour")
        .remedy("`tidemark events --site '*' --refused --since 1h` lists them with their reasons: correct the sender or the setting.")
        .stage("rejected")
        .alert(Alert::ticket("TidemarkEventsRejected", Warning, 5).intermittent())
        .of_cluster(|cluster| {
            let rejected = share(cluster.recent.rejected.count, cluster.recent.received.count);
            Some((grade(rejected, 0.01, 0.1)?, format!("{} of all events are rejected, and do not count.", percent(rejected))))
        })
        .of_visit(|visit| {
            visit.probe(|probe| {
                let rejected = probe.facts.rejected;
                let holds = rejected >= MIN_EVENTS && share(rejected, rejected + probe.views) > 0.01;
                holds.then(|| (Warning, format!("{rejected} events of the last hour were rejected, beside {} views.", probe.views)))
            })
        }),
    Condition::new("names-ignored", "Events of the last hour have a dimension or value that the schema lacks")
        .remedy("Such a dimension counts as more.NAME, and a value for --keep-raw. To put them into the schema, list them under `add_dimensions` or `add_measures` of all nodes and coordinators.")
        .of_visit(|visit| {
            visit.probe(|probe| {
                let names = probe.facts.ignored.join(", ");
                (!names.is_empty()).then(|| (Warning, format!("Events have dimensions or values that the schema lacks: {names}.")))
            })
        }),
    Condition::new("events-late", "Late events of the last hour are at least a tenth of its views")
        .remedy("They count. This is normal after an import, or while a spool is emptied; otherwise look for producers that hold events back.")
        .of_visit(|visit| {
            visit.probe(|probe| {
                let late = probe.facts.late;
                let holds = late >= MIN_EVENTS && late >= probe.views / 10;
                holds.then(|| (Notice, format!("{late} events of the last hour arrived after their bucket had ended.")))
            })
        }),
    Condition::new("events-repeated", "Over half of the events are duplicates")
        .remedy("They count once, but a producer may not receive its acknowledgements, or restarts its sequence numbers.")
        .stage("duplicate")
        .of_cluster(|cluster| {
            let repeated = share(cluster.recent.duplicate.count, cluster.recent.received.count);
            (repeated > 0.5).then(|| (Warning, format!("{} of all events are duplicates.", percent(repeated))))
        }),
    Condition::new("journal-full", "The journal of a node accepts no events")
        .remedy("Free space on the disk or raise --journal-limit, and find out why commits do not free space (store, log).")
        .stage("journaled")
        .alert(Alert::page("TidemarkJournalRefuses", Critical, 1))
        .of_nodes(|node| {
            let reason = node.flow.journal_refuses.trim_end_matches('.');
            node.when(!reason.is_empty(), Critical, format_args!("accepts no events, so senders have to wait: {reason}"))
        }),
    Condition::new("journal-slow", "Blocks wait over 1 s for the disk. Critical over 10 s")
        .remedy("Check for other programs that use the disk, and for disk errors.")
        .stage("journaled")
        .alert(Alert::ticket("TidemarkJournalSlow", Warning, 2))
        .of_nodes(|node| {
            let lag = Duration::from_millis(node.flow.journal_lag_ms);
            let problem = format!("Blocks and their acknowledgements wait {} for the disk of {}.", duration(lag), node.id);
            Some((grade(lag, SECOND, 10 * SECOND)?, problem))
        }),
    Condition::new("blocks-lost", "A journal could not read acknowledged blocks within the last hour")
        .remedy("The disk is damaged: replace it. Keep the other owners running, because they send the blocks again.")
        .stage("journaled")
        .alert(Alert::page("TidemarkBlocksLost", Critical, 0))
        .of_nodes(|node| {
            let blocks = node.last_hour.blocks_lost;
            node.when(blocks > 0, Critical, format_args!("could not read {blocks} acknowledged blocks from its journal"))
        }),
    Condition::new("journal-not-trimmed", "A bucket has been due for a flush for over 2 minutes. Critical over 10 minutes")
        .remedy("Its events are safe in the journal, but the journal grows. Check the store, and the node's log.")
        .stage("flushed")
        .alert(Alert::page("TidemarkBucketNotFlushed", Critical, 0))
        .of_nodes(|node| {
            let lag = node.since(node.flow.oldest_unflushed_s);
            Some((grade(lag, 2 * MINUTE, 10 * MINUTE)?, format!("A closed bucket has been due on {} for {}.", node.id, duration(lag))))
        }),
    Condition::new("flush-failing", "Flushes have failed in the last seconds")
        .remedy("They are retried. The node's log has the errors.")
        .stage("flushed")
        .of_nodes(|node| {
            let failures = node.recent.flush_failures.count;
            node.when(failures > 0, Warning, format_args!("has had {} failed flushes", thousands(failures)))
        }),
    Condition::new("store-failing", "Calls to the object store have failed in the last minute")
        .remedy("They are retried, and the log has the errors. No event is lost, but journals grow, and answers may lack history.")
        .alert(STORE_FAILING)
        .of_nodes(|node| {
            let failures = node.last_minute.store_failures.count;
            node.when(failures > 0, Notice, format_args!("has had {failures} failed calls to the object store"))
        }),
    Condition::new("store-away", "The object store did not answer the last request")
        .remedy("Repair the store, or its address and credentials. Nothing is lost while the journal has space.")
        .stage("flushed")
        .alert(STORE_FAILING)
        .of_nodes(|node| {
            let error = node.health.store_away.trim_end_matches('.');
            let time = duration(Duration::from_millis(node.health.store_away_ms));
            node.when(!error.is_empty(), Critical, format_args!("has had no answer from its store for {time}: {error}"))
        }),
    Condition::new("commits-behind", "A node lacks over 10 minutes of the commits that another one knows")
        .remedy("Check that it can read the store.")
        .stage("committed")
        .of_cluster(|cluster| cluster.commits_behind(10 * MINUTE)),
    Condition::new("bucket-differs", "A committed bucket differs from its events. Critical for an hour, then a warning until a restart")
        .remedy("The log names the bucket, `tidemark verify` shows the difference, and `tidemark rebuild` writes the bucket again.")
        .stage("verified")
        .alert(Alert::page("TidemarkBucketDiffers", Critical, 0))
        .of_nodes(|node| {
            let buckets = node.flow.differing_buckets;
            let severity = if node.last_hour.differing_buckets > 0 { Critical } else { Warning };
            node.when(buckets > 0, severity, format_args!("has found that {buckets} committed buckets differ from their raw events"))
        }),
    Condition::new("merge-overdue", "A merge has been due for over six hours")
        .remedy("Queries get slower meanwhile. Look in the nodes' logs for damaged files, and check that they have CPU time and memory left.")
        .alert(Alert::ticket("TidemarkMergeOverdue", Warning, 30))
        .of_cluster(|cluster| cluster.merge_overdue(6 * HOUR)),
    Condition::new("not-verified", "A commit has waited over six hours to be verified")
        .remedy("Check in the log that its raw events can be read, and that the node has CPU time left.")
        .stage("verified")
        .alert(Alert::ticket("TidemarkNotVerified", Warning, 0))
        .of_nodes(|node| {
            let lag = node.since(node.flow.oldest_unverified_s);
            node.when(lag > 6 * HOUR, Warning, format_args!("has a commit that has waited for {} to be verified", duration(lag)))
        }),
    Condition::new("destination-failing", "A destination does not accept events. Critical after a day")
        .remedy("Check the destination and its settings. Events wait in history until --keep-raw ends.")
        .stage("delivered")
        .of_nodes(|node| {
            node.destinations(|destination, lag| {
                let error = Some(&destination.error).filter(|error| !error.is_empty())?;
                let problem = format!("{} does not accept events ({error}), and lacks the last {}.", destination.name, duration(lag));
                Some((if lag > DAY { Critical } else { Warning }, problem))
            })
        }),
    Condition::new("destination-behind", "A destination lacks the events of over an hour")
        .remedy("If this does not shrink, it is too slow: use a filter, or a faster service.")
        .stage("delivered")
        .of_nodes(|node| {
            node.destinations(|destination, lag| {
                let holds = lag > HOUR && destination.error.is_empty();
                holds.then(|| (Warning, format!("{} lacks events of the last {}.", destination.name, duration(lag))))
            })
        }),
    Condition::new("destination-refuses", "A destination has refused events for good")
        .remedy("The node's log has the reasons.")
        .stage("delivered")
        .of_nodes(|node| {
            node.destinations(|destination, _| {
                let events = destination.refused_events;
                (events > 0).then(|| (Warning, format!("{} has refused {} events for good.", destination.name, thousands(events))))
            })
        }),
    Condition::new("region-behind", "A node may lack events of another region. A warning after a minute, critical after an hour")
        .remedy("Restore that region or the link to it, or wait for the copy. If the lag grows, raise --region-bandwidth there. Orders wait while it is unreachable, unless you give it up with `tidemark members --forget`.")
        .stage("exchanged")
        .alert(Alert::page("TidemarkRegionBehind", Warning, 2))
        .of_nodes(|node| {
            let verdicts = node.flow.regions.iter().filter(|region| region.is_behind).filter_map(|region| {
                let lag = Duration::from_millis(region.lag_ms);
                let buckets = (region.lacking_buckets > 0).then(|| format!(" in {} buckets", thousands(region.lacking_buckets)));
                let error = (!region.error.is_empty()).then(|| format!(" ({})", region.error));
                let details = [buckets, error].map(Option::unwrap_or_default).concat();
                let problem = format_args!("is {} behind region {}{details}, so its answers are partial", duration(lag), region.name);
                node.when(true, grade(lag, MINUTE, HOUR).unwrap_or(Notice), problem)
            });
            verdicts.max()
        }),
    Condition::new("region-given-up", "Another region is unreachable, and was given up")
        .remedy("Answers count as complete without its events. Restore it, or remove it from --region-nodes.")
        .stage("exchanged")
        .of_nodes(|node| {
            let region = node.flow.regions.iter().find(|region| region.is_given_up)?;
            node.when(true, Warning, format_args!("has given up region {}", region.name))
        }),
    Condition::new("regions-differ", "Two regions have counted different numbers of a site's events in a bucket of the last two days")
        .remedy("The coordinator's log has all differences. `tidemark compare` of both coordinators shows the events.")
        .stage("exchanged")
        .alert(Alert::ticket("TidemarkRegionsDiffer", Warning, 0))
        .of_cluster(|cluster| cluster.regions_differ()),
    Condition::new("memory-near-limit", "A node uses 90 % of `--memory-budget`")
        .remedy("Raise --memory-budget, add nodes, or use fewer dimensions. From 15/16 of the budget on, senders have to wait.")
        .alert(Alert::ticket("TidemarkMemoryFull", Warning, 10))
        .of_nodes(|node| node.near_limit("memory budget", node.health.memory_bytes, node.health.memory_budget_bytes)),
    Condition::new("edge-evicts", "An edge has evicted open visits or the ids of recent posts within the last hour")
        .remedy("Visits are split, and retries may count twice. Raise --memory-budget of the edge whose log warns.")
        .alert(Alert::ticket("TidemarkEdgeEvicts", Warning, 0))
        .of_nodes(|node| {
            let evictions = node.last_hour.evictions_at_edges;
            node.when(evictions > 0, Warning, format_args!("serves edges that had no memory for {} visits or ids of posts", thousands(evictions)))
        }),
    Condition::new("in-flight-near-limit", "A node uses 90 % of `--in-flight-bytes`")
        .remedy("Find out why acknowledgements are slow (tidemark_journal_lag_seconds, other owners), or raise --in-flight-bytes.")
        .of_nodes(|node| node.near_limit("space for unacknowledged events", node.health.in_flight_bytes, node.health.in_flight_limit_bytes)),
    Condition::new("journal-near-limit", "A node uses 90 % of `--journal-limit`")
        .remedy("Raise --journal-limit, or find out why commits do not free space.")
        .of_nodes(|node| node.near_limit("journal", node.health.journal_bytes, node.health.journal_limit_bytes)),
    Condition::new("disk-near-full", "The journal's disk has less than eight times its reserve free: 512 MiB")
        .remedy("Free space on the disk.")
        .of_nodes(|node| {
            let free = node.health.disk_free_bytes?;
            let reserve = node.health.disk_reserve_bytes;
            let problem = format_args!("has {free} bytes free on its disk, and accepts no events below {reserve}");
            node.when(free < reserve.saturating_mul(8), Warning, problem)
        }),
    Condition::new("disk-filling", "The journal's disk will be full within four hours at the rate of the last hour")
        .remedy("The journal grows while the store is unreachable, or other files fill the disk. Free space, or repair the store.")
        .alert(Alert::page("TidemarkDiskFilling", Warning, 10))
        .of_nodes(|node| {
            let usable = node.health.disk_free_bytes?.saturating_sub(node.health.disk_reserve_bytes);
            let lost = node.last_hour.disk_loss_bytes;
            let problem = format_args!("has lost {lost} bytes of free space in an hour, and has {usable} left");
            node.when(lost.saturating_mul(4) > usable, Warning, problem)
        }),
    Condition::new("partial-answers", "Over 1 % of the last minute's answers were partial. Critical if that of `doctor` about two days is")
        .remedy("Each answer names the missing shards. Start the nodes that are named, or solve their problems.")
        .alert(Alert::ticket("TidemarkAnswersPartial", Notice, 5).intermittent())
        .of_cluster(|cluster| {
            let own = cluster.last_minute.own;
            let partial = share(own.queries_partial, own.queries);
            (partial > 0.01).then(|| (Notice, format!("{} of the last minute's answers were partial.", percent(partial))))
        })
        .of_visit(|visit| {
            visit.probe(|probe| Some((Critical, format!("Answers are partial: {}.", probe.missing.as_ref()?.trim_end_matches('.')))))
        }),
    Condition::new("no-answer", "A query of `doctor` fails")
        .remedy("Look at the coordinator's log, and at its limits for queries.")
        .of_visit(|visit| match &visit.probe {
            Some(Err(error)) => vec![(String::new(), (Critical, format!("A query about the last days failed: {error}.")))],
            _ => Vec::new(),
        }),
    Condition::new("queries-failed", "Queries have failed in the last minute because of a defect")
        .remedy("The coordinator's log has the error. Report it.")
        .alert(Alert::ticket("TidemarkQueriesFailed", Warning, 0))
        .of_cluster(|cluster| {
            let failed = cluster.last_minute.own.queries_failed;
            (failed > 0).then(|| (Warning, format!("{failed} queries failed because of an internal error.")))
        }),
    Condition::new("queries-slow", "Over 1 % of the last minute's queries took longer than a second")
        .remedy("Check whether nodes lack CPU time or memory, or whether queries read a long history.")
        .alert(Alert::ticket("TidemarkQueriesSlow", Notice, 10).intermittent())
        .of_cluster(|cluster| {
            let own = cluster.last_minute.own;
            let slow = share(own.queries_slow, own.queries);
            (slow > 0.01).then(|| (Notice, format!("{} of the last minute's queries took longer than a second.", percent(slow))))
        }),
    Condition::new("watchers-refused", "A coordinator has refused live queries in the last minute")
        .remedy("Raise --max-subscriptions and --max-connections, or add a coordinator. Browsers retry by themselves.")
        .alert(Alert::ticket("TidemarkWatchersRefused", Notice, 10).intermittent())
        .of_cluster(|cluster| {
            let refused = cluster.last_minute.own.subscriptions_refused;
            (refused > 0).then(|| (Notice, format!("{refused} live queries were refused.")))
        }),
];
