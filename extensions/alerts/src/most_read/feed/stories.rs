//! Stories of the feeds of a list.

use super::document::Story;
use crate::reading::pages::Headlines;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// A link with more parameters matches only a URL that has all of them.
const MAX_PARAMETERS: usize = 32;
/// Links that are compared with one URL. If more have its rarest parameter, the URL names no single story.
const MAX_CANDIDATES: usize = 32;

/// Headlines by canonical URL, with all parameters of the link.
#[derive(Debug, Default)]
pub(super) struct Stories(pub(super) BTreeMap<String, String>);

impl Stories {
    pub(super) fn add<'a>(&mut self, stories: impl Iterator<Item = &'a Story>) {
        self.0.extend(stories.map(|story| (story.link.clone(), story.headline.clone())));
    }

    /// Returns the headlines of counted URLs.
    pub(super) fn headlines(&self, urls: Vec<String>) -> Headlines {
        let index = LinkIndex::new(self);
        let mut by_url = HashMap::new();
        for url in urls {
            if let Some(headline) = self.0.get(&url).or_else(|| index.with_more_parameters(&url)) {
                let headline = headline.clone();
                by_url.insert(url, headline);
            }
        }
        Headlines { by_url, is_complete: true }
    }
}

/// Queries and headlines of the links with parameters, by path and parameter. Each link is also under the empty parameter.
struct LinkIndex<'a>(HashMap<[&'a str; 2], Vec<(&'a str, &'a String)>>);

impl<'a> LinkIndex<'a> {
    fn new(stories: &'a Stories) -> Self {
        let mut index = Self(HashMap::new());
        for (link, headline) in &stories.0 {
            if let Some((path, query)) = link.split_once('?')
                && query.split('&').count() <= MAX_PARAMETERS
            {
                for parameter in parameters(query) {
                    index.0.entry([path, parameter]).or_default().push((query, headline));
                }
            }
        }
        index
    }

    /// Finds the story whose link also has parameters that events lose, such as `?ref=rss`. Returns `None` if several stories do.
    fn with_more_parameters(&self, url: &'a str) -> Option<&'a String> {
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let kept = parameters(query);
        let lists: Option<Vec<_>> = kept.iter().map(|&parameter| self.0.get(&[path, parameter])).collect();
        let rarest = lists?.into_iter().min_by_key(|links| links.len());
        let mut only = None;
        for &(query, headline) in rarest.filter(|links| links.len() <= MAX_CANDIDATES)? {
            let has_all = kept.is_subset(&parameters(query));
            if has_all && only.replace(headline).is_some_and(|other| other != headline) {
                return None;
            }
        }
        only
    }
}

fn parameters(query: &str) -> BTreeSet<&str> {
    query.split('&').chain([""]).collect()
}

#[cfg(test)]
mod tests {
    use super::super::document::MAX_STORIES;
    use super::super::fuzz_feed;
    use super::super::tests::rss;
    use super::*;

    #[test]
    fn a_counted_url_has_the_headline_of_exactly_one_story() {
        let feed = rss(&[("/a?ref=rss", "A"), ("/s?id=1&amp;ref=rss", "One"), ("/s?id=2", "Two")]);
        let urls = ["/a", "/s?id=1", "/s?id=2", "/s", "/a?made=up", "/b"];
        let headlines = Stories(fuzz_feed(feed.as_bytes())).headlines(urls.map(str::to_owned).into());
        assert_eq!(urls.map(|url| headlines.of(url).unwrap_or_default()), ["A", "One", "Two", "", "", ""]);
    }

    #[test]
    fn a_url_is_compared_with_a_limited_number_of_links_and_parameters() {
        for (links, parameters, url, found) in [
            (MAX_STORIES, MAX_PARAMETERS, "/?p=7&x", 1),
            (MAX_CANDIDATES, 2, "/", 1),
            (MAX_CANDIDATES + 1, 2, "/", 0),
            (1, MAX_PARAMETERS + 1, "/", 0),
        ] {
            let more = "&x".repeat(parameters - 1);
            let stories = Stories((0..links).map(|at| (format!("/?p={at}{more}"), "A".to_owned())).collect());
            assert_eq!(stories.headlines(vec![url.to_owned()]).by_url.len(), found);
        }
    }
}
