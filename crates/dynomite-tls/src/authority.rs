//! Creates the certificate authority (CA) of a ring, issues certificates, and reads them. The
//! operator keeps the results in Secrets, and `dynomite-local` keeps them in files.

use std::net::IpAddr;

use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan, Zoned};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// How long a CA is valid, years.
const CA_VALIDITY_YEARS: i64 = 10;
/// How many CAs `ca.crt` holds at most, the newest included.
pub const TRUSTED_CAS_MAX: usize = 3;

/// The name of the file or the Secret's entry that holds the certificate, as PEM.
pub const KEY_CERTIFICATE: &str = "tls.crt";
/// The name of the file or the Secret's entry that holds the private key, as PEM.
pub const KEY_PRIVATE: &str = "tls.key";
/// The name of the file or the Secret's entry that holds the trusted CAs, as PEM, newest first.
pub const KEY_CA: &str = "ca.crt";
/// The name of the file or the Secret's entry that holds the CA's private key, as PEM.
pub const KEY_CA_PRIVATE: &str = "ca.key";

/// Why certificates could not be issued. Never holds key material.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    #[error("creating a certificate: {0}")]
    Make(#[from] rcgen::Error),
    #[error("the CA has no usable {0}")]
    Missing(&'static str),
    #[error("the certificate's expiry date is out of range: {0}")]
    Calendar(#[from] jiff::Error),
}

/// A certificate and its key, PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Pair {
    pub certificate: String,
    pub key: String,
}

/// Creates a CA. Its certificate is followed by the newest of the `trusted` CAs (PEM), so that
/// those CAs stay trusted during a rotation.
pub fn new_ca(ring: &str, trusted: &[u8], now: Timestamp) -> Result<Pair, CertificateError> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = validity(CertificateParams::default(), now, 366 * CA_VALIDITY_YEARS)?;
    params.distinguished_name.push(
        DnType::CommonName,
        format!("dynomite CA of {ring}, {now:.0}"),
    );
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let mut certificate = params.self_signed(&key)?.pem();
    certificate.extend(pem_blocks(trusted).into_iter().take(TRUSTED_CAS_MAX - 1));
    Ok(Pair {
        certificate,
        key: key.serialize_pem(),
    })
}

/// A CA that can sign.
pub struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// The first CA of `trusted`, with its `key`. Both are PEM.
    pub fn from_pem(trusted: &[u8], key: &[u8]) -> Result<Self, CertificateError> {
        let trusted = certificates(trusted);
        let newest = trusted.first().ok_or(CertificateError::Missing(KEY_CA))?;
        let key = private_key(key).ok_or(CertificateError::Missing(KEY_CA_PRIVATE))?;
        Ok(Self(Issuer::from_ca_cert_der(newest, key)?))
    }

    /// Issues a client certificate. With `names` (host names or addresses), it is a server
    /// certificate too.
    pub fn issue(
        &self,
        common_name: &str,
        names: &[String],
        now: Timestamp,
        days: i64,
    ) -> Result<Pair, CertificateError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut params = validity(CertificateParams::new(names)?, now, days)?;
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !names.is_empty() {
            params
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.use_authority_key_identifier_extension = true;
        Ok(Pair {
            certificate: params.signed_by(&key, &self.0)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// Sets the validity period. It begins a day early, because the clocks of machines differ.
fn validity(
    mut params: CertificateParams,
    now: Timestamp,
    days: i64,
) -> Result<CertificateParams, CertificateError> {
    let today: Zoned = now.to_zoned(TimeZone::UTC);
    let date = |zoned: Zoned| {
        let (month, day) = (zoned.month().unsigned_abs(), zoned.day().unsigned_abs());
        rcgen::date_time_ymd(i32::from(zoned.year()), month, day)
    };
    params.not_before = date(today.checked_sub(1.day())?);
    params.not_after = date(today.checked_add(days.days())?);
    Ok(params)
}

/// The certificates in a PEM text, skipping invalid entries.
pub fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem)
        .filter_map(Result::ok)
        .collect()
}

/// The certificate blocks of a PEM text, verbatim, without the text between them.
pub fn pem_blocks(pem: &[u8]) -> Vec<String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let text = String::from_utf8_lossy(pem);
    text.split(END)
        .filter_map(|part| part.find(BEGIN).map(|at| format!("{}{END}\n", &part[at..])))
        .collect()
}

pub fn private_key(pem: &[u8]) -> Option<KeyPair> {
    KeyPair::from_pem(std::str::from_utf8(pem).ok()?).ok()
}

pub fn parsed<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    Some(X509Certificate::from_der(der).ok()?.1)
}

/// From when and until when a certificate is valid.
pub fn span(der: &CertificateDer<'_>) -> Option<(Timestamp, Timestamp)> {
    let certificate = parsed(der)?;
    let validity = certificate.validity();
    Some((
        Timestamp::from_second(validity.not_before.timestamp()).ok()?,
        Timestamp::from_second(validity.not_after.timestamp()).ok()?,
    ))
}

/// The host names and addresses of a certificate.
pub fn dns_names(der: &CertificateDer<'_>) -> Vec<String> {
    let Some(certificate) = parsed(der) else {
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
