//! Reports of a check, as events arrive.

use super::event::{CountedEvent, without_query};
use super::{MAX_EVENTS, Report, Sample, Subject};
use crate::admission::Reader;
use crate::cluster::fanout::Deadline;
use crate::cluster::notes::exchange_goals;
use crate::cluster::peers::Peers;
use crate::events::refused_events::RefusedEventService;
use crate::live::event_feed::EventFeed;
use crate::live::{SubscriptionError, Subscriptions};
use crate::query::sites::list_sites;
use crate::query::{AnswerError, QueryService};
use futures::stream::{self, BoxStream, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::similar::similar;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::{self, KeepParams};
use tidemark_model::data::web::visits::{VIEW_CONTINUED, VISIT_CONTINUED};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::http_error::ApiError;
use tidemark_server::net::listener::RequestConnection;
use tokio::time::{sleep, timeout};

/// Pause between requests for arrivals. So a check gets at most [`MAX_EVENTS`] a second, however busy the site is.
const EVENTS_PAUSE: Duration = Duration::from_secs(1);
/// Pause between lists of refused events. Each makes a report, so clients can detect a broken connection.
const REFUSALS_PAUSE: Duration = Duration::from_secs(2);
const MAX_REFUSALS: u32 = 200;
/// Timeout of the lists of sites and goals. They only affect notices, so a check can start without them.
const LISTS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CheckRequest {
    pub(crate) site: String,
    /// Path or address of the only page to check; empty for all.
    pub(crate) url: String,
    pub(crate) since: EventTime,
    pub(crate) is_browser_untracked: bool,
}

/// Parts of the coordinator that a check reads.
#[derive(Clone)]
pub(crate) struct CheckSources {
    pub(crate) queries: Arc<QueryService>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    pub(crate) refused: Arc<RefusedEventService>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) schema: Arc<Schema>,
}

enum Update {
    Events(Result<v1::EventsReply, SubscriptionError>),
    Refusals(Vec<v1::ListRefusedReply>),
}

/// Returns the first report, and the stream of later ones. After an error, the caller must drop the stream.
///
/// # Errors
/// If the request is invalid or forbidden, or the coordinator has no room for another subscription.
pub(crate) async fn reports(
    sources: CheckSources,
    request: CheckRequest,
    caller: Caller,
    connection: Option<&RequestConnection>,
) -> Result<(Report, BoxStream<'static, Result<Report, ApiError>>), ApiError> {
    let path = checked_path(&request)?;
    let checked = sources.queries.check_search(&search(&request, path.clone()), &caller)?;
    let site = checked.search.site.name().to_owned();
    let mut feed = sources.subscriptions.follow_events(checked, connection)?;
    let sites = list_sites(&sources.peers, &caller, Deadline::after(LISTS_TIMEOUT)).await.sites;
    let goal_kinds = list_goal_kinds(&sources.peers, &site).await;
    let other_sites = sites.iter().map(String::as_str).filter(|name| *name != site);
    let subject = Subject {
        similar_sites: similar(&site, other_sites).into_iter().map(str::to_owned).collect(),
        is_added: is_added(&sources.queries, &site),
        goal_kinds,
        path: path.as_deref().map(|path| without_query(path).to_owned()),
        schema: Arc::clone(&sources.schema),
        field_access: sources.queries.field_access().clone(),
        calendar: sources.queries.calendar(&site),
        is_browser_untracked: request.is_browser_untracked,
        sees_posts: caller.may_for_all_sites(Scope::Events).is_ok(),
        site: site.clone(),
    };
    let memory = sources.queries.job(&Reader::new(&site, &caller)).empty_lease();
    let started = sources.queries.now();
    let mut sample = Sample::new(subject, request.since, started);
    let lister =
        RefusalLister { sources: sources.clone(), caller, site, start: sample.start, period: sample.period };
    sample.add_events(&feed.next().await?.value);
    memory.grow_to(sample_bytes(&sample))?;
    sample.set_refusals(&lister.list().await);
    let first = sample.judge(sources.queries.now());

    let events = stream::unfold(feed, |mut feed: EventFeed| async move {
        sleep(EVENTS_PAUSE).await;
        Some((Update::Events(feed.next().await.map(|reply| reply.value)), feed))
    });
    let refusals = stream::unfold(lister, |lister| async move {
        sleep(REFUSALS_PAUSE).await;
        Some((Update::Refusals(lister.list().await), lister))
    });
    let later = stream::select(events, refusals).map(move |update| {
        match update {
            Update::Events(reply) => sample.add_events(&reply?),
            Update::Refusals(replies) => sample.set_refusals(&replies),
        }
        sample.subject.is_added = is_added(&sources.queries, &sample.subject.site);
        memory.grow_to(sample_bytes(&sample))?;
        Ok::<Report, ApiError>(sample.judge(sources.queries.now()))
    });
    Ok((first, later.boxed()))
}

fn is_added(queries: &QueryService, site: &str) -> bool {
    queries.followed().settings.sites().any(|(added, _)| added == site)
}

async fn list_goal_kinds(peers: &Peers, site: &str) -> Vec<String> {
    let request = v1::GoalsRequest { site: site.to_owned(), ..v1::GoalsRequest::default() };
    let Ok(Ok(goals)) = timeout(LISTS_TIMEOUT, exchange_goals(peers, request)).await else {
        return Vec::new();
    };
    goals.into_iter().map(|goal| goal.kind).filter(|kind| !kind.is_empty()).collect()
}

/// Estimates the memory of the counted events of a sample.
fn sample_bytes(sample: &Sample) -> usize {
    // A name, with its place in a list or map.
    const NAME_BYTES: usize = 96;
    let mut bytes = size_of_val(sample.events.as_slice());
    for CountedEvent { row, .. } in &sample.events {
        let ignored = row.ignored_dimensions.len() + row.ignored_values.len();
        bytes += NAME_BYTES * (row.dimensions.len() + row.values.len() + row.measures.len() + ignored);
        bytes += row.url.len() + row.dimensions.values().map(String::len).sum::<usize>();
    }
    bytes
}

fn checked_path(CheckRequest { site, url, .. }: &CheckRequest) -> Result<Option<String>, ApiError> {
    if url.is_empty() {
        return Ok(None);
    }
    // The search decides which of the parameters make a page.
    let page = canonical::url(site, url, &KeepParams::all());
    let page = page.map_err(|_| {
        ApiError::invalid_field("url", "is not a page: give a path like /news, or a whole address")
    })?;
    Ok(Some(page.url.into_owned()))
}

fn search(request: &CheckRequest, path: Option<String>) -> v1::EventsRequest {
    let marks = [VISIT_CONTINUED, VIEW_CONTINUED].map(str::to_owned).to_vec();
    let mut filters =
        vec![v1::Filter { dimension: "kind".to_owned(), not_in: marks, ..v1::Filter::default() }];
    filters.extend(path.map(|path| v1::Filter {
        dimension: "url".to_owned(),
        r#in: vec![path],
        ..v1::Filter::default()
    }));
    v1::EventsRequest {
        site: request.site.clone(),
        from: request.since.to_string(),
        filters,
        limit: MAX_EVENTS as u32,
        ..v1::EventsRequest::default()
    }
}

struct RefusalLister {
    sources: CheckSources,
    caller: Caller,
    site: String,
    start: EventTime,
    period: Duration,
}

impl RefusalLister {
    /// Lists the copies of the site, and those without a site. Each has a limit of its own, so that neither pushes out the other.
    async fn list(&self) -> Vec<v1::ListRefusedReply> {
        let since = self.start.max(self.sources.queries.now().minus(self.period));
        let mut replies = Vec::new();
        let job = self.sources.queries.job(&Reader::new(&self.site, &self.caller));
        for site in [self.site.as_str(), ""] {
            let request = v1::ListRefusedRequest {
                sites: vec![site.to_owned()],
                reasons: Vec::new(),
                since_ms: since.as_unix_ms(),
                limit: MAX_REFUSALS,
            };
            match self.sources.refused.list(&job, request, &self.caller).await {
                Ok(reply) => replies.push(reply.value),
                // Only a token for all sites may read copies without a site.
                Err(AnswerError::Forbidden(_)) => {}
                Err(error) => replies.push(v1::ListRefusedReply {
                    missing: vec![error.to_string()],
                    ..v1::ListRefusedReply::default()
                }),
            }
        }
        replies
    }
}
