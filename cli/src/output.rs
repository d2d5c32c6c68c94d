//! Output to the terminal.

use console::Term;
use std::borrow::Cow;
use std::io::{self, Write as _};
use tidemark_model::data::text::replace_marks;

/// Writes to standard output. A closed pipe (`| head`) is not an error.
///
/// # Errors
/// If writing fails for another reason.
pub(crate) fn print(text: &str) -> io::Result<()> {
    print_more(text).map(|_| ())
}

/// Writes to standard output, and returns `false` once the reader has closed the pipe.
///
/// # Errors
/// If writing fails for another reason.
pub(crate) fn print_more(text: &str) -> io::Result<bool> {
    write(&with_escaped_marks(text))
}

/// Escapes the direction marks and line separators that a command has left in a text. JSON keeps its meaning.
fn with_escaped_marks(text: &str) -> String {
    replace_marks(text, escape)
}

fn escape(letter: char) -> String {
    format!("\\u{:04x}", u32::from(letter))
}

fn write(text: &str) -> io::Result<bool> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error),
    }
}

/// Writes CSV, and returns `false` once the reader has closed the pipe. Texts of visitors cannot control a terminal.
///
/// # Errors
/// If writing fails for another reason.
pub(crate) fn print_csv(csv: &[u8]) -> io::Result<bool> {
    let csv = String::from_utf8_lossy(csv);
    if Term::stdout().is_term() { print_more(&without_controls(&csv)) } else { write(&csv) }
}

/// Writes JSON, and returns `false` once the reader has closed the pipe. Texts of visitors cannot control a terminal.
///
/// # Errors
/// If writing fails for another reason.
pub(crate) fn print_json(json: &str) -> io::Result<bool> {
    print_more(&with_escaped_controls(json))
}

/// Replaces control characters other than ends of lines and tabs.
fn without_controls(csv: &str) -> String {
    let lines = csv.split("\r\n").map(|line| {
        line.replace(|letter: char| letter.is_control() && !matches!(letter, '\n' | '\t'), "\u{fffd}")
    });
    lines.collect::<Vec<String>>().join("\r\n")
}

/// Escapes the control characters that JSON allows in texts. The result has the same meaning.
fn with_escaped_controls(json: &str) -> Cow<'_, str> {
    let is_allowed = |letter: char| matches!(letter, '\u{7f}'..='\u{9f}');
    if !json.contains(is_allowed) {
        return json.into();
    }
    let mut escaped = String::with_capacity(json.len() + 16);
    for letter in json.chars() {
        if is_allowed(letter) {
            escaped += &escape(letter);
        } else {
            escaped.push(letter);
        }
    }
    escaped.into()
}

/// Writes a line to standard error. Ignores errors, because standard error may be closed.
pub(crate) fn note(line: &str) {
    let _ = writeln!(io::stderr().lock(), "{}", with_escaped_marks(line));
}

/// Returns the width of the terminal in columns; `None` if standard output is not a terminal.
pub(crate) fn terminal_width() -> Option<usize> {
    terminal_size().map(|(_, columns)| columns)
}

/// Returns lines and columns of the terminal; `None` if standard output is not a terminal.
pub(crate) fn terminal_size() -> Option<(usize, usize)> {
    let terminal = Term::stdout();
    if !terminal.is_term() {
        return None;
    }
    let (lines, columns) = terminal.size_checked().unwrap_or((24, 80));
    // Some terminals report a size of 0.
    Some(if lines == 0 || columns == 0 { (24, 80) } else { (lines.into(), columns.into()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_visitors_cannot_control_a_terminal() {
        let csv = "title,views\r\n\"\u{1b}[2J\u{9b}1m\rred\nblue\",1\r\n";
        assert_eq!(without_controls(csv), "title,views\r\n\"\u{fffd}[2J\u{fffd}1m\u{fffd}red\nblue\",1\r\n");
        let json = "{\"title\":\"\u{9b}1m é\u{7f}\"}";
        let escaped = with_escaped_controls(json);
        assert_eq!(escaped, r#"{"title":"\u009b1m é\u007f"}"#);
        let parse = |json: &str| serde_json::from_str::<serde_json::Value>(json).unwrap();
        assert_eq!(parse(&escaped), parse(json));
    }
}
