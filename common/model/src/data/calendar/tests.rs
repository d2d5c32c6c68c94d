//! Compares the steps of calendars with a second implementation, which reads offsets that Python's `zoneinfo` computed.

use super::*;
use proptest::prelude::*;

/// First and last time that both databases agree on: countries still change the rules of later years.
const FIRST: i64 = 1_270_000_000;
const LAST: i64 = 1_760_000_000;

/// Offsets of a zone by the time of their change, in seconds.
struct Offsets {
    zone: &'static str,
    changes: Vec<(i64, i64)>,
}

fn zones() -> Vec<Offsets> {
    let lines = include_str!("offsets.tsv").lines().filter(|line| !line.starts_with('#'));
    let change = |text: &str| {
        let (time, offset) = text.split_once(':').unwrap();
        (time.parse().unwrap(), offset.parse().unwrap())
    };
    let zone = |line: &'static str| {
        let (zone, changes) = line.split_once('\t').unwrap();
        Offsets { zone, changes: changes.split(' ').map(change).collect() }
    };
    lines.map(zone).collect()
}

impl Offsets {
    fn local(&self, seconds: i64) -> i64 {
        let after = self.changes.partition_point(|(time, _)| *time <= seconds);
        seconds + self.changes[after - 1].1
    }

    /// Number of the day, week or month at the end of a bucket; equal for all buckets of a step.
    fn step(&self, granularity: Granularity, week_start: i64, seconds: i64) -> i64 {
        let day = self.local(seconds + 299).div_euclid(DAY_SECONDS);
        match granularity {
            // 1 January 1970 was a Thursday.
            Granularity::Week => (day + 3 - week_start).div_euclid(7),
            Granularity::Month => month(day),
            _ => day,
        }
    }

    /// First bucket of the step that contains `seconds`, found bucket by bucket.
    fn step_start(&self, granularity: Granularity, week_start: i64, seconds: i64) -> i64 {
        let step = |seconds| self.step(granularity, week_start, seconds);
        let earlier = (1..).map(|count| seconds - count * 300);
        seconds - 300 * earlier.take_while(|&earlier| step(earlier) == step(seconds)).count() as i64
    }
}

/// Number of the month of a day since 1970.
fn month(day: i64) -> i64 {
    let is_leap = |year: i64| year % 4 == 0;
    let mut year = 1970;
    let mut rest = day;
    while rest >= 365 + i64::from(is_leap(year)) {
        rest -= 365 + i64::from(is_leap(year));
        year += 1;
    }
    let lengths = [31, 28 + i64::from(is_leap(year)), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let mut month = 0;
    while rest >= lengths[month] {
        rest -= lengths[month];
        month += 1;
    }
    year * 12 + month as i64
}

fn bucket(seconds: i64) -> BucketStart {
    containing(EventTime::from_unix_ms(seconds * 1000))
}

fn at(text: &str) -> EventTime {
    EventTime::parse_rfc3339(text).unwrap()
}

fn calendar(timezone: &str) -> Calendar {
    Calendar { timezone: timezone.parse().unwrap(), week_start: WeekStart::default() }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]
    #[test]
    fn steps_are_those_of_another_implementation(
        zone in 0..18_usize,
        granularity in prop::sample::select(vec![Granularity::Day, Granularity::Week, Granularity::Month]),
        week_start in 0..7_i64,
        // Half of the times are within a day of a change of clocks.
        near in any::<prop::sample::Index>(),
        distance in -288..288_i64,
        random in FIRST / 300..LAST / 300,
        is_near in any::<bool>(),
    ) {
        let zones = zones();
        let offsets = &zones[zone];
        let change = offsets.changes[near.index(offsets.changes.len())].0;
        // Some clocks changed a minute after midnight.
        let near = change.div_euclid(300) + distance;
        let seconds = 300 * if is_near && (FIRST..LAST).contains(&change) { near } else { random };
        let week = WEEKDAYS[week_start as usize].parse().unwrap();
        let calendar = Calendar { week_start: week, ..calendar(offsets.zone) };
        let start = offsets.step_start(granularity, week_start, seconds);
        prop_assert_eq!(calendar.step_start(granularity, bucket(seconds)), bucket(start), "{}", offsets.zone);
        let end = calendar.step_end(granularity, bucket(seconds)).as_unix_ms() / 1000;
        prop_assert!(end > seconds && end % 300 == 0);
        // The next step begins at the end of this one.
        prop_assert_eq!(offsets.step_start(granularity, week_start, end), end);
        prop_assert_eq!(offsets.step_start(granularity, week_start, end - 300), start);
    }

    #[test]
    fn hours_follow_each_other_and_begin_on_a_full_local_hour(
        zone in 0..18_usize,
        near in any::<prop::sample::Index>(),
        distance in -30..30_i64,
    ) {
        let zones = zones();
        let offsets = &zones[zone];
        let seconds = (offsets.changes[near.index(offsets.changes.len())].0.div_euclid(300) + distance) * 300;
        let calendar = calendar(offsets.zone);
        let start = calendar.step_start(Granularity::Hour, bucket(seconds));
        let end = calendar.step_end(Granularity::Hour, bucket(seconds));
        let start_s = i64::from(start.as_unix_seconds());
        prop_assert!(start_s <= seconds && seconds < end.as_unix_ms() / 1000);
        prop_assert!((300_000..=3_600_000).contains(&(end.as_unix_ms() - start.time().as_unix_ms())));
        prop_assert_eq!(calendar.step_start(Granularity::Hour, start), start);
        prop_assert_eq!(calendar.step_start(Granularity::Hour, containing(end)), containing(end));
        let changes = offsets.changes.iter().any(|(time, _)| *time == start_s);
        prop_assert!(changes || seconds < offsets.changes[0].0 + 3_600 || offsets.local(start_s) % 3_600 == 0);
    }
}

#[test]
fn days_follow_each_other_at_every_change_of_clocks() {
    let database = TimeZoneDatabase::bundled();
    let mut checked = 0;
    for name in database.available() {
        let calendar = calendar(name.as_str());
        let changes = calendar.timezone.0.preceding(from_seconds(LAST));
        for change in changes.take_while(|change| change.timestamp().as_second() > FIRST) {
            let at = change.timestamp().as_second();
            let steps = |seconds| {
                let start = calendar.step_start(Granularity::Day, bucket(seconds));
                let end = calendar.step_end(Granularity::Day, bucket(seconds));
                (start.time().as_unix_ms() / 1000, end.as_unix_ms() / 1000)
            };
            let (mut start, mut end) = steps(at - DAY_SECONDS);
            for seconds in (at - DAY_SECONDS..at + DAY_SECONDS).step_by(900) {
                if bucket(seconds) == bucket(end) {
                    (start, end) = (end, steps(seconds).1);
                    let hours = (end - start) / 3_600;
                    assert!((20..=28).contains(&hours), "{name}: {hours} hours at {start}");
                }
                assert_eq!(steps(seconds), (start, end), "{name} at {seconds}");
                checked += 1;
            }
        }
    }
    assert!(checked > 100_000);
}

#[test]
fn days_have_23_and_25_hours_when_clocks_change() {
    let day = |zone: &str, day: &str| {
        let calendar = calendar(zone);
        let start = EventTime::parse_in(day, EventTime::EPOCH, &calendar).unwrap();
        let end = calendar.step_end(Granularity::Day, containing(start));
        (calendar.format(start), end.since(start).as_secs() / 3_600)
    };
    assert_eq!(day("America/New_York", "2026-03-08"), ("2026-03-08T00:00:00-05:00".to_owned(), 23));
    assert_eq!(day("America/New_York", "2026-11-01"), ("2026-11-01T00:00:00-04:00".to_owned(), 25));
    assert_eq!(day("America/New_York", "2026-11-02"), ("2026-11-02T00:00:00-05:00".to_owned(), 24));
    // At a minute past midnight, clocks returned to the day before.
    assert_eq!(day("America/St_Johns", "2010-11-06"), ("2010-11-06T00:00:00-02:30".to_owned(), 25));
    assert_eq!(day("America/St_Johns", "2010-11-07"), ("2010-11-07T00:00:00-03:30".to_owned(), 24));
}

#[test]
fn midnights_of_a_utc_day_are_where_local_days_begin() {
    let midnights = |zone: &str, day: &str| {
        let start = at(&format!("{day}T00:00:00Z"));
        let end = EventTime::from_unix_ms(start.as_unix_ms() + 86_400_000);
        let midnights = calendar(zone).midnights(containing(start), end);
        midnights.iter().map(|bucket| bucket.time().to_string()[11..16].to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(midnights("UTC", "2026-01-05"), [""; 0]);
    assert_eq!(midnights("America/New_York", "2026-01-05"), ["05:00"]);
    assert_eq!(midnights("Asia/Kathmandu", "2026-01-05"), ["18:15"]);
    // The day of 23 hours begins at midnight UTC.
    assert_eq!(midnights("Europe/London", "2026-03-29"), ["23:00"]);
    assert_eq!(midnights("Europe/London", "2026-10-25"), [""; 0]);
}

#[test]
fn earlier_times_keep_the_local_time() {
    let new_york = calendar("America/New_York");
    let moved = |time: &str, days| new_york.format(new_york.add_days(at(time), days));
    assert_eq!(moved("2026-03-10T16:00:00Z", -7), "2026-03-03T12:00:00-05:00");
    assert_eq!(moved("2026-03-10T04:00:00Z", -7), "2026-03-03T00:00:00-05:00");
    let months = |time: &str, months| new_york.format(new_york.add_months(at(time), months));
    assert_eq!(months("2026-03-30T16:00:00Z", -1), "2026-02-28T12:00:00-05:00");
    assert_eq!(months("2026-12-01T05:00:00Z", -12), "2025-12-01T00:00:00-05:00");
}

#[test]
fn a_wrong_zone_is_refused_with_suggestions() {
    let error = |text: &str| text.parse::<Timezone>().unwrap_err().to_string();
    assert!(
        error("Amerika/New_York").contains("did you mean America/New_York?"),
        "{}",
        error("Amerika/New_York")
    );
    assert!(error("Berlin").contains("Europe/Berlin"), "{}", error("Berlin"));
    assert!(error("new york").contains("America/New_York"), "{}", error("new york"));
    assert!(error("").contains("IANA"));
    assert_eq!("america/new_york".parse::<Timezone>().unwrap().name(), "America/New_York");
    assert_eq!("utc".parse::<Timezone>().unwrap(), Timezone::default());
    assert!("someday".parse::<WeekStart>().is_err());
    assert_eq!("Sunday".parse::<WeekStart>().unwrap().to_string(), "sunday");
}

#[test]
fn a_site_without_a_zone_has_the_default() {
    let zone = |name: &str| name.parse::<Timezone>().unwrap();
    let berlin = zone("Europe/Berlin");
    let tokyo = zone("Asia/Tokyo");
    let sites = [("a.example".to_owned(), tokyo.clone()), (ALL_SITES.to_owned(), berlin.clone())];
    let calendars = SiteCalendars::new(sites, [("b.example".to_owned(), "sunday".parse().unwrap())]);
    assert_eq!(calendars.of("a.example").timezone, tokyo);
    assert_eq!(
        (calendars.of("b.example").timezone, calendars.of(ALL_SITES).timezone),
        (berlin.clone(), berlin)
    );
    assert_eq!(calendars.of("b.example").week_start.to_string(), "sunday");
    assert!(SiteCalendars::default().of("a.example").is_utc());
}

#[test]
fn several_sites_have_the_zone_of_their_group_or_else_the_one_that_they_share() {
    let zones = |settings: &[(&str, &str)]| {
        let settings = settings.iter().map(|(sites, zone)| ((*sites).to_owned(), zone.parse().unwrap()));
        let calendars = SiteCalendars::default().with_further(settings);
        ["a b", "a c", ALL_SITES].map(|sites| calendars.of(sites).timezone.to_string())
    };
    let tokyo = [("a", "Asia/Tokyo"), ("b", "Asia/Tokyo")];
    assert_eq!(zones(&tokyo[..1]), ["UTC"; 3]);
    assert_eq!(zones(&tokyo), ["Asia/Tokyo", "UTC", "Asia/Tokyo"]);
    assert_eq!(zones(&[tokyo[0], tokyo[1], ("c", "Asia/Seoul")]), ["Asia/Tokyo", "UTC", "UTC"]);
    assert_eq!(
        zones(&[tokyo[0], tokyo[1], ("a c", "Asia/Seoul")]),
        ["Asia/Tokyo", "Asia/Seoul", "Asia/Tokyo"]
    );
}
