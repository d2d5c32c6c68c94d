//! Slow clients, over TLS and on all connections of a port.

use serde_json::json;
use std::time::Duration;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, READY_NODE};
use tidemark_tests::clusters::secured::Secured;
use tidemark_tests::clusters::single_node::SingleNode;
use tidemark_tests::http::Http;
use tidemark_tests::traffic::rows::Sender;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// Time within which slow connections are closed. The timeout of a request's head is 30 s, and an unresponsive HTTP/2 connection is
/// detected after 40 s.
const CLOSED_WITHIN: Duration = Duration::from_secs(55);
/// Longer than a call takes, and shorter than the timeout of an idle connection.
const PROMPTLY: Duration = Duration::from_secs(10);
/// HTTP/2 connection preface with empty settings.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// Start of a TLS handshake: the beginning of a record with 512 bytes.
const HALF_A_HELLO: &[u8] = b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Slow {
    /// Connects, and sends nothing.
    Silent,
    /// Starts a TLS handshake, and stops.
    HalfHandshake,
    /// Sends nothing after the TLS handshake.
    SilentInside,
    /// Sends the head of a request byte by byte.
    TricklesHead,
    /// Starts HTTP/2, and then neither reads nor writes.
    DeafOverHttp2,
    /// Sends a body byte by byte.
    TricklesBody,
}

const ALL: [Slow; 6] = [
    Slow::Silent,
    Slow::HalfHandshake,
    Slow::SilentInside,
    Slow::TricklesHead,
    Slow::DeafOverHttp2,
    Slow::TricklesBody,
];

/// Sends `first`, and then a byte every half second if `keeps_sending`. Returns the time until the server closes the connection or responds.
async fn act(stream: impl AsyncRead + AsyncWrite + Unpin, first: &[u8], keeps_sending: bool) -> Duration {
    let start = Instant::now();
    let (mut reading, mut writing) = tokio::io::split(stream);
    // The server may close the connection during a write.
    let _ = writing.write_all(first).await;
    let _ = writing.flush().await;
    let trickle = async {
        loop {
            sleep(Duration::from_millis(500)).await;
            if keeps_sending && (writing.write_all(b"x").await.is_err() || writing.flush().await.is_err()) {
                return;
            }
        }
    };
    let ended = async {
        // Settings and pings of HTTP/2 are not a response.
        let mut bytes = [0; 1024];
        while reading.read(&mut bytes).await.is_ok_and(|read| read > 0 && !bytes.starts_with(b"HTTP/1.1")) {}
    };
    tokio::select! { () = trickle => {} () = ended => {} }
    start.elapsed()
}

async fn be_slow(secured: &Secured, address: &str, how: Slow) -> Duration {
    let stream = TcpStream::connect(address).await.unwrap();
    if matches!(how, Slow::Silent | Slow::HalfHandshake) {
        return act(stream, if how == Slow::Silent { b"" } else { HALF_A_HELLO }, false).await;
    }
    let tls = secured.dial_with(None).tls.unwrap();
    let stream = tls.connect("127.0.0.1", stream).await.unwrap();
    let body = format!(
        "POST /v1/events HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {}\r\ncontent-length: 100000\r\n\r\n[",
        secured.token()
    );
    match how {
        Slow::SilentInside => act(stream, b"", false).await,
        Slow::TricklesHead => act(stream, b"GET /healthz HTTP/1.1\r\nx: ", true).await,
        Slow::DeafOverHttp2 => act(stream, HTTP2, false).await,
        Slow::TricklesBody => act(stream, body.as_bytes(), true).await,
        Slow::Silent | Slow::HalfHandshake => unreachable!("they have no connection that is secured"),
    }
}

/// Returns the number of open connections at this port, from the process's metrics.
async fn open_connections(secured: &Secured, process: &Process, server: &str) -> u64 {
    let url = format!("https://{}/metrics", process.address(READY_NODE));
    let page =
        secured.http().get(url).bearer_auth(secured.token()).send().await.unwrap().text().await.unwrap();
    let start = format!("tidemark_connections_open{{server=\"{server}\"}} ");
    page.lines().find_map(|line| line.strip_prefix(&start)).map_or(0, |open| open.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `tests/long` runs it"]
async fn slow_clients_are_disconnected_and_others_are_served() {
    let _turn = crate::TURN.write().await;
    let secured = Secured::with_certificates(&["127.0.0.1", "localhost"]).with_token();
    let data = secured.folder().join("data").to_str().unwrap().to_owned();
    let mut arguments =
        vec!["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", &data];
    // Syncs rarely, because a slow disk would delay posts as well.
    arguments.extend(["--sync", "interval:60000ms"]);
    let flags = secured.flags();
    arguments.extend(flags.iter().map(String::as_str));
    let process = Process::start(&arguments, READY_COORDINATOR).await.unwrap();
    let node = process.address(READY_NODE);
    let http = process.address(READY_COORDINATOR);

    let all: Vec<(&String, Slow)> =
        [&node, &http].into_iter().flat_map(|at| ALL.map(|how| (at, how))).collect();
    let slow = all.iter().map(|&(address, how)| {
        // A node accepts no HTTP/1 bodies, and rejects them immediately.
        let secured = &secured;
        async move {
            let took = timeout(CLOSED_WITHIN, be_slow(secured, address, how)).await;
            (address, how, took)
        }
    });
    let client = secured.http();
    let served = async {
        let start = Instant::now();
        let mut asked = 0;
        let mut slowest = Duration::ZERO;
        while start.elapsed() < Duration::from_secs(20) {
            let sent = Instant::now();
            let post = client.post(format!("https://{http}/v1/events")).bearer_auth(secured.token());
            let body = json!([{ "site": "a.example", "url": "/", "kind": "view" }]).to_string();
            assert_eq!(post.body(body).send().await.unwrap().status(), 200);
            slowest = slowest.max(sent.elapsed());
            asked += 1;
            sleep(Duration::from_millis(100)).await;
        }
        (asked, slowest)
    };
    let (slow, (asked, slowest)) = tokio::join!(futures::future::join_all(slow), served);
    for (address, how, took) in slow {
        let port = if *address == node { "node" } else { "coordinator" };
        let took = took.unwrap_or_else(|_| panic!("{how:?} is never hung up on by the {port}"));
        println!("{how:?} at the {port}: {took:?}");
    }
    println!("{asked} posts beside them, the slowest took {slowest:?}");
    assert!(asked > 50 && slowest < Duration::from_secs(2), "{asked} posts, the slowest took {slowest:?}");
    for server in ["node", "coordinator"] {
        // Open connections of the test itself, and of the coordinator to the node.
        let open = open_connections(&secured, &process, server).await;
        assert!(open <= 4, "{open} connections of the {server} are open");
    }
    assert_eq!(process.terminate().await, Some(0));
}

#[tokio::test]
async fn idle_connections_do_not_block_events_queries_or_health_checks() {
    let _turn = crate::TURN.write().await;
    let single = SingleNode::start(&["--max-connections", "6"]).await;
    let node = single.process.address(READY_NODE);
    let http = single.process.address(READY_COORDINATOR);
    let mut first = Sender::open(single.node(), "a.example", 1).await;
    let mut idle = Vec::new();
    for address in [&node, &http].repeat(50) {
        idle.push(timeout(PROMPTLY, TcpStream::connect(address)).await.expect("a connection").unwrap());
    }
    let mut second = timeout(PROMPTLY, Sender::open(single.node(), "b.example", 2)).await.expect("a place");
    second.bring(10).await;
    first.bring(10).await;
    for address in [&node, &http] {
        let health = timeout(PROMPTLY, Http::new(address).get("/healthz")).await.expect("an answer");
        assert_eq!(health.0, 200, "{health:?}");
    }
    assert_eq!(single.views("b.example").await, 10);
}
