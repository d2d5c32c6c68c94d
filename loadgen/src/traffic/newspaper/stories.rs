//! Pages of the newspaper: articles of each day, sections, and pages that are always useful.
//!
//! Owns: addresses and authors of articles, and the interest in them as they get older.
//! Does not own: the number of visits.

use super::profile::{AUTHORS, DAY_MS, HOUR_MS, LASTING, SECTIONS, Section, VIRAL_STORIES};
use super::rhythm::weekday;
use crate::traffic::dimension;
use crate::traffic::random::{Random, by_weight, pick, stream};
use bytes::Bytes;
use jiff::Timestamp;
use rand::RngExt as _;
use std::sync::Arc;
use tidemark_proto::v1::event::DimensionsEntry;

/// Age after which an article is hardly read any more.
const OLD_MS: i64 = 4 * DAY_MS;
/// Time in which the interest in an article decreases to a third.
const FADES_MS: f64 = 16.0 * HOUR_MS as f64;
/// Interval of computing the interest in articles.
const UPDATE_MS: i64 = 300_000;
/// Time from the publication of a story until it goes viral.
const UNNOTICED_MS: i64 = 2 * HOUR_MS;

pub(in crate::traffic) struct Page {
    pub(in crate::traffic) url: Bytes,
    pub(in crate::traffic) median_bytes: f64,
    pub(super) median_engaged_ms: f64,
    pub(super) title: DimensionsEntry,
    pub(super) section: Option<DimensionsEntry>,
    /// Present for articles.
    pub(super) author: Option<DimensionsEntry>,
    pub(super) published_at: Option<DimensionsEntry>,
}

impl Page {
    fn plain(url: &str, title: &str, section: Option<&'static str>) -> Self {
        Self {
            url: url.to_owned().into(),
            median_bytes: 64_000.0,
            median_engaged_ms: 11_000.0,
            title: dimension("title", title.to_owned()),
            section: section.map(|section| dimension("section", section)),
            author: None,
            published_at: None,
        }
    }

    fn front_of(section: &Section) -> Self {
        let title = format!("{}{}", section.name[..1].to_uppercase(), &section.name[1..]);
        Self::plain(&format!("/{}/", section.name), &title, Some(section.name))
    }

    fn article(title: &str, section: &'static str, published_ms: i64, random: &mut Random) -> Self {
        let published = Timestamp::from_millisecond(published_ms).unwrap_or_default();
        let day = published.strftime("%Y/%m/%d");
        let words = title.to_lowercase().replace(['\'', ','], "");
        let slug = words.replace(' ', "-");
        Self {
            median_bytes: random.random_range(35_000.0..160_000.0),
            median_engaged_ms: random.random_range(22_000.0..75_000.0),
            author: Some(dimension("author", pick(random, &AUTHORS))),
            published_at: Some(dimension(
                "published_at",
                published.strftime("%Y-%m-%dT%H:%M:00Z").to_string(),
            )),
            ..Self::plain(&format!("/{section}/{day}/{slug}"), title, Some(section))
        }
    }
}

struct Article {
    published_ms: i64,
    popularity: f64,
    interest: f64,
    page: Arc<Page>,
}

/// Pages, and the current interest in them.
pub(super) struct Stories {
    seed: u64,
    front: Arc<Page>,
    sections: [Arc<Page>; SECTIONS.len()],
    lasting: [Arc<Page>; LASTING.len()],
    /// Viral stories with the times at which they go viral.
    viral: [(i64, Arc<Page>); VIRAL_STORIES.len()],
    recent: Vec<Article>,
    next_day: i64,
    next_update_ms: i64,
}

impl Stories {
    pub(super) fn new(seed: u64, now_ms: i64) -> Self {
        let mut random = stream(seed, "viral stories", 0);
        let viral = VIRAL_STORIES.map(|story| {
            let viral_ms = now_ms - story.ago_ms;
            let page = Page::article(story.title, story.section, viral_ms - UNNOTICED_MS, &mut random);
            (viral_ms, Arc::new(page))
        });
        Self {
            seed,
            front: Arc::new(Page::plain("/", "Harbour Post", None)),
            sections: SECTIONS.map(|section| Arc::new(Page::front_of(&section))),
            lasting: LASTING.map(|(url, title, _)| Arc::new(Page::plain(url, title, None))),
            viral,
            recent: Vec::new(),
            next_day: i64::MIN,
            next_update_ms: i64::MIN,
        }
    }

    /// Publishes new articles, and computes the interest in all of them.
    pub(super) fn update(&mut self, time_ms: i64) {
        if time_ms < self.next_update_ms {
            return;
        }
        self.next_update_ms = time_ms + UPDATE_MS;
        let today = time_ms.div_euclid(DAY_MS);
        for day in self.next_day.max(today - OLD_MS / DAY_MS)..=today {
            self.publish(day);
        }
        self.next_day = today + 1;
        self.recent.retain(|article| article.published_ms + OLD_MS > time_ms);
        for article in self.recent.iter_mut().filter(|article| article.published_ms <= time_ms) {
            let age_ms = (time_ms - article.published_ms) as f64;
            article.interest = article.popularity * (-age_ms / FADES_MS).exp();
        }
    }

    fn publish(&mut self, day: i64) {
        let random = &mut stream(self.seed, "articles", day as u64);
        let is_weekend = weekday(day * DAY_MS) >= 5;
        for section in &SECTIONS {
            let articles = if is_weekend { section.articles.div_ceil(2) } else { section.articles };
            for _ in 0..articles {
                let title = format!("{} {}", pick(random, section.subjects), pick(random, section.news));
                let published_ms = day * DAY_MS + random.random_range(5 * HOUR_MS..20 * HOUR_MS);
                let page = Arc::new(Page::article(&title, section.name, published_ms, random));
                // A few articles have most readers.
                let popularity = random.random_range(0.05..1.0_f64).powf(-1.1);
                self.recent.push(Article { published_ms, popularity, interest: 0.0, page });
            }
        }
    }

    pub(super) fn front(&self) -> Arc<Page> {
        Arc::clone(&self.front)
    }

    /// Draws the first page of a visit from outside, apart from the front page.
    pub(super) fn landing(&self, random: &mut Random) -> Arc<Page> {
        match random.random_range(0..100) {
            0..18 => self.lasting(random),
            18..24 => pick(random, &self.sections),
            _ => self.article(random),
        }
    }

    /// Draws the page after `page`.
    pub(super) fn next(&self, page: &Page, random: &mut Random) -> Arc<Page> {
        match random.random_range(0..100) {
            0..32 if page.url != self.front.url => self.front(),
            32..48 => pick(random, &self.sections),
            48..55 => self.lasting(random),
            _ => self.article(random),
        }
    }

    /// Returns the latest story that has gone viral by this time.
    pub(super) fn viral(&self, time_ms: i64) -> Arc<Page> {
        let story = self.viral.iter().rfind(|(viral_ms, _)| *viral_ms <= time_ms);
        Arc::clone(story.map_or(&self.front, |(_, page)| page))
    }

    fn lasting(&self, random: &mut Random) -> Arc<Page> {
        Arc::clone(&self.lasting[by_weight(random.random(), LASTING.iter().map(|page| page.2))])
    }

    fn article(&self, random: &mut Random) -> Arc<Page> {
        let position = by_weight(random.random(), self.recent.iter().map(|article| article.interest));
        Arc::clone(self.recent.get(position).map_or(&self.front, |article| &article.page))
    }
}
