//! An export as plain CSV files, which the command sends to a coordinator.

use crate::export::ExportRow;

/// Largest body of the routes.
pub const MAX_UPLOAD_BYTES: usize = 32 << 20;
/// Parameters that name the columns of such a file.
pub const UPLOAD_COLUMNS: [(&str, &str); 2] = [("pageColumn", "page"), ("viewsColumn", "views")];

/// Writes rows with days into as few files as fit the limit. A day stays in one file, because an import replaces whole days.
pub fn to_uploads(mut rows: Vec<ExportRow>, max_bytes: usize) -> Vec<String> {
    rows.sort_by_key(|row| row.day);
    let mut files: Vec<String> = Vec::new();
    for day in rows.chunk_by(|row, next| row.day == next.day) {
        let lines: String = day.iter().map(line).collect();
        match files.last_mut().filter(|file| file.len() + lines.len() <= max_bytes) {
            Some(file) => file.push_str(&lines),
            None => files.push(format!("date,page,views,visitors\n{lines}")),
        }
    }
    files
}

fn line(ExportRow { day, page, views, visitors }: &ExportRow) -> String {
    let day = day.unwrap_or_default();
    let page = if page.is_empty() { "(not set)".to_owned() } else { page.replace('"', "\"\"") };
    format!("{day},\"{page}\",{views},{}\n", visitors.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Export;
    use crate::export::{Choice, Date};

    #[test]
    fn files_have_whole_days_and_all_rows() {
        let rows = [(1, "/a,\"b\""), (1, ""), (2, "/c"), (3, "/d")].map(|(day, page)| ExportRow {
            day: Some(Date::constant(2026, 5, day)),
            page: page.to_owned(),
            views: 1_234,
            visitors: Some(2),
        });
        let files = to_uploads(rows.to_vec(), 80);
        let read = files.iter().map(|file| Export::read(file.as_bytes(), &Choice::default()).unwrap().rows);
        assert_eq!(Vec::from_iter(read), [&rows[..2], &rows[2..]]);
    }
}
