//! Manages access to a ring: passwords, users, TLS, the Secret for applications, and the network
//! policy.
//!
//! ```text
//! `generated_secrets` ──▶ spec, observed sources ──▶ `goal`: the goal
//!   ──▶ the record in `ring/access` ─┬─▶ desired documents ──▶ `enforcement`
//!                                    ├─▶ `app_secret`
//!                                    └─▶ `condition`
//! ```
//!
//! The *goal* is the access settings that the spec asks for. The *access record* is a Secret that
//! holds the settings in force. Nodes get the record's values in their configuration (desired
//! documents), and applications get them in their Secret. Each reconcile moves the record towards
//! the goal.
//!
//! - `users` merges the ACL files into the goal.
//! - `certificate` has the host names that clients check.
//! - `network_policy` reconciles the network policies.
//! - `links` gives access to other datacenters.
//! - `writes` plans the writes to Kubernetes for all of them.

mod app_secret;
mod certificate;
pub(crate) mod condition;
mod enforcement;
mod generated_secrets;
mod goal;
pub(crate) mod links;
mod network_policy;
mod users;
mod writes;

use std::collections::BTreeSet;

use dynomite_protocol::acl::list_users;

use crate::observed::AccessSources;
use crate::plan::{Action, Content, Pass, Step};
use crate::reason;
use crate::ring::access::{
    self, AccessProgress, AccessRecord, Binding, Goal, RECORD_ENTRY, RingAccess, past,
};
use crate::spec::{Cluster, SourceName};
use crate::wait::Notice;
use app_secret::publish;
use certificate::check_host_name;
use enforcement::nodes_follow;
use goal::read_goal;
use writes::write;

pub use generated_secrets::password_of;

/// Plans the next change that brings the ring's passwords, users and TLS closer to its spec.
pub(crate) fn access(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    let Some(sources) = &pass.observed.access else {
        return step;
    };
    network_policy::keep(pass, sources, &mut step);
    links::keep(pass, sources, &mut step);
    if access::awaits_policy(pass.cluster, pass.observed) {
        let message = format!(
            "the ring does not serve until its {} exists: let the operator create it, or remove spec.networkPolicy",
            pass.cluster.policy_source()
        );
        step.wait(Notice::waits(reason::POLICY_MISSING, message));
    }
    if let Some(why) = pass.cluster.undecided_access() {
        step.wait(Notice::asks_person(reason::ACCESS_UNDECIDED, why));
        step.stop = true;
        return step;
    }
    let coming = generated_secrets::generate(pass, sources, &mut step);
    match &pass.ring.access {
        RingAccess::Open => {}
        RingAccess::Unknown(why) => {
            step.wait(Notice::waits(reason::ACCESS_UNKNOWN, why.clone()));
        }
        RingAccess::Unrecorded => begin(pass, sources, &coming, &mut step),
        RingAccess::Recorded(recorded) => advance(pass, sources, &recorded.0, &coming, &mut step),
    }
    step
}

/// Writes the Secret for applications of an open ring (one without a password and TLS). This is a
/// separate step, because an open ring already matches its spec without that Secret.
pub(crate) fn bind_open_ring(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    if let (Some(sources), RingAccess::Open) = (&pass.observed.access, &pass.ring.access) {
        publish(pass.cluster, sources, &Binding::default(), &mut step);
    }
    step
}

fn write_record(
    cluster: &Cluster,
    sources: &AccessSources,
    record: &AccessRecord,
    step: &mut Step,
) {
    let name = SourceName::secret(cluster.access_record());
    let content = Content::Entries {
        kind: "Opaque",
        entries: [(RECORD_ENTRY.to_owned(), record.text())].into(),
    };
    let seen = sources.get(&name).ok().flatten();
    let why = "the access record has changed";
    write(cluster, step, (&name, seen), content, why);
}

/// Writes the ring's first access record, the Secret that holds the passwords and TLS settings in
/// force.
fn begin(pass: &Pass<'_>, sources: &AccessSources, coming: &BTreeSet<SourceName>, step: &mut Step) {
    let cluster = pass.cluster;
    let overlap = cluster.access.access.overlap_seconds;
    let open = AccessRecord::open(sources.random[1].clone(), overlap);
    if access::was_open(cluster, pass.observed) {
        return write_record(cluster, sources, &open, step);
    }
    if let (goal, true) = read_goal(pass, sources, &Goal::default(), coming, step) {
        let mut record = open.at_goal(goal);
        record.peer_tls_required &= !past::had_clear_peers(cluster);
        write_record(cluster, sources, &record, step);
    }
}

fn advance(
    pass: &Pass<'_>,
    sources: &AccessSources,
    record: &AccessRecord,
    coming: &BTreeSet<SourceName>,
    step: &mut Step,
) {
    let cluster = pass.cluster;
    let (goal, _) = read_goal(pass, sources, &record.goal, coming, step);
    let mut clear_links = enforcement::clear_links(pass.ring);
    clear_links.extend(enforcement::untrusted_datacenters(cluster));
    let progress = AccessProgress {
        is_published: publish(cluster, sources, &record.published, step),
        nodes_follow: nodes_follow(pass, record, step),
        is_confirmed: !pass
            .ring
            .all()
            .any(|node| pass.ring.access.may_be_outdated(node)),
        links_have_tls: clear_links.is_empty(),
    };
    let overlap = cluster.access.access.overlap_seconds;
    let next = record.advanced(goal, overlap, progress, pass.now);
    if next != *record {
        write_record(cluster, sources, &next, step);
        return tell_changes(cluster, record, &next, step);
    }
    if progress.nodes_follow {
        enforcement::tell_clear_links(cluster, record, &clear_links, step);
    }
    step.wake_all(record.overlap_ends().filter(|end| pass.now < *end));
    if let Some(end) = record.overlap_ends().max() {
        let mut message = format!(
            "until {end:.0} the ring also accepts the previous credentials: applications must read Secret {} again by then",
            cluster.app_secret()
        );
        let users = list_users(record.users_in_overlap());
        if !users.is_empty() {
            message =
                format!("{message}; these users still log in with an earlier password: {users}");
        }
        step.wait(Notice::informs(reason::ACCESS_OVERLAP, message));
    }
    check_host_name(cluster, sources, step);
}

/// Emits Events about new passwords and CAs that applications must pick up.
fn tell_changes(cluster: &Cluster, was: &AccessRecord, is: &AccessRecord, step: &mut Step) {
    let (secret, overlap) = (cluster.app_secret(), is.overlap_seconds);
    let why = "applications must pick up the change";
    if is.published.password.is_some() && is.published.password != was.published.password {
        let message = format!(
            "Secret {secret} gets a new password: applications must read it within {overlap} s"
        );
        step.act(Action::normal(reason::PASSWORD_CHANGED, message), why);
    }
    let users = is.goal.users.iter().filter(|(name, user)| {
        was.goal
            .users
            .get(*name)
            .is_some_and(|was| was.hashes != user.hashes)
    });
    let users: Vec<String> = users.map(|(name, _)| name.clone()).collect();
    if !users.is_empty() {
        let message = format!(
            "the passwords of these users have changed: {}",
            list_users(&users)
        );
        step.act(Action::normal(reason::PASSWORD_CHANGED, message), why);
    }
    let trusted = was.published.authorities.as_deref().unwrap_or_default();
    if is
        .published
        .authorities
        .iter()
        .flatten()
        .any(|ca| !trusted.contains(ca))
    {
        let message =
            format!("Secret {secret} gets a new CA: applications must trust it within {overlap} s");
        step.act(Action::normal(reason::CA_PUBLISHED, message), why);
    }
}

#[cfg(test)]
mod tests;
