//! Readers of the newspaper: their loyalty, accounts and cities, and the links that bring them.
//!
//! Loyalty, account and city follow from a reader's identity, and the earlier visits are made up. So readers need no memory.

use super::profile::{AGENTS, COUNTRIES, HOUR_MS, LINKS, NEW_READERS, NEWSLETTERS, RETURNING_PER_VISIT};
use crate::traffic::audience::{Agent, Audience, AudienceProfile, Reader};
use crate::traffic::dimension;
use crate::traffic::random::{Random, by_weight, fraction, hash};
use rand::RngExt as _;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::web::enrich::{self, LinkTags, UserAgent};
use tidemark_model::data::web::visits::{
    DeviceHistory, LinkDetails, VISIT_CAMPAIGN, VISIT_CHANNEL, VISIT_SOURCE,
};
use tidemark_proto::v1::{self, event::DimensionsEntry};

/// Position of the site's own pages among the links of the audience.
pub(super) const INTERNAL_LINK: u16 = LINKS.len() as u16;
/// Fraction of returning readers who are loyal. The least frequent of them come on about 6 of 14 days.
const LOYAL_READERS: f64 = 0.2;
/// Age of the oldest cohort that still has readers.
const OLDEST_COHORT_WEEKS: f64 = 200.0;
/// Readers who first came without a referrer return more often.
const RETURNING_HABIT: f64 = 1.5;
const DAY_MS: i64 = 24 * HOUR_MS;
const SUBSCRIBER: &str = "subscriber";
const ACCOUNTS: [&str; 3] = [SUBSCRIBER, "registered", "anonymous"];

/// Cities: subdivision (ISO 3166-2), name, and weight within the country.
static CITIES: [(&str, &str, f64); 42] = [
    ("GB-ENG", "London", 24.0),
    ("GB-ENG", "Plymouth", 20.0),
    ("GB-ENG", "Bristol", 12.0),
    ("GB-ENG", "Manchester", 8.0),
    ("GB-ENG", "Birmingham", 6.0),
    ("GB-ENG", "Liverpool", 5.0),
    ("GB-SCT", "Glasgow", 6.0),
    ("GB-SCT", "Edinburgh", 5.0),
    ("GB-WLS", "Cardiff", 7.0),
    ("GB-NIR", "Belfast", 4.0),
    ("IE-D", "Dublin", 6.0),
    ("IE-CO", "Cork", 3.0),
    ("IE-G", "Galway", 1.0),
    ("US-NY", "New York", 9.0),
    ("US-CA", "Los Angeles", 5.0),
    ("US-CA", "San Francisco", 5.0),
    ("US-MA", "Boston", 5.0),
    ("US-IL", "Chicago", 3.0),
    ("US-WA", "Seattle", 3.0),
    ("US-TX", "Austin", 2.0),
    ("US-FL", "Miami", 2.0),
    ("DE-BE", "Berlin", 4.0),
    ("DE-HH", "Hamburg", 4.0),
    ("DE-BY", "Munich", 2.0),
    ("FR-IDF", "Paris", 3.0),
    ("FR-BRE", "Brest", 1.0),
    ("CA-ON", "Toronto", 4.0),
    ("CA-BC", "Vancouver", 2.0),
    ("CA-NS", "Halifax", 1.0),
    ("AU-NSW", "Sydney", 4.0),
    ("AU-VIC", "Melbourne", 3.0),
    ("AU-WA", "Perth", 1.0),
    ("ES-MD", "Madrid", 2.0),
    ("ES-AN", "Málaga", 3.0),
    ("NL-NH", "Amsterdam", 3.0),
    ("NL-ZH", "Rotterdam", 2.0),
    ("IN-MH", "Mumbai", 3.0),
    ("IN-KA", "Bengaluru", 2.0),
    ("PL-14", "Warsaw", 2.0),
    ("PL-22", "Gdańsk", 1.0),
    ("NZ-AUK", "Auckland", 2.0),
    ("NZ-WGN", "Wellington", 1.0),
];

#[derive(Clone, Copy)]
pub(in crate::traffic) struct Person {
    pub(in crate::traffic) reader: Reader,
    is_loyal: bool,
    account: &'static str,
    /// Position in [`CITIES`].
    city: usize,
    /// Day on which the visit begins, in days since 1970.
    date: i64,
    /// Day of the previous visit; 0 for a new reader.
    previous_date: i64,
}

impl Person {
    /// Draws a reader of this country, with the link that begins the visit.
    pub(super) fn draw(audience: &Audience, random: &mut Random, country: usize, time_ms: i64) -> Self {
        let (reader, rank) = audience.ranked_reader(random, 0, country, NEW_READERS);
        let is_loyal = rank.is_some_and(|rank| rank < LOYAL_READERS);
        let account_shares = match rank {
            Some(_) if is_loyal => [0.55, 0.25, 0.2],
            Some(_) => [0.1, 0.2, 0.7],
            None => [0.0, 0.02, 0.98],
        };
        let account =
            ACCOUNTS[by_weight(fraction(hash(reader.hash, "account", 0)), account_shares.into_iter())];
        let (code, ..) = COUNTRIES[country];
        let weights = CITIES
            .iter()
            .map(|(subdivision, _, weight)| if subdivision.starts_with(code) { *weight } else { 0.0 });
        let city = by_weight(fraction(hash(reader.hash, "city", 0)), weights);
        let previous_ms =
            rank.map_or(0, |rank| time_ms - pause_ms(rank, hash(reader.hash, "pause", time_ms as u64)));
        let [date, previous_date] = [time_ms, previous_ms].map(|ms| ms.div_euclid(DAY_MS));
        let mut person = Self { reader, is_loyal, account, city, date, previous_date };
        person.reader.link = draw_link(random, person.is_regular(), time_ms) as u16;
        person
    }

    /// Returns the hash that an edge gives the reader by default. It lasts for the day on which the visit begins.
    pub(super) fn visitor_hash(&self) -> u64 {
        hash(self.reader.hash, "day", self.date as u64)
    }

    /// Marks the first view of the visit, if it is the first one of a week or a month.
    ///
    /// `origins` has the [`visit_origin`] of each link. A reader who first came before the day `counted_since` has no cohort.
    pub(super) fn mark_return(
        &self,
        view: &mut v1::Event,
        origins: &[Vec<DimensionsEntry>],
        counted_since: i64,
    ) {
        let calendar = Calendar::default();
        let mut first_week = calendar.week_start.on_or_before(self.date);
        let mut link = usize::from(self.reader.link);
        if !self.reader.is_new {
            let [age, weekday, origin] = ["age", "weekday", "origin"]
                .map(|purpose| fraction(hash(self.reader.hash, purpose, first_week as u64)));
            // Each cohort loses readers quickly at first, and then slowly.
            first_week -= 7 * OLDEST_COHORT_WEEKS.powf(age * age) as i64;
            if first_week + ((7.0 * weekday) as i64) < counted_since {
                first_week = 0;
            }
            link = by_weight(origin, link_weights(RETURNING_HABIT));
        }
        let channel = origins[link].iter().find(|entry| entry.key == VISIT_CHANNEL);
        let first_channel = channel.map(|entry| entry.value.clone()).unwrap_or_default();
        let history = DeviceHistory { latest_date: self.date, first_week, first_channel };
        history.mark(view, self.previous_date, &calendar);
    }

    pub(super) fn is_subscriber(&self) -> bool {
        self.account == SUBSCRIBER
    }

    /// Returns true for loyal readers and subscribers, who share their habits.
    pub(super) fn is_regular(&self) -> bool {
        self.is_loyal || self.is_subscriber()
    }

    /// Returns the dimensions that the audience does not have.
    pub(super) fn dimensions(&self) -> impl Iterator<Item = DimensionsEntry> {
        let (subdivision, city, _) = CITIES[self.city];
        [dimension("reader", self.account), dimension("subdivision", subdivision), dimension("city", city)]
            .into_iter()
            .chain(self.is_loyal.then(|| dimension("loyalty", "loyal")))
    }
}

/// Returns the time since the previous visit of a returning reader of this rank. The most frequent readers come several times a day.
fn pause_ms(rank: f64, draw: u64) -> i64 {
    let mean_days = 2.0 * rank.clamp(0.01, 1.0).sqrt() * RETURNING_PER_VISIT / (1.0 - NEW_READERS);
    (-(1.0 - fraction(draw)).ln() * mean_days * DAY_MS as f64) as i64
}

/// `habit` is a factor for bookmarks, newsletters and the app, which have no referrer.
fn link_weights(habit: f64) -> impl Iterator<Item = f64> + Clone {
    LINKS.iter().map(move |(share, referrer, ..)| if referrer.is_empty() { share * habit } else { *share })
}

fn draw_link(random: &mut Random, is_regular: bool, time_ms: i64) -> usize {
    let link = by_weight(random.random(), link_weights(if is_regular { 4.0 } else { 0.65 }));
    let is_morning = (5..11).contains(&time_ms.div_euclid(HOUR_MS).rem_euclid(24));
    let comes_directly = NEWSLETTERS.contains(&link) && !is_morning && random.random_bool(0.5);
    if comes_directly { 0 } else { link }
}

pub(super) fn audience_profile(site: &str, visits_per_day: f64) -> AudienceProfile {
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

/// Returns the dimensions that a visit has from its first link.
pub(super) fn visit_origin(referrer: &str, query: &str, site: &str) -> Vec<DimensionsEntry> {
    let tags = LinkTags::in_query(query.as_bytes());
    let origin = enrich::origin(referrer.as_bytes(), tags.clone(), site);
    let details = LinkDetails::new(&origin.channel, tags.visit_tags());
    let mut dimensions = Vec::from_iter(details.dimensions().map(|(name, value)| dimension(name, value)));
    dimensions.extend(origin.source.map(|source| dimension(VISIT_SOURCE, source.into_owned())));
    dimensions.extend(origin.campaign.map(|campaign| dimension(VISIT_CAMPAIGN, campaign)));
    dimensions
}

pub(in crate::traffic) fn link_dimensions(referrer: &str, query: &str, site: &str) -> Vec<DimensionsEntry> {
    let origin = enrich::origin(referrer.as_bytes(), LinkTags::in_query(query.as_bytes()), site);
    let mut dimensions = vec![dimension("channel", origin.channel.into_owned())];
    dimensions.extend(origin.source.map(|source| dimension("source", source.into_owned())));
    dimensions.extend(origin.referrer.map(|host| dimension("referrer", host.into_owned())));
    dimensions.extend(origin.referrer_url.map(|url| dimension("referrer_url", url)));
    dimensions.extend(origin.campaign.map(|campaign| dimension("campaign", campaign)));
    dimensions
}

pub(in crate::traffic) fn agent_dimensions(agent: &UserAgent) -> Vec<DimensionsEntry> {
    vec![dimension("device", agent.device), dimension("browser", agent.browser), dimension("os", agent.os)]
}
