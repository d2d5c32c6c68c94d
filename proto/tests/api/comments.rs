//! Comments of the declarations in `.proto` files.

use prost_types::FileDescriptorProto;
use std::collections::BTreeMap;

/// Field numbers in `descriptor.proto`. The path to a declaration consists of these and of positions.
pub(crate) const MESSAGE: i32 = 4;
pub(crate) const ENUM: i32 = 5;
pub(crate) const SERVICE: i32 = 6;
/// Field of a message, value of an enum, or method of a service.
pub(crate) const FIELD: i32 = 2;
const SYNTAX: i32 = 12;

/// Comments of a file, by the path of the declaration that follows.
pub(crate) struct Comments(BTreeMap<Vec<i32>, String>);

impl Comments {
    pub(crate) fn of(file: &FileDescriptorProto) -> Self {
        let locations = file.source_code_info.iter().flat_map(|info| &info.location);
        let texts = locations.filter_map(|at| Some((at.path.clone(), at.leading_comments.clone()?)));
        Self(texts.map(|(path, text)| (path, tidy(&text))).collect())
    }

    /// Comment of the declaration at `path`, or "".
    pub(crate) fn at(&self, path: &[i32]) -> &str {
        self.0.get(path).map_or("", String::as_str)
    }

    /// Comment at the start of the file.
    pub(crate) fn file(&self) -> &str {
        self.at(&[SYNTAX])
    }
}

/// Joins the lines of a comment.
fn tidy(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
