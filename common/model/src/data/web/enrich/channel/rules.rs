//! The rules that decide a channel, in the order of the default channel groups of Google Analytics 4.
//!
//! Google's rules read source, medium and campaign. If they leave a link unassigned, its other signals decide.

use crate::data::web::enrich::LinkTags;
use std::borrow::Cow;

const CROSS_NETWORK: &str = "cross-network";

/// Values of `utm_medium` by channel, in lower case. [`for_medium`] adds those that only contain a word.
const MEDIA: [(&str, &[&str]); 11] = [
    ("search", &["organic", "search"]),
    (
        "social",
        &["social", "social-network", "social-media", "social network", "social media", "social_media", "sm"],
    ),
    ("email", &["email", "e-mail", "e_mail", "e mail", "mail", "newsletter"]),
    ("link", &["referral", "link", "app"]),
    ("ai", &["ai-assistant"]),
    ("affiliate", &["affiliate", "affiliates"]),
    ("display", &["display", "banner", "expandable", "interstitial", "cpm"]),
    ("audio", &["audio"]),
    ("sms", &["sms"]),
    ("video", &["video"]),
    ("push", &["push", "notification"]),
];

/// Unpaid channels. If source and medium stand for different ones, the first counts.
const UNPAID: [&str; 11] =
    ["shopping", "social", "video", "ai", "search", "link", "email", "affiliate", "audio", "sms", "push"];

/// Paid channels by the category of their source.
const PAID: [(&str, &str); 4] = [
    ("shopping", "paid shopping"),
    ("search", "paid search"),
    ("social", "paid social"),
    ("video", "paid video"),
];

/// Host of the frames in which other sites show Google's banners, with its subdomains.
const BANNER_HOST: &[u8] = b".googlesyndication.com";

/// Facts about a link. A category is empty if the table of sources lacks the name.
pub(super) struct Signals<'a> {
    pub(super) tags: &'a LinkTags,
    /// Category of `utm_source`.
    pub(super) tagged: &'a str,
    /// Category of the network whose ad was clicked.
    pub(super) advertiser: &'a str,
    /// Channel of the referrer or the app alone.
    pub(super) place: &'a str,
    /// Host of the referrer, or an empty text.
    pub(super) referrer: &'a [u8],
}

impl Signals<'_> {
    /// Returns the channel; `None` if it is that of the place.
    pub(super) fn channel(&self) -> Option<Cow<'static, str>> {
        // A campaign's name alone does not make a link of the site itself, or of a spammer, another kind of link.
        if !self.tags.names_origin()
            && (self.tags.campaign.is_none() || matches!(self.place, "internal" | "spam"))
        {
            return None;
        }
        let [source, medium, campaign] =
            [&self.tags.source, &self.tags.medium, &self.tags.campaign].map(|tag| lower_case(tag.as_deref()));
        if campaign.contains(CROSS_NETWORK) {
            return Some(CROSS_NETWORK.into());
        }
        if let Some(channel) =
            self.paid(&medium, &campaign).or_else(|| self.unpaid(&source, &medium, &campaign))
        {
            return Some(channel.into());
        }
        // An unknown medium is a channel of its own. Without a medium, so is an unknown source.
        if !medium.is_empty() {
            Some(medium.into_owned().into())
        } else if !self.tagged.is_empty() {
            Some(self.tagged.to_owned().into())
        } else {
            self.tags.source.clone().map(Cow::Owned)
        }
    }

    fn paid(&self, medium: &str, campaign: &str) -> Option<&'static str> {
        let is_banner = for_medium(medium) == Some("display");
        // The server of Google's banners also counts the clicks on mails and on the ads of other networks, which then have a medium.
        let has_banner_id = self.tags.is_banner && medium.is_empty();
        let has_click_id = has_banner_id || (self.tags.advertisement.is_some() && !self.tags.is_banner);
        if !has_click_id && !is_paid_medium(medium) {
            return is_banner.then_some("display");
        }
        if has_click_id && (is_banner || has_banner_id || self.referrer.ends_with(BANNER_HOST)) {
            return Some("display");
        }
        let category = if is_shopping(campaign) {
            "shopping"
        } else if has_click_id && self.place == "video" {
            // Google's ads on YouTube have the click id of its search.
            "video"
        } else if !self.tagged.is_empty() {
            self.tagged
        } else if has_click_id {
            self.advertiser
        } else if self.tags.source.is_none() {
            self.place
        } else {
            ""
        };
        let by_source = PAID.iter().find(|(name, _)| *name == category);
        let named = by_source.or_else(|| PAID.iter().find(|(name, _)| medium.contains(name)));
        Some(named.map_or(if is_banner { "display" } else { "paid" }, |&(_, channel)| channel))
    }

    fn unpaid(&self, source: &str, medium: &str, campaign: &str) -> Option<&'static str> {
        let by_medium = for_medium(medium);
        let by_source = match source {
            // A plain link says less than any medium.
            _ if !matches!(self.tagged, "" | "link") => Some(self.tagged),
            "firebase" => Some("push"),
            _ => for_name(source).filter(|&channel| medium.is_empty() || matches!(channel, "email" | "sms")),
        };
        let by_campaign = is_shopping(campaign).then_some("shopping");
        // Any unpaid link is organic, so the place tells its kind.
        let by_place = (source.is_empty() && medium == "organic").then_some(self.place);
        let named = [by_campaign, by_source, by_medium, by_place];
        if let Some(channel) =
            UNPAID.into_iter().chain(["display"]).find(|&channel| named.contains(&Some(channel)))
        {
            return Some(channel);
        }
        if self.tags.is_mail && medium.is_empty() && self.tagged.is_empty() {
            return Some("email");
        }
        if !source.is_empty() {
            return None;
        }
        // A search engine lists links that were tagged for other places.
        ["social", "video", "ai", "email", "shopping"].into_iter().find(|&channel| channel == self.place)
    }
}

/// Returns true for the channels of ads.
pub(crate) fn is_paid_channel(channel: &str) -> bool {
    channel.starts_with("paid") || matches!(channel, "display" | CROSS_NETWORK)
}

/// Returns the channel that has this name in lower case.
pub(super) fn for_name(name: &str) -> Option<&'static str> {
    MEDIA.iter().find(|(_, media)| media.contains(&name)).map(|&(channel, _)| channel)
}

/// Returns the channel that a medium in lower case stands for by itself.
fn for_medium(medium: &str) -> Option<&'static str> {
    if let Some(channel) = for_name(medium) {
        Some(channel)
    } else if medium.contains("video") {
        Some("video")
    } else if medium.ends_with("push") || medium.contains("mobile") || medium.contains("notification") {
        Some("push")
    } else {
        None
    }
}

fn is_paid_medium(medium: &str) -> bool {
    medium.contains("cp") || medium.starts_with("paid") || matches!(medium, "ppc" | "retargeting")
}

/// Returns true for `shop_sale`, `eshop` and `homeshopping`, but not for `workshop`.
fn is_shopping(campaign: &str) -> bool {
    let follows_word =
        |at: usize| campaign[..at].ends_with(|last: char| last.is_ascii_lowercase() && last != 'e');
    campaign.contains("shopping") || campaign.match_indices("shop").any(|(at, _)| !follows_word(at))
}

/// Tags in rows keep the spelling of their sender.
fn lower_case(tag: Option<&str>) -> Cow<'_, str> {
    let tag = tag.unwrap_or_default();
    if tag.chars().any(char::is_uppercase) { tag.to_lowercase().into() } else { tag.into() }
}
