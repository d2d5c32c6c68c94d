//! The headline in the title of a page.

use super::text::{folded, is_readable, readable};
use crate::data::web::host::registered_label;
use std::borrow::Cow;
use std::ops::Range;

/// Marks between a headline and the name of its site. They need spaces around them.
const SPACED_MARKS: [char; 14] = ['-', '–', '—', '‒', '·', '•', '»', '«', '›', '‹', ':', '/', '~', '>'];
const BARS: [char; 2] = ['|', '｜'];
/// Limit for the marks of a title that are looked at, and for the names of a site.
const MAX_CANDIDATES: usize = 16;
/// A longer part of a title is not compared with a host.
const MAX_HOST_NAME_BYTES: usize = 100;
const MAX_NAME_WORDS: usize = 6;
/// Words of articles about error pages, whose headlines may have capitals like a name.
const ADVICE: [&str; 6] = ["explained", "fix", "fixes", "how", "what", "why"];

/// Titles of the error pages of common systems, folded.
const NOT_FOUND: [&str; 12] = [
    "404error",
    "404notfound",
    "404pagenotfound",
    "404thispagecouldnotbefound",
    "error404",
    "error404pagenotfound",
    "pagenotfound",
    "pagenotfound404",
    "pagenontrouvée",
    "páginanoencontrada",
    "seitenichtgefunden",
    "seitewurdenichtgefunden",
];

/// Names under which a site signs its titles.
#[derive(Debug)]
pub struct SiteNames<'a> {
    host: &'a str,
    /// Folded names from markup.
    declared: Vec<String>,
    is_home: bool,
}

impl<'a> SiteNames<'a> {
    /// Creates the names for a page of a site.
    pub fn new(site: &'a str, url: &str) -> Self {
        Self { is_home: is_home(url), ..Self::from_host(site) }
    }

    pub(crate) fn from_host(site: &'a str) -> Self {
        Self { host: site.strip_prefix("www.").unwrap_or(site), declared: Vec::new(), is_home: false }
    }

    /// Adds a name that markup declares.
    pub fn add(&mut self, name: &str) {
        if self.declared.len() < MAX_CANDIDATES {
            self.declared.push(key(name));
            // Some sites add their motto.
            self.declared.extend(marks(name).first().map(|mark| key(&name[..mark.start])));
        }
    }

    /// Adds the last part of a page's title, unless the title has a known name.
    pub fn add_from_title(&mut self, title: &str) {
        if self.remove_from(title) == title {
            self.add(marks(title).last().map_or(title, |mark| &title[mark.end..]));
        }
    }

    /// Returns true if a text is one of the names.
    pub fn contains(&self, text: &str) -> bool {
        let text = key(text);
        !text.is_empty() && (self.declared.contains(&text) || self.host_keys().any(|name| name == text))
    }

    /// Returns the keys of the host and of its registered label.
    pub(crate) fn host_keys(&self) -> impl Iterator<Item = String> {
        [self.host].into_iter().chain(registered_label(self.host)).map(key).filter(|name| !name.is_empty())
    }

    /// Returns true for `Harbour News` on `harbour.example`.
    pub fn resembles(&self, text: &str) -> bool {
        let words: Vec<&str> = text.split_whitespace().collect();
        (words.len() <= 3 || self.contains(words[0]))
            && words.iter().all(|word| word.starts_with(char::is_uppercase))
            && words.iter().any(|word| self.contains(word))
    }

    /// Returns true if a title is that of an error page. Beside its words, it may have only the name of the site.
    pub fn says_not_found(&self, title: &str) -> bool {
        // Matomo's manual has sites send this form.
        if title.starts_with("404/URL") {
            return true;
        }
        let title = if is_readable(title) { Cow::Borrowed(title) } else { Cow::Owned(readable(title)) };
        let headline = self.remove_from(&title);
        // Without markup, a name that is unlike the host can only be told by its shape.
        let is_name_unknown = self.declared.is_empty() && headline == title;
        is_not_found(&title)
            || signed_titles(&title).into_iter().any(|(headline, name)| {
                is_not_found(headline)
                    && (self.contains(name)
                        || self.resembles(name)
                        || (is_name_unknown && !names_status(headline) && may_be_name(name)))
            })
    }

    /// Returns `Ann Lee` for `Ann Lee, Harbour News`.
    pub fn remove_from_byline<'t>(&self, byline: &'t str) -> &'t str {
        signed_byline(byline).filter(|(_, name)| self.contains(name)).map_or(byline, |(names, _)| names)
    }

    /// Returns a title without the site's name, and without a motto after that name.
    pub fn remove_from<'t>(&self, title: &'t str) -> &'t str {
        let marks = marks(title);
        if let Some((headline, _)) = names_after(title, &marks).find(|(_, name)| self.contains(name)) {
            return headline;
        }
        // A colon is common within headlines, so the host is not enough.
        if let Some((name, headline)) = title.split_once(": ")
            && !self.is_home
            && self.declared.contains(&key(name))
        {
            return headline;
        }
        // On the home page, a motto would be all that is left.
        let opening = names_before(title, &marks).find(|(_, name)| !self.is_home && self.contains(name));
        opening.map_or(title, |(headline, _)| headline)
    }
}

/// Text, and the part beside it that may be the name of a site.
type Signed<'a> = (&'a str, &'a str);

fn names_after<'a>(title: &'a str, marks: &[Range<usize>]) -> impl Iterator<Item = Signed<'a>> {
    marks.iter().enumerate().flat_map(move |(at, mark)| {
        let ends = marks.get(at + 1).map(|next| next.start).into_iter().chain([title.len()]);
        ends.map(move |end| (title[..mark.start].trim_end(), &title[mark.end..end]))
    })
}

fn names_before<'a>(title: &'a str, marks: &[Range<usize>]) -> impl Iterator<Item = Signed<'a>> {
    marks.iter().rev().map(move |mark| (title[mark.end..].trim_start(), &title[..mark.start]))
}

/// Returns each way to read a title as a headline and the name of a host.
pub(crate) fn signed_titles(title: &str) -> Vec<Signed<'_>> {
    let marks = marks(title);
    let readings = names_after(title, &marks).chain(names_before(title, &marks));
    readings.filter(|(_, name)| name.len() <= MAX_HOST_NAME_BYTES).collect()
}

/// Divides a byline into its authors and the part that may be the name of a site.
pub(crate) fn signed_byline(byline: &str) -> Option<Signed<'_>> {
    let (names, last) = byline.rsplit_once([',', '|'])?;
    names.trim().contains(' ').then_some((names.trim_end(), last))
}

/// Returns the form in which names of sites are compared.
pub(crate) fn key(name: &str) -> String {
    let name = folded(name.trim_start().trim_start_matches("www."));
    name.strip_prefix("the").map(str::to_owned).unwrap_or(name)
}

/// Returns the places of the marks between the parts of a title.
fn marks(title: &str) -> Vec<Range<usize>> {
    let mut marks = Vec::new();
    let mut start = 0;
    for word in title.split(' ') {
        if !word.is_empty() && word.trim_start_matches(SPACED_MARKS).is_empty() {
            marks.push(start..start + word.len());
        }
        marks.extend(word.match_indices(BARS).map(|(at, bar)| start + at..start + at + bar.len()));
        start += word.len() + 1;
    }
    marks.dedup_by(|next, mark| {
        let is_adjacent = mark.end == next.start;
        if is_adjacent {
            mark.end = next.end;
        }
        is_adjacent
    });
    marks.retain(|mark| mark.start > 0 && mark.end < title.len());
    marks.truncate(MAX_CANDIDATES);
    marks
}

/// Returns the beginning of a title that repeats the page's heading, if more follows after a mark.
pub fn as_heading<'a>(title: &'a str, heading: &str) -> Option<&'a str> {
    let heading = folded(heading);
    marks(title).iter().map(|mark| title[..mark.start].trim_end()).find(|start| folded(start) == heading)
}

/// Returns the end of a title that repeats the page's heading after a mark.
pub fn as_last_heading<'a>(title: &'a str, heading: &str) -> Option<&'a str> {
    let heading = folded(heading);
    marks(title).iter().map(|mark| title[mark.end..].trim_start()).find(|end| folded(end) == heading)
}

/// Returns true for `The Harbour Gazette` and `taz`, and false for the rest of a headline, like `how to fix it`.
fn may_be_name(text: &str) -> bool {
    let words: Vec<&str> = text.split_whitespace().collect();
    let lower_case = words.iter().filter(|word| word.starts_with(char::is_lowercase)).count();
    (1..=MAX_NAME_WORDS).contains(&words.len())
        && (words.len() == 1 || 2 * lower_case <= words.len())
        && !text.contains('?')
        && !words.iter().any(|word| ADVICE.contains(&folded(word).as_str()))
}

/// Returns true for `Error 404`, which also begins the titles of guides and T-shirts.
fn names_status(headline: &str) -> bool {
    headline.contains("404") && !folded(headline).contains("page")
}

fn is_not_found(headline: &str) -> bool {
    headline.len() < 40 && NOT_FOUND.contains(&folded(headline).as_str())
}

/// Returns the path of an address, without its last slash.
pub fn path(address: &str) -> &str {
    let address = address.split(['?', '#']).next().unwrap_or(address);
    let path =
        address.split_once("//").map_or(address, |(_, rest)| rest.trim_start_matches(|letter| letter != '/'));
    path.trim_end_matches('/')
}

/// Returns true for the address of a home page. The address must have only the parameters that name its page.
pub fn is_home(url: &str) -> bool {
    path(url).is_empty() && !url.contains('?')
}
