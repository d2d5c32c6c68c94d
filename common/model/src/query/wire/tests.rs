//! Tests of queries on the wire.

use super::*;

fn wire() -> v1::Query {
    v1::Query { site: "Example.com".to_owned(), ..v1::Query::default() }
}

fn parse(wire: &v1::Query) -> Result<Query, QueryError> {
    let now = EventTime::parse_rfc3339("2015-05-17T10:07:30Z").unwrap();
    Query::parse(wire, &Schema::default(), now)
}

fn error(change: impl FnOnce(&mut v1::Query)) -> QueryError {
    let mut query = wire();
    change(&mut query);
    parse(&query).unwrap_err()
}

#[test]
fn a_query_with_only_a_site_reads_its_views_of_the_last_hour() {
    let query = parse(&wire()).unwrap();
    assert_eq!(query.site, SiteSelection::One("example.com".to_owned()));
    assert_eq!(query.from.to_string(), "2015-05-17T09:05:00Z");
    assert_eq!(query.to.to_string(), "2015-05-17T10:10:00Z");
    assert_eq!((query.measures[0].name.as_str(), query.limit), ("views", DEFAULT_LIMIT));
}

#[test]
fn the_first_day_of_1970_is_valid_in_every_time_zone() {
    let east = v1::Query { from: "1970-01-01T00:00:00+14:00".to_owned(), ..wire() };
    assert_eq!(parse(&east).unwrap().from, EventTime::EPOCH);
    assert_eq!(error(|query| query.from = "1969-12-31T23:59:59+14:00".to_owned()).field, "from");
}

#[test]
fn names_that_the_schema_lacks_differ_from_other_errors() {
    let measure = error(|query| query.measures = vec!["likes".to_owned()]);
    assert_eq!(measure.unknown, Some(UnknownName::Measure("likes".to_owned())));
    let distribution = error(|query| query.measures = vec!["read_ms.p95".to_owned()]);
    assert_eq!(distribution.unknown.unwrap().to_string(), "measure read_ms");
    let group = error(|query| query.group_by = vec!["colour".to_owned()]);
    assert_eq!(group.unknown, Some(UnknownName::Dimension("colour".to_owned())));
    let filter = v1::Filter { dimension: "colour".to_owned(), ..Default::default() };
    assert_eq!(error(|query| query.filters = vec![filter]).unknown.unwrap().name(), "colour");
    assert_eq!(error(|query| query.measures = vec!["load_ms.p333".to_owned()]).unknown, None);
    assert_eq!(error(|query| query.order_by = "likes".to_owned()).unknown, None);
}

#[test]
fn the_range_grows_to_whole_steps() {
    let mut query = wire();
    query.granularity = "1d".to_owned();
    let query = parse(&query).unwrap();
    assert_eq!(
        (query.from.to_string(), query.to.to_string()),
        ("2015-05-17T00:00:00Z".into(), "2015-05-18T00:00:00Z".into())
    );
}

#[test]
fn a_parsed_query_survives_a_round_trip() {
    let mut query = wire();
    query.measures = ["views", "load_ms.p95", "load_ms.max"].map(str::to_owned).to_vec();
    query.group_by = ["url", "device"].map(str::to_owned).to_vec();
    query.filters = vec![
        v1::Filter { dimension: "device".into(), r#in: vec!["mobile".into()], ..Default::default() },
        v1::Filter { dimension: "url".into(), prefix: Some(String::new()), ..Default::default() },
    ];
    query.order_by = "load_ms.max".to_owned();
    query.versus = "7d".to_owned();
    let parsed = parse(&query).unwrap();
    assert_eq!(parsed.columns.len(), 2);
    assert_eq!(parse(&parsed.to_wire()), Ok(parsed));
}

#[test]
fn every_condition_selects_its_values_and_survives_a_round_trip() {
    let some = |text: &str| Some(text.to_owned());
    let filter = v1::Filter { dimension: "url".into(), ..Default::default() };
    let values = ["/news/a.html", "/news/b", "/sport/a.html", ""];
    for (filter, selected) in [
        (v1::Filter { prefix: some("/news"), ..filter.clone() }, [true, true, false, false]),
        (v1::Filter { not_prefix: some("/news"), ..filter.clone() }, [false, false, true, true]),
        (v1::Filter { suffix: some(".html"), ..filter.clone() }, [true, false, true, false]),
        (v1::Filter { not_suffix: some(".html"), ..filter.clone() }, [false, true, false, true]),
        (v1::Filter { contains: some("/a"), ..filter.clone() }, [true, false, true, false]),
        (v1::Filter { not_contains: some("/a"), ..filter.clone() }, [false, true, false, true]),
        (v1::Filter { part: some("0/1"), ..filter.clone() }, [true; 4]),
    ] {
        let parsed = parse(&v1::Query { filters: vec![filter.clone()], ..wire() }).unwrap();
        assert_eq!(values.map(|value| parsed.filters[0].predicate.passes(value)), selected, "{filter:?}");
        assert_eq!(parsed.to_wire().filters, [filter]);
    }
    let two = v1::Filter { prefix: some("/a"), contains: some("b"), ..filter.clone() };
    assert!(error(|query| query.filters = vec![two]).message.contains("exactly one"));
    for part in ["", "1", "16/16", "-1/2", "0/0"] {
        let filter = v1::Filter { part: some(part), ..filter.clone() };
        assert!(error(|query| query.filters = vec![filter]).message.contains("0/16"), "{part}");
    }
}

#[test]
fn an_unknown_name_gets_a_suggestion() {
    let list = |name: &str| vec![name.to_owned()];
    for (refusal, hint) in [
        (error(|query| query.group_by = list("devcie")), "did you mean device?"),
        (error(|query| query.group_by = list("URL")), "did you mean url?"),
        (error(|query| query.measures = list("visitor")), "did you mean visitors or"),
    ] {
        assert!(refusal.message.contains(hint), "{refusal}");
    }
    assert!(!error(|query| query.group_by = list("planet")).message.contains("mean"));
}

#[test]
fn active_can_end_now_even_at_the_end_of_a_bucket() {
    let query = v1::Query { measures: vec!["active".to_owned()], ..wire() };
    let now = EventTime::parse_rfc3339("2015-05-17T10:05:00Z").unwrap();
    let parsed = Query::parse(&query, &Schema::default(), now).unwrap();
    assert_eq!(parsed.to, now);
    assert_eq!(Query::parse(&parsed.to_wire(), &Schema::default(), now), Ok(parsed));
}

#[test]
fn named_offsets_keep_the_weekday_and_survive_a_round_trip() {
    for (name, days) in [("week", 7), ("month", 28), ("year", 364), ("1d", 1)] {
        let parsed = parse(&v1::Query { versus: name.to_owned(), ..wire() }).unwrap();
        assert_eq!(parsed.versus, Some(Duration::from_secs(days * 86_400)), "{name}");
        assert_eq!(parse(&parsed.to_wire()), Ok(parsed));
    }
}

#[test]
fn an_error_names_the_field_and_the_valid_values() {
    let list = |values: &[&str]| values.iter().map(|&value| value.to_owned()).collect::<Vec<_>>();
    for (refusal, field, hint) in [
        (error(|query| query.site.clear()), "site", "* for all"),
        (error(|query| query.from = "last week".into()), "from", "RFC 3339"),
        (error(|query| query.to = "-2h".into()), "to", "not after"),
        (error(|query| query.to = "2200-01-01T00:00:00Z".into()), "to", "2106"),
        (error(|query| query.granularity = "2m".into()), "granularity", "5m, 1h, 1d, 1w, 1month or all"),
        (error(|query| query.measures = list(&["views", "likes"])), "measures[1]", "engaged_ms"),
        (error(|query| query.measures = list(&["load_ms"])), "measures[0]", ".p95"),
        (error(|query| query.measures = list(&["load_ms.p420"])), "measures[0]", ".p95"),
        (error(|query| query.measures = list(&["views.p50"])), "measures[0]", "give views"),
        (error(|query| query.group_by = list(&["url", "planet"])), "groupBy[1]", "country"),
        (error(|query| query.group_by = list(&["plan"])), "groupBy[0]", "more.NAME"),
        (error(|query| query.group_by = list(&["os", "more.os"])), "groupBy", "one name"),
        (error(|query| query.group_by = list(&["url", "url"])), "groupBy[1]", "already"),
        (error(|query| query.order_by = "visitors".into()), "orderBy", "give one of views"),
        (error(|query| query.limit = 10_001), "limit", "10000"),
        (error(|query| query.versus = "7y".into()), "versus", "7d"),
        (error(|query| query.versus = "fortnight".into()), "versus", "week, month or year"),
        (error(|query| query.measures = list(&["active.p95"])), "measures[0]", "give active"),
        (error(|query| query.measures = list(&["likes"])), "measures[0]", "active"),
        (
            error(|query| {
                query.measures = list(&["active"]);
                query.granularity = "5m".into();
            }),
            "granularity",
            "give all",
        ),
        (
            error(|query| {
                query.measures = list(&["views", "active"]);
                query.to = "-5m".into();
            }),
            "to",
            "leave `to` out",
        ),
        (error(|query| query.versus = "90s".into()), "versus", "5 minutes"),
        (error(|query| query.filters = vec![v1::Filter::default()]), "filters[0].dimension", "country"),
        (
            error(|query| {
                query.filters = vec![v1::Filter { dimension: "device".into(), ..Default::default() }]
            }),
            "filters[0]",
            "exactly one",
        ),
    ] {
        assert_eq!(refusal.field, field);
        assert!(refusal.message.contains(hint), "{refusal}");
    }
}
