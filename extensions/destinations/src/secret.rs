//! Secrets of destinations.

use std::fmt;
use std::path::PathBuf;

/// Text that is never printed.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(String);

impl Secret {
    /// Reads a secret, without the line end that files often have.
    ///
    /// # Errors
    /// Names the file or variable.
    pub(crate) fn read(file: Option<&PathBuf>, variable: Option<&String>) -> Result<Option<Self>, String> {
        let text = match (file, variable) {
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => return Err("give either secret_file or secret_env".to_owned()),
            (Some(file), None) => std::fs::read_to_string(file)
                .map_err(|error| format!("cannot read the secret in {}: {error}", file.display()))?,
            (None, Some(name)) => {
                std::env::var(name).map_err(|_| format!("the environment variable {name} is not set"))?
            }
        };
        match text.trim_end_matches(['\r', '\n']) {
            "" => Err("the secret is empty".to_owned()),
            secret => Ok(Some(Self(secret.to_owned()))),
        }
    }

    pub(crate) fn expose(&self) -> &str {
        &self.0
    }

    #[cfg(test)]
    pub(crate) fn of(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}
