//! Opens the store at a location.

use super::location::{OpenError, StoreLocation};
use super::{cloud, folder};
use object_store::ObjectStore;
use object_store::memory::InMemory;
use std::path::Path;
use std::sync::Arc;

/// Opens the store at `location`. `options` are settings of clouds as pairs like (`AWS_REGION`, `eu-central-1`).
pub(super) fn open(
    location: &StoreLocation,
    options: impl IntoIterator<Item = (String, String)>,
) -> Result<Arc<dyn ObjectStore>, OpenError> {
    let (bucket, prefix) = match location {
        StoreLocation::Folder(folder) => return create_folder(folder),
        StoreLocation::Memory => return Ok(Arc::new(InMemory::new())),
        StoreLocation::S3 { bucket, prefix } | StoreLocation::Google { bucket, prefix } => (bucket, prefix),
        StoreLocation::Azure { container, prefix } => (container, prefix),
    };
    cloud::open(location, (bucket, prefix), options)
}

/// Opens a folder. Creates it if absent.
pub(super) fn create_folder(path: &Path) -> Result<Arc<dyn ObjectStore>, OpenError> {
    let opened = std::fs::create_dir_all(path).and_then(|()| Ok(folder::open(path)?));
    let error = |source| OpenError::Folder { folder: path.to_owned(), source };
    opened.map_err(error).map(|store| Arc::new(store) as _)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_cannot_be_created_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let location = StoreLocation::Folder(file.path().join("below"));
        let error = open(&location, []).unwrap_err().to_string();
        assert!(error.contains("below"), "{error}");
    }
}
