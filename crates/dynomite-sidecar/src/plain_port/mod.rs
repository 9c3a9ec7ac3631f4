//! The plain port: probes, metrics, seeds, and the read-only part of Dynomite-manager's REST API.
//!
//! This port has no TLS, and its bearer tokens are optional. So it changes nothing: it allows only
//! GET and refuses the manager's mutating paths. Like the manager, it accepts `/REST/v1/admin/` and
//! `/v1/admin/` in upper or lower case. It answers `get_seeds` only on loopback.

mod bearer_token;
mod dns_lookups;
mod forwarded_metrics;
mod manager_api;
mod metrics;
mod operator_or_dns_address;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use dynomite_api::contract::{PATH_LIVE, PATH_READY, PATH_STARTUP};
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use self::dns_lookups::Resolver;
use self::manager_api::{Admin, RingFacts};
use crate::connection_limits::{LimitedListener, PLAIN, PLAIN_EACH};
use crate::driver_channels::{Input, SidecarView};
use crate::http::{self, Answer, failure, wrong_method};
use crate::site::Site;
use crate::tunnel::Traffic;

/// Where the old REST paths begin, in lower case.
const ADMIN_PREFIXES: [&str; 2] = ["/rest/v1/admin/", "/v1/admin/"];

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
            PATH_STARTUP => return Some(Self::Startup),
            PATH_READY => return Some(Self::Ready),
            PATH_LIVE => return Some(Self::Live),
            "/metrics" => return Some(Self::Metrics),
            _ => {}
        }
        let path = path.to_ascii_lowercase();
        let name = ADMIN_PREFIXES
            .iter()
            .find_map(|prefix| path.strip_prefix(prefix))?;
        if manager_api::MUTATING.contains(&name) {
            return Some(Self::Mutating);
        }
        Admin::of(name).map(Self::Admin)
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

/// How long a restarted sidecar delays a "not ready" answer, because the node may have been ready
/// all along. This plus the time to detect a hung sidecar is less than the probe's timeout.
const TAKE_UP: Duration = Duration::from_millis(900);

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

    /// Delays a readiness probe while a restarted sidecar takes over the node.
    async fn take_up(&self, path: &str) {
        if path == PATH_READY {
            let mut view = self.view.clone();
            let ready = view.wait_for(|view| view.ready);
            // The caller reads the view again for its answer.
            let _ = tokio::time::timeout_at(self.taken_up, ready).await;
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
            PlainRoute::Ready => {
                let ready = self.view.borrow().ready;
                if !ready {
                    // The driver waits until kubelet has seen "not ready". If the queue is full,
                    // the next probe tells it.
                    let _ = self.inputs.try_send(Input::NotReadySeen);
                }
                self.probe(ready)
            }
            PlainRoute::Live => {
                // Without a driver the view never changes, so its `live` would be stale.
                let driven = self.view.has_changed().is_ok();
                self.probe(driven && self.view.borrow().live)
            }
            PlainRoute::Metrics => self.metrics().await,
            PlainRoute::Admin(admin) => self.admin(admin, from),
            PlainRoute::Mutating => manager_api::refuse_mutating(&self.view.borrow()),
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

    async fn metrics(&self) -> Answer {
        let mut body = metrics::text(&self.view.borrow(), &self.traffic, Instant::now());
        let store = self.view.borrow().store_socket.clone();
        forwarded_metrics::add_to(&mut body, self.site.admin(), &store).await;
        http::text(StatusCode::OK, dynomite_api::exposition::MEDIA_TYPE, body)
    }

    fn admin(&self, admin: Admin, from: SocketAddr) -> Answer {
        let view = self.view.borrow();
        let Some(desired) = view.desired.as_deref() else {
            let remedy = "wait until the operator has sent this node its desired document";
            return failure(
                StatusCode::SERVICE_UNAVAILABLE,
                "the ring is not known yet",
                remedy,
            );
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
