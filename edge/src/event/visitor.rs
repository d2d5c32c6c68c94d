//! Hashes of visitors, and their salts.
//!
//! Addresses and user agents are hashed, and never stored.
//!
//! Invariants:
//! * Without the salt, no hash leads back to its visitor. The salt of a day is deleted from disk when the day is over, and from memory four
//!   hours later.
//! * The salt of a day survives a restart, as long as the folder does. Only a stopped edge has yesterday's on disk (`visits::restart`).

use crate::intake::Hashes;
use crate::visits::restart::{restore_tables, save_tables};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tidemark_model::cluster::quota::fair_tables::{Evictions, FairTable, FairTables};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::visitor::{self, SALT_BYTES, salt_of_day, salt_of_key, visitor_hash};
use tidemark_model::data::web::visits::{LONGEST_STAY_MS, Packer, Unpacker};
use tidemark_proto::v1;

const MS_PER_DAY: i64 = 86_400_000;
/// Time without events after which a visitor has left.
const STAY_MS: i64 = 30 * 60_000;
/// Limit for visitors around midnight whose hash is kept. That is 2,300 new ones a second. Beyond it, some of the largest site count twice.
const MAX_READERS: usize = 1 << 22;
/// File of the daily salt, in the edge's folder.
const FILE: &str = "salt";

/// Identification of visitors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VisitorMode {
    /// Hash of address and user agent with a new salt each day (UTC). Returning visitors are not recognised on the next day.
    Daily {
        /// Secret from which the salts of all days are derived, so that several edges have the same. Without it, each edge draws a random
        /// salt that cannot be reproduced.
        key: Option<String>,
    },
    /// Hash of address and user agent with a permanent key. Returning visitors are recognised.
    Fixed {
        /// The key, which must be the same on all edges.
        key: String,
    },
    /// No identification: only visitors that events name are counted.
    None,
}

/// Source of random bytes.
pub type RandomSource = Arc<dyn Fn(&mut [u8]) -> io::Result<()> + Send + Sync>;

pub(crate) struct Visitors {
    mode: VisitorMode,
    entropy: RandomSource,
    file: PathBuf,
    days: Mutex<DailySalts>,
}

struct DailySalts {
    today: Option<DatedSalt>,
    late_readers: FairTables<LateReaders>,
    yesterday: Option<Yesterday>,
    /// Readers around midnight, for other edges with the same key.
    unpublished: Hashes,
}

struct Yesterday {
    salt: DatedSalt,
    readers: FairTables<LateReaders>,
}

/// Visitors of the last minutes of a day by hash, with the time of their last event.
#[derive(Default)]
struct LateReaders(HashMap<u64, i64>);

impl FairTable for LateReaders {
    fn size(&self) -> usize {
        self.0.len()
    }

    fn make_room(&mut self) {
        let mut by_age: Vec<(i64, u64)> = self.0.iter().map(|(&hash, &seen_ms)| (seen_ms, hash)).collect();
        let last = *by_age.select_nth_unstable(self.0.len() / 8).1;
        self.0.retain(|&hash, &mut seen_ms| (seen_ms, hash) > last);
    }
}

impl LateReaders {
    fn by_site() -> FairTables<Self> {
        FairTables::new(MAX_READERS, Self::default)
    }

    fn save(&self, out: &mut Packer) {
        out.number(self.0.len() as u64);
        for (&hash, &seen_ms) in &self.0 {
            out.number(hash);
            out.signed(seen_ms);
        }
    }

    fn restore(&mut self, input: &mut Unpacker<'_>) -> Option<()> {
        for _ in 0..input.number()? {
            self.0.insert(input.number()?, input.signed()?);
        }
        Some(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct DatedSalt {
    /// Days since the Unix epoch.
    day: i64,
    bytes: visitor::Salt,
}

impl DailySalts {
    /// Moves today's salt to yesterday if its day is over, and returns `true` then. Visitors who are active at that moment keep their hash.
    fn rotate(&mut self, now: EventTime) -> bool {
        let ended = self.today.take_if(|salt| !is_of(salt.day, now));
        if let Some(salt) = ended {
            let readers = std::mem::replace(&mut self.late_readers, LateReaders::by_site());
            self.yesterday = Some(Yesterday { salt, readers });
        }
        self.yesterday.take_if(|yesterday| !is_night_after(yesterday.salt.day, now));
        ended.is_some()
    }

    /// Derives the salts that are valid at this time. Another edge may have readers of yesterday.
    fn derive(&mut self, key: &str, now: EventTime) -> DatedSalt {
        let day = day_of(now);
        if self.yesterday.is_none() && is_night_after(day - 1, now) {
            let salt = DatedSalt { day: day - 1, bytes: salt_of_day(key, day - 1) };
            self.yesterday = Some(Yesterday { salt, readers: LateReaders::by_site() });
        }
        *self.today.get_or_insert_with(|| DatedSalt { day, bytes: salt_of_day(key, day) })
    }

    /// Returns yesterday's hash for an event of yesterday, and for a visitor who was active at midnight and had not left at this time.
    fn stayed(&self, site: &str, time: EventTime, hash: impl Fn(&visitor::Salt) -> u64) -> Option<u64> {
        let Yesterday { salt, readers } = self.yesterday.as_ref()?;
        if day_of(time) == salt.day {
            return Some(hash(&salt.bytes));
        }
        let LateReaders(readers) = readers.get(site)?;
        let hash = hash(&salt.bytes);
        (time.as_unix_ms().saturating_sub(*readers.get(&hash)?) <= STAY_MS).then_some(hash)
    }

    /// Records the event of a visitor in the last minutes of a day, or in the night after it with that day's hash.
    fn note(&mut self, site: &str, hash: u64, time_ms: i64) {
        let day = time_ms.saturating_add(STAY_MS).div_euclid(MS_PER_DAY) - 1;
        let readers = match &mut self.yesterday {
            Some(yesterday) if yesterday.salt.day == day => &mut yesterday.readers,
            _ if self.today.is_some_and(|salt| salt.day == day) => &mut self.late_readers,
            _ => return,
        };
        readers.update(site, |LateReaders(readers)| {
            let seen_ms = readers.entry(hash).or_insert(time_ms);
            *seen_ms = time_ms.max(*seen_ms);
        });
    }
}

impl Visitors {
    /// Reads the salt in `folder`, if it is of today.
    pub(crate) fn new(mode: VisitorMode, folder: &Path, entropy: RandomSource) -> Self {
        let file = folder.join(FILE);
        let is_random = mode == VisitorMode::Daily { key: None };
        let today = is_random.then(|| read(&file)).flatten();
        let days = Mutex::new(DailySalts {
            today,
            late_readers: LateReaders::by_site(),
            yesterday: None,
            unpublished: Hashes::default(),
        });
        Self { mode, entropy, file, days }
    }

    /// Returns the hash of a visitor of a site, for an event at `time`; 0 if visitors are not identified.
    ///
    /// # Errors
    /// If a new salt is needed and the system has no random numbers.
    pub(crate) fn hash(
        &self,
        site: &str,
        address: IpAddr,
        agent: &[u8],
        time: EventTime,
        now: EventTime,
    ) -> io::Result<u64> {
        let hash = |salt: &visitor::Salt| visitor_hash(salt, site, address, agent);
        let key = match &self.mode {
            VisitorMode::None => return Ok(0),
            VisitorMode::Fixed { key } => return Ok(hash(&salt_of_key(key))),
            VisitorMode::Daily { key } => key.as_deref(),
        };
        let mut days = self.days.lock();
        days.rotate(now);
        let salt = match (days.today, key) {
            (_, Some(key)) => days.derive(key, now),
            (Some(salt), None) => salt,
            (None, None) => self.draw(now)?,
        };
        days.today = Some(salt);
        let time = time.min(now);
        let (hash, day) = days
            .stayed(site, time, hash)
            .map_or_else(|| (hash(&salt.bytes), salt.day), |hash| (hash, salt.day - 1));
        if time.as_unix_ms() >= (day + 1) * MS_PER_DAY - STAY_MS {
            days.note(site, hash, time.as_unix_ms());
            if key.is_some() {
                days.unpublished.add_reader(site, hash, time.as_unix_ms());
            }
        }
        Ok(hash)
    }

    /// Returns the readers around midnight since the last call.
    pub(crate) fn take_unpublished(&self) -> Hashes {
        std::mem::take(&mut self.days.lock().unpublished)
    }

    /// Adds the readers around midnight that another edge has seen.
    pub(crate) fn add_readers(&self, hashes: &v1::SiteHashes, now: EventTime) {
        let VisitorMode::Daily { key: Some(key) } = &self.mode else { return };
        let mut days = self.days.lock();
        days.rotate(now);
        days.derive(key, now);
        for (&hash, &time_ms) in hashes.readers.iter().zip(&hashes.reader_times_ms) {
            days.note(&hashes.site, hash, time_ms);
        }
    }

    /// Returns the readers around midnight that did not fit since the last call.
    pub(crate) fn take_evictions(&self) -> Evictions {
        let DailySalts { late_readers, yesterday, .. } = &mut *self.days.lock();
        yesterday.as_mut().map_or(late_readers, |yesterday| &mut yesterday.readers).take_evictions()
    }

    /// Deletes the salt of a past day, even if no visitor comes.
    pub(crate) fn rotate(&self, now: EventTime) {
        let has_ended = self.days.lock().rotate(now);
        if has_ended && let Err(error) = fs::remove_file(&self.file).or_else(absent_is_fine) {
            tracing::warn!(file = %self.file.display(), %error, "cannot delete yesterday's visitor salt");
        }
    }

    /// Writes the readers around midnight with their salt.
    pub(crate) fn save(&self, out: &mut Packer) {
        let days = self.days.lock();
        let yesterday = days.yesterday.as_ref().map(|yesterday| (yesterday.salt, &yesterday.readers));
        let late = yesterday.or(days.today.map(|salt| (salt, &days.late_readers)));
        let Some((salt, readers)) = late.filter(|(_, readers)| !readers.is_empty()) else {
            out.flag(false);
            return;
        };
        out.flag(true);
        out.flag(yesterday.is_some());
        out.signed(salt.day);
        out.bytes(&salt.bytes);
        save_tables(readers, out, LateReaders::save);
    }

    pub(crate) fn restore(&self, input: &mut Unpacker<'_>) -> Option<()> {
        if !input.flag()? {
            return Some(());
        }
        let is_yesterday = input.flag()?;
        let salt = DatedSalt { day: input.signed()?, bytes: input.bytes()?.try_into().ok()? };
        let mut readers = LateReaders::by_site();
        restore_tables(&mut readers, input, LateReaders::restore)?;
        let mut days = self.days.lock();
        if is_yesterday {
            days.yesterday = Some(Yesterday { salt, readers });
        } else if days.today.is_none_or(|today| today == salt) {
            days.today = Some(salt);
            days.late_readers = readers;
        }
        Some(())
    }

    fn draw(&self, now: EventTime) -> io::Result<DatedSalt> {
        let mut bytes = [0; SALT_BYTES];
        (self.entropy)(&mut bytes)?;
        let salt = DatedSalt { day: day_of(now), bytes };
        if let Err(error) = write_private(&self.file, &[&salt.day.to_be_bytes(), &salt.bytes]) {
            // Visitors keep their hash until the edge restarts.
            tracing::warn!(file = %self.file.display(), %error, "cannot store the visitor salt: restarts change visitors");
        }
        Ok(salt)
    }
}

fn absent_is_fine(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

fn day_of(now: EventTime) -> i64 {
    now.as_unix_ms().div_euclid(MS_PER_DAY)
}

/// Returns true while readers may keep their hashes of `day`, which has ended.
fn is_night_after(day: i64, now: EventTime) -> bool {
    day + 1 == day_of(now) && now.as_unix_ms().rem_euclid(MS_PER_DAY) <= LONGEST_STAY_MS
}

/// Reports if the salt of `day` is valid at this time. A clock that is set back a little over midnight does not cause a new salt.
fn is_of(day: i64, now: EventTime) -> bool {
    let today = day_of(now);
    let early = today + 1 == day && now.as_unix_ms().rem_euclid(MS_PER_DAY) > MS_PER_DAY - 3_600_000;
    day == today || early
}

/// Reads a salt from a file; `None` if there is none, or it is malformed.
fn read(file: &Path) -> Option<DatedSalt> {
    let bytes = fs::read(file).ok()?;
    let (day, bytes) = bytes.split_first_chunk::<8>()?;
    Some(DatedSalt { day: i64::from_be_bytes(*day), bytes: bytes.try_into().ok()? })
}

/// Replaces the file atomically. Only its owner may read it.
pub(crate) fn write_private(file: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let new = file.with_extension("new");
    fs::remove_file(&new).or_else(absent_is_fine)?;
    let mut out = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
    for part in parts {
        out.write_all(part)?;
    }
    out.sync_all()?;
    fs::rename(&new, file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;
    use std::sync::atomic::{AtomicU8, Ordering};

    const DAY: EventTime = EventTime::from_unix_ms(20_000 * MS_PER_DAY);
    const ADDRESS: &str = "203.0.113.7";

    /// Returns other bytes at each call.
    fn entropy() -> RandomSource {
        let next = AtomicU8::new(1);
        Arc::new(move |bytes| {
            bytes.fill(next.fetch_add(1, Ordering::Relaxed));
            Ok(())
        })
    }

    fn daily(folder: &Path, entropy: &RandomSource) -> Visitors {
        Visitors::new(VisitorMode::Daily { key: None }, folder, Arc::clone(entropy))
    }

    fn at(visitors: &Visitors, site: &str, address: &str, agent: &str, now: EventTime) -> u64 {
        visitors.hash(site, address.parse().unwrap(), agent.as_bytes(), now, now).unwrap()
    }

    fn later(ms: i64) -> EventTime {
        EventTime::from_unix_ms(DAY.as_unix_ms() + ms)
    }

    #[test]
    fn the_hash_changes_with_day_site_and_client_and_only_then() {
        let folder = tempfile::tempdir().unwrap();
        let visitors = daily(folder.path(), &entropy());
        let today = at(&visitors, "a.example", ADDRESS, "agent", DAY);
        assert_eq!(at(&visitors, "a.example", ADDRESS, "agent", later(MS_PER_DAY - 1)), today);
        for other in [
            at(&visitors, "b.example", ADDRESS, "agent", DAY),
            at(&visitors, "a.example", "203.0.113.8", "agent", DAY),
            at(&visitors, "a.example", ADDRESS, "another", DAY),
            at(&visitors, "a.example", ADDRESS, "agent", later(MS_PER_DAY + STAY_MS + 1)),
        ] {
            assert_ne!(other, today);
            assert_ne!(other, 0);
        }
    }

    #[test]
    fn a_visitor_who_stays_over_midnight_is_one_visitor_until_they_leave() {
        for key in [None, Some("sixteen characters".to_owned())] {
            let folder = tempfile::tempdir().unwrap();
            let visitors = Visitors::new(VisitorMode::Daily { key }, folder.path(), entropy());
            let visitor_at = |ms| at(&visitors, "a.example", ADDRESS, "agent", later(MS_PER_DAY + ms));
            let before = visitor_at(-60_000);
            assert_eq!([visitor_at(1), visitor_at(STAY_MS), visitor_at(2 * STAY_MS)], [before; 3]);
            let newcomer =
                at(&visitors, "a.example", "203.0.113.9", "agent", later(MS_PER_DAY + 2 * STAY_MS));
            let back = visitor_at(3 * STAY_MS + 1);
            assert_ne!(back, before, "half an hour later it is another visit");
            assert_eq!(visitor_at(MS_PER_DAY - 2 * STAY_MS), back);
            assert_ne!(newcomer, back);
        }
    }

    #[test]
    fn a_restart_keeps_the_salt_in_a_private_file_which_is_deleted_after_the_day() {
        let folder = tempfile::tempdir().unwrap();
        let entropy = entropy();
        let file = folder.path().join(FILE);
        let before = at(&daily(folder.path(), &entropy), "a.example", ADDRESS, "agent", DAY);
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        let restarted = daily(folder.path(), &entropy);
        assert_eq!(at(&restarted, "a.example", ADDRESS, "agent", DAY), before);
        restarted.rotate(later(MS_PER_DAY - 1));
        assert!(file.exists());
        restarted.rotate(later(MS_PER_DAY));
        assert!(!file.exists());
        assert_ne!(at(&restarted, "a.example", ADDRESS, "agent", DAY), before, "the salt is lost");
    }

    #[test]
    fn a_malformed_salt_or_a_missing_folder_loses_no_event() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(FILE), "short").unwrap();
        assert_ne!(at(&daily(folder.path(), &entropy()), "a.example", ADDRESS, "agent", DAY), 0);
        assert_ne!(
            at(&daily(&folder.path().join("absent"), &entropy()), "a.example", ADDRESS, "agent", DAY),
            0
        );
    }

    #[test]
    fn a_clock_set_back_a_little_over_midnight_causes_no_new_salt() {
        let folder = tempfile::tempdir().unwrap();
        let visitors = daily(folder.path(), &entropy());
        let midnight = at(&visitors, "a.example", ADDRESS, "agent", DAY);
        visitors.rotate(later(-1_000));
        assert_eq!(at(&visitors, "a.example", ADDRESS, "agent", later(-1_000)), midnight);
    }

    #[test]
    fn with_a_key_several_edges_identify_the_same_visitors() {
        let key = "sixteen characters".to_owned();
        let folder = tempfile::tempdir().unwrap();
        let visitor_in = |mode: VisitorMode, now| {
            at(&Visitors::new(mode, folder.path(), entropy()), "a.example", ADDRESS, "agent", now)
        };
        let daily = VisitorMode::Daily { key: Some(key.clone()) };
        assert_eq!(visitor_in(daily.clone(), DAY), visitor_in(daily.clone(), later(5)));
        assert_ne!(visitor_in(daily.clone(), DAY), visitor_in(daily, later(MS_PER_DAY)));
        let fixed = VisitorMode::Fixed { key };
        assert_eq!(visitor_in(fixed.clone(), DAY), visitor_in(fixed, later(400 * MS_PER_DAY)));
        assert_eq!(visitor_in(VisitorMode::None, DAY), 0);
    }

    #[test]
    fn a_reader_who_changes_the_edge_at_midnight_is_one_visitor() {
        let mode = VisitorMode::Daily { key: Some("sixteen characters".to_owned()) };
        let edges = [0; 2].map(|_| Visitors::new(mode.clone(), Path::new("absent"), entropy()));
        let mut hashes = Vec::new();
        for (turn, ms) in [-1, 1, STAY_MS + 1, 2 * STAY_MS + 2].into_iter().enumerate() {
            hashes.push(at(&edges[turn % 2], "a.example", ADDRESS, "agent", later(ms)));
            for readers in edges[turn % 2].take_unpublished().into_sites() {
                edges[1 - turn % 2].add_readers(&readers, later(ms + 1));
            }
        }
        assert_eq!(hashes[..3], [hashes[0]; 3]);
        assert_ne!(hashes[3], hashes[0]);
    }

    #[test]
    fn a_flood_before_midnight_takes_no_reader_from_another_site() {
        let folder = tempfile::tempdir().unwrap();
        let visitors = daily(folder.path(), &entropy());
        visitors.days.lock().late_readers = FairTables::new(10, LateReaders::default);
        let flood: Vec<u64> =
            (0..10).map(|n| at(&visitors, "b.example", ADDRESS, &n.to_string(), later(n - 99))).collect();
        let reader = at(&visitors, "a.example", ADDRESS, "agent", later(-1));
        assert_eq!(at(&visitors, "a.example", ADDRESS, "agent", later(1)), reader);
        assert_ne!(at(&visitors, "b.example", ADDRESS, "0", later(1)), flood[0]);
        let evictions = visitors.take_evictions();
        assert_eq!((evictions.owner.as_str(), evictions.entries), ("b.example", 2));
    }
}
