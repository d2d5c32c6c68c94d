//! Words and forms of summaries.

use super::*;
use crate::reading::rows::Rows;
use v1::value::Kind;

fn at(text: &str) -> EventTime {
    EventTime::parse_rfc3339(text).unwrap()
}

fn compared(name: &str, value: u64, usual: Option<Usual>) -> Compared {
    Compared { name: name.to_owned(), value, earlier: Some(1_500), usual }
}

fn usual(median: u64, verdict: &str) -> Usual {
    Usual { median, verdict: Verdict::from_name(verdict), story_views: None }
}

/// Returns a Monday with 1,200 views.
fn monday(usual: Option<Usual>) -> Summary {
    let entry = |url, headline: &str| TopEntry {
        views: compared(url, 1, None),
        headline: Some(headline.into()),
        median: None,
    };
    Summary {
        pages: Vec::new(),
        site: "example.com".to_owned(),
        view: v1::SavedView::default(),
        calendar: Calendar::default(),
        interval: SummaryInterval::Daily,
        period: SummaryPeriod { from: at("2026-12-21T00:00:00Z"), to: at("2026-12-22T00:00:00Z") },
        totals: vec![compared("views", 1_200, usual)],
        top: vec![entry("/a?b=1&c=2", "<b>Storm</b> & <!channel>"), entry("//other.example/", "Elsewhere")],
        goal: None,
        reasons: Vec::new(),
        changes: Vec::new(),
        weeks: Some(if usual.is_some() { 4 } else { 2 }),
        is_earlier_counted: usual.is_some(),
        has_daily_visitors: false,
        is_complete: true,
        imported: None,
        corrections: BTreeSet::new(),
    }
}

fn message_of(summary: &Summary, occasion: Occasion) -> AlertMessage {
    let dashboard = Url::parse("https://stats.example.com/tidemark/").unwrap();
    summary.message(&crate::tests::alert(), Some(&dashboard), occasion, at("2026-12-22T08:00:00Z"))
}

#[test]
fn a_day_is_compared_with_the_usual_and_says_if_there_are_too_few_weeks() {
    for (summary, title, remark) in [
        (
            monday(Some(usual(800, "better"))),
            ", better than usual (+50%)",
            "what 4 earlier Mondays and chance",
        ),
        (monday(Some(usual(1_300, "usual"))), ", as usual", "Percentages refer to their median."),
        (monday(Some(usual(2_000, "weaker"))), ", weaker than usual (−40%)", "4 earlier Mondays"),
        (monday(Some(usual(100, "better"))), ", better than usual (× 12)", "4 earlier Mondays"),
        (monday(Some(usual(100, ""))), "", "4 earlier Mondays"),
        (
            Summary { is_earlier_counted: true, ..monday(None) },
            ", after 1,500 a week before",
            "3 earlier Mondays that were counted in full (2 so far).",
        ),
        (monday(None), "", "There is no usual yet."),
        (Summary { has_daily_visitors: true, ..monday(None) }, "", "The visitors of each day are added up"),
    ] {
        let message = message_of(&summary, Occasion::Due);
        assert_eq!(message.title, format!("example.com, Monday, 21 December: 1,200 views{title}"));
        assert!(message.text().contains(remark), "{}", message.text());
        let html = message.html.unwrap();
        assert_eq!(html.contains("#17753c"), title.contains("better"), "green: {title}");
        assert_eq!(html.contains("#b3261e"), title.contains("weaker"), "red: {title}");
    }
    let partial = Summary { is_complete: false, weeks: None, ..monday(None) };
    let message = message_of(&partial, Occasion::Due);
    assert!(message.title.ends_with("(incomplete)") && message.text().contains("Some data is missing"));
}

#[test]
fn a_story_is_compared_by_its_views_since_publication() {
    let by_age = Usual { story_views: Some(900), ..usual(300, "better") };
    let top = vec![TopEntry { views: compared("/storm", 200, Some(by_age)), headline: None, median: None }];
    let message = message_of(&Summary { top, ..monday(None) }, Occasion::Due);
    assert!(
        message.text().contains("200 views, better than usual for its age (+200%)"),
        "{}",
        message.text()
    );
    let story = &message.json["top"][0];
    assert!(story["verdict"] == "better" && story["usual"].is_null(), "{story}");
}

#[test]
fn headlines_stay_text_and_links_stay_on_the_site() {
    let message = message_of(&monday(None), Occasion::Due);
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
    let [due, test] = [Occasion::Due, Occasion::Test].map(|occasion| message_of(&monday(None), occasion));
    assert_eq!(due.id, "editors-daily-2026-12-21");
    assert!(test.id != due.id && test.title.starts_with("Test: "));
}

#[test]
fn a_week_of_all_sites_links_to_the_numbers_of_each() {
    let week = Summary {
        site: ALL_SITES.to_owned(),
        interval: SummaryInterval::Weekly,
        period: SummaryPeriod { from: at("2026-12-14T00:00:00Z"), to: at("2026-12-21T00:00:00Z") },
        top: vec![TopEntry { views: compared("a.example", 5, None), headline: None, median: None }],
        ..monday(None)
    };
    let message = message_of(&week, Occasion::Due);
    assert_eq!(message.title, "All sites, 14 December to 20 December: 1,200 views");
    let link = |first| format!("https://stats.example.com/tidemark/?{first}&range=2026-12-14..2026-12-20");
    assert_eq!(message.json["link"], link("view=sites"));
    assert_eq!(message.json["top"][0]["link"], link("site=a.example"));
}

#[test]
fn only_the_three_largest_changes_with_a_verdict_are_listed() {
    let sources = [
        ("", 3_000, 1, "better"),
        ("steady", 5_500, 5_000, "usual"),
        ("fourth", 310, 10, "better"),
        ("third", 360, 10, "better"),
        ("new", 900, 0, "better"),
        ("lost", 0, 400, "weaker"),
    ];
    let rows = sources.map(|(name, views, median, verdict)| {
        let cells = [
            Kind::Text(name.into()),
            Kind::Integer(views),
            Kind::Integer(median),
            Kind::Text(verdict.into()),
        ];
        v1::Row { values: cells.map(|kind| v1::Value { kind: Some(kind) }).to_vec() }
    });
    let columns = ["source", "views", "usual.views", "verdict.views"].map(str::to_owned).to_vec();
    let rows = Rows(v1::Answer { columns, rows: rows.to_vec(), facts: None });
    for (site_views, expected) in [(10_000, "new lost third"), (20_000, "new lost"), (20_001, "new")] {
        let names: Vec<_> =
            read::changes(&rows, "source", site_views).into_iter().map(|change| change.name).collect();
        assert_eq!(names.join(" "), expected);
    }
}

#[test]
fn a_reason_stays_text_in_each_form() {
    let why = crate::tests::more_views_to("<b>\n<!channel>");
    let message = message_of(&Summary { reasons: vec![why.clone()], ..monday(None) }, Occasion::Due);
    let sentence = "400 more views than usual, all of them to “<b> <!channel>”.";
    assert_eq!(message.lines[0], sentence);
    assert!(message.html.unwrap().contains("to “&lt;b&gt; &lt;!channel&gt;”.</p>"));
    let in_chat = json!({ "type": "text", "text": format!("\n{sentence}") });
    assert_eq!(message.slack_blocks.unwrap()[0]["elements"][0]["elements"][1], in_chat);
    assert_eq!(message.json["why"][0]["text"], why.text);
}

#[test]
fn revenue_has_a_line_for_each_of_five_currencies_and_says_if_it_is_not_known() {
    let amounts = [("EUR", 123_405), ("jpy", 1_200), ("KWD", -50), ("", 990), ("<b>", 100), ("USD", 1)]
        .map(|(currency, amount)| goal::Money { currency: currency.to_owned(), amount });
    let texts = [
        "1,234.05 EUR",
        "1,200 JPY",
        "−0.050 KWD",
        "9.90",
        "1.00 (invalid currency)",
        "more in other currencies",
    ];
    for (count, expected) in
        [(Some(0), &texts[..0]), (Some(5), &texts[..5]), (Some(6), &texts[..]), (None, &["not known"][..])]
    {
        let goal = GoalSummary {
            query: v1::Query::default(),
            total: compared("Orders", 9, None),
            revenue: count.map(|count| amounts[..count].to_vec()),
            stories: Vec::new(),
            first_pages: Vec::new(),
        };
        let message = message_of(&Summary { goal: Some(goal), ..monday(None) }, Occasion::Due);
        let lines: Vec<&str> =
            message.lines.iter().filter_map(|line| line.strip_prefix("- Revenue: ")).collect();
        assert_eq!(lines, expected);
        assert_eq!(message.json["goal"]["revenue"].as_array().map(Vec::len), count);
    }
}
