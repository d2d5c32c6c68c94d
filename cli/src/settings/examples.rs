//! Test of the example files in `deploy/`, which have all settings of a server with their help.
//!
//! To write the files, run `TIDEMARK_WRITE=1 cargo test -p tidemark --lib settings`.

use super::coordinator::CoordinatorSettings;
use super::edge::EdgeSettings;
use super::node::NodeSettings;
use super::tests::{parse, serving};
use super::{file, values};
use crate::command_line::SERVER_COMMANDS;
use crate::commands::one_server::ServeSettings;
use crate::settings_page::{check_or_write, wrap};
use clap::{Arg, ArgAction, Command};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use tidemark_server::settings::Table;

const WIDTH: usize = 140;

/// Remarks beside the elements of the default schema.
const REMARKS: &[(&str, &str)] = &[
    ("referrer", "host that the visitor came from"),
    ("channel", "group of the source: search, paid search, social, email, ai, ..."),
    ("campaign", "utm_campaign"),
    ("country", "two letters"),
    ("device", "desktop, mobile, tablet, tv, bot"),
    ("browser", "family of the browser, app that shows the page, or name of a bot"),
    ("section", "part of the site"),
    ("visitor_type", "new or returning"),
    ("status", "class of the HTTP status: 2xx, 3xx, ..."),
    ("source", "one name for all hosts and apps of a site: Google, Facebook, ChatGPT"),
    ("referrer_url", "page that linked, without its query"),
    ("os", "operating system"),
    ("request", "page, or the kind of another request: file, error, feed, the class of a bot, ..."),
    ("visit_source", "source of the visit's first view, also at later events"),
    ("title", "headline of the page"),
    ("author", "its authors"),
    ("published_at", "time of its publication"),
    ("previous_url", "page of the same site whose link the reader followed"),
    ("link_place", "position of a clicked link on its page"),
    ("tag", "topics of the page"),
    ("subdivision", "state or province by ISO 3166-2, like US-CA"),
    ("city", "city of the reader, if edges record cities"),
    ("reader", "subscriber, registered or anonymous, as the page says"),
    ("visit_channel", "channel of the visit's first view"),
    ("visit_medium", "utm_medium of the visit's first view"),
    ("visit_content", "utm_content of the visit's first view"),
    ("visit_term", "utm_term of the visit's first view"),
    ("depth_marks", "first and last quarter mark of the text that the reader has just passed, like 0-50"),
    ("access_log", "name of the imported log that the event comes from"),
    ("reader_cohort", "week and channel of the first visit, at a reader's first view of each week"),
    ("site_search", "words typed into the site's own search, if its owner has named the parameter"),
    ("story_length", "words of the story: 0-299, 300-599, 600-1199 or 1200+"),
    ("visit_headline", "tested headline that led to the visit's last story"),
    ("visit_entry", "first page of the visit"),
    ("visit_story", "last story that was viewed in the visit before the event"),
    ("currency", "currency of the revenue, like EUR"),
    ("recent_story", "last story that the device viewed in the 30 days before the event"),
    ("loyalty", "loyal, if the reader came on 5 of the last 14 days"),
    ("link_url", "target of a clicked link to another site or to a file"),
    ("views", "events of the kind \"view\""),
    ("visitors", "distinct visitors: small numbers exactly, large ones with a standard error of 0.81 %"),
    ("engaged_ms", "attention, in milliseconds"),
    ("shares", "events of the kind \"share\""),
    ("bytes", "bytes sent"),
    ("load_ms", "percentiles of the time to load, in milliseconds, within 1 %"),
    ("requests", "views, and requests of files, feeds and bots"),
    ("visits", "first views of visits"),
    ("visit_views", "views of visits"),
    ("visit_ms", "time between the events of visits"),
    ("continued_visits", "visits with a second view"),
    ("continued_views", "views that were not the last of their visit"),
    ("link_clicks", "clicks on links to other pages of the site"),
    ("revenue_cents", "revenue in the smallest unit of its currency"),
    ("depth_gains", "percent of their pages that readers saw, in total"),
    ("depth_views", "views whose depth was measured"),
    ("imported_views", "views that another product counted, not part of views"),
    ("imported_visitors", "its visitors, added up over pages and days"),
    ("daily_views", "views whose visitor is known only for a day"),
    ("weekly_readers", "readers of each whole week; only with data-storage"),
    ("monthly_readers", "readers of each whole month; only with data-storage"),
];

/// Setting with the values that a file shows: its default, or else its example.
struct Entry {
    arg: Arg,
    values: Vec<String>,
}

impl Entry {
    fn new(arg: &Arg, example: Option<&str>) -> Self {
        let key = arg.get_id();
        let default = arg.get_default_values().first().and_then(|default| default.to_str());
        let text = default.or(example).unwrap_or_else(|| panic!("{key} needs a default or an example"));
        let values = match arg.get_value_delimiter() {
            Some(delimiter) => text.split(delimiter).collect(),
            None if key == "measures" => values::split_measures(text).collect(),
            None => vec![text],
        };
        Self { arg: arg.clone(), values: values.into_iter().map(str::to_owned).collect() }
    }

    fn key(&self) -> &str {
        self.arg.get_id().as_str()
    }

    /// Returns `key = value`. A long list has a line for each element.
    fn assignment(&self) -> String {
        let key = self.key();
        let literals: Vec<String> = self.values.iter().map(|value| literal(value)).collect();
        if !matches!(self.arg.get_action(), ArgAction::Append) {
            return format!("{key} = {}", literals[0]);
        }
        if literals.len() <= 3 {
            return format!("{key} = [{}]", literals.join(", "));
        }
        let width = (literals.iter().map(String::len).max().unwrap() + 1).min(32);
        let mut text = format!("{key} = [\n");
        for (value, literal) in self.values.iter().zip(literals) {
            match REMARKS.iter().find(|(name, _)| value.split('=').next() == Some(name)) {
                Some((_, remark)) => _ = writeln!(text, "    {:width$} # {remark}", literal + ","),
                None => _ = writeln!(text, "    {literal},"),
            }
        }
        text + "]"
    }
}

/// Chooses the type of TOML by the spelling alone, independently of `file`, which chooses it by the parser.
fn literal(value: &str) -> String {
    if value.parse::<f64>().is_ok() || value.parse::<bool>().is_ok() {
        value.to_owned()
    } else if value.contains('"') {
        format!("'{value}'")
    } else {
        format!("\"{value}\"")
    }
}

fn entries(name: &str) -> Vec<Entry> {
    let mut table: Box<dyn Table> = match name {
        "node" => Box::new(NodeSettings::default()),
        "serve" => Box::new(ServeSettings::default()),
        "coordinator" => Box::new(CoordinatorSettings::default()),
        "edge" => Box::new(EdgeSettings::default()),
        _ => return shown_settings(&serving(name)).map(|arg| Entry::new(arg, None)).collect(),
    };
    let settings = table.settings();
    let in_files =
        settings.iter().filter(|setting| setting.arg.get_id() != "config" && !setting.arg.is_hide_set());
    in_files.map(|setting| Entry::new(&setting.arg, setting.example)).collect()
}

fn shown_settings(command: &Command) -> impl Iterator<Item = &Arg> {
    file::settings(command).filter(|arg| !arg.is_hide_set())
}

/// Returns the help as a comment, with keys in the place of flags.
fn comment(arg: &Arg, entries: &[Entry]) -> String {
    let mut help = arg.get_long_help().or(arg.get_help()).unwrap().to_string();
    // The longest first, because `--keep` is a prefix of `--keep-raw`.
    let mut keys: Vec<&str> = entries.iter().map(Entry::key).collect();
    keys.sort_by_key(|key| std::cmp::Reverse(key.len()));
    for key in keys {
        help = help.replace(&format!("--{}", key.replace('_', "-")), &format!("`{key}`"));
    }
    let mut paragraphs: Vec<String> = help.split("\n\n").map(str::to_owned).collect();
    // A summary has no full stop in the help. One that ends in a list of signs gets none here either.
    paragraphs[0] = paragraphs[0].replace(" [default: ", ". Default: ").trim_end_matches(']').to_owned();
    if !paragraphs[0].ends_with(':') {
        paragraphs[0].push('.');
    }
    paragraphs.iter().map(|paragraph| wrap(paragraph, "#", "#", WIDTH)).collect::<Vec<_>>().join("\n")
}

/// Returns the example file of a command. Each of `own_lines` replaces the line with the same key.
fn example_file(name: &str, file_name: &str, introduction: &str, own_lines: &[&str]) -> String {
    let introduction = format!(
        "{introduction} Each key is also a flag (--max-connections) and an environment variable (TIDEMARK_MAX_CONNECTIONS). Flags take \
         precedence over the environment, and the environment over this file. `tidemark docs PAGE` prints the pages that comments name."
    );
    let mut text = format!(
        "# Settings of a Tidemark {name}:   tidemark {name} --config {file_name}\n#\n{}\n",
        wrap(&introduction, "#", "#", WIDTH)
    );
    let entries = entries(name);
    let mut headings = Vec::new();
    for heading in entries.iter().map(|entry| entry.arg.get_help_heading().unwrap()) {
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }
    for heading in headings {
        _ = writeln!(text, "\n{:-<WIDTH$}", format!("# --- {heading} "));
        for entry in entries.iter().filter(|entry| entry.arg.get_help_heading() == Some(heading)) {
            let line = match own_lines.iter().find(|line| key_of(line) == Some(entry.key())) {
                Some(line) => (*line).to_owned(),
                None if entry.arg.get_default_values().is_empty() => format!("# {}", entry.assignment()),
                // A copy of these lists would miss the defaults of later versions.
                None if matches!(entry.key(), "dimensions" | "measures") => {
                    format!("# {}", entry.assignment().replace('\n', "\n# "))
                }
                None => entry.assignment(),
            };
            _ = writeln!(text, "\n{}\n{line}", comment(&entry.arg, &entries));
        }
    }
    text
}

fn key_of(line: &str) -> Option<&str> {
    line.trim_start_matches("# ").split_once(" = ").map(|(key, _)| key)
}

#[test]
fn the_example_file_of_a_node_has_its_defaults() {
    let introduction = "All values are defaults, so this file has no effect until you change it. Limits for queries about a site \
                        apply only with `single`.";
    let text = example_file("node", "tidemark.toml", introduction, &[]);
    check_or_write("deploy/tidemark.toml", &text);
    let config = |file: &str| {
        let settings: NodeSettings = parse("node", file, &[]);
        format!("{:?}", settings.node_config(settings.listen).unwrap())
    };
    assert_eq!(config(&text), config(""));
}

#[test]
fn the_example_file_of_a_coordinator_has_a_seed_and_its_defaults() {
    let introduction = "All values except `seeds` are defaults. A coordinator needs at least one seed.";
    let own_lines =
        [r#"seeds = ["127.0.0.1:7100"]"#, r#"# gossip = "0.0.0.0:8100""#, r#"# advertise = "10.0.0.9:8100""#];
    let text = example_file("coordinator", "coordinator.toml", introduction, &own_lines);
    check_or_write("deploy/coordinator.toml", &text);
    let config = |file: &str| {
        format!("{:?}", parse::<CoordinatorSettings>("coordinator", file, &[]).config().unwrap())
    };
    assert_eq!(config(&text), config(own_lines[0]));
}

#[test]
fn the_example_file_of_an_edge_has_a_site_and_its_defaults() {
    let introduction =
        "All values except `sites` are defaults. docs/tracker.md describes how to add the tracker to a page.";
    let own_lines = [r#"sites = ["example.com"]"#];
    let text = example_file("edge", "edge.toml", introduction, &own_lines);
    check_or_write("deploy/edge.toml", &text);
    let config = |file: &str| format!("{:?}", parse::<EdgeSettings>("edge", file, &[]).config().unwrap());
    assert_eq!(config(&text), config(own_lines[0]));
}

#[test]
fn the_examples_of_a_node_fit_together() {
    let lines: Vec<String> = entries("node").iter().map(Entry::assignment).collect();
    let settings: NodeSettings = parse("node", &lines.join("\n"), &[]);
    let config = settings.node_config(settings.listen).unwrap();
    assert_eq!((config.id.as_str(), config.store.is_some()), ("n1", true));
}

#[test]
fn every_setting_is_a_key_of_the_file() {
    for name in SERVER_COMMANDS {
        let entries = entries(name);
        assert_eq!(entries.len(), shown_settings(&serving(name)).count(), "{name}");
        for entry in entries {
            // Without its default, the setting can have a value only from the file.
            let command = Command::new(name).arg(entry.arg.clone().default_value(None::<&str>));
            let command = file::with_defaults_from(command, &entry.assignment(), &BTreeSet::new()).unwrap();
            let matches = command.try_get_matches_from([name]).unwrap();
            let values: Vec<&str> =
                matches.get_raw(entry.key()).unwrap().map(|value| value.to_str().unwrap()).collect();
            assert_eq!(values, entry.values, "{name} {}", entry.key());
        }
    }
}
