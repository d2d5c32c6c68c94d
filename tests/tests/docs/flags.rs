//! Checks the program's commands and flags in documents.

use super::markdown::Page;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::LazyLock;
use tidemark_tests::clusters::processes::program;

/// Flags of cargo and of developer tools, which documents mention without their command.
const OTHERS: [&str; 4] = ["--bench", "--build-arg", "--test", "--jobs"];

/// Commands of the built program. Reading them takes a process for each, so tests share them.
pub(crate) static PROGRAM: LazyLock<Program> = LazyLock::new(Program::ask);

/// Flags of each command, by its words: `token make`.
pub(crate) struct Program(BTreeMap<String, BTreeSet<String>>);

impl Program {
    /// Reads the commands and flags from the program's help.
    fn ask() -> Self {
        let mut commands = BTreeMap::new();
        let mut next = vec![Vec::new()];
        while let Some(words) = next.pop() {
            let help = help(&words);
            // Commands are the indented words before the options. Arguments start with a bracket.
            let (listed, _) = help.split_once("\nOptions:\n").unwrap();
            let named = listed.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
            let named = named.filter(|name| name.starts_with(char::is_lowercase) && *name != "help");
            next.extend(named.map(|name| [&words[..], &[name.to_owned()]].concat()));
            commands.insert(words.join(" "), flags(&help).collect());
        }
        Self(commands)
    }

    /// Returns the unknown commands and flags of a document, with their lines.
    pub(crate) fn wrong(&self, page: &Page) -> Vec<(usize, String)> {
        let blocks = page.blocks.iter().filter(|block| block.is_commands()).flat_map(|block| {
            let commands = block.commands();
            commands.lines().map(|line| (block.line, line.to_owned())).collect::<Vec<_>>()
        });
        let spans = page.spans.iter().map(|span| (span.line, span.text.clone()));
        blocks.chain(spans).filter_map(|(line, text)| Some((line, self.wrong_in(&text)?))).collect()
    }

    /// Returns the first unknown part of a command, or of a flag on its own.
    fn wrong_in(&self, text: &str) -> Option<String> {
        let text = text.split("  #").next().unwrap_or_default();
        // For these programs, `tidemark` is only an argument.
        if matches!(text.split_whitespace().next(), Some("kubectl" | "docker" | "edge/e2e/real/run")) {
            return None;
        }
        let mut words = text.split_whitespace().skip_while(|word| !is_program(word));
        if words.next().is_none() {
            // A flag on its own may belong to any command.
            let flag = flags(text)
                .next()
                .filter(|flag| text.starts_with("--") && !OTHERS.contains(&flag.as_str()))?;
            return (!self.0.values().any(|known| known.contains(&flag)))
                .then(|| format!("no command has {flag}"));
        }
        let words: Vec<&str> = words.collect();
        let mut command = String::new();
        for word in words.iter().take_while(|word| is_command_name(word)) {
            let longer = format!("{command} {word}").trim().to_owned();
            if self.0.contains_key(&longer) {
                command = longer;
            } else if command.is_empty() {
                return Some(format!("there is no command {word}"));
            } else {
                break;
            }
        }
        let known = &self.0[&command];
        let unknown = flags(&words.join(" ")).find(|flag| !known.contains(flag))?;
        Some(format!("tidemark {command} has no {unknown}"))
    }
}

/// Returns true if the word is a documented path of the program.
fn is_program(word: &str) -> bool {
    matches!(word, "tidemark" | "target/debug/tidemark" | "target/release/tidemark")
}

/// Returns true for words like `query` and `make-secrets`.
fn is_command_name(word: &str) -> bool {
    !word.starts_with('-') && word.chars().all(|c| c.is_ascii_lowercase() || c == '-')
}

/// Returns the long flags in a text.
fn flags(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|c: char| {
        c.is_whitespace() || matches!(c, '=' | ',' | '[' | ']' | '(' | ')' | '`' | '\'' | '"' | ':' | ';')
    });
    words
        .filter(|word| word.len() > 3 && word.starts_with("--"))
        .map(|word| word.trim_end_matches('.').to_owned())
}

fn help(words: &[String]) -> String {
    let output = Command::new(program()).args(words).arg("--help").output().unwrap();
    assert!(output.status.success(), "tidemark {} --help", words.join(" "));
    String::from_utf8(output.stdout).unwrap()
}
