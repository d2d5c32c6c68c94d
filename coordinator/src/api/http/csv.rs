//! CSV over HTTP.
//!
//! Excel reads a file as UTF-8 only if it begins with a byte order mark. Links with `format=csv` are for people, so their files have one.
//! Programs ask with `Accept: text/csv`, and would take the mark for a part of the first column's name.

use super::params;
use axum::http::header::{ACCEPT, CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use tidemark_model::data::excerpt::quoted;
use tidemark_server::http_error::ApiError;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Header that says whether the answer in a file is complete. CSV cannot express the facts.
pub(super) const COMPLETE: HeaderName = HeaderName::from_static("x-tidemark-complete");
/// Header that says whether there are more rows than a file has.
pub(super) const TRUNCATED: HeaderName = HeaderName::from_static("x-tidemark-truncated");
/// Header with the time zone of the answer's days.
pub(super) const TIMEZONE: HeaderName = HeaderName::from_static("x-tidemark-timezone");
/// Header that is repeated for each hint of the answer.
pub(super) const HINT: HeaderName = HeaderName::from_static("x-tidemark-hint");
pub(super) const CORRECTIONS: HeaderName = HeaderName::from_static("x-tidemark-corrections");

#[derive(Debug, Default)]
pub(super) struct FormatParameters {
    format: String,
    bom: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CsvFormat {
    has_byte_order_mark: bool,
}

impl FormatParameters {
    /// Takes a parameter, or returns it if it has another name.
    pub(super) fn take(&mut self, name: String, value: String) -> Result<Option<(String, String)>, ApiError> {
        match name.as_str() {
            "format" => params::set_once(&mut self.format, name, value)?,
            "bom" => params::set_once(&mut self.bom, name, value)?,
            _ => return Ok(Some((name, value))),
        }
        Ok(None)
    }

    /// Returns the form of the file; `None` if the answer is to be JSON.
    pub(super) fn csv(&self, headers: &HeaderMap) -> Result<Option<CsvFormat>, ApiError> {
        let is_csv = match self.format.as_str() {
            "" => accepts_csv(headers),
            "csv" => true,
            "json" => false,
            other => {
                let message = format!("{} is not a format: give csv or json", quoted(other));
                return Err(ApiError::invalid_field("format", message));
            }
        };
        let has_byte_order_mark = match self.bom.as_str() {
            "" => !self.format.is_empty(),
            text => params::parse_flag("bom", text)?,
        };
        Ok(is_csv.then_some(CsvFormat { has_byte_order_mark }))
    }
}

impl CsvFormat {
    /// Completes the beginning of a file.
    pub(super) fn begin(self, csv: Vec<u8>) -> Vec<u8> {
        if self.has_byte_order_mark { [BYTE_ORDER_MARK, &csv].concat() } else { csv }
    }
}

/// Returns `true` if `Accept` names CSV first.
fn accepts_csv(headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT).and_then(|accepted| accepted.to_str().ok()).unwrap_or_default();
    accepted.trim_start().starts_with("text/csv")
}

/// Returns the headers of a file.
pub(super) fn csv_headers(file_name: HeaderValue, is_complete: bool) -> [(HeaderName, HeaderValue); 3] {
    [
        (CONTENT_TYPE, HeaderValue::from_static("text/csv; charset=utf-8; header=present")),
        (CONTENT_DISPOSITION, file_name),
        (COMPLETE, flag(is_complete)),
    ]
}

pub(super) fn flag(value: bool) -> HeaderValue {
    HeaderValue::from_static(if value { "true" } else { "false" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_for_people_have_a_byte_order_mark() {
        let csv = |parameters: &[(&str, &str)], accept: &'static str| {
            let mut format = FormatParameters::default();
            for (name, value) in parameters {
                assert_eq!(format.take((*name).to_owned(), (*value).to_owned()).unwrap(), None);
            }
            let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(accept))]);
            format.csv(&headers).map(|csv| csv.map(|csv| csv.begin(b"url".to_vec())))
        };
        let marked = "\u{feff}url".as_bytes().to_vec();
        let plain = b"url".to_vec();
        assert_eq!(csv(&[("format", "csv")], "text/html,*/*"), Ok(Some(marked.clone())));
        assert_eq!(csv(&[("format", "csv"), ("bom", "false")], "*/*"), Ok(Some(plain.clone())));
        assert_eq!(csv(&[], "text/csv"), Ok(Some(plain)));
        assert_eq!(csv(&[("bom", "true")], "text/csv"), Ok(Some(marked)));
        assert_eq!(csv(&[("format", "json")], "text/csv"), Ok(None));
        for (name, value) in [("format", "xml"), ("bom", "1")] {
            assert_eq!(csv(&[(name, value)], "*/*").unwrap_err().field.as_deref(), Some(name));
        }
    }
}
