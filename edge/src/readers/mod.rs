//! Memory of an edge about readers: their visits, the ids of their posts, and some notes for the day.
//!
//! Each post changes this memory. The [`Changes`] go to the [log] with the blocks of their batch, and to the site's [second edge](crate::peers).
//! A copy of the whole memory has the same form.
//!
//! Invariant: changes can be applied in any order, and any number of times.

pub(crate) mod log;
pub(crate) mod notes;
pub(crate) mod old_files;
pub(crate) mod salts;

use crate::event::visitor::{RandomSource, VisitorMode};
use crate::post::retries::{CountedPost, Retries};
use crate::visits::Visits;
use crate::visits::budget::MemoryBudget;
use notes::{DayNotes, Note};
use salts::Salts;
use std::collections::BTreeSet;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::visits::{Packer, SavedVisit, Unpacker};

const SITE: u64 = 0;
const VISIT: u64 = 1;
const POST: u64 = 2;
const NOTE: u64 = 3;
/// Entries in each piece of a copy, which then has about a megabyte.
const ENTRIES_PER_PIECE: usize = 2_000;

pub(crate) struct ReaderMemory {
    pub(crate) visits: Visits,
    pub(crate) retries: Retries,
    pub(crate) notes: DayNotes,
    pub(crate) salts: Salts,
}

/// Packed changes of one site. The bytes of several can be joined.
pub(crate) struct Changes(Packer);

impl Changes {
    pub(crate) fn new(site: &str) -> Self {
        let mut out = Packer::with_capacity(512);
        out.number(SITE);
        out.bytes(site.as_bytes());
        Self(out)
    }

    pub(crate) fn add_visit(&mut self, visit: &SavedVisit) {
        self.0.number(VISIT);
        visit.pack(&mut self.0);
    }

    pub(crate) fn add_post(&mut self, post: &CountedPost) {
        self.0.number(POST);
        post.pack(&mut self.0);
    }

    pub(crate) fn add_note(&mut self, note: &Note) {
        self.0.number(NOTE);
        note.pack(&mut self.0);
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl ReaderMemory {
    pub(crate) fn new(mode: &VisitorMode, budget: MemoryBudget, entropy: &RandomSource) -> Self {
        let salts = Salts::new(entropy.clone());
        Self {
            visits: Visits::new(mode, salts.clone(), budget.visit_bytes),
            retries: Retries::new(budget.post_ids),
            notes: DayNotes::new(budget.notes),
            salts,
        }
    }

    /// Applies the changes of the sites that are wanted. Returns `None` at malformed bytes.
    pub(crate) fn apply(
        &self,
        changes: &[u8],
        now: EventTime,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Option<()> {
        let mut input = Unpacker::new(changes);
        let mut site = None;
        while let Some(tag) = input.number() {
            match tag {
                SITE => site = Some(str::from_utf8(input.bytes()?).ok()?).filter(|site| is_wanted(site)),
                VISIT => {
                    let visit = SavedVisit::unpack(&mut input)?;
                    if let Some(site) = site {
                        self.visits.merge(site, visit, now);
                    }
                }
                POST => {
                    let post = CountedPost::unpack(&mut input)?;
                    if let Some(site) = site {
                        self.retries.merge(site, post, now);
                    }
                }
                NOTE => {
                    let note = Note::unpack(&mut input)?;
                    if let Some(site) = site {
                        self.notes.merge(site, note);
                    }
                }
                _ => return None,
            }
        }
        Some(())
    }

    /// Returns the sites of which anything is remembered.
    pub(crate) fn sites(&self) -> BTreeSet<String> {
        [self.visits.sites(), self.retries.sites(), self.notes.sites()].into_iter().flatten().collect()
    }

    /// Returns all that is remembered of a site, in pieces.
    pub(crate) fn copy(&self, site: &str) -> Vec<Changes> {
        let mut pieces = Vec::new();
        add_pieces(&mut pieces, site, &self.retries.counted(site), Changes::add_post);
        add_pieces(&mut pieces, site, &self.notes.all(site), Changes::add_note);
        add_pieces(&mut pieces, site, &self.visits.saved(site), Changes::add_visit);
        pieces
    }
}

fn add_pieces<T>(pieces: &mut Vec<Changes>, site: &str, entries: &[T], add: impl Fn(&mut Changes, &T)) {
    for entries in entries.chunks(ENTRIES_PER_PIECE) {
        let mut piece = Changes::new(site);
        for entry in entries {
            add(&mut piece, entry);
        }
        pieces.push(piece);
    }
}
