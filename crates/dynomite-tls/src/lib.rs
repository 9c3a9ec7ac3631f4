//! The cryptography of all TLS connections.

use rustls::crypto::CryptoProvider;

/// The algorithms of `ring`, which also encrypts backups. They include no post-quantum key exchange.
#[expect(
    deprecated,
    reason = "the provider with post-quantum algorithms would add a second crypto library to every pod"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
