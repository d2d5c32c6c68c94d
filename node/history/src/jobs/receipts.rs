//! Receipts: accounts of the events of each site and bucket.

use crate::catalog::{Catalog, DayForm, DayHistory, History};
use crate::day::DayStart;
use crate::format::cold::ColdRequest;
use crate::format::scan::Selection;
use crate::jobs::JobError;
use crate::jobs::files::ObjectError;
use crate::jobs::files::segment_store::SegmentStore;
use crate::store::Store;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;

/// Segments read at once.
const PARALLEL: usize = 8;

/// Account of a site's events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// Numbers of counted, late, duplicate and rejected events.
    pub facts: SiteFacts,
    /// True if the receipt covers the whole day that begins with the bucket, because facts by bucket are no longer kept.
    pub of_day: bool,
}

/// Receipts by bucket and site.
pub type Receipts = BTreeMap<(BucketStart, String), Receipt>;

/// Reads the receipts of a site, or of all sites if none is given, for committed buckets from `from` up to but not
/// including `to`. A day with only rows of days has one receipt per site, under its first bucket. The
/// result includes it if the range touches the day.
///
/// # Errors
/// If a segment cannot be read.
pub async fn receipts(
    store: &Store,
    catalog: &Catalog,
    shards: ShardCount,
    site: Option<&str>,
    (from, to): (BucketStart, BucketStart),
) -> Result<Receipts, JobError> {
    let segment_store = SegmentStore::new(store.clone(), shards, u64::from(from.as_unix_seconds()));
    let history = catalog.current();
    let days = history.all_days();
    let days = days.filter(|day| day.start().time() < to.time() && day.start().end() > from.time());
    let wanted: Vec<(v1::Segment, bool)> = days.flat_map(|day| segments(day, from, to)).collect();
    let reads = stream::iter(wanted).map(|(segment, of_day)| {
        let segment_store = &segment_store;
        async move {
            let footer = segment_store.footer(&segment).await?;
            let everything = Selection::everything(footer.schema());
            let (from, to) = if of_day { (everything.from, everything.to) } else { (from, to) };
            let sites = site.map(|site| footer.spellings(site));
            let selection = Selection { sites, rows: false, from, to, ..everything };
            Ok::<_, ObjectError>((segment_store.rows(&footer, &selection).await?, of_day))
        }
    });
    let mut reads = reads.buffer_unordered(PARALLEL);
    let mut receipts = Receipts::new();
    while let Some((rows, of_day)) = reads.try_next().await? {
        add(&mut receipts, &rows, of_day);
    }
    for (segment, days) in cold_tables(&history) {
        let buckets = days.iter().flat_map(|day| day.buckets()).filter(|bucket| (from..to).contains(bucket));
        let request = ColdRequest::of_facts(site, buckets);
        if request.spans.is_empty() {
            continue;
        }
        let footer = segment_store.cold_footer(segment).await?;
        for frame in segment_store.cold_rows(&footer, request).await?.frames {
            for (site, facts) in frame.sites().filter_map(|site| Some((site, frame.facts(site)?))) {
                receipts.entry((frame.start(), site_name(site).into_owned())).or_default().facts.merge(facts);
            }
        }
    }
    Ok(receipts)
}

/// Returns the cold tables of days without other segments, each with these days.
fn cold_tables(history: &History) -> impl Iterator<Item = (&v1::Segment, Vec<DayStart>)> {
    let mut tables: BTreeMap<&str, (&v1::Segment, Vec<DayStart>)> = BTreeMap::new();
    for day in history.all_days() {
        let DayForm::Cold { cold } = day.form() else { continue };
        for segment in cold {
            tables.entry(&segment.path).or_insert((segment, Vec::new())).1.push(day.start());
        }
    }
    tables.into_values()
}

/// Returns the segments with facts of these buckets, and whether the facts are those of whole days.
fn segments(day: &DayHistory, from: BucketStart, to: BucketStart) -> Vec<(v1::Segment, bool)> {
    let of_day = day.form().has_only_day_rows();
    let replaced = day.form().finest_segments().iter().map(|segment| (segment.clone(), of_day));
    let commits = day.commits().filter(|commit| from <= commit.bucket() && commit.bucket() < to);
    let open = commits.filter_map(|commit| Some((commit.queried()?.clone(), false)));
    replaced.chain(open).collect()
}

fn add(receipts: &mut Receipts, rows: &SegmentRows, of_day: bool) {
    for row in &rows.facts {
        let start =
            if of_day { BucketStart::containing(DayStart::of(row.bucket).time()) } else { row.bucket };
        let receipt =
            receipts.entry((start, site_name(&rows.sites[row.site as usize]).into_owned())).or_default();
        receipt.facts.merge(&row.facts);
        receipt.of_day |= of_day;
    }
}
