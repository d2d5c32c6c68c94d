//! Days that another region copies as files, because their blocks are gone with their raw events.
//!
//! Invariants:
//! * A store adopts only days of which it has nothing, because files cannot be merged by identity.
//! * Days that share a file are adopted together or not at all. A month that had the events of a day in two files would count them twice.

use crate::catalog::part::SiteHash;
use crate::catalog::{DayForm, DayHistory, DayRecord, History};
use crate::day::DayStart;
use crate::format::cold::{ColdWriter, Layout};
use crate::format::{EncodedSegment, SegmentError};
use crate::jobs::files::ObjectError;
use crate::jobs::files::cold_files::ColdFile;
use crate::jobs::frozen::copy_sites;
use crate::jobs::steps::replace::{ReplaceAttempt, replace};
use crate::jobs::{JobContext, JobError};
use crate::retention::{GARBAGE_AFTER, Retention};
use crate::store::paths::ObjectPath;
use crate::store::retry::retry;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::time::Duration;
use tidemark_model::cluster::region::SiteBindings;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::work;

/// Time before the end of its raw events from which a day is old. A day that expired while its blocks are pulled would stay incomplete.
const EXPIRY_MARGIN: Duration = Duration::from_secs(2 * 86_400);

/// Returns true if a region without this day copies its files.
pub fn is_old(day: &DayHistory, retention: &Retention, now: EventTime) -> bool {
    let lacks_raw = day.record().is_some_and(|record| !record.has_all_raw_events());
    let expires_soon = day.start().end().plus(retention.raw) <= now.plus(EXPIRY_MARGIN);
    match day.form() {
        DayForm::Commits | DayForm::Expired => false,
        // A day of blocks without events has no cold table to copy.
        DayForm::Compacted { cold, .. } => lacks_raw || expires_soon && !cold.is_empty(),
        DayForm::Cold { .. } => true,
        DayForm::Rows { .. } => lacks_raw,
    }
}

/// Returns the records of all old days, as they are after their raw events have expired.
pub fn records(
    history: &History,
    bindings: &SiteBindings,
    retention: &Retention,
    now: EventTime,
) -> Vec<v1::ReplacedDay> {
    let old = history.all_days().filter(|day| is_old(day, retention, now));
    let bound: BTreeSet<u64> = bindings.iter().map(|(site, _)| SiteHash::new(site).0).collect();
    let mut messages = Vec::new();
    for mut record in old.filter_map(|day| day.record().cloned()) {
        record.drop_raw_events();
        let sites = record.sites().into_iter().flatten().filter(|site| !bindings.is_bound(site));
        record.set_sites(sites.cloned().collect());
        // The entry of a part names its sites.
        record.form.map_segments(|part| {
            let site_hashes = part.site_hashes.iter().copied().filter(|hash| !bound.contains(hash)).collect();
            Some(v1::Segment { site_hashes, ..part.clone() })
        });
        messages.push(record.encode());
    }
    messages
}

/// Returns the offered days that a store with this history may adopt. `is_wanted` excludes further ones.
pub fn adoptable(
    offered: Vec<v1::ReplacedDay>,
    history: &History,
    is_wanted: impl Fn(DayStart) -> bool,
) -> Vec<DayRecord> {
    let offered = offered.into_iter().filter_map(DayRecord::decode);
    let (mut absent, mut present): (Vec<_>, Vec<_>) =
        offered.partition(|record| history.day(record.start()).is_none());
    absent.retain(|record| is_wanted(record.start()));
    let mut taken = history.referenced_paths();
    loop {
        taken.extend(present.iter().flat_map(DayRecord::segments).map(|segment| segment.path.clone()));
        present = absent
            .extract_if(.., |record| record.segments().any(|segment| taken.contains(&segment.path)))
            .collect();
        if present.is_empty() {
            return absent;
        }
    }
}

/// Copies in this store, by path. `None` for a file that had bound sites only.
pub type CopiedSegments = BTreeMap<String, Option<v1::Segment>>;

/// Returns a file of an old day without bound sites, with its description; `None` if it has no other sites.
///
/// # Errors
/// If the file cannot be read, or is a table of single events although sites are bound.
pub async fn shared_segment(
    context: &JobContext,
    segment: &v1::Segment,
    bindings: &SiteBindings,
) -> Result<Option<(v1::Segment, Bytes)>, JobError> {
    let store = context.segments();
    let path = segment.path.parse::<ObjectPath>().ok().filter(|path| path.day().is_some());
    let unshared = |what: &str| {
        let error = SegmentError::Unreadable { path: segment.path.clone(), what: what.to_owned() };
        Err(ObjectError::from(error).into())
    };
    let encoded = match path {
        None => return unshared("it is not a file of a day"),
        Some(path) if bindings.is_empty() || matches!(path, ObjectPath::Coverage { .. }) => {
            return Ok(Some((segment.clone(), store.get(&segment.path).await?)));
        }
        Some(ObjectPath::ColdDay(_) | ObjectPath::ColdMonth(_)) => {
            unbound_cold(context, segment, bindings).await?
        }
        Some(ObjectPath::DayFiveMinutes(_) | ObjectPath::DayRows(_)) => {
            Some(copy_sites(context, segment, |site| !bindings.is_bound(site)).await?)
        }
        Some(_) => return unshared("it may have single events of bound sites"),
    };
    let Some(encoded) = encoded else { return Ok(None) };
    let v1::Segment { expires_with_day_s, first_bucket_s, last_bucket_s, ref site_hashes, .. } = *segment;
    let copy = v1::Segment {
        expires_with_day_s,
        site_hashes: site_hashes.clone(),
        first_bucket_s,
        last_bucket_s,
        ..encoded.to_segment(&segment.path)
    };
    Ok(Some((copy, encoded.bytes)))
}

async fn unbound_cold(
    context: &JobContext,
    segment: &v1::Segment,
    bindings: &SiteBindings,
) -> Result<Option<EncodedSegment>, JobError> {
    let mut file = ColdFile::open(context.segments(), segment).await?;
    let footer = file.footer.clone();
    let mut writer = ColdWriter::new(footer.schema(), context.settings.shards, Layout::PACKED)?;
    for site in footer.sites().filter(|site| !bindings.is_bound(site)) {
        let Some(mut section) = file.section(site).await? else { continue };
        let site = site.to_owned();
        let copy = move || {
            for position in 0..section.heads().len() {
                writer.push(&site, section.slice(position).map_err(ObjectError::from)?)?;
            }
            Ok::<_, JobError>(writer)
        };
        writer = work::run_on_own_thread(copy).await?;
    }
    let (encoded, buckets) = work::run_on_own_thread(move || writer.finish()).await?;
    Ok((!buckets.is_empty()).then_some(encoded))
}

/// Stores a file of another region under its path.
///
/// # Errors
/// If the bytes are not those of the description, or cannot be stored.
pub async fn put_copy(context: &JobContext, segment: &v1::Segment, bytes: Bytes) -> Result<(), JobError> {
    let is_of_day = segment.path.parse::<ObjectPath>().is_ok_and(|path| path.day().is_some());
    if !is_of_day || xxhash_rust::xxh3::xxh3_64(&bytes) != segment.checksum {
        let what = "its copy from another region does not match its checksum".to_owned();
        return Err(ObjectError::from(SegmentError::Damaged { path: segment.path.clone(), what }).into());
    }
    Ok(context.segments().put(&segment.path, bytes).await?)
}

/// Brings `copied` in line with the store: adds the files of these days that an earlier run has copied, and removes those that are gone.
/// Writes old copies again, because garbage collection deletes them until a record names them.
///
/// # Errors
/// If the store does not answer.
pub async fn renew_copies(
    context: &JobContext,
    days: &[DayRecord],
    copied: &mut CopiedSegments,
) -> Result<(), JobError> {
    let store = context.segments();
    let offered: BTreeMap<&str, &v1::Segment> =
        days.iter().flat_map(DayRecord::segments).map(|segment| (segment.path.as_str(), segment)).collect();
    let folders: BTreeSet<&str> = offered.keys().filter_map(|path| path.split('/').next()).collect();
    let mut earlier = std::mem::take(copied);
    copied.extend(earlier.extract_if(.., |path, copy| copy.is_none() && offered.contains_key(path.as_str())));
    for folder in folders {
        for object in retry(&store.retry(folder), pending(), || store.store.list(folder)).await? {
            let Some(&original) = offered.get(object.path.as_str()) else { continue };
            let copy = earlier.remove(&object.path).flatten().unwrap_or_else(|| original.clone());
            if copy.size_bytes != object.size_bytes {
                continue;
            }
            if context.clock.now().since(object.modified) > GARBAGE_AFTER / 2 {
                store.put(&object.path, store.get(&object.path).await?).await?;
            }
            copied.insert(object.path, Some(copy));
        }
    }
    Ok(())
}

/// Makes days part of history that were [adoptable] in `then`, and whose files are all in `copied`.
///
/// # Errors
/// [`JobError::Busy`] if the store has received any of these days meanwhile, or lacks a file.
pub fn adopt<'a>(
    context: &'a JobContext,
    then: &'a History,
    mut days: Vec<DayRecord>,
    copied: &'a CopiedSegments,
) -> BoxFuture<'a, Result<(), JobError>> {
    Box::pin(async move {
        if !days.iter().flat_map(DayRecord::segments).all(|segment| copied.contains_key(&segment.path)) {
            return Err(JobError::Busy);
        }
        for day in &mut days {
            day.form.map_segments(|segment| copied[&segment.path].clone());
        }
        match replace(context, then, "region", &days).await? {
            ReplaceAttempt::Done(_) => Ok(()),
            ReplaceAttempt::Raced => Err(JobError::Busy),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::replacement::ReplacementRecord;

    fn day(number: u32, months: &[u32]) -> v1::ReplacedDay {
        let file = |n: &u32| v1::Segment {
            path: format!("months/1970-01-31/a-0000000000000001-{n}.cold"),
            ..v1::Segment::default()
        };
        v1::ReplacedDay {
            day_start_s: number * 86_400,
            cold: months.iter().map(file).collect(),
            format: crate::format::STORE_FORMAT,
            ..v1::ReplacedDay::default()
        }
    }

    fn adoptable(
        offered: Vec<v1::ReplacedDay>,
        history: &History,
        is_wanted: fn(DayStart) -> bool,
    ) -> Vec<v1::ReplacedDay> {
        super::adoptable(offered, history, is_wanted).iter().map(DayRecord::encode).collect()
    }

    #[test]
    fn a_day_is_not_adopted_if_files_connect_it_with_a_day_that_the_store_has() {
        let own = v1::Replacement {
            shard_count: 1,
            writer: "b".into(),
            days: vec![day(1, &[9])],
            ..v1::Replacement::default()
        };
        let history = History::default().with_replacement(&ReplacementRecord::new(1, own).unwrap());
        let offered =
            vec![day(1, &[1]), day(2, &[1, 2]), day(3, &[2]), day(4, &[3]), day(5, &[9]), day(6, &[3])];
        assert_eq!(adoptable(offered.clone(), &history, |_| true), [day(4, &[3]), day(6, &[3])]);
        assert_eq!(adoptable(offered.clone(), &History::default(), |_| true), offered);
        assert_eq!(adoptable(offered, &history, |day| day.as_unix_seconds() > 4 * 86_400), [day(6, &[3])]);
    }
}
