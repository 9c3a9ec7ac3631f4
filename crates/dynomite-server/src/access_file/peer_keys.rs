//! Verifies a peer's certificate: it must be from a trusted CA and have the ring's common name. The
//! host name is not checked.

use std::sync::Arc;

use anyhow::ensure;
use dynomite_protocol::access::PeerTls;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};

use super::tls_keys::{accepting, authorities, own_certificate, provider};
use crate::tls_handshake::{HandshakeError, name_of};

#[derive(Clone)]
pub(crate) struct PeerKeys {
    pub(crate) accepting: Arc<ServerConfig>,
    pub(crate) dialling: Arc<ClientConfig>,
    pub(crate) common_name: Arc<str>,
    pub(crate) required: bool,
    /// When this engine's certificate expires, in seconds since 1970.
    pub(crate) expires: i64,
}

impl PeerKeys {
    pub(super) fn new(file: &PeerTls) -> anyhow::Result<Self> {
        ensure!(!file.common_name.is_empty(), "peers.commonName is empty");
        let (own, expires) = own_certificate("peers", &file.certificate, &file.key)?;
        let trusted = authorities("peers", &file.trusted)?;
        let any_host = AnyHost {
            trusted: Arc::clone(&trusted),
            algorithms: provider().signature_verification_algorithms,
        };
        let mut dialling = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(any_host))
            .with_client_cert_resolver(own.clone());
        dialling.resumption = Resumption::disabled();
        dialling.enable_sni = false;
        let verifier = WebPkiClientVerifier::builder_with_provider(trusted, provider()).build()?;
        Ok(Self {
            accepting: accepting(&[&TLS13], verifier, own)?,
            dialling: Arc::new(dialling),
            common_name: file.common_name.as_str().into(),
            required: file.required,
            expires,
        })
    }
}

pub(crate) fn check_name(tls: &rustls::Connection, keys: &PeerKeys) -> Result<(), HandshakeError> {
    let (found, wanted) = (name_of(tls).unwrap_or_default(), &*keys.common_name);
    if found == wanted {
        return Ok(());
    }
    Err(HandshakeError::Refused(format!(
        "its certificate has the common name {found:?}, not {wanted:?}"
    )))
}

/// Verifies a peer's certificate chain and validity dates. It checks no host name, because peers
/// are dialled by address. `check_name` compares the certificate's common name instead.
#[derive(Debug)]
struct AnyHost {
    trusted: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyHost {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let own = ParsedCertificate::try_from(own)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&own, &self.trusted, chain, now, algorithms)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
