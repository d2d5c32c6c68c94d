//! Headline tests: links to a story show one of several headlines, until one of them wins.
//!
//! ```text
//! record in the settings --> edge --> script on the page --> events --> coordinator --> record
//!                            `shown`                                    `steps`, `judge`
//! ```
//!
//! The page reports three kinds of events, each once in a visit, with the headline's [`label`] as `visit_headline`. All counts of a test are
//! therefore ordinary queries. The record keeps only what the [`rule`] has concluded from them.

pub mod rule;

use crate::data::time::EventTime;
use crate::data::web::visits::VISIT_HEADLINE;
use crate::query::condition::filter_by;
use rule::{Counts, Judgement, Step};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_proto::v1::{self, HeadlineOutcome, value::Kind};

/// Kind of the event for a link that was on the screen.
pub const SEEN: &str = "headline_seen";
/// Kind of the event for a click on it.
pub const CLICK: &str = "headline_click";
/// Kind of the event for 15 seconds of reading after that click. It has the time at which the link was seen, and no visitor.
pub const READ: &str = "headline_read";
/// All these kinds.
pub const KINDS: [&str; 3] = [SEEN, CLICK, READ];

/// Most headlines of a test, with the story's own.
pub const MAX_HEADLINES: usize = 5;
/// Time after which a test without a winner ends.
pub const LONGEST_TEST: Duration = Duration::from_hours(24);
/// Time for which links show a winner. It would otherwise hide a later correction of the story's headline for good.
pub const WINNER_SHOWN_FOR: Duration = Duration::from_hours(24);
/// Time from the start of a step of five minutes until most of its reads have arrived.
const SETTLED_AFTER: Duration = Duration::from_mins(7);
/// Smallest change of a chance that is stored, in percent. Each change is a new version of the settings.
const MIN_CHANGE: u32 = 2;

/// Returns the value of `visit_headline` for the headline at a position: `7.B Ferry stops in March`.
pub fn label(test: &v1::HeadlineTest, position: usize) -> String {
    let letter = char::from(b'A' + position as u8);
    format!("{}.{letter} {}", test.number, test.headlines[position]).trim_end().to_owned()
}

/// Returns a test that has just begun. The first headline is the story's own.
pub fn new_test(url: String, headlines: Vec<String>) -> v1::HeadlineTest {
    let chances = vec![100 / headlines.len() as u32; headlines.len()];
    v1::HeadlineTest { url, headlines, chances, ..v1::HeadlineTest::default() }
}

/// Returns true until a test has ended.
pub fn is_running(test: &v1::HeadlineTest) -> bool {
    test.outcome() == HeadlineOutcome::Running
}

/// Returns the percentage of new readers who get each headline now.
pub fn shares(test: &v1::HeadlineTest, started: EventTime, now: EventTime) -> Vec<u32> {
    // An edge stops in time although no coordinator has ended the test.
    if is_running(test) && now.since(started) < LONGEST_TEST {
        return rule::shares(&test.chances);
    }
    let shown = if now.as_unix_ms() < test.shown_until_ms { test.winner as usize } else { 0 };
    (0..test.headlines.len()).map(|at| if at == shown { 100 } else { 0 }).collect()
}

/// Returns the headlines for the pages of a site; `None` if all links keep their own.
pub fn shown(
    site: &str,
    test: &v1::HeadlineTest,
    started: EventTime,
    now: EventTime,
) -> Option<v1::ShownStory> {
    let shares = shares(test, started, now);
    if shares.first().is_none_or(|&own| own == 100) {
        return None;
    }
    let headlines = (0..).zip(shares).filter(|(_, share)| *share > 0).map(|(at, share)| v1::ShownHeadline {
        text: if at == 0 { String::new() } else { test.headlines[at].clone() },
        label: if is_running(test) { label(test, at) } else { String::new() },
        share,
    });
    Some(v1::ShownStory {
        site: site.to_owned(),
        test: test.number,
        url: test.url.clone(),
        title: test.headlines[0].clone(),
        headlines: headlines.collect(),
    })
}

/// Returns the query whose answer [`steps`] reads. `kind` is the name by which filters select kinds.
pub fn steps_query(site: &str, test: &v1::HeadlineTest, started: EventTime, kind: &str) -> v1::Query {
    let prefix = Some(format!("{}.", test.number));
    let of_test = v1::Filter { dimension: VISIT_HEADLINE.to_owned(), prefix, ..v1::Filter::default() };
    v1::Query {
        site: site.to_owned(),
        from: started.to_string(),
        // The clock of the coordinator that has started the test may be ahead.
        to: started.plus(LONGEST_TEST).to_string(),
        granularity: "5m".to_owned(),
        measures: [SEEN, READ].map(|kind| format!("count({kind})")).into(),
        group_by: vec![VISIT_HEADLINE.to_owned()],
        filters: vec![filter_by(kind, [SEEN, READ]), of_test],
        ..v1::Query::default()
    }
}

/// Returns the counts of each five minutes. Any page can send labels, and another region may have a test with the same number.
pub fn steps(test: &v1::HeadlineTest, answer: &v1::Answer, now: EventTime) -> Vec<Step> {
    let labels = Vec::from_iter((0..test.headlines.len()).map(|at| label(test, at)));
    let mut steps: BTreeMap<&str, Vec<Counts>> = BTreeMap::new();
    for row in &answer.rows {
        let values = Vec::from_iter(row.values.iter().filter_map(|value| value.kind.as_ref()));
        if let [Kind::Text(time), Kind::Text(label), &Kind::Integer(seen), &Kind::Integer(reads)] = values[..]
            && let Some(at) = labels.iter().position(|known| known == label)
        {
            steps.entry(time).or_insert_with(|| vec![Counts::default(); labels.len()])[at] =
                Counts { seen, reads };
        }
    }
    let is_settled =
        |time| EventTime::parse_rfc3339(time).is_ok_and(|start| now.since(start) >= SETTLED_AFTER);
    steps.into_iter().map(|(time, counts)| Step { counts, is_settled: is_settled(time) }).collect()
}

/// Returns a running test with the conclusions from its counts; `None` if they are no news.
pub fn judge(
    test: &v1::HeadlineTest,
    started: EventTime,
    steps: &[Step],
    now: EventTime,
) -> Option<v1::HeadlineTest> {
    let Judgement { chances, winner, is_exhausted } = rule::judge(test.headlines.len(), steps);
    let has_moved = chances.iter().zip(&test.chances).any(|(new, old)| new.abs_diff(*old) >= MIN_CHANGE);
    let mut judged = v1::HeadlineTest { chances, ..test.clone() };
    if let Some(winner) = winner {
        end(&mut judged, HeadlineOutcome::Winner, now);
        judged.winner = winner as u32;
        judged.shown_until_ms = now.plus(WINNER_SHOWN_FOR).as_unix_ms();
    } else if is_exhausted || now.since(started) >= LONGEST_TEST {
        end(&mut judged, HeadlineOutcome::NoDifference, now);
    }
    (has_moved || !is_running(&judged)).then_some(judged)
}

/// Ends a test if it runs, and gives links their own headlines back.
pub fn stop(test: &mut v1::HeadlineTest, now: EventTime) {
    if is_running(test) {
        end(test, HeadlineOutcome::Stopped, now);
    }
    test.shown_until_ms = 0;
}

fn end(test: &mut v1::HeadlineTest, outcome: HeadlineOutcome, now: EventTime) {
    test.set_outcome(outcome);
    test.ended_ms = now.as_unix_ms();
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: EventTime = EventTime::from_unix_ms(1_700_000_000_000);
    const SECOND: Duration = Duration::from_secs(1);

    fn test() -> v1::HeadlineTest {
        v1::HeadlineTest { number: 7, ..new_test("/a".to_owned(), vec![String::new(), "Other".to_owned()]) }
    }

    fn shown_at(test: &v1::HeadlineTest, now: EventTime) -> Vec<String> {
        let headlines = shown("a.example", test, START, now).unwrap_or_default().headlines;
        headlines.iter().map(|each| format!("{}|{}|{}", each.text, each.label, each.share)).collect()
    }

    fn step(reads: [u64; 2]) -> Vec<Step> {
        vec![Step { counts: reads.map(|reads| Counts { seen: 1_000, reads }).into(), is_settled: true }]
    }

    #[test]
    fn a_test_without_a_winner_ends_after_a_day() {
        let end = START.plus(LONGEST_TEST);
        assert_eq!(shown_at(&test(), end.minus(SECOND)), ["|7.A|50", "Other|7.B Other|50"]);
        assert_eq!(judge(&test(), START, &step([20, 20]), end.minus(SECOND)), None);
        assert!(shown_at(&test(), end).is_empty());
        let ended = judge(&test(), START, &step([20, 20]), end).unwrap();
        assert_eq!(ended.outcome(), HeadlineOutcome::NoDifference);
    }

    #[test]
    fn links_show_a_winner_for_a_day_or_until_an_editor_stops_it() {
        let mut won = judge(&test(), START, &step([10, 60]), START).unwrap();
        let end = START.plus(WINNER_SHOWN_FOR);
        assert_eq!(shown_at(&won, end.minus(SECOND)), ["Other||100"]);
        assert!(shown_at(&won, end).is_empty());
        stop(&mut won, START);
        assert!(shown_at(&won, START).is_empty() && won.outcome() == HeadlineOutcome::Winner);
        assert!(shown_at(&judge(&test(), START, &step([60, 10]), START).unwrap(), START).is_empty());
    }
}
