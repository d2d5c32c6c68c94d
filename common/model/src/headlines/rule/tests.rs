//! Seeded simulations of whole tests. The audience fades, reads arrive up to ten minutes late, and the rule judges every half minute.

use super::*;
use crate::data::frames::dictionary::mix;

const SHOWINGS: f64 = 50_000.0;
const UPDATES: usize = 120;
const UPDATES_PER_STEP: usize = 10;
const SETTLED_AFTER_UPDATES: usize = 14;
/// Updates from a showing to its read. Each is as likely.
const DELAYS: [usize; 8] = [1, 1, 2, 2, 3, 4, 8, 20];
/// Factor by which the number of readers falls from one update to the next: to a tenth in all.
const FEWER_READERS: f64 = 0.981;
/// Factors of the rates at the first and at the last showing. Their mean is 1.
const INTEREST: [f64; 2] = [1.6, 0.4];

struct Outcome {
    winner: Option<usize>,
    /// Of all showings. Those after the end of the test have its winner.
    reads: u64,
    reads_of_even_split: u64,
}

/// Returns a number below 1.
fn draw(state: &mut u64) -> f64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    (mix(mix(*state)) >> 11) as f64 / (1_u64 << 53) as f64
}

fn pick(shares: &[u32], drawn: f64) -> usize {
    let mut rest = drawn * f64::from(shares.iter().sum::<u32>());
    let chosen = shares.iter().position(|&share| {
        rest -= f64::from(share);
        rest < 0.0
    });
    chosen.unwrap()
}

fn simulate(seed: u64, rates: &[f64]) -> Outcome {
    let mut random = mix(seed);
    let first_readers = SHOWINGS * (1.0 - FEWER_READERS) / (1.0 - FEWER_READERS.powi(UPDATES as i32));
    let even = vec![1; rates.len()];
    let mut current = even.clone();
    let empty = Step { counts: vec![Counts::default(); rates.len()], is_settled: false };
    let mut steps = vec![empty; UPDATES / UPDATES_PER_STEP];
    // By the update at which they arrive: the step and the headline of each read.
    let mut arriving = vec![Vec::new(); UPDATES + 20];
    let mut outcome = Outcome { winner: None, reads: 0, reads_of_even_split: 0 };
    let mut shown = 0.0;
    for update in 0..arriving.len() {
        let readers = if update < UPDATES { first_readers * FEWER_READERS.powi(update as i32) } else { 0.0 };
        for _ in 0..readers.round() as u64 {
            let interest = INTEREST[0] + (INTEREST[1] - INTEREST[0]) * shown / SHOWINGS;
            shown += 1.0;
            let [choice, mood] = [draw(&mut random), draw(&mut random)];
            let headline = outcome.winner.unwrap_or_else(|| pick(&current, choice));
            steps[update / UPDATES_PER_STEP].counts[headline].seen += 1;
            if mood < rates[headline] * interest {
                let delay = DELAYS[pick(&[1; DELAYS.len()], draw(&mut random))];
                arriving[update + delay].push((update / UPDATES_PER_STEP, headline));
                outcome.reads += 1;
            }
            outcome.reads_of_even_split += u64::from(mood < rates[pick(&even, choice)] * interest);
        }
        for &(step, headline) in &arriving[update] {
            steps[step].counts[headline].reads += 1;
        }
        for (at, step) in steps.iter_mut().enumerate() {
            step.is_settled = update + 1 >= at * UPDATES_PER_STEP + SETTLED_AFTER_UPDATES;
        }
        if outcome.winner.is_none() {
            let judgement = judge(rates.len(), &steps);
            outcome.winner = judgement.winner;
            current = shares(&judgement.chances);
        }
    }
    outcome
}

fn settled(counts: [Counts; 2]) -> Step {
    Step { counts: counts.into(), is_settled: true }
}

#[test]
fn equal_headlines_get_a_winner_in_at_most_one_test_of_twenty() {
    for (rates, tests) in [(&[0.03; 2][..], 400), (&[0.3; 2], 200), (&[0.03; 5], 100)] {
        let winners = (0..tests).filter(|&seed| simulate(seed, rates).winner.is_some()).count() as u64;
        println!("{rates:?}: {winners} winners in {tests} tests");
        assert!(20 * winners <= tests);
    }
}

#[test]
fn the_better_headline_wins_nine_tests_of_ten_and_gains_reads() {
    let outcomes = Vec::from_iter((0..400).map(|seed| simulate(seed, &[0.02, 0.03])));
    let wins = |headline| outcomes.iter().filter(|outcome| outcome.winner == Some(headline)).count();
    let reads: u64 = outcomes.iter().map(|outcome| outcome.reads).sum();
    let even: u64 = outcomes.iter().map(|outcome| outcome.reads_of_even_split).sum();
    println!("wins of 400: {} and {}; {reads} reads, and {even} with an even split", wins(0), wins(1));
    assert!(wins(1) >= 360 && wins(0) == 0);
    assert!(outcomes.iter().all(|outcome| outcome.reads > outcome.reads_of_even_split));
}

#[test]
fn a_headline_does_not_gain_by_having_the_readers_of_the_best_hour() {
    let step =
        |seen: [u64; 2], percent: u64| settled(seen.map(|seen| Counts { seen, reads: seen * percent / 100 }));
    let judgement = judge(2, &[step([8_500, 1_500], 6), step([1_500, 8_500], 1)]);
    assert!(judgement.winner.is_none() && judgement.chances[0].abs_diff(50) <= 1, "{judgement:?}");
}

#[test]
fn a_test_without_readers_has_even_chances_and_a_long_one_is_exhausted() {
    assert_eq!(judge(4, &[]), Judgement { chances: vec![25; 4], winner: None, is_exhausted: false });
    let is_exhausted = |reads| judge(2, &[settled([Counts { seen: 100_000, reads }; 2])]).is_exhausted;
    assert!(is_exhausted(ENOUGH_READS) && !is_exhausted(ENOUGH_READS - 1));
}
