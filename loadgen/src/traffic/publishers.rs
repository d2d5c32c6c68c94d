//! Traffic of many publishers for load tests, as their edges would send it.
//!
//! The cost of history depends on the shape of its events, so these have sites of very different sizes, stories that rise and fade, a long
//! tail of old pages, and the dimensions of visits. Unlike the `newspaper`, this generator has no state, so thousands of sites cost no more
//! than one. Events take the roles of [`CYCLE`] in turn. The event 45 seconds into a visit finds that visit by going back as many cycles as
//! 45 seconds have, and draws its site, reader and pages again.

use super::audience::{Agent, Attribute, Audience, AudienceProfile};
use super::profile::Profile;
use super::random::{Random, fraction, hash, stream, vary};
use super::views::View;
use super::{dimension, text, value};
use bytes::Bytes;
use rand::RngExt as _;
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, PREVIOUS_URL};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::visits::{
    RECENT_STORY, VIEW_CONTINUED, VISIT_CAMPAIGN, VISIT_CHANNEL, VISIT_CONTINUED, VISIT_ENTRY, VISIT_MS,
    VISIT_SOURCE, VISIT_START, VISIT_STORY, VISIT_VIEW,
};
use tidemark_proto::v1::{self, event::DimensionsEntry};

/// Events of three visits: two of one page, and one of three. A page has a view, two reports of reading, and a mark if the visit goes on.
const CYCLE: [u64; 3] = [3, 3, 11];
const PAGE_KINDS: [Kind; 4] = [Kind::View, Kind::FirstReading, Kind::Reading, Kind::Mark];
const STEP_SECONDS: u64 = 15;
/// Stories are numbered by the time of their publication, from 1.
const HOME: u32 = 0;
const HOME_SHARE: f64 = 0.12;
const ARCHIVE_SHARE: f64 = 0.25;
const SUBSCRIPTIONS_PER_VIEW: f64 = 0.001;
/// Time between two stories of the largest site.
const STORY_SECONDS: f64 = 360.0;
/// Median age at which a new story is read.
const READ_AFTER_SECONDS: f64 = 3.0 * 3_600.0;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    View,
    FirstReading,
    Reading,
    Mark,
    Subscribe,
}

/// Place of an event in its visit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct VisitStep {
    pub(super) site: u32,
    kind: Kind,
    first_link: u16,
    entry: u32,
    previous: Option<u32>,
}

impl VisitStep {
    pub(crate) fn is_view(self) -> bool {
        self.kind == Kind::View
    }

    pub(crate) fn has_visitor(self) -> bool {
        self.kind != Kind::Mark
    }
}

pub(super) struct Publishers {
    seed: u64,
    start: EventTime,
    events_per_second: f64,
    /// All values of the dimensions that follow from the page, and of those that follow from the reader.
    page_values: [Vec<DimensionsEntry>; 3],
    reader_values: [Vec<DimensionsEntry>; 4],
}

impl Publishers {
    pub(super) fn new(seed: u64, start: EventTime, events_per_second: f64) -> Self {
        Self {
            seed,
            start,
            events_per_second,
            page_values: [numbered("author", 150), numbered("section", 13), numbered("tag", 1_000)],
            reader_values: [
                numbered("subdivision", 300),
                numbered("city", 3_000),
                ["anonymous", "registered", "subscriber"].map(|name| dimension("reader", name)).into(),
                ["new", "returning", "loyal"].map(|name| dimension("loyalty", name)).into(),
            ],
        }
    }

    pub(super) fn view(&self, profile: &Profile, audience: &Audience, number: u64, time: EventTime) -> View {
        let cycle_events: u64 = CYCLE.iter().sum();
        let mut place = number % cycle_events;
        for events in CYCLE {
            if place < events {
                break;
            }
            place -= events;
        }
        let page = place / PAGE_KINDS.len() as u64;
        // A mark has the time of the next view.
        let seconds = (place - page) * STEP_SECONDS;
        let cycles_ago = (seconds as f64 * self.events_per_second) as u64 / cycle_events;
        // The number is negative if the visit began before the run.
        let first_event = (number - place) as i64 - (cycles_ago * cycle_events) as i64;
        let began_s = self.start.as_unix_ms() as f64 / 1e3 + first_event as f64 / self.events_per_second;

        let visit = &mut stream(self.seed, "visit", first_event as u64);
        let site = skewed(visit.random(), profile.sites as usize) as u32;
        let link = skewed(visit.random::<f64>().powi(2), profile.referrers as usize);
        let country = skewed(visit.random::<f64>().powi(2), profile.countries as usize);
        let mut reader = audience.reader(visit, link, country, profile.new_visitors);
        let entry = draw_page(visit, site, began_s, profile.urls);
        let mut url = entry;
        let mut previous = None;
        for _ in 0..page {
            previous = Some(url);
            url = draw_page(visit, site, began_s, profile.urls);
            reader.link = profile.referrers as u16;
        }

        let random = &mut stream(self.seed, "step", number);
        let mut kind = PAGE_KINDS[place as usize % PAGE_KINDS.len()];
        if kind == Kind::Reading && random.random_bool(SUBSCRIPTIONS_PER_VIEW) {
            kind = Kind::Subscribe;
        }
        View {
            url,
            reader,
            load_ms: audience.load_ms(random, &reader),
            engaged_ms: random.random_range(1_000..15_000),
            time,
            step: Some(VisitStep { site, kind, first_link: link as u16, entry, previous }),
        }
    }

    /// Returns the event without its site.
    pub(super) fn event(&self, audience: &Audience, view: &View, step: VisitStep) -> v1::Event {
        let is_first = step.previous.is_none();
        let pause = value(VISIT_MS, STEP_SECONDS as i64 * 1_000);
        let (kind, values) = match step.kind {
            Kind::View => {
                let place = if is_first { value(VISIT_START, 1) } else { pause };
                ("view", vec![value("load_ms", view.load_ms), value(VISIT_VIEW, 1), place])
            }
            Kind::FirstReading | Kind::Reading => {
                let reading =
                    [value("engaged_ms", view.engaged_ms), value("depth_gain", view.engaged_ms % 50), pause];
                let start = (step.kind == Kind::FirstReading).then(|| value("depth_start", 1));
                ("engage", reading.into_iter().chain(start).collect())
            }
            Kind::Mark => (if is_first { VISIT_CONTINUED } else { VIEW_CONTINUED }, Vec::new()),
            Kind::Subscribe => ("subscribe", vec![value("revenue_cents", 990), pause]),
        };
        let url = page_url(step.site, view.url);
        v1::Event {
            dimensions: self.dimensions(audience, view, step, &url),
            url,
            time_ms: view.time.as_unix_ms(),
            kind: kind.into(),
            visitor_hash: if step.has_visitor() { view.reader.hash } else { 0 },
            values,
            ..v1::Event::default()
        }
    }

    fn dimensions(
        &self,
        audience: &Audience,
        view: &View,
        step: VisitStep,
        url: &Bytes,
    ) -> Vec<DimensionsEntry> {
        let VisitStep { site, entry, .. } = step;
        let mut dimensions = Vec::with_capacity(DEFAULT_DIMENSIONS.len());
        for attribute in view.reader.attributes() {
            dimensions.extend_from_slice(audience.dimensions_of(attribute));
        }
        dimensions.extend([dimension("request", "page"), dimension("status", "2xx")]);
        dimensions.extend(self.reader_values.iter().map(|values| choose(values, view.reader.hash)));
        if view.url != HOME {
            let story = story_hash(site, view.url);
            let published = EventTime::from_unix_ms(i64::from(view.url) * story_seconds(site) as i64 * 1_000);
            dimensions
                .push(dimension("title", format!("Some words of a title, as long as a headline {story:x}")));
            dimensions.push(dimension("published_at", published.to_string()));
            dimensions.extend(self.page_values.iter().map(|values| choose(values, story)));
        }
        for origin in audience.dimensions_of(Attribute::Link(step.first_link)) {
            match &origin.key[..] {
                b"source" => dimensions.push(dimension(VISIT_SOURCE, origin.value.clone())),
                b"campaign" => dimensions.push(dimension(VISIT_CAMPAIGN, origin.value.clone())),
                b"channel" => dimensions.push(dimension(VISIT_CHANNEL, origin.value.clone())),
                _ => {}
            }
        }
        dimensions.push(dimension(
            VISIT_ENTRY,
            if entry == view.url { url.clone() } else { page_url(site, entry) },
        ));
        let previous = step.previous.map(|page| page_url(site, page));
        dimensions.extend(previous.clone().map(|url| dimension(PREVIOUS_URL, url)));
        let last_page =
            if matches!(step.kind, Kind::View | Kind::Mark) { previous } else { Some(url.clone()) };
        if let Some(story) = last_page.filter(|url| url != "/") {
            dimensions.extend([dimension(VISIT_STORY, story.clone()), dimension(RECENT_STORY, story)]);
        }
        if step.kind == Kind::Subscribe {
            dimensions.push(dimension("currency", "EUR"));
        }
        dimensions
    }
}

/// Adds the dimensions that an edge derives from referrers and user agents. The last link is that from the site's own pages.
pub(super) fn enrich(audience: &mut AudienceProfile) {
    for (number, link) in audience.links.iter_mut().enumerate() {
        link.push(dimension("source", format!("Source {number}")));
        link.extend(
            (number % 4 == 2)
                .then(|| dimension("referrer_url", format!("www.referrer-{number}.example/links"))),
        );
        link.extend((number % 4 == 3).then(|| dimension("campaign", format!("campaign-{number}"))));
    }
    audience.links.push(vec![dimension("channel", "internal")]);
    let devices = std::mem::take(&mut audience.agents);
    for (rank, device) in (1..=20).zip(devices.iter().cycle()) {
        let mut dimensions = device.dimensions.clone();
        dimensions.extend([
            dimension("browser", format!("Browser {}", rank % 11)),
            dimension("os", format!("System {}", rank % 6)),
        ]);
        audience.agents.push(Agent { share: 1.0 / f64::from(rank), dimensions, ..*device });
    }
}

pub(super) fn page_url(site: u32, page: u32) -> Bytes {
    if page == HOME { "/".into() } else { format!("/news/some-words-of-a-headline-{site}-{page}").into() }
}

fn draw_page(random: &mut Random, site: u32, now_s: f64, largest_archive: u32) -> u32 {
    let interval = story_seconds(site);
    let choice: f64 = random.random();
    if choice < HOME_SHARE {
        return HOME;
    }
    if choice < HOME_SHARE + ARCHIVE_SHARE {
        let newest = ((now_s - 86_400.0) / interval) as u32;
        let back = skewed(random.random::<f64>().sqrt(), largest_archive.div_ceil(site + 1) as usize);
        return newest.saturating_sub(back as u32);
    }
    // Readers pass over most stories, so a few become hits.
    loop {
        let story = ((now_s - READ_AFTER_SECONDS * vary(random, 1.2)) / interval) as u32;
        if random.random_bool(fraction(story_hash(site, story)).powi(6).max(0.03)) {
            return story;
        }
    }
}

fn story_seconds(site: u32) -> f64 {
    (STORY_SECONDS * f64::from(site + 1).sqrt()).round()
}

/// The seed has no part in it, so that a story has the same headline in all runs.
fn story_hash(site: u32, story: u32) -> u64 {
    hash(site.into(), "story", story.into())
}

/// Maps a fraction to a position below `count`. The frequency of a position is about inverse to its rank.
fn skewed(fraction: f64, count: usize) -> usize {
    ((count as f64 + 1.0).powf(fraction) as usize).clamp(1, count) - 1
}

fn numbered(name: &'static str, count: usize) -> Vec<DimensionsEntry> {
    (0..count).map(|number| dimension(name, format!("{name} {number}"))).collect()
}

fn choose(values: &[DimensionsEntry], owner: u64) -> DimensionsEntry {
    values[skewed(fraction(hash(owner, text(&values[0].key), 0)), values.len())].clone()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::views::ViewGenerator;
    use std::collections::BTreeSet;

    const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);

    fn generator(sites: u32, events_per_second: f64) -> ViewGenerator {
        ViewGenerator::new(
            &Profile { sites, stories: true, ..Profile::default() },
            7,
            "r1",
            NOW,
            events_per_second,
        )
    }

    #[test]
    fn sites_differ_in_size_and_events_have_the_dimensions_of_an_edge() {
        let generator = generator(3_000, 20_000.0);
        let mut events = vec![0; 3_000];
        let mut lacking = BTreeSet::from(DEFAULT_DIMENSIONS);
        for number in 0..30_000 {
            let view = generator.view(number, false, NOW);
            events[generator.site_of(&view) as usize] += 1;
            for entry in generator.event(&view).dimensions {
                lacking.remove(text(&entry.key));
            }
        }
        assert_eq!(
            lacking,
            BTreeSet::from([
                "access_log",
                "depth_marks",
                "link_place",
                "link_url",
                "reader_cohort",
                "site_search",
                "story_length",
                "visit_content",
                "visit_headline",
                "visit_medium",
                "visit_term"
            ])
        );
        let smallest_third: u32 = events[2_000..].iter().sum();
        assert!((1_000..events[0]).contains(&smallest_third), "{smallest_third} and {}", events[0]);
    }

    #[test]
    fn the_events_of_a_visit_follow_each_other_over_time() {
        // One cycle a second, whose seventh event begins the long visit.
        let generator = generator(3_000, 17.0);
        let [first, reading, mark, second] = [6, 15 * 17 + 7, 45 * 17 + 9, 45 * 17 + 10]
            .map(|number| generator.event(&generator.view(number, false, NOW)));
        assert_eq!([&reading.url, &mark.url], [&first.url; 2]);
        assert_eq!((text(&mark.kind), mark.visitor_hash), (VISIT_CONTINUED, 0));
        assert_eq!((&second.site, second.visitor_hash), (&first.site, first.visitor_hash));
        assert!(second.dimensions.contains(&dimension(PREVIOUS_URL, first.url)));
    }

    #[test]
    fn stories_rise_and_fade_beside_a_long_tail() {
        let random = &mut stream(7, "test", 0);
        let stories = 4_000_000..4_000_005;
        let pages = [-0.1, 0.2, 1.5, 20.0].map(|hours| {
            let now_s = f64::from(stories.start) * STORY_SECONDS + hours * 3_600.0;
            (0..20_000).map(|_| draw_page(random, 0, now_s, 500_000)).collect::<Vec<_>>()
        });
        let [before, early, peak, late] =
            pages.each_ref().map(|pages| pages.iter().filter(|page| stories.contains(*page)).count());
        assert!(before == 0 && early < peak && late * 5 < peak, "{before} {early} {peak} {late}");
        assert!(BTreeSet::from_iter(&pages[0]).len() > 3_000);
    }
}
