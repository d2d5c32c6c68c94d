//! Divides rows into row groups.
//!
//! Invariant: the slices of a set of rows contain every row and every fact once, in their order.

use std::ops::Range;
use tidemark_model::data::frames::rows::SegmentRows;

/// Slice of rows, as positions of facts and of rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowSlice {
    pub(crate) facts: Range<usize>,
    /// Positions of the rows.
    pub rows: Range<usize>,
}

/// Divides rows into slices of at most `max` rows and facts. Rows of one URL stay together, unless they exceed a slice.
pub fn slices(rows: &SegmentRows, max: usize) -> Vec<RowSlice> {
    let max = max.max(1);
    let mut slicer = Slicer { max, facts: 0..0, rows: 0..0, slices: Vec::new() };
    let mut fact = 0;
    let mut row = 0;
    for site in 0..rows.sites.len() as u32 {
        while rows.facts.get(fact).is_some_and(|facts| facts.site == site) {
            slicer.make_room(1);
            (fact, slicer.facts.end) = (fact + 1, fact + 1);
        }
        while rows.site.get(row) == Some(&site) {
            let url = rows.url[row];
            let run = rows.url[row..].iter().zip(&rows.site[row..]);
            let run = run.take_while(|&(&row_url, &of_site)| row_url == url && of_site == site).count();
            slicer.make_room(run);
            for len in (0..run).step_by(max).map(|at| max.min(run - at)) {
                slicer.make_room(len);
                row += len;
                slicer.rows.end = row;
            }
        }
    }
    slicer.close();
    slicer.slices
}

struct Slicer {
    max: usize,
    facts: Range<usize>,
    rows: Range<usize>,
    slices: Vec<RowSlice>,
}

impl Slicer {
    fn make_room(&mut self, len: usize) {
        if self.facts.len() + self.rows.len() + len > self.max {
            self.close();
        }
    }

    fn close(&mut self) {
        let facts = self.facts.clone();
        let rows = self.rows.clone();
        if !facts.is_empty() || !rows.is_empty() {
            (self.facts, self.rows) = (facts.end..facts.end, rows.end..rows.end);
            self.slices.push(RowSlice { facts, rows });
        }
    }
}
