//! Zstandard, with settings for texts and for numbers.

use std::io::{self, Write as _};
use zstd::zstd_safe::CParameter;

/// Level 3 takes a third longer and saves 0.3 percent. Higher ones are not built: see `.cargo/config.toml`.
pub(super) const LEVEL: i32 = 1;

/// Kind of bytes to compress.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Texts,
    Numbers,
}

pub(super) struct Compressor {
    texts: zstd::bulk::Compressor<'static>,
    numbers: zstd::bulk::Compressor<'static>,
}

impl Compressor {
    pub(super) fn new() -> io::Result<Self> {
        // Numbers shrink by their runs and frequent values. Their short repeats are accidents, and cost time to find.
        let mut numbers = zstd::bulk::Compressor::new(LEVEL)?;
        numbers.set_parameter(CParameter::MinMatch(7))?;
        numbers.set_parameter(CParameter::HashLog(10))?;
        Ok(Self { texts: zstd::bulk::Compressor::new(LEVEL)?, numbers })
    }

    pub(super) fn compress(&mut self, bytes: &[u8], content: Content) -> io::Result<Vec<u8>> {
        match content {
            Content::Texts => self.texts.compress(bytes),
            Content::Numbers => self.numbers.compress(bytes),
        }
    }

    /// Compresses numbers into one frame, with separate blocks for each part. So each part gets its own code, and a random one is only copied.
    pub(super) fn compress_parts(&mut self, bytes: &[u8], part_bytes: usize) -> io::Result<Vec<u8>> {
        let mut frame = zstd::stream::write::Encoder::with_context(Vec::new(), self.numbers.context_mut());
        frame.set_pledged_src_size(Some(bytes.len() as u64))?;
        for part in bytes.chunks(part_bytes) {
            frame.write_all(part)?;
            frame.flush()?;
        }
        frame.finish()
    }
}
