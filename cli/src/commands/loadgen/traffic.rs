//! Flags for the profile of generated events.

use crate::settings::values;
use clap::Args;
use std::time::Duration;
use tidemark_loadgen::traffic::profile::{Profile, Viral};
use tidemark_model::data::time::EventTime;

/// Profile of the generated events.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Profile of the events")]
pub(super) struct TrafficOptions {
    /// Number of sites
    #[arg(long, value_name = "N", default_value_t = Profile::default().sites)]
    sites: u32,

    /// Send the visits of publishers, with all dimensions of an edge
    ///
    /// Sites have very different sizes, and stories rise and fade beside a long tail of old pages.
    #[arg(long, conflicts_with_all = ["viral", "url_exponent"])]
    stories: bool,

    /// Spread the times of the events over this past day in UTC, like 2026-11-28
    ///
    /// --rate and --for still decide how many events are sent, and how fast. The day must be within --accept-late of the nodes.
    #[arg(long, value_name = "DATE", value_parser = day)]
    day: Option<EventTime>,

    /// Number of URLs, over all sites; with --stories, of the largest site's old pages
    #[arg(long, value_name = "N", default_value_t = Profile::default().urls)]
    urls: u32,

    /// Zipf exponent of URLs: the second most popular URL gets 2^-N of the first one's events
    #[arg(long, value_name = "N", default_value_t = Profile::default().url_exponent)]
    url_exponent: f64,

    /// Number of returning visitors
    #[arg(long, value_name = "N", default_value_t = Profile::default().visitors)]
    visitors: u64,

    /// Fraction of events from new visitors
    #[arg(long, value_name = "SHARE", default_value_t = Profile::default().new_visitors)]
    new_visitors: f64,

    /// Number of hosts that link to the sites
    #[arg(long, value_name = "N", default_value_t = Profile::default().referrers)]
    referrers: u32,

    /// Number of countries
    #[arg(long, value_name = "N", default_value_t = Profile::default().countries)]
    countries: u32,

    /// Median load time in milliseconds
    #[arg(long, value_name = "N", default_value_t = Profile::default().load_ms_median)]
    load_ms_median: f64,

    /// Standard deviation of the logarithm of the load time
    #[arg(long, value_name = "N", default_value_t = Profile::default().load_ms_sigma)]
    load_ms_sigma: f64,

    /// Fraction of events that arrive late
    #[arg(long, value_name = "SHARE", default_value_t = Profile::default().late)]
    late: f64,

    /// Longest delay of a late event
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "30min")]
    late_by: Duration,

    /// Fraction of batches that are sent twice
    #[arg(long, value_name = "SHARE", default_value_t = Profile::default().duplicates)]
    duplicates: f64,

    /// Fraction of all events that go to one viral URL for a while (0.5 without a value)
    #[arg(long, value_name = "SHARE", num_args = 0..=1, default_missing_value = "0.5")]
    viral: Option<f64>,

    /// Time until the URL goes viral
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "10s", requires = "viral")]
    viral_after: Duration,

    /// Time for which the URL stays viral
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "1min", requires = "viral")]
    viral_for: Duration,
}

fn day(text: &str) -> Result<EventTime, String> {
    EventTime::parse_rfc3339(&format!("{text}T00:00:00Z"))
        .map_err(|_| format!("{text:?} is not a day: give one like 2026-11-28"))
}

impl TrafficOptions {
    pub(super) fn profile(&self) -> Profile {
        let viral = |share| Viral { share, after: self.viral_after, lasts: self.viral_for };
        Profile {
            sites: self.sites,
            urls: self.urls,
            url_exponent: self.url_exponent,
            visitors: self.visitors,
            new_visitors: self.new_visitors,
            referrers: self.referrers,
            countries: self.countries,
            load_ms_median: self.load_ms_median,
            load_ms_sigma: self.load_ms_sigma,
            late: self.late,
            late_by: self.late_by,
            duplicates: self.duplicates,
            viral: self.viral.map(viral),
            stories: self.stories,
            day: self.day,
        }
    }
}
