//! Client for S3.

use super::checksum::ChecksumOnDemand;
use super::client::{CloudError, client, retry};
use super::container::{AgentToken, ContainerCredentials};
use super::machine::Cloud;
use super::profile::{Profile, ProfileCredentials};
use super::settings::{BadSetting, CloudSettings, scheme};
use crate::store::transport::Connector;
use object_store::ObjectStore;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use std::path::Path;
use std::sync::Arc;

/// Settings that `object_store` does not know.
const OWN: [&str; 7] = [
    "aws_profile",
    "aws_default_profile",
    "aws_config_file",
    "aws_shared_credentials_file",
    "aws_container_authorization_token",
    "aws_ec2_metadata_disabled",
    "aws_ec2_metadata_service_endpoint",
];
const ENDPOINTS: [&str; 3] = ["aws_endpoint_url_s3", "aws_endpoint_url", "aws_endpoint"];
const METADATA: [&str; 2] = ["aws_metadata_endpoint", "aws_ec2_metadata_service_endpoint"];

pub(super) fn is_known(name: &str) -> bool {
    name.starts_with("aws_") && (OWN.contains(&name) || name.parse::<AmazonS3ConfigKey>().is_ok())
}

pub(super) fn open(
    bucket: &str,
    settings: &CloudSettings,
    system: &Path,
) -> Result<Arc<dyn ObjectStore>, CloudError> {
    let builder = AmazonS3Builder::new()
        .with_client_options(client())
        .with_retry(retry())
        .with_http_connector(Connector);
    let options =
        settings.iter().filter_map(|(name, value)| Some((name.parse::<AmazonS3ConfigKey>().ok()?, value)));
    let builder = options.fold(builder, |builder, (key, value)| builder.with_config(key, value));
    let builder = builder.with_bucket_name(bucket);
    settings.check_endpoint(&ENDPOINTS, "aws_allow_http")?;
    let builder = with_credentials(builder, settings, system)?;
    Ok(Arc::new(ChecksumOnDemand::new(builder)?))
}

/// Adds credentials from the environment, from a profile, or from the machine.
fn with_credentials(
    builder: AmazonS3Builder,
    settings: &CloudSettings,
    system: &Path,
) -> Result<AmazonS3Builder, BadSetting> {
    let has = |name: &str| settings.get(name).is_some();
    let keys = ["aws_access_key_id", "aws_secret_access_key"];
    if keys.into_iter().any(has) || settings.is_true("aws_skip_signature") {
        let missing =
            keys.into_iter().find(|&name| !has(name)).filter(|_| !settings.is_true("aws_skip_signature"));
        return match missing {
            Some(name) => Err(BadSetting::new(name, "is not set: a key needs its id and its secret")),
            None => Ok(builder),
        };
    }
    let is_named = settings.first(&["aws_profile", "aws_default_profile"]).is_some();
    if !is_named {
        let has_identity = has("aws_web_identity_token_file") && has("aws_role_arn");
        if has_identity || has("aws_container_credentials_relative_uri") {
            return Ok(builder);
        }
        if let Some(url) = settings.get("aws_container_credentials_full_uri") {
            if scheme(url).is_none() {
                return Err(BadSetting::new("aws_container_credentials_full_uri", "is not a URL"));
            }
            return Ok(builder
                .with_credentials(Arc::new(ContainerCredentials::new(url.to_owned(), token(settings)))));
        }
    }
    if let Some(profile) = Profile::read(settings)?
        && let Some(credentials) = profile.credentials()?
    {
        return with_profile(builder, settings, &profile, credentials);
    }
    with_instance(builder, settings, system)
}

fn token(settings: &CloudSettings) -> AgentToken {
    let file = settings.get("aws_container_authorization_token_file");
    match (file, settings.get("aws_container_authorization_token")) {
        (Some(file), _) => AgentToken::File(file.into()),
        (None, Some(text)) => AgentToken::Text(text.to_owned()),
        (None, None) => AgentToken::None,
    }
}

fn with_profile(
    builder: AmazonS3Builder,
    settings: &CloudSettings,
    profile: &Profile,
    credentials: ProfileCredentials,
) -> Result<AmazonS3Builder, BadSetting> {
    let mut builder = match credentials {
        ProfileCredentials::Keys { id, secret, token } => {
            let builder = builder.with_access_key_id(id).with_secret_access_key(secret);
            token.into_iter().fold(builder, |builder, token| builder.with_token(token))
        }
        ProfileCredentials::WebIdentity { role, token_file } => builder
            .with_config(AmazonS3ConfigKey::RoleArn, role)
            .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, token_file),
    };
    if let Some(region) =
        profile.get("region").filter(|_| settings.first(&["aws_region", "aws_default_region"]).is_none())
    {
        builder = builder.with_region(region);
    }
    if let Some(endpoint) = profile.get("endpoint_url").filter(|_| settings.first(&ENDPOINTS).is_none()) {
        if scheme(endpoint) == Some("http") && !settings.is_true("aws_allow_http") {
            return Err(BadSetting::new(
                "aws_allow_http",
                "is not true, and the profile's endpoint_url is not encrypted",
            ));
        }
        builder = builder.with_endpoint(endpoint);
    }
    Ok(builder)
}

/// Uses the role of the instance. Its credentials come from an address that means something else, or nothing, outside of
/// Amazon's cloud. So the client requests them only if the environment names the address, if the machine is Amazon's, or if
/// the machine is unknown and the store is Amazon's.
fn with_instance(
    builder: AmazonS3Builder,
    settings: &CloudSettings,
    system: &Path,
) -> Result<AmazonS3Builder, BadSetting> {
    let endpoint = settings.first(&METADATA);
    let is_expected = match (settings.is_true("aws_ec2_metadata_disabled"), endpoint) {
        (true, _) => false,
        (false, Some(_)) => true,
        (false, None) => {
            Cloud::Amazon.has_machine(system).unwrap_or_else(|| settings.first(&ENDPOINTS).is_none())
        }
    };
    if !is_expected {
        let problem =
            "is not set, and no other credentials are: give it with AWS_SECRET_ACCESS_KEY, or AWS_PROFILE";
        return Err(BadSetting::new("aws_access_key_id", problem));
    }
    tracing::info!("using the AWS role of this instance");
    Ok(endpoint.into_iter().fold(builder, |builder, (_, endpoint)| builder.with_metadata_endpoint(endpoint)))
}

#[cfg(test)]
mod tests {
    use super::super::machine::tests::system;
    use super::*;

    /// Returns the setting that an error names, or nothing. Sends no request.
    fn credentials(vendor: Option<&str>, values: &[(&str, &str)]) -> Result<(), String> {
        let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let settings = CloudSettings::of(values, is_known).unwrap();
        let given = with_credentials(AmazonS3Builder::new(), &settings, system(vendor).path());
        given.map(|_| ()).map_err(|error| error.name)
    }

    #[test]
    fn the_role_of_an_instance_is_used_only_on_machines_that_may_have_one() {
        let amazon = Some("Amazon EC2");
        let other = Some("Dell Inc.");
        let elsewhere = ("AWS_ENDPOINT_URL", "https://s3.example");
        let disabled = ("AWS_EC2_METADATA_DISABLED", "true");
        let named = ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1");
        for (vendor, values, is_asked) in [
            (amazon, vec![], true),
            (amazon, vec![elsewhere], true),
            (amazon, vec![disabled], false),
            (other, vec![], false),
            (other, vec![named], true),
            (other, vec![named, disabled], false),
            (None, vec![], true),
            (None, vec![elsewhere], false),
        ] {
            let asked = credentials(vendor, &values);
            assert_eq!(asked.is_ok(), is_asked, "{vendor:?} {values:?}");
            assert!(is_asked || asked == Err("AWS_ACCESS_KEY_ID".to_owned()));
        }
    }

    #[test]
    fn half_a_key_is_an_error_that_names_the_other_half() {
        let id = [("AWS_ACCESS_KEY_ID", "a")];
        assert_eq!(credentials(None, &id), Err("AWS_SECRET_ACCESS_KEY".to_owned()));
        assert_eq!(credentials(None, &[("AWS_SECRET_ACCESS_KEY", "a")]), Err("AWS_ACCESS_KEY_ID".to_owned()));
    }
}
