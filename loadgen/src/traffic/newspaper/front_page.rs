//! Front page of the newspaper: its links in their order, which the editors change once an hour.
//!
//! Invariant: the order depends only on the seed and the times, so a [`FrontPage`] has the links that the generated readers click.

use super::page::Page;
use super::profile::HOUR_MS;
use super::rhythm::surge_ms;
use super::stories::{Article, Stories};
use crate::traffic::random::{Random, by_weight};
use crate::traffic::text;
use rand::RngExt as _;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::events::list;
use tidemark_model::data::time::EventTime;

/// Age of the edition at the present. The dashboard's last 20 minutes then have one order, and the hour before them has another.
pub(super) const EDITION_AGE_MS: i64 = 22 * 60_000;
/// Ages at which a viral story leads the page.
const VIRAL_LEAD_MS: Range<i64> = HOUR_MS..9 * HOUR_MS;
const LEAD_ATTENTION: f64 = 28.0;
const GRID_ATTENTION: [f64; 9] = [11.0, 9.0, 8.0, 6.0, 5.0, 4.0, 3.0, 3.0, 2.0];
const MOST_READ_ATTENTION: [f64; 5] = [3.0, 2.0, 1.5, 1.0, 1.0];

/// Part of the front page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Area {
    /// Name of the newspaper, which links to the front page.
    Masthead,
    /// Sections, and the offer of a subscription.
    Menu,
    /// First story.
    Lead,
    /// Stories that may have another link on the page.
    MostRead,
    /// Further stories.
    Grid,
    /// Pages that are always useful.
    Guides,
}

pub(super) struct Link {
    area: Area,
    attention: f64,
    page: Arc<Page>,
}

/// Links of the front page during one hour.
pub(super) struct Edition {
    pub(super) links: Vec<Link>,
    pub(super) until_ms: i64,
}

impl Edition {
    pub(super) fn arrange(stories: &Stories, now_ms: i64, time_ms: i64) -> Self {
        let from_ms = time_ms - (time_ms - now_ms + EDITION_AGE_MS).rem_euclid(HOUR_MS);
        let viral = stories.viral(from_ms).filter(|story| {
            VIRAL_LEAD_MS.contains(&(from_ms - story.since_ms)) || surge_ms(now_ms).contains(&from_ms)
        });
        let viral = viral.map(|story| &story.page);
        let mut current = viral.into_iter().chain(by_interest(stories, from_ms));
        let most_read = viral.into_iter().chain(by_interest(stories, from_ms - 8 * HOUR_MS));
        let mut edition = Self { links: Vec::new(), until_ms: from_ms + HOUR_MS };
        edition.add(Area::Masthead, &[0.0], [&stories.front]);
        edition.add(Area::Menu, &[1.0; 6], &stories.sections);
        edition.add(Area::Menu, &[0.8], stories.checkout.first());
        edition.add(Area::Lead, &[LEAD_ATTENTION], current.next());
        edition.add(Area::MostRead, &MOST_READ_ATTENTION, most_read);
        edition.add(Area::Grid, &GRID_ATTENTION, current);
        edition.add(Area::Guides, &[0.6; 5], &stories.lasting);
        edition
    }

    fn add<'a>(&mut self, area: Area, attention: &[f64], pages: impl IntoIterator<Item = &'a Arc<Page>>) {
        for (&attention, page) in attention.iter().zip(pages) {
            self.links.push(Link { area, attention, page: Arc::clone(page) });
        }
    }

    pub(super) fn has_link(&self, url: &str) -> bool {
        self.links.iter().any(|link| link.page.url == url)
    }

    /// Draws a link. Returns its place, from 1, and its target.
    pub(super) fn click(&self, random: &mut Random, is_regular: bool) -> (usize, Arc<Page>) {
        let weights = self.links.iter().map(|link| link.attention * link.page.taste(is_regular));
        let position = by_weight(random.random(), weights);
        (position + 1, Arc::clone(&self.links[position].page))
    }
}

/// Returns the articles that are published at this time, the most interesting one first.
fn by_interest(stories: &Stories, time_ms: i64) -> impl Iterator<Item = &Arc<Page>> {
    let mut articles: Vec<&Article> =
        stories.recent.iter().filter(|article| article.interest_at(time_ms) > 0.0).collect();
    articles.sort_by(|a, b| b.interest_at(time_ms).total_cmp(&a.interest_at(time_ms)));
    articles.into_iter().map(|article| &article.page)
}

/// Texts of a link to a page.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Teaser {
    /// Path of the page.
    pub url: String,
    /// Headline.
    pub title: String,
    /// Empty if the page has no section.
    pub section: String,
    /// Names with commas between them. Empty if the page is not a story.
    pub authors: String,
}

impl Teaser {
    fn for_page(page: &Page) -> Self {
        Self {
            url: text(&page.url).to_owned(),
            title: text(&page.title.value).to_owned(),
            section: page.section.as_ref().map_or("", |section| text(&section.value)).to_owned(),
            authors: list::readable(page.byline.as_ref().map_or("", |byline| text(&byline.authors.value))),
        }
    }
}

/// Front page as readers see it at one time.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FrontPage {
    /// All links, in the order of `link_place`.
    pub links: Vec<(Area, Teaser)>,
    /// Stories of the last days, with or without a link.
    pub stories: Vec<Teaser>,
    /// Time of the next change.
    pub until: EventTime,
}

impl FrontPage {
    /// Returns the page at `time`, of the [`Newspaper`](super::Newspaper) with this seed and this `now`.
    pub fn new(seed: u64, now: EventTime, time: EventTime) -> Self {
        let time_ms = time.as_unix_ms();
        let mut stories = Stories::new(seed, now.as_unix_ms());
        stories.update(time_ms);
        let viral = stories.viral(time_ms).map(|story| &story.page);
        let pages = viral.into_iter().chain(by_interest(&stories, time_ms));
        Self {
            links: stories
                .edition
                .links
                .iter()
                .map(|link| (link.area, Teaser::for_page(&link.page)))
                .collect(),
            stories: pages.map(|page| Teaser::for_page(page)).collect(),
            until: EventTime::from_unix_ms(stories.edition.until_ms),
        }
    }
}
