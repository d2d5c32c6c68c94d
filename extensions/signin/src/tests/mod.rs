//! Tests of the routes and the guard together, with a clock that the tests move. `coordinator/dashboard/e2e` has those with a browser and a real provider.

mod products;

use crate::session::{Account, Credential, MAX_HINT_BYTES};
use crate::*;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::header::{CACHE_CONTROL, LOCATION, SET_COOKIE};
use axum::http::{HeaderMap, Request};
use axum::routing::any;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::Role;
use tidemark_server::access::caller::Sites;
use tidemark_server::access::keyring::Keyring;
use tidemark_server::access::metrics::AccessMetrics;
use tidemark_server::access::token::{RANDOM_BYTES, Scope, Token};
use tidemark_server::access::token_file::{TokenEntry, TokenFile};
use tidemark_server::access::{Caller, Requirement};
use tidemark_server::net::maybe_tls_stream::PeerInfo;
use tidemark_server::routes::Route;
use tower::ServiceExt as _;

const DAY: Duration = Duration::from_secs(24 * 3600);
const PROXY: &str = "10.0.1.5:4000";
const DASHBOARD: &str = "https://example.com/stats/";

type Headers<'a> = &'a [(&'a str, &'a str)];

struct TestClock(AtomicI64);

impl Clock for TestClock {
    fn now(&self) -> EventTime {
        EventTime::from_unix_ms(self.0.load(Ordering::SeqCst))
    }
}

/// Token file and clock that coordinators share.
struct Cluster {
    folder: tempfile::TempDir,
    clock: Arc<TestClock>,
}

impl Cluster {
    fn new() -> Self {
        let cluster = Self {
            folder: tempfile::tempdir().unwrap(),
            clock: Arc::new(TestClock(AtomicI64::new(1_800_000_000_000))),
        };
        let entry = |byte: u8, scope: Scope, expires: Option<String>| TokenEntry {
            id: token(byte).id().clone(),
            name: String::new(),
            sites: ["a.example".to_owned()].into(),
            scopes: [scope].into(),
            sha256: token(byte).hash().to_hex(),
            made: cluster.clock.now().to_string(),
            expires,
            revoked: None,
        };
        let tomorrow = cluster.clock.now().plus(DAY).to_string();
        let entries = vec![
            entry(1, Scope::Query, None),
            entry(2, Scope::Ingest, None),
            entry(3, Scope::Query, Some(tomorrow)),
        ];
        cluster.change_tokens(|file| file.tokens = entries);
        cluster
    }

    fn change_tokens(&self, change: impl FnOnce(&mut TokenFile)) {
        TokenFile::change(&self.folder.path().join("tokens"), |file| {
            change(file);
            Ok(())
        })
        .unwrap();
    }

    fn advance(&self, time: Duration) {
        self.clock.0.fetch_add(time.as_millis() as i64, Ordering::SeqCst);
    }

    fn start(&self, config: SignInConfig) -> TestCoordinator {
        let keyring = Keyring::open(&self.folder.path().join("tokens"), self.clock.clone()).unwrap();
        let tokens = Access::with_tokens(keyring, self.clock.clone(), AccessMetrics::default(), None);
        let sign_in = SignIn::new(config, tokens, self.clock.clone()).unwrap();
        let last_caller = Arc::new(Mutex::new(Caller::Unauthenticated));
        let recorded = Arc::clone(&last_caller);
        let record = move |axum::Extension(caller): axum::Extension<Caller>, headers: HeaderMap| async move {
            assert!(!headers.contains_key("cookie"));
            *recorded.lock() = caller;
        };
        let mut routes = sign_in.serve(&CancellationToken::new());
        for route in [
            Route::get("/v1/query", Requirement::QUERY, ""),
            Route::get("/v1/events", Requirement::EVENTS, ""),
            Route::post("/v1/events", Requirement::INGEST, ""),
            Route::get("/v1/flow", Requirement::AllSites(Scope::Query), ""),
            Route::get("/v1/other", Requirement::AnyToken, ""),
            Route::get("/metrics", Requirement::ADMIN, ""),
        ] {
            routes = routes.route(route, record.clone());
        }
        let router = routes.into_router(&sign_in.access(), record);
        TestCoordinator { sign_in, router, last_caller }
    }
}

fn token(byte: u8) -> Token {
    Token::of(&[byte; RANDOM_BYTES])
}

fn config() -> SignInConfig {
    let group = |site: &str, events| Group {
        sites: Sites::Named([site.to_owned()].into()),
        events,
        role: Role::Editor,
    };
    let groups =
        [("editors".to_owned(), group("a.example", false)), ("support".to_owned(), group("b.example", true))];
    let proxy = ProxyConfig {
        networks: vec!["10.0.1.0/24".parse().unwrap()],
        user_header: HeaderName::from_static("x-user"),
        groups_header: Some(HeaderName::from_static("x-groups")),
        groups_separator: None,
    };
    let key = Some(SessionKey::of("sixteen characters"));
    SignInConfig { key, proxy: Some(proxy), groups: groups.into(), ..SignInConfig::default() }
}

/// Serves a provider that describes itself, and answers every code with `token_reply` of its issuer. Returns settings for it.
async fn with_provider(token_reply: fn(&str) -> String) -> SignInConfig {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let issuer = format!("http://{}", listener.local_addr().unwrap());
    let metadata = json!({
        "issuer": issuer, "authorization_endpoint": format!("{issuer}/auth"), "token_endpoint": format!("{issuer}/token"),
        "jwks_uri": format!("{issuer}/keys"), "response_types_supported": ["code"], "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["RS256", "none"],
    });
    let reply = |body: String| any(move || async move { ([("content-type", "application/json")], body) });
    let provider = Router::new()
        .route("/.well-known/openid-configuration", reply(metadata.to_string()))
        .route("/keys", reply(json!({ "keys": [] }).to_string()))
        .route("/token", reply(token_reply(&issuer)));
    tokio::spawn(axum::serve(listener, provider).into_future());
    SignInConfig { oidc: Some(oidc_config(&issuer)), ..config() }
}

fn oidc_config(issuer: &str) -> OidcConfig {
    OidcConfig {
        issuer: issuer.parse().unwrap(),
        client_id: "tidemark".to_owned(),
        client_secret: None,
        redirect_url: format!("{DASHBOARD}signed-in").parse().unwrap(),
        scopes: Vec::new(),
        groups_claim: "groups".to_owned(),
        lifetime: DEFAULT_ACCOUNT_LIFETIME,
    }
}

struct TestCoordinator {
    sign_in: SignIn,
    router: Router,
    last_caller: Arc<Mutex<Caller>>,
}

struct Reply {
    status: u16,
    headers: HeaderMap,
    body: Value,
}

impl Reply {
    fn location(&self) -> &str {
        self.headers[LOCATION].to_str().unwrap()
    }
}

/// Returns the last cookie of a response, as a browser sends it.
fn cookie_of(headers: &HeaderMap) -> String {
    let header = headers.get_all(SET_COOKIE).iter().next_back().unwrap();
    header.to_str().unwrap().split(';').next().unwrap().to_owned()
}

impl TestCoordinator {
    async fn send_from(&self, peer: &str, line: &str, headers: Headers<'_>, body: &str) -> Reply {
        let (method, path) = line.split_once(' ').unwrap();
        let peer = PeerInfo { address: peer.parse().unwrap(), is_member: false };
        let mut request =
            Request::builder().method(method).uri(path).header("host", "example.com").extension(peer);
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let response =
            self.router.clone().oneshot(request.body(Body::from(body.to_owned())).unwrap()).await.unwrap();
        let (head, body) = response.into_parts();
        let body = serde_json::from_slice(&to_bytes(body, 1 << 20).await.unwrap()).unwrap_or_default();
        Reply { status: head.status.as_u16(), headers: head.headers, body }
    }

    async fn send(&self, line: &str, headers: Headers<'_>) -> Reply {
        self.send_from(PROXY, line, headers, "").await
    }

    async fn post_token(&self, token: &str, origin: &str) -> Reply {
        self.send_from(PROXY, "POST /session", &[("origin", origin)], &json!({ "token": token }).to_string())
            .await
    }

    async fn sign_in(&self, byte: u8) -> String {
        cookie_of(&self.post_token(token(byte).text(), "https://example.com").await.headers)
    }

    /// Returns the caller that a handler gets, or the status of the refusal.
    async fn caller(&self, line: &str, headers: Headers<'_>) -> Result<Caller, u16> {
        match self.send(line, headers).await.status {
            200 => Ok(self.last_caller.lock().clone()),
            status => Err(status),
        }
    }

    async fn query(&self, cookie: &str) -> Result<Caller, u16> {
        self.caller("POST /v1/query", &[("cookie", cookie)]).await
    }

    async fn state(&self, cookie: &str) -> Value {
        self.send("GET /session", &[("cookie", cookie)]).await.body
    }

    /// Returns the cookie and the state of a new attempt.
    async fn attempt(&self, query: &str) -> (String, String) {
        let reply = self.send(&format!("GET /sign-in?{query}"), &[]).await;
        let url = url::Url::parse(reply.location()).unwrap();
        let parameters: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
        assert_eq!(parameters["code_challenge_method"], "S256");
        assert!(parameters.contains_key("nonce"));
        (cookie_of(&reply.headers), parameters["state"].clone())
    }

    fn account_cookie(&self, name: &str, groups: &[&str]) -> String {
        let authenticator = &self.sign_in.0;
        let provider = authenticator.provider.as_ref().unwrap().id;
        let groups = authenticator.groups.keys_of(groups.iter().copied());
        let account = Account { provider, subject: [1; 16], name: name.to_owned(), groups };
        let mut headers = HeaderMap::new();
        let hint = Some("h".repeat(MAX_HINT_BYTES));
        authenticator.begin(&mut headers, Credential::Account(account), hint, true).unwrap();
        cookie_of(&headers)
    }
}

async fn assert_ends(caller: &Caller) {
    tokio::time::timeout(Duration::from_secs(60), caller.ended()).await.expect("the streams end");
}

#[tokio::test]
async fn a_session_has_the_rights_of_its_token_at_every_coordinator_with_the_key() {
    let cluster = Cluster::new();
    let cookie = cluster.start(config()).sign_in(1).await;
    let second = cluster.start(config());
    let caller = second.query(&format!("other=\u{e4}; {cookie}")).await.unwrap();
    assert!(caller.may(Scope::Query, "a.example").is_ok() && caller.may(Scope::Query, "b.example").is_err());
    assert_eq!(second.caller("POST /v1/events", &[("cookie", &cookie)]).await.err(), Some(403));
    assert_eq!(second.send("GET /v1/query", &[("cookie", &cookie)]).await.headers[CACHE_CONTROL], "no-store");

    let stranger = cluster.start(SignInConfig { key: Some(SessionKey::of("another key")), ..config() });
    assert_eq!(stranger.query(&cookie).await.err(), Some(401));
    // A wrong bearer token does not fall back to the cookie.
    let both = [("cookie", cookie.as_str()), ("authorization", "Bearer tmk_x")];
    assert_eq!(second.caller("POST /v1/query", &both).await.err(), Some(401));
}

#[tokio::test]
async fn the_cookie_hides_the_token_and_cannot_be_changed() {
    let coordinator = Cluster::new().start(config());
    for (origin, is_secure) in [("https://example.com", true), ("http://example.com", false)] {
        let reply = coordinator.post_token(token(1).text(), origin).await;
        let header = reply.headers[SET_COOKIE].to_str().unwrap();
        assert!(
            header.contains("; HttpOnly") && header.contains("; SameSite=Lax") && !header.contains("Path="),
            "{header}"
        );
        assert_eq!(header.contains("; Secure"), is_secure);
        assert!(!header.contains(&token(1).text()[17..]));
    }
    let cookie = coordinator.sign_in(1).await;
    for at in 0..cookie.len() {
        let mut changed = cookie.clone();
        changed.replace_range(at..=at, if &cookie[at..=at] == "A" { "B" } else { "A" });
        assert_eq!(coordinator.query(&changed).await.err(), Some(401), "{at}");
        assert_eq!(coordinator.query(&cookie[..at]).await.err(), Some(401), "{at}");
    }
    let (name, _) = cookie.split_once('=').unwrap();
    assert!(coordinator.query(&format!("{name}=planted; {cookie}")).await.is_ok());
}

#[tokio::test]
async fn a_token_that_cannot_sign_in_names_its_problem() {
    let cluster = Cluster::new();
    let coordinator = cluster.start(config());
    cluster.advance(DAY);
    for (text, problem) in [
        ("", "unknown_token"),
        (token(9).text(), "unknown_token"),
        (token(2).text(), "token_without_numbers"),
        (token(3).text(), "expired_token"),
    ] {
        let reply = coordinator.post_token(text, "https://example.com").await;
        assert_eq!(reply.body["code"], problem);
        assert!(!reply.headers.contains_key(SET_COOKIE));
    }
    assert_eq!(coordinator.send_from(PROXY, "POST /session", &[], "[").await.status, 400);
    assert_eq!(coordinator.send_from(PROXY, "POST /session", &[], &" ".repeat(5000)).await.status, 413);
}

#[tokio::test(start_paused = true)]
async fn a_session_and_its_streams_end_with_the_token() {
    let cluster = Cluster::new();
    let coordinator = cluster.start(config());
    let revoked = coordinator.sign_in(1).await;
    let expired = coordinator.sign_in(3).await;
    let callers = [coordinator.query(&revoked).await.unwrap(), coordinator.query(&expired).await.unwrap()];
    cluster.advance(DAY);
    cluster.change_tokens(|file| file.tokens[0].revoked = Some(cluster.clock.now().to_string()));
    for caller in &callers {
        caller.ended().await;
    }
    assert_eq!(coordinator.query(&revoked).await.err(), Some(401));
    assert_eq!(coordinator.state(&revoked).await["problem"], "revoked_token");
    assert_eq!(coordinator.state(&expired).await["problem"], "expired_token");
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_unless_it_is_renewed() {
    let cluster = Cluster::new();
    let coordinator = cluster.start(config());
    let first = coordinator.sign_in(1).await;
    cluster.advance(DAY * 29);
    let renewed = cookie_of(&coordinator.send("GET /session", &[("cookie", &first)]).await.headers);
    cluster.advance(DAY * 29);
    assert_eq!(coordinator.state(&first).await["problem"], "ended_session");
    let caller = coordinator.query(&renewed).await.unwrap();
    cluster.advance(DAY);
    assert_ends(&caller).await;
    assert_eq!(coordinator.query(&renewed).await.err(), Some(401));
}

#[tokio::test]
async fn signing_out_ends_one_session_with_its_streams_and_copies() {
    let coordinator = Cluster::new().start(config());
    let cookie = coordinator.sign_in(1).await;
    let colleague = coordinator.sign_in(1).await;
    let caller = coordinator.query(&cookie).await.unwrap();
    let reply = coordinator.send("DELETE /session", &[("cookie", &cookie)]).await;
    assert!(reply.headers[SET_COOKIE].to_str().unwrap().contains("Max-Age=0"));
    assert_ends(&caller).await;
    assert_eq!(coordinator.query(&cookie).await.err(), Some(401));
    assert!(coordinator.query(&colleague).await.is_ok());
}

#[tokio::test]
async fn pages_of_other_origins_cannot_use_a_session() {
    let coordinator = Cluster::new().start(config());
    let cookie = coordinator.sign_in(1).await;
    let link = [("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "navigate")];
    let cases: [(&str, Headers<'_>, bool); 12] = [
        ("POST", &[], true),
        ("POST", &[("sec-fetch-site", "same-origin"), ("origin", "https://proxy.example")], true),
        ("POST", &[("origin", "http://example.com")], true),
        ("POST", &[("origin", "http://proxy.example"), ("x-requested-with", "tidemark")], true),
        ("GET", &link, true),
        ("POST", &link, false),
        ("POST", &[("sec-fetch-site", "same-site"), ("x-requested-with", "tidemark")], false),
        ("GET", &[("sec-fetch-site", "same-site"), ("sec-fetch-mode", "no-cors")], false),
        ("POST", &[("origin", "http://blog.example.com")], false),
        ("POST", &[("origin", "http://example.com:8080")], false),
        ("POST", &[("origin", "http://blog.example.com"), ("x-requested-with", "com.example.app")], false),
        ("DELETE", &[("origin", "null")], false),
    ];
    for credentials in [vec![("cookie", cookie.as_str())], vec![("x-user", "ann"), ("x-groups", "editors")]] {
        for (method, headers, is_allowed) in cases {
            let reply =
                coordinator.send(&format!("{method} /v1/query"), &[&credentials[..], headers].concat()).await;
            assert_eq!(reply.status, if is_allowed { 200 } else { 403 }, "{method} {headers:?}");
        }
    }
    let foreign = ("origin", "https://blog.example.com");
    assert_eq!(coordinator.post_token(token(1).text(), foreign.1).await.status, 403);
    assert_eq!(coordinator.send("DELETE /session", &[("cookie", &cookie), foreign]).await.status, 403);
    let bearer = format!("Bearer {}", token(1).text());
    assert_eq!(coordinator.send("POST /v1/query", &[("authorization", &bearer), foreign]).await.status, 200);
}

#[tokio::test]
async fn only_the_proxy_names_people() {
    let coordinator = Cluster::new().start(config());
    let ann = [("x-user", "ann"), ("x-groups", "sports, editors")];
    for (peer, status) in
        [(PROXY, 200), ("[::ffff:10.0.1.9]:1", 200), ("10.0.2.5:1", 401), ("127.0.0.1:1", 401)]
    {
        assert_eq!(coordinator.send_from(peer, "GET /v1/query", &ann, "").await.status, status, "{peer}");
    }
    let cases: [(Headers<'_>, u16); 5] = [
        (&[("x-user", "ann"), ("x-groups", "sports")], 403),
        (&[("x-user", "ann"), ("x-groups", "editors"), ("x-groups", "sports")], 403),
        (&[("x-user", "ben"), ("x-user", "ann"), ("x-groups", "editors")], 401),
        (&[("x-user", ""), ("x-groups", "editors")], 401),
        (&[("x-groups", "editors")], 401),
    ];
    for (headers, status) in cases {
        assert_eq!(coordinator.send("GET /v1/query", headers).await.status, status, "{headers:?}");
    }
    assert!("0.0.0.0/0".parse::<ProxyNetwork>().is_err());
}

#[tokio::test]
async fn each_group_gives_its_role_only_on_its_own_sites() {
    let mut config = config();
    for (name, role) in [("editors", Role::Owner), ("support", Role::Viewer)] {
        config.groups.get_mut(name).unwrap().role = role;
    }
    let coordinator = Cluster::new().start(config);
    let headers = [("x-user", "ann"), ("x-groups", "editors,support")];
    let ann = coordinator.caller("GET /v1/other", &headers).await.unwrap();
    for (site, expected) in [("a.example", [true; 3]), ("b.example", [true, false, false])] {
        assert_eq!(Role::ALL.map(|role| ann.may_act(role, site).is_ok()), expected, "{site}");
    }
}

#[tokio::test]
async fn two_groups_do_not_add_up_to_events_that_neither_sees() {
    let coordinator = Cluster::new().start(config());
    let ann = [("x-user", "ann"), ("x-groups", "editors,support")];
    let querying = coordinator.caller("GET /v1/query", &ann).await.unwrap();
    let reading = coordinator.caller("GET /v1/events", &ann).await.unwrap();
    assert!(
        querying.may(Scope::Query, "a.example").is_ok() && querying.may(Scope::Query, "b.example").is_ok()
    );
    assert!(reading.may(Scope::Events, "b.example").is_ok());
    for caller in [querying, reading, coordinator.caller("GET /v1/other", &ann).await.unwrap()] {
        assert!(caller.may(Scope::Events, "a.example").is_err());
    }
    for line in ["POST /v1/events", "GET /metrics", "GET /v1/flow"] {
        assert_eq!(coordinator.caller(line, &ann).await.err(), Some(403), "{line}");
    }
    assert_eq!(
        coordinator.caller("GET /v1/events", &[("x-user", "ben"), ("x-groups", "editors")]).await.err(),
        Some(403)
    );
}

#[tokio::test]
async fn an_asterisk_stands_for_everyone_who_is_signed_in() {
    let groups = [("*".to_owned(), Group { sites: Sites::All, events: false, role: Role::Editor })].into();
    let coordinator = Cluster::new().start(SignInConfig { groups, ..config() });
    assert!(coordinator.caller("GET /v1/flow", &[("x-user", "ann")]).await.is_ok());
    assert_eq!(coordinator.caller("GET /v1/flow", &[]).await.err(), Some(401));
}

#[tokio::test]
async fn an_account_follows_the_table_and_only_the_provider_renews_it() {
    let cluster = Cluster::new();
    let config = with_provider(|_| String::new()).await;
    let coordinator = cluster.start(config.clone());
    let cookie = coordinator.account_cookie("Ann", &["editors"]);
    let reply = coordinator.send("GET /session", &[("cookie", &cookie)]).await;
    assert_eq!(reply.body, json!({ "state": "signed_in", "method": "oidc", "name": "Ann" }));
    assert!(!reply.headers.contains_key(SET_COOKIE));

    let without_group = cluster.start(SignInConfig { groups: BTreeMap::new(), ..config });
    assert_eq!(without_group.state(&cookie).await["problem"], "no_group");
    let other_provider = cluster.start(with_provider(|_| String::new()).await);
    assert_eq!(other_provider.query(&cookie).await.err(), Some(401));
    cluster.advance(DEFAULT_ACCOUNT_LIFETIME);
    assert_eq!(coordinator.query(&cookie).await.err(), Some(401));
    assert_eq!(coordinator.state(&cookie).await["canResume"], true);
}

#[tokio::test]
async fn all_groups_of_the_table_fit_into_a_cookie() {
    let names: Vec<String> = (0..MAX_GROUPS).map(|number| format!("{number:036}")).collect();
    let groups = names
        .iter()
        .map(|name| (name.clone(), Group { sites: Sites::All, events: false, role: Role::Editor }))
        .collect();
    let coordinator = Cluster::new().start(SignInConfig { groups, ..with_provider(|_| String::new()).await });
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    assert!(coordinator.query(&coordinator.account_cookie(&"\u{1f30a}".repeat(80), &names)).await.is_ok());
}

#[tokio::test]
async fn the_way_back_leads_to_the_dashboard_only() {
    let coordinator = Cluster::new().start(with_provider(|_| String::new()).await);
    for (link, expected) in [
        ("%3Fsite%3Da%23top", "?site=a&sign_in=provider_refused#top"),
        ("https://other.example/", "?sign_in=provider_refused"),
        ("//other.example", "?sign_in=provider_refused"),
        ("%3Fa%0D%0Ab:%20%C3%A4", "?ab:%20%C3%A4&sign_in=provider_refused"),
        (&format!("%3F{}", "a".repeat(5000)), "?sign_in=provider_refused"),
    ] {
        let (cookie, state) = coordinator.attempt(&format!("link={link}")).await;
        let reply = coordinator
            .send(&format!("GET /signed-in?error=access_denied&state={state}"), &[("cookie", &cookie)])
            .await;
        assert_eq!(reply.location(), format!("{DASHBOARD}{expected}"));
    }
}

#[tokio::test]
async fn an_answer_counts_only_in_the_browser_that_asked_and_in_time() {
    let cluster = Cluster::new();
    let coordinator = cluster.start(with_provider(|_| String::new()).await);
    let (cookie, state) = coordinator.attempt("").await;
    let (other_cookie, _) = coordinator.attempt("").await;
    let answer = format!("GET /signed-in?code=a&state={state}");
    let expired = format!("{DASHBOARD}?sign_in=expired_attempt");
    assert_eq!(coordinator.send(&answer, &[]).await.location(), expired);
    assert_eq!(coordinator.send(&answer, &[("cookie", &other_cookie)]).await.location(), expired);
    assert_ne!(coordinator.send(&answer, &[("cookie", &cookie)]).await.location(), expired);
    cluster.advance(Duration::from_secs(16 * 60));
    assert_eq!(coordinator.send(&answer, &[("cookie", &cookie)]).await.location(), expired);
}

#[tokio::test]
async fn a_reply_without_a_valid_id_token_begins_no_session() {
    fn unsigned(issuer: &str) -> String {
        use base64::Engine as _;
        let encode = |json: Value| base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(json.to_string());
        let claims = json!({ "iss": issuer, "sub": "ann", "aud": "tidemark", "iat": 1, "exp": u32::MAX, "groups": ["editors"] });
        let id_token = format!("{}.{}.", encode(json!({ "alg": "none" })), encode(claims));
        json!({ "access_token": "a", "token_type": "bearer", "id_token": id_token }).to_string()
    }
    let token_replies: [fn(&str) -> String; 3] = [
        unsigned,
        |_| json!({ "access_token": "a", "token_type": "bearer" }).to_string(),
        |_| " ".repeat(2 << 20),
    ];
    for token_reply in token_replies {
        let coordinator = Cluster::new().start(with_provider(token_reply).await);
        let (cookie, state) = coordinator.attempt("").await;
        let reply =
            coordinator.send(&format!("GET /signed-in?code=a&state={state}"), &[("cookie", &cookie)]).await;
        assert_eq!(reply.location(), format!("{DASHBOARD}?sign_in=provider_error"));
        assert!(!cookie_of(&reply.headers).contains("session"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_provider_that_never_answers_is_given_up() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut config = with_provider(|_| String::new()).await;
    config.oidc.as_mut().unwrap().issuer =
        format!("http://{}", silent.local_addr().unwrap()).parse().unwrap();
    let coordinator = Cluster::new().start(config);
    let reply = coordinator.send("GET /sign-in?link=%3Fsite%3Da", &[]).await;
    assert_eq!(reply.location(), format!("{DASHBOARD}?site=a&sign_in=provider_unreachable"));
}

#[tokio::test]
async fn a_sign_out_outlasts_a_copy_that_was_renewed_elsewhere() {
    let cluster = Cluster::new();
    let [first, second] = [cluster.start(config()), cluster.start(config())];
    let cookie = first.sign_in(1).await;
    cluster.advance(DAY * 29);
    let copy = cookie_of(&second.send("GET /session", &[("cookie", &cookie)]).await.headers);
    first.send("DELETE /session", &[("cookie", &cookie)]).await;
    cluster.advance(DAY * 29);
    first.sign_in.0.sign_outs.lock().merge([], cluster.clock.now());
    assert_eq!(first.query(&copy).await.err(), Some(401));
}

#[tokio::test]
async fn a_coordinator_without_the_earlier_sign_outs_accepts_only_new_sessions() {
    let cluster = Cluster::new();
    let cookie = cluster.start(config()).sign_in(1).await;
    cluster.advance(DAY);
    let later = cluster.start(config());
    assert_eq!(later.query(&cookie).await.err(), Some(401));
    assert_eq!(later.state(&cookie).await["problem"], "unconfirmed_session");
    assert!(later.query(&later.sign_in(1).await).await.is_ok());
    later.sign_in.0.sign_outs.loaded().cancel();
    assert!(later.query(&cookie).await.is_ok());
}
