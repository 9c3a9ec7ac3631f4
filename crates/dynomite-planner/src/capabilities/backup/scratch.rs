//! The scratch pod: a temporary pod whose store loads backups, to verify them or to replay the
//! archived log. A ring has at most one. This module decides which backup uses it, and creates and
//! deletes it.
//!
//! The pod is deleted whenever no backup's status needs it, so a crash of the operator leaves no
//! orphaned pod.

use dynomite_api::Token;
use dynomite_api::contract::{RestorePart, TokenRange};
use dynomite_api::crd::{BackupPhase, DynomiteBackup};
use dynomite_snapshot::manifest::{Manifest, Snapshot};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use super::verification::is_verified_now;
use super::{BackupView, in_order};
use crate::objects::{Images, scratch};
use crate::observed::{Observed, Scratch, Seen, pod_blockers, pod_status};
use crate::plan::bucket_tasks::Carrier;
use crate::plan::{Action, Step};
use crate::reason;
use crate::turns::backups::{is_being_derived, phase};

/// The backup that may use the scratch pod now. A replay of the archived log has priority over a
/// verification, because somebody is waiting for the replay's result.
fn user(observed: &Observed) -> Option<&DynomiteBackup> {
    let all = in_order(observed);
    let replays =
        |it: &&DynomiteBackup| is_being_derived(it) && phase(it) == Some(BackupPhase::Running);
    let derivations = all.iter().copied().filter(replays);
    derivations
        .min_by_key(|it| pod_of(observed, it).is_none())
        .or_else(|| all.iter().copied().find(|it| is_verified_now(it)))
}

/// The status message for `backup`, if it must wait because another backup uses the scratch pod.
pub(super) fn queued(observed: &Observed, backup: &DynomiteBackup) -> Option<String> {
    let other = user(observed).filter(|it| it.metadata.uid != backup.metadata.uid)?;
    let name = other.name_any();
    Some(format!(
        "waits for the scratch pod, which is in use by DynomiteBackup {name}"
    ))
}

/// The scratch pod, if it belongs to this backup and has neither exited nor been deleted.
pub(super) fn pod_of<'a>(observed: &'a Observed, backup: &DynomiteBackup) -> Option<&'a Pod> {
    let pod = &observed.scratch.as_ref()?.pod;
    let mut owners = pod.owner_references().iter();
    let is_owned = owners.any(|owner| Some(&owner.uid) == backup.metadata.uid.as_ref());
    let stays = !pod_status::has_ended(pod) && pod.metadata.deletion_timestamp.is_none();
    (is_owned && stays).then_some(pod)
}

/// Deletes the scratch pod, unless the backup that owns it still needs it.
pub(crate) fn release(observed: &Observed, step: &mut Step) {
    if let Some(Scratch { pod, .. }) = &observed.scratch
        && user(observed).and_then(|it| pod_of(observed, it)).is_none()
    {
        end(pod, step);
    }
}

pub(crate) fn end(pod: &Pod, step: &mut Step) {
    if pod.metadata.deletion_grace_period_seconds == Some(0) {
        return;
    }
    let end = Action::EndScratch {
        name: pod.metadata.name.clone().unwrap_or_default(),
        uid: pod.metadata.uid.clone().unwrap_or_default(),
    };
    step.act(end, "the scratch pod is not needed any more");
}

/// Returns the temporary pod that loads backups, if it is reachable. Otherwise returns the reason
/// and message for waiting, and creates the pod if it is missing.
pub(super) fn ready<'a>(
    view: &BackupView<'a>,
    backup: &DynomiteBackup,
    bytes: u64,
    step: &mut Step,
) -> Result<Carrier<'a>, (&'static str, String)> {
    let rack = view.cluster.racks.last();
    let Some(Scratch { pod, report }) = &view.observed.scratch else {
        let images = Images::of_rack(view.cluster, view.observed, rack.map_or("", |it| &it.name));
        let pod = Box::new(scratch(
            view.cluster,
            &images,
            view.ring.modules.files(),
            backup,
            bytes,
        ));
        step.act(Action::MakeScratch(pod), "a backup needs a scratch store");
        let message = match &view.observed.replies.refused_pod {
            Some((name, why)) if *name == view.cluster.scratch_pod() => {
                format!("its pod was refused: {why}")
            }
            _ => "its pod is being created".to_owned(),
        };
        return Err((reason::SCRATCH_STARTS, message));
    };
    let address = pod.status.as_ref().and_then(|it| it.pod_ip.as_deref());
    let uid = pod_of(view.observed, backup).and_then(|it| it.metadata.uid.as_deref());
    if let (Seen::Known(report), Some(address), Some(pod_uid)) = (report, address, uid) {
        return Ok(Carrier {
            name: pod.metadata.name.as_deref().unwrap_or_default(),
            pod_uid,
            address,
            report,
        });
    }
    let blocker = rack.and_then(|rack| pod_blockers::of_pod(rack, pod, None, view.observed));
    let blocker = blocker.or_else(|| pod_blockers::of_events(pod, None, view.observed));
    Err(match (blocker, report) {
        (Some(blocker), _) => (blocker.reason, blocker.message),
        (None, Seen::Unknown(why)) => (reason::SCRATCH_STARTS, format!("its pod: {why}")),
        (None, Seen::Known(_)) => (
            reason::SCRATCH_STARTS,
            "its pod is starting or terminating".to_owned(),
        ),
    })
}

/// Describes one snapshot of the backup in `directory`, in the form that a sidecar needs to load
/// it.
pub(super) fn part(directory: &str, manifest: &Manifest, snapshot: &Snapshot) -> RestorePart {
    RestorePart {
        key: format!("{directory}{}", snapshot.object),
        // Ignore the error, because a snapshot's description that was parsed can always be
        // serialised.
        entry: serde_json::to_value(snapshot).ok(),
        context: format!("{}/{}", manifest.ring.uid, manifest.backup.id),
        owned: Some(TokenRange {
            tokens: manifest.ring.tokens.iter().map(|it| Token(it.0)).collect(),
            own: Token(snapshot.token.0),
        }),
        untagged: false,
    }
}
