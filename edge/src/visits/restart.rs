//! File in which a clean stop hands its memory to the next start: visits, the readers of midnight, and the ids of posts.
//!
//! Invariant: the file exists only while no edge runs. So a crash never brings back an old state, and a running edge deletes salts in time.

use super::Visits;
use crate::event::visitor::{Visitors, write_private};
use crate::post::retries::Retries;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};
use tidemark_model::cluster::quota::fair_tables::{FairTable, FairTables};
use tidemark_model::data::time::Clock;
use tidemark_model::data::web::visits::{Packer, Unpacker};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const FILE: &str = "visits";
/// Seed of the checksum, so that a file of another format is unreadable.
const VERSION: u64 = 3;

pub(crate) struct ReaderMemory {
    pub(crate) folder: PathBuf,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) visitors: Arc<Visitors>,
    pub(crate) visits: Arc<Visits>,
    pub(crate) retries: Arc<Retries>,
}

impl ReaderMemory {
    pub(crate) fn save(&self) {
        let mut out = Packer::default();
        out.signed(self.clock.now().as_unix_ms());
        self.visitors.save(&mut out);
        self.retries.save(&mut out);
        // The place of the key for texts stays empty, because the key has a file of its own.
        out.bytes(&[]);
        save_tables(&self.visits.lock(), &mut out, |visits, out| visits.save(out));
        let packed = out.finish();
        let file = self.folder.join(FILE);
        if let Err(error) = write_private(&file, &[&checksum(&packed), &packed]) {
            tracing::warn!(file = %file.display(), %error, "cannot store visits: the restart splits them");
        }
    }

    pub(crate) fn restore(&self) {
        let file = self.folder.join(FILE);
        let unpacked = fs::read(&file).map(|bytes| self.unpack(&bytes));
        // A file with a key may have its only copy, so the key is stored before the file is deleted.
        self.visits.texts.keep_key(&self.folder);
        let restored = unpacked.and_then(|unpacked| {
            fs::remove_file(&file)?;
            unpacked.ok_or_else(|| io::Error::from(io::ErrorKind::InvalidData))
        });
        if let Err(error) = restored
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(file = %file.display(), %error, "cannot read visits: the restart splits them");
        }
    }

    fn unpack(&self, bytes: &[u8]) -> Option<()> {
        let (_, packed) = bytes.split_first_chunk::<8>().filter(|(sum, packed)| **sum == checksum(packed))?;
        let mut input = Unpacker::new(packed);
        let saved_ms = input.signed()?;
        self.visitors.restore(&mut input)?;
        self.retries.restore(&mut input)?;
        self.visits.texts.restore(&mut input)?;
        restore_tables(&mut self.visits.lock(), &mut input, |visits, input| visits.restore(input, saved_ms))
    }
}

pub(super) fn checksum(packed: &[u8]) -> [u8; 8] {
    xxh3_64_with_seed(packed, VERSION).to_le_bytes()
}

/// Writes the table of each site.
pub(crate) fn save_tables<T: FairTable>(
    tables: &FairTables<T>,
    out: &mut Packer,
    save: impl Fn(&T, &mut Packer),
) {
    for (site, table) in tables.iter().filter(|(_, table)| table.size() > 0) {
        out.flag(true);
        out.bytes(site.as_bytes());
        save(table, out);
    }
    out.flag(false);
}

pub(crate) fn restore_tables<T: FairTable>(
    tables: &mut FairTables<T>,
    input: &mut Unpacker<'_>,
    restore: impl Fn(&mut T, &mut Unpacker<'_>) -> Option<()>,
) -> Option<()> {
    while input.flag()? {
        let site = str::from_utf8(input.bytes()?).ok()?;
        tables.update(site, |table| restore(table, input))?;
    }
    Some(())
}
