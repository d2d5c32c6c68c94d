//! Earlier answers that are cut, incomplete or empty.

use super::columns::{integer_cell, number, text_cell};
use super::period::Period;
use super::*;

fn answer(rows: Vec<Vec<v1::Value>>) -> v1::Answer {
    v1::Answer {
        columns: vec!["views".to_owned()],
        rows: rows.into_iter().map(|values| v1::Row { values }).collect(),
        facts: Some(v1::Facts { complete: true, ..v1::Facts::default() }),
    }
}

fn total(views: f64) -> v1::Answer {
    answer(vec![vec![integer_cell(Some(views))]])
}

fn with_gap(cause: v1::Cause) -> v1::Answer {
    let missing = vec![v1::Missing { cause: cause.into(), ..v1::Missing::default() }];
    v1::Answer { facts: Some(v1::Facts { missing, ..v1::Facts::default() }), ..total(1.0) }
}

#[test]
fn weeks_without_hours_and_weeks_before_a_page_are_left_out() {
    let now = EventTime::parse_rfc3339("2026-11-22T12:00:00Z").unwrap();
    let filters = vec![url_filter(std::iter::once("/a".to_owned()))];
    let wire = v1::Query { site: "a.example".to_owned(), filters, ..v1::Query::default() };
    let schema = Schema::default();
    let query = Query::parse(&wire, &schema, now).unwrap();
    let period = Period::new(Mode::Weeks, &wire, &query, &schema).unwrap();
    let days = (1..=57_u32).map(|ago| floor(now, DAY).minus(DAY * ago).to_string());
    let days = answer(days.map(|day| vec![text_cell(Some(&day)), integer_cell(Some(900.0))]).collect());
    let plan = period.plan(&total(40.0), &days);
    assert_eq!(plan.queries().len(), 8);

    let mut weeks = [30.0, 0.0, 50.0, 1.0, 60.0, 0.0, 0.0, 0.0].map(total);
    weeks[3] = with_gap(v1::Cause::WholeDaysOnly);
    let compared = period.finish(total(40.0), &plan, &period.read(&total(40.0), &plan, &weeks));
    assert_eq!([&compared.columns[1], &compared.columns[6]], ["usual.views", "samples.views"]);
    assert_eq!([1, 6].map(|column| number(&compared.rows[0], column)), [Some(40.0), Some(4.0)]);
    assert_eq!(Completeness::from(&weeks[3]), Completeness::Gone);
    assert_eq!(Completeness::from(&with_gap(v1::Cause::TimedOut)), Completeness::Unavailable);
}

#[test]
fn a_sample_does_not_prefer_the_most_viewed_stories() {
    let rows = (1..=100)
        .map(|views| vec![text_cell(Some(&format!("/{views}"))), integer_cell(Some(f64::from(views)))]);
    let ascending = answer(rows.collect());
    let mut descending = ascending.clone();
    descending.rows.reverse();
    assert_eq!(ages::candidates(&ascending).unwrap(), ages::candidates(&descending).unwrap());
    descending.facts.as_mut().unwrap().truncated = true;
    assert_eq!(ages::candidates(&descending), None);
}

#[test]
fn the_rest_and_a_row_that_a_cut_list_lacks_have_no_guessed_share() {
    let now = EventTime::parse_rfc3339("2026-11-22T12:00:00Z").unwrap();
    let wire =
        v1::Query { site: "a.example".into(), group_by: vec!["source".into()], ..v1::Query::default() };
    let schema = Schema::default();
    let shares =
        shares::Shares::new(Mode::Previous, &wire, &Query::parse(&wire, &schema, now).unwrap(), &schema);
    let [own, mut earlier] =
        [[("(other)", 900.0), ("hit", 800.0), ("small", 1.0)], [("(other)", 90.0), ("a", 80.0), ("b", 70.0)]]
            .map(|rows| {
                let rows = rows.map(|(name, views)| vec![text_cell(Some(name)), integer_cell(Some(views))]);
                v1::Answer { columns: vec!["source".into(), "views".into()], ..answer(rows.into()) }
            });
    earlier.facts.as_mut().unwrap().truncated = true;
    let rows = shares.finish(own, &earlier, Ok(1.0)).rows;
    let results = [0, 1, 2].map(|row| columns::texts(&rows[row], 5..7).concat());
    assert_eq!(results, ["not_comparable", "better", "too_many_rows"]);
}
