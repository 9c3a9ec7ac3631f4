//! A store replicates only from a donor that the desired document lists, and only during a warm-up.

use dynomite_api::contract::Donor;
use tokio::net::TcpStream;

use super::{Tunnel, relay};
use crate::driver_channels::{Input, ReplicationAsk, SidecarView};

impl Tunnel {
    pub(super) async fn connect_to_donor(&self, local: TcpStream) {
        let wanted = wanted(&self.view.borrow());
        let Some((donor, ask)) = wanted else {
            return;
        };
        let mut view = self.view.clone();
        tokio::select! {
            () = self.carry(local, &donor, &ask) => {}
            // An error means that the driver is gone, and the node with it.
            _ = view.wait_for(|view| !view.donor.as_ref().is_some_and(|now| same(now, &donor))) => {
                tracing::info!(donor = donor.name, "the stream from the donor was cut");
            }
        }
    }

    async fn carry(&self, local: TcpStream, donor: &Donor, ask: &ReplicationAsk) {
        let stream = match self.client.replicate(donor, ask).await {
            Ok(stream) => stream,
            Err(error) => {
                let (donor, why) = (donor.name.clone(), error.to_string());
                tracing::warn!(donor, why, "no stream from the donor");
                let _ = self.inputs.send(Input::DonorRefused { donor, why }).await;
                return;
            }
        };
        let received = &self.traffic.received;
        if let Err(error) = relay(stream, local, &self.gate, received).await {
            tracing::debug!(donor = donor.name, %error, "the stream from the donor ended");
        }
    }
}

/// The current donor, and this node's identity for the request. `None` outside a warm-up, or if the
/// desired document does not list the donor.
pub(crate) fn wanted(view: &SidecarView) -> Option<(Donor, ReplicationAsk)> {
    let desired = view.desired.as_deref()?;
    let wanted = view.donor.as_ref()?;
    // Use the document's entry, because it has the newest address.
    let donor = desired.donors.iter().find(|donor| same(donor, wanted))?;
    let ask = ReplicationAsk {
        node: desired.node.name.clone(),
        cluster_uid: desired.cluster.uid.clone(),
        token: desired.node.token,
    };
    Some((donor.clone(), ask))
}

/// Whether two entries name the same node, regardless of its address.
fn same(one: &Donor, other: &Donor) -> bool {
    (&one.name, &one.host) == (&other.name, &other.host)
}
