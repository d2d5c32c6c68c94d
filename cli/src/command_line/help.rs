//! Layout of the help: the groups of commands, and the options that `-h` shows.

use clap::{Arg, Command};
use std::ffi::OsString;
use std::fmt::Write as _;

/// Headings of the program's help, with their commands. Everyday commands come first.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Run Tidemark", &["demo", "serve", "owner", "node", "coordinator", "edge"]),
    ("See your traffic", &["query", "watch", "events", "check", "receipt", "compare", "alerts", "mcp"]),
    ("Send events", &["import", "consume", "replay", "loadgen"]),
    (
        "Operate a cluster",
        &["status", "doctor", "members", "placement", "drain", "token", "certs", "make-secrets"],
    ),
    (
        "Maintain history",
        &["backup", "restore", "move", "verify", "rebuild", "retain", "forget", "tables", "segments"],
    ),
    ("Get help", &["docs", "completions", "man"]),
];

/// Commands with too many options for two screens, and the flags that their `-h` shows, in this order.
const COMMON_FLAGS: [(&str, &str); 15] = [
    ("serve", "http data public-url store memory-budget mail-server mail-from edge-config config"),
    ("node", "single http listen data store site-timezone id seeds advertise cluster-key tls tokens config"),
    ("coordinator", "seeds http advertise cluster-key tls tokens query-timeout config"),
    ("edge", "sites to listen spool trusted-proxies geo visitor tls tokens ca token-file config"),
    ("query", "site by measure since from to granularity where top all versus json csv at token-file"),
    ("watch", "site by measure since granularity where top versus every json csv at token-file"),
    ("compare", "site from-api api-key-file with from to since import dry-run json csv at token-file"),
    ("import", "site log-format host timezone keep-query skip-old json node token-file"),
    ("replay", "site speed keep-time format log-format json node token-file"),
    ("loadgen", "rate for ramp find-max queries subscribers verify html json node at token-file"),
    ("verify", "site since from to repair json data store config"),
    ("rebuild", "site since from to data store config"),
    ("retain", "delete keep-raw keep-days data store config"),
    ("forget", "site visitor visitor-hash dry-run data store config"),
    ("tables", "tables data store config"),
];

/// Lists the commands by group. clap has only one heading for all commands, so the list becomes part of the template.
pub(super) fn with_groups(program: Command) -> Command {
    let header = program.get_styles().get_header();
    let literal = program.get_styles().get_literal();
    let width = program.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for name in names {
            let about = program.find_subcommand(name).and_then(Command::get_about).unwrap_or_default();
            _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    program.help_template(template)
}

/// Shortens the help of all commands if the arguments ask for `-h`.
///
/// This is not part of the definition, because `--help` and the man pages would lose variables, headings and texts as well.
pub(super) fn for_arguments(program: Command, arguments: &[OsString]) -> Command {
    let first = arguments.iter().find(|argument| *argument == "-h" || *argument == "--help");
    if first.is_some_and(|flag| flag == "-h") { program.mut_subcommands(shorten) } else { program }
}

fn shorten(command: Command) -> Command {
    let command = command.mut_args(|arg| arg.hide_env(true));
    let Some((name, flags)) = COMMON_FLAGS.iter().find(|(name, _)| *name == command.get_name()) else {
        return command;
    };
    let command = command.mut_args(|arg| show_if_common(arg, flags));
    let hidden =
        command.get_arguments().filter(|arg| arg.is_hide_short_help_set() && !arg.is_hide_set()).count();
    let closing =
        closing_with(&command, &format!("`tidemark {name} --help` has details, and {hidden} more options."));
    command.after_help(closing)
}

fn show_if_common(arg: Arg, common_flags: &str) -> Arg {
    let Some(long) = arg.get_long() else { return arg };
    match common_flags.split(' ').position(|flag| flag == long) {
        Some(position) => {
            // A switch like `--single[=<BOOL>]` needs no list of values.
            let is_switch = arg.is_require_equals_set();
            arg.help_heading(None).display_order(position).hide_possible_values(is_switch)
        }
        None => arg.hide_short_help(true),
    }
}

/// Returns the text below the options of a command, with one more paragraph.
pub(super) fn closing_with(command: &Command, paragraph: &str) -> String {
    match command.get_after_help() {
        Some(closing) => format!("{closing}\n\n{paragraph}"),
        None => paragraph.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::command;

    /// Returns the help that these arguments print on a terminal of 80 columns.
    fn help(line: &str) -> String {
        let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let program = for_arguments(command(), &arguments).term_width(80);
        let help = program.try_get_matches_from(arguments).unwrap_err();
        assert_eq!(help.exit_code(), 0, "{help}");
        help.to_string()
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let program = command();
        let mut commands: Vec<&str> = program.get_subcommands().map(Command::get_name).collect();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn the_list_of_commands_fits_into_80_columns() {
        for line in help("tidemark --help").lines() {
            assert!(line.chars().count() <= 80, "{line}");
        }
    }

    #[test]
    fn the_short_help_of_every_command_fits_on_two_screens() {
        for command in command().get_subcommands() {
            let help = help(&format!("tidemark {} -h", command.get_name()));
            assert!(help.lines().count() <= 48, "choose fewer COMMON_FLAGS:\n{help}");
        }
    }

    #[test]
    fn the_short_help_has_common_and_required_flags_and_the_long_help_has_all() {
        let program = command();
        for (name, flags) in COMMON_FLAGS {
            let short = listed_flags(&help(&format!("tidemark {name} -h")));
            assert_eq!(short.join(" "), flags);
            let long = listed_flags(&help(&format!("tidemark {name} --help")));
            for arg in program.find_subcommand(name).unwrap().get_arguments().filter(|arg| !arg.is_hide_set())
            {
                let Some(flag) = arg.get_long().map(str::to_owned) else { continue };
                assert!(long.contains(&flag), "{name} --{flag}");
                assert!(short.contains(&flag) || !arg.is_required_set(), "{name} --{flag}");
            }
        }
    }

    fn listed_flags(help: &str) -> Vec<String> {
        let flags = help.lines().filter_map(|line| line.strip_prefix("      --")?.split([' ', '[']).next());
        flags.map(str::to_owned).collect()
    }

    #[test]
    fn the_examples_of_every_command_are_accepted() {
        let program = command();
        for closing in program.get_subcommands().filter_map(Command::get_after_help) {
            for example in closing.to_string().lines().filter(|line| line.starts_with("  tidemark ")) {
                let words = example.split_whitespace().take_while(|word| !["|", ">"].contains(word));
                let parsed = program.clone().try_get_matches_from(words.map(|word| word.trim_matches('\'')));
                assert!(parsed.is_ok(), "{example}: {}", parsed.unwrap_err());
            }
        }
    }
}
