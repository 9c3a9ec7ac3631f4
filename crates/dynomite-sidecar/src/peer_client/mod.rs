//! Sends requests to other nodes' sidecars, over mutual TLS.

mod remote;
pub(crate) mod route;

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynomite_api::contract::{
    COMPARE_VALUE_MAX, Donor, NodeDesired, NodeReport, PATH_COMPARE, PATH_CUT, PATH_RECEIVED,
    PATH_REPLICATION, PATH_REPORT, PATH_RING, Peer, Received, RemoteReplica, RingView,
    UPGRADE_REPLICATION,
};
use dynomite_lifecycle::CutObservation;
use http_body_util::{BodyExt, Empty, Full, Limited};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::SendRequest;
use hyper::header::{CONNECTION, HOST, HeaderValue, UPGRADE};
use hyper::http::request;
use hyper::upgrade::Upgraded;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use rustls::pki_types::{InvalidDnsNameError, ServerName};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::certificates::Certificates;
use crate::driver_channels::ReplicationAsk;
use crate::http::BoxError;

/// The header with the name of the node that requests a copy of the data.
pub(crate) const HEADER_NODE: &str = "dynomite-node";
pub(crate) const HEADER_TOKEN: &str = "dynomite-token";
pub(crate) const HEADER_CLUSTER: &str = "dynomite-cluster-uid";
/// The header with the donor's node name. In a request it is the donor that the caller wants, and
/// in a response the node that has answered.
pub(crate) const HEADER_DONOR: &str = "dynomite-donor";

/// Timeout for opening a replication stream, from the first packet to the donor's answer.
const OPEN_TIMEOUT: Duration = Duration::from_secs(15);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for asking the donor for a cutover point, the offset at which this node stops copying.
/// It is short, because this node holds back live writes meanwhile.
const CUT_TIMEOUT: Duration = Duration::from_secs(2);

/// Timeout for reading the cutover point of a donor in another datacenter. It can be longer,
/// because no client waits for this node meanwhile.
const REMOTE_CUT_TIMEOUT: Duration = Duration::from_secs(6);

/// Timeout for reading another node's status report. It is shorter than the time that a peer waits
/// for its copy to begin, and long enough to try a second address.
const REPORT_TIMEOUT: Duration = Duration::from_secs(8);

/// Timeout for one request to another replica during a key-by-key comparison.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(30);

/// Size limit in bytes for a JSON response, such as a cutover point or a list of nodes. It is
/// enough for the entries of a few thousand nodes.
const CUT_LIMIT: usize = 4 * 1024 * 1024;

/// Size limit in bytes for the body of an error response.
const REFUSAL_LIMIT: usize = 64 * 1024;

/// A byte stream to a donor's store.
pub(crate) type ReplicationStream = TokioIo<Upgraded>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    #[error("this node has no certificate yet")]
    NoCertificate,
    #[error(transparent)]
    HostName(#[from] InvalidDnsNameError),
    #[error("{host} is not found: {source}")]
    Lookup { host: String, source: io::Error },
    #[error("{host} has no address")]
    NoAddress { host: String },
    #[error("{address} does not answer: {source}")]
    Connect {
        address: SocketAddr,
        source: io::Error,
    },
    #[error(transparent)]
    Tls(io::Error),
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    #[error(transparent)]
    Http(#[from] hyper::Error),
    #[error(transparent)]
    Body(#[from] BoxError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("{node} did not answer in time")]
    Timeout { node: String },
    #[error("{node} identifies itself as {named:?}")]
    WrongNode {
        node: String,
        named: Option<HeaderValue>,
    },
    /// The peer has rejected the request with this message.
    #[error("{0}")]
    Refused(String),
    #[error("the donor answered {0}")]
    Status(StatusCode),
    #[error(transparent)]
    Link(#[from] remote::LinkError),
}

/// Reaches other nodes' sidecars with this node's certificate.
#[derive(Clone, Debug)]
pub struct PeerClient {
    credentials: Certificates,
    /// The node's configuration from the operator. Its links give the addresses and CAs of other
    /// datacenters.
    desired: Option<Arc<NodeDesired>>,
}

#[derive(Deserialize)]
struct RefusalBody {
    error: String,
}

impl PeerClient {
    /// A client that uses the current credentials for each new connection.
    pub fn new(credentials: Certificates) -> Self {
        Self {
            credentials,
            desired: None,
        }
    }

    /// Opens a replication stream to the store of `donor`. `ask` is this node's identity.
    ///
    /// The certificate must be valid for the donor's host name, whichever address is dialled, and
    /// the donor must identify itself as `donor.name`.
    pub(crate) async fn replicate(
        &self,
        donor: &Donor,
        ask: &ReplicationAsk,
    ) -> Result<ReplicationStream, PeerError> {
        within(OPEN_TIMEOUT, &donor.name, self.open(donor, ask)).await
    }

    /// Asks the donor for a cutover point, at which this node can switch from copying to live
    /// writes. The point is the replication offset of the donor's store, and the writes that this
    /// offset includes. `ask` is this node's identity.
    pub(crate) async fn cut(
        &self,
        donor: &Donor,
        ask: &ReplicationAsk,
    ) -> Result<CutObservation, PeerError> {
        let asked = async {
            let request = donor_request(PATH_CUT, donor, ask).body(Empty::new());
            let mut sender = self.reach(&Endpoint::of(donor)).await?;
            let response = sender.send_request(request?).await?;
            match response.status() {
                StatusCode::OK => {
                    let cut = json(response, CUT_LIMIT).await?;
                    Ok(CutObservation::Cut(Box::new(cut)))
                }
                StatusCode::NOT_IMPLEMENTED => {
                    let why = refusal(response).await.to_string();
                    Ok(CutObservation::Unnumbered { why })
                }
                _ => Err(refusal(response).await),
            }
        };
        let limit = if donor.remote.is_some() {
            REMOTE_CUT_TIMEOUT
        } else {
            CUT_TIMEOUT
        };
        within(limit, &donor.name, asked).await
    }

    pub(crate) async fn report(&self, node: &Donor) -> Result<NodeReport, PeerError> {
        let endpoint = Endpoint::of(node);
        within(REPORT_TIMEOUT, &node.name, self.get(&endpoint, PATH_REPORT)).await
    }

    /// Reads the status report of a peer. `port` is the port of the peer's sidecar.
    pub(crate) async fn report_of(&self, peer: &Peer, port: u16) -> Result<NodeReport, PeerError> {
        self.get(&Endpoint::of_peer(peer, port), PATH_REPORT).await
    }

    /// Reads the sequence numbers of the writes that the engine of `node` has received; `None` if
    /// that engine does not number writes.
    pub(crate) async fn received(&self, node: &Donor) -> Result<Option<Received>, PeerError> {
        self.get(&Endpoint::of(node), PATH_RECEIVED).await
    }

    /// Reads the addresses of all nodes that a peer's engine knows. `port` is the port of the
    /// peer's sidecar.
    pub(crate) async fn ring(&self, peer: &Peer, port: u16) -> Result<RingView, PeerError> {
        self.get(&Endpoint::of_peer(peer, port), PATH_RING).await
    }

    async fn get<T: DeserializeOwned>(
        &self,
        endpoint: &Endpoint<'_>,
        path: &str,
    ) -> Result<T, PeerError> {
        let request = Request::get(path)
            .header(HOST, endpoint.host)
            .body(Empty::new())?;
        let mut sender = self.reach(endpoint).await?;
        let response = sender.send_request(request).await?;
        if response.status() == StatusCode::OK {
            return json(response, CUT_LIMIT).await;
        }
        Err(refusal(response).await)
    }

    async fn open(
        &self,
        donor: &Donor,
        ask: &ReplicationAsk,
    ) -> Result<ReplicationStream, PeerError> {
        let request = donor_request(PATH_REPLICATION, donor, ask)
            .header(CONNECTION, "upgrade")
            .header(UPGRADE, UPGRADE_REPLICATION)
            .body(Empty::new())?;
        let mut sender = self.reach(&Endpoint::of(donor)).await?;
        let mut response = sender.send_request(request).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(refusal(response).await);
        }
        let named = response.headers().get(HEADER_DONOR);
        // Check the donor's name only within this datacenter. For a donor in another datacenter,
        // `donor.name` is only a label, not the node's real name.
        if donor.remote.is_none()
            && named.is_none_or(|name| name.as_bytes() != donor.name.as_bytes())
        {
            return Err(PeerError::WrongNode {
                node: donor.name.clone(),
                named: named.cloned(),
            });
        }
        let upgraded = hyper::upgrade::on(&mut response).await?;
        Ok(TokioIo::new(upgraded))
    }

    /// Creates a connection to another replica, for comparing keys. `ask` is this node's identity.
    /// The connection opens with the first request.
    pub(crate) fn link(&self, to: Donor, ask: ReplicationAsk) -> CompareLink {
        CompareLink {
            client: self.clone(),
            to,
            ask,
            sender: None,
        }
    }

    async fn reach<B>(&self, endpoint: &Endpoint<'_>) -> Result<SendRequest<B>, PeerError>
    where
        B: Body<Data = Bytes, Error = Infallible> + Send + 'static,
    {
        if let Some(replica) = endpoint.remote {
            return speak_http(self.reach_remote(replica).await?).await;
        }
        let configs = self.credentials.configs().ok_or(PeerError::NoCertificate)?;
        let name = ServerName::try_from(endpoint.host.to_owned())?;
        let stream = connect(endpoint).await?;
        // Disable Nagle's algorithm, because replication acknowledgements are small and the donor
        // waits for them.
        let _ = stream.set_nodelay(true);
        let stream = TlsConnector::from(configs.client)
            .connect(name, stream)
            .await
            .map_err(PeerError::Tls)?;
        speak_http(stream).await
    }
}

async fn speak_http<B>(stream: TlsStream<TcpStream>) -> Result<SendRequest<B>, PeerError>
where
    B: Body<Data = Bytes, Error = Infallible> + Send + 'static,
{
    let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

/// A connection to another replica that is reused between requests.
#[derive(Debug)]
pub(crate) struct CompareLink {
    client: PeerClient,
    to: Donor,
    ask: ReplicationAsk,
    sender: Option<SendRequest<Full<Bytes>>>,
}

impl CompareLink {
    /// Sends one request. `work` is the extra time that the replica needs for it, and is added to
    /// the usual timeout.
    pub(crate) async fn ask(
        &mut self,
        question: Bytes,
        work: Duration,
    ) -> Result<Bytes, PeerError> {
        let asked = within(COMPARE_TIMEOUT + work, "it", self.answer(question)).await;
        if asked.is_err() {
            // Drop the connection, so that a late response is not taken for the response to the
            // next request.
            self.sender = None;
        }
        asked
    }

    async fn answer(&mut self, question: Bytes) -> Result<Bytes, PeerError> {
        let sender = match self.sender.take().filter(|sender| !sender.is_closed()) {
            Some(sender) => sender,
            None => self.client.reach(&Endpoint::of(&self.to)).await?,
        };
        let sender = self.sender.insert(sender);
        sender.ready().await?;
        let request = donor_request(PATH_COMPARE, &self.to, &self.ask).method(Method::POST);
        let request = request.body(Full::new(question))?;
        let response = sender.send_request(request).await?;
        if response.status() != StatusCode::OK {
            return Err(refusal(response).await);
        }
        let body = Limited::new(response.into_body(), COMPARE_VALUE_MAX);
        let body = body.collect().await?;
        Ok(body.to_bytes())
    }
}

struct Endpoint<'a> {
    host: &'a str,
    address: Option<&'a str>,
    port: u16,
    remote: Option<&'a RemoteReplica>,
}

impl<'a> Endpoint<'a> {
    fn of(donor: &'a Donor) -> Self {
        Self {
            host: &donor.host,
            address: donor.address.as_deref(),
            port: donor.port,
            remote: donor.remote.as_ref(),
        }
    }

    fn of_peer(peer: &'a Peer, port: u16) -> Self {
        Self {
            host: &peer.host,
            address: peer.address.as_deref(),
            port,
            remote: None,
        }
    }
}

/// A connection without TLS to the sidecar of a peer.
pub(crate) async fn connect_to_peer(peer: &Peer, port: u16) -> Result<TcpStream, PeerError> {
    connect(&Endpoint::of_peer(peer, port)).await
}

async fn within<T>(
    limit: Duration,
    node: &str,
    request: impl Future<Output = Result<T, PeerError>>,
) -> Result<T, PeerError> {
    let answer = tokio::time::timeout(limit, request).await;
    answer.map_err(|_| PeerError::Timeout {
        node: node.to_owned(),
    })?
}

/// Connects to the address that the operator last saw, or else to the host name. The DNS lookup
/// finds a node whose address has changed while the operator is down.
async fn connect(to: &Endpoint<'_>) -> Result<TcpStream, PeerError> {
    let known = to.address.map(str::parse::<IpAddr>);
    if let Some(Ok(address)) = known
        && let Ok(stream) = dial(SocketAddr::new(address, to.port)).await
    {
        return Ok(stream);
    }
    let host = to.host.to_owned();
    let addresses = match tokio::net::lookup_host((to.host, to.port)).await {
        Ok(addresses) => addresses,
        Err(source) => return Err(PeerError::Lookup { host, source }),
    };
    let mut last = PeerError::NoAddress { host };
    for address in addresses {
        match dial(address).await {
            Ok(stream) => return Ok(stream),
            Err(source) => last = PeerError::Connect { address, source },
        }
    }
    Err(last)
}

async fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await?
}

fn donor_request(path: &str, donor: &Donor, ask: &ReplicationAsk) -> request::Builder {
    Request::get(path)
        .header(HOST, &donor.host)
        .header(HEADER_DONOR, &donor.name)
        .header(HEADER_NODE, &ask.node)
        .header(HEADER_TOKEN, ask.token.to_string())
        .header(HEADER_CLUSTER, &ask.cluster_uid)
}

async fn json<T: DeserializeOwned>(
    response: Response<Incoming>,
    limit: usize,
) -> Result<T, PeerError> {
    let body = Limited::new(response.into_body(), limit).collect().await;
    let body = body?.to_bytes();
    Ok(serde_json::from_slice(&body)?)
}

async fn refusal(response: Response<Incoming>) -> PeerError {
    let status = response.status();
    match json::<RefusalBody>(response, REFUSAL_LIMIT).await {
        Ok(refusal) => PeerError::Refused(refusal.error),
        Err(_) => PeerError::Status(status),
    }
}
