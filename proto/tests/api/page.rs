//! Generates `docs/api.md` from the `.proto` files.
//!
//! The page has the services for clients, and all messages that they use. A call or field whose comment begins with "Internal:" is left out,
//! and so are the messages that only such calls and fields use.

use crate::comments::{Comments, ENUM, FIELD, MESSAGE, SERVICE};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    MethodDescriptorProto, ServiceDescriptorProto,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

const PACKAGE: &str = ".tidemark.v1.";
/// Services that clients do not use.
const MEMBERS_ONLY: [&str; 6] = ["Acceptance", "Cluster", "Edges", "NoteStore", "Regions", "SettingsStore"];
/// Start of the comment on a call or field that only members of a cluster use.
const INTERNAL: &str = "Internal:";
const INTRODUCTION: &str = "\
# API

<!-- Generated from the comments in proto/proto/tidemark/v1 by `TIDEMARK_WRITE=1 cargo test -p tidemark-proto --test api`. Do not edit. -->

All calls and messages for clients in the gRPC package `tidemark.v1`. Nodes serve `Ingest`, `Admin` and
`RefusedEvents`. Coordinators serve `Analytics`, `Screens`, `Plans` and `RefusedEvents`, also as gRPC-Web and, on the same port, [as JSON](querying.md). All servers have reflection and the standard health service. The [`.proto`
files](../proto/proto/tidemark/v1) also describe the calls between members and the records in the store.

* Sending events, and the remedy for each refusal: [events.md](events.md), [examples](../deploy/examples/README.md).
* Subscriptions: [live answers](live.md). Making blocks: [blocks](blocks.md).
* Ignore unknown calls, fields and values: new ones may be added.
";

enum Declared<'a> {
    Message(&'a DescriptorProto),
    Enum(&'a EnumDescriptorProto),
}

/// Message or enum of a file.
struct Item<'a> {
    file: usize,
    path: Vec<i32>,
    declared: Declared<'a>,
}

struct Service<'a> {
    file: usize,
    index: i32,
    service: &'a ServiceDescriptorProto,
}

struct Page<'a> {
    files: Vec<(&'a FileDescriptorProto, Comments)>,
    /// Messages and enums by name, without the package.
    items: BTreeMap<&'a str, Item<'a>>,
    services: Vec<Service<'a>>,
    /// Names of the messages and enums that services for clients use.
    reached: BTreeSet<&'a str>,
}

pub(crate) fn of(descriptors: &FileDescriptorSet) -> String {
    let page = Page::of(descriptors);
    let mut text = INTRODUCTION.to_owned();
    text.push_str("\n## Services\n");
    for service in page.client_services() {
        page.service(&mut text, service);
    }
    page.messages(&mut text);
    text
}

/// Returns the calls, messages and enums for clients that have no comment.
pub(crate) fn undocumented(descriptors: &FileDescriptorSet) -> Vec<String> {
    let page = Page::of(descriptors);
    let mut undocumented = Vec::new();
    for Service { file, index, service } in &page.services {
        for (method, path) in methods(*index, service) {
            if page.files[*file].1.at(&path).is_empty() {
                undocumented.push(format!("{}.{}", service.name(), method.name()));
            }
        }
    }
    let items = page.items.iter().filter(|(name, item)| {
        page.reached.contains(*name) && !is_empty(item) && page.files[item.file].1.at(&item.path).is_empty()
    });
    undocumented.extend(items.map(|(name, _)| (*name).to_owned()));
    undocumented
}

pub(crate) fn cell(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(at, part)| {
        let part = part.replace('|', "\\|").replace('\n', " ");
        // Every second part is code, which needs no escape.
        if at % 2 == 1 { part } else { part.replace('*', "\\*").replace('<', "&lt;") }
    });
    parts.collect::<Vec<_>>().join("`")
}

fn is_empty(item: &Item<'_>) -> bool {
    matches!(item.declared, Declared::Message(message) if message.field.is_empty())
}

fn methods(
    index: i32,
    service: &ServiceDescriptorProto,
) -> impl Iterator<Item = (&MethodDescriptorProto, Vec<i32>)> {
    service.method.iter().zip(0..).map(move |(method, at)| (method, vec![SERVICE, index, FIELD, at]))
}

/// Returns the calls of a service that are not internal, each with its comment.
fn client_methods<'a, 'c>(
    service: &Service<'a>,
    comments: &'c Comments,
) -> Vec<(&'a MethodDescriptorProto, &'c str)> {
    methods(service.index, service.service)
        .map(|(method, path)| (method, comments.at(&path)))
        .filter(|(_, comment)| !comment.starts_with(INTERNAL))
        .collect()
}

/// Returns the fields of the message at `path` that are not internal, each with its comment.
fn client_fields<'a, 'c>(
    message: &'a DescriptorProto,
    path: &[i32],
    comments: &'c Comments,
) -> Vec<(&'a FieldDescriptorProto, &'c str)> {
    let mut fields = Vec::new();
    for (field, index) in message.field.iter().zip(0..) {
        let comment = comments.at(&[path, &[FIELD, index]].concat());
        if !comment.starts_with(INTERNAL) {
            fields.push((field, comment));
        }
    }
    fields
}

fn short(name: &str) -> &str {
    name.strip_prefix(PACKAGE).unwrap_or(name)
}

impl<'a> Page<'a> {
    fn of(descriptors: &'a FileDescriptorSet) -> Self {
        let files: Vec<_> = descriptors.file.iter().map(|file| (file, Comments::of(file))).collect();
        let mut items = BTreeMap::new();
        let mut services = Vec::new();
        for (number, (file, _)) in files.iter().enumerate() {
            for (message, index) in file.message_type.iter().zip(0..) {
                let declared = Declared::Message(message);
                items.insert(message.name(), Item { file: number, path: vec![MESSAGE, index], declared });
            }
            for (of, index) in file.enum_type.iter().zip(0..) {
                items.insert(
                    of.name(),
                    Item { file: number, path: vec![ENUM, index], declared: Declared::Enum(of) },
                );
            }
            let found = file.service.iter().zip(0..);
            services.extend(found.map(|(service, index)| Service { file: number, index, service }));
        }
        let mut page = Self { files, items, services, reached: BTreeSet::new() };
        page.reach();
        page
    }

    fn client_services(&self) -> impl Iterator<Item = &Service<'a>> {
        self.services.iter().filter(|of| !MEMBERS_ONLY.contains(&of.service.name()))
    }

    fn reach(&mut self) {
        let mut next: Vec<&'a str> = Vec::new();
        for service in self.client_services() {
            for (method, _) in client_methods(service, &self.files[service.file].1) {
                next.extend([short(method.input_type()), short(method.output_type())]);
            }
        }
        // Not a field of another message, but sent encoded in `Block.columns`.
        next.push("Columns");
        while let Some(name) = next.pop() {
            let Some(item) = self.items.get(name) else { continue };
            if self.reached.insert(name)
                && let Declared::Message(message) = item.declared
            {
                for (field, _) in client_fields(message, &item.path, &self.files[item.file].1) {
                    next.extend(field.type_name.as_deref().map(short));
                }
            }
        }
    }

    fn service(&self, text: &mut String, service: &Service<'_>) {
        let comments = &self.files[service.file].1;
        let about = comments.at(&[SERVICE, service.index]);
        _ = write!(
            text,
            "\n### {}\n\n{about}\n\n| call | request | response | |\n| --- | --- | --- | --- |\n",
            service.service.name()
        );
        for (method, comment) in client_methods(service, comments) {
            let [takes, gives] = [
                (method.input_type(), method.client_streaming()),
                (method.output_type(), method.server_streaming()),
            ]
            .map(|(name, streams)| format!("{}{}", if streams { "stream of " } else { "" }, self.link(name)));
            _ = writeln!(text, "| `{}` | {takes} | {gives} | {} |", method.name(), cell(comment));
        }
    }

    /// Adds the messages and enums for clients, file by file.
    fn messages(&self, text: &mut String) {
        text.push_str("\n## Messages\n");
        for (number, (file, comments)) in self.files.iter().enumerate() {
            let of_file = |item: &&Item<'_>| item.file == number;
            let mut items: Vec<(&str, &Item<'_>)> = self
                .items
                .iter()
                .filter(|(name, item)| of_file(item) && self.reached.contains(*name) && !is_empty(item))
                .map(|(name, item)| (*name, item))
                .collect();
            // In the order of the file: messages, then enums.
            items.sort_by(|(_, a), (_, b)| a.path.cmp(&b.path));
            let name = file.name().rsplit('/').next().unwrap_or_default();
            if !items.is_empty() {
                _ = write!(text, "\n`{name}`: {}\n", comments.file());
            }
            for (name, item) in items {
                _ = write!(text, "\n### {name}\n\n");
                let about = comments.at(&item.path);
                if !about.is_empty() {
                    _ = write!(text, "{about}\n\n");
                }
                match item.declared {
                    Declared::Message(message) => self.message(text, message, item, comments),
                    Declared::Enum(of) => values(text, of, item, comments),
                }
            }
        }
    }

    fn message(&self, text: &mut String, message: &DescriptorProto, item: &Item<'_>, comments: &Comments) {
        text.push_str("| | field | type | |\n| ---: | --- | --- | --- |\n");
        for (field, comment) in client_fields(message, &item.path, comments) {
            let about = cell(comment);
            let one_of = field.oneof_index.filter(|_| !field.proto3_optional());
            let one_of = one_of.and_then(|index| message.oneof_decl.get(index as usize));
            let one_of = one_of.map(|of| format!("(one of `{}`) ", of.name())).unwrap_or_default();
            let kind = self.kind(message, field);
            _ = writeln!(text, "| {} | `{}` | {kind} | {one_of}{about} |", field.number(), field.name());
        }
    }

    fn kind(&self, message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
        let plain = |field: &FieldDescriptorProto| match field.r#type() {
            Type::Message | Type::Enum => self.link(field.type_name()),
            scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
        };
        let entry = message.nested_type.iter().find(|nested| {
            field.type_name().ends_with(&format!(".{}", nested.name()))
                && nested.options.as_ref().is_some_and(prost_types::MessageOptions::map_entry)
        });
        match entry.map(|entry| &entry.field[..]) {
            Some([key, value]) => format!("map of {} to {}", plain(key), plain(value)),
            _ if field.label() == Label::Repeated => format!("repeated {}", plain(field)),
            _ if field.proto3_optional() => format!("optional {}", plain(field)),
            _ => plain(field),
        }
    }

    fn link(&self, name: &str) -> String {
        let name = short(name);
        match self.items.get(name) {
            Some(item) if !is_empty(item) => format!("[{name}](#{})", name.to_lowercase()),
            Some(_) => format!("{name} (empty)"),
            None => name.to_owned(),
        }
    }
}

fn values(text: &mut String, of: &EnumDescriptorProto, item: &Item<'_>, comments: &Comments) {
    text.push_str("| | name | |\n| ---: | --- | --- |\n");
    for (value, at) in of.value.iter().zip(0..) {
        let about = cell(comments.at(&[&item.path[..], &[FIELD, at]].concat()));
        _ = writeln!(text, "| {} | `{}` | {about} |", value.number(), value.name());
    }
}
