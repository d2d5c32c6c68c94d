//! Settings that owners change while the cluster runs: sites, people, tokens, mails, corrections and imports. Editors add saved views and headline tests.
//!
//! Their rules span several records. A link works once, and two owners who remove each other must not both succeed. So all records are one
//! numbered version, which a change replaces as a whole:
//!
//! 1. A coordinator reads the newest version, and applies a [`change`] to it. That checks the author's rights against the same version.
//! 2. A node creates the next number in the store, if it is absent. If another writer was first, the coordinator starts again.
//! 3. Each member follows the newest version, and reads it as [`Settings`].

pub mod change;
pub mod copies;
pub mod correction;
pub mod headline_tests;
pub mod import;
pub mod links;
#[cfg(test)]
mod tests;
pub mod view;

pub use tidemark_proto::v1::owner_record::Content;

use crate::data::calendar::{ALL_SITES, SiteCalendars, Timezone};
use crate::data::web::canonical::{join_sites, listed_sites, site_name};
use crate::query::SiteSelection;
use crate::query::corrections::Corrections;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use tidemark_proto::v1;

/// Rights of a person on a site. Each role includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Reads all numbers.
    Viewer,
    /// Changes goals, notes, saved views and shared links.
    Editor,
    /// Sees single events, and changes the settings.
    Owner,
}

impl Role {
    /// All roles, ascending.
    pub const ALL: [Self; 3] = [Self::Viewer, Self::Editor, Self::Owner];

    /// Returns the name in requests and records.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Editor => "editor",
            Self::Owner => "owner",
        }
    }

    /// Returns the role of this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.name() == name)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns the text by which lists, logs and records name an invited person.
pub fn holder(id: &str, name: &str) -> String {
    format!("person {id} ({name})")
}

/// Returns the id in such a text; `None` for a token or an account.
pub fn person_id(holder: &str) -> Option<&str> {
    Some(holder.strip_prefix("person ")?.split_once(" (")?.0)
}

/// Returns the name in such a text.
pub fn person_name(holder: &str) -> Option<&str> {
    holder.strip_prefix("person ")?.split_once(" (")?.1.strip_suffix(')')
}

/// Returns true if the sites of a record or a right have this site, or each site of this list, or stand for all.
pub fn includes(sites: &[String], wanted: &str) -> bool {
    listed_sites(wanted).all(|site| sites.iter().any(|listed| listed == site || listed == ALL_SITES))
}

/// Returns the name of the alert that sends the mail of a record.
pub fn alert_name(mail: &v1::OwnerRecord) -> String {
    format!("mail-{}", mail.id)
}

/// Returns the site of a record other than a person, a saved view or a mail.
pub fn only_site(record: &v1::OwnerRecord) -> &str {
    record.sites.first().map_or("", String::as_str)
}

/// Returns the invited people who are not suspended.
pub fn people(version: &v1::OwnerSettings) -> impl Iterator<Item = (&v1::OwnerRecord, &v1::Person)> {
    version.records.iter().filter_map(|record| match &record.content {
        Some(Content::Person(person)) if !record.is_suspended => Some((record, person)),
        _ => None,
    })
}

/// Returns true if an owner of all sites has joined.
pub fn has_owner(version: &v1::OwnerSettings) -> bool {
    people(version).any(|(record, person)| {
        includes(&record.sites, ALL_SITES) && person.role == Role::Owner.name() && !person.keys.is_empty()
    })
}

/// Returns false if a holder is an invited person who has been removed, or lacks this role on a site.
pub fn keeps_role(version: &v1::OwnerSettings, holder: &str, role: Role, site: &str) -> bool {
    let Some(id) = person_id(holder) else { return true };
    people(version).any(|(record, person)| {
        record.id == id && includes(&record.sites, site) && Role::from_name(&person.role) >= Some(role)
    })
}

/// One version, with the indexes that each query needs.
#[derive(Debug, Default)]
pub struct Settings {
    /// The records.
    pub version: v1::OwnerSettings,
    removed: BTreeSet<String>,
    timezones: Vec<(String, Timezone)>,
    /// By site, and for `*`.
    corrections: BTreeMap<String, SiteCorrections>,
}

#[derive(Debug)]
struct SiteCorrections {
    parsed: Corrections,
    /// Positions of their records.
    records: Vec<usize>,
}

impl Settings {
    /// Reads a version.
    ///
    /// # Errors
    /// If a record is of a later release. Without it, answers or rights could be wrong.
    pub fn new(version: v1::OwnerSettings) -> Result<Self, String> {
        let mut removed = BTreeSet::new();
        let mut timezones = Vec::new();
        let mut by_site: BTreeMap<&str, (v1::Corrections, Vec<usize>)> = BTreeMap::new();
        for (position, record) in version.records.iter().enumerate() {
            match &record.content {
                None => {
                    return Err(format!(
                        "the record {} is of a later release: upgrade this member",
                        record.id
                    ));
                }
                Some(Content::Removal(_)) => removed.extend(record.sites.clone()),
                Some(Content::Correction(correction)) => {
                    for site in [only_site(record), ALL_SITES] {
                        let (wire, records) = by_site.entry(site).or_default();
                        wire.hidden.extend_from_slice(&correction.hidden);
                        wire.moves.extend_from_slice(&correction.moves);
                        records.push(position);
                    }
                }
                Some(Content::Import(import)) => {
                    for site in [only_site(record), ALL_SITES] {
                        let (wire, _) = by_site.entry(site).or_default();
                        wire.hidden.extend(import::hidden_events(only_site(record), import));
                    }
                }
                Some(Content::Site(site)) => {
                    timezones.extend(record.sites.first().cloned().zip(site.timezone.parse().ok()))
                }
                Some(Content::View(view) | Content::Mail(v1::Mail { view: Some(view), .. })) => {
                    let timezone = view.timezone.parse().ok().filter(|_| record.sites.len() > 1);
                    timezones.extend(timezone.map(|timezone| (join_sites(&record.sites), timezone)));
                }
                Some(_) => {}
            }
        }
        let mut corrections = BTreeMap::new();
        for (site, (wire, records)) in by_site {
            corrections
                .insert(site.to_owned(), SiteCorrections { parsed: Corrections::parse(wire)?, records });
        }
        Ok(Self { version, removed, timezones, corrections })
    }

    /// Returns the removed sites.
    pub fn removed(&self) -> &BTreeSet<String> {
        &self.removed
    }

    /// Returns those of them that a query would read.
    pub fn removed_among(&self, sites: &SiteSelection) -> BTreeSet<String> {
        let Some(sites) = sites.listed() else { return self.removed.clone() };
        listed_sites(sites).filter_map(|site| self.removed.get(site).cloned()).collect()
    }

    /// Returns true for a removed site in any spelling.
    pub fn is_removed(&self, site: &str) -> bool {
        !self.removed.is_empty() && self.removed.contains(&*site_name(site))
    }

    /// Returns the records in effect: all people, and the other records with a site that is not removed.
    pub fn in_effect(&self) -> impl Iterator<Item = (&v1::OwnerRecord, &Content)> + Clone {
        let all = self.version.records.iter().filter_map(|record| Some((record, record.content.as_ref()?)));
        all.filter(|(record, content)| {
            !record.is_suspended
                && (matches!(content, Content::Person(_))
                    || record.sites.iter().any(|site| !self.is_removed(site)))
        })
    }

    /// Returns the added sites that are not removed.
    pub fn sites(&self) -> impl Iterator<Item = (&str, &v1::AddedSite)> {
        self.in_effect().filter_map(|(record, content)| match content {
            Content::Site(site) => Some((only_site(record), site)),
            _ => None,
        })
    }

    /// Adds the time zones of the added sites to those of a member's own settings, which win.
    pub fn calendars(&self, fixed: &SiteCalendars) -> SiteCalendars {
        fixed.with_further(self.timezones.iter().cloned())
    }

    /// Returns the corrections for a site, a list of sites, or `*`. Those for a list may have further sites, which its queries do not read.
    pub fn corrections(&self, sites: &str) -> Corrections {
        let mut corrected = listed_sites(sites).filter_map(|site| self.corrections.get(site));
        let first = corrected.next();
        let chosen = if corrected.next().is_some() { self.corrections.get(ALL_SITES) } else { first };
        chosen.map(|corrections| corrections.parsed.clone()).unwrap_or_default()
    }

    /// Returns the records of those that owners have made for exactly these sites. Imports hide further events.
    pub fn correction_records(
        &self,
        sites: &str,
    ) -> impl Iterator<Item = (&v1::OwnerRecord, &v1::Correction)> {
        let corrected = listed_sites(sites).filter_map(|site| self.corrections.get(site));
        let positions = corrected.flat_map(|corrections| &corrections.records);
        positions.map(|&position| &self.version.records[position]).filter_map(|record| {
            match &record.content {
                Some(Content::Correction(correction)) => Some((record, correction)),
                _ => None,
            }
        })
    }

    /// Returns the added sites in the form of an edge's setting `sites`. The hosts of moves may send events, too.
    ///
    /// An empty line stands for removed sites. Their events that name no site must not count for the last one that is left.
    /// `?SITE=?NAME` names the parameter of a site's own search.
    pub fn edge_sites(&self, is_permitted: impl Fn(&str) -> bool) -> Vec<String> {
        let added =
            self.version.records.iter().filter(|record| matches!(record.content, Some(Content::Site(_))));
        let mut lines = Vec::new();
        if added.map(only_site).any(|name| is_permitted(name) && self.is_removed(name)) {
            lines.push(String::new());
        }
        lines.extend(self.removed.iter().filter(|name| is_permitted(name)).map(|name| format!("#{name}")));
        for (name, site) in self.sites().filter(|(name, _)| is_permitted(name)) {
            let moves = self.correction_records(name).flat_map(|(_, correction)| &correction.moves);
            let hosts = moves.filter(|moved| moved.is_host).flat_map(|moved| [&moved.from, &moved.to]);
            let origins =
                BTreeSet::from_iter(site.origins.iter().chain(hosts).filter(|origin| !origin.is_empty()));
            lines.push(name.to_owned());
            if !site.search_parameter.is_empty() {
                lines.push(format!("?{name}=?{}", site.search_parameter));
            }
            if !origins.is_empty() {
                // Named origins replace the site's own pages.
                let own = correction::origins_of_host(name);
                lines.extend(origins.into_iter().chain(&own).map(|origin| format!("{name}={origin}")));
            }
        }
        lines
    }
}
