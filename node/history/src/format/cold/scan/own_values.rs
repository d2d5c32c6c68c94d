//! Values of the dimensions outside the schema that a request names.
//!
//! A stored text has all such dimensions of an event. Texts that differ only in others get one row, so the number of an order beside `plan`
//! adds no rows to a request for `more.plan`.

use super::SiteScan;
use crate::format::SegmentError;
use crate::format::cold::footer::IndexedSlice;
use crate::format::cold::numbers::gather;
use crate::format::cold::section::SharedList;
use crate::format::cold::slice::more_field;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::event_table::MoreObject;

/// Distinct combinations of the values in a section.
#[derive(Default)]
pub(super) struct OwnValues {
    /// Combination of each stored text.
    by_text: Vec<u32>,
    /// By name of the request, and by combination.
    pub(super) by_name: Vec<Vec<String>>,
}

impl SiteScan<'_, '_> {
    /// Returns for each key of a slice the number by which its rows differ: its position among the texts, or its combination.
    pub(super) fn row_keys(
        &mut self,
        slice: &IndexedSlice,
        field: usize,
    ) -> Result<SharedList, SegmentError> {
        let keys = self.section.keys(slice, field)?;
        if field != more_field(self.plan.footer.schema()) {
            return Ok(keys);
        }
        let values = match self.state.own_values.take() {
            Some(values) => values,
            None => self.read_own_values(field)?,
        };
        Ok(Arc::new(gather(&self.state.own_values.insert(values).by_text, &keys)))
    }

    fn read_own_values(&mut self, field: usize) -> Result<OwnValues, SegmentError> {
        let names =
            Vec::from_iter(self.plan.own_names.iter().filter_map(|name| self.plan.footer.own_name(name)));
        let mut values = OwnValues { by_text: Vec::new(), by_name: vec![Vec::new(); names.len()] };
        let mut combinations = BTreeMap::new();
        for text in self.section.texts(field)?.iter() {
            self.plan.check()?;
            let more = MoreObject::parse(text)
                .ok_or_else(|| self.section.invalid("own dimensions are malformed"))?;
            let combination = Vec::from_iter(
                names.iter().map(|name| more.dimension(name).unwrap_or_default().into_owned()),
            );
            let next = combinations.len() as u32;
            let number = *combinations.entry(combination).or_insert_with_key(|combination| {
                for (texts, text) in values.by_name.iter_mut().zip(combination) {
                    texts.push(text.clone());
                }
                next
            });
            values.by_text.push(number);
        }
        Ok(values)
    }
}
