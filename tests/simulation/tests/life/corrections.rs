//! An owner hides events, moves pages, undoes that, and removes a site. The model follows docs/corrections.md.

use crate::life::Checked;
use crate::life::calendar::{BUCKET, DAY, HOUR, MINUTE, SECOND, floor};
use crate::life::cluster::open;
use crate::life::doors::{Door, text};
use crate::life::model::{Model, value};
use crate::life::operations::Life;
use crate::life::traffic::{Event, SITES};
use std::ops::Range;
use tidemark_history::settings;
use tidemark_model::owner::Content;
use tidemark_proto::v1;

/// The other site stays without corrections.
const SITE: &str = SITES[0];
const REMOVED: &str = "gone.example";
/// Time in which all members learn of a record.
const SPREAD: i64 = 10 * SECOND;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Correction {
    Hide { times: Range<i64>, values: Vec<(&'static str, &'static str)> },
    Move { from: &'static str, to: &'static str },
}

impl Model {
    pub(crate) fn is_hidden(&self, event: &Event) -> bool {
        let has =
            |&(field, wanted): &(&str, &str)| value(event, field).split('\u{1f}').any(|item| item == wanted);
        let hides = |correction: &Correction| matches!(correction, Correction::Hide { times, values } if times.contains(&event.time) && values.iter().all(has));
        event.site == SITE && self.corrections.iter().any(hides)
    }

    /// Returns the value under which an event counts, followed by the earlier addresses if that is a moved page.
    pub(crate) fn spellings(&self, event: &Event, field: &str) -> Vec<String> {
        let own = value(event, field);
        let moves = self.corrections.iter().filter_map(|correction| match *correction {
            Correction::Move { from, to } if event.site == SITE && field.ends_with("url") => Some((from, to)),
            _ => None,
        });
        let current = moves.clone().find(|&(from, _)| from == own).map_or(own.as_str(), |(_, to)| to);
        let earlier = moves.filter(|&(_, to)| to == current).map(|(from, _)| from);
        [current].into_iter().chain(earlier).map(str::to_owned).collect()
    }
}

impl Correction {
    fn record(&self) -> v1::OwnerRecord {
        let site = SITE.to_owned();
        let mut correction = v1::Correction::default();
        match self {
            Self::Hide { times, values } => {
                let filters = Vec::from_iter(values.iter().map(|(field, value)| v1::Filter {
                    dimension: field.replace("kind", "event.kind"),
                    r#in: vec![value.to_string()],
                    ..v1::Filter::default()
                }));
                correction.hidden.push(v1::HiddenEvents {
                    site,
                    from_ms: times.start,
                    to_ms: times.end,
                    filters,
                    amount: None,
                });
            }
            Self::Move { from, to } => correction.moves.push(v1::MovedAddress {
                site,
                from: from.to_string(),
                to: to.to_string(),
                is_host: false,
            }),
        }
        record(SITE, Content::Correction(correction))
    }
}

fn record(site: &str, content: Content) -> v1::OwnerRecord {
    v1::OwnerRecord { sites: vec![site.to_owned()], content: Some(content), ..v1::OwnerRecord::default() }
}

impl Life<'_> {
    /// Hides some events, and moves a page or undoes its move.
    pub(crate) fn correct(&mut self) -> Checked {
        let events = self.model.events.iter().rev().filter(|counted| counted.event.site == SITE);
        let times =
            Vec::from_iter(events.map(|counted| counted.event.time).take(40).chain([self.cluster.now()]));
        let length = self.dice.pick(&[BUCKET, HOUR, DAY, 30 * DAY]);
        let from = floor(self.dice.pick(&times), length);
        let count = self.dice.pick(&[0, 1, 1, 2]);
        let values = self.dice.several(
            &[("device", "mobile"), ("kind", "view"), ("url", "/list"), ("tag", "law"), ("country", "")],
            count,
        );
        let hide = Correction::Hide {
            times: from..(from + length).min(floor(self.cluster.now(), BUCKET) + BUCKET),
            values,
        };
        let (from, to) =
            self.dice.pick(&[("/news/storm.html", "/news/"), ("/list", "/news/"), ("/", "/about.html")]);
        let corrections = &mut self.model.corrections;
        for correction in [hide, Correction::Move { from, to }] {
            match corrections.iter().position(|other| *other == correction) {
                Some(position) => drop(corrections.remove(position)),
                None => corrections.push(correction),
            }
        }
        self.cluster.note(format!("  the corrections are {corrections:?}"));
        self.store_records(None)
    }

    /// Removes a site, waits for the nodes to erase it, and frees its name. Its events must not come back.
    pub(crate) fn remove_site(&mut self) -> Checked {
        let post = self.seal(Door::Rows, vec![Event::view(REMOVED, "/", self.cluster.now()); 3]);
        let posts = std::mem::take(&mut self.posts);
        self.deliver(post)?;
        self.posts = posts;
        self.cluster.commit()?;
        let removal =
            v1::RemovedSite { erase_at_ms: Some(self.cluster.now() + 7 * DAY), ..v1::RemovedSite::default() };
        self.store_records(Some(record(REMOVED, Content::Removal(removal))))?;
        self.model.events.retain(|counted| counted.event.site != REMOVED);
        self.ask(&self.census())?;
        self.pass(7 * DAY);
        self.cluster.wait(2 * MINUTE);
        self.store_records(None)
    }

    fn store_records(&mut self, further: Option<v1::OwnerRecord>) -> Checked {
        for region in 0..self.cluster.regions.len() {
            let store = open(&self.cluster.regions[region].store);
            let records =
                Vec::from_iter(self.model.corrections.iter().map(Correction::record).chain(further.clone()));
            self.cluster.run(|host| async move {
                settings::change(&store, host.seed(), |version| version.records.clone_from(&records))
                    .await
                    .map_err(text)
            })?;
        }
        self.cluster.wait(SPREAD);
        Ok(())
    }
}
