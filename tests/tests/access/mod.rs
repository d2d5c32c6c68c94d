//! Each caller reaches only what its token, session or link allows.

mod routes;
mod security;
mod shared_links;
mod sign_out;
mod tenants;
