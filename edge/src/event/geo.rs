//! Places of addresses.

use super::place::{Place, PlaceDetail};
use maxminddb::PathElement::{self, Index, Key};
use maxminddb::Reader;
use std::borrow::Cow;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// Countries that `build.rs` has fetched; empty if it could not.
static BUILT_IN: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/countries.mmdb"));

/// Paths of a field in the databases of several providers.
type FieldPaths = &'static [&'static [PathElement<'static>]];

/// The path of the built-in database comes first.
const COUNTRY: FieldPaths = &[&[Key("country_code")], &[Key("country"), Key("iso_code")], &[Key("country")]];
const SUBDIVISION: FieldPaths = &[&[Key("subdivisions"), Index(0), Key("iso_code")], &[Key("region_code")]];
const CITY: FieldPaths = &[&[Key("city"), Key("names"), Key("en")], &[Key("city")]];

/// A database that cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("{} cannot be read as a database in MaxMind's format (.mmdb): {source}", file.display())]
pub struct PlaceDatabaseError {
    file: PathBuf,
    source: maxminddb::MaxMindDbError,
}

/// A database of countries or cities, in memory. It displays as its name and date.
pub struct PlaceDatabase {
    reader: Reader<Cow<'static, [u8]>>,
    name: String,
}

impl fmt::Debug for PlaceDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlaceDatabase").field("name", &self.name).finish_non_exhaustive()
    }
}

impl fmt::Display for PlaceDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let built = jiff::Timestamp::from_second(self.reader.metadata().build_epoch.cast_signed())
            .unwrap_or_default();
        write!(f, "{} of {}", self.name, jiff::tz::Offset::UTC.to_datetime(built).date())
    }
}

impl PlaceDatabase {
    /// Reads a database into memory. Blocks the thread.
    ///
    /// # Errors
    /// If the file cannot be read, or has another format.
    pub fn open(file: &Path) -> Result<Self, PlaceDatabaseError> {
        let reader =
            std::fs::read(file).map_err(Into::into).and_then(|bytes| Reader::from_source(Cow::Owned(bytes)));
        let reader = reader.map_err(|source| PlaceDatabaseError { file: file.to_owned(), source })?;
        Ok(Self { name: reader.metadata().database_type.clone(), reader })
    }

    /// Returns the countries that are part of the program; `None` if it was built without them.
    pub fn built_in() -> Option<Self> {
        let reader = Reader::from_source(Cow::Borrowed(BUILT_IN)).ok()?;
        Some(Self { reader, name: "IP to Country Lite by DB-IP (db-ip.com, CC BY 4.0)".to_owned() })
    }

    /// Returns the code of an address's country, like `DE`.
    pub fn country(&self, address: IpAddr) -> Option<String> {
        self.find(address, PlaceDetail::Country).map(|place| place.country)
    }

    pub(super) fn find(&self, address: IpAddr, detail: PlaceDetail) -> Option<Place> {
        let record = self.reader.lookup(address).ok()?;
        let fields: [FieldPaths; 3] =
            if detail > PlaceDetail::Country { [COUNTRY, SUBDIVISION, CITY] } else { [COUNTRY, &[], &[]] };
        let [country, subdivision, city] = fields.map(|paths| {
            paths.iter().find_map(|path| record.decode_path::<&str>(path).ok().flatten()).unwrap_or_default()
        });
        Place::new(country, subdivision, city)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    fn data(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(name)
    }

    #[test]
    fn addresses_have_the_country_of_the_database_in_each_supported_layout() {
        let geo = PlaceDatabase::open(&data("countries.mmdb")).unwrap();
        let country_of =
            |text: &str| geo.find(text.parse().unwrap(), PlaceDetail::City).map(|place| place.country);
        assert_eq!(country_of("203.0.113.7").as_deref(), Some("DE"));
        assert_eq!(country_of("2001:db8:1::7").as_deref(), Some("FR"));
        assert_eq!(country_of("198.51.100.1").as_deref(), Some("JP"), "country_code");
        assert_eq!(country_of("198.51.100.200").as_deref(), Some("BR"), "country");
        assert_eq!(country_of("192.0.2.1"), None, "a record without a country");
        assert_eq!(country_of("10.0.0.1"), None, "no record");
    }

    #[test]
    fn a_database_of_cities_has_subdivisions_and_cities() {
        let geo = PlaceDatabase::open(&data("countries.mmdb")).unwrap();
        assert_eq!(
            geo.find("2001:db8:2::7".parse().unwrap(), PlaceDetail::City),
            Place::new("GB", "ENG", "Leeds")
        );
        assert_eq!(
            geo.find("2001:db8:3::7".parse().unwrap(), PlaceDetail::City),
            Place::new("BR", "SP", "São Paulo")
        );
    }

    #[test]
    fn the_built_in_table_has_public_addresses_of_both_versions() {
        let Some(geo) = PlaceDatabase::built_in() else {
            let _ =
                writeln!(std::io::stderr(), "SKIPPED: built-in countries: the edge was built without npm");
            return;
        };
        // These networks belong to the registry of Europe's addresses.
        for address in ["193.0.6.1", "2001:67c:2e8::1"] {
            assert_eq!(geo.find(address.parse().unwrap(), PlaceDetail::City).unwrap().country, "NL");
        }
        for address in ["127.0.0.1", "10.0.0.1", "::1", "fd00::1"] {
            assert_eq!(geo.find(address.parse().unwrap(), PlaceDetail::City), None, "{address}");
        }
    }

    #[test]
    fn a_file_of_another_format_is_an_error_that_names_it() {
        let error = PlaceDatabase::open(&data("countries.py")).unwrap_err().to_string();
        assert!(error.contains("countries.py") && error.contains(".mmdb"), "{error}");
        assert!(PlaceDatabase::open(&data("absent")).is_err());
    }
}
