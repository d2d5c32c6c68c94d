//! Adds up the events and totals of a cold table, into a frame for each span.

mod event_rows;
mod events;
mod filters;
mod own_values;
mod rows;
mod selection;
mod stories;
mod texts;
mod totals;

use super::footer::{IndexedSlice, SectionIndex};
use super::plan::{ColdPlan, PageNames, SectionPlan, Source};
use super::section::SectionReader;
use super::slice::{DIMENSIONS, URL, Visitors, made_up_hash};
use super::totals::grouping::Grouping;
use crate::day::DayStart;
use crate::format::SegmentError;
use filters::{PassingTexts, SharedFilters};
use own_values::OwnValues;
use rows::SiteRows;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use texts::KnownTexts;
use tidemark_model::data::allowance::{Allowance, MemoryMeter, Stopped};
use tidemark_model::data::blocks::hot_keys::{unsalted_url, url_of};
use tidemark_model::data::frames::dictionary::hash_text;
use tidemark_model::data::frames::frame::{Frame, SiteFacts};
use tidemark_model::data::frames::rows::builder::{FrameBuilder, TextList as _};
use tidemark_model::data::schema::{Aggregate, Measure, Schema, is_ad_hoc};
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::partial::{PageList, PartialFacts};
use tidemark_proto::v1::Cause;

/// Rows of a cold table.
#[derive(Debug, Default)]
pub struct ColdRows {
    /// A frame for each span with rows or facts, ascending.
    pub frames: Vec<Arc<Frame>>,
    /// Facts that the frames do not show.
    pub facts: PartialFacts,
    /// By the start of a span: the largest number of a page that was left out (see [`first_pages`](super::ColdRequest::first_pages)).
    pub left_out: BTreeMap<BucketStart, u64>,
    /// URLs with salted pages, which a filter may have removed from the frames. Other shards can still have rows of these URLs.
    pub salted_urls: BTreeSet<String>,
    /// Pages that have no rows of their own (see [`packs_pages`](super::ColdRequest::packs_pages)).
    pub page_lists: Vec<PageList>,
}

impl ColdRows {
    /// Estimates the size on the heap, for caches.
    pub fn heap_bytes(&self) -> usize {
        let frames = self.frames.iter().map(|frame| frame.heap_bytes() + size_of::<Frame>());
        let lists = self.page_lists.iter().map(PageList::bytes);
        frames.chain(lists).chain(self.salted_urls.iter().map(|url| url.len() + size_of::<String>())).sum()
    }
}

impl ColdPlan {
    /// Returns a plan whose read reserves its memory, and can be stopped.
    #[must_use]
    pub fn within(self, allowance: Allowance) -> Self {
        Self { allowance, ..self }
    }

    /// Names the table in the error of an allowance.
    fn allowed<T>(&self, result: Result<T, Stopped>) -> Result<T, SegmentError> {
        result.map_err(|Stopped| SegmentError::Stopped { path: self.footer.path().to_owned() })
    }

    fn check(&self) -> Result<(), SegmentError> {
        self.allowed(self.allowance.check())
    }

    /// Returns the schema of the frames. If it would have no measure, it has the first one of the table, without values.
    fn schema(&self) -> Schema {
        let schema = self.footer.schema();
        let dimensions = self.stored_fields().iter().filter_map(|named| named.name.dimension());
        let dimensions = dimensions.map(str::to_owned).chain(self.own_names.iter().cloned());
        let unread = schema.measures().first().filter(|_| self.measures.is_empty());
        // The name of the unread measure may have another meaning in the request.
        let unread = unread.map(|measure| Measure { name: String::new(), ..measure.clone() });
        Schema::for_rows(dimensions.collect(), self.definitions().cloned().chain(unread).collect())
    }

    /// Notes the names of the request that the table lacks. Those of the schema usually [read as empty](is_ad_hoc).
    fn note_lacking_names(&self, lacks_more: bool, facts: &mut PartialFacts) {
        let request = &self.request;
        let mut names = self.footer.schema().names_without_column(request.dimensions(), &request.measures);
        names.retain(|name| lacks_more || !self.own_names.iter().any(|own| own == name));
        // Beside another new measure that reaches back, a 0 would look like a number: revenue beside purchases.
        let is_backfilled = self.measures.iter().any(|measure| measure.totals.is_none());
        names.retain(|name| is_backfilled || is_ad_hoc(name));
        if let (Some(first), Some(last), false) =
            (request.spans.first(), request.spans.last(), names.is_empty())
        {
            facts.note_gap_with(
                Cause::NotKept,
                format!(
                    "{} to {} (UTC) has no raw events left for {}: ask for later days",
                    DayStart::of(first.first),
                    DayStart::of(last.last),
                    names.join(" and "),
                ),
            );
        }
    }
}

/// Rows of a request while the sites of a table are scanned.
pub(super) struct ScanOutput<'a> {
    plan: &'a ColdPlan,
    frames: FrameBuilder<'static>,
    frames_memory: MemoryMeter,
    /// Without the frames.
    rows: ColdRows,
    /// A slice was written without the dimensions outside the schema.
    lacks_more: bool,
}

impl<'a> ScanOutput<'a> {
    pub(super) fn new(plan: &'a ColdPlan) -> Self {
        let frames = FrameBuilder::new(Arc::new(plan.schema()), plan.footer.shards(), None);
        Self {
            plan,
            frames,
            frames_memory: plan.allowance.meter(),
            rows: ColdRows::default(),
            lacks_more: false,
        }
    }

    pub(super) fn finish(mut self) -> Result<ColdRows, SegmentError> {
        self.plan.check()?;
        if !self.rows.facts.from_tables.is_empty() {
            self.plan.note_lacking_names(self.lacks_more, &mut self.rows.facts);
        }
        Ok(ColdRows { frames: self.frames.finish().into_iter().map(Arc::new).collect(), ..self.rows })
    }
}

/// Section of a site, with all that the requests of a batch share.
pub(super) struct SharedSection<'a> {
    site: &'a str,
    reader: SectionReader,
    filters: SharedFilters<'a>,
}

impl<'a> SharedSection<'a> {
    pub(super) fn new(site: &'a str, reader: SectionReader, allowance: &Allowance) -> Self {
        Self { site, reader: reader.within(allowance), filters: SharedFilters::new(allowance) }
    }

    pub(super) fn index(&self) -> Arc<SectionIndex> {
        Arc::clone(&self.reader.index)
    }

    pub(super) const fn decoded_bytes(&self) -> u64 {
        self.reader.decoded_bytes
    }

    /// Lends the section to a request.
    pub(super) fn scan<'s>(&'s mut self, state: &'s mut ScanState<'a>) -> SiteScan<'a, 's> {
        SiteScan {
            plan: state.plan,
            site: self.site,
            section_plan: state.section_plan,
            section: &mut self.reader,
            filters: &mut self.filters,
            state,
        }
    }

    /// Drops the results of conditions, which hold for one slice.
    pub(super) fn end_slice(&mut self) {
        self.filters.end_slice();
    }
}

/// Progress of a request in a section.
pub(super) struct ScanState<'a> {
    plan: &'a ColdPlan,
    section_plan: SectionPlan,
    /// Pages from the summary, once they are needed.
    pages: Option<KnownTexts>,
    /// Largest total of a page that a ranking has left out, because the summary does not name it.
    unnamed_total: Option<u64>,
    rows: SiteRows<'a>,
    /// By span.
    site_facts: BTreeMap<usize, SiteFacts>,
    /// By field.
    passes: BTreeMap<usize, PassingTexts>,
    /// Positions among the texts of URLs, once they are needed.
    salted_pages: Option<Vec<u32>>,
    own_values: Option<OwnValues>,
}

impl<'a> ScanState<'a> {
    pub(super) fn new(plan: &'a ColdPlan, index: &SectionIndex) -> Self {
        Self {
            plan,
            section_plan: plan.plan_section(index),
            pages: None,
            unnamed_total: None,
            rows: SiteRows::new(plan),
            site_facts: BTreeMap::new(),
            passes: BTreeMap::new(),
            salted_pages: None,
            own_values: None,
        }
    }
}

/// A request's turn with a section.
pub(super) struct SiteScan<'a, 's> {
    plan: &'a ColdPlan,
    site: &'a str,
    section_plan: SectionPlan,
    section: &'s mut SectionReader,
    filters: &'s mut SharedFilters<'a>,
    state: &'s mut ScanState<'a>,
}

impl SiteScan<'_, '_> {
    /// Returns true if the request would read the events of a slice that has none of its pages.
    pub(super) fn lacks_pages(&mut self, slice: &IndexedSlice) -> Result<bool, SegmentError> {
        self.plan.check()?;
        Ok(self.plan.reads_events(slice) && self.passing_keys(slice, URL)?.is_empty())
    }

    pub(super) fn add_slice(
        &mut self,
        slice: &IndexedSlice,
        lacks_pages: bool,
        output: &mut ScanOutput<'_>,
    ) -> Result<(), SegmentError> {
        let plan = self.plan;
        plan.check()?;
        if plan.spans_of(slice).is_empty() {
            return Ok(());
        }
        if plan.reads_facts() {
            self.add_facts(slice)?;
        }
        let Some(source) = plan.source(slice) else { return Ok(()) };
        output.lacks_more |= slice.head.lacks_more;
        let facts = &mut output.rows.facts;
        self.note(slice, source, facts)?;
        match source {
            _ if !plan.reads(source) => {}
            Source::Totals(_) if self.section_plan.sums.is_some() => {}
            Source::Totals(grouping) => self.add_totals(slice, grouping)?,
            Source::Events if lacks_pages || self.section_plan.reads_stories => {}
            Source::Events => facts.rows_scanned += self.add_events(slice)? as u64,
            Source::Missing => facts.note_gap_with(Cause::WholeDaysOnly, format!(
                "{} keeps only totals of {}: ask for whole days, by URL or by one dimension, and for percentiles of the whole site only, all by their names in the schema",
                self.site,
                DayStart::of(slice.head.first).to_string().get(..7).unwrap_or_default(),
            )),
        }
        Ok(())
    }

    /// Moves the rows and facts of the site into the output.
    pub(super) fn finish(mut self, output: &mut ScanOutput<'_>) -> Result<(), SegmentError> {
        let plan = self.plan;
        let first_shard = plan.footer.shards().shard_of(0);
        for (&span, facts) in &self.state.site_facts {
            output.frames.add_facts(self.site, plan.request.spans[span].first, first_shard, facts);
        }
        self.keep_first_pages(&mut output.rows.left_out)?;
        // Without a read of events, the pages may not have been fetched.
        if !self.section_plan.is_unsalted
            && self.section.index.slices.iter().any(|slice| plan.reads_events(slice))
        {
            self.note_salted_urls(&mut output.rows.salted_urls)?;
        }
        if self.section_plan.reads_stories {
            self.add_stories(output)?;
        } else if plan.packs_pages() && !self.state.rows.is_empty() {
            self.pack_pages(output)?;
        }
        plan.allowed(output.frames_memory.add(self.state.rows.bytes_in_frames()))?;
        self.move_rows(&mut output.frames)
    }

    /// Drops the small pages of a ranking. Raises `left_out` to the largest number that one of them can have.
    fn keep_first_pages(&mut self, left_out: &mut BTreeMap<BucketStart, u64>) -> Result<(), SegmentError> {
        let mut leave_out = |start, largest: u64| {
            let most = left_out.entry(start).or_default();
            *most = largest.max(*most);
        };
        if let (Some(total), Some(span)) = (self.state.unnamed_total, self.section_plan.span) {
            leave_out(self.plan.request.spans[span].first, total);
        }
        if let Some(count) = self.plan.request.first_pages.filter(|_| !self.state.rows.is_empty()) {
            let mut pages = self.texts(URL)?;
            if self.section_plan.names == PageNames::LargestOrAll
                && !self.state.rows.can_rank_with(&pages, count)
            {
                pages = KnownTexts::all(self.section.texts(URL)?);
                self.state.pages = Some(pages.clone());
            }
            self.state.rows.keep_first_pages(count, &pages, self.state.unnamed_total.unwrap_or(0), leave_out);
        }
        Ok(())
    }

    /// Adds the URLs that have salted pages, if rows of URLs are filtered by a dimension. Without such a filter the rows show these pages.
    fn note_salted_urls(&mut self, urls: &mut BTreeSet<String>) -> Result<(), SegmentError> {
        let fields = &self.plan.fields;
        let has_url_rows = fields.iter().any(|named| named.field == URL && named.is_grouped);
        if has_url_rows && fields.iter().any(|named| named.field != URL && !named.predicates.is_empty()) {
            urls.extend(
                self.texts(URL)?.iter().filter_map(|(_, page)| unsalted_url(page)).map(str::to_owned),
            );
        }
        Ok(())
    }

    fn add_facts(&mut self, slice: &IndexedSlice) -> Result<(), SegmentError> {
        let by_span = &mut self.state.site_facts;
        if let Some(span) = self.plan.only_span(slice) {
            by_span.entry(span).or_default().merge(self.section.merged_facts(slice)?);
            return Ok(());
        }
        self.section.read_facts(slice, |fact| {
            if let Some(span) = self.plan.span_of(fact.bucket) {
                fact.add_to(by_span.entry(span).or_default());
            }
        })
    }

    /// Adds the facts of reading a slice.
    fn note(
        &mut self,
        slice: &IndexedSlice,
        source: Source,
        facts: &mut PartialFacts,
    ) -> Result<(), SegmentError> {
        let dimensions = self.plan.footer.schema().dimensions();
        let table = match source {
            Source::Totals(Grouping { field: None, .. }) => "totals".to_owned(),
            Source::Totals(Grouping { field: Some(URL), .. }) => "totals by url".to_owned(),
            Source::Totals(Grouping { field: Some(field), .. }) => {
                format!("totals by {}", dimensions[field - DIMENSIONS])
            }
            Source::Events => "events".to_owned(),
            Source::Missing => return Ok(()),
        };
        facts.from_tables.insert(table);
        if let Source::Totals(Grouping { field: Some(field), by_bucket: false }) = source
            && self.plan.reads(source)
            && !slice.has_sketches(field)
            && self.adds_visitors_of_lists(slice, field)?
        {
            facts.note_gap_with(Cause::NotKept, format!(
                "{} keeps only totals of some days, so visitors by {} can be too high: ask without visitors",
                self.site,
                field.checked_sub(DIMENSIONS).map_or("moved page", |at| &dimensions[at])
            ));
        }
        if slice.head.repeats_visitors && self.plan.has(Aggregate::reads_visitors) {
            facts.note_gap_with(Cause::NotKept, format!(
                "events of {} (UTC) came after its visitors had become anonymous, so visitors may be too high: ask for other days",
                DayStart::of(slice.head.first),
            ));
        }
        let named = self.plan.stored_fields().iter().filter_map(|named| named.field.checked_sub(DIMENSIONS));
        let capped = named.filter(|&dimension| slice.head.is_capped(dimension));
        facts.capped.extend(capped.map(|dimension| dimensions[dimension].clone()));

        // Rows that several nodes add to are right only if all nodes see the slice in the same form.
        let has_url_rows = self.plan.fields.iter().any(|named| named.field == URL && named.is_grouped);
        let is_anonymous = !matches!(slice.head.visitors, Visitors::Hashes(_));
        let counts_anonymous = is_anonymous && self.plan.has(Aggregate::reads_visitors);
        if (source.lacks_shards() || counts_anonymous) && (!has_url_rows || self.has_hot_url(slice)?) {
            let form = (slice.head.events as u64) << 2
                | u64::from(counts_anonymous) << 1
                | u64::from(source.lacks_shards());
            let digest =
                made_up_hash(hash_text(self.site) ^ u64::from(slice.head.first.as_unix_seconds()), form);
            facts.history_digest = facts.history_digest.wrapping_add(digest);
        }
        Ok(())
    }

    /// Returns true if the request counts visitors, and a row has several keys, as lists, moved pages or forms of a value. Their totals may share visitors.
    fn adds_visitors_of_lists(&mut self, slice: &IndexedSlice, field: usize) -> Result<bool, SegmentError> {
        let named = self.plan.fields.iter().find(|named| named.field == field);
        let list = named.and_then(|named| named.name.list());
        let joins_forms = named.is_some_and(|named| named.joins_forms());
        let plan = self.plan;
        let moves = named.and_then(|named| plan.moves(slice, named)).filter(|_| slice.events.is_none());
        if (list.is_none() && !joins_forms && moves.is_none())
            || !self.plan.has(|aggregate| *aggregate == Aggregate::Unique)
        {
            return Ok(false);
        }
        let texts = self.section.texts(field)?;
        let passes = self.passes(field)?;
        let mut keys = self.section.keys(slice, field)?.to_vec();
        keys.retain(|&key| passes.as_ref().is_none_or(|passes| passes.contains(key)));
        if let Some(moves) = moves.filter(|_| !joins_forms) {
            let addresses = BTreeSet::from_iter(keys.iter().map(|&key| url_of(texts.text(key))));
            return Ok(
                BTreeSet::from_iter(addresses.iter().map(|url| moves.current(url))).len() < addresses.len()
            );
        }
        let Some(list) = list.filter(|_| !joins_forms) else { return Ok(keys.len() > 1) };
        let mut seen = BTreeSet::new();
        Ok(!keys.iter().flat_map(|&key| list.split(texts.text(key))).all(|item| seen.insert(item)))
    }

    /// Returns true if a URL of the slice has pages in several shards. The row of any other URL comes from one node.
    fn has_hot_url(&mut self, slice: &IndexedSlice) -> Result<bool, SegmentError> {
        if self.section_plan.is_unsalted {
            return Ok(false);
        }
        let salted = match &self.state.salted_pages {
            Some(salted) => salted,
            None => {
                let pages = self.texts(URL)?;
                let salted = pages.iter().filter_map(|(at, page)| unsalted_url(page).map(|_| at));
                self.state.salted_pages.insert(salted.collect())
            }
        };
        if salted.is_empty() {
            return Ok(false);
        }
        let keys = self.section.keys(slice, URL)?;
        Ok(salted.iter().any(|page| keys.binary_search(page).is_ok()))
    }

    fn move_rows(mut self, builder: &mut FrameBuilder<'_>) -> Result<(), SegmentError> {
        if self.state.rows.is_empty() {
            return Ok(());
        }
        let mut texts = Vec::new();
        for named in self.plan.stored_fields() {
            texts.push(self.texts_of_rows(named.field)?);
        }
        let own = self.state.own_values.take().unwrap_or_default();
        std::mem::replace(&mut self.state.rows, SiteRows::new(self.plan)).finish(
            self.site,
            &texts,
            &own.by_name,
            builder,
        );
        Ok(())
    }
}
