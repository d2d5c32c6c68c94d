use super::*;
use crate::log::{LineParser, LogEvent, LogFormat};

const AGENT: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";

/// Reads lines after these directives.
fn read(directives: &[&str], lines: &[String]) -> Vec<LogEvent<'static>> {
    let mut parser = LineParser::new(ParseOptions::new(LogFormat::Auto, "example.com")).unwrap();
    for directive in directives {
        assert_eq!(parser.parse(directive.as_bytes()), Ok(None));
    }
    lines.iter().map(|line| parser.parse(line.as_bytes()).unwrap().unwrap().into_owned()).collect()
}

fn dimension(event: &LogEvent<'_>, name: &str) -> String {
    String::from_utf8_lossy(event.dimension(name).unwrap_or_default()).into_owned()
}

#[test]
fn cloudfront_encodes_percent_signs_once_more() {
    let fields = "#Fields: date time x-edge-location c-ip cs-method cs(Host) cs-uri-stem sc-status cs(Referer) cs(User-Agent) cs-uri-query x-host-header";
    let line = |agent: String| {
        format!(
            "2024-03-12\t10:00:01\tFRA2\t192.0.2.7\tGET\td1.cloudfront.net\t/caf%25C3%25A9/\t200\thttps://a.example/x%2520y\t{agent}\tutm_source=letter&utm_campaign=Spring%2520sale\texample.com"
        )
    };
    let agents = [AGENT.replace(' ', "%20"), AGENT.replace(' ', "%2520")];
    let events = read(&[fields], &agents.map(line));
    for event in events {
        assert_eq!(&event.url[..], b"/caf%C3%A9/");
        assert_eq!(dimension(&event, "campaign"), "spring sale");
        assert_eq!(dimension(&event, "referrer_url"), "https://a.example/x%20y");
        assert_eq!(&event.host[..], b"example.com");
        let visitor = format!("192.0.2.7\0{AGENT}");
        assert_eq!(event.visitor_hash, xxhash_rust::xxh3::xxh3_64(visitor.as_bytes()));
    }
    let app = sent_to_cloudfront(Field::Agent, b"My%2520App/1.0%20(+https://a.example)");
    assert_eq!(app, b"My%20App/1.0 (+https://a.example)", "the app itself sends %20");
}

#[test]
fn texts_in_quotes_are_one_value() {
    let fields = "#Fields: date time cs-method cs-uri-stem cs(User-Agent) cs(Cookie) c-ip sc-status";
    let agent = AGENT.replace(' ', "+");
    let line =
        |agent: &str, cookie: &str| format!("2024-03-12 10:00:01 GET /a {agent} {cookie} 192.0.2.7 200");
    let lines = [
        line(&agent, "-"),
        line(&agent, "\"basket=3; lang=en\""),
        line(&format!("\"{AGENT}\""), "\"a \"\"b\"\" c\""),
        line(&agent, "\"open"),
        line(&agent, "a\"b\"c"),
    ];
    let visitor = format!("192.0.2.7\0{AGENT}");
    for event in read(&[fields], &lines) {
        assert_eq!((event.kind, &event.url[..]), ("view", &b"/a"[..]));
        assert_eq!(event.visitor_hash, xxhash_rust::xxh3::xxh3_64(visitor.as_bytes()));
    }
}

#[test]
fn only_answered_requests_for_pages_are_views() {
    let fields = "#Fields: date time cs-method cs-uri-stem c-ip cs(User-Agent) sc-status";
    let agent = AGENT.replace(' ', "+");
    let line =
        |method: &str, status: &str| format!("2024-03-12 10:00:01 {method} /a 192.0.2.7 {agent} {status}");
    let lines =
        [line("GET", "200"), line("POST", "200"), line("HEAD", "200"), line("GET", "000"), line("-", "-")];
    let purposes: Vec<String> =
        read(&[fields], &lines).iter().map(|event| dimension(event, "request")).collect();
    assert_eq!(purposes, ["page", "call", "call", "error", "error"]);
}

#[test]
fn the_date_may_be_in_a_directive_and_times_may_be_local() {
    let time_only =
        read(&["#Date: 2024-03-12 00:00:13", "#Fields: time cs-uri-stem"], &["10:00:01 /a".to_owned()]);
    assert_eq!((time_only[0].time_ms, time_only[0].has_zone), (1_710_237_601_000, true));
    let local =
        read(&["#Fields:   date-local time-local   cs-uri-stem"], &["2024-03-12 10:00:01.363 /a".to_owned()]);
    assert_eq!((local[0].time_ms, local[0].has_zone), (1_710_237_601_363, false));
}
