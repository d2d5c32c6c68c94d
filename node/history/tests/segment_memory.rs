//! The memory overhead of writing a raw segment does not depend on its size.
//!
//! This test is a separate program, because it replaces the allocator.
#![allow(
    missing_docs,
    unsafe_code,
    clippy::unwrap_used,
    reason = "an allocator cannot be written without; what cannot be here is a failed test"
)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::Arc;
use tidemark_history::legacy::raw_v2::RawWriter;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_proto::v1;

struct Counting;

thread_local! {
    /// Bytes in use by this thread, and their maximum.
    static USE: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
}

fn count(bytes: isize) {
    // A thread that is exiting has no counter, and no test reads it.
    _ = USE.try_with(|of| {
        let (used, most) = of.get();
        of.set((used + bytes, most.max(used + bytes)));
    });
}

// SAFETY: every call is forwarded unchanged to the system allocator. The counter allocates nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        // SAFETY: the caller upholds the contract.
        unsafe { System.alloc(layout) }
    }
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        // SAFETY: the caller upholds the contract.
        unsafe { System.dealloc(pointer, layout) }
    }
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count(new_size as isize - layout.size() as isize);
        // SAFETY: the caller upholds the contract.
        unsafe { System.realloc(pointer, layout, new_size) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Number of events in a row group, and in a block.
const GROUP_EVENTS: u64 = 131_072;
const BLOCK_EVENTS: u64 = 1_024;

/// Returns the maximum memory in use while blocks are written one by one.
fn most_bytes(groups: u64) -> isize {
    let event = |at: u64| v1::Event {
        site: "a.example".into(),
        url: "/".into(),
        visitor_hash: at + 1,
        ..v1::Event::default()
    };
    let keep_params = KeepParams::default();
    let times = TimeRules::default();
    let shards = ShardCount::new(1).unwrap();
    let rules = SplitRules { schema: None, keep_params: &keep_params, times, shards };
    let now = EventTime::from_unix_ms(1_795_000_200_000);
    // All blocks are equal but for their numbers, so they take little space after compression.
    let events = (0..BLOCK_EVENTS).map(event).collect();
    let batch =
        v1::EventBatch { producer: vec![1; 16].into(), seq: 0, sealed_at_ms: now.as_unix_ms(), events };
    let block = split(&batch, &rules, now).unwrap().blocks.remove(0);
    let before = USE.get().0;
    USE.set((before, before));
    let mut writer = RawWriter::new(&Arc::new(Schema::default()), shards).unwrap();
    let blocks = groups * GROUP_EVENTS / BLOCK_EVENTS;
    for seq in 0..blocks {
        writer.push(&v1::Block { seq, ..block.clone() }).unwrap();
    }
    assert_eq!(writer.finish().unwrap().rows, blocks);
    USE.get().1 - before
}

#[test]
fn a_raw_segment_takes_the_events_of_one_row_group_however_many_it_has() {
    let two = most_bytes(2);
    let eight = most_bytes(8);
    let group = (GROUP_EVENTS * size_of::<u64>() as u64) as isize;
    assert!(two > group, "{two}: the counter misses something");
    assert!(eight < two + group, "two row groups took {two} bytes, eight took {eight}");
}
