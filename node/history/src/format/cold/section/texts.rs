//! The texts of a field, in parts that are decoded when a question needs them.
//!
//! ```text
//! chunk:  0 | count of texts | the first text of each part | parts
//! ```
//!
//! Each list of texts follows its size. Any other chunk of texts is a single part.

use super::SectionReader;
use crate::format::SegmentError;
use crate::format::cold::codec::{self, Encoder, IN_PARTS};
use crate::format::cold::footer::{Chunk, FieldPart};
use crate::format::cold::slice::URL;
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use std::io;
use std::sync::{Arc, OnceLock};
use tidemark_model::data::frames::rows::builder::{PackedTexts, TextList};

pub(in crate::format::cold) const TEXTS_PER_PART: usize = 1_024;

const MALFORMED: &str = "its texts are malformed";

/// Ascending texts.
pub(in crate::format::cold) enum Texts {
    Whole(PackedTexts),
    InParts { count: usize, firsts: PackedTexts, parts: Vec<Part> },
}

pub(in crate::format::cold) struct Part {
    encoded: Bytes,
    decoded: OnceLock<PackedTexts>,
}

impl Texts {
    /// Encodes texts in parts.
    pub(in crate::format::cold) fn encode(texts: &[&str], encoder: &mut Encoder) -> io::Result<Vec<u8>> {
        let mut chunk = vec![IN_PARTS];
        encode_varint(texts.len() as u64, &mut chunk);
        let firsts: Vec<&str> = texts.iter().copied().step_by(TEXTS_PER_PART).collect();
        for list in std::iter::once(&firsts[..]).chain(texts.chunks(TEXTS_PER_PART)) {
            let bytes = encoder.texts(list)?;
            encode_varint(bytes.len() as u64, &mut chunk);
            chunk.extend(bytes);
        }
        Ok(chunk)
    }

    pub(in crate::format::cold) fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.text_count() as u32).map(|at| self.text(at))
    }
}

impl TextList for Texts {
    #[inline]
    fn text(&self, at: u32) -> &str {
        match self {
            Self::Whole(texts) => texts.text(at),
            Self::InParts { parts, .. } => match parts[at as usize / TEXTS_PER_PART].decoded.get() {
                Some(part) => part.text(at % TEXTS_PER_PART as u32),
                None if at == 0 => "",
                None => unreachable!("a scan reads only the texts that it has asked for"),
            },
        }
    }

    fn text_count(&self) -> usize {
        match self {
            Self::Whole(texts) => texts.text_count(),
            Self::InParts { count, .. } => *count,
        }
    }
}

impl SectionReader {
    /// Returns the texts of a field. The first one is empty.
    pub(in crate::format::cold) fn texts(&mut self, field: usize) -> Result<Arc<Texts>, SegmentError> {
        let texts = self.open_texts(field)?;
        for first in (0..texts.text_count()).step_by(TEXTS_PER_PART) {
            self.decode_part(&texts, first / TEXTS_PER_PART)?;
        }
        Ok(texts)
    }

    /// The same, but the caller reads only the first one and those at these positions.
    pub(in crate::format::cold) fn texts_at(
        &mut self,
        field: usize,
        positions: &[u32],
    ) -> Result<Arc<Texts>, SegmentError> {
        let texts = self.open_texts(field)?;
        for &at in positions {
            self.decode_part(&texts, at as usize / TEXTS_PER_PART)?;
        }
        Ok(texts)
    }

    /// Returns positions that include those of all texts with a prefix.
    pub(in crate::format::cold) fn texts_near(
        &mut self,
        field: usize,
        prefix: &str,
    ) -> Result<Vec<u32>, SegmentError> {
        let texts = self.open_texts(field)?;
        let Texts::InParts { count, firsts, .. } = &*texts else {
            return Ok((0..texts.text_count() as u32).collect());
        };
        let first = last_up_to(firsts, prefix);
        let end =
            first + 1 + firsts.iter().skip(first + 1).take_while(|text| text.starts_with(prefix)).count();
        Ok((first * TEXTS_PER_PART..(*count).min(end * TEXTS_PER_PART)).map(|at| at as u32).collect())
    }

    /// Returns the position of a text.
    pub(in crate::format::cold) fn find_text(
        &mut self,
        field: usize,
        text: &str,
    ) -> Result<Option<u32>, SegmentError> {
        let texts = self.open_texts(field)?;
        let part = match &*texts {
            Texts::Whole(_) => 0,
            Texts::InParts { firsts, .. } => last_up_to(firsts, text),
        };
        Ok(self.decode_part(&texts, part)?.binary_search(text).map(|at| (part * TEXTS_PER_PART) as u32 + at))
    }

    pub(in crate::format::cold) fn text_count(&mut self, field: usize) -> Result<usize, SegmentError> {
        match &self.index.summary {
            Some(summary) if field == URL => Ok(summary.pages),
            _ => Ok(self.open_texts(field)?.text_count()),
        }
    }

    fn open_texts(&mut self, field: usize) -> Result<Arc<Texts>, SegmentError> {
        if let Some(texts) = self.texts.get(&field) {
            return Ok(Arc::clone(texts));
        }
        let chunk = self.bytes(Chunk::Field(field as u8, FieldPart::Texts))?;
        let most = self.index.key_count(field) + 1;
        let texts = match chunk.first() {
            None => {
                let mut unset = PackedTexts::default();
                unset.push("");
                Texts::Whole(unset)
            }
            Some(&IN_PARTS) => {
                let (count, firsts, parts) = split(&chunk, most).ok_or_else(|| self.invalid(MALFORMED))?;
                Texts::InParts { count, firsts: self.decode_exactly(&firsts, parts.len())?, parts }
            }
            Some(_) => Texts::Whole(self.decode_texts(&chunk, most)?),
        };
        let (Texts::Whole(firsts) | Texts::InParts { firsts, .. }) = &texts;
        if firsts.iter().next() != Some("") {
            return Err(self.invalid("its first text is not empty"));
        }
        if field == URL
            && self.index.summary.as_ref().is_some_and(|summary| summary.pages != texts.text_count())
        {
            return Err(self.invalid("its summary has other pages than it has"));
        }
        Ok(Arc::clone(self.texts.entry(field).or_insert(Arc::new(texts))))
    }

    fn decode_part<'t>(&mut self, texts: &'t Texts, part: usize) -> Result<&'t PackedTexts, SegmentError> {
        let (count, firsts, Part { encoded, decoded }) = match texts {
            Texts::Whole(texts) => return Ok(texts),
            Texts::InParts { count, firsts, parts } => (count, firsts, &parts[part]),
        };
        if let Some(texts) = decoded.get() {
            return Ok(texts);
        }
        let texts = self.decode_exactly(encoded, TEXTS_PER_PART.min(count - part * TEXTS_PER_PART))?;
        if texts.text(0) != firsts.text(part as u32) {
            return Err(self.invalid(MALFORMED));
        }
        Ok(decoded.get_or_init(|| texts))
    }

    pub(super) fn decode_exactly(&mut self, bytes: &[u8], count: usize) -> Result<PackedTexts, SegmentError> {
        let texts = self.decode_texts(bytes, count)?;
        if texts.text_count() == count { Ok(texts) } else { Err(self.invalid(MALFORMED)) }
    }

    fn decode_texts(&mut self, bytes: &[u8], most: usize) -> Result<PackedTexts, SegmentError> {
        let size = self.count_decoded(bytes);
        self.reserve(size)?;
        let texts = codec::decode_texts(bytes, most).map_err(|error| error.unreadable(self.footer.path()))?;
        self.reserve(texts.text_count() * size_of::<usize>())?;
        Ok(texts)
    }
}

/// Splits a chunk of at most `most` texts into their count, the first texts, and the parts.
fn split(chunk: &Bytes, most: usize) -> Option<(usize, Bytes, Vec<Part>)> {
    let mut rest = &chunk[1..];
    let count = decode_varint(&mut rest).ok().filter(|count| (1..=most as u64).contains(count))? as usize;
    let mut next = || {
        let size = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        rest.split_off(..size).map(|list| chunk.slice_ref(list))
    };
    let firsts = next()?;
    let parts = (0..count.div_ceil(TEXTS_PER_PART))
        .map(|_| Some(Part { encoded: next()?, decoded: OnceLock::new() }));
    Some((count, firsts, parts.collect::<Option<_>>()?))
}

/// Returns the position of the last one of some ascending texts that is not after `text`. The first one is empty.
fn last_up_to(texts: &PackedTexts, text: &str) -> usize {
    let mut candidates = 0..texts.text_count();
    while candidates.len() > 1 {
        let middle = candidates.start.midpoint(candidates.end);
        if texts.text(middle as u32) <= text {
            candidates.start = middle;
        } else {
            candidates.end = middle;
        }
    }
    candidates.start
}
