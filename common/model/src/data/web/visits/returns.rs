//! Readers of a week and of a month, without an identifier.
//!
//! A device carries the date of its latest view. So the edge can mark the first view of each week and each month, and the readers of that week
//! are the sum of its marks. The mark of a week also names the reader's *cohort*: the week and the channel of the first visit.
//!
//! ```text
//! Tue  1 Dec  view  weekly_reader=1  monthly_reader=1  reader_cohort="2026-11-30 search"
//! Fri  4 Dec  view
//! Mon 14 Dec  view  weekly_reader=1                    reader_cohort="2026-11-30 search"
//! ```

use super::pack::{Packer, Unpacker};
use super::{add_dimension, value};
use crate::data::calendar::{Calendar, civil_date};
use bytes::Bytes;
use tidemark_proto::v1;

/// Value of a device's first view in a week: 1.
pub const WEEKLY_READER: &str = "weekly_reader";
/// Value of a device's first view in a month: 1.
pub const MONTHLY_READER: &str = "monthly_reader";
/// Dimension of a device's first view in a week: the first day of the week of its first visit, a space, and the channel of that visit.
pub const READER_COHORT: &str = "reader_cohort";

/// Age up to which views name their cohort. Older cohorts would add ever more values, each with ever fewer readers.
const COHORT_DAYS: i64 = 26 * 7;

/// Earlier views of a device. Dates are [those of the site](crate::data::calendar::Timezone::date), and 0 if they are not known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceHistory {
    /// Date of the latest view.
    pub latest_date: i64,
    /// First day of the week of the first visit.
    pub first_week: i64,
    /// Channel of the first visit.
    pub first_channel: Bytes,
}

impl DeviceHistory {
    /// Notes a view. `first_channel` is set if the view belongs to the first visit of the device.
    pub(super) fn note(&mut self, date: i64, first_channel: Option<&str>, calendar: &Calendar) {
        if let Some(channel) = first_channel.filter(|_| self.latest_date == 0) {
            self.first_week = calendar.week_start.on_or_before(date);
            self.first_channel = Bytes::copy_from_slice(channel.as_bytes());
        }
        // Another tab can overtake a view from before midnight. A date that is further ahead comes from a wrong clock.
        if self.latest_date != date + 1 {
            self.latest_date = date;
        }
    }

    /// Marks the latest view if it begins a week or a month. `previous_date` is the date of the view before it.
    pub fn mark(&self, view: &mut v1::Event, previous_date: i64, calendar: &Calendar) {
        if previous_date == self.latest_date {
            return;
        }
        let dates = [previous_date, self.latest_date];
        let [previous_week, week] = dates.map(|date| calendar.week_start.on_or_before(date));
        if week != previous_week {
            view.values.push(value(WEEKLY_READER, 1));
            if (week - COHORT_DAYS..=week).contains(&self.first_week) {
                let start = format!("{} ", civil_date(self.first_week));
                add_dimension(view, READER_COHORT, &[start.as_bytes(), &self.first_channel].concat().into());
            }
        }
        let [previous_month, month] = dates.map(|date| civil_date(date).first_of_month());
        if month != previous_month {
            view.values.push(value(MONTHLY_READER, 1));
        }
    }

    /// Writes nothing for a device without a view, so that the texts for servers stay short.
    pub(super) fn pack(&self, out: &mut Packer) {
        if self.latest_date != 0 {
            out.signed(self.latest_date);
            out.signed(self.first_week);
            out.text(&self.first_channel);
        }
    }

    /// Returns `None` if the form ends before the history, or has no dates in it.
    pub(super) fn unpack(input: &mut Unpacker<'_>) -> Option<Self> {
        Some(Self {
            latest_date: u16::try_from(input.number()?).ok()?.into(),
            first_week: u16::try_from(input.number()?).ok()?.into(),
            first_channel: input.text()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::details::text;
    use super::*;

    /// Monday, 30 November 2026.
    const MONDAY: i64 = 20_787;

    /// Returns the marks of a new device's views, whose dates are in days after [`MONDAY`].
    fn marks(week_start: &str, days: &[i64]) -> Vec<String> {
        let calendar = Calendar { week_start: week_start.parse().unwrap(), ..Calendar::default() };
        let mut history = DeviceHistory::default();
        let mut marks = Vec::new();
        for day in days {
            let previous_date = history.latest_date;
            let mut view = v1::Event::default();
            history.note(MONDAY + day, Some("search"), &calendar);
            history.mark(&mut view, previous_date, &calendar);
            let periods = String::from_iter(view.values.iter().map(|entry| char::from(entry.key[0])));
            marks.push(format!("{periods} {}", text(&view, READER_COHORT)).trim().to_owned());
        }
        marks
    }

    #[test]
    fn weeks_begin_on_the_day_that_the_site_has_chosen() {
        let days = [0, 0, 1, 6, 7];
        assert_eq!(marks("monday", &days), ["wm 2026-11-30 search", "", "m", "", "w 2026-11-30 search"]);
        assert_eq!(marks("sunday", &days), ["wm 2026-11-29 search", "", "m", "w 2026-11-29 search", ""]);
    }

    #[test]
    fn a_view_that_another_tab_has_overtaken_begins_no_week() {
        assert_eq!(marks("monday", &[5, 7, 6, 7])[1..], ["w 2026-11-30 search", "", ""]);
    }

    #[test]
    fn a_cohort_is_named_for_26_weeks() {
        assert_eq!(marks("monday", &[0, 26 * 7, 27 * 7])[1..], ["wm 2026-11-30 search", "wm"]);
    }
}
