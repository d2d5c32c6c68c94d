//! Each caller reaches only what its token, session or link allows.

mod owners;
mod routes;
mod security;
mod shared_links;
mod sign_out;
pub(crate) mod tenants;
