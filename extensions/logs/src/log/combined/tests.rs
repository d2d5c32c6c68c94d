use super::*;
use crate::log::{LogEvent, LogFormat, parse_line};

const AGENT: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:123.0) Gecko/20100101 Firefox/123.0";

fn options() -> ParseOptions {
    ParseOptions::new(LogFormat::Combined, "example.com")
}

/// Returns a line with this request, and `rest` after the user agent.
fn line(request: &str, referrer: &str, rest: &str) -> String {
    format!(
        r#"192.0.2.7 - frank [12/Mar/2024:10:00:01 +0000] "{request}" 200 512 "{referrer}" "{AGENT}"{rest}"#
    )
}

fn read(line: &str) -> LogEvent<'_> {
    parse_line(line.as_bytes(), &options()).unwrap().unwrap()
}

#[track_caller]
fn fails(line: &str, fault: LineFault) {
    assert_eq!(parse_line(line.as_bytes(), &options()), Err(fault), "{line}");
}

fn dimension<'e>(event: &'e LogEvent<'_>, name: &str) -> Option<&'e str> {
    event.dimension(name).map(|value| std::str::from_utf8(value).unwrap())
}

#[test]
fn a_complete_line_sets_all_fields() {
    let line = line("GET /a/b?q=1 HTTP/1.1", "https://www.google.de/search?q=x", " 0.0456");
    let event = read(&line);
    assert_eq!(event.time_ms, 1_710_237_601_000);
    assert_eq!(event.url, &b"/a/b"[..]);
    assert_eq!(dimension(&event, "referrer"), Some("www.google.de"));
    assert_eq!(dimension(&event, "channel"), Some("search"));
    assert_eq!(dimension(&event, "device"), Some("desktop"));
    assert_eq!(dimension(&event, "browser"), Some("Firefox"));
    assert_eq!(dimension(&event, "status"), Some("2xx"));
    assert_eq!(dimension(&event, "campaign"), None);
    assert_eq!(event.values, [("bytes", 512), ("load_ms", 46)]);
}

#[test]
fn only_a_view_from_another_page_of_the_site_has_a_previous_url() {
    for (request, referrer, expected) in [
        ("GET /a HTTP/1.1", "https://www.example.com/?page=2", Some("/")),
        ("GET /a?page=2 HTTP/1.1", "https://example.com/a", None),
        ("GET /a.png HTTP/1.1", "https://example.com/", None),
        ("GET /a HTTP/1.1", "https://other.example/", None),
    ] {
        let line = line(request, referrer, "");
        assert_eq!(dimension(&read(&line), "previous_url"), expected, "{line}");
    }
}

#[test]
fn a_common_line_has_neither_referrer_nor_agent() {
    let event = read(r#"2001:db8::1 - - [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.0" 304 -"#);
    assert_eq!(dimension(&event, "referrer"), None);
    assert_eq!(dimension(&event, "channel"), Some("direct"));
    assert_eq!(dimension(&event, "device"), Some("other"));
    assert_eq!(dimension(&event, "status"), Some("3xx"));
    assert_eq!(event.values, [("bytes", 0)]);
}

#[test]
fn an_escaped_quote_does_not_end_a_field() {
    let line = line(r#"GET /say/\"hello\"?q=\" HTTP/1.1"#, r"http://example.net/\\", "");
    let event = read(&line);
    assert_eq!(event.url, &br#"/say/\"hello\""#[..]);
    assert_eq!(dimension(&event, "referrer"), Some("example.net"));
}

#[test]
fn the_time_is_the_one_that_a_request_follows() {
    let line = r#"h i [01/Jan/2001:00:00:00 +0000] "x [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.0" 200 1 "#;
    assert_eq!(read(line).time_ms, 1_710_237_601_000);
    let line = r#"h i - [01/Jan/2001:00:00:00 +0000] [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.0" 200 1"#;
    assert_eq!(read(line).time_ms, 1_710_237_601_000);
    // A user has at least one byte.
    fails(r#"h i  [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.0" 200"#, LineFault::UnmatchedLine);
    fails(r#"h i [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.0" 200 1"#, LineFault::UnmatchedLine);
}

#[test]
fn a_line_that_is_cut_off_or_of_another_format_is_unmatched() {
    let whole = line("GET / HTTP/1.1", "-", "");
    fails(&whole[..whole.len() - 1], LineFault::UnmatchedLine);
    fails("not a log line", LineFault::UnmatchedLine);
    fails(&format!("{whole}\n{whole}"), LineFault::UnmatchedLine);
    fails(r#"{"t": 1}"#, LineFault::UnmatchedLine);
    fails(r#"192.0.2.1 - - [12/mar/2024:10:00:01 +0000] "GET / HTTP/1.0" 200 1"#, LineFault::UnmatchedLine);
}

#[test]
fn the_day_may_have_one_digit() {
    for day in ["09", "9"] {
        let line = format!(r#"192.0.2.1 - - [{day}/Mar/2024:10:00:01 +0000] "GET / HTTP/1.0" 200 1"#);
        assert_eq!(read(&line).time_ms, 1_709_978_401_000, "{line}");
    }
}

#[test]
fn an_unknown_month_is_a_bad_time() {
    fails(r#"192.0.2.1 - - [12/Foo/2024:10:00:01 +0000] "GET / HTTP/1.0" 200 1"#, LineFault::BadTime);
}

#[test]
fn what_is_no_http_request_is_a_request_with_an_error() {
    for request in
        ["", "-", "GET", r"\x16\x03\x01", "get / HTTP/1.1", "GET /a b", " / HTTP/1.1", "G-T / HTTP/1.1"]
    {
        let line = line(request, "-", "");
        let event = read(&line);
        assert_eq!((event.kind, &event.url[..]), ("http_request", &b"/(not-http)"[..]), "{request}");
        assert_eq!(dimension(&event, "request"), Some("error"), "{request}");
    }
}

#[test]
fn a_request_without_an_answer_is_an_error_and_no_page() {
    for status in ["000", "-1", "-", "499"] {
        let line = line("GET /a HTTP/1.1", "-", "").replace(" 200 ", &format!(" {status} "));
        let event = read(&line);
        assert_eq!((event.kind, dimension(&event, "request")), ("http_request", Some("error")), "{status}");
        assert_eq!(dimension(&event, "status"), Some("4xx"), "{status}");
    }
}

#[test]
fn a_request_may_lack_the_protocol_and_a_target_may_hold_spaces() {
    for (request, url) in [
        ("GET /", "/"),
        ("GET /a b HTTP/1.1", "/a b"),
        ("GET  HTTP/1.1", "/"),
        ("OPTIONS * HTTP/1.1", "/*"),
        ("CONNECT example.net:443 HTTP/1.1", "/example.net:443"),
        ("GET http://other.example/x?y HTTP/1.1", "http://other.example/x"),
        ("M_SEARCH /a HTTP/2.0", "/a"),
    ] {
        let line = line(request, "-", "");
        assert_eq!(String::from_utf8_lossy(&read(&line).url), url, "{request}");
    }
}

#[test]
fn a_query_is_kept_on_request_and_campaigns_are_read_either_way() {
    let line = line("GET /a?p=2&utm_campaign=spring&utm_source=letter&utm_medium=mail HTTP/1.1", "-", "");
    for keep_query in [false, true] {
        let options = ParseOptions { keep_query, ..options() };
        let event = parse_line(line.as_bytes(), &options).unwrap().unwrap();
        assert_eq!(event.url.len() > 2, keep_query);
        assert!(event.url.starts_with(b"/a"));
        assert_eq!(dimension(&event, "campaign"), Some("spring"));
        assert_eq!(dimension(&event, "channel"), Some("email"));
        assert_eq!(dimension(&event, "source"), Some("letter"));
    }
}

#[test]
fn a_campaign_source_is_the_channel_where_no_medium_is_given() {
    let line = line("GET /a?utm_source=letter HTTP/1.1", "https://t.co/x", "");
    assert_eq!(dimension(&read(&line), "channel"), Some("letter"));
    assert_eq!(dimension(&read(&line), "referrer"), Some("t.co"));
}

#[test]
fn a_visitor_is_an_address_and_an_agent() {
    let read_visitor = |address: &str, agent: &str| {
        let line =
            format!(r#"{address} - - [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.0" 200 1 "-" "{agent}""#);
        read(&line).visitor_hash
    };
    let visitor = read_visitor("192.0.2.1", "a");
    assert_eq!(visitor, xxhash_rust::xxh3::xxh3_64(b"192.0.2.1\0a"));
    assert_ne!(visitor, read_visitor("192.0.2.1", "b"));
    assert_ne!(visitor, read_visitor("192.0.2.2", "a"));
}

#[test]
fn the_load_time_is_read_where_it_cannot_be_mistaken() {
    for (rest, expected) in [
        ("", None),
        (" 0.123", Some(123)),
        (" 0.0005", Some(1)),
        (" 1500", None),
        (" 499", None),
        (r#" "192.0.2.9, 10.0.0.1" 0.250"#, Some(250)),
        (" 345 0.004 [backend] 0.003", Some(4)),
        (" 345 9876", None),
        (r#" 12 "router" "http://10.0.0.1:80" 5ms"#, Some(5)),
        (" -", None),
        (" 1.2.3", None),
        (" .5", None),
        (" 99999999999999999999999.0", Some(i64::MAX)),
    ] {
        let line = line("GET / HTTP/1.1", "-", rest);
        assert_eq!(read(&line).value("load_ms"), expected, "{rest}");
    }
}

#[test]
fn a_size_beyond_all_bounds_is_passed_on_as_the_largest_number() {
    let line = r#"192.0.2.1 - - [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.0" 200 99999999999999999999"#;
    assert_eq!(read(line).value("bytes"), Some(i64::MAX));
}

#[test]
fn bytes_that_are_not_utf8_are_passed_on_untouched() {
    let line = b"192.0.2.1 - - [12/Mar/2024:10:00:01 +0000] \"GET /\xff\xfe HTTP/1.0\" 200 1 \"http://A\xff/\" \"\xff\"";
    let event = parse_line(line, &options()).unwrap().unwrap();
    assert_eq!(event.url, &b"/\xff\xfe"[..]);
    assert_eq!(event.dimension("referrer"), Some(&b"a\xff"[..]));
}

#[test]
fn a_line_has_a_time_exactly_when_it_is_an_event() {
    let whole = line("GET / HTTP/1.1", "-", "");
    assert_eq!(time_ms(whole.as_bytes()), Some(1_710_237_601_000));
    assert_eq!(time_ms(line("-", "-", "").as_bytes()), Some(1_710_237_601_000));
    assert_eq!(time_ms(b"nothing"), None);
}

#[test]
fn the_client_is_found_after_the_prefix_of_a_log_shipper() {
    let rest = r#"192.0.2.7 - frank smith [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.1" 200 1 "-" "a""#;
    let visitor = |prefix: &str| read(&format!("{prefix}{rest}")).visitor_hash;
    for prefix in [
        "www.example.com:443 ",
        "2024-03-12T10:00:01.123456789Z ",
        "2024-03-12T10:00:01.123456789Z stdout F ",
        "<134>Mar 12 10:00:01 web-1 nginx: ",
        "Mar 12 10:00:01 10.0.0.5 nginx[12]: ",
        "web-1  | ",
    ] {
        assert_eq!(visitor(prefix), visitor(""), "{prefix}");
    }
}

#[test]
fn the_client_may_be_a_host_name_and_follow_a_virtual_host() {
    for (head, host, client) in [
        ("host.example - -", "", "host.example"),
        ("host.example - frank smith", "", "host.example"),
        ("www.example.com:443 host.example - -", "www.example.com:443", "host.example"),
        ("www.example.com 192.0.2.7 - -", "www.example.com", "192.0.2.7"),
        ("localhost:80 ::ffff:192.0.2.7 - -", "localhost:80", "192.0.2.7"),
        ("192.0.2.7, 10.0.0.1 - -", "", "192.0.2.7"),
        ("2024-03-12T10:00:01.123Z 192.0.2.7 - -", "", "192.0.2.7"),
        ("Mar 12 10:00:01 web-1 nginx: 192.0.2.7 - -", "", "192.0.2.7"),
    ] {
        let line = format!(r#"{head} [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.1" 200 1 "-" "a""#);
        let event = read(&line);
        assert_eq!(String::from_utf8_lossy(&event.host), host, "{head}");
        let visitor = format!("{client}\0a");
        assert_eq!(event.visitor_hash, xxhash_rust::xxh3::xxh3_64(visitor.as_bytes()), "{head}");
    }
}

#[test]
fn a_phone_that_changes_its_address_at_home_is_one_visitor() {
    let visitor = |address: &str| {
        let line = format!(r#"{address} - - [12/Mar/2024:10:00:01 +0000] "GET / HTTP/1.1" 200 1 "-" "a""#);
        let options = ParseOptions { salt: Some([1; 32]), ..options() };
        let salted = parse_line(line.as_bytes(), &options).unwrap().unwrap().visitor_hash;
        (read(&line).visitor_hash, salted)
    };
    let home = visitor("2001:db8:5:1200:a1b2:33ff:4e5f:1");
    assert_eq!(home, visitor("2001:db8:5:1200:99:88ff:4e77:2"));
    let neighbour = visitor("2001:db8:5:1201:99:88ff:4e77:2");
    assert!(home.0 != neighbour.0 && home.1 != neighbour.1);
}

#[test]
fn a_forwarded_address_counts_by_default_only_behind_a_private_proxy() {
    for (peer, client) in [("10.0.0.1", "198.51.100.3"), ("192.0.2.9", "192.0.2.9")] {
        let main = format!(
            r#"{peer} - - [05/Jan/2027:12:00:00 +0000] "GET / HTTP/1.1" 200 1 "-" "{AGENT}" "198.51.100.3""#
        );
        let json = format!(
            r#"{{"time":"2027-01-05T12:00:00Z","uri":"/","remote_addr":"{peer}","http_user_agent":"{AGENT}","http_x_forwarded_for":"198.51.100.3"}}"#
        );
        for (format, line) in [(LogFormat::Combined, main), (LogFormat::Auto, json)] {
            let event = parse_line(line.as_bytes(), &ParseOptions { format, ..options() }).unwrap().unwrap();
            assert_eq!(
                event.visitor_hash,
                xxhash_rust::xxh3::xxh3_64(format!("{client}\0{AGENT}").as_bytes()),
                "{line}"
            );
        }
    }
}

#[test]
fn a_forwarded_address_is_the_client_if_asked_for() {
    let options = ParseOptions { client: Some("x-forwarded-for".to_owned()), ..options() };
    let line = line("GET / HTTP/1.1", "-", r#" "198.51.100.3, 10.0.0.1""#);
    let event = parse_line(line.as_bytes(), &options).unwrap().unwrap();
    let expected = format!("198.51.100.3\0{AGENT}");
    assert_eq!(event.visitor_hash, xxhash_rust::xxh3::xxh3_64(expected.as_bytes()));
}
