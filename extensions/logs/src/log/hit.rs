//! Request in an access log, independent of the log format.

use super::cache::LineCache;
use super::client::Client;
use super::time::LineTime;
use super::web;
use super::{LogEvent, ParseOptions};
use memchr::memchr;
use std::borrow::Cow;
use tidemark_model::data::schema::PREVIOUS_URL;
use tidemark_model::data::web::canonical::{self, KeepParams, PageParameters};
use tidemark_model::data::web::enrich::{self, LinkTags, LoggedRequest, UserAgent};

/// Status of requests whose client left before the answer, as nginx writes it. Other servers write 000, -1 or nothing.
const NO_ANSWER: u16 = 499;
/// URL of connections without an HTTP request, such as port scans. Their bytes would be a URL each.
const NOT_HTTP: &[u8] = b"/(not-http)";

/// Fields of a request. A missing referrer or user agent is `-`.
#[derive(Clone, Debug)]
pub(super) struct Hit<'a> {
    pub(super) time: LineTime,
    pub(super) client: Cow<'a, [u8]>,
    /// Virtual host, perhaps with a port. Empty if the log does not have it.
    pub(super) host: Cow<'a, [u8]>,
    /// `None` if the client sent something else than an HTTP request.
    pub(super) request: Option<HttpRequest<'a>>,
    pub(super) referrer: Cow<'a, [u8]>,
    pub(super) agent: Cow<'a, [u8]>,
    /// True if the log records user agents, so that a missing one means that the client sent none.
    pub(super) logs_agent: bool,
    pub(super) is_prefetch: bool,
    /// 0 if the log does not have it.
    pub(super) status: u16,
    pub(super) bytes: i64,
    pub(super) load_ms: Option<i64>,
}

#[derive(Clone, Debug)]
pub(super) struct HttpRequest<'a> {
    /// Empty if the log does not have it.
    pub(super) method: Cow<'a, [u8]>,
    /// Path and query, or an absolute URL.
    pub(super) target: Cow<'a, [u8]>,
}

impl<'a> HttpRequest<'a> {
    /// Parses `METHOD target` or `METHOD target HTTP/x`. A target may contain spaces.
    pub(super) fn in_line(line: Cow<'a, [u8]>) -> Option<Self> {
        let (method, target) = match line {
            Cow::Borrowed(line) => {
                let (method, target) = method_and_target(line)?;
                (Cow::Borrowed(method), Cow::Borrowed(target))
            }
            Cow::Owned(line) => {
                let (method, target) = method_and_target(&line)?;
                (Cow::Owned(method.to_vec()), Cow::Owned(target.to_vec()))
            }
        };
        Some(Self { method, target })
    }
}

impl<'a> Hit<'a> {
    pub(super) fn into_event(self, options: &ParseOptions, cache: &mut LineCache) -> LogEvent<'a> {
        let is_http = self.request.is_some();
        let (method, target) = match self.request {
            Some(request) => (request.method, unescaped(request.target)),
            None => (Cow::default(), Cow::Borrowed(NOT_HTTP)),
        };
        let (page, query) = web::split_query(&target);
        let is_nameless = self.logs_agent && matches!(self.agent.trim_ascii(), b"" | b"-");
        let agent = if is_nameless { UserAgent::NAMELESS } else { cache.agent(&self.agent) };
        let tags = query.map(LinkTags::in_query).unwrap_or_default();
        let origin = cache.origin(&self.referrer, tags, &agent, options).into_owned();
        let request = LoggedRequest {
            method: &method,
            path: web::path_of(page),
            query: query.unwrap_or_default(),
            status: self.status,
        };
        let purpose = if !is_http {
            enrich::ERROR
        } else if origin.is_spam {
            "spam"
        } else {
            request.purpose_with_prefetch(&agent, self.is_prefetch)
        };
        let parameters = query.map_or(PageParameters::NONE, |_| page_parameters(&target));
        // The previous page of an error has the dead link.
        let previous_url = matches!(purpose, enrich::PAGE | enrich::ERROR)
            .then(|| previous_url(&self.referrer, page, &parameters, options));
        let kept = if options.keep_query { target.len() } else { page.len() };
        let client = Client::of(&self.client);
        let visitor = cache.visitor(client, &self.agent, options);
        let private_client = client.private_address();
        let url = rooted(match target {
            _ if !options.keep_query && parameters != PageParameters::NONE => {
                Cow::Owned(parameters.add_to(String::from_utf8_lossy(page)).into_owned().into_bytes())
            }
            Cow::Borrowed(target) => Cow::Borrowed(&target[..kept]),
            Cow::Owned(mut target) => {
                target.truncate(kept);
                Cow::Owned(target)
            }
        });
        let mut event = LogEvent::new(self.time.unix_ms(options.timezone.as_ref()), url, visitor.hash);
        event.has_zone = self.time.has_zone;
        event.host = self.host;
        event.kind = enrich::kind_of(purpose);
        event.private_client = private_client;
        origin.set(&mut event);
        if let Some(url) = previous_url.flatten() {
            event.set(PREVIOUS_URL, url.into_bytes());
        }
        if let Some(country) = visitor.country {
            event.set("country", country.into_bytes());
        }
        web::set_agent(&mut event, &agent);
        if self.status != 0 {
            event.set("status", enrich::status_class(self.status).as_bytes());
        }
        event.set("request", purpose.as_bytes());
        event.values.push(("bytes", self.bytes));
        event.values.extend(self.load_ms.map(|load_ms| ("load_ms", load_ms)));
        event
    }
}

fn page_parameters(address: &[u8]) -> PageParameters {
    str::from_utf8(address).map_or(PageParameters::NONE, |address| PageParameters::new(address, ""))
}

/// Returns the page of the site whose link led to `page`. Of its query, only the parameters that name it stay.
fn previous_url(
    referrer: &[u8],
    page: &[u8],
    parameters: &PageParameters,
    options: &ParseOptions,
) -> Option<String> {
    let keep = KeepParams::default();
    let page = parameters.add_to(canonical::url(&options.site, str::from_utf8(page).ok()?, &keep).ok()?.url);
    enrich::previous_url(referrer, &page, &options.site, &keep, &page_parameters(referrer))
}

/// Returns the status of a request from the field of a log. Requests without an answer have that of nginx.
pub(super) fn status_of(text: &[u8]) -> u16 {
    let status = std::str::from_utf8(text).ok().and_then(|text| text.trim().parse::<i32>().ok());
    match status {
        Some(..=0) | None => NO_ANSWER,
        Some(status) => status.try_into().unwrap_or(NO_ANSWER),
    }
}

fn method_and_target(request: &[u8]) -> Option<(&[u8], &[u8])> {
    let first = request.iter().position(|&byte| byte == b' ')?;
    let last = request.iter().rposition(|&byte| byte == b' ').unwrap_or(first);
    let method = &request[..first];
    if method.is_empty() || !method.iter().all(|byte| matches!(byte, b'A'..=b'Z' | b'_')) {
        return None;
    }
    if first == last {
        return Some((method, &request[first + 1..]));
    }
    request[last + 1..].starts_with(b"HTTP/").then(|| (method, &request[first + 1..last]))
}

/// Replaces `\xHH`, as Apache and nginx write bytes beyond ASCII, with `%HH`, as browsers send them.
fn unescaped(target: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
    let is_escape =
        |at: &[u8]| at.len() >= 4 && at.starts_with(br"\x") && at[2..4].iter().all(u8::is_ascii_hexdigit);
    if memchr(b'\\', &target).is_none() {
        return target;
    }
    let mut plain = Vec::with_capacity(target.len());
    let mut rest = &target[..];
    while let [first, after @ ..] = rest {
        if is_escape(rest) {
            plain.push(b'%');
            plain.extend(rest[2..4].to_ascii_uppercase());
            rest = &rest[4..];
        } else {
            plain.push(*first);
            rest = after;
        }
    }
    Cow::Owned(plain)
}

/// Turns a target into a URL that nodes accept. `*` and `host:port` need a leading slash to be paths.
fn rooted(target: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
    if target.starts_with(b"/") || web::is_absolute(&target) {
        return target;
    }
    Cow::Owned([b"/", &target[..]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_without_an_answer_has_the_same_status_in_all_logs() {
        for text in ["000", "0", "-1", "-", "", "499"] {
            assert_eq!(status_of(text.as_bytes()), NO_ANSWER, "{text}");
        }
        assert_eq!(status_of(b"200"), 200);
    }

    #[test]
    fn escaped_bytes_are_percent_encoded() {
        let plain =
            |text: &str| String::from_utf8(unescaped(Cow::Borrowed(text.as_bytes())).into_owned()).unwrap();
        assert_eq!(plain(r"/caf\xC3\xa9?q=\x22"), "/caf%C3%A9?q=%22");
        assert_eq!(plain(r#"/say/\"\x4"#), r#"/say/\"\x4"#);
    }
}
