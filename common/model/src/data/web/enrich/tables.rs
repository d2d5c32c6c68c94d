//! Reads the tables and patterns of this module.

use aho_corasick::{AhoCorasick, AhoCorasickKind};
use regex::bytes::Regex;

/// Table of substrings and names. The first substring that a text contains decides, so specific ones come first.
pub(super) type Patterns = &'static [(&'static str, &'static str)];

/// Search for the substrings of several tables at once.
pub(super) struct Names<const TABLES: usize> {
    /// Table and name of each substring.
    names: Vec<(usize, &'static str)>,
    substrings: AhoCorasick,
}

impl<const TABLES: usize> Names<TABLES> {
    pub(super) fn new(tables: [Patterns; TABLES]) -> Self {
        let mut names = Vec::new();
        for (table, patterns) in tables.iter().enumerate() {
            names.extend(patterns.iter().map(|&(_, name)| (table, name)));
        }
        let substrings = tables.iter().flat_map(|patterns| patterns.iter().map(|(substring, _)| substring));
        match AhoCorasick::builder().kind(Some(AhoCorasickKind::DFA)).build(substrings) {
            Ok(substrings) => Self { names, substrings },
            Err(error) => unreachable!("the tables are constants: {error}"),
        }
    }

    /// Returns the name from each table.
    pub(super) fn find(&self, text: &[u8]) -> [Option<&'static str>; TABLES] {
        let mut first = [usize::MAX; TABLES];
        for hit in self.substrings.find_overlapping_iter(text) {
            let substring = hit.pattern().as_usize();
            let (table, _) = self.names[substring];
            first[table] = first[table].min(substring);
        }
        first.map(|substring| self.names.get(substring).map(|&(_, name)| name))
    }
}

pub(super) fn constant_pattern(pattern: &str) -> Regex {
    match Regex::new(pattern) {
        Ok(regex) => regex,
        Err(error) => unreachable!("the pattern is a constant: {error}"),
    }
}

/// Returns the lines of a table, without comments.
pub(super) fn lines(table: &str) -> impl Iterator<Item = &str> {
    table.lines().filter(|line| !is_comment(line))
}

pub(super) fn is_comment(line: &str) -> bool {
    line.starts_with('#') || line.trim().is_empty()
}
