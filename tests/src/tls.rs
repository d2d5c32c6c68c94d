//! TLS of HTTP clients in tests.

/// Installs a TLS provider for reqwest, which the program's S3 client requires. An installed one is kept.
pub fn install_provider() {
    let _ = rustls::crypto::ring::default_provider().install_default();
}
