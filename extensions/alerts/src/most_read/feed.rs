//! Stories that a site publishes in its feeds: RSS, Atom, or a news sitemap.
//!
//! Owns: fetching and parsing feeds within limits, and matching their links with counted URLs.
//! Does not own: the order of the stories (`ranking`).
//!
//! Senders of events cannot write to a feed, and cannot choose an address to fetch: the token of a list covers its feeds.

use super::cache::RankingError;
use crate::delivery::client;
use crate::delivery::message::printable;
use crate::reading::pages::{self, Headlines};
use encoding_rs::{Encoding, UTF_8};
use futures::future::try_join_all;
use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use reqwest::header::{LOCATION, USER_AGENT};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use tidemark_model::data::canonical::{self, KeepParams};
use tidemark_server::work;
use url::Url;

const MAX_BYTES: usize = 8 << 20;
/// Stories of one feed, as in a news sitemap. Feeds begin with the newest, and the rest is ignored.
const MAX_STORIES: usize = 1_000;
const MAX_DEPTH: usize = 256;
/// A link with more parameters matches only a URL that has all of them.
const MAX_PARAMETERS: usize = 32;
/// Links that are compared with one URL. If more have its rarest parameter, the URL names no single story.
const MAX_CANDIDATES: usize = 32;
/// The word `bot` keeps the request out of the views that are counted from access logs.
const AGENT: &str = concat!("tidemark-feed-bot/", env!("CARGO_PKG_VERSION"));

/// Headlines by canonical URL, with all parameters of the link.
#[derive(Debug, Default)]
pub(super) struct Stories(BTreeMap<String, String>);

impl Stories {
    /// Returns the stories of all feeds; `None` for a list without feeds.
    pub(super) async fn fetch(site: &str, feeds: &[Url]) -> Result<Option<Self>, RankingError> {
        if feeds.is_empty() {
            return Ok(None);
        }
        let all = try_join_all(feeds.iter().map(|feed| Self::fetch_one(site.to_owned(), feed))).await?;
        Ok(Some(Self(all.into_iter().flat_map(|stories| stories.0).collect())))
    }

    async fn fetch_one(site: String, feed: &Url) -> Result<Self, RankingError> {
        let failed = |reason| RankingError::Feed { address: feed.to_string(), reason };
        let body = download(feed).await.map_err(failed)?;
        work::run(move || Self::parse(&site, &body)).await.map_err(failed)
    }

    fn parse(site: &str, body: &[u8]) -> Result<Self, String> {
        let entries = entries(&decode(body)).map_err(|error| format!("it is not valid XML: {error}"))?;
        let keep = KeepParams::all();
        let mut stories = Self::default();
        for Entry { link, title, is_html } in entries {
            // Content systems escape headlines as HTML, and then again as XML.
            let title = unescaped(&if is_html { without_tags(&title) } else { title });
            let title = title.split_whitespace().collect::<Vec<_>>().join(" ");
            if let Ok(page) = canonical::url(site, link.trim(), &keep)
                && pages::link(site, &page.url).is_some()
                && !title.is_empty()
            {
                stories.0.entry(page.url.into_owned()).or_insert_with(|| printable("title", &title));
            }
        }
        if stories.0.is_empty() {
            return Err(format!(
                "it has no headline with a link to {site}: give RSS, Atom or a news sitemap"
            ));
        }
        Ok(stories)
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

/// Parses a feed of `a.example`, and returns its links with their headlines. Also looks up each link without its last parameter.
#[cfg(any(test, feature = "fuzzing"))]
pub fn fuzz_feed(body: &[u8]) -> BTreeMap<String, String> {
    let stories = Stories::parse("a.example", body).unwrap_or_default();
    let shorter = stories.0.keys().filter_map(|link| Some(link.rsplit_once(['?', '&'])?.0.to_owned()));
    stories.headlines(shorter.collect());
    assert!(stories.0.len() <= MAX_STORIES);
    stories.0
}

async fn download(feed: &Url) -> Result<Vec<u8>, String> {
    let request = work::run(client).await?.get(feed.clone()).header(USER_AGENT, AGENT);
    let mut response = request.send().await.map_err(|error| innermost_cause(&error))?;
    if !response.status().is_success() {
        return Err(match response.headers().get(LOCATION) {
            Some(target) => format!("it redirects to {target:?}: make the list with that address"),
            None => format!("its status is {}", response.status()),
        });
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| innermost_cause(&error))? {
        if body.len() + chunk.len() > MAX_BYTES {
            return Err(format!("it has more than {} MiB", MAX_BYTES >> 20));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

fn innermost_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), innermost_cause)
}

/// Decodes XML by its byte order mark, or else by its declaration.
fn decode(body: &[u8]) -> Cow<'_, str> {
    let declared = match Reader::from_reader(body.trim_ascii_start()).read_event() {
        Ok(Event::Decl(declaration)) => {
            declaration.encoding().and_then(|label| Encoding::for_label(&label.ok()?))
        }
        _ => None,
    };
    // A declaration that can be read as ASCII is not in UTF-16, whatever it says.
    declared.map_or(UTF_8, Encoding::output_encoding).decode(body).0
}

#[derive(Default)]
struct Entry {
    link: String,
    title: String,
    /// True if Atom says that the title has markup.
    is_html: bool,
}

/// Meaning of an open element.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Element {
    Outside,
    Entry,
    /// `<news:news>` of a sitemap.
    News,
    Link,
    Title,
    /// Any other part of an entry. Images and sources have titles and links of their own.
    Ignored,
}

impl Element {
    fn child(self, tag: &BytesStart<'_>) -> Self {
        match (self, tag.name().as_ref(), tag.local_name().as_ref()) {
            (Self::Outside, b"item" | b"entry" | b"url", _) => Self::Entry,
            (Self::Outside, ..) => Self::Outside,
            (Self::Entry, _, b"news") => Self::News,
            (Self::Entry, b"link" | b"loc", _) => Self::Link,
            (Self::Entry, b"title", _) | (Self::News, _, b"title") | (Self::Title, ..) => Self::Title,
            _ => Self::Ignored,
        }
    }
}

fn entries(xml: &str) -> Result<Vec<Entry>, Box<dyn std::error::Error>> {
    let mut reader = Reader::from_str(xml);
    reader.config_mut().expand_empty_elements = true;
    reader.config_mut().allow_dangling_amp = true;
    let mut entries = Vec::new();
    let mut entry = Entry::default();
    let mut open: Vec<Element> = Vec::new();
    while entries.len() < MAX_STORIES {
        let text = match reader.read_event()? {
            Event::Start(_) if open.len() == MAX_DEPTH => {
                return Err(format!("it has more than {MAX_DEPTH} levels").into());
            }
            Event::Start(tag) => {
                let element = open.last().unwrap_or(&Element::Outside).child(&tag);
                open.push(element);
                entry.is_html |= element == Element::Title
                    && tag.try_get_attribute("type")?.is_some_and(|kind| *kind.value == *b"html");
                if element != Element::Link || !entry.link.is_empty() {
                    continue;
                }
                atom_link(&tag).unwrap_or_default().into()
            }
            Event::End(_) => {
                if open.pop() == Some(Element::Entry) {
                    entries.extend(Some(std::mem::take(&mut entry)).filter(|entry| !entry.link.is_empty()));
                }
                continue;
            }
            Event::Text(text) => text.decode()?,
            Event::CData(text) => text.decode()?,
            // Entities of a DTD stay as they are written, so they cannot expand.
            Event::GeneralRef(name) => unescaped(&format!("&{};", name.decode()?)).into(),
            Event::Eof if open.is_empty() => break,
            Event::Eof => return Err("its end is missing".into()),
            _ => continue,
        };
        match open.last() {
            Some(Element::Link) => entry.link += text.trim(),
            Some(Element::Title) => entry.title += &text,
            _ => {}
        }
    }
    Ok(entries)
}

/// Returns the address of a `<link>` of Atom, if it leads to the story itself.
fn atom_link(tag: &BytesStart<'_>) -> Option<String> {
    let is_story = tag.try_get_attribute("rel").ok()?.is_none_or(|rel| *rel.value == *b"alternate");
    let href = tag.try_get_attribute("href").ok()?.filter(|_| is_story)?;
    Some(unescaped(&String::from_utf8_lossy(&href.value)))
}

/// Decodes entities by the rules for attributes, which leave the `&copy=1` of a link alone.
fn unescaped(text: &str) -> String {
    htmlize::unescape_attribute(text).into_owned()
}

fn without_tags(html: &str) -> String {
    let pieces = html.split_inclusive('>');
    pieces
        .map(|piece| piece.rsplit_once('<').filter(|_| piece.ends_with('>')).map_or(piece, |(text, _)| text))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rss(items: &[(&str, &str)]) -> String {
        let items: Vec<_> = items
            .iter()
            .map(|(link, title)| format!("<item><title>{title}</title><link>{link}</link></item>"))
            .collect();
        format!(
            "<rss><channel><title>News</title><image><url>/a.png</url></image>{}</channel></rss>",
            items.concat()
        )
    }

    #[test]
    fn all_formats_and_encodings_have_the_same_story() {
        let plain = rss(&[
            ("https://www.a.example/tür?utm_source=rss#top", "Tür &amp; Tor"),
            ("https://b.example/b", "B"),
        ]);
        let latin = format!("\n<?xml version='1.0' encoding='ISO-8859-1'?>{plain}");
        let atom = r#"<feed><entry><link rel="edit" href="/edit"/><link href="https://a.example/tür"/>
            <title type="html">&lt;em>Tür&lt;/em> &amp;amp; Tor</title><source><title>Agency</title></source></entry></feed>"#;
        let sitemap = "<urlset><url><loc>https://a.example/tür</loc><n:news><n:title>Tür & Tor</n:title></n:news>
            <image:image><image:loc>/a.png</image:loc><image:title>Photo</image:title></image:image></url></urlset>";
        let bodies: [Vec<u8>; 8] = [
            plain.clone().into(),
            format!("\u{feff}{plain}").into(),
            format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            latin.chars().map(|letter| letter as u8).collect(),
            rss(&[("\r\n /t%C3%BCr\r\n", "<![CDATA[ T&#252;r\r\n&#038;&nbsp;Tor]]>")]).into(),
            rss(&[("/tür", "<![CDATA[T&uuml;r & Tor]]>")]).into(),
            atom.into(),
            sitemap.into(),
        ];
        for body in bodies {
            let stories = Stories::parse("a.example", &body).unwrap();
            assert_eq!(stories.0, [("/t%C3%BCr".to_owned(), "Tür & Tor".to_owned())].into());
        }
    }

    #[test]
    fn a_cut_feed_and_a_page_of_html_are_errors() {
        let feed = rss(&[("/a", "A")]);
        for body in [
            "",
            "<html><title>Not found</title></html>",
            feed.trim_end_matches("</rss>"),
            &"<a>".repeat(100_000),
        ] {
            assert!(Stories::parse("a.example", body.as_bytes()).is_err());
        }
    }

    #[test]
    fn a_counted_url_has_the_headline_of_exactly_one_story() {
        let feed = rss(&[("/a?ref=rss", "A"), ("/s?id=1&amp;ref=rss", "One"), ("/s?id=2", "Two")]);
        let urls = ["/a", "/s?id=1", "/s?id=2", "/s", "/a?made=up", "/b"];
        let headlines =
            Stories::parse("a.example", feed.as_bytes()).unwrap().headlines(urls.map(str::to_owned).into());
        assert_eq!(urls.map(|url| headlines.of(url).unwrap_or_default()), ["A", "One", "Two", "", "", ""]);
    }

    #[tokio::test]
    async fn a_feed_is_bounded() {
        assert_eq!(entries(&rss(&vec![("/a", "A"); MAX_STORIES + 1])).unwrap().len(), MAX_STORIES);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let feed = Url::parse(&format!("http://{}/", listener.local_addr().unwrap())).unwrap();
        let site = axum::Router::new().fallback(async || " ".repeat(MAX_BYTES + 1));
        tokio::spawn(axum::serve(listener, site).into_future());
        assert_eq!(download(&feed).await.err().unwrap(), "it has more than 8 MiB");
    }

    #[test]
    fn a_feed_past_the_limit_on_depth_is_refused() {
        // The title is on the fourth level of the feed.
        for (levels, stories) in [(MAX_DEPTH - 4, 1), (MAX_DEPTH - 3, 0)] {
            let feed = "<a>".repeat(levels) + &rss(&[("/a", "A")]) + &"</a>".repeat(levels);
            assert_eq!(crate::fuzz_feed(feed.as_bytes()).len(), stories);
        }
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
