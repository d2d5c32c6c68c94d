use super::*;
use crate::log::cache::LineCache;
use crate::log::{LogEvent, LogFormat, ParseOptions};

const AGENT: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:123.0) Gecko/20100101 Firefox/123.0";

fn read<'a>(definition: &str, line: &'a str) -> LogEvent<'a> {
    let options = ParseOptions::new(LogFormat::Combined, "example.com");
    Definition::new(definition, Some("x-forwarded-for"))
        .unwrap()
        .parse(line.as_bytes())
        .unwrap()
        .into_event(&options, &mut LineCache::default())
}

#[test]
fn definitions_of_nginx_and_apache_read_the_lines_that_they_make() {
    let nginx = "log_format main '$remote_addr - $remote_user [$time_local] \"$request\" '\n    '$status $body_bytes_sent \"$http_referer\" '\n    '\"$http_user_agent\" \"$http_x_forwarded_for\" $upstream_response_time $request_time';";
    let line = format!(
        r#"10.0.0.1 - ann lee [12/Mar/2024:10:00:01 +0000] "GET /a?b HTTP/1.1" 200 512 "https://t.co/x" "{AGENT}" "192.0.2.7" 0.010, 0.020 0.080"#
    );
    let apache = r#"LogFormat "%h %l %u %t \"%r\" %>s %b \"%{Referer}i\" \"%{User-agent}i\" \"%{X-Forwarded-For}i\" %D" timed"#;
    let timed = format!(
        r#"10.0.0.1 - - [12/Mar/2024:10:00:01 +0000] "GET /a?b HTTP/1.1" 200 512 "https://t.co/x" "{AGENT}" "192.0.2.7" 80000"#
    );
    for event in [read(nginx, &line), read(apache, &timed)] {
        assert_eq!(event.time_ms, 1_710_237_601_000);
        assert_eq!(event.url, &b"/a"[..]);
        assert_eq!(event.dimension("referrer"), Some(&b"t.co"[..]));
        assert_eq!(event.values, [("bytes", 512), ("load_ms", 80)]);
        let visitor = format!("192.0.2.7\0{AGENT}");
        assert_eq!(event.visitor_hash, xxhash_rust::xxh3::xxh3_64(visitor.as_bytes()));
    }
}

#[test]
fn other_separators_and_units_are_read() {
    let event = read(
        "$msec|$remote_addr|$request_method|$request_uri|$status",
        "1710237601.655|192.0.2.7|GET|/a b|404",
    );
    assert_eq!((event.time_ms, &event.url[..]), (1_710_237_601_655, &b"/a b"[..]));
    let event = read("%t %U%q %{ms}T", "[12/Mar/2024:10:00:01 +0000] /a?x=1 80");
    assert_eq!((&event.url[..], event.value("load_ms")), (&b"/a"[..], Some(80)));
}

#[test]
fn a_definition_without_a_time_or_a_request_names_what_it_lacks() {
    let error = |text| Definition::new(text, None).unwrap_err();
    assert_eq!(error("$remote_addr \"$request\""), DefinitionError::NoTime);
    assert_eq!(error("%h %t"), DefinitionError::NoRequest);
    assert_eq!(error(""), DefinitionError::NoTime);
}
