//! Inputs that consist of several frames.
//!
//! The format is `tag | length (2 bytes, little-endian) | body`, repeated. The last body may be too short.
//!
//! Any bytes are valid frames, and a fuzzer that moves bytes also moves frames. `arbitrary` would work as well, but its seeds would have to be
//! written backwards.

/// One part of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Meaning of the frame, which depends on the target.
    pub tag: u8,
    /// Contents of the frame.
    pub body: &'a [u8],
}

impl Frame<'_> {
    /// Encodes the frame. A body that is too long is truncated.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let len = u16::try_from(self.body.len()).unwrap_or(u16::MAX);
        out.push(self.tag);
        out.extend(len.to_le_bytes());
        out.extend(&self.body[..usize::from(len)]);
    }
}

/// Returns the frames of an input.
pub fn of(mut input: &[u8]) -> impl Iterator<Item = Frame<'_>> {
    std::iter::from_fn(move || {
        let (&[tag, a, b], rest) = input.split_first_chunk::<3>()?;
        let (body, rest) = rest.split_at(usize::from(u16::from_le_bytes([a, b])).min(rest.len()));
        input = rest;
        Some(Frame { tag, body })
    })
}
