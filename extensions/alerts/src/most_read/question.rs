//! Question of a list of most read pages.
//!
//! Invariant: the spelling of a question never changes, because the hashes of tokens cover it. A new parameter is left out if it has its
//! default.

use crate::reading::pages;
use std::ops::RangeInclusive;
use std::time::Duration;
use tidemark_coordinator::{ApiError, set_once};
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::time::parse_offset;
use tidemark_model::data::web::canonical;
use tidemark_model::query::condition::parse_query_filter;
use tidemark_proto::v1;
use url::Url;
use url::form_urlencoded::Serializer;

pub(super) const PATH: &str = "/v1/most-read";
const MAX_FEEDS: usize = 8;
const MAX_FILTERS: usize = 8;
const MAX_FILTER_BYTES: usize = 500;
const WINDOWS: RangeInclusive<Duration> = Duration::from_secs(300)..=Duration::from_secs(7 * 86_400);

/// Pages that a list may have, and the numbers that it shows.
#[derive(Clone, Debug, PartialEq)]
pub struct MostReadQuestion {
    pub(super) site: String,
    pub(super) window: Duration,
    pub(super) limit: u32,
    /// Distinct readers that a page and its headline need.
    pub(super) minimum: u32,
    /// Conditions, each with its text.
    pub(super) filters: Vec<(String, v1::Filter)>,
    pub(super) shows_numbers: bool,
    /// Feeds with the only stories and headlines that the list may have. Without any, events have the headlines.
    pub(super) feeds: Vec<Url>,
}

impl MostReadQuestion {
    /// Parses the parameters `site`, `since`, `top`, `minimum`, `where`, `feed` and `numbers`.
    ///
    /// # Errors
    /// Names the parameter to correct.
    pub fn parse(pairs: impl IntoIterator<Item = (String, String)>) -> Result<Self, ApiError> {
        let [mut site, mut since, mut top, mut minimum, mut numbers] = [const { String::new() }; 5];
        let mut filters = Vec::new();
        let mut feeds = Vec::new();
        for (name, value) in pairs {
            match name.as_str() {
                "site" => set_once(&mut site, name, value)?,
                "since" => set_once(&mut since, name, value)?,
                "top" => set_once(&mut top, name, value)?,
                "minimum" => set_once(&mut minimum, name, value)?,
                "numbers" => set_once(&mut numbers, name, value)?,
                "feed" if feeds.len() == MAX_FEEDS => {
                    return Err(ApiError::invalid_field(
                        name,
                        format!("is too much: give up to {MAX_FEEDS}"),
                    ));
                }
                "feed" => feeds.push(feed_address(&value)?),
                "where" if filters.len() >= MAX_FILTERS || value.len() > MAX_FILTER_BYTES => {
                    let message =
                        format!("is too much: give up to {MAX_FILTERS} of {MAX_FILTER_BYTES} bytes");
                    return Err(ApiError::invalid_field(name, message));
                }
                "where" => {
                    let filter = parse_query_filter(&value);
                    filters.push((value, filter.map_err(|error| ApiError::invalid_field(name, error))?));
                }
                _ => {
                    let message =
                        "is not a parameter: a list has site, since, top, minimum, where, feed and numbers";
                    return Err(ApiError::invalid_field(name, message));
                }
            }
        }
        let site = canonical::site_spelling(&site).ok().filter(|site| pages::link(site, "/").is_some());
        let site =
            site.ok_or_else(|| ApiError::invalid_field("site", "is no host: give one like example.com"))?;
        let window = parse_offset(if since.is_empty() { "1h" } else { &since }).ok();
        let window = window.filter(|window| WINDOWS.contains(window));
        Ok(Self {
            site: site.into_owned(),
            window: window.ok_or_else(|| ApiError::invalid_field("since", "is no length from 5m to 7d"))?,
            limit: count("top", &top, 10, 1..=50)?,
            minimum: count("minimum", &minimum, 10, 2..=1_000_000)?,
            filters,
            feeds,
            shows_numbers: match numbers.as_str() {
                "" | "false" => false,
                "true" => true,
                _ => return Err(ApiError::invalid_field("numbers", "is neither true nor false")),
            },
        })
    }

    /// Returns the question as a query string, which its token is valid for.
    pub fn parameters(&self) -> String {
        let seconds = self.window.as_secs();
        let since =
            if seconds.is_multiple_of(60) { format!("{}m", seconds / 60) } else { format!("{seconds}s") };
        let mut parameters = Serializer::new(String::new());
        parameters.append_pair("site", &self.site).append_pair("since", &since);
        parameters
            .append_pair("top", &self.limit.to_string())
            .append_pair("minimum", &self.minimum.to_string());
        for (text, _) in &self.filters {
            parameters.append_pair("where", text);
        }
        if self.shows_numbers {
            parameters.append_pair("numbers", "true");
        }
        for feed in &self.feeds {
            parameters.append_pair("feed", feed.as_str());
        }
        parameters.finish()
    }

    /// Returns the address of the list at a coordinator, whose URL has no slash at the end.
    pub fn address(&self, coordinator: &str, token: &str) -> String {
        format!("{coordinator}{PATH}?{}&token={token}", self.parameters())
    }
}

pub(super) fn feed_address(text: &str) -> Result<Url, ApiError> {
    // The address of a list is public.
    let url = Url::parse(text).ok().filter(|url| url.username().is_empty() && url.password().is_none());
    url.filter(|url| matches!(url.scheme(), "http" | "https")).ok_or_else(|| {
        ApiError::invalid_field("feed", "is no public address: give one like https://example.com/feed.xml")
    })
}

fn count(field: &str, text: &str, default: u32, range: RangeInclusive<u32>) -> Result<u32, ApiError> {
    if text.is_empty() {
        return Ok(default);
    }
    text.parse().ok().filter(|count| range.contains(count)).ok_or_else(|| {
        let message =
            format!("{} is not a whole number from {} to {}", quoted(text), range.start(), range.end());
        ApiError::invalid_field(field, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(query: &str) -> Result<MostReadQuestion, ApiError> {
        MostReadQuestion::parse(url::form_urlencoded::parse(query.as_bytes()).into_owned())
    }

    #[test]
    fn a_question_has_the_one_spelling_that_stored_tokens_cover() {
        let spelling = |query| parsed(query).unwrap().parameters();
        assert_eq!(spelling("site=Example.com"), "site=example.com&since=60m&top=10&minimum=10");
        let full = "site=a.de&since=1440m&top=5&minimum=3&where=url%5E%3D%2Fnews%2F&numbers=true";
        assert_eq!(spelling("numbers=true&where=url^=/news/&minimum=03&top=5&since=1d&site=a.de"), full);
        assert_eq!(spelling(full), full);
    }

    #[test]
    fn an_error_names_the_parameter() {
        for (query, field) in [
            ("", "site"),
            ("site=*", "site"),
            ("site=a.de&site=b.de", "site"),
            ("site=a.de&since=8d", "since"),
            ("site=a.de&top=51", "top"),
            ("site=a.de&minimum=1", "minimum"),
            ("site=a.de&where=sport", "where"),
            ("site=a.de&numbers=1", "numbers"),
            ("site=a.de&feed=feed.xml", "feed"),
            ("site=a.de&feed=https://ann:secret@a.example/", "feed"),
            (&"feed=https://a.example/&".repeat(MAX_FEEDS + 1), "feed"),
            ("site=a.de&_=123", "_"),
        ] {
            assert_eq!(parsed(query).expect_err(query).field.as_deref(), Some(field));
        }
    }
}
