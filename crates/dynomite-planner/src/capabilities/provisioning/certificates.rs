//! Decides when a ring's certificates are issued and renewed.

use dynomite_snapshot::future_times::is_ahead;
use jiff::{SignedDuration, Timestamp};

use super::credential_owners::is_left_over;
use crate::observed::ownership::obstacle;
use crate::observed::{SecretFacts, Seen};
use crate::plan::{Action, Certificates, Pass, Step};
use crate::reason;
use crate::spec::ObjectKind;
use crate::wait::{Notice, Wait};

pub(crate) fn certificates(pass: &Pass<'_>, step: &mut Step) {
    let cluster = pass.cluster;
    let observed = pass.observed;
    let mut known = Vec::new();
    for secret in [
        &observed.ca_secret,
        &observed.node_secret,
        &observed.admin_secret,
    ] {
        match secret {
            Seen::Known(facts) => known.push(facts.as_ref()),
            Seen::Unknown(why) => {
                let message = format!("the certificates cannot be read: {why}");
                step.wait(Notice::waits(reason::CERTIFICATES_UNKNOWN, message));
                return;
            }
        }
    }
    let names = secret_names(pass);
    for name in &names {
        let seen = pass.observed.secrets.get(name);
        if let Some(wait) = seen.and_then(|seen| obstacle(cluster, ObjectKind::Secret, seen)) {
            step.wait(wait);
            return;
        }
    }
    for (facts, name) in known.iter().zip(names) {
        if facts.is_some_and(|facts| is_of_earlier_ring(pass, &name, facts)) {
            let kind = ObjectKind::Secret;
            step.wait(Wait::PreviousOwner { kind, name });
            return;
        }
    }
    issue(pass, [known[0], known[1], known[2]], step);
}

/// Whether a Secret belongs to a deleted ring of the same name, and this ring has not inherited it.
pub(crate) fn is_of_earlier_ring(pass: &Pass<'_>, name: &str, facts: &SecretFacts) -> bool {
    let (owner, seen) = (facts.owner_uid.as_ref(), pass.observed.secrets.get(name));
    owner.is_some_and(|uid| *uid != pass.cluster.id.uid)
        || seen.is_some_and(|seen| is_left_over(pass, seen))
}

/// Issues the certificates that are missing, damaged or due for renewal. `known` describes the CA,
/// node and admin Secrets.
fn issue(pass: &Pass<'_>, known: [Option<&SecretFacts>; 3], step: &mut Step) {
    let cluster = pass.cluster;
    let [ca, node, admin] = known;
    let dns_names = dns_names(pass);
    let ca_lacks = match ca.map(|ca| ca.ca_renewal) {
        None => Some("the cluster has no certificate authority"),
        Some(None) => return step.wait(unreadable_ca(pass)),
        Some(Some(at)) => {
            (at <= pass.now).then_some("the certificate authority is due for renewal")
        }
    };
    let operator_lacks = ca.and_then(|ca| stale(ca, pass.now));
    let of_another = |leaf: &SecretFacts| ca.is_some_and(|ca| ca.ca_digest != leaf.ca_digest);
    let node_lacks = ca_lacks.or(match node {
        None => Some("the nodes have no certificate yet"),
        Some(node) if of_another(node) => Some("the nodes' certificate was issued by another CA"),
        Some(node) if node.dns_names != dns_names => Some("the nodes' names have changed"),
        Some(node) => stale(node, pass.now),
    });
    let admin_lacks = ca_lacks.or(match admin {
        None => Some("there is no admin certificate yet"),
        Some(admin) if of_another(admin) => Some("the admin certificate was issued by another CA"),
        Some(admin) => stale(admin, pass.now),
    });
    if let Some(why) = node_lacks.or(admin_lacks).or(operator_lacks) {
        let what = Certificates {
            ca_secret: cluster.ca_secret(),
            new_ca: ca_lacks.is_some(),
            node_secret: cluster.node_secret(),
            new_node: node_lacks.is_some(),
            dns_names,
            admin_secret: cluster.admin_secret(),
            new_admin: admin_lacks.is_some(),
        };
        step.act(Action::IssueCertificates(what), why);
        return tell(pass, known, ca_lacks, step);
    }
    for facts in known.into_iter().flatten() {
        step.wake_all(renew_at(facts).into_iter().chain(facts.ca_renewal));
    }
}

/// The notice for a damaged CA. The CA is not replaced automatically, because a new CA would lock
/// out every client that has a copy of the old one.
fn unreadable_ca(pass: &Pass<'_>) -> Notice {
    let (name, namespace) = (pass.cluster.ca_secret(), &pass.cluster.id.namespace);
    let message = format!(
        "ca.key or ca.crt in Secret {name} is damaged, so no certificate can be issued. Restore the entry, or have a new CA created, which clients must then trust: kubectl delete secret {name} --namespace {namespace}"
    );
    Notice::asks_person(reason::CA_UNREADABLE, message)
}

/// Emits the Events for a replaced CA and for repaired certificates. A ring's first CA and routine
/// renewals get no Event.
fn tell(
    pass: &Pass<'_>,
    known: [Option<&SecretFacts>; 3],
    ca_lacks: Option<&str>,
    step: &mut Step,
) {
    let names = secret_names(pass);
    let Some(why) = ca_lacks else {
        for (facts, name) in known.iter().zip(names) {
            if facts.is_some_and(|facts| is_damaged(facts, pass.now)) {
                tell_repair(&name, step);
            }
        }
        return;
    };
    if pass.ring.served_since.is_some() || known.iter().any(Option::is_some) {
        let message = format!(
            "{why}, so Secret {} gets a new CA: give its ca.crt to the clients and datacenters that have a copy of the old CA",
            names[0]
        );
        step.act(Action::warning(reason::CA_REPLACED, message), why);
    }
}

pub(crate) fn tell_repair(secret: &str, step: &mut Step) {
    let message = format!(
        "the certificate in Secret {secret} was damaged or not valid yet, and was issued again by the same CA"
    );
    step.act(
        Action::warning(reason::CERTIFICATE_REPAIRED, message),
        "a Secret was damaged",
    );
}

fn secret_names(pass: &Pass<'_>) -> [String; 3] {
    let cluster = pass.cluster;
    [
        cluster.ca_secret(),
        cluster.node_secret(),
        cluster.admin_secret(),
    ]
}

/// The names under which nodes reach each other.
fn dns_names(pass: &Pass<'_>) -> Vec<String> {
    let cluster = pass.cluster;
    let short = format!("*.{}.{}.svc", cluster.nodes_service(), cluster.id.namespace);
    vec![format!("*.{}", cluster.nodes_domain()), short]
}

fn is_damaged(facts: &SecretFacts, now: Timestamp) -> bool {
    !facts.complete || facts.not_before.is_some_and(|at| is_ahead(at, now))
}

impl SecretFacts {
    /// Whether `tls.crt` must be issued again.
    pub fn is_stale(&self, now: Timestamp) -> bool {
        stale(self, now).is_some()
    }
}

fn stale(facts: &SecretFacts, now: Timestamp) -> Option<&'static str> {
    if is_damaged(facts, now) {
        return Some("a certificate is damaged or not valid yet");
    }
    match renew_at(facts) {
        None => Some("a certificate does not say how long it is valid"),
        Some(at) if at <= now => Some("a certificate is due for renewal"),
        Some(_) => None,
    }
}

fn renew_at(facts: &SecretFacts) -> Option<Timestamp> {
    renewal_time(facts.not_before?, facts.not_after?)
}

/// When a certificate is renewed: after two thirds of its validity period.
pub fn renewal_time(from: Timestamp, until: Timestamp) -> Option<Timestamp> {
    let life = until.duration_since(from);
    let seconds = life.as_secs().max(0) / 3 * 2;
    from.checked_add(SignedDuration::from_secs(seconds)).ok()
}
