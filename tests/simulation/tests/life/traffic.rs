//! Random events, from few sites, pages and visitors, so that they meet in the same rows.

use crate::life::calendar::{BUCKET, floor};
use crate::life::dice::Dice;
use crate::life::schedule::Quirk;
use std::collections::BTreeMap;

pub(crate) const SITES: [&str; 2] = ["a.example", "b.example"];
pub(crate) const PAGES: [&str; 7] =
    ["/", "/news/", "/news/storm.html", "/news/sport", "/café/menu", "/list", "/about.html"];
pub(crate) const VISITORS: [&str; 6] = ["ann", "bob", "cem", "dee", "eve", "fay"];
pub(crate) const COUNTRIES: [&str; 3] = ["DE", "IN", "US"];
pub(crate) const DEVICES: [&str; 2] = ["desktop", "mobile"];
pub(crate) const TOPICS: [&str; 3] = ["art", "law", "sport"];
const TAGS: [&str; 3] = ["art", "law\u{1f}art", "law\u{1f}sport\u{1f}love"];

/// Event as its sender writes it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Event {
    pub(crate) site: String,
    pub(crate) url: String,
    pub(crate) time: i64,
    pub(crate) kind: &'static str,
    /// Empty: no visitor.
    pub(crate) visitor: String,
    pub(crate) dimensions: BTreeMap<&'static str, String>,
    pub(crate) values: BTreeMap<&'static str, i64>,
}

impl Event {
    /// Returns a view without a visitor, dimensions and values.
    pub(crate) fn view(site: &str, url: &str, time: i64) -> Self {
        Self { site: site.to_owned(), url: url.to_owned(), time, kind: "view", ..Self::default() }
    }

    pub(crate) fn draw(dice: &mut Dice, quirks: &[Quirk], site: &str, time: i64) -> Self {
        let has_parameters = quirks.contains(&Quirk::Parameters) && dice.one_in(3);
        let url = if has_parameters {
            dice.pick(&["/list?page=2", "/?page=3", "/?utm_source=x"])
        } else {
            dice.pick(&PAGES)
        };
        let mut event = Self::view(site, url, time);
        event.kind = dice.pick(&["view", "view", "view", "engage", "share"]);
        if !dice.one_in(6) {
            event.visitor = dice.pick(&VISITORS).to_owned();
        }
        event.dimensions.insert("device", dice.pick(&DEVICES).to_owned());
        for (name, values) in [
            ("country", COUNTRIES),
            ("topic", TOPICS),
            ("tag", TAGS),
            ("previous_url", ["/", "/news/", "/list"]),
        ] {
            if !dice.one_in(3) {
                event.dimensions.insert(name, dice.pick(&values).to_owned());
            }
        }
        for (name, most) in [("load_ms", 3_000), ("engaged_ms", 60_000), ("entry", 1)] {
            if dice.one_in(2) {
                event.values.insert(name, dice.between(0, most));
            }
        }
        event
    }
}

/// Draws a site, as a sender spells it.
pub(crate) fn site(dice: &mut Dice, quirks: &[Quirk]) -> String {
    let prefix = if quirks.contains(&Quirk::Www) && dice.one_in(3) { "www." } else { "" };
    format!("{prefix}{}", dice.pick(&[SITES[0], SITES[0], SITES[1]]))
}

/// Draws events of the bucket of `time`, with more topics and previous pages than a small limit allows.
pub(crate) fn many_values(dice: &mut Dice, quirks: &[Quirk], site: &str, time: i64) -> Vec<Event> {
    let mut events = Vec::new();
    for _ in 0..12 {
        let mut event = Event::draw(dice, quirks, site, floor(time, BUCKET));
        event.dimensions.insert("topic", format!("topic {}", dice.index(30)));
        if !dice.one_in(4) {
            event.dimensions.insert("previous_url", format!("/news/{}", dice.index(200)));
        }
        events.push(event);
    }
    events
}
