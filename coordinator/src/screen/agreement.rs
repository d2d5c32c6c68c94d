//! Loads the values on which the views of a site's pages agree.

use super::{Asker, Loaded, is_lasting};
use crate::admission::run_in_place;
use crate::query::AnswerError;
use futures::future::try_join_all;
use std::sync::Arc;
use tidemark_model::pages::{Days, Fact, FactSource};
use tidemark_model::query::stories::agreement::{Agreement, StatedValues};
use tidemark_proto::v1::{self, Cause};

/// `None` if views may be missing.
type Period = Option<Arc<StatedValues>>;

/// Returns `None` if the pages are too many, or if some stored views were not read. The caller must then apply the rule to each page.
pub(super) async fn load(
    asker: &Asker,
    source: &FactSource,
    fact: Fact,
) -> Result<Option<Agreement>, AnswerError> {
    let oldest_first = Days::ALL.into_iter().rev().filter(|&days| !source.range(days).is_empty());
    let loading = Vec::from_iter(oldest_first.map(|days| shared_period(asker, source, fact, days)));
    let periods: Option<Vec<_>> = try_join_all(loading).await?.into_iter().collect();
    Ok(periods.map(|periods| Agreement { fact, periods }))
}

async fn shared_period(
    asker: &Asker,
    source: &FactSource,
    fact: Fact,
    days: Days,
) -> Result<Period, AnswerError> {
    let range = source.range(days);
    let query = source.pages_query(&range, Some(fact));
    let name = format!("stated values of {}", fact.name());
    let load = read_period(asker, &query, fact);
    Ok(Arc::unwrap_or_clone(asker.shared(name, &query.site, range.start, range.end, load).await?))
}

async fn read_period(asker: &Asker, query: &v1::Query, fact: Fact) -> Result<Loaded<Period>, AnswerError> {
    match read_values(asker, query, fact).await {
        Err(error) if error.is_too_large() => Ok(Loaded { value: None, bytes: 0, is_lasting: true }),
        result => result,
    }
}

async fn read_values(asker: &Asker, query: &v1::Query, fact: Fact) -> Result<Loaded<Period>, AnswerError> {
    let rows = asker.packed_uncached(query, Vec::new()).await?;
    let facts = &rows.value.facts;
    let is_lasting = is_lasting(facts);
    // The rule is about the views that are still stored.
    if !is_lasting || facts.missing.iter().any(|missing| missing.cause() != Cause::NotKept) {
        return Ok(Loaded { value: None, bytes: 0, is_lasting });
    }
    let scratch = asker.job().lease(rows.value.regrouped_bytes())?;
    let values =
        run_in_place(scratch.bytes(), || StatedValues::new(rows.value.page_rows(asker.calendars()), fact));
    drop(scratch);
    let bytes = values.bytes();
    // The cache may refuse the values.
    asker.reserve(bytes)?;
    Ok(Loaded { value: Some(Arc::new(values)), bytes, is_lasting })
}
