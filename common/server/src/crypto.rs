//! The algorithms of all TLS connections.

use rustls::crypto::CryptoProvider;

/// Returns the algorithms of `ring`.
#[expect(
    deprecated,
    reason = "it lacks post-quantum key exchange, but aws-lc would add a minute to each clean build"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Makes them the default of the process, unless it has one. reqwest panics without a default, even for plain HTTP.
pub fn install_provider() {
    _ = provider().install_default();
}
