//! Writes the seeds: small valid inputs, so that the fuzzer starts beyond magic numbers and lengths.
//!
//! The output depends only on the code: running it twice changes nothing.

use bytes::Bytes;
use prost::Message as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
use tidemark_fuzz::counting::{NOW, shards, split_as_node};
use tidemark_fuzz::frames::Frame;
use tidemark_fuzz::pages::Page;
use tidemark_history::format::EncodedSegment;
use tidemark_history::format::cold::fuzzing::{sample_summaries, sample_tables};
use tidemark_history::format::parquet::fuzzing::{ColumnContent, UnpackedPage, pages, read_column};
use tidemark_history::format::rows::{RowGroup, write_row_groups};
use tidemark_history::format::scan::Footer;
use tidemark_history::format::table::{TableWriter, read_table};
use tidemark_journal::fuzzing as journal;
use tidemark_membership::fuzzing::{FuzzedMember, HEAD_BYTES};
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock, ProducerId};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::frames::rows::{FramePart, SegmentRows};
use tidemark_model::data::frames::shard::{Shard, ShardRules};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::access::token::{RANDOM_BYTES, Token};
use v1::event::{DimensionsEntry, ValuesEntry};

const EVENTS: [&str; 6] = [
    r#"[{"site":"a.example","url":"/a","time":"2026-11-18T10:05:00.5Z","kind":"share","visitor":"v","dimensions":{"device":"mobile","country":null},"values":{"load_ms":2.0,"bytes":3e3}},7]"#,
    "{\"site\":\"a.example\",\"url\":\"https://a.example/\\u00e9?utm_source=x#y\"}\r\n\n{\"url\":1}\n{\n",
    "{\n  \"site\": \"a.example\",\n  \"url\": \"/\",\n  \"time\": 0,\n  \"x\": [[{}]]\n}\n",
    r#" [ ] "#,
    r#"[{"time":-1.5e3},{"values":{"bytes":9223372036854775808}},{"dimensions":[]},null,"\ud83d\ude00"]"#,
    r#"[{"site":"a.example","url":"/","kind":"engage","values":{"engaged_ms":15000}},[],{"time":1795000200000}]"#,
];
const POSTS: [&str; 5] = [
    r#"{"site":"a.example","sent":1795000200000,"id":"x1","later":1,"events":[{"kind":"share","url":"/\u00e9","referrer":"https://www.google.com/search?q=x","time":"2026-11-18T10:05:00Z","visitor":"v","userAgent":"Mozilla/5.0 (Linux; Android 10; K) Chrome/122.0.0.0 Mobile Safari/537.36","address":"[2001:db8::1]:443","dimensions":{"section":"news","country":null},"values":{"load_ms":12},"new":{}}]}"#,
    r#"{"site":"a.example","events":[{"url":"/a"},7,{"url":1},{"values":{"x":0.5}},{"time":"noon"},{"url":null}]}"#,
    r#"{"site":"A.Example.","events":[{"url":"https://a.example/p/../a?utm_campaign=spring&utm_medium=letter&x=1#top","values":{"bytes":-1}}]}"#,
    "?site=a.example&url=%2Fa%3Fb&kind=share&d.section=news&v.load_ms=12&x=y",
    "?site=a.example&id=1&referrer=https%3A%2F%2Ft.co%2F&v.load_ms=soon",
];
const QUERIES: [&str; 7] = [
    r#"{"site":"example.com","from":"-24h","granularity":"1h","measures":["views","visitors","load_ms.p95"],"groupBy":["url"],"filters":[{"dimension":"device","in":["mobile","tablet"]}],"orderBy":"views","limit":10,"versus":"7d"}"#,
    r#"{"site":"*","from":"2026-11-18T00:00:00Z","to":"2026-11-19T00:00:00+01:00","group_by":["site","device"],"filters":[{"dimension":"url","prefix":"/a"},{"dimension":"country","not_in":[""]}],"versus":"week"}"#,
    r#"{"site":"a.example","measures":["active"],"to":"now"}"#,
    r#"{"filters":[{},{"equals":1}],"limit":"ten"}"#,
    "?site=a.example&measures=views,visitors&groupBy=url&from=-1h&limit=10&filter=device=mobile,tablet",
    "?site=*&granularity=5m&filter=url^=/news/&filter=device!=tv&filter=campaign=&versus=300s",
    "?site=a%20b&order_by=views&to=1795000200000",
];
const MARKUP: [&str; 3] = [
    r#"{"meta":[["og:title","<em>Ferry</em> &amp; café | A News"],["og:site_name","A News"],["author","By Ann Lee and Bo Chen"],["article:published_time","March 12th, 2024 at 11:15 a.m. ET"],["keywords","a, b"],["html:heading","Ferry"]]}"#,
    r#"{"linked":[{"@graph":[{"@type":"NewsArticle","headline":"Ferry","url":"/a","author":[{"@id":"p"},"{\"name\":[\"Bo Chen\"]}"],"datePublished":"20240312151500"},{"@id":"p","givenName":"Ann","familyName":"Lee"}]}]}"#,
    r#"{"linked":["<![CDATA[{\"@type\":\"Recipe\",\"name\":\"Tea\",}]]>"],"items":[{"articleSection":"News,Local","datePublished":"12.03.2024, 16:15 +01:00"}],"meta":[["parsely-page","{\"tags\":[\"x\"]}"],["data-author","A\u001fB"]]}"#,
];
const FEEDS: [&str; 3] = [
    r#"<?xml version="1.0" encoding="ISO-8859-1"?><rss><channel><item><title><![CDATA[A &amp; B]]></title><link>https://a.example/?p=1&amp;ref=rss</link></item></channel></rss>"#,
    r#"<feed><entry><link rel="alternate" href="https://a.example/tür"/><title type="html">&lt;em>T&#252;r&lt;/em></title></entry></feed>"#,
    r#"<!DOCTYPE u [<!ENTITY e "x">]><urlset><url><loc>/a</loc><n:news><n:title>&e;</n:title></n:news></url></urlset>"#,
];
const MEASURES: [&str; 4] = [
    "views,load_ms.p95,bounce_rate",
    "count(signup|purchase)/visitors, unique(visitor, share)",
    "sum(revenue_cents, purchase),distribution(load_ms, view).mean",
    "active",
];
const CLICK: &str = r#"{"a": "Mozilla\/5.0 (iPad; CPU OS 6_0 like Mac OS X) Safari\/8536.25", "c": "US", "nk": 1, "r": "http:\/\/T.co\/xyz", "u": "http:\/\/www.nasa.gov\/a?b=1&utm_source=x", "t": 1356999059, "cy": "San Angelo", "ll": [ 31.467600, -100.436699 ] }"#;
const LINES: [&str; 3] = [
    r#"2001:db8::1 - frank [12/Mar/2024:10:00:01 -0730] "GET /say/\"hello\"?q=\" HTTP/1.1" 304 -"#,
    r#"h i - [01/Jan/2001:00:00:00 +0000] "x [12/Mar/2024:10:00:01 +0000] "GET http://a/?utm_source=y HTTP/1.0" 200 1 "-" "curl/8" 0.0456 "x""#,
    "\t\r",
];

fn main() -> io::Result<()> {
    texts()?;
    let events = (0..40).map(event).collect::<Vec<_>>();
    let blocks = rows(&events)?;
    commits()?;
    segments(&blocks)?;
    raw()?;
    tables(&blocks)?;
    for (at, file) in sample_summaries().expect("tables").iter().enumerate() {
        write("segment_summary", at, file)?;
    }
    manifests()?;
    files(&blocks)?;
    gossip()
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds")
}

fn write(target: &str, name: impl ToString, seed: &[u8]) -> io::Result<()> {
    let folder = folder().join(target);
    fs::create_dir_all(&folder)?;
    fs::write(folder.join(name.to_string()), seed)
}

fn texts() -> io::Result<()> {
    for (target, texts) in [
        ("events_json", &EVENTS[..]),
        ("edge_post", &POSTS),
        ("query_json", &QUERIES),
        ("markup", &MARKUP),
        ("feed", &FEEDS),
        ("query_measures", &MEASURES),
    ] {
        for (at, text) in texts.iter().enumerate() {
            write(target, at, text.as_bytes())?;
        }
    }
    let sample = fs::read_to_string(folder().join("../../data/sample-combined.log"))?;
    for (at, line) in LINES.into_iter().chain(sample.lines().take(8)).enumerate() {
        write("log_lines", at, format!("\0{line}").as_bytes())?;
    }
    write("log_lines", "click", format!("\x03{CLICK}").as_bytes())?;
    write("log_lines", "heartbeat", b"\x01{\"_heartbeat_\": 1356999060}")?;
    let token = Token::of(&[7; RANDOM_BYTES]);
    write("token", "token", token.text().as_bytes())?;
    write("token", "hash", token.hash().to_hex().as_bytes())?;
    let entry = format!(
        "[[token]]\nid = \"{}\"\nname = \"edge \\\"one\\\"\\n\"\nsites = [\"a.example\", \"*\"]\nscopes = [\"ingest\", \"query\"]\n\
         sha256 = \"{}\"\nmade = \"2026-11-28T10:00:00Z\"\nexpires = \"2027-11-28T10:00:00+01:00\"\n",
        token.id(),
        token.hash().to_hex(),
    );
    write("token", "file", entry.as_bytes())
}

/// Returns an event with every kind of column. Some of the events are invalid.
fn event(at: i64) -> v1::Event {
    let text = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let pick = |choices: &[&str]| text(choices[at as usize % choices.len()]);
    let dimension = |key: &str, value| DimensionsEntry { key: text(key), value };
    let value = |key: &str, value| ValuesEntry { key: text(key), value };
    v1::Event {
        site: pick(&["a.example", "b.example", "A.example"]),
        url: pick(&["/", "/a", "/a/../b", "https://a.example/caf\u{e9}?utm_campaign=spring&x=1#top"]),
        time_ms: NOW.as_unix_ms() - at * 10_000,
        kind: pick(&["", "view", "engage", "share"]),
        visitor: pick(&["", "v1", "v2", "v3", "v4"]),
        visitor_hash: 0x0123_4567_89AB_CDEF ^ at as u64,
        dimensions: vec![
            dimension("device", pick(&["mobile", "desktop", ""])),
            dimension("planet", pick(&["mars"])),
        ],
        values: vec![value("load_ms", at * at * 10), value("bytes", 1 << (at % 42))],
        ..v1::Event::default()
    }
}

fn batch(seq: u64, events: Vec<v1::Event>) -> v1::EventBatch {
    v1::EventBatch { producer: vec![0xAB; 16].into(), seq, sealed_at_ms: NOW.as_unix_ms(), events }
}

/// Writes batches, and returns their blocks for a cluster of one shard.
fn rows(events: &[v1::Event]) -> io::Result<Vec<v1::Block>> {
    let mut blocks = Vec::new();
    for (seq, some) in events.chunks(8).enumerate() {
        let batch = batch(seq as u64 + 1, some.to_vec());
        let split = split_as_node(&batch, shards(1)).expect("a batch that can be split");
        if seq < 3 {
            write("rows", seq, &batch.encode_to_vec())?;
            write("block", seq, &split.blocks[0].encode_to_vec())?;
        }
        blocks.extend(split.blocks);
    }
    for name in ["block-v1.bin", "block-v1-all-names.bin"] {
        let golden = fs::read(folder().join("../../../common/model/tests/golden").join(name))?;
        write("block", name, &golden)?;
    }
    // `arbitrary` decides how bytes become fields. These inputs only have to be long enough.
    for (target, length) in [("rows_made", 300), ("block_columns", 400)] {
        for seed in 1..=3_u32 {
            let bytes = (0..length).map(|at: u32| (at ^ seed).wrapping_mul(2_654_435_761) >> 17);
            let bytes: Vec<u8> = bytes.map(|number| number as u8).collect();
            write(target, seed, &bytes)?;
        }
    }
    Ok(blocks)
}

fn bucket() -> BucketStart {
    BucketStart::containing(NOW)
}

fn segment(path: &str) -> v1::Segment {
    v1::Segment {
        path: path.to_owned(),
        size_bytes: 100,
        rows: 3,
        checksum: 1,
        footer_bytes: 20,
        footer_checksum: 2,
        ..v1::Segment::default()
    }
}

fn commits() -> io::Result<()> {
    let mut blocks = Coverage::default();
    for seq in [1, 2, 3, 9] {
        blocks.insert(ProducerId::from_u128(7), seq);
    }
    let coverage = vec![v1::ShardCoverage { shard: 1, coverage: Some(blocks.to_wire()) }];
    let seconds = bucket().as_unix_seconds();
    let commit = v1::Commit {
        bucket_start_s: seconds,
        shard_count: 4,
        writer: "n1".into(),
        attempt: 7,
        committed_at_ms: NOW.as_unix_ms(),
        rollup: Some(segment("rollup/5m/2026-11-18/10-30/n1-0000000000000007.parquet")),
        raw: Some(segment("raw/2026-11-18/10-30/n1-0000000000000007.parquet")),
        coverage: coverage.clone(),
        sites: vec!["a.example".into()],
        ..v1::Commit::default()
    };
    let start = seconds - seconds % 86_400;
    let replaced =
        v1::ReplacedBucket { bucket_start_s: seconds, through: 2, raw: vec![], committed_at_ms: 0 };
    let day = v1::ReplacedDay {
        day_start_s: start,
        buckets: vec![replaced],
        five_minutes: vec![],
        days: vec![],
        coverage: Some(segment("coverage/2026-11-18/0000000000000007")),
        ..v1::ReplacedDay::default()
    };
    let replacement = v1::Replacement {
        writer: "n1".into(),
        attempt: 7,
        shard_count: 4,
        days: vec![day],
        ..v1::Replacement::default()
    };
    let of_bucket = v1::BucketCoverage { bucket_start_s: seconds, shards: coverage };
    let covered = v1::DayCoverage { buckets: vec![of_bucket] };
    use tidemark_history::format::record::{RecordKind, encode};
    let raw = |record: Bytes| [&[0][..], &record].concat();
    write("commit", "commit-record", &raw(encode(RecordKind::Commit, &commit)))?;
    write("commit", "replacement-record", &raw(encode(RecordKind::Replacement, &replacement)))?;
    write("commit", "commit", &[&[1][..], &commit.encode_to_vec()].concat())?;
    write("commit", "replacement", &[&[2][..], &replacement.encode_to_vec()].concat())?;
    write("commit", "coverage", &[&[3][..], &covered.encode_to_vec()].concat())
}

/// Returns a segment of two row groups.
fn rollup(blocks: &[v1::Block]) -> EncodedSegment {
    let schema = Arc::<Schema>::default();
    let rules = ShardRules { schema: Arc::clone(&schema), shards: shards(1), times: TimeRules::default() };
    let of = |blocks: &[v1::Block]| {
        let id = shards(1).shard(0).expect("a shard");
        let mut shard = Shard::new(id, rules.clone());
        for block in blocks.iter() {
            shard.apply(block).expect("a block that counts");
        }
        let parts: Vec<_> =
            shard.buckets().map(|bucket| FramePart { shard: id, bucket, start: self::bucket() }).collect();
        SegmentRows::of(&schema, &parts)
    };
    let (first, second) = blocks.split_at(blocks.len() / 2);
    let id = [shards(1).shard(0).expect("a shard")];
    let rows = [of(first), of(second)];
    let groups: Vec<_> = rows.iter().map(|rows| RowGroup { shards: &id, rows }).collect();
    write_row_groups(&groups, 300, shards(1)).expect("rows that can be written")
}

fn segments(blocks: &[v1::Block]) -> io::Result<()> {
    let written = rollup(blocks);
    let (columns, footer) = written.bytes.split_at(written.bytes.len() - written.footer_bytes as usize);
    fs::create_dir_all(folder())?;
    fs::write(folder().join("columns.bin"), columns)?;
    let rows = (written.rows as u16).to_le_bytes();
    for asked in [0, 1, 6] {
        write("segment_footer", asked, &[&rows[..], &[asked], footer].concat())?;
    }
    let segment = written.to_segment("rollup/5m/2026-11-18/10-30/n1-1.parquet");
    let footer = Footer::parse(&segment, &written.bytes.slice(columns.len()..)).expect("a footer");
    let mut known: Vec<Vec<u8>> = Vec::new();
    for column in pages(&footer, &written.bytes) {
        known.extend(seeds_of(&column));
    }
    known.sort();
    known.dedup();
    for (at, seed) in known.iter().enumerate() {
        write("segment_column", at, seed)?;
    }
    Ok(())
}

/// Returns a seed for each type as which the column can be read.
fn seeds_of(column: &[UnpackedPage]) -> Vec<Vec<u8>> {
    let mut packed = Vec::new();
    let mut frames = Vec::new();
    for page in column {
        let page = Page {
            is_dictionary: page.is_dictionary,
            encoding: page.encoding,
            len: page.len as u16,
            body: &page.body,
        };
        page.pack(&mut packed);
        page.frame(&mut frames);
    }
    let rows: u32 = column.iter().filter(|page| !page.is_dictionary).map(|page| page.len).sum();
    let all = 0..rows;
    // Two rows from the second row on, and five more after a gap of three.
    let wanted = if rows > 12 { &[1, 1, 3, 2][..] } else { &[0, 0][..] };
    let kinds = [
        (1, false, ColumnContent::Integers(8)),
        (9, true, ColumnContent::Integers(8)),
        (3, false, ColumnContent::Texts),
        (11, true, ColumnContent::Texts),
        (13, true, ColumnContent::Uniques),
        (14, true, ColumnContent::Distributions),
    ];
    let fits = kinds.into_iter().filter(|&(_, nullable, holds)| {
        read_column(packed.clone().into(), 1 << 20, nullable, holds, std::slice::from_ref(&all)).is_some()
    });
    let seed = fits.map(|(tag, ..)| {
        let mut seed = Vec::new();
        Frame { tag, body: wanted }.encode(&mut seed);
        seed.extend(&frames);
        seed
    });
    seed.collect()
}

/// Copies the golden raw segment. The other seeds of its target stay as they are, because nothing writes their format.
fn raw() -> io::Result<()> {
    let golden = fs::read(folder().join("../../../node/history/tests/golden/raw-v1.parquet"))?;
    let segment = fs::read(folder().join("../../../node/history/tests/golden/raw-v1.bin"))?;
    let rows = v1::Segment::decode(&segment[..]).expect("the golden commit").rows as u8;
    write("segment_raw", "golden", &[&[rows][..], &golden].concat())
}

/// Writes a table of the blocks, and its cold tables.
fn tables(blocks: &[v1::Block]) -> io::Result<()> {
    let schema = Schema::new(vec!["device".to_owned()], Schema::default().measures().to_vec());
    let schema = Arc::new(schema.expect("a schema"));
    let mut writer = TableWriter::of_flush(&schema, shards(1), (bucket(), 7), Default::default());
    let mut decoded = DecodedBlock::default();
    for block in &blocks[..2] {
        decoded.read(block, shards(1)).expect("a block");
        writer.push_part(
            BlockId::of(block, shards(1)).expect("a block"),
            &decoded,
            BlockPart::whole(&decoded),
        );
    }
    let (table, _) = writer.finish(100).expect("events that can be written");
    let head = [table.rows as u8, table.table_blocks as u8];
    write(
        "segment_table",
        "table",
        &[&head[..], &table.events_checksum.to_le_bytes(), &table.bytes].concat(),
    )?;
    let stored = read_table(&table.to_segment("table"), &table.bytes).expect("a table");
    for (form, file) in sample_tables(stored, bucket(), shards(1)).expect("cold tables").iter().enumerate() {
        for asked in [0xE0, 0x28, 0xF9, 0x06] {
            write("segment_cold", format!("{form}-{asked:02x}"), &[&[asked][..], file].concat())?;
        }
    }
    Ok(())
}

fn manifests() -> io::Result<()> {
    let head = "tidemark backup 1\n0000000000000007";
    let paths = ["cluster", "commits/2026-11-18/10-30/00000001", "notes/a.example/1", "rules/node-a"];
    let lines: String = paths.iter().map(|path| format!("\n00000000000004d2 18 {path}")).collect();
    write("backup_manifest", "empty", head.as_bytes())?;
    write("backup_manifest", "objects", format!("{head}{lines}").as_bytes())
}

/// Writes journal files as frames.
fn files(blocks: &[v1::Block]) -> io::Result<()> {
    let body = |seq: u64, block: &v1::Block| {
        let id = BlockId {
            producer: ProducerId::from_u128(7),
            shard: ShardCount::DEFAULT.shard(0).expect("a shard"),
            seq,
        };
        let mut record = Vec::new();
        journal::append(&mut record, 1, id, &[bucket()], block);
        record.split_off(16)
    };
    let mut seed = Vec::new();
    Frame { tag: 0, body: &[] }.encode(&mut seed);
    for (seq, block) in blocks.iter().take(3).enumerate() {
        Frame { tag: 1, body: &body(seq as u64, block) }.encode(&mut seed);
    }
    write("journal", "whole", &seed)?;
    Frame { tag: 3, body: &[200, 0] }.encode(&mut seed);
    write("journal", "damaged", &seed)?;
    let mut torn = Vec::new();
    let mut record = journal::header(1, ShardCount::DEFAULT, 9).to_vec();
    journal::append_framed(&mut record, 9, &body(1, &blocks[0]));
    record.pop();
    Frame { tag: 2, body: &record }.encode(&mut torn);
    Frame { tag: 1, body: &body(2, &blocks[1]) }.encode(&mut torn);
    write("journal", "torn", &torn)
}

/// Writes the messages that one member receives from another, from joining to leaving.
fn gossip() -> io::Result<()> {
    let member = |name, port| FuzzedMember::new(name, port).expect("a name");
    let mut a = member("a", 1);
    let mut b = member("b", 2);
    let mut seed = Vec::new();
    for round in 0..12 {
        let step = Duration::from_millis(100);
        a.pass(step);
        b.pass(step);
        Frame { tag: 2, body: &100_u16.to_le_bytes() }.encode(&mut seed);
        if round == 6 {
            a.become_state(false);
            Frame { tag: 3, body: &[0] }.encode(&mut seed);
            b.become_state(true);
        }
        let of_a = a.sends();
        let of_b = b.sends();
        for (_, message) in of_a.iter() {
            let _ = b.sealed(message, a.address());
        }
        for (_, message) in of_b {
            Frame { tag: 0x24, body: &message[HEAD_BYTES..] }.encode(&mut seed);
            a.sealed(&message, b.address());
        }
        if round % 3 == 2 {
            write("gossip", round, &seed)?;
        }
    }
    // All other kinds of messages, with bodies that are nearly valid.
    let mut seed = Vec::new();
    for kind in 2..8_u8 {
        Frame { tag: 0x24, body: &[&[kind, 1, b'a', 9, 0][..], &[10, 0, 0, 1, 2]].concat() }
            .encode(&mut seed);
        Frame { tag: 0x21, body: &[&[7; 8][..], &[kind, 1, b'c', 14, 4], b"test", &[64, 2, 7]].concat() }
            .encode(&mut seed);
    }
    write("gossip", "kinds", &seed)
}
