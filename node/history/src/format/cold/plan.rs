//! Planner: chooses for each slice the smallest table that has the answer.
//!
//! Totals have the answer if the request names at most one of URL and dimensions, and the slice has its measures in the [grouping](Grouping) of that
//! field. A request that divides the slice needs a grouping by bucket. By URL and by dimension there are no percentiles.
//! Totals know neither kinds nor measures outside the table's schema. Events have every answer.
//! If only some measures need them, the others still come from totals. If only rare kinds matter, the copies of their events stand for all events.

use super::footer::{ColdFooter, EventsPlace, IndexedSlice, SectionIndex};
use super::request::{ColdRequest, Purpose};
use super::slice::{DIMENSIONS, KIND, URL, Visitors, has_totals, more_field};
use super::stories::{BYLINE, VIEW};
use super::totals::grouping::{Grouping, TotalsColumn};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::events::personal_names::is_personal;
use tidemark_model::data::schema::{
    Aggregate, DEFAULT_DIMENSIONS, DimensionSource, MORE_PREFIX, Measure, is_ad_hoc,
};
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::is_same_site;
use tidemark_model::data::web::canonical::site_name;
use tidemark_model::pages::Fact;
use tidemark_model::query::corrections::{HiddenEvents, Moves};
use tidemark_model::query::has_own_pages;
use tidemark_model::query::{Field, Predicate};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Totals(Grouping),
    Events,
    /// The site keeps totals only, and these do not have the answer.
    Missing,
}

impl Source {
    /// Returns whether its rows cannot be divided by shard.
    pub(super) const fn lacks_shards(self) -> bool {
        matches!(self, Self::Totals(grouping) if grouping.lacks_shards())
    }
}

/// Pages whose texts a scan knows, beside the salted ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageNames {
    All,
    /// Those that the summary names. A ranking leaves the others out.
    Largest,
    /// The same, unless the numbers of a ranking show that it needs all. Filters can favour small pages.
    LargestOrAll,
    /// Those that the request lists, if it names the URL at all.
    Listed,
    /// No others: the request only counts them.
    Salted,
}

/// Use of a section's summary.
#[derive(Clone, Copy, Debug)]
pub(super) struct SectionPlan {
    pub(super) names: PageNames,
    /// Span that has all slices.
    pub(super) span: Option<usize>,
    /// Field whose sums stand for the totals of all slices.
    pub(super) sums: Option<usize>,
    /// The stories of the summary stand for the events of all slices.
    pub(super) reads_stories: bool,
    /// All visitors of a URL are known to be in one shard.
    pub(super) is_unsalted: bool,
    /// No two keys of the current slice are in one row, although they are lists. Only a scan knows that.
    pub(super) has_disjoint_keys: bool,
}

/// Field that a request filters or groups by.
#[derive(Clone, Debug)]
pub(super) struct NamedField {
    pub(super) field: usize,
    /// Name in the request.
    pub(super) name: Field,
    pub(super) predicates: Vec<Predicate>,
    pub(super) is_grouped: bool,
}

impl NamedField {
    pub(super) fn is_publication(&self) -> bool {
        self.name.name() == Fact::PublishedAt.name()
    }

    /// Returns true if a row can have several keys that are forms of one value.
    pub(super) fn joins_forms(&self) -> bool {
        !self.is_grouped && self.predicates.iter().any(Predicate::joins_forms)
    }
}

/// Request, resolved against the schema of a table.
#[derive(Clone, Debug)]
pub struct ColdPlan {
    pub(super) footer: ColdFooter,
    pub(super) request: Arc<ColdRequest>,
    /// Positions of the requested sites, ascending.
    pub(super) sites: Vec<usize>,
    /// Positions of sites and their slices that are known to have none of the listed pages.
    pub(super) slices_without_pages: BTreeSet<(usize, usize)>,
    /// Ascending. The table has them all.
    pub(super) fields: Vec<NamedField>,
    /// Names of the request like `more.plan`. If there are any, the last field stands for them: rows differ in them, and later filters test them.
    pub(super) own_names: Vec<String>,
    /// The table has the input of each.
    pub(super) measures: Vec<PlannedMeasure>,
    pub(super) allowance: Allowance,
}

#[derive(Clone, Debug)]
pub(super) struct PlannedMeasure {
    pub(super) definition: Measure,
    /// Position in the table's schema. Only such measures have totals.
    pub(super) totals: Option<usize>,
}

impl ColdFooter {
    /// Plans a request.
    pub fn plan(&self, request: Arc<ColdRequest>) -> ColdPlan {
        let schema = self.schema();
        let mut dimensions = Vec::new();
        let mut own_names = Vec::new();
        for name in request.dimensions() {
            own_names.extend(self.own_name(name).map(|_| name.to_owned()));
            let field = Field::Dimension(name.to_owned());
            dimensions.extend(self.field_position(&field).map(|position| (position, field)));
        }
        dimensions.sort_by_key(|&(field, _)| field);
        let named = |(field, name): (usize, Field)| {
            let filters = request.filters.iter().filter(|filter| filter.field == name);
            let predicates: Vec<Predicate> = filters.map(|filter| filter.predicate.clone()).collect();
            let is_grouped = request.group_by.contains(&name);
            let is_named = is_grouped || !predicates.is_empty() || (field == URL && request.pages.is_some());
            is_named.then_some(NamedField { field, name, predicates, is_grouped })
        };
        let mut fields =
            Vec::from_iter(std::iter::once((URL, Field::Url)).chain(dimensions).filter_map(named));
        fields.extend((!own_names.is_empty()).then(|| NamedField {
            field: more_field(schema),
            name: Field::Dimension(MORE_PREFIX.to_owned()),
            predicates: Vec::new(),
            is_grouped: true,
        }));
        let measures = request.measures.iter().filter(|measure| schema.has_input(measure));
        let measures = measures
            .map(|measure| PlannedMeasure {
                definition: measure.clone(),
                totals: schema.equivalent_measure(measure),
            })
            .collect();
        ColdPlan {
            footer: self.clone(),
            sites: self.requested_sites(&request),
            slices_without_pages: BTreeSet::new(),
            fields,
            own_names,
            measures,
            request,
            allowance: Allowance::default(),
        }
    }

    /// Returns the position of a field other than the site, if the table has it.
    pub(super) fn field_position(&self, field: &Field) -> Option<usize> {
        let Some(name) = field.dimension() else { return Some(URL) };
        match self.schema().dimension_source(name) {
            DimensionSource::Column(at) => Some(DIMENSIONS + at),
            DimensionSource::Kind => Some(KIND),
            DimensionSource::Minute | DimensionSource::More(_) => None,
        }
    }

    /// Returns the name under which the last field may have a dimension: `plan` for `more.plan`, and for a `plan` that the schema has got since.
    pub(super) fn own_name<'n>(&self, name: &'n str) -> Option<&'n str> {
        let DimensionSource::More(sent_as) = self.schema().dimension_source(name) else { return None };
        (!is_personal(sent_as) && !DEFAULT_DIMENSIONS.contains(&name)).then_some(sent_as)
    }

    /// Returns the field that a correction's filter tests, and the name within it if it is the last one.
    pub(super) fn hidden_field<'f>(&self, field: &'f Field) -> Option<(usize, Option<&'f str>)> {
        let own = || Some((more_field(self.schema()), Some(self.own_name(field.dimension()?)?)));
        self.field_position(field).map(|position| (position, None)).or_else(own)
    }

    fn requested_sites(&self, request: &ColdRequest) -> Vec<usize> {
        let mut sites: Vec<usize> = self.positions(request.site.as_deref()).collect();
        for filter in request.filters.iter().filter(|filter| filter.field == Field::Site) {
            sites.retain(|&site| filter.predicate.passes(&site_name(&self.site(site).name)));
        }
        sites
    }
}

impl ColdPlan {
    pub(super) fn plan_section(&self, index: &SectionIndex) -> SectionPlan {
        let Some(summary) = &index.summary else {
            return SectionPlan {
                names: PageNames::All,
                span: None,
                sums: None,
                reads_stories: false,
                is_unsalted: false,
                has_disjoint_keys: false,
            };
        };
        let span = only(index.slices.iter().map(|slice| self.only_span(slice)));
        let source =
            only(index.slices.iter().filter(|slice| slice.totals.is_some()).map(|slice| self.source(slice)));
        let whole = match (span, source) {
            (Some(_), Some(Source::Totals(grouping))) if self.request.purpose != Purpose::Export => {
                grouping.field
            }
            _ => None,
        };
        let merges_sketches = |field| {
            self.has(|aggregate| *aggregate == Aggregate::Unique)
                && index.slices.iter().any(|slice| slice.has_sketches(field))
        };
        let ranks_named = self.request.first_pages.is_some_and(|count| count <= summary.names_per_measure)
            && self.measures.len() == 1
            && summary.pages > summary.names_per_measure;
        let names = match self.url_field() {
            None => PageNames::Listed,
            Some(_) if self.listed_pages().is_some() => PageNames::Listed,
            Some(url) if whole.is_some() && ranks_named && url.predicates.is_empty() => PageNames::Largest,
            Some(url) if span.is_some() && ranks_named && url.predicates.is_empty() => {
                PageNames::LargestOrAll
            }
            Some(url) if url.predicates.is_empty() && self.counts_stored_hashes() => PageNames::Salted,
            Some(_) => PageNames::All,
        };
        SectionPlan {
            names,
            span,
            sums: whole.filter(|&field| !summary.summed_keys.is_empty() && !merges_sketches(field)),
            reads_stories: names == PageNames::Salted
                && self.request.hidden.is_empty()
                && span.is_some()
                && !summary.stories.range.is_empty()
                && self.story_byline().is_some(),
            is_unsalted: !summary.has_salts,
            has_disjoint_keys: false,
        }
    }

    /// Returns the column among stories, and the field, if the request only counts views by page, by author or section, and perhaps by publication.
    pub(super) fn story_byline(&self) -> Option<(usize, &NamedField)> {
        let is_views = |measure: &Measure| {
            measure.aggregate == Aggregate::Count && measure.event_kind.as_deref() == Some(VIEW)
        };
        let is_free = |named: &NamedField| {
            (named.field == URL || named.is_publication()) && named.predicates.is_empty()
        };
        let mut others = self.fields.iter().filter(|named| !is_free(named));
        let byline = others.next()?;
        let column = BYLINE.iter().position(|fact| fact.name() == byline.name.name())?;
        let fits = others.next().is_none()
            && self.request.purpose == Purpose::Answer
            && self.fields.iter().all(|named| named.is_grouped)
            && self.definitions().all(is_views);
        fits.then_some((column, byline))
    }

    /// Returns true if pages become lists. Later filters apply only to rows, so the table must have all that the request names.
    pub(super) fn packs_pages(&self) -> bool {
        let request = &self.request;
        // The sought pages of a list keep their rows, and no others have any.
        request.packs_pages
            && (request.sought_pages.is_empty() || self.listed_pages().is_none())
            && self.measures.len() == request.measures.len()
            && self.own_names.is_empty()
            && self.fields.len() == 1 + request.dimensions().len()
    }

    /// Returns true if the hashes of a summary identify the packed pages. Those of another spelling of the site would differ.
    fn counts_stored_hashes(&self) -> bool {
        let mut spellings = self.sites.iter().map(|&site| self.footer.site(site).name.as_str());
        self.packs_pages()
            && self.request.sought_pages.is_empty()
            && spellings.all(|spelling| site_name(spelling) == spelling)
    }

    pub(super) fn predicates(&self, field: usize) -> &[Predicate] {
        self.fields.iter().find(|named| named.field == field).map_or(&[][..], |named| &named.predicates)
    }

    /// Returns the fields that are one name of the request each.
    pub(super) fn stored_fields(&self) -> &[NamedField] {
        &self.fields[..self.fields.len() - usize::from(!self.own_names.is_empty())]
    }

    pub(super) fn url_field(&self) -> Option<&NamedField> {
        self.fields.first().filter(|named| named.field == URL)
    }

    /// Returns the only pages or URLs that can pass, if the request lists them.
    pub(super) fn listed_pages(&self) -> Option<Vec<&str>> {
        if let Some(pages) = &self.request.pages {
            return Some(pages.iter().map(String::as_str).collect());
        }
        self.url_field()?.predicates.iter().find_map(|predicate| match predicate {
            Predicate::In(urls) => Some(urls.iter().map(String::as_str).collect()),
            _ => None,
        })
    }

    /// Returns the table that answers for a slice; `None` if it has no rows for the request.
    pub(super) fn source(&self, slice: &IndexedSlice) -> Option<Source> {
        if self.request.purpose == Purpose::Facts || slice.head.events == 0 || self.hides_all(slice) {
            return None;
        }
        if self.request.purpose == Purpose::Export && slice.events.is_none() {
            let has_start = self.span_of(slice.head.first).is_some() && slice.totals.is_some();
            return has_start.then_some(Source::Totals(Grouping::by_key(URL)));
        }
        let can_share = self.request.shards.is_none() || self.request.shares_totals;
        Some(match self.totals_with_answer(slice) {
            Some(totals) if can_share || !totals.lacks_shards() || slice.events.is_none() => totals,
            _ if slice.events.is_some() => Source::Events,
            _ => Source::Missing,
        })
    }

    /// Returns the corrections that may hide events of a slice. Its totals and keys include these events.
    pub(super) fn hidden_in(&self, slice: &IndexedSlice) -> impl Iterator<Item = &Arc<HiddenEvents>> {
        let times = slice.head.first.time()..slice.head.last.end();
        let site = slice.site;
        self.request.hidden.iter().filter(move |hidden| {
            hidden.overlaps(&times) && is_same_site(&hidden.site, &self.footer.site(site).name)
        })
    }

    fn hides_some(&self, slice: &IndexedSlice) -> bool {
        self.hidden_in(slice).next().is_some()
    }

    fn hides_all(&self, slice: &IndexedSlice) -> bool {
        let ends = [slice.head.first.time(), slice.head.last.time()];
        self.hidden_in(slice)
            .any(|hidden| hidden.are_all() && ends.iter().all(|end| hidden.times.contains(end)))
    }

    /// Returns true if the request has buckets of a slice, and needs its events.
    pub(super) fn reads_events(&self, slice: &IndexedSlice) -> bool {
        !self.spans_of(slice).is_empty() && self.source(slice) == Some(Source::Events)
    }

    /// Returns the events that answer for a slice: the copies of the rare ones, if the others add neither numbers nor rows.
    pub(super) fn events<'s>(
        &self,
        slice: &'s IndexedSlice,
        section_plan: SectionPlan,
    ) -> Option<&'s EventsPlace> {
        let matters = |kind: &String| {
            self.predicates(KIND).iter().all(|predicate| predicate.passes(kind))
                && !(self.has_rows_of_keys(slice)
                    && self.measures_for_kind(kind, slice, section_plan).is_empty())
        };
        match &slice.rare {
            Some(rare) if !rare.common_kinds.iter().any(matters) => Some(&rare.place),
            _ => slice.events.as_ref(),
        }
    }

    /// Returns true if the keys of a slice tell its rows. Otherwise even an event that no measure counts may add a row, with zeros.
    pub(super) fn has_rows_of_keys(&self, slice: &IndexedSlice) -> bool {
        self.fields.len() <= 1 && self.only_span(slice).is_some() && !self.hides_some(slice)
    }

    /// Returns the positions of the measures that read the events of a kind.
    pub(super) fn measures_for_kind(
        &self,
        kind: &str,
        slice: &IndexedSlice,
        section_plan: SectionPlan,
    ) -> Vec<usize> {
        let reading = self.measures.iter().enumerate().filter(|(_, measure)| {
            measure.definition.counts(kind)
                && self.totals_beside_events(slice, section_plan, measure).is_none()
        });
        reading.map(|(position, _)| position).collect()
    }

    fn totals_with_answer(&self, slice: &IndexedSlice) -> Option<Source> {
        if slice.totals.is_none() || self.request.purpose == Purpose::Export || self.hides_some(slice) {
            return None;
        }
        let named = match self.fields.as_slice() {
            [] => None,
            [only] if has_totals(only.field, self.footer.schema()) => Some(only),
            _ => return None,
        };
        if self.only_span(slice).is_none() {
            let grouping = Grouping::by_bucket(named.map(|named| named.field));
            let has_measures = slice.buckets(grouping.field).is_some()
                && self.measures.iter().all(|measure| self.totals_column(slice, grouping, measure).is_some());
            return has_measures.then_some(Source::Totals(grouping));
        }
        // Without events, a later measure of the schema is empty, and the others still have their totals.
        let mut without_totals = self.measures.iter().filter(|measure| measure.totals.is_none());
        if without_totals.any(|measure| slice.events.is_some() || is_ad_hoc(&measure.definition.name)) {
            return None;
        }
        let Some(named) = named else { return Some(Source::Totals(Grouping::SITE)) };
        let mut with_totals = self.measures.iter().filter(|measure| measure.totals.is_some());
        with_totals
            .all(|measure| self.adds_up(slice, named, &measure.definition.aggregate, false))
            .then_some(Source::Totals(Grouping::by_key(named.field)))
    }

    pub(super) fn totals_column<'s>(
        &self,
        slice: &'s IndexedSlice,
        grouping: Grouping,
        measure: &PlannedMeasure,
    ) -> Option<TotalsColumn<'s>> {
        slice.totals_column(self.footer.schema(), grouping, measure.totals?)
    }

    /// Returns the field whose totals have a measure, although other measures need the events of the slice.
    pub(super) fn totals_beside_events(
        &self,
        slice: &IndexedSlice,
        section_plan: SectionPlan,
        measure: &PlannedMeasure,
    ) -> Option<usize> {
        let [named] = &self.fields[..] else { return None };
        let has_totals = has_totals(named.field, self.footer.schema())
            && slice.totals.is_some()
            && measure.totals.is_some();
        // The nodes of other shards may read the events instead.
        let has_all_events =
            self.request.shards.is_none() || (named.field == URL && section_plan.is_unsalted);
        let is_whole = self.request.purpose == Purpose::Answer
            && self.only_span(slice).is_some()
            && !self.hides_some(slice);
        (has_totals
            && has_all_events
            && is_whole
            && self.adds_up(slice, named, &measure.definition.aggregate, section_plan.has_disjoint_keys))
        .then_some(named.field)
    }

    /// Returns the moves by which the reader adds up several keys of a field.
    pub(super) fn moves(&self, slice: &IndexedSlice, named: &NamedField) -> Option<&Moves> {
        self.request
            .joined
            .as_ref()?
            .moves(&self.footer.site(slice.site).name)
            .filter(|_| has_own_pages(&named.name))
    }

    /// Returns true if the totals of a field's keys add up to the numbers of the rows.
    fn adds_up(
        &self,
        slice: &IndexedSlice,
        named: &NamedField,
        aggregate: &Aggregate,
        has_disjoint_keys: bool,
    ) -> bool {
        // The visitors of several keys overlap, and so do those of slices that have a list.
        let moves = self.moves(slice, named);
        let is_one = |keys: &BTreeSet<String>| {
            keys.len() == 1
                || moves.zip(keys.first()).is_some_and(|(moves, first)| {
                    keys.iter().all(|key| moves.current(key) == moves.current(first))
                })
        };
        let has_one_key = named
            .predicates
            .iter()
            .any(|predicate| matches!(predicate.on_item(), Predicate::In(keys) if is_one(keys)));
        // An item can be in the lists of several keys. Without events, the scan reports that.
        let joins_keys =
            (named.name.list().is_some() || named.joins_forms()) && !has_disjoint_keys || moves.is_some();
        let numbers_add_up = !(joins_keys && slice.events.is_some())
            && (named.is_grouped || has_one_key)
            && matches!(slice.head.visitors, Visitors::Numbers(_));
        match aggregate {
            Aggregate::Count | Aggregate::Sum(_) => true,
            Aggregate::Unique => {
                numbers_add_up || slice.has_sketches(named.field) || self.request.purpose == Purpose::Rank
            }
            Aggregate::Distribution(_) | Aggregate::Active | Aggregate::Moments(_) => false,
        }
    }

    /// Returns whether this reader adds the rows of a source, and not the reader of another shard.
    pub(super) fn reads(&self, source: Source) -> bool {
        !source.lacks_shards() || self.has_first_shard()
    }

    /// Returns true if this reader adds the numbers of late and rejected events. A search for some pages has no use for them.
    pub(super) fn reads_facts(&self) -> bool {
        self.has_first_shard() && self.request.sought_pages.is_empty()
    }

    fn has_first_shard(&self) -> bool {
        let first = self.footer.shards().shard_of(0);
        self.request.shards.as_ref().is_none_or(|shards| shards.contains(first))
    }

    /// Returns the positions of the spans that have buckets of a slice.
    pub(super) fn spans_of(&self, slice: &IndexedSlice) -> Range<usize> {
        let spans = &self.request.spans;
        spans.partition_point(|span| span.last < slice.head.first)
            ..spans.partition_point(|span| span.first <= slice.head.last)
    }

    /// Returns the position of the span that has a bucket.
    pub(super) fn span_of(&self, bucket: BucketStart) -> Option<usize> {
        let position = self.request.spans.partition_point(|span| span.last < bucket);
        self.request.spans.get(position).filter(|span| span.first <= bucket).map(|_| position)
    }

    /// Returns the position of the span that has all buckets of a slice.
    pub(super) fn only_span(&self, slice: &IndexedSlice) -> Option<usize> {
        self.span_of(slice.head.first).filter(|&span| slice.head.last <= self.request.spans[span].last)
    }

    pub(super) fn definitions(&self) -> impl Iterator<Item = &Measure> {
        self.measures.iter().map(|measure| &measure.definition)
    }

    /// Returns whether some measure has such an aggregate.
    pub(super) fn has(&self, is_such: impl Fn(&Aggregate) -> bool) -> bool {
        self.definitions().any(|measure| is_such(&measure.aggregate))
    }

    /// Returns the position of the value that a measure reads.
    pub(super) fn value_of(&self, measure: &Measure) -> Option<usize> {
        self.footer.schema().value_index(measure.aggregate.value()?)
    }
}

/// Returns the value that all of these have.
fn only<T: PartialEq>(mut values: impl Iterator<Item = Option<T>>) -> Option<T> {
    let first = values.next()?;
    values.all(|value| value == first).then_some(first)?
}
