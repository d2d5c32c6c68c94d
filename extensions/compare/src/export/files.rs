//! Texts of an export: the file itself, or the CSV files in a ZIP file.

use super::error::shorten;
use super::tables::MAX_TABLES;
use super::{ExportError, MAX_EXPORT_BYTES, MAX_ROWS};
use encoding_rs::{Encoding, UTF_8};
use flate2::bufread::DeflateDecoder;
use rawzip::{CompressionMethod, ZipArchive, ZipArchiveEntryWayfinder, ZipSliceArchive};
use std::borrow::Cow;
use std::io::Read;

/// Largest file in a ZIP file.
pub(super) const MAX_UNPACKED_BYTES: usize = 128 << 20;

const SAVE: &str = "open it, and save the sheet of pages as \"CSV UTF-8\"";
const EXPORT: &str = "export the report on pages as CSV";
const UNPACK: &str = "unpack it, and give the CSV file of pages";
const WORKBOOK: ExportError = wrong_file("a workbook (.xlsx)", SAVE);
const UNREADABLE_ZIP: ExportError = wrong_file(
    "a ZIP file that is incomplete, encrypted or packed in an unusual way",
    "download it again, or unpack it and give the CSV file of pages",
);
/// First bytes of files that are given by mistake.
const SIGNATURES: [(&[u8], ExportError); 10] = [
    (b"\xd0\xcf\x11\xe0", wrong_file("a workbook (.xls)", SAVE)),
    (b"%PDF", wrong_file("a PDF document", EXPORT)),
    (b"\x89PNG", wrong_file("an image", EXPORT)),
    (b"\xff\xd8\xff", wrong_file("an image", EXPORT)),
    (b"PAR1", wrong_file("a Parquet file", EXPORT)),
    (b"SQLite format", wrong_file("a database", EXPORT)),
    (b"\x1f\x8b", wrong_file("packed with gzip", UNPACK)),
    (b"\x28\xb5\x2f\xfd", wrong_file("packed with zstd", UNPACK)),
    (b"7z\xbc\xaf", wrong_file("a 7z archive", UNPACK)),
    (b"Rar!", wrong_file("a RAR archive", UNPACK)),
];
/// Files that reveal a ZIP file as a document.
const DOCUMENT_PARTS: [(&[u8], ExportError); 5] = [
    (b"xl/workbook.xml", WORKBOOK),
    (b"xl/workbook.bin", WORKBOOK),
    (b"content.xml", wrong_file("a workbook (.ods)", SAVE)),
    (b"Index/Document.iwa", wrong_file("a workbook (.numbers)", SAVE)),
    (b"word/document.xml", wrong_file("a Word document", EXPORT)),
];

/// File that may have tables.
pub(super) struct File<'a> {
    /// Name in the ZIP file. Empty for the export itself.
    pub(super) name: String,
    content: Content<'a>,
}

enum Content<'a> {
    Plain(&'a [u8]),
    Packed(Packed<'a>),
}

struct Packed<'a> {
    archive: ZipSliceArchive<&'a [u8]>,
    entry: ZipArchiveEntryWayfinder,
    method: CompressionMethod,
    /// Size according to the directory. A file that is longer is refused.
    unpacked_bytes: usize,
}

/// Returns the files of an export, without unpacking them.
pub(super) fn list(bytes: &[u8]) -> Result<Vec<File<'_>>, ExportError> {
    if bytes.len() > MAX_EXPORT_BYTES {
        return Err(ExportError::TooLarge);
    }
    if let Some((_, error)) = SIGNATURES.into_iter().find(|(signature, _)| bytes.starts_with(signature)) {
        return Err(error);
    }
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"PK\x05\x06") {
        return list_packed(bytes);
    }
    Ok(vec![File { name: String::new(), content: Content::Plain(bytes) }])
}

fn list_packed(bytes: &[u8]) -> Result<Vec<File<'_>>, ExportError> {
    let archive = ZipArchive::from_slice(bytes).map_err(|_| UNREADABLE_ZIP)?;
    let mut files = Vec::new();
    let mut total_bytes = 0;
    for entry in archive.entries() {
        let entry = entry.map_err(|_| UNREADABLE_ZIP)?;
        let path = entry.file_path();
        if let Some((_, error)) = DOCUMENT_PARTS.into_iter().find(|(part, _)| *part == path.as_ref()) {
            return Err(error);
        }
        let path = String::from_utf8_lossy(path.as_ref());
        let name = path.rsplit(['/', '\\']).next().unwrap_or_default();
        let extension = name.rsplit('.').next().unwrap_or_default().to_lowercase();
        // macOS adds a hidden `._pages.csv` for each `pages.csv`.
        if name.starts_with('.') || !matches!(extension.as_str(), "csv" | "tsv") {
            continue;
        }
        let unpacked_bytes = usize::try_from(entry.uncompressed_size_hint()).unwrap_or(usize::MAX);
        if unpacked_bytes > MAX_UNPACKED_BYTES.min(MAX_EXPORT_BYTES - total_bytes) {
            return Err(ExportError::TooLargeUnpacked);
        }
        total_bytes += unpacked_bytes;
        if files.len() == MAX_TABLES {
            return Err(ExportError::TooManyTables);
        }
        let method = entry.compression_method();
        let packed = Packed { archive: archive.clone(), entry: entry.wayfinder(), method, unpacked_bytes };
        files.push(File { name: shorten(name), content: Content::Packed(packed) });
    }
    if files.is_empty() {
        return Err(wrong_file("a ZIP file without a CSV file", EXPORT));
    }
    Ok(files)
}

impl<'a> File<'a> {
    pub(super) fn text(&self) -> Result<Cow<'a, str>, ExportError> {
        let text = match &self.content {
            Content::Plain(bytes) => decode(bytes)?,
            Content::Packed(packed) => {
                // The further byte lets the reader reach the end, where it verifies size and checksum.
                let bytes = packed.unpack(packed.unpacked_bytes + 1).ok_or(UNREADABLE_ZIP)?;
                if bytes.len() != packed.unpacked_bytes {
                    return Err(UNREADABLE_ZIP);
                }
                Cow::Owned(decode(&bytes)?.into_owned())
            }
        };
        if count_lines(text.as_bytes()) > MAX_ROWS {
            return Err(ExportError::TooManyRows);
        }
        Ok(text)
    }

    /// Returns the memory that [`text`](Self::text) takes at most.
    pub(super) fn copied_bytes(&self) -> usize {
        match &self.content {
            Content::Plain(bytes) if is_utf16(bytes) => text_bytes(bytes, bytes.len()),
            Content::Plain(_) => 0,
            Content::Packed(packed) => {
                packed.unpacked_bytes
                    + text_bytes(&packed.unpack(2).unwrap_or_default(), packed.unpacked_bytes)
            }
        }
    }
}

impl Packed<'_> {
    fn unpack(&self, limit_bytes: usize) -> Option<Vec<u8>> {
        let entry = self.archive.get_entry(self.entry).ok()?;
        let reader: Box<dyn Read> = match self.method {
            CompressionMethod::STORE => Box::new(entry.data()),
            CompressionMethod::DEFLATE => Box::new(DeflateDecoder::new(entry.data())),
            _ => return None,
        };
        let mut bytes = Vec::with_capacity(limit_bytes);
        entry.verifying_reader(reader).take(limit_bytes as u64).read_to_end(&mut bytes).ok()?;
        Some(bytes)
    }
}

/// Returns the error for a text without a table that is JSON, XML or HTML.
pub(super) fn other_format(text: &str) -> Option<ExportError> {
    match text.trim_start().chars().next()? {
        '{' | '[' => Some(wrong_file("JSON", EXPORT)),
        '<' => Some(wrong_file("XML or a web page", EXPORT)),
        _ => None,
    }
}

const fn wrong_file(found: &'static str, remedy: &'static str) -> ExportError {
    ExportError::WrongFile { found, remedy }
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, ExportError> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    // Replacing invalid bytes would take three times their size.
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark_bytes..]);
    // In UTF-16 without the mark, one of the two bytes of the first letter is zero.
    text.filter(|text| !text.bytes().take(2).any(|byte| byte == 0)).ok_or(ExportError::Encoding)
}

fn is_utf16(head: &[u8]) -> bool {
    Encoding::for_bom(head).is_some_and(|(encoding, _)| encoding != UTF_8)
}

/// Returns the largest length in UTF-8 of a file that begins with `head`.
fn text_bytes(head: &[u8], file_bytes: usize) -> usize {
    if is_utf16(head) { file_bytes / 2 * 3 } else { file_bytes }
}

/// Counts the lines that are not empty. The result may be too high by one.
fn count_lines(bytes: &[u8]) -> usize {
    let pairs = bytes.iter().zip(bytes.iter().skip(1));
    1 + pairs.filter(|pair| matches!(pair.0, b'\n' | b'\r') && !matches!(pair.1, b'\n' | b'\r')).count()
}
