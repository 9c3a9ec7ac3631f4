//! Calls the sidecars of one cluster over mutual TLS.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{
    BucketAnswer, BucketRequest, CN_NODE, CallAnswer, Credentials, MAX_SMALL_OBJECT, NodeDesired,
    NodeReport, PATH_BUCKET, PATH_CALLS, PATH_CREDENTIALS, PATH_DESIRED, PATH_REPORT, PORT_SECURE,
};
use dynomite_protocol::certificate::common_name;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Secret;
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde::Serialize;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

use super::adaptive_timeouts::{AdaptiveTimeouts, MAX_EXTRA_TIMEOUT};
use crate::authority::{self, KEY_CA, KEY_CERTIFICATE, KEY_PRIVATE};
use crate::locks::lock;

/// The timeout for a node's report, including the time to connect.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node may take to accept a new configuration and save it to disk.
pub const ASSIGN_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for a request that a node makes to a backup bucket for the operator. It is long
/// because the node may have to read a whole file.
pub const BUCKET_TIMEOUT: Duration = Duration::from_mins(30);
/// How long after a renewal the previous certificates are still tried. The kubelet delivers a new
/// CA to the nodes within two minutes.
const OLD_CERTIFICATE_GRACE_PERIOD: Duration = Duration::from_mins(10);
/// The largest answer a node may give, in bytes. It fits a small bucket object that is encoded as
/// JSON.
const ANSWER_MAX: usize = 2 * MAX_SMALL_OBJECT + (1 << 20);

/// The crypto provider, shared by all rings.
static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(dynomite_tls::provider()));

/// Why a request to a node failed. The messages stay the same across retries.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("no answer within {}", seconds(.0))]
    Deadline(Duration),
    #[error("cannot connect: {0}")]
    Connect(std::io::ErrorKind),
    #[error("TLS handshake failed: {0}")]
    Handshake(String),
    #[error("the certificate at this address belongs to {0:?}, not to a node")]
    NotANode(String),
    #[error("the connection broke")]
    Broken,
    #[error("it answered {0}: {1}")]
    Status(StatusCode, String),
    #[error("its answer cannot be read: {0}")]
    Unreadable(String),
    #[error("another pod answers at this address")]
    OtherPod,
    /// The cluster's Secret holds no usable client certificate.
    #[error("the operator's certificate cannot be used: {0}")]
    Certificate(String),
}

fn seconds(duration: &Duration) -> String {
    format!("{} s", duration.as_secs())
}

/// A node's answer when the operator sends it a new configuration.
#[derive(Debug)]
pub enum Assigned {
    Accepted,
    /// The node rejected the configuration, usually because its current configuration is not the
    /// one that the operator expected.
    Conflict(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub pod_uid: String,
    pub address: IpAddr,
    /// The host name against which the node's certificate is checked.
    pub host: String,
}

/// The client for one cluster's nodes. It keeps connections open.
pub struct NodeClient {
    tls: TlsConnector,
    /// The connector from before the last renewal of certificates, and the time of that
    /// renewal.
    earlier: Option<(TlsConnector, Instant)>,
    port: u16,
    /// Open connections by pod UID, each with the address it leads to.
    open: Mutex<HashMap<String, (IpAddr, Sender)>>,
    timeouts: Mutex<AdaptiveTimeouts>,
}

type Sender = SendRequest<Full<Bytes>>;

impl NodeClient {
    /// A client with the operator's certificate from the cluster's CA Secret.
    pub fn new(ca: &Secret) -> Result<Self, NodeError> {
        Self::with_port(ca, PORT_SECURE)
    }

    /// Like [`Self::new`], for nodes on another port.
    pub fn with_port(ca: &Secret, port: u16) -> Result<Self, NodeError> {
        let unusable = |what: &str| NodeError::Certificate(format!("{what} is missing or damaged"));
        let pem = |key: &str| authority::value(ca, key).ok_or_else(|| unusable(key));
        let mut roots = RootCertStore::empty();
        let (trusted, _) = roots.add_parsable_certificates(authority::certificates(pem(KEY_CA)?));
        if trusted == 0 {
            return Err(unusable(KEY_CA));
        }
        let chain = authority::certificates(pem(KEY_CERTIFICATE)?);
        let key =
            PrivateKeyDer::from_pem_slice(pem(KEY_PRIVATE)?).map_err(|_| unusable(KEY_PRIVATE))?;
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_safe_default_protocol_versions()
            .map_err(|error| NodeError::Certificate(error.to_string()))?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .map_err(|error| NodeError::Certificate(error.to_string()))?;
        // Disable TLS session resumption, because each session ticket holds a certificate chain.
        // With many rings, that takes too much memory.
        config.resumption = Resumption::disabled();
        Ok(Self {
            tls: TlsConnector::from(Arc::new(config)),
            earlier: None,
            port,
            open: Mutex::new(HashMap::new()),
            timeouts: Mutex::default(),
        })
    }

    /// Falls back to the certificates of `earlier` for nodes that have not received the new CA yet.
    #[must_use]
    pub fn after(mut self, earlier: Option<&Self>) -> Self {
        self.earlier = earlier.map(|earlier| (earlier.tls.clone(), Instant::now()));
        self
    }

    /// Fetches the node's status report. It is an error if another pod answers at the node's
    /// address.
    ///
    /// The request keeps running after its timeout, to find out whether the node is only slow. A
    /// late report is dropped, because the operator may have acted since.
    pub async fn report(self: &Arc<Self>, target: &Target) -> Result<NodeReport, NodeError> {
        let (client, asked) = (Arc::clone(self), target.clone());
        let request = tokio::spawn(async move { client.read_report(&asked).await });
        let answer = async { request.await.unwrap_or(Err(NodeError::Broken)) };
        self.with_adaptive_timeout(target, REPORT_TIMEOUT, answer)
            .await
    }

    /// Like [`within`], but a node that is known to be slow gets a longer timeout.
    async fn with_adaptive_timeout<T>(
        &self,
        target: &Target,
        deadline: Duration,
        work: impl Future<Output = Result<T, NodeError>>,
    ) -> Result<T, NodeError> {
        let begun = Instant::now();
        let extra = lock(&self.timeouts).extra(&target.pod_uid, begun);
        match within(deadline + extra, work).await {
            Err(NodeError::Deadline(_)) => {
                lock(&self.timeouts).note_timeout(&target.pod_uid, begun);
                Err(NodeError::Deadline(deadline))
            }
            outcome => outcome,
        }
    }

    async fn read_report(&self, target: &Target) -> Result<NodeReport, NodeError> {
        let begun = Instant::now();
        let request = self.send(target, Method::GET, PATH_REPORT, Bytes::new());
        let (status, body) = within(REPORT_TIMEOUT + MAX_EXTRA_TIMEOUT, request).await?;
        lock(&self.timeouts).note_answer(&target.pod_uid, begun.elapsed(), Instant::now());
        if status != StatusCode::OK {
            return Err(NodeError::Status(status, first_line(&body)));
        }
        let report: NodeReport = serde_json::from_slice(&body).map_err(unreadable)?;
        if report.pod_uid != target.pod_uid {
            return Err(NodeError::OtherPod);
        }
        Ok(report)
    }

    pub async fn assign(
        &self,
        target: &Target,
        desired: &NodeDesired,
    ) -> Result<Assigned, NodeError> {
        let request = self.send(target, Method::PUT, PATH_DESIRED, json(desired)?);
        let (status, body) = self
            .with_adaptive_timeout(target, ASSIGN_TIMEOUT, request)
            .await?;
        match status {
            StatusCode::CONFLICT => Ok(Assigned::Conflict(words(&body))),
            status if status.is_success() => Ok(Assigned::Accepted),
            status => Err(NodeError::Status(status, first_line(&body))),
        }
    }

    pub async fn hand_credentials(
        &self,
        target: &Target,
        credentials: &Credentials,
    ) -> Result<(), NodeError> {
        let request = self.send(target, Method::PUT, PATH_CREDENTIALS, json(credentials)?);
        match self
            .with_adaptive_timeout(target, ASSIGN_TIMEOUT, request)
            .await?
        {
            (status, _) if status.is_success() => Ok(()),
            // Leave the response body out of the error, because it may echo the credentials.
            (status, _) => Err(NodeError::Status(status, "the credentials".to_owned())),
        }
    }

    pub async fn answer_call(&self, target: &Target, answer: &CallAnswer) -> Result<(), NodeError> {
        let request = self.send(target, Method::PUT, PATH_CALLS, json(answer)?);
        match self
            .with_adaptive_timeout(target, ASSIGN_TIMEOUT, request)
            .await?
        {
            (status, _) if status.is_success() => Ok(()),
            (status, body) => Err(NodeError::Status(status, words(&body))),
        }
    }

    /// Has the node send a request to a backup bucket, and returns the answer.
    pub async fn ask_bucket(
        &self,
        target: &Target,
        request: &BucketRequest,
    ) -> Result<BucketAnswer, NodeError> {
        let request = self.send(target, Method::POST, PATH_BUCKET, json(request)?);
        let (status, body) = within(BUCKET_TIMEOUT, request).await?;
        if !status.is_success() {
            return Err(NodeError::Status(status, words(&body)));
        }
        serde_json::from_slice(&body).map_err(unreadable)
    }

    /// Closes all connections. An open connection takes more memory than everything else that the
    /// operator keeps for a node.
    pub fn rest(&self) {
        self.keep_only(&HashSet::new());
    }

    /// Closes the connections to pods that are not among `pods`.
    pub fn keep_only(&self, pods: &HashSet<&str>) {
        lock(&self.open).retain(|uid, _| pods.contains(uid.as_str()));
    }

    async fn send(
        &self,
        target: &Target,
        method: Method,
        path: &'static str,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), NodeError> {
        if let Some(mut sender) = self.take(target) {
            // The node may close an idle connection at any time. That is no failure, so
            // retry on a new connection.
            if sender.ready().await.is_ok()
                && let Ok(answer) =
                    exchange(&mut sender, request(target, &method, path, &body)?).await
            {
                self.put(target, sender);
                return Ok(answer);
            }
        }
        let request = || request(target, &method, path, &body);
        let answer = self.begin(&self.tls, target, request()?).await;
        let earlier = self.earlier.as_ref();
        let earlier = earlier.filter(|(_, since)| since.elapsed() < OLD_CERTIFICATE_GRACE_PERIOD);
        match (&answer, earlier) {
            // Retry with the previous certificates, because the node may not have received the new
            // CA yet.
            (Err(NodeError::Handshake(_) | NodeError::Broken), Some((tls, _))) => {
                self.begin(tls, target, request()?).await
            }
            _ => answer,
        }
    }

    /// Sends a request over a new connection.
    async fn begin(
        &self,
        tls: &TlsConnector,
        target: &Target,
        request: Request<Full<Bytes>>,
    ) -> Result<(StatusCode, Bytes), NodeError> {
        let mut sender = self.dial(tls, target).await?;
        let answer = exchange(&mut sender, request).await?;
        self.put(target, sender);
        Ok(answer)
    }

    fn take(&self, target: &Target) -> Option<Sender> {
        let (address, sender) = lock(&self.open).remove(&target.pod_uid)?;
        (address == target.address).then_some(sender)
    }

    fn put(&self, target: &Target, sender: Sender) {
        lock(&self.open).insert(target.pod_uid.clone(), (target.address, sender));
    }

    async fn dial(&self, tls: &TlsConnector, target: &Target) -> Result<Sender, NodeError> {
        let tcp = TcpStream::connect((target.address, self.port))
            .await
            .map_err(|error| NodeError::Connect(error.kind()))?;
        tcp.set_nodelay(true)
            .map_err(|error| NodeError::Connect(error.kind()))?;
        let name = ServerName::try_from(target.host.clone())
            .map_err(|error| NodeError::Handshake(error.to_string()))?;
        let stream = tls
            .connect(name, tcp)
            .await
            .map_err(|error| NodeError::Handshake(error.to_string()))?;
        let peer = stream.get_ref().1.peer_certificates();
        let name = peer
            .and_then(|chain| common_name(chain.first()?))
            .unwrap_or_default();
        if name != CN_NODE {
            return Err(NodeError::NotANode(name));
        }
        let (sender, connection) = handshake(TokioIo::new(stream))
            .await
            .map_err(|_| NodeError::Broken)?;
        // The task exits when its sender is dropped or the node closes the connection.
        tokio::spawn(connection);
        Ok(sender)
    }
}

fn json(body: &impl Serialize) -> Result<Bytes, NodeError> {
    Ok(serde_json::to_vec(body).map_err(unreadable)?.into())
}

fn unreadable(error: impl std::fmt::Display) -> NodeError {
    NodeError::Unreadable(error.to_string())
}

async fn within<T>(
    deadline: Duration,
    work: impl Future<Output = Result<T, NodeError>>,
) -> Result<T, NodeError> {
    tokio::time::timeout(deadline, work)
        .await
        .unwrap_or(Err(NodeError::Deadline(deadline)))
}

fn request(
    target: &Target,
    method: &Method,
    path: &str,
    body: &Bytes,
) -> Result<Request<Full<Bytes>>, NodeError> {
    Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, &target.host)
        .header(header::CONTENT_TYPE, "application/json")
        .body(Full::new(body.clone()))
        .map_err(unreadable)
}

async fn exchange(
    sender: &mut Sender,
    request: Request<Full<Bytes>>,
) -> Result<(StatusCode, Bytes), NodeError> {
    let answer = sender
        .send_request(request)
        .await
        .map_err(|_| NodeError::Broken)?;
    let status = answer.status();
    let body = Limited::new(answer.into_body(), ANSWER_MAX)
        .collect()
        .await
        .map_err(unreadable)?;
    Ok((status, body.to_bytes()))
}

/// The node's error message in the body of a refusal, else the body's first line.
fn words(body: &[u8]) -> String {
    let answer: Option<serde_json::Value> = serde_json::from_slice(body).ok();
    let error = answer.as_ref().and_then(|answer| answer["error"].as_str());
    error.map_or_else(|| first_line(body), str::to_owned)
}

fn first_line(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let line = text.lines().next().unwrap_or_default();
    line.chars().take(200).collect()
}
