//! Serves the sidecar's plain HTTP port. It has the probes, the metrics, and the engine's list of
//! peers (the seeds). It also has the read-only part of the REST API of Netflix's sidecar,
//! Dynomite-manager.
//!
//! This port has no TLS, and its bearer tokens are optional. So it is read-only: it allows only
//! GET, and refuses the paths that change state. It answers `get_seeds` only to the pod's
//! containers.

mod forwarded_metrics;
mod manager_api;
mod metrics;
mod open_report;
mod resolver;
#[cfg(test)]
mod tests;
mod volume_metrics;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{
    Hidden, NodePhase, NodeReport, PATH_LIVE, PATH_READY, PATH_STARTUP, Persistence,
};
use dynomite_protocol::acl::password_hash;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};
use hyper::{HeaderMap, Method, Request, StatusCode};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use self::manager_api::{Admin, RingFacts};
use crate::connection_limits::{LimitedListener, PLAIN, PLAIN_EACH};
use crate::driver_channels::{Input, SidecarView};
use crate::http::{self, Answer, failure, wrong_method};
use crate::site::Site;
use crate::tunnel::Traffic;
use resolver::Resolver;

/// How long a restarted sidecar delays a "not ready" answer, because the node may have been ready
/// all along. This delay and the time to detect a hung sidecar together stay below the probe's
/// timeout.
const TAKEOVER_GRACE_PERIOD: Duration = Duration::from_millis(900);
/// How much longer a restarted sidecar may delay a "not ready" answer if the node has a proof. This
/// covers a sidecar that is slow to confirm that the node still serves.
const SLOW_TAKEOVER_GRACE_PERIOD: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PlainRoute {
    Startup,
    Ready,
    Live,
    Metrics,
    Admin(Admin),
    /// A path of the admin REST API that changes state, such as `stop`.
    Mutating,
}

impl PlainRoute {
    fn of(path: &str) -> Option<Self> {
        match path {
            PATH_STARTUP => Some(Self::Startup),
            PATH_READY => Some(Self::Ready),
            PATH_LIVE => Some(Self::Live),
            "/metrics" => Some(Self::Metrics),
            _ => manager_api::route(path),
        }
    }
}

/// The server of the sidecar's plain HTTP port. All clones serve the same node.
#[derive(Clone, Debug)]
pub(crate) struct PlainServer {
    site: Arc<Site>,
    /// This node's address, for `cluster_describe`.
    address: Option<IpAddr>,
    view: watch::Receiver<SidecarView>,
    inputs: mpsc::Sender<Input>,
    traffic: Arc<Traffic>,
    resolver: Resolver,
    /// Until this time, a readiness probe waits for the node to become ready.
    taken_up: Instant,
}

impl PlainServer {
    pub(crate) fn new(
        site: Arc<Site>,
        view: watch::Receiver<SidecarView>,
        inputs: mpsc::Sender<Input>,
        traffic: Arc<Traffic>,
    ) -> Self {
        Self {
            address: site.address,
            site,
            resolver: Resolver::spawn(view.clone()),
            taken_up: Instant::now() + TAKEOVER_GRACE_PERIOD,
            view,
            inputs,
            traffic,
        }
    }

    /// Serves the port until the task is cancelled.
    pub(crate) async fn run(self, listener: TcpListener) {
        let listener = LimitedListener::new(listener, PLAIN, PLAIN_EACH).preferring_new();
        let serve = |stream, from| {
            let server = self.clone();
            http::serve(stream, move |request| server.clone().answer(request, from))
        };
        listener.run(serve).await;
    }

    async fn answer(self, request: Request<Incoming>, from: SocketAddr) -> Answer {
        let path = request.uri().path();
        self.take_up(path).await;
        match self.refusal(&request, from) {
            Some(refusal) => refusal,
            None => self.route(request.method(), path, from).await,
        }
    }

    async fn route(&self, method: &Method, path: &str, from: SocketAddr) -> Answer {
        let Some(route) = PlainRoute::of(path) else {
            let remedy = "ask for a probe, /metrics or a path of /REST/v1/admin";
            return failure(StatusCode::NOT_FOUND, "no such path", remedy);
        };
        let is_mutating_post = route == PlainRoute::Mutating && method == Method::POST;
        if method != Method::GET && !is_mutating_post {
            return wrong_method(&Method::GET);
        }
        match route {
            PlainRoute::Startup => self.probe(self.view.borrow().started),
            PlainRoute::Ready => self.readiness(),
            PlainRoute::Live => self.liveness(),
            PlainRoute::Metrics => self.metrics().await,
            PlainRoute::Admin(admin) => self.admin(admin, from),
            PlainRoute::Mutating => manager_api::refuse_mutating(&self.view.borrow()),
        }
    }

    async fn metrics(&self) -> Answer {
        let mut body = metrics::text(&self.view.borrow(), &self.traffic, Instant::now());
        let store = self.view.borrow().store();
        let socket = self.view.borrow().store_socket.clone();
        forwarded_metrics::add_to(&mut body, self.site.admin(), store, &socket).await;
        let desired = self.view.borrow().desired.clone();
        if desired.is_some_and(|it| it.store.persistence != Persistence::None) {
            body.extend(volume_metrics::text(self.site.data_dir.clone()).await);
        }
        http::text(StatusCode::OK, dynomite_api::exposition::MEDIA_TYPE, body)
    }

    fn admin(&self, admin: Admin, from: SocketAddr) -> Answer {
        let view = self.view.borrow();
        let Some(desired) = view.desired.as_deref() else {
            return ring_unknown();
        };
        if !view.serves_seeds && matches!(admin, Admin::Seeds | Admin::ClusterDescribe) {
            let remedy = "ask again; if this lasts, check that the data volume has space";
            return failure(
                StatusCode::SERVICE_UNAVAILABLE,
                "the ring map is not saved yet",
                remedy,
            );
        }
        let fresh = resolver::is_operator_fresh(&view);
        let ring = RingFacts {
            desired,
            report: &view.report,
            seeds: resolver::seeds(&desired.peers, fresh, &self.resolver.known()),
            address: self.address,
            client_port: self.site.ports.client,
            feed: self.site.feed(),
        };
        admin.answer(&ring, is_own_container(from))
    }

    /// Delays a readiness probe just after the sidecar has started, until the sidecar knows whether
    /// the node still serves.
    async fn take_up(&self, path: &str) {
        if path == PATH_READY {
            let mut view = self.view.clone();
            let ready = view.wait_for(|view| view.ready);
            // The result is ignored, because the caller reads the view again to build its response.
            let _ = tokio::time::timeout_at(self.taken_up, ready).await;
            let decided = view.wait_for(|view| view.ready || !is_opening(&view.report));
            let _ =
                tokio::time::timeout_at(self.taken_up + SLOW_TAKEOVER_GRACE_PERIOD, decided).await;
        }
    }

    fn probe(&self, good: bool) -> Answer {
        if good {
            return http::line(StatusCode::OK, "ok");
        }
        let view = self.view.borrow();
        let report = &view.report;
        let why = format!("{:?}: {} {}", report.phase, report.reason, report.message);
        http::line(StatusCode::SERVICE_UNAVAILABLE, why.trim_end())
    }

    fn readiness(&self) -> Answer {
        let ready = self.view.borrow().ready;
        if !ready {
            // Tell the sidecar's main loop, because it may be waiting until the kubelet has seen
            // "not ready". Ignore a full queue, because the next probe tries again.
            let _ = self.inputs.try_send(Input::NotReadySeen);
        }
        self.probe(ready)
    }

    fn liveness(&self) -> Answer {
        // Fail the probe if the sidecar's main loop has exited, because nothing updates the `live`
        // flag after that.
        let driven = self.view.has_changed().is_ok();
        self.probe(driven && self.view.borrow().live)
    }

    /// Returns an error response if the request does not have the bearer token that its route
    /// requires.
    fn refusal<B>(&self, request: &Request<B>, from: SocketAddr) -> Option<Answer> {
        let view = self.view.borrow();
        let route = PlainRoute::of(request.uri().path())?;
        let Some(desired) = &view.desired else {
            // Serve only the probes until the node has its configuration, because it is unknown
            // whether the other paths need a bearer token.
            return matches!(route, PlainRoute::Metrics | PlainRoute::Admin(_)).then(ring_unknown);
        };
        let access = desired.access.as_ref()?;
        let needed = match route {
            PlainRoute::Startup | PlainRoute::Ready | PlainRoute::Live => &None,
            PlainRoute::Metrics => &access.metrics_token,
            // Let the local engine fetch its list of peers without a bearer token, because the
            // engine has none.
            PlainRoute::Admin(Admin::Seeds) if is_own_container(from) => &None,
            PlainRoute::Admin(_) | PlainRoute::Mutating => &access.description_token,
        };
        refusal(needed.as_ref()?, request.headers())
    }
}

/// Whether the caller is a container of this pod. Not every loopback address counts, because
/// Istio's proxy forwards all outside callers from 127.0.0.6.
fn is_own_container(from: SocketAddr) -> bool {
    // Convert to the canonical form, because a dual-stack listener shows an IPv4 client with an
    // IPv4-mapped IPv6 address.
    let address = from.ip().to_canonical();
    address == std::net::Ipv4Addr::LOCALHOST || address == std::net::Ipv6Addr::LOCALHOST
}

/// Whether the node has a proof, but its sidecar has not yet confirmed that the node serves.
fn is_opening(report: &NodeReport) -> bool {
    report.proof.since.or(report.proof.remembered).is_some()
        && matches!(report.phase, NodePhase::Starting | NodePhase::CatchingUp)
}

fn ring_unknown() -> Answer {
    let remedy = "wait until the operator has sent this node its desired document";
    failure(
        StatusCode::SERVICE_UNAVAILABLE,
        "the ring is not known yet",
        remedy,
    )
}

/// Returns a 401 response, unless the request has the bearer token with this hash.
fn refusal(hash: &Hidden, headers: &HeaderMap) -> Option<Answer> {
    let given = headers.get(AUTHORIZATION).map(HeaderValue::as_bytes);
    let given = given.and_then(|given| given.split_at_checked("Bearer ".len()));
    let token = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"Bearer "));
    // A plain `==` is safe against timing attacks here, because it compares hashes, not the bearer
    // token itself.
    if token.is_some_and(|(_, token)| password_hash(token) == hash.reveal()) {
        return None;
    }
    let remedy = "send the header `Authorization: Bearer TOKEN`, with the token of the Secret that spec.access names";
    let mut answer = failure(StatusCode::UNAUTHORIZED, "this path needs a token", remedy);
    let challenge = HeaderValue::from_static("Bearer");
    answer.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    Some(answer)
}
