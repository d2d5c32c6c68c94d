//! Flags in the rows of a table of settings.

use super::{Setting, values};
use clap::builder::{EnumValueParser, PathBufValueParser, TypedValueParser, ValueParserFactory};
use clap::{Arg, ArgAction, ArgMatches, ValueEnum};
use std::fmt::Display;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

/// Flag for a field of type `T`.
pub struct Flag<T> {
    arg: Arg,
    example: Option<&'static str>,
    /// Returns `None` if the field keeps its default.
    read: fn(&ArgMatches, &str) -> Option<T>,
    format: Option<fn(&T) -> String>,
}

impl Flag<Duration> {
    /// Returns a flag for a length of time.
    pub fn duration() -> Self {
        Self::new("DURATION", values::duration).format(|duration| values::duration_text(*duration))
    }

    /// Returns a flag for a time limit: more than 0, and at most an hour.
    pub fn timeout() -> Self {
        Self::duration().parser(values::timeout)
    }
}

impl Flag<u64> {
    /// Returns a flag for a number of bytes.
    pub fn size() -> Self {
        Self::new("SIZE", values::size).format(|bytes| values::size_text(*bytes))
    }

    /// Adapts a size to a field of type `usize`.
    pub fn into_usize(self) -> Flag<usize> {
        let flag = self.adapt(|matches, key| {
            matches.get_one::<u64>(key).map(|bytes| usize::try_from(*bytes).unwrap_or(usize::MAX))
        });
        flag.format(|bytes| values::size_text(*bytes as u64))
    }
}

impl Flag<NonZeroUsize> {
    /// Returns a flag for a whole number above 0.
    pub fn positive_count() -> Self {
        Self::new("COUNT", str::parse::<NonZeroUsize>).format(ToString::to_string)
    }
}

impl Flag<SocketAddr> {
    /// Returns a flag for `IP:PORT`.
    pub fn address() -> Self {
        Self::new("ADDRESS", values::listen).format(ToString::to_string)
    }
}

impl Flag<PathBuf> {
    /// Returns a flag for a file or folder.
    pub fn path(value_name: &'static str) -> Self {
        Self::new(value_name, PathBufValueParser::new()).format(|path| path.display().to_string())
    }
}

impl<T: Clone + Send + Sync + 'static> Flag<T> {
    /// Returns a flag with a parser of its own. The help shows its default only if it has a [`format`](Self::format).
    pub fn new(value_name: &'static str, parser: impl TypedValueParser<Value = T>) -> Self {
        Self {
            arg: Arg::default().value_name(value_name).action(ArgAction::Set).value_parser(parser),
            example: None,
            read: |matches, key| matches.get_one::<T>(key).cloned(),
            format: None,
        }
    }

    /// Returns a flag for a whole number.
    pub fn count() -> Self
    where
        T: Display + ValueParserFactory<Parser: TypedValueParser<Value = T>>,
    {
        Self::new("COUNT", T::value_parser()).format(ToString::to_string)
    }

    /// Returns a flag for a variant of an enum.
    pub fn choice(value_name: &'static str) -> Self
    where
        T: ValueEnum,
    {
        Self::new(value_name, EnumValueParser::<T>::new()).format(|variant| {
            variant.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
        })
    }

    /// Replaces the parser, to accept fewer or more values.
    pub fn parser(self, parser: impl TypedValueParser<Value = T>) -> Self {
        Self { arg: self.arg.value_parser(parser), ..self }
    }

    /// Adapts the flag to a field that is `None` without it.
    pub fn optional(self) -> Flag<Option<T>> {
        self.adapt(|matches, key| Some(matches.get_one::<T>(key).cloned()))
    }

    /// Adapts the flag to a field with a value for each time that it is given.
    pub fn repeated(self) -> Flag<Vec<T>> {
        // No values are an empty list, not the default: a file can say `dimensions = []`.
        let flag = self
            .adapt(|matches, key| Some(matches.get_many::<T>(key).into_iter().flatten().cloned().collect()));
        flag.with(|arg| arg.action(ArgAction::Append))
    }

    /// Like [`repeated`](Self::repeated), and commas separate values as well.
    pub fn list(self) -> Flag<Vec<T>> {
        self.repeated().with(|arg| arg.value_delimiter(','))
    }
}

impl<T> Flag<T> {
    /// Sets the heading in the help and in example files.
    pub fn under(self, heading: &'static str) -> Self {
        self.with(|arg| arg.help_heading(heading))
    }

    /// Names the setting, if its name is not that of the field.
    pub fn key(self, key: &'static str) -> Self {
        self.with(|arg| arg.id(key))
    }

    /// Sets the value that example files show for a setting without a default, as on the command line.
    pub fn example(self, example: &'static str) -> Self {
        Self { example: Some(example), ..self }
    }

    /// Sets the spelling of the default. The parser must read it as the same value.
    pub fn format(self, format: fn(&T) -> String) -> Self {
        Self { format: Some(format), ..self }
    }

    /// Hides the value of the environment variable in the help.
    pub fn secret(self) -> Self {
        self.with(|arg| arg.hide_env_values(true))
    }

    /// Sets other properties of clap's argument, such as an alias.
    pub fn with(self, change: impl FnOnce(Arg) -> Arg) -> Self {
        Self { arg: change(self.arg), ..self }
    }

    fn adapt<U>(self, read: fn(&ArgMatches, &str) -> Option<U>) -> Flag<U> {
        Flag { arg: self.arg, example: self.example, read, format: None }
    }

    #[doc(hidden)]
    pub fn bind<'a>(self, name: &'static str, help: &str, field: &'a mut T) -> Vec<Setting<'a>> {
        let arg = describe(self.arg, name, help, self.format.map(|format| format(field)));
        let key = arg.get_id().clone();
        let read = self.read;
        let assign = move |matches: &ArgMatches| {
            if let Some(value) = read(matches, key.as_str()) {
                *field = value;
            }
        };
        vec![Setting { arg, example: self.example, assign: Box::new(assign) }]
    }
}

fn describe(mut arg: Arg, field_name: &'static str, doc_comment: &str, default: Option<String>) -> Arg {
    if arg.get_id().as_str().is_empty() {
        arg = arg.id(field_name);
    }
    if let Some(default) = default {
        arg = arg.default_value(default);
    }
    let join_lines = |paragraph: &str| paragraph.lines().map(str::trim).collect::<Vec<_>>().join(" ");
    let paragraphs: Vec<String> = doc_comment.split("\n\n").map(join_lines).collect();
    if paragraphs.len() > 1 {
        arg = arg.long_help(paragraphs.join("\n\n"));
    }
    let long = arg.get_id().as_str().replace('_', "-");
    arg.long(long).help(&paragraphs[0])
}
