use super::*;
use axum::extract::State;
use axum::http::{HeaderValue, StatusCode};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use proptest::prelude::*;
use std::sync::atomic::{AtomicU8, Ordering};
use tidemark_model::data::time::EventTime;
use tokio::time::Instant;

const ADDRESS: &str = "203.0.113.7";
const PATIENCE: Duration = Duration::from_secs(20);

struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> EventTime {
        EventTime::from_unix_ms(1_700_000_000_000)
    }
}

/// Requests that an old system got: address and body.
type Received = Arc<Mutex<Vec<(String, Bytes)>>>;

/// Starts an old system that refuses this number of requests first, and always fails on an empty body.
async fn old_system(refuses: usize) -> (Url, Received) {
    let received = Received::default();
    let left = Arc::new(Mutex::new(refuses));
    let answer = async |State((received, left)): State<(Received, Arc<Mutex<usize>>)>,
                        uri: Uri,
                        headers: HeaderMap,
                        body: Bytes| {
        if body.is_empty() {
            return StatusCode::INTERNAL_SERVER_ERROR;
        }
        let mut left = left.lock();
        if *left > 0 {
            *left -= 1;
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        assert_eq!(headers["x-forwarded-for"], ADDRESS);
        received.lock().push((uri.to_string(), body));
        StatusCode::ACCEPTED
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}/old", listener.local_addr().unwrap()).parse().unwrap();
    let app = axum::Router::new().fallback(answer).with_state((Arc::clone(&received), left));
    tokio::spawn(async move { axum::serve(listener, app).await });
    (address, received)
}

fn entropy() -> RandomSource {
    let next = AtomicU8::new(1);
    Arc::new(move |bytes| {
        bytes.fill(next.fetch_add(1, Ordering::Relaxed));
        Ok(())
    })
}

async fn start(folder: &Path, address: &Url, shutdown: &CancellationToken) -> Forwarder {
    let targets = ForwardingTargets::parse([format!("plausible={address}").as_str()]).unwrap();
    let metrics = EdgeMetrics::new(&mut Registry::default());
    Forwarder::start(targets, folder, entropy(), Arc::new(FixedClock), metrics, shutdown)
        .await
        .unwrap()
        .unwrap()
}

async fn store(forwarder: &Forwarder, number: usize) {
    let uri = format!("/api/event?n={number}").parse().unwrap();
    let headers = HeaderMap::from_iter([(axum::http::header::COOKIE, HeaderValue::from_static("a=b"))]);
    let body = Bytes::from(format!("secret {number}\n\n"));
    forwarder.store("plausible", (&Method::POST, &uri, &headers), ADDRESS.parse().unwrap(), &body).await;
}

async fn until_received(received: &Received, count: usize) -> Vec<(String, Bytes)> {
    let deadline = Instant::now() + PATIENCE;
    while received.lock().len() < count {
        assert!(Instant::now() < deadline, "{} of {count} requests arrived", received.lock().len());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let mut all = received.lock().clone();
    all.sort_unstable();
    all
}

fn expected(numbers: std::ops::Range<usize>) -> Vec<(String, Bytes)> {
    let request =
        |number| (format!("/old/api/event?n={number}"), Bytes::from(format!("secret {number}\n\n")));
    let mut all: Vec<_> = numbers.map(request).collect();
    all.sort_unstable();
    all
}

#[tokio::test]
async fn requests_arrive_unchanged_and_once_although_the_old_system_refuses_some() {
    let folder = tempfile::tempdir().unwrap();
    let (address, received) = old_system(5).await;
    let shutdown = CancellationToken::new();
    let forwarder = start(folder.path(), &address, &shutdown).await;
    for number in 0..50 {
        store(&forwarder, number).await;
    }
    assert_eq!(until_received(&received, 50).await, expected(0..50));
    shutdown.cancel();
}

#[tokio::test]
async fn requests_wait_encrypted_while_the_old_system_is_away_and_survive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let shutdown = CancellationToken::new();
    // Nothing listens there: the port was free a moment ago.
    let free = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let forwarder = start(folder.path(), &format!("http://{free}").parse().unwrap(), &shutdown).await;
    let began = Instant::now();
    for number in 0..20 {
        store(&forwarder, number).await;
    }
    assert!(began.elapsed() < Duration::from_secs(5), "storing waited for the old system");
    for file in std::fs::read_dir(folder.path().join("forwarding/requests")).unwrap() {
        let content = std::fs::read(file.unwrap().path()).unwrap();
        assert!(!content.windows(6).any(|text| text == b"secret"));
    }
    shutdown.cancel();
    drop(forwarder);
    let (address, received) = old_system(0).await;
    let shutdown = CancellationToken::new();
    // The folder is locked until the deliveries have ended.
    let restarted = loop {
        let targets = ForwardingTargets::parse([format!("plausible={address}").as_str()]).unwrap();
        let metrics = EdgeMetrics::new(&mut Registry::default());
        let started =
            Forwarder::start(targets, folder.path(), entropy(), Arc::new(FixedClock), metrics, &shutdown)
                .await;
        match started {
            Ok(started) => break started.unwrap(),
            Err(error) => assert!(began.elapsed() < PATIENCE, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert_eq!(until_received(&received, 20).await, expected(0..20));
    store(&restarted, 20).await;
    assert_eq!(until_received(&received, 21).await, expected(0..21));
    shutdown.cancel();
}

#[test]
fn targets_name_a_known_product_and_an_address() {
    let targets =
        ForwardingTargets::parse(["plausible=https://p.example/sub", "google=http://g.example"]).unwrap();
    assert_eq!(targets.0.len(), 2);
    for line in [
        "plausible",
        "plausible=",
        "plausible=p.example",
        "plausible=ftp://p.example",
        "other=https://p.example",
    ] {
        let error = ForwardingTargets::parse([line]).unwrap_err().to_string();
        assert!(error.contains(line) && error.contains("snowplow"), "{error}");
    }
}

proptest! {
    #[test]
    fn a_stored_request_reads_back(
        path in "/[a-z/]{0,9}([?][a-z=&%]{0,9})?", agent in "[ -~]{0,20}", body in prop::collection::vec(any::<u8>(), 0..99),
    ) {
        let headers = HeaderMap::from_iter([(axum::http::header::USER_AGENT, HeaderValue::from_str(&agent).unwrap())]);
        let uri = path.parse().unwrap();
        let request = StoredRequest::new(&Method::POST, &uri, &headers, ADDRESS.parse().unwrap(), &Bytes::from(body));
        prop_assert_eq!(StoredRequest::decode(&request.encode()), Some(request));
    }

    #[test]
    fn any_bytes_are_a_request_or_not(bytes in prop::collection::vec(any::<u8>(), 0..99)) {
        let _ = StoredRequest::decode(&bytes);
    }
}

#[tokio::test]
async fn requests_that_always_fail_do_not_block_later_ones() {
    let folder = tempfile::tempdir().unwrap();
    let (address, received) = old_system(0).await;
    let shutdown = CancellationToken::new();
    let forwarder = start(folder.path(), &address, &shutdown).await;
    let head = (&Method::POST, &Uri::from_static("/api/event"), &HeaderMap::new());
    for _ in 0..=READ_AT_A_TIME {
        forwarder.store("plausible", head, ADDRESS.parse().unwrap(), &Bytes::new()).await;
    }
    store(&forwarder, 0).await;
    assert_eq!(until_received(&received, 1).await, expected(0..1));
    shutdown.cancel();
}
