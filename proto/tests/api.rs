//! Checks that `docs/api.md` matches the `.proto` files.
//!
//! To write the page, run `TIDEMARK_WRITE=1 cargo test -p tidemark-proto --test api`.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a panic fails the test")]

#[path = "api/comments.rs"]
mod comments;
#[path = "api/page.rs"]
mod page;

use prost::Message as _;
use prost_types::FileDescriptorSet;
use std::fs;
use std::path::Path;

fn descriptors() -> FileDescriptorSet {
    FileDescriptorSet::decode(tidemark_proto::DESCRIPTORS).unwrap()
}

#[test]
fn the_api_reference_matches_the_proto_files() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("docs/api.md");
    let made = page::of(&descriptors());
    if std::env::var_os("TIDEMARK_WRITE").is_some() {
        fs::write(&path, &made).unwrap();
        return;
    }
    let current = fs::read_to_string(&path).unwrap_or_default();
    let differs = current.lines().zip(made.lines()).position(|(current, made)| current != made);
    let line = differs.unwrap_or_else(|| current.lines().count().min(made.lines().count())) + 1;
    assert!(
        current == made,
        "docs/api.md differs from the .proto files from line {line} on. To write it again:\n\
         TIDEMARK_WRITE=1 cargo test -p tidemark-proto --test api"
    );
}

#[test]
fn all_calls_and_messages_for_clients_have_comments() {
    let undocumented = page::undocumented(&descriptors());
    assert!(undocumented.is_empty(), "no comment: {}", undocumented.join(", "));
}

#[test]
fn internal_calls_and_fields_are_left_out_with_their_messages() {
    let page = page::of(&descriptors());
    for internal in ["Internal:", "| `Keep` |", "KeepRefusedRequest", "| `is_reduced` |"] {
        assert!(!page.contains(internal), "{internal}");
    }
    // `List` uses `RefusedEvent`, as `Keep` does. `order_hash` follows two internal fields.
    for public in ["| `List` |", "### RefusedEvent\n", "| 17 | `order_hash` | uint64 | Hash of"] {
        assert!(page.contains(public), "{public}");
    }
}

#[test]
fn comments_are_escaped_in_tables() {
    let cell = page::cell("\"*\" for all | `a*b|c`, <x>\nand more");
    assert_eq!(cell, "\"\\*\" for all \\| `a*b\\|c`, &lt;x> and more");
}
