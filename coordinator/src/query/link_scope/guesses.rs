//! The rule that a filter of a link confirms no guessed name.
//!
//! A sum can include events with a hidden name, such as the view that follows a draft. `previous_url=/draft` would select that view, and
//! `previous_url!=/draft` would lower the sum.

use super::viewed::{LinkQuery, NAMES_PER_LOOKUP, gaps_in_history};
use super::{AnswerError, OF_FEW_READERS, is_search};
use std::collections::BTreeSet;
use tidemark_model::data::frames::cardinality::OTHER;
use tidemark_model::data::schema::PREVIOUS_URL;
use tidemark_model::query::{Field, Predicate};
use tidemark_proto::v1;

/// An event that passes a filter on one tag also counts in the rows of its other tags.
const TAG: &str = "tag";

/// Returns true for a field whose value can stand for one draft or order.
pub(super) fn can_be_secret(field: &str) -> bool {
    ["url", "title", PREVIOUS_URL, TAG, "section", "referrer", "source", "visit_source"].contains(&field)
        || OF_FEW_READERS.contains(&field)
}

impl<A, F> LinkQuery<'_, A>
where
    A: Fn(v1::Query) -> F,
    F: Future<Output = Result<v1::Answer, AnswerError>>,
{
    /// Returns filters for which a name without a view is like one that no event has. Adds the gaps that may have further views.
    pub(super) async fn filters_without_guesses(
        &self,
        answer: &v1::Answer,
        gaps: &mut Vec<v1::Missing>,
    ) -> Result<Vec<v1::Filter>, AnswerError> {
        let mut filters = Vec::new();
        for filter in &self.wire.filters {
            // The link's own filters are no guesses, and the answer must never lack one.
            if !self.scope.contains(filter)
                && self.can_confirm(filter, answer)
                && let Some(names) = self.find_viewed(filter, gaps).await?
            {
                filters.extend(with_names(filter, names));
            } else {
                filters.push(filter.clone());
            }
        }
        Ok(filters)
    }

    fn can_confirm(&self, filter: &v1::Filter, answer: &v1::Answer) -> bool {
        if !can_be_secret(&filter.dimension) || filter.part.is_some() {
            return false;
        }
        if filter.dimension == PREVIOUS_URL {
            return true;
        }
        // Days without events are read with all kinds.
        let may_read_sums = gaps_in_history(answer) > 0;
        // `viewed` handles a single name, and a whole list of rows, mostly without a further query.
        let lists_all_names = self.wire.group_by.contains(&filter.dimension)
            && filter.dimension != TAG
            && !is_truncated(answer);
        filter.r#in.len() != 1 && (may_read_sums || (self.has_other_events() && !lists_all_names))
    }

    /// Returns the viewed names that a filter selects or excludes; `None` if the filter can stay.
    async fn find_viewed(
        &self,
        filter: &v1::Filter,
        gaps: &mut Vec<v1::Missing>,
    ) -> Result<Option<BTreeSet<String>>, AnswerError> {
        let mut wanted = without_negation(filter);
        if filter.dimension == PREVIOUS_URL {
            wanted.dimension = "url".to_owned();
        }
        // These stand for no name. In a lookup of URLs, the empty text would find the homepage.
        let mut names: BTreeSet<String> =
            wanted.r#in.iter().filter(|name| name.is_empty() || *name == OTHER).cloned().collect();
        wanted.r#in.retain(|name| !names.contains(name));
        if wanted.r#in.is_empty() && !is_search(filter) {
            return Ok(None);
        }
        let lookbacks = self.filter_lookbacks();
        let lookbacks = if is_search(filter) { &lookbacks[lookbacks.len() - 1..] } else { &lookbacks[..] };
        let mut missing = Vec::new();
        for lookback in lookbacks {
            let lookup = v1::Query {
                group_by: vec![wanted.dimension.clone()],
                filters: vec![wanted.clone()],
                ..self.views_since(*lookback)
            };
            let views = (self.ask)(lookup).await?;
            let mut viewed = self.viewed_names(&views, 0);
            if wanted.dimension == TAG
                && let Ok(predicate) = Predicate::parse(&wanted)
            {
                let predicate = predicate.for_field(&Field::Dimension(TAG.to_owned()));
                viewed.retain(|tag| predicate.passes(tag));
            }
            names.extend(viewed.into_iter().map(str::to_owned));
            let can_stay = if is_search(filter) {
                // So broad a search singles out no name, and its list would exceed the limits of a query.
                names.len() > NAMES_PER_LOOKUP
            } else {
                wanted.r#in.iter().all(|name| names.contains(name))
            };
            if can_stay || is_truncated(&views) {
                return Ok(None);
            }
            missing = views.facts.unwrap_or_default().missing;
        }
        gaps.extend(self.relevant_gaps(missing));
        Ok(Some(names))
    }
}

fn is_truncated(answer: &v1::Answer) -> bool {
    answer.facts.as_ref().is_some_and(|facts| facts.truncated)
}

fn without_negation(filter: &v1::Filter) -> v1::Filter {
    let filter = filter.clone();
    v1::Filter {
        dimension: filter.dimension,
        r#in: [filter.r#in, filter.not_in].concat(),
        prefix: filter.prefix.or(filter.not_prefix),
        suffix: filter.suffix.or(filter.not_suffix),
        contains: filter.contains.or(filter.not_contains),
        contains_any_case: filter.contains_any_case,
        ..v1::Filter::default()
    }
}

/// Returns the filters that select these names, or exclude them if `filter` is negated.
fn with_names(filter: &v1::Filter, names: BTreeSet<String>) -> Vec<v1::Filter> {
    let is_negated = without_negation(filter) != *filter;
    let blank = v1::Filter { dimension: filter.dimension.clone(), ..v1::Filter::default() };
    let names = Vec::from_iter(names);
    match (is_negated, names.is_empty()) {
        (false, false) => vec![v1::Filter { r#in: names, ..blank }],
        (true, false) => vec![v1::Filter { not_in: names, ..blank }],
        (true, true) => Vec::new(),
        // An empty list is no condition, so a contradiction stands for it.
        (false, true) => vec![
            v1::Filter { r#in: vec![OTHER.to_owned()], ..blank.clone() },
            v1::Filter { not_in: vec![OTHER.to_owned()], ..blank },
        ],
    }
}
