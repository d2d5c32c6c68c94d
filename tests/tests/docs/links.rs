//! Checks links between documents.
//!
//! Each page that code names must exist, too. The tests never open links to other sites.

use super::markdown::Page;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

/// Returns the broken links of `file`, each with its position.
pub(crate) fn broken(repository: &Path, file: &Path) -> Vec<String> {
    let page = Page::of(&fs::read_to_string(file).unwrap());
    let told = file.strip_prefix(repository).unwrap().display().to_string();
    let broken = page.links.iter().filter_map(|link| {
        let why = lost(repository, file, &page, &link.to)?;
        Some(format!("{told}:{}: {}: {why}", link.line, link.to))
    });
    broken.collect()
}

/// Returns the pages and sections that code names, like `docs/edge.md#guarantees`, and that do not exist.
pub(crate) fn missing_pages(repository: &Path, code: &str) -> Vec<String> {
    let words = code.split(|letter: char| !letter.is_ascii_alphanumeric() && !"/.#_-".contains(letter));
    let mut missing = Vec::new();
    for word in words {
        let name = word.trim_start_matches("../").trim_end_matches(['.', '#']);
        let is_page = name.starts_with("docs/") && name.contains(".md");
        if is_page && lost(repository, &repository.join("README.md"), &Page::of(""), name).is_some() {
            missing.push(name.to_owned());
        }
    }
    missing
}

/// Returns the reason why a link is broken; `None` if it is valid or external.
fn lost(repository: &Path, file: &Path, page: &Page, to: &str) -> Option<String> {
    let scheme =
        to.split_once(':').is_some_and(|(scheme, _)| scheme.chars().all(|c| c.is_ascii_alphanumeric()));
    if scheme {
        return None;
    }
    let (path, anchor) = to.split_once('#').map_or((to, None), |(path, anchor)| (path, Some(anchor)));
    let target = match path {
        "" => file.to_owned(),
        path => match resolve(file.parent().unwrap(), path) {
            target if target.starts_with(repository) => target,
            _ => return Some("leads out of the repository".to_owned()),
        },
    };
    if !target.exists() {
        return Some("there is no such file".to_owned());
    }
    let anchor = anchor?;
    let there = match path {
        "" => page.anchors.iter().any(|name| name == anchor),
        _ if target.extension().is_some_and(|extension| extension == "md") => has_anchor(target, anchor),
        _ => false,
    };
    (!there).then(|| "there is no such heading".to_owned())
}

/// Parses each document only once, because a thousand links lead to a hundred of them.
fn has_anchor(document: PathBuf, anchor: &str) -> bool {
    static ANCHORS: Mutex<BTreeMap<PathBuf, Vec<String>>> = Mutex::new(BTreeMap::new());
    let mut by_document = ANCHORS.lock();
    let anchors = by_document
        .entry(document)
        .or_insert_with_key(|document| Page::of(&fs::read_to_string(document).unwrap()).anchors);
    anchors.iter().any(|name| name == anchor)
}

/// Resolves `path` relative to `folder`, without access to the file system.
fn resolve(folder: &Path, path: &str) -> PathBuf {
    let mut target = folder.to_owned();
    for part in Path::new(path).components() {
        match part {
            Component::ParentDir => _ = target.pop(),
            Component::CurDir => {}
            other => target.push(other),
        }
    }
    target
}
