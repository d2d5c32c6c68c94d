//! Recognizes bots by their user agents.

use super::tables::{constant_pattern, lines};
use aho_corasick::{AhoCorasick, Input, MatchKind};
use regex::bytes::Regex;
use std::sync::LazyLock;

/// Name and class of a bot that is not in the table.
const UNKNOWN: Bot = Bot { name: "bot", class: "bot" };

/// Name and class of a program that only tells its name.
const PROGRAM: Bot = Bot { name: "bot", class: "library" };

/// Bots that pretend to be a browser, but add what they are: `Safari/537.36 (compatible; NewsBot/1.0)`.
///
/// A space after "bot" is not enough, because phones have such names: `Android 7.0; M bot 60`. CUBOT is a brand of phones.
static IN_BROWSER: LazyLock<Regex> = LazyLock::new(|| {
    constant_pattern(concat!(
        r"(?i-u)(?:(?:^|[^u]|[^c]u|^u)bots?|spider|scraper|fetcher|scanner|checker|monitor(?:ing)?|validator|archiver|preview|synthetics?)(?:[^a-z0-9_ ]|$)",
        r"|crawl|headless|gecko.*compatible;|compatible;[^)]*\+ ?http",
    ))
});

/// Programs that name neither a browser nor a phone, but what they do, or an address for complaints. `(compatible; Name/1.0)` is a browser's form
/// without the system that each browser names.
static WITHOUT_BROWSER: LazyLock<Regex> = LazyLock::new(|| {
    constant_pattern(concat!(
        r"(?i-u)(?:^|[^u]|[^c]u|^u)bot|crawl|spider|slurp|fetch|archiver|feed|scrap|scan|preview|headless|monitor|uptime|valid|check|probe|analy[sz]",
        r"|index|resolver|screenshot|python|http|www\.|[\w.-]@[\w-]+\.|[\w-]\.(?:com|net|org|io|info)\b|\(compatible; [^;()]+/[\d.]+\)",
    ))
});

/// Only names, perhaps with a version: `test`, `backup-check/1.0`. Browsers tell more, except for `Mozilla/5.0`, which Apple Mail sends.
static NAME_AND_VERSION: LazyLock<Regex> = LazyLock::new(|| {
    constant_pattern(
        r"(?-u)^(?:[^M/();]|M[^o/();])[^/();]*(?:/v?\d| v?\d+\.\d)[^ /();]*$|^[^/();]*\w[^/();]*$",
    )
});

static TABLE: LazyLock<BotPatterns> =
    LazyLock::new(|| BotPatterns::new(include_str!("../../../../data/bots.tsv")));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bot {
    pub(super) name: &'static str,
    /// Class of the bot: `search engine`, `ai crawler`, `monitor` and others.
    pub(super) class: &'static str,
}

struct BotPatterns {
    /// By index of the pattern in `texts`.
    entries: Vec<Entry>,
    texts: AhoCorasick,
}

struct Entry {
    bot: Bot,
    text: &'static str,
    place: Place,
}

/// User agents in which a text identifies a bot.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Anywhere,
    /// `^`: at the beginning.
    Beginning,
    /// `~`: if neither a browser nor a phone is named. Otherwise a person uses the app of this name.
    WithoutBrowser,
}

impl BotPatterns {
    fn new(table: &'static str) -> Self {
        let mut entries = Vec::new();
        for line in lines(table) {
            let mut fields = line.split('\t');
            let (Some(class), Some(name), Some(text)) = (fields.next(), fields.next(), fields.next()) else {
                continue;
            };
            let (place, text) = match text.as_bytes() {
                [b'^', ..] => (Place::Beginning, &text[1..]),
                [b'~', ..] => (Place::WithoutBrowser, &text[1..]),
                _ => (Place::Anywhere, text),
            };
            entries.push(Entry { bot: Bot { name, class }, text, place });
        }
        let texts = entries.iter().map(|entry| entry.text);
        let texts = match AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(texts) {
            Ok(texts) => texts,
            Err(error) => unreachable!("the table is a constant: {error}"),
        };
        Self { entries, texts }
    }

    /// Returns the first bot whose text is in the user agent as whole words.
    fn find(&self, agent: &[u8], names_browser: bool) -> Option<Bot> {
        let mut start = 0;
        while let Some(hit) = self.texts.find(Input::new(agent).range(start..)) {
            let entry = &self.entries[hit.pattern().as_usize()];
            let is_in_place = match entry.place {
                Place::Anywhere => true,
                Place::Beginning => hit.start() == 0,
                Place::WithoutBrowser => !names_browser,
            };
            if is_in_place && is_word_boundary(agent, hit.start()) && is_word_boundary(agent, hit.end()) {
                return Some(entry.bot);
            }
            start = hit.start() + 1;
        }
        None
    }
}

/// Returns true unless the position is between two letters or digits.
fn is_word_boundary(text: &[u8], position: usize) -> bool {
    let is_in_word =
        |at: Option<usize>| at.and_then(|at| text.get(at)).is_some_and(u8::is_ascii_alphanumeric);
    !(is_in_word(position.checked_sub(1)) && is_in_word(Some(position)))
}

/// Returns the bot that sends a user agent; `None` for people. A user agent `names_browser` if it contains the name of a browser or phone.
pub(super) fn find(agent: &[u8], names_browser: bool) -> Option<Bot> {
    let unlisted = || {
        if names_browser {
            IN_BROWSER.is_match(agent).then_some(UNKNOWN)
        } else if WITHOUT_BROWSER.is_match(agent) {
            Some(UNKNOWN)
        } else {
            NAME_AND_VERSION.is_match(agent).then_some(PROGRAM)
        }
    };
    TABLE.find(agent, names_browser).or_else(unlisted)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PHONE: &str = "Mozilla/5.0 (Linux; Android 13; SM-A536B; wv) AppleWebKit/537.36 (KHTML, like Gecko) Version/4.0 \
                         Chrome/122.0.0.0 Mobile Safari/537.36";

    #[test]
    fn bots_have_a_name_and_a_class() {
        for (agent, name, class) in [
            (
                "Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)",
                "Googlebot",
                "search engine",
            ),
            (
                "Mozilla/5.0 AppleWebKit/537.36 (KHTML, like Gecko; compatible; GPTBot/1.2; +https://openai.com/gptbot)",
                "GPTBot",
                "ai crawler",
            ),
            ("Mozilla/5.0 (compatible; ClaudeBot/1.0; +claudebot@anthropic.com)", "ClaudeBot", "ai crawler"),
            (
                "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) HeadlessChrome/122.0 Safari/537.36",
                "Headless Chrome",
                "headless browser",
            ),
            ("curl/8.5.0", "curl", "library"),
            ("kube-probe/1.29", "Kubernetes", "monitor"),
            ("Viber/21.9.0.3", "Viber preview", "preview"),
            ("okhttp/4.12.0", "okhttp", "library"),
            // Edges count the events that servers post with libraries.
            ("Java-http-client/21.0.1", "Java", "library"),
            ("analytics-python/2.3.3", "Segment library", "library"),
            ("a new Bot/1.0", "bot", "bot"),
            ("distilator/0.1 (http://people.example/~ann/)", "bot", "bot"),
            ("Mozilla/5.0 (compatible; Thing/1.0)", "bot", "bot"),
            ("backup/1.0", "bot", "library"),
        ] {
            assert_eq!(find(agent.as_bytes(), false), Some(Bot { name, class }), "{agent}");
        }
    }

    #[test]
    fn bots_in_the_disguise_of_a_browser_are_recognized() {
        for addition in [
            "(compatible; Thing/1.0; +https://thing.example)",
            "ThingBot/1.0",
            "site-checker/2",
            "Thing crawler 2",
        ] {
            let agent = format!("{PHONE} {addition}");
            assert_eq!(find(agent.as_bytes(), true), Some(UNKNOWN), "{agent}");
        }
    }

    #[test]
    fn people_in_apps_and_on_phones_with_odd_names_are_no_bots() {
        for addition in [
            "",
            "Viber/21.9.0.3",
            "QQ/9.0.20.600 StudyMode/0 CurrentMode/0 CurrentFontScale/1.0",
            "DailyNews/5.1 (https://news.example/app)",
            "okhttp/4.12.0",
            "NetNewsWire/6.1",
            "Instagram 94.0 Android (22/5.1; 320dpi; CUBOT; S550 Pro)",
        ] {
            let agent = format!("{PHONE} {addition}");
            assert_eq!(find(agent.as_bytes(), true), None, "{agent}");
        }
        for browser in [
            "Mozilla/5.0 (Linux; Android 9; CUBOT X19) Chrome/88.0 Mobile Safari/537.36",
            "Mozilla/5.0 (Linux; Android 7.0; M bot 60 Build/NRD90M) Chrome/58.0 Mobile Safari/537.36",
            "Mozilla/4.0 (compatible; MSIE 7.0; Windows NT 5.1; EmbeddedWB 14.52 from: http://www.add-on.example/)",
        ] {
            assert_eq!(find(browser.as_bytes(), true), None, "{browser}");
        }
        assert_eq!(find(b"Mozilla/5.0", false), None, "Apple Mail");
    }

    #[test]
    fn texts_match_whole_words_at_their_place() {
        let table = BotPatterns::new(
            "# comment\nlibrary\tx\nlibrary\tFetcher\t^fetcher/\nmonitor\tUp\tup-check\npreview\tChat\t~Chat\n",
        );
        let name =
            |agent: &str, names_browser| table.find(agent.as_bytes(), names_browser).map(|bot| bot.name);
        assert_eq!(name("fetcher/1", false), Some("Fetcher"));
        assert_eq!(name("my fetcher/1", false), None);
        assert_eq!(name("my fetcher/1 up-check", false), Some("Up"));
        assert_eq!(name("startup-check up-checks", false), None);
        assert_eq!(name("startup-check up-check/2", true), Some("Up"));
        assert_eq!(name("Chat/1", false), Some("Chat"));
        assert_eq!(name("Chat/1", true), None);
    }
}
