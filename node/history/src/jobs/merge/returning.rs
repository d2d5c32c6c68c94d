//! Recognizes sites that count returning visitors. Without their hashes, the visitors of a week would change.

use crate::format::cold::ColdFooter;
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_files::{ColdFile, ColdKind};
use crate::jobs::files::segment_store::SegmentStore;
use foldhash::fast::RandomState;
use std::collections::HashMap;
use std::time::Duration;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work;

/// Longest life of a hash with a daily salt: its day, and four hours for the readers at midnight.
const DAILY_HASH_LIFE: Duration = Duration::from_secs(28 * 3600);

/// Number of events whose visitors are followed. Of a larger site, a sample of the visitors is.
const SAMPLE_EVENTS: u64 = 1_000_000;

/// Tables around a batch.
pub(super) struct ReturningVisitors<'a> {
    months: Vec<ColdFooter>,
    later_days: Vec<ColdFile<'a>>,
}

impl<'a> ReturningVisitors<'a> {
    /// Opens the tables around a batch. Leaves out damaged ones.
    pub(super) async fn open(store: &'a SegmentStore, nearby: &[v1::Segment]) -> Result<Self, ObjectError> {
        let mut tables = Self { months: Vec::new(), later_days: Vec::new() };
        for segment in nearby {
            match (ColdFile::open(store, segment).await, ColdKind::of(segment)) {
                (Ok(file), Some(ColdKind::Day { .. })) => tables.later_days.push(file),
                (Ok(file), _) => tables.months.push(file.footer),
                (Err(error), _) if error.is_damage() => {}
                (Err(error), _) => return Err(error),
            }
        }
        Ok(tables)
    }

    /// Returns whether a nearby month has kept the hashes of a site, or a hash of these or later days outlives a daily salt.
    pub(super) async fn are_in(
        &mut self,
        site: &str,
        days: &mut [ColdFile<'a>],
    ) -> Result<bool, ObjectError> {
        if self.months.iter().any(|month| month.has_hashes(site)) {
            return Ok(true);
        }
        let files: Vec<&mut ColdFile<'a>> = days.iter_mut().chain(&mut self.later_days).collect();
        let events: u64 = files.iter().map(|file| file.footer.count_events(Some(site))).sum();
        let one_in = events / SAMPLE_EVENTS + 1;
        let mut lives: HashMap<u64, (BucketStart, BucketStart), RandomState> = HashMap::default();
        for file in files {
            let Some(mut section) = file.section(site).await? else { continue };
            let follow = move || {
                for position in 0..section.heads().len() {
                    for (hash, first, last) in
                        section.visits(position)?.into_iter().filter(|(hash, ..)| hash % one_in == 0)
                    {
                        let life = lives.entry(hash).or_insert((first, last));
                        *life = (life.0.min(first), life.1.max(last));
                        if life.1.time().since(life.0.time()) > DAILY_HASH_LIFE {
                            return Ok(None);
                        }
                    }
                }
                Ok::<_, ObjectError>(Some(lives))
            };
            let Some(all_short) = work::run_on_own_thread(follow).await? else { return Ok(true) };
            lives = all_short;
        }
        Ok(false)
    }
}
