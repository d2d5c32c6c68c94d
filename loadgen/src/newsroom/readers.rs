//! Readers and bots: their countries, browsers, and the links that bring them.
//!
//! Owns: the number of regular readers, and the dimensions of a reader. Does not own: the pages that a reader opens.

use super::rhythm::COUNTRIES;
use super::{dimension, dimension_of, mix};
use bytes::Bytes;
use rand::RngExt;
use rand::rngs::StdRng;
use std::sync::Arc;
use tidemark_model::data::enrich::{self, LinkTags, UserAgent};
use tidemark_proto::v1::event::DimensionsEntry;

/// Fraction of visits by regular readers.
const REGULAR: f64 = 0.46;
/// Regular readers per visit of a day.
const REGULARS_PER_VISIT: f64 = 0.9;

/// User agents of people: share, and load time of a page in milliseconds.
const AGENTS: [(f64, f64, &str); 9] = [
    (
        0.26,
        640.0,
        "Mozilla/5.0 (iPhone; CPU iPhone OS 18_1 like Mac OS X) AppleWebKit/605.1.15 Version/18.1 Mobile/15E148 Safari/604.1",
    ),
    (
        0.27,
        890.0,
        "Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 Chrome/131.0.0.0 Mobile Safari/537.36",
    ),
    (
        0.05,
        930.0,
        "Mozilla/5.0 (Linux; Android 14) AppleWebKit/537.36 SamsungBrowser/27.0 Chrome/125.0.0.0 Mobile Safari/537.36",
    ),
    (
        0.19,
        410.0,
        "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/131.0.0.0 Safari/537.36",
    ),
    (
        0.06,
        430.0,
        "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/131.0.0.0 Safari/537.36 Edg/131.0.0.0",
    ),
    (0.05, 450.0, "Mozilla/5.0 (Windows NT 10.0; Win64; x64; rv:133.0) Gecko/20100101 Firefox/133.0"),
    (
        0.07,
        360.0,
        "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 Version/18.1 Safari/605.1.15",
    ),
    (0.01, 380.0, "Mozilla/5.0 (X11; Linux x86_64; rv:133.0) Gecko/20100101 Firefox/133.0"),
    (
        0.04,
        560.0,
        "Mozilla/5.0 (iPad; CPU OS 17_7 like Mac OS X) AppleWebKit/605.1.15 Version/17.7 Mobile/15E148 Safari/604.1",
    ),
];

const BOTS: [(f64, &str); 8] = [
    (0.34, "Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)"),
    (0.14, "Mozilla/5.0 (compatible; bingbot/2.0; +http://www.bing.com/bingbot.htm)"),
    (
        0.17,
        "Mozilla/5.0 AppleWebKit/537.36 (KHTML, like Gecko; compatible; GPTBot/1.2; +https://openai.com/gptbot)",
    ),
    (0.09, "Mozilla/5.0 (compatible; AhrefsBot/7.0; +http://ahrefs.com/robot/)"),
    (0.07, "facebookexternalhit/1.1 (+http://www.facebook.com/externalhit_uatext.php)"),
    (0.07, "Feedly/1.0 (+http://www.feedly.com/fetcher.html; 12 subscribers)"),
    (0.08, "Mozilla/5.0 (compatible; UptimeRobot/2.0; http://www.uptimerobot.com/)"),
    (0.04, "python-requests/2.32.3"),
];

/// Links that bring readers: share, referrer, parameters of the link, and the probability that it leads to the front page.
const LINKS: [(f64, &str, &str, f64); 20] = [
    (0.33, "", "", 0.75),
    (0.235, "https://www.google.com/", "", 0.22),
    (0.025, "https://www.bing.com/", "", 0.25),
    (0.02, "https://duckduckgo.com/", "", 0.25),
    (0.06, "https://news.google.com/", "", 0.0),
    (0.075, "https://www.facebook.com/", "", 0.02),
    (0.025, "https://www.instagram.com/", "", 0.1),
    (0.02, "https://www.reddit.com/", "", 0.0),
    (0.015, "https://t.co/Qx8bT2kLmN", "", 0.0),
    (0.015, "https://bsky.app/", "", 0.0),
    (0.015, "https://chatgpt.com/", "", 0.05),
    (0.005, "https://www.perplexity.ai/", "", 0.0),
    (0.075, "", "utm_source=newsletter&utm_medium=email&utm_campaign=morning-briefing", 0.05),
    (0.02, "", "utm_source=newsletter&utm_medium=email&utm_campaign=weekend-reads", 0.05),
    (
        0.015,
        "https://www.facebook.com/",
        "utm_source=facebook&utm_medium=paid_social&utm_campaign=winter-subscription",
        0.3,
    ),
    (
        0.015,
        "https://www.google.com/",
        "utm_source=google&utm_medium=cpc&utm_campaign=winter-subscription",
        0.4,
    ),
    (0.01, "", "utm_source=app&utm_medium=push&utm_campaign=breaking-news", 0.0),
    (0.015, "https://en.wikipedia.org/", "", 0.1),
    (0.005, "https://www.harbourtown.example/visit/links", "", 0.6),
    (0.005, "https://coastal-walks.example/blog/best-routes", "", 0.1),
];
/// Positions in [`LINKS`] of the newsletters: most of their readers come in the morning.
const NEWSLETTERS: std::ops::Range<usize> = 12..14;
/// Links to a story that everybody shares: share, and position in [`LINKS`].
const SHARED: [(f64, usize); 7] =
    [(0.42, 7), (0.26, 5), (0.1, 8), (0.08, 9), (0.07, 0), (0.05, 4), (0.02, 10)];

pub(super) struct Origin {
    pub(super) dimensions: Vec<DimensionsEntry>,
    to_front: f64,
}

impl Origin {
    fn of(referrer: &str, query: &str, site: &str, to_front: f64) -> Self {
        let origin = enrich::origin(referrer.as_bytes(), LinkTags::in_query(query.as_bytes()), site);
        let owned = |text: &[u8]| Bytes::copy_from_slice(text);
        let dimensions = [
            ("channel", Some(owned(origin.channel.as_bytes()))),
            ("source", origin.source.as_deref().map(owned)),
            ("referrer", origin.referrer.as_deref().map(owned)),
            ("referrer_url", origin.referrer_url.as_deref().map(owned)),
            ("campaign", origin.campaign.as_deref().map(|campaign| owned(campaign.as_bytes()))),
        ];
        let dimensions =
            dimensions.into_iter().filter_map(|(name, value)| Some(dimension_of(name, value?))).collect();
        Self { dimensions, to_front }
    }

    /// Returns the dimensions that all events of the visit have.
    pub(super) fn of_visit(&self) -> impl Iterator<Item = DimensionsEntry> {
        let named = |name: &str, of_visit| {
            let entry = self.dimensions.iter().find(|entry| entry.key == *name)?;
            Some(dimension_of(of_visit, entry.value.clone()))
        };
        [named("source", "visit_source"), named("campaign", "visit_campaign")].into_iter().flatten()
    }

    /// Draws whether the visit begins on the front page.
    pub(super) fn is_to_front(&self, random: &mut StdRng) -> bool {
        random.random_bool(self.to_front)
    }
}

/// A reader with the dimensions that all of the reader's events have.
pub(super) struct Reader {
    pub(super) hash: u64,
    pub(super) origin: Arc<Origin>,
    pub(super) load_ms: f64,
    country: &'static str,
    agent: UserAgent,
    is_regular: bool,
}

impl Reader {
    pub(super) fn dimensions(&self) -> Vec<DimensionsEntry> {
        let mut dimensions = Vec::with_capacity(16);
        dimensions.extend([
            dimension("country", self.country),
            dimension("visitor_type", if self.is_regular { "returning" } else { "new" }),
            dimension("device", self.agent.device),
            dimension("browser", self.agent.browser),
            dimension("os", self.agent.os),
        ]);
        dimensions
    }
}

pub(super) struct Readers {
    seed: u64,
    origins: Vec<Arc<Origin>>,
    internal: Arc<Origin>,
    agents: Vec<UserAgent>,
    bots: Vec<UserAgent>,
    visits_per_day: f64,
}

impl Readers {
    pub(super) fn new(seed: u64, site: &str, visits_per_day: f64) -> Self {
        let origin = |(_, referrer, query, to_front): &(f64, &str, &str, f64)| {
            Arc::new(Origin::of(referrer, query, site, *to_front))
        };
        Self {
            seed,
            origins: LINKS.iter().map(origin).collect(),
            internal: Arc::new(Origin::of(&format!("https://{site}/"), "", site, 0.0)),
            agents: AGENTS.iter().map(|(_, _, agent)| enrich::agent(agent.as_bytes())).collect(),
            bots: BOTS.iter().map(|(_, agent)| enrich::agent(agent.as_bytes())).collect(),
            visits_per_day,
        }
    }

    /// Returns the origin of all pages after the first one of a visit.
    pub(super) fn internal(&self) -> Arc<Origin> {
        Arc::clone(&self.internal)
    }

    /// Draws a reader.
    pub(super) fn next(&self, random: &mut StdRng, by_country: &[f64], time_ms: i64) -> Reader {
        let mut link = choose(random, LINKS.iter().map(|link| link.0));
        let hour = time_ms.div_euclid(3_600_000).rem_euclid(24);
        if NEWSLETTERS.contains(&link) && !(5..11).contains(&hour) && random.random_bool(0.8) {
            link = 0;
        }
        self.reader(random, by_country, link, REGULAR)
    }

    /// Draws a reader who comes for a story that everybody shares.
    pub(super) fn follower(&self, random: &mut StdRng, by_country: &[f64]) -> Reader {
        let link = SHARED[choose(random, SHARED.iter().map(|link| link.0))].1;
        self.reader(random, by_country, link, REGULAR / 4.0)
    }

    fn reader(&self, random: &mut StdRng, by_country: &[f64], link: usize, regular: f64) -> Reader {
        let country = choose(random, by_country.iter().copied());
        let is_regular = random.random_bool(regular);
        let hash = if is_regular {
            // Some readers come several times a day, others every other week.
            let regulars = self.visits_per_day * REGULARS_PER_VISIT * COUNTRIES[country].1;
            let nth = random.random::<f64>().powi(2) * regulars.max(1.0);
            mix([self.seed, country as u64, nth as u64])
        } else {
            random.random()
        };
        // The same reader always has the same browser.
        let agent = choose_at(hash as f64 / u64::MAX as f64, AGENTS.iter().map(|agent| agent.0));
        Reader {
            hash: hash.max(1),
            origin: Arc::clone(&self.origins[link]),
            load_ms: AGENTS[agent].1,
            country: COUNTRIES[country].0,
            agent: self.agents[agent],
            is_regular,
        }
    }

    /// Draws a bot. Returns its hash and its dimensions.
    pub(super) fn bot(&self, random: &mut StdRng) -> (u64, Vec<DimensionsEntry>) {
        let at = choose(random, BOTS.iter().map(|bot| bot.0));
        let agent = self.bots[at];
        let dimensions = vec![
            dimension("country", "US"),
            dimension("device", agent.device),
            dimension("browser", agent.browser),
            dimension("os", agent.os),
            dimension("request", agent.bot_class),
            dimension("channel", "direct"),
            dimension("status", "2xx"),
        ];
        (mix([self.seed, u64::MAX, at as u64]).max(1), dimensions)
    }
}

/// Draws a position by weight.
pub(super) fn choose(random: &mut StdRng, weights: impl Iterator<Item = f64> + Clone) -> usize {
    choose_at(random.random(), weights)
}

fn choose_at(part: f64, weights: impl Iterator<Item = f64> + Clone) -> usize {
    let mut left = part * weights.clone().sum::<f64>();
    let mut last = 0;
    for (at, weight) in weights.enumerate() {
        if left < weight {
            return at;
        }
        (left, last) = (left - weight, at);
    }
    last
}
