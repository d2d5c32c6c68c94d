//! Migration: a day of rows gets cold tables when its raw events expire.
//!
//! Owns: the days that can be migrated, and their replacement.
//! Does not own: the cold tables (`compact::cold_day`), their way into a month (`months`).
//!
//! Version 0.1.0 and rebuilds write rows. If the raw events of such a day do not have exactly what its receipts have counted, or a site has rows with
//! two schemas, the day keeps its rows, so that its numbers stay.
//!
//! Invariant: each day is a replacement of its own. An interrupted migration goes on with the next day.

use super::recount::raw_inputs;
use crate::catalog::{DayRows, History};
use crate::day::DayStart;
use crate::jobs::compact::cold_day::ColdSource;
use crate::jobs::compact::day::by_schema;
use crate::jobs::compact::replace::ReplaceAttempt;
use crate::jobs::compact::{CompactError, Compactor};
use crate::jobs::files::inputs::{InputGroup, RollupInput};
use std::collections::BTreeMap;
use tidemark_proto::v1;

impl Compactor {
    /// Replaces the rows and raw events of a day by cold tables. Returns false if another writer has replaced the day meanwhile.
    pub(crate) async fn migrate(&self, history: &History, day: DayStart) -> Result<bool, CompactError> {
        let Some(replacement) = history.day(day).and_then(|day| day.replacement()) else { return Ok(true) };
        let record = &replacement.day;
        if record.days.is_empty() || record.buckets.iter().any(|bucket| bucket.raw.is_empty()) {
            return Ok(true);
        }
        let cold = match self.cold_of_rows(day, record).await {
            Ok(cold) => cold,
            Err(_) if self.is_outdated(history, day).await => return Ok(false),
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, %day, "a day keeps its rows");
                return Ok(true);
            }
            Err(error) => return Err(error),
        };
        let mut migrated = v1::ReplacedDay {
            five_minutes: Vec::new(),
            days: Vec::new(),
            cold,
            dimension_values: self.loader.limit,
            local_midnights: DayRows::new(day, &self.settings.calendars).to_record(),
            ..record.clone()
        };
        for bucket in &mut migrated.buckets {
            bucket.raw.clear();
        }
        let attempt = self.replace(history, &self.replacement("migration", vec![migrated])).await?;
        let ReplaceAttempt::Done(record) = attempt else { return Ok(false) };
        tracing::info!(%day, number = record.number(), "migrated a day of rows");
        Ok(true)
    }

    async fn cold_of_rows(
        &self,
        day: DayStart,
        record: &v1::ReplacedDay,
    ) -> Result<Vec<v1::Segment>, CompactError> {
        let of_days = record.five_minutes.is_empty();
        let mut inputs = Vec::new();
        for segment in if of_days { &record.days } else { &record.five_minutes } {
            inputs.push(RollupInput::whole(
                self.loader.segment_store.footer(segment).await?,
                segment,
                of_days,
            ));
        }
        // The flushes of a compacted day share tables.
        let raw = record.buckets.iter().flat_map(|bucket| &bucket.raw);
        let raw: BTreeMap<&str, &v1::Segment> = raw.map(|segment| (segment.path.as_str(), segment)).collect();
        let source = |queried: InputGroup| ColdSource {
            queried: InputGroup { raw: raw_inputs(record), ..queried },
            raw: raw.values().map(|&segment| segment.clone()).collect(),
        };
        let sources: Vec<ColdSource> = by_schema(inputs).into_iter().map(source).collect();
        self.cold_day(day, &sources).await
    }
}
