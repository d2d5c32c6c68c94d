//! `tidemark query`: queries a coordinator and prints the answer.

pub(crate) mod condition;

use crate::connection::{ConnectionOptions, CoordinatorsOption, DEFAULT_COORDINATOR};
use crate::failure::{UsageError, check_complete};
use crate::output;
use crate::settings::values;
use crate::show::answer::{self, QueryShape};
use crate::show::{facts, plan};
use clap::Args;
use std::time::Duration;
use tidemark_client::{ClientError, QueryClient};
use tidemark_coordinator::{answer_to_csv, answer_to_json, explanation_to_json, rows_to_csv};
use tidemark_model::data::time::{Clock as _, EventTime, Granularity};
use tidemark_model::query::MINUTE_STEPS;
use tidemark_model::query::export::{PageOutcome, Pages};
use tidemark_model::query::split_measures;
use tidemark_model::usual::Mode;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;

/// Pause before a page of an export is asked for again if the coordinator is busy.
const BUSY_RETRY: Duration = Duration::from_millis(500);
/// Attempts for a page while the coordinator is busy.
const MAX_ATTEMPTS: u32 = 60;

/// Options of `tidemark query`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Exits with 1 if data is missing in the answer, which it prints nevertheless.

Examples:
  tidemark query --site example.com --by url,url.title --top 10 --versus usual
  tidemark query --site example.com --by country --where device=mobile,tablet --versus 7d
  tidemark query --site example.com --granularity 1h --where 'url^=/news/'
  tidemark query --site example.com --by source --measure 'count(signup),count(signup)/visitors'
  tidemark query --site example.com --where goal=Subscriptions --by visit_story.author --since 7d
  tidemark query --site example.com --by url --since 7d --csv --all > pages.csv")]
pub(crate) struct QueryCommand {
    #[command(flatten)]
    options: QueryOptions,

    /// Also print the plan, with the rows, bytes and time of each step
    ///
    /// The query runs as usual, with the caches as they are. Needs a token for all sites, because sites share files.
    #[arg(long, conflicts_with_all = ["csv", "all"])]
    explain: bool,
}

/// Options that `tidemark query` and `tidemark watch` share.
#[derive(Clone, Debug, Args)]
pub(crate) struct QueryOptions {
    /// Site to query; * for all [default: the only site]
    #[arg(long, value_name = "SITE")]
    site: Option<String>,

    /// Group the answer by url, site, kind or dimensions, separated by commas [default: one row for everything]
    ///
    /// A page has the facts url.title, url.author, url.section, url.tag and url.published_at. So have visit_story, recent_story, visit_entry and previous_url.
    #[arg(long, value_name = "FIELD", value_delimiter = ',')]
    by: Vec<String>,

    /// Measures, separated by commas [default: views]
    ///
    /// A distribution needs one of .p50 .p95 .p99 .max .mean .count, like load_ms.p95. Define your own with count(KIND),
    /// unique(visitor, KIND), sum(VALUE, KIND) or distribution(VALUE, KIND).p95, and divide two with /. A goal has conversions, which is its
    /// default, converting_visitors, reached_visitors, conversion_rate and revenue.
    #[arg(long, value_name = "MEASURE")]
    measure: Vec<String>,

    /// Time range until now: a length like 15m, 2h or 7d, or a start like 2026-12-21 or today [default: 1h]
    #[arg(long, value_name = "LENGTH", value_parser = values::since, conflicts_with_all = ["from", "to"])]
    since: Option<String>,

    /// Start, like -2h, yesterday, 2026-12-21 or RFC 3339; rounded down to the granularity
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    from: Option<String>,

    /// End of the range (exclusive), in the same formats; rounded up to the granularity [default: now]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    to: Option<String>,

    /// Length of the time steps: 1m, 5m, 1h, 1d, 1w, 1month, or all for a single step
    #[arg(long, value_name = "WIDTH", value_parser = granularity, default_value = "all")]
    granularity: String,

    /// Filter events: device=mobile,tablet or device!=bot, or url^=/news/ for a prefix
    ///
    /// A value with a comma needs quotes: 'title="Berlin, Germany"'. url$=.html selects an end, url*=sport a part of the value, and !^=, !$=
    /// and !*= the opposite. Repeat the flag for several conditions, which must all hold. campaign= selects events without a campaign.
    /// goal=NAME selects the conversions of a goal.
    #[arg(long = "where", value_name = "CONDITION", value_parser = condition::parse)]
    conditions: Vec<v1::Filter>,

    /// Measure to sort by, the largest value first [default: the first measure]
    #[arg(long, value_name = "MEASURE")]
    order_by: Option<String>,

    /// Rows per time step, up to 10000 [default: 1000]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    top: Option<u32>,

    /// Print all rows, however many there are
    #[arg(long, requires = "csv", conflicts_with = "top")]
    pub(crate) all: bool,

    /// Compare with usual, or an earlier range: 7d and the like, week, month (28d), year (364d)
    ///
    /// The named lengths keep the weekday. Of a period that has not ended yet, only the elapsed part is compared. usual gives each number
    /// its usual range and a verdict. usual:why adds the reason for an unusual total, and usual:age compares stories by their age.
    /// For further forms, see docs/usual.md.
    #[arg(long, value_name = "LENGTH", value_parser = versus)]
    versus: Option<String>,

    /// Ignore the owner's corrections: count hidden events, and keep moved pages apart
    #[arg(long)]
    uncorrected: bool,

    /// Time zone of days, weeks and months, like America/New_York or UTC [default: the site's time zone]
    ///
    /// The answer names old days that are stored only as days of another zone.
    #[arg(long, value_name = "ZONE", value_parser = values::timezone)]
    timezone: Option<String>,

    #[command(flatten)]
    pub(crate) coordinator: CoordinatorsOption,

    #[command(flatten)]
    pub(crate) connection: ConnectionOptions,

    /// Print the answer as JSON, like POST /v1/query
    #[arg(long)]
    pub(crate) json: bool,

    /// Print the answer as CSV, and its completeness to standard error
    #[arg(long, conflicts_with = "json")]
    pub(crate) csv: bool,
}

fn granularity(text: &str) -> Result<String, String> {
    if text == MINUTE_STEPS {
        return Ok(text.to_owned());
    }
    text.parse::<Granularity>()
        .map(|granularity| granularity.name().to_owned())
        .map_err(|error| error.to_string())
}

fn versus(text: &str) -> Result<String, String> {
    let usual = Mode::parse(text).map_err(|error| error.message)?;
    if usual.is_some() || matches!(text, "week" | "month" | "year") {
        Ok(text.to_owned())
    } else {
        values::offset(text)
    }
}

/// Runs the query and prints the answer.
pub(crate) async fn run(QueryCommand { options, explain }: &QueryCommand) -> anyhow::Result<()> {
    let options = &options.with_site().await?;
    if *explain {
        return print_explanation(options).await;
    }
    if options.all {
        return print_all(options).await;
    }
    // A spreadsheet needs a row for each time step.
    let query = v1::Query { fill: options.csv.then_some(true), ..options.query() };
    let (client, at) = connect(options).await?;
    let answer = client.query(query).await.map_err(|error| name_remedy(error, at))?;
    if options.json {
        output::print_json(&format!("{}\n", answer_to_json(&answer)))?;
    } else if options.csv {
        print_csv(&answer)?;
    } else {
        output::print(&as_table(&answer, &options.shape()))?;
    }
    check_complete(answer.facts.is_some_and(|facts| facts.complete))
}

async fn print_explanation(options: &QueryOptions) -> anyhow::Result<()> {
    let (client, at) = connect(options).await?;
    let explanation = client.explain(options.query()).await.map_err(|error| name_remedy(error, at))?;
    let answer = explanation.answer.clone().unwrap_or_default();
    if options.json {
        output::print_json(&format!("{}\n", explanation_to_json(&explanation)))?;
    } else {
        output::print(&format!(
            "{}\n{}",
            as_table(&answer, &options.shape()),
            plan::table(&explanation.plan)
        ))?;
    }
    check_complete(answer.facts.is_some_and(|facts| facts.complete))
}

/// Formats an answer as a table, with its facts below.
pub(crate) fn as_table(answer: &v1::Answer, shape: &QueryShape) -> String {
    let table = answer::table(answer, shape, output::terminal_width());
    let facts = answer.facts.clone().unwrap_or_default();
    let line = facts::line(&facts);
    // Bold red, if the terminal supports it.
    let line = if facts.complete { line } else { console::style(line).red().bold().to_string() };
    let mut text = format!("{table}\n{line}\n");
    for hint in facts::hints(&facts) {
        text += &format!("{}\n", console::style(hint).yellow());
    }
    text
}

/// Prints an answer as CSV, and its facts to standard error, so that a partial answer never looks complete.
///
/// Returns `false` once the reader has closed the pipe.
pub(crate) fn print_csv(answer: &v1::Answer) -> anyhow::Result<bool> {
    note_facts(&answer.facts.clone().unwrap_or_default());
    Ok(output::print_csv(&answer_to_csv(answer))?)
}

fn note_facts(facts: &v1::Facts) {
    output::note(&facts::line(facts));
    for hint in facts::hints(facts) {
        output::note(&hint);
    }
}

/// Prints all rows as CSV, page by page.
async fn print_all(options: &QueryOptions) -> anyhow::Result<()> {
    let (client, at) = connect(options).await?;
    let query = v1::Query { fill: Some(true), ..options.query() };
    let mut pages = Pages::of(with_absolute_times(query, SystemClock.now())?);
    let mut is_first = true;
    let mut is_complete = true;
    let mut attempts = 0;
    while let Some(query) = pages.next_query() {
        let answer = match client.query_if_it_fits(query).await {
            Ok(Some(answer)) => answer,
            Ok(None) => {
                pages.split()?;
                continue;
            }
            Err(ClientError::Busy(_)) if !is_first && attempts < MAX_ATTEMPTS => {
                attempts += 1;
                tokio::time::sleep(BUSY_RETRY).await;
                continue;
            }
            Err(error) => return Err(name_remedy(error, at)),
        };
        attempts = 0;
        let facts = answer.facts.clone().unwrap_or_default();
        match pages.judge(&answer)? {
            PageOutcome::Complete | PageOutcome::Partial(_) => {}
            PageOutcome::Split => continue,
            PageOutcome::Repeat(pause) => {
                tokio::time::sleep(pause).await;
                continue;
            }
        }
        if is_first || !facts.complete {
            note_facts(&facts);
        }
        let csv = if is_first { answer_to_csv(&answer) } else { rows_to_csv(&answer) };
        if !output::print_csv(&csv)? {
            return Ok(());
        }
        is_first = false;
        is_complete &= facts.complete;
    }
    check_complete(is_complete)
}

/// Replaces times relative to now, so that all pages of an export have the same range. The coordinator knows the site's time zone, so dates
/// stay as they are.
fn with_absolute_times(query: v1::Query, now: EventTime) -> Result<v1::Query, UsageError> {
    let time = |flag: &str, text: &str, default: &str| {
        let text = if text.is_empty() { default } else { text };
        let is_date = text != "now" && !text.starts_with('-') && !text.contains('T');
        if is_date {
            return Ok(text.to_owned());
        }
        let time = EventTime::parse(text, now).map_err(|error| UsageError::new(format!("{flag}: {error}")));
        time.map(|time| time.to_string())
    };
    Ok(v1::Query { from: time("--from", &query.from, "-1h")?, to: time("--to", &query.to, "now")?, ..query })
}

/// Connects to the first coordinator that answers. Returns its address as well.
async fn connect(options: &QueryOptions) -> anyhow::Result<(QueryClient, &str)> {
    let addresses = &options.coordinator.at;
    let dial = options.connection.dial(addresses)?;
    let mut last = ClientError::Address { address: String::new() };
    for at in addresses {
        match QueryClient::connect_with(at, &dial).await {
            Ok(client) => return Ok((client, at)),
            Err(error) => last = error,
        }
    }
    Err(name_remedy(last, &addresses.join(", ")))
}

pub(crate) fn name_remedy(error: ClientError, at: &str) -> anyhow::Error {
    match error {
        ClientError::InvalidQuery(message) => UsageError::new(name_flags(&message)).into(),
        ClientError::Unreachable { message, .. } => anyhow::anyhow!(
            "no coordinator answers at {at} ({message}): start one with `tidemark demo` or `tidemark node --single`, \
             or give its address with --at"
        ),
        ClientError::Other { code: tonic::Code::Unimplemented, .. } => anyhow::anyhow!(
            "{at} is not the port of a coordinator: give one with --at, like {DEFAULT_COORDINATOR}"
        ),
        error => error.into(),
    }
}

/// Names the flag instead of the field: `measures[1]: ...` becomes `--measure: ...`.
fn name_flags(message: &str) -> String {
    let Some((field, rest)) = message.split_once(": ") else { return message.to_owned() };
    let flag = match field.split('[').next().unwrap_or(field) {
        "site" => "--site",
        "from" => "--from",
        "to" => "--to",
        "granularity" => "--granularity",
        "measures" => "--measure",
        "groupBy" => "--by",
        name if name.starts_with("filters") => "--where",
        "orderBy" => "--order-by",
        "limit" => "--top",
        "versus" => "--versus",
        "timezone" => "--timezone",
        _ => return message.to_owned(),
    };
    format!("{flag}: {rest}")
}

/// Returns the site for a query that names none. A choice among several could change the numbers of a script unnoticed.
fn only_site(listing: &v1::SitesReply) -> Result<String, UsageError> {
    let reason = match listing.sites.as_slice() {
        _ if !listing.complete => "the list of sites is incomplete",
        [site] => return Ok(site.clone()),
        [] => "no site has events",
        _ => "there are several sites",
    };
    Err(UsageError::new(format!("--site: {reason}: give one, like --site example.com")))
}

impl QueryOptions {
    /// Returns the options with a site. Asks the coordinator if `--site` is missing.
    pub(crate) async fn with_site(&self) -> anyhow::Result<Self> {
        if self.site.is_some() {
            return Ok(self.clone());
        }
        let listing = self.list_sites().await.map_err(|error| {
            UsageError::new(format!("--site: is missing, and the sites cannot be listed: {error:#}"))
        })?;
        Ok(Self { site: Some(only_site(&listing)?), ..self.clone() })
    }

    async fn list_sites(&self) -> anyhow::Result<v1::SitesReply> {
        let (client, at) = connect(self).await?;
        client.sites().await.map_err(|error| name_remedy(error, at))
    }

    pub(crate) fn query(&self) -> v1::Query {
        let text = |option: &Option<String>| option.clone().unwrap_or_default();
        v1::Query {
            site: text(&self.site),
            from: self.since.clone().unwrap_or_else(|| text(&self.from)),
            to: text(&self.to),
            granularity: self.granularity.clone(),
            measures: self.measure.iter().flat_map(|list| split_measures(list)).map(str::to_owned).collect(),
            group_by: self.by.clone(),
            filters: self.conditions.clone(),
            order_by: text(&self.order_by),
            limit: self.top.unwrap_or_default(),
            versus: text(&self.versus),
            uncorrected: self.uncorrected,
            limit_per_site: 0,
            timezone: text(&self.timezone),
            week_start: String::new(),
            fill: None,
        }
    }

    pub(crate) fn shape(&self) -> QueryShape {
        QueryShape {
            groups: self.by.len(),
            granularity: self.granularity.clone(),
            versus: self.versus.clone().unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::{Command, CommandLine};
    use clap::Parser as _;

    fn options(line: &str) -> Result<QueryOptions, clap::Error> {
        let words = ["tidemark", "query"].into_iter().chain(line.split(' '));
        match CommandLine::try_parse_from(words)?.command {
            Command::Query(command) => Ok(command.options),
            other => panic!("{other:?} is not a query"),
        }
    }

    #[test]
    fn every_flag_is_part_of_the_query() {
        let line = "--site example.com --by url,device --measure views,sum(price,buy),load_ms.p95 --since 2h --granularity 5m \
                    --where device=mobile --where url^=/a --order-by load_ms.p95 --top 10 --versus 7d --uncorrected --timezone asia/tokyo";
        let query = options(line).unwrap().query();
        let expected = v1::Query {
            site: "example.com".into(),
            from: "-2h".into(),
            to: String::new(),
            granularity: "5m".into(),
            measures: vec!["views".into(), "sum(price,buy)".into(), "load_ms.p95".into()],
            group_by: vec!["url".into(), "device".into()],
            filters: vec![
                v1::Filter {
                    dimension: "device".into(),
                    r#in: vec!["mobile".into()],
                    ..v1::Filter::default()
                },
                v1::Filter { dimension: "url".into(), prefix: Some("/a".into()), ..v1::Filter::default() },
            ],
            order_by: "load_ms.p95".into(),
            limit: 10,
            versus: "7d".into(),
            uncorrected: true,
            limit_per_site: 0,
            timezone: "Asia/Tokyo".into(),
            week_start: String::new(),
            fill: None,
        };
        assert_eq!(query, expected);
    }

    #[test]
    fn versus_takes_the_forms_of_the_usual() {
        for form in ["usual", "usual:age", "usual:share:1h"] {
            assert_eq!(versus(form).unwrap(), form);
        }
        assert!(versus("usually").unwrap_err().contains("usual:sum"));
    }

    #[test]
    fn only_a_single_site_is_a_default() {
        for (count, complete, expected) in
            [(1, true, Some("0.de")), (1, false, None), (0, true, None), (2, true, None)]
        {
            let sites = (0..count).map(|number| format!("{number}.de")).collect();
            let listing = v1::SitesReply { sites, complete, calendars: Vec::new() };
            assert_eq!(only_site(&listing).ok().as_deref(), expected);
        }
    }

    #[test]
    fn fixed_times_replace_since() {
        let query = options("--site s.de --from -2h --to 2015-05-18T00:00:00Z").unwrap().query();
        assert_eq!((query.from.as_str(), query.to.as_str()), ("-2h", "2015-05-18T00:00:00Z"));
        assert!(options("--site s.de --since 1h --from -2h").is_err());
        assert!(options("--site s.de --since tomorrow").is_err());
        assert_eq!(options("--site s.de --since yesterday").unwrap().query().from, "yesterday");
        assert_eq!(options("--site s.de --from today --to now").unwrap().query().to, "now");
    }

    #[test]
    fn an_error_names_the_flag_instead_of_the_field() {
        assert_eq!(name_flags("measures[1]: \"x\" is not a measure"), "--measure: \"x\" is not a measure");
        assert_eq!(name_flags("filters[0].dimension: is unknown"), "--where: is unknown");
        assert_eq!(name_flags("too many rows: ask for less"), "too many rows: ask for less");
    }

    #[test]
    fn an_invalid_query_exits_with_2_and_a_missing_coordinator_with_1() {
        let at = "http://127.0.0.1:8100";
        let invalid = name_remedy(ClientError::InvalidQuery("limit: is too large".into()), at);
        assert_eq!(
            (crate::failure::exit_code(&invalid), invalid.to_string().as_str()),
            (2, "--top: is too large")
        );
        let address = at.to_owned();
        let unreachable = name_remedy(ClientError::Unreachable { address, message: "refused".into() }, at);
        assert_eq!(crate::failure::exit_code(&unreachable), 1);
        assert!(unreachable.to_string().contains("tidemark demo"));
    }
}
