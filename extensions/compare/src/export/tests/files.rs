//! Wrong files, and files that exceed a limit.

use super::*;

#[test]
fn a_workbook_or_another_wrong_file_is_named_with_a_way_to_one_that_works() {
    for (bytes, found, remedy) in [
        (zip(&[("[Content_Types].xml", ""), ("xl/workbook.xml", "")]), "a workbook (.xlsx)", "CSV UTF-8"),
        (zip(&[("mimetype", ""), ("content.xml", "")]), "a workbook (.ods)", "CSV UTF-8"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1".to_vec(), "a workbook (.xls)", "CSV UTF-8"),
        (b"%PDF-1.7\n\xe2".to_vec(), "a PDF document", "as CSV"),
        (b"\x1f\x8b\x08".to_vec(), "gzip", "unpack it"),
        (b"[{\"label\":\"/a\",\"nb_hits\":3}]".to_vec(), "JSON", "as CSV"),
        (b"<!doctype html>".to_vec(), "a web page", "as CSV"),
        (zip(&[("photo.jpg", "")]), "a ZIP file without a CSV file", "as CSV"),
        (zip(&[("a.csv", "page,views\n/a,1\n")])[..40].to_vec(), "incomplete", "download it again"),
        (zip(&[("cities.csv", "name,visitors\nBonn,1\n")]), "its files are cities.csv", "date,page,views"),
        (b"Page title,Views\nHome,3\n".to_vec(), "its columns are Page title, Views", "date,page,views"),
        (b"2026-12-01,/a,3\n".to_vec(), "its first line is \"2026-12-01,/a,3\"", "date,page,views"),
    ] {
        let error = refusal(bytes);
        assert!(error.contains(found) && error.contains(remedy), "{error}");
    }
}

#[test]
fn a_zip_bomb_is_refused_whatever_size_it_declares() {
    let bytes = zip(&[("pages.csv", &format!("page,views\n{}", "/a,1\n".repeat(10_000)))]);
    let directory = bytes.windows(4).rposition(|signature| signature == b"PK\x01\x02").unwrap();
    for (declared_bytes, cause) in [(200_u32 << 20, "more than 128 MiB"), (16, "incomplete")] {
        let mut bytes = bytes.clone();
        bytes[directory + 24..][..4].copy_from_slice(&declared_bytes.to_le_bytes());
        assert!(refusal(&bytes).contains(cause), "{}", refusal(&bytes));
        assert!(reserved(&bytes) <= 2 << 20);
    }
}

fn reserved(bytes: &[u8]) -> usize {
    let mut total = 0;
    let mut reserve = |bytes| {
        total += bytes;
        true
    };
    _ = Export::read_within(bytes, &Choice::default(), &mut reserve);
    total
}

#[test]
fn lines_count_toward_the_limit_whatever_ends_them() {
    let returns = format!("page,views\r{}", "1\r".repeat(MAX_ROWS));
    assert_eq!(try_read(returns.as_bytes()), Err(ExportError::TooManyRows));
}

#[test]
fn memory_is_reserved_for_the_rows_that_a_file_has() {
    let text = format!("date,page,views\n{}", "2026-05-01,/news/story-17,1\n".repeat(100_000));
    // Both need the room for tables, which the rows use again.
    assert!(reserved(text.as_bytes()) <= TABLES_BYTES + (1 << 20));
    assert!(reserved(&zip(&[("pages.csv", &text)])) <= TABLES_BYTES + 2 * text.len() + (2 << 20));
    assert_eq!(
        Export::read_within(text.as_bytes(), &Choice::default(), &mut |_| false),
        Err(ExportError::Memory)
    );
}

#[test]
fn tables_and_their_names_are_bounded() {
    let segments: Vec<String> = (0..=tables::MAX_TABLES).map(|number| format!("s{number},/a,1\n")).collect();
    let text = format!("Segment,page,views\n{}", segments.concat());
    assert_eq!(try_read(text.as_bytes()), Err(ExportError::TooManyTables));
    let long = "x".repeat(1_000);
    let layout = read(&format!("# {long}\npage,views,{long}1,{long}2,\n/a,1\n")).layout;
    assert_eq!(layout.columns.iter().collect::<std::collections::HashSet<_>>().len(), 5);
    assert!(layout.columns.iter().chain(&layout.tables).all(|name| name.len() < 100));
}
