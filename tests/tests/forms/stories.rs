//! Facts of pages and goals in queries: the same numbers from every form of the events, and beyond the limits of single queries.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::runner::{Case, Form};
use super::support::{clock, days_before, relax_timeouts};
use serde_json::{Value, json};
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::query::{MAX_FILTER_VALUES, MAX_LIMIT, MAX_PART_LIMIT};
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::http::Http;
use tidemark_tests::traffic::history_support::{DAY, MINUTE};

const SITE: &str = "news.example";
/// Enough for a day to get totals.
const PLAIN_VIEWS: usize = 17_000;

fn view(url: &str, visitor: &str, time: EventTime, dimensions: &Value) -> Value {
    json!({"site": SITE, "url": url, "visitor": visitor, "time": time.as_unix_ms(), "dimensions": dimensions})
}

fn subscription(visitor: &str, time: EventTime, dimensions: &Value) -> Value {
    let mut event = view("/thanks", visitor, time, dimensions);
    event["kind"] = json!("subscribe");
    event["values"] = json!({"revenue_cents": 900});
    event
}

async fn start(events: &[Value]) -> Cluster {
    start_in(events, &SiteCalendars::default()).await
}

async fn start_in(events: &[Value], calendars: &SiteCalendars) -> Cluster {
    let cluster = Cluster::start(2, 4, clock(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        coordinator.calendars = calendars.clone();
        node.verify_every = None;
        node.keep = 50 * DAY;
    })
    .await;
    cluster.until_history_is_read().await;
    for events in events.chunks(5_000) {
        assert_eq!(
            cluster.http.post("/v1/events", json!(events).to_string()).await.1["accepted"],
            events.len()
        );
    }
    for goal in [json!({"name": "Paid", "kind": "subscribe"}), json!({"name": "Thanks", "url": "/thanks"})] {
        assert_eq!(cluster.http.post(&format!("/v1/goals?site={SITE}"), goal.to_string()).await.0, 200);
    }
    cluster
}

/// Returns eight readers' events. The stories are read at midnight, and the conversions follow an hour later.
fn newspaper(day: EventTime) -> Vec<Value> {
    let joint = json!({"title": "Tides", "author": ["Ann Lee", "Bo Chen"], "published_at": day.to_string()});
    let solo = json!({"title": "Ferry", "author": "Ann Lee", "published_at": "2020-01-01T00:00:00Z"});
    let mut events = vec![view("/", "", day, &json!({})); PLAIN_VIEWS];
    events.extend(["a", "b", "c", "d"].map(|visitor| view("/joint", visitor, day, &joint)));
    events.extend(["a", "e"].map(|visitor| view("/solo", visitor, day, &solo)));
    events.push(view("/", "h", day, &json!({})));
    let later = day.plus(60 * MINUTE);
    for (visitor, story, entry, currency) in [
        ("a", "/joint", "/", "EUR"),
        ("a", "/joint", "/", "EUR"),
        ("a", "/joint", "/", "USD"),
        ("a", "/solo", "/", "EUR"),
        ("e", "/solo", "/solo", "EUR"),
        ("f", "", "/", "EUR"),
        ("g", "", "", "EUR"),
    ] {
        events.push(subscription(
            visitor,
            later,
            &json!({"visit_story": story, "visit_entry": entry, "currency": currency}),
        ));
    }
    events.push(view("/thanks", "e", later, &json!({"visit_story": "/solo"})));
    events
}

async fn ask(http: &Http, parameters: &str) -> Value {
    let site = if parameters.contains("site=") { String::new() } else { format!("site={SITE}&") };
    let (status, body) = http.get(&format!("/v1/query?{site}{parameters}")).await;
    assert_eq!(status, 200, "{parameters}: {body}");
    let answer: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(answer["facts"]["complete"], true, "{parameters}: {}", answer["facts"]);
    answer
}

async fn check(http: &Http, common: &str, cases: &[(&str, Value)]) {
    for (parameters, rows) in cases {
        assert_eq!(
            ask(http, &format!("{common}&{parameters}")).await["rows"],
            *rows,
            "{common}&{parameters}"
        );
    }
}

async fn check_pages(http: &Http, range: &str) {
    let cases = [
        (
            "groupBy=url.title,url,url.author&measures=visitors&limit=1",
            json!([["Tides", "/joint", "Ann Lee, Bo Chen", 4]]),
        ),
        // One reader has read both stories of Ann Lee.
        ("groupBy=url.author&measures=visitors", json!([["", 5], ["Ann Lee", 5], ["Bo Chen", 4]])),
        ("filter=url.author=Ann Lee&measures=views,visitors", json!([[6, 5]])),
        ("filter=url.author=Ann Lee&measures=views,visitors&site=*", json!([[6, 5]])),
        ("filter=url.author=Nobody&groupBy=url", json!([])),
        ("filter=url.author!=Bo Chen&filter=url.title!=&groupBy=url", json!([["/solo", 2]])),
        ("groupBy=url.author&measures=visitors/views&limit=1", json!([["Bo Chen", 1.0]])),
        (
            "groupBy=author&measures=url.stories,url.new_stories,url.count,views",
            json!([["Ann Lee", 2, 1, 2, 6], ["Bo Chen", 1, 1, 1, 4], ["", 0, 0, 2, PLAIN_VIEWS + 2]]),
        ),
        ("filter=url^=/s&measures=url.stories,url.new_stories,views", json!([[1, 0, 2]])),
        ("filter=published_at!=&measures=url.count,visitors&site=*", json!([[2, 5]])),
    ];
    check(http, range, &cases).await;
}

async fn check_goals(http: &Http, range: &str) {
    let cases = [
        ("filter=goal=Paid", json!([[7, 4, 8, 0.5]])),
        (
            "filter=goal.position=1&groupBy=visit_story.author",
            json!([["Ann Lee", 5, 2, 5, 0.4], ["Bo Chen", 3, 1, 4, 0.25], ["", 2, 2, null, null]]),
        ),
        (
            "filter=goal=Paid&groupBy=visit_story,visit_story.title&orderBy=conversion_rate&limit=1",
            json!([["/solo", "Ferry", 2, 2, 2, 1.0]]),
        ),
        ("filter=goal=Paid&filter=visit_story.author=Bo Chen", json!([[3, 1, 4, 0.25]])),
        ("filter=goal=Paid&filter=visit_story.title=Tides", json!([[3, 1, 4, 0.25]])),
        ("filter=goal=Paid&filter=visit_story=&filter=visit_entry!=", json!([[1, 1, null, null]])),
        ("filter=goal=Paid&filter=currency=CHF", json!([[0, 0, 8, 0.0]])),
        ("filter=goal=Thanks&groupBy=visit_story", json!([["/solo", 1, 1, 2, 0.5]])),
    ];
    check(
        http,
        &format!("{range}&measures=conversions,converting_visitors,reached_visitors,conversion_rate"),
        &cases,
    )
    .await;
    let revenue = json!([["EUR", 5_400, 900.0], ["USD", 900, 900.0]]);
    check(
        http,
        range,
        &[
            ("filter=goal=Paid&groupBy=currency&measures=revenue,revenue/conversions", revenue),
            // Euros and dollars have no sum.
            ("measures=count(subscribe),revenue_cents", json!([[7, null]])),
            ("filter=currency=EUR&measures=revenue_cents", json!([[5_400]])),
            (
                "filter=visit_story!=&groupBy=visit_story&measures=count(subscribe),revenue_cents",
                json!([["/joint", 3, null], ["/solo", 2, 1_800]]),
            ),
        ],
    )
    .await;
}

/// Checks the two hours after the views of the stories.
async fn check_steps(http: &Http, day: EventTime) {
    let [first, second, end] = [60, 120, 180].map(|minutes| day.plus(minutes * MINUTE).to_string());
    let common =
        format!("from={first}&to={end}&granularity=1h&filter=goal=Paid&filter=visit_story.author=Bo Chen");
    let cases = [
        ("groupBy=visit_story.title&fill=true", json!([[first, "Tides", 3], [second, "Tides", 0]])),
        ("versus=1h", json!([[first, 3, 0], [second, 0, 3]])),
    ];
    check(http, &common, &cases).await;
}

async fn check_hints(http: &Http, range: &str) {
    for (parameters, hint) in [
        ("filter=goal=Paid&groupBy=author", Some("visit_story.author")),
        ("filter=goal=Paid&filter=source=Google", Some("visit_source")),
        ("filter=goal=Paid&measures=views", Some("conversions")),
        ("filter=author=Ann Lee&measures=count(subscribe)", Some("visit_story.author")),
        ("groupBy=author&measures=revenue_cents", Some("visit_story.author")),
        ("filter=kind=subscribe&groupBy=author", Some("visit_story.author")),
        ("groupBy=url.author&measures=views,count(subscribe)", Some("visit_story.author")),
        ("filter=goal=Paid&groupBy=visit_story.author", None),
        ("filter=author=Nobody&measures=views,shares,visitors", None),
    ] {
        let answer = ask(http, &format!("{range}&{parameters}")).await;
        let hints = &answer["facts"]["hints"];
        assert!(
            hint.map_or(hints[0].is_null(), |hint| hints.to_string().contains(hint)),
            "{parameters}: {hints}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_form_of_a_day_has_the_same_stories_and_conversions() {
    let day = days_before(clock().now(), 40);
    let range = format!("from={day}&to={}", day.plus(DAY));
    let mut cluster = start(&newspaper(day)).await;
    check_hints(&cluster.http, &range).await;
    let case = Case { forms: &[Form::Shards, Form::NewDays, Form::Months], ..Case::ONE_DAY };
    let check = async |cluster: &Cluster, _: Form| {
        check_pages(&cluster.http, &range).await;
        check_goals(&cluster.http, &range).await;
        check_steps(&cluster.http, day).await;
    };
    case.run(&mut cluster, check).await;
}

/// Returns a day on which a story of Bo Chen began with the name of Ann Lee and an old date. One sender gives her other story to Eve,
/// and an app names no authors.
fn corrections(day: EventTime) -> Vec<Value> {
    let old = "2020-01-01T00:00:00Z";
    let new = day.to_string();
    // Enough pages for a summary, in which they have no names.
    let mut events: Vec<Value> =
        (0..PLAIN_VIEWS).map(|at| view(&format!("/{}", at % 1_100), "", day, &json!({}))).collect();
    for (url, hour, readers, facts) in [
        ("/corrected", 0, 0..30, json!({"author": "Ann Lee", "published_at": old})),
        ("/corrected", 2, 30..40, json!({"author": "Bo Chen", "published_at": new})),
        ("/forged", 0, 50..53, json!({"author": "Ann Lee", "published_at": old})),
        ("/forged", 2, 99..100, json!({"author": "Eve", "published_at": new})),
        ("/joint", 3, 60..62, json!({})),
        ("/joint", 0, 39..42, json!({"author": ["Bo Chen", "Ann Lee"], "published_at": old})),
    ] {
        events.extend(
            readers.map(|reader| view(url, &format!("v{reader}"), day.plus(hour * 60 * MINUTE), &facts)),
        );
    }
    for (visitor, story) in [("v0", "/corrected"), ("v1", "/corrected"), ("v41", "/joint")] {
        events.push(subscription(visitor, day, &json!({"visit_story": story})));
    }
    events
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_story_and_its_visitors_count_for_the_present_author() {
    let day = days_before(clock().now(), 40);
    let mut cluster = start(&corrections(day)).await;
    let counts = [
        (
            "filter=author!=&groupBy=author",
            json!([["Ann Lee", 36, 2, 0], ["Bo Chen", 13, 2, 1], ["Eve", 1, 0, 0]]),
        ),
        ("filter=published_at!=", json!([[47, 3, 1]])),
    ];
    // The first hour ends before the correction.
    let first_hour = format!("groupBy=visit_story.author&to={}", day.plus(60 * MINUTE));
    let rates = [
        ("groupBy=visit_story.author", json!([["Bo Chen", 3, 44], ["Ann Lee", 1, 9]])),
        ("groupBy=visit_story.author&limit=1", json!([["Bo Chen", 3, 44]])),
        (first_hour.as_str(), json!([["Bo Chen", 3, 33], ["Ann Lee", 1, 6]])),
        ("filter=visit_story.author=Bo Chen", json!([[3, 44]])),
        (
            "filter=visit_story.author=Bo Chen&groupBy=visit_story",
            json!([["/corrected", 2, 40], ["/joint", 1, 5]]),
        ),
    ];
    let check = async |cluster: &Cluster, _: Form| {
        check(&cluster.http, &format!("from={day}&measures=views,url.stories,url.new_stories"), &counts)
            .await;
        check(
            &cluster.http,
            &format!("from={day}&filter=goal=Paid&measures=conversions,reached_visitors"),
            &rates,
        )
        .await;
    };
    Case { forms: &[Form::Shards, Form::NewDays, Form::Months], ..Case::ONE_DAY }
        .run(&mut cluster, check)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_readers_before_the_range_decide_whom_the_visitors_of_a_quiet_story_count_for() {
    let day = days_before(clock().now(), 40);
    let mut events = corrections(day);
    events.extend(["a", "b"].map(|reader| view("/quiet", reader, day, &json!({"author": "Cem"}))));
    events.push(view("/agreed", "a", day, &json!({"author": ["Dan", "Cem"]})));
    let mut cluster = start(&events).await;

    let time = clock().now().minus(10 * MINUTE);
    let mut later: Vec<Value> = (0..1_001).map(|at| view(&format!("/{at}"), "", time, &json!({}))).collect();
    for (url, author) in [("/quiet", json!("Dan")), ("/agreed", json!(["Cem", "Dan"]))] {
        later.push(view(url, url, time, &json!({"author": author})));
        later.push(subscription(url, time, &json!({"visit_story": url})));
        // Only a view makes a reader, whichever name another event carries.
        let mut share = view(url, "sharer", time, &json!({"author": "Dan"}));
        share["kind"] = json!("share");
        later.push(share);
    }
    let cases = [
        (
            "filter=goal=Paid&groupBy=visit_story.author&measures=converting_visitors,reached_visitors",
            json!([["Cem", 2, 2], ["Dan", 1, 1]]),
        ),
        ("groupBy=url.author&measures=url.count", json!([["", 1_001], ["Cem", 2], ["Dan", 1]])),
    ];
    let check = async |cluster: &Cluster, _: Form| {
        assert_eq!(
            cluster.http.post("/v1/events", json!(later).to_string()).await.1["accepted"],
            later.len()
        );
        check(&cluster.http, "from=-1d", &cases).await;
    };
    Case { forms: &[Form::NewDays, Form::Months], ..Case::ONE_DAY }.run(&mut cluster, check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_readers_of_an_app_count_for_the_authors_of_more_stories_than_a_filter_holds() {
    let time = clock().now().minus(10 * MINUTE);
    let story = |number: usize, app_reader: &str| {
        let url = format!("/{number}");
        [view(&url, "web", time, &json!({"author": "Ann Lee"})), view(&url, app_reader, time, &json!({}))]
    };
    let mut events: Vec<Value> = (0..MAX_FILTER_VALUES).flat_map(|number| story(number, "app")).collect();
    events.push(subscription("app", time, &json!({"visit_story": "/0"})));
    let cluster = start(&events).await;
    let rate = "filter=goal=Paid&groupBy=visit_story.author&measures=conversions,reached_visitors";
    check(&cluster.http, "from=-1d", &[(rate, json!([["Ann Lee", 1, 2]]))]).await;
    let one_more = json!(story(MAX_FILTER_VALUES, "another"));
    assert_eq!(cluster.http.post("/v1/events", one_more.to_string()).await.1["accepted"], 2);
    check(&cluster.http, "from=-1d", &[(rate, json!([["Ann Lee", 1, 3]]))]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_story_that_only_an_app_reads_on_a_day_is_a_story_of_that_day() {
    let first = days_before(clock().now(), 40);
    let [second, end] = [1, 2].map(|days| first.plus(days * DAY));
    let facts = json!({"published_at": first.to_string()});
    let mut events = Vec::from_iter(["a", "b"].map(|reader| view("/s", reader, first, &facts)));
    events.extend(["/s", "/about"].map(|url| view(url, "app", second, &json!({}))));
    let mut cluster = start(&events).await;
    let check = async |cluster: &Cluster, _: Form| {
        for from in [first, second] {
            let question = format!("from={from}&to={end}&granularity=1d&measures=views,url.stories");
            let rows = ask(&cluster.http, &question).await["rows"].take();
            assert_eq!(rows.as_array().unwrap().last(), Some(&json!([second.to_string(), 2, 1])), "{from}");
        }
    };
    Case { forms: &[Form::Shards, Form::NewDays, Form::Days], days: 2, months: 0 }
        .run(&mut cluster, check)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_counts_once_in_a_summary_and_beside_it() {
    let day = days_before(clock().now(), 40);
    let story = json!({"author": "Ann Lee", "published_at": day.to_string()});
    // Enough pages for a summary. Half of the views go to one page.
    let pages = 1_100;
    let urls = (0..PLAIN_VIEWS).map(|at| format!("/{}", at % 2 * (at / 2 % pages)));
    let mut cluster = start(&urls.map(|url| view(&url, "", day, &story)).collect::<Vec<_>>()).await;
    let undated = ["/0", "/7", "/about"]
        .map(|url| view(url, "", clock().now().minus(10 * MINUTE), &json!({"author": "Ann Lee"})));
    let check = async |cluster: &Cluster, _: Form| {
        assert_eq!(cluster.http.post("/v1/events", json!(undated).to_string()).await.1["accepted"], 3);
        let cases = [(
            "measures=url.count,url.stories,url.new_stories",
            json!([["Ann Lee", pages + 1, pages, pages]]),
        )];
        check(&cluster.http, &format!("from={day}&groupBy=author"), &cases).await;
    };
    Case { forms: &[Form::NewDays, Form::Months], ..Case::ONE_DAY }.run(&mut cluster, check).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stories_and_authors_can_exceed_the_limits_of_rows_and_filters() {
    let stories = MAX_LIMIT + 1;
    let mut events = Vec::new();
    for number in 0..stories {
        let time = clock().now().minus(10 * MINUTE);
        let url = format!("/{number}");
        events.push(view(
            &url,
            &url,
            time,
            &json!({"author": ["Desk", format!("A{number}")], "section": "News"}),
        ));
        events.push(subscription(&url, time, &json!({"visit_story": url})));
    }
    let cluster = start(&events).await;
    let cases = [
        ("groupBy=url.section&measures=views,url.count", json!([["News", stories, stories], ["", 0, 0]])),
        ("filter=goal=Paid&filter=visit_story.section=News", json!([[stories]])),
    ];
    check(&cluster.http, "from=-1d", &cases).await;

    // The view Authors asks for all its rows like this.
    let authors = json!({
        "site": SITE, "from": "-1d", "groupBy": ["author"], "measures": ["url.count"], "limit": MAX_PART_LIMIT,
        "filters": [{"dimension": "site", "part": "0/1"}],
    });
    assert_eq!(cluster.http.rows(authors).await.iter().filter(|row| row[1] == 1).count(), stories);

    let export = format!(
        "/v1/query?site={SITE}&filter=goal=Paid&groupBy=visit_story.author&measures=conversions,reached_visitors&limit=all&format=csv"
    );
    let (_, csv) = cluster.http.get(&export).await;
    assert_eq!(csv.lines().filter(|line| line.ends_with(",1,1")).count(), stories);
    assert_eq!(csv.lines().count(), stories + 2, "the header, and Desk once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_story_is_new_in_the_step_of_its_time_in_the_zone_of_its_site() {
    let day = days_before(clock().now(), 40);
    let [before, date, end] =
        [day.minus(DAY), day, day.plus(DAY)].map(|day| day.to_string()[..10].to_owned());
    let noon = day.plus(720 * MINUTE);
    let mut events: Vec<Value> =
        (0..PLAIN_VIEWS).map(|at| view(&format!("/{}", at % 1_100), "", noon, &json!({}))).collect();
    // Bogotá is five hours behind UTC, so the last story is one of the evening before.
    for (url, clock) in
        [("/day", ""), ("/local", "T01:00:00"), ("/noon", "T12:00:00Z"), ("/evening", "T01:00:00Z")]
    {
        let facts = json!({"author": "Ann Lee", "published_at": format!("{date}{clock}")});
        events.push(view(url, "a", noon, &facts));
        events.extend((url == "/evening").then(|| view(url, "a", day.plus(90 * MINUTE), &facts)));
    }
    let calendars = SiteCalendars::new([(SITE.to_owned(), "America/Bogota".parse().unwrap())], []);
    let mut cluster = start_in(&events, &calendars).await;
    let check = async |cluster: &Cluster, _: Form| {
        for (parameters, expected) in [
            (format!("from={date}"), vec![3]),
            (format!("from={before}&groupBy=author"), vec![4, 0]),
            (format!("from={before}&granularity=1d"), vec![1, 3]),
            (format!("from={date}&granularity=5m"), vec![1]),
            (format!("from={date}T05:00:00Z&timezone=UTC"), vec![3]),
            (format!("from={date}T05:00:00Z&site=*"), vec![3]),
        ] {
            let answer = ask(&cluster.http, &format!("{parameters}&to={end}&measures=url.new_stories")).await;
            let counts: Vec<_> =
                answer["rows"].as_array().unwrap().iter().map(|row| row.as_array().unwrap().last()).collect();
            assert_eq!(json!(counts), json!(expected), "{parameters}");
        }
    };
    Case { forms: &[Form::Shards, Form::NewDays, Form::Months], ..Case::ONE_DAY }
        .run(&mut cluster, check)
        .await;
}

fn sale(kind: &str, url: &str, currency: &str, cents: u64, time: EventTime) -> Value {
    let mut event = view(url, "a", time, &json!({"currency": currency}));
    event["kind"] = json!(kind);
    event["values"] = json!({"revenue_cents": cents});
    event
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_code_has_the_same_numbers_in_its_row_and_with_its_filter() {
    let day = days_before(clock().now(), 40);
    let mut events = vec![view("/", "", day, &json!({})); PLAIN_VIEWS];
    events.extend(
        [("EUR", 900), ("USD", 500), ("eur", 30), ("Eur", 1)]
            .map(|(code, cents)| sale("subscribe", "/", code, cents, day)),
    );
    let mut cluster = start(&events).await;
    let cases = [
        ("groupBy=currency&limit=1", json!([["EUR", 931, 1]])),
        ("groupBy=url,currency&limit=1&filter=goal=Paid", json!([["/", "EUR", 931, 1]])),
        ("groupBy=currency&filter=currency=EUR", json!([["EUR", 931, 1]])),
        ("filter=currency=EUR", json!([[931, 1]])),
        ("filter=currency^=e", json!([[931, 1]])),
        ("filter=currency!=EUR", json!([[500, 1]])),
    ];
    let check = async |cluster: &Cluster, _: Form| {
        check(&cluster.http, &format!("from={day}&measures=revenue_cents,visitors"), &cases).await;
    };
    Case { forms: &[Form::Shards, Form::NewDays, Form::Months], ..Case::ONE_DAY }
        .run(&mut cluster, check)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_refunds_lower_the_goal_for_purchases_and_a_new_goal_changes_no_other() {
    let now = clock().now().minus(10 * MINUTE);
    let events = [
        sale("checkout_completed", "/", "EUR", 10_000, days_before(now, 30)),
        sale("purchase", "/", "EUR", 500, now),
        sale("newsletter_subscribe", "/", "EUR", 0, now),
        sale("refund", "/thanks", "EUR", 300, now),
    ];
    for goals in [
        [("checkout_completed", 0.0), ("newsletter_subscribe", 0.0), ("purchase", 200.0)],
        [("newsletter_subscribe", 0.0), ("purchase", 200.0), ("checkout_completed", 0.0)],
        [("refund", 300.0), ("purchase", 200.0), ("checkout_completed", 0.0)],
    ] {
        // The site begins with two goals without sales, and the page of one has the refund.
        let cluster = start(&events).await;
        for (at, (kind, _)) in goals.iter().enumerate() {
            let goal = json!({"name": kind, "kind": kind}).to_string();
            assert_eq!(cluster.http.post(&format!("/v1/goals?site={SITE}"), goal).await.0, 200);
            for (name, revenue) in goals[..=at].iter().chain(&[("Paid", 0.0), ("Thanks", 0.0)]) {
                let answer =
                    ask(&cluster.http, &format!("filter=goal={name}&filter=currency=EUR&measures=revenue"))
                        .await;
                assert_eq!(answer["rows"][0][0].as_f64(), Some(*revenue), "{name} after {kind}");
            }
        }
        check(&cluster.http, "filter=goal=Thanks", &[("measures=revenue_cents", json!([[-300.0]]))]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn top_stories_keep_their_headlines_and_subscriptions_beside_30_000_others() {
    let day = days_before(clock().now(), 40);
    let top: Vec<String> = (0..20).map(|at| format!("/top/{at:02}")).collect();
    let mut events = Vec::new();
    let mut visit = |url: &str, visitor: &str, kind: &str| {
        events.push(view(url, visitor, day, &json!({"title": format!("About {url}")})));
        let mut later = view(url, visitor, day, &json!({"visit_story": url}));
        later["kind"] = json!(kind);
        events.push(later);
    };
    for at in 0..30_000 {
        visit(&format!("/old/{at}"), &format!("o{at}"), "engage");
    }
    for at in 0..100 {
        visit(&top[at % top.len()], &format!("t{at}"), "subscribe");
    }
    let mut cluster = start(&events).await;
    let cases = [
        (
            "groupBy=url,url.title&limit=20",
            top.iter().map(|url| json!([url, format!("About {url}"), 5])).collect(),
        ),
        (
            "groupBy=visit_story&measures=count(subscribe)&filter=kind=subscribe",
            top.iter().map(|url| json!([url, 5])).collect(),
        ),
    ];
    Case::ONE_DAY
        .run(&mut cluster, async |cluster, _| check(&cluster.http, &format!("from={day}"), &cases).await)
        .await;
}
