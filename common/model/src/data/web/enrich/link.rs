//! Analytics parameters of links: campaigns, click ids, and tags of email software.
//!
//! These parameters are never part of a page's URL.

use crate::data::web::canonical::spelling::{parameters, without_html};
use crate::data::web::personal::without_mail_addresses;
use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meaning {
    Source,
    Medium,
    Campaign,
    Content,
    Term,
    /// Click id of an advertisement on this source.
    Advertisement(&'static str),
    /// The same for a banner.
    Banner(&'static str),
    /// Id that this source adds to all outgoing links, paid or not.
    Network(&'static str),
    /// Tag of email software.
    Mail,
    /// Not counted.
    Nothing,
}

/// Parameters by name, in lower case.
const PARAMETERS: [(&str, Meaning); 63] = [
    ("utm_source", Meaning::Source),
    ("mtm_source", Meaning::Source),
    ("pk_source", Meaning::Source),
    ("utm_medium", Meaning::Medium),
    ("mtm_medium", Meaning::Medium),
    ("pk_medium", Meaning::Medium),
    ("utm_campaign", Meaning::Campaign),
    ("mtm_campaign", Meaning::Campaign),
    ("pk_campaign", Meaning::Campaign),
    ("piwik_campaign", Meaning::Campaign),
    ("mtm_cpn", Meaning::Campaign),
    ("pk_cpn", Meaning::Campaign),
    ("utm_content", Meaning::Content),
    ("mtm_content", Meaning::Content),
    ("pk_content", Meaning::Content),
    ("utm_term", Meaning::Term),
    ("mtm_keyword", Meaning::Term),
    ("mtm_kwd", Meaning::Term),
    ("pk_keyword", Meaning::Term),
    ("pk_kwd", Meaning::Term),
    ("piwik_kwd", Meaning::Term),
    ("gclid", Meaning::Advertisement("Google")),
    ("gbraid", Meaning::Advertisement("Google")),
    ("wbraid", Meaning::Advertisement("Google")),
    ("dclid", Meaning::Banner("Google")),
    ("gad_source", Meaning::Advertisement("Google")),
    ("msclkid", Meaning::Advertisement("Bing")),
    ("yclid", Meaning::Advertisement("Yandex")),
    ("ttclid", Meaning::Advertisement("TikTok")),
    ("twclid", Meaning::Advertisement("X")),
    ("li_fat_id", Meaning::Advertisement("LinkedIn")),
    ("rdt_cid", Meaning::Advertisement("Reddit")),
    ("epik", Meaning::Advertisement("Pinterest")),
    ("sccid", Meaning::Advertisement("Snapchat")),
    ("mc_cid", Meaning::Mail),
    ("mc_eid", Meaning::Mail),
    ("mkt_tok", Meaning::Mail),
    ("_hsenc", Meaning::Mail),
    ("_hsmi", Meaning::Mail),
    ("vero_id", Meaning::Mail),
    ("oly_enc_id", Meaning::Mail),
    ("oly_anon_id", Meaning::Mail),
    ("ck_subscriber_id", Meaning::Mail),
    ("_kx", Meaning::Mail),
    ("fbclid", Meaning::Network("Facebook")),
    ("igshid", Meaning::Network("Instagram")),
    ("igsh", Meaning::Network("Instagram")),
    ("gclsrc", Meaning::Nothing),
    ("gad_campaignid", Meaning::Nothing),
    ("srsltid", Meaning::Nothing),
    ("_ga", Meaning::Nothing),
    ("_gl", Meaning::Nothing),
    ("_gac", Meaning::Nothing),
    ("msockid", Meaning::Nothing),
    ("_openstat", Meaning::Nothing),
    ("ysclid", Meaning::Nothing),
    ("wickedid", Meaning::Nothing),
    ("irclickid", Meaning::Nothing),
    ("s_kwcid", Meaning::Nothing),
    ("ef_id", Meaning::Nothing),
    ("mkwid", Meaning::Nothing),
    ("pcrid", Meaning::Nothing),
    ("sfnsn", Meaning::Nothing),
];

/// Prefixes of analytics parameters. Those that are not in the table above are removed, but not counted.
const PREFIXES: [&str; 5] = ["utm_", "mtm_", "pk_", "hsa_", "piwik_"];

/// Analytics parameters of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkTags {
    /// `utm_source`.
    pub source: Option<String>,
    /// `utm_medium`.
    pub medium: Option<String>,
    /// `utm_campaign`.
    pub campaign: Option<String>,
    /// `utm_content`.
    pub content: Option<String>,
    /// `utm_term`.
    pub term: Option<String>,
    /// Source of a clicked advertisement.
    pub(super) advertisement: Option<&'static str>,
    pub(super) is_banner: bool,
    /// Source that has added its id for any click.
    pub(super) network: Option<&'static str>,
    pub(crate) is_mail: bool,
}

impl LinkTags {
    /// Parses a query string, and gives its values one spelling. If a parameter is repeated, the last one counts. An empty parameter counts as absent.
    pub fn in_query(query: &[u8]) -> Self {
        let mut tags = Self::default();
        let query = String::from_utf8_lossy(query);
        let query = without_html(&query);
        for parameter in query.split('#').take(1).flat_map(parameters) {
            for (name, value) in url::form_urlencoded::parse(parameter.as_bytes()) {
                tags.take(&name, &one_spelling(&value));
            }
        }
        tags
    }

    /// Returns medium, content and term: the tags that only visits keep.
    pub fn visit_tags(&self) -> [&str; 3] {
        [&self.medium, &self.content, &self.term].map(|tag| tag.as_deref().unwrap_or_default())
    }

    /// Returns true if the tags tell a source or a channel, whatever the referrer is.
    pub(crate) fn names_origin(&self) -> bool {
        self.source.is_some() || self.medium.is_some() || self.advertisement.is_some() || self.is_mail
    }

    /// Reads a parameter as it is written. Returns true for analytics parameters, which are not part of a page's URL.
    pub fn take(&mut self, name: &str, value: &str) -> bool {
        let name: Cow<'_, str> = if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
            Cow::Owned(name.to_ascii_lowercase())
        } else {
            Cow::Borrowed(name)
        };
        let Some(&(_, meaning)) = PARAMETERS.iter().find(|(parameter, _)| *parameter == name) else {
            return PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        };
        let text = || {
            Some(without_mail_addresses(value.trim().into()).into_owned()).filter(|value| !value.is_empty())
        };
        match meaning {
            Meaning::Source => self.source = text().filter(|source| source != "(direct)"),
            Meaning::Medium => {
                self.medium = text().filter(|medium| medium != "(none)" && medium != "(not set)")
            }
            Meaning::Campaign => self.campaign = text(),
            Meaning::Content => self.content = text(),
            Meaning::Term => self.term = text(),
            Meaning::Advertisement(source) => self.advertisement = Some(source),
            Meaning::Banner(source) => {
                self.advertisement = Some(source);
                self.is_banner = true;
            }
            Meaning::Network(source) => self.network = Some(source),
            Meaning::Mail => self.is_mail = true,
            Meaning::Nothing => {}
        }
        true
    }
}

/// Returns true if edges fill a dimension from the tags of a link.
pub(crate) fn is_link_dimension(dimension: &str) -> bool {
    matches!(
        dimension,
        "campaign"
            | "visit_campaign"
            | "visit_medium"
            | "visit_content"
            | "visit_term"
            | "source"
            | "visit_source"
    )
}

/// Returns the value that edges store in a dimension if a link has `written`; `None` if links do not change that dimension's spelling.
pub(crate) fn link_spelling(dimension: &str, written: &str) -> Option<String> {
    match dimension {
        "campaign" | "visit_campaign" | "visit_medium" | "visit_content" | "visit_term" => {
            Some(one_spelling(written))
        }
        "source" | "visit_source" => {
            let spelling = one_spelling(written);
            let tags = LinkTags { source: Some(spelling.clone()), ..LinkTags::default() };
            // Known sources keep their name.
            let stored = super::origin(b"", tags, "").source?;
            (*stored == *spelling.as_bytes()).then_some(spelling)
        }
        _ => None,
    }
}

/// Returns a value in lower case and with single spaces. Different people type the links of one campaign.
fn one_spelling(value: &str) -> String {
    lower_with_single_spaces(value.trim())
}

/// Does the same for a part of a value, which may begin or end with a space.
pub(crate) fn lower_with_single_spaces(text: &str) -> String {
    let mut lower = text.to_lowercase().replace(char::is_whitespace, " ");
    let mut previous = None;
    lower.retain(|letter| previous.replace(letter) != Some(' ') || letter != ' ');
    lower
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_of_repeated_parameters_counts_and_an_empty_one_is_absent() {
        let tags = LinkTags::in_query(
            b"a=1&utm_campaign=x&utm_campaign=spring+s%C3%A4le&utm_medium=&UTM_Source=letter#utm_medium=x",
        );
        assert_eq!(tags.campaign.as_deref(), Some("spring säle"));
        assert_eq!((tags.medium.as_deref(), tags.source.as_deref()), (None, Some("letter")));
        assert_eq!(LinkTags::in_query(b"q=1"), LinkTags::default());
    }

    #[test]
    fn parameters_count_although_a_log_or_a_page_escaped_them_again() {
        for query in [
            "utm_source=letter&utm_campaign=Spring%2520sale",
            "x=1&amp;utm_source=letter&amp;utm_campaign=Spring%20sale",
            "x=1&#38;utm_source=letter&amp%3Butm_campaign=Spring+sale",
        ] {
            let tags = LinkTags::in_query(query.as_bytes());
            assert_eq!(
                (tags.source.as_deref(), tags.campaign.as_deref()),
                (Some("letter"), Some("spring sale"))
            );
        }
        assert_eq!(LinkTags::in_query(b"utm_campaign=100%25%20off").campaign.as_deref(), Some("100% off"));
    }

    #[test]
    fn analytics_parameters_are_not_part_of_a_page() {
        for name in ["gclid", "fbclid", "msclkid", "mc_cid", "utm_term", "UTM_ID", "hsa_cam"] {
            assert!(LinkTags::default().take(name, "x"), "{name}");
        }
        for name in ["page", "id", "utm", "gclid2"] {
            assert!(!LinkTags::default().take(name, "x"), "{name}");
        }
    }
}
