//! Names of request fields in different servers.
//!
//! One table has the variables of nginx, the keys of JSON logs and the columns of W3C logs. To support another name, add a line to the table.

use super::LineFault;
use super::client::behind_proxy;
use super::hit::{Hit, HttpRequest, status_of};
use super::time::LineTime;
use super::web;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::LazyLock;
use tidemark_model::data::events::timestamp::whole_number;
use tidemark_model::data::web::enrich::{PREFETCH_HEADERS, means_prefetch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    /// Time, or the time of day if the line has the date apart.
    Time,
    /// Date, or a whole time.
    Date,
    /// Address of the connection.
    Peer,
    /// The same, always followed by a port. Some servers write no brackets around IPv6 addresses.
    PeerWithPort,
    /// Address that the server considers the client's. Takes precedence over [`Peer`](Self::Peer).
    Client,
    /// `X-Forwarded-For`, unless the user has chosen a header. It counts only behind a proxy in a private network.
    Forwarded,
    /// `GET /page HTTP/1.1`.
    Request,
    /// The same with an absolute URL, whose host is the one that the client asked for.
    AbsoluteRequest,
    Method,
    /// Host that the client asked for.
    Host,
    /// Name of the virtual host that answered. The same for all hosts if the server has only one.
    ServerName,
    /// Path with or without a query, or an absolute URL.
    Target,
    /// The same as the client sent it. Takes precedence over nginx's `$uri`, which is `/index.php` for all pages of some sites.
    SentTarget,
    /// Query without its path.
    Query,
    Status,
    Bytes,
    Referrer,
    Agent,
    /// Header that can mark a prefetch.
    Purpose,
    /// Duration of the request.
    Duration(Unit),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

impl Unit {
    fn milliseconds(self, number: f64) -> i64 {
        let in_a_millisecond = match self {
            Self::Seconds => 0.001,
            Self::Milliseconds => 1.0,
            Self::Microseconds => 1e3,
            Self::Nanoseconds => 1e6,
        };
        (number / in_a_millisecond).round() as i64
    }
}

/// Names in lower case, with `-` for `_`. Names that differ only by case are listed as they are.
const NAMES: [(&str, Field); 68] = [
    ("time", Field::Time),
    ("ts", Field::Time),
    ("timestamp", Field::Time),
    ("@timestamp", Field::Time),
    ("time-local", Field::Time),
    ("time-iso8601", Field::Time),
    ("msec", Field::Time),
    ("startutc", Field::Time),
    ("datetime", Field::Time),
    ("date", Field::Date),
    ("date-local", Field::Date),
    ("remote-addr", Field::Peer),
    ("remote-ip", Field::Peer),
    ("remote-host", Field::Peer),
    ("remote", Field::Peer),
    ("clienthost", Field::Peer),
    ("c-ip", Field::Peer),
    ("client-and-port", Field::PeerWithPort),
    ("client-ip", Field::Client),
    ("clientip", Field::Client),
    ("client", Field::Client),
    ("ip", Field::Client),
    ("request", Field::Request),
    ("absolute-request", Field::AbsoluteRequest),
    ("method", Field::Method),
    ("requestmethod", Field::Method),
    ("cs-method", Field::Method),
    ("host", Field::Host),
    ("requesthost", Field::Host),
    ("cs-host", Field::Host),
    ("x-host-header", Field::Host),
    ("server-name", Field::ServerName),
    ("vhost", Field::Host),
    ("request-uri", Field::SentTarget),
    ("requestpath", Field::Target),
    ("uri", Field::Target),
    ("url", Field::Target),
    ("path", Field::Target),
    ("cs-uri", Field::Target),
    ("cs-uri-stem", Field::Target),
    ("args", Field::Query),
    ("query-string", Field::Query),
    ("cs-uri-query", Field::Query),
    ("status", Field::Status),
    ("status-code", Field::Status),
    ("sc-status", Field::Status),
    ("downstreamstatus", Field::Status),
    ("body-bytes-sent", Field::Bytes),
    ("bytes-sent", Field::Bytes),
    ("bytes", Field::Bytes),
    ("length", Field::Bytes),
    ("size", Field::Bytes),
    ("sc-bytes", Field::Bytes),
    ("downstreamcontentsize", Field::Bytes),
    ("referer", Field::Referrer),
    ("referrer", Field::Referrer),
    ("http-referrer", Field::Referrer),
    ("user-agent", Field::Agent),
    ("useragent", Field::Agent),
    ("agent", Field::Agent),
    ("request-time", Field::Duration(Unit::Seconds)),
    ("duration", Field::Duration(Unit::Seconds)),
    // Matomo recommends this name for nginx's `$request_time`, which is in seconds.
    ("generation-time-milli", Field::Duration(Unit::Seconds)),
    // Traefik.
    ("Duration", Field::Duration(Unit::Nanoseconds)),
    ("duration-ms", Field::Duration(Unit::Milliseconds)),
    ("request-time-ms", Field::Duration(Unit::Milliseconds)),
    ("timetakenms", Field::Duration(Unit::Milliseconds)),
    ("duration-us", Field::Duration(Unit::Microseconds)),
];

/// Prefixes of header names and request fields in different servers.
const PREFIXES: [&str; 7] =
    ["http-", "request.headers.", "request.", "request-", "req.headers.", "headers.", "cs("];

static BY_NAME: LazyLock<HashMap<&'static str, Field>> =
    LazyLock::new(|| NAMES.into_iter().chain(PREFETCH_HEADERS.map(|name| (name, Field::Purpose))).collect());

/// Normalizes a name to the form in [`NAMES`] and `--client`.
fn normal(name: &str) -> String {
    name.to_lowercase().replace('_', "-").trim_end_matches(')').to_owned()
}

/// Returns the field with this name. `client` is the header with the client's address, if the user chose one.
pub(super) fn field(name: &str, client: Option<&str>) -> Option<Field> {
    if let Some(&field) = BY_NAME.get(name) {
        return Some(field);
    }
    let name = normal(name);
    let bare = PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix));
    let header = client.map_or_else(|| "x-forwarded-for".to_owned(), normal);
    if name == header || bare == Some(&header) {
        return Some(if client.is_some() { Field::Client } else { Field::Forwarded });
    }
    // nginx's `$request_length` has the bytes that the client sent.
    let of_request = |field: &&Field| !matches!(field, Field::Bytes | Field::Date);
    BY_NAME.get(name.as_str()).or_else(|| BY_NAME.get(bare?).filter(of_request)).copied()
}

/// Fields of a line, collected one by one.
#[derive(Debug, Default)]
pub(super) struct RequestFields<'a> {
    time: Option<Cow<'a, [u8]>>,
    date: Option<Cow<'a, [u8]>>,
    peer: Option<Cow<'a, [u8]>>,
    client: Option<Cow<'a, [u8]>>,
    forwarded: Option<Cow<'a, [u8]>>,
    host: Option<Cow<'a, [u8]>>,
    server_name: Option<Cow<'a, [u8]>>,
    request: Option<Cow<'a, [u8]>>,
    method: Option<Cow<'a, [u8]>>,
    target: Option<Cow<'a, [u8]>>,
    sent_target: Option<Cow<'a, [u8]>>,
    query: Option<Cow<'a, [u8]>>,
    referrer: Option<Cow<'a, [u8]>>,
    agent: Option<Cow<'a, [u8]>>,
    /// True if the line has a field for the request, even if it is empty.
    has_request_field: bool,
    logs_agent: bool,
    is_prefetch: bool,
    is_absolute: bool,
    status: u16,
    bytes: i64,
    load_ms: Option<i64>,
}

impl<'a> RequestFields<'a> {
    /// Sets a field. `-` and an empty text mean that the request did not have it.
    pub(super) fn set(&mut self, field: Field, value: Cow<'a, [u8]>) {
        match field {
            Field::Status => self.status = status_of(&value),
            Field::Agent => self.logs_agent = true,
            Field::Request | Field::AbsoluteRequest | Field::Target | Field::SentTarget => {
                self.has_request_field = true
            }
            _ => {}
        }
        if matches!(&value[..], b"" | b"-") {
            return;
        }
        match field {
            Field::Time => self.time = Some(value),
            Field::Date => self.date = Some(value),
            Field::Peer => self.peer = Some(value),
            Field::PeerWithPort => self.peer = Some(without_port(value)),
            Field::Client => self.client = Some(value),
            Field::Forwarded => self.forwarded = Some(value),
            Field::Host => self.host = Some(value),
            Field::ServerName => self.server_name = Some(value),
            Field::Request => self.request = Some(value),
            Field::AbsoluteRequest => {
                self.is_absolute = true;
                self.request = Some(value);
            }
            Field::Method => self.method = Some(value),
            Field::Target => self.target = Some(value),
            Field::SentTarget => self.sent_target = Some(value),
            Field::Query => self.query = Some(value),
            Field::Status => {}
            Field::Referrer => self.referrer = Some(value),
            Field::Agent => self.agent = Some(value),
            Field::Purpose => self.is_prefetch |= means_prefetch(&value),
            Field::Bytes => self.bytes = whole_number(&value),
            Field::Duration(unit) => {
                let number =
                    std::str::from_utf8(&value).ok().and_then(|text| text.trim().parse::<f64>().ok());
                self.load_ms = number.filter(|number| *number >= 0.0).map(|number| unit.milliseconds(number));
            }
        }
    }

    pub(super) fn has_target(&self) -> bool {
        self.target.is_some() || self.sent_target.is_some() || self.request.is_some()
    }

    /// Builds the request.
    ///
    /// # Errors
    /// If the time or the field of the request is missing, or the time cannot be read.
    pub(super) fn into_hit(self) -> Result<Hit<'a>, LineFault> {
        if !self.has_request_field {
            return Err(LineFault::MissingField);
        }
        let time = joined(self.date, self.time).ok_or(LineFault::MissingField)?;
        let apart = self
            .sent_target
            .or(self.target)
            .map(|target| HttpRequest { method: self.method.unwrap_or_default(), target });
        let mut request = self.request.and_then(HttpRequest::in_line).or(apart);
        if let (Some(HttpRequest { target, .. }), Some(query)) = (&mut request, self.query)
            && !target.contains(&b'?')
        {
            let query = query.strip_prefix(b"?").unwrap_or(&query);
            *target = Cow::Owned([&target[..], b"?", query].concat());
        }
        let host_of_target = match &request {
            Some(request) if self.is_absolute => Some(Cow::Owned(web::host_of(&request.target).to_vec())),
            _ => None,
        };
        let absent = Cow::Borrowed(&b"-"[..]);
        Ok(Hit {
            time: LineTime::parse(&time).ok_or(LineFault::BadTime)?,
            client: behind_proxy(self.client.or(self.peer).unwrap_or_else(|| absent.clone()), self.forwarded),
            host: host_of_target.or(self.host).or(self.server_name).unwrap_or_default(),
            request,
            referrer: self.referrer.unwrap_or_else(|| absent.clone()),
            agent: self.agent.unwrap_or(absent),
            logs_agent: self.logs_agent,
            is_prefetch: self.is_prefetch,
            status: self.status,
            bytes: self.bytes,
            load_ms: self.load_ms,
        })
    }
}

/// Joins a date and a time of day. Either of them may be a whole time.
fn joined<'a>(date: Option<Cow<'a, [u8]>>, time: Option<Cow<'a, [u8]>>) -> Option<Cow<'a, [u8]>> {
    match (date, time) {
        (Some(date), Some(time)) if time.get(2) == Some(&b':') => {
            Some(Cow::Owned([&date[..], b"T", &time[..]].concat()))
        }
        (date, time) => time.or(date),
    }
}

fn without_port(address: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
    let end = address.iter().rposition(|&byte| byte == b':').unwrap_or(address.len());
    match address {
        Cow::Borrowed(address) => Cow::Borrowed(&address[..end]),
        Cow::Owned(mut address) => {
            address.truncate(end);
            Cow::Owned(address)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_have_the_same_name_in_all_servers() {
        for name in [
            "http_user_agent",
            "cs(User-Agent)",
            "request.headers.User-Agent",
            "request_User-Agent",
            "User-Agent",
        ] {
            assert_eq!(field(name, None), Some(Field::Agent), "{name}");
        }
        for name in ["http_x_real_ip", "cs(X-Real-IP)", "request.headers.X-Real-Ip", "request_X-Real-Ip"] {
            assert_eq!(field(name, None), None, "{name}");
            assert_eq!(field(name, Some("x-real-ip")), Some(Field::Client), "{name}");
        }
        assert_eq!(field("duration", None), Some(Field::Duration(Unit::Seconds)));
        assert_eq!(field("Duration", None), Some(Field::Duration(Unit::Nanoseconds)));
        for other in ["upstream_response_time", "request_length", "request.headers.Date"] {
            assert_eq!(field(other, None), None, "{other}");
        }
    }

    #[test]
    fn the_host_and_the_method_have_a_name_in_all_servers() {
        for name in
            ["host", "http_host", "cs(Host)", "cs-host", "request.host", "RequestHost", "x-host-header"]
        {
            assert_eq!(field(name, None), Some(Field::Host), "{name}");
        }
        for name in ["request_method", "cs-method", "request.method", "RequestMethod", "method"] {
            assert_eq!(field(name, None), Some(Field::Method), "{name}");
        }
    }
}
