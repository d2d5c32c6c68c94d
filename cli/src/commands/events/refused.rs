//! `tidemark events --refused`: lists refused events, and sends them again.

use super::EventsOptions;
use crate::commands::query::name_remedy;
use crate::failure::UsageError;
use crate::output;
use crate::show::grid::{Align, Grid};
use clap::Args;
use std::fmt::Write as _;
use tidemark_client::{ClientError, Link, open};
use tidemark_coordinator::answer_to_csv;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::data::web::canonical;
use tidemark_node::clock::SystemClock;
use tidemark_proto::MAX_MEMBER_MESSAGE_BYTES;
use tidemark_proto::v1::refused_events_client::RefusedEventsClient;
use tidemark_proto::v1::{self, Reason};
use tidemark_refused::json::{refused_event_text, refused_to_json, refused_to_table};

/// Options for refused events.
#[derive(Clone, Debug, Args)]
pub(super) struct RefusedOptions {
    /// Print refused events instead, with the reasons; filter them by --site, --since and --reason
    #[arg(long, conflicts_with_all = ["url", "visitor", "from", "to", "conditions", "follow", "timezone"])]
    pub(super) refused: bool,

    /// Reasons, separated by commas, like too_late,bad_url [default: all]
    #[arg(long, value_name = "REASON", value_delimiter = ',', value_parser = reason, requires = "refused")]
    reason: Vec<Reason>,

    /// Send refused events again, with their original times; each counts once
    ///
    /// Do this after you have corrected the setting for which they were refused. Events that count now are no longer listed. By default up to
    /// 10000 events.
    #[arg(long, requires = "refused", conflicts_with_all = ["json", "csv"])]
    resend: bool,
}

fn reason(text: &str) -> Result<Reason, String> {
    let parsed = Reason::ALL.into_iter().find(|reason| reason.name() == text);
    parsed.ok_or_else(|| {
        let all: Vec<String> = Reason::ALL.iter().map(|reason| reason.name()).collect();
        format!("{text:?} is not a reason: give {}", all.join(", "))
    })
}

impl EventsOptions {
    fn refused_request(&self, now: EventTime) -> Result<v1::ListRefusedRequest, UsageError> {
        let sites = match self.site.as_str() {
            "*" => Vec::new(),
            site => {
                let no_site =
                    |_| UsageError::new(format!("--site: {site:?} is not a host name, like example.com"));
                vec![canonical::site(site).map_err(no_site)?.into_owned()]
            }
        };
        let since = self.since.as_ref().map(|since| EventTime::parse(since, now)).transpose();
        let since = since.map_err(|error| UsageError::new(format!("--since: {error}")))?;
        Ok(v1::ListRefusedRequest {
            sites,
            reasons: self.refused.reason.iter().map(|&reason| reason.into()).collect(),
            since_ms: since.map_or(0, EventTime::as_unix_ms),
            limit: self.limit.unwrap_or_default(),
        })
    }

    async fn connect_to_refused(&self) -> anyhow::Result<RefusedEventsClient<Link>> {
        let at = &self.coordinator.at;
        let link = open(at, &self.connection.dial([at])?).await.map_err(|error| name_remedy(error, at))?;
        Ok(RefusedEventsClient::new(link).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES))
    }

    fn failed(&self, status: &tonic::Status) -> anyhow::Error {
        let at = &self.coordinator.at;
        name_remedy(ClientError::Other { code: status.code(), message: status.message().to_owned() }, at)
    }
}

pub(super) async fn run(options: &EventsOptions) -> anyhow::Result<()> {
    let request = options.refused_request(SystemClock.now())?;
    let mut client = options.connect_to_refused().await?;
    if options.refused.resend {
        let reply = client.resend(request).await.map_err(|status| options.failed(&status))?.into_inner();
        output::print(&resent(&reply))?;
        return check(&reply.missing, reply.failed);
    }
    let reply = client.list(request).await.map_err(|status| options.failed(&status))?.into_inner();
    if options.json {
        output::print_json(&format!("{}\n", refused_to_json(&reply)))?;
    } else if options.csv {
        for missing in &reply.missing {
            output::note(&format!("INCOMPLETE: {missing}"));
        }
        output::print_csv(&answer_to_csv(&refused_to_table(&reply)))?;
    } else {
        output::print(&table(&reply, output::terminal_width()))?;
    }
    check(&reply.missing, 0)
}

fn check(missing: &[String], failed: u32) -> anyhow::Result<()> {
    match (missing.is_empty(), failed) {
        (true, 0) => Ok(()),
        (false, 0) => anyhow::bail!("some nodes did not answer"),
        _ => anyhow::bail!("some events were not acknowledged: send them again later"),
    }
}

fn table(reply: &v1::ListRefusedReply, max_width: Option<usize>) -> String {
    let has_messages = reply.events.iter().any(|event| !event.message.is_empty());
    let mut columns = vec!["time", "reason", "site", "refused by"];
    columns.extend(has_messages.then_some("message"));
    columns.push("event");
    let mut grid = Grid::new(columns.into_iter().map(|name| (name.to_owned(), Align::Left)).collect());
    for event in &reply.events {
        let time = EventTime::from_unix_ms(event.refused_at_ms).to_string();
        let mut row = vec![time, event.reason().name(), event.site.clone(), event.refused_by.clone()];
        row.extend(has_messages.then(|| event.message.clone()));
        row.push(refused_event_text(event));
        grid.push(row);
    }
    let mut text = match reply.events.len() {
        0 => "No refused events.\n".to_owned(),
        1 => format!("{}\n1 refused event\n", grid.draw(max_width)),
        events => format!("{}\n{events} refused events\n", grid.draw(max_width)),
    };
    if reply.has_more {
        text += "There are more: raise --limit, or select a --site, --reason or shorter --since.\n";
    }
    for left_out in &reply.left_out {
        let events = left_out.events;
        let reason = left_out.reason().name();
        let site = if left_out.site.is_empty() { "no valid site" } else { &left_out.site };
        _ = writeln!(text, "Without a copy, because there were too many: {events} {reason} of {site}");
    }
    for missing in &reply.missing {
        let _ = writeln!(text, "INCOMPLETE: {missing}");
    }
    text
}

fn resent(reply: &v1::ResendReply) -> String {
    let mut text = format!("{} events sent again: {} count now", reply.sent, reply.counted);
    if reply.duplicate > 0 {
        _ = write!(text, ", {} had counted before", reply.duplicate);
    }
    for rejected in &reply.rejected {
        _ = write!(text, ", {} refused again ({})", rejected.events, rejected.reason().name());
    }
    if reply.failed > 0 {
        _ = write!(text, ", {} not acknowledged ({})", reply.failed, reply.failure);
    }
    text.push('\n');
    if reply.has_more {
        text += "There are more: repeat the command.\n";
    }
    for missing in &reply.missing {
        let _ = writeln!(text, "INCOMPLETE: {missing}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::{Command, CommandLine};
    use clap::Parser as _;
    use tidemark_proto::v1::refused_event::Content;

    fn options(line: &[&str]) -> Result<EventsOptions, clap::Error> {
        match CommandLine::try_parse_from([&["tidemark", "events", "--refused"], line].concat())?.command {
            Command::Events(options) => Ok(options),
            other => panic!("{other:?} lists no refused events"),
        }
    }

    #[test]
    fn flags_select_events() {
        let line =
            ["--site", "Example.com", "--since", "10m", "--reason", "too_late,bad_url", "--limit", "5"];
        let request = options(&line).unwrap().refused_request(EventTime::from_unix_ms(700_000)).unwrap();
        let expected = v1::ListRefusedRequest {
            sites: vec!["example.com".into()],
            reasons: vec![Reason::TooLate.into(), Reason::BadUrl.into()],
            since_ms: 100_000,
            limit: 5,
        };
        assert_eq!(request, expected);
        assert_eq!(
            options(&["--site", "*"]).unwrap().refused_request(EventTime::EPOCH).unwrap(),
            v1::ListRefusedRequest::default()
        );
        assert!(options(&["--site", "*", "--reason", "late"]).unwrap_err().to_string().contains("too_late"));
        assert!(options(&["--site", "a/b"]).unwrap().refused_request(EventTime::EPOCH).is_err());
    }

    #[test]
    fn the_table_names_what_is_missing() {
        let event = v1::RefusedEvent {
            reason: Reason::Unreadable.into(),
            refused_by: "coordinator".into(),
            message: "url is 7: give a path".into(),
            content: Some(Content::Json(r#"{"url":7}"#.into())),
            ..v1::RefusedEvent::default()
        };
        let left_out =
            v1::LeftOutEvents { site: "a.example".into(), reason: Reason::TooLate.into(), events: 9 };
        let reply = v1::ListRefusedReply {
            events: vec![event],
            left_out: vec![left_out],
            has_more: false,
            missing: vec!["n2 did not answer".into()],
            counted: Vec::new(),
        };
        let expected = "
 time                  reason      site  refused by   message                event
──────────────────────────────────────────────────────────────────────────────────────
 1970-01-01T00:00:00Z  unreadable        coordinator  url is 7: give a path  {\"url\":7}

1 refused event
Without a copy, because there were too many: 9 too_late of a.example
INCOMPLETE: n2 did not answer
";
        assert_eq!(table(&reply, None), expected[1..]);
    }

    #[test]
    fn the_result_of_sending_again_has_all_outcomes() {
        let reply = v1::ResendReply {
            sent: 10,
            counted: 4,
            duplicate: 3,
            rejected: vec![v1::ReasonCount { reason: Reason::TooLate.into(), events: 2 }],
            failed: 1,
            failure: "no node".into(),
            ..v1::ResendReply::default()
        };
        let expected = "10 events sent again: 4 count now, 3 had counted before, 2 refused again (too_late), \
                        1 not acknowledged (no node)\n";
        assert_eq!(resent(&reply), expected);
    }
}
