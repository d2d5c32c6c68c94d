//! Records of a CSV text, in bounded memory.
//!
//! A record is a line. It continues on the next line only if its open quote is closed properly there, so a stray quote costs one line.

use csv::StringRecord;
use csv_core::ReadFieldResult;

/// Further columns are ignored.
pub(super) const MAX_COLUMNS: usize = 512;
const MAX_RECORD_BYTES: usize = 64 << 10;
/// Most fields of a record that contain line ends. The record is parsed again for each of them.
const MAX_WRAPPED_FIELDS: usize = 4;

const TOO_LONG: &str = "the line has more than 64 KiB: shorten or remove it";
const OPEN_QUOTE: &str = "a quotation mark is not closed: close or remove it";

/// Beginning of a line.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    pub(super) offset: usize,
    pub(super) lines_before: u64,
}

#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) start: Position,
    /// Fields without the spaces around them.
    pub(super) fields: StringRecord,
    pub(super) follows_empty_line: bool,
    /// Reason for which the fields are not reliable, with the remedy.
    pub(super) flaw: Option<&'static str>,
}

impl Record {
    pub(super) fn line(&self) -> u64 {
        self.start.lines_before + 1
    }

    /// Returns the fields that are not empty.
    pub(super) fn filled(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().filter(|field| !field.is_empty())
    }

    /// Returns the text of a comment. A page that begins with `#` has no space after it, and `#` before other names is a column.
    pub(super) fn comment(&self) -> Option<&str> {
        let rest = self.fields.get(0)?.strip_prefix('#')?;
        let is_comment = rest.starts_with([' ', '-', '#']) || rest.is_empty() && self.filled().count() == 1;
        is_comment.then(|| rest.trim_matches([' ', '-', '#']))
    }
}

pub(super) struct Records<'a> {
    text: &'a str,
    delimiter: u8,
    position: Position,
    parser: csv_core::Reader,
    buffer: Vec<u8>,
    record: Record,
}

impl<'a> Records<'a> {
    pub(super) fn new(text: &'a str, delimiter: u8, position: Position) -> Self {
        let parser = csv_core::ReaderBuilder::new().delimiter(delimiter).build();
        let buffer = vec![0; MAX_RECORD_BYTES + 1];
        Self { text, delimiter, position, parser, buffer, record: Record::default() }
    }

    /// Returns the next record that is not empty.
    pub(super) fn next(&mut self) -> Option<&Record> {
        self.record.follows_empty_line = false;
        while self.position.offset < self.text.len() {
            let rest = &self.text[self.position.offset..];
            self.record.start = self.position;
            let end = self.parse(rest);
            let end_bytes = if rest[end..].starts_with("\r\n") { 2 } else { 1 };
            self.position.offset += end + end_bytes;
            self.position.lines_before += 1;
            if self.record.flaw.is_some() || !self.record.fields.as_slice().is_empty() {
                return Some(&self.record);
            }
            self.record.follows_empty_line = true;
        }
        None
    }

    /// Parses the record at the beginning of `rest`, and returns its length.
    fn parse(&mut self, rest: &str) -> usize {
        let line = &rest[..line_end(rest, 0)];
        self.record.flaw = None;
        if line.len() > MAX_RECORD_BYTES {
            self.record.fields.clear();
            self.record.flaw = Some(TOO_LONG);
            return line.len();
        }
        if self.split(line) {
            return line.len();
        }
        let mut end = line.len();
        for _ in 0..MAX_WRAPPED_FIELDS {
            let Some(quote) = self.closing_quote(rest, end) else { break };
            end = line_end(rest, quote);
            if end > MAX_RECORD_BYTES {
                break;
            }
            let record = &rest[..end];
            if self.split(record) {
                let line_ends = record.matches(['\r', '\n']).count() - record.matches("\r\n").count();
                self.position.lines_before += line_ends as u64;
                return end;
            }
        }
        self.split(line);
        self.record.flaw = Some(OPEN_QUOTE);
        line.len()
    }

    /// Sets the fields of the record. Returns false if a quote stays open.
    fn split(&mut self, text: &str) -> bool {
        self.record.fields.clear();
        if text.is_empty() {
            return true;
        }
        self.parser.reset();
        let mut input = text.as_bytes();
        let mut ends_with_delimiter = false;
        while !input.is_empty() {
            let (result, read_bytes, written_bytes) = self.parser.read_field(input, &mut self.buffer);
            input = &input[read_bytes..];
            ends_with_delimiter = result != ReadFieldResult::InputEmpty;
            if self.record.fields.len() < MAX_COLUMNS {
                // The parser removes only ASCII letters, so the field is valid UTF-8.
                let field = str::from_utf8(&self.buffer[..written_bytes]).unwrap_or_default();
                self.record.fields.push_field(field.trim());
            }
        }
        if ends_with_delimiter && self.record.fields.len() < MAX_COLUMNS {
            self.record.fields.push_field("");
        }
        // Inside quotes, a line end is a part of the field.
        let (_, _, written_bytes) = self.parser.read_field(b"\n", &mut self.buffer);
        written_bytes == 0
    }

    /// Returns the offset of the next single quotation mark, if a field ends there.
    fn closing_quote(&self, text: &str, mut from: usize) -> Option<usize> {
        loop {
            let quote = from + text[from..].find('"')?;
            match text.as_bytes().get(quote + 1) {
                Some(b'"') => from = quote + 2,
                None | Some(b'\r' | b'\n') => return Some(quote),
                Some(&byte) => return (byte == self.delimiter).then_some(quote),
            }
        }
    }
}

fn line_end(text: &str, from: usize) -> usize {
    let length = text.as_bytes()[from..].iter().position(|byte| matches!(byte, b'\r' | b'\n'));
    length.map_or(text.len(), |length| from + length)
}
