//! Serves the port of a node while it starts.
//!
//! Reading a large journal takes minutes. Without answers to its probes, an orchestrator would kill the process, again after each restart.

use axum::Router;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use std::os::fd::AsFd as _;
use tidemark_server::net::listener::{self, Limits};
use tidemark_server::net::port::Port;
use tidemark_server::net::tls::MemberTls;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Temporary server. It runs until it is finished or dropped.
pub(crate) struct StartupServer {
    phase: watch::Sender<&'static str>,
    /// `None` for a port that is passed on together with its services.
    serving: Option<(JoinHandle<()>, DropGuard)>,
}

impl StartupServer {
    /// Serves on a second handle of an open port.
    ///
    /// # Errors
    /// If the system cannot duplicate the handle.
    pub(crate) fn serve(port: &Port, limits: Limits, tls: Option<MemberTls>) -> std::io::Result<Self> {
        let (phase, watched) = watch::channel("starting");
        let Port::Listener(listener) = port else { return Ok(Self { phase, serving: None }) };
        let handle = std::net::TcpListener::from(listener.as_fd().try_clone_to_owned()?);
        let listener = TcpListener::from_std(handle)?;
        let stop = CancellationToken::new();
        let serving =
            listener::serve(listener, routes(watched).into(), limits, tls, Box::new(|| None), stop.clone());
        Ok(Self { phase, serving: Some((tokio::spawn(serving), stop.drop_guard())) })
    }

    /// Sets the answer of `/readyz` from now on.
    pub(crate) fn enter(&self, phase: &'static str) {
        self.phase.send_replace(phase);
    }

    /// Frees the port for the node. Returns once no connection is left.
    pub(crate) async fn finish(self) {
        if let Some((serving, stop)) = self.serving {
            drop(stop);
            // The server ends within its grace period, and cannot fail.
            let _ = serving.await;
        }
    }
}

fn routes(phase: watch::Receiver<&'static str>) -> Router {
    let not_yet = move |headers: HeaderMap| {
        let phase = *phase.borrow();
        async move { unavailable(&headers, phase) }
    };
    Router::new().route("/healthz", get(|| async { "ok\n" })).fallback(not_yet)
}

/// Answers all requests but those for `/healthz`, in a form that the caller understands.
fn unavailable(headers: &HeaderMap, phase: &'static str) -> Response {
    let content_type = headers.get(header::CONTENT_TYPE).map(|value| value.as_bytes());
    if content_type.is_some_and(|value| value.starts_with(b"application/grpc")) {
        tonic::Status::unavailable(format!("the node is {phase}")).into_http()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, format!("{phase}\n")).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::num::NonZeroUsize;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    async fn get(address: std::net::SocketAddr, path: &str, content_type: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!(
            "GET {path} HTTP/1.1\r\nhost: n\r\ncontent-type: {content_type}\r\nconnection: close\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut reply = String::new();
        stream.read_to_string(&mut reply).await.unwrap();
        reply
    }

    #[tokio::test]
    async fn a_starting_node_is_alive_but_not_ready_and_frees_its_port() {
        let port = Port::Listener(TcpListener::bind("127.0.0.1:0").await.unwrap());
        let Port::Listener(listener) = &port else { return };
        let address = listener.local_addr().unwrap();
        let limits = Limits::of(NonZeroUsize::MIN.saturating_add(9));
        let starting = StartupServer::serve(&port, limits, None).unwrap();
        starting.enter("reading the journal");
        assert!(get(address, "/healthz", "").await.starts_with("HTTP/1.1 200"));
        let ready = get(address, "/readyz", "").await;
        assert!(ready.starts_with("HTTP/1.1 503") && ready.ends_with("reading the journal\n"), "{ready}");
        let call = get(address, "/tidemark.v1.Ingest/SendBatches", "application/grpc").await;
        assert!(call.contains("grpc-status: 14"), "{call}");
        starting.finish().await;
        let Port::Listener(listener) = port else { return };
        let (accepted, _) = tokio::join!(listener.accept(), TcpStream::connect(address));
        accepted.unwrap();
    }
}
