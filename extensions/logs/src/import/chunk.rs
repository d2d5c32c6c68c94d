//! Lines of a log in memory.

use crate::log::LineFault;
use crate::reader::MAX_LINE_BYTES;
use std::io::{self, Write};

/// Consecutive lines in memory.
#[derive(Default)]
pub(super) struct LogChunk {
    text: Vec<u8>,
    /// End of each line in `text`, and a flag for lines that were too long to be read.
    ends: Vec<(usize, bool)>,
}

impl LogChunk {
    pub(super) fn push(&mut self, line: Result<&[u8], LineFault>) {
        self.text.extend_from_slice(line.unwrap_or_default());
        self.ends.push((self.text.len(), line.is_err()));
    }

    /// Writes the lines so that a reader gets the same ones.
    pub(super) fn write_to(&self, file: &mut impl Write) -> io::Result<()> {
        let mut text = Vec::with_capacity(self.bytes() + self.len());
        for line in self.lines() {
            match line {
                Ok(line) => text.extend_from_slice(line),
                Err(_) => text.resize(text.len() + MAX_LINE_BYTES + 1, b'-'),
            }
            text.push(b'\n');
            if text.len() > MAX_LINE_BYTES {
                file.write_all(&text)?;
                text.clear();
            }
        }
        file.write_all(&text)
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.text.len()
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = Result<&[u8], LineFault>> {
        let mut start = 0;
        self.ends.iter().map(move |&(end, is_too_long)| {
            let line = &self.text[std::mem::replace(&mut start, end)..end];
            if is_too_long { Err(LineFault::LineTooLong) } else { Ok(line) }
        })
    }

    pub(super) fn drop_first(&mut self, lines: usize) {
        let Some(&(start, _)) = lines.checked_sub(1).and_then(|last| self.ends.get(last)) else { return };
        self.text.drain(..start);
        self.ends.drain(..lines);
        for (end, _) in &mut self.ends {
            *end -= start;
        }
    }

    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.ends.clear();
    }
}
