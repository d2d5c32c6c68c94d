//! Facts: numbers of counted, late, duplicate and rejected events of a site.
//!
//! Owns: reading them, and the text form of the rejections.
//! Does not own: rows (`read`).

use super::column::{read_integers, read_texts};
use super::error::{FormatError, SegmentError};
use super::layout::{ColumnKind, FactColumn};
use super::page::NULL;
use super::plan::{GroupPlan, row_ranges};
use super::verified_columns::VerifiedColumns;
use std::collections::BTreeMap;
use tidemark_model::data::dictionary::Dictionary;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::table::SiteFacts;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1::Reason;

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

/// Formats the number of rejected events by reason, sorted by name: `bad_url=3,too_late=1`. Returns `None` if there are
/// none.
pub(super) fn format_reasons(rejected: &BTreeMap<Reason, u64>) -> Option<String> {
    let mut parts: Vec<(String, u64)> =
        rejected.iter().map(|(reason, &events)| (reason.name(), events)).collect();
    parts.sort_unstable();
    let parts: Vec<String> = parts.iter().map(|(name, events)| format!("{name}={events}")).collect();
    (!parts.is_empty()).then(|| parts.join(","))
}

/// Parses the output of [`format_reasons`].
fn parse_reasons(text: &str) -> Option<BTreeMap<Reason, u64>> {
    let parts = text.split(',').filter(|part| !part.is_empty());
    let parts = parts.map(|part| {
        let (name, events) = part.split_once('=')?;
        let reason =
            Reason::ALL.into_iter().chain([Reason::Unspecified]).find(|reason| reason.name() == name)?;
        Some((reason, events.parse().ok()?))
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_spelled_by_name_and_read_back() {
        let rejected = BTreeMap::from([(Reason::TooLate, 1), (Reason::BadUrl, 3)]);
        let text = format_reasons(&rejected).unwrap();
        assert_eq!(text, "bad_url=3,too_late=1");
        assert_eq!(parse_reasons(&text), Some(rejected));
        assert_eq!(format_reasons(&BTreeMap::new()), None);
        for bad in ["bad_url", "bad_url=x", "no_reason=1", "bad_url=-1"] {
            assert_eq!(parse_reasons(bad), None, "{bad}");
        }
    }
}
