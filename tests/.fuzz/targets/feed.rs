//! Feeds of a list of most read pages: RSS, Atom and news sitemaps.
#![no_main]

use libfuzzer_sys::fuzz_target;
// Links the allocator with its limit.
use tidemark_fuzz as _;

fuzz_target!(|input: &[u8]| {
    tidemark_alerts::fuzz_feed(input);
});
