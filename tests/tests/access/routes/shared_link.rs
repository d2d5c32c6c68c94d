//! Walks through every HTTP route and gRPC call with a link to one author. All other data of that site has the secret word.

use super::{BOTH, OURS, SECRET, THEIRS, Tenants, grpc, http};
use serde_json::json;
use tonic::Code::{PermissionDenied, Unauthenticated, Unimplemented};

const SHARED_PAGE: &str = "/by-ann";
const SITES: [&str; 5] = [THEIRS, OURS, "*", "", BOTH];

/// Returns true if a request with this site asks only for that of the link.
fn is_own(site: &str) -> bool {
    site == THEIRS || site == "*"
}

/// Returns the path of the link, without the slash at its end.
async fn share(tenants: &Tenants) -> String {
    for (site, url, token) in
        [(THEIRS, SHARED_PAGE, &tenants.their_token), (OURS, &format!("/{SECRET}"), &tenants.our_token)]
    {
        let view = json!({"site": site, "url": url, "visitor": SECRET, "dimensions": {"author": "Ann", SECRET: "1"}});
        tenants.post("/v1/events", token, &view).await;
    }
    let link = json!({"name": "Ann", "author": "Ann", "expires": "2100-01-01"});
    let reply = tenants.post(&format!("/v1/shared-links?site={THEIRS}"), &tenants.their_token, &link).await;
    let maker = reply["links"][1]["maker"].as_str().unwrap();
    let id = maker.strip_prefix("token ").unwrap();
    assert!(id.len() == 12 && tenants.their_token.contains(id), "{maker}");
    reply["path"].as_str().unwrap().trim_end_matches('/').to_owned()
}

fn assert_in_scope(name: &str, site: &str, reply: &str) {
    assert!(!reply.contains(SECRET) && !reply.contains(OURS), "{name} for {site:?}: {reply}");
    let has_numbers = is_own(site)
        && ["/query", "/watch", "/Query", "/Subscribe", "/screen", "/Ask"]
            .iter()
            .any(|end| name.ends_with(end));
    assert_eq!(reply.contains(SHARED_PAGE), has_numbers, "{name} for {site:?}: {reply}");
}

#[tokio::test]
async fn a_link_reaches_only_its_numbers_over_http() {
    let tenants = Tenants::start().await;
    let link = share(&tenants).await;
    let before = tenants.their_data().await;
    let mut reached = Vec::new();
    for operation in http::operations(&tenants.coordinator).await {
        let name = operation.to_string();
        let (status, _) = operation.send(THEIRS, link.rsplit('/').next()).await;
        assert!(operation.is_open() || status == 401, "{name} takes the secret for a token");
        let operation = operation.below(&link);
        for site in SITES {
            // Further credentials do not widen a link.
            for token in [None, Some(tenants.their_token.as_str())] {
                let (status, reply) = operation.send(site, token).await;
                assert_in_scope(&name, site, &reply);
                if status != 403 {
                    assert!(is_own(site) || !operation.has_site(), "{name} for {site:?}: {status}");
                    reached.push(name.clone());
                }
            }
        }
    }
    reached.sort_unstable();
    reached.dedup();
    assert_eq!(
        reached,
        [
            "GET /",
            "GET /assets/{file}",
            "GET /session",
            "GET /v1/describe",
            "GET /v1/query",
            "GET /v1/watch",
            "POST /v1/query",
            "POST /v1/screen"
        ]
    );
    assert_eq!(tenants.their_data().await, before);
}

#[tokio::test]
async fn a_link_reaches_only_its_numbers_over_grpc() {
    let tenants = Tenants::start().await;
    let link = share(&tenants).await;
    let mut reached = Vec::new();
    for mut call in grpc::calls() {
        let name = call.path.replace("/tidemark.v1.", "");
        call.path.insert_str(0, &link);
        let (code, _) = call.send(&tenants.node, THEIRS, None).await;
        assert!(matches!(code, Unauthenticated | Unimplemented), "{name} at a node: {code:?}");
        for site in SITES {
            let (code, reply) = call.send(&tenants.coordinator, site, None).await;
            assert_in_scope(&name, site, &reply);
            if code != PermissionDenied {
                reached.push(name.clone());
            }
        }
    }
    reached.sort_unstable();
    reached.dedup();
    assert_eq!(
        reached,
        ["Analytics/Describe", "Analytics/Query", "Analytics/Sites", "Analytics/Subscribe", "Screens/Ask"]
    );
}
