use super::*;
use tidemark_model::data::blocks::sharding::ShardCount;

const LAG: Duration = Duration::from_secs(5);
const DAY: Duration = Duration::from_secs(86_400);
const TODAY: u32 = 20_000;

fn shard(number: u32) -> ShardId {
    ShardCount::DEFAULT.shard(number).unwrap()
}

fn day(number: u32) -> DayStart {
    DayStart::from_unix_seconds(number * 86_400).unwrap()
}

fn first_bucket(number: u32) -> BucketStart {
    BucketStart::containing(day(number).time())
}

/// Returns a day with commits in its first bucket.
fn listed(number: u32, replaced: u64, newest: u64) -> v1::ListedDay {
    v1::ListedDay {
        day_start_s: day(number).as_unix_seconds(),
        coverage_checksum: replaced * 77,
        replaced: vec![replaced],
        newest: vec![newest],
        ..v1::ListedDay::default()
    }
}

fn comparison(theirs: u64, lacking: &[u32]) -> Comparison {
    let shards: BTreeSet<ShardId> = lacking.iter().copied().map(shard).collect();
    Comparison { theirs, ours: 0, uncommitted: shards.clone(), wanted: shards.clone(), lacking: shards }
}

/// Node with the shards 0 and 1, which accepts events of today and yesterday.
struct Fixture {
    progress: Progress,
    now: Instant,
}

impl Fixture {
    fn new() -> Self {
        let now = Instant::now();
        let mut progress = Progress::new(LAG, now);
        progress.follow(&[shard(0), shard(1)]);
        Self { progress, now }
    }

    fn list(&mut self, timeline: &str, days: Vec<v1::ListedDay>) {
        self.progress.note_listing(v1::ListCommitsReply { timeline: timeline.to_owned(), days });
    }

    fn round_after(&mut self, pause: Duration) {
        self.now += pause;
        self.progress.note_round([shard(0), shard(1)].into_iter(), self.now);
    }

    fn gap(&self, number: u32, asked: u32) -> Option<Gap> {
        let range = (day(asked).time(), day(asked).end());
        self.progress.gap(&[shard(number)], &[range], day(TODAY).time().minus(DAY), self.now)
    }
}

#[test]
fn a_region_that_was_never_heard_may_have_events_of_any_day_and_a_silent_one_only_recent_ones() {
    let mut node = Fixture::new();
    assert_eq!(node.gap(0, TODAY - 500), Some(Gap::Unheard));
    node.round_after(LAG);
    node.now += LAG;
    assert_eq!(node.gap(0, TODAY), None);
    node.now += Duration::from_millis(1);
    assert_eq!(
        [TODAY, TODAY - 2, TODAY - 3].map(|asked| node.gap(0, asked)),
        [Some(Gap::Unheard), Some(Gap::Unheard), None]
    );
    assert_eq!(node.progress.lag(&[shard(0)], node.now), LAG + Duration::from_millis(1));
}

#[test]
fn a_shard_that_was_lost_and_gained_again_is_unheard() {
    let mut node = Fixture::new();
    node.round_after(LAG);
    node.progress.follow(&[shard(1)]);
    node.progress.follow(&[shard(0), shard(1)]);
    assert_eq!([node.gap(0, TODAY), node.gap(1, TODAY)], [Some(Gap::Unheard), None]);
}

#[test]
fn a_new_commit_has_the_allowed_lag_to_be_compared_and_then_concerns_only_its_shards_and_time() {
    let mut node = Fixture::new();
    node.round_after(LAG);
    node.list("a", vec![listed(TODAY, 0, 1)]);
    node.round_after(LAG);
    assert_eq!(node.gap(0, TODAY), None);
    node.round_after(LAG);
    assert_eq!([node.gap(1, TODAY), node.gap(1, TODAY - 1)], [Some(Gap::Lacking), None]);
    node.progress.note_comparison(first_bucket(TODAY), comparison(1, &[0]), node.now);
    assert_eq!([node.gap(0, TODAY), node.gap(1, TODAY)], [Some(Gap::Lacking), None]);
    assert_eq!(node.progress.to_import(&[shard(0)], node.now), [[(first_bucket(TODAY), 1)]]);
    assert!(node.progress.to_import(&[shard(1)], node.now).is_empty());
    node.progress.note_comparison(first_bucket(TODAY), comparison(1, &[]), node.now);
    assert_eq!(node.gap(0, TODAY), None);
}

#[test]
fn an_older_listing_or_comparison_closes_nothing() {
    let mut node = Fixture::new();
    node.list("a", vec![listed(TODAY, 0, 2)]);
    node.list("a", vec![listed(TODAY, 0, 1)]);
    node.progress.note_comparison(first_bucket(TODAY), comparison(1, &[]), node.now);
    assert_eq!(node.progress.to_compare(|_| 0, node.now), [(first_bucket(TODAY), 2)]);
}

#[test]
fn commit_numbers_of_an_emptied_store_are_compared_again() {
    let mut node = Fixture::new();
    node.list("a", vec![listed(TODAY, 0, 2)]);
    node.progress.note_comparison(first_bucket(TODAY), comparison(2, &[]), node.now);
    node.list("b", vec![listed(TODAY, 0, 1)]);
    assert_eq!(node.progress.to_compare(|_| 0, node.now), [(first_bucket(TODAY), 1)]);
}

#[test]
fn a_bucket_that_differs_is_compared_again_only_after_an_own_commit_or_a_long_pause() {
    let mut node = Fixture::new();
    node.list("a", vec![listed(TODAY, 0, 1)]);
    node.progress.note_comparison(first_bucket(TODAY), comparison(1, &[5]), node.now);
    let is_due = |ours: u64, pause| !node.progress.to_compare(|_| ours, node.now + pause).is_empty();
    assert!(!is_due(1, Duration::ZERO) && is_due(1, MIN_RECHECK));
    assert!(!is_due(0, MIN_RECHECK) && is_due(0, MAX_RECHECK));
}

#[test]
fn an_old_day_is_awaited_as_files_and_only_its_later_commits_are_compared() {
    let mut node = Fixture::new();
    let old = |listed| v1::ListedDay { is_old: true, ..listed };
    node.list(
        "a",
        vec![old(listed(TODAY - 99, 1, 1)), old(listed(TODAY - 98, 1, 2)), old(listed(TODAY - 900, 1, 1))],
    );
    let own_days = |own| move |start| if start == day(TODAY - 900) { OwnDay::Expired } else { own };
    node.progress.note_own_days(own_days(OwnDay::Absent));
    node.round_after(LAG);
    assert!(node.progress.awaits_old_days() && node.progress.to_compare(|_| 0, node.now).is_empty());
    assert_eq!(
        [node.gap(0, TODAY - 99), node.gap(0, TODAY - 900), node.gap(0, TODAY)],
        [Some(Gap::Lacking), None, None]
    );
    node.progress.note_own_days(own_days(OwnDay::Present { coverage_checksum: 77 }));
    assert_eq!(node.gap(0, TODAY - 99), None);
    assert_eq!(node.progress.to_compare(|_| 0, node.now), [(first_bucket(TODAY - 98), 2)]);
}

#[test]
fn a_region_is_given_up_only_until_it_answers() {
    let mut node = Fixture::new();
    node.progress.give_up();
    assert_eq!(node.gap(0, TODAY), None);
    node.progress.note_round(std::iter::empty(), node.now);
    assert_eq!(node.gap(0, TODAY), Some(Gap::Unheard));
}
