//! Remembers the API server's replies to dry runs, evictions and writes, for the next plan.

use std::collections::BTreeMap;

use dynomite_planner::{CONTEST_LOST, Contest, EvictionRefused, FieldDifference, LatestReplies};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

const WRITTEN_EVENTS_MAX: usize = 64;

/// How long the operator remembers that somebody else changed a field that it sets. If that happens
/// too often, the operator stops setting the field, and remembers that without a time limit.
const CONTESTED_FIELD_RETENTION: SignedDuration = SignedDuration::from_mins(10);

/// The API server's answers, kept between reconciles.
#[derive(Default)]
pub struct ApiReplies {
    pub(crate) replies: LatestReplies,
    /// The UID of each evicted pod, by pod name. The watch may show these pods as running a moment
    /// longer.
    evicted: BTreeMap<String, String>,
}

impl ApiReplies {
    /// Returns the API server's remembered replies about these pods. Also marks the evicted pods in
    /// `pods` as terminating.
    pub fn look(&mut self, pods: &mut BTreeMap<String, Pod>, now: Timestamp) -> LatestReplies {
        let is = |name: &String, uid: &String| {
            let pod = pods.get(name).and_then(|pod| pod.metadata.uid.as_ref());
            pod == Some(uid)
        };
        self.evicted.retain(|name, uid| is(name, uid));
        let replies = &mut self.replies;
        let trials = replies.trials.get_or_insert_default();
        trials.retain(|name, trial| is(name, &trial.pod_uid));
        let evictions = &mut replies.evictions;
        evictions.retain(|name, refused| is(name, &refused.pod_uid));
        for fields in replies.contested.values_mut() {
            fields.retain(|_, contest| {
                contest.times >= CONTEST_LOST
                    || now.duration_since(contest.at) < CONTESTED_FIELD_RETENTION
            });
        }
        replies.contested.retain(|_, fields| !fields.is_empty());
        for name in self.evicted.keys() {
            if let Some(pod) = pods.get_mut(name) {
                pod.metadata.deletion_timestamp.get_or_insert(Time(now));
            }
        }
        replies.clone()
    }

    /// Records an eviction's result. `Err` says why a PodDisruptionBudget refused the eviction.
    pub fn note_eviction(
        &mut self,
        name: &str,
        uid: &str,
        result: Result<(), &str>,
        now: Timestamp,
    ) {
        match result {
            Ok(()) => {
                self.replies.evictions.remove(name);
                self.evicted.insert(name.to_owned(), uid.to_owned());
            }
            Err(why) => {
                let refused = EvictionRefused {
                    pod_uid: uid.to_owned(),
                    at: now,
                    why: why.to_owned(),
                };
                self.replies.evictions.insert(name.to_owned(), refused);
            }
        }
    }

    pub fn note_written_event(&mut self, event: String) {
        if self.replies.written_events.len() >= WRITTEN_EVENTS_MAX {
            self.replies.written_events.clear();
        }
        self.replies.written_events.insert(event);
    }

    /// Records that other controllers or users changed fields of our object. `always` means that
    /// they were changed during our own write, as by a mutating admission policy.
    pub fn note_contested(
        &mut self,
        object: &str,
        fields: Vec<FieldDifference>,
        always: bool,
        now: Timestamp,
    ) {
        if fields.is_empty() {
            return;
        }
        let of = self.replies.contested.entry(object.to_owned()).or_default();
        for difference in fields {
            let contest = of
                .entry(difference.field)
                .or_insert(Contest { times: 0, at: now });
            let more = if always { CONTEST_LOST } else { 1 };
            (contest.times, contest.at) = (contest.times.saturating_add(more), now);
        }
    }
}
