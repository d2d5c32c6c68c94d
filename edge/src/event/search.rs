//! Terms of a site's own search.

use tidemark_model::data::web::personal::without_mail_addresses;
use url::form_urlencoded;

/// Longer terms are usually pasted text.
const MAX_TERM_BYTES: usize = 100;

/// Returns the term in the query of a page's address. Case and spaces do not tell two terms apart.
pub(super) fn term(query: &str, parameter: &str) -> Option<String> {
    let query = query.split_once('#').map_or(query, |(query, _)| query);
    let (_, typed) = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == parameter)?;
    let words = typed.split(|letter: char| letter.is_whitespace() || letter.is_control());
    let term = Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ").to_lowercase();
    // The cut comes last, because half an address would not be masked.
    let term = without_mail_addresses(term.into());
    Some(term[..term.floor_char_boundary(MAX_TERM_BYTES)].trim_end().to_owned())
        .filter(|term| !term.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_has_one_spelling_and_no_mail_address() {
        for (query, expected) in [
            ("page=2&q=+F%C3%84HRE%20%09Times+#top", Some("fähre times")),
            ("q=order+of+Ann%40example.com", Some("order of (mail)")),
            ("q=%FF", Some("\u{fffd}")),
            ("q=+", None),
            ("faq=ferry", None),
        ] {
            assert_eq!(term(query, "q").as_deref(), expected, "{query}");
        }
    }

    #[test]
    fn a_long_term_is_cut_between_letters() {
        let longest = "é".repeat(MAX_TERM_BYTES / 2);
        assert_eq!(term(&format!("q={longest}"), "q"), Some(longest.clone()));
        assert_eq!(term(&format!("q=a{longest}"), "q").unwrap().len(), MAX_TERM_BYTES - 1);
    }
}
