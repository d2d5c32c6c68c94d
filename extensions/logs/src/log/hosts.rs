//! Hosts of a log's lines, and which of them belong to the site.
//!
//! A log that names the site's own host has the lines of several sites: those of other hosts do not count. If the site's host is in no line, the
//! server has another name for the site, such as that of a machine, and all lines count. On a day without visitors, the site's host is in no line
//! either: so if earlier logs had it, other public hosts do not count.

use super::ParseOptions;
use std::collections::BTreeMap;
use tidemark_model::data::text::one_line;
use tidemark_model::data::web::canonical::is_host_of;

/// Largest number and length of hosts with a count of their own. Clients choose the host that they send.
const MAX_HOSTS: usize = 1_000;
const MAX_HOST_BYTES: usize = 253;
/// Last parts of host names that are not public.
const PRIVATE: [&str; 6] = ["internal", "local", "localdomain", "lan", "home", "corp"];
/// Name under which further hosts are counted.
const FURTHER: &str = "(other)";

/// Lines of a log by host.
#[derive(Clone, Debug, Default)]
pub struct LogHosts {
    /// Hosts of the site, without `www.`. `*.example.com` includes its subdomains, and `*` all hosts.
    own: Vec<String>,
    /// True if the user named the hosts.
    is_chosen: bool,
    has_own: bool,
    /// True if earlier logs had the site's own host.
    had_own: bool,
    has_looked_ahead: bool,
    lines: BTreeMap<String, u64>,
    left_out: u64,
    /// Lines that count although their host is not the site's.
    of_others: u64,
}

impl LogHosts {
    /// Returns the hosts of `options`, or of its site.
    pub fn new(options: &ParseOptions) -> Self {
        let is_chosen = !options.hosts.is_empty();
        let names = if is_chosen { &options.hosts } else { std::slice::from_ref(&options.site) };
        let own = names.iter().map(|name| bare(&normal(name.as_bytes())).to_owned()).collect();
        Self { own, is_chosen, ..Self::default() }
    }

    /// Counts a line, and returns true if it belongs to the site.
    ///
    /// `has_own_later` reports if a later line has a host of the site. It is called at most once until [`look_ahead_again`](Self::look_ahead_again).
    pub(crate) fn admits(&mut self, host: &[u8], has_own_later: impl FnOnce(&Self) -> bool) -> bool {
        if host.is_empty() {
            return true;
        }
        let host = normal(host);
        let is_own = self.is_own(&host);
        self.has_own |= is_own;
        if !is_own && !self.is_split() && !self.has_looked_ahead {
            self.has_looked_ahead = true;
            self.has_own = has_own_later(self);
        }
        let is_admitted = self.counts(&host);
        self.left_out += u64::from(!is_admitted);
        self.of_others += u64::from(is_admitted && !is_own);
        let has_room = self.lines.len() < MAX_HOSTS && host.len() <= MAX_HOST_BYTES;
        let name = if has_room || self.lines.contains_key(&host) { host } else { FURTHER.to_owned() };
        *self.lines.entry(name).or_default() += 1;
        is_admitted
    }

    /// Allows another call of `has_own_later`, because more lines have been read.
    pub(crate) fn look_ahead_again(&mut self) {
        self.has_looked_ahead = false;
    }

    /// Records that the log has lines of the site's host.
    pub(crate) fn note_own(&mut self) {
        self.has_own = true;
    }

    /// Records that earlier logs had lines of the site's host.
    pub(crate) fn note_earlier_own(&mut self) {
        self.had_own = true;
    }

    /// Returns true if the log has lines of the site's host, and the user did not choose the hosts.
    pub(crate) fn has_own(&self) -> bool {
        self.has_own && !self.is_chosen
    }

    /// Returns true if this is a host of the site.
    pub(crate) fn is_own_host(&self, host: &[u8]) -> bool {
        !host.is_empty() && self.is_own(&normal(host))
    }

    /// Returns the hosts, each with its number of lines, the most frequent first. The flag is true if its lines count for the site.
    pub fn by_lines(&self) -> Vec<(&str, u64, bool)> {
        let mut hosts: Vec<_> =
            self.lines.iter().map(|(host, &lines)| (host.as_str(), lines, self.counts(host))).collect();
        hosts.sort_by_key(|&(_, lines, _)| std::cmp::Reverse(lines));
        hosts
    }

    /// Returns the number of lines that do not count, because they belong to other hosts.
    pub fn left_out(&self) -> u64 {
        self.left_out
    }

    /// Returns the number of lines of other hosts that were counted before the first line of the site's host was known.
    pub fn counted_too_early(&self) -> u64 {
        if self.has_own { self.of_others } else { 0 }
    }

    /// Returns true if lines of several hosts count, although none of them is the site's and the user has not named them.
    pub fn are_mixed(&self) -> bool {
        !self.is_split() && self.lines.len() > 1
    }

    /// Returns true if lines of a host count for the site.
    fn counts(&self, host: &str) -> bool {
        self.is_own(host) || !(self.is_split() || self.had_own && is_public(host))
    }

    /// Returns true if lines of other hosts do not count.
    fn is_split(&self) -> bool {
        self.is_chosen || self.has_own
    }

    fn is_own(&self, host: &str) -> bool {
        let host = bare(host);
        self.own.iter().any(|own| match own.strip_prefix('*') {
            Some(ending) => host.ends_with(ending) || ending.strip_prefix('.') == Some(host),
            None => is_host_of(host, own),
        })
    }
}

/// Returns a host in lower case, without its port.
fn normal(host: &[u8]) -> String {
    let host = String::from_utf8_lossy(host.trim_ascii()).to_ascii_lowercase();
    // Reports show hosts in terminals.
    let host = one_line(&host, "\u{fffd}");
    // The colons of an IPv6 address are within brackets.
    let without_port = host.rsplit_once(':').filter(|(name, port)| {
        (!name.contains(':') || name.ends_with(']')) && port.bytes().all(|byte| byte.is_ascii_digit())
    });
    let name = without_port.map_or(host.as_str(), |(name, _)| name);
    name.trim_end_matches('.').to_owned()
}

/// Returns true for names like `shop.example`, and false for addresses and names of machines.
fn is_public(host: &str) -> bool {
    let last = host.rsplit_once('.').map(|(_, last)| last);
    last.is_some_and(|last| {
        last.starts_with(|first: char| !first.is_ascii_digit()) && !PRIVATE.contains(&last)
    })
}

fn bare(host: &str) -> &str {
    host.strip_prefix("www.").unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::LogFormat;

    /// Returns for each line if it counts.
    fn admitted(lines: &[&str], chosen: &[&str]) -> Vec<bool> {
        let hosts = chosen.iter().map(|&host| host.to_owned()).collect();
        let mut hosts =
            LogHosts::new(&ParseOptions { hosts, ..ParseOptions::new(LogFormat::Auto, "example.com") });
        let mut admitted = Vec::new();
        for (at, host) in lines.iter().enumerate() {
            let later = |hosts: &LogHosts| lines[at..].iter().any(|host| hosts.is_own_host(host.as_bytes()));
            admitted.push(hosts.admits(host.as_bytes(), later));
        }
        assert_eq!(hosts.left_out(), admitted.iter().filter(|&&is_admitted| !is_admitted).count() as u64);
        admitted
    }

    #[test]
    fn lines_of_other_hosts_do_not_count_in_a_log_that_has_the_site() {
        let lines =
            ["shop.example", "Example.com:443", "www.example.com", "", "blog.example.com", "example.com."];
        assert_eq!(admitted(&lines, &[]), [false, true, true, true, false, true]);
        assert_eq!(admitted(&lines, &["shop.example"]), [true, false, false, true, false, false]);
        assert_eq!(admitted(&lines, &["*.example.com"]), [false, true, true, true, true, true]);
        assert_eq!(admitted(&lines, &["*"]), [true; 6]);
        assert_eq!(admitted(&["xn--bcher-kva.example", "a.example"], &["bücher.example"]), [true, false]);
    }

    #[test]
    fn all_lines_count_if_the_server_has_another_name_for_the_site() {
        assert_eq!(admitted(&["web-1.internal", "10.0.0.1:80", "[::1]:80"], &[]), [true; 3]);
    }

    #[test]
    fn a_log_of_a_day_without_visitors_has_none_of_another_site() {
        let mut hosts = LogHosts::new(&ParseOptions::new(LogFormat::Auto, "example.com"));
        hosts.note_earlier_own();
        let counts = ["shop.example", "web-1", "web-1.internal", "10.0.0.1", "[::1]:80"]
            .map(|host| hosts.admits(host.as_bytes(), |_| false));
        assert_eq!(counts, [false, true, true, true, true]);
    }

    #[test]
    fn hosts_are_listed_by_their_lines_and_are_limited() {
        let mut hosts = LogHosts::new(&ParseOptions::new(LogFormat::Auto, "example.com"));
        for number in 0..2 * MAX_HOSTS {
            hosts.admits(format!("{number}.example").as_bytes(), |_| false);
        }
        hosts.admits(b"example.com", |_| false);
        assert_eq!(hosts.by_lines().len(), MAX_HOSTS + 1);
        assert_eq!(hosts.by_lines()[0].0, FURTHER);
    }
}
