//! Comparisons with the usual. It is Sunday, 12:02:30 UTC. Clocks in Berlin went back four weeks ago.

mod guesses;

use crate::CoordinatorConfig;
use crate::tests::support::fake_node::Behavior;
use crate::tests::support::paused_cluster::{PausedCluster, paused_config};
use crate::tests::support::test_cluster::{event, now, rules};
use axum::http::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_model::usual::ages::MAX_STORIES;
use tidemark_proto::v1;

const SITE: &str = "s.de";
const MINUTE: Duration = Duration::from_secs(60);

/// Returns a time of day in UTC, some days ago.
fn at(days_ago: u32, clock: &str) -> EventTime {
    EventTime::parse_rfc3339(&format!("2026-11-22T{clock}:00Z")).unwrap().minus(days_ago * 1_440 * MINUTE)
}

/// Events of a site, by their time.
#[derive(Default)]
struct Past(BTreeMap<EventTime, Vec<v1::Event>>);

impl Past {
    fn views(
        &mut self,
        time: EventTime,
        count: u32,
        url: &str,
        dimensions: &[(&str, &str)],
    ) -> &mut [v1::Event] {
        let events = self.0.entry(time).or_default();
        let first = events.len();
        for reader in 0..count {
            events.push(v1::Event {
                time_ms: time.as_unix_ms(),
                ..event(SITE, url, &format!("{time} {}", first + reader as usize), dimensions)
            });
        }
        &mut events[first..]
    }

    fn daily(&mut self, days_ago: impl IntoIterator<Item = u32>, clock: &str, count: u32) {
        for day in days_ago {
            self.views(at(day, clock), count, "/", &[]);
        }
    }

    /// Adds a story whose views come ten minutes after its publication.
    fn story(&mut self, url: &str, published: EventTime, section: &str, count: u32) {
        self.views(
            published.plus(10 * MINUTE),
            count,
            url,
            &[("published_at", &published.to_string()), ("section", section)],
        );
    }

    fn orders(&mut self, time: EventTime, count: u32, cents: i64) {
        for order in self.views(time, count, "/", &[("currency", "EUR")]) {
            order.values.push(v1::event::ValuesEntry { key: "revenue_cents".into(), value: cents });
        }
    }

    async fn serve(self) -> Site {
        self.serve_in("UTC").await
    }

    async fn serve_in(self, zone: &str) -> Site {
        let calendars = SiteCalendars::new([(SITE.to_owned(), zone.parse().unwrap())], []);
        let config = CoordinatorConfig { calendars, shards: ShardCount::new(2).unwrap(), ..paused_config() };
        let rules = rules(&config);
        let cluster = PausedCluster::with(1, config).await;
        let keep_params = KeepParams::default();
        let rules = SplitRules {
            schema: Some(&rules.schema),
            keep_params: &keep_params,
            times: rules.times,
            shards: rules.shards,
        };
        for (seq, (time, events)) in (1..).zip(self.0) {
            let batch =
                v1::EventBatch { producer: ProducerId::from_u128(2).to_wire(), seq, sealed_at_ms: 0, events };
            for block in &split(&batch, &rules, time).unwrap().blocks {
                cluster.nodes[0].apply(block);
            }
        }
        Site(cluster)
    }
}

struct Site(PausedCluster);

fn with_defaults(mut query: Value) -> Value {
    for (field, default) in [("site", SITE), ("from", "today"), ("versus", "usual")] {
        query.as_object_mut().unwrap().entry(field).or_insert(json!(default));
    }
    query
}

impl Site {
    /// Returns some columns of an answer, with a text for each row. A name that ends in a dot is about views.
    async fn rows(&self, query: Value, names: &str) -> Vec<String> {
        let answer = self.0.query(&with_defaults(query)).await;
        let columns = answer["columns"].as_array().unwrap();
        let mut rows = Vec::new();
        for row in answer["rows"].as_array().unwrap() {
            assert_eq!(row.as_array().unwrap().len(), columns.len(), "{answer}");
            let cells = names.split(' ').map(|name| {
                let name = if name.ends_with('.') { format!("{name}views") } else { name.to_owned() };
                row[columns.iter().position(|column| *column == name).unwrap()].to_string().replace('"', "")
            });
            rows.push(cells.collect::<Vec<_>>().join(" "));
        }
        rows
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_day_is_compared_until_now() {
    let mut past = Past::default();
    for (clock, count) in [("09:00", 30), ("12:01", 20), ("18:00", 50)] {
        past.daily(1..=29, clock, count);
    }
    past.daily([0], "09:00", 80);
    let site = past.serve().await;
    let columns = "views usual. verdict. reason. samples.";
    assert_eq!(site.rows(json!({}), columns).await, ["80 40 better null 4"]);
    assert_eq!(site.rows(json!({"from": "-30m"}), columns).await, ["0 10 weaker null 4"]);
    assert_eq!(site.rows(json!({"from": "-7d"}), "verdict. samples.").await, ["usual 3"]);
    assert_eq!(site.rows(json!({"from": "-8d"}), "usual. reason.").await, ["null too_long"]);

    let hours = site.rows(json!({"granularity": "1h", "fill": true}), columns).await;
    assert_eq!(
        [&hours[8], &hours[9], &hours[12]],
        ["0 0 null too_few_events 4", "80 30 better null 4", "0 20 null running 4"]
    );
    let days = site.rows(json!({"from": "-8d", "granularity": "1d"}), columns).await;
    assert_eq!(
        [&days[0], &days[1], &days[8]],
        ["100 null null too_few_weeks 2", "100 100 usual null 3", "80 100 null running 4"]
    );

    let sums =
        site.rows(json!({"to": "2026-11-23", "granularity": "1h", "versus": "usual:sum"}), columns).await;
    assert_eq!(sums.len(), 24);
    assert_eq!(
        [&sums[11], &sums[12], &sums[23]],
        ["80 30 better null 4", "80 40 better null 4", "null 100 null running 4"]
    );

    site.0.kill(0);
    let hours = site.rows(json!({"granularity": "1h", "versus": "usual:sum"}), "usual. reason.").await;
    assert_eq!(hours[12], "null incomplete");
}

#[tokio::test(start_paused = true)]
async fn the_range_of_a_running_sum_never_falls() {
    let mut past = Past::default();
    past.daily(0..=22, "01:00", 30);
    // The weeks move apart and together, before and after the present.
    for (apart, together, count) in [("03:00", "07:00", 50), ("14:00", "18:00", 200)] {
        past.daily([7, 7, 14], apart, count);
        past.daily([14, 21, 21], together, count);
    }
    past.daily([0], "05:00", 160);
    let site = past.serve().await;
    let sums = json!({"to": "2026-11-23", "granularity": "1h", "versus": "usual:sum"});
    for column in ["low.", "usual.", "high."] {
        let cells = site.rows(sums.clone(), column).await;
        assert!(cells.iter().map(|cell| cell.parse::<u32>().unwrap()).is_sorted(), "{column} {cells:?}");
    }
    assert_eq!(site.rows(sums.clone(), "views verdict.").await[5], "190 better");
    let columns = "low. usual. high. verdict.";
    assert_eq!(site.rows(sums, columns).await[12], site.rows(json!({}), columns).await[0]);
}

#[tokio::test(start_paused = true)]
async fn weeks_are_compared_by_the_clocks_of_the_site() {
    let mut past = Past::default();
    past.daily(0..=28, "09:00", 20);
    past.daily(29..=64, "08:00", 20);
    let site = past.serve().await;
    let columns = "views usual. samples.";
    let ten = json!({"from": at(0, "09:00").to_string(), "to": at(0, "10:00").to_string(), "timezone": "Europe/Berlin"});
    assert_eq!(site.rows(ten, columns).await, ["20 20 8"]);
    let mut change =
        json!({"from": "2026-10-25", "to": "2026-10-26", "granularity": "1h", "timezone": "Europe/Berlin"});
    assert_eq!(site.rows(change.clone(), columns).await, ["20 20 5"]);
    change["versus"] = json!("usual:sum");
    assert_eq!(site.rows(change, columns).await, [vec!["0 0 5"; 11], vec!["20 20 5"; 14]].concat());
}

#[tokio::test(start_paused = true)]
async fn a_single_comparison_does_not_wait_long_for_the_check_of_its_basis() {
    let mut past = Past::default();
    past.daily([7], "09:00", 1);
    past.daily([0], "09:00", 9);
    let site = past.serve().await;
    site.0.nodes[0].set_behavior(Behavior::HangsOnDays);
    let started = tokio::time::Instant::now();
    assert_eq!(site.rows(json!({"versus": "week"}), "views versus.").await, ["9 1"]);
    assert_eq!(started.elapsed().as_secs(), paused_config().query_timeout.as_secs());
}

#[tokio::test(start_paused = true)]
async fn a_trial_and_an_outage_are_no_basis() {
    let mut past = Past::default();
    past.daily(0..=60, "09:00", 1);
    past.daily((0..=29).filter(|&day| day != 14), "10:00", 39);
    past.daily([0], "11:00", 150);
    let site = past.serve().await;
    assert_eq!(site.rows(json!({"from": "-1h"}), "usual. verdict.").await, ["0 better"]);
    assert_eq!(site.rows(json!({}), "usual. samples.").await, ["40 3"]);
    for (from, versus, is_hardly_counted) in
        [("-20d", "month", true), ("today", "14d", true), ("today", "week", false)]
    {
        let answer = site.0.query(&with_defaults(json!({"from": from, "versus": versus}))).await;
        assert_eq!(answer["facts"]["versusHardlyCounted"] == true, is_hardly_counted, "{answer}");
        assert!(answer["rows"][0][1].as_u64() > Some(0), "the number stays: {answer}");
    }

    for (usual, views, expected) in
        [(1, 100, "better null"), (1, 101, "null hardly_counted"), (21, 2_500, "better null")]
    {
        let mut launch = Past::default();
        launch.daily(1..=22, "09:00", usual);
        launch.daily([0], "09:00", views);
        assert_eq!(launch.serve().await.rows(json!({}), "verdict. reason.").await, [expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_list_tells_new_and_lost_values() {
    let mut past = Past::default();
    for day in [0, 7, 14, 21, 22] {
        past.views(at(day, "09:00"), 40, "/", &[("section", "steady")]);
        let name = if day == 0 { "new" } else { "lost" };
        past.views(at(day, "09:00"), 30, &format!("/{name}"), &[("section", name)]);
    }
    let site = past.serve().await;
    let sections = site.rows(json!({"groupBy": ["section"]}), "section views usual. verdict.").await;
    assert_eq!(sections, ["steady 40 40 usual", "new 30 0 better", "lost 0 30 weaker"]);
    assert_eq!(site.rows(json!({"groupBy": ["section"], "limit": 2}), "section").await.len(), 2);
    let pages = site.rows(json!({"groupBy": ["url"]}), "url verdict. reason.").await;
    assert_eq!(pages, ["/ usual null", "/new null too_few_weeks"]);
}

#[tokio::test(start_paused = true)]
async fn each_measure_is_judged_by_its_own_events_and_direction() {
    let mut past = Past::default();
    for day in [0, 7, 14, 21, 22] {
        let value = if day == 0 { 200 } else { 100 };
        let views = past.views(at(day, "09:00"), 100, "/", &[]);
        views[0].values.push(v1::event::ValuesEntry { key: "revenue_cents".into(), value: value * value });
        for view in views {
            view.values.extend(
                ["load_ms", "engaged_ms"].map(|key| v1::event::ValuesEntry { key: key.into(), value }),
            );
        }
    }
    let site = past.serve().await;
    for (measure, expected) in [
        ("visitors", "usual null"),
        ("views/visitors", "usual null"),
        ("engaged_ms", "better null"),
        ("engaged_ms/views", "better null"),
        ("load_ms.p95", "weaker null"),
        ("load_ms.count", "usual null"),
        ("revenue_cents", "null too_few_events"),
        ("load_ms.max", "null not_comparable"),
        ("active", "null not_comparable"),
    ] {
        let query = json!({"measures": [measure, "shares"]});
        assert_eq!(
            site.rows(query, &format!("verdict.{measure} reason.{measure}")).await,
            [expected],
            "{measure}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn links_are_judged_by_their_share_and_one_hit_makes_no_other_weak() {
    let mut past = Past::default();
    for (url, earlier, recent) in
        [("/hit", 40, 300), ("/a", 200, 54), ("/b", 200, 52), ("/few", 4, 4), ("/gone", 80, 0)]
    {
        past.views(at(0, "11:30"), earlier, url, &[]);
        past.views(at(0, "11:50"), recent, url, &[]);
    }
    let site = past.serve().await;
    let query = |versus: &str| json!({"from": "-15m", "groupBy": ["url"], "versus": versus});
    let links = site.rows(query("usual:share:1h"), "url usual. verdict.").await;
    assert_eq!(links, ["/hit 9 better", "/a 45 usual", "/b 45 usual", "/few 1 null", "/gone 18 weaker"]);
    let mut first = query("usual:share:1h");
    first["limit"] = json!(1);
    assert_eq!(site.rows(first, "url usual. verdict.").await, links[..1]);
    let mut exported = Vec::new();
    for part in 0..4 {
        let mut page = query("usual:share:1h");
        page["filters"] = json!([{"dimension": "url", "part": format!("{part}/4")}]);
        exported.extend(site.rows(page, "url usual. verdict.").await);
    }
    exported.sort_by_key(|row| links.iter().position(|link| link == row));
    assert_eq!(exported, links);
    let first_hour = json!({"from": "-1h", "groupBy": ["url"], "versus": "usual:share:1h"});
    assert_eq!(site.rows(first_hour, "reason.").await, ["hardly_counted"; 5]);
    assert_eq!(
        site.rows(query("usual:previous"), "url usual. verdict.").await[..2],
        ["/hit 35 better", "/a 175 weaker"]
    );
}

fn one_story(url: &str, granularity: &str) -> Value {
    json!({"versus": "usual:age", "granularity": granularity, "filters": [{"dimension": "url", "in": [url]}]})
}

#[tokio::test(start_paused = true)]
async fn a_story_stands_beside_others_at_its_age() {
    let mut past = Past::default();
    past.story("/first", at(1, "20:00"), "sport", 1);
    for number in 0..19 {
        let (section, views) = if number < 10 { ("sport", 40) } else { ("arts", 30) };
        past.story(&format!("/{number}"), at(0, "05:00"), section, views);
    }
    past.story("/hit", at(0, "10:45"), "sport", 100);
    past.story("/flop", at(0, "11:40"), "arts", 3);
    past.views(at(0, "11:50"), 20, "/hit", &[("published_at", "2026-11-22T10:45:00Z"), ("section", "sport")]);
    past.views(at(0, "11:50"), 2, "/", &[]);
    past.views(at(0, "11:50"), 1, "/old", &[("published_at", "2026-11-19T10:00:00Z")]);
    past.views(now(), 1, "/young", &[("published_at", "2026-11-22T12:02:00Z")]);
    let site = past.serve().await;
    let columns = "story.views story.age_s story.section samples. usual. verdict.";
    let hit = "120 4650 sport 10 40 better";
    for (versus, homepage) in [("usual:age", "not_a_story"), ("usual", "too_few_weeks")] {
        let list = json!({"from": "-30m", "groupBy": ["url"], "versus": versus});
        assert_eq!(site.rows(list.clone(), columns).await[..2], [hit, "3 1350  19 40 weaker"]);
        assert_eq!(site.rows(list, "reason.").await[2..], [homepage, "old_story", "too_young"]);
    }
    assert_eq!(site.rows(one_story("https://s.de/hit", "all"), columns).await, [hit]);
    assert_eq!(site.rows(one_story("/first", "all"), "reason.").await, ["before_counting"]);
    assert_eq!(site.rows(one_story("/1", "all"), "reason.").await, ["too_few_stories"]);
    let curve = site.rows(one_story("/hit", "5m"), "story.age_s views usual.").await;
    assert_eq!(
        [&curve[0], &curve[3], &curve[16], &curve[37]],
        ["0 0 0", "900 100 40", "4650 120 40", "10800 null 40"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_story_is_judged_for_the_hours_in_which_it_was_out() {
    let mut past = Past::default();
    for hour in 0..24 {
        past.daily(1..=3, &format!("{hour:02}:20"), if hour < 13 { 20 } else { 100 });
    }
    for number in 0..10 {
        past.story(&format!("/{number}"), at(2, &format!("{}:00", 14 + number)), "", 100);
    }
    past.story("/quiet", at(0, "11:00"), "", 15);
    assert_eq!(past.serve().await.rows(one_story("/quiet", "all"), "verdict. samples.").await, ["usual 10"]);
}

#[tokio::test(start_paused = true)]
async fn lists_and_samples_of_stories_are_bounded() {
    let mut past = Past::default();
    past.daily([1], "20:00", 1);
    for number in 0..=MAX_STORIES {
        past.story(&format!("/new/{number}"), at(0, "11:30"), "", 1);
        past.story(&format!("/old/{number}"), at(0, "05:00"), "", 1);
    }
    let list = json!({"from": "-1h", "groupBy": ["url"], "versus": "usual:age"});
    let rows = past.serve().await.rows(list, "reason. samples.").await;
    assert_eq!(rows[MAX_STORIES - 1..], ["too_few_events 40", "too_many_rows 0"]);
}

#[tokio::test(start_paused = true)]
async fn a_range_may_begin_with_1970() {
    let mut past = Past::default();
    past.daily([0], "09:00", 5);
    let site = past.serve().await;
    for versus in ["", "week", "usual", "usual:age", "usual:previous", "usual:share:7d"] {
        for zone in ["UTC", "Europe/Berlin"] {
            let query = json!({"from": "1970-01-01", "timezone": zone, "groupBy": ["url"], "versus": versus});
            assert_eq!(site.rows(query, "views").await, ["5"], "{versus} in {zone}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_form_that_does_not_fit_is_refused_with_the_remedy() {
    let site = Past::default().serve().await;
    for (query, remedy) in [
        (json!({"versus": "usually"}), "give usual, usual:why, usual:sum"),
        (json!({"versus": "usual:share:8d", "groupBy": ["url"]}), "to usual:share:7d"),
        (json!({"versus": "usual:share:59m", "groupBy": ["url"]}), "usual:share:1h to"),
        (json!({"versus": "usual:share:1h"}), "needs groups"),
        (json!({"versus": "usual:sum"}), "needs steps"),
        (json!({"versus": "usual:sum", "granularity": "1h", "measures": ["visitors"]}), "do not add up"),
        (json!({"versus": "usual:sum", "granularity": "1h", "from": "-10000h"}), "at most 10000 steps"),
        (json!({"versus": "usual:age", "groupBy": ["author"]}), "the group url"),
    ] {
        let (status, body) =
            site.0.request(Method::POST, "/v1/query", with_defaults(query).to_string()).await;
        let body = String::from_utf8(body).unwrap();
        assert!(status == 400 && body.contains(remedy), "{body}");
    }
}
