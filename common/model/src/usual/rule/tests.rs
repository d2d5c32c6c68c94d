//! Verdicts for the days of made-up sites.

use super::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand_distr::{Binomial, Distribution as _, Gamma, LogNormal, Normal, Poisson};

const DAYS: usize = 4_000;
const SIZES: [f64; 3] = [30.0, 300.0, 300_000.0];
const MEAN: Scale = Scale::Mean { variance: VALUE_VARIANCE };

#[derive(Clone, Copy, Debug)]
struct Site {
    scale: Scale,
    place: Place,
    events: f64,
    /// Relative standard deviation of the days, beside Poisson noise.
    drift: f64,
    weeks: usize,
}

impl Site {
    /// Draws a day whose number is `factor` times the ordinary one.
    fn day(self, factor: f64, random: &mut StdRng) -> Observed {
        let level = self.events * Normal::new(1.0, self.drift).unwrap().sample(random).max(0.01);
        let level = if self.scale.is_total() { level * factor } else { level };
        let events = poisson(level, random).max(1.0);
        let sum = Gamma::new(events, 5_000.0).unwrap().sample(random);
        let value = match self.scale {
            Scale::Count => events,
            Scale::Amount => sum.round(),
            Scale::Rate => poisson(2.5 * factor * events, random) / events,
            Scale::Fraction => {
                Binomial::new(events as u64, 0.5 * factor).unwrap().sample(random) as f64 / events
            }
            Scale::Mean { .. } => factor * sum / events,
        };
        Observed { value, events }
    }

    fn assert_share(self, factor: f64, verdict: Verdict, at_least: f64) {
        let random = &mut StdRng::seed_from_u64(1);
        let mut hits = 0;
        for _ in 0..DAYS {
            let weeks: Vec<Observed> = (0..self.weeks).map(|_| self.day(1.0, random)).collect();
            let judgement = against_weeks(self.scale, self.place, Some(self.day(factor, random)), &weeks);
            hits += usize::from(judgement.verdict == Ok(verdict));
        }
        assert!(hits as f64 >= at_least * DAYS as f64, "{self:?}: {hits} of {DAYS} days are {verdict:?}");
    }
}

fn poisson(mean: f64, random: &mut StdRng) -> f64 {
    Poisson::new(mean).unwrap().sample(random)
}

fn sites(scale: Scale, events: f64) -> impl Iterator<Item = Site> {
    (MIN_WEEKS..=8).flat_map(move |weeks| {
        [0.0, 0.1].map(|drift| Site { scale, place: Place::Alone, events, drift, weeks })
    })
}

fn judge_count(own: f64, weeks: &[f64]) -> Judgement {
    let weeks: Vec<Observed> = weeks.iter().map(|&value| Observed { value, events: value }).collect();
    against_weeks(Scale::Count, Place::Alone, Some(Observed { value: own, events: own }), &weeks)
}

#[test]
fn nine_of_ten_ordinary_days_are_usual() {
    for scale in [Scale::Count, Scale::Amount, Scale::Rate, Scale::Fraction, MEAN] {
        for site in SIZES.into_iter().flat_map(|events| sites(scale, events)) {
            site.assert_share(1.0, Verdict::Usual, 0.9);
        }
    }
}

#[test]
fn chance_seldom_marks_a_row_of_a_list() {
    for site in sites(Scale::Count, 300.0) {
        Site { place: Place::InList, ..site }.assert_share(1.0, Verdict::Usual, 0.975);
    }
}

#[test]
fn eight_of_ten_days_with_half_more_or_a_third_less_are_noticed() {
    // Prices vary, too, so their sum takes twice the events.
    for (scale, events) in [
        (Scale::Count, 300.0),
        (Scale::Amount, 600.0),
        (Scale::Rate, 300.0),
        (Scale::Fraction, 300.0),
        (MEAN, 300.0),
    ] {
        for site in sites(scale, events).chain(sites(scale, 300_000.0)) {
            site.assert_share(1.5, Verdict::Better, 0.8);
            site.assert_share(2.0 / 3.0, Verdict::Weaker, 0.8);
        }
    }
}

#[test]
fn a_restless_site_gets_a_wider_range_and_one_viral_day_does_not() {
    Site { scale: Scale::Count, place: Place::Alone, events: 300_000.0, drift: 0.3, weeks: 8 }.assert_share(
        1.0,
        Verdict::Usual,
        0.8,
    );
    assert_eq!(judge_count(450.0, &[300.0, 290.0, 9_000.0, 310.0]).verdict, Ok(Verdict::Better));
}

#[test]
fn the_verdict_changes_one_past_each_end_of_the_range() {
    let weeks = [1e6; 8];
    assert_eq!(judge_count(0.0, &weeks).range, Some(UsualRange { low: 8e5, median: 1e6, high: 1.25e6 }));
    let verdicts = [799_999.0, 8e5, 1.25e6, 1_250_001.0].map(|own| judge_count(own, &weeks).verdict);
    assert_eq!(verdicts, [Verdict::Weaker, Verdict::Usual, Verdict::Usual, Verdict::Better].map(Ok));
}

#[test]
fn a_verdict_takes_three_weeks_and_ten_events() {
    assert_eq!(judge_count(900.0, &[300.0; 2]).verdict, Err(Reason::TooFewWeeks));
    assert_eq!(judge_count(9.0, &[0.0; 3]).verdict, Err(Reason::TooFewEvents));
    assert_eq!(judge_count(10.0, &[0.0; 3]).verdict, Ok(Verdict::Better));
    assert_eq!(judge_count(0.0, &[10.0; 3]).verdict, Ok(Verdict::Weaker));
    let large_order = Some(Observed { value: 90_000.0, events: 1.0 });
    for scale in [Scale::Amount, MEAN] {
        let judgement = against_weeks(scale, Place::Alone, large_order, &[Observed::default(); 3]);
        assert_eq!(judgement.verdict, Err(Reason::TooFewEvents));
    }
}

#[test]
fn chance_marks_few_stories_and_links() {
    let random = &mut StdRng::seed_from_u64(1);
    for mean in [12.0, 30.0, 300.0] {
        let mut marks = [0; 3];
        for _ in 0..DAYS {
            let own = poisson(mean, random);
            let equal = (0..10).map(|_| poisson(mean, random)).collect();
            let appeal = LogNormal::new(f64::ln(mean), 1.0).unwrap();
            let unequal = (0..60).map(|_| appeal.sample(random)).collect();
            let judgements = [
                against_share(own, poisson(4.0 * mean, random), 0.25),
                against_stories(own, equal),
                against_stories(appeal.sample(random), unequal),
            ];
            for (count, judgement) in marks.iter_mut().zip(judgements) {
                *count += usize::from(matches!(judgement.verdict, Ok(Verdict::Better | Verdict::Weaker)));
            }
        }
        let [links, equal, unequal] = marks;
        assert!(links < DAYS / 50 && equal < DAYS / 50 && unequal < DAYS / 4, "{mean}: {marks:?}");
    }
}

#[test]
fn a_revenue_can_usually_be_negative() {
    let weeks = [-900.0, -1_000.0, -1_100.0, -950.0, -1_050.0].map(|value| Observed { value, events: 500.0 });
    let judgement = against_weeks(Scale::Amount, Place::InList, Some(weeks[1]), &weeks);
    assert_eq!(judgement.verdict, Ok(Verdict::Usual));
    let cell = crate::usual::columns::integer_cell(judgement.range.map(|range| range.median));
    assert_eq!(cell.kind, Some(tidemark_proto::v1::value::Kind::Number(-1_000.0)));
}
