//! Fills the Secrets with the certificates of a ring.
//!
//! ```text
//! CA (10 years) --+-- operator's client certificate (CN dynomite-operator)
//!                 +-- administrators' client certificate (CN dynomite-admin)
//!                 +-- the certificate that Redis clients see (CN dynomite-server)
//!                 +-- the nodes' certificate (CN dynomite-node, client and server)
//! ```
//!
//! After a CA rotation, `ca.crt` also keeps the previous CAs, newest first. Nodes receive the new
//! CA at different times, and until then they trust each other through the old CA.

pub mod inspection;

use std::collections::BTreeMap;

use dynomite_api::contract::{CN_ADMIN, CN_NODE, CN_OPERATOR};
use dynomite_tls::authority::{Authority, Pair, pem_blocks};
pub use dynomite_tls::authority::{
    CertificateError, KEY_CA, KEY_CA_PRIVATE, KEY_CERTIFICATE, KEY_PRIVATE, certificates,
};
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;

/// How long a leaf certificate is valid, days.
const LEAF_VALIDITY_DAYS: i64 = 365;

/// Common name of the certificate that Redis clients see. No port accepts it as a client
/// certificate.
const CN_SERVER: &str = "dynomite-server";

type SecretData = BTreeMap<String, ByteString>;

/// The content of the CA's Secret: a new CA, and the operator's certificate, signed by it.
///
/// `trusted` are the CAs that were trusted before, PEM; they stay trusted.
pub fn new_ca(
    cluster: &str,
    trusted: Option<&[u8]>,
    now: Timestamp,
) -> Result<SecretData, CertificateError> {
    let ca = dynomite_tls::authority::new_ca(cluster, trusted.unwrap_or_default(), now)?;
    let authority = Authority::from_pem(ca.certificate.as_bytes(), ca.key.as_bytes())?;
    let operator = authority.issue(CN_OPERATOR, &[], now, LEAF_VALIDITY_DAYS)?;
    Ok(content([
        (KEY_CA, ca.certificate),
        (KEY_CA_PRIVATE, ca.key),
        (KEY_CERTIFICATE, operator.certificate),
        (KEY_PRIVATE, operator.key),
    ]))
}

/// The content of the CA's Secret with a new certificate for the operator, signed by the existing
/// CA.
pub fn renew_operator(ca: &Secret, now: Timestamp) -> Result<SecretData, CertificateError> {
    let operator = leaf(CN_OPERATOR, &[], ca, now)?;
    let mut data = ca.data.clone().unwrap_or_default();
    data.extend(content([
        (KEY_CERTIFICATE, operator.certificate),
        (KEY_PRIVATE, operator.key),
    ]));
    Ok(data)
}

/// The content of the nodes' Secret, signed by the CA of `ca`.
pub fn new_node(
    ca: &Secret,
    dns_names: &[String],
    now: Timestamp,
) -> Result<SecretData, CertificateError> {
    let node = leaf(CN_NODE, dns_names, ca, now)?;
    with_ca(ca, node)
}

/// The content of the admin Secret, signed by the CA of `ca`.
pub fn new_admin(ca: &Secret, now: Timestamp) -> Result<SecretData, CertificateError> {
    let admin = leaf(CN_ADMIN, &[], ca, now)?;
    with_ca(ca, admin)
}

/// The content of the Secret with the server certificate for Redis clients. The CA in `ca` signs
/// that certificate.
pub fn new_server(
    ca: &Secret,
    names: &[String],
    now: Timestamp,
) -> Result<SecretData, CertificateError> {
    let mut data = with_ca(ca, leaf(CN_SERVER, names, ca, now)?)?;
    // Include only the newest CA, because applications must stop trusting an old CA once the
    // rotation's overlap period has ended.
    let newest = pem_blocks(value(ca, KEY_CA).unwrap_or_default())
        .into_iter()
        .next();
    data.extend(content([(KEY_CA, newest.unwrap_or_default())]));
    Ok(data)
}

fn with_ca(ca: &Secret, leaf: Pair) -> Result<SecretData, CertificateError> {
    let trusted = value(ca, KEY_CA).ok_or(CertificateError::Missing(KEY_CA))?;
    let mut data = content([(KEY_CERTIFICATE, leaf.certificate), (KEY_PRIVATE, leaf.key)]);
    data.insert(KEY_CA.to_owned(), ByteString(trusted.to_vec()));
    Ok(data)
}

pub fn value<'a>(secret: &'a Secret, key: &str) -> Option<&'a [u8]> {
    secret
        .data
        .as_ref()?
        .get(key)
        .map(|bytes| bytes.0.as_slice())
}

fn leaf(
    common_name: &str,
    dns_names: &[String],
    ca: &Secret,
    now: Timestamp,
) -> Result<Pair, CertificateError> {
    let entry = |name| value(ca, name).unwrap_or_default();
    let authority = Authority::from_pem(entry(KEY_CA), entry(KEY_CA_PRIVATE))?;
    authority.issue(common_name, dns_names, now, LEAF_VALIDITY_DAYS)
}

fn content<const N: usize>(pairs: [(&str, String); N]) -> BTreeMap<String, ByteString> {
    pairs
        .into_iter()
        .map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes())))
        .collect()
}

#[cfg(test)]
mod tests {
    use dynomite_tls::authority::TRUSTED_CAS_MAX;
    use jiff::SignedDuration;

    use super::*;
    use crate::authority::inspection::authorities;
    use crate::authority::inspection::secret_facts;
    use crate::authority::inspection::server_facts;
    use dynomite_protocol::certificate::common_name;

    fn at(text: &str) -> Timestamp {
        text.parse().expect("a timestamp")
    }

    fn secret(data: BTreeMap<String, ByteString>) -> Secret {
        Secret {
            data: Some(data),
            ..Secret::default()
        }
    }

    #[test]
    fn the_secrets_are_complete_and_belong_together() {
        let now = at("2026-03-01T12:00:00Z");
        let names = vec![
            "*.ring-nodes.db.svc.cluster.local".to_owned(),
            "localhost".to_owned(),
        ];
        let ca = secret(new_ca("ring", None, now).expect("a CA"));
        let node = secret(new_node(&ca, &names, now).expect("a certificate"));
        let (of_ca, of_node) = (secret_facts(&ca), secret_facts(&node));
        assert!(of_ca.complete && of_node.complete);
        assert_eq!(of_ca.ca_digest, of_node.ca_digest);
        assert_eq!(of_node.dns_names, names);
        assert_eq!(of_node.not_after, Some(at("2027-03-01T00:00:00Z")));
        let leaf = &certificates(value(&node, KEY_CERTIFICATE).expect("there"))[0];
        assert_eq!(common_name(leaf).as_deref(), Some(CN_NODE));
        let admin = secret(new_admin(&ca, now).expect("a certificate"));
        let of_admin = secret_facts(&admin);
        assert!(of_admin.complete && of_admin.ca_digest == of_ca.ca_digest);
        let leaf = &certificates(value(&admin, KEY_CERTIFICATE).expect("there"))[0];
        assert_eq!(common_name(leaf).as_deref(), Some(CN_ADMIN));
        let operator = &certificates(value(&ca, KEY_CERTIFICATE).expect("there"))[0];
        assert_eq!(common_name(operator).as_deref(), Some(CN_OPERATOR));
    }

    #[test]
    fn a_new_ca_stays_trusted_beside_its_predecessors_and_their_number_is_limited() {
        let now = at("2026-03-01T12:00:00Z");
        let mut ca = secret(new_ca("ring", None, now).expect("a CA"));
        for _ in 0..5 {
            let trusted = value(&ca, KEY_CA).map(<[u8]>::to_vec);
            let next = secret(new_ca("ring", trusted.as_deref(), now).expect("a CA"));
            let old = certificates(&trusted.expect("there"));
            let new = certificates(value(&next, KEY_CA).expect("there"));
            assert!(new.len() <= TRUSTED_CAS_MAX);
            assert_eq!(new[1], old[0]);
            assert_ne!(secret_facts(&ca).ca_digest, secret_facts(&next).ca_digest);
            ca = next;
        }
    }

    #[test]
    fn renewal_is_due_after_two_thirds_and_for_what_cannot_be_read() {
        let now = at("2026-03-01T12:00:00Z");
        let ca = secret(new_ca("ring", None, now).expect("a CA"));
        let after = |days: i64| now + SignedDuration::from_hours(24 * days);
        assert!(!secret_facts(&ca).is_stale(after(240)));
        assert!(secret_facts(&ca).is_stale(after(245)));
        assert!(secret_facts(&Secret::default()).is_stale(now));
        let renewed = secret(renew_operator(&ca, after(245)).expect("a certificate"));
        assert!(!secret_facts(&renewed).is_stale(after(245)));
        assert_eq!(value(&renewed, KEY_CA), value(&ca, KEY_CA));
    }

    #[test]
    fn the_ca_and_the_operators_certificate_are_judged_apart() {
        let now = at("2026-03-01T12:00:00Z");
        let data = new_ca("ring", None, now).expect("a CA");
        for key in data.keys() {
            for damage in [None, Some(ByteString(b"damaged".to_vec()))] {
                let mut data = data.clone();
                match damage {
                    Some(bytes) => data.insert(key.clone(), bytes),
                    None => data.remove(key),
                };
                let facts = secret_facts(&secret(data));
                assert_eq!(facts.complete, key == KEY_CA_PRIVATE, "{key}");
                assert_eq!(facts.ca_renewal.is_some(), key.starts_with("tls"), "{key}");
            }
        }
    }

    #[test]
    fn a_certificate_for_clients_is_judged_with_its_key() {
        let now = Timestamp::now();
        let ca = |trusted: Option<&[u8]>| Secret {
            data: Some(new_ca("ring", trusted, now).expect("a CA")),
            ..Secret::default()
        };
        let ca = ca(value(&ca(None), KEY_CA));
        let names = ["192.0.2.7", "2001:db8::7", "ring.data"].map(str::to_owned);
        let [one, other] = [(); 2].map(|()| new_server(&ca, &names, now).expect("a certificate"));
        let (chain, trusted) = (&one[KEY_CERTIFICATE].0, &one[KEY_CA].0);
        let facts = server_facts(chain, &one[KEY_PRIVATE].0, trusted).expect("it is valid");
        assert_eq!(
            (facts.names, facts.ca_digest),
            (names.into(), secret_facts(&ca).ca_digest)
        );
        assert_eq!(authorities(trusted).len(), 1, "an earlier CA stays trusted");
        for (chain, key, why) in [
            (&chain[..], &other[KEY_PRIVATE].0[..], "is not the key"),
            (chain, b"words", "tls.key holds no"),
            (b"words", &one[KEY_PRIVATE].0, "tls.crt holds no"),
        ] {
            assert!(
                server_facts(chain, key, trusted).unwrap_err().contains(why),
                "{why}"
            );
        }
    }
}
