//! Pages for browsers: the dashboard, and the start page.
//!
//! The content security policy of these pages forbids resources from other hosts.

use super::fallback::unknown_route;
use axum::Extension;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
    IF_NONE_MATCH, VARY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{Html, IntoResponse, Response};
use tidemark_dashboard::{Asset, MISSING_REASON, asset};
use tidemark_server::routes::{Route, RouteList};

const START_PAGE: &str = include_str!("pages/start.html");
/// Placeholder in the start page, for a paragraph about the dashboard.
const PLACEHOLDER: &str = "<!-- dashboard -->";
/// Content security policy of the start page, which loads no resources.
const START_PAGE_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'";
/// Content security policy of the dashboard, which loads and calls only its own host. Charts set inline styles. The hash is that of the script
/// in `index.html`.
const DASHBOARD_POLICY: &str = "default-src 'none'; script-src 'self' 'sha256-9fv6bYQ/0qC1fxyuB3azS0FF51+3A+PuRJgJLX3r/tI='; \
                                style-src 'self' 'unsafe-inline'; connect-src 'self'; \
                                img-src 'self' data:; font-src 'self'; base-uri 'none'; form-action 'none'";

/// Serves the dashboard, or the start page if the program was built without it.
pub(super) async fn index(routes: Extension<RouteList>, headers: HeaderMap) -> Response {
    match asset("index.html") {
        Some(asset) => serve(asset, &headers),
        None => start(routes).await,
    }
}

/// Serves the dashboard for a shared link, which only pages of these origins may embed. Returns `None` if the program was built without it.
pub(super) fn shared_index(origins: &[String]) -> Option<Response> {
    let ancestors = if origins.is_empty() { "'none'".to_owned() } else { origins.join(" ") };
    Some(
        ([(CONTENT_SECURITY_POLICY, dashboard_policy(&ancestors))], Html(asset("index.html")?.plain))
            .into_response(),
    )
}

fn dashboard_policy(frame_ancestors: &str) -> String {
    format!("{DASHBOARD_POLICY}; frame-ancestors {frame_ancestors}")
}

/// Serves the start page, with examples for `curl`.
pub(super) async fn start(Extension(routes): Extension<RouteList>) -> Response {
    let page = START_PAGE.replacen(PLACEHOLDER, &about_dashboard(MISSING_REASON), 1);
    let page = page.replacen("<!-- routes -->", &routes.iter().map(table_row).collect::<String>(), 1);
    ([(CONTENT_SECURITY_POLICY, START_PAGE_POLICY)], Html(page)).into_response()
}

fn table_row(Route { method, path, summary, .. }: &Route) -> String {
    format!("<tr><td><code>{method} {path}</code></td><td>{summary}</td></tr>\n")
}

fn about_dashboard(absent: &str) -> String {
    if absent.is_empty() {
        return "<p><a href=\"./\">The dashboard</a> shows the same data live.</p>".to_owned();
    }
    let escaped = absent.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    format!(
        "<p><strong>This program was built without its dashboard.</strong> To include it, install Node.js 26 or later with npm, \
         and build again: <code>cargo build --release</code>. Reason: {escaped}</p>"
    )
}

pub(super) async fn file(uri: Uri, headers: HeaderMap) -> Response {
    match asset(uri.path().trim_start_matches('/')) {
        Some(asset) => serve(asset, &headers),
        None => unknown_route(headers, uri).await,
    }
}

fn serve(asset: &'static Asset, headers: &HeaderMap) -> Response {
    let contains = |name, part: &str| {
        headers
            .get_all(name)
            .iter()
            .any(|value: &HeaderValue| value.to_str().is_ok_and(|text| text.contains(part)))
    };
    let is_gzip = contains(ACCEPT_ENCODING, "gzip");
    let tag = tag(asset, is_gzip);
    let cache_control = if asset.is_immutable() { "public, max-age=31536000, immutable" } else { "no-cache" };
    let head = [(CACHE_CONTROL, cache_control), (VARY, "accept-encoding"), (ETAG, tag.as_str())];
    if contains(IF_NONE_MATCH, &tag) {
        return (StatusCode::NOT_MODIFIED, head).into_response();
    }
    let policy = dashboard_policy("'self'");
    let about = [
        (CONTENT_TYPE, asset.content_type()),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (CONTENT_SECURITY_POLICY, policy.as_str()),
    ];
    if is_gzip {
        (head, about, [(CONTENT_ENCODING, "gzip")], asset.gzip).into_response()
    } else {
        (head, about, asset.plain).into_response()
    }
}

/// Returns a strong entity tag for a file and its encoding. It uses the last bytes of the gzip file, which are the checksum and length of the
/// content (RFC 1952).
fn tag(asset: &Asset, is_gzip: bool) -> String {
    let end = asset.gzip.last_chunk().map_or(0, |&end| u64::from_le_bytes(end));
    format!("\"{end:x}{}\"", if is_gzip { "-gz" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderName;
    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;
    use sha2::{Digest as _, Sha256};

    #[test]
    fn each_encoding_of_a_file_has_its_own_entity_tag() {
        static ASSET: Asset = Asset { path: "index.html", plain: b"plain", gzip: b"compressed" };
        let get = |headers: &[(HeaderName, &str)]| {
            let headers = headers.iter().map(|(name, value)| (name.clone(), value.parse().unwrap()));
            let response = serve(&ASSET, &headers.collect());
            (response.status(), response.headers()[ETAG].to_str().unwrap().to_owned())
        };
        let (_, plain) = get(&[]);
        let (_, gzip) = get(&[(ACCEPT_ENCODING, "gzip, br")]);
        assert_ne!(plain, gzip);
        assert_eq!(get(&[(IF_NONE_MATCH, plain.as_str())]), (StatusCode::NOT_MODIFIED, plain.clone()));
        let conditional_headers = [(ACCEPT_ENCODING, "gzip"), (IF_NONE_MATCH, gzip.as_str())];
        assert_eq!(get(&conditional_headers), (StatusCode::NOT_MODIFIED, gzip.clone()));
        assert_eq!(get(&[(IF_NONE_MATCH, gzip.as_str())]).0, StatusCode::OK, "the plain file is another one");
    }

    #[test]
    fn the_policy_allows_the_script_of_the_page() {
        let Some(page) = asset("index.html") else { return };
        let page = std::str::from_utf8(page.plain).unwrap();
        let (_, script) = page.split_once("<script>").unwrap();
        let (script, _) = script.split_once("</script>").unwrap();
        let hash = BASE64_STANDARD.encode(Sha256::digest(script));
        assert!(DASHBOARD_POLICY.contains(&format!("'sha256-{hash}'")), "{hash}");
    }

    #[test]
    fn without_a_dashboard_the_start_page_gives_the_reason_and_the_remedy() {
        assert_eq!(START_PAGE.matches(PLACEHOLDER).count(), 1);
        let text = about_dashboard("npm says <no>");
        assert!(text.contains("npm says &lt;no&gt;") && text.contains("cargo build"), "{text}");
    }
}
