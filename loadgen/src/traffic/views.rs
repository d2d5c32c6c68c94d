//! Independent views of numbered pages, for load tests.
//!
//! Each view is a function of the profile, the seed, and the view's number and time. So batches may be cut anywhere.

use super::audience::{Agent, Audience, AudienceProfile, Reader};
use super::profile::Profile;
use super::publishers::{self, Publishers, VisitStep};
use super::random::{Random, stream};
use super::{dimension, text, value};
use bytes::Bytes;
use rand::RngExt as _;
use rand_distr::Zipf;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

const CHANNELS: [&str; 4] = ["search", "social", "link", "direct"];
const DEVICES: [&str; 3] = ["mobile", "desktop", "tablet"];
const MAX_ENGAGED_MS: i64 = 60_000;

/// Event in compact form.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct View {
    /// Number of the URL. URLs belong to sites in turn, unless the event has a step.
    pub(crate) url: u32,
    pub(crate) reader: Reader,
    pub(crate) load_ms: i64,
    pub(crate) engaged_ms: i64,
    pub(crate) time: EventTime,
    pub(crate) step: Option<VisitStep>,
}

pub(crate) struct ViewGenerator {
    profile: Profile,
    seed: u64,
    sites: Vec<Bytes>,
    urls: Vec<Bytes>,
    url_ranks: Zipf<f64>,
    publishers: Option<Publishers>,
    pub(crate) audience: Audience,
}

impl ViewGenerator {
    /// Makes the generator. The name of each site contains `run`, so that runs do not share counts. Stories age as if the events
    /// had times from `start` on, at this rate.
    ///
    /// # Panics
    /// If the profile was not [checked](Profile::check).
    pub(crate) fn new(
        profile: &Profile,
        seed: u64,
        run: &str,
        start: EventTime,
        events_per_second: f64,
    ) -> Self {
        let Ok(url_ranks) = Zipf::new(f64::from(profile.urls), profile.url_exponent) else {
            unreachable!("the profile is checked")
        };
        let mut audience = audience_profile(profile);
        if profile.stories {
            publishers::enrich(&mut audience);
        }
        let fixed_urls = if profile.stories { 0 } else { profile.urls };
        Self {
            profile: profile.clone(),
            seed,
            sites: (0..profile.sites).map(|site| format!("site-{site}.{run}.example").into()).collect(),
            urls: (0..fixed_urls)
                .map(|url| format!("/stories/2026/some-words-of-a-title-{url}").into())
                .collect(),
            url_ranks,
            publishers: profile.stories.then(|| Publishers::new(seed, start, events_per_second)),
            audience: Audience::new(seed, audience),
        }
    }

    pub(crate) fn view(&self, number: u64, is_viral: bool, due: EventTime) -> View {
        let profile = &self.profile;
        let random = &mut stream(self.seed, "view", number);
        if let Some(publishers) = &self.publishers {
            return publishers.view(profile, &self.audience, number, self.draw_time(random, due));
        }
        let url = if is_viral && profile.viral.is_some_and(|viral| random.random_bool(viral.share)) {
            // A URL of average rank, which had hardly any events before.
            profile.urls / 2
        } else {
            random.sample(self.url_ranks) as u32 - 1
        };
        let link = random.random_range(0..profile.referrers as usize);
        let country = random.random_range(0..profile.countries as usize);
        let reader = self.audience.reader(random, link, country, profile.new_visitors);
        let time = self.draw_time(random, due);
        View {
            url,
            reader,
            load_ms: self.audience.load_ms(random, &reader),
            engaged_ms: random.random_range(0..MAX_ENGAGED_MS),
            time,
            step: None,
        }
    }

    fn draw_time(&self, random: &mut Random, due: EventTime) -> EventTime {
        if !random.random_bool(self.profile.late) {
            return due;
        }
        let time = due.minus(self.profile.late_by.mul_f64(random.random()));
        self.profile.day.map_or(time, |day| time.max(day))
    }

    /// Returns true if the batch that begins with this view is sent a second time.
    pub(crate) fn is_sent_twice(&self, first: u64) -> bool {
        stream(self.seed, "batch", first).random_bool(self.profile.duplicates)
    }

    pub(crate) fn event(&self, view: &View) -> v1::Event {
        let site = self.sites[self.site_of(view) as usize].clone();
        if let (Some(publishers), Some(step)) = (&self.publishers, view.step) {
            return v1::Event { site, ..publishers.event(&self.audience, view, step) };
        }
        v1::Event {
            site,
            url: self.urls[view.url as usize].clone(),
            time_ms: view.time.as_unix_ms(),
            kind: "view".into(),
            visitor_hash: view.reader.hash,
            dimensions: self.audience.dimensions(&view.reader),
            values: vec![value("load_ms", view.load_ms), value("engaged_ms", view.engaged_ms)],
            ..v1::Event::default()
        }
    }

    pub(crate) fn site_of(&self, view: &View) -> u32 {
        view.step.map_or(view.url % self.profile.sites, |step| step.site)
    }

    pub(crate) fn site_name(&self, site: u32) -> &str {
        text(&self.sites[site as usize])
    }

    /// Returns the numbers and names of all URLs of a site. Stories have no end, so of them it returns those that were sent.
    pub(crate) fn urls_to_check(&self, site: u32, sent: impl Iterator<Item = u32>) -> Vec<(u32, Bytes)> {
        if self.publishers.is_some() {
            return sent.map(|page| (page, publishers::page_url(site, page))).collect();
        }
        let numbered = (0_u32..).zip(&self.urls).skip(site as usize).step_by(self.sites.len());
        numbered.map(|(number, url)| (number, url.clone())).collect()
    }
}

/// Returns an audience in which all links, countries and devices are equally frequent.
fn audience_profile(profile: &Profile) -> AudienceProfile {
    let link = |number: u32| {
        let channel = CHANNELS[number as usize % CHANNELS.len()];
        vec![dimension("referrer", format!("www.referrer-{number}.example")), dimension("channel", channel)]
    };
    let letter = |number: u32| b'A' + (number % 26) as u8;
    let country_share = 1.0 / f64::from(profile.countries);
    let country = |number| (vec![letter(number / 26), letter(number)].into(), country_share);
    let agent = |device| Agent {
        share: 1.0,
        median_load_ms: profile.load_ms_median,
        dimensions: vec![dimension("device", device)],
    };
    AudienceProfile {
        links: (0..profile.referrers).map(link).collect(),
        countries: (0..profile.countries).map(country).collect(),
        agents: DEVICES.map(agent).into(),
        returning_readers: profile.visitors as f64,
        loyalty_exponent: 1,
        load_ms_sigma: profile.load_ms_sigma,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::profile::Viral;
    use std::collections::HashSet;

    const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);

    fn views(profile: &Profile, seed: u64, count: u64) -> Vec<View> {
        let generator = ViewGenerator::new(profile, seed, "r1", NOW, 1.0);
        (0..count).map(|number| generator.view(number, false, NOW)).collect()
    }

    #[test]
    fn the_same_seed_makes_the_same_views_and_another_makes_others() {
        let profile = Profile::default();
        let first = views(&profile, 7, 1000);
        assert_eq!(first, views(&profile, 7, 1000));
        assert_ne!(first, views(&profile, 8, 1000));
        assert_eq!(
            ViewGenerator::new(&profile, 7, "r1", NOW, 1.0).view(999, false, NOW),
            first[999],
            "in any order"
        );
    }

    #[test]
    fn shares_are_as_the_profile_says() {
        let profile = Profile { late: 0.2, ..Profile::default() };
        let views = views(&profile, 7, 20_000);
        let assert_share = |predicate: &dyn Fn(&View) -> bool, expected: f64| {
            let actual = views.iter().filter(|view| predicate(view)).count() as f64 / 20_000.0;
            assert!((actual - expected).abs() < 0.02, "{actual} instead of {expected}");
        };
        assert_share(&|view| view.time < NOW, 0.2);
        assert_share(&|view| view.reader.is_new, 0.3);
        assert_share(&|view| view.reader.agent == 2, 1.0 / 3.0);
        assert_share(&|view| view.load_ms < 400, 0.5);
        // Weight of the first of 200,000 ranks in a Zipf distribution with exponent 1.1.
        let weight: f64 = (1..=200_000).map(|rank| f64::from(rank).powf(-1.1)).sum();
        assert_share(&|view| view.url == 0, 1.0 / weight);
        assert!(views.iter().all(|view| view.time >= NOW.minus(profile.late_by) && view.reader.hash != 0));
    }

    #[test]
    fn the_number_of_returning_visitors_does_not_depend_on_that_of_countries() {
        for visitors in [1, 7, 500] {
            let profile = Profile { urls: 50, visitors, new_visitors: 0.0, ..Profile::default() };
            let hashes: HashSet<u64> =
                views(&profile, 7, 20_000).iter().map(|view| view.reader.hash).collect();
            assert_eq!(hashes.len() as u64, visitors);
        }
    }

    #[test]
    fn every_valid_exponent_gives_existing_urls() {
        for url_exponent in [0.0, 0.5, 1.0, 10.0] {
            for urls in [1, 2, 1_000] {
                let profile =
                    Profile { sites: 1, urls, url_exponent, load_ms_sigma: 0.0, ..Profile::default() };
                assert_eq!(profile.check(), Ok(()));
                assert!(
                    views(&profile, 7, 2_000).iter().all(|view| view.url < urls),
                    "{urls} {url_exponent}"
                );
            }
        }
    }

    #[test]
    fn a_viral_url_takes_its_share_while_it_is_viral() {
        let profile = Profile { viral: Some(Viral::default()), ..Profile::default() };
        let generator = ViewGenerator::new(&profile, 7, "r1", NOW, 1.0);
        let hits = |is_viral| {
            (0..1_000).filter(|&number| generator.view(number, is_viral, NOW).url == 100_000).count()
        };
        assert!(hits(false) < 5 && (430..570).contains(&hits(true)), "{} and {}", hits(false), hits(true));
    }

    #[test]
    fn an_event_has_the_names_of_its_numbers() {
        let profile = Profile { sites: 2, urls: 4, referrers: 3, countries: 30, ..Profile::default() };
        let generator = ViewGenerator::new(&profile, 7, "r1", NOW, 1.0);
        let reader = Reader { hash: 5, link: 1, country: 27, agent: 0, is_new: true };
        let event =
            generator.event(&View { url: 3, reader, load_ms: 10, engaged_ms: 20, time: NOW, step: None });
        let values: Vec<&str> = event.dimensions.iter().map(|entry| text(&entry.value)).collect();
        assert_eq!(values, ["www.referrer-1.example", "social", "BB", "mobile", "new"]);
        assert_eq!(text(&event.site), "site-1.r1.example");
        let urls: Vec<u32> =
            generator.urls_to_check(1, [].into_iter()).into_iter().map(|(number, _)| number).collect();
        assert_eq!((urls, generator.site_name(1)), (vec![1, 3], "site-1.r1.example"));
    }
}
