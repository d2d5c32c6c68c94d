//! Checks links between documents.
//!
//! Owns: checking that the target of a relative link exists within the repository, and is not the stub of a page that has moved.
//! Does not own: links to other sites, which tests never open.

use super::markdown::Page;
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

/// Returns true if the file only links to the new place of a page. Stubs keep links from outside working.
pub(crate) fn is_stub(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "md")
        && fs::read_to_string(file).is_ok_and(|text| text.starts_with("Moved to "))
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
    if is_stub(&target) {
        return Some("the page has moved".to_owned());
    }
    let anchor = anchor?;
    let there = match path {
        "" => page.anchors.iter().any(|name| name == anchor),
        _ if target.extension().is_some_and(|extension| extension == "md") => {
            Page::of(&fs::read_to_string(&target).unwrap()).anchors.iter().any(|name| name == anchor)
        }
        _ => false,
    };
    (!there).then(|| "there is no such heading".to_owned())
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
