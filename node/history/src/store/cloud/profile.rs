//! Profiles of AWS: `~/.aws/credentials` and `~/.aws/config`.

use super::settings::{BadSetting, CloudSettings, is_plain, scheme};
use std::collections::BTreeMap;

/// Keys of profiles whose credentials come from a program or another service.
const UNSUPPORTED: [&str; 7] = [
    "credential_process",
    "sso_session",
    "sso_start_url",
    "login_session",
    "source_profile",
    "credential_source",
    "role_arn",
];

/// Keys whose values become a part of requests.
const USED: [&str; 6] = [
    "aws_access_key_id",
    "aws_secret_access_key",
    "aws_session_token",
    "region",
    "role_arn",
    "web_identity_token_file",
];

/// Profile, with its keys from both files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Profile {
    name: String,
    values: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProfileCredentials {
    Keys { id: String, secret: String, token: Option<String> },
    WebIdentity { role: String, token_file: String },
}

impl Profile {
    /// Reads the configured profile, or `default`. Returns `None` if no profile is configured and no file has `default`.
    pub(super) fn read(settings: &CloudSettings) -> Result<Option<Self>, BadSetting> {
        let named = settings.first(&["aws_profile", "aws_default_profile"]);
        let name = named.map_or("default", |(_, name)| name);
        let files = [
            ("aws_config_file", ".aws/config", format!("profile {name}")),
            ("aws_shared_credentials_file", ".aws/credentials", name.to_owned()),
        ];
        let mut profile = Self { name: name.to_owned(), values: BTreeMap::new() };
        let mut is_there = false;
        for (setting, below_home, section) in &files {
            let Some(file) = settings.file(setting, below_home) else { continue };
            let text = match std::fs::read_to_string(&file) {
                Ok(text) => text,
                Err(_) if named.is_none() || settings.get(setting).is_none() => continue,
                Err(error) => return Err(BadSetting::new(setting, format!("cannot be read: {error}"))),
            };
            for (header, values) in sections(&text) {
                // The configuration file may have `[default]`, too.
                if header == *section || (header == name && name == "default") {
                    is_there = true;
                    profile.values.extend(values);
                }
            }
        }
        match (named, is_there) {
            (_, true) => profile.check().map(Some),
            (None, false) => Ok(None),
            (Some((setting, name)), false) => {
                let problem = format!(
                    "names the profile {name:?}, which neither ~/.aws/credentials nor ~/.aws/config has"
                );
                Err(BadSetting::new(setting, problem))
            }
        }
    }

    fn check(self) -> Result<Self, BadSetting> {
        let is_bad = |(key, value): &(&String, &String)| match key.as_str() {
            "endpoint_url" => scheme(value).is_none(),
            key => USED.contains(&key) && !is_plain(value),
        };
        let bad = self.values.iter().find(is_bad).map(|(key, _)| key.clone());
        match bad {
            Some(key) => Err(self.problem(format!("has an invalid {key}"))),
            None => Ok(self),
        }
    }

    fn problem(&self, problem: String) -> BadSetting {
        BadSetting { name: format!("the AWS profile {:?}", self.name), problem }
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns the credentials of the profile; `None` if the profile has other settings only.
    pub(super) fn credentials(&self) -> Result<Option<ProfileCredentials>, BadSetting> {
        let owned = |key| self.get(key).map(str::to_owned);
        if let (Some(role), Some(token_file)) = (owned("role_arn"), owned("web_identity_token_file")) {
            return Ok(Some(ProfileCredentials::WebIdentity { role, token_file }));
        }
        // A role takes precedence over the keys with which it is assumed.
        let has_role = self.get("role_arn").is_some();
        match (owned("aws_access_key_id"), owned("aws_secret_access_key")) {
            (Some(id), Some(secret)) if !has_role => {
                Ok(Some(ProfileCredentials::Keys { id, secret, token: owned("aws_session_token") }))
            }
            _ => match UNSUPPORTED.iter().find(|key| self.get(key).is_some()) {
                Some(key) => {
                    let name = &self.name;
                    Err(self.problem(format!(
                        "has {key}, which is not supported here: give AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and \
                         AWS_SESSION_TOKEN instead (`aws configure export-credentials --profile {name} --format env` prints them)"
                    )))
                }
                None => Ok(None),
            },
        }
    }
}

/// Parses the sections of a file, with their keys. Ignores indented lines after a key without a value, because they belong
/// to that key.
fn sections(text: &str) -> Vec<(String, BTreeMap<String, String>)> {
    let mut sections: Vec<(String, BTreeMap<String, String>)> = Vec::new();
    let mut is_nested = false;
    for line in text.lines() {
        let is_indented = line.starts_with([' ', '\t']);
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', ';']) || (is_indented && is_nested) {
            continue;
        }
        if let Some(header) = line.strip_prefix('[').and_then(|rest| rest.split(']').next()) {
            let words: Vec<&str> = header.split_whitespace().collect();
            sections.push((words.join(" "), BTreeMap::new()));
            is_nested = false;
        } else if let (Some((key, value)), Some((_, values))) = (line.split_once('='), sections.last_mut()) {
            let value = [" #", " ;"]
                .iter()
                .fold(value, |value, comment| value.split(comment).next().unwrap_or(value));
            is_nested = value.trim().is_empty();
            values.insert(key.trim().to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    sections
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "\
[default]
region = eu-west-1
[profile  work]
region=eu-central-1 # here
s3 =
  max_concurrent_requests = 20
  region = nowhere
endpoint_url = https://s3.example
[profile sso]
sso_session = corp
[profile role]
role_arn = arn:aws:iam::1:role/r
source_profile = work
[profile pod]
role_arn = arn:aws:iam::1:role/r
web_identity_token_file = /token
";
    const CREDENTIALS: &str = "\
; made by hand
[work]
aws_access_key_id = AKIA1
AWS_SECRET_ACCESS_KEY = a/b+c=
[role]
aws_access_key_id = AKIA2
aws_secret_access_key = x
";

    fn read(values: &[(&str, &str)]) -> Result<Option<Profile>, BadSetting> {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        std::fs::write(home.path().join(".aws/config"), CONFIG).unwrap();
        std::fs::write(home.path().join(".aws/credentials"), CREDENTIALS).unwrap();
        let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let home = ("HOME".to_owned(), home.path().to_str().unwrap().to_owned());
        Profile::read(&CloudSettings::of(values.chain([home]), |_| true).unwrap())
    }

    fn named(name: &str) -> Profile {
        read(&[("AWS_PROFILE", name)]).unwrap().unwrap()
    }

    #[test]
    fn a_profile_has_its_keys_from_both_files() {
        let work = named("work");
        assert_eq!(
            (work.get("region"), work.get("endpoint_url")),
            (Some("eu-central-1"), Some("https://s3.example"))
        );
        let keys = ProfileCredentials::Keys { id: "AKIA1".into(), secret: "a/b+c=".into(), token: None };
        assert_eq!(work.credentials(), Ok(Some(keys)));
    }

    #[test]
    fn without_a_name_the_default_profile_is_used_if_it_exists() {
        let default = read(&[]).unwrap().unwrap();
        assert_eq!((default.get("region"), default.credentials()), (Some("eu-west-1"), Ok(None)));
        assert_eq!(read(&[("AWS_CONFIG_FILE", "/none"), ("AWS_SHARED_CREDENTIALS_FILE", "/none")]), Ok(None));
    }

    #[test]
    fn a_profile_that_is_named_and_not_there_is_an_error() {
        let error = read(&[("AWS_PROFILE", "wrok")]).unwrap_err().to_string();
        assert!(error.starts_with("AWS_PROFILE names the profile \"wrok\""), "{error}");
    }

    #[test]
    fn ways_to_credentials_that_are_not_supported_are_refused_by_name() {
        for (name, key) in [("sso", "sso_session"), ("role", "source_profile")] {
            let error = named(name).credentials().unwrap_err().to_string();
            assert!(error.contains(key) && error.contains("export-credentials --profile"), "{error}");
        }
        let pod = ProfileCredentials::WebIdentity {
            role: "arn:aws:iam::1:role/r".into(),
            token_file: "/token".into(),
        };
        assert_eq!(named("pod").credentials(), Ok(Some(pod)));
    }
}
