//! Fits the URL pattern of a goal to the stored URLs.
//!
//! A goal may name `/thanks?key=*` although its pages are stored without `key`. That pattern would match nothing, so a probe for
//! each parameter finds out if any stored page has it.

use super::{Asker, pages};
use crate::query::AnswerError;
use tidemark_model::query::stories::page_pattern::ParameterPattern;
use tidemark_proto::v1;

/// Returns a goal's pattern without the parameters that its pages lose, and the answers that tell so.
pub(super) async fn stored_pattern(
    asker: &Asker,
    site: &str,
    url: &str,
) -> Result<(String, Vec<v1::Answer>), AnswerError> {
    let Some(pattern) = ParameterPattern::parse(url) else { return Ok((url.to_owned(), Vec::new())) };
    let mut stored = Vec::new();
    let mut probes = Vec::new();
    for &parameter in &pattern.parameters {
        let probe = pages::ask(asker, &pattern.probe(site, parameter)).await?;
        if probe.rows.is_empty() {
            probes.push(probe);
        } else {
            stored.push(parameter);
        }
    }
    Ok((pattern.with_only(&stored), probes))
}
