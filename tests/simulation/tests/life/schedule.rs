//! Schedule of a seed: the shape of its cluster, and its operations.
//!
//! Each seed has a random part of all operations and quirks. So a frequent failure does not hide a rare one, and those that a seed has occur
//! often enough to meet each other.

use crate::life::calendar::{DAY, HOUR, MINUTE};
use crate::life::dice::Dice;

/// Number of long pauses in a life, and of operations before each.
const SEASONS: i64 = 3;
const OPERATIONS_PER_SEASON: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Shape {
    OneNode,
    ThreeNodes,
    TwoRegions,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Operation {
    /// Time passes. Nodes commit, compact and expire by themselves, and may be killed in a step of the merge.
    Pass(i64),
    Post,
    /// A story is published or corrected, and wins subscribers.
    Publish,
    /// Five weeks of steady traffic, and a verdict.
    UsualWeeks,
    /// An owner hides events, and moves a page.
    Correct,
    RemoveSite,
    /// The sender gets no reply, and perhaps a member is killed.
    InterruptPost,
    RepeatPost,
    /// More values of a dimension than the limit, in one bucket.
    ManyValues,
    /// More sites than a commit lists.
    ManySites,
    /// Enough views for a hot URL, and for the totals of a site.
    ViralPage,
    /// The edge accepts events while no node runs, and is killed.
    SpoolAtEdge,
    GrowLog,
    InterruptImport,
    /// Two imports of more old days than a node caches.
    ImportOldDays,
    StoreAway,
    NodeAway,
    /// The link between the regions fails.
    CutRegions,
    RestartAll,
    ChangeOneNode,
    ChangeAllNodes,
    Compact,
    Retain,
    Forget,
    Rebuild,
    BackUp,
    /// The cluster returns to its last backup, with empty data folders.
    GoBack,
    /// The nodes get a restored store, and keep their journals.
    ReplaceStore,
    MoveStore,
}

/// Operations that a seed may lack, each once for each share of its frequency.
const OPTIONAL: [Operation; 25] = {
    use Operation::*;
    [
        InterruptPost,
        RepeatPost,
        RepeatPost,
        RepeatPost,
        ManyValues,
        ManyValues,
        SpoolAtEdge,
        GrowLog,
        InterruptImport,
        StoreAway,
        NodeAway,
        CutRegions,
        RestartAll,
        ChangeOneNode,
        ChangeOneNode,
        ChangeAllNodes,
        Compact,
        Compact,
        Retain,
        Forget,
        Rebuild,
        BackUp,
        GoBack,
        ReplaceStore,
        MoveStore,
    ]
};

/// Operations that take as long as the rest of a life. Few seeds have them, and only once.
const EXPENSIVE: [Operation; 3] = [Operation::ManySites, Operation::ViralPage, Operation::ImportOldDays];

/// Unusual input that a seed may lack.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Quirk {
    /// Senders write `www.` before a site.
    Www,
    /// Filters have letters that URLs escape.
    Accents,
    /// URLs have a parameter that a setting keeps.
    Parameters,
    /// Posts leave their times to the receiver, or have `sent`.
    ReceiverTimes,
    /// Logs end within a line.
    HalfLines,
}

const QUIRKS: [Quirk; 5] =
    [Quirk::Www, Quirk::Accents, Quirk::Parameters, Quirk::ReceiverTimes, Quirk::HalfLines];

pub(crate) struct Schedule {
    pub(crate) seed: u64,
    pub(crate) shape: Shape,
    pub(crate) quirks: Vec<Quirk>,
    /// Operations with the seeds of their details, so that leaving one out changes the others little.
    pub(crate) steps: Vec<(Operation, u64)>,
}

impl Schedule {
    /// Draws the schedule of a seed. `without` has names of operations and quirks, separated by commas.
    pub(crate) fn draw(seed: u64, without: &str) -> Self {
        let mut dice = Dice::new(seed);
        let shape = [Shape::TwoRegions, Shape::OneNode, Shape::ThreeNodes][seed as usize % 3];
        let days = if seed.is_multiple_of(4) { 750 } else { dice.between(100, 150) };
        let mut quirks: Vec<Quirk> = QUIRKS.into_iter().filter(|_| dice.one_in(2)).collect();
        let mut choices = vec![Operation::Post; 3];
        choices.extend([6 * MINUTE, 70 * MINUTE, 26 * HOUR, 3 * DAY].map(Operation::Pass));
        choices.extend(OPTIONAL.into_iter().filter(|_| dice.one_in(2)));
        choices.retain(|&operation| operation != Operation::CutRegions || shape == Shape::TwoRegions);

        let mut operations = Vec::new();
        for _ in 0..SEASONS {
            operations.push(Operation::Post);
            operations.extend((1..OPERATIONS_PER_SEASON).map(|_| dice.pick(&choices)));
            operations.push(Operation::Pass(days * DAY / SEASONS + dice.between(0, DAY)));
        }
        for operation in EXPENSIVE {
            if dice.one_in(10) {
                operations.insert(dice.index(operations.len()), operation);
            }
        }
        let mut steps: Vec<_> = operations.into_iter().map(|operation| (operation, dice.seed())).collect();

        let always = [
            &[Operation::Publish; 3][..],
            &[Operation::UsualWeeks],
            &[Operation::Correct; 3],
            &[Operation::RemoveSite],
        ];
        for operation in always.concat() {
            steps.insert(dice.index(steps.len()), (operation, dice.seed()));
        }

        let is_wanted = |name: String| without.split(',').all(|unwanted| unwanted != name);
        steps.retain(|(operation, _)| is_wanted(format!("{operation:?}")));
        quirks.retain(|quirk| is_wanted(format!("{quirk:?}")));
        Self { seed, shape, quirks, steps }
    }
}
