//! Reads the files in which spools of format 6 and earlier have their readers, so that an upgrade splits no visit and doubles no visitor.

use super::ReaderMemory;
use crate::post::retries::CountedPost;
use crate::private_file;
use std::fs;
use std::path::Path;
use tidemark_model::data::calendar::Timezone;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::visitor::Salt;
use tidemark_model::data::web::visits::{SavedVisit, Unpacker};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Salt of all sites for a day in UTC. It is deleted once its salt is among the others.
pub(crate) const SALT: &str = "salt";
/// Memory of a stopped edge. It is deleted once the log has a copy.
pub(super) const VISITS: &str = "visits";
/// Key of texts of visits that shops may still hold.
const TEXT_KEY: &str = "visit-key";
const CHECKSUM_SEED: u64 = 3;

/// Blocks the thread.
pub(crate) fn read(folder: &Path, memory: &ReaderMemory, now: EventTime) {
    if let Ok(bytes) = fs::read(folder.join(SALT)) {
        let today = Timezone::default().date(now).to_be_bytes();
        match bytes.strip_prefix(&today).and_then(|salt| Salt::try_from(salt).ok()) {
            Some(salt) => memory.salts.inherit(salt),
            None => _ = private_file::remove(&folder.join(SALT)),
        }
    }
    let file = folder.join(VISITS);
    if fs::read(&file).is_ok_and(|bytes| read_visits(&bytes, folder, memory, now).is_none()) {
        tracing::warn!(file = %file.display(), "cannot read visits: the restart splits them");
    }
    if let Some(key) = fs::read(folder.join(TEXT_KEY)).ok().and_then(|key| Salt::try_from(key).ok()) {
        memory.visits.texts.read_also_with(key);
    }
}

fn read_visits(bytes: &[u8], folder: &Path, memory: &ReaderMemory, now: EventTime) -> Option<()> {
    let (checksum, packed) = bytes.split_first_chunk::<8>()?;
    (*checksum == xxh3_64_with_seed(packed, CHECKSUM_SEED).to_le_bytes()).then_some(())?;
    let input = &mut Unpacker::new(packed);
    let saved_ms = input.signed()?;
    // The readers around midnight follow from the visits.
    if input.flag()? {
        _ = (input.flag()?, input.signed()?, input.bytes()?);
        for_sites(input, |_, input| (0..2 * input.number()?).try_for_each(|_| input.number().map(drop)))?;
    }
    for_sites(input, |site, input| {
        while input.flag()? {
            memory.retries.merge(site, CountedPost::unpack_without_sender(input)?, now);
        }
        Some(())
    })?;
    if let Ok(key) = Salt::try_from(input.bytes()?) {
        private_file::write(&folder.join(TEXT_KEY), [key]).ok()?;
    }
    for_sites(input, |site, input| {
        for _ in 0..input.number()? {
            memory.visits.merge(site, SavedVisit::unpack_as_of(input, saved_ms)?, now);
        }
        Some(())
    })
}

fn for_sites(input: &mut Unpacker<'_>, read: impl Fn(&str, &mut Unpacker<'_>) -> Option<()>) -> Option<()> {
    while input.flag()? {
        read(str::from_utf8(input.bytes()?).ok()?, input)?;
    }
    Some(())
}
