//! Scripts that pages load: the tracker, and the overlay for editors.

use crate::sites::Sites;
use axum::body::Body;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY,
};
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::Write as _;
use std::sync::Arc;
use tidemark_model::data::web::canonical;
use xxhash_rust::xxh3::xxh3_64;

const TRACKER: &str = include_str!(concat!(env!("OUT_DIR"), "/tidemark.js"));
const OVERLAY: &str = include_str!(concat!(env!("OUT_DIR"), "/overlay.js"));
/// Browsers may cache the script for an hour, and use it for a day more while they fetch a newer one.
const CACHE: &str = "public, max-age=3600, stale-while-revalidate=86400";
const TYPE: &str = "text/javascript; charset=utf-8";

/// Script, ready to serve.
#[derive(Debug)]
pub(crate) struct PageScript {
    plain: Bytes,
    /// Empty if compression failed.
    gzip: Bytes,
    /// Hash of the content. Each encoding adds a suffix.
    tag: String,
    cache_control: &'static str,
}

/// The tracker for the sites that the edge knows now.
#[derive(Default)]
pub(crate) struct CurrentTracker(Mutex<Option<(Arc<Sites>, PageScript)>>);

impl CurrentTracker {
    pub(crate) fn reply(
        &self,
        ignore_do_not_track: bool,
        sites: &Arc<Sites>,
        headers: &HeaderMap,
    ) -> Response<Body> {
        let mut last = self.0.lock();
        last.take_if(|(earlier, _)| !Arc::ptr_eq(earlier, sites));
        let (_, script) =
            last.get_or_insert_with(|| (Arc::clone(sites), PageScript::tracker(ignore_do_not_track, sites)));
        script.reply(headers)
    }
}

impl PageScript {
    /// Prepares the tracker. With `ignore_do_not_track`, it also counts visitors who ask not to be tracked.
    pub(crate) fn tracker(ignore_do_not_track: bool, sites: &Sites) -> Self {
        // A reader may leave for a subdomain before a reply has told the tracker to set its cookie. So the script knows the sites that
        // need one. All sites load the same script, which has hashes so that it does not list their names.
        let mut hashes = BTreeSet::new();
        for site in sites.names().filter(|site| sites.has_subdomains(site)) {
            hashes.extend(canonical::site_spellings(site).iter().map(|spelling| site_hash(spelling)));
        }
        let settings = json!({ "honorsDoNotTrack": !ignore_do_not_track, "sitesWithSubdomains": hashes });
        Self::with_settings(TRACKER, &settings, CACHE)
    }

    /// Prepares a script that reads `edgeSettings`.
    pub(crate) fn with_settings(source: &str, settings: &Value, cache_control: &'static str) -> Self {
        Self::new(&format!("((edgeSettings)=>{{{source}}})({settings});\n"), cache_control)
    }

    pub(crate) fn overlay() -> Self {
        Self::new(OVERLAY, CACHE)
    }

    fn new(source: &str, cache_control: &'static str) -> Self {
        let plain = Bytes::from(source.to_owned());
        let tag = format!("{:016x}", xxh3_64(&plain));
        Self { gzip: compressed(&plain).unwrap_or_default(), plain, tag, cache_control }
    }

    /// Returns the script, or 304 if the browser's copy is current.
    pub(crate) fn reply(&self, headers: &HeaderMap) -> Response<Body> {
        let zipped = !self.gzip.is_empty() && accepts_gzip(headers);
        let tag = format!("\"{}{}\"", self.tag, if zipped { "-gz" } else { "" });
        let if_none_match = headers.get_all(IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
        let is_known = if_none_match.flat_map(|value| value.split(',')).any(|candidate| {
            matches!(candidate.trim(), "*") || candidate.trim().trim_start_matches("W/") == tag
        });
        let mut reply = Response::new(match (is_known, zipped) {
            (true, _) => Body::empty(),
            (false, true) => Body::from(self.gzip.clone()),
            (false, false) => Body::from(self.plain.clone()),
        });
        if is_known {
            *reply.status_mut() = StatusCode::NOT_MODIFIED;
        }
        let all = reply.headers_mut();
        all.insert(CACHE_CONTROL, HeaderValue::from_static(self.cache_control));
        all.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
        // The tag has only hexadecimal digits and quotes.
        all.extend(HeaderValue::from_str(&tag).ok().map(|tag| (ETAG, tag)));
        if !is_known {
            all.insert(CONTENT_TYPE, HeaderValue::from_static(TYPE));
            if zipped {
                all.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            }
        }
        reply
    }
}

/// Returns the same number as `siteHash` in `tracker/site.js`: FNV-1a over the UTF-16 units of the name without `www.`.
fn site_hash(site: &str) -> u32 {
    let units = site.strip_prefix("www.").unwrap_or(site).encode_utf16();
    units.fold(0x811c_9dc5, |hash, unit| (hash ^ u32::from(unit)).wrapping_mul(0x0100_0193))
}

fn compressed(plain: &[u8]) -> std::io::Result<Bytes> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
    gzip.write_all(plain)?;
    Ok(gzip.finish()?.into())
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, ""));
        let refused = weight.trim().strip_prefix("q=").is_some_and(|weight| weight.trim().parse() == Ok(0.0));
        matches!(name.trim(), "gzip" | "*") && !refused
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderName;
    use std::process::Command;

    fn headers(all: &[(HeaderName, &'static str)]) -> HeaderMap {
        all.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value))).collect()
    }

    #[test]
    fn the_tracker_has_under_ten_kilobytes_compressed() {
        if TRACKER.contains("\n//") {
            let _ = writeln!(std::io::stderr(), "SKIPPED: the size of the tracker: it was built without npm");
            return;
        }
        let bytes = PageScript::tracker(false, &Sites::default()).gzip.len();
        assert!((1..10_000).contains(&bytes), "{bytes} bytes");
    }

    #[test]
    fn the_tracker_of_a_build_without_npm_has_all_modules_and_no_name_twice() {
        let path = concat!(env!("OUT_DIR"), "/joined.js");
        let joined = std::fs::read_to_string(path).unwrap();
        for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tracker")).unwrap() {
            let module = entry.unwrap().path();
            if module.extension().is_some_and(|extension| extension == "js")
                && !module.ends_with("overlay.js")
                && !module.ends_with("headlines.js")
                && !module.ends_with("headline-text.js")
            {
                let source = std::fs::read_to_string(&module).unwrap();
                assert!(
                    joined.contains(source.lines().next().unwrap()),
                    "build.rs lacks {}",
                    module.display()
                );
            }
        }
        let Ok(check) = Command::new("node").args(["--check", path]).output() else {
            let _ =
                writeln!(std::io::stderr(), "SKIPPED: the syntax of the joined tracker: there is no Node.js");
            return;
        };
        assert!(check.status.success(), "{}", String::from_utf8_lossy(&check.stderr));
    }

    #[test]
    fn the_script_has_the_settings_of_its_edge_and_names_no_site() {
        let sites = Sites::parse(["lone.example", "wide.example=*"]).unwrap();
        for ignores in [false, true] {
            let script = PageScript::tracker(ignores, &sites).plain;
            let script = str::from_utf8(&script).unwrap();
            let settings =
                json!({ "honorsDoNotTrack": !ignores, "sitesWithSubdomains": [site_hash("wide.example")] });
            assert!(script.contains(&settings.to_string()));
            assert!(!script.contains("wide.example"));
        }
    }

    #[test]
    fn a_browser_gets_a_supported_encoding_and_caches_it_by_its_tag() {
        let tracker = PageScript::tracker(false, &Sites::default());
        let zipped = tracker.reply(&headers(&[(ACCEPT_ENCODING, "br, gzip;q=0.8")]));
        assert_eq!(zipped.headers()[CONTENT_ENCODING], "gzip");
        let plain = tracker.reply(&headers(&[(ACCEPT_ENCODING, "gzip;q=0, br")]));
        assert!(!plain.headers().contains_key(CONTENT_ENCODING));
        assert_ne!(zipped.headers()[ETAG], plain.headers()[ETAG]);
        let tag = zipped.headers()[ETAG].to_str().unwrap().to_owned().leak();
        let again = tracker.reply(&headers(&[(ACCEPT_ENCODING, "gzip"), (IF_NONE_MATCH, tag)]));
        assert_eq!(
            (again.status(), &again.headers()[ETAG]),
            (StatusCode::NOT_MODIFIED, &zipped.headers()[ETAG])
        );
        let other = tracker.reply(&headers(&[(ACCEPT_ENCODING, "gzip"), (IF_NONE_MATCH, "\"old\"")]));
        assert_eq!(other.status(), StatusCode::OK);
    }
}
