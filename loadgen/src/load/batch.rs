//! Batches of a producer, as they become due.

use super::options::WireFormat;
use super::recorder::Recorder;
use super::stats::Timeline;
use crate::traffic::profile::Profile;
use crate::traffic::views::{View, ViewGenerator};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::block::MAX_BLOCK_EVENTS;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Poll interval for updating the count of due events. A batch that is due earlier is sent earlier.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Events that are generated without yielding, so that acknowledgements are recorded when they arrive.
const MAX_UNYIELDED_EVENTS: u64 = 4_096;
/// Events in a batch that is sent as blocks: enough for full blocks of 1,000 events on 64 shards. With two or more shards, no profile makes
/// a block that is too large for a node. With one shard, only names far longer than the default do.
const MOST_IN_BLOCKS: u64 = MAX_BLOCK_EVENTS as u64;
/// Events in a batch that is sent as rows, in one message. With the longest names it stays below the 4 MiB that a node accepts.
const MOST_IN_ROWS: u64 = 8_192;
/// Size of an event with stories, in plain views.
const STORY_WEIGHT: u64 = 4;

/// Returns the largest number of events in a batch. A batch that is sent twice is sent as rows.
fn most_events(form: WireFormat, is_sent_twice: bool, profile: &Profile) -> u64 {
    let views = match form {
        WireFormat::Blocks if !is_sent_twice => MOST_IN_BLOCKS,
        WireFormat::Blocks | WireFormat::Rows => MOST_IN_ROWS,
    };
    if profile.stories { views / STORY_WEIGHT } else { views }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct DueTimes {
    first: Duration,
    step: Duration,
}

impl DueTimes {
    /// Spreads `count` events evenly from `first` to `last`.
    fn between(first: Duration, last: Duration, count: u64) -> Self {
        let steps = count.saturating_sub(1).max(1);
        Self { first, step: last.saturating_sub(first).div_f64(steps as f64) }
    }

    /// Returns the time at which the event at this position was due.
    pub(super) fn at(self, place: u64) -> Duration {
        self.first + self.step.mul_f64(place as f64)
    }
}

/// Events that are sent together.
#[derive(Clone)]
pub(super) struct Batch {
    pub(super) views: Arc<Vec<View>>,
    pub(super) due: DueTimes,
    pub(super) is_sent_twice: bool,
}

impl Batch {
    pub(super) fn count(&self) -> u64 {
        self.views.len() as u64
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

    pub(super) fn events(&self, generator: &ViewGenerator) -> Vec<v1::Event> {
        self.views.iter().map(|view| generator.event(view)).collect()
    }
}

/// Source of one producer's batches. The producers of a run take its events in turn.
pub(super) struct Batcher<'a> {
    recorder: &'a Recorder,
    producer: u32,
    started: Instant,
    started_at: EventTime,
    stop: &'a CancellationToken,
    /// Time at which the run was stopped early. No events are due after it.
    stopped: Option<Duration>,
    /// Numbers, among the events of all producers, of those that are due while a URL is viral.
    viral: Range<u64>,
    /// Events that were recorded as due.
    due: u64,
    /// Events in earlier batches.
    batched: u64,
}

impl<'a> Batcher<'a> {
    /// Makes the source for a run that began at `started`, which the wall clock calls `started_at`.
    pub(super) fn new(
        recorder: &'a Recorder,
        producer: u32,
        started: Instant,
        started_at: EventTime,
        stop: &'a CancellationToken,
    ) -> Self {
        let schedule = &recorder.options.schedule;
        let viral = recorder.options.profile.viral;
        let viral =
            viral.map_or(0..0, |viral| schedule.due(viral.after)..schedule.due(viral.after + viral.lasts));
        Self { recorder, producer, started, started_at, stop, stopped: None, viral, due: 0, batched: 0 }
    }

    /// Waits until a batch is full, or its first event has lingered. Returns `None` at the end of the run.
    pub(super) async fn next(&mut self) -> Option<Batch> {
        let options = &self.recorder.options;
        let first = self.batched;
        let is_sent_twice = self.recorder.generator.is_sent_twice(self.number_in_run(first));
        let limit = first + most_events(options.form, is_sent_twice, &options.profile);
        let send_at = self.due_at(limit - 1).min(self.due_at(first) + self.linger());
        let mut views = Vec::new();
        loop {
            let elapsed = self.record_due();
            let is_ended = self.stopped.is_some() || elapsed >= options.schedule.duration;
            if Instant::now() > self.deadline() || (is_ended && first >= self.due) {
                return None;
            }
            self.generate(&mut views, self.due.min(limit)).await;
            if !views.is_empty() && (is_ended || elapsed >= send_at) {
                self.batched += views.len() as u64;
                let due = self.due_times(first, views.len() as u64);
                return Some(Batch { views: Arc::new(views), due, is_sent_twice });
            }
            tokio::time::sleep_until(self.started + send_at.min(elapsed + POLL_INTERVAL)).await;
        }
    }

    /// Returns the time after which events are not sent any more.
    pub(super) fn deadline(&self) -> Instant {
        let options = &self.recorder.options;
        self.started + self.stopped.unwrap_or(options.schedule.duration) + options.retry_for
    }

    /// Records the events that have become due. Returns the time on the schedule.
    fn record_due(&mut self) -> Duration {
        if self.stop.is_cancelled() && self.stopped.is_none() {
            self.stopped = Some(self.started.elapsed());
        }
        let elapsed = self.stopped.unwrap_or_else(|| self.started.elapsed());
        let schedule = &self.recorder.options.schedule;
        let due = schedule.due(elapsed).saturating_sub(self.producer.into()).div_ceil(self.producers());
        if due > self.due {
            self.recorder
                .records()
                .timeline
                .note(elapsed.min(schedule.duration), |now| now.due += due - self.due);
            self.due = due;
        }
        elapsed
    }

    /// Generates events up to this number as they become due. Generating a whole batch at once would occupy the processor in bursts.
    async fn generate(&self, views: &mut Vec<View>, until: u64) {
        let first = self.batched + views.len() as u64;
        for from in (first..until).step_by(MAX_UNYIELDED_EVENTS as usize) {
            let count = (until - from).min(MAX_UNYIELDED_EVENTS);
            let due = self.due_times(from, count);
            for place in 0..count {
                let number = self.number_in_run(from + place);
                let time = self.recorder.options.event_time(self.started_at, due.at(place));
                views.push(self.recorder.generator.view(number, self.viral.contains(&number), time));
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns the wait of a batch's first event. The first batches of producers wait for different times: producers in step would create
    /// load peaks that real traffic does not have.
    fn linger(&self) -> Duration {
        let linger = self.recorder.options.linger;
        if self.batched == 0 { linger * (self.producer + 1) / self.producers() as u32 } else { linger }
    }

    fn due_times(&self, first: u64, count: u64) -> DueTimes {
        DueTimes::between(self.due_at(first), self.due_at(first + count - 1), count)
    }

    fn due_at(&self, number: u64) -> Duration {
        self.recorder.options.schedule.due_at(self.number_in_run(number))
    }

    /// Converts the number of this producer's event to its number among all producers' events.
    fn number_in_run(&self, number: u64) -> u64 {
        number * self.producers() + u64::from(self.producer)
    }

    fn producers(&self) -> u64 {
        self.recorder.options.producers.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::profile::MAX_URLS;
    use prost::Message as _;
    use tidemark_model::data::blocks::sharding::ShardCount;
    use tidemark_model::data::blocks::split::{SplitRules, split};
    use tidemark_model::data::events::event::TimeRules;
    use tidemark_model::data::web::canonical::KeepParams;
    use tidemark_proto::MAX_BATCH_BYTES;

    const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);

    /// Profile with long names, in which nearly every event has a URL of its own.
    fn extreme() -> Profile {
        Profile {
            sites: 10_000,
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
        let generator = ViewGenerator::new(profile, 7, &"r".repeat(40), NOW, 20_000.0);
        let views = (0..most_events(form, false, profile)).map(|number| generator.view(number, false, NOW));
        v1::EventBatch {
            producer: vec![7; 16].into(),
            seq: u64::MAX,
            sealed_at_ms: NOW.as_unix_ms(),
            events: views.map(|view| generator.event(&view)).collect(),
        }
    }

    #[test]
    fn the_largest_batch_of_rows_is_small_enough_for_a_node() {
        for stories in [false, true] {
            let bytes = largest(WireFormat::Rows, &Profile { stories, ..extreme() }).encoded_len();
            assert!(bytes < MAX_BATCH_BYTES, "{bytes} bytes");
        }
    }

    #[test]
    fn the_largest_block_is_small_enough_for_a_node_although_there_are_few_shards() {
        for (shards, profile) in
            [(1, Profile::default()), (2, extreme()), (2, Profile { stories: true, ..extreme() })]
        {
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
        let view =
            View { url: 0, reader: Default::default(), load_ms: 1, engaged_ms: 1, time: NOW, step: None };
        let batch = |count: u64, from: Duration, to| Batch {
            views: Arc::new(vec![view; count as usize]),
            is_sent_twice: false,
            due: DueTimes::between(from, to, count),
        };
        let timeline = Timeline::of(10 * second);
        let half = Duration::from_millis(500);
        assert_eq!(batch(5, half, 5 * half).parts(&timeline), [0..1, 1..3, 3..5]);
        assert_eq!(batch(3, half, half).parts(&timeline).first(), Some(&(0..3)));
        assert_eq!(batch(1, second, second).due.at(0), second);
    }
}
