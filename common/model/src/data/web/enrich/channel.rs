//! Channel groups: the ways in which visitors reach a site.
//!
//! The rules are those of the default channel groups of Google Analytics 4.

use super::link::LinkTags;
use super::referrer::{Referrer, host_of};
use super::source::{self, Source, Sources};
use crate::data::web::canonical::{PlainAddress, is_host_of, public_address};
use std::borrow::Cow;

/// Channels by `utm_medium`, in lower case. [`is_paid`] recognizes paid channels first.
const MEDIA: [(&str, &str); 31] = [
    ("organic", "search"),
    ("search", "search"),
    ("social", "social"),
    ("social-network", "social"),
    ("social-media", "social"),
    ("social network", "social"),
    ("social media", "social"),
    ("social_media", "social"),
    ("sm", "social"),
    ("video", "video"),
    ("email", "email"),
    ("e-mail", "email"),
    ("e_mail", "email"),
    ("e mail", "email"),
    ("mail", "email"),
    ("newsletter", "email"),
    ("referral", "link"),
    ("link", "link"),
    ("app", "link"),
    ("ai-assistant", "ai"),
    ("affiliate", "affiliate"),
    ("affiliates", "affiliate"),
    ("display", "display"),
    ("banner", "display"),
    ("expandable", "display"),
    ("interstitial", "display"),
    ("cpm", "display"),
    ("audio", "audio"),
    ("sms", "sms"),
    ("push", "push"),
    ("notification", "push"),
];

/// Source of a visit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrafficSource<'a> {
    /// Host of the page with the link; `None` for pages of the site itself.
    pub referrer: Option<Cow<'a, [u8]>>,
    /// URL of that page, without its query.
    pub referrer_url: Option<Vec<u8>>,
    /// Common name of all hosts and apps of the source: `Google`.
    pub source: Option<Cow<'a, [u8]>>,
    /// Channel group: `search`, `paid search`, `social`, `ai`, `direct`, `internal`.
    pub channel: Cow<'a, str>,
    /// Name of the campaign.
    pub campaign: Option<String>,
}

impl<'a> TrafficSource<'a> {
    /// Returns the source of a visit that no known page has linked.
    const fn without_page(channel: &'a str) -> Self {
        Self {
            referrer: None,
            referrer_url: None,
            source: None,
            channel: Cow::Borrowed(channel),
            campaign: None,
        }
    }

    /// Returns true for referrer spam: fake referrers that advertise a site in reports.
    pub fn is_spam(&self) -> bool {
        self.channel == "spam"
    }
}

/// Returns the source of a request according to the built-in table: see [`Sources::origin`].
pub fn origin<'a>(referrer: &'a [u8], tags: LinkTags, site: &str) -> TrafficSource<'a> {
    static BUILT_IN: Sources = Sources::built_in();
    BUILT_IN.origin(referrer, tags, site)
}

impl Sources {
    /// Returns the source of a request for a page of `site`. An empty referrer or `-` means that there is none.
    ///
    /// Parameters of the link take precedence over the referrer.
    pub fn origin<'a>(&'a self, referrer: &'a [u8], tags: LinkTags, site: &str) -> TrafficSource<'a> {
        let by_referrer = self.by_referrer(referrer, site);
        let by_tags = self.by_tags(&tags);
        let (source, channel) = match by_tags {
            Some((source, channel)) => {
                let source = source.map(|source| Cow::Owned(source.into_owned().into_bytes()));
                (source.or(by_referrer.source), Cow::Owned(channel.into_owned()))
            }
            None => (by_referrer.source, by_referrer.channel),
        };
        TrafficSource { source, channel, campaign: tags.campaign, ..by_referrer }
    }

    fn by_referrer<'a>(&'a self, referrer: &'a [u8], site: &str) -> TrafficSource<'a> {
        let address = match Referrer::of(referrer) {
            Referrer::Nothing => return TrafficSource::without_page("direct"),
            Referrer::OwnPage => return TrafficSource::without_page("internal"),
            Referrer::Name(name) => {
                let text = String::from_utf8_lossy(name);
                let listed = self.of_name(&text);
                let channel = listed.map(|entry| entry.category);
                let channel = channel.or_else(|| channel_of_medium(&text.to_lowercase())).unwrap_or("link");
                let source = listed.map_or(name, |entry| entry.name.as_bytes());
                return TrafficSource {
                    referrer: Some(Cow::Borrowed(name)),
                    source: Some(Cow::Borrowed(source)),
                    ..TrafficSource::without_page(channel)
                };
            }
            Referrer::Address(address) => address,
        };
        let host = match &address {
            Cow::Borrowed(address) => host_of(address),
            Cow::Owned(address) => Cow::Owned(host_of(address).into_owned()),
        };
        let text = String::from_utf8_lossy(&host);
        if is_host_of(&text, site) {
            return TrafficSource::without_page("internal");
        }
        let (source, channel) = match self.of_host(source_host(&address, &text)) {
            Some(source) => (Cow::Borrowed(source.name.as_bytes()), Cow::Borrowed(source.category)),
            None => {
                let bare = text.strip_prefix("www.").unwrap_or(&text);
                (Cow::Owned(bare.as_bytes().to_vec()), Cow::Borrowed(source::guess_category(&text)))
            }
        };
        // A payment is a step of the site's own checkout.
        let channel =
            if channel == "link" && source::is_provider(&host) { Cow::Borrowed("internal") } else { channel };
        TrafficSource {
            referrer: Some(host),
            referrer_url: page_of(&address),
            source: Some(source),
            channel,
            campaign: None,
        }
    }

    /// Returns source and channel according to the parameters of a link; `None` if they have neither.
    ///
    /// An unknown medium becomes a channel with that name. Without a medium, so does an unknown source.
    pub(crate) fn by_tags<'a>(&'a self, tags: &'a LinkTags) -> Option<(Option<Cow<'a, str>>, Cow<'a, str>)> {
        let listed = tags.source.as_deref().or(tags.advertisement).and_then(|name| self.of_name(name));
        let named = listed.map(|source| Cow::Borrowed(source.name));
        let source = named.or_else(|| tags.source.as_deref().map(Cow::Borrowed));
        let medium = tags.medium.as_deref().map(str::to_lowercase);
        let channel = match medium.as_deref() {
            Some(medium) if is_paid(medium) => Some(Cow::Borrowed(paid_channel(listed, medium))),
            _ if tags.advertisement.is_some() => Some(Cow::Borrowed(paid_channel(listed, ""))),
            Some(medium) => {
                Some(channel_of_medium(medium).map_or_else(|| Cow::Owned(medium.to_owned()), Cow::Borrowed))
            }
            None => None,
        };
        let by_source = || {
            let source = tags.source.as_deref()?;
            let channel =
                listed.map(|entry| entry.category).or_else(|| channel_of_medium(&source.to_lowercase()));
            Some(channel.map_or(Cow::Borrowed(source), Cow::Borrowed))
        };
        let channel =
            channel.or_else(by_source).or_else(|| tags.is_mail.then_some(Cow::Borrowed("email")))?;
        Some((source, channel))
    }
}

/// Returns the channel of a referrer's host, in lower case, for a page of `site`: `direct` without a referrer, and `internal` for the site itself.
pub fn channel(referrer_host: Option<&[u8]>, site: &str) -> &'static str {
    let Some(host) = referrer_host else {
        return "direct";
    };
    let host = String::from_utf8_lossy(host);
    if is_host_of(&host, site) || source::is_provider(host.as_bytes()) {
        return "internal";
    }
    source::source(&host).map_or_else(|| source::guess_category(&host), |source| source.category)
}

/// Returns the host under which the table lists a referrer. Chrome's feed shares its host with other services.
fn source_host<'a>(address: &[u8], host: &'a str) -> &'a str {
    match host {
        "www.googleapis.com" if address.ends_with(b"/chrome-content-suggestions") => "discover.google.com",
        _ => host,
    }
}

fn channel_of_medium(medium: &str) -> Option<&'static str> {
    MEDIA.iter().find(|(name, _)| *name == medium).map(|&(_, channel)| channel)
}

/// Returns true for `cpc`, `ppc`, `paid-social`, `retargeting` and similar media. `cpm` means banners.
fn is_paid(medium: &str) -> bool {
    (medium.contains("cp") && medium != "cpm")
        || medium == "ppc"
        || medium == "retargeting"
        || medium.starts_with("paid")
}

fn paid_channel(source: Option<Source<'_>>, medium: &str) -> &'static str {
    let category = source.map_or("", |source| source.category);
    let mentions = |word: &str| category == word || medium.contains(word);
    match () {
        () if mentions("shopping") => "paid shopping",
        () if mentions("search") => "paid search",
        () if mentions("social") => "paid social",
        () if mentions("video") => "paid video",
        () => "paid",
    }
}

/// Returns the URL of a page without user information, query and fragment.
fn page_of(referrer: &[u8]) -> Option<Vec<u8>> {
    let address = std::str::from_utf8(referrer).ok()?;
    if PlainAddress::split(address).is_some_and(|plain| !plain.path.is_empty()) {
        return Some(referrer.to_vec());
    }
    let page = public_address(url::Url::parse(address).ok()?)?;
    Some(String::from(page).into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn comes_by(host: &str, expected: &str) {
        assert_eq!(channel(Some(host.as_bytes()), "example.com"), expected, "{host}");
    }

    /// Returns source and channel of a visit.
    fn of(referrer: &str, query: &str) -> (String, String) {
        let origin = origin(referrer.as_bytes(), LinkTags::in_query(query.as_bytes()), "example.com");
        let source = origin.source.map(|source| String::from_utf8(source.into_owned()).unwrap());
        (source.unwrap_or_default(), origin.channel.into_owned())
    }

    #[test]
    fn a_return_from_a_payment_is_internal_and_keeps_its_source() {
        assert_eq!(of("https://www.paypal.com/", ""), ("paypal.com".to_owned(), "internal".to_owned()));
        let sources = Sources::parse("internal\tBank\tbank.example").unwrap();
        let origin = sources.origin(b"https://secure.bank.example/", LinkTags::default(), "example.com");
        assert_eq!(origin.channel, "internal");
    }

    #[test]
    fn referrers_fall_into_channels() {
        for host in [
            "www.google.com",
            "google.de",
            "www.google.co.uk",
            "m.yandex.ru",
            "search.yahoo.com",
            "www.bing.com",
        ] {
            comes_by(host, "search");
        }
        for host in
            ["t.co", "m.facebook.com", "l.facebook.com", "x.com", "old.reddit.com", "plus.url.google.com"]
        {
            comes_by(host, "social");
        }
        for host in ["mail.google.com", "us-mg5.mail.yahoo.com", "webmail.example.net", "outlook.live.com"] {
            comes_by(host, "email");
        }
        for host in [
            "docs.google.com",
            "notgoogle.com",
            "linux.com",
            "mail.com",
            "(other)",
            "www.googlewatch.example",
        ] {
            comes_by(host, "link");
        }
        comes_by("chatgpt.com", "ai");
        comes_by("www.youtube.com", "video");
        assert_eq!(channel(None, "example.com"), "direct");
        assert_eq!(channel(Some(b"\xff.com"), "example.com"), "link");
    }

    #[test]
    fn the_site_itself_is_internal_with_or_without_www() {
        for host in ["example.com", "www.example.com"] {
            comes_by(host, "internal");
            assert_eq!(channel(Some(host.as_bytes()), "Example.COM"), "internal");
        }
        comes_by("blog.example.com", "link");
        // The site can be a host that counts as social for other sites.
        assert_eq!(channel(Some(b"www.reddit.com"), "reddit.com"), "internal");
    }

    #[test]
    fn parameters_of_the_link_take_precedence_over_the_referrer() {
        for (referrer, query, source, channel) in [
            ("", "", "", "direct"),
            ("https://www.example.com/a", "", "", "internal"),
            ("https://www.google.com/", "", "Google", "search"),
            ("https://www.google.com/", "gclid=x", "Google", "paid search"),
            ("https://l.facebook.com/", "fbclid=x", "Facebook", "social"),
            ("", "utm_source=google&utm_medium=CPC", "Google", "paid search"),
            ("", "utm_source=Facebook&utm_medium=paid_social", "Facebook", "paid social"),
            ("", "utm_source=partner&utm_medium=cpc", "partner", "paid"),
            ("", "utm_source=news&utm_medium=E-Mail", "news", "email"),
            ("", "utm_source=newsletter", "newsletter", "email"),
            ("", "mc_cid=1", "", "email"),
            ("", "utm_source=chatgpt.com", "ChatGPT", "ai"),
            ("https://blog.example.org/x", "", "blog.example.org", "link"),
            ("www.spiegel.de/artikel", "", "spiegel.de", "link"),
            ("android-app://com.google.android.gm/", "", "Gmail", "email"),
            ("Google", "", "Google", "search"),
            ("newsletter", "", "newsletter", "email"),
            ("Harbour Town News", "", "Harbour Town News", "link"),
            ("about:blank", "", "", "direct"),
            ("/news", "", "", "internal"),
            ("https://blog.example.org/x", "utm_medium=podcast", "blog.example.org", "podcast"),
        ] {
            assert_eq!(of(referrer, query), (source.to_owned(), channel.to_owned()), "{referrer} {query}");
        }
    }

    #[test]
    fn the_referrer_url_has_no_query_and_the_site_itself_does_not_count() {
        let origin_of =
            |referrer: &'static str| origin(referrer.as_bytes(), LinkTags::default(), "example.com");
        let linked = origin_of("https://User:word@Blog.example.org/a?q=secret#b");
        assert_eq!(linked.referrer_url.as_deref(), Some(&b"https://blog.example.org/a"[..]));
        assert_eq!(linked.referrer.as_deref(), Some(&b"blog.example.org"[..]));
        let internal = origin_of("https://www.example.com/a");
        assert_eq!((internal.referrer, internal.referrer_url), (None, None));
        let spoken = origin_of("Blog.example.org/a?q=secret");
        assert_eq!(spoken.referrer_url.as_deref(), Some(&b"https://blog.example.org/a"[..]));
        assert_eq!(spoken.referrer.as_deref(), Some(&b"blog.example.org"[..]));
        assert!(origin_of("http://semalt.semalt.com/crawler.php").is_spam());
    }
}
