//! Countries of addresses.
//!
//! Owns: looking up addresses in a database in MaxMind's format.

use maxminddb::{PathElement, Reader};
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// A database that cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("{} cannot be read as a database in MaxMind's format (.mmdb): {source}", file.display())]
pub struct CountryDatabaseError {
    file: PathBuf,
    source: maxminddb::MaxMindDbError,
}

/// A database of countries, in memory.
pub struct CountryDatabase(Reader<Vec<u8>>);

impl fmt::Debug for CountryDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CountryDatabase")
            .field("type", &self.0.metadata().database_type)
            .finish_non_exhaustive()
    }
}

/// Paths of the country code in the databases of several providers.
const COUNTRY_PATHS: [&[PathElement<'_>]; 3] = [
    &[PathElement::Key("country"), PathElement::Key("iso_code")],
    &[PathElement::Key("country_code")],
    &[PathElement::Key("country")],
];

impl CountryDatabase {
    /// Reads a database into memory. Blocks the thread.
    ///
    /// # Errors
    /// If the file cannot be read, or has another format.
    pub fn open(file: &Path) -> Result<Self, CountryDatabaseError> {
        let reader = Reader::open_readfile(file);
        reader.map(Self).map_err(|source| CountryDatabaseError { file: file.to_owned(), source })
    }

    /// Returns the country of an address as two capital letters; `None` if it is unknown.
    pub fn country(&self, address: IpAddr) -> Option<String> {
        let record = self.0.lookup(address).ok()?;
        let code = COUNTRY_PATHS.iter().find_map(|place| record.decode_path::<&str>(place).ok().flatten())?;
        let is_code = code.len() == 2 && code.bytes().all(|byte| byte.is_ascii_alphabetic());
        is_code.then(|| code.to_ascii_uppercase())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(name)
    }

    #[test]
    fn addresses_have_the_country_of_the_database_in_each_supported_layout() {
        let geo = CountryDatabase::open(&data("countries.mmdb")).unwrap();
        let country_of = |text: &str| geo.country(text.parse().unwrap());
        assert_eq!(country_of("203.0.113.7").as_deref(), Some("DE"));
        assert_eq!(country_of("2001:db8:1::7").as_deref(), Some("FR"));
        assert_eq!(country_of("198.51.100.1").as_deref(), Some("JP"), "country_code");
        assert_eq!(country_of("198.51.100.200").as_deref(), Some("BR"), "country");
        assert_eq!(country_of("192.0.2.1"), None, "a record without a country");
        assert_eq!(country_of("10.0.0.1"), None, "no record");
    }

    #[test]
    fn a_file_of_another_format_is_an_error_that_names_it() {
        let error = CountryDatabase::open(&data("countries.py")).unwrap_err().to_string();
        assert!(error.contains("countries.py") && error.contains(".mmdb"), "{error}");
        assert!(CountryDatabase::open(&data("absent")).is_err());
    }
}
