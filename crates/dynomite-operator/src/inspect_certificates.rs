//! Reads the facts of certificates, and refuses a certificate that an engine could not show.

use std::net::IpAddr;

use dynomite_planner::{CertificateFacts, SecretFacts, renewal_time};
use dynomite_snapshot::sha256::Sha256;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, RootCertStore};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::sign_certificates::{
    KEY_CA, KEY_CA_PRIVATE, KEY_CERTIFICATE, KEY_PRIVATE, certificates, pem_blocks, private_key,
    value,
};

/// The facts of a certificate for Redis clients, or why an engine could not show it. All three
/// arguments are PEM.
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
    let provider = rustls::crypto::ring::default_provider();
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
        ca_digest: certificates(authorities)
            .first()
            .map(digest)
            .unwrap_or_default(),
    })
}

/// The certificates of a PEM text that can serve as a CA, each PEM.
pub fn authorities(pem: &[u8]) -> Vec<String> {
    let is_usable = |block: &String| {
        let der = certificates(block.as_bytes()).pop();
        der.is_some_and(|der| RootCertStore::empty().add(der).is_ok())
    };
    pem_blocks(pem).into_iter().filter(is_usable).collect()
}

/// Facts about the CA's Secret, without key material.
pub fn ca_facts(secret: &Secret) -> SecretFacts {
    facts(secret, true)
}

/// Facts about the node or admin Secret, without key material.
pub fn leaf_facts(secret: &Secret) -> SecretFacts {
    facts(secret, false)
}

fn facts(secret: &Secret, is_ca: bool) -> SecretFacts {
    let authorities = certificates(value(secret, KEY_CA).unwrap_or_default());
    let leaves = certificates(value(secret, KEY_CERTIFICATE).unwrap_or_default());
    let readable = |key: &str| value(secret, key).is_some_and(|pem| private_key(pem).is_some());
    let mut judged: Vec<&CertificateDer<'_>> = leaves.first().into_iter().collect();
    if is_ca {
        judged.extend(authorities.first());
    }
    let spans: Vec<(Timestamp, Timestamp)> = judged.iter().filter_map(|der| span(der)).collect();
    SecretFacts {
        uid: secret.metadata.uid.clone().unwrap_or_default(),
        owner_uid: secret
            .metadata
            .owner_references
            .iter()
            .flatten()
            .find(|owner| owner.controller == Some(true))
            .map(|owner| owner.uid.clone()),
        complete: !authorities.is_empty()
            && !leaves.is_empty()
            && spans.len() == judged.len()
            && readable(KEY_PRIVATE)
            && (!is_ca || readable(KEY_CA_PRIVATE)),
        not_before: spans.iter().map(|span| span.0).min(),
        not_after: spans.iter().map(|span| span.1).min(),
        ca_digest: authorities.first().map(digest).unwrap_or_default(),
        dns_names: leaves.first().map(dns_names).unwrap_or_default(),
    }
}

/// Whether a certificate is due by the planner's [`renewal_time`], or cannot be read.
pub fn renewal_is_due(pem: Option<&[u8]>, now: Timestamp) -> bool {
    let leaves = certificates(pem.unwrap_or_default());
    let span = leaves.first().and_then(span);
    let renewal = span.and_then(|(begin, end)| renewal_time(begin, end));
    renewal.is_none_or(|at| at <= now)
}

pub fn common_name(der: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let name = certificate.subject().iter_common_name().next()?;
    name.as_str().ok().map(str::to_owned)
}

fn span(der: &CertificateDer<'_>) -> Option<(Timestamp, Timestamp)> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let validity = certificate.validity();
    Some((
        Timestamp::from_second(validity.not_before.timestamp()).ok()?,
        Timestamp::from_second(validity.not_after.timestamp()).ok()?,
    ))
}

/// The host names and addresses of a certificate.
fn dns_names(der: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, certificate)) = X509Certificate::from_der(der) else {
        return Vec::new();
    };
    let names = certificate.subject_alternative_name().ok().flatten();
    names
        .into_iter()
        .flat_map(|extension| extension.value.general_names.iter())
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(*bytes)
                .map(IpAddr::from)
                .or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from))
                .ok()
                .map(|address| address.to_string()),
            _ => None,
        })
        .collect()
}

fn digest(der: &CertificateDer<'static>) -> String {
    Sha256::of(der).to_string()
}
