//! The plain port: probes, metrics, seeds, and the read-only part of Dynomite-manager's REST API.
//!
//! This port has no TLS, and its bearer tokens are optional. So it changes nothing: it allows only
//! GET and refuses the manager's mutating paths. It answers `get_seeds` only on loopback.

mod bearer_token;
mod forwarded_metrics;
mod manager_api;
mod metrics;
mod operator_or_dns_address;
mod probes;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use dynomite_api::contract::{PATH_LIVE, PATH_READY, PATH_STARTUP};
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use self::manager_api::{Admin, RingFacts};
use self::operator_or_dns_address::Resolver;
use self::probes::TAKE_UP;
use crate::connection_limits::{LimitedListener, PLAIN, PLAIN_EACH};
use crate::driver_channels::{Input, SidecarView};
use crate::http::{self, Answer, failure, wrong_method};
use crate::site::Site;
use crate::tunnel::Traffic;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PlainRoute {
    Startup,
    Ready,
    Live,
    Metrics,
    Admin(Admin),
    /// An old path that changes something.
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

/// Serves the plain port; clones serve the same node.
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
            taken_up: Instant::now() + TAKE_UP,
            view,
            inputs,
            traffic,
        }
    }

    /// Serves for as long as the task lives.
    pub(crate) async fn run(self, listener: TcpListener) {
        let listener = LimitedListener::new(listener, PLAIN, PLAIN_EACH);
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
        let store = self.view.borrow().store_socket.clone();
        forwarded_metrics::add_to(&mut body, self.site.admin(), &store).await;
        http::text(StatusCode::OK, dynomite_api::exposition::MEDIA_TYPE, body)
    }

    fn admin(&self, admin: Admin, from: SocketAddr) -> Answer {
        let view = self.view.borrow();
        let Some(desired) = view.desired.as_deref() else {
            return ring_unknown();
        };
        let fresh = operator_or_dns_address::is_operator_fresh(&view);
        let ring = RingFacts {
            desired,
            report: &view.report,
            seeds: operator_or_dns_address::seeds(&desired.peers, fresh, &self.resolver.known()),
            address: self.address,
            client_port: self.site.ports.client,
            feed: self.site.feed(),
        };
        // Behind a dual-stack listener IPv4 comes as a mapped address.
        admin.answer(&ring, from.ip().to_canonical().is_loopback())
    }
}

fn ring_unknown() -> Answer {
    let remedy = "wait until the operator has sent this node its desired document";
    failure(
        StatusCode::SERVICE_UNAVAILABLE,
        "the ring is not known yet",
        remedy,
    )
}
