//! Traffic of a fictional small shop: products, a cart, a checkout and orders.
//!
//! It gives the demo a site without stories: ads that sell, a large source that does not, and a checkout at which buyers on phones leave.
//!
//! Invariant: events ascend by time, and follow from the seed, the start and the rate.

use super::newspaper::profile::AGENTS;
use super::newspaper::readers::{agent_dimensions, link_dimensions};
use super::newspaper::rhythm::hour_factor;
use super::random::{Random, by_weight, pick, stream, vary};
use super::{dimension, value};
use bytes::Bytes;
use rand::RngExt as _;
use std::collections::BTreeMap;
use tidemark_model::data::schema::{PREVIOUS_URL, REVENUE};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::enrich::{self, LinkTags};
use tidemark_model::data::web::visitor::DAILY_VIEW;
use tidemark_model::data::web::visits::{VISIT_TAGS, VisitTracker};
use tidemark_proto::v1::{self, event::DimensionsEntry};

/// Pattern of the pages of products.
pub const PRODUCT_PAGES: &str = "/products/*";
/// Kind of the event on a product's page.
pub const ADD_TO_CART: &str = "add_to_cart";
/// Page on which buyers pay.
pub const CHECKOUT: &str = "/checkout";
/// Kind of the event for an order.
pub const PURCHASE: &str = "purchase";

/// Page, name and price in pence, the most popular first.
const PRODUCTS: [(&str, &str, i64); 8] = [
    ("/products/yellow-raincoat", "Yellow raincoat", 8_900),
    ("/products/fishermans-jumper", "Fisherman's jumper", 6_500),
    ("/products/enamel-mug", "Enamel mug", 1_200),
    ("/products/wool-cap", "Wool cap", 2_400),
    ("/products/canvas-bag", "Canvas bag", 3_200),
    ("/products/rubber-boots", "Rubber boots", 5_400),
    ("/products/storm-lantern", "Storm lantern", 3_900),
    ("/products/tide-clock", "Tide clock", 4_500),
];
const GOOGLE: &str = "https://www.google.com/";
/// Share, referrer, parameters, and the probability that a viewed product goes into the cart.
const LINKS: [(f64, &str, &str, f64); 8] = [
    (0.24, GOOGLE, "", 0.13),
    (0.22, "https://www.pinterest.com/", "", 0.0),
    (0.18, "", "", 0.15),
    (0.11, GOOGLE, "gclid=1&utm_medium=cpc&utm_campaign=rainwear&utm_term=raincoat", 0.3),
    (0.06, GOOGLE, "gclid=1&utm_medium=cpc&utm_campaign=gifts&utm_term=nautical+gifts", 0.12),
    (0.07, "", "utm_source=instagram&utm_medium=paid_social&utm_campaign=gifts&utm_content=video", 0.1),
    (0.05, "", "utm_source=instagram&utm_medium=paid_social&utm_campaign=gifts&utm_content=photo", 0.04),
    (0.07, "", "utm_source=newsletter&utm_medium=email&utm_campaign=new-arrivals", 0.3),
];
const COUNTRIES: [&str; 8] = ["GB", "GB", "GB", "GB", "GB", "IE", "US", "DE"];
/// Memory for the one visit that is being made.
const VISIT_BYTES: usize = 1 << 20;

/// Generator of a shop's traffic.
pub struct Shop {
    site: Bytes,
    random: Random,
    visits_per_second: f64,
    agents: [Vec<DimensionsEntry>; AGENTS.len()],
    links: [Vec<DimensionsEntry>; LINKS.len()],
    next_arrival_ms: f64,
    /// Events of visits that have begun, by time and order of creation.
    pending: BTreeMap<(i64, u64), v1::Event>,
    created: u64,
}

struct Step {
    kind: &'static str,
    url: &'static str,
    title: &'static str,
    revenue: Option<i64>,
}

impl Step {
    const fn view(url: &'static str, title: &'static str) -> Self {
        Self { kind: "view", url, title, revenue: None }
    }
}

impl Shop {
    /// Makes the generator for the time from `from` on, with this average number of visits per second.
    pub fn new(seed: u64, site: &str, from: EventTime, visits_per_second: f64) -> Self {
        let links = LINKS.map(|(_, referrer, query, _)| {
            let mut dimensions = link_dimensions(referrer, query, site);
            let tags = LinkTags::in_query(query.as_bytes()).visit_tags().map(str::to_owned);
            dimensions.extend(VISIT_TAGS.into_iter().zip(tags).map(|(name, tag)| dimension(name, tag)));
            dimensions
        });
        Self {
            site: site.to_owned().into(),
            random: stream(seed, "shop", 0),
            visits_per_second,
            agents: AGENTS.map(|(.., header)| agent_dimensions(&enrich::agent(header.as_bytes()))),
            links,
            next_arrival_ms: from.as_unix_ms() as f64,
            pending: BTreeMap::new(),
            created: 0,
        }
    }

    /// Returns the next events before `until`. Events that the caller does not take remain for the next call.
    pub fn events_before(&mut self, until: EventTime) -> impl Iterator<Item = v1::Event> {
        let until_ms = until.as_unix_ms();
        std::iter::from_fn(move || {
            while (self.next_arrival_ms as i64) < self.pending.keys().next().map_or(until_ms, |key| key.0) {
                self.visit();
            }
            Some(self.pending.first_entry().filter(|first| first.key().0 < until_ms)?.remove())
        })
    }

    fn visit(&mut self) {
        let random = &mut self.random;
        let mut time_ms = self.next_arrival_ms as i64;
        self.next_arrival_ms +=
            random.random_range(500.0..1_500.0) / (self.visits_per_second * hour_factor(time_ms));
        let link = by_weight(random.random(), LINKS.iter().map(|link| link.0));
        let agent = by_weight(random.random(), AGENTS.iter().map(|agent| agent.0));
        let mut buyer = self.agents[agent].clone();
        buyer.push(dimension("country", pick(random, &COUNTRIES)));
        let is_on_phone = buyer.contains(&dimension("device", "mobile"));
        let visitor_hash = random.random_range(1..u64::MAX);
        let mut tracker = VisitTracker::new(VISIT_BYTES);
        let mut origin = self.links[link].clone();
        for Step { kind, url, title, revenue } in steps(random, LINKS[link].3, is_on_phone) {
            let stay_ms = (20_000.0 * vary(random, 0.6)) as i64;
            let mut event = v1::Event {
                site: self.site.clone(),
                url: url.into(),
                time_ms,
                kind: kind.into(),
                visitor_hash,
                dimensions: buyer.clone(),
                ..v1::Event::default()
            };
            if kind == "view" {
                event.dimensions.extend([dimension("title", title), dimension("request", "page")]);
                event.dimensions.append(&mut origin);
                origin.extend([dimension("channel", "internal"), dimension(PREVIOUS_URL, url)]);
                let load_ms = (AGENTS[agent].1 * vary(random, 0.45)) as i64;
                event.values.extend([
                    value("engaged_ms", stay_ms),
                    value("load_ms", load_ms),
                    value(DAILY_VIEW, 1),
                ]);
            }
            if let Some(pence) = revenue {
                event.dimensions.push(dimension("currency", "GBP"));
                event.values.push(value(REVENUE, pence));
            }
            let mark = tracker.place(&mut event, time_ms).mark;
            for event in mark.into_iter().chain([event]) {
                self.created += 1;
                self.pending.insert((time_ms, self.created), event);
            }
            time_ms += stay_ms;
        }
    }
}

/// Draws the way of one visitor. The checkout is awkward on phones.
fn steps(random: &mut Random, interest: f64, is_on_phone: bool) -> Vec<Step> {
    let mut steps = Vec::new();
    if random.random_bool(0.3) {
        steps.push(Step::view("/", "The Harbour Shop"));
    }
    let mut cart = 0;
    for _ in 0..PRODUCTS.len() {
        if !steps.is_empty() && random.random_bool(0.55) {
            break;
        }
        let (url, title, price) =
            PRODUCTS[by_weight(random.random(), (1..=PRODUCTS.len()).map(|rank| 1.0 / rank as f64))];
        if steps.last().is_some_and(|last| last.url == url) {
            continue;
        }
        steps.push(Step::view(url, title));
        if random.random_bool(interest) {
            steps.push(Step { kind: ADD_TO_CART, ..Step::view(url, title) });
            cart += price;
        }
    }
    if cart > 0 && random.random_bool(0.65) {
        steps.push(Step::view(CHECKOUT, "Checkout"));
        if random.random_bool(if is_on_phone { 0.35 } else { 0.7 }) {
            let thanks = Step::view("/thanks", "Thank you");
            let order = Step { kind: PURCHASE, revenue: Some(cart), ..thanks };
            steps.extend([thanks, order]);
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const START: EventTime = EventTime::from_unix_ms(1_710_244_800_000);

    #[test]
    fn ads_and_searches_sell_and_a_large_source_does_not() {
        let mut shop = Shop::new(1, "shop.example", START, 0.02);
        let mut events = Vec::new();
        for hours in 1..=24 {
            let until = START.plus(Duration::from_hours(hours));
            events.extend(shop.events_before(until));
            assert!(events.last().unwrap().time_ms < until.as_unix_ms());
        }
        assert!(events.is_sorted_by_key(|event| event.time_ms));
        let count = |kind: &str, name: &'static str, text: &'static str| {
            events
                .iter()
                .filter(|event| event.kind == kind && event.dimensions.contains(&dimension(name, text)))
                .count()
        };
        for (name, text) in
            [("visit_channel", "paid search"), ("visit_channel", "search"), ("visit_term", "raincoat")]
        {
            assert!((5..count(ADD_TO_CART, name, text)).contains(&count(PURCHASE, name, text)), "{text}");
        }
        assert!(count("view", "visit_source", "Pinterest") > 400);
        assert_eq!(count(PURCHASE, "visit_source", "Pinterest"), 0);
        assert!(events.iter().flat_map(|event| &event.dimensions).all(|entry| entry.key != "visit_story"));
    }
}
