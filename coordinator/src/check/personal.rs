//! Finds personal values that callers without the scope `events` can read.
//!
//! Invariant: a finding has the name of a dimension, and none of its values or pages.

use super::Subject;
use super::event::CountedEvent;
use super::report::{Finding, counted, quoted};
use crate::output::stored_event_json::text;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use tidemark_model::data::events::personal_names::is_personal;
use tidemark_model::data::schema::{DEFAULT_DIMENSIONS, MORE_PREFIX};
use tidemark_model::data::web::personal::without_mail_addresses;
use tidemark_proto::v1;

/// Limit for the names of an event, and of a report.
const MAX_NAMES: usize = 16;

#[derive(Clone, Debug)]
pub(super) struct PersonalField {
    /// Name in queries.
    name: String,
    looks_like: &'static str,
}

/// Returns the readable dimensions and values of an event that look personal.
pub(super) fn fields(event: &v1::Event, subject: &Subject) -> Vec<PersonalField> {
    let mut fields = Vec::new();
    for entry in event.dimensions.iter().filter(|entry| !entry.value.is_empty()) {
        let name = text(&entry.key);
        // Bylines and referrers often have public addresses. A sender may take `reader` for the place of a person.
        if DEFAULT_DIMENSIONS.contains(&name) && name != "reader" && !subject.schema.is_own_default(name) {
            continue;
        }
        let Some(looks_like) = classify(name, text(&entry.value)) else { continue };
        if subject.schema.dimension_index(name).is_some() {
            fields.push(PersonalField { name: name.to_owned(), looks_like });
        } else if subject.field_access.check_name(name).is_ok() {
            fields.push(PersonalField { name: format!("{MORE_PREFIX}{name}"), looks_like });
        }
    }
    for name in event.values.iter().map(|entry| text(&entry.key)) {
        if subject.schema.reads_value(name) && is_personal(name) {
            fields.push(PersonalField { name: name.to_owned(), looks_like: "personal data" });
        }
    }
    fields.truncate(MAX_NAMES);
    fields
}

pub(super) fn findings(events: &[CountedEvent]) -> Vec<Finding> {
    let mut by_name: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
    for field in events.iter().flat_map(|event| &event.personal_fields) {
        by_name.entry(&field.name).or_insert((field.looks_like, 0)).1 += 1;
    }
    let mut by_count = Vec::from_iter(by_name);
    by_count.sort_by_key(|&(_, (_, count))| std::cmp::Reverse(count));
    let mut findings = Vec::new();
    for (name, (looks_like, count)) in by_count.into_iter().take(MAX_NAMES) {
        let problem = format!(
            "Everyone with the scope query can read {}, whose values look like {looks_like}: {}.",
            quoted(name),
            counted(count, "event")
        );
        let remedy = if name.starts_with(MORE_PREFIX) {
            "Stop sending it, or start coordinators with --query-fields and a list that lacks it."
        } else {
            "Stop sending it, or take it out of the schema and keep it out of --query-fields."
        };
        findings.push(Finding::notice("personal-values", problem, remedy));
    }
    findings
}

fn classify(name: &str, value: &str) -> Option<&'static str> {
    if has_mail_address(value) {
        Some("mail addresses")
    } else if has_ip_address(value) && !is_version(name) {
        Some("IP addresses")
    } else if is_phone_number(value) {
        Some("phone numbers")
    } else {
        is_personal(name).then_some("personal data")
    }
}

fn has_mail_address(value: &str) -> bool {
    let value = value.replace("%40", "@");
    without_mail_addresses(value.as_str().into()) != value
}

fn has_ip_address(value: &str) -> bool {
    value
        .split(',')
        .map(str::trim)
        .any(|item| item.parse::<IpAddr>().is_ok() || item.parse::<SocketAddr>().is_ok())
}

/// A version can have four numbers, too.
fn is_version(name: &str) -> bool {
    let name = name.to_lowercase();
    ["version", "build", "release"].into_iter().any(|word| name.contains(word))
}

/// Bare digits are more often the number of an article or a time, so a number needs a country code or the usual groups.
fn is_phone_number(value: &str) -> bool {
    let number = value.strip_prefix("tel:").unwrap_or(value);
    if !number.bytes().all(|byte| byte.is_ascii_digit() || b"+ -./()".contains(&byte)) {
        return false;
    }
    let groups = number.split(|letter: char| !letter.is_ascii_digit());
    let lengths: Vec<usize> = groups.map(str::len).filter(|&length| length > 0).collect();
    let has_area_code =
        number.trim_start_matches('(').starts_with('0') && lengths.len() > 1 && lengths[0] > 1;
    (9..=15).contains(&lengths.iter().sum::<usize>())
        && (number.starts_with('+') || has_area_code || lengths == [3, 3, 4])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_told_apart_by_their_form() {
        for (values, expected) in [
            ("ann@example.com|Ann <ann@mail.example>|/?to=ann%40example.com&a=1", Some("mail addresses")),
            ("203.0.113.7|2001:db8::1|203.0.113.7:443|unknown, 203.0.113.7", Some("IP addresses")),
            ("+12025550123|(202) 555-0123|020 7946 0018|tel:+44-20-7946-0018", Some("phone numbers")),
            (
                "gold|@ann.lee|app@1.2.3|logo@2x.png|2026-03-10|01.03.2026|1795000000|0.123456789|12:30:05|+|",
                None,
            ),
        ] {
            for value in values.split('|') {
                assert_eq!(classify("note", value), expected, "{value}");
            }
        }
        assert_eq!(classify("appVersion", "1.2.3.4"), None);
    }
}
