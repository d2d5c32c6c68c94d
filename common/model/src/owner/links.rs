//! Links that sign in a browser. A person can have two at a time: the invitation of an owner, and one that the person has made or asked for.

use super::{Content, person_id};
use crate::data::time::EventTime;
use std::time::Duration;
use tidemark_proto::v1;

/// Time for which the link of an invitation works.
pub const INVITATION_LIFETIME: Duration = Duration::from_hours(7 * 24);
/// The same for a person's own link.
const OWN_LIFETIME: Duration = Duration::from_hours(1);
/// Shortest time between two links by mail, because anyone can ask for them.
const MAIL_PAUSE: Duration = Duration::from_mins(5);
/// Browsers of a person. A further one signs out the oldest.
const MAX_KEYS: usize = 10;

/// Returns true if a person has an invitation that still works.
pub fn is_invited(person: &v1::Person, now: EventTime) -> bool {
    !person.invitation_hash.is_empty() && now.as_unix_ms() < person.invitation_expires_ms
}

fn is_invitation(person: &v1::Person, hash: &str, now: EventTime) -> bool {
    is_invited(person, now) && person.invitation_hash == hash
}

/// Returns true if the link with this hash signs the person in.
pub fn opens(person: &v1::Person, hash: &str, now: EventTime) -> bool {
    let is_own = !hash.is_empty() && person.own_link_hash == hash;
    is_invitation(person, hash, now) || (is_own && now.as_unix_ms() < person.own_link_expires_ms)
}

/// Returns a person who is not suspended.
pub fn person_mut<'a>(version: &'a mut v1::OwnerSettings, id: &str) -> Option<&'a mut v1::Person> {
    let record = version.records.iter_mut().find(|record| record.id == id && !record.is_suspended)?;
    if let Some(Content::Person(person)) = &mut record.content { Some(person) } else { None }
}

/// Replaces a person's own link.
pub fn set_own_link(person: &mut v1::Person, hash: String, now: EventTime) {
    person.own_link_hash = hash;
    person.own_link_expires_ms = now.plus(OWN_LIFETIME).as_unix_ms();
}

/// Returns true if a request with this address gets the person a link now.
pub fn may_mail(person: &v1::Person, email: &str, now: EventTime) -> bool {
    let made = EventTime::from_unix_ms(person.own_link_expires_ms).minus(OWN_LIFETIME);
    !person.email.is_empty()
        && person.email.eq_ignore_ascii_case(email.trim())
        && (person.own_link_hash.is_empty() || now.since(made) >= MAIL_PAUSE)
}

/// Exchanges the link with this hash for a key, and returns its person; `None` if the link does not work. A person without a name gets this one.
///
/// The invitation of another owner ends all other ways in which the person could sign in.
pub fn join<'a>(
    version: &'a mut v1::OwnerSettings,
    hash: &str,
    key: &v1::StoredKey,
    name: &str,
    now: EventTime,
) -> Option<&'a mut v1::Person> {
    let (person, is_by_other) = version.records.iter_mut().find_map(|record| match &mut record.content {
        Some(Content::Person(person)) if opens(person, hash, now) => {
            Some((person, person_id(&record.author) != Some(&record.id)))
        }
        _ => None,
    })?;
    if is_invitation(person, hash, now) {
        person.invitation_hash.clear();
        // An owner could otherwise open a colleague's link unnoticed, and keep that person's rights.
        if is_by_other {
            person.keys.clear();
            person.own_link_hash.clear();
            person.email.clear();
        }
    } else {
        person.own_link_hash.clear();
    }
    person.keys.push(key.clone());
    person.keys.drain(..person.keys.len().saturating_sub(MAX_KEYS));
    if person.name.is_empty() {
        name.clone_into(&mut person.name);
    }
    Some(person)
}
