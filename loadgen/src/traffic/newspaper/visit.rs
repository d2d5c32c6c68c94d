//! Course of a visit: its first page, the pages that follow, and a purchase.

use super::headline_test::{HeadlineTest, ShownHeadline};
use super::page::Page;
use super::profile::{
    CHECKOUT, DEAD_LINKS, LINKS, MONTHLY_CENTS, OUTWARD_LINKS, READINESS, SHARES, SURGE_LINK, VIRAL_LINKS,
    YEARLY_CENTS, YEARLY_SHARE,
};
use super::readers::Person;
use super::rhythm::surge_ms;
use super::{Action, Newspaper, VisitStep};
use crate::traffic::audience::Attribute;
use crate::traffic::random::{EvenChance, by_weight, stream, vary};
use rand::RngExt as _;
use std::sync::Arc;
use tidemark_model::headlines;

const MAX_PAGES: usize = 30;
/// Engaged time after which the click on a tested headline has led to reading.
const READING_MS: i64 = 15_000;
// Probabilities of opening another page.
const FRONT_READS_ON: f64 = 0.68;
const REGULAR_READS_ON: f64 = 0.55;
const OCCASIONAL_READS_ON: f64 = 0.42;
/// A reason names a story only if it has most of its source's views.
const SURGE_READS_ON: f64 = 0.32;
/// Probability that the page after an average story is the offer of a subscription.
const OFFERS: f64 = 0.03;
/// Fraction of views of stories with a signup for the newsletter.
const SIGNUPS: f64 = 0.008;
/// Fraction of views of stories with a click on a link to another site or a file.
const OUTWARD_CLICKS: f64 = 0.02;
/// Fraction of a page's readers who follow its dead link.
const DEAD_CLICKS: f64 = 0.04;

/// Decisions that determine the totals of a day. They are even, so that a small site has steady numbers.
#[derive(Default)]
pub(super) struct Decisions {
    pub(super) is_bot: EvenChance,
    pub(super) is_surge: EvenChance,
    /// By the number of earlier pages in the visit.
    reads_on: [EvenChance; MAX_PAGES - 1],
    opens_offer: EvenChance,
    checks_out: [EvenChance; CHECKOUT.len()],
    pays_for_year: EvenChance,
    leaves: [EvenChance; OUTWARD_LINKS.len()],
}

struct FollowedLink {
    target: Arc<Page>,
    /// Present on the front page.
    place: Option<usize>,
}

impl Newspaper {
    /// Adds the hits of a visit.
    pub(super) fn visit(&mut self, mut time_ms: i64, person: Person, mut page: Arc<Page>) {
        let mut step = VisitStep {
            person,
            previous_page: None,
            entry_url: page.url.clone(),
            story_url: None,
            headline: None,
        };
        let mut pause_ms = 0;
        let mut has_seen_test = false;
        let mut clicked: Option<ShownHeadline> = None;
        for earlier_pages in 0..MAX_PAGES {
            let link = self.follow_link(time_ms, &page, &person, earlier_pages);
            let arrived_by = clicked.take();
            if page.byline.is_some() {
                step.headline = arrived_by.as_ref().map(|headline| headline.label.clone());
            }
            let random = &mut self.random;
            let load_ms = self.audience.load_ms(random, &person.reader);
            let median_ms = page.median_engaged_ms * self.rhythm.mood(time_ms).reading_time;
            let patience = if person.is_regular() { 1.5 } else { 1.0 };
            let patience = patience * arrived_by.as_ref().map_or(1.0, |headline| headline.reading_time);
            let engaged_ms = (median_ms * patience * vary(random, 0.6)).clamp(400.0, 900_000.0) as i64;
            let bytes = (page.median_bytes * random.random_range(0.9..1.1)) as i64;
            // The tracker reports the time on the last page as well.
            let visit_ms = if link.is_some() { pause_ms } else { pause_ms + engaged_ms };
            let view = step.clone();
            self.add(
                time_ms,
                &page,
                Action::View { step: view.clone(), load_ms, engaged_ms, visit_ms, bytes },
            );
            if page.byline.is_some() {
                step.story_url = Some(page.url.clone());
            }
            if arrived_by.is_some() && engaged_ms >= READING_MS {
                self.add(
                    time_ms + READING_MS,
                    &page,
                    Action::Headline { step: step.clone(), kind: headlines::READ },
                );
            }
            if !has_seen_test && self.shows_test(time_ms, &page) {
                has_seen_test = true;
                clicked = self.see_headline(time_ms, engaged_ms, &page, &step, link.as_ref());
            }
            if let Some(action) = self.act(&page, &step) {
                self.add(time_ms + engaged_ms, &page, action);
            }
            let Some(FollowedLink { target, place }) = link else { break };
            pause_ms = engaged_ms + self.random.random_range(1_000..8_000);
            time_ms += pause_ms;
            if let Some(place) = place {
                self.add(time_ms, &page, Action::Click { step: step.clone(), place });
            }
            self.add(time_ms, &page, Action::ReadOn(view));
            step.previous_page = Some(std::mem::replace(&mut page, target));
        }
    }

    fn shows_test(&self, time_ms: i64, page: &Page) -> bool {
        let HeadlineTest { test, started } = &self.headline_test;
        time_ms >= started.as_unix_ms()
            && page.url == self.stories.front.url
            && self.stories.edition.has_link(&test.url)
    }

    /// Adds the events of a reader who sees a tested headline on the front page. Returns it if the reader clicks it.
    fn see_headline(
        &mut self,
        time_ms: i64,
        engaged_ms: i64,
        front: &Arc<Page>,
        step: &VisitStep,
        link: Option<&FollowedLink>,
    ) -> Option<ShownHeadline> {
        let clicks = link.is_some_and(|link| link.target.url == self.headline_test.test.url);
        let headline = self.headline_test.draw(stream(self.seed, "headlines", self.created).random(), clicks);
        let step = VisitStep { headline: Some(headline.label.clone()), ..step.clone() };
        self.add(time_ms, front, Action::Headline { step: step.clone(), kind: headlines::SEEN });
        if clicks {
            self.add(time_ms + engaged_ms, front, Action::Headline { step, kind: headlines::CLICK });
        }
        clicks.then_some(headline)
    }

    /// Draws the first page. A viral story replaces the reader's link with one of its own.
    pub(super) fn first_page(&mut self, time_ms: i64, person: &mut Person) -> Arc<Page> {
        let random = &mut self.random;
        let (.., to_front) = LINKS[usize::from(person.reader.link)];
        if random.random_bool(to_front) {
            return Arc::clone(&self.stories.front);
        }
        if let Some(story) = self.stories.viral(time_ms)
            && !person.is_regular()
            && random.random_bool(story.share_at(time_ms))
        {
            let (_, link) = VIRAL_LINKS[by_weight(random.random(), VIRAL_LINKS.iter().map(|link| link.0))];
            person.reader.link = link as u16;
            return Arc::clone(&story.page);
        }
        self.stories.landing(random, person.is_regular())
    }

    /// Draws the link to the next page; `None` if the visit ends.
    fn follow_link(
        &mut self,
        time_ms: i64,
        page: &Page,
        person: &Person,
        earlier_pages: usize,
    ) -> Option<FollowedLink> {
        let mood = self.rhythm.mood(time_ms);
        let reads_on = self.decisions.reads_on.get_mut(earlier_pages)?;
        if let Some(stage) = CHECKOUT.iter().position(|(url, ..)| page.url == *url) {
            let target = Arc::clone(self.stories.checkout.get(stage + 1)?);
            let goes_on =
                !person.is_subscriber() && self.decisions.checks_out[stage].decide(CHECKOUT[stage].2);
            return goes_on.then_some(FollowedLink { target, place: None });
        }
        if page.url == self.stories.front.url {
            let (place, target) = self.stories.edition.click(&mut self.random, person.is_regular());
            return reads_on
                .decide(FRONT_READS_ON * mood.reading_on)
                .then_some(FollowedLink { target, place: Some(place) });
        }
        let habit = match person.reader.link {
            _ if person.is_regular() => REGULAR_READS_ON,
            SURGE_LINK if earlier_pages == 0 && surge_ms(self.rhythm.now_ms).contains(&time_ms) => {
                SURGE_READS_ON
            }
            _ => OCCASIONAL_READS_ON,
        };
        if !reads_on.decide(habit * mood.reading_on) {
            return None;
        }
        let offer =
            OFFERS * mood.subscribing * self.readiness(person) * page.appeal / self.stories.mean_appeal;
        let target = if self.decisions.opens_offer.decide(offer) {
            Arc::clone(&self.stories.checkout[0])
        } else {
            self.stories.next(page, &mut self.random, person.is_regular())
        };
        Some(FollowedLink { target, place: None })
    }

    fn readiness(&self, person: &Person) -> f64 {
        if person.is_subscriber() {
            return 0.0;
        }
        let origin = self.audience.dimensions_of(Attribute::Link(person.reader.link));
        let channel =
            origin.iter().find(|entry| entry.key == "channel").map_or(&[][..], |entry| &entry.value[..]);
        READINESS
            .iter()
            .find(|(name, _)| channel.starts_with(name.as_bytes()))
            .map_or(1.0, |(_, factor)| *factor)
    }

    /// Draws an action besides reading.
    fn act(&mut self, page: &Page, step: &VisitStep) -> Option<Action> {
        let [.., thanks] = &self.stories.checkout;
        if page.url == thanks.url {
            let revenue_cents =
                if self.decisions.pays_for_year.decide(YEARLY_SHARE) { YEARLY_CENTS } else { MONTHLY_CENTS };
            return Some(Action::Subscribe { step: step.clone(), revenue_cents });
        }
        if let Some((_, url)) = DEAD_LINKS.into_iter().find(|(linking_url, _)| page.url == *linking_url) {
            return self
                .random
                .random_bool(DEAD_CLICKS)
                .then_some(Action::DeadLink { person: step.person, url });
        }
        page.byline.as_ref()?;
        if self.random.random_bool(SHARES) {
            return Some(Action::Share(step.clone()));
        }
        if self.random.random_bool(SIGNUPS) {
            return Some(Action::NewsletterSignup(step.clone()));
        }
        let mut links = self.decisions.leaves.iter_mut().zip(OUTWARD_LINKS);
        let link = links.position(|(leaves, (weight, ..))| leaves.decide(OUTWARD_CLICKS * weight))?;
        Some(Action::Leave { step: step.clone(), link })
    }
}
