//! Headline test of the story that leads the front page at the present.
//!
//! The made-up readers are divided evenly, whatever shares the cluster gives the headlines.

use super::front_page::{Area, EDITION_AGE_MS, FrontPage, Teaser};
use crate::traffic::random::by_weight;
use bytes::Bytes;
use tidemark_model::data::time::EventTime;
use tidemark_model::headlines;
use tidemark_proto::v1;

/// Words before the story's own headline, the relative number of clicks, and the factor for the reading time. The last one is bait.
const HEADLINES: [(&str, f64, f64); 3] =
    [("", 2.0, 1.0), ("What it means for you: ", 3.0, 1.0), ("You won't believe this: ", 4.0, 0.15)];

/// Test whose events a [`Newspaper`](super::Newspaper) has.
#[derive(Clone, Debug)]
pub struct HeadlineTest {
    /// Its record, as an editor would have made it.
    pub test: v1::HeadlineTest,
    /// Time from which readers take part.
    pub started: EventTime,
}

/// Headline that a reader has got.
#[derive(Clone)]
pub(super) struct ShownHeadline {
    pub(super) label: Bytes,
    pub(super) reading_time: f64,
}

impl HeadlineTest {
    /// Returns the test of the newspaper with this seed and this `now`.
    pub fn new(seed: u64, now: EventTime) -> Self {
        let links = FrontPage::new(seed, now, now).links;
        let lead = links.iter().find(|(area, _)| *area == Area::Lead).unwrap_or(&links[0]);
        let (_, Teaser { url, title, .. }) = lead;
        let texts = HEADLINES.map(|(words, ..)| format!("{words}{title}"));
        Self {
            test: v1::HeadlineTest { number: 1, ..headlines::new_test(url.clone(), texts.into()) },
            started: EventTime::from_unix_ms(now.as_unix_ms() - EDITION_AGE_MS),
        }
    }

    /// Returns the headline of a reader who is known to click it, or not to. `drawn` is below 1.
    pub(super) fn draw(&self, drawn: f64, clicks: bool) -> ShownHeadline {
        let position =
            by_weight(drawn, HEADLINES.iter().map(|headline| if clicks { headline.1 } else { 1.0 }));
        ShownHeadline {
            label: headlines::label(&self.test, position).into(),
            reading_time: HEADLINES[position].2,
        }
    }
}
