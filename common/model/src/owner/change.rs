//! Changes of the settings, with their rights and limits.

use super::links::INVITATION_LIFETIME;
use super::view::saved_views;
use super::{Content, Role, import, includes, keeps_role, only_site, people, person_id};
use crate::data::calendar::ALL_SITES;
use crate::data::excerpt::quoted;
use crate::data::time::EventTime;
use crate::data::web::canonical::join_sites;
use crate::headlines;
use crate::query::corrections::moves_folder;
use prost::Message as _;
use std::time::Duration;
use tidemark_proto::v1;

/// Time for which a removed site can be restored.
pub const ERASE_AFTER: Duration = Duration::from_hours(7 * 24);
/// Largest version. Every member has it in memory.
pub const MAX_BYTES: usize = 16 << 20;
/// Part of it that the records of one site can take.
const MAX_SITE_BYTES: usize = 512 << 10;

/// Reason why the settings stay as they are.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Ask an owner of that site, or of all.
    #[error("only an owner of {} can change this", if .0 == ALL_SITES { "all sites" } else { .0 })]
    NotOwner(String),
    /// The text has the remedy.
    #[error("{0}")]
    Conflict(String),
}

/// Author of a change.
#[derive(Clone, Debug)]
pub struct Author {
    /// Person or account, as records name it.
    pub holder: String,
    /// Sites that the author's session owns, or `*`.
    pub sites: Vec<String>,
}

impl Author {
    /// Checks that the author owns all sites of a record. The session may be older than the version, so both must say so.
    ///
    /// # Errors
    /// The first site that the author does not own.
    pub fn check(&self, version: &v1::OwnerSettings, sites: &[String]) -> Result<(), Refusal> {
        let owns =
            |site: &str| includes(&self.sites, site) && keeps_role(version, &self.holder, Role::Owner, site);
        sites.iter().find(|site| !owns(site)).map_or(Ok(()), |site| Err(Refusal::NotOwner(site.clone())))
    }

    fn is(&self, record: &v1::OwnerRecord) -> bool {
        person_id(&self.holder) == Some(&record.id)
    }
}

/// Returns the name of a record's kind, and the number of them that a site can have.
fn limit(record: &v1::OwnerRecord) -> (&'static str, usize) {
    match &record.content {
        Some(Content::Person(_)) => ("people", 500),
        Some(Content::Token(_)) => ("tokens", 20),
        Some(Content::Mail(_)) => ("mails", 10),
        Some(Content::Correction(correction)) if !correction.hidden.is_empty() => {
            ("corrections that hide events", 100)
        }
        Some(Content::Correction(correction)) if correction.moves.iter().any(moves_folder) => {
            ("moves with *", 20)
        }
        Some(Content::Correction(_)) => ("moved addresses", 1_000),
        Some(Content::Import(_)) => ("imports", 500),
        Some(Content::View(_)) => ("saved views", 50),
        Some(Content::Site(_) | Content::Removal(_) | Content::HeadlineTest(_)) | None => ("", usize::MAX),
    }
}

/// Adds a record, or replaces the one with its id. A person keeps the browsers that have joined, and the address.
///
/// # Errors
/// See [`Refusal`]. The version must then be dropped.
pub fn put(
    version: &mut v1::OwnerSettings,
    author: &Author,
    mut record: v1::OwnerRecord,
) -> Result<(), Refusal> {
    debug_assert!(!record.sites.is_empty());
    author.check(version, &record.sites)?;
    let position = version.records.iter().position(|other| other.id == record.id);
    let old = position.map(|position| &version.records[position]);
    if matches!((&record.content, old), (Some(Content::Removal(_)), _) | (Some(Content::Site(_)), None)) {
        author.check(version, &[ALL_SITES.to_owned()])?;
    }
    if let Some(old) = old {
        // The refusal must not name the other sites of a person.
        author.check(version, &old.sites).map_err(|_| Refusal::NotOwner(ALL_SITES.to_owned()))?;
        match (&old.content, &mut record.content) {
            (Some(Content::Person(before)), Some(Content::Person(person))) => {
                if author.is(old) && (before.role != person.role || old.sites != record.sites) {
                    return Err(Refusal::Conflict(
                        "you cannot change your own rights: ask another owner".to_owned(),
                    ));
                }
                if person.invitation_hash.is_empty() && before.keys.is_empty() {
                    return Err(Refusal::Conflict(
                        "this person has not joined yet: make a new link".to_owned(),
                    ));
                }
                person.keys.clone_from(&before.keys);
                person.email.clone_from(&before.email);
            }
            (Some(Content::Removal(before)), Some(Content::Removal(_))) if before.erase_at_ms.is_some() => {
                return Ok(());
            }
            (Some(Content::Site(_)), Some(Content::Site(_)))
            | (Some(Content::Removal(_)), Some(Content::Removal(_))) => {}
            _ => return Err(Refusal::Conflict("another record has this id: leave the id out".to_owned())),
        }
    }
    check_receivers(version, &record)?;
    record.author.clone_from(&author.holder);
    match position {
        Some(position) => version.records[position] = record.clone(),
        None => version.records.push(record.clone()),
    }
    end_orphaned_invitations(version);
    if matches!(record.content, Some(Content::Person(_))) {
        suspend_orphans(version, &record.id);
    }
    // A full site can still be removed.
    if matches!(record.content, Some(Content::Removal(_))) { Ok(()) } else { check_limits(version, &record) }
}

/// Refuses a mail that one of its receivers would get twice. A suspended mail counts, because it can be resumed.
fn check_receivers(version: &v1::OwnerSettings, added: &v1::OwnerRecord) -> Result<(), Refusal> {
    let Some(Content::Mail(mail)) = &added.content else { return Ok(()) };
    for record in version.records.iter().filter(|record| record.sites == added.sites) {
        if let Some(Content::Mail(other)) = &record.content
            && (&other.interval, &other.view) == (&mail.interval, &mail.view)
            && let Some(to) = mail.to.iter().find(|to| {
                other.to.iter().any(|other| other.eq_ignore_ascii_case(to))
                    && author_for(other, to) == author_for(mail, to)
            })
        {
            let (interval, site) = (&mail.interval, added.sites.join(", "));
            return Err(Refusal::Conflict(format!(
                "{to} gets the {interval} mail of {site} already: leave that address out"
            )));
        }
    }
    Ok(())
}

fn author_for<'a>(mail: &'a v1::Mail, address: &str) -> Option<&'a str> {
    let author = mail.authors.iter().find(|author| author.to.eq_ignore_ascii_case(address))?;
    Some(&author.name)
}

/// Adds a saved view, unless its sites have an equal one. Its author must be an editor of all of them.
///
/// # Errors
/// See [`Refusal`]. The version must then be dropped.
pub fn save_view(version: &mut v1::OwnerSettings, record: v1::OwnerRecord) -> Result<(), Refusal> {
    let Some(Content::View(view)) = &record.content else { unreachable!("the record has a view") };
    let sites = &join_sites(&record.sites);
    check_editor(version, &record.author, sites, "saved views")?;
    if let Some((_, other)) = saved_views(version, sites).find(|(_, other)| other.timezone != view.timezone) {
        let (name, timezone) = (quoted(&other.name), &other.timezone);
        return Err(Refusal::Conflict(format!(
            "these sites have the time zone {timezone} in the saved view {name}: give that one"
        )));
    }
    let name = view.name.to_lowercase();
    match saved_views(version, sites).find(|(_, other)| other.name.to_lowercase() == name) {
        Some((_, other)) if other == view => return Ok(()),
        Some((_, other)) => {
            let name = quoted(&other.name);
            return Err(Refusal::Conflict(format!(
                "another saved view has the name {name}: choose a different one"
            )));
        }
        None => {}
    }
    version.records.push(record.clone());
    check_limits(version, &record)
}

/// Deletes a saved view of a site or a list of sites, if it exists.
///
/// # Errors
/// If the holder is not an editor of all of them.
pub fn delete_view(
    version: &mut v1::OwnerSettings,
    holder: &str,
    site: &str,
    id: &str,
) -> Result<(), Refusal> {
    check_editor(version, holder, site, "saved views")?;
    if saved_views(version, site).any(|(record, _)| record.id == id) {
        version.records.retain(|record| record.id != id);
    }
    Ok(())
}

/// A session may be older than the version.
pub(super) fn check_editor(
    version: &v1::OwnerSettings,
    holder: &str,
    site: &str,
    records: &str,
) -> Result<(), Refusal> {
    if keeps_role(version, holder, Role::Editor, site) {
        return Ok(());
    }
    Err(Refusal::Conflict(format!("only an editor of {site} can change its {records}: ask an owner")))
}

pub(super) fn check_limits(version: &v1::OwnerSettings, added: &v1::OwnerRecord) -> Result<(), Refusal> {
    let (plural, most) = limit(added);
    for site in &added.sites {
        let records = version.records.iter().filter(|record| record.sites.contains(site));
        if records.clone().filter(|record| limit(record).0 == plural).count() > most {
            let is_import = matches!(added.content, Some(Content::Import(_)));
            let remedy = if is_import { "no further one can be stored" } else { "delete some" };
            return Err(Refusal::Conflict(format!("{site} has {most} {plural}: {remedy}")));
        }
        if records.map(|record| record.encoded_len() / record.sites.len()).sum::<usize>() > MAX_SITE_BYTES {
            return Err(Refusal::Conflict(format!(
                "the settings of {site} have {} KiB: delete some",
                MAX_SITE_BYTES >> 10
            )));
        }
    }
    if version.encoded_len() > MAX_BYTES {
        return Err(Refusal::Conflict(format!(
            "all settings together have {} MiB: delete some",
            MAX_BYTES >> 20
        )));
    }
    Ok(())
}

/// Deletes a record, and returns it. An unknown id changes nothing, and neither does that of another owner's site.
/// The record of an import stays, and hides its events.
///
/// # Errors
/// See [`Refusal`].
pub fn delete(
    version: &mut v1::OwnerSettings,
    author: &Author,
    id: &str,
) -> Result<Option<v1::OwnerRecord>, Refusal> {
    let is_visible = |site: &String| site == ALL_SITES || includes(&author.sites, site);
    let position =
        version.records.iter().position(|record| record.id == id && record.sites.iter().any(is_visible));
    let Some(position) = position else { return Ok(None) };
    let record = &version.records[position];
    author.check(version, &record.sites).map_err(|_| Refusal::NotOwner(ALL_SITES.to_owned()))?;
    let conflict = match &record.content {
        Some(Content::Site(_)) => Some("a site is removed with its name: use /v1/settings/removals"),
        Some(Content::Removal(removal)) => {
            author.check(version, &[ALL_SITES.to_owned()])?;
            removal.is_erasing.then_some("the site is being erased: wait until that has ended")
        }
        _ => author.is(record).then_some("you cannot remove yourself: ask another owner"),
    };
    if let Some(conflict) = conflict {
        return Err(Refusal::Conflict(conflict.to_owned()));
    }
    if let Some(Content::Import(import)) = &mut version.records[position].content {
        import.set_state(v1::ImportState::Undone);
        return Ok(Some(version.records[position].clone()));
    }
    let record = version.records.remove(position);
    if let Some(Content::Person(person)) = &record.content {
        suspend_orphans(version, &record.id);
        end_mails(version, &record, &person.email);
    }
    end_orphaned_invitations(version);
    Ok(Some(record))
}

/// Adds the record of an import whose events are still to be sent, and returns its number.
///
/// `number` and `replaces` of the record follow from stored events. The site's other records raise and extend them.
///
/// # Errors
/// If the site has too many imports.
pub fn begin_import(version: &mut v1::OwnerSettings, mut record: v1::OwnerRecord) -> Result<u32, Refusal> {
    let site = only_site(&record).to_owned();
    let Some(Content::Import(new)) = &mut record.content else { unreachable!("the record has an import") };
    for earlier in import::imports(version, &site) {
        new.number = new.number.max(earlier.number.saturating_add(1));
        if earlier.from_ms < new.to_ms && new.from_ms < earlier.to_ms {
            new.replaces.push(earlier.number);
        }
    }
    new.replaces.sort_unstable();
    new.replaces.dedup();
    let number = new.number;
    record.id = import::record_id(&site, number);
    version.records.push(record.clone());
    check_limits(version, &record).map(|()| number)
}

/// Lets an import count, once all its events are acknowledged.
///
/// # Errors
/// If it was undone meanwhile.
pub fn finish_import(version: &mut v1::OwnerSettings, id: &str) -> Result<(), Refusal> {
    match version.records.iter_mut().find(|record| record.id == id).and_then(|record| record.content.as_mut())
    {
        Some(Content::Import(import)) if import.state() != v1::ImportState::Undone => {
            import.set_state(v1::ImportState::Stored);
            Ok(())
        }
        _ => Err(Refusal::Conflict("the import was undone while it was stored: repeat it".to_owned())),
    }
}

/// Returns true for a token or mail that a person has made, and that works.
pub fn is_made_by(record: &v1::OwnerRecord, person: &str) -> bool {
    matches!(record.content, Some(Content::Token(_) | Content::Mail(_)))
        && person_id(&record.author) == Some(person)
        && !record.is_suspended
}

/// Returns true if a mail of one of a person's sites goes to that person's address. People type their own addresses, so other sites do not trust it.
pub fn is_mail_to(record: &v1::OwnerRecord, person: &v1::OwnerRecord) -> bool {
    let (Some(Content::Mail(mail)), Some(Content::Person(v1::Person { email, .. }))) =
        (&record.content, &person.content)
    else {
        return false;
    };
    record.sites.iter().any(|site| includes(&person.sites, site))
        && mail.to.iter().any(|to| to.eq_ignore_ascii_case(email))
}

/// Suspends the tokens and mails that a person has made, on the sites that the person does not own any more.
fn suspend_orphans(version: &mut v1::OwnerSettings, person: &str) {
    for at in 0..version.records.len() {
        let record = &version.records[at];
        if is_made_by(record, person)
            && !keeps_role(version, &record.author, Role::Owner, &join_sites(&record.sites))
        {
            version.records[at].is_suspended = true;
        }
    }
}

/// Stops the mails to the address of a removed person.
fn end_mails(version: &mut v1::OwnerSettings, person: &v1::OwnerRecord, email: &str) {
    version.records.retain_mut(|record| {
        let is_received = is_mail_to(record, person);
        let Some(Content::Mail(mail)) = record.content.as_mut().filter(|_| is_received) else { return true };
        mail.to.retain(|to| !to.eq_ignore_ascii_case(email));
        mail.authors.retain(|author| !author.to.eq_ignore_ascii_case(email));
        !mail.to.is_empty()
    });
}

/// Ends the links whose authors could no longer make them. Otherwise an owner could keep one, and come back after being removed.
fn end_orphaned_invitations(version: &mut v1::OwnerSettings) {
    let orphaned = people(version).filter(|(record, person)| {
        !person.invitation_hash.is_empty()
            && !record.sites.iter().all(|site| keeps_role(version, &record.author, Role::Owner, site))
    });
    let ids: Vec<String> = orphaned.map(|(record, _)| record.id.clone()).collect();
    version.records.retain_mut(|record| match &mut record.content {
        Some(Content::Person(person)) if ids.contains(&record.id) => {
            person.invitation_hash.clear();
            !person.keys.is_empty()
        }
        _ => true,
    });
}

/// Invites an owner of all sites, who chooses a name on joining. An earlier such link ends.
pub fn invite_owner(version: &mut v1::OwnerSettings, id: &str, hash: &str, now: EventTime) {
    version
        .records
        .retain(|record| !matches!(&record.content, Some(Content::Person(person)) if person.name.is_empty()));
    let person = v1::Person {
        role: Role::Owner.to_string(),
        invitation_hash: hash.to_owned(),
        invitation_expires_ms: now.plus(INVITATION_LIFETIME).as_unix_ms(),
        ..v1::Person::default()
    };
    version.records.push(v1::OwnerRecord {
        id: id.to_owned(),
        sites: vec![ALL_SITES.to_owned()],
        author: "the command line".to_owned(),
        created_ms: now.as_unix_ms(),
        content: Some(Content::Person(person)),
        is_suspended: false,
    });
}

fn removals(version: &mut v1::OwnerSettings) -> impl Iterator<Item = (&str, &mut v1::RemovedSite)> {
    version.records.iter_mut().filter_map(|record| match &mut record.content {
        Some(Content::Removal(removal)) => Some((record.sites.first()?.as_str(), removal)),
        _ => None,
    })
}

/// Returns the removed sites whose week is over. From then on they cannot be restored.
pub fn begin_erasures(version: &mut v1::OwnerSettings, now: EventTime) -> Vec<String> {
    let mut due = Vec::new();
    for (site, removal) in removals(version) {
        if removal.erase_at_ms.is_some_and(|at_ms| at_ms <= now.as_unix_ms()) {
            removal.is_erasing = true;
            due.push(site.to_owned());
        }
    }
    due
}

/// Deletes all records of an erased site but its removal, which keeps it out of sight if a sender goes on.
pub fn end_erasure(version: &mut v1::OwnerSettings, site: &str, now: EventTime) {
    let Some((_, removal)) = removals(version).find(|(other, removal)| *other == site && removal.is_erasing)
    else {
        return;
    };
    *removal = v1::RemovedSite {
        erase_at_ms: Some(now.plus(ERASE_AFTER).as_unix_ms()),
        is_erasing: false,
        is_erased: true,
    };
    version.records.retain_mut(|record| {
        if !matches!(record.content, Some(Content::Removal(_))) {
            record.sites.retain(|other| other != site);
        }
        // The last site of a group has its own time zone.
        if let (Some(Content::View(view)), [_]) = (&mut record.content, &record.sites[..]) {
            view.timezone.clear();
        }
        !only_site(record).is_empty()
    });
}

/// Suspends what a restore must not bring back by itself.
///
/// People, tokens and mails may have been removed since the backup, and links may have been used. The clocks of removed sites stop, because a
/// backup may be restored just to get one of them back.
pub fn suspend(version: &mut v1::OwnerSettings, now: EventTime) {
    for record in &mut version.records {
        match &mut record.content {
            Some(Content::Person(person)) => {
                person.invitation_hash.clear();
                person.own_link_hash.clear();
                record.is_suspended = true;
            }
            Some(Content::Token(_) | Content::Mail(_)) => record.is_suspended = true,
            Some(Content::Removal(removal)) => (removal.erase_at_ms, removal.is_erasing) = (None, false),
            // An editor may have withdrawn a headline since.
            Some(Content::HeadlineTest(test)) => headlines::stop(test, now),
            Some(Content::Site(_) | Content::Correction(_) | Content::Import(_) | Content::View(_))
            | None => {}
        }
    }
}

/// Lets a record work, if it is suspended. A token or mail is the author's from then on, and so outlasts the person who has made it.
///
/// # Errors
/// See [`Refusal`].
pub fn resume(version: &mut v1::OwnerSettings, author: &Author, id: &str) -> Result<(), Refusal> {
    let is_owned = |record: &v1::OwnerRecord| record.id == id && author.check(version, &record.sites).is_ok();
    let unknown = || Refusal::Conflict("none of your sites has a record with this id".to_owned());
    let position = version.records.iter().position(is_owned).ok_or_else(unknown)?;
    let record = &mut version.records[position];
    record.is_suspended = false;
    if matches!(record.content, Some(Content::Token(_) | Content::Mail(_))) {
        record.author.clone_from(&author.holder);
    }
    Ok(())
}
