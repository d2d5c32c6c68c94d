//! Answers in Arrow and Parquet: their types, their facts, and that a part of an answer never passes for all of it.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use super::newsroom::{self, YESTERDAY};
use super::notes::listed;
use arrow_array::cast::AsArray as _;
use arrow_array::types::{Float64Type, Int64Type, TimestampMicrosecondType, UInt64Type};
use arrow_array::{Array, RecordBatch};
use arrow_ipc::reader::StreamReader;
use arrow_schema::DataType;
use bytes::Bytes;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::record::Field;
use reqwest::{Method, Response};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, Clock as _, EventTime};
use tidemark_tables::columns_of_raw;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::http::client;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, SITE, Stream, advance, noon, quick};

const FORMATS: [&str; 2] = ["arrow", "parquet"];

/// Content of a file, with values as answers in JSON have them.
#[derive(Debug, Default, PartialEq)]
struct File {
    columns: Vec<String>,
    rows: Vec<Vec<Value>>,
    metadata: BTreeMap<String, String>,
}

impl File {
    fn column(&self, name: &str) -> impl Iterator<Item = &Value> {
        let at = self.columns.iter().position(|column| column == name).unwrap();
        self.rows.iter().map(move |row| &row[at])
    }
}

fn time(microseconds: i64) -> Value {
    json!(EventTime::from_unix_ms(microseconds / 1000).to_string())
}

fn arrow_value(array: &dyn Array, row: usize) -> Value {
    match array.data_type() {
        _ if array.is_null(row) => Value::Null,
        DataType::Utf8 => json!(array.as_string::<i32>().value(row)),
        DataType::Int64 => json!(array.as_primitive::<Int64Type>().value(row)),
        DataType::UInt64 => json!(array.as_primitive::<UInt64Type>().value(row)),
        DataType::Float64 => json!(array.as_primitive::<Float64Type>().value(row)),
        _ => time(array.as_primitive::<TimestampMicrosecondType>().value(row)),
    }
}

fn read_arrow(bytes: &[u8]) -> Option<File> {
    let reader = StreamReader::try_new(bytes, None).ok()?;
    let schema = reader.schema();
    let mut rows = Vec::new();
    for batch in reader {
        let batch: RecordBatch = batch.ok()?;
        for row in 0..batch.num_rows() {
            rows.push(batch.columns().iter().map(|array| arrow_value(array, row)).collect());
        }
    }
    let columns = schema.fields().iter().map(|field| field.name().clone()).collect();
    Some(File { columns, rows, metadata: schema.metadata.clone().into() })
}

fn read_parquet(bytes: Bytes) -> Option<File> {
    let reader = SerializedFileReader::new(bytes).ok()?;
    let footer = reader.metadata().file_metadata();
    let value = |(_, field): (String, Field)| match field {
        Field::Null => Value::Null,
        Field::Str(text) => json!(text),
        Field::Long(number) => json!(number),
        Field::ULong(number) => json!(number),
        Field::Double(number) => json!(number),
        Field::TimestampMicros(microseconds) => time(microseconds),
        other => panic!("{other:?} has an unexpected type"),
    };
    let rows = reader.get_row_iter(None).unwrap();
    let entries = footer.key_value_metadata()?.iter().cloned();
    Some(File {
        columns: footer.schema_descr().columns().iter().map(|column| column.name().to_owned()).collect(),
        rows: rows.map(|row| row.unwrap().into_columns().into_iter().map(value).collect()).collect(),
        metadata: entries.map(|entry| (entry.key, entry.value.unwrap())).collect(),
    })
}

fn read(format: &str, bytes: Bytes) -> Option<File> {
    if format == "arrow" { read_arrow(&bytes) } else { read_parquet(bytes) }
}

fn request(cluster: &Cluster, method: Method, path: &str) -> reqwest::RequestBuilder {
    let address = &cluster.http_address;
    client(address).request(method, format!("http://{address}{path}"))
}

async fn get(cluster: &Cluster, path: &str, format: &str) -> Response {
    request(cluster, Method::GET, &format!("{path}&format={format}")).send().await.unwrap()
}

/// Returns the file of a path, and asserts that its headers have the same facts.
async fn file(cluster: &Cluster, path: &str, format: &str) -> File {
    let response = get(cluster, path, format).await;
    let status = response.status();
    let headers = response.headers().clone();
    let bytes = response.bytes().await.unwrap();
    assert_eq!(status, 200, "{path}: {bytes:?}");
    let file = read(format, bytes).unwrap();
    for fact in ["complete", "truncated", "timezone"] {
        assert_eq!(
            headers[&format!("x-tidemark-{fact}")],
            file.metadata[&format!("tidemark.{fact}")],
            "{path}"
        );
    }
    file
}

/// Returns the status of an error, and its field.
async fn refusal(cluster: &Cluster, path: &str) -> (u16, Value) {
    let (status, body) = cluster.http.get(&format!("{path}&format=parquet")).await;
    (status, serde_json::from_str::<Value>(&body).expect(path)["field"].take())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_formats_have_the_values_of_json() {
    let clock = noon();
    let cluster = Cluster::start(1, 4, clock.clone(), quick).await;
    cluster.until_history_is_read().await;
    let now = clock.now().as_unix_ms();
    let events = json!([
        {"site": SITE, "url": "/=ü", "time": now - 1_000, "visitor": "ann", "dimensions": {"country": "DE", "plan": "gold"},
         "values": {"load_ms": 100, "price": 7}, "properties": {"order": 1}},
        {"site": SITE, "url": "/=ü", "time": now - 2_000, "dimensions": {"country": "DE"}, "values": {"load_ms": 201}},
        {"site": SITE, "url": "/b", "time": now - 900_000},
    ]);
    assert_eq!(cluster.http.post("/v1/events", events.to_string()).await.1["accepted"], 3);
    let measures = "views,visitors,load_ms.mean,load_ms.p95,bounces,views_per_visit";
    let path =
        format!("/v1/query?site={SITE}&granularity=5m&groupBy=url,country&measures={measures}&versus=1d");
    let answer: Value = serde_json::from_str(&cluster.http.get(&path).await.1).unwrap();
    // A group without a value is NULL.
    let rows: Vec<Vec<Value>> =
        serde_json::from_str(&answer["rows"].to_string().replace("\"\"", "null")).unwrap();
    assert!(rows.len() == 2 && rows[1][5] == 150.5 && rows[0][2].is_null(), "{answer}");
    for format in FORMATS {
        let typed = file(&cluster, &path, format).await;
        assert_eq!((&json!(typed.columns), &typed.rows), (&answer["columns"], &rows), "{format}");
        let facts: Value = serde_json::from_str(&typed.metadata["tidemark.facts"]).unwrap();
        assert_eq!((&facts["complete"], &facts["errors"]), (&json!(true), &answer["facts"]["errors"]));
        let empty = file(&cluster, &format!("{path}&filter=url=/none"), format).await;
        assert_eq!((empty.columns, empty.rows.len()), (typed.columns, 0));

        let events = file(&cluster, &format!("/v1/events?site={SITE}"), format).await;
        let stored = columns_of_raw(&Schema::default()).into_iter().map(|column| column.name);
        let mut names: Vec<String> = stored.collect();
        // The position is fixed, for programs that read columns by position.
        names.insert(42, "id".to_owned());
        assert_eq!(events.columns, names);
        let newest = |name: &str| events.column(name).next().unwrap().clone();
        let more = r#"{"dimensions":{"plan":"gold"},"values":{"price":7}}"#;
        let expected = json!([time((now - 1_000) * 1000), "view", "DE", null, 100, more, r#"{"order":1}"#]);
        assert_eq!(
            json!(["time", "kind", "country", "device", "load_ms", "more", "properties"].map(newest)),
            expected
        );
        assert_eq!(events.column("visitor").map(Value::is_u64).collect::<Vec<_>>(), [true, false, false]);
    }

    let post =
        request(&cluster, Method::POST, "/v1/query").header("accept", "application/vnd.apache.arrow.stream");
    let posted = post.body(json!({"site": SITE}).to_string()).send().await.unwrap();
    assert_eq!(read("arrow", posted.bytes().await.unwrap()).unwrap().rows, [[3]]);
    // Engines must find no reason to read a file in ranges.
    for method in [Method::HEAD, Method::GET] {
        let ranged =
            request(&cluster, method, &format!("{path}&format=parquet")).header("range", "bytes=4-7");
        let response = ranged.send().await.unwrap();
        let headers = response.headers();
        assert!(response.status() == 200 && headers["accept-ranges"] == "none", "{response:?}");
        assert!(["content-length", "etag", "last-modified"].iter().all(|name| !headers.contains_key(*name)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_has_every_event_once_or_is_unreadable() {
    let clock = noon();
    let cluster = Cluster::start(2, 8, clock.clone(), quick).await;
    cluster.until_history_is_read().await;
    let mut stream = Stream::connect(&cluster.url(0), 1, &clock).await;
    let ages = [30 * MINUTE, 35 * MINUTE, DAY];
    stream.send(300, &ages).await;
    stream.acknowledged().await;
    cluster.until_committed().await;
    for _ in 0..3 {
        stream.send(3_400, &[Duration::ZERO]).await;
    }
    stream.acknowledged().await;
    // A range that ends now does not include the present moment.
    advance(&clock, Duration::from_secs(1));
    let [recent, _, old] = ages.map(|age| BucketStart::containing(clock.now().minus(age)).as_unix_seconds());

    let path = format!("/v1/events?site={SITE}&from=-10m&buckets={old},{recent},{old}");
    let events = file(&cluster, &path, "arrow").await;
    let visitors: BTreeSet<u64> = events.column("visitor").filter_map(Value::as_u64).collect();
    assert_eq!((events.rows.len(), visitors.len()), (10_400, 10_400));
    let receipts = file(&cluster, "/v1/receipts?site=*&from=-3d", "parquet").await;
    assert_eq!(receipts.column("events_counted").collect::<Vec<_>>(), [100, 100, 100, 10_200]);
    assert_eq!(receipts.column("time").next(), Some(&time(i64::from(old) * 1_000_000)));

    for cut in ["/v1/query?site=*&groupBy=url&limit=5", "/v1/events?site=*&limit=5"] {
        assert_eq!(refusal(&cluster, cut).await, (400, json!("limit")));
        let accepted = file(&cluster, &format!("{cut}&partial=true"), "parquet").await;
        assert_eq!((accepted.rows.len(), &*accepted.metadata["tidemark.truncated"]), (5, "true"));
    }
    for (invalid, field) in [
        ("/v1/events?site=*&buckets=7".to_owned(), "buckets"),
        (format!("/v1/events?site=*&from=-2d&buckets={old}"), "buckets"),
        (format!("/v1/events?site=*&limit=9&buckets={old}"), "buckets"),
        ("/v1/query?site=*&partial=yes".to_owned(), "partial"),
        ("/v1/receipts?site=*&from=-100d".to_owned(), "from"),
        ("/v1/receipts?from=-1d".to_owned(), "site"),
    ] {
        assert_eq!(refusal(&cluster, &invalid).await, (400, json!(field)), "{invalid}");
    }

    // The first page has the open bucket, and the second one needs the lost files.
    std::fs::remove_dir_all(cluster.folder.path().join("history/raw")).unwrap();
    for format in FORMATS {
        let mut response = get(&cluster, &path, format).await;
        assert_eq!(response.status(), 200);
        let mut received = Vec::new();
        while let Ok(chunk) = response.chunk().await {
            received.extend(chunk.expect("the response is aborted"));
        }
        assert!(read(format, received.into()).is_none(), "{format}");
    }
    let damaged = "/v1/events?site=*&to=-10m";
    assert_eq!(refusal(&cluster, damaged).await.0, 503);
    let accepted = file(&cluster, &format!("{damaged}&partial=true"), "arrow").await;
    assert_eq!(accepted.metadata["tidemark.complete"], "false");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_shards_are_an_error_unless_the_caller_accepts_them() {
    let mut cluster = Cluster::start(1, 4, noon(), |_, _| {}).await;
    cluster.stop_all_nodes().await;
    let check = async |route: &str| {
        let path = format!("/v1/{route}?site={SITE}");
        let accepting = format!("{path}&partial=true");
        let (refused, accepted) =
            tokio::join!(refusal(&cluster, &path), file(&cluster, &accepting, "parquet"));
        assert_eq!((refused.0, &*accepted.metadata["tidemark.complete"]), (503, "false"), "{route}");
    };
    // The error comes after the first search, and does not wait for one per bucket.
    let buckets: Vec<String> = (1..100).map(|at| (at * 600).to_string()).collect();
    let many = format!("/v1/events?site={SITE}&buckets={}", buckets.join(","));
    let early = tokio::time::timeout(WAIT_TIMEOUT, refusal(&cluster, &many));
    let (early, ..) = tokio::join!(early, check("query"), check("events"), check("receipts"));
    assert_eq!(early.unwrap().0, 503);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn facts_goals_and_verdicts_have_the_values_of_json() {
    let cluster = newsroom::start().await;
    for parameters in [
        "groupBy=visit_story.author&filter=goal=Subscriptions&measures=conversions,conversion_rate&versus=7d",
        "filter=goal=Subscriptions&measures=goal.conversions,goal.conversion_rate&versus=usual",
        "groupBy=url,url.title&filter=kind=view&versus=usual",
        "measures=visitors,views/visitors,load_ms.p95,load_ms.mean,load_ms.max,load_ms.count&versus=usual",
        "granularity=1h&versus=usual:sum",
        "measures=url.count,views/url.count",
    ] {
        let path = format!("/v1/query?{YESTERDAY}&{parameters}");
        let answer = listed(&cluster, &path).await;
        assert!(answer["rows"][0].is_array(), "{parameters}: {answer}");
        for format in FORMATS {
            let file = file(&cluster, &path, format).await;
            // The parser of JSON may change the last bit of a fraction, so both sides pass through it.
            let rows: Value = serde_json::from_str(&json!(file.rows).to_string()).unwrap();
            assert_eq!(
                json!([file.columns, rows]),
                json!([answer["columns"], answer["rows"]]),
                "{parameters}"
            );
        }
    }
}
