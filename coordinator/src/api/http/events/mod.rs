//! Handlers of `/v1/events` and the routes below it.

mod export;
mod identity;
mod post;
pub(super) mod refused;
pub(super) mod stored;

pub(super) use post::post;
pub(crate) use post::post_as_member;
