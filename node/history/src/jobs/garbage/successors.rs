//! Reads the files that have taken the place of garbage, before that is deleted: it may have the only intact copy of their events.
//!
//! After a merge of commits or an expiry, these are all files of the day. But if a visitor of one site was forgotten, reading a whole month
//! of 3,000 sites would take hours. So where a day has many sites, an old part calls only for the parts of its own sites.

use super::{GarbageError, days_in};
use crate::catalog::part::{SiteHash, have_many_sites, is_part};
use crate::catalog::{DayForm, DayRecord, History};
use crate::day::DayStart;
use crate::format::cold::ColdFooter;
use crate::jobs::files::ObjectError;
use crate::jobs::files::segment_store::SegmentStore;
use crate::store::ObjectInfo;
use crate::store::paths::ObjectPath;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// A cold table ends with the length of its footer and a magic number, of four bytes each.
const TRAILER_BYTES: u64 = 8;

/// Sites of old parts by path; `None` if a part is unreadable. The days of a month share their parts.
type OldSites = BTreeMap<String, Option<Vec<u64>>>;

/// Returns the first damage of each day that has some.
pub(super) async fn check_successors(
    store: &SegmentStore,
    garbage: &[&ObjectInfo],
    history: &History,
) -> Result<BTreeMap<DayStart, String>, GarbageError> {
    let mut by_day: BTreeMap<DayStart, Vec<&ObjectInfo>> = BTreeMap::new();
    for &object in garbage {
        let Some(range) = days_in(object) else { continue };
        for day in std::iter::successors(Some(*range.start()), |day| day.next())
            .take_while(|day| range.contains(day))
        {
            by_day.entry(day).or_default().push(object);
        }
    }
    let mut old_sites = OldSites::new();
    let mut faults: BTreeMap<String, Option<String>> = BTreeMap::new();
    let mut damage = BTreeMap::new();
    for (day, objects) in by_day {
        let Some(record) = history.day(day).and_then(|day| day.record()) else { continue };
        let successors = find_successors(store, record, &objects, &mut old_sites).await;
        for segment in successors.unwrap_or_else(|| record.segments().collect()) {
            if !faults.contains_key(&segment.path) {
                let fault = match store.check_all(vec![segment.clone()]).await {
                    Ok(()) => None,
                    Err(ObjectError::Store(error)) => return Err(error.into()),
                    Err(error) => Some(error.to_string()),
                };
                faults.insert(segment.path.clone(), fault);
            }
            if let Some(fault) = &faults[&segment.path] {
                damage.entry(day).or_insert_with(|| fault.clone());
            }
        }
    }
    Ok(damage)
}

/// Returns `None` if any file of the day may have events of these objects.
async fn find_successors<'a>(
    store: &SegmentStore,
    record: &'a DayRecord,
    objects: &[&ObjectInfo],
    old_sites: &mut OldSites,
) -> Option<Vec<&'a v1::Segment>> {
    let parts = Some(record.form.cold_tables()).filter(|parts| have_many_sites(parts))?;
    let mut old_parts = Vec::new();
    let mut has_old_tables = false;
    for &object in objects {
        match (object.path.parse().ok()?, &record.form) {
            (ObjectPath::ColdDay(_) | ObjectPath::ColdMonth(_), _) => old_parts.push(object),
            (ObjectPath::Raw(_) | ObjectPath::DayTable(_), DayForm::Compacted { .. }) => {
                has_old_tables = true
            }
            (ObjectPath::Coverage { .. }, _) => {}
            _ => return None,
        }
    }
    let mut sites: BTreeSet<u64> = BTreeSet::new();
    for part in old_parts {
        if !old_sites.contains_key(&part.path) {
            old_sites.insert(part.path.clone(), read_sites(store, part).await);
        }
        sites.extend(old_sites[&part.path].as_ref()?);
    }
    let parts = parts
        .iter()
        .filter(|part| !is_part(part) || part.site_hashes.iter().any(|site| sites.contains(site)));
    // A table that is still as it was flushed has replaced no other.
    let tables = record
        .segments()
        .filter(|table| has_old_tables && matches!(table.path.parse(), Ok(ObjectPath::DayTable(_))));
    Some(parts.chain(tables).chain(record.coverage()).collect())
}

/// Reads the footer of a cold table that no record describes any longer.
async fn read_sites(store: &SegmentStore, part: &ObjectInfo) -> Option<Vec<u64>> {
    let size_bytes = part.size_bytes;
    let trailer = store.range(&part.path, size_bytes.checked_sub(TRAILER_BYTES)?..size_bytes).await.ok()?;
    let footer_bytes = u64::from(u32::from_le_bytes(*trailer.first_chunk()?)) + TRAILER_BYTES;
    let tail = store.range(&part.path, size_bytes.checked_sub(footer_bytes)?..size_bytes).await.ok()?;
    let entry =
        v1::Segment { size_bytes, footer_bytes, footer_checksum: xxh3_64(&tail), ..v1::Segment::default() };
    let footer = ColdFooter::parse(&entry, &tail, store.shards).ok()?;
    Some(footer.sites().map(|site| SiteHash::new(site).0).collect())
}
