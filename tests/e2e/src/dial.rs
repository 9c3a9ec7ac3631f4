//! Opens connections with or without TLS, for test programs that run in the cluster's network.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde::{Deserialize, Serialize};

/// The address and the TLS settings for a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dial {
    /// `host:port`.
    pub address: String,
    /// The name that the server's certificate must have, and the CA certificates to trust, in PEM.
    /// `None` for a connection without TLS.
    pub tls: Option<(String, String)>,
    /// The client certificate and its private key, in PEM.
    pub identity: Option<(String, String)>,
}

/// A connection with or without TLS.
pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

impl Dial {
    /// Takes the address and the TLS settings from the entries of a ring's Secret for applications.
    pub fn by_secret(secret: &BTreeMap<String, String>) -> Self {
        let host = &secret["host"];
        Self {
            address: format!("{host}:{}", secret["port"]),
            tls: secret.get("ca.crt").map(|ca| (host.clone(), ca.clone())),
            identity: None,
        }
    }

    /// Connects, with this timeout for connecting and for each read.
    pub fn connect(&self, timeout: Duration) -> Result<Box<dyn Stream>> {
        let address = self.address.to_socket_addrs()?.next();
        let socket = TcpStream::connect_timeout(&address.context("no address")?, timeout)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_nodelay(true)?;
        let Some((name, authorities)) = &self.tls else {
            return Ok(Box::new(socket));
        };
        let chain = |pem: &str| {
            CertificateDer::pem_slice_iter(pem.as_bytes())
                .flatten()
                .collect::<Vec<_>>()
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(chain(authorities));
        let config = ClientConfig::builder_with_provider(Arc::new(dynomite_tls::provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let config = match &self.identity {
            Some((certificate, key)) => config.with_client_auth_cert(
                chain(certificate),
                PrivateKeyDer::from_pem_slice(key.as_bytes())?,
            )?,
            None => config.with_no_client_auth(),
        };
        let tls = ClientConnection::new(Arc::new(config), ServerName::try_from(name.clone())?)?;
        Ok(Box::new(StreamOwned::new(tls, socket)))
    }
}
