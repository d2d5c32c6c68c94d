//! Tests of settings from files, and from files together with flags.

use crate::command_line::{self, Command};
use crate::settings::coordinator::CoordinatorSettings;
use crate::settings::file::{self, ConfigFileError};
use crate::settings::node::NodeSettings;
use clap::{ArgMatches, FromArgMatches};
use std::collections::BTreeSet;
use tidemark_coordinator::CoordinatorConfig;
use tidemark_node::NodeConfig;

pub(super) fn serving(name: &str) -> clap::Command {
    command_line::command().find_subcommand(name).unwrap().clone()
}

fn raw(matches: &ArgMatches, id: &str) -> String {
    let values = matches.get_raw(id).unwrap();
    values.map(|value| value.to_str().unwrap()).collect::<Vec<_>>().join(" ")
}

/// Returns the settings of a command with this file and these flags.
pub(super) fn parse<T: FromArgMatches>(name: &str, text: &str, flags: &[&str]) -> T {
    let command = file::with_defaults_from(serving(name), text, &BTreeSet::new()).unwrap();
    let matches = command.try_get_matches_from([&[name], flags].concat()).unwrap();
    T::from_arg_matches(&matches).unwrap()
}

pub(super) fn node_settings(text: &str, flags: &[&str]) -> NodeSettings {
    parse("node", text, flags)
}

fn node_config(text: &str, flags: &[&str]) -> NodeConfig {
    let settings = node_settings(text, flags);
    settings.node_config(settings.listen).unwrap()
}

fn error(command: &str, text: &str) -> ConfigFileError {
    file::with_defaults_from(serving(command), text, &BTreeSet::new())
        .err()
        .unwrap_or_else(|| panic!("{text} is accepted"))
}

#[test]
fn defaults_of_flags_are_those_of_the_node_and_of_the_coordinator() {
    assert_eq!(format!("{:?}", node_config("", &["--id", "node"])), format!("{:?}", NodeConfig::default()));
    let coordinator =
        CoordinatorConfig { extensions: Vec::new(), ..coordinator_config("", &["--seeds", "h:1"]) };
    assert_eq!(format!("{coordinator:?}"), format!("{:?}", CoordinatorConfig::default()));
}

#[test]
fn the_file_goes_before_the_default_and_the_flag_before_the_file() {
    let file = "shards = 16\ndimensions = [\"country\"]\nsingle = true\n";
    let config = node_config(file, &[]);
    assert_eq!((config.shards.get(), config.schema.dimensions()), (16, &["country".to_owned()][..]));
    assert_eq!(config.max_queries, NodeConfig::new(config.id, config.listen, config.data).max_queries);

    let config = node_config(file, &["--shards", "8", "--dimensions", "device,status"]);
    assert_eq!((config.shards.get(), config.schema.dimensions().len()), (8, 2));
    assert!(node_settings(file, &[]).single);
    assert!(!node_settings(file, &["--single=false"]).single);
}

#[test]
fn a_single_node_accepts_events_of_all_that_it_keeps_unless_accept_late_is_set() {
    let hours = |flags: &[&str]| node_config("", flags).times.oldest().as_secs() / 3600;
    assert_eq!(hours(&[]), 48);
    assert_eq!(hours(&["--single", "--keep-days", "30days"]), 30 * 24);
    assert_eq!(hours(&["--single", "--accept-late", "1h"]), 1);
}

#[test]
fn an_empty_list_in_the_file_is_an_empty_list() {
    assert!(node_config("dimensions = []", &[]).schema.dimensions().is_empty());
}

#[test]
fn an_unknown_key_is_named_with_its_line_and_similar_or_all_valid_ones() {
    let file = "shards = 8\n\naccept_lat = \"48h\"";
    let misspelt = error("node", file);
    assert_eq!(misspelt.to_string(), "accept_lat is not a setting: did you mean accept_late?");
    assert_eq!(misspelt.line(file), Some(3));
    assert_eq!(error("node", "id = \"a\"\nshards = 7").line("id = \"a\"\nshards = 7"), Some(2));
    let message = error("node", "colour = \"red\"").to_string();
    assert!(message.starts_with("colour is not a setting; valid are: "), "{message}");
    assert!(message.contains(" accept_late,") && !message.contains("config"), "{message}");
    // Settings of another command are unknown, too.
    assert!(matches!(error("coordinator", "accept_late = \"48h\""), ConfigFileError::UnknownKey { .. }));
    assert!(matches!(error("node", "[node]\nshards = 8"), ConfigFileError::UnknownKey { .. }));
    assert!(matches!(error("node", "config = \"other.toml\""), ConfigFileError::UnknownKey { .. }));
}

#[test]
fn an_invalid_value_is_named_with_its_key_and_valid_values() {
    for (text, expected) in [
        (r#"accept_late = "48""#, r#"accept_late = "48": "48" is not a duration"#),
        ("accept_late = 48", r#"accept_late = 48: give a text in quotes, like "48h""#),
        (r#"shards = "64""#, r#"shards = "64": give a whole number, without quotes, like 64"#),
        ("shards = 63", "shards = 63: \"63\" is not a number of shards: give a power of two"),
        ("max_queries = 0", "max_queries = 0: "),
        ("max_queries = -1", "max_queries = -1: "),
        (r#"single = "yes""#, r#"single = "yes": give true or false"#),
        (r#"dimensions = "country""#, r#"dimensions = "country": give an array"#),
        ("dimensions = [1]", "dimensions = [1]: every element must be a text in quotes"),
        (
            r#"measures = ["views"]"#,
            r#"measures = ["views"]: "views" is not a valid measure: write name=count(kind)"#,
        ),
        (r#"seeds = ["10.0.0.2"]"#, "is not an address: write host:port"),
        ("replication = 0", "is not a number of owners: give 1 to 7"),
        (r#"cluster_key = "short""#, "is too short"),
        (r#"listen = "localhost""#, "is not an address to listen on"),
        (r#"memory_budget = "4G""#, "is not a size"),
        ("memory_budget = 4", r#"give a text in quotes, like "4GiB""#),
        (r#"log = "loud=very""#, "is not a log filter"),
        ("listen = 2015-05-17", "give a text in quotes"),
    ] {
        let message = error("node", text).to_string();
        assert!(message.contains(expected), "{text}: {message}");
        assert!(message.starts_with(text.split(' ').next().unwrap()), "{message}");
        assert_eq!(message.lines().count(), 1, "{message}");
    }
}

#[test]
fn a_table_of_a_site_sets_its_calendar_and_an_edge_accepts_the_site() {
    let file = "[sites.\"example.com\"]\ntimezone = \"America/New_York\"\nweek_start = \"sunday\"\n[sites.\"*\"]\ntimezone = \"UTC\"\n";
    let calendar = node_config(file, &[]).calendars.of("example.com");
    assert_eq!(
        (calendar.timezone.name(), calendar.week_start.to_string().as_str()),
        ("America/New_York", "sunday")
    );
    let edge = file::with_defaults_from(serving("edge"), file, &BTreeSet::new()).unwrap();
    assert_eq!(raw(&edge.try_get_matches_from(["edge"]).unwrap(), "sites"), "example.com");
    for (text, expected) in [
        ("[sites.\"a.example\"]\ntimezone = \"Amerika/New_York\"", "did you mean America/New_York?"),
        ("[sites.\"a.example\"]\ntimezon = \"UTC\"", "is not a setting; valid are: timezone, week_start"),
        ("[sites.\"a.example\"]\ntimezone = 1", "give a text in quotes"),
        ("[sites]\n\"a.example\" = 1", "give a table"),
    ] {
        let message = error("node", text).to_string();
        assert!(message.contains(expected), "{text}: {message}");
    }
}

#[test]
fn destinations_are_tables() {
    let file = "[destinations.a]\nkind = \"file\"\naddress = \"/x\"\nsince = 2026-12-21\n[destinations.b]\nkind = \"file\"\naddress = \"/y\"\nfilter = [\"kind=view\"]";
    let names: Vec<String> =
        node_config(file, &[]).destinations.iter().map(|config| config.name().to_string()).collect();
    assert_eq!(names, ["a", "b"]);
    for (text, expected) in [
        ("[destinations.a]\nkind = \"fax\"", "destinations = "),
        ("[destinations.a]\nkind = \"fax\"", "unknown variant `fax`"),
        ("[destinations.\"a b\"]\nkind = \"file\"", "letters, digits"),
        ("destinations = 1", "give an array"),
    ] {
        let message = error("node", text).to_string();
        assert!(message.contains(expected), "{text}: {message}");
    }
    assert!(error("coordinator", file).to_string().contains("destinations is not a setting"));
}

#[test]
fn a_table_of_an_alert_configures_the_coordinator_and_errors_show_no_secret() {
    let file = "seeds = [\"h:1\"]\n[alerts.editors]\nsite = \"example.com\"\nslack = \"https://hooks.example/secret\"\nquiet = \"22:00-07:00\"\n";
    let alerts = coordinator_settings(file, &[]).alerts.extension().unwrap().configs;
    let [alert] = &alerts[..] else { panic!("{alerts:?}") };
    assert!(format!("{:?}", coordinator_config(file, &[]).extensions).contains("editors"));
    assert_eq!((alert.name.as_str(), alert.quiet.unwrap().to_string().as_str()), ("editors", "22:00-07:00"));
    for (text, expected) in [
        ("[alerts.a]\nslack = \"https://secret\"", "alerts.a = {...}: missing field `site`"),
        ("[alerts]\na = \"https://secret\"", "alerts.a = {...}: give a table"),
        ("[alerts.\"a b\"]\nsite = \"a.example\"", "the name of an alert has"),
    ] {
        let message = error("coordinator", text).to_string();
        assert!(message.contains(expected) && !message.contains("secret"), "{text}: {message}");
    }
    let node = node_settings("[alerts.a]\nsite = \"a.example\"\nslack = \"https://h\"", &[]);
    assert!(node.coordinator_config().unwrap().is_some(), "a node sends alerts without `single`");
    assert_eq!(node.node_config(node.listen).unwrap().duties, ["a"]);
}

#[test]
fn malformed_toml_is_an_error_with_its_line() {
    let message = error("node", "shards = \n").to_string();
    assert!(message.contains("line 1"), "{message}");
}

fn coordinator_config(text: &str, flags: &[&str]) -> CoordinatorConfig {
    coordinator_settings(text, flags).config().unwrap()
}

fn coordinator_settings(text: &str, flags: &[&str]) -> CoordinatorSettings {
    parse("coordinator", text, flags)
}

#[test]
fn an_address_for_http_needs_a_coordinator_to_listen_there() {
    let error = node_settings("http = \"127.0.0.1:8100\"", &[]).coordinator_config().unwrap_err();
    assert!(error.to_string().contains("--single"), "{error}");
    let grown = node_settings("http = \"127.0.0.1:8100\"", &["--seeds", "h:1"]);
    assert!(grown.coordinator_config().unwrap().is_none());
    let single = node_settings("", &["--single", "--http", "127.0.0.1:1", "--query-timeout", "7s"]);
    let coordinator = single.coordinator_config().unwrap().unwrap();
    assert_eq!((coordinator.http.port(), coordinator.query_timeout.as_secs()), (1, 7));
    assert_eq!(single.node_config(single.listen).unwrap().query_timeout.as_secs(), 7);
}

#[test]
fn a_coordinator_needs_a_seed() {
    let parse = |flags: &[&str]| {
        let words = [&["tidemark", "coordinator"], flags].concat();
        let words: Vec<_> = words.into_iter().map(Into::into).collect();
        match command_line::parse(&words).unwrap().command {
            Command::Coordinator(settings) => settings,
            other => panic!("{other:?}"),
        }
    };
    assert!(parse(&[]).config().unwrap_err().to_string().contains("--seeds"));
    assert_eq!(parse(&["--seeds", "h:1,g:2"]).config().unwrap().replication.get(), 2);
}

#[test]
fn measures_and_dimensions_share_one_set_of_names() {
    let settings = node_settings("", &["--dimensions", "views", "--measures", "views=count(page)"]);
    let error = settings.node_config(settings.listen).unwrap_err();
    assert!(error.to_string().contains("\"views\" is taken"), "{error}");
}

#[test]
fn a_name_of_the_user_wins_over_a_default() {
    let schema =
        node_config(r#"measures = ["views=count(view)", "title=count(title)", "author=count(author)"]"#, &[])
            .schema;
    assert!(schema.measure("title").is_some() && schema.measure("author").is_some());
    assert_eq!(node_config("", &["--dimensions", "link_clicks"]).schema.dimensions(), ["link_clicks"]);
}

#[test]
fn added_dimensions_and_measures_keep_the_defaults() {
    let schema =
        node_config(r#"add_dimensions = ["plan"]"#, &["--add-measures", "a=count(a), b=sum(b, c)"]).schema;
    assert!(schema.dimension_index("plan").is_some() && schema.measure("b").is_some());
    assert!(schema.missing_defaults().is_empty());
}

#[test]
fn verification_can_be_switched_off_by_word_and_by_zero() {
    for text in ["off", "0s"] {
        assert_eq!(node_config(&format!("verify_every = \"{text}\""), &[]).verify_every, None, "{text}");
    }
    assert_eq!(node_config("", &["--verify-every", "2m"]).verify_every.unwrap().as_secs(), 120);
    assert!(error("node", "verify_every = \"seldom\"").to_string().contains("or off"));
}

#[test]
fn copies_of_refused_events_can_be_switched_off() {
    assert_eq!(node_config("refused_space = \"off\"", &[]).refused_space, 0);
}
