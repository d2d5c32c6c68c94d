//! Spelling of durations, sizes, addresses and networks in settings.

use ipnet::IpNet;
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_model::data::web::visitor::parse_address;

const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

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
pub fn size(text: &str) -> Result<u64, String> {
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
    number.checked_mul(*unit_bytes).ok_or_else(error)
}

/// Parses a size of at least one batch, so that every batch is accepted.
pub fn size_of_batches(text: &str) -> Result<u64, String> {
    let bytes = size(text)?;
    let least = tidemark_proto::MAX_BATCH_BYTES as u64;
    if bytes >= least {
        Ok(bytes)
    } else {
        Err(format!("{text} is less than one batch: give at least {}MiB", least >> 20))
    }
}

/// Parses a duration: `90s`, `48h`, `1h 30m`, `20years`.
pub fn duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|_| {
        format!("{text:?} is not a duration: give a number and a unit, like 500ms, 2s, 48h or 20years")
    })
}

/// Parses a time limit: more than 0, and at most an hour.
pub fn timeout(text: &str) -> Result<Duration, String> {
    let timeout = duration(text)?;
    if !timeout.is_zero() && timeout <= MAX_TIMEOUT {
        Ok(timeout)
    } else {
        Err(format!("{text:?} is not a time limit: give more than 0s and at most 1h"))
    }
}

/// Formats a duration as a setting.
pub fn duration_text(duration: Duration) -> String {
    let hours = duration.as_secs() / 3600;
    if hours > 0 && duration == Duration::from_secs(hours * 3600) {
        // humantime would print 48h as 2days.
        format!("{hours}h")
    } else {
        humantime::format_duration(duration).to_string()
    }
}

/// Formats a size as a setting, in the largest power of 1024 that divides it.
pub fn size_text(bytes: u64) -> String {
    let mut binary_units = SIZE_UNITS.iter().filter(|(unit, _)| unit.ends_with("iB"));
    match binary_units.rfind(|(_, unit_bytes)| bytes > 0 && bytes.is_multiple_of(*unit_bytes)) {
        Some((unit, unit_bytes)) => format!("{}{unit}", bytes / unit_bytes),
        None => format!("{bytes}B"),
    }
}

/// Checks `host:port`.
pub fn host_port(text: &str) -> Result<String, String> {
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

/// Parses `IP:PORT`.
pub fn listen(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        format!("{text:?} is not an address to listen on: give IP:PORT, like 127.0.0.1:7100 (0.0.0.0 is every interface)")
    })
}

/// Parses a network or a single address.
pub fn network(text: &str) -> Result<IpNet, String> {
    let network = text.trim().parse().ok().or_else(|| parse_address(text).map(IpNet::from));
    network.ok_or_else(|| {
        format!("{text:?} is not a network: write 203.0.113.7, 203.0.113.0/24 or 2001:db8::/48")
    })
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
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in ["", "64", "MiB", "-1MiB", "1.5GiB", "64 M", "64MiBs", "99999999TiB", "１MiB"] {
            assert!(size(text).expect_err(text).contains("like 64MiB"), "{text}");
        }
    }

    #[test]
    fn defaults_are_formatted_like_settings() {
        assert_eq!(duration_text(Duration::from_secs(48 * 3600)), "48h");
        assert_eq!(duration_text(Duration::from_secs(3)), "3s");
        assert_eq!(size_text(0), "0B");
        assert_eq!(size_text(256 << 10), "256KiB");
        assert_eq!(size_text(64 << 20), "64MiB");
        assert_eq!(size_text(4 << 30), "4GiB");
    }

    proptest! {
        #[test]
        fn any_text_is_a_size_or_an_error(text in ".{0,12}") {
            let _ = size(&text);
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
}
