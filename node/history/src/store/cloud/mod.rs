//! Clients for cloud stores: S3, Google Cloud Storage and Azure Blob Storage.
//!
//! All three stores support create-if-absent, which history depends on; `probe` tests it.

mod aws;
mod azure;
mod checksum;
mod client;
mod container;
mod google;
mod machine;
mod profile;
mod settings;

use super::location::{OpenError, StoreLocation};
use client::CloudError;
use object_store::ObjectStore;
use object_store::prefix::PrefixStore;
use settings::{BadSetting, CloudSettings};
use std::path::Path;
use std::sync::Arc;

type OpenStore = fn(&str, &CloudSettings, &Path) -> Result<Arc<dyn ObjectStore>, CloudError>;

/// Opens a cloud store. `options` are pairs like (`AWS_REGION`, `eu-central-1`).
pub(super) fn open(
    location: &StoreLocation,
    (bucket, prefix): (&str, &str),
    options: impl IntoIterator<Item = (String, String)>,
) -> Result<Arc<dyn ObjectStore>, OpenError> {
    tidemark_server::crypto::install_provider();

    let (open, is_known): (OpenStore, fn(&str) -> bool) = match location {
        StoreLocation::Google { .. } => (google::open, google::is_known),
        StoreLocation::Azure { .. } => (azure::open, azure::is_known),
        StoreLocation::S3 { .. } | StoreLocation::Folder(_) | StoreLocation::Memory => {
            (aws::open, aws::is_known)
        }
    };
    let opened = CloudSettings::of(options, is_known)
        .map_err(CloudError::from)
        .and_then(|settings| open(bucket, &settings, Path::new(machine::SYSTEM)))
        .and_then(|store| below(store, prefix).map_err(CloudError::from));
    opened.map_err(|error| match error {
        CloudError::Setting(BadSetting { name, problem }) => {
            OpenError::Setting { location: location.clone(), name, problem }
        }
        CloudError::Client(source) => {
            OpenError::Settings { location: location.clone(), source: Box::new(source) }
        }
    })
}

/// Returns the part of a store whose paths begin with a prefix.
fn below(store: Arc<dyn ObjectStore>, prefix: &str) -> object_store::Result<Arc<dyn ObjectStore>> {
    Ok(match prefix {
        "" => store,
        prefix => Arc::new(PrefixStore::new(store, object_store::path::Path::parse(prefix)?)),
    })
}
