//! Plants differences between two clusters, and finds exactly these.

use super::*;
use crate::numbers::AnswerError;
use std::convert::Infallible;

const NOW: &str = "2026-12-21T12:02:00Z";

/// Event of a cluster: minutes before [`NOW`], URL, device, visitor and id.
type Event = (i64, &'static str, &'static str, u64, u64);

/// Cluster with some events.
#[derive(Default)]
struct Fake {
    events: Vec<Event>,
    lacks_channel: bool,
    refuses_events: bool,
    refuses_urls: bool,
    /// Its region, if another one answers for it.
    instead_of: &'static str,
    /// Minutes for which raw events are kept. 0: forever.
    kept: i64,
}

fn now() -> EventTime {
    EventTime::parse_rfc3339(NOW).unwrap()
}

fn time_of(event: &Event) -> EventTime {
    EventTime::from_unix_ms(now().as_unix_ms() - event.0 * 60_000)
}

impl Coordinator for Fake {
    type Error = Infallible;

    async fn answer(&self, query: v1::Query) -> Result<v1::Answer, AnswerError<Infallible>> {
        let calendar = Calendar::default();
        let time = |text: &str| EventTime::parse_in(text, now(), &calendar).unwrap();
        let from = time(if query.from.is_empty() { "-1h" } else { &query.from });
        let to = time("now");
        let to = if query.to.is_empty() { to } else { time(&query.to) };
        let step: Granularity =
            if query.granularity.is_empty() { "all" } else { &query.granularity }.parse().unwrap();
        let mut rows: BTreeMap<Vec<String>, u64> = BTreeMap::new();
        for event in self.events.iter().filter(|event| (from..to).contains(&time_of(event))) {
            let start = calendar.step_start(step, BucketStart::containing(time_of(event))).time();
            let mut key = vec![start.to_string()];
            key.extend(query.group_by.iter().map(|name| match name.as_str() {
                "url" => event.1.to_owned(),
                "device" => event.2.to_owned(),
                _ => "direct".to_owned(),
            }));
            *rows.entry(key).or_default() += 1;
        }
        let value = |kind| v1::Value { kind: Some(kind) };
        let rows = rows.into_iter().map(|(key, count)| v1::Row {
            values: key
                .into_iter()
                .map(|text| value(Kind::Text(text)))
                .chain(query.measures.iter().map(|_| value(Kind::Integer(count))))
                .collect(),
        });
        // A cluster refuses queries with too many groups.
        if query.group_by.contains(&"url".to_owned()) && self.refuses_urls {
            return Err(AnswerError::TooLarge);
        }
        let timezone = "Asia/Tokyo".to_owned();
        let instead_of = self.instead_of.to_owned();
        let facts = v1::Facts { complete: true, timezone, limit: 9_999, instead_of, ..v1::Facts::default() };
        Ok(v1::Answer { columns: Vec::new(), rows: rows.collect(), facts: Some(facts) })
    }
}

impl ComparedCluster for Fake {
    async fn describe(&self) -> Result<v1::Description, Infallible> {
        let measure =
            |name: &str, kind: &str| v1::MeasureDescription { name: name.into(), kind: kind.into() };
        let mut dimensions = vec!["device".to_owned()];
        dimensions.extend((!self.lacks_channel).then(|| "channel".to_owned()));
        let measures = vec![measure("views", "count"), measure("bounces", "difference")];
        Ok(v1::Description { dimensions, measures, version: "1".into(), ..v1::Description::default() })
    }

    /// Returns one event per page, as a slow search does.
    async fn events(&self, request: v1::EventsRequest) -> Result<Option<v1::EventsReply>, Infallible> {
        if self.refuses_events {
            return Ok(None);
        }
        let [from, to] = [&request.from, &request.to].map(|text| EventTime::parse_rfc3339(text).unwrap());
        let mut events: Vec<&Event> =
            self.events.iter().filter(|event| (from..to).contains(&time_of(event))).collect();
        let all = events.len();
        events.retain(|event| self.kept == 0 || event.0 <= self.kept);
        let missing =
            (events.len() < all).then(|| v1::Missing { reason: "not kept".into(), ..v1::Missing::default() });
        events.sort_by_key(|event| (event.0, event.4));
        let at: usize = request.before.parse().unwrap_or(0);
        let stored = events.get(at).map(|event| v1::StoredEvent {
            id: format!("{:032x}", event.4),
            event: Some(v1::Event {
                time_ms: time_of(event).as_unix_ms(),
                url: event.1.into(),
                kind: "view".into(),
                visitor_hash: event.3,
                ..v1::Event::default()
            }),
            ..v1::StoredEvent::default()
        });
        let next = if at + 1 < events.len() { (at + 1).to_string() } else { String::new() };
        let events = stored.into_iter().collect();
        let missing = missing.into_iter().collect();
        Ok(Some(v1::EventsReply { events, next, missing, ..v1::EventsReply::default() }))
    }
}

fn fake(events: &[Event]) -> Fake {
    Fake { events: events.to_vec(), ..Fake::default() }
}

async fn compare(ours: &Fake, theirs: &Fake, from: &str) -> ClusterComparison {
    let request = ClustersRequest { site: "s.de".into(), from: from.into(), ..ClustersRequest::default() };
    ClusterComparison::read([ours, theirs], &request, now()).await.unwrap()
}

const SAME: [Event; 3] = [(10, "/a", "mobile", 1, 1), (10, "/a", "tv", 2, 2), (500, "/b", "mobile", 1, 3)];

#[tokio::test]
async fn equal_clusters_have_no_difference() {
    let comparison = compare(&fake(&SAME), &fake(&SAME), "").await;
    // Totals, URLs and channels have a row in each of two time steps, and devices have three.
    assert_eq!((comparison.compared, comparison.different, comparison.different_percent()), (9, 0, 0.0));
    assert_eq!(
        (comparison.step, comparison.timezone.as_str(), comparison.missing.len()),
        ("5m", "Asia/Tokyo", 0)
    );
    // 12:02 in London. The five minutes that are running are not compared.
    assert_eq!(comparison.to, "2026-12-21T21:00:00+09:00");
    let events = comparison.events.unwrap();
    assert_eq!((events.same, events.other_ids, events.different(), events.missing.len()), (3, 0, 0, 0));
}

#[tokio::test]
async fn each_difference_is_listed_with_its_rows_and_events() {
    // One event is missing there, one has another device, one came through another producer, and one is only there.
    let ours = fake(&[&SAME[..], &[(20, "/lost", "tv", 5, 6), (30, "/c", "tv", 7, 7)]].concat());
    let theirs = fake(&[
        (10, "/a", "mobile", 1, 1),
        (10, "/a", "mobile", 2, 2),
        SAME[2],
        (30, "/c", "tv", 7, 70),
        (25, "/new", "tv", 9, 9),
    ]);
    let comparison = compare(&ours, &theirs, "").await;
    let row = |row: &RowDifference| {
        let [pair] = &row.numbers[..] else { panic!("{row:?}") };
        let [ours, theirs] = [&pair.ours, &pair.theirs].map(shown_number);
        format!("{} {} {} {ours}:{theirs}", &row.time[11..16], row.dimension, row.value)
    };
    let rows: Vec<String> = comparison.rows.iter().map(row).collect();
    let expected = [
        "20:35   :1",
        "20:40   1:",
        "20:35 url /new :1",
        "20:40 url /lost 1:",
        "20:35 channel direct :1",
        "20:40 channel direct 1:",
        "20:35 device tv :1",
        "20:40 device tv 1:",
        "20:50 device mobile 1:2",
        "20:50 device tv 1:",
    ];
    assert_eq!((rows, comparison.different), (expected.map(str::to_owned).to_vec(), 10));
    let events = comparison.events.as_ref().unwrap();
    assert_eq!((events.same, events.other_ids, events.only_ours, events.only_theirs), (4, 1, 1, 1));
    let listed: Vec<(&str, bool)> = events.listed.iter().map(|event| (&*event.url, event.is_ours)).collect();
    assert_eq!(listed, [("/lost", true), ("/new", false)]);

    let csv = String::from_utf8(clusters_to_csv(&comparison)).unwrap();
    assert!(csv.contains("2026-12-21T20:50:00+09:00,device,mobile,views,1,2\r\n"), "{csv}");
    assert!(csv.contains(",event,00000000000000000000000000000009,view,0,1\r\n"), "{csv}");
    let json = clusters_to_json(&comparison, 3);
    assert_eq!((json["rows"].as_array().unwrap().len(), &json["rowsDifferent"]), (3, &10.into()));
    assert_eq!(json["events"]["listed"][0]["only"], "ours");
}

#[tokio::test]
async fn events_that_one_cluster_no_longer_keeps_are_no_difference() {
    let short = Fake { kept: 60, ..fake(&SAME) };
    let comparison = compare(&fake(&SAME), &short, "").await;
    let events = comparison.events.unwrap();
    assert_eq!((events.same, events.different(), events.read_from), (2, 0, Some(time_of(&SAME[2]))));
    assert_eq!(events.missing.into_iter().collect::<Vec<String>>(), ["not kept"]);
}

#[tokio::test]
async fn a_long_range_is_compared_by_finished_days_and_common_names() {
    let other = Fake { lacks_channel: true, ..fake(&SAME[..2]) };
    let comparison = compare(&fake(&SAME), &other, "-7d").await;
    assert_eq!(comparison.step, "1d");
    // The day of today has not ended.
    assert_eq!((comparison.to.as_str(), comparison.different), ("2026-12-21T00:00:00+09:00", 0));
    assert_eq!(comparison.one_sided, ["channel"]);
}

#[tokio::test]
async fn only_rows_are_compared_without_the_right_to_single_events() {
    let comparison = compare(&fake(&SAME), &Fake { refuses_events: true, ..fake(&SAME) }, "").await;
    assert_eq!((comparison.compared, &comparison.events), (9, &None));
    assert_eq!(clusters_to_json(&comparison, 3)["events"]["notCompared"], EVENTS_NOT_COMPARED);
}

#[tokio::test]
async fn a_list_that_a_cluster_refuses_is_left_out() {
    let refusing = Fake { refuses_urls: true, ..fake(&SAME) };
    let comparison = compare(&fake(&SAME), &refusing, "-1h").await;
    assert_eq!((comparison.different, comparison.left_out.len()), (0, 1));
    assert!(comparison.left_out[0].starts_with("url has too many values"), "{:?}", comparison.left_out);
}

#[tokio::test]
async fn a_range_without_a_finished_step_is_an_error() {
    let request = ClustersRequest { site: "s.de".into(), from: "-1m".into(), ..ClustersRequest::default() };
    let cluster = Fake::default();
    let error = ClusterComparison::read([&cluster, &cluster], &request, now()).await.unwrap_err();
    assert!(error.to_string().contains("begin earlier"), "{error}");
}

#[tokio::test]
async fn answers_of_another_region_do_not_make_two_regions_look_equal() {
    let comparison = compare(&fake(&SAME), &Fake { instead_of: "us", ..fake(&SAME) }, "").await;
    assert_eq!(
        Vec::from_iter(comparison.missing),
        ["region us lacks events, so another one has answered for it"]
    );
}
