//! Random questions from the whole query language, and the buckets that they mean.

use crate::life::calendar::{BUCKET, Calendar, DAY, HOUR, MINUTE, SECOND, ZONES, floor, timestamp};
use crate::life::dice::Dice;
use crate::life::model::escaped;
use crate::life::schedule::Quirk;
use crate::life::traffic::{COUNTRIES, DEVICES, PAGES, SITES};
use jiff::civil::Date;
use std::ops::Range;
use tidemark_proto::v1;

const MEASURES: [&str; 27] = [
    "views",
    "views",
    "views",
    "visitors",
    "visitors",
    "shares",
    "engaged_ms",
    "bytes",
    "visits",
    "load_ms.p50",
    "load_ms.p95",
    "load_ms.p99",
    "load_ms.max",
    "load_ms.mean",
    "load_ms.count",
    "bounces",
    "bounce_rate",
    "exits",
    "exit_rate",
    "views_per_visit",
    "visit_duration_ms",
    "continued_views",
    "count()",
    "sum(load_ms, view)",
    "unique(visitor, share)",
    "distribution(load_ms, *).p75",
    "count(share)/views",
];
const FIELDS: [&str; 10] =
    ["url", "url", "url", "site", "kind", "country", "device", "topic", "tag", "previous_url"];

#[derive(Clone, Debug)]
pub(crate) struct Question {
    pub(crate) site: String,
    pub(crate) from: Moment,
    pub(crate) to: Moment,
    pub(crate) granularity: &'static str,
    pub(crate) measures: Vec<&'static str>,
    pub(crate) group_by: Vec<&'static str>,
    pub(crate) filters: Vec<Filter>,
    /// Position in `measures`.
    pub(crate) order_by: usize,
    pub(crate) limit: usize,
    /// Distance to the earlier period. With steps of a month, 28 days are a month and 364 days a year.
    pub(crate) versus: Option<i64>,
    pub(crate) zone: Option<&'static str>,
    pub(crate) weeks_start_on_sunday: bool,
    pub(crate) fill: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Moment {
    At(i64),
    Ago(i64),
    /// Start of a local day. It moves if the time zone of the site changes during a subscription.
    Day(Date),
    Yesterday,
}

#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(crate) field: &'static str,
    pub(crate) test: Test,
    pub(crate) is_negated: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Test {
    In(Vec<String>),
    Prefix(&'static str),
    Suffix(&'static str),
    Contains(&'static str),
}

impl Question {
    /// Returns a question whose measures notice every single event since `from`.
    pub(crate) fn census(from: i64) -> Self {
        Self {
            site: "*".to_owned(),
            from: Moment::At(from),
            to: Moment::Ago(0),
            granularity: "5m",
            measures: vec!["views", "shares", "continued_views"],
            group_by: vec!["site", "url"],
            filters: Vec::new(),
            order_by: 0,
            limit: 10_000,
            versus: None,
            zone: None,
            weeks_start_on_sunday: false,
            fill: false,
        }
    }

    /// Draws a question about the time around `focus`, or about a later time in comparison with it.
    pub(crate) fn draw(dice: &mut Dice, quirks: &[Quirk], focus: i64, now: i64, site_zone: &str) -> Self {
        let granularity = dice.pick(&["all", "all", "5m", "1h", "1d", "1d", "1w", "1month"]);
        let versus = dice.one_in(3).then(|| match granularity {
            "1month" => dice.pick(&[28 * DAY, 364 * DAY]),
            "1w" => dice.pick(&[7 * DAY, 28 * DAY, 364 * DAY]),
            "1d" => dice.pick(&[DAY, 3 * DAY, 7 * DAY, 28 * DAY]),
            _ => dice.pick(&[BUCKET, HOUR, DAY, 7 * DAY, 28 * DAY]),
        });
        let focus = now.min(focus + dice.pick(&[0, versus.unwrap_or(0)]));
        let reach = dice.pick(&[20 * MINUTE, 5 * HOUR, 3 * DAY, 3 * DAY, 40 * DAY]);
        let start = focus - dice.between(MINUTE, reach);
        let end = focus + dice.between(MINUTE, reach);
        let calendar = Calendar::new(site_zone, false);
        let (mut from, mut to) = match dice.index(5) {
            0 => (Moment::Ago(floor(now - start, MINUTE)), Moment::Ago(0)),
            1 if now - focus < DAY => (Moment::Yesterday, Moment::Ago(0)),
            1 | 2 => (Moment::Day(calendar.date(start)), Moment::Day(calendar.date(end + 25 * HOUR))),
            _ => (Moment::At(start), Moment::At(end)),
        };
        // The model does not compare a running month with a shorter one.
        let is_running = end + 33 * DAY > now || matches!(to, Moment::Ago(_));
        let versus = versus.filter(|_| granularity != "1month" || !is_running);
        // Minutes need raw events, and the model knows only the bucket in which a post arrives.
        let is_recent = matches!(from, Moment::At(_) | Moment::Ago(_)) && now - start < 12 * HOUR;
        let has_minutes = is_recent && versus.is_none() && !quirks.contains(&Quirk::ReceiverTimes);
        let granularity = if has_minutes && dice.one_in(3) { "1m" } else { granularity };
        let count = dice.pick(&[1, 2, 4]);
        let mut measures = dice.several(&MEASURES, count);
        if granularity == "all" && versus.is_none() && now - start > HOUR && dice.one_in(3) {
            measures.push("active");
            to = Moment::Ago(0);
            // In another time zone, the day may not have begun yet.
            if matches!(from, Moment::Day(_)) {
                from = Moment::Day(calendar.date(start.min(now - DAY)));
            }
        }
        let groups = dice.pick(&[0, 1, 1, 2, 3]);
        Self {
            site: dice.pick(&[SITES[0], SITES[0], SITES[1], "*"]).to_owned(),
            from,
            to,
            granularity,
            order_by: dice.index(measures.len()),
            measures,
            group_by: dice.several(&FIELDS, groups),
            filters: (0..dice.pick(&[0, 0, 1, 1, 2])).map(|_| Filter::draw(dice, quirks)).collect(),
            limit: dice.pick(&[1, 2, 3, 1_000, 1_000]),
            versus,
            zone: dice.one_in(2).then(|| dice.pick(&ZONES)),
            weeks_start_on_sunday: dice.one_in(3),
            fill: matches!(granularity, "1d" | "1w" | "1month") && dice.one_in(3),
        }
    }

    fn calendar(&self, default_zone: &str) -> Calendar {
        Calendar::new(self.zone.unwrap_or(default_zone), self.weeks_start_on_sunday)
    }

    pub(crate) fn to_wire(&self) -> v1::Query {
        v1::Query {
            limit_per_site: 0,
            site: self.site.clone(),
            from: self.from.text(),
            to: self.to.text(),
            granularity: self.granularity.to_owned(),
            measures: self.measures.iter().map(ToString::to_string).collect(),
            group_by: self.group_by.iter().map(ToString::to_string).collect(),
            filters: self.filters.iter().map(Filter::to_wire).collect(),
            order_by: self.measures[self.order_by].to_owned(),
            limit: self.limit as u32,
            versus: self.versus.map(|distance| format!("{}m", distance / MINUTE)).unwrap_or_default(),
            timezone: self.zone.unwrap_or_default().to_owned(),
            week_start: if self.weeks_start_on_sunday { "sunday" } else { "" }.to_owned(),
            fill: Some(self.fill),
            uncorrected: false,
        }
    }

    /// Returns the buckets that the question means at `now`.
    pub(crate) fn ranges(&self, default_zone: &str, now: i64) -> Ranges {
        let calendar = self.calendar(default_zone);
        let from = calendar.step_start(self.granularity, self.from.time(&calendar, now));
        let last_step = calendar.step_start(self.granularity, self.to.time(&calendar, now) - 1);
        let to = calendar.next_step(self.granularity, last_step);
        let mut ranges = Ranges {
            calendar,
            granularity: self.granularity,
            distance: self.versus.unwrap_or(0),
            current: from..to,
            earlier: 0..0,
            earlier_open: None,
        };
        let open = floor(now, BUCKET);
        if self.versus.is_some() && from < open {
            ranges.earlier = ranges.shift(from, -1)..ranges.shift(to.min(open), -1);
            ranges.earlier_open = (open < to).then_some(ranges.earlier.end);
        }
        ranges
    }
}

impl Moment {
    fn text(self) -> String {
        match self {
            Self::At(time) => timestamp(time).to_string(),
            Self::Ago(0) => "now".to_owned(),
            Self::Ago(age) => format!("-{}s", age / SECOND),
            Self::Day(date) => date.to_string(),
            Self::Yesterday => "yesterday".to_owned(),
        }
    }

    fn time(self, calendar: &Calendar, now: i64) -> i64 {
        match self {
            Self::At(time) => time,
            Self::Ago(age) => now - age,
            Self::Day(date) => calendar.day_start(date),
            Self::Yesterday => calendar.add_days(calendar.step_start("1d", now), -1),
        }
    }
}

impl Filter {
    fn draw(dice: &mut Dice, quirks: &[Quirk]) -> Self {
        let field = dice.pick(&FIELDS);
        let has_accents = quirks.contains(&Quirk::Accents);
        let values = match field {
            "url" if has_accents => &PAGES[..],
            "url" | "previous_url" => &PAGES[..4],
            "site" => &SITES,
            "kind" => &["view", "share", "engage"],
            "country" => &COUNTRIES,
            "device" => &DEVICES,
            _ => &["art", "law", "", "(other)", "topic 7"],
        };
        let test = match dice.index(6) {
            0 if field == "url" && has_accents => {
                dice.pick(&[Test::Prefix("/café/"), Test::Suffix("é/menu"), Test::Contains("café")])
            }
            0 | 1 if field == "url" => dice.pick(&[
                Test::Prefix("/news/"),
                Test::Prefix("/list"),
                Test::Suffix(".html"),
                Test::Contains("sport"),
            ]),
            0 => dice.pick(&[Test::Prefix("a"), Test::Suffix("e"), Test::Contains("o")]),
            _ => Test::In(dice.several(values, 2).into_iter().map(str::to_owned).collect()),
        };
        Self { field, test, is_negated: dice.one_in(3) }
    }

    pub(crate) fn passes(&self, value: &str) -> bool {
        // Case does not matter in a code.
        let fold =
            |text: &str| if self.field == "country" { text.to_ascii_lowercase() } else { text.to_owned() };
        let matches = |value: &str| match &self.test {
            Test::In(texts) => texts.iter().any(|text| fold(&escaped(text)) == value),
            Test::Prefix(text) => value.starts_with(&fold(&escaped(text))),
            Test::Suffix(text) => value.ends_with(&fold(&escaped(text))),
            Test::Contains(text) => value.contains(&fold(&escaped(text))),
        };
        fold(value).split('\u{1f}').any(matches) != self.is_negated
    }

    fn to_wire(&self) -> v1::Filter {
        let mut wire = v1::Filter { dimension: self.field.to_owned(), ..v1::Filter::default() };
        match (&self.test, self.is_negated) {
            (Test::In(texts), false) => wire.r#in = texts.clone(),
            (Test::In(texts), true) => wire.not_in = texts.clone(),
            (Test::Prefix(text), false) => wire.prefix = Some(text.to_string()),
            (Test::Prefix(text), true) => wire.not_prefix = Some(text.to_string()),
            (Test::Suffix(text), false) => wire.suffix = Some(text.to_string()),
            (Test::Suffix(text), true) => wire.not_suffix = Some(text.to_string()),
            (Test::Contains(text), false) => wire.contains = Some(text.to_string()),
            (Test::Contains(text), true) => wire.not_contains = Some(text.to_string()),
        }
        wire
    }
}

/// Buckets of a question, by their starts.
pub(crate) struct Ranges {
    calendar: Calendar,
    granularity: &'static str,
    distance: i64,
    pub(crate) current: Range<i64>,
    /// Buckets that are compared with the ended ones of `current`.
    pub(crate) earlier: Range<i64>,
    /// Bucket that is compared with the open one.
    pub(crate) earlier_open: Option<i64>,
}

impl Ranges {
    pub(crate) fn oldest(&self) -> i64 {
        self.shift(self.current.start, -1)
    }

    /// Returns the start of a bucket's time step.
    pub(crate) fn step(&self, bucket: i64) -> i64 {
        if self.granularity == "all" {
            self.current.start
        } else {
            self.calendar.step_start(self.granularity, bucket)
        }
    }

    pub(crate) fn steps_until(&self, now: i64) -> Vec<i64> {
        let starts = std::iter::successors(Some(self.current.start), |&start| {
            Some(self.calendar.next_step(self.granularity, start))
        });
        starts.take_while(|&start| start < self.current.end && start <= now).collect()
    }

    /// Returns the time step that an earlier bucket is compared with. When clocks change, an hour may have no partner within the range.
    pub(crate) fn step_compared_with(&self, bucket: i64) -> i64 {
        self.step(self.shift(bucket, 1).clamp(self.current.start, self.current.end - BUCKET))
    }

    /// Moves a time by the distance between the periods. Whole days keep the local time.
    fn shift(&self, time: i64, direction: i64) -> i64 {
        if self.granularity == "1month" {
            self.calendar.add_months(time, direction * (self.distance / (28 * DAY)).min(12))
        } else if self.distance % DAY == 0 && self.distance > 0 {
            self.calendar.add_days(time, direction * self.distance / DAY)
        } else {
            time + direction * self.distance
        }
    }
}
