//! Tests of the figures and their text.

use super::report::{FindingReport, Forecast, Report, member_of, store_of};
use super::scrape::ProcessMetrics;
use super::screen::draw;
use tidemark_proto::v1;

const NOW_S: u64 = 1_700_000_000;
const GIB: u64 = 1 << 30;

fn node(id: &str, disk_loss_bytes: u64) -> v1::Member {
    let health = v1::NodeHealth {
        memory_budget_bytes: 4 * GIB,
        journal_bytes: 1 << 20,
        disk_free_bytes: Some(11 * GIB),
        disk_reserve_bytes: GIB,
        last_hour: Some(v1::NodeFaults { disk_loss_bytes, ..v1::NodeFaults::default() }),
        ..v1::NodeHealth::default()
    };
    v1::Member {
        id: id.into(),
        role: "node".into(),
        state: "active".into(),
        version: "1.0.0".into(),
        status: Some(v1::StatusReply { health: Some(health), ..v1::StatusReply::default() }),
        ..v1::Member::default()
    }
}

fn process(members: &[&str], uptime_s: u64, store: &[(&str, u64)]) -> ProcessMetrics {
    let mut page = format!(
        "process_start_time_seconds {}.5\nprocess_cpu_seconds_total {}.0\nprocess_resident_memory_bytes {GIB}.0\n",
        NOW_S - uptime_s,
        uptime_s / 10
    );
    for id in members {
        page += &format!("tidemark_gossip_sent_total{{node=\"{id}\"}} 0\n");
        for (name, value) in store {
            page += &format!("tidemark_store_{name}{{node=\"{id}\"}} {value}\n");
        }
    }
    ProcessMetrics { page, cores: Some(0.25) }
}

fn report(members: &[v1::Member], processes: &[ProcessMetrics]) -> Report {
    Report {
        summary: "Summary.".to_owned(),
        healthy: true,
        findings: Vec::new(),
        members: members.iter().map(|member| member_of(member, members, processes, NOW_S)).collect(),
        missing: Vec::new(),
        events_per_second: Some(12.0),
        unconverted_days: 0,
        store: store_of(&members[0], &processes[0], NOW_S),
    }
}

#[test]
fn a_disk_has_no_forecast_in_the_first_hour() {
    let forecast = |lost, uptime_s| {
        let report = report(&[node("a", lost)], &[process(&["a"], uptime_s, &[])]);
        report.members[0].disk.unwrap().forecast
    };
    assert_eq!(forecast(0, 600), Forecast::Unknown);
    assert_eq!(forecast(0, 7_200), Forecast::Lasts);
    assert_eq!(forecast(GIB, 7_200), Forecast::Fills(36_000));
}

#[test]
fn a_finding_names_its_member_once() {
    for what in ["The node does not answer.", "node-7:7100 cannot write."] {
        let mut report = report(&[node("a", 0)], &[process(&["a"], 600, &[])]);
        report.findings.push(FindingReport {
            severity: "critical".to_owned(),
            condition: "node-unreachable".to_owned(),
            member: "node-7:7100".to_owned(),
            what: what.to_owned(),
        });
        assert_eq!(draw(&report, None).matches("node-7:7100").count(), 1, "{what}");
    }
}

#[test]
fn the_screen_has_costs_and_forecasts() {
    let store = [
        ("bytes", 3 * GIB),
        ("events", 100_000_000),
        ("day_bytes", 30 << 20),
        ("day_events", 1_000_000),
        ("final_bytes", 9 * GIB),
        ("disk_bytes", 20 * GIB),
        ("disk_free_bytes", 2 * GIB),
        ("full_timestamp_seconds", NOW_S + 200 * 86_400),
    ];
    let report =
        report(&[node("a", GIB), node("b", 0), node("c", 0)], &[process(&["a", "b"], 7_200, &store)]);
    let expected = "
Summary.
Healthy: no problems found.

 member  role  state   version   up   CPU  average   memory   budget  journal
─────────────────────────────────────────────────────────────────────────────
 a       node  active  1.0.0    2 h  25 %     10 %  1.0 GiB  4.0 GiB  1.0 MiB
 b       node  active  1.0.0    2 h  in a     in a     in a  4.0 GiB  1.0 MiB
 c       node  active  1.0.0      ?     ?        ?        ?  4.0 GiB  1.0 MiB

Events  12.0 a second
Store   3.0 GiB for 100,000,000 events, 32.2 bytes each
Growth  30.0 MiB a day for 1,000,000 events; levels off at 9.0 GiB as old days expire
";
    let screen = draw(&report, None);
    assert!(screen.starts_with(&expected[1..]), "{screen}");
    for line in [
        " the store   2.0 GiB  in about 200 days, at the pace of the last days",
        " a          11.0 GiB  in about 10 h, at the pace of the last hour",
        " b          11.0 GiB  never, at the pace of the last hour",
        " c          11.0 GiB  not known yet: it needs an hour since the node's start",
    ] {
        assert!(screen.contains(line), "{line} is not in\n{screen}");
    }
    let json = serde_json::to_value(&report).unwrap();
    let disk =
        serde_json::json!({ "freeBytes": 2 * GIB, "forecast": "fills", "fullInSeconds": 200 * 86_400 });
    assert_eq!(json["store"]["disk"], disk);
}

#[test]
fn a_conversion_shows_until_its_last_day() {
    let mut report = report(&[node("a", 0)], &[process(&["a"], 600, &[])]);
    assert!(!draw(&report, None).contains("converting"));
    report.unconverted_days = 3;
    assert!(draw(&report, None).contains("converting the store to the current format. Days left: 3\n"));
}

#[test]
fn an_unread_store_is_unknown_and_not_empty() {
    let mut member = node("a", 0);
    let process = process(&["a"], 60, &[("bytes", 0), ("events", 0)]);
    assert_eq!(store_of(&member, &process, NOW_S).unwrap().bytes, 0);
    member.status.as_mut().unwrap().health.as_mut().unwrap().store_away = "no reply".to_owned();
    assert_eq!(store_of(&member, &process, NOW_S), None);
}
