//! Subscriptions to queries at a coordinator.

use crate::error::{ClientError, root_cause};
use crate::queries;
use rand::RngExt as _;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::time::Duration;
use tidemark_model::query::change::{ChangeError, apply};
use tidemark_proto::MAX_MEMBER_MESSAGE_BYTES;
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_server::backoff::Backoff;
use tidemark_server::net::link::Dialer;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_stream::StreamExt as _;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Streaming};
use v1::update::Kind;

/// Silence after which a coordinator is given up. A working one sends an update at least every ten seconds.
const SILENCE: Duration = Duration::from_secs(25);

/// Delay before the next coordinator is tried: a quarter of a second at first, and five seconds at most.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(500), most: Duration::from_secs(5) };

/// Subscription to up to 32 queries, with their current answers.
///
/// All queries share one stream. If it breaks, or is silent for 25 seconds, the subscription connects to the next coordinator
/// after a quarter of a second to five seconds. Each query resumes from its last answer. The subscription keeps one answer per
/// query and the last change in memory.
#[derive(Debug)]
pub struct Subscription {
    at: Vec<String>,
    /// Position of the current coordinator in `at`.
    current: usize,
    queries: Vec<SubscribedQuery>,
    every_ms: u32,
    state: StreamState,
    /// Consecutive failures without an update.
    failures: u32,
    random: StdRng,
    last_change: Option<v1::Change>,
    dial: Dialer,
    is_screen: bool,
    has_more: bool,
}

/// Event of a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubscriptionEvent {
    /// A coordinator accepted the queries.
    Connected {
        /// Address of the coordinator.
        at: String,
    },
    /// The stream broke, or could not be opened. The answers stay available.
    Lost {
        /// Address of the coordinator.
        at: String,
        /// Cause.
        because: String,
        /// Delay until the next coordinator is tried.
        retry_in: Duration,
    },
    /// The answer to a query changed. In a screen, a [failure](Subscription::failure) may have replaced it.
    Answer {
        /// Position of the query.
        question: usize,
        /// `true` for a change, `false` for a complete answer.
        is_change: bool,
        /// Number of added rows: all rows of a complete answer. After resuming, some of them may be unchanged.
        added: usize,
        /// Number of rows with new values.
        changed: usize,
        /// Number of removed rows that the change lists.
        gone: usize,
    },
}

#[derive(Debug)]
struct SubscribedQuery {
    query: v1::Query,
    answer: Option<v1::Answer>,
    failure: Option<v1::Failure>,
    /// Resume token of the last update. Empty to start again.
    resume: String,
    /// The next update must be a complete answer, because there is none to which a change applies.
    needs_answer: bool,
}

/// State of the stream. It is stored here, because a call of `next` may be cancelled at any time.
#[derive(Debug)]
enum StreamState {
    Pausing { until: Instant },
    Opening(AbortOnDropHandle<Result<Streaming<v1::Update>, ClientError>>),
    Open { stream: Box<Streaming<v1::Update>>, silent_at: Instant },
}

#[derive(Debug, thiserror::Error)]
enum StreamError {
    #[error(transparent)]
    Call(#[from] ClientError),
    #[error("received nothing for {SILENCE:?}")]
    Silent,
    #[error("the coordinator closed the stream")]
    Ended,
    #[error("received an update for an unknown query")]
    UnknownQuery,
    #[error("restarting query {question}: {error}")]
    ChangeMismatch { question: usize, error: ChangeError },
}

impl Subscription {
    /// Connects with TLS (for coordinators at `https://host:port`), a token, or both.
    pub fn through(self, dial: Dialer) -> Self {
        Self { dial, ..self }
    }

    /// Makes the queries a screen: up to 64, which may refer to the rows of earlier ones, and each of which may [fail](Self::failure) alone.
    pub fn into_screen(self) -> Self {
        Self { is_screen: true, ..self }
    }

    /// Prepares a subscription to `questions` at the coordinators `at`, each `http://host:port`. The first one is tried first. A
    /// change is visible after `every` at the latest, 100 ms to 60 s; zero means one second. `seed` should be random, so that
    /// clients that lost a coordinator together do not reconnect together.
    ///
    /// # Errors If an address is invalid, or there is none.
    pub fn new(
        at: Vec<String>,
        queries: Vec<v1::Query>,
        every: Duration,
        seed: u64,
    ) -> Result<Self, ClientError> {
        if at.is_empty() {
            return Err(ClientError::Address { address: String::new() });
        }
        for address in &at {
            queries::endpoint(address)?;
        }
        let subscribed = |query| SubscribedQuery {
            query,
            answer: None,
            failure: None,
            resume: String::new(),
            needs_answer: true,
        };
        Ok(Self {
            at,
            current: 0,
            queries: queries.into_iter().map(subscribed).collect(),
            // Rounded up, because zero would mean one second. The coordinator refuses values outside the limits.
            every_ms: u32::try_from(every.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX),
            state: StreamState::Pausing { until: Instant::now() },
            failures: 0,
            random: StdRng::seed_from_u64(seed),
            last_change: None,
            dial: Dialer::default(),
            is_screen: false,
            has_more: false,
        })
    }

    /// Waits for the next event. Cancel-safe.
    ///
    /// # Errors
    /// If trying again does not help, for instance because a query is invalid. A further call tries again after a pause.
    pub async fn next(&mut self) -> Result<SubscriptionEvent, ClientError> {
        loop {
            match self.step().await {
                Ok(Some(event)) => return Ok(event),
                Ok(None) => {}
                Err(error) => return self.reconnect(error),
            }
        }
    }

    /// Returns the current answer to a query. `None` before the first one, and for an invalid position.
    pub fn answer(&self, question: usize) -> Option<&v1::Answer> {
        self.queries.get(question)?.answer.as_ref()
    }

    /// Returns the error that a query of a screen has in place of its answer.
    pub fn failure(&self, question: usize) -> Option<&v1::Failure> {
        self.queries.get(question)?.failure.as_ref()
    }

    /// Returns `true` if the next update of a screen belongs to the same moment as the last one. Show them together.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    /// Returns the last change. `None` if the last update was a complete answer.
    pub fn last_change(&self) -> Option<&v1::Change> {
        self.last_change.as_ref()
    }

    /// Waits for the next step of the current state. Returns `None` if it is no event for the caller.
    async fn step(&mut self) -> Result<Option<SubscriptionEvent>, StreamError> {
        match &mut self.state {
            StreamState::Pausing { until } => {
                sleep_until(*until).await;
                let request = self.request();
                let opening = tokio::spawn(open(self.at[self.current].clone(), self.dial.clone(), request));
                self.state = StreamState::Opening(AbortOnDropHandle::new(opening));
                Ok(None)
            }
            StreamState::Opening(opening) => {
                let opened = opening.await.map_err(|error| ClientError::Other {
                    code: Code::Internal,
                    message: error.to_string(),
                })?;
                self.state =
                    StreamState::Open { stream: Box::new(opened?), silent_at: Instant::now() + SILENCE };
                Ok(Some(SubscriptionEvent::Connected { at: self.at[self.current].clone() }))
            }
            StreamState::Open { stream, silent_at } => {
                let came = timeout_at(*silent_at, stream.next()).await.map_err(|_| StreamError::Silent)?;
                let update = came
                    .ok_or(StreamError::Ended)?
                    .map_err(|status| call_failed(&self.at[self.current], &status))?;
                *silent_at = Instant::now() + SILENCE;
                self.apply(update).map(Some)
            }
        }
    }

    fn request(&self) -> v1::SubscribeRequest {
        let subscription = |question: &SubscribedQuery| v1::Subscription {
            query: Some(question.query.clone()),
            every_ms: self.every_ms,
            resume: question.resume.clone(),
            fallback_for: None,
        };
        v1::SubscribeRequest {
            subscriptions: self.queries.iter().map(subscription).collect(),
            screen: self.is_screen,
        }
    }

    fn apply(&mut self, update: v1::Update) -> Result<SubscriptionEvent, StreamError> {
        let number = update.subscription as usize;
        let question = self.queries.get_mut(number).ok_or(StreamError::UnknownQuery)?;
        let event = match update.kind {
            None if update.failure.is_none() => return Err(StreamError::UnknownQuery),
            None => {
                question.answer = None;
                self.last_change = None;
                SubscriptionEvent::Answer {
                    question: number,
                    is_change: false,
                    added: 0,
                    changed: 0,
                    gone: 0,
                }
            }
            Some(Kind::Answer(answer)) => {
                let added = answer.rows.len();
                question.answer = Some(answer);
                question.needs_answer = false;
                self.last_change = None;
                SubscriptionEvent::Answer { question: number, is_change: false, added, changed: 0, gone: 0 }
            }
            Some(Kind::Change(change)) => {
                question
                    .change(change.clone())
                    .map_err(|error| StreamError::ChangeMismatch { question: number, error })?;
                let added = change.added.len();
                let changed = change.changed.len();
                let removed = change.gone.len();
                self.last_change = Some(change);
                SubscriptionEvent::Answer { question: number, is_change: true, added, changed, gone: removed }
            }
        };
        question.resume = update.resume;
        question.failure = update.failure;
        self.has_more = update.more;
        self.failures = 0;
        Ok(event)
    }

    /// Switches to the next coordinator after a pause.
    fn reconnect(&mut self, error: StreamError) -> Result<SubscriptionEvent, ClientError> {
        if let StreamError::ChangeMismatch { question, .. } = error
            && let Some(question) = self.queries.get_mut(question)
        {
            question.resume.clear();
            question.needs_answer = true;
        }
        self.has_more = false;
        self.failures = self.failures.saturating_add(1);
        let retry_in = BACKOFF.delay(self.failures, self.random.random());
        self.state = StreamState::Pausing { until: Instant::now() + retry_in };
        let next = (self.current + 1) % self.at.len();
        let at = self.at[std::mem::replace(&mut self.current, next)].clone();
        match error {
            StreamError::Call(error) if !is_transient(&error) => Err(error),
            error => Ok(SubscriptionEvent::Lost { at, because: error.to_string(), retry_in }),
        }
    }
}

impl SubscribedQuery {
    fn change(&mut self, change: v1::Change) -> Result<(), ChangeError> {
        match &mut self.answer {
            Some(answer) if !self.needs_answer => apply(answer, change),
            _ => Err(ChangeError),
        }
    }
}

async fn open(
    at: String,
    dial: Dialer,
    request: v1::SubscribeRequest,
) -> Result<Streaming<v1::Update>, ClientError> {
    let opening = async {
        let link = queries::open(&at, &dial).await?;
        let mut client = AnalyticsClient::new(link).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
        let reply = client.subscribe(request).await.map_err(|status| call_failed(&at, &status))?;
        Ok(reply.into_inner())
    };
    let silent =
        |_| ClientError::Unreachable { address: at.clone(), message: StreamError::Silent.to_string() };
    timeout(SILENCE, opening).await.map_err(silent)?
}

/// Converts the status of a failed call. If the connection broke, its cause is more useful than the status.
fn call_failed(at: &str, status: &tonic::Status) -> ClientError {
    match ClientError::of(at, status) {
        ClientError::Other { code: Code::Unknown | Code::Internal, .. } => {
            ClientError::Unreachable { address: at.to_owned(), message: root_cause(status) }
        }
        error => error,
    }
}

/// Returns `true` if the same call may succeed later or at another coordinator.
fn is_transient(error: &ClientError) -> bool {
    match error {
        ClientError::Address { .. } | ClientError::InvalidQuery(_) => false,
        ClientError::Other { code, .. } => !matches!(
            code,
            // The answer is too large for this client, the coordinator does not support the call, or the caller is not allowed.
            Code::OutOfRange | Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied
        ),
        _ => true,
    }
}
