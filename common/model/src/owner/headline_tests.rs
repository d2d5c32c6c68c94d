//! Records of [headline tests](crate::headlines). Editors start and stop them, and a coordinator keeps their chances up to date.

use super::change::{Refusal, check_editor, check_limits};
use super::{Content, Settings, only_site};
use crate::data::time::EventTime;
use crate::data::web::canonical::site_name;
use crate::headlines::{self, is_running};
use std::time::Duration;
use tidemark_proto::v1;

const WHAT: &str = "headline tests";
/// Most tests of a site that run at once. Each is in the script of every page, and is judged by a query of its own.
pub const MAX_RUNNING: usize = 20;
/// Most records of a site. Ended tests make room, and their events stay.
const MAX_KEPT: usize = 100;
const KEPT_FOR: Duration = Duration::from_hours(30 * 24);

/// Test with its record.
#[derive(Clone, Copy, Debug)]
pub struct StoredTest<'a> {
    /// Id of the record.
    pub id: &'a str,
    /// The site.
    pub site: &'a str,
    /// Time at which an editor has started it.
    pub started: EventTime,
    /// The test.
    pub test: &'a v1::HeadlineTest,
}

/// Returns the tests of all sites, oldest first.
pub fn all(version: &v1::OwnerSettings) -> impl DoubleEndedIterator<Item = StoredTest<'_>> {
    version.records.iter().filter_map(|record| {
        let Some(Content::HeadlineTest(test)) = &record.content else { return None };
        let started = EventTime::from_unix_ms(record.created_ms);
        Some(StoredTest { id: &record.id, site: only_site(record), started, test })
    })
}

/// Returns the stories whose links get other headlines now.
pub fn shown(
    settings: &Settings,
    now: EventTime,
    is_permitted: impl Fn(&str) -> bool,
) -> Vec<v1::ShownStory> {
    let tests = all(&settings.version)
        .filter(|stored| is_permitted(stored.site) && !settings.is_removed(stored.site));
    tests
        .filter_map(|stored| headlines::shown(&site_name(stored.site), stored.test, stored.started, now))
        .collect()
}

/// Adds a test with the next number of its site, unless the same one runs already. It replaces the winner of an earlier test of its story.
///
/// # Errors
/// See [`Refusal`]. The version must then be dropped.
pub fn start(version: &mut v1::OwnerSettings, mut record: v1::OwnerRecord) -> Result<(), Refusal> {
    let site = only_site(&record).to_owned();
    let now = EventTime::from_unix_ms(record.created_ms);
    check_editor(version, &record.author, &site, WHAT)?;
    let Some(Content::HeadlineTest(new)) = &mut record.content else { unreachable!("the record has a test") };
    let own = Vec::from_iter(all(version).filter(|stored| stored.site == site));
    let running = Vec::from_iter(own.iter().map(|stored| stored.test).filter(|test| is_running(test)));
    match running.iter().find(|test| test.url == new.url) {
        Some(test) if test.headlines == new.headlines => return Ok(()),
        Some(_) => return Err(Refusal::Conflict("this story has a test already: end it first".to_owned())),
        None if running.len() >= MAX_RUNNING => {
            return Err(Refusal::Conflict(format!("{site} has {MAX_RUNNING} running {WHAT}: end one first")));
        }
        None => {}
    }
    new.number = own.last().map_or(1, |stored| stored.test.number + 1);
    let mut surplus = (own.len() + 1).saturating_sub(MAX_KEPT);
    version.records.retain_mut(|other| {
        let is_own = only_site(other) == site;
        let Some(Content::HeadlineTest(test)) = other.content.as_mut().filter(|_| is_own) else {
            return true;
        };
        if test.url == new.url {
            headlines::stop(test, now);
        }
        let is_outdated = surplus > 0 || now.since(EventTime::from_unix_ms(test.ended_ms)) > KEPT_FOR;
        let is_dropped = is_outdated && !is_running(test);
        surplus = surplus.saturating_sub(is_dropped.into());
        !is_dropped
    });
    version.records.push(record.clone());
    check_limits(version, &record)
}

/// [Stops](headlines::stop) a test of a site, if it exists.
///
/// # Errors
/// If the holder is not an editor of the site.
pub fn stop(
    version: &mut v1::OwnerSettings,
    holder: &str,
    site: &str,
    id: &str,
    now: EventTime,
) -> Result<(), Refusal> {
    check_editor(version, holder, site, WHAT)?;
    if let Some(test) = find(version, site, id) {
        headlines::stop(test, now);
    }
    Ok(())
}

/// Stores the result of [`headlines::judge`], unless the test has ended meanwhile.
pub fn update(version: &mut v1::OwnerSettings, site: &str, id: &str, judged: &v1::HeadlineTest) {
    if let Some(test) = find(version, site, id).filter(|test| is_running(test)) {
        test.clone_from(judged);
    }
}

fn find<'a>(version: &'a mut v1::OwnerSettings, site: &str, id: &str) -> Option<&'a mut v1::HeadlineTest> {
    let record = version.records.iter_mut().find(|record| record.id == id && only_site(record) == site)?;
    if let Some(Content::HeadlineTest(test)) = &mut record.content { Some(test) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: &str = "a.example";
    const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);

    fn begin(
        version: &mut v1::OwnerSettings,
        url: &str,
        headline: &str,
        now: EventTime,
    ) -> Result<(), String> {
        let test = headlines::new_test(url.to_owned(), vec![String::new(), headline.to_owned()]);
        let record = v1::OwnerRecord {
            id: url.to_owned(),
            sites: vec![SITE.to_owned()],
            created_ms: now.as_unix_ms(),
            content: Some(Content::HeadlineTest(test)),
            ..v1::OwnerRecord::default()
        };
        start(version, record).map_err(|refusal| refusal.to_string())
    }

    fn numbers(version: &v1::OwnerSettings) -> Vec<u32> {
        all(version).map(|stored| stored.test.number).collect()
    }

    #[test]
    fn a_story_has_one_test_at_a_time_and_a_site_has_twenty() {
        let mut version = v1::OwnerSettings::default();
        for story in 0..MAX_RUNNING {
            begin(&mut version, &format!("/{story}"), "New", NOW).unwrap();
        }
        assert_eq!(begin(&mut version, "/0", "New", NOW), Ok(()));
        assert!(begin(&mut version, "/0", "Newer", NOW).unwrap_err().contains("has a test already"));
        assert!(begin(&mut version, "/more", "New", NOW).unwrap_err().contains("20 running"));
        assert_eq!(numbers(&version).len(), MAX_RUNNING);
    }

    #[test]
    fn ended_tests_make_room_and_their_numbers_do_not_return() {
        let mut version = v1::OwnerSettings::default();
        begin(&mut version, "/running", "New", NOW).unwrap();
        for story in 0..MAX_KEPT {
            let url = format!("/{story}");
            begin(&mut version, &url, "New", NOW).unwrap();
            stop(&mut version, "", SITE, &url, NOW).unwrap();
        }
        assert_eq!((numbers(&version).len(), &numbers(&version)[..2]), (MAX_KEPT, &[1, 3][..]));
        begin(&mut version, "/later", "New", NOW.plus(2 * KEPT_FOR)).unwrap();
        assert_eq!(numbers(&version), [1, 102]);
    }

    #[test]
    fn a_late_judgement_does_not_revive_a_stopped_test() {
        let mut version = v1::OwnerSettings::default();
        begin(&mut version, "/a", "New", NOW).unwrap();
        let judged = all(&version).next().unwrap().test.clone();
        stop(&mut version, "", SITE, "/a", NOW).unwrap();
        update(&mut version, SITE, "/a", &judged);
        assert!(!is_running(all(&version).next().unwrap().test));
    }
}
