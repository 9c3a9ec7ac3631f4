//! The bearer tokens of `/metrics` and of the REST that describes the ring.

use std::net::SocketAddr;

use dynomite_api::contract::Hidden;
use dynomite_protocol::acl::password_hash;
use hyper::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};
use hyper::{HeaderMap, Request, StatusCode};

use super::manager_api::Admin;
use super::{PlainRoute, PlainServer, ring_unknown};
use crate::http::{Answer, failure};

/// The answer 401, unless the request has the token with this hash.
fn refusal(hash: &Hidden, headers: &HeaderMap) -> Option<Answer> {
    let given = headers.get(AUTHORIZATION).map(HeaderValue::as_bytes);
    let given = given.and_then(|given| given.split_at_checked("Bearer ".len()));
    let token = given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"Bearer "));
    // The time that a comparison of hashes takes tells nothing about the token.
    if token.is_some_and(|(_, token)| password_hash(token) == hash.reveal()) {
        return None;
    }
    let remedy = "send the header `Authorization: Bearer TOKEN`, with the token of the Secret that spec.access names";
    let mut answer = failure(StatusCode::UNAUTHORIZED, "this path needs a token", remedy);
    let challenge = HeaderValue::from_static("Bearer");
    answer.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    Some(answer)
}

impl PlainServer {
    /// The answer to a request that lacks the token of its route.
    pub(super) fn refusal<B>(&self, request: &Request<B>, from: SocketAddr) -> Option<Answer> {
        let view = self.view.borrow();
        let route = PlainRoute::of(request.uri().path())?;
        let Some(desired) = &view.desired else {
            // Only the document says whether a token is needed.
            return matches!(route, PlainRoute::Metrics | PlainRoute::Admin(_)).then(ring_unknown);
        };
        let access = desired.access.as_ref()?;
        let needed = match route {
            PlainRoute::Startup | PlainRoute::Ready | PlainRoute::Live => &None,
            PlainRoute::Metrics => &access.metrics_token,
            // The engine has no token.
            PlainRoute::Admin(Admin::Seeds) if from.ip().to_canonical().is_loopback() => &None,
            PlainRoute::Admin(_) | PlainRoute::Mutating => &access.description_token,
        };
        refusal(needed.as_ref()?, request.headers())
    }
}
