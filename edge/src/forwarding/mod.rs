//! Passes requests of other products' trackers on to the old system.
//!
//! A request is on disk before the tracker gets its reply, and nothing waits for the old system. A request whose response is lost in a crash is
//! sent again.

mod request;
mod spool;

use crate::event::visitor::RandomSource;
use crate::metrics::EdgeMetrics;
use axum::http::{HeaderMap, Method, Uri};
use bytes::Bytes;
use futures::StreamExt as _;
use request::StoredRequest;
use spool::{ForwardingSpool, SpoolEntry};
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::Clock;
use tidemark_server::backoff::Backoff;
use tidemark_server::work;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;
use url::Url;

/// Longest time for which a request is kept. It has personal data.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
/// Requests that are read from disk at a time, and sent at a time.
const READ_AT_A_TIME: usize = 256;
const SENT_AT_A_TIME: usize = 32;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(15);
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), most: Duration::from_secs(30) };

/// Addresses of old systems, by the product whose requests they get.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardingTargets(BTreeMap<String, Url>);

/// A line that is not a product with an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardingTargetError(String);

impl fmt::Display for ForwardingTargetError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let products = crate::trackers::product_names().collect::<Vec<_>>().join(", ");
        write!(
            f,
            "{:?} is not a product with an address: write plausible=https://plausible.example.com; products are {products}",
            self.0
        )
    }
}

impl std::error::Error for ForwardingTargetError {}

impl ForwardingTargets {
    /// Parses lines of `product=address`.
    ///
    /// # Errors
    /// The first invalid line.
    pub fn parse<'a>(lines: impl IntoIterator<Item = &'a str>) -> Result<Self, ForwardingTargetError> {
        let parse = |line: &'a str| {
            let (product, address) = line.split_once('=')?;
            let address = Url::parse(address.trim()).ok()?;
            let is_valid = matches!(address.scheme(), "http" | "https") && address.query().is_none();
            let product = crate::trackers::product_names().find(|name| *name == product.trim())?;
            is_valid.then(|| (product.to_owned(), address))
        };
        let targets =
            lines.into_iter().map(|line| parse(line).ok_or_else(|| ForwardingTargetError(line.to_owned())));
        targets.collect::<Result<_, _>>().map(Self)
    }
}

/// Stores and delivers requests.
pub(crate) struct Forwarder {
    spool: Arc<ForwardingSpool>,
    /// By product: its number in the spool, and the wakeup of its deliveries.
    products: BTreeMap<String, (u32, Arc<Notify>)>,
    metrics: EdgeMetrics,
    clock: Arc<dyn Clock>,
}

impl Forwarder {
    /// Opens the spool in `folder`, and starts deliveries until `shutdown`. Returns `None` without targets.
    ///
    /// # Errors
    /// If the spool cannot be opened, or the system has no certificates.
    pub(crate) async fn start(
        targets: ForwardingTargets,
        folder: &Path,
        entropy: RandomSource,
        clock: Arc<dyn Clock>,
        metrics: EdgeMetrics,
        shutdown: &CancellationToken,
    ) -> Result<Option<Self>, String> {
        if targets.0.is_empty() {
            return Ok(None);
        }
        let folder = folder.join("forwarding");
        let spool = Arc::new(work::run(move || ForwardingSpool::open(&folder, entropy)).await?);
        tidemark_server::crypto::install_provider();
        let http = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(TIMEOUT);
        let http = http.build().map_err(|error| format!("cannot create an HTTP client: {error}"))?;
        let mut products = BTreeMap::new();
        for (number, product) in (0..).zip(crate::trackers::product_names()) {
            let Some(address) = targets.0.get(product) else { continue };
            let wake = Arc::new(Notify::new());
            let deliveries = Deliveries {
                product: product.to_owned(),
                number,
                address: address.clone(),
                http: http.clone(),
                spool: Arc::clone(&spool),
                wake: Arc::clone(&wake),
                metrics: metrics.clone(),
                clock: Arc::clone(&clock),
            };
            tokio::spawn(shutdown.clone().run_until_cancelled_owned(deliveries.run()));
            products.insert(product.to_owned(), (number, wake));
        }
        Ok(Some(Self { spool, products, metrics, clock }))
    }

    /// Stores a request, if its product has a target. Returns when it is on disk. A full disk costs the old system a request, and nothing else.
    pub(crate) async fn store(
        &self,
        product: &str,
        (method, uri, headers): (&Method, &Uri, &HeaderMap),
        address: IpAddr,
        body: &Bytes,
    ) {
        let Some((number, wake)) = self.products.get(product) else { return };
        let request = StoredRequest::new(method, uri, headers, address, body);
        match self.spool.append(*number, &request.encode(), self.clock.now()).await {
            Ok(()) => wake.notify_one(),
            Err(error) => {
                self.metrics.requests_forwarded.with([product, "lost"]).inc();
                tracing::warn!(product, error, "cannot store a request for the old system");
            }
        }
    }
}

struct Deliveries {
    product: String,
    number: u32,
    address: Url,
    http: reqwest::Client,
    spool: Arc<ForwardingSpool>,
    wake: Arc<Notify>,
    metrics: EdgeMetrics,
    clock: Arc<dyn Clock>,
}

/// Reason for which a request is sent again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Failure {
    /// The old system accepts nothing now. All requests wait.
    Unavailable,
    /// Status 500, which the request itself may have caused. Later requests pass it.
    ServerError,
}

impl Deliveries {
    async fn run(self) {
        let mut failed_passes = 0_u32;
        loop {
            failed_passes = if self.pass(failed_passes).await { 0 } else { failed_passes.saturating_add(1) };
        }
    }

    /// Sends the oldest requests, and returns true if none fails. Otherwise it goes on with later ones until the retry is due.
    async fn pass(&self, failed_passes: u32) -> bool {
        let mut failed = 0;
        let mut retry_at = None;
        loop {
            let spool = Arc::clone(&self.spool);
            let number = self.number;
            let entries = work::run(move || spool.read(number, failed, READ_AT_A_TIME)).await;
            if entries.is_empty() && failed == 0 {
                self.wake.notified().await;
                continue;
            }
            let is_last = entries.len() < READ_AT_A_TIME;
            let sent = futures::stream::iter(entries).map(|entry| self.deliver(entry));
            let outcomes: Vec<_> = sent.buffer_unordered(SENT_AT_A_TIME).collect().await;
            failed += outcomes.iter().filter(|outcome| outcome.is_err()).count();
            if failed == 0 {
                return true;
            }
            if failed_passes == 0 && retry_at.is_none() {
                tracing::warn!(
                    product = self.product,
                    failed,
                    "old system does not accept requests; retrying"
                );
            }
            let due = *retry_at
                .get_or_insert_with(|| Instant::now() + BACKOFF.delay(failed_passes.saturating_add(1), 1.0));
            if outcomes.contains(&Err(Failure::Unavailable)) {
                sleep_until(due).await;
                return false;
            }
            if !is_last && !outcomes.contains(&Ok(())) {
                // A system whose database is down answers every request with 500.
                sleep(BACKOFF.delay((failed / READ_AT_A_TIME) as u32, 1.0)).await;
            }
            if is_last && (Instant::now() >= due || timeout_at(due, self.wake.notified()).await.is_err()) {
                return false;
            }
        }
    }

    /// Sends a request, and removes it from the spool.
    async fn deliver(&self, entry: SpoolEntry) -> Result<(), Failure> {
        let is_old = self.clock.now().since(entry.stored_at) > MAX_AGE;
        let outcome = match entry.request().filter(|_| !is_old) {
            None => "lost",
            Some(request) => self.send(request).await?,
        };
        self.metrics.requests_forwarded.with([&self.product, outcome]).inc();
        self.spool.remove(&entry);
        Ok(())
    }

    /// Returns the outcome for the metrics.
    async fn send(&self, request: StoredRequest) -> Result<&'static str, Failure> {
        let address = format!("{}{}", self.address.as_str().trim_end_matches('/'), request.path);
        let call = self.http.request(request.method, address).headers(request.headers).body(request.body);
        let status = call.send().await.map_err(|_| Failure::Unavailable)?.status();
        match status.as_u16() {
            200..400 => Ok("delivered"),
            500 => Err(Failure::ServerError),
            408 | 429 | 501.. => Err(Failure::Unavailable),
            _ => Ok("refused"),
        }
    }
}

#[cfg(test)]
mod tests;
