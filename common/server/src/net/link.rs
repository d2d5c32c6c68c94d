//! Connections to members.
//!
//! Each address has one multiplexed connection, which opens on first use and again after a failure.

use crate::net::tls::ClientTls;
use dashmap::DashMap;
use http::header::{AUTHORIZATION, HeaderName, HeaderValue};
use hyper_util::rt::TokioIo;
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt as _;
use tower::util::BoxCloneSyncService;

/// Timeout for opening a connection. A host that is gone sends no refusal.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval of keep-alive probes, also on idle connections. They find a dead connection before a request has to wait for it.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(2);
/// Timeout for the answer to a probe.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Failure of a connection. The source has the details.
#[derive(Debug, thiserror::Error)]
#[error("connection failed")]
pub struct LinkError(#[source] Box<dyn std::error::Error + Send + Sync>);

impl LinkError {
    /// Wraps the cause.
    pub fn new(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self(source.into())
    }
}

/// Returns the innermost error of a call, because "connection refused" says more than "transport error".
pub fn cause_of(status: &tonic::Status) -> String {
    let causes = std::iter::successors(std::error::Error::source(status), |error| error.source());
    causes.last().map_or_else(|| status.message().to_owned(), ToString::to_string)
}

/// Connection to a member, for the generated clients. Cheap to clone; clones share it.
pub type Link = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, LinkError>;

/// Invalid address. Correct the member's address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an address: give host:port")]
pub struct AddressError(pub String);

/// Opens connections. A simulated network has an implementation of its own.
pub trait Connect: Send + Sync + fmt::Debug + 'static {
    /// Returns a connection to `host:port`. Nothing is sent before its first use.
    ///
    /// # Errors
    /// If the address is invalid.
    fn connect(&self, address: &str) -> Result<Link, AddressError>;

    /// Like [`connect`](Self::connect), but shows no credential, and takes any certificate. The messages must protect themselves.
    ///
    /// # Errors
    /// If the address is invalid.
    fn connect_anonymously(&self, address: &str, _has_tls: bool) -> Result<Link, AddressError> {
        self.connect(address)
    }
}

/// Header with the secret by which parts of one process recognise each other without TLS.
pub const MEMBER_SECRET: HeaderName = HeaderName::from_static("x-tidemark-member");

/// Credential that a caller sends with each request. It is never printed.
#[derive(Clone)]
pub struct Credential(HeaderName, HeaderValue);

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credential({})", self.0)
    }
}

impl Credential {
    /// Creates a credential from a token; `None` if the text cannot be one.
    pub fn token(text: &str) -> Option<Self> {
        Self::new(AUTHORIZATION, &format!("Bearer {}", text.trim()))
    }

    /// Creates a credential from the secret of a process.
    pub fn member(secret: &str) -> Option<Self> {
        Self::new(MEMBER_SECRET, secret)
    }

    fn new(name: HeaderName, value: &str) -> Option<Self> {
        let mut value = HeaderValue::from_str(value).ok()?;
        value.set_sensitive(true);
        Some(Self(name, value))
    }

    /// Adds the credential to a request.
    pub fn add_to(&self, headers: &mut http::HeaderMap) {
        headers.insert(self.0.clone(), self.1.clone());
    }
}

/// Opens TCP connections with optional TLS and credentials.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    /// TLS configuration.
    pub tls: Option<ClientTls>,
    /// Credential for each request.
    pub credential: Option<Credential>,
}

impl Connect for Dialer {
    fn connect(&self, address: &str) -> Result<Link, AddressError> {
        let error = || AddressError(address.to_owned());
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| error())?;
        endpoint.uri().port().ok_or_else(error)?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(KEEP_ALIVE_EVERY)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(16 << 20);
        Ok(self.showing(match self.tls.clone() {
            None => endpoint.connect_lazy(),
            Some(tls) => endpoint.connect_with_connector_lazy(connector(tls)),
        }))
    }

    fn connect_anonymously(&self, address: &str, has_tls: bool) -> Result<Link, AddressError> {
        Self { tls: has_tls.then(ClientTls::unverified).flatten(), credential: None }.connect(address)
    }
}

impl Dialer {
    /// Connects to `endpoint` at once.
    ///
    /// # Errors
    /// If the server does not answer, or its certificate is not trusted.
    pub async fn open(&self, endpoint: Endpoint) -> Result<Link, LinkError> {
        Ok(self.showing(self.channel(endpoint).await?))
    }

    /// Boxed, because each caller's crate would compile the HTTP/2 client again.
    fn channel(
        &self,
        endpoint: Endpoint,
    ) -> Pin<Box<dyn Future<Output = Result<Channel, LinkError>> + Send + '_>> {
        Box::pin(async move {
            let channel = match self.tls.clone() {
                None => endpoint.connect().await,
                Some(tls) => endpoint.connect_with_connector(connector(tls)).await,
            };
            channel.map_err(LinkError::new)
        })
    }

    /// Adds the credential to all requests of a connection.
    fn showing(&self, channel: Channel) -> Link {
        let credential = self.credential.clone();
        let showing = channel.map_err(LinkError::new).map_request(move |mut request: http::Request<Body>| {
            if let Some(credential) = &credential {
                credential.add_to(request.headers_mut());
            }
            request
        });
        Link::new(showing)
    }
}

fn connector(
    tls: ClientTls,
) -> impl tower::Service<
    http::Uri,
    Response = TokioIo<tokio_rustls::client::TlsStream<TcpStream>>,
    Error = io::Error,
    Future: Send,
> + Send
+ 'static {
    tower::service_fn(move |uri: http::Uri| {
        let tls = tls.clone();
        async move {
            let host = uri.host().unwrap_or_default();
            let address = (host.trim_start_matches('[').trim_end_matches(']'), uri.port_u16().unwrap_or(443));
            let stream = TcpStream::connect(address).await?;
            // Small messages are sent at once. If this option fails, they are only slower.
            let _ = stream.set_nodelay(true);
            Ok(TokioIo::new(tls.connect(host, stream).await?))
        }
    })
}

/// Open connections, one per address.
#[derive(Debug)]
pub struct LinkPool {
    connect: Arc<dyn Connect>,
    open: DashMap<String, Link>,
}

impl LinkPool {
    /// Creates an empty pool.
    pub fn new(connect: Arc<dyn Connect>) -> Self {
        Self { connect, open: DashMap::new() }
    }

    /// Returns the connection to this address.
    ///
    /// # Errors
    /// If the address is invalid.
    pub fn to(&self, address: &str) -> Result<Link, AddressError> {
        if let Some(link) = self.open.get(address) {
            return Ok(link.clone());
        }
        let link = self.connect.connect(address)?;
        Ok(self.open.entry(address.to_owned()).or_insert(link).clone())
    }

    /// Drops the connections to all other addresses, so that there are no more than members.
    pub fn keep(&self, addresses: &BTreeSet<&str>) {
        self.open.retain(|address, _| addresses.contains(address.as_str()));
    }

    /// Number of connections.
    pub fn count(&self) -> usize {
        self.open.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_has_one_connection_until_it_is_forgotten() {
        let links = LinkPool::new(Arc::new(Dialer::default()));
        for address in ["a:1", "b:1", "a:1"] {
            links.to(address).unwrap();
        }
        assert_eq!(links.count(), 2);
        links.keep(&["b:1"].into());
        assert_eq!(links.count(), 1);
    }

    #[tokio::test]
    async fn an_invalid_address_is_an_error_that_shows_it() {
        let links = LinkPool::new(Arc::new(Dialer::default()));
        for address in ["", "host", "ho st:1", "host:port"] {
            let error = links.to(address).expect_err(address);
            assert!(error.to_string().contains("host:port"));
        }
    }
}
