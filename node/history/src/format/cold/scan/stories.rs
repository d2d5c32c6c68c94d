//! Makes lists of pages, and a row with their views, from the stories of a summary.

use super::{ScanOutput, SiteScan};
use crate::format::SegmentError;
use crate::format::cold::plan::NamedField;
use crate::format::cold::slice::URL;
use crate::format::cold::stories::{MINUTE, PAGE, VIEWS};
use std::sync::Arc;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::rows::builder::TextList as _;
use tidemark_model::query::Field;
use tidemark_model::query::partial::PageList;

/// Temporary bytes for each story.
const SCRATCH_BYTES: usize = 40;

impl SiteScan<'_, '_> {
    pub(super) fn add_stories(&mut self, output: &mut ScanOutput<'_>) -> Result<(), SegmentError> {
        let plan = self.plan;
        let index = Arc::clone(&self.section.index);
        let (Some(span), Some(summary), Some((column, byline))) =
            (self.section_plan.span, &index.summary, plan.story_byline())
        else {
            return Ok(());
        };
        let stories = &summary.stories;
        let _scratch = plan.allowed(plan.allowance.reserve(stories.range.len() * SCRATCH_BYTES))?;
        let names = self.section.story_column(stories, column, Some(byline.field))?;
        let pages = self.section.story_column(stories, PAGE, Some(URL))?;
        let views = self.section.story_column(stories, VIEWS, None)?;
        let has_times = plan.fields.iter().any(NamedField::is_publication);
        let minutes = has_times.then(|| self.section.story_column(stories, MINUTE, None)).transpose()?;
        let hashes = self.counted_hashes(self.site)?;
        let texts = self.section.texts(byline.field)?;
        let passing_names = self.passes(byline.field)?;
        let passing_pages = self.passes(URL)?;

        let mut run = 0..0;
        for same in names.chunk_by(|a, b| a == b) {
            let name = same[0];
            run = run.end..run.end + same.len();
            let mut included: Vec<usize> = run.clone().collect();
            if let Some(passing) = &passing_pages {
                included.retain(|&story| passing.contains(pages[story]));
            }
            if included.is_empty() || passing_names.as_ref().is_some_and(|passing| !passing.contains(name)) {
                continue;
            }
            self.add_views(span, byline, name, included.iter().map(|&story| u64::from(views[story])).sum())?;
            let groups =
                vec![(Field::Site, self.site.to_owned()), (byline.name.clone(), texts.text(name).to_owned())];
            // The empty URL is not a page, and neither are files and errors, which have no views.
            included.retain(|&story| pages[story] != 0 && views[story] > 0);
            let listed = included.iter().map(|&story| hashes[pages[story] as usize]).collect();
            let published = minutes.as_ref().map_or_else(Vec::new, |minutes| {
                included.iter().map(|&story| minutes[story].cast_signed()).collect()
            });
            let list = PageList::from_columns(plan.request.spans[span].first, groups, listed, published);
            plan.allowed(output.frames_memory.add(list.bytes()))?;
            output.rows.page_lists.push(list);
        }
        Ok(())
    }

    /// Adds to the row of a name, which has neither a URL nor a time of publication.
    fn add_views(
        &mut self,
        span: usize,
        byline: &NamedField,
        name: u32,
        views: u64,
    ) -> Result<(), SegmentError> {
        let fields = self.plan.fields.iter();
        let key: Vec<u32> = fields.map(|named| if named.field == byline.field { name } else { 0 }).collect();
        let row = self.state.rows.row(span, &key);
        for (column, _) in self.state.rows.measures() {
            if let MeasureColumn::Integers(sums) = column {
                sums[row as usize] += views;
            }
        }
        self.plan.allowed(self.state.rows.reserve())
    }
}
