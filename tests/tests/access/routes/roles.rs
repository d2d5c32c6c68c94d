//! Every route of `tidemark serve` against every role.

use super::{grpc, http};
use crate::access::owners::{OneServer, SHOP};
use crate::access::tenants::until;
use reqwest::Method;
use std::collections::BTreeMap;
use tidemark_tests::clusters::processes::run;

/// The callers that pass, and their routes. `view`, `query` and `admin` are tokens, the last with all scopes for all sites. `root` owns all sites.
const TABLE: [(&str, &str); 9] = [
    (
        "viewer editor owner root view query admin",
        "GET /v1/query, POST /v1/query, POST /v1/screen, GET /v1/watch, GET /v1/describe, GET /v1/dimensions, GET /v1/receipts, GET /v1/notes, \
         GET /v1/goals, GET /v1/saved-views, GET /v1/shared-links, GET /v1/headline-tests, GET /v1/alerts, POST /v1/compare, GET /v1/settings",
    ),
    (
        "editor owner root query admin",
        "POST /v1/notes, DELETE /v1/notes, POST /v1/goals, DELETE /v1/goals, POST /v1/saved-views, DELETE /v1/saved-views, \
         POST /v1/shared-links, DELETE /v1/shared-links, POST /v1/headline-tests, DELETE /v1/headline-tests",
    ),
    (
        "owner root admin",
        "GET /v1/events, GET /v1/events/follow, GET /v1/events/refused, GET /v1/check, GET /v1/check/follow, POST /v1/imports",
    ),
    (
        "owner root",
        "DELETE /v1/settings, POST /v1/settings/sites, POST /v1/settings/people, POST /v1/settings/tokens, POST /v1/settings/mails, \
         POST /v1/settings/corrections, POST /v1/settings/resumptions, POST /v1/settings/most-read",
    ),
    ("viewer editor owner root", "POST /v1/settings/me"),
    ("root", "POST /v1/settings/removals"),
    ("", "GET /duties/{name}"),
    ("root admin", "GET /v1/flow, GET /v1/explain, POST /v1/explain"),
    ("admin", "POST /v1/events, POST /v1/events/refused/resend, POST /v1/alerts/test, GET /metrics"),
];

#[tokio::test]
async fn each_route_admits_only_its_roles_and_no_other_origin() {
    let server = OneServer::start().await;
    let mut callers = vec![("stranger", "cookie", String::new())];
    for role in ["viewer", "editor", "owner"] {
        let person = server.owner.join(&server.owner.invite(role, role, SHOP).await).await.unwrap();
        callers.push((role, "cookie", person.cookie));
    }
    callers.push(("root", "cookie", server.owner.cookie.clone()));
    let file = server.data.path().join("tokens").display().to_string();
    let mut token = String::new();
    for (name, site, scopes) in
        [("view", SHOP, "view"), ("query", SHOP, "query"), ("admin", "*", "ingest,query,events,admin")]
    {
        let made = run(&["token", "make", "--tokens", &file, "--site", site, "--scope", scopes]).await;
        token = String::from_utf8(made.stdout).unwrap().trim().to_owned();
        callers.push((name, "authorization", format!("Bearer {token}")));
    }
    until("the tokens are read", async || {
        super::request(&server.address, Method::GET, "/v1/describe", Some(&token))
            .send()
            .await
            .unwrap()
            .status()
            == 200
    })
    .await;

    let mut expected = BTreeMap::from_iter(
        TABLE.iter().flat_map(|(callers, routes)| routes.split(", ").map(|route| (route, *callers))),
    );
    let mut wrong = Vec::new();
    for operation in http::operations(&server.address).await.iter().filter(|operation| !operation.is_open()) {
        let mut admitted = Vec::new();
        for (name, header, value) in &callers {
            let passes = async |site, (other, text): (&str, &str)| {
                let reply = operation
                    .request(site, None)
                    .header(*header, value)
                    .header(other, text)
                    .send()
                    .await
                    .unwrap();
                ![401, 403].contains(&reply.status().as_u16())
            };
            let dashboard = ("sec-fetch-site", "same-origin");
            if passes(SHOP, dashboard).await {
                admitted.push(*name);
            }
            if operation.has_site()
                && !["root", "admin"].contains(name)
                && passes("other.example", dashboard).await
            {
                wrong.push(format!("{operation} admits {name} to another site"));
            }
            for page in
                [("origin", "https://evil.example"), ("origin", "null"), ("sec-fetch-site", "same-site")]
            {
                if *header == "cookie" && passes(SHOP, page).await {
                    wrong.push(format!("{operation} admits {name} with {page:?}"));
                }
            }
        }
        if expected.remove(operation.to_string().as_str()) != Some(&admitted.join(" ")) {
            wrong.push(format!("{operation} admits {admitted:?}"));
        }
    }
    assert!(wrong.is_empty() && expected.is_empty(), "{wrong:#?} {expected:?}");

    for call in grpc::calls().iter().filter(|call| {
        ["SettingsStore/", "Partials/", "Edges/", "Notes/"].iter().any(|name| call.path.contains(name))
    }) {
        assert_eq!(
            call.send(&server.address, SHOP, Some(&token)).await.0,
            tonic::Code::Unimplemented,
            "{}",
            call.path
        );
    }
}
