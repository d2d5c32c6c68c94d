use super::*;
use proptest::prelude::*;

/// Requests as the products' trackers and libraries send them, each with the events that it becomes.
///
/// A request is its path with the query, and its body. An event is its site, kind and page, then `from` the referrer, `by` the visitor, its ids, its
/// age or time in milliseconds, values, and dimensions. Properties that are dimensions are not repeated.
const RECORDED: &[(&str, &str, &[&str])] = &[
    // Plausible
    (
        "/api/event",
        r#"{"n":"pageview","v":36,"u":"https://example.com/a?utm_source=letter","d":"example.com","r":"https://x.example/"}"#,
        &["example.com view https://example.com/a?utm_source=letter from=https://x.example/"],
    ),
    (
        "/api/event",
        r#"{"n":"engagement","sd":80,"d":"example.com","u":"https://example.com/a","e":4200,"v":36}"#,
        &["example.com engage https://example.com/a engaged_ms=4200"],
    ),
    (
        "/api/event",
        r#"{"n":"pageview","u":"https://example.com/#/cart?step=2","d":"example.com","r":null,"h":1}"#,
        &["example.com view https://example.com/cart?step=2"],
    ),
    (
        "/api/event",
        r#"{"name":"Purchase","url":"https://example.com/a","domain":"a.example, b.example","props":{"plan":"pro","seats":3,"nested":{}},"revenue":{"currency":"EUR","amount":"12.345"}}"#,
        &[
            "a.example Purchase https://example.com/a revenue_cents=1235 currency=EUR plan=pro seats=3",
            "b.example Purchase https://example.com/a revenue_cents=1235 currency=EUR plan=pro seats=3",
        ],
    ),
    (
        "/api/event",
        r#"{"n":404,"u":"https://www.example.com/no","m":"{\"path\":\"/no\"}","$":"{\"currency\":\"JPY\",\"amount\":1200}"}"#,
        &["www.example.com 404 https://www.example.com/no revenue_cents=1200 currency=JPY path=/no"],
    ),
    // Umami
    (
        "/api/send",
        r#"{"type":"event","payload":{"website":"b4e1","hostname":"example.com","screen":"800x600","language":"de","title":"100%25 off","url":"https://example.com/b#top","referrer":"/a?x=1"}}"#,
        &["example.com view https://example.com/b#top from=https://example.com/a?x=1 title=100%25 off"],
    ),
    (
        "/api/send",
        r#"{"type":"event","payload":{"website":"b4e1","hostname":"example.com","title":"A%20caf%C3%A9","url":"/a","referrer":"","id":"ann","tag":"new"}}"#,
        &["example.com view /a by=ann tag=new title=A café"],
    ),
    (
        "/api/send",
        r#"{"type":"event","payload":{"hostname":"example.com","url":"/a","name":"checkout","data":{"revenue":"19.99","currency":"USD","plan":"pro"},"timestamp":1700000000}}"#,
        &["example.com checkout /a time=1700000000000 revenue_cents=1999 currency=USD plan=pro"],
    ),
    (
        "/api/send",
        r#"{"type":"event","payload":{"hostname":"example.com","url":"/a","name":"paid","data":{"commerce":{"currency":"EUR","orderId":"7","tax":1,"items":[{"productId":"x","price":5.5,"quantity":2},{"productId":"y","price":1,"quantity":1}]}}}}"#,
        &["example.com paid /a order=7 revenue_cents=1200 currency=EUR"],
    ),
    (
        "/api/send",
        r#"{"type":"engagement","payload":{"hostname":"example.com","url":"/a","engagement":5000}}"#,
        &["example.com engage /a engaged_ms=5000"],
    ),
    (
        "/api/send",
        r#"{"type":"performance","payload":{"hostname":"example.com","url":"/a","lcp":900,"cls":0.1}}"#,
        &[],
    ),
    (
        "/api/send",
        r#"{"type":"identify","payload":{"hostname":"example.com","url":"/a","id":"ann","data":{"plan":"pro"}}}"#,
        &[],
    ),
    (
        "/api/send",
        r#"{"type":"error","payload":{"version":1,"website":"b4e1","name":"TypeError","url":"/a"}}"#,
        &[],
    ),
    (
        "/api/batch",
        r#"[{"type":"event","payload":{"hostname":"example.com","url":"/a"}},7,{"type":"identify","payload":{}},{"type":"event"},{"type":"later"}]"#,
        &[
            "example.com view /a",
            "error: payload is missing",
            "error: payload is missing",
            r#"error: type is "later": give event"#,
        ],
    ),
    // Matomo
    (
        "/matomo.php?idsite=1&rec=1&url=https%3A%2F%2Fexample.com%2Fa&action_name=A%20page&urlref=https%3A%2F%2Fx.example%2F&_id=0123456789abcdef&pf_net=5&pf_srv=20&pf_tfr=&dimension2=red&send_image=0",
        "",
        &[
            "example.com view https://example.com/a from=https://x.example/ by=0123456789abcdef load_ms=25 dimension2=red title=A page",
        ],
    ),
    (
        "/piwik.php",
        "idsite=1&rec=1&url=https%3A%2F%2Fexample.com%2Fa&e_c=video&e_a=play&e_n=intro&e_v=3&ca=1&_id=0123456789abcdef&uid=ann",
        &[
            "example.com play https://example.com/a by=ann event_value=3 event_category=video event_name=intro",
        ],
    ),
    (
        "/matomo.php?idsite=1&rec=1&url=https://example.com/a&c_n=ad&c_p=x.png&c_t=https://y.example/&ca=1",
        "",
        &[
            "example.com content_impression https://example.com/a content_name=ad content_piece=x.png content_target=https://y.example/",
        ],
    ),
    (
        "/matomo.php?idsite=1&rec=1&url=https://example.com/a&c_n=ad&c_i=click&ca=1",
        "",
        &["example.com content_interaction https://example.com/a content_name=ad"],
    ),
    ("/matomo.php?idsite=1&rec=1&url=https://example.com/a&fa_vid=1&ca=1", "", &[]),
    (
        "/matomo.php?idsite=1&rec=1&url=https://example.com/a&ping=1&action_name=A",
        "",
        &["example.com engage https://example.com/a"],
    ),
    (
        "/matomo.php?idsite=1&rec=1&url=https://example.com/a&search=shoes&search_count=0",
        "",
        &["example.com search https://example.com/a search=shoes"],
    ),
    (
        "/matomo.php?idsite=1&rec=1&url=https://example.com/a&idgoal=3&revenue=2",
        "",
        &["example.com goal https://example.com/a revenue_cents=200 goal=3"],
    ),
    (
        "/matomo.php?idsite=1&rec=1&url=https://example.com/a&idgoal=0&revenue=50&ec_items=%5B%5D",
        "",
        &["example.com cart_update https://example.com/a"],
    ),
    (
        "/matomo.php?idsite=1&rec=1&url=https://example.com/a&idgoal=0&ec_id=7&revenue=50&ec_st=40",
        "",
        &["example.com purchase https://example.com/a order=7 revenue_cents=5000"],
    ),
    (
        "/matomo.php?idsite=1&rec=1&url=https://example.com/a&link=https://y.example/&ca=1",
        "",
        &["example.com outbound_link https://example.com/a link_url=https://y.example/"],
    ),
    (
        "/matomo.php?idsite=1&rec=1&url=https://y.example/&link=https://y.example/",
        "",
        &["example.com outbound_link https://y.example/ link_url=https://y.example/"],
    ),
    (
        "/matomo.php?idsite=1&rec=1&url=https://example.com/x.pdf&download=https://example.com/x.pdf&cdo=60",
        "",
        &["example.com download https://example.com/x.pdf age=60000 link_url=https://example.com/x.pdf"],
    ),
    ("/matomo.php?idsite=1&rec=1", "", &["example.com view https://example.com/shown"]),
    (
        "/matomo.php",
        r#"{"requests":["?idsite=1&rec=1&url=https://example.com/c?d=1&cdt=2023-11-14%2022:13:20","https://m.example/matomo.php?idsite=1&rec=1&url=https://example.com/d",{"idsite":1,"rec":1,"url":"https://example.com/e","cdt":1700000100,"cdo":100},"?idsite=1&url=no",7],"send_image":0}"#,
        &[
            "example.com view https://example.com/c?d=1 time=1700000000000",
            "example.com view https://example.com/d",
            "example.com view https://example.com/e time=1700000000000",
            r#"error: url is "no": give the address of a page, like https://example.com/"#,
            r#"error: an element of requests is "7": give a query string like ?idsite=1&rec=1"#,
        ],
    ),
    // Google Analytics 4
    (
        "/g/collect?v=2&tid=G-1&gcs=G111&cid=11.22&en=page_view&dl=https%3A%2F%2Fexample.com%2Fa%3Fx%3D1&dr=https%3A%2F%2Fx.example%2F&dt=A+page&_et=1500&cn=spring&cm=email",
        "",
        &[
            "example.com view https://example.com/a?x=1&utm_campaign=spring&utm_medium=email from=https://x.example/ by=11.22 engaged_ms=1500 title=A page",
        ],
    ),
    (
        "/g/collect?v=2&tid=G-1&gcs=G100&cid=33.44&dl=https%3A%2F%2Fexample.com%2Fa",
        "en=scroll&epn.percent_scrolled=90&_et=5\r\nen=user_engagement&_et=2000\nen=purchase&epn.value=19.99&ep.transaction_id=t1&cu=EUR\nen=begin_checkout&epn.value=19.99&cu=EUR",
        &[
            "example.com scroll https://example.com/a engaged_ms=5 percent_scrolled=90",
            "example.com engage https://example.com/a engaged_ms=2000",
            "example.com purchase https://example.com/a order=t1 revenue_cents=1999 currency=EUR transaction_id=t1",
            "example.com begin_checkout https://example.com/a currency=EUR value=19.99",
        ],
    ),
    (
        "/mp/collect?measurement_id=G-1&api_secret=x",
        r#"{"client_id":"11.22","timestamp_micros":"1700000000000000","events":[{"name":"purchase ","params":{"page_location":"https://example.com/a","value":5,"currency":"EUR","transaction_id":"t2"}},{"name":"signup","params":{"page_location":"/b","engagement_time_msec":"100"}},{"name":"x"},{"name":"page_view"}]}"#,
        &[
            "example.com purchase https://example.com/a by=11.22 order=t2 time=1700000000000 revenue_cents=500 currency=EUR transaction_id=t2",
            "example.com signup /b by=11.22 time=1700000000000 engaged_ms=100",
            "example.com x /(no-page) by=11.22 time=1700000000000",
            r#"error: page_location is "": give the address of a page, like https://example.com/"#,
        ],
    ),
    // Segment
    (
        "/v1/p",
        r#"{"messageId":"m1","anonymousId":"ann","type":"page","properties":{"title":"A page","path":"/a","url":"https://example.com/a","referrer":""},"context":{"page":{"url":"https://example.com/a","referrer":"https://x.example/"},"campaign":{"name":"spring","source":"letter"},"userAgent":"u"},"timestamp":"2023-11-14T22:13:20.000Z","sentAt":"2023-11-14T22:13:21.000Z"}"#,
        &[
            "example.com view https://example.com/a?utm_campaign=spring&utm_source=letter from=https://x.example/ by=ann id=m1 age=1000 title=A page",
        ],
    ),
    (
        "/v1/batch",
        r#"{"batch":[
            {"type":"track","event":"Product Clicked","messageId":"m1","userId":"ann","properties":{"url":"https://cdn.example/p","price":3},"context":{"page":{"url":"https://example.com/a"}}},
            {"type":"track","event":"Checkout Started","messageId":"m2","userId":"ann","properties":{"order_id":"7","revenue":25,"currency":"EUR"},"context":{"page":{"url":"https://example.com/a"}}},
            {"type":"track","event":"Order Completed","messageId":"m3","userId":"ann","properties":{"order_id":"7","revenue":25,"total":27.5,"currency":"EUR"},"context":{"page":{"url":"https://example.com/a"}}},
            {"type":"track","event":"Order Updated","messageId":"m4","userId":"ann","properties":{"order_id":"7","revenue":25,"total":27.5},"context":{"page":{"url":"https://example.com/a"}}},
            {"type":"track","event":"Plan Renewed","messageId":"m5","userId":"ann","properties":{"revenue":"9,50","currency":"EUR"},"context":{"page":{"url":"https://example.com/a"}}},
            {"type":"identify","userId":"ann","traits":{}},{"type":"later"},7],"sentAt":null}"#,
        &[
            "example.com Product Clicked https://example.com/a by=ann id=m1 price=3 url=https://cdn.example/p",
            "example.com Checkout Started https://example.com/a by=ann id=m2 currency=EUR order_id=7 revenue=25",
            "example.com purchase https://example.com/a by=ann id=m3 order=7 revenue_cents=2500 currency=EUR order_id=7",
            "example.com Order Updated https://example.com/a by=ann id=m4 order_id=7 revenue=25 total=27.5",
            "example.com Plan Renewed https://example.com/a by=ann id=m5 revenue_cents=950 currency=EUR",
            r#"error: type is "later": give track, page"#,
            r#"error: type is "": give track, page"#,
        ],
    ),
    (
        "/v1/track",
        r#"{"event":" Order Refunded","userId":"ann","properties":{"order_id":"7","total":-9.9,"currency":"eur"}}"#,
        &["example.com Order Refunded /(no-page) by=ann revenue_cents=990 currency=EUR order_id=7"],
    ),
    (
        "/v1/batch",
        r#"{"batch":[
            {"type":"track","event":"checkout started","properties":{"order_id":"7","revenue":9.9}},
            {"type":"track","event":"order_completed","properties":{"order_id":"7","total":9.9}}]}"#,
        &[
            "example.com checkout started /(no-page) order_id=7 revenue=9.9",
            "example.com order_completed /(no-page) order=7 revenue_cents=990 order_id=7",
        ],
    ),
    // Snowplow
    (
        "/com.snowplowanalytics.snowplow/tp2",
        r#"{"data":[{"e":"ue","url":"/a","ue_pr":"{\"data\":{\"schema\":\"iglu:x/snowplow_ecommerce_action/\",\"data\":{\"type\":\"refund\"}}}","co":"{\"data\":[{\"schema\":\"iglu:x/refund/\",\"data\":{\"refund_amount\":5,\"currency\":\"GBP\"}}]}"}]}"#,
        &["example.com refund /a revenue_cents=500 currency=GBP type=refund"],
    ),
    (
        "/com.snowplowanalytics.snowplow/tp2",
        r#"{"schema":"iglu:com.snowplowanalytics.snowplow/payload_data/jsonschema/1-0-4","data":[
            {"e":"pv","url":"https://example.com/a","page":"A page","refr":"https://x.example/","eid":"e1","duid":"ann","dtm":"1700000000000","stm":"1700000000500"},
            {"e":"pp","url":"https://example.com/a","eid":"e2","duid":"ann","dtm":"1700000000000","stm":"1700000000500"},
            {"e":"se","url":"https://example.com/a","eid":"e3","se_ca":"video","se_ac":"play","se_va":"3","ttm":"1700000000000","stm":"9"},
            {"e":"tr","url":"https://example.com/a","eid":"e4","tr_id":"7","tr_tt":"8000","tr_cu":"JPY"},
            {"e":"ti","url":"https://example.com/a","eid":"e5","ti_id":"7","ti_pr":"2000","ti_qu":"4"},
            {"e":"xx","url":"https://example.com/a"}]}"#,
        &[
            "example.com view https://example.com/a from=https://x.example/ by=ann id=e1 age=500 title=A page",
            "example.com engage https://example.com/a by=ann id=e2 age=500",
            "example.com play https://example.com/a id=e3 time=1700000000000 event_value=3 event_category=video",
            "example.com purchase https://example.com/a id=e4 order=7 revenue_cents=8000 currency=JPY",
            r#"error: e is "xx": give pv, pp, se, ue, tr or ti"#,
        ],
    ),
    (
        "/com.snowplowanalytics.snowplow/tp2",
        r#"{"data":[
            {"e":"ue","url":"https://example.com/a","eid":"e6","ue_pr":"{\"data\":{\"schema\":\"iglu:com.snowplowanalytics.snowplow/link_click/jsonschema/1-0-1\",\"data\":{\"targetUrl\":\"https://y.example/\"}}}"},
            {"e":"ue","url":"https://example.com/a","eid":"e7","ue_px":"eyJkYXRhIjp7InNjaGVtYSI6ImlnbHU6Y29tLnNob3Avc2lnbnVwL2pzb25zY2hlbWEvMS0wLTAiLCJkYXRhIjp7InBsYW4iOiJwcm8ifX19"},
            {"e":"ue","url":"https://example.com/a","eid":"e8","ue_pr":"{\"data\":{\"schema\":\"iglu:com.snowplowanalytics.snowplow.ecommerce/snowplow_ecommerce_action/jsonschema/1-0-2\",\"data\":{\"type\":\"transaction\"}}}","co":"{\"data\":[{\"schema\":\"iglu:com.snowplowanalytics.snowplow.ecommerce/transaction/jsonschema/1-0-0\",\"data\":{\"transaction_id\":\"8\",\"revenue\":20.5,\"currency\":\"GBP\"}}]}"},
            {"e":"ue","url":"https://example.com/a"}]}"#,
        &[
            "example.com link_click https://example.com/a id=e6 targetUrl=https://y.example/",
            "example.com signup https://example.com/a id=e7 plan=pro",
            "example.com purchase https://example.com/a id=e8 order=8 revenue_cents=2050 currency=GBP type=transaction",
            "error: ue_pr is missing",
        ],
    ),
    ("/i?e=pv&url=https%3A%2F%2Fexample.com%2Fa", "", &["example.com view https://example.com/a"]),
    ("/i?e=pv&p=web", "", &["example.com view https://example.com/shown"]),
];

fn parse(target: &str, body: &[u8]) -> Result<TrackedEvents, String> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let format = FORMATS.iter().find(|format| format.paths.contains(&path)).unwrap();
    let sites = Sites::parse(["example.com"]).unwrap();
    let referer = "https://example.com/shown";
    (format.parse)(&TrackerRequest { path, query, body, referer, sites: &sites })
}

/// Returns an event in the notation of [`RECORDED`].
fn described(event: Result<TrackedEvent, String>) -> String {
    let TrackedEvent { site, id, sent_ms, event } = match event {
        Ok(event) => event,
        Err(message) => return format!("error: {message}"),
    };
    let mut text = format!("{site} {} {}", event.kind, event.url);
    let mut add = |name: &str, value: String| {
        if !value.is_empty() {
            text.push_str(&format!(" {name}={value}"));
        }
    };
    add("from", event.referrer.into_owned());
    add("by", event.visitor.into_owned());
    add("id", id.unwrap_or_default());
    add("order", event.id.clone());
    match (event.time_ms, sent_ms) {
        (Some(time), Some(sent)) => add("age", (sent - time).to_string()),
        (Some(time), None) => add("time", time.to_string()),
        _ => {}
    }
    for (name, value) in event.values {
        add(&name, value.to_string());
    }
    for (name, value) in event.dimensions {
        add(&name, value.into_owned());
    }
    text
}

#[test]
fn every_recorded_request_becomes_its_events() {
    for (target, body, expected) in RECORDED {
        let events: Vec<String> =
            parse(target, body.as_bytes()).unwrap().into_iter().map(described).collect();
        let is_equal = |(event, expected): (&String, &&str)| {
            // The end of an error has an example.
            event == expected || expected.starts_with("error") && event.starts_with(*expected)
        };
        assert!(
            events.len() == expected.len() && events.iter().zip(*expected).all(is_equal),
            "{target} {body}\nis      {events:#?}\nand not {expected:#?}"
        );
    }
}

#[test]
fn properties_are_kept_as_they_were_sent() {
    let body =
        br#"{"n":"x","u":"https://example.com/","d":"example.com","p":{"plan":"pro","seats":3,"nested":{}}}"#;
    let event = parse("/api/event", body).unwrap().remove(0).unwrap();
    assert_eq!(event.event.properties, r#"{"plan":"pro","seats":3,"nested":{}}"#);
}

#[test]
fn the_unreadable_amount_of_a_purchase_is_named() {
    for value in ["NaN", "null", "-1", r#""ten""#] {
        let body = format!(r#"{{"events":[{{"name":"purchase","params":{{"value":{value}}}}}]}}"#);
        let event = parse("/mp/collect", body.as_bytes()).unwrap().remove(0).unwrap().event;
        assert_eq!(event.unreadable_values, ["revenue_cents"], "{value}");
    }
}

#[test]
fn an_unreadable_request_is_refused_with_its_remedy() {
    for (target, body, hint) in [
        ("/api/event", "{", "EOF"),
        ("/api/event", "{}", r#"name is "": give pageview"#),
        ("/api/event", r#"{"n":"pageview"}"#, r#"domain is "": give the address of a page"#),
        ("/matomo.php", r#"{"request":[]}"#, r#"requests is missing: send {"requests""#),
        ("/mp/collect", "{}", "events is missing"),
        ("/com.snowplowanalytics.snowplow/tp2", "{}", "data is missing"),
    ] {
        let error = parse(target, body.as_bytes()).unwrap_err();
        assert!(error.contains(hint), "{target} {body}: {error}");
    }
}

proptest! {
    #[test]
    fn any_request_is_parsed_or_refused_without_a_panic(
        format in 0..FORMATS.len(),
        query in any::<String>(),
        body in prop_oneof![
            prop::collection::vec(any::<u8>(), 0..100),
            r#"\{"(payload|data|batch|events|requests|d|n|url)":(["{}\[\],:0-9eE. -]|null|payload|params){0,40}\}"#.prop_map(String::into_bytes),
        ],
    ) {
        for path in FORMATS[format].paths {
            let _ = parse(&format!("{path}?{query}"), &body);
        }
    }
}

#[test]
fn a_request_whose_events_share_long_texts_is_refused_before_they_are_copied() {
    let sites = Sites::default();
    for (bytes, is_accepted) in [(6_000, true), (9_000, false)] {
        let long = format!("https://example.com/{}", "x".repeat(bytes));
        let many = |element: &str, separator: &str| vec![element; EdgeConfig::MAX_EVENTS].join(separator);
        let query = format!("dl={long}");
        for (path, body) in [
            ("/g/collect", many("en=a", "\n")),
            ("/mp/collect", format!(r#"{{"user_id":"{long}","events":[{}]}}"#, many("{}", ","))),
            ("/api/event", format!(r#"{{"n":"a","u":"{long}","d":"{}"}}"#, many("a", ","))),
            ("/matomo.php", format!(r#"{{"requests":[{}]}}"#, many("{}", ","))),
            ("/i", format!(r#"{{"data":[{}]}}"#, many("{}", ","))),
        ] {
            let request =
                TrackerRequest { path, query: &query, body: body.as_bytes(), referer: &long, sites: &sites };
            let format = FORMATS.iter().find(|format| format.paths.contains(&path)).unwrap();
            match (format.parse)(&request) {
                Ok(events) => assert!(is_accepted && events.len() == EdgeConfig::MAX_EVENTS, "{path}"),
                Err(message) => assert!(!is_accepted && message.contains("send fewer"), "{path}: {message}"),
            }
        }
    }
}

#[test]
fn elements_past_the_limit_are_counted_and_not_read() {
    let most = EdgeConfig::MAX_EVENTS;
    let parse = |at: usize| {
        assert!(at <= most);
        Some(Ok(TrackedEvent::default()))
    };
    assert_eq!(collect_events(0..most, parse).unwrap().len(), most);
    assert!(collect_events(0..most + 1, parse).is_err());
    assert!(collect_events(0..5_000, parse).unwrap_err().contains("has 5000 events"));
}

#[test]
fn a_property_never_takes_the_name_of_a_derived_dimension() {
    let properties = r#"{"source":"agency"," device":"Kindle","status":"paid","visit_source":"x","referrer":"Ann","title":"Clip","author":"Bo"}"#;
    let described_event = format!(r#"{{"data":{{"schema":"iglu:x/play/","data":{properties}}}}}"#);
    let tag = "ep.source=agency&ep.device=Kindle&ep.status=paid&ep.visit_source=x&ep.referrer=Ann&ep.title=Clip&ep.author=Bo";
    for (target, body) in [
        ("/api/event", format!(r#"{{"n":"play","u":"/","p":{properties}}}"#)),
        ("/api/send", format!(r#"{{"payload":{{"name":"play","url":"/","data":{properties}}}}}"#)),
        ("/g/collect?dl=/", format!("en=play&{tag}")),
        ("/mp/collect", format!(r#"{{"events":[{{"name":"play","params":{properties}}}]}}"#)),
        ("/v1/track", format!(r#"{{"event":"play","properties":{properties}}}"#)),
        ("/i", serde_json::json!({"data": [{"e": "ue", "ue_pr": described_event}]}).to_string()),
    ] {
        let mut event = parse(target, body.as_bytes()).unwrap().remove(0).unwrap().event;
        let names = Vec::from_iter(event.dimensions.keys().map(|name| name.replace("property_", "+")));
        assert_eq!(
            names,
            ["author", "+device", "+referrer", "+source", "+status", "+title", "+visit_source"],
            "{target}"
        );
        assert_eq!(event.referrer, "", "{target}");
        fields::restore_own_names(&mut event, &["status".to_owned()]);
        assert_eq!(event.dimensions["status"], "paid");
    }
}

#[test]
fn with_several_sites_an_event_without_a_host_has_the_site_of_its_browser_or_none() {
    let sites = Sites::default().with_added("a.example\nb.example");
    for (target, body) in [
        ("/api/event", r#"{"n":"sale","u":"/thanks"}"#),
        ("/api/send", r#"{"payload":{"name":"sale","url":"/thanks"}}"#),
        ("/matomo.php?idsite=2&idgoal=0&ec_id=7", ""),
        ("/matomo.php?idsite=2&link=https://a.example/", ""),
        ("/matomo.php?idsite=2&download=https://files.example/a.pdf", ""),
        ("/g/collect?en=purchase&dl=/thanks", ""),
        ("/mp/collect", r#"{"events":[{"name":"purchase"}]}"#),
        ("/v1/track", r#"{"event":"Order Completed"}"#),
        ("/i?e=tr&tr_id=7", ""),
    ] {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let format = FORMATS.iter().find(|format| format.paths.contains(&path)).unwrap();
        let [of_server, of_browser] = ["", "https://b.example/"].map(|referer| {
            let request = TrackerRequest { path, query, body: body.as_bytes(), referer, sites: &sites };
            (format.parse)(&request).and_then(|mut events| events.remove(0)).map(|event| event.site)
        });
        assert!(of_server.is_err_and(|message| message.ends_with(TAKES_PAGE)), "{target}");
        assert_eq!(of_browser.as_deref(), Ok("b.example"), "{target}");
    }
}
