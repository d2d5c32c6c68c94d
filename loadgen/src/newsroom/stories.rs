//! Pages of the newspaper: articles of each day, sections, and pages that are always useful.
//!
//! Owns: titles, addresses and authors of articles, and the interest in them as they get older.
//! Does not own: the number of visits.

use super::readers::choose;
use super::{dimension, dimension_of, mix};
use bytes::Bytes;
use jiff::Timestamp;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rand_distr::LogNormal;
use tidemark_proto::v1::event::DimensionsEntry;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// Age after which an article is hardly read any more.
const OLD_MS: i64 = 4 * DAY_MS;
/// Time in which the interest in an article decreases to a third.
const FADES_MS: f64 = 16.0 * HOUR_MS as f64;
/// Interval of computing the interest in articles.
const UPDATE_MS: i64 = 300_000;
/// Time from the publication of a story until everybody shares it.
const UNNOTICED_MS: i64 = 2 * HOUR_MS;

/// Subjects and news of a section. Each combination is a title.
struct Section {
    name: &'static str,
    /// Articles on a working day.
    articles: usize,
    subjects: &'static [&'static str],
    news: &'static [&'static str],
}

const SECTIONS: [Section; 6] = [
    Section {
        name: "news",
        articles: 5,
        subjects: &[
            "Harbour bridge",
            "Night bus line 7",
            "Old town library",
            "North beach",
            "Central station",
            "The fish market",
            "Castle school",
        ],
        news: &[
            "reopens after two years",
            "closes for repairs until spring",
            "gets a new name",
            "to stay open at weekends",
            "damaged by storm",
            "is too small, says report",
        ],
    },
    Section {
        name: "politics",
        articles: 2,
        subjects: &["City council", "Mayor", "Planning committee", "Regional government"],
        news: &[
            "votes for cheaper tickets",
            "delays decision on housing",
            "approves budget for schools",
            "answers questions about the harbour tunnel",
            "wants more trees in the centre",
        ],
    },
    Section {
        name: "business",
        articles: 2,
        subjects: &["Shipyard", "Family bakery", "Wind farm operator", "Local bank", "Bicycle maker"],
        news: &[
            "hires 200 people",
            "moves to the old port",
            "reports a record year",
            "looks for a successor",
            "cuts prices",
        ],
    },
    Section {
        name: "sport",
        articles: 3,
        subjects: &[
            "Harbour United",
            "Women's rowing team",
            "City marathon",
            "Ice hockey club",
            "Chess champion, 14,",
        ],
        news: &[
            "wins in the last minute",
            "loses again at home",
            "breaks the record",
            "signs a new coach",
            "reaches the final",
        ],
    },
    Section {
        name: "culture",
        articles: 1,
        subjects: &["Film festival", "Jazz cellar", "Open-air theatre", "Maritime museum"],
        news: &[
            "announces its programme",
            "celebrates 50 years",
            "sells out in an hour",
            "invites children for free",
        ],
    },
    Section {
        name: "opinion",
        articles: 1,
        subjects: &["Our harbour", "The new timetable", "Free parking"],
        news: &["deserves better", "is a good idea, badly done", "costs us all", "can wait"],
    },
];

const AUTHORS: [&str; 9] = [
    "Amina Yusuf",
    "Ben Carter",
    "Clara Novak",
    "Daniel Osei",
    "Ellen Murphy",
    "Farid Rahimi",
    "Grace Liu",
    "Hugo Martin",
    "Isla Fraser",
];

/// Titles of the stories that everybody shares, oldest first, each with its section.
const SHARED_TITLES: [(&str, &str); 3] = [
    ("The lighthouse keeper who answers every letter", "culture"),
    ("Ferry crew rescues 43 people and a dog", "news"),
    ("A whale swims into the old harbour", "news"),
];

/// Pages that readers find at any time: address, title and weight.
const LASTING: [(&str, &str, f64); 6] = [
    ("/weather/", "Weather", 1.6),
    ("/tides/", "Tide times", 0.9),
    ("/traffic/", "Traffic and ferries", 0.7),
    ("/events/", "What's on", 0.6),
    ("/recipes/fish-pie/", "Fish pie like grandmother's", 0.5),
    ("/subscribe/", "Subscribe", 0.3),
];

#[derive(Clone)]
pub(super) struct Page {
    pub(super) url: Bytes,
    title: Bytes,
    section: Option<&'static str>,
    author: Option<&'static str>,
    pub(super) is_article: bool,
    /// Median time that readers spend on the page.
    pub(super) engaged_ms: f64,
    pub(super) bytes: f64,
}

impl Page {
    fn plain(url: &str, title: &str, section: Option<&'static str>) -> Self {
        let url = Bytes::copy_from_slice(url.as_bytes());
        let title = Bytes::copy_from_slice(title.as_bytes());
        Self { url, title, section, author: None, is_article: false, engaged_ms: 11_000.0, bytes: 64_000.0 }
    }

    fn article(title: &str, section: &'static str, published_ms: i64, random: &mut StdRng) -> Self {
        let day = Timestamp::from_millisecond(published_ms).unwrap_or_default().strftime("%Y/%m/%d");
        let letter =
            |letter: char| if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { ' ' };
        let words: String = title.replace('\'', "").chars().map(letter).collect();
        let slug = words.split_whitespace().collect::<Vec<_>>().join("-");
        Self {
            author: Some(AUTHORS[random.random_range(0..AUTHORS.len())]),
            is_article: true,
            engaged_ms: random.random_range(22_000.0..75_000.0),
            bytes: random.random_range(35_000.0..160_000.0),
            ..Self::plain(&format!("/{section}/{day}/{slug}"), title, Some(section))
        }
    }

    pub(super) fn section(&self) -> Option<DimensionsEntry> {
        self.section.map(|section| dimension("section", section))
    }

    pub(super) fn dimensions(&self) -> impl Iterator<Item = DimensionsEntry> {
        let author = self.author.map(|author| dimension("author", author));
        [Some(dimension_of("title", self.title.clone())), self.section(), author].into_iter().flatten()
    }
}

struct Story {
    published_ms: i64,
    popularity: f64,
    page: Page,
}

/// Pages, and the current interest in them.
pub(super) struct Stories {
    seed: u64,
    front: Page,
    sections: Vec<Page>,
    lasting: Vec<Page>,
    shared: Vec<(i64, Page)>,
    recent: Vec<Story>,
    /// Interest in each of the recent articles.
    interest: Vec<f64>,
    next_day: Option<i64>,
    updated_ms: i64,
}

impl Stories {
    /// Makes the pages. Everybody shares a story at each of the times `shared`.
    pub(super) fn new(seed: u64, shared: &[i64]) -> Self {
        let mut random = StdRng::seed_from_u64(mix([seed, 2, 0]));
        let shared = shared.iter().zip(SHARED_TITLES).map(|(&time_ms, (title, section))| {
            (time_ms, Page::article(title, section, time_ms - UNNOTICED_MS, &mut random))
        });
        let section = |section: &Section| {
            let title = format!("{}{}", section.name[..1].to_uppercase(), &section.name[1..]);
            Page::plain(&format!("/{}/", section.name), &title, Some(section.name))
        };
        Self {
            seed,
            front: Page::plain("/", "Harbour Post", None),
            sections: SECTIONS.iter().map(section).collect(),
            lasting: LASTING.iter().map(|(url, title, _)| Page::plain(url, title, None)).collect(),
            shared: shared.collect(),
            recent: Vec::new(),
            interest: Vec::new(),
            next_day: None,
            updated_ms: i64::MIN,
        }
    }

    /// Publishes new articles, and computes the interest in all of them.
    pub(super) fn update(&mut self, time_ms: i64) {
        if time_ms < self.updated_ms.saturating_add(UPDATE_MS) {
            return;
        }
        self.updated_ms = time_ms;
        let today = time_ms.div_euclid(DAY_MS);
        let first = self.next_day.unwrap_or(today - OLD_MS / DAY_MS).max(today - OLD_MS / DAY_MS);
        for day in first..=today {
            self.publish(day);
        }
        self.next_day = Some(today + 1);
        self.recent.retain(|story| story.published_ms + OLD_MS > time_ms);
        let interest = |story: &Story| match time_ms - story.published_ms {
            ..0 => 0.0,
            age_ms => story.popularity * (-age_ms as f64 / FADES_MS).exp(),
        };
        self.interest = self.recent.iter().map(interest).collect();
    }

    fn publish(&mut self, day: i64) {
        let mut random = StdRng::seed_from_u64(mix([self.seed, 3, day as u64]));
        let is_weekend = (day + 3).rem_euclid(7) >= 5;
        for section in &SECTIONS {
            let articles = if is_weekend { section.articles.div_ceil(2) } else { section.articles };
            for _ in 0..articles {
                let subject = section.subjects[random.random_range(0..section.subjects.len())];
                let news = section.news[random.random_range(0..section.news.len())];
                let published_ms = day * DAY_MS + random.random_range(5 * HOUR_MS..20 * HOUR_MS);
                let page =
                    Page::article(&format!("{subject} {news}"), section.name, published_ms, &mut random);
                // A few articles have most readers.
                let popularity = (0.05 + 0.95 * random.random::<f64>()).powf(-1.1);
                self.recent.push(Story { published_ms, popularity, page });
            }
        }
    }

    pub(super) fn front(&self) -> Page {
        self.front.clone()
    }

    /// Draws the first page of a visit from outside, apart from the front page.
    pub(super) fn landing(&self, random: &mut StdRng) -> Page {
        match random.random_range(0..100) {
            0..18 => self.lasting[choose(random, LASTING.iter().map(|page| page.2))].clone(),
            18..24 => self.sections[random.random_range(0..self.sections.len())].clone(),
            _ => self.article(random),
        }
    }

    /// Draws the page after `page`.
    pub(super) fn next(&self, page: &Page, random: &mut StdRng) -> Page {
        let is_front = page.url == self.front.url;
        match random.random_range(0..100) {
            0..32 if !is_front => self.front(),
            32..48 => self.sections[random.random_range(0..self.sections.len())].clone(),
            48..55 => self.lasting[choose(random, LASTING.iter().map(|page| page.2))].clone(),
            _ => self.article(random),
        }
    }

    /// Returns the story that everybody shares at this time.
    pub(super) fn shared(&self, time_ms: i64, random: &mut StdRng) -> Page {
        let story = self.shared.iter().rev().find(|(since_ms, _)| *since_ms <= time_ms);
        story.map_or_else(|| self.article(random), |(_, page)| page.clone())
    }

    fn article(&self, random: &mut StdRng) -> Page {
        let at = choose(random, self.interest.iter().copied());
        self.recent.get(at).map_or_else(|| self.front(), |story| story.page.clone())
    }
}

/// Returns a distribution with median 1 and the given spread.
pub(super) fn log_normal(spread: f64) -> LogNormal<f64> {
    match LogNormal::new(0.0, spread) {
        Ok(distribution) => distribution,
        Err(error) => unreachable!("the spread is a positive constant: {error}"),
    }
}
