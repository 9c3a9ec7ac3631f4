//! Reads the validity, names and CAs of certificates. Rejects a certificate that an engine could
//! not present in a TLS handshake.

use dynomite_planner::{CertificateFacts, SecretFacts, renewal_time};
use dynomite_snapshot::sha256::Sha256;
use dynomite_tls::authority::{dns_names, parsed, pem_blocks, private_key, span};
use k8s_openapi::api::core::v1::Secret;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, RootCertStore};

use super::{KEY_CA, KEY_CA_PRIVATE, KEY_CERTIFICATE, KEY_PRIVATE, certificates, value};

/// Describes the server certificate that Redis clients see, or says why an engine could not use it.
/// All three arguments are PEM.
pub fn server_facts(
    chain: &[u8],
    key: &[u8],
    authorities: &[u8],
) -> Result<CertificateFacts, String> {
    let chain = certificates(chain);
    let first = chain.first().cloned();
    let first = first.and_then(|first| Some((span(&first)?, first)));
    let ((not_before, not_after), first) = first.ok_or("tls.crt holds no certificate in PEM")?;
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|_| "tls.key holds no private key in PEM without a passphrase")?;
    let provider = dynomite_tls::provider();
    CertifiedKey::from_der(chain, key, &provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
            "tls.key is not the key of the first certificate in tls.crt".to_owned()
        }
        error => format!("{error}: use an X.509 v3 certificate with an ECDSA key, or an RSA key of 2048 bits or more"),
    })?;
    Ok(CertificateFacts {
        not_before,
        not_after,
        names: dns_names(&first).into_iter().collect(),
        ca_digest: certificates(authorities).first().map_or_default(digest),
    })
}

/// The certificates in a PEM text that can serve as a CA, each as its own PEM block.
pub fn authorities(pem: &[u8]) -> Vec<String> {
    let is_usable = |block: &String| {
        let der = certificates(block.as_bytes()).pop();
        der.is_some_and(|der| RootCertStore::empty().add(der).is_ok())
    };
    pem_blocks(pem).into_iter().filter(is_usable).collect()
}

/// Describes the certificates in the CA's, the nodes' or the administrators' Secret. The result has
/// no key material.
pub fn secret_facts(secret: &Secret) -> SecretFacts {
    let first = |entry| certificates(value(secret, entry)?).into_iter().next();
    let (ca, leaf) = (first(KEY_CA), first(KEY_CERTIFICATE));
    let has_key = |der: &CertificateDer<'_>, entry| {
        let key = value(secret, entry).and_then(private_key);
        key.zip(parsed(der)).is_some_and(|(key, certificate)| {
            *certificate.public_key().subject_public_key.data == *key.public_key_raw()
        })
    };
    let signer = ca.as_ref().filter(|ca| has_key(ca, KEY_CA_PRIVATE));
    let valid = leaf.as_ref().and_then(span);
    SecretFacts {
        uid: secret.metadata.uid.clone().unwrap_or_default(),
        owner_uid: secret
            .metadata
            .owner_references
            .iter()
            .flatten()
            .find(|owner| owner.controller == Some(true))
            .map(|owner| owner.uid.clone()),
        complete: leaf
            .as_ref()
            .zip(ca.as_ref())
            .is_some_and(|(leaf, ca)| has_key(leaf, KEY_PRIVATE) && is_signed(leaf, ca)),
        not_before: valid.map(|(from, _)| from),
        not_after: valid.map(|(_, until)| until),
        ca_renewal: signer
            .and_then(span)
            .and_then(|(from, until)| renewal_time(from, until)),
        ca_digest: ca.as_ref().map_or_default(digest),
        authorities: self::authorities(value(secret, KEY_CA).unwrap_or_default()).concat(),
        dns_names: leaf.as_ref().map_or_default(dns_names),
    }
}

fn is_signed(leaf: &CertificateDer<'_>, ca: &CertificateDer<'_>) -> bool {
    let both = parsed(leaf).zip(parsed(ca));
    both.is_some_and(|(leaf, ca)| leaf.verify_signature(Some(ca.public_key())).is_ok())
}

fn digest(der: &CertificateDer<'static>) -> String {
    Sha256::of(der).to_string()
}
