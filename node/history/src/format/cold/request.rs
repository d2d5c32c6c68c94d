//! Request for rows of a cold table.

use super::slice::after_buckets;
use crate::day::DayStart;
use crate::format::ShardSet;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::schema::{KIND_FIELD, Measure, Schema};
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, EventTime, Granularity};
use tidemark_model::pages::Fact;
use tidemark_model::query::corrections::{Corrections, HiddenEvents};
use tidemark_model::query::scan::ranges_of;
use tidemark_model::query::{DateField, Field, Filter, Predicate, Query};

/// Buckets whose events are added up, as rows of the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Span {
    /// First bucket.
    pub first: BucketStart,
    /// Last bucket, inclusive.
    pub last: BucketStart,
}

impl Span {
    /// Returns the buckets from `first` up to but not including `end`.
    pub fn until(first: BucketStart, end: EventTime) -> Self {
        Self { first, last: BucketStart::containing(EventTime::from_unix_ms(end.as_unix_ms() - 1)) }
    }
}

/// Use of the rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Rows and facts of an answer.
    Answer,
    /// The same, but distinct visitors may be upper bounds.
    Rank,
    /// Facts alone.
    Facts,
    /// Rows for other programs. Each visitor has a hash. A site that keeps totals only has rows by URL.
    Export,
    /// [Single events](super::ColdEvents) with all columns, in place of rows.
    Events,
}

/// Rows that a reader needs of a cold table.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ColdRequest {
    /// Use of the rows.
    pub purpose: Purpose,
    /// Only this site, or this list of sites; all sites if not set.
    pub site: Option<String>,
    /// Conditions on events. A field that is not grouped by has the same value in all rows: one that passes.
    pub filters: Vec<Filter>,
    /// Fields that rows differ in. Sites always have separate rows.
    pub group_by: Vec<Field>,
    /// Measures, by their whole definition. Those whose value the table lacks are ignored.
    pub measures: Vec<Measure>,
    /// Only these pages, ascending; all if not set.
    pub pages: Option<Vec<String>>,
    /// Ascending and disjoint.
    pub spans: Vec<Span>,
    /// Only events of these shards; all if not set. Facts belong to the first shard.
    pub shards: Option<ShardSet>,
    /// Allows totals without shards although `shards` is set. They belong to the first shard.
    pub shares_totals: bool,
    /// Keeps only this many pages of each site and span, the largest by the first measure, and all salted ones. Rows must differ only in their pages.
    pub first_pages: Option<usize>,
    /// Allows [lists](super::ColdRows::page_lists) in the place of the rows of pages.
    pub packs_pages: bool,
    /// See [`Query::sought_pages`].
    pub sought_pages: Vec<u64>,
    /// Events to leave out.
    pub hidden: Vec<Arc<HiddenEvents>>,
    /// Moves by which the reader adds up the rows of several pages, whose visitors may be the same.
    pub joined: Option<Corrections>,
}

impl ColdRequest {
    /// Returns the request of a query for all shards. `days` are the days that name the table, ascending.
    pub fn of_query(query: &Query, days: &[DayStart]) -> Self {
        let mut spans = Vec::new();
        for days in days.chunk_by(|a, b| a.next() == Some(*b)) {
            let first = BucketStart::containing(days[0].time());
            divide(query, Span::until(first, days[days.len() - 1].end()), &mut spans);
        }
        // The hash of a page does not tell which one it has on another host, or in another folder.
        let has_known_hashes = !query.corrections.all_moves().any(|(_, moves)| moves.has_unlisted_pages());
        let mut request = Self {
            purpose: Purpose::Answer,
            site: query.site.listed().map(str::to_owned),
            filters: query.filters.clone(),
            group_by: query.group_by.clone(),
            measures: query.definitions().cloned().collect(),
            pages: None,
            spans,
            shards: None,
            shares_totals: false,
            first_pages: None,
            packs_pages: query.packs_pages && has_known_hashes,
            sought_pages: if has_known_hashes { query.sought_pages.clone() } else { Vec::new() },
            hidden: query.corrections.hidden().to_vec(),
            joined: Some(query.corrections.clone()).filter(Corrections::has_moves),
        };
        if query.date_fields().next().is_some() {
            request.leave_dates_to_scan();
        }
        request
    }

    /// Asks for rows by their time of publication, from which the scan of these rows derives its fields.
    fn leave_dates_to_scan(&mut self) {
        let published_at = Field::Dimension(Fact::PublishedAt.name().to_owned());
        self.filters.retain(|filter| !matches!(filter.field, Field::Date(_)));
        self.group_by.retain(|field| field.dimension() != published_at.dimension());
        self.group_by.push(published_at);
        // The totals of one field have only numbers of visitors, which overlap. A second field rules them out.
        if self.measures.iter().any(|measure| measure.aggregate.reads_visitors()) {
            let field = Field::Dimension(KIND_FIELD.to_owned());
            self.filters.push(Filter { field, predicate: Predicate::Prefix(String::new()) });
        }
    }

    /// Leaves out all other times. So a range that moves keeps the requests, and the cached rows, of the parts within it.
    pub fn limit_to(&mut self, times: &Range<EventTime>) {
        let limit = Span::until(BucketStart::containing(times.start), times.end);
        self.spans.retain_mut(|span| {
            *span = Span { first: span.first.max(limit.first), last: span.last.min(limit.last) };
            span.first <= span.last
        });
        self.hidden.retain(|hidden| {
            self.spans.iter().any(|span| hidden.overlaps(&(span.first.time()..span.last.end())))
        });
    }

    /// Returns the dimensions of the filters and groups.
    pub(super) fn dimensions(&self) -> BTreeSet<&str> {
        self.filters
            .iter()
            .map(|filter| &filter.field)
            .chain(&self.group_by)
            .filter_map(Field::dimension)
            .collect()
    }

    /// Returns true if a span has this bucket.
    pub fn includes(&self, bucket: BucketStart) -> bool {
        let position = self.spans.partition_point(|span| span.last < bucket);
        self.spans.get(position).is_some_and(|span| span.first <= bucket)
    }

    /// Returns the request for the facts of each of these buckets, which ascend.
    pub fn of_facts(site: Option<&str>, buckets: impl Iterator<Item = BucketStart>) -> Self {
        Self {
            purpose: Purpose::Facts,
            site: site.map(str::to_owned),
            filters: Vec::new(),
            group_by: Vec::new(),
            measures: Vec::new(),
            pages: None,
            spans: buckets.map(|bucket| Span { first: bucket, last: bucket }).collect(),
            shards: None,
            shares_totals: false,
            first_pages: None,
            packs_pages: false,
            sought_pages: Vec::new(),
            hidden: Vec::new(),
            joined: None,
        }
    }

    /// Returns the request for rows by URL and all dimensions.
    pub fn of_export(schema: &Schema, spans: Vec<Span>) -> Self {
        let dimensions = schema.dimensions().iter().cloned().map(Field::Dimension);
        Self {
            purpose: Purpose::Export,
            group_by: std::iter::once(Field::Url).chain(dimensions).collect(),
            measures: schema.measures().to_vec(),
            spans,
            ..Self::of_facts(None, std::iter::empty())
        }
    }

    /// Returns the request for the single events of a day.
    pub(crate) fn for_events(day: DayStart) -> Self {
        let spans = vec![Span::until(BucketStart::containing(day.time()), day.end())];
        Self { purpose: Purpose::Events, spans, ..Self::of_facts(None, std::iter::empty()) }
    }

    /// Estimates the size on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        let lists = self.filters.iter().filter_map(|filter| match filter.predicate.on_item() {
            Predicate::In(values) | Predicate::NotIn(values) => Some(values),
            _ => None,
        });
        let texts = self.pages.iter().flatten().chain(lists.flatten());
        texts.map(|text| text.len() + size_of::<String>()).sum::<usize>()
            + size_of_val(self.spans.as_slice())
            + size_of_val(self.sought_pages.as_slice())
            + 512
    }
}

/// Appends the parts of a span that the query reads, each as long as its buckets count in the same steps.
fn divide(query: &Query, span: Span, spans: &mut Vec<Span>) {
    let is_inside = |limit: EventTime| span.first.time() < limit && limit <= span.last.time();
    let is_cut = ranges_of(query).any(|(from, to)| is_inside(from) || is_inside(to));
    // Steps ascend with time, so all buckets count in a step if the first and the last one do.
    let steps = query.steps_of(span.first);
    // When clocks are set back, two buckets are compared with the same one.
    let is_fine = query.granularity == Granularity::FiveMinutes && steps != [None, None];
    let day = day_of_ages(query, span.first);
    let is_alike = |bucket| query.steps_of(bucket) == steps && day_of_ages(query, bucket) == day;
    if span.first < span.last && (is_cut || is_fine || !is_alike(span.last)) {
        let buckets = (span.last.as_unix_seconds() - span.first.as_unix_seconds()) / BUCKET_SECONDS;
        let middle = after_buckets(span.first, buckets / 2).unwrap_or(span.first);
        divide(query, Span { last: middle, ..span }, spans);
        divide(query, Span { first: middle.next(), ..span }, spans);
    } else if steps != [None, None] {
        match spans.last_mut() {
            Some(before) if before.last.next() == span.first && is_alike(before.first) => {
                before.last = span.last
            }
            _ => spans.push(span),
        }
    }
}

/// Returns the date of a bucket if the query needs the ages of stories, which change at midnight.
fn day_of_ages(query: &Query, bucket: BucketStart) -> Option<i64> {
    let has_ages = query.date_fields().any(DateField::depends_on_day);
    has_ages.then(|| query.calendar.timezone.date(bucket.time()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_request_includes_its_listed_values() {
        let mut request = ColdRequest::of_facts(None, std::iter::empty());
        let urls = (0..100).map(|page| format!("/{page:099}")).collect();
        request.filters.push(Filter { field: Field::Url, predicate: Predicate::In(urls) });
        assert!(request.heap_bytes() > 100 * 100);
    }
}
