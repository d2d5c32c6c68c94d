//! Parsers for values of settings.
//!
//! Owns: the spelling of durations, sizes, addresses, members and lists of measures, and errors that show valid values.
//! Does not own: the settings (`settings`), names and measures themselves (`tidemark_model`).

use std::borrow::Cow;
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_edge::Sites;
use tidemark_history::cold::OldEvents;
use tidemark_history::store::{IdentityError, StoreIdentity, StoreLocation};
use tidemark_journal::{SyncPolicy, SyncPolicyError};
use tidemark_model::cluster::member::{NodeId, Zone, ZoneError};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::calendar::{Timezone, TimezoneError, WeekStart, WeekStartError};
use tidemark_model::data::canonical::{self, KeepParams};
use tidemark_model::data::schema::Measure;
use tidemark_model::data::sharding::ShardCount;
use tidemark_model::data::time::{EventTime, parse_offset};
use tracing_subscriber::EnvFilter;

const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ByteSize(pub(crate) u64);

/// Units of sizes, with their number of bytes.
const SIZE_UNITS: [(&str, u64); 9] = [
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    // The last one, because the others end with it.
    ("B", 1),
];

/// Parses a size: a whole number and a unit. `KiB`, `MiB`, `GiB` and `TiB` are powers of 1024; `KB`, `MB`, `GB` and `TB` are powers of
/// 1000; `B` is a byte. Case does not matter, and a space between number and unit is allowed.
///
/// # Errors
/// If the text is not a size. The message shows valid ones.
pub(crate) fn size(text: &str) -> Result<ByteSize, String> {
    let error =
        || format!("{text:?} is not a size: give a whole number and B, KiB, MiB, GiB or TiB, like 64MiB");
    let lower = text.to_ascii_lowercase();
    let by_unit = SIZE_UNITS
        .iter()
        .find_map(|(unit, bytes)| Some((lower.strip_suffix(&unit.to_ascii_lowercase())?, bytes)));
    let (number, unit_bytes) = by_unit.ok_or_else(error)?;
    let number = number.trim();
    if number.is_empty() || !number.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(error());
    }
    let number: u64 = number.parse().map_err(|_| error())?;
    number.checked_mul(*unit_bytes).map(ByteSize).ok_or_else(error)
}

/// Parses a size of at least one batch, so that every batch is accepted.
pub(crate) fn size_of_batches(text: &str) -> Result<ByteSize, String> {
    let bytes = size(text)?;
    let least = tidemark_proto::MAX_BATCH_BYTES as u64;
    if bytes.0 >= least {
        Ok(bytes)
    } else {
        Err(format!("{text} is less than one batch: give at least {}MiB", least >> 20))
    }
}

/// Parses a duration: `90s`, `48h`, `1h 30m`, `20years`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|_| {
        format!("{text:?} is not a duration: give a number and a unit, like 500ms, 2s, 48h or 20years")
    })
}

/// Parses a time limit: more than 0, and at most an hour.
pub(crate) fn timeout(text: &str) -> Result<Duration, String> {
    let timeout = duration(text)?;
    if !timeout.is_zero() && timeout <= MAX_TIMEOUT {
        Ok(timeout)
    } else {
        Err(format!("{text:?} is not a time limit: give more than 0s and at most 1h"))
    }
}

/// Formats a duration as a setting.
pub(crate) fn duration_text(duration: Duration) -> String {
    let hours = duration.as_secs() / 3600;
    if hours > 0 && duration == Duration::from_secs(hours * 3600) {
        // humantime would print 48h as 2days.
        format!("{hours}h")
    } else {
        humantime::format_duration(duration).to_string()
    }
}

/// Formats a size as a setting, in whole GiB or MiB.
pub(crate) fn size_text(bytes: u64) -> String {
    match bytes % (1 << 30) {
        0 => format!("{}GiB", bytes >> 30),
        _ => format!("{}MiB", bytes >> 20),
    }
}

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

pub(crate) fn listen(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        format!("{text:?} is not an address to listen on: give IP:PORT, like 127.0.0.1:7100 (0.0.0.0 is every interface)")
    })
}

/// Parses the address of a server: a URL, or `host:port`.
pub(crate) fn server(text: &str) -> Result<String, String> {
    match text {
        "" => Err("is empty: give http://host:port".to_owned()),
        text if text.contains("://") => Ok(text.trim_end_matches('/').to_owned()),
        text => Ok(format!("http://{text}")),
    }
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

pub(crate) fn node_id(text: &str) -> Result<NodeId, String> {
    NodeId::new(text).map_err(|error| error.to_string())
}

/// Checks `host:port`.
pub(crate) fn host_port(text: &str) -> Result<String, String> {
    let error =
        || format!("{text:?} is not an address: write host:port, like 10.0.0.2:7100 or node-2.example:7100");
    let (host, port) = text.rsplit_once(':').ok_or_else(error)?;
    let in_brackets = host.starts_with('[') && host.ends_with(']');
    let host_is_plain = !host.is_empty() && (in_brackets || !host.contains([':', '/', ' ']));
    if host_is_plain && port.parse::<u16>().is_ok_and(|port| port > 0) {
        Ok(text.to_owned())
    } else {
        Err(error())
    }
}

pub(crate) fn zone(text: &str) -> Result<Zone, String> {
    text.parse().map_err(|error: ZoneError| error.to_string())
}

pub(crate) fn cluster_key(text: &str) -> Result<String, String> {
    if text.chars().count() >= 16 {
        Ok(text.to_owned())
    } else {
        Err("is too short: give at least 16 characters".to_owned())
    }
}

pub(crate) fn visitor_key(text: &str) -> Result<String, String> {
    cluster_key(text)
}

/// Checks `site` or `site=origin`.
pub(crate) fn edge_site(text: &str) -> Result<String, String> {
    Sites::parse([text]).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

pub(crate) fn body_size(text: &str) -> Result<ByteSize, String> {
    let bytes = size(text)?;
    let most = tidemark_proto::MAX_BATCH_BYTES as u64;
    if (1..=most).contains(&bytes.0) {
        Ok(bytes)
    } else {
        Err(format!("{text} is out of range: give 1B to {}MiB", most >> 20))
    }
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

pub(crate) fn store_identity(text: &str) -> Result<StoreIdentity, String> {
    text.parse().map_err(|error: IdentityError| error.to_string())
}

pub(crate) fn sync_policy(text: &str) -> Result<SyncPolicy, String> {
    text.parse().map_err(|error: SyncPolicyError| error.to_string())
}

/// Parses measures separated by commas. Commas within parentheses belong to a measure.
pub(crate) fn measures(text: &str) -> Result<MeasureList, String> {
    let mut depth = 0;
    let separators = |c: char| {
        match c {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        c == ',' && depth == 0
    };
    let measures = text.split(separators).map(|measure| measure.trim().parse::<Measure>());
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

    #[test]
    fn sizes_are_whole_numbers_with_a_unit() {
        for (text, bytes) in [
            ("0B", 0),
            ("64MiB", 64 << 20),
            ("4GiB", 4 << 30),
            ("4 gib", 4 << 30),
            ("1TiB", 1 << 40),
            ("10kB", 10_000),
            ("3GB", 3_000_000_000),
            ("512b", 512),
        ] {
            assert_eq!(size(text), Ok(ByteSize(bytes)), "{text}");
        }
        for text in ["", "64", "MiB", "-1MiB", "1.5GiB", "64 M", "64MiBs", "99999999TiB", "１MiB"] {
            assert!(size(text).expect_err(text).contains("like 64MiB"), "{text}");
        }
    }

    #[test]
    fn defaults_are_formatted_like_settings() {
        assert_eq!(duration_text(Duration::from_secs(48 * 3600)), "48h");
        assert_eq!(duration_text(Duration::from_secs(3)), "3s");
        assert_eq!(size_text(64 << 20), "64MiB");
        assert_eq!(size_text(4 << 30), "4GiB");
    }

    proptest! {
        #[test]
        fn any_text_is_a_size_or_an_error(text in ".{0,12}") {
            let _ = size(&text);
        }

        #[test]
        fn any_text_is_a_list_of_measures_or_an_error(text in "[a-z=(), ]{0,30}") {
            let _ = measures(&text);
        }
    }

    #[test]
    fn a_size_below_one_batch_is_an_error() {
        assert!(size_of_batches("4MiB").is_ok());
        assert!(size_of_batches("4095KiB").unwrap_err().contains("at least 4MiB"));
    }

    #[test]
    fn durations_need_a_unit() {
        assert_eq!(duration("48h"), Ok(Duration::from_secs(48 * 3600)));
        assert_eq!(duration("20years"), Ok(Duration::from_secs(20 * 31_557_600)));
        assert!(duration("48").unwrap_err().contains("like 500ms"));
        assert!(timeout("0s").unwrap_err().contains("more than 0s"));
        assert!(timeout("2h").unwrap_err().contains("at most 1h"));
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
