//! Destinations with a real archive in memory, and a server that behaves as the specification of webhooks says.

use super::*;
use crate::config::DestinationSettings;
use crate::segment_events::tests::{SHARDS, blocks, bucket};
use axum::extract::State;
use axum::http::HeaderMap;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use object_store::memory::InMemory;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use tidemark_history::catalog::commit::commit;
use tidemark_history::catalog::{Catalog, CatalogSettings, RefreshScope};
use tidemark_history::export::Observer;
use tidemark_history::format::STORE_FORMAT;
use tidemark_history::format::table::TableWriter;
use tidemark_history::store::Store;
use tidemark_history::store::paths::ObjectPath;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::owner::Content;
use tidemark_proto::v1;

/// Archive in memory.
pub(crate) struct Archive {
    pub(crate) store: Store,
    catalog: Catalog,
    commits: u64,
}

impl Archive {
    pub(crate) async fn new() -> Self {
        let store = Store::of(Arc::new(InMemory::new()));
        let settings = CatalogSettings { give_up: Duration::ZERO, ..CatalogSettings::new(1) };
        let catalog = Catalog::load(store.clone(), settings).await.unwrap();
        Self { store, catalog, commits: 0 }
    }

    /// Commits a segment with this many events. Returns its path.
    pub(crate) async fn commit(&mut self, events: usize) -> String {
        self.commits += 1;
        let name =
            BucketSegment { bucket: bucket(), writer: NodeId::new("n1").unwrap(), attempt: self.commits };
        let path = ObjectPath::Raw(name).to_string();
        let shards = ShardCount::new(SHARDS).unwrap();
        let mut writer =
            TableWriter::of_flush(&Arc::default(), shards, (bucket(), self.commits), BTreeMap::new());
        let mut decoded = DecodedBlock::default();
        for block in blocks(self.commits, events) {
            decoded.read(&block, shards).unwrap();
            writer.push_part(BlockId::of(&block, shards).unwrap(), &decoded, BlockPart::whole(&decoded));
        }
        let (raw, _) = writer.finish(1_000).unwrap();
        self.store.put(&path, raw.bytes.clone()).await.unwrap();
        let message = v1::Commit {
            bucket_start_s: bucket().as_unix_seconds(),
            shard_count: SHARDS,
            writer: "n1".to_owned(),
            attempt: self.commits,
            rollup: Some(raw.to_segment(&path)),
            raw: Some(raw.to_segment(&path)),
            format: STORE_FORMAT,
            ..v1::Commit::default()
        };
        commit(&self.store, self.commits, &message).await.unwrap();
        self.catalog.refresh(RefreshScope::All).await.unwrap();
        path
    }

    /// Takes steps until nothing is due. Returns the delays that were asked for, without waiting for them.
    pub(crate) async fn run(&self, exporter: &mut SegmentExporter) -> Vec<Duration> {
        let mut delays = Vec::new();
        exporter.update(&self.catalog.current(), &Arc::default(), &|_| true);
        for _ in 0..1_000 {
            match exporter.step().await {
                Step::Continue => {}
                Step::Idle => return delays,
                Step::Wait(delay) => delays.push(delay),
            }
        }
        panic!("it does not end: {delays:?}");
    }
}

pub(crate) struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> EventTime {
        EventTime::parse_rfc3339("2026-11-22T10:12:00Z").unwrap()
    }
}

/// Numbers that an observer received: accepted, refused and expired.
#[derive(Debug, Default)]
pub(crate) struct Counts(Mutex<(u64, u64, u64)>);

impl Counts {
    pub(crate) fn get(&self) -> (u64, u64, u64) {
        *self.0.lock()
    }
}

impl Observer for Counts {
    fn delivered(&self, events: u64) {
        self.0.lock().0 += events;
    }
    fn refused(&self, events: u64) {
        self.0.lock().1 += events;
    }
    fn expired(&self, segments: u64) {
        self.0.lock().2 += segments;
    }
    fn failed(&self, _: &str) {}
    fn waiting(&self, _: usize, _: Option<BucketStart>) {}
}

/// Begins to export, like a node that has just started.
pub(crate) fn begin(archive: &Archive, settings: &str) -> (SegmentExporter, Arc<Counts>) {
    let settings: [DestinationSettings; 1] = [settings.parse().unwrap()];
    let config = DestinationConfig::check_all(&settings, &Schema::default()).unwrap().remove(0);
    let counts = Arc::new(Counts::default());
    let parts = ExporterParts {
        store: archive.store.clone(),
        shards: ShardCount::new(SHARDS).unwrap(),
        clock: Arc::new(FixedClock),
        observer: Arc::clone(&counts) as Arc<dyn Observer>,
        seed: 1,
    };
    (SegmentExporter::new(config, parts), counts)
}

/// Response of a server: status, `Retry-After` and body.
pub(crate) type Response = (u16, Option<&'static str>, String);

pub(crate) struct Request {
    pub(crate) headers: HeaderMap,
    pub(crate) query: String,
    pub(crate) body: Vec<u8>,
}

type Judge = Box<dyn Fn(&Request) -> Response + Send + Sync>;

/// Server that records requests. It gives the scripted responses first, and then those of its own rules.
pub(crate) struct Server {
    pub(crate) address: String,
    pub(crate) requests: Mutex<Vec<(Request, u16)>>,
    script: Mutex<VecDeque<Response>>,
    judge: Judge,
}

impl Server {
    pub(crate) async fn start(script: &[(u16, Option<&'static str>)], judge: Judge) -> Arc<Self> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}/hook", listener.local_addr().unwrap());
        let script = script.iter().map(|&(status, after)| (status, after, "scripted".to_owned())).collect();
        let server =
            Arc::new(Self { address, requests: Mutex::default(), script: Mutex::new(script), judge });
        let state = Arc::clone(&server);
        let app = axum::Router::new().fallback(answer).with_state(state);
        tokio::spawn(async move { axum::serve(listener, app).await });
        server
    }

    /// Returns the bodies of accepted requests.
    pub(crate) fn accepted(&self) -> Vec<Value> {
        let requests = self.requests.lock();
        let accepted = requests.iter().filter(|(_, status)| (200..300).contains(status));
        accepted.map(|(request, _)| serde_json::from_slice(&request.body).unwrap()).collect()
    }
}

async fn answer(
    State(server): State<Arc<Server>>,
    request: axum::extract::Request,
) -> axum::response::Response {
    let (parts, body) = request.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap().to_vec();
    let query = parts.uri.query().unwrap_or_default().to_owned();
    let request = Request { headers: parts.headers, query, body };
    let scripted = server.script.lock().pop_front();
    let (status, after, text) = scripted.unwrap_or_else(|| (server.judge)(&request));
    server.requests.lock().push((request, status));
    if status == 0 {
        // A server that hangs.
        std::future::pending::<()>().await;
    }
    let mut response = axum::http::Response::builder().status(status);
    if let Some(after) = after {
        response = response.header("retry-after", after);
    }
    response.body(text.into()).unwrap()
}

const KEY: [u8; 24] = [7; 24];

/// Judges a webhook as the specification says: it needs an id, a current timestamp and a valid signature.
fn judge_webhook(most_bytes: usize) -> Judge {
    Box::new(move |request| {
        let header = |name: &str| request.headers[name].to_str().unwrap().to_owned();
        let id = header("webhook-id");
        let timestamp = header("webhook-timestamp");
        let mut mac = Hmac::<sha2::Sha256>::new_from_slice(&KEY).unwrap();
        mac.update(format!("{id}.{timestamp}.").as_bytes());
        mac.update(&request.body);
        let signature = format!("v1,{}", BASE64_STANDARD.encode(mac.finalize().into_bytes()));
        let is_now = timestamp == (FixedClock.now().as_unix_ms() / 1000).to_string();
        if signature != header("webhook-signature") || !is_now {
            (401, None, "wrong signature".to_owned())
        } else if request.body.len() > most_bytes {
            (413, None, String::new())
        } else {
            (204, None, String::new())
        }
    })
}

/// Returns the settings of a signed webhook. The secret is in a file of the folder.
fn webhook(server: &Server, folder: &Path, more: &str) -> String {
    let secret = folder.join("secret");
    std::fs::write(&secret, format!("whsec_{}\n", BASE64_STANDARD.encode(KEY))).unwrap();
    format!(
        r#"crm={{kind="webhook", address="{}", secret_file="{}"{more}}}"#,
        server.address,
        secret.display()
    )
}

/// Returns the URLs of all events by their ids. Fails if an id has two of them.
fn urls(bodies: &[Value]) -> BTreeMap<String, String> {
    let mut urls = BTreeMap::new();
    for event in bodies.iter().flat_map(|body| body["data"].as_array().unwrap()) {
        let id = event["id"].as_str().unwrap();
        let url = event["url"].as_str().unwrap();
        let before = urls.insert(id.to_owned(), url.to_owned());
        assert!(before.is_none_or(|before| before == url), "{id}");
    }
    urls
}

#[tokio::test]
async fn a_webhook_gets_every_event_whatever_it_responds_at_first() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(1_500).await;
    archive.commit(20).await;
    let script = [(500, None), (429, Some("120")), (302, None), (503, Some("Sun, 22 Nov 2026 10:13:30 GMT"))];
    let server = Server::start(&script, judge_webhook(100_000)).await;
    let (mut exporter, counts) = begin(&archive, &webhook(&server, folder.path(), ""));
    let delays = archive.run(&mut exporter).await;
    assert_eq!(delays.len(), 4);
    assert_eq!((delays[1], delays[3]), (Duration::from_secs(120), Duration::from_secs(90)));
    let bodies = server.accepted();
    assert_eq!(urls(&bodies).len(), 1_520);
    assert_eq!(counts.get(), (1_520, 0, 0), "each was accepted once");
    assert_eq!(
        (&bodies[0]["type"], &bodies[0]["timestamp"]),
        (&"tidemark.events".into(), &"2026-11-22T10:05:01Z".into())
    );
    let ids: Vec<String> = server.requests.lock()[..5]
        .iter()
        .map(|(request, _)| request.headers["webhook-id"].to_str().unwrap().to_owned())
        .collect();
    assert!(ids.iter().all(|id| *id == ids[0]), "a repetition has the same id: {ids:?}");

    assert!(archive.run(&mut exporter).await.is_empty());
    let (mut restarted, _) = begin(&archive, &webhook(&server, folder.path(), ""));
    assert!(archive.run(&mut restarted).await.is_empty());
    assert_eq!(server.accepted().len(), bodies.len(), "nothing is sent again");
}

#[tokio::test]
async fn a_node_that_takes_over_repeats_events_with_the_same_ids() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(2_500).await;
    let server = Server::start(&[(200, None), (0, None)], judge_webhook(usize::MAX)).await;
    let settings = webhook(&server, folder.path(), "");
    let (mut killed, _) = begin(&archive, &settings);
    let hangs = tokio::time::timeout(Duration::from_millis(500), archive.run(&mut killed)).await;
    assert!(hangs.is_err());
    drop(killed);
    let (mut successor, counts) = begin(&archive, &settings);
    archive.run(&mut successor).await;
    assert_eq!(counts.get().0, 2_500, "no marker said that the first batch was accepted");
    assert_eq!(server.accepted().len(), 4);
    assert_eq!(urls(&server.accepted()).len(), 2_500);
}

#[tokio::test]
async fn a_marked_part_of_a_segment_is_not_repeated() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    let path = archive.commit(2_500).await;
    let Ok(ObjectPath::Raw(segment)) = path.parse() else { panic!("{path}") };
    mark(&archive.store, &"crm".parse().unwrap(), &segment, Some(2_400)).await.unwrap();
    let server = Server::start(&[], judge_webhook(usize::MAX)).await;
    let (mut exporter, counts) = begin(&archive, &webhook(&server, folder.path(), ""));
    archive.run(&mut exporter).await;
    assert_eq!(counts.get(), (100, 0, 0));
}

#[tokio::test]
async fn only_events_that_pass_the_filter_go_out() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(3_000).await;
    let server = Server::start(&[], judge_webhook(usize::MAX)).await;
    let more = r#", filter=["url=/7,/2999", "device=mobile"], mapping={id="id", url="url"}"#;
    let (mut exporter, _) = begin(&archive, &webhook(&server, folder.path(), more));
    archive.run(&mut exporter).await;
    let delivered: Vec<String> = urls(&server.accepted()).into_values().collect();
    assert_eq!(delivered.len(), 2, "{delivered:?}");
    assert_eq!(server.accepted().len(), 1, "in one batch");
}

#[tokio::test]
async fn after_410_a_webhook_gets_nothing_more() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(10).await;
    let server = Server::start(&[(410, None)], judge_webhook(usize::MAX)).await;
    let (mut exporter, _) = begin(&archive, &webhook(&server, folder.path(), ""));
    assert!(archive.run(&mut exporter).await.is_empty());
    archive.commit(10).await;
    assert!(archive.run(&mut exporter).await.is_empty());
    assert_eq!(server.requests.lock().len(), 1);
}

#[tokio::test]
async fn an_event_that_is_too_large_alone_is_refused_and_holds_up_no_other() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(5).await;
    let judge = judge_webhook(usize::MAX);
    let has_3 = |request: &Request| String::from_utf8_lossy(&request.body).contains("\"/3\"");
    let judge =
        move |request: &Request| if has_3(request) { (413, None, String::new()) } else { judge(request) };
    let server = Server::start(&[], Box::new(judge)).await;
    let (mut exporter, counts) = begin(&archive, &webhook(&server, folder.path(), ""));
    assert!(archive.run(&mut exporter).await.is_empty());
    assert_eq!(counts.get(), (4, 1, 0));
}

#[tokio::test]
async fn the_events_of_a_removed_site_go_nowhere_although_their_batch_has_been_tried() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(10).await;
    let server = Server::start(&[(503, None)], judge_webhook(usize::MAX)).await;
    let (mut exporter, counts) = begin(&archive, &webhook(&server, folder.path(), ""));
    exporter.update(&archive.catalog.current(), &Arc::default(), &|_| true);
    while exporter.step().await == Step::Continue {}

    let removal = v1::OwnerRecord {
        sites: vec!["example.com".to_owned()],
        content: Some(Content::Removal(v1::RemovedSite::default())),
        ..v1::OwnerRecord::default()
    };
    let settings =
        Settings::new(v1::OwnerSettings { number: 1, attempt: 1, records: vec![removal] }).unwrap();
    exporter.update(&archive.catalog.current(), &Arc::new(settings), &|_| true);
    while exporter.step().await != Step::Idle {}
    assert_eq!((server.requests.lock().len(), counts.get()), (1, (0, 0, 0)));
}

#[tokio::test]
async fn a_damaged_segment_does_not_hold_up_the_others() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    let damaged = archive.commit(10).await;
    archive.commit(20).await;
    archive.store.put(&damaged, "no segment".into()).await.unwrap();
    let server = Server::start(&[], judge_webhook(usize::MAX)).await;
    let (mut exporter, counts) = begin(&archive, &webhook(&server, folder.path(), ""));
    exporter.update(&archive.catalog.current(), &Arc::default(), &|_| true);
    assert_eq!(exporter.step().await, Step::Continue);
    assert_eq!(exporter.step().await, Step::Continue);
    assert_eq!(exporter.step().await, Step::Wait(DAMAGED_RETRY));
    assert_eq!(counts.get(), (20, 0, 0));
    // Its events expire without having been exported.
    exporter.update(&History::default(), &Arc::default(), &|_| true);
    assert_eq!(counts.get(), (20, 0, 1));
}

fn files(folder: &Path) -> BTreeMap<String, String> {
    let mut contents = BTreeMap::new();
    for entry in std::fs::read_dir(folder).unwrap().flatten() {
        if entry.path().is_dir() {
            contents.append(&mut files(&entry.path()))
        } else {
            let name = entry.path().display().to_string();
            contents.insert(name, std::fs::read_to_string(entry.path()).unwrap());
        }
    }
    contents
}

#[tokio::test]
async fn files_have_one_line_per_event_and_a_repetition_replaces_them() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(300).await;
    archive.commit(1).await;
    let settings = format!(r#"out={{kind="file", address="{}"}}"#, folder.path().display());
    archive.run(&mut begin(&archive, &settings).0).await;
    let first = files(folder.path());
    let names: Vec<&String> = first.keys().collect();
    assert_eq!(first.len(), 2);
    assert!(names[0].ends_with("/2026-11-22/10-05/n1-0000000000000001-00000000.jsonl"), "{names:?}");
    let lines: Vec<Value> = first
        .values()
        .flat_map(|text| text.lines())
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines.len(), 301);

    // Without its markers, the cursor starts at the beginning.
    for marker in archive.store.list("destinations").await.unwrap() {
        archive.store.delete(&marker.path).await.unwrap();
    }
    let (mut again, counts) = begin(&archive, &settings);
    archive.run(&mut again).await;
    assert_eq!(counts.get().0, 301);
    assert_eq!(files(folder.path()), first);
}

/// Returns the settings of a service with a token, which is in a file of the folder.
fn service(kind: &str, server: &Server, folder: &Path, more: &str) -> String {
    let secret = folder.join("secret");
    std::fs::write(&secret, "token-1\n").unwrap();
    format!(r#"x={{kind="{kind}", address="{}", secret_file="{}"{more}}}"#, server.address, secret.display())
}

/// Judges a batch as Mixpanel does: it refuses more than 2,000 events, and single events with reserved ids.
fn judge_mixpanel(request: &Request) -> Response {
    let credentials = format!("Basic {}", BASE64_STANDARD.encode("token-1:"));
    if request.headers["authorization"] != credentials.as_str() || request.query != "strict=1" {
        return (401, None, r#"{"code":401,"error":"Unauthorized","status":"Unauthorized"}"#.to_owned());
    }
    let events: Vec<Value> = serde_json::from_slice(&request.body).unwrap();
    if events.len() > 2_000 || request.body.len() > 2_097_152 {
        return (413, None, r#"{"code":413,"error":"request exceeds max limit"}"#.to_owned());
    }
    let is_bad = |event: &Value| {
        let properties = &event["properties"];
        let id = properties["$insert_id"].as_str().unwrap();
        assert!(id.len() <= 36 && id.bytes().all(|byte| byte.is_ascii_alphanumeric()), "{id}");
        assert!(properties["time"].is_i64() && event["event"] == "view", "{event}");
        properties["url"] == "/3" || !properties["distinct_id"].is_string()
    };
    let failed: Vec<Value> =
        (0..).zip(&events).filter(|(_, event)| is_bad(event)).map(|(at, _)| at.into()).collect();
    let imported = events.len() - failed.len();
    if failed.is_empty() {
        (200, None, format!(r#"{{"code":200,"num_records_imported":{imported},"status":"OK"}}"#))
    } else {
        let body =
            serde_json::json!({ "code": 400, "num_records_imported": imported, "failed_records": failed });
        (400, None, body.to_string())
    }
}

#[tokio::test]
async fn mixpanel_gets_events_with_their_ids_and_may_refuse_some() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(2_300).await;
    let server = Server::start(&[(429, None), (502, None)], Box::new(judge_mixpanel)).await;
    let (mut exporter, counts) = begin(&archive, &service("mixpanel", &server, folder.path(), ""));
    assert_eq!(archive.run(&mut exporter).await.len(), 2);
    assert_eq!(counts.get(), (2_299, 1, 0));
    let requests = server.requests.lock();
    assert_eq!(requests.iter().map(|(_, status)| *status).collect::<Vec<_>>(), [429, 502, 400, 200]);
    let first: Vec<Value> = serde_json::from_slice(&requests[0].0.body).unwrap();
    assert_eq!(first[0]["properties"]["device"], "mobile");
    assert_eq!(first[0]["properties"]["distinct_id"], "", "visitors stay here unless the mapping names them");
}

#[tokio::test]
async fn a_long_list_of_invalid_events_does_not_stop_the_export_to_mixpanel() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(2_000).await;
    let judge = |request: &Request| {
        let events: Vec<Value> = serde_json::from_slice(&request.body).unwrap();
        let failed = vec!["x".repeat(500); events.len()];
        (400, None, serde_json::json!({ "failed_records": failed, "num_records_imported": 0 }).to_string())
    };
    let server = Server::start(&[], Box::new(judge)).await;
    let (mut exporter, counts) = begin(&archive, &service("mixpanel", &server, folder.path(), ""));
    assert!(archive.run(&mut exporter).await.is_empty());
    assert_eq!(counts.get(), (0, 2_000, 0));
}

#[tokio::test]
async fn datadog_gets_counts_at_the_start_of_their_bucket_and_a_repetition_changes_nothing() {
    let mut archive = Archive::new().await;
    let folder = tempfile::tempdir().unwrap();
    archive.commit(700).await;
    archive.commit(50).await;
    let judge = |request: &Request| {
        if request.headers["dd-api-key"] == "token-1" && request.body.len() <= 512_000 {
            (202, None, r#"{"errors":[]}"#.to_owned())
        } else {
            (403, None, r#"{"errors":["Forbidden"]}"#.to_owned())
        }
    };
    let server = Server::start(&[(500, None)], Box::new(judge)).await;
    let settings = service("datadog", &server, folder.path(), r#", mapping={site="site", type="device"}"#);
    let (mut exporter, counts) = begin(&archive, &settings);
    archive.run(&mut exporter).await;
    assert_eq!(counts.get(), (750, 0, 0));
    for marker in archive.store.list("destinations").await.unwrap() {
        archive.store.delete(&marker.path).await.unwrap();
    }
    archive.run(&mut begin(&archive, &settings).0).await;

    // Datadog keeps the last value of a time and its tags.
    let mut points: BTreeMap<String, u64> = BTreeMap::new();
    for series in server.accepted().iter().flat_map(|body| body["series"].as_array().unwrap()) {
        let identity =
            format!("{} {} {}", series["metric"], series["tags"], series["points"][0]["timestamp"]);
        points.insert(identity, series["points"][0]["value"].as_u64().unwrap());
    }
    let expected = |commit: u64| {
        format!(
            r#""tidemark.events" ["site:example.com","type:mobile","commit:{commit}"] {}"#,
            bucket().as_unix_seconds()
        )
    };
    assert_eq!(points, [(expected(1), 700), (expected(2), 50)].into());
}
