//! Profile of the newspaper: its readers, their links, its rhythm and its pages.
//!
//! Owns: the tables. Does not own: drawing from them.

use std::ops::Range;

pub(super) const HOUR_MS: i64 = 3_600_000;
pub(super) const DAY_MS: i64 = 24 * HOUR_MS;

/// Habits of a group of readers.
pub(super) struct Habits {
    pub(super) new_share: f64,
    /// Probability that a reader opens another page.
    pub(super) reads_on: f64,
}

pub(super) const USUAL_READERS: Habits = Habits { new_share: 0.54, reads_on: 0.53 };
pub(super) const VIRAL_READERS: Habits = Habits { new_share: 0.885, reads_on: 0.2 };
/// Average that results from [`USUAL_READERS`]; a test compares.
pub(super) const PAGES_PER_VISIT: f64 = 2.1;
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
    (0.075, "", "utm_source=newsletter&utm_medium=email&utm_campaign=morning-briefing", 0.05),
    (0.02, "", "utm_source=newsletter&utm_medium=email&utm_campaign=weekend-reads", 0.05),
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
    (0.01, "", "utm_source=app&utm_medium=push&utm_campaign=breaking-news", 0.0),
    (0.015, "https://en.wikipedia.org/", "", 0.1),
    (0.005, "https://www.harbourtown.example/visit/links", "", 0.6),
    (0.005, "https://coastal-walks.example/blog/best-routes", "", 0.1),
];
/// Positions in [`LINKS`] of the newsletters: most of their readers come in the morning.
pub(super) const NEWSLETTERS: Range<usize> = 12..14;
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
pub(super) const GROWTH: f64 = 0.004;

pub(super) struct ViralStory {
    pub(super) title: &'static str,
    pub(super) section: &'static str,
    /// Time from going viral until the present.
    pub(super) ago_ms: i64,
    /// Additional visits at the peak, as a multiple of the average.
    pub(super) peak: f64,
}

/// Oldest first.
pub(super) const VIRAL_STORIES: [ViralStory; 3] = [
    ViralStory {
        title: "The lighthouse keeper who answers every letter",
        section: "culture",
        ago_ms: 19 * DAY_MS + 5 * HOUR_MS,
        peak: 3.0,
    },
    ViralStory {
        title: "Ferry crew rescues 43 people and a dog",
        section: "news",
        ago_ms: 8 * DAY_MS + 2 * HOUR_MS,
        peak: 4.5,
    },
    ViralStory {
        title: "A whale swims into the old harbour",
        section: "news",
        ago_ms: 100 * 60_000,
        peak: 2.2,
    },
];

/// Subjects and news of a section. Each combination is a title.
pub(super) struct Section {
    pub(super) name: &'static str,
    /// Articles on a working day.
    pub(super) articles: usize,
    pub(super) subjects: &'static [&'static str],
    pub(super) news: &'static [&'static str],
}

pub(super) const SECTIONS: [Section; 6] = [
    Section {
        name: "news",
        articles: 5,
        subjects: &[
            "Harbour bridge",
            "Night bus line 7",
            "Old town library",
            "North beach",
            "Central station",
            "The fish market",
            "Castle school",
        ],
        news: &[
            "reopens after two years",
            "closes for repairs until spring",
            "gets a new name",
            "to stay open at weekends",
            "damaged by storm",
            "is too small, says report",
        ],
    },
    Section {
        name: "politics",
        articles: 2,
        subjects: &["City council", "Mayor", "Planning committee", "Regional government"],
        news: &[
            "votes for cheaper tickets",
            "delays decision on housing",
            "approves budget for schools",
            "answers questions about the harbour tunnel",
            "wants more trees in the centre",
        ],
    },
    Section {
        name: "business",
        articles: 2,
        subjects: &["Shipyard", "Family bakery", "Wind farm operator", "Local bank", "Bicycle maker"],
        news: &[
            "hires 200 people",
            "moves to the old port",
            "reports a record year",
            "looks for a successor",
            "cuts prices",
        ],
    },
    Section {
        name: "sport",
        articles: 3,
        subjects: &[
            "Harbour United",
            "Women's rowing team",
            "City marathon",
            "Ice hockey club",
            "Chess champion, 14,",
        ],
        news: &[
            "wins in the last minute",
            "loses again at home",
            "breaks the record",
            "signs a new coach",
            "reaches the final",
        ],
    },
    Section {
        name: "culture",
        articles: 1,
        subjects: &["Film festival", "Jazz cellar", "Open-air theatre", "Maritime museum"],
        news: &[
            "announces its programme",
            "celebrates 50 years",
            "sells out in an hour",
            "invites children for free",
        ],
    },
    Section {
        name: "opinion",
        articles: 1,
        subjects: &["Our harbour", "The new timetable", "Free parking"],
        news: &["deserves better", "is a good idea, badly done", "costs us all", "can wait"],
    },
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

/// Pages that readers find at any time: address, title and weight.
pub(super) const LASTING: [(&str, &str, f64); 6] = [
    ("/weather/", "Weather", 1.6),
    ("/tides/", "Tide times", 0.9),
    ("/traffic/", "Traffic and ferries", 0.7),
    ("/events/", "What's on", 0.6),
    ("/recipes/fish-pie/", "Fish pie like grandmother's", 0.5),
    ("/subscribe/", "Subscribe", 0.3),
];
