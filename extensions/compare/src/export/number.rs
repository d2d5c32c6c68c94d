//! Counts, with the separators that spreadsheets add.

use super::error::shorten;

/// Parses a count. `delimiter` separates the fields of the file: with a comma, `1.234` may be a fraction or a thousand.
///
/// A count beyond `u64` becomes `u64::MAX`, which the caller refuses with other absurd counts.
pub(super) fn parse(text: &str, delimiter: u8) -> Result<u64, String> {
    if let Ok(count) = text.parse() {
        return Ok(count);
    }
    let text = text.trim_matches(|letter: char| letter.is_whitespace() || letter == '\u{feff}');
    if text.is_empty() {
        return Err("the number is missing: write it, or 0".to_owned());
    }
    let error = || format!("{:?} is not a count: write digits only, like 1234", shorten(text));
    let (whole, fraction) = split_fraction(text);
    if !fraction.chars().all(|digit| digit == '0') {
        return Err(error());
    }
    if delimiter == b',' && whole.contains('.') && whole.matches('.').count() == 1 {
        return Err(format!(
            "{:?} may be a fraction or a thousand: write digits only, like 1234",
            shorten(text)
        ));
    }
    let is_separator = |letter: char| matches!(letter, ',' | '.' | '\'' | '’') || letter.is_whitespace();
    let mut groups = whole.split(is_separator);
    let first = groups.next().unwrap_or_default();
    let mut digits = first.to_owned();
    let mut is_grouped = false;
    for group in groups {
        if group.len() != 3 {
            return Err(error());
        }
        digits.push_str(group);
        is_grouped = true;
    }
    if is_grouped && !(1..=3).contains(&first.len()) || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return Err(error());
    }
    if digits.is_empty() { Err(error()) } else { Ok(digits.parse().unwrap_or(u64::MAX)) }
}

/// Splits off a fraction: one, two or more than three digits after the last point or comma. Three digits are a thousand.
fn split_fraction(text: &str) -> (&str, &str) {
    match text.rfind(['.', ',']) {
        Some(at) if text.len() - at - 1 != 3 => (&text[..at], &text[at + 1..]),
        _ => (text, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_and_empty_fractions_do_not_change_a_count() {
        for text in [
            "1234567",
            "1,234,567",
            "1.234.567",
            "1 234 567",
            "1\u{a0}234\u{202f}567",
            "1'234'567",
            "1234567.0",
            "1.234.567,00",
        ] {
            assert_eq!(parse(text, b','), Ok(1_234_567), "{text}");
        }
        assert_eq!(
            (parse("0", b','), parse("1.234", b';'), parse("1,234", b',')),
            (Ok(0), Ok(1234), Ok(1234))
        );
    }

    #[test]
    fn other_texts_are_errors_with_a_remedy() {
        for text in ["-1", "12.5", "1,23,456", "12K", "1234,567", "n/a", "1.234", ","] {
            assert!(parse(text, b',').unwrap_err().contains("like 1234"), "{text}");
        }
        assert!(parse(" ", b',').unwrap_err().contains("missing"));
    }
}
