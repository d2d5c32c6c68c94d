//! The age and the day of publication of stories equal a plain count in every form of storage, in a zone whose midnight divides the stored day.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::runner::Case;
use super::support::{clock, days_before, relax_timeouts};
use crate::answers::newsroom::post;
use crate::answers::notes::listed;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::data::frames::dictionary::mix;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{DAY, MINUTE};

const SITE: &str = "example.com";
const ZONE: &str = "Asia/Tokyo";
const AHEAD: Duration = Duration::from_hours(9);
/// Days from the publication of each story to the stored day. Most stories reach their next age at midnight. The last page has no date.
const DAYS_OLD: [Option<u32>; 8] = [Some(0), Some(0), Some(3), Some(6), Some(29), Some(40), Some(900), None];

struct Event {
    story: usize,
    time: EventTime,
    published: Option<EventTime>,
    visitor: u64,
    /// A subscription after the story, in place of a view of it.
    converts: bool,
}

fn local_day(time: EventTime) -> i64 {
    time.plus(AHEAD).as_unix_ms() / DAY.as_millis() as i64
}

impl Event {
    fn age(&self) -> String {
        let age = match self.published.map(|published| local_day(self.time) - local_day(published)) {
            None => "",
            Some(0) => "first_day",
            Some(1..=6) => "first_week",
            Some(7..=29) => "first_month",
            Some(_) => "older",
        };
        age.to_owned()
    }

    fn date(&self) -> String {
        self.published.map(|time| time.plus(AHEAD).to_string()[..10].to_owned()).unwrap_or_default()
    }

    fn url(&self) -> String {
        format!("/{}", self.story)
    }

    fn length(&self) -> String {
        ["0-299", "1200+"][self.story % 2].to_owned()
    }

    fn to_json(&self) -> Value {
        let published = self.published.map(|time| time.to_string()).unwrap_or_default();
        let (kind, url, dimensions) = if self.converts {
            ("subscribe", "/thanks".to_owned(), json!({ "visit_story": self.url() }))
        } else {
            ("view", self.url(), json!({ "published_at": published, "story_length": self.length() }))
        };
        json!({
            "site": SITE, "kind": kind, "url": url, "time": self.time.to_string(), "visitor": self.visitor.to_string(), "dimensions": dimensions,
        })
    }
}

/// Returns the events, the visitors and the pages of each value.
fn plain_count<'a>(
    events: impl Iterator<Item = &'a Event>,
    key: fn(&Event) -> String,
) -> BTreeMap<String, [usize; 3]> {
    let mut groups: BTreeMap<String, Vec<&Event>> = BTreeMap::new();
    for event in events {
        groups.entry(key(event)).or_default().push(event);
    }
    let counts = groups.into_iter().map(|(value, events)| {
        let visitors = BTreeSet::from_iter(events.iter().map(|event| event.visitor));
        let pages = BTreeSet::from_iter(events.iter().map(|event| event.story));
        (value, [events.len(), visitors.len(), pages.len()])
    });
    counts.collect()
}

/// Compares the rows of a query with as many of the counts as it has measures.
async fn check(cluster: &Cluster, question: &str, expected: &BTreeMap<String, [usize; 3]>) {
    let answer =
        listed(cluster, &format!("/v1/query?site={SITE}&from=-99d&timezone={ZONE}&{question}")).await;
    assert_eq!(answer["facts"]["complete"], true, "{question}: {answer}");
    let measures = answer["columns"].as_array().unwrap().len() - 1;
    let mut rows = answer["rows"].as_array().unwrap().clone();
    rows.sort_by_key(|row| row[0].as_str().unwrap().to_owned());
    let expected = expected.iter().map(|(value, counts)| {
        std::iter::once(json!(value))
            .chain(counts[..measures].iter().map(|count| json!(count)))
            .collect::<Value>()
    });
    assert_eq!(json!(rows), expected.collect::<Value>(), "{question}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ages_and_days_of_publication_equal_a_plain_count() {
    let mut cluster = Cluster::start(2, 8, clock(), relax_timeouts).await;
    let day_ms = DAY.as_millis() as i64;
    let midnight = EventTime::from_unix_ms(days_before(clock().now(), 50).as_unix_ms() / day_ms * day_ms);
    let events = Vec::from_iter((0..400).map(|at| {
        let below = |end: u64, salt: u64| mix(at << 8 | salt) % end;
        let story = below(DAYS_OLD.len() as u64, 0) as usize;
        Event {
            story,
            // Midnight in Tokyo is at 15:00.
            time: midnight.plus((13 * 60 + below(240, 1) as u32) * MINUTE),
            published: DAYS_OLD[story].map(|days| midnight.minus(days * DAY).plus(story as u32 * MINUTE)),
            visitor: below(60, 2),
            converts: at % 8 == 0,
        }
    }));
    post(&cluster, &Vec::from_iter(events.iter().map(Event::to_json))).await;
    let goal = json!({ "name": "Paid", "kind": "subscribe" });
    assert_eq!(cluster.http.post("/v1/goals?site=example.com", goal.to_string()).await.0, 200);
    let views = || events.iter().filter(|event| !event.converts);
    let conversions = || events.iter().filter(|event| event.converts);
    let date = |story| views().find(|event| event.story == story).unwrap().date();
    let week = format!("{}..{}", date(3), date(0));

    let check_all = async |cluster: &Cluster, _| {
        let by_age = plain_count(views(), Event::age);
        let dated = plain_count(views().filter(|event| event.published.is_some()), Event::age);
        let old = plain_count(views().filter(|event| event.age() == "older"), Event::url);
        let mut oldest = old.clone();
        oldest.retain(|_, counts| old.values().all(|other| other[0] <= counts[0]));
        let new = |event: &&Event| event.story <= 3;
        for (question, expected) in [
            ("measures=views&groupBy=story_age", &by_age),
            ("measures=views,visitors&groupBy=story_age&filter=story_age!=", &dated),
            ("measures=views,visitors,url.stories&groupBy=story_age&filter=story_age!=", &dated),
            ("measures=views,visitors&groupBy=url.story_age&filter=url!=/thanks", &by_age),
            ("measures=views,visitors&groupBy=url&filter=story_age=older", &old),
            ("measures=views&groupBy=url&filter=story_age=older&limit=1", &oldest),
            ("measures=views&groupBy=published_on", &plain_count(views(), Event::date)),
            (
                &format!(
                    "measures=views,visitors,url.stories&groupBy=story_length&filter=published_on={week}"
                ),
                &plain_count(views().filter(new), Event::length),
            ),
            (
                "filter=goal=Paid&measures=conversions,converting_visitors&groupBy=visit_story.story_age",
                &plain_count(conversions(), Event::age),
            ),
            (
                &format!(
                    "filter=goal=Paid&groupBy=visit_story.story_length&filter=visit_story.published_on={week}"
                ),
                &plain_count(conversions().filter(new), Event::length),
            ),
            (
                "filter=goal=Paid&groupBy=visit_story&filter=visit_story.story_age=older",
                &plain_count(conversions().filter(|event| event.age() == "older"), Event::url),
            ),
        ] {
            check(cluster, question, expected).await;
        }
        // Some of these stories have readers on both sides of their 30th midnight.
        let reach = "filter=goal=Paid&measures=reached_visitors&groupBy=visit_story&filter=visit_story.story_age=older";
        let readers = old.iter().map(|(url, counts)| (url.clone(), [counts[1]; 3]));
        check(cluster, reach, &readers.collect()).await;
    };
    Case::ONE_DAY.run(&mut cluster, check_all).await;
}
