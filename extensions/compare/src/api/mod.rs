//! Exports that come from the APIs of other products, page by page.
//!
//! Formats:
//! * Plausible: <https://plausible.io/docs/stats-api>
//! * Matomo: <https://developer.matomo.org/api-reference/reporting-api>
//! * Google Analytics: <https://developers.google.com/analytics/devguides/reporting/data/v1/rest/v1beta/properties/runReport>

use crate::export::{Date, Export, ExportError, Product, RowReader};
use csv::StringRecord;
use serde_json::{Value, json};
use std::fmt;
use std::str::FromStr;
use tidemark_model::data::text::one_line;
use url::form_urlencoded;

const PAGE_ROWS: usize = 10_000;
/// Most days of a range. Matomo needs a request for each.
const MAX_DAYS: i32 = 3_660;
/// Largest part of a reply in an error.
const REASON_CHARS: usize = 200;

/// Product with an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiProduct {
    /// Stats API, version 2.
    Plausible,
    /// Reporting API.
    Matomo,
    /// Google Analytics Data API, version 1 beta.
    GoogleAnalytics,
}

impl ApiProduct {
    /// Returns the name, as exports have it.
    pub fn name(self) -> &'static str {
        self.product().name()
    }

    fn product(self) -> Product {
        match self {
            Self::Plausible => Product::Plausible,
            Self::Matomo => Product::Matomo,
            Self::GoogleAnalytics => Product::GoogleAnalytics,
        }
    }
}

impl FromStr for ApiProduct {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "plausible" => Ok(Self::Plausible),
            "matomo" => Ok(Self::Matomo),
            "ga4" => Ok(Self::GoogleAnalytics),
            _ => Err(format!("{text:?} has no known API: give plausible, matomo or ga4")),
        }
    }
}

/// Request to an API. Its method is `POST`.
#[derive(Clone, Debug, PartialEq)]
pub struct ApiRequest {
    /// Path below the address of the product.
    pub path: String,
    /// Body.
    pub body: ApiBody,
}

/// Body of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum ApiBody {
    /// JSON. The key belongs into the header `Authorization`, as a bearer token.
    Json(Value),
    /// Fields of a form. The key is the field `token_auth`.
    Form(Vec<(&'static str, String)>),
}

impl ApiRequest {
    /// Adds the key. Returns the value of the header `Authorization`, if there is one, the media type, and the body.
    pub fn with_key(self, key: &str) -> (Option<String>, &'static str, Vec<u8>) {
        match self.body {
            ApiBody::Json(json) => {
                (Some(format!("Bearer {key}")), "application/json", json.to_string().into_bytes())
            }
            ApiBody::Form(fields) => {
                let mut form = form_urlencoded::Serializer::new(String::new());
                form.extend_pairs(fields).append_pair("token_auth", key);
                (None, "application/x-www-form-urlencoded", form.finish().into_bytes())
            }
        }
    }
}

/// Reason for which an API gives no export.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApiError {
    /// Give a valid key.
    #[error("{product} refuses the key: give one that may read the statistics of this site ({reason})")]
    Key {
        /// Name of the product.
        product: &'static str,
        /// Its message.
        reason: String,
    },
    /// Correct the address or the site.
    #[error("{product} responded with {status}: check the address and the site ({reason})")]
    Status {
        /// Name of the product.
        product: &'static str,
        /// HTTP status.
        status: u16,
        /// Its message.
        reason: String,
    },
    /// Check the address.
    #[error("the reply is not one of {product}'s API: check the address ({reason})")]
    Format {
        /// Name of the product.
        product: &'static str,
        /// Beginning of the reply.
        reason: String,
    },
    /// Give the number of the site.
    #[error("{site:?} is not a site in {product}: give its number, like 1")]
    Site {
        /// Name of the product.
        product: &'static str,
        /// Invalid site.
        site: String,
    },
    /// Request fewer days.
    #[error("the range is empty or has more than {MAX_DAYS} days: give other days")]
    Range,
    /// Request other days.
    #[error(transparent)]
    Export(#[from] ExportError),
}

/// Reads an export through an API: send [`next_request`](Self::next_request), give the reply to [`read_reply`](Self::read_reply), and repeat.
pub struct ApiReader {
    product: ApiProduct,
    site: String,
    /// First day that is still to be read.
    from: Date,
    to: Date,
    offset: usize,
    is_finished: bool,
    table: RowReader,
    rows: u64,
}

impl fmt::Debug for ApiReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { product, site, from, to, offset, .. } = self;
        write!(f, "ApiReader({product:?}, {site:?}, {from} to {to}, from row {offset})")
    }
}

impl ApiReader {
    /// Reads the days `from` to `to`, both included. `site` is the name of the site in the product: a domain in Plausible, otherwise a
    /// number.
    ///
    /// # Errors
    /// If the site has no such name, or the range is empty or too long.
    pub fn new(product: ApiProduct, site: &str, (from, to): (Date, Date)) -> Result<Self, ApiError> {
        let is_number = !site.is_empty() && site.bytes().all(|digit| digit.is_ascii_digit());
        if product != ApiProduct::Plausible && !is_number {
            return Err(ApiError::Site { product: product.name(), site: site.to_owned() });
        }
        let days = from.until(to).map_or(-1, |span| span.get_days());
        if !(0..MAX_DAYS).contains(&days) {
            return Err(ApiError::Range);
        }
        let table = RowReader::for_api(product.product());
        Ok(Self { product, site: site.to_owned(), from, to, offset: 0, is_finished: false, table, rows: 0 })
    }

    /// Returns the next request; `None` after the last page.
    pub fn next_request(&self) -> Option<ApiRequest> {
        (!self.is_finished).then(|| match self.product {
            ApiProduct::Plausible => ApiRequest {
                path: "/api/v2/query".to_owned(),
                body: ApiBody::Json(json!({
                    "site_id": self.site,
                    "metrics": ["pageviews", "visitors"],
                    "date_range": [self.from.to_string(), self.to.to_string()],
                    "dimensions": ["time:day", "event:hostname", "event:page"],
                    // Pages need an order without ties.
                    "order_by": [["time:day", "asc"], ["event:hostname", "asc"], ["event:page", "asc"]],
                    "pagination": { "limit": PAGE_ROWS, "offset": self.offset },
                })),
            },
            ApiProduct::Matomo => ApiRequest {
                path: "/index.php".to_owned(),
                body: ApiBody::Form(vec![
                    ("module", "API".to_owned()),
                    ("method", "Actions.getPageUrls".to_owned()),
                    ("idSite", self.site.clone()),
                    ("period", "day".to_owned()),
                    ("date", self.from.to_string()),
                    ("flat", "1".to_owned()),
                    ("format", "JSON".to_owned()),
                    ("filter_limit", PAGE_ROWS.to_string()),
                    ("filter_offset", self.offset.to_string()),
                ]),
            },
            ApiProduct::GoogleAnalytics => {
                let names = |names: [&str; 3]| names.map(|name| json!({ "name": name }));
                let order = ["date", "hostName", "pagePathPlusQueryString"];
                ApiRequest {
                    path: format!("/v1beta/properties/{}:runReport", self.site),
                    body: ApiBody::Json(json!({
                        "dateRanges": [{ "startDate": self.from.to_string(), "endDate": self.to.to_string() }],
                        "dimensions": names(order),
                        "metrics": [{ "name": "screenPageViews" }, { "name": "activeUsers" }],
                        "orderBys": order.map(|name| json!({ "dimension": { "dimensionName": name } })),
                        "limit": PAGE_ROWS.to_string(),
                        "offset": self.offset.to_string(),
                    })),
                }
            }
        })
    }

    /// Reads the reply to the last request.
    ///
    /// # Errors
    /// If it has no rows but a refusal, or if there are too many rows.
    pub fn read_reply(&mut self, status: u16, body: &[u8]) -> Result<(), ApiError> {
        let product = self.product.name();
        let reply: Option<Value> = serde_json::from_slice(body).ok();
        let message = reply.as_ref().and_then(message);
        let reason = message.clone().unwrap_or_else(|| shorten(&String::from_utf8_lossy(body)));
        // Matomo responds to an invalid token with 200 and a message about the user's access.
        let is_about_key =
            message.is_some_and(|message| message.contains("token") || message.contains("access"));
        match status {
            401 | 403 => return Err(ApiError::Key { product, reason }),
            200 if self.product == ApiProduct::Matomo && is_about_key => {
                return Err(ApiError::Key { product, reason });
            }
            200 => {}
            status => return Err(ApiError::Status { product, status, reason }),
        }
        let rows = reply.as_ref().and_then(|reply| self.rows(reply));
        let rows = rows.ok_or(ApiError::Format { product, reason })?;
        let len = rows.len();
        for row in rows {
            self.rows += 1;
            self.table.read(self.rows, &StringRecord::from(row.to_vec()))?;
        }
        self.offset += len;
        if len < PAGE_ROWS {
            self.finish_range();
        }
        Ok(())
    }

    /// Returns the export.
    ///
    /// # Errors
    /// If the range has no usable row.
    pub fn finish(self) -> Result<Export, ApiError> {
        Ok(self.table.finish()?)
    }

    fn finish_range(&mut self) {
        match self.from.tomorrow() {
            Ok(next) if self.product == ApiProduct::Matomo && next <= self.to => {
                (self.from, self.offset) = (next, 0);
            }
            _ => self.is_finished = true,
        }
    }

    /// Returns the rows of a reply as day, host, page, views and visitors; `None` if it has another form.
    fn rows(&self, reply: &Value) -> Option<Vec<[String; 5]>> {
        let row = |row: &Value| match self.product {
            ApiProduct::Plausible => {
                let [dimensions, metrics] = ["dimensions", "metrics"].map(|part| &row[part]);
                Some([&dimensions[0], &dimensions[1], &dimensions[2], &metrics[0], &metrics[1]].map(text))
            }
            ApiProduct::Matomo => {
                // Rows without an address, such as that of other pages, have a label only.
                let page = if row["url"].is_string() { &row["url"] } else { &row["label"] };
                let [views, visitors] = ["nb_hits", "nb_uniq_visitors"].map(|name| text(&row[name]));
                Some([self.from.to_string(), String::new(), text(page), views, visitors])
            }
            ApiProduct::GoogleAnalytics => {
                let [dimensions, metrics] = ["dimensionValues", "metricValues"].map(|part| &row[part]);
                let values = [&dimensions[0], &dimensions[1], &dimensions[2], &metrics[0], &metrics[1]];
                Some(values.map(|value| text(&value["value"])))
            }
        };
        let rows = match self.product {
            ApiProduct::Plausible => reply["results"].as_array()?,
            ApiProduct::Matomo => reply.as_array()?,
            // A report without rows has no such field.
            ApiProduct::GoogleAnalytics
                if reply["dimensionHeaders"].is_array() && reply["rows"].is_null() =>
            {
                return Some(Vec::new());
            }
            ApiProduct::GoogleAnalytics => reply["rows"].as_array()?,
        };
        rows.iter().map(row).collect()
    }
}

/// Returns the message of an error: `{"error": "..."}`, `{"error": {"message": "..."}}` or `{"result": "error", "message": "..."}`.
fn message(reply: &Value) -> Option<String> {
    let error = &reply["error"];
    let texts = [error, &error["message"], &reply["message"]];
    texts.into_iter().find_map(Value::as_str).map(shorten)
}

fn shorten(text: &str) -> String {
    one_line(text, "").chars().take(REASON_CHARS).collect()
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests;
