//! Location of a store in settings.

use super::remedy;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// Location of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreLocation {
    /// Local folder, created if absent: `/var/lib/tidemark/history` or `file:///var/lib/tidemark/history`. Several members
    /// may share it if it is one file system with hard links.
    Folder(PathBuf),
    /// `memory:`. Each opening creates a separate store; clones of the [`Store`](super::Store) share it.
    Memory,
    /// `s3://bucket/prefix`.
    S3 {
        /// Bucket. It must exist.
        bucket: String,
        /// Prefix of all paths; may be empty.
        prefix: String,
    },
    /// `gs://bucket/prefix`, in Google Cloud Storage.
    Google {
        /// Bucket. It must exist.
        bucket: String,
        /// Prefix of all paths; may be empty.
        prefix: String,
    },
    /// `az://container/prefix`, in Azure Blob Storage.
    Azure {
        /// Container. It must exist.
        container: String,
        /// Prefix of all paths; may be empty.
        prefix: String,
    },
}

impl StoreLocation {
    /// Returns whether the store is remote, so that a disk cache pays off.
    pub const fn is_distant(&self) -> bool {
        matches!(self, Self::S3 { .. } | Self::Google { .. } | Self::Azure { .. })
    }
}

/// Text that is not a location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a store: give a folder, file:///folder, s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or memory:"
)]
pub struct LocationError(String);

impl FromStr for StoreLocation {
    type Err = LocationError;

    fn from_str(text: &str) -> Result<Self, LocationError> {
        let error = || LocationError(text.to_owned());
        if text == "memory:" {
            return Ok(Self::Memory);
        }
        match text.split_once("://") {
            Some((scheme @ ("s3" | "gs" | "az"), rest)) => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let prefix = prefix.trim_matches('/');
                let prefix = object_store::path::Path::parse(prefix).map_err(|_| error())?.to_string();
                let named = !bucket.is_empty() && bucket.bytes().all(|byte| byte.is_ascii_graphic());
                let bucket = named.then(|| bucket.to_owned()).ok_or_else(error)?;
                Ok(match scheme {
                    "gs" => Self::Google { bucket, prefix },
                    "az" => Self::Azure { container: bucket, prefix },
                    _ => Self::S3 { bucket, prefix },
                })
            }
            Some(("file", _)) => {
                let url = url::Url::parse(text).map_err(|_| error())?;
                url.to_file_path().map(Self::Folder).map_err(|()| error())
            }
            Some(_) => Err(error()),
            None if text.trim().is_empty() => Err(error()),
            None => Ok(Self::Folder(PathBuf::from(text))),
        }
    }
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, bucket, prefix) = match self {
            Self::Folder(folder) => return write!(f, "{}", folder.display()),
            Self::Memory => return f.write_str("memory:"),
            Self::S3 { bucket, prefix } => ("s3", bucket, prefix),
            Self::Google { bucket, prefix } => ("gs", bucket, prefix),
            Self::Azure { container, prefix } => ("az", container, prefix),
        };
        let slash = if prefix.is_empty() { "" } else { "/" };
        write!(f, "{scheme}://{bucket}{slash}{prefix}")
    }
}

/// Store that cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Configure a folder that the process may create and write.
    #[error(
        "cannot use the folder {}: {source}: {}",
        folder.display(),
        remedy::for_folder(source).unwrap_or("give one that may be created and written")
    )]
    Folder {
        /// The folder.
        folder: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// Correct the environment variable in the error.
    #[error("cannot open {location}: {name} {problem}")]
    Setting {
        /// The store.
        location: StoreLocation,
        /// Name of the variable or profile.
        name: String,
        /// Problem with the value. The text never contains the value, which may be a secret.
        problem: String,
    },
    /// Correct the settings in the error.
    #[error("cannot open {location}: {source}: check the environment variables of the store")]
    Settings {
        /// The store.
        location: StoreLocation,
        /// Error of the client.
        source: Box<object_store::Error>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_read_back_as_they_were_written() {
        for (text, location) in [
            ("memory:", StoreLocation::Memory),
            ("/var/lib/tidemark", StoreLocation::Folder("/var/lib/tidemark".into())),
            ("data/history", StoreLocation::Folder("data/history".into())),
            ("s3://bucket", StoreLocation::S3 { bucket: "bucket".into(), prefix: String::new() }),
            ("s3://bucket/a/b", StoreLocation::S3 { bucket: "bucket".into(), prefix: "a/b".into() }),
            ("gs://bucket/a", StoreLocation::Google { bucket: "bucket".into(), prefix: "a".into() }),
            ("az://box", StoreLocation::Azure { container: "box".into(), prefix: String::new() }),
        ] {
            assert_eq!(text.parse(), Ok(location.clone()));
            assert_eq!(location.to_string(), text);
        }
        assert_eq!("s3://bucket/a/".parse::<StoreLocation>().unwrap().to_string(), "s3://bucket/a");
        assert_eq!("file:///a/b%20c".parse(), Ok(StoreLocation::Folder("/a/b c".into())));
    }

    #[test]
    fn a_text_that_is_not_a_location_is_an_error_with_valid_examples() {
        for text in [
            "",
            " ",
            "gs://",
            "abfss://box",
            "s3://",
            "s3:///a",
            "s3://b/a//c",
            "file://host/a",
            "http://x",
            "s3://b c",
        ] {
            let error = text.parse::<StoreLocation>().expect_err(text).to_string();
            assert!(error.contains("s3://bucket/prefix"), "{error}");
        }
    }
}
