//! Decides which delimiters a ring uses for hash tags. A ring that starts empty gets `{}`, as in
//! Redis Cluster. Any other ring keeps the setting with which its keys were stored.
//!
//! With another tag or hash function, a ring would look for keys on the wrong nodes. So the tag is
//! recorded wherever the tokens are: in their ConfigMap, on the volume claims and in the status.

use dynomite_api::annotations::ANNOTATION_HASH_TAG;
use dynomite_api::contract::EngineSettings;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use super::recreated_ring::{self, placement_conflict};
use super::{Ring, tokens};
use crate::observed::{Observed, sources};
use crate::spec::Cluster;
use crate::spec::settings::runs_our_engine;
use crate::wait::Wait;

/// The key of [`RecordedPlacement`] in the ConfigMap with the ring's tokens. A ConfigMap from an
/// older release (format 1) has no such key.
pub(crate) const PLACEMENT_KEY: &str = "placement.json";
/// The format version of that ConfigMap which introduced the key `placement.json`.
const FORMAT: u32 = 2;
/// The name of the engine's setting for the hash tag.
pub(crate) const SETTING: &str = "hash_tag";
/// The tag of Redis Cluster, which applications already put into their keys.
const DEFAULT_TAG: &str = "{}";

/// The hash function and the hash tag by which a ring assigns keys to tokens.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RecordedPlacement {
    format: u32,
    hash: String,
    hash_tag: Option<String>,
}

pub(crate) fn hash(cluster: &Cluster) -> &str {
    let declared = cluster.engine.settings.get("hash");
    declared.map_or("murmur", String::as_str)
}

pub(crate) fn declared(cluster: &Cluster) -> Option<&String> {
    cluster.engine.settings.get(SETTING)
}

pub(crate) fn record_text(cluster: &Cluster, tag: Option<&str>) -> String {
    let placement = RecordedPlacement {
        format: FORMAT,
        hash: hash(cluster).to_owned(),
        hash_tag: tag.map(str::to_owned),
    };
    // Ignoring the error is safe, because a number and strings always serialise.
    serde_json::to_string(&placement).unwrap_or_default()
}

/// The engine's settings from the spec, with the ring's hash tag added.
pub(crate) fn engine_settings(cluster: &Cluster, ring: &Ring<'_>) -> EngineSettings {
    let mut engine = cluster.engine.clone();
    if let Some(tag) = &ring.tokens.hash_tag {
        engine.settings.insert(SETTING.to_owned(), tag.clone());
    }
    engine
}

/// Returns the ring's hash tag. Also returns a reason to stop reconciling if the spec's hash
/// function or hash tag would make existing keys unreachable.
pub(crate) fn resolve(
    cluster: &Cluster,
    observed: &Observed,
    groups: usize,
) -> (Option<String>, Option<Wait>) {
    let declared = declared(cluster).cloned();
    if cluster.begins_with_backup() && recreated_ring::ignores_old_record(cluster, observed) {
        // Use the spec's tag for now. The restore records the backup's own tag once it has read the
        // backup's manifest.
        return (declared, None);
    }
    let (tag, recorded_hash) = match read_placement(cluster, observed) {
        Ok(Some(placement)) => (placement.hash_tag, Some(placement.hash)),
        Ok(None) => match marked(cluster, observed).or_else(|| by_default(cluster, observed)) {
            Some(tag) => (Some(tag), None),
            None => return (declared, None),
        },
        Err(wait) => return (marked(cluster, observed).or(declared), Some(wait)),
    };
    let has_placed_keys = groups > 1 && recreated_ring::served_since(cluster, observed).is_some();
    let conflict = || placement_conflict(cluster, observed, tag.as_ref(), recorded_hash);
    match has_placed_keys.then(conflict).flatten() {
        Some(wait) => (tag, Some(wait)),
        None => (declared.or(tag), None),
    }
}

/// The hash tag of a ring that starts empty: the tag of a linked ring in another datacenter, or
/// else the default. A ring that runs Netflix's original Dynomite gets no tag, because that engine
/// crashes on a write to a key with an empty tag.
fn by_default(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let is_ours = runs_our_engine(&cluster.spec, &cluster.defaults);
    let tag = sources::offered_hash_tag(cluster, observed).unwrap_or(DEFAULT_TAG);
    (is_ours && begins_empty(cluster, observed) && !tag.is_empty()).then(|| tag.to_owned())
}

fn read_placement(
    cluster: &Cluster,
    observed: &Observed,
) -> Result<Option<RecordedPlacement>, Wait> {
    let Some(text) = tokens::entry(cluster, observed, PLACEMENT_KEY) else {
        return Ok(None);
    };
    let why = match serde_json::from_str::<RecordedPlacement>(text) {
        Ok(placement) if placement.format == FORMAT => return Ok(Some(placement)),
        Ok(placement) => format!("a later release wrote its format {}", placement.format),
        Err(error) => format!("{PLACEMENT_KEY}: {error}"),
    };
    Err(tokens::unreadable(cluster, &why))
}

/// The hash tag as noted on a volume claim or in the status, for a ring that has lost the ConfigMap
/// with its tokens.
fn marked(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let claimed = observed.claims.values().find_map(on_claim);
    claimed.or(cluster.status_hash_tag.as_ref()).cloned()
}

pub(crate) fn on_claim(claim: &PersistentVolumeClaim) -> Option<&String> {
    claim.annotations().get(ANNOTATION_HASH_TAG)
}

/// Whether no data can exist yet, either here or in a remote datacenter that is configured without
/// `spec.home`.
fn begins_empty(cluster: &Cluster, observed: &Observed) -> bool {
    !tokens::has_record(cluster, observed)
        && observed.claims.is_empty()
        && observed.foreign_claims.is_empty()
        && observed.pods.is_empty()
        && cluster.status_tokens.is_empty()
        && cluster.served_since.is_none()
        && !cluster.begins_with_backup()
        && (cluster.spec.remote_datacenters.is_empty() || cluster.spec.home.is_some())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::*;
    use crate::fake_cluster::{FakeCluster, resource};

    /// The hash tags that the operator has sent to the nodes.
    fn tags(world: &FakeCluster) -> BTreeSet<Option<&str>> {
        let documents = world
            .lives
            .values()
            .filter_map(|life| life.desired.as_ref());
        let tags = documents.map(|desired| desired.engine.settings.get(SETTING));
        tags.map(|tag| tag.map(String::as_str)).collect()
    }

    /// Recreates the cluster with the objects that the old cluster has left behind.
    fn again(old: &FakeCluster, nodes: u32, settings: serde_json::Value) -> FakeCluster {
        let mut fresh = resource(3, nodes);
        fresh.metadata.uid = Some("cluster-uid-2".to_owned());
        fresh.spec.dynomite.settings = serde_json::from_value(settings).expect("settings");
        let mut next = FakeCluster::new(fresh);
        next.observed.claims = old.observed.claims.clone();
        next.observed.config_maps = old.observed.config_maps.clone();
        next
    }

    fn resolved(world: &FakeCluster) -> Option<String> {
        let cluster = world.cluster();
        let (tag, problem) = resolve(&cluster, &world.observed, cluster.tokens.len());
        assert_eq!(problem, None);
        tag
    }

    /// A fully reconciled ring, as an older release would have left it that did not record hash
    /// tags.
    fn of_format_1() -> FakeCluster {
        let mut world = FakeCluster::settled(3, 2);
        for map in world.observed.config_maps.values_mut() {
            map.data.as_mut().expect("data").remove(PLACEMENT_KEY);
        }
        for claim in world.observed.claims.values_mut() {
            let annotations = claim.metadata.annotations.as_mut().expect("annotations");
            annotations.remove(ANNOTATION_HASH_TAG);
        }
        for life in world.lives.values_mut() {
            life.desired
                .as_mut()
                .expect("a document")
                .engine
                .settings
                .clear();
            life.started_with = None;
        }
        world.resource.status.as_mut().expect("a status").hash_tag = None;
        world
    }

    #[test]
    fn a_ring_that_begins_empty_gets_the_tag_of_redis_cluster() {
        let world = FakeCluster::settled(3, 2);
        assert_eq!(tags(&world), [Some("{}")].into());
        let status = world.resource.status.as_ref().expect("a status");
        assert_eq!(status.hash_tag.as_deref(), Some("{}"));
    }

    #[test]
    fn a_declared_tag_wins_in_a_new_ring() {
        let mut world = again(
            &FakeCluster::new(resource(3, 2)),
            2,
            json!({"hash_tag": "<>"}),
        );
        world.settle();
        assert_eq!(tags(&world), [Some("<>")].into());
    }

    #[test]
    fn a_ring_that_joins_another_datacenter_gets_no_tag() {
        let mut joining = resource(3, 2);
        let remote = json!([{"name": "far", "seeds": ["far.example:8101:a:far:1"]}]);
        joining.spec.remote_datacenters = serde_json::from_value(remote).expect("a datacenter");
        assert_eq!(resolved(&FakeCluster::new(joining)), None);
    }

    #[test]
    fn a_ring_of_another_engine_gets_no_tag() {
        let mut other = resource(3, 2);
        other.spec.dynomite.image = Some("netflix:1".to_owned());
        assert_eq!(resolved(&FakeCluster::new(other)), None);
    }

    #[test]
    fn volumes_with_another_tag_than_the_record_start_nothing() {
        let mut untagged = of_format_1();
        untagged.settle();
        let mut next = again(&untagged, 2, json!({}));
        next.observed.claims = FakeCluster::settled(3, 2).observed.claims;
        assert_eq!(next.reasons(), ["TokenRecordUnreadable"]);
        next.observed.config_maps.clear();
        assert_eq!(resolved(&next).as_deref(), Some("{}"));
    }

    #[test]
    fn a_ring_keeps_its_tag_or_its_lack_of_one_whatever_is_lost() {
        let (tagged, untagged) = (FakeCluster::settled(3, 2), of_format_1());
        for (old, tag) in [(&tagged, Some("{}")), (&untagged, None)] {
            for lost in ["nothing", "the record", "the claims"] {
                let mut next = again(old, 2, json!({}));
                match lost {
                    "the record" => next.observed.config_maps.clear(),
                    "the claims" => next.observed.claims.clear(),
                    _ => {}
                }
                assert_eq!(resolved(&next).as_deref(), tag, "{lost}");
            }
            let mut only_status = FakeCluster::new(old.resource.clone());
            assert_eq!(resolved(&only_status).as_deref(), tag);
            only_status.pass();
            assert_eq!(resolved(&only_status).as_deref(), tag);
        }
    }

    #[test]
    fn a_ring_of_format_1_stays_without_a_tag_and_keeps_its_pods() {
        let mut world = of_format_1();
        let pods = world.uids();
        world.settle();
        assert_eq!((tags(&world), world.uids()), ([None].into(), pods));
    }

    #[test]
    fn a_spec_that_would_hide_keys_starts_nothing() {
        let mut untagged = of_format_1();
        untagged.settle();
        for (old, settings, remedy) in [
            (
                &FakeCluster::settled(3, 2),
                json!({"hash_tag": "<>"}),
                "with hash_tag: \"{}\"",
            ),
            (
                &FakeCluster::settled(3, 2),
                json!({"hash": "md5"}),
                "with hash: \"murmur\"",
            ),
            (&untagged, json!({"hash_tag": "{}"}), "without hash_tag"),
        ] {
            let next = again(old, 2, settings);
            assert_eq!(next.reasons(), ["PlacementMismatch"]);
            assert_eq!(next.plan().actions, []);
            let said = next.waits()[0].message();
            assert!(said.contains(remedy), "{said}");
        }
    }

    #[test]
    fn a_ring_with_one_token_may_take_another_tag() {
        let next = again(&FakeCluster::settled(3, 1), 1, json!({"hash_tag": "<>"}));
        assert_eq!(resolved(&next).as_deref(), Some("<>"));
    }

    #[test]
    fn a_record_that_cannot_be_read_starts_nothing() {
        for text in ["{", r#"{"format":3,"hash":"murmur"}"#] {
            let mut next = again(&FakeCluster::settled(3, 2), 2, json!({}));
            for map in next.observed.config_maps.values_mut() {
                let data = map.data.as_mut().expect("data");
                data.insert(PLACEMENT_KEY.to_owned(), text.to_owned());
            }
            assert_eq!(next.reasons(), ["TokenRecordUnreadable"]);
        }
    }
}
