//! Finds out which URLs of a filter are stored with their parameters.
//!
//! Owns: the order of the lookups, and reporting one that nodes did not answer.
//! Does not own: the lookups and the meaning of their result (`tidemark_model::query::UrlLookup`).

use super::partial_cache::PartialCache;
use super::{AnswerError, QueryService};
use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::scan::ranges_of;
use tidemark_model::query::{Field, Query, SiteSelection, StoredUrls, UrlLookup};
use tidemark_proto::v1;
use tidemark_server::explain::Step;
use tidemark_server::work;

const UNKNOWN: &str = "cannot tell if a URL of the filters is stored with its parameters; ask again";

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
            .run(Box::pin(self.find_stored_urls(peers, question, deadline, caches)))
            .await?;
        Ok((Arc::new(query), unknown))
    }

    /// Returns the stored URLs, and an entry for the facts if some of them are unknown. Takes up to half of the time.
    pub(super) async fn find_stored_urls(
        &self,
        peers: &Peers,
        UrlQuestion { site, candidates, mut ranges }: UrlQuestion<'_>,
        deadline: Deadline,
        mut caches: Option<&mut Vec<PartialCache>>,
    ) -> Result<(StoredUrls, Option<v1::Missing>), AnswerError> {
        let deadline = deadline.half();
        let now = self.clock.now();
        ranges.push(UrlLookup::recent_range(&self.calendar(site.name()), now));
        let ranges: Vec<_> = ranges.into_iter().filter_map(UrlLookup::readable_range).collect();
        let bytes = candidates.iter().map(|(_, url)| url.len()).sum();
        let site = site.clone();
        let lookups = work::run_sized(bytes, move || UrlLookup::for_candidates(&site, candidates)).await;
        if let Some(caches) = &mut caches {
            caches.resize_with(lookups.len() * ranges.len(), PartialCache::default);
        }
        let mut stored = StoredUrls::default();
        let mut is_unknown = false;
        for (first_cache, mut lookup) in (0..).step_by(ranges.len()).zip(lookups) {
            let mut lacks_data = false;
            for (cache, &range) in (first_cache..).zip(&ranges) {
                let cache = caches.as_deref_mut().map(|caches| &mut caches[cache]);
                let outcome = self.look_up(peers, &lookup, range, deadline, cache).await?;
                let LookupOutcome::Rows { answer, is_whole } = outcome else {
                    lacks_data = false;
                    break;
                };
                lookup.take_found(&answer, &mut stored);
                lacks_data |= !is_whole;
                if lookup.is_done() {
                    break;
                }
            }
            is_unknown |= lacks_data && !lookup.is_done();
        }
        Ok((stored, is_unknown.then(|| peers.routing().missing_entry(String::new(), 0, UNKNOWN.to_owned()))))
    }

    async fn look_up(
        &self,
        peers: &Peers,
        lookup: &UrlLookup,
        range: (EventTime, EventTime),
        deadline: Deadline,
        mut cache: Option<&mut PartialCache>,
    ) -> Result<LookupOutcome, AnswerError> {
        let (wire, stored_urls) = lookup.query(range);
        let mut query = Query::parse(&wire, &self.settings.schema, self.clock.now())?;
        query.stored_urls = stored_urls;
        let query = Arc::new(query);
        if let Some(cache) = &mut cache {
            cache.set_query(&query);
        }
        let collected = self.collector(peers, &query, &[], deadline, cache.as_deref()).run().await?;
        if let Some(cache) = cache {
            cache.update(&collected, &peers.routing());
        }
        let replies = || collected.replies.iter().map(|reply| &reply.content);
        if replies().next().is_some() && !replies().any(|content| content.reply.removes_parameters) {
            return Ok(LookupOutcome::Needless);
        }
        // Days that are no longer kept have no URLs, so only data that cannot be read now is a gap here.
        let is_readable =
            collected.missing.is_empty() && !replies().any(|content| content.partial.facts.ask_another_owner);
        let answer = self.merge(peers, collected, Arc::clone(&query), None).await?;
        let is_whole = is_readable && answer.rows.len() < query.limit;
        Ok(LookupOutcome::Rows { answer: Box::new(answer), is_whole })
    }
}

enum LookupOutcome {
    /// The setting of the nodes keeps the parameters anyway.
    Needless,
    Rows {
        answer: Box<v1::Answer>,
        is_whole: bool,
    },
}
