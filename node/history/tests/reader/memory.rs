//! Memory cache.

use super::segments::{all, config, keep_all, large, of_site, path, reader_of, small, store_of};
use std::sync::Arc;
use tidemark_history::reader::{Reader, ReaderConfig, ScanRequest};
use tidemark_history::store::Operation;

#[tokio::test]
async fn memory_holds_no_more_than_it_may_and_what_was_used_last() {
    let segments: Vec<_> = (0..40).map(|n| small(&path(n))).collect();
    let (_, store) = store_of(&segments.iter().collect::<Vec<_>>()).await;
    let keep = keep_all(segments[0].shards);
    let alone = reader_of(&store, &segments[0]).await;
    alone.frames(&segments[0].segment, &all(), &keep).await.unwrap();
    let memory_bytes = alone.usage().memory_bytes * 10;

    let config = ReaderConfig { memory_bytes, ..config(segments[0].shards) };
    let reader = Reader::open(store, config).await;
    for made in &segments {
        let came = reader.frames(&made.segment, &all(), &keep).await.unwrap();
        assert_eq!(came.iter().map(|bucket| bucket.row_count()).sum::<usize>(), 100);
        assert!(reader.usage().memory_bytes <= memory_bytes);
    }
    assert!(reader.usage().memory_bytes > memory_bytes / 2);
    let before = reader.usage();
    for made in &segments[35..] {
        reader.frames(&made.segment, &all(), &keep).await.unwrap();
    }
    assert_eq!((reader.usage().hits, reader.usage().fetches), (before.hits + 5, before.fetches));
    reader.frames(&segments[0].segment, &all(), &keep).await.unwrap();
    assert_eq!(reader.usage().misses, before.misses + 1);
}

#[tokio::test]
async fn frames_that_are_too_large_are_not_cached_and_evict_nothing() {
    let big = large(&path(1), 5_000);
    let little = small(&path(2));
    let (_, store) = store_of(&[&big, &little]).await;
    let keep = keep_all(big.shards);
    let config = ReaderConfig { memory_bytes: 1 << 20, ..config(big.shards) };
    let reader = Reader::open(store, config).await;
    reader.frames(&little.segment, &of_site("site1.com"), &keep).await.unwrap();
    for _ in 0..2 {
        reader.frames(&big.segment, &all(), &keep).await.unwrap();
        reader.frames(&little.segment, &of_site("site1.com"), &keep).await.unwrap();
    }
    assert_eq!((reader.usage().misses, reader.usage().hits), (3, 2));
}

#[tokio::test]
async fn a_cached_read_returns_the_same_allocation() {
    let made = small(&path(1));
    let (faulty, store) = store_of(&[&made]).await;
    let reader = reader_of(&store, &made).await;
    let keep = keep_all(made.shards);
    let first = reader.frames(&made.segment, &all(), &keep).await.unwrap();
    let second = reader.frames(&made.segment, &all(), &keep).await.unwrap();
    assert!(first.iter().zip(&second).all(|(a, b)| Arc::ptr_eq(a, b)) && first.len() == second.len());
    assert_eq!(faulty.calls(Operation::Get), 1);
}

#[tokio::test]
async fn frames_without_urls_take_little_memory() {
    let made = large(&path(1), 5_000);
    let (_, store) = store_of(&[&made]).await;
    let keep = keep_all(made.shards);
    let mut bytes = Vec::new();
    for with_urls in [true, false] {
        let reader = reader_of(&store, &made).await;
        let measures = all().measures[..1].to_vec();
        let want = ScanRequest { dimensions: Vec::new(), measures, with_urls, ..all() };
        reader.frames(&made.segment, &want, &keep).await.unwrap();
        bytes.push(reader.usage().memory_bytes);
    }
    assert!(bytes[1] * 10 < bytes[0], "{bytes:?}");
}

#[tokio::test]
async fn long_lists_of_urls_take_no_room_in_the_cache_and_differ_by_one_url() {
    let made = small(&path(1));
    let (_, store) = store_of(&[&made]).await;
    let reader = reader_of(&store, &made).await;
    let keep = keep_all(made.shards);
    reader.frames(&made.segment, &all(), &keep).await.unwrap();
    let before = reader.usage();
    for count in [10_000, 10_001, 10_000] {
        let request =
            ScanRequest { urls: Some((0..count).map(|n| format!("/absent/{n}")).collect()), ..all() };
        reader.frames(&made.segment, &request, &keep).await.unwrap();
    }
    let after = reader.usage();
    assert_eq!((after.misses - before.misses, after.hits - before.hits), (2, 1));
    assert!(after.memory_bytes - before.memory_bytes < 100_000, "{after:?}");
}
