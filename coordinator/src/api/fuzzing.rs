//! Entry points for fuzzing: the parsers of request bodies and parameters, without a port.

use crate::api::http::{params, query};
use crate::events::event_json;
use axum::http::Uri;
use tidemark_proto::v1;

/// Parses the body of `POST /v1/query`.
pub fn query_from_body(body: &[u8]) -> Option<v1::Query> {
    query::read(body).ok()
}

/// Parses the parameters of `GET /v1/query`. Returns `None` if they are not valid in a URL.
pub fn query_from_parameters(parameters: &str) -> Option<v1::Query> {
    let uri: Uri = format!("/v1/query?{parameters}").parse().ok()?;
    params::parse_query(params::Pairs::of(&uri).ok()?).ok()
}

/// Summary of a body of `POST /v1/events`.
#[derive(Debug)]
pub struct Events {
    /// Valid events.
    pub events: Vec<v1::Event>,
    /// Indexes of their elements.
    pub indexes: Vec<u32>,
    /// Indexes of invalid elements.
    pub unreadable: Vec<u32>,
    /// Number of unknown fields.
    pub unknown: usize,
}

/// Parses the body of `POST /v1/events`.
pub fn events(body: &[u8]) -> Option<Events> {
    let body = event_json::read(body).ok()?;
    Some(Events {
        events: body.events,
        indexes: body.indexes,
        unreadable: body.unreadable.into_iter().map(|(index, _)| index).collect(),
        unknown: body.unknown.len(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_requests_are_parsed() {
        let body = query_from_body(br#"{"site":"s.de","groupBy":["url"]}"#).unwrap();
        assert_eq!(query_from_parameters("site=s.de&groupBy=url"), Some(body));
        let events = events(br#"[{"site":"s.de","url":"/","x":1},7]"#).unwrap();
        assert_eq!((events.indexes, events.unreadable, events.unknown), (vec![0], vec![1], 1));
    }
}
