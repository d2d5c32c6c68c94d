//! Plants a difference of each cause, and finds each with its size.

use super::*;
use crate::export::Choice;
use crate::numbers::{AnswerError, Coordinator, CountedElsewhere, NumbersError, Request};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};
use std::convert::Infallible;
use std::fmt::Write as _;
use tidemark_proto::v1;
use v1::value::Kind;

const SITE: &str = "example.com";
const TOKYO: &str = "Asia/Tokyo";
const DAYS: i64 = 6;

/// Requests of an hour for a page.
struct Hour {
    time: Timestamp,
    url: &'static str,
    views: u64,
    bots: u64,
}

/// Site in Tokyo, whose days have different numbers of views.
struct Site(Vec<Hour>);

impl Site {
    fn new() -> Self {
        let start: Timestamp = "2026-12-10T00:00:00Z".parse().unwrap();
        let hours = (0..DAYS * 24).flat_map(|hour| {
            let time = start + hour.hours();
            let day = hour / 24;
            let hour = hour % 24;
            let views = if hour < 15 { 10 * (1 + day % 3) as u64 } else { 60 * (1 + day % 2) as u64 };
            [
                Hour { time, url: "/news", views, bots: u64::from(hour == 3) },
                Hour { time, url: "/about", views: 5, bots: 0 },
            ]
        });
        Self(hours.collect())
    }

    /// Returns the views in the hours that a condition selects.
    fn views(&self, condition: impl Fn(&Hour) -> bool) -> u64 {
        self.0.iter().filter(|hour| condition(hour)).map(|hour| hour.views).sum()
    }

    /// Returns an export of another product in UTC, which counts `bots` and has these further rows.
    fn export(&self, bots: bool, further: &str) -> Export {
        self.export_in(&TimeZone::UTC, bots, further)
    }

    fn export_in(&self, zone: &TimeZone, bots: bool, further: &str) -> Export {
        let mut rows: BTreeMap<(Date, &str), u64> = BTreeMap::new();
        for hour in &self.0 {
            let day = zone.to_datetime(hour.time).date();
            *rows.entry((day, hour.url)).or_default() += hour.views + if bots { hour.bots } else { 0 };
        }
        let mut text = String::from("date,page,views\n");
        for ((day, url), views) in &rows {
            writeln!(text, "{day},{url},{views}").unwrap();
        }
        Export::read((text + further).as_bytes(), &Choice::default()).unwrap()
    }

    async fn compare(
        &self,
        export: &Export,
        elsewhere: CountedElsewhere,
        rejected: u64,
    ) -> (Comparison, Numbers) {
        let request = Request { site: SITE.to_owned(), ..Request::default() };
        let numbers = Numbers::read(self, &request, export).await.unwrap();
        let numbers = Numbers { elsewhere, rejected, ..numbers };
        (Comparison::of(export, &numbers), numbers)
    }
}

impl Coordinator for Site {
    type Error = Infallible;

    async fn answer(&self, query: v1::Query) -> Result<v1::Answer, AnswerError<Infallible>> {
        let name = if query.timezone.is_empty() { TOKYO } else { &query.timezone };
        let zone = TimeZone::get(name).unwrap();
        let by_day = query.granularity == "1d";
        let by_url = !query.group_by.is_empty();
        let of_bots = !query.filters.is_empty();
        let mut sums: BTreeMap<Vec<String>, u64> = BTreeMap::new();
        for hour in &self.0 {
            let day = zone.to_datetime(hour.time).date().to_string();
            let count = if of_bots { hour.bots } else { hour.views };
            if day >= query.from && day < query.to && count > 0 {
                let mut key = Vec::new();
                key.extend((query.granularity == "1h").then(|| hour.time.to_string()));
                key.extend(by_day.then(|| format!("{day}T00:00:00+09:00")));
                key.extend(by_url.then(|| hour.url.to_owned()));
                *sums.entry(key).or_default() += count;
            }
        }
        let value = |kind| v1::Value { kind: Some(kind) };
        let rows = sums.into_iter().map(|(key, count)| {
            let counts = query.measures.iter().map(|_| value(Kind::Integer(count)));
            v1::Row { values: key.into_iter().map(|text| value(Kind::Text(text))).chain(counts).collect() }
        });
        let facts = v1::Facts { complete: true, timezone: name.to_owned(), ..v1::Facts::default() };
        Ok(v1::Answer { columns: Vec::new(), rows: rows.collect(), facts: Some(facts) })
    }
}

fn cause(comparison: &Comparison, kind: CauseKind) -> (i64, Option<u64>) {
    let cause = comparison.causes.iter().find(|cause| cause.kind == kind).unwrap();
    (cause.views, cause.counted)
}

#[tokio::test]
async fn each_planted_difference_is_found_with_its_size() {
    let site = Site::new();
    // 40 views under other addresses of /about, of which 8 are duplicates, 3 were rejected and 2 asked not to be tracked. The other 27 and
    // one page have no cause.
    let further = "2026-12-12,https://www.example.com/About/?ref=x,30\n2026-12-12,/about/index.html,10\n\
                   2026-12-13,/gone,4\n";
    let export = site.export(true, further);
    let elsewhere = CountedElsewhere { duplicates: Some(8), do_not_track: Some(2) };
    let (comparison, numbers) = site.compare(&export, elsewhere, 3).await;
    assert_eq!((numbers.timezone.as_str(), numbers.site_timezone.as_str()), ("UTC", TOKYO));

    // The last day of Tokyo ends nine hours before that of UTC.
    let end: Timestamp = "2026-12-15T15:00:00Z".parse().unwrap();
    let after = -(site.views(|hour| hour.time >= end) as i64);
    let (views, moved) = cause(&comparison, CauseKind::TimeZone);
    assert!(views == after && moved > Some(after.unsigned_abs()), "{views} {after} {moved:?}");
    assert_eq!(cause(&comparison, CauseKind::Spelling), (0, Some(40)));
    assert_eq!(cause(&comparison, CauseKind::Bots), (-DAYS, Some(DAYS as u64)));
    assert_eq!(cause(&comparison, CauseKind::Duplicates), (-8, Some(8)));
    assert_eq!(cause(&comparison, CauseKind::Rejected), (-3, Some(3)));
    assert_eq!(cause(&comparison, CauseKind::DoNotTrack), (-2, Some(2)));
    assert_eq!(comparison.unexplained, -(40 - 13 + 4));
    let explained: i64 = comparison.causes.iter().map(|cause| cause.views).sum();
    assert_eq!(comparison.views.difference(), explained + comparison.unexplained);

    let pages = comparison.pages();
    let pages: Vec<(&str, i64)> = pages.iter().map(|page| (&*page.url, page.views.difference())).collect();
    assert_eq!(pages, [("/about", -40), ("/news", -DAYS), ("/gone", -4)]);
    assert_eq!(comparison.days().len(), DAYS as usize);
}

#[tokio::test]
async fn days_of_any_time_zone_are_recognised() {
    let site = Site::new();
    let zone = TimeZone::get("America/New_York").unwrap();
    let (comparison, numbers) =
        site.compare(&site.export_in(&zone, false, ""), CountedElsewhere::default(), 0).await;
    assert_eq!((numbers.timezone.as_str(), comparison.unexplained), ("Etc/GMT+5", 0));
    assert!(cause(&comparison, CauseKind::TimeZone).1 > Some(0));
}

#[tokio::test]
async fn causes_explain_no_more_than_the_difference() {
    let site = Site::new();
    let elsewhere = CountedElsewhere { duplicates: Some(500), do_not_track: None };
    let (comparison, _) = site.compare(&site.export(false, ""), elsewhere, 70).await;
    for (kind, counted) in [
        (CauseKind::Bots, Some(DAYS as u64)),
        (CauseKind::Duplicates, Some(500)),
        (CauseKind::Rejected, Some(70)),
        (CauseKind::DoNotTrack, None),
    ] {
        assert_eq!(cause(&comparison, kind), (0, counted));
    }
    assert_eq!(comparison.unexplained, 0);
}

#[tokio::test]
async fn days_that_tidemark_has_not_counted_as_a_whole_are_left_out() {
    let site = Site::new();
    let export = site.export(false, "2025-01-01,/news,700\n2025-01-02,/news,800\n");
    let (comparison, numbers) = site.compare(&export, CountedElsewhere::default(), 0).await;
    // The site began on the tenth, which is not a whole day. The request can name it.
    assert_eq!((comparison.days_left_out, comparison.unexplained), (3, 0));
    assert_eq!(numbers.range.unwrap().0.to_string(), "2026-12-11");
    let named = Request { site: SITE.to_owned(), from: "2026-12-10".parse().ok(), ..Request::default() };
    let numbers = Numbers::read(&site, &named, &export).await.unwrap();
    assert_eq!(numbers.range.unwrap().0.to_string(), "2026-12-10");
    let old = Export::read(b"date,page,views\n2025-01-01,/news,700\n", &Choice::default()).unwrap();
    let request = Request { site: SITE.to_owned(), ..Request::default() };
    let error = Numbers::read(&site, &request, &old).await;
    assert!(matches!(error, Err(NumbersError::NoViews { .. })));
}

#[tokio::test]
async fn an_export_without_days_needs_a_range_and_compares_pages() {
    let site = Site::new();
    let export = Export::read(b"page,views\n/news,7\n/about,5\n", &Choice::default()).unwrap();
    let mut request = Request { site: SITE.to_owned(), ..Request::default() };
    assert!(matches!(Numbers::read(&site, &request, &export).await, Err(NumbersError::NoDays)));
    request.from = "2026-12-11".parse().ok();
    request.to = request.from;
    let numbers = Numbers::read(&site, &request, &export).await.unwrap();
    let comparison = Comparison::of(&export, &numbers);
    assert_eq!((comparison.rows.len(), comparison.days().len()), (2, 0));
    assert_eq!(comparison.rows[0].views, Counts { ours: 24 * 5, theirs: 5 });
}

#[tokio::test]
async fn views_without_a_page_count_for_their_day_and_are_not_taken_for_rejected_events() {
    let site = Site::new();
    let export = site.export(false, "2026-12-11,(not set),7\n");
    let (comparison, _) = site.compare(&export, CountedElsewhere::default(), 100).await;
    let row = comparison.rows.iter().find(|row| row.url == WITHOUT_PAGE).unwrap();
    assert_eq!((row.views, comparison.unexplained), (Counts { ours: 0, theirs: 7 }, -7));
}
