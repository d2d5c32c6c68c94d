//! Comparison of the open bucket.
//!
//! The earlier range has only whole buckets, because closed buckets do not keep the times of their events. [`Query::versus_range`] ends
//! with the last bucket that has ended, so a range until now has up to five minutes more than the earlier one. A second query, the
//! [probe](Query::versus_probe), includes the earlier bucket of the open one. [`add_open_bucket`] interpolates between both numbers.
//! It needs only numbers of answers, so it is the same for sums and estimates.

use super::{Query, QueryMeasure, Statistic};
use crate::data::schema::Aggregate;
use crate::data::time::{BUCKET_SECONDS, BucketStart, Granularity};
use std::collections::HashMap;
use tidemark_proto::v1;
use v1::value::Kind;

impl Query {
    /// Returns the query for the earlier numbers until the end of the open bucket; `None` if the open bucket is not compared: the
    /// range has ended, or the bucket is a time step of its own.
    pub fn versus_probe(&self) -> Option<Self> {
        self.versus?;
        let open = BucketStart::containing(self.as_of);
        let from = match self.granularity {
            Granularity::All => self.from,
            granularity => self.calendar.step_start(granularity, open).time(),
        };
        if !(self.from..self.to).contains(&open.time()) || from >= open.time() || open.time() == self.as_of {
            return None;
        }
        let mut probe = Self {
            from,
            as_of: open.end(),
            measures: Vec::new(),
            columns: Vec::new(),
            fill: false,
            ..self.clone()
        };
        // With the measure that orders them, the probe has the same rows. `active` would be that of a later time.
        let order = Some(&self.measures[self.order_by])
            .filter(|order| self.columns[order.column].aggregate != Aggregate::Active);
        let is_needed = |measure: &&QueryMeasure| grows_with_time(self, measure) || order == Some(*measure);
        for measure in self.measures.iter().filter(is_needed) {
            let column = &self.columns[measure.column];
            let existing = probe.columns.iter().position(|candidate| candidate == column);
            let mut measure = measure.clone();
            measure.column = existing.unwrap_or(probe.columns.len());
            if existing.is_none() {
                probe.columns.push(column.clone());
            }
            probe.measures.push(measure);
        }
        probe.definitions = probe.definitions().cloned().collect();
        let order = &self.measures[self.order_by].name;
        let order_by = probe.measures.iter().position(|measure| measure.name == *order);
        probe.order_by = order_by.unwrap_or(0);
        // New events can change the order between the two queries.
        let max = self.max_limit();
        probe.limit = order_by.map_or(max, |_| self.limit.saturating_mul(2).min(max));
        self.measures.iter().any(|measure| grows_with_time(self, measure)).then_some(probe)
    }
}

/// Returns whether a number of a longer range is larger. Percentiles and means can be compared as they are.
fn grows_with_time(query: &Query, measure: &QueryMeasure) -> bool {
    query.columns[measure.column].aggregate != Aggregate::Active
        && match measure.statistic {
            Statistic::Value | Statistic::Count => true,
            Statistic::Quantile(_) | Statistic::Max | Statistic::Mean => false,
        }
}

/// Adds the elapsed part of the open bucket to the earlier numbers of `answer`. `probed` is the answer to the
/// [probe](Query::versus_probe) of `query`.
pub fn add_open_bucket(answer: &mut v1::Answer, probed: &v1::Answer, query: &Query) {
    let open = BucketStart::containing(query.as_of);
    let elapsed = query.as_of.since(open.time()).as_secs_f64() / f64::from(BUCKET_SECONDS);
    let keys = usize::from(query.granularity != Granularity::All) + query.group_by.len();
    let grows = |name: &str| {
        query.measures.iter().any(|measure| measure.name == name && grows_with_time(query, measure))
    };
    let columns: Vec<(usize, usize)> = probed
        .columns
        .iter()
        .enumerate()
        .filter(|(_, name)| name.strip_prefix("versus.").is_some_and(grows))
        .filter_map(|(at, name)| Some((answer.columns.iter().position(|column| column == name)?, at)))
        .collect();
    let key = |row: &v1::Row| -> Vec<String> {
        let texts = row.values.iter().take(keys).map(|value| match &value.kind {
            Some(Kind::Text(text)) => text.clone(),
            _ => String::new(),
        });
        texts.collect()
    };
    let by_key: HashMap<Vec<String>, &v1::Row> = probed.rows.iter().map(|row| (key(row), row)).collect();
    for row in &mut answer.rows {
        let Some(probed) = by_key.get(&key(row)) else { continue };
        for &(to, from) in &columns {
            let (Some(value), Some(until_end)) = (row.values.get_mut(to), probed.values.get(from)) else {
                continue;
            };
            value.kind = match (&value.kind, &until_end.kind) {
                (&Some(Kind::Integer(before)), &Some(Kind::Integer(after))) => {
                    let added = after.saturating_sub(before) as f64 * elapsed;
                    Some(Kind::Integer(before.saturating_add(added.round() as u64)))
                }
                (&Some(Kind::Number(before)), &Some(Kind::Number(after))) => {
                    Some(Kind::Number(before + (after - before).max(0.0) * elapsed))
                }
                (kind, _) => kind.clone(),
            };
        }
    }
    if let Some(facts) = &mut answer.facts {
        facts.versus_until = query.calendar.format(query.as_of);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::Schema;
    use crate::data::time::EventTime;
    use crate::query::MAX_LIMIT;

    fn query(from: &str, to: &str, granularity: &str, measures: &[&str], at: &str) -> Query {
        let wire = v1::Query {
            site: "example.com".to_owned(),
            from: from.to_owned(),
            to: to.to_owned(),
            granularity: granularity.to_owned(),
            measures: measures.iter().map(|&measure| measure.to_owned()).collect(),
            versus: "week".to_owned(),
            ..v1::Query::default()
        };
        let now = EventTime::parse_rfc3339(&format!("2015-05-17T{at}Z")).unwrap();
        Query::parse(&wire, &Schema::default(), now).unwrap()
    }

    #[test]
    fn only_a_step_with_ended_buckets_and_the_open_one_has_a_probe() {
        let start = |from: &str, to: &str, granularity: &str, at: &str| {
            query(from, to, granularity, &["views"], at).versus_probe().map(|probe| probe.from.to_string())
        };
        let at = |time: &str| Some(format!("2015-05-17T{time}:00Z"));
        assert_eq!(start("-1h", "now", "all", "10:07:30"), at("09:05"));
        assert_eq!(start("-3h", "now", "1h", "10:07:30"), at("10:00"));
        assert_eq!(start("-3h", "now", "1d", "10:07:30"), at("00:00"));
        assert_eq!(start("-1h", "now", "5m", "10:07:30"), None);
        assert_eq!(start("-3h", "now", "1h", "10:02:30"), None);
        assert_eq!(start("-1m", "now", "all", "10:07:30"), None);
        assert_eq!(start("-2h", "-1h", "all", "10:07:30"), None);
        assert_eq!(start("-1h", "now", "all", "10:05:00"), None);
    }

    #[test]
    fn a_probe_has_the_measures_that_grow_and_the_order_of_its_query() {
        let measures = ["load_ms.p95", "views", "load_ms.count", "active"];
        let probe = query("-1h", "now", "all", &measures, "10:07:30").versus_probe().unwrap();
        let names: Vec<&str> = probe.measures.iter().map(|measure| measure.name.as_str()).collect();
        assert_eq!((names, probe.columns.len(), probe.limit), (measures[..3].to_vec(), 2, 2_000));
        assert_eq!(probe.order_by, 0);
        let by_active = query("-1h", "now", "all", &["active", "load_ms.max", "views"], "10:07:30")
            .versus_probe()
            .unwrap();
        assert_eq!((by_active.measures.len(), by_active.limit), (1, MAX_LIMIT));
        assert_eq!(probe.versus_range().unwrap().1.to_string(), "2015-05-10T10:10:00Z");
        let again = Query::parse(&probe.to_wire(), &Schema::default(), probe.as_of);
        assert_eq!(again, Ok(probe));
        assert_eq!(query("-1h", "now", "all", &["load_ms.p95"], "10:07:30").versus_probe(), None);
    }
}
