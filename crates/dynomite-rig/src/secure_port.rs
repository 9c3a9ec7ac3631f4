//! Calls the mutual-TLS port of a sidecar, as the operator would.

use std::fs;
use std::io::Read as _;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::LazyLock;

use dynomite_api::contract::{CN_NODE, CN_OPERATOR, PORT_SECURE};
use rcgen::SanType;
use serde_json::Value;

use crate::{Authority, Connection, Identity};

/// The CA for the certificates of the sidecars and the operator. All rings of a test share it, so
/// that one certificate of the operator reaches every sidecar.
static AUTHORITY: LazyLock<Authority> = LazyLock::new(|| Authority::new("ring"));
static OPERATOR: LazyLock<Identity> = LazyLock::new(|| AUTHORITY.issue(CN_OPERATOR));

/// Writes the TLS files of a sidecar, so that it trusts the client certificate of [`call`].
pub(crate) fn write_certificates(dir: &Path, host: IpAddr) {
    let own = AUTHORITY.issue_with(CN_NODE, |it| {
        it.subject_alt_names.push(SanType::IpAddress(host));
    });
    for (file, text) in [
        ("ca.crt", AUTHORITY.pem()),
        ("tls.crt", own.certificate),
        ("tls.key", own.key),
    ] {
        fs::write(dir.join(file), text).unwrap();
    }
}

/// Calls a sidecar as the operator, and returns the response body. `None` if the sidecar does not
/// answer.
pub(crate) fn call(host: IpAddr, method: &str, path: &str, body: &Value) -> Option<Vec<u8>> {
    let plain = Connection::to(SocketAddr::new(host, PORT_SECURE)).ok()?;
    let mut sidecar = plain.with_tls(&rustls::version::TLS13, &AUTHORITY, Some(&OPERATOR));
    let body = body.to_string();
    let head = format!("Host: node\r\nContent-Length: {}", body.len());
    sidecar
        .write(format!("{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{body}"))
        .ok()?;
    let head: Vec<_> =
        std::iter::from_fn(|| sidecar.line().ok().filter(|it| !it.is_empty())).collect();
    let length = head
        .iter()
        .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
    let mut answer = vec![0; length.unwrap_or(0)];
    sidecar.reader().read_exact(&mut answer).ok()?;
    let status = head.first()?;
    assert!(
        status.starts_with("HTTP/1.1 2"),
        "{path}: {status}: {}",
        answer.escape_ascii()
    );
    Some(answer)
}
