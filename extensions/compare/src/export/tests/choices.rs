//! Questions about tables and columns, and their answers.

use super::*;

const UNKNOWN_NAMES: &str = "Nap,Oldal,Megtekintések,Felhasználók\n20261201,/a,12,5\n";

fn question(text: &str, choice: &Choice) -> (String, Layout) {
    match Export::read(text.as_bytes(), choice) {
        Err(ExportError::Ambiguous { question, layout }) => (question, *layout),
        other => panic!("{other:?} is no question"),
    }
}

#[test]
fn several_columns_of_numbers_with_unknown_names_are_a_question() {
    let (question, layout) = question(UNKNOWN_NAMES, &Choice::default());
    assert_eq!(question, "choose the column of views: Megtekintések, Felhasználók");
    assert_eq!(
        (layout.date.as_deref(), layout.page.as_deref(), layout.views),
        (Some("Nap"), Some("Oldal"), None)
    );
    let choice = Choice {
        table: Some(layout.table),
        views: Some("Megtekintések".to_owned()),
        visitors: Some("Felhasználók".to_owned()),
        ..Choice::default()
    };
    assert_eq!(rows(&Export::read(UNKNOWN_NAMES.as_bytes(), &choice).unwrap()), ["2026-12-01 /a 12 5"]);
}

#[test]
fn other_numbers_and_other_pages_are_not_taken_in_silence() {
    assert_eq!(refusal("page,Sessions\n/a,3\n"), "choose the column of views: Sessions");
    assert_eq!(refusal("entry_page,pageviews\n/a,3\n"), "choose the column of pages: entry_page");
    assert_eq!(refusal("page,views,views\n/a,3,4\n"), "choose the column of views: views, views (3)");
    assert_eq!(
        refusal("von,bis,page,views\n20261201,20261207,/a,3\n"),
        "choose the column of days: von, bis"
    );
    assert!(!read("page,views,published\n/a,3,2026-12-01\n").is_daily());
}

#[test]
fn tables_and_segments_without_one_for_all_users_are_a_question() {
    for text in [
        "# Mobile\npage,views\n/a,1\n# Tablet\npage,views\n/a,2\n",
        "Mobile\nOldal,Megtekintések\n/a,1\n\nTablet\nOldal,Megtekintések\n/a,2\n",
        "Segment,page,views\nMobile,/a,1\nTablet,/a,2\n",
    ] {
        let (question, layout) = question(text, &Choice::default());
        assert_eq!((question.as_str(), layout.tables.len()), ("choose the table: Mobile, Tablet", 2));
    }
    let ranges = "# All Users\n# 20261201-20261207\npage,views\n/a,1\n# All Users\n# 20261101-20261107\npage,views\n/a,2\n";
    assert_eq!(refusal(ranges), "choose the table: All Users, All Users (line 7)");
}

#[test]
fn an_unknown_column_that_repeats_pages_may_have_segments_and_is_a_question() {
    let text = "Közönség,Nap,Oldal,Megtekintések\nMinden felhasználó,20261201,/a,5\nMinden felhasználó,20261202,/a,7\n\
        Mobil,20261202,/a,2\n";
    assert_eq!(refusal(text), "choose the table: Minden felhasználó, Mobil, sum over Közönség");
    for (table, views) in [("Minden felhasználó", 12), ("sum over Közönség", 14)] {
        let choice = Choice { table: Some(table.to_owned()), ..Choice::default() };
        let export = Export::read(text.as_bytes(), &choice).unwrap();
        assert_eq!(export.rows.iter().map(|row| row.views).sum::<u64>(), views);
    }
}

#[test]
fn a_question_about_segments_offers_only_the_columns_that_divide_a_page() {
    for (text, tables) in [
        (
            "page,Kör,Rovat,Arány,views\n/a,Minden,Sport,5%,3\n/a,Mobil,Sport,2%,1\n/b,Minden,Világ,9%,1\n",
            "Minden, Mobil, sum over Kör",
        ),
        ("page,device,views\n/a,Total,5\n/a,mobile,2\n/a,desktop,3\n", "Total, mobile, desktop"),
        ("page,Subtitle group,views\n/a,x,5\n/a,y,2\n", "x, y, sum over Subtitle group"),
        ("page,Kör,views\n/a,,5\n/a,Mobil,2\n", "Mobil, sum over Kör"),
        (
            "# All Users\npage,Kör,views\n/a,x,1\n/a,y,2\n# Mobile\npage,Kör,views\n/a,x,1\n/a,y,1\n",
            "All Users: x, All Users: y, All Users: sum over Kör",
        ),
    ] {
        assert_eq!(refusal(text), format!("choose the table: {tables}"));
    }
    let choice = Choice { table: Some("Total".to_owned()), ..Choice::default() };
    let export = Export::read(b"page,device,views\n/a,Total,5\n/a,mobile,2\n", &choice).unwrap();
    assert_eq!(rows(&export), ["- /a 5 -"]);
}

#[test]
fn columns_that_cannot_have_segments_are_added_up() {
    let countries: Vec<String> = ('a'..='k').map(|name| format!("/a,{name},1\n")).collect();
    for (text, views) in [
        ("page,Device category,views\n/a,desktop,1\n/a,mobile,2\n", 3),
        ("page,Bounce rate,Avg. time,views\n/a,50%,00:00:10,1\n/a,0%,00:00:12,2\n", 3),
        ("page,Rovat,views\n/a,Sport,1\n/b,Világ,2\n", 3),
        (&format!("page,Ország,views\n{}", countries.concat()), 11),
    ] {
        assert_eq!(read(text).rows.iter().map(|row| row.views).sum::<u64>(), views, "{text}");
    }
}

#[test]
fn a_repeated_header_continues_a_table_unless_rows_repeat() {
    let first = "date,page,views\n2026-12-01,/a,1\n";
    let joined = read(&format!("{first}date,page,views\n2026-12-02,/a,2\n"));
    assert_eq!((joined.rows.len(), joined.bad_lines), (2, 0));
    assert_eq!(try_read(first.repeat(2).as_bytes()), Err(ExportError::RepeatedTable { line: 3 }));
}

#[test]
fn an_empty_name_chooses_no_column() {
    let choice = Choice { date: Some(String::new()), visitors: Some(String::new()), ..Choice::default() };
    let export = Export::read(b"date,page,views,visitors\n2026-12-01,/a,3,2\n", &choice).unwrap();
    assert_eq!((rows(&export), export.layout.visitors), (vec!["- /a 3 -".to_owned()], None));
}

#[test]
fn a_chosen_name_that_does_not_exist_is_a_question() {
    let text = "page,views\n/a,3\n";
    let column = Choice { visitors: Some("people".to_owned()), ..Choice::default() };
    assert_eq!(
        question(text, &column).0,
        "the export has no \"people\"; choose the column of visitors: page, views"
    );
    let table = Choice { table: Some("Mobile".to_owned()), ..Choice::default() };
    assert_eq!(question(text, &table).0, "the export has no \"Mobile\"; choose the table: table at line 1");
}
