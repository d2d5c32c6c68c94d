//! Sources, pages and visitors that the edge derives.

use super::orders::{SITE, ask, collect, sale, start, until_delivered};
use super::rig::{CHROME, PAGE, TestEdge};
use serde_json::{Value, json};

const GOOGLE: &str = "https://www.google.com/";

/// Posts the events of one reader one by one, as the tracker does. With `has_storage`, the device carries the visit.
async fn browse(rig: &TestEdge, events: &[Value], has_storage: bool) {
    let mut known = json!("");
    for event in events {
        let mut post = json!({"site": SITE, "events": [event]});
        post["events"][0]["markup"] = json!({});
        if has_storage {
            post["events"][0]["session"] = json!({"id": "s", "ms": 1});
            post["trail"] = json!({"known": known, "steps": []});
        }
        let reply = rig.beacon(&post).send().await.unwrap();
        assert!(reply.status().is_success());
        if has_storage {
            known = reply.json::<Value>().await.unwrap()["known"].take();
        }
    }
}

fn view(page: &str, referrer: &str) -> Value {
    json!({"url": format!("{PAGE}{page}"), "referrer": referrer})
}

/// Returns the rows of a query without those that count nothing, sorted.
async fn rows(rig: &TestEdge, views: u64, measure: &str, by: &[&str]) -> Value {
    let mut rows = rig.rows(views, &[measure], by).await;
    rows.retain(|row| row[by.len()] != 0);
    rows.sort_by_key(|row| json!(row).to_string());
    json!(rows)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ad_begins_a_visit_after_an_unpaid_click_but_its_reload_and_a_bank_do_not() {
    for (referrer, ad, unpaid, paid) in [
        (GOOGLE, "/b?gclid=1", "search", "paid search"),
        (GOOGLE, "/b?dclid=1", "search", "display"),
        ("https://l.facebook.com/", "/b?utm_source=fb&utm_medium=cpc", "social", "paid social"),
    ] {
        for has_storage in [false, true] {
            let rig = start().await;
            let mut reload = view(ad, referrer);
            reload["dimensions"] = json!({"previous_url": ""});
            let events = [
                view("/a", referrer),
                view(ad, referrer),
                reload,
                view(ad, "https://www.paypal.com/"),
                view("/thanks", "https://bank.example/"),
            ];
            browse(&rig, &events, has_storage).await;
            let mut expected = [(unpaid, 1), (paid, 4)];
            expected.sort_unstable();
            assert_eq!(rows(&rig, 5, "views", &["visit_channel"]).await, json!(expected), "{ad}");
            assert_eq!(rows(&rig, 5, "visits", &[]).await, json!([[2]]), "{ad}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn parameters_name_a_page_in_all_events_of_its_visit() {
    // The second site needs its canonical links.
    for (first, second, has_links) in [("/?p=1", "/?p=2", false), ("/read?nr=1", "/read?nr=2", true)] {
        let rig = start().await;
        let story = |page: &str, referrer: &str| {
            let mut event = view(&format!("{page}&token=x"), referrer);
            event["dimensions"] = json!({"published_at": "2026-01-10"});
            if has_links {
                event["canonical"] = json!(format!("{PAGE}{page}"));
            }
            event
        };
        let mut thanks = view("/thanks.php?id=7", &format!("{PAGE}{second}&token=x"));
        thanks["canonical"] = thanks["url"].clone();
        browse(
            &rig,
            &[story(first, GOOGLE), story(second, &format!("{PAGE}{first}&token=x")), thanks],
            false,
        )
        .await;
        let mut expected =
            [[first, "", first, ""], [second, first, first, first], ["/thanks.php", second, first, second]]
                .map(|row| json!([row[0], row[1], row[2], row[3], 1]));
        expected.sort_by_key(Value::to_string);
        let by = ["url", "previous_url", "visit_entry", "visit_story"];
        assert_eq!(rows(&rig, 3, "views", &by).await, json!(expected));
        until_delivered(&rig, 5).await;
        assert_eq!(rows(&rig, 3, "exits", &["url"]).await, json!([["/thanks.php", 1]]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_is_no_visitor_but_an_app_with_views_is() {
    let rig = start().await;
    let mut outdated = sale("purchase", "o-3", "/checkout", 100);
    outdated["visit"] = json!("tm1pAA");
    let signup = json!({"kind": "signup", "url": "/checkout", "userAgent": CHROME});
    collect(
        &rig,
        json!([
            sale("purchase", "o-1", "/checkout", 100),
            sale("refund", "o-2", "/checkout", 1),
            outdated,
            signup
        ]),
    )
    .await;
    until_delivered(&rig, 4).await;
    assert_eq!(ask(&rig, "measures=count(),visitors").await, json!([[4, 0]]));

    collect(&rig, json!([{"url": "/app"}, sale("purchase", "o-4", "/bought", 100)])).await;
    until_delivered(&rig, 6).await;
    assert_eq!(rows(&rig, 1, "visitors", &["url"]).await, json!([["/app", 1], ["/bought", 1]]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn properties_of_another_tracker_stand_beside_the_derived_dimensions() {
    let rig = start().await;
    let properties = json!({"source": "agency", "device": "Kindle", "author": "Ann"});
    let event = json!({"n": "pageview", "u": PAGE, "r": GOOGLE, "p": properties});
    let request = rig.client.post(rig.url("/api/event")).header("user-agent", CHROME).body(event.to_string());
    assert!(TestEdge::status(request).await.is_success());
    let by = ["source", "visit_source", "device", "author"];
    assert_eq!(rows(&rig, 1, "views", &by).await, json!([["Google", "Google", "mobile", "Ann", 1]]));
    assert_eq!(ask(&rig, "measures=views&groupBy=more.property_source").await, json!([["agency", 1]]));
}
