//! Serves the sidecar's mutual-TLS port, and handles the requests from the operator and from
//! administrators.

mod limits;
mod peer_requests;
mod remote_requests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{DatacenterLink, NodeReport};
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use serde::Serialize;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio_rustls::server::TlsStream;

use self::limits::{
    ANSWER_LIMIT, BUCKET_LIMIT, CREDENTIALS_LIMIT, DESIRED_LIMIT, DRIVER_TIMEOUT, HANDSHAKE_TIMEOUT,
};
use super::caller::CallerRole;
use super::calls::Calls;
use super::copies::{CONFIRM_INTERVAL, COPIES, OpenStreams, STREAMS_PER_COPY};
use super::routes::{SecureRoute, log_call};
use super::{Addresses, Backends};
use crate::certificates::Certificates;
use crate::connection_limits::{CHANNELS, LimitedListener, SECURE, SECURE_EACH};
use crate::driver_channels::{Input, SidecarView};
use crate::gateway::{Dialer, Entrance};
use crate::http::{self, Answer, Handled, failure, refusal, wrong_method};
use crate::peer_client::PeerClient;
use crate::tunnel::Traffic;

/// The server of the sidecar's mutual-TLS port. All clones serve the same node.
#[derive(Clone, Debug)]
pub(super) struct SecureServer {
    credentials: Certificates,
    inputs: mpsc::Sender<Input>,
    pub(super) view: watch::Receiver<SidecarView>,
    pub(super) traffic: Arc<Traffic>,
    streams: Arc<Semaphore>,
    channels: Arc<Semaphore>,
    entrance: Entrance,
    dialer: Dialer,
    pub(super) addresses: Addresses,
    backends: Backends,
    pub(super) calls: Calls,
    pub(super) client: PeerClient,
    open_streams: OpenStreams,
    /// How often a peer that copies this node must confirm that it is still copying. It is
    /// [`CONFIRM_INTERVAL`], except in tests.
    pub(super) confirm_interval: Duration,
}

/// The body of a 409 response: the reason for the refusal, and the node's status report.
#[derive(Serialize)]
struct Conflict<'a> {
    error: String,
    remedy: &'a str,
    #[serde(flatten)]
    report: &'a NodeReport,
}

impl SecureServer {
    /// Creates the server. It reaches the sidecar's main loop through `inputs`, and counts the
    /// bytes that peers copy in `traffic`.
    pub(super) fn new(
        credentials: Certificates,
        inputs: mpsc::Sender<Input>,
        view: watch::Receiver<SidecarView>,
        traffic: Arc<Traffic>,
        addresses: Addresses,
        backends: Backends,
    ) -> Self {
        Self {
            client: PeerClient::new(credentials.clone()),
            open_streams: OpenStreams::default(),
            confirm_interval: CONFIRM_INTERVAL,
            credentials,
            inputs,
            view,
            traffic,
            streams: Arc::new(Semaphore::new(COPIES * STREAMS_PER_COPY as usize)),
            channels: Arc::new(Semaphore::new(CHANNELS)),
            entrance: Entrance::new(addresses.peers_port),
            dialer: Dialer::new(addresses.feed),
            addresses,
            backends,
            calls: Calls::default(),
        }
    }

    /// Serves the port, and keeps replication connections to the linked datacenters open, until the
    /// task is cancelled.
    pub(crate) async fn run(self, listener: TcpListener) {
        let listener = LimitedListener::new(listener, SECURE, SECURE_EACH);
        let serve = |stream, from| self.clone().connection(stream, from);
        let dial = self
            .dialer
            .clone()
            .attend(self.client.clone(), self.view.clone());
        tokio::join!(listener.run(serve), dial);
    }

    async fn connection(self, stream: TcpStream, from: SocketAddr) {
        let Some(configs) = self.credentials.configs() else {
            tracing::warn!(%from, "closed a connection, because no certificates are loaded yet");
            return;
        };
        let desired = self.view.borrow().desired.clone();
        let accepting = self.entrance.admit(stream, configs, desired.as_deref());
        let (stream, link) = match tokio::time::timeout(HANDSHAKE_TIMEOUT, accepting).await {
            Ok(Ok(Some(admitted))) => admitted,
            Ok(Ok(None)) => return,
            Ok(Err(error)) => {
                tracing::warn!(%from, %error, "a handshake was refused");
                return;
            }
            Err(_) => {
                tracing::warn!(%from, "a TLS handshake timed out");
                return;
            }
        };
        drop(desired);
        let identity = identity(&stream, link);
        let served = http::serve(stream, |request| {
            self.clone().request(request, identity.clone(), from)
        });
        tokio::select! {
            () = served => {}
            () = self.until_unlinked(identity.link()) => {}
        }
    }

    async fn request(
        self,
        request: Request<Incoming>,
        identity: CallerRole,
        from: SocketAddr,
    ) -> Answer {
        let (method, path) = (request.method().clone(), request.uri().path().to_owned());
        let answer = self.answer(request, &identity).await;
        log_call(&identity, from, &method, &path, answer.status().as_u16());
        answer
    }

    async fn answer(self, request: Request<Incoming>, identity: &CallerRole) -> Answer {
        let uri = request.uri();
        let Some(route) = SecureRoute::of(uri.path(), uri.query().unwrap_or_default()) else {
            let remedy = "ask for /v1/desired, /v1/report, /v1/replication, /v1/cut, /v1/compare, /v1/ring, \
                          /v1/received, /v1/credentials, /v1/bucket, /v1/calls, or \
                          start, stop, startstorageprocess, stopstorageprocess, \
                          backup, takesnapshot, restore of /REST/v1/admin";
            return failure(StatusCode::NOT_FOUND, "no such path", remedy);
        };
        if !route.open_to(identity) {
            return failure(
                StatusCode::FORBIDDEN,
                format!("a certificate with the common name {identity} does not open this path"),
                "use the certificate that the operator has issued for this purpose",
            );
        }
        if !route.methods().contains(request.method()) {
            return wrong_method(&route.methods()[0]);
        }
        let handled = match route {
            SecureRoute::Desired => self.desired(request).await,
            SecureRoute::Report if identity.link().is_some() => Ok(self.proof()),
            SecureRoute::Report => Ok(self.report(identity)),
            SecureRoute::Replication => self.replication(request, identity).await,
            SecureRoute::Channel => self.channel(request, identity).await,
            SecureRoute::Cut => self.cut(request.headers(), identity).await,
            SecureRoute::Compare => self.compare(request).await,
            SecureRoute::Ring => self.ring(request.headers()).await,
            SecureRoute::Received => self.received(request.headers()).await,
            SecureRoute::ProcessCall(word) => self.process_call(word, identity).await,
            SecureRoute::BackupCall(call) => Ok(self.backup_call(call, identity).await),
            SecureRoute::Answer => self.answer_call(request).await,
            SecureRoute::Credentials => self.credentials(request).await,
            SecureRoute::Bucket => self.bucket(request).await,
        };
        handled.unwrap_or_else(|refusal| *refusal)
    }

    async fn desired(self, request: Request<Incoming>) -> Handled {
        let body = http::body(request, DESIRED_LIMIT).await?;
        let desired = Box::new(http::parse(
            &body,
            "send a desired document of this version",
        )?);
        Ok(
            match self.ask(|reply| Input::Desired(desired, reply)).await? {
                Ok(report) => http::json(StatusCode::OK, &report),
                Err(refused) => {
                    let conflict = Conflict {
                        error: refused.why.to_string(),
                        remedy: "decide again from the report that comes with this answer",
                        report: &refused.report,
                    };
                    http::json(StatusCode::CONFLICT, &conflict)
                }
            },
        )
    }

    async fn answer_call(self, request: Request<Incoming>) -> Handled {
        let body = http::body(request, ANSWER_LIMIT).await?;
        let answer = http::parse(&body, "send an answer of this version")?;
        self.calls.answer(answer);
        Ok(http::json(StatusCode::OK, &["ok"]))
    }

    /// Receives the credentials for object storage. A parse error is not quoted, because it may
    /// contain secrets.
    async fn credentials(self, request: Request<Incoming>) -> Handled {
        let body = http::body(request, CREDENTIALS_LIMIT).await?;
        let credentials = serde_json::from_slice(&body).map_err(|_| {
            let remedy = "send credentials of this version";
            refusal(
                StatusCode::BAD_REQUEST,
                "the credentials cannot be parsed",
                remedy,
            )
        })?;
        self.backends.snapshots.take_credentials(credentials);
        let mut report = self.view.borrow().report.clone();
        self.backends.snapshots.add_to(&mut report);
        Ok(http::json(StatusCode::OK, &report))
    }

    /// Runs a request to object storage for the operator. The request continues if the caller
    /// disconnects, because it may be a write.
    async fn bucket(self, request: Request<Incoming>) -> Handled {
        let body = http::body(request, BUCKET_LIMIT).await?;
        let request = http::parse(&body, "send a request of this version")?;
        let answer = self.backends.snapshots.answer_request(request).await;
        Ok(http::json(StatusCode::OK, &answer))
    }

    fn report(&self, identity: &CallerRole) -> Answer {
        if *identity == CallerRole::Operator {
            // Tell the main loop that the operator is running. Ignore a full queue, because the
            // operator asks again soon.
            let _ = self.inputs.try_send(Input::OperatorHeard);
        }
        let mut report = self.view.borrow().report.clone();
        report.calls = self.calls.waiting();
        report.link_errors = self.dialer.errors();
        http::json(StatusCode::OK, &report)
    }

    /// Sends a request to the sidecar's main loop, and waits for its answer.
    pub(super) async fn ask<T>(
        &self,
        input: impl FnOnce(oneshot::Sender<T>) -> Input,
    ) -> Handled<T> {
        let (reply, answer) = oneshot::channel();
        let asked = async {
            self.inputs.send(input(reply)).await.ok()?;
            answer.await.ok()
        };
        match tokio::time::timeout(DRIVER_TIMEOUT, asked).await {
            Ok(Some(answer)) => Ok(answer),
            Ok(None) => Err("the sidecar is shutting down"),
            Err(_) => Err("the sidecar did not decide in time"),
        }
        .map_err(|error| refusal(StatusCode::SERVICE_UNAVAILABLE, error, "try again"))
    }
}

fn identity(stream: &TlsStream<TcpStream>, link: Option<DatacenterLink>) -> CallerRole {
    let (_, connection) = stream.get_ref();
    connection
        .peer_certificates()
        .and_then(|chain| chain.first())
        .map_or_else(
            || CallerRole::Other(String::new()),
            |certificate| CallerRole::of(certificate, link),
        )
}
