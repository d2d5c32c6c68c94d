//! A stripe: 4,096 numbers of a packed column, or its last ones. Each can be read without the others.
//!
//! ```text
//! stripe:  form | count of frequent numbers | these, as varints | bitmaps | list
//! bitmap:  a word with a bit for each of its 64 words that is not 0 | these words
//! list:    count of groups | bits per number of each group | groups of 64 numbers
//! ```
//!
//! In the forms 0 to 4, each event has a code of that many bits, with a bitmap for each bit. So a filter tests 64 events at once. A code is the
//! position of a frequent number. If the highest code has none, the numbers of its events are in the list.
//!
//! In the form [`RUNS`], one bitmap marks the events that begin a run of equal numbers, and the list has these numbers.

use crate::format::cold::bitmap::{WORD, pack_word};
use prost::encoding::decode_varint;

pub(super) const STRIPE: usize = WORD * WORD;
pub(super) const MAX_CODE_BITS: usize = 4;
pub(super) const MAX_FREQUENT: usize = 1 << MAX_CODE_BITS;
pub(super) const RUNS: u8 = 5;
/// Numbers of the list that have the same width.
pub(super) const GROUP: usize = 64;

/// Events whose codes can be read while one code is counted in a whole stripe.
const EVENTS_PER_PASS: usize = 24;

/// A bit for each event.
pub(super) type Words = [u64; WORD];

/// By byte: its bits, each in the lowest bit of a byte.
static SPREAD: [u64; 256] = {
    let mut table = [0; 256];
    let mut byte = 1;
    while byte < table.len() {
        table[byte] = table[byte >> 1] << 8 | (byte as u64 & 1);
        byte += 1;
    }
    table
};

/// Some events, with their count before each word.
pub(super) struct Marks {
    words: Words,
    before: [u16; WORD],
}

impl Marks {
    pub(super) fn new(words: Words) -> Self {
        let mut marks = Self { words, before: [0; WORD] };
        marks.recount();
        marks
    }

    fn recount(&mut self) {
        // Only the first loop can use vector instructions.
        for (before, word) in self.before.iter_mut().zip(&self.words) {
            *before = word.count_ones() as u16;
        }
        let mut count = 0;
        for before in &mut self.before {
            count += std::mem::replace(before, count);
        }
    }

    /// Counts the marks up to and including an event.
    #[inline(always)]
    pub(super) fn through(&self, event: usize) -> usize {
        let word = event / WORD % WORD;
        usize::from(self.before[word]) + (self.words[word] << (WORD - 1 - event % WORD)).count_ones() as usize
    }
}

#[derive(Clone, Copy, Default)]
struct Group {
    first_bit: u32,
    width: u32,
    mask: u64,
}

struct List<'a> {
    groups: [Group; STRIPE / GROUP],
    /// With the rest of the chunk, so that a word can be read at each number.
    bytes: &'a [u8],
}

impl<'a> List<'a> {
    fn load(&mut self, mut bytes: &'a [u8]) -> Option<()> {
        let count = usize::from(*bytes.split_off_first()?);
        let (widths, bytes) = bytes.split_at_checked(count)?;
        let mut first_bit = 0;
        for (group, &width) in self.groups.get_mut(..count)?.iter_mut().zip(widths) {
            let width = u32::from(width);
            *group = Group { first_bit, width, mask: u64::MAX.unbounded_shr(u64::BITS.checked_sub(width)?) };
            first_bit += width * GROUP as u32;
        }
        self.bytes = bytes;
        Some(())
    }

    /// Returns any number if the list is shorter.
    #[inline(always)]
    fn get(&self, at: usize) -> u64 {
        let group = &self.groups[at % STRIPE / GROUP];
        let bit = group.first_bit as usize + at % GROUP * group.width as usize;
        let word = self.bytes.get(bit / 8..bit / 8 + 8).and_then(|bytes| bytes.first_chunk::<8>());
        word.map_or(0, |&word| u64::from_le_bytes(word) >> (bit % 8) & group.mask)
    }
}

/// Reader of one stripe at a time. It has four kilobytes, so it is filled in place.
pub(super) struct Stripe<'a> {
    form: u8,
    frequent: [u64; MAX_FREQUENT],
    frequent_count: usize,
    /// By bit of the codes. Unused ones are zeros.
    codes: [Words; MAX_CODE_BITS],
    /// Events that have an entry in the list.
    listed: Marks,
    list: List<'a>,
}

impl<'a> Stripe<'a> {
    pub(super) fn empty() -> Self {
        Self {
            form: 0,
            frequent: [0; MAX_FREQUENT],
            frequent_count: 0,
            codes: [[0; WORD]; MAX_CODE_BITS],
            listed: Marks { words: [0; WORD], before: [0; WORD] },
            list: List { groups: [Group::default(); STRIPE / GROUP], bytes: &[] },
        }
    }

    /// Moves on to the stripe at the start of these bytes.
    pub(super) fn load(&mut self, mut bytes: &'a [u8]) -> Option<&Self> {
        let form = *bytes.split_off_first()?;
        if std::mem::replace(&mut self.form, form) != form {
            self.codes.fill([0; WORD]);
        }
        self.frequent_count = usize::from(*bytes.split_off_first()?);
        for number in self.frequent.get_mut(..self.frequent_count)? {
            *number = decode_varint(&mut bytes).ok()?;
        }
        if form == RUNS && self.frequent_count == 0 {
            read_bitmap(&mut bytes, &mut self.listed.words)?;
        } else {
            for bitmap in self.codes.get_mut(..usize::from(form))? {
                read_bitmap(&mut bytes, bitmap)?;
            }
            self.listed.words = match (1_usize << form).checked_sub(self.frequent_count)? {
                0 => [0; WORD],
                1 => self.with_code(self.frequent_count),
                _ => return None,
            };
        }
        self.listed.recount();
        self.list.load(bytes)?;
        Some(self)
    }

    pub(super) fn frequent(&self) -> &[u64] {
        &self.frequent[..self.frequent_count]
    }

    /// Returns true if the list has all numbers.
    pub(super) const fn is_plain(&self) -> bool {
        self.form == 0 && self.frequent_count == 0
    }

    /// Appends the numbers at some positions of the column.
    pub(super) fn gather<T>(&self, positions: &[u32], convert: impl Fn(u64) -> T, numbers: &mut Vec<T>) {
        let events = positions.iter().map(|&at| at as usize % STRIPE);
        if self.is_plain() {
            numbers.extend(events.map(|event| convert(self.list.get(event))));
        } else if self.form == RUNS {
            numbers.extend(events.map(|event| convert(self.last_listed(event))));
        } else if self.frequent_count == 1 << self.form {
            numbers.extend(events.map(|event| convert(self.frequent[self.code(event)])));
        } else {
            numbers.extend(events.map(|event| {
                let code = self.code(event);
                let is_listed = code == self.frequent_count;
                convert(std::hint::select_unpredictable(
                    is_listed,
                    self.last_listed(event),
                    self.frequent[code],
                ))
            }));
        }
    }

    /// Writes all numbers. Those beyond the end of the column have no meaning.
    pub(super) fn unpack(&self, numbers: &mut [u64; STRIPE]) {
        for (word, numbers) in numbers.as_chunks_mut::<WORD>().0.iter_mut().enumerate() {
            let listed = self.listed.words[word];
            let mut next = usize::from(self.listed.before[word]);
            if self.form == RUNS && listed == 0 {
                numbers.fill(self.list.get(next.wrapping_sub(1)));
            } else if self.form == RUNS || listed == u64::MAX {
                for (bit, number) in numbers.iter_mut().enumerate() {
                    next += (listed >> bit & 1) as usize;
                    *number = self.list.get(next.wrapping_sub(1));
                }
            } else {
                self.unpack_frequent(word, numbers);
                for (bit, at) in set_bits(listed).zip(next..) {
                    numbers[bit] = self.list.get(at);
                }
            }
        }
    }

    /// Keeps the events whose numbers pass. `others_pass` is set if the result is the same for all numbers that are not frequent.
    pub(super) fn retain(&self, events: &mut [u64], passes: impl Fn(u64) -> bool, others_pass: Option<bool>) {
        let mut passing = [0_u64; WORD];
        for (code, _) in self.frequent().iter().enumerate().filter(|(_, number)| passes(**number)) {
            for (passing, found) in passing.iter_mut().zip(&self.with_code(code)) {
                *passing |= found;
            }
        }
        for (word, events) in events.iter_mut().enumerate().filter(|(_, events)| **events != 0) {
            let listed = self.listed.words[word];
            let first = usize::from(self.listed.before[word]);
            let result = |at: usize| u64::from(passes(self.list.get(at)));
            let entries = set_bits(listed).zip(first..);
            *events &= match others_pass {
                // Each run sets or clears all bits from its start on.
                _ if self.form == RUNS => entries
                    .fold(result(first.wrapping_sub(1)).wrapping_neg(), |bits, (bit, at)| {
                        (bits & !(u64::MAX << bit)) | result(at).wrapping_neg() << bit
                    }),
                None => entries.fold(passing[word], |bits, (bit, at)| bits | result(at) << bit),
                Some(true) => passing[word] | listed,
                Some(false) => passing[word],
            };
        }
    }

    /// Adds some events to the counts of their numbers; `None` if a number has no count.
    pub(super) fn count(&self, events: &[u64], counts: &mut [u32]) -> Option<()> {
        let mut add = |number: u64, events: u32| {
            *counts.get_mut(usize::try_from(number).ok()?)? += events;
            Some(())
        };
        for (&number, events) in self.frequent().iter().zip(self.count_codes(events)) {
            add(number, events)?;
        }
        for (word, (&events, &listed)) in events.iter().zip(&self.listed.words).enumerate() {
            if self.form == RUNS && listed == 0 && events != 0 {
                add(self.last_listed(word * WORD), events.count_ones())?;
                continue;
            }
            for bit in set_bits(if self.form == RUNS { events } else { events & listed }) {
                add(self.last_listed(word * WORD + bit), 1)?;
            }
        }
        Some(())
    }

    /// Returns the events that begin a run.
    pub(super) fn run_starts(&self, scratch: &mut [u64; STRIPE]) -> Words {
        if self.form == RUNS {
            return self.listed.words;
        }
        if self.form == 0 && !self.is_plain() {
            // All events have the one frequent number.
            return std::array::from_fn(|word| u64::from(word == 0));
        }
        self.unpack(scratch);
        run_starts(scratch)
    }

    fn with_code(&self, code: usize) -> Words {
        let mut found = [u64::MAX; WORD];
        for (bit, bitmap) in self.codes[..usize::from(self.form)].iter().enumerate() {
            let inversion = if code >> bit & 1 == 1 { 0 } else { u64::MAX };
            for (found, word) in found.iter_mut().zip(bitmap) {
                *found &= word ^ inversion;
            }
        }
        found
    }

    /// Counts some events by the codes of frequent numbers.
    fn count_codes(&self, events: &[u64]) -> [u32; MAX_FREQUENT] {
        let mut counts = [0; MAX_FREQUENT];
        let selected: u32 = events.iter().map(|word| word.count_ones()).sum();
        if (selected as usize) < self.frequent_count * EVENTS_PER_PASS {
            for (word, &events) in events.iter().enumerate() {
                for bit in set_bits(events) {
                    counts[self.code(word * WORD + bit)] += 1;
                }
            }
            return counts;
        }
        for (code, count) in counts[..self.frequent_count].iter_mut().enumerate() {
            let found = self.with_code(code);
            *count = found.iter().zip(events).map(|(found, events)| (found & events).count_ones()).sum();
        }
        counts
    }

    #[inline(always)]
    fn code(&self, event: usize) -> usize {
        self.codes
            .iter()
            .rfold(0, |code, bitmap| code << 1 | (bitmap[event / WORD] >> (event % WORD) & 1) as usize)
    }

    /// Returns the last entry of the list up to and including an event.
    #[inline(always)]
    fn last_listed(&self, event: usize) -> u64 {
        self.list.get(self.listed.through(event).wrapping_sub(1))
    }

    fn unpack_frequent(&self, word: usize, numbers: &mut [u64; WORD]) {
        for (byte, numbers) in numbers.as_chunks_mut::<8>().0.iter_mut().enumerate() {
            let spread = |bitmap: &Words| SPREAD[usize::from((bitmap[word] >> (8 * byte)) as u8)];
            let codes = self.codes.iter().rfold(0_u64, |codes, bitmap| codes << 1 | spread(bitmap));
            for (number, code) in numbers.iter_mut().zip(codes.to_le_bytes()) {
                *number = self.frequent[usize::from(code) % MAX_FREQUENT];
            }
        }
    }
}

/// Marks the first one of a stripe's numbers, and those that differ from the one before.
pub(super) fn run_starts(numbers: &[u64]) -> Words {
    let mut differs = [true; STRIPE];
    for ((differs, number), before) in differs[1..].iter_mut().zip(&numbers[1..]).zip(numbers) {
        *differs = number != before;
    }
    mark(&differs[..numbers.len()], |differs| differs)
}

/// Marks the values of a stripe that pass.
pub(super) fn mark<T: Copy>(values: &[T], passes: impl Fn(T) -> bool) -> Words {
    let mut words = [0; WORD];
    for (word, values) in words.iter_mut().zip(values.chunks(WORD)) {
        *word = pack_word(values, &passes);
    }
    words
}

#[inline(always)]
pub(super) fn set_bits(mut word: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let bit = (word != 0).then_some(word.trailing_zeros() as usize)?;
        word &= word - 1;
        Some(bit)
    })
}

fn read_bitmap(bytes: &mut &[u8], words: &mut Words) -> Option<()> {
    let present = u64::from_le_bytes(*bytes.split_off(..8)?.first_chunk()?);
    let stored = bytes.split_off(..8 * present.count_ones() as usize)?;
    let stored = stored.as_chunks::<8>().0;
    if present == u64::MAX {
        for (word, &stored) in words.iter_mut().zip(stored) {
            *word = u64::from_le_bytes(stored);
        }
        return Some(());
    }
    words.fill(0);
    for (at, &word) in set_bits(present).zip(stored) {
        words[at] = u64::from_le_bytes(word);
    }
    Some(())
}
