//! Source and channel of a page's link, from its tags, its click id, its referrer and the app that shows the page.

mod rules;

pub(crate) use rules::is_paid_channel;

use super::link::LinkTags;
use super::referrer::{Referrer, host_of};
use super::source::{self, Sources};
use crate::data::web::canonical::{PlainAddress, is_host_of, public_address};
use crate::data::web::personal::masked_address;
use rules::Signals;
use std::borrow::Cow;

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

/// Returns the source of a request outside of any app, according to the built-in table: see [`Sources::origin`].
pub fn origin<'a>(referrer: &'a [u8], tags: LinkTags, site: &str) -> TrafficSource<'a> {
    static BUILT_IN: Sources = Sources::built_in();
    BUILT_IN.origin(referrer, tags, None, site)
}

impl Sources {
    /// Returns the source of a request for a page of `site`. An empty referrer or `-` means that there is none. `app` is the result of
    /// [`UserAgent::app`](super::UserAgent::app).
    ///
    /// The first of these names the source: `utm_source`, an ad's click id, the referrer, the app, and a network's id for any click.
    pub fn origin<'a>(
        &'a self,
        referrer: &'a [u8],
        tags: LinkTags,
        app: Option<&str>,
        site: &str,
    ) -> TrafficSource<'a> {
        let mut place = self.by_referrer(referrer, site);
        // Apps often send no referrer. Instagram and Threads add Facebook's id, so the app comes first.
        if place.channel == "direct"
            && let Some(app) = app.into_iter().chain(tags.network).find_map(|name| self.of_name(name))
        {
            place.source = Some(Cow::Borrowed(app.name.as_bytes()));
            place.channel = Cow::Borrowed(app.category);
        }
        let tagged = tags.source.as_deref().and_then(|name| self.of_name(name));
        let advertiser = tags.advertisement.and_then(|name| self.of_name(name));
        let signals = Signals {
            tags: &tags,
            tagged: tagged.map_or("", |source| source.category),
            advertiser: advertiser.map_or("", |source| source.category),
            place: &place.channel,
            referrer: place.referrer.as_deref().unwrap_or_default(),
        };
        if let Some(channel) = signals.channel() {
            place.channel = channel;
        }
        let source = match (tagged, tags.source) {
            (Some(listed), _) => Some(Cow::Borrowed(listed.name.as_bytes())),
            (None, Some(name)) => Some(Cow::Owned(name.into_bytes())),
            (None, None) => advertiser.map(|listed| Cow::Borrowed(listed.name.as_bytes())).or(place.source),
        };
        TrafficSource { source, campaign: tags.campaign, ..place }
    }

    fn by_referrer<'a>(&'a self, referrer: &'a [u8], site: &str) -> TrafficSource<'a> {
        let address = match Referrer::of(referrer) {
            Referrer::Nothing => return TrafficSource::without_page("direct"),
            Referrer::OwnPage => return TrafficSource::without_page("internal"),
            Referrer::Name(name) => {
                let text = String::from_utf8_lossy(name);
                let listed = self.of_name(&text);
                let channel = listed.map(|entry| entry.category);
                let channel = channel.or_else(|| rules::for_name(&text.to_lowercase())).unwrap_or("link");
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

/// Returns the URL of a page without user information, query and fragment.
fn page_of(referrer: &[u8]) -> Option<Vec<u8>> {
    let address = std::str::from_utf8(referrer).ok()?;
    if PlainAddress::split(address).is_some_and(|plain| !plain.path.is_empty()) {
        return Some(masked_address(address.into()).into_owned().into_bytes());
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
        let origin =
            sources.origin(b"https://secure.bank.example/", LinkTags::default(), None, "example.com");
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
    fn medium_source_click_id_referrer_and_app_decide_together() {
        const FACEBOOK: &str =
            "Mozilla/5.0 (iPhone; CPU iPhone OS 17_4) Mobile/15E148 [FBAN/FBIOS;FBAV/455.0]";
        const INSTAGRAM: &str = "Mozilla/5.0 (iPhone; CPU iPhone OS 17_4) Mobile/15E148 Instagram 323.0";
        const WEB_VIEW: &str = "Mozilla/5.0 (Linux; Android 14; wv) Chrome/122.0 Mobile Safari/537.36";
        let table = "
            fbclid=x                                                   | -                            | facebook  | Facebook    | social
            fbclid=x                                                   | -                            | -         | Facebook    | social
            fbclid=x                                                   | -                            | instagram | Instagram   | social
            fbclid=x                                                   | -                            | view      | Facebook    | social
            fbclid=x                                                   | https://blog.example/        | facebook  | blog.example | link
            fbclid=x                                                   | https://example.com/         | facebook  | -           | internal
            fbclid=x&utm_medium=cpc                                    | -                            | -         | Facebook    | paid social
            fbclid=x&utm_medium=post                                   | -                            | -         | Facebook    | social
            fbclid=x&utm_source=letter&utm_medium=email                | -                            | facebook  | letter      | email
            igshid=x                                                   | -                            | -         | Instagram   | social
            -                                                          | -                            | instagram | Instagram   | social
            -                                                          | -                            | view      | -           | direct
            -                                                          | https://www.google.com/      | facebook  | Google      | search
            -                                                          | android-app://com.linkedin.android/ | -  | LinkedIn    | social
            utm_source=linkedin&utm_medium=organic                     | -                            | -         | LinkedIn    | social
            utm_source=facebook&utm_medium=post                        | -                            | -         | Facebook    | social
            utm_source=facebook&utm_medium=referral                    | -                            | -         | Facebook    | social
            utm_source=facebook&utm_medium=cpm                         | -                            | -         | Facebook    | paid social
            utm_source=facebook&utm_medium=banner                      | -                            | -         | Facebook    | display
            utm_source=youtube&utm_medium=social                       | -                            | -         | YouTube     | social
            utm_source=youtube&utm_medium=description                  | -                            | -         | YouTube     | video
            utm_source=youtube&utm_medium=cpv                          | -                            | -         | YouTube     | paid video
            utm_source=google&utm_medium=profile                       | -                            | -         | Google      | search
            utm_source=google&utm_medium=paid_social                   | -                            | -         | Google      | paid search
            utm_source=google&utm_medium=cpc&utm_campaign=shopping_de  | -                            | -         | Google      | paid shopping
            utm_source=google&utm_medium=cpc&utm_campaign=workshop     | -                            | -         | Google      | paid search
            utm_source=google&utm_medium=cpc&utm_campaign=cross-network | -                           | -         | Google      | cross-network
            utm_source=amazon&utm_medium=referral                      | -                            | -         | Amazon      | shopping
            utm_source=chatgpt.com&utm_medium=referral                 | -                            | -         | ChatGPT     | ai
            utm_source=partner&utm_campaign=eshop                      | -                            | -         | partner     | shopping
            utm_source=partner&utm_medium=cpm                          | -                            | -         | partner     | display
            utm_source=partner&utm_medium=cpc                          | https://t.co/                | -         | partner     | paid
            utm_source=partner&utm_medium=paid-social                  | -                            | -         | partner     | paid social
            utm_source=partner&utm_medium=organic                      | -                            | -         | partner     | search
            utm_source=partner&utm_medium=short_video                  | -                            | -         | partner     | video
            utm_source=partner&utm_medium=web_push                     | -                            | -         | partner     | push
            utm_source=partner&utm_medium=mobile_app                   | -                            | -         | partner     | push
            utm_source=partner&utm_medium=qr                           | -                            | instagram | partner     | qr
            utm_source=partner                                         | https://t.co/                | -         | partner     | partner
            utm_medium=weekly                                          | https://mail.google.com/     | -         | Gmail       | email
            utm_source=partner&mc_cid=1                                | -                            | -         | partner     | email
            utm_source=email&utm_medium=weekly                         | -                            | -         | email       | email
            utm_source=email&utm_medium=referral                       | -                            | -         | email       | link
            utm_source=sms&utm_medium=reminder                         | -                            | -         | sms         | sms
            utm_source=firebase&utm_medium=reminder                    | -                            | -         | firebase    | push
            utm_source=(direct)&utm_medium=(none)                      | -                            | -         | -           | direct
            utm_medium=email                                           | https://t.co/                | -         | X           | email
            utm_medium=organic                                         | https://t.co/                | -         | X           | social
            utm_medium=cpc                                             | https://www.bing.com/        | -         | Bing        | paid search
            utm_campaign=shop                                          | https://example.com/         | -         | -           | internal
            gclid=x                                                    | https://www.youtube.com/     | -         | Google      | paid video
            gclid=x                                                    | https://a.safeframe.googlesyndication.com/ | - | Google | display
            gclid=x&utm_medium=display                                 | -                            | -         | Google      | display
            gclid=x&utm_source=adwords&utm_medium=ppc                  | -                            | -         | adwords     | paid search
            gclid=x&utm_source=google&utm_medium=organic               | -                            | -         | Google      | paid search
            gclid=x                                                    | -                            | facebook  | Google      | paid search
            dclid=x                                                    | -                            | -         | Google      | display
            dclid=x&utm_source=facebook&utm_medium=paid_social         | -                            | -         | Facebook    | paid social
            dclid=x&utm_medium=email                                   | -                            | -         | Google      | email
            ttclid=x                                                   | -                            | -         | TikTok      | paid social";
        let sources = Sources::built_in();
        for line in table.lines().skip(1) {
            let cells = Vec::from_iter(line.split('|').map(str::trim));
            let [query, referrer, app, source, channel] = cells[..] else { panic!("{line}") };
            let agent = match app {
                "facebook" => FACEBOOK,
                "instagram" => INSTAGRAM,
                "view" => WEB_VIEW,
                _ => "",
            };
            let app = super::super::agent(agent.as_bytes()).app();
            let tags = LinkTags::in_query(query.as_bytes());
            let origin = sources.origin(referrer.as_bytes(), tags, app, "example.com");
            let actual = String::from_utf8_lossy(origin.source.as_deref().unwrap_or(b"-"));
            assert_eq!((&*actual, &*origin.channel), (source, channel), "{line}");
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
