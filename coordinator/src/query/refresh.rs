//! Answers queries that are repeated, for live answers and alerts.
//!
//! Owns: deciding if the answer can have changed, and the time limit.
//! Does not own: the cached partials (`partial_cache`), the time of repetitions (`live`).

use super::partial_cache::{PartialCache, RefreshCache};
use super::probe::collect_probe;
use super::{AnswerError, QueryService, finish, is_from_other_region, missing};
use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::Query;
use tidemark_model::query::derived::DerivedQuery;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Length beyond which a range may take seconds until the nodes have its rows in their caches.
const LONG_RANGE: Duration = Duration::from_secs(14 * 86_400);
/// Time limit for such a range, unless that of queries is longer. A subscriber asks again anyway, so giving up early only repeats the work.
const LONG_RANGE_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn has_long_range(query: &Query) -> bool {
    query.to.since(query.from) > LONG_RANGE
}

impl QueryService {
    /// A long range that has proved to be fast gets the usual limit, so that it shows an outage as early as others.
    fn refresh_timeout(&self, query: &Query, slowest: Option<Duration>) -> Duration {
        let needed = slowest.map_or(LONG_RANGE_TIMEOUT, |slowest| LONG_RANGE_TIMEOUT.min(2 * slowest));
        if has_long_range(query) { self.settings.timeout.max(needed) } else { self.settings.timeout }
    }

    /// Answers a query that is repeated. Nodes without changes since the partials in `cache` do not send them again. Returns `None` if
    /// the answer is the same as the last one.
    pub(crate) async fn refresh(
        &self,
        query: &v1::Query,
        cache: &mut RefreshCache,
    ) -> Result<Option<v1::Answer>, AnswerError> {
        let derived = DerivedQuery::of(query, &self.settings.schema);
        let asked = Arc::new(self.parse(query)?);
        let started = Instant::now();
        let timeout = self.refresh_timeout(&asked, cache.slowest);
        let deadline = Deadline::after(self.own_timeout(&asked.site, timeout));
        let (query, unknown_urls) =
            self.with_stored_urls(&self.peers, &asked, deadline, Some(&mut cache.lookups)).await?;
        let probe = query.versus_probe().map(Arc::new);
        cache.answer.set_query(&query);
        cache.probe.set_query(probe.as_ref().unwrap_or(&query));
        let measures = self.measure_definitions(&query);
        let answering = self.collector(&self.peers, &query, &measures, deadline, Some(&cache.answer));
        let probing = probe
            .as_ref()
            .map(|probe| self.collector(&self.peers, probe, &measures, deadline, Some(&cache.probe)));
        let (collected, probed) = tokio::try_join!(answering.run(), collect_probe(probing))?;
        cache.slowest = cache.slowest.max(Some(started.elapsed())).filter(|_| collected.missing.is_empty());
        let can_differ = cache.answer.update(&collected, &self.peers.routing());
        if let Some(probed) = &probed {
            cache.probe.update(probed, &self.peers.routing());
        }
        if unknown_urls.is_some() {
            // The next answer may be complete with the same partials.
            cache.answer = PartialCache::default();
        }
        // The earlier numbers of the open bucket grow with time alone.
        if !can_differ && probed.is_none() && unknown_urls.is_none() {
            return Ok(None);
        }
        let mut own = self.merge(&self.peers, collected, Arc::clone(&query), None).await?;
        missing::add(&mut own, unknown_urls);
        let own = self.with_probe(&self.peers, own, &query, probe.zip(probed)).await?;
        let elsewhere = |peers: Arc<Peers>| {
            let query = &asked;
            async move { self.answer_from(&peers, query, timeout, None).await }
        };
        let answer = self.most_complete(own, &query.site, elsewhere).await;
        if is_from_other_region(&answer) {
            // Unchanged partials of the own nodes say nothing about this answer.
            *cache = RefreshCache::default();
        }
        Ok(Some(finish(derived, answer).await))
    }
}
