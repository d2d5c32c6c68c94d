//! Settings of alerts.

use crate::detection::quiet_hours::QuietHours;
use crate::detection::summary::SummaryInterval;
use reqwest::Url;
use std::collections::BTreeSet;
use std::fmt;
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::schema::Schema;

/// Most alerts of a coordinator. Each one asks for views every few seconds.
const MAX_ALERTS: usize = 32;
/// Most dimensions that an alert watches.
const MAX_WATCHED: usize = 4;
/// Measure that alerts watch.
pub(crate) const VIEWS: &str = "views";
pub(crate) const VISITORS: &str = "visitors";

/// Messages about a site.
#[derive(Clone, Debug)]
pub struct AlertConfig {
    /// Name, unique among the alerts of the coordinator.
    pub name: String,
    /// Site, or `*` for all sites.
    pub site: String,
    /// Dimensions whose values are compared with their usual views: `url`, `site`, `section` and the like.
    pub watch: Vec<String>,
    /// Receivers of the messages.
    pub destinations: Vec<Destination>,
    /// Hours without messages, in the time zone of the site.
    pub quiet: Option<QuietHours>,
    /// Interval of summaries; `None` sends none.
    pub summary: Option<SummaryInterval>,
    /// Address at which the receivers reach the dashboard; `None` for the one that the coordinator listens on.
    pub dashboard: Option<Url>,
}

/// Receiver of messages.
#[derive(Clone, Debug)]
pub enum Destination {
    /// URL that accepts a POST of a message in JSON.
    Webhook(Secret),
    /// URL of an incoming webhook in the format of Slack.
    Slack(Secret),
    /// Mailboxes.
    Email(EmailDestination),
}

/// Mailboxes, and the server that delivers to them.
#[derive(Clone, Debug)]
pub struct EmailDestination {
    /// URL of the server: `smtps://user:password@host`, or `smtp://host` without encryption and password.
    pub smtp: Secret,
    /// Address of the sender.
    pub from: String,
    /// Addresses of the receivers.
    pub to: Vec<String>,
}

/// Text that logs and errors do not show, such as a URL with a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// Invalid alert. Correct the field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("alerts.{alert}: {message}")]
pub struct AlertError {
    alert: String,
    message: String,
}

impl AlertConfig {
    pub(crate) fn error(&self, message: impl Into<String>) -> AlertError {
        AlertError { alert: self.name.clone(), message: message.into() }
    }

    pub(crate) fn dashboard_url(&self, api: &CoordinatorApi) -> Option<Url> {
        self.dashboard.clone().or_else(|| api.url()?.parse().ok())
    }

    fn check(&self, schema: &Schema) -> Result<(), AlertError> {
        if self.destinations.is_empty() {
            return Err(self.error("has no receiver: give slack, webhook or email"));
        }
        if self.watch.is_empty() && self.summary.is_none() {
            return Err(self.error("sends nothing: give watch, like [\"url\"], or summary"));
        }
        if self.watch.len() > MAX_WATCHED {
            return Err(
                self.error(format!("watch has {} dimensions: give at most {MAX_WATCHED}", self.watch.len()))
            );
        }
        let is_known = |name: &str| {
            ["url", "site"].contains(&name) || schema.dimensions().iter().any(|dimension| dimension == name)
        };
        if let Some(unknown) = self.watch.iter().find(|name| !is_known(name)) {
            return Err(
                self.error(format!("watch has {unknown:?}: give url, site or a dimension of the cluster"))
            );
        }
        if self.site == ALL_SITES && self.watch.iter().any(|name| name != "site") {
            return Err(self.error("an alert about all sites compares sites: give watch = [\"site\"]"));
        }
        if schema.measure(VIEWS).is_none() {
            return Err(self.error(format!(
                "needs the measure {VIEWS}: give all members --add-measures 'views=count(view)'"
            )));
        }
        Ok(())
    }
}

pub(crate) fn check_all(alerts: &[AlertConfig], schema: &Schema) -> Result<(), AlertError> {
    let mut names = BTreeSet::new();
    for (at, alert) in alerts.iter().enumerate() {
        if at >= MAX_ALERTS {
            return Err(alert.error(format!("is one too many: give at most {MAX_ALERTS} alerts")));
        }
        if !names.insert(&alert.name) {
            return Err(alert.error("is defined twice: give each alert a name of its own"));
        }
        alert.check(schema)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alert(site: &str, watch: &[&str]) -> AlertConfig {
        AlertConfig {
            name: "editors".to_owned(),
            site: site.to_owned(),
            watch: watch.iter().map(|&name| name.to_owned()).collect(),
            destinations: vec![Destination::Slack(Secret("https://hooks.example/secret".to_owned()))],
            quiet: None,
            summary: None,
            dashboard: None,
        }
    }

    #[test]
    fn an_invalid_alert_is_named_with_its_remedy() {
        let check =
            |alerts: &[AlertConfig]| check_all(alerts, &Schema::default()).map_err(|error| error.to_string());
        assert_eq!(
            check(&[alert("example.com", &["url", "site", "section"]), alert("*", &["site"])]).unwrap_err(),
            "alerts.editors: is defined twice: give each alert a name of its own"
        );
        for (alert, expected) in [
            (alert("example.com", &["colour"]), "\"colour\": give url, site or a dimension"),
            (alert("example.com", &[]), "sends nothing: give watch"),
            (alert("*", &["url"]), "give watch = [\"site\"]"),
            (AlertConfig { destinations: Vec::new(), ..alert("a", &["url"]) }, "has no receiver: give slack"),
        ] {
            let error = check(&[alert]).unwrap_err();
            assert!(error.starts_with("alerts.editors: ") && error.contains(expected), "{error}");
        }
        let many: Vec<_> =
            (0..33).map(|at| AlertConfig { name: at.to_string(), ..alert("a", &["url"]) }).collect();
        assert_eq!(check(&many[..32]), Ok(()));
        assert!(check(&many).unwrap_err().contains("at most 32"));
    }

    #[test]
    fn debug_output_has_no_secret() {
        let shown = format!("{:?}", alert("example.com", &["url"]));
        assert!(!shown.contains("hooks") && shown.contains("(secret)"), "{shown}");
    }
}
