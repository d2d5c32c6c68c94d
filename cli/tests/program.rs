//! Tests of the program from outside: a node with a coordinator, a replay, queries, and exit codes.

use super::support;

use std::io::Write as _;
use std::time::{Duration, Instant};
use support::{Server, run, stderr, stdout, tidemark};

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/sample-combined.log");

/// Starts a single node, and returns the addresses of the node and its coordinator.
fn single(flags: &[&str]) -> (Server, String, String) {
    let mut command = tidemark(&["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    command.args(flags);
    let mut server = Server::start(command);
    let node = server.value("the node serves", "address");
    let coordinator = server.value("coordinator is listening", "address");
    (server, node, coordinator)
}

#[test]
fn a_replayed_log_gives_the_numbers_of_an_independent_count() {
    let (mut server, node, coordinator) = single(&["--accept-late", "20years"]);
    let report =
        stdout(&run(&["replay", SAMPLE, "--site", "example.com", "--keep-time", "--node", &node, "--json"]));
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    let expected = std::fs::read_to_string(SAMPLE.replace(".log", ".answers.json")).unwrap();
    let expected: serde_json::Value = serde_json::from_str(&expected).unwrap();
    assert_eq!(report["lines"], expected["totals"]["lines"]);
    assert_eq!(report["accepted"], expected["totals"]["hits"]);

    let query = [
        "query",
        "--site",
        "example.com",
        "--at",
        &coordinator,
        "--by",
        "url",
        "--measure",
        "requests",
        "--top",
        "1",
        "--json",
        "--from",
        "2024-03-01T00:00:00Z",
        "--to",
        "2024-04-01T00:00:00Z",
    ];
    let answer = stdout(&run(&query));
    assert!(
        answer.starts_with(r#"{"columns":["url","requests"],"rows":[["/","#),
        "as POST /v1/query has it: {answer}"
    );
    let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
    assert_eq!(answer["rows"][0], expected["top_paths"][0]);
    assert_eq!(answer["facts"]["complete"], true);

    let table = stdout(&run(&query[..query.len() - 5]));
    assert!(table.contains("No events match."), "{table}");

    server.signal("TERM");
    assert_eq!(server.exit_code(), 0);
}

#[test]
fn events_that_are_too_old_for_the_node_come_with_a_hint() {
    let (_server, node, _) = single(&[]);
    let output = run(&["replay", SAMPLE, "--site", "example.com", "--keep-time", "--node", &node]);
    assert!(stdout(&output).contains("too_late"), "{}", stdout(&output));
    assert!(stderr(&output).contains("--accept-late"), "{}", stderr(&output));
}

#[test]
fn members_are_listed_with_their_shards() {
    let (_server, node, coordinator) = single(&["--id", "n1", "--shards", "16"]);
    let text = stdout(&run(&["members", "--node", &node]));
    assert!(text.contains("n1") && text.contains("16") && text.contains("1 member\n"), "{text}");
    let text = stdout(&run(&["placement", "--node", &node]));
    assert!(text.contains("n1 owns 16 shards, 16 of them as the first owner"), "{text}");
    let output = run(&["members", "--node", &coordinator]);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("a coordinator is not a node"), "{}", stderr(&output));
}

#[test]
fn a_node_that_is_drained_stops_and_ends_with_0() {
    let (mut server, node, _) = single(&["--id", "n1"]);
    let text = stdout(&run(&["drain", "--node", &node]));
    assert!(text.contains("hands over its uncommitted events"), "{text}");
    assert_eq!(server.exit_code(), 0);
}

#[test]
fn a_member_with_another_number_of_shards_is_refused_and_both_log_it() {
    let store = tempfile::tempdir().unwrap();
    let folder = |name: &str| store.path().join(name).to_str().unwrap().to_owned();
    let shared = folder("history");
    let first = folder("a");
    let second = folder("b");
    let (mut server, node, _) =
        single(&["--id", "a", "--shards", "16", "--store", &shared, "--data", &first]);
    let seed = node.trim_start_matches("http://");
    let flags = ["node", "--id", "b", "--listen", "127.0.0.1:0", "--shards", "32", "--seeds", seed];
    let output = run(&[&flags[..], &["--store", &folder("other"), "--data", &second]].concat());
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    let said = stderr(&output);
    assert!(said.contains("16") && said.contains("32") && said.contains("shards"), "{said}");
    let line = server.line_with("refused");
    assert!(line.contains("16") && line.contains("32"), "{line}");
}

#[test]
fn an_invalid_query_exits_with_2_and_a_missing_server_with_1_and_each_names_a_remedy() {
    let (_server, _, coordinator) = single(&[]);
    for (flags, hint) in [
        (&["--measure", "sales"][..], "--measure: \"sales\" is not a measure: give one of views"),
        (&["--by", "planet"][..], "--by: "),
        (&["--where", "planet=mars"][..], "--where: "),
        (&["--top", "10001"][..], "--top: "),
        (&["--from", "tuesday"][..], "--from: \"tuesday\" is not a time"),
    ] {
        let output = run(&[&["query", "--site", "example.com", "--at", &coordinator], flags].concat());
        assert_eq!(output.status.code(), Some(2), "{flags:?}");
        let message = stderr(&output);
        assert!(message.starts_with("error: ") && message.contains(hint), "{flags:?}: {message}");
        assert_eq!(message.lines().count(), 1, "{message}");
    }
    for (arguments, hint) in [
        (&["query", "--site", "s.de", "--at", "127.0.0.1:1"][..], "tidemark demo"),
        (&["members", "--node", "127.0.0.1:1"][..], "--node"),
        (&["receipt", "--site", "s.de", "--since", "1h", "--node", "127.0.0.1:1"][..], "--node"),
        (&["replay", SAMPLE, "--site", "s.de", "--node", "127.0.0.1:1"][..], "--node"),
        (&["replay", "/no/such.log", "--site", "s.de"][..], "/no/such.log"),
    ] {
        let output = run(arguments);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}");
        let message = stderr(&output);
        assert!(message.starts_with("error: ") && message.contains(hint), "{message}");
    }
}

#[test]
fn a_port_that_is_taken_is_an_error_that_names_the_flag() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    let output = run(&["node", "--listen", &taken]);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("choose another address with --listen"), "{}", stderr(&output));
    let output = run(&["node", "--single", "--listen", "127.0.0.1:0", "--http", &taken]);
    assert!(stderr(&output).contains("choose another address with --http"), "{}", stderr(&output));
}

#[test]
fn ctrl_c_stops_a_node_within_seconds() {
    let (mut server, ..) = single(&[]);
    let asked = Instant::now();
    server.signal("INT");
    assert_eq!(server.exit_code(), 0);
    assert!(asked.elapsed() < Duration::from_secs(8), "{:?}", asked.elapsed());
}

#[test]
fn a_second_ctrl_c_does_not_wait_for_running_requests() {
    // An incomplete request keeps running.
    let (mut server, node, _) = single(&[]);
    let mut half = std::net::TcpStream::connect(node.trim_start_matches("http://")).unwrap();
    half.write_all(b"GET /metrics HTTP/1.1\r\n").unwrap();
    server.signal("INT");
    server.line_with("stopping");
    server.signal("INT");
    assert_eq!(server.exit_code(), 130);
}

#[test]
fn an_open_stream_does_not_keep_a_node_from_stopping() {
    let (mut server, node, coordinator) = single(&[]);
    // A replay at the original speed keeps its stream open for hours.
    let _replay = Server::start(tidemark(&[
        "replay",
        SAMPLE,
        "--site",
        "example.com",
        "--node",
        &node,
        "--speed",
        "1",
    ]));
    let deadline = Instant::now() + Duration::from_secs(20);
    let question = ["query", "--site", "example.com", "--since", "7d", "--at", &coordinator, "--json"];
    while stdout(&run(&question)).contains("\"rows\":[]") {
        assert!(Instant::now() < deadline, "the replay sends nothing");
    }
    server.signal("INT");
    assert_eq!(server.exit_code(), 0);
}

/// The settings are a symbol of the library that no Rust code uses, so a linker could drop it.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[test]
fn the_allocator_of_the_program_has_its_settings() {
    let output = tidemark(&["--version"]).env("_RJEM_MALLOC_CONF", "confirm_conf:true").output().unwrap();
    let log = stderr(&output);
    // jemalloc ignores the settings that it has dropped, and confirms the others.
    let given = log.lines().find(|line| line.contains("dirty_decay_ms:1000")).expect(&log);
    for setting in given.rsplit('"').nth(1).unwrap().split(',') {
        assert!(log.contains(&format!("Set conf value: {setting}")), "{setting}: {log}");
    }
}
