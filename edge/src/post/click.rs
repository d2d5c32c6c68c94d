//! Clicks on links, which the tracker reports with `data-links`.
//!
//! A click arrives as an `engage` event without values, and stays one if its link leads to a page of the site.
//!
//! A click within the site is counted from the view that follows it, by its `previous_url`. So access logs and other trackers have clicks too, and a
//! page can have any number of links.

use super::PostedEvent;
use crate::sites::{Sites, is_subdomain};
use serde::{Deserialize, Serialize};
use tidemark_model::data::schema::LINK_URL;
use tidemark_model::data::web::canonical::{public_address, without_sessions};
use tidemark_model::data::web::enrich::channel;
use url::Url;

/// Endings of documents, archives, installers and media files.
const FILES: &str = "\
    csv doc docx epub gpx ics mobi odp ods odt pdf ppt pptx rtf txt xls xlsx \
    7z bz2 gz iso rar tar tgz xz zip \
    apk appimage deb dmg exe msi pkg rpm \
    avi flac m4a mov mp3 mp4 ogg wav webm";
/// Folders in which wikis keep their files.
const WIKI_FILES: [&str; 5] = ["_media", "download", "files", "images", "uploads"];

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct Click {
    /// Target; empty for a file that the page has made. That of a link in a drawing may be relative.
    pub(super) url: String,
    /// Value of the attribute `download`.
    name: Option<String>,
}

impl Click {
    /// Returns the absolute address, without the parts that may be private.
    fn target(&self, page: Option<&Url>) -> Option<Url> {
        // Browsers write the origin of a scheme like `webcal:` as `null`.
        if self.url.is_empty() || self.url.split('/').next() == Some("null") {
            return None;
        }
        let mut target = public_address(Url::options().base_url(page).parse(&self.url).ok()?)?;
        let path = without_sessions(target.path()).into_owned();
        target.set_path(&path);
        Some(target)
    }

    fn kind(
        &self,
        target: Option<&Url>,
        page: Option<&Url>,
        site: &str,
        sites: &Sites,
    ) -> Option<&'static str> {
        if self.name.is_some() {
            return Some("download");
        }
        let target = target?;
        let host = target.host_str()?;
        let path = target.path();
        let page_of_host = page.filter(|page| page.host_str() == Some(host));
        let is_own = sites.has_host(site, host) || is_subdomain(host, site) || page_of_host.is_some();
        let is_page = if is_own {
            page_of_host.is_some_and(|page| page.path() == path)
        } else {
            is_page_about_file(path) || is_profile(host, path, site)
        };
        if !is_page && is_file(path) {
            return Some("download");
        }
        (!is_own && matches!(target.scheme(), "http" | "https")).then_some("outbound_link")
    }
}

/// Returns true for `/wiki/Robots.txt` and `/anna/ferry/blob/main/notes.txt`, but not for `/wiki/images/a.pdf` or `/resource/blob/1/a.pdf`.
fn is_page_about_file(path: &str) -> bool {
    let below = |folder: &str| path.split_once(folder)?.1.split('/').next();
    below("/wiki/").is_some_and(|name| !WIKI_FILES.contains(&name))
        || below("/blob/").is_some_and(|branch| branch.parse::<u64>().is_err())
}

/// Returns true for `/@anna.mp4`, and for `/anna.mov` or `/profile/anna.zip` on a social network.
fn is_profile(host: &str, path: &str, site: &str) -> bool {
    path.trim_start_matches("/profile").matches('/').count() == 1
        && (path.starts_with("/@") || channel(Some(host.as_bytes()), site) == "social")
}

fn is_file(path: &str) -> bool {
    path.rsplit_once('.')
        .is_some_and(|(_, ending)| FILES.split(' ').any(|file| file.eq_ignore_ascii_case(ending)))
}

impl PostedEvent<'_> {
    /// Sets the kind and the target of a click. Only the tracker sends markup, and others may have their own use for the field.
    pub(crate) fn classify_click(&mut self, site: &str, sites: &Sites) {
        if let Some(click) = self.click.take()
            && self.kind.trim() == "engage"
            && !self.markup.is_empty()
            && let page = Url::parse(&self.url).ok()
            && let target = click.target(page.as_ref())
            && let Some(kind) = click.kind(target.as_ref(), page.as_ref(), site, sites)
        {
            self.kind = kind.into();
            let target = target.map(String::from).or(click.name).unwrap_or_default();
            self.dimensions.insert(LINK_URL.into(), target.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::post::from_body;
    use serde_json::{Value, json};

    /// Returns the kind and the target of an event.
    fn classify(event: &Value) -> (String, Option<String>) {
        let sites = Sites::parse(["a.example=https://a.example", "a.example=https://shop.example"]).unwrap();
        let body = json!({"site": "a.example", "events": [event]}).to_string();
        let mut post = from_body(body.as_bytes()).unwrap();
        post.restore_copies(&sites);
        let mut event = post.events.remove(0).unwrap();
        event.classify_click("a.example", &sites);
        (event.kind.into(), event.dimensions.remove(LINK_URL).map(String::from))
    }

    fn click(page: &str, url: &str, download: bool) -> Value {
        json!({"kind": "engage", "url": page, "markup": {}, "click": {"url": url, "name": download.then_some("fares.csv")}})
    }

    #[test]
    fn only_files_and_other_sites_keep_their_target() {
        for (url, download, kind) in [
            ("https://b.example/", false, "outbound_link"),
            ("https://nota.example/v1.zip/notes", false, "outbound_link"),
            ("https://ferry.zip/", false, "outbound_link"),
            ("https://b.example/times.PDF", false, "download"),
            ("ftp://a.example/all.tar.xz", false, "download"),
            ("https://a.example/export", true, "download"),
            ("https://b.example/wiki/Robots.txt", false, "outbound_link"),
            ("https://www.instagram.com/anna.mov", false, "outbound_link"),
            ("https://bsky.app/profile/anna.zip", false, "outbound_link"),
            ("https://www.youtube.com/@anna.mp4", false, "outbound_link"),
            ("https://github.com/anna/ferry/archive/v1.zip", false, "download"),
            ("https://github.com/anna/ferry/blob/main/notes.txt", false, "outbound_link"),
            ("https://b.example/ferry/blob/main/notes.txt", false, "outbound_link"),
            ("https://b.example/de/resource/blob/12/ab/report.pdf", false, "download"),
            ("https://b.example/blob/12/ab/report.pdf", false, "download"),
            ("https://b.example/wiki/images/report.pdf", false, "download"),
            ("https://b.example/wiki/Manual/robots.txt", false, "outbound_link"),
            ("https://a.example/wiki/times.pdf", false, "download"),
            ("https://www.a.example/next.html", false, "engage"),
            ("https://pay.a.example/", false, "engage"),
            ("https://shop.example/", false, "engage"),
            ("https://mirror.example/next", false, "engage"),
            ("ftp://b.example/", false, "engage"),
            ("null/a.ics", false, "engage"),
            ("", false, "engage"),
        ] {
            let expected = (kind.to_owned(), (kind != "engage").then(|| url.to_owned()));
            assert_eq!(classify(&click("https://mirror.example/", url, download)), expected, "{url}");
        }
    }

    #[test]
    fn a_file_without_an_address_has_its_name_and_no_target_has_a_session() {
        let target = |url, download| classify(&click("/", url, download)).1.unwrap();
        assert_eq!(target("", true), "fares.csv");
        assert_eq!(target("https://a.example/a.pdf;jsessionid=1", false), "https://a.example/a.pdf");
        assert_eq!(target("https://b.example/shop;JSESSIONID=1/cart", false), "https://b.example/shop/cart");
    }

    #[test]
    fn a_link_of_a_drawing_is_resolved_and_loses_its_private_parts() {
        for (url, download, expected) in [
            ("../map.pdf?token=1#page=2", false, Some("https://a.example/map.pdf")),
            ("//ann:secret@b.example", false, Some("https://b.example/")),
            ("data:,1", true, Some("fares.csv")),
            ("", true, Some("fares.csv")),
            ("mailto:ann@b.example", false, None),
            ("#top", false, None),
        ] {
            let (_, target) = classify(&click("https://a.example/wiki/Robots.txt", url, download));
            assert_eq!(target.as_deref(), expected, "{url}");
        }
    }

    #[test]
    fn a_link_within_a_translated_copy_is_not_outbound() {
        let copy = "https://a-example.translate.goog/";
        assert_eq!(classify(&click(copy, &format!("{copy}next"), false)).0, "engage");
    }

    #[test]
    fn other_senders_keep_their_own_use_of_the_field() {
        for (field, value) in [("markup", Value::Null), ("kind", json!("share")), ("click", json!(7))] {
            let mut event = click("/", "https://b.example/", true);
            event[field] = value;
            assert_eq!(classify(&event), (event["kind"].as_str().unwrap().to_owned(), None));
        }
    }
}
