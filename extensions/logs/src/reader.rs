//! Reads log files line by line, and finds the newest time in a log.
//!
//! A file may be plain, or compressed with gzip, zstd, bzip2 or xz.
//!
//! Invariant: of a line of any length, at most [`MAX_LINE_BYTES`] and one more byte are held in memory.

use crate::log::{self, LineFault, LogFormat};
use bzip2::bufread::MultiBzDecoder;
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;
use lzma_rust2::XzReader;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Largest length of a line, without its line feed: 64 KiB. Web servers limit requests to much less.
pub const MAX_LINE_BYTES: usize = 64 << 10;

/// Length of a bucket in milliseconds. Logs are shifted by a multiple of it, so that events of one bucket stay in one bucket.
const BUCKET_MS: i64 = 300_000;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const BZIP2_MAGIC: [u8; 3] = *b"BZh";
const XZ_MAGIC: [u8; 6] = [0xfd, b'7', b'z', b'X', b'Z', 0];
const UTF16_MARKS: [[u8; 2]; 2] = [[0xff, 0xfe], [0xfe, 0xff]];

/// Read buffer of a file, and of the text decompressed from one.
const BUFFER_BYTES: usize = 128 << 10;

/// Reader of a log file, plain or compressed, in UTF-8 or UTF-16. A file may consist of several compressed members, as log rotation makes
/// them.
pub struct LogReader {
    text: Box<dyn BufRead + Send>,
    bytes_read: Arc<AtomicU64>,
    total_bytes: u64,
    line: Vec<u8>,
    previous: Vec<u8>,
    /// True if the latest line has no line feed.
    is_unterminated: bool,
    has_half_line: bool,
}

impl LogReader {
    /// Opens a log. Its first bytes determine the compression, not its name.
    ///
    /// # Errors
    /// If the file cannot be opened, or its beginning cannot be read.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let total_bytes = file.metadata()?.len();
        let bytes_read = Arc::new(AtomicU64::new(0));
        let counted = Counted { file, bytes: Arc::clone(&bytes_read) };
        let text = in_utf8(unpacked(BufReader::with_capacity(BUFFER_BYTES, counted))?)?;
        let (line, previous) = (Vec::new(), Vec::new());
        Ok(Self {
            text,
            bytes_read,
            total_bytes,
            line,
            previous,
            is_unterminated: false,
            has_half_line: false,
        })
    }

    /// Returns the next line without its line feed, [`LineFault::LineTooLong`] in place of one that is longer than
    /// [`MAX_LINE_BYTES`], or `None` at the end. A last line without a line feed is a line.
    ///
    /// # Errors
    /// If the file cannot be read, or is compressed and damaged or truncated. Earlier lines have been returned by then.
    pub fn next_line(&mut self) -> io::Result<Option<Result<&[u8], LineFault>>> {
        std::mem::swap(&mut self.line, &mut self.previous);
        self.line.clear();
        self.is_unterminated = false;
        let limit = MAX_LINE_BYTES as u64 + 1;
        if self.text.by_ref().take(limit).read_until(b'\n', &mut self.line)? == 0 {
            return Ok(None);
        }
        if self.line.last() == Some(&b'\n') {
            self.line.pop();
        } else if self.line.len() > MAX_LINE_BYTES {
            self.text.skip_until(b'\n')?;
            return Ok(Some(Err(LineFault::LineTooLong)));
        } else {
            self.is_unterminated = true;
        }
        Ok(Some(Ok(&self.line)))
    }

    /// Same as [`next_line`](Self::next_line), but the log ends at its first line without a line feed, and before that line if it is half written.
    /// A server may append the rest at any moment.
    pub(crate) fn next_whole_line(&mut self) -> io::Result<Option<Result<&[u8], LineFault>>> {
        if self.is_unterminated {
            return Ok(None);
        }
        match self.next_line()? {
            None => return Ok(None),
            Some(Err(fault)) => return Ok(Some(Err(fault))),
            Some(Ok(_)) => {}
        }
        self.has_half_line = self.is_unterminated && is_half_written(&self.line, &self.previous);
        Ok((!self.has_half_line).then_some(Ok(&self.line)))
    }

    /// Returns true if [`next_whole_line`](Self::next_whole_line) has left out the last line.
    pub(crate) fn has_half_line(&self) -> bool {
        self.has_half_line
    }

    /// Returns the number of bytes read from the file so far; of a compressed file, the bytes on disk. It is slightly ahead of the returned
    /// lines, because the file is read in larger pieces.
    pub fn bytes_read(&self) -> u64 {
        self.bytes_read.load(Ordering::Relaxed)
    }

    /// Returns the size of the file in bytes at the time of opening; 0 for a pipe.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }
}

/// Returns true if a line lacks fields that the previous one has. Many beginnings of a line are valid in another format, so a parser cannot tell.
fn is_half_written(line: &[u8], previous: &[u8]) -> bool {
    let line = line.trim_ascii();
    if line.is_empty() || line.ends_with(b"}") {
        return false;
    }
    let previous = if previous.starts_with(b"#") { &[] } else { previous.trim_ascii() };
    match (count_quotes(line), count_quotes(previous)) {
        (0, 0) => count_words(line) < count_words(previous),
        (quotes, previous_quotes) => quotes % 2 == 1 || quotes < previous_quotes,
    }
}

/// Counts the quotation marks that are not escaped.
fn count_quotes(line: &[u8]) -> usize {
    let mut quotes = 0;
    let mut bytes = line.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => quotes += 1,
            _ => {}
        }
    }
    quotes
}

fn count_words(line: &[u8]) -> usize {
    line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).count()
}

fn unpacked(mut packed: BufReader<Counted>) -> io::Result<Box<dyn BufRead + Send>> {
    let beginning = packed.fill_buf()?;
    let beginning = beginning.get(..XZ_MAGIC.len()).unwrap_or(beginning).to_vec();
    let text: Box<dyn Read + Send> = match &beginning[..] {
        start if start.starts_with(&GZIP_MAGIC) => Box::new(MultiGzDecoder::new(packed)),
        start if start.starts_with(&ZSTD_MAGIC) => Box::new(zstd::Decoder::with_buffer(packed)?),
        start if start.starts_with(&BZIP2_MAGIC) => Box::new(MultiBzDecoder::new(packed)),
        start if start.starts_with(&XZ_MAGIC) => Box::new(XzReader::new(packed, true)),
        _ => return Ok(Box::new(packed)),
    };
    Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, text)))
}

/// Decodes UTF-16, as written by Windows shells. Such text begins with a byte order mark.
fn in_utf8(mut text: Box<dyn BufRead + Send>) -> io::Result<Box<dyn BufRead + Send>> {
    let beginning = text.fill_buf()?;
    if !UTF16_MARKS.iter().any(|mark| beginning.starts_with(mark)) {
        return Ok(text);
    }
    let decoded = DecodeReaderBytesBuilder::new().bom_sniffing(true).build(text);
    Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, decoded)))
}

/// File that counts the bytes read from it.
struct Counted {
    file: File,
    bytes: Arc<AtomicU64>,
}

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read(buffer)?;
        self.bytes.fetch_add(len as u64, Ordering::Relaxed);
        Ok(len)
    }
}

/// Returns the newest time of all events in a log, in milliseconds since the Unix epoch; `None` if it has no event.
///
/// Reads the whole file, because logs are not sorted by time: servers write a line when a request ends.
///
/// # Errors
/// As [`LogReader::open`] and [`LogReader::next_line`].
pub fn scan_newest_time(path: &Path, format: LogFormat) -> io::Result<Option<i64>> {
    newest_time(path, |line| log::line_time_ms(line, format))
}

/// Returns the newest time of all events in a log; `time_ms` parses a line.
///
/// # Errors
/// As [`LogReader::open`] and [`LogReader::next_line`].
pub(crate) fn newest_time(
    path: &Path,
    mut time_ms: impl FnMut(&[u8]) -> Option<i64>,
) -> io::Result<Option<i64>> {
    let mut reader = LogReader::open(path)?;
    let mut newest = None;
    while let Some(line) = reader.next_line()? {
        newest = newest.max(line.ok().and_then(&mut time_ms));
    }
    Ok(newest)
}

/// Returns the offset, in milliseconds, that moves the end of a log to the present.
///
/// The offset is a multiple of five minutes, the largest that leaves the newest event at or before `now_ms`. The newest event lands in the
/// last five minutes, no event lands in the future, and events of one bucket stay together.
pub fn shift(newest_ms: i64, now_ms: i64) -> i64 {
    now_ms.saturating_sub(newest_ms).div_euclid(BUCKET_MS).saturating_mul(BUCKET_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::{Compression, write::GzEncoder};
    use proptest::prelude::*;
    use std::io::Write;

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    }

    fn file_of(content: &[u8]) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(content).unwrap();
        file
    }

    fn lines_of(content: &[u8]) -> Vec<Result<Vec<u8>, LineFault>> {
        let file = file_of(content);
        let mut reader = LogReader::open(file.path()).unwrap();
        let mut lines = Vec::new();
        while let Some(line) = reader.next_line().unwrap() {
            lines.push(line.map(<[u8]>::to_vec));
        }
        assert_eq!(reader.bytes_read(), reader.total_bytes());
        assert_eq!(reader.total_bytes(), content.len() as u64);
        lines
    }

    #[test]
    fn lines_are_the_same_from_a_plain_and_a_gzip_file() {
        let text = b"one\n\ntwo\r\nlast";
        let expected = [&b"one"[..], b"", b"two\r", b"last"].map(|line| Ok(line.to_vec()));
        assert_eq!(lines_of(text), expected);
        assert_eq!(lines_of(&gzip(text)), expected);
    }

    #[test]
    fn a_gzip_file_may_have_several_members_and_a_line_may_cross_them() {
        let members = [gzip(b"a\nb"), gzip(b"c\n"), gzip(b"d\n")].concat();
        assert_eq!(lines_of(&members), [&b"a"[..], b"bc", b"d"].map(|line| Ok(line.to_vec())));
    }

    #[test]
    fn a_file_packed_with_bzip2_or_xz_has_its_lines() {
        let text = b"one\ntwo\nlast";
        let expected = [&b"one"[..], b"two", b"last"].map(|line| Ok(line.to_vec()));
        let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        bzip2.write_all(text).unwrap();
        assert_eq!(lines_of(&bzip2.finish().unwrap()), expected);
        let mut xz = lzma_rust2::XzWriter::new(Vec::new(), lzma_rust2::XzOptions::default()).unwrap();
        xz.write_all(text).unwrap();
        assert_eq!(lines_of(&xz.finish().unwrap()), expected);
    }

    #[test]
    fn a_file_in_utf_16_has_its_lines() {
        let text = "\u{feff}one\r\ncaf\u{e9} \u{1f600}\n";
        let expected = ["one\r", "caf\u{e9} \u{1f600}"].map(|line| Ok(line.as_bytes().to_vec()));
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        assert_eq!((lines_of(&little), lines_of(&gzip(&big))), (expected.to_vec(), expected.to_vec()));
    }

    #[test]
    fn a_last_line_without_a_line_feed_is_left_out_only_if_it_is_half_written() {
        let whole_lines = |text: String| {
            let file = file_of(text.as_bytes());
            let mut reader = LogReader::open(file.path()).unwrap();
            let lines = std::iter::from_fn(|| reader.next_whole_line().unwrap().map(drop)).count();
            (lines, reader.has_half_line())
        };
        let combined = r#"192.0.2.1 - - [12/Mar/2024:10:00:00 +0000] "GET / HTTP/1.1" 200 5 "-" "a \" b""#;
        for cut in 1..combined.len() {
            assert_eq!(whole_lines(format!("{combined}\n{}", &combined[..cut])), (1, true), "{cut}");
        }
        let w3c = "2024-03-12 10:00:00 GET / 200";
        assert_eq!(whole_lines(format!("{w3c}\n{}", &w3c[..24])), (1, true));
        for (previous, line) in [
            (combined, combined),
            (w3c, w3c),
            ("#Fields: date time cs-method cs-uri-stem sc-status", w3c),
            (r#"{"a":"b","c":"d"}"#, r#"{"a":"b"}"#),
        ] {
            assert_eq!(whole_lines(format!("{previous}\n{line}")), (2, false), "{line}");
        }
    }

    #[test]
    fn an_empty_file_has_no_lines() {
        assert_eq!(lines_of(b""), []);
        assert_eq!(lines_of(&gzip(b"")), []);
    }

    #[test]
    fn a_line_of_the_greatest_length_is_read_and_a_longer_one_is_skipped() {
        let fits = vec![b'x'; MAX_LINE_BYTES];
        let too_long = vec![b'y'; 5 * MAX_LINE_BYTES];
        let one_too_long = vec![b'z'; MAX_LINE_BYTES + 1];
        let text = [&fits[..], &too_long, &one_too_long, b"next", &fits, &one_too_long].join(&b'\n');
        let too_long = Err(LineFault::LineTooLong);
        let expected =
            [Ok(fits.clone()), too_long.clone(), too_long.clone(), Ok(b"next".to_vec()), Ok(fits), too_long];
        assert_eq!(lines_of(&text), expected);
        assert_eq!(lines_of(&gzip(&text)), expected);
    }

    #[test]
    fn a_gzip_file_that_was_cut_off_is_an_error_after_its_lines() {
        let mut packed = gzip(b"one\ntwo\n");
        packed.truncate(packed.len() - 4);
        let file = file_of(&packed);
        let mut reader = LogReader::open(file.path()).unwrap();
        let mut lines = 0;
        let error = loop {
            match reader.next_line() {
                Ok(Some(_)) => lines += 1,
                Ok(None) => panic!("the end of the member is missing"),
                Err(error) => break error,
            }
        };
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        assert_eq!(lines, 2);
    }

    #[test]
    fn the_newest_time_is_found_in_an_unsorted_log() {
        let line = |time: &str| format!("192.0.2.1 - - [{time} +0000] \"GET / HTTP/1.1\" 200 1\n");
        let text =
            ["12/Mar/2024:10:00:00", "12/Mar/2024:10:00:05", "12/Mar/2024:10:00:04"].map(line).concat();
        let file = file_of(format!("{text}12/Mar/2025 is no line\n\n").as_bytes());
        let newest = scan_newest_time(file.path(), LogFormat::Combined).unwrap();
        assert_eq!(newest, Some(1_710_237_605_000));
        assert_eq!(scan_newest_time(file.path(), LogFormat::Bitly).unwrap(), None);
    }

    #[test]
    fn a_log_that_ends_now_is_not_shifted() {
        assert_eq!(shift(1_000_000, 1_000_000), 0);
        assert_eq!(shift(1_000_000, 1_299_999), 0);
        assert_eq!(shift(1_000_000, 1_300_000), 300_000);
        assert_eq!(shift(1_000_001, 1_000_000), -300_000);
    }

    proptest! {
        #[test]
        fn a_shift_ends_the_log_within_the_last_five_minutes(
            newest in -(1_i64 << 50)..1 << 50,
            now in -(1_i64 << 50)..1 << 50,
        ) {
            let by = shift(newest, now);
            prop_assert_eq!(by % BUCKET_MS, 0);
            prop_assert!(newest + by <= now);
            prop_assert!(newest + by > now - BUCKET_MS);
        }

        #[test]
        fn no_time_is_too_far_away_to_shift(newest: i64, now: i64) {
            let _ = shift(newest, now);
        }
    }
}
