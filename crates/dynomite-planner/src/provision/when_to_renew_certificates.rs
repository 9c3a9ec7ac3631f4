//! Decides when a ring's certificates are issued and renewed.

use jiff::{SignedDuration, Timestamp};

use crate::observed::{SecretFacts, Seen};
use crate::owners_and_name_conflicts::obstacle;
use crate::plan_types::{Action, Certificates, ObjectKind};
use crate::step::{Pass, Step};
use crate::wait_reasons::Wait;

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
                step.wait(Wait::CertificatesUnknown { why: why.clone() });
                return;
            }
        }
    }
    let names = [
        cluster.ca_secret(),
        cluster.node_secret(),
        cluster.admin_secret(),
    ];
    for name in &names {
        let seen = pass.observed.secrets.get(name);
        if let Some(wait) = seen.and_then(|seen| obstacle(cluster, ObjectKind::Secret, seen)) {
            step.wait(wait);
            return;
        }
    }
    for (facts, name) in known.iter().zip(names) {
        if let Some(owner) = facts.and_then(|f| f.owner_uid.as_ref())
            && *owner != cluster.id.uid
        {
            let kind = ObjectKind::Secret;
            step.wait(Wait::PreviousOwner { kind, name });
            return;
        }
    }
    let (ca, node, admin) = (known[0], known[1], known[2]);
    let dns_names = dns_names(pass);
    let ca_lacks = match ca {
        None => Some("the cluster has no certificate authority yet"),
        Some(facts) => stale(facts, pass.now),
    };
    let of_another = |leaf: &SecretFacts| ca.is_some_and(|ca| ca.ca_digest != leaf.ca_digest);
    let node_lacks = ca_lacks.or(match node {
        None => Some("the nodes have no certificate yet"),
        Some(node) if of_another(node) => Some("the nodes' certificate is of another authority"),
        Some(node) if node.dns_names != dns_names => Some("the nodes' names have changed"),
        Some(node) => stale(node, pass.now),
    });
    let admin_lacks = ca_lacks.or(match admin {
        None => Some("there is no certificate for people yet"),
        Some(admin) if of_another(admin) => {
            Some("the certificate for people is of another authority")
        }
        Some(admin) => stale(admin, pass.now),
    });
    if let Some(why) = node_lacks.or(admin_lacks) {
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
        return;
    }
    for facts in known.into_iter().flatten() {
        if let Some(at) = renew_at(facts) {
            step.wake(at);
        }
    }
}

/// The names under which nodes reach each other.
fn dns_names(pass: &Pass<'_>) -> Vec<String> {
    let cluster = pass.cluster;
    let short = format!("*.{}.{}.svc", cluster.nodes_service(), cluster.id.namespace);
    vec![format!("*.{}", cluster.nodes_domain()), short]
}

fn stale(facts: &SecretFacts, now: Timestamp) -> Option<&'static str> {
    if !facts.complete {
        return Some("a certificate cannot be read");
    }
    match renew_at(facts) {
        None => Some("a certificate does not say how long it is valid"),
        Some(at) if at <= now => Some("a certificate nears its end"),
        Some(_) => None,
    }
}

fn renew_at(facts: &SecretFacts) -> Option<Timestamp> {
    renewal_time(facts.not_before?, facts.not_after?)
}

/// When a certificate is renewed: after two thirds of its life.
pub fn renewal_time(from: Timestamp, until: Timestamp) -> Option<Timestamp> {
    let life = until.duration_since(from);
    let seconds = life.as_secs().max(0) / 3 * 2;
    from.checked_add(SignedDuration::from_secs(seconds)).ok()
}
