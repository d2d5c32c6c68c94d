//! Session ids in URLs, which servers add for browsers without cookies.
//!
//! If a URL kept its session id, each session would turn every page into a new one.

use std::borrow::Cow;

/// Parameters with a session id, in lower case.
const NAMES: [&str; 6] = ["jsessionid", "phpsessid", "cfid", "cftoken", "oscsid", "zenid"];
/// Parameters that have a session id on some servers, and name a story, a section, or the session of a parliament on others.
const AMBIGUOUS: [&str; 4] = ["sid", "sessid", "sessionid", "session_id"];
/// Smallest length of a random id.
const RANDOM_BYTES: usize = 16;

/// Returns true if a parameter of a query has a session id.
pub(super) fn is_session(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase();
    has_session_name(&name) || (AMBIGUOUS.contains(&name.as_str()) && is_random(value))
}

fn has_session_name(name: &str) -> bool {
    NAMES.contains(&name) || name.starts_with("aspsessionid")
}

/// Returns true for long ids of letters and digits: `3a4f0cd2b1e94d6c`.
fn is_random(text: &str) -> bool {
    text.len() >= RANDOM_BYTES
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && text.bytes().any(|byte| byte.is_ascii_digit())
}

/// Removes session ids from a path with normal escapes: `;jsessionid=1` after a name, and the folder `/(S(...))` of ASP.NET.
pub fn without_sessions(path: &str) -> Cow<'_, str> {
    if !path.contains(';') && !path.contains("/(") {
        return Cow::Borrowed(path);
    }
    let mut kept = String::with_capacity(path.len());
    for segment in path.split('/').skip(1) {
        let segment = without_parameters(segment);
        if !is_session_folder(&segment) {
            kept.push('/');
            kept.push_str(&segment);
        }
    }
    if kept.is_empty() {
        kept.push('/');
    }
    Cow::Owned(kept)
}

fn without_parameters(segment: &str) -> Cow<'_, str> {
    let is_session = |parameter: &str| {
        parameter.split_once('=').is_some_and(|(name, _)| {
            let name = name.to_ascii_lowercase();
            has_session_name(&name) || AMBIGUOUS.contains(&name.as_str())
        })
    };
    let (name, parameters) = segment.split_once(';').unwrap_or((segment, ""));
    // Without its parameters, such a segment would name another folder.
    if matches!(name, "." | "..") || !parameters.split(';').any(is_session) {
        return Cow::Borrowed(segment);
    }
    let mut kept = name.to_owned();
    for parameter in parameters.split(';').filter(|parameter| !is_session(parameter)) {
        kept.push(';');
        kept.push_str(parameter);
    }
    Cow::Owned(kept)
}

/// Returns true for `(S(lit3py55t21z5v55vlm25s55))`, also with the other tickets of ASP.NET: `(X(1)F(...)S(...))`.
fn is_session_folder(segment: &str) -> bool {
    let Some(mut tickets) = segment.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) else {
        return false;
    };
    let mut has_id = false;
    while !tickets.is_empty() {
        let Some((ticket, rest)) = tickets.split_once(')') else { return false };
        let is_ticket = match ticket.split_once('(') {
            Some(("X", "1")) => true,
            Some(("A" | "F" | "S", id)) => {
                has_id = true;
                id.len() >= RANDOM_BYTES
                    && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
            }
            _ => false,
        };
        if !is_ticket {
            return false;
        }
        tickets = rest;
    }
    has_id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_ids_are_not_part_of_a_path() {
        for (path, page) in [
            ("/shop/cart.jsf;jsessionid=5F3A", "/shop/cart.jsf"),
            ("/shop;JSESSIONID=5F3A.node1/cart;v=2;sid=7", "/shop/cart;v=2"),
            ("/(S(lit3py55t21z5v55vlm25s55))/news/a.aspx", "/news/a.aspx"),
            ("/app/(X(1)A(abcdefghij0123456789)S(lit3py55t21z5v55vlm25s55))/", "/app/"),
            ("/(S(lit3py55t21z5v55vlm25s55))", "/"),
            ("/;phpsessid=1", "/"),
            ("/a/..;sid=1/b", "/a/..;sid=1/b"),
            ("/wiki/S(4)/(S(4))/(X(1))/(a)", "/wiki/S(4)/(S(4))/(X(1))/(a)"),
            ("/a;v=1;sid", "/a;v=1;sid"),
        ] {
            assert_eq!(without_sessions(path), page, "{path}");
        }
    }

    #[test]
    fn a_short_sid_names_a_page() {
        for (name, value, expected) in [
            ("PHPSESSID", "x", true),
            ("ASPSESSIONIDQQBBRDCC", "x", true),
            ("sid", "0a1b2c3d4e5f60718293a4b5c6d7e8f9", true),
            ("sid", "17", false),
            ("Session_ID", "110", false),
            ("sid", "a-story-about-the-old-harbour", false),
            ("id", "0a1b2c3d4e5f60718293a4b5c6d7e8f9", false),
        ] {
            assert_eq!(is_session(name, value), expected, "{name}={value}");
        }
    }
}
