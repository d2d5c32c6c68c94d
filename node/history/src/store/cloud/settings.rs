//! Settings of cloud stores, from the environment.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Suffixes of names whose values may have several lines.
const MULTI_LINE: [&str; 2] = ["_proxy_ca_certificate", "_service_account_key"];

/// Invalid setting. The error never contains the value, which may be a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name} {problem}")]
pub(super) struct BadSetting {
    pub(super) name: String,
    pub(super) problem: String,
}

impl BadSetting {
    pub(super) fn new(name: &str, problem: impl Into<String>) -> Self {
        Self { name: name.to_ascii_uppercase(), problem: problem.into() }
    }
}

/// Settings of one kind of store, by lower-case name. No value is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct CloudSettings {
    values: BTreeMap<String, String>,
    home: Option<PathBuf>,
}

impl CloudSettings {
    /// Collects the known settings. Trims them, because Kubernetes secrets that are created from files end in a newline.
    pub(super) fn of(
        options: impl IntoIterator<Item = (String, String)>,
        is_known: impl Fn(&str) -> bool,
    ) -> Result<Self, BadSetting> {
        let mut settings = Self::default();
        for (name, value) in options {
            if name == "HOME" {
                settings.home = Some(value.into());
                continue;
            }
            let name = name.to_ascii_lowercase();
            let value = value.trim();
            if value.is_empty() || !is_known(&name) {
                continue;
            }
            if !is_plain(value) && !MULTI_LINE.iter().any(|end| name.ends_with(end)) {
                let problem = "has a newline or another invalid character: check how the value was created";
                return Err(BadSetting::new(&name, problem));
            }
            settings.values.insert(name, value.to_owned());
        }
        Ok(settings)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Returns the first of these settings that is set, with its name.
    pub(super) fn first<'a>(&self, names: &[&'a str]) -> Option<(&'a str, &str)> {
        names.iter().find_map(|name| Some((*name, self.get(name)?)))
    }

    pub(super) fn is_true(&self, name: &str) -> bool {
        let value = self.get(name).map(str::to_ascii_lowercase);
        matches!(value.as_deref(), Some("1" | "true" | "on" | "yes" | "y"))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the path of a user's file: the value of the setting `name`, or a path below the home folder.
    pub(super) fn file(&self, name: &str, below_home: &str) -> Option<PathBuf> {
        match (self.get(name), &self.home) {
            (Some(path), Some(home)) => {
                Some(path.strip_prefix("~/").map_or_else(|| path.into(), |rest| home.join(rest)))
            }
            (Some(path), None) => Some(path.into()),
            (None, home) => home.as_deref().map(|home: &Path| home.join(below_home)),
        }
    }

    /// Checks that requests can be sent to the first of these URLs that is set.
    pub(super) fn check_endpoint(&self, names: &[&str], allow_http: &str) -> Result<(), BadSetting> {
        let Some((name, endpoint)) = self.first(names) else { return Ok(()) };
        match scheme(endpoint) {
            Some("http") if !self.is_true(allow_http) => {
                let allow_http = allow_http.to_ascii_uppercase();
                Err(BadSetting::new(name, format!("is not encrypted: give https://, or {allow_http}=true")))
            }
            Some(_) => Ok(()),
            None => Err(BadSetting::new(name, "is not a URL: give https://host or http://host:port")),
        }
    }
}

/// Returns whether a request can carry this text.
pub(super) fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
}

/// Returns `http` or `https` for a URL of a host; `None` for anything else.
pub(super) fn scheme(url: &str) -> Option<&'static str> {
    let url = url::Url::parse(url).ok().filter(url::Url::has_host)?;
    ["https", "http"].into_iter().find(|scheme| *scheme == url.scheme())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(values: &[(&str, &str)]) -> Result<CloudSettings, BadSetting> {
        let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        CloudSettings::of(values, |name| name.starts_with("aws_"))
    }

    #[test]
    fn line_ends_are_cut_off_and_empty_values_are_unset() {
        let settings = settings(&[
            ("AWS_REGION", "eu-central-1\n"),
            ("AWS_SESSION_TOKEN", " t\r\n"),
            ("AWS_ENDPOINT", "\n"),
            ("PATH", "\u{fffd}"),
        ]);
        let settings = settings.unwrap();
        assert_eq!(
            settings.iter().collect::<Vec<_>>(),
            [("aws_region", "eu-central-1"), ("aws_session_token", "t")]
        );
    }

    #[test]
    fn a_value_that_no_request_can_carry_is_named_and_not_shown() {
        for value in ["secret\nsecret", "secr\u{e9}t", "secret\u{fffd}", "sec\0ret"] {
            let error = settings(&[("AWS_SECRET_ACCESS_KEY", value)]).unwrap_err().to_string();
            assert!(error.starts_with("AWS_SECRET_ACCESS_KEY has") && !error.contains("secret"), "{error}");
        }
        assert!(settings(&[("AWS_PROXY_CA_CERTIFICATE", "-----BEGIN\nx\n-----END\n")]).is_ok());
    }

    #[test]
    fn an_endpoint_has_to_be_a_url_that_may_be_used() {
        let check = |endpoint, allow| {
            let settings = settings(&[("AWS_ENDPOINT_URL", endpoint), ("AWS_ALLOW_HTTP", allow)]).unwrap();
            settings
                .check_endpoint(&["aws_endpoint_url"], "aws_allow_http")
                .map_err(|error| error.to_string())
        };
        assert_eq!(check("https://s3.example", ""), Ok(()));
        assert_eq!(check("http://127.0.0.1:9000", "true"), Ok(()));
        assert!(check("http://127.0.0.1:9000", "").unwrap_err().contains("AWS_ALLOW_HTTP=true"));
        for endpoint in ["s3.example", "store:9000", "https://", "http://a b", "ftp://x"] {
            assert!(
                check(endpoint, "true").unwrap_err().contains("AWS_ENDPOINT_URL is not a URL"),
                "{endpoint}"
            );
        }
    }
}
