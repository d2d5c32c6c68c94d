//! Length of a story, in a few bands. An exact number would change with each correction of the text.

/// Dimension with the band of a story's number of words.
pub const STORY_LENGTH: &str = "story_length";

/// Returns the value of [`STORY_LENGTH`]; the empty text for a story without words.
pub const fn band(words: u64) -> &'static str {
    match words {
        0 => "",
        1..300 => "0-299",
        300..600 => "300-599",
        600..1_200 => "600-1199",
        1_200.. => "1200+",
    }
}

/// Reads a number of words as pages write it: `1250`, `1,250 words` or `1250.0`.
pub fn parse_words(text: &str) -> Option<u64> {
    let number = text.trim().trim_end_matches(|letter: char| letter.is_alphabetic() || letter == ' ');
    let mut groups = number.trim_end_matches(".0").split([',', '.', ' ', '\'', '\u{a0}', '\u{202f}']);
    let first: u64 = groups.next()?.parse().ok()?;
    groups.try_fold(first, |words, group| {
        words.checked_mul(1_000)?.checked_add(group.parse().ok().filter(|_| group.len() == 3)?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_of_words_may_have_separators_and_a_unit() {
        for text in ["1250", " 1,250 words", "1.250 Wörter", "1 250", "1250.0"] {
            assert_eq!(parse_words(text), Some(1_250), "{text}");
        }
        for text in ["", "many", "-3", "12.5", "{{words}}"] {
            assert_eq!(parse_words(text), None, "{text}");
        }
    }
}
