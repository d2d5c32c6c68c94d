//! Settings from a TOML file.
//!
//! The parsers of the flags check the values, which then become the defaults of the command's arguments.
//!
//! As defaults, values of the file have the right priority: flags and environment variables override them.

use super::alerts;
use clap::{Arg, ArgAction, Command};
use std::any::TypeId;
use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroUsize;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::query::similar::similar;
use toml::de::DeTable;
use toml::{Table, Value};

/// Arguments that a file cannot set.
const NOT_IN_FILES: [&str; 3] = ["config", "help", "version"];

/// Settings in the table of a site, `[sites."example.com"]`, each with the list of `site=value` that has the same effect.
const SITE_SETTINGS: [(&str, &str); 4] = [
    ("timezone", "site_timezone"),
    ("week_start", "site_week_start"),
    ("old_events", "site_old_events"),
    ("region", "site_region"),
];

/// Replaces the tables of destinations, `[destinations.NAME]`, by the list that the command has.
fn with_destination_list(table: &mut Table) {
    if let Some(Value::Table(destinations)) = table.get("destinations") {
        let texts = destinations.iter().map(|(name, settings)| Value::String(format!("{name:?}={settings}")));
        let list = Value::Array(texts.collect());
        table.insert("destinations".to_owned(), list);
    }
}

/// Replaces the tables of groups, `[groups.NAME]`, by the list that the command has.
fn with_group_list(table: &mut Table) {
    if let Some(Value::Table(groups)) = table.get("groups") {
        let texts = groups.iter().map(|(name, settings)| Value::String(format!("{name}={settings}")));
        let list = Value::Array(texts.collect());
        table.insert("groups".to_owned(), list);
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ConfigFileError {
    Syntax(String),
    /// Remove the key, or spell it like one of the valid ones.
    UnknownKey {
        key: String,
        valid: Vec<String>,
    },
    BadValue {
        key: String,
        value: String,
        message: String,
    },
}

impl fmt::Display for ConfigFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Syntax(message) => write!(f, "{message}"),
            Self::UnknownKey { key, valid } => {
                let similar = similar(key, valid.iter().map(String::as_str));
                if similar.is_empty() {
                    write!(f, "{key} is not a setting; valid are: {}", valid.join(", "))
                } else {
                    write!(f, "{key} is not a setting: did you mean {}?", similar.join(" or "))
                }
            }
            Self::BadValue { key, value, message } => write!(f, "{key} = {value}: {message}"),
        }
    }
}

impl ConfigFileError {
    /// Returns the line of the file that the error is about, counted from 1. Errors of syntax name theirs, and sites are named instead.
    pub(crate) fn line(&self, file: &str) -> Option<usize> {
        let (Self::UnknownKey { key, .. } | Self::BadValue { key, .. }) = self else { return None };
        let table = DeTable::parse(file).ok()?;
        let (name, _) = table.get_ref().iter().find(|(name, _)| name.get_ref() == key.as_str())?;
        Some(file.get(..name.span().start)?.matches('\n').count() + 1)
    }
}

/// Returns the command with the file's values as defaults. Keys in `others` that the command does not have are ignored.
///
/// # Errors
/// The first key that is not a setting of the command, or that has an invalid value.
pub(crate) fn with_defaults_from(
    mut command: Command,
    file: &str,
    others: &BTreeSet<String>,
) -> Result<Command, ConfigFileError> {
    let table: Table = file
        .parse()
        .map_err(|error: toml::de::Error| ConfigFileError::Syntax(error.to_string().trim_end().to_owned()))?;
    let mut table = without_alert_tables(without_site_tables(table, &command)?)?;
    with_destination_list(&mut table);
    with_group_list(&mut table);
    for (key, value) in &table {
        if setting(&command, key).is_none() && others.contains(key) {
            continue;
        }
        let arg = setting(&command, key).ok_or_else(|| ConfigFileError::UnknownKey {
            key: key.clone(),
            valid: settings(&command).map(|arg| arg.get_id().to_string()).collect(),
        })?;
        let texts = texts(arg, value).and_then(|texts| check(arg, &texts).map(|()| texts));
        let texts = texts.map_err(|message| ConfigFileError::BadValue {
            key: key.clone(),
            value: value.to_string(),
            message,
        })?;
        command = command.mut_arg(key, |arg| arg.default_values(texts));
    }
    Ok(command)
}

/// Replaces the tables of sites by the lists that the command has. An edge accepts events of all sites with a table.
fn without_site_tables(mut table: Table, command: &Command) -> Result<Table, ConfigFileError> {
    if !matches!(table.get("sites"), Some(Value::Table(_))) {
        return Ok(table);
    }
    let Some(Value::Table(sites)) = table.remove("sites") else { return Ok(table) };
    let mut add = |key: &str, text: String| {
        if setting(command, key).is_some()
            && let Value::Array(list) = table.entry(key).or_insert_with(|| Value::Array(Vec::new()))
        {
            list.push(Value::String(text));
        }
    };
    for (site, settings) in &sites {
        let bad_value = |key: String, value: &Value, message: &str| ConfigFileError::BadValue {
            key,
            value: value.to_string(),
            message: message.to_owned(),
        };
        let Value::Table(settings) = settings else {
            return Err(bad_value(
                format!("sites.{site:?}"),
                settings,
                "give a table, like { timezone = \"UTC\" }",
            ));
        };
        if site != "*" {
            add("sites", site.clone());
        }
        for (name, value) in settings {
            let key = format!("sites.{site:?}.{name}");
            let Some((_, list)) = SITE_SETTINGS.iter().find(|(setting, _)| setting == name) else {
                let valid = SITE_SETTINGS.iter().map(|(name, _)| (*name).to_owned()).collect();
                return Err(ConfigFileError::UnknownKey { key, valid });
            };
            let Value::String(text) = value else {
                return Err(bad_value(key, value, "give a text in quotes"));
            };
            add(list, format!("{site}={text}"));
        }
    }
    Ok(table)
}

/// Replaces the tables of alerts, `[alerts.NAME]`, by a list of `name={...}`.
fn without_alert_tables(mut table: Table) -> Result<Table, ConfigFileError> {
    let Some(Value::Table(alerts)) = table.get("alerts") else { return Ok(table) };
    let mut list = Vec::new();
    for (name, fields) in alerts {
        // The value is not shown, because it can hold secrets.
        let bad_value = |message: String| ConfigFileError::BadValue {
            key: format!("alerts.{name}"),
            value: "{...}".to_owned(),
            message,
        };
        let Value::Table(table) = fields else {
            return Err(bad_value(
                "give a table, like { site = \"example.com\", slack = \"https://...\" }".to_owned(),
            ));
        };
        alerts::of_table(name, table.clone()).map_err(bad_value)?;
        list.push(Value::String(format!("{name}={fields}")));
    }
    table.insert("alerts".to_owned(), Value::Array(list));
    Ok(table)
}

/// Returns the arguments of a command that a file can set.
pub(crate) fn settings(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| !NOT_IN_FILES.contains(&arg.get_id().as_str()))
}

fn setting<'a>(command: &'a Command, key: &str) -> Option<&'a Arg> {
    settings(command).find(|arg| arg.get_id() == key)
}

/// Type of an argument's value in the file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueKind {
    Boolean,
    Integer,
    /// With or without a fraction.
    Number,
    Text,
}

impl ValueKind {
    fn of(arg: &Arg) -> Self {
        // A size is parsed into a number, but has a unit.
        if arg.get_value_names().is_some_and(|names| names[0] == "SIZE") {
            return Self::Text;
        }
        let value = arg.get_value_parser().type_id();
        let integers = [
            TypeId::of::<u32>(),
            TypeId::of::<u64>(),
            TypeId::of::<NonZeroUsize>(),
            TypeId::of::<ShardCount>(),
            TypeId::of::<Replication>(),
        ];
        match value {
            value if value == TypeId::of::<bool>() => Self::Boolean,
            value if integers.iter().any(|integer| value == *integer) => Self::Integer,
            value if value == TypeId::of::<f64>() => Self::Number,
            _ => Self::Text,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Boolean => "true or false",
            Self::Integer => "a whole number, without quotes",
            Self::Number => "a number, without quotes",
            Self::Text => "a text in quotes",
        }
    }
}

/// Converts a value of the file into a flag's values.
fn texts(arg: &Arg, value: &Value) -> Result<Vec<String>, String> {
    let kind = ValueKind::of(arg);
    let is_list = matches!(arg.get_action(), ArgAction::Append);
    match (is_list, value) {
        (true, Value::Array(values)) => {
            let texts = values.iter().map(|value| text(kind, value));
            texts.collect::<Option<_>>().ok_or_else(|| format!("every element must be {}", kind.name()))
        }
        (true, _) => Err("give an array, like [\"a\", \"b\"]".to_owned()),
        (false, value) => {
            let text =
                text(kind, value).ok_or_else(|| format!("give {}{}", kind.name(), example(arg, kind)))?;
            Ok(vec![text])
        }
    }
}

fn text(kind: ValueKind, value: &Value) -> Option<String> {
    match (kind, value) {
        (ValueKind::Boolean, Value::Boolean(value)) => Some(value.to_string()),
        (ValueKind::Number, Value::Float(value)) => Some(value.to_string()),
        (ValueKind::Integer | ValueKind::Number, Value::Integer(value)) => Some(value.to_string()),
        (ValueKind::Text, Value::String(value)) => Some(value.clone()),
        _ => None,
    }
}

/// Returns the default in the form of the file.
fn example(arg: &Arg, kind: ValueKind) -> String {
    match arg.get_default_values() {
        [default] if kind == ValueKind::Text => format!(", like {:?}", default.to_string_lossy()),
        [default] => format!(", like {}", default.to_string_lossy()),
        _ => String::new(),
    }
}

/// Checks values with the argument's own parser. clap would check defaults only when they are used, and its error could not name the key.
fn check(arg: &Arg, texts: &[String]) -> Result<(), String> {
    let Some(long) = arg.get_long() else { return Err("is not a flag".to_owned()) };
    let flags = texts.iter().map(|text| format!("--{long}={text}"));
    let command = Command::new("file").no_binary_name(true).arg(arg.clone());
    let parsed = command.try_get_matches_from(flags);
    parsed.map(|_| ()).map_err(|error| match std::error::Error::source(&error) {
        Some(source) => source.to_string(),
        None => {
            let text = error.to_string();
            text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
        }
    })
}
