//! Batch of generated events.
//!
//! Owns: the limit on a batch, the time at which each event was due, and the conversion to rows.
//! Does not own: sending a batch, and its outcome (`sender`).

use super::options::WireFormat;
use super::stats::Timeline;
use super::traffic::{GeneratedEvent, TrafficNames};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::block::MAX_BLOCK_EVENTS;
use tidemark_proto::v1;

/// Events in a batch that is sent as blocks: enough for full blocks of 1,000 events on 64 shards. With two or more shards, no profile makes
/// a block that is too large for a node. With one shard, only names far longer than the default do.
const MOST_IN_BLOCKS: u64 = MAX_BLOCK_EVENTS as u64;
/// Events in a batch that is sent as rows, in one message. With the longest names it stays below the 4 MiB that a node accepts.
const MOST_IN_ROWS: u64 = 8_192;

/// Returns the largest number of events in a batch. A batch that is sent twice is sent as rows.
pub(super) fn most_events(form: WireFormat, is_sent_twice: bool) -> u64 {
    match form {
        WireFormat::Blocks if !is_sent_twice => MOST_IN_BLOCKS,
        WireFormat::Blocks | WireFormat::Rows => MOST_IN_ROWS,
    }
}

/// Function that generates the events of a batch again for each attempt.
pub(super) type Rows = Arc<dyn Fn() -> Vec<v1::Event> + Send + Sync>;

#[derive(Clone, Copy, Debug)]
pub(super) struct DueTimes {
    first: Duration,
    step: Duration,
}

impl DueTimes {
    /// Spreads `count` events evenly from `first` to `last`.
    pub(super) fn between(first: Duration, last: Duration, count: u64) -> Self {
        let steps = count.saturating_sub(1).max(1);
        Self { first, step: last.saturating_sub(first).div_f64(steps as f64) }
    }

    /// Returns the time at which the event at this position was due.
    pub(super) fn at(self, place: u64) -> Duration {
        self.first + self.step.mul_f64(place as f64)
    }
}

/// Events that are sent together.
pub(super) struct Batch {
    pub(super) made: Arc<Vec<GeneratedEvent>>,
    pub(super) due: DueTimes,
}

impl Batch {
    pub(super) fn count(&self) -> u64 {
        self.made.len() as u64
    }

    /// Splits the batch by the parts of the timeline in which its events were due. A delayed batch may span several.
    pub(super) fn parts(&self, timeline: &Timeline) -> Vec<Range<u64>> {
        let mut parts = Vec::new();
        let mut begin = 0;
        let part_of = |place| timeline.part_of(self.due.at(place));
        while begin < self.count() {
            let part = part_of(begin);
            let end = (begin..self.count()).find(|&place| part_of(place) != part).unwrap_or(self.count());
            parts.push(begin..end);
            begin = end;
        }
        parts
    }

    /// Returns a function that builds the events as rows, once per attempt.
    pub(super) fn rows(&self, names: &Arc<TrafficNames>) -> Rows {
        let made = Arc::clone(&self.made);
        let names = Arc::clone(names);
        Arc::new(move || made.iter().map(|made| made.to_event(&names)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::profile::{MAX_URLS, Profile};
    use crate::load::traffic::Traffic;
    use prost::Message as _;
    use tidemark_model::data::canonical::KeepParams;
    use tidemark_model::data::event::TimeRules;
    use tidemark_model::data::sharding::ShardCount;
    use tidemark_model::data::split::{SplitRules, split};
    use tidemark_model::data::time::EventTime;
    use tidemark_proto::MAX_BATCH_BYTES;

    const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);

    /// Profile with long names, in which nearly every event has a URL of its own.
    fn extreme() -> Profile {
        Profile {
            sites: 1_000,
            urls: MAX_URLS / 10,
            url_exponent: 0.0,
            new_visitors: 1.0,
            referrers: 60_000,
            countries: 250,
            load_ms_median: 1e6,
            ..Profile::default()
        }
    }

    /// Returns the largest batch of such events.
    fn largest(form: WireFormat, profile: &Profile) -> v1::EventBatch {
        let names = TrafficNames::new(profile, &"r".repeat(40));
        let traffic = Traffic::new(profile, 7, 0);
        let made = (0..most_events(form, false)).map(|number| traffic.event(number, false, NOW)).collect();
        let batch = Batch { made: Arc::new(made), due: DueTimes::between(Duration::ZERO, Duration::ZERO, 1) };
        v1::EventBatch {
            producer: vec![7; 16].into(),
            seq: u64::MAX,
            sealed_at_ms: NOW.as_unix_ms(),
            events: batch.rows(&Arc::new(names))(),
        }
    }

    #[test]
    fn the_largest_batch_of_rows_is_small_enough_for_a_node() {
        let bytes = largest(WireFormat::Rows, &extreme()).encoded_len();
        assert!(bytes < MAX_BATCH_BYTES, "{bytes} bytes");
    }

    #[test]
    fn the_largest_block_is_small_enough_for_a_node_although_there_are_few_shards() {
        for (shards, profile) in [(1, Profile::default()), (2, extreme())] {
            let shards = ShardCount::new(shards).unwrap();
            let keep_params = KeepParams::default();
            let times = TimeRules::default();
            let rules = SplitRules { schema: None, keep_params: &keep_params, times, shards };
            let split = split(&largest(WireFormat::Blocks, &profile), &rules, NOW).unwrap();
            let bytes: Vec<usize> = split.blocks.iter().map(v1::Block::encoded_len).collect();
            assert!(bytes.iter().all(|&bytes| bytes < MAX_BATCH_BYTES), "{bytes:?} bytes");
        }
    }

    #[test]
    fn events_of_a_delayed_batch_belong_to_the_seconds_in_which_they_were_due() {
        let second = Duration::from_secs(1);
        let made =
            GeneratedEvent { url: 0, values: [0; 5], visitor: 1, load_ms: 1, engaged_ms: 1, time: NOW };
        let batch = |count: u64, from: Duration, to| Batch {
            made: Arc::new(vec![made; count as usize]),
            due: DueTimes::between(from, to, count),
        };
        let timeline = Timeline::of(10 * second);
        let half = Duration::from_millis(500);
        assert_eq!(batch(5, half, 5 * half).parts(&timeline), [0..1, 1..3, 3..5]);
        assert_eq!(batch(3, half, half).parts(&timeline).first(), Some(&(0..3)));
        assert_eq!(batch(1, second, second).due.at(0), second);
    }
}
