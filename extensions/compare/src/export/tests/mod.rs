//! Exports as products and spreadsheets write them.

mod choices;
mod files;
mod products;

use super::*;
use flate2::write::DeflateEncoder;
use proptest::prelude::*;
use std::io::Write;

fn try_read(bytes: &[u8]) -> Result<Export, ExportError> {
    Export::read(bytes, &Choice::default())
}

fn read(text: &str) -> Export {
    try_read(text.as_bytes()).unwrap()
}

fn refusal(bytes: impl AsRef<[u8]>) -> String {
    try_read(bytes.as_ref()).unwrap_err().to_string()
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Packs files as a stream does, with their sizes after their content.
fn zip(files: &[(&str, &str)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut archive = rawzip::ZipArchiveWriter::new(&mut bytes);
    for &(name, text) in files {
        let file = archive.new_file(name).compression_method(rawzip::CompressionMethod::DEFLATE);
        let (mut entry, config) = file.start().unwrap();
        let mut writer = config.wrap(DeflateEncoder::new(&mut entry, flate2::Compression::fast()));
        writer.write_all(text.as_bytes()).unwrap();
        let (encoder, descriptor) = writer.finish().unwrap();
        encoder.finish().unwrap();
        entry.finish(descriptor).unwrap();
    }
    archive.finish().unwrap();
    bytes
}

/// Returns the rows as `day page views visitors`.
fn rows(export: &Export) -> Vec<String> {
    let row = |row: &ExportRow| {
        let day = row.day.map_or_else(|| "-".to_owned(), |day| day.to_string());
        let visitors = row.visitors.map_or_else(|| "-".to_owned(), |visitors| visitors.to_string());
        format!("{day} {} {} {visitors}", row.page, row.views)
    };
    export.rows.iter().map(row).collect()
}

#[test]
fn plausible_exports_pages_with_and_without_days() {
    let daily = read(
        "\"date\",\"visits\",\"visitors\",\"pageviews\",\"hostname\",\"page\"\n\
         \"2026-12-20\",12,10,15,\"example.com\",\"/a\"\n\"2026-12-21\",3,2,4,\"blog.example.com\",\"/\"\n",
    );
    let expected = ["2026-12-20 https://example.com/a 15 10", "2026-12-21 https://blog.example.com/ 4 2"];
    assert_eq!((daily.product, rows(&daily)), ("Plausible", expected.map(str::to_owned).to_vec()));
    let of_dashboard = read("name,visitors,pageviews,bounce_rate,time_on_page\n/a,10,15,60,12.5\n");
    assert_eq!((of_dashboard.product, rows(&of_dashboard)), ("Plausible", vec!["- /a 15 10".to_owned()]));
    assert!(daily.is_daily() && !of_dashboard.is_daily() && of_dashboard.days().is_none());
}

#[test]
fn matomo_exports_flat_reports_with_labels_or_addresses() {
    let text = "label,nb_visits,nb_hits,sum_time_spent\n/index,8,9,70\n/a,2,3,7\nblog,5,6,7\n";
    let labels = read(text);
    assert_eq!((labels.product, rows(&labels)), ("Matomo", vec!["- /index 9 -".into(), "- /a 3 -".into()]));
    assert_eq!((labels.problems[0].line, labels.bad_lines), (4, 1));
    assert!(labels.problems[0].reason.contains("export the flat report"));
    let text = "date,label,nb_uniq_visitors,nb_hits,metadata_url\n2026-12-21,/a,2,3,https://example.com/a\n";
    let units: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let addresses = try_read(&[b"\xff\xfe", units.as_slice()].concat()).unwrap();
    assert_eq!(rows(&addresses), ["2026-12-21 https://example.com/a 3 2"]);
}

#[test]
fn google_analytics_exports_its_range_in_comments() {
    let export = read(
        "# ----------------------------------------\n# Pages and screens: Page path and screen class\n\
         # Start date: 20261201\n# End date: 20261231\n# ----------------------------------------\n#\n\
         Page path and screen class,Views,Active users,Views per active user\n,1234,567,2.1,Grand total\n\
         /,1000,500,2\n\"/a,b\",234,67,3.5\n(other),7,7,1\n",
    );
    assert_eq!(
        (export.product, rows(&export)),
        ("Google Analytics", vec!["- / 1000 500".into(), "- /a,b 234 67".into(), "-  7 7".into()])
    );
    let days = export.days().unwrap();
    assert_eq!((days.0.to_string(), days.1.to_string()), ("2026-12-01".into(), "2026-12-31".into()));
}

#[test]
fn columns_may_have_the_names_of_an_api_or_a_database() {
    for header in [
        "ga:date,ga:hostname,ga:pagepath,ga:uniquepageviews,ga:pageviews,ga:users",
        "ga:date,ga:hostname,ga:pagePath,ga:uniquePageviews,ga:pageviews,ga:users",
        "ga_date,ga_hostname,ga_page_path,ga_sessions,ga_pageviews,ga_users",
        "ga.date,ga.hostname,ga.pagePath,ga.hits,ga.pageviews,ga.users",
        "event_date,host_name,page_path_plus_query_string,sessions,screen_page_views,total_users",
        "Date,Hostname,Pathname,Views %,Views,Uniques",
    ] {
        let export = read(&format!("{header}\n20261221,example.com,/a,7,9,5\nTotal,,,7,9,5\n"));
        assert_eq!(export.bad_lines, 0);
        assert_eq!(rows(&export), ["2026-12-21 https://example.com/a 9 5"], "{header}");
    }
    let export = read("ga:pagepath,ga:pageviews\n/a,9\n");
    assert_eq!((export.product, rows(&export)), ("Google Analytics", vec!["- /a 9 -".to_owned()]));
}

#[test]
fn the_totals_and_days_of_universal_analytics_are_not_pages() {
    let export = read(
        "# ----------\n# All Web Site Data\n# Pages\n# 20221201-20221202\n# ----------\n\n\
         Page,Pageviews,Unique Pageviews\n/,\"1,200\",900\n/a,34,30\n,\"1,234\",930\n\n\
         Day Index,Pageviews\n12/1/22,600\n12/2/22,634\n,\"1,234\"\n",
    );
    assert_eq!(rows(&export), ["- / 1200 -", "- /a 34 -"]);
    assert_eq!((export.product, export.bad_lines), ("Google Analytics", 0));
    assert_eq!(export.days(), Some((Date::constant(2022, 12, 1), Date::constant(2022, 12, 2))));
}

#[test]
fn the_csv_of_a_query_has_times_and_may_begin_with_a_byte_order_mark() {
    let export = read("\u{feff}time,url,views\r\n2026-12-21T00:00:00+01:00,\"/a,b\",3\r\n");
    assert_eq!(rows(&export), ["2026-12-21 /a,b 3 -"]);
}

#[test]
fn a_spreadsheet_may_change_the_form_but_not_the_numbers() {
    let expected = read("date,page,views,visitors\n2026-12-20,/a,1234,5\n2026-12-21,/b,6,\n").rows;
    for text in [
        "\u{feff}date,page,views,visitors\r\n2026-12-20,/a,\"1,234\",5\r\n2026-12-21,/b,6,\r\n",
        "sep=;\nDate;Page;Views;Visitors\n20.12.2026;/a;1.234;5\n21.12.2026;/b;6;\n;;;\n",
        "Our pages\n\nPage\tDate\tVisitors\tPageviews\n/a\t12/20/2026\t5\t1,234\n/b\t12/21/2026\t\t6\nTotal\t\t5\t1,240\n",
        "day|path|views|users\n20/12/2026|/a|1 234|5\n21/12/2026|/b|6\n",
    ] {
        let export = read(text);
        assert_eq!((&export.rows, export.bad_lines), (&expected, 0), "{text}\n{:?}", export.problems);
    }
}

#[test]
fn a_bad_line_is_named_and_loses_no_neighbour() {
    let export = read(
        "date,page,views\n2026-12-20,/a,1\n03/04/2026,/a,1\n2026-12-20,/b,many\n2026-12-20,,1\n2026-12-20,/c,3\n",
    );
    assert_eq!(rows(&export), ["2026-12-20 /a 1 -", "2026-12-20 /c 3 -"]);
    let lines: Vec<String> = export.problems.iter().map(Problem::to_string).collect();
    assert_eq!(
        lines,
        [
            "line 3: \"03/04/2026\" has its day or its month first: write it like 2026-12-21",
            "line 4: views: \"many\" is not a count: write digits only, like 1234",
            "line 5: the page is missing: write its path, or (other) for views without a page",
        ]
    );
}

#[test]
fn an_export_without_rows_is_an_error_with_a_remedy() {
    for text in ["", "a,b\n1,2\n", "name,visitors\nGoogle,7\n"] {
        assert!(matches!(try_read(text.as_bytes()), Err(ExportError::NoTable { .. })), "{text}");
    }
    let error = try_read(b"date,page,views\n03/04/2026,/a,1\n").unwrap_err().to_string();
    assert!(error.contains("line 2") && error.contains("2026-12-21"), "{error}");
}

#[test]
fn unicode_is_read_and_other_encodings_are_refused() {
    let text = "page,views\n/café,1\n";
    let marked = format!("\u{feff}{text}");
    let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let [windows, mac] = ["\r\n", "\r"].map(|end| text.replace('\n', end));
    for bytes in [marked.as_bytes(), &little, &big, windows.as_bytes(), mac.as_bytes()] {
        assert_eq!(try_read(bytes), Ok(read(text)), "{bytes:x?}");
    }
    for bytes in [&b"page,views\n/caf\xe9,1\n"[..], &little[2..22], &big[2..22]] {
        assert_eq!(try_read(bytes), Err(ExportError::Encoding), "{bytes:x?}");
    }
}

proptest! {
    #[test]
    fn any_bytes_are_an_export_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = try_read(&bytes);
        let _ = try_read(&[b"date,page,views\n", bytes.as_slice()].concat());
    }

    #[test]
    fn any_table_is_an_export_or_an_error(
        text in "(date|page|views|Segment|All Users|/é|7|20261221|3/4/2026|# |\"|,|,|;|\n|\n|\r){0,60}",
    ) {
        let _ = try_read(text.as_bytes());
    }

    #[test]
    fn a_damaged_zip_file_gives_the_same_rows_or_an_error(at: prop::sample::Index, byte: u8) {
        let mut bytes = zip(&[("pages.csv", "page,views\n/a,1234\n")]);
        *at.get_mut(&mut bytes) = byte;
        if let Ok(export) = try_read(&bytes) {
            prop_assert_eq!(rows(&export), ["- /a 1234 -"]);
        }
    }
}

#[test]
fn a_column_past_the_limit_is_not_found() {
    for (commas, is_found) in [(records::MAX_COLUMNS - 1, true), (records::MAX_COLUMNS, false)] {
        let gap = ",".repeat(commas);
        assert_eq!(try_read(format!("page{gap}views\n/a{gap}7\n").as_bytes()).is_ok(), is_found);
    }
}

#[test]
fn no_kind_of_bad_line_loses_a_neighbour() {
    let long = "a".repeat(100_000);
    for (line, reason) in [
        ("2026-12-20,\"/b,2", "quotation mark is not closed"),
        ("yesterday,home,many", "\"yesterday\" is not a day"),
        ("n/a", "the page is missing"),
        ("2026-12-20,/b,1,234", "has 4 fields, and the header 3"),
        ("2026-12-20,/b", "views: the number is missing"),
        (&long, "more than 64 KiB"),
    ] {
        for end in ["\n", "\r\n", "\r"] {
            let lines = [
                "date,page,views",
                "2026-12-20,/a,1",
                "",
                line,
                "2026-12-20,\"/c\",3",
                "# note",
                "2026-12-20,/d,4",
            ];
            let export = read(&lines.join(end));
            assert_eq!(
                rows(&export),
                ["2026-12-20 /a 1 -", "2026-12-20 /c 3 -", "2026-12-20 /d 4 -"],
                "{reason}"
            );
            assert_eq!((export.bad_lines, export.problems[0].line), (1, 4), "{reason}");
            assert!(export.problems[0].reason.contains(reason), "{:?}", export.problems);
        }
    }
}

#[test]
fn a_quoted_field_may_have_several_lines() {
    let export = read("title,page,views\r\n\"A \"\"b\"\"\r\nc\",/a,1\r\nd,/b,many\r\n");
    assert_eq!((rows(&export), export.problems[0].line), (vec!["- /a 1 -".to_owned()], 4));
}

#[test]
fn two_rows_with_the_largest_number_and_two_views_are_refused() {
    for count in ["18446744073709551615", "18446744073709551616", "4000000001"] {
        let error = refusal(format!("date,page,views\n2026-12-20,/a,{count}\n2026-12-20,/a,2\n"));
        assert!(error.starts_with(&format!("line 2: views: \"{count}\" is more than 4000000000")), "{error}");
    }
    assert!(refusal("page,views,visitors\n/a,1,4000000001\n").starts_with("line 2: visitors:"));
}

#[test]
fn addresses_keep_their_queries_for_the_rules_of_the_site() {
    let export = read("page,views\n/,10\n/?p=17,50\n/?p=18,40\n");
    assert_eq!(rows(&export), ["- / 10 -", "- /?p=17 50 -", "- /?p=18 40 -"]);
}

#[test]
fn three_years_of_history_are_read_with_their_first_and_last_day() {
    let export = read("date,page,views\n2026-12-20,/a,1\n2023-12-21,/a,2\n");
    assert_eq!(export.days(), Some((Date::constant(2023, 12, 21), Date::constant(2026, 12, 20))));
}

#[test]
fn daily_sums_under_an_unknown_word_are_skipped_and_named() {
    let day =
        |day| format!("2026-05-0{day},/a,1\n2026-05-0{day},/b,{day}\n2026-05-0{day},Всього,{}\n", day + 1);
    let export = read(&format!("date,page,views\n{}{}", day(1), day(2)));
    assert_eq!((export.rows.iter().map(|row| row.views).sum::<u64>(), export.problems[0].line), (5, 4));
}

#[test]
fn a_sum_is_skipped_in_any_language() {
    assert_eq!(rows(&read("name,pageviews\n/a,1\n,1\n")), ["- /a 1 -"]);
    for sum in ["Total général", "Yhteensä"] {
        assert_eq!(rows(&read(&format!("page,views\n/a,1\n/b,2\n{sum},3\n"))), ["- /a 1 -", "- /b 2 -"]);
    }
}
