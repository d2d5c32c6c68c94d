//! Tests of each check: a change that it reports, and one that it does not.

use super::findings;
use super::gather::{CoordinatorReport, Failure, NodeReport, Observation, names};
use super::member_certificates::MemberCertificate;
use super::report;
use crate::commands::serve::VERSION;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::Severity::{self, Critical, Notice, Warning};
use tidemark_proto::v1::{self, Finding};

const NOW_MS: i64 = 1_700_000_000_000;
const NOW_S: u32 = 1_700_000_000;

fn node(id: &str) -> v1::Member {
    let health = v1::NodeHealth {
        time_ms: NOW_MS,
        memory_bytes: 50,
        memory_budget_bytes: 100,
        in_flight_limit_bytes: 100,
        journal_bytes: 10,
        journal_limit_bytes: 100,
        disk_free_bytes: Some(1000),
        disk_reserve_bytes: 100,
        shard_count: 2,
        replication: 2,
        ..v1::NodeHealth::default()
    };
    let status = v1::StatusReply {
        shards_owned: 2,
        shards_ready: 2,
        flow: Some(v1::NodeFlow::default()),
        health: Some(health),
        ..v1::StatusReply::default()
    };
    v1::Member {
        id: id.into(),
        address: format!("{id}:7100"),
        role: "node".into(),
        state: "active".into(),
        version: "0.0.1".into(),
        status: Some(status),
        ..v1::Member::default()
    }
}

fn health(observed: &mut Observation) -> &mut v1::NodeHealth {
    status(observed).health.as_mut().unwrap()
}

fn status(observed: &mut Observation) -> &mut v1::StatusReply {
    member(observed).status.as_mut().unwrap()
}

fn member(observed: &mut Observation) -> &mut v1::Member {
    &mut observed.node.as_mut().unwrap().after.members[0]
}

fn report_of(observed: &mut Observation) -> &mut v1::Flow {
    observed.coordinators[0].report.as_mut().unwrap()
}

fn facts(observed: &mut Observation) -> &mut v1::Facts {
    &mut observed.answer.as_mut().unwrap().as_mut().unwrap().0
}

/// Returns two nodes and a coordinator without problems.
fn healthy() -> Observation {
    let coordinator = v1::Member {
        id: "front".into(),
        address: "front:8100".into(),
        role: "coordinator".into(),
        state: "active".into(),
        version: "0.0.1".into(),
        ..v1::Member::default()
    };
    let members = vec![node("a"), node("b"), coordinator];
    let owners = v1::Owners { writers: vec![0, 1], settled: 2 };
    let placement = v1::PlacementReply {
        shard_count: 2,
        replication: 2,
        nodes: members[..2].to_vec(),
        owners: vec![owners; 2],
        ..v1::PlacementReply::default()
    };
    let reply = v1::MembersReply { members: members.clone(), missing: Vec::new() };
    let stage = v1::Stage { name: "counted".into(), ..v1::Stage::default() };
    let flow = v1::Flow {
        time_ms: NOW_MS,
        stages: vec![v1::Stage { condition: v1::Condition::Fine.into(), ..stage }],
        members: members.clone(),
        placement: Some(placement.clone()),
        ..v1::Flow::default()
    };
    Observation {
        now: EventTime::from_unix_ms(NOW_MS),
        watched_for: Duration::from_secs(6),
        to: "http://a:7100".into(),
        node: Ok(NodeReport {
            before: reply.clone(),
            after: reply,
            placement,
            local_time_ms: NOW_MS,
            uncertainty: Duration::from_millis(10),
        }),
        views: vec![("b".into(), names(&members))],
        coordinators: vec![CoordinatorReport { name: "front".into(), report: Ok(flow) }],
        answer: Some(Ok((v1::Facts { complete: true, late: 50, rejected: 5, ..v1::Facts::default() }, 1000))),
        certificates: vec![MemberCertificate {
            subject: "a".into(),
            not_after: EventTime::from_unix_ms(NOW_MS).plus(Duration::from_secs(15 * 86_400)),
        }],
    }
}

/// Returns all findings, after the coordinator has judged the members if it answers.
fn judge(observed: &mut Observation) -> Vec<Finding> {
    let about_members = findings::judge_members(observed);
    if let Some(report) = observed.coordinators.iter_mut().find_map(|seen| seen.report.as_mut().ok()) {
        report.findings = about_members;
    }
    findings::all(observed)
}

/// Returns the findings after `change` to a healthy cluster.
fn found(change: impl FnOnce(&mut Observation)) -> Vec<(Severity, String, String)> {
    let mut observed = healthy();
    change(&mut observed);
    let findings = judge(&mut observed);
    for Finding { problem, remedy, .. } in &findings {
        assert!(problem.ends_with('.') && !remedy.is_empty(), "{problem:?} {remedy:?}");
    }
    findings
        .iter()
        .map(|finding| (finding.severity(), finding.condition.clone(), report::subject(finding).to_owned()))
        .collect()
}

fn is_found(severity: Severity, check: &'static str, subject: &str, change: impl FnOnce(&mut Observation)) {
    assert_eq!(found(change), [(severity, check.to_owned(), subject.to_owned())]);
}

#[test]
fn nothing_is_found_in_a_healthy_cluster() {
    assert_eq!(found(|_| {}), []);
    let observed = healthy();
    assert_eq!(
        report::text(&observed, &[]),
        "2 nodes, 1 coordinator, 2 shards, 2 owners each.\nHealthy: no problems found.\n"
    );
}

#[test]
fn absent_members_are_found() {
    is_found(Warning, "node-missing", "c", |observed| {
        observed.node.as_mut().unwrap().after.missing = vec!["c".into()]
    });
    // Both owners of a shard may be away.
    let only_copy = found(|observed| {
        observed.node.as_mut().unwrap().after.missing = vec!["c".into(), "d".into()];
    });
    assert!(only_copy.contains(&(Critical, "node-missing".to_owned(), "c".to_owned())), "{only_copy:?}");
    is_found(Warning, "node-slow", "a", |observed| member(observed).status = None);
    is_found(Warning, "node-not-active", "a", |observed| member(observed).state = "joining".into());
    let silent = found(|observed| {
        member(observed).doubtful = true;
        report_of(observed).members[0].doubtful = true;
        observed.views.clear();
    });
    let checks: Vec<&str> = silent.iter().map(|(_, check, _)| check.as_str()).collect();
    assert_eq!(checks, ["owners-too-few", "member-silent"]);
    let findings = found(|observed| observed.node = Err("connection refused".into()));
    assert_eq!(findings, [(Critical, "node-unreachable".to_owned(), "http://a:7100".to_owned())]);
}

#[test]
fn disagreement_between_members_is_found() {
    is_found(Warning, "versions-differ", "cluster", |observed| member(observed).version = VERSION.into());
    is_found(Critical, "settings-differ", "cluster", |observed| health(observed).shard_count = 4);
    is_found(Critical, "settings-differ", "cluster", |observed| {
        observed.node.as_mut().unwrap().placement.shard_count = 4;
    });
    is_found(Warning, "views-differ", "b", |observed| _ = observed.views[0].1.remove("a"));
    is_found(Critical, "coordinator-sees-others", "front", |observed| report_of(observed).members.clear());
    is_found(Critical, "coordinator-unreachable", "front", |observed| {
        observed.coordinators[0].report = Err("refused".into())
    });
    for (reason, is_bad) in [("seal", true), ("facts", true), ("version", true), ("replay", false)] {
        let part = |count| vec![v1::StagePart { name: reason.into(), count }];
        let findings = found(|observed| {
            health(observed).gossip_dropped = part(5);
            let before = &mut observed.node.as_mut().unwrap().before.members[0];
            before.status.as_mut().unwrap().health.as_mut().unwrap().gossip_dropped = part(4);
        });
        assert_eq!(!findings.is_empty(), is_bad, "{reason}: {findings:?}");
    }
    // Datagrams that were dropped before the observation are no finding.
    let part = vec![v1::StagePart { name: "seal".into(), count: 5 }];
    assert_eq!(
        found(|observed| {
            health(observed).gossip_dropped = part.clone();
            let before = &mut observed.node.as_mut().unwrap().before.members[0];
            before.status.as_mut().unwrap().health.as_mut().unwrap().gossip_dropped = part;
        }),
        []
    );
}

#[test]
fn shards_without_their_owners_are_found() {
    is_found(Warning, "replication-not-met", "cluster", |observed| {
        observed.node.as_mut().unwrap().placement.owners[0].settled = 1;
    });
    is_found(Critical, "owners-too-few", "cluster", |observed| {
        let report = observed.node.as_mut().unwrap();
        report.after.members.remove(1);
        for owners in &mut report.placement.owners {
            owners.writers.truncate(1);
        }
        report_of(observed).members.remove(1);
        observed.views.clear();
    });
}

#[test]
fn a_node_that_is_alone_on_purpose_needs_no_other_owners() {
    let alone = |observed: &mut Observation| {
        let report = observed.node.as_mut().unwrap();
        report.after.members.truncate(1);
        for owners in &mut report.placement.owners {
            owners.writers.truncate(1);
        }
        report_of(observed).members.truncate(1);
        observed.views.clear();
    };
    assert_eq!(found(alone), []);
    let mut single = healthy();
    alone(&mut single);
    assert!(report::text(&single, &[]).starts_with("1 node, 1 coordinator, 2 shards, 1 owner each."));
}

#[test]
fn shards_that_do_not_answer_are_found() {
    is_found(Critical, "shards-down", "a", |observed| health(observed).shards_down = 1);
    is_found(Warning, "shards-not-ready", "a", |observed| status(observed).shards_ready = 1);
    is_found(Warning, "recovering", "a", |observed| {
        health(observed).recovering = true;
        status(observed).shards_ready = 0;
    });
}

#[test]
fn a_journal_that_is_full_or_not_trimmed_is_found() {
    is_found(Critical, "journal-full", "a", |observed| {
        status(observed).flow.as_mut().unwrap().journal_refuses = "the journal's disk is full".into();
    });
    is_found(Warning, "journal-near-limit", "a", |observed| health(observed).journal_bytes = 90);
    let due = |observed: &mut Observation, seconds: u32| {
        // An import has old buckets, which says nothing about flushing.
        status(observed).oldest_uncommitted_s = NOW_S - 86_400;
        status(observed).flow.as_mut().unwrap().oldest_unflushed_s = NOW_S - seconds;
    };
    assert_eq!(found(|observed| due(observed, 120)), []);
    is_found(Warning, "journal-not-trimmed", "a", |observed| due(observed, 121));
    is_found(Critical, "journal-not-trimmed", "a", |observed| due(observed, 601));
}

#[test]
fn limits_are_found_when_they_are_near_and_only_then() {
    is_found(Critical, "store-away", "a", |observed| health(observed).store_away = "timed out".into());
    is_found(Warning, "memory-near-limit", "a", |observed| health(observed).memory_bytes = 90);
    is_found(Warning, "in-flight-near-limit", "a", |observed| health(observed).in_flight_bytes = 90);
    is_found(Warning, "disk-near-full", "a", |observed| health(observed).disk_free_bytes = Some(799));
    for change in [
        |observed: &mut Observation| health(observed).memory_bytes = 89,
        |observed: &mut Observation| health(observed).in_flight_bytes = 89,
        |observed: &mut Observation| health(observed).disk_free_bytes = Some(800),
        |observed: &mut Observation| health(observed).disk_free_bytes = None,
        |observed: &mut Observation| {
            health(observed).journal_bytes = 1_000_000;
            health(observed).journal_limit_bytes = 0;
        },
    ] {
        assert_eq!(found(change), []);
    }
}

#[test]
fn clocks_are_compared_within_the_uncertainty_of_the_request() {
    is_found(Warning, "clocks-apart", "a", |observed| health(observed).time_ms += 2011);
    is_found(Warning, "clocks-apart", "a", |observed| health(observed).time_ms -= 3_600_000);
    assert_eq!(found(|observed| health(observed).time_ms += 2010), []);
}

#[test]
fn incomplete_answers_and_lost_events_are_found() {
    is_found(Critical, "partial-answers", "cluster", |observed| facts(observed).complete = false);
    is_found(Critical, "no-answer", "cluster", |observed| {
        observed.answer = Some(Err("too many queries".into()))
    });
    is_found(Warning, "events-rejected", "cluster", |observed| facts(observed).rejected = 20);
    is_found(Notice, "events-late", "cluster", |observed| facts(observed).late = 100);
    is_found(Warning, "names-ignored", "cluster", |observed| facts(observed).ignored = vec!["author".into()]);
}

#[test]
fn late_events_of_an_import_leave_the_cluster_healthy() {
    let mut observed = healthy();
    facts(&mut observed).late = 1_460;
    let findings = judge(&mut observed);
    let text = report::text(&observed, &findings);
    assert!(text.contains("Healthy") && text.contains("NOTICE events-late") && !text.contains('%'), "{text}");
    let json: serde_json::Value = serde_json::from_str(&report::json(&observed, &findings)).unwrap();
    assert_eq!((&json["healthy"], &json["notices"][0]["check"]), (&true.into(), &"events-late".into()));
}

#[test]
fn the_findings_of_a_coordinator_are_shown_as_they_are_and_name_their_stage_in_json() {
    let mut observed = healthy();
    health(&mut observed).shards_down = 1;
    let slow = Finding {
        condition: "journal-slow".into(),
        severity: Warning.into(),
        member: "b".into(),
        stage: "journaled".into(),
        ..Finding::default()
    };
    report_of(&mut observed).findings = vec![slow.clone()];
    let findings = findings::all(&observed);
    assert_eq!(findings, [slow]);
    let json: serde_json::Value = serde_json::from_str(&report::json(&observed, &findings)).unwrap();
    let shown = ["check", "subject", "condition", "member"].map(|field| &json["findings"][0][field]);
    assert_eq!(shown, ["way-of-events", "journaled", "journal-slow", "b"]);
}

#[test]
fn a_token_without_a_scope_is_not_an_unreachable_member() {
    let denied = || Failure { message: "the token lacks the scope query".into(), is_denied: true };
    is_found(Critical, "token-refused", "front", |observed| observed.coordinators[0].report = Err(denied()));
    is_found(Critical, "token-refused", "front", |observed| observed.answer = Some(Err(denied())));
    is_found(Critical, "token-refused", "http://a:7100", |observed| observed.node = Err(denied()));
}

#[test]
fn a_few_events_of_a_first_try_are_no_finding() {
    let facts = v1::Facts { complete: true, late: 1, rejected: 1, ..v1::Facts::default() };
    assert_eq!(found(|observed| observed.answer = Some(Ok((facts, 4)))), []);
}

#[test]
fn certificates_are_found_two_weeks_before_their_end_and_after_it() {
    let ends = |observed: &mut Observation, left_s: i64| {
        observed.certificates[0].not_after = EventTime::from_unix_ms(NOW_MS + left_s * 1000);
    };
    is_found(Warning, "certificate-ends", "a", |observed| ends(observed, 13 * 86_400));
    is_found(Critical, "certificate-ended", "a", |observed| ends(observed, -1));
    assert_eq!(found(|observed| ends(observed, 15 * 86_400)), []);
}

#[test]
fn the_most_severe_finding_comes_first_in_text_and_json() {
    let mut observed = healthy();
    health(&mut observed).memory_bytes = 100;
    health(&mut observed).shards_down = 1;
    let findings = judge(&mut observed);
    let text = report::text(&observed, &findings);
    let critical = text.find("CRITICAL shards-down: a\n").unwrap();
    assert!(critical < text.find("WARNING memory-near-limit: a\n").unwrap(), "{text}");
    assert_eq!(text.matches("To do: ").count(), 2);
    let json: serde_json::Value = serde_json::from_str(&report::json(&observed, &findings)).unwrap();
    assert_eq!((&json["healthy"], json["members"].as_array().unwrap().len()), (&false.into(), 3));
    assert_eq!(json["findings"][0]["check"], "shards-down");
    assert_eq!(json["findings"][1]["severity"], "warning");
}
