//! Summaries that owners have chosen in the dashboard.
//!
//! Thousands of them can be due at eight o'clock. So one task reads them one after another, and they share the connections to the server.

use crate::config::{AlertConfig, AlertError, Destination, EmailDestination, Secret};
use crate::delivery::email::{EmailSender, mailbox};
use crate::delivery::{Connections, Delivery};
use crate::metrics::AlertMetrics;
use crate::summary::schedule::{Audience, SummarySchedule};
use reqwest::Url;
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_coordinator::CoordinatorApi;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::join_sites;
use tidemark_model::owner::view::for_author;
use tidemark_model::owner::{Content, alert_name};
use tidemark_proto::v1;
use tokio::sync::OnceCell;
use tokio::time::sleep;

/// Server that sends the mails of owners.
#[derive(Clone, Debug)]
pub struct MailServer {
    /// As in [`EmailDestination`].
    pub smtp: Secret,
    /// Address of the sender.
    pub from: String,
    /// As in [`AlertConfig`].
    pub dashboard: Option<Url>,
}

impl MailServer {
    /// Job of the one member that sends these mails. No alert can have this name.
    pub const DUTY: &str = "owners.mails";

    pub(crate) fn check(&self) -> Result<(), String> {
        let senders = EmailSender::for_each_receiver(&self.to(vec![self.from.clone()]));
        senders.map(drop).map_err(|error| format!("mail_server or mail_from is invalid: {error}"))
    }

    pub(crate) fn to(&self, to: Vec<String>) -> EmailDestination {
        EmailDestination { smtp: self.smtp.clone(), from: self.from.clone(), to }
    }

    fn alert(&self, record: &v1::OwnerRecord, mail: &v1::Mail, to: &[String]) -> AlertConfig {
        // A stored address that cannot be sent to must not keep the mail from the others.
        let to = to.iter().filter(|address| mailbox(address).is_some()).cloned().collect();
        AlertConfig {
            name: alert_name(record),
            site: join_sites(&record.sites),
            watch: Vec::new(),
            destinations: vec![Destination::Email(self.to(to))],
            quiet: None,
            summary: mail.interval.parse().ok(),
            dashboard: self.dashboard.clone(),
        }
    }

    /// Divides the receivers of a mail by the numbers that they get.
    fn audiences(
        &self,
        record: &v1::OwnerRecord,
        mail: &v1::Mail,
        connections: &Connections,
        metrics: &AlertMetrics,
    ) -> Result<Vec<Audience>, AlertError> {
        let view = mail.view.clone().unwrap_or_default();
        let mut parts = Vec::new();
        for author in mail.authors.iter().filter(|author| mailbox(&author.to).is_some()) {
            parts.push((for_author(&view, &author.name), std::slice::from_ref(&author.to)));
        }
        if mail.authors.is_empty() {
            parts.push((view, &mail.to));
        }
        let mut audiences = Vec::new();
        for (view, to) in parts {
            let deliveries = Delivery::for_alert(&self.alert(record, mail, to), connections, metrics)?;
            audiences.push(Audience { view, deliveries });
        }
        Ok(audiences)
    }

    /// Looks for due mails at this interval, without end.
    pub(crate) async fn run(self, api: CoordinatorApi, interval: Duration, metrics: AlertMetrics) {
        let connections = Connections::default();
        let mut schedules = BTreeMap::new();
        let mut last_round = api.now();
        loop {
            sleep(interval).await;
            let Some(settings) = api.settings() else { continue };
            let since = std::mem::replace(&mut last_round, api.now());
            let is_on_duty = OnceCell::new();
            let mut earlier = std::mem::take(&mut schedules);
            for (record, content) in settings.in_effect() {
                let Content::Mail(mail) = content else { continue };
                let alert = self.alert(record, mail, &mail.to);
                let since = since.max(EventTime::from_unix_ms(record.created_ms));
                let mut schedule = earlier.remove(&record.id).unwrap_or_else(|| SummarySchedule::new(since));
                if schedule.is_time(&api, &alert)
                    && *is_on_duty.get_or_init(|| api.is_on_duty(Self::DUTY)).await
                {
                    match self.audiences(record, mail, &connections, &metrics) {
                        Ok(audiences) => schedule.send(&api, &alert, audiences).await,
                        Err(error) => {
                            tracing::warn!(site = alert.site, %error, "cannot send an owner's mail")
                        }
                    }
                }
                schedules.insert(record.id.clone(), schedule);
            }
        }
    }
}
