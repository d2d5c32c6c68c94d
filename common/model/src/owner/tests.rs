//! Rights, limits and the life of a removed site.

use super::change::{self, Author, ERASE_AFTER, Refusal};
use super::*;
use crate::data::time::EventTime;

const NOW: EventTime = EventTime::from_unix_ms(1_790_000_000_000);

fn record(id: &str, sites: &str, content: Content) -> v1::OwnerRecord {
    let sites = sites.split(',').map(str::to_owned).collect();
    v1::OwnerRecord { id: id.to_owned(), sites, content: Some(content), ..v1::OwnerRecord::default() }
}

/// The hash of the link is the id.
fn invited(id: &str, sites: &str, role: Role) -> v1::OwnerRecord {
    let person = v1::Person {
        role: role.to_string(),
        invitation_hash: id.to_owned(),
        invitation_expires_ms: NOW.as_unix_ms() + 1,
        ..v1::Person::default()
    };
    record(id, sites, Content::Person(person))
}

fn author(id: &str, site: &str) -> Author {
    Author { holder: holder(id, "Name"), sites: vec![site.to_owned()] }
}

/// Ann and Bob own all sites, and Cem owns `a`.
fn owners() -> v1::OwnerSettings {
    let records = [("ann", "*"), ("bob", "*"), ("cem", "a")].map(|(id, site)| invited(id, site, Role::Owner));
    v1::OwnerSettings { records: records.into(), ..v1::OwnerSettings::default() }
}

fn removal(site: &str) -> v1::OwnerRecord {
    let erase_at_ms = Some(NOW.plus(ERASE_AFTER).as_unix_ms());
    record("removal", site, Content::Removal(v1::RemovedSite { erase_at_ms, ..v1::RemovedSite::default() }))
}

#[test]
fn nobody_grants_more_than_they_have() {
    let cem = author("cem", "a");
    for refused in [
        invited("new", "b", Role::Viewer),
        invited("new", "a,b", Role::Viewer),
        invited("new", "*", Role::Viewer),
        invited("ann", "a", Role::Viewer),
        record("site", "a", Content::Site(v1::AddedSite::default())),
        removal("a"),
    ] {
        let outcome = change::put(&mut owners(), &cem, refused.clone());
        assert!(matches!(outcome, Err(Refusal::NotOwner(_))), "{refused:?}");
    }
    assert!(change::delete(&mut owners(), &cem, "ann").is_err());
    assert_eq!(change::put(&mut owners(), &cem, invited("new", "a", Role::Owner)), Ok(()));
}

#[test]
fn a_removed_owner_neither_strikes_back_nor_returns_by_a_spare_link() {
    let mut version = owners();
    change::put(&mut version, &author("bob", "*"), invited("spare", "*", Role::Owner)).unwrap();
    change::delete(&mut version, &author("ann", "*"), "bob").unwrap();
    assert!(change::delete(&mut version, &author("bob", "*"), "ann").is_err());
    assert!(change::delete(&mut version, &author("ann", "*"), "ann").is_err());
    assert!(links::join(&mut version, "spare", &v1::StoredKey::default(), "Bob", NOW).is_none());
}

#[test]
fn the_tokens_of_an_owner_stop_on_the_sites_that_the_owner_loses() {
    let mut version = owners();
    for site in ["a", "b"] {
        let token = record(site, site, Content::Token(v1::SiteToken::default()));
        change::put(&mut version, &author("bob", "*"), token).unwrap();
    }
    change::put(&mut version, &author("ann", "*"), invited("bob", "b", Role::Owner)).unwrap();
    let suspended = version.records.iter().filter(|record| record.is_suspended);
    assert_eq!(Vec::from_iter(suspended.map(|record| &record.id)), ["a"]);
}

#[test]
fn a_link_works_once_and_until_it_expires() {
    let mut version = owners();
    let mut join =
        |hash, now| links::join(&mut version, hash, &v1::StoredKey::default(), "Ann", now).is_some();
    assert!(!join("ann", EventTime::from_unix_ms(NOW.as_unix_ms() + 1)));
    assert!(join("ann", NOW));
    assert!(!join("ann", NOW));
    assert!(!join("", NOW));
}

#[test]
fn one_record_past_a_limit_is_refused_only_on_its_site() {
    let hiding = v1::Correction { hidden: vec![v1::HiddenEvents::default()], ..v1::Correction::default() };
    let large = v1::Correction { reason: "x".repeat(200 << 10), ..v1::Correction::default() };
    for (content, most) in [
        (Content::Token(v1::SiteToken::default()), 20),
        (Content::Mail(v1::Mail::default()), 10),
        (Content::Person(v1::Person::default()), 500),
        (Content::Correction(hiding), 100),
        (Content::Correction(v1::Correction::default()), 1_000),
        (Content::Correction(large), 2),
    ] {
        let mut version = owners();
        version.records.extend((1..most).map(|id| record(&id.to_string(), "b", content.clone())));
        let mut put =
            |id, site| change::put(&mut version, &author("ann", "*"), record(id, site, content.clone()));
        assert_eq!(put("last", "b"), Ok(()));
        assert_eq!(put("elsewhere", "c"), Ok(()));
        assert!(matches!(put("too many", "b"), Err(Refusal::Conflict(_))), "{most}");
    }
}

#[test]
fn a_removed_site_can_be_restored_until_its_erasure_begins() {
    let ann = author("ann", "*");
    let mut version = owners();
    change::put(&mut version, &ann, removal("a")).unwrap();
    let due = NOW.plus(ERASE_AFTER);
    assert!(change::begin_erasures(&mut version, EventTime::from_unix_ms(due.as_unix_ms() - 1)).is_empty());
    assert!(change::delete(&mut version.clone(), &ann, "removal").is_ok());
    assert_eq!(change::begin_erasures(&mut version, due), ["a"]);
    assert!(change::delete(&mut version.clone(), &ann, "removal").is_err());

    let mut restored = version.clone();
    change::suspend(&mut restored, due);
    assert!(change::begin_erasures(&mut restored, EventTime::MAX).is_empty());

    change::end_erasure(&mut version, "a", due);
    assert_eq!(Vec::from_iter(version.records.iter().map(|record| &record.id)), ["ann", "bob", "removal"]);
}

#[test]
fn edges_learn_of_a_removed_site() {
    for (removed, expected) in [("a", &["", "#a", "b", "c"][..]), ("b", &["", "#b", "a", "c"])] {
        let sites = ["a", "b", "c"].map(|site| record(site, site, Content::Site(v1::AddedSite::default())));
        let records = sites.into_iter().chain([removal(removed)]).collect();
        let settings = Settings::new(v1::OwnerSettings { records, ..v1::OwnerSettings::default() }).unwrap();
        assert_eq!(settings.edge_sites(|_| true), expected);
        assert_eq!(settings.edge_sites(|site| site == "c"), ["c"]);
    }
}

proptest::proptest! {
    #[test]
    fn a_day_belongs_to_its_latest_stored_import(all in proptest::collection::vec((0..6_i64, 1..6_i64, 0..3), 1..6)) {
        const SITE: &str = "a.example";
        let mut version = v1::OwnerSettings::default();
        for &(first, days, state) in &all {
            let import = v1::Import { from_ms: first * 86_400_000, to_ms: (first + days) * 86_400_000, state, number: 1, ..Default::default() };
            change::begin_import(&mut version, v1::OwnerRecord {
                sites: vec![SITE.to_owned()], content: Some(Content::Import(import)), ..Default::default()
            }).unwrap();
        }
        let corrections = Settings::new(version.clone()).unwrap().corrections(SITE);
        for time in (0..12).map(|day| EventTime::from_unix_ms(day * 86_400_000)) {
            let covering = || import::imports(&version, SITE).filter(|import| (import.from_ms..import.to_ms).contains(&time.as_unix_ms()));
            let counting = covering().filter(|import| {
                !corrections.hidden_at(SITE, time).any(|hidden| hidden.include_bare(&import::import_kind(import.number), "/"))
            });
            let latest = covering().filter(|import| import.state() == v1::ImportState::Stored).last();
            proptest::prop_assert_eq!(Vec::from_iter(counting), Vec::from_iter(latest));
        }
    }
}
