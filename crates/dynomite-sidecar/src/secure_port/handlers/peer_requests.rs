//! Handles the requests from other nodes. They ask for a copy of the store, for the offset at which
//! to end a copy, for a comparison of keys, or for the engine's state.

use dynomite_api::contract::{COMPARE_BODY_MAX, UPGRADE_REPLICATION};
use dynomite_lifecycle::CutObservation;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HeaderName, HeaderValue, UPGRADE};
use hyper::{HeaderMap, Request, StatusCode};
use serde::Serialize;
use tokio::net::UnixStream;

use super::{COPIES, STREAMS_PER_COPY, SecureServer};
use crate::comparison::CompareReply;
use crate::driver_channels::{Input, ReplicationAsk};
use crate::engine_rest::{self as engine, EngineError};
use crate::http::{self, Answer, Handled, refusal};
use crate::peer_client::{HEADER_CLUSTER, HEADER_DONOR, HEADER_NODE, HEADER_TOKEN};
use crate::secure_port::caller::CallerRole;
use crate::secure_port::copies;

/// The longest accepted value of a request header that these handlers read, in bytes.
const HEADER_LIMIT: usize = 253;

const AS_NODES: &str = "ask as the nodes do";
const OTHER_DONOR: &str = "try another donor, or later";

impl SecureServer {
    /// Identifies the calling peer, and checks that its request is addressed to this node.
    fn asker(&self, headers: &HeaderMap) -> Handled<ReplicationAsk> {
        let ask = stated(headers)?;
        let own = self.view.borrow().report.node.clone();
        let meant = header(headers, HEADER_DONOR).unwrap_or_default();
        if meant != own {
            let error = format!("this is {own}, not {meant}");
            let remedy = "look the donor's address up again";
            return Err(refusal(StatusCode::CONFLICT, error, remedy));
        }
        Ok(ask)
    }

    /// Checks that a peer may copy this node now.
    async fn grant(&self, headers: &HeaderMap, identity: &CallerRole) -> Handled<ReplicationAsk> {
        let link = identity.link();
        let (ask, input): (_, fn(_, _, _) -> Input) = match &link {
            None => (self.asker(headers)?, Input::Replication),
            Some(link) => {
                let ask = stated(headers)?;
                // Prefix the datacenter, because nodes in two datacenters may have the same name.
                let node = format!("{}/{}", link.datacenter, ask.node);
                (ReplicationAsk { node, ..ask }, Input::RemoteReplication)
            }
        };
        let begun = self.open_streams.has(&ask.node);
        let granted = self.ask(|reply| input(ask.clone(), begun, reply));
        let granted = granted.await?;
        granted.map_err(|why| refusal(StatusCode::CONFLICT, why, OTHER_DONOR))?;
        if !begun && link.is_none() {
            let desired = self.view.borrow().desired.clone();
            let confirmed = copies::may_copy(&self.client, desired.as_deref(), &ask).await;
            confirmed.map_err(|why| refusal(StatusCode::CONFLICT, why, OTHER_DONOR))?;
        }
        Ok(ask)
    }

    /// Returns a cutover point to a peer that is copying this node's store. That is a replication
    /// offset at which the peer can switch from copying to live writes.
    pub(super) async fn cut(self, headers: &HeaderMap, identity: &CallerRole) -> Handled {
        self.grant(headers, identity).await?;
        match engine::read_cut(self.addresses.admin).await {
            Ok(CutObservation::Cut(cut)) => Ok(http::json(StatusCode::OK, &*cut)),
            Ok(CutObservation::Unnumbered { why }) => {
                let remedy = "copy without numbers; that is not exact";
                Err(refusal(StatusCode::NOT_IMPLEMENTED, why, remedy))
            }
            Err(error) => Err(refusal(StatusCode::CONFLICT, error, "try again")),
        }
    }

    /// Answers another replica's request during a key-by-key comparison.
    pub(super) async fn compare(self, request: Request<Incoming>) -> Handled {
        let ask = self.asker(request.headers())?;
        let body = http::body(request, COMPARE_BODY_MAX).await?;
        let question = http::parse(&body, "ask as the nodes of this version do")?;
        let reply = self
            .backends
            .comparer
            .answer(&self.view, &ask, question)
            .await;
        let remedy = "try again in the next round";
        match reply.map_err(|error| refusal(StatusCode::CONFLICT, error, remedy))? {
            CompareReply::Json(body) => Ok(http::text(StatusCode::OK, "application/json", body)),
            CompareReply::Value(body) => {
                Ok(http::text(StatusCode::OK, "application/octet-stream", body))
            }
        }
    }

    /// Returns the addresses of all nodes that this node's engine knows.
    pub(super) async fn ring(self, headers: &HeaderMap) -> Handled {
        self.is_meant(headers)?;
        engine_answer(engine::read_ring(self.addresses.admin).await)
    }

    /// Returns the sequence numbers of the writes that this node's engine has received so far.
    pub(super) async fn received(self, headers: &HeaderMap) -> Handled {
        self.is_meant(headers)?;
        if !self.view.borrow().donates {
            let error = "this node's data is not proven now";
            return Err(refusal(StatusCode::CONFLICT, error, "ask another replica"));
        }
        engine_answer(engine::read_received(self.addresses.admin).await)
    }

    /// Checks that the request is for this node, and not for a previous owner of its address.
    fn is_meant(&self, headers: &HeaderMap) -> Handled<()> {
        let meant = header(headers, "host").unwrap_or_default();
        let desired = self.view.borrow().desired.clone();
        let own = desired.map(|desired| desired.node.host.clone());
        if own.as_deref() == Some(meant) {
            return Ok(());
        }
        let error = format!("this is {}, not {meant}", own.unwrap_or_default());
        let remedy = "look the node's address up again";
        Err(refusal(StatusCode::CONFLICT, error, remedy))
    }

    /// Upgrades the connection to a replication stream from this node's store.
    pub(super) async fn replication(
        self,
        mut request: Request<Incoming>,
        identity: &CallerRole,
    ) -> Handled {
        let unavailable =
            |error: String| refusal(StatusCode::SERVICE_UNAVAILABLE, error, OTHER_DONOR);
        check_upgrade(request.headers(), UPGRADE_REPLICATION)?;
        let forks = self.view.borrow().store().forks_for_copy();
        let weight = if forks { STREAMS_PER_COPY } else { 1 };
        let slot = self.streams.clone().try_acquire_many_owned(weight);
        let slot =
            slot.map_err(|_| unavailable(format!("{COPIES} copies are under way already")))?;
        let ask = self.grant(request.headers(), identity).await?;
        let socket = self.view.borrow().store_socket.clone();
        let store = UnixStream::connect(&socket).await.map_err(|error| {
            let socket = socket.display();
            unavailable(format!("the store at {socket} does not answer: {error}"))
        })?;
        let upgrade = hyper::upgrade::on(&mut request);
        let own = self.view.borrow().report.node.clone();
        let guest = self.open_streams.enter(&ask.node);
        tokio::spawn(self.donate(upgrade, store, ask, identity.link(), (guest, slot)));
        Ok(switching(UPGRADE_REPLICATION, &own))
    }
}

fn stated(headers: &HeaderMap) -> Handled<ReplicationAsk> {
    let invalid = |error: String| refusal(StatusCode::BAD_REQUEST, error, AS_NODES);
    let wanted = |name: &str| {
        header(headers, name).ok_or_else(|| invalid(format!("header {name} is missing")))
    };
    let token = wanted(HEADER_TOKEN)?.parse::<dynomite_api::Token>();
    Ok(ReplicationAsk {
        node: wanted(HEADER_NODE)?.to_owned(),
        cluster_uid: wanted(HEADER_CLUSTER)?.to_owned(),
        token: token.map_err(|error| invalid(error.to_string()))?,
    })
}

pub(super) fn check_upgrade(headers: &HeaderMap, protocol: &str) -> Handled<()> {
    if header(headers, "upgrade").is_some_and(|it| it.eq_ignore_ascii_case(protocol)) {
        return Ok(());
    }
    let error = format!("header upgrade must be {protocol}");
    Err(refusal(StatusCode::BAD_REQUEST, error, AS_NODES))
}

fn engine_answer<T: Serialize>(said: Result<T, EngineError>) -> Handled {
    let said =
        said.map_err(|error| refusal(StatusCode::SERVICE_UNAVAILABLE, error, "try again"))?;
    Ok(http::json(StatusCode::OK, &said))
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let value = headers.get(name)?.to_str().ok()?;
    Some(value).filter(|value| !value.is_empty() && value.len() <= HEADER_LIMIT)
}

pub(super) fn switching(protocol: &'static str, own: &str) -> Answer {
    let mut answer = Answer::default();
    *answer.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = answer.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static(protocol));
    if let Ok(own) = HeaderValue::from_str(own) {
        headers.insert(HeaderName::from_static(HEADER_DONOR), own);
    }
    answer
}
