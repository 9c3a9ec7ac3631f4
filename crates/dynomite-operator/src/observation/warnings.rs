//! Reads the Events of a stuck `StatefulSet`, pod or volume claim, because only they say why it is
//! stuck.

use std::collections::BTreeMap;
use std::time::Duration;

use dynomite_planner::{Cluster, Observed, pod_status};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::ResourceExt;
use kube::api::{Api, ListParams};
use tokio::time::Instant;

use crate::context::Context;
use crate::memory::Memory;

/// The shortest interval between two reads of the Events.
const MIN_EVENT_POLL_INTERVAL: Duration = Duration::from_secs(10);
const MAX_EVENT_POLL_INTERVAL: Duration = Duration::from_mins(5);
/// A pod that still waits for its volumes or its network counts as stuck from this age on.
const POD_SETUP_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(15);
/// The limit on stuck pods and volume claims of one ring whose Events are read. Any further ones
/// are assumed to have the same cause.
const STUCK_MAX: usize = 16;
const EVENTS_MAX: u32 = 100;
/// How many characters of a warning reach the status. A failed mount quotes its whole output.
const MESSAGE_MAX: usize = 700;
/// The Event reasons which show that a pod has made progress, so that its earlier warnings no
/// longer apply.
const PROGRESS: [&str; 4] = ["SuccessfulAttachVolume", "Pulling", "Pulled", "Started"];

/// The newest warning of each stuck object, for [`Observed::warnings`].
pub async fn look(
    ctx: &Context,
    memory: &mut Memory,
    namespace: &str,
    observed: &Observed,
    now: Instant,
) -> BTreeMap<String, String> {
    let sets = observed.stateful_sets.values();
    let lacking: Vec<String> = sets
        .filter(|set| lacks_pods(set))
        .map(ResourceExt::name_any)
        .collect();
    let stuck = stuck(observed, ctx.now());
    if lacking.is_empty() && stuck.is_empty() {
        memory.warnings = None;
        return BTreeMap::new();
    }
    // The longer the status is unchanged, the longer the polling interval.
    let unchanged = memory.requeue.unchanged_for(now);
    let pause = (unchanged / 4).clamp(MIN_EVENT_POLL_INTERVAL, MAX_EVENT_POLL_INTERVAL);
    match &memory.warnings {
        Some((at, held)) if now.duration_since(*at) < pause => return held.clone(),
        // Do not read Events yet, because it is normal for a new StatefulSet to lack pods for a
        // moment.
        None if stuck.is_empty() && unchanged < MIN_EVENT_POLL_INTERVAL / 2 => {
            return BTreeMap::new();
        }
        _ => {}
    }
    let mut found = BTreeMap::new();
    for name in lacking {
        let fields =
            format!("involvedObject.kind=StatefulSet,involvedObject.name={name},type=Warning");
        let newest = list(ctx, namespace, &fields)
            .await
            .into_iter()
            .max_by_key(time);
        found.extend(newest.and_then(|event| Some((name, event.message?))));
    }
    for uid in stuck {
        let events = list(ctx, namespace, &format!("involvedObject.uid={uid}")).await;
        found.extend(current_warning(&events).map(|warning| (uid, warning)));
    }
    memory.warnings = Some((now, found.clone()));
    found
}

/// Lists Events. After an error the list is empty, and the status then says that the cause is
/// unknown.
async fn list(ctx: &Context, namespace: &str, fields: &str) -> Vec<Event> {
    let api: Api<Event> = ctx.api(namespace);
    let selection = ListParams::default().fields(fields).limit(EVENTS_MAX);
    match api.list(&selection).await {
        Ok(events) => events.items,
        Err(error) => {
            drop(ctx.failed("observe", &error));
            Vec::new()
        }
    }
}

fn lacks_pods(set: &StatefulSet) -> bool {
    let wanted = set.spec.as_ref().and_then(|spec| spec.replicas);
    set.status.as_ref().map_or(0, |status| status.replicas) < wanted.unwrap_or(1)
}

/// The UIDs of the pods that do not start. If a pod waits for its volume claim to be bound, the
/// claim's UID is returned instead.
fn stuck(observed: &Observed, now: Timestamp) -> Vec<String> {
    let is_late = |pod: &&Pod| {
        pod.creation_timestamp()
            .is_some_and(|made| now.duration_since(made.0) >= POD_SETUP_GRACE_PERIOD)
    };
    let uid = |pod: &Pod| {
        if pod_status::awaits_setup(pod) {
            return pod.uid();
        }
        let claim = observed.claims.get(&Cluster::claim_name(&pod.name_any()))?;
        claim
            .uid()
            .filter(|_| pod_status::claim_phase(claim) == Some("Pending"))
    };
    let pods = observed
        .pods
        .values()
        .chain(observed.scratch.iter().map(|it| &it.pod));
    pods.filter(is_late)
        .filter_map(uid)
        .take(STUCK_MAX)
        .collect()
}

fn time(event: &Event) -> Option<Timestamp> {
    let last = event.last_timestamp.as_ref().map(|time| time.0);
    last.or(event.event_time.as_ref().map(|time| time.0))
}

fn reason(event: &Event) -> &str {
    event.reason.as_deref().unwrap_or_default()
}

/// The newest warning since the object last made progress.
fn current_warning(events: &[Event]) -> Option<String> {
    let progress = events
        .iter()
        .filter(|event| PROGRESS.contains(&reason(event)));
    let since = progress.filter_map(time).max();
    let (event, message) = events
        .iter()
        .filter(|event| event.type_.as_deref() == Some("Warning") && time(event) > since)
        // Ignore scheduling failures, because the pod has been scheduled since.
        .filter(|event| reason(event) != "FailedScheduling")
        .filter_map(|event| Some((event, event.message.as_deref()?)))
        // Prefer other warnings to the kubelet's summary of unmounted volumes, which gives no
        // cause.
        .max_by_key(|(event, message)| (!message.contains("unmounted volumes="), time(event)))?;
    Some(format!("{}: {}", reason(event), shortened(message)))
}

/// Shortens a message in the middle, because the error of a failed mount comes after its long
/// command line.
fn shortened(message: &str) -> String {
    let mut letters: Vec<char> = message.trim().replace('\n', " ").chars().collect();
    if letters.len() > MESSAGE_MAX {
        letters.splice(
            MESSAGE_MAX / 2..letters.len() - MESSAGE_MAX / 2,
            " ... ".chars(),
        );
    }
    letters.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_newest_warning_with_a_cause_counts_until_the_pod_makes_progress() {
        let mount = ("Warning", "FailedMount", "bad superblock");
        let summary = ("Warning", "FailedMount", "unmounted volumes=[data]");
        let network = ("Warning", "FailedCreatePodSandBox", "no addresses");
        for (history, expected) in [
            (vec![mount, summary], Some("FailedMount: bad superblock")),
            (
                vec![mount, network],
                Some("FailedCreatePodSandBox: no addresses"),
            ),
            (vec![mount, ("Normal", "Pulling", "an image")], None),
            (vec![("Warning", "FailedScheduling", "no room")], None),
        ] {
            let events = history
                .iter()
                .enumerate()
                .map(|(second, (kind, reason, message))| {
                    let at = format!("2026-01-01T00:00:0{second}Z");
                    json!({"type": kind, "reason": reason, "message": message, "lastTimestamp": at})
                });
            let events: Vec<Event> = serde_json::from_value(events.collect()).expect("Events");
            assert_eq!(current_warning(&events).as_deref(), expected);
        }
    }

    #[test]
    fn a_long_warning_keeps_both_ends() {
        let short = shortened(&format!("mount {}\nbad superblock", "é".repeat(9000)));
        assert!(short.starts_with("mount") && short.ends_with(" bad superblock"));
        assert!(short.chars().count() < MESSAGE_MAX + 10);
    }
}
