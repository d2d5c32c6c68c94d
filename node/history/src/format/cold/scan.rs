//! Adds up the events and totals of a cold table, into a frame for each span.
//!
//! Owns: reading the source that the planner chose for each slice, and the facts of that read.
//! Does not own: the choice (`plan`), single events (`events`), the rows of a site (`rows`), texts and filters (`texts`).

mod events;
mod rows;
mod texts;

use super::footer::{Chunk, Entries, FieldPart, IndexedSlice, TotalsPlace};
use super::plan::{ColdPlan, PageNames, SectionPlan, Source};
use super::request::Purpose;
use super::section::SectionReader;
use super::slice::{DIMENSIONS, URL, Visitors, made_up_hash};
use crate::day::DayStart;
use crate::format::{FetchedRanges, SegmentError};
use bytes::Bytes;
use rows::SiteRows;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use texts::KnownTexts;
use tidemark_model::data::allowance::{Allowance, MemoryMeter, Stopped};
use tidemark_model::data::dictionary::hash_text;
use tidemark_model::data::frame::{Frame, SiteFacts};
use tidemark_model::data::hot_keys::unsalted_url;
use tidemark_model::data::measure::MeasureColumn;
use tidemark_model::data::rows::builder::{FrameBuilder, TextList as _};
use tidemark_model::data::schema::{Aggregate, Measure, Schema, is_ad_hoc};
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::partial::PartialFacts;
use tidemark_proto::v1::Cause;

/// Rows of a cold table.
#[derive(Debug, Default)]
pub struct ColdRows {
    /// A frame for each span with rows or facts, ascending. The limit on values is applied already.
    pub frames: Vec<Arc<Frame>>,
    /// Facts that the frames do not show.
    pub facts: PartialFacts,
    /// By the start of a span: the largest number of a page that was left out (see [`first_pages`](super::ColdRequest::first_pages)).
    pub left_out: BTreeMap<BucketStart, u64>,
    /// URLs with salted pages, which a filter may have removed from the frames. Other shards can still have rows of these URLs.
    pub salted_urls: BTreeSet<String>,
}

impl ColdRows {
    /// Estimates the size on the heap, for caches.
    pub fn heap_bytes(&self) -> usize {
        let frames = self.frames.iter().map(|frame| frame.heap_bytes() + size_of::<Frame>());
        frames.chain(self.salted_urls.iter().map(|url| url.len() + size_of::<String>())).sum()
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

    /// Reads the requested rows from the bytes of [`ranges`](Self::ranges), each with its start.
    ///
    /// # Errors
    /// If these are other ranges, the bytes differ from the committed ones, or they are invalid.
    pub fn read(&self, parts: impl IntoIterator<Item = (u64, Bytes)>) -> Result<ColdRows, SegmentError> {
        let parts = FetchedRanges::of_parts(self.footer.path(), parts);
        let mut builder =
            FrameBuilder::new(Arc::new(self.schema()), self.footer.shards(), self.request.value_limit, None);
        let mut rows = ColdRows::default();
        let mut frames_memory = self.allowance.meter();
        for position in self.sites() {
            self.check()?;
            let section = SectionReader::open(&self.footer, position, parts.clone())?.within(&self.allowance);
            let scan = SiteScan {
                plan: self,
                site: &self.footer.site(position).name,
                section_plan: self.plan_section(&section.index),
                section,
                pages: None,
                unnamed_total: None,
                rows: SiteRows::new(self),
                passes: HashMap::new(),
                salted_pages: None,
            };
            scan.run(&mut builder, &mut frames_memory, &mut rows)?;
        }
        self.check()?;
        if !rows.facts.from_tables.is_empty() {
            self.note_lacking_names(&mut rows.facts);
        }
        Ok(ColdRows { frames: builder.finish().into_iter().map(Arc::new).collect(), ..rows })
    }

    /// Returns the schema of the frames. If it would have no measure, it has the first one of the table, without values.
    fn schema(&self) -> Schema {
        let schema = self.footer.schema();
        let dimensions = self.fields.iter().filter_map(|named| named.name.dimension()).map(str::to_owned);
        let unread = schema.measures().first().filter(|_| self.measures.is_empty());
        // The name of the unread measure may have another meaning in the request.
        let unread = unread.map(|measure| Measure { name: String::new(), ..measure.clone() });
        Schema::for_rows(dimensions.collect(), self.definitions().cloned().chain(unread).collect())
    }

    /// Notes the names of the request that the table lacks. Those of the schema usually [read as empty](is_ad_hoc).
    fn note_lacking_names(&self, facts: &mut PartialFacts) {
        let request = &self.request;
        let mut names = self.footer.schema().names_without_column(request.dimensions(), &request.measures);
        // Beside another new measure that reaches back, a 0 would look like a number: revenue beside purchases.
        let is_backfilled = self.measures.iter().any(|measure| measure.totals.is_none());
        names.retain(|name| is_backfilled || is_ad_hoc(name));
        if let (Some(first), Some(last), false) =
            (request.spans.first(), request.spans.last(), names.is_empty())
        {
            facts.note_gap_with(Cause::NotKept, format!(
                "{} to {} (UTC) has no raw events left for {}: ask for later days; only what the schema had then is kept longer",
                DayStart::of(first.first),
                DayStart::of(last.last),
                names.join(" and "),
            ));
        }
    }
}

struct SiteScan<'a> {
    plan: &'a ColdPlan,
    site: &'a str,
    section: SectionReader,
    section_plan: SectionPlan,
    /// Pages from the summary, once they are needed.
    pages: Option<KnownTexts>,
    /// Largest total of a page that a ranking has left out, because the summary does not name it.
    unnamed_total: Option<u64>,
    rows: SiteRows<'a>,
    /// By field and text: true if the request includes it.
    passes: HashMap<usize, Option<Arc<Vec<bool>>>>,
    /// Positions among the texts of URLs, once they are needed.
    salted_pages: Option<Vec<u32>>,
}

impl SiteScan<'_> {
    fn run(
        mut self,
        builder: &mut FrameBuilder<'_>,
        frames_memory: &mut MemoryMeter,
        result: &mut ColdRows,
    ) -> Result<(), SegmentError> {
        let plan = self.plan;
        let facts = &mut result.facts;
        let index = Arc::clone(&self.section.index);
        let mut site_facts: BTreeMap<usize, SiteFacts> = BTreeMap::new();
        let slices = index.slices.iter().filter(|slice| !plan.spans_of(slice).is_empty());
        self.add_sums()?;
        for slice in slices.clone() {
            plan.check()?;
            if plan.has_first_shard() {
                self.add_facts(slice, &mut site_facts)?;
            }
            let Some(source) = plan.source(slice) else { continue };
            self.note(slice, source, facts)?;
            match (source, &slice.totals, &slice.events) {
                _ if !plan.reads(source) => {}
                (Source::SiteTotals, Some(place), _) => self.add_site_totals(slice, place)?,
                (Source::KeyTotals(_), ..) if self.section_plan.sums.is_some() => {}
                (Source::KeyTotals(field), Some(place), _) => self.add_key_totals(slice, place, field)?,
                (Source::Events, _, Some(place)) => self.add_events(slice, place)?,
                _ => facts.note_gap_with(Cause::WholeDaysOnly, format!(
                    "{} keeps only totals of {}: ask for whole days, by URL or by one dimension, and for percentiles of the whole site only, all by their names in the schema",
                    self.site,
                    DayStart::of(slice.head.first).to_string().get(..7).unwrap_or_default(),
                )),
            }
        }
        for (span, of_span) in site_facts {
            builder.add_facts(
                self.site,
                plan.request.spans[span].first,
                plan.footer.shards().shard_of(0),
                &of_span,
            );
        }
        self.keep_first_pages(&mut result.left_out)?;
        // Otherwise the pages may not have been fetched.
        if slices.clone().any(|slice| plan.source(slice) == Some(Source::Events)) {
            self.note_salted_urls(&mut result.salted_urls)?;
        }
        plan.allowed(frames_memory.add(self.rows.bytes_in_frames()))?;
        self.finish(builder)
    }

    /// Drops the small pages of a ranking. Raises `left_out` to the largest number that one of them can have.
    fn keep_first_pages(&mut self, left_out: &mut BTreeMap<BucketStart, u64>) -> Result<(), SegmentError> {
        let mut leave_out = |start, largest: u64| {
            let most = left_out.entry(start).or_default();
            *most = largest.max(*most);
        };
        if let (Some(total), Some(span)) = (self.unnamed_total, self.section_plan.span) {
            leave_out(self.plan.request.spans[span].first, total);
        }
        if let Some(count) = self.plan.request.first_pages.filter(|_| !self.rows.is_empty()) {
            let pages = self.texts(URL)?;
            self.rows.keep_first_pages(count, &pages, self.unnamed_total.unwrap_or(0), leave_out);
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

    fn add_facts(
        &mut self,
        slice: &IndexedSlice,
        by_span: &mut BTreeMap<usize, SiteFacts>,
    ) -> Result<(), SegmentError> {
        if let Some(span) = self.plan.only_span(slice) {
            let all = by_span.entry(span).or_default();
            return self.section.read_facts(slice, |_, facts| all.merge(facts));
        }
        self.section.read_facts(slice, |bucket, facts| {
            if let Some(span) = self.plan.span_of(bucket) {
                by_span.entry(span).or_default().merge(facts);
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
            Source::SiteTotals => "totals".to_owned(),
            Source::KeyTotals(URL) => "totals by url".to_owned(),
            Source::KeyTotals(field) => format!("totals by {}", dimensions[field - DIMENSIONS]),
            Source::Events => "events".to_owned(),
            Source::Missing => return Ok(()),
        };
        facts.from_tables.insert(table);
        if source == Source::Events {
            facts.rows_scanned += slice.head.events as u64;
        }
        if let Source::KeyTotals(field) = source
            && self.plan.reads(source)
            && self.adds_visitors_of_lists(slice, field)?
        {
            facts.note_gap_with(Cause::NotKept, format!(
                "{} keeps only totals of some days, so visitors by {} can be too high: ask without visitors",
                self.site,
                dimensions[field - DIMENSIONS]
            ));
        }
        let named = self.plan.fields.iter().filter_map(|named| named.field.checked_sub(DIMENSIONS));
        let capped = named.filter(|&dimension| slice.head.is_capped(dimension));
        facts.capped.extend(capped.map(|dimension| dimensions[dimension].clone()));

        // Rows that several nodes add to are right only if all nodes see the slice in the same form.
        let has_url_rows = self.plan.fields.iter().any(|named| named.field == URL && named.is_grouped);
        let is_anonymous = !matches!(slice.head.visitors, Visitors::Hashes(_));
        let counts_anonymous = is_anonymous && self.plan.has(|aggregate| *aggregate == Aggregate::Unique);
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

    /// Returns true if the request counts visitors, and a row has several keys, as lists or as forms of a value. Their totals may share visitors.
    fn adds_visitors_of_lists(&mut self, slice: &IndexedSlice, field: usize) -> Result<bool, SegmentError> {
        let named = self.plan.fields.iter().find(|named| named.field == field);
        let list = named.and_then(|named| named.name.list());
        let joins_forms = named.is_some_and(|named| named.joins_forms());
        if (list.is_none() && !joins_forms) || !self.plan.has(|aggregate| *aggregate == Aggregate::Unique) {
            return Ok(false);
        }
        let texts = self.section.texts(field)?;
        let passes = self.passes(field)?;
        let mut keys = self.section.keys(slice, field)?;
        keys.retain(|&key| passes.as_ref().is_none_or(|passes| passes[key as usize]));
        let Some(list) = list.filter(|_| !joins_forms) else { return Ok(keys.len() > 1) };
        let mut seen = BTreeSet::new();
        Ok(!keys.iter().flat_map(|&key| list.split(texts.text(key))).all(|item| seen.insert(item)))
    }

    /// Returns true if a URL of the slice has pages in several shards. The row of any other URL comes from one node.
    fn has_hot_url(&mut self, slice: &IndexedSlice) -> Result<bool, SegmentError> {
        let salted = match &self.salted_pages {
            Some(salted) => salted,
            None => {
                let pages = self.texts(URL)?;
                let salted = pages.iter().filter_map(|(at, page)| unsalted_url(page).map(|_| at));
                self.salted_pages.insert(salted.collect())
            }
        };
        if salted.is_empty() {
            return Ok(false);
        }
        let keys = self.section.keys(slice, URL)?;
        Ok(salted.iter().any(|page| keys.binary_search(page).is_ok()))
    }

    fn add_site_totals(&mut self, slice: &IndexedSlice, place: &TotalsPlace) -> Result<(), SegmentError> {
        let Some(span) = self.plan.span_of(slice.head.first) else { return Ok(()) };
        let row = self.rows.row(span, &[]);
        for ((column, pending), measure) in self.rows.measures().zip(&self.plan.measures) {
            let Some(measure) = measure.totals else { continue };
            column.merge_rows_deferred(&self.section.site_totals(measure, &place.site)?, &[row], pending);
        }
        Ok(())
    }

    fn add_key_totals(
        &mut self,
        slice: &IndexedSlice,
        place: &TotalsPlace,
        field: usize,
    ) -> Result<(), SegmentError> {
        let Some(span) = self.plan.span_of(slice.head.first) else { return Ok(()) };
        let keys = self.section.keys(slice, field)?;
        self.add_by_key(span, field, keys, &place.by_key[field], Some(slice))
    }

    /// Adds the sums of the summary, if they stand for the totals of all slices.
    fn add_sums(&mut self) -> Result<(), SegmentError> {
        let index = Arc::clone(&self.section.index);
        let sums = self.section_plan.sums.filter(|&field| self.plan.reads(Source::KeyTotals(field)));
        let (Some(span), Some(field), Some(summary)) = (self.section_plan.span, sums, &index.summary) else {
            return Ok(());
        };
        let entries = &summary.summed_keys[field];
        let keys = self.section.positions(field, FieldPart::SummedKeys, entries)?;
        self.add_by_key(span, field, keys, entries, None)
    }

    /// Adds the totals of a slice, or the sums of all slices.
    fn add_by_key(
        &mut self,
        span: usize,
        field: usize,
        mut keys: Vec<u32>,
        entries: &Entries,
        slice: Option<&IndexedSlice>,
    ) -> Result<(), SegmentError> {
        let plan = self.plan;
        let part = if slice.is_some() { FieldPart::Totals } else { FieldPart::Sums };
        let chunk = |measure: usize| Chunk::Field(field as u8, part(measure as u8));
        let positions = match plan.measures.first().and_then(|measure| measure.totals) {
            Some(order) if field == URL && self.section_plan.names == PageNames::Largest => {
                let totals = self.section.numbers(chunk(order), entries)?;
                self.select_named(&keys, &totals)?
            }
            _ => self.select_keys(field, &keys)?,
        };
        keys = positions.iter().map(|&at| keys[at as usize]).collect();
        if keys.is_empty() {
            return Ok(());
        }
        let rows = self.rows.rows_by_first_field(span, &keys);
        plan.allowed(self.rows.reserve())?;
        let with_events = slice.filter(|slice| plan.source(slice) == Some(Source::Events));
        let exported = slice.filter(|_| self.plan.request.purpose == Purpose::Export);
        for ((column, _), measure) in self.rows.measures().zip(&self.plan.measures) {
            if with_events
                .is_some_and(|slice| plan.totals_beside_events(slice, self.section_plan, measure).is_none())
            {
                continue;
            }
            let Some(measure) = measure.totals else { continue };
            let totals = self.section.numbers(chunk(measure), entries)?;
            let totals = rows.iter().map(|&row| row as usize).zip(totals.gather(&positions, |total| total));
            match (column, exported) {
                (MeasureColumn::Integers(sums), _) => {
                    for (row, total) in totals {
                        sums[row] = sums[row].saturating_add(total);
                    }
                }
                (MeasureColumn::Uniques(sets), Some(slice)) => {
                    let seed = hash_text(self.site) ^ u64::from(slice.head.first.as_unix_seconds());
                    for (row, visitors) in totals {
                        for number in 0..visitors.min(slice.head.events as u64) {
                            sets[row].insert(made_up_hash(seed, (row as u64) << 32 | number));
                        }
                    }
                }
                (MeasureColumn::Uniques(sets), None) => {
                    for (row, visitors) in totals {
                        sets[row].add_anonymous(visitors);
                    }
                }
                (MeasureColumn::Distributions(_), _) => {}
            }
        }
        Ok(())
    }

    fn finish(mut self, builder: &mut FrameBuilder<'_>) -> Result<(), SegmentError> {
        if self.rows.is_empty() {
            return Ok(());
        }
        let mut texts = Vec::new();
        for named in &self.plan.fields {
            let of_field = self.texts(named.field)?;
            let passing =
                self.passes(named.field)?.and_then(|passes| passes.iter().position(|&passes| passes));

            texts.push((of_field, passing.unwrap_or_default() as u32));
        }
        self.rows.finish(self.site, &texts, builder);
        Ok(())
    }
}
