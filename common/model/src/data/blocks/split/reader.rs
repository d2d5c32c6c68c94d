//! Validates the events of a batch, and interns their texts.

use super::names::{ColumnName, ColumnNames};
use crate::data::blocks::derived_id::DerivedId;
use crate::data::blocks::order::effective_id;
use crate::data::blocks::sharding::{ShardCount, ShardId, page_hash};
use crate::data::events::event::{MAX_DIMENSION_BYTES, TimeRules, check_kind, check_value, visitor_hash};
use crate::data::events::event_ref::{AsEventRef, EventRef, as_text};
use crate::data::events::properties;
use crate::data::events::refund::stored_value;
use crate::data::events::sender_clock::ReceiverClock;
use crate::data::frames::dictionary::{Dictionary, mix};
use crate::data::schema::Schema;
use crate::data::time::{BucketStart, EventTime};
use crate::data::web::canonical::{self, CanonicalUrl, KeepParams};
use hashbrown::HashTable;
use std::borrow::Cow;
use std::collections::BTreeMap;
use tidemark_proto::v1;
use tidemark_proto::v1::{IgnoredWhy, Reason};
use xxhash_rust::xxh3::xxh3_64;

/// Largest number of ignored names in an acknowledgement. Further names are listed under the empty name.
const MAX_IGNORED_NAMES: usize = 64;

/// Dimensions that an event gets from the parameters of its URL.
pub(super) const URL_DIMENSIONS: [&str; 3] = ["campaign", "channel", "source"];

/// Rules for splitting a batch.
#[derive(Clone, Copy, Debug)]
pub struct SplitRules<'a> {
    /// Values that the schema lacks are reported as ignored, because only raw events keep them. Blocks have up to 64 dimensions and 64 values,
    /// whether or not the schema has them.
    pub schema: Option<&'a Schema>,
    /// Query parameters that stay in URLs.
    pub keep_params: &'a KeepParams,
    /// Accepted event times.
    pub times: TimeRules,
    /// Number of shards of the cluster.
    pub shards: ShardCount,
}

/// Function that returns the URL under which an event counts.
pub(super) type UrlRule = for<'a> fn(&str, &'a str, &KeepParams) -> Result<CanonicalUrl<'a>, Reason>;

/// Valid event, with its texts as ids of the batch's dictionary.
pub(super) struct ValidEvent {
    pub(super) page: u32,
    pub(super) time_ms: i64,
    /// True if a repetition of the event may have another time.
    pub(super) is_timed_by_receiver: bool,
    pub(super) kind: u32,
    pub(super) visitor: u64,
    /// End of its entries in `BatchReader::dimensions` and `BatchReader::values`. They begin at the end of the previous event's.
    pub(super) dimensions_end: u32,
    pub(super) values_end: u32,
}

/// Event that gets a block of its own.
pub(super) struct EventWithId {
    /// Position in `BatchReader::events`.
    pub(super) at: u32,
    pub(super) identity: DerivedId,
    pub(super) order: Option<bool>,
    pub(super) order_sender: i32,
}

/// Distinct pair of site and URL, as received.
pub(super) struct ReceivedPage<'a> {
    pub(super) hash: u64,
    pub(super) site: &'a [u8],
    pub(super) url: &'a [u8],
    pub(super) read: Result<CanonicalPage, Reason>,
}

/// Canonical site and URL of a page, computed once.
#[derive(Clone, Copy)]
pub(super) struct CanonicalPage {
    pub(super) site: u32,
    pub(super) url: u32,
    pub(super) shard: ShardId,
    pub(super) campaign: Option<u32>,
    pub(super) channel: Option<u32>,
    pub(super) source: Option<u32>,
}

/// Events of a batch that were read so far.
pub(super) struct BatchReader<'a> {
    pub(super) rules: &'a SplitRules<'a>,
    url_rule: UrlRule,
    pub(super) sealed_at: EventTime,
    pub(super) clock: ReceiverClock,
    pub(super) texts: Dictionary,
    /// Last site, as received and in canonical form.
    last_site: Option<(&'a [u8], Cow<'a, str>)>,
    /// Last kind, as received, and its id.
    last_kind: Option<(&'a [u8], u32)>,
    pub(super) pages: Vec<ReceivedPage<'a>>,
    page_index: HashTable<u32>,
    /// Number of events by page, including rejected ones.
    pub(super) page_events: Vec<usize>,
    pub(super) dimension_names: ColumnNames<'a>,
    pub(super) value_names: ColumnNames<'a>,
    pub(super) events: Vec<ValidEvent>,
    /// By ascending position.
    pub(super) with_ids: Vec<EventWithId>,
    /// Pairs of name and text for all events, end to end.
    pub(super) dimensions: Vec<(u32, u32)>,
    /// Pairs of name and value for all events, end to end.
    pub(super) values: Vec<(u32, u64)>,
    /// Position in `events` and properties of each event that has some, ascending.
    pub(super) properties: Vec<(u32, &'a str)>,
    pub(super) rejected: Vec<v1::Rejection>,
    pub(super) rejected_by: BTreeMap<(String, BucketStart, i32), u32>,
    pub(super) ignored: BTreeMap<(i32, String), u32>,
}

impl<'a> BatchReader<'a> {
    pub(super) fn new(
        rules: &'a SplitRules<'a>,
        url_rule: UrlRule,
        sealed_at: EventTime,
        clock: ReceiverClock,
        events: usize,
        reserved_dimensions: &[String],
    ) -> Self {
        let mut texts = Dictionary::default();
        texts.intern("");
        let mut dimension_names = ColumnNames::default();
        let mut value_names = ColumnNames::default();
        if let Some(schema) = rules.schema {
            // The schema comes first, so that unknown names cannot take its columns.
            for name in reserved_dimensions {
                dimension_names.id(name);
            }
            let values = schema.measures().iter().filter_map(|measure| measure.aggregate.value());
            for name in values {
                value_names.id(name);
            }
        }
        Self {
            rules,
            url_rule,
            sealed_at,
            clock,
            texts,
            last_site: None,
            last_kind: None,
            pages: Vec::new(),
            page_index: HashTable::new(),
            page_events: Vec::new(),
            dimension_names,
            value_names,
            events: Vec::with_capacity(events),
            with_ids: Vec::new(),
            dimensions: Vec::new(),
            values: Vec::new(),
            properties: Vec::new(),
            rejected: Vec::new(),
            rejected_by: BTreeMap::new(),
            ignored: BTreeMap::new(),
        }
    }

    /// Returns the dimensions of the schema that events have, if the others have taken the columns of further names.
    pub(super) fn fewer_reserved_dimensions(&self) -> Option<Vec<String>> {
        let schema = self.rules.schema?;
        if self.ignored.keys().all(|(why, _)| *why != i32::from(IgnoredWhy::DroppedName)) {
            return None;
        }
        let mut is_used = vec![false; self.dimension_names.len()];
        for &(name, _) in &self.dimensions {
            is_used[name as usize] = true;
        }
        let used = schema.dimensions().iter().zip(is_used).filter(|(_, is_used)| *is_used);
        Some(used.map(|(name, _)| name.clone()).collect())
    }

    pub(super) fn read_all(&mut self, events: &'a [impl AsEventRef]) {
        let mut event = EventRef::default();
        for (index, form) in (0..).zip(events) {
            match form.read_into(&mut event) {
                Ok(()) => self.read(index, &event),
                Err(reason) => self.reject(index, &EventRef::default(), reason),
            }
        }
    }

    fn read(&mut self, index: u32, event: &EventRef<'a>) {
        if let Err(reason) = self.try_read(event) {
            self.reject(index, event, reason);
        }
    }

    fn reject(&mut self, index: u32, event: &EventRef<'_>, reason: Reason) {
        self.rejected.push(v1::Rejection { index, reason: reason.into(), ..v1::Rejection::default() });
        let site = std::str::from_utf8(event.site).ok().and_then(|site| canonical::site(site).ok());
        let bucket = self.rules.times.receipt_bucket(self.time_of(event), self.sealed_at);
        let key = (site.unwrap_or_default().into_owned(), bucket, reason.into());
        *self.rejected_by.entry(key).or_default() += 1;
    }

    fn time_of(&self, event: &EventRef<'_>) -> EventTime {
        match event.time_ms {
            0 => self.sealed_at,
            ms => EventTime::from_unix_ms(ms),
        }
    }

    fn try_read(&mut self, event: &EventRef<'a>) -> Result<(), Reason> {
        let page = self.page(event.site, event.url)?;
        let kind = self.kind(event.kind)?;
        let time = self.time_of(event);
        self.rules.times.check(time, self.sealed_at)?;
        let dimensions_before = self.dimensions.len();
        let values_before = self.values.len();
        if let Err(reason) = self.read_values(event).and_then(|()| self.read_dimensions(event, page)) {
            self.dimensions.truncate(dimensions_before);
            self.values.truncate(values_before);
            return Err(reason);
        }
        let id = if event.id.is_empty() { event.id } else { effective_id(event) };
        if !id.is_empty()
            && let Ok(page) = &self.pages[page as usize].read
        {
            let time = (event.time_ms != 0).then(|| self.clock.sender_time(time));
            let identity = DerivedId::of_event(self.texts.get(page.site), id, time);
            let EventRef { order, order_sender, .. } = *event;
            self.with_ids.push(EventWithId { at: self.events.len() as u32, identity, order, order_sender });
        }
        if !event.properties.is_empty() {
            match properties::check(event.properties) {
                Ok(text) => self.properties.push((self.events.len() as u32, text)),
                Err(why) => self.ignore(why, b"properties")?,
            }
        }
        let visitor = if event.visitor.is_empty() { event.visitor_hash } else { visitor_hash(event.visitor) };
        // An event with an id may be repeated in any other batch.
        let has_other_seal_times = self.clock.is_seal_time || !id.is_empty();
        let follows_seal_time = event.time_ms == 0 || self.clock.offset_ms.is_some();
        self.events.push(ValidEvent {
            page,
            time_ms: time.as_unix_ms(),
            is_timed_by_receiver: follows_seal_time && has_other_seal_times,
            kind,
            visitor,
            dimensions_end: self.dimensions.len() as u32,
            values_end: self.values.len() as u32,
        });
        Ok(())
    }

    fn page(&mut self, site: &'a [u8], url: &'a [u8]) -> Result<u32, Reason> {
        let hash = mix(xxh3_64(site)) ^ xxh3_64(url);
        let pages = &mut self.pages;
        let same = |&id: &u32| pages[id as usize].url == url && pages[id as usize].site == site;
        let id = match self.page_index.find(hash, same) {
            Some(&id) => id,
            None => {
                let id = pages.len() as u32;
                let canonical =
                    read_page(&mut self.texts, &mut self.last_site, site, url, self.url_rule, self.rules);
                pages.push(ReceivedPage { hash, site, url, read: canonical });
                self.page_events.push(0);
                self.page_index.insert_unique(hash, id, |&id| pages[id as usize].hash);
                id
            }
        };
        self.page_events[id as usize] += 1;
        match &pages[id as usize].read {
            Ok(_) => Ok(id),
            Err(reason) => Err(*reason),
        }
    }

    fn kind(&mut self, kind: &'a [u8]) -> Result<u32, Reason> {
        if let Some((_, cached)) = self.last_kind.filter(|(last, _)| *last == kind) {
            return Ok(cached);
        }
        let id = self.texts.intern(check_kind(as_text(kind)?)?);
        self.last_kind = Some((kind, id));
        Ok(id)
    }

    fn read_values(&mut self, event: &EventRef<'a>) -> Result<(), Reason> {
        for (at, &(name, value)) in event.values.iter().enumerate() {
            let value = stored_value(event.kind, name, value);
            // The result is the same with any schema.
            if let Err(reason) = check_value(value) {
                return as_text(name).and(Err(reason));
            }
            let schema = self.rules.schema;
            let is_read = |name: &str| schema.is_none_or(|schema| schema.reads_value(name));
            let ColumnName { id, is_known } = self.value_names.at(at, name, is_read)?;
            if id.is_none() {
                self.ignore(IgnoredWhy::DroppedName, name)?;
            } else if !is_known {
                self.ignore(IgnoredWhy::UnknownValue, name)?;
            }
            // Blocks also have values that no measure reads yet.
            self.values.extend(id.map(|id| (id, value as u64 + 1)));
        }
        Ok(())
    }

    fn read_dimensions(&mut self, event: &EventRef<'a>, page: u32) -> Result<(), Reason> {
        // Dimensions from the URL come first, so that those of the event take precedence.
        if let Ok(page) = self.pages[page as usize].read {
            for (name, value) in URL_DIMENSIONS.into_iter().zip([page.campaign, page.channel, page.source]) {
                let Some(value) = value else { continue };
                match self.dimension_names.id(name) {
                    Some(id) => self.dimensions.push((id, value)),
                    None => self.ignore(IgnoredWhy::DroppedName, name.as_bytes())?,
                }
            }
        }
        let schema = self.rules.schema;
        let is_known = |name: &str| schema.is_none_or(|schema| schema.dimension_index(name).is_some());
        for (at, &(name, value)) in event.dimensions.iter().enumerate() {
            if value.len() > MAX_DIMENSION_BYTES {
                as_text(value)?;
                self.ignore(IgnoredWhy::DimensionTooLong, name)?;
                continue;
            }
            let value = self.texts.intern_utf8(value).map_err(|_| Reason::InvalidUtf8)?;
            let ColumnName { id, .. } = self.dimension_names.at(at, name, is_known)?;
            if id.is_none() {
                self.ignore(IgnoredWhy::DroppedName, name)?;
            }
            self.dimensions.extend(id.map(|id| (id, value)));
        }
        Ok(())
    }

    fn ignore(&mut self, why: IgnoredWhy, name: &[u8]) -> Result<(), Reason> {
        let name = as_text(name)?;
        let cut = name.floor_char_boundary(64);
        let mut key = (i32::from(why), name[..cut].to_owned());
        if self.ignored.len() >= MAX_IGNORED_NAMES && !self.ignored.contains_key(&key) {
            key.1.clear();
        }
        *self.ignored.entry(key).or_default() += 1;
        Ok(())
    }

    /// Returns for each entry of `events` if the event has an id. The result is empty if none has.
    pub(super) fn have_ids(&self) -> Vec<bool> {
        let mut have_ids = vec![false; if self.with_ids.is_empty() { 0 } else { self.events.len() }];
        for &EventWithId { at, .. } in &self.with_ids {
            have_ids[at as usize] = true;
        }
        have_ids
    }
}

fn read_page<'a>(
    texts: &mut Dictionary,
    last_site: &mut Option<(&'a [u8], Cow<'a, str>)>,
    site: &'a [u8],
    url: &[u8],
    url_rule: UrlRule,
    rules: &SplitRules<'_>,
) -> Result<CanonicalPage, Reason> {
    let site = match last_site {
        Some((last, canonical)) if *last == site => canonical,
        _ => &last_site.insert((site, canonical::site(as_text(site)?)?)).1,
    };
    let url = url_rule(site, as_text(url)?, rules.keep_params)?;
    let shard = rules.shards.shard_of(page_hash(site, &url.url));
    let fits = |text: &String| text.len() <= MAX_DIMENSION_BYTES;
    Ok(CanonicalPage {
        site: texts.intern(site),
        url: texts.intern(&url.url),
        shard,
        campaign: url.campaign.filter(fits).map(|campaign| texts.intern(&campaign)),
        channel: url.channel.filter(fits).map(|channel| texts.intern(&channel)),
        source: url.source.filter(fits).map(|source| texts.intern(&source)),
    })
}
