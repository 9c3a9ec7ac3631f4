//! Computes the status fields that show whether a ring requires a password and TLS, including the
//! condition `Closed`.

use std::collections::BTreeSet;

use dynomite_api::crd::{AccessStatus, BindingStatus, ClientTlsMode, PeerTlsMode};
use dynomite_protocol::store::Ability;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::enforcement::{self, some_of};
use super::{goal, users};
use crate::observed::{AccessSources, Observed};
use crate::reason;
use crate::ring::Ring;
use crate::ring::access::{self, AccessProgress, AccessRecord, RingAccess};
use crate::spec::{Cluster, SourceName};

/// Computes `status.binding`, which names the Secret for applications once that Secret exists.
pub(crate) fn binding(cluster: &Cluster, observed: &Observed) -> Option<BindingStatus> {
    let name = SourceName::secret(cluster.app_secret());
    let secret = observed.access.as_ref()?.get(&name).ok()??;
    let binding = BindingStatus { name: name.name };
    secret.is_ours(cluster).then_some(binding)
}

/// Computes `status.access`. The field is absent for a ring that requires neither a password nor
/// TLS, and [`was_open`](crate::ring::access::was_open) relies on that.
pub(crate) fn access(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
) -> Option<AccessStatus> {
    let nothing = AccessStatus {
        password_required: false,
        client_tls: ClientTlsMode::Disabled,
        peer_tls: PeerTlsMode::Optional,
        certificate_expires: None,
        overlap_until: None,
    };
    let Some(record) = ring.access.record() else {
        let is_open =
            matches!(ring.access, RingAccess::Open) || access::was_open(cluster, observed);
        return (!is_open).then(|| cluster.status_access.clone().unwrap_or(nothing));
    };
    (!record.is_open()).then(|| AccessStatus {
        password_required: record.requires_password(),
        client_tls: record.client_tls(),
        peer_tls: record.peer_tls(),
        certificate_expires: record.serving.as_ref().map(|shown| Time(shown.not_after)),
        overlap_until: record.overlap_ends().max().map(Time),
    })
}

/// The status, reason and message of the condition `Closed`, which is true if the ring requires
/// credentials and TLS everywhere.
pub(crate) fn condition(
    cluster: &Cluster,
    observed: &Observed,
    ring: &Ring<'_>,
    now: Timestamp,
) -> (Option<bool>, &'static str, String) {
    let record = ring.access.record();
    if record.is_none()
        && !matches!(ring.access, RingAccess::Open)
        && !access::was_open(cluster, observed)
    {
        let message = "the nodes keep their current access settings, so every user keeps its earlier permissions, and new nodes wait; the condition Ready says why";
        return (None, reason::ACCESS_UNKNOWN, message.to_owned());
    }
    let (credential, login) = if cluster.store.kind.has(Ability::Passwords) {
        let is_made = record.is_some_and(AccessRecord::requires_password);
        (
            "password",
            (
                is_made,
                "clients need no password (spec.access.passwordRequired)",
            ),
        )
    } else {
        let is_made = record.is_some_and(AccessRecord::requires_client_certificate);
        let text = "clients need no certificate (spec.tls.clientCertificates.required)";
        ("certificate", (is_made, text))
    };
    let demands = [
        login,
        (
            record.is_some_and(AccessRecord::requires_client_tls),
            "clients need no TLS (spec.tls.clients)",
        ),
        (
            record.is_some_and(|record| record.peer_tls_required),
            "peers need no TLS, so any host that reaches port 8101 can read and write (spec.tls.peers)",
        ),
    ];
    let missing = demands.iter().filter(|(is_made, _)| !is_made);
    let mut open: Vec<String> = missing.map(|(_, text)| (*text).to_owned()).collect();
    let mut reason = if open.len() == demands.len() {
        reason::OPEN
    } else {
        reason::PARTLY_OPEN
    };
    let mut kept_users = BTreeSet::new();
    if reason != reason::OPEN {
        let late = ring.all().filter(|node| ring.access.may_be_outdated(node));
        let late: Vec<String> = late.map(|node| node.name.clone()).collect();
        if !late.is_empty() {
            let late = some_of(&late);
            open.push(format!(
                "these nodes have not applied the access settings yet: {late}"
            ));
            kept_users = record
                .and_then(|it| it.unconfirmed.clone())
                .unwrap_or_default();
        }
    }
    let clear = enforcement::clear_links(ring);
    if !clear.is_empty() {
        let clear = some_of(&clear);
        open.push(format!("these links have no TLS: {clear}"));
    }
    if open.is_empty() {
        reason = reason::RIGHTS_OUTDATED;
    }
    // Skip this check for a hibernated ring without pods. Its stored access settings are brought up
    // to date with the spec before its pods start again.
    let is_stopped = cluster.spec.hibernated && ring.all().all(|node| node.pod.is_none());
    if !is_stopped && let Some((record, sources)) = record.zip(observed.access.as_ref()) {
        let (causes, users) = unapplied(cluster, ring, sources, record, now);
        open.extend(causes);
        kept_users.extend(users);
    }
    if !kept_users.is_empty() {
        open.push(users::still_log_in(&kept_users));
    }
    if open.is_empty() {
        let message = format!("clients need a {credential} and TLS, and peers need mutual TLS");
        return (Some(true), reason::ALL_CLOSED, message);
    }
    (Some(false), reason, open.join("; "))
}

/// Returns why changes to the spec or its Secrets have not reached the access record (the stored
/// settings that nodes get). Also returns the users that therefore keep their old permissions.
///
/// This works out the changes itself, because the planner's step `access` does not run while the
/// ring is paused or blocked.
fn unapplied(
    cluster: &Cluster,
    ring: &Ring<'_>,
    sources: &AccessSources,
    record: &AccessRecord,
    now: Timestamp,
) -> (Vec<String>, BTreeSet<String>) {
    // Ignore changes to the server certificate here, because it grants no permissions.
    let unread = cluster.certificate_source().into_iter().collect();
    let read = goal::read(cluster, ring, sources, &unread, &record.goal, now);
    let (mut causes, mut users) = (Vec::new(), read.kept_users);
    if !read.kept_fields.is_empty() {
        let fields = read.kept_fields.join(", ");
        causes.push(format!(
            "these fields keep their earlier credentials until you correct their Secrets: {fields}"
        ));
    } else if !users.is_empty() {
        causes.push("spec.access.users has a mistake, which status.plan names".to_owned());
    }
    let overlap = cluster.access.access.overlap_seconds;
    let next = record.advanced(read.goal, overlap, AccessProgress::default(), now);
    if next.for_nodes() != record.for_nodes() {
        let why = if cluster.paused() {
            "set spec.paused to false"
        } else {
            "if this lasts, the condition Ready says why"
        };
        causes.push(format!("a change of access is not applied yet: {why}"));
        users.extend(record.users_changed_by(&next));
    }
    (causes, users)
}
