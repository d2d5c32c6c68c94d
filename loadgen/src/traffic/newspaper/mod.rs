//! Traffic of a fictional local newspaper: weeks of readers who visit, come back and follow the news, and bots.
//!
//! Owns: the order of hits in time, the pages of a visit, and the events of hits.
//! Does not own: the tables (`profile`), the number of visits at a time (`rhythm`), articles (`stories`), sending.
//!
//! Invariants:
//! * Hits ascend by time.
//! * The same seed, times and rate result in the same hits.
//! * Memory does not grow with the number of hits.

pub(super) mod profile;
mod rhythm;
mod stories;

use super::audience::{Agent, Attribute, Audience, AudienceProfile, Reader};
use super::random::{Random, by_weight, hash, stream, vary};
use super::{dimension, value};
use bytes::Bytes;
use profile::{
    AGENTS, BOTS, BOTS_PER_VIEW, COUNTRIES, HOUR_MS, Habits, LINKS, NEWSLETTERS, PAGES_PER_VISIT,
    RETURNING_PER_VISIT, SHARES, USUAL_READERS, VIRAL_LINKS, VIRAL_READERS,
};
use rand::RngExt as _;
use rhythm::Rhythm;
use std::collections::BTreeMap;
use std::sync::Arc;
use stories::{Page, Stories};
use tidemark_model::data::enrich::{self, LinkTags, UserAgent};
use tidemark_model::data::event::OTHER_REQUEST;
use tidemark_model::data::schema::PREVIOUS_URL;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::visits::{
    VIEW_CONTINUED, VISIT_CAMPAIGN, VISIT_CONTINUED, VISIT_MS, VISIT_SOURCE, VISIT_START, VISIT_VIEW,
};
use tidemark_proto::v1::{self, event::DimensionsEntry};

const MAX_PAGES: u32 = 30;
/// Position of the site's own pages among the links of the audience.
const INTERNAL_LINK: u16 = LINKS.len() as u16;

/// Generator of a newspaper's traffic.
pub struct Newspaper {
    pub(super) seed: u64,
    pub(super) site: Bytes,
    random: Random,
    rhythm: Rhythm,
    stories: Stories,
    audience: Audience,
    bots: [UserAgent; BOTS.len()],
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
    /// The reader leaves the page for another one of the site. Its event is the mark that an edge would make.
    ReadOn(VisitStep),
    /// Request of the bot at this position in [`BOTS`].
    Crawl(usize),
}

#[derive(Clone)]
pub(super) struct VisitStep {
    pub(super) reader: Reader,
    /// `None` on the first page of the visit.
    pub(super) previous_page: Option<Arc<Page>>,
}

impl Newspaper {
    /// Makes the generator for the time from `from` on, with this average number of page views per second. A story goes viral shortly
    /// before `now`, and others some days earlier.
    pub fn new(seed: u64, site: &str, from: EventTime, now: EventTime, views_per_second: f64) -> Self {
        let views_per_second = views_per_second.max(f64::MIN_POSITIVE);
        let visits_per_second = views_per_second / PAGES_PER_VISIT;
        let now_ms = now.as_unix_ms();
        Self {
            seed,
            site: site.to_owned().into(),
            random: stream(seed, "visits", 0),
            rhythm: Rhythm {
                seed,
                now_ms,
                visits_per_second,
                bots_per_second: views_per_second * BOTS_PER_VIEW,
            },
            stories: Stories::new(seed, now_ms),
            audience: Audience::new(seed, audience_profile(site, visits_per_second * 86_400.0)),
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
        let rates = self.rhythm.at(time_ms);
        // Arrivals are independent, so the time between them is distributed exponentially.
        let wait_s = -(1.0 - random.random::<f64>()).ln() / rates.total();
        self.next_arrival_ms += (wait_s * 1_000.0).max(0.001);
        self.stories.update(time_ms);
        let country = by_weight(random.random(), rates.by_country.into_iter());
        let choice = random.random_range(0.0..rates.total());
        if choice < rates.bots {
            let bot = by_weight(random.random(), BOTS.iter().map(|bot| bot.0));
            let page = self.stories.landing(random);
            self.add(time_ms, &page, Action::Crawl(bot));
        } else if choice < rates.bots + rates.viral {
            let link = VIRAL_LINKS[by_weight(random.random(), VIRAL_LINKS.iter().map(|link| link.0))].1;
            self.visit(time_ms, link, country, self.stories.viral(time_ms), &VIRAL_READERS);
        } else {
            let link = usual_link(random, time_ms);
            let is_to_front = random.random_bool(LINKS[link].3);
            let page = if is_to_front { self.stories.front() } else { self.stories.landing(random) };
            self.visit(time_ms, link, country, page, &USUAL_READERS);
        }
    }

    /// Adds the hits of a visit that begins on `page`.
    fn visit(&mut self, mut time_ms: i64, link: usize, country: usize, mut page: Arc<Page>, habits: &Habits) {
        let reader = self.audience.reader(&mut self.random, link, country, habits.new_share);
        let mut step = VisitStep { reader, previous_page: None };
        let mut pause_ms = 0;
        for pages in 1..=MAX_PAGES {
            let random = &mut self.random;
            let load_ms = self.audience.load_ms(random, &reader);
            let engaged_ms = (page.median_engaged_ms * vary(random, 0.9)).clamp(400.0, 900_000.0) as i64;
            let bytes = (page.median_bytes * random.random_range(0.9..1.1)) as i64;
            let reads_on = pages < MAX_PAGES && random.random_bool(habits.reads_on);
            // The tracker reports the time on the last page as well.
            let visit_ms = if reads_on { pause_ms } else { pause_ms + engaged_ms };
            self.add(
                time_ms,
                &page,
                Action::View { step: step.clone(), load_ms, engaged_ms, visit_ms, bytes },
            );
            if page.author.is_some() && self.random.random_bool(SHARES) {
                self.add(time_ms + engaged_ms, &page, Action::Share(step.clone()));
            }
            if !reads_on {
                break;
            }
            pause_ms = engaged_ms + self.random.random_range(1_000..8_000);
            time_ms += pause_ms;
            self.add(time_ms, &page, Action::ReadOn(step));
            let next_page = self.stories.next(&page, &mut self.random);
            step = VisitStep { reader, previous_page: Some(page) };
            page = next_page;
        }
    }

    fn add(&mut self, time_ms: i64, page: &Arc<Page>, action: Action) {
        self.created += 1;
        self.pending.insert((time_ms, self.created), Hit { time_ms, page: Arc::clone(page), action });
    }

    fn event(&self, hit: &Hit) -> v1::Event {
        let page = &hit.page;
        let event = |kind: &'static str, visitor_hash, dimensions, values| v1::Event {
            site: self.site.clone(),
            url: page.url.clone(),
            time_ms: hit.time_ms,
            kind: kind.into(),
            visitor_hash,
            dimensions,
            values,
            ..v1::Event::default()
        };
        match &hit.action {
            Action::View { step, load_ms, engaged_ms, visit_ms, bytes } => {
                let mut values = vec![
                    value(VISIT_VIEW, 1),
                    value("engaged_ms", *engaged_ms),
                    value("load_ms", *load_ms),
                    value("bytes", *bytes),
                    value(VISIT_MS, *visit_ms),
                ];
                if step.previous_page.is_none() {
                    values.push(value(VISIT_START, 1));
                }
                event("view", step.reader.hash, self.dimensions(step, page), values)
            }
            Action::Share(step) => event("share", step.reader.hash, self.dimensions(step, page), Vec::new()),
            Action::ReadOn(step) => {
                let kind = if step.previous_page.is_none() { VISIT_CONTINUED } else { VIEW_CONTINUED };
                event(kind, 0, self.dimensions(step, page), Vec::new())
            }
            Action::Crawl(bot) => {
                let agent = &self.bots[*bot];
                let mut dimensions = agent_dimensions(agent);
                dimensions.extend([
                    dimension("country", "US"),
                    dimension("request", agent.bot_class),
                    dimension("channel", "direct"),
                    dimension("status", "2xx"),
                ]);
                dimensions.extend(page.section.clone());
                let values = vec![value("bytes", page.median_bytes as i64)];
                event(OTHER_REQUEST, self.bot_hash(*bot), dimensions, values)
            }
        }
    }

    pub(super) fn bot_hash(&self, bot: usize) -> u64 {
        hash(self.seed, "bot", bot as u64)
    }

    fn dimensions(&self, step: &VisitStep, page: &Page) -> Vec<DimensionsEntry> {
        let link = if step.previous_page.is_none() { step.reader.link } else { INTERNAL_LINK };
        let mut dimensions = self.audience.dimensions(&Reader { link, ..step.reader });
        dimensions.extend([page.title.clone(), dimension("request", "page"), dimension("status", "2xx")]);
        dimensions.extend(page.section.iter().chain(&page.author).chain(&page.published_at).cloned());
        let previous_page = step.previous_page.as_ref().filter(|previous| previous.url != page.url);
        dimensions.extend(previous_page.map(|previous| dimension(PREVIOUS_URL, previous.url.clone())));
        for entry in self.audience.dimensions_of(Attribute::Link(step.reader.link)) {
            match &entry.key[..] {
                b"source" => dimensions.push(dimension(VISIT_SOURCE, entry.value.clone())),
                b"campaign" => dimensions.push(dimension(VISIT_CAMPAIGN, entry.value.clone())),
                _ => {}
            }
        }
        dimensions
    }
}

fn usual_link(random: &mut Random, time_ms: i64) -> usize {
    let link = by_weight(random.random(), LINKS.iter().map(|link| link.0));
    let is_morning = (5..11).contains(&time_ms.div_euclid(HOUR_MS).rem_euclid(24));
    let comes_directly = NEWSLETTERS.contains(&link) && !is_morning && random.random_bool(0.8);
    if comes_directly { 0 } else { link }
}

fn audience_profile(site: &str, visits_per_day: f64) -> AudienceProfile {
    let mut links = LINKS.map(|(_, referrer, query, _)| link_dimensions(referrer, query, site)).to_vec();
    links.push(link_dimensions(&format!("https://{site}/"), "", site));
    let agents = AGENTS.map(|(share, median_load_ms, header)| Agent {
        share,
        median_load_ms,
        dimensions: agent_dimensions(&enrich::agent(header.as_bytes())),
    });
    AudienceProfile {
        links,
        countries: COUNTRIES.map(|(code, share, _)| (code.into(), share)).into(),
        agents: agents.into(),
        returning_readers: visits_per_day * RETURNING_PER_VISIT,
        // Some readers come several times a day, others every other week.
        loyalty_exponent: 2,
        load_ms_sigma: 0.45,
    }
}

fn link_dimensions(referrer: &str, query: &str, site: &str) -> Vec<DimensionsEntry> {
    let origin = enrich::origin(referrer.as_bytes(), LinkTags::in_query(query.as_bytes()), site);
    let mut dimensions = vec![dimension("channel", origin.channel.into_owned())];
    dimensions.extend(origin.source.map(|source| dimension("source", source.into_owned())));
    dimensions.extend(origin.referrer.map(|host| dimension("referrer", host.into_owned())));
    dimensions.extend(origin.referrer_url.map(|url| dimension("referrer_url", url)));
    dimensions.extend(origin.campaign.map(|campaign| dimension("campaign", campaign)));
    dimensions
}

fn agent_dimensions(agent: &UserAgent) -> Vec<DimensionsEntry> {
    vec![dimension("device", agent.device), dimension("browser", agent.browser), dimension("os", agent.os)]
}

#[cfg(test)]
mod tests;
