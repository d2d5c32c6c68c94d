//! Device, browser and operating system of a user agent.

use super::bots;
use super::tables::{Names, Patterns};
use hashbrown::HashMap;
use std::sync::LazyLock;
use xxhash_rust::xxh3::xxh3_128;

/// Largest number of cached user agents. At this size the cache is cleared.
const MAX_CACHED: usize = 20_000;

/// Properties of a user agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserAgent {
    /// `desktop`, `mobile`, `tablet`, `tv`, `console`, `bot` or `other`.
    pub device: &'static str,
    /// `Chrome`, `Firefox`, `Safari`, the app that shows the page (`Instagram app`), the name of a bot, or `other`.
    pub browser: &'static str,
    /// `Windows`, `macOS`, `iOS`, `Android`, `Linux` or `other`. Bots have an operating system too.
    pub os: &'static str,
    /// Class of a bot: `search engine`, `ai crawler`, `monitor`. Empty for people.
    pub bot_class: &'static str,
}

/// Client Hints: headers with details that the user agents of Chromium browsers hide. Empty if not sent.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientHints<'a> {
    /// `Sec-CH-UA`.
    pub brands: &'a str,
    /// `Sec-CH-UA-Platform`.
    pub platform: &'a str,
}

/// Televisions and consoles also contain Windows, Linux or Android. "Tablet;" has a semicolon because desktop versions of Internet Explorer contain
/// "Tablet PC".
const DEVICES: Patterns = &[
    // The proxy of a mail program pretends to run on Windows.
    ("GoogleImageProxy", "other"),
    ("Xbox", "console"),
    ("PlayStation", "console"),
    ("Nintendo", "console"),
    ("SmartTV", "tv"),
    ("SMART-TV", "tv"),
    ("Smart TV", "tv"),
    ("BRAVIA", "tv"),
    ("AppleTV", "tv"),
    ("Apple TV", "tv"),
    ("Android TV", "tv"),
    ("GoogleTV", "tv"),
    ("Google TV", "tv"),
    ("HbbTV", "tv"),
    ("VIDAA", "tv"),
    ("OMI/", "tv"),
    ("TV Safari/", "tv"),
    ("NetCast", "tv"),
    ("Web0S", "tv"),
    ("Roku", "tv"),
    ("CrKey", "tv"),
    ("; AFT", "tv"),
    ("iPad", "tablet"),
    ("Tablet;", "tablet"),
    ("PlayBook", "tablet"),
    ("Kindle", "tablet"),
    ("Silk/", "tablet"),
    ("Opera Mini", "mobile"),
    ("Mobi", "mobile"),
    ("iPhone", "mobile"),
    ("iPod", "mobile"),
    // Android phones contain "Mobile", and other Android devices do not.
    ("Android", "tablet"),
    ("Windows Phone", "mobile"),
    ("BlackBerry", "mobile"),
    ("Symbian", "mobile"),
    ("Nokia", "mobile"),
    ("MIDP", "mobile"),
    ("Windows", "desktop"),
    ("Macintosh", "desktop"),
    ("X11", "desktop"),
    ("Linux", "desktop"),
    ("CrOS", "desktop"),
];

/// Nearly all browsers contain Safari, and many contain Chrome. Apps that show pages come first.
const BROWSERS: Patterns = &[
    // Mail programs load images through proxies when a person opens a letter.
    ("GoogleImageProxy", "Gmail"),
    ("YahooMailProxy", "Yahoo Mail"),
    ("EmailProxy/", "mail program"),
    ("RamblerMail/", "mail program"),
    ("Instagram", "Instagram app"),
    ("Barcelona", "Threads app"),
    ("FBAN/", "Facebook app"),
    ("FBAV/", "Facebook app"),
    ("FB_IAB", "Facebook app"),
    ("MetaIAB", "Facebook app"),
    ("BytedanceWebview", "TikTok app"),
    ("musical_ly", "TikTok app"),
    ("TikTok", "TikTok app"),
    ("LinkedInApp", "LinkedIn app"),
    ("Snapchat", "Snapchat app"),
    ("[Pinterest/", "Pinterest app"),
    ("Twitter for ", "X app"),
    ("TwitterAndroid", "X app"),
    ("MicroMessenger", "WeChat app"),
    ("KAKAOTALK", "KakaoTalk app"),
    (" Line/", "LINE app"),
    ("Viber/", "Viber app"),
    (" QQ/", "QQ app"),
    ("NAVER(", "Naver app"),
    ("baiduboxapp/", "Baidu app"),
    ("GSA/", "Google app"),
    ("GoogleApp/", "Google app"),
    ("DuckDuckGo/", "DuckDuckGo"),
    ("Ddg/", "DuckDuckGo"),
    ("Edg/", "Edge"),
    ("Edge/", "Edge"),
    ("EdgA/", "Edge"),
    ("EdgiOS/", "Edge"),
    ("OPR/", "Opera"),
    ("Opera", "Opera"),
    ("OPiOS/", "Opera"),
    ("OPT/", "Opera"),
    ("OPX/", "Opera"),
    ("Vivaldi/", "Vivaldi"),
    ("MSIE ", "Internet Explorer"),
    ("Trident/", "Internet Explorer"),
    ("SamsungBrowser/", "Samsung Internet"),
    ("UCBrowser/", "UC Browser"),
    ("YaBrowser/", "Yandex"),
    ("YaSearchBrowser/", "Yandex"),
    ("MiuiBrowser/", "Mi Browser"),
    ("HuaweiBrowser/", "Huawei Browser"),
    ("HeyTapBrowser/", "HeyTap Browser"),
    ("VivoBrowser/", "vivo Browser"),
    ("QQBrowser/", "QQ Browser"),
    ("Quark/", "Quark"),
    ("Whale/", "Whale"),
    ("coc_coc_browser/", "Coc Coc"),
    ("Ecosia ", "Ecosia"),
    (" Brave", "Brave"),
    ("Silk/", "Silk"),
    ("Firefox/", "Firefox"),
    ("FxiOS/", "Firefox"),
    ("; wv)", "Android app"),
    ("Electron/", "desktop app"),
    ("Chrome/", "Chrome"),
    ("CriOS/", "Chrome"),
    ("Chromium/", "Chrome"),
    // The browser of old Android versions contains Safari.
    ("Android", "other"),
    ("Safari/", "Safari"),
    // Only apps omit the name of the browser here.
    ("iPhone", "iOS app"),
    ("iPad", "iOS app"),
    ("Macintosh", "desktop app"),
    // Rare browsers and those of old phones, which do not call themselves Mozilla.
    ("Dillo/", "other"),
    ("Gecko/", "other"),
    ("Konqueror/", "other"),
    ("Lynx/", "other"),
    ("Mosaic/", "other"),
    ("rowser", "other"),
];

const SYSTEMS: Patterns = &[
    ("GoogleImageProxy", "other"),
    ("Windows Phone", "Windows Phone"),
    ("Xbox", "Xbox"),
    ("Windows", "Windows"),
    ("PlayStation", "PlayStation"),
    ("Nintendo", "Nintendo"),
    ("iPhone", "iOS"),
    ("iPad", "iOS"),
    ("iPod", "iOS"),
    ("Apple TV", "tvOS"),
    ("AppleTV", "tvOS"),
    ("Tizen", "Tizen"),
    ("Web0S", "webOS"),
    ("KAIOS", "KaiOS"),
    ("HarmonyOS", "HarmonyOS"),
    ("OpenHarmony", "HarmonyOS"),
    ("Android", "Android"),
    ("CrOS", "ChromeOS"),
    ("Macintosh", "macOS"),
    ("Mac OS X", "macOS"),
    ("Linux", "Linux"),
    ("X11", "Linux"),
];

/// Brands in `Sec-CH-UA` of browsers whose user agent says Chrome.
const BRANDS: Patterns = &[
    ("Brave", "Brave"),
    ("Microsoft Edge", "Edge"),
    ("Opera", "Opera"),
    ("Samsung Internet", "Samsung Internet"),
    ("Vivaldi", "Vivaldi"),
    ("DuckDuckGo", "DuckDuckGo"),
    ("YaBrowser", "Yandex"),
];

/// Operating systems in `Sec-CH-UA-Platform`.
const PLATFORMS: Patterns = &[
    ("Windows", "Windows"),
    ("macOS", "macOS"),
    ("Android", "Android"),
    ("Chrome OS", "ChromeOS"),
    ("ChromeOS", "ChromeOS"),
    ("iOS", "iOS"),
    ("Linux", "Linux"),
];

static AGENT_NAMES: LazyLock<Names<3>> = LazyLock::new(|| Names::new([DEVICES, BROWSERS, SYSTEMS]));
static BRAND_NAMES: LazyLock<Names<1>> = LazyLock::new(|| Names::new([BRANDS]));
static PLATFORM_NAMES: LazyLock<Names<1>> = LazyLock::new(|| Names::new([PLATFORMS]));

/// Returns the properties of a user agent. They are `other` for an empty one, and for `-`.
pub fn agent(user_agent: &[u8]) -> UserAgent {
    let [device, browser, os] = AGENT_NAMES.find(user_agent);
    let os = os.unwrap_or("other");
    // Programs on servers may name their system, which makes them a desktop.
    let names_browser = browser.is_some() || device.is_some_and(|device| device != "desktop");
    if let Some(bot) = bots::find(user_agent, names_browser) {
        return UserAgent { device: "bot", browser: bot.name, os, bot_class: bot.class };
    }
    UserAgent { device: device.unwrap_or("other"), browser: browser.unwrap_or("other"), os, bot_class: "" }
}

/// Properties of recent user agents. Deriving them takes one to two microseconds.
#[derive(Clone, Debug, Default)]
pub struct AgentCache {
    /// By a hash of the user agent, whose own length is up to its sender.
    agents: HashMap<u128, UserAgent>,
}

impl AgentCache {
    /// Same as [`agent`].
    pub fn agent(&mut self, user_agent: &[u8]) -> UserAgent {
        let key = xxh3_128(user_agent);
        if let Some(cached) = self.agents.get(&key) {
            return *cached;
        }
        if self.agents.len() >= MAX_CACHED {
            self.agents.clear();
        }
        *self.agents.entry(key).or_insert(agent(user_agent))
    }
}

impl UserAgent {
    /// Client that sent no user agent, which every browser does.
    pub const NAMELESS: Self = Self { device: "bot", browser: "bot", os: "other", bot_class: "library" };

    /// Returns the name of the app that shows the page, as the table of sources would have it.
    pub fn app(&self) -> Option<&'static str> {
        // Google's app is a source of its own.
        if self.browser == "Google app" { Some(self.browser) } else { self.browser.strip_suffix(" app") }
    }

    /// Returns the properties of this browser if a program drives it.
    #[must_use]
    pub fn driven(self) -> Self {
        if self.device == "bot" {
            return self;
        }
        Self { device: "bot", browser: "WebDriver", bot_class: "headless browser", ..self }
    }

    /// Returns the properties with those from the browser's Client Hints, which take precedence.
    #[must_use]
    pub fn with_hints(mut self, hints: ClientHints<'_>) -> Self {
        if self.device == "bot" || (hints.brands.is_empty() && hints.platform.is_empty()) {
            return self;
        }
        if hints.brands.contains("HeadlessChrome") {
            return Self { device: "bot", browser: "Headless Chrome", bot_class: "headless browser", ..self };
        }
        // An app that shows a page sends the brand of its embedded browser.
        if self.browser == "Chrome" {
            let [brand] = BRAND_NAMES.find(hints.brands.as_bytes());
            self.browser = brand.unwrap_or(self.browser);
        }
        let [platform] = PLATFORM_NAMES.find(hints.platform.as_bytes());
        self.os = platform.unwrap_or(self.os);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHROME: &str = "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) \
                          Chrome/122.0.0.0 Safari/537.36";

    #[test]
    fn a_cached_agent_has_its_own_properties_and_memory_is_bounded() {
        let mut cache = AgentCache::default();
        for _ in 0..2 {
            for text in ["curl/8.5.0", CHROME, ""] {
                assert_eq!(cache.agent(text.as_bytes()), agent(text.as_bytes()));
            }
        }
        for number in 0..=MAX_CACHED {
            cache.agent(number.to_string().as_bytes());
        }
        assert!(cache.agents.len() < MAX_CACHED);
    }

    #[track_caller]
    fn is(user_agent: &str, expected: [&str; 3]) {
        let agent = agent(user_agent.as_bytes());
        assert_eq!([agent.device, agent.browser, agent.os], expected, "{user_agent}");
    }

    #[test]
    fn desktop_browsers_are_recognized() {
        is(CHROME, ["desktop", "Chrome", "Windows"]);
        is(&format!("{CHROME} Edg/122.0.2365.80"), ["desktop", "Edge", "Windows"]);
        is(&format!("{CHROME} OPR/108.0.0.0"), ["desktop", "Opera", "Windows"]);
        is(
            "Opera/9.80 (Windows NT 6.1; U; en) Presto/2.10.289 Version/12.02",
            ["desktop", "Opera", "Windows"],
        );
        is(
            "Mozilla/5.0 (X11; Linux x86_64; rv:123.0) Gecko/20100101 Firefox/123.0",
            ["desktop", "Firefox", "Linux"],
        );
        is(
            "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/17.3 \
             Safari/605.1.15",
            ["desktop", "Safari", "macOS"],
        );
        is(
            "Mozilla/5.0 (Windows NT 6.1; WOW64; Trident/7.0; rv:11.0) like Gecko",
            ["desktop", "Internet Explorer", "Windows"],
        );
        is(
            "Mozilla/4.0 (compatible; MSIE 8.0; Windows NT 6.1; Trident/4.0; SLCC2; .NET CLR 2.0.50727; Tablet PC 2.0)",
            ["desktop", "Internet Explorer", "Windows"],
        );
    }

    #[test]
    fn phones_tablets_and_televisions_are_recognized() {
        is(
            "Mozilla/5.0 (iPhone; CPU iPhone OS 17_3 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) \
             Version/17.3 Mobile/15E148 Safari/604.1",
            ["mobile", "Safari", "iOS"],
        );
        is(
            "Mozilla/5.0 (iPad; CPU OS 6_0 like Mac OS X) AppleWebKit/536.26 (KHTML, like Gecko) Version/6.0 \
             Mobile/10A403 Safari/8536.25",
            ["tablet", "Safari", "iOS"],
        );
        is(
            "Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/122.0.0.0 Mobile \
             Safari/537.36",
            ["mobile", "Chrome", "Android"],
        );
        is(
            "Mozilla/5.0 (Linux; Android 13; SM-X906C) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/122.0.0.0 \
             Safari/537.36",
            ["tablet", "Chrome", "Android"],
        );
        is(
            "Mozilla/5.0 (Android 14; Tablet; rv:123.0) Gecko/123.0 Firefox/123.0",
            ["tablet", "Firefox", "Android"],
        );
        is(
            "Mozilla/5.0 (iPhone; CPU iPhone OS 17_3 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) \
             CriOS/122.0.6261.89 Mobile/15E148 Safari/604.1",
            ["mobile", "Chrome", "iOS"],
        );
        is(
            "Mozilla/5.0 (Linux; U; Android 2.3.5; en-us; HTC Vision) AppleWebKit/533.1 (KHTML, like Gecko) \
             Version/4.0 Mobile Safari/533.1",
            ["mobile", "other", "Android"],
        );
        is(
            "Mozilla/5.0 (Linux; Android 9; CUBOT X19) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/88.0.4324.181 \
             Mobile Safari/537.36",
            ["mobile", "Chrome", "Android"],
        );
        is(
            "Mozilla/5.0 (SMART-TV; Linux; Tizen 6.0) Version/6.0 TV Safari/537.36",
            ["tv", "Safari", "Tizen"],
        );
    }

    #[test]
    fn apps_that_show_a_page_have_their_names() {
        is(
            "Mozilla/5.0 (iPhone; CPU iPhone OS 17_4 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) \
             Mobile/15E148 Instagram 325.0.3.34.90 (iPhone14,5; iOS 17_4; en_US)",
            ["mobile", "Instagram app", "iOS"],
        );
        is(
            "Mozilla/5.0 (Linux; Android 14; SM-S918B Build/UP1A; wv) AppleWebKit/537.36 (KHTML, like Gecko) Version/4.0 \
             Chrome/122.0.0.0 Mobile Safari/537.36 [FB_IAB/FB4A;FBAV/453.0.0;]",
            ["mobile", "Facebook app", "Android"],
        );
        is(
            "Mozilla/5.0 (iPhone; CPU iPhone OS 17_4 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Mobile/15E148",
            ["mobile", "iOS app", "iOS"],
        );
        is(
            "Mozilla/5.0 (iPhone; CPU iPhone OS 17_4 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Mobile/15E148 \
             QQ/9.0.20.600 V1_IPH_SQ_9.0.20_1_APP_A StudyMode/0 CurrentMode/0 CurrentFontScale/1.000000",
            ["mobile", "QQ app", "iOS"],
        );
        is(
            "Mozilla/5.0 (Linux; Android 13; SM-A536B; wv) AppleWebKit/537.36 (KHTML, like Gecko) Version/4.0 Chrome/122.0.0.0 \
             Mobile Safari/537.36 Viber/21.9.0.3",
            ["mobile", "Viber app", "Android"],
        );
        is(
            "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) notes/1.1 Chrome/142.0 \
             Electron/39.5.1 Safari/537.36",
            ["desktop", "desktop app", "Windows"],
        );
    }

    #[test]
    fn image_proxies_of_mail_programs_are_people_who_opened_a_letter() {
        is(
            "Mozilla/5.0 (Windows NT 5.1; rv:11.0) Gecko Firefox/11.0 (via ggpht.com GoogleImageProxy)",
            ["other", "Gmail", "other"],
        );
        is(
            "YahooMailProxy; https://help.yahoo.com/kb/yahoo-mail-proxy.html",
            ["other", "Yahoo Mail", "other"],
        );
    }

    #[test]
    fn bots_are_recognized_whatever_browser_they_claim_to_be() {
        for (program, name) in [
            (
                "Mozilla/5.0 (iPhone; CPU iPhone OS 6_0 like Mac OS X) AppleWebKit/536.26 (KHTML, like Gecko) Version/6.0 \
                 Mobile/10A5376e Safari/8536.25 (compatible; Googlebot-Mobile/2.1; +http://www.google.com/bot.html)",
                "Googlebot-Mobile",
            ),
            (
                "Mozilla/5.0 (compatible; Baiduspider/2.0; +http://www.baidu.com/search/spider.html)",
                "Baiduspider",
            ),
            ("UniversalFeedParser/4.2-pre-314-svn +http://feedparser.org/", "feedparser"),
            ("Tiny Tiny RSS/1.11 (http://tt-rss.org/)", "Tiny Tiny RSS"),
            ("python-requests/2.31.0", "python-requests"),
            ("Go-http-client/1.1", "Go-http-client"),
        ] {
            let agent = agent(program.as_bytes());
            assert_eq!((agent.device, agent.browser), ("bot", name), "{program}");
        }
    }

    #[test]
    fn unknown_agents_are_other() {
        for unknown in ["", "-", "\u{fffd}", "Something (else)", "Mozilla/5.0"] {
            is(unknown, ["other", "other", "other"]);
        }
        assert_eq!(agent(b"\xff\xfe").device, "other");
    }

    #[test]
    fn client_hints_take_precedence_over_the_user_agent() {
        let hints = |brands, platform| {
            let agent = agent(CHROME.as_bytes()).with_hints(ClientHints { brands, platform });
            [agent.device, agent.browser, agent.os]
        };
        assert_eq!(
            hints(r#""Chromium";v="122", "Brave";v="122""#, r#""macOS""#),
            ["desktop", "Brave", "macOS"]
        );
        assert_eq!(hints("", ""), ["desktop", "Chrome", "Windows"]);
        assert_eq!(hints(r#""HeadlessChrome";v="122""#, ""), ["bot", "Headless Chrome", "Windows"]);
    }
}
