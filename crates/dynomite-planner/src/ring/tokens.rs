//! Decides each node's token. A token comes from the spec or from a default formula. It is checked
//! against the volumes and the *token record*, the ConfigMap in which the operator stores the
//! tokens.

use std::collections::{BTreeMap, BTreeSet};

use dynomite_api::Token;
use dynomite_api::annotations::{ANNOTATION_TOKEN, LABEL_RACK};
use kube::ResourceExt;

use super::recreated_ring::{has_served_itself, ignores_old_record};
use super::rescale::{Groups, Record, id_on_claim};
use super::{hash_tag, provenance};
use crate::observed::{Observed, Seen, owned_by};
use crate::reason;
use crate::spec::{CLAIM, Cluster};
use crate::wait::{Notice, Wait};

/// The key under which the token record stores the tokens, as a JSON object from node name to
/// token. A rescaled ring stores its replica groups and their key ranges under this key instead.
pub const RECORD_KEY: &str = "tokens.json";
/// The key of [`LastServed`] in the token record.
pub(crate) const LAST_SERVED_KEY: &str = "last-served.json";

/// The `DynomiteCluster` and the racks that served last. Removed racks keep their volumes too, so
/// the claims alone do not show which volumes hold current data.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct LastServed {
    pub(crate) uid: String,
    pub(crate) racks: BTreeSet<String>,
}

/// The text under a key of the token record, the ConfigMap with the ring's tokens.
pub(crate) fn entry<'a>(cluster: &Cluster, observed: &'a Observed, key: &str) -> Option<&'a str> {
    let map = observed.token_record(cluster)?;
    Some(map.data.as_ref()?.get(key)?)
}

pub(crate) fn has_record(cluster: &Cluster, observed: &Observed) -> bool {
    observed.config_maps.contains_key(&cluster.token_record())
}

/// The status message that asks an administrator to repair the ConfigMap with the ring's tokens.
pub(crate) fn unreadable(cluster: &Cluster, why: &str) -> Wait {
    let message = format!(
        "the tokens recorded in ConfigMap {} cannot be read ({why}): repair it, or delete it if the volumes carry their tokens",
        cluster.token_record()
    );
    Notice::asks_person(reason::TOKEN_RECORD_UNREADABLE, message).into()
}

/// Reads which cluster and which racks served last, from the ConfigMap with the ring's tokens.
/// Returns `Known(None)` if the ring has never served, if the ConfigMap was lost, or if the first
/// release of the operator wrote it.
pub(crate) fn last_served(cluster: &Cluster, observed: &Observed) -> Seen<Option<LastServed>> {
    let read = entry(cluster, observed, LAST_SERVED_KEY).map(serde_json::from_str::<LastServed>);
    match read.transpose() {
        Ok(Some(last)) if last.racks.is_empty() => Seen::Unknown("it names no rack".to_owned()),
        Ok(last) => Seen::Known(last),
        Err(error) => Seen::Unknown(error.to_string()),
    }
}

/// Tokens by node name.
pub type TokenRecord = BTreeMap<String, Token>;

/// The tokens of a ring, and any conflict between the places where they are recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// The token of each ordinal that the ring has now, the same in every rack. In a rescaled ring,
    /// this value only identifies the replicas of that ordinal, and need not be the end of their
    /// key range.
    pub by_ordinal: Vec<Token>,
    /// Every token that is or was assigned, by node name. This includes the nodes of removed racks.
    pub record: TokenRecord,
    /// The two characters around the part of a key that is hashed, if the ring has a hash tag.
    pub hash_tag: Option<String>,
    /// A conflict or error that keeps the tokens from being assigned to nodes.
    pub problem: Option<Wait>,
    /// The stored state of the ring's rescales, if it was ever rescaled.
    pub(crate) rescaled: Option<Record>,
    /// The replica groups of a rescaled ring. They are known even if `rescaled` is lost, because
    /// `StatefulSet`s and volume claims have copies.
    pub(crate) groups: Option<Groups>,
    /// The ring's provenance, as the token record and the volume claims should store it.
    pub(crate) provenance: Option<String>,
}

struct Recorded {
    node: String,
    ordinal: usize,
    token: Token,
    place: String,
}

/// Decides the tokens of a ring.
///
/// The ConfigMap with the tokens outlives the cluster, and each volume claim is annotated with its
/// token. Both take priority over the default formula, and must agree with any tokens in the spec.
/// The status is the last resort, because backups of Kubernetes resources omit it.
pub fn resolve(cluster: &Cluster, observed: &Observed) -> Tokens {
    let mut tokens = Tokens {
        by_ordinal: cluster.tokens.clone(),
        ..Tokens::default()
    };
    let mut racks: BTreeSet<&String> = cluster.racks.iter().map(|rack| &rack.name).collect();
    if !ignores_old_record(cluster, observed) {
        tokens.problem = read_into(&mut tokens, cluster, observed).err();
        // Include the racks that were removed from the spec but still have pods or claims. They may
        // still serve, so their tokens must be recorded again if the ConfigMap was lost.
        let claims = observed.claims.values().map(ResourceExt::labels);
        let pods = observed.pods.values().map(ResourceExt::labels);
        racks.extend(
            claims
                .chain(pods)
                .filter_map(|labels| labels.get(LABEL_RACK)),
        );
    }
    for rack in racks {
        for (ordinal, token) in tokens.by_ordinal.iter().enumerate() {
            let name = cluster.node_name(rack, ordinal);
            tokens.record.entry(name).or_insert(*token);
        }
    }
    let (hash_tag, problem) = hash_tag::resolve(cluster, observed, tokens.by_ordinal.len());
    tokens.hash_tag = hash_tag;
    tokens.problem = tokens.problem.or(problem);
    match provenance::text(cluster, observed) {
        Ok(text) => tokens.provenance = text,
        Err(why) => tokens.problem = tokens.problem.or(Some(unreadable(cluster, &why))),
    }
    tokens
}

/// Fills `tokens` from the ConfigMap, the volume claims and the status. It fills in as much as
/// possible, even if it then returns an error.
fn read_into(tokens: &mut Tokens, cluster: &Cluster, observed: &Observed) -> Result<(), Wait> {
    let rescaled = entry(cluster, observed, RECORD_KEY).map_or(Ok(None), Record::read);
    tokens.rescaled = rescaled.clone().unwrap_or_default();
    tokens.groups = Groups::latest(
        cluster,
        observed,
        tokens.rescaled.as_ref().map(|it| &it.groups),
    );
    if let Some(groups) = &tokens.groups {
        tokens.by_ordinal.clone_from(&groups.ids);
    }
    if rescaled.map_err(|why| unreadable(cluster, &why))?.is_none() {
        tokens.record = read_record(cluster, observed)?.unwrap_or_default();
    }
    if tokens.groups.is_some() {
        return claims_agree(cluster, observed, &tokens.by_ordinal);
    }
    let (recorded, complete) = recorded(cluster, observed)?;
    tokens.by_ordinal = agree(cluster, observed, &recorded, complete)?;
    Ok(())
}

/// Checks that each volume claim of a rescaled ring is annotated with the ID in `ids` for its
/// ordinal.
fn claims_agree(cluster: &Cluster, observed: &Observed, ids: &[Token]) -> Result<(), Wait> {
    let mismatch = observed.claims.iter().find_map(|(name, claim)| {
        let (node, text) = (
            node_of_claim(name)?,
            claim.annotations().get(ANNOTATION_TOKEN)?,
        );
        let wanted = ids.get(ordinal_of(cluster, node)?)?.to_string();
        (id_on_claim(text) != wanted).then(|| Wait::TokenMismatch {
            node: node.to_owned(),
            recorded: format!("{text} in PersistentVolumeClaim {name}"),
            wanted,
        })
    });
    mismatch.map_or(Ok(()), Err)
}

pub(crate) fn node_of_claim(claim: &str) -> Option<&str> {
    claim.strip_prefix(CLAIM)?.strip_prefix('-')
}

/// Whether this `DynomiteCluster` has run with `nodes` nodes per rack. Only then does a different
/// size in the spec mean a rescale. A recreated ring must declare the size that its volumes have.
fn has_run_with(cluster: &Cluster, observed: &Observed, nodes: usize, has_record: bool) -> bool {
    let sets = observed
        .stateful_sets
        .values()
        .filter(|set| owned_by(&set.metadata, &cluster.id.uid));
    let sizes = sets.filter_map(|set| usize::try_from(set.spec.as_ref()?.replicas?).ok());
    let sizes: Vec<usize> = sizes.filter(|size| *size > 0).collect();
    let has_served = || has_record && has_served_itself(cluster, observed) == Some(true);
    sizes.contains(&nodes) || sizes.is_empty() && has_served()
}

/// The tokens in the ring's ConfigMap of tokens; `None` if that ConfigMap does not exist.
fn read_record(cluster: &Cluster, observed: &Observed) -> Result<Option<TokenRecord>, Wait> {
    let read = match entry(cluster, observed, RECORD_KEY) {
        Some(text) => serde_json::from_str(text).map_err(|error| error.to_string()),
        None if has_record(cluster, observed) => Err(format!("it has no {RECORD_KEY}")),
        None => return Ok(None),
    };
    read.map(Some).map_err(|why| unreadable(cluster, &why))
}

/// Collects the tokens from the ConfigMap, the volume claims and the status. The flag says whether
/// the list is complete, which it is if the ConfigMap exists.
fn recorded(cluster: &Cluster, observed: &Observed) -> Result<(Vec<Recorded>, bool), Wait> {
    let mut found: BTreeMap<String, Recorded> = BTreeMap::new();
    let record = read_record(cluster, observed)?;
    let complete = record.is_some();
    let place = format!("ConfigMap {}", cluster.token_record());
    for (node, token) in record.into_iter().flatten() {
        add(cluster, &mut found, &node, token, &place)?;
    }
    for (name, claim) in &observed.claims {
        let text = claim.annotations().get(ANNOTATION_TOKEN);
        let (Some(node), Some(text)) = (node_of_claim(name), text) else {
            continue;
        };
        let place = format!("PersistentVolumeClaim {name}");
        let token = text.parse().map_err(|_| Wait::TokenMismatch {
            node: node.to_owned(),
            recorded: format!("{text:?} on {place}"),
            wanted: "a token".to_owned(),
        })?;
        add(cluster, &mut found, node, token, &place)?;
    }
    if found.is_empty() {
        for (node, token) in &cluster.status_tokens {
            add(cluster, &mut found, node, *token, "the status")?;
        }
    }
    Ok((found.into_values().collect(), complete))
}

/// Adds the token that `place` records for `node`. Fails if another place has recorded a different
/// token for that node.
fn add(
    cluster: &Cluster,
    found: &mut BTreeMap<String, Recorded>,
    node: &str,
    token: Token,
    place: &str,
) -> Result<(), Wait> {
    let Some(ordinal) = ordinal_of(cluster, node) else {
        return Ok(());
    };
    match found.get(node) {
        Some(first) if first.token != token => Err(mismatch(first, &format!("{token} in {place}"))),
        Some(_) => Ok(()),
        None => {
            let recorded = Recorded {
                node: node.to_owned(),
                ordinal,
                token,
                place: place.to_owned(),
            };
            found.insert(node.to_owned(), recorded);
            Ok(())
        }
    }
}

/// The ordinal in a node's name, if it is a name of this cluster.
pub(crate) fn ordinal_of(cluster: &Cluster, node: &str) -> Option<usize> {
    let rest = node.strip_prefix(&cluster.id.name)?.strip_prefix('-')?;
    rest.rsplit_once('-')?.1.parse().ok()
}

/// Returns the token of each ordinal. Fails if the recorded tokens contradict each other or the
/// spec.
fn agree(
    cluster: &Cluster,
    observed: &Observed,
    recorded: &[Recorded],
    complete: bool,
) -> Result<Vec<Token>, Wait> {
    let mut by_ordinal: BTreeMap<usize, &Recorded> = BTreeMap::new();
    for entry in recorded {
        let first = by_ordinal.entry(entry.ordinal).or_insert(entry);
        if first.token != entry.token {
            return Err(mismatch(
                entry,
                &format!("{} as for {}", first.token, first.node),
            ));
        }
    }
    let nodes = cluster.tokens.len();
    let present = by_ordinal.len();
    if present != nodes
        && present > 0
        && by_ordinal.keys().copied().eq(0..present)
        && has_run_with(cluster, observed, present, complete)
    {
        return Ok(by_ordinal.values().map(|entry| entry.token).collect());
    }
    let whole = by_ordinal.keys().copied().eq(0..nodes);
    if let Some((_, last)) = by_ordinal.last_key_value()
        && (last.ordinal >= nodes || (complete && !whole))
    {
        let (place, size) = (&last.place, last.ordinal + 1);
        let message = if size == nodes {
            format!(
                "{place} lacks the tokens of some nodes: repair it, or delete it if the volumes carry their tokens"
            )
        } else {
            format!(
                "{place} belongs to racks of {size} nodes, and the spec has {nodes}: set nodesPerRack to {size}. A ring can change its size only after it has served"
            )
        };
        return Err(Notice::asks_person(reason::TOKEN_MISMATCH, message).into());
    }
    if whole && !cluster.tokens_given {
        return Ok(by_ordinal.values().map(|entry| entry.token).collect());
    }
    for (ordinal, entry) in by_ordinal {
        let wanted = cluster.tokens[ordinal];
        if entry.token != wanted {
            return Err(mismatch(entry, &wanted.to_string()));
        }
    }
    Ok(cluster.tokens.clone())
}

fn mismatch(entry: &Recorded, wanted: &str) -> Wait {
    Wait::TokenMismatch {
        node: entry.node.clone(),
        recorded: format!("{} in {}", entry.token, entry.place),
        wanted: wanted.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_cluster::{FakeCluster, resource, targets};
    use crate::plan::StepName;
    use crate::ring::recreated_ring::served_since;

    #[test]
    fn tokens_follow_the_formula_and_are_the_same_in_every_rack() {
        let world = FakeCluster::settled(3, 2);
        let status = world.resource.status.clone().expect("a status");
        for rack in status.racks {
            let tokens: Vec<u32> = rack.nodes.iter().map(|node| node.token.0).collect();
            assert_eq!(tokens, [1_383_429_731, 3_530_913_378]);
        }
        let claim = &world.observed.claims["data-ring-c-1"].metadata.annotations;
        assert_eq!(
            claim.as_ref().expect("annotations")[ANNOTATION_TOKEN],
            "3530913378"
        );
    }

    /// Recreates the cluster with the same name, another UID and no status.
    fn again(world: &FakeCluster, nodes: u32) -> FakeCluster {
        let mut fresh = resource(3, nodes);
        fresh.metadata.uid = Some("cluster-uid-2".to_owned());
        let mut next = FakeCluster::new(fresh);
        next.observed.claims = world.observed.claims.clone();
        next.observed.config_maps = world.observed.config_maps.clone();
        next
    }

    #[test]
    fn a_cluster_made_again_finds_its_tokens() {
        let mut given = resource(3, 2);
        for rack in &mut given.spec.racks {
            rack.tokens = Some(vec![Token(7), Token(9)]);
        }
        let mut world = FakeCluster::new(given);
        world.settle();
        for lose in ["nothing", "the record", "the marks"] {
            let mut next = again(&world, 2);
            match lose {
                "the record" => next.observed.config_maps.clear(),
                "the marks" => next.observed.claims.clear(),
                _ => {}
            }
            let tokens = resolve(&next.cluster(), &next.observed);
            assert_eq!(
                (tokens.by_ordinal, tokens.problem),
                (vec![Token(7), Token(9)], None),
                "{lose}"
            );
            assert!(
                served_since(&next.cluster(), &next.observed).is_some() || lose == "the record"
            );
        }
    }

    #[test]
    fn tokens_that_contradict_stop_everything() {
        let world = FakeCluster::settled(3, 2);
        // The recreated cluster has another size, but the old ConfigMap has tokens for racks of two
        // nodes.
        let mut next = again(&world, 3);
        assert_eq!(next.reasons(), ["TokenMismatch"]);
        assert!(next.plan().actions.is_empty());
        next = again(&world, 1);
        assert_eq!(next.reasons(), ["TokenMismatch"]);
        // The spec lists other tokens.
        let mut next = again(&world, 2);
        for rack in &mut next.resource.spec.racks {
            rack.tokens = Some(vec![Token(7), Token(9)]);
        }
        assert_eq!(next.reasons(), ["TokenMismatch"]);
        // A volume claim's token contradicts the ConfigMap with the tokens.
        let mut next = again(&world, 2);
        let claim = next
            .observed
            .claims
            .get_mut("data-ring-a-0")
            .expect("it is there");
        let mark = (ANNOTATION_TOKEN.to_owned(), "5".to_owned());
        claim
            .metadata
            .annotations
            .get_or_insert_default()
            .extend([mark]);
        assert_eq!(next.reasons(), ["TokenMismatch"]);
        // The ConfigMap with the tokens is corrupt.
        let mut next = again(&world, 2);
        let record = next
            .observed
            .config_maps
            .get_mut("ring-tokens")
            .expect("it is there");
        record.data = Some([(RECORD_KEY.to_owned(), "{".to_owned())].into());
        assert_eq!(next.reasons(), ["TokenRecordUnreadable"]);
        assert!(next.plan().actions.is_empty());
    }

    #[test]
    fn a_recreated_cache_starts_empty_in_any_size() {
        let in_memory = |world: &mut FakeCluster| {
            world.edit(|spec| spec.storage.medium = dynomite_api::crd::StorageMedium::None);
        };
        let mut world = FakeCluster::new(resource(3, 2));
        in_memory(&mut world);
        world.settle();
        for nodes in [2, 3, 1] {
            let mut next = again(&world, nodes);
            in_memory(&mut next);
            let first = targets(&next.plan(), StepName::Provision);
            let begins = |target: &String| target.starts_with("StatefulSet");
            assert!(
                !first.iter().any(begins),
                "the record goes first: {first:?}"
            );
            next.settle();
            assert_eq!(next.lives.len(), 3 * nodes as usize);
            assert!(served_since(&next.cluster(), &next.observed).is_some());
        }
    }

    #[test]
    fn a_lost_record_beside_old_volumes_counts_as_served() {
        let world = FakeCluster::settled(3, 1);
        let mut next = again(&world, 1);
        next.observed.config_maps.clear();
        next.resource.metadata.creation_timestamp = Some(
            k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(world.now),
        );
        assert!(served_since(&next.cluster(), &next.observed).is_some());
    }

    fn record_of(world: &mut FakeCluster) -> &mut k8s_openapi::api::core::v1::ConfigMap {
        world
            .observed
            .config_maps
            .get_mut("ring-tokens")
            .expect("it is there")
    }

    #[test]
    fn a_ring_made_again_with_fewer_racks_stalls_whatever_became_of_its_record() {
        for damage in [
            "none",
            "cut",
            "no racks",
            "no entry",
            "no annotation",
            "deleted",
        ] {
            let mut world = FakeCluster::settled(3, 1);
            world.lives.get_mut("ring-a-0").expect("it lives").keys = 5;
            world.kill("ring-a-0");
            let mut next = again(&world, 1);
            next.resource.spec = resource(1, 1).spec;
            next.resource
                .metadata
                .creation_timestamp
                .as_mut()
                .expect("a time")
                .0 = world.now;
            next.now = world.now;
            let mut life = world.lives["ring-a-0"].clone();
            life.desired = None;
            next.lives.insert("ring-a-0".to_owned(), life);
            let record = record_of(&mut next);
            let data = record.data.as_mut().expect("data");
            let text = data.get_mut(LAST_SERVED_KEY).expect("the ring has served");
            match damage {
                "cut" => text.truncate(20),
                "no racks" => *text = r#"{"uid":"cluster-uid","racks":[]}"#.to_owned(),
                "no entry" => drop(data.remove(LAST_SERVED_KEY)),
                "no annotation" => record.metadata.annotations = None,
                "deleted" => next.observed.config_maps.clear(),
                _ => {}
            }
            for _ in 0..20 {
                next.pass();
            }
            assert!(
                served_since(&next.cluster(), &next.observed).is_some(),
                "{damage}"
            );
            let message = next
                .waits()
                .into_iter()
                .find(Wait::stalls)
                .expect(damage)
                .message();
            assert!(message.contains("data-ring-c-0"), "{damage}: {message}");
            let is_sound = ["none", "no annotation"].contains(&damage);
            let is_named = message.contains("last-served.json in ConfigMap ring-tokens");
            assert_eq!(is_named, !is_sound, "{damage}: {message}");

            next.accept_proposals(&next.plan());
            next.settle();
            let data = record_of(&mut next).data.as_ref().expect("data");
            assert!(data[LAST_SERVED_KEY].contains("cluster-uid-2"), "{damage}");
        }
    }

    #[test]
    fn a_lost_record_is_rebuilt_with_the_racks_that_leave() {
        use dynomite_api::crd::StorageMedium;
        for medium in [StorageMedium::Volume, StorageMedium::None] {
            let mut world = FakeCluster::new(resource(4, 2));
            world.edit(|spec| spec.storage.medium = medium);
            world.settle();
            world.blocked.push("ring-e-0".to_owned());
            world.edit(|spec| spec.racks[3].name = "e".to_owned());
            for _ in 0..5 {
                world.pass();
            }
            let before = record_of(&mut world).data.clone();
            world.observed.config_maps.clear();
            assert_eq!(world.in_pass(|pass| pass.ring.leaving.len()), 2);
            assert_eq!(
                targets(&world.pass(), StepName::Provision),
                ["ConfigMap ring-tokens", "Event TokenRecordRebuilt"]
            );
            assert_eq!(record_of(&mut world).data, before);
        }
    }
}
