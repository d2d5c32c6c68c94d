//! Queries as URL parameters.
//!
//! The names are those of the JSON body. Lists are separated by commas, or the parameter is repeated:
//! `site=example.com&measures=views,visitors&groupBy=url&from=-1h&limit=10`.
//!
//! Each filter is a parameter named `filter`. An event must match all of them:
//!
//! | form | matches |
//! | --- | --- |
//! | `filter=device=mobile,tablet` | one of these values (`in`) |
//! | `filter=title="Berlin, Germany"` | a value with a comma |
//! | `filter=device!=mobile,tablet` | all other values (`notIn`) |
//! | `filter=url^=/news/` | values with this prefix (`prefix`) |
//! | `filter=url$=.html` | values with this end (`suffix`) |
//! | `filter=url*=sport` | values that contain this text (`contains`) |
//! | `filter=url!^=/news/`, `!$=`, `!*=` | all other values (`notPrefix`, `notSuffix`, `notContains`) |
//! | `filter=campaign=` | a missing value |
//!
//! A comma separates values only in the first two forms.

use axum::extract::Query;
use axum::http::Uri;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::query::condition::parse_query_filter;
use tidemark_model::query::split_measures;
use tidemark_proto::v1;
use tidemark_server::http_error::ApiError;

/// Parameters of a request, in their order.
pub struct Pairs(Vec<(String, String)>);

impl Pairs {
    /// Reads the parameters of a URL.
    ///
    /// # Errors
    /// If they are malformed.
    pub fn of(uri: &Uri) -> Result<Self, ApiError> {
        let pairs = Query::<Vec<(String, String)>>::try_from_uri(uri);
        pairs.map(|Query(pairs)| Self(pairs)).map_err(|error| ApiError::invalid(error.body_text()))
    }
}

impl IntoIterator for Pairs {
    type Item = (String, String);
    type IntoIter = std::vec::IntoIter<(String, String)>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

pub(crate) fn parse_query(pairs: impl IntoIterator<Item = (String, String)>) -> Result<v1::Query, ApiError> {
    let mut query = v1::Query::default();
    let mut limit = String::new();
    let mut limit_per_site = String::new();
    for (name, value) in pairs {
        match name.as_str() {
            "site" => set_once(&mut query.site, name, value)?,
            "from" => set_once(&mut query.from, name, value)?,
            "to" => set_once(&mut query.to, name, value)?,
            "granularity" => set_once(&mut query.granularity, name, value)?,
            "orderBy" | "order_by" => set_once(&mut query.order_by, name, value)?,
            "versus" => set_once(&mut query.versus, name, value)?,
            "timezone" => set_once(&mut query.timezone, name, value)?,
            "weekStart" | "week_start" => set_once(&mut query.week_start, name, value)?,
            "uncorrected" => query.uncorrected = parse_flag(&name, &value)?,
            "fill" => query.fill = Some(parse_flag(&name, &value)?),
            "limit" => set_once(&mut limit, name, value)?,
            "limitPerSite" | "limit_per_site" => set_once(&mut limit_per_site, name, value)?,
            "measures" => query.measures.extend(split_measures(&value).map(str::to_owned)),
            "groupBy" | "group_by" => query.group_by.extend(list(&value)),
            "filter" => query.filters.push(filter(&value)?),
            _ => {
                let parameter_names = "site, from, to, granularity, measures, groupBy, filter, orderBy, limit, limitPerSite, versus, \
                             timezone, weekStart, fill and uncorrected";
                return Err(ApiError::invalid_field(
                    name,
                    format!("is not a parameter: give {parameter_names}"),
                ));
            }
        }
    }
    if !limit.is_empty() {
        query.limit = parse_limit(&limit)?;
    }
    if !limit_per_site.is_empty() {
        query.limit_per_site = parse_count("limitPerSite", &limit_per_site)?;
    }
    Ok(query)
}

/// Parses a limit; 0 means the default, as in JSON. The largest one depends on the route.
pub(super) fn parse_limit(text: &str) -> Result<u32, ApiError> {
    parse_count("limit", text)
}

fn parse_count(field: &str, text: &str) -> Result<u32, ApiError> {
    text.parse().map_err(|_| {
        ApiError::invalid_field(field, format!("{} is not a whole number from 1 to 10000", quoted(text)))
    })
}

pub(super) fn parse_flag(name: &str, text: &str) -> Result<bool, ApiError> {
    let invalid = |_| ApiError::invalid_field(name, format!("{} is neither true nor false", quoted(text)));
    text.parse().map_err(invalid)
}

/// Sets a field that can be given only once.
///
/// # Errors
/// If it has a value already.
pub fn set_once(field: &mut String, name: String, value: String) -> Result<(), ApiError> {
    if !field.is_empty() {
        return Err(ApiError::invalid_field(name, "is given twice: give it once"));
    }
    *field = value;
    Ok(())
}

fn list(value: &str) -> impl Iterator<Item = String> {
    value.split(',').filter(|part| !part.is_empty()).map(str::to_owned)
}

pub(super) fn filter(text: &str) -> Result<v1::Filter, ApiError> {
    parse_query_filter(text).map_err(|error| ApiError::invalid_field("filter", error))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query_of(parameters: &str) -> Result<v1::Query, ApiError> {
        parse_query(Pairs::of(&format!("/v1/query?{parameters}").parse().unwrap())?)
    }

    fn list_of(values: &[&str]) -> Vec<String> {
        values.iter().map(|&value| value.to_owned()).collect()
    }

    #[test]
    fn every_field_of_the_body_is_a_parameter() {
        let query = query_of(
            "site=s.de&from=-1h&to=now&granularity=5m&measures=views,visitors&measures=load_ms.p95&groupBy=url,device\
             &orderBy=views&limit=10&versus=7d&timezone=Asia/Tokyo&weekStart=sunday&fill=true&uncorrected=true&limitPerSite=2",
        );
        let expected = v1::Query {
            site: "s.de".into(),
            from: "-1h".into(),
            to: "now".into(),
            granularity: "5m".into(),
            measures: list_of(&["views", "visitors", "load_ms.p95"]),
            group_by: list_of(&["url", "device"]),
            filters: Vec::new(),
            order_by: "views".into(),
            limit: 10,
            versus: "7d".into(),
            timezone: "Asia/Tokyo".into(),
            week_start: "sunday".into(),
            fill: Some(true),
            uncorrected: true,
            limit_per_site: 2,
        };
        assert_eq!(query.unwrap(), expected);
    }

    #[test]
    fn filters_have_three_forms_and_may_be_escaped() {
        let query = query_of(
            "filter=device=mobile,tablet&filter=country!=DE&filter=url%5E%3D%2Fa%3Db%2Cc&filter=campaign=",
        );
        let filters = query.unwrap().filters;
        assert_eq!(
            (filters[0].dimension.as_str(), &filters[0].r#in),
            ("device", &list_of(&["mobile", "tablet"]))
        );
        assert_eq!((filters[1].dimension.as_str(), &filters[1].not_in), ("country", &list_of(&["DE"])));
        assert_eq!((filters[2].dimension.as_str(), filters[2].prefix.as_deref()), ("url", Some("/a=b,c")));
        assert_eq!(filters[3].r#in, list_of(&[""]));
        let with_comma = query_of("filter=title=%22Berlin,%20Germany%22").unwrap();
        assert_eq!(with_comma.filters[0].r#in, list_of(&["Berlin, Germany"]));
    }

    #[test]
    fn errors_name_the_invalid_parameter() {
        for (query, field, hint) in [
            ("sites=s.de", "sites", "site, from"),
            ("limit=many", "limit", "whole number"),
            ("limit=-1", "limit", "from 1"),
            ("fill=yes", "fill", "true"),
            ("site=a&site=b", "site", "twice"),
            ("filter=device", "filter", "dimension!=value"),
        ] {
            let error = query_of(query).expect_err(query);
            assert_eq!(error.field.as_deref(), Some(field));
            assert!(error.message.contains(hint), "{}", error.message);
        }
    }
}
