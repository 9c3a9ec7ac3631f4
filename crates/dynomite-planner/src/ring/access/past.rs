//! Finds and records the password and TLS that a ring has had, which an absent field keeps.
//!
//! The access record says what the nodes enforce, and is deleted with its ring. So the token record,
//! which outlives the ring, has a copy of that. It also names the Secrets that the spec named last.

use dynomite_api::crd::{ClientTlsMode, PastAccess, PeerTlsMode, ResolvedAccess};

use super::{AccessRecord, RECORD_ENTRY, RingAccess, own_object, was_open};
use crate::observed::Observed;
use crate::ring::recreated_ring::{has_served_itself, served_since};
use crate::ring::tokens;
use crate::spec::{Cluster, SourceName};

/// The password and TLS with which the ring, or an earlier ring on its volumes, has served.
pub(crate) fn find(cluster: &Cluster, observed: &Observed) -> PastAccess {
    // Only the token record is left of a ring that was deleted with its volumes.
    let is_left_over =
        observed.claims.is_empty() && has_served_itself(cluster, observed) == Some(false);
    if served_since(cluster, observed).is_none() || is_left_over {
        return PastAccess::None;
    }
    let text = tokens::entry(cluster, observed, ResolvedAccess::KEY);
    let copy = text.and_then(ResolvedAccess::parse);
    let name = SourceName::secret(cluster.access_record());
    let record = own_object(cluster, observed, &name)
        .and_then(|it| AccessRecord::parse(it.entries.get(RECORD_ENTRY)?.reveal()).ok());
    let was = match (copy, record) {
        (Some(copy), None) => Some(copy),
        (None, None) => was_open(cluster, observed).then(ResolvedAccess::open),
        (copy, Some(record)) => {
            let named = copy.unwrap_or_else(|| cluster.access.clone());
            // Without the name of their CA, certificates could not stay required.
            Some(enforced(named, &record))
                .filter(|it| it.needs_certificate() == record.requires_client_certificate())
        }
    };
    was.map_or(PastAccess::Unknown, |it| PastAccess::Known(Box::new(it)))
}

/// `settings`, with the demands that the nodes enforce by `record`.
fn enforced(mut settings: ResolvedAccess, record: &AccessRecord) -> ResolvedAccess {
    settings.access.password_required = Some(record.requires_password());
    // The nodes go on offering TLS for an overlap after it was switched off.
    let offers_tls = record.goal.certificate.is_some();
    settings.tls.clients = Some(if offers_tls {
        record.client_tls()
    } else {
        ClientTlsMode::Disabled
    });
    settings.tls.peers = Some(record.peer_tls());
    if let Some(certificates) = &mut settings.tls.client_certificates {
        certificates.required = Some(record.requires_client_certificate());
    }
    settings
}

/// Whether the ring has served peers without TLS, and its spec does not demand an end to that.
pub(crate) fn had_clear_peers(cluster: &Cluster) -> bool {
    let PastAccess::Known(was) = &cluster.facts.access else {
        return false;
    };
    was.peers() == PeerTlsMode::Optional && !cluster.chooses_peer_tls()
}

/// The entry of the token record with the settings in force. `None` while they are unknown.
pub(crate) fn entry(cluster: &Cluster, access: &RingAccess) -> Option<(String, String)> {
    if cluster.undecided_access().is_some() {
        return None;
    }
    let mut settings = cluster.access.clone();
    if let Some(record) = access.record() {
        settings = enforced(settings, record);
    } else if had_clear_peers(cluster) {
        settings.tls.peers = Some(PeerTlsMode::Optional);
    }
    Some((ResolvedAccess::KEY.to_owned(), settings.text()))
}
