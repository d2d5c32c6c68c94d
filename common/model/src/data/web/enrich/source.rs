//! Sources of visits, by the host of the referrer.

use super::tables::{is_comment, lines};
use crate::data::web::host::without_top_level_domain;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

static BUILT_IN: LazyLock<SourceIndex> =
    LazyLock::new(|| SourceIndex::default().with(include_str!("../../../../data/sources.tsv")));

/// Categories of sources. Each is a channel.
const CATEGORIES: [&str; 9] =
    ["ai", "email", "internal", "link", "search", "shopping", "social", "spam", "video"];

/// Hosts that only send readers back after a payment or a sign-in, with their subdomains.
const PROVIDERS: [&str; 24] = [
    "accounts.google.com",
    "adyen.com",
    "afterpay.com",
    "appleid.apple.com",
    "billing.stripe.com",
    "buy.stripe.com",
    "chargebee.com",
    "checkout.stripe.com",
    "gocardless.com",
    "hooks.stripe.com",
    "login.microsoftonline.com",
    "mollie.com",
    "paddle.com",
    "pay.google.com",
    "pay.klarna.com",
    "payments.amazon.com",
    "payments.klarna.com",
    "paypal.com",
    "payu.com",
    "razorpay.com",
    "recurly.com",
    "saferpay.com",
    "sofort.com",
    "worldpay.com",
];

/// Subdomains that a name registered in many countries can have. `docs.google.com` is not a search engine.
const FRONT_HOSTS: [&str; 4] = ["www.", "m.", "amp.", "smile."];

/// Site or app that refers visitors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source<'a> {
    /// Common name of all its hosts and apps: `Google`.
    pub name: &'a str,
    /// `ai`, `email`, `internal`, `link`, `search`, `shopping`, `social`, `spam` or `video`.
    pub category: &'a str,
}

/// Table of sources: the built-in one, and the lines that a user adds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources(Option<Arc<SourceIndex>>);

/// Error of a line in a table of sources.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct SourcesError {
    line: usize,
    problem: String,
}

impl Sources {
    /// Returns the built-in table.
    pub const fn built_in() -> Self {
        Self(None)
    }

    /// Adds the lines of a table in the form of `data/sources.tsv`. A host of the built-in table gets the new source.
    ///
    /// # Errors
    /// The first line that has another form.
    pub fn parse(table: &str) -> Result<Self, SourcesError> {
        let table = table.trim_start_matches('\u{feff}');
        for (at, line) in (1..).zip(table.lines()).filter(|(_, line)| !is_comment(line)) {
            parse_line(line).map_err(|problem| SourcesError { line: at, problem })?;
        }
        Ok(Self(Some(Arc::new(BUILT_IN.clone().with(table)))))
    }

    fn table(&self) -> &SourceIndex {
        self.0.as_deref().unwrap_or(&BUILT_IN)
    }

    /// Returns the source of a host, which must be in lower case.
    pub fn of_host(&self, host: &str) -> Option<Source<'_>> {
        self.table().find(host)
    }

    /// Returns the source for a value of `utm_source`: the name of a source, or a host.
    pub(super) fn of_name(&self, title: &str) -> Option<Source<'_>> {
        let title = title.trim().to_lowercase();
        let title = match title.as_str() {
            "openai" => "chatgpt",
            "mistral" => "le chat",
            "fb" => "facebook",
            "ig" => "instagram",
            "yt" => "youtube",
            "twitter" => "x",
            "kakaotalk" => "kakao",
            title => title,
        };
        let table = self.table();
        table.by_source_name.get(title).map(|at| table.source(*at)).or_else(|| self.of_host(title))
    }
}

/// Returns the source of a host, which must be in lower case.
pub fn source(host: &str) -> Option<Source<'static>> {
    BUILT_IN.find(host)
}

/// Reads category, name and hosts. Spreadsheets add quotes and empty fields.
fn parse_line(line: &str) -> Result<(&'static str, &str, &str), String> {
    let mut fields: Vec<&str> = line.split('\t').map(|field| field.trim().trim_matches('"').trim()).collect();
    while fields.len() > 3 && fields.last() == Some(&"") {
        fields.pop();
    }
    let [category, name, hosts] = fields[..] else {
        return Err("write category, name and hosts, separated by tabs".to_owned());
    };
    let Some(category) = CATEGORIES.into_iter().find(|candidate| candidate.eq_ignore_ascii_case(category))
    else {
        return Err(format!("{category:?} is not a category: write {}", CATEGORIES.join(", ")));
    };
    if name.is_empty() || hosts.is_empty() {
        return Err("the name or the hosts are missing".to_owned());
    }
    let is_host = |host: &str| {
        let host = host.strip_suffix(".*").unwrap_or(host);
        !host.is_empty() && host.chars().all(|letter| letter.is_alphanumeric() || "-_.".contains(letter))
    };
    match hosts.split_whitespace().find(|host| !is_host(host)) {
        Some(host) => Err(format!(
            "{host:?} is not a host: write hosts like example.com or example.*, separated by spaces"
        )),
        None => Ok((category, name, hosts)),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SourceIndex {
    /// Category and name.
    sources: Vec<(&'static str, String)>,
    /// By host, as positions in `sources`.
    by_host: HashMap<String, usize>,
    /// By host without its top-level domain, for entries like `google.*`.
    by_name: HashMap<String, usize>,
    /// By name in lower case, for `utm_source=google`.
    by_source_name: HashMap<String, usize>,
}

impl SourceIndex {
    /// Adds lines. Later lines replace earlier ones for the same host.
    fn with(mut self, table: &str) -> Self {
        for (category, name, hosts) in lines(table).filter_map(|line| parse_line(line).ok()) {
            let at = self.sources.len();
            self.sources.push((category, name.to_owned()));
            self.by_source_name.insert(name.to_lowercase(), at);
            for host in hosts.split_whitespace() {
                let host = host.to_lowercase();
                let host = host.strip_prefix("www.").unwrap_or(&host);
                match host.strip_suffix(".*") {
                    Some(bare) => self.by_name.insert(bare.to_owned(), at),
                    None => self.by_host.insert(host.to_owned(), at),
                };
            }
        }
        self
    }

    fn source(&self, at: usize) -> Source<'_> {
        let (category, name) = &self.sources[at];
        Source { name, category }
    }

    fn find(&self, host: &str) -> Option<Source<'_>> {
        let parents =
            std::iter::successors(Some(host), |host| host.split_once('.').map(|(_, parent)| parent));
        if let Some(&at) = parents.into_iter().find_map(|host| self.by_host.get(host)) {
            return Some(self.source(at));
        }
        let name = without_top_level_domain(host)?;
        let bare = FRONT_HOSTS.iter().find_map(|front| name.strip_prefix(front)).unwrap_or(name);
        self.by_name.get(bare).map(|&at| self.source(at))
    }
}

pub(crate) fn is_provider(host: &[u8]) -> bool {
    let mut fronts = PROVIDERS.iter().filter_map(|provider| host.strip_suffix(provider.as_bytes()));
    fronts.any(|front| front.is_empty() || front.ends_with(b"."))
}

/// Guesses the category of a host that is not in the table.
pub(super) fn guess_category(host: &str) -> &'static str {
    if is_webmail(host) {
        "email"
    } else if host.starts_with("search.") {
        "search"
    } else {
        "link"
    }
}

/// Returns true for `mail.example.com`, `us2.mail.example.com` and `webmail.example.com`, but not for the domain `mail.com` itself.
fn is_webmail(host: &str) -> bool {
    let mut labels = host.rsplit('.').skip(2);
    labels.any(|label| label == "mail" || label.starts_with("webmail"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_hosts_and_apps_of_a_source_have_its_name() {
        for (host, name, category) in [
            ("www.google.com", "Google", "search"),
            ("google.de", "Google", "search"),
            ("www.google.co.uk", "Google", "search"),
            ("com.google.android.googlequicksearchbox", "Google app", "search"),
            ("news.google.com", "Google News", "search"),
            ("mail.google.com", "Gmail", "email"),
            ("l.facebook.com", "Facebook", "social"),
            ("com.facebook.katana", "Facebook", "social"),
            ("t.co", "X", "social"),
            ("chatgpt.com", "ChatGPT", "ai"),
            ("www.perplexity.ai", "Perplexity", "ai"),
            ("m365.cloud.microsoft", "Copilot", "ai"),
            ("x.ai", "Grok", "ai"),
            ("chat.mistral.ai", "Le Chat", "ai"),
            ("duck.ai", "Duck.ai", "ai"),
            ("deref-gmx.co.uk", "GMX", "email"),
            ("m.youtube.com", "YouTube", "video"),
            ("www.amazon.co.jp", "Amazon", "shopping"),
        ] {
            assert_eq!(source(host), Some(Source { name, category }), "{host}");
        }
        for unknown in ["notgoogle.com", "google", "x", "linux.com", "(other)", "www.googlewatch.example"] {
            assert_eq!(source(unknown), None, "{unknown}");
        }
        for (value, name) in [(" Google ", "Google"), ("fb", "Facebook"), ("chatgpt.com", "ChatGPT")] {
            assert_eq!(Sources::default().of_name(value).map(|source| source.name), Some(name));
        }
    }

    #[test]
    fn all_built_in_lines_can_be_read() {
        assert_eq!(Sources::parse(include_str!("../../../../data/sources.tsv")).err(), None);
    }

    #[test]
    fn a_user_adds_and_replaces_sources() {
        // A spreadsheet has saved it.
        let table = "\u{feff}# Ours\r\nlink\tHarbour Town\tharbourtown.example www.Harbour.*\t\r\n\t\r\nSocial\t\"Our Forum\"\treddit.com\r\n";
        let sources = Sources::parse(table).unwrap();
        for (host, name, category) in [
            ("news.harbourtown.example", "Harbour Town", "link"),
            ("harbour.co.uk", "Harbour Town", "link"),
            ("old.reddit.com", "Our Forum", "social"),
            ("www.google.com", "Google", "search"),
        ] {
            assert_eq!(sources.of_host(host), Some(Source { name, category }), "{host}");
        }
        assert_eq!(sources.of_name("harbour town").map(|source| source.category), Some("link"));
        assert_eq!(
            source("reddit.com").map(|source| source.name),
            Some("Reddit"),
            "other tables stay as they are"
        );
    }

    #[test]
    fn an_error_names_the_line_and_the_remedy() {
        for (line, problem) in [
            ("link Harbour harbour.example", "separated by tabs"),
            ("blog\tHarbour\tharbour.example", "write ai, email"),
            ("link\tHarbour\thttps://harbour.example/", "write hosts like example.com"),
            ("link\t\tharbour.example", "missing"),
        ] {
            let error = Sources::parse(&format!("# Ours\n{line}\n")).unwrap_err().to_string();
            assert!(error.starts_with("line 2: ") && error.contains(problem), "{error}");
        }
    }
}
