//! Texts of senders, as people see them.
//!
//! A *mark* is a character that breaks a line or changes the direction of the text after it. Stored texts and texts in answers for programs stay as they were
//! sent.
//!
//! `tests/data/shown-texts.json` has the cases that the dashboard shares.

/// Start and end of a text whose direction does not affect those around it (UAX 9).
pub const ISOLATE: [char; 2] = ['\u{2068}', '\u{2069}'];

/// Returns true for direction marks, and for the separators of lines and paragraphs.
pub const fn is_mark(letter: char) -> bool {
    matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns a text as one line that does not affect the words beside it. `stand_in` replaces control characters.
pub fn one_line(text: &str, stand_in: &str) -> String {
    replace_marks(&text.replace(char::is_control, stand_in), |mark| {
        if mark.is_whitespace() { " ".to_owned() } else { String::new() }
    })
}

/// Replaces all marks. An [`ISOLATE`] around plain text stays, so that a line can be made of isolated parts.
pub fn replace_marks(text: &str, replacement: impl Fn(char) -> String) -> String {
    let [start, end] = ISOLATE;
    let mut replaced = String::with_capacity(text.len());
    let mut is_isolated = false;
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        if letter == start {
            is_isolated = letters.clone().find(|&next| is_mark(next) || next.is_control()) == Some(end);
        }
        if is_isolated || !is_mark(letter) {
            replaced.push(letter);
        } else {
            replaced += &replacement(letter);
        }
        is_isolated &= letter != end;
    }
    replaced
}

/// Returns true if a text has a part in upper or lower case.
pub(crate) fn contains_any_case(text: &str, part: &str) -> bool {
    // In lower case, a Greek sigma would depend on where the part ends.
    text.to_uppercase().contains(&part.to_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_one_line_without_open_direction_marks() {
        let cases = include_str!("../../../../tests/data/shown-texts.json");
        for [sent, shown] in serde_json::from_str::<Vec<[String; 2]>>(cases).unwrap() {
            assert_eq!(one_line(&sent, " "), shown);
            assert_eq!(one_line(&shown, " "), shown);
        }
    }
}
