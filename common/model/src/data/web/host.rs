//! The registered name in a host.

/// Second-level domains under which some countries register names: `co.uk`, `com.au`.
const SECOND_LEVELS: [&str; 9] = ["ac", "co", "com", "edu", "gov", "ne", "net", "or", "org"];

/// Removes `.com`, `.de` or `.co.uk` from a host.
pub(super) fn without_top_level_domain(host: &str) -> Option<&str> {
    let (name, _) = host.rsplit_once('.')?;
    match name.rsplit_once('.') {
        Some((before, second)) if SECOND_LEVELS.contains(&second) => Some(before),
        _ => Some(name),
    }
}

/// Returns `harbour` for `news.harbour.co.uk`.
pub(super) fn registered_label(host: &str) -> Option<&str> {
    without_top_level_domain(host)?.rsplit('.').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registered_label_precedes_the_domain_of_the_registry() {
        for host in ["harbour.example", "news.harbour.co.uk", "harbour.or.jp", "harbour.ne.jp"] {
            assert_eq!(registered_label(host), Some("harbour"), "{host}");
        }
        assert_eq!(registered_label("ne.example"), Some("ne"));
        assert_eq!(registered_label("localhost"), None);
    }
}
