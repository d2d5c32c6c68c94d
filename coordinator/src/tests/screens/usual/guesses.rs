//! Inputs for which a guess would give a wrong verdict: uneven orders and visits, empty hours, and vague times of publication.

use super::{MINUTE, Past, at, one_story};
use serde_json::json;
use tidemark_model::data::calendar::Calendar;

#[tokio::test(start_paused = true)]
async fn one_large_order_gets_no_verdict_and_a_currency_is_a_total() {
    for (count, cents, verdict) in [(1, 200_000, "usual"), (1, 90_000_000, "usual"), (21, 5_000, "better")] {
        let mut past = Past::default();
        for day in 1..=29 {
            past.orders(at(day, "09:00"), 20, 5_000);
        }
        past.orders(at(0, "09:00"), 19, 5_000);
        past.orders(at(0, "10:00"), count, cents);
        let site = past.serve().await;
        let columns = "verdict.revenue_cents low.revenue_cents high.revenue_cents";
        let total = site.rows(json!({"measures": ["revenue_cents"]}), columns).await;
        assert!(total[0].starts_with(verdict), "{cents}: {total:?}");
        assert_eq!(
            site.rows(json!({"measures": ["revenue_cents"], "groupBy": ["currency"]}), columns).await,
            total
        );
        let sums = json!({"measures": ["revenue_cents"], "granularity": "1h", "versus": "usual:sum"});
        assert_eq!(site.rows(sums, columns).await[12..], total);
        assert_eq!(
            site.rows(json!({"measures": ["revenue_cents/views"]}), "verdict.revenue_cents/views").await,
            ["usual"]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn one_large_refund_gets_no_verdict_and_many_small_ones_do() {
    for (count, cents, verdict) in [(1, 600_000, "usual"), (90, 5_000, "weaker")] {
        let mut past = Past::default();
        for day in [0, 7, 14, 21, 22] {
            past.orders(at(day, "09:00"), 100, 5_000);
        }
        past.orders(at(0, "10:00"), count, cents);
        for refund in past.0.get_mut(&at(0, "10:00")).unwrap() {
            refund.kind = "refund".into();
        }
        let query = json!({"measures": ["revenue_cents"]});
        assert_eq!(past.serve().await.rows(query, "verdict.revenue_cents").await, [verdict]);
    }
}

#[tokio::test(start_paused = true)]
async fn one_long_visit_gets_no_verdict_and_as_many_readers_do() {
    for (is_one_reader, verdict) in [(true, "usual"), (false, "better")] {
        let mut past = Past::default();
        past.daily(0..=29, "09:00", 20);
        past.daily([0], "08:00", 20);
        past.daily(1..=29, "08:00", 20);
        for view in past.views(at(0, "09:10"), 60, "/", &[]).iter_mut().filter(|_| is_one_reader) {
            view.visitor = "ann".into();
        }
        let site = past.serve().await;
        assert_eq!(
            site.rows(json!({"measures": ["views/visitors"]}), "verdict.views/visitors").await,
            ["usual"]
        );
        for mut query in [
            json!({}),
            json!({"granularity": "1h"}),
            json!({"granularity": "1h", "versus": "usual:sum"}),
            json!({"groupBy": ["device"], "versus": "usual:previous"}),
        ] {
            query["from"] = json!(at(0, "09:00").to_string());
            query["to"] = json!(at(0, "10:00").to_string());
            assert_eq!(site.rows(query.clone(), "verdict.").await, [verdict], "{query}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_hour_is_a_zero_from_the_first_event_of_its_filter_on() {
    for (first_day, expected) in [(100, "0 8"), (58, "0 8"), (52, "0 7"), (30, "40 4")] {
        let mut past = Past::default();
        past.daily(0..=60, "05:00", 20);
        for (day, clock, count) in
            [(first_day, "08:00", 1), (21, "11:00", 40), (14, "11:00", 40), (7, "11:00", 40), (0, "11:00", 1)]
        {
            past.views(at(day, clock), count, "/", &[("section", "letter")]);
        }
        let site = past.serve().await;
        for mut query in [
            json!({}),
            json!({"groupBy": ["section"]}),
            json!({"groupBy": ["url"]}),
            json!({"granularity": "1h"}),
            json!({"granularity": "1h", "versus": "usual:sum"}),
        ] {
            query["from"] = json!(at(0, "11:00").to_string());
            query["to"] = json!(at(0, "12:00").to_string());
            query["filters"] = json!([{"dimension": "section", "in": ["letter"]}]);
            assert_eq!(site.rows(query.clone(), "usual. samples.").await, [expected], "{first_day}: {query}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_days_of_a_long_chart_before_a_page_existed_are_no_zeros() {
    let mut past = Past::default();
    past.daily(0..=70, "05:00", 20);
    for day in 1..=23 {
        past.views(at(day, "09:00"), 40, "/new", &[]);
    }
    let chart =
        json!({"from": "-65d", "granularity": "1d", "filters": [{"dimension": "url", "in": ["/new"]}]});
    assert_eq!(past.serve().await.rows(chart, "usual. verdict. samples.").await[22], "40 usual 3");
}

#[tokio::test(start_paused = true)]
async fn a_story_has_its_age_and_all_its_views_however_it_states_its_time() {
    for (zone, length, end) in [
        ("America/New_York", 10, ""),
        ("America/New_York", 19, ""),
        ("Asia/Tokyo", 10, ""),
        ("Asia/Tokyo", 19, ""),
        // Stored forms that take a local time for one of UTC.
        ("America/New_York", 10, "T00:00:00Z"),
        ("Asia/Tokyo", 19, "Z"),
    ] {
        let calendar = Calendar { timezone: zone.parse().unwrap(), ..Calendar::default() };
        let mut past = Past::default();
        for number in 0..32 {
            let time = at(0, "10:00").minus(number * 180 * MINUTE);
            let stated = format!("{}{end}", &calendar.format(time)[..length]);
            for minutes in [1, 61] {
                past.views(
                    time.plus(minutes * MINUTE),
                    20,
                    &format!("/{number}"),
                    &[("published_at", &stated)],
                );
            }
        }
        let site = past.serve_in(zone).await;
        let list = json!({"from": "-90m", "groupBy": ["url"], "versus": "usual:age"});
        for query in [list, one_story("/0", "all")] {
            assert_eq!(
                site.rows(query, "story.views story.age_s verdict.").await,
                ["40 7350 usual"],
                "{zone} {length}{end}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_list_of_stories_counts_exactly_until_the_end_of_its_range() {
    let mut past = Past::default();
    past.story("/a", at(0, "09:00"), "", 20);
    past.views(at(0, "09:40"), 500, "/a", &[]);
    let list = json!({"to": at(0, "09:30").to_string(), "groupBy": ["url"], "versus": "usual:age"});
    assert_eq!(past.serve().await.rows(list, "views story.views").await, ["20 20"]);
}

#[tokio::test(start_paused = true)]
async fn previews_do_not_change_the_age_of_a_story() {
    let mut ages = Vec::new();
    for minutes_before in [&[][..], &[30], &[20 * 60], &[60 * 60, 20 * 60, 30]] {
        let mut past = Past::default();
        for &minutes in minutes_before {
            past.views(at(0, "09:00").minus(minutes * MINUTE), 2, "/a", &[]);
        }
        past.story("/a", at(0, "09:00"), "", 20);
        ages.extend(past.serve().await.rows(one_story("/a", "all"), "story.age_s").await);
    }
    assert_eq!(ages, ["10950"; 4]);
}

#[tokio::test(start_paused = true)]
async fn an_old_page_with_a_new_date_is_no_young_story() {
    let mut past = Past::default();
    past.daily(1..=9, "10:00", 5);
    past.story("/", at(0, "09:00"), "", 20);
    assert_eq!(
        past.serve().await.rows(one_story("/", "all"), "story.views reason.").await,
        ["null before_counting"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_story_that_came_out_at_midnight_keeps_its_time() {
    let mut past = Past::default();
    past.story("/a", at(0, "00:00"), "", 20);
    assert_eq!(past.serve().await.rows(one_story("/a", "all"), "story.age_s").await, ["43350"]);
}
