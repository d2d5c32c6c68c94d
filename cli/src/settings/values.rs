//! Parsers for values of settings.

use std::borrow::Cow;
use std::num::NonZeroU32;
use tidemark_edge::Sites;
use tidemark_history::format::cold::OldEvents;
use tidemark_history::store::StoreLocation;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::calendar::{Timezone, TimezoneError, WeekStart, WeekStartError};
use tidemark_model::data::schema::Measure;
use tidemark_model::data::time::{EventTime, parse_offset};
use tidemark_model::data::web::canonical::{self, KeepParams};
use tracing_subscriber::EnvFilter;

pub(crate) use tidemark_server::settings::values::{duration, host_port, listen, timeout};

/// Checks a duration in the format of queries: `30m`, `7d`.
pub(crate) fn offset(text: &str) -> Result<String, String> {
    parse_offset(text).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

/// Checks a time zone. Returns its IANA name.
pub(crate) fn timezone(text: &str) -> Result<String, String> {
    text.parse::<Timezone>().map(|timezone| timezone.to_string()).map_err(|error| error.to_string())
}

/// Parses `site=zone`.
pub(crate) fn site_timezone(text: &str) -> Result<(String, Timezone), String> {
    let (site, zone) = text.split_once('=').ok_or("write site=zone, like example.com=America/New_York")?;
    Ok((site_or_all(site)?, zone.parse().map_err(|error: TimezoneError| error.to_string())?))
}

/// Parses `site=day`.
pub(crate) fn site_week_start(text: &str) -> Result<(String, WeekStart), String> {
    let (site, day) = text.split_once('=').ok_or("write site=day, like example.com=sunday")?;
    Ok((site_or_all(site)?, day.parse().map_err(|error: WeekStartError| error.to_string())?))
}

/// Parses `site=form`.
pub(crate) fn site_old_events(text: &str) -> Result<(String, OldEvents), String> {
    let (site, form) = text.split_once('=').ok_or("write site=form, like example.com=returning")?;
    Ok((site_or_all(site)?, form.parse()?))
}

/// Parses `site=times`.
pub(crate) fn site_times(text: &str) -> Result<(String, NonZeroU32), String> {
    let (site, times) = text.split_once('=').ok_or("write site=times, like example.com=20")?;
    let site = canonical::site(site).map_err(|_| format!("{site:?} is not a site"))?;
    let times = times.parse().map_err(|_| format!("{times:?} is not a whole number above 0"))?;
    Ok((site.into_owned(), times))
}

/// Parses the start of a range until now, given as its length (`7d`) or as a time (`2026-12-21`, `yesterday`). Returns a time in the
/// format of queries.
pub(crate) fn since(text: &str) -> Result<String, String> {
    if parse_offset(text).is_ok() {
        return Ok(format!("-{text}"));
    }
    let message = || {
        format!(
            "{text:?} is neither a length like 15m, 2h or 7d, nor a time like 2026-12-21, today or yesterday"
        )
    };
    EventTime::parse(text, EventTime::EPOCH).map(|_| text.to_owned()).map_err(|_| message())
}

/// Parses the address of a server: a URL, or `host:port`.
pub(crate) fn server(text: &str) -> Result<String, String> {
    match text {
        "" => Err("is empty: give http://host:port".to_owned()),
        text if text.contains("://") => Ok(text.trim_end_matches('/').to_owned()),
        text => Ok(format!("http://{text}")),
    }
}

/// Parses addresses of servers, separated by commas.
pub(crate) fn servers(text: &str) -> Result<Vec<String>, String> {
    text.split(',').map(|address| server(address.trim())).collect()
}

/// Parses the address of a collector for trace spans.
pub(crate) fn collector(text: &str) -> Result<String, String> {
    let is_plain = text.strip_prefix("http://").is_some_and(|rest| !rest.trim_end_matches('/').contains('/'));
    if is_plain && text.len() > "http://".len() {
        Ok(text.trim_end_matches('/').to_owned())
    } else {
        Err(format!(
            "{text:?} is not a collector: give http://host:port, of a collector on this machine or near it"
        ))
    }
}

/// Parses a site, and returns its canonical name.
pub(crate) fn site(text: &str) -> Result<String, String> {
    let site = canonical::site(text).map(Cow::into_owned);
    site.map_err(|_| format!("{text:?} is not a site: give a host name, like example.com"))
}

/// Parses a site, and keeps its spelling: links need it, and so do the hashes of imported visitors.
pub(crate) fn site_spelling(text: &str) -> Result<String, String> {
    site(text).map(|name| canonical::site_spelling(text).map_or(name, Cow::into_owned))
}

pub(crate) fn cluster_name(text: &str) -> Result<String, String> {
    NodeId::new(text).map(|name| name.to_string()).map_err(|error| error.to_string())
}

pub(crate) fn secret_key(text: &str) -> Result<String, String> {
    if text.chars().count() >= 16 {
        Ok(text.to_owned())
    } else {
        Err("is too short: give at least 16 characters".to_owned())
    }
}

/// Checks `site` or `site=origin`.
pub(crate) fn edge_site(text: &str) -> Result<String, String> {
    Sites::parse([text]).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

pub(crate) fn replication(text: &str) -> Result<Replication, String> {
    let owners = text.parse().ok().and_then(Replication::new);
    owners.ok_or_else(|| format!("{text:?} is not a number of owners: give 1 to {}", Replication::MAX))
}

pub(crate) fn shard_count(text: &str) -> Result<ShardCount, String> {
    let count = text.parse().ok().and_then(ShardCount::new);
    count.ok_or_else(|| {
        format!("{text:?} is not a number of shards: give a power of two from 1 to {}", ShardCount::MAX)
    })
}

/// Checks `site:parameter`.
pub(crate) fn keep_param(text: &str) -> Result<String, String> {
    KeepParams::parse([text]).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

/// Measures of one value of the flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MeasureList(pub(crate) Vec<Measure>);

/// Parses a site, or `*` for all sites.
pub(crate) fn site_or_all(text: &str) -> Result<String, String> {
    if text == "*" { Ok(text.to_owned()) } else { site(text) }
}

pub(crate) fn location(text: &str) -> Result<StoreLocation, String> {
    match text.parse() {
        // History in memory would end with the process, and other commands could not read it.
        Ok(StoreLocation::Memory) => {
            Err("memory: is for tests; give a folder or s3://bucket/prefix".to_owned())
        }
        Ok(location) => Ok(location),
        Err(error) => Err(error.to_string()),
    }
}

/// Splits measures at their commas. Commas within parentheses belong to a measure.
pub(crate) fn split_measures(text: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let separators = move |c: char| {
        match c {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        c == ',' && depth == 0
    };
    text.split(separators).map(str::trim)
}

pub(crate) fn measures(text: &str) -> Result<MeasureList, String> {
    let measures = split_measures(text).map(str::parse::<Measure>);
    measures.collect::<Result<_, _>>().map(MeasureList).map_err(|error| error.to_string())
}

pub(crate) fn log_filter(text: &str) -> Result<String, String> {
    match EnvFilter::builder().parse(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(format!(
            "{text:?} is not a log filter ({error}): give a level like info, or also levels of modules: info,tidemark_node=debug"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_text_is_a_list_of_measures_or_an_error(text in "[a-z=(), ]{0,30}") {
            let _ = measures(&text);
        }
    }

    #[test]
    fn the_address_of_a_member_is_a_host_and_a_port() {
        for text in ["10.0.0.2:7100", "node-2.internal:7100", "[::1]:7100"] {
            assert_eq!(host_port(text).as_deref(), Ok(text));
        }
        for text in
            ["n2", "10.0.0.2", "host:", "host:0", "host:http", "::1:7100", "a b:1", "http://h:1", ":1"]
        {
            host_port(text).expect_err(text);
        }
    }

    #[test]
    fn measures_are_separated_by_the_commas_outside_parentheses() {
        let MeasureList(parsed) = measures("views=count(view), read=sum(engaged_ms, engage)").unwrap();
        let names: Vec<String> = parsed.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["views=count(view)", "read=sum(engaged_ms, engage)"]);
        assert!(measures("views=count(view),").is_err());
    }

    #[test]
    fn a_server_without_a_scheme_uses_http() {
        assert_eq!(server("127.0.0.1:8100").unwrap(), "http://127.0.0.1:8100");
        assert_eq!(server("http://host:1/").unwrap(), "http://host:1");
    }

    #[test]
    fn shard_counts_are_powers_of_two() {
        assert_eq!(shard_count("64"), Ok(ShardCount::DEFAULT));
        for text in ["0", "3", "8192", "many"] {
            assert!(shard_count(text).expect_err(text).contains("power of two"));
        }
    }
}
