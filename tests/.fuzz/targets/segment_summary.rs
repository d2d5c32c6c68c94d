//! Summaries of cold tables: no check and no query panics, hangs or takes much memory.
#![no_main]

use libfuzzer_sys::fuzz_target;
// Links the limit on allocations.
use tidemark_fuzz as _;
use tidemark_history::format::cold::fuzzing::read_summaries;

fuzz_target!(|file: &[u8]| {
    read_summaries(file);
});
