//! `tidemark events`: prints single events, the newest first, or follows them.

mod refused;

use self::refused::RefusedOptions;
use crate::commands::query::{condition, name_remedy};
use crate::connection::{ConnectionOptions, CoordinatorOption};
use crate::failure::check_complete;
use crate::output;
use crate::settings::values;
use crate::show::facts;
use crate::show::grid::{Align, Grid, clean};
use clap::Args;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_client::{ClientError, QueryClient};
use tidemark_coordinator::{events_to_csv, readable_url, stored_event_to_json};
use tidemark_model::data::events::list;
use tidemark_model::query::event_search::MAX_EVENTS;
use tidemark_proto::v1;

/// Pause before a broken stream is opened again.
const RECONNECT: Duration = Duration::from_secs(1);
/// Ids of printed events that are kept, to leave them out after a reconnect.
const MAX_PRINTED: usize = 20_000;

/// Options of `tidemark events`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tidemark events --site example.com --since 10m
  tidemark events --site example.com --url /a --visitor ann --where kind=purchase
  tidemark events --site example.com --follow
  tidemark events --refused --since 1h
  tidemark events --site example.com --since 1d --limit 10000 --csv > events.csv")]
pub(crate) struct EventsOptions {
    /// Site of the events; * for all sites
    #[arg(long, value_name = "SITE", default_value = "*")]
    site: String,

    /// URLs, separated by commas; a URL with a comma needs quotes
    #[arg(long, value_name = "URL", value_parser = condition::parse_urls)]
    url: Vec<v1::Filter>,

    /// Visitor as sent with the event, or the hash that this command prints
    #[arg(long, value_name = "VISITOR")]
    visitor: Option<String>,

    /// Time range until now: a length like 15m, 2h or 7d, or a start like 2026-12-21 or today [default: 1h]
    #[arg(long, value_name = "LENGTH", value_parser = values::since, conflicts_with_all = ["from", "to"])]
    since: Option<String>,

    /// Start, like -2h, yesterday, 2026-12-21 or RFC 3339
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    from: Option<String>,

    /// End of the range (exclusive), in the same formats [default: none]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    to: Option<String>,

    /// Filter events, as in `tidemark query`; also by kind: kind=purchase
    #[arg(long = "where", value_name = "CONDITION", value_parser = condition::parse)]
    conditions: Vec<v1::Filter>,

    /// Number of events, up to 10000 [default: 100]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=MAX_EVENTS as i64))]
    limit: Option<u32>,

    /// Print the newest events, and then each event that arrives
    #[arg(long, conflicts_with_all = ["to", "csv"])]
    follow: bool,

    /// Time zone of dates and of the output, like America/New_York or UTC [default: the site's time zone]
    #[arg(long, value_name = "ZONE", value_parser = values::timezone)]
    timezone: Option<String>,

    #[command(flatten)]
    coordinator: CoordinatorOption,

    #[command(flatten)]
    connection: ConnectionOptions,

    #[command(flatten)]
    refused: RefusedOptions,

    /// Print one event per line as JSON, like GET /v1/events
    #[arg(long)]
    json: bool,

    /// Print CSV
    #[arg(long, conflicts_with = "json")]
    csv: bool,
}

pub(crate) async fn run(options: &EventsOptions) -> anyhow::Result<()> {
    if options.refused.refused {
        return refused::run(options).await;
    }
    let at = &options.coordinator.at;
    let dial = options.connection.dial([at])?;
    let client = QueryClient::connect_with(at, &dial).await.map_err(|error| name_remedy(error, at))?;
    if !options.follow {
        let reply = find(&client, options.request()).await.map_err(|error| name_remedy(error, at))?;
        return print(options, &reply);
    }
    let mut printed = BTreeSet::new();
    loop {
        match follow(&client, options, &mut printed).await {
            Ok(()) => return Ok(()),
            Err(FollowError::Output(error)) => return Err(error.into()),
            // The client opens its connection again.
            Err(FollowError::Stream(ClientError::Unreachable { .. } | ClientError::Busy(_))) => {
                output::note("the stream broke: connecting again");
                tokio::time::sleep(RECONNECT).await;
            }
            Err(FollowError::Stream(error)) => return Err(name_remedy(error, at)),
        }
    }
}

enum FollowError {
    Stream(ClientError),
    Output(std::io::Error),
}

/// Prints events as they arrive, until the reader closes the pipe.
async fn follow(
    client: &QueryClient,
    options: &EventsOptions,
    printed: &mut BTreeSet<String>,
) -> Result<(), FollowError> {
    let mut replies = client.follow_events(options.request()).await.map_err(FollowError::Stream)?;
    while let Some(reply) = replies.next().await.map_err(FollowError::Stream)? {
        if printed.len() > MAX_PRINTED {
            printed.clear();
        }
        let new = reply.events.iter().filter(|event| printed.insert(event.id.clone()));
        let lines: String = new.map(|event| options.line(event, &reply)).collect();
        // Other lines than JSON have no control characters.
        if !output::print_json(&lines).map_err(FollowError::Output)? {
            return Ok(());
        }
        if reply.left_out > 0 {
            output::note(&format!("{} more events are left out: filter them", reply.left_out));
        }
        note_missing(&reply);
    }
    Err(FollowError::Stream(ClientError::Busy("the stream has ended".to_owned())))
}

/// Finds events, in several steps if a step takes too long.
async fn find(client: &QueryClient, mut request: v1::EventsRequest) -> Result<v1::EventsReply, ClientError> {
    let mut all = client.find_events(request.clone()).await?;
    let limit = if request.limit == 0 { 100 } else { request.limit };
    while !all.next.is_empty() && all.events.len() < limit as usize {
        request.before.clone_from(&all.next);
        request.limit = limit - all.events.len() as u32;
        let mut more = client.find_events(request.clone()).await?;
        all.events.append(&mut more.events);
        more.missing.retain(|missing| !all.missing.contains(missing));
        all.missing.append(&mut more.missing);
        all.next = more.next;
    }
    Ok(all)
}

fn print(options: &EventsOptions, reply: &v1::EventsReply) -> anyhow::Result<()> {
    if options.csv {
        output::print_csv(&events_to_csv(reply))?;
    } else if options.json {
        let lines = reply.events.iter().map(|event| options.line(event, reply));
        output::print_json(&lines.collect::<String>())?;
    } else {
        let columns = ["time", "kind", "url", "visitor", "fields", "state"];
        let mut grid = Grid::new(columns.map(|name| (name.to_owned(), Align::Left)).to_vec());
        for event in &reply.events {
            grid.push(options.cells(event, reply).into());
        }
        output::print(&grid.draw(output::terminal_width()))?;
    }
    let count = match reply.events.len() {
        1 => "1 event".to_owned(),
        count => format!("{count} events"),
    };
    let more = if reply.next.is_empty() { "" } else { ", and there are older ones: see --limit and --to" };
    output::note(&format!("{count}{more}"));
    note_missing(reply);
    check_complete(reply.missing.is_empty())
}

/// Prints the parts that were not searched, so that a partial answer never looks complete.
fn note_missing(reply: &v1::EventsReply) {
    for missing in &reply.missing {
        let mut line = format!("INCOMPLETE: {}", facts::reason(missing));
        clean(&mut line);
        output::note(&line);
    }
}

impl EventsOptions {
    fn request(&self) -> v1::EventsRequest {
        let text = |option: &Option<String>| option.clone().unwrap_or_default();
        // Repeated flags add URLs to one list.
        let url = self
            .url
            .iter()
            .cloned()
            .reduce(|all, more| v1::Filter { r#in: [all.r#in, more.r#in].concat(), ..all });
        v1::EventsRequest {
            site: self.site.clone(),
            from: self.since.clone().unwrap_or_else(|| text(&self.from)),
            to: text(&self.to),
            filters: url.into_iter().chain(self.conditions.clone()).collect(),
            visitor: text(&self.visitor),
            limit: self.limit.unwrap_or_default(),
            timezone: text(&self.timezone),
            ..v1::EventsRequest::default()
        }
    }

    fn line(&self, event: &v1::StoredEvent, reply: &v1::EventsReply) -> String {
        if self.json {
            return format!("{}\n", stored_event_to_json(event, reply));
        }
        let [time, kind, url, visitor, fields, state] = self.cells(event, reply);
        let mut line = format!("{time}  {kind:<8}  {url}  {visitor:<16}  {fields}  {state}");
        clean(&mut line);
        format!("{line}\n")
    }

    /// Returns time, kind, URL, visitor, other fields and state of an event.
    fn cells(&self, event: &v1::StoredEvent, reply: &v1::EventsReply) -> [String; 6] {
        let json = stored_event_to_json(event, reply);
        let text = |name: &str| json[name].as_str().unwrap_or_default().to_owned();
        let site = if self.site == "*" { text("site") } else { String::new() };
        let fields = ["dimensions", "values"].into_iter().filter_map(|part| json[part].as_object()).flatten();
        let fields = fields.filter(|(_, value)| value.as_str() != Some("")).map(|(name, value)| {
            format!("{name}={}", value.as_str().map_or_else(|| value.to_string(), list::readable))
        });
        // Texts are valid UTF-8.
        let properties = event.event.as_ref().map(|event| String::from_utf8_lossy(&event.properties));
        let fields =
            fields.chain(properties.filter(|text| !text.is_empty()).map(|text| format!("properties={text}")));
        let mut state = vec![if event.commit > 0 { "committed" } else { "counted" }];
        state.extend(event.late.then_some("late"));
        state.extend(event.handed_on.iter().map(|delivery| delivery.destination.as_str()));
        let url = format!("{site}{}", readable_url(&text("url")));
        let fields = fields.collect::<Vec<String>>().join(" ");
        [text("time"), text("kind"), url, text("visitor"), fields, state.join(", ")]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::{Command, CommandLine};
    use clap::Parser as _;
    use v1::event::{DimensionsEntry, ValuesEntry};

    fn options(line: &str) -> Result<EventsOptions, clap::Error> {
        let words = ["tidemark", "events"].into_iter().chain(line.split(' '));
        match CommandLine::try_parse_from(words)?.command {
            Command::Events(options) => Ok(options),
            other => panic!("{other:?} is not a search for events"),
        }
    }

    fn request(line: &str) -> Result<v1::EventsRequest, clap::Error> {
        options(line).map(|options| options.request())
    }

    #[test]
    fn every_flag_is_part_of_the_request() {
        let line = "--site s.de --url /a,/b --visitor ann --since 10m --where kind=purchase --limit 7";
        let request = request(line).unwrap();
        let filters: Vec<String> = request.filters.iter().map(condition::format).collect();
        assert_eq!(filters, ["url=/a,/b", "kind=purchase"]);
        let filters = self::request("--url /a --url \"/b,c\",/d").unwrap().filters;
        assert_eq!(condition::format(&filters[0]), r#"url=/a,"/b,c",/d"#);
        let texts = [request.site, request.from, request.visitor, request.to];
        assert_eq!((texts, request.limit), (["s.de", "-10m", "ann", ""].map(str::to_owned), 7));
    }

    #[test]
    fn a_line_has_dimensions_values_and_properties() {
        let event = v1::Event {
            url: "/%C3%BCber/buy".into(),
            kind: "purchase".into(),
            dimensions: vec![DimensionsEntry { key: "plan".into(), value: "pro".into() }],
            values: vec![ValuesEntry { key: "price".into(), value: 7 }],
            properties: r#"{"order": 12}"#.into(),
            ..v1::Event::default()
        };
        let stored = v1::StoredEvent { event: Some(event), ..v1::StoredEvent::default() };
        let line = options("--site s.de").unwrap().line(&stored, &v1::EventsReply::default());
        assert!(line.contains("  /über/buy  "), "{line}");
        assert!(line.contains(r#"  plan=pro price=7 properties={"order": 12}  counted"#), "{line}");
    }

    #[test]
    fn a_stream_has_no_end_and_a_limit_has_bounds() {
        for line in
            ["--site s.de --follow --to now", "--site s.de --limit 10001", "--site s.de --follow --csv"]
        {
            assert!(request(line).is_err(), "{line}");
        }
    }
}
