//! One file of a feed: RSS, Atom, a news sitemap, or an index of sitemaps.

use super::text::{self, Markup, unescaped};
use crate::delivery::message::printable;
use crate::reading::pages;
use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use std::cmp::Reverse;
use tidemark_model::data::events::timestamp::parse_unix_ms;
use tidemark_model::data::web::canonical::{self, KeepParams};

/// Stories of one file, as in a news sitemap. Feeds begin with the newest, and the rest is ignored.
pub(super) const MAX_STORIES: usize = 1_000;
/// Entries of an index, by the protocol of sitemaps.
const MAX_SITEMAPS: usize = 50_000;
const MAX_DEPTH: usize = 256;

#[derive(Clone, Debug)]
pub(super) struct Story {
    /// Canonical URL, with all parameters.
    pub(super) link: String,
    pub(super) headline: String,
}

#[derive(Debug, Default)]
pub(super) struct Document {
    pub(super) stories: Vec<Story>,
    /// True if dates have put the newest story first. Otherwise the order is that of the file.
    pub(super) is_sorted: bool,
    /// True for a feed without entries, such as a news sitemap after two quiet days.
    pub(super) is_empty_feed: bool,
    /// Addresses in an index: those of news first, then the latest.
    pub(super) sitemaps: Vec<String>,
    /// Address of older stories, from `<link rel="next">`.
    pub(super) next: Option<String>,
    pub(super) is_wordpress: bool,
}

impl Document {
    pub(super) fn parse(site: &str, xml: &str) -> Result<Self, String> {
        let Parser { mut document, mut entries, mut sitemaps, is_feed, .. } =
            Parser::run(xml).map_err(|error| format!("it is not valid XML: {error}"))?;
        document.is_empty_feed = is_feed && sitemaps.is_empty();
        document.is_sorted = entries.iter().all(|entry| entry.time_ms.is_some())
            && entries.windows(2).any(|pair| pair[0].time_ms != pair[1].time_ms);
        if document.is_sorted {
            entries.sort_by_key(|entry| Reverse(entry.time_ms));
        }
        let keep = KeepParams::all();
        for entry in entries {
            let headline = text::headline(&entry.title, entry.markup);
            let link = canonical::url(site, entry.link.trim(), &keep).ok().map(|page| page.url.into_owned());
            // Some generators put the homepage into a sitemap that would be empty.
            document.is_empty_feed &= link.as_deref() == Some("/");
            if let Some(link) = link.filter(|link| pages::link(site, link).is_some() && !headline.is_empty())
            {
                document.stories.push(Story { link, headline: printable("title", &headline) });
            }
        }
        sitemaps.sort_by_cached_key(|entry| Reverse((names_news(&entry.link), entry.time_ms)));
        document.sitemaps = sitemaps.into_iter().map(|entry| entry.link).collect();
        Ok(document)
    }
}

/// Returns true if the address of a sitemap has the word `news` after its host.
pub(super) fn names_news(address: &str) -> bool {
    let path = address
        .split_once("://")
        .and_then(|(_, rest)| rest.split_once('/'))
        .map_or(address, |(_, path)| path);
    path.to_ascii_lowercase().contains("news")
}

#[derive(Default)]
struct Entry {
    link: String,
    guid: String,
    title: String,
    markup: Markup,
    /// Text of the open date, and the latest of the closed ones.
    date: String,
    time_ms: Option<i64>,
}

/// Meaning of an open element.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Element {
    Outside,
    Generator,
    Entry,
    /// Entry of an index.
    Sitemap,
    /// `<news:news>` of a sitemap.
    News,
    Link,
    Guid,
    Title,
    Date,
    /// Any other part of an entry. Images and sources have titles and links of their own.
    Ignored,
}

impl Element {
    fn child(self, tag: &BytesStart<'_>) -> Self {
        match (self, tag.name().as_ref(), tag.local_name().as_ref()) {
            (Self::Outside, "item" | "entry" | "url", _) => Self::Entry,
            (Self::Outside, "sitemap", _) => Self::Sitemap,
            (Self::Outside, "generator", _) => Self::Generator,
            (Self::Outside, ..) => Self::Outside,
            (Self::Entry, _, "news") => Self::News,
            (Self::Entry | Self::Sitemap, "link" | "loc", _) => Self::Link,
            (Self::Entry, "guid", _) if !has_attribute(tag, "isPermaLink", "false") => Self::Guid,
            (Self::Entry, "title", _) | (Self::News, _, "title") | (Self::Title, ..) => Self::Title,
            (Self::Entry, "pubDate" | "published" | "dc:date", _)
            | (Self::News, _, "publication_date")
            | (Self::Sitemap, "lastmod", _) => Self::Date,
            _ => Self::Ignored,
        }
    }
}

#[derive(Default)]
struct Parser {
    document: Document,
    entries: Vec<Entry>,
    sitemaps: Vec<Entry>,
    /// True if the root is that of a feed, and no entry has lacked its link.
    is_feed: bool,
    entry: Entry,
    open: Vec<Element>,
}

impl Parser {
    fn run(xml: &str) -> Result<Self, Box<dyn std::error::Error>> {
        let mut reader = Reader::from_str(xml);
        reader.config_mut().expand_empty_elements = true;
        reader.config_mut().allow_dangling_amp = true;
        let mut parser = Self::default();
        while parser.entries.len() < MAX_STORIES && parser.sitemaps.len() < MAX_SITEMAPS {
            match reader.read_event()? {
                Event::Start(_) if parser.open.len() == MAX_DEPTH => {
                    return Err(format!("it has more than {MAX_DEPTH} levels").into());
                }
                Event::Start(tag) => parser.start(&tag),
                Event::End(_) => parser.end(),
                Event::Text(text) => parser.text(&text),
                Event::CData(text) => parser.text(&text),
                // Entities of a DTD stay as they are written, so they cannot expand.
                Event::GeneralRef(name) => parser.text(&unescaped(&format!("&{};", &*name))),
                Event::Eof if parser.open.is_empty() => break,
                Event::Eof => return Err("its end is missing".into()),
                _ => {}
            }
        }
        Ok(parser)
    }

    fn start(&mut self, tag: &BytesStart<'_>) {
        if self.open.is_empty() {
            self.is_feed =
                matches!(tag.name().as_ref(), "rss" | "rdf:RDF" | "feed" | "urlset" | "sitemapindex");
        }
        let element = self.open.last().unwrap_or(&Element::Outside).child(tag);
        self.open.push(element);
        match element {
            Element::Entry if tag.name().as_ref() == "entry" => self.entry.markup = Markup::Text,
            Element::Title if has_attribute(tag, "type", "html") => self.entry.markup = Markup::Html,
            // Other links of Atom do not lead to the story itself.
            Element::Link
                if self.entry.link.is_empty()
                    && attribute(tag, "rel").is_none_or(|rel| rel == "alternate") =>
            {
                self.text(&attribute(tag, "href").unwrap_or_default());
            }
            Element::Outside if tag.local_name().as_ref() == "link" && has_attribute(tag, "rel", "next") => {
                self.document.next = attribute(tag, "href");
            }
            _ => {}
        }
    }

    fn text(&mut self, text: &str) {
        match self.open.last() {
            Some(Element::Link) => self.entry.link += text.trim(),
            Some(Element::Guid) => self.entry.guid += text.trim(),
            Some(Element::Title) => self.entry.title += text,
            Some(Element::Date) => self.entry.date += text,
            Some(Element::Generator) => {
                self.document.is_wordpress |= text.to_ascii_lowercase().contains("wordpress")
            }
            _ => {}
        }
    }

    fn end(&mut self) {
        match self.open.pop() {
            Some(Element::Date) => {
                let date = std::mem::take(&mut self.entry.date);
                self.entry.time_ms = self.entry.time_ms.max(parse_unix_ms(date.trim().as_bytes()));
            }
            Some(element @ (Element::Entry | Element::Sitemap)) => {
                let mut entry = std::mem::take(&mut self.entry);
                // Many feeds have a mere number there, and do not say so.
                if entry.link.is_empty() && (entry.guid.starts_with('/') || entry.guid.contains("://")) {
                    entry.link = std::mem::take(&mut entry.guid);
                }
                if entry.link.is_empty() {
                    self.is_feed &= entry.title.is_empty();
                } else if element == Element::Sitemap {
                    self.sitemaps.push(entry);
                } else {
                    self.entries.push(entry);
                }
            }
            _ => {}
        }
    }
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    Some(unescaped(&tag.try_get_attribute(name).ok()??.value))
}

fn has_attribute(tag: &BytesStart<'_>, name: &str, value: &str) -> bool {
    attribute(tag, name).is_some_and(|text| text.eq_ignore_ascii_case(value))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{gzip, index, rss};
    use super::*;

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
        let bodies: [Vec<u8>; 12] = [
            gzip(sitemap.as_bytes()),
            plain.replace("link>", "guid>").into(),
            plain.replace("<item>", "<item><guid>https://a.example/?p=1</guid>").into(),
            rss(&[("/tür", "&lt;em>Tür&lt;/em> &amp; Tor")]).into(),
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
            let stories = crate::fuzz_feed(&body);
            assert_eq!(stories, [("/t%C3%BCr".to_owned(), "Tür & Tor".to_owned())].into());
        }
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
    fn entries_past_the_limits_are_ignored() {
        let feed = Document::parse("a.example", &rss(&vec![("/a", "A"); MAX_STORIES + 1])).unwrap();
        assert_eq!(feed.stories.len(), MAX_STORIES);
        let index = Document::parse("a.example", &index(&vec!["/a"; MAX_SITEMAPS + 1])).unwrap();
        assert_eq!(index.sitemaps.len(), MAX_SITEMAPS);
    }

    #[test]
    fn dates_put_the_newest_story_first() {
        let feed = "<rss><item><title>A</title><link>/a</link><pubDate>Mon, 21 Dec 2026 10:00:00 +0000</pubDate></item>
            <item><title>B</title><link>/b</link><dc:date>2026-12-22</dc:date></item></rss>";
        assert_eq!(Document::parse("a.example", feed).unwrap().stories[0].link, "/b");
    }
}
