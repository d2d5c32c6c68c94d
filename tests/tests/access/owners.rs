//! Owners run an installation over HTTP, as real processes.
#![allow(clippy::unwrap_used, reason = "tests")]

use super::sign_out::{Members, address};
use super::tenants::until;
use futures::future::join_all;
use reqwest::{Client, Method, Response};
use serde_json::{Value, json};
use std::path::Path;
use tempfile::TempDir;
use tidemark_history::deliveries;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::data::time::Clock as _;
use tidemark_model::owner::alert_name;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, run};
use tidemark_tests::http::{plain_client, until_ready};
use tidemark_tests::traffic::history_support::{DAY, MINUTE};

pub(super) const SHOP: &str = "shop.example";
const CORRECTIONS: &str = "/v1/settings/corrections";
const MAILS: &str = "/v1/settings/mails";
const OWN: &str = "/v1/settings/me";
const FIREFOX: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:130.0) Gecko/20100101 Firefox/130.0";

/// Browser of a person, at one server.
#[derive(Clone)]
pub(super) struct Browser {
    client: Client,
    server: String,
    pub(super) cookie: String,
}

impl Browser {
    fn at(&self, coordinator: &Process) -> Self {
        Self { server: format!("https://{}", coordinator.address(READY_COORDINATOR)), ..self.clone() }
    }

    async fn send(&self, method: Method, path: &str, body: impl ToString) -> Response {
        let request =
            self.client.request(method, format!("{}{path}", self.server)).header("cookie", &self.cookie);
        request.header("user-agent", FIREFOX).body(body.to_string()).send().await.unwrap()
    }

    async fn status(&self, path: &str) -> u16 {
        self.send(Method::GET, path, "").await.status().as_u16()
    }

    async fn get(&self, path: &str) -> Value {
        self.send(Method::GET, path, "").await.json().await.unwrap()
    }

    pub(super) async fn post(&self, path: &str, body: impl ToString) -> Value {
        let reply = self.send(Method::POST, path, body).await;
        assert_eq!(reply.status(), 200, "{path}: {:?}", reply.text().await);
        reply.json().await.unwrap()
    }

    async fn delete(&self, record: &Value) -> u16 {
        self.send(Method::DELETE, &format!("/v1/settings?id={}", record["id"].as_str().unwrap()), "")
            .await
            .status()
            .as_u16()
    }

    pub(super) async fn invite(&self, name: &str, role: &str, site: &str) -> Value {
        self.post("/v1/settings/people", json!({"name": name, "role": role, "sites": [site]})).await
    }

    /// Opens an invitation in another browser.
    pub(super) async fn join(&self, invitation: &Value) -> Option<Self> {
        let stranger = Self { cookie: String::new(), ..self.clone() };
        let reply =
            stranger.send(Method::POST, "/session-by-link", json!({"secret": invitation["secret"]})).await;
        let cookie = reply.headers().get("set-cookie")?.to_str().unwrap().split(';').next()?.to_owned();
        Some(Self { cookie, ..stranger })
    }

    async fn new_owner(client: Client, server: String, store: &Path) -> Self {
        let link =
            String::from_utf8(run(&["owner", "--store", store.to_str().unwrap()]).await.stdout).unwrap();
        let invitation = json!({"secret": link.trim().split_once("#join=").unwrap().1});
        Self { client, server, cookie: String::new() }.join(&invitation).await.unwrap()
    }

    async fn first_owner(client: Client, server: String, store: &Path) -> Self {
        let owner = Self::new_owner(client, server, store).await;
        owner.post("/v1/settings/sites", json!({"site": SHOP, "timezone": "Asia/Tokyo"})).await;
        owner
    }

    /// Returns null until the first event counts.
    async fn total(&self, measure: &str) -> Value {
        self.get(&format!("/v1/query?site={SHOP}&from=-30d&measures={measure}")).await["rows"][0][0].clone()
    }
}

/// `tidemark serve`, with an owner and a site.
pub(super) struct OneServer {
    pub(super) address: String,
    pub(super) owner: Browser,
    _process: Process,
    pub(super) data: TempDir,
}

impl OneServer {
    pub(super) async fn start() -> Self {
        Self::start_with(&[]).await
    }

    async fn start_with(flags: &[&str]) -> Self {
        let data = tempfile::tempdir().unwrap();
        let address = address();
        let arguments = [
            "serve",
            "--listen",
            "127.0.0.1:0",
            "--shards",
            "2",
            "--http",
            &address,
            "--data",
            data.path().to_str().unwrap(),
        ];
        let process = Process::start(&[&arguments, flags].concat(), "to become an owner").await.unwrap();
        until_ready(std::slice::from_ref(&address)).await;
        let owner = Browser::first_owner(
            plain_client().build().unwrap(),
            format!("http://{address}"),
            &data.path().join("history"),
        )
        .await;
        Self { address, owner, _process: process, data }
    }
}

#[tokio::test]
async fn nobody_grants_more_than_they_have() {
    let server = OneServer::start().await;
    let owner = &server.owner;
    let local = owner.join(&owner.invite("Lo", "owner", SHOP).await).await.unwrap();
    let global = owner.invite("Glo", "viewer", "*").await;
    for (route, body) in [
        ("people", json!({"name": "X", "role": "viewer", "sites": ["*"]})),
        ("people", json!({"name": "X", "role": "viewer", "sites": [SHOP, "other.example"]})),
        ("people", json!({"id": global["id"], "name": "X", "role": "viewer", "sites": [SHOP]})),
        ("sites", json!({"site": "other.example", "timezone": "UTC"})),
        ("removals", json!({"site": SHOP, "confirmation": SHOP})),
    ] {
        assert_eq!(
            local.send(Method::POST, &format!("/v1/settings/{route}"), &body).await.status(),
            403,
            "{body}"
        );
    }
    assert_eq!(local.delete(&global).await, 403);

    let token = local.post("/v1/settings/tokens", json!({"site": SHOP, "name": "Till"})).await;
    let with_token = async |path: &str, body: Value| {
        let request = owner
            .client
            .post(format!("{}{path}", owner.server))
            .bearer_auth(token["secret"].as_str().unwrap());
        request.json(&body).send().await.unwrap().status()
    };
    let sale = |id: u32| json!({"site": SHOP, "events": [{"url": "/", "kind": "purchase", "id": id, "values": {"revenue_cents": 100}}]});
    assert_eq!(with_token("/v1/events", sale(1)).await, 200);
    until("the edge knows the site", async || with_token("/r/v1/collect", sale(2)).await.is_success()).await;
    assert_eq!(with_token("/v1/query", json!({"site": SHOP})).await, 403);
    assert_eq!(local.delete(&token).await, 204);
    assert_eq!(with_token("/v1/events", sale(3)).await, 401);
    until("both sales count", async || owner.total("revenue_cents").await == 200).await;
}

#[tokio::test]
async fn a_list_of_most_read_pages_allows_only_its_question_and_the_sites_own_feed() {
    const LISTS: &str = "/v1/settings/most-read?name=Home&site=shop.example&top=3";
    let server = OneServer::start().await;
    let owner = &server.owner;
    let reader = Browser { cookie: String::new(), ..owner.clone() };
    let list = owner.post(LISTS, "").await;
    let path = list["path"].as_str().unwrap();
    assert_eq!(reader.get(path).await["pages"], json!([]));
    assert_eq!(reader.status(&path.replace("top=3", "top=4")).await, 401);
    let (_, token) = path.split_once("&token=").unwrap();
    for route in ["events", "query"] {
        let request = owner.client.post(format!("{}/v1/{route}", owner.server)).bearer_auth(token);
        assert_eq!(request.json(&json!({"site": SHOP})).send().await.unwrap().status(), 401, "{route}");
    }
    assert_eq!(owner.delete(&list).await, 204);
    assert_eq!(reader.status(path).await, 401);

    // Nobody reads these lists, so no feed is fetched.
    for (feed, status) in [
        ("https://shop.example/feed", 200),
        ("https://www.shop.example:443/feed", 200),
        ("http://shop.example/feed", 400),
        ("https://shop.example:8443/feed", 400),
        ("https://shop.example.other.example/feed", 400),
        (owner.server.as_str(), 400),
    ] {
        let reply = owner.send(Method::POST, &format!("{LISTS}&feed={feed}"), "").await;
        assert_eq!(reply.status(), status, "{feed}");
    }
}

#[tokio::test]
async fn flags_win_over_records_and_are_listed_as_fixed() {
    let server = OneServer::start_with(&["--site-timezone", "fixed.example=Europe/Berlin"]).await;
    let owner = &server.owner;
    owner.post("/v1/settings/sites", json!({"site": "fixed.example", "timezone": "Asia/Tokyo"})).await;
    for (site, zone) in [("fixed.example", "Europe/Berlin"), (SHOP, "Asia/Tokyo")] {
        assert_eq!(owner.get(&format!("/v1/query?site={site}")).await["facts"]["timezone"], zone);
    }
    let fixed = json!([{"kind": "timezone", "sites": ["fixed.example"], "text": "Europe/Berlin"}]);
    assert_eq!(owner.get("/v1/settings").await["fixed"], fixed);
}

/// Shop whose events have one time, so that no test depends on the end of a bucket.
struct Shop {
    server: OneServer,
    token: Value,
    time: String,
}

impl Shop {
    async fn open() -> Self {
        let server = OneServer::start().await;
        let token = server.owner.post("/v1/settings/tokens", json!({"site": SHOP, "name": "Till"})).await;
        Self { server, token, time: SystemClock.now().minus(10 * MINUTE).to_string() }
    }

    /// Posts with the token.
    async fn post(&self, kind: &str, id: &str, url: &str, cents: u32) {
        let Browser { client, server, .. } = &self.server.owner;
        let mut event = sale(kind, id, url, cents);
        event["time"] = json!(self.time);
        let request =
            client.post(format!("{server}/v1/events")).bearer_auth(self.token["secret"].as_str().unwrap());
        request
            .json(&json!({"site": SHOP, "events": [event]}))
            .send()
            .await
            .unwrap()
            .error_for_status()
            .unwrap();
    }

    /// Returns the request that hides a purchase on a page.
    async fn hiding(&self, url: &str) -> Value {
        self.hiding_kind("purchase", url).await
    }

    async fn hiding_kind(&self, kind: &str, url: &str) -> Value {
        let search = format!("/v1/events?site={SHOP}&filter=kind={kind}&filter=url={url}");
        let listing = self.server.owner.get(&search).await;
        let order = &listing["events"][0];
        json!({"site": SHOP, "reason": "Test", "order": {"id": order["id"], "time": order["time"]}})
    }
}

fn sale(kind: &str, id: &str, url: &str, cents: u32) -> Value {
    json!({"kind": kind, "id": id, "url": url, "order": true, "values": {"revenue_cents": cents}, "dimensions": {"currency": "EUR"}})
}

#[tokio::test]
async fn an_order_is_hidden_with_the_amount_that_replaced_its_own() {
    let shop = Shop::open().await;
    let owner = &shop.server.owner;
    let sales = json!({"site": SHOP, "events": [sale("purchase", "test", "/test", 100), sale("purchase", "real", "/real", 200)]});
    let from_page = async || {
        let request = owner.client.post(format!("{}/r/v1/collect", owner.server));
        request
            .header("origin", format!("https://{SHOP}"))
            .header("user-agent", FIREFOX)
            .json(&sales)
            .send()
            .await
            .unwrap()
    };
    until("the edge knows the site", async || from_page().await.status().is_success()).await;
    until("both count", async || owner.total("revenue_cents").await == 300).await;
    shop.post("purchase", "test", "/checkout", 99_900).await;
    shop.post("purchase", "real", "/checkout", 4_400).await;
    assert_eq!(owner.total("revenue_cents").await, 104_300);

    for kind in ["amount:purchase", "amount:refund:purchase"] {
        let request = shop.hiding_kind(kind, "/checkout").await;
        let refusal = owner.send(Method::POST, CORRECTIONS, request).await.text().await.unwrap();
        assert!(refusal.contains("leave out the order itself"), "{kind}: {refusal}");
    }
    let hidden = owner.post(CORRECTIONS, shop.hiding("/test").await).await;
    assert_eq!([&hidden["events"], &hidden["equalOrders"], &hidden["laterRefunds"]], [3, 0, 0]);
    assert_eq!(hidden["revenue"], json!([{"currency": "EUR", "cents": 99_900}]));
    assert_eq!(owner.total("revenue_cents").await, 4_400);
    assert_eq!(owner.delete(&hidden).await, 204);
    assert_eq!(owner.total("revenue_cents").await, 104_300);
}

#[tokio::test]
async fn hiding_an_order_changes_no_other_one_in_silence() {
    let shop = Shop::open().await;
    let owner = &shop.server.owner;
    for (id, url, cents) in
        [("a", "/equal", 100), ("b", "/equal", 20), ("c", "/c", 5_000), ("d", "/d", 5_000)]
    {
        shop.post("purchase", id, url, 0).await;
        shop.post("purchase", id, "/checkout", cents).await;
    }
    shop.post("refund", "r", "/checkout", 3).await;
    let mut request = shop.hiding("/equal").await;
    request["preview"] = true.into();
    let preview = json!({"events": 4, "equalOrders": 1, "laterRefunds": 1, "revenue": [{"currency": "EUR", "cents": 120}]});
    assert_eq!(owner.post(CORRECTIONS, request).await, preview);

    for id in 0..101 {
        shop.post("purchase", &format!("m{id}"), "/many", 0).await;
    }
    for (url, reason) in [("/c", "another order"), ("/many", "too many")] {
        let refusal =
            owner.send(Method::POST, CORRECTIONS, shop.hiding(url).await).await.text().await.unwrap();
        assert!(refusal.contains(reason) && refusal.contains("send a refund"), "{refusal}");
    }
    assert_eq!(owner.total("revenue_cents").await, 10_117);
}

#[tokio::test]
async fn a_corrected_file_replaces_an_import_and_no_day_counts_twice() {
    let server = OneServer::start().await;
    let owner = &server.owner;
    let day = SystemClock.now().minus(9 * DAY).to_string()[..10].to_owned();
    let import = async |views: u32| {
        owner
            .post(
                &format!("/v1/imports?site={SHOP}"),
                format!("date,page,views\n{day},/a,{views}\n{day},/b,1.2k\n2100-01-01,/a,5\n"),
            )
            .await
    };
    let first = import(9_000).await;
    assert_eq!([&first["stored"], &first["laterRows"], &first["problems"][0]["line"]], [1, 1, 3], "{first}");
    owner
        .post(CORRECTIONS, json!({"site": SHOP, "reason": "Renamed", "page": {"from": "/a", "to": "/c"}}))
        .await;
    assert_eq!(import(9_000).await["known"], 1);
    assert_eq!([owner.total("imported_views").await, owner.total("views").await], [9_000, 0]);

    let period = owner
        .post(CORRECTIONS, json!({"site": SHOP, "reason": "All", "events": {"from": "-30d", "to": "now"}}))
        .await;
    let unseen = owner
        .send(Method::POST, &format!("/v1/imports?site={SHOP}"), format!("date,page,views\n{day},/a,1\n"))
        .await;
    assert!(unseen.text().await.unwrap().contains("undo it first"));
    assert_eq!(owner.delete(&period).await, 204);

    let events =
        json!({"from": "-30d", "to": "now", "filters": [{"dimension": "kind", "in": [first["kind"]]}]});
    let hidden = owner.post(CORRECTIONS, json!({"site": SHOP, "reason": "Typo", "events": events})).await;
    assert_eq!(hidden["events"], 1);
    let second = import(90).await;
    assert_eq!(owner.delete(&hidden).await, 204);
    assert_eq!(owner.total("imported_views").await, 90);

    let third = import(95).await;
    assert_eq!([&third["replacedViews"], &owner.total("imported_views").await], [90, 95]);
    for (undone, views) in [(&second, 95), (&third, 9_000), (&first, 0)] {
        assert_eq!(owner.delete(undone).await, 204);
        assert_eq!(owner.total("imported_views").await.as_u64().unwrap_or(0), views);
    }
    assert_eq!([&import(9_000).await["stored"], &owner.total("imported_views").await], [1, 9_000]);
}

#[tokio::test]
async fn a_time_zone_that_would_move_an_imported_day_is_refused() {
    let server = OneServer::start().await;
    let day = &SystemClock.now().minus(9 * DAY).to_string()[..10];
    server.owner.post(&format!("/v1/imports?site={SHOP}"), format!("date,page,views\n{day},/a,7\n")).await;
    for (zone, status) in [("Pacific/Auckland", 200), ("Pacific/Kiritimati", 400), ("Pacific/Honolulu", 200)]
    {
        let site = json!({"site": SHOP, "timezone": zone}).to_string();
        assert_eq!(
            server.owner.send(Method::POST, "/v1/settings/sites", site).await.status(),
            status,
            "{zone}"
        );
    }
}

#[tokio::test]
async fn records_survive_two_coordinators_an_outage_and_a_backup() {
    let members = Members::new();
    let seed = address();
    let node = members.node("n1", &seed, &[]).await;
    let coordinators = [members.coordinator(&seed, &[]).await, members.coordinator(&seed, &[]).await];
    let [store, away, backups, restored] = ["n1-store", "away", "backups", "n2-store"]
        .map(|name| members.0.folder().join(name).display().to_string());
    let server = format!("https://{}", coordinators[0].address(READY_COORDINATOR));
    let first = Browser::first_owner(members.0.http(), server, store.as_ref()).await;
    let second = first.at(&coordinators[1]);
    let listing = format!("/v1/settings?site={SHOP}");
    until("both know the owner", async || second.status(&listing).await == 200).await;

    let names = Vec::from_iter((0..10).map(|number| format!("Editor {number}")));
    let invitations = join_all(
        names.iter().zip([&first, &second].repeat(5)).map(|(name, at)| at.invite(name, "editor", SHOP)),
    )
    .await;
    let has_all = |text: &str| names[1..].iter().all(|name| text.contains(name));
    until("no edit is lost", async || has_all(&first.get(&listing).await.to_string())).await;
    let (here, there) = tokio::join!(first.join(&invitations[0]), second.join(&invitations[0]));
    let editor = here.xor(there).unwrap().at(&coordinators[1]);
    until("the editor is known", async || editor.status(&listing).await == 200).await;

    let link = editor
        .post(&format!("/v1/shared-links?site={SHOP}"), json!({"name": "Mine", "expires": "2100-01-01"}))
        .await;
    let shared = format!("/{}v1/query?site={SHOP}", link["path"].as_str().unwrap().trim_start_matches('/'));
    second
        .post(CORRECTIONS, json!({"site": SHOP, "reason": "Private", "page": {"from": "/a", "to": "/b"}}))
        .await;
    let named = second.get(&format!("{shared}&groupBy=url")).await["facts"]["corrections"].to_string();
    assert!(named.contains("moved") && !named.contains("Private"), "{named}");
    let stream =
        editor.send(Method::GET, &format!("/v1/watch?site={SHOP}"), "").await.error_for_status().unwrap();
    assert_eq!(first.delete(&invitations[0]).await, 204);
    assert!(tokio::time::timeout(WAIT_TIMEOUT, stream.bytes()).await.is_ok(), "the stream ends");
    assert_eq!(editor.status(&listing).await, 401);
    until("the link ends", async || second.status(&shared).await != 200).await;

    std::fs::rename(&store, &away).unwrap();
    assert!(first.join(&invitations[1]).await.is_none());
    assert_eq!(first.delete(&invitations[1]).await, 503);
    let later = members.coordinator(&seed, &[]).await;
    assert_ne!(editor.at(&later).status(&listing).await, 200);
    assert_eq!(first.status(&listing).await, 200);
    std::fs::rename(&away, &store).unwrap();
    until("the link still works", async || first.join(&invitations[1]).await.is_some()).await;

    first.post("/v1/settings/removals", json!({"site": SHOP, "confirmation": SHOP})).await;
    assert!(run(&["backup", "--store", &store, "--to", &backups]).await.status.success());
    drop((node, coordinators, later));
    let report =
        String::from_utf8(run(&["restore", "--from", &backups, "--store", &restored]).await.stdout).unwrap();
    assert!(has_all(&report) && !report.contains(&names[0]) && report.contains("suspended: "), "{report}");
    let seed = address();
    let _node = members.node("n2", &seed, &[]).await;
    let coordinator = members.coordinator(&seed, &[]).await;
    let owner = first.at(&coordinator);
    let rescuer = Browser::new_owner(members.0.http(), owner.server.clone(), restored.as_ref()).await;
    assert_eq!(owner.status("/v1/settings").await, 401, "no right comes back by itself");
    let records = rescuer.get(&listing).await["records"].take();
    let suspended = records.as_array().unwrap().iter().filter(|record| record["isSuspended"] == true);
    for record in suspended {
        let path = format!("/v1/settings/resumptions?id={}", record["id"].as_str().unwrap());
        assert_eq!(rescuer.send(Method::POST, &path, "").await.status(), 204);
    }
    let resumed = rescuer.get(&listing).await.to_string();
    assert!(!resumed.contains(r#""isSuspended":true"#), "{resumed}");
    assert_eq!(owner.status("/v1/settings").await, 401, "the session may have been signed out");
    let removal = &rescuer.get("/v1/settings").await["records"][0];
    assert_eq!([&removal["kind"], &removal["eraseAt"]], [&json!("removal"), &Value::Null]);
}

#[tokio::test]
async fn an_edge_learns_of_a_site_and_remembers_it_while_the_nodes_are_away() {
    let members = Members::new();
    let [seed, http, listen] = [address(), address(), address()];
    let node = members.node("n1", &seed, &["--single", "--http", &http]).await;
    let [spool, token, ca] =
        ["spool", "token", "certs/ca.crt"].map(|name| members.0.folder().join(name).display().to_string());
    std::fs::write(&token, members.0.token()).unwrap();
    let to = format!("https://{seed}");
    let arguments =
        ["edge", "--listen", &listen, "--to", &to, "--spool", &spool, "--token-file", &token, "--ca", &ca];
    let edge = Process::start(&arguments, "edge is listening").await.unwrap();
    let owner = Browser::first_owner(
        members.0.http(),
        format!("https://{http}"),
        &members.0.folder().join("n1-store"),
    )
    .await;
    let reader = Browser { server: format!("http://{listen}"), ..owner.clone() };
    let pixel = format!("/t.gif?site={SHOP}&url=/");
    until("the edge knows the site", async || reader.status(&pixel).await == 200).await;
    until("the view counts", async || owner.total("views").await == 1).await;

    node.kill().await;
    edge.kill().await;
    let _edge = Process::start(&arguments, "edge is listening").await.unwrap();
    until("the edge remembers it", async || reader.status(&pixel).await == 200).await;
    assert_eq!(reader.status("/t.gif?site=other.example&url=/").await, 403);
}

#[tokio::test]
async fn the_owner_sees_whom_the_last_mail_has_not_reached() {
    let OneServer { owner, data, .. } = &OneServer::start().await;
    let mail = |to: &str| json!({"site": SHOP, "interval": "weekly", "to": ["ann@example.com", to]});
    assert_eq!(owner.send(Method::POST, MAILS, mail("x@-example.com")).await.status(), 400);
    let id = owner.post(MAILS, mail("bo@example.com")).await["id"].as_str().unwrap().to_owned();
    let delivery = |receiver: &str, error: &str| v1::Delivery {
        receiver: receiver.to_owned(),
        error: error.to_owned(),
        ..v1::Delivery::default()
    };
    let deliveries = vec![delivery("ann@example.com", ""), delivery("bo@example.com", "550")];
    let store = Store::attach(&StoreLocation::Folder(data.path().join("history"))).unwrap();
    let name = alert_name(&v1::OwnerRecord { id, ..v1::OwnerRecord::default() });
    deliveries::write(&store, &name, &v1::Deliveries { deliveries, ..v1::Deliveries::default() })
        .await
        .unwrap();

    let records = owner.get(&format!("/v1/settings?site={SHOP}")).await["records"].take();
    let failure =
        json!({"to": "bo@example.com", "time": "1970-01-01T00:00:00Z", "error": "550", "isRetried": false});
    assert_eq!(records.as_array().unwrap().last().unwrap()["failures"], json!([failure]));
}

#[tokio::test]
async fn a_person_signs_in_a_second_browser_without_an_owner() {
    let OneServer { owner, .. } = &OneServer::start().await;
    let laptop = owner.join(&owner.invite("Vi", "viewer", SHOP).await).await.unwrap();
    assert_eq!(laptop.send(Method::POST, OWN, json!({"email": "vi@"})).await.status(), 400);
    let link = laptop.post(OWN, json!({"email": " vi@example.com", "link": true})).await;
    let phone = laptop.join(&link).await.unwrap();
    assert!(laptop.join(&link).await.is_none(), "a link works once");
    for browser in [&laptop, &phone] {
        let listing = browser.get("/v1/settings").await;
        assert_eq!((&listing["email"], &listing["ownerOf"]), (&json!("vi@example.com"), &json!([])));
    }
    assert_eq!(phone.get("/link-by-mail").await, json!({"isOffered": false}));
}

#[tokio::test]
async fn the_tokens_and_mails_of_a_removed_person_stop_unless_an_owner_takes_them_over() {
    const OTHER: &str = "other.example";
    let OneServer { owner, .. } = &OneServer::start().await;
    owner.post("/v1/settings/sites", json!({"site": OTHER, "timezone": "UTC"})).await;
    let invitation = owner.invite("Lo", "owner", SHOP).await;
    let leaver = owner.join(&invitation).await.unwrap();
    leaver.post(OWN, json!({"email": "lo@example.com"})).await;
    let token =
        async |name: &str| leaver.post("/v1/settings/tokens", json!({"site": SHOP, "name": name})).await;
    let tokens = [token("Till").await, token("Script").await];
    let mail = |site: &str, to: &[&str]| json!({"site": site, "interval": "weekly", "to": to});
    leaver.post(MAILS, mail(SHOP, &["private@example.com"])).await;
    for site in [SHOP, OTHER] {
        owner.post(MAILS, mail(site, &["ann@example.com", "LO@example.com"])).await;
    }
    let listed = async |site: &str, kind: &str| {
        let records = owner.get(&format!("/v1/settings?site={site}")).await["records"].take();
        Vec::from_iter(records.as_array().unwrap().iter().filter(|record| record["kind"] == kind).cloned())
    };
    let person = listed(SHOP, "person").await.pop().unwrap();
    assert_eq!((person["made"].as_array().unwrap().len(), &person["receives"]), (3, &json!(1)));

    let taking_over = format!("/v1/settings/resumptions?id={}", tokens[0]["id"].as_str().unwrap());
    assert_eq!(owner.send(Method::POST, &taking_over, "").await.status(), 204);
    assert_eq!(owner.delete(&invitation).await, 204);
    for (token, status) in tokens.iter().zip([200, 401]) {
        let request = owner.client.post(format!("{}/v1/events", owner.server));
        let request = request.bearer_auth(token["secret"].as_str().unwrap());
        assert_eq!(request.json(&json!([{"site": SHOP, "url": "/"}])).send().await.unwrap().status(), status);
    }
    for (site, expected) in [
        (SHOP, json!([[["private@example.com"], true], [["ann@example.com"], false]])),
        (OTHER, json!([[["ann@example.com", "LO@example.com"], false]])),
    ] {
        let mails =
            listed(site, "mail").await.into_iter().map(|mail| json!([mail["to"], mail["isSuspended"]]));
        assert_eq!(Value::from_iter(mails), expected);
    }
}

#[tokio::test]
async fn a_correction_that_goes_on_hides_events_after_its_range() {
    let shop = Shop::open().await;
    let owner = &shop.server.owner;
    let correction = |filters: Value| json!({"site": SHOP, "reason": "Flood", "events": {"from": "-3d", "to": "-2d", "filters": filters, "ongoing": true}});
    shop.post("purchase", "0", "/flood", 100).await;
    assert_eq!(owner.send(Method::POST, CORRECTIONS, correction(json!([]))).await.status(), 400);
    owner.post(CORRECTIONS, correction(json!([{"dimension": "url", "in": ["/flood"]}]))).await;
    shop.post("purchase", "1", "/flood", 100).await;
    shop.post("purchase", "2", "/real", 200).await;
    assert_eq!(owner.total("revenue_cents").await, 200);
}

#[tokio::test]
async fn a_star_moves_a_folder_only_at_the_end_of_both_addresses() {
    let shop = Shop::open().await;
    let owner = &shop.server.owner;
    shop.post("purchase", "1", "/blog/a", 100).await;
    shop.post("purchase", "2", "/blog/", 100).await;
    for (from, to, status) in [("/blog/*", "/news", 400), ("/*/a", "/*/b", 400), ("/blog/*", "/news/*", 200)]
    {
        let moved = json!({"site": SHOP, "reason": "Relaunch", "page": {"from": from, "to": to}});
        assert_eq!(owner.send(Method::POST, CORRECTIONS, moved).await.status(), status, "{from}");
    }
    let pages =
        owner.get(&format!("/v1/query?site={SHOP}&from=-1d&groupBy=url&measures=count(purchase)")).await;
    assert_eq!(pages["rows"], json!([["/news/", 1], ["/news/a", 1]]));
}

#[tokio::test]
async fn a_role_changes_without_a_new_link_once_its_person_has_joined() {
    let OneServer { owner, .. } = &OneServer::start().await;
    let invitation = owner.invite("Vera", "viewer", SHOP).await;
    let change = |id: &Value, role: &str| json!({"id": id, "name": "Vera", "role": role, "sites": [SHOP], "link": false});
    for id in [&Value::Null, &invitation["id"]] {
        assert_eq!(owner.send(Method::POST, "/v1/settings/people", change(id, "editor")).await.status(), 400);
    }
    let vera = owner.join(&invitation).await.unwrap();
    for (role, edited) in [("editor", json!([SHOP])), ("viewer", json!([]))] {
        let reply = owner.post("/v1/settings/people", change(&invitation["id"], role)).await;
        assert_eq!(reply, json!({"id": invitation["id"]}));
        until("the role applies", async || vera.get("/v1/settings").await["editorOf"] == edited).await;
    }
}

#[tokio::test]
async fn the_preview_of_a_link_names_its_person_and_leaves_it_unused() {
    let OneServer { owner, .. } = &OneServer::start().await;
    let invitation = owner.invite("Vera", "viewer", SHOP).await;
    let preview = json!({"secret": invitation["secret"], "preview": true});
    let reply = owner.send(Method::POST, "/session-by-link", &preview).await;
    assert!(!reply.headers().contains_key("set-cookie"));
    assert_eq!(reply.json::<Value>().await.unwrap(), json!({"name": "Vera", "role": "viewer"}));
    assert!(owner.join(&invitation).await.is_some());
    assert_eq!(owner.send(Method::POST, "/session-by-link", &preview).await.status(), 401);
}

#[tokio::test]
async fn no_address_gets_the_same_mail_twice() {
    let OneServer { owner, .. } = &OneServer::start().await;
    for (interval, to, status) in [
        ("weekly", ["ann@example.com", "ANN@example.com"], 200),
        ("weekly", ["bo@example.com", "Ann@example.com"], 400),
        ("daily", ["ann@example.com", "bo@example.com"], 200),
    ] {
        let mail = json!({"site": SHOP, "interval": interval, "to": to});
        assert_eq!(owner.send(Method::POST, MAILS, mail).await.status(), status, "{interval} {to:?}");
    }
    let records = owner.get(&format!("/v1/settings?site={SHOP}")).await["records"].take();
    let weekly = records.as_array().unwrap().iter().find(|record| record["interval"] == "weekly");
    assert_eq!(weekly.unwrap()["to"], json!(["ann@example.com"]));
}

#[tokio::test]
async fn other_hosts_include_plain_test_pages_and_leave_the_sites_own_ports_counting() {
    let OneServer { owner, .. } = &OneServer::start().await;
    let origins = ["localhost:3000", "https://localhost:3000", "pay.example", "192.0.2.1"];
    owner.post("/v1/settings/sites", json!({"site": SHOP, "timezone": "UTC", "origins": origins})).await;
    let is_taken = async |origin: &str| {
        let request = owner.client.post(format!("{}/r/v1/collect", owner.server)).header("origin", origin);
        request
            .json(&json!({"site": SHOP, "events": [{"url": "/"}]}))
            .send()
            .await
            .unwrap()
            .status()
            .is_success()
    };
    until("the edge has the origins", async || is_taken("https://pay.example").await).await;
    for (origin, expected) in [
        ("http://localhost:3000", true),
        ("http://192.0.2.1", true),
        ("https://shop.example:8443", true),
        ("http://localhost:3001", false),
        ("http://pay.example", false),
    ] {
        assert_eq!(is_taken(origin).await, expected, "{origin}");
    }
}

#[tokio::test]
async fn a_viewer_learns_of_the_removal_of_its_own_site_only() {
    let OneServer { owner, .. } = &OneServer::start().await;
    let local = owner.join(&owner.invite("Lo", "owner", SHOP).await).await.unwrap();
    for site in [SHOP, "other.example"] {
        owner.post("/v1/settings/removals", json!({"site": site, "confirmation": site})).await;
    }
    let records = local.get("/v1/settings").await["records"].take();
    let [removal] = &records.as_array().unwrap()[..] else { panic!("{records}") };
    assert_eq!(
        json!([removal["kind"], removal["sites"], removal["canChange"]]),
        json!(["removal", [SHOP], false])
    );
}

#[tokio::test]
async fn a_check_finds_a_restored_site_also_if_it_was_open_before() {
    let shop = Shop::open().await;
    let owner = &shop.server.owner;
    let post = async |url: &str| {
        let events = json!({"site": SHOP, "events": [{"url": url}]});
        owner.send(Method::POST, "/r/v1/collect", events).await.status().is_success()
    };
    let severity = async || {
        let report = owner.get(&format!("/v1/check?site={SHOP}")).await;
        let mut findings = report["findings"].as_array().unwrap().iter();
        findings.find(|finding| finding["name"] == "unknown-site").map(|finding| finding["severity"].clone())
    };
    let removal = owner.post("/v1/settings/removals", json!({"site": SHOP, "confirmation": SHOP})).await;
    until("the edge lacks the site", async || !post("/lost").await).await;
    until("the check says so", async || severity().await == Some(json!("problem"))).await;
    let open = owner.send(Method::GET, &format!("/v1/check/follow?site={SHOP}"), "").await;

    assert_eq!(owner.delete(&removal).await, 204);
    until("the edge has the site", async || post("/found").await).await;
    let stream = tokio::time::timeout(WAIT_TIMEOUT, open.text()).await.unwrap().unwrap();
    assert!(stream.contains("removed or restored"), "{stream}");
    assert_eq!(severity().await, Some(json!("notice")));
}

#[tokio::test]
async fn a_second_move_of_a_page_does_not_take_the_target_of_the_first_along() {
    let shop = Shop::open().await;
    let owner = &shop.server.owner;
    shop.post("purchase", "1", "/contact", 100).await;
    shop.post("purchase", "2", "/checkout", 100).await;
    let moved = |to: &str| json!({"site": SHOP, "reason": "Renamed", "page": {"from": "/contact", "to": to}});
    let mistake = owner.post(CORRECTIONS, moved("/checkout")).await;
    assert_eq!(owner.send(Method::POST, CORRECTIONS, moved("/contact-us")).await.status(), 400);
    assert_eq!(owner.delete(&mistake).await, 204);
    owner.post(CORRECTIONS, moved("/contact-us")).await;
    let pages =
        owner.get(&format!("/v1/query?site={SHOP}&from=-1d&groupBy=url&measures=count(purchase)")).await;
    assert_eq!(pages["rows"], json!([["/checkout", 1], ["/contact-us", 1]]));
}
