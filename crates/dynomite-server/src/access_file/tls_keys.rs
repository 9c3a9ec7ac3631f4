//! Builds TLS configurations from the certificates and keys in `access.json`, and checks when the
//! certificates expire.

use std::sync::Arc;

use anyhow::{Context as _, anyhow, ensure};
use dynomite_engine::Now;
use dynomite_protocol::access::ClientTls;
use dynomite_protocol::hidden::Hidden;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CipherSuite, RootCertStore, ServerConfig, SupportedProtocolVersion};

use super::DoorRules;
use crate::tls_handshake::USABLE_CERTIFICATES;

#[derive(Clone)]
pub(crate) struct ClientKeys {
    pub(crate) accepting: Arc<ServerConfig>,
    pub(crate) required: bool,
    pub(crate) certificate_required: bool,
    /// When this engine's certificate expires, in seconds since 1970.
    pub(crate) expires: i64,
}

impl ClientKeys {
    pub(super) fn new(file: &ClientTls) -> anyhow::Result<Self> {
        let (own, expires) = own_certificate("clients", &file.certificate, &file.key)?;
        let verifier = if file.trusted.trim().is_empty() {
            ensure!(
                !file.certificate_required,
                "clients.certificateRequired needs the CAs of those certificates in clients.trusted"
            );
            WebPkiClientVerifier::no_client_auth()
        } else {
            let trusted = authorities("clients", &file.trusted)?;
            let builder = WebPkiClientVerifier::builder_with_provider(trusted, provider());
            if file.certificate_required {
                builder.build()?
            } else {
                builder.allow_unauthenticated().build()?
            }
        };
        Ok(Self {
            accepting: accepting(rustls::ALL_VERSIONS, verifier, own)?,
            // Requiring a certificate implies requiring TLS, because a plaintext client has no
            // certificate.
            required: file.required || file.certificate_required,
            certificate_required: file.certificate_required,
            expires,
        })
    }
}

/// The TLS crypto provider. It prefers AES-128, which takes the least CPU time.
pub(super) fn provider() -> Arc<CryptoProvider> {
    let mut provider = dynomite_tls::provider();
    let suites = &mut provider.cipher_suites;
    suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}

/// Builds the TLS configuration for accepting connections. Session resumption is off, so that every
/// connection must present a currently valid certificate.
pub(super) fn accepting(
    versions: &[&'static SupportedProtocolVersion],
    verifier: Arc<dyn ClientCertVerifier>,
    own: Arc<SingleCertAndKey>,
) -> anyhow::Result<Arc<ServerConfig>> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(own);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.ignore_client_order = true;
    Ok(Arc::new(config))
}

/// Parses the certificates in `pem`. The PEM parser's errors are discarded, here and below, because
/// they quote lines that may belong to a private key.
fn certificates(pem: &str) -> Option<Vec<CertificateDer<'static>>> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    all.ok().filter(|all| !all.is_empty())
}

/// Parses the engine's own certificate chain and private key. Also returns when the certificate
/// expires, in seconds since 1970.
pub(super) fn own_certificate(
    section: &str,
    chain: &str,
    key: &Hidden,
) -> anyhow::Result<(Arc<SingleCertAndKey>, i64)> {
    let invalid = || format!("{section}.certificate is not a certificate in PEM");
    let chain = certificates(chain).with_context(invalid)?;
    let parsed = x509_parser::parse_x509_certificate(&chain[0]).ok();
    let (_, parsed) = parsed.with_context(invalid)?;
    let expires = parsed.validity().not_after.timestamp();
    let key = PrivateKeyDer::from_pem_slice(key.reveal().as_bytes())
        .map_err(|_| anyhow!("{section}.key is not an unencrypted private key in PEM"))?;
    let own = CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            anyhow!("{section}.key does not belong to {section}.certificate")
        }
        other => anyhow!("{section}.certificate and {section}.key cannot be used ({other}): {USABLE_CERTIFICATES}"),
    })?;
    Ok((Arc::new(own.into()), expires))
}

pub(super) fn authorities(section: &str, pem: &str) -> anyhow::Result<Arc<RootCertStore>> {
    let invalid = || format!("{section}.trusted is not a list of certificates in PEM");
    let mut store = RootCertStore::empty();
    for certificate in certificates(pem).with_context(invalid)? {
        store.add(certificate).with_context(invalid)?;
    }
    Ok(Arc::new(store))
}

impl DoorRules {
    /// When the certificates for clients and for peers expire, in seconds since 1970.
    pub(crate) fn expiries(&self) -> [(&'static str, Option<i64>); 2] {
        [
            ("clients", self.clients.as_ref().map(|keys| keys.expires)),
            ("peers", self.peers.as_ref().map(|keys| keys.expires)),
        ]
    }

    /// Rejects a new access file if it replaces a certificate with an expired one. A file that
    /// keeps an already expired certificate is accepted, so that passwords can still be changed.
    pub(crate) fn check_expiry(&self, in_force: &Self, now: Now) -> anyhow::Result<()> {
        for ((section, new), (_, old)) in self.expiries().into_iter().zip(in_force.expiries()) {
            ensure!(
                new == old || !has_expired(new, now),
                "{section}.certificate has expired"
            );
        }
        Ok(())
    }
}

pub(crate) fn has_expired(unix_seconds: Option<i64>, now: Now) -> bool {
    let now = i64::try_from(now.unix_millis / 1000).unwrap_or(i64::MAX);
    unix_seconds.is_some_and(|time| time < now)
}
