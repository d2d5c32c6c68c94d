//! Generates Rust code from the `.proto` files, without `protoc`.
//!
//! The published descriptor has `string` and `map` fields in `Event`, as users expect. The generated Rust types have `bytes` and
//! repeated pairs instead, which are the same on the wire. Thus an event with invalid UTF-8 is rejected alone and not with its
//! batch, and decoding a row builds no hash map. Servers receive batches whose events are still encoded.

use prost::Message as _;
use prost_types::field_descriptor_proto::Type;
use prost_types::source_code_info::Location;
use prost_types::{DescriptorProto, FileDescriptorSet};
use std::path::Path;
use std::{env, fs, io};

const CODEC: &str = "crate::codec::FastCodec";
/// Folder of the generated servers, in the build's output folder.
const SERVERS: &str = "servers";
const QUERY_TYPES: [&str; 7] = ["Query", "Filter", "RowsOf", "Screen", "AppliedCorrection", "Why", "Culprit"];
const FILES: [&str; 16] = [
    "events.proto",
    "query.proto",
    "plan.proto",
    "partial.proto",
    "history.proto",
    "live.proto",
    "screen.proto",
    "flow.proto",
    "stored_events.proto",
    "services.proto",
    "refused.proto",
    "notes.proto",
    "regions.proto",
    "acceptance.proto",
    "edges.proto",
    "owner.proto",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = FILES.map(|name| format!("proto/tidemark/v1/{name}"));
    let mut descriptors = protox::compile(files, ["proto"])?;
    let out_dir = env::var("OUT_DIR")?;
    fs::write(Path::new(&out_dir).join("descriptors.bin"), descriptors.encode_to_vec())?;

    borrow_event_texts(&mut descriptors).ok_or("no message Event")?;

    let grpc = env::var_os("CARGO_FEATURE_GRPC").is_some();
    let mut config =
        tonic_prost_build::configure().bytes(".").build_client(grpc).build_server(false).codec_path(CODEC);
    for name in QUERY_TYPES {
        let path = format!("tidemark.v1.{name}");
        config = config
            .type_attribute(&path, "#[derive(serde::Serialize, serde::Deserialize)]")
            .type_attribute(&path, "#[serde(rename_all = \"camelCase\", default, deny_unknown_fields)]");
    }
    // The JSON mapping of protobuf also accepts a field's own name.
    for (message, name) in [
        ("Query", "group_by"),
        ("Query", "order_by"),
        ("Query", "week_start"),
        ("Query", "limit_per_site"),
        ("Filter", "not_in"),
        ("Filter", "not_prefix"),
        ("Filter", "not_suffix"),
        ("Filter", "not_contains"),
        ("Filter", "rows_of"),
        ("Filter", "contains_any_case"),
    ] {
        let path = format!("tidemark.v1.{message}.{name}");
        config = config.field_attribute(path, format!("#[serde(alias = \"{name}\")]"));
    }
    config = config
        .field_attribute("tidemark.v1.Why.site", "#[serde(skip_serializing_if = \"String::is_empty\")]");
    config.compile_fds(descriptors.clone())?;
    if grpc {
        compile_servers(descriptors, &Path::new(&out_dir).join(SERVERS))?;
    }
    Ok(())
}

/// Generates the servers separately, because they have other types than clients for `SendRows` and `Subscribe`.
fn compile_servers(descriptors: FileDescriptorSet, out_dir: &Path) -> io::Result<()> {
    fs::create_dir_all(out_dir)?;
    tonic_prost_build::configure()
        .build_client(false)
        .codec_path(CODEC)
        .extern_path(".tidemark.v1", "crate::v1")
        .extern_path(".tidemark.v1.EventBatch", "crate::encoded::EncodedBatch")
        .extern_path(".tidemark.v1.Update", "crate::encoded::EncodedUpdate")
        .out_dir(out_dir)
        .compile_fds(descriptors)
}

/// Changes the texts of `Event` to bytes, and its maps to repeated pairs.
fn borrow_event_texts(descriptors: &mut FileDescriptorSet) -> Option<()> {
    let is_event = |message: &DescriptorProto| message.name() == "Event";
    let file = descriptors.file.iter_mut().find(|file| file.message_type.iter().any(is_event))?;
    let event_index = file.message_type.iter().position(is_event)?;
    let event = &mut file.message_type[event_index];
    let mut new_paths = Vec::new();
    texts_to_bytes(event);
    for (entry_index, entry) in event.nested_type.iter_mut().enumerate() {
        if let Some(options) = &mut entry.options {
            options.map_entry = None;
        }
        texts_to_bytes(entry);
        let path = [4, event_index, 3, entry_index].map(|number| number as i32);
        new_paths.extend((0..entry.field.len()).map(|field| [&path[..], &[2, field as i32]].concat()));
        new_paths.push(path.to_vec());
    }
    // The generator finds the comment of each message by binary search, so pairs need an empty one.
    let comments = file.source_code_info.get_or_insert_default();
    comments.location.extend(new_paths.into_iter().map(|path| Location { path, ..Location::default() }));
    comments.location.sort_by(|a, b| a.path.cmp(&b.path));
    Some(())
}

fn texts_to_bytes(message: &mut DescriptorProto) {
    for field in &mut message.field {
        if field.r#type() == Type::String {
            field.set_type(Type::Bytes);
        }
    }
}
