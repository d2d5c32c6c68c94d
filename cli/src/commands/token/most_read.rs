//! `tidemark token most-read`: creates the public address of a list of most read pages.
//!
//! The token has no scope, and its hash covers the question. So the token file needs no further field.

use super::{MakeTokenOptions, TokenFileOptions, add_to_file};
use crate::connection::DEFAULT_COORDINATOR;
use crate::failure::UsageError;
use crate::output;
use crate::settings::values;
use clap::Args;
use std::time::Duration;
use tidemark_alerts::MostReadQuestion;

/// Options of `tidemark token most-read`.
#[derive(Clone, Debug, Args)]
pub(crate) struct MostReadOptions {
    #[command(flatten)]
    file: TokenFileOptions,

    /// Site of the list
    #[arg(long, value_name = "SITE", value_parser = values::site_spelling)]
    site: String,

    /// RSS, Atom or news sitemap with the only stories that the list may have
    ///
    /// Headlines come from it, too. Repeat the flag for several feeds.
    #[arg(long = "feed", value_name = "URL")]
    feeds: Vec<String>,

    /// Time in which readers count, from 5m to 7d [default: 1h]
    #[arg(long, value_name = "DURATION")]
    since: Option<String>,

    /// Pages in the list, up to 50 [default: 10]
    #[arg(long, value_name = "N")]
    top: Option<String>,

    /// Distinct readers that a page and its headline need, at least 2 [default: 10]
    #[arg(long, value_name = "N")]
    minimum: Option<String>,

    /// Condition as in queries, like section=Sport or 'url^=/news/'; repeat it for several
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,

    /// Publish the number of readers of each page
    #[arg(long)]
    numbers: bool,

    /// Name of the token in lists [default: the question]
    #[arg(long, value_name = "TEXT")]
    name: Option<String>,

    /// Validity, like 365d [default: unlimited]
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    expires: Option<Duration>,

    /// Address at which browsers reach the coordinator
    #[arg(long, value_name = "URL", value_parser = values::server, default_value = DEFAULT_COORDINATOR, env = "TIDEMARK_AT")]
    at: String,
}

impl MostReadOptions {
    fn question(&self) -> Result<MostReadQuestion, UsageError> {
        let mut pairs = vec![("site", self.site.clone()), ("numbers", self.numbers.to_string())];
        for (name, value) in [("since", &self.since), ("top", &self.top), ("minimum", &self.minimum)] {
            pairs.extend(value.clone().map(|value| (name, value)));
        }
        pairs.extend(self.conditions.iter().map(|condition| ("where", condition.clone())));
        pairs.extend(self.feeds.iter().map(|feed| ("feed", feed.clone())));
        let question =
            MostReadQuestion::parse(pairs.into_iter().map(|(name, value)| (name.to_owned(), value)));
        question.map_err(|error| {
            UsageError::new(format!("--{}: {}", error.field.unwrap_or_default(), error.message))
        })
    }
}

pub(super) fn make(options: &MostReadOptions) -> anyhow::Result<()> {
    let question = options.question()?;
    let entry = MakeTokenOptions {
        file: options.file.clone(),
        site: vec![options.site.clone()],
        scope: Vec::new(),
        name: options.name.clone().unwrap_or_else(|| question.parameters()),
        expires: options.expires,
    };
    let token = add_to_file(&entry, |token| token.hash_with(&question.parameters()))?;
    output::note("This address is shown only once. It may be public: its token allows only this list.");
    if options.feeds.is_empty() {
        output::note(
            "warning: without --feed, a sender who makes up readers can put any headline into the list",
        );
    }
    Ok(output::print(&format!("{}\n", question.address(&options.at, token.text())))?)
}
