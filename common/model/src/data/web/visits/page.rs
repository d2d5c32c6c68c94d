//! A page as a step of a visit.

use super::details::{self, DIRECT, LinkDetails};
use super::pack::{Packer, Unpacker};
use super::{VISIT_HEADLINE, dimension, is_view};
use crate::data::events::event::{MAX_DIMENSION_BYTES, OTHER_REQUEST};
use crate::data::schema::PREVIOUS_URL;
use crate::data::web::canonical::{self, KeepParams};
use crate::data::web::enrich::{ERROR, is_paid_channel, is_provider};
use bytes::Bytes;
use std::sync::LazyLock;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Some plug-ins give the homepage a time of publication. It is still not a story.
const HOMEPAGE: &str = "/";

/// Senders have removed the parameters that do not make a page.
static ALL_PARAMETERS: LazyLock<KeepParams> = LazyLock::new(KeepParams::all);

/// Source and campaign of a link, and of the visit that it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) source: Bytes,
    pub(super) campaign: Bytes,
    /// Not part of [`pack`](Self::pack): each form has them at its end.
    pub(super) details: LinkDetails,
}

impl Origin {
    fn from_dimensions(event: &v1::Event) -> Self {
        let [source, campaign] = ["source", "campaign"].map(|name| copied_dimension(event, name));
        Self { source, campaign, details: LinkDetails::default() }
    }

    pub(super) fn text_bytes(&self) -> usize {
        self.source.len() + self.campaign.len()
    }

    pub(super) fn pack(&self, out: &mut Packer) {
        out.text(&self.source);
        out.text(&self.campaign);
    }

    pub(super) fn unpack(input: &mut Unpacker<'_>) -> Option<Self> {
        Some(Self { source: input.text()?, campaign: input.text()?, details: LinkDetails::default() })
    }
}

/// Place of the link that led to a page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkPlace {
    /// Another site, or no known page.
    #[default]
    Outside,
    /// The host of the page.
    SameHost,
    /// Another host of the site.
    OtherHost,
}

/// Link that led to a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    pub(super) origin: Origin,
    /// True if the reader has just followed a tagged link from outside.
    pub(super) is_campaign: bool,
    /// True if the source is from a tag, and not from the referrer.
    pub(super) is_tagged: bool,
    pub(super) place: LinkPlace,
    /// [`url_hash`] of the page with the link, or 0. Browsers tell that page only to its own host.
    pub(super) from: u32,
}

impl Link {
    /// Reads the link from the dimensions of a page's event. With `names_source`, its source is from a tag and not from the referrer.
    ///
    /// `tags` are its values for [`VISIT_TAGS`](super::VISIT_TAGS).
    pub fn new(event: &v1::Event, place: LinkPlace, names_source: bool, tags: [&str; 3]) -> Self {
        let mut origin = Origin::from_dimensions(event);
        let needs_referrer = place == LinkPlace::Outside || !origin.source.is_empty();
        let referrer = if needs_referrer { dimension(event, "referrer") } else { None };
        let previous = dimension(event, PREVIOUS_URL);
        let mut channel = details::text(event, "channel");
        // Users list further providers as internal sources.
        let is_return = place != LinkPlace::Outside
            || referrer.is_some_and(|host| is_provider(host) || channel == "internal");
        let is_tagged = names_source || is_paid_channel(channel);
        if is_return && referrer.is_some() && !is_tagged {
            origin.source = Bytes::new();
            channel = DIRECT;
        }
        origin.details = LinkDetails::new(channel, tags);
        // After a reload or Back, the tracker sends an empty previous URL.
        let is_followed = !is_return && previous.is_none();
        Self {
            is_campaign: is_followed && (is_tagged || !origin.campaign.is_empty()),
            origin,
            is_tagged,
            place,
            from: previous
                .filter(|url| place == LinkPlace::SameHost && !url.is_empty())
                .map_or(0, |url| url_hash(url)),
        }
    }

    /// Returns true if the link has neither a source nor a campaign.
    pub fn is_empty(&self) -> bool {
        self.origin.text_bytes() == 0
    }
}

/// A view, or an error page that a person has seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    pub(super) is_view: bool,
    /// Empty if it is invalid.
    pub(super) url: Bytes,
    /// `None` if the markup of the page is lost.
    pub is_story: Option<bool>,
    /// Link that led to the page.
    pub link: Link,
    /// Tested headline of that link. Not part of [`pack`](Self::pack): each form has it at its end.
    pub(super) headline: Bytes,
}

impl Page {
    /// Returns the page that an event has opened; `None` for all other events.
    pub fn opened_by(event: &v1::Event, link: impl FnOnce() -> Link) -> Option<Self> {
        let is_view = is_view(event);
        let is_error =
            event.kind == OTHER_REQUEST && dimension(event, "request").is_some_and(|name| name == ERROR);
        (is_view || is_error).then(|| Self {
            is_view,
            url: page_url(event),
            is_story: Some(is_on_story(event)),
            link: link(),
            headline: copied_dimension(event, VISIT_HEADLINE),
        })
    }

    pub(super) fn pack(&self, out: &mut Packer) {
        out.flag(self.is_view);
        out.text(&self.url);
        out.flag(self.is_story.is_some());
        out.flag(self.is_story == Some(true));
        self.link.origin.pack(out);
        out.flag(self.link.is_campaign);
        out.flag(self.link.is_tagged);
        // The host matters only when the page arrives.
        out.flag(self.link.place == LinkPlace::Outside);
        out.number(self.link.from.into());
    }

    pub(super) fn unpack(input: &mut Unpacker<'_>) -> Option<Self> {
        Some(Self {
            is_view: input.flag()?,
            url: input.text()?,
            is_story: input.flag()?.then_some(input.flag()?),
            link: Link {
                origin: Origin::unpack(input)?,
                is_campaign: input.flag()?,
                is_tagged: input.flag()?,
                place: if input.flag()? { LinkPlace::Outside } else { LinkPlace::SameHost },
                from: input.number()? as u32,
            },
            headline: Bytes::new(),
        })
    }
}

/// Copies a value, so that no buffer of a post or log stays alive.
fn copied_dimension(event: &v1::Event, name: &str) -> Bytes {
    // Nodes ignore a longer value, and each later event of the visit would copy it.
    let value = dimension(event, name)
        .filter(|value| value.len() <= MAX_DIMENSION_BYTES && str::from_utf8(value).is_ok());
    value.map_or_else(Bytes::new, |value| Bytes::copy_from_slice(value))
}

pub(super) fn url_hash(url: &[u8]) -> u32 {
    xxh3_64(url) as u32
}

fn is_on_story(event: &v1::Event) -> bool {
    event.url != HOMEPAGE && dimension(event, "published_at").is_some_and(|time| !time.is_empty())
}

/// Returns the story on which an event other than a view happened. The reader may have opened another one in a second tab meanwhile.
pub(super) fn own_story(event: &v1::Event) -> Option<Bytes> {
    (!is_view(event) && is_on_story(event)).then(|| page_url(event))
}

/// Returns a copy of the URL under which an event counts; empty if it is invalid.
pub(super) fn page_url(event: &v1::Event) -> Bytes {
    let (Ok(site), Ok(url)) = (str::from_utf8(&event.site), str::from_utf8(&event.url)) else {
        return Bytes::new();
    };
    canonical::url(site, url, &ALL_PARAMETERS)
        .map(|page| Bytes::copy_from_slice(page.url.as_bytes()))
        .unwrap_or_default()
}
