//! Tests of `tidemark compare` with exports, APIs and another cluster.
#![allow(clippy::unwrap_used, reason = "a missing value is a failed test")]

use super::support;

use parking_lot::Mutex;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Output;
use std::sync::Arc;
use std::thread;
use support::{Node, run, stderr, stdout, tidemark};

/// Accepts events of any time.
const OLD: [&str; 4] = ["--accept-late", "20years", "--keep-days", "20years"];

impl Node {
    /// Counts events.
    fn send(&self, events: &Value) {
        self.post("/v1/events", &events.to_string());
    }

    /// Posts to the coordinator, and returns the JSON of its response.
    fn post(&self, path: &str, body: &str) -> Value {
        let mut stream = TcpStream::connect(&self.coordinator).unwrap();
        let head = format!("POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n", body.len());
        write!(stream, "{head}connection: close\r\n\r\n{body}").unwrap();
        let mut reply = String::new();
        stream.read_to_string(&mut reply).unwrap();
        assert!(reply.starts_with("HTTP/1.1 200"), "{reply}");
        serde_json::from_str(reply.split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    /// Compares `example.com`.
    fn compare(&self, flags: &[&str]) -> Output {
        run(&[&["compare", "--site", "example.com", "--at", &self.coordinator], flags].concat())
    }
}

/// Returns a view of a page at noon, and a request of a bot an hour later.
fn traffic() -> Value {
    let event = |id: &str, url: &str, hour: u32| json!({ "site": "example.com", "url": url, "visitor": id, "id": id, "time": format!("2026-12-08T{hour}:00:00Z") });
    let mut bot = event("bot", "/a", 13);
    (bot["kind"], bot["dimensions"]) = ("http_request".into(), json!({ "device": "bot" }));
    json!([event("ann", "/a", 12), event("ben", "/a", 12), event("eve", "/b", 12), bot])
}

fn causes(report: &Value) -> Vec<(String, i64)> {
    let causes = report["causes"].as_array().unwrap().iter();
    let causes =
        causes.map(|cause| (cause["name"].as_str().unwrap().to_owned(), cause["views"].as_i64().unwrap()));
    causes.filter(|(_, views)| *views != 0).collect()
}

#[test]
fn an_export_is_explained_and_a_limit_sets_the_exit_code() {
    let node = Node::start(&OLD);
    node.send(&traffic());
    // Arrives again, and counts once.
    node.send(&traffic());
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("export.csv");
    std::fs::write(&file, "date,page,views\n2026-12-08,/a/,4\n2026-12-08,/b,3\n2026-12-08,/gone,5\nx,/b,1\n")
        .unwrap();
    let file = file.to_str().unwrap();

    let output = node.compare(&[file, "--node", &node.address, "--json"]);
    let report: Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert_eq!((&report["views"]["ours"], &report["views"]["theirs"]), (&json!(3), &json!(12)));
    // Four events arrived twice. Eight views are left after that of the bot.
    assert_eq!(causes(&report), [("bots".to_owned(), -1), ("duplicates".to_owned(), -4)]);
    assert_eq!(report["unexplained"]["views"], -4);
    assert_eq!(report["problems"][0]["line"], 5);
    let posted = node.post("/v1/compare?site=example.com", &std::fs::read_to_string(file).unwrap());
    assert_eq!(posted, report, "the coordinator asks the nodes for duplicates itself");

    let table = stdout(&node.compare(&[file]));
    assert!(table.contains("/gone") && table.contains("1 request of bots, not counted as views"), "{table}");
    let csv = stdout(&node.compare(&[file, "--csv"]));
    assert!(csv.contains("2026-12-08,/gone,0,5,-5,0,-5,0,0\r\n"), "{csv}");
    let failed = node.compare(&[file, "--fail-over", "5%"]);
    assert_eq!(failed.status.code(), Some(1));
    assert!(stderr(&failed).contains("--fail-over"), "{}", stderr(&failed));
    assert_eq!(node.compare(&[file, "--fail-over", "100%"]).status.code(), Some(0));
    let unreadable = node.compare(&["no-such-file.csv"]);
    assert!(stderr(&unreadable).contains("no-such-file.csv"), "{}", stderr(&unreadable));
}

#[test]
fn two_clusters_are_compared_by_rows_and_events() {
    let [ours, theirs] = [Node::start(&OLD), Node::start(&OLD)];
    for node in &[&ours, &theirs] {
        node.send(&traffic());
    }
    let other = format!("http://{}", theirs.coordinator);
    let days = ["--with", &other, "--from", "2026-12-08", "--to", "2026-12-09", "--json"];
    let compare = || {
        let output = ours.compare(&[&days[..], &["--fail-over", "0%"]].concat());
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        (output.status.code(), report)
    };
    let (code, report) = compare();
    assert_eq!((code, &report["rowsDifferent"]), (Some(0), &json!(0)), "{report}");
    assert_eq!((&report["events"]["same"], &report["events"]["onlyTheirs"]), (&json!(4), &json!(0)));

    theirs.send(
        &json!([{ "site": "example.com", "url": "/new", "visitor": "zoe", "time": "2026-12-08T12:01:00Z" }]),
    );
    let (code, report) = compare();
    assert_eq!((code, &report["events"]["onlyTheirs"]), (Some(1), &json!(1)), "{report}");
    assert_eq!(report["events"]["listed"][0]["url"], "/new");
    let rows = report["rows"].as_array().unwrap();
    let page = rows.iter().find(|row| row["dimension"] == "url").unwrap();
    assert_eq!((&page["value"], &page["time"]), (&json!("/new"), &json!("2026-12-08T12:00:00Z")));
    let table = stdout(&ours.compare(&days[..6]));
    assert!(table.contains("1 only there") && table.contains("/new"), "{table}");
}

/// Server that gives the same reply to each request, and keeps the requests.
struct FakeApi {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl FakeApi {
    fn start(status: &'static str, reply: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        // Ends with the test process.
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let mut reader = BufReader::new(stream);
                let mut head = String::new();
                let mut len = 0;
                while !head.ends_with("\r\n\r\n") && reader.read_line(&mut head).is_ok_and(|read| read > 0) {
                    let line = head.lines().last().unwrap_or_default().to_lowercase();
                    if let Some(text) = line.strip_prefix("content-length: ") {
                        len = text.parse().unwrap();
                    }
                }
                let mut body = vec![0; len];
                reader.read_exact(&mut body).unwrap();
                seen.lock().push(head + &String::from_utf8_lossy(&body));
                let head =
                    format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n", reply.len());
                write!(reader.get_mut(), "{head}\r\n{reply}").unwrap();
            }
        });
        Self { url, requests }
    }
}

#[test]
fn each_api_is_read_with_its_key() {
    let node = Node::start(&OLD);
    node.send(&traffic());
    let plausible = r#"{"results":[{"dimensions":["2026-12-08","example.com","/a"],"metrics":[2,2]}]}"#;
    let matomo = r#"[{"label":"/a","nb_hits":2,"nb_uniq_visitors":2,"url":"https://example.com/a"}]"#;
    let google = r#"{"dimensionHeaders":[],"rows":[{"dimensionValues":[{"value":"20261208"},{"value":"example.com"},{"value":"/a"}],"metricValues":[{"value":"2"},{"value":"2"}]}]}"#;
    for (product, reply, path, key) in [
        ("plausible", plausible, "POST /api/v2/query ", "authorization: Bearer secret"),
        ("matomo", matomo, "POST /index.php ", "&token_auth=secret"),
        ("ga4", google, "POST /v1beta/properties/7:runReport ", "authorization: Bearer secret"),
    ] {
        let api = FakeApi::start("200 OK", reply);
        let source = format!("{product}={}", api.url);
        let flags = ["compare", "--site", "example.com", "--at", &node.coordinator, "--from-api", &source];
        let days = ["--api-site", "7", "--from", "2026-12-08", "--to", "2026-12-09", "--json"];
        let output =
            tidemark(&[&flags[..], &days].concat()).env("TIDEMARK_API_KEY", "secret").output().unwrap();
        let report: Value = serde_json::from_str(&stdout(&output)).unwrap();
        assert_eq!(
            (&report["views"]["ours"], &report["views"]["theirs"]),
            (&json!(3), &json!(2)),
            "{product}"
        );
        let requests = api.requests.lock();
        assert_eq!(requests.len(), 1);
        assert!(requests[0].starts_with(path) && requests[0].contains(key), "{requests:?}");
    }
}

#[test]
fn a_refused_key_is_named_and_never_printed() {
    let node = Node::start(&OLD);
    let api = FakeApi::start("401 Unauthorized", r#"{"error":"Invalid API key."}"#);
    let source = format!("plausible={}", api.url);
    let flags = ["compare", "--site", "example.com", "--at", &node.coordinator, "--from-api", &source];
    let output = tidemark(&flags).env("TIDEMARK_API_KEY", "secret").output().unwrap();
    let text = stderr(&output);
    assert!(text.contains("Plausible refuses the key") && !text.contains("secret"), "{text}");
    let output = tidemark(&flags).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr(&output).contains("TIDEMARK_API_KEY"), "{}", stderr(&output));
}

#[test]
fn days_before_the_first_view_are_imported_once_and_apart_from_views() {
    let measures =
        "views=count(view),imported_views=sum(imported_views),imported_visitors=sum(imported_visitors)";
    let node = Node::start(&[&OLD[..], &["--measures", measures]].concat());
    node.send(&traffic());
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("export.csv");
    let mut export = String::from("date,page,views,visitors\n2026-12-06,/a,10,4\n2026-12-08,/a,99,9\n");
    // More pages than shards.
    export.extend((0..100).map(|page| format!("2026-12-07,/{page},1,1\n")));
    std::fs::write(&file, export + "2026-12-06,/b,1.2k,\n").unwrap();
    let import = || node.compare(&[file.to_str().unwrap(), "--import"]);
    let preview = stdout(&node.compare(&[
        file.to_str().unwrap(),
        "--import",
        "--dry-run",
        "--column",
        "views=visitors",
    ]));
    assert!(preview.starts_with("would import from CSV, 2026-12-06 to 2026-12-07: 104 views"), "{preview}");
    let text = stdout(&import());
    assert!(text.starts_with("imported from CSV, 2026-12-06 to 2026-12-07: 110 views"), "{text}");
    let none = node.compare(&[file.to_str().unwrap(), "--import", "--to", "2026-12-06"]);
    assert!(stderr(&none).contains("nothing is imported"), "{}", stderr(&none));
    let again = import();
    assert!(stderr(&again).contains("line 104: views"), "{}", stderr(&again));
    assert!(again.status.success() && stderr(&again).contains("were imported before"), "{}", stderr(&again));

    let days = ["--from", "2026-12-06", "--to", "2026-12-09", "--granularity", "1d", "--json"];
    let query =
        ["query", "--site", "example.com", "--at", &node.coordinator, "--measure", "views,imported_views"];
    let answer: Value = serde_json::from_str(&stdout(&run(&[&query[..], &days].concat()))).unwrap();
    let numbers: Vec<&[Value]> =
        answer["rows"].as_array().unwrap().iter().map(|row| &row.as_array().unwrap()[1..]).collect();
    assert_eq!(numbers, [[json!(0), json!(10)], [json!(0), json!(100)], [json!(3), json!(0)]]);

    // This cluster counts neither visitors nor requests of bots.
    let report: Value =
        serde_json::from_str(&stdout(&node.compare(&[file.to_str().unwrap(), "--json"]))).unwrap();
    assert_eq!((&report["views"]["ours"], &report["visitors"]), (&json!(3), &Value::Null));

    let other = Node::start(&[&OLD[..], &["--measures", "views=count(view)"]].concat())
        .compare(&[file.to_str().unwrap(), "--import"]);
    assert_eq!(other.status.code(), Some(2));
    assert!(stderr(&other).contains("imported_views=sum(imported_views)"), "{}", stderr(&other));
}
