//! Metrics of the processes of a cluster.

use crate::commands::compare::api::client_for;
use crate::connection::ConnectionOptions;
use futures::future::join_all;
use reqwest::header::HeaderMap;
use std::time::Duration;
use tidemark_proto::v1;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Period over which the current use of the processor is measured.
const SAMPLE_FOR: Duration = Duration::from_secs(1);
const MAX_PAGE_BYTES: usize = 8 << 20;

/// Metrics of one process, which may run several members.
#[derive(Clone, Debug, Default)]
pub(super) struct ProcessMetrics {
    pub(super) page: String,
    /// Cores in use between the two requests.
    pub(super) cores: Option<f64>,
}

impl ProcessMetrics {
    /// Returns the value of a series, by its name with all labels.
    pub(super) fn value(&self, series: &str) -> Option<f64> {
        let text = self.page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))?;
        text.parse().ok().filter(|value: &f64| value.is_finite() && *value >= 0.0)
    }

    pub(super) fn value_of(&self, member: &str, name: &str) -> Option<u64> {
        self.value(&format!("{name}{{node=\"{member}\"}}")).map(|value| value as u64)
    }

    pub(super) fn runs(&self, member: &str) -> bool {
        self.value_of(member, "tidemark_gossip_sent_total").is_some()
    }
}

/// Returns the metrics of the processes that answer. The given addresses come first, because those that members advertise may be
/// unreachable from here.
pub(super) async fn processes(
    connection: &ConnectionOptions,
    given: [&String; 2],
    members: &[v1::Member],
) -> Vec<ProcessMetrics> {
    // Either all members use TLS or none.
    let scheme = if given[0].starts_with("https://") { "https" } else { "http" };
    let mut scrapes = first_scrapes(connection, given.map(String::clone).to_vec()).await;
    let is_covered = |member: &v1::Member| scrapes.iter().any(|scrape| scrape.metrics.runs(&member.id));
    let others = members.iter().filter(|member| !member.doubtful && !is_covered(member));
    let urls = others.map(|member| format!("{scheme}://{}", member.address)).collect();
    scrapes.extend(first_scrapes(connection, urls).await);
    tokio::time::sleep(SAMPLE_FOR).await;
    join_all(scrapes.into_iter().map(Scrape::finish)).await
}

async fn first_scrapes(connection: &ConnectionOptions, urls: Vec<String>) -> Vec<Scrape> {
    let scrapes = join_all(urls.into_iter().map(|url| Scrape::begin(connection, url))).await;
    scrapes.into_iter().flatten().collect()
}

struct Scrape {
    client: reqwest::Client,
    url: String,
    at: Instant,
    metrics: ProcessMetrics,
}

impl Scrape {
    async fn begin(connection: &ConnectionOptions, url: String) -> Option<Self> {
        let (ca, credential) = connection.http(&url).ok()?;
        let mut headers = HeaderMap::new();
        if let Some(credential) = credential {
            credential.add_to(&mut headers);
        }
        let client = client_for(&url, headers, ca.as_deref()).ok()?;
        let metrics = fetch(&client, &url).await?;
        Some(Self { client, url, at: Instant::now(), metrics })
    }

    async fn finish(self) -> ProcessMetrics {
        let Some(later) = fetch(&self.client, &self.url).await else { return self.metrics };
        let [before, after] =
            [&self.metrics, &later].map(|metrics| metrics.value("process_cpu_seconds_total"));
        let cores =
            before.zip(after).map(|(before, after)| (after - before) / self.at.elapsed().as_secs_f64());
        // The counter falls if the process has restarted.
        ProcessMetrics { cores: cores.filter(|cores| *cores >= 0.0), ..later }
    }
}

async fn fetch(client: &reqwest::Client, url: &str) -> Option<ProcessMetrics> {
    let request = client.get(format!("{}/metrics", url.trim_end_matches('/'))).timeout(TIMEOUT);
    let mut reply = request.send().await.ok()?.error_for_status().ok()?;
    let mut page = Vec::new();
    while let Some(chunk) = reply.chunk().await.ok()? {
        page.extend_from_slice(&chunk);
        if page.len() > MAX_PAGE_BYTES {
            return None;
        }
    }
    Some(ProcessMetrics { page: String::from_utf8(page).ok()?, cores: None })
}
