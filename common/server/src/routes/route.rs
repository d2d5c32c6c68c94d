//! Declaration of an HTTP route: its permission, requests and replies.

use super::shape::{Field, Shape};
use crate::access::Requirement;
use axum::routing::MethodFilter;
use http::Method;
use std::collections::BTreeMap;

/// JSON of [`ApiError`](crate::http_error::ApiError).
const ERROR: Shape = Shape::Object(
    "Error",
    &[
        Field::required("code", Shape::Text).about("Name for programs, like `invalid_argument`."),
        Field::required("message", Shape::Text).about("Error and remedy, for people."),
        Field::required("field", Shape::TEXT_OR_NULL).about("Field or parameter that is at fault."),
        Field::optional("cause", Shape::CAUSE).about("Detail of the code, for programs."),
        Field::optional("repeatAt", Shape::Text).about("Path at which the same post counts once."),
    ],
);

/// One form of a body.
#[derive(Clone, Copy, Debug)]
pub enum Content {
    /// JSON of this shape.
    Json(Shape),
    /// Bytes of this media type.
    Media(&'static str),
}

impl Content {
    /// Plain text.
    pub const TEXT: Self = Self::Media("text/plain");
    /// Comma-separated values.
    pub const CSV: Self = Self::Media("text/csv");
}

/// A method and a path, with all that a caller needs to know.
#[derive(Clone, Debug)]
#[must_use]
pub struct Route {
    /// Method. `GET` includes `HEAD`.
    pub method: Method,
    /// Path, with parameters as axum writes them: `/duties/{name}`.
    pub path: &'static str,
    /// Permission of the caller.
    pub requirement: Requirement,
    /// Purpose, in a few words of plain text.
    pub summary: &'static str,
    pub(super) filter: MethodFilter,
    pub(super) manual: Option<&'static str>,
    pub(super) parameters: Vec<Field>,
    pub(super) headers: Vec<Field>,
    pub(super) body: Vec<Content>,
    pub(super) replies: BTreeMap<u16, Vec<Content>>,
}

impl Route {
    /// Declares a route for `GET`.
    pub fn get(path: &'static str, requirement: Requirement, summary: &'static str) -> Self {
        let route = Self {
            method: Method::GET,
            filter: MethodFilter::GET,
            path,
            requirement,
            summary,
            manual: None,
            parameters: Vec::new(),
            headers: Vec::new(),
            body: Vec::new(),
            replies: BTreeMap::new(),
        };
        if requirement == Requirement::Open { route } else { route.errors(&[401, 403]) }
    }

    /// Declares a route for `POST`.
    pub fn post(path: &'static str, requirement: Requirement, summary: &'static str) -> Self {
        Self { method: Method::POST, filter: MethodFilter::POST, ..Self::get(path, requirement, summary) }
    }

    /// Declares a route for `DELETE`.
    pub fn delete(path: &'static str, requirement: Requirement, summary: &'static str) -> Self {
        Self { method: Method::DELETE, filter: MethodFilter::DELETE, ..Self::get(path, requirement, summary) }
    }

    /// Declares the `OPTIONS` that browsers send, without credentials, before a request to another origin.
    pub fn preflight(path: &'static str) -> Self {
        let route = Self::get(path, Requirement::Open, "CORS preflight").reply(204, &[]);
        Self { method: Method::OPTIONS, filter: MethodFilter::OPTIONS, ..route }
    }

    /// Names the place in the manual, like `querying.md#fields`.
    pub fn manual(self, place: &'static str) -> Self {
        Self { manual: Some(place), ..self }
    }

    /// Adds parameters of the URL.
    pub fn parameters(mut self, parameters: &[Field]) -> Self {
        self.parameters.extend(parameters);
        self.errors(&[400])
    }

    /// Adds a header of the request.
    pub fn header(mut self, header: Field) -> Self {
        self.headers.push(header);
        self
    }

    /// Sets the forms of the request's body. Adds the errors for a body that is malformed, slow, too large or in an unknown encoding.
    pub fn body(self, forms: &[Content]) -> Self {
        Self { body: forms.to_vec(), ..self }.errors(&[400, 408, 413, 415])
    }

    /// Adds a status with the forms of its body.
    pub fn reply(mut self, status: u16, forms: &[Content]) -> Self {
        self.replies.insert(status, forms.to_vec());
        self
    }

    /// Adds statuses with an [`ApiError`](crate::http_error::ApiError).
    pub fn errors(self, statuses: &[u16]) -> Self {
        statuses.iter().fold(self, |route, &status| route.reply(status, &[Content::Json(ERROR)]))
    }

    /// Adds the errors of a request that depends on nodes: over a limit, unavailable, and out of time.
    pub fn asks_nodes(self) -> Self {
        self.errors(&[429, 503, 504])
    }
}
