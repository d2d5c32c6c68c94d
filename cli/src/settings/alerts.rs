//! Alerts and summaries of a coordinator.

use super::values;
use crate::failure::UsageError;
use clap::builder::NonEmptyStringValueParser;
use reqwest::Url;
use serde::Deserialize;
use std::convert::Infallible;
use std::fmt;
use std::path::{Path, PathBuf};
use tidemark_alerts::{AlertConfig, Alerts, Destination, EmailDestination, MailServer, Secret};
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_server::settings::{Flag, Flatten};
use toml::{Table, Value};

/// Dimensions that an alert watches by default.
const DEFAULT_WATCH: [&str; 2] = ["url", "site"];
const MAX_NAME: usize = 64;

tidemark_server::settings! {
    /// Alerts and summaries.
    #[derive(Clone, Debug)]
    pub(crate) struct AlertSettings {
        /// Alerts and summaries by name, as name={site="example.com", slack="https://..."}
        ///
        /// They tell of pages, sections and sites with far more or far fewer views than usual. The configuration file can have a table for
        /// each, [alerts.NAME]; docs/alerts.md explains its keys. Of the nodes that have an alert, one sends its messages.
        /// Each separate coordinator that has it sends them as well.
        pub(crate) alerts: Vec<NamedAlert> => Flag::new("NAME=TABLE", alert).repeated().secret().under("Alerts")
            .example(r#"editors={site="example.com", slack="https://hooks.slack.com/services/..."}"#),

        /// Server for the mails that owners choose in the dashboard
        ///
        /// Of the nodes that have it, one sends the mails. Each separate coordinator that has it sends them as well.
        mail_server: Option<Secret>
            => Flag::new("URL", mail_server).optional().secret().example("smtps://user:password@mail.example.com").under("Alerts"),

        /// Sender of these mails
        mail_from: Option<String> => Flag::new("ADDRESS", NonEmptyStringValueParser::new()).optional().example("stats@example.com").under("Alerts"),

        pub(crate) address: PublicAddress => Flatten,
    }
}

tidemark_server::settings! {
    /// Address of the dashboard behind a proxy.
    #[derive(Clone, Debug)]
    pub(crate) struct PublicAddress {
        /// Address of the dashboard, for links in mails and for owners [default: that of --http]
        pub(crate) public_url: Option<Url> => Flag::new("URL", dashboard).optional().example("https://stats.example.com/").under("Access"),
    }
}

/// The coordinator checks the URL. An error at this point would show its password.
fn mail_server(text: &str) -> Result<Secret, Infallible> {
    Ok(Secret(text.to_owned()))
}

/// Alert as it is written, with the names of files that hold secrets.
#[derive(Clone)]
pub(crate) struct NamedAlert {
    name: String,
    fields: AlertFields,
}

impl fmt::Debug for NamedAlert {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The fields can hold secrets.
        f.debug_tuple("NamedAlert").field(&self.name).finish()
    }
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct AlertFields {
    site: String,
    watch: Option<Vec<String>>,
    slack: Option<String>,
    slack_file: Option<PathBuf>,
    webhook: Option<String>,
    webhook_file: Option<PathBuf>,
    email: Option<Vec<String>>,
    email_from: Option<String>,
    smtp: Option<String>,
    smtp_file: Option<PathBuf>,
    quiet: Option<String>,
    summary: Option<String>,
    dashboard: Option<String>,
}

/// Parses `name={...}`. No error shows the text, because it can hold secrets.
pub(super) fn alert(text: &str) -> Result<NamedAlert, String> {
    let form = "write name={site=\"example.com\", slack=\"https://...\"}";
    let (name, fields) = text.split_once('=').ok_or(form)?;
    let table: Table = format!("fields = {fields}").parse().map_err(|_| form)?;
    match table.into_iter().next() {
        Some((_, Value::Table(fields))) => of_table(name.trim(), fields),
        _ => Err(form.to_owned()),
    }
}

/// Checks the table of an alert.
pub(super) fn of_table(name: &str, fields: Table) -> Result<NamedAlert, String> {
    let is_valid = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_');
    if name.is_empty() || name.len() > MAX_NAME || !name.chars().all(is_valid) {
        return Err(format!("the name of an alert has 1 to {MAX_NAME} letters, digits, - and _"));
    }
    let fields: AlertFields =
        fields.try_into().map_err(|error: toml::de::Error| error.message().to_owned())?;
    let alert = NamedAlert { name: name.to_owned(), fields };
    // Everything except the files is checked here, so that the error names the line of the file.
    alert.config(|_| Ok("https://example.com".to_owned()))?;
    Ok(alert)
}

impl AlertSettings {
    pub(crate) fn extension(&self) -> Result<Alerts, UsageError> {
        let dashboard = &self.address.public_url;
        let mail_server = match (self.mail_server.clone(), self.mail_from.clone()) {
            (Some(smtp), Some(from)) => Some(MailServer { smtp, from, dashboard: dashboard.clone() }),
            (Some(_), None) => {
                return Err(UsageError::new(
                    "mail_server needs a sender: give --mail-from, like stats@example.com",
                ));
            }
            (None, _) => None,
        };
        let mut configs = self.configs()?;
        for config in configs.iter_mut().filter(|config| config.dashboard.is_none()) {
            config.dashboard.clone_from(dashboard);
        }
        Ok(Alerts { mail_server, ..Alerts::new(configs) })
    }

    /// Returns the alerts, with secrets from their files.
    ///
    /// # Errors
    /// If a file cannot be read.
    fn configs(&self) -> Result<Vec<AlertConfig>, UsageError> {
        let config = |alert: &NamedAlert| {
            let config = alert.config(|file| {
                let text = std::fs::read_to_string(file);
                let text = text.map_err(|error| format!("cannot read {}: {error}", file.display()))?;
                Ok(text.trim().to_owned())
            });
            config.map_err(|message| UsageError::new(format!("alerts.{}: {message}", alert.name)))
        };
        self.alerts.iter().map(config).collect()
    }
}

impl NamedAlert {
    fn config(&self, read_file: impl Fn(&Path) -> Result<String, String>) -> Result<AlertConfig, String> {
        let fields = &self.fields;
        let secret = |key: &str, text: &Option<String>, file: &Option<PathBuf>| match (text, file) {
            (Some(_), Some(_)) => Err(format!("{key} and {key}_file are both set: give one of them")),
            (Some(text), None) => Ok(Some(Secret(text.clone()))),
            (None, Some(file)) => read_file(file).map(|text| Some(Secret(text))),
            (None, None) => Ok(None),
        };
        let slack = secret("slack", &fields.slack, &fields.slack_file)?.map(Destination::Slack);
        let webhook = secret("webhook", &fields.webhook, &fields.webhook_file)?.map(Destination::Webhook);
        let email =
            match (&fields.email, secret("smtp", &fields.smtp, &fields.smtp_file)?) {
                (None, None) => None,
                (Some(to), Some(smtp)) => {
                    let from = fields.email_from.clone().or_else(|| to.first().cloned()).unwrap_or_default();
                    Some(Destination::Email(EmailDestination { smtp, from, to: to.clone() }))
                }
                (Some(_), None) => return Err(
                    "email needs a mail server: give smtp, like \"smtps://user:password@mail.example.com\""
                        .to_owned(),
                ),
                (None, Some(_)) => {
                    return Err("smtp is set without receivers: give email, like [\"editors@example.com\"]"
                        .to_owned());
                }
            };
        let site =
            if fields.site == ALL_SITES { fields.site.clone() } else { values::site_spelling(&fields.site)? };
        let default_watch = || match site.as_str() {
            ALL_SITES => vec!["site".to_owned()],
            _ => DEFAULT_WATCH.map(str::to_owned).to_vec(),
        };
        Ok(AlertConfig {
            name: self.name.clone(),
            watch: fields.watch.clone().unwrap_or_else(default_watch),
            site,
            destinations: [slack, webhook, email].into_iter().flatten().collect(),
            quiet: parsed("quiet", &fields.quiet)?,
            summary: parsed("summary", &fields.summary)?,
            dashboard: fields.dashboard.as_deref().map(dashboard).transpose()?,
        })
    }
}

fn dashboard(text: &str) -> Result<Url, String> {
    // The dashboard uses addresses relative to its page, so a path needs a slash at the end.
    let url = Url::parse(&format!("{}/", text.trim_end_matches('/'))).ok();
    let is_plain = |url: &Url| url.query().is_none() && url.fragment().is_none() && url.password().is_none();
    url.filter(|url| matches!(url.scheme(), "http" | "https") && is_plain(url))
        .ok_or_else(|| "dashboard is not an address: give one like \"https://stats.example.com/\"".to_owned())
}

fn parsed<T: std::str::FromStr<Err: fmt::Display>>(
    key: &str,
    text: &Option<String>,
) -> Result<Option<T>, String> {
    text.as_ref().map(|text| text.parse().map_err(|error| format!("{key}: {error}"))).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(fields: &str) -> String {
        alert(&format!("editors={{{fields}}}")).unwrap_err()
    }

    #[test]
    fn an_alert_needs_a_site_and_watches_pages_and_the_site() {
        let alert = alert("editors={site=\"example.com\", slack=\"https://hooks.example/s\"}").unwrap();
        let config =
            AlertSettings { alerts: vec![alert], ..AlertSettings::default() }.configs().unwrap().remove(0);
        assert_eq!((config.name.as_str(), config.site.as_str()), ("editors", "example.com"));
        assert_eq!(config.watch, ["url", "site"]);
        assert!(
            matches!(&config.destinations[..], [Destination::Slack(Secret(url))] if url == "https://hooks.example/s")
        );
    }

    #[test]
    fn an_error_names_the_key_and_shows_no_secret() {
        for (fields, expected) in [
            ("slack=\"https://secret\"", "missing field `site`"),
            ("site=\"a.example\", slak=\"https://secret\"", "unknown field `slak`"),
            ("site=\"a.example\", slack=7", "invalid type"),
            ("site=\"a.example\", slack=\"https://secret", "write name={site="),
            ("site=\"a.example\", quiet=\"night\"", "quiet: \"night\" are not quiet hours"),
            ("site=\"a.example\", summary=\"yearly\"", "summary: \"yearly\" is not an interval"),
            ("site=\"a.example\", dashboard=\"stats.a.example\"", "dashboard is not an address"),
            ("site=\"a.example\", email=[\"a@b.example\"]", "email needs a mail server"),
            ("site=\"a.example\", smtp=\"smtps://u:secret@h\"", "smtp is set without receivers"),
            (
                "site=\"a.example\", slack=\"https://secret\", slack_file=\"f\"",
                "slack and slack_file are both set",
            ),
        ] {
            let error = error(fields);
            assert!(error.contains(expected) && !error.contains("secret"), "{fields}: {error}");
        }
        assert!(alert("a b={site=\"a.example\"}").unwrap_err().contains("the name of an alert"));
    }

    #[test]
    fn secrets_can_be_in_files() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "https://hooks.example/s\n").unwrap();
        let load_configs = |path: &Path| {
            let text =
                format!("editors={{site=\"example.com\", webhook_file={:?}}}", path.display().to_string());
            AlertSettings { alerts: vec![alert(&text).unwrap()], ..AlertSettings::default() }.configs()
        };
        let config = load_configs(file.path()).unwrap().remove(0);
        assert!(
            matches!(&config.destinations[..], [Destination::Webhook(Secret(url))] if url == "https://hooks.example/s")
        );
        let error = load_configs(Path::new("/missing/file")).unwrap_err().to_string();
        assert!(error.starts_with("alerts.editors: cannot read /missing/file"), "{error}");
    }
}
