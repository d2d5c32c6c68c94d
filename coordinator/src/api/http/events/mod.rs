//! Handlers of `/v1/events` and the routes below it.

mod export;
mod identity;
pub(super) mod post;
pub(super) mod refused;
pub(super) mod stored;
