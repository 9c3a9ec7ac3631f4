//! Access to a ring: passwords, users, TLS, the Secret for applications, the network policy.
//!
//! ```text
//! `generate_secrets` ──▶ spec, `source_objects` ──▶ `validate_secrets_and_acls`: the goal
//!   ──▶ `rotation_overlap`: the record ─┬─▶ `start_open_or_closed`: desired documents
//!                                       ├─▶ `app_secret`
//!                                       └─▶ `closed_condition`
//! ```
//!
//! Nodes and applications get only the values in the record, and this step advances the record.
//! `require_peer_tls` decides when peers without TLS are refused. `network_policy` is a step of its
//! own, and `source_objects` has the actions of both steps. `access_not_enforced` finds the nodes
//! that do not follow the record, and `certificate_host_names` has the names that clients check.

mod access_not_enforced;
mod app_secret;
mod certificate_host_names;
mod certificate_request;
pub(crate) mod closed_condition;
mod generate_secrets;
mod network_policy;
mod require_peer_tls;
mod rotation_overlap;
mod source_objects;
mod start_open_or_closed;
#[cfg(test)]
mod tests;
mod validate_secrets_and_acls;

use std::collections::BTreeSet;

use self::access_not_enforced::{nodes_follow, some_of};
use self::app_secret::publish;
use self::certificate_host_names::check_host_name;
use self::rotation_overlap::{AccessProgress, AccessRecord, Binding};
use self::source_objects::write;
use self::start_open_or_closed::RECORD_ENTRY;
use self::validate_secrets_and_acls::{Goal, read_goal};
use crate::plan_types::{Action, Plan, StepName};
use crate::spec_validation::Cluster;
use crate::step::{Pass, Step};
use crate::wait_reasons::Notice;

pub use generate_secrets::password_of;
pub use source_objects::{
    AccessSources, AccessWrite, CertificateFacts, Content, SourceKind, SourceName, SourceObject,
};
pub(crate) use start_open_or_closed::RingAccess;

/// Takes the ring one step towards the access that its spec asks for.
pub(crate) fn access(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    let Some(sources) = &pass.observed.access else {
        return step;
    };
    network_policy::keep(pass.cluster, sources, &mut step);
    if start_open_or_closed::awaits_policy(pass.cluster, pass.observed) {
        let message = format!(
            "the ring does not serve until its {} exists: let the operator create it, or remove spec.networkPolicy",
            pass.cluster.policy_source()
        );
        step.wait(Notice::waits("PolicyMissing", message));
    }
    let coming = generate_secrets::generate(pass, sources, &mut step);
    match &pass.ring.access {
        RingAccess::Open => {}
        RingAccess::Unknown(why) => {
            step.wait(Notice::waits("AccessUnknown", why.clone()));
        }
        RingAccess::Unrecorded => begin(pass, sources, &coming, &mut step),
        RingAccess::Recorded(recorded) => advance(pass, sources, &recorded.0, &coming, &mut step),
    }
    step
}

/// Writes the Secret for applications of an open ring. Such a ring is as declared without it, so this
/// is a step of its own.
pub(crate) fn bind_open_ring(pass: &Pass<'_>) -> Step {
    let mut step = Step::default();
    if let (Some(sources), RingAccess::Open) = (&pass.observed.access, &pass.ring.access) {
        publish(pass.cluster, sources, &Binding::default(), &mut step);
    }
    step
}

impl Plan {
    /// Whether it waits for a change of an object that is read by name.
    pub fn waits_for_sources(&self) -> bool {
        let mut waits = self
            .waits
            .iter()
            .filter(|it| matches!(it.step, StepName::Access | StepName::Bind));
        let of_sources = [
            "AccessInvalid",
            "AccessUnknown",
            "CertificatePending",
            "NameTaken",
            "PreviousOwner",
        ];
        waits.any(|it| of_sources.contains(&it.wait.reason()))
    }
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
    let why = "access takes its next step";
    write(cluster, step, (&name, seen), content, why);
}

/// Writes the first record.
fn begin(pass: &Pass<'_>, sources: &AccessSources, coming: &BTreeSet<SourceName>, step: &mut Step) {
    let cluster = pass.cluster;
    let overlap = validate_secrets_and_acls::overlap_seconds(cluster, None);
    let open = AccessRecord::open(sources.random[1].clone(), overlap);
    if start_open_or_closed::was_open(cluster, pass.observed) {
        return write_record(cluster, sources, &open, step);
    }
    if let (goal, true) = read_goal(pass, sources, &Goal::default(), coming, step) {
        write_record(cluster, sources, &open.at_goal(goal), step);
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
    let clear_links = require_peer_tls::clear_links(pass.ring);
    let progress = AccessProgress {
        is_published: publish(cluster, sources, &record.published, step),
        nodes_follow: nodes_follow(pass, record, step),
        links_have_tls: clear_links.is_empty(),
    };
    let overlap = validate_secrets_and_acls::overlap_seconds(cluster, Some(record.overlap_seconds));
    let next = record.advanced(goal, overlap, progress, pass.now);
    if next != *record {
        write_record(cluster, sources, &next, step);
        return tell_changes(cluster, record, &next, step);
    }
    if progress.nodes_follow {
        require_peer_tls::tell_clear_links(record, &clear_links, step);
    }
    for end in record.overlap_ends().filter(|end| pass.now < *end) {
        step.wake(end);
    }
    if let Some(end) = record.overlap_ends().max() {
        let message = format!(
            "until {end:.0} the ring also accepts what applications had before: they must read Secret {} again by then",
            cluster.app_secret()
        );
        step.wait(Notice::informs("AccessOverlap", message));
    }
    check_host_name(cluster, sources, step);
}

/// Writes the Events for the new passwords and CAs that applications must learn.
fn tell_changes(cluster: &Cluster, was: &AccessRecord, is: &AccessRecord, step: &mut Step) {
    let (secret, overlap) = (cluster.app_secret(), is.overlap_seconds);
    let why = "applications must follow";
    if is.published.password.is_some() && is.published.password != was.published.password {
        let message = format!(
            "Secret {secret} gets a new password: applications must read it within {overlap} s"
        );
        step.act(Action::normal("PasswordChanged", message), why);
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
            some_of(&users)
        );
        step.act(Action::normal("PasswordChanged", message), why);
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
        step.act(Action::normal("CaPublished", message), why);
    }
}
