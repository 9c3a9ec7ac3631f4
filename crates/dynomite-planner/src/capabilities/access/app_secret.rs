//! Writes the Secret from which applications read how to connect. Its keys follow the Service
//! Binding specification.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use dynomite_api::contract::{Hidden, PORT_CLIENT};
use dynomite_protocol::acl::DEFAULT_USER;

use super::writes::write;
use crate::observed::{AccessSources, name_taken};
use crate::plan::{Content, Step};
use crate::reason;
use crate::ring::access::Binding;
use crate::spec::{Cluster, SourceName};
use crate::wait::{Notice, Weight};

pub(super) fn entries(cluster: &Cluster, binding: &Binding) -> BTreeMap<String, Hidden> {
    let host = cluster.client_host();
    let has_tls = binding.authorities.is_some();
    let protocol = cluster.store.kind.client_protocol();
    let scheme = if has_tls {
        protocol.tls_scheme
    } else {
        protocol.name
    };
    let password = binding.password.as_ref().map(Hidden::reveal);
    let login = password.map_or_else(String::new, |password| {
        format!("{DEFAULT_USER}:{}@", percent_encoded(password))
    });
    let authorities = binding.authorities.as_ref().map(|all| all.concat());
    let authorities = authorities.filter(|pem| !pem.is_empty());
    let entries = [
        ("type", Some(protocol.name.to_owned())),
        ("provider", Some("dynomite".to_owned())),
        (
            "uri",
            Some(format!("{scheme}://{login}{host}:{PORT_CLIENT}")),
        ),
        ("host", Some(host)),
        ("port", Some(PORT_CLIENT.to_string())),
        ("ssl", Some(has_tls.to_string())),
        ("username", password.map(|_| DEFAULT_USER.to_owned())),
        ("password", password.map(str::to_owned)),
        ("certificates", authorities.clone()),
        ("ca.crt", authorities),
    ];
    let present = |(key, value): (&str, Option<String>)| Some((key.to_owned(), value?.into()));
    entries.into_iter().filter_map(present).collect()
}

fn percent_encoded(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

/// Plans a write of the Secret for applications, if it is outdated. Returns whether nothing is left
/// to write.
pub(super) fn publish(
    cluster: &Cluster,
    sources: &AccessSources,
    binding: &Binding,
    step: &mut Step,
) -> bool {
    let name = SourceName::secret(cluster.app_secret());
    // If the ring has no password and no TLS, report a problem only as information. Such a ring
    // works without this Secret, and an unrelated Secret may have had the name for years.
    let is_open = !cluster.has_credentials();
    let weight = |usual| if is_open { Weight::Informs } else { usual };
    let planned = step.actions.len();
    match sources.get(&name) {
        Ok(Some(seen)) if !seen.is_ours(cluster) => {
            step.wait(name_taken(cluster, &name, seen, weight(Weight::AsksPerson)));
            is_open
        }
        Ok(seen) => {
            let content = Content::Entries {
                kind: cluster.store.kind.client_protocol().binding,
                entries: entries(cluster, binding),
            };
            let why = "applications need it to connect";
            write(cluster, step, (&name, seen), content, why);
            step.actions.len() == planned
        }
        Err(why) => {
            step.wait(Notice::new(
                weight(Weight::Waits),
                reason::ACCESS_UNKNOWN,
                why,
            ));
            false
        }
    }
}
