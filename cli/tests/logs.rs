//! Tests of importing and replaying access logs as servers write them.
#![allow(clippy::unwrap_used, reason = "a missing value is a failed test")]

use super::support;

use serde_json::{Value, json};
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Output, Stdio};
use support::{Node, run, stderr, stdout, tidemark};

const AGENT: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";

/// Returns a line in the combined format, with text before and after the usual fields.
fn line(visitor: u8, target: &str, before: &str, after: &str) -> String {
    format!(
        "{before}192.0.2.{visitor} - - [12/Mar/2024:10:0{visitor}:00 +0000] \"GET {target} HTTP/1.1\" 200 512 \"-\" \"{AGENT}\"{after}\n"
    )
}

/// Returns one line per visitor.
fn combined(visitors: u8, before: &str, after: &str) -> String {
    (1..=visitors).map(|visitor| line(visitor, "/", before, after)).collect()
}

/// Keeps the year of the logs.
const OLD: [&str; 2] = ["--keep-days", "20years"];

impl Node {
    /// Runs a command on text from a pipe.
    fn pipe(&self, command: &str, text: &str, site: &str, flags: &[&str]) -> Output {
        let mut command = tidemark(&[command, "-", "--site", site, "--node", &self.address]);
        let command = command.args(flags).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    }

    /// Imports files, and returns the report of the last one.
    fn import(&self, files: &[&Path], site: &str) -> Value {
        let files = files.iter().map(|file| file.to_str().unwrap());
        let flags = ["--site", site, "--node", &self.address, "--json"];
        let output = run(&["import"].into_iter().chain(files).chain(flags).collect::<Vec<_>>());
        serde_json::from_str(stdout(&output).lines().last().unwrap()).unwrap()
    }

    /// Queries the day of the logs, and returns the rows.
    fn ask(&self, site: &str, flags: &[&str]) -> Value {
        let day = ["--from", "2024-03-12T00:00:00Z", "--to", "2024-03-13T00:00:00Z"];
        let query = ["query", "--site", site, "--at", &self.coordinator, "--json"];
        let output = run(&query.iter().chain(&day).chain(flags).copied().collect::<Vec<_>>());
        let answer: Value = serde_json::from_str(&stdout(&output)).unwrap();
        answer["rows"].clone()
    }
}

#[test]
fn logs_of_other_servers_give_correct_views_visitors_and_load_times() {
    let node = Node::start(&OLD);
    let caddy = |visitor: u8| {
        format!(
            r#"{{"ts":171023760{visitor}.5,"request":{{"remote_ip":"192.0.2.{visitor}","uri":"/","headers":{{"User-Agent":["{AGENT}"]}}}},"duration":0.012,"size":512,"status":200}}"#
        ) + "\n"
    };
    let escaped = combined(1, "", "").replace("GET /", r"GET /caf\xC3\xA9")
        + &combined(1, "", "").replace("GET /", "GET /caf%C3%A9");
    let apache = r#"%h %l %u %t "%r" %>s %b "%{Referer}i" "%{User-Agent}i" %{ms}T"#;
    let cases: [(&str, String, &[&str], Value); 7] = [
        ("vhost.example", combined(6, "www.example.com:443 ", ""), &[], json!([6, 6, null])),
        ("pod.example", combined(3, "2024-03-12T10:00:01.123Z ", ""), &[], json!([3, 3, null])),
        ("lone.example", combined(3, "", " 80"), &[], json!([3, 3, null])),
        ("unit.example", combined(3, "", " 80"), &["--log-format", apache], json!([3, 3, 80])),
        (
            "proxy.example",
            combined(3, "", " \"198.51.100.1\""),
            &["--client", "x-forwarded-for"],
            json!([3, 1, null]),
        ),
        ("caddy.example", (1..=3).map(caddy).collect(), &[], json!([3, 3, 12])),
        ("escaped.example", escaped, &[], json!([2, 1, null])),
    ];
    for (at, (site, text, flags, expected)) in cases.into_iter().enumerate() {
        // Both commands share one reader of lines.
        let report = match at % 2 {
            0 => stdout(&node.pipe("import", &text, site, flags)),
            _ => stdout(&node.pipe("replay", &text, site, &[flags, &["--keep-time"]].concat())),
        };
        let rows = node.ask(site, &["--measure", "views,visitors,load_ms.p50"]);
        assert_eq!(rows, json!([expected]), "{site}: {report}");
    }
    assert_eq!(node.ask("escaped.example", &["--by", "url"]), json!([["/caf%C3%A9", 2]]));

    for command in ["import", "replay"] {
        let output = node.pipe(command, "one\ntwo\n", "vhost.example", &[]);
        assert_eq!(output.status.code(), Some(1));
        let message = stderr(&output);
        let says = ["Line 1", ": one", "--log-format"].map(|text| message.contains(text));
        assert_eq!(says, [true; 3], "{message}");
    }
}

#[test]
fn a_page_with_its_files_is_one_view_and_two_spellings_of_a_page_are_one() {
    let node = Node::start(&OLD);
    let files = ["/", "/style.css", "/app.js", "/logo.png", "/font.woff2", "/favicon.ico"];
    let text: String = files.iter().map(|target| line(1, target, "", "")).collect();
    stdout(&node.pipe("import", &text, "files.example", &[]));
    assert_eq!(node.ask("files.example", &["--measure", "views,requests,visitors"]), json!([[1, 6, 1]]));
    let by_purpose = node.ask("files.example", &["--measure", "requests", "--by", "request"]);
    assert_eq!(by_purpose, json!([["file", 5], ["page", 1]]));

    let spellings = ["/caf%C3%A9/", "/caf%c3%a9/", "/~ann/", "/%7Eann/"];
    let text: String = (1..).zip(spellings).map(|(visitor, target)| line(visitor, target, "", "")).collect();
    stdout(&node.pipe("import", &text, "spelled.example", &[]));
    assert_eq!(node.ask("spelled.example", &["--by", "url"]), json!([["/caf%C3%A9/", 2], ["/~ann/", 2]]));
    // A link copied from a browser finds its page.
    let link = "url=https://www.spelled.example/%7Eann/?utm_source=x#top";
    assert_eq!(node.ask("spelled.example", &["--where", link]), json!([[2]]));

    let crawler = combined(2, "", "")
        .replace(AGENT, "Mozilla/5.0 (compatible; GPTBot/1.2; +https://openai.com/gptbot)");
    stdout(&node.pipe("import", &(crawler + &combined(1, "", "")), "bots.example", &[]));
    assert_eq!(node.ask("bots.example", &["--measure", "views,visitors,requests"]), json!([[1, 1, 3]]));
    let bots = ["--measure", "requests", "--by", "browser", "--where", "device=bot"];
    assert_eq!(node.ask("bots.example", &bots), json!([["GPTBot", 2]]));
}

#[test]
fn a_line_counts_once_however_often_its_log_is_imported() {
    let node = Node::start(&OLD);
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &[u8]| {
        let path = folder.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    let views = |site| node.ask(site, &["--measure", "views"]);
    let early = file("access.log", combined(3, "", "").as_bytes());
    assert_eq!(node.import(&[&early], "grown.example")["accepted"], 3);
    let grown = file("access.log", combined(5, "", "").as_bytes());
    let report = node.import(&[&grown], "grown.example");
    assert_eq!((&report["importedBefore"], &report["accepted"]), (&json!(3), &json!(2)));
    assert_eq!(views("grown.example"), json!([[5]]));

    // Renamed and compressed, and another log beside it, in any order.
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(combined(5, "", "").as_bytes()).unwrap();
    let rotated = file("access.log.1.gz", &packed.finish().unwrap());
    let new = file("other.log", line(9, "/new", "", "").as_bytes());
    node.import(&[&new, &rotated, &new], "grown.example");
    assert_eq!(views("grown.example"), json!([[6]]));
    stdout(&node.pipe("import", &combined(5, "", ""), "grown.example", &[]));
    assert_eq!(views("grown.example"), json!([[6]]), "a pipe is known as well");
    stdout(&node.pipe("import", &combined(5, "", ""), "grown.example", &["--again"]));
    assert_eq!(views("grown.example"), json!([[11]]));

    // A log that could not be read is not imported.
    let fields = [(" - - [", "|-|-|["), ("] \"GET", "]|\"GET"), ("\" 200 512 \"-\" ", "\"|200|512|\"-\"|")];
    let piped = fields.iter().fold(combined(3, "", ""), |text, (space, bar)| text.replace(space, bar));
    let own = file("own.log", piped.as_bytes());
    let path = own.to_str().unwrap();
    let to = node.address.as_str();
    let import = ["import", path, "--site", "own.example", "--node", to];
    assert_eq!(run(&import).status.code(), Some(1));
    let format = r#"%h|%l|%u|%t|"%r"|%>s|%b|"%{Referer}i"|"%{User-agent}i""#;
    stdout(&run(&[&import[..], &["--log-format", format]].concat()));
    assert_eq!(views("own.example"), json!([[3]]));

    // Another cluster has none of these events.
    assert_eq!(Node::start(&OLD).import(&[&grown], "grown.example")["accepted"], 5);
}

#[test]
fn a_single_old_line_is_left_out_and_many_end_the_import() {
    let node = Node::start(&OLD);
    let old = line(2, "/", "", "").replace("2024", "2004");
    let text = line(1, "/", "", "").repeat(9_000) + &old + &line(3, "/", "", "");
    let imported = node.pipe("import", &text, "stray.example", &[]);
    assert!(stdout(&imported).contains("line 9,001: the line is older than the node accepts: 192.0.2.2"));
    assert!(stderr(&imported).contains("--keep-days 23years"));
    assert_eq!(node.ask("stray.example", &["--measure", "views,visits,bounces"]), json!([[9_001, 2, 1]]));

    // The lines before the old ones are more than a batch, which is sent before they are read.
    let text = line(1, "/", "", "").repeat(9_000) + &old.repeat(10_000) + &line(3, "/", "", "");
    assert_eq!(node.pipe("import", &text, "old.example", &[]).status.code(), Some(2));
    stdout(&node.pipe("import", &text, "old.example", &["--skip-old"]));
    assert_eq!(node.ask("old.example", &["--measure", "views,visits,bounces"]), json!([[9_001, 2, 1]]));
}

#[test]
fn a_log_of_several_hosts_is_split_by_site() {
    let node = Node::start(&OLD);
    let hosts = ["shop.example:443 ", "example.com:443 ", "www.example.com:80 ", "shop.example:443 "];
    let text: String = (1..).zip(hosts).map(|(visitor, host)| line(visitor, "/", host, "")).collect();
    let views = |site| node.ask(site, &["--measure", "views"]);
    for (command, site, flags) in [
        ("import", "example.com", &[][..]),
        ("import", "shop.example", &[]),
        ("replay", "both.example", &["--keep-time", "--host", "*"]),
    ] {
        let output = node.pipe(command, &text, site, flags);
        assert!(stdout(&output).contains("shop.example"), "the report lists the hosts");
        let has_hint = stderr(&output).contains("2 lines of other hosts do not count");
        assert_eq!(has_hint, flags.is_empty(), "{site}: {}", stderr(&output));
    }
    assert_eq!(
        [views("example.com"), views("shop.example"), views("both.example")],
        [json!([[2]]), json!([[2]]), json!([[4]])]
    );
    // The server has other names for the site.
    let message = stderr(&node.pipe("import", &text, "alias.example", &[]));
    assert!(message.contains("shop.example (2)") && message.contains("--host"), "{message}");
    assert_eq!(views("alias.example"), json!([[4]]));
}

#[test]
fn port_scans_are_requests_with_an_error_and_no_reason_to_fail() {
    let node = Node::start(&OLD);
    let scans = [r"\x16\x03\x01", "", "-", "MGLNDD_192.0.2.80_443"];
    let scan =
        |request: &&str| line(9, "/", "", "").replace("GET / HTTP/1.1\" 200", &format!("{request}\" 400"));
    let text = combined(2, "", "") + &scans.iter().map(scan).collect::<String>();
    stdout(&node.pipe("import", &text, "scanned.example", &[]));
    let by = node.ask("scanned.example", &["--measure", "requests,views", "--by", "request"]);
    assert_eq!(by, json!([["error", 4, 0], ["page", 2, 2]]));
    assert_eq!(
        node.ask("scanned.example", &["--measure", "requests", "--where", "url=/(not-http)"]),
        json!([[4]])
    );
}

#[test]
fn live_lines_in_local_time_need_the_zone_of_the_server() {
    let node = Node::start(&[]);
    let local =
        std::process::Command::new("date").args(["-u", "-d", "+1 hour", "+%d/%b/%Y:%H:%M:%S"]).output();
    let local = String::from_utf8(local.unwrap().stdout).unwrap();
    let text = format!(
        "192.0.2.1:33317 [{}.655] http-in static/srv1 10/0/30/69/109 200 2750 - - ---- 1/1/1/1/0 0/0 \"GET /a HTTP/1.1\"\n",
        local.trim()
    );
    let refused = node.pipe("import", &text, "local.example", &[]);
    let message = stderr(&refused);
    assert!(
        message.contains("60 minutes ahead") && message.contains("--timezone Europe/Berlin"),
        "{message}"
    );
    let report = stdout(&node.pipe("import", &text, "local.example", &["--timezone", "Etc/GMT-1", "--json"]));
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["accepted"], 1, "{report}");
}

#[test]
fn a_site_is_one_with_and_without_www_and_in_both_spellings() {
    let node = Node::start(&OLD);
    let post = |site: &str| {
        let event = json!({"site": site, "url": "/", "time": "2024-03-12T10:00:00Z"}).to_string();
        let url = format!("{}/v1/events", node.coordinator);
        let output = std::process::Command::new("curl").args(["-sf", &url, "-d", &event]).output().unwrap();
        assert!(output.status.success(), "{site}");
    };
    for site in ["www.shop.example", "shop.example", "www.shop.example"] {
        post(site);
    }
    let views = |site| node.ask(site, &["--measure", "views"]);
    assert_eq!((views("shop.example"), views("www.shop.example")), (json!([[3]]), json!([[3]])));
    post("b\u{fc}cher.example");
    post("xn--bcher-kva.example");
    assert_eq!(views("b\u{fc}cher.example"), json!([[2]]));
    // A log imported under the name with www. keeps it, and both names find it.
    stdout(&node.pipe("import", &combined(2, "", ""), "www.old.example", &[]));
    assert_eq!(views("www.old.example"), json!([[2]]));
}

#[test]
fn reports_warn_about_causes_of_wrong_numbers() {
    let node = Node::start(&OLD);
    let behind_proxy = combined(3, "", "").replace("192.0.2.", "10.0.0.").replace("10.0.0.3", "10.0.0.1");
    let message = stderr(&node.pipe("import", &behind_proxy, "proxied.example", &[]));
    assert!(message.contains("10.0.0.1 and 10.0.0.2") && message.contains("X-Forwarded-For"), "{message}");

    let ancient = combined(2, "", "").replace("2024", "2004") + &line(3, "/", "", "");
    let refused = node.pipe("import", &ancient, "old.example", &[]);
    assert_eq!(refused.status.code(), Some(2));
    let message = stderr(&refused);
    assert!(message.contains("--keep-days 23years") && message.contains("--skip-old"), "{message}");
    let report = stdout(&node.pipe("import", &ancient, "old.example", &["--skip-old"]));
    assert!(report.contains("too old, left out"), "{report}");
    assert_eq!(node.ask("old.example", &["--measure", "views"]), json!([[1]]));
    let message = stderr(&node.pipe("replay", &ancient, "older.example", &["--keep-time"]));
    assert!(message.contains("--keep-days 23years"), "{message}");
}

#[test]
fn an_import_does_not_fill_a_default_name_that_is_the_users_own() {
    let node = Node::start(&[OLD, ["--add-dimensions", "visit_entry"], ["--shards", "2"]].concat());
    stdout(&node.pipe("import", &(combined(2, "", "") + &line(2, "/b", "", "")), "a.example", &[]));
    let rows = node.ask("a.example", &["--by", "visit_entry", "--measure", "views,continued_views"]);
    assert_eq!(rows, json!([["", 3, 1]]));
}

#[test]
fn a_replay_to_a_coordinator_asks_for_a_node() {
    let node = Node::start(&[]);
    let log = tempfile::NamedTempFile::new().unwrap();
    fs::write(log.path(), combined(1, "", "")).unwrap();
    let output =
        run(&["replay", log.path().to_str().unwrap(), "--site", "a.example", "--node", &node.coordinator]);
    assert!(stderr(&output).contains("is the port of a coordinator"), "{}", stderr(&output));
}

#[test]
fn requests_have_the_countries_that_an_edge_gives_their_addresses() {
    let node = Node::start(&OLD);
    let text = combined(3, "", "").replacen("192.0.2.1", "10.0.0.1", 1).replace("192.0.2.", "193.0.6.");
    let built_in =
        tidemark_edge::PlaceDatabase::built_in().map_or(json!([["", 3]]), |_| json!([["NL", 2], ["", 1]]));
    for (site, flags, rows) in
        [("a.example", &[][..], built_in), ("b.example", &["--geo", "none"], json!([["", 3]]))]
    {
        stdout(&node.pipe("import", &text, site, flags));
        assert_eq!(node.ask(site, &["--by", "country"]), rows);
    }
}
