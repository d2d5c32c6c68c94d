//! Lines of a log in memory, read from a file or a pipe.
//!
//! Owns: reading a file in full chunks, and a pipe as its lines arrive.

use crate::log::LineFault;
use crate::reader::LogReader;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;
use tempfile::NamedTempFile;

/// If a pipe is idle for this time, the lines so far are a chunk.
const IDLE: Duration = Duration::from_secs(1);
/// Lines of a pipe that are read ahead.
const AHEAD: usize = 4_096;

type LineResult = Result<Vec<u8>, LineFault>;

pub(super) enum LogSource {
    File(LogReader),
    /// Lines that a thread reads; `None` at the end.
    Pipe(Receiver<io::Result<Option<LineResult>>>),
}

impl LogSource {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        if fs::metadata(path)?.is_file() {
            return LogReader::open(path).map(Self::File);
        }
        let (sender, lines) = sync_channel(AHEAD);
        let path = path.to_owned();
        thread::Builder::new().name("log".to_owned()).spawn(move || {
            let mut reader = match LogReader::open(&path) {
                Ok(reader) => reader,
                Err(error) => {
                    let _ = sender.send(Err(error));
                    return;
                }
            };
            loop {
                let line = reader.next_line().map(|line| line.map(|line| line.map(<[u8]>::to_vec)));
                let is_last = !matches!(line, Ok(Some(_)));
                // The receiver is gone if the import has failed.
                if sender.send(line).is_err() || is_last {
                    return;
                }
            }
        })?;
        Ok(Self::Pipe(lines))
    }

    pub(super) fn is_pipe(&self) -> bool {
        matches!(self, Self::Pipe(_))
    }

    pub(super) fn bytes_read(&self) -> u64 {
        if let Self::File(reader) = self { reader.bytes_read() } else { 0 }
    }

    pub(super) fn total_bytes(&self) -> u64 {
        if let Self::File(reader) = self { reader.total_bytes() } else { 0 }
    }
}

/// Consecutive lines in memory.
#[derive(Default)]
pub(super) struct LogChunk {
    text: Vec<u8>,
    /// End of each line in `text`, and a flag for lines that were too long to be read.
    ends: Vec<(usize, bool)>,
}

impl LogChunk {
    /// Reads lines until the chunk is full or a pipe is idle. Returns true at the end of the log.
    pub(super) fn fill(
        &mut self,
        source: &mut LogSource,
        is_full: impl Fn(&Self) -> bool,
    ) -> io::Result<bool> {
        while !is_full(self) {
            match source {
                LogSource::File(reader) => match reader.next_line()? {
                    Some(line) => self.push(line),
                    None => return Ok(true),
                },
                LogSource::Pipe(lines) => match lines.recv_timeout(IDLE) {
                    Ok(line) => match line? {
                        Some(line) => self.push(line.as_deref().map_err(Clone::clone)),
                        None => return Ok(true),
                    },
                    Err(RecvTimeoutError::Timeout) if self.len() == 0 => {}
                    Err(RecvTimeoutError::Timeout) => return Ok(false),
                    Err(RecvTimeoutError::Disconnected) => return Ok(true),
                },
            }
        }
        Ok(false)
    }

    fn push(&mut self, line: Result<&[u8], LineFault>) {
        self.text.extend_from_slice(line.unwrap_or_default());
        self.ends.push((self.text.len(), line.is_err()));
    }

    /// Copies these lines and all that follow to a temporary file.
    pub(super) fn copy_with(&mut self, source: &mut LogSource) -> io::Result<NamedTempFile> {
        let mut copy = NamedTempFile::new()?;
        loop {
            let has_ended = self.fill(source, |chunk| chunk.len() >= AHEAD)?;
            for line in self.lines() {
                // The copy of a line that is too long stays unreadable.
                copy.write_all(line.unwrap_or(b"(too long)"))?;
                copy.write_all(b"\n")?;
            }
            self.clear();
            if has_ended {
                copy.flush()?;
                return Ok(copy);
            }
        }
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
