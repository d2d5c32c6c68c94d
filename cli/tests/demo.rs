//! Tests of the demo without a terminal: its output, and the commands that it shows.

use super::support;

use std::process::Command;
use support::{Server, tidemark};

#[test]
fn the_demo_shows_traffic_and_its_commands_work() {
    let ports = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let mut demo = Server::start(tidemark(&[&["demo", "--days", "1", "--rate", "0.1"], &ports[..]].concat()));
    demo.line_with("\"groupBy\"");
    demo.line_with("complete, newest");

    let commands = commands(demo.seen());
    assert_eq!(commands.len(), 3, "{commands:?}");
    for command in &commands {
        let output = Command::new("sh").args(["-c", command]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        assert!(text.contains("complete"), "{command}: {text}");
        assert!(
            text.contains("/news/") || text.contains("time (UTC)") || text.contains("mobile"),
            "{command}: {text}"
        );
    }
    let dashboard = demo.seen().iter().find_map(|line| line.trim().strip_prefix("Dashboard")).unwrap().trim();
    for (path, expected) in [
        ("v1/goals?site=demo.example", "Subscriptions"),
        ("v1/query?site=demo.example&groupBy=plan", "\"rows\""),
        ("v1/query?site=shop.example&from=-2d&filter=goal=Orders&groupBy=goal.step", "add_to_cart"),
        ("v1/query?site=shop.example&from=-2d&groupBy=visit_channel", "paid search"),
        ("demo/", "Most read"),
    ] {
        let output = Command::new("curl").args(["-s", &format!("{dashboard}{path}")]).output().unwrap();
        assert!(support::stdout(&output).contains(expected), "{path}: {output:?}");
    }
    let winners = [
        "query",
        "--site",
        "demo.example",
        "--where",
        "goal=Subscriptions",
        "--by",
        "visit_story.author",
        "--at",
        dashboard.trim_end_matches('/'),
    ];
    let output = support::run(&winners);
    assert!(output.status.success(), "{output:?}");
    demo.signal("INT");
    assert_eq!(demo.exit_code(), 0);
}

/// Returns the commands in the first lines, each in one line.
fn commands(lines: &[String]) -> Vec<String> {
    let after = lines.iter().skip_while(|line| !line.starts_with("Try ")).skip(1);
    let block: Vec<&str> = after.take_while(|line| line.starts_with("  ")).map(|line| line.trim()).collect();
    let text = block.join("\n").replace("\\\n", " ");
    text.lines().map(str::to_owned).collect()
}
