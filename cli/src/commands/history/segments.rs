//! `tidemark segments`: lists the objects with committed data, for other programs.
//!
//! A store also has Parquet files that do not count: replaced segments, and segments of interrupted flushes, stay for a day. This command
//! prints only valid segments, which have each block exactly once.

mod local_rows;

use super::{BucketRange, open};
use crate::output;
use crate::settings::history::StoreSettings;
use crate::settings::{ConfigFileOption, values};
use clap::{Args, ValueEnum};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::catalog::{DayForm, DayHistory, History};
use tidemark_history::day::DayStart;
use tidemark_history::format::table::is_table;
use tidemark_history::jobs::{self, JobContext, JobSettings};
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::BucketStart;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;

/// Tables that are converted to rows at once. Each may take some hundred megabytes.
const CONVERSIONS: usize = 3;

/// Options of `tidemark segments`.
#[derive(Clone, Debug, Args)]
pub(crate) struct SegmentsOptions {
    #[command(flatten)]
    range: BucketRange,

    /// Number of shards of the cluster [default: that of the store]
    #[arg(long, value_name = "COUNT", value_parser = values::shard_count)]
    shards: Option<ShardCount>,

    /// Kind of segments: five-minute rows, daily rows, or raw events
    ///
    /// Segments of compacted days contain whole days: filter them by time. Only compacted days have daily rows. Rows are computed from the events,
    /// and kept for a day in the temporary folder of this machine (TMPDIR).
    #[arg(long, value_name = "KIND", value_enum, default_value_t = SegmentKind::FiveMinutes)]
    kind: SegmentKind,

    /// Write computed rows into the store, so that other users and machines can read them
    ///
    /// The store keeps them for a day. Without this flag, read access to the store is enough.
    #[arg(long)]
    write: bool,

    #[command(flatten)]
    sources: ConfigFileOption,

    #[command(flatten)]
    store: StoreSettings,
}

/// Kind of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SegmentKind {
    /// Five-minute rows.
    #[value(name = "5m")]
    FiveMinutes,
    /// Daily rows.
    #[value(name = "1d")]
    Days,
    /// Tables of events.
    #[value(name = "raw")]
    Raw,
}

/// Prints the segments, one path per line.
pub(crate) async fn run(options: &SegmentsOptions) -> anyhow::Result<()> {
    let (from, to) = options.range.buckets()?;
    let (store, catalog, shards) = open(&options.store, options.shards).await?;
    let history = catalog.current();
    for damage in history.damaged() {
        eprintln!("warning: {damage}");
    }
    for day in
        history.all_days().filter(|day| day.expired_buckets().any(|bucket| (from..to).contains(&bucket)))
    {
        output::note(&format!("warning: {} is no longer kept", day.start()));
    }
    let root = match options.store.location() {
        StoreLocation::Folder(folder) => format!("{}/", folder.display()),
        StoreLocation::Memory => String::new(),
        location => format!("{location}/"),
    };
    let settings = JobSettings::new(shards, NodeId::new("segments")?, 0);
    let mut context = JobContext::new(store, catalog, settings, Arc::new(SystemClock));
    let mut stored_paths = BTreeSet::new();
    let mut stored = segments(&history, options.kind, from, to);
    // The commits of a compacted day share tables.
    stored.retain(|(_, segment)| stored_paths.insert(&segment.path));
    let days =
        history.all_days().filter(|day| from.time() < day.start().end() && day.start().time() < to.time());
    let days: Vec<_> = days.collect();
    let computes_rows = match options.kind {
        SegmentKind::FiveMinutes => stored.iter().any(|(_, segment)| is_table(segment)),
        SegmentKind::Days => {
            days.iter().any(|day| matches!(day.form(), DayForm::Compacted { .. } | DayForm::Cold { .. }))
        }
        SegmentKind::Raw => false,
    };
    let mut computed_root = root.clone();
    if computes_rows && !options.write {
        let folder = local_rows::prepare(&std::env::temp_dir())?;
        computed_root = format!("{}/", folder.display());
        context = context.exporting_to(Store::open(&StoreLocation::Folder(folder))?);
    }
    let context = &context;
    let segments: Vec<Vec<v1::Segment>> = match options.kind {
        SegmentKind::FiveMinutes => {
            let rows = stored.into_iter().map(|(day, segment)| jobs::five_minute_rows(context, day, segment));
            stream::iter(rows).buffered(CONVERSIONS).try_collect().await?
        }
        SegmentKind::Days => {
            let rows =
                days.into_iter().filter(|day| has_daily_rows(day)).map(|day| jobs::rows_of_day(context, day));
            stream::iter(rows).buffered(CONVERSIONS).try_collect().await?
        }
        SegmentKind::Raw => vec![stored.into_iter().map(|(_, segment)| segment.clone()).collect()],
    };
    let mut paths = String::new();
    for v1::Segment { path, .. } in segments.iter().flatten() {
        let root = if stored_paths.contains(path) { &root } else { &computed_root };
        paths.push_str(&format!("{root}{path}\n"));
    }
    Ok(output::print(&paths)?)
}

/// Returns false while only the first hours of a day are merged. Warns of any events that its rows lack.
fn has_daily_rows(day: &DayHistory) -> bool {
    let Some(record) = day.record().filter(|_| day.commits().next().is_some()) else { return true };
    let is_late = |time_ms| time_ms >= day.start().end().as_unix_ms();
    let mut later = day.commits().filter(|commit| Some(commit.bucket()) > record.buckets().next_back());
    let has_rows = later.all(|commit| is_late(commit.message().committed_at_ms));
    let effect = if has_rows { "its rows lack some late events" } else { "it has no daily rows" };
    output::note(&format!("warning: {} is not fully compacted yet, so {effect}", day.start()));
    has_rows
}

/// Returns the stored segments of a kind.
fn segments(
    history: &History,
    kind: SegmentKind,
    from: BucketStart,
    to: BucketStart,
) -> Vec<(DayStart, &v1::Segment)> {
    let mut all = Vec::new();
    for day in history.all_days() {
        let mut segments: Vec<&v1::Segment> = Vec::new();
        let start = day.start();
        if start.end() <= from.time() || to.time() <= start.time() {
            continue;
        }
        let commits = day.commits().filter(|commit| (from..to).contains(&commit.bucket()));
        match kind {
            SegmentKind::FiveMinutes => {
                segments.extend(day.form().five_minutes());
                segments.extend(commits.filter_map(|commit| commit.queried()));
            }
            SegmentKind::Days => segments.extend(day.form().day_rows()),
            SegmentKind::Raw => {
                let buckets = start.buckets().filter(|bucket| (from..to).contains(bucket));
                segments.extend(buckets.filter_map(|bucket| day.record()?.raw_events(bucket)).flatten());
                segments.extend(commits.filter_map(|commit| commit.raw()));
            }
        }
        all.extend(segments.into_iter().map(|segment| (start, segment)));
    }
    all
}
