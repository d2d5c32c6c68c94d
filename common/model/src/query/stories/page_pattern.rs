//! Patterns of pages in goals, like `/orders/*` or `/thanks?order=*`.
//!
//! Each sender chooses the parameters that URLs keep. So only the data can tell if a pattern may ask for one.

use super::{URL, filter_by};
use crate::data::excerpt::quoted;
use crate::data::time::EventTime;
use tidemark_proto::v1;

/// Each parameter costs a query. The last one stands for all further ones.
const MAX_PARAMETERS: usize = 8;

/// Returns the filters for a pattern. Its stars separate the start of a URL, texts within it, and its end.
pub(super) fn filters(pattern: &str) -> Vec<v1::Filter> {
    let Some((start, rest)) = pattern.split_once('*') else { return vec![filter_by(URL, [pattern])] };
    let (within, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let url = v1::Filter { dimension: URL.to_owned(), ..v1::Filter::default() };
    let mut filters = vec![v1::Filter { prefix: Some(start.to_owned()), ..url.clone() }];
    for text in within.split('*').filter(|text| !text.is_empty()) {
        filters.push(v1::Filter { contains: Some(text.to_owned()), ..url.clone() });
    }
    if !end.is_empty() {
        filters.push(v1::Filter { suffix: Some(end.to_owned()), ..url });
    }
    filters
}

/// Pattern with a query string.
#[derive(Debug)]
pub struct ParameterPattern<'a> {
    path: &'a str,
    /// As they were written, like `key=*`.
    pub parameters: Vec<&'a str>,
}

impl<'a> ParameterPattern<'a> {
    /// Returns `None` for a single page, and for a pattern without parameters.
    pub fn parse(url: &'a str) -> Option<Self> {
        let (path, query) = url.split_once('?').filter(|_| url.contains('*'))?;
        Some(Self { path, parameters: query.splitn(MAX_PARAMETERS, '&').collect() })
    }

    /// Returns a query with a row if such a page has ever kept the parameter. With a shorter range, days would not add up.
    pub fn probe(&self, site: &str, parameter: &str) -> v1::Query {
        let name = parameter.split_inclusive('=').next().unwrap_or_default();
        v1::Query {
            site: site.to_owned(),
            from: EventTime::EPOCH.to_string(),
            filters: filters(&format!("{}?*{name}*", self.path)),
            group_by: vec![URL.to_owned()],
            limit: 1,
            ..v1::Query::default()
        }
    }

    /// Returns the pattern with some of its parameters.
    pub fn with_only(&self, parameters: &[&str]) -> String {
        let separator = if parameters.is_empty() { "" } else { "?" };
        format!("{}{separator}{}", self.path, parameters.join("&"))
    }
}

/// Returns the hint for a goal that has lost parameters.
pub fn hint(counted: &str) -> String {
    format!(
        "This goal counts {}: its pages are stored without the other parameters. See --keep-params.",
        quoted(counted)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_past_the_limit_stay_with_the_last_one() {
        let url = format!("/thanks?{}z=*", "a=1&".repeat(MAX_PARAMETERS));
        let pattern = ParameterPattern::parse(&url).unwrap();
        assert_eq!(pattern.parameters.len(), MAX_PARAMETERS);
        assert_eq!(pattern.with_only(&pattern.parameters), url);
    }
}
