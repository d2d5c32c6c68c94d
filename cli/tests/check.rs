//! Tests of `tidemark check` with a real node and a real edge.
#![allow(clippy::unwrap_used, reason = "a missing value is a failed test")]

use super::support::{Node, Server, run, stderr, stdout, tidemark};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

const FIREFOX: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";

struct World {
    node: Node,
    edge: String,
    edge_server: Server,
    _spool: tempfile::TempDir,
}

impl World {
    fn start(sites: &str) -> Self {
        Self::start_with(sites, &[])
    }

    fn start_with(sites: &str, edge_flags: &[&str]) -> Self {
        let node = Node::start(&["--shards", "2"]);
        let spool = tempfile::tempdir().unwrap();
        let folder = spool.path().to_str().unwrap();
        let flags =
            ["edge", "--listen", "127.0.0.1:0", "--to", &node.address, "--sites", sites, "--spool", folder];
        let mut server = Server::start(tidemark(&[&flags[..], edge_flags].concat()));
        let edge = server.value("the edge is listening", "address");
        let deadline = Instant::now() + Duration::from_secs(60);
        while !request(&edge, "GET /readyz", "", "").starts_with("HTTP/1.1 200") {
            assert!(Instant::now() < deadline, "the edge is not ready");
            thread::sleep(Duration::from_millis(20));
        }
        Self { node, edge, edge_server: server, _spool: spool }
    }

    /// Posts a view as the tracker of a page does.
    fn view(&self, site: &str, origin: &str, path: &str) {
        let event = json!({
            "kind": "view", "url": format!("{origin}{path}"), "referrer": "https://www.google.com/",
            "dimensions": { "title": "Ferry" }, "values": { "load_ms": 120 },
        });
        let headers = format!("origin: {origin}\r\nuser-agent: {FIREFOX}\r\n");
        request(
            &self.edge,
            "POST /v1/collect",
            &headers,
            &json!({ "site": site, "events": [event] }).to_string(),
        );
    }

    /// Returns the exit code, the verdict and the names of the findings of a check that does not wait.
    fn check(&self, flags: &[&str]) -> (i32, String, Vec<String>) {
        let output =
            run(&[&["check", "--at", &self.node.coordinator, "--for", "0s", "--json"], flags].concat());
        let report: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", stderr(&output)));
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let names = report["findings"].as_array().unwrap().iter().map(|finding| text(&finding["name"]));
        (output.status.code().unwrap(), text(&report["verdict"]), names.collect())
    }
}

fn request(address: &str, start: &str, headers: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    let length = body.len();
    write!(
        stream,
        "{start} HTTP/1.1\r\nhost: localhost\r\n{headers}content-length: {length}\r\nconnection: close\r\n\r\n{body}"
    )
    .unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).unwrap();
    reply
}

#[test]
fn a_check_shows_events_as_they_arrive_and_ends_in_a_verdict() {
    let world = World::start("example.com");
    assert_eq!(world.check(&["example.com"]), (1, "waiting".to_owned(), Vec::new()));

    let mut check =
        Server::start(tidemark(&["check", "example.com", "--at", &world.node.coordinator, "--for", "5min"]));
    check.line_with("Watching example.com");
    world.view("example.com", "https://www.example.com", "/ferry?utm_campaign=spring");
    let line = check.line_with("/ferry");
    assert!(line.contains("starts a visit · source Google (search)"), "{line}");
    check.line_with("campaign=spring");
    let output = run(&["check", "www.example.com", "--at", &world.node.coordinator, "--for", "0s"]);
    assert!(stdout(&output).ends_with("All is well: example.com is counted right.\n"), "{}", stdout(&output));

    world.view("example.com", "https://m.example.org", "/mobile");
    world.view("exampel.com", "https://example.com", "/typo");
    check.line_with("https://m.example.org/mobile · the edge does not accept this origin");
    check.line_with("https://example.com/typo · the edge does not have the site");
    check.signal("INT");
    check.line_with("add example.com=https://m.example.org to --sites");
    check.line_with("example.com is not counted right: 1 problem.");
    assert_eq!(check.exit_code(), 1);
    assert_eq!(world.check(&["example.com", "--url", "/ferry"]), (0, "ok".to_owned(), Vec::new()));
    assert_eq!(world.check(&["example.com", "--since", "0s"]).1, "waiting");

    let output = run(&["check", "example.com", "--at", &world.node.coordinator, "--since", "2d"]);
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    let output = run(&["check", "example.com", "--at", &world.node.address]);
    assert!(stderr(&output).contains("give the address of a coordinator"), "{}", stderr(&output));
}

#[test]
fn a_kind_that_a_goal_counts_gets_no_notice() {
    let world = World::start("example.com");
    let event = json!({ "site": "example.com", "url": "/", "kind": "subscribe", "visitor": "ann" });
    request(&world.node.coordinator, "POST /v1/events", "", &event.to_string());
    assert_eq!(world.check(&["example.com"]).2, ["unknown-kind"]);

    let goal = json!({ "name": "Subscriptions", "kind": "subscribe" });
    let reply = request(&world.node.coordinator, "POST /v1/goals?site=example.com", "", &goal.to_string());
    assert!(world.check(&["example.com"]).2.is_empty(), "{reply}");
}

#[test]
fn the_edge_of_a_page_tells_what_it_would_turn_away() {
    let pages = TcpListener::bind("127.0.0.1:0").unwrap();
    let origin = format!("http://{}", pages.local_addr().unwrap());
    let world = World::start_with(&format!("a.example={origin},b.example"), &["--trusted-proxies", "0"]);
    let edge = world.edge.clone();
    // The path of a page is the site that its tracker names.
    thread::spawn(move || {
        for mut stream in pages.incoming().map_while(Result::ok) {
            let head: Vec<String> = BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .collect();
            let site = head[0].split([' ', '/']).nth(2).unwrap();
            let html =
                format!("<script async src=\"http://{edge}/tidemark.js\" data-site=\"{site}\"></script>");
            write!(
                stream,
                "HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{html}",
                html.len()
            )
            .unwrap();
        }
    });
    for (site, named, expected) in [
        ("a.example", "a.example", ""),
        ("a.example", "a.exampel", "page-site"),
        ("b.example", "b.example", "edge-origin"),
        ("c.example", "c.example", "edge-site"),
    ] {
        assert_eq!(world.check(&[site, "--page", &format!("{origin}/{named}")]).2.concat(), expected);
    }
    let proxied =
        request(&world.edge, "GET /v1/check?site=a.example", "x-forwarded-for: 203.0.113.7\r\n", "");
    assert!(proxied.contains(r#""refusal":null,"ignoresProxy":true"#), "{proxied}");
    let metrics = request(&world.edge, "GET /metrics", "", "");
    assert!(metrics.contains("tidemark_edge_requests_with_ignored_proxy_total 0"), "{metrics}");
}

#[test]
fn a_cdn_that_hides_readers_is_noticed() {
    let mut world = World::start_with("a.example", &["--client", "Fastly-Client-IP"]);
    let hiding = "user-agent: Amazon CloudFront\r\nfastly-client-ip: 157.52.91.44\r\n";
    for (headers, is_wrong) in [(hiding, true), ("fastly-client-ip: 203.0.113.7\r\n", false)] {
        let reply = request(&world.edge, "GET /v1/check?site=a.example", headers, "");
        for field in ["seesCdnAgent", "seesCdnAddress"] {
            assert!(reply.contains(&format!("\"{field}\":{is_wrong}")), "{reply}");
        }
    }
    let mut check =
        Server::start(tidemark(&["check", "a.example", "--at", &world.node.coordinator, "--for", "5min"]));
    request(&world.edge, "POST /v1/collect", hiding, r#"{"site":"a.example","events":[{"url":"/ferry"}]}"#);
    world.edge_server.line_with("CloudFront hides the user agents");
    world.edge_server.line_with("Fastly hides the addresses");
    check.line_with("/ferry");
    assert_eq!(world.check(&["a.example"]), (1, "problems".to_owned(), vec!["cdn-agent".to_owned()]));
}
