//! Client for Google Cloud Storage.

use super::client::{CloudError, client, retry};
use super::machine::Cloud;
use super::settings::{BadSetting, CloudSettings};
use crate::store::transport::Connector;
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ObjectStore, StaticCredentialProvider};
use std::path::Path;
use std::sync::Arc;

/// Path, below the home folder, of the credentials that `gcloud auth application-default login` writes.
const DEFAULT_CREDENTIALS: &str = ".config/gcloud/application_default_credentials.json";
/// Setting with another address for the machine's credentials. `object_store` reads it from the environment.
const METADATA: &str = "gce_metadata_host";

pub(super) fn is_known(name: &str) -> bool {
    name == METADATA || (name.starts_with("google_") && name.parse::<GoogleConfigKey>().is_ok())
}

pub(super) fn open(
    bucket: &str,
    settings: &CloudSettings,
    system: &Path,
) -> Result<Arc<dyn ObjectStore>, CloudError> {
    let builder = GoogleCloudStorageBuilder::new()
        .with_client_options(client())
        .with_retry(retry())
        .with_http_connector(Connector);
    let options =
        settings.iter().filter_map(|(name, value)| Some((name.parse::<GoogleConfigKey>().ok()?, value)));
    let builder = options.fold(builder, |builder, (key, value)| builder.with_config(key, value));
    let builder = builder.with_bucket_name(bucket);
    settings.check_endpoint(&["google_base_url"], "google_allow_http")?;
    check_credentials(&builder, settings, system)?;
    let builder = if settings.is_true("google_skip_signature") {
        // Without credentials the client requests some from the metadata address of the machine, even if it signs no
        // requests.
        builder.with_credentials(Arc::new(StaticCredentialProvider::new(GcpCredential {
            bearer: String::new(),
        })))
    } else {
        builder
    };
    Ok(Arc::new(builder.build()?))
}

/// Checks the credentials. Without them the client would send requests to an address that only machines of Google's cloud
/// have.
fn check_credentials(
    builder: &GoogleCloudStorageBuilder,
    settings: &CloudSettings,
    system: &Path,
) -> Result<(), BadSetting> {
    let given = [
        GoogleConfigKey::ServiceAccount,
        GoogleConfigKey::ServiceAccountKey,
        GoogleConfigKey::ApplicationCredentials,
        GoogleConfigKey::BearerToken,
    ];
    let file = settings.file("google_application_credentials", DEFAULT_CREDENTIALS);
    let is_given = given.iter().any(|key| builder.get_config_value(key).is_some())
        || settings.is_true("google_skip_signature")
        || settings.get(METADATA).is_some()
        || file.is_some_and(|file| file.exists());
    let is_here =
        || Cloud::Google.has_machine(system).unwrap_or_else(|| settings.get("google_base_url").is_none());
    if is_given || is_here() {
        Ok(())
    } else {
        let problem = "is not set, and no other credentials are: give it the path of a key file";
        Err(BadSetting::new("google_application_credentials", problem))
    }
}
