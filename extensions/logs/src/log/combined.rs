//! Combined Log Format, as written by Apache and nginx.
//!
//! Accepts `client ident user [time] "request" status bytes`, then optionally `"referrer" "user agent"` and any further fields. The client
//! may be preceded by fields that Apache's `vhost_combined` or a log shipper adds. Inside quotes, a backslash escapes the next byte.

use super::client::{behind_proxy, is_address};
use super::hit::{Hit, HttpRequest, status_of};
use super::time::LineTime;
use super::{LineFault, ParseOptions};
use memchr::{memchr, memchr_iter, memchr2};
use std::borrow::Cow;
use tidemark_model::data::events::timestamp::{parse_common_log_ms, whole_number};

/// Time between the user and the request, without the day: `0` stands for a digit, `A` and `a` for letters, `+` for a sign.
const TIME: &[u8] = b"/Aaa/0000:00:00:00 +0000]";

/// Fields of a line. A common-format line has `-` for the referrer, and no agent.
struct Fields<'a> {
    host: &'a [u8],
    client: &'a [u8],
    time: &'a [u8],
    request: &'a [u8],
    status: &'a [u8],
    bytes: &'a [u8],
    referrer: &'a [u8],
    agent: Option<&'a [u8]>,
    rest: &'a [u8],
}

impl<'a> Fields<'a> {
    fn of(line: &'a [u8]) -> Option<Self> {
        // Lines that a log shipper has joined would count as one.
        if memchr(b'\n', line).is_some() {
            return None;
        }
        let user = user_start(line)?;
        let line = &line[..line.len() - trailing_space(line.get(user + 1..)?)];
        // A user name may contain anything, even text that looks like a time. The first time that is followed by a request counts.
        memchr_iter(b'[', line).filter(|&at| at > user + 1).find_map(|at| Self::at_time(line, at - 1))
    }

    /// Returns the fields if time and request begin here.
    fn at_time(line: &'a [u8], begin: usize) -> Option<Self> {
        let time = line[begin..].strip_prefix(b" [")?;
        // Some programs write the first nine days of a month with one digit.
        let day = time.iter().take(2).take_while(|byte| byte.is_ascii_digit()).count();
        let (time, after) = time.split_at_checked(day + TIME.len())?;
        if day == 0 || !std::iter::zip(&time[day..], TIME).all(|(&byte, &form)| has_form(byte, form)) {
            return None;
        }
        let (request, after) = quoted(after)?;
        let (status, after) = number(after)?;
        let (bytes, after) = number(after)?;
        let (referrer, agent, rest) = if after.is_empty() {
            (&b"-"[..], None, after)
        } else {
            let (referrer, after) = quoted(after)?;
            let (agent, rest) = quoted(after)?;
            (referrer, Some(agent), rest)
        };
        let (host, client) = host_and_client(&line[..begin]);
        let time = &time[..time.len() - 1];
        Some(Self { host, client, time, request, status, bytes, referrer, agent, rest })
    }
}

/// Returns the position of the user, after client and ident.
fn user_start(line: &[u8]) -> Option<usize> {
    let end_of_word = |from: usize| {
        let length = line[from..].iter().position(u8::is_ascii_whitespace)?;
        let end = from + length;
        (length > 0 && line[end] == b' ').then_some(end)
    };
    let client = end_of_word(0)?;
    let spaces = line[client..].iter().take_while(|&&byte| byte == b' ').count();
    Some(end_of_word(client + spaces)? + 1)
}

/// Returns true if a byte has this form: see [`TIME`].
fn has_form(byte: u8, form: u8) -> bool {
    match form {
        b'0' => byte.is_ascii_digit(),
        b'A' => byte.is_ascii_uppercase(),
        b'a' => byte.is_ascii_lowercase(),
        b'+' => matches!(byte, b'+' | b'-'),
        _ => byte == form,
    }
}

/// Splits ` "text"...` after the second quote, and returns both parts without quotes. A backslash escapes the next byte.
fn quoted(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = text.strip_prefix(b" \"")?;
    let mut from = 0;
    loop {
        let at = from + memchr2(b'"', b'\\', text.get(from..)?)?;
        if text[at] == b'"' {
            return Some((&text[..at], &text[at + 1..]));
        }
        from = at + 2;
    }
}

/// Splits ` 200...` after the number, which may be missing (`-`) or negative.
fn number(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = text.strip_prefix(b" ")?;
    let sign = usize::from(text.starts_with(b"-"));
    let digits = text[sign..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    (sign + digits > 0).then(|| text.split_at(sign + digits))
}

/// Returns the number of white space bytes at the end of `text`.
fn trailing_space(text: &[u8]) -> usize {
    text.iter().rev().take_while(|byte| matches!(byte, b' ' | b'\t'..=b'\r')).count()
}

/// Finds the virtual host and the client in the text before the time: `client ident user`, perhaps after a host or the prefix of a log shipper.
///
/// The client is the last address that is followed by two words. A server that resolves host names writes no address; then the client is the word
/// before the ident, which nearly all servers write as `-`. The host is empty if the line has none.
fn host_and_client(head: &[u8]) -> (&[u8], &[u8]) {
    let words = || head.split(|&byte| byte == b' ').filter(|word| !word.is_empty());
    let first = words().next().unwrap_or_default();
    if is_address(first) && words().nth(3).is_none() {
        return (b"", first);
    }
    let words: Vec<&[u8]> = words().collect();
    let before_user = words.len().saturating_sub(2);
    let last = |is_client: &dyn Fn(usize) -> bool| (0..before_user).rev().find(|&at| is_client(at));
    let mut at = last(&|at| is_address(words[at]))
        .or_else(|| last(&|at| words[at] != b"-" && words[at + 1] == b"-"))
        .unwrap_or(0);
    // Of a list, as proxies make it, the first entry counts.
    while at > 0 && words[at - 1].ends_with(b",") {
        at -= 1;
    }
    let host = at.checked_sub(1).map(|before| words[before]).filter(|word| is_host(word));
    (host.unwrap_or_default(), words.get(at).copied().unwrap_or_default())
}

/// Returns true for `www.example.com` and `localhost:80`. Other words before the client are those of a log shipper.
fn is_host(word: &[u8]) -> bool {
    let colon = word.iter().rposition(|&byte| byte == b':');
    let (name, port) = word.split_at(colon.unwrap_or(word.len()));
    let has_port = port.len() > 1 && port[1..].iter().all(u8::is_ascii_digit);
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_".contains(byte) || !byte.is_ascii();
    !name.is_empty()
        && name.iter().all(is_of_name)
        && (has_port || port.is_empty())
        && (has_port || name.contains(&b'.'))
}

/// Parses a line that is not blank.
pub(super) fn parse<'a>(line: &'a [u8], options: &ParseOptions) -> Result<Hit<'a>, LineFault> {
    let fields = Fields::of(line).ok_or(LineFault::UnmatchedLine)?;
    let ms = parse_common_log_ms(fields.time).ok_or(LineFault::BadTime)?;
    let client = match forwarded(fields.rest) {
        Some(forwarded) if options.client.is_some() => forwarded,
        forwarded => behind_proxy(fields.client, forwarded),
    };
    Ok(Hit {
        time: LineTime { ms, has_zone: true },
        client: Cow::Borrowed(client),
        host: Cow::Borrowed(fields.host),
        request: HttpRequest::in_line(Cow::Borrowed(fields.request)),
        referrer: Cow::Borrowed(fields.referrer),
        agent: Cow::Borrowed(fields.agent.unwrap_or(b"-")),
        // Traefik writes `-` for all headers unless it is told to keep them.
        logs_agent: fields.agent.is_some() && !is_from_traefik(fields.rest),
        is_prefetch: fields.rest.split(|byte| b"\" =;".contains(byte)).any(|word| word == b"prefetch"),
        status: status_of(fields.status),
        bytes: whole_number(fields.bytes),
        load_ms: load_ms(fields.rest),
    })
}

/// Returns true if the user agent is followed by a number, a router, a server and a duration.
fn is_from_traefik(rest: &[u8]) -> bool {
    rest.ends_with(b"ms") && memchr_iter(b' ', rest).count() == 4
}

/// Returns the time of a line that [`parse`] accepts.
pub(super) fn time_ms(line: &[u8]) -> Option<i64> {
    parse_common_log_ms(Fields::of(line)?.time)
}

/// Returns the header that nginx's format `main` adds after the user agent. No other common format has addresses there.
fn forwarded(rest: &[u8]) -> Option<&[u8]> {
    rest.split(|&byte| byte == b'"').skip(1).step_by(2).find(|value| is_address(value))
}

/// Returns the duration of the request in milliseconds, from the fields after the user agent.
///
/// A number with a decimal point is in seconds in all servers (nginx's `$request_time`), and one with a unit in milliseconds (Traefik's
/// `29ms`); the first one counts. A whole number is in microseconds in Apache, milliseconds in Tomcat and seconds in others, so it is ignored
/// without `--log-format`.
fn load_ms(rest: &[u8]) -> Option<i64> {
    let with_unit = |word: &[u8]| {
        let number = word.strip_suffix(b"ms").filter(|number| number.iter().all(u8::is_ascii_digit))?;
        (!number.is_empty()).then(|| whole_number(number))
    };
    // The cast saturates, so an absurd duration stays absurd, and the node can reject it.
    let seconds = |word: &[u8]| decimal(word).map(|seconds| (seconds * 1_000.0).round() as i64);
    unquoted_words(rest).find_map(|word| seconds(word).or_else(|| with_unit(word)))
}

/// Returns the words outside of quotes.
fn unquoted_words(rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut quoted = false;
    let outside = rest.split(move |&byte| {
        quoted ^= byte == b'"';
        quoted || byte == b'"' || byte.is_ascii_whitespace()
    });
    outside.filter(|word| !word.is_empty())
}

fn decimal(word: &[u8]) -> Option<f64> {
    let point = word.iter().position(|&byte| byte == b'.')?;
    let whole = &word[..point];
    let fraction = &word[point + 1..];
    let digits = |part: &[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_digit);
    if !digits(whole) || !digits(fraction) {
        return None;
    }
    std::str::from_utf8(word).ok()?.parse().ok()
}

#[cfg(test)]
mod tests;
