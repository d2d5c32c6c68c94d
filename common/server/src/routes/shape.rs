//! Shapes of JSON values and parameters, as constants.
//!
//! Most replies are written without a Rust type of the same form, so no derive macro could describe them. `tests/tests/clients/openapi` compares the
//! shapes with the real replies.

use tidemark_proto::v1::Cause;

/// Type of a JSON value or of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Any JSON.
    Any,
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean,
    /// Whole number.
    Integer,
    /// Any number.
    Number,
    /// String.
    Text,
    /// One of these strings.
    Choice(&'static [&'static str]),
    /// Array, or a parameter that can be repeated.
    List(&'static Shape),
    /// Object with any keys.
    Map(&'static Shape),
    /// Any of these shapes.
    Either(&'static [Shape]),
    /// Object with a name for generated clients, and its fields. Later versions may add fields.
    Object(&'static str, &'static [Field]),
}

impl Shape {
    /// Array of strings.
    pub const TEXTS: Self = Self::List(&Self::Text);
    /// String or `null`.
    pub const TEXT_OR_NULL: Self = Self::Either(&[Self::Text, Self::Null]);
    /// Object whose fields the manual describes.
    pub const ANY_OBJECT: Self = Self::Map(&Self::Any);
    /// Name of a [`Cause`] other than `unspecified`. Generated clients must accept those of later versions, too.
    pub const CAUSE: Self = Self::Either(&[Self::Choice(Cause::NAMES.split_at(1).1), Self::Text]);
}

/// Field of an object, parameter or header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Field {
    pub(super) name: &'static str,
    pub(super) shape: Shape,
    pub(super) is_required: bool,
    pub(super) about: Option<&'static str>,
    pub(super) example: Option<&'static str>,
}

impl Field {
    /// The site of a request.
    pub const SITE: Self = Self::required("site", Shape::Text).about("Host name.").example("example.com");

    /// Creates a field that is always there.
    pub const fn required(name: &'static str, shape: Shape) -> Self {
        Self { name, shape, is_required: true, about: None, example: None }
    }

    /// Creates a field that can be absent.
    pub const fn optional(name: &'static str, shape: Shape) -> Self {
        Self::required(name, shape).or_absent()
    }

    /// Makes the field optional.
    pub const fn or_absent(self) -> Self {
        Self { is_required: false, ..self }
    }

    /// Sets the description, in Markdown.
    pub const fn about(self, about: &'static str) -> Self {
        Self { about: Some(about), ..self }
    }

    /// Sets an example of a string, or of an element of an array of strings. Together, the examples of a route make a valid request.
    pub const fn example(self, example: &'static str) -> Self {
        Self { example: Some(example), ..self }
    }
}
