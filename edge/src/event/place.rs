//! Place of a reader: country, subdivision and city.

use super::geo::PlaceDatabase;
use crate::api::address;
use crate::post::PostedEvent;
use axum::http::{HeaderMap, HeaderName};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use url::form_urlencoded;

/// Header with the address that a CDN sees, and those with its country, subdivision and city.
const CDN_HEADERS: [(&str, [&str; 3]); 5] = [
    ("cf-connecting-ip", ["cf-ipcountry", "cf-region-code", "cf-ipcity"]),
    (
        "cloudfront-viewer-address",
        ["cloudfront-viewer-country", "cloudfront-viewer-country-region", "cloudfront-viewer-city"],
    ),
    // Fastly sends only the places that a service sets.
    ("fastly-client-ip", ["client-geo-country", "client-geo-region", "client-geo-city"]),
    ("fastly-client-ip", ["fastly-geo-country", "fastly-geo-region", "fastly-geo-city"]),
    ("x-vercel-forwarded-for", ["x-vercel-ip-country", "x-vercel-ip-country-region", "x-vercel-ip-city"]),
];
/// Codes for an unknown country, or for a continent.
const NO_COUNTRIES: [&str; 4] = ["XX", "ZZ", "EU", "AP"];
const MAX_CITY_BYTES: usize = 128;

/// Finest part of a place that events get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlaceDetail {
    /// No place.
    None,
    /// Only the country.
    Country,
    /// Also the state or province.
    Subdivision,
    /// Also the city.
    City,
}

impl fmt::Display for PlaceDetail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Country => "country",
            Self::Subdivision => "subdivision",
            Self::City => "city",
        })
    }
}

impl FromStr for PlaceDetail {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = [Self::None, Self::Country, Self::Subdivision, Self::City].into_iter();
        all.find(|detail| detail.to_string() == text).ok_or("give none, country, subdivision or city")
    }
}

#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct Place {
    /// ISO 3166-1, like `US`.
    pub(super) country: String,
    /// ISO 3166-2, like `US-CA`.
    pub(super) subdivision: Option<String>,
    pub(super) city: Option<String>,
}

impl Place {
    /// Returns the place with those of its parts that are valid. The code of a subdivision may lack the country.
    pub(super) fn new(country: &str, subdivision: &str, city: &str) -> Option<Self> {
        let country = country.to_ascii_uppercase();
        let is_code = country.len() == 2 && country.bytes().all(|byte| byte.is_ascii_alphabetic());
        if !is_code || NO_COUNTRIES.contains(&country.as_str()) {
            return None;
        }
        let subdivision = subdivision.to_ascii_uppercase();
        let code = subdivision
            .strip_prefix(&country)
            .and_then(|rest| rest.strip_prefix('-'))
            .unwrap_or(&subdivision);
        let is_code = (1..=3).contains(&code.len()) && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let is_name = city.len() <= MAX_CITY_BYTES && city.contains(char::is_alphabetic);
        Some(Self {
            subdivision: is_code.then(|| format!("{country}-{code}")),
            city: is_name.then(|| with_capitals(city)),
            country,
        })
    }

    /// Returns the place that a CDN reports for a client. A CDN behind another proxy reports the place of that proxy.
    ///
    /// A CDN passes on the headers of other CDNs as a visitor sends them. So if `client_header` is that of a CDN, only this one counts.
    pub(crate) fn from_headers(
        headers: &HeaderMap,
        client: IpAddr,
        client_header: Option<&HeaderName>,
    ) -> Option<Self> {
        // One pass over the names costs less than a lookup for each CDN.
        headers.keys().find(|name| name.as_str().ends_with("country"))?;
        let named = client_header
            .map(HeaderName::as_str)
            .filter(|name| CDN_HEADERS.iter().any(|(seen, _)| seen == name));
        let reports = CDN_HEADERS.iter().filter(|(seen, [country, ..])| {
            named.is_none_or(|named| named == *seen)
                && headers.contains_key(*country)
                && address::reported(headers, seen, 1).is_none_or(|seen| seen == client)
        });
        let mut places = reports.filter_map(|(_, names)| {
            let [country, subdivision, city] = names
                .map(|name| headers.get(name).map(|value| header_text(value.as_bytes())).unwrap_or_default());
            Self::new(&country, &subdivision, &city)
        });
        let place = places.next()?;
        // Either of two countries may be the forged one.
        places.all(|other| other.country == place.country).then_some(place)
    }

    /// Returns false if an event names another country, so that the finer parts cannot be its own.
    pub(super) fn agrees_with(&self, posted: &PostedEvent<'_>) -> bool {
        posted.dimensions.get("country").is_none_or(|country| country.eq_ignore_ascii_case(&self.country))
    }
}

/// Decodes a value in UTF-8 or Latin-1, with or without percent escapes.
fn header_text(value: &[u8]) -> String {
    let text =
        str::from_utf8(value).map_or_else(|_| value.iter().copied().map(char::from).collect(), str::to_owned);
    let form = format!("={}", text.replace('&', "%26"));
    form_urlencoded::parse(form.as_bytes()).map(|(_, text)| text.trim().to_owned()).collect()
}

/// Gives each word a capital if a name has none, as those of Fastly.
fn with_capitals(name: &str) -> String {
    if name.contains(char::is_uppercase) {
        return name.to_owned();
    }
    let mut capitalized = String::with_capacity(name.len());
    for word in name.split_inclusive([' ', '-']) {
        let mut letters = word.chars();
        capitalized.extend(letters.next().into_iter().flat_map(char::to_uppercase));
        capitalized.extend(letters);
    }
    capitalized
}

/// Finds the places of readers.
pub(crate) struct Places {
    pub(crate) database: Option<PlaceDatabase>,
    pub(crate) detail: PlaceDetail,
}

impl Places {
    /// Returns the place of an address. A CDN's report is newer than the database, which counts only if it adds to the report.
    pub(crate) fn find(&self, address: IpAddr, reported: Option<&Place>) -> Option<Place> {
        let listed = self.database.as_ref().and_then(|database| database.find(address, self.detail));
        let Place { country, subdivision, city } = match (reported, listed) {
            (Some(reported), Some(listed)) if is_finer(&listed, reported) => listed,
            (reported, listed) => reported.cloned().or(listed)?,
        };
        (self.detail >= PlaceDetail::Country).then_some(Place {
            country,
            subdivision: subdivision.filter(|_| self.detail >= PlaceDetail::Subdivision),
            city: city.filter(|_| self.detail >= PlaceDetail::City),
        })
    }
}

fn is_finer(place: &Place, other: &Place) -> bool {
    place.country == other.country
        && other.city.is_none()
        && (other.subdivision.is_none() || other.subdivision == place.subdivision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    fn reported(names: [&'static str; 3], values: [&[u8]; 3]) -> Option<Place> {
        let mut headers = HeaderMap::new();
        for (name, value) in names.into_iter().zip(values) {
            headers.insert(name, HeaderValue::from_bytes(value).unwrap());
        }
        Place::from_headers(&headers, address::UNKNOWN_ADDRESS, None)
    }

    #[test]
    fn only_the_cdn_that_sees_the_reader_knows_the_place() {
        let mut headers = HeaderMap::new();
        for (name, value) in
            [("cf-connecting-ip", "198.51.100.1"), ("cf-ipcountry", "US"), ("x-vercel-ip-country", "FR")]
        {
            headers.insert(name, HeaderValue::from_static(value));
        }
        assert_eq!(
            Place::from_headers(&headers, "203.0.113.7".parse().unwrap(), None).unwrap().country,
            "FR"
        );
    }

    #[test]
    fn all_spellings_of_cdns_are_one_place() {
        let expected =
            Place {
                country: "BR".into(), subdivision: Some("BR-SP".into()), city: Some("São Paulo".into())
            };
        for (_, names) in CDN_HEADERS {
            for city in ["São Paulo".as_bytes(), b"S%C3%A3o%20Paulo", b"s\xe3o paulo"] {
                assert_eq!(reported(names, [b"BR", b"SP", city]).as_ref(), Some(&expected));
                assert_eq!(reported(names, [b"br", b"BR-SP", city]).as_ref(), Some(&expected));
            }
        }
    }

    #[test]
    fn marks_for_unknown_parts_are_not_places() {
        for country in ["XX", "T1", "**", ""] {
            assert_eq!(Place::new(country, "CA", "Fresno"), None);
        }
        let country = Some(Place { country: "US".into(), subdivision: None, city: None });
        assert_eq!(Place::new("US", "NO REGION", "?"), country);
        assert_eq!(Place::new("US", "?", &"x".repeat(MAX_CITY_BYTES + 1)), country);
    }

    #[test]
    fn a_header_that_the_visitor_adds_does_not_beat_the_cdn() {
        for (named, real, forged, expected) in [
            ("CloudFront-Viewer-Address", "cloudfront-viewer-country", "cf-ipcountry", Some("DE")),
            ("CloudFront-Viewer-Address", "other", "cf-ipcountry", None),
            ("Fastly-Client-IP", "fastly-geo-country", "client-geo-country", None),
            ("", "cloudfront-viewer-country", "cf-ipcountry", None),
            ("X-Real-IP", "cf-ipcountry", "other", Some("DE")),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(real, HeaderValue::from_static("DE"));
            headers.insert(forged, HeaderValue::from_static("KP"));
            let place = Place::from_headers(&headers, address::UNKNOWN_ADDRESS, named.parse().ok().as_ref());
            assert_eq!(place.map(|place| place.country).as_deref(), expected, "{named}");
        }
    }
}
