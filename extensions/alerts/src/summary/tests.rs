//! Words, forms and statistics of summaries.

use super::usual::Verdict;
use super::*;
use crate::reading::rows::{Row, Rows};

fn at(text: &str) -> EventTime {
    EventTime::parse_rfc3339(text).unwrap()
}

fn compared(name: &str, value: u64, weeks: &[u64]) -> Compared {
    let usual = Usual::from_weeks(weeks.iter().copied());
    Compared { name: name.to_owned(), value, week_earlier: weeks.first().copied(), usual }
}

/// Returns a Monday with 1,200 views, after Mondays with these views.
fn monday(weeks: &[u64]) -> Summary {
    let entry =
        |url, headline: &str| TopEntry { views: compared(url, 1, &[]), headline: Some(headline.into()) };
    Summary {
        site: "example.com".to_owned(),
        calendar: Calendar::default(),
        interval: SummaryInterval::Daily,
        period: SummaryPeriod { from: at("2026-12-21T00:00:00Z"), to: at("2026-12-22T00:00:00Z") },
        totals: vec![compared("views", 1_200, weeks)],
        top: vec![entry("/a?b=1&c=2", "<b>Storm</b> & <!channel>"), entry("//other.example/", "Elsewhere")],
        changes: Vec::new(),
        weeks: Some(weeks.len()),
        is_complete: true,
    }
}

fn message_of(summary: &Summary, occasion: Occasion) -> AlertMessage {
    let dashboard = Url::parse("https://stats.example.com/tidemark/").unwrap();
    summary.message(&crate::tests::alert(), Some(&dashboard), occasion, at("2026-12-22T08:00:00Z"))
}

#[test]
fn a_day_is_compared_with_the_usual_and_says_if_there_are_too_few_weeks() {
    for (weeks, title, remark) in [
        (&[1_000, 1_100, 900][..], ", better than usual (+20%)", "middle half of 3 earlier Mondays."),
        (&[1_540, 1_600, 700], ", as usual", "Percentages refer to their median."),
        (&[1_000, 1_400, 1_100, 1_300], ", as usual", "middle half of 4 earlier Mondays."),
        (&[1_240, 1_250, 1_260], ", weaker than usual (−4%)", "No source or section stood out."),
        (&[100, 100, 100], ", better than usual (× 12)", "No source or section stood out."),
        (
            &[1_500, 100],
            ", after 1,500 a week before",
            "3 earlier Mondays that were counted in full (2 so far).",
        ),
        (&[], "", "(0 so far)."),
    ] {
        let message = message_of(&monday(weeks), Occasion::Due);
        assert_eq!(message.title, format!("example.com, Monday, 21 December: 1,200 views{title}"));
        assert!(message.text().contains(remark), "{}", message.text());
        let html = message.html.unwrap();
        assert_eq!(html.contains("#17753c"), title.contains("better"), "green: {title}");
        assert_eq!(html.contains("#b3261e"), title.contains("weaker"), "red: {title}");
    }
    let partial = Summary { is_complete: false, weeks: None, ..monday(&[]) };
    let message = message_of(&partial, Occasion::Due);
    assert!(message.title.ends_with("(incomplete)") && message.text().contains("Some data is missing"));
}

#[test]
fn the_verdict_changes_one_past_the_rounded_quartiles() {
    // A spreadsheet gives 107.5, 115.5 and 123.25.
    let usual = Usual::from_weeks([130, 100, 121, 110].into_iter()).unwrap();
    assert_eq!(usual.median, 116);
    let verdicts = [107, 108, 123, 124].map(|views| usual.verdict(views).unwrap());
    assert_eq!(verdicts, [Verdict::Weaker, Verdict::AsUsual, Verdict::AsUsual, Verdict::Better]);
}

#[test]
fn fewer_than_ten_views_are_not_compared() {
    for (views, end) in [(9, ": 9 views"), (10, ": 10 views, better than usual (+100%)")] {
        let summary = Summary { totals: vec![compared("views", views, &[5; 3])], ..monday(&[5; 3]) };
        let title = message_of(&summary, Occasion::Due).title;
        assert!(title.ends_with(end), "{title}");
    }
}

#[test]
fn the_first_day_of_counting_and_days_without_views_are_not_usual() {
    let counted = ["12-01", "12-02", "12-03", "12-05"].map(str::to_owned).into();
    for (dates, expected) in
        [(["12-01", "12-02"], false), (["12-02", "12-03"], true), (["12-03", "12-04"], false)]
    {
        assert_eq!(usual::is_counted_in_full(&dates.map(str::to_owned), &counted), expected, "{dates:?}");
    }
}

#[test]
fn weeks_before_the_first_view_of_a_page_are_not_usual() {
    assert_eq!(Usual::since_first_count([30, 0, 20, 0, 0].into_iter()).unwrap().median, 20);
    assert_eq!(Usual::since_first_count([30, 20, 0, 0, 0].into_iter()), None);
}

#[test]
fn headlines_stay_text_and_links_stay_on_the_site() {
    let message = message_of(&monday(&[]), Occasion::Due);
    let html = message.html.as_deref().unwrap();
    assert!(html.contains(">&lt;b&gt;Storm&lt;/b&gt; &amp; &lt;!channel&gt;</a>"), "{html}");
    let links: Vec<&str> = html.split("href=\"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    let dashboard = "https://stats.example.com/tidemark/?site=example.com&amp;range=2026-12-21..2026-12-21";
    assert_eq!(links, ["https://example.com/a?b=1&amp;c=2", dashboard]);
    let items = &message.slack_blocks.as_ref().unwrap()[1]["elements"][1]["elements"];
    let link = json!({ "type": "link", "url": "https://example.com/a?b=1&c=2", "text": "<b>Storm</b> & <!channel>" });
    assert_eq!(items[0]["elements"], json!([link, { "type": "text", "text": ": 1 view" }]));
    assert_eq!(items[1]["elements"][0], json!({ "type": "text", "text": "Elsewhere" }));
}

#[test]
fn a_test_does_not_use_up_the_id_of_the_real_summary() {
    let [due, test] = [Occasion::Due, Occasion::Test].map(|occasion| message_of(&monday(&[]), occasion));
    assert_eq!(due.id, "editors-daily-2026-12-21");
    assert!(test.id != due.id && test.title.starts_with("Test: "));
}

#[test]
fn a_week_of_all_sites_links_to_the_numbers_of_each() {
    let week = Summary {
        site: ALL_SITES.to_owned(),
        interval: SummaryInterval::Weekly,
        period: SummaryPeriod { from: at("2026-12-14T00:00:00Z"), to: at("2026-12-21T00:00:00Z") },
        top: vec![TopEntry { views: compared("a.example", 5, &[]), headline: None }],
        ..monday(&[])
    };
    let message = message_of(&week, Occasion::Due);
    assert_eq!(message.title, "All sites, 14 December to 20 December: 1,200 views");
    let link = |first| format!("https://stats.example.com/tidemark/?{first}&range=2026-12-14..2026-12-20");
    assert_eq!(message.json["link"], link("view=sites"));
    assert_eq!(message.json["top"][0]["link"], link("site=a.example"));
}

#[test]
fn only_large_changes_beyond_all_earlier_weeks_are_told() {
    let rows = |values: &[(&str, u64)]| {
        let row = |&(name, views): &(&str, u64)| Row { groups: vec![name.to_owned()], counts: vec![views] };
        Rows { rows: values.iter().map(row).collect(), is_complete: true, lacks_shards: false }
    };
    let week = |jumpy| rows(&[("steady", 5_000), ("jumpy", jumpy), ("lost", 400), ("tiny", 10), ("", 1)]);
    let today = rows(&[("steady", 5_500), ("jumpy", 2_000), ("new", 900), ("tiny", 60), ("", 3_000)]);
    let names = |earlier: &[Rows]| -> Vec<String> {
        usual::changes(&today, earlier, 10_000).into_iter().map(|change| change.name).collect()
    };
    assert_eq!(names(&[week(100), week(3_000), week(200)]), ["new", "lost"]);
    assert!(names(&[week(100), week(100), rows(&[("", 9_000)])]).is_empty(), "two weeks have the dimension");
}
