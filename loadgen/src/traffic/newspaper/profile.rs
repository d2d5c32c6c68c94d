//! Profile of the newspaper: its readers, their links, its rhythm and its pages.

use std::ops::Range;

pub(super) const HOUR_MS: i64 = 3_600_000;
pub(super) const DAY_MS: i64 = 24 * HOUR_MS;

/// Fraction of visits by new readers.
pub(super) const NEW_READERS: f64 = 0.54;
/// Average that results from the habits in `visit`; a test compares.
pub(super) const PAGES_PER_VISIT: f64 = 2.2;
/// Returning readers per visit of a day.
pub(super) const RETURNING_PER_VISIT: f64 = 0.9;
/// Requests of bots per page view.
pub(super) const BOTS_PER_VIEW: f64 = 0.12;
/// Fraction of articles that readers share.
pub(super) const SHARES: f64 = 0.012;

/// Countries of readers: code, share, and distance of its clocks from UTC in hours.
pub(super) const COUNTRIES: [(&str, f64, i64); 12] = [
    ("GB", 0.46, 0),
    ("IE", 0.11, 0),
    ("US", 0.16, -6),
    ("DE", 0.06, 1),
    ("FR", 0.04, 1),
    ("CA", 0.04, -5),
    ("AU", 0.04, 10),
    ("ES", 0.03, 1),
    ("NL", 0.02, 1),
    ("IN", 0.02, 5),
    ("PL", 0.01, 1),
    ("NZ", 0.01, 12),
];

/// User agents of people: share, and median load time of a page in milliseconds.
pub(in crate::traffic) const AGENTS: [(f64, f64, &str); 13] = [
    (
        0.26,
        640.0,
        "Mozilla/5.0 (iPhone; CPU iPhone OS 18_1 like Mac OS X) AppleWebKit/605.1.15 Version/18.1 Mobile/15E148 Safari/604.1",
    ),
    (
        0.25,
        890.0,
        "Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 Chrome/131.0.0.0 Mobile Safari/537.36",
    ),
    (
        0.05,
        930.0,
        "Mozilla/5.0 (Linux; Android 14) AppleWebKit/537.36 SamsungBrowser/27.0 Chrome/125.0.0.0 Mobile Safari/537.36",
    ),
    (
        0.18,
        410.0,
        "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/131.0.0.0 Safari/537.36",
    ),
    (
        0.06,
        430.0,
        "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 Chrome/131.0.0.0 Safari/537.36 Edg/131.0.0.0",
    ),
    (0.05, 450.0, "Mozilla/5.0 (Windows NT 10.0; Win64; x64; rv:133.0) Gecko/20100101 Firefox/133.0"),
    (
        0.07,
        360.0,
        "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 Version/18.1 Safari/605.1.15",
    ),
    (0.01, 380.0, "Mozilla/5.0 (X11; Linux x86_64; rv:133.0) Gecko/20100101 Firefox/133.0"),
    (
        0.03,
        560.0,
        "Mozilla/5.0 (iPad; CPU OS 17_7 like Mac OS X) AppleWebKit/605.1.15 Version/17.7 Mobile/15E148 Safari/604.1",
    ),
    (0.015, 780.0, "Mozilla/5.0 (Linux; Android 13; SM-X906C) Chrome/131.0.0.0 Safari/537.36"),
    (0.01, 900.0, "Mozilla/5.0 (Android 14; Mobile; rv:133.0) Gecko/133.0 Firefox/133.0"),
    (0.01, 420.0, "Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/130.0.0.0 Safari/537.36 OPR/115.0.0.0"),
    (0.005, 990.0, "Mozilla/5.0 (Windows NT 6.1; WOW64; Trident/7.0; rv:11.0) like Gecko"),
];

/// User agents of bots, with their shares.
pub(in crate::traffic) const BOTS: [(f64, &str); 11] = [
    (0.2, "Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)"),
    (0.14, "Mozilla/5.0 (compatible; bingbot/2.0; +http://www.bing.com/bingbot.htm)"),
    (
        0.17,
        "Mozilla/5.0 AppleWebKit/537.36 (KHTML, like Gecko; compatible; GPTBot/1.2; +https://openai.com/gptbot)",
    ),
    (0.09, "Mozilla/5.0 (compatible; AhrefsBot/7.0; +http://ahrefs.com/robot/)"),
    (0.07, "facebookexternalhit/1.1 (+http://www.facebook.com/externalhit_uatext.php)"),
    (0.07, "Feedly/1.0 (+http://www.feedly.com/fetcher.html; 12 subscribers)"),
    (0.08, "Mozilla/5.0 (compatible; UptimeRobot/2.0; http://www.uptimerobot.com/)"),
    (0.03, "python-requests/2.32.3"),
    (0.02, "curl/8.5.0"),
    (0.03, "Mozilla/5.0 (compatible; YandexBot/3.0; +http://yandex.com/bots)"),
    (
        0.1,
        "Mozilla/5.0 (Linux; Android 6.0.1) Chrome/131.0.0.0 Mobile Safari/537.36 (compatible; Googlebot/2.1)",
    ),
];

/// Links that bring readers: share, referrer, parameters of the link, and the probability that it leads to the front page.
pub(in crate::traffic) const LINKS: [(f64, &str, &str, f64); 20] = [
    (0.33, "", "", 0.75),
    (0.235, "https://www.google.com/", "", 0.22),
    (0.025, "https://www.bing.com/", "", 0.25),
    (0.02, "https://duckduckgo.com/", "", 0.25),
    (0.06, "https://news.google.com/", "", 0.0),
    (0.075, "https://www.facebook.com/", "", 0.02),
    (0.025, "https://www.instagram.com/", "", 0.1),
    (0.02, "https://www.reddit.com/", "", 0.0),
    (0.015, "https://t.co/Qx8bT2kLmN", "", 0.0),
    (0.015, "https://bsky.app/", "", 0.0),
    (0.015, "https://chatgpt.com/", "", 0.05),
    (0.005, "https://www.perplexity.ai/", "", 0.0),
    (0.075, "", "utm_source=Newsletter&utm_medium=email&utm_campaign=morning-briefing", 0.05),
    (0.02, "", "utm_source=Newsletter&utm_medium=email&utm_campaign=weekend-reads", 0.05),
    (
        0.015,
        "https://www.facebook.com/",
        "utm_source=facebook&utm_medium=paid_social&utm_campaign=winter-subscription",
        0.3,
    ),
    (
        0.015,
        "https://www.google.com/",
        "utm_source=google&utm_medium=cpc&utm_campaign=winter-subscription",
        0.4,
    ),
    (0.01, "", "utm_source=App&utm_medium=push&utm_campaign=breaking-news", 0.0),
    (0.015, "https://en.wikipedia.org/", "", 0.1),
    (0.005, "https://www.harbourtown.example/visit/links", "", 0.6),
    (0.005, "https://coastal-walks.example/blog/best-routes", "", 0.1),
];
/// Positions in [`LINKS`] of the newsletters: most of their readers come in the morning.
pub(super) const NEWSLETTERS: Range<usize> = 12..14;
/// Position in [`LINKS`] of Reddit, from which today's surge comes.
pub(super) const SURGE_LINK: u16 = 7;
/// Links to a viral story: share, and position in [`LINKS`].
pub(super) const VIRAL_LINKS: [(f64, usize); 7] =
    [(0.42, 7), (0.26, 5), (0.1, 8), (0.08, 9), (0.07, 0), (0.05, 4), (0.02, 10)];

/// Visits by hour of the reader's day. Their average is 1.
pub(super) const HOURS: [f64; 24] = [
    0.36, 0.20, 0.13, 0.10, 0.13, 0.30, 0.74, 1.22, 1.42, 1.28, 1.17, 1.20, 1.47, 1.33, 1.17, 1.12, 1.17,
    1.31, 1.42, 1.56, 1.70, 1.60, 1.17, 0.73,
];
/// Visits by day of the week, from Monday on.
pub(super) const WEEKDAYS: [f64; 7] = [1.10, 1.08, 1.07, 1.06, 1.02, 0.78, 0.89];
/// Growth per day.
pub(super) const GROWTH: f64 = 0.0035;

pub(super) struct Headline<'a> {
    pub(super) section: &'static str,
    /// With commas between them.
    pub(super) tags: &'static str,
    pub(super) title: &'a str,
}

pub(super) struct ViralStory {
    pub(super) headline: Headline<'static>,
    /// Time from going viral until the present. Each story is viral by the start of today.
    pub(super) ago_ms: i64,
}

/// Oldest first.
pub(super) const VIRAL_STORIES: [ViralStory; 3] = [
    ViralStory {
        headline: Headline {
            section: "Culture",
            tags: "Coast,History",
            title: "The lighthouse keeper who answers every letter",
        },
        ago_ms: 19 * DAY_MS + 5 * HOUR_MS,
    },
    ViralStory {
        headline: Headline {
            section: "News",
            tags: "Harbour,Transport",
            title: "Ferry crew rescues 43 people and a dog",
        },
        ago_ms: 8 * DAY_MS + 2 * HOUR_MS,
    },
    ViralStory {
        headline: Headline {
            section: "News",
            tags: "Harbour,Wildlife",
            title: "A whale swims into the old harbour",
        },
        ago_ms: 100 * 60_000,
    },
];

/// Articles in the order of publication, as lines of `section|tags|title`. The list repeats, with another district for each `{}`.
pub(super) const HEADLINES: &str = include_str!("headlines.txt");
/// Their number is a prime, so that each headline gets each district.
pub(super) const DISTRICTS: [&str; 23] = [
    "Northgate",
    "Saltmarsh",
    "Kingsquay",
    "Millbrook",
    "Westcliff",
    "Ropewalk",
    "Fernhill",
    "Gullhaven",
    "Stonewick",
    "Larkfield",
    "Redsands",
    "Highmoor",
    "Cobble End",
    "Seaholme",
    "Thornby",
    "Whitecove",
    "Brackwater",
    "Marlpool",
    "Dunmere",
    "Foxley",
    "Sandwold",
    "Penwick",
    "Hollowick",
];

pub(super) struct Section {
    pub(super) name: &'static str,
    /// True if regular readers prefer its articles, and others pay for them.
    pub(super) is_in_depth: bool,
    /// Positions in [`AUTHORS`].
    pub(super) authors: Range<usize>,
}

pub(super) static SECTIONS: [Section; 6] = [
    Section { name: "News", is_in_depth: false, authors: 0..3 },
    Section { name: "Politics", is_in_depth: true, authors: 2..4 },
    Section { name: "Business", is_in_depth: true, authors: 4..5 },
    Section { name: "Sport", is_in_depth: false, authors: 5..7 },
    Section { name: "Culture", is_in_depth: false, authors: 7..9 },
    Section { name: "Opinion", is_in_depth: true, authors: 3..5 },
];

pub(super) const AUTHORS: [&str; 9] = [
    "Amina Yusuf",
    "Ben Carter",
    "Clara Novak",
    "Daniel Osei",
    "Ellen Murphy",
    "Farid Rahimi",
    "Grace Liu",
    "Hugo Martin",
    "Isla Fraser",
];

/// Pages that readers find at any time: address, title, weight, and for an old story its time of publication.
pub(super) const LASTING: [(&str, &str, f64, Option<i64>); 5] = [
    ("/weather/", "Weather", 1.6, None),
    ("/tides/", "Tide times", 0.9, Some(1_620_378_000_000)),
    ("/traffic/", "Traffic and ferries", 0.7, None),
    ("/events/", "What's on", 0.6, None),
    ("/recipes/fish-pie/", "Fish pie like grandmother's", 0.5, Some(1_573_812_000_000)),
];

/// Pages of a purchase: address, title, and the fraction of readers who go on to the next one.
pub(super) const CHECKOUT: [(&str, &str, f64); 3] = [
    ("/subscribe/", "Subscribe", 0.4),
    ("/subscribe/checkout/", "Checkout", 0.5),
    ("/thanks/", "Thank you", 0.0),
];
pub(super) const MONTHLY_CENTS: i64 = 900;
pub(super) const YEARLY_CENTS: i64 = 7_900;
/// Fraction of subscriptions that are for a year.
pub(super) const YEARLY_SHARE: f64 = 0.2;
pub(super) const CURRENCY: &str = "GBP";
/// Readiness to subscribe, by the first letters of the visit's channel. It is 1 for other channels.
pub(super) const READINESS: [(&str, f64); 4] =
    [("email", 6.0), ("paid", 3.0), ("direct", 0.5), ("social", 0.3)];

/// Dead links: the page that has the link, and its target.
pub(super) const DEAD_LINKS: [(&str, &str); 4] = [
    ("/traffic/", "/ferries/summer-timetable/"),
    ("/events/", "/events/harbour-festival/tickets/"),
    ("/sport/", "/sport/league-tabel/"),
    ("/recipes/fish-pie/", "/recipes/mashed-potatoes/"),
];

/// Links of stories that leave the site: weight, kind of the event, and target.
pub(super) const OUTWARD_LINKS: [(f64, &str, &str); 6] = [
    (0.32, "outbound_link", "https://council.example/planning"),
    (0.22, "outbound_link", "https://ferries.example/timetable"),
    (0.12, "outbound_link", "https://playhouse.example/tickets"),
    (0.06, "outbound_link", "https://lifeboat.example/donate"),
    (0.19, "download", "https://demo.example/files/tide-tables.pdf"),
    (0.09, "download", "https://council.example/budget.xlsx"),
];
