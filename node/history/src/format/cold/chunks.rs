//! The chunks that a plan reads.
//!
//! Invariant: a scan asks for no other chunk.

use super::footer::{BucketsPlace, Chunk, EventColumn, FieldPart, IndexedSlice, SectionIndex, SummaryPlace};
use super::plan::{ColdPlan, PageNames, SectionPlan, Source};
use super::request::Purpose;
use super::slice::{KIND, URL};
use super::stories;
use super::totals::grouping::Grouping;
use std::collections::BTreeSet;
use tidemark_model::data::schema::Aggregate;
use tidemark_model::data::schema::REVENUE;

impl ColdPlan {
    /// Returns the chunks of the site at a position.
    pub(super) fn chunks(&self, site: usize, index: &SectionIndex) -> BTreeSet<Chunk> {
        let section_plan = self.plan_section(index);
        let mut chunks = BTreeSet::new();
        for (position, slice) in
            index.slices.iter().enumerate().filter(|(_, slice)| !self.spans_of(slice).is_empty())
        {
            if self.request.purpose == Purpose::Events {
                self.add_all_event_chunks(slice, &mut chunks);
                continue;
            }
            if self.reads_facts() {
                chunks.extend([0, 1, 2].map(Chunk::Facts));
            }
            if self.slices_without_pages.contains(&(site, position)) {
                chunks.extend(text_chunks(URL));
            } else {
                self.add_chunks(slice, section_plan, &mut chunks);
            }
        }
        let mut chunks = self.with_summary(chunks, index);
        for slice in index
            .slices
            .iter()
            .filter(|slice| self.hidden_in(slice).next().is_some() && self.reads_events(slice))
        {
            self.add_hidden_chunks(slice, section_plan, &mut chunks);
        }
        chunks
    }

    fn add_hidden_chunks(
        &self,
        slice: &IndexedSlice,
        section_plan: SectionPlan,
        chunks: &mut BTreeSet<Chunk>,
    ) {
        let Some(place) = self.events(slice, section_plan) else { return };
        for hidden in self.hidden_in(slice) {
            for (field, _) in
                hidden.filters.iter().filter_map(|filter| self.footer.hidden_field(&filter.field))
            {
                chunks.extend(text_chunks(field));
                chunks.insert(place.chunk(EventColumn::Key(field as u8)));
            }
            let amounts = hidden.amount.and(self.footer.schema().value_index(REVENUE));
            chunks.extend(amounts.map(|value| place.chunk(EventColumn::Value(value as u8))));
            chunks.insert(place.chunk(EventColumn::Bucket));
        }
    }

    /// Returns the chunks that show the pages of each slice; none if the plan reads no events.
    pub(super) fn locating_chunks(&self, index: &SectionIndex) -> BTreeSet<Chunk> {
        if !index.slices.iter().any(|slice| self.reads_events(slice)) {
            return BTreeSet::new();
        }
        self.with_summary(text_chunks(URL).into(), index)
    }

    /// Replaces the texts of all pages by parts of the summary, as far as these suffice.
    fn with_summary(&self, mut chunks: BTreeSet<Chunk>, index: &SectionIndex) -> BTreeSet<Chunk> {
        if let Some(summary) = &index.summary
            && self.request.purpose != Purpose::Events
            && chunks.remove(&Chunk::Field(URL as u8, FieldPart::Texts))
        {
            let parts = self.page_parts(self.plan_section(index).names, summary);
            chunks.extend(parts.into_iter().map(|part| Chunk::Field(URL as u8, part)));
        }
        chunks
    }

    /// Returns the chunks from which a scan knows the pages.
    fn page_parts(&self, names: PageNames, summary: &SummaryPlace) -> Vec<FieldPart> {
        let mut parts = match names {
            PageNames::All => vec![FieldPart::Texts],
            PageNames::Listed | PageNames::Salted if !summary.has_salts => vec![FieldPart::Hashes],
            PageNames::Listed | PageNames::Salted => {
                vec![FieldPart::Hashes, FieldPart::NamedKeys, FieldPart::Names]
            }
            PageNames::Largest => vec![FieldPart::NamedKeys, FieldPart::Names],
            PageNames::LargestOrAll => vec![FieldPart::NamedKeys, FieldPart::Names, FieldPart::Texts],
        };
        parts.extend(self.request.shards.as_ref().map(|_| FieldPart::Hashes));
        parts
    }

    fn add_all_event_chunks(&self, slice: &IndexedSlice, chunks: &mut BTreeSet<Chunk>) {
        let Some(place) = &slice.events else { return };
        let fields = 0..slice.keys.len();
        chunks.extend(fields.clone().flat_map(text_chunks));
        let keys = fields.map(|field| EventColumn::Key(field as u8));
        let values = (0..self.footer.schema().values().len()).map(|value| EventColumn::Value(value as u8));
        let columns =
            keys.chain(values).chain([EventColumn::Bucket, EventColumn::List, EventColumn::Visitor]);
        chunks.extend(columns.map(|column| place.chunk(column)));
    }

    fn add_chunks(&self, slice: &IndexedSlice, section_plan: SectionPlan, chunks: &mut BTreeSet<Chunk>) {
        match self.source(slice).filter(|source| self.reads(*source)) {
            None | Some(Source::Missing) => {}
            Some(Source::Totals(Grouping { field: Some(field), .. })) if section_plan.sums.is_some() => {
                // The facts about visitors depend on the keys of each slice.
                let keys = self.has(|aggregate| *aggregate == Aggregate::Unique).then_some(FieldPart::Keys);
                let measures = self.measures.iter().filter_map(|measure| Some(measure.totals? as u8));
                let parts = measures.map(FieldPart::Sums).chain([FieldPart::Texts, FieldPart::SummedKeys]);
                chunks.extend(parts.chain(keys).map(|part| Chunk::Field(field as u8, part)));
            }
            Some(Source::Totals(grouping)) => {
                chunks.extend(self.fields.iter().flat_map(|named| text_chunks(named.field)));
                chunks.extend(
                    slice
                        .buckets(grouping.field)
                        .filter(|_| grouping.by_bucket)
                        .map(BucketsPlace::events_chunk),
                );
                let columns =
                    self.measures.iter().filter_map(|measure| self.totals_column(slice, grouping, measure));
                chunks.extend(columns.map(|column| column.chunk));
            }
            Some(Source::Events) if section_plan.reads_stories => {
                chunks.extend(
                    self.fields.iter().map(|named| Chunk::Field(named.field as u8, FieldPart::Texts)),
                );
                chunks.extend((0..stories::COLUMNS as u8).map(Chunk::Stories));
            }
            Some(Source::Events) => {
                let Some(place) = self.events(slice, section_plan) else { return };
                let named = self.fields.iter().map(|named| named.field);
                let fields: Vec<usize> =
                    named.chain(self.request.shards.as_ref().map(|_| URL)).chain([KIND]).collect();
                chunks.extend(fields.iter().flat_map(|&field| text_chunks(field)));
                let mut columns: Vec<EventColumn> =
                    fields.iter().map(|&field| EventColumn::Key(field as u8)).collect();
                columns.extend(self.only_span(slice).is_none().then_some(EventColumn::Bucket));
                let at_best = SectionPlan { has_disjoint_keys: true, ..section_plan };
                for measure in &self.measures {
                    if let Some(field) = self.totals_beside_events(slice, at_best, measure) {
                        chunks.extend(
                            self.totals_column(slice, Grouping::by_key(field), measure)
                                .map(|column| column.chunk),
                        );
                    }
                    if self.totals_beside_events(slice, section_plan, measure).is_some() {
                        continue;
                    }
                    if measure.definition.aggregate.reads_visitors() {
                        columns.extend([EventColumn::List, EventColumn::Visitor]);
                    } else {
                        columns.extend(
                            self.value_of(&measure.definition).map(|value| EventColumn::Value(value as u8)),
                        );
                    }
                }
                chunks.extend(columns.into_iter().map(|column| place.chunk(column)));
            }
        }
    }
}

/// Returns the chunks that turn the keys of a field into texts.
fn text_chunks(field: usize) -> [Chunk; 2] {
    [FieldPart::Texts, FieldPart::Keys].map(|part| Chunk::Field(field as u8, part))
}
