//! Tests each condition at its thresholds.

use crate::health::{self, CONDITIONS, CounterChange, RecentChanges};
use crate::metrics::OwnCounters;
use std::time::Duration;
use tidemark_proto::v1::Condition::{Fine, OnFire, Questionable};
use tidemark_proto::v1::{self, Severity};

const NOW_S: u32 = 1_800_000_000;

fn node(id: &str, change: impl FnOnce(&mut v1::StatusReply, &mut v1::NodeFlow)) -> v1::Member {
    let mut status = v1::StatusReply::default();
    let mut flow = v1::NodeFlow { verifies: true, ..v1::NodeFlow::default() };
    change(&mut status, &mut flow);
    status.flow = Some(flow);
    v1::Member { id: id.into(), role: "node".into(), status: Some(status), ..v1::Member::default() }
}

fn flow(members: Vec<v1::Member>) -> v1::Flow {
    let placement = Some(v1::PlacementReply { replication: 2, ..v1::PlacementReply::default() });
    v1::Flow { time_ms: i64::from(NOW_S) * 1000, members, placement, ..v1::Flow::default() }
}

fn stages(flow: &v1::Flow, recent: &RecentChanges) -> Vec<v1::Stage> {
    super::stages::stages(&v1::Flow { findings: health::judge(flow, recent, recent), ..flow.clone() }, recent)
}

fn stage_with(flow: &v1::Flow, recent: &RecentChanges, name: &str) -> v1::Stage {
    stages(flow, recent).into_iter().find(|stage| stage.name == name).unwrap()
}

fn stage(flow: &v1::Flow, name: &str) -> v1::Stage {
    stage_with(flow, &RecentChanges::default(), name)
}

/// Checks the condition of a stage of one node, and a part of its explanation.
fn check(
    name: &str,
    change: impl FnOnce(&mut v1::StatusReply, &mut v1::NodeFlow),
    condition: v1::Condition,
    says: &str,
) {
    let stage = stage(&flow(vec![node("n1", change)]), name);
    assert_eq!(stage.condition(), condition, "{name}: {}", stage.explanation);
    assert!(stage.explanation.contains(says), "{says} is not in: {}", stage.explanation);
}

fn changed(count: u64) -> CounterChange {
    CounterChange { count, per_second: count as f64 / 10.0 }
}

/// Returns recent changes with these numbers of received, rejected, duplicate and refused events.
fn recent(received: u64, rejected: u64, duplicate: u64, refused: u64) -> RecentChanges {
    RecentChanges {
        received: changed(received),
        rejected: changed(rejected),
        duplicate: changed(duplicate),
        counted: changed(received - rejected - duplicate - refused),
        ..RecentChanges::default()
    }
}

#[test]
fn each_stage_of_a_new_cluster_is_fine_and_has_an_explanation() {
    let stages = stages(&flow(vec![node("n1", |_, _| {})]), &RecentChanges::default());
    let names: Vec<&str> = stages.iter().map(|stage| &*stage.name).collect();
    let expected =
        ["received", "rejected", "duplicate", "counted", "journaled", "flushed", "committed", "verified"];
    assert_eq!(names, expected);
    for stage in &stages {
        assert_eq!(stage.condition(), Fine, "{stage:?}");
        assert!(stage.explanation.ends_with('.') && stage.explanation.len() > 20, "{stage:?}");
    }
}

#[test]
fn counts_are_sums_over_nodes_but_commits_are_the_same_on_all_nodes() {
    let member = |id: &str, events, buckets| {
        node(id, |_, flow| {
            flow.received_events = events;
            flow.committed_buckets = buckets;
            flow.rejected_events = vec![v1::StagePart { name: "too_late".into(), count: events / 10 }];
        })
    };
    let flow = flow(vec![member("n1", 100, 7), member("n2", 50, 6)]);
    let received = stage_with(&flow, &recent(30, 0, 0, 0), "received");
    assert_eq!((received.count, received.per_second, received.unit.as_str()), (150, 3.0, "events"));
    assert_eq!(
        received.parts.iter().map(|part| (&*part.name, part.count)).collect::<Vec<_>>(),
        [("n1", 100), ("n2", 50)]
    );
    assert_eq!(stage(&flow, "committed").count, 7);
    let rejected = stage(&flow, "rejected");
    assert_eq!((rejected.count, &*rejected.parts[0].name, rejected.parts[0].count), (15, "too_late", 15));
}

#[test]
fn after_a_failure_the_stages_name_the_rest_and_say_if_answers_are_complete() {
    for (ready, failed, effect) in [(8, 1, "answers are complete"), (7, 1, "only copy"), (8, 2, "only copy")]
    {
        let survivors = ["n1", "n2"].map(|id| {
            node(id, |status, flow| {
                status.shards_owned = 8;
                status.shards_ready = ready;
                flow.received_events = 100;
                flow.counted_events = 60;
                flow.duplicate_events = 10;
            })
        });
        let missing = (0..failed).map(|number| format!("f{number}")).collect();
        let flow = v1::Flow { missing, ..flow(survivors.into()) };
        let findings = health::judge(&flow, &RecentChanges::default(), &RecentChanges::default());
        assert!(findings.iter().any(|finding| finding.problem.contains(effect)), "{findings:?}");
        let received = stage(&flow, "received").explanation;
        assert!(
            received.contains("60 of them were refused") && received.contains("failed nodes"),
            "{received}"
        );
    }
}

#[test]
fn without_nodes_nothing_is_taken_in() {
    let no_nodes = stage(&flow(Vec::new()), "received");
    assert_eq!(no_nodes.condition(), OnFire);
    assert!(no_nodes.explanation.contains("Start nodes"), "{}", no_nodes.explanation);
    assert_eq!(stage(&flow(Vec::new()), "journaled").lag_ms, None);
}

#[test]
fn a_node_without_status_makes_the_received_stage_questionable() {
    let silent = v1::Member { status: None, ..node("n2", |_, _| {}) };
    let received = stage(&flow(vec![node("n1", |_, _| {}), silent]), "received");
    assert_eq!(received.condition(), Questionable);
    assert!(received.explanation.starts_with("n2 did not report"), "{}", received.explanation);
}

#[test]
fn refused_and_rejected_events_are_graded_by_their_share_of_recently_received_events() {
    let flow = flow(vec![node("n1", |_, flow| {
        flow.rejected_events = vec![v1::StagePart { name: "bad_url".into(), count: 5 }];
    })]);
    for (share, condition) in
        [(0, Fine), (10, Fine), (11, Questionable), (100, Questionable), (101, OnFire), (1000, OnFire)]
    {
        let rejected = stage_with(&flow, &recent(1000, share, 0, 0), "rejected");
        assert_eq!(rejected.condition(), condition, "{share} of 1000 rejected");
        assert_eq!(rejected.parts[0].name, "bad_url");
        let received = stage_with(&flow, &recent(1000, 0, 0, share), "received");
        assert_eq!(received.condition(), condition, "{share} of 1000 refused");
    }
    assert!(stage_with(&flow, &recent(1000, 25, 0, 0), "rejected").explanation.starts_with("2.5 %"));
}

#[test]
fn duplicates_are_questionable_only_if_they_are_the_majority() {
    let flow = flow(vec![node("n1", |_, _| {})]);
    assert_eq!(stage_with(&flow, &recent(1000, 0, 500, 0), "duplicate").condition(), Fine);
    assert_eq!(stage_with(&flow, &recent(1000, 0, 501, 0), "duplicate").condition(), Questionable);
}

#[test]
fn as_many_nodes_missing_as_a_shard_has_owners_are_on_fire_and_fewer_questionable() {
    let missing = |missing: &[&str], doubtful| {
        let member = v1::Member { doubtful, ..node("n3", |_, _| {}) };
        let missing = missing.iter().map(|&id| id.to_owned()).collect();
        stage(&v1::Flow { missing, ..flow(vec![member]) }, "counted")
    };
    assert_eq!(missing(&[], false).condition(), Fine);
    assert_eq!(missing(&["n1"], false).condition(), Questionable);
    assert_eq!(missing(&["n1", "n2"], false).condition(), OnFire);
    // A suspect node counts as missing, and only once.
    assert_eq!(missing(&["n1"], true).condition(), OnFire);
    assert_eq!(missing(&["n3"], true).condition(), Questionable);
    let both = missing(&["n1", "n2"], false).explanation;
    assert!(both.starts_with("n1 failed") && both.contains("also affects n2."), "{both}");
}

#[test]
fn a_node_that_is_not_ready_for_all_it_owns_is_questionable() {
    let unready = |status: &mut v1::StatusReply, _: &mut _| {
        (status.shards_owned, status.shards_ready, status.blocks_behind) = (20, 15, 12);
    };
    check("counted", unready, Questionable, "n1 still compares 5 shards");
    check("counted", |status, _| (status.shards_owned, status.shards_ready) = (20, 20), Fine, "events");
}

#[test]
fn a_journal_that_refuses_is_on_fire_and_one_that_lags_is_so_after_a_while() {
    check(
        "journaled",
        |_, flow| flow.journal_refuses = "the disk is full".into(),
        OnFire,
        "the disk is full",
    );
    for (ms, condition) in [(1000, Fine), (1001, Questionable), (10_000, Questionable), (10_001, OnFire)] {
        check("journaled", |_, flow| flow.journal_lag_ms = ms, condition, "");
    }
    let slow = flow(vec![node("n1", |_, _| {}), node("n2", |_, flow| flow.journal_lag_ms = 5000)]);
    let slow = stage(&slow, "journaled");
    assert_eq!(slow.lag_ms, Some(5000));
    assert!(slow.explanation.contains("5 s for the disk of n2"), "{}", slow.explanation);
}

#[test]
fn a_bucket_that_is_due_for_two_minutes_is_questionable_and_for_ten_on_fire() {
    for (seconds, condition) in
        [(0, Fine), (120, Fine), (121, Questionable), (600, Questionable), (601, OnFire)]
    {
        check("flushed", |_, flow| flow.oldest_unflushed_s = NOW_S - seconds, condition, "");
    }
    check("flushed", |_, _| {}, Fine, "none is due");
    let late = flow(vec![node("n1", |_, flow| flow.oldest_unflushed_s = NOW_S - 900)]);
    let late = stage(&late, "flushed");
    assert_eq!(late.lag_ms, Some(900_000));
    assert!(late.explanation.contains("due on n1 for 15 min"), "{}", late.explanation);
}

#[test]
fn flushes_that_failed_recently_are_questionable() {
    let mut recent = RecentChanges::default();
    recent.by_node.entry("n1".into()).or_default().flush_failures = changed(3);
    let stage = stage_with(&flow(vec![node("n1", |_, _| {})]), &recent, "flushed");
    assert_eq!(stage.condition(), Questionable);
    assert!(stage.explanation.starts_with("n1 has had 3 failed flushes"), "{}", stage.explanation);
}

#[test]
fn a_node_that_lacks_commits_of_others_is_questionable() {
    let apart = |seconds| {
        let member = |id, newest| node(id, |_, flow| flow.newest_committed_s = newest);
        stage(&flow(vec![member("n1", NOW_S), member("n2", NOW_S - seconds)]), "committed")
    };
    assert_eq!(apart(600).condition(), Fine);
    assert_eq!(apart(900).condition(), Questionable);
    assert_eq!(apart(NOW_S).condition(), Fine, "n2 has not heard of the first commit yet");
    assert!(apart(900).explanation.starts_with("n2 lacks commits"), "{}", apart(900).explanation);
}

#[test]
fn the_first_commit_after_a_quiet_hour_has_time_to_reach_the_other_nodes() {
    let members = |newest| {
        let member = |id, newest| node(id, |_, flow| flow.newest_committed_s = newest);
        vec![member("n1", newest), member("n2", NOW_S - 3_600)]
    };
    let is_behind = |before| {
        let findings = health::judge_report(&flow(members(NOW_S)), &members(before), Duration::from_secs(2));
        findings.iter().any(|finding| finding.condition == "commits-behind")
    };
    assert!(!is_behind(NOW_S - 3_600));
    assert!(is_behind(NOW_S));
}

#[test]
fn commits_lag_only_while_something_waits_to_be_committed() {
    let lag = |journal_blocks, newest| {
        let member = node("n1", |status, flow| {
            (status.journal_blocks, flow.newest_committed_s) = (journal_blocks, newest);
        });
        stage(&flow(vec![member]), "committed").lag_ms
    };
    assert_eq!(lag(1, NOW_S - 200), Some(200_000));
    assert_eq!(lag(0, NOW_S - 200), None);
    assert_eq!(lag(1, 0), None);
}

#[test]
fn a_differing_bucket_is_on_fire_regardless_of_other_findings() {
    let differs = |status: &mut v1::StatusReply, flow: &mut v1::NodeFlow| {
        let faults = v1::NodeFaults { differing_buckets: 1, ..v1::NodeFaults::default() };
        status.health.get_or_insert_default().last_hour = Some(faults);
        (flow.verified_buckets, flow.differing_buckets, flow.oldest_unverified_s) = (9, 1, 1);
    };
    check("verified", differs, OnFire, "1 committed buckets differ");
}

#[test]
fn verification_is_fine_if_no_commit_waits_for_long_or_it_is_switched_off() {
    let hours = |hours: u32| NOW_S - hours * 3600;
    check("verified", |_, _| {}, Fine, "No commit was old enough");
    check("verified", |_, flow| flow.verified_buckets = 3, Fine, "3 commits were recounted");
    check("verified", |_, flow| flow.oldest_unverified_s = hours(6), Fine, "");
    check("verified", |_, flow| flow.oldest_unverified_s = hours(7), Questionable, "waited for 7 h");
    check("verified", |_, flow| flow.verifies = false, Fine, "switched off");
    let off = flow(vec![node("n1", |_, flow| flow.verifies = false)]);
    assert_eq!(stage(&off, "verified").lag_ms, None);
}

#[test]
fn destinations_are_a_stage_that_names_the_one_in_trouble() {
    let delivery = |error: &str, hours: u32| v1::DestinationFlow {
        name: "crm".into(),
        delivered_events: 70,
        oldest_waiting_s: if hours == 0 { 0 } else { NOW_S - hours * 3600 },
        error: error.into(),
        ..v1::DestinationFlow::default()
    };
    let check = |destination: v1::DestinationFlow, condition, says: &str| {
        check("delivered", |_, flow| flow.destinations = vec![destination], condition, says);
    };
    check(delivery("", 0), Fine, "70 committed events");
    check(delivery("", 1), Fine, "");
    check(delivery("", 2), Questionable, "crm lacks events of the last 2 h");
    check(delivery("no route", 1), Questionable, "crm does not accept events (no route)");
    check(delivery("no route", 25), OnFire, "--keep-raw");
    check(v1::DestinationFlow { refused_events: 3, ..delivery("", 0) }, Questionable, "refused 3 events");
    let both = |_: &mut _, flow: &mut v1::NodeFlow| flow.destinations = vec![delivery("", 0)];
    let stage = stage(&flow(vec![node("n1", both), node("n2", both)]), "delivered");
    assert_eq!((stage.count, stage.parts.len(), stage.lag_ms), (140, 1, Some(0)));
}

#[test]
fn regions_are_a_stage_that_names_the_one_that_is_behind() {
    let behind = |minutes: u64| v1::RegionFlow {
        name: "us".into(),
        pulled_events: 70,
        lag_ms: minutes * 60_000,
        is_behind: minutes > 0,
        ..v1::RegionFlow::default()
    };
    let check = |region: v1::RegionFlow, condition, says: &str| {
        check("exchanged", |_, flow| flow.regions = vec![region], condition, says);
    };
    check(behind(0), Fine, "70 events were pulled");
    check(v1::RegionFlow { lacking_buckets: 3, ..behind(2) }, Questionable, "behind region us in 3 buckets");
    check(v1::RegionFlow { error: "no route".into(), ..behind(61) }, OnFire, "(no route)");
    check(v1::RegionFlow { is_given_up: true, ..behind(0) }, Questionable, "has given up region us");
}

/// Returns the conditions and severities that hold for a single node.
fn findings(
    health: v1::NodeHealth,
    differing_buckets: u64,
    recent: &RecentChanges,
) -> Vec<(String, Severity)> {
    let member = node("n1", |status, flow| {
        status.health = Some(v1::NodeHealth { time_ms: i64::from(NOW_S) * 1000, ..health });
        flow.differing_buckets = differing_buckets;
    });
    let findings = health::judge(&flow(vec![member]), recent, recent);
    findings.into_iter().map(|finding| (finding.condition.clone(), finding.severity())).collect()
}

#[test]
fn a_merge_is_overdue_after_six_hours_with_one_finding_for_all_nodes() {
    let recent = RecentChanges::default();
    for (due_s, expected) in [(0, 0), (NOW_S - 6 * 3600, 0), (NOW_S - 6 * 3600 - 1, 1)] {
        let nodes = ["n1", "n2"].map(|id| node(id, |_, flow| flow.oldest_unmerged_s = due_s));
        let findings = health::judge(&flow(nodes.into()), &recent, &recent);
        assert_eq!(findings.iter().filter(|finding| finding.condition == "merge-overdue").count(), expected);
    }
}

#[test]
fn faults_of_the_last_hour_are_findings_above_their_thresholds() {
    let none = v1::NodeFaults::default();
    let of_faults = |faults, differing_buckets| {
        let health = v1::NodeHealth {
            last_hour: Some(faults),
            disk_free_bytes: Some(1_000),
            disk_reserve_bytes: 100,
            ..Default::default()
        };
        findings(health, differing_buckets, &RecentChanges::default())
    };
    assert_eq!(
        of_faults(v1::NodeFaults { shard_restarts: 3, rejoins: 3, disk_loss_bytes: 225, ..none }, 0),
        []
    );
    for (faults, differing_buckets, condition, severity) in [
        (v1::NodeFaults { blocks_lost: 1, ..none }, 0, "blocks-lost", Severity::Critical),
        (v1::NodeFaults { blocks_quarantined: 1, ..none }, 0, "block-quarantined", Severity::Critical),
        (v1::NodeFaults { differing_buckets: 1, ..none }, 1, "bucket-differs", Severity::Critical),
        (none, 1, "bucket-differs", Severity::Warning),
        (v1::NodeFaults { shard_restarts: 4, ..none }, 0, "shards-restart", Severity::Warning),
        (v1::NodeFaults { evictions_at_edges: 1, ..none }, 0, "edge-evicts", Severity::Warning),
        (v1::NodeFaults { rejoins: 4, ..none }, 0, "node-flaps", Severity::Warning),
        (v1::NodeFaults { disk_loss_bytes: 226, ..none }, 0, "disk-filling", Severity::Warning),
    ] {
        assert_eq!(of_faults(faults, differing_buckets), [(condition.to_owned(), severity)]);
    }
}

#[test]
fn failed_calls_and_the_coordinators_own_counters_are_findings_above_their_thresholds() {
    let names = |recent: &RecentChanges| -> Vec<String> {
        findings(v1::NodeHealth::default(), 0, recent).into_iter().map(|(name, _)| name).collect()
    };
    let of_own = |own| names(&RecentChanges { own, ..RecentChanges::default() });
    let fine = OwnCounters {
        posts: 100,
        posts_unavailable: 1,
        queries: 100,
        queries_partial: 1,
        queries_slow: 1,
        ..Default::default()
    };
    assert_eq!(of_own(fine), [""; 0]);
    assert_eq!(of_own(OwnCounters { posts_unavailable: 2, ..fine }), ["posts-unavailable"]);
    assert_eq!(of_own(OwnCounters { queries_partial: 2, ..fine }), ["partial-answers"]);
    assert_eq!(of_own(OwnCounters { queries_slow: 2, ..fine }), ["queries-slow"]);
    assert_eq!(of_own(OwnCounters { queries_failed: 1, ..fine }), ["queries-failed"]);
    assert_eq!(of_own(OwnCounters { subscriptions_refused: 1, ..fine }), ["watchers-refused"]);
    let of_failures = |of_peers, of_store| {
        let mut recent = RecentChanges::default();
        let node = recent.by_node.entry("n1".into()).or_default();
        node.peer_failures = changed(of_peers);
        node.store_failures = changed(of_store);
        names(&recent)
    };
    assert_eq!(of_failures(1, 0), [""; 0]);
    assert_eq!(of_failures(2, 1), ["peers-fail", "store-failing"]);
}

#[test]
fn each_condition_has_its_own_name_a_remedy_and_a_stage_that_exists() {
    let with_all_stages = node("n1", |_, flow| {
        flow.destinations = vec![v1::DestinationFlow::default()];
        flow.regions = vec![v1::RegionFlow::default()];
    });
    let stages = stages(&flow(vec![with_all_stages]), &RecentChanges::default());
    for condition in CONDITIONS {
        assert_eq!(CONDITIONS.iter().filter(|other| other.name == condition.name).count(), 1);
        assert!(condition.remedy.ends_with('.'), "{}", condition.name);
        assert!(
            condition.stage.is_empty() || stages.iter().any(|stage| stage.name == condition.stage),
            "{}",
            condition.name
        );
        assert!(condition.alert.is_none() || !condition.needs_visit(), "{} has no metric", condition.name);
    }
}

#[test]
fn a_clock_is_apart_beyond_four_seconds_in_either_direction() {
    let is_apart = |ahead_ms: i64| {
        let health =
            v1::NodeHealth { time_ms: i64::from(NOW_S) * 1000 + ahead_ms, ..v1::NodeHealth::default() };
        let report = flow(vec![node("n1", |status, _| status.health = Some(health))]);
        let recent = RecentChanges::default();
        health::judge(&report, &recent, &recent).iter().any(|finding| finding.condition == "clocks-apart")
    };
    assert_eq!([-4_001, -4_000, 4_000, 4_001].map(is_apart), [true, false, false, true]);
}

#[test]
fn the_certificate_of_a_node_is_a_finding_in_its_last_fourteen_days() {
    let is_ending = |days: Option<i64>| {
        let certificate_ends_ms = days.map(|days| (i64::from(NOW_S) + days * 86_400) * 1000);
        let health = v1::NodeHealth { certificate_ends_ms, ..v1::NodeHealth::default() };
        let report = flow(vec![node("n1", |status, _| status.health = Some(health))]);
        let recent = RecentChanges::default();
        health::judge(&report, &recent, &recent).iter().any(|finding| finding.condition == "certificate-ends")
    };
    assert_eq!([None, Some(14), Some(13)].map(is_ending), [false, false, true]);
}

#[test]
fn a_silent_edge_is_a_finding_unless_it_has_stopped_cleanly_beside_another() {
    let edge = |id: u64, is_silent, has_stopped, spooled_events| v1::EdgeStatus {
        id,
        address: format!("e{id}:8200"),
        report: Some(v1::EdgeReport { has_stopped, spooled_events, ..v1::EdgeReport::default() }),
        report_age_ms: if is_silent { 20_000 } else { 0 },
        is_silent,
    };
    let running = edge(1, false, false, 5);
    let failed = edge(2, true, false, 0);
    let stopped = edge(3, true, true, 0);
    let mut full = running.clone();
    full.report.get_or_insert_default().is_spool_full = true;
    for (edges, condition, explanation) in [
        (vec![running.clone(), stopped.clone()], Fine, ""),
        (vec![edge(1, true, false, 0), running.clone()], Fine, ""),
        (
            vec![running.clone(), failed.clone()],
            Questionable,
            "The edge at e2:8200 has been silent for 20 s. Start",
        ),
        (
            vec![running, edge(3, true, true, 7)],
            Questionable,
            "stopped for 20 s. Events on disk at the last report: 7.",
        ),
        (vec![stopped], Questionable, "stopped for 20 s. No other edge reports."),
        (vec![failed], OnFire, "silent for 20 s. No other edge reports."),
        (vec![full], OnFire, "has a full spool"),
    ] {
        let report = flow(vec![node("n1", |status, _| status.edges = edges)]);
        let stage = stage_with(&report, &RecentChanges::default(), "received");
        assert!(stage.condition() == condition && stage.explanation.contains(explanation), "{stage:?}");
    }
}
