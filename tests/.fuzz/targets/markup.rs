//! Markup of a page, as the tracker sends it to an edge.
#![no_main]

use libfuzzer_sys::fuzz_target;
// Links the allocator with its limit.
use tidemark_fuzz as _;

fuzz_target!(|input: &[u8]| {
    tidemark_edge::fuzzing::markup(&String::from_utf8_lossy(input));
});
