//! Rows by the facts of pages, from rows by the pages themselves.
//!
//! Rows merge before they become numbers. So a visitor of two stories counts once for their author.

use super::codes::CodeField;
use super::corrections::{Corrections, PageName};
use super::counts::{CountedPage, PageCount};
use super::fields::{FactCondition, FactField, KnownPages, WantedPages, plain_filters};
use super::{SITE, URL, field_names, first_group, include, with_all_rows};
use crate::data::calendar::SiteCalendars;
use crate::data::events::list::{Items, ListDimension, SEPARATOR};
use crate::data::frames::dictionary::hash_text;
use crate::data::frames::measure::{MeasureColumn, NO_ROW};
use crate::data::schema::{Aggregate, Schema};
use crate::data::web::canonical::listed_sites;
use crate::data::web::canonical::site_name;
use crate::pages::{Fact, publication_time_on};
use crate::query::answer::answer_within;
use crate::query::answer::size::row_bytes;
use crate::query::derived::DerivedQuery;
use crate::query::partial::{PAGE_BYTES, PageSet, Partial, TooManyRows};
use crate::query::versus::add_open_bucket;
use crate::query::{DateField, Field, Predicate, Query, kind_filter_name};
use smallvec::SmallVec;
use std::borrow::Cow;
use tidemark_proto::v1;

/// Merges between two reservations of memory.
const MERGES_PER_CHECK: usize = 256;

type Key = SmallVec<u32, 4>;

/// Merged rows of all nodes.
#[derive(Clone, Copy)]
pub struct PageRows<'a> {
    /// [`Regrouping::by_page`], or its probe.
    pub query: &'a Query,
    /// All its rows.
    pub partial: &'a Partial,
    /// For times of publication without a zone.
    pub calendars: &'a SiteCalendars,
}

/// Query that is answered from the rows of all its pages. Its positions are those of the groups of `by_page`.
#[derive(Debug)]
pub struct Regrouping {
    /// Plain query for these rows.
    pub by_page: v1::Query,
    /// The stand-in, with the groups as they were written.
    query: Query,
    derived: Option<DerivedQuery>,
    measure_names: Vec<String>,
    groups: Vec<Group>,
    conditions: Vec<(usize, FactCondition)>,
    /// Set for all sites.
    site: Option<usize>,
    /// Set if the age of a page needs the day of each event.
    day: Option<usize>,
    counts_pages: bool,
    /// Counted pages that follow their facts in place of their views. See [`counted_facts`](Self::counted_facts).
    pub corrections: Corrections,
}

/// Rows of an answer before they become numbers.
pub struct Regrouped {
    rows: Partial,
    probed: Option<Partial>,
}

impl Regrouped {
    /// Adds the rows of other events, which have the same groups and measures.
    pub fn merge(&mut self, other: &Self) {
        self.rows.merge(&other.rows);
        if let (Some(probed), Some(other)) = (&mut self.probed, &other.probed) {
            probed.merge(other);
        }
    }
}

/// Group of the answer: one of the plain query, or a fact of its page.
#[derive(Debug)]
struct Group {
    source: usize,
    fact: Option<FactField>,
    code: Option<CodeField>,
    /// Packed pages come with whole lists.
    is_list: bool,
}

impl Regrouping {
    /// Plans a query, given its [stand-in](super::fields::stand_in) in both forms.
    pub fn plan(wire: &v1::Query, stand_in: &v1::Query, mut query: Query, schema: &Schema) -> Self {
        let mut group_by = Vec::new();
        let mut groups = Vec::new();
        for name in &wire.group_by {
            let fact = FactField::parse(name);
            groups.push(Group {
                source: include(&mut group_by, fact.map_or(name.as_str(), |field| field.page)),
                fact,
                code: CodeField::parse(name),
                is_list: ListDimension::from_name(name).is_some(),
            });
        }
        let mut conditions = Vec::new();
        for condition in FactCondition::in_query(wire) {
            conditions.push((include(&mut group_by, condition.field.page), condition));
        }
        let site = query.site.only().is_none().then(|| include(&mut group_by, SITE));
        let needs_day = field_names(wire).any(FactField::depends_on_day);
        let day = needs_day.then(|| include(&mut group_by, DateField::EventDay.name()));

        let mut measures = Vec::new();
        let mut counts_pages = false;
        for measure in &query.measures {
            let Some(count) = PageCount::from_stand_in(&measure.name) else {
                measures.push(measure.name.clone());
                continue;
            };
            counts_pages = true;
            include(&mut group_by, URL);
            if count != PageCount::Pages && schema.dimension_index(Fact::PublishedAt.name()).is_some() {
                include(&mut group_by, Fact::PublishedAt.name());
            }
        }
        // The order decides on the measures of a probe.
        let order_by = if counts_pages { String::new() } else { query.measures[query.order_by].name.clone() };
        let filters = plain_filters(wire);
        let mut by_page = v1::Query { group_by, measures, order_by, filters, fill: None, ..wire.clone() };
        let merges_rows =
            by_page.group_by != wire.group_by || groups.iter().any(|group| group.code.is_some());
        if merges_rows && query.columns.iter().any(|column| column.aggregate == Aggregate::Unique) {
            avoid_totals(&mut by_page, schema);
        }

        query.group_by = wire.group_by.iter().cloned().map(Field::Dimension).collect();
        Self {
            by_page: with_all_rows(by_page),
            query,
            derived: DerivedQuery::of(stand_in, schema),
            measure_names: wire.measures.clone(),
            groups,
            conditions,
            site,
            day,
            counts_pages,
            corrections: Corrections::default(),
        }
    }

    /// Returns true if the answer needs only the number of the pages, see [`Query::packs_pages`].
    pub fn packs_pages(&self, calendars: &SiteCalendars) -> bool {
        // Nodes tell new stories by the zone of the query.
        let Query { site, calendar, measures, .. } = &self.query;
        let has_other_zone = listed_sites(site.name())
            .any(|site| calendars.of(site).timezone != calendar.timezone)
            || (site.listed().is_none() && calendars.timezones().any(|(_, zone)| *zone != calendar.timezone));
        if has_other_zone
            && measures
                .iter()
                .any(|measure| PageCount::from_stand_in(&measure.name) == Some(PageCount::NewStories))
        {
            return false;
        }
        let grouped = self.groups.iter().map(|group| group.source);
        let mut sources = grouped.chain(self.conditions.iter().map(|(source, _)| *source));
        // Stored lists of pages lack the dates from which fields are derived.
        let has_dates =
            field_names(&self.by_page).any(|name| DateField::ALL.iter().any(|field| field.name() == name));
        self.counts_pages
            && !has_dates
            && sources
                .all(|at| ![URL, Fact::PublishedAt.name()].contains(&self.by_page.group_by[at].as_str()))
    }

    /// Returns the facts that the counts of pages take from the views. Beside its URL, a page has a row for each value of its views.
    pub fn counted_facts(&self) -> Vec<Fact> {
        let named = self.by_page.group_by.iter().filter_map(|name| Fact::from_name(name));
        let lists_pages = self.query.group_by.iter().any(|field| field.name() == URL);
        named.filter(|&fact| self.counts_pages && (!lists_pages || fact == Fact::PublishedAt)).collect()
    }

    /// Adds the pages of these rows whose facts the answer needs.
    pub fn add_pages(&self, rows: &Partial, pages: &mut WantedPages) {
        self.corrections.add_pages(pages);
        let grouped = self.groups.iter().filter_map(|group| Some((group.source, group.fact?)));
        let filtered = self.conditions.iter().map(|(source, condition)| (*source, condition.field));
        for (source, field) in grouped.chain(filtered) {
            pages.facts.insert(field.fact);
            for row in 0..rows.len() {
                pages.add(self.site(rows, row), value(rows, source, row));
            }
        }
    }

    /// Merges the rows by page. See [`answer_within`] for `reserve`.
    ///
    /// # Errors
    /// The first error of `reserve`, or if there are too many rows.
    pub fn regroup<E: From<TooManyRows>>(
        &self,
        rows: PageRows<'_>,
        probed: Option<PageRows<'_>>,
        facts: &KnownPages,
        reserve: &dyn Fn(usize) -> Result<(), E>,
    ) -> Result<Regrouped, E> {
        let probed = self.query.versus_probe().zip(probed);
        Ok(Regrouped {
            rows: self.merge(&self.query, rows, facts, reserve)?,
            probed: probed.map(|(probe, rows)| self.merge(&probe, rows, facts, reserve)).transpose()?,
        })
    }

    /// Returns the answer. Its facts do not say yet which shards have answered.
    ///
    /// # Errors
    /// As for [`regroup`](Self::regroup).
    pub fn answer<E: From<TooManyRows>>(
        &self,
        Regrouped { rows, probed }: Regrouped,
        reserve: &dyn Fn(usize) -> Result<(), E>,
    ) -> Result<v1::Answer, E> {
        let query = &self.query;
        let mut answer = answer_within(rows.checked()?, query, query.as_of, reserve)?;
        if let Some((probe, rows)) = query.versus_probe().zip(probed) {
            let probed = answer_within(rows.checked()?, &probe, query.as_of, reserve)?;
            add_open_bucket(&mut answer, &probed, query);
        }
        if let Some(derived) = &self.derived {
            answer = derived.finish(answer);
        }
        let keys = first_group(&self.by_page) + self.groups.len();
        for (column, name) in answer.columns[keys..].iter_mut().zip(&self.measure_names) {
            column.clone_from(name);
        }
        Ok(answer)
    }

    fn merge<E: From<TooManyRows>>(
        &self,
        query: &Query,
        rows: PageRows<'_>,
        facts: &KnownPages,
        reserve: &dyn Fn(usize) -> Result<(), E>,
    ) -> Result<Partial, E> {
        let source = rows.partial;
        let mut merger = Merger::new(self, query, rows);
        let mut merges = 0_usize;
        for row in 0..source.len() {
            let site = self.site(source, row);
            if !self
                .conditions
                .iter()
                .all(|(page, condition)| self.passes(condition, *page, source, row, facts))
            {
                continue;
            }
            let mut choices: SmallVec<Key, 4> = SmallVec::new();
            for (at, group) in self.groups.iter().enumerate() {
                if let Some(field) = group.fact
                    && let Some(derived) = self.derive(field, group.source, source, row, facts)
                {
                    choices.push(merger.intern(at, &[&derived]));
                    continue;
                }
                let stored = value(source, group.source, row);
                let code = group.code.and_then(|field| field.respell(stored));
                let items = self.items(group, facts, site, code.as_deref().unwrap_or(stored));
                choices.push(merger.intern(at, &items));
            }
            if !self.corrections.names.is_empty() {
                for page in rows.counted_pages(row) {
                    merger.add_corrected(row, page, &choices, facts)?;
                }
            }
            for key in combinations(&choices) {
                merger.add(row, &key)?;
                merges += 1;
                if merges.is_multiple_of(MERGES_PER_CHECK) {
                    reserve(std::mem::take(&mut merger.new_bytes))?;
                }
            }
        }
        reserve(merger.new_bytes)?;
        Ok(merger.finish())
    }

    /// Returns true if the page in a group of a row satisfies a condition.
    fn passes(
        &self,
        condition: &FactCondition,
        page: usize,
        rows: &Partial,
        row: usize,
        facts: &KnownPages,
    ) -> bool {
        match condition.field.derived.zip(self.derive(condition.field, page, rows, row, facts)) {
            Some((field, derived)) => field.passes(&condition.predicate, &derived),
            None => condition.passes(facts, self.site(rows, row), value(rows, page, row)),
        }
    }

    /// Returns the value of a derived field for the page in a group of a row; `None` for a stored fact.
    fn derive(
        &self,
        field: FactField,
        page: usize,
        rows: &Partial,
        row: usize,
        facts: &KnownPages,
    ) -> Option<Cow<'static, str>> {
        let derived = field.derived?;
        let url = value(rows, page, row);
        let published_at = field.values(facts.get(self.site(rows, row), url), url)[0];
        let day = self.day.and_then(|group| value(rows, group, row).parse().ok());
        Some(derived.value(published_at, day.unwrap_or_default(), &self.query.calendar.timezone))
    }

    /// Returns the values of a group in which a row counts. `value` is that of the group's source.
    fn items<'a>(&self, group: &Group, facts: &'a KnownPages, site: &str, value: &'a str) -> Items<'a> {
        let Some(field) = group.fact else {
            return if group.is_list { value.split(SEPARATOR).collect() } else { SmallVec::from([value]) };
        };
        let mut items = field.values(facts.get(site, value), value);
        for (_, condition) in self.conditions.iter().filter(|(_, condition)| condition.field == field) {
            keep_part(&mut items, &condition.predicate);
        }
        items
    }

    fn site<'a>(&'a self, rows: &'a Partial, row: usize) -> &'a str {
        self.site.map_or(self.query.site.name(), |group| value(rows, group, row))
    }
}

/// Other filters select pages, with all their items. The parts of an export divide the rows.
fn keep_part(items: &mut Items<'_>, predicate: &Predicate) {
    if let Predicate::Part(part) = predicate.on_item() {
        items.retain(|item| part.includes(item));
    }
}

/// Makes nodes read events, by a second field with a filter that all pass. The totals of old days have only the number of each page's visitors, and
/// these numbers overlap.
fn avoid_totals(query: &mut v1::Query, schema: &Schema) {
    // Days of rows have no kinds.
    let dimension =
        if schema.dimension_index("device").is_some() { "device" } else { kind_filter_name(schema) };
    if field_names(query).all(|name| name != dimension && name != kind_filter_name(schema)) {
        let prefix = Some(String::new());
        query.filters.push(v1::Filter { dimension: dimension.to_owned(), prefix, ..v1::Filter::default() });
    }
}

pub(crate) fn value(rows: &Partial, group: usize, row: usize) -> &str {
    let group = &rows.groups[group];
    group.values.get(group.ids[row])
}

/// Returns each way to take one id of every list.
fn combinations(choices: &[Key]) -> impl Iterator<Item = Key> {
    let count = choices.iter().fold(1_usize, |count, ids| count.saturating_mul(ids.len()));
    (0..count).map(move |mut number| {
        let mut key = Key::new();
        for ids in choices {
            key.push(ids[number % ids.len()]);
            number /= ids.len();
        }
        key
    })
}

/// Rows of the answer while they grow.
struct Merger<'a> {
    plan: &'a Regrouping,
    source: PageRows<'a>,
    merged: Partial,
    /// Column of `source` for each one of `merged`.
    inputs: Vec<Option<usize>>,
    /// Columns of `merged` that count pages.
    counts: Vec<(usize, PageCount)>,
    /// By row of `merged`, if pages are counted.
    pages: Vec<PageSet>,
    /// Memory that is not reserved yet.
    new_bytes: usize,
}

impl<'a> Merger<'a> {
    fn new(plan: &'a Regrouping, query: &Query, rows: PageRows<'a>) -> Self {
        let merged = Partial::new(query);
        let mut inputs = Vec::new();
        let mut counts = Vec::new();
        // A comparison has all columns twice.
        for at in 0..merged.measures.len() {
            let column = &query.columns[at % query.columns.len()];
            let offset = at / query.columns.len() * rows.query.columns.len();
            inputs.push(
                rows.query.columns.iter().position(|input| input == column).map(|input| offset + input),
            );
            counts.extend(PageCount::from_stand_in(&column.name).map(|count| (at, count)));
        }
        Self { plan, source: rows, merged, inputs, counts, pages: Vec::new(), new_bytes: 0 }
    }

    /// Returns the row of the answer with a key, in the time step of a row by page.
    fn target(&mut self, row: usize, key: &[u32]) -> Result<u32, TooManyRows> {
        let rows_before = self.merged.len();
        let target = self.merged.row(self.source.partial.time[row], key);
        if target == NO_ROW {
            return Err(TooManyRows);
        }
        if self.merged.len() > rows_before {
            self.merged.fit_measures();
            self.new_bytes += row_bytes(key.len(), self.inputs.len());
        }
        Ok(target)
    }

    fn add(&mut self, row: usize, key: &[u32]) -> Result<(), TooManyRows> {
        let Self { plan, source, .. } = *self;
        let target = self.target(row, key)?;
        for (column, input) in self.merged.measures.iter_mut().zip(&self.inputs) {
            let Some(input) = *input else { continue };
            let bytes_before = sketch_bytes(column, target);
            column.merge_entries(&source.partial.measures[input], &[row as u32], &[target]);
            self.new_bytes += sketch_bytes(column, target).saturating_sub(bytes_before);
        }
        if plan.counts_pages {
            let pages = source.counted_pages(row).filter(|&page| plan.corrections.get(page).is_none());
            self.add_pages(target, pages.map(|page| plan.corrections.dated(page, source.partial.time[row])));
        }
        Ok(())
    }

    /// Counts a page with its facts in place of the values of its row, if it is corrected.
    fn add_corrected(
        &mut self,
        row: usize,
        mut page: CountedPage,
        choices: &[Key],
        known: &KnownPages,
    ) -> Result<(), TooManyRows> {
        let Self { plan, source, .. } = *self;
        let Some((PageName { site, url }, disputed)) = plan.corrections.get(page) else { return Ok(()) };
        let facts = known.get(site, url);
        page = plan.corrections.dated(page, source.partial.time[row]);
        let mut choices = choices.to_vec();
        for &fact in disputed {
            if fact == Fact::PublishedAt {
                let published = publication_time_on(&site_name(site), source.calendars, facts.value(fact));
                let step = source.query.step_range(source.partial.time[row]);
                page = CountedPage::new(page.hash(), PageCount::narrowest(published, &step));
            }
            let mut items = FactField { page: URL, fact, derived: None }.values(facts, url);
            for filter in source.query.filters.iter().filter(|filter| filter.field.name() == fact.name()) {
                if !facts.passes(site, fact, &filter.predicate) {
                    return Ok(());
                }
                keep_part(&mut items, &filter.predicate);
            }
            if let Some(group) = plan.query.group_by.iter().position(|field| field.name() == fact.name()) {
                choices[group] = self.intern(group, &items);
            }
        }
        for key in combinations(&choices) {
            let target = self.target(row, &key)?;
            self.add_pages(target, std::iter::once(page));
        }
        Ok(())
    }

    fn intern(&mut self, group: usize, items: &[&str]) -> Key {
        items.iter().filter_map(|item| self.merged.intern(group, item, hash_text(item))).collect()
    }

    fn add_pages(&mut self, target: u32, pages: impl Iterator<Item = CountedPage>) {
        self.pages.resize_with(self.merged.len(), PageSet::default);
        let set = &mut self.pages[target as usize];
        let before = set.len();
        set.extend(pages);
        self.new_bytes += set.len().saturating_sub(before) * PAGE_BYTES;
    }

    fn finish(mut self) -> Partial {
        for (column, count) in self.counts {
            let numbers = self.pages.iter_mut().map(|pages| pages.count(count));
            self.merged.measures[column] = MeasureColumn::Integers(numbers.collect());
        }
        self.merged.fit_measures();
        self.merged
    }
}

fn sketch_bytes(column: &MeasureColumn, row: u32) -> usize {
    match column {
        MeasureColumn::Integers(_) => 0,
        MeasureColumn::Uniques(sets) => sets[row as usize].heap_bytes(),
        MeasureColumn::Distributions(distributions) => distributions[row as usize].heap_bytes(),
        MeasureColumn::Moments(_, moments) => moments[row as usize].heap_bytes(),
    }
}
