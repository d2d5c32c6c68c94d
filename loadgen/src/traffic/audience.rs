//! Readers of a site, for all profiles.
//!
//! Invariant: a returning reader always has the same user agent.

use super::dimension;
use super::random::{Random, by_weight, fraction, hash, vary};
use bytes::Bytes;
use rand::RngExt as _;
use std::slice;
use tidemark_proto::v1::event::DimensionsEntry;

const MAX_LOAD_MS: f64 = 600_000.0;

pub(super) struct AudienceProfile {
    /// Dimensions of each link that brings readers.
    pub(super) links: Vec<Vec<DimensionsEntry>>,
    /// Codes of countries, each with its share of the returning readers.
    pub(super) countries: Vec<(Bytes, f64)>,
    pub(super) agents: Vec<Agent>,
    pub(super) returning_readers: f64,
    /// With 1, all returning readers come equally often. With more, a few of them make most of the visits.
    pub(super) loyalty_exponent: i32,
    pub(super) load_ms_sigma: f64,
}

pub(super) struct Agent {
    pub(super) share: f64,
    pub(super) median_load_ms: f64,
    pub(super) dimensions: Vec<DimensionsEntry>,
}

/// Reader in compact form, with positions in the tables of an [`AudienceProfile`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Reader {
    pub(crate) hash: u64,
    pub(super) link: u16,
    pub(super) country: u16,
    pub(super) agent: u16,
    pub(super) is_new: bool,
}

/// Property of a reader that determines some dimensions of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Attribute {
    Link(u16),
    Country(u16),
    Agent(u16),
    IsNew(bool),
}

impl Reader {
    pub(crate) fn attributes(&self) -> [Attribute; 4] {
        [
            Attribute::Link(self.link),
            Attribute::Country(self.country),
            Attribute::Agent(self.agent),
            Attribute::IsNew(self.is_new),
        ]
    }
}

pub(crate) struct Audience {
    seed: u64,
    profile: AudienceProfile,
    countries: Vec<Country>,
    visitor_types: [DimensionsEntry; 2],
}

struct Country {
    dimension: DimensionsEntry,
    /// Returning readers are numbered country by country. A small country may have only a part of one.
    first_reader: f64,
    readers: f64,
}

impl Audience {
    pub(super) fn new(seed: u64, profile: AudienceProfile) -> Self {
        let mut countries = Vec::new();
        let mut first_reader = 0.0;
        for (code, share) in &profile.countries {
            let readers = share * profile.returning_readers;
            countries.push(Country { dimension: dimension("country", code.clone()), first_reader, readers });
            first_reader += readers;
        }
        let visitor_types = ["returning", "new"].map(|name| dimension("visitor_type", name));
        Self { seed, profile, countries, visitor_types }
    }

    /// Draws a reader of this country who follows this link. The reader is new with the probability `new_share`.
    pub(super) fn reader(&self, random: &mut Random, link: usize, country: usize, new_share: f64) -> Reader {
        self.ranked_reader(random, link, country, new_share).0
    }

    /// Draws like [`reader`](Self::reader), and adds the rank of a returning reader: from about 0 for the most frequent one to 1.
    pub(super) fn ranked_reader(
        &self,
        random: &mut Random,
        link: usize,
        country: usize,
        new_share: f64,
    ) -> (Reader, Option<f64>) {
        let is_new = random.random_bool(new_share);
        let (hash, rank) = if is_new {
            (random.random::<u64>().max(1), None)
        } else {
            let Country { first_reader, readers, .. } = self.countries[country];
            let number =
                (first_reader + readers * random.random::<f64>().powi(self.profile.loyalty_exponent)) as u64;
            (hash(self.seed, "reader", number), Some((number as f64 - first_reader) / readers))
        };
        let agent = by_weight(fraction(hash), self.profile.agents.iter().map(|agent| agent.share));
        (Reader { hash, link: link as u16, country: country as u16, agent: agent as u16, is_new }, rank)
    }

    pub(super) fn load_ms(&self, random: &mut Random, reader: &Reader) -> i64 {
        let median = self.profile.agents[usize::from(reader.agent)].median_load_ms;
        (median * vary(random, self.profile.load_ms_sigma)).min(MAX_LOAD_MS) as i64
    }

    pub(super) fn dimensions(&self, reader: &Reader) -> Vec<DimensionsEntry> {
        reader.attributes().map(|attribute| self.dimensions_of(attribute)).concat()
    }

    pub(crate) fn dimensions_of(&self, attribute: Attribute) -> &[DimensionsEntry] {
        match attribute {
            Attribute::Link(link) => &self.profile.links[usize::from(link)],
            Attribute::Country(country) => slice::from_ref(&self.countries[usize::from(country)].dimension),
            Attribute::Agent(agent) => &self.profile.agents[usize::from(agent)].dimensions,
            Attribute::IsNew(is_new) => slice::from_ref(&self.visitor_types[usize::from(is_new)]),
        }
    }
}
