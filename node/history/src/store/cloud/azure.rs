//! Client for Azure Blob Storage.

use super::client::{CloudError, client, retry};
use super::machine::Cloud;
use super::settings::{BadSetting, CloudSettings};
use crate::store::transport::Connector;
use object_store::ObjectStore;
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use std::path::Path;
use std::sync::Arc;

const ENDPOINTS: [&str; 2] = ["azure_storage_endpoint", "azure_endpoint"];
const SWITCHES: [&str; 4] =
    ["azure_use_azure_cli", "azure_skip_signature", "azure_storage_use_emulator", "azure_use_emulator"];

pub(super) fn is_known(name: &str) -> bool {
    name.starts_with("azure_") && name.parse::<AzureConfigKey>().is_ok()
}

pub(super) fn open(
    container: &str,
    settings: &CloudSettings,
    system: &Path,
) -> Result<Arc<dyn ObjectStore>, CloudError> {
    let builder = MicrosoftAzureBuilder::new()
        .with_client_options(client())
        .with_retry(retry())
        .with_http_connector(Connector);
    let options =
        settings.iter().filter_map(|(name, value)| Some((name.parse::<AzureConfigKey>().ok()?, value)));
    let builder = options.fold(builder, |builder, (key, value)| builder.with_config(key, value));
    let builder = builder.with_container_name(container);
    settings.check_endpoint(&ENDPOINTS, "azure_allow_http")?;
    check_account(&builder, settings, system)?;
    Ok(Arc::new(builder.build()?))
}

/// Checks the account and the credentials. Without credentials the client would send requests to an address that only
/// machines of Azure have.
fn check_account(
    builder: &MicrosoftAzureBuilder,
    settings: &CloudSettings,
    system: &Path,
) -> Result<(), BadSetting> {
    let has = |key: &AzureConfigKey| builder.get_config_value(key).is_some();
    let is_emulator =
        settings.is_true("azure_storage_use_emulator") || settings.is_true("azure_use_emulator");
    if !has(&AzureConfigKey::AccountName) && !is_emulator {
        return Err(BadSetting::new(
            "azure_storage_account_name",
            "is not set: give the name of the storage account",
        ));
    }
    let given = [
        AzureConfigKey::AccessKey,
        AzureConfigKey::SasKey,
        AzureConfigKey::Token,
        AzureConfigKey::ClientSecret,
        AzureConfigKey::FederatedTokenFile,
        AzureConfigKey::MsiEndpoint,
        AzureConfigKey::CredentialType,
        AzureConfigKey::FabricTokenServiceUrl,
    ];
    let is_given = given.iter().any(has) || SWITCHES.iter().any(|name| settings.is_true(name));
    let is_here = || Cloud::Azure.has_machine(system).unwrap_or_else(|| settings.first(&ENDPOINTS).is_none());
    if is_given || is_here() {
        Ok(())
    } else {
        Err(BadSetting::new("azure_storage_account_key", "is not set, and no other credentials are"))
    }
}
