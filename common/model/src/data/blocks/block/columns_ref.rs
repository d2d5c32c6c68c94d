//! The columns of a block, borrowed from its bytes.
//!
//! The result equals that of a protobuf decoder. Such a decoder allocates a name and counts a reference for each column, which takes longer than counting the
//! events of a small block.

use crate::data::wire::{both_ends, key, skip, take_bytes, take_varint};
use prost::Message as _;
use prost::encoding::WireType;
use std::borrow::Cow;
use tidemark_proto::v1;

const DICTIONARY: u64 = key(1, WireType::LengthDelimited);
const DICTIONARY_LENGTHS: u64 = key(2, WireType::LengthDelimited);
const PAGE_SITE: u64 = key(3, WireType::LengthDelimited);
const PAGE_URL: u64 = key(4, WireType::LengthDelimited);
const PAGE: u64 = key(5, WireType::LengthDelimited);
const BASE_TIME_MS: u64 = key(6, WireType::Varint);
const TIME: u64 = key(7, WireType::LengthDelimited);
const KIND: u64 = key(8, WireType::LengthDelimited);
const VISITOR: u64 = key(9, WireType::LengthDelimited);
const DIMENSIONS: u64 = key(10, WireType::LengthDelimited);
const VALUES: u64 = key(11, WireType::LengthDelimited);
const REJECTED: u64 = key(12, WireType::LengthDelimited);
const PROPERTIES: u64 = key(13, WireType::LengthDelimited);
const PROPERTY_LENGTHS: u64 = key(14, WireType::LengthDelimited);
const IS_REDUCED: u64 = key(15, WireType::Varint);
const IS_TIMED_BY_RECEIVER: u64 = key(16, WireType::Varint);
const ORDER_HASH: u64 = key(17, WireType::Varint);
const ORDER: u64 = key(18, WireType::Varint);
const ORDER_SENDER: u64 = key(19, WireType::Varint);
/// Fields of a dimension or value.
const NAME: u64 = key(1, WireType::LengthDelimited);
const DATA: u64 = key(2, WireType::LengthDelimited);

/// Number of dimensions, and of values, that few blocks exceed.
const USUAL_COLUMNS: usize = 32;

/// Fields of [`v1::Columns`].
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ColumnsRef<'a> {
    pub(crate) dictionary: &'a [u8],
    pub(crate) dictionary_lengths: &'a [u8],
    pub(crate) page_site: &'a [u8],
    pub(crate) page_url: &'a [u8],
    pub(crate) page: &'a [u8],
    pub(crate) time: &'a [u8],
    pub(crate) kind: &'a [u8],
    pub(crate) visitor: &'a [u8],
    pub(crate) properties: &'a [u8],
    pub(crate) property_lengths: &'a [u8],
    pub(crate) base_time_ms: i64,
    pub(crate) dimensions: NamedColumns<'a>,
    pub(crate) values: NamedColumns<'a>,
    pub(crate) rejected: Vec<v1::Rejected>,
    pub(crate) is_reduced: bool,
    pub(crate) is_timed_by_receiver: bool,
    pub(crate) order_hash: u64,
}

pub(crate) type NamedColumns<'a> = Vec<NamedColumn<'a>>;

/// Dimension or value.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct NamedColumn<'a> {
    /// Valid UTF-8. Most blocks have the names of the block before, so they are only compared.
    pub(crate) name: &'a [u8],
    pub(crate) data: &'a [u8],
}

impl<'a> ColumnsRef<'a> {
    /// Decodes a message; `None` if it is malformed.
    #[inline]
    pub(crate) fn decode(input: &'a [u8]) -> Option<Self> {
        let mut columns = Self {
            dimensions: Vec::with_capacity(USUAL_COLUMNS),
            values: Vec::with_capacity(USUAL_COLUMNS),
            ..Self::default()
        };
        columns.merge::<true>(input)?;
        Some(columns)
    }

    /// Decodes a message without its dimensions and values, which may be malformed.
    #[inline]
    pub(crate) fn decode_unnamed(input: &'a [u8]) -> Option<Self> {
        let mut columns = Self::default();
        columns.merge::<false>(input)?;
        Some(columns)
    }

    /// Returns the time for an entry of the column `time`.
    pub(crate) fn time_ms(&self, offset: u64) -> i64 {
        self.base_time_ms.saturating_add_unsigned(offset)
    }

    fn merge<const WITH_NAMED: bool>(&mut self, mut input: &'a [u8]) -> Option<()> {
        let input = &mut input;
        while !input.is_empty() {
            match take_varint(input)? {
                DICTIONARY => self.dictionary = take_bytes(input)?,
                DICTIONARY_LENGTHS => self.dictionary_lengths = take_bytes(input)?,
                PAGE_SITE => self.page_site = take_bytes(input)?,
                PAGE_URL => self.page_url = take_bytes(input)?,
                PAGE => self.page = take_bytes(input)?,
                TIME => self.time = take_bytes(input)?,
                KIND => self.kind = take_bytes(input)?,
                VISITOR => self.visitor = take_bytes(input)?,
                PROPERTIES => self.properties = take_bytes(input)?,
                PROPERTY_LENGTHS => self.property_lengths = take_bytes(input)?,
                BASE_TIME_MS => self.base_time_ms = take_varint(input)? as i64,
                DIMENSIONS | VALUES if !WITH_NAMED => _ = take_bytes(input)?,
                DIMENSIONS => *input = NamedColumn::decode_run(DIMENSIONS, input, &mut self.dimensions)?,
                VALUES => *input = NamedColumn::decode_run(VALUES, input, &mut self.values)?,
                REJECTED => self.rejected.push(v1::Rejected::decode(take_bytes(input)?).ok()?),
                IS_REDUCED => self.is_reduced = take_varint(input)? != 0,
                IS_TIMED_BY_RECEIVER => self.is_timed_by_receiver = take_varint(input)? != 0,
                ORDER_HASH => self.order_hash = take_varint(input)?,
                ORDER | ORDER_SENDER => _ = take_varint(input)?,
                other => skip(other, 19, input)?,
            }
        }
        Some(())
    }
}

impl<'a> NamedColumn<'a> {
    pub(crate) fn text_name(&self) -> Cow<'a, str> {
        String::from_utf8_lossy(self.name)
    }

    pub(crate) fn copy_name(&self, to: &mut String) {
        if to.as_bytes() != self.name {
            to.clear();
            to.push_str(&self.text_name());
        }
    }

    /// Decodes the column whose key was read, and the short ones with that key which follow. Returns the rest of the input.
    fn decode_run(key: u64, mut input: &'a [u8], columns: &mut NamedColumns<'a>) -> Option<&'a [u8]> {
        while let Some((column, rest)) = Self::split_short(input) {
            columns.push(column);
            match rest.split_first() {
                Some((&next_key, next)) if u64::from(next_key) == key => input = next,
                _ => return Some(rest),
            }
        }
        Self::decode_fields(take_bytes(&mut input)?, columns)?;
        Some(input)
    }

    /// Decodes a column of a small block: a name and data, and each length has one byte.
    #[inline(always)]
    fn split_short(input: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (&bytes, input) = input.split_first()?;
        let (fields, rest) = input.split_at_checked(bytes.into())?;
        let (&[name_key, name_bytes], fields) = fields.split_first_chunk::<2>()?;
        let (name, fields) = fields.split_at_checked(name_bytes.into())?;
        let (&[data_key, data_bytes], data) = fields.split_first_chunk::<2>()?;
        let is_short = bytes < 0x80
            && (u64::from(name_key), u64::from(data_key)) == (NAME, DATA)
            && data.len() == usize::from(data_bytes)
            && is_ascii(name);
        is_short.then_some((Self { name, data }, rest))
    }

    #[inline(never)]
    fn decode_fields(mut input: &'a [u8], columns: &mut NamedColumns<'a>) -> Option<()> {
        let mut column = Self::default();
        while !input.is_empty() {
            match take_varint(&mut input)? {
                NAME => {
                    column.name = take_bytes(&mut input).filter(|name| std::str::from_utf8(name).is_ok())?
                }
                DATA => column.data = take_bytes(&mut input)?,
                other => skip(other, 2, &mut input)?,
            }
        }
        columns.push(column);
        Some(())
    }
}

/// Same as `is_ascii` of slices, which takes a step for each byte of a short text.
#[inline(always)]
fn is_ascii(name: &[u8]) -> bool {
    if let Some((first, last)) = both_ends::<4>(name) {
        (u32::from_ne_bytes(first) | u32::from_ne_bytes(last)) & u32::from_ne_bytes([0x80; 4]) == 0
    } else if let Some((first, last)) = both_ends::<8>(name) {
        (u64::from_ne_bytes(first) | u64::from_ne_bytes(last)) & u64::from_ne_bytes([0x80; 8]) == 0
    } else {
        name.is_ascii()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn named(columns: &[v1::Column]) -> NamedColumns<'_> {
        columns
            .iter()
            .map(|column| NamedColumn { name: column.name.as_bytes(), data: &column.data })
            .collect()
    }

    fn borrowed(columns: &v1::Columns) -> ColumnsRef<'_> {
        ColumnsRef {
            dictionary: &columns.dictionary,
            dictionary_lengths: &columns.dictionary_lengths,
            page_site: &columns.page_site,
            page_url: &columns.page_url,
            page: &columns.page,
            time: &columns.time,
            kind: &columns.kind,
            visitor: &columns.visitor,
            properties: &columns.properties,
            property_lengths: &columns.property_lengths,
            base_time_ms: columns.base_time_ms,
            dimensions: named(&columns.dimensions),
            values: named(&columns.values),
            rejected: columns.rejected.clone(),
            is_reduced: columns.is_reduced,
            is_timed_by_receiver: columns.is_timed_by_receiver,
            order_hash: columns.order_hash,
        }
    }

    /// Has all fields, so that a new one fails to compile here.
    fn encoded(dimensions: usize) -> Vec<u8> {
        let columns = v1::Columns {
            dictionary: vec![1].into(),
            dictionary_lengths: vec![2].into(),
            page_site: vec![3].into(),
            page_url: vec![4].into(),
            page: vec![5].into(),
            time: vec![7].into(),
            kind: vec![8].into(),
            visitor: vec![9].into(),
            properties: vec![13].into(),
            property_lengths: vec![14].into(),
            base_time_ms: -6,
            dimensions: vec![v1::Column { name: "é".to_owned(), data: vec![10].into() }; dimensions],
            values: [1, 1, 200, 1]
                .map(|len| v1::Column { name: "v".to_owned(), data: vec![11; len].into() })
                .into(),
            rejected: vec![v1::Rejected { site: "s".to_owned(), bucket_start_s: 300, reason: 1, events: 12 }],
            is_reduced: dimensions.is_multiple_of(2),
            is_timed_by_receiver: true,
            order_hash: 7,
            order: Some(true),
            order_sender: 1,
        };
        columns.encode_to_vec()
    }

    #[test]
    fn a_byte_beyond_ascii_is_found_at_any_place_of_a_name() {
        for len in 0..20 {
            assert!(is_ascii(&vec![0x7F; len]));
            for at in 0..len {
                let mut name = vec![b'a'; len];
                name[at] = 0x80;
                assert!(!is_ascii(&name), "{at} of {len}");
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]
        #[test]
        fn whole_and_damaged_columns_decode_as_with_prost(
            dimensions in 0..34_usize,
            damage in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..3),
        ) {
            let mut bytes = encoded(dimensions);
            for (at, byte) in damage {
                *at.get_mut(&mut bytes) = byte;
            }
            let expected = v1::Columns::decode(&bytes[..]).ok();
            prop_assert_eq!(ColumnsRef::decode(&bytes), expected.as_ref().map(borrowed));
        }
    }
}
