//! Handles the requests from nodes of linked datacenters.

use std::sync::Arc;

use dynomite_api::contract::{DatacenterLink, NodeReport, UPGRADE_CHANNEL};
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;

use super::SecureServer;
use super::peer_requests::{check_upgrade, switching};
use crate::gateway::channel;
use crate::http::{self, Answer, Handled, refusal};
use crate::secure_port::caller::CallerRole;

impl SecureServer {
    /// Upgrades the HTTP connection to a replication connection between the caller and this node's
    /// engine.
    pub(super) async fn channel(
        self,
        request: Request<Incoming>,
        identity: &CallerRole,
    ) -> Handled {
        let unavailable =
            |error: &str| refusal(StatusCode::SERVICE_UNAVAILABLE, error, "try again");
        check_upgrade(request.headers(), UPGRADE_CHANNEL)?;
        let has_home = self
            .view
            .borrow()
            .desired
            .as_ref()
            .is_some_and(|it| it.log.home.is_some());
        let link = identity.link().filter(|_| has_home);
        let link = link.ok_or_else(|| {
            unavailable("spec.home is not in force there: see the status of that ring")
        })?;
        let slot = self
            .channels
            .clone()
            .try_acquire_owned()
            .map_err(|_| unavailable("its replica has too many channels"))?;
        let engine = channel::to_engine(self.addresses.feed, &link.datacenter).await;
        let engine =
            engine.map_err(|_| unavailable("the engine of its replica does not answer"))?;
        let answer = switching(UPGRADE_CHANNEL, &self.view.borrow().report.node);
        tokio::spawn(async move {
            let Ok(remote) = hyper::upgrade::on(request).await else {
                return;
            };
            tokio::select! {
                error = channel::carry(engine, TokioIo::new(remote)) => {
                    tracing::debug!(datacenter = link.datacenter, %error, "a channel ended");
                }
                () = self.until_unlinked(Some(link.clone())) => {}
            }
            drop(slot);
        });
        Ok(answer)
    }

    /// Returns a reduced status report to a node of another datacenter. The report contains only
    /// this node's proof, which the caller needs before it copies this node.
    pub(super) fn proof(&self) -> Answer {
        let own = &self.view.borrow().report;
        let report = NodeReport {
            proof: own.proof.clone(),
            ..NodeReport::new(&own.node, "", &own.version, own.at)
        };
        http::json(StatusCode::OK, &report)
    }

    /// Returns when the caller's datacenter is removed from this node's links, or when that
    /// datacenter's CAs change. Never returns for a caller from this datacenter.
    pub(in crate::secure_port) async fn until_unlinked(&self, link: Option<Arc<DatacenterLink>>) {
        let Some(link) = link else {
            return std::future::pending().await;
        };
        let mut view = self.view.clone();
        let unlinked = view.wait_for(|view| {
            let now = view
                .desired
                .as_ref()
                .and_then(|it| it.link(&link.datacenter));
            now.is_none_or(|now| now.authorities != link.authorities)
        });
        // Ignore an error, which means that the sidecar is shutting down.
        let _ = unlinked.await;
    }
}
