//! Counts the lines of a log by outcome.

use crate::log::{LineFault, LogEvent};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Length of the excerpt of a line in a report.
const EXCERPT_BYTES: usize = 300;
/// Largest number of lines that a sample names.
const MAX_NUMBERS: usize = 5;
/// Largest number of private client addresses in a whole log that are taken for proxies.
const MAX_PROXIES: usize = 2;

/// Some of the lines with the same outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LineSample {
    /// Numbers of the first lines, from 1.
    pub numbers: Vec<u64>,
    /// Beginning of the first line.
    pub text: String,
}

impl LineSample {
    /// Adds a line, if the sample has room.
    pub fn add(&mut self, number: u64, line: &[u8]) {
        if self.numbers.is_empty() {
            self.text = line[..line.len().min(EXCERPT_BYTES)].escape_ascii().to_string();
        }
        if self.numbers.len() < MAX_NUMBERS {
            self.numbers.push(number);
        }
    }
}

/// Counts of lines.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Lines read.
    pub lines: u64,
    /// Lines without a request: empty lines, comments, heartbeats.
    pub skipped: u64,
    /// Lines that could not be used, by reason.
    pub faults: BTreeMap<LineFault, u64>,
    /// Samples of these lines.
    pub faulty_lines: BTreeMap<LineFault, LineSample>,
    /// Lines of other hosts, which do not count for the site.
    pub other_hosts: u64,
    /// Requests by purpose: `page`, `file`, `error`, or the class of a bot.
    pub requests: BTreeMap<String, u64>,
    /// Oldest time of a request, in milliseconds since the Unix epoch.
    pub oldest_ms: Option<i64>,
    /// Newest time of a request, in milliseconds since the Unix epoch.
    pub newest_ms: Option<i64>,
    /// Clients with private addresses, as long as there are no others.
    private: BTreeSet<IpAddr>,
    has_public: bool,
}

impl Tally {
    /// Counts a line. `number` is its position in the file, from 1.
    pub fn add(&mut self, number: u64, text: &[u8], parsed: &Result<Option<LogEvent<'_>>, LineFault>) {
        self.lines += 1;
        match parsed {
            Ok(Some(event)) => self.add_request(event),
            Ok(None) => self.skipped += 1,
            Err(fault) => {
                *self.faults.entry(*fault).or_default() += 1;
                self.faulty_lines.entry(*fault).or_default().add(number, text);
            }
        }
    }

    /// Counts a line that belongs to another host.
    pub fn add_other_host(&mut self) {
        self.lines += 1;
        self.other_hosts += 1;
    }

    /// Returns the first line that could not be used, and the reason.
    pub fn first_fault(&self) -> Option<(LineFault, &LineSample)> {
        let faults = self.faulty_lines.iter().map(|(&fault, sample)| (fault, sample));
        faults.min_by_key(|(_, sample)| sample.numbers.first().copied())
    }

    fn add_request(&mut self, event: &LogEvent<'_>) {
        let purpose = event.dimension("request").unwrap_or_default();
        match std::str::from_utf8(purpose).ok().and_then(|purpose| self.requests.get_mut(purpose)) {
            Some(requests) => *requests += 1,
            None => _ = self.requests.insert(String::from_utf8_lossy(purpose).into_owned(), 1),
        }
        self.oldest_ms = Some(self.oldest_ms.map_or(event.time_ms, |oldest| oldest.min(event.time_ms)));
        self.newest_ms = self.newest_ms.max(Some(event.time_ms));
        if !self.has_public {
            self.has_public = event.private_client.is_none();
            self.private.extend(event.private_client);
            self.has_public |= self.private.len() > MAX_PROXIES;
        }
    }

    /// Returns true if most lines could not be used.
    pub fn is_unreadable(&self) -> bool {
        let faulty: u64 = self.faults.values().sum();
        faulty * 2 > self.lines - self.skipped - self.other_hosts
    }

    /// Returns the clients of a log that has only one or two, with private addresses. Such clients are probably proxies.
    pub fn proxies(&self) -> impl Iterator<Item = &IpAddr> {
        self.private.iter().filter(|_| !self.has_public)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{LogFormat, ParseOptions, parse_line};

    fn tally(clients: &[&str]) -> Tally {
        let options = ParseOptions::new(LogFormat::Combined, "example.com");
        let mut tally = Tally::default();
        for (number, client) in (1..).zip(clients) {
            let line = format!(
                r#"{client} - - [12/Mar/2024:10:00:00 +0000] "GET / HTTP/1.1" 200 5 "-" "Mozilla/5.0""#
            );
            tally.add(number, line.as_bytes(), &parse_line(line.as_bytes(), &options));
        }
        tally
    }

    #[test]
    fn a_log_with_one_or_two_private_clients_is_of_proxies() {
        let proxies =
            |clients: &[&str]| tally(clients).proxies().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(proxies(&["10.0.0.1", "10.0.0.2", "10.0.0.1"]), ["10.0.0.1", "10.0.0.2"]);
        assert!(proxies(&["10.0.0.1", "198.51.100.7"]).is_empty());
        assert!(proxies(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]).is_empty());
        assert!(proxies(&["198.51.100.7"]).is_empty());
    }

    #[test]
    fn a_report_names_the_first_line_that_cannot_be_read() {
        let mut tally = tally(&["192.0.2.1"]);
        tally.add(2, b"no\xff", &Err(LineFault::UnmatchedLine));
        tally.add(3, b"other", &Err(LineFault::BadTime));
        let (fault, sample) = tally.first_fault().unwrap();
        assert_eq!(
            (fault, sample.numbers[0], sample.text.as_str()),
            (LineFault::UnmatchedLine, 2, "no\\xff")
        );
        assert!(tally.is_unreadable());
        assert_eq!(tally.requests, [("page".to_owned(), 1)].into());
    }
}
