//! Verdicts for the days of made-up sites.

use super::lumps::{Amounts, PERCENTILES};
use super::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand_distr::{Binomial, Distribution as _, Gamma, LogNormal, Normal, Pareto, Poisson, StandardUniform};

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
        Observed::new(value, events)
    }

    fn assert_share(self, factor: f64, verdict: Verdict, at_least: f64) {
        let random = &mut StdRng::seed_from_u64(1);
        let mut hits = 0;
        for _ in 0..DAYS {
            let weeks: Vec<Observed> = (0..self.weeks).map(|_| self.day(1.0, random)).collect();
            let judgement =
                against_weeks(self.scale, self.place, Some(self.day(factor, random)), &weeks, None);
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
    let weeks: Vec<Observed> = weeks.iter().map(|&value| Observed::new(value, value)).collect();
    against_weeks(Scale::Count, Place::Alone, Some(Observed::new(own, own)), &weeks, None)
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
    let large_order = Some(Observed::new(90_000.0, 1.0));
    for scale in [Scale::Amount, MEAN] {
        let judgement = against_weeks(scale, Place::Alone, large_order, &[Observed::default(); 3], None);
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
                against_share(own, poisson(4.0 * mean, random), 0.25, 1.0),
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
    let weeks = [-900.0, -1_000.0, -1_100.0, -950.0, -1_050.0].map(|value| Observed::new(value, 500.0));
    let judgement = against_weeks(Scale::Amount, Place::InList, Some(weeks[1]), &weeks, None);
    assert_eq!(judgement.verdict, Ok(Verdict::Usual));
    let cell = crate::usual::columns::integer_cell(judgement.range.map(|range| range.median));
    assert_eq!(cell.kind, Some(tidemark_proto::v1::value::Kind::Number(-1_000.0)));
}

/// Draws the amount of an order, or the views of a visit.
type Draw = fn(&mut StdRng) -> f64;

fn uniform(random: &mut StdRng) -> f64 {
    StandardUniform.sample(random)
}

const ORDERS: [(&str, Draw); 5] = [
    ("one price", |_| 5_000.0),
    ("baskets", |random| LogNormal::new(8.0, 1.0).unwrap().sample(random)),
    // Their sum has 13 times the variance of equal amounts.
    ("wholesale", |random| LogNormal::new(8.0, 1.6).unwrap().sample(random)),
    ("donations", |random| Pareto::new(1_000.0, 1.5).unwrap().sample(random)),
    ("two prices", |random| if uniform(random) < 0.05 { 50_000.0 } else { 1_000.0 }),
];
const VISITS: [(&str, Draw); 5] = [
    ("one page", |_| 1.0),
    ("five pages", |_| 5.0),
    ("steady readers", |random| 1.0 + (1.0 - uniform(random)).log(0.6).floor()),
    ("long tail", |random| f64::min(Pareto::new(1.0, 1.4).unwrap().sample(random), 200.0).floor()),
    ("galleries", |random| if uniform(random) < 0.1 { 20.0 } else { 1.0 }),
];

/// Deals orders or visits to periods by chance. A day or an hour differ only in their mean number.
fn deal(scale: Scale, draw: Draw, per_period: usize, periods: usize, random: &mut StdRng) -> Vec<Observed> {
    let mut dealt = vec![Vec::new(); periods];
    for _ in 0..per_period * periods {
        dealt[(uniform(random) * periods as f64) as usize].push(draw(random));
    }
    dealt.into_iter().map(|lumps| observe(scale, lumps)).collect()
}

fn observe(scale: Scale, mut lumps: Vec<f64>) -> Observed {
    lumps.sort_unstable_by(f64::total_cmp);
    let Some(&max) = lumps.last() else { return Observed::default() };
    let sum: f64 = lumps.iter().sum();
    let count = lumps.len() as f64;
    if scale == Scale::Count {
        return Observed { readers: count, ..Observed::new(sum, sum) };
    }
    let percentiles =
        PERCENTILES.map(|percent| lumps[(lumps.len() * usize::from(percent)).div_ceil(100) - 1]);
    let squares = Amounts { count, mean: sum / count, max, percentiles }.squares();
    let value = if scale == Scale::Amount { sum } else { sum / count };
    Observed { dispersion: Some(count * squares / sum.powi(2)), ..Observed::new(value, count) }
}

/// Returns the share of some periods that get a verdict, each beside other weeks.
fn share(scale: Scale, own: &[Observed], past: &[Observed], weeks: usize, verdict: Verdict) -> f64 {
    let verdicts = own
        .iter()
        .zip(past.windows(weeks))
        .map(|(&own, weeks)| against_weeks(scale, Place::Alone, Some(own), weeks, None).verdict);
    verdicts.filter(|&given| given == Ok(verdict)).count() as f64 / own.len() as f64
}

#[test]
fn orders_and_visits_that_are_dealt_by_chance_give_at_most_one_period_in_twenty_a_verdict() {
    let random = &mut StdRng::seed_from_u64(1);
    for (scale, draws) in [(Scale::Amount, ORDERS), (MEAN, ORDERS), (Scale::Count, VISITS)] {
        for (name, draw) in draws {
            for per_period in [2, 5, 12, 20, 50, 300] {
                let periods = deal(scale, draw, per_period, DAYS.min(100_000 / per_period), random);
                for weeks in [MIN_WEEKS, 5, 8] {
                    let [better, weaker] = [Verdict::Better, Verdict::Weaker]
                        .map(|verdict| share(scale, &periods[weeks..], &periods, weeks, verdict));
                    assert!(
                        better + weaker <= 0.05,
                        "{scale:?}, {name}, {per_period}, {weeks} weeks: {better:.3} + {weaker:.3}"
                    );
                }
            }
        }
    }
}

#[test]
fn twice_or_half_the_orders_or_visits_are_noticed_in_eight_of_ten_periods() {
    let random = &mut StdRng::seed_from_u64(1);
    for (scale, draws) in [(Scale::Amount, ORDERS), (Scale::Count, VISITS)] {
        for (name, draw) in draws {
            let [few, many] = [300, 600].map(|per_period| deal(scale, draw, per_period, 500, random));
            let better = share(scale, &many[8..], &few, 8, Verdict::Better);
            let weaker = share(scale, &few[8..], &many, 8, Verdict::Weaker);
            assert!(better.min(weaker) >= 0.8, "{name}: {better:.2}, {weaker:.2}");
        }
    }
}

#[test]
fn visitors_without_views_do_not_widen_the_range_of_views() {
    let day = |views: f64| Observed { readers: views + 150.0, ..Observed::new(views, views) };
    let judgement = against_weeks(Scale::Count, Place::Alone, Some(day(20.0)), &[day(100.0); 8], None);
    assert_eq!(judgement.verdict, Ok(Verdict::Weaker));
}
