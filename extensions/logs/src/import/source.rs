//! Sources of lines: files and pipes.

use super::chunk::LogChunk;
use crate::log::LineFault;
use crate::reader::LogReader;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::NamedTempFile;

/// Longest time that the lines of a chunk wait for further ones from a pipe.
const LINGER: Duration = Duration::from_secs(1);
/// Lines of a pipe that are read ahead.
const AHEAD: usize = 4_096;
/// A pipe with fewer lines within [`LINGER`] follows a live log. A search of its later lines would only delay the earlier ones.
const LIVE_LINES: usize = 1_000;
/// Longest search of the later lines of a pipe, which may never end.
const SEARCH_PIPE_FOR: Duration = Duration::from_secs(30);

/// Message of the thread that reads a pipe.
pub(super) enum PipeMessage {
    Line(Result<Vec<u8>, LineFault>),
    End { has_half_line: bool },
}

pub(super) enum LogSource {
    File {
        reader: LogReader,
        path: PathBuf,
        lines_read: u64,
    },
    Pipe {
        messages: Receiver<io::Result<PipeMessage>>,
        /// Lines that a search has taken from the pipe. They come first.
        searched: Option<LogReader>,
        has_half_line: bool,
    },
}

impl LogSource {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let path = path.to_owned();
        if fs::metadata(&path)?.is_file() {
            return Ok(Self::File { reader: LogReader::open(&path)?, path, lines_read: 0 });
        }
        let (sender, messages) = sync_channel(AHEAD);
        thread::Builder::new().name("log".to_owned()).spawn(move || {
            let end = read_pipe(&path, &sender);
            let _ = sender.send(end);
        })?;
        Ok(Self::Pipe { messages, searched: None, has_half_line: false })
    }

    /// Reads lines until the chunk is full, or has waited long enough for a pipe. Returns true at the end of the log.
    pub(super) fn fill(
        &mut self,
        chunk: &mut LogChunk,
        is_full: impl Fn(&LogChunk) -> bool,
    ) -> io::Result<bool> {
        let mut waited = Duration::ZERO;
        while !is_full(chunk) {
            match self {
                Self::File { reader, lines_read, .. } => {
                    let Some(line) = reader.next_whole_line()? else { return Ok(true) };
                    chunk.push(line);
                    *lines_read += 1;
                }
                Self::Pipe { searched: searched @ Some(_), .. } => {
                    match searched.as_mut().map(LogReader::next_line).transpose()?.flatten() {
                        Some(line) => chunk.push(line),
                        None => *searched = None,
                    }
                }
                Self::Pipe { messages, has_half_line, .. } => {
                    let message = messages.try_recv().or_else(|_| {
                        let since = Instant::now();
                        let message = messages.recv_timeout(LINGER.saturating_sub(waited));
                        waited += if chunk.len() > 0 { since.elapsed() } else { Duration::ZERO };
                        message
                    });
                    match message {
                        Ok(message) => match message? {
                            PipeMessage::Line(line) => chunk.push(line.as_deref().map_err(Clone::clone)),
                            PipeMessage::End { has_half_line: at_end } => {
                                *has_half_line = at_end;
                                return Ok(true);
                            }
                        },
                        Err(RecvTimeoutError::Timeout) => return Ok(false),
                        Err(RecvTimeoutError::Disconnected) => return Ok(true),
                    }
                }
            }
        }
        Ok(false)
    }

    /// Copies the lines of a chunk and all that follow to a temporary file.
    pub(super) fn copy_after(&mut self, mut chunk: LogChunk) -> io::Result<NamedTempFile> {
        let mut copy = NamedTempFile::new()?;
        loop {
            let has_ended = self.fill(&mut chunk, |chunk| chunk.len() >= AHEAD)?;
            chunk.write_to(&mut copy)?;
            chunk.clear();
            if has_ended {
                return Ok(copy);
            }
        }
    }

    /// Returns true if the lines after this chunk, the latest one, can be searched without delaying live lines.
    pub(super) fn can_search_after(&self, chunk: &LogChunk) -> bool {
        !self.is_pipe() || chunk.len() >= LIVE_LINES
    }

    /// Returns true if a line that is not read yet is wanted. The lines are still read afterwards. A pipe can be searched once.
    pub(super) fn search(&mut self, mut is_wanted: impl FnMut(&[u8]) -> bool) -> io::Result<bool> {
        if let Self::File { path, lines_read, .. } = self {
            let mut reader = LogReader::open(path)?;
            let mut number = 0;
            while let Some(line) = reader.next_whole_line()? {
                number += 1;
                if number > *lines_read && line.is_ok_and(&mut is_wanted) {
                    return Ok(true);
                }
            }
            return Ok(false);
        }
        let since = Instant::now();
        let mut copy = NamedTempFile::new()?;
        let is_found = loop {
            let mut chunk = LogChunk::default();
            let has_ended = self.fill(&mut chunk, |chunk| chunk.len() >= LIVE_LINES)?;
            chunk.write_to(&mut copy)?;
            let is_found = chunk.lines().flatten().any(&mut is_wanted);
            if is_found || has_ended || chunk.len() < LIVE_LINES || since.elapsed() > SEARCH_PIPE_FOR {
                break is_found;
            }
        };
        if let Self::Pipe { searched, .. } = self {
            // The reader keeps the file after its name is deleted.
            *searched = Some(LogReader::open(copy.path())?);
        }
        Ok(is_found)
    }

    pub(super) fn is_pipe(&self) -> bool {
        matches!(self, Self::Pipe { .. })
    }

    /// Returns true if the log has ended with a half-written line, which was left out.
    pub(super) fn has_half_line(&self) -> bool {
        match self {
            Self::File { reader, .. } => reader.has_half_line(),
            Self::Pipe { has_half_line, .. } => *has_half_line,
        }
    }

    pub(super) fn bytes_read(&self) -> u64 {
        if let Self::File { reader, .. } = self { reader.bytes_read() } else { 0 }
    }

    pub(super) fn total_bytes(&self) -> u64 {
        if let Self::File { reader, .. } = self { reader.total_bytes() } else { 0 }
    }
}

/// Sends the lines of a pipe, and returns the message for its end.
fn read_pipe(path: &Path, sender: &SyncSender<io::Result<PipeMessage>>) -> io::Result<PipeMessage> {
    let mut reader = LogReader::open(path)?;
    while let Some(line) = reader.next_whole_line()? {
        // The receiver is gone if the import has failed.
        if sender.send(Ok(PipeMessage::Line(line.map(<[u8]>::to_vec)))).is_err() {
            break;
        }
    }
    Ok(PipeMessage::End { has_half_line: reader.has_half_line() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reader::MAX_LINE_BYTES;

    fn pipe(capacity: usize) -> (SyncSender<io::Result<PipeMessage>>, LogSource) {
        let (sender, messages) = sync_channel(capacity);
        (sender, LogSource::Pipe { messages, searched: None, has_half_line: false })
    }

    #[test]
    fn lines_of_a_pipe_that_is_never_idle_do_not_wait_for_a_full_chunk() {
        let (sender, mut source) = pipe(1);
        thread::spawn(move || {
            while sender.send(Ok(PipeMessage::Line(Ok(b"line".to_vec())))).is_ok() {
                thread::sleep(LINGER / 20);
            }
        });
        let mut chunk = LogChunk::default();
        assert!(!source.fill(&mut chunk, |chunk| chunk.len() == 100).unwrap());
        assert!(chunk.len() < 100);
    }

    #[test]
    fn a_search_of_a_pipe_leaves_its_lines_as_they_are() {
        let line = |number: usize| match number {
            7 => Err(LineFault::LineTooLong),
            8 => Ok(vec![b'x'; MAX_LINE_BYTES]),
            _ => Ok(number.to_string().into_bytes()),
        };
        let lines: Vec<_> = (0..3 * LIVE_LINES).map(line).collect();
        let (sender, mut source) = pipe(lines.len());
        for line in &lines {
            sender.send(Ok(PipeMessage::Line(line.clone()))).unwrap();
        }
        drop(sender);
        assert!(source.search(|line| line == b"1500").unwrap());
        let mut chunk = LogChunk::default();
        assert!(source.fill(&mut chunk, |_| false).unwrap());
        assert!(chunk.lines().map(|line| line.map(<[u8]>::to_vec)).eq(lines));
    }
}
