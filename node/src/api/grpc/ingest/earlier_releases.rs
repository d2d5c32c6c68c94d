//! Earlier releases that may have counted batches which are sent again after the upgrade.
//!
//! Owns: finding these releases from the data folder, and the file `earlier-releases`.
//! Does not own: their rules (`tidemark_model::data::split`), finding their blocks (`repetitions`).
//!
//! Earlier releases gave some URLs and sites another name, and so their events another shard.

use crate::ingest::acceptance::Acceptance;
use crate::replication::completeness::Completeness;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tidemark_history::store::known_store::{KnownStoreError, read_known_store};
use tidemark_model::data::canonical::EarlierRelease;
use tidemark_model::data::time::EventTime;

/// File with a line for each earlier release: its name, and the end of the upgrade in milliseconds since the Unix epoch.
const FILE: &str = "earlier-releases";
/// Longest time for which other nodes may still run an earlier release.
const UPGRADE_WITHIN: Duration = Duration::from_secs(6 * 3600);

/// Rules for URLs of the releases, with their names in the file. `None`: those of today, but each site keeps its spelling.
const RELEASES: [(Option<EarlierRelease>, &str); 3] =
    [(None, "third"), (Some(EarlierRelease::Second), "second"), (Some(EarlierRelease::First), "first")];

/// Earlier releases that may have counted batches, the latest first. Each has the latest seal time of such a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EarlierReleases(Vec<(Option<EarlierRelease>, EventTime)>);

impl EarlierReleases {
    /// Returns the releases that used a data folder. `is_used`: the folder has a journal from before.
    ///
    /// # Errors
    /// If the record of the store cannot be read.
    pub(crate) fn of(data: &Path, is_used: bool, now: EventTime) -> Result<Self, KnownStoreError> {
        let file = data.join(FILE);
        let mut text = fs::read_to_string(&file).unwrap_or_default();
        if is_used && !Acceptance::is_recorded(data) {
            let until_ms = now.plus(UPGRADE_WITHIN).as_unix_ms();
            text.push_str(&format!("{} {until_ms}\n", last_release(data)?));
            if let Err(error) = fs::write(&file, &text) {
                tracing::warn!(file = %file.display(), %error, "cannot record the upgrade");
            }
        }
        Ok(Self::parse(&text))
    }

    fn parse(text: &str) -> Self {
        let mut releases = Vec::new();
        for (release, name) in RELEASES {
            let until_ms = text.lines().filter_map(|line| line.strip_prefix(name)?.trim().parse().ok()).max();
            releases.extend(until_ms.map(|until_ms| (release, EventTime::from_unix_ms(until_ms))));
        }
        Self(releases)
    }

    /// Returns the releases that may have counted a batch whose first attempt was sealed at `sealed_since` or later.
    pub(super) fn since(&self, sealed_since: EventTime) -> impl Iterator<Item = Option<EarlierRelease>> {
        self.0.iter().filter(move |(_, until)| sealed_since <= *until).map(|(release, _)| *release)
    }
}

/// Returns the name of the release that used a folder last. Each release has added a file.
fn last_release(data: &Path) -> Result<&'static str, KnownStoreError> {
    let age =
        if Completeness::is_recorded(data) { 0 } else { 1 + usize::from(read_known_store(data)?.is_none()) };
    Ok(RELEASES[age].1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_history::store::StoreIdentity;

    #[test]
    fn a_folder_tells_which_release_used_it() {
        let now = EventTime::from_unix_ms(1_766_000_000_000);
        let until = now.plus(UPGRADE_WITHIN);
        let folder = tempfile::tempdir().unwrap();
        let releases = |is_used| EarlierReleases::of(folder.path(), is_used, now).unwrap();
        assert_eq!(releases(false), EarlierReleases::default(), "a new folder");
        assert_eq!(releases(true), EarlierReleases(vec![(Some(EarlierRelease::First), until)]));

        let file = folder.path().join(FILE);
        fs::remove_file(&file).unwrap();
        fs::write(folder.path().join("store"), format!("{} store\n", StoreIdentity::new(1))).unwrap();
        let second = (Some(EarlierRelease::Second), until);
        assert_eq!(releases(true).0, [second]);
        fs::write(folder.path().join("complete-until"), "with\n").unwrap();
        assert_eq!(releases(true).0, [(None, until), second], "two upgrades");
        fs::write(folder.path().join("acceptance-rules"), "").unwrap();
        assert_eq!(releases(true).0, [(None, until), second], "after a restart of this version");
        fs::remove_file(&file).unwrap();
        assert_eq!(releases(true), EarlierReleases::default());
    }
}
