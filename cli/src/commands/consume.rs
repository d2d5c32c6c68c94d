//! `tidemark consume`: posts the messages of a Kafka topic to a coordinator.

use crate::commands::logs::state;
use crate::commands::serve::ProcessContext;
use crate::connection::{ConnectionOptions, CoordinatorOption};
use crate::output;
use crate::process::listen::listen;
use crate::process::{log, shutdown};
use crate::settings::access::AccessSettings;
use crate::settings::{LogFormat, values};
use anyhow::Context as _;
use clap::Args;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tidemark_destinations::consume::{ConsumeReport, Consumer, ConsumerConfig};
use tidemark_model::data::digits::thousands;
use tidemark_node::clock::SystemClock;

/// Options of `tidemark consume`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  tidemark consume --brokers kafka-1:9092,kafka-2:9092 --topic events

Each message is one event or several, as POST /v1/events accepts them. It counts once, however often the command is stopped or killed.")]
pub(crate) struct ConsumeOptions {
    /// Brokers of the Kafka cluster, separated by commas
    #[arg(long, value_name = "HOST:PORT", value_parser = values::host_port, value_delimiter = ',', required = true)]
    brokers: Vec<String>,

    /// Topic to consume
    #[arg(long, value_name = "NAME", value_parser = topic)]
    topic: String,

    /// Name of the Kafka cluster, if there are several, or if the topic was created again
    ///
    /// The name is part of the identity of a message: under a new name, the same offsets count again.
    #[arg(long, value_name = "NAME", default_value = "")]
    cluster: String,

    /// Exit when all messages are read that exist now; without this flag the command waits for more
    #[arg(long)]
    until_end: bool,

    /// Folder with the position in the topic [default: ~/.local/state/tidemark]
    #[arg(long, value_name = "FOLDER")]
    state: Option<PathBuf>,

    /// Serve /metrics on this address; beyond loopback it needs --tls and --tokens
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,

    #[command(flatten)]
    coordinator: CoordinatorOption,

    #[command(flatten)]
    connection: ConnectionOptions,

    #[command(flatten)]
    access: AccessSettings,
}

/// Parses the name of a topic, which is a part of the name of a file.
fn topic(text: &str) -> Result<String, String> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if (1..=249).contains(&text.len()) && text.bytes().all(is_valid) {
        Ok(text.to_owned())
    } else {
        Err("a topic has 1 to 249 letters, digits and . _ -".to_owned())
    }
}

/// Consumes the topic until its end or a signal, and prints a report.
pub(crate) async fn run(options: &ConsumeOptions) -> anyhow::Result<()> {
    log::start("warn", LogFormat::Text)?;
    let address = &options.coordinator.at;
    let (ca, credential) = options.connection.http(address)?;
    let config = ConsumerConfig {
        brokers: options.brokers.clone(),
        topic: options.topic.clone(),
        cluster: options.cluster.clone(),
        coordinator: address.parse().with_context(|| format!("{address} is not an address"))?,
        ca,
        credential,
        positions: state::folder(options.state.as_deref())?.join("topics"),
        until_end: options.until_end,
    };
    let stopped = shutdown::on_signal()?;
    let consumer = Consumer::new(config, Arc::new(SystemClock))?;
    if let Some(address) = options.listen {
        options.access.check("--listen", address)?;
        let secured = ProcessContext::new().secured(&options.access, true)?;
        let port = listen(address, "--listen").await?;
        tokio::spawn(consumer.serve_metrics(port, &secured.access, secured.tls, stopped.clone()));
    }
    let ended = tokio::select! {
        ended = consumer.run() => ended,
        () = stopped.cancelled() => Ok(()),
    };
    output::print(&to_text(&consumer.report()))?;
    Ok(ended?)
}

fn to_text(report: &ConsumeReport) -> String {
    let ConsumeReport { messages, accepted, duplicate, rejected, refused, first_refused, deleted, ahead } =
        report;
    let mut text = format!(
        "{} messages: {} events accepted, of which {} had counted before\n",
        thousands(*messages),
        thousands(*accepted),
        thousands(*duplicate)
    );
    let mut list = |what: &str, by_reason: &BTreeMap<String, u64>| {
        for (reason, &count) in by_reason {
            text += &format!("{} {what}: {reason}\n", thousands(count));
        }
    };
    list("events rejected", rejected);
    list("messages refused", refused);
    if let Some(first) = first_refused {
        text += &format!("the first refused one is {first}\n");
    }
    if *deleted > 0 {
        text += &format!(
            "{} messages are lost: deleted from the topic before they were read; raise its retention\n",
            thousands(*deleted)
        );
    }
    if *ahead > 0 {
        text += &format!(
            "{} messages have a timestamp in the future, and may count twice if the position is lost; correct the producer's clock\n",
            thousands(*ahead)
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_has_every_message() {
        let report = ConsumeReport {
            messages: 1_200,
            accepted: 1_190,
            duplicate: 3,
            rejected: [("too_late".to_owned(), 4)].into(),
            refused: [("bad_seal_time".to_owned(), 6)].into(),
            first_refused: Some("message 0 of partition 1: raise accept_late".to_owned()),
            deleted: 2,
            ahead: 5,
        };
        let text = to_text(&report);
        for line in [
            "1,200 messages: 1,190 events accepted, of which 3 had counted before",
            "4 events rejected: too_late",
            "6 messages refused: bad_seal_time",
            "2 messages are lost: deleted from the topic before they were read; raise its retention",
            "5 messages have a timestamp in the future, and may count twice if the position is lost; correct the producer's clock",
            "the first refused one is message 0 of partition 1: raise accept_late",
        ] {
            assert!(text.lines().any(|found| found == line), "{line:?} is not in\n{text}");
        }
    }

    #[test]
    fn a_topic_is_a_name_of_a_file() {
        assert_eq!(topic("web.events_2-x").as_deref(), Ok("web.events_2-x"));
        for text in ["", "a/b", "a b", &"a".repeat(250)] {
            assert!(topic(text).is_err(), "{text}");
        }
    }
}
