//! The rule that a shared link shows only what comes from views of published pages.
//!
//! Removing rows alone is not enough: the presence of a row, or `truncated`, would confirm a hidden name letter by letter.

use super::{AnswerError, is_search};
use std::collections::{BTreeSet, HashSet};
use std::time::Duration;
use tidemark_model::data::frames::cardinality::OTHER;
use tidemark_model::data::schema::{PREVIOUS_URL, Schema};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::enrich::{ERROR, PREFETCH, PREVIEW};
use tidemark_model::data::web::visits::VISIT_MS;
use tidemark_model::headlines;
use tidemark_model::query::derived::DerivedQuery;
use tidemark_model::query::stories::counts::PageCount;
use tidemark_model::query::stories::fields::FactField;
use tidemark_model::query::{MAX_LIMIT, MAX_PARTS, Query, kind_filter_name, split_ratio, split_statistic};
use tidemark_model::usual::{MAX_WEEKS, Mode, Part, USUAL};
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;

const VIEW: &str = "view";
const VIEWS: &str = "views";
/// Only clicks have this dimension.
const LINK_PLACE: &str = "link_place";
/// Times by which a view may precede the range: a reader can stay long on a page. The first one is cheap, and finds most views.
const LOOKBACKS: [Duration; 2] = [Duration::from_secs(1_800), Duration::from_secs(86_400)];
/// Leaves room for the rows of other items in the lists of authors and tags.
pub(super) const NAMES_PER_LOOKUP: usize = MAX_LIMIT / 5;

/// Returns the filters that leave out drafts, errors, orders and calls.
pub(super) fn filters(query: &v1::Query, schema: &Schema) -> Vec<v1::Filter> {
    let mut filters = vec![v1::Filter {
        dimension: kind_filter_name(schema).to_owned(),
        r#in: needed_kinds(query, schema).into_iter().map(str::to_owned).collect(),
        ..v1::Filter::default()
    }];
    if schema.dimension_index("request").is_some() {
        filters.push(v1::Filter {
            dimension: "request".to_owned(),
            not_in: [ERROR, PREFETCH, PREVIEW].map(str::to_owned).to_vec(),
            ..v1::Filter::default()
        });
    }
    filters
}

/// Returns the kinds of events that the measures of a query need.
fn needed_kinds<'a>(query: &v1::Query, schema: &'a Schema) -> BTreeSet<&'a str> {
    let derived = DerivedQuery::of(query, schema);
    let mut kinds = BTreeSet::from([VIEW]);
    for name in &derived.as_ref().map_or(query, |derived| &derived.inputs).measures {
        // The only ratios that remain divide by a count of pages.
        let name = split_ratio(name).map_or(name.as_str(), |(sum, _)| sum);
        match schema.measure(split_statistic(name).0).and_then(|measure| measure.event_kind.as_deref()) {
            Some(counted) => kinds.extend(counted.split('|')),
            // Each event of a visit has the time since the previous one.
            None if name == VISIT_MS => {
                kinds.extend(["engage", "link_click", "share"].into_iter().chain(headlines::KINDS))
            }
            None if PageCount::parse(name).is_some() => {}
            None => kinds.extend(["engage"]),
        }
    }
    kinds
}

/// Query of a link, with its [`filters`].
pub(crate) struct LinkQuery<'a, A> {
    pub(crate) wire: &'a v1::Query,
    pub(crate) parsed: &'a Query,
    /// Filters of the link itself.
    pub(crate) scope: &'a [v1::Filter],
    pub(crate) schema: &'a Schema,
    /// Answers a further query without restrictions, at the link's expense.
    pub(crate) ask: A,
}

impl<A, F> LinkQuery<'_, A>
where
    A: Fn(v1::Query) -> F,
    F: Future<Output = Result<v1::Answer, AnswerError>>,
{
    /// Takes the answer to the query, and returns the rows that the link may see.
    pub(crate) async fn keep_viewed(self, mut answer: v1::Answer) -> Result<v1::Answer, AnswerError> {
        let mut gaps = Vec::new();
        let filters = self.filters_without_guesses(&answer, &mut gaps).await?;
        let wire = v1::Query { filters, ..self.wire.clone() };
        if wire.filters != self.wire.filters {
            answer = (self.ask)(wire.clone()).await?;
        }
        let narrowed = LinkQuery { wire: &wire, ..self };
        let mut answer = narrowed.keep_viewed_rows(answer).await?;
        add_gaps(&mut answer, gaps);
        Ok(answer)
    }

    /// Returns true if a measure counts events that are no views.
    pub(super) fn has_other_events(&self) -> bool {
        needed_kinds(self.wire, self.schema).len() > 1
    }

    async fn keep_viewed_rows(&self, mut answer: v1::Answer) -> Result<v1::Answer, AnswerError> {
        let has_other_events = self.has_other_events();
        if has_other_events && let Some(gaps) = self.find_unviewed_filters(&answer).await? {
            // The answer must equal that for a name which no event has.
            let mut query = self.wire.clone();
            for filter in &mut query.filters {
                if filter.dimension == kind_filter_name(self.schema) {
                    filter.r#in = vec![VIEW.to_owned()];
                }
            }
            answer = (self.ask)(query).await?;
            add_gaps(&mut answer, gaps);
        }
        if gaps_in_history(&answer) > 0
            && let Some(from_sums) = self.ask_sums().await?
            && gaps_in_history(&from_sums) < gaps_in_history(&answer)
        {
            answer = from_sums;
        }
        // The facts of a page come from its views.
        for field in self.wire.group_by.iter().filter(|field| FactField::parse(field).is_none()) {
            if field == PREVIOUS_URL || (has_other_events && field != LINK_PLACE) {
                self.remove_unviewed(&mut answer, field).await?;
            }
        }
        Ok(answer)
    }

    /// Returns the gaps of the search for views, if the answer has rows although no view passes its filters.
    async fn find_unviewed_filters(
        &self,
        answer: &v1::Answer,
    ) -> Result<Option<Vec<v1::Missing>>, AnswerError> {
        let mut given = self.given_filters();
        given.retain(|filter| filter.dimension != LINK_PLACE);
        if given.is_empty() || answer.rows.is_empty() || self.has_any_view(answer) {
            return Ok(None);
        }
        let mut gaps = Vec::new();
        for lookback in self.filter_lookbacks() {
            let views =
                (self.ask)(v1::Query { filters: given.clone(), ..self.views_since(lookback) }).await?;
            if self.has_any_view(&views) {
                return Ok(None);
            }
            gaps = views.facts.unwrap_or_default().missing;
        }
        Ok(Some(self.relevant_gaps(gaps)))
    }

    /// Returns the lookbacks for the names in filters. A name that was viewed only in earlier weeks still counts in the usual.
    pub(super) fn filter_lookbacks(&self) -> Vec<Duration> {
        let [short, day] = LOOKBACKS;
        match Mode::parse(&self.wire.versus) {
            Ok(Some(Mode::Weeks | Mode::Sum)) => vec![short, day, day * (7 * MAX_WEEKS as u32 + 1)],
            Ok(Some(Mode::Share(earlier))) => vec![short, day + earlier],
            Ok(Some(Mode::Previous)) => vec![short, day + self.parsed.to.since(self.parsed.from)],
            _ => vec![short, day],
        }
    }

    /// Drops the gaps of a lookback that the usual does without.
    pub(super) fn relevant_gaps(&self, mut gaps: Vec<v1::Missing>) -> Vec<v1::Missing> {
        if self.wire.versus.starts_with(USUAL) {
            gaps.retain(|gap| !matches!(gap.cause(), v1::Cause::NotKept | v1::Cause::WholeDaysOnly));
        }
        gaps
    }

    fn has_any_view(&self, answer: &v1::Answer) -> bool {
        let counts = self.view_columns(answer);
        answer.rows.iter().any(|row| has_views(row, &counts))
    }

    /// Returns the filters of the guest and of the link's scope.
    fn given_filters(&self) -> Vec<v1::Filter> {
        let only_views = filters(self.wire, self.schema);
        self.wire.filters.iter().filter(|filter| !only_views.contains(filter)).cloned().collect()
    }

    /// Answers without the [`filters`], for days that have sums in place of events. Keeps the groups with a view.
    async fn ask_sums(&self) -> Result<Option<v1::Answer>, AnswerError> {
        let mut query = v1::Query { filters: self.given_filters(), ..self.wire.clone() };
        let views = self.views_measure();
        let adds_views = !query.measures.iter().any(|name| name == views);
        query.measures.extend(adds_views.then(|| views.to_owned()));
        let is_guess = |filter: &v1::Filter| is_search(filter) && !self.scope.contains(filter);
        if query.filters.iter().any(is_guess) || query.measures.len() > MAX_PARTS {
            return Ok(None);
        }
        let mut answer = (self.ask)(query).await?;
        let groups = positions(&answer, &self.wire.group_by);
        let counts = self.view_columns(&answer);
        let viewed = answer.rows.iter().filter(|row| has_views(row, &counts));
        let viewed: HashSet<Vec<String>> = viewed.map(|row| texts_at(row, &groups)).collect();
        answer.rows.retain(|row| viewed.contains(&texts_at(row, &groups)));
        let mut added = BTreeSet::from_iter(counts);
        added.extend(positions(&answer, &Part::ALL.map(|part| part.column(views))));
        for &at in added.iter().rev().filter(|_| adds_views) {
            answer.columns.remove(at);
            for row in &mut answer.rows {
                row.values.remove(at);
            }
        }
        Ok(Some(answer))
    }

    /// Removes the rows with a value of this field that no view has. A previous page needs a view of its own.
    async fn remove_unviewed(&self, answer: &mut v1::Answer, field: &str) -> Result<(), AnswerError> {
        let Some(at) = answer.columns.iter().position(|column| column == field) else { return Ok(()) };
        let mut unviewed: BTreeSet<String> =
            answer.rows.iter().map(|row| text_at(row, at).to_owned()).collect();
        unviewed.retain(|name| !name.is_empty() && name != OTHER);
        if field != PREVIOUS_URL {
            self.strike_viewed(&mut unviewed, answer, at);
        }
        let field = if field == PREVIOUS_URL { "url" } else { field };
        let mut gaps = Vec::new();
        for lookback in LOOKBACKS {
            gaps.clear();
            for names in Vec::from_iter(unviewed.clone()).chunks(NAMES_PER_LOOKUP) {
                let filter =
                    v1::Filter { dimension: field.to_owned(), r#in: names.to_vec(), ..v1::Filter::default() };
                let lookup = v1::Query {
                    group_by: vec![field.to_owned()],
                    filters: vec![filter],
                    ..self.views_since(lookback)
                };
                let views = (self.ask)(lookup).await?;
                self.strike_viewed(&mut unviewed, &views, 0);
                let facts = views.facts.unwrap_or_default();
                if names.iter().any(|name| unviewed.contains(name)) {
                    answer.facts.get_or_insert_default().truncated |= facts.truncated;
                    gaps.extend(facts.missing);
                }
            }
        }
        answer.rows.retain(|row| !unviewed.contains(text_at(row, at)));
        add_gaps(answer, gaps);
        Ok(())
    }

    fn strike_viewed(&self, names: &mut BTreeSet<String>, answer: &v1::Answer, column: usize) {
        for name in self.viewed_names(answer, column) {
            names.remove(name);
        }
    }

    pub(super) fn viewed_names<'a>(&self, answer: &'a v1::Answer, column: usize) -> Vec<&'a str> {
        let counts = self.view_columns(answer);
        answer.rows.iter().filter(|row| has_views(row, &counts)).map(|row| text_at(row, column)).collect()
    }

    /// Returns the query for the views in the range, and in this time before it.
    pub(super) fn views_since(&self, lookback: Duration) -> v1::Query {
        let from = self.parsed.versus_range().map_or(self.parsed.from, |(from, _)| from);
        v1::Query {
            site: self.wire.site.clone(),
            from: from.minus(lookback).max(EventTime::EPOCH).to_string(),
            to: self.parsed.to.to_string(),
            measures: vec![self.views_measure().to_owned()],
            limit: MAX_LIMIT as u32,
            ..v1::Query::default()
        }
    }

    fn views_measure(&self) -> &'static str {
        if super::is_listed_default(VIEWS, self.schema) { VIEWS } else { "count(view)" }
    }

    fn view_columns(&self, answer: &v1::Answer) -> Vec<usize> {
        let views = self.views_measure();
        let mut names = vec![views.to_owned(), format!("versus.{views}")];
        // The other forms expect views also of a row that has never had one.
        if matches!(Mode::parse(&self.wire.versus), Ok(Some(Mode::Weeks | Mode::Sum))) {
            names.push(Part::Usual.column(views));
        }
        positions(answer, &names)
    }
}

/// Makes an answer partial if the views of its removed rows may be in these gaps.
fn add_gaps(answer: &mut v1::Answer, gaps: Vec<v1::Missing>) {
    let facts = answer.facts.get_or_insert_default();
    if facts.complete && !gaps.is_empty() {
        facts.complete = false;
        facts.missing = gaps;
    }
}

/// Counts the gaps in stored days.
pub(super) fn gaps_in_history(answer: &v1::Answer) -> usize {
    answer.facts.iter().flat_map(|facts| &facts.missing).filter(|gap| gap.node == "history").count()
}

fn positions(answer: &v1::Answer, names: &[String]) -> Vec<usize> {
    (0..answer.columns.len()).filter(|&at| names.contains(&answer.columns[at])).collect()
}

fn has_views(row: &v1::Row, columns: &[usize]) -> bool {
    columns.iter().any(|&at| matches!(row.values[at].kind, Some(Kind::Integer(1..))))
}

fn texts_at(row: &v1::Row, columns: &[usize]) -> Vec<String> {
    columns.iter().map(|&at| text_at(row, at).to_owned()).collect()
}

fn text_at(row: &v1::Row, at: usize) -> &str {
    match &row.values[at].kind {
        Some(Kind::Text(text)) => text,
        _ => "",
    }
}
