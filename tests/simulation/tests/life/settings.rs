//! Random settings. None of them may change the answer for an acknowledged event.

use crate::life::calendar::{DAY, HOUR, SECOND, ZONES, duration};
use crate::life::dice::Dice;
use crate::life::readers;
use crate::life::schedule::Shape;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::format::cold::OldEvents;
use tidemark_history::retention::Retention;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::canonical::KeepParams;

const DIMENSIONS: [&str; 8] =
    ["tag", "country", "device", "topic", "previous_url", "title", "author", "visit_story"];
/// The measures of visits count plain events here. So the model can compute derived measures without knowing what a visit is.
const MEASURES: [&str; 11] = [
    "views=count(view)",
    "visitors=unique(visitor)",
    "shares=count(share)",
    "engaged_ms=sum(engaged_ms)",
    "bytes=sum(bytes)",
    "load_ms=distribution(load_ms)",
    "visits=sum(entry)",
    "visit_views=count(view)",
    "visit_ms=sum(engaged_ms)",
    "continued_visits=count(share)",
    "continued_views=count(engage)",
];

/// Stands for the time zones of [`readers::SITES`].
pub(crate) const ZONES_BY_SITE: &str = "by site";

pub(crate) fn shards() -> ShardCount {
    ShardCount::new(4).unwrap()
}

/// Settings in which nodes may differ for a long time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeSettings {
    pub(crate) accept_late_hours: i64,
    /// True if the node accepts events as old as it keeps them, like `--single`.
    pub(crate) accepts_old: bool,
    pub(crate) keep_days: i64,
    pub(crate) keep_raw_days: i64,
    pub(crate) keep_hours: i64,
    pub(crate) compact_after_hours: i64,
    /// A small number divides the days into hours and lanes, like those of a large cluster.
    pub(crate) merged_events: u64,
    pub(crate) settle_seconds: i64,
    pub(crate) cache_bytes: u64,
    pub(crate) zone: &'static str,
}

impl NodeSettings {
    pub(crate) fn draw(dice: &mut Dice, shape: Shape) -> Self {
        Self {
            accept_late_hours: dice.pick(&[3, 48, 48, 240, 2_400]),
            accepts_old: shape == Shape::OneNode && dice.one_in(2),
            keep_days: dice.pick(&[40, 90, 400, 730]),
            keep_raw_days: dice.pick(&[3, 9, 30]),
            keep_hours: dice.pick(&[0, 1, 24]),
            compact_after_hours: dice.pick(&[0, 1, 1]),
            merged_events: dice.pick(&[8, 40, 4_000_000]),
            settle_seconds: dice.pick(&[0, 2]),
            cache_bytes: dice.pick(&[4 << 10, 256 << 20]),
            zone: dice.pick(&ZONES),
        }
    }

    /// Returns these settings with about a third of them drawn again.
    pub(crate) fn changed(self, dice: &mut Dice, shape: Shape) -> Self {
        let new = Self::draw(dice, shape);
        Self {
            accept_late_hours: dice.pick(&[self, new]).accept_late_hours,
            accepts_old: dice.pick(&[self, self, new]).accepts_old,
            keep_days: dice.pick(&[self, self, new]).keep_days,
            keep_raw_days: dice.pick(&[self, self, new]).keep_raw_days,
            zone: dice.pick(&[self, self, new]).zone,
            ..new
        }
    }

    /// Returns the age up to which the node accepts events.
    pub(crate) fn accepted_age(&self) -> i64 {
        (self.accept_late_hours * HOUR).max(self.old_age())
    }

    fn old_age(&self) -> i64 {
        if self.accepts_old { self.keep_days * DAY } else { 0 }
    }

    pub(crate) fn times(&self) -> TimeRules {
        TimeRules {
            accept_late: duration(self.accept_late_hours * HOUR),
            accept_old: duration(self.old_age()),
        }
    }

    pub(crate) fn retention(&self) -> Retention {
        let raw = duration(self.keep_raw_days * DAY);
        Retention { five_minutes: raw, raw, days: duration(self.keep_days * DAY) }
    }

    pub(crate) fn settle(&self) -> std::time::Duration {
        duration(self.settle_seconds * SECOND)
    }
}

/// Settings that all members have, except while they are restarted in turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SharedSettings {
    /// True if `?page=` stays in URLs.
    pub(crate) keeps_page: bool,
    /// True if the schema has a further dimension and measure.
    pub(crate) has_wider_schema: bool,
    /// True if it is the default one instead.
    pub(crate) has_default_schema: bool,
    /// True if months have no hashes of visitors.
    pub(crate) is_anonymous: bool,
    /// Zone of queries that name none.
    pub(crate) zone: &'static str,
}

impl SharedSettings {
    pub(crate) fn draw(dice: &mut Dice) -> Self {
        Self {
            keeps_page: dice.one_in(2),
            has_wider_schema: dice.one_in(2),
            has_default_schema: false,
            is_anonymous: dice.one_in(4),
            zone: dice.pick(&ZONES),
        }
    }

    /// Returns these settings with some of them drawn again.
    pub(crate) fn changed(self, dice: &mut Dice) -> Self {
        let new = Self::draw(dice);
        Self { is_anonymous: dice.pick(&[self, self, self, new]).is_anonymous, ..new }
    }

    pub(crate) fn schema(&self) -> Arc<Schema> {
        if self.has_default_schema {
            return Arc::default();
        }
        let dimensions = DIMENSIONS.into_iter().chain(self.has_wider_schema.then_some("plan"));
        let measures = MEASURES.into_iter().chain(self.has_wider_schema.then_some("orders=count(order)"));
        let measures = measures.map(|measure| measure.parse().unwrap());
        Arc::new(Schema::new(dimensions.map(str::to_owned).collect(), measures.collect()).unwrap())
    }

    pub(crate) fn old_events(&self) -> BTreeMap<String, OldEvents> {
        let form = if self.is_anonymous { OldEvents::Anonymous } else { OldEvents::Returning };
        [("*".to_owned(), form)].into()
    }
}

pub(crate) fn keep_params(keeps_page: bool) -> KeepParams {
    KeepParams::parse(keeps_page.then_some("*:page")).unwrap()
}

pub(crate) fn calendars(zone: &str) -> SiteCalendars {
    if zone == ZONES_BY_SITE {
        return SiteCalendars::new(
            readers::SITES.map(|(site, zone)| (site.to_owned(), zone.parse().unwrap())),
            [],
        );
    }
    SiteCalendars::new([("*".to_owned(), zone.parse().unwrap())], [])
}
