//! Decides how far each node enforces the access, and reports nodes that cannot enforce it.

use dynomite_api::contract::AccessFacts;

use super::rotation_overlap::AccessRecord;
use super::start_open_or_closed::{RingAccess, held_id};
use crate::ring::Node;
use crate::step::{Pass, Step};
use crate::wait_reasons::Notice;

/// How far a node follows the ring's access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Following {
    /// The node's engine enforces the access.
    Yes,
    /// Its engine does not run. It will start with the sidecar's access of that time.
    Away,
    /// The node has not confirmed the access yet.
    NotYet,
    /// It cannot follow without a change, and why.
    Cannot(String),
}

impl RingAccess {
    fn needs_access_file(&self) -> bool {
        matches!(self, Self::Recorded(recorded) if recorded.1.needs_access_file())
    }

    pub(super) fn following(&self, node: &Node<'_>) -> Following {
        let late_if = |is_late| {
            if is_late {
                Following::NotYet
            } else {
                Following::Away
            }
        };
        let Ok(report) = node.report else {
            // A silent pod among the endpoints may serve with anything.
            return late_if(node.pod_ready());
        };
        let Some(id) = self.id() else {
            return Following::NotYet;
        };
        let Some(engine) = &report.engine else {
            return late_if(report.ready);
        };
        match (&engine.access, held_id(report)) {
            _ if report.desired.is_none() => Following::Away,
            (Some(facts), _) if facts.id == id => Following::Yes,
            (Some(AccessFacts { refused: Some(why), .. }), Some(held)) if held == id => {
                Following::Cannot(format!("its engine refuses the settings: {why}"))
            }
            (Some(_), Some(_)) => Following::NotYet,
            _ if id.is_empty() => Following::Yes,
            (None, Some(held)) if !self.needs_access_file() => {
                if held == id { Following::Yes } else { Following::NotYet }
            }
            (_, None) => Following::Cannot(
                "its pod is of an earlier operator, so approve its upgrade with the command of UpgradeAwaitsApproval"
                    .to_owned(),
            ),
            (None, _) => Following::Cannot(
                "its engine has no passwords and no TLS, so remove spec.dynomite.image or name a later one"
                    .to_owned(),
            ),
        }
    }
}

/// A few of many names.
pub(super) fn some_of(names: &[String]) -> String {
    const SHOWN: usize = 4;
    match names.split_at_checked(SHOWN) {
        Some((shown, rest)) if !rest.is_empty() => {
            format!("{} and {} more", shown.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

/// Whether every node that may serve follows the record. Names the others.
pub(super) fn nodes_follow(pass: &Pass<'_>, record: &AccessRecord, step: &mut Step) -> bool {
    let (mut late, mut all_can) = (Vec::new(), true);
    for node in pass.ring.all() {
        match pass.ring.access.following(node) {
            Following::Yes | Following::Away => {}
            Following::NotYet => late.push(node),
            Following::Cannot(why) => {
                all_can = false;
                let name = &node.name;
                let message =
                    format!("node {name} does not follow spec.access and spec.tls: {why}");
                step.wait(Notice::asks_person("AccessNotEnforced", message).about(name));
            }
        }
    }
    let follow = all_can && late.is_empty();
    // A silent node has a wait of its own, and matters here only if the next step needs it.
    let is_needed =
        record.is_unpublished() || record.goal.peer_tls_required != record.peer_tls_required;
    late.retain(|node| is_needed || node.report.is_ok());
    if !late.is_empty() {
        let names: Vec<String> = late.iter().map(|node| node.name.clone()).collect();
        let message = format!(
            "passwords and certificates are on their way to {}",
            some_of(&names)
        );
        step.wait(Notice::waits("AccessChanging", message));
    }
    follow
}
