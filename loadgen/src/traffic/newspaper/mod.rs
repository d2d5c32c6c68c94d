//! Traffic of a fictional local newspaper: weeks of readers who visit, come back and follow the news, and bots.
//!
//! Invariants:
//! * Hits ascend by time.
//! * The same seed, times and rate result in the same hits.
//! * Memory does not grow with the number of hits.

mod events;
mod front_page;
mod headline_test;
mod page;
pub(super) mod profile;
pub(super) mod readers;
pub(super) mod rhythm;
mod stories;
mod visit;

pub use events::{NEWSLETTER_SIGNUP, SUBSCRIBE};
pub use front_page::{Area, FrontPage, Teaser};
pub use headline_test::HeadlineTest;

use super::audience::Audience;
use super::random::{Random, by_weight, hash, stream};
use bytes::Bytes;
use page::Page;
use profile::{BOTS, BOTS_PER_VIEW, LINKS, PAGES_PER_VISIT, SURGE_LINK};
use rand::RngExt as _;
use readers::{Person, audience_profile, visit_origin};
use rhythm::{Rhythm, SURGE_SHARE, surge_ms};
use std::collections::BTreeMap;
use std::sync::Arc;
use stories::Stories;
use tidemark_model::data::calendar::Timezone;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::enrich::{self, UserAgent};
use tidemark_proto::v1;
use visit::Decisions;

/// Generator of a newspaper's traffic.
pub struct Newspaper {
    pub(super) seed: u64,
    pub(super) site: Bytes,
    random: Random,
    rhythm: Rhythm,
    stories: Stories,
    headline_test: HeadlineTest,
    audience: Audience,
    visit_origins: [Vec<v1::event::DimensionsEntry>; LINKS.len()],
    /// Day of the first hits, in days since 1970.
    first_date: i64,
    bots: [UserAgent; BOTS.len()],
    bots_per_second: f64,
    decisions: Decisions,
    next_arrival_ms: f64,
    /// Later hits of visits that have begun, by time and order of creation.
    pending: BTreeMap<(i64, u64), Hit>,
    created: u64,
}

/// Action on a page, from which an event or lines of a log are made.
pub(super) struct Hit {
    pub(super) time_ms: i64,
    pub(super) page: Arc<Page>,
    pub(super) action: Action,
}

pub(super) enum Action {
    View {
        step: VisitStep,
        load_ms: i64,
        engaged_ms: i64,
        visit_ms: i64,
        bytes: i64,
    },
    Share(VisitStep),
    NewsletterSignup(VisitStep),
    Subscribe {
        step: VisitStep,
        revenue_cents: i64,
    },
    /// Click on the link at this place of the front page, from 1.
    Click {
        step: VisitStep,
        place: usize,
    },
    /// Click on the link at this position in [`OUTWARD_LINKS`](profile::OUTWARD_LINKS).
    Leave {
        step: VisitStep,
        link: usize,
    },
    /// Event of a headline test, of one of its [kinds](tidemark_model::headlines::KINDS).
    Headline {
        step: VisitStep,
        kind: &'static str,
    },
    /// The reader follows a dead link of the page.
    DeadLink {
        person: Person,
        url: &'static str,
    },
    /// The reader leaves the page for another one of the site. Its event is the mark that an edge would make.
    ReadOn(VisitStep),
    /// Request of the bot at this position in [`BOTS`].
    Crawl(usize),
}

#[derive(Clone)]
pub(super) struct VisitStep {
    pub(super) person: Person,
    /// `None` on the first page of the visit.
    pub(super) previous_page: Option<Arc<Page>>,
    entry_url: Bytes,
    /// Last story that was viewed before the hit.
    story_url: Option<Bytes>,
    /// Label of the tested headline that has led to the last story.
    headline: Option<Bytes>,
}

impl Newspaper {
    /// Makes the generator for the time from `from` on, with this average number of page views per second. A story is viral all
    /// through the day of `now`, and others were some days earlier. The week before `now` is better than the earlier ones.
    pub fn new(seed: u64, site: &str, from: EventTime, now: EventTime, views_per_second: f64) -> Self {
        let views_per_second = views_per_second.max(f64::MIN_POSITIVE);
        let visits_per_second = views_per_second / PAGES_PER_VISIT;
        let now_ms = now.as_unix_ms();
        Self {
            seed,
            site: site.to_owned().into(),
            random: stream(seed, "visits", 0),
            rhythm: Rhythm { seed, now_ms, visits_per_second },
            bots_per_second: views_per_second * BOTS_PER_VIEW,
            decisions: Decisions::default(),
            stories: Stories::new(seed, now_ms),
            headline_test: HeadlineTest::new(seed, now),
            audience: Audience::new(seed, audience_profile(site, visits_per_second * 86_400.0)),
            visit_origins: LINKS.map(|(_, referrer, query, _)| visit_origin(referrer, query, site)),
            first_date: Timezone::default().date(from),
            bots: BOTS.map(|(_, header)| enrich::agent(header.as_bytes())),
            next_arrival_ms: from.as_unix_ms() as f64,
            pending: BTreeMap::new(),
            created: 0,
        }
    }

    /// Returns the next events before `until`. Events that the caller does not take remain for the next call.
    pub fn events_before(&mut self, until: EventTime) -> impl Iterator<Item = v1::Event> {
        std::iter::from_fn(move || self.next_hit_before(until).map(|hit| self.event(&hit)))
    }

    pub(super) fn next_hit_before(&mut self, until: EventTime) -> Option<Hit> {
        let until_ms = until.as_unix_ms();
        loop {
            let first_ms = self.pending.first_key_value().map_or(i64::MAX, |(_, hit)| hit.time_ms);
            let arrival_ms = self.next_arrival_ms as i64;
            if arrival_ms < until_ms && arrival_ms <= first_ms {
                self.arrive(arrival_ms);
            } else if first_ms < until_ms {
                return self.pending.pop_first().map(|(_, hit)| hit);
            } else {
                return None;
            }
        }
    }

    fn arrive(&mut self, time_ms: i64) {
        let random = &mut self.random;
        let by_country = self.rhythm.at(time_ms);
        let per_second = self.bots_per_second + by_country.iter().sum::<f64>();
        // With independent arrivals, chance would decide whether the first hour of a day is a good one.
        let wait_s = random.random_range(0.5..1.5) / per_second;
        self.next_arrival_ms += (wait_s * 1_000.0).max(0.001);
        self.stories.update(time_ms);
        if self.decisions.is_bot.decide(self.bots_per_second / per_second) {
            let bot = by_weight(random.random(), BOTS.iter().map(|bot| bot.0));
            let page = self.stories.landing(random, false);
            self.add(time_ms, &page, Action::Crawl(bot));
        } else {
            let country = by_weight(random.random(), by_country.into_iter());
            let mut person = Person::draw(&self.audience, random, country, time_ms);
            let is_surge = surge_ms(self.rhythm.now_ms).contains(&time_ms)
                && self.decisions.is_surge.decide(SURGE_SHARE);
            let page = match self.stories.viral(time_ms).filter(|_| is_surge) {
                Some(story) => {
                    while person.is_regular() {
                        person = Person::draw(&self.audience, random, country, time_ms);
                    }
                    person.reader.link = SURGE_LINK;
                    Arc::clone(&story.page)
                }
                None => self.first_page(time_ms, &mut person),
            };
            self.visit(time_ms, person, page);
        }
    }

    fn add(&mut self, time_ms: i64, page: &Arc<Page>, action: Action) {
        self.created += 1;
        self.pending.insert((time_ms, self.created), Hit { time_ms, page: Arc::clone(page), action });
    }

    pub(super) fn bot_hash(&self, bot: usize) -> u64 {
        hash(self.seed, "bot", bot as u64)
    }
}

#[cfg(test)]
mod tests;
