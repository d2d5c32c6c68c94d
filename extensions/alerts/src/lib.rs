//! Alerts and summaries: messages about the views of a site, to Slack, webhooks and mailboxes. Also the list of most read pages
//! for the site's readers, which shares headlines and links with summaries.
//!
//! ```text
//! query --answers--> views --> detector --> outbox --> message --> delivery --> webhook, Slack, e-mail
//!                      '-----> summary --------------'
//! ```
//!
//! Of the nodes and coordinators with an alert, one sends its messages. The store has what was sent.
#![forbid(unsafe_code)]

mod config;
mod delivery;
pub mod detection;
mod link_route;
mod metrics;
mod most_read;
mod owner_mails;
mod reading;
mod route;
mod status;
mod summary;
mod task;
mod test_route;
#[cfg(test)]
mod tests;

pub use config::{AlertConfig, AlertError, Destination, EmailDestination, Secret};
pub use most_read::MostReadQuestion;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub use most_read::fuzz_feed;
pub use owner_mails::MailServer;

use delivery::{Connections, Delivery};
pub use metrics::AlertMetrics;
use std::time::Duration;
use task::AlertTask;
use tidemark_coordinator::{CoordinatorApi, Extension, ExtensionError, FixedKind, FixedSetting};
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_server::routes::Routes;
use tokio_util::sync::CancellationToken;

/// Alerts of a coordinator: one background task for each.
#[derive(Clone, Debug)]
pub struct Alerts {
    /// Alerts of the same name on other members are the same alert.
    pub configs: Vec<AlertConfig>,
    /// Interval at which alerts read recent views. Not zero.
    pub interval: Duration,
    /// Without it, this coordinator sends none of the mails that owners have chosen.
    pub mail_server: Option<MailServer>,
}

impl Alerts {
    /// Returns alerts that read recent views every five seconds.
    pub const fn new(configs: Vec<AlertConfig>) -> Self {
        Self { configs, interval: Duration::from_secs(5), mail_server: None }
    }
}

impl Extension for Alerts {
    fn start(&self, api: &CoordinatorApi, shutdown: &CancellationToken) -> Result<Routes, ExtensionError> {
        config::check_all(&self.configs, api.schema())?;
        let metrics = AlertMetrics::new(&mut api.registry());
        let mut tasks = Vec::new();
        for alert in &self.configs {
            let deliveries = Delivery::for_alert(alert, &Connections::default(), &metrics)?;
            tasks.push(AlertTask::new(alert, api.clone(), deliveries));
        }
        if let Some(server) = self.mail_server.clone() {
            server.check()?;
            let sending = server.run(api.clone(), self.interval, metrics);
            tokio::spawn(shutdown.clone().run_until_cancelled_owned(sending));
        }
        let statuses = tasks.iter().map(AlertTask::status).collect();
        for task in tasks {
            tokio::spawn(shutdown.clone().run_until_cancelled_owned(task.run(self.interval)));
        }
        Ok(route::routes(statuses)
            .merge(test_route::routes(api, &self.configs))
            .merge(link_route::routes(api, self.mail_server.as_ref()))
            .merge(most_read::routes(api)))
    }

    fn duties(&self) -> Vec<String> {
        let mails = self.mail_server.as_ref().map(|_| MailServer::DUTY.to_owned());
        self.configs.iter().map(|alert| alert.name.clone()).chain(mails).collect()
    }

    fn fixed_settings(&self) -> Vec<FixedSetting> {
        let server = |server: &MailServer| FixedSetting {
            kind: FixedKind::MailServer,
            sites: vec![ALL_SITES.to_owned()],
            text: server.from.clone(),
        };
        let mut fixed = Vec::from_iter(self.mail_server.as_ref().map(server));
        for alert in &self.configs {
            for destination in &alert.destinations {
                if let (Destination::Email(email), Some(interval)) = (destination, alert.summary) {
                    let text = format!("{} to {}", interval.name(), email.to.join(", "));
                    fixed.push(FixedSetting { kind: FixedKind::Mail, sites: vec![alert.site.clone()], text });
                }
            }
        }
        fixed
    }
}
