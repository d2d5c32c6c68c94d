//! Texts of requests, as error messages repeat them.

/// Letters of a text that an error message repeats.
const MAX_LETTERS: usize = 80;

/// Returns the text in quotes, cut if it is long.
pub fn quoted(text: &str) -> String {
    match text.char_indices().nth(MAX_LETTERS) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_letters() {
        assert_eq!(quoted("a\"b"), r#""a\"b""#);
        assert_eq!(quoted(&"é".repeat(5_000)), format!("\"{}\"…", "é".repeat(MAX_LETTERS)));
    }
}
