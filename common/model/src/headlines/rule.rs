//! The rule of a headline test. It counts only clicks that led to reading, so bait loses.
//!
//! Three things would fool a comparison of rates:
//! * **The audience fades**, and the shares of the headlines change. A headline that had most readers early would look best. So headlines are
//!   compared only within steps of five minutes: each should get the step's reads in proportion to its showings.
//! * **Reading takes time.** A read counts in the step of its showing, and a step can decide only when most of its reads have arrived.
//! * **The test is judged again and again.** A usual test of significance then finds a difference sooner or later. So a winner needs a ratio of
//!   likelihoods, which equal headlines reach at any time with a probability of at most one over that ratio (Ville's inequality).

/// Largest probability that equal headlines get a winner.
const FALSE_WINNERS: f64 = 0.05;
/// Factors by which a better headline may beat another one. The evidence is the mean over all of them.
const LIFTS: [f64; 6] = [1.1, 1.2, 1.35, 1.5, 2.0, 3.0];
/// Reads for each headline after which a difference is too small to wait for.
const ENOUGH_READS: u64 = 3_000;
/// Percentage of the readers that is divided evenly. Without readers, a headline with a bad start could neither recover nor be beaten.
const EVEN_PERCENT: u32 = 30;
/// Reads at the average rate that each headline starts with, so that the first few move little.
const PRIOR_READS: f64 = 5.0;
/// Logarithms of the relative rates at which the chances are added up: this many steps to each side of 0, and their width.
const GRID_STEPS: i32 = 600;
const GRID_WIDTH: f64 = 0.005;

/// Counts of one headline in one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Visits that have seen it.
    pub seen: u64,
    /// Visits that have clicked it, and then read the story.
    pub reads: u64,
}

/// Five minutes of a test.
#[derive(Clone, Debug)]
pub struct Step {
    /// By headline.
    pub counts: Vec<Counts>,
    /// False while many of its reads are still to come.
    pub is_settled: bool,
}

/// Conclusions from the counts so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Judgement {
    /// By headline: the chance of being the best, in percent.
    pub chances: Vec<u32>,
    /// Position of the headline that beats each other one.
    pub winner: Option<usize>,
    /// True if further readers would hardly find a winner.
    pub is_exhausted: bool,
}

/// Judges a test.
pub fn judge(headlines: usize, steps: &[Step]) -> Judgement {
    let settled = Vec::from_iter(steps.iter().filter(|step| step.is_settled).map(|step| &step.counts[..]));
    let all = Vec::from_iter(steps.iter().map(|step| &step.counts[..]));
    // Any of the headlines could win by chance, so they share the probability of that.
    let needed = headlines as f64 / FALSE_WINNERS;
    let beats_all =
        |&one: &usize| (0..headlines).all(|other| other == one || evidence(&settled, one, other) >= needed);
    let reads: u64 = settled.iter().copied().flatten().map(|counts| counts.reads).sum();
    Judgement {
        chances: chances(headlines, &all),
        winner: (0..headlines).find(beats_all),
        is_exhausted: reads >= ENOUGH_READS * headlines as u64,
    }
}

/// Returns the percentage of the readers for each headline: Thompson sampling, above a floor.
pub fn shares(chances: &[u32]) -> Vec<u32> {
    let floor = EVEN_PERCENT / chances.len().max(1) as u32;
    chances.iter().map(|chance| floor + chance * (100 - EVEN_PERCENT) / 100).collect()
}

/// Returns how much likelier the reads of two headlines are if `one` is better than if they are equal.
fn evidence(steps: &[&[Counts]], one: usize, other: usize) -> f64 {
    let mut logarithms = [0.0; LIFTS.len()];
    for step in steps.iter().filter(|step| step[one].seen > 0 && step[other].seen > 0) {
        let share = step[one].seen as f64 / (step[one].seen + step[other].seen) as f64;
        let reads = (step[one].reads + step[other].reads) as f64;
        for (logarithm, lift) in logarithms.iter_mut().zip(LIFTS) {
            *logarithm += step[one].reads as f64 * lift.ln() - reads * (share * lift + 1.0 - share).ln();
        }
    }
    logarithms.into_iter().map(f64::exp).sum::<f64>() / LIFTS.len() as f64
}

fn chances(headlines: usize, steps: &[&[Counts]]) -> Vec<u32> {
    let beliefs = Vec::from_iter((0..headlines).map(|headline| belief(steps, headline)));
    let mut below = vec![0.0; headlines];
    let mut chances = vec![0.0; headlines];
    for point in 0..beliefs[0].len() {
        for (headline, chance) in chances.iter_mut().enumerate() {
            let others = (0..headlines).filter(|&other| other != headline);
            let all_are_worse: f64 = others.map(|other| below[other] + beliefs[other][point] / 2.0).product();
            *chance += beliefs[headline][point] * all_are_worse;
        }
        for (below, belief) in below.iter_mut().zip(&beliefs) {
            *below += belief[point];
        }
    }
    let total: f64 = chances.iter().sum();
    chances.iter().map(|chance| (100.0 * chance / total).round() as u32).collect()
}

/// Returns the probability of each point of the grid. A headline's rate, relative to the average one, has a gamma distribution.
fn belief(steps: &[&[Counts]], headline: usize) -> Vec<f64> {
    let mut reads = PRIOR_READS;
    let mut expected = PRIOR_READS;
    for step in steps.iter().filter(|step| step[headline].seen > 0) {
        let all_seen: u64 = step.iter().map(|counts| counts.seen).sum();
        let all_reads: u64 = step.iter().filter(|counts| counts.seen > 0).map(|counts| counts.reads).sum();
        reads += step[headline].reads as f64;
        expected += all_reads as f64 * step[headline].seen as f64 / all_seen as f64;
    }
    let points = (-GRID_STEPS..=GRID_STEPS).map(|step| f64::from(step) * GRID_WIDTH);
    let logarithms = Vec::from_iter(points.map(|point| reads * point - expected * point.exp()));
    let largest = logarithms.iter().copied().fold(f64::MIN, f64::max);
    let densities = Vec::from_iter(logarithms.iter().map(|logarithm| (logarithm - largest).exp()));
    let total: f64 = densities.iter().sum();
    densities.iter().map(|density| density / total).collect()
}

#[cfg(test)]
mod tests;
