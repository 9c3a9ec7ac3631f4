//! Simulates the sidecars of all pods with one listener. Each pod has its own loopback address,
//! which identifies the pod that a request is for.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result};
use dynomite_api::contract::{DesiredMark, NodeDesired, PATH_DESIRED, PORT_SECURE};
use jiff::Timestamp;
use rustls::ServerConfig;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// The state of a simulated pod.
#[derive(Debug, Default)]
struct Node {
    name: String,
    pod_uid: String,
    desired: Option<NodeDesired>,
}

#[derive(Debug, Default)]
struct Shared {
    nodes: HashMap<IpAddr, Node>,
    /// The TLS certificate of each ring's nodes, by the ring's name.
    certificates: HashMap<String, Arc<CertifiedKey>>,
}

/// The simulated sidecars of all pods.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nodes(Arc<Mutex<Shared>>);

impl Nodes {
    /// Starts the listener, which answers for every pod that [`Self::add`] registers.
    pub(crate) async fn listen() -> Result<Self> {
        let nodes = Self::default();
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT_SECURE)).await?;
        let provider = Arc::new(dynomite_tls::provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(nodes.clone()));
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let all = nodes.clone();
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let (acceptor, nodes) = (acceptor.clone(), all.clone());
                // Ignore errors: the operator may close a connection at any time.
                tokio::spawn(async move { drop(nodes.serve(tcp, acceptor).await) });
            }
        });
        Ok(nodes)
    }

    /// Simulates the sidecar of a pod at this address.
    pub(crate) fn add(&self, address: IpAddr, name: &str, pod_uid: &str) {
        let node = Node {
            name: name.to_owned(),
            pod_uid: pod_uid.to_owned(),
            desired: None,
        };
        self.lock().nodes.insert(address, node);
    }

    /// Sets the TLS certificate that the nodes of a ring present.
    pub(crate) fn certify(&self, ring: &str, certificate: &[u8], key: &[u8]) -> Result<()> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate).collect();
        let key = any_supported_type(&PrivateKeyDer::from_pem_slice(key)?)?;
        let certified = Arc::new(CertifiedKey::new(chain?, key));
        self.lock().certificates.insert(ring.to_owned(), certified);
        Ok(())
    }

    /// Whether a ring's certificate is known.
    pub(crate) fn is_certified(&self, ring: &str) -> bool {
        self.lock().certificates.contains_key(ring)
    }

    /// Whether the node at this address was told to serve.
    pub(crate) fn serves(&self, address: IpAddr) -> bool {
        let shared = self.lock();
        let node = shared.nodes.get(&address);
        node.and_then(|node| node.desired.as_ref())
            .is_some_and(|desired| desired.serve)
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn serve(&self, tcp: TcpStream, acceptor: TlsAcceptor) -> Result<()> {
        tcp.set_nodelay(true)?;
        let address = tcp.local_addr()?.ip();
        let mut stream = BufReader::new(acceptor.accept(tcp).await?);
        loop {
            let (mut first, mut length) = (String::new(), 0);
            if stream.read_line(&mut first).await? == 0 {
                return Ok(());
            }
            loop {
                let mut line = String::new();
                stream.read_line(&mut line).await?;
                if let Some(text) = line.to_ascii_lowercase().strip_prefix("content-length:") {
                    length = text.trim().parse()?;
                }
                if line.trim().is_empty() {
                    break;
                }
            }
            let mut body = vec![0; length];
            stream.read_exact(&mut body).await?;
            let answer = self.answer(address, &first, &body)?;
            let head = format!(
                "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
                answer.len()
            );
            stream.write_all(head.as_bytes()).await?;
            stream.write_all(answer.as_bytes()).await?;
            stream.flush().await?;
        }
    }

    fn answer(&self, address: IpAddr, request: &str, body: &[u8]) -> Result<String> {
        let mut shared = self.lock();
        let node = shared
            .nodes
            .get_mut(&address)
            .context("no pod has this address")?;
        if request.starts_with("PUT") {
            if request.contains(PATH_DESIRED) {
                node.desired = Some(serde_json::from_slice(body)?);
            }
            return Ok("{}".to_owned());
        }
        Ok(report(node).to_string())
    }
}

impl ResolvesServerCert for Nodes {
    /// Finds the ring's certificate by the server name (SNI), which is
    /// `POD.RING-nodes.NAMESPACE.svc...`.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let ring = hello
            .server_name()?
            .split('.')
            .nth(1)?
            .strip_suffix("-nodes")?;
        self.lock().certificates.get(ring).cloned()
    }
}

/// The report of a healthy node.
fn report(node: &Node) -> serde_json::Value {
    let now = Timestamp::now();
    let serves = node.desired.as_ref().is_some_and(|desired| desired.serve);
    let racks = node.desired.as_ref().map(|desired| &desired.quorum_racks);
    json!({
        "node": node.name, "podUid": node.pod_uid, "version": "1", "at": now,
        "desired": node.desired.as_ref().map(DesiredMark::of),
        "phase": if serves { "Serving" } else { "Held" },
        "since": "2026-01-01T00:00:00Z", "ready": serves,
        "proof": {"kind": "Bootstrap", "since": "2026-01-01T00:00:00Z", "before": false},
        "awaiting": (!serves).then_some("Serve"),
        "engine": {"state": "NORMAL", "incarnation": node.pod_uid, "uptimeSeconds": 3600, "received": {},
            "quorumRacks": racks, "access": {}},
        "storeProcess": {"running": true, "starts": 1},
        "engineProcess": {"running": true, "starts": 1},
    })
}
