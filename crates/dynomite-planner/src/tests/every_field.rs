//! Tests that a change of each field of the spec has the expected effect on a serving ring.
//!
//! The fields come from the generated CRD schema. The values come from the examples that are also
//! tested against the API server. So a new field fails this test until `TABLE` lists its effect.

use std::collections::BTreeSet;

use Comes::{Later, Live, Objects, Refused, ToPods};
use dynomite_api::contract::NodeDesired;
use dynomite_api::crd::{DynomiteClusterSpec, definition};
use serde_json::{Value, json};

use crate::fake_cluster::{FakeCluster, resource};
use crate::observed::LatestReplies;
use crate::plan::{Action, Object, Plan};
use crate::spec::{Cluster, ObjectKind, SourceKind, SourceName};

const EXAMPLES: [&str; 2] = [
    include_str!("../../../../tests/e2e/tests/cluster/api/every-field-1.yaml"),
    include_str!("../../../../tests/e2e/tests/cluster/api/every-field-2.yaml"),
];

/// The part of the spec whose fields refer to each other, and which the test must therefore change
/// as a whole.
const TOGETHER: &str = "remoteDatacenters";

/// How a change of a spec field takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comes {
    /// Pods are replaced or resized, one at a time.
    ToPods,
    /// The change reaches the nodes in the configuration that the operator sends, without a
    /// restart.
    Live,
    /// Objects other than pods change.
    Objects,
    /// The change applies the next time that the operator uses the field.
    Later,
    /// The API server refuses the change with this message.
    Refused(&'static str),
}

/// The expected effect, by prefix of a field's path. The first match applies.
const TABLE: &[(&str, Comes)] = &[
    ("clusterDomain", Live),
    ("datacenter", Refused("datacenter cannot be changed")),
    // This change is refused, because the example lists its tokens, and they would have to change
    // with the size. The tests of `rescale` cover size changes.
    ("nodesPerRack", Refused("one token for each node")),
    ("rescale", Later),
    ("racks[].name", Live),
    ("racks[].tokens", Refused("tokens cannot be changed")),
    ("racks[]", ToPods),
    ("remoteDatacenters", Live),
    ("consistency", Live),
    ("home", Live),
    ("dynomite", ToPods),
    ("store.memoryPercent", Live),
    ("store.settings", Live),
    ("store.kind", Refused("store.kind cannot be changed")),
    ("store", ToPods),
    (
        "storage.medium",
        Refused("storage.medium cannot be changed"),
    ),
    (
        "storage.className",
        Refused("storage.className cannot be changed"),
    ),
    ("storage.backlogSize", Live),
    ("storage", Objects),
    ("pod", ToPods),
    (
        "service.loadBalancerClass",
        Refused("service.loadBalancerClass cannot be changed"),
    ),
    ("service", Objects),
    // This field changes only the Secret that other datacenters use to connect.
    ("gateway.address", Later),
    ("gateway", Objects),
    ("mesh", ToPods),
    ("networkPolicy", Objects),
    ("tls.netflix", ToPods),
    ("tls.issuerRef", Objects),
    ("tls.hostNames", Objects),
    ("tls", Live),
    ("access.overlapSeconds", Later),
    ("access", Live),
    ("health.probePeriodSeconds", ToPods),
    ("health", Live),
    ("backup.log", Live),
    ("backup.serviceAccountName", ToPods),
    ("backup.stores[].name", ToPods),
    ("backup.stores[].local.claimName", ToPods),
    ("backup.stores[].s3.identity.audience", ToPods),
    // This field matters only when a ring is created.
    ("bootstrap", Later),
    ("refresh", Later),
    ("recovery", Later),
    ("warmUp", Later),
    ("compare", Later),
    ("paused", Later),
    ("hibernated", Objects),
    ("maintenanceWindows", Later),
];

/// The fields of `spec.backup` that take effect with the next backup. They are listed one by one,
/// so that a new field cannot pass the test unnoticed if it also needs a change to the pods.
const BACKUP_LATER: &str = "
    bandwidthLimit compression parallelism preferredRack source suspend verify.interval
    scratchVolume.className
    encryption.keyId encryption.keySecret retention.age retention.count
    schedules[].cron schedules[].name schedules[].startingDeadlineSeconds schedules[].store
    schedules[].suspend schedules[].timeZone
    stores[].credentialsSecret stores[].prefix stores[].proxy.credentialsSecret stores[].proxy.url
    stores[].azure.account stores[].azure.container stores[].azure.endpoint
    stores[].google.bucket stores[].google.endpoint stores[].local.path
    stores[].s3.bucket stores[].s3.endpoint stores[].s3.pathStyle stores[].s3.region
    stores[].s3.identity.roleArn stores[].s3.identity.stsEndpoint";

fn classified(path: &str) -> Comes {
    let of_backup = path.strip_prefix("backup.");
    if BACKUP_LATER
        .split_whitespace()
        .any(|it| Some(it) == of_backup)
    {
        return Later;
    }
    let found = TABLE.iter().find(|(begin, _)| path.starts_with(begin));
    found
        .unwrap_or_else(|| panic!("{path} is new: say here what comes of its change"))
        .1
}

/// The paths of a schema's leaves; elements of a list are `[]`.
fn leaves(schema: &Value, path: &str, into: &mut BTreeSet<String>) {
    if schema["x-kubernetes-preserve-unknown-fields"] == true {
        into.insert(path.to_owned());
    } else if let Some(properties) = schema.get("properties").and_then(Value::as_object) {
        for (name, property) in properties {
            let path = if path.is_empty() {
                name.clone()
            } else {
                format!("{path}.{name}")
            };
            leaves(property, &path, into);
        }
    } else if let Some(items) = schema.get("items") {
        leaves(items, &format!("{path}[]"), into);
    } else {
        into.insert(path.to_owned());
    }
}

/// Copies the value at `path` from `from` into `into`. In a list, only the first element that has
/// the path is changed.
fn exchange(into: &mut Value, from: &Value, path: &str) -> bool {
    let Some((first, rest)) = path.split_once(['.', '[']) else {
        let (Some(old), Some(new)) = (into.get_mut(path), from.get(path)) else {
            return false;
        };
        let differs = old != new;
        old.clone_from(new);
        return differs;
    };
    let (Some(into), Some(from)) = (into.get_mut(first), from.get(first)) else {
        return false;
    };
    let Some(rest) = rest.strip_prefix(']') else {
        return exchange(into, from, rest);
    };
    let (Some(into), Some(from)) = (into.as_array_mut(), from.as_array()) else {
        return false;
    };
    let Some(rest) = rest.strip_prefix('.') else {
        let differs = into != from;
        into.clone_from(from);
        return differs;
    };
    let mut pairs = into.iter_mut().zip(from);
    pairs.any(|(into, from)| exchange(into, from, rest))
}

/// A node's configuration with its generation numbers set to zero, so that two configurations can
/// be compared.
fn told(desired: &NodeDesired) -> NodeDesired {
    NodeDesired {
        generation: 0,
        cluster_generation: 0,
        ..desired.clone()
    }
}

/// The effect of a changed spec on a serving ring; `None` if there is no visible effect.
fn comes(world: &FakeCluster, spec: DynomiteClusterSpec) -> Option<Comes> {
    let mut world = world.clone();
    world.edit(|old| *old = spec);
    if Cluster::new(&world.resource, &world.defaults).is_err() {
        return Some(Refused(""));
    }
    let mut found = None;
    for _ in 0..6 {
        let before = world.lives.clone();
        let Plan { actions, .. } = world.pass();
        for planned in &actions {
            let now = match &planned.action {
                Action::Evict { .. }
                | Action::Resize { .. }
                | Action::Delete {
                    kind: ObjectKind::Pod,
                    ..
                } => return Some(ToPods),
                Action::Assign { node, desired, .. } => {
                    let held = before[node].desired.as_ref().map(told);
                    (held != Some(told(desired))).then_some(Live)
                }
                Action::Apply(object) => match &**object {
                    Object::ConfigMap(_) => None,
                    _ => Some(Objects),
                },
                Action::WriteAccess(write) if write.name.kind == SourceKind::Secret => None,
                Action::WriteAccess(_) | Action::SetFinalizer { .. } | Action::Orphan { .. } => {
                    Some(Objects)
                }
                _ => None,
            };
            found = match (found, now) {
                (Some(Live), _) | (_, None) => found,
                (_, now) => now,
            };
        }
    }
    found
}

/// Creates every object that a spec refers to, each with unique content that is valid for any use.
fn put_sources(world: &mut FakeCluster, spec: DynomiteClusterSpec) {
    let mut resource = world.resource.clone();
    resource.spec = spec;
    let cluster = Cluster::new(&resource, &world.defaults).expect("a valid example");
    let is_given = |it: &SourceName| {
        !it.name.starts_with("ring-") || *it == SourceName::secret("ring-issued-tls")
    };
    for name in cluster.access_sources().into_iter().filter(is_given) {
        let mark = format!("{:?}-{}", name.kind, name.name);
        let mut object = world.certificate(&mark, [cluster.client_host()].into());
        for (key, text) in [
            ("password", mark.clone()),
            ("token", mark.clone()),
            ("blue.acl", format!("user blue-{mark}")),
            ("green.acl", format!("user green-{mark}")),
            ("dynomite.pem", format!("{mark} PRIVATE KEY-----")),
        ] {
            object.entries.insert(key.to_owned(), text.into());
        }
        world.put_source(&name, Some(object));
    }
}

#[test]
fn every_field_that_is_changed_arrives_or_is_refused() {
    let [one, other] = EXAMPLES.map(|text| {
        let mut example: Value = serde_yaml::from_str(text).expect("an example");
        // Remove the remote datacenters that have a `describe` URL. Until that URL has answered,
        // the operator would send the nodes no configuration.
        let remotes = example["spec"][TOGETHER].as_array_mut().expect("a list");
        remotes.retain(|remote| remote["describe"].is_null());
        example["spec"].take()
    });
    let mut base = one;
    // Remove the fields that would keep the ring from serving or changing. It would wait for a
    // restore or a maintenance window, or stay hibernated or paused.
    let fields = base.as_object_mut().expect("a map");
    fields.remove("bootstrap");
    fields.remove("hibernated");
    fields.remove("maintenanceWindows");
    fields.insert("paused".to_owned(), json!(false));
    let spec = |value: &Value| serde_json::from_value(value.clone()).expect("a spec");
    let mut world = FakeCluster::new(resource(3, 1)).with_access();
    for example in [&base, &other] {
        put_sources(&mut world, spec(example));
    }
    // Start without remote datacenters, because a new ring would first try to copy their data.
    let mut alone = base.clone();
    alone["remoteDatacenters"] = json!([]);
    world.edit(|old| *old = spec(&alone));
    world.observed.replies = LatestReplies {
        trials: Some(std::collections::BTreeMap::new()),
        ..LatestReplies::default()
    };
    world.settle();
    world.edit(|old| *old = spec(&base));
    world.settle();

    let definition = definition();
    let words = serde_json::to_string(&definition).expect("it serialises");
    let schema = definition.spec.versions[0].schema.clone();
    let schema = schema.and_then(|schema| schema.open_api_v3_schema);
    let schema = serde_json::to_value(schema).expect("it serialises");
    let mut paths = BTreeSet::new();
    leaves(&schema["properties"]["spec"], "", &mut paths);
    assert!(paths.len() > 100, "{} fields", paths.len());
    let mut wrong = Vec::new();
    for path in &paths {
        let expected = classified(path);
        if let Refused(why) = expected {
            if !words.contains(why) {
                wrong.push(format!("{path}: nothing is refused with {why:?}"));
            }
            continue;
        }
        let mut changed = base.clone();
        let part = if path.starts_with(TOGETHER) {
            TOGETHER
        } else {
            path
        };
        if !exchange(&mut changed, &other, part) {
            // Skip a field that cannot be changed here, because it has only one possible value, or
            // other fields exclude it.
            continue;
        }
        let seen = comes(&world, spec(&changed)).unwrap_or(Later);
        if seen != expected {
            wrong.push(format!("{path}: {seen:?}, and not {expected:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
