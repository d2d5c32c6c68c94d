//! Selects the segments that a query reads.
//!
//! The functions are pure.

mod day_fit;
pub(super) mod unrecorded;

use super::spans::{Span, overlap, span_of_day};
use day_fit::{DayFit, OtherDays, day_fit};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::part::{SiteHashes, is_part, time_range};
use tidemark_history::catalog::{DayForm, DayHistory, History};
use tidemark_history::day::DayStart;
use tidemark_history::format::table::is_table;
use tidemark_history::reader::{ScanRequest, ShardFilter};
use tidemark_model::data::blocks::hot_keys::pages_of;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::schema::{Aggregate, MORE_PREFIX};
use tidemark_model::data::time::{BucketStart, EventTime, Granularity};
use tidemark_model::data::web::canonical::has_site;
use tidemark_model::query::partial::{Gaps, ONLY_SUMS};
use tidemark_model::query::scan::ranges_of;
use tidemark_model::query::{Field, Predicate, Query};
use tidemark_proto::v1::{self, Cause};

/// Rows from which a file counts as large. A smaller one adds few URLs to a ranking.
pub(super) const LARGE_SEGMENT_ROWS: u64 = 16_384;
/// Most URLs that a request to a segment lists. The request of each day has 17 pages for each, and a longer list leaves out few rows.
const MAX_LISTED_URLS: usize = 2_000;

/// A segment, and the part of it that a query reads.
#[derive(Clone, Debug)]
pub(crate) struct SelectedSegment {
    pub(crate) segment: v1::Segment,
    pub(crate) day: DayStart,
    pub(crate) request: Arc<ScanRequest>,
    /// Dates of rows that follow another time zone.
    pub(crate) other_days: Option<Arc<OtherDays>>,
}

impl SelectedSegment {
    /// Moves rows of another time zone's days to the steps of their dates.
    pub(crate) fn place(&self, frames: Vec<Arc<Frame>>) -> Vec<Arc<Frame>> {
        let Some(days) = &self.other_days else { return frames };
        let place = |frame: Arc<Frame>| frame.with_starts(|site| days.start_of(site, frame.start()));
        frames.into_iter().flat_map(place).map(Arc::new).collect()
    }
}

/// A cold table, and the days that a query reads from it.
#[derive(Clone, Debug)]
pub(crate) struct SelectedCold {
    pub(crate) segment: v1::Segment,
    /// Ascending.
    pub(crate) days: Vec<DayStart>,
    /// Time that is read of it, as far as the query asks for that.
    pub(crate) times: Span,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct SelectedSegments {
    pub(crate) segments: Vec<SelectedSegment>,
    pub(crate) cold: Vec<SelectedCold>,
    /// Descriptions of missing data.
    pub(crate) gaps: Gaps,
    /// Days with rows of another time zone, by the end of the day in seconds since the Unix epoch.
    pub(crate) other_days: BTreeSet<(String, u32)>,
}

/// Returns the days that a query reads from cold tables or daily rows: those that fit its steps, and those without other segments. If five-minute rows
/// are gone, rows of another time zone's days have to do.
pub(crate) fn whole_days(query: &Query, history: &History) -> BTreeSet<DayStart> {
    let days = ranges_of(query).flat_map(|range| days_of(history, range));
    let whole = days.filter(|day| is_read_whole(query, day)).map(|day| day.start());
    whole.chain(days_beside(query, history)).collect()
}

fn is_read_whole(query: &Query, day: &DayHistory) -> bool {
    match day.form() {
        DayForm::Commits | DayForm::Expired => false,
        DayForm::Compacted { .. } => reads_parts(query, day),
        DayForm::Cold { .. } => true,
        form @ DayForm::Rows { days, .. } => match day_fit(query, &day.division()) {
            DayFit::Exact => !days.is_empty(),
            DayFit::OtherZone => form.has_only_day_rows(),
            DayFit::None => false,
        },
    }
}

/// Returns true if the parts of a compacted day answer in the place of its tables. All nodes must choose alike, so this does not depend on what
/// memory has.
fn reads_parts(query: &Query, day: &DayHistory) -> bool {
    let last_merged = day.record().and_then(|record| record.buckets().next_back());
    let needs_raw_events = query.dimension_names().any(|name| name.starts_with(MORE_PREFIX))
        || query.has_minute_steps()
        || query.active_from().is_some_and(|first| Some(first) <= last_merged);
    // The tables of a large day have all sites, and take far longer to decode. Those of a small one may still be in memory, and at the edge of
    // the range they let a read skip the other buckets.
    let cold = day.form().cold_tables();
    let is_large = cold.len() > 1 || cold.iter().any(|part| part.rows >= LARGE_SEGMENT_ROWS);
    let is_whole = ranges_of(query).any(|(from, to)| from <= day.start().time() && day.start().end() <= to);
    // Tables have all values of a dimension, which an unconverted cold table may lack, and give a funnel exact times.
    let lacks_values = !query.all_dimensions().is_empty() && !cold.iter().all(is_part);
    let is_funnel = query.columns.iter().any(|column| matches!(column.aggregate, Aggregate::Moments(_)));
    !needs_raw_events && !lacks_values && (is_large || is_whole && !is_funnel)
}

/// Returns the days before and after the ranges of a query that have rows for its dates. A day of another time zone can be in two UTC days.
fn days_beside(query: &Query, history: &History) -> Vec<DayStart> {
    let is_midnight = |limit: &EventTime| query.calendar.is_midnight(*limit);
    let beside = ranges_of(query).flat_map(|(from, to)| {
        let before = Some(from).filter(is_midnight).and_then(|from| DayStart::containing(from).previous());
        let last = DayStart::containing(EventTime::from_unix_ms(to.as_unix_ms() - 1));
        [before, Some(to).filter(is_midnight).and_then(|_| last.next())]
    });
    let is_outside =
        |day: &DayStart| ranges_of(query).all(|(from, to)| day.end() <= from || to <= day.time());
    let has_rows = |day: &DayStart| {
        history.day(*day).and_then(|day| other_days(query, day)).is_some_and(|other| {
            other
                .noons()
                .into_iter()
                .any(|noon| ranges_of(query).any(|(from, to)| (from..to).contains(&noon)))
        })
    };
    match query.granularity {
        Granularity::FiveMinutes | Granularity::Hour => Vec::new(),
        _ => beside.flatten().filter(is_outside).filter(has_rows).collect(),
    }
}

/// Returns the dates of a day that has only day rows, if these follow another time zone than the query.
fn other_days(query: &Query, day: &DayHistory) -> Option<OtherDays> {
    if day.form().has_only_day_rows() { OtherDays::of(query, day.division()) } else { None }
}

fn days_of(history: &History, (from, to): (EventTime, EventTime)) -> impl Iterator<Item = &Arc<DayHistory>> {
    let first = DayStart::containing(from);
    history.all_days().filter(move |day| first <= day.start() && day.start().time() < to)
}

/// Returns false if a commit has no events of the site, or of any site of a list. Without a name, all sites count.
pub(super) fn may_have_site(site: Option<&str>, commit: &v1::Commit) -> bool {
    site.is_none_or(|site| commit.sites.is_empty() || has_site(&commit.sites, site))
}

/// Selects the segments for the data of a span that memory does not have. `filter.in_memory` lists the buckets that memory has.
pub(crate) fn select_segments(
    query: &Query,
    span: &Span,
    history: &History,
    as_days: &BTreeSet<DayStart>,
    filter: &ShardFilter,
) -> SelectedSegments {
    let mut selected = SelectedSegments::default();
    let sites = SiteHashes::new(query.site.listed());
    let mut cold_positions: BTreeMap<&str, usize> = BTreeMap::new();
    let ranges: Vec<(EventTime, EventTime)> = ranges_of(query)
        .map(|(from, to)| (from.max(span.start), to.min(span.end)))
        .filter(|(from, to)| from < to)
        .collect();
    let whole = as_days.iter().copied().filter(|&day| overlap(&span_of_day(day), span));
    let in_ranges = ranges.iter().flat_map(|range| days_of(history, *range)).map(|day| day.start());
    let days: BTreeSet<DayStart> = in_ranges.chain(whole).collect();
    for day in days.iter().filter_map(|&day| history.day(day)) {
        for damage in history.damage_of(day.start()) {
            selected.gaps.note(Cause::Other, damage.to_string());
        }
        let is_asked =
            |bucket: BucketStart| ranges.iter().any(|(from, to)| (*from..*to).contains(&bucket.time()));
        if day.expired_buckets().any(is_asked) {
            selected.gaps.note(Cause::NotKept, format!("{} is no longer kept", day.start()));
        }
        let as_day = as_days.contains(&day.start());
        let cold = match day.form() {
            DayForm::Compacted { cold, .. } if as_day => Some(cold),
            DayForm::Cold { cold } => Some(cold),
            _ => None,
        };
        if let Some(cold) = cold {
            for segment in cold.iter().filter(|segment| sites.may_be_in(segment)) {
                let times = time_range(segment);
                if ranges.iter().any(|&(from, to)| overlap(&(from..to), &times)) {
                    let position = *cold_positions.entry(&segment.path).or_insert_with(|| {
                        let times = times.start.max(span.start)..times.end.min(span.end);
                        selected.cold.push(SelectedCold {
                            segment: segment.clone(),
                            days: Vec::new(),
                            times,
                        });
                        selected.cold.len() - 1
                    });
                    selected.cold[position].days.push(day.start());
                }
            }
            if day.open_buckets().next().is_none() {
                continue;
            }
        }
        let needed: Vec<BucketStart> = day.start().buckets().filter(|&bucket| is_asked(bucket)).collect();
        // A day beside the ranges is read as a whole.
        let day_start = BucketStart::containing(day.start().time());
        let first = needed.first().copied().unwrap_or(day_start);
        let end = needed.last().map_or(BucketStart::containing(day.start().end()), |last| last.next());
        // The pages of a long list of URLs take time, and often memory answers for the whole day.
        let request = LazyCell::new(|| Arc::new(scan_request(query, first, end)));
        let request = || Arc::clone(&request);
        if cold.is_none() {
            selected.add_replacement(query, day, &needed, &request, as_day, filter);
        }
        selected.add_commits(query, day, &needed, &request, filter);
    }
    if query.has_minute_steps() {
        selected.drop_days_without_times();
    } else if query.has_ad_hoc_names() {
        selected.note_days_of_sums();
    }
    selected
}

impl SelectedSegments {
    /// Restricts the requests to the segments. Segments of the same day keep sharing one request.
    pub(crate) fn narrow(&mut self, narrow: impl Fn(&mut ScanRequest)) {
        let mut last: Option<(Arc<ScanRequest>, Arc<ScanRequest>)> = None;
        for source in &mut self.segments {
            let narrowed = match &last {
                Some((before, narrowed)) if Arc::ptr_eq(before, &source.request) => Arc::clone(narrowed),
                _ => {
                    let mut request = ScanRequest::clone(&source.request);
                    narrow(&mut request);
                    Arc::new(request)
                }
            };
            let before = std::mem::replace(&mut source.request, Arc::clone(&narrowed));
            last = Some((before, narrowed));
        }
    }

    /// Notes the days whose segments have sums in place of events.
    fn note_days_of_sums(&mut self) {
        let days = self.segments.iter().filter(|file| !is_table(&file.segment)).map(|file| file.day);
        if let Some((first, last)) = days.clone().min().zip(days.max()) {
            self.gaps.note(Cause::NotKept, format!(
                "days from {first} to {last} (UTC) have {ONLY_SUMS}: ask for later days, or for names of the schema"
            ));
        }
    }

    /// Replaces all files but raw events by a gap.
    fn drop_days_without_times(&mut self) {
        let sums = self.segments.extract_if(.., |file| !is_table(&file.segment)).map(|file| file.day);
        let days: BTreeSet<DayStart> = self.cold.drain(..).flat_map(|file| file.days).chain(sums).collect();
        if let Some((first, last)) = days.first().zip(days.last()) {
            self.gaps.note(Cause::NotKept, format!(
                "{first} to {last} (UTC) has no raw events left for steps of a minute: ask for later days, or with granularity 5m"
            ));
        }
    }

    /// Adds the tables or rows that have replaced commits.
    fn add_replacement(
        &mut self,
        query: &Query,
        day: &DayHistory,
        needed: &[BucketStart],
        request: &dyn Fn() -> Arc<ScanRequest>,
        as_day: bool,
        filter: &ShardFilter,
    ) {
        let start = day.start();
        let mut replaced = needed.iter().filter(|&&bucket| day.bucket(bucket).replaced_by.is_some());
        let segments = match day.form() {
            DayForm::Commits | DayForm::Cold { .. } | DayForm::Expired => return,
            DayForm::Rows { days, .. } if as_day => days,
            form if form.has_only_day_rows() => {
                if replaced.next().is_some() {
                    let (cause, remedy) = remedy(query, start);
                    self.gaps.note(cause, format!("{start} is kept in days only: {remedy}"));
                }
                return;
            }
            DayForm::Compacted { tables: segments, .. } | DayForm::Rows { five_minutes: segments, .. } => {
                if replaced.all(|&bucket| is_in_memory(bucket, None, filter)) {
                    return;
                }
                segments
            }
        };
        let other_days = other_days(query, day).map(Arc::new);
        if let Some(other) = &other_days {
            let end_s = u32::try_from(start.end().as_unix_ms() / 1000).unwrap_or(u32::MAX);
            self.other_days.extend(other.timezones().map(|timezone| (timezone.clone(), end_s)));
        }
        let selected = |segment: &v1::Segment| SelectedSegment {
            segment: segment.clone(),
            day: start,
            request: with_hidden(request(), query, &time_range(segment)),
            other_days: other_days.clone(),
        };
        let is_needed = |segment: &&v1::Segment| {
            let times = time_range(segment);
            as_day
                || needed
                    .iter()
                    .any(|&bucket| times.contains(&bucket.time()) && !is_in_memory(bucket, None, filter))
        };
        self.segments.extend(segments.iter().filter(is_needed).map(selected));
    }

    fn add_commits(
        &mut self,
        query: &Query,
        day: &DayHistory,
        needed: &[BucketStart],
        request: &dyn Fn() -> Arc<ScanRequest>,
        filter: &ShardFilter,
    ) {
        for &bucket in needed {
            let selected = |segment| SelectedSegment {
                segment,
                day: day.start(),
                request: with_hidden(request(), query, &(bucket.time()..bucket.end())),
                other_days: None,
            };
            for commit in day.bucket(bucket).commits {
                let message = commit.message();
                let shards: Vec<ShardId> =
                    commit.shards().filter(|&shard| filter.shards.contains(shard)).collect();
                if may_have_site(query.site.listed(), message)
                    && !shards.is_empty()
                    && !is_in_memory(bucket, Some(&shards), filter)
                {
                    self.segments
                        .extend(commit.queried_for_each(query.site.listed()).into_iter().map(selected));
                }
            }
        }
    }
}

/// Returns the cause for which daily rows cannot answer for `day`, and a query for which they can.
fn remedy(query: &Query, day: DayStart) -> (Cause, &'static str) {
    let is_cut = query.versus_until().is_some()
        && query
            .versus_range()
            .is_some_and(|(from, to)| from <= day.time() && day.time() < to && to < day.end());
    if is_cut {
        (
            Cause::NotKept,
            "the day that is compared with it has not ended, so only a part of it counts; ask until a midnight before now",
        )
    } else {
        (Cause::WholeDaysOnly, "ask with granularity 1d, for whole days")
    }
}

/// Returns whether memory has a bucket of these shards, or of all shards of the query.
fn is_in_memory(bucket: BucketStart, shards: Option<&[ShardId]>, filter: &ShardFilter) -> bool {
    let Some(whole) = filter.in_memory.get(&bucket) else { return false };
    match shards {
        Some(shards) => shards.iter().all(|&shard| whole.contains(shard)),
        None => whole.is_superset(&filter.shards),
    }
}

/// Adds the fields that tell hidden events from the others, if a segment of these times can have any.
fn with_hidden(mut request: Arc<ScanRequest>, query: &Query, times: &Span) -> Arc<ScanRequest> {
    let times = times.start.max(request.from.time())..times.end.min(request.to.time());
    for hidden in query.corrections.hidden().iter().filter(|hidden| hidden.overlaps(&times)) {
        let request = Arc::make_mut(&mut request);
        let names =
            BTreeSet::from_iter(request.dimensions.iter().map(String::as_str).chain(hidden.dimensions()));
        request.dimensions = names.into_iter().map(str::to_owned).collect();
        request.with_urls |= hidden.filters.iter().any(|filter| filter.field == Field::Url);
    }
    request
}

/// Returns the request for each segment of a query.
fn scan_request(query: &Query, from: BucketStart, to: BucketStart) -> ScanRequest {
    let of_urls = || query.filters.iter().filter(|filter| filter.field == Field::Url);
    // Segments are sorted by URL, so only these two conditions select a part of them.
    let urls = of_urls().find_map(|filter| {
        let Predicate::In(urls) = &filter.predicate else { return None };
        (urls.len() <= MAX_LISTED_URLS).then(|| urls.iter().flat_map(|url| pages_of(url)).collect())
    });
    let url_prefix = of_urls().find_map(|filter| filter.predicate.common_prefix()).map(str::to_owned);
    ScanRequest {
        site: query.site.listed().map(str::to_owned),
        urls,
        url_prefix,
        from,
        to,
        dimensions: query.all_dimensions().into_iter().map(str::to_owned).collect(),
        measures: query.definitions().cloned().collect(),
        with_urls: query.group_by.contains(&Field::Url) || of_urls().next().is_some(),
        rows: true,
        facts: true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::spans::ALL_TIME;
    use tidemark_history::catalog::replacement::ReplacementRecord;
    use tidemark_history::store::paths::{DaySegment, ObjectPath};
    use tidemark_model::cluster::member::NodeId;
    use tidemark_model::data::schema::Schema;

    fn day(text: &str) -> DayStart {
        DayStart::containing(EventTime::parse_rfc3339(&format!("2015-05-{text}T00:00:00Z")).unwrap())
    }

    /// A compacted day with daily rows, and optionally five-minute rows.
    fn compacted(start: DayStart, with_five_minutes: bool) -> v1::ReplacedDay {
        let name = DaySegment { day: start, writer: NodeId::new("a").unwrap(), attempt: 1, n: 1 };
        let segment =
            |path: ObjectPath| v1::Segment { path: path.to_string(), rows: 1, ..v1::Segment::default() };
        let through = |bucket: BucketStart| v1::ReplacedBucket {
            bucket_start_s: bucket.as_unix_seconds(),
            through: 1,
            raw: vec![],
            committed_at_ms: 0,
        };
        v1::ReplacedDay {
            day_start_s: start.as_unix_seconds(),
            buckets: start.buckets().map(through).collect(),
            five_minutes: with_five_minutes
                .then(|| segment(ObjectPath::DayFiveMinutes(name.clone())))
                .into_iter()
                .collect(),
            days: vec![segment(ObjectPath::DayRows(name))],
            coverage: Some(segment(ObjectPath::Coverage { day: start, attempt: 1 })),
            ..v1::ReplacedDay::default()
        }
    }

    fn history(with_five_minutes: bool) -> History {
        let message = v1::Replacement {
            shard_count: 8,
            writer: "a".into(),
            days: ["09", "10", "16"].map(|text| compacted(day(text), with_five_minutes)).to_vec(),
            ..v1::Replacement::default()
        };
        History::default().with_replacement(&ReplacementRecord::new(1, message).unwrap())
    }

    /// Compares two days by day with the same days a week ago, the 9th and the 10th, at this time of the 17th.
    fn query(time: &str) -> Query {
        let wire = v1::Query {
            site: "example.com".into(),
            from: "2015-05-16T00:00:00Z".into(),
            to: "2015-05-18T00:00:00Z".into(),
            granularity: "1d".into(),
            versus: "week".into(),
            ..v1::Query::default()
        };
        let now = EventTime::parse_rfc3339(&format!("2015-05-{time}Z")).unwrap();
        Query::parse(&wire, &Schema::default(), now).unwrap()
    }

    fn found(query: &Query, history: &History) -> (Vec<String>, Vec<String>) {
        let days = whole_days(query, history);
        let selected = select_segments(query, &ALL_TIME, history, &days, &ShardFilter::default());
        let name = |source: &SelectedSegment| {
            let range = format!("{} to {}", source.request.from.time(), source.request.to.time());
            (source.segment.path[..20].to_owned(), range)
        };
        let names = selected.segments.iter().map(name).map(|(path, range)| format!("{path} {range}"));
        (names.collect(), selected.gaps.texts())
    }

    #[test]
    fn a_day_that_is_only_partly_compared_is_read_from_five_minute_rows() {
        let whole = |day: &str, next: &str| {
            format!("rollup/1d/2015-05-{day} 2015-05-{day}T00:00:00Z to 2015-05-{next}T00:00:00Z")
        };
        let (names, gaps) = found(&query("17T10:07:30"), &history(true));
        let part = "rollup/5m/2015-05-10 2015-05-10T00:00:00Z to 2015-05-10T10:05:00Z".to_owned();
        assert_eq!(names, [whole("09", "10"), part, whole("16", "17")]);
        assert!(gaps.is_empty());
        // After the end of the 17th, the whole 10th is compared.
        let (names, _) = found(&query("18T00:00:00"), &history(true));
        assert_eq!(names, [whole("09", "10"), whole("10", "11"), whole("16", "17")]);
    }

    #[test]
    fn stored_days_of_other_time_zones_count_on_their_dates() {
        // In UTC, days begin at these hours.
        let zones = [("Europe/Berlin", 22, "berlin.example"), ("America/New_York", 4, "ny.example")];
        let days = ["08", "09", "10", "11", "12"].map(day).map(|start| {
            let midnights = |(timezone, hour, site): (&str, usize, &str)| v1::LocalMidnights {
                timezone: timezone.to_owned(),
                bucket_start_s: vec![start.buckets().nth(12 * hour).unwrap().as_unix_seconds()],
                sites: vec![site.to_owned()],
            };
            v1::ReplacedDay { local_midnights: zones.map(midnights).to_vec(), ..compacted(start, false) }
        });
        let message = v1::Replacement {
            shard_count: 8,
            writer: "a".into(),
            days: days.to_vec(),
            ..v1::Replacement::default()
        };
        let history = History::default().with_replacement(&ReplacementRecord::new(1, message).unwrap());
        let wire = v1::Query {
            site: "*".into(),
            from: "2015-05-10".into(),
            to: "2015-05-11".into(),
            granularity: "1d".into(),
            timezone: "America/New_York".into(),
            ..v1::Query::default()
        };
        let now = EventTime::parse_rfc3339("2015-05-17T00:00:00Z").unwrap();
        let query = Query::parse(&wire, &Schema::default(), now).unwrap();
        let days = whole_days(&query, &history);
        let selected = select_segments(&query, &ALL_TIME, &history, &days, &ShardFilter::default());
        assert_eq!(selected.gaps, Gaps::default());
        let counted = |site: &str| -> Vec<String> {
            let rows = selected.segments.iter().flat_map(|source| {
                let rows = history.day(source.day).unwrap().division();
                let starts: Vec<BucketStart> =
                    rows.of_site(site).spans.iter().map(|(start, _)| *start).collect();
                starts
                    .into_iter()
                    .map(|start| (start, source.other_days.as_ref().unwrap().start_of(site, start)))
            });
            let in_range = rows.filter(|(_, counts_at)| (query.from..query.to).contains(&counts_at.time()));
            in_range.map(|(start, _)| start.time().to_string()[8..13].to_owned()).collect()
        };
        assert_eq!(counted("berlin.example"), ["09T22", "10T00"]);
        assert_eq!(counted("ny.example"), ["10T04", "11T00"]);
        assert_eq!(counted("utc.example"), ["10T00"]);
        let zones: BTreeSet<&str> =
            selected.other_days.iter().map(|(timezone, _)| timezone.as_str()).collect();
        assert_eq!(zones, ["Europe/Berlin", "UTC"].into());
    }

    #[test]
    fn if_five_minute_rows_are_gone_the_gap_tells_why_they_are_needed() {
        let (names, gaps) = found(&query("17T10:07:30"), &history(false));
        assert_eq!(names.len(), 2);
        let gap = gaps.join("\n");
        assert!(gap.starts_with("2015-05-10 is kept in days only") && gap.contains("has not ended"), "{gap}");
    }

    #[test]
    fn a_day_without_hours_has_the_cause_whole_days_only() {
        let day = DayStart::of(BucketStart::from_unix_seconds(0).unwrap());
        assert_eq!(remedy(&query("17T10:07:30"), day).0, Cause::WholeDaysOnly);
    }
}
