//! Manifests of backups, as they are and with a valid checksum.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::path::{Component, Path};
use tidemark_fuzz as _;
use tidemark_history::transfer::reencode_manifest;
use xxhash_rust::xxh3::xxh3_64;

fn check(bytes: &[u8]) {
    let Some((text, paths)) = reencode_manifest(bytes) else { return };
    // A restore writes to these paths.
    for path in &paths {
        assert!(
            path != "identity"
                && Path::new(path).components().all(|part| matches!(part, Component::Normal(_)))
        );
    }
    assert_eq!(reencode_manifest(text.as_bytes()), Some((text, paths)));
}

// The input is a manifest without its last line.
fuzz_target!(|input: &[u8]| {
    check(input);
    check(&[input, format!("\n{:016x}\n", xxh3_64(input)).as_bytes()].concat());
});
