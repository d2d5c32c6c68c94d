//! A newspaper: its stories, its goal and its usual weeks, with the questions about them. The model follows docs/pages.md, docs/goals.md
//! and docs/usual.md.

use crate::life::Checked;
use crate::life::calendar::{DAY, HOUR, floor};
use crate::life::cluster::link;
use crate::life::doors::{Door, text};
use crate::life::model::{Counted, Model};
use crate::life::operations::Life;
use crate::life::question::{Filter, Moment, Question, Test};
use crate::life::traffic::Event;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1::value::Kind;
use tower::ServiceExt as _;

const PAPER: &str = "paper.example";
/// Site with the same traffic on each day but its last.
const STEADY: &str = "steady.example";
/// Name of the goal, and the kind of its events.
pub(crate) const GOAL: (&str, &str) = ("Subscriptions", "subscribe");
const AUTHORS: [&str; 3] = ["Ann", "Bo", "Ann\u{1f}Cem"];
/// Readers with which an hour decides the facts of a page.
const DECIDING_READERS: usize = 10;

impl Model {
    /// Returns the value with most readers in the last hour in which the page had ten; `None` if that hour may have expired.
    pub(crate) fn fact(&self, url: &str, fact: &str, expired_before: i64) -> Option<String> {
        let mut hours: BTreeMap<i64, BTreeMap<&str, BTreeSet<&str>>> = BTreeMap::new();
        for Counted { event, .. } in &self.events {
            if event.site == PAPER && event.url == url && event.kind == "view" {
                let values = hours.entry(floor(event.time, HOUR)).or_default();
                values.entry(&event.dimensions[fact]).or_default().insert(&event.visitor);
            }
        }
        hours.retain(|_, values| values.values().map(BTreeSet::len).sum::<usize>() >= DECIDING_READERS);
        let Some((hour, values)) = hours.pop_last() else { return Some(String::new()) };
        let (value, _) = values.into_iter().max_by_key(|(_, readers)| readers.len())?;
        (hour >= expired_before + DAY).then(|| value.to_owned())
    }
}

/// Returns the question for the visitors by which the rate of a goal divides.
pub(crate) fn question_for_reach(goal: &Question) -> Question {
    let mut reach = Question { measures: vec!["visitors"], ..goal.clone() };
    reach.filters.retain(|filter| filter.field != "goal");
    for field in reach.group_by.iter_mut().chain(reach.filters.iter_mut().map(|filter| &mut filter.field)) {
        *field = match *field {
            "visit_story" => "url",
            "visit_story.title" => "url.title",
            "visit_story.author" => "url.author",
            other => other,
        };
    }
    // An author reaches those who view a story, and not those who only subscribe.
    if reach.filters.iter().any(|filter| filter.field == "url.author") {
        let test = Test::In(vec!["view".to_owned()]);
        reach.filters.push(Filter { field: "kind", test, is_negated: false });
    }
    reach
}

impl Life<'_> {
    /// Publishes or corrects a story. Its readers subscribe, also for older stories, and one sender tries to rename it.
    pub(crate) fn publish(&mut self) -> Checked {
        self.pass(3 * HOUR);
        let now = self.cluster.now();
        let url = format!("/story/{}", self.dice.index(3));
        let view = |time, visitor: String, title: &str, author: &str| Event {
            visitor,
            dimensions: [("title", title.to_owned()), ("author", author.to_owned())].into(),
            ..Event::view(PAPER, &url, time)
        };
        let mut events = Vec::new();
        for (age, readers) in
            [(2 * HOUR, 20), (HOUR, self.dice.pick(&[DECIDING_READERS - 1, DECIDING_READERS]))]
        {
            let title = format!("Headline {}", self.dice.index(100));
            let author = self.dice.pick(&AUTHORS);
            events.extend(
                (0..readers).map(|reader| view(now - age, format!("reader {reader}"), &title, author)),
            );
        }
        events.extend(vec![view(now, "reader 0".to_owned(), "Made up", "Nobody"); 40]);
        for _ in 0..8 {
            events.push(Event {
                kind: GOAL.1,
                visitor: format!("reader {}", self.dice.index(4)),
                dimensions: [("visit_story", format!("/story/{}", self.dice.index(3)))].into(),
                ..Event::view(PAPER, "/thanks", now)
            });
        }
        let post = self.seal(Door::Rows, events);
        self.deliver(post)
    }

    /// Adds the goal in each region.
    pub(crate) fn add_goal(&mut self) -> Checked {
        for region in 0..self.cluster.regions.len() {
            let coordinator = self.cluster.regions[region].coordinator.ip.clone();
            self.cluster.run(|host| async move {
                loop {
                    let goal = json!({"name": GOAL.0, "kind": GOAL.1}).to_string();
                    let body = tonic::body::Body::new(axum::body::Body::from(goal));
                    let request =
                        http::Request::post(format!("/v1/goals?site={PAPER}")).body(body).map_err(text)?;
                    match link(&host, &coordinator).oneshot(request).await {
                        Ok(reply) if reply.status().is_success() => return Ok(()),
                        _ => tokio::time::sleep(std::time::Duration::from_secs(1)).await,
                    }
                }
            })?;
        }
        Ok(())
    }

    /// Draws a question with facts of pages or with the goal.
    pub(crate) fn draw_story_question(&mut self) -> Question {
        let now = self.cluster.now();
        let is =
            |field, value: &str| Filter { field, test: Test::In(vec![value.to_owned()]), is_negated: false };
        let (measures, mut filters, [page, title, author]) = self.dice.pick(&[
            (vec!["views", "visitors"], vec![], ["url", "url.title", "url.author"]),
            (
                vec!["conversions", "converting_visitors", "conversion_rate"],
                vec![is("goal", GOAL.0)],
                ["visit_story", "visit_story.title", "visit_story.author"],
            ),
        ]);
        if self.dice.one_in(3) {
            filters.push(Filter { is_negated: self.dice.one_in(3), ..is(author, "Ann") });
        }
        let reach = self.dice.pick(&[HOUR / 2, 60 * DAY, 730 * DAY, 730 * DAY]);
        Question {
            site: PAPER.to_owned(),
            granularity: self.dice.pick(&["all", "all", "1d"]),
            measures,
            filters,
            group_by: self.dice.pick(&[vec![], vec![author], vec![title], vec![page, title]]),
            limit: self.dice.pick(&[1, 1_000]),
            ..Question::census((now - reach).max(self.expired_before + 2 * DAY))
        }
    }

    /// Lives through five weeks of a new site, and asks for the verdict on its last day.
    pub(crate) fn live_usual_weeks(&mut self) -> Checked {
        let (last, verdict) = self.dice.pick(&[(30, "weaker"), (104, "usual"), (300, "better")]);
        let now = self.cluster.now();
        // From 13:00 to 18:00, all zones have the same date. The days beside it have no views, so they are no basis.
        let mut day = floor(now, DAY) - 6 * DAY;
        for views in [100, 97, 100, 108, last] {
            day += 7 * DAY;
            self.pass(day + 15 * HOUR - self.cluster.now());
            let post = self.seal(Door::Rows, vec![Event::view(STEADY, "/", self.cluster.now()); views]);
            self.deliver(post)?;
        }
        self.pass(DAY);
        let question = Question {
            site: STEADY.to_owned(),
            to: Moment::At(day + 18 * HOUR),
            granularity: "all",
            measures: vec!["views"],
            group_by: Vec::new(),
            ..Question::census(day + 13 * HOUR)
        };
        let answer = self.ask_versus_usual(&question)?;
        let row: BTreeMap<&str, _> =
            answer.columns.iter().map(String::as_str).zip(&answer.rows[0].values).collect();
        let found = ["views", "usual.views", "verdict.views"].map(|column| row[column].kind.clone());
        let expected =
            [Kind::Integer(last as u64), Kind::Integer(100), Kind::Text(verdict.to_owned())].map(Some);
        if found == expected {
            Ok(())
        } else {
            Err(format!("the usual is {answer:?}; the model has {expected:?}"))
        }
    }
}
