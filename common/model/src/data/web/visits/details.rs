//! Channel and further tags of the link that starts a visit.
//!
//! A sale happens on `/thanks`, which the buyer reaches from the checkout. Only the visit's first link tells if an ad or a search has brought
//! the buyer, so each event of the visit repeats these texts.
//!
//! Invariant: binary forms have them at their end. A stored form that ends before them reads as not recorded.

use super::pack::{Packer, Unpacker};
use super::{VISIT_CHANNEL, VISIT_TAGS, add_dimension, dimension};
use crate::data::web::enrich::is_paid_channel;
use bytes::Bytes;
use tidemark_proto::v1;

/// Each event of the visit repeats the texts, and they must fit into a cookie.
const MAX_TEXT_BYTES: usize = 128;
/// Channel of a visit without a source.
pub(super) const DIRECT: &str = "direct";

/// Channel, medium, content and term, each on a line. Empty if they were not recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkDetails(Bytes);

impl LinkDetails {
    /// Takes the channel of a first view, and the values for [`VISIT_TAGS`].
    pub fn new(channel: &str, tags: [&str; 3]) -> Self {
        // The reader has come back to an open page, or from a payment.
        let channel = if channel == "internal" && tags[0].is_empty() { DIRECT } else { channel };
        // Nearly every page after the first one has this link.
        if channel == DIRECT && tags.iter().all(|tag| tag.is_empty()) {
            return Self(Bytes::from_static(DIRECT.as_bytes()));
        }
        let mut lines = String::new();
        for text in [channel].into_iter().chain(tags) {
            lines.extend(text[..text.floor_char_boundary(MAX_TEXT_BYTES)].split('\n'));
            lines.push('\n');
        }
        lines.truncate(lines.trim_end_matches('\n').len());
        Self(lines.into())
    }

    /// Returns the names and values of the dimensions that are not empty.
    pub fn dimensions(&self) -> impl Iterator<Item = (&'static str, Bytes)> {
        let lines = [VISIT_CHANNEL].into_iter().chain(VISIT_TAGS).zip(self.0.split(|&byte| byte == b'\n'));
        lines.filter(|(_, line)| !line.is_empty()).map(|(name, line)| (name, self.0.slice_ref(line)))
    }

    /// Returns true if one of two links is an ad, and their channels differ. A channel that was not recorded differs from none.
    pub(super) fn differs_by_ad(&self, other: &Self) -> bool {
        let channels = [self.channel(), other.channel()];
        channels[0] != channels[1] && !channels.contains(&"") && channels.into_iter().any(is_paid_channel)
    }

    pub(super) fn channel(&self) -> &str {
        let line = self.0.split(|&byte| byte == b'\n').next();
        line.and_then(|line| str::from_utf8(line).ok()).unwrap_or_default()
    }

    pub(super) fn label(&self, event: &mut v1::Event) {
        for (name, value) in self.dimensions() {
            add_dimension(event, name, &value);
        }
    }

    pub(super) fn pack(&self, out: &mut Packer) {
        out.text(&self.0);
    }

    /// A form without details ends here, or goes on with zeros.
    pub(super) fn unpack(input: &mut Unpacker<'_>) -> Self {
        Self(input.text().unwrap_or_default())
    }
}

pub(super) fn tags(event: &v1::Event) -> [&str; 3] {
    VISIT_TAGS.map(|name| text(event, name))
}

pub(super) fn text<'a>(event: &'a v1::Event, name: &str) -> &'a str {
    dimension(event, name).and_then(|value| str::from_utf8(value).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ad_does_not_end_a_stored_visit_without_a_channel() {
        let ad = LinkDetails::new("paid search", ["cpc", "", ""]);
        assert!(ad.differs_by_ad(&LinkDetails::new("search", [""; 3])));
        assert!(!ad.differs_by_ad(&LinkDetails::new("paid search", [""; 3])));
        assert!(!ad.differs_by_ad(&LinkDetails::unpack(&mut Unpacker::new(&[]))));
    }

    #[test]
    fn a_text_is_cut_between_letters_and_stays_in_its_dimension() {
        let longest = "é".repeat(MAX_TEXT_BYTES / 2);
        let too_long = format!("a{longest}");
        let mut event = v1::Event::default();
        LinkDetails::new("own\nname", ["", &longest, &too_long]).label(&mut event);
        assert_eq!(text(&event, VISIT_CHANNEL), "ownname");
        assert_eq!(tags(&event), ["", &longest, &too_long[..MAX_TEXT_BYTES - 1]]);
    }
}
