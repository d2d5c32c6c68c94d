//! Pages of the newspaper: articles of each day, sections, and pages that are always useful.

use super::front_page::Edition;
use super::page::{Page, slug};
use super::profile::{
    CHECKOUT, DAY_MS, DISTRICTS, HEADLINES, HOUR_MS, Headline, LASTING, SECTIONS, VIRAL_STORIES,
};
use super::rhythm::surge_ms;
use crate::traffic::random::{Random, by_weight, pick, stream};
use rand::RngExt as _;
use std::sync::Arc;

const ARTICLES_PER_DAY: i64 = 12;
/// Each article of a day has a slot of this length, from five o'clock on.
const SLOT_MS: i64 = 90 * 60_000;
/// Age after which an article is hardly read any more.
const OLD_MS: i64 = 4 * DAY_MS;
/// Time in which the interest in an article decreases to a third.
const FADES_MS: f64 = 16.0 * HOUR_MS as f64;
/// Interval of computing the interest in articles.
const UPDATE_MS: i64 = 300_000;

/// Time from the publication of a story until it goes viral.
const UNNOTICED_MS: i64 = 5 * 60_000;
/// Time in which a viral story reaches most of its visits.
const RISE_MS: f64 = 5.0 * 60_000.0;
/// Time in which the interest in a viral story halves.
const HALVES_MS: f64 = 2.5 * HOUR_MS as f64;
/// Gives a viral story about three times the views of an ordinary one. A verdict needs about twice as many.
const MAX_VIRAL_SHARE: f64 = 0.85;

pub(super) struct Article {
    published_ms: i64,
    popularity: f64,
    /// At the last update.
    interest: f64,
    pub(super) page: Arc<Page>,
}

impl Article {
    pub(super) fn interest_at(&self, time_ms: i64) -> f64 {
        let age_ms = time_ms - self.published_ms;
        if age_ms < 0 { 0.0 } else { self.popularity * (-age_ms as f64 / FADES_MS).exp() }
    }
}

pub(super) struct ViralArticle {
    pub(super) since_ms: i64,
    pub(super) page: Arc<Page>,
}

impl ViralArticle {
    /// Returns the fraction of occasional readers who come for this story instead of another page.
    pub(super) fn share_at(&self, time_ms: i64) -> f64 {
        let age_ms = (time_ms - self.since_ms).max(0) as f64;
        MAX_VIRAL_SHARE * (1.0 - (-age_ms / RISE_MS).exp()) * 0.5_f64.powf(age_ms / HALVES_MS)
    }
}

/// Pages, and the current interest in them.
pub(super) struct Stories {
    seed: u64,
    now_ms: i64,
    pub(super) front: Arc<Page>,
    pub(super) sections: [Arc<Page>; 6],
    pub(super) lasting: [Arc<Page>; LASTING.len()],
    pub(super) checkout: [Arc<Page>; CHECKOUT.len()],
    viral: [ViralArticle; VIRAL_STORIES.len()],
    pub(super) recent: Vec<Article>,
    pub(super) edition: Edition,
    /// Average appeal of the articles that occasional readers open.
    pub(super) mean_appeal: f64,
    next_day: i64,
    next_update_ms: i64,
}

impl Stories {
    pub(super) fn new(seed: u64, now_ms: i64) -> Self {
        let mut random = stream(seed, "viral stories", 0);
        let viral = VIRAL_STORIES.map(|story| {
            let since_ms = (now_ms - story.ago_ms).min(surge_ms(now_ms).start);
            let page = Page::story(&story.headline, since_ms - UNNOTICED_MS, &mut random);
            ViralArticle {
                since_ms,
                page: Arc::new(Page { median_engaged_ms: 58_000.0, appeal: 8.0, ..page }),
            }
        });
        Self {
            seed,
            now_ms,
            front: Arc::new(Page::plain("/", "Harbour Post", None)),
            sections: SECTIONS.each_ref().map(|section| {
                Arc::new(Page::plain(&format!("/{}/", slug(section.name)), section.name, Some(section.name)))
            }),
            lasting: LASTING
                .map(|(url, title, _, published_ms)| Arc::new(Page::guide(url, title, published_ms))),
            checkout: CHECKOUT.map(|(url, title, _)| Arc::new(Page::plain(url, title, None))),
            viral,
            recent: Vec::new(),
            edition: Edition { links: Vec::new(), until_ms: i64::MIN },
            mean_appeal: 1.0,
            next_day: i64::MIN,
            next_update_ms: i64::MIN,
        }
    }

    /// Publishes new articles, computes the interest in all of them, and renews the front page.
    pub(super) fn update(&mut self, time_ms: i64) {
        if time_ms < self.next_update_ms {
            return;
        }
        let today = time_ms.div_euclid(DAY_MS);
        for day in self.next_day.max(today - OLD_MS / DAY_MS)..=today {
            self.publish(day);
        }
        self.next_day = today + 1;
        self.recent.retain(|article| article.published_ms + OLD_MS > time_ms);
        let mut readers = 0.0;
        let mut appeal = 0.0;
        for article in &mut self.recent {
            article.interest = article.interest_at(time_ms);
            let weight = article.interest * article.page.taste(false);
            readers += weight;
            appeal += weight * article.page.appeal;
        }
        self.mean_appeal = appeal / readers;
        if time_ms >= self.edition.until_ms {
            self.edition = Edition::arrange(self, self.now_ms, time_ms);
        }
        self.next_update_ms = self.edition.until_ms.min(time_ms + UPDATE_MS);
    }

    fn publish(&mut self, day: i64) {
        let random = &mut stream(self.seed, "articles", day as u64);
        let lines: Vec<&str> = HEADLINES.lines().collect();
        for slot in 0..ARTICLES_PER_DAY {
            let number = (day * ARTICLES_PER_DAY + slot).unsigned_abs() as usize;
            let mut fields = lines[number % lines.len()].split('|');
            let [section, tags, title] = std::array::from_fn(|_| fields.next().unwrap_or_default());
            let title = &title.replace("{}", DISTRICTS[number % DISTRICTS.len()]);
            let published_ms = day * DAY_MS + 5 * HOUR_MS + slot * SLOT_MS + random.random_range(0..SLOT_MS);
            let page = Arc::new(Page::story(&Headline { section, tags, title }, published_ms, random));
            let popularity = random.random_range(1.0..5.0);
            self.recent.push(Article { published_ms, popularity, interest: 0.0, page });
        }
    }

    /// Draws the first page of a visit from outside, apart from the front page.
    pub(super) fn landing(&self, random: &mut Random, is_regular: bool) -> Arc<Page> {
        match random.random_range(0..100) {
            0..12 => self.lasting(random),
            12..17 => pick(random, &self.sections),
            _ => self.article(random, is_regular),
        }
    }

    /// Draws the page after `page`, which is not the front page.
    pub(super) fn next(&self, page: &Page, random: &mut Random, is_regular: bool) -> Arc<Page> {
        let next = match random.random_range(0..100) {
            0..34 => Arc::clone(&self.front),
            34..44 => pick(random, &self.sections),
            44..49 => self.lasting(random),
            _ => self.article(random, is_regular),
        };
        if next.url == page.url { Arc::clone(&self.front) } else { next }
    }

    /// Returns the latest story that has gone viral by this time.
    pub(super) fn viral(&self, time_ms: i64) -> Option<&ViralArticle> {
        self.viral.iter().rfind(|story| story.since_ms <= time_ms)
    }

    fn lasting(&self, random: &mut Random) -> Arc<Page> {
        Arc::clone(&self.lasting[by_weight(random.random(), LASTING.iter().map(|page| page.2))])
    }

    fn article(&self, random: &mut Random, is_regular: bool) -> Arc<Page> {
        let weights = self.recent.iter().map(|article| article.interest * article.page.taste(is_regular));
        let position = by_weight(random.random(), weights);
        Arc::clone(self.recent.get(position).map_or(&self.front, |article| &article.page))
    }
}
