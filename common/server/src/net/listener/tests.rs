//! Port with idle connections, open streams, and peers that do not react.

use super::*;
use axum::Extension;
use axum::Router;
use axum::body::{Body, HttpBody};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, get};
use bytes::Bytes;
use http::StatusCode;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::sync::DropGuard;

/// Longer than any answer takes, and shorter than idle connections are kept.
const PROMPTLY: Duration = Duration::from_secs(5);
const CONNECTIONS: usize = 6;
/// More than the port accepts at a time.
const MANY: usize = 40;
/// An HTTP/2 connection without streams: preface and empty settings.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// A response body that stays open.
struct Endless;

impl HttpBody for Endless {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, std::io::Error>>> {
        Poll::Pending
    }
}

async fn watch(Extension(connection): Extension<RequestConnection>) -> Response {
    match connection.open_stream(&crate::work::budget::Owner::default()) {
        // Kept for as long as the connection is.
        Ok(stream) => Response::new(Body::new(body::HeldBody::new(Body::new(Endless), stream))),
        Err(refused) => (StatusCode::SERVICE_UNAVAILABLE, refused.to_string()).into_response(),
    }
}

async fn port() -> (SocketAddr, DropGuard) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let call = Router::new().route("/Service/Watch", any(|| async { Body::new(Endless) }));
    let router = Router::new()
        .route("/healthz", get(|| async { "ok" }))
        .route("/watch", get(watch))
        .merge(limit_streams(call));
    let stop = CancellationToken::new();
    let limits = Limits::of(NonZeroUsize::new(CONNECTIONS).unwrap());
    tokio::spawn(serve(listener, router.into(), limits, None, Box::new(|| None), stop.clone()));
    (address, stop.drop_guard())
}

/// Connects, sends a request, and returns the connection with the first bytes of the response.
async fn request(address: SocketAddr, path: &str) -> (TcpStream, String) {
    let asked = async {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n").as_bytes()).await.unwrap();
        let mut response = vec![0; 1024];
        let len = stream.read(&mut response).await.unwrap();
        (stream, String::from_utf8(response[..len].to_vec()).unwrap())
    };
    timeout(PROMPTLY, asked).await.expect("an answer")
}

async fn assert_healthy(address: SocketAddr) {
    let (_, response) = request(address, "/healthz").await;
    assert!(response.starts_with("HTTP/1.1 200") && response.ends_with("ok"), "{response}");
}

#[tokio::test]
async fn a_request_is_answered_while_idle_connections_fill_the_port() {
    let (address, _stop) = port().await;
    let mut idle = Vec::new();
    for at in 0..MANY {
        let mut stream = timeout(PROMPTLY, TcpStream::connect(address)).await.expect("a connection").unwrap();
        match at % 3 {
            0 => {}
            1 => stream.write_all(HTTP2).await.unwrap(),
            _ => stream = request(address, "/healthz").await.0,
        }
        idle.push(stream);
    }
    assert_healthy(address).await;
}

#[tokio::test]
async fn a_request_is_answered_while_watchers_fill_the_port_and_further_watchers_are_refused() {
    let (address, _stop) = port().await;
    let mut watching = Vec::new();
    for path in ["/watch", "/Service/Watch"].repeat(CONNECTIONS / 2) {
        let (stream, response) = request(address, path).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        watching.push(stream);
    }
    let mut refused = Vec::new();
    for _ in 0..MANY {
        let (stream, response) = request(address, "/watch").await;
        assert!(response.starts_with("HTTP/1.1 503"), "{response}");
        assert!(response.contains("6 connections have open streams"), "{response}");
        refused.push(stream);
    }
    let (_, response) = request(address, "/Service/Watch").await;
    assert!(response.contains("grpc-status: 8"), "resource exhausted: {response}");
    assert_healthy(address).await;
    // Open streams stay open, and closing one frees its permit.
    let mut byte = [0];
    for stream in &mut watching {
        assert!(timeout(Duration::from_millis(1), stream.read(&mut byte)).await.is_err(), "it is open");
    }
    watching.pop();
    let again = async {
        while !request(address, "/watch").await.1.starts_with("HTTP/1.1 200") {
            sleep(SCAN_EVERY).await;
        }
    };
    timeout(PROMPTLY, again).await.expect("a permit");
}

#[tokio::test]
async fn calls_that_need_no_token_get_half_of_the_connections() {
    let (address, _stop) = port().await;
    let mut watching = Vec::new();
    for at in 0..=CONNECTIONS / 2 {
        let (stream, response) = request(address, "/Service/Watch").await;
        assert_eq!(response.contains("grpc-status: 8"), at == CONNECTIONS / 2, "{response}");
        watching.push(stream);
    }
    assert!(request(address, "/watch").await.1.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn a_client_that_sends_everything_first_reads_the_refusal() {
    let (address, _stop) = port().await;
    let posted = async {
        let mut stream = TcpStream::connect(address).await.unwrap();
        // More than the buffers of both sides hold.
        let body = vec![b'x'; 24 << 20];
        let head = format!("POST /healthz HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n", body.len());
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(&body).await.expect("the server reads the rest");
        let mut response = vec![0; 1024];
        let len = stream.read(&mut response).await.unwrap();
        assert!(response[..len].starts_with(b"HTTP/1.1 405"), "{}", String::from_utf8_lossy(&response));
        // The connection goes on.
        stream.write_all(b"GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
        let len = stream.read(&mut response).await.unwrap();
        assert!(response[..len].starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&response));
    };
    timeout(PROMPTLY, posted).await.expect("an answer");
}

#[tokio::test]
async fn a_client_that_waits_for_permission_gets_the_refusal_without_it() {
    let (address, _stop) = port().await;
    let posted = async {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let head = "POST /healthz HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\nexpect: 100-continue\r\n\r\n";
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 405"), "{response}");
    };
    timeout(PROMPTLY, posted).await.expect("an answer, and the end of the connection");
}

#[tokio::test]
async fn a_head_that_is_too_large_gets_a_refusal_with_the_limit() {
    let (address, _stop) = port().await;
    for (size, status) in [(20 << 10, "200"), (40 << 10, "431")] {
        let head =
            format!("GET /healthz?{} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n", "x".repeat(size));
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut response = String::new();
        timeout(PROMPTLY, stream.read_to_string(&mut response)).await.expect("an answer").unwrap();
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert_eq!(response.contains("over 32768 bytes"), status == "431", "{response}");
    }
}
