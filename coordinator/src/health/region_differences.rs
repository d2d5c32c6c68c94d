//! Compares the receipts of this region with those of the others, in the background.
//!
//! The exchange compares identities of blocks. Receipts are an independent check: they count the events in these blocks.

use crate::admission::Reader;
use crate::cluster::fanout::Deadline;
use crate::cluster::regions::{RegionPeers, Regions};
use crate::query::QueryService;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::data::events::event::GRACE;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tokio::time::sleep;

const HOUR_S: u32 = 3600;
/// Hours that are compared in turn. Late events change no older ones by default.
const HOURS: u32 = 48;
/// Hours with differences that a round compares again, and differences that are kept of an hour.
const MAX_REPEATED_HOURS: usize = 4;
const MAX_PER_HOUR: usize = 100;
const RECEIPTS_WITHIN: Duration = Duration::from_secs(20);

/// Counted events by bucket and site.
type Counts = BTreeMap<(u32, String), u64>;

/// Differences to one region. Pure.
#[derive(Debug, Default)]
struct Ledger {
    rounds: u32,
    /// By the start of an hour: the differences of its last comparison, each with whether the one before had the same numbers.
    hours: BTreeMap<u32, Vec<(v1::RegionDifference, bool)>>,
}

impl Ledger {
    /// Returns the hours of the next round: the last two, one in turn, and those with differences. Drops hours that are too old.
    fn next_hours(&mut self, now_s: u32) -> BTreeSet<u32> {
        let ago = |hours: u32| (now_s - now_s % HOUR_S).saturating_sub(hours * HOUR_S);
        self.hours.retain(|&hour, _| hour >= ago(HOURS));
        self.rounds = self.rounds.wrapping_add(1);
        let is_new = |hour: &&u32| self.hours[*hour].iter().any(|(_, remains)| !remains);
        let (new, confirmed): (Vec<&u32>, Vec<&u32>) = self.hours.keys().rev().partition(is_new);
        let differing = new.into_iter().chain(confirmed).take(MAX_REPEATED_HOURS).copied();
        [0, 1, 2 + self.rounds % (HOURS - 1)].map(ago).into_iter().chain(differing).collect()
    }

    /// Records a comparison. Events on their way make a difference too, but not twice with the same numbers.
    fn note(&mut self, region: &str, hour: u32, here: &Counts, there: &Counts) {
        let before = self.hours.remove(&hour).unwrap_or_default();
        let keys: BTreeSet<&(u32, String)> = here.keys().chain(there.keys()).collect();
        let all = keys.into_iter().map(|key| v1::RegionDifference {
            region: region.to_owned(),
            site: key.1.clone(),
            bucket_start_s: key.0,
            counted_here: here.get(key).copied().unwrap_or(0),
            counted_there: there.get(key).copied().unwrap_or(0),
        });
        let differing =
            all.filter(|difference| difference.counted_here != difference.counted_there).take(MAX_PER_HOUR);
        let with_age = differing.map(|difference| {
            let remains = before.iter().any(|(earlier, _)| *earlier == difference);
            (difference, remains)
        });
        let differences: Vec<_> = with_age.collect();
        self.hours.extend((!differences.is_empty()).then_some((hour, differences)));
    }

    fn remaining(&self) -> impl Iterator<Item = &v1::RegionDifference> {
        self.hours.values().flatten().filter(|(_, remains)| *remains).map(|(difference, _)| difference)
    }
}

/// Compares receipts at an interval, forever.
pub(crate) async fn compare_receipts(regions: &Regions, queries: &QueryService, every: Duration) {
    let mut ledgers: BTreeMap<String, Ledger> = BTreeMap::new();
    loop {
        sleep(every).await;
        let closed_until = BucketStart::containing(queries.now().minus(GRACE));
        for other in regions.reachable() {
            let ledger = ledgers.entry(other.name.clone()).or_default();
            for hour in ledger.next_hours(closed_until.as_unix_seconds()) {
                let from = BucketStart::containing(EventTime::from_unix_ms(i64::from(hour) * 1000));
                let to = BucketStart::containing(from.time().plus(Duration::from_secs(HOUR_S.into())))
                    .min(closed_until);
                if from < to
                    && let (Some(here), Some(there)) = tokio::join!(
                        counts(queries, &regions.own, (from, to)),
                        counts(queries, &other, (from, to))
                    )
                {
                    ledger.note(&other.name, hour, &here, &there);
                }
            }
        }
        let mut remaining: Vec<v1::RegionDifference> =
            ledgers.values().flat_map(Ledger::remaining).cloned().collect();
        remaining.sort_by_key(|difference| Reverse(difference.bucket_start_s));
        remaining.truncate(MAX_PER_HOUR);
        let reported = regions.differences();
        for new in remaining.iter().filter(|difference| !reported.contains(difference)) {
            let v1::RegionDifference { region, site, counted_here, counted_there, .. } = new;
            let bucket = EventTime::from_unix_ms(i64::from(new.bucket_start_s) * 1000);
            tracing::warn!(region, site, %bucket, counted_here, counted_there, "receipts of two regions differ");
        }
        regions.set_differences(remaining);
    }
}

/// Returns the counted events of a region; `None` if they are incomplete, for instance while it is behind.
async fn counts(
    queries: &QueryService,
    region: &RegionPeers,
    (from, to): (BucketStart, BucketStart),
) -> Option<Counts> {
    let request = v1::ReceiptsRequest {
        from_s: from.as_unix_seconds(),
        to_s: to.as_unix_seconds(),
        without_bound_sites: true,
        ..v1::ReceiptsRequest::default()
    };
    let job = queries.job(&Reader::without_site(&Caller::Member));
    let sums =
        queries.receipts_of(&job, &region.peers, &request, Deadline::after(RECEIPTS_WITHIN)).await.ok()?;
    let counts =
        sums.receipts.into_iter().map(|receipt| ((receipt.bucket_start_s, receipt.site), receipt.counted));
    sums.missing.is_empty().then(|| counts.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: u32 = 1_000 * HOUR_S + 600;

    fn counts(counted: u64) -> Counts {
        [((0, "same.example".to_owned()), 9), ((300, "a.example".to_owned()), counted)].into()
    }

    #[test]
    fn a_difference_remains_only_if_two_comparisons_have_the_same_numbers() {
        let mut ledger = Ledger::default();
        let mut remaining = |here, there| {
            ledger.note("us", 0, &counts(here), &counts(there));
            ledger
                .remaining()
                .map(|difference| {
                    (difference.site.clone(), difference.counted_here, difference.counted_there)
                })
                .collect::<Vec<_>>()
        };
        assert_eq!(remaining(5, 4), []);
        assert_eq!(remaining(8, 7), [], "late events are on their way");
        assert_eq!(remaining(8, 7), [("a.example".to_owned(), 8, 7)]);
        assert_eq!(remaining(8, 8), []);
    }

    #[test]
    fn all_hours_of_two_days_have_their_turn_and_one_with_a_difference_is_repeated() {
        let mut ledger = Ledger::default();
        let differing = 970 * HOUR_S;
        ledger.note("us", differing, &counts(1), &Counts::new());
        let rounds: Vec<BTreeSet<u32>> = (1..HOURS).map(|_| ledger.next_hours(NOW_S)).collect();
        assert!(rounds.iter().all(|hours| hours.contains(&differing) && hours.len() <= 4));
        assert_eq!(
            rounds.into_iter().flatten().collect::<BTreeSet<_>>(),
            (952..=1_000).map(|hour| hour * HOUR_S).collect()
        );
        assert!(!ledger.next_hours(NOW_S + 19 * HOUR_S).contains(&differing));
    }
}
