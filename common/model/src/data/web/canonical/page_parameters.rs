//! Parameters that name a page, like `p` in `/?p=17`.
//!
//! A page's canonical link tells them. But many templates only echo the address, with whatever a campaign or a mail has added to it. So the link
//! is believed only if each of its parameters can name a page. Otherwise only well-known ids stay.

use super::spelling::{parameters, without_html};
use super::{fits_block, session};
use crate::data::web::enrich::LinkTags;
use crate::data::web::personal::has_random_run;
use crate::data::web::story::checkout;
use std::borrow::Cow;
use url::form_urlencoded;

/// Most parameters of a page. A link with more is an echo.
const MAX_PARAMETERS: usize = 8;
/// Longest parameter, with its name and its escapes.
const MAX_PARAMETER_BYTES: usize = 256;
/// Words of a last path segment that names its page by itself. A link that adds parameters is probably an echo.
const HEADLINE_WORDS: usize = 3;

/// Names under which content systems number their pages.
const IDS: &str = "\
    article article_id articleid cat id news_id newsid p page_id pageid post post_id postid product_id story story_id storyid topic";
/// Those of them that blogs use, also in a folder.
const IDS_IN_FOLDERS: &str = "cat p page_id";
/// Endings of scripts that show many pages.
const SCRIPTS: &str = "asp aspx cfm cgi jsp php";

/// Parts of the names of parameters that describe a reader, a click or a search.
const PRIVATE_PARTS: &str = "\
    affil cache campaign cart click clid consent contact coupon counter extid firstname fullname invit invoice key lastname login mail member \
    nonce order partner passw phone query recipient redirect refer replyto search secret sess signature source subscriber such surname ticket \
    token track user voucher";
/// The same for whole words of a name. `cid` is a campaign's id more often than a category's.
const PRIVATE_WORDS: &str = "\
    access ad adid aff amp at auth awc cb cid cmp cmpid code customer e from hash icid intcmp irgwc ito jwt k lat lng lon mc medium mmc name ncid \
    next ns ocid otc otp pass pin promo pw pwd q ref reset return rid s sfmc share si sid sig smid sort spm src state tel term text to trk ts u uid \
    utm verify via wt xtor zip";

/// Parameters that name a page, in their canonical spelling.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageParameters(Vec<String>);

impl PageParameters {
    /// No parameters.
    pub const NONE: Self = Self(Vec::new());

    /// Returns the parameters that name a page. `link` is its canonical link, or empty.
    pub fn new(address: &str, link: &str) -> Self {
        let named = match link {
            "" if !address.contains('?') => return Self::NONE,
            "" => Self::from_address(address),
            link => Self::from_link(link),
        };
        // There an id names an order or a person, and a goal must match the page of each order.
        if named != Self::NONE && checkout::is_in_address(address) { Self::NONE } else { named }
    }

    fn from_link(link: &str) -> Self {
        let (path, mut all) = split(link);
        // A page is the same with the tags of a campaign. But beside those of a mail stand the ids of its recipient, under any name.
        let mut tags = LinkTags::default();
        all.retain(|parameter| {
            !form_urlencoded::parse(parameter.as_bytes()).any(|(name, value)| tags.take(&name, &value))
        });
        let last = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let has_headline = last.split('-').count() >= HEADLINE_WORDS;
        if !has_headline
            && !tags.is_mail
            && all.len() <= MAX_PARAMETERS
            && all.iter().all(|parameter| can_name_page(parameter))
        {
            return Self(all);
        }
        Self::select(all, |name, _| is_among(IDS, name))
    }

    /// Returns the parameters of a page whose canonical link is not known: the numbers that a folder or a script gets under a well-known name.
    fn from_address(address: &str) -> Self {
        let (path, all) = split(address);
        let is_script = path.rsplit_once('.').is_some_and(|(_, ending)| is_among(SCRIPTS, ending));
        let names = if is_script || matches!(path, "" | "/") {
            IDS
        } else if path.ends_with('/') {
            IDS_IN_FOLDERS
        } else {
            return Self::NONE;
        };
        Self::select(all, |name, value| {
            is_among(names, name) && value.bytes().all(|byte| byte.is_ascii_digit())
        })
    }

    fn select(mut all: Vec<String>, is_id: impl Fn(&str, &str) -> bool) -> Self {
        all.retain(|parameter| {
            parameter.split_once('=').is_some_and(|(name, value)| is_id(name, value))
                && can_name_page(parameter)
        });
        all.truncate(MAX_PARAMETERS);
        Self(all)
    }

    /// Appends to a canonical URL the parameters whose names it lacks. A URL without room stays as it is.
    pub fn add_to<'a>(&self, url: Cow<'a, str>) -> Cow<'a, str> {
        if self.0.is_empty() {
            return url;
        }
        let mut longer = url.to_string();
        for parameter in &self.0 {
            let name = form_urlencoded::parse(parameter.as_bytes()).next().unwrap_or_default().0;
            let has_name = form_urlencoded::parse(url.split_once('?').unwrap_or_default().1.as_bytes())
                .any(|(kept, _)| kept == name);
            if !has_name {
                longer.push(if longer.contains('?') { '&' } else { '?' });
                longer.push_str(parameter);
            }
        }
        if fits_block(&longer) { longer.into() } else { url }
    }
}

/// Returns the path and the parameters of an address.
fn split(address: &str) -> (&str, Vec<String>) {
    let (page, query) =
        address.split_once('?').filter(|(page, _)| !page.contains('#')).unwrap_or((address, ""));
    let path =
        page.split_once("://").map_or(page, |(_, rest)| rest.trim_start_matches(|letter| letter != '/'));
    if query.is_empty() {
        return (path, Vec::new());
    }
    let query = without_html(query);
    // The parser escapes what browsers do.
    let mut parsed = url::Url::parse("q:").ok();
    let escaped = parsed.as_mut().and_then(|url| {
        url.set_query(query.split('#').next());
        url.query()
    });
    (path, parameters(&escaped.unwrap_or_default().replace('\'', "%27")).collect())
}

fn can_name_page(parameter: &str) -> bool {
    let Some((name, value)) = form_urlencoded::parse(parameter.as_bytes()).next() else { return false };
    parameter.len() <= MAX_PARAMETER_BYTES
        && !session::is_session(&name, &value)
        && !is_private_name(&name.to_ascii_lowercase())
        && is_public_value(&value)
}

fn is_private_name(name: &str) -> bool {
    !name.starts_with(|first: char| first.is_alphabetic())
        || PRIVATE_PARTS.split(' ').any(|part| name.contains(part))
        || name.split(|letter: char| !letter.is_alphabetic()).any(|word| is_among(PRIVATE_WORDS, word))
}

/// Returns false for an empty value, typed words, an address of a person or a page, and a random text.
fn is_public_value(value: &str) -> bool {
    !value.is_empty() && !value.contains(['@', ' ', '+']) && !value.contains("://") && !has_random_run(value)
}

fn is_among(words: &str, word: &str) -> bool {
    words.split(' ').any(|each| each.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::web::canonical::{KeepParams, MAX_URL_BYTES, url};
    use proptest::prelude::*;

    #[test]
    fn a_link_names_the_parameters_of_its_page_unless_it_is_an_echo() {
        for (link, expected) in [
            ("https://a.example/?p=7", "p=7"),
            ("https://a.example/?author=2", "author=2"),
            (
                "/index.php?option=com_content&amp;view=article&id=7#top",
                "option=com_content&view=article&id=7",
            ),
            ("/rezept?gericht=grüne-soße", "gericht=gr%C3%BCne-so%C3%9Fe"),
            ("/recipe?dish=pie&fbclid=x&utm_source=y", "dish=pie"),
            ("/watch?v=aB3dE6gH9jK", "v=aB3dE6gH9jK"),
            ("/a", ""),
            ("/a#b?c=d", ""),
            ("/item?id=7&mc_cid=x&mine=1", "id=7"),
            ("/?story=storm&PHPSESSID=1&mine=1", "story=storm"),
            ("/a?token=abc", ""),
            ("/a?resetKey=abc", ""),
            ("/a?ref=home", ""),
            ("/a?wt.mc_id=7", ""),
            ("/?s=ann+smith", ""),
            ("/a?who=ann+smith", ""),
            ("/a?who=%2B49301234", ""),
            ("/a?who=ann%40b.example", ""),
            ("/a?back=https://b.example/", ""),
            ("/a?firstname=Ann", ""),
            ("/a?subscriber_id=4711", ""),
            ("/a?lat=52.5&lon=13.4", ""),
            ("/a?guccounter=1", ""),
            ("/a?replytocom=17", ""),
            ("/?term=divorce", ""),
            ("/a?x=3a4f0cd2b1e9", ""),
            ("/a?id=123e4567-e89b-12d3-a456-426614174000", ""),
            ("/a?t=1700000000", ""),
            ("/a?amp", ""),
            ("/news/storm-closes-harbour?mine=1", ""),
        ] {
            assert_eq!(PageParameters::from_link(link).0.join("&"), expected, "{link}");
        }
    }

    #[test]
    fn without_a_link_only_numbers_under_well_known_names_stay() {
        for (address, expected) in [
            ("https://a.example/?fbclid=x&p=7&mine=1", "p=7"),
            ("https://a.example?page_id=7", "page_id=7"),
            ("/blog/?p=7", "p=7"),
            ("/news/show.php?id=7", "id=7"),
            ("/app/?id=7", ""),
            ("/shoes.html?p=2", ""),
            ("/?p=abc", ""),
            ("/?p=", ""),
            ("/?page=2", ""),
        ] {
            assert_eq!(PageParameters::from_address(address).0.join("&"), expected, "{address}");
        }
    }

    #[test]
    fn parameters_have_limits() {
        let kept = |query: String| PageParameters::from_link(&format!("/?{query}")).0.len();
        assert_eq!(kept("a=1&".repeat(MAX_PARAMETERS)), MAX_PARAMETERS);
        assert_eq!(kept("a=1&".repeat(MAX_PARAMETERS + 1)), 0);
        assert_eq!(kept("p=1&".repeat(MAX_PARAMETERS + 1)), MAX_PARAMETERS);
        assert_eq!(kept(format!("{:b<MAX_PARAMETER_BYTES$}", "a=")), 1);
        assert_eq!(kept(format!("{:b<MAX_PARAMETER_BYTES$}b", "a=")), 0);
        for (bytes, expected) in [(MAX_URL_BYTES - 4, MAX_URL_BYTES), (MAX_URL_BYTES - 3, MAX_URL_BYTES - 3)]
        {
            let long = "/".repeat(bytes).into();
            let page = PageParameters::from_link("/?p=7").add_to(long);
            assert_eq!(page.len(), expected);
        }
    }

    #[test]
    fn a_parameter_of_the_settings_stays_once() {
        let keep = KeepParams::parse(["a.example:p", "a.example:page"]).unwrap();
        let page = url("a.example", "/?page=2&p=7", &keep).unwrap().url;
        assert_eq!(PageParameters::from_link("/?p=7&lang=de").add_to(page), "/?page=2&p=7&lang=de");
    }

    proptest! {
        #[test]
        fn a_url_with_its_parameters_is_canonical(query in "([a-c]=|&|&amp;|%|25|41|[1xé '\"<#?;+\t]){0,12}") {
            let page = PageParameters::from_link(&format!("/?{query}")).add_to("/".into());
            prop_assert_eq!(&url("a.example", &page, &KeepParams::all()).unwrap().url, &page);
        }
    }
}
