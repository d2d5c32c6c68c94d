//! Rows for time steps without events, so that a series has no gaps.

use super::Query;
use super::answer::size::row_bytes;
use super::partial::Partial;
use crate::data::time::{BucketStart, Granularity};
use std::collections::BTreeSet;

/// Largest number of rows with those that are added. Sheets with more rows are hard to use, and each row takes memory.
const MAX_ROWS: usize = 100_000;

impl Partial {
    /// Adds a row for each group and time step that has none. Does nothing if there would be more than [`MAX_ROWS`].
    pub(super) fn fill_steps<E>(
        &mut self,
        query: &Query,
        reserve: &dyn Fn(usize) -> Result<(), E>,
    ) -> Result<(), E> {
        let steps: Vec<u32> = steps(query).take(MAX_ROWS + 1).collect();
        let mut groups: BTreeSet<Vec<u32>> = BTreeSet::new();
        // Without groups there is one series, even if it has no row.
        let rows = if query.group_by.is_empty() { 1 } else { self.len() };
        for row in 0..rows {
            groups.insert(self.groups.iter().map(|group| group.ids[row]).collect());
            if steps.is_empty() || steps.len() * groups.len() > MAX_ROWS {
                return Ok(());
            }
        }
        reserve(steps.len() * groups.len() * row_bytes(self.groups.len(), self.measures.len()))?;
        for step in steps {
            for group in &groups {
                self.row(step, group);
            }
        }
        self.fit_measures();
        Ok(())
    }
}

/// Returns the starts of the steps until now, in seconds since the Unix epoch.
fn steps(query: &Query) -> impl Iterator<Item = u32> + '_ {
    let first = (query.granularity != Granularity::All).then_some(query.from);
    let starts = std::iter::successors(first, |&start| {
        let end = query.calendar.step_end(query.granularity, BucketStart::containing(start));
        (end > start).then_some(end)
    });
    let starts = starts.take_while(|&start| start < query.to && start <= query.as_of);
    let steps = starts.flat_map(|start| query.steps_within(query.step_of(start))).map(|(step, _)| step);
    steps.filter(|&step| i64::from(step) * 1000 <= query.as_of.as_unix_ms())
}

#[cfg(test)]
mod tests {
    use crate::data::frames::dictionary::hash_text;
    use crate::data::schema::Schema;
    use crate::data::time::EventTime;
    use crate::query::Query;
    use crate::query::answer::answer;
    use crate::query::partial::Partial;
    use tidemark_proto::v1;
    use v1::value::Kind;

    fn query(granularity: &str, group_by: &[&str], limit: u32) -> Query {
        let wire = v1::Query {
            site: "example.com".into(),
            from: "2026-03-28".into(),
            to: "2026-04-10".into(),
            granularity: granularity.into(),
            measures: ["views", "load_ms.p95"].map(str::to_owned).into(),
            group_by: group_by.iter().map(|&name| name.to_owned()).collect(),
            timezone: "Europe/Berlin".into(),
            fill: Some(true),
            limit,
            ..v1::Query::default()
        };
        Query::parse(&wire, &Schema::default(), EventTime::parse_rfc3339("2026-03-30T10:07:00Z").unwrap())
            .unwrap()
    }

    /// Returns the texts of an answer whose rows have events on these days in these countries.
    fn rows(query: &Query, events: &[(usize, &str)]) -> Vec<String> {
        let mut partial = Partial::new(query);
        let steps: Vec<u32> = super::steps(query).collect();
        for &(step, country) in events {
            let id = partial.intern(0, country, hash_text(country)).unwrap();
            partial.row(steps[step], &[id]);
        }
        partial.fit_measures();
        let text = |row: v1::Row| {
            let mut text = String::new();
            for kind in row.values.into_iter().filter_map(|value| value.kind) {
                match kind {
                    Kind::Text(value) => text += &value,
                    // A percentile of nothing is missing.
                    number => assert_eq!(number, Kind::Integer(0)),
                }
            }
            text
        };
        answer(partial, query, query.as_of).rows.into_iter().map(text).collect()
    }

    #[test]
    fn a_series_has_every_step_until_now() {
        let days = ["2026-03-28T00:00:00+01:00", "2026-03-29T00:00:00+01:00", "2026-03-30T00:00:00+02:00"];
        assert_eq!(rows(&query("1d", &[], 0), &[]), days);
        // The clock skips an hour on the 29th.
        assert_eq!(rows(&query("1h", &[], 0), &[]).len(), 24 + 23 + 13);
        assert_eq!(rows(&query("all", &[], 0), &[]), [""; 0]);
    }

    #[test]
    fn each_group_has_every_step_if_the_answer_has_all_rows() {
        let events = [(0, "DE"), (0, "FR"), (2, "DE")];
        assert_eq!(rows(&query("1d", &["country"], 0), &events).len(), 6);
        assert_eq!(rows(&query("1d", &["country"], 1), &events).len(), 2, "FR may have views on the 30th");
        assert_eq!(rows(&query("1d", &["country"], 0), &[]), [""; 0]);
    }
}
