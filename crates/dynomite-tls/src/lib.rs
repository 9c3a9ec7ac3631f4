//! Chooses the cryptography provider that all TLS connections use. With the feature `authority`, also
//! issues the certificates of a ring.

#[cfg(feature = "authority")]
pub mod authority;

use rustls::crypto::CryptoProvider;

/// The TLS algorithms of the Rust crate `ring`, which also encrypts backups. They include no
/// post-quantum key exchange.
#[expect(
    deprecated,
    reason = "the provider with post-quantum algorithms would add a second crypto library to every pod"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
