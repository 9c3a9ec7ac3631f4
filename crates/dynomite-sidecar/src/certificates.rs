//! Loads the node's TLS certificate and its cluster's CA, and reloads them whenever the files
//! change.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::Context;
use dynomite_api::contract::{DatacenterLink, Hidden};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use sha2::{Digest, Sha256};

/// How often the files are checked. A new CA must take effect within 10 s.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// Size limit for each file, in bytes.
const FILE_LIMIT: u64 = 256 * 1024;

/// The TLS configurations for the server side and the client side.
#[derive(Clone, Debug)]
pub(crate) struct Configs {
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
    key: Arc<SingleCertAndKey>,
    identity: Arc<PemFiles>,
}

impl Configs {
    /// A server configuration that trusts only the CAs of a linked datacenter.
    pub(crate) fn server_for(&self, link: &DatacenterLink) -> anyhow::Result<Arc<ServerConfig>> {
        server(self.key.clone(), roots(link.authorities.as_bytes())?).map(Arc::new)
    }

    /// A client configuration that trusts only the CAs of a linked datacenter.
    pub(crate) fn client_for(&self, link: &DatacenterLink) -> anyhow::Result<ClientConfig> {
        client(self.key.clone(), roots(link.authorities.as_bytes())?)
    }
}

/// The contents of the PEM files. The engine presents the same certificate to its peers.
#[derive(Debug)]
pub(crate) struct PemFiles {
    pub(crate) certificate: String,
    pub(crate) key: Hidden,
    pub(crate) authorities: String,
}

/// The node's current TLS credentials. All clones share the same credentials.
#[derive(Clone, Debug, Default)]
pub struct Certificates {
    current: Arc<RwLock<Option<Configs>>>,
    /// Whether the warning about unreadable files was logged already. A standalone node may have no
    /// certificates at all.
    has_warned: Arc<AtomicBool>,
}

impl Certificates {
    /// Loads `tls.crt`, `tls.key` and `ca.crt` from a directory, and reloads them in the
    /// background. If files are missing or invalid, the earlier credentials stay in use.
    pub fn watch(dir: PathBuf) -> Self {
        Self::watch_every(dir, RELOAD_INTERVAL)
    }

    /// Like [`watch`](Self::watch), with another interval.
    pub(crate) fn watch_every(dir: PathBuf, every: Duration) -> Self {
        let credentials = Self::default();
        let mut seen = credentials.refresh(&dir, None);
        let watched = credentials.clone();
        tokio::spawn(async move {
            loop {
                crate::rhythm::wait(every).await;
                if Arc::strong_count(&watched.current) == 1 {
                    return;
                }
                seen = watched.refresh(&dir, seen);
            }
        });
        credentials
    }

    /// The current TLS configurations; `None` until the certificate files exist.
    pub(crate) fn configs(&self) -> Option<Configs> {
        self.current
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// The current contents of the PEM files; `None` until the files exist.
    pub(crate) fn identity(&self) -> Option<Arc<PemFiles>> {
        self.configs().map(|configs| configs.identity)
    }

    /// Loads the files if their digest differs from `seen`, and returns the current digest.
    pub(crate) fn refresh(&self, dir: &Path, seen: Option<[u8; 32]>) -> Option<[u8; 32]> {
        let files = match Files::read(dir) {
            Ok(files) => files,
            Err(error) => {
                if !self.has_warned.swap(true, Ordering::Relaxed) {
                    tracing::warn!(dir = %dir.display(), %error, "cannot read the certificates");
                }
                return seen;
            }
        };
        self.has_warned.store(false, Ordering::Relaxed);
        let digest = files.digest();
        if seen == Some(digest) {
            return seen;
        }
        match files.configs() {
            Ok(configs) => {
                let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
                *current = Some(configs);
                tracing::info!(dir = %dir.display(), "loaded the certificates");
            }
            Err(error) => {
                let error = format!("{error:#}");
                tracing::error!(dir = %dir.display(), error, "the certificates are invalid");
            }
        }
        Some(digest)
    }
}

struct Files {
    certificate: Vec<u8>,
    key: Vec<u8>,
    authority: Vec<u8>,
}

impl Files {
    fn read(dir: &Path) -> io::Result<Self> {
        Ok(Self {
            certificate: read_limited(&dir.join("tls.crt"))?,
            key: read_limited(&dir.join("tls.key"))?,
            authority: read_limited(&dir.join("ca.crt"))?,
        })
    }

    fn digest(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        for file in [&self.certificate, &self.key, &self.authority] {
            hash.update((file.len() as u64).to_be_bytes());
            hash.update(file);
        }
        hash.finalize().into()
    }

    fn configs(&self) -> anyhow::Result<Configs> {
        let chain = certificates(&self.certificate).context("tls.crt")?;
        let key = PrivateKeyDer::from_pem_slice(&self.key).context("tls.key")?;
        let key = CertifiedKey::from_der(chain, key, &dynomite_tls::provider())
            .context("tls.crt and tls.key")?;
        let key = Arc::new(SingleCertAndKey::from(key));
        let roots = roots(&self.authority)?;
        Ok(Configs {
            server: Arc::new(server(key.clone(), roots.clone())?),
            client: Arc::new(client(key.clone(), roots)?),
            key,
            identity: Arc::new(PemFiles {
                certificate: String::from_utf8_lossy(&self.certificate).into(),
                key: String::from_utf8_lossy(&self.key).into(),
                authorities: String::from_utf8_lossy(&self.authority).into(),
            }),
        })
    }
}

fn read_limited(path: &Path) -> io::Result<Vec<u8>> {
    let named =
        |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    if fs::metadata(path).map_err(named)?.len() > FILE_LIMIT {
        return Err(named(io::ErrorKind::FileTooLarge.into()));
    }
    fs::read(path).map_err(named)
}

fn certificates(pem: &[u8]) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let found: Vec<_> = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>()?;
    anyhow::ensure!(!found.is_empty(), "no certificate in it");
    Ok(found)
}

fn roots(pem: &[u8]) -> anyhow::Result<Arc<RootCertStore>> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem).context("ca.crt")? {
        roots.add(certificate).context("ca.crt")?;
    }
    Ok(Arc::new(roots))
}

fn server(key: Arc<SingleCertAndKey>, roots: Arc<RootCertStore>) -> anyhow::Result<ServerConfig> {
    let provider = Arc::new(dynomite_tls::provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone()).build()?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(key);
    // Disable session resumption, because a resumed session could outlive the client's certificate.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client(key: Arc<SingleCertAndKey>, roots: Arc<RootCertStore>) -> anyhow::Result<ClientConfig> {
    let mut config = ClientConfig::builder_with_provider(Arc::new(dynomite_tls::provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_client_cert_resolver(key);
    config.resumption = rustls::client::Resumption::disabled();
    Ok(config)
}
