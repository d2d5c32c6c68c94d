//! Finds out which URLs of a filter are stored with their parameters.

use super::partial_cache::PartialCache;
use super::{AnswerError, QueryService};
use crate::admission::{Held, Job};
use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::scan::ranges_of;
use tidemark_model::query::{Field, MAX_LIMIT, Query, SiteSelection, StoredUrls, UrlLookup};
use tidemark_proto::v1;
use tidemark_server::explain::Step;

const UNKNOWN: &str = "cannot tell if a URL of the filters is stored with its parameters; ask again";

/// Number of queries of a lookup besides those of its ranges.
const FURTHER_QUERIES: usize = 2;

/// URLs to look up, and the times of the query or search that has them.
pub(super) struct UrlQuestion<'a> {
    pub(super) site: &'a SiteSelection,
    pub(super) candidates: Vec<(Field, String)>,
    pub(super) ranges: Vec<(EventTime, EventTime)>,
}

impl QueryService {
    /// Sets the stored URLs of a query. Returns the entry for its facts if some of them are unknown.
    pub(super) async fn with_stored_urls(
        &self,
        job: &Job,
        peers: &Peers,
        query: &Arc<Query>,
        deadline: Deadline,
        caches: Option<&mut Vec<PartialCache>>,
    ) -> Result<(Arc<Query>, Option<v1::Missing>), AnswerError> {
        let candidates =
            UrlLookup::candidates(query.filters.iter().map(|filter| (&filter.field, &filter.predicate)));
        if candidates.is_empty() {
            return Ok((Arc::clone(query), None));
        }
        let question = UrlQuestion { site: &query.site, candidates, ranges: ranges_of(query).collect() };
        let mut query = Query::clone(query);
        let unknown;
        // Few queries need the lookups, so their state stays out of the future of the others.
        (query.stored_urls, unknown) = Step::new("look up URLs with parameters")
            .run(Box::pin(self.find_stored_urls(job, peers, question, deadline, caches)))
            .await?;
        Ok((Arc::new(query), unknown))
    }

    /// Returns the stored URLs, and an entry for the facts if some of them are unknown. Takes up to half of the time.
    pub(super) async fn find_stored_urls(
        &self,
        job: &Job,
        peers: &Peers,
        UrlQuestion { site, candidates, mut ranges }: UrlQuestion<'_>,
        deadline: Deadline,
        mut caches: Option<&mut Vec<PartialCache>>,
    ) -> Result<(StoredUrls, Option<v1::Missing>), AnswerError> {
        let deadline = deadline.half();
        let now = self.clock.now();
        let recent = UrlLookup::recent_range(&self.calendar(site.name()), now);
        ranges.push(recent);
        let ranges: Vec<_> = ranges.into_iter().filter_map(UrlLookup::readable_range).collect();
        let bytes: usize = candidates.iter().map(|(_, url)| url.len()).sum();
        let site = site.clone();
        let lookups = job.compute(8 * bytes, move |_| UrlLookup::for_candidates(&site, candidates)).await;
        let queries = ranges.len() + FURTHER_QUERIES;
        if let Some(caches) = &mut caches {
            caches.resize_with(lookups.len() * queries, PartialCache::default);
        }
        let mut caches = caches.map(Vec::as_mut_slice).unwrap_or_default().chunks_mut(queries);
        let mut stored = StoredUrls::default();
        let mut is_unknown = false;
        'lookups: for mut lookup in lookups {
            let mut caches = caches.next().unwrap_or_default().iter_mut();
            let mut lacks_data = false;
            for &range in &ranges {
                let rows = self.look_up(job, peers, lookup.query(range), deadline, caches.next()).await?;
                if rows.keeps_parameters {
                    continue 'lookups;
                }
                lookup.take_found(&rows.answer.value, &mut stored);
                if lookup.is_done() {
                    continue 'lookups;
                }
                lacks_data |= !rows.is_readable || rows.answer.value.rows.len() >= MAX_LIMIT;
            }
            if !lookup.may_have_similar() {
                is_unknown |= lacks_data;
                continue;
            }
            let query = (lookup.query_for_similar(recent.1), StoredUrls::default());
            // The caller has not asked for all days, so their refusal does not fail its query.
            let Ok(similar) = self.look_up(job, peers, query, deadline, caches.next()).await else {
                is_unknown = true;
                continue;
            };
            lookup.take_found(&similar.answer.value, &mut stored);
            let examples = lookup.for_examples(&similar.answer.value);
            if !lookup.is_done() && !examples.is_done() {
                // If the setting of the nodes explains all stored parameters, it also decides for the remaining URLs.
                let rows = self.look_up(job, peers, examples.query(recent), deadline, caches.next()).await?;
                if !rows.keeps_parameters {
                    lookup.take_similar(&similar.answer.value, &mut stored);
                }
            }
            is_unknown |= (lacks_data || !similar.is_readable) && !lookup.is_done();
        }
        let missing = is_unknown.then(|| {
            peers.routing().missing_entry(String::new(), 0, v1::Cause::Unavailable, UNKNOWN.to_owned())
        });
        Ok((stored, missing))
    }

    async fn look_up(
        &self,
        job: &Job,
        peers: &Peers,
        (wire, stored_urls): (v1::Query, StoredUrls),
        deadline: Deadline,
        mut cache: Option<&mut PartialCache>,
    ) -> Result<LookupOutcome, AnswerError> {
        let mut query = Query::parse(&wire, &self.settings.schema, self.clock.now())?;
        query.stored_urls = stored_urls;
        let query = Arc::new(query);
        if let Some(cache) = &mut cache {
            cache.set_query(&query);
        }
        let collected = self.collector(job, peers, &query, &[], deadline, cache.as_deref()).run().await?;
        if let Some(cache) = cache {
            cache.update(&collected, &peers.routing());
        }
        let replies = || collected.replies.iter().map(|reply| &reply.content);
        let keeps_parameters =
            replies().next().is_some() && !replies().any(|content| content.reply.removes_parameters);
        let is_readable = collected.is_readable();
        let answer = self.merge(peers, collected, Arc::clone(&query), job).await?;
        Ok(LookupOutcome { answer, is_readable, keeps_parameters })
    }
}

struct LookupOutcome {
    answer: Held<v1::Answer>,
    is_readable: bool,
    /// True if the setting of the nodes keeps the parameters of the filter anyway.
    keeps_parameters: bool,
}
