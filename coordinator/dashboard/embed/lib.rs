//! Embedded files of the dashboard.
#![forbid(unsafe_code)]

/// File of the dashboard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Asset {
    /// Path below `/`, such as `index.html` or `assets/index-1a2b3c.js`. Names in `assets` contain a hash of the content.
    pub path: &'static str,
    /// Content.
    pub plain: &'static [u8],
    /// Content, compressed with gzip.
    pub gzip: &'static [u8],
}

impl Asset {
    /// Returns the value for the header `Content-Type`.
    pub fn content_type(&self) -> &'static str {
        match self.path.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("txt") => "text/plain; charset=utf-8",
            Some("json") => "application/json",
            Some("woff2") => "font/woff2",
            Some("svg") => "image/svg+xml",
            Some("png") => "image/png",
            _ => "application/octet-stream",
        }
    }

    /// Returns `true` if the path changes with the content, so that clients can cache the file forever.
    pub fn is_immutable(&self) -> bool {
        self.path.starts_with("assets/")
    }
}

/// All files. Empty if the program was built without the dashboard.
pub const ASSETS: &[Asset] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// Reason that [`ASSETS`] is empty. An empty text if the program includes the dashboard.
pub const MISSING_REASON: &str = include!(concat!(env!("OUT_DIR"), "/absent.rs"));

/// Returns the file at a path below `/`.
pub fn asset(path: &str) -> Option<&'static Asset> {
    ASSETS.iter().find(|asset| asset.path == path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};

    #[test]
    fn the_first_scripts_are_small_and_the_page_links_to_no_other_host() {
        let Some(index) = asset("index.html") else {
            assert!(!MISSING_REASON.is_empty());
            let _ = writeln!(std::io::stderr(), "SKIPPED: built without the dashboard: {MISSING_REASON}");
            return;
        };
        let html = std::str::from_utf8(index.plain).unwrap();
        // The namespace of SVG looks like a URL, but is never requested.
        let html = html.replace("http://www.w3.org/2000/svg", "");
        assert!(!html.contains("http://") && !html.contains("https://"), "{html}");
        let scripts = ASSETS.iter().filter(|asset| asset.path.ends_with(".js") && html.contains(asset.path));
        let bytes: usize = scripts.map(|asset| asset.gzip.len()).sum();
        assert!((1..125_000).contains(&bytes), "{bytes} bytes of compressed scripts");
        eprintln!("{bytes} bytes of compressed scripts");
    }

    #[test]
    fn the_page_links_to_the_notices_of_its_libraries_and_data() {
        let Some(index) = asset("index.html") else {
            let _ = writeln!(std::io::stderr(), "SKIPPED: built without the dashboard: {MISSING_REASON}");
            return;
        };
        let notices = ASSETS.iter().find(|asset| asset.path.starts_with("assets/notices-")).unwrap();
        assert!(std::str::from_utf8(index.plain).unwrap().contains(notices.path));
        assert_eq!(notices.content_type(), "text/plain; charset=utf-8");
        let text = std::str::from_utf8(notices.plain).unwrap();
        for (package, holder) in [
            ("preact ", "Jason Miller"),
            ("uplot ", "Leon Sorokin"),
            ("@bufbuild/protobuf ", "Copyright 2008 Google Inc."),
            ("@connectrpc/connect ", "The Connect Authors"),
            ("heroicons ", "Tailwind Labs"),
            ("cldr-subdivisions-full ", "Unicode, Inc."),
            ("country-flag-emoji-polyfill ", "Twemoji"),
        ] {
            let notice = text.split("\n---- ").find(|notice| notice.starts_with(package));
            assert!(notice.is_some_and(|notice| notice.contains(holder)), "{package}");
        }
    }

    #[test]
    fn compressed_files_have_the_same_content() {
        for asset in ASSETS {
            let mut plain = Vec::new();
            flate2::read::GzDecoder::new(asset.gzip).read_to_end(&mut plain).unwrap();
            assert_eq!(plain, asset.plain, "{}", asset.path);
        }
    }
}
