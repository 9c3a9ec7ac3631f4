//! Answers REST calls that request a backup or a restore. A sidecar receives such a call, and
//! passes it to the operator in its report. The API is that of Dynomite-manager, Netflix's original
//! sidecar.
//!
//! ```text
//!  a node reports a call
//!    ├▶ no backup or restore has its id ──▶ create it ──▶ the next pass sees it ──▶ answer the node
//!    ├▶ a running backup or restore does the same work ───────────────────────────▶ answer the node
//!    └▶ the call is refused ──────────────────────────────────────────────────────▶ answer the node
//! ```
//!
//! Each `DynomiteBackup` or `DynomiteRestore` is annotated with the ID of the call that requested it.
//! So a call that is reported again maps to the same object, even after a restart of the operator.
//! A node stops reporting a call when the caller has disconnected or has its answer.

use dynomite_api::annotations::ANNOTATION_CALL;
use dynomite_api::contract::{Call, CallAnswer, CallOutcome, CallRequest};
use dynomite_api::crd::{DynomiteBackup, DynomiteRestore};
use dynomite_protocol::store::Ability;
use kube::ResourceExt;

use crate::capabilities::backup::annotation::{NAME_RULE, is_name, name_taken};
use crate::capabilities::backup::new_backup;
use crate::capabilities::restore::annotation::{self, Response};
use crate::observed::Observed;
use crate::plan::{Action, Pass, Step};
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::Cluster;
use crate::turns::backups::is_taken;

enum Reply {
    /// Create the backup or restore, and answer the call in a later reconcile.
    Make(Action),
    There {
        object: &'static str,
        name: String,
    },
    Refused(String),
}

/// Answers the pending REST calls that the nodes report, oldest first.
pub(crate) fn answer(pass: &Pass<'_>, step: &mut Step) {
    let (cluster, observed, ring) = (pass.cluster, pass.observed, pass.ring);
    let mut made = false;
    for (node, call) in waiting(ring) {
        if let Err(missing) = cluster.store.kind.require(Ability::Backups) {
            let why = missing.to_string();
            say(node, call, CallOutcome::Refused { why }, step);
            continue;
        }
        let reply = match &call.request {
            _ if cluster.deleting => Reply::Refused("the cluster is being deleted".to_owned()),
            _ if cluster.spec.backup.is_none() => Reply::Refused(
                "the cluster has no spec.backup, which says where backups are stored".to_owned(),
            ),
            CallRequest::Backup { name } => on_backup_call(pass, call, name.as_deref()),
            CallRequest::Restore { from } => on_restore_call(cluster, observed, call, from),
        };
        match reply {
            // Create at most one backup or restore in each reconcile, because the same object may
            // satisfy the next call too.
            Reply::Make(_) if made => {}
            Reply::Make(action) => {
                step.act(action, "a REST call requests it");
                made = true;
            }
            Reply::There { object, name } => {
                let (by, at) = (&call.by, &node.name);
                let message = format!("{object} {name} exists, as {by} requested by REST at {at}");
                let namespace = cluster.id.namespace.clone();
                let reason = match call.request {
                    CallRequest::Backup { .. } => reason::BACKUP_REQUESTED,
                    CallRequest::Restore { .. } => reason::RESTORE_REQUESTED,
                };
                let outcome = CallOutcome::Made {
                    object: object.to_owned(),
                    namespace,
                    name,
                };
                say(node, call, outcome, step);
                step.act(Action::normal(reason, message), "a REST call requested it");
            }
            Reply::Refused(why) => say(node, call, CallOutcome::Refused { why }, step),
        }
    }
}

/// Whether a REST call for a restore is still unanswered. No restore begins meanwhile. If the
/// restore finished before the call was answered, the call would start it again.
pub(crate) fn asks_for_restore(ring: &Ring<'_>) -> bool {
    waiting(ring).any(|(_, call)| matches!(call.request, CallRequest::Restore { .. }))
}

fn is_of(object: &impl ResourceExt, call: &Call) -> bool {
    object.annotations().get(ANNOTATION_CALL) == Some(&call.id)
}

fn mark(object: &mut impl ResourceExt, call: &Call) {
    let annotations = object.annotations_mut();
    annotations.insert(ANNOTATION_CALL.to_owned(), call.id.clone());
}

fn waiting<'r>(ring: &'r Ring<'_>) -> impl Iterator<Item = (&'r Node<'r>, &'r Call)> {
    let mut all: Vec<(&Node<'_>, &Call)> = Vec::new();
    for node in ring.all() {
        if let Some(report) = node.heard() {
            all.extend(report.calls.iter().map(|call| (node, call)));
        }
    }
    all.sort_by(|(_, a), (_, b)| (a.at, &a.id).cmp(&(b.at, &b.id)));
    all.into_iter()
}

fn say(node: &Node<'_>, call: &Call, outcome: CallOutcome, step: &mut Step) {
    let Some(address) = node.address() else {
        return;
    };
    let answer = Action::AnswerCall {
        node: node.name.clone(),
        pod_uid: node.pod_uid().to_owned(),
        address: address.to_owned(),
        answer: Box::new(CallAnswer {
            id: call.id.clone(),
            outcome,
        }),
    };
    step.act(answer, "the caller waits for the answer");
}

/// Handles a REST call for a backup. A call without a name joins the running backup of an earlier
/// call. That is because scripts for Netflix's original sidecar call every node of a ring in turn,
/// and should cause only one backup.
fn on_backup_call(pass: &Pass<'_>, call: &Call, name: Option<&str>) -> Reply {
    let (cluster, observed, ring) = (pass.cluster, pass.observed, pass.ring);
    let there = |name: &str| Reply::There {
        object: "DynomiteBackup",
        name: name.to_owned(),
    };
    let by_call = |(_, backup): &(&String, &DynomiteBackup)| is_of(*backup, call);
    if let Some((name, _)) = observed.backups.iter().find(by_call) {
        return there(name);
    }
    if let Some(restore) = pass.underway.restore_at_nodes().map(ResourceExt::name_any) {
        return Reply::Refused(format!(
            "DynomiteRestore {restore} is under way: call again when it has ended"
        ));
    }
    if ring.served_since.is_none() {
        let why = "the ring has not served yet: there is nothing to back up";
        return Reply::Refused(why.to_owned());
    }
    let chosen = match name {
        Some(name) if !is_name(name) => {
            return Reply::Refused(format!("{name:?} cannot be a name: use {NAME_RULE}"));
        }
        Some(name) => match observed.backups.get(name) {
            Some(backup) if is_taken(backup) => return there(name),
            Some(backup) => return Reply::Refused(name_taken(name, backup)),
            None => name.to_owned(),
        },
        None => {
            let of_call = |it: &DynomiteBackup| it.annotations().contains_key(ANNOTATION_CALL);
            let mut all = observed.backups.iter();
            if let Some((name, _)) = all.find(|(_, b)| is_taken(b) && of_call(b)) {
                return there(name);
            }
            cluster.rest_backup(call.at)
        }
    };
    let mut backup = new_backup(cluster, &chosen);
    mark(&mut backup, call);
    Reply::Make(Action::MakeBackup(Box::new(backup)))
}

/// Handles a REST call for a restore, by the same rules as the restore annotation. If the call's
/// restore has ended already, it is not repeated.
fn on_restore_call(cluster: &Cluster, observed: &Observed, call: &Call, from: &str) -> Reply {
    let there = |name: &str| Reply::There {
        object: "DynomiteRestore",
        name: name.to_owned(),
    };
    let by_call = |(_, made): &(&String, &DynomiteRestore)| is_of(*made, call);
    if let Some((name, _)) = observed.restores.iter().find(by_call) {
        return there(name);
    }
    match annotation::answer(cluster, observed, from) {
        Ok(Response::There(name)) => there(&name),
        Ok(Response::Make(mut restore)) => {
            mark(&mut *restore, call);
            Reply::Make(Action::MakeRestore(restore))
        }
        Err(why) => Reply::Refused(why),
    }
}
