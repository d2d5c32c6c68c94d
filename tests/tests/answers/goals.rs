//! Goals of sites in a whole cluster.
#![allow(clippy::unwrap_used, reason = "tests")]

use super::notes::{cluster_with_sites, delete, listed};
use crate::access::tenants::until;
use serde_json::{Value, json};

const PATH: &str = "/v1/goals?site=example.com";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kind_or_page_is_one_goal_that_outlasts_its_node() {
    let mut cluster = cluster_with_sites(2).await;
    for goal in [
        json!({ "name": " Signups ", "kind": "Signed Up" }),
        json!({ "name": "Again", "kind": " Signed Up" }),
        json!({ "name": "Thanks", "url": "https://www.example.com/thanks?utm_source=mail#top" }),
        json!({ "name": "Again", "url": "/thanks" }),
    ] {
        assert_eq!(cluster.http.post(PATH, goal.to_string()).await.0, 200);
    }
    cluster.stop_node(0).await;
    let goals = &listed(&cluster, "/v1/goals?site=Example.com").await["goals"];
    let signups = json!({ "id": goals[0]["id"], "name": "Signups", "kind": "Signed Up" });
    let thanks = json!({ "id": goals[1]["id"], "name": "Thanks", "url": "/thanks" });
    assert_eq!(*goals, json!([signups, thanks]));
    assert_eq!(listed(&cluster, "/v1/notes?site=example.com").await, json!({ "notes": [] }));
    assert_eq!(delete(&cluster, "/v1/goals?site=..", &thanks["id"]).await, json!({ "goals": [] }));
    assert_eq!(delete(&cluster, PATH, &signups["id"]).await, json!({ "goals": [thanks] }));
    cluster.stop_node(1).await;
    assert_eq!(cluster.http.get(PATH).await.0, 503);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn goals_are_checked_and_bounded() {
    let cluster = cluster_with_sites(1).await;
    for (goal, field) in [
        (json!({ "name": "ü".repeat(121), "kind": "a" }), "name"),
        (json!({ "name": "a" }), "kind"),
        (json!({ "name": "a", "kind": "a", "url": "/" }), "kind"),
        (json!({ "name": "a", "kind": " " }), "kind"),
        (json!({ "name": "a", "kind": "a".repeat(65) }), "kind"),
        (json!({ "name": "a", "kind": "visit_continued" }), "kind"),
        (json!({ "name": "a", "kind": "http_request" }), "kind"),
        (json!({ "name": "a", "url": "" }), "url"),
        (json!({ "name": "a", "kind": "a", "steps": [{ "kind": "b" }, {}] }), "steps[1].kind"),
        (json!({ "name": "a", "kind": "a", "steps": [{ "kind": "a" }] }), "steps[0]"),
        (json!({ "name": "a", "kind": "a", "steps": steps(6) }), "steps"),
    ] {
        let (status, reply) = cluster.http.post(PATH, goal.to_string()).await;
        assert_eq!((status, &reply["field"]), (400, &json!(field)), "{goal}: {reply}");
    }
    for number in (0..20).chain([0]) {
        let goal = json!({ "name": number.to_string(), "kind": format!("{number:064}") });
        assert_eq!(cluster.http.post(PATH, goal.to_string()).await.0, 200);
    }
    let (status, reply) = cluster.http.post(PATH, json!({ "name": "a", "url": "/" }).to_string()).await;
    assert_eq!((status, &reply["message"]), (400, &json!("the site has 20 goals: delete some")));
}

fn steps(count: usize) -> Value {
    (0..count).map(|step| json!({ "url": format!("/{step}/*") })).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn steps_change_while_their_goal_keeps_its_id_and_name() {
    let mut cluster = cluster_with_sites(2).await;
    let (_, mut expected) =
        cluster.http.post(PATH, json!({ "name": "Orders", "kind": "purchase" }).to_string()).await;
    let without_steps = expected.clone();
    expected["goals"][0]["steps"] = steps(5);
    for goal in [
        json!({ "name": "a", "kind": "purchase", "steps": steps(5) }),
        json!({ "name": "b", "kind": "purchase" }),
    ] {
        assert_eq!(cluster.http.post(PATH, goal.to_string()).await, (200, expected.clone()));
    }
    cluster.stop_node(0).await;
    until("the other node has the steps", async || listed(&cluster, PATH).await == expected).await;
    let goal = json!({ "name": "c", "kind": "purchase", "steps": [] });
    assert_eq!(cluster.http.post(PATH, goal.to_string()).await.1, without_steps);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renamed_goal_keeps_its_id_place_and_steps_and_no_two_goals_share_a_name() {
    let mut cluster = cluster_with_sites(2).await;
    let post = async |goal: Value| cluster.http.post(PATH, goal.to_string()).await;
    post(json!({ "name": "Orders", "kind": "purchase", "steps": steps(1) })).await;
    let (_, mut expected) = post(json!({ "name": "Käufe", "url": "/thanks" })).await;
    let id = expected["goals"][0]["id"].clone();
    expected["goals"][0]["name"] = json!("Sales");
    assert_eq!(post(json!({ "id": id, "name": "Sales", "kind": "purchase" })).await, (200, expected.clone()));
    for (goal, problem) in [
        (json!({ "name": "sales", "kind": "donate" }), "another goal has the name"),
        (json!({ "id": id, "name": "KÄUFE", "kind": "purchase" }), "another goal has the name"),
        (json!({ "id": id, "name": "Gifts", "kind": "donate" }), "the goal is gone"),
        (json!({ "id": "0", "name": "Gifts", "url": "/thanks", "steps": steps(2) }), "the goal is gone"),
    ] {
        let (status, reply) = post(goal).await;
        assert!(status == 400 && reply["message"].as_str().unwrap().starts_with(problem), "{reply}");
    }
    for node in [None, Some(0)] {
        if let Some(node) = node {
            cluster.stop_node(node).await;
        }
        until("the node has the new name", async || listed(&cluster, PATH).await == expected).await;
    }
    assert_eq!(cluster.http.get("/v1/query?site=example.com&filter=goal=Sales").await.0, 200);
}
