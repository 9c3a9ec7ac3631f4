//! Generates TLS certificates and keys for each test.

use std::sync::Arc;

use dynomite_protocol::access::{ClientTls, PeerTls};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, RootCertStore, SupportedProtocolVersion};

/// The host name in every certificate.
pub const HOST: &str = "ring.test";

/// The common name that engines expect of their peers.
pub const PEER: &str = "peer of the ring";

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its private key, both in PEM format.
#[derive(Clone)]
pub struct Identity {
    pub certificate: String,
    pub key: String,
}

impl Authority {
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    pub fn issue(&self, common_name: &str) -> Identity {
        self.issue_until(common_name, 2100)
    }

    pub fn issue_expired(&self, common_name: &str) -> Identity {
        self.issue_until(common_name, 2001)
    }

    fn issue_until(&self, common_name: &str, year: i32) -> Identity {
        self.issue_with(common_name, |it| it.not_after = date_time_ymd(year, 1, 1))
    }

    pub fn issue_with(
        &self,
        common_name: &str,
        change: impl Fn(&mut CertificateParams),
    ) -> Identity {
        let mut params = CertificateParams::new([HOST.to_owned()]).unwrap();
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, common_name);
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        Identity {
            certificate: params.signed_by(&key, &self.0).unwrap().pem(),
            key: key.serialize_pem(),
        }
    }

    /// A TLS client session that trusts this certificate authority.
    pub(crate) fn client(
        &self,
        version: &'static SupportedProtocolVersion,
        own: Option<&Identity>,
    ) -> ClientConnection {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).unwrap();
        let provider = Arc::new(dynomite_tls::provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots);
        let config = match own {
            None => builder.with_no_client_auth(),
            Some(own) => {
                let key = PrivateKeyDer::from_pem_slice(own.key.as_bytes()).unwrap();
                let chain = CertificateDer::from_pem_slice(own.certificate.as_bytes()).unwrap();
                // Use a resolver instead of `with_client_auth_cert`, so that a test can also send a
                // certificate of the wrong kind.
                let key = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
                let own = SingleCertAndKey::from(CertifiedKey::new(vec![chain], key));
                builder.with_client_cert_resolver(Arc::new(own))
            }
        };
        ClientConnection::new(Arc::new(config), HOST.try_into().unwrap()).unwrap()
    }
}

impl Identity {
    /// Changes the certificate's X.509 version to 1. That breaks the signature, but the version is
    /// checked before the signature.
    #[must_use]
    pub fn into_version_1(mut self) -> Self {
        // Patch the version field in the PEM text. With a long name in the certificate, that field
        // is byte 12 of the DER, and so starts at character 16 of the Base64. `Ag` encodes the byte
        // 2 (version 3), and `AA` the byte 0 (version 1).
        let at = self.certificate.find('\n').unwrap() + 1 + 16;
        assert_eq!(&self.certificate[at..at + 2], "Ag");
        self.certificate.replace_range(at..at + 2, "AA");
        self
    }

    pub fn for_clients(self, required: bool) -> ClientTls {
        ClientTls {
            certificate: self.certificate,
            key: self.key.into(),
            required,
            trusted: String::new(),
            certificate_required: false,
        }
    }

    pub fn for_peers(self, trusted: &[&Authority], required: bool) -> PeerTls {
        PeerTls {
            certificate: self.certificate,
            key: self.key.into(),
            trusted: trusted.iter().map(|authority| authority.pem()).collect(),
            common_name: PEER.to_owned(),
            required,
        }
    }
}
