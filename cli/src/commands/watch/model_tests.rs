use super::*;

fn text(text: &str) -> v1::Value {
    v1::Value { kind: Some(Kind::Text(text.into())) }
}

fn integer(integer: u64) -> v1::Value {
    v1::Value { kind: Some(Kind::Integer(integer)) }
}

fn answer(rows: &[(&str, u64)]) -> v1::Answer {
    v1::Answer {
        columns: vec!["url".into(), "views".into()],
        rows: rows.iter().map(|&(url, views)| v1::Row { values: vec![text(url), integer(views)] }).collect(),
        facts: Some(v1::Facts { complete: true, ..v1::Facts::default() }),
    }
}

fn model() -> WatchModel {
    let texts = |list: &[&str]| list.iter().map(|&text| text.to_owned()).collect::<Vec<String>>();
    WatchModel::new(v1::Query {
        site: "s.de".into(),
        measures: texts(&["views", "visitors"]),
        group_by: texts(&["url"]),
        ..v1::Query::default()
    })
}

fn keys(model: &mut WatchModel, text: &str) -> Effect {
    text.chars().map(|letter| model.key(Key::Char(letter))).last().unwrap()
}

#[test]
fn the_selected_row_becomes_a_condition_that_can_be_removed() {
    let mut model = model();
    model.set_answer(&answer(&[("/a", 3), ("/b", 2)]), std::iter::empty());
    model.key(Key::Down);
    model.key(Key::Down);
    assert_eq!(model.key(Key::Enter), Effect::Subscribe);
    assert_eq!(model.queries()[0].filters[0].r#in, ["/b"]);
    assert!(model.answer.is_none());
    assert_eq!(model.key(Key::Back), Effect::Subscribe);
    assert!(model.queries()[0].filters.is_empty());
    assert_eq!(model.key(Key::Back), Effect::Draw);
    assert!(model.message.is_some());
}

#[test]
fn conditions_of_the_command_line_stay() {
    let filter = v1::Filter { dimension: "device".into(), r#in: vec!["tv".into()], ..v1::Filter::default() };
    let mut model = WatchModel::new(v1::Query { filters: vec![filter], ..v1::Query::default() });
    assert_eq!(model.key(Key::Back), Effect::Draw);
    assert_eq!(model.query.filters.len(), 1);
}

#[test]
fn a_condition_is_typed_and_its_letters_are_not_commands() {
    let mut model = model();
    keys(&mut model, "/device=qx");
    model.key(Key::Back);
    assert_eq!(model.key(Key::Enter), Effect::Subscribe);
    assert_eq!(model.query.filters[0].r#in, ["q"]);

    keys(&mut model, "/device");
    assert_eq!(model.key(Key::Enter), Effect::Draw);
    assert!(model.message.as_ref().unwrap().contains("is not a condition"));
    keys(&mut model, "/x");
    assert_eq!(model.key(Key::Escape), Effect::Draw);
    assert_eq!(model.input, None);
}

#[test]
fn keys_select_groups_orders_and_ranges() {
    let mut model = model();
    assert_eq!(keys(&mut model, "g"), Effect::Subscribe);
    assert_eq!(model.query.group_by, ["referrer"]);
    keys(&mut model, "gggg");
    assert!(model.query.group_by.is_empty());
    keys(&mut model, "g");
    assert_eq!(model.query.group_by, ["url"]);

    keys(&mut model, "s");
    assert_eq!(model.query.order_by, "visitors");
    keys(&mut model, "1");
    assert_eq!(model.query.order_by, "views");
    assert_eq!(keys(&mut model, "9"), Effect::Draw);

    keys(&mut model, "+");
    assert_eq!(model.query.from, "-6h");
    keys(&mut model, "---------");
    assert_eq!(model.query.from, "-5m");
    model.query.to = "2026-01-01T00:00:00Z".into();
    assert_eq!(keys(&mut model, "+"), Effect::Draw);
}

#[test]
fn sparklines_are_queried_for_the_rows_that_are_shown() {
    let mut model = model();
    assert_eq!(model.queries().len(), 1);
    assert_eq!(model.set_answer(&answer(&[("/a", 3), ("/b", 2)]), std::iter::empty()), Effect::Subscribe);
    let trend = &model.queries()[1];
    assert_eq!(
        (trend.granularity.as_str(), trend.filters[0].r#in.as_slice()),
        ("5m", &["/a".to_owned(), "/b".to_owned()][..])
    );
    // The same rows in another order need no new subscription.
    assert_eq!(model.set_answer(&answer(&[("/b", 4), ("/a", 3)]), std::iter::empty()), Effect::Draw);

    let row = |time: &str, url: &str, views| v1::Row { values: vec![text(time), text(url), integer(views)] };
    let rows = vec![row("10:00", "/a", 1), row("10:05", "/b", 7), row("10:10", "/a", 2)];
    model.set_trends(&v1::Answer { rows, ..v1::Answer::default() });
    assert_eq!(model.trends["/a"], [1, 0, 2]);
    assert_eq!(model.trends["/b"], [0, 7, 0]);
}

#[test]
fn a_row_that_changed_is_marked_for_a_while() {
    let mut model = model();
    let answer = answer(&[("/a", 3)]);
    model.set_answer(&answer, ["/a".to_owned()].into_iter());
    assert!(model.is_marked(&answer.rows[0]));
    for _ in 0..MARK_TICKS {
        model.tick();
    }
    assert!(!model.is_marked(&answer.rows[0]));
}

#[test]
fn a_paused_screen_does_not_change() {
    let mut model = model();
    model.set_answer(&answer(&[("/a", 3)]), std::iter::empty());
    keys(&mut model, "p");
    model.set_answer(&answer(&[("/a", 9)]), std::iter::empty());
    assert_eq!(model.answer, Some(answer(&[("/a", 3)])));
    assert_eq!(keys(&mut model, "q"), Effect::Quit);
}

#[test]
fn an_invalid_query_is_replaced_by_the_last_valid_one() {
    let mut model = model();
    assert!(!model.go_back());
    model.set_answer(&answer(&[("/a", 3)]), std::iter::empty());
    keys(&mut model, "/nosuch=1");
    model.key(Key::Enter);
    assert!(model.go_back());
    assert!(model.query.filters.is_empty());
    assert!(!model.go_back());
}

#[test]
fn the_selection_follows_its_row() {
    let mut model = model();
    model.set_answer(&answer(&[("/a", 3), ("/b", 2), ("/c", 1)]), std::iter::empty());
    model.key(Key::Down);
    model.set_answer(&answer(&[("/c", 9), ("/a", 3), ("/b", 2)]), std::iter::empty());
    assert_eq!(model.key(Key::Enter), Effect::Subscribe);
    assert_eq!(model.queries()[0].filters[0].r#in, ["/b"]);
}

#[test]
fn a_typed_goal_gets_its_default_measure_in_the_table_and_the_trend() {
    let mut model = WatchModel::new(v1::Query::default());
    assert!(model.queries().iter().all(|query| query.measures == ["views"]));
    keys(&mut model, "s/goal=Subscriptions");
    assert_eq!(model.key(Key::Enter), Effect::Subscribe);
    let queries = model.queries();
    assert_eq!(queries.len(), 2);
    assert!(
        queries.iter().all(|query| query.measures.is_empty() && query.order_by.is_empty()),
        "{queries:?}"
    );
}
