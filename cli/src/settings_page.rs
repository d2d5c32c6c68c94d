//! Test of `docs/settings.md`, which lists all commands with their options.
//!
//! To write the page, run `TIDEMARK_WRITE=1 cargo test -p tidemark --lib settings_page`.

use crate::command_line::{self, SERVER_COMMANDS, VALUE_SYNTAX};
use clap::{Arg, Command};
use std::fmt::Write as _;
use std::path::Path;

const INTRODUCTION: &str = "\
# Commands and settings

After this page you know every command, its flags and their defaults. `tidemark COMMAND --help` explains each flag in detail.

<!-- Made by `TIDEMARK_WRITE=1 cargo test -p tidemark --lib settings_page` from the command line's definition. Do not edit. -->

* **Settings**: every flag of `serve`, `node`, `coordinator`, `edge` and `demo` is also an environment variable, and a key of the `--config` file (TOML). The key
  is the flag with underscores: `--accept-late 2h`, `TIDEMARK_ACCEPT_LATE=2h` and `accept_late = \"2h\"` are the same.
* **Priority**: a flag overrides the environment, which overrides the file, which overrides the default.
* `rebuild`, `verify`, `retain`, `forget`, `segments`, `tables`, `backup`, `restore`, `move` and `owner` accept a node's file and environment
  variables, and ignore settings that they do not need.
";

#[derive(Clone, Debug, PartialEq, Eq)]
struct OptionRow {
    flag: String,
    default: String,
    variable: String,
    help: String,
}

impl OptionRow {
    fn of(arg: &Arg) -> Self {
        let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        let (help, default) = match help.strip_suffix(']').and_then(|help| help.split_once(" [default: ")) {
            Some((help, default)) => (help.to_owned(), cell(default)),
            None => (help, default_of(arg)),
        };
        let variable = arg.get_env().map(|name| code(&name.to_string_lossy())).unwrap_or_default();
        Self { flag: code(&flag_of(arg)), default, variable, help: cell(&help) }
    }
}

fn default_of(arg: &Arg) -> String {
    let values: Vec<_> = arg.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    match values.join(",").as_str() {
        "" | "false" => String::new(),
        text => code(text),
    }
}

/// Returns the flag with the name of its value, or the name of a positional argument.
fn flag_of(arg: &Arg) -> String {
    let value =
        arg.get_value_names().into_iter().flatten().next().map(ToString::to_string).unwrap_or_default();
    let Some(long) = arg.get_long() else { return value };
    match arg.get_num_args().map(|count| count.min_values()) {
        _ if !arg.get_action().takes_values() || arg.is_require_equals_set() => format!("--{long}"),
        Some(0) => format!("--{long} [{value}]"),
        _ => format!("--{long} {value}"),
    }
}

fn code(text: &str) -> String {
    format!("`{}`", text.replace('|', "\\|"))
}

fn cell(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(at, part)| {
        let part = part.replace('|', "\\|");
        // Every second part is code.
        if at % 2 == 1 { part } else { part.replace('*', "\\*").replace('<', "&lt;") }
    });
    parts.collect::<Vec<_>>().join("`")
}

/// Returns all commands by name, with those that a command contains.
fn commands(command: &Command, prefix: &str) -> Vec<(String, Command)> {
    let one = |command: &Command| {
        let name = format!("{prefix}{}", command.get_name());
        let inner = commands(command, &format!("{name} "));
        if inner.is_empty() { vec![(name, command.clone())] } else { inner }
    };
    command.get_subcommands().flat_map(one).collect()
}

/// Returns all options in order of their first command, with the names of all commands that have them.
fn options(commands: &[(String, Command)]) -> Vec<(OptionRow, Vec<&str>)> {
    let mut rows: Vec<(OptionRow, Vec<&str>)> = Vec::new();
    for (name, command) in commands {
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            let row = OptionRow::of(arg);
            match rows.iter_mut().find(|(other, _)| *other == row) {
                Some((_, names)) => names.push(name),
                None => rows.push((row, vec![name])),
            }
        }
    }
    rows
}

fn table(page: &mut String, title: &str, rows: &[(OptionRow, Vec<&str>)], is_shared: bool) {
    if rows.is_empty() {
        return;
    }
    let (head, rule) = if is_shared { (" commands |", " --- |") } else { ("", "") };
    _ = write!(
        page,
        "\n## {title}\n\n| flag | default | variable | meaning |{head}\n| --- | --- | --- | --- |{rule}\n"
    );
    for (OptionRow { flag, default, variable, help }, names) in rows {
        let names = if is_shared { format!(" {} |", names.join(", ")) } else { String::new() };
        _ = writeln!(page, "| {flag} | {default} | {variable} | {help} |{names}");
    }
}

/// Breaks a text into lines of at most `width` bytes. `first` opens the first line, and `rest` the others.
pub(crate) fn wrap(text: &str, first: &str, rest: &str, width: usize) -> String {
    let mut lines = vec![first.to_owned()];
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < width => _ = write!(line, " {word}"),
            _ => lines.push(format!("{rest} {word}")),
        }
    }
    lines.join("\n")
}

fn page() -> String {
    let commands = commands(&command_line::command(), "");
    let mut page = format!(
        "{INTRODUCTION}{}\n\n## Commands\n\n| command | purpose |\n| --- | --- |\n",
        wrap(&format!("**Values**: {VALUE_SYNTAX}"), "*", " ", 150)
    );
    for (name, command) in &commands {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        _ = writeln!(page, "| `{name}` | {} |", cell(&about));
    }
    let (own, shared): (Vec<_>, Vec<_>) =
        options(&commands).into_iter().partition(|(_, names)| names.len() == 1);
    let is_setting =
        |(_, names): &(OptionRow, Vec<&str>)| names.iter().any(|name| SERVER_COMMANDS.contains(name));
    let (settings, others): (Vec<_>, Vec<_>) = shared.into_iter().partition(is_setting);
    table(&mut page, "Shared settings", &settings, true);
    table(&mut page, "Shared options", &others, true);
    for (name, _) in &commands {
        let rows: Vec<_> = own.iter().filter(|(_, names)| names[0] == name).cloned().collect();
        table(&mut page, &format!("`{name}`"), &rows, false);
    }
    page
}

/// Compares a file of the repository with its generated text. With `TIDEMARK_WRITE`, writes the file instead.
pub(crate) fn check_or_write(name: &str, expected: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    if std::env::var_os("TIDEMARK_WRITE").is_some() {
        std::fs::write(&path, expected).unwrap();
        return;
    }
    let actual = std::fs::read_to_string(&path).unwrap_or_default();
    let differs =
        actual.lines().zip(expected.lines()).position(|(actual_line, expected)| actual_line != expected);
    let line = differs.unwrap_or_else(|| actual.lines().count().min(expected.lines().count())) + 1;
    assert!(
        actual == expected,
        "{name} differs from the command line, from line {line} on. To write it again:\n\
         TIDEMARK_WRITE=1 cargo test -p tidemark --lib settings"
    );
}

#[test]
fn the_page_of_settings_matches_the_command_line() {
    check_or_write("docs/settings.md", &page());
}

#[test]
fn the_first_line_of_each_help_is_short() {
    for (name, command) in commands(&command_line::command(), "") {
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
            let text = help.split(" [default: ").next().unwrap_or_default();
            assert!(text.chars().count() <= 95, "{name} {}: {text}", arg.get_id());
        }
    }
}
