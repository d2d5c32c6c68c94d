//! S3 server in this process, for tests (feature `test-util`).
//!
//! The server does not check signatures, and has no multipart uploads, which stores do not use. Clients of Google Cloud Storage and Azure Blob Storage can also
//! write and read single objects.

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, IF_NONE_MATCH, LAST_MODIFIED, RANGE};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use futures::TryStreamExt as _;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectMeta, ObjectStore as _, ObjectStoreExt as _, PutMode};
use parking_lot::Mutex;
use quick_xml::escape::{escape, unescape};
use std::collections::HashMap;
use std::fmt::Write as _;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// Objects in a page of a listing, as many as Amazon's S3 returns.
const PAGE_OBJECTS: usize = 1_000;
/// Maximum number of requests in the log. The server does not log later ones.
const LOGGED_REQUESTS: usize = 1_000;
/// Condition of Google Cloud Storage. The value `0` requests a creation.
const IF_GENERATION_MATCH: &str = "x-goog-if-generation-match";

/// Request that the server received, without its body.
#[derive(Clone, Debug)]
pub struct ReceivedRequest {
    method: Method,
    uri: Uri,
    headers: HeaderMap,
}

impl ReceivedRequest {
    /// Returns the value of a header; empty if the request does not have it.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Returns the method and the path, like `GET /bucket/key`.
    pub fn line(&self) -> String {
        format!("{} {}", self.method, self.uri.path())
    }

    /// Returns whether the request must fail if the object exists.
    fn is_creation(&self) -> bool {
        self.header(IF_NONE_MATCH.as_str()) == "*" || self.header(IF_GENERATION_MATCH) == "0"
    }
}

/// Callback that returns the status and body of a response, or `None` to let the server respond.
pub type Respond = Arc<dyn Fn(&ReceivedRequest) -> Option<(u16, String)> + Send + Sync>;

/// Deviations of a server from a working store.
#[derive(Clone, Default)]
pub struct Behaviour {
    /// Called for each request. If it returns a response, the server sends that and changes no object.
    pub respond: Option<Respond>,
    /// Rate at which the server reads bodies. Unlimited if not set.
    pub read_bytes_per_second: Option<u32>,
    /// Keys like `a/` that the server lists as empty objects, as for folders that were made in a console.
    pub folder_markers: &'static [&'static str],
}

struct Server {
    buckets: HashMap<String, InMemory>,
    behaviour: Behaviour,
    requests: Mutex<Vec<ReceivedRequest>>,
}

/// S3 server on loopback. Dropping it closes all connections and loses the objects.
pub struct S3Server {
    address: SocketAddr,
    server: Arc<Server>,
    /// Separate runtime. Stopping it ends the server even if clients keep connections open.
    runtime: Option<Runtime>,
}

impl S3Server {
    /// Starts a server with these empty buckets on a free port.
    ///
    /// # Errors
    /// If the port cannot be opened or threads cannot be started.
    pub fn start(buckets: &[&str]) -> io::Result<Self> {
        Self::start_with(buckets, Behaviour::default())
    }

    /// Starts a server with deviations from a working store.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_with(buckets: &[&str], behaviour: Behaviour) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let buckets = buckets.iter().map(|&name| (name.to_owned(), InMemory::new())).collect();
        let server = Arc::new(Server { buckets, behaviour, requests: Mutex::default() });
        let service = Router::new().fallback(serve).with_state(Arc::clone(&server));
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            axum::serve(listener, service).await
        });
        Ok(Self { address, server, runtime: Some(runtime) })
    }

    /// Returns the address as a URL: `http://127.0.0.1:port`.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the settings for `Store::open_with`, which are also the environment of a process that uses this server.
    pub fn options(&self) -> Vec<(String, String)> {
        [
            ("AWS_ENDPOINT_URL", self.url().as_str()),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
            ("AWS_ALLOW_HTTP", "true"),
            // A test never asks for the role of an instance.
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .to_vec()
    }

    /// Returns the first thousand requests, in the order of their arrival.
    pub fn requests(&self) -> Vec<ReceivedRequest> {
        self.server.requests.lock().clone()
    }
}

impl std::fmt::Debug for S3Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("S3Server").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // A test drops the server within its own runtime, which must not block.
            runtime.shutdown_background();
        }
    }
}

/// Error response of S3: a status, and its code in XML.
struct S3Error(StatusCode, &'static str);

impl From<object_store::Error> for S3Error {
    fn from(error: object_store::Error) -> Self {
        match error {
            object_store::Error::NotFound { .. } => Self(StatusCode::NOT_FOUND, "NoSuchKey"),
            object_store::Error::AlreadyExists { .. } => {
                Self(StatusCode::PRECONDITION_FAILED, "PreconditionFailed")
            }
            // All other errors of the store in memory concern ranges past the end.
            _ => Self(StatusCode::RANGE_NOT_SATISFIABLE, "InvalidRange"),
        }
    }
}

async fn serve(State(server): State<Arc<Server>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let request = ReceivedRequest { method: parts.method, uri: parts.uri, headers: parts.headers };
    let Ok(body) = read_body(body, server.behaviour.read_bytes_per_second).await else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    let response = server.behaviour.respond.as_ref().and_then(|respond| respond(&request));
    server.log(request.clone());
    if let Some((status, body)) = response {
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        return reply(&request, status, body);
    }
    let response = respond(&server, &request, body).await;
    response.unwrap_or_else(|S3Error(status, code)| {
        reply(&request, status, format!("<Error><Code>{code}</Code><Message>{code}</Message></Error>"))
    })
}

impl Server {
    fn log(&self, request: ReceivedRequest) {
        let mut requests = self.requests.lock();
        if requests.len() < LOGGED_REQUESTS {
            requests.push(request);
        }
    }
}

fn reply(request: &ReceivedRequest, status: StatusCode, body: String) -> Response {
    (status, if request.method == Method::HEAD { String::new() } else { body }).into_response()
}

async fn read_body(body: Body, bytes_per_second: Option<u32>) -> Result<Bytes, axum::Error> {
    let Some(rate) = bytes_per_second else { return axum::body::to_bytes(body, usize::MAX).await };
    let mut parts = body.into_data_stream();
    let mut bytes = Vec::new();
    while let Some(part) = parts.try_next().await? {
        bytes.extend_from_slice(&part);
        tokio::time::sleep(Duration::from_secs_f64(part.len() as f64 / f64::from(rate))).await;
    }
    Ok(bytes.into())
}

async fn respond(server: &Server, request: &ReceivedRequest, body: Bytes) -> Result<Response, S3Error> {
    let ReceivedRequest { method, uri, headers } = request;
    let path = uri.path().trim_start_matches('/');
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    let objects = server.buckets.get(bucket).ok_or(S3Error(StatusCode::NOT_FOUND, "NoSuchBucket"))?;
    let key = Path::from_url_path(key).map_err(|_| S3Error(StatusCode::BAD_REQUEST, "InvalidURI"))?;
    let is_of_bucket = key.as_ref().is_empty();
    match *method {
        Method::GET if is_of_bucket => {
            list(objects, server.behaviour.folder_markers, uri.query().unwrap_or_default()).await
        }
        Method::POST if is_of_bucket => delete_several(objects, &body).await,
        Method::GET | Method::HEAD => get(objects, &key, method == Method::HEAD, headers).await,
        Method::PUT => {
            let mode = if request.is_creation() { PutMode::Create } else { PutMode::Overwrite };
            let put = objects.put_opts(&key, body.into(), mode.into()).await?;
            Ok([(ETAG, put.e_tag.unwrap_or_default())].into_response())
        }
        Method::DELETE => {
            objects.delete(&key).await?;
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        _ => Err(S3Error(StatusCode::BAD_REQUEST, "InvalidRequest")),
    }
}

async fn get(
    objects: &InMemory,
    key: &Path,
    is_head: bool,
    headers: &HeaderMap,
) -> Result<Response, S3Error> {
    let range = headers.get(RANGE).and_then(|value| byte_range(value.to_str().ok()?));
    let options = GetOptions { range: range.clone(), head: is_head, ..GetOptions::default() };
    let object = objects.get_opts(key, options).await?;
    let meta = object.meta.clone();
    let part = object.range.clone();
    let length = part.end - part.start;
    let content = if is_head { Body::empty() } else { Body::from_stream(object.into_stream()) };
    let status = if range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let mut response = (status, content).into_response();
    let fields = [
        (ETAG, meta.e_tag.unwrap_or_default()),
        (LAST_MODIFIED, meta.last_modified.format("%a, %d %b %Y %H:%M:%S GMT").to_string()),
        (CONTENT_LENGTH, length.to_string()),
        (CONTENT_RANGE, format!("bytes {}-{}/{}", part.start, part.end.saturating_sub(1), meta.size)),
    ];
    for (name, value) in fields {
        if name != CONTENT_RANGE || range.is_some() {
            response.headers_mut().extend(value.parse().ok().map(|value| (name, value)));
        }
    }
    Ok(response)
}

/// Reads `bytes=0-99`, whose end is inclusive, and `bytes=100-`.
fn byte_range(header: &str) -> Option<GetRange> {
    let (start, last) = header.strip_prefix("bytes=")?.split_once('-')?;
    let start = start.parse().ok()?;
    Some(match last {
        "" => GetRange::Offset(start),
        last => GetRange::Bounded(start..last.parse::<u64>().ok()? + 1),
    })
}

/// Lists objects in order of their keys. Unlike in `object_store`, `prefix` may end within a path segment.
async fn list(objects: &InMemory, folder_markers: &[&str], query: &str) -> Result<Response, S3Error> {
    let parameters: HashMap<_, _> = url::form_urlencoded::parse(query.as_bytes()).collect();
    let parameter = |name: &str| parameters.get(name).map_or("", AsRef::as_ref);
    let after = parameter("start-after").max(parameter("continuation-token"));
    let mut listing: Vec<ObjectMeta> = objects.list(None).try_collect().await?;
    listing.retain(|object| {
        let key = object.location.as_ref();
        key.starts_with(parameter("prefix")) && key > after
    });
    listing.sort_unstable_by(|a, b| a.location.cmp(&b.location));
    let has_more = listing.len() > PAGE_OBJECTS;
    listing.truncate(PAGE_OBJECTS);
    let mut text = String::from("<ListBucketResult>");
    for key in folder_markers.iter().filter(|key| after.is_empty() && key.starts_with(parameter("prefix"))) {
        let _ = write!(
            text,
            "<Contents><Key>{key}</Key><Size>0</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        );
    }
    for object in &listing {
        // Writing to a string does not fail.
        let _ = write!(
            text,
            "<Contents><Key>{}</Key><Size>{}</Size><LastModified>{}</LastModified></Contents>",
            escape(object.location.as_ref()),
            object.size,
            object.last_modified.to_rfc3339()
        );
    }
    if let Some(last) = listing.last().filter(|_| has_more) {
        let _ =
            write!(text, "<NextContinuationToken>{}</NextContinuationToken>", escape(last.location.as_ref()));
    }
    text.push_str("</ListBucketResult>");
    Ok(text.into_response())
}

/// Deletes the objects that a bulk request names.
async fn delete_several(objects: &InMemory, body: &[u8]) -> Result<Response, S3Error> {
    let body = String::from_utf8_lossy(body);
    let keys = body.split("<Key>").skip(1).filter_map(|after| after.split_once("</Key>"));
    let mut reply = String::from("<DeleteResult>");
    for (text, _) in keys {
        let plain = unescape(text).map_err(|_| S3Error(StatusCode::BAD_REQUEST, "MalformedXML"))?;
        let key = Path::parse(plain).map_err(|_| S3Error(StatusCode::BAD_REQUEST, "InvalidURI"))?;
        objects.delete(&key).await?;
        let _ = write!(reply, "<Deleted><Key>{text}</Key></Deleted>");
    }
    reply.push_str("</DeleteResult>");
    Ok(reply.into_response())
}
