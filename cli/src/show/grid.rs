//! Tables with text on the left and numbers on the right.

use comfy_table::{CellAlignment, ContentLineStyle, LineStyle, Table, TableStyle};
use console::{measure_text_width, truncate_str};
use tidemark_coordinator::isolated;
use tidemark_model::data::text::one_line;

/// A rule under the header, and no other lines.
const STYLE: TableStyle = TableStyle::new()
    .header_lines(ContentLineStyle::none())
    .header_separator(LineStyle::none().fill('─').junction('─'))
    .content_lines(ContentLineStyle::none());

/// Shortest width to which text is cut.
const SHORTEST_TEXT: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Align {
    /// Text, which may be cut if there is no space.
    Left,
    /// Numbers, which are never cut.
    Right,
}

#[derive(Clone, Debug)]
pub(crate) struct Grid {
    columns: Vec<(String, Align)>,
    rows: Vec<Vec<String>>,
}

impl Grid {
    pub(crate) fn new(columns: Vec<(String, Align)>) -> Self {
        Self { columns, rows: Vec::new() }
    }

    /// Adds a row, with one text per column.
    pub(crate) fn push(&mut self, row: Vec<String>) {
        self.rows.push(row);
    }

    /// Formats the table, one line per row, at most `max_width` wide if possible.
    pub(crate) fn draw(mut self, max_width: Option<usize>) -> String {
        for text in self.rows.iter_mut().flatten() {
            clean(text);
        }
        if let Some(max_width) = max_width {
            self.fit(max_width);
        }
        let mut table = Table::new();
        table.load_style(STYLE);
        if self.columns.iter().any(|(name, _)| !name.is_empty()) {
            table.set_header(self.columns.iter().map(|(name, _)| name));
        }
        // After the cut, which would take the end of an isolate.
        table.add_rows(self.rows.iter().map(|row| row.iter().map(|text| isolated(text))));
        for (at, (_, align)) in self.columns.iter().enumerate() {
            let Some(column) = table.column_mut(at) else { continue };
            // Together with the separator, this makes two spaces between columns.
            column.set_padding((1, 0));
            if *align == Align::Right {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        let lines = table.lines().map(|line| format!("{}\n", line.trim_end()));
        lines.collect()
    }

    /// Cuts the widest text column, if the table is too wide.
    fn fit(&mut self, max_width: usize) {
        let widths: Vec<usize> = (0..self.columns.len()).map(|at| self.width(at)).collect();
        // One space before the first column, and two between the others.
        let width = widths.iter().map(|width| width + 2).sum::<usize>().saturating_sub(1);
        let texts = (0..widths.len()).filter(|&at| self.columns[at].1 == Align::Left);
        if let Some(widest) = texts.max_by_key(|&at| widths[at])
            && width > max_width
        {
            let room = widths[widest].saturating_sub(width - max_width).max(SHORTEST_TEXT);
            for row in &mut self.rows {
                row[widest] = truncate_str(&row[widest], room, "…").into_owned();
            }
        }
    }

    fn width(&self, at: usize) -> usize {
        let texts = self.rows.iter().map(|row| row[at].as_str()).chain([self.columns[at].0.as_str()]);
        texts.map(measure_text_width).max().unwrap_or(0)
    }
}

/// Makes a text one line without control characters and direction marks. Values come from visitors, and a terminal executes control sequences.
pub(crate) fn clean(text: &mut String) {
    *text = one_line(text, "\u{fffd}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grid() -> Grid {
        let mut grid = Grid::new(vec![("url".into(), Align::Left), ("views".into(), Align::Right)]);
        grid.push(vec!["/a/rather/long/address".into(), "1".into()]);
        grid.push(vec!["/b".into(), "1,234".into()]);
        grid
    }

    #[test]
    fn texts_are_on_the_left_and_numbers_on_the_right() {
        let expected = "
 url                     views
──────────────────────────────
 /a/rather/long/address      1
 /b                      1,234
";
        assert_eq!(grid().draw(None), expected[1..]);
    }

    #[test]
    fn a_narrow_terminal_cuts_texts_and_not_numbers() {
        let drawn = grid().draw(Some(28));
        assert!(drawn.lines().all(|line| measure_text_width(line) <= 28), "{drawn}");
        assert!(drawn.contains("/a/rather/long/addr…") && drawn.contains("1,234"), "{drawn}");
        let drawn = grid().draw(Some(5));
        assert!(drawn.contains("/a/rather/long/…"), "{drawn}");
    }

    #[test]
    fn values_from_visitors_cannot_control_the_terminal() {
        let mut grid = Grid::new(vec![("referrer".into(), Align::Left)]);
        grid.push(vec!["\u{1b}[2Jgone\n".into()]);
        assert!(grid.draw(None).contains("\u{fffd}[2Jgone\u{fffd}"));
    }

    #[test]
    fn a_value_does_not_turn_its_row_around() {
        let mut grid = grid();
        grid.push(vec!["a\u{202e}b\u{2028}c".into(), "2".into()]);
        grid.push(vec!["ש".repeat(40), "3".into()]);
        let drawn = grid.draw(Some(28));
        assert!(drawn.contains(" ab c ") && drawn.ends_with("…\u{2069}      3\n"), "{drawn:?}");
    }
}
