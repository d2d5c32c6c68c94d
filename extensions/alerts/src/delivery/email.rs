//! Messages by e-mail.

use crate::config::{EmailDestination, Secret};
use crate::delivery::SendError;
use crate::delivery::message::AlertMessage;
use lettre::address::Envelope;
use lettre::message::header::ContentType;
use lettre::message::{Mailbox, MultiPart};
use lettre::transport::smtp::extension::ClientId;
use lettre::{Address, AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor};
use reqwest::Url;
use std::time::{Duration, SystemTime};

const MAX_RECEIVERS: usize = 20;
const CONNECT_WITHIN: Duration = Duration::from_secs(10);

/// Sends mails to one receiver of an alert. Servers refuse a whole mail because of one address that they do not know, so each receiver gets
/// a mail of its own.
pub(crate) struct EmailSender {
    transport: AsyncSmtpTransport<Tokio1Executor>,
    from: Mailbox,
    /// All receivers, for the header.
    to: Vec<Mailbox>,
    receiver: Address,
}

impl EmailSender {
    /// Returns a sender for each receiver. Each mail opens a connection and closes it.
    pub(crate) fn for_each_receiver(email: &EmailDestination) -> Result<Vec<Self>, String> {
        let address = |field: &str, text: &str| {
            mailbox(text)
                .ok_or_else(|| format!("{field} has {text:?}: give an address like editors@example.com"))
        };
        if email.to.is_empty() || email.to.len() > MAX_RECEIVERS {
            return Err(format!("email has {} addresses: give 1 to {MAX_RECEIVERS}", email.to.len()));
        }
        let to = email.to.iter().map(|text| address("email", text)).collect::<Result<Vec<_>, _>>()?;
        let from = address("email_from", &email.from)?;
        let transport = transport(&email.smtp, &from.email)?;
        let sender = |receiver: &Mailbox| Self {
            transport: transport.clone(),
            from: from.clone(),
            to: to.clone(),
            receiver: receiver.email.clone(),
        };
        Ok(to.iter().map(sender).collect())
    }

    pub(crate) const fn receiver(&self) -> &Address {
        &self.receiver
    }

    pub(crate) async fn send(&self, message: &AlertMessage) -> Result<(), SendError> {
        let since_epoch = Duration::from_millis(u64::try_from(message.at.as_unix_ms()).unwrap_or(0));
        let id = format!("<{}@{}>", message.id, self.from.email.domain());
        let mail = Message::builder()
            .from(self.from.clone())
            .subject(message.title.as_str())
            .date(SystemTime::UNIX_EPOCH + since_epoch)
            .message_id(Some(id));
        let mail = self.to.iter().fold(mail, |mail, to| mail.to(to.clone()));
        let envelope = Envelope::new(Some(self.from.email.clone()), vec![self.receiver.clone()]);
        let mail = mail.envelope(envelope.map_err(|error| failed(&error, true))?);
        let mail = match &message.html {
            Some(html) => mail.multipart(MultiPart::alternative_plain_html(message.text(), html.clone())),
            None => mail.header(ContentType::TEXT_PLAIN).body(message.text()),
        };
        let mail = mail.map_err(|error| failed(&error, true))?;
        let sent = self.transport.send(mail).await;
        sent.map(|_| ()).map_err(|error| failed(&error, error.is_permanent()))
    }
}

/// Parses an address, and writes its domain in ASCII: many servers accept no other.
pub(crate) fn mailbox(text: &str) -> Option<Mailbox> {
    let Mailbox { name, email } = text.parse().ok()?;
    let domain =
        url::Host::parse(email.domain()).map_or_else(|_| email.domain().to_owned(), |host| host.to_string());
    Some(Mailbox::new(name, Address::new(email.user(), domain).ok()?))
}

fn failed(error: &dyn std::error::Error, is_final: bool) -> SendError {
    SendError { message: error.to_string(), is_final }
}

fn transport(Secret(url): &Secret, from: &Address) -> Result<AsyncSmtpTransport<Tokio1Executor>, String> {
    let malformed =
        || "smtp is not a mail server: give a URL like smtps://user:password@mail.example.com".to_owned();
    let parsed = Url::parse(url).ok().filter(|url| url.has_host()).ok_or_else(malformed)?;
    let is_encrypted = match parsed.scheme() {
        "smtps" => true,
        "smtp" => parsed.query_pairs().any(|(name, value)| name == "tls" && value == "required"),
        _ => return Err(malformed()),
    };
    if parsed.password().is_some() && !is_encrypted {
        return Err(
            "smtp would send its password unencrypted: give smtps://, or add ?tls=required".to_owned()
        );
    }
    let mut builder = AsyncSmtpTransport::<Tokio1Executor>::from_url(url).map_err(|_| malformed())?;
    // Strict servers refuse a greeting without a full domain name, and a machine's own name rarely is one. The path of the URL can give another.
    if parsed.path().len() <= 1 {
        builder = builder.hello_name(ClientId::Domain(from.domain().to_owned()));
    }
    Ok(builder.timeout(Some(CONNECT_WITHIN)).build())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(smtp: &str, from: &str, to: &[&str]) -> String {
        let to = to.iter().map(|&to| to.to_owned()).collect();
        let email = EmailDestination { smtp: Secret(smtp.to_owned()), from: from.to_owned(), to };
        EmailSender::for_each_receiver(&email).err().unwrap_or_default()
    }

    #[test]
    fn a_bad_address_or_server_is_named_and_a_password_needs_encryption() {
        let good = "smtps://user:secret@mail.example.com";
        assert_eq!(error(good, "a@example.com", &["b@example.com"]), "");
        assert_eq!(
            error("smtp://u:secret@mail.example.com?tls=required", "a@example.com", &["b@example.com"]),
            ""
        );
        for (smtp, from, to, expected) in [
            (good, "a@example.com", vec![], "email has 0 addresses"),
            (good, "a@example.com", vec!["b"], "email has \"b\""),
            (good, "", vec!["b@example.com"], "email_from has \"\""),
            ("mail.example.com", "a@example.com", vec!["b@example.com"], "smtp is not a mail server"),
            ("smtp://u:secret@mail.example.com", "a@example.com", vec!["b@example.com"], "unencrypted"),
            ("smtp://u:secret@h?tls=opportunistic", "a@example.com", vec!["b@example.com"], "unencrypted"),
        ] {
            let error = error(smtp, from, &to);
            assert!(error.contains(expected) && !error.contains("secret"), "{error}");
        }
    }
}
