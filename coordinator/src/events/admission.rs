//! Limits on the posts in progress.
//!
//! Half of the budget is for bodies, and for the events of small posts. Large posts take turns in the other half. If they all ran at once, an
//! overload would make each of them miss its time limit after the work is done, and their retries would keep it so.

use crate::events::event_json::{self, BodyError, EventBody};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tidemark_model::data::blocks::block::MAX_BLOCK_EVENTS;
use tidemark_model::data::web::canonical;
use tidemark_proto::MAX_BATCH_BYTES;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::{RequestBody, RequestBodyError};
use tidemark_server::routes::upload::{SMALL_BYTES, Upload};
use tidemark_server::work;
use tidemark_server::work::budget::{Budget, Owner, Reservation, Share};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tonic::Code;

/// Smallest budget. The share of a caller holds the largest body, compressed and plain.
const MIN_BUDGET_BYTES: u64 = 64 << 20;
/// Most memory of the large posts that run at a time: about four of the largest. It also bounds the work that nodes have to finish in time.
const MAX_RUNNING_BYTES: u64 = 256 << 20;
/// Most memory of the events of a post that does not queue.
const SMALL_POST_BYTES: usize = 2 << 20;

pub(crate) struct PostAdmission {
    bodies: Budget,
    running: Arc<Semaphore>,
    running_bytes: usize,
    /// By sender: the permit to wait for `running`. So senders take turns, however many posts each of them has.
    lanes: Mutex<BTreeMap<Vec<u8>, Weak<Semaphore>>>,
    posts: Budget,
    time_limit: Duration,
}

pub(crate) struct ReceivedPost {
    pub(crate) bytes: Bytes,
    pub(crate) parsed: Result<EventBody, BodyError>,
    /// To be kept until the reply.
    pub(crate) memory: PostMemory,
}

pub(crate) struct PostMemory {
    _upload: Upload,
    _turn: Option<OwnedSemaphorePermit>,
}

impl PostAdmission {
    pub(crate) fn new(budget_bytes: u64, max_posts: NonZeroUsize, time_limit: Duration) -> Self {
        let budget_bytes = budget_bytes.max(MIN_BUDGET_BYTES);
        let running_bytes = (budget_bytes / 2).min(MAX_RUNNING_BYTES);
        Self {
            bodies: Budget::new(budget_bytes - running_bytes),
            running: Arc::new(Semaphore::new(running_bytes as usize)),
            running_bytes: running_bytes as usize,
            lanes: Mutex::default(),
            // The share of a site is `max_posts`.
            posts: Budget::new((max_posts.get() as u64).saturating_mul(4) / 3),
            time_limit,
        }
    }

    /// Reads a body, and parses it once its events have room.
    pub(crate) async fn receive(&self, body: RequestBody, caller: &Caller) -> Result<ReceivedPost, ApiError> {
        let mut upload = Upload::new(&self.bodies, caller);
        let bytes = self.read(body, &mut upload).await?;
        let needed = estimate_memory(&bytes);
        let turn = if needed <= SMALL_POST_BYTES && upload.add(needed).is_ok() {
            None
        } else {
            let sender = caller.holder().map_or_else(|| guess_site(&bytes), str::as_bytes);
            let turn = timeout(self.time_limit / 2, self.wait_for_turn(sender, needed)).await;
            Some(turn.ok().flatten().ok_or_else(no_memory)?)
        };
        // The thread keeps the memory if the sender hangs up.
        let memory = PostMemory { _upload: upload, _turn: turn };
        Ok(work::run_sized(bytes.len(), move || ReceivedPost {
            parsed: event_json::read(&bytes),
            bytes,
            memory,
        })
        .await)
    }

    async fn wait_for_turn(&self, sender: &[u8], needed: usize) -> Option<OwnedSemaphorePermit> {
        let _first_of_sender = self.lane(sender).acquire_owned().await.ok()?;
        // A post that needs more than there is runs alone.
        Arc::clone(&self.running).acquire_many_owned(needed.min(self.running_bytes) as u32).await.ok()
    }

    fn lane(&self, sender: &[u8]) -> Arc<Semaphore> {
        let mut lanes = self.lanes.lock();
        if let Some(lane) = lanes.get(sender).and_then(Weak::upgrade) {
            return lane;
        }
        lanes.retain(|_, lane| lane.strong_count() > 0);
        let lane = Arc::new(Semaphore::new(1));
        lanes.insert(sender.to_vec(), Arc::downgrade(&lane));
        lane
    }

    async fn read(&self, body: RequestBody, upload: &mut Upload) -> Result<Bytes, ApiError> {
        let mut hold = |bytes: usize| upload.hold(bytes).map_err(|_| no_memory());
        // Buffers grow by doubling.
        let receiving = body.receive_within(MAX_BATCH_BYTES, |bytes: usize| hold(bytes.next_power_of_two()));
        let received = timeout(self.time_limit, receiving).await.map_err(|_| ApiError::slow_body())??;
        // The size of compressed content is unknown, and most is far below the limit.
        let mut content = received.decompress(SMALL_BYTES).await;
        for max_bytes in [MAX_BATCH_BYTES / 4, MAX_BATCH_BYTES] {
            if matches!(content, Err(RequestBodyError::TooLarge(_))) {
                hold(received.bytes.len() + max_bytes)?;
                content = received.decompress(max_bytes).await;
            }
        }
        let content = content?;
        hold(content.len().next_power_of_two())?;
        Ok(content)
    }

    /// Takes one of `max_posts` for the caller, and for the site of the first event.
    pub(crate) fn admit(&self, body: &EventBody, caller: &Caller) -> Result<Reservation, ApiError> {
        let site =
            body.events.first().and_then(|event| canonical::site(str::from_utf8(&event.site).ok()?).ok());
        let mut owner = Owner::site(&site.unwrap_or_default());
        if let Some(token) = caller.holder() {
            owner = owner.and("token", token, Share::TOKEN);
        }
        self.posts.reserve(&owner, 1).map_err(|_| {
            busy(&format!("{} posts are in progress (max_posts): retry in a moment", self.posts.used()))
        })
    }
}

/// Returns the text after the first `"site"` near the beginning of a body. It only orders the posts of senders without a token.
fn guess_site(body: &[u8]) -> &[u8] {
    let parts = body[..body.len().min(4_096)].split(|&byte| byte == b'"');
    parts.skip_while(|part| *part != b"site").nth(2).unwrap_or_default()
}

/// Estimates the memory of a body's events, of their copy for a node, and of its encoding. Short fields take many times their text.
fn estimate_memory(body: &[u8]) -> usize {
    const TEXT_COPIES: usize = 3;
    const BYTES_PER_FIELD: usize = 160;
    const BYTES_PER_OBJECT: usize = 512;
    let mut fields = 0;
    let mut objects = 0;
    // Counters of one byte let the compiler compare many bytes at a time.
    for chunk in body.chunks(128) {
        fields += usize::from(
            chunk
                .iter()
                .map(|&byte| u8::from(byte == b',') | u8::from(byte == b'\n'))
                .fold(0, u8::wrapping_add),
        );
        objects += usize::from(chunk.iter().map(|&byte| u8::from(byte == b'{')).fold(0, u8::wrapping_add));
    }
    TEXT_COPIES * body.len() + BYTES_PER_FIELD * fields + BYTES_PER_OBJECT * objects.min(MAX_BLOCK_EVENTS)
}

fn no_memory() -> ApiError {
    busy("other posts are using the memory for posts (memory_budget): retry in a moment")
}

fn busy(message: &str) -> ApiError {
    ApiError::of(Code::ResourceExhausted, message, Some(Duration::from_secs(1)))
}
