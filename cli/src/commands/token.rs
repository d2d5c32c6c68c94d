//! `tidemark token`: creates, lists and revokes tokens.

mod most_read;

use crate::failure::UsageError;
use crate::output;
use crate::process::random;
use crate::settings::history::history_in;
use crate::settings::values;
use crate::show::grid::{Align, Grid};
use clap::{Args, Subcommand};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tidemark_history::site_records;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1::SharedLink;
use tidemark_server::access::token::{RANDOM_BYTES, Scope, Token, TokenHash, TokenId};
use tidemark_server::access::token_file::{TokenEntry, TokenFile};

/// Commands on tokens.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token and print it; it cannot be printed again
    Make(MakeTokenOptions),
    /// Create a public address for a list of the most read pages, and print it
    MostRead(Box<most_read::MostReadOptions>),
    /// List the tokens, without their secrets
    List(TokenFileOptions),
    /// Revoke a token
    Revoke(RevokeTokenOptions),
}

/// Option for the file of tokens.
#[derive(Clone, Debug, Args)]
pub(crate) struct TokenFileOptions {
    /// File of tokens
    #[arg(long, value_name = "FILE", env = "TIDEMARK_TOKENS")]
    tokens: PathBuf,
}

/// Options of `tidemark token make`.
#[derive(Clone, Debug, Args)]
pub(crate) struct MakeTokenOptions {
    #[command(flatten)]
    file: TokenFileOptions,

    /// Sites of the token, separated by commas; * for all sites
    #[arg(long, value_name = "SITE", value_parser = site, value_delimiter = ',', required = true)]
    site: Vec<String>,

    /// Rights of the token, separated by commas: ingest, view, query, events, admin
    ///
    /// view reads all numbers. query also changes goals, notes and shared links.
    #[arg(long, value_name = "SCOPE", value_delimiter = ',', required = true)]
    scope: Vec<Scope>,

    /// Name of the token in lists
    #[arg(long, value_name = "TEXT", default_value = "")]
    name: String,

    /// Validity, like 365d [default: unlimited]
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    expires: Option<Duration>,
}

/// Options of `tidemark token revoke`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RevokeTokenOptions {
    #[command(flatten)]
    file: TokenFileOptions,

    /// Id of the token, as `tidemark token list` prints it
    #[arg(value_name = "ID")]
    id: String,

    /// Store of the cluster, to list the token's shared links [default: `history` beside the file]
    #[arg(long, value_name = "LOCATION", value_parser = values::location)]
    store: Option<StoreLocation>,
}

fn site(text: &str) -> Result<String, String> {
    if text == "*" { Ok(text.to_owned()) } else { values::site_spelling(text) }
}

pub(crate) async fn run(command: &TokenCommand) -> anyhow::Result<()> {
    match command {
        TokenCommand::Make(options) => make(options),
        TokenCommand::MostRead(options) => most_read::make(options),
        TokenCommand::List(options) => list(options),
        TokenCommand::Revoke(options) => revoke(options).await,
    }
}

fn make(options: &MakeTokenOptions) -> anyhow::Result<()> {
    let token = create(options)?;
    output::note("This token is shown only once. Everyone who has it has its rights.");
    Ok(output::print(&format!("{}\n", token.text()))?)
}

/// Adds a token for all sites that does not expire to a file of tokens.
pub(crate) fn make_for_all_sites(tokens: &Path, scopes: &[Scope], name: String) -> anyhow::Result<Token> {
    let file = TokenFileOptions { tokens: tokens.to_owned() };
    create(&MakeTokenOptions {
        file,
        site: vec!["*".to_owned()],
        scope: scopes.to_vec(),
        name,
        expires: None,
    })
}

fn create(options: &MakeTokenOptions) -> anyhow::Result<Token> {
    check_scopes(&options.site, &options.scope)?;
    add_to_file(options, Token::hash)
}

/// Makes a token, and stores the hash that `hash` returns for it.
fn add_to_file(options: &MakeTokenOptions, hash: impl Fn(&Token) -> TokenHash) -> anyhow::Result<Token> {
    let token = Token::of(&random::bytes::<RANDOM_BYTES>()?);
    let now = SystemClock.now();
    let entry = TokenEntry {
        id: token.id().clone(),
        name: options.name.clone(),
        sites: options.site.iter().cloned().collect(),
        scopes: options.scope.iter().copied().collect::<BTreeSet<_>>(),
        sha256: hash(&token).to_hex(),
        made: now.to_string(),
        expires: options.expires.map(|after| now.plus(after).to_string()),
        revoked: None,
    };
    TokenFile::change(&options.file.tokens, |file| {
        file.tokens.push(entry);
        Ok(())
    })?;
    Ok(token)
}

/// Refuses a token that could do nothing: the scope `admin` is a right on the whole cluster.
fn check_scopes(sites: &[String], scopes: &[Scope]) -> Result<(), UsageError> {
    let is_for_all = sites.iter().any(|site| site == "*");
    if is_for_all || !scopes.contains(&Scope::Admin) {
        return Ok(());
    }
    let message = "the scope admin needs --site '*'";
    if scopes.iter().all(|scope| *scope == Scope::Admin) {
        return Err(UsageError::new(format!("{message}: this token could do nothing")));
    }
    output::note(&format!("{message}: this token has only its other scopes"));
    Ok(())
}

fn list(options: &TokenFileOptions) -> anyhow::Result<()> {
    let file = TokenFile::read(&options.tokens)?;
    let now = SystemClock.now();
    let columns = ["id", "name", "sites", "scopes", "made", "state"];
    let mut grid = Grid::new(columns.map(|name| (name.to_owned(), Align::Left)).to_vec());
    for entry in &file.tokens {
        let scopes: Vec<&str> = entry.scopes.iter().map(|scope| scope.name()).collect();
        let sites: Vec<&str> = entry.sites.iter().map(String::as_str).collect();
        let row = [
            entry.id.to_string(),
            entry.name.clone(),
            sites.join(","),
            if scopes.is_empty() { "most-read".to_owned() } else { scopes.join(",") },
            entry.made.clone(),
            state(entry, now),
        ];
        grid.push(row.to_vec());
    }
    Ok(output::print(&grid.draw(output::terminal_width()))?)
}

fn state(entry: &TokenEntry, now: EventTime) -> String {
    match (&entry.revoked, entry.expires_at().ok().flatten()) {
        (Some(revoked), _) => format!("revoked {revoked}"),
        (None, Some(expires)) if expires <= now => format!("expired {expires}"),
        (None, Some(expires)) => format!("until {expires}"),
        (None, None) => "valid".to_owned(),
    }
}

async fn revoke(options: &RevokeTokenOptions) -> anyhow::Result<()> {
    let file = &options.file.tokens;
    let now = SystemClock.now();
    TokenFile::change(file, |tokens| tokens.revoke(file, &options.id, now))?;
    output::print(&format!("revoked {}: running members refuse it within two seconds\n", options.id))?;
    match shared_links(options).await {
        Ok(links) => {
            for link in links.iter().filter(|link| link.expires_ms > now.as_unix_ms()) {
                output::note(&format!(
                    "its shared link {} of {} ends with it: make a new one if it is still needed",
                    quoted(&link.name),
                    link.site
                ));
            }
        }
        Err(error) => output::note(&format!("its shared links end with it. --store lists them ({error})")),
    }
    Ok(())
}

async fn shared_links(options: &RevokeTokenOptions) -> anyhow::Result<Vec<SharedLink>> {
    let location =
        options.store.clone().unwrap_or_else(|| history_in(&options.file.tokens.with_file_name("")));
    let store = Store::attach(&location)?;
    anyhow::ensure!(store.identity().await?.is_some(), "there is no store in {location}");
    let mut links: Vec<SharedLink> = site_records::read(&store, "", &[]).await?;
    links.retain(|link| TokenId::from_holder(&link.maker) == TokenId::parse(&options.id));
    Ok(links)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_for_admin_alone_is_for_all_sites() {
        let sites = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
        assert!(check_scopes(&sites(&["a.example"]), &[Scope::Admin]).is_err());
        assert!(check_scopes(&sites(&["a.example", "*"]), &[Scope::Admin]).is_ok());
        assert!(check_scopes(&sites(&["a.example"]), &[Scope::Query, Scope::Admin]).is_ok());
    }
}
