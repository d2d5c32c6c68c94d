//! Text form of the numbers of rejected events.

use std::collections::BTreeMap;
use tidemark_proto::v1::Reason;

/// Formats the number of rejected events by reason, sorted by name: `bad_url=3,too_late=1`. Returns `None` if there are
/// none.
pub fn format_reasons(rejected: &BTreeMap<Reason, u64>) -> Option<String> {
    let mut parts: Vec<(String, u64)> =
        rejected.iter().map(|(reason, &events)| (reason.name(), events)).collect();
    parts.sort_unstable();
    let parts: Vec<String> = parts.iter().map(|(name, events)| format!("{name}={events}")).collect();
    (!parts.is_empty()).then(|| parts.join(","))
}

/// Parses the output of [`format_reasons`].
pub(crate) fn parse_reasons(text: &str) -> Option<BTreeMap<Reason, u64>> {
    let parts = text.split(',').filter(|part| !part.is_empty());
    let parts = parts.map(|part| {
        let (name, events) = part.split_once('=')?;
        let reason =
            Reason::ALL.into_iter().chain([Reason::Unspecified]).find(|reason| reason.name() == name)?;
        Some((reason, events.parse().ok()?))
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_spelled_by_name_and_read_back() {
        let rejected = BTreeMap::from([(Reason::TooLate, 1), (Reason::BadUrl, 3)]);
        let text = format_reasons(&rejected).unwrap();
        assert_eq!(text, "bad_url=3,too_late=1");
        assert_eq!(parse_reasons(&text), Some(rejected));
        assert_eq!(format_reasons(&BTreeMap::new()), None);
        for bad in ["bad_url", "bad_url=x", "no_reason=1", "bad_url=-1"] {
            assert_eq!(parse_reasons(bad), None, "{bad}");
        }
    }
}
