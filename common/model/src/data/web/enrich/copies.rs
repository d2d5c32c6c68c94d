//! Copies that translators, caches and archives make of a page, under an address of their own.

use url::{Position, Url};

/// Services that name the original's host in their own, as `www-example-com.translate.goog` does.
const NAMING_HOSTS: [&str; 4] = [TRANSLATE, ".cdn.ampproject.org", ".bing-amp.com", ".webpkgcache.com"];
const TRANSLATE: &str = ".translate.goog";

/// Services with one host for all sites.
const SHARED_HOSTS: [(&str, Layout); 8] = [
    ("web.archive.org", Layout::Path),
    ("wayback.archive-it.org", Layout::Path),
    ("translated.turbopages.org", Layout::Path),
    ("webcache.googleusercontent.com", Layout::Parameter("q")),
    ("translate.googleusercontent.com", Layout::Parameter("u")),
    ("www.translatetheweb.com", Layout::Parameter("a")),
    ("www.translatoruser-int.com", Layout::Parameter("a")),
    ("yandexwebcache.net", Layout::Parameter("url")),
];

/// Place of the original in the address of a copy.
#[derive(Clone, Copy)]
enum Layout {
    /// After a time or a language: `/web/20240312/https://example.com/a`.
    Path,
    Parameter(&'static str),
}

/// Returns true if a host serves copies of other sites.
pub fn serves_copies(host: &str) -> bool {
    NAMING_HOSTS.iter().any(|service| host.ends_with(service))
        || SHARED_HOSTS.iter().any(|(service, _)| host == *service)
}

/// Returns the host that the host of a copy names.
pub fn original_host(host: &str) -> Option<String> {
    let label = NAMING_HOSTS.iter().find_map(|service| host.strip_suffix(service))?;
    // A label with hyphens in its third and fourth place would look like Punycode, so it is wrapped.
    let unwrapped = label.strip_prefix("0-").and_then(|label| label.strip_suffix("-0"));
    let unwrapped =
        unwrapped.or_else(|| label.strip_prefix("1-").filter(|rest| rest.get(2..4) == Some("--")));
    // A dot became a hyphen, and a hyphen two.
    let parts: Vec<String> =
        unwrapped.unwrap_or(label).split("--").map(|part| part.replace('-', ".")).collect();
    Some(parts.join("-")).filter(|host| host.contains('.'))
}

/// Returns the address of the page that a copy shows; `None` for any other address.
pub fn original_address(address: &str) -> Option<String> {
    let host = address.split('/').nth(2).filter(|host| serves_copies(host))?;
    let url = Url::parse(address).ok()?;
    let path = &url[Position::BeforePath..Position::AfterQuery];
    let original = match SHARED_HOSTS.iter().find(|(service, _)| host == *service) {
        Some((_, Layout::Path)) => after_scheme(path)?.to_owned(),
        Some((_, Layout::Parameter(name))) => {
            let (_, value) = url.query_pairs().find(|(key, _)| key == name)?;
            without_search_terms(&value).to_owned()
        }
        None if host.ends_with(TRANSLATE) => original_host(host)? + path,
        None => in_cache_path(path).map(str::to_owned).or_else(|| original_host(host))?,
    };
    let mut original = Url::parse(&format!("https://{original}")).ok()?;
    let pairs = original.query().unwrap_or_default().split('&');
    let query = pairs.filter(|pair| !pair.starts_with("_x_tr_")).collect::<Vec<_>>().join("&");
    original.set_query(Some(query.as_str()).filter(|query| !query.is_empty()));
    Some(original.into())
}

/// Returns the text after the first `/https://` or `/https/`.
fn after_scheme(path: &str) -> Option<&str> {
    let (_, rest) = path.split_once("/http")?;
    Some(rest.strip_prefix('s').unwrap_or(rest).trim_start_matches([':', '/']))
}

/// Returns host and path of `cache:Xy12:https://example.com/a storm`, or of a plain address.
fn without_search_terms(value: &str) -> &str {
    let address = value.split(' ').next().unwrap_or(value);
    let first_label = address.split('.').next().unwrap_or(address);
    &address[first_label.rfind([':', '/']).map_or(0, |at| at + 1)..]
}

/// Returns host and path of `/c/s/example.com/a`.
fn in_cache_path(path: &str) -> Option<&str> {
    let (before_dot, _) = path.split_once('.').filter(|(before, _)| !before.contains('?'))?;
    Some(&path[before_dot.rfind('/')? + 1..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_the_address_of_its_original() {
        for copy in [
            "https://www-my--paper-example.translate.goog/storm?_x_tr_sl=en&id=7&_x_tr_tl=de",
            "https://www-my--paper-example.cdn.ampproject.org/c/s/www.my-paper.example/storm?id=7",
            "https://www-my--paper-example.webpkgcache.com/doc/-/s/www.my-paper.example/storm?id=7",
            "https://web.archive.org/web/20240312101500if_/http://www.my-paper.example/storm?id=7",
            "https://translated.turbopages.org/proxy_u/en-ru.ru.1a-2b/https/www.my-paper.example/storm?id=7",
            "http://webcache.googleusercontent.com/search?q=cache:Xy_1:www.my-paper.example/storm%3Fid%3D7+wind&hl=en",
            "https://translate.googleusercontent.com/translate_c?u=https%3A%2F%2Fwww.my-paper.example%2Fstorm%3Fid%3D7",
        ] {
            let original = original_address(copy);
            assert_eq!(original.as_deref(), Some("https://www.my-paper.example/storm?id=7"), "{copy}");
        }
        for origin in [
            "https://0-my--paper-example-0.cdn.ampproject.org/",
            "https://1-my--paper-example.translate.goog",
        ] {
            assert_eq!(original_address(origin).as_deref(), Some("https://my-paper.example/"));
        }
    }

    #[test]
    fn other_addresses_are_not_copies() {
        for address in [
            "/a/web.archive.org/https://a.example/",
            "https://a-example.translate.goog.b.example/",
            "https://web.archive.org/",
            "https://.translate.goog/",
            "",
        ] {
            assert_eq!(original_address(address), None, "{address}");
        }
    }
}
