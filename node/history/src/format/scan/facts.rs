//! Reads the facts of stored rows: numbers of counted, late, duplicate and rejected events of a site.

use super::plan::{GroupPlan, row_ranges};
use super::verified_columns::VerifiedColumns;
use crate::format::parquet::column::{read_integers, read_texts};
use crate::format::parquet::page::NULL;
use crate::format::rows::layout::{ColumnKind, FactColumn};
use crate::format::rows::reasons::parse_reasons;
use crate::format::{FormatError, SegmentError};
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::dictionary::Dictionary;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::time::BucketStart;

pub(super) struct GroupFacts {
    /// Position of the site in the row group.
    pub(super) site: usize,
    pub(super) bucket: BucketStart,
    pub(super) shard: ShardId,
    pub(super) facts: SiteFacts,
}

pub(super) fn read(
    columns: &VerifiedColumns<'_>,
    group: &GroupPlan,
) -> Result<Vec<GroupFacts>, SegmentError> {
    let times = columns.times(group.group, &group.facts)?;
    let values = FactColumns::read(columns, group)?;
    let spans = group.facts.iter().flat_map(|span| span.rows.clone().map(|_| span.site));
    let mut group_facts = Vec::new();
    for (at, (site, bucket)) in spans.zip(times).enumerate() {
        if !columns.plan.selection.includes_time(bucket) {
            continue;
        }
        let (shard, facts) = values.row(at).map_err(|error| columns.unreadable(error))?;
        let shard = columns.plan.segment.head.shards.shard(shard);
        let shard = shard.ok_or_else(|| columns.unreadable("facts have an invalid shard".into()))?;
        group_facts.push(GroupFacts { site, bucket, shard, facts });
    }
    Ok(group_facts)
}

struct FactColumns {
    shard: Vec<Option<u64>>,
    counted: Vec<Option<u64>>,
    late: Vec<Option<u64>>,
    duplicate: Vec<Option<u64>>,
    newest: Vec<Option<u64>>,
    reasons: Vec<u32>,
    texts: Dictionary,
}

impl FactColumns {
    fn read(columns: &VerifiedColumns<'_>, group: &GroupPlan) -> Result<Self, SegmentError> {
        let wanted = row_ranges(&group.facts);
        let integers = |fact: FactColumn, width: usize| {
            let chunk = columns.chunk(group.group, ColumnKind::Fact(fact))?;
            let mut values = Vec::new();
            let outcome = read_integers(&chunk, width, &wanted, |value| values.push(value));
            outcome.map(|()| values).map_err(|error| columns.unreadable(error))
        };
        let mut texts = Dictionary::default();
        let chunk = columns.chunk(group.group, ColumnKind::Fact(FactColumn::Reasons))?;
        let reasons = read_texts(&chunk, &wanted, &mut texts, NULL);
        Ok(Self {
            shard: integers(FactColumn::Shard, 4)?,
            counted: integers(FactColumn::Counted, 8)?,
            late: integers(FactColumn::Late, 8)?,
            duplicate: integers(FactColumn::Duplicate, 8)?,
            newest: integers(FactColumn::Newest, 8)?,
            reasons: reasons.map_err(|error| columns.unreadable(error))?,
            texts,
        })
    }

    /// Returns the shard and the facts at a position.
    fn row(&self, at: usize) -> Result<(u32, SiteFacts), FormatError> {
        let get = |column: &[Option<u64>]| column.get(at).copied().flatten().ok_or("facts lack a number");
        let reasons = match *self.reasons.get(at).ok_or("facts end early")? {
            NULL => "",
            text => self.texts.get(text),
        };
        let facts = SiteFacts {
            counted: get(&self.counted)?,
            late: get(&self.late)?,
            newest_event_ms: self.newest.get(at).copied().flatten().map(|time| time as i64),
            rejected: parse_reasons(reasons)
                .ok_or_else(|| format!("{reasons:?} is not a list of reasons"))?,
            duplicate: get(&self.duplicate)?,
        };
        let shard = u32::try_from(get(&self.shard)?).map_err(|_| "facts have an invalid shard")?;
        Ok((shard, facts))
    }
}
